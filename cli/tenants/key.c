/* cli/tenants/key: `shoal key`: API keys of tenants.
 *
 * A key is 256 random bits, drawn here and printed once; the coordinators keep its hash. People call it by its id, which
 * stays when the key itself is replaced. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/common/times.h"
#include "cli/tenants/key_list.h"

enum { LABEL_MAX = 64, KEY_MODELS_MAX = 256, NAME_BYTES = 97, KEY_TYPED_MIN = 32, KEY_TYPED_MAX = 256 };

#define KEY_TIERS     "default|flex|priority" /* in the order of enum proto_tier */
#define KEY_TIER_HELP "when replicas are busy: priority goes first, flex last and is the first to be refused"

struct key_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *tenant, *label, *models, *expires, *overlap;
    int tier; /* enum proto_tier */
};

/* Alone on standard output, for KEY=$(…), and at once: it can't be shown again. */
static void print_key(const char *key, const char *id, const struct key_options *options)
{
    if (options->manage.output == MANAGE_JSON) {
        printf("{\"id\": \"%s\", \"key\": \"%s\"}\n", id, key);
    } else {
        puts(key);
    }
    (void)fflush(stdout);
}

static enum status take_time(const char *option, const char *text, uint64_t *seconds, struct error *error)
{
    return text == NULL || times_parse_length(text, seconds)
               ? STATUS_OK
               : error_set(error, STATUS_INVALID,
                           "%s is a length of time with its unit, such as 90d, 24h or 30m, not %s", option, text);
}

static bool has_model(const struct proto_wanted *wanted, struct bytes name)
{
    for (size_t i = 0; i < wanted->models_count; i++) {
        if (bytes_equal(wanted->models[i].name, name)) {
            return true;
        }
    }
    return false;
}

/* "a,b" as names, which point into the text. A model that isn't there is a slip. */
static enum status take_models(const char *text, const struct proto_wanted *wanted, struct proto_name *models,
                               size_t *count, struct error *error)
{
    for (const char *at = text; at != NULL && *at != '\0';) {
        const size_t length = strcspn(at, ",");
        if (*count == KEY_MODELS_MAX) {
            return error_set(error, STATUS_LIMIT, "--models names %d at most", KEY_MODELS_MAX);
        }
        models[*count].name = bytes_of(at, length);
        if (!has_model(wanted, models[*count].name)) {
            char name[NAME_BYTES];
            snprintf(name, sizeof(name), "%.*s", (int)length, at);
            return manage_unknown("model", name, wanted->models, sizeof(wanted->models[0]), wanted->models_count,
                                  error);
        }
        (*count)++;
        at += length + (at[length] == ',');
    }
    return text != NULL && *count == 0 ? error_set(error, STATUS_INVALID, "--models names none") : STATUS_OK;
}

