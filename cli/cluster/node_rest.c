/* cli/cluster/node_rest.c: see node_rest.h. */
#include "cli/cluster/node_rest.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/input/value.h"
#include "base/utc.h"
#include "cli/client/manage.h"
#include "cli/client/readiness.h"
#include "cli/cluster/node_view.h"
#include "cli/common/command.h"
#include "cli/models/rolling.h"

enum {
    LOOK_MS = 200,
    DEADLINE_S = 600,
    ENGINE_END_S = 5,   /* an agent kills an engine that has not ended by then */
    STRAGGLERS_S = 60,  /* what is not gone so long after the deadline is somebody else's trouble */
    REST_BEGINS_S = 60, /* streams have moved by then, or are resubmitted */
    DEADLINE_MAX_S = 31536000
};

struct rest_options {
    struct manage_options manage; /* the first, as its rows want it */
    struct opts_list gpus;
    const char *deadline;
    uint64_t deadline_s;
    bool accepts_loss, detach, is_dead, stays;
};

/* The node as the leader has it; NOT_FOUND names the one that may have been meant. */
static enum status look_at(struct manage *manage, const struct proto_node_report **out, struct error *error)
{
    const struct proto_nodes *nodes;
    const char *name = manage->words[0];
    const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &nodes, error);
    if (status != STATUS_OK) {
        return status;
    }
    *out = node_view_find(nodes, name);
    return *out != NULL
               ? STATUS_OK
               : manage_unknown("node", name, nodes->nodes, sizeof(nodes->nodes[0]), nodes->nodes_count, error);
}

static enum status wish(struct manage *manage, enum proto_node_wish wish, bool deadline_is_soft, struct error *error)
{
    const struct rest_options *options = (const void *)manage->options;
    const struct proto_node_report *node;
    const struct proto_cmd_node_wish command = {.name = bytes_of_text(manage->words[0]),
                                                .wish = wish,
                                                .deadline_s = options->deadline_s,
                                                .deadline_is_soft = deadline_is_soft,
                                                .accepts_loss = options->accepts_loss};
    const enum status status = look_at(manage, &node, error);
    return status == STATUS_OK ? manage_propose(manage, PROTO_CMD_NODE_WISH, &command, error) : status;
}

/* Adds the GPUs of a list of numbers and UUIDs, with commas between them. */
static enum status read_gpus(const char *name, const struct proto_inventory *inventory, const char *list,
                             uint64_t *devices, struct error *error)
{
    if (inventory->devices_count == 0) {
        return error_set(error, STATUS_NOT_FOUND, "%s reports no GPUs; see `shoal node ls`", name);
    }
    do {
        const struct bytes word = bytes_of(list, strcspn(list, ","));
        uint64_t found = 0;
        for (size_t i = 0; word.length > 0 && i < inventory->devices_count; i++) {
            char number[24];
            snprintf(number, sizeof(number), "%zu", i);
            found |= (uint64_t)(bytes_is(word, number) || bytes_equal(word, inventory->devices[i].uuid)) << i;
        }
        if (found == 0) {
            return error_set(error, STATUS_NOT_FOUND,
                             "%s has no GPU '%.*s': --gpu takes 0 to %zu, or a UUID from `shoal node ls -o json`", name,
                             (int)word.length, list, inventory->devices_count - 1);
        }
        *devices |= found;
        list += word.length;
    } while (*list++ == ',');
    return STATUS_OK;
}

