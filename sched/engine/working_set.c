/* working_set: counts conversations, and judges whether their misses are worth holding others; see working_set.h. */
#include "sched/engine/working_set.h"

#include <math.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "sched/engine/working_set_parts.h"
#include "sched/prefix.h"

#define RETURNED_SHARE 0.25 /* of the cache, at least: first turns alone may be a burst of requests that never return */
#define PAUSES         5.0  /* times their geometric mean, which is about half of the mean */
#define ROUND_PAUSES   2.0  /* for which a turn keeps its room on the mean, since a last turn keeps it for PAUSES */
#define WASTED_SHARE   0.25 /* of the replica's time, that misses take when holding begins */
#define RECENT_S       10.0 /* over which that is measured */
#define GAIN_TIMES     1.2  /* the present turns, that holding must promise */
#define PROVEN_US      240e6 /* of holding, for a cache's worth of misses, and at most */
#define DOUBLING_US    120e6 /* in which the room doubles afterwards */

enum { PREFIXES = 1 << 15, MEAN_OF_TURNS = 128, REWRITTEN_BLOCKS = 1 };
enum { QUEUED_TIMES = 8, SMALL_PARTS = 16 /* at least so many small requests fit into the cache */ };

void working_set_init(struct working_set *set)
{
    *set = (struct working_set){.prefixes = mem_new_array(uint32_t, PREFIXES), .timely_us = WORKING_SET_PAUSE_US};
    fair_init(&set->account);
    map_init(&set->conversations, WORKING_SET_MAX);
}

void working_set_free(struct working_set *set)
{
    void *value;
    if (set->prefixes == NULL) {
        return;
    }
    fair_free(&set->account);
    for (size_t at = 0; map_next(&set->conversations, &at, NULL, &value);) {
        mem_free(value);
    }
    map_free(&set->conversations);
    mem_free(set->prefixes);
}

static void add_to_mean(struct working_mean *mean, double value)
{
    mean->count = fmin(mean->count + 1, MEAN_OF_TURNS);
    mean->value += (value - mean->value) / mean->count;
}

static void add_by_size(struct working_mean *mean, double value, uint32_t tokens)
{
    mean->count += tokens - mean->count / MEAN_OF_TURNS;
    mean->value += (value - mean->value) * tokens / mean->count;
}

static struct conversation *new_conversation(struct working_set *set, const uint64_t *hashes, size_t blocks)
{
    struct conversation *conversation = mem_new(struct conversation);
    for (size_t i = 0; i < blocks; i++) {
        uint32_t *slot = &set->prefixes[hashes[i] % PREFIXES];
        if (*slot == (uint32_t)(hashes[i] >> 32)) {
            conversation->shared_tokens = (uint32_t)(i + 1) * PREFIX_BLOCK_TOKENS;
        }
        *slot = (uint32_t)(hashes[i] >> 32);
    }
    return conversation;
}

/* The client's own pause is without the wait in the router. Where turns queue, a pause of a few such waits may be turns that queued for
 * another replica, and tells nothing about the client. Short chats return often, so a pause counts by its conversation's size. */
static void add_pause(struct working_set *set, uint32_t tokens, uint64_t pause_us, uint64_t waited_us)
{
    const uint64_t client_us = pause_us - MIN_OF(waited_us, pause_us);
    add_by_size(&set->log_pause_us, log1p((double)pause_us), tokens);
    if (client_us < waited_us || client_us >= QUEUED_TIMES * waited_us) {
        add_by_size(&set->log_client_s, log1p((double)client_us / 1e6), tokens);
    }
}