static enum status create(struct manage *manage, struct error *error)
{
    const struct key_options *options = (const void *)manage->options;
    const struct proto_wanted *wanted;
    struct proto_name models[KEY_MODELS_MAX];
    const uint64_t now_s = clock_wall_us() / 1000000;
    uint64_t length_s = 0;
    char key[KEY_SECRET_BYTES], id[KEY_ID_BYTES];
    uint8_t hash[CRYPTO_HASH_BYTES];
    struct proto_cmd_key_put command = {.key = {.tenant = bytes_of_text(options->tenant),
                                                .label = bytes_of_text(options->label != NULL ? options->label : ""),
                                                .models = models,
                                                .created_s = now_s,
                                                .tier = (uint64_t)options->tier},
                                        .is_new = true};
    enum status status = take_time("--expires", options->expires, &length_s, error);
    if (status == STATUS_OK && command.key.label.length > LABEL_MAX) {
        status = error_set(error, STATUS_INVALID, "--label has at most %d bytes", LABEL_MAX);
    }
    if (status != STATUS_OK || (status = manage_wanted(manage, &wanted, error)) != STATUS_OK ||
        (status = take_models(options->models, wanted, models, &command.key.models_count, error)) != STATUS_OK) {
        return status;
    }
    bool has_tenant = false;
    for (size_t i = 0; i < wanted->tenants_count; i++) {
        has_tenant = has_tenant || bytes_equal(wanted->tenants[i].name, command.key.tenant);
    }
    if (!has_tenant) {
        return manage_unknown("tenant", options->tenant, wanted->tenants, sizeof(wanted->tenants[0]),
                              wanted->tenants_count, error);
    }
    key_secret_draw(key);
    key_secret_hash(key, hash);
    key_secret_id(hash, id);
    command.key.hash = bytes_of(hash, sizeof(hash));
    command.key.id = bytes_of_text(id);
    command.key.expires_s = options->expires != NULL ? now_s + length_s : 0;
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
        {"tenant", 't', OPTS_TEXT, offsetof(struct key_options, tenant), NULL, 0, 0, NULL, "TENANT", "whose key it is"},
        {"label", 'l', OPTS_TEXT, offsetof(struct key_options, label), NULL, 0, 0, NULL, "TEXT",
         "what it is for, as `shoal key ls` shows it"},
        {"models", 'm', OPTS_TEXT, offsetof(struct key_options, models), NULL, 0, 0, NULL, "NAME,NAME",
         "the only models that it may use and see (default: all)"},
        {"expires", 0, OPTS_TEXT, offsetof(struct key_options, expires), NULL, 0, 0, NULL, "TIME",
         "how long it holds: 90d, 12h, 30m (default: until it is revoked)"},
        {"tier", 0, OPTS_CHOICE, offsetof(struct key_options, tier), "default", 0, 0, KEY_TIERS, "TIER", KEY_TIER_HELP},
        MANAGE_DIR,
        {"output", 'o', OPTS_CHOICE, offsetof(struct manage_options, output), "table", 0, 0, "table|json", "FORMAT",
         "the key alone, or an object with id and key"},
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {.usage = "shoal key create --tenant TENANT [options]",
                                     .summary = "Makes an API key and prints it. It is shown this once; the cluster "
                                                "keeps its hash.",
                                     .details = COMMAND_EXIT_CODES,
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .needed = 1};
    struct key_options options = {0};
    return manage_run(&opts, argc, argv, &options, create);
}

static enum status list_keys(struct manage *manage, struct error *error)
{
    const struct proto_wanted *wanted;
    const enum status status = manage_wanted(manage, &wanted, error);
    if (status == STATUS_OK) {
        struct key_list list;
        key_list_read(wanted, &list);
        key_list_show(&list, manage->options->output == MANAGE_JSON);
        key_list_free(&list);
    }
    return status;
}

static int key_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal key ls [options]",
                                     .summary = "Lists the API keys: ids, tenants, labels; the keys themselves nobody "
                                                "can show.",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, list_keys);
}

/* "Key 1f2e… (ci) of tenant search": what is about to change. */
static enum status find_key(struct manage *manage, const char *id_or_key, char id[KEY_ID_BYTES], char *what,
                            size_t what_size, struct error *error)
{
    const struct proto_wanted *wanted;
    struct key_list list;
    const enum status status = manage_wanted(manage, &wanted, error);
    if (status != STATUS_OK) {
        return status;
    }
    key_list_read(wanted, &list);
    const struct key_item *item = key_list_find(&list, id_or_key);
    if (item != NULL) {
        const struct bytes label = item->now->label, tenant = item->now->tenant;
        snprintf(id, KEY_ID_BYTES, "%s", item->id);
        snprintf(what, what_size, "Key %s%s%.*s%s of tenant %.*s", id, label.length > 0 ? " (" : "", (int)label.length,
                 (const char *)label.data, label.length > 0 ? ")" : "", (int)tenant.length, (const char *)tenant.data);
    }
    key_list_free(&list);
    return item != NULL ? STATUS_OK
                        : error_set(error, STATUS_NOT_FOUND, "there is no such key; `shoal key ls` lists their ids");
}

