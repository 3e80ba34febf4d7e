/* router_console: see router_console.h. */
#include "router/endpoints/router_console.h"

#include "base/check.h"
#include "base/json/writer.h"
#include "base/log.h"
#include "base/mem.h"
#include "proto/people.h"
#include "router/console/console_files.h"
#include "router/console/console_fleet.h"
#include "router/console/console_reasons.h"
#include "router/console/console_tenants.h"
#include "router/core/router_replies.h"
#include "router/endpoints/router_asks.h"
#include "router/endpoints/router_models.h"

enum { ARENA_BYTES = 64 << 20, BODY_BYTES_MAX = 64 << 20, FIRST_ASK_US = 500000 };

/* The leader is asked in this order, so STATUS comes last and its age is that of all. */
enum answer { NODES, LATENCY, CHANGES, BUDGETS, PLACEMENTS, STATUS, ANSWERS };
static const enum proto_opcode opcodes[ANSWERS] = {PROTO_NODES,   PROTO_LATENCY,    PROTO_CHANGES,
                                                   PROTO_BUDGETS, PROTO_PLACEMENTS, PROTO_STATUS};

struct report {
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    struct status_problems problems; /* of a status, found after its reasons were redacted */
};

struct console {
    struct report *kept[ANSWERS]; /* NULL: none */
    uint64_t watched_us;          /* 0: nobody watches */
    uint64_t asked_us, answered_us;
};

void console_open(struct router *router)
{
    router->console = mem_new(struct console);
}

static void drop(struct report *kept)
{
    if (kept != NULL) {
        status_problems_free(&kept->problems);
        buf_free(&kept->frame);
        arena_free(&kept->arena);
        mem_free(kept);
    }
}

static void forget(struct console *console)
{
    for (size_t i = 0; i < ANSWERS; i++) {
        drop(console->kept[i]);
    }
    *console = (struct console){0};
}

void console_close(struct router *router)
{
    forget(router->console);
    mem_free(router->console);
}

/* ---- the leader */

static const union proto_any *answer_of(const struct console *console, enum answer answer)
{
    static const union proto_any none;
    return console->kept[answer] != NULL ? &console->kept[answer]->message.any : &none;
}

void console_tick(struct router *router)
{
    struct console *console = router->console;
    const uint64_t pause_us = console->kept[STATUS] != NULL ? CONSOLE_ASK_US : FIRST_ASK_US;
    if (console->watched_us == 0) {
        return;
    }
    if (router->now_us - console->watched_us >= CONSOLE_WATCH_US) {
        forget(console);
    } else if (console->asked_us == 0 || router->now_us - console->asked_us >= pause_us) {
        const struct proto_changes *known = &answer_of(console, CHANGES)->changes;
        console->asked_us = router->now_us;
        actions_ask_leader(router->actions, PROTO_NODES_ASK, &(struct proto_nodes_ask){0});
        actions_ask_leader(router->actions, PROTO_LATENCY_ASK, &(struct proto_latency_ask){0});
        actions_ask_leader(
            router->actions, PROTO_CHANGES_ASK,
            &(struct proto_changes_ask){.incarnation = known->incarnation, .wanted_index = known->wanted_index});
        actions_ask_leader(router->actions, PROTO_BUDGETS_ASK, &(struct proto_budgets_ask){0});
        actions_ask_leader(router->actions, PROTO_PLACEMENTS_ASK, &(struct proto_placements_ask){0});
        actions_ask_leader(router->actions, PROTO_STATUS_ASK, &(struct proto_status_ask){0});
    }
}

void console_take(struct router *router, struct bytes frame)
{
    struct console *console = router->console;
    size_t at = 0;
    while (at < ANSWERS && opcodes[at] != proto_peek_opcode(frame)) {
        at++;
    }
    struct report *kept = mem_new(struct report);
    struct error error;
    buf_init(&kept->frame, PROTO_STATE_BYTES_MAX);
    buf_append_bytes(&kept->frame, frame);
    arena_init(&kept->arena, ARENA_BYTES);
    if (proto_decode(buf_bytes(&kept->frame), &kept->arena, &kept->message, &error) != STATUS_OK) {
        LOG_W("router", "report_refused", "error=%s", log_quoted(error.text));
        drop(kept);
        return;
    }
    console_reasons_redact(&router->view, &kept->message, &kept->arena);
    if (asks_take(router, &kept->message, &kept->arena) || at == ANSWERS || console->watched_us == 0) {
        drop(kept);
        return;
    }
    drop(console->kept[at]);
    console->kept[at] = kept;
    if (at == STATUS) {
        const struct problem_rules rules = {.tolerated_percent = 1, .ignores_keyless = true};
        kept->problems = status_problems_of(&kept->message.any.status, rules);
        console->answered_us = router->now_us;
    }
}

