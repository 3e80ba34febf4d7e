/* router/openai/openai_request: the JSON body of /v1/chat/completions, /v1/completions or /v1/embeddings as a
 * checked struct; and of those that are read as one of these: other dialects' bodies, /tokenize,
 * /detokenize.
 *
 * One table names every field of the endpoints. A field that shoal doesn't do, and that would change the result, is a
 * 400 that names it; its neutral value (n: 1, presence_penalty: 0, logit_bias: {}, ...) is accepted, null means absent
 * everywhere, and hints (store, user, ...) are ignored. So are those that nobody knows, by name. Other servers'
 * fields are in openai_servers.c. docs/reference/api.md lists them. Pure: no I/O; bounded by the body's length. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_REQUEST_H
#define SHOAL_ROUTER_OPENAI_OPENAI_REQUEST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/input/census.h"
#include "base/json/json.h"
#include "model/sentence.h"
#include "proto/passed.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_format.h"
#include "router/openai/openai_ignored.h"
#include "router/openai/openai_images.h"
#include "router/openai/openai_pins.h"
#include "router/openai/openai_sampling.h"
#include "router/openai/openai_tools.h"
#include "sched/fair.h"

/* What is asked; the later ones are read as one of the first two. */
enum openai_kind { OPENAI_CHAT, OPENAI_COMPLETION, OPENAI_EMBEDDING, OPENAI_TOKENIZE, OPENAI_DETOKENIZE };
/* What becomes of a model's thoughts, in dialects whose clients can choose. */
enum openai_thoughts { OPENAI_THOUGHTS_SHOWN, OPENAI_THOUGHTS_SEALED, OPENAI_THOUGHTS_HIDDEN };
/* embed_dtype */
enum openai_number { OPENAI_FLOAT32, OPENAI_FLOAT16, OPENAI_BFLOAT16 };
/* What is to come of the prompt: what a model makes of it, its ids, or its text (router/openai/openai_tokens). */
enum openai_wish { OPENAI_WISH_ANSWER, OPENAI_WISH_IDS, OPENAI_WISH_TEXT };

enum {
    OPENAI_SCORES_MAX = 21,
    OPENAI_N_MAX = 128,
    OPENAI_FIRST_TOKEN_MS_MAX = 600000,
    OPENAI_BEST_OF_MAX = 20,
    OPENAI_CHOICES_MAX = 2048, /* of all prompts */
    OPENAI_STOPS_MAX = 128,
    OPENAI_STOP_BYTES_MAX = 256,
    OPENAI_OTHER_MODELS_MAX = 16,
    OPENAI_COMPLETION_TOKENS_DEFAULT = 16
};

struct openai_prompt {
    struct bytes text;
    const struct json *ids; /* an array of token ids instead, each within uint32; NULL: text */
};

/* truncate_prompt_tokens and truncation_side (router/openai/openai_truncate). */
struct openai_truncation {
    int64_t tokens; /* 0: none; -1: as many as the context has room for */
    enum { OPENAI_SIDE_USUAL, OPENAI_SIDE_LEFT, OPENAI_SIDE_RIGHT } side;
};

/* An embedding request that came to /v1/rerank (router/openai/openai_rerank). Its first prompts are the documents. */
struct openai_rerank {
    bool is_asked;
    bool
        is_paired; /* the model is a reranker, which reads the query with each document; else the query is the last prompt */
    struct bytes query;
    size_t documents_count;
    uint32_t top_n;           /* 0: all */
    uint32_t document_tokens; /* max_tokens_per_doc; 0: not given */
    uint32_t query_tokens;    /* max_tokens_per_query, likewise */
    bool returns_documents;
    bool has_activation, activates; /* use_activation */
};

/* What a model's pipeline does with an embedding request (router/openai/openai_pipeline). */
struct openai_pipeline {
    bool is_legacy, is_foreign; /* of the version that the request has drawn */
    const struct sentence_prompt *prompt, *query_prompt;
    bool is_unscaled;                    /* normalize is false, */
    bool keeps_norm;                     /* and the model's last step is not Normalize */
    enum sentence_activation activation; /* of a score that gets one */
};

/* What a request has to do with stored responses (router/responses/responses_stored). */
struct openai_stored {
    struct json *body; /* the client's own, where `original` has stored items in place of its references */
    struct buf
        wanted; /* not empty: it can't be read without these. Lines: the previous response's ID, which may be empty, then others */
    struct bytes previous; /* that first ID */
    size_t earlier_items;  /* so many of its input come from previous responses */
    struct buf input;      /* not empty: its response is to be stored, with these items as JSON */
};

