/* router_money: see router_money.h. */
#include "router/admission/router_money.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "proto/allowance.h"
#include "router/admission/router_shared.h"

enum {
    STEP_TOKENS = 256,
    FIRST_TOKENS = 32768, /* that a standing share is good for; or a model's whole context, where that is longer */
    WAIT_US = 2000000,
    TICK_US_MAX = 100000 /* a process that stood still has not waited meanwhile: the answer may be in its socket */
};

struct money {
    struct wallet_hold hold;
    struct request *request;
    uint64_t waited_us, looked_us;
    uint64_t uncovered_tokens; /* of its images, beyond request->image_tokens; or of its passed prompts */
    uint64_t margin_tokens;    /* reserved beyond the guess, while a passed prompt has no count */
    /* Of a batch's line: */
    struct wallet_sum used;
    struct list node; /* once its request is over: in router->deferred */
    uint64_t ticket;
};

static struct wallet_sum output_sum(const struct request *request, uint64_t tokens)
{
    return (struct wallet_sum){.money = saturating_multiply(tokens, request->account.price_output), .tokens = tokens};
}

/* Nobody knows yet what the prefix cache will give, or what is pinned already. */
static struct wallet_sum prompt_sum(const struct request *request, uint64_t tokens)
{
    const struct meter_account *account = &request->account;
    const uint64_t for_pins =
        saturating_multiply(openai_pins_token_hours(&request->pins.prefixes, tokens), account->price_pinned);
    return (struct wallet_sum){
        .money =
            saturating_add(saturating_multiply(tokens, MAX_OF(account->price_input, account->price_cached)), for_pins),
        .tokens = tokens};
}

/* The most that settling its prompt can cost. */
static uint64_t unsettled_max(const struct stream *first)
{
    const struct meter_account *account = &first->request->account;
    const uint64_t tokens = first->usage.is_unsettled ? stream_billed_tokens(first) : 0;
    return MAX_OF(meter_surcharge(account, tokens, 0), meter_surcharge(account, tokens, tokens));
}

static void add_sum(struct wallet_sum *to, struct wallet_sum sum)
{
    to->money = saturating_add(to->money, sum.money);
    to->tokens = saturating_add(to->tokens, sum.tokens);
}

/* Of the tenant, the key, and the allowances for the model. */
struct budgets {
    uint32_t of[REQUEST_OWNERS];
    struct wallet_sum grace[REQUEST_OWNERS];
};

static struct budgets budgets_of(const struct router *router, const char *model, const struct view_caller *caller)
{
    const struct owners_allowances allowances = owners_allowances(&router->view, caller, model);
    struct budgets budgets = {.of = {(uint32_t)caller->tenant->budgets, (uint32_t)caller->key->budgets},
                              .grace = {{caller->tenant->grace_money, caller->tenant->grace_tokens},
                                        {caller->key->grace_money, caller->key->grace_tokens}}};
    for (size_t i = 0; i < COUNT_OF(allowances.of); i++) {
        budgets.of[2 + i] = (uint32_t)allowances.of[i].budgets;
        budgets.grace[2 + i] = (struct wallet_sum){allowances.of[i].grace_money, allowances.of[i].grace_tokens};
    }
    return budgets;
}

/* Whether there are any that the request does not have yet. */
static bool are_new(const struct budgets *budgets, const struct request *request)
{
    uint32_t fresh = 0;
    for (size_t i = 0; i < REQUEST_OWNERS; i++) {
        fresh |= budgets->of[i] & ~(request->money != NULL ? request->money->hold.budgets[i] : 0);
    }
    return fresh != 0;
}

static void name_owners(struct wallet_hold *hold, struct bytes tenant, struct bytes key, struct bytes model)
{
    (void)format_into(hold->owners[0], OWNER_NAME_BYTES, "tenant/%.*s", (int)tenant.length, (const char *)tenant.data);
    (void)format_into(hold->owners[1], OWNER_NAME_BYTES, "key/%.*s", (int)key.length, (const char *)key.data);
    for (size_t i = 0; i < 2; i++) {
        (void)allowance_name(bytes_of_text(hold->owners[i]), model, hold->owners[2 + i]);
    }
    (void)allowance_name(BYTES_LITERAL(ALLOWANCE_OF_ALL), model, hold->owners[REQUEST_OWNERS - 1]);
}

