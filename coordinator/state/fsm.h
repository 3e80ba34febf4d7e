/* coordinator/state/fsm: the replicated state machine: what the cluster is, as a pure function of the log.
 *
 * fsm_apply reads no clock, cannot fail half-way, and gives the same state and outcome on every coordinator. A command
 * that breaks a rule (unknown tenant, stale epoch, unknown field) changes nothing but the index and says why in its
 * outcome. An operator's command that the log has twice is applied once (fsm_once.c), and nothing is applied that is above
 * the state's format level (proto/levels.h). A state that was taken from another coordinator may be ahead of the own log:
 * what it has already is skipped. Tables are sorted by name; snapshots of equal states are equal bytes (fsm_hash
 * compares them). Every table has a maximum, chosen so that the largest VIEW still fits one frame; fsm_fill.c says
 * what leaves each. Owns its tables. */
#ifndef SHOAL_COORDINATOR_STATE_FSM_H
#define SHOAL_COORDINATOR_STATE_FSM_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/status.h"
#include "coordinator/state/fsm_keys.h"
#include "coordinator/state/fsm_revoked.h"
#include "proto/capacity.h"
#include "proto/exchange/denials.h"
#include "proto/files.h"
#include "proto/proto.h"
#include "sched/labels.h"
#include "sched/quota/purse.h"
#include "sched/quota/share.h"
#include "sched/release/rollout.h"
#include "sched/sickness.h"

enum { FSM_NAME_MAX = 128, FSM_COORDINATORS_MAX = 16, FSM_DEVICES_MAX = 16 };

/* A full table refuses with STATUS_LIMIT. With these maximums and those of proto/capacity.h, the longest possible items stay below
 * PROTO_STATE_BYTES_MAX: a VIEW can always be made. */
enum {
    FSM_NODES_MAX = 1024,
    FSM_FORMERS_MAX = CAPACITY_FORMERS, /* former versions of all models together */
    FSM_REPLICA_STAGES_MAX = 16,
    FSM_TENANTS_MAX = CAPACITY_TENANTS,
    FSM_OUTCOMES_MAX = 1024,  /* as many commands as a leader has under way at most */
    FSM_ALIAS_BYTES_MAX = 96, /* as a model's name */
};

/* Usage is not in the VIEW. A row that is one too many joins a coarser one, so that no sum is ever lost (fsm_usage.c). */
enum {
    FSM_LEDGERS_MAX = 4096,
    FSM_USAGE_MAX = 16384,   /* rows in the state; more move to the segments before their hour ends */
    FSM_SEGMENTS_MAX = 4096, /* the last of so many grows without end */
    FSM_SEGMENT_BYTES = 16 << 20
};

/* Nor are budgets and purses in the VIEW. A full table of purses takes 64 MB of a snapshot. */
enum { FSM_PURSES_MAX = 524288, FSM_PURSES_LEVEL_1_MAX = 32768, FSM_ALERTS_MAX = CAPACITY_ALERTS, FSM_OWNER_MAX = 80 };

/* By role: enum proto_member_role. Coordinators are none of these. */
enum { FSM_ROUTERS_MAX = 256, FSM_OPERATORS_MAX = 64, FSM_CURVE_KEY_BYTES = 32 };
enum { FSM_REMOVED_KEYS_MAX = 65536, FSM_ROTATED_KEYS_MAX = 4096 }; /* of members: fsm_revoked.h */
enum { FSM_TOKENS_MAX = 256, FSM_TOKEN_ID_BYTES = 6 };              /* those that are over go first */

/* The last changes of what is wanted, with what was before: the oldest go when there are too many, or too many bytes. */
enum { FSM_HISTORY_MAX = 256, FSM_HISTORY_BYTES_MAX = 2 << 20, FSM_PAST_BYTES_MAX = 256 << 10 };
enum { FSM_THING_KINDS = PROTO_THING_ISSUER + 1 };

/* The audit log: the oldest entries go when there are too many, or their texts and hashes take too many bytes. */
enum { FSM_AUDIT_MAX = 65536, FSM_AUDIT_BYTES_MAX = 16 << 20 };
/* Refusals have this much room besides, and as much again in a ring of their own. */
enum { FSM_REFUSALS_MAX = 4096, FSM_REFUSALS_BYTES_MAX = 1 << 20, FSM_AUDIT_SLOTS = FSM_AUDIT_MAX + FSM_REFUSALS_MAX };

