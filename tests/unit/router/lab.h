/* lab: the router's core with everything around it played by the test: engines, clients, the texts' thread, time.
 *
 * lab_step performs what the core asks for at once: links are noted, texts are a vocabulary of single bytes and a
 * template that ends each message with <|end|>, ENCODE
 * gives one id per byte of the prompt (of the last message's content for a chat), frames to engines are decoded into
 * the engine's last submit and counters, and what clients get is collected. */
#ifndef SHOAL_TESTS_UNIT_ROUTER_LAB_H
#define SHOAL_TESTS_UNIT_ROUTER_LAB_H

#include "base/metrics/metrics.h"
#include "proto/proto.h"
#include "router/router.h"
#include "tests/unit/router/support.h"

enum {
    LAB_ENGINES = 3,
    LAB_REQUESTS = 256,
    LAB_OPEN_MAX = 100,
    LAB_SUBMITS_MAX = 512,
    LAB_IDS_MAX = 1024,
    LAB_EOS = 256,
    LAB_CONTEXT = 200,
    LAB_PRICE_INPUT = 1000,
    LAB_PRICE_CACHED = 100,
    LAB_PRICE_OUTPUT = 7000,
    LAB_PRICE_PINNED = 30
};

struct lab_submit {
    uint64_t stream;
    uint64_t attempt;
    uint32_t ids[LAB_IDS_MAX];
    size_t ids_count;
    size_t prompt_tokens;
    size_t answer_ids_count;
    uint64_t max_tokens;
    uint64_t priority, deadline_ms;
    uint64_t seed;
    bool is_probe, takes_groups;
    uint64_t beside_tokens;
    bool alone, rules; /* rules: a presence penalty of 1 and a stop id */
    uint8_t cache_key[32];
    char holder[16]; /* the first that was named; "": none */
    uint64_t holder_blocks;
    char traceparent[56];
};

struct lab_engine {
    uint64_t role;           /* enum proto_replica_role, with the next lab_view */
    bool is_new, is_retired; /* likewise: it runs the lab's `version`, and not the first; it gets no new requests */
    uint64_t sickness;       /* likewise: the leader's verdict */
    bool is_pardoned;
    uint64_t weights_id; /* as its next hello says */
    uint64_t link;       /* 0: never dialled, or hung up */
    char endpoint[64];
    struct lab_submit submits[LAB_SUBMITS_MAX]; /* in order */
    size_t submits_count;
    size_t cancels, attaches, snapshot_asks;
    uint64_t cancelled_stream, cancelled_attempt; /* the last */
    uint64_t epoch;
    uint64_t incarnation;
    uint64_t step;
    bool stands_still; /* its loads tell the same step */
    uint64_t running, waiting;
    bool failed; /* as its loads say, and */
    uint64_t isolated, asks_receipt;
    uint64_t receipt; /* the number in the last one */
    bool only_greets; /* lab_up ends with the hello */
    uint64_t kv_sequence;
    uint64_t slots_now;                                     /* as its loads say */
    uint64_t blocks;                                        /* of its pool, as its loads say */
    uint64_t submits_end;                                   /* as its hellos and loads say; 0: no submit need wait */
    uint64_t submits_uncounted;                             /* as its loads say */
    uint64_t idle_ms;                                       /* likewise */
    uint64_t intake_tokens, queued_tokens, submits_unbegun; /* likewise */
    double step_base_s;                                     /* likewise */
    uint64_t fatal_tokens;
    uint64_t conversations_room;
    uint32_t conversations_tenant;
    uint32_t room_tokens[3], small_tokens;
    uint64_t batch_streams; /* as its next hello says */
    struct buf body;        /* the pieces that have come since the last submit */
    struct buf frames[2];   /* of the last two submits, the n-th in [n % 2], */
    struct buf ask;         /* and the last stream_ask's */
    size_t asks;
    size_t images, images_pending; /* in all, and since the last submit: */
    uint32_t image_ids[IMAGES_MAX];
    uint64_t image_attempt;
    size_t fetches; /* that it was asked for ahead of a stream; the last: */
    char fetch_holder[16];
    size_t fetch_blocks;
};

