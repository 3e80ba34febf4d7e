/* worker/kinds/kind: the inference servers that shoal can run as engines, one row and one file for each kind.
 *
 * A row says how to start its server, how to write a request for it, and how to read what it answers. It decides nothing
 * about streams: worker/proxy does that for all kinds alike. shoal's own engine has no row.
 *
 * Pure. Readers take whatever a server may send, and return STATUS_CORRUPT with a reason if it makes no sense. */
#ifndef SHOAL_WORKER_KINDS_KIND_H
#define SHOAL_WORKER_KINDS_KIND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/json/json.h"
#include "base/status.h"
#include "sched/engine/server_load.h"

#define KIND_OWN          "shoal"              /* what --engine calls our own engine */
#define KIND_EVENTS_FLAG  "--kv-events-config" /* a command line without it brings no KV events */
#define KIND_KV_PORTS     "7600-7799"          /* the default of --kv-ports */
#define KIND_STORE_MODULE "shoal_store"        /* the name under which a server imports its row's `store` */

enum { KIND_PULL_TOKENS_MIN = 64 }; /* fewer are computed within the steps that asking takes */
/* The variables with which an agent fetches models. Servers don't inherit them. */
#define KIND_AGENTS_SECRETS                                                                                            \
    "HF_TOKEN", "HUGGING_FACE_HUB_TOKEN", "HF_TOKEN_PATH", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY",               \
        "AWS_SESSION_TOKEN"

enum { KIND_VERSION_MAX = 48, KIND_WORDS_MAX = 192, KIND_SCORES_MAX = 21, KIND_MODEL_MAX = 1024 };

/* What a server does by itself. The proxy makes up for what is missing, or refuses the request. */
enum kind_feature {
    KIND_CACHE_SALT = 1,       /* keeps tenants' prefix caches apart */
    KIND_KV_EVENTS = 2,        /* publishes the blocks that it stores and removes */
    KIND_MIN_TOKENS = 4,       /* holds back end ids */
    KIND_PROMPT_PENALTIES = 8, /* presence and frequency penalties count the prompt, so they survive a resubmission */
    KIND_SPANS_NODES = 16,     /* runs as one server on several machines, with a pipeline stage on each */
    KIND_LOOPBACK = 32,        /* has no Unix socket, and listens on a port of 127.0.0.1 */
    KIND_GRAMMARS = 64,        /* follows GBNF */
    KIND_SCORES = 128,         /* tells log-probabilities with their ids */
    KIND_EMBEDS = 256,
    KIND_TEXT_EVENTS = 512,   /* may send text instead of ids, and may leave the end id out */
    KIND_TEXT_PROMPTS = 1024, /* takes text instead of ids, and no biases */
    KIND_LIBRARY = 2048,      /* no server: shoal's engine loads `program`, and the row has no functions */
    KIND_PULLS = 4096,        /* fetches KV blocks from another server that a request names */
    KIND_IMAGES = 8192,
    KIND_IMAGE_MARKERS = 16384,   /* takes images only beside text that has its marker for each */
    KIND_LAST_USAGE = 32768,      /* may tell the cached tokens in an event after the one that ends the answer */
    KIND_GROUPS = 65536,          /* sends a request's ids in groups if that asks for it */
    KIND_RESUMES = 1 << 17,       /* may go on with a passed chat: worker/proxy/resume.h */
    KIND_DEVELOPERS = 1 << 18,    /* makes system messages of developers' where its template lacks that role */
    KIND_HOSTED = 1 << 19,        /* only an API at a URL, which takes no call but a client's: worker/proxy/hosted.h */
    KIND_PROMPT_SCORES = 1 << 23, /* tells the prompt's log-probabilities in an unstreamed answer */
};

/* ---- starting a server ---- */

/* For a server's own limits on its start, so that only --start-limit ends one. That can change while the server loads. */
enum { KIND_START_S_MAX = 86400 };

/* For KIND_PULLS. It listens at the launch's own_host. */
struct kind_transfer {
    uint16_t port, ports; /* where siblings ask: the first, and how many; 0: it is off */
    uint16_t data_port_first, data_port_last;
    const char *devices; /* network interfaces and RDMA ports, with commas between them */
};

