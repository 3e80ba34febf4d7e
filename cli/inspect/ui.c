/* cli/inspect/ui: `shoal ui`: opens a router's web console, signed in with a `view` key that expires.
 *
 * The key is in the link's fragment, which browsers do not send. Other users can read a command line, so the browser is
 * not given the link, but a private file that forwards to it. The next run takes the key from that file while it lasts. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/client/key_secret.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "net/proc.h"

enum { KEY_LIFE_S = 12 * 3600, KEY_LEFT_MIN_S = 3600, URL_BYTES = 256, FILE_BYTES_MAX = 4096 };

#define FRAGMENT "/ui#key="

struct ui_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *url, *tenant;
    bool prints;
};

static void cut_ending(char *url, const char *ending)
{
    const size_t length = strlen(url), cut = strlen(ending);
    if (length > cut && strcmp(url + length - cut, ending) == 0) {
        url[length - cut] = '\0';
    }
}

static enum status find_router(struct manage *manage, char url[URL_BYTES], struct error *error)
{
    const struct proto_status *status;
    const enum status asked = manage_status(manage, &status, error);
    for (size_t i = 0; asked == STATUS_OK && i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        if (bytes_equal(row->role, BYTES_LITERAL("router")) && bytes_equal(row->state, BYTES_LITERAL("up"))) {
            snprintf(url, URL_BYTES, "%.*s", (int)row->address.length, (const char *)row->address.data);
            return STATUS_OK;
        }
    }
    return asked != STATUS_OK ? asked : error_set(error, STATUS_UNREACHABLE, "no router is up: see `shoal status`");
}

/* Without a path of the API or the console. */
static enum status find_url(struct manage *manage, const char *given, char url[URL_BYTES], struct error *error)
{
    struct home_client client = {0};
    if (given == NULL && home_client_read(manage->dir, &client, error) == STATUS_OK && client.url[0] != '\0') {
        given = client.url;
    }
    snprintf(url, URL_BYTES, "%s", given != NULL ? given : "");
    const enum status status = given != NULL ? STATUS_OK : find_router(manage, url, error);
    cut_ending(url, "/");
    cut_ending(url, "/v1");
    cut_ending(url, "/ui");
    const bool is_http = strncmp(url, "http://", 7) == 0 || strncmp(url, "https://", 8) == 0;
    if (status == STATUS_OK && (!is_http || strpbrk(url, "\"'<>&#? \t\r\n") != NULL)) {
        return error_set(error, STATUS_INVALID,
                         "--url must be a router's address, such as https://llm.example.com, not '%s'", url);
    }
    return status;
}

static enum status find_tenant(const struct proto_wanted *wanted, const char *given, struct bytes *out,
                               struct error *error)
{
    for (size_t i = 0; i < wanted->tenants_count; i++) {
        *out = wanted->tenants[i].name;
        if (bytes_equal(*out, bytes_of_text(given != NULL ? given : "default")) ||
            (given == NULL && wanted->tenants_count == 1)) {
            return STATUS_OK;
        }
    }
    return given != NULL
               ? manage_unknown("tenant", given, wanted->tenants, sizeof(wanted->tenants[0]), wanted->tenants_count,
                                error)
               : error_set(error, STATUS_INVALID,
                           "name the tenant that owns the console's key with --tenant: `shoal tenant ls` lists them, "
                           "and `shoal tenant add` adds one");
}

/* The key of the last run, if the cluster still takes it for a while. */
static bool reuse_key(const char *path, const struct proto_wanted *wanted, struct bytes tenant,
                      char key[KEY_SECRET_BYTES])
{
    struct buf file;
    uint8_t hash[CRYPTO_HASH_BYTES];
    buf_init(&file, FILE_BYTES_MAX);
    const char *at =
        file_read(path, FILE_BYTES_MAX, &file, NULL) == STATUS_OK ? strstr(buf_text(&file), FRAGMENT) : NULL;
    snprintf(key, KEY_SECRET_BYTES, "%s", at != NULL ? at + strlen(FRAGMENT) : "");
    buf_free(&file);
    key_secret_hash(key, hash);
    for (size_t i = 0; i < wanted->keys_count; i++) {
        const struct proto_view_key *known = &wanted->keys[i];
        if (bytes_equal(known->hash, bytes_of(hash, sizeof(hash)))) {
            return known->scope == PROTO_SCOPE_VIEW && bytes_equal(known->tenant, tenant) &&
                   known->expires_s > clock_wall_us() / 1000000 + KEY_LEFT_MIN_S;
        }
    }
    return false;
}

