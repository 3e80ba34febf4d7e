/* router_asks: see router_asks.h. */
#include "router/endpoints/router_asks.h"

#include "base/check.h"
#include "base/format.h"
#include "base/input/money.h"
#include "base/json/writer.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "proto/json.h"
#include "router/console/console_costs.h"
#include "router/console/console_gpu_time.h"
#include "router/console/console_reasons.h"
#include "router/core/router_counts.h"
#include "router/core/router_recent.h"
#include "router/core/router_replies.h"

enum { COMPLAIN_US = 60000000 };
enum { ASKS_MAX = 64, ASK_AGAIN_US = 500000, ASK_LIMIT_US = 3000000, HOUR_S = 3600, DEFAULT_HOURS = 30 * 24 };

enum {
    CONSOLE_EVENTS_MAX = 500,
    CONSOLE_REQUESTS_MAX = 400, /* divided among the routers, */
    ROUTER_REQUESTS_MIN = 20,   /* as far as this allows */
    PEERS_MAX = 512,
    PEERS_AT_ONCE = 8, /* the link to the leader has a short queue */
    OWN_ASKS_MAX = 8   /* of one ordinary key's console */
};

/* A response of usage ends with the leader's page that reaches one of these. */
enum { FOLLOW_US = 2000000, FOLLOW_ROWS = 2048, FOLLOW_PAGES = 1024 };

struct peer {
    char name[65];
    bool has_answered;
    struct period_source source;
};

struct ask {
    struct list node;
    uint64_t number; /* of the HTTP request, and on the wire; a relay's is number × PEERS_MAX + its peer */
    const struct dialect *dialect;
    struct access access;
    bool is_console, is_quiet;    /* it has the console's form; it is not traffic of the API */
    char key[METER_KEY_ID_BYTES]; /* "": it may see the whole fleet */
    uint8_t hash[CRYPTO_HASH_BYTES];
    struct proto_message question; /* whose texts are these: */
    char name[129], tenant[65], model[97];
    uint64_t since_us, asked_us;
    struct buf body;
    struct json_writer json;
    /* Of usage. On the wire it has number × FOLLOW_PAGES + pages, so that a page that comes twice counts once. */
    size_t pages, rows;
    struct console_costs costs;
    /* Of questions to all routers: */
    struct peer *peers;
    size_t peers_count, peer_next, peers_answered, peers_failed;
    struct console_gpu_time gpu_time;
};

struct asks {
    struct list list; /* struct ask */
    size_t count;
    uint64_t quiet_until_us; /* of the log, about missing usage */
};

void asks_open(struct router *router)
{
    router->asks = mem_new(struct asks);
    list_init(&router->asks->list);
}

static void forget(struct router *router, struct ask *ask)
{
    list_remove(&ask->node);
    router->asks->count--;
    buf_free(&ask->body);
    console_costs_free(&ask->costs);
    period_free(&ask->gpu_time.period);
    mem_free(ask->peers);
    mem_free(ask);
}

static struct ask *find(const struct router *router, uint64_t number)
{
    LIST_FOR_EACH (node, &router->asks->list) {
        struct ask *ask = LIST_ENTRY(node, struct ask, node);
        if (ask->number == number) {
            return ask;
        }
    }
    return NULL;
}

static bool is_for_routers(const struct ask *ask)
{
    return ask->question.opcode == PROTO_REQUESTS_ASK || ask->question.opcode == PROTO_SHAPES_ASK;
}

static void ask_peer(struct router *router, struct ask *ask, size_t at)
{
    const struct peer *peer = &ask->peers[at];
    struct buf question;
    if (ask->question.opcode == PROTO_SHAPES_ASK) {
        ask->question.any.shapes_ask = (struct proto_shapes_ask){
            .model = bytes_of_text(ask->model), .before = peer->source.before, .bytes = peer->source.room_bytes};
    }
    buf_init(&question, PROTO_FRAME_BYTES_MAX);
    CHECK(proto_encode(&question, ask->question.opcode, &ask->question.any, NULL) == STATUS_OK);
    actions_ask_leader(router->actions, PROTO_RELAY_ASK,
                       &(struct proto_relay_ask){.request = ask->number * PEERS_MAX + at,
                                                 .role = PROTO_MEMBER_ROUTER,
                                                 .name = bytes_of_text(peer->name),
                                                 .question = buf_bytes(&question)});
    buf_free(&question);
}