static struct money *open_money(struct request *request)
{
    struct money *money = request->money = mem_new(struct money);
    money->request = request;
    name_owners(&money->hold, bytes_of_text(request->account.whose.tenant), bytes_of_text(request->account.whose.key),
                bytes_of_text(request->model));
    return money;
}

void money_admit(const struct router *router, struct request *request, const struct view_caller *caller)
{
    const struct budgets budgets = budgets_of(router, request->model, caller);
    if (are_new(&budgets, request)) {
        memcpy(open_money(request)->hold.budgets, budgets.of, sizeof(budgets.of));
        memcpy(request->money->hold.grace, budgets.grace, sizeof(budgets.grace));
    }
}

void money_leave(struct router *router, struct request *request)
{
    if (request->money != NULL) {
        wallet_leave(&router->wallet, &request->money->hold);
    }
}

void money_free(struct router *router, struct request *request)
{
    money_leave(router, request);
    mem_free(request->money);
    request->money = NULL;
    request->admission.is_funded = false;
}

/* ---- reserving */

static bool embeds(const struct request *request)
{
    return request->asked.kind == OPENAI_EMBEDDING;
}

static void begin_to_wait(const struct router *router, struct money *money)
{
    money->waited_us = 0;
    money->looked_us = router->now_us;
}

static uint32_t first_step(const struct stream *stream)
{
    const struct request_purchase *purchase = &stream->request->purchase;
    const uint32_t step = purchase->is_on ? purchase->limit_tokens : STEP_TOKENS;
    return embeds(stream->request) ? 0 : MIN_OF(stream->max_tokens, step);
}

/* Its next call to a provider is not reserved yet. */
static bool needs_funds(const struct stream *stream)
{
    return stream->request->purchase.is_on && stream->purchase.phase == PURCHASE_UNFUNDED &&
           stream->state != STREAM_FINISHED && stream->passed.end == NULL;
}

/* Reserves the sum, and all such calls. */
static bool reserve(struct router *router, struct money *money, struct wallet_sum sum)
{
    const struct request *request = money->request;
    const size_t count = request->purchase.is_on ? request->streams_count : 0;
    for (size_t i = 0; i < count; i++) {
        sum.money =
            saturating_add(sum.money, needs_funds(request->streams[i]) ? stream_call_cost_max(request->streams[i]) : 0);
    }
    const bool has_money = wallet_reserve(&router->wallet, &money->hold, sum, router->now_us);
    for (size_t i = 0; has_money && i < count; i++) {
        if (needs_funds(request->streams[i])) {
            request->streams[i]->purchase.phase = PURCHASE_RESERVED;
        }
    }
    return has_money;
}

/* An answer that has been bought must not be withheld for lack of tokens, so its prompt's margin is reserved at once. */
static uint64_t first_margin(const struct request *request)
{
    return request->purchase.is_on && !embeds(request) ? stream_body(request->streams[0])->margin_tokens : 0;
}

static bool reserve_first(struct router *router, struct money *money)
{
    const struct request *request = money->request;
    struct wallet_sum sum = prompt_sum(request, first_margin(request));
    for (size_t i = 0; i < request->streams_count; i++) {
        const struct stream *stream = request->streams[i];
        if (i % request->asked.best_of == 0) { /* a prompt counts once */
            add_sum(&sum, prompt_sum(request, stream_billed_tokens(stream)));
        }
        add_sum(&sum, output_sum(request, first_step(stream)));
    }
    const bool has_money = reserve(router, money, sum);
    money->margin_tokens = has_money ? first_margin(request) : 0;
    for (size_t i = 0; has_money && i < request->streams_count; i++) {
        request->streams[i]->money.covered = first_step(request->streams[i]);
    }
    return has_money;
}

