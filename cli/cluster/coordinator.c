/* cli/cluster/coordinator: `shoal coordinator`: who agrees on what the cluster is. New ones come by a join token, or by `add`. */
#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/utc.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "net/address.h"
#include "proto/clocks.h"

struct coordinator_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *name, *endpoint, *key;
    char url[ADDRESS_TEXT_MAX];
    uint8_t public_key[CURVE_KEY_BYTES];
};

/* ---- ls ---------------------------------------------------------------------------------------------------------- */

static const char *role_text(const struct proto_seat_report *seat)
{
    static const char *const names[] = {"awaited", "joins", "joins", "votes"};
    return names[MIN_OF(seat->role, (uint64_t)PROTO_SEAT_VOTER)];
}

static const char *state_text(const struct proto_seat_report *seat)
{
    return seat->leads ? "leader" : seat->is_up ? "follower" : "silent";
}

static void show(const struct proto_members *members, bool is_json)
{
    struct table *table = table_headed("NAME|ENDPOINT|RAFT ID|ROLE|STATE");
    struct json_writer *json = json_output_list();
    for (size_t i = 0; i < members->coordinators_count; i++) {
        const struct proto_view_coordinator *one = &members->coordinators[i];
        const struct proto_seat_report seat =
            i < members->seats_count ? members->seats[i] : (struct proto_seat_report){0};
        TABLE_ROW(table, table_bytes(table, one->name, ""), table_bytes(table, one->endpoint, ""),
                  table_cell(table, "%" PRIu64, one->raft_id), role_text(&seat), state_text(&seat));
        json_output_line(json);
        json_begin_object(json, NULL);
        json_add_optional(json, "name", one->name);
        json_add_optional(json, "endpoint", one->endpoint);
        json_add_optional(json, "key", one->key);
        json_add_count(json, "raft_id", one->raft_id);
        json_add_text(json, "role", role_text(&seat));
        json_add_text(json, "state", state_text(&seat));
        json_end(json);
    }
    json_output_print(json, is_json ? stdout : NULL);
    if (!is_json) {
        table_print(table, stdout);
    }
    table_free(table);
}

static enum status list(struct manage *manage, struct error *error)
{
    const struct proto_members *members;
    const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &members, error);
    if (status == STATUS_OK) {
        show(members, manage->options->output == MANAGE_JSON);
    }
    return status;
}

static int coordinator_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal coordinator ls [options]",
        .summary = "Lists the coordinators, their addresses and their Raft roles.",
        .details =
            "ROLE is awaited (not started yet), joins (catching up on the log) or votes (counts towards the quorum).",
        .examples = "  shoal coordinator ls",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, list);
}

/* ---- add --------------------------------------------------------------------------------------------------------- */

static enum status add(struct manage *manage, struct error *error)
{
    const struct coordinator_options *options = (const void *)manage->options;
    const struct proto_cmd_coordinator_put command = {.name = bytes_of_text(options->name),
                                                      .key = bytes_of(options->public_key, sizeof(options->public_key)),
                                                      .endpoint = bytes_of_text(options->url)};
    const enum status status = manage_propose(manage, PROTO_CMD_COORDINATOR_PUT, &command, error);
    if (status == STATUS_OK) {
        fprintf(stderr, "%s is awaited: start its shoal-coordinator with the cluster's members.json\n", options->name);
    }
    return status;
}

static enum status check_add(struct coordinator_options *options, struct error *error)
{
    struct address address;
    if (options->name == NULL || options->key == NULL || options->endpoint == NULL) {
        return error_set(error, STATUS_INVALID, "--name, --key and --endpoint are all required");
    }
    if (crypto_z85_decode(options->public_key, options->key) != STATUS_OK) {
        return error_set(
            error, STATUS_INVALID,
            "--key must be the 40 characters of a public key, as printed by `shoal identity FILE`: quote them");
    }
    const enum status status = address_read("--endpoint", options->endpoint, &address, error);
    snprintf(options->url, sizeof(options->url), "tcp://%s", options->endpoint);
    return status == STATUS_OK ? manage_check_name("coordinator", options->name, MEMBER_NAME_MAX, error) : status;
}

