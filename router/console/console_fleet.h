/* router/console/console_fleet: the fleet as the web console gets it: sums, and one page of a long list, as JSON.
 *
 * The leader's records keep their fields' names (proto/json.h). Of the view's models only chosen fields go out, since
 * paths, URLs and a server's arguments may hold secrets. Pure. */
#ifndef SHOAL_ROUTER_CONSOLE_CONSOLE_FLEET_H
#define SHOAL_ROUTER_CONSOLE_CONSOLE_FLEET_H

#include "base/json/writer.h"
#include "problems/status_problems.h"
#include "router/fleet/view.h"

enum { CONSOLE_PAGE_ROWS = 50, CONSOLE_PROBLEMS_MAX = 200 /* of a kind */ };

/* An answer that the leader has not given yet is all zero. */
struct console_fleet {
    const struct view *view;
    const struct proto_status *status;
    const struct status_problems *problems; /* of that status */
    const struct proto_nodes *nodes;
    const struct proto_latency *latency;
    const struct proto_changes *changes;
    const struct proto_budgets *budgets;
    const struct proto_placements *placements;
    uint64_t now_s;
};

struct console_query {
    char list[16];  /* "nodes", "replicas", or "node" with its replicas; anything else: none */
    char name[129]; /* of that node, or of the only replica to list */
    char sort[16];  /* a column of the list, after '-' to descend; anything else: by name */
    char model[97]; /* whose settings, latency and replicas; "": all */
    char find[129]; /* part of a name, a state, a node's label or a replica's node, in any case; "": all */
    uint64_t from;  /* the first row of the page, among those that match */
};

bool console_has(struct bytes text, const char *part); /* in any case */
/* Adds members to the open object. */
void console_fleet_write(const struct console_fleet *fleet, const struct console_query *query,
                         struct json_writer *json);
/* Adds what the router's own view says, for a page that is opened while no leader answers. */
void console_fleet_write_last_known(const struct view *view, struct json_writer *json);

#endif
