/* router_usage: see router_usage.h. */
#include "router/admission/router_usage.h"

#include "base/check.h"
#include "base/log.h"
#include "router/admission/router_limits.h"
#include "router/admission/router_money.h"
#include "router/admission/router_pins.h"
#include "router/admission/router_purchase.h"
#include "sched/prefix.h"

static uint64_t wall_s_of(const struct router *router, const struct request *request)
{
    return (uint64_t)request->wall_s + (router->now_us - request->arrived_us) / 1000000;
}

static uint64_t hour_of(const struct router *router, const struct request *request)
{
    const uint64_t hour = wall_s_of(router, request) / 3600;
    return request->money != NULL ? wallet_billed_hour(&router->wallet, hour) : hour;
}

/* The stream has the first id of its prompt's answers, or the end of one that has none. */
static void count_prompt(struct router *router, struct stream *stream)
{
    struct request *request = stream->request;
    struct stream *first = /* asked for each token: the usual way reads no other memory */
        stream->choice == 0 ? stream : request->streams[stream->choice - stream->choice % request->asked.best_of];
    if (first->usage.prompt_counted || request->is_internal) {
        return;
    }
    struct passed_body *body = stream_body(stream);
    if (body != NULL) { /* if no count has come, that of /tokenize stands, or else half of the guess as a lower bound */
        const uint64_t tokenized = stream->usage.tokenized_input;
        usage_passed_input(router, stream, tokenized > 0 ? tokenized : (body->input_tokens + 1) / 2);
        body->input_tokens = money_bound_input(request, body->input_tokens);
    }
    first->usage.prompt_counted = request->knows_image_tokens = true;
    first->usage.prompt_known = stream->cached_known;
    first->usage.prompt_cached = stream_billed_cached(stream, stream->cached_tokens);
    first->usage.pinned_tokens = stream->usage.pinned_tokens;
    stream->usage.pinned_token_hours = paid_pins_charge(router, stream, wall_s_of(router, request));
    first->usage.is_unsettled = stream->usage.guess_attempt != 0;
    money_spend_prompt(router, first, stream->usage.pinned_token_hours);
    meter_pins(&router->meter, &request->account, hour_of(router, request), stream->usage.pinned_token_hours);
    (first->usage.is_unsettled ? meter_guess_input
                               : meter_input)(&router->meter, &request->account, hour_of(router, request),
                                              stream_billed_tokens(stream), first->usage.prompt_cached);
}

/* Of the answer, so many new ids have come altogether. What another router has counted of it is in output_counted. */
void usage_output(struct router *router, struct stream *stream, uint64_t total)
{
    if (total <= stream->usage.output_counted || stream->request->is_internal) {
        return;
    }
    if (stream_body(stream) == NULL || stream_body(stream)->is_counted) { /* a bill can't be lowered later */
        count_prompt(router, stream);
    }
    if (!stream->request->asked.only_scores) {
        const uint64_t count = total - stream->usage.output_counted;
        stream->usage.output_counted = total;
        money_spend_output(router, stream->request, count);
        limits_count(router, stream->request, count);
        meter_output(&router->meter, &stream->request->account, hour_of(router, stream->request), count);
    }
}

bool usage_images(struct router *router, struct stream *stream, uint64_t image_tokens)
{
    struct request *request = stream->request;
    if (!request->asked.images.are_shown) {
        return true;
    }
    if (!request->knows_image_tokens) {
        request->knows_image_tokens = true;
        limits_correct(router, request, stream->prompt_tokens + image_tokens);
        money_correct_images(router, request, image_tokens);
    }
    return money_goes_on(router, stream);
}

void usage_scale_guess(struct stream *stream)
{
    if (stream->usage.cached_stand_ins > 0 && stream_body(stream)->is_counted) {
        const uint64_t stand_ins = MIN_OF(stream->usage.cached_stand_ins, (uint64_t)stream->prompt_tokens);
        const uint64_t share = stream_input_tokens(stream) * stand_ins / stream->prompt_tokens;
        stream->cached_tokens = share - share % PREFIX_BLOCK_TOKENS;
        stream->usage.cached_stand_ins = 0;
    }
}

