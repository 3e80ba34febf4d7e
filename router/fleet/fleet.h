/* router/fleet/fleet: the replicas that a router knows, and its channel to each.
 *
 *   REPLICA_IDLE ──dial──▶ DIALLING ──up: attach──▶ ATTACHING ──hello fits the view──▶ SERVING ◀────▶ SILENT
 *
 * SILENT: 500 ms without load, or no step though streams run; until both come again. From every state: the channel is
 * down ─▶ DIALLING; a new epoch or incarnation ─▶ ATTACHING; gone from the view, or no channel to be had ─▶ IDLE.
 *
 * The view says what should be there; the channel says what is. Where the channel or the engine is another, streams go
 * elsewhere at once, whatever the coordinators think; a SILENT replica gets no new ones, and its own leave as far as
 * others have places for them (router_moves.c), or after 10 s: of a third of the model's replicas at a time, since what
 * silences more of them is rather on this router's side. This router judges by its own clock, and after it has
 * itself been asleep everybody gets a new chance. Replicas are embedded list nodes' owners; streams hang in
 * replica->streams. Pure: events in, actions out. */
#ifndef SHOAL_ROUTER_FLEET_FLEET_H
#define SHOAL_ROUTER_FLEET_FLEET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"
#include "proto/proto.h"
#include "router/fleet/actions.h"
#include "sched/routing/checkup.h"
#include "sched/routing/hold.h"
#include "sched/routing/residency.h"
#include "sched/routing/route.h"
#include "sched/routing/route_prefix.h"

#define FLEET_REGION_KEY "region" /* of the label by which a replica is near */

enum replica_state { REPLICA_IDLE, REPLICA_DIALLING, REPLICA_ATTACHING, REPLICA_SERVING, REPLICA_SILENT };

