/* worker/proxy/proxy_state: the proxy's state, and the basic changes of it: calls open and close, and streams come, wait and leave.
 * Callers outside the folder read only `phase`, `failure`, `info`, `mirror` and `events_fault`. */
#ifndef SHOAL_WORKER_PROXY_PROXY_STATE_H
#define SHOAL_WORKER_PROXY_PROXY_STATE_H

#include "base/array.h"
#include "base/map.h"
#include "sched/engine/intake.h"
#include "sched/fair.h"
#include "worker/proxy/answer.h"
#include "worker/proxy/mirror/mirror.h"
#include "worker/proxy/peers.h"
#include "worker/proxy/proxy_stream.h"

#define PROXY_GROUP_S 1.0 /* at most, between two groups of ids */

static const uint64_t CANARY = 0; /* the handle of our own request for one or two tokens */

enum { HTTP_OK = 200 };
enum { PROXY_CONTEXT_MAX = 1 << 20 }; /* the ids of one submit */

enum proxy_phase { PROXY_ASKING, PROXY_WARMING, PROXY_SERVING, PROXY_BROKEN };

struct proxy_config {
    struct target *target;   /* must outlive the proxy */
    struct peers *peers;     /* likewise; NULL: the server pulls no KV blocks */
    uint64_t settings_hash;  /* of whatever else decides the server's numbers: devices, ranks, arguments */
    uint32_t context_tokens; /* at most; 0: the server's */
    uint64_t stall_us;
    uint64_t start_limit_us; /* for which it may compile without progress */
    bool lacks_events;       /* it was started without KV events */
    bool has_host_tier;      /* it was started with host memory for its prefix cache */
    uint32_t data_ranks;     /* each has a pool of the size that the server tells; 0 means 1 */
    uint32_t streams;        /* that all ranks run at once, by the server's flag or by assumption */
    bool is_attached;        /* somebody else started the server: it sends no KV events, and may lack our flags */
};

/* Calls for streams share connections, and so do those for the load. Any other call gets one of its own. */
enum proxy_purpose { PROXY_FOR_STREAM, PROXY_FOR_LOAD, PROXY_FOR_SETUP };

/* Opens or closes an HTTP request. Each is closed once, also after proxy_ended. */
struct proxy_action {
    enum { PROXY_OPEN, PROXY_CLOSE } kind;
    uint64_t call;    /* a number that is never used again */
    const char *path; /* OPEN, like the next three */
    struct buf body;  /* empty for a GET */
    int data_rank;
    enum proxy_purpose purpose;
    bool is_finished; /* CLOSE: the server need not be stopped */
};

struct proxy_adapters {
    uint8_t digests[PLAN_ADAPTERS_MAX][32]; /* the least recently used first */
    size_t count;
};

/* A stream, in one of the proxy's three lists. */
struct entry {
    struct list node;
    struct proxy_stream stream;
    uint64_t call; /* 0: none is open */
    struct answer answer;
    struct intake_stream intake;
    struct fair_seat seat;
    uint8_t priority;       /* that it came with */
    uint32_t found_tokens;  /* in the mirror, */
    uint64_t found_us;      /* at that time */
    bool had_no_queue;      /* no other prompt was being computed when it was sent */
    bool shares_prompt;     /* with one that was */
    uint32_t pulled_tokens; /* of its cached ones, those that it is to pull */
    bool has_progress;      /* its prompt has made way after the server had begun it, */
    uint32_t kept_tokens;   /* and a server without KV events is thought to have kept so much */
    uint32_t first_end;     /* the number of its ids after the first event that had some; 0: there was none */
    uint64_t batch_tokens;  /* of all streams in the server, when it was sent */
    uint64_t since_us;      /* of its fault, or of its last ids */
    uint64_t heard_us;      /* when it was sent, or the last bytes came */
    struct error fault;
};

/* What has happened since a stream last got a token other than its first. */
struct proxy_decoding {
    uint64_t first_tokens;
    uint64_t stalled_us;                    /* in which the server should have decoded */
    double busy_s;                          /* the server's counter at the last look, summed over its ranks */
    double computed_tokens, decoded_tokens; /* likewise */
};

/* For hosted.h. */
struct proxy_hosted {
    uint64_t asked_pause_ms; /* the shell sets it before each event of a call: the answer's Retry-After; 0: none */
    uint64_t closed_until_us;
    struct error account_fault; /* why the provider has refused the last call, whoever had made it */
};

struct proxy_rank {
    double progress; /* as in kind_facts, at the last look */
    uint64_t stalled_us;
    double recent_tokens; /* of its new prompts; they fade as all ranks compute a pool's worth */
};