struct lab_client {
    unsigned status; /* of a whole answer, or 200 when a stream began */
    bool wanted;     /* its body, after lab_head */
    bool begun, over, aborted;
    unsigned retry_after_s;
    char header[128]; /* that was added to its answer */
    struct buf text;  /* the body, or all events */
};

struct lab {
    struct router *router;
    struct metrics *metrics;
    struct router_actions actions;
    uint64_t now_us;
    uint64_t later_s; /* added to the wall clock of requests */
    uint64_t view_index;
    struct lab_engine engines[LAB_ENGINES];
    struct lab_client clients[LAB_REQUESTS]; /* by request number */
    uint64_t request_last;
    struct buf body; /* of the last request */
    bool hold_parse; /* PARSE waits for lab_parse */
    struct router_action held_parse;
    uint64_t cached_told; /* with tokens, and */
    bool is_cached_guess;
    uint64_t waited_told, image_tokens;
    uint64_t pinned_tokens, pinned_token_hours;
    size_t records;     /* prompts that were recorded, */
    char recorded[256]; /* and the last one's tenant and members */
    size_t dropped;     /* requests that were too long for the core to free */
    bool hold_encode;   /* ENCODE waits for lab_encode */
    uint64_t held_encode;
    bool hold_turns;  /* ROUTER_TURN is left to the test */
    size_t formatted; /* responses that were too large for the core to format */
    bool hold_text;   /* LOAD_TEXT is left to the test: */
    uint64_t held_text;
    bool is_anthropic;                 /* clients send that API's version */
    const char *timeout_ms;            /* their x-request-timeout-ms; NULL: none */
    const struct trace_context *trace; /* that their requests belong to; NULL: none */
    bool keeps;                        /* engines that come keep streams for other routers */
    bool takes_probes;                 /* engines that come do */
    bool sees;                         /* engines that come take images */
    bool other_weights;                /* engines that come have others than those before */
    uint64_t lacks, stall_ms;  /* as engines that come say in their hello; with lacks they are of the kind "other" */
    const char *last_event_id; /* of clients; NULL: none */
    bool wants_event_ids;
    const char *cache_control; /* of clients; NULL: none */
    /* With the next lab_view: */
    uint64_t version, weights; /* of "m"; unless 0, its first version is a former one, */
    bool has_no_former;        /* or gone */
    const char *pass;          /* the task of "m"; NULL: it takes token IDs */
    bool on_trial, never_probes, ignores_flex;
    uint64_t cache_generation;
    struct proto_view_rollout rollout; /* of "m", unless its trial is 0 */
    bool has_nodes;                    /* each replica is on a node of its own */
    bool has_other;                    /* there is a model "o", too, without replicas */
    const char *alias;                 /* of "m"; NULL: none */
    uint64_t other_weight;             /* of "o", which shares the alias then; 0: it doesn't */
    uint64_t keep_s;                   /* its answers are kept for so long */
    uint64_t rest;                     /* of "m": enum proto_rest_state */
    bool hedges;                       /* its streams may be sent to a second replica */
    const char *only_model;            /* "sk-2" may use no other; NULL: any */
    uint64_t expires_s;                /* "sk-2"; 0: never */
    bool revoked;                      /* "sk-2" is gone */
    uint64_t budgets[2];               /* "t1"'s and its key's: 1 << budget_kind */
    uint64_t limits[3];                /* "t1"'s, by limit_kind */
    uint64_t tiers[2];                 /* of "sk-1" and "sk-2" */
    uint64_t context;                  /* of engines that come, which the view doesn't know yet; 0: LAB_CONTEXT */
    struct book *book;                 /* what the router counts in; the view's prices are LAB_PRICE_… */
    struct buf question;               /* the last one to the leading coordinator, and */
    size_t questions;                  /* how many there were; but those about budgets: */
    struct buf purse_ask;              /* the last one; empty: there was none since somebody emptied it */
    struct buf limit_ask;              /* likewise, about limits */
    struct buf pins_ask;               /* likewise, about paid pins */
    size_t wake_asks;                  /* and about resting models */
    struct buf spans;                  /* of the last request that had some, and */
    size_t spans_count;
    struct store_job *jobs[16]; /* for the folder of batches, which the test does */
    size_t jobs_count;
    size_t views_saved;
    size_t texts_loaded;
    struct next_turn *next_turn; /* the last one; nobody encodes it */
    struct text_model *words;
};