static uint32_t next_step(const struct stream *stream)
{
    const bool works = stream_on_replica(stream) || stream->state == STREAM_WAITING ||
                       stream->state == STREAM_FOLLOWING || stream->money.is_lacking ||
                       (stream->state == STREAM_PARKED && stream->money.made_max > 0);
    const uint64_t made = MAX_OF(stream_new_tokens(stream), (uint64_t)stream->money.made_max);
    return !works || embeds(stream->request) || stream->money.covered >= stream->max_tokens ||
                   stream->money.covered > made + STEP_TOKENS / 2
               ? 0
               : MIN_OF(stream->max_tokens - stream->money.covered, (uint32_t)STEP_TOKENS);
}

/* For all answers of the request that have half a step or less. */
static bool reserve_next(struct router *router, struct money *money)
{
    const struct request *request = money->request;
    uint64_t tokens = 0;
    for (size_t i = 0; i < request->streams_count; i++) {
        tokens += next_step(request->streams[i]);
    }
    struct wallet_sum sum = output_sum(request, tokens);
    add_sum(&sum, prompt_sum(request, money->uncovered_tokens));
    if (!reserve(router, money, sum)) {
        return false;
    }
    money->request->image_tokens += request->asked.images.are_shown ? money->uncovered_tokens : 0;
    money->uncovered_tokens = 0;
    for (size_t i = 0; i < request->streams_count; i++) {
        request->streams[i]->money.covered += next_step(request->streams[i]);
    }
    return true;
}

void money_correct_images(struct router *router, struct request *request, uint64_t tokens)
{
    struct money *money = request->money;
    if (money != NULL && tokens > request->image_tokens) {
        money->uncovered_tokens = tokens - request->image_tokens;
        (void)reserve_next(router, money);
        return;
    }
    if (money != NULL) {
        wallet_return(&router->wallet, &money->hold, prompt_sum(request, request->image_tokens - tokens));
    }
    request->image_tokens = tokens;
}

uint64_t money_room(const struct stream *stream)
{
    if (stream->request->money == NULL || embeds(stream->request)) {
        return UINT64_MAX;
    }
    /* The last one is for a stop token, which only the end tells of. */
    const uint64_t used = stream_new_tokens(stream) + (stream->money.covered < stream->max_tokens);
    return stream->money.covered > used ? stream->money.covered - used : 0;
}

bool money_goes_on(struct router *router, struct stream *stream)
{
    struct money *money = stream->request->money;
    if (money != NULL && needs_funds(stream)) {
        return !money->hold.waits && reserve_next(router, money);
    }
    if (money == NULL || embeds(stream->request) || !stream->request->path->reserves_ahead) {
        return true;
    }
    if (money->uncovered_tokens > 0) { /* until money_retry, which lets all of its streams go on */
        return false;
    }
    if (next_step(stream) > 0) {
        (void)reserve_next(router, money);
    }
    return money_room(stream) > 0 || stream_ended_by_ids(stream) != NULL;
}

static void begin_to_lack(struct router *router, struct stream *stream)
{
    stream->money.is_lacking = true;
    begin_to_wait(router, stream->request->money);
    stream->request->money->hold.asked = 0; /* what was said so far is old */
    router->wallet.urgent = true;
}

void money_park(struct router *router, struct stream *stream)
{
    shared_leave(router, stream);
    stream_move(stream, STREAM_PARKED, router->now_us);
    money_rest(router, stream);
    begin_to_lack(router, stream);
}

/* ---- passed streams */

void money_correct_input(struct router *router, struct request *request, uint64_t guessed, uint64_t counted)
{
    struct money *money = request->money;
    if (money != NULL) {
        const uint64_t needed = money->uncovered_tokens + counted;
        const uint64_t reserved = money->margin_tokens + guessed;
        money->uncovered_tokens = needed - MIN_OF(needed, reserved);
        money->margin_tokens = 0;
        wallet_return(&router->wallet, &money->hold, prompt_sum(request, reserved - MIN_OF(needed, reserved)));
    }
}

bool money_cover_margin(struct router *router, struct request *request, uint64_t tokens)
{
    struct money *money = request->money;
    if (money == NULL || money->margin_tokens == tokens) {
        return true;
    }
    const struct wallet_sum sum = prompt_sum(request, tokens);
    if (money->hold.waits || !wallet_reserve(&router->wallet, &money->hold, sum, router->now_us)) {
        return false;
    }
    money->margin_tokens = tokens;
    return true;
}