struct kind_launch {
    const char *program;
    const char *version; /* of that program; NULL or "": not known */
    const char *model_path;
    const char *socket_path;                       /* where it is to listen */
    uint16_t port;                                 /* instead, for KIND_LOOPBACK */
    const char *key;                               /* that requests to the port carry as a bearer token */
    const char *settings_path;                     /* a private file with what write_settings gave; ends with .yaml */
    const char *rendezvous_path;                   /* absolute, and no such file exists; NULL: there is none */
    const char *events_endpoint, *replay_endpoint; /* ipc://…, for KIND_KV_EVENTS */
    unsigned ranks;                                /* tensor parallelism; at least 1 */
    unsigned data_ranks;                           /* groups of so many ranks; 0 means 1 */
    unsigned stages;                               /* pipeline parallelism; 0 means 1 */
    unsigned threads;                              /* 0: the server's default, as for the next two */
    uint32_t context_tokens;
    uint64_t pool_tokens;
    uint32_t model_context_tokens; /* as the model's files say; 0: they don't */
    const char *model_class;       /* the first of config.json's "architectures"; NULL: none */
    uint32_t seed;                 /* for requests without one; other in every replica */
    bool embeds;                   /* the model makes embeddings instead of text */
    bool passes;                   /* it renders and parses requests itself */
    bool caches;                   /* it may reuse prefixes */
    bool sleeps;                   /* it will be put to sleep */
    bool hides_images;             /* the model takes images, and tenants must not share a cache of them */
    uint64_t host_bytes;           /* for more of its prefix cache, from which siblings may pull */
    struct kind_transfer transfer;
    const char *const *arguments; /* the operator's: "--flag", "--flag=value" or "value" */
    size_t arguments_count;
    /* What it may take of a shared GPU, as a fraction of all its memory and of what is free now; 0: it has whole GPUs. */
    double gpu_share, gpu_share_of_free;
    /* For KIND_SPANS_NODES. The machines share all ranks evenly. Rank 0 leads, and alone answers requests. */
    unsigned nodes, node_rank; /* nodes 0 or 1: the rest is unused */
    const char *own_host;      /* this machine, as the others reach it */
    const char *leader_host;
    uint16_t leader_port; /* data-parallel ranks also use the next one */
};

/* Arguments or environment variables. Owns them; `list` ends with NULL. */
struct kind_words {
    char *list[KIND_WORDS_MAX + 1];
    size_t count;
};

/* What a server says about itself. Each reader fills what its answer has, and leaves the rest. */
struct kind_facts {
    char version[KIND_VERSION_MAX];
    char model[KIND_MODEL_MAX]; /* the name that it serves under */
    char listed[160];           /* the names of all its models, if there are several */
    uint32_t context_tokens;    /* prompt and output that one request may have; 0: not told, as for the next */
    uint64_t pool_tokens;       /* of each data-parallel rank */
    double host_pools;          /* how many times as much its prefix cache holds in host memory; 0: it has none there */
    uint32_t lockstep_ranks;    /* data-parallel ones that make their steps together; 0: not told */
    uint32_t prefill_step_tokens; /* the most of a step, if prompts have steps of their own; 0: not told */
    bool has_no_chunks;           /* it computes each prompt in one step */
    uint32_t block_tokens;        /* in its KV events; 0: not told */
    uint32_t slots;               /* requests that it takes at once; 0: it has a queue that knows priorities */
    uint64_t progress;            /* changes whenever it computes, and only then */
    double rank_progress[SERVER_RANKS_MAX]; /* likewise for each data-parallel rank */
    uint32_t batch_streams;                 /* that it runs at once, with a queue for the rest; 0: not told */
    struct server_load load;                /* unknown before each read_load */
    uint64_t pulled_tokens;                 /* since its start */
    char image_marker[64];                  /* for KIND_IMAGE_MARKERS; "": it takes no images */
    bool lacks_prefix_cache;                /* it says that its own is off */
    const char *harm_to_others;             /* that our requests do to its other clients, and the cure; NULL: none */
};

/* ---- one request ---- */

struct kind_bias {
    uint32_t id;
    float bias;
};

struct kind_image {
    const char *type; /* such as png */
    struct bytes base64;
    char name[65]; /* differs between images, and between tenants */
};

/* Another server that may have the prompt's blocks. */
struct kind_source {
    char host[64];
    uint16_t port;   /* 0: there is none */
    uint32_t tokens; /* leading ones that its events have shown; 0: not known */
    uint64_t pull;   /* a number that no other pull from it has */
};

