/* proxy_turns: see proxy_turns.h. */
#include "worker/proxy/proxy_turns.h"

#include "base/check.h"
#include "sched/engine/pause.h"
#include "sched/waiting.h"
#include "worker/proxy/proxy_adapters.h"
#include "worker/proxy/proxy_costs.h"
#include "worker/proxy/proxy_habits.h"

static struct entry *entry_at(const struct fair_seat *seat)
{
    return seat != NULL ? CONTAINER_OF(seat, struct entry, seat) : NULL;
}

/* ---- room */

static bool is_limited(const struct proxy *proxy)
{
    const struct speed *speed = &proxy->intake.speed;
    return proxy->account.keys > 1 &&
           (proxy->target->facts.slots > 0 || (speed->last.of[SERVER_WAITING] >= 0 && !speed->is_shared));
}

void proxy_note_room(struct proxy *proxy)
{
    const struct server_load *load = &proxy->intake.speed.last;
    double running = load->of[SERVER_RUNNING];
    proxy->room_tokens =
        proxy->phase == PROXY_ASKING ? (double)NAN : (1 - load->of[SERVER_KV_USAGE]) * (double)proxy->info.pool_tokens;
    for (struct list *node = proxy->sent.next; node != &proxy->sent && running-- > 0; node = node->next) {
        proxy->room_tokens += entry_of(node)->seat.tokens;
    }
}

/* Unknown memory is NAN, and so is never exceeded. */
static bool exceeds_room(const struct proxy *proxy, uint64_t streams, uint64_t tokens)
{
    const uint32_t slots = proxy_known_slots(proxy);
    return (slots > 0 && streams > slots) || (streams > 1 && (double)tokens > proxy->room_tokens);
}

/* The first stream in the server that it has no room for; NULL: there is none. */
static struct entry *first_spare(const struct proxy *proxy)
{
    uint64_t streams = 0;
    uint64_t tokens = 0;
    LIST_FOR_EACH (node, &proxy->sent) {
        struct entry *entry = entry_of(node);
        if (entry->intake.is_deferred) {
            continue;
        }
        tokens += entry->seat.tokens;
        if (exceeds_room(proxy, ++streams, tokens) || intake_stands(&proxy->intake, &entry->intake)) {
            return entry;
        }
    }
    return NULL;
}

static bool has_all_spares(const struct proxy *proxy)
{
    const struct fair_holder *all = &proxy->account.all;
    if (proxy->target->facts.slots > 0) {
        return proxy->by_call.count >= proxy->target->facts.slots;
    }
    const uint32_t spares = proxy->intake.speed.last.ranks - 1 + (uint32_t)(proxy->ends_per_s * RATING_INTAKE_S / 2);
    const uint32_t others = MIN_OF(spares + proxy->intake.deferred_streams, all->streams);
    return is_limited(proxy) &&
           exceeds_room(proxy, all->streams - others, all->tokens - all->tokens * others / MAX_OF(all->streams, 1U));
}

/* ---- to the server */

static bool can_go(const struct fair_seat *seat, const void *context)
{
    const struct proxy *proxy = context;
    const bool can_leave = entry_at(seat)->stream.abilities & (PROXY_CAN_RESUME | PROXY_CAN_RESTART);
    const bool is_held = proxy->holds_flex && seat->claim.tier >= FAIR_FLEX && !can_leave;
    if (seat->state != FAIR_WAITS || is_held) {
        return false;
    }
    return !proxy_lacks_adapter(proxy, entry_at(seat)) && !proxy_would_starve_adapter(proxy, entry_at(seat));
}

/* The server goes by priority alone, so a stream that has its turn before a higher tier gets that one's priority. */
static uint8_t priority_of(const struct proxy *proxy, const struct entry *entry)
{
    uint8_t priority = entry->priority;
    if (proxy->account.keys < 2 || entry->seat.claim.tier == FAIR_BATCH) {
        return priority;
    }
    LIST_FOR_EACH (node, &proxy->account.seats) {
        const struct entry *other = LIST_ENTRY(node, struct entry, seat.node);
        const bool waits =
            other->seat.state == FAIR_WAITS || (other->seat.state == FAIR_STARTS && proxy->account.is_full);
        if (waits && other->seat.claim.tier < entry->seat.claim.tier) {
            priority = MIN_OF(priority, other->stream.request.stream.priority);
        }
    }
    return priority;
}

