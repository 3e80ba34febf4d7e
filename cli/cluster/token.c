/* cli/cluster/token: `shoal token`: tokens by which new hosts join a cluster. */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/input/value.h"
#include "base/utc.h"
#include "cli/client/manage.h"
#include "cli/cluster/access.h"
#include "cli/cluster/ticket.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "net/bus/identity.h"
#include "proto/directory.h"
#include "proto/people.h"

enum { ID_BYTES = 13, ID_KEY_BYTES = 6, TEXT_BYTES = 96, TTL_MAX_S = 31536000 };
enum { USES_MAX = 1000000 };

#define USES_UNLIMITED UINT32_MAX

struct token_options {
    struct manage_options manage; /* the first, as its rows want it */
    int role;                     /* of the choices */
    int access;                   /* -1: not given */
    const char *name, *ttl, *uses, *ephemeral;
    uint64_t ttl_s, uses_max, ephemeral_s; /* the last two as in cmd_token_put */
};

static const char *role_name(uint64_t role)
{
    return member_role_name((enum member_role)MIN_OF(role, (uint64_t)MEMBER_OPERATOR)); /* numbered alike */
}

/* ---- create ------------------------------------------------------------------------------------------------------ */

/* Choices of --role, in their order. */
static uint64_t role_of(const struct token_options *options)
{
    static const uint64_t roles[] = {PROTO_MEMBER_ROUTER, PROTO_MEMBER_NODE, PROTO_MEMBER_OPERATOR,
                                     PROTO_MEMBER_COORDINATOR};
    return roles[options->role];
}

/* A name that is taken would be refused only when somebody stands at the new host. */
static enum status check_free(const struct proto_members *members, uint64_t role, const char *name, struct error *error)
{
    for (size_t i = 0; name != NULL && role == PROTO_MEMBER_COORDINATOR && i < members->coordinators_count; i++) {
        if (bytes_equal(members->coordinators[i].name, bytes_of_text(name))) {
            return error_set(error, STATUS_EXISTS,
                             "coordinator %s already exists; if it is lost, run `shoal coordinator remove %s` first",
                             name, name);
        }
    }
    for (size_t i = 0; name != NULL && i < members->members_count; i++) {
        if (members->members[i].role == role && bytes_equal(members->members[i].name, bytes_of_text(name))) {
            return error_set(error, STATUS_EXISTS, "%s/%s already exists", role_name(role), name);
        }
    }
    return STATUS_OK;
}

static bool is_here_only(const struct proto_ticket *ticket)
{
    for (size_t i = 0; i < ticket->coordinators_count; i++) {
        if (!bytes_starts_with(ticket->coordinators[i].endpoint, BYTES_LITERAL("tcp://127.")) &&
            !bytes_starts_with(ticket->coordinators[i].endpoint, BYTES_LITERAL("tcp://localhost:"))) {
            return false;
        }
    }
    return true;
}

static void print_token(const struct token_options *options, const struct proto_ticket *ticket,
                        const uint8_t key[CURVE_KEY_BYTES])
{
    char id[ID_BYTES], until[UTC_BYTES], count[TEXT_BYTES] = "one";
    struct buf text;
    buf_init(&text, TICKET_TEXT_MAX);
    ticket_write(ticket, &text);
    crypto_hex(id, key, ID_KEY_BYTES);
    if (options->uses_max != 0) {
        snprintf(count, sizeof(count), "%s", options->uses_max == USES_UNLIMITED ? "any number of" : options->uses);
    }
    fprintf(stderr, "token %s for %s %s%s%s%s, valid until %s%s; on %s host, give it to `shoal join -`\n", id, count,
            role_name(ticket->role), options->uses_max != 0 ? "s" : "", options->name != NULL ? " " : "",
            options->name != NULL ? options->name : "", utc_text(clock_wall_us() / 1000000 + options->ttl_s, until),
            is_here_only(ticket)
                ? " (this machine only: the coordinators listen nowhere else; see `shoal up --advertise`)"
                : "",
            options->uses_max != 0 ? "each" : "its");
    if (options->manage.output == MANAGE_JSON) {
        /* lint: allow own-json: both are plain ASCII, and a writer would keep a copy of the secret */
        printf("{\"id\": \"%s\", \"token\": \"%s\"}\n", id, buf_text(&text));
    } else {
        puts(buf_text(&text));
    }
    (void)fflush(stdout);
    crypto_wipe(text.data, text.length);
    buf_free(&text);
}