static enum status cordon_gpus(struct manage *manage, enum proto_cordon cordon, struct error *error)
{
    const struct rest_options *options = (const void *)manage->options;
    const char *name = manage->words[0];
    const struct proto_node_report *node;
    struct proto_cmd_gpu_cordon command = {.name = bytes_of_text(name), .cordon = cordon};
    uint64_t unhealthy = 0;
    enum status status = look_at(manage, &node, error);
    for (size_t i = 0; status == STATUS_OK && i < options->gpus.count; i++) {
        status = read_gpus(name, &node->inventory, options->gpus.items[i], &command.devices, error);
    }
    for (size_t i = 0; status == STATUS_OK && i < node->inventory.devices_count; i++) {
        unhealthy |= (uint64_t)(node->inventory.devices[i].fault.length > 0) << i;
    }
    status = status == STATUS_OK ? manage_propose(manage, PROTO_CMD_GPU_CORDON, &command, error) : status;
    for (uint64_t left = command.devices; status == STATUS_OK && left != 0; left &= left - 1) {
        const int gpu = __builtin_ctzll(left);
        fprintf(stderr, "GPU %d of %s is %s\n", gpu, name,
                cordon != PROTO_CORDON_NONE   ? "cordoned: its replicas leave once their replacements serve"
                : (unhealthy >> gpu & 1) != 0 ? "not cordoned, but still unhealthy; see `shoal doctor`"
                                              : "back in service");
    }
    return status;
}

static enum status cordon(struct manage *manage, struct error *error)
{
    if (((const struct rest_options *)(const void *)manage->options)->gpus.count > 0) {
        return cordon_gpus(manage, PROTO_CORDON_OPERATOR, error);
    }
    const enum status status = wish(manage, PROTO_WISH_CORDONED, false, error);
    if (status == STATUS_OK) {
        fprintf(stderr, "%s is cordoned: it gets no new replicas, and keeps those it has\n", manage->words[0]);
    }
    return status;
}

static enum status undrain(struct manage *manage, struct error *error)
{
    if (((const struct rest_options *)(const void *)manage->options)->gpus.count > 0) {
        return cordon_gpus(manage, PROTO_CORDON_NONE, error);
    }
    const enum status status = wish(manage, PROTO_WISH_OPEN, false, error);
    if (status == STATUS_OK) {
        fprintf(stderr, "%s is back in service\n", manage->words[0]);
    }
    return status;
}

/* The models that have a replica or a stage on the node. */
struct loads {
    uint64_t longest_ms; /* that a replica of them took to load */
    char slowest[97];
    bool advance;     /* a replica of one is fetching or loading */
    char reason[600]; /* why one has failed or is pending */
};

static struct loads look_at_loads(struct manage *manage)
{
    const struct proto_status *answer;
    struct loads loads = {0};
    const size_t count = manage_status(manage, &answer, &(struct error){0}) == STATUS_OK ? answer->rows_count : 0;
    for (size_t i = 0; i < count; i++) {
        const struct proto_status_row *row = &answer->rows[i];
        struct readiness state;
        if (row->model.length == 0 || !bytes_is(row->node, manage->words[0])) {
            continue;
        }
        char model[sizeof(loads.slowest)];
        snprintf(model, sizeof(model), "%.*s", (int)row->model.length, (const char *)row->model.data);
        readiness_read(answer, model, &state);
        loads.advance |= state.starting > 0;
        if (state.loaded_ms > loads.longest_ms) {
            loads.longest_ms = state.loaded_ms;
            snprintf(loads.slowest, sizeof(loads.slowest), "%s", model);
        }
        if (state.starting == 0 && state.reason[0] != '\0') {
            snprintf(loads.reason, sizeof(loads.reason), "%s", state.reason);
        }
    }
    return loads;
}

/* Past a soft deadline. TIMEOUT: waiting longer won't help. */
static enum status wait_longer(struct manage *manage, struct error *error)
{
    const struct loads loads = look_at_loads(manage);
    if (loads.advance) {
        manage->deadline_us = clock_mono_us() + STRAGGLERS_S * 1000000ull;
    } else if (loads.reason[0] != '\0') {
        return error_set(error, STATUS_TIMEOUT, "%s is still draining, and serves on unless you give a --deadline: %s",
                         manage->words[0], loads.reason);
    }
    return STATUS_OK;
}

