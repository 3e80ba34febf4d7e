/* simserver: vLLM or SGLang on virtual time, for the tests that run the real proxy. docs/internals/simulated-server.md has its rules.
 *
 *   simserver_open, simserver_submit ──▶ a rank's queue ──▶ steps ──▶ simserver_next: parts of answers, KV events
 *
 * Its model writes letters. Each is a fixed distance in the alphabet from the one before it, and the distance depends on the weights
 * and the adapter. So an answer goes on rightly at another server, and a client can tell whether it is whole. Pure; one thread. */
#ifndef SHOAL_TESTS_SIMSERVER_SIMSERVER_H
#define SHOAL_TESTS_SIMSERVER_SIMSERVER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum { SIMSERVER_LETTERS = 26, SIMSERVER_RANKS_MAX = 16, SIMSERVER_ANY_RANK = -1, SIMSERVER_IMAGE_TOKENS = 300 };

/* A second of a recording that is not a WAV file has so many bytes, and its transcript so many letters. */
enum { SIMSERVER_AUDIO_BYTES = 32, SIMSERVER_AUDIO_TOKENS = 4 };

/* The tokens of the answer to a chat with tools. A dot is a letter, <> enclose thoughts, () a call, and $ is the end token.
 * Another chat has only letters, after those thoughts if it sets enable_thinking. */
#define SIMSERVER_TOOL_ANSWER "<...>...(...).(...)$"
#define SIMSERVER_TOOL        "note" /* its arguments are {"text":"LETTERS"} */

enum simserver_kind { SIMSERVER_VLLM, SIMSERVER_SGLANG };

/* The first four are those of tests/engines/paced. */
struct simserver_pace {
    double step_s, token_s;
    double prefill_kv_s, decode_kv_s; /* for each attended token */
    double host_token_s;              /* to bring a token back from host memory */
    double sleep_s;                   /* to fall asleep, or to wake */
};

/* The IDs for requests that bring IDs. Chats and transcriptions have a vocabulary that only the server knows. */
struct simserver_vocab {
    uint32_t bytes[256]; /* /tokenize makes a token of each byte */
    uint32_t letters[SIMSERVER_LETTERS], end;
};

struct simserver_prompt {
    const uint32_t *ids;
    uint32_t ids_count, max_tokens;
    int64_t priority;           /* the lowest goes first */
    const char *salt, *adapter; /* NULL: none */
};

/* What goes wrong with one request: its answer ends at once, repeats one letter, or never comes. */
enum simserver_flaw { SIMSERVER_SOUND, SIMSERVER_EMPTY, SIMSERVER_LOOPS, SIMSERVER_FORGOTTEN };

struct simserver_config {
    enum simserver_kind kind;
    uint32_t ranks;                    /* data-parallel ones; 0 means 1 */
    uint32_t slots, step_tokens;       /* of each rank, like the next two */
    uint32_t pool_tokens, host_tokens; /* of KV memory, and of the tier below it */
    uint32_t context_tokens;           /* it is cut to what the pool holds */
    uint32_t prompt_scale; /* of tests/bench/routing: an ID of an answer takes one such part of a prompt's; 0 means 1 */
    uint32_t step_adapters; /* different ones that can run at once; 0: it loads none */
    uint32_t event_tokens;  /* in each event after the first, unless a request says otherwise; 0 means 1 */
    uint32_t segment_bytes; /* that each token adds to a transcription's answer */
    bool has_events;        /* it publishes KV events */
    bool hides_host;        /* vLLM's tier is a connector that does not publish its size */
    bool plans_ahead;       /* it plans a step while the one before it runs, as the real ones do by default */
    bool lists_pairs;       /* SGLang with EAGLE or MTP: its events have each token beside its successor */
    bool lacks_flags;       /* SGLang without --retraction-policy=priority and --default-priority-value=5 */
    bool counts_late;       /* only the last event of a chat has its usage */
    struct simserver_pace pace;
    struct simserver_vocab vocab;
    uint64_t weights;
    /* Either may be NULL, and neither may call the server. `body` is empty unless the server has made the prompt from it. */
    void *context;
    enum simserver_flaw (*begins)(void *context, const struct simserver_prompt *prompt, struct bytes body);
    bool (*adapter_fits)(void *context, const char *path);
};

struct simserver_faults {
    double slowdown;      /* steps take so many times as long; 0 means 1 */
    uint32_t hung_ranks;  /* a bit for each that makes no steps; it still gets requests, and its last figures stay */
    bool stops_decoding;  /* requests get their first token, and then keep their slots without another */
    bool withholds_usage; /* vLLM's answer with IDs stays open after its last one, and its usage never comes */
    bool wakes_damaged;   /* after the next wake, all answers loop */
};

enum simserver_output_kind { SIMSERVER_PART, SIMSERVER_END, SIMSERVER_KV_EVENTS, SIMSERVER_EXIT };

struct simserver_output {
    enum simserver_output_kind kind;
    uint64_t at_us;
    uint64_t call; /* PART and END, like the status */
    unsigned status;
    struct bytes data;              /* until the next simserver_next */
    uint32_t tokens, cached_tokens; /* PART: that it brings, and that the prompt has found */
};

/* What is really so, over all ranks. */
struct simserver_totals {
    uint32_t running, waiting, free_tokens;
    uint32_t hung; /* of those requests, the ones at a rank that hangs */
    uint64_t computed_tokens, preemptions;
    double busy_s;
    bool lacks_memory; /* a request waits at some rank, because its KV memory is full */
};

struct simserver;

struct simserver *simserver_new(const struct simserver_config *config);
void simserver_free(struct simserver *server); /* NULL is fine */

/* An HTTP request, by a number that is never used again. */
void simserver_open(struct simserver *server, uint64_t call, const char *path, struct bytes body, int rank,
                    uint64_t now_us);
/* A streamed request without the cost of HTTP's messages: its parts have no data. Its adapter counts as loaded. */
void simserver_submit(struct simserver *server, uint64_t call, const struct simserver_prompt *prompt, uint64_t now_us);
/* What the call's prompt would find in the cache, if it began now. */
uint32_t simserver_would_find(struct simserver *server, uint64_t call);
/* Aborts the request, and drops its outputs. A call that has had its END need not be closed. */
void simserver_close(struct simserver *server, uint64_t call, uint64_t now_us);

/* Takes the oldest output up to that time. False: there is none. */
bool simserver_next(struct simserver *server, uint64_t now_us, struct simserver_output *out);
uint64_t simserver_due_us(const struct simserver *server); /* when there may be one; UINT64_MAX: it is idle */
struct simserver_totals simserver_totals(const struct simserver *server);

void simserver_set_faults(struct simserver *server, struct simserver_faults faults, uint64_t now_us);
void simserver_fail(struct simserver *server, uint64_t now_us); /* all requests get an error, and it exits */
void simserver_abort(struct simserver *server,
                     uint64_t now_us); /* all streams end with the reason "abort", and it goes on */
/* The rank's process dies. vLLM then fails. SGLang does not notice, so the rank hangs for good. */
void simserver_lose_rank(struct simserver *server, uint32_t rank, uint64_t now_us);

#endif
