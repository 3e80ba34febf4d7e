/* api/admin_sign_in.c: the code flow and the device flow (RFC 8628), both with PKCE (RFC 7636), which end with the provider's ID token.
 *
 * The client keeps the flow's random verifier, from which state and nonce follow, so the service stores nothing and sets no cookie.
 * Whether the token is valid is decided where it is used. See admin.h. */
#include "api/admin.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "hub/http.h"
#include "oidc/provider/provider.h"

enum {
    FORM_BYTES_MAX = 4 * ADMIN_BODY_BYTES_MAX,
    HEX_BYTES = 2 * CRYPTO_HASH_BYTES + 1,
    DISCOVERY_US = 300000000,
    HEADER_BYTES = 4096,
    CLAIMS_BYTES_MAX = 16 << 10
};

/* ---- asking the provider ----------------------------------------------------------------------------------------- */

/* Ways for a client to say who it is. Discovery lists what a provider has, but not which of them this client was registered with. */
static const struct method {
    const char *listed_as; /* NULL: it needs no secret, which is all that Entra takes in the device flow */
    bool has_header, has_id, has_secret;
} methods[] = {
    {"client_secret_basic", true, false, false},
    {"client_secret_post", false, true, true},
    {"client_secret_basic", true, true, false}, /* against RFC 6749, some want the id in the form as well */
    {NULL, false, true, false},
};

static void add(struct buf *form, const char *name, const char *value)
{
    buf_printf(form, "&%s=", name);
    hub_http_append_path(form, value, true);
}

static const char *state_of(const char *verifier, char out[HEX_BYTES])
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    const struct bytes text = bytes_of_text(verifier);
    crypto_blake2b(hash, (struct bytes){0}, &text, 1);
    crypto_hex(out, hash, sizeof(hash));
    return out;
}

/* With the discovery document of the last five minutes. The caller frees that, also on failure. */
static bool open_provider(struct admin_call *call, struct provider *provider)
{
    struct admin *admin = call->admin;
    struct error error;
    *provider = (struct provider){.issuer = call->issuer, .is_cancelled = &admin->is_closing};
    CHECK(pthread_mutex_lock(&admin->lock) == 0);
    const bool is_kept = admin->discovered_us != 0 && clock_mono_us() - admin->discovered_us < DISCOVERY_US &&
                         json_parse(buf_bytes(&admin->discovery), &provider->discovered, &error) == STATUS_OK;
    CHECK(pthread_mutex_unlock(&admin->lock) == 0);
    if (is_kept && provider_endpoint(provider, "token_endpoint", &error) != NULL) {
        return true;
    }
    json_free(provider->discovered);
    provider->discovered = NULL;
    if (provider_endpoint(provider, "token_endpoint", &error) == NULL) {
        return admin_fail(call, 502, "provider", "Can't sign in: %s", error.text);
    }
    CHECK(pthread_mutex_lock(&admin->lock) == 0);
    buf_clear(&admin->discovery);
    json_write_value(&admin->discovery, provider->discovered);
    admin->discovered_us = clock_mono_us();
    CHECK(pthread_mutex_unlock(&admin->lock) == 0);
    return true;
}

static bool with_provider(struct admin_call *call,
                          bool (*act)(struct admin_call *call, struct provider *provider, struct buf *form))
{
    struct provider provider;
    struct buf form; /* each field follows an & */
    buf_init(&form, FORM_BYTES_MAX);
    const bool is_done = open_provider(call, &provider) && act(call, &provider, &form);
    json_free(provider.discovered);
    buf_free(&form);
    return is_done;
}

static bool is_listed(const struct provider *provider, const char *method)
{
    const struct json *listed = json_get(provider->discovered, "token_endpoint_auth_methods_supported");
    bool is = false;
    for (size_t i = 0; i < json_count(listed); i++) {
        is |= json_is_string(json_at(listed, i), method);
    }
    return is;
}

/* At least one always is. */
static bool is_usable(const struct admin *admin, const struct provider *provider, const struct method *method,
                      bool is_device)
{
    if (admin->secret[0] == '\0') {
        return method->listed_as == NULL;
    }
    if (method->listed_as == NULL) {
        return is_device;
    }
    return is_listed(provider, method->listed_as) || (method->has_header && !is_listed(provider, "client_secret_post"));
}