/* Until nothing is left there. TIMEOUT: the deadline came first, or somebody has changed his mind. */
static enum status watch(struct manage *manage, uint64_t begin_us, bool is_soft, struct error *error)
{
    const struct rest_options *options = (const void *)manage->options;
    const char *name = manage->words[0];
    const struct timespec pause = {.tv_nsec = LOOK_MS * 1000000}; /* it may take long: don't keep the leader busy */
    const uint64_t deadline_us = begin_us + options->deadline_s * 1000000;
    manage->deadline_us = deadline_us + STRAGGLERS_S * 1000000ull;
    bool had_any = false;
    for (uint64_t shown = UINT64_MAX;;) {
        const struct proto_node_report *node;
        const enum status status = look_at(manage, &node, error);
        if (status == STATUS_NOT_FOUND || (status != STATUS_OK && manage_is_late(manage))) {
            return status;
        }
        if (status == STATUS_OK && node->replicas != shown) {
            shown = node->replicas;
            if (shown > 0) {
                had_any = true;
                fprintf(stderr, "%s has %" PRIu64 " replica%s left\n", name, shown, shown == 1 ? "" : "s");
            }
        }
        if (status == STATUS_OK && shown == 0) {
            break;
        }
        if (status == STATUS_OK && !bytes_equal(node->state, BYTES_LITERAL("draining")) &&
            (bytes_equal(node->state, BYTES_LITERAL("up")) || bytes_equal(node->state, BYTES_LITERAL("cordoned")))) {
            return error_set(error, STATUS_TIMEOUT, "%s is no longer draining: the drain was cancelled", name);
        }
        if (is_soft && clock_mono_us() >= deadline_us + ENGINE_END_S * 2000000ull &&
            wait_longer(manage, error) != STATUS_OK) {
            return STATUS_TIMEOUT;
        }
        if (manage_is_late(manage)) {
            return error_set(error, STATUS_TIMEOUT, "%s is still draining; see `shoal status`", name);
        }
        (void)nanosleep(&pause, NULL);
    }
    if (!is_soft && had_any && clock_mono_us() + 1000000 >= deadline_us) { /* the cluster counts whole seconds */
        return error_set(error, STATUS_TIMEOUT,
                         "%s is drained, but the deadline passed first: its remaining replicas were stopped at once",
                         name);
    }
    fprintf(stderr, "%s is drained\n", name);
    return STATUS_OK;
}

/* Until no engine is left there. */
static enum status watch_rest(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0];
    const struct timespec pause = {.tv_nsec = LOOK_MS * 1000000};
    manage->deadline_us = clock_mono_us() + REST_BEGINS_S * 1000000ull;
    for (;;) {
        const struct proto_node_report *node;
        const enum status status = look_at(manage, &node, error);
        if (status == STATUS_OK && !bytes_equal(node->state, BYTES_LITERAL("resting"))) {
            return error_set(error, STATUS_TIMEOUT,
                             "%s is no longer in maintenance: it has restarted, or the maintenance was cancelled",
                             name);
        }
        if (status == STATUS_OK && node->engines == 0) {
            return STATUS_OK;
        }
        if (status == STATUS_NOT_FOUND || manage_is_late(manage)) {
            return status != STATUS_OK ? status : error_set(error, STATUS_TIMEOUT, "%s is still running engines", name);
        }
        (void)nanosleep(&pause, NULL);
    }
}

static enum status rest(struct manage *manage, struct error *error)
{
    const struct rest_options *options = (const void *)manage->options;
    const char *name = manage->words[0];
    char until[UTC_BYTES];
    enum status status = wish(manage, PROTO_WISH_RESTING, false, error);
    if (status == STATUS_LIMIT) {
        const struct error why = *error;
        return error_set(error, status, "nothing was done: %s. Pass --accept-loss to continue anyway", why.text);
    }
    (void)utc_text(clock_wall_us() / 1000000 + options->deadline_s, until);
    if (status == STATUS_OK && !options->detach) {
        status = watch_rest(manage, error);
    }
    if (status == STATUS_OK) {
        fprintf(
            stderr,
            "%s %s: restart its shoal-worker or its machine. If it is not back by %s, its replicas move elsewhere\n",
            name, options->detach ? "is entering maintenance" : "is in maintenance", until);
    }
    return status;
}