uint64_t money_bound_input(const struct request *request, uint64_t tokens)
{
    return request->money != NULL ? tokens - MIN_OF(tokens, request->money->uncovered_tokens) : tokens;
}

bool money_covers(const struct stream *stream, uint64_t new_tokens)
{
    const struct money *money = stream->request->money;
    return money == NULL ||
           (money->uncovered_tokens == 0 && (embeds(stream->request) || new_tokens <= stream->money.covered));
}

/* Only money_retry ends a wait, so that all streams of the request hear of it. */
void money_follow(struct router *router, struct stream *stream)
{
    struct money *money = stream->request->money;
    while (money != NULL && !money->hold.waits && money->uncovered_tokens + next_step(stream) > 0 &&
           reserve_next(router, money)) {
    }
    if (money_covers(stream, stream_new_tokens(stream))) {
        stream->money.is_lacking = false;
    } else if (!stream->money.is_lacking) {
        begin_to_lack(router, stream);
    }
}

/* ---- budgets that come and go */

static bool is_past_gate(const struct request *request)
{
    return request->is_started || request->admission.is_funded;
}

/* A request that had none is covered up to here, and for a stop token that may follow; one that still waits, for its first step. */
static void cover_so_far(struct stream *stream)
{
    stream->purchase.phase = needs_funds(stream) ? PURCHASE_RESERVED : stream->purchase.phase;
    const uint64_t more =
        !stream->request->is_started ? first_step(stream) : !stream_is_over(stream) && !embeds(stream->request);
    stream->money.covered = stream->request->asked.only_scores
                                ? stream->max_tokens
                                : (uint32_t)MIN_OF(stream->usage.output_counted + more, (uint64_t)stream->max_tokens);
}

/* What the engines have been given, and was not counted yet. */
static struct wallet_sum under_way(const struct request *request)
{
    struct wallet_sum sum = request->money->used;
    add_sum(&sum, prompt_sum(request, request->money->margin_tokens));
    add_sum(&sum, (struct wallet_sum){.money = request->purchase.owed});
    for (size_t i = 0; is_past_gate(request) && i < request->streams_count; i++) {
        const struct stream *stream = request->streams[i];
        if (i % request->asked.best_of == 0 && !stream->usage.prompt_counted) {
            add_sum(&sum, prompt_sum(request, stream_billed_tokens(stream)));
        }
        add_sum(&sum, (struct wallet_sum){.money = unsettled_max(stream)});
        add_sum(&sum, (struct wallet_sum){.money = needs_funds(stream) ? 0 : stream_call_cost_max(stream)});
        add_sum(&sum, output_sum(request, stream->money.covered - stream->usage.output_counted));
    }
    return sum;
}

/* The request pays for what it gets from here on. */
static void widen(struct router *router, struct request *request, const struct budgets *budgets)
{
    struct money *money = request->money;
    if (money == NULL) {
        money = open_money(request);
        for (size_t i = 0; is_past_gate(request) && i < request->streams_count; i++) {
            cover_so_far(request->streams[i]);
        }
    }
    wallet_widen(&router->wallet, &money->hold, budgets->of, under_way(request));
    begin_to_wait(router, money);
    if (request->is_started && !money->hold.waits && !embeds(request)) {
        (void)reserve_next(router, money); /* before its streams have to stop for it */
    }
}

/* The most that a request may need, of whichever model. */
static struct wallet_sum first_request(const struct proto_view *view)
{
    struct wallet_sum most = {.tokens = FIRST_TOKENS};
    for (size_t i = 0; i < view->models_count; i++) {
        const struct proto_view_model *model = &view->models[i];
        const uint64_t tokens = MAX_OF(model->context_tokens, (uint64_t)FIRST_TOKENS);
        const uint64_t price = MAX_OF(MAX_OF(model->price_input, model->price_cached), model->price_output);
        most = (struct wallet_sum){MAX_OF(most.money, saturating_multiply(tokens, price)), MAX_OF(most.tokens, tokens)};
    }
    return most;
}