/* Takes out the conversation whose last turn is over, and is the longest prefix of these blocks. NULL: there is none. */
static struct conversation *take_continued(struct working_set *set, const uint64_t *hashes, size_t blocks,
                                           uint64_t waited_us, uint64_t now_us)
{
    for (size_t i = blocks; i-- > 0;) {
        struct conversation *conversation = map_get_u64(&set->conversations, hashes[i]);
        if (conversation == NULL || conversation->running > 0) {
            continue;
        }
        if (!is_small(set, conversation)) {
            add_pause(set, own_tokens(conversation), now_us - conversation->ended_us, waited_us);
            set->returned_tokens += own_tokens(conversation);
            add_to_mean(&set->tokens, own_tokens(conversation));
            add_to_mean(&set->turn_tokens, (double)(blocks - 1 - i) * PREFIX_BLOCK_TOKENS);
        }
        const uint32_t known = (uint32_t)(i + 1) * PREFIX_BLOCK_TOKENS;
        const bool is_timely = now_us - conversation->ended_us <= waited_us + set->timely_us;
        if (is_timely && conversation->tokens > conversation->prompt_tokens && !is_small(set, conversation)) {
            conversation->due_tokens = known - MIN_OF(conversation->shared_tokens, known);
        }
        conversation->has_returned = true;
        return map_remove_u64(&set->conversations, hashes[i]);
    }
    return NULL;
}

/* A conversation keeps its age among the seats for as long as it keeps its room. */
static void take_seat(struct working_set *set, struct fair_seat *seat, const struct fair_claim *claim)
{
    if (seat->state != FAIR_HOLDS || seat->claim.tier != claim->tier || seat->claim.key != claim->key) {
        fair_leave(seat);
        seat->claim = *claim;
        fair_enter(&set->account, seat);
    }
}

/* A router lets a small prompt pass. If that has left more than a small prefix in the cache, such as a shared one, it then takes the
 * conversation for one that has its room already. */
static bool outgrows_unseen(const struct working_set *set, const struct conversation *conversation, size_t tokens)
{
    const size_t small_end = (size_t)conversation->shared_tokens + set->small_tokens;
    if (conversation->is_surplus || conversation->tokens <= set->small_tokens) {
        return false;
    }
    return conversation->prompt_tokens <= small_end && tokens > small_end;
}

uint64_t working_set_begin(struct working_set *set, const struct working_turn *turn, uint64_t now_us)
{
    if (turn->ids_count / PREFIX_BLOCK_TOKENS <= REWRITTEN_BLOCKS) {
        return 0;
    }
    const size_t blocks = turn->ids_count / PREFIX_BLOCK_TOKENS - REWRITTEN_BLOCKS;
    uint64_t *hashes = mem_alloc_array(blocks, sizeof(*hashes)), name = turn->claim.tenant;
    for (size_t i = 0; i < blocks; i++) {
        hashes[i] = name =
            hash_xx64(turn->ids + i * PREFIX_BLOCK_TOKENS, PREFIX_BLOCK_TOKENS * sizeof(*turn->ids), name);
    }
    struct conversation *conversation = map_remove_u64(&set->conversations, name); /* a repeat is not a return */
    if (conversation == NULL) {
        conversation = take_continued(set, hashes, blocks, turn->waited_us, now_us);
    }
    if (conversation == NULL && set->conversations.count < WORKING_SET_MAX) {
        conversation = new_conversation(set, hashes, blocks);
    }
    mem_free(hashes);
    if (conversation == NULL) {
        return 0;
    }
    conversation->name = name;
    take_seat(set, &conversation->seat, &turn->claim);
    conversation->needs_room = outgrows_unseen(set, conversation, turn->ids_count);
    conversation->is_surplus = false;
    conversation->mark[0] = (uint32_t)blocks * PREFIX_BLOCK_TOKENS;
    conversation->mark[1] = working_set_mark(&turn->claim, turn->ids, conversation->mark[0]);
    conversation->tokens = conversation->prompt_tokens = (uint32_t)turn->ids_count;
    conversation->running++;
    CHECK(map_put_u64(&set->conversations, name, conversation) == STATUS_OK);
    return name;
}