static bool starts(const struct fair_seat *seat, const void *context)
{
    (void)context;
    return seat->state == FAIR_STARTS;
}

/* A side that holds less has sent all that it had here, and its router is about to send more. The spares keep the server full meanwhile. */
static bool is_turn_of_another(const struct proxy *proxy, const struct entry *entry)
{
    const struct fair_seat *other =
        proxy->account.is_full && proxy->target->facts.slots == 0 ? fair_next(&proxy->account, starts, NULL) : NULL;
    return other != NULL && fair_compete(other, &entry->seat) && fair_goes_before(other, &entry->seat, 0);
}

struct entry *proxy_take_turn(struct proxy *proxy)
{
    if (proxy->may_hold_flex && !list_empty(&proxy->waiting)) {
        proxy->holds_flex = pause_holds_flex(&proxy->account, &proxy->higher_until_s);
    }
    if (list_empty(&proxy->waiting) || has_all_spares(proxy)) {
        return NULL;
    }
    struct entry *entry = entry_at(fair_next(&proxy->account, can_go, proxy));
    if (entry == NULL || is_turn_of_another(proxy, entry)) {
        return NULL;
    }
    struct engine_request *request = &entry->stream.request;
    if (entry->stream.extras.beside_tokens > 0 &&
        proxy_batch(proxy, entry).beside > entry->stream.extras.beside_tokens) {
        return NULL;
    }
    if (proxy_knows_intake(proxy) && !intake_wants(&proxy->intake, request->stream.priority)) {
        return NULL;
    }
    if (proxy_would_stall_answers(proxy, entry)) {
        return NULL;
    }
    entry->intake.priority = request->stream.priority = priority_of(proxy, entry);
    /* Its cached prefix may be in use already. */
    fair_set(&entry->seat, FAIR_STARTS, entry->first_end > 0 ? entry->seat.tokens : entry->intake.tokens);
    fair_charge(&entry->seat, entry->seat.cost_s);
    return entry;
}

/* ---- back from it */

static void take_back(struct proxy *proxy, struct entry *entry)
{
    if (entry->first_end == 0) {
        entry->stream.calls = 0;
        entry->stream.was_taken_back = true;
        entry->stream.source = (struct kind_source){.port = 0};
        fair_charge(&entry->seat, -entry->seat.cost_s);
    }
    entry->pulled_tokens = 0;
    entry->stream.request.stream.priority = entry->priority;
    proxy_withdraw(proxy, entry);
    proxy_wait(proxy, entry);
}

/* Scores and images are computed again in full, and a pull would be lost. */
static bool can_resume_prompt(const struct entry *entry)
{
    const struct proxy_stream *stream = &entry->stream;
    return entry->first_end == 0 && !stream->request.scores_prompt && !stream->extras.has_media &&
           stream->source.port == 0;
}

/* The proxy can follow the progress of only one prompt at a time, and so of no server with several ranks. */
static bool can_make_way(const struct proxy *proxy)
{
    const struct intake *intake = &proxy->intake;
    if (!proxy->target->caches || proxy->target->embeds || intake->speed.last.ranks > 1) {
        return false;
    }
    return !proxy->account.is_full && !intake->is_full;
}

/* Closing stops neither the step that runs nor the one that is planned. Where prompts have large steps of their own, that work is
 * then lost, and the next prompt begins no sooner. */
static bool is_worth_closing(const struct proxy *proxy, const struct entry *entry)
{
    if (proxy->target->facts.has_no_chunks) {
        return false;
    }
    const double left_tokens = intake_share_left(&proxy->intake, &entry->intake) * entry->intake.tokens;
    return entry->seat.left_s > RATING_INTAKE_S && left_tokens > 2.0 * proxy->intake.prefill_step_tokens;
}

static void close_prompt(struct proxy *proxy, struct entry *entry)
{
    const double done = 1 - intake_share_left(&proxy->intake, &entry->intake);
    entry->has_progress |= done > 0;
    if (!proxy_has_kv_events(proxy)) {
        entry->kept_tokens = entry->intake.cached_tokens + (uint32_t)(done * entry->intake.tokens);
    }
    entry->seat.cost_s = entry->seat.left_s; /* the account gives back only that */
    take_back(proxy, entry);
}

