/* cli/up/up_wait: what `shoal up` waits for, one after the other. See up.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/json/json.h"
#include "cli/client/http.h"
#include "cli/client/readiness.h"
#include "cli/up/hosts.h"
#include "cli/up/up.h"

enum { ASK_MS = 500, NODES_MAX_US = 5000000 };

enum status up_wait_for_leader(struct up *up, struct error *error)
{
    up_say(up, "waiting for the coordinators to elect a leader");
    enum status status = operator_open_dir(up->dir, &up->channel, error);
    if (status != STATUS_OK) {
        return status;
    }
    for (;;) {
        const struct proto_status *answer;
        status = operator_status(up->channel, MIN_OF(up_ms_left(up), (uint64_t)ASK_MS), &answer, error);
        if (status != STATUS_UNREACHABLE) {
            return status;
        }
        enum status ports = up_check_ports(up, true, error);
        if (ports != STATUS_OK) {
            return ports;
        }
        if (up_is_late(up)) {
            return error_set(error, status,
                             "no leader was elected after %.0f s; see %s/logs/c1.log and the other coordinators' logs",
                             up->options->timeout_s, up->dir);
        }
    }
}

static int64_t nodes_up(const struct proto_status *status)
{
    int64_t count = 0;
    for (size_t i = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        count += bytes_equal(row->role, bytes_of_text("node")) && bytes_equal(row->state, bytes_of_text("up"));
    }
    return count;
}

/* Stages spread over the nodes that are there when a chain is placed, and placements that hold are not moved: so all
 * nodes get a moment to come. Without one of them it goes on; a fleet may be smaller than it was asked to be. */
enum status up_wait_for_nodes(struct up *up, struct error *error)
{
    uint64_t end_us = clock_mono_us() + NODES_MAX_US;
    enum status status = STATUS_OK;
    const char *host_memory =
        up->options->served.values[served_row("kv-host-memory")].text; /* auto goes by the nodes */
    const bool needs_nodes = MAX_OF(up->asked.stages, up->asked.layout_nodes) > 1 || host_memory != NULL;
    while (needs_nodes && clock_mono_us() < end_us && !up_is_late(up)) {
        const struct proto_status *answer;
        status = operator_status(up->channel, up_ms_left(up), &answer, error);
        if (status != STATUS_OK || nodes_up(answer) >= up->asked.nodes) {
            break;
        }
        up_pause();
    }
    return status;
}

/* All replicas that have a node are ready, and there is at least one. */
enum status up_wait_for_replicas(struct up *up, struct error *error)
{
    struct readiness_watch watch = {0};
    if (up->asked.model_name[0] == '\0') {
        up_say(up, "no model is served: add one with shoal up --model MODEL or shoal model add MODEL");
        return STATUS_OK;
    }
    if (up->asked.engine[0] != '\0' && !up->options->has_timeout) {
        up->deadline_us += (uint64_t)(SERVED_FOREIGN_TIMEOUT_S - SERVED_TIMEOUT_S) * 1000000;
    }
    const uint64_t step_us = up_ms_left(up) * 1000;
    for (uint64_t shown = UINT64_MAX;;) {
        const struct proto_status *answer;
        enum status status = operator_status(up->channel, up_ms_left(up), &answer, error);
        if (status != STATUS_OK) {
            return status;
        }
        struct readiness state;
        readiness_read(answer, up->asked.model_name, &state);
        if (state.ready != shown && !up->options->quiet) {
            fputs("shoal up: ", stderr);
            readiness_print(&state, up->asked.model_name, (uint64_t)up->asked.replicas, stderr);
        }
        if (state.ready != shown &&
            state.outdated + state.retired > 0) { /* each step of a rolling change has the time */
            up->deadline_us = MAX_OF(up->deadline_us, clock_mono_us() + step_us);
        }
        shown = state.ready;
        const struct readiness_wanted wanted = {.replicas = (uint64_t)up->asked.replicas,
                                                .nodes = (uint64_t)up->asked.nodes,
                                                .index = operator_index(up->channel),
                                                .is_late = up_is_late(up)};
        status = readiness_judge(&state, &wanted, answer->is_settled, &watch, clock_mono_us(), error);
        if (status == STATUS_LIMIT && up->former_model[0] != '\0' && state.pending >= wanted.replicas) {
            if ((status = up_make_room(up, error)) != STATUS_OK) {
                return status;
            }
            watch = (struct readiness_watch){0};
        } else if (status == STATUS_CANCELLED) {
            const enum status kept = up_keep_withdrawn(up, error);
            return kept != STATUS_OK ? kept : STATUS_LIMIT;
        } else if (status != STATUS_AGAIN) {
            return status;
        }
        up_pause();
    }
}

/* The engines know what context their memory holds, and the router tells it with the model; false: not yet. */
static bool say_cut_context(const struct up *up, struct bytes answer)
{
    struct json *model = NULL;
    if (up->own_context == 0 || strcmp(up->client.model, up->asked.model_name) != 0 ||
        json_parse(answer, &model, &(struct error){0}) != STATUS_OK) {
        return true;
    }
    const int64_t context = json_integer(json_get(model, "max_model_len"), 0);
    if (context > 0 && (uint64_t)context < up->own_context) {
        fprintf(stderr, "shoal up: memory limits the context to %" PRId64 " tokens; the model's own is %" PRIu64 "\n",
                context, up->own_context);
    }
    json_free(model);
    return context > 0;
}

/* The router has the view, the model and a live channel: it lists the model, and reports itself healthy. */
static enum status wait_for_router(struct up *up, const char *address, int64_t number, struct error *error)
{
    char url[400];
    const struct http_trust trust = {.is_own = true}; /* its certificate may be for the name that clients use */
    snprintf(url, sizeof(url), "%s://%s/v1/models%s%s", up_scheme(up), address, up->client.model[0] != '\0' ? "/" : "",
             up->client.model);
    for (;;) {
        unsigned code = 0;
        struct buf body;
        enum status status = http_get(url, up->client.api_key, &trust, &code, &body, error);
        const bool lists = status == STATUS_OK && code == 200;
        const bool is_over = lists && (number > 1 || say_cut_context(up, buf_bytes(&body)) || up_is_late(up));
        buf_free(&body);
        if (is_over) {
            return STATUS_OK;
        }
        status = status == STATUS_UNSUPPORTED ? status : up_check_ports(up, !up->runs, error);
        if (status != STATUS_OK) {
            return status;
        }
        if (up_is_late(up)) {
            return error_set(error, STATUS_TIMEOUT,
                             "router r%" PRId64 " does not respond at %s (last status %u); see %s/logs/r%" PRId64
                             ".log",
                             number, url, code, up->dir, number);
        }
        up_pause();
    }
}

enum status up_wait_for_routers(struct up *up, struct error *error)
{
    struct hosts hosts;
    enum status status = hosts_read(up->dir, &hosts, error);
    for (int64_t i = 1; status == STATUS_OK && i <= up->asked.routers; i++) {
        char address[ADDRESS_TEXT_MAX];
        status = wait_for_router(up, hosts_api(&hosts, &up->asked, i, address), i, error);
    }
    return status == STATUS_OK ? up_check_ports(up, !up->runs, error) : status;
}
