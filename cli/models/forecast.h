/* cli/models/forecast: where replicas will run once changes are made: what the leader's placement (sched/placement/place) decides, run
 * ahead until it has nothing to do; which files have to be fetched for that; and what an operator should know first. Holds as
 * long as nodes stay as they are. Pure. */
#ifndef SHOAL_CLI_MODELS_FORECAST_H
#define SHOAL_CLI_MODELS_FORECAST_H

#include "base/arena.h"
#include "base/buf.h"
#include "proto/proto.h"
#include "sched/placement/place.h"
#include "worker/kinds/allowed.h"

enum forecast_fate { FORECAST_STARTS, FORECAST_MOVES, FORECAST_RESTARTS, FORECAST_STOPS, FORECAST_WAITS };

/* What the leader knows of the nodes' disks: models' files that they have, room for others, and inference servers. */
struct forecast_disk {
    char name[65];
    uint64_t free_bytes;
    struct buf lists, missing;                     /* 16 bytes for each list of files, as in an inventory */
    char kinds[PLACE_KINDS_MAX][PLACE_KIND_BYTES]; /* "" after the last */
    char dials[SERVER_PATTERNS_BYTES_MAX + 1];
    char policy[ALLOWED_POLICY_BYTES];
    bool is_heard; /* by this leader */
};

/* And which confined tenant has asked for which model lately. */
struct forecast_demand {
    char tenant[65], model[97];
    bool is_active;
};

struct forecast_disks {
    struct forecast_disk *list;
    size_t count;
    struct forecast_demand *demands;
    size_t demands_count;
};

void forecast_disks_take(struct forecast_disks *disks, const struct proto_nodes *nodes);
void forecast_disks_free(struct forecast_disks *disks);
/* NULL: nothing is known of that node. */
const struct forecast_disk *forecast_disk_of(const struct forecast_disks *disks, const char *node);
enum place_files forecast_files_on(const struct forecast_disk *disk, const char *id, uint64_t bytes, bool is_given);
/* STATUS_LIMIT: every node that has the model's engine refuses its flags or variables. A model that asks for labels passes, since
 * its nodes may be yet to come. */
MUST_CHECK enum status forecast_check_allowed(const struct forecast_disks *disks, const struct proto_view_model *model,
                                              struct error *error);

struct forecast_replica {
    const char *name;
    enum forecast_fate fate;
    const char *before, *after; /* "node-1, node-2": of its stages; "": nowhere */
    const char *reason;         /* of one that waits */
    uint64_t fetch_bytes;       /* of the model's files, that its nodes lack as far as anybody knows */
};

struct forecast_node {
    const char *name;
    uint64_t memory_bytes; /* that replicas may take in all */
    uint64_t before_bytes, after_bytes;
};

struct forecast {
    struct forecast_replica *replicas; /* those that something happens to, and all that wait; by name */
    size_t replicas_count;
    struct forecast_node *nodes;
    size_t nodes_count;
    const char *lacks_spare; /* whose loss the other nodes would then have no room for; "": nobody's */
    const char **warnings;
    size_t warnings_count, warnings_capacity;
    const char *refusal; /* a rollout has no room, or no node allows a model's flags; NULL: neither */
    const char *refused; /* the model whose rollout has no room; NULL: none */
    bool interrupts;     /* a model that serves would stop for a while */
    struct buf cuts_off; /* a line for each confined tenant that would lose its last replica */
    struct arena arena;
};

/* The state as it shall be. */
struct forecast_wish {
    const struct proto_view_model *models; /* all of them */
    size_t models_count;
    const struct proto_view_node *nodes; /* as many as the state has */
    struct bytes renewed;                /* the model whose files were replaced under their old names; empty: none */
    const struct bytes *released;        /* tenants that go, or whose residency rule changes */
    size_t released_count;
};

/* `disks` may be empty: then models whose files are listed may have to be fetched everywhere. */
void forecast_make(const struct proto_fleet *state, const struct forecast_disks *disks,
                   const struct forecast_wish *wish, struct forecast *out);
void forecast_warn(struct forecast *forecast, const char *format, ...) PRINTF_LIKE(2, 3);
void forecast_free(struct forecast *forecast);

#endif