static struct json *post_as(const struct admin *admin, struct provider *provider, const struct method *method,
                            const char *endpoint, struct bytes fields, struct error *error)
{
    struct buf header, pair, form;
    buf_init(&header, HEADER_BYTES);
    buf_init(&pair, HEADER_BYTES * 2 / 3);
    hub_http_append_path(&pair, admin->options.client_id, true);
    buf_append_u8(&pair, ':');
    hub_http_append_path(&pair, admin->secret, true);
    buf_append_text(&header, "Authorization: Basic ");
    crypto_base64(&header, buf_bytes(&pair));
    buf_init(&form, FORM_BYTES_MAX);
    buf_append_bytes(&form, bytes_trim_start(fields, "&"));
    if (method->has_id) {
        add(&form, "client_id", admin->options.client_id);
    }
    if (method->has_secret) {
        add(&form, "client_secret", admin->secret);
    }
    struct json *answer =
        provider_ask(provider, endpoint, buf_bytes(&form), method->has_header ? buf_text(&header) : NULL, error);
    buf_free(&header);
    buf_free(&pair);
    buf_free(&form);
    return answer;
}

static void fail_as_provider(struct admin_call *call, const struct json *answer, const struct error *error,
                             const char *needed)
{
    const char *code = json_text(json_get(answer, "error")), *reason = json_text(json_get(answer, "error_description"));
    if (answer == NULL) {
        (void)admin_fail(call, error->status == STATUS_INVALID ? 400 : 502, "provider", "Can't sign in: %s",
                         error->text);
    } else if (code == NULL) {
        (void)admin_fail(call, 400, "provider", "The provider gave no %s: check --scopes", needed);
    } else {
        (void)admin_fail(call, 400, code, "The provider refused: %s%s%s", code, reason != NULL ? ": " : "",
                         reason != NULL ? reason : "");
    }
}

static bool refuses_client(const struct json *answer, const struct error *error)
{
    if (answer == NULL) {
        return error->status == STATUS_INVALID;
    }
    return setting_word_position("invalid_client|unauthorized_client|invalid_request",
                                 json_string(json_get(answer, "error"))) >= 0;
}

/* Tries the methods until one is accepted, beginning with the last that was. NULL: the call has failed; if all were refused, with
 * the first one's reason. */
static struct json *post(struct admin_call *call, struct provider *provider, const char *endpoint, bool is_device,
                         const struct buf *form, const char *needed)
{
    struct admin *admin = call->admin;
    const size_t first = admin->methods[is_device];
    struct json *answer = NULL;
    struct error error = {0};
    bool is_refused = true;
    for (size_t i = 0, tries = 0; is_refused && i < COUNT_OF(methods); i++) {
        const size_t at = (first + i) % COUNT_OF(methods);
        struct error why = {0};
        if (!is_usable(admin, provider, &methods[at], is_device)) {
            continue;
        }
        struct json *got = post_as(admin, provider, &methods[at], endpoint, buf_bytes(form), &why);
        is_refused = refuses_client(got, &why);
        if (tries++ > 0 && is_refused) {
            json_free(got);
            continue;
        }
        json_free(answer);
        answer = got;
        error = why;
        if (json_text(json_get(answer, needed)) != NULL) {
            admin->methods[is_device] = at;
            return answer;
        }
    }
    fail_as_provider(call, answer, &error, needed);
    json_free(answer);
    return NULL;
}

/* ---- sessions: TOKEN~SIGNATURE CLAIMS, without the blank, in hex and base64 -------------------------------------- */

struct bytes admin_session_token(struct bytes session)
{
    const uint8_t *mark = session.length > 0 ? memchr(session.data, '~', session.length) : NULL;
    return mark != NULL ? bytes_of(session.data, (size_t)(mark - session.data)) : session;
}

static const char *sign(const struct admin *admin, struct bytes token, struct bytes claims, char out[HEX_BYTES])
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    const struct bytes parts[] = {token, BYTES_LITERAL("~"), claims};
    crypto_blake2b(hash, bytes_of(admin->session_key, sizeof(admin->session_key)), parts, COUNT_OF(parts));
    crypto_hex(out, hash, sizeof(hash));
    return out;
}

