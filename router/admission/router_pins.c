/* router_pins: see router_pins.h. */
#include "router/admission/router_pins.h"

#include "base/check.h"
#include "base/crypto.h"
#include "base/hash.h"

enum {
    ASK_US = 200000,
    HOUR_S = 3600,
    CHECKPOINTS = 64,
    ROUNDING_S = 2 /* routers and engines count whole seconds, which begin at different moments */
};

/* The longest time of the marks that cover so many blocks. */
static uint64_t ttl_s(const struct stream *stream, uint64_t blocks)
{
    const struct openai_pins *marks = &stream->request->pins.prefixes;
    uint64_t longest_s = 0;
    for (size_t i = 0; i < marks->count; i++) {
        if (MIN_OF(marks->list[i].tokens, stream->usage.pinned_tokens) >= blocks * PREFIX_BLOCK_TOKENS) {
            longest_s = MAX_OF(longest_s, marks->list[i].ttl_s);
        }
    }
    return longest_s;
}

static uint64_t record_unpaid_token_s(struct prepaid *prepaid, const struct stream *stream, uint64_t wall_s)
{
    const struct request *request = stream->request;
    uint64_t token_s = 0,
             chain = crypto_mark(request->keys.tenant_secret, bytes_of_text(request->model)) ^ request->keys.salt;
    for (uint64_t blocks = 1, recorded = 0, step = 1; ttl_s(stream, blocks) > 0; blocks++) {
        const uint32_t *ids = stream->ids.data + (blocks - 1) * PREFIX_BLOCK_TOKENS;
        chain = hash_xx64(ids, PREFIX_BLOCK_TOKENS * sizeof(*ids), chain);
        step *= blocks > CHECKPOINTS * step ? 2 : 1;
        if (blocks % step != 0 && ttl_s(stream, blocks + 1) == ttl_s(stream, blocks)) {
            continue;
        }
        const struct proto_prepaid paid = {
            .prefix = crypto_mark(request->keys.tenant_secret, bytes_of(&chain, sizeof(chain))),
            .until_s = wall_s + ttl_s(stream, blocks)};
        const uint64_t from_s = MAX_OF(prepaid_until_s(prepaid, paid.prefix), wall_s);
        token_s += (blocks - recorded) * PREFIX_BLOCK_TOKENS * (paid.until_s - MIN_OF(from_s, paid.until_s));
        recorded = blocks;
        prepaid_merge(prepaid, &paid, 1, wall_s);
    }
    return token_s;
}

uint64_t paid_pins_charge(struct router *router, const struct stream *stream, uint64_t wall_s)
{
    const struct request *request = stream->request;
    const uint64_t billed = stream->usage.pinned_token_hours;
    if (request->account.price_pinned == 0) {
        return billed;
    }
    const uint64_t token_s = record_unpaid_token_s(&router->pins.shared, stream, wall_s);
    /* Where the two agree but for rounding, the engine is right: the lower one would make frequent renewals free. */
    const uint64_t most = (token_s + ROUNDING_S * stream->usage.pinned_tokens + HOUR_S - 1) / HOUR_S;
    return billed <= most ? billed : token_s / HOUR_S;
}

static bool any_has_price(const struct proto_view *view)
{
    size_t i = 0;
    while (i < view->models_count && view->models[i].price_pinned == 0) {
        i++;
    }
    return i < view->models_count;
}

void paid_pins_tick(struct router *router, uint64_t wall_s)
{
    struct paid_pins *pins = &router->pins;
    pins->wall_s = wall_s;
    if (router->now_us < pins->ask_us || !any_has_price(&router->view.now)) {
        return;
    }
    struct proto_pins_ask ask = {.incarnation = router->config.incarnation,
                                 .epoch = pins->shared.epoch,
                                 .received = pins->received,
                                 .sent = pins->acknowledged};
    ask.paid_count = prepaid_list(&pins->shared, &ask.sent);
    ask.paid = pins->shared.message;
    pins->ask_us = router->now_us + ASK_US;
    actions_ask_leader(router->actions, PROTO_PINS_ASK, &ask);
}

/* A late answer only sets the exchange back. */
void paid_pins_answered(struct router *router, const struct proto_pins_answer *answer)
{
    struct paid_pins *pins = &router->pins;
    if (answer->incarnation == router->config.incarnation) {
        const bool has_sent_all = answer->received == pins->shared.changes;
        prepaid_merge(&pins->shared, answer->paid, answer->paid_count, pins->wall_s);
        pins->shared.epoch = answer->epoch;
        pins->received = answer->sent;
        pins->acknowledged = has_sent_all ? pins->shared.changes : answer->received;
    }
}

void paid_pins_close(struct router *router)
{
    prepaid_free(&router->pins.shared);
}