/* Events: the oldest go, first those of a replica, model or node that has too many. */
enum { FSM_EVENTS_MAX = 4096, FSM_SUBJECT_EVENTS_MAX = 100, FSM_LAST_EXIT_MAX = 200 };

enum { FSM_SNAPSHOT_BYTES_MAX = 256 << 20 };

/* Every item begins with its name, by which its table is sorted. */
struct fsm_table {
    void **items;
    size_t count;
    size_t capacity;
};

struct fsm_coordinator {
    char name[FSM_NAME_MAX + 1];
    char endpoint[129];
    char key[41];
    uint64_t raft_id;
    bool awaited;      /* it has joined, and has no log yet */
    uint8_t claim[16]; /* drawn by the process that made its log; zeros: not told yet */
};

/* A GPU, as its node's agent tells of it. */
struct fsm_device {
    char kind[48], uuid[41], fault[64];
    uint64_t memory_bytes, foreign_bytes;
    uint64_t cordon; /* enum proto_cordon */
};

struct proto_device fsm_device_told(const struct fsm_device *device); /* its texts are borrowed */
/* Takes all but the cordon. True: something differed. */
bool fsm_device_take(struct fsm_device *device, const struct proto_device *from);

struct fsm_node {
    char name[FSM_NAME_MAX + 1];
    enum proto_node_state state;
    bool drained; /* draining outlives being down */
    bool unfit;   /* its preflight failed */
    char host[129];
    char key[41];
    uint64_t cores;
    uint64_t memory_bytes;
    uint64_t incarnation;
    uint64_t price_hour; /* in 10^-10 of the currency's unit, like all money; 0: none */
    enum proto_node_wish wish;
    uint64_t drain_end_s; /* of a draining one: what is left by then leaves at once; 0: nothing does */
    bool deadline_is_soft;
    bool accepts_loss; /* of a draining one: what has no room elsewhere leaves, too */
    bool stopping;     /* it drains because its agent is about to exit, and gets wish_after with the next one */
    enum proto_node_wish wish_after;
    struct labels labels;
    struct fsm_device devices[FSM_DEVICES_MAX];
    size_t devices_count;
    uint64_t copies; /* replicas of one model that it may run; 0: one, or as many as its devices have room for */
    enum proto_power_mode power;
    enum proto_sleep_state sleep; /* unless it is none, the node is down */
    uint64_t boot_ms;             /* how long it last took to wake; 0: not known */
    uint64_t assign_index;        /* last command that changed what it shall run, or be told of it; not in snapshots */
};

/* A model's current version, or a former one (fsm_versions.c). */
struct fsm_model {
    char name[FSM_NAME_MAX + 1]; /* of a former version: MODEL@VERSION; its record has the plain name */
    /* The whole record, from settings_clone: its texts are zero-terminated. Ranks and stages are at least 1. */
    struct proto_view_model *spec;
    /* Derived from it: */
    char files_id[PROTO_FILES_ID_BYTES];
    uint64_t files_bytes; /* of all of them */
    struct labels on;     /* that its nodes have to have */
};

enum { FSM_RESULT_COUNTS = 1 + SIGNAL_COUNT };

/* What the verdict of a rollout's step rests on. */
struct fsm_result {
    char signal[33], detail[401];
    struct proto_rollout_counts counts;
    uint32_t live[SIDE_COUNT][FSM_RESULT_COUNTS]; /* requests, then the events of each signal */
};

/* A model's last rollout (fsm_rollouts.c). */
struct fsm_rollout {
    char name[FSM_NAME_MAX + 1]; /* of the model */
    uint64_t version;            /* the new one */
    struct rollout state;
    uint64_t trial;  /* index of the command that began the step in effect, or named its runner */
    char runner[65]; /* the router that runs the golden set; "": none */
    uint64_t began_s[ROLLOUT_STEPS_MAX];
    struct fsm_result results[ROLLOUT_STEPS_MAX];
    /* What its steps do not say of its policy: */
    char golden[1025], golden_files[401], min_top1[17], max_gap[17], max_cost[17];
    uint64_t shadow_requests, step_s;
};

