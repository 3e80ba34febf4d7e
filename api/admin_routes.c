/* api/admin_routes.c: the table of operations, which routes requests, says who may make them, and describes them. See admin.h. */
#include <stdarg.h>
#include <stdio.h>

#include "api/admin.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "router/console/console_files.h"
#include "router/openai/api_http.h"

enum { FRESH_US = 1000000, LACK_US = 10000000, ATTEMPTS = 4 };
enum { ALL = ADMIN_SIGNED_IN, MEMBER = ADMIN_MEMBER, LEAD = ADMIN_LEAD, FINANCE = ADMIN_FINANCE, ADMIN = ADMIN_ADMIN };

#define TENANT "/v1/tenants/{tenant}"
#define KEY    TENANT "/keys/{key}"
#define GUARDS "if_match|if_none_match"

/* clang-format off */
static const struct admin_route routes[] = {
    {{"POST", "/v1/sign-in/browser", "begin_browser_sign_in", "Begin the code flow", NULL, NULL, "BrowserFlow"}, 0, admin_sign_in_browser},
    {{"POST", "/v1/sign-in/device", "begin_device_sign_in", "Begin the device flow", NULL, NULL, "DeviceFlow"}, 0, admin_sign_in_device},
    {{"POST", "/v1/sign-in/token", "finish_sign_in", "Finish either flow", NULL, "Grant", "Token"}, 0, admin_sign_in_token},
    {{"GET", "/v1/me", "get_me", "Show your roles, tenants and keys", NULL, NULL, "Me"}, ALL, admin_me},
    {{"POST", "/v1/me/renew", "renew_my_keys", "Extend your keys, and suspend those in tenants that you have left", NULL, NULL, "Me"}, ALL, admin_renew},
    {{"GET", "/v1/tenants", "list_tenants", "List tenants", "after|limit", NULL, "Tenants"}, FINANCE | ADMIN, admin_list},
    {{"GET", TENANT, "get_tenant", "Show a tenant", NULL, NULL, "Tenant"}, LEAD | FINANCE | ADMIN, admin_get},
    {{"PUT", TENANT, "put_tenant", "Create or replace a tenant", GUARDS, "Tenant", "Tenant"}, ADMIN, admin_put},
    {{"DELETE", TENANT, "delete_tenant", "Remove a tenant and its keys", "if_match", NULL, NULL}, ADMIN, admin_delete},
    {{"POST", TENANT "/my-key", "create_my_key", "Create your key, or replace its secret at once", NULL, NULL, "Key"}, MEMBER, admin_my_key},
    {{"GET", TENANT "/my-costs", "get_my_costs", "Report your key's month", "month|by", NULL, "Costs"}, MEMBER, admin_my_costs},
    {{"GET", TENANT "/keys", "list_keys", "List a tenant's keys", "after|limit", NULL, "Keys"}, LEAD | ADMIN, admin_list},
    {{"GET", KEY, "get_key", "Show a key", NULL, NULL, "Key"}, LEAD | ADMIN, admin_get},
    {{"PUT", KEY, "put_key", "Create or replace a key; only a 201 has its secret", GUARDS, "Key", "Key"}, LEAD | ADMIN, admin_put},
    {{"DELETE", KEY, "delete_key", "Revoke a key", "if_match", NULL, NULL}, LEAD | ADMIN, admin_delete},
    {{"POST", KEY "/rotate", "rotate_key", "Give a key a new secret", "overlap_s|if_match", NULL, "Key"}, LEAD | ADMIN, admin_rotate},
    {{"GET", TENANT "/costs", "get_tenant_costs", "Report a tenant's month", "month|by", NULL, "Costs"}, LEAD | FINANCE | ADMIN, admin_costs},
    {{"GET", "/v1/costs", "get_costs", "Report a month", "month|by", NULL, "Costs"}, FINANCE | ADMIN, admin_costs},
    {{"GET", "/v1/costs.csv", "get_costs_csv", "Report a month as CSV", "month|by", NULL, "text/csv"}, FINANCE | ADMIN, admin_costs},
    {{"GET", "/v1/people", "list_people", "List people and their keys", NULL, NULL, "People"}, ADMIN, admin_people},
    {{"GET", "/v1/blocks", "list_blocks", "List blocked people", NULL, NULL, "Blocks"}, ADMIN, admin_blocks},
    {{"PUT", "/v1/blocks/{subject}", "block", "End a person's keys, tokens and sign-ins", "also", NULL, NULL}, ADMIN, admin_block},
    {{"DELETE", "/v1/blocks/{subject}", "unblock", "Lift a block", NULL, NULL, NULL}, ADMIN, admin_block},
};
static const struct admin_route ready = {{"GET", "/ready", "ready", NULL, NULL, NULL, NULL}, 0, NULL};
/* clang-format on */