static enum status create_key(struct manage *manage, struct bytes tenant, char key[KEY_SECRET_BYTES],
                              struct error *error)
{
    char id[KEY_ID_BYTES];
    uint8_t hash[CRYPTO_HASH_BYTES];
    const uint64_t now_s = clock_wall_us() / 1000000;
    key_secret_draw(key);
    key_secret_hash(key, hash);
    key_secret_id(hash, id);
    const struct proto_cmd_key_put command = {.key = {.hash = bytes_of(hash, sizeof(hash)),
                                                      .id = bytes_of_text(id),
                                                      .tenant = tenant,
                                                      .label = BYTES_LITERAL("shoal ui"),
                                                      .created_s = now_s,
                                                      .expires_s = now_s + KEY_LIFE_S,
                                                      .scope = PROTO_SCOPE_VIEW},
                                              .is_new = true};
    const enum status status = manage_propose(manage, PROTO_CMD_KEY_PUT, &command, error);
    if (status != STATUS_OK) {
        return status;
    }
    fprintf(stderr, "Created the view key %s, valid for 12 hours.\n", id);
    struct error late;
    if (manage_tell_routers(manage, &late) != STATUS_OK) { /* the console is wanted most when a router is down */
        fprintf(stderr, "shoal ui: %s\n", late.text);
    }
    return STATUS_OK;
}

static void browser_exited(struct proc *proc, int exit_status, int signal_number)
{
    (void)proc, (void)exit_status, (void)signal_number;
}

static bool start_browser(const char *path)
{
    const char *browser = getenv("BROWSER");
    if (browser == NULL || browser[0] == '\0') {
        browser = getenv("DISPLAY") != NULL || getenv("WAYLAND_DISPLAY") != NULL ? "xdg-open" : NULL;
    }
    struct loop loop;
    struct error error;
    if (browser == NULL || loop_init(&loop, &error) != STATUS_OK) {
        return false;
    }
    const struct proc_config config = {
        .argv = (const char *const[]){browser, path, NULL}, .log_path = "/dev/null", .new_session = true};
    struct proc proc = {.exited = browser_exited};
    const bool has_started = proc_start(&loop, &config, &proc, &error) == STATUS_OK;
    if (has_started) {
        proc_detach(&proc);
    }
    loop_close(&loop);
    return has_started;
}

static void show(const char *path, const char *url, const char *key, bool prints)
{
    char page[FILE_BYTES_MAX];
    snprintf(page, sizeof(page), "<!doctype html><meta http-equiv=\"refresh\" content=\"0;url=%s" FRAGMENT "%s\">\n",
             url, key);
    const bool is_kept = file_write_atomic(path, bytes_of_text(page), 0600, NULL) == STATUS_OK;
    fputs(is_kept && !prints && start_browser(path) ? "Opening the console. If no browser appears, open this link:\n"
                                                    : "Open this link in a browser. It contains the key:\n",
          stderr);
    printf("%s" FRAGMENT "%s\n", url, key);
}

static enum status open_console(struct manage *manage, struct error *error)
{
    const struct ui_options *options = (const void *)manage->options;
    const struct proto_wanted *wanted = NULL;
    struct bytes tenant = {0};
    char url[URL_BYTES], key[KEY_SECRET_BYTES];
    char *path = home_path(manage->dir, "console.html", NULL);
    enum status status = find_url(manage, options->url, url, error);
    if (status == STATUS_OK) {
        status = manage_wanted(manage, &wanted, error);
    }
    if (status == STATUS_OK) {
        status = find_tenant(wanted, options->tenant, &tenant, error);
    }
    if (status == STATUS_OK && !reuse_key(path, wanted, tenant, key)) {
        status = create_key(manage, tenant, key, error);
    }
    if (status == STATUS_OK) {
        show(path, url, key, options->prints);
    }
    crypto_wipe(key, sizeof(key));
    mem_free(path);
    return status;
}

int command_ui(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"print", 0, OPTS_FLAG, offsetof(struct ui_options, prints), NULL, 0, 0, NULL, NULL,
         "Only print the link; start no browser"},
        {"url", 0, OPTS_TEXT, offsetof(struct ui_options, url), NULL, 0, 0, NULL, "URL",
         "Address of a router or load balancer (default: that of `shoal up`, or the first router that is up)"},
        {"tenant", 't', OPTS_TEXT, offsetof(struct ui_options, tenant), NULL, 0, 0, NULL, "TENANT",
         "Tenant that owns the key and pays for the playground (default: `default`, or the only one)"},
        MANAGE_DIR,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal ui [options]",
        .summary = "Opens the read-only web console in a browser, and prints its link.",
        .details = "The link contains an API key with the scope view, which is valid for 12 hours and is reused until "
                   "its last hour.\nThe browser is $BROWSER, or xdg-open if there is a display.\n\n" COMMAND_EXIT_CODES,
        .examples = "  shoal ui\n  shoal ui --print --url https://llm.example.com --tenant platform",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct ui_options options = {0};
    return manage_run(&opts, argc, argv, &options, open_console);
}
