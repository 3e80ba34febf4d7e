/* cli/api/admin_sign_in.c: the code flow with PKCE (RFC 7636) and the device flow (RFC 8628), which end with the provider's ID token.
 *
 * The client keeps the flow's random verifier, from which state and nonce follow, so the service needs neither a session nor a
 * cookie. Whether the token is valid is decided where it is used. See admin.h. */
#include "cli/api/admin.h"
#include "hub/http.h"
#include "oidc/provider/provider.h"

enum { FORM_BYTES_MAX = 4 * ADMIN_BODY_BYTES_MAX, HEX_BYTES = 2 * CRYPTO_HASH_BYTES + 1 };

static void add(struct buf *form, const char *name, const char *value)
{
    buf_printf(form, "&%s=", name);
    hub_http_append_path(form, value, true);
}

static struct buf form_of(const struct admin_call *call)
{
    struct buf form;
    buf_init(&form, FORM_BYTES_MAX);
    buf_append_text(&form, "client_id=");
    hub_http_append_path(&form, call->admin->options.client_id, true);
    return form;
}

static const char *state_of(const char *verifier, char out[HEX_BYTES])
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    const struct bytes text = bytes_of_text(verifier);
    crypto_blake2b(hash, (struct bytes){0}, &text, 1);
    crypto_hex(out, hash, sizeof(hash));
    return out;
}

/* Frees the form. NULL: the call has failed, with the provider's error code if it gave one. */
static struct json *post(struct admin_call *call, const char *endpoint, struct buf *form, const char *needed)
{
    struct provider provider = {.issuer = call->issuer, .is_cancelled = &call->admin->is_closing};
    struct error error = {0};
    struct buf pair;
    char header[4096] = "Authorization: Basic ";
    buf_init(&pair, sizeof(header) * 2 / 3);
    hub_http_append_path(&pair, call->admin->options.client_id, true);
    buf_append_u8(&pair, ':');
    hub_http_append_path(&pair, call->admin->secret, true);
    crypto_base64(header + strlen(header), pair.data, pair.length);
    struct json *answer =
        provider_ask(&provider, endpoint, buf_bytes(form), call->admin->secret[0] != '\0' ? header : NULL, &error);
    const char *code = json_text(json_get(answer, "error"));
    if (answer == NULL) {
        (void)admin_fail(call, error.status == STATUS_INVALID ? 400 : 502, "provider", "Can't sign in: %s", error.text);
    } else if (json_text(json_get(answer, needed)) == NULL) {
        (void)admin_fail(call, 400, code != NULL ? code : "provider", "The provider gave no %s: %s", needed,
                         code != NULL ? code : "check --scopes");
        json_free(answer);
        answer = NULL;
    }
    json_free(provider.discovered);
    buf_free(&pair);
    buf_free(form);
    return answer;
}

bool admin_sign_in_browser(struct admin_call *call)
{
    struct provider provider = {.issuer = call->issuer, .is_cancelled = &call->admin->is_closing};
    struct error error;
    uint8_t random[CRYPTO_HASH_BYTES];
    char verifier[HEX_BYTES], state[HEX_BYTES];
    const char *endpoint = provider_endpoint(&provider, "authorization_endpoint", &error);
    if (endpoint == NULL) {
        json_free(provider.discovered);
        return admin_fail(call, 502, "provider", "Can't sign in: %s", error.text);
    }
    crypto_random(random, sizeof(random));
    crypto_hex(verifier, random, sizeof(random));
    struct buf form = form_of(call), url;
    add(&form, "redirect_uri", call->admin->options.url);
    add(&form, "scope", call->admin->options.scopes);
    add(&form, "state", state_of(verifier, state));
    add(&form, "nonce", state);
    buf_init(&url, FORM_BYTES_MAX);
    buf_printf(&url, "%s%s%s&response_type=code&code_challenge_method=S256&code_challenge=", endpoint,
               strchr(endpoint, '?') != NULL ? "&" : "?", buf_text(&form));
    token_write_challenge(bytes_of_text(verifier), &url);
    json_begin_object(&call->json, NULL);
    json_add_text(&call->json, "url", buf_text(&url));
    json_add_text(&call->json, "verifier", verifier);
    json_end(&call->json);
    buf_free(&url);
    buf_free(&form);
    json_free(provider.discovered);
    return true;
}

bool admin_sign_in_device(struct admin_call *call)
{
    struct buf form = form_of(call);
    add(&form, "scope", call->admin->options.scopes);
    struct json *answer = post(call, "device_authorization_endpoint", &form, "device_code");
    if (answer == NULL) {
        return false;
    }
    json_write_value(&call->out, answer);
    json_free(answer);
    return true;
}

bool admin_sign_in_token(struct admin_call *call)
{
    const char *device = json_text(json_get(call->body, "device_code")),
               *code = json_text(json_get(call->body, "code")), *verifier = json_text(json_get(call->body, "verifier"));
    char state[HEX_BYTES] = "";
    struct token token;
    if (device == NULL && (code == NULL || verifier == NULL ||
                           !json_is_string(json_get(call->body, "state"), state_of(verifier, state)))) {
        return admin_fail(call, 400, "invalid", "This sign-in was not begun here. Sign in again.");
    }
    struct buf form = form_of(call);
    add(&form, "grant_type", device != NULL ? "urn:ietf:params:oauth:grant-type:device_code" : "authorization_code");
    add(&form, device != NULL ? "device_code" : "code", device != NULL ? device : code);
    if (device == NULL) {
        add(&form, "code_verifier", verifier);
        add(&form, "redirect_uri", call->admin->options.url);
    }
    struct json *answer = post(call, "token_endpoint", &form, "id_token");
    if (answer == NULL) {
        return false;
    }
    const struct bytes text = json_string(json_get(answer, "id_token"));
    const bool is_ours =
        token_read(text, &token) && (device != NULL || json_is_string(json_get(token.claims, "nonce"), state));
    json_begin_object(&call->json, NULL);
    json_add_bytes(&call->json, "token", text);
    json_end(&call->json);
    token_free(&token);
    json_free(answer);
    return is_ours || admin_fail(call, 400, "invalid", "The provider's token is not for this sign-in (nonce).");
}
