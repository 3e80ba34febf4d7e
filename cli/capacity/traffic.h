/* cli/capacity/traffic: fetches a model's recorded traffic from all routers (router/records/shapes.h). Blocks. */
#ifndef SHOAL_CLI_CAPACITY_TRAFFIC_H
#define SHOAL_CLI_CAPACITY_TRAFFIC_H

#include "base/arena.h"
#include "base/array.h"
#include "cli/client/manage.h"
#include "sim/recorded.h"

#define TRAFFIC_ASK_S 5.0

struct traffic_routers {
    ARRAY(char *) names;
    char missing[256]; /* a sentence about those that are silent, whose traffic would be left out; "": none is */
};

/* Free the result in any case. */
MUST_CHECK enum status traffic_find_routers(const struct proto_status *cluster, struct traffic_routers *out,
                                            struct error *error);
void traffic_free_routers(struct traffic_routers *routers);

struct traffic {
    /* The caller's: */
    uint64_t setup;    /* shape_setup; the period begins after the last request that had another. 0: any will do */
    uint64_t since_us; /* at the earliest. It becomes the period's beginning, from which every router has its part */

    ARRAY(struct proto_shape) shapes; /* of the period, by arrival */
    ARRAY(struct proto_shape) served; /* those of them that no provider has answered, */
    struct recorded recorded;         /* as a trace */
    struct arena arena;
};

/* It fails if a router can't answer, since the traffic would seem lighter than it is. Free the result in any case. */
MUST_CHECK enum status traffic_fetch(struct manage *manage, const struct traffic_routers *routers, const char *model,
                                     struct traffic *traffic, struct error *error);
void traffic_free(struct traffic *traffic);

#endif
