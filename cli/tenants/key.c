/* cli/tenants/key: `shoal key`: API keys of tenants.
 *
 * A key is 256 random bits, drawn here and printed once; the coordinators keep its hash. People call it by its id, which
 * stays when the key itself is replaced. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/input/value.h"
#include "base/os/terminal.h"
#include "base/utc.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/tenants/key_list.h"
#include "proto/settings.h"

enum { LABEL_MAX = 64, KEY_MODELS_MAX = 256, NAME_BYTES = 97, KEY_TYPED_MIN = 32, KEY_TYPED_MAX = 256 };

#define KEY_TIERS     "default|flex|priority" /* in the order of enum proto_tier */
#define KEY_TIER_HELP "Service tier under load: priority goes first; flex goes last and is shed first"

struct key_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *tenant, *label, *models, *expires, *overlap;
    int tier;  /* enum proto_tier */
    int scope; /* enum proto_key_scope */
};

/* Alone on standard output, for KEY=$(…), and at once: it can't be shown again. */
static void print_key(const char *key, const char *id, const struct key_options *options)
{
    if (options->manage.output == MANAGE_JSON) {
        /* lint: allow own-json: both are plain ASCII, and a writer would keep a copy of the secret */
        printf("{\"id\": \"%s\", \"key\": \"%s\"}\n", id, key);
    } else {
        puts(key);
    }
    (void)fflush(stdout);
}

static enum status take_time(const char *option, const char *text, uint64_t *seconds, struct error *error)
{
    return text == NULL || value_duration(text, VALUE_SECOND_US, seconds)
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "%s must be a duration with a unit, such as 90d, 24h or 30m, not %s",
                           option, text);
}

/* A duration from now, or a time as in the fleet file. A bare 0 is refused: it might be meant as "never". */
static enum status take_expiry(const char *text, uint64_t now_s, uint64_t *expires_s, struct error *error)
{
    if (strcmp(text, "0") != 0 && value_duration(text, VALUE_SECOND_US, expires_s)) {
        *expires_s += now_s;
        return STATUS_OK;
    }
    if (!value_instant(text, expires_s)) {
        return error_set(error, STATUS_INVALID,
                         "--expires must be a duration with a unit, such as 90d, 24h or 30m, or a time such as "
                         "2027-03-01 or 2027-03-01T09:30:00Z, not %s",
                         text);
    }
    return *expires_s > now_s ? STATUS_OK : error_set(error, STATUS_INVALID, "--expires %s is in the past", text);
}

/* "a,b" as names, which point into the text. A model that isn't there is a slip. */
static enum status take_models(const char *text, const struct proto_wanted *wanted, struct proto_name *models,
                               size_t *count, struct error *error)
{
    for (const char *at = text; at != NULL && *at != '\0';) {
        const size_t length = strcspn(at, ",");
        if (*count == KEY_MODELS_MAX) {
            return error_set(error, STATUS_LIMIT, "--models may list at most %d", KEY_MODELS_MAX);
        }
        models[*count].name = bytes_of(at, length);
        bool is_known = manage_find_model(wanted, models[*count].name) != NULL;
        for (size_t i = 0; i < wanted->models_count && !is_known; i++) {
            is_known =
                settings_names_have(wanted->models[i].aliases, wanted->models[i].aliases_count, models[*count].name);
        }
        if (!is_known) {
            char name[NAME_BYTES];
            snprintf(name, sizeof(name), "%.*s", (int)length, at);
            return manage_unknown("model", name, wanted->models, sizeof(wanted->models[0]), wanted->models_count,
                                  error);
        }
        (*count)++;
        at += length + (at[length] == ',');
    }
    return text != NULL && *count == 0 ? error_set(error, STATUS_INVALID, "--models is empty") : STATUS_OK;
}

static enum status check_tenant(const char *name, const struct proto_wanted *wanted, struct error *error)
{
    if (manage_find_tenant(wanted, bytes_of_text(name)) != NULL) {
        return STATUS_OK;
    }
    return manage_unknown("tenant", name, wanted->tenants, sizeof(wanted->tenants[0]), wanted->tenants_count, error);
}