static void ask_peers(struct router *router, struct ask *ask, size_t count)
{
    for (; count > 0 && ask->peer_next < ask->peers_count; ask->peer_next++) {
        if (!ask->peers[ask->peer_next].has_answered) {
            ask_peer(router, ask, ask->peer_next);
            count--;
        }
    }
}

static void send_question(struct router *router, struct ask *ask)
{
    ask->asked_us = router->now_us;
    if (is_for_routers(ask)) {
        ask->peer_next = 0;
        ask_peers(router, ask, PEERS_AT_ONCE);
    } else {
        actions_ask_leader(router->actions, ask->question.opcode, &ask->question.any);
    }
}

/* As OpenAI's own usage API has it: times in seconds since 1970. Rows are by the hour, so that is what is asked for. */
static bool read_question(const struct router_event *event, const struct api_call *call, struct proto_usage_ask *out,
                          struct openai_error *error)
{
    const uint64_t hour = event->wall_s / HOUR_S;
    uint64_t from_s, until_s, after;
    if (!api_number(call->query, "start_time", (hour - MIN_OF(hour, (uint64_t)DEFAULT_HOURS)) * HOUR_S, &from_s,
                    error) ||
        !api_number(call->query, "end_time", 0, &until_s, error) ||
        !api_number(call->query, "after", 0, &after, error)) {
        return false;
    }
    if (until_s != 0 && until_s <= from_s) {
        return openai_fail(error, 400, "invalid_value", "end_time", "Invalid 'end_time': it must be after start_time.");
    }
    *out = (struct proto_usage_ask){.request = event->target * FOLLOW_PAGES,
                                    .from_hour = MIN_OF(from_s / HOUR_S, (uint64_t)UINT32_MAX),
                                    .until_hour = MIN_OF((until_s + HOUR_S - 1) / HOUR_S, (uint64_t)UINT32_MAX),
                                    .after = after};
    return true;
}

static bool read_text(const struct api_call *call, const char *name, char *out, size_t out_size,
                      struct openai_error *error)
{
    return (api_parameter(call->query, name, out, out_size) && utf8_valid(bytes_of_text(out))) ||
           openai_fail(error, 400, "invalid_value", name, "Invalid '%s': too long, or malformed.", name);
}

/* The console's parameters. A key that may not see the fleet has no choice of tenant. */
static bool read_filters(const struct api_call *call, struct ask *ask, uint64_t *only, struct openai_error *error)
{
    const bool is_fine =
        read_text(call, "name", ask->name, sizeof(ask->name), error) &&
        read_text(call, "tenant", ask->tenant, sizeof(ask->tenant), error) &&
        read_text(call, "model", ask->model, sizeof(ask->model), error) &&
        api_number(call->query, "daily_until", 0, &ask->costs.daily_until_s, error) &&
        api_number(call->query, ask->question.opcode == PROTO_USAGE_ASK ? "nodes" : "only", 0, only, error);
    if (ask->key[0] != '\0') {
        (void)bytes_to_text(ask->tenant, sizeof(ask->tenant), call->caller.tenant->name);
    }
    return is_fine;
}