static enum status create(struct manage *manage, struct error *error)
{
    const struct token_options *options = (const void *)manage->options;
    const uint64_t role = role_of(options);
    const char *name = options->name != NULL ? options->name : "";
    const struct members *known = operator_members(manage->channel);
    struct directory directory = {0};
    struct proto_view_coordinator coordinators[DIRECTORY_MAX];
    struct proto_ticket ticket = {.cluster_id = bytes_of(known->cluster_id, sizeof(known->cluster_id)),
                                  .role = role,
                                  .name = bytes_of_text(name),
                                  .coordinators = coordinators};
    const struct proto_members *members;
    uint8_t public_key[CURVE_KEY_BYTES], secret_key[CURVE_KEY_BYTES];
    enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &members, error);
    if (status != STATUS_OK || (status = check_free(members, role, options->name, error)) != STATUS_OK) {
        return status;
    }
    for (size_t i = 0; i < members->coordinators_count; i++) { /* copied: the next answer takes the place of this one */
        const struct proto_view_coordinator *one = &members->coordinators[i];
        if (!one->awaited) {
            directory_add(&directory, one->name, one->endpoint, one->key, one->raft_id);
        }
    }
    ticket.coordinators_count = directory_told(&directory, coordinators).coordinators_count;
    crypto_curve_keypair(public_key, secret_key);
    ticket.secret = bytes_of(secret_key, sizeof(secret_key));
    const struct proto_cmd_token_put command = {.key = bytes_of(public_key, sizeof(public_key)),
                                                .role = role,
                                                .name = bytes_of_text(name),
                                                PEOPLE_ACCESS_FIELDS(options->access < 0 ? 0 : options->access),
                                                .length_s = options->ttl_s,
                                                .uses_max = options->uses_max,
                                                .ephemeral_s = options->ephemeral_s};
    status = manage_propose(manage, PROTO_CMD_TOKEN_PUT, &command, error);
    if (status == STATUS_OK) {
        print_token(options, &ticket, public_key);
    }
    crypto_wipe(secret_key, sizeof(secret_key));
    return status;
}

static enum status check_reuse(struct token_options *options, struct error *error)
{
    char *end = NULL;
    const bool is_unlimited = strcmp(options->uses, "unlimited") == 0;
    const unsigned long long uses = strtoull(options->uses, &end, 10);
    if (!is_unlimited && (!isdigit((unsigned char)options->uses[0]) || *end != '\0' || uses == 0 || uses > USES_MAX)) {
        return error_set(error, STATUS_INVALID, "--uses must be a number from 1 to %d, or unlimited, not '%s'",
                         USES_MAX, options->uses);
    }
    options->uses_max = is_unlimited ? USES_UNLIMITED : uses > 1 ? uses : 0;
    if (options->ephemeral != NULL && (!value_duration(options->ephemeral, VALUE_SECOND_US, &options->ephemeral_s) ||
                                       options->ephemeral_s == 0 || options->ephemeral_s > TTL_MAX_S)) {
        return error_set(error, STATUS_INVALID,
                         "--ephemeral must be a duration up to 365d, such as 15m or 1h, not '%s'", options->ephemeral);
    }
    if (options->uses_max != 0 && options->name != NULL) {
        return error_set(error, STATUS_INVALID, "--name is for one member, so it can't be combined with --uses");
    }
    const bool is_admin = role_of(options) == PROTO_MEMBER_OPERATOR && options->access <= PROTO_ACCESS_ADMIN;
    if ((options->uses_max != 0 || options->ephemeral_s != 0) &&
        (is_admin || role_of(options) == PROTO_MEMBER_COORDINATOR)) {
        return error_set(error, STATUS_INVALID,
                         "--uses and --ephemeral are for routers, nodes, and operators with --access operate or read");
    }
    return STATUS_OK;
}