static enum status create(struct manage *manage, struct error *error)
{
    const struct key_options *options = (const void *)manage->options;
    const struct proto_wanted *wanted;
    struct proto_name models[KEY_MODELS_MAX];
    const uint64_t now_s = clock_wall_us() / 1000000;
    char key[KEY_SECRET_BYTES], id[KEY_ID_BYTES];
    uint8_t hash[CRYPTO_HASH_BYTES];
    struct proto_cmd_key_put command = {.key = {.tenant = bytes_of_text(options->tenant),
                                                .label = bytes_of_text(options->label != NULL ? options->label : ""),
                                                .models = models,
                                                .created_s = now_s,
                                                .tier = (uint64_t)options->tier,
                                                .scope = (uint64_t)options->scope},
                                        .is_new = true};
    enum status status =
        options->expires != NULL ? take_expiry(options->expires, now_s, &command.key.expires_s, error) : STATUS_OK;
    if (status == STATUS_OK && command.key.label.length > LABEL_MAX) {
        status = error_set(error, STATUS_INVALID, "--label may have at most %d bytes", LABEL_MAX);
    }
    if (status != STATUS_OK || (status = manage_wanted_without_keys(manage, &wanted, error)) != STATUS_OK ||
        (status = take_models(options->models, wanted, models, &command.key.models_count, error)) != STATUS_OK ||
        (status = check_tenant(options->tenant, wanted, error)) != STATUS_OK) {
        return status;
    }
    key_secret_draw(key);
    key_secret_hash(key, hash);
    key_secret_id(hash, id);
    command.key.hash = bytes_of(hash, sizeof(hash));
    command.key.id = bytes_of_text(id);
    status = manage_propose(manage, PROTO_CMD_KEY_PUT, &command, error);
    if (status == STATUS_OK) {
        fprintf(stderr, "key %s of tenant %s, shown once:\n", id, options->tenant);
        print_key(key, id, options);
        status = manage_tell_routers(manage, error);
    }
    crypto_wipe(key, sizeof(key));
    return status;
}

static int key_create(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"tenant", 't', OPTS_TEXT, offsetof(struct key_options, tenant), NULL, 0, 0, NULL, "TENANT",
         "Tenant that owns the key"},
        {"label", 'l', OPTS_TEXT, offsetof(struct key_options, label), NULL, 0, 0, NULL, "TEXT",
         "Description, shown by `shoal key ls`"},
        {"models", 'm', OPTS_TEXT, offsetof(struct key_options, models), NULL, 0, 0, NULL, "NAME,NAME",
         "Models or aliases that the key may use and see (default: all)"},
        {"expires", 0, OPTS_TEXT, offsetof(struct key_options, expires), NULL, 0, 0, NULL, "TIME",
         "How long the key is valid, or until when: 90d, 12h, 2027-03-01 (default: until it is revoked)"},
        {"tier", 0, OPTS_CHOICE, offsetof(struct key_options, tier), "default", 0, 0, KEY_TIERS, "TIER", KEY_TIER_HELP},
        {"scope", 0, OPTS_CHOICE, offsetof(struct key_options, scope), "models", 0, 0, "models|view", "SCOPE",
         "view: the key also sees the whole fleet in the web console"},
        MANAGE_DIR,
        {"output", 'o', OPTS_CHOICE, offsetof(struct manage_options, output), "table", 0, 0, "table|json", "FORMAT",
         "Output format: the key alone, or an object with id and key"},
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal key create --tenant TENANT [options]",
        .summary = "Creates an API key and prints it. It is shown only once; the cluster stores its hash.",
        .details = COMMAND_EXIT_CODES,
        .examples = "  shoal key create --tenant search --label ci --expires 90d\n"
                    "  shoal key create --tenant platform --label console --scope view",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .needed = 1};
    struct key_options options = {0};
    return manage_run(&opts, argc, argv, &options, create);
}

static enum status list_keys(struct manage *manage, struct error *error)
{
    const struct key_options *options = (const void *)manage->options;
    const struct proto_wanted *wanted;
    enum status status = manage_wanted(manage, &wanted, error);
    if (status == STATUS_OK && options->tenant != NULL) {
        status = check_tenant(options->tenant, wanted, error);
    }
    if (status == STATUS_OK) {
        struct key_list list;
        key_list_read(wanted, &list);
        if (options->tenant != NULL) {
            key_list_keep_tenant(&list, bytes_of_text(options->tenant));
        }
        key_list_show(&list, manage->options->output == MANAGE_JSON);
        key_list_free(&list);
    }
    return status;
}

