/* cli/tenants/tenant_within.c: see tenant_within.h. */
#include "cli/tenants/tenant_within.h"

#include <stdio.h>

#include "proto/settings.h"

enum { NAMED_MAX = 8 };

struct inside {
    const char *role;
    size_t count;
};

static void add(struct inside *inside, struct bytes name)
{
    if (inside->count == 0) {
        fprintf(stderr, "%ss inside: ", inside->role);
    }
    if (inside->count++ < NAMED_MAX) {
        fprintf(stderr, "%s%.*s", inside->count > 1 ? ", " : "", (int)name.length, (const char *)name.data);
    }
}

static void end(const struct inside *inside, const char *label, const char *command)
{
    if (inside->count == 0) {
        fprintf(stderr,
                "Warning: no %s has that label, so the tenant gets 503. To give one the label:\n  %s --label %s\n",
                inside->role, command, label);
    } else if (inside->count > NAMED_MAX) {
        fprintf(stderr, " and %zu more\n", inside->count - NAMED_MAX);
    } else {
        fputc('\n', stderr);
    }
}

void tenant_within_show(struct manage *manage, const char *label)
{
    struct inside routers = {.role = "router"}, nodes = {.role = "node"};
    const struct proto_status *status;
    const struct proto_nodes *reports;
    struct error error;
    if (manage_status(manage, &status, &error) != STATUS_OK) {
        return;
    }
    for (size_t i = 0; i < status->rows_count; i++) {
        if (settings_names_have(status->rows[i].labels, status->rows[i].labels_count, bytes_of_text(label))) {
            add(&routers, status->rows[i].name);
        }
    }
    end(&routers, label, "shoal-router ...");
    if (OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &reports, &error) != STATUS_OK) {
        return;
    }
    for (size_t i = 0; i < reports->nodes_count; i++) {
        if (settings_names_have(reports->nodes[i].labels, reports->nodes[i].labels_count, bytes_of_text(label))) {
            add(&nodes, reports->nodes[i].name);
        }
    }
    end(&nodes, label, "shoal node set NODE");
}
