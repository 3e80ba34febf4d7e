/* cli/tenants/limit: `shoal limit`: how much a tenant or a key may use in a minute, and how many answers it may have under way. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "cli/tenants/key_list.h"
#include "cli/tenants/owner.h"
#include "proto/allowance.h"
#include "sched/quota/share.h"

enum { WHAT_BYTES = 400, NUMBER_BYTES = 24 };

struct limit_options {
    struct manage_options manage; /* the first, as its rows want it */
    struct owner_options whose;
    const char *limits[LIMIT_KINDS]; /* as they were typed; NULL: not this one */
    bool removed[LIMIT_KINDS];
    uint64_t amounts[LIMIT_KINDS]; /* what `limits` say */
};

static const char *const names[LIMIT_KINDS] = {
    [LIMIT_REQUESTS] = "requests", [LIMIT_TOKENS] = "tokens", [LIMIT_STREAMS] = "streams"};
static const char *const units[LIMIT_KINDS] = {[LIMIT_REQUESTS] = "requests per minute",
                                               [LIMIT_TOKENS] = "tokens per minute",
                                               [LIMIT_STREAMS] = "concurrent responses"};

/* clang-format off */
#define TENANT {"tenant", 't', OPTS_TEXT, offsetof(struct limit_options, whose.tenant), NULL, 0, 0, NULL, "TENANT", "Tenant that the limit applies to"}
#define KEY {"key", 'k', OPTS_TEXT, offsetof(struct limit_options, whose.key), NULL, 0, 0, NULL, "ID", "Or a single key, by its id or label in `shoal key ls`"}
#define MODEL {"model", 'm', OPTS_TEXT, offsetof(struct limit_options, whose.model), NULL, 0, 0, NULL, "MODEL", "Only for its use of this model; without a tenant or a key, for all tenants together"}
#define LIMIT(name, kind, value, help) \
    {name, 0, OPTS_TEXT, offsetof(struct limit_options, limits[kind]), NULL, 0, 0, NULL, value, help}
#define REMOVED(name, kind, help) \
    {name, 0, OPTS_FLAG, offsetof(struct limit_options, removed[kind]), NULL, 0, 0, NULL, NULL, help}
/* clang-format on */

/* A command's own check of its words, before it looks for a cluster. */
typedef enum status check_options(struct limit_options *options, struct error *error);

static int run(const struct opts *opts, int argc, char **argv, check_options *check, manage_act *act)
{
    struct limit_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, opts, argc, argv, &options, &exit_code))
        return exit_code;
    if (check(&options, &error) != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, act);
}

static enum status find_owner(struct manage *manage, struct owner *owner, struct error *error)
{
    const struct limit_options *options = (const void *)manage->options;
    return owner_find(manage, &options->whose, owner, error);
}

static enum status propose(struct manage *manage, const struct owner *owner, uint64_t kinds,
                           const uint64_t amounts[LIMIT_KINDS], struct error *error)
{
    const struct proto_cmd_limit_put command = {.owner = bytes_of_text(owner->holder),
                                                .model = owner->model,
                                                .kinds = kinds,
                                                .requests = amounts[LIMIT_REQUESTS],
                                                .tokens = amounts[LIMIT_TOKENS],
                                                .streams = amounts[LIMIT_STREAMS]};
    const enum status status = manage_propose(manage, PROTO_CMD_LIMIT_PUT, &command, error);
    return status == STATUS_OK ? manage_tell_routers(manage, error) : status;
}

/* ", 600 requests a minute" */
static void add_phrase(char what[WHAT_BYTES], size_t kind, uint64_t amount, bool is_first)
{
    const size_t length = strlen(what);
    snprintf(what + length, WHAT_BYTES - length, "%s%" PRIu64 " %s", is_first ? "" : ", ", amount, units[kind]);
}

/* Set. */

/* "600/min", or 600 alone. */
static bool read_amount(const char *text, size_t kind, uint64_t *amount)
{
    return (kind == LIMIT_STREAMS ? value_count : value_per_minute)(text, amount) && *amount > 0;
}

static enum status check_set(struct limit_options *options, struct error *error)
{
    bool is_any = false;
    enum status status = owner_check(&options->whose, "limit", false, error);
    for (size_t kind = 0; kind < LIMIT_KINDS && status == STATUS_OK; kind++) {
        const char *text = options->limits[kind];
        is_any = is_any || text != NULL;
        if (text != NULL && !read_amount(text, kind, &options->amounts[kind]))
            status = error_set(error, STATUS_INVALID, "--%s must be a number such as %s, not %s%s", names[kind],
                               kind == LIMIT_STREAMS ? "32" : "600/min or 200k/min", text,
                               strcmp(text, "0") == 0 ? "; `shoal limit remove` removes a limit" : "");
    }
    return status == STATUS_OK && !is_any
               ? error_set(error, STATUS_INVALID, "pass a limit, such as --requests 600/min; see --help")
               : status;
}

