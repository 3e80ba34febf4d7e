/* state: what the files of the simulated server share. Each file calls only those below it in this header. */
#ifndef SHOAL_TESTS_SIMSERVER_STATE_H
#define SHOAL_TESTS_SIMSERVER_STATE_H

#include "base/array.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/list.h"
#include "base/map.h"
#include "base/mem.h"
#include "tests/simserver/simserver.h"

enum { BLOCK_TOKENS = 16, NAME_BYTES = 80, TEXT_BYTES_MAX = 1 << 30 };

/* In chats and transcriptions, an answer's ID is a letter or another character of SIMSERVER_TOOL_ANSWER. A prompt has none of those. */
enum { ID_ASSISTANT = 256, ID_TOOLS, ID_THINKS, ID_WORDS };

enum form { FORM_DIRECT, FORM_IDS, FORM_CHAT, FORM_TRANSCRIPTION };

struct block {
    struct list node; /* among the idle ones, unless it has holders */
    uint64_t hash;
    uint32_t holders;
};

struct tier {
    const char *medium;
    struct map blocks;
    struct list idle; /* the first is evicted first */
    uint32_t size, idle_count, empty_count;
};

struct request {
    struct list node;
    struct rank *rank; /* NULL: it is in no queue */
    uint64_t call, order, arrived_us;
    int64_t priority;
    char salt[NAME_BYTES], adapter[NAME_BYTES];
    ARRAY(uint32_t) ids;
    uint32_t prompt_tokens, max_tokens;
    /* Its steps and its KV memory. */
    bool is_deferred; /* from the first time that it is skipped, until it runs */
    bool is_running, is_decoding, has_begun;
    uint32_t computed, planned, cached_tokens;
    ARRAY(uint64_t) hashes;       /* of its full blocks */
    ARRAY(struct block *) shared; /* its leading blocks, which others can find */
    uint32_t held;                /* blocks, with those */
    /* Its answer. */
    enum form form;
    enum simserver_flaw flaw;
    bool is_streamed, counts_always, returns_ids, has_scores, scores_prompt;
    uint32_t answer_from; /* where the answer begins, which is inside the prompt if a chat is continued */
    uint32_t letter, distance;
    uint32_t sent, event_tokens, calls;
    uint32_t open_part; /* '<' or '(' as the parser sees it; 0: text */
    const char *finish; /* NULL: it goes on */
};

struct figures {
    uint32_t running, waiting;
    uint32_t deferred; /* of the waiting ones, those that were skipped for lack of room for their adapters */
    double usage, prefill_s, decode_s;
    uint64_t prefill_steps, decode_steps, output_steps, decoded_tokens;
    uint64_t prompt_tokens, cached_tokens, computed_tokens, output_tokens, first_tokens, preemptions;
};

struct rank {
    struct simserver *server;
    struct list waiting, running; /* by priority and arrival; in the order of admission */
    uint32_t waiting_count, running_count;
    struct tier device, host;
    struct buf events;
    uint32_t events_count;
    uint64_t begun_us, until_us; /* of the step under way; UINT64_MAX: there is none */
    uint64_t seen_us;            /* the last plan knew the requests that had come by then */
    uint32_t restored_tokens;    /* that this step brings back from host memory */
    double reserve_share; /* SGLang keeps memory for this share of the tokens that running requests may still make */
    struct figures counted, published;
    bool lacks_memory; /* the last plan has preempted a request, or found no room for the next one */
    bool is_lost;
};

struct adapter_state {
    char name[NAME_BYTES];
    bool is_damaged;
};

struct simserver {
    struct simserver_config config;
    struct simserver_faults faults;
    struct rank ranks[SIMSERVER_RANKS_MAX];
    struct map calls; /* struct request */
    ARRAY(struct adapter_state) adapters;
    uint64_t now_us, orders, dealt;
    bool is_asleep, is_damaged;
    uint64_t sleep_call, sleep_us; /* the call that makes it sleep or wake, and its end; UINT64_MAX: none */
    bool will_sleep;
    /* Outputs. Their data follow each other in `text`. */
    ARRAY(struct simserver_output) outputs;
    size_t outputs_taken, text_taken, text_sent;
    struct buf text, part;
};

#define EACH_RANK(rank, server)                                                                                        \
    for (__typeof__(&(server)->ranks[0]) rank = (server)->ranks; rank < (server)->ranks + (server)->config.ranks;      \
         rank++)

static inline struct request *request_of(struct list *node)
{
    return LIST_ENTRY(node, struct request, node);
}

static inline uint32_t request_length(const struct request *request)
{
    return (uint32_t)request->ids.count;
}

static inline uint32_t request_made(const struct request *request)
{
    return request_length(request) - request->prompt_tokens;
}

static inline bool is_sglang(const struct simserver *server)
{
    return server->config.kind == SIMSERVER_SGLANG;
}

/* endpoints.c. True: the request has a prompt to compute. Otherwise it has been answered, or will be. */
bool endpoints_take(struct simserver *server, struct request *request, const char *path, struct bytes body, int *rank);

/* scheduler.c */
void scheduler_add(struct simserver *server, struct request *request, int rank);
void scheduler_remove(struct request *request);
void scheduler_start(struct rank *rank); /* unless a step is under way */
void scheduler_end_step(struct rank *rank);

/* blocks.c */
struct found {
    uint32_t tokens, device_blocks;
    uint32_t needed_blocks; /* of the available ones, to hold all of its IDs */
};
void blocks_init(struct rank *rank);
void blocks_clear(struct rank *rank); /* those that nobody holds */
void blocks_free(struct rank *rank);
uint32_t blocks_available(const struct rank *rank);
struct found blocks_find(struct request *request);
void blocks_attach(struct request *request, struct found found);
bool blocks_grow(struct request *request, uint32_t tokens);  /* to hold so many; false: there are too few */
void blocks_share(struct request *request, uint32_t tokens); /* so many leading ones can be found from now on */
void blocks_release(struct request *request);
void blocks_publish(struct rank *rank);

/* outputs.c */
const char *outputs_text_of(uint32_t id, char letter[2]); /* of an ID in a chat's answer */
void outputs_begin(const struct simserver *server, struct request *request);
void outputs_add_token(struct simserver *server, struct request *request);
void outputs_abort(struct simserver *server, const struct request *request);
void outputs_refuse(struct simserver *server, const struct request *request, unsigned status, const char *message);
/* These two send what was appended to the server's `text`. */
void outputs_end(struct simserver *server, uint64_t call, unsigned status);
void outputs_send(struct simserver *server, struct simserver_output output);

#endif
