/* router/batches/lanes: the lines of a batch that are read and not started, in a queue for each model.
 *
 * A model that takes no lines must not hold up the others, so the file is read on past its lines. Those that exceed its share
 * of the memory are dropped, and found again by a further pass over the file. Pure. */
#ifndef SHOAL_ROUTER_BATCHES_LANES_H
#define SHOAL_ROUTER_BATCHES_LANES_H

#include "router/batches/batch_input.h"

enum { LANES_BYTES_MAX = 8 << 20 };

struct lane {
    char model[BATCH_MODEL_BYTES];
    char awaited[BATCH_MODEL_BYTES]; /* the pause ends early when this model is awake; "": none */
    struct list lines;               /* struct batch_line */
    size_t bytes;
    bool has_dropped;    /* in this pass */
    uint64_t newest;     /* the request that started last, */
    uint64_t started_us; /* and when */
    uint64_t paused_us;  /* no line starts before */
};

/* Zeroed, but for `taken`. */
struct lanes {
    struct lane *list[BATCH_MODELS_MAX];
    size_t count;
    uint8_t taken[BATCH_DONE_BYTES]; /* a bit for each line that is here, runs or has a result: passes skip it */
};

void lanes_free(struct lanes *lanes);
void lanes_add(struct lanes *lanes, struct batch_line *line); /* takes it out of its list, and may free it */
void lane_push(struct lane *lane, struct batch_line *line);   /* one that has to start again */
struct batch_line *lane_pop(struct lane *lane);               /* NULL: it is empty */
struct batch_line *lanes_pop(struct lanes *lanes);            /* of any */

/* Whether to read on: there are no lines, or only stalled ones while the file may have some for other models. */
bool lanes_want_lines(const struct lanes *lanes, bool has_one_model, uint64_t now_us);
/* After a pass. True: an empty lane has dropped lines, and the next pass begins. */
bool lanes_begin_pass(struct lanes *lanes);
/* Whether there are lines to run, here or dropped, and all of them are paused beyond that time. */
bool lanes_are_paused(const struct lanes *lanes, uint64_t until_us);
void lanes_drop(struct lanes *lanes); /* all lines */

#endif