static enum status set(struct manage *manage, struct error *error)
{
    const struct limit_options *options = (const void *)manage->options;
    struct owner whose;
    const char *const owner = whose.name;
    char what[WHAT_BYTES] = "";
    uint64_t kinds = 0;
    enum status status = find_owner(manage, &whose, error);
    for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
        if (options->limits[kind] != NULL) {
            add_phrase(what, kind, options->amounts[kind], kinds == 0);
            kinds |= UINT64_C(1) << kind;
        }
    }
    if (status == STATUS_OK && (status = propose(manage, &whose, kinds, options->amounts, error)) == STATUS_OK)
        fprintf(stderr, "%s is limited to %s\n", owner, what);
    return status;
}

static int limit_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        TENANT,
        KEY,
        MODEL,
        LIMIT("requests", LIMIT_REQUESTS, "N/min", "Requests per minute: 600/min"),
        LIMIT("tokens", LIMIT_TOKENS, "N/min", "Tokens per minute, input plus output: 200k/min"),
        LIMIT("streams", LIMIT_STREAMS, "N", "Concurrent responses: 32"),
        MANAGE_DIR,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal limit set --tenant TENANT|--key ID [options]",
        .summary = "Sets rate and concurrency limits for a tenant or a key. Limits that you omit are unchanged.",
        .details = "If several limits apply, all are enforced. Requests over a limit get 429 with\n"
                   "Retry-After.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal limit set --tenant search --requests 600/min --streams 32\n"
                    "  shoal limit set --tenant search --model qwen3-235b --requests 60/min",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    return run(&opts, argc, argv, check_set, set);
}

/* Show. */

struct limit_row {
    char owner[OWNER_BYTES];
    uint64_t limits[LIMIT_KINDS];
    struct bytes holder, model; /* of an allowance */
};

static void add_row(struct limit_row *rows, size_t *count, const struct limit_row *row, const char *wanted)
{
    const bool has_any = (row->limits[LIMIT_REQUESTS] | row->limits[LIMIT_TOKENS] | row->limits[LIMIT_STREAMS]) != 0;
    if (has_any &&
        (wanted[0] == '\0' || strcmp(wanted, row->owner) == 0 || bytes_equal(bytes_of_text(wanted), row->holder)))
        rows[(*count)++] = *row;
}

/* Tenants, keys, then their limits for single models. `rows` has room for all. */
static size_t read_rows(const struct proto_wanted *wanted, const char *owner, struct limit_row *rows)
{
    size_t count = 0;
    struct key_list keys;
    for (size_t i = 0; i < wanted->tenants_count; i++) {
        const struct proto_view_tenant *tenant = &wanted->tenants[i];
        struct limit_row row = {.limits = {tenant->limit_requests, tenant->limit_tokens, tenant->limit_streams}};
        snprintf(row.owner, sizeof(row.owner), "tenant/%.*s", (int)tenant->name.length,
                 (const char *)tenant->name.data);
        add_row(rows, &count, &row, owner);
    }
    key_list_read(wanted, &keys);
    for (size_t i = 0; i < keys.count; i++) {
        const struct proto_view_key *key = keys.items[i].now != NULL ? keys.items[i].now : keys.items[i].former;
        struct limit_row row = {.limits = {key->limit_requests, key->limit_tokens, key->limit_streams}};
        snprintf(row.owner, sizeof(row.owner), "key/%s", keys.items[i].id);
        add_row(rows, &count, &row, owner);
    }
    key_list_free(&keys);
    for (size_t i = 0; i < wanted->allowances_count; i++) {
        const struct proto_view_allowance *one = &wanted->allowances[i];
        struct limit_row row = {.limits = {one->limit_requests, one->limit_tokens, one->limit_streams},
                                .holder = one->owner,
                                .model = one->model};
        (void)allowance_name(one->owner, one->model, row.owner);
        add_row(rows, &count, &row, owner);
    }
    return count;
}

static void show_json(const struct limit_row *rows, size_t count)
{
    struct json_writer *json = json_output_list();
    for (size_t i = 0; i < count; i++) {
        json_output_line(json);
        json_begin_object(json, NULL);
        json_add_optional(json, "owner", bytes_of_text(rows[i].owner));
        json_output_if_any(json, "model", rows[i].model);
        for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
            json_output_nonzero(json, names[kind], rows[i].limits[kind]);
        }
        json_end(json);
    }
    json_output_print(json, stdout);
}

static void show_table(const struct limit_row *rows, size_t count)
{
    struct table *table = table_headed("OWNER|#REQUESTS/MIN|#TOKENS/MIN|#STREAMS");
    for (size_t i = 0; i < count; i++) {
        char texts[LIMIT_KINDS][NUMBER_BYTES];
        for (size_t kind = 0; kind < LIMIT_KINDS; kind++)
            snprintf(texts[kind], NUMBER_BYTES, rows[i].limits[kind] != 0 ? "%" PRIu64 : "-", rows[i].limits[kind]);
        TABLE_ROW(table, rows[i].owner, texts[LIMIT_REQUESTS], texts[LIMIT_TOKENS], texts[LIMIT_STREAMS]);
    }
    table_print(table, stdout);
    table_free(table);
}

