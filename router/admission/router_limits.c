/* router_limits: see router_limits.h. */
#include "router/admission/router_limits.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "proto/allowance.h"

struct limited {
    struct shares_hold hold;
    struct request *request;
};

void limits_free(struct request *request)
{
    limits_leave(request);
    mem_free(request->limited);
    request->limited = NULL;
}

void limits_refund(struct request *request)
{
    if (request->limited != NULL) {
        shares_refund(&request->limited->hold);
    }
    limits_free(request);
}

void limits_leave(struct request *request)
{
    if (request->limited != NULL) {
        shares_leave(&request->limited->hold);
    }
}

/* ---- the view */

static void limits_of_tenant(const struct proto_view_tenant *tenant, uint64_t out[LIMIT_KINDS])
{
    out[LIMIT_REQUESTS] = tenant->limit_requests;
    out[LIMIT_TOKENS] = tenant->limit_tokens;
    out[LIMIT_STREAMS] = tenant->limit_streams;
}

static void limits_of_key(const struct proto_view_key *key, uint64_t out[LIMIT_KINDS])
{
    out[LIMIT_REQUESTS] = key->limit_requests;
    out[LIMIT_TOKENS] = key->limit_tokens;
    out[LIMIT_STREAMS] = key->limit_streams;
}

static void limits_of_allowance(const struct proto_view_allowance *allowance, uint64_t out[LIMIT_KINDS])
{
    out[LIMIT_REQUESTS] = allowance->limit_requests;
    out[LIMIT_TOKENS] = allowance->limit_tokens;
    out[LIMIT_STREAMS] = allowance->limit_streams;
}

static bool has_any(const uint64_t limits[LIMIT_KINDS])
{
    return (limits[LIMIT_REQUESTS] | limits[LIMIT_TOKENS] | limits[LIMIT_STREAMS]) != 0;
}

static void take_limits(struct router *router, const char *prefix, struct bytes name,
                        const uint64_t limits[LIMIT_KINDS])
{
    char text[OWNER_NAME_BYTES];
    if (!has_any(limits)) {
        return;
    }
    router->shares.has_limits = true;
    (void)snprintf(text, sizeof(text), "%s%.*s", prefix, (int)name.length, (const char *)name.data);
    struct shares_owner *owner = shares_owner(&router->shares, text);
    for (size_t kind = 0; owner != NULL && kind < LIMIT_KINDS; kind++) {
        owner->parts[kind].limit = limits[kind];
    }
}

void limits_view_changed(struct router *router)
{
    const struct proto_view *view = &router->view.now;
    uint64_t limits[LIMIT_KINDS];
    router->shares.has_limits = false;
    router->shares.routers = view->routers;
    LIST_FOR_EACH (node, &router->shares.owners) {
        for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
            LIST_ENTRY(node, struct shares_owner, node)->parts[kind].limit = 0;
        }
    }
    for (size_t i = 0; i < view->tenants_count; i++) {
        limits_of_tenant(&view->tenants[i], limits);
        take_limits(router, "tenant/", view->tenants[i].name, limits);
    }
    for (size_t i = 0; i < view->allowances_count; i++) {
        char name[ALLOWANCE_NAME_BYTES];
        limits_of_allowance(&view->allowances[i], limits);
        take_limits(router, "", allowance_name(view->allowances[i].owner, view->allowances[i].model, name), limits);
    }
    for (size_t array = 0, count; array <= KEY_PAGES; array++) {
        const struct proto_view_key *keys = view_keys(&router->view, array, &count);
        for (size_t i = 0; i < count; i++) {
            limits_of_key(&keys[i], limits);
            take_limits(router, "key/", keys[i].id, limits);
        }
    }
}

/* ---- what clients are told */

