/* cli/api/login: `shoal login`: signs in at `shoal api`, and prints the person's key. It uses the device flow, or a pasted code
 * where the provider refuses that; neither needs a browser on this machine. It keeps what it prints in a private file. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "base/os/terminal.h"
#include "cli/client/http.h"
#include "cli/common/command.h"
#include "cli/common/context.h"
#include "hub/http.h"
#include "operate/key_secret.h"
#include "proto/people.h"
#include "proto/settings.h"
#include "router/openai/api_http.h"

enum { TEXT_BYTES_MAX = 1 << 20, LINE_BYTES = 4096, SLOWER_S = 5 };

#define KEY_LINE "export OPENAI_API_KEY='"

struct login {
    const char *tenant, *ca;
    bool rotates, prints_token, pastes;
    struct bytes url;
    struct json *grant;
    char code[64]; /* of the last error */
    bool may_pass; /* that error: the service or the provider did not answer */
    struct error error;
};

static bool take(void *context, struct bytes data)
{
    buf_append_bytes(context, data);
    return true;
}

/* A member's text, for a terminal. */
#define SHOWN(object, key) shown(json_get(object, key), (char[LINE_BYTES]){0})
static const char *shown(const struct json *value, char out[LINE_BYTES])
{
    (void)bytes_to_text(out, LINE_BYTES, json_string(value));
    terminal_clean_line(out);
    return out;
}

/* NULL: login->error says why. */
static struct json *post(struct login *login, const char *path, const char *body)
{
    char url[LINE_BYTES];
    struct buf text;
    struct json *answer = NULL;
    unsigned code = 0;
    buf_init(&text, TEXT_BYTES_MAX);
    (void)snprintf(url, sizeof(url), "%.*s/v1/%s", (int)login->url.length, (const char *)login->url.data, path);
    const struct http_request request = {.url = url,
                                         .api_key = json_text(json_get(login->grant, "token")),
                                         .trust = &(struct http_trust){.ca = login->ca},
                                         .body = bytes_of_text(body),
                                         .context = &text,
                                         .received = take};
    login->code[0] = '\0';
    login->error.status = http_exchange(&request, &code, &login->error);
    if (login->error.status == STATUS_OK &&
        (json_parse(buf_bytes(&text), &answer, &login->error) != STATUS_OK || code != 200)) {
        const struct json *error = json_get(answer, "error");
        (void)bytes_to_text(login->code, sizeof(login->code), json_string(json_get(error, "code")));
        (void)error_set(&login->error, STATUS_DENIED, "%s",
                        error != NULL && code != 404 ? SHOWN(error, "message")
                                                     : "that is not the address of `shoal api`");
        json_free(answer);
        answer = NULL;
    }
    login->may_pass = answer == NULL && (code == 0 || code >= 500);
    buf_free(&text);
    return answer;
}

static void poll_device(struct login *login, const struct json *flow)
{
    const uint64_t end_us = clock_mono_us() + (uint64_t)json_integer(json_get(flow, "expires_in"), 600) * 1000000;
    unsigned pause_s = (unsigned)MAX_OF(json_integer(json_get(flow, "interval"), SLOWER_S), (int64_t)1);
    struct buf body;
    buf_init(&body, TEXT_BYTES_MAX);
    struct json_writer json = json_writer_of(&body, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "device_code", json_text(json_get(flow, "device_code")));
    json_end(&json);
    const bool has_link = json_get(flow, "verification_uri_complete") != NULL;
    (void)fprintf(stderr, "Open this page on any device, and confirm the code %s:\n  %s\n", SHOWN(flow, "user_code"),
                  SHOWN(flow, has_link ? "verification_uri_complete" : "verification_uri"));
    for (bool waits = true; waits;) {
        (void)sleep(pause_s);
        login->grant = post(login, "sign-in/token", buf_text(&body));
        const bool is_hasty = strcmp(login->code, "slow_down") == 0;
        pause_s += is_hasty ? SLOWER_S : 0;
        waits = is_hasty || login->may_pass || strcmp(login->code, "authorization_pending") == 0;
        if (waits && clock_mono_us() > end_us) {
            if (!login->may_pass) {
                (void)error_set(&login->error, STATUS_DENIED, "the code has expired: run this again");
            }
            break;
        }
    }
    buf_free(&body);
}

