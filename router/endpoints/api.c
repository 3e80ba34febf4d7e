/* api: see api.h. */
#include "router/endpoints/api.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "router/calls/router_requests.h"
#include "router/calls/router_resume.h"
#include "router/dialects/dialects.h"
#include "router/endpoints/router_asks.h"
#include "router/endpoints/router_console.h"
#include "router/endpoints/router_facts.h"
#include "router/endpoints/router_files.h"
#include "router/endpoints/router_models.h"
#include "router/selection/router_signals.h"

static const struct endpoint {
    const char *path; /* ending in '/': a prefix with a name behind it */
    const char *method;
    const char *allow; /* not NULL: all of its methods, of which `method` is the first */
    bool needs_key, needs_view;
    bool is_console; /* then the name behind a prefix may be empty */
    api_handler *answer;
    api_handler *takes_head; /* of a POST, whose body is a form */
} endpoints[] = {
    {.path = "/v1/models", .method = "GET", .answer = models_list, .needs_key = true},
    {.path = "/v1/models/", .method = "GET", .answer = models_tell, .needs_key = true},
    {.path = "/v1/streams/", .method = "GET", .answer = resume_receive, .needs_key = true},
    {.path = "/v1/usage", .method = "GET", .answer = asks_usage, .needs_key = true},
    {.path = "/v1/feedback", .method = "POST", .answer = signals_feedback, .needs_key = true},
    {.path = API_UPLOAD_PATH,
     .method = "GET",
     .allow = "GET, HEAD, POST",
     .answer = files_files,
     .takes_head = files_upload_head,
     .needs_key = true},
    {.path = "/v1/files/", .method = "GET", .allow = "GET, HEAD, DELETE", .answer = files_file, .needs_key = true},
    {.path = "/v1/batches", .method = "GET", .allow = "GET, HEAD, POST", .answer = files_batches, .needs_key = true},
    {.path = "/v1/batches/", .method = "GET", .allow = "GET, HEAD, POST", .answer = files_batch, .needs_key = true},
    {.path = "/v1/responses/",
     .method = "GET",
     .allow = "GET, HEAD, DELETE",
     .answer = files_response,
     .needs_key = true},
    {.path = "/tokenizer_info", .method = "GET", .answer = models_tokenizer, .needs_key = true},
    {.path = "/health", .method = "GET", .answer = facts_health},
    {.path = "/ready", .method = "GET", .answer = facts_ready},
    {.path = "/version", .method = "GET", .answer = facts_version},
    {.path = "/metrics", .method = "GET", .answer = facts_metrics},
    {.path = "/ui", .method = "GET", .answer = console_page, .is_console = true},
    {.path = "/ui/key", .method = "GET", .answer = console_key, .is_console = true, .needs_key = true},
    {.path = "/ui/fleet",
     .method = "GET",
     .answer = console_fleet,
     .is_console = true,
     .needs_key = true,
     .needs_view = true},
    {.path = "/ui/costs",
     .method = "GET",
     .answer = asks_usage,
     .is_console = true,
     .needs_key = true,
     .needs_view = true},
    {.path = "/ui/events",
     .method = "GET",
     .answer = asks_events,
     .is_console = true,
     .needs_key = true,
     .needs_view = true},
    {.path = "/ui/requests", .method = "GET", .answer = console_requests, .is_console = true, .needs_key = true},
    {.path = "/ui/tenants", .method = "GET", .answer = console_tenants, .is_console = true, .needs_key = true},
    {.path = "/ui/budgets", .method = "GET", .answer = asks_budgets, .is_console = true, .needs_key = true},
    {.path = "/ui/batches", .method = "GET", .answer = files_survey, .is_console = true, .needs_key = true},
    {.path = "/ui/models", .method = "GET", .answer = console_models, .is_console = true, .needs_key = true},
    {.path = "/ui/", .method = "GET", .answer = console_file, .is_console = true},
};

/* How the dialects' endpoints are served. */
static const struct endpoint tasks[] = {
    [DIALECT_CALL] = {.method = "POST", .answer = requests_receive, .needs_key = true},
    [DIALECT_MODEL] = {.method = "GET", .answer = models_tell, .needs_key = true},
    [DIALECT_MODEL_READY] = {.method = "GET", .answer = facts_for_dialect, .needs_key = true},
    [DIALECT_SERVER] = {.method = "GET", .answer = facts_for_dialect},
    [DIALECT_LIVE] = {.method = "GET", .answer = facts_for_dialect},
    [DIALECT_READY] = {.method = "GET", .answer = facts_for_dialect},
};