static int coordinator_add(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"name", 0, OPTS_TEXT, offsetof(struct coordinator_options, name), NULL, 0, 0, NULL, "NAME",
         "Name in its key file, such as c4 (required)"},
        {"key", 0, OPTS_TEXT, offsetof(struct coordinator_options, key), NULL, 0, 0, NULL, "KEY",
         "Its public key, as printed by `shoal identity` (required)"},
        {"endpoint", 0, OPTS_TEXT, offsetof(struct coordinator_options, endpoint), NULL, 0, 0, NULL, "HOST:PORT",
         "Address at which other members reach it (required)"},
        MANAGE_DIR,
        MANAGE_DO_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal coordinator add --name NAME --key KEY --endpoint HOST:PORT [options]",
        .summary = "Adds a coordinator whose key file already exists. Nothing restarts.",
        .details = "To let the new host generate its own key instead, use `shoal token create --role coordinator`.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal coordinator add --name c4 --key \"$KEY\" --endpoint 10.0.0.4:7401",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct coordinator_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (check_add(&options, &error) != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, add);
}

/* ---- remove ------------------------------------------------------------------------------------------------------ */

static enum status find(struct manage *manage, const char *name, const struct proto_members **members,
                        struct error *error)
{
    const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), members, error);
    if (status != STATUS_OK) {
        return status;
    }
    for (size_t i = 0; i < (*members)->coordinators_count; i++) {
        if (bytes_equal((*members)->coordinators[i].name, bytes_of_text(name))) {
            return STATUS_OK;
        }
    }
    return manage_unknown("coordinator", name, (*members)->coordinators, sizeof((*members)->coordinators[0]),
                          (*members)->coordinators_count, error);
}

/* Until the log counts without it. */
static enum status wait_until_gone(struct manage *manage, const char *name, struct error *error)
{
    for (;;) {
        const struct proto_members *members;
        const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &members, error);
        if (status == STATUS_OK && !members->has_leavers) {
            return STATUS_OK;
        }
        if (manage_is_late(manage)) {
            return error_set(error, STATUS_TIMEOUT,
                             "%s is removed, but Raft still counts it as a voter: leave it running, and check `shoal "
                             "coordinator ls`",
                             name);
        }
        manage_pause(manage);
    }
}

static enum status remove_one(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0];
    const struct proto_members *members;
    char what_goes[300];
    enum status status = find(manage, name, &members, error);
    if (status != STATUS_OK) {
        return status;
    }
    snprintf(what_goes, sizeof(what_goes),
             "%s will no longer be a coordinator: %zu will be left. Its key and its log can never be used again.", name,
             members->coordinators_count - 1);
    const struct proto_cmd_coordinator_remove command = {.name = bytes_of_text(name)};
    status = manage_confirm(manage, what_goes, error);
    if (status == STATUS_OK) {
        status = manage_propose(manage, PROTO_CMD_COORDINATOR_REMOVE, &command, error);
    }
    if (status == STATUS_OK && (status = wait_until_gone(manage, name, error)) == STATUS_OK) {
        fprintf(stderr, "%s is removed; its shoal-coordinator can be stopped\n", name);
    }
    return status;
}

static int coordinator_remove(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_YES, MANAGE_DIR, MANAGE_DO_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal coordinator remove [options] NAME",
        .summary = "Removes a coordinator that is lost or no longer needed.",
        .details = "A leader transfers leadership first. Refused if the remaining coordinators would have no quorum.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal coordinator remove c3",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, remove_one);
}

/* ---- transfer ---------------------------------------------------------------------------------------------------- */