struct fsm_stage {
    char node[65];
    char link[129]; /* host:port, where its peers and its siblings' dial; "": nowhere yet */
    uint64_t incarnation;
    uint64_t devices; /* of the node, that its ranks have: a bit for each; 0: the agent deals them */
};

/* As in replica_life. */
struct fsm_life {
    uint64_t created_s, restarts, exits, last_exit_s;
    char last_exit[FSM_LAST_EXIT_MAX + 1];
    bool was_ready;
};

struct proto_replica_life fsm_life_told(const struct fsm_life *life); /* its text is borrowed */

enum { FSM_EVIDENCE_MAX = 200 };

/* On a replica's present epoch. */
struct fsm_verdict {
    enum sickness sickness;
    bool is_pardoned;
    uint64_t until_s; /* of either */
    char evidence[FSM_EVIDENCE_MAX + 1];
};

struct fsm_replica {
    char name[FSM_NAME_MAX + 1];
    char model[97];
    struct fsm_stage stages[FSM_REPLICA_STAGES_MAX]; /* the head's first */
    size_t stages_count;                             /* 0: pending */
    uint64_t epoch;                                  /* index of the command that placed it */
    enum proto_replica_state state;
    enum proto_replica_role role; /* at format level 0 it follows from the number: ask fsm_replica_role */
    uint64_t version;             /* of its model */
    uint64_t retired_index;       /* of the command since which it gets no new requests; 0: it does get them */
    char instead_of[129];         /* the one that leaves when this one serves; "": none */
    char url[129];                /* of the server that it is attached to; "": its agent starts one */
    bool restarts;                /* an operator wants it replaced */
    bool leaving;                 /* its engine ends: no node runs it any more, but for its last streams */
    char endpoint[129];
    uint64_t class_id;
    uint64_t context_tokens;
    uint64_t pool_tokens;
    uint64_t incarnation;
    char reason[481];
    uint8_t secret[32]; /* drawn at the placement; the session token is derived from it and the epoch */
    struct fsm_life life;
    struct fsm_verdict verdict;
};

struct fsm_tenant {
    char name[FSM_NAME_MAX + 1];
    struct proto_view_tenant *spec; /* the whole record, from settings_clone_tenant: its texts are zero-terminated */
};

/* The label of the nodes and routers that may serve the tenant; "": all may. */
static inline const char *fsm_tenant_within(const struct fsm_tenant *tenant)
{
    return (const char *)tenant->spec->within.data;
}

struct fsm_issuer {
    char name[FSM_NAME_MAX + 1];
    struct proto_view_issuer *spec; /* from settings_clone_issuer */
};

/* What became of an operator's command. */
struct fsm_recorded {
    uint64_t client, sequence; /* whose command, and which */
    uint64_t index;            /* where the log has it first */
    enum status status;
    char *detail; /* NULL: nothing more to say */
};

/* A router's or a node's ledger, whose numbered batches count once each (fsm_ledgers.c). */
struct fsm_ledger {
    char name[FSM_NAME_MAX + 1]; /* its id in hex */
    uint8_t id[16];
    char router[65];
    uint64_t number; /* of the last batch */
    uint64_t missed; /* batches that the ledger had lost before they came */
    uint64_t hour;   /* of the cluster, when the log heard of it last */
    uint64_t index;  /* of that command, from format level 5 */
    bool folded;     /* closed, and its leases were replaced by their sums */
    bool closed;     /* what its purses held was released: it gets none any more */
    bool awaited;    /* it has not said yet what it holds since the state was restored */
    size_t purses;   /* that it has */
};

/* What a tenant or a key may use of one model. It exists while it has a limit, a budget or a grace amount. */
struct fsm_allowance {
    char name[FSM_NAME_MAX + 1]; /* proto/allowance.h: the owner of its budgets */
    char owner[FSM_OWNER_MAX + 1], model[97];
    uint64_t budgets; /* 1 << purse_kind for each budget that it has */
    uint64_t limits[LIMIT_KINDS];
    struct purse_grace grace;
};