static int key_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"tenant", 't', OPTS_TEXT, offsetof(struct key_options, tenant), NULL, 0, 0, NULL, "TENANT",
         "List only this tenant's keys"},
        MANAGE_DIR,
        MANAGE_OUTPUT,
        MANAGE_ASK_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal key ls [options]",
        .summary = "Lists the API keys' ids, tenants and labels. The keys themselves can't be shown.",
        .examples = "  shoal key ls\n  shoal key ls --tenant search",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct key_options options = {0};
    return manage_run(&opts, argc, argv, &options, list_keys);
}

/* "Key 1f2e… (ci) of tenant search": what is about to change. */
static enum status find_key(struct manage *manage, const char *id_or_key, char id[KEY_ID_BYTES], char *what,
                            size_t what_size, uint64_t *expires_s, struct error *error)
{
    const struct proto_wanted *wanted;
    struct key_list list;
    const enum status status = manage_wanted(manage, &wanted, error);
    if (status != STATUS_OK) {
        return status;
    }
    key_list_read(wanted, &list);
    const struct key_item *item = NULL;
    const enum status found = key_list_resolve(&list, id_or_key, &item, error);
    if (found == STATUS_OK) {
        const struct bytes label = item->now->label, tenant = item->now->tenant;
        snprintf(id, KEY_ID_BYTES, "%s", item->id);
        snprintf(what, what_size, "Key %s%s%.*s%s of tenant %.*s", id, label.length > 0 ? " (" : "", (int)label.length,
                 (const char *)label.data, label.length > 0 ? ")" : "", (int)tenant.length, (const char *)tenant.data);
        terminal_clean_line(what);
        *expires_s = item->now->expires_s;
    }
    key_list_free(&list);
    return found;
}

