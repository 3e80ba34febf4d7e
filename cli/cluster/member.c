/* cli/cluster/member: `shoal member`: which routers, nodes and operators belong to a cluster, by their public keys. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/client/manage.h"
#include "cli/cluster/access.h"
#include "cli/cluster/member_rotate.h"
#include "cli/cluster/node_view.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "net/bus/identity.h"
#include "proto/people.h"

enum { NAME_BYTES = 80 };

struct member_options {
    struct manage_options manage; /* the first, as its rows want it */
    int role;                     /* of role_choices */
    int access;                   /* -1: not given */
    bool replace;
    const char *name, *key;
    uint8_t public_key[CURVE_KEY_BYTES];
};

static const char role_choices[] = "router|node|operator"; /* as enum proto_member_role, from 1 */

static const char *role_name(uint64_t role)
{
    return member_role_name((enum member_role)MIN_OF(role, (uint64_t)MEMBER_OPERATOR)); /* numbered alike */
}

/* ---- ls ---------------------------------------------------------------------------------------------------------- */

struct member_list {
    struct json_writer *json; /* NULL: the table is wanted */
    struct table *table;
};

/* is_rotated: a former key still holds. */
static void add_row(struct member_list *list, const char *role, struct bytes name, struct bytes key,
                    struct bytes endpoint, struct bytes access, bool is_rotated, bool is_ephemeral)
{
    struct json_writer *json = list->json;
    if (json != NULL) {
        json_output_line(json);
        json_begin_object(json, NULL);
        json_add_text(json, "role", role);
        json_add_optional(json, "name", name);
        json_add_optional(json, "key", key);
        json_add_optional(json, "endpoint", endpoint);
        json_add_optional(json, "access", access);
        json_add_bool(json, "rotating", is_rotated);
        json_add_bool(json, "ephemeral", is_ephemeral);
        json_end(json);
        return;
    }
    struct table *table = list->table;
    TABLE_ROW(table, table_cell(table, "%s/%s", role, table_bytes(table, name, "")), table_bytes(table, key, ""),
              table_cell(table, "%s%s%s%s%s", is_rotated ? "and its previous key" : "",
                         is_rotated && access.length > 0 ? "; " : "", table_bytes(table, access, ""),
                         is_ephemeral && (is_rotated || access.length > 0) ? "; " : "",
                         is_ephemeral ? "ephemeral" : ""));
}

static void add_members(struct member_list *list, const struct proto_members *members)
{
    const struct bytes nowhere = {0};
    for (size_t i = 0; i < members->coordinators_count; i++) {
        const struct proto_view_coordinator *one = &members->coordinators[i];
        add_row(list, "coordinator", one->name, one->key, one->endpoint, BYTES_LITERAL(""), false, false);
    }
    for (uint64_t role = PROTO_MEMBER_ROUTER; role <= PROTO_MEMBER_OPERATOR; role++) {
        for (size_t i = 0; i < members->members_count; i++) {
            const struct proto_member *one = &members->members[i];
            char key[CURVE_TEXT_BYTES] = "";
            if (one->role == role && one->key.length == CURVE_KEY_BYTES) {
                crypto_z85_encode(key, one->key.data);
                add_row(list, role_name(role), one->name, bytes_of_text(key), nowhere,
                        access_name(role, PEOPLE_ACCESS_OF(one)), one->former_key.length > 0, one->ephemeral_s != 0);
            }
        }
    }
}

static enum status list_members(struct manage *manage, struct error *error)
{
    const struct proto_members *members;
    const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &members, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct member_list list = {.json = manage->options->output == MANAGE_JSON ? json_output_list() : NULL,
                               .table = table_headed("MEMBER|PUBLIC KEY|ACCESS")};
    add_members(&list, members);
    if (list.json != NULL) {
        json_output_print(list.json, stdout);
    } else {
        table_print(list.table, stdout);
    }
    table_free(list.table);
    return STATUS_OK;
}

static int member_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal member ls [options]",
                                     .summary = "Lists the cluster's members and their public keys.",
                                     .details = "`shoal status` shows which of them are up.",
                                     .examples = "  shoal member ls",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, list_members);
}

/* ---- add --------------------------------------------------------------------------------------------------------- */

/* NULL: there is none of that name, "node/n3". */
static const struct proto_member *find(const struct proto_members *members, const char *name)
{
    for (size_t i = 0; i < members->members_count; i++) {
        const struct proto_member *one = &members->members[i];
        char text[NAME_BYTES];
        snprintf(text, sizeof(text), "%s/%.*s", role_name(one->role), (int)one->name.length,
                 (const char *)one->name.data);
        if (strcmp(text, name) == 0) {
            return one;
        }
    }
    return NULL;
}