/* Of its owners, the one that has the least left. */
static const struct shares_owner *tighter(const struct shares *shares, const struct shares_hold *hold,
                                          enum limit_kind kind)
{
    const struct shares_owner *found = NULL;
    for (size_t i = 0; i < REQUEST_OWNERS && hold->owners[i] != NULL; i++) {
        const struct shares_owner *owner = hold->owners[i];
        if (owner->parts[kind].limit != 0 &&
            (found == NULL || shares_left(shares, owner, kind) < shares_left(shares, found, kind))) {
            found = owner;
        }
    }
    return found;
}

static void add_headers(struct router *router, const struct request *request)
{
    static const char *const names[] = {[LIMIT_REQUESTS] = "requests", [LIMIT_TOKENS] = "tokens"};
    for (enum limit_kind kind = LIMIT_REQUESTS; kind <= LIMIT_TOKENS; kind++) {
        const struct shares_owner *owner = tighter(&router->shares, &request->limited->hold, kind);
        if (owner == NULL) {
            continue;
        }
        const uint64_t reset_us = shares_reset_us(owner, kind, router->now_us);
        const uint64_t end_us = router->now_us - request->arrived_us + reset_us;
        const struct dialect_rate_limit limit = {
            .unit = names[kind],
            .limit = owner->parts[kind].limit,
            .remaining = shares_left(&router->shares, owner, kind),
            .reset_us = reset_us,
            .reset_wall_s = (uint64_t)request->wall_s + (end_us + 999999) / 1000000,
        };
        actions_open(router->actions, ROUTER_ADD_HEADER, request->number);
        request->answer.dialect->rate_limit(&router->actions->payload, &limit);
        actions_close(router->actions);
    }
}

/* False: *error says which limit. */
static bool tell_reached(const struct shares_fault *fault, struct openai_error *error)
{
    static const char *const units[] = {[LIMIT_REQUESTS] = "requests per minute",
                                        [LIMIT_TOKENS] = "tokens per minute",
                                        [LIMIT_STREAMS] = "concurrent responses"};
    char name[2 * OWNER_NAME_BYTES];
    (void)owners_describe(fault->owner->name, name, sizeof(name));
    const uint64_t limit = fault->owner->parts[fault->kind].limit;
    if (fault->until_us == UINT64_MAX) {
        return openai_fail(error, 429, "rate_limit_exceeded", NULL,
                           "The request is too large for %s: it needs %" PRIu64 ", and the limit is %" PRIu64 " %s.",
                           name, fault->needs, limit, units[fault->kind]);
    }
    openai_fail(error, 429, "rate_limit_exceeded", NULL,
                "Rate limit reached for %s: %" PRIu64 " %s%s. Try again after the time in Retry-After.", name, limit,
                units[fault->kind], fault->divided_by > 1 ? ", of which each router has an equal part for now" : "");
    error->retry_after_s =
        fault->until_us > 0 ? (unsigned)((fault->until_us + 999999) / 1000000) : (unsigned)ROUTER_RETRY_AFTER_S;
    error->retry_after_s = MIN_OF(error->retry_after_s, 60U); /* clients give up on a longer wait */
    return false;
}

/* ---- requests */

void limits_admit(struct router *router, struct request *request, const struct view_caller *caller)
{
    uint64_t of_tenant[LIMIT_KINDS], of_key[LIMIT_KINDS];
    char name[OWNER_NAME_BYTES];
    limits_of_tenant(caller->tenant, of_tenant);
    limits_of_key(caller->key, of_key);
    const struct owners_allowances allowances = owners_allowances(&router->view, caller, request->model);
    uint64_t of_model[OWNERS_ALLOWANCES][LIMIT_KINDS];
    bool is_limited = has_any(of_tenant) || has_any(of_key);
    for (size_t i = 0; i < COUNT_OF(of_model); i++) {
        limits_of_allowance(&allowances.of[i], of_model[i]);
        is_limited |= has_any(of_model[i]);
    }
    if (!is_limited || request->asked.wish != OPENAI_WISH_ANSWER) {
        return;
    }
    struct limited *limited = request->limited = mem_new(struct limited);
    limited->request = request;
    if (has_any(of_tenant)) {
        (void)snprintf(name, sizeof(name), "tenant/%s", request->account.whose.tenant);
        shares_enter(&router->shares, &limited->hold, name, of_tenant);
    }
    if (has_any(of_key)) {
        (void)snprintf(name, sizeof(name), "key/%s", request->account.whose.key);
        shares_enter(&router->shares, &limited->hold, name, of_key);
    }
    for (size_t i = 0; i < COUNT_OF(of_model); i++) {
        if (has_any(of_model[i])) {
            (void)allowance_name(allowances.of[i].owner, allowances.of[i].model, name);
            shares_enter(&router->shares, &limited->hold, name, of_model[i]);
        }
    }
}