void proxy_make_way(struct proxy *proxy)
{
    struct entry *next = list_empty(&proxy->waiting) ? NULL : entry_at(fair_next(&proxy->account, can_go, proxy));
    if (next == NULL || !can_make_way(proxy) || intake_wants(&proxy->intake, next->priority)) {
        return;
    }
    LIST_FOR_EACH (node, &proxy->intake.prompts) {
        struct entry *entry = LIST_ENTRY(node, struct entry, intake.node);
        const double left_s = entry->seat.left_s;
        if (can_resume_prompt(entry) && is_worth_closing(proxy, entry) &&
            waiting_makes_way(&entry->seat, &next->seat, left_s)) {
            close_prompt(proxy, entry);
            proxy->account.urgent = &next->seat;
        }
    }
}

void proxy_note_progress(struct proxy *proxy)
{
    LIST_FOR_EACH (node, &proxy->intake.prompts) {
        struct entry *entry = LIST_ENTRY(node, struct entry, intake.node);
        waiting_set_prefill(&entry->seat, intake_share_left(&proxy->intake, &entry->intake) * entry->seat.cost_s);
    }
}

/* A spare stream loses nothing by it, nor does one that the server has preempted. */
static bool take_back_spares(struct proxy *proxy, struct entry *first, struct entry *next)
{
    bool has_taken = false;
    for (struct list *node = &first->node; node != &proxy->sent && node != &next->node;) {
        struct entry *entry = entry_of(node);
        node = node->next;
        const bool is_preempted = proxy->intake.paused > 0 && proxy_can_go_on(entry) &&
                                  entry->stream.held_end == NULL &&
                                  proxy->account.now_s >= entry->seat.served_s + PROXY_GROUP_S;
        if ((entry->seat.state == FAIR_STARTS || is_preempted) && pause_outweighs(&entry->seat, &next->seat, 1)) {
            take_back(proxy, entry);
            has_taken = true;
        }
    }
    if (has_taken && next->seat.state == FAIR_WAITS) {
        proxy->account.urgent = &next->seat;
    }
    return has_taken;
}

static void pause_stream(struct proxy *proxy, struct entry *entry)
{
    if (!proxy_can_go_on(entry)) { /* its router begins it again */
        (void)proxy_stream_finish(&entry->stream, BATCH_FINISH_CANCELLED);
        proxy_forget(proxy, entry);
        return;
    }
    if (entry->seat.is_paused) {
        (void)proxy_stream_add(&entry->stream, BATCH_PAUSED);
    }
    take_back(proxy, entry);
}

static bool lacks_room(const struct fair_seat *seat, const void *context)
{
    const struct proxy *proxy = context;
    return can_go(seat, proxy) || (seat->state == FAIR_STARTS && entry_at(seat)->call >= proxy->spare_call);
}

bool proxy_make_room(struct proxy *proxy)
{
    struct fair *account = &proxy->account;
    const bool has_queue = proxy->target->facts.slots == 0;
    struct entry *spare = is_limited(proxy) && has_queue ? first_spare(proxy) : NULL;
    const bool is_full = has_queue ? spare != NULL : has_all_spares(proxy);
    /* It stays full while routers fill the room that a large stream has left. */
    proxy->full_until_s = is_full ? account->now_s + 2 * RATING_INTAKE_S : proxy->full_until_s;
    account->is_full = account->now_s < proxy->full_until_s;
    account->slot_share = 1.0 / MAX_OF(proxy_known_slots(proxy), 1U);
    account->token_share = proxy->room_tokens > 0 ? 1 / proxy->room_tokens : 0;
    if (!is_full || (has_queue && proxy->intake.speed.last.of[SERVER_WAITING] == 0)) {
        return false;
    }
    proxy->spare_call = spare != NULL ? spare->call : UINT64_MAX;
    struct entry *next = entry_at(fair_next(account, lacks_room, proxy));
    if (spare != NULL && next != NULL && take_back_spares(proxy, spare, next)) {
        return true;
    }
    const struct cost_model cost = intake_cost(&proxy->intake);
    struct entry *paused = next != NULL ? entry_at(pause_for(&next->seat, &cost)) : NULL;
    paused = paused == NULL && spare != NULL ? entry_at(pause_for(&spare->seat, &cost)) : paused;
    if (paused == NULL) {
        return false;
    }
    pause_stream(proxy, paused);
    proxy->intake.is_full = false; /* until the next look says so again */
    return true;
}
