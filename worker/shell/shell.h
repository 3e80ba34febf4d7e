/* worker/shell: shoal-engine: one replica's process: joins the engine's thread to the bus.
 *
 *   STARTING ──▶ LOADING ──ready──▶ READY ──stop──▶ DRAINING ──every stream ended──▶ STOPPED, exit 0
 *                   └──────failed─────┴─▶ FAILED, exit 1
 *
 * An engine that stays warm puts its server to sleep after the drain. A wake takes it back to LOADING, as another replica.
 *
 * The loop's thread owns everything here and decides nothing but who gets which message; own.h is the other thread.
 * Routers dial in once the engine is ready; a channel that closes takes its streams with it, but for those that are kept for
 * other routers. The agent is dialled and told the state every 100 ms and at every change; the engine lives on without it. */
#ifndef SHOAL_WORKER_SHELL_SHELL_H
#define SHOAL_WORKER_SHELL_SHELL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/inflight.h"
#include "base/map.h"
#include "base/metrics/garbage.h"
#include "base/metrics/rate.h"
#include "net/bus/bus.h"
#include "net/bus/identity.h"
#include "net/loop.h"
#include "net/service.h"
#include "proto/exchange/denials.h"
#include "proto/proto.h"
#include "sched/engine/credits.h"
#include "sched/engine/keep.h"
#include "sched/engine/quiet.h"
#include "sched/engine/working_set.h"
#include "worker/engine/compute/encoder/onnx_encoder.h"
#include "worker/kinds/kind.h"
#include "worker/proxy/peers.h"
#include "worker/shell/own.h"

/* A router that is connected. */
struct shell_router {
    size_t room_turn; /* so many other routers may take room in the cache before it */
    uint64_t channel;
    char name[65];
    bool attached;    /* it gets loads and events */
    bool takes_quiet; /* as in attach */
    bool takes_denials, sends_receipts;
    struct quiet quiet;
    uint64_t kv_sequence;
    struct credits_router credits;
    struct submit_upload upload;
    /* What the running report has for it. */
    struct proto_stream_tokens *tokens; /* [tokens_capacity] */
    size_t tokens_count, tokens_capacity;
};

/* A stream that the engine has, or is about to get. It has a place in credits. */
struct shell_stream {
    uint64_t handle;             /* the engine's name of it */
    struct shell_router *router; /* NULL: its channel has closed, nobody is told any more */
    uint64_t stream, attempt;    /* the router's names of it */
    uint64_t submit;             /* its number among that router's submits */
    uint64_t came_us;
    uint64_t conversation; /* in the working set */
    bool cancelled;        /* nobody wants it, as far as the loop has heard */
    bool is_probe;
    bool alone;        /* a suspect: nothing else begins until it has made ALONE_TOKENS (gate.c) */
    bool is_announced; /* … and its router has been told that its turn has come */
    bool has_passed;   /* the gate */
    uint32_t made;     /* tokens */
    uint64_t until_us; /* nobody waits longer for the first one; 0: any time */
};

/* What the engine has computed since its start. */
struct shell_done {
    uint64_t busy_us, input_tokens, output_tokens;
    uint64_t looked_us; /* of a stage that follows: when it was last seen to compute, or not to */
};

