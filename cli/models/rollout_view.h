/* cli/models/rollout_view: a rollout as people and scripts see it. */
#ifndef SHOAL_CLI_MODELS_ROLLOUT_VIEW_H
#define SHOAL_CLI_MODELS_ROLLOUT_VIEW_H

#include <stdbool.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/json/writer.h"
#include "proto/proto.h"

/* The model's last one; NULL: it has none. */
const struct proto_rollout *rollout_view_find(const struct proto_status *status, const char *model);
bool rollout_view_is_back(const struct proto_rollout *rollout);
bool rollout_view_is_judging(const struct proto_rollout *rollout);
/* "running", "paused", "held", "done" or "rolled back". */
const char *rollout_view_state(const struct proto_rollout *rollout);

/* Appends one line, without its end: the step's name, its outcome, its counts, and what it waits for. */
void rollout_view_step(const struct proto_rollout *rollout, size_t step, struct buf *out);
/* A heading, and a row for each step. `columns` 0: lines may have any length. */
void rollout_view_print(const struct proto_rollout *rollout, size_t columns, bool has_colour, FILE *to);
void rollout_view_json(const struct proto_rollout *rollout, struct json_writer *json);
/* BUSY, for another version that would begin meanwhile. */
MUST_CHECK enum status rollout_view_refuse(const struct proto_rollout *rollout, struct error *error);
/* For one that is done: warns if the new version is dearer, or says that nobody knows. */
void rollout_view_tell_cost(const struct proto_rollout *rollout, FILE *to);

#endif