static enum status drain(struct manage *manage, struct error *error)
{
    const struct rest_options *options = (const void *)manage->options;
    const struct proto_wanted *wanted;
    char until[UTC_BYTES];
    enum status status = manage_wanted_without_keys(manage, &wanted, error);
    if (status != STATUS_OK) {
        return status;
    }
    const bool is_soft = options->deadline == NULL;
    const struct loads loads = is_soft ? (struct loads){0} : look_at_loads(manage);
    const uint64_t begin_us = clock_mono_us();
    status = wish(manage, PROTO_WISH_DRAINING, is_soft, error);
    if (status == STATUS_LIMIT) {
        const struct error why = *error;
        return error_set(error, status, "nothing was done: %s. Pass --accept-loss to drain %s anyway", why.text,
                         manage->words[0]);
    }
    if (status != STATUS_OK) {
        return status;
    }
    (void)utc_text(clock_wall_us() / 1000000 + options->deadline_s + ENGINE_END_S, until);
    if (is_soft) {
        fprintf(stderr, "%s is draining: each replica leaves once its substitute serves\n", manage->words[0]);
    } else {
        fprintf(stderr, "%s is draining: its replicas will be gone by %s at the latest\n", manage->words[0], until);
    }
    if (loads.longest_ms > options->deadline_s * 1000) {
        fprintf(stderr,
                "Warning: %s took %" PRIu64 " s to load, so it will be stopped before its substitute serves; to wait "
                "for that, drain again with a later --deadline\n",
                loads.slowest, (loads.longest_ms + 999) / 1000);
    }
    const enum status watched = options->detach ? STATUS_OK : watch(manage, begin_us, is_soft, error);
    const struct proto_status *answer;
    struct error unsaid;
    if (watched == STATUS_OK && !options->detach && manage_status(manage, &answer, &unsaid) == STATUS_OK &&
        answer->lacks_spare.length > 0) {
        fprintf(stderr, "Without it, the other nodes have no spare capacity for the loss of %.*s\n",
                (int)answer->lacks_spare.length, (const char *)answer->lacks_spare.data);
    }
    return watched;
}

static enum status remove_node(struct manage *manage, struct error *error)
{
    const struct rest_options *options = (const void *)manage->options;
    const char *name = manage->words[0];
    const struct proto_node_report *node;
    char what_goes[300];
    enum status status = look_at(manage, &node, error);
    if (status != STATUS_OK) {
        return status;
    }
    if (node->replicas > 0 && !options->is_dead) {
        return error_set(error, STATUS_BUSY,
                         "%" PRIu64 " replica%s placed on %s: drain it first, or pass --dead if it won't come back",
                         node->replicas, node->replicas == 1 ? " is" : "s are", name);
    }
    snprintf(what_goes, sizeof(what_goes), "Node %s will be removed%s%s.", name,
             node->labels_count > 0 ? " along with its labels" : "",
             node->replicas > 0 ? ", and its replicas placed on other nodes" : "");
    const struct proto_cmd_node_remove command = {.name = bytes_of_text(name), .is_dead = options->is_dead};
    const struct proto_cmd_node_labels none = {.name = command.name};
    status = node->labels_count > 0 ? rolling_confirm_command(manage, PROTO_CMD_NODE_LABELS, &none, what_goes, error)
                                    : manage_confirm(manage, what_goes, error);
    if (status == STATUS_OK) {
        status = manage_propose(manage, PROTO_CMD_NODE_REMOVE, &command, error);
    }
    if (status == STATUS_OK) {
        fprintf(stderr, "%s is removed\n", name);
    }
    return status;
}

static const struct opts_entry cordon_entries[] = {
    {"gpu", 0, OPTS_LIST, offsetof(struct rest_options, gpus), NULL, 0, 0, NULL, "GPU",
     "Only these GPUs of the node, by number or UUID, such as 2 or 2,3"},
    MANAGE_DIR,
    MANAGE_DO_TIMEOUT,
};

int node_cordon(int argc, char **argv)
{
    static const struct opts opts = {
        .usage = "shoal node cordon [options] NAME",
        .summary = "Stops placing new replicas on a node, or on some of its GPUs.",
        .details = "A node keeps its replicas. Those on a cordoned GPU leave once their replacements serve.\n"
                   "`shoal node uncordon` reverses this.\n\n" COMMAND_EXIT_CODES,
        .examples = "  shoal node cordon n2",
        .entries = cordon_entries,
        .entries_count = COUNT_OF(cordon_entries),
        .positional_min = 1,
        .positional_max = 1};
    struct rest_options options = {0};
    return manage_run(&opts, argc, argv, &options, cordon);
}