struct json_writer;

/* What a request has for a server that renders and parses (router/openai/passed). */
struct openai_passed {
    enum passed_task only;           /* its endpoint has no token path; NONE: it has one */
    size_t media_count;              /* audio and video parts, which have none either */
    char media_at[OPENAI_PARAM_MAX]; /* of the last */
    struct json *fields;             /* of a chat: those that only a server can apply; NULL: none */
    const struct json *queries;      /* score: one for each document; NULL: all have rerank.query */
    struct buf audio;                /* transcription: the file. The form's other fields are in `root` */
    /* Once the model is chosen: */
    enum passed_task task; /* the model's; NONE: the request takes the token path */
    bool shows_images;
    bool has_token_limits; /* passed_has_token_limits */
    bool is_plain;         /* its server knows only the public API */
    bool is_paid;          /* its limit is in the submit */
    /* Not empty: the server gets the client's own API from `relay`, and answers in that, under this name of the model. */
    struct bytes relayed_as;
    void (*relay)(const struct json *original, struct json_writer *json);
};

struct openai_request {
    enum openai_kind kind;
    enum openai_wish wish;
    struct json *root;     /* the body; every view below points into it */
    struct json *original; /* that of another API, from which the body was made; NULL: it is the client's own */
    bool wants_thoughts;   /* also in a sealed form, which the client can send back */
    enum openai_thoughts thoughts;
    bool summarizes;           /* it asks for a compaction: router/openai/answer/openai_summary */
    bool only_count;           /* of the ids, */
    const char *count_object;  /* as an object of this name; NULL: of none */
    struct json *context;      /* chat: what the template sees: {"messages": [...], "tools", chat_template_kwargs...} */
    struct openai_tools tools; /* chat */
    struct openai_images images; /* chat */
    struct openai_format format;
    struct openai_marks marks;     /* of the prefixes to pin */
    struct openai_ignored ignored; /* members that nobody knows */
    bool add_generation_prompt;    /* chat: the template opens the answer; true by default */
    bool continue_final_message;   /* chat: the answer goes on with the last message */
    int tool_format;               /* chat: enum toolcall_format; -1: as the model's template has it */
    int reasoning_format;          /* chat: enum reasoning_format; -1: likewise */
    bool client_specials;          /* the model's entry says so: special tokens in messages are tokens */
    bool text_prompts;             /* likewise: those in a raw prompt are text */
    bool has_old_model; /* added below format level 8: calls of an unknown format are still returned as text */
    struct bytes model;
    const struct json *other_models; /* names: who may answer instead, the first one first; NULL: nobody */
    struct openai_prompt *prompts;   /* [prompts_count]; most chats have none, and one prompt all the same */
    size_t prompts_count;
    struct json
        *questions;      /* of a chat with prompts: their texts, each of which follows the same messages; else NULL */
    size_t shared_bytes; /* with those: of the messages */
    struct bytes suffix; /* completion: what follows the answer; empty: nothing */
    uint32_t n;          /* answers to each prompt */
    uint32_t best_of;    /* made, of which the n best are answered */
    bool echo;           /* completion: the answer begins with the prompt */
    bool only_scores;    /* max_tokens 0, or an embedding: what is drawn is no answer */
    bool stream;
    bool shows_specials;      /* skip_special_tokens is false */
    bool shows_stop;          /* include_stop_str_in_output */
    bool returns_ids;         /* return_token_ids */
    bool names_by_id;         /* return_tokens_as_token_ids */
    bool include_usage;       /* stream_options.include_usage */
    uint32_t max_tokens;      /* 0: not given */
    uint32_t thinking_budget; /* 1 + thinking_token_budget; 0: not given */
    uint32_t first_token_ms;  /* the first token is wanted within so long; 0: not given */
    enum fair_class tier;     /* service_tier: the highest that it wants */
    bool tells_tier;          /* the answer says which it had */
    uint8_t below_tier;       /* priority: so many lower than its key's */
    struct openai_sampling sampling;
    uint32_t scores; /* 0: no log-probabilities; else 1, for each token, + how many of the likeliest */
    struct bytes stop[OPENAI_STOPS_MAX];
    size_t stop_count;
    uint32_t dimensions;       /* of embeddings; 0: the model's */
    bool base64;               /* so they are written */
    enum openai_number number; /* in base64 */
    bool is_big_endian;
    bool bare;               /* without the tokens that the model wants around a text */
    bool token_strings;      /* tokenize: each token's text, too */
    struct census arguments; /* chat: of earlier tool calls, which are JSON within strings */
    struct openai_truncation truncation;
    struct openai_rerank rerank;
    struct openai_pipeline pipeline;
    struct openai_stored stored;
    struct openai_passed passed;
    struct openai_request *defaults; /* router/selection/defaults; NULL: it has taken none */
    unsigned defaults_taken;         /* a bit for each row of that table */
    bool clamps_max_tokens;          /* its max_tokens is a default, which is lowered to fit the context */
    uint64_t cache_salt;             /* by openai_salt_of; 0: none */
    uint8_t cache_key[32];           /* of its tenant and salt: only chats with the same one reuse each other's ids */
    uint64_t context_tokens;         /* of the model as it is served; 0: as its files say */
};