/* ---- answers ----------------------------------------------------------------------------------------------------- */

static void begin_answer(struct admin_call *call, unsigned status)
{
    buf_clear(&call->out);
    call->status = status;
    call->type = "application/json";
    call->json = json_writer_of(&call->out, JSON_SPACED);
}

void admin_call_init(struct admin_call *call, struct admin *admin)
{
    *call = (struct admin_call){.admin = admin};
    buf_init(&call->out, ADMIN_ANSWER_BYTES_MAX);
    buf_init(&call->headers, HTTP_HEAD_BYTES_MAX);
    buf_append_text(&call->headers, CONSOLE_POLICY
                    "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\nReferrer-Policy: no-referrer\r\n");
    begin_answer(call, 200);
}

void admin_call_free(struct admin_call *call)
{
    token_free(&call->token);
    json_free(call->body);
    mem_free(call->issuer);
    buf_free(&call->out);
    buf_free(&call->headers);
}

bool admin_fail(struct admin_call *call, unsigned status, const char *code, const char *format, ...)
{
    char message[2 * ERROR_TEXT_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(message, sizeof(message), format, args);
    va_end(args);
    begin_answer(call, status);
    if (call->route != NULL && call->route->roles == 0 && call->route != &ready &&
        strcmp(code, "authorization_pending") != 0) {
        LOG_W("api", "sign_in_failed", "reason=%s", log_quoted(message));
    }
    buf_append_text(&call->headers, status == 401   ? "WWW-Authenticate: Bearer\r\n"
                                    : status == 429 ? "Retry-After: 60\r\n"
                                                    : "");
    json_begin_object(&call->json, NULL);
    json_begin_object(&call->json, "error");
    json_add_text(&call->json, "code", code);
    json_add_text(&call->json, "message", message);
    json_end(&call->json);
    json_end(&call->json);
    return false;
}

void admin_warn(struct admin_call *call, const char *warning)
{
    buf_printf(&call->headers, "x-shoal-warning: %s\r\n", warning);
}

bool admin_fail_with(struct admin_call *call, enum status status, const struct error *error)
{
    static const unsigned codes[STATUS_COUNT] = {
        [STATUS_INVALID] = 400, [STATUS_DENIED] = 403,   [STATUS_NOT_FOUND] = 404,
        [STATUS_EXISTS] = 409,  [STATUS_CONFLICT] = 409, [STATUS_LIMIT] = 409};
    call->has_raced = status == STATUS_CONFLICT;
    return status == STATUS_OK ||
           admin_fail(call, codes[status] != 0 ? codes[status] : 503, status_name(status), "%s", error->text);
}

/* ---- on the loop ------------------------------------------------------------------------------------------------- */

static const char *name_roles(unsigned roles, char out[96])
{
    static const char *const names[] = {"anybody who is signed in", "the tenant's members", "the tenant's leads",
                                        "finance", "admins"};
    for (size_t i = 0, used = 0; i < COUNT_OF(names); i++) {
        used +=
            (roles >> i & 1) != 0 ? (size_t)snprintf(out + used, 96 - used, "%s%s", used > 0 ? ", " : "", names[i]) : 0;
    }
    return roles != 0 ? out : NULL;
}

static bool serve_file(struct admin_call *call, struct bytes path)
{
    const struct {
        const char *path, *type;
        struct bytes content;
    } files[] = {{"/", "text/html; charset=utf-8", page_file_html()},
                 {"/page.js", "text/javascript; charset=utf-8", page_file_js()},
                 {"/page.css", "text/css; charset=utf-8", page_file_css()},
                 {"/page.svg", "image/svg+xml", console_file_svg()},
                 {"/health", "application/json", BYTES_LITERAL("{\"status\":\"ok\"}")}};
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        if (bytes_is(path, files[i].path)) {
            call->type = files[i].type;
            buf_append_bytes(&call->out, files[i].content);
        }
    }
    if (bytes_is(path, "/metrics") && call->admin->metrics != NULL) {
        call->type = "text/plain; version=0.0.4; charset=utf-8";
        metrics_print(call->admin->metrics, &call->out);
        return true;
    }
    if (bytes_is(path, "/openapi.json")) {
        struct openapi api = openapi_begin(&call->out, "shoal admin", "1");
        for (size_t i = 0; i < COUNT_OF(routes); i++) {
            openapi_add(&api, &routes[i].operation, name_roles(routes[i].roles, (char[96]){0}));
        }
        openapi_end(&api, page_file_json(), admin_fields_describe);
    }
    return call->out.length > 0;
}

