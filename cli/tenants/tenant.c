/* cli/tenants/tenant: `shoal tenant`: teams that have keys, and caches that no other team can look into. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "base/utc.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "cli/tenants/key_list.h"
#include "cli/tenants/tenant_within.h"
#include "proto/settings.h"
#include "sched/labels.h"

enum { TENANT_NAME_MAX = 64, TTFT_S_MAX = 3600, RECORD_S_MAX = 90 * 86400 };

static int compare_name(const void *name, const void *tenant)
{
    return bytes_compare(*(const struct bytes *)name, ((const struct proto_view_tenant *)tenant)->name);
}

/* For each tenant, in their order, which is by name; to be freed. A key that is being rotated counts once. */
static size_t *count_keys(const struct proto_wanted *wanted)
{
    size_t *counts = mem_new_array(size_t, wanted->tenants_count + 1);
    struct key_list keys;
    key_list_read(wanted, &keys);
    for (size_t i = 0; i < keys.count && wanted->tenants_count > 0; i++) {
        const struct proto_view_tenant *tenant =
            bsearch(&keys.items[i].now->tenant, wanted->tenants, wanted->tenants_count, sizeof(*tenant), compare_name);
        if (tenant != NULL) {
            counts[tenant - wanted->tenants]++;
        }
    }
    key_list_free(&keys);
    return counts;
}

static enum status add(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0];
    uint8_t secret[32];
    crypto_random(secret, sizeof(secret));
    const struct proto_cmd_tenant_put command = {.tenant = {.name = bytes_of_text(name),
                                                            .secret = bytes_of(secret, sizeof(secret)),
                                                            .created_s = clock_wall_us() / 1000000},
                                                 .is_new = true};
    const enum status status = manage_propose(manage, PROTO_CMD_TENANT_PUT, &command, error);
    crypto_wipe(secret, sizeof(secret));
    if (status == STATUS_OK) {
        fprintf(stderr, "tenant %s is added; to create a key: shoal key create --tenant %s\n", name, name);
    }
    return status == STATUS_EXISTS ? error_set(error, status, "tenant %s already exists", name) : status;
}

static int tenant_add(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_DO_TIMEOUT};
    static const struct opts opts = {.usage = "shoal tenant add [options] NAME",
                                     .summary = "Adds a tenant. Create its keys with `shoal key create`.",
                                     .details = COMMAND_EXIT_CODES,
                                     .examples = "  shoal tenant add search",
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
    const enum status status = manage_check_name("tenant", manage.words[0], TENANT_NAME_MAX, &error);
    return status == STATUS_OK ? manage_perform(&manage, add) : command_fail(manage.command, status, &error);
}

struct set_options {
    struct manage_options manage;
    const char *ttft, *record, *within;
    int fallback; /* -1: not given */
    uint64_t ttft_ms, record_s;
};

static enum status set(struct manage *manage, struct error *error)
{
    const struct set_options *options = (const void *)manage->options;
    const char *name = manage->words[0];
    const struct proto_wanted *wanted;
    enum status status = manage_wanted_without_keys(manage, &wanted, error);
    if (status == STATUS_OK && manage_find_tenant(wanted, bytes_of_text(name)) == NULL) {
        return manage_unknown("tenant", name, wanted->tenants, sizeof(wanted->tenants[0]), wanted->tenants_count,
                              error);
    }
    const char *within = options->within != NULL ? options->within : "";
    const struct proto_cmd_tenant_target command = {.name = bytes_of_text(name),
                                                    .sets_ttft = options->ttft != NULL,
                                                    .ttft_ms = options->ttft_ms,
                                                    .sets_fallback = options->fallback >= 0,
                                                    .takes_fallback = options->fallback > 0,
                                                    .sets_record = options->record != NULL,
                                                    .record_s = options->record_s,
                                                    .sets_within = options->within != NULL,
                                                    .within = bytes_of_text(within)};
    if (status != STATUS_OK ||
        (status = manage_propose(manage, PROTO_CMD_TENANT_TARGET, &command, error)) != STATUS_OK) {
        return status;
    }
    status = manage_tell_routers(manage, error);
    if (status == STATUS_OK && within[0] != '\0') {
        fprintf(stderr, "tenant %s stays within %s\n", name, within);
        tenant_within_show(manage, within);
    } else if (status == STATUS_OK) {
        fprintf(stderr, "tenant %s is changed\n", name);
    } else if (within[0] != '\0') {
        fprintf(stderr, "Warning: a router that lacks the change may still serve %s outside %s\n", name, within);
    }
    return status;
}

