/* cli/inspect/status_view: the cluster's state for people: what is served and where first, then who serves it, then the programs
 * that make it a cluster, with what is wrong named wherever it is. Pure. */
#ifndef SHOAL_CLI_INSPECT_STATUS_VIEW_H
#define SHOAL_CLI_INSPECT_STATUS_VIEW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>

#include "proto/proto.h"

struct status_look {
    const char *url; /* of the API; NULL: not shown */
    size_t columns;  /* of a line; 0: any */
    bool has_colour;
};

void status_view(const struct proto_status *status, const struct status_look *look, FILE *to);

#endif
