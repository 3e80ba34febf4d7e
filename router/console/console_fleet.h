/* router/console/console_fleet: the fleet as the web console gets it: sums, and one page of a long list, as JSON.
 *
 * The leader's records keep their fields' names (proto/json.h). Of the view's models only chosen fields go out, since
 * paths, URLs and a server's arguments may hold secrets. Pure. */
#ifndef SHOAL_ROUTER_CONSOLE_CONSOLE_FLEET_H
#define SHOAL_ROUTER_CONSOLE_CONSOLE_FLEET_H

#include "base/json/writer.h"
#include "router/fleet/view.h"

enum { CONSOLE_PAGE_ROWS = 50, CONSOLE_PROBLEMS_MAX = 8 };

/* An answer that the leader has not given yet is all zero. */
struct console_fleet {
    const struct view *view;
    const struct proto_status *status;
    const struct proto_nodes *nodes;
    const struct proto_latency *latency;
    const struct proto_changes *changes;
    const struct proto_budgets *budgets;
};

struct console_query {
    char list[16];  /* "nodes" or "replicas"; anything else: none */
    char model[97]; /* whose latency and replicas; "": all */
    char find[129]; /* part of a name, a state, a node's label or a replica's node, in any case; "": all */
    uint64_t from;  /* the first row of the page, among those that match */
};

/* Adds members to the open object. */
void console_fleet_write(const struct console_fleet *fleet, const struct console_query *query,
                         struct json_writer *json);

#endif