static enum status rotate(struct manage *manage, struct error *error)
{
    const struct key_options *options = (const void *)manage->options;
    char key[KEY_SECRET_BYTES], id[KEY_ID_BYTES], what[256], what_goes[320], until[UTC_BYTES];
    uint8_t hash[CRYPTO_HASH_BYTES];
    uint64_t overlap_s = 0, expires_s = 0;
    enum status status = take_time("--overlap", options->overlap, &overlap_s, error);
    if (status == STATUS_OK) {
        status = find_key(manage, manage->words[0], id, what, sizeof(what), &expires_s, error);
    }
    if (status == STATUS_OK && overlap_s == 0) {
        snprintf(what_goes, sizeof(what_goes), "%s will be replaced at once: the current key will get 401.", what);
        status = manage_confirm(manage, what_goes, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    const uint64_t end_s =
        overlap_s > 0 ? MIN_OF(clock_wall_us() / 1000000 + overlap_s, expires_s != 0 ? expires_s : UINT64_MAX) : 0;
    key_secret_draw(key);
    key_secret_hash(key, hash);
    const struct proto_cmd_key_rotate command = {
        .id = bytes_of_text(id), .hash = bytes_of(hash, sizeof(hash)), .overlap_end_s = end_s};
    status = manage_propose(manage, PROTO_CMD_KEY_ROTATE, &command, error);
    if (status == STATUS_OK) {
        fprintf(stderr, "%s is rotated; the previous key %s%s. The new one, shown once:\n", what,
                end_s > 0 ? "is valid until " : "is no longer valid", end_s > 0 ? utc_text(end_s, until) : "");
        print_key(key, id, options);
        if (expires_s != 0 && expires_s == end_s) {
            fprintf(stderr, "The new one expires then, too; to extend it: shoal key set %s --expires 90d\n", id);
        }
        status = manage_tell_routers(manage, error);
    }
    crypto_wipe(key, sizeof(key));
    return status;
}

static int key_rotate(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"overlap", 0, OPTS_TEXT, offsetof(struct key_options, overlap), "24h", 0, 0, NULL, "TIME",
         "How long the current key stays valid; 0s revokes it at once"},
        MANAGE_DIR,
        {"output", 'o', OPTS_CHOICE, offsetof(struct manage_options, output), "table", 0, 0, "table|json", "FORMAT",
         "Output format: the key alone, or an object with id and key"},
        MANAGE_YES,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal key rotate [options] ID",
        .summary = "Replaces an API key with a new one and prints it. The id, tenant, models and expiry stay the same.",
        .details = COMMAND_EXIT_CODES,
        .examples = "  shoal key rotate 9f2c41d07ab3",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct key_options options = {0};
    return manage_run(&opts, argc, argv, &options, rotate);
}

static bool has_details(const struct key_options *options)
{
    return options->label != NULL || options->models != NULL || options->expires != NULL;
}

static enum status set_details(struct manage *manage, const char *id, struct error *error)
{
    const struct key_options *options = (const void *)manage->options;
    const struct proto_wanted *wanted;
    struct proto_name models[KEY_MODELS_MAX];
    struct proto_cmd_key_set command = {
        .id = bytes_of_text(id),
        .key = {.label = bytes_of_text(options->label != NULL ? options->label : ""), .models = models},
        .sets_label = options->label != NULL,
        .sets_models = options->models != NULL,
        .sets_expiry = options->expires != NULL};
    if (command.key.label.length > LABEL_MAX) {
        return error_set(error, STATUS_INVALID, "--label may have at most %d bytes", LABEL_MAX);
    }
    enum status status = manage_wanted_without_keys(manage, &wanted, error);
    if (status == STATUS_OK && options->models != NULL && strcmp(options->models, "*") != 0) {
        status = take_models(options->models, wanted, models, &command.key.models_count, error);
    }
    if (status == STATUS_OK && options->expires != NULL && strcmp(options->expires, "never") != 0) {
        status = take_expiry(options->expires, clock_wall_us() / 1000000, &command.key.expires_s, error);
    }
    return status == STATUS_OK ? manage_propose(manage, PROTO_CMD_KEY_SET, &command, error) : status;
}

static enum status set_key(struct manage *manage, struct error *error)
{
    const struct key_options *options = (const void *)manage->options;
    char id[KEY_ID_BYTES] = "", what[256];
    enum status status = find_key(manage, manage->words[0], id, what, sizeof(what), &(uint64_t){0}, error);
    const struct proto_cmd_key_scope scope = {.id = bytes_of_text(id), .scope = (uint64_t)options->scope};
    const struct proto_cmd_key_tier tier = {.id = bytes_of_text(id), .tier = (uint64_t)options->tier};
    if (status == STATUS_OK && has_details(options)) {
        status = set_details(manage, id, error);
    }
    if (status == STATUS_OK && options->scope >= 0) {
        status = manage_propose(manage, PROTO_CMD_KEY_SCOPE, &scope, error);
    }
    if (status == STATUS_OK && options->tier >= 0) {
        status = manage_propose(manage, PROTO_CMD_KEY_TIER, &tier, error);
    }
    if (status == STATUS_OK && (status = manage_tell_routers(manage, error)) == STATUS_OK) {
        fprintf(stderr, "%s is changed\n", what);
    }
    return status;
}

static int key_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"label", 'l', OPTS_TEXT, offsetof(struct key_options, label), NULL, 0, 0, NULL, "TEXT",
         "Description, shown by `shoal key ls`"},
        {"models", 'm', OPTS_TEXT, offsetof(struct key_options, models), NULL, 0, 0, NULL, "NAME,NAME",
         "Models or aliases that the key may use and see; '*' for all"},
        {"expires", 0, OPTS_TEXT, offsetof(struct key_options, expires), NULL, 0, 0, NULL, "TIME",
         "How long the key is valid from now, or until when: 90d, 2027-03-01, never"},
        {"tier", 0, OPTS_CHOICE, offsetof(struct key_options, tier), NULL, 0, 0, KEY_TIERS, "TIER", KEY_TIER_HELP},
        {"scope", 0, OPTS_CHOICE, offsetof(struct key_options, scope), NULL, 0, 0, "models|view", "SCOPE",
         "With view, the key also sees the whole fleet in the web console"},
        MANAGE_DIR,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {.usage = "shoal key set [options] ID",
                                     .summary = "Changes a key's label, models, expiry, service tier or scope.",
                                     .details = COMMAND_EXIT_CODES,
                                     .examples = "  shoal key set --tier priority 9f2c41d07ab3\n"
                                                 "  shoal key set --models chat --expires 90d 9f2c41d07ab3",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct key_options options = {.tier = -1, .scope = -1};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (options.tier < 0 && options.scope < 0 && !has_details(&options)) {
        (void)error_set(&error, STATUS_INVALID, "--label, --models, --expires, --tier or --scope is required");
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, set_key);
}