/* An operator that exists keeps its access, so that a script without --access promotes nobody. */
static enum status check_known(struct manage *manage, const struct member_options *options,
                               struct proto_cmd_member_put *command, struct error *error)
{
    const struct proto_members *members;
    char name[NAME_BYTES];
    snprintf(name, sizeof(name), "%s/%s", role_name(command->member.role), options->name);
    const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &members, error);
    const struct proto_member *known = status == STATUS_OK ? find(members, name) : NULL;
    command->replaces = options->replace && known != NULL; /* a new member needs no format level 4 */
    return known == NULL || options->access < 0 || (int)PEOPLE_ACCESS_OF(known) == options->access
               ? status
               : error_set(error, STATUS_EXISTS, "%s exists with another access: change it with `shoal member set`",
                           name);
}

static enum status add(struct manage *manage, struct error *error)
{
    const struct member_options *options = (const void *)manage->options;
    struct proto_cmd_member_put command = {.member = {.role = (uint64_t)options->role + PROTO_MEMBER_ROUTER,
                                                      .name = bytes_of_text(options->name),
                                                      .key = bytes_of(options->public_key, sizeof(options->public_key)),
                                                      PEOPLE_ACCESS_FIELDS(options->access < 0 ? 0 : options->access)}};
    enum status status =
        options->access >= 0 || options->replace ? check_known(manage, options, &command, error) : STATUS_OK;
    if (status == STATUS_OK && (status = manage_propose(manage, PROTO_CMD_MEMBER_PUT, &command, error)) == STATUS_OK) {
        fprintf(stderr, "%s/%s is a member\n", role_name(command.member.role), options->name);
    }
    return status;
}

static int member_add(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"role", 0, OPTS_CHOICE, offsetof(struct member_options, role), NULL, 0, 0, role_choices, "ROLE",
         "Role of the member (required)"},
        {"name", 0, OPTS_TEXT, offsetof(struct member_options, name), NULL, 0, 0, NULL, "NAME",
         "Name in its key file, such as n3 (required)"},
        {"key", 0, OPTS_TEXT, offsetof(struct member_options, key), NULL, 0, 0, NULL, "KEY",
         "Its public key, as printed by `shoal identity` (required)"},
        {"access", 0, OPTS_CHOICE, offsetof(struct member_options, access), NULL, 0, 0, ACCESS_CHOICES, "LEVEL",
         "What a new operator may do (default: admin)"},
        {"replace", 0, OPTS_FLAG, offsetof(struct member_options, replace), NULL, 0, 0, NULL, NULL,
         "If a silent member has that name, give it this key, as needed after a restore"},
        MANAGE_DIR,
        MANAGE_DO_TIMEOUT,
    };
    static const struct opts opts = {.usage = "shoal member add --role ROLE --name NAME --key KEY [options]",
                                     .summary =
                                         "Adds a router, node or operator to a running cluster. Nothing restarts.",
                                     .details = "Repeating the command changes nothing.\n"
                                                "\n" ACCESS_HELP "\n" COMMAND_EXIT_CODES,
                                     .examples = "  shoal member add --role node --name n3 --key \"$KEY\"",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct member_options options = {.role = -1, .access = -1};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    enum status status = STATUS_OK;
    if (options.role < 0 || options.name == NULL || options.key == NULL) {
        status = error_set(&error, STATUS_INVALID, "--role, --name and --key are all required");
    } else if (options.access >= 0 && options.role + PROTO_MEMBER_ROUTER != PROTO_MEMBER_OPERATOR) {
        status = error_set(&error, STATUS_INVALID, "--access applies only to --role operator");
    } else if (crypto_z85_decode(options.public_key, options.key) != STATUS_OK) {
        status = error_set(
            &error, STATUS_INVALID,
            "--key must be the 40 characters of a public key, as printed by `shoal identity FILE`: quote them");
    } else {
        status = manage_check_name("member", options.name, MEMBER_NAME_MAX, &error);
    }
    if (status != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, add);
}

/* ---- remove ------------------------------------------------------------------------------------------------------ */

static enum status say_unknown(const struct proto_members *members, const char *name, struct error *error)
{
    if (strncmp(name, "coordinator/", 12) == 0) {
        return error_set(error, STATUS_UNSUPPORTED, "use `shoal coordinator remove %s` for a coordinator", name + 12);
    }
    const size_t count = members->members_count;
    struct bytes *names = mem_new_array(struct bytes, count + 1);
    char(*texts)[NAME_BYTES] = mem_alloc((count + 1) * NAME_BYTES);
    for (size_t i = 0; i < count; i++) {
        snprintf(texts[i], NAME_BYTES, "%s/%.*s", role_name(members->members[i].role),
                 (int)members->members[i].name.length, (const char *)members->members[i].name.data);
        names[i] = bytes_of_text(texts[i]);
    }
    const enum status status = manage_unknown("member", name, names, sizeof(names[0]), count, error);
    mem_free(texts);
    mem_free(names);
    return status;
}

