/* worker/proxy/proxy_state: what proxy.c, proxy_adapters.c, proxy_costs.c, proxy_decoding.c and proxy_turns.c share. */
#ifndef SHOAL_WORKER_PROXY_PROXY_STATE_H
#define SHOAL_WORKER_PROXY_PROXY_STATE_H

#include "base/map.h"
#include "sched/engine/intake.h"
#include "sched/fair.h"
#include "worker/proxy/answer.h"
#include "worker/proxy/images.h"
#include "worker/proxy/proxy.h"

#define PROXY_GROUP_S 1.0 /* at most, between two groups of ids */

static const uint64_t CANARY = 0; /* the handle of our own request for one or two tokens */

/* A stream, in one of the proxy's three lists. */
struct entry {
    struct list node;
    struct proxy_stream stream;
    uint64_t call; /* 0: none is open */
    struct answer answer;
    struct intake_stream intake;
    struct fair_seat seat;
    uint8_t priority;          /* that it came with */
    uint64_t overtaken_tokens; /* of more important prompts that have passed it in the server's queue */
    uint32_t found_tokens;     /* in the mirror, */
    uint64_t found_us;         /* at that time */
    int data_rank;             /* where proxy_chooses_ranks */
    bool had_no_queue;         /* no other prompt was being computed when it was sent */
    bool shares_prompt;        /* with one that was */
    uint32_t pulled_tokens;    /* of its cached ones, those that it is to pull */
    uint32_t first_end;        /* the number of its ids after the first event that had some; 0: there was none */
    uint64_t batch_tokens;     /* of all streams in the server, when it was sent */
    uint64_t since_us;         /* of its fault, or of its last ids */
    struct error fault;
};

/* What has happened since a stream last got a token other than its first. */
struct proxy_decoding {
    uint64_t first_tokens;
    uint64_t stalled_us; /* in which the server should have decoded */
    double busy_s;       /* the server's counter at the last look, summed over its ranks */
};

struct proxy {
    struct proxy_config config;
    struct target *target;
    enum proxy_phase phase;
    struct error failure;
    struct engine_info info;
    struct mirror *mirror;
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
    bool holds_flex;       /* so passed flex streams wait */
    size_t images_bytes;   /* of all entries */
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
    /* Progress. */
    uint64_t step, stalled_us;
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

/* A passed stream that has begun can't go on in another call. */
static inline bool proxy_is_tied(const struct entry *entry)
{
    return entry->stream.target->task != PASSED_NONE && entry->first_end > 0;
}

static inline bool proxy_may_restart(const struct entry *entry)
{
    return entry->stream.request.images != NULL && entry->stream.request.images->may_restart;
}

/* Each data-parallel rank has blocks of its own, and lends them at its own port. So a pull needs to know the rank. */
static inline bool proxy_chooses_ranks(const struct proxy *proxy)
{
    return proxy->config.peers != NULL && proxy->config.data_ranks > 1;
}

/* A server that doesn't publish its load may be many behind one address, so nobody knows how much keeps it busy. */
static inline bool proxy_knows_intake(const struct proxy *proxy)
{
    return target_path(proxy->target, TARGET_LOAD) != NULL;
}

/* proxy.c */
uint64_t proxy_open_call(struct proxy *proxy, const char *path, int data_rank); /* with proxy->body */
void proxy_fail_stream(struct proxy *proxy, struct entry *entry, const struct error *error);
void proxy_withdraw(struct proxy *proxy, struct entry *entry);  /* out of the server, and of its list */
void proxy_wait(struct proxy *proxy, struct entry *entry);      /* it is in no list */
void proxy_give_back(struct proxy *proxy, struct entry *entry); /* to its router; frees the entry */
void proxy_send_canary(struct proxy *proxy, uint32_t tokens);   /* unless one is on its way */

/* proxy_decoding.c */
void proxy_decoding_note_ids(struct proxy *proxy, const struct entry *entry); /* it has got some */
void proxy_decoding_note_load(struct proxy *proxy);                           /* the server has published it */
bool proxy_decoding_watch(struct proxy *proxy, uint64_t passed_us);           /* false: the server hangs */

/* proxy_turns.c */
void proxy_note_room(struct proxy *proxy);          /* the server has published its load */
struct entry *proxy_take_turn(struct proxy *proxy); /* the stream to send now; NULL: none */
bool proxy_make_room(struct proxy *proxy);          /* for the next one; false: no stream has left the server */
/* `ahead` has got its first id. A stream that higher tiers have passed for too long is sent again, with their priority. */
void proxy_note_overtaken(struct proxy *proxy, const struct entry *ahead);

/* proxy_costs.c */
uint32_t proxy_known_slots(const struct proxy *proxy);             /* by what the server has told or shown */
void proxy_find_prefix(struct proxy *proxy, struct entry *entry);  /* here or at a sibling, before it is sent */
void proxy_guess_prefix(struct proxy *proxy, struct entry *entry); /* for the load and the rating, not for bills */
void proxy_note_load(struct proxy *proxy, bool has_stepped);       /* the server has published it */
/* The tokens of the streams in the server, and of one more unless that is NULL: all, and without the longest stream's. */
struct proxy_batch {
    uint64_t all, beside;
};
struct proxy_batch proxy_batch(const struct proxy *proxy, const struct entry *more);
void proxy_note_sent(struct proxy *proxy, struct entry *entry);
void proxy_note_first_ids(struct proxy *proxy, struct entry *entry);
void proxy_note_last_id(struct proxy *proxy, const struct entry *entry);

/* proxy_adapters.c */
bool proxy_lacks_adapter(const struct proxy *proxy, const struct entry *entry);
/* For the first stream that waits for one, unless a call is open; a full list loses an unused one first. */
void proxy_load_adapter(struct proxy *proxy);
void proxy_end_adapter_call(struct proxy *proxy, unsigned status, const struct error *broken);

#endif