bool admin_session_read(struct admin_call *call, struct bytes session)
{
    char text[CLAIMS_BYTES_MAX], expected[HEX_BYTES];
    const struct bytes token = admin_session_token(session);
    struct cursor rest = cursor_of(session);
    struct json *claims;
    if (token.length == session.length) {
        return true;
    }
    cursor_skip(&rest, token.length + 1);
    const struct bytes signature = cursor_take(&rest, HEX_BYTES - 1), encoded = cursor_take(&rest, cursor_left(&rest));
    if (rest.bad || !crypto_equal(signature.data, sign(call->admin, token, encoded, expected), signature.length) ||
        json_parse(bytes_of(text, crypto_unbase64(text, sizeof(text), (const char *)encoded.data, encoded.length)),
                   &claims, &(struct error){0}) != STATUS_OK) {
        return admin_fail(
            call, 401, "invalid_token",
            "This service did not sign the session: sign in again. Several instances need one --session-key-file.");
    }
    struct bytes name;
    const struct json *value;
    for (void *at = NULL; json_next(claims, &at, &name, &value);) {
        json_put(call->token.claims, name, json_share(value));
    }
    json_free(claims);
    return true;
}

/* NULL: the provider says nothing about the token's subject there. */
static struct json *ask_userinfo(struct provider *provider, const struct token *token, const char *access)
{
    struct error error;
    struct buf header;
    if (access == NULL || strpbrk(access, "\r\n") != NULL ||
        json_get(provider->discovered, "userinfo_endpoint") == NULL) {
        return NULL;
    }
    buf_init(&header, FORM_BYTES_MAX);
    buf_printf(&header, "Authorization: Bearer %s", access);
    struct json *info = provider_ask(provider, "userinfo_endpoint", (struct bytes){0}, buf_text(&header), &error);
    buf_free(&header);
    if (info == NULL || !bytes_equal(json_string(json_get(info, "sub")), json_string(json_get(token->claims, "sub")))) {
        LOG_W("api", "userinfo_unread", "reason=%s", log_quoted(info == NULL ? error.text : "it has another subject"));
        json_free(info);
        return NULL;
    }
    return info;
}

/* Makes a session of the token if it lacks groups that `userinfo` has. False: they are too many. */
static bool add_groups(const struct admin_call *call, struct provider *provider, const struct token *token,
                       const char *access, struct buf *session)
{
    char signature[HEX_BYTES];
    const char *fault = token_groups_fault(token, call->issuer);
    if (fault == NULL || fault == token_overage || call->issuer->groups.length == 0) {
        return true;
    }
    struct token info = {.claims = ask_userinfo(provider, token, access)};
    const struct json *groups = token_groups(&info, call->issuer);
    struct buf claims, encoded;
    buf_init(&claims, CLAIMS_BYTES_MAX);
    buf_init(&encoded, 2 * (size_t)CLAIMS_BYTES_MAX);
    if (groups != NULL) {
        struct json_writer json = json_writer_of(&claims, JSON_COMPACT);
        json_begin_object(&json, NULL);
        json_write_value(json_add_raw(&json, (const char *)call->issuer->groups.data), groups);
        json_end(&json);
        crypto_base64(&encoded, buf_bytes(&claims));
        buf_printf(session, "~%s%s", sign(call->admin, buf_bytes(session), buf_bytes(&encoded), signature),
                   buf_text(&encoded));
    }
    const bool fits = !claims.overflow;
    buf_free(&claims);
    buf_free(&encoded);
    token_free(&info);
    return fits;
}

/* ---- the flows --------------------------------------------------------------------------------------------------- */

static void begin_flow(const struct admin_call *call, struct buf *form, char verifier[HEX_BYTES])
{
    uint8_t random[CRYPTO_HASH_BYTES];
    crypto_random(random, sizeof(random));
    crypto_hex(verifier, random, sizeof(random));
    add(form, "scope", call->admin->options.scopes);
    buf_append_text(form, "&code_challenge_method=S256&code_challenge=");
    token_write_challenge(bytes_of_text(verifier), form);
}

