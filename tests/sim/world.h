/* world: whole coordinators in one process, on virtual time, by a seed.
 *
 * The programs are the real ones, from coordinator/shell down to libraft and the log. Only what they meet outside is
 * replaced, by the linker: loop, bus and clocks (net.c), the log's disk (disk.c), and the process around them
 * (process.c). So no line of a coordinator knows that it is simulated.
 *
 *   event queue -> one host at a time -> its callbacks -> new events
 *
 * A host's program ends when the world kills it, or by itself; its memory is left as it is, since every history runs in a
 * process of its own. Hosts that are not coordinators are operators (operators.c). */
#ifndef SHOAL_TESTS_SIM_WORLD_H
#define SHOAL_TESTS_SIM_WORLD_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/crypto.h"
#include "base/rng.h"
#include "coordinator/shell/shell.h"
#include "tests/sim/disk.h"

enum {
    WORLD_COORDINATORS_MAX = 5,
    WORLD_OPERATORS = 4,
    WORLD_HOSTS_MAX = WORLD_COORDINATORS_MAX + WORLD_OPERATORS,
    WORLD_NOTES_MAX = 4096,
    WORLD_SNAPSHOT_ENTRIES = 100,
    WORLD_ELECTION_MS = 150 /* half of the usual: more happens */
};

#define WORLD_LOST UINT64_MAX

struct world_host {
    char name[12];
    unsigned number;
    uint8_t key[CURVE_KEY_BYTES];
    bool is_up;
    bool was_made;   /* its log: what --first-start leaves beside it */
    bool is_damaged; /* its log */
    bool is_lost;    /* and its program refuses it */
    bool is_emptied; /* its folder was lost once: it must not take part any more */
    bool is_removed; /* from the coordinators, or about to be */
    bool has_claim;
    uint8_t claim[16]; /* the file beside its log */
    uint64_t life;     /* grows with each end: what an earlier one had under way is dropped */
    uint64_t paused_until_us;
    int64_t wall_ahead_us;
    struct shell *shell;                 /* NULL: down, or an operator */
    struct raft *raft;                   /* likewise; only to be read */
    uint64_t committed;                  /* in this life, as far as promises.c has looked */
    uint8_t disallowed[CURVE_KEY_BYTES]; /* the last key that its bus was told to refuse */
    struct sim_disk disk;
    struct loop_poll *disk_poll;
    bool disk_looked; /* a look at the log's writer is due */
    struct bus_server *server;
};

/* What is taken out, to see whether anything fails: measures.c. */
struct world_without {
    unsigned safe;      /* enum safe_measure */
    bool sync;          /* fdatasync does nothing */
    bool errors;        /* what fails on a disk is taken for done */
    bool hard_state;    /* messages go out before term and vote are on the disk */
    bool once;          /* commands that the log has twice are applied twice */
    bool reads_barrier; /* a leader answers from what it has */
    bool founding;      /* whoever has nothing in its log takes part at once */
};

struct world_note {
    uint64_t at_us;
    char text[56];
};

struct world {
    uint64_t now_us;
    struct rng rng;
    unsigned coordinators, hosts_count, election_ms;
    struct world_host hosts[WORLD_HOSTS_MAX];
    struct world_host *current; /* whose code runs; NULL: the test's */
    struct world_without without;
    bool shrinks;         /* all coordinators but one are removed, while the faults go on */
    uint64_t down_us_max; /* until a program that ended runs again */
    /* The network. */
    bool cut[WORLD_HOSTS_MAX][WORLD_HOSTS_MAX]; /* [from][to] */
    unsigned loss_permille, doubled_permille;
    unsigned delay_us_max;
    /* How much later than usual a message of the log arrives, or WORLD_LOST. NULL: none is treated apart. */
    uint64_t (*meddle)(const struct world_host *from, const struct world_host *to, const struct raft_message *message);
    /* What the faults did, for whoever looks for the reason of a failure. */
    struct world_note notes[WORLD_NOTES_MAX];
    size_t notes_count;
    bool is_loud; /* log lines go to stderr */
};

extern struct world world;

/* Makes the hosts and starts the coordinators. */
void world_begin(unsigned coordinators, unsigned election_ms, const struct world_without *without);

/* Runs `run` on the host in so many microseconds, later where it is paused then, never when its life has ended. The payload
 * is the world's to free; host NULL: the test's own. */
typedef void (*world_event)(void *subject, void *payload);
void world_after(struct world_host *host, uint64_t delay_us, world_event run, void *subject, void *payload);
void world_run(uint64_t duration_us);

void world_start(struct world_host *host);
/* As kill -9 does; with_power: as pulling the plug does: what was not synced is lost, or half of it. */
void world_kill(struct world_host *host, bool with_power);
/* Kills it, and removes its state folder. */
void world_empty(struct world_host *host);
/* The running program ends itself: back to the event queue. */
_Noreturn void world_exit(void);

/* The coordinator that leads, by the latest term; NULL: none. */
struct world_host *world_leader(void);
struct world_host *world_host_named(const char *name);
uint64_t world_below(uint64_t bound); /* a random number */
bool world_chance(unsigned permille);
void world_note(const char *format, ...) PRINTF_LIKE(1, 2);

/* net.c: no connections; the host's program has ended. */
void net_begin(void);
void net_forget(const struct world_host *host);

#endif