/* The one of that name, or any that does not lead (NULL), if it can; NULL: none can. */
static const struct proto_view_coordinator *next_leader(const struct proto_members *members, const char *name)
{
    for (size_t i = 0; i < members->coordinators_count && i < members->seats_count; i++) {
        const struct proto_seat_report *seat = &members->seats[i];
        const struct proto_view_coordinator *one = &members->coordinators[i];
        const bool is_meant = name != NULL ? bytes_equal(one->name, bytes_of_text(name)) : !seat->leads;
        if (is_meant && seat->role == PROTO_SEAT_VOTER && seat->is_up) {
            return one;
        }
    }
    return NULL;
}

static enum status transfer(struct manage *manage, struct error *error)
{
    const struct proto_members *members;
    char name[MEMBER_NAME_MAX + 1];
    enum status status = manage->words_count > 0
                             ? find(manage, manage->words[0], &members, error)
                             : OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &members, error);
    if (status != STATUS_OK) {
        return status;
    }
    const char *asked = manage->words_count > 0 ? manage->words[0] : NULL;
    const struct proto_view_coordinator *next = next_leader(members, asked);
    if (next == NULL) {
        return error_set(error, STATUS_CONFLICT,
                         "%s take over as leader now: `shoal coordinator ls` shows the reachable voters",
                         asked != NULL ? "it can't" : "no other coordinator can");
    }
    snprintf(name, sizeof(name), "%.*s", (int)next->name.length, (const char *)next->name.data);
    status = operator_hand_on(manage->channel, name, manage_ms_left(manage), error);
    if (status == STATUS_OK) {
        fprintf(stderr, "%s is the leader\n", name);
    }
    return status;
}

static int coordinator_transfer(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_DO_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal coordinator transfer [options] [NAME]",
        .summary = "Transfers leadership to another coordinator, for example before the leader's host is restarted.",
        .details = "Without NAME, any eligible coordinator is chosen.\n\n" COMMAND_EXIT_CODES,
        .examples = "  shoal coordinator transfer c2",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, transfer);
}

static enum status reset_time(struct manage *manage, struct error *error)
{
    const struct proto_status *answer;
    char what[256], from[UTC_BYTES], to[UTC_BYTES];
    enum status status = manage_status(manage, &answer, error);
    if (status != STATUS_OK) {
        return status;
    }
    if (!clocks_is_hour_ahead(answer->hour, answer->wall_s)) {
        return error_set(
            error, STATUS_CONFLICT,
            "the cluster's time is not ahead of the coordinators' clocks; if those are wrong, set them first");
    }
    const struct proto_cmd_hour_reset command = {.hour = answer->wall_s / 3600};
    snprintf(
        what, sizeof(what),
        "The cluster's time will go back from %s to %s. Tenants may spend this day's and month's budgets once more.",
        utc_text(answer->hour * 3600, from), utc_text(answer->wall_s, to));
    if ((status = manage_confirm(manage, what, error)) == STATUS_OK &&
        (status = manage_propose(manage, PROTO_CMD_HOUR_RESET, &command, error)) == STATUS_OK) {
        fprintf(stderr, "The cluster's time is %s\n", to);
    }
    return status;
}

static int coordinator_reset_time(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_YES, MANAGE_DO_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal coordinator reset-time [options]",
        .summary = "Sets the cluster's time back to the coordinators' clocks, after it has followed wrong ones.",
        .details = "Usage that was recorded meanwhile keeps its wrong date.\n\n" COMMAND_EXIT_CODES,
        .examples = "  shoal coordinator reset-time",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, reset_time);
}

const struct command coordinator_commands[] = {
    {"ls", "List coordinators and their Raft roles", coordinator_ls},
    {"add", "Add a coordinator by its public key", coordinator_add},
    {"remove", "Remove a coordinator", coordinator_remove},
    {"transfer", "Transfer leadership", coordinator_transfer},
    {"reset-time", "Set the cluster's time back", coordinator_reset_time},
    {NULL, NULL, NULL},
};