void usage_passed_input(struct router *router, struct stream *stream, uint64_t tokens)
{
    struct request *request = stream->request;
    struct passed_body *body = stream_body(stream);
    if (body->is_counted) {
        return;
    }
    const uint64_t guessed = stream_billed_tokens(stream);
    body->input_tokens = stream->usage.counted_input = tokens;
    money_correct_input(router, request, guessed, stream_billed_tokens(stream));
    body->is_counted = true;
    for (size_t i = 0; request->asked.kind == OPENAI_CHAT && i < request->streams_count; i++) {
        usage_scale_guess(request->streams[i]);
    }
    if (++request->passed.counted == request->passed.count) {
        limits_correct(router, request, request_usage(request).prompt_tokens);
    }
}

void usage_end(struct router *router, struct stream *stream)
{
    count_prompt(router, stream);
    usage_output(router, stream, stream->completion_tokens);
}

/* Several answers to one prompt find each other's blocks, so the one that found least counts. */
static uint64_t least_cached(const struct request *request, size_t first)
{
    uint64_t least = stream_input_tokens(request->streams[first]);
    for (size_t i = first; i < first + request->asked.best_of; i++) {
        least = request->streams[i]->cached_known ? MIN_OF(least, request->streams[i]->cached_tokens) : least;
    }
    return stream_billed_cached(request->streams[first], least);
}

void usage_advance(struct router *router, struct stream *stream)
{
    struct request *request = stream->request;
    const uint64_t amount = purchase_begin_call(stream);
    if (amount == 0) {
        return;
    }
    money_advance(router, request, amount);
    meter_advance(&router->meter, &request->account, hour_of(router, request), amount);
    router->actions->has_advance = true;
}

void usage_settle(struct router *router, struct request *request)
{
    bool has_guessed = request->purchase.is_open;
    struct meter_cached sum = {.surcharge = has_guessed ? purchase_close(router, request) : 0};
    for (size_t i = 0; i < request->streams_count; i++) {
        if (request->streams[i]->usage.output_counted > 0) { /* its prompt may have waited for a count */
            count_prompt(router, request->streams[i]);
        }
    }
    for (size_t i = 0; i < request->streams_count; i++) {
        struct stream *first = request->streams[i];
        if (first->usage.is_unsettled) {
            const uint64_t cached = first->usage.prompt_cached = least_cached(request, i);
            sum.tokens += cached;
            sum.surcharge =
                saturating_add(sum.surcharge, meter_surcharge(&request->account, stream_billed_tokens(first), cached));
            first->usage.is_unsettled = false;
            has_guessed = true;
        }
    }
    if (has_guessed) {
        money_settle_prompts(router, request, sum.surcharge);
        money_spend_overrun(router, request);
        sum.surcharge = saturating_add(sum.surcharge, request->purchase.overrun);
        meter_settle(&router->meter, &request->account, sum);
    }
}

/* ---- the coordinators */

static void tell_batch(struct router *router, uint64_t number)
{
    struct error error;
    actions_open(router->actions, ROUTER_ASK_LEADER, 0);
    if (book_report(router->meter.book, number, router->config.name, &router->actions->payload, &error) != STATUS_OK) {
        LOG_E("router", "usage_unencodable", "error=%s", log_quoted(error.text));
        router->actions->count--;
        return;
    }
    actions_close(router->actions);
}

void usage_tick(struct router *router)
{
    const bool is_last = router->ending && router->admit.used[ADMIT_PLACES] == 0; /* the process waits for this */
    const uint64_t number = meter_tick(&router->meter, router->now_us, is_last);
    if (number != 0) {
        tell_batch(router, number);
    }
}

void usage_taken(struct router *router, const struct proto_usage_taken *taken)
{
    struct book *book = router->meter.book;
    if (!bytes_equal(taken->ledger, bytes_of(book->head.id, BOOK_ID_BYTES))) {
        return;
    }
    const uint64_t had = book->head.taken;
    if (!book_taken(book, taken->number)) {
        LOG_E("router", "usage_ledger_set_back", "batch=%llu", (unsigned long long)taken->number);
    }
    if (book->head.taken != had && book_next(book) != 0) {
        router->meter.looked_us = 0; /* what has piled up goes without a pause */
    }
}
