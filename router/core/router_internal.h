/* router/core/router_internal: the state of the router's core. router.c gives each event to the module whose subject it is;
 * together they walk the diagram in request/stream.h. All act on the step that runs.
 *
 * The modules of this folder stand in one order, and each calls only those before it. tests/lint/includes.py has the list. */
#ifndef SHOAL_ROUTER_CORE_ROUTER_INTERNAL_H
#define SHOAL_ROUTER_CORE_ROUTER_INTERNAL_H

#include "proto/exchange/quarantine.h"
#include "proto/exchange/tally.h"
#include "router/accounting/meter.h"
#include "router/accounting/shares.h"
#include "router/accounting/wallet.h"
#include "router/core/router_events.h"
#include "router/fleet/fleet_prospect.h"
#include "router/fleet/give_back.h"
#include "router/fleet/view.h"
#include "router/records/history.h"
#include "router/records/shapes.h"
#include "router/request/api_call.h"
#include "router/request/next_turn.h"
#include "router/request/regions_state.h"
#include "router/request/request.h"
#include "router/request/stream.h"
#include "router/request/texts_state.h"
#include "router/request/traffic_state.h"
#include "router/request/wake_state.h"
#include "sched/fair.h"
#include "sched/routing/admit.h"
#include "sched/routing/batch_limit.h"
#include "sched/routing/hedge.h"
#include "sched/routing/hot.h"
#include "sched/routing/pace.h"
#include "sched/routing/retry.h"

enum { ROUTER_RETRY_AFTER_S = 2 };

/* A model of the view, and its texts; or only the texts of former weights of one, while a version has those. */
struct router_model {
    struct list node;
    char name[97];
    uint64_t weights; /* as in view_model */
    struct model_texts texts;
    bool in_view;
    struct cost_model cost;  /* of its replicas' steps, as of the last submit; zero: not known */
    size_t waiting;          /* in its queue, as far as is known between two ticks */
    size_t waiting_confined; /* of them, those that may not go everywhere; as of the last tick */
    size_t waiting_unserved; /* of those, the ones for which no replica serves */
    struct {
        size_t waiting;
        uint64_t overtaken_until_us; /* shortly after a higher class last got a place */
        struct pace_share share;
    } classes[FAIR_CLASSES];
    struct pace pace; /* at which places become free there */
    struct hold_prefixes prefixes;
    struct hedge hedge;
    struct retry retry;
    struct batch_limit batch_limit;
    struct model_wake wake;
    struct traffic traffic;
    struct metric *served, *queued, *first_token;     /* its series, looked up once for each view */
    struct metric *drafts_accepted, *drafts_rejected; /* likewise */
    struct wait_series {
        struct metric *seconds, *requests;
    } waits[FAIR_BATCH + 1]; /* likewise, by tier; NULL: not used yet */
};

struct router_metrics {
    struct metric *resumed, *restarted, *taken_over, *class_changed, *parked, *tokens, *cached_tokens, *open, *waiting,
        *serving, *view_index, *contact_age, *unpaid, *kept_bytes;
    struct metric *chat_bytes, *chat_bytes_reused, *next_turns, *ignored, *ttft, *itl;
    struct metric *probes, *taken_back, *paused, *held[HOLD_REASONS];
    struct metric *quarantined, *quarantine_refusals, *local_limits;
    struct metric *served; /* requests with status 200; NULL until the first */
    struct map tenants;    /* the names that have series of their own; the values mean nothing */
    uint64_t swept_us;     /* when the series of what is gone were last removed */
};

struct router {
    struct router_config config;
    struct view view;
    struct give_back give_back;
    uint64_t denied_us; /* when an engine last added to view.heard */
    struct tokens *tokens;
    uint64_t fresh_us; /* a majority of the coordinators knew nothing newer then; 0: not in this process' life */
    bool ending;       /* it was told to end: nothing new shall come */
    bool prepares;     /* another process still is this router */
    bool succeeded;    /* … since another process has its place */
    bool keys_stale;   /* that is too long ago; as of the last tick, for the log */
    struct fleet fleet;
    struct admit admit;
    struct list shed;          /* requests that end with the step, by their `due`: router_room.h */
    struct list models;        /* struct router_model, and */
    struct map models_by_name; /* those of the current weights */
    struct list requests;      /* struct request, by arrival, and */
    struct list over;          /* those that are OVER */
    struct list streams;       /* of them all, by arrival */
    struct list due;           /* requests with work for the next turns of the loop: router_pacing.h */
    struct queues queues;
    struct map requests_by_number, streams_by_number;
    struct hot hot; /* what prompts have in common */
    struct next_turns next_turns;
    struct recall *chains; /* block hashes of conversations' last turns */
    struct meter meter;
    struct wallet wallet;
    struct list deferred; /* struct money, of lines that wait for their commit: router_money.c */
    struct shares shares;
    struct book *own_book; /* the meter's, where the shell gave none */
    struct shared shared;
    uint64_t wall_s; /* as of the last tick */
    struct quarantine quarantine;
    ARRAY(struct key_failover) exposed_keys;
    uint64_t losses; /* how often the streams of a replica had to leave it */
    struct {
        uint64_t due_us, routers;
    } probes;
    struct map patience; /* struct patience, of the keys and models whose clients have lately given up */
    struct wakes wakes;
    struct overflowed overflowed[OVERFLOWED_MAX];
    struct paid_pins pins;
    struct peer_routers peers;
    struct regions_demand demand;
    struct router_signals signals;
    struct asks *asks;                      /* router_asks.c */
    struct console *console;                /* router_console.c */
    struct list golden_runs, shadow_phases; /* of rollouts: router_golden.c, router_shadows.c */
    struct batches *batches;                /* router_batches.c */
    struct stored *stored;                  /* router_stored.c */
    bool batches_are_due;
    struct list file_calls; /* router_files.c */
    uint64_t model_last, own_last;
    struct router_metrics metrics;
    struct history history;
    struct shapes shapes;
    struct tally tally;
    struct openai_error refusal; /* the last error that was written, and to whom: router_recent.h */
    uint64_t refused_number;
    /* Of the step that runs; fleet_lost reaches them here. */
    uint64_t now_us;
    struct router_actions *actions;
};

/* NULL: there is none, or it is over. */
struct stream *router_stream(const struct router *router, uint64_t number);
/* NULL: it is not in the view. */
struct router_model *router_model(const struct router *router, const char *name);
/* NULL: the model has no streams. */
struct queue *router_queue(const struct router *router, const char *model);
/* The texts of those weights of the model; NULL: no version in the view has them. */
struct router_model *router_words(const struct router *router, const char *name, uint64_t weights);
struct fair_claim router_claim(const struct router *router,
                               const struct request *request); /* once it has its keys.cache */
/* The request has streams that have yet to enter the queue, or a response to send. */
bool router_is_pacing(const struct request *request);
/* If so, it goes on in a later turn of the loop. */
void router_continue(struct router *router, struct request *request);
/* No contact with the coordinators for too long: no key can be trusted. */
bool router_keys_are_stale(const struct router *router);

#endif