/* Tenants first: each of them stands for many keys. */
static void list_standing(struct router *router)
{
    const struct proto_view *view = &router->view.now;
    char owner[OWNER_NAME_BYTES], id[METER_KEY_ID_BYTES];
    bool has_room = true;
    wallet_stand_begin(&router->wallet, first_request(view));
    for (size_t i = 0; i < view->tenants_count && has_room; i++) {
        const struct proto_view_tenant *tenant = &view->tenants[i];
        if (tenant->budgets != 0) {
            (void)snprintf(owner, sizeof(owner), "tenant/%.*s", (int)tenant->name.length,
                           (const char *)tenant->name.data);
            has_room = wallet_stand(&router->wallet, owner, (uint32_t)tenant->budgets);
        }
    }
    for (size_t i = 0; i < view->allowances_count && has_room; i++) {
        const struct proto_view_allowance *allowance = &view->allowances[i];
        (void)allowance_name(allowance->owner, allowance->model, owner);
        has_room = allowance->budgets == 0 || wallet_stand(&router->wallet, owner, (uint32_t)allowance->budgets);
    }
    for (size_t array = 0; array <= KEY_PAGES && has_room; array++) {
        size_t count;
        const struct proto_view_key *keys = view_keys(&router->view, array, &count);
        for (size_t i = 0; i < count && has_room; i++) {
            if (keys[i].budgets != 0 && !keys[i].replaced && keys[i].state != PROTO_KEY_ENDED) {
                meter_key_id(&keys[i], id);
                (void)snprintf(owner, sizeof(owner), "key/%s", id);
                has_room = wallet_stand(&router->wallet, owner, (uint32_t)keys[i].budgets);
            }
        }
    }
}

void money_view_changed(struct router *router)
{
    list_standing(router);
    LIST_FOR_EACH (node, &router->requests) {
        struct request *request = LIST_ENTRY(node, struct request, node);
        struct view_caller caller;
        if (request->account.whose.tenant[0] == 0 || request->state == REQUEST_OVER ||
            !view_caller_by_hash(&router->view, request->key_hash, (uint64_t)request->wall_s, &caller)) {
            continue;
        }
        const struct budgets budgets = budgets_of(router, request->model, &caller);
        if (request->money != NULL) {
            wallet_limit(&router->wallet, &request->money->hold, budgets.of);
        }
        if (are_new(&budgets, request)) {
            widen(router, request, &budgets);
        }
        if (request->money != NULL) {
            memcpy(request->money->hold.grace, budgets.grace, sizeof(budgets.grace));
        }
    }
}

/* ---- spending */

static void note_spending(struct router *router, const struct request *request)
{
    for (size_t owner = 0; owner < REQUEST_OWNERS; owner++) {
        for (size_t kind = 0; kind < PURSE_KINDS; kind++) {
            const struct wallet_purse *purse = request->money->hold.parts[owner][kind].purse;
            if (purse != NULL) {
                *ARRAY_PUSH(&router->actions->spendings) = (struct router_spending){request->number, purse};
            }
        }
    }
}

static void spend(struct router *router, struct request *request, struct wallet_sum sum)
{
    if (request->batch_charge != NULL) {
        add_sum(&request->money->used, sum);
    } else {
        wallet_spend(&router->wallet, &request->money->hold, sum);
        note_spending(router, request);
    }
}

void money_spend_prompt(struct router *router, const struct stream *first, uint64_t pinned_token_hours)
{
    struct request *request = first->request;
    if (request->money == NULL) {
        return;
    }
    const struct meter_account *account = &request->account;
    const uint64_t tokens = stream_billed_tokens(first);
    const uint64_t surcharge = meter_surcharge(account, tokens, first->usage.prompt_cached);
    const uint64_t certain = tokens * MIN_OF(account->price_input, account->price_cached) +
                             pinned_token_hours * account->price_pinned + (first->usage.is_unsettled ? 0 : surcharge);
    if (first->usage.is_unsettled && request->batch_charge == NULL) {
        wallet_advance(&router->wallet, &request->money->hold, surcharge);
    }
    spend(router, request, (struct wallet_sum){.money = certain, .tokens = tokens});
    request->money->uncovered_tokens = 0; /* if a choice has ended without any id, the guess stands */
    wallet_return(&router->wallet, &request->money->hold,
                  (struct wallet_sum){.money = prompt_sum(request, tokens).money - certain - unsettled_max(first)});
}

