/* cli/capacity/advise_weeks: reads the cluster's hourly usage, and gives each model its sim/week. Blocks. */
#ifndef SHOAL_CLI_CAPACITY_ADVISE_WEEKS_H
#define SHOAL_CLI_CAPACITY_ADVISE_WEEKS_H

#include "cli/capacity/advise_view.h"
#include "cli/client/manage.h"

/* A model that is younger than a week gets no plan, and none does if some usage can't be read. `state` is read before the first question. */
MUST_CHECK enum status weeks_plan(struct manage *manage, const struct proto_fleet *state, struct advised *models,
                                  size_t count, struct error *error);

#endif