/* ---- browsers */

static void watch(struct router *router)
{
    router->console->watched_us = router->now_us;
    console_tick(router);
}

static void reply(struct router *router, const struct router_event *event, const char *type, struct buf *body)
{
    actions_add_header(router->actions, event->target, "%s",
                       CONSOLE_POLICY
                       "X-Content-Type-Options: nosniff\r\nReferrer-Policy: no-referrer\r\nCache-Control: no-store");
    replies_ok(router, event, type, body);
}

static void reply_file(struct router *router, const struct router_event *event, const char *type, struct bytes file)
{
    struct buf body;
    buf_init(&body, BODY_BYTES_MAX);
    buf_append_bytes(&body, file);
    reply(router, event, type, &body);
}

void console_page(struct router *router, const struct router_event *event, const struct api_call *call)
{
    (void)call;
    reply_file(router, event, "text/html; charset=utf-8", console_file_html());
}

/* The page's links are relative, so that a proxy may serve it under any prefix. */
static void redirect(struct router *router, const struct router_event *event, const char *location)
{
    actions_add_header(router->actions, event->target, "%s", location);
    struct router_action *action = actions_open(router->actions, ROUTER_ANSWER, event->target);
    action->http_status = 308;
    action->content_type = "text/plain";
}

void console_home(struct router *router, const struct router_event *event, const struct api_call *call)
{
    (void)call;
    redirect(router, event, "Location: ui\r\nCache-Control: no-store");
}

/* Where people get a key, so this needs none. */
static void tell_sign_in(struct router *router, const struct router_event *event)
{
    struct buf body;
    buf_init(&body, BODY_BYTES_MAX);
    struct json_writer json = json_writer_of(&body, JSON_COMPACT);
    json_begin_array(&json, NULL);
    for (size_t i = 0; i < router->view.now.issuers_count; i++) {
        if (people_url_is_secure(router->view.now.issuers[i].sign_in)) {
            json_add_bytes(&json, NULL, router->view.now.issuers[i].sign_in);
        }
    }
    json_end(&json);
    reply(router, event, "application/json", &body);
}

void console_file(struct router *router, const struct router_event *event, const struct api_call *call)
{
    static const struct {
        const char *name, *type;
        struct bytes (*content)(void);
    } files[] = {{"console.js", "text/javascript; charset=utf-8", console_file_js},
                 {"console.css", "text/css; charset=utf-8", console_file_css},
                 {"console.svg", "image/svg+xml", console_file_svg}};
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        if (bytes_equal(call->rest, bytes_of_text(files[i].name))) {
            reply_file(router, event, files[i].type, files[i].content());
            return;
        }
    }
    if (bytes_is(call->rest, "sign-in")) {
        tell_sign_in(router, event);
        return;
    }
    if (call->rest.length == 0) {
        redirect(router, event, "Location: ../ui");
        return;
    }
    struct openai_error error;
    (void)openai_fail(&error, 404, "unknown_url", NULL, "The console has no such file; it is at /ui.");
    replies_refuse(router, event, call, &error);
}

void console_key(struct router *router, const struct router_event *event, const struct api_call *call)
{
    const struct proto_view_key *key = call->caller.key;
    char id[METER_KEY_ID_BYTES];
    struct buf body;
    if (key->scope == PROTO_SCOPE_VIEW) {
        watch(router); /* the page asks for the fleet next */
    }
    meter_key_id(key, id);
    buf_init(&body, BODY_BYTES_MAX);
    struct json_writer json = json_writer_of(&body, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "id", id);
    json_add_text(&json, "scope", key->scope == PROTO_SCOPE_VIEW ? "view" : "models");
    json_add_count(&json, "now_s", event->wall_s);
    json_add_bytes(&json, "tenant", key->tenant);
    json_add_text(&json, "version", router->config.version);
    json_end(&json);
    reply(router, event, "application/json", &body);
}

