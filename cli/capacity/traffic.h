/* cli/capacity/traffic: fetches a model's recorded traffic from all routers (router/records/shapes.h). Blocks. */
#ifndef SHOAL_CLI_CAPACITY_TRAFFIC_H
#define SHOAL_CLI_CAPACITY_TRAFFIC_H

#include "cli/client/manage.h"
#include "sim/recorded.h"

#define TRAFFIC_ASK_S 5.0

/* It covers the time for which every router still has its part. It fails if a router can't answer, since the traffic would seem lighter
 * than it is. Free the result in any case. */
MUST_CHECK enum status traffic_fetch(struct manage *manage, const char *model, struct recorded *out,
                                     struct error *error);

#endif
