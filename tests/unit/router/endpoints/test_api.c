/* Endpoints, methods, content types and keys. */
#include "router/calls/router_requests.h"
#include "router/endpoints/api.h"
#include "router/endpoints/router_facts.h"
#include "router/endpoints/router_models.h"
#include "tests/unit/router/support.h"

static struct api_call call;
static struct openai_error error;

static bool resolve(const char *method, const char *target, const char *type)
{
    const struct api_http http = {
        .method = bytes_of_text(method), .target = bytes_of_text(target), .content_type = bytes_of_text(type)};
    error = (struct openai_error){0};
    return api_resolve(&http, &call, &error);
}

static void endpoints_are_found(void **state)
{
    (void)state;
    assert_true(resolve("POST", "/v1/chat/completions", "application/json"));
    assert_ptr_equal(call.answer, requests_receive);
    assert_true(call.makes_text && call.endpoint->kind == OPENAI_CHAT);
    assert_true(call.needs_key);
    assert_true(resolve("POST", "/v1/completions?x=1", "Application/JSON; charset=utf-8"));
    assert_ptr_equal(call.answer, requests_receive);
    assert_true(call.makes_text && call.endpoint->kind == OPENAI_COMPLETION);
    assert_true(resolve("GET", "/v1/models", ""));
    assert_ptr_equal(call.answer, models_list);
    assert_false(call.makes_text);
    assert_true(resolve("GET", "/v1/models/a%2Fb", ""));
    assert_ptr_equal(call.answer, models_tell);
    assert_true(bytes_equal(call.rest, BYTES_LITERAL("a%2Fb")));
    assert_true(resolve("GET", "/health", ""));
    assert_false(call.needs_key);
    assert_true(resolve("GET", "/metrics", ""));
    assert_true(resolve("HEAD", "/health", ""));
    assert_ptr_equal(call.answer, facts_health);
    assert_false(call.needs_key);
    assert_true(resolve("GET", "http://127.0.0.1:8000/v1/models?x", ""));
    assert_ptr_equal(call.answer, models_list);
}

static void what_does_not_fit_is_said(void **state)
{
    (void)state;
    assert_false(resolve("GET", "/v2/models", ""));
    assert_int_equal(error.http_status, 404);
    assert_false(resolve("GET", "http://127.0.0.1:8000", ""));
    assert_false(resolve("GET", "/v1/models/", ""));
    assert_int_equal(error.http_status, 404);
    assert_false(resolve("GET", "/v1/chat/completions", ""));
    assert_int_equal(error.http_status, 405);
    assert_string_equal(call.allow, "POST");
    assert_false(resolve("DELETE", "/v1/models/m", ""));
    assert_int_equal(error.http_status, 405);
    assert_string_equal(call.allow, "GET, HEAD");
    assert_false(resolve("POST", "/v1/completions", "text/plain"));
    assert_int_equal(error.http_status, 415);
    assert_false(resolve("POST", "/v1/completions", "application/jsonx"));
    assert_int_equal(error.http_status, 415);
}

static bool key_of(const char *header, struct bytes *key)
{
    const struct api_http http = {.authorization = bytes_of_text(header)};
    return api_key(&http, key, &error);
}

static void keys_are_bearer_tokens(void **state)
{
    (void)state;
    struct bytes key;
    assert_true(key_of("Bearer sk-1", &key));
    assert_true(bytes_equal(key, BYTES_LITERAL("sk-1")));
    assert_true(key_of("bearer  sk-1", &key));
    assert_true(bytes_equal(key, BYTES_LITERAL("sk-1")));
    struct api_http http = {.api_key = BYTES_LITERAL("sk-2")};
    assert_true(api_key(&http, &key, &error) && bytes_equal(key, BYTES_LITERAL("sk-2"))); /* as Anthropic's clients */
    http.authorization = BYTES_LITERAL("Bearer sk-1");
    assert_true(api_key(&http, &key, &error) && bytes_equal(key, BYTES_LITERAL("sk-1")));
    static const char *const bad[] = {"", "Bearer", "Bearer ", "Basic abc", "sk-1"};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        assert_false(key_of(bad[i], &key));
        assert_int_equal(error.http_status, 401);
    }
}

static void a_key_may_be_a_password(void **state)
{
    (void)state;
    uint8_t room[API_BASIC_BYTES_MAX];
    struct bytes key;
    struct api_http http = {.authorization = BYTES_LITERAL("Basic dTpzay0x")}; /* u:sk-1 */
    assert_true(api_basic_key(&http, room, &key) && bytes_equal(key, BYTES_LITERAL("sk-1")));
    http.api_key = BYTES_LITERAL("sk-2");
    assert_false(api_basic_key(&http, room, &key));
    static const char *const bad[] = {"", "Basic ", "Basic abc", "Basic dTo=", "Basic c2stMQ==", "Bearer dTpzay0x"};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        assert_false(api_basic_key(&(struct api_http){.authorization = bytes_of_text(bad[i])}, room, &key));
    }
}

static void names_are_unescaped(void **state)
{
    (void)state;
    char out[8];
    assert_true(api_unescape(BYTES_LITERAL("a%2Fb%c3"), out, sizeof(out)));
    assert_string_equal(out, "a/b\xc3");
    assert_false(api_unescape(BYTES_LITERAL("a%2"), out, sizeof(out)));
    assert_false(api_unescape(BYTES_LITERAL("a%zz"), out, sizeof(out)));
    assert_false(api_unescape(BYTES_LITERAL("a%00"), out, sizeof(out)));
    assert_false(api_unescape(BYTES_LITERAL("12345678"), out, sizeof(out)));
    assert_true(api_unescape(BYTES_LITERAL("1234567"), out, sizeof(out)));
}

static void parameters_are_found_in_a_query(void **state)
{
    (void)state;
    char out[8];
    assert_true(resolve("GET", "/ready?x=1&model=a%2Fb&y", ""));
    assert_ptr_equal(call.answer, facts_ready);
    assert_true(api_parameter(call.query, "model", out, sizeof(out)));
    assert_string_equal(out, "a/b");
    assert_true(api_parameter(call.query, "y", out, sizeof(out)));
    assert_string_equal(out, "");
    assert_true(api_parameter(call.query, "mode", out, sizeof(out)));
    assert_string_equal(out, "");
    assert_false(api_parameter(BYTES_LITERAL("model=12345678"), "model", out, sizeof(out)));
    assert_false(api_parameter(BYTES_LITERAL("&&model=%0"), "model", out, sizeof(out)));
    assert_true(resolve("GET", "/ready", ""));
    assert_true(api_parameter(call.query, "model", out, sizeof(out)));
    assert_string_equal(out, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(endpoints_are_found),    cmocka_unit_test(what_does_not_fit_is_said),
        cmocka_unit_test(keys_are_bearer_tokens), cmocka_unit_test(a_key_may_be_a_password),
        cmocka_unit_test(names_are_unescaped),    cmocka_unit_test(parameters_are_found_in_a_query),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
