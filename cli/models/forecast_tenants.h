/* cli/models/forecast_tenants: the part of a forecast that follows confined tenants. It gives placement their residency rules, as the
 * leader does, and finds those that the change would leave without a replica. Private to forecast*.c. */
#ifndef SHOAL_CLI_MODELS_FORECAST_TENANTS_H
#define SHOAL_CLI_MODELS_FORECAST_TENANTS_H

#include "cli/models/forecast.h"

struct forecast_tenants *forecast_tenants_open(const struct proto_fleet *state, const struct forecast_disks *disks,
                                               const struct forecast_wish *wish);
/* Once with the cluster as it is, then before each step of placement. `models` are those of `input`. */
void forecast_tenants_look(struct forecast_tenants *tenants, const struct place_input *input,
                           struct place_model *models);
/* Adds what it has found to the forecast. */
void forecast_tenants_close(struct forecast_tenants *tenants, struct forecast *out);

#endif
