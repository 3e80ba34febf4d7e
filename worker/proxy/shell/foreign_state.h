/* worker/proxy/shell/foreign_state: what the files of a foreign runner (foreign.h) share. Private to this folder. */
#ifndef SHOAL_WORKER_PROXY_SHELL_FOREIGN_STATE_H
#define SHOAL_WORKER_PROXY_SHELL_FOREIGN_STATE_H

#include "net/bus/bus_feed.h"
#include "net/child.h"
#include "net/http/http1_pool.h"
#include "worker/proxy/last_line.h"
#include "worker/proxy/proxy.h"
#include "worker/proxy/shell/foreign_config.h"
#include "worker/proxy/shell/foreign_launch.h"
#include "worker/proxy/shell/foreign_remote.h"
#include "worker/proxy/sleeper.h"

enum foreign_phase { OPENING, RUNNING, STOPPING, OVER };

struct foreign {
    struct foreign_config config;
    enum foreign_phase phase;
    /* Made on one of libuv's threads. */
    uv_work_t opening;
    bool is_opening;
    struct error open_failure;
    struct model_desc *desc;
    struct target target;
    struct foreign_remote remote; /* with --url */
    /* The server. */
    struct foreign_launch launch;
    struct child *child;        /* NULL with --url */
    struct http1_pooled *probe; /* whether a remote server is still there, with the same model */
    struct buf probe_reply;
    bool is_identified; /* a probe has been answered */
    uint64_t probed_us;
    struct last_line last_line;
    struct map calls; /* by the proxy's number */
    struct http1_pool pool;
    struct http1_pool
        load_pool; /* a busy front end takes seconds to accept a connection, so no stream may take this one */
    struct bus_feed *feed;
    uint64_t kill_at_us;
    uint64_t ticks;
    bool owes_start; /* the child has exited, and the next one is to have no KV transfer */
    struct loop_timer timer, gathering, waking;
    bool is_gathering;
    struct proxy *proxy;            /* NULL in a stage that follows */
    struct grammar_maker *grammars; /* NULL until READY was reported */
    struct sleeper sleeper;
    /* What the shell is still to hear. */
    bool has_news, owes_asleep;
    uint64_t handle_last, stepped_us;
    bool was_busy;
    struct list snapshots; /* commands */
    struct report *last_report;
};

static inline uint64_t foreign_now_us(const struct foreign *foreign)
{
    return loop_now_us(foreign->config.loop);
}

static inline bool foreign_is_attached(const struct foreign *foreign)
{
    return foreign->config.options->url != NULL;
}

/* The shell takes its reports when this turn of the loop has read all that came, so that they leave in one message. */
static inline void foreign_wake_shell(struct foreign *foreign)
{
    foreign->has_news = true;
    loop_timer_start(&foreign->waking, 0, 0);
}

/* foreign_state.c. `error` is NULL where it ends as it was told to. */
void foreign_end(struct foreign *foreign, const struct error *error);
void foreign_fail_quoting(struct foreign *foreign, const struct error *error); /* adds the server's last line */

/* foreign_calls.c */
void foreign_perform(struct foreign *foreign);
void foreign_probe(struct foreign *foreign);
void foreign_follow_kv_events(struct foreign *foreign);

/* foreign_child.c */
MUST_CHECK enum status foreign_start_child(struct foreign *foreign, struct error *error);
void foreign_start_without_transfer(struct foreign *foreign);
void foreign_watch_descendants(struct foreign *foreign);
void foreign_watch_compilers(struct foreign *foreign);

/* foreign_reports.c: runner_ops.receive. */
struct report *foreign_receive_report(void *state);

#endif