static enum status revoke_key(struct manage *manage, struct error *error)
{
    char id[KEY_ID_BYTES], what[256], what_goes[320];
    enum status status = find_key(manage, manage->words[0], id, what, sizeof(what), &(uint64_t){0}, error);
    if (status == STATUS_OK) {
        snprintf(what_goes, sizeof(what_goes), "%s will be permanently revoked: requests with it will get 401.", what);
        status = manage_confirm(manage, what_goes, error);
    }
    const struct proto_cmd_key_revoke command = {.id = bytes_of_text(id)};
    if (status == STATUS_OK) {
        status = manage_propose(manage, PROTO_CMD_KEY_REVOKE, &command, error);
    }
    if (status == STATUS_OK && (status = manage_tell_routers(manage, error)) == STATUS_OK) {
        fprintf(stderr, "%s is revoked\n", what);
    }
    return status;
}

static int key_revoke(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_YES, MANAGE_TOLD_TIMEOUT};
    static const struct opts opts = {.usage = "shoal key revoke [options] ID",
                                     .summary = "Revokes an API key, and waits until every router rejects it.",
                                     .details = "ID is the id from `shoal key ls`, a label that only one key has, or "
                                                "the key itself.\n\n" COMMAND_EXIT_CODES,
                                     .examples = "  shoal key revoke 9f2c41d07ab3 --yes",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, revoke_key);
}

static enum status unblock_key(struct manage *manage, struct error *error)
{
    char id[KEY_ID_BYTES] = "", what[256];
    enum status status = find_key(manage, manage->words[0], id, what, sizeof(what), &(uint64_t){0}, error);
    const struct proto_cmd_key_unblock command = {.id = bytes_of_text(id)};
    if (status == STATUS_OK && (status = manage_propose(manage, PROTO_CMD_KEY_UNBLOCK, &command, error)) == STATUS_OK) {
        fprintf(stderr, "%s is not blocked now; routers follow within a second\n", what);
    }
    return status;
}

static int key_unblock(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_DO_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal key unblock [options] ID",
        .summary = "Lifts the block of a key whose requests have crashed a model's replicas.",
        .details =
            "`shoal status` lists blocked keys. The requests themselves stay quarantined.\n\n" COMMAND_EXIT_CODES,
        .examples = "  shoal key unblock 9f2c41d07ab3",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, unblock_key);
}

/* ---- hash: for files that shall hold no secret ------------------------------------------------------------------- */

static int key_hash(int argc, char **argv)
{
    static const struct opts opts = {
        .usage = "shoal key hash < KEY",
        .summary = "Prints the hash of an externally generated key, for use in a fleet file.",
        .details = "The key is read from standard input: one line of at least 32 random characters.\n"
                   "`shoal apply` then enables it, and reading the file does not reveal it.",
        .examples = "  shoal key hash < key.txt"};
    char key[KEY_TYPED_MAX + 2] = "", hex[2 * CRYPTO_HASH_BYTES + 1], **words;
    uint8_t hash[CRYPTO_HASH_BYTES];
    size_t words_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, NULL, &words, &words_count, &exit_code)) {
        return exit_code;
    }
    if (fgets(key, sizeof(key), stdin) == NULL) {
        key[0] = '\0';
    }
    key[strcspn(key, "\r\n")] = '\0';
    const size_t length = strlen(key);
    if (crypto_init() != STATUS_OK) {
        fprintf(stderr, "shoal key hash: libsodium can't be initialised\n");
        return EXIT_FAILED;
    }
    if (length < KEY_TYPED_MIN || length > KEY_TYPED_MAX) {
        fprintf(stderr,
                "shoal key hash: a key must have %d to %d characters, so that it can't be guessed; this one has %zu\n",
                KEY_TYPED_MIN, KEY_TYPED_MAX, length);
        return EXIT_FAILED;
    }
    key_secret_hash(key, hash);
    crypto_hex(hex, hash, sizeof(hash));
    crypto_wipe(key, sizeof(key));
    puts(hex);
    return EXIT_OK;
}

const struct command key_commands[] = {
    {"create", "Create an API key for a tenant", key_create},
    {"ls", "List API keys, without their secrets", key_ls},
    {"set", "Change a key's settings", key_set},
    {"rotate", "Replace a key with a new one", key_rotate},
    {"revoke", "Revoke a key", key_revoke},
    {"unblock", "Unblock a key that crashed replicas", key_unblock},
    {"hash", "Hash an externally generated key", key_hash},
    {NULL, NULL, NULL},
};