/* only=1 asks for warnings, failed requests or the key's own budgets, only=2 for slow requests. */
static bool read_ask(const struct router_event *event, const struct api_call *call, struct ask *ask,
                     struct openai_error *error)
{
    union proto_any *any = &ask->question.any;
    uint64_t only = 0;
    if (ask->is_console && !read_filters(call, ask, &only, error)) {
        return false;
    }
    if (ask->question.opcode == PROTO_EVENTS_ASK) {
        any->events_ask = (struct proto_events_ask){.request = ask->number,
                                                    .about = bytes_of_text(ask->name),
                                                    .count = CONSOLE_EVENTS_MAX,
                                                    .only_warnings = only == 1};
    } else if (ask->question.opcode == PROTO_BUDGETS_ASK) {
        (void)format_into(ask->name, sizeof(ask->name), only == 1 ? "key/%s" : "tenant/%s",
                          only == 1 ? ask->key : ask->tenant);
        any->budgets_ask = (struct proto_budgets_ask){
            .request = ask->number, .owner = bytes_of_text(ask->name), .with_keys = ask->key[0] == '\0'};
    } else if (ask->question.opcode == PROTO_REQUESTS_ASK) {
        any->requests_ask = (struct proto_requests_ask){.id = bytes_of_text(ask->name),
                                                        .tenant = bytes_of_text(ask->tenant),
                                                        .key = bytes_of_text(ask->key),
                                                        .model = bytes_of_text(ask->model),
                                                        .only_failed = only == 1,
                                                        .only_slow = only == 2};
    } else if (ask->question.opcode == PROTO_SHAPES_ASK) {
        return true; /* each router gets its own */
    } else if (read_question(event, call, &any->usage_ask, error)) {
        any->usage_ask.key = bytes_of_text(ask->key);
        any->usage_ask.nodes = only != 0;
    } else {
        return false;
    }
    return true;
}

static bool has_room(const struct router *router, const struct ask *ask, struct openai_error *error)
{
    size_t own = 0;
    LIST_FOR_EACH (node, &router->asks->list) {
        own += ask->is_console && ask->key[0] != '\0' && strcmp(LIST_ENTRY(node, struct ask, node)->key, ask->key) == 0;
    }
    if (router->asks->count <= ASKS_MAX && own <= OWN_ASKS_MAX) {
        return true;
    }
    openai_unavailable(error, 1, "Too many open usage queries.");
    error->code = "overloaded";
    return false;
}

/* NULL: it is refused. */
static struct ask *begin(struct router *router, const struct router_event *event, const struct api_call *call,
                         enum proto_opcode opcode)
{
    struct openai_error error;
    struct ask *ask = mem_new(struct ask);
    ask->number = event->target;
    ask->dialect = call->dialect;
    ask->is_quiet = call->is_probe;
    ask->is_console = call->is_probe && (opcode != PROTO_USAGE_ASK || call->needs_view);
    ask->question.opcode = opcode;
    ask->since_us = router->now_us;
    buf_init(&ask->body, PROTO_STATE_BYTES_MAX);
    if (!ask->is_console || call->caller.key->scope != PROTO_SCOPE_VIEW) {
        meter_key_id(call->caller.key, ask->key);
        memcpy(ask->hash, call->caller.key->hash.data, sizeof(ask->hash));
    }
    list_push_back(&router->asks->list, &ask->node);
    router->asks->count++;
    if (!read_ask(event, call, ask, &error) || !has_room(router, ask, &error)) {
        forget(router, ask);
        replies_refuse(router, event, call, &error);
        return NULL;
    }
    access_begin(&ask->access, event->http, call->caller.key);
    send_question(router, ask);
    return ask;
}

void asks_usage(struct router *router, const struct router_event *event, const struct api_call *call)
{
    (void)begin(router, event, call, PROTO_USAGE_ASK);
}

void asks_budgets(struct router *router, const struct router_event *event, const struct api_call *call)
{
    (void)begin(router, event, call, PROTO_BUDGETS_ASK);
}

void asks_events(struct router *router, const struct router_event *event, const struct api_call *call)
{
    (void)begin(router, event, call, PROTO_EVENTS_ASK);
}

/* ---- answers */