static enum status check(struct token_options *options, struct error *error)
{
    if (options->role < 0) {
        return error_set(error, STATUS_INVALID, "--role is required: router, node, operator or coordinator");
    }
    if (options->access >= 0 && role_of(options) != PROTO_MEMBER_OPERATOR) {
        return error_set(error, STATUS_INVALID, "--access applies only to --role operator");
    }
    if (!value_duration(options->ttl, VALUE_SECOND_US, &options->ttl_s) || options->ttl_s == 0 ||
        options->ttl_s > TTL_MAX_S) {
        return error_set(error, STATUS_INVALID, "--ttl must be a duration up to 365d, such as 30m, 1h or 7d, not '%s'",
                         options->ttl);
    }
    const enum status status =
        options->name != NULL ? manage_check_name("member", options->name, MEMBER_NAME_MAX, error) : STATUS_OK;
    return status == STATUS_OK ? check_reuse(options, error) : status;
}

static int token_create(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"role", 0, OPTS_CHOICE, offsetof(struct token_options, role), NULL, 0, 0, "router|node|operator|coordinator",
         "ROLE", "Role of the new host (required)"},
        {"name", 0, OPTS_TEXT, offsetof(struct token_options, name), NULL, 0, 0, NULL, "NAME",
         "Only allow this member name (default: the new host chooses)"},
        {"access", 0, OPTS_CHOICE, offsetof(struct token_options, access), NULL, 0, 0, ACCESS_CHOICES, "LEVEL",
         "What the new operator may do (default: admin)"},
        {"ttl", 0, OPTS_TEXT, offsetof(struct token_options, ttl), "1h", 0, 0, NULL, "TIME",
         "How long the token is valid: 30m, 1h, 7d"},
        {"uses", 0, OPTS_TEXT, offsetof(struct token_options, uses), "1", 0, 0, NULL, "N",
         "How many hosts may join with it, or unlimited"},
        {"ephemeral", 0, OPTS_TEXT, offsetof(struct token_options, ephemeral), NULL, 0, 0, NULL, "TIME",
         "Remove each member that joins with it once it has been silent for this long (default: never)"},
        MANAGE_DIR,
        {"output", 'o', OPTS_CHOICE, offsetof(struct manage_options, output), "table", 0, 0, "table|json", "FORMAT",
         "Output format: the token alone, or an object with id and token"},
        MANAGE_DO_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal token create --role ROLE [options]",
        .summary = "Creates a join token for new hosts, and prints it.",
        .details = "On each host, give it to `shoal join -`. Anyone with the token can join, under a name that is "
                   "free: treat it as a password.\n"
                   "\n" ACCESS_HELP "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal token create --role node --ttl 30m\n"
                    "  shoal token create --role router --uses unlimited --ttl 90d --ephemeral 15m\n"
                    "  shoal token create --role operator --name bob --access read",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct token_options options = {.role = -1, .access = -1};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (check(&options, &error) != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, create);
}

/* ---- ls ---------------------------------------------------------------------------------------------------------- */

static uint64_t uses_of(const struct proto_token *token)
{
    return token->uses_max != 0 ? token->uses : token->used_by.length > 0;
}

