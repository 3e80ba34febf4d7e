/* sched/routing/residency: whose prompt something is, and where it may go. It travels with whatever a router makes of a prompt. */
#ifndef SHOAL_SCHED_ROUTING_RESIDENCY_H
#define SHOAL_SCHED_ROUTING_RESIDENCY_H

#include "sched/labels.h"

struct residency {
    char tenant[65];          /* "": it is the router's own */
    char within[LABEL_BYTES]; /* the label that a node or router must have to see it; "": any may */
};

#endif