static void write_row(struct json_writer *json, const struct proto_usage_row *row)
{
    json_begin_object(json, NULL);
    json_add_text(json, "object", "usage");
    json_add_count(json, "start_time", row->hour * HOUR_S);
    json_add_count(json, "end_time", (row->hour + 1) * HOUR_S);
    json_add_bytes(json, "model", row->model);
    if (row->alias.length > 0) {
        json_add_bytes(json, "alias", row->alias);
    }
    json_add_count(json, "requests", row->requests);
    json_add_count(json, "input_tokens", row->input_tokens);
    json_add_count(json, "cached_tokens", row->cached_tokens);
    json_add_count(json, "output_tokens", row->output_tokens);
    if (row->pinned_token_hours > 0) {
        json_add_count(json, "pinned_token_hours", row->pinned_token_hours);
    }
    char digits[MONEY_BYTES];
    const struct bytes cost = bytes_of_text(money_write(row->amount, 0, digits));
    json_add_bytes(json, "cost", bytes_trim_end(bytes_trim_end(cost, "0"), "."));
    json_end(json);
}

static void write_rows(struct ask *ask, const struct proto_usage *usage)
{
    if (ask->pages == 0) {
        ask->json = json_writer_of(&ask->body, JSON_COMPACT);
        json_begin_object(&ask->json, NULL);
        json_add_text(&ask->json, "object", "list");
        json_begin_array(&ask->json, "data");
    }
    for (size_t i = 0; i < usage->rows_count; i++) {
        write_row(&ask->json, &usage->rows[i]);
    }
    ask->rows += usage->rows_count;
}

static void end(struct router *router, struct ask *ask, unsigned http_status)
{
    router_count(router, http_status);
    if (!ask->is_quiet) {
        counts_call(router, "", http_status);
        recent_late_call(router, ask->number, &ask->access, http_status);
        access_tell_answer(&ask->access, http_status);
    }
    forget(router, ask);
}

static void send_body(struct router *router, struct ask *ask)
{
    struct router_action *action = actions_open(router->actions, ROUTER_ANSWER, ask->number);
    action->http_status = 200;
    action->content_type = "application/json";
    buf_append_bytes(&router->actions->payload, buf_bytes(&ask->body));
    actions_close(router->actions);
    end(router, ask, 200);
}

/* NULL: it is answered already, or its client has gone. */
static struct ask *find_asking(const struct router *router, uint64_t number, enum proto_opcode opcode)
{
    struct ask *ask = find(router, number);
    return ask != NULL && ask->question.opcode == opcode ? ask : NULL;
}

static void send_unavailable(struct router *router, struct ask *ask, const char *why)
{
    struct openai_error error;
    openai_unavailable(&error, 2, "%s is unavailable: %s.", ask->question.opcode == PROTO_USAGE_ASK ? "Usage" : "This",
                       why);
    error.code = "usage_unavailable";
    const unsigned status = ask->dialect->status(&error);
    replies_write_error(router, ask->number, ask->dialect, ask->access.id, &error);
    end(router, ask, status);
}

/* The file's path is for operators only. */
static void send_missing(struct router *router, struct ask *ask, struct bytes missing)
{
    char detail[ERROR_TEXT_MAX + 1];
    if (router->now_us >= router->asks->quiet_until_us) {
        router->asks->quiet_until_us = router->now_us + COMPLAIN_US;
        LOG_W("router", "usage_missing", "detail=%s", log_quoted(bytes_to_text(detail, sizeof(detail), missing)));
    }
    send_unavailable(router, ask,
                     "the coordinators can't read some rows of that time. Try again from the first page; "
                     "if this lasts, ask an operator to run `shoal cost`");
}

static void send_usage(struct router *router, struct ask *ask)
{
    const uint64_t next = ask->question.any.usage_ask.after;
    if (ask->is_console) {
        console_costs_write(&ask->costs, next, &ask->body);
    } else {
        json_end(&ask->json);
        json_add_bool(&ask->json, "has_more", next != 0);
        if (next != 0) {
            json_add_count(&ask->json, "next", next);
        }
        json_end(&ask->json);
    }
    send_body(router, ask);
}