int node_uncordon(int argc, char **argv)
{
    static const struct opts opts = {
        .usage = "shoal node uncordon [options] NAME",
        .summary = "Returns a node, or GPUs that are cordoned or held out, to service.",
        .details = "Without --gpu it is `shoal node undrain`, and leaves the GPUs as they are.\n\n" COMMAND_EXIT_CODES,
        .examples = "  shoal node uncordon n2",
        .entries = cordon_entries,
        .entries_count = COUNT_OF(cordon_entries),
        .positional_min = 1,
        .positional_max = 1};
    struct rest_options options = {0};
    return manage_run(&opts, argc, argv, &options, undrain);
}

int node_undrain(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_DO_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal node undrain [options] NAME",
        .summary = "Returns a cordoned or drained node to service.",
        .details =
            "Replicas that have moved away move back only if a confined tenant needs them.\n\n" COMMAND_EXIT_CODES,
        .examples = "  shoal node undrain n2",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct rest_options options = {0};
    return manage_run(&opts, argc, argv, &options, undrain);
}

int node_drain(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"deadline", 0, OPTS_TEXT, offsetof(struct rest_options, deadline), NULL, 0, 0, NULL, "TIME",
         "Time limit, such as 90s or 2h, after which remaining replicas are stopped at once; with --stay, by when the "
         "node must be back (default: 10m, but a drain waits on while substitutes load)"},
        {"accept-loss", 0, OPTS_FLAG, offsetof(struct rest_options, accepts_loss), NULL, 0, 0, NULL, NULL,
         "Drain even if a confined tenant is cut off, no other node has room for its replicas or, with --stay, no "
         "other replica is serving"},
        {"stay", 0, OPTS_FLAG, offsetof(struct rest_options, stays), NULL, 0, 0, NULL, NULL,
         "Maintenance mode: move streams away, but keep placements across a restart"},
        {"detach", 'd', OPTS_FLAG, offsetof(struct rest_options, detach), NULL, 0, 0, NULL, NULL,
         "Don't wait for the drain to finish"},
        MANAGE_DIR,
        MANAGE_DO_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal node drain [options] NAME",
        .summary = "Moves replicas off a node, so that its machine can be taken out of service.",
        .details =
            "Each replica first gets a replacement on another node; once that is serving, the streams migrate to it.\n"
            "The drain continues if this command is interrupted; run it again to watch. `shoal node undrain` cancels "
            "it.\n"
            "Use --stay before an upgrade or a reboot: the node's engines stop, other replicas serve meanwhile, and "
            "nothing is loaded elsewhere. It is then in maintenance.\n"
            "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal node drain n2\n"
                    "  shoal node drain n2 --stay",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct rest_options options = {.deadline_s = DEADLINE_S};
    struct manage manage;
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if ((options.deadline != NULL && !value_duration(options.deadline, VALUE_SECOND_US, &options.deadline_s)) ||
        options.deadline_s == 0 || options.deadline_s > DEADLINE_MAX_S) {
        fprintf(stderr,
                "shoal node drain: --deadline must be a duration up to 365d, such as 90s, 10m or 2h, not '%s'\n",
                options.deadline);
        return EXIT_USAGE;
    }
    return manage_perform(&manage, options.stays ? rest : drain);
}

int node_remove(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"dead", 0, OPTS_FLAG, offsetof(struct rest_options, is_dead), NULL, 0, 0, NULL, NULL,
         "The node is permanently lost: place its replicas on other nodes"},
        MANAGE_YES,
        MANAGE_DIR,
        MANAGE_DO_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal node remove [options] NAME",
        .summary = "Removes a node whose machine is gone.",
        .details = "Stop its shoal-worker first: a node that still reports rejoins at once.\n"
                   "If more than a third of the nodes go silent together, their replicas are replaced only "
                   "when routers can't use them either. To replace them at once, remove each node with --dead.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal node remove n2 --dead",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct rest_options options = {0};
    return manage_run(&opts, argc, argv, &options, remove_node);
}
