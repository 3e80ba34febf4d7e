/* cli/capacity/traffic: fetches a model's recorded traffic from all routers (router/records/shapes.h). Blocks. */
#ifndef SHOAL_CLI_CAPACITY_TRAFFIC_H
#define SHOAL_CLI_CAPACITY_TRAFFIC_H

#include "base/array.h"
#include "cli/client/manage.h"
#include "traffic/period.h"

#define TRAFFIC_ASK_S 5.0

struct traffic_routers {
    ARRAY(char *) names;
    char missing[256]; /* a sentence about those that are silent, whose traffic would be left out; "": none is */
};

/* Free the result in any case. */
MUST_CHECK enum status traffic_find_routers(const struct proto_status *cluster, struct traffic_routers *out,
                                            struct error *error);
void traffic_free_routers(struct traffic_routers *routers);

/* Fills and ends the period. It fails if a router can't answer, since the traffic would seem lighter than it is. */
MUST_CHECK enum status traffic_fetch(struct manage *manage, const struct traffic_routers *routers, const char *model,
                                     struct period *period, struct error *error);

#endif