void asks_answered(struct router *router, const struct proto_usage *usage)
{
    struct ask *ask = find_asking(router, usage->request / FOLLOW_PAGES, PROTO_USAGE_ASK);
    if (ask == NULL || usage->request % FOLLOW_PAGES != ask->pages) {
        return;
    }
    if (ask->is_console) { /* it shows what there is, below a warning */
        console_costs_add(&ask->costs, usage, ask->tenant);
        ask->rows = ask->costs.sums.count;
    } else if (usage->missing.length > 0) {
        send_missing(router, ask, usage->missing);
        return;
    } else {
        write_rows(ask, usage);
    }
    ask->pages++;
    ask->question.any.usage_ask.request++;
    ask->question.any.usage_ask.after = usage->next;
    if (usage->next == 0 || ask->rows >= FOLLOW_ROWS || ask->pages == FOLLOW_PAGES ||
        router->now_us - ask->since_us >= FOLLOW_US) {
        send_usage(router, ask);
    } else {
        send_question(router, ask);
    }
}

static void take_budgets(struct router *router, struct ask *ask, struct proto_budgets *answer)
{
    struct view_caller caller;
    const bool is_known = view_caller_by_hash(&router->view, ask->hash, 0, &caller);
    size_t count = 0;
    for (size_t i = 0; i < answer->budgets_count; i++) {
        const struct bytes model = answer->budgets[i].model;
        answer->budgets[count] = answer->budgets[i];
        count += ask->key[0] == '\0' || model.length == 0 ||
                 (is_known && view_model_for(&router->view, caller.key, model) != NULL);
    }
    proto_json_list(&ask->body, "budget_report", answer->budgets, count);
    send_body(router, ask);
}

/* ---- questions to all routers
 *
 *   requests   {"parts": [each router's answer], "routers": how many were asked}
 *   GPU time   {the members of console_gpu_time, "answered": how many routers did, "routers"} */

static void send_gathered(struct router *router, struct ask *ask)
{
    if (ask->question.opcode == PROTO_SHAPES_ASK) {
        console_gpu_time_write(&ask->gpu_time, 1000000 * router->wall_s, &ask->json);
        json_add_count(&ask->json, "answered", ask->peers_answered - ask->peers_failed);
    } else {
        json_end(&ask->json);
    }
    json_add_count(&ask->json, "routers", ask->peers_count);
    json_end(&ask->json);
    send_body(router, ask);
}

static void find_peers(struct router *router, struct ask *ask, const struct proto_status *status)
{
    ask->peers = mem_new_array(struct peer, PEERS_MAX);
    for (size_t i = 0; i < status->rows_count && ask->peers_count < PEERS_MAX; i++) {
        if (bytes_is(status->rows[i].role, "router")) {
            (void)bytes_to_text(ask->peers[ask->peers_count++].name, sizeof(ask->peers->name), status->rows[i].name);
        }
    }
    const size_t routers = MAX_OF(ask->peers_count, (size_t)1);
    ask->json = json_writer_of(&ask->body, JSON_COMPACT);
    json_begin_object(&ask->json, NULL);
    if (ask->question.opcode == PROTO_SHAPES_ASK) {
        const struct proto_view_model *model = view_model(&router->view, bytes_of_text(ask->model));
        console_gpu_time_begin(&ask->gpu_time, model, status);
        for (size_t i = 0; i < ask->peers_count; i++) {
            ask->peers[i].source.room_bytes = CONSOLE_RECORD_BYTES / routers;
        }
    } else {
        ask->question.any.requests_ask.count = MAX_OF(CONSOLE_REQUESTS_MAX / routers, (size_t)ROUTER_REQUESTS_MIN);
        json_begin_array(&ask->json, "parts");
    }
    send_question(router, ask);
}

void asks_routers(struct router *router, const struct router_event *event, const struct api_call *call,
                  enum proto_opcode opcode, const struct proto_status *status)
{
    struct ask *ask = begin(router, event, call, opcode);
    if (ask != NULL && status->rows_count > 0) { /* or else when the first one arrives */
        find_peers(router, ask, status);
    }
}

/* The key's own, without the names of routers and replicas. */
static void keep_own(const struct ask *ask, struct proto_requests *found)
{
    size_t count = 0;
    for (size_t i = 0; i < found->requests_count; i++) {
        struct proto_request_record record = found->requests[i];
        record.router = (struct bytes){0};
        record.attempts_count = 0;
        found->requests[count] = record;
        count += bytes_is(record.tenant, ask->tenant) && bytes_is(record.key, ask->key);
    }
    found->requests_count = count;
}