static enum status read_target(struct set_options *options, struct error *error)
{
    double seconds = 0;
    if (options->ttft == NULL && options->fallback < 0 && options->record == NULL && options->within == NULL) {
        return error_set(error, STATUS_INVALID, "nothing to change: give --ttft, --fallback, --record or --within");
    }
    const char *fault =
        options->within != NULL && options->within[0] != '\0' ? labels_fault(bytes_of_text(options->within)) : NULL;
    if (fault != NULL) {
        return error_set(error, STATUS_INVALID,
                         "--within must be one label, such as region=eu, or '' for anywhere; not '%s'",
                         options->within);
    }
    if (options->record != NULL && strcmp(options->record, "off") != 0 &&
        (!value_duration(options->record, VALUE_SECOND_US, &options->record_s) || options->record_s > RECORD_S_MAX)) {
        return error_set(error, STATUS_INVALID,
                         "--record must be how long prompts are kept, such as 7d and at most 90d, or off; not '%s'",
                         options->record);
    }
    if (options->ttft != NULL && options->ttft[0] != '\0' &&
        (!value_seconds(options->ttft, &seconds) || seconds < 0.001 || seconds > TTFT_S_MAX)) {
        return error_set(error, STATUS_INVALID,
                         "--ttft must be a time from 1ms to 1h, such as 500ms, or '' for none; not '%s'",
                         options->ttft);
    }
    options->ttft_ms = (uint64_t)lround(seconds * 1000);
    return STATUS_OK;
}

static int tenant_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"ttft", 0, OPTS_TEXT, offsetof(struct set_options, ttft), NULL, 0, 0, NULL, "TIME",
         "Target for the time to first token, in place of each model's own; '' removes it"},
        {"fallback", 0, OPTS_CHOICE, offsetof(struct set_options, fallback), NULL, 0, 0, "off|on", "HOW",
         "Let a model's fallback answer the requests that would miss the target"},
        {"record", 0, OPTS_TEXT, offsetof(struct set_options, record), NULL, 0, 0, NULL, "TIME",
         "Keep the tenant's prompts on the routers' disks for this long, for `shoal distill`; off deletes them"},
        {"within", 0, OPTS_TEXT, offsetof(struct set_options, within), NULL, 0, 0, NULL, "KEY=VALUE",
         "Serve the tenant only on nodes and routers with this label, such as region=eu; '' lifts the rule"},
        MANAGE_DIR,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal tenant set [options] NAME",
        .summary = "Changes a tenant's TTFT target, fallback, recording and region.",
        .details =
            "Routers pick a replica that meets the target. Under load they shed the requests that would miss it,\n"
            "except at the priority tier. Late requests make a model with a range of replicas grow.\n"
            "\n"
            "With --within, the tenant gets 503 wherever only a node or router outside could answer. Its running\n"
            "requests move inside. The rule holds on every router once this command exits with status 0.\n"
            "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal tenant set search --ttft 500ms --fallback on\n"
                    "  shoal tenant set support --record 7d\n"
                    "  shoal tenant set clinic --within region=eu",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct set_options options = {.fallback = -1};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    const enum status status = read_target(&options, &error);
    return status == STATUS_OK ? manage_perform(&manage, set) : command_fail(manage.command, status, &error);
}

static void show_json(const struct proto_wanted *wanted, const size_t *counts, struct json_writer *json)
{
    for (size_t i = 0; i < wanted->tenants_count; i++) {
        json_output_line(json);
        json_begin_object(json, NULL);
        json_add_optional(json, "name", wanted->tenants[i].name);
        json_add_count(json, "keys", counts[i]);
        json_add_time(json, "created", wanted->tenants[i].created_s);
        if (wanted->tenants[i].ttft_ms > 0) {
            json_add_count(json, "ttft_ms", wanted->tenants[i].ttft_ms);
        }
        if (wanted->tenants[i].record_s > 0) {
            json_add_count(json, "record_s", wanted->tenants[i].record_s);
        }
        json_output_if_any(json, "within", wanted->tenants[i].within);
        if (wanted->tenants[i].takes_fallback) {
            json_add_bool(json, "fallback", true);
        }
        json_end(json);
    }
    json_output_print(json, stdout);
}

static void show_table(const struct proto_wanted *wanted, const size_t *counts)
{
    bool has_targets = false, has_recording = false, has_regions = false;
    for (size_t i = 0; i < wanted->tenants_count; i++) {
        has_targets |= wanted->tenants[i].ttft_ms > 0 || wanted->tenants[i].takes_fallback;
        has_recording |= wanted->tenants[i].record_s > 0;
        has_regions |= wanted->tenants[i].within.length > 0;
    }
    struct table *table = table_new(has_regions ? 7 : has_recording ? 6 : has_targets ? 5 : 3);
    const char *const head[] = {"TENANT", "KEYS", "CREATED", "TTFT", "FALLBACK", "RECORD", "WITHIN"};
    table->is_number[1] = true;
    table_add(table, head);
    for (size_t i = 0; i < wanted->tenants_count; i++) {
        const struct proto_view_tenant *tenant = &wanted->tenants[i];
        char name[TENANT_NAME_MAX + 1], keys[24], ttft[24], record[32], within[LABEL_BYTES] = "-",
                                                                        created[UTC_BYTES] = "-";
        snprintf(name, sizeof(name), "%.*s", (int)tenant->name.length, (const char *)tenant->name.data);
        snprintf(keys, sizeof(keys), "%zu", counts[i]);
        snprintf(ttft, sizeof(ttft), "%" PRIu64 "ms", tenant->ttft_ms);
        if (tenant->within.length > 0) {
            snprintf(within, sizeof(within), "%.*s", (int)tenant->within.length, (const char *)tenant->within.data);
        }
        const char *const cells[] = {name,
                                     keys,
                                     tenant->created_s != 0 ? utc_text(tenant->created_s, created) : created,
                                     tenant->ttft_ms > 0 ? ttft : "-",
                                     tenant->takes_fallback ? "on" : "off",
                                     tenant->record_s > 0 ? amounts_duration(tenant->record_s * 1000, record) : "off",
                                     within};
        table_add(table, cells);
    }
    table_print(table, stdout);
    table_free(table);
}