void working_set_found(struct working_set *set, uint64_t name, uint32_t cached_tokens)
{
    const struct conversation *conversation = name != 0 ? map_get_u64(&set->conversations, name) : NULL;
    set->has_hits |= cached_tokens > 0;
    if (conversation == NULL || conversation->due_tokens == 0 || (!set->has_hits && !set->overflows)) {
        return;
    }
    const double missed =
        fmax(conversation->due_tokens - fmax((double)cached_tokens - conversation->shared_tokens, 0), 0);
    set->missed_tokens += missed;
}

void working_set_end(struct working_set *set, uint64_t name, uint32_t answer_tokens, uint64_t now_us)
{
    struct conversation *conversation = name != 0 ? map_get_u64(&set->conversations, name) : NULL;
    if (conversation != NULL) {
        conversation->running--;
        conversation->due_tokens = 0;
        conversation->tokens += answer_tokens;
        conversation->ended_us = now_us;
        if (conversation->has_returned && !is_small(set, conversation)) {
            add_to_mean(&set->answer_tokens, answer_tokens);
        }
    }
}

static void add_tenant(struct working_set_report *report, uint32_t tenant)
{
    size_t at = 0;
    while (at < report->tenants_count && report->tenants[at] != tenant) {
        at++;
    }
    if (at == report->tenants_count && at < WORKING_SET_HOLDERS_MAX) {
        report->tenants[report->tenants_count++] = tenant;
    }
}

static void forget(struct working_set *set, struct conversation *conversation)
{
    fair_leave(&conversation->seat);
    mem_free(map_remove_u64(&set->conversations, conversation->name));
}

/* The mean is weighted by size, so that many short chats do not lower it. */
static uint32_t find_small_tokens(const struct working_set *set, uint64_t pool_tokens)
{
    double sum = 0, squares = 0;
    LIST_FOR_EACH (node, &set->account.seats) {
        const struct conversation *conversation = LIST_ENTRY(node, struct conversation, seat.node);
        const double tokens = conversation->has_returned ? own_tokens(conversation) : 0;
        sum += tokens;
        squares += tokens * tokens;
    }
    return (uint32_t)fmin(squares / fmax(sum, 1) / SMALL_TIMES, (double)pool_tokens / SMALL_PARTS);
}

/* So many tokens, in conversations of the usual length. */
static double recompute_s(const struct working_set *set, const struct cost_model *cost, double tokens)
{
    const uint64_t length = MAX_OF((uint64_t)set->tokens.value, 1U);
    return tokens / (double)length * cost_prefill_s(cost, 0, length);
}

static double pauses_s(const struct working_set *set)
{
    return ROUND_PAUSES * expm1(set->log_client_s.value);
}

/* In a round, each conversation that fits takes one turn. */
static double round_s(const struct working_set *set, const struct cost_model *cost)
{
    return pauses_s(set) + set->answer_tokens.value * cost->base_s;
}

/* The end of holding lets everybody in at once, so it needs a clear margin,
 * and only the pauses count for it: an answer fills its room in the cache either way. */
static bool misses_would_saturate(const struct working_set *set, const struct cost_model *cost, double usable_tokens,
                                  uint64_t now_us)
{
    const double misses_s = recompute_s(set, cost, usable_tokens);
    const double spare_s = now_us < set->saturated_until_us ? 0.75 * pauses_s(set) : round_s(set, cost);
    return set->log_client_s.count > 0 && misses_s > spare_s;
}

/* While only some turns miss, all conversations together may have more turns than those that fit would have alone. */
static bool would_gain_turns(const struct working_set *set, const struct cost_model *cost, double usable_tokens)
{
    return GAIN_TIMES * set->returned_tokens / RECENT_S * round_s(set, cost) < usable_tokens;
}

/* Returns the tokens that conversations may hold. Holding removes its own evidence, so misses count for a time that grows with their
 * size. The room then grows slowly, because letting everybody in at once would evict all of them. */