static bool begin_browser(struct admin_call *call, struct provider *provider, struct buf *url)
{
    struct error error;
    char verifier[HEX_BYTES], state[HEX_BYTES];
    const char *endpoint = provider_endpoint(provider, "authorization_endpoint", &error);
    if (endpoint == NULL) {
        return admin_fail(call, 502, "provider", "Can't sign in: %s", error.text);
    }
    buf_printf(url, "%s%sresponse_type=code", endpoint, strchr(endpoint, '?') != NULL ? "&" : "?");
    begin_flow(call, url, verifier);
    add(url, "client_id", call->admin->options.client_id);
    add(url, "redirect_uri", call->admin->options.url);
    add(url, "state", state_of(verifier, state));
    add(url, "nonce", state);
    json_begin_object(&call->json, NULL);
    json_add_text(&call->json, "url", buf_text(url));
    json_add_text(&call->json, "verifier", verifier);
    json_end(&call->json);
    return true;
}

/* Clients hand back only the device code, so it becomes VERIFIER~CODE. */
static bool begin_device(struct admin_call *call, struct provider *provider, struct buf *form)
{
    char verifier[HEX_BYTES];
    begin_flow(call, form, verifier);
    struct json *answer = post(call, provider, "device_authorization_endpoint", true, form, "device_code");
    if (answer == NULL) {
        return false;
    }
    buf_clear(form);
    buf_printf(form, "%s~%s", verifier, json_text(json_get(answer, "device_code")));
    json_put(answer, BYTES_LITERAL("device_code"), json_new_text(buf_bytes(form)));
    if (json_get(answer, "verification_uri") == NULL && json_get(answer, "verification_url") != NULL) { /* Google's */
        json_put(answer, BYTES_LITERAL("verification_uri"), json_share(json_get(answer, "verification_url")));
    }
    json_write_value(&call->out, answer);
    json_free(answer);
    return true;
}

static void add_device_code(struct buf *form, const char *code)
{
    char verifier[HEX_BYTES];
    const bool has_verifier = strlen(code) > HEX_BYTES && code[HEX_BYTES - 1] == '~';
    add(form, "grant_type", "urn:ietf:params:oauth:grant-type:device_code");
    add(form, "device_code", has_verifier ? code + HEX_BYTES : code);
    if (has_verifier) {
        add(form, "code_verifier", bytes_to_text(verifier, sizeof(verifier), bytes_of_text(code)));
    }
}

static bool finish(struct admin_call *call, struct provider *provider, struct buf *form)
{
    const char *device = json_text(json_get(call->body, "device_code")),
               *code = json_text(json_get(call->body, "code")), *verifier = json_text(json_get(call->body, "verifier"));
    char state[HEX_BYTES] = "";
    struct token token;
    if (device != NULL) {
        add_device_code(form, device);
    } else if (code != NULL && verifier != NULL &&
               json_is_string(json_get(call->body, "state"), state_of(verifier, state))) {
        add(form, "grant_type", "authorization_code");
        add(form, "code", code);
        add(form, "code_verifier", verifier);
        add(form, "redirect_uri", call->admin->options.url);
    } else {
        return admin_fail(call, 400, "invalid", "This sign-in was not begun here. Sign in again.");
    }
    struct json *answer = post(call, provider, "token_endpoint", device != NULL, form, "id_token");
    if (answer == NULL) {
        return false;
    }
    struct buf *session = form;
    buf_clear(session);
    buf_append_bytes(session, json_string(json_get(answer, "id_token")));
    if (!token_read(buf_bytes(session), &token) ||
        (device == NULL && !json_is_string(json_get(token.claims, "nonce"), state))) {
        (void)admin_fail(call, 400, "invalid", "The provider's token is not for this sign-in (nonce).");
    } else if (!add_groups(call, provider, &token, json_text(json_get(answer, "access_token")), session)) {
        (void)admin_fail(call, 400, "limit", "Your groups take more than 16 KiB: have the provider filter them.");
    } else {
        json_begin_object(&call->json, NULL);
        json_add_bytes(&call->json, "token", buf_bytes(session));
        json_end(&call->json);
    }
    token_free(&token);
    json_free(answer);
    return call->status == 200;
}

bool admin_sign_in_browser(struct admin_call *call)
{
    return with_provider(call, begin_browser);
}

bool admin_sign_in_device(struct admin_call *call)
{
    return with_provider(call, begin_device);
}

bool admin_sign_in_token(struct admin_call *call)
{
    return with_provider(call, finish);
}