struct shell {
    struct shell_options options;
    struct blocking *disk; /* writes job_file */
    struct buf job_file;
    const struct kind *kind;   /* of the foreign server that computes; NULL: our own engine does */
    struct onnx_settings onnx; /* library NULL: that engine has its own kernels */
    struct identity identity;
    struct members members;
    struct denials denials; /* from its agent and its routers, for the routers that have missed them */
    struct loop loop;
    struct bus *bus;
    struct bus_server *server; /* NULL until ready */
    struct bus_client *agent;  /* NULL: none was named */
    struct loop_signals signals;
    struct service service;
    uint64_t active_us; /* the last message or step */
    uint64_t idle_ms;   /* between reports, while it is idle; 0: it is not */
    struct loop_timer load_timer, end_timer, drain_timer, gate_timer;
    uint64_t drain_begin_us;
    uint64_t weights_id;       /* as in hello */
    uint64_t orphans_until_us; /* it keeps streams of a router that went */
    uint64_t drain_until_us;   /* when streams that nobody has moved are cancelled; 0: they were */
    uint64_t idle_since_us;    /* while it drains: since when it has no stream, and lends nothing */
    struct loop_wake wake;
    struct runner runner;
    struct own_runner *own; /* the runner's state is this or the next, and the other one is NULL */
    struct foreign *foreign;
    bool stage_gave_up;
    bool told_to_stop;
    enum { SHELL_AWAKE, SHELL_TO_SLEEP, SHELL_ASLEEP } sleep; /* the last two only while it is DRAINING */
    char woken_replica[129], woken_listen[129];               /* the options point here after a wake */
    bool runner_over;                                         /* its thread said its last word */
    enum proto_engine_phase phase;
    char reason[ERROR_TEXT_MAX];
    enum proto_engine_fault fault; /* of reason */
    char model_name[97];
    uint8_t token[32]; /* of the job; the agent believes no other */
    bool has_token;
    uint8_t session[PULLS_TOKEN_BYTES]; /* of the replica in this epoch: who knows it may fetch blocks from here */
    bool has_session;
    uint16_t link_port; /* where siblings fetch blocks; 0: nowhere */
    uint64_t incarnation;
    struct engine_info info;
    struct engine_load load;
    struct tier_use tier;
    uint64_t load_handle;     /* the newest stream that it has in it */
    double pull_token_s;      /* of a token from a sibling; 0: not known */
    struct peers *peers;      /* of a foreign server with KV transfer; NULL otherwise */
    uint64_t features, lacks; /* as in the report */
    struct rate tokens;       /* that streams got */
    struct shell_done done;
    uint64_t garbage_told[GARBAGE_KINDS]; /* to the agent, which has a page for it */
    uint64_t timeline_until_us;           /* while threads are recorded: until then */
    struct map routers;                   /* by channel */
    struct map streams;                   /* by handle */
    struct credits credits;               /* who may send how many more */
    struct recall *prompts;               /* long ones, which later submits may name */
    struct keep keep;                     /* streams that another router may ask for */
    struct working_set working_set;
    size_t rounds;                     /* of reports to all routers */
    struct working_set_report working; /* as of the last weighing */
    uint64_t weigh_us;                 /* when the next one is due */
    uint64_t ended_us;                 /* the last stream */
    uint64_t ready_us;                 /* since when */
    bool has_siblings;                 /* other replicas of the model serve */
    uint64_t alone;                    /* handle of the suspect that runs; 0: none */
    char asked_router[65];             /* its turn is over, and a receipt from this router opens the gate; "": none */
    unsigned asks;                     /* for that receipt, so far */
    bool may_hang;                     /* a stream was cancelled after the last token, and may have hung the engine */
    struct list held;                  /* submits that wait for its end */
    const struct model_desc *desc;     /* the engine's, like the next; NULL until ready */
    struct grammar_maker *grammars;
    size_t binds;              /* under way */
    struct inflight compiling; /* while there are any */
    uint64_t handles;
    struct buf frame;
};

MUST_CHECK enum status shell_open(struct shell *shell, const struct shell_options *options, struct error *error);
int shell_run(struct shell *shell); /* the exit code */
void shell_close(struct shell *shell);

static inline void *shell_next(const struct map *map, size_t *at)
{
    void *value;
    return map_next(map, at, NULL, &value) ? value : NULL;
}