struct replica {
    struct fleet *fleet;
    bool is_counted;     /* in fleet.serving */
    struct list node;    /* in fleet.replicas */
    struct list sibling; /* its model's replicas form a ring */
    struct list streams; /* of this router, running there */
    size_t streams_count;
    size_t streams_unproven; /* of them, those that have not yet made progress here */
    uint64_t streams_begun;  /* of them, those with a token; counted when metrics are printed */
    enum replica_state state;
    uint64_t link;   /* 0: none */
    uint64_t breaks; /* of its channel, so far */
    char name[129];
    char model[97];
    char endpoint[129];
    char key[41];
    uint64_t epoch;
    uint64_t view_state;         /* enum proto_replica_state */
    uint64_t role;               /* enum proto_replica_role */
    double price;                /* of its time, over the mean one of its model; 0: not known */
    bool in_view;                /* mark while a view is taken */
    uint64_t version, weights;   /* as in view_model */
    bool is_retired;             /* it gets no new requests, but finishes those of its version */
    uint64_t resumable_until_us; /* it keeps a stream whose client may come back */
    struct labels labels;        /* that the nodes of all its stages have; none if it is attached to a URL */
    bool is_near;                /* it is in this router's region */
    /* From hello, until then from the view. */
    uint64_t class_id;
    uint64_t capacity_tokens; /* min(context, pool); 0: not known */
    uint64_t batch_streams;   /* that run at once; 0: not known */
    uint64_t incarnation;
    uint8_t cache_salt[32];
    uint64_t weights_id; /* of what it has really loaded; 0: not known */
    uint64_t features;   /* bits of enum proto_feature */
    bool takes_denials;
    uint64_t lacks;    /* likewise: what its kind of engine can't do at all */
    char engine[17];   /* that kind, for error messages only */
    uint64_t stall_us; /* without a step though streams run: it is stuck */
    bool draining;
    bool failed;       /* that is why it is draining */
    uint64_t isolated; /* as in load */
    /* From load. */
    struct route_load load;
    struct hold_replica hold;
    uint64_t load_refused;                   /* messages that made no sense */
    uint64_t frames_refused;                 /* … of them, those that could not be decoded */
    bool is_doubtful;                        /* the last one's coefficients: its siblings' mean is taken */
    uint64_t base_us, token_ns, kv_token_ps; /* of a step, for the metrics */
    uint64_t slowdown_percent;
    uint64_t running; /* streams of everybody, in the batch or waiting */
    uint64_t queued_tokens, blocks_total, blocks_used, blocks_cached, blocks_pulled, blocks_lent;
    uint32_t adapters[64]; /* that it holds, as in load */
    uint64_t adapters_count;
    /* Submits since the attach, and the number of the first one that must wait (sched/engine/credits); 0: none need wait. */
    uint64_t submits, submits_end;
    uint64_t image_bytes, image_submit; /* sent up to that submit, which no load report has counted yet */
    uint64_t heard_us;                  /* the last load, or when it was given a new chance */
    uint64_t load_us;                   /* the last load */
    uint64_t idle_until_us;             /* it has no streams of ours, and owes no load before then */
    uint64_t given_up_us;               /* SILENT: when its streams left for that; 0: they did not */
    uint64_t step;
    bool stalled;      /* SILENT: because it makes no steps */
    uint64_t step_us;  /* when step last changed, or nothing was running */
    uint64_t asked_us; /* the last attach */
    bool wants_dial;   /* IDLE, */
    uint64_t dial_us;  /* but not before then */
    struct route_prefix held;
    struct replica_snapshot {
        struct list node; /* in fleet.snapshots_wanted or snapshots_asked, or in neither */
        bool is_asked;
        unsigned misses;   /* asks in a row that brought none */
        uint64_t until_us; /* is_asked: the next part is awaited; else nobody asks before then */
    } snapshot;
    /* A suspect stream for which this replica takes no others; NULL: none. Since when; and how many others come before
     * the next suspect. */
    const void *alone;
    uint64_t alone_us;
    size_t others_first;
    uint64_t abandoned; /* the fingerprint of a suspect whose client left, if there has been no step since; else 0 */
    uint64_t place;     /* a hash of its node, or of the server that it is attached to; never 0 */
    uint64_t deaths;    /* under this router's streams, since one of them last made progress here */
    /* Whether it is sick: router_probes.h. */
    enum sickness verdict;  /* the leader's */
    enum sickness sickness; /* that this router goes by */
    struct checkup checkup;
    struct replica_probe {
        struct checkup_trial trial;
        uint64_t attempt, submit;
        uint64_t step; /* the replica's, when it was sent */
        size_t count;  /* of its tokens so far */
    } probe;
    uint64_t hellos, checked_hellos, checked_incarnation;
    uint64_t cache_generation; /* its version's */
    uint64_t fatal_tokens;     /* as in load, until its death is counted */
    /* Whether it will be back. */
    bool is_attached;       /* to a server that others run */
    unsigned failed_starts; /* since its last hello */
    unsigned crashes;       /* like deaths, but under any router's streams, and each soon after a start */
    uint64_t view_state_us; /* when that last changed */
    uint64_t open_us;       /* when it last took streams; 0: never */
    bool was_found;         /* it served before this router began, and has not said hello yet */
    uint64_t new_us;        /* when a new engine said hello; 0: none has */
    uint64_t warm_us;       /* when it was last asked to copy what is hot */
    uint64_t coming;        /* streams of this router that will go on here, and still run elsewhere */
};

struct fleet_config {
    const char *router; /* name */
    uint64_t incarnation;
    uint64_t silence_us;
    uint64_t stall_us;      /* of replicas that tell none of their own */
    size_t quiet_from;      /* with so many replicas, it asks for quiet reports */
    size_t index_bytes_max; /* of all replicas' `held` together, in equal shares */
    uint64_t tie_seed;      /* what chooses among equal replicas, with the stream; 0: their names */
    struct labels labels;   /* the router's own */
};

struct fleet {
    struct fleet_config config;
    struct list replicas;
    struct map by_name;
    struct map by_link;
    struct map by_model; /* the first replica of each */
    struct list snapshots_wanted, snapshots_asked;
    size_t serving; /* replicas that take new streams */
    size_t sampled; /* replicas of whose cache index_bytes_max allows only a sample, as of the last tick */
    size_t dials;   /* since the last tick */
    bool has_view;
    struct proto_denial_list view_place; /* its incarnation and index */
    uint64_t link_last;
    uint64_t tick_us;
};

void fleet_init(struct fleet *fleet, const struct fleet_config *config);
void fleet_free(struct fleet *fleet); /* no stream may hang in any replica */