/* What is said before it goes; the answer that the member is of ends. */
static enum status say_what_goes(struct manage *manage, uint64_t role, const char *name, char *out, size_t out_size,
                                 struct error *error)
{
    const struct proto_nodes *nodes;
    if (role == PROTO_MEMBER_ROUTER) {
        snprintf(out, out_size, "Coordinators and engines will reject router %s: its open responses will be cut off.",
                 name);
        return STATUS_OK;
    }
    if (role == PROTO_MEMBER_OPERATOR) {
        snprintf(out, out_size, "The key of operator %s will no longer be able to read or change anything.", name);
        return STATUS_OK;
    }
    const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &nodes, error);
    const struct proto_node_report *node = status == STATUS_OK ? node_view_find(nodes, name) : NULL;
    if (node != NULL && node->replicas > 0) {
        return error_set(error, STATUS_BUSY,
                         "%s has replicas: move them first with `shoal node drain %s`; if it is lost, use `shoal node "
                         "remove --dead %s`",
                         name, name, name);
    }
    snprintf(out, out_size, "Node %s will be removed, and its key rejected.", name);
    return status;
}

static enum status remove_member(struct manage *manage, struct error *error)
{
    const char *full_name = manage->words[0];
    const struct proto_members *members;
    char what_goes[300], name[MEMBER_NAME_MAX + 1];
    enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &members, error);
    if (status != STATUS_OK) {
        return status;
    }
    const struct proto_member *member = find(members, full_name);
    if (member == NULL) {
        return say_unknown(members, full_name, error);
    }
    const uint64_t role = member->role;
    snprintf(name, sizeof(name), "%.*s", (int)member->name.length, (const char *)member->name.data);
    const struct proto_cmd_member_remove command = {.role = role, .name = bytes_of_text(name)};
    status = say_what_goes(manage, role, name, what_goes, sizeof(what_goes), error);
    if (status == STATUS_OK) {
        status = manage_confirm(manage, what_goes, error);
    }
    if (status == STATUS_OK) {
        status = manage_propose(manage, PROTO_CMD_MEMBER_REMOVE, &command, error);
    }
    if (status == STATUS_OK) {
        fprintf(stderr, "%s is removed\n", full_name);
    }
    return status;
}

static int member_remove(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_YES, MANAGE_DIR, MANAGE_DO_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal member remove [options] ROLE/NAME",
        .summary = "Removes a router, node or operator from the cluster and revokes its key.",
        .details = "ROLE/NAME is shown by `shoal member ls`, such as router/r2. Listing the key in a members.json does "
                   "not restore it; `shoal member add` does.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal member remove router/r2",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, remove_member);
}

/* ---- set --------------------------------------------------------------------------------------------------------- */

static enum status set(struct manage *manage, struct error *error)
{
    const struct member_options *options = (const void *)manage->options;
    const char *name = manage->words[0];
    const struct proto_members *members;
    enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &members, error);
    if (status != STATUS_OK) {
        return status;
    }
    const struct proto_member *member = find(members, name);
    if (member == NULL) {
        return say_unknown(members, name, error);
    }
    const struct proto_cmd_member_access command = {.name = member->name, PEOPLE_ACCESS_FIELDS(options->access)};
    const struct bytes access = access_name(PROTO_MEMBER_OPERATOR, PEOPLE_ACCESS_OF(&command));
    if ((status = manage_propose(manage, PROTO_CMD_MEMBER_ACCESS, &command, error)) == STATUS_OK) {
        fprintf(stderr, "%s has %.*s access\n", name, (int)access.length, (const char *)access.data);
    }
    return status;
}

static int member_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"access", 0, OPTS_CHOICE, offsetof(struct member_options, access), NULL, 0, 0, ACCESS_CHOICES, "LEVEL",
         "What the operator may do (required)"},
        MANAGE_DIR,
        MANAGE_DO_TIMEOUT,
    };
    static const struct opts opts = {.usage = "shoal member set operator/NAME --access LEVEL [options]",
                                     .summary = "Changes what an operator may do, with immediate effect.",
                                     .details = ACCESS_HELP
                                     "\nYou can't lower your own access, so a cluster always has an admin.\n"
                                     "\n" COMMAND_EXIT_CODES,
                                     .examples = "  shoal member set operator/bob --access read",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct member_options options = {.access = -1};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (options.access < 0 || strncmp(manage.words[0], "operator/", 9) != 0) {
        (void)error_set(&error, STATUS_INVALID, "pass operator/NAME and --access read, operate or admin");
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, set);
}

const struct command member_commands[] = {
    {"ls", "List members and their public keys", member_ls},
    {"add", "Add a member", member_add},
    {"set", "Change an operator's access", member_set},
    {"rotate", "Rotate a member's key", member_rotate},
    {"remove", "Remove a member and revoke its key", member_remove},
    {NULL, NULL, NULL},
};