/* The service's page shows the query with which the provider sent the browser back. Its whole address will do, too. */
static void paste_code(struct login *login, const struct json *flow)
{
    char line[2 * LINE_BYTES] = "", code[2 * LINE_BYTES], state[LINE_BYTES];
    (void)fprintf(stderr, "Open this page on any device, sign in, and paste the code that you get:\n  %s\n",
                  SHOWN(flow, "url"));
    const char *mark = fgets(line, sizeof(line), stdin) != NULL ? strchr(line, '?') : NULL;
    const struct bytes query = bytes_trim(bytes_of_text(mark != NULL ? mark + 1 : line), BYTES_BLANKS "#");
    if (!api_parameter(query, "code", code, sizeof(code)) || !api_parameter(query, "state", state, sizeof(state)) ||
        code[0] == '\0') {
        (void)error_set(&login->error, STATUS_INVALID,
                        "that is not the code: copy the whole line, with code= and state=");
        return;
    }
    struct buf body;
    buf_init(&body, TEXT_BYTES_MAX);
    struct json_writer json = json_writer_of(&body, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "code", code);
    json_add_text(&json, "state", state);
    json_add_text(&json, "verifier", json_text(json_get(flow, "verifier")));
    json_end(&json);
    login->grant = post(login, "sign-in/token", buf_text(&body));
    buf_free(&body);
}

static void run_flow(struct login *login, const char *path,
                     void (*finish)(struct login *login, const struct json *flow))
{
    struct json *flow = post(login, path, "{}");
    if (flow != NULL) {
        finish(login, flow);
    }
    json_free(flow);
}

static void sign_in(struct login *login)
{
    static const char refusals[] = "provider|invalid_client|unauthorized_client|invalid_request|invalid_grant|invalid_"
                                   "scope|unsupported_grant_type";
    if (!login->pastes) {
        run_flow(login, "sign-in/device", poll_device);
        if (setting_word_position(refusals, bytes_of_text(login->code)) < 0) {
            return;
        }
        (void)fprintf(stderr, "The device flow is not available. %s\n", login->error.text);
    }
    run_flow(login, "sign-in/browser", paste_code);
}

static const struct json *choose_tenant(struct login *login, const struct json *me)
{
    const struct json *tenants = json_get(me, "tenants");
    char names[ERROR_TEXT_MAX] = "";
    for (size_t i = 0; i < json_count(tenants); i++) {
        const struct json *tenant = json_at(tenants, i);
        if (login->tenant != NULL ? json_is_string(json_get(tenant, "name"), login->tenant)
                                  : json_count(tenants) == 1) {
            return tenant;
        }
        (void)snprintf(names + strlen(names), sizeof(names) - strlen(names), " %.64s", SHOWN(tenant, "name"));
    }
    const struct json *groups = json_get(me, "groups");
    const char *why = "pass --tenant with one of:";
    if (json_count(tenants) == 0) {
        why = json_count(groups) > 0
                  ? "none of your groups belongs to a tenant: ask an admin. They are:"
                  : "no tenant has you as a member, and the provider's token names no groups: ask an admin";
    }
    for (size_t i = 0; json_count(tenants) == 0 && i < json_count(groups); i++) {
        (void)snprintf(names + strlen(names), sizeof(names) - strlen(names), " %.128s",
                       shown(json_at(groups, i), (char[LINE_BYTES]){0}));
    }
    (void)error_set(&login->error, STATUS_DENIED, "%s%s", why, names);
    return NULL;
}

/* Whether the text, which may be NULL, begins with the key's present secret. */
static bool take_secret(const char *text, const struct json *tenant, char secret[KEY_SECRET_BYTES])
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    char digits[2 * CRYPTO_HASH_BYTES + 1];
    (void)bytes_to_text(secret, KEY_SECRET_BYTES, bytes_of_text(text != NULL ? text : ""));
    key_secret_hash(secret, hash);
    crypto_hex(digits, hash, sizeof(hash));
    return secret[0] != '\0' && bytes_starts_with(bytes_of_text(digits), json_string(json_get(tenant, "fingerprint")));
}

/* From the file, or else from the environment. Either may have any key, which the fingerprint tells. */
static bool read_secret(const char *path, const struct json *tenant, char secret[KEY_SECRET_BYTES])
{
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    const char *line = file_read(path, TEXT_BYTES_MAX, &text, &(struct error){0}) == STATUS_OK
                           ? strstr(buf_text(&text), KEY_LINE)
                           : NULL;
    const bool is_kept = line != NULL && take_secret(line + strlen(KEY_LINE), tenant, secret);
    const bool can_tell = json_string(json_get(tenant, "fingerprint")).length > 0;
    buf_free(&text);
    return is_kept || (can_tell && take_secret(getenv("OPENAI_API_KEY"), tenant, secret));
}

/* A shell may evaluate this, so nothing ends the quotes. */
static void print_key(const char *folder, const char *path, const char *url, const char *secret)
{
    struct error error;
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    buf_printf(&text, "export OPENAI_BASE_URL='%.*s/v1'\n" KEY_LINE "%.*s'\n", (int)strcspn(url, "'\\"), url,
               (int)strcspn(secret, "'\\"), secret);
    if (file_make_dirs(folder, 0700, &error) == STATUS_OK &&
        file_write_atomic(path, buf_bytes(&text), 0600, &error) == STATUS_OK) {
        (void)fprintf(stderr, "Other shells can source %s\n", path);
    } else {
        (void)fprintf(stderr, "Warning: it is shown only now, since it can't be kept: %s\n", error.text);
    }
    (void)fputs(buf_text(&text), stdout);
    buf_free(&text);
}