/* All values are within the row's ranges, and all ids within the vocabulary. */
struct kind_request {
    const uint32_t *ids;
    uint32_t ids_count;
    struct bytes text;               /* of the ids, for KIND_TEXT_PROMPTS and KIND_IMAGE_MARKERS */
    const struct kind_image *images; /* one for each placeholder */
    uint32_t images_count;
    struct kind_source source;
    const char *model;               /* the server's name for it; "": it has only one */
    const char *adapter;             /* the name under which it has loaded the LoRA adapter to apply; NULL: none */
    uint32_t max_tokens, min_tokens; /* of this request */
    float temperature, top_p, min_p;
    uint32_t top_k; /* 0: off */
    uint64_t seed;  /* any 64 bits; the writer fits them */
    bool has_seed;  /* a seed keeps a whole batch off the fused samplers of vLLM and SGLang */
    float presence, frequency, repetition;
    const struct kind_bias *biases; /* each id once */
    uint32_t biases_count;
    const uint32_t *stop_ids; /* a server may ignore them */
    uint32_t stop_ids_count;
    bool ignore_eos;
    uint32_t scores;    /* 0: no log-probabilities; else 1 + how many of the likeliest */
    bool scores_prompt; /* for KIND_PROMPT_SCORES */
    uint8_t priority;
    bool has_rank; /* for a server that does not take rank_header at its generate_path */
    uint32_t data_rank;
    uint32_t group_tokens;  /* for KIND_GROUPS: in each event after the first; 0 means 1 */
    struct bytes grammar;   /* GBNF; empty: none */
    const char *cache_salt; /* the tenant's */
    bool shares_cache;      /* tenants may share a cache that has no salt */
    bool unstreamed;        /* answer in one piece, with every id; asked only of a server that has dropped ids */
};

enum kind_end { KIND_GOES_ON, KIND_STOPPED, KIND_LENGTH };

struct kind_scores {
    uint32_t count; /* at most KIND_SCORES_MAX */
    /* The drawn one, then the likeliest. vLLM lists the drawn one among these even if it isn't, so one more is sorted. */
    uint32_t ids[KIND_SCORES_MAX + 1];
    float logprobs[KIND_SCORES_MAX + 1];
};

/* One server-sent event, or an unstreamed answer. It points into the JSON that was read. */
struct kind_event {
    const struct json *ids;           /* an array; NULL: none */
    const struct json *scores;        /* an array with an entry for each id, for kind_read_scores; NULL: none */
    const struct json *top_scores;    /* likewise the likeliest, where the entries don't have them */
    const struct json *prompt_scores; /* an entry for each id of the prompt, for kind_read_prompt_scores */
    uint32_t made;                    /* ids that the request has made, these included; 0: not told */
    struct bytes text;                /* of these ids and of those that were dropped before them, or instead of ids */
    bool tells_cached;
    uint32_t cached_tokens;
    uint32_t pulled_tokens; /* of those, for a row with a `store` */
    uint32_t prompt_tokens; /* with what images became; 0: not told */
    enum kind_end end;
};

/* ---- the table ---- */

struct json_writer;

struct kind {
    const char *name;                     /* as in --engine */
    const char *program;                  /* looked for on PATH; NULL: shoal can't start it */
    const char *version_argument;         /* makes it print what kind_find_version reads; NULL: it has none */
    const char *version_prefix;           /* what stands before the version in that output, at the start of a line */
    const char *version_min;              /* the oldest that the row was written for; NULL: any */
    const char *passing_version_min;      /* an older one whose passed requests keep tenants apart; NULL: none does */
    const char *version_unnumbered;       /* at most this is what a build without the project's history calls itself */
    const char *const *allowed_arguments; /* rules of allowed.h that nodes have by default; ends with NULL */
    const char *const *spellings;  /* pairs of a flag and its usual name, then NULL. NULL: even underscores stay */
    const struct flags_row *flags; /* those that are not simply passed on (flags.h); may be NULL */
    const char *batch_flag;        /* sets how many requests it runs at once; NULL: it has none, or tells its slots */
    unsigned features;             /* enum kind_feature */
    float temperature_max, penalty_max, repetition_max;
    const char *token_open, *token_close; /* around the id of a special token in its GBNF */
    const char *scores_id; /* the key of a token's id in its log-probabilities; NULL: they are [logprob, id] */
    /* What to try if a server that shoal's flags did not start doesn't work as this row, and what to tell the operator. */
    const struct kind *fallback;
    const char *fallback_advice;

    void (*command)(const struct kind_launch *launch, struct kind_words *arguments, struct kind_words *environment);
    void (*write_settings)(const struct kind_launch *launch, struct buf *file); /* NULL: it needs no file */
    /* Whether an operator's argument turns images off. NULL: none does. */
    bool (*is_text_only)(const char *argument);
    /* For KIND_PULLS: whether a line of its log says that it has lost or refused the server at host:port, and why. */
    bool (*read_lost_peer)(struct bytes line, struct bytes *address, struct bytes *why);
    /* The Python module that it needs for KIND_PULLS, which listens at a port for each GPU. NULL: it pulls by itself. */
    struct bytes (*store)(void);