static double weigh_misses(struct working_set *set, const struct cost_model *cost, double usable_tokens,
                           uint64_t now_us)
{
    set->recent_tokens += set->missed_tokens;
    const bool are_dear = recompute_s(set, cost, set->recent_tokens) > WASTED_SHARE * RECENT_S &&
                          would_gain_turns(set, cost, usable_tokens);
    if (set->missed_tokens > 0 && (are_dear || set->proven_until_us != 0)) {
        const double left_us = fmax((double)set->proven_until_us - (double)now_us, 0);
        set->proven_until_us =
            now_us + (uint64_t)fmin(left_us + PROVEN_US * set->missed_tokens / usable_tokens, PROVEN_US);
    }
    set->missed_tokens = 0;
    if (set->proven_until_us == 0 || now_us < set->proven_until_us) {
        return usable_tokens;
    }
    return usable_tokens * (1 + (double)(now_us - set->proven_until_us) / DOUBLING_US);
}

void working_set_report(struct working_set *set, uint64_t pool_tokens, const struct cost_model *cost, uint64_t now_us,
                        struct working_set_report *out)
{
    const double active_us = fmin(PAUSES * exp(set->log_pause_us.value), WORKING_SET_PAUSE_US);
    const bool pauses_are_short = 1e6 * pauses_s(set) < WORKING_SET_PAUSE_US;
    double present = 0, returned = 0; /* tokens */
    set->small_tokens = find_small_tokens(set, pool_tokens);
    *out = (struct working_set_report){0};
    LIST_FOR_EACH (node, &set->account.seats) {
        struct conversation *conversation = LIST_ENTRY(node, struct conversation, seat.node);
        const uint64_t pause_us = conversation->running > 0 ? 0 : now_us - conversation->ended_us;
        const double tokens = own_tokens(conversation);
        if (conversation->has_returned && !is_small(set, conversation)) {
            returned += tokens;
            add_tenant(out, (uint32_t)conversation->seat.claim.tenant);
        }
        if (pause_us > WORKING_SET_MEMORY_US) {
            forget(set, conversation);
        } else if ((double)pause_us <= active_us) {
            present += tokens;
            out->warm_tokens += conversation->has_returned && pauses_are_short ? own_tokens(conversation) : 0;
            fair_set(&conversation->seat, FAIR_HOLDS,
                     (uint32_t)(is_small(set, conversation) ? tokens : fmax(tokens, set->tokens.value)));
        } else {
            fair_set(&conversation->seat, FAIR_RESTS, 0);
            conversation->is_surplus = false;
        }
    }
    const double fading = exp((set->account.now_s - (double)now_us / 1e6) / RECENT_S);
    set->recent_tokens *= fading;
    set->returned_tokens *= fading;
    fair_pass(&set->account, (double)now_us / 1e6 - set->account.now_s);
    const double usable = USABLE_SHARE * (double)pool_tokens;
    const double spare_s = recompute_s(set, cost, usable) - set->answer_tokens.value * cost->base_s;
    set->timely_us = (uint64_t)fmin(1e6 * fmax(spare_s, 0), WORKING_SET_PAUSE_US);
    set->overflows = present > (double)pool_tokens;
    const double allowed = weigh_misses(set, cost, usable, now_us);
    const bool is_filling = (double)set->account.all.tokens >= allowed / 2 && returned >= RETURNED_SHARE * usable;
    if (!is_filling && now_us > set->proven_until_us) {
        set->proven_until_us = 0;
    }
    if (is_filling && misses_would_saturate(set, cost, usable, now_us)) {
        set->saturated_until_us = now_us + WORKING_SET_PAUSE_US;
    }
    if (!is_filling || set->proven_until_us == 0 || now_us >= set->saturated_until_us) {
        out->tenants_count = 0;
        return;
    }
    working_set_share(set, allowed, out);
    out->turn_tokens = present > allowed ? (uint64_t)set->turn_tokens.value : 0;
}