void money_settle_prompts(struct router *router, struct request *request, uint64_t surcharge)
{
    if (request->money != NULL && request->batch_charge != NULL) {
        spend(router, request, (struct wallet_sum){.money = surcharge});
    } else if (request->money != NULL) {
        wallet_settle(&router->wallet, &request->money->hold, surcharge);
        note_spending(router, request);
    }
}

void money_advance(struct router *router, struct request *request, uint64_t amount)
{
    if (request->money != NULL) {
        wallet_advance(&router->wallet, &request->money->hold, amount);
        note_spending(router, request);
    }
}

void money_spend_overrun(struct router *router, const struct request *request)
{
    if (request->money != NULL && request->purchase.overrun > 0) {
        wallet_spend_unreserved(&router->wallet, &request->money->hold,
                                (struct wallet_sum){.money = request->purchase.overrun});
    }
}

void money_spend_output(struct router *router, struct request *request, uint64_t tokens)
{
    if (request->money != NULL) {
        spend(router, request, output_sum(request, tokens));
    }
}

uint64_t money_bound(const struct stream *stream, uint64_t completion_tokens)
{
    return stream->request->money != NULL ? MIN_OF(completion_tokens, (uint64_t)stream->money.covered)
                                          : completion_tokens;
}

void money_rest(struct router *router, struct stream *stream)
{
    struct request *request = stream->request;
    if (request->money != NULL) {
        wallet_return(&router->wallet, &request->money->hold,
                      output_sum(request, stream->money.covered - stream->usage.output_counted));
        stream->money.covered = (uint32_t)stream->usage.output_counted;
    }
}

/* ---- lines of batches */

void money_defer(struct router *router, struct request *request, uint64_t ticket)
{
    struct money *money = request->money;
    if (money != NULL) {
        CHECK(wallet_reserve(&router->wallet, &money->hold, (struct wallet_sum){0}, router->now_us)); /* ends a wait */
        money->request = NULL;
        money->ticket = ticket;
        list_push_back(&router->deferred, &money->node);
        request->money = NULL;
    }
}

void money_settle(struct router *router, uint64_t ticket, bool is_spent)
{
    LIST_FOR_EACH (node, &router->deferred) {
        struct money *money = LIST_ENTRY(node, struct money, node);
        if (money->ticket == ticket) {
            wallet_spend(&router->wallet, &money->hold, is_spent ? money->used : (struct wallet_sum){0});
            wallet_leave(&router->wallet, &money->hold);
            list_remove(node);
            mem_free(money);
        }
    }
}

void money_spend_lost(struct router *router, const struct view_caller *caller, const struct proto_usage_row *row)
{
    char model[97];
    struct wallet_hold hold = {0};
    (void)format_into(model, sizeof(model), "%.*s", (int)row->model.length, (const char *)row->model.data);
    const struct budgets budgets = budgets_of(router, model, caller);
    memcpy(hold.budgets, budgets.of, sizeof(budgets.of));
    name_owners(&hold, row->tenant, row->key, row->model);
    wallet_spend_unreserved(&router->wallet, &hold,
                            (struct wallet_sum){row->amount, row->input_tokens + row->output_tokens});
}

/* ---- who waits */

/* Windows end at midnight. */
static void write_end(char *out, size_t out_size, uint64_t end_s)
{
    const uint64_t hour = end_s / 3600, month = purse_window(PURSE_MONTH, hour);
    const uint64_t first_s = month > 0 ? purse_window_end_s(PURSE_MONTH, month - 1) : 0;
    (void)snprintf(out, out_size, "%04" PRIu64 "-%02" PRIu64 "-%02" PRIu64 "T00:00:00Z", 1970 + month / 12,
                   month % 12 + 1, (end_s - first_s) / 86400 + 1);
}