static void take_requests(struct router *router, struct ask *ask, struct bytes frame, struct arena *arena)
{
    struct proto_message found;
    if (proto_decode(frame, arena, &found, NULL) == STATUS_OK && found.opcode == PROTO_REQUESTS) {
        if (ask->key[0] != '\0') {
            keep_own(ask, &found.any.requests);
        }
        console_reasons_redact(&router->view, &found, arena);
        proto_json(json_add_raw(&ask->json, NULL), "requests", &found.any.requests);
    }
}

/* False: that router has further pages. */
static bool take_shapes(struct router *router, struct ask *ask, size_t at, struct bytes frame)
{
    struct period_source *source = &ask->peers[at].source;
    const uint64_t before = source->before;
    if (period_take(&ask->gpu_time.period, source, frame, NULL) != STATUS_OK) {
        ask->peers_failed++;
        return true;
    }
    if (!source->is_done && source->before != before) {
        ask_peer(router, ask, at);
    }
    return source->is_done;
}

static void take_relay(struct router *router, const struct proto_relay *relay, struct arena *arena)
{
    struct ask *ask = find(router, relay->request / PEERS_MAX);
    const size_t at = relay->request % PEERS_MAX;
    if (ask == NULL || at >= ask->peers_count || ask->peers[at].has_answered) {
        return;
    }
    if (ask->question.opcode == PROTO_REQUESTS_ASK) {
        take_requests(router, ask, relay->answer, arena);
    } else if (!take_shapes(router, ask, at, relay->answer)) {
        return;
    }
    ask->peers[at].has_answered = true;
    if (++ask->peers_answered == ask->peers_count) {
        send_gathered(router, ask);
    } else {
        ask_peers(router, ask, 1);
    }
}

/* ---- events of the router */

bool asks_take(struct router *router, struct proto_message *answer, struct arena *arena)
{
    union proto_any *any = &answer->any;
    struct ask *ask = NULL;
    LIST_FOR_EACH (node, &router->asks->list) {
        ask = LIST_ENTRY(node, struct ask, node);
        if (answer->opcode == PROTO_STATUS && is_for_routers(ask) && ask->peers == NULL) {
            find_peers(router, ask, &any->status);
        }
    }
    if (answer->opcode == PROTO_RELAY) {
        take_relay(router, &any->relay, arena);
    } else if (answer->opcode == PROTO_EVENTS) {
        if ((ask = find_asking(router, any->events.request, PROTO_EVENTS_ASK)) != NULL) {
            proto_json_list(&ask->body, "event", any->events.events, any->events.events_count);
            send_body(router, ask);
        }
    } else if (answer->opcode != PROTO_BUDGETS || any->budgets.request == 0) {
        return false;
    } else if ((ask = find_asking(router, any->budgets.request, PROTO_BUDGETS_ASK)) != NULL) {
        take_budgets(router, ask, &any->budgets);
    }
    return true;
}

void asks_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->asks->list) {
        struct ask *ask = LIST_ENTRY(node, struct ask, node);
        const bool is_late = router->now_us - ask->since_us >= ASK_LIMIT_US;
        if (is_late && ask->peers_answered > 0) {
            send_gathered(router, ask);
        } else if (is_late && ask->pages > 0) {
            send_usage(router, ask);
        } else if (is_late) {
            send_unavailable(router, ask, "the coordinators' leader does not respond");
        } else if (router->now_us - ask->asked_us >= ASK_AGAIN_US) {
            send_question(router, ask);
        }
    }
}

void asks_client_gone(struct router *router, uint64_t number)
{
    struct ask *ask = find(router, number);
    if (ask != NULL) {
        forget(router, ask);
    }
}

void asks_close(struct router *router)
{
    LIST_FOR_EACH (node, &router->asks->list) {
        forget(router, LIST_ENTRY(node, struct ask, node));
    }
    mem_free(router->asks);
}