static void show_json(const struct proto_members *members)
{
    struct json_writer *json = json_output_list();
    for (size_t i = 0; i < members->tokens_count; i++) {
        const struct proto_token *token = &members->tokens[i];
        char id[ID_BYTES];
        crypto_hex(id, token->key.data, ID_KEY_BYTES);
        json_output_line(json);
        json_begin_object(json, NULL);
        json_add_text(json, "id", id);
        json_add_text(json, "role", role_name(token->role));
        json_add_optional(json, "name", token->name);
        json_add_optional(json, "access", access_name(token->role, PEOPLE_ACCESS_OF(token)));
        json_add_time(json, "created", token->created_s);
        json_add_time(json, "expires", token->expires_s);
        json_add_optional(json, "used_by", token->used_by);
        json_add_time(json, "used", token->used_s);
        json_add_count(json, "uses", uses_of(token));
        json_output_nonzero(json, "uses_max",
                            token->uses_max == USES_UNLIMITED ? 0 : MAX_OF(token->uses_max, (uint64_t)1));
        json_output_nonzero(json, "ephemeral_s", token->ephemeral_s);
        json_end(json);
    }
    json_output_print(json, stdout);
}

static void show_table(const struct proto_members *members)
{
    struct table *table = table_headed("TOKEN|FOR|EXPIRES|USED BY|USES");
    for (size_t i = 0; i < members->tokens_count; i++) {
        const struct proto_token *token = &members->tokens[i];
        char id[ID_BYTES], expires[UTC_BYTES];
        crypto_hex(id, token->key.data, ID_KEY_BYTES);
        const struct bytes access = access_name(token->role, PEOPLE_ACCESS_OF(token));
        const char *role = table_cell(table, "%s%s%s%s%s%s", role_name(token->role), token->name.length > 0 ? "/" : "",
                                      table_bytes(table, token->name, ""), access.length > 0 ? ", " : "",
                                      table_bytes(table, access, ""), token->ephemeral_s != 0 ? ", ephemeral" : "");
        TABLE_ROW(table, id, role, utc_text(token->expires_s, expires), table_bytes(table, token->used_by, "-"),
                  token->uses_max == USES_UNLIMITED ? table_cell(table, "%" PRIu64 " of unlimited", token->uses)
                                                    : table_cell(table, "%" PRIu64 " of %" PRIu64, uses_of(token),
                                                                 MAX_OF(token->uses_max, (uint64_t)1)));
    }
    table_print(table, stdout);
    table_free(table);
}

static enum status list_tokens(struct manage *manage, struct error *error)
{
    const struct proto_members *members;
    const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &members, error);
    if (status == STATUS_OK) {
        (manage->options->output == MANAGE_JSON ? show_json : show_table)(members);
    }
    return status;
}

static int token_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal token ls [options]",
        .summary = "Lists the join tokens and who used each last. The tokens themselves can't be shown.",
        .examples = "  shoal token ls",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, list_tokens);
}

/* ---- remove ------------------------------------------------------------------------------------------------------ */

static enum status remove_token(struct manage *manage, struct error *error)
{
    const struct proto_cmd_token_remove command = {.id = bytes_of_text(manage->words[0])};
    const enum status status = manage_propose(manage, PROTO_CMD_TOKEN_REMOVE, &command, error);
    if (status == STATUS_OK) {
        fprintf(stderr, "token %s is revoked\n", manage->words[0]);
    }
    return status == STATUS_NOT_FOUND
               ? error_set(error, status, "there is no token %s; `shoal token ls` lists their ids", manage->words[0])
               : status;
}

static int token_remove(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_DO_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal token remove [options] ID",
        .summary = "Revokes a join token.",
        .details = "A host that has already joined with it stays a member: use `shoal member remove`.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal token remove 4be07a91c2d5",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct manage_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (strlen(manage.words[0]) != ID_BYTES - 1) {
        (void)error_set(&error, STATUS_INVALID, "a token id has %d digits: `shoal token ls` shows it", ID_BYTES - 1);
        return command_fail(manage.command, STATUS_INVALID, &error);
    }
    return manage_perform(&manage, remove_token);
}

const struct command token_commands[] = {
    {"create", "Create a join token", token_create},
    {"ls", "List join tokens and who used them", token_ls},
    {"remove", "Revoke a join token", token_remove},
    {NULL, NULL, NULL},
};
