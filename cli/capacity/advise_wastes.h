/* cli/capacity/advise_wastes: which parts of a model's GPU time (traffic/gpu_time) are waste, and the remedy of each. Pure. */
#ifndef SHOAL_CLI_CAPACITY_ADVISE_WASTES_H
#define SHOAL_CLI_CAPACITY_ADVISE_WASTES_H

#include "cli/capacity/advise_view.h"

/* Lists those that take over a tenth of the time, the largest first. */
void wastes_find(struct advised *advised);
double wastes_seconds(const struct advised *advised, enum gpu_part part); /* that its remedy would save */
/* The server's flag that has switched its prefix cache off; NULL: the model has none. */
const char *wastes_cache_flag(const struct proto_view_model *model);
/* What the waste costs, and whose it is. */
void wastes_describe(const struct advised *advised, enum gpu_part part, struct buf *out);
/* A remedy that only the clients can apply has no command. */
void wastes_cure(const struct advised *advised, enum gpu_part part, struct buf *text, struct buf *command);

#endif