/* Of the tenant or key that it is, as clients know it. */
static void name_budget(char *out, size_t out_size, const struct wallet_fault *fault)
{
    static const char *const kinds[PURSE_KINDS] = {
        [PURSE_DAY] = "daily budget",
        [PURSE_MONTH] = "monthly budget",
        [PURSE_TOTAL] = "total budget",
        [PURSE_DAY_TOKENS] = "daily token budget",
        [PURSE_MONTH_TOKENS] = "monthly token budget",
        [PURSE_TOTAL_TOKENS] = "total token budget",
    };
    if (fault->owner == NULL) {
        (void)snprintf(out, out_size, "budget");
        return;
    }
    char owner[2 * OWNER_NAME_BYTES];
    (void)format_into(out, out_size, "%s of %s", kinds[fault->kind],
                      owners_describe(fault->owner, owner, sizeof(owner)));
}

static void say_used_up(const struct router *router, const struct request *request, const struct wallet_fault *fault,
                        const char *name, struct openai_error *error)
{
    const uint64_t end_s = purse_window_end_s(fault->kind, fault->window);
    if (end_s == UINT64_MAX) {
        openai_fail(error, 429, "insufficient_quota", NULL,
                    "The %s is used up, or has too little left for this request. It does not reset automatically.",
                    name);
        return;
    }
    char end[64];
    write_end(end, sizeof(end), end_s);
    openai_fail(error, 429, "insufficient_quota", NULL,
                "The %s is used up, or has too little left for this request. It resets at %s.", name, end);
    const uint64_t now_s = (uint64_t)request->wall_s + (router->now_us - request->arrived_us) / 1000000;
    error->retry_after_s = end_s > now_s ? (unsigned)MIN_OF(end_s - now_s, (uint64_t)UINT32_MAX) : 1;
}

static void say_why(const struct router *router, const struct request *request, enum wallet_lack lack,
                    const struct wallet_fault *fault, struct openai_error *error)
{
    char name[160];
    name_budget(name, sizeof(name), fault);
    switch (lack) {
    case WALLET_LACKS_ALL:
        say_used_up(router, request, fault, name, error);
        break;
    case WALLET_LACKS_SOME:
        openai_fail(error, 429, "insufficient_quota", NULL,
                    "The rest of the %s is reserved by running requests, or leased to unreachable routers.", name);
        error->retry_after_s = ROUTER_RETRY_AFTER_S;
        break;
    case WALLET_LACKS_ANSWER:
        openai_unavailable(error, ROUTER_RETRY_AFTER_S,
                           "This router holds too little of the budget for the request, and the coordinators' leader "
                           "does not respond.");
        break;
    case WALLET_LACKS_REPORTS:
        openai_unavailable(error, ROUTER_RETRY_AFTER_S,
                           "The cluster was restored from a backup, and the %s is on hold until all routers have "
                           "reported their spending. `shoal status` tells operators what to do.",
                           name);
        break;
    case WALLET_LACKS_ROOM:
        openai_unavailable(error, ROUTER_RETRY_AFTER_S, "The router can't track the %s in addition to %zu others.",
                           name, router->wallet.purses.count);
        break;
    }
    if (error->http_status == 429) {
        error->type = "insufficient_quota"; /* as the public API has it */
    } else {
        error->code = "budget_unavailable";
    }
}

/* The money is still not there. */
static enum gate_verdict wait_or_refuse(const struct router *router, const struct money *money,
                                        struct openai_error *error)
{
    struct wallet_fault fault;
    const enum wallet_lack lack = wallet_why(&router->wallet, &money->hold, &fault);
    const bool goes_home = request_overflows(money->request) && lack != WALLET_LACKS_ANSWER;
    if (money->waited_us < WAIT_US && lack != WALLET_LACKS_ALL && lack != WALLET_LACKS_ROOM && !goes_home) {
        return GATE_WAIT;
    }
    say_why(router, money->request, lack, &fault, error);
    return GATE_REFUSE;
}