/* The field that has what is asked. */
const char *openai_request_param(const struct openai_request *request);
/* The same for one of its prompts, with the index where there are several: "input[3]". Returns `out`. */
const char *openai_prompt_param(const struct openai_request *request, size_t prompt, char out[OPENAI_PARAM_MAX]);

/* False: *error says which answer to give, and there is nothing to free. On success openai_request_free ends it. */
bool openai_request_read(struct openai_request *request, enum openai_kind kind, struct bytes body,
                         struct openai_error *error);
/* Rewrites request->root, another dialect's body, as a chat's, and moves the client's own to `original`. */
typedef bool openai_translator(struct openai_request *request, struct openai_error *error);
/* As openai_request_read, with `translate` (if not NULL) between parsing and reading. */
bool openai_request_translate(struct openai_request *request, enum openai_kind kind, openai_translator *translate,
                              struct bytes body, struct openai_error *error);
/* Its three steps. The second fills `root`. A step that fails frees the request. */
void openai_request_init(struct openai_request *request, enum openai_kind kind);
bool openai_request_parse(struct openai_request *request, struct bytes body, struct openai_error *error);
bool openai_request_finish(struct openai_request *request, openai_translator *translate, struct openai_error *error);
/* What the model's entry says goes where the request says nothing; an empty or unknown name changes nothing. */
void openai_request_settle(struct openai_request *request, bool client_specials, struct bytes tool_format,
                           struct bytes reasoning_format);
void openai_request_free(struct openai_request *request);
size_t openai_request_prompts(const struct openai_request *request); /* at least 1 */

/* The messages array as the template shall see it, with the body's texts in it: checked roles, developer as system (open
 * models were trained with that name), the arguments of earlier tool calls as objects. Content parts stay a list of text
 * parts: the template's renderer joins them where the template doesn't loop over them. NULL: *error says why. */
struct json *openai_messages_build(const struct json *messages, struct openai_request *request,
                                   struct openai_error *error);
/* For the table of fields. */
bool openai_read_documents(struct openai_request *request, const char *name, const struct json *value,
                           struct openai_error *error);
/* request->context from the body: the messages, and what else the template may see. Tools are read already. */
bool openai_context_build(struct openai_request *request, struct openai_error *error);
/* The context for one of the request's prompts, which ends with its question if it has one. The caller frees it. */
struct json *openai_context_of(const struct openai_request *request, size_t prompt);
/* It means the same to a model with another tokenizer. */
bool openai_request_is_portable(const struct openai_request *asked);

/* Where a field applies. */
enum { FOR_CHAT = 1, FOR_COMPLETION = 2, FOR_BOTH = 3, FOR_EMBEDDING = 4, FOR_IDS = 8, FOR_TEXT = 16 };
enum { FOR_RERANK = 32, FOR_PROMPTS = FOR_BOTH | FOR_EMBEDDING | FOR_RERANK, FOR_ALL = 63 };

/* Writes the fields that other APIs have under other names into request->root, under their names here. */
bool openai_synonyms_apply(struct openai_request *request, int where, struct openai_error *error);
/* An error about a field that came under another name says that name. */
void openai_synonyms_name(const struct openai_request *request, int where, struct openai_error *error);

/* Reads a field of another server or API (openai_servers.c) that is not null. Any other is listed among the ignored. */
bool openai_servers_read(struct openai_request *request, int where, struct bytes name, const struct json *value,
                         struct openai_error *error);
/* False: it has one of those fields that only a passed request can have. */
bool openai_servers_fit_token_path(const struct openai_request *request, struct openai_error *error);

#endif