/* A router that knows the model "m" and `engines` ready replicas m/0, m/1, ... and key "sk-1" of tenant "t1", "sk-2" of
 * "t2"; links are up, hellos and first loads are in, snapshots are empty. */
struct lab *lab_new(size_t engines);
/* One that lets nobody in after so long without contact; there was none yet. */
struct lab *lab_new_stale(size_t engines, uint64_t keys_stale_us);
void lab_free(struct lab *lab);
/* The coordinators were in contact with each other `age_us` ago. */
void lab_contact(struct lab *lab, uint64_t age_us);

void lab_step(struct lab *lab, struct router_event *event);
void lab_pass(struct lab *lab,
              uint64_t us); /* time, in ticks of 50 ms, with loads of all engines that have a link up */
void lab_pass_silent(struct lab *lab, uint64_t us, size_t silent_engine); /* one of them sends no load */
void lab_view(struct lab *lab, size_t engines, uint64_t state);           /* a newer view; state of m/0 */
void lab_up(struct lab *lab, size_t engine);                              /* link up, hello, load, snapshot */
void lab_down(struct lab *lab, size_t engine);                            /* the process died */
void lab_load(struct lab *lab, size_t engine, bool draining);
/* The engine tells that it has blocks [from, to) of what was submitted, there or elsewhere. */
void lab_stored(struct lab *lab, size_t engine, const struct lab_submit *submit, size_t from, size_t to);
void lab_frame(struct lab *lab, size_t engine, enum proto_opcode opcode, const void *message);

/* lab_words.c: a model's texts; nobody else uses them any more when they are freed. */
struct text_model *lab_words_new(void);
void lab_words_free(struct text_model *words);
/* What the lab takes for a prompt: of a chat, its last message. */
struct bytes lab_prompt_text(const struct openai_request *request, size_t prompt);

/* By the leading coordinator. */
void lab_leader_says(struct lab *lab, const struct proto_message *message);

/* Client side: returns the request's number. */
uint64_t lab_request(struct lab *lab, const char *method, const char *target, const char *key, const char *body);
/* Its body is yet to come; nothing follows. */
uint64_t lab_head(struct lab *lab, const char *method, const char *target, const char *key);
uint64_t lab_complete(struct lab *lab, const char *prompt, const char *members); /* POST /v1/completions, sk-1 */
void lab_client(struct lab *lab, uint64_t request, enum router_event_kind kind);
void lab_parse(struct lab *lab);  /* the held one */
void lab_encode(struct lab *lab); /* likewise */
struct lab_client *lab_of(struct lab *lab, uint64_t request);

/* Engine side: for the last submit of a stream there. */
struct lab_submit *lab_last(struct lab *lab, size_t engine);
size_t lab_where(struct lab *lab, uint64_t request); /* the engine of its highest attempt; LAB_ENGINES: none */
struct lab_submit *lab_submit_of(struct lab *lab, size_t engine, uint64_t request); /* the newest; NULL: none */
void lab_tokens_at(struct lab *lab, size_t engine, uint64_t request, uint64_t attempt, uint64_t position,
                   const char *text);
/* The text goes on from where the engine's newest submit of it stands, `skip` ids behind. */
void lab_tokens(struct lab *lab, size_t engine, uint64_t request, size_t skip, const char *text);
void lab_finished(struct lab *lab, size_t engine, uint64_t request, enum proto_finish reason, uint64_t cached);
void lab_refused(struct lab *lab, size_t engine, uint64_t request, bool elsewhere, const char *status);

/* The request is over with this status, and no other is open. */
void assert_over(struct lab *lab, uint64_t request, unsigned status);
void assert_text(struct lab *lab, uint64_t request, const char *expected); /* of all deltas */
bool said(struct lab *lab, uint64_t request, const char *part);            /* to the client, anywhere */
/* The text of all deltas in an event stream, in order. */
void lab_text(const struct lab_client *client, char *out, size_t out_size);
/* For the lab itself: takes what a shell would store or export. */
void lab_keep(struct lab *lab, const struct router_action *action, struct bytes payload);
double lab_metric(struct lab *lab, const char *name);

#endif
