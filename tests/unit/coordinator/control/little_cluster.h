/* little_cluster: a cluster on a virtual clock: the real state machine, control loop and agents, joined by function
 * calls; processes are entries of a table. One leading coordinator whose log commits at once. */
#ifndef SHOAL_TESTS_UNIT_COORDINATOR_CONTROL_LITTLE_CLUSTER_H
#define SHOAL_TESTS_UNIT_COORDINATOR_CONTROL_LITTLE_CLUSTER_H

#include "base/rng.h"
#include "coordinator/answers.h"
#include "coordinator/control/control.h"
#include "worker/agent/agent.h"

enum {
    LITTLE_NODES = 4,
    LITTLE_PROCESSES = 16,
    LITTLE_MODELS = 8,
    LITTLE_STEP_US = 50000,
    LITTLE_READY_AFTER_US = 300000,
    LITTLE_FIND_US = 400000
};

struct little_process {
    int pid; /* 0: free */
    char replica[129];
    uint64_t stage, stages, epoch, started_us;
    uint8_t token[AGENT_TOKEN_BYTES];
    bool told; /* to end */
    bool lacks_file;
    const char *followed; /* it has failed because of another stage: what it says; NULL: it has not */
    bool drains;          /* it was told to stop, and its streams are leaving */
};

/* What engines of a model take of the memory, and what their files let agents reckon before. */
struct little_needs {
    char model[16];
    struct agent_needs needs;
    uint64_t taken_bytes; /* of their own, when they are ready; 0: as reckoned */
    const char *problem;  /* no engine could open its files */
};

struct little_node {
    char name[8];
    bool exists, up; /* up: the machine runs, and so does its agent */
    enum proto_fitness fitness;
    uint64_t broken_devices; /* engines fail there as if a file were missing; UINT64_MAX: on its CPU, too */
    bool cut;                /* runs, but no message passes */
    uint64_t stops_in_s;     /* as in its heartbeats, until it is killed */
    uint64_t memory_bytes;
    bool lacks_files;              /* of models whose files are listed; nobody else has them for it */
    uint8_t here[16], missing[16]; /* the last such list that it found, and that it did not */
    bool any_here, any_missing;
    const char *kind;                                 /* of another inference server that it has; NULL: none */
    const char *dials;                                /* patterns of the servers that it may attach to; NULL: none */
    void (*amend)(struct proto_heartbeat *heartbeat); /* adds to each of its heartbeats; may be NULL */
    struct agent agent;
    uint64_t agent_since_us;
    struct buf disk; /* the agent's state file */
    struct little_process processes[LITTLE_PROCESSES];
};

struct little_cluster {
    struct fsm fsm;
    struct control control;
    struct little_node nodes[LITTLE_NODES];
    struct little_needs needs[LITTLE_MODELS]; /* any: agents look whether engines fit */
    size_t needs_count;
    uint64_t now_us;
    int next_pid;
    uint64_t starts;            /* of processes */
    uint64_t commands;          /* that the control loop had applied */
    uint64_t refused;           /* of them, without effect */
    const char *engine_problem; /* not NULL: engines report this failure instead of getting ready */
    const char *missing_path;   /* engines fail to open it; NULL: they find all */
    bool is_idle;               /* engines have no streams */
    uint64_t load_us;           /* engines take so much longer to get ready */
};

void little_cluster_open(struct little_cluster *cluster, size_t nodes);
void little_cluster_close(struct little_cluster *cluster);
/* Lets time pass: heartbeats, reports, the agents' and the control loop's steps. */
void little_cluster_run(struct little_cluster *cluster, uint64_t duration_us);
/* As run, until the replica is in that state; fails the test when it isn't within the duration. */
void little_cluster_await(struct little_cluster *cluster, const char *replica, enum proto_replica_state state,
                          uint64_t duration_us);
void little_cluster_model(struct little_cluster *cluster, const char *name, uint64_t replicas, uint64_t memory_bytes);
void little_cluster_chain(struct little_cluster *cluster, const char *name, uint64_t replicas, uint64_t memory_bytes,
                          uint64_t stages);
void little_cluster_remove_model(struct little_cluster *cluster, const char *name);
void little_cluster_join(struct little_cluster *cluster, size_t node);
void little_cluster_kill_node(struct little_cluster *cluster, size_t node); /* with all that runs on it */
void little_cluster_start_node(struct little_cluster *cluster, size_t node);
void little_cluster_restart_agent(struct little_cluster *cluster, size_t node); /* its engines live on, and take
                                                                                 * LITTLE_FIND_US to find the new one */
void little_cluster_kill_engine(struct little_cluster *cluster, size_t node, const char *replica);
void little_cluster_kill_stage(struct little_cluster *cluster, const char *replica, uint64_t stage);
/* That stage says that it lost another, as `why` tells; its process stays. */
void little_cluster_fail_stage(struct little_cluster *cluster, const char *replica, uint64_t stage, const char *why);
void little_cluster_drain_stage(struct little_cluster *cluster, const char *replica, uint64_t stage);
void little_cluster_new_leader(struct little_cluster *cluster);
/* How many processes of that replica run, on all nodes together. */
size_t little_cluster_processes(const struct little_cluster *cluster, const char *replica);

#endif
