/* os: shoal's programs as processes of a small, seeded operating system on virtual time.
 *
 * Each process runs its program's real main(), with a real command line. Its threads are coroutines, which run until they wait.
 * Its loop's callbacks are events of one queue. So only one thing runs at a time, and the seed decides the order.
 *
 *   os_run ──▶ next event ──▶ a callback, or a thread ──▶ new events
 *
 * The linker puts the other files of this folder in place of what the programs meet outside. Files are real. A process that
 * ends keeps its memory, since each history runs in a real process of its own. */
#ifndef SHOAL_TESTS_CLUSTER_MACHINE_OS_H
#define SHOAL_TESTS_CLUSTER_MACHINE_OS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/array.h"
#include "base/rng.h"
#include "base/status.h"

#define OS_SECOND      UINT64_C(1000000)
#define OS_NEVER       UINT64_MAX
#define OS_MIDNIGHT_US (200 * OS_SECOND) /* January 2027 ends */

enum { OS_GPUS = 4 }; /* of each node, if the cluster has any */

/* Of a host's engines: steps take 20 times as long; answers end at once; they have other letters; every fourth never comes; those
 * of servers stop after their first token. */
enum os_ailment { OS_WELL, OS_SLOW, OS_EMPTY, OS_WRONG, OS_FORGETFUL, OS_STUCK };

struct os_host {
    const char *name;
    bool drops_in, drops_out; /* what comes from other hosts, and what goes to them */
    unsigned boots;
    int64_t wall_ahead_us;
    uint64_t full_us; /* since when the disk of its batches or its agent is full; 0: it is not */
    uint64_t sick_gpus,
        broken_gpus; /* a bit for each: its driver reports a fault; it reports none, but no engine starts */
    enum os_ailment ailment;
    unsigned weakness; /* of its hardware: how many steps each takes in addition */
    bool driver_hangs;
    bool chokes;          /* each client's prompt keeps a proxy's loop busy for longer than routers await its report */
    bool withholds_usage; /* as in simserver_faults */
    bool kills_engines;   /* at their first request */
    unsigned walled_routers; /* bit N: router rN can't reach its engines */
};

struct os_thread;

struct os_process {
    int pid;
    struct os_host *host;
    char **argv;
    uint64_t gpu; /* the bit of the first that it sees; 0: none */
    bool is_alive, is_paused;
    uint64_t begin_us;
    int exit_status, signal_number;
    ARRAY(struct os_thread *) threads; /* the first runs main() and the loop */
    struct os_process *parent;
    struct proc *proc; /* by which the parent waits for it; NULL: it does not */
    struct loop_poll *poll;
    struct loop_signals *signals;
    void *shell;           /* the struct shell of its program, once that has started */
    struct child *child;   /* the server of an engine; NULL: none */
    uint64_t cancelled_us; /* when its proxy was last told to cancel a stream */
    uint64_t closed_calls; /* to its server */
};

struct os {
    uint64_t now_us;
    struct rng rng;
    struct os_process *current; /* whose code runs; NULL: the test's */
    ARRAY(struct os_process *) processes;
    unsigned lossy_percent; /* of messages, that are lost, late or repeated */
    uint64_t slow_us;       /* that loads take longer */
    uint64_t sync_us;       /* that a coordinator takes to sync its log, on average */
    uint64_t node_mib;      /* of agents that start from now on, which then have 64 cores; 0: the usual node */
    bool is_loud;           /* log lines go to standard error */
    const char *never;      /* no program may log this; NULL: anything */
};
extern struct os os;

uint64_t os_below(uint64_t bound); /* a random number */
void os_log(const char *format, ...) PRINTF_LIKE(1, 2);

/* Calls `run` in that process, unless it has ended by then. Process NULL: in the test. */
typedef void os_event(void *subject, uint64_t value);
void os_after(struct os_process *process, uint64_t delay_us, os_event *run, void *subject, uint64_t value);
void os_run(uint64_t duration_us); /* only the test calls it */

/* argv[0] is one of the five programs, with any folder before it. The words are copied. */
struct os_process *os_spawn(struct os_host *host, const char *const *argv);
struct os_process *os_find(int pid); /* NULL: it is not alive */
bool os_is(const struct os_process *process, const char *program);
void os_kill(struct os_process *process);     /* SIGKILL */
void os_continue(struct os_process *process); /* ends its pause */

struct os_thread *os_start_thread(void *(*run)(void *), void *argument);
bool os_thread_has_ended(const struct os_thread *thread); /* its end is an os_notify of it */
/* The running thread sleeps until os_notify in its process, or the deadline. */
void os_wait(const void *awaited, uint64_t deadline_us);
void os_notify(const void *awaited);
/* The loop's thread must not sleep while callbacks could run, so it lets the others work instead. False: this is not that thread. */
bool os_yield_loop(void);
bool os_is_loop(void);

bool network_connects(const struct os_host *client, const struct os_host *server);

/* What the other files do when a process has ended. */
void calls_forget(const struct os_process *process);
void network_forget(const struct os_process *process);

#endif