static const struct endpoint *find_endpoint(const struct api_http *http, struct bytes path)
{
    static const struct endpoint home = {.path = "/", .method = "GET", .answer = console_home, .is_console = true};
    if (bytes_is(path, "/") && bytes_contains(api_header(http, "accept"), "text/html")) {
        return &home;
    }
    for (size_t i = 0; i < COUNT_OF(endpoints); i++) {
        struct bytes known = bytes_of_text(endpoints[i].path);
        bool prefix = known.data[known.length - 1] == '/';
        if (prefix ? bytes_starts_with(path, known) && (path.length > known.length || endpoints[i].is_console)
                   : bytes_equal(path, known)) {
            return &endpoints[i];
        }
    }
    return NULL;
}

/* "application/json", whatever parameters follow. An absent type is taken for it, as clients by hand leave it out. */
static bool is_json(struct bytes type)
{
    static const char json[] = "application/json";
    size_t length = sizeof(json) - 1;
    if (type.length == 0) {
        return true;
    }
    if (type.length < length || strncasecmp((const char *)type.data, json, length) != 0) {
        return false;
    }
    return type.length == length || type.data[length] == ';' || type.data[length] == ' ';
}

/* A HEAD asks for a GET's headers. */
static const char *methods_of(const struct endpoint *endpoint)
{
    return endpoint->allow != NULL                ? endpoint->allow
           : strcmp(endpoint->method, "GET") == 0 ? "GET, HEAD"
                                                  : endpoint->method;
}

static bool is_allowed(struct bytes method, const char *allowed)
{
    for (; *allowed != '\0'; allowed += strspn(allowed, ", ")) {
        const struct bytes word = bytes_of(allowed, strcspn(allowed, ","));
        if (bytes_equal(method, word)) {
            return true;
        }
        allowed += word.length;
    }
    return false;
}

/* Proxies' clients send the whole address. */
static struct bytes without_host(struct bytes target)
{
    static const char *const schemes[] = {"http://", "https://"};
    for (size_t i = 0; i < COUNT_OF(schemes); i++) {
        size_t length = strlen(schemes[i]);
        if (target.length <= length || strncasecmp((const char *)target.data, schemes[i], length) != 0) {
            continue;
        }
        while (length < target.length && target.data[length] != '/' && target.data[length] != '?') {
            length++;
        }
        const struct bytes path = bytes_of(target.data + length, target.length - length);
        return path.length > 0 && path.data[0] == '/' ? path : BYTES_LITERAL("/");
    }
    return target;
}

bool api_resolve(const struct api_http *http, struct api_call *call, struct openai_error *error)
{
    struct bytes path = without_host(http->target);
    *call = (struct api_call){0};
    for (size_t i = 0; i < path.length; i++) {
        if (path.data[i] == '?') {
            call->query = bytes_of(path.data + i + 1, path.length - i - 1);
            path.length = i;
        }
    }
    call->endpoint = dialects_match(path, &call->rest);
    call->dialect = call->endpoint != NULL ? call->endpoint->dialect : dialects_guess(http, path);
    const struct endpoint *endpoint = call->endpoint != NULL ? &tasks[call->endpoint->task] : find_endpoint(http, path);
    if (endpoint == NULL) {
        return openai_fail(error, 404, "unknown_url", NULL, "Unknown request URL: %.*s %.*s.",
                           (int)MIN_OF(http->method.length, 16U), http->method.data, (int)MIN_OF(path.length, 200U),
                           path.data);
    }
    call->is_probe = !endpoint->needs_key || endpoint->is_console;
    if (!is_allowed(http->method, methods_of(endpoint))) {
        call->allow = methods_of(endpoint);
        return openai_fail(error, 405, "method_not_supported", NULL, "Method %.*s is not allowed on %.*s; use %s.",
                           (int)MIN_OF(http->method.length, 16U), http->method.data, (int)MIN_OF(path.length, 200U),
                           path.data, endpoint->allow != NULL ? endpoint->allow : endpoint->method);
    }
    bool post = bytes_equal(http->method, BYTES_LITERAL("POST"));
    call->takes_head = post ? endpoint->takes_head : NULL;
    if (post && call->takes_head == NULL && call->dialect->read_head == NULL && !is_json(http->content_type)) {
        return openai_fail(error, 415, "unsupported_content_type", NULL,
                           "Unsupported Content-Type: the body must be application/json.");
    }
    if (call->endpoint == NULL) {
        call->rest = bytes_of(path.data + strlen(endpoint->path), path.length - strlen(endpoint->path));
    }
    call->answer = endpoint->answer;
    call->makes_text = call->endpoint != NULL && call->endpoint->is_batchable;
    call->needs_key = endpoint->needs_key;
    call->needs_view = endpoint->needs_view;
    return true;
}