static enum status rotate(struct manage *manage, struct error *error)
{
    const struct key_options *options = (const void *)manage->options;
    char key[KEY_SECRET_BYTES], id[KEY_ID_BYTES], what[256], what_goes[320], until[TIMES_BYTES];
    uint8_t hash[CRYPTO_HASH_BYTES];
    uint64_t overlap_s = 0;
    enum status status = take_time("--overlap", options->overlap, &overlap_s, error);
    if (status == STATUS_OK) {
        status = find_key(manage, manage->words[0], id, what, sizeof(what), error);
    }
    if (status == STATUS_OK && overlap_s == 0) {
        snprintf(what_goes, sizeof(what_goes), "%s is replaced at once: whoever uses the present one gets 401.", what);
        status = manage_confirm(manage, what_goes, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    const uint64_t end_s = overlap_s > 0 ? clock_wall_us() / 1000000 + overlap_s : 0;
    key_secret_draw(key);
    key_secret_hash(key, hash);
    const struct proto_cmd_key_rotate command = {
        .id = bytes_of_text(id), .hash = bytes_of(hash, sizeof(hash)), .overlap_end_s = end_s};
    status = manage_propose(manage, PROTO_CMD_KEY_ROTATE, &command, error);
    if (status == STATUS_OK) {
        fprintf(stderr, "%s is replaced; the former one holds %s%s. The new one, shown once:\n", what,
                end_s > 0 ? "until " : "no more", end_s > 0 ? times_write(end_s, until) : "");
        print_key(key, id, options);
        status = manage_tell_routers(manage, error);
    }
    crypto_wipe(key, sizeof(key));
    return status;
}

static int key_rotate(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"overlap", 0, OPTS_TEXT, offsetof(struct key_options, overlap), "24h", 0, 0, NULL, "TIME",
         "how long the present key still holds; 0s ends it at once"},
        MANAGE_DIR,
        {"output", 'o', OPTS_CHOICE, offsetof(struct manage_options, output), "table", 0, 0, "table|json", "FORMAT",
         "the key alone, or an object with id and key"},
        MANAGE_YES,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {.usage = "shoal key rotate [options] ID",
                                     .summary = "Replaces an API key by a new one and prints that. The id stays, with "
                                                "tenant, models and expiry.",
                                     .details = COMMAND_EXIT_CODES,
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct key_options options = {0};
    return manage_run(&opts, argc, argv, &options, rotate);
}

static enum status set_tier(struct manage *manage, struct error *error)
{
    const struct key_options *options = (const void *)manage->options;
    char id[KEY_ID_BYTES] = "", what[256];
    enum status status = find_key(manage, manage->words[0], id, what, sizeof(what), error);
    const struct proto_cmd_key_tier command = {.id = bytes_of_text(id), .tier = (uint64_t)options->tier};
    if (status == STATUS_OK) {
        status = manage_propose(manage, PROTO_CMD_KEY_TIER, &command, error);
    }
    if (status == STATUS_OK && (status = manage_tell_routers(manage, error)) == STATUS_OK) {
        fprintf(stderr, "%s is changed\n", what);
    }
    return status;
}

static int key_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"tier", 0, OPTS_CHOICE, offsetof(struct key_options, tier), NULL, 0, 0, KEY_TIERS, "TIER", KEY_TIER_HELP},
        MANAGE_DIR,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {.usage = "shoal key set --tier TIER [options] ID",
                                     .summary = "Says how soon a key's requests are served beside others.",
                                     .details = COMMAND_EXIT_CODES,
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .needed = 1,
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct key_options options = {0};
    return manage_run(&opts, argc, argv, &options, set_tier);
}

static enum status revoke_key(struct manage *manage, struct error *error)
{
    char id[KEY_ID_BYTES], what[256], what_goes[320];
    enum status status = find_key(manage, manage->words[0], id, what, sizeof(what), error);
    if (status == STATUS_OK) {
        snprintf(what_goes, sizeof(what_goes), "%s goes for good: whoever uses it gets 401 from then on.", what);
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
                                     .summary = "Takes an API key away, and waits until no router takes it any more.",
                                     .details = "ID is as `shoal key ls` shows it, or the key itself.\n"
                                                "\n" COMMAND_EXIT_CODES,
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, revoke_key);
}

/* ---- hash: for files that shall hold no secret ------------------------------------------------------------------- */

static int key_hash(int argc, char **argv)
{
    static const struct opts opts = {
        .usage = "shoal key hash < KEY",
        .summary = "Prints the hash of a key that was made elsewhere, as a fleet's file has it.",
        .details = "The key is read from standard input: one line of at least 32 characters, drawn at random.\n"
                   "`shoal apply` then lets it in, and nobody who reads the file can use it."};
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
                "shoal key hash: a key has %d to %d characters, so that nobody can guess it; this one has %zu\n",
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
    {"create", "make a key of a tenant's, and print it", key_create},
    {"ls", "list them, without the keys themselves", key_ls},
    {"set", "say how soon one's requests are served", key_set},
    {"rotate", "replace one by a new one", key_rotate},
    {"revoke", "take one away", key_revoke},
    {"hash", "the hash of one that was made elsewhere", key_hash},
    {NULL, NULL, NULL},
};
