/* hours: what a node did, hour by hour: how long its engines computed for each model, how many tokens, and how long it
 * stood idle.
 *
 * On a node with GPUs, a model has the part of the node's time that its engines have of the GPUs, as busy or as idle time. Engines on
 * one GPU share it evenly, and what is left is the time of the free GPUs.
 *
 * Every moment counts once: where engines together computed for longer than the time that went by, each gets its share
 * of it. What was added up goes to the leading coordinator in numbered batches, one at a time, until the log has it. A
 * young agent tells often, so that little is lost when it ends early: whenever it is twice as old as the last time; later
 * every five minutes. After a restart it asks which batch the log has. Pure; times are the caller's, and hours those of
 * its clock on the wall. */
#ifndef SHOAL_WORKER_AGENT_HOURS_H
#define SHOAL_WORKER_AGENT_HOURS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "proto/proto.h"
#include "worker/agent/agent.h"

enum { HOURS_ROWS_MAX = 512, HOURS_LEDGER_BYTES = 16 };

struct hours_row {
    uint64_t hour;  /* since 1970 */
    char model[97]; /* "": time that went by, whoever used it */
    bool is_held;   /* the time for which the model held GPUs; in a batch, without the time of its work */
    uint64_t us, input_tokens, output_tokens;
};

/* What an engine had done when it was last looked at. */
struct hours_engine {
    uint64_t incarnation, busy_us, input_tokens, output_tokens;
};

struct hours {
    uint8_t ledger[HOURS_LEDGER_BYTES];
    char node[65];
    uint64_t begin_us, mono_us, wall_us; /* first and last look */
    struct hours_engine engines[AGENT_ENGINES_MAX];
    size_t engines_count;
    struct hours_row rows[HOURS_ROWS_MAX]; /* since the last batch was made */
    size_t rows_count;
    uint64_t told_hour, told_us; /* how much of that hour earlier batches have */
    /* The batch under way. */
    uint64_t number;      /* its own, or the last that the log had; */
    bool is_known;        /* false: the log was not asked yet which that is */
    uint64_t batch_us;    /* when it was made */
    uint64_t sent_us;     /* 0: not yet */
    uint64_t patience_us; /* then it is sent again */
    struct hours_row batch[HOURS_ROWS_MAX];
    uint64_t from_us[HOURS_ROWS_MAX]; /* of each of them: as usage_row's node_from_us */
    size_t batch_count;               /* 0: there is none */
    bool is_hurried;                  /* the next batch is due at once */
};

void hours_init(struct hours *hours, const char *node, const uint8_t ledger[HOURS_LEDGER_BYTES], uint64_t now_us,
                uint64_t wall_us);
/* A few times a second: adds what happened since the last look. */
void hours_look(struct hours *hours, const struct agent *agent, uint64_t now_us, uint64_t wall_us);
/* What is to be sent now; `rows` is the caller's, HOURS_ROWS_MAX long. False: nothing. */
bool hours_report(struct hours *hours, uint64_t now_us, struct proto_usage_row *rows, struct proto_usage_report *out);
void hours_taken(struct hours *hours, const struct proto_usage_taken *taken);
/* Before the agent exits: what it has counted so far is sent now. */
void hours_hurry(struct hours *hours);
bool hours_are_hurrying(const struct hours *hours); /* the leader has not taken that yet */

#endif