static enum status check_show(struct limit_options *options, struct error *error)
{
    return owner_check(&options->whose, "limit", true, error);
}

static enum status show(struct manage *manage, struct error *error)
{
    const struct proto_wanted *wanted;
    struct owner whose;
    const char *const owner = whose.name;
    enum status status = find_owner(manage, &whose, error);
    if (status != STATUS_OK || (status = manage_wanted(manage, &wanted, error)) != STATUS_OK)
        return status;
    struct limit_row *rows =
        mem_new_array(struct limit_row, wanted->tenants_count + wanted->keys_count + wanted->allowances_count + 1);
    const size_t count = read_rows(wanted, owner, rows);
    (manage->options->output == MANAGE_JSON ? show_json : show_table)(rows, count);
    if (count == 0 && manage->options->output != MANAGE_JSON)
        fprintf(stderr, "There is no limit%s%s; to set one: shoal limit set --tenant NAME --requests 600/min\n",
                owner[0] != '\0' ? " for " : "", owner);
    mem_free(rows);
    return STATUS_OK;
}

static int limit_show(int argc, char **argv)
{
    static const struct opts_entry entries[] = {TENANT, KEY, MODEL, MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal limit show [options]",
                                     .summary = "Shows all rate and concurrency limits, or those of a tenant or a key.",
                                     .examples = "  shoal limit show --tenant search",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    return run(&opts, argc, argv, check_show, show);
}

/* Remove. */

static enum status check_remove(struct limit_options *options, struct error *error)
{
    return owner_check(&options->whose, "limit", false, error);
}

static enum status remove_limits(struct manage *manage, struct error *error)
{
    const struct limit_options *options = (const void *)manage->options;
    const bool all =
        !options->removed[LIMIT_REQUESTS] && !options->removed[LIMIT_TOKENS] && !options->removed[LIMIT_STREAMS];
    static const uint64_t none[LIMIT_KINDS];
    const struct proto_wanted *wanted;
    struct owner whose;
    const char *const owner = whose.name;
    char what[WHAT_BYTES];
    uint64_t kinds = 0;
    enum status status = find_owner(manage, &whose, error);
    if (status != STATUS_OK || (status = manage_wanted(manage, &wanted, error)) != STATUS_OK)
        return status;
    struct limit_row *rows =
        mem_new_array(struct limit_row, wanted->tenants_count + wanted->keys_count + wanted->allowances_count + 1);
    const size_t count = read_rows(wanted, owner, rows);
    snprintf(what, sizeof(what), "%s will no longer be limited to ", owner);
    for (size_t kind = 0; kind < LIMIT_KINDS && status == STATUS_OK; kind++) {
        const uint64_t limit = count > 0 && strcmp(rows[0].owner, owner) == 0 ? rows[0].limits[kind] : 0;
        if (limit != 0 && (all || options->removed[kind])) {
            add_phrase(what, kind, limit, kinds == 0);
            kinds |= UINT64_C(1) << kind;
        } else if (options->removed[kind]) {
            status = error_set(error, STATUS_NOT_FOUND, "%s has no limit --%s; `shoal limit show` lists them", owner,
                               names[kind]);
        }
    }
    mem_free(rows);
    if (status == STATUS_OK && kinds == 0)
        status = error_set(error, STATUS_NOT_FOUND, "%s has no limit; `shoal limit show` lists them", owner);
    const size_t length = strlen(what);
    snprintf(what + length, sizeof(what) - length, ".");
    if (status == STATUS_OK)
        status = manage_confirm(manage, what, error);
    if (status == STATUS_OK && (status = propose(manage, &whose, kinds, none, error)) == STATUS_OK)
        fprintf(stderr, "%s\n", what);
    return status;
}

static int limit_remove(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        TENANT,
        KEY,
        MODEL,
        REMOVED("requests", LIMIT_REQUESTS, "Requests per minute"),
        REMOVED("tokens", LIMIT_TOKENS, "Tokens per minute"),
        REMOVED("streams", LIMIT_STREAMS, "Concurrent responses"),
        MANAGE_DIR,
        MANAGE_YES,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {.usage = "shoal limit remove --tenant TENANT|--key ID [options]",
                                     .summary = "Removes the given limits, or all of them if none is given.",
                                     .details = COMMAND_EXIT_CODES,
                                     .examples = "  shoal limit remove --tenant search --requests",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    return run(&opts, argc, argv, check_remove, remove_limits);
}

const struct command limit_commands[] = {
    {"set", "Set rate and concurrency limits", limit_set},
    {"show", "Show limits", limit_show},
    {"remove", "Remove limits", limit_remove},
    {NULL, NULL, NULL},
};