static bool matches(struct admin_call *call, const char *pattern, struct bytes path)
{
    size_t at = 0;
    call->tenant_name[0] = call->name[0] = '\0';
    for (; *pattern != '\0' && at < path.length; pattern++) {
        if (*pattern != '{') {
            at = path.data[at] == (uint8_t)*pattern ? at + 1 : SIZE_MAX;
            continue;
        }
        const uint8_t *slash = memchr(path.data + at, '/', path.length - at);
        const struct bytes part =
            bytes_of(path.data + at, (slash != NULL ? (size_t)(slash - path.data) : path.length) - at);
        const bool is_tenant = strncmp(pattern, "{tenant}", 8) == 0;
        char *to = is_tenant ? call->tenant_name : call->name;
        if (part.length == 0 || !api_unescape(part, to, is_tenant ? sizeof(call->tenant_name) : sizeof(call->name)) ||
            !utf8_valid(bytes_of_text(to))) {
            return false;
        }
        at += part.length;
        pattern += strcspn(pattern, "}");
    }
    return *pattern == '\0' && at == path.length;
}

bool admin_begin(struct admin_call *call)
{
    struct bytes path = call->request->target;
    const struct bytes method = bytes_is(call->request->method, "HEAD") ? BYTES_LITERAL("GET") : call->request->method;
    const uint8_t *mark = memchr(path.data, '?', path.length);
    struct error error;
    char allowed[32] = "";
    if (mark != NULL) {
        call->query = bytes_of(mark + 1, (size_t)(path.data + path.length - mark - 1));
        path.length = (size_t)(mark - path.data);
    }
    if (bytes_is(method, "GET") && serve_file(call, path)) {
        return false;
    }
    if (bytes_is(method, "GET") && bytes_is(path, ready.operation.path)) {
        call->route = &ready;
        buf_append_text(&call->out, "{\"status\":\"ok\"}");
        return true;
    }
    for (size_t i = 0, used = 0; i < COUNT_OF(routes) && call->route == NULL; i++) {
        if (matches(call, routes[i].operation.path, path)) {
            call->route = bytes_is(method, routes[i].operation.method) ? &routes[i] : NULL;
            used += (size_t)snprintf(allowed + used, sizeof(allowed) - used, ", %s", routes[i].operation.method);
        }
    }
    if (allowed[0] == '\0') {
        return admin_fail(call, 404, "unknown_url",
                          "There is no such operation; /openapi.json lists them. Models are at %s.",
                          call->admin->options.router_url);
    }
    if (call->route == NULL) {
        buf_printf(&call->headers, "Allow: %s\r\n", allowed + 2);
        return admin_fail(call, 405, "method_not_supported", "Use %s.", allowed + 2);
    }
    return call->route->operation.takes == NULL || json_parse(call->request->body, &call->body, &error) == STATUS_OK ||
           admin_fail(call, 400, "invalid", "The body is not JSON: %s", error.text);
}

/* ---- on the cluster's thread ------------------------------------------------------------------------------------- */

/* The keys are read again only if something has changed. */
static void ask_leader(struct admin *admin, bool lacks_signing_key)
{
    const struct proto_fleet_ask question = {.takes_pages = true, .lacks_signing_key = lacks_signing_key};
    const struct proto_fleet *head = NULL, *known = admin->fleet;
    struct operator_channel **channel = &admin->channel;
    struct error *error = &(struct error){0};
    enum status status =
        *channel == NULL ? operator_open(admin->options.identity, admin->options.members, channel, error) : STATUS_OK;
    status = status == STATUS_OK ? OPERATOR_ASK(*channel, &question, ADMIN_ASK_MS, &head, error) : status;
    if (status == STATUS_OK && known != NULL &&
        known->incarnation != head->incarnation) { /* the channel's indexes are void */
        status = error_set(error, STATUS_BUSY, "the cluster was just restored");
    }
    if (status == STATUS_OK &&
        (known == NULL || known->view_index != head->view_index || known->wanted_index != head->wanted_index)) {
        status = operator_people(*channel, ADMIN_ASK_MS, &admin->fleet, error);
    }
    if (status != STATUS_OK && *channel != NULL) {
        operator_close(*channel);
        *channel = NULL;
    }
    if (status != STATUS_OK) {
        LOG_W("api", "cluster_unread", "reason=%s", log_quoted(error->text));
        admin->fleet = NULL;
    }
    admin->read_us = clock_mono_us();
}

static bool take_fleet(struct admin_call *call)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    if (fleet == NULL) {
        return admin_fail(call, 503, "unreachable",
                          "The cluster's leader does not answer this service. Existing keys go on working.");
    }
    call->tenant =
        manage_find_tenant(&(struct proto_wanted){.tenants = fleet->tenants, .tenants_count = fleet->tenants_count},
                           bytes_of_text(call->tenant_name));
    for (size_t i = 0; i < fleet->issuers_count; i++) {
        if (bytes_is(fleet->issuers[i].name, call->admin->options.issuer) && fleet->issuers[i].keys.length > 0) {
            mem_free(call->issuer);
            call->issuer = settings_clone_issuer(&fleet->issuers[i]);
            return true;
        }
    }
    return admin_fail(call, 503, "no_issuer",
                      "The cluster has no issuer %s, or none of its signing keys: see `shoal status`.",
                      call->admin->options.issuer);
}