struct fsm_budget {
    char name[FSM_NAME_MAX + 1]; /* owner and kind */
    char owner[FSM_OWNER_MAX + 1];
    enum purse_kind kind;
    uint64_t limit;
    bool is_uncounted; /* it is new, and what was used earlier in its window has not been added yet */
};

/* Who is told when so much of a budget is used up. */
struct fsm_alert {
    char name[FSM_NAME_MAX + 1]; /* the owner; FSM_EVERYBODY: all that have none of their own */
    char url[1025];
};
#define FSM_EVERYBODY "*"

struct fsm_purse {
    uint8_t ledger[16];
    struct purse purse;
};

/* What is spent and held of a budget in one of its windows, whether the budget is still there or not. */
struct fsm_window {
    char name[FSM_NAME_MAX + 1]; /* owner, kind and window */
    char owner[FSM_OWNER_MAX + 1];
    enum purse_kind kind;
    uint64_t window;
    uint64_t held;            /* the sum of all ceilings */
    uint64_t spent;           /* by all purses */
    uint8_t marks, untold;    /* as purse_marks: reached; and of those, which nobody was told of yet */
    uint64_t leaves_hour;     /* of one without end whose budget has gone; 0: it is there */
    struct fsm_purse *purses; /* by ledger; one at least */
    size_t purses_count;
};

/* What one key used of one model in an hour, or what a node did for it. Rows are sorted by their first six fields. */
struct fsm_usage {
    uint64_t hour;
    char tenant[65];
    char key[FSM_KEY_ID_MAX + 1];
    char model[97];
    char node[65];   /* "": the row is a key's */
    char alias[97];  /* that was asked for */
    char label[65];  /* of the key, when it was last counted */
    uint64_t serial; /* grows with each row that is made: askers page by it */
    uint64_t requests, input_tokens, cached_tokens, output_tokens, pinned_token_hours, amount;
    uint64_t node_us;
    uint64_t sized_s, replica_s, replicas_peak; /* of a model that scales; such a row has the tenant FSM_SIZES */
};

#define FSM_SIZES "*" /* is not a tenant's name */

/* A file of rows whose hours are closed: segments.h. They are numbered from 1, and every coordinator has the same. */
struct fsm_segment {
    uint64_t bytes;
    uint64_t first_hour, last_hour; /* that its rows have */
    uint8_t hash[32];
};

/* What the last command has added to the end of a segment. */
struct fsm_closed {
    uint64_t number, offset;
    struct buf bytes; /* empty: nothing */
};

/* A command that changed what is wanted. */
struct fsm_change {
    char person_name[65]; /* for whom `shoal api` made it */
    bool touches_files;   /* only until it is kept: something in it is not the admin API's */
    uint64_t index, wall_s;
    char who[65], command[33];
    struct buf past; /* PAST, what it touched as it was before; empty: too much to keep */
    struct proto_change_count counts[FSM_THING_KINDS]; /* in place of an empty past, from format level 2 */
    size_t counts_count;
};

/* A program that may speak to the others. */
struct fsm_member {
    char name[FSM_NAME_MAX + 1]; /* "node/n1" */
    enum proto_member_role role;
    uint8_t key[FSM_CURVE_KEY_BYTES];
    bool from_file;  /* of a coordinator's members.json, which may give it another key */
    bool is_rotated; /* its program may still speak with the former key */
    uint8_t former_key[FSM_CURVE_KEY_BYTES];
    enum proto_access access; /* of an operator */
    uint64_t ephemeral_s;     /* it is removed after so much silence; 0: never */
};

#define FSM_USES_UNLIMITED UINT32_MAX

/* Lets one program become a member, or several. */
struct fsm_token {
    char name[FSM_NAME_MAX + 1]; /* its id */
    uint8_t key[FSM_CURVE_KEY_BYTES];
    enum proto_member_role role;
    char member[65]; /* the only one that it is for; "": any */
    uint64_t created_s, expires_s;
    char used_by[65]; /* the last one; "": nobody */
    uint8_t used_key[FSM_CURVE_KEY_BYTES];
    uint64_t used_s;
    enum proto_access access; /* that an operator gets by it */
    uint64_t uses_max, uses;  /* of a reusable one; both 0 otherwise */
    uint64_t ephemeral_s;     /* that its members get */
};

