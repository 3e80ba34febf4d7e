/* router/batches/progress: how far a batch has come: its record, and the results that wait to be committed with it.
 *
 *   VALIDATING ──every line is fine──▶ RUNNING ──every line has a result──▶ FINALIZING ──files are published──▶ OVER
 *        └──────────── bad lines, cancelled or expired ─────────────────────────▲
 *
 * A commit appends the results to the batch's two files and then replaces its record, which has their lengths and a bit for
 * each line. Whoever continues the batch drops what lies beyond those lengths. So each line has one result, however often it
 * was started. Pure. */
#ifndef SHOAL_ROUTER_BATCHES_PROGRESS_H
#define SHOAL_ROUTER_BATCHES_PROGRESS_H

#include "base/array.h"
#include "router/accounting/book.h"
#include "router/batches/batch_input.h"
#include "router/batches/store_job.h"

struct progress {
    struct proto_kept_batch record; /* its views point into the members below */
    struct buf frame;
    struct arena arena;
    uint8_t done[BATCH_DONE_BYTES];
    char model[BATCH_MODEL_BYTES], output_file[OBJECT_ID_BYTES], error_file[OBJECT_ID_BYTES];
    struct buf errors;
    struct proto_batch_receipt receipts[8]; /* of the last commit before each claim */
    /* Since the last commit: */
    bool is_changed;
    struct buf output_lines, error_lines;
    ARRAY(struct book_row) charges;
};

/* False: that is not a batch's record. progress_close ends it either way. */
bool progress_open(struct progress *progress, struct bytes frame);
void progress_close(struct progress *progress);

void progress_validated(struct progress *progress, const struct batch_input *input, uint64_t wall_s);
/* No more lines start; the first reason stays. For FAILED, the tenant's storage is full. */
void progress_stop(struct progress *progress, enum proto_job_outcome outcome, uint64_t wall_s);
void progress_stop_deadly(struct progress *progress); /* FAILED, because its lines kill engines */
/* Moves on to FINALIZING, or from there to OVER, if it is time for that. What came before is committed. */
void progress_advance(struct progress *progress, uint64_t wall_s);

struct progress_answer {
    unsigned http_status;
    struct bytes body;
    const struct openai_ignored *ignored;
    const struct book_row *charge; /* NULL: none */
    uint64_t reasoning_tokens;
};
void progress_answer(struct progress *progress, const struct batch_line *line, const struct progress_answer *answer);
void progress_skip(struct progress *progress, const struct batch_line *line); /* after progress_stop */

/* Moves what has changed into an empty job. */
void progress_commit(struct progress *progress, uint64_t receipt, struct store_job *job);
/* "batch_req_…", of a line. */
void progress_line_id(const struct progress *progress, const struct batch_line *line, char *out, size_t out_size);

#endif
