/* worker/runner/runner: the commands that shoal-engine's shell gives to whatever computes, and the reports that it gets back.
 * There are two runners: our own engine (worker/shell/own) and another project's server (worker/proxy/shell/foreign). */
#ifndef SHOAL_WORKER_RUNNER_RUNNER_H
#define SHOAL_WORKER_RUNNER_RUNNER_H

#include "base/list.h"
#include "worker/runner/request.h"
#include "worker/runner/upload.h"

enum command_kind {
    COMMAND_SUBMIT,
    COMMAND_CANCEL,
    COMMAND_FETCH,
    COMMAND_SNAPSHOT,
    COMMAND_STOP,
    COMMAND_SLEEP, /* only to another server, without streams; REPORT_ASLEEP follows */
    COMMAND_WAKE   /* after that; REPORT_READY follows */
};

enum { COMMAND_STOP_IDS_MAX = 64, COMMAND_HOLDERS_MAX = 4, COMMAND_NAME_MAX = 128 };

/* A replica that holds leading blocks of the stream's ids, as the router believes. */
struct command_holder {
    char replica[COMMAND_NAME_MAX + 1];
    uint32_t blocks;
};

struct command {
    enum command_kind kind;
    struct list node;              /* while it is put aside */
    uint64_t handle;               /* SUBMIT, CANCEL; SNAPSHOT: whose channel */
    struct engine_request request; /* SUBMIT; its arrays are below */
    struct request_extras extras;  /* SUBMIT */
    uint32_t stop_ids[COMMAND_STOP_IDS_MAX];
    struct adjust_bias *biases;                         /* of the request's rules */
    struct command_holder holders[COMMAND_HOLDERS_MAX]; /* SUBMIT; FETCH: the first, with the length of hashes */
    uint32_t holders_count;
    uint8_t (*hashes)[16]; /* FETCH */
    uint32_t ids[];        /* SUBMIT: the stream's, then the prediction's */
};
void command_free(struct command *command); /* with its extras, and its request's binding and adapter_path */

enum report_kind {
    REPORT_LISTENING,
    REPORT_READY,
    REPORT_FAILED,
    REPORT_STEP,
    REPORT_LEAVING,
    REPORT_REFUSED,
    REPORT_FAULT, /* one stream can't go on here */
    REPORT_SNAPSHOT,
    REPORT_ASLEEP,
    REPORT_ENDED
};

/* Of a passed stream's answer: proto/passed.h. */
struct report_piece {
    struct buf json;
    uint32_t tokens;                       /* that it adds, which may be none */
    uint32_t input_tokens, reasoning_told; /* as in stream_tokens */
    uint32_t tokenized_input;              /* likewise */
};

struct report {
    enum report_kind kind;
    struct engine_info info;        /* READY */
    uint16_t link_port;             /* READY: where siblings come for blocks; 0: nowhere */
    uint64_t features;              /* READY: bits of enum proto_feature that depend on its server */
    uint64_t lacks;                 /* READY: likewise, those that it can't do */
    uint32_t slots;                 /* READY: streams that can run at once; 0: as many as it was told */
    struct engine_load load;        /* READY, STEP */
    struct tier_use tier;           /* likewise */
    uint64_t busy_us;               /* STEP: that it took; 0: there was nothing to compute */
    size_t computed_tokens;         /* STEP */
    uint64_t handle_last;           /* STEP: the newest stream that the load has in it */
    double pull_token_s;            /* READY, STEP: a token's share of a pull from a sibling; 0: there are none */
    const struct model_desc *desc;  /* READY: the engine's, like the next */
    struct grammar_maker *grammars; /* READY */
    struct error error;             /* FAILED, REFUSED, FAULT */
    unsigned stage;                 /* LEAVING: which other stage was told to stop */
    uint64_t handle;                /* REFUSED, FAULT; SNAPSHOT: whose channel */
    struct batch_event *events;     /* STEP */
    size_t events_count;
    uint64_t *begun_us;          /* [events_count]: when the engine began with the event's stream */
    uint32_t *image_tokens;      /* likewise, as in stream_tokens; NULL: none */
    struct report_piece *pieces; /* likewise; NULL or an empty one: the event's id says it all */
    struct engine_score *scores; /* STEP */
    size_t scores_count, scores_capacity;
    uint64_t *embedded; /* STEP: streams, and */
    size_t embedded_count, embedded_capacity, vectors_capacity;
    uint8_t *vectors;           /* what they came to, as it goes on the wire */
    struct kv_event *kv_events; /* STEP */
    size_t kv_events_count;
    uint8_t (*hashes)[16]; /* SNAPSHOT */
    size_t hashes_count, hashes_capacity;
};
struct report *report_new(enum report_kind kind);
void report_add_vector(struct report *report, uint64_t handle, const float *values, size_t length);
void report_free(struct report *report);

struct runner_ops {
    enum status (*send)(void *state, struct command *command);
    struct report *(*receive)(void *state);
    void (*join)(void *state);
};

struct runner {
    const struct runner_ops *ops;
    void *state;
};

/* Loop's thread. STATUS_FULL: the command stays the caller's; else it is taken. */
MUST_CHECK static inline enum status runner_send(struct runner *runner, struct command *command)
{
    return runner->ops->send(runner->state, command);
}

/* Loop's thread. NULL: none. */
static inline struct report *runner_receive(struct runner *runner)
{
    return runner->ops->receive(runner->state);
}

/* After REPORT_ENDED or REPORT_FAILED came: waits for the thread's end and frees everything. */
static inline void runner_join(struct runner *runner)
{
    runner->ops->join(runner->state);
}

#endif