/* Halves the limit of a provider's answers until the rest of the budget covers them, as an answer at home ends with its budget. */
static bool lower_limit(struct router *router, struct request *request)
{
    struct wallet_hold *hold = &request->money->hold;
    struct wallet_fault fault;
    const uint32_t before = request->purchase.limit_tokens;
    if (!request->purchase.is_on || request_overflows(request) ||
        wallet_why(&router->wallet, hold, &fault) != WALLET_LACKS_ALL) {
        return false;
    }
    const bool is_of_tokens = purse_is_of_tokens(fault.kind);
    uint64_t most = is_of_tokens ? hold->wants.tokens : hold->wants.money;
    while (most > fault.left && request->purchase.limit_tokens >= 2 * STEP_TOKENS) {
        const uint64_t cut_tokens = request->purchase.limit_tokens / 2 * request->streams_count;
        request->purchase.limit_tokens /= 2;
        most = is_of_tokens ? most - MIN_OF(most, cut_tokens) : 0;
        for (size_t i = 0; !is_of_tokens && i < request->streams_count; i++) {
            most = saturating_add(most, stream_call_cost_max(request->streams[i]));
        }
    }
    if (request->purchase.limit_tokens == before) {
        return false;
    }
    wallet_leave(&router->wallet, hold);
    return true;
}

enum gate_verdict money_gate(struct router *router, struct request *request, struct openai_error *error)
{
    if (request->money != NULL && router->wallet.is_stalled) {
        openai_unavailable(error, ROUTER_RETRY_AFTER_S,
                           "This router can't record spending, because its disk does not respond.");
        error->code = "budget_unavailable";
        return GATE_REFUSE;
    }
    if (request->money == NULL || reserve_first(router, request->money)) {
        request->admission.is_funded = true;
        return GATE_PASS;
    }
    if (request->admission.waits && !lower_limit(router, request)) {
        return wait_or_refuse(router, request->money, error);
    }
    if (request->admission.waits && reserve_first(router, request->money)) {
        request->admission.is_funded = true;
        return GATE_PASS;
    }
    begin_to_wait(router, request->money);
    return GATE_WAIT;
}

enum gate_verdict money_retry(struct router *router, struct request *request, struct openai_error *error)
{
    return reserve_next(router, request->money) ? GATE_PASS : wait_or_refuse(router, request->money, error);
}

struct request *money_waiter(struct list *node)
{
    return CONTAINER_OF(LIST_ENTRY(node, struct wallet_hold, node), struct money, hold)->request;
}

void money_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->wallet.waiting) {
        struct money *money = money_waiter(node)->money;
        money->waited_us += MIN_OF(router->now_us - money->looked_us, (uint64_t)TICK_US_MAX);
        money->looked_us = router->now_us;
    }
}

/* ---- the leading coordinator */

bool money_answered(struct router *router, const struct proto_purse_answer *answer)
{
    const bool was_released = router->wallet.is_released;
    if (!bytes_equal(answer->ledger, wallet_ledger(&router->wallet))) {
        return false; /* one that was released */
    }
    wallet_turn_back(&router->wallet, answer->hour, router->wall_s);
    wallet_take(&router->wallet, answer);
    if (router->wallet.is_released && !was_released) {
        LOG_W("router", "ledger_released", "consequence=\"budgets will be served from a new ledger in a moment\"");
        LIST_FOR_EACH (node, &router->requests) {
            const struct request *request = LIST_ENTRY(node, struct request, node);
            if (request->money != NULL) {
                wallet_pay_ahead(&router->wallet, &request->money->hold);
            }
        }
        LIST_FOR_EACH (node, &router->deferred) {
            wallet_pay_ahead(&router->wallet, &LIST_ENTRY(node, struct money, node)->hold);
        }
    }
    return true;
}

void money_ask(struct router *router)
{
    struct proto_purse_ask ask;
    const bool ending = router->ending && router->admit.used[ADMIT_PLACES] == 0; /* the process waits for this */
    router->wallet.urgent = router->wallet.urgent || (ending && !router->wallet.ending);
    router->wallet.ending = ending;
    if (wallet_renew(&router->wallet)) {
        LOG_I("router", "ledger_renewed", "purses=0");
    }
    if (!wallet_ask(&router->wallet, router->now_us, &ask)) {
        return;
    }
    ask.router = bytes_of_text(router->config.name);
    actions_ask_leader(router->actions, PROTO_PURSE_ASK, &ask);
}