static void show_keys(const struct proto_wanted *wanted, struct bytes tenant)
{
    struct key_list keys;
    key_list_read(wanted, &keys);
    key_list_keep_tenant(&keys, tenant);
    if (keys.count > 0) {
        putchar('\n');
        key_list_show(&keys, false);
    }
    key_list_free(&keys);
}

/* All, or the one that is named. */
static enum status list_tenants(struct manage *manage, struct error *error)
{
    const struct proto_wanted *wanted;
    const enum status status = manage_wanted(manage, &wanted, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct proto_wanted shown = *wanted;
    const bool is_one = manage->words_count > 0;
    if (is_one) {
        const struct proto_view_tenant *tenant = manage_find_tenant(wanted, bytes_of_text(manage->words[0]));
        if (tenant == NULL) {
            return manage_unknown("tenant", manage->words[0], wanted->tenants, sizeof(*tenant), wanted->tenants_count,
                                  error);
        }
        shown.tenants += tenant - wanted->tenants;
        shown.tenants_count = 1;
    }
    size_t *counts = count_keys(&shown);
    if (manage->options->output == MANAGE_JSON) {
        show_json(&shown, counts, is_one ? json_output_new(JSON_SPACED) : json_output_list());
    } else {
        show_table(&shown, counts);
        if (is_one) {
            show_keys(wanted, shown.tenants->name);
        }
    }
    mem_free(counts);
    return STATUS_OK;
}

static int tenant_show(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal tenant show [options] NAME",
        .summary = "Shows a tenant's settings and keys.",
        .details = "For its limits and budgets, give --tenant to `shoal limit show` and `shoal budget show`.",
        .examples = "  shoal tenant show search",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, list_tenants);
}

static int tenant_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal tenant ls [options]",
                                     .summary = "Lists the tenants, and how many keys each has.",
                                     .examples = "  shoal tenant ls",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, list_tenants);
}

static enum status remove_tenant(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0];
    const struct proto_wanted *wanted;
    char what_goes[256];
    enum status status = manage_wanted(manage, &wanted, error);
    if (status != STATUS_OK) {
        return status;
    }
    if (manage_find_tenant(wanted, bytes_of_text(name)) == NULL) {
        return manage_unknown("tenant", name, wanted->tenants, sizeof(wanted->tenants[0]), wanted->tenants_count,
                              error);
    }
    if ((status = settings_check_owner(wanted->models, wanted->models_count, bytes_of_text(name), error)) !=
        STATUS_OK) {
        return status;
    }
    size_t *counts = count_keys(wanted);
    const size_t keys = counts[manage_find_tenant(wanted, bytes_of_text(name)) - wanted->tenants];
    mem_free(counts);
    snprintf(what_goes, sizeof(what_goes),
             "Tenant %s will be removed with its %zu key%s: requests that use %s will get 401.", name, keys,
             keys == 1 ? "" : "s", keys == 1 ? "it" : "them");
    status = manage_confirm(manage, what_goes, error);
    const struct proto_cmd_tenant_remove command = {.name = bytes_of_text(name)};
    if (status == STATUS_OK) {
        status = manage_propose(manage, PROTO_CMD_TENANT_REMOVE, &command, error);
    }
    if (status == STATUS_OK && (status = manage_tell_routers(manage, error)) == STATUS_OK) {
        fprintf(stderr, "tenant %s is removed\n", name);
    }
    return status;
}

static int tenant_remove(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_YES, MANAGE_TOLD_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal tenant remove [options] NAME",
        .summary = "Removes a tenant and all its keys, and waits until every router rejects them.",
        .details = COMMAND_EXIT_CODES,
        .examples = "  shoal tenant remove search --yes",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, remove_tenant);
}

const struct command tenant_commands[] = {
    {"add", "Add a tenant", tenant_add},
    {"ls", "List tenants", tenant_ls},
    {"show", "Show a tenant and its keys", tenant_show},
    {"set", "Change a tenant's TTFT target, fallback, recording and region", tenant_set},
    {"remove", "Remove a tenant and its keys", tenant_remove},
    {NULL, NULL, NULL},
};