/* What the server at one of a model's URLs calls that model (fsm_servers.c). */
struct fsm_server {
    char name[FSM_NAME_MAX + 1]; /* a hash of the next two */
    char model[97], url[129], listed_name[256];
};

struct fsm_audit {
    struct proto_audit_entry **entries; /* a ring of FSM_AUDIT_SLOTS, each one allocation with its texts, or NULL */
    size_t first, count, bytes;
    size_t refusals, refusals_bytes; /* among them */
};

/* Indexes of the tables (fsm_groups.c). */
struct fsm_groups {
    struct fsm_table by_model, by_node, by_base;
    size_t stages; /* of all replicas */
};

struct fsm {
    unsigned level;         /* format level of the log and of the state: proto/levels.h */
    char level_version[65]; /* of shoal, that has this level */
    uint64_t incarnation;
    uint64_t index;           /* last applied */
    uint64_t view_index;      /* last command that changed what the VIEW shows */
    uint64_t placement_index; /* last command that changed what any node shall run */
    uint64_t wanted_index;    /* last command that changed what operators want */
    uint64_t recounted_index; /* of the last command that added earlier usage to a budget; not in snapshots */
    uint64_t file_index;      /* likewise, unless it only touched what the admin API owns */
    struct fsm_coordinator coordinators[FSM_COORDINATORS_MAX];
    size_t coordinators_count;
    uint64_t directory_index; /* of the last command that changed them */
    uint64_t raft_ids;        /* the highest that any of them ever had */
    struct fsm_table nodes, models, replicas, tenants;
    struct fsm_groups groups;
    struct fsm_keys keys;
    struct fsm_revoked revoked;
    struct denials denials;                        /* its incarnation is not kept: see fsm_denials */
    struct fsm_table issuers, blocked, ended_keys; /* fsm_people.h */
    struct fsm_table people, former_issuers;       /* likewise */
    struct fsm_table formers;                      /* struct fsm_model */
    struct fsm_table rollouts;                     /* struct fsm_rollout */
    struct fsm_table servers;                      /* struct fsm_server */
    struct fsm_recorded *outcomes;                 /* a ring of FSM_OUTCOMES_MAX; NULL: none so far */
    size_t outcomes_first, outcomes_count;
    uint64_t forgotten_index; /* of the newest command whose outcome is forgotten */
    uint64_t hour;            /* since 1970, as a majority of the clocks had it; 0: not said yet */
    struct fsm_table ledgers;
    size_t scale_down; /* tests halve the maximums of journals, leases and secrets so many times; not in snapshots */
    struct fsm_usage **usage;
    size_t usage_count, usage_capacity;
    uint64_t usage_serial; /* of the newest row */
    struct fsm_segment *segments;
    size_t segments_count;
    struct fsm_closed closed; /* for segments.c to write; no part of the state */
    struct fsm_table budgets, windows, alerts, allowances;
    size_t purses_count;        /* of all windows */
    uint64_t restored_hour;     /* the state came from a backup then; 0: it never did */
    size_t awaited_count;       /* ledgers */
    size_t untold;              /* windows that have something to tell */
    struct fsm_change *history; /* [FSM_HISTORY_MAX], oldest first; NULL: none so far */
    size_t history_count, history_bytes;
    uint64_t history_from; /* all changes behind this index are known */
    struct fsm_table members, tokens;
    struct fsm_revoked removed_keys;
    uint64_t members_index; /* of the last command that changed who may speak; not in snapshots */
    struct fsm_audit audit, audit_overflow;
    struct proto_event *events; /* [FSM_EVENTS_MAX], oldest first; NULL: none so far */
    size_t events_count;
};

struct fsm_outcome {
    enum status status;
    uint64_t index;     /* where the command was applied: earlier than asked where it is a repetition */
    bool must_end;      /* the log needs a newer program than this one, which must not go on; detail says which */
    bool spares_files;  /* it leaves file_index alone */
    char unblocked[13]; /* the id of a key, for the quarantine table, which is soft state */
    char detail[ERROR_TEXT_MAX];
};

bool fsm_is_blocked(const struct fsm *fsm, struct bytes person);
/* Notes a key that stops working, or a block, for routers that miss this command. */
void fsm_deny(struct fsm *fsm, uint64_t mark);
struct proto_denial_list fsm_denials(const struct fsm *fsm);

