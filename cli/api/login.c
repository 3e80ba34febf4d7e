/* cli/api/login: `shoal login`: signs in at `shoal api` by the device flow, which needs no browser on this machine, and prints the
 * person's key. It stores nothing. */
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "base/options/opts.h"
#include "base/os/terminal.h"
#include "cli/client/http.h"
#include "cli/common/command.h"
#include "hub/http.h"
#include "proto/people.h"

enum { TEXT_BYTES_MAX = 1 << 20, LINE_BYTES = 1024, SLOWER_S = 5 };

struct login {
    const char *tenant, *ca;
    bool rotates, prints_token;
    struct bytes url;
    struct json *grant;
    char code[64]; /* of the last error */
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
    buf_free(&text);
    return answer;
}

static void sign_in(struct login *login, const struct json *flow)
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
        waits = is_hasty || strcmp(login->code, "authorization_pending") == 0;
        if (waits && clock_mono_us() > end_us) {
            (void)error_set(&login->error, STATUS_DENIED, "the code has expired: run this again");
            break;
        }
    }
    buf_free(&body);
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
    const char *why = json_bool(json_get(me, "has_groups"), true)
                          ? "none of your groups belongs to a tenant: ask an admin"
                          : "the provider's token names no groups: ask an admin";
    (void)error_set(&login->error, STATUS_DENIED, "%s%s", names[0] != '\0' ? "pass --tenant with one of:" : why, names);
    return NULL;
}

static void get_key(struct login *login, const struct json *me, const struct json *tenant)
{
    if (json_text(json_get(tenant, "key")) != NULL && !login->rotates) {
        (void)fprintf(stderr,
                      "Your key %s in tenant %s is valid until %.10s. If you have lost its secret, add --rotate.\n",
                      SHOWN(tenant, "key"), SHOWN(tenant, "name"), SHOWN(tenant, "expires"));
        return;
    }
    struct buf path;
    buf_init(&path, TEXT_BYTES_MAX);
    buf_append_text(&path, "tenants/");
    hub_http_append_path(&path, SHOWN(tenant, "name"), true);
    buf_append_text(&path, "/my-key");
    struct json *key = post(login, buf_text(&path), "{}");
    const char *url = SHOWN(me, "router_url"), *secret = SHOWN(key, "secret");
    if (key != NULL) { /* a shell may evaluate this, so nothing ends the quotes */
        (void)fprintf(stderr, "Your key in tenant %s, shown once. Sign in again before %.10s to keep it.\n",
                      SHOWN(tenant, "name"), SHOWN(key, "expires"));
        (void)printf("export OPENAI_BASE_URL='%.*s/v1'\nexport OPENAI_API_KEY='%.*s'\n", (int)strcspn(url, "'\\"), url,
                     (int)strcspn(secret, "'\\"), secret);
    }
    json_free(key);
    buf_free(&path);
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
        {"ca", 0, OPTS_TEXT, offsetof(struct login, ca), NULL, 0, 0, NULL, "FILE",
         "Also trust these CA certificates (PEM), like $SSL_CERT_FILE"},
    };
    static const struct opts opts = {
        .usage = "shoal login [options] URL",
        .summary = "Signs in at `shoal api` and prints your own API key, or extends it to 30 days.",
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
    struct json *flow = post(&login, "sign-in/device", "{}");
    if (flow != NULL) {
        sign_in(&login, flow);
    }
    struct json *me = login.grant != NULL ? post(&login, "me/renew", "{}") : NULL;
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
    json_free(flow);
    return login.error.status == STATUS_OK ? EXIT_OK : command_fail("login", login.error.status, &login.error);
}