static struct json *make_key(struct login *login, const struct json *tenant)
{
    struct buf path;
    buf_init(&path, TEXT_BYTES_MAX);
    buf_append_text(&path, "tenants/");
    hub_http_append_path(&path, SHOWN(tenant, "name"), true);
    buf_append_text(&path, "/my-key");
    struct json *key = post(login, buf_text(&path), "{}");
    buf_free(&path);
    return key;
}

static void get_key(struct login *login, const struct json *me, const struct json *tenant)
{
    char name[32], secret[KEY_SECRET_BYTES];
    const bool is_new = json_text(json_get(tenant, "key")) == NULL || login->rotates;
    struct json *made = is_new ? make_key(login, tenant) : NULL;
    if (is_new && made == NULL) {
        return;
    }
    const char *id = is_new ? SHOWN(made, "id") : SHOWN(tenant, "key");
    (void)snprintf(name, sizeof(name), "%016" PRIx64,
                   hash_xx64(id, strlen(id), hash_xx64(login->url.data, login->url.length, 0)));
    char *folder = context_state_path("shoal-logins"), *path = file_join(folder, name);
    (void)fprintf(stderr, "Your key %s in tenant %s is valid until %.10s.\n", id, SHOWN(tenant, "name"),
                  SHOWN(is_new ? made : tenant, "expires"));
    if (is_new || read_secret(path, tenant, secret)) {
        print_key(folder, path, SHOWN(me, "router_url"), is_new ? SHOWN(made, "secret") : secret);
    } else { /* not an error, since people also sign in only to extend a key */
        (void)fputs("Warning: no variables were printed, since this machine does not have the key's secret. Run this "
                    "again with it in OPENAI_API_KEY, or replace it everywhere with --rotate.\n",
                    stderr);
    }
    mem_free(path);
    mem_free(folder);
    json_free(made);
}

int command_login(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"tenant", 't', OPTS_TEXT, offsetof(struct login, tenant), NULL, 0, 0, NULL, "NAME",
         "Tenant of the key, if you are in several"},
        {"rotate", 0, OPTS_FLAG, offsetof(struct login, rotates), NULL, 0, 0, NULL, NULL,
         "Replace your key's secret; the old one stops working"},
        {"token", 0, OPTS_FLAG, offsetof(struct login, prints_token), NULL, 0, 0, NULL, NULL,
         "Print a token for the admin API instead"},
        {"paste", 0, OPTS_FLAG, offsetof(struct login, pastes), NULL, 0, 0, NULL, NULL,
         "Paste a code from the browser, without trying the device flow"},
        {"ca", 0, OPTS_TEXT, offsetof(struct login, ca), NULL, 0, 0, NULL, "FILE",
         "Also trust these CA certificates (PEM), like $SSL_CERT_FILE"},
    };
    static const struct opts opts = {
        .usage = "shoal login [options] URL",
        .summary = "Signs in at `shoal api` and prints your own API key, which it extends to 30 days.",
        .details = "The key is kept in ~/.local/state/shoal-logins, in a file that only you can read.",
        .examples = "  shoal login https://keys.example.com",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct login login = {0};
    char **words;
    size_t count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &login, &words, &count, &exit_code)) {
        return exit_code;
    }
    login.url = bytes_trim_end(bytes_of_text(words[0]), "/");
    if (!people_url_is_secure(login.url)) {
        (void)error_set(&login.error, STATUS_INVALID, "URL needs https://, except on localhost");
        return command_fail_usage("login", &login.error);
    }
    sign_in(&login);
    struct json *me = login.grant != NULL ? post(&login, "me/renew", "{}") : NULL;
    for (size_t i = 0; i < json_count(json_get(me, "suspended")); i++) {
        (void)fprintf(stderr, "Your key in tenant %s is suspended until you are a member again.\n",
                      shown(json_at(json_get(me, "suspended"), i), (char[LINE_BYTES]){0}));
    }
    const struct json *tenant = me != NULL && !login.prints_token ? choose_tenant(&login, me) : NULL;
    if (tenant != NULL) {
        get_key(&login, me, tenant);
    } else if (me != NULL && login.prints_token) {
        (void)fwrite(json_string(json_get(login.grant, "token")).data, 1,
                     json_string(json_get(login.grant, "token")).length, stdout);
        (void)putchar('\n');
    }
    json_free(me);
    json_free(login.grant);
    return login.error.status == STATUS_OK ? EXIT_OK : command_fail("login", login.error.status, &login.error);
}