void fsm_init(struct fsm *fsm);
void fsm_free(struct fsm *fsm);
void fsm_apply(struct fsm *fsm, uint64_t index, struct bytes command, struct fsm_outcome *outcome);

/* Roughly how many objects an operator's command would change; 0 for other commands. Cheap, and not exact. */
size_t fsm_work(const struct fsm *fsm, struct bytes command);

/* Whether there are so many keys that they go in pages. */
static inline bool fsm_has_pages(const struct fsm *fsm)
{
    return fsm->keys.count > KEY_PAGES_INLINE_MAX;
}
/* The VIEW of the applied state, of index view_index. Only routers and coordinators may get it: it holds the tenants'
 * secrets. */
MUST_CHECK enum status fsm_view(const struct fsm *fsm, struct buf *out, struct error *error);
/* Whether the router lacks the current version of that page. */
bool fsm_page_is_newer(const struct fsm *fsm, size_t page, const struct proto_view_ask *ask);
/* KEYS: the pages from `page` on, as many as a message should have, but none from `page_end` on. `request`: an
 * operator's, who also gets the keys' budgets; 0: for a router. */
MUST_CHECK enum status fsm_key_pages(const struct fsm *fsm, uint64_t request, size_t page, size_t page_end,
                                     struct buf *out, struct error *error);
/* The whole state, for fsm_restore. At level 0 that is a VIEW of the applied index, which
 * release 44adf0e reads; above it a SNAPSHOT with its parts. */
MUST_CHECK enum status fsm_snapshot(const struct fsm *fsm, struct buf *out, struct error *error);
/* WANTED: what operators asked for, without secrets. */
MUST_CHECK enum status fsm_wanted(const struct fsm *fsm, const struct proto_wanted_ask *ask, struct buf *out,
                                  struct error *error);
/* FLEET: what a file can say of it, and what runs where, or what changed last; without secrets. */
MUST_CHECK enum status fsm_fleet(const struct fsm *fsm, const struct proto_fleet_ask *ask, struct buf *out,
                                 struct error *error);
/* Replaces the state by a snapshot of either kind. On failure the state is as before; UNSUPPORTED: it needs a newer
 * program, which the error names. */
MUST_CHECK enum status fsm_restore(struct fsm *fsm, struct bytes snapshot, struct error *error);
void fsm_hash(const struct fsm *fsm, uint8_t out[32]);

const struct fsm_node *fsm_node(const struct fsm *fsm, const char *name);
const struct fsm_model *fsm_model(const struct fsm *fsm, const char *name);
/* The name of the model whose replicas run that one: an adapter's base, or else itself. */
const char *fsm_host(const struct fsm *fsm, const char *name);
const struct fsm_replica *fsm_replica(const struct fsm *fsm, const char *name);
/* Parts of the tables, in their order, and valid until the state changes: a model's replicas, those with a stage on a node, and
 * a model's adapters. The base "" gives the models that are not adapters. */
