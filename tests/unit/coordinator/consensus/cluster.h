/* cluster: voters in one process over real logs on disks in memory, a virtual clock and a network that loses, delays
 * and reorders by a seed. Disks do one batch when the seed says so; a crash loses what they had not done.
 *
 * Members can be changed: cluster_join starts another voter-to-be with an empty log. A voter that ends itself because a
 * configuration was truncated from its log (G of safe.h) is restarted, as its supervisor would do.
 *
 * Checkers: an acknowledged write is in every state at the end; nobody applies anything twice; states at the same index
 * have the same hash, on all nodes and in all lives. A broken promise aborts with the seed. */
#ifndef SHOAL_TESTS_UNIT_COORDINATOR_CONSENSUS_CLUSTER_H
#define SHOAL_TESTS_UNIT_COORDINATOR_CONSENSUS_CLUSTER_H

#include <setjmp.h>

#include "base/list.h"
#include "base/rng.h"
#include "coordinator/consensus/replog.h"
#include "tests/unit/coordinator/consensus/memory_disk.h"

enum { CLUSTER_NODES_MAX = 9, CLUSTER_VALUES_MAX = 1 << 14, CLUSTER_INDEX_MAX = 1 << 16 };

/* The replicated state: which values were applied, and a hash over their order. */
struct cluster_state {
    uint64_t index;
    uint64_t hash;
    uint64_t count;
    uint8_t has[CLUSTER_VALUES_MAX / 8];
};

struct cluster;
struct cluster_node;

/* Another state machine than the one above, which then stays empty. `begin`: the node starts, without any state. */
struct cluster_machine {
    void (*begin)(struct cluster_node *node);
    void (*apply)(struct cluster_node *node, uint64_t index, struct bytes command);
    enum status (*snapshot)(struct cluster_node *node, struct buf *out);
    enum status (*restore)(struct cluster_node *node, struct bytes snapshot);
};

struct cluster_node {
    struct cluster *cluster;
    uint64_t id;
    struct memory_disk disk;
    struct replog *replog; /* NULL: down */
    struct cluster_state state;
    bool cut_off;
    bool mute;                                /* nothing that it sends arrives */
    uint64_t snapshots_us[CLUSTER_NODES_MAX]; /* when the last frame of that channel arrives, by receiver */
    unsigned restores;
    jmp_buf fatal;        /* where its end is noticed */
    struct replog *ended; /* what an end of its own left behind: libraft was in the middle of something */
    uint64_t up_at_us;    /* when a crashed node comes back */
};

struct cluster_write {
    struct replog_propose propose;
    struct cluster *cluster;
    uint64_t value;
};

struct cluster {
    uint64_t seed;
    struct rng rng;
    const struct cluster_machine *machine; /* NULL: the cluster's own */
    uint64_t now_us;
    unsigned nodes_count;
    unsigned founders; /* the first ones, who made the log */
    unsigned ends;     /* of nodes, by themselves */
    struct cluster_node nodes[CLUSTER_NODES_MAX];
    struct list frames;
    unsigned loss_permille;
    unsigned delay_us_max;
    unsigned snapshot_delay_us; /* beside the others' */
    unsigned snapshots;         /* sent so far */
    unsigned snapshots_lost;    /* the next ones that will not arrive */
    unsigned disk_permille;     /* chance per millisecond that a node's disk does a batch */
    unsigned election_timeout_ms;
    unsigned snapshot_threshold;
    uint64_t values; /* proposed so far */
    struct cluster_write writes[CLUSTER_VALUES_MAX];
    uint8_t acknowledged[CLUSTER_VALUES_MAX];
    unsigned acknowledged_count;
    uint64_t hash_at[CLUSTER_INDEX_MAX];
    unsigned role_changes;
};

void cluster_start(struct cluster *cluster, uint64_t seed, unsigned nodes);
void cluster_start_with(struct cluster *cluster, uint64_t seed, unsigned nodes, const struct cluster_machine *machine);
void cluster_stop(struct cluster *cluster);
void cluster_step(struct cluster *cluster); /* one millisecond */
void cluster_run(struct cluster *cluster, unsigned ms);
void cluster_crash(struct cluster *cluster, unsigned node);
void cluster_restart(struct cluster *cluster, unsigned node);
/* One more, with an empty log; below CLUSTER_NODES_MAX. */
struct cluster_node *cluster_join(struct cluster *cluster);
/* Whether the leader's log has it as a voter. */
bool cluster_is_voter(const struct cluster_node *leader, const struct cluster_node *node);
struct cluster_node *cluster_leader(struct cluster *cluster); /* NULL: none */
bool cluster_propose(struct cluster *cluster);                /* one value to the leader; false without one */
/* Everything healthy again: runs until one more write is acknowledged and applied by all voters, or aborts. Answers how
 * long that took, in virtual milliseconds. */
unsigned cluster_settle(struct cluster *cluster);

#endif