struct proxy {
    struct proxy_config config;
    struct target *target;
    const struct proxy_path *path;
    enum proxy_phase phase;
    struct error failure;                  /* BROKEN */
    struct engine_info info;               /* SERVING */
    struct mirror *mirror;                 /* NULL while ASKING */
    struct error events_fault, load_fault; /* why it has to guess these */
    struct proxy_rank ranks[SERVER_RANKS_MAX];
    uint32_t ranks_count; /* among which it chooses; 0: the server does, or has only one */
    ARRAY(struct proxy_action) actions;
    size_t actions_taken;
    uint64_t now_us, ticked_us;
    uint64_t calls;                     /* the last number */
    struct map by_handle, by_call;      /* entries */
    struct list waiting, sent, faulted; /* entries */
    struct fair account;
    double room_tokens;  /* that its seats may hold, as of the last look; NAN: not known */
    double ends_per_s;   /* of streams: a count that fades within a second */
    double full_until_s; /* by the account's clock */
    uint64_t spare_call; /* the server has no room for this call and later ones */
    struct list results, canary_results;
    double higher_until_s; /* by the same clock: a tier above flex counts as active */
    bool holds_flex;       /* so flex streams wait if they could not be paused later */
    bool may_hold_flex;    /* it has had a stream that writes text and can't resume */
    size_t uploads_bytes;  /* of the images and bodies of all entries */
    struct buf body;       /* of the request that is being written */
    /* The question to the target. */
    enum target_question question;
    uint64_t question_call, asked_us, answered_us;
    uint32_t pulls_asked; /* that its answer will count */
    struct buf reply;
    /* LoRA adapters, which it loads and unloads one at a time. */
    struct proxy_adapters adapters;
    uint64_t adapter_call; /* 0: none is open */
    uint8_t adapter[32];   /* that the call is about */
    bool is_loading;
    bool has_failed_unload;
    struct buf adapter_reply;
    /* The call that puts the server to sleep or wakes it (sleeper.h). */
    uint64_t sleep_call; /* 0: none is open */
    struct error sleep_failure;
    struct proxy_hosted hosted;
    /* Progress. */
    uint64_t step, stalled_us;
    uint64_t compiles_until_us, compiled_us; /* the latter since its last progress */
    struct proxy_decoding decoding;
    uint64_t canary_us; /* when the last canary was made */
    struct intake intake;
    uint64_t begun_handle;
    /* For sched/routing/batch_limit: the largest batch that has worked, and the stream that makes a larger one, until it has an id. */
    uint64_t survived_tokens;
    uint64_t fatal_handle, fatal_tokens;
};

static inline struct entry *entry_of(struct list *node)
{
    return LIST_ENTRY(node, struct entry, node);
}

/* Whether its call can be closed now, and another one opened later. */
static inline bool proxy_can_go_on(const struct entry *entry)
{
    return entry->first_end == 0 || (entry->stream.abilities & PROXY_CAN_RESUME);
}

/* A server that doesn't publish its load may be many behind one address, so nobody knows how much keeps it busy. */
static inline bool proxy_knows_intake(const struct proxy *proxy)
{
    return target_path(proxy->target, TARGET_LOAD) != NULL;
}

/* That the server's prefix cache is thought to hold. */
static inline uint64_t proxy_cache_tokens(const struct proxy *proxy)
{
    return (uint64_t)((double)proxy->info.pool_tokens * fmax(proxy->target->facts.host_pools, 1));
}

void proxy_guess_prefix(struct proxy *proxy, struct entry *entry);
bool proxy_has_kv_events(const struct proxy *proxy); /* otherwise it guesses what the server has cached */
/* The call takes proxy->body. Returns its number. */
uint64_t proxy_open_call(struct proxy *proxy, enum proxy_purpose purpose, const char *path, int data_rank);
void proxy_close_call(struct proxy *proxy, uint64_t *call, bool is_finished); /* unless it is 0, as it is afterwards */
void proxy_close_entry_call(struct proxy *proxy, struct entry *entry);
void proxy_enqueue(struct proxy *proxy, const struct engine_request *request, const struct request_extras *extras);
void proxy_forget(struct proxy *proxy, struct entry *entry);       /* frees it */
void proxy_report_fault(struct proxy *proxy, struct entry *entry); /* as its result; frees the entry */
void proxy_fail_stream(struct proxy *proxy, struct entry *entry, const struct error *error);
void proxy_withdraw(struct proxy *proxy, struct entry *entry); /* out of the server, and of its list */
void proxy_wait(struct proxy *proxy, struct entry *entry);     /* it is in no list */
void proxy_send_canary(struct proxy *proxy, uint32_t tokens);  /* unless one is on its way */

#endif