struct fsm_table fsm_replicas_of(const struct fsm *fsm, const char *model);
struct fsm_table fsm_replicas_on(const struct fsm *fsm, const char *node);
struct fsm_table fsm_adapters_of(const struct fsm *fsm, const char *base);
/* The model's current version or a former one; NULL: it is gone. */
const struct fsm_model *fsm_version(const struct fsm *fsm, const char *model, uint64_t version);
/* The version that the replica runs. */
const struct fsm_model *fsm_replica_model(const struct fsm *fsm, const struct fsm_replica *replica);
bool fsm_replica_is_outdated(const struct fsm *fsm, const struct fsm_replica *replica);
const struct fsm_rollout *fsm_rollout(const struct fsm *fsm, const char *model); /* its last one; NULL: none */
/* The rollout that keeps the model's current version on trial: its gates judge, or have just failed. NULL: none does. */
const struct fsm_rollout *fsm_rollout_of_trial(const struct fsm *fsm, const struct proto_view_model *model);
/* As messages have them, [fsm->rollouts.count]; the texts are the state's own. */
struct proto_rollout *fsm_rollouts_told(const struct fsm *fsm, struct arena *arena);
struct proto_rollout_result fsm_result_told(const struct fsm_result *result);
/* What members of the replica in this epoch know, and nobody else. False: it was placed without a secret. */
bool fsm_session_token(const struct fsm_replica *replica, uint8_t out[32]);
/* What it is for: it keeps that while it moves, and whoever takes its place gets it. */
enum proto_replica_role fsm_replica_role(const struct fsm *fsm, const struct fsm_replica *replica);
/* The name that the replica's attached server must list; "": none is known. */
const char *fsm_listed_name(const struct fsm *fsm, const struct fsm_replica *replica);
/* Whether the log would take that name in its place. */
bool fsm_wants_listed_name(const struct fsm *fsm, const struct fsm_replica *replica, struct bytes name);
/* The head's node, "" while pending. */
static inline const char *fsm_replica_node(const struct fsm_replica *replica)
{
    return replica->stages[0].node;
}
/* Whether a node that was told of its assignments at that index (of this incarnation) needs no others. */
bool fsm_assign_is_current(const struct fsm *fsm, const char *name, uint64_t incarnation, uint64_t index);
bool fsm_replica_is_on(const struct fsm_replica *replica, const char *node);
bool fsm_node_is_empty(const struct fsm *fsm, const char *node); /* no replica has a stage there */
/* Its power is automatic, and its agent has exited in order, as in a preempted job: it may count as asleep. */
bool fsm_node_has_left(const struct fsm *fsm, const struct fsm_node *node);
/* A node of it rests: nothing of it runs, and its places are kept. */
bool fsm_replica_rests(const struct fsm *fsm, const struct fsm_replica *replica);
const struct fsm_tenant *fsm_tenant(const struct fsm *fsm, const char *name);
/* The last batch of the ledger (16 bytes) that was counted; 0: none. */
uint64_t fsm_usage_number(const struct fsm *fsm, struct bytes ledger);
const struct fsm_ledger *fsm_ledger(const struct fsm *fsm, struct bytes ledger);
/* Whether it may still spend of a current budget, as far as the log knows. */
bool fsm_ledger_holds(const struct fsm *fsm, const struct fsm_ledger *ledger);
/* Makes a state that came out of a backup the begin of a new log, whose next index is behind `index`; that must be more than
 * the old log ever had, since agents and routers compare. The new coordinators name themselves by a cmd_cluster with a new
 * incarnation before anything else happens. From format level 4 on, replicas keep their places and epochs, so that
 * agents restart only the engines that have changed since the backup. */
void fsm_revive(struct fsm *fsm, uint64_t index);
/* After a restore: nobody gets more of that window before all routers have said what they hold of it. */
bool fsm_awaits_purses(const struct fsm *fsm, enum purse_kind kind, uint64_t window);
const struct fsm_budget *fsm_budget(const struct fsm *fsm, struct bytes owner, enum purse_kind kind);
const struct fsm_allowance *fsm_allowance(const struct fsm *fsm, const char *name); /* NULL: that owner is not one */
uint64_t fsm_grace(const struct fsm *fsm, const char *owner, enum purse_kind kind);
size_t fsm_purses_max(const struct fsm *fsm);
size_t fsm_ledgers_max(const struct fsm *fsm);
struct fsm_revoked_room fsm_secrets_room(const struct fsm *fsm); /* of API keys */
/* Of "tenant/NAME", "key/ID" or an allowance; 0: there is none. */
uint64_t fsm_limit(const struct fsm *fsm, struct bytes owner, enum limit_kind kind);
/* NULL: nobody has spent or held anything of it. */
const struct fsm_window *fsm_window(const struct fsm *fsm, struct bytes owner, enum purse_kind kind, uint64_t window);
const struct purse *fsm_purse(const struct fsm_window *window, struct bytes ledger); /* `window` may be NULL */
/* Where to tell of the owner's budgets; NULL: nowhere. */
const char *fsm_alert_url(const struct fsm *fsm, struct bytes owner);
/* As messages have them, [fsm->alerts.count]; the texts are the state's own. */
void fsm_alerts_told(const struct fsm *fsm, struct proto_budget_alert *out);
/* Whether a row of cmd_purses for it can have an effect: it is there, or can be made. */
bool fsm_takes_purse(const struct fsm *fsm, struct bytes ledger, const struct proto_purse *of);
/* As messages have it; the owner's text is the window's own. */
struct proto_purse fsm_purse_told(const struct fsm_window *window, const struct purse *purse);

