/* api: see api.h. */
#include "router/endpoints/api.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/format.h"
#include "router/calls/router_requests.h"
#include "router/calls/router_resume.h"
#include "router/console/console_files.h"
#include "router/console/openapi.h"
#include "router/core/router_replies.h"
#include "router/dialects/dialects.h"
#include "router/endpoints/router_asks.h"
#include "router/endpoints/router_console.h"
#include "router/endpoints/router_facts.h"
#include "router/endpoints/router_files.h"
#include "router/endpoints/router_models.h"
#include "router/selection/router_signals.h"

static api_handler describe, open_socket;

/* clang-format off */
#define OPERATIONS(...) .operations = (const struct openapi_operation[]){__VA_ARGS__, {0}}
#define GET(path, id, summary, parameters, gives) {"GET", path, id, summary, parameters, NULL, gives}
/* clang-format on */

static const struct endpoint {
    const char *path; /* ending in '/': a prefix with a name behind it */
    const char *method;
    const char *allow; /* not NULL: all of its methods, of which `method` is the first */
    bool needs_key, needs_view;
    bool takes_key;  /* with a query, it checks a key if there is one */
    bool is_console; /* then the name behind a prefix may be empty */
    api_handler *answer;
    api_handler *takes_head;                    /* of a POST, whose body is a form */
    const struct openapi_operation *operations; /* NULL: it is the console's, and not a stable API */
} endpoints[] = {
    {.path = "/v1/models",
     OPERATIONS(GET("/v1/models", "list_models", "List the models that the key may use", NULL, "Models")),
     .method = "GET",
     .answer = models_list,
     .needs_key = true},
    {.path = "/v1/models/",
     OPERATIONS(GET("/v1/models/{model}", "get_model", "Show a model", NULL, "Model")),
     .method = "GET",
     .answer = models_tell,
     .needs_key = true},
    {.path = "/v1/streams/",
     OPERATIONS(GET("/v1/streams/{id}", "resume_stream", "Resume a stream", "last_event", "text/event-stream")),
     .method = "GET",
     .answer = resume_receive,
     .needs_key = true},
    {.path = "/v1/usage",
     OPERATIONS(GET("/v1/usage", "get_usage", "Show the key's usage by hour", "start_time|end_time|next", "Usage")),
     .method = "GET",
     .answer = asks_usage,
     .needs_key = true},
    {.path = "/v1/feedback",
     OPERATIONS({"POST", "/v1/feedback", "rate", "Rate a response", NULL, "Feedback", "Feedback"}),
     .method = "POST",
     .answer = signals_feedback,
     .needs_key = true},
    {.path = API_UPLOAD_PATH,
     OPERATIONS(GET("/v1/files", "list_files", "List files", "after|limit", "Standard"),
                {"POST", "/v1/files", "upload_file", "Upload a file", NULL, "multipart/form-data", "Standard"}),
     .method = "GET",
     .allow = "GET, HEAD, POST",
     .answer = files_files,
     .takes_head = files_upload_head,
     .needs_key = true},
    {.path = "/v1/files/",
     OPERATIONS(GET("/v1/files/{id}", "get_file", "Show a file", NULL, "Standard"),
                {"DELETE", "/v1/files/{id}", "delete_file", "Delete a file", NULL, NULL, "Standard"},
                GET("/v1/files/{id}/content", "download_file", "Download a file", NULL, "*/*")),
     .method = "GET",
     .allow = "GET, HEAD, DELETE",
     .answer = files_file,
     .needs_key = true},
    {.path = "/v1/batches",
     OPERATIONS(GET("/v1/batches", "list_batches", "List batches", "after|limit", "Standard"),
                {"POST", "/v1/batches", "create_batch", "Start a batch", NULL, "Standard", "Standard"}),
     .method = "GET",
     .allow = "GET, HEAD, POST",
     .answer = files_batches,
     .needs_key = true},
    {.path = "/v1/batches/",
     OPERATIONS(GET("/v1/batches/{id}", "get_batch", "Show a batch", NULL, "Standard"),
                {"POST", "/v1/batches/{id}/cancel", "cancel_batch", "Cancel a batch", NULL, NULL, "Standard"}),
     .method = "GET",
     .allow = "GET, HEAD, POST",
     .answer = files_batch,
     .needs_key = true},
    {.path = "/v1/responses/",
     OPERATIONS(GET("/v1/responses/{id}", "get_response", "Show a stored response", NULL, "Standard"),
                {"DELETE", "/v1/responses/{id}", "delete_response", "Delete a stored response", NULL, NULL, "Standard"},
                GET("/v1/responses/{id}/input_items", "list_input_items", "List its input", "after|limit", "Standard")),
     .method = "GET",
     .allow = "GET, HEAD, DELETE",
     .answer = files_response,
     .needs_key = true},
    {.path = "/tokenizer_info",
     OPERATIONS(GET("/tokenizer_info", "get_tokenizer", "Show a model's tokenizer", "of_model", "Standard")),
     .method = "GET",
     .answer = models_tokenizer,
     .needs_key = true},
    {.path = "/health",
     OPERATIONS(GET("/health", "health", "Liveness", NULL, "Health")),
     .method = "GET",
     .answer = facts_health},
    {.path = "/ready",
     OPERATIONS(GET("/ready", "ready", "Readiness", "of_model", "Health")),
     .method = "GET",
     .answer = facts_ready,
     .takes_key = true},
    {.path = "/version",
     OPERATIONS(GET("/version", "version", "Show the version", NULL, "Version")),
     .method = "GET",
     .answer = facts_version},
    {.path = "/metrics",
     OPERATIONS(GET("/metrics", "metrics", "Prometheus metrics", NULL, "text/plain")),
     .method = "GET",
     .answer = facts_metrics},
    {.path = "/openapi.json", .method = "GET", .answer = describe},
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
    {.path = "/ui/gpu-time",
     .method = "GET",
     .answer = console_gpu_time,
     .is_console = true,
     .needs_key = true,
     .needs_view = true},
    {.path = "/ui/requests", .method = "GET", .answer = console_requests, .is_console = true, .needs_key = true},
    {.path = "/ui/tenants", .method = "GET", .answer = console_tenants, .is_console = true, .needs_key = true},
    {.path = "/ui/budgets", .method = "GET", .answer = asks_budgets, .is_console = true, .needs_key = true},
    {.path = "/ui/batches", .method = "GET", .answer = files_survey, .is_console = true, .needs_key = true},
    {.path = "/ui/models", .method = "GET", .answer = console_models, .is_console = true, .needs_key = true},
    {.path = "/ui/usage", .method = "GET", .answer = asks_usage, .is_console = true, .needs_key = true},
    {.path = "/ui/catalog", .method = "GET", .answer = models_list, .is_console = true, .needs_key = true},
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

static void describe(struct router *router, const struct router_event *event, const struct api_call *call)
{
    (void)call;
    static const char who[] = "an API key, or a token of one of the cluster's issuers";
    struct buf body;
    buf_init(&body, PROTO_FRAME_BYTES_MAX);
    struct openapi api = openapi_begin(&body, "shoal router", router->config.version);
    for (size_t i = 0; i < COUNT_OF(endpoints); i++) {
        for (const struct openapi_operation *one = endpoints[i].operations; one != NULL && one->path != NULL; one++) {
            openapi_add(&api, one, endpoints[i].needs_key ? who : NULL);
        }
    }
    for (const struct dialect *const *dialect = dialects; *dialect != NULL; dialect++) {
        for (size_t i = 0; i < (*dialect)->endpoints_count; i++) {
            char path[96];
            const struct dialect_endpoint *one = &(*dialect)->endpoints[i];
            const char *star = strchr(one->path, '*');
            const bool calls = one->task == DIALECT_CALL;
            const char *takes = one->takes_form ? "multipart/form-data" : "Standard";
            (void)format_into(path, sizeof(path), "%.*s%s%s", (int)strcspn(one->path, "*"), one->path,
                              star != NULL ? "{model}" : "", star != NULL ? star + 1 : "");
            openapi_add(&api,
                        &(struct openapi_operation){tasks[one->task].method, path, NULL,
                                                    calls ? "Call a model" : "Metadata or readiness", NULL,
                                                    calls ? takes : NULL, "Standard"},
                        tasks[one->task].needs_key ? who : NULL);
        }
    }
    openapi_end(&api, console_file_json(), NULL);
    replies_ok(router, event, "application/json", &body);
}

/* Upon 426, Codex uses POST at once. That is also the way through a proxy that drops the upgrade. */
static void open_socket(struct router *router, const struct router_event *event, const struct api_call *call)
{
    static const char wanted[] = "websocket";
    const struct bytes upgrade = api_header(event->http, "Upgrade");
    const bool is_wanted =
        upgrade.length == strlen(wanted) && strncasecmp((const char *)upgrade.data, wanted, upgrade.length) == 0;
    if (!is_wanted || !bytes_is(api_header(event->http, "Sec-WebSocket-Version"), "13") ||
        api_header(event->http, "Sec-WebSocket-Key").length == 0) {
        struct openai_error error;
        openai_fail(&error, 426, "upgrade_required", NULL,
                    "Use POST, or open a WebSocket of version 13 over HTTP/1.1.");
        replies_refuse(router, event, call, &error);
        return;
    }
    struct router_action *action = actions_open(router->actions, ROUTER_ANSWER, event->target);
    action->http_status = 101;
    action->tenant = load_u64le(call->caller.tenant->secret.data);
}

static const struct endpoint *endpoint_of_dialect(const struct api_http *http, const struct dialect_endpoint *own)
{
    static const struct endpoint socket = {.method = "GET", .answer = open_socket, .needs_key = true};
    return own->takes_socket && bytes_is(http->method, "GET") ? &socket : &tasks[own->task];
}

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

static bool has_key(const struct api_http *http)
{
    struct bytes key;
    return api_key(http, &key, &(struct openai_error){0});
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

/* Fills in the call's dialect, its endpoint there, and what follows the endpoint's path. NULL: the path is unknown. */
static const struct endpoint *match(const struct api_http *http, struct bytes path, struct api_call *call)
{
    call->endpoint = dialects_match(path, &call->rest);
    call->dialect = call->endpoint != NULL ? call->endpoint->dialect : dialects_guess(http, path);
    if (call->endpoint != NULL) {
        return endpoint_of_dialect(http, call->endpoint);
    }
    const struct endpoint *endpoint = find_endpoint(http, path);
    if (endpoint != NULL) {
        call->rest = bytes_of(path.data + strlen(endpoint->path), path.length - strlen(endpoint->path));
    }
    return endpoint;
}

/* Clients of other gateways have a base URL without /v1. */
static const struct endpoint *match_under_v1(const struct api_http *http, struct bytes path, struct api_call *call)
{
    static const char version[] = "/v1";
    uint8_t whole[512];
    if (path.length < 2 || strlen(version) + path.length > sizeof(whole)) {
        return NULL;
    }
    memcpy(whole, version, sizeof(version));
    memcpy(whole + strlen(version), path.data, path.length);
    struct api_call tried = *call;
    const struct endpoint *endpoint = match(http, bytes_of(whole, strlen(version) + path.length), &tried);
    if (endpoint != NULL) {
        tried.rest.data = tried.rest.data != NULL ? path.data + (tried.rest.data - (whole + strlen(version))) : NULL;
        *call = tried;
    }
    return endpoint;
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
    const struct endpoint *endpoint = match(http, path, call);
    if (endpoint == NULL && (endpoint = match_under_v1(http, path, call)) == NULL) {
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
    const bool takes_form = call->takes_head != NULL || (call->endpoint != NULL && call->endpoint->takes_form);
    if (post && !takes_form && call->dialect->read_head == NULL && !is_json(http->content_type)) {
        return openai_fail(error, 415, "unsupported_content_type", NULL,
                           "Unsupported Content-Type: the body must be application/json.");
    }
    const struct bytes encoding = post ? api_header(http, "Content-Encoding") : (struct bytes){0};
    if (encoding.length > 0 && !bytes_is(encoding, "identity")) {
        return openai_fail(error, 415, "unsupported_content_type", NULL,
                           "Compressed bodies are not supported: send the request without Content-Encoding.");
    }
    call->answer = endpoint->answer;
    call->makes_text = call->endpoint != NULL && call->endpoint->is_batchable;
    call->needs_key = endpoint->needs_key || (endpoint->takes_key && call->query.length > 0 && has_key(http));
    call->needs_view = endpoint->needs_view;
    return true;
}