/* Loops over all streams or routers, which must not come or go meanwhile. For example, SHELL_FOR_EACH (router, shell). */
#define SHELL_FOR_EACH(noun, shell)                                                                                    \
    for (size_t noun##_at = 0; noun##_at == 0; noun##_at = 1)                                                          \
        for (struct shell_##noun * noun; (noun = shell_next(&(shell)->noun##s, &noun##_at)) != NULL;)

static inline struct pulls *shell_pulls(const struct shell *shell)
{
    return shell->own != NULL ? shell->own->pulls : NULL;
}

/* siblings.c: the other replicas of the model. */
MUST_CHECK enum status shell_read_siblings(struct shell *shell, struct error *error);
void shell_take_peers(struct shell *shell, const struct proto_engine_peers *peers);
uint64_t shell_pulled_tokens(const struct shell *shell);
/* The paths of this engine's links, as its agent is told them. */
struct shell_paths {
    struct proto_link_path list[PULLS_SIBLINGS_MAX + 1];
    size_t count;
    struct pulls_path found[PULLS_SIBLINGS_MAX + 1]; /* what `list` points into, and so does the next */
    char peers[PULLS_SIBLINGS_MAX + 1][PULLS_NAME_MAX + 12];
};
void shell_look_at_paths(struct shell *shell, struct shell_paths *out);
const char *shell_link(const struct shell *shell, char *out, size_t out_size); /* host:port, or "" */

/* guests.c: who may come. */
void shell_let_in(struct shell *shell); /* once there is a server */
void shell_take_guests(struct shell *shell, const struct proto_engine_guests *told);
void shell_take_denials(struct shell *shell, const struct proto_denial_list *list);

/* binds.c: grammars of streams, off both threads. */
void shell_prepare_binds(struct shell *shell);
/* Takes the command; shell_take_bound gets it back with its binding, or with the reason why there is none. */
void shell_bind(struct shell *shell, const struct proto_submit *submit, struct command *command);
void shell_finish_binds(struct shell *shell); /* waits for all; before the engine goes */

/* gate.c: submits on their way to the engine's thread. */
/* STATUS_FULL: the command stays the caller's. */
MUST_CHECK enum status gate_pass(struct shell *shell, struct shell_stream *stream, struct command *command);
/* It made a token, or is over. */
void gate_note(struct shell *shell, const struct shell_stream *stream, bool is_over);
void gate_on_timer(struct loop_timer *timer);
void gate_take_receipt(struct shell *shell, uint64_t number);
void gate_take_attach(struct shell *shell, const struct shell_router *router);
uint64_t gate_asked(const struct shell *shell, const struct shell_router *router);    /* asks_receipt, as in load */
uint64_t gate_isolated(const struct shell *shell, const struct shell_router *router); /* as in load */
void gate_forget(struct shell *shell);

/* submits.c */
bool shell_adapts(const struct shell *shell); /* whether it can apply LoRA adapters */
/* STATUS_BUSY: the submit's adapter has not reached this node. */
MUST_CHECK enum status shell_check_adapter(const struct shell *shell, const struct proto_submit *submit,
                                           struct error *error);
struct command *shell_command(const struct shell *shell, const struct proto_submit *submit, uint64_t handle);
/* Gives the submit the ids that it only names, and keeps its prompt; known_ids stays set if they are not here. Returns what the
 * caller frees afterwards. */
void *shell_complete_ids(struct shell *shell, struct proto_submit *submit);

/* keeps.c: streams that outlive their router. */
void keeps_begin(struct shell *shell, const struct proto_submit *submit, struct bytes frame, uint64_t handle);
void keeps_token(struct shell *shell, struct shell_stream *stream, const struct batch_event *event);
void keeps_orphan(struct shell *shell, const struct shell_router *router); /* its channel has closed */
void keeps_answer(struct shell *shell, struct shell_router *router, const struct proto_stream_ask *ask);

/* timelines.c: what operators ask. */
bool shell_hear_operator(struct shell *shell, const struct bus_peer *peer, struct bytes frame); /* false: it is none */
void shell_end_timeline(struct shell *shell); /* if its time has come */

/* channels.c: the routers' side. */
/* False: the router did not get it. */
bool shell_tell(struct shell *shell, struct shell_router *router, enum proto_opcode opcode, const void *message);
void shell_refuse(struct shell *shell, struct shell_router *router, uint64_t stream, uint64_t attempt,
                  enum status status, const char *detail);
bool shell_order(struct shell *shell, enum command_kind kind, uint64_t handle); /* false: the runner has no room */
void shell_cancel(struct shell *shell, struct shell_stream *stream);
void shell_disown(struct shell *shell, struct shell_stream *stream); /* … nor does anybody hear of it any more */
void shell_take_bound(struct shell *shell, struct command *command, enum status status, struct error *error);
void shell_router_received(void *context, const struct bus_peer *peer, struct bytes frame);
void shell_router_closed(void *context, uint64_t channel);
void shell_note_activity(struct shell *shell); /* reports are frequent again */
void shell_send_loads(struct shell *shell);
void shell_drop_late(struct shell *shell);
void shell_weigh_conversations(struct shell *shell, uint64_t now_us);
uint64_t shell_host_tokens(const struct shell *shell); /* as in engine_report */
                                                       /* streams for which nobody waits any more */
void shell_cancel_all(struct shell *shell);
void shell_take_step(struct shell *shell, const struct report *report);
void shell_take_refusal(struct shell *shell, const struct report *report); /* or fault */
void shell_forget_routers(struct shell *shell);

/* cache_news.c: what routers hear of the prefix cache. */
void shell_send_kv_events(struct shell *shell, const struct report *report);
void shell_send_held_events(struct shell *shell, struct shell_router *router);
void shell_take_snapshot(struct shell *shell, const struct report *report);

#endif