/* Who the coordinators are, with `list` for them, [FSM_COORDINATORS_MAX]; the texts are the state's own. */
struct proto_directory fsm_directory(const struct fsm *fsm, struct proto_view_coordinator *list);
const struct fsm_coordinator *fsm_coordinator_of_key(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES]);
bool fsm_has_claim(const struct fsm_coordinator *coordinator);
/* What a process is told that asks for cmd_coordinator_seat. True: it would change something. */
bool fsm_wants_seat(const struct fsm *fsm, const struct proto_cmd_coordinator_seat *command,
                    struct fsm_outcome *outcome);

/* In any state; NULL: they have none in that tenant. */
const struct fsm_key *fsm_key_of_person(const struct fsm *fsm, struct bytes tenant, struct bytes person);

/* "node", as people call it. */
const char *fsm_role_name(enum proto_member_role role);
/* The member's own name, behind its role. */
const char *fsm_member_name(const struct fsm_member *member);
const struct fsm_member *fsm_member_of_key(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES]);
const struct fsm_token *fsm_token_of_key(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES]);
/* What would become of cmd_join. True: it would change something, so that the log has to have it. */
bool fsm_wants_join(const struct fsm *fsm, const struct proto_cmd_join *command, struct fsm_outcome *outcome);
/* Likewise a member that wants another key, or asks whether its former one is gone. */
bool fsm_wants_rotation(const struct fsm *fsm, const struct proto_cmd_member_rotate *command,
                        struct fsm_outcome *outcome);
/* As messages have them, [fsm->tokens.count]; the texts are the state's own. */
void fsm_tokens_told(const struct fsm *fsm, struct proto_token *out);
/* Whether members have joined with the token, and more are expected to. */
bool fsm_token_is_in_use(const struct fsm_token *token);
/* Whether cmd_member_put would change who may speak. */
bool fsm_wants_member(const struct fsm *fsm, const struct proto_member *from);

/* "admin", "operate" or "read". */
const char *fsm_access_name(enum proto_access access);
/* Whether any operator may propose it. */
bool fsm_is_operators_command(enum proto_opcode opcode);
/* Whether that operator may give the command, or send the message. False: refused, with what it lacks. One that the log
 * does not know is from a members.json, and an admin. */
bool fsm_operator_may(const struct fsm *fsm, const char *who, enum proto_opcode opcode, struct fsm_outcome *outcome);
/* Likewise of an encoded command, whose content counts for the access `tenants`. */
bool fsm_operator_may_give(const struct fsm *fsm, const char *who, struct bytes command, struct fsm_outcome *outcome);
/* AUDIT: the next page of the entries that are asked for. */
MUST_CHECK enum status fsm_audit_page(const struct fsm *fsm, const struct proto_audit_ask *ask, struct buf *out,
                                      struct error *error);

/* The events that are asked for. Their texts are the state's own; mem_free the list. */
struct proto_events fsm_events(const struct fsm *fsm, const struct proto_events_ask *ask);

/* How full each table is, except the rings that drop their oldest by design. Returns how many; the texts are constants. */
enum { FSM_FILLS_MAX = 32, FSM_FILL_WARNS_PERCENT = 80 };
size_t fsm_fills(const struct fsm *fsm, struct proto_table_fill out[FSM_FILLS_MAX]);

/* What needs attention among people. Both return how many they have filled in; texts point into the state. */
enum { FSM_PEOPLE_FAULTS_MAX = 64 };
size_t fsm_suspensions(const struct fsm *fsm, struct proto_suspension out[FSM_PEOPLE_FAULTS_MAX]);
size_t fsm_partial_blocks(const struct fsm *fsm, struct proto_partial_block out[FSM_PEOPLE_FAULTS_MAX]);

/* Whether an operator says by it what is wanted: then it is one that cmd_apply takes. */
bool fsm_is_wish(enum proto_opcode opcode);

#define FSM_AT(table, type, position) ((struct type *)(table).items[position])

#endif