static bool read_query(struct bytes text, struct console_query *query, struct openai_error *error)
{
    if (!api_parameter(text, "list", query->list, sizeof(query->list)) ||
        !api_parameter(text, "model", query->model, sizeof(query->model)) ||
        !api_parameter(text, "name", query->name, sizeof(query->name)) ||
        !api_parameter(text, "sort", query->sort, sizeof(query->sort)) ||
        !api_parameter(text, "find", query->find, sizeof(query->find))) {
        return openai_fail(error, 400, "invalid_value", NULL,
                           "Invalid 'list', 'model', 'name', 'sort' or 'find': too long, or malformed.");
    }
    return api_number(text, "from", 0, &query->from, error);
}

void console_fleet(struct router *router, const struct router_event *event, const struct api_call *call)
{
    const struct console *console = router->console;
    struct console_query query;
    struct openai_error error;
    if (!read_query(call->query, &query, &error)) {
        replies_refuse(router, event, call, &error);
        return;
    }
    watch(router);
    struct console_fleet fleet = {.view = &router->view,
                                  .status = &answer_of(console, STATUS)->status,
                                  .nodes = &answer_of(console, NODES)->nodes,
                                  .latency = &answer_of(console, LATENCY)->latency,
                                  .budgets = &answer_of(console, BUDGETS)->budgets,
                                  .now_s = event->wall_s,
                                  .placements = &answer_of(console, PLACEMENTS)->placements,
                                  .changes = &answer_of(console, CHANGES)->changes};
    struct buf body;
    buf_init(&body, BODY_BYTES_MAX);
    struct json_writer json = json_writer_of(&body, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_count(&json, "now_s", event->wall_s);
    json_add_text(&json, "router", router->config.name);
    if (console->kept[STATUS] != NULL) {
        json_add_count(&json, "age_ms", (router->now_us - console->answered_us) / 1000);
        fleet.problems = &console->kept[STATUS]->problems;
        console_fleet_write(&fleet, &query, &json);
    } else {
        console_fleet_write_last_known(&router->view, &json);
    }
    json_end(&json);
    reply(router, event, "application/json", &body);
}

void console_requests(struct router *router, const struct router_event *event, const struct api_call *call)
{
    watch(router);
    asks_routers(router, event, call, PROTO_REQUESTS_ASK, &answer_of(router->console, STATUS)->status);
}

void console_gpu_time(struct router *router, const struct router_event *event, const struct api_call *call)
{
    watch(router);
    asks_routers(router, event, call, PROTO_SHAPES_ASK, &answer_of(router->console, STATUS)->status);
}

void console_tenants(struct router *router, const struct router_event *event, const struct api_call *call)
{
    struct console_query query;
    struct openai_error error;
    struct buf body;
    if (!read_query(call->query, &query, &error)) {
        replies_refuse(router, event, call, &error);
        return;
    }
    buf_init(&body, BODY_BYTES_MAX);
    struct json_writer json = json_writer_of(&body, JSON_COMPACT);
    json_begin_object(&json, NULL);
    console_tenants_write(&router->view, &call->caller, &query, &json);
    json_end(&json);
    reply(router, event, "application/json", &body);
}

/* What each name that the key may ask for is good for. */
void console_models(struct router *router, const struct router_event *event, const struct api_call *call)
{
    struct buf body;
    buf_init(&body, BODY_BYTES_MAX);
    struct json_writer json = json_writer_of(&body, JSON_COMPACT);
    json_begin_object(&json, NULL);
    for (size_t i = 0; i < router->view.now.models_count; i++) {
        const struct proto_view_model *model = &router->view.now.models[i];
        for (size_t j = 0; j <= model->aliases_count; j++) {
            const struct bytes name = j == 0 ? model->name : model->aliases[j - 1].name;
            if (view_model_for(&router->view, call->caller.key, name) == model) {
                json_add_key(&json, name);
                const char *task = model->base.length > 0 ? "chat" : models_task(router, model);
                json_add_text(&json, NULL, task != NULL ? task : "unknown");
            }
        }
    }
    json_end(&json);
    reply(router, event, "application/json", &body);
}