/* A model's replicas, which are all that a request or a report may walk. */
#define FLEET_FOR_EACH(one, fleet, model)                                                                              \
    for (struct replica *one##_first = fleet_first(fleet, model), *one = one##_first; one != NULL;                     \
         one = replica_next(one, one##_first))
struct replica *fleet_first(const struct fleet *fleet, const char *model); /* NULL: it has none */

static inline struct replica *replica_next(const struct replica *replica, const struct replica *first)
{
    return replica->sibling.next != &first->sibling ? LIST_ENTRY(replica->sibling.next, struct replica, sibling) : NULL;
}

/* Replicas whose streams must leave are handed to `lost` (which must take them off), after their state changed. */
struct fleet_lost {
    void *context;
    void (*lost)(void *context, struct replica *replica, const char *why);
};

void fleet_take_view(struct fleet *fleet, const struct proto_view *view, uint64_t now_us, const struct fleet_lost *lost,
                     struct router_actions *actions);
/* Part of that: a replica costs what its stages' nodes do, or the share of their devices that it has. */
void fleet_take_prices(struct fleet *fleet, const struct proto_view *view);
void fleet_take_labels(struct fleet *fleet, const struct proto_view *view); /* another part */
struct replica *fleet_of_link(const struct fleet *fleet, uint64_t link);    /* NULL: hung up meanwhile */
/* No channel could be opened, as without file descriptors: it is dialled again after a second. */
void fleet_dial_failed(struct fleet *fleet, struct replica *replica, uint64_t now_us);
void fleet_link_up(struct fleet *fleet, struct replica *replica, uint64_t now_us, struct router_actions *actions);
void fleet_link_down(struct fleet *fleet, struct replica *replica, const struct fleet_lost *lost);
void fleet_hello(struct fleet *fleet, struct replica *replica, const struct proto_hello *hello, uint64_t now_us,
                 const struct fleet_lost *lost, struct router_actions *actions);
/* Tells its engine the view's denials that are news to one at `place`. */
void fleet_tell_denials(const struct replica *replica, const struct proto_view *view,
                        const struct proto_denial_list *place, struct router_actions *actions);
void fleet_load(struct fleet *fleet, struct replica *replica, const struct proto_load *load, uint64_t now_us,
                struct router_actions *actions);
void fleet_tick(struct fleet *fleet, uint64_t now_us, const struct fleet_lost *lost, struct router_actions *actions);

/* It served until lately, or is loading. */
bool replica_may_return(const struct replica *replica);
/* After its checkup's finding may have changed. */
void replica_apply_sickness(struct replica *replica);
enum sickness_use replica_use(const struct replica *replica);
/* It would take new streams, */
bool replica_is_up(const struct replica *replica);
/* … and is not too sick for them. */
bool replica_open(const struct replica *replica);
/* … and has a place for one more, which leaves the last ones to others: so many. */
bool replica_has_place(const struct replica *replica, uint64_t leaves);
/* … and a slot in its batch, too. */
bool replica_starts_now(const struct replica *replica);
bool replica_lacks_adapter(const struct replica *replica, const uint8_t *digest); /* NULL: none is needed */
/* `within`, here and below, is as in struct residency: "" stands for anywhere. */
bool replica_is_within(const struct replica *replica, const char *within);
/* The only way to an engine for a prompt, or for the names of its blocks or streams. A replica outside is the caller's bug. */
void replica_send(const struct replica *replica, const struct residency *residency, enum proto_opcode opcode,
                  const void *message, struct router_actions *actions);
/* Leading blocks of the ids that it holds, as its events said. */
uint64_t replica_blocks(const struct replica *replica, struct route_chain *chain, const uint32_t *ids, size_t ids_count,
                        const uint8_t cache_key[32]);

/* The only replicas that a stream may go to, because its request or batch puts as many at risk as it may. None: any. */
enum { FLEET_FENCE_MAX = 4 };
struct fleet_fence {
    const struct replica *replicas[FLEET_FENCE_MAX];
    size_t count;
};
bool fleet_fence_allows(const struct fleet_fence *fence, const struct replica *replica);

/* What a stream needs. */
struct fleet_need {
    const char *model;
    const char *within;
    bool is_near;           /* only replicas of this router's region will do */
    bool is_sound;          /* no sick one will, nor one that lags */
    bool wants_loading;     /* prospect.has_loading */
    bool takes_any_version; /* or else the next five say which */
    uint64_t weights;       /* of the versions that will do */
    uint64_t weights_id;    /* that its tokens so far came from; 0: any */
    uint64_t version;       /* its own: it goes to a retired replica only if it has begun, or this has no other */
    bool has_begun;
    const struct replica
        *retired;    /* that it runs on: it moves only to one that stays, and computes alike; NULL: none */
    uint64_t link;   /* only this one will do; 0: any */
    unsigned roles;  /* 1 << enum proto_replica_role of each that will do; 0: any */
    uint64_t stream; /* its number */
    const uint32_t *ids;
    size_t ids_count;
    uint64_t image_tokens;     /* that the images among them add */
    struct route_chain *chain; /* the ids', kept by the caller; NULL: there is none */
    uint64_t capacity_tokens;
    uint64_t class_id;
    double first_s;           /* the first token is wanted within so long; 0: any time */
    double late_s;            /* a replica of another region will do, if those of this one take longer; 0: never */
    uint64_t features;        /* that the replica must have */
    const uint8_t *cache_key; /* 32 bytes */
    bool pins;                /* its prompt has marks: sched/engine/pins */
    const uint8_t *adapter;   /* its digest; NULL: none */
    uint64_t adapter_bytes;
    const uint64_t *not_links; /* that refused it */
    size_t not_links_count;
    const void *alone;        /* not NULL: this suspect wants to be the only one that may be harmful */
    uint64_t last_place;      /* where it last lost an engine: a suspect prefers another */
    uint64_t not_place;       /* where it may not run */
    bool is_confined;         /* to a third of the replicas, which is the same for all keys and routers */
    const char *first_name;   /* of that third; fleet_confine sets it */
    bool others_wait;         /* who are no suspects, for a place: after each suspect comes their turn */
    uint64_t leaves;          /* so many of the last places, to others */
    double answer_tokens;     /* of its model, on the mean; 0: not known */
    struct hold_stream *hold; /* for hold_pick, like the next two; NULL: it goes at once */
    struct hold_prefixes *prefixes;
    uint64_t now_us;
};
/* Besides the replica: what it has to compute, and who else holds more of the ids in blocks that it could fetch (the
 * most first). */
enum { FLEET_HOLDERS_MAX = 4 };
struct fleet_choice {
    enum hold_reason hold; /* not HOLD_NONE: the stream shall wait for that replica */
    uint64_t uncached_tokens;
    double first_s;                                 /* until its first token, as sched/routing/route predicts, */
    bool is_guess;                                  /* without knowing how long the replica's steps take */
    struct cost_model usual;                        /* … or else those of its model, on the mean */
    struct proto_holder holders[FLEET_HOLDERS_MAX]; /* names are the fleet's */
    size_t holders_count;
    size_t candidates; /* that it was chosen from */
};
/* By sched/routing/route, among those that have a place; the near ones go first if one of them can start it now, and in time.
 * NULL: none has a place, or none the capacity. */
struct replica *fleet_pick(struct fleet *fleet, const struct fleet_need *need, struct fleet_choice *choice);
/* One more holder, known for certain; before the others. */
void fleet_choice_add_holder(struct fleet_choice *choice, const char *replica, uint64_t blocks);
/* Is there an open replica of the model in that role? */
bool fleet_has_role(const struct fleet *fleet, const char *model, enum proto_replica_role role);

/* Ends what `alone` reserved; then it is the others' turn. */
void fleet_release(struct fleet *fleet, const char *model, const void *alone);
/* The suspect for whom one of the model's replicas is reserved; NULL: none. */
const void *fleet_suspect(const struct fleet *fleet, const char *model);

/* The bits of enum proto_feature that all replicas of the version lack, and then the name of their engine. 0 while none has
 * said hello. */
uint64_t fleet_lacks(const struct fleet *fleet, const char *model, uint64_t version, const char **engine);
/* The version's replicas that take new requests. */
size_t fleet_active(const struct fleet *fleet, const char *model, uint64_t version, const char *within);
/* As the next one. */
uint64_t fleet_version_capacity(const struct fleet *fleet, const char *model, uint64_t version, const char *within);
/* The largest capacity among the model's replicas that are not retired; 0: not known. */
uint64_t fleet_capacity(const struct fleet *fleet, const char *model);
/* This router's share of the places at the model's replicas, by its share of their streams. */
struct fleet_places {
    double share;
    uint64_t free, waiting, running;
};
struct fleet_places fleet_places(const struct fleet *fleet, const char *model);
size_t fleet_serving(const struct fleet *fleet, const char *model);
size_t fleet_streams(const struct fleet *fleet, const char *model); /* of this router, at its replicas */
/* What the replicas last reported, in Prometheus' text format: their number changes, so they are no fixed series. */
void fleet_print(const struct fleet *fleet, struct buf *out);

/* fleet_reach.c. The caller frees out->unreached. The warning is written only if there is one. */
void fleet_report_unreached(const struct fleet *fleet, uint64_t now_us, struct proto_router_report *out);
void fleet_warn_unreached(const struct fleet *fleet, uint64_t now_us, char *out, size_t size);

#endif