static enum gate_verdict refuse(struct router *router, const struct request *request, const struct shares_fault *fault,
                                struct openai_error *error)
{
    add_headers(router, request);
    tell_reached(fault, error);
    return GATE_REFUSE;
}

enum gate_verdict limits_gate_early(struct router *router, struct request *request, struct openai_error *error)
{
    struct shares_fault fault;
    if (request->limited == NULL) {
        return GATE_PASS;
    }
    request->limited->hold.needs[LIMIT_REQUESTS] = 1;
    return shares_refuses(&router->shares, &request->limited->hold, router->now_us, &fault)
               ? refuse(router, request, &fault, error)
               : GATE_PASS;
}

static void count_needs(const struct request *request, uint64_t needs[LIMIT_KINDS])
{
    const bool only_reads_prompts = request->asked.kind == OPENAI_EMBEDDING || request->asked.questions != NULL;
    needs[LIMIT_STREAMS] = only_reads_prompts ? 1 : request->streams_count;
    for (size_t i = 0; i < request->streams_count; i += request->asked.best_of) { /* a prompt counts once */
        needs[LIMIT_TOKENS] += stream_billed_tokens(request->streams[i]);
    }
}

enum gate_verdict limits_gate(struct router *router, struct request *request, struct openai_error *error)
{
    struct shares_fault fault;
    if (request->limited == NULL) {
        return GATE_PASS;
    }
    if (!request->admission.waits) {
        count_needs(request, request->limited->hold.needs);
    }
    switch (shares_take(&router->shares, &request->limited->hold, router->now_us, &fault)) {
    case SHARES_TAKEN:
        add_headers(router, request);
        return GATE_PASS;
    case SHARES_REFUSED:
        return refuse(router, request, &fault, error);
    case SHARES_WAITS:
        break;
    }
    return GATE_WAIT;
}

struct request *limits_waiter(struct list *node)
{
    return CONTAINER_OF(LIST_ENTRY(node, struct shares_hold, node), struct limited, hold)->request;
}

void limits_count(struct router *router, struct request *request, uint64_t tokens)
{
    if (request->limited != NULL) {
        shares_count(&request->limited->hold, tokens, router->now_us);
    }
}

void limits_correct(struct router *router, struct request *request, uint64_t tokens)
{
    if (request->limited != NULL) {
        shares_correct(&request->limited->hold, tokens, router->now_us);
    }
}

bool limits_tick(struct router *router)
{
    if (!router->prepares) {
        shares_pass(&router->shares, router->now_us);
    }
    return !router->prepares;
}

/* ---- the leading coordinator */

bool limits_answered(struct router *router, const struct proto_limit_answer *answer)
{
    return shares_answered(&router->shares, answer, router->now_us);
}

void limits_ask(struct router *router)
{
    struct proto_limit_ask ask;
    if (router->prepares || !shares_ask(&router->shares, router->now_us, &ask)) {
        return;
    }
    ask.router = bytes_of_text(router->config.name);
    ask.is_successor = router->config.is_successor;
    actions_ask_leader(router->actions, PROTO_LIMIT_ASK, &ask);
}