bool admin_read_fleet(struct admin_call *call)
{
    ask_leader(call->admin, false);
    return take_fleet(call);
}

static bool authenticate(struct admin_call *call)
{
    struct admin *admin = call->admin;
    struct bytes text;
    const struct api_http http = {.authorization = http_request_header(call->request, "authorization")};
    token_free(&call->token);
    if (!api_key(&http, &text, &(struct openai_error){0}) || !token_read(admin_session_token(text), &call->token)) {
        return admin_fail(call, 401, "invalid_token",
                          "Pass a token of the provider as 'Authorization: Bearer TOKEN'. API keys are for routers.");
    }
    if (token_audience(&call->token, call->issuer).length > 0) { /* a router may have seen it */
        return admin_fail(call, 401, "invalid_token",
                          "The token has the routers' audience. This service needs its own client and audience.");
    }
    const bool is_access = admin->options.audience != NULL &&
                           token_is_for(&call->token, call->issuer, bytes_of_text(admin->options.audience));
    struct token_keys *keys = token_keys_new(call->issuer->keys);
    const char *fault = token_verify(&call->token, admin_session_token(text), call->issuer,
                                     bytes_of_text(is_access ? admin->options.audience : admin->options.client_id),
                                     keys, clock_wall_us() / 1000000);
    token_keys_free(keys);
    if (fault == token_unknown_key && clock_mono_us() - admin->lacked_us > LACK_US) {
        admin->lacked_us = clock_mono_us();
        ask_leader(admin, true);
    }
    return fault == NULL ? admin_session_read(call, text)
                         : admin_fail(call, 401, "invalid_token", "The token %s.", fault);
}

static bool is_in(const struct admin_call *call, const struct opts_list *groups)
{
    bool is = false;
    for (size_t i = 0; i < groups->count; i++) {
        is |= token_has_group(&call->token, call->issuer, bytes_of_text(groups->items[i]));
    }
    return is;
}

unsigned admin_roles(const struct admin_call *call, const struct proto_view_tenant *tenant)
{
    const struct admin_options *options = &call->admin->options;
    unsigned roles =
        ALL | (is_in(call, &options->admins) ? ADMIN : 0U) | (is_in(call, &options->finance) ? FINANCE : 0U);
    for (size_t i = 0; i < options->portals.count; i++) {
        const char *portal = options->portals.items[i];
        if (bytes_is(people_subject_of(bytes_of_text(call->token.person)), portal) ||
            json_is_string(json_get(call->token.claims, "sub"), portal)) {
            roles |= ADMIN;
        }
    }
    if (tenant != NULL && token_group_in(&call->token, call->issuer, tenant).length > 0) {
        roles |=
            MEMBER |
            (token_group_among(&call->token, call->issuer, tenant->leads, tenant->leads_count).length > 0 ? LEAD : 0U);
    }
    return roles;
}

static bool authorize(struct admin_call *call)
{
    if (token_groups_fault(&call->token, call->issuer) == token_overage) {
        return admin_fail(call, 403, "denied", "The token %s.", token_overage);
    }
    call->roles = admin_roles(call, call->tenant);
    return (call->roles & call->route->roles) != 0 ||
           admin_fail(call, 403, "denied", "This is for: %s. Your groups: %s.",
                      name_roles(call->route->roles, (char[96]){0}),
                      token_name_groups(&call->token, call->issuer, (char[TOKEN_GROUPS_BYTES]){0}));
}

/* Strangers are judged by a state that may be a second old, so that they can't keep the leader busy. */
bool admin_perform(struct admin_call *call)
{
    struct admin *admin = call->admin;
    if (!(clock_mono_us() - admin->read_us > FRESH_US ? admin_read_fleet(call) : take_fleet(call))) {
        return false;
    }
    if (call->route->roles == 0) {
        return call->route->handle != NULL;
    }
    if (!authenticate(call)) {
        return false;
    }
    for (int attempt = 0; attempt == 0 || (attempt < ATTEMPTS && call->has_raced); attempt++) {
        call->has_raced = false;
        begin_answer(call, call->route->operation.gives != NULL ? 200 : 204);
        if (admin_read_fleet(call) && authenticate(call) && admin_admit_person(call) && authorize(call)) {
            (void)call->route->handle(call);
        }
    }
    return false;
}