    /* GET; it answers 200 once the model is loaded. STATUS_UNSUPPORTED: its flags rule out the token path. */
    const char *about_path;
    enum status (*read_about)(const struct json *answer, struct kind_facts *facts, struct error *error);
    /* POST, without special tokens; NULL: it has none. The answer has the ids in "tokens". */
    const char *tokenize_path;
    bool may_not_tokenize; /* some servers of the kind lack it */
    void (*write_tokenize)(struct bytes text, struct buf *body);
    void (*read_tokenize)(const struct json *answer, struct kind_facts *facts); /* NULL: it tells nothing else */
    /* GET; NULL: it has none, and only ids are progress. */
    const char *load_path;
    enum status (*read_load)(struct bytes answer, struct kind_facts *facts, struct error *error);
    bool has_metrics; /* for Prometheus, at /metrics, which the agent passes on */
    /* POST; it answers with server-sent events. */
    const char *generate_path;
    const char *rank_header; /* names a request's data-parallel rank; NULL: the server chooses */
    void (*write_request)(const struct kind_request *request, struct buf *body);
    enum status (*read_event)(const struct json *event, struct kind_event *out, struct error *error);
    /* For passed chats: adds the members that are shoal's to set. NULL: it takes none. */
    void (*write_passed)(const struct kind_request *request, struct json_writer *json);
    /* Adds one of a passed body's options, in the server's own words. False: the server would ignore it in silence. */
    bool (*write_option)(const struct json *options, const char *name, struct json_writer *json);
    /* For KIND_HOSTED: header lines that end with the name of one for the API key, which is sent as a bearer token, too. May be NULL. */
    const char *key_headers;

    /* POST, with what kind_write_adapter writes; NULL: it takes no LoRA adapters. */
    const char *adapter_load_path, *adapter_unload_path;
    /* POST; they answer when the weights have moved to the host's memory, or back. NULL: it can't sleep. */
    const char *sleep_path, *wake_path;
};

const struct kind *kind_find(struct bytes name); /* NULL: there is none, as for KIND_OWN */
const struct kind *kind_at(size_t index);        /* NULL after the last */

/* Finds the version in what the program wrote to stdout and stderr. False: it has none. */
bool kind_find_version(const struct kind *kind, struct bytes output, char version[KIND_VERSION_MAX]);
/* STATUS_UNSUPPORTED: it is older than version_min, or is not a version. Unnumbered builds pass. */
MUST_CHECK enum status kind_check_version(const struct kind *kind, const char *version, struct error *error);
/* Likewise for a server that gets only passed requests, and that others have started. */
MUST_CHECK enum status kind_check_passing_version(const struct kind *kind, const char *version, struct error *error);
/* Whether the launch's server is known to be of that version or a later one. */
bool kind_is_from(const struct kind_launch *launch, const char *version);
/* For placement: whether a node's server is known to be too old. `error` may be NULL. */
bool kind_is_too_old(struct bytes name, struct bytes version, struct error *error);

void kind_words_add(struct kind_words *words, const char *format, ...) PRINTF_LIKE(2, 3);
/* Adds the words of a text that has spaces between them. */
void kind_words_split(struct kind_words *words, const char *text);
/* Adds NAME=VALUE, in place of an earlier value. */
void kind_words_set(struct kind_words *environment, const char *variable);
bool kind_words_have(const struct kind_words *words, const char *word);
void kind_words_free(struct kind_words *words);

/* KIND_EMBEDS: as in OpenAI's API. The reader returns the array of numbers; NULL: there is none. */
#define KIND_EMBED_PATH "/v1/embeddings"
void kind_write_embed(const struct kind_request *request, struct buf *body);
const struct json *kind_read_embed(const struct json *answer);

/* To load an adapter, or without a `path` to unload it. */
void kind_write_adapter(const char *name, const char *path, struct buf *body);
/* The answer to a load. That the server has it already is not a failure. */
MUST_CHECK enum status kind_read_adapter(unsigned http_status, struct bytes answer, struct error *error);

/* Of an HTTP status that isn't 200. STATUS_INVALID: the request is at fault. STATUS_NOT_FOUND: the server doesn't offer
 * that endpoint or model. STATUS_FULL: it is overloaded. STATUS_IO: it is at fault. */
enum status kind_status_of(int64_t http_status);
/* An answer or event that is an error, in any server's form. Returns as above; STATUS_OK: it is not one. */
MUST_CHECK enum status kind_read_error(const struct json *answer, unsigned http_status, struct error *error);
/* The entry at `index` of the event's scores. Takes at most `count`, the drawn id included. */
MUST_CHECK enum status kind_read_scores(const struct kind *kind, const struct kind_event *event, size_t index,
                                        uint32_t count, struct kind_scores *out, struct error *error);
/* Likewise for the prompt's `id` at `position`, which is at least 1. */
MUST_CHECK enum status kind_read_prompt_scores(const struct kind_event *event, size_t position, uint32_t id,
                                               uint32_t count, struct kind_scores *out, struct error *error);

#endif
