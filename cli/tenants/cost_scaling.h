/* cli/tenants/cost_scaling: what scaling saved: the time of each model's replicas, beside what its peak size would have taken
 * all the time. Replicas that did not run are priced at the mean of those that did. */
#ifndef SHOAL_CLI_TENANTS_COST_SCALING_H
#define SHOAL_CLI_TENANTS_COST_SCALING_H

#include <stdio.h>

#include "base/json/writer.h"
#include "proto/proto.h"

/* Zeroed at first. */
struct cost_scaling {
    struct cost_size {
        char model[97];
        uint64_t peak;
        double seconds, replica_s, amount;
    } * models; /* by name */
    size_t count, capacity;
};

void cost_scaling_add(struct cost_scaling *scaling, const struct proto_usage_row *row); /* one with sized_s */
void cost_scaling_free(struct cost_scaling *scaling);
void cost_scaling_print(const struct cost_scaling *scaling, size_t columns, FILE *to);
/* One model's object. */
void cost_scaling_write_json(const struct cost_size *size, struct json_writer *json);

#endif
