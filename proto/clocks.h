/* proto/clocks: when leaders and routers take a clock to be wrong. coordinator/control/cluster_time.h has the rule. */
#ifndef SHOAL_PROTO_CLOCKS_H
#define SHOAL_PROTO_CLOCKS_H

enum {
    CLOCKS_TOLERANCE_S = 600, /* two clocks that are further apart contradict each other */
    CLOCKS_WAIT_US = 10000000 /* how long a new leader or router waits to hear the others' time */
};

#endif
