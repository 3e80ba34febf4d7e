/* route: see route.h. A choice narrows the candidates down: who fits, who is of the best kind, whose score is within a
 * tie of the lowest, who has room in its batch, who alone has the most of the prompt, whom the hash names. */
#include "sched/routing/route.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "sched/waiting.h"

/* How much later, shorter prompts lengthen a wait: at most by this share for a stream that waits its turn, and by this
 * multiple of their share for one that passes longer prompts itself. Both are fitted to traces
 * (docs/internals/routing.md). */
#define OVERTAKING_MAX 0.3

#define NEARLY_AS_FAST 1.5
#define RATED_ALIKE    1.3
#define SHORT_STEPS    2.0
#define TIED_TIMES     3.0

#define LOAD_BYTES_PER_S 1e8 /* of an adapter: read, verified and packed */

/* A replica keeps a chat while it runs at most twice the streams of the alternative, and this many more. */
enum { AFFINITY_STREAMS = 4 };

static double token_s_of(const struct route_candidate *candidate)
{
    return candidate->last.cost.token_s > 0 ? candidate->last.cost.token_s : ROUTE_TOKEN_S_UNKNOWN;
}

static uint64_t uncached(const struct route_candidate *candidate, const struct route_need *need)
{
    const uint64_t cached = MIN_OF(candidate->cached_tokens, need->tokens);
    const uint64_t others = MIN_OF(MAX_OF(candidate->others_tokens, cached), need->tokens);
    const double share = candidate->last.pull_token_s / token_s_of(candidate); /* of a token's own time */
    const uint64_t saved = share > 0 && share < 1 ? (uint64_t)((1 - share) * (double)(others - cached)) : 0;
    return need->tokens - cached - saved;
}

/* With its share of a step that is full of prompts. */
static double prompt_token_s(const struct route_candidate *candidate)
{
    const struct route_report *last = &candidate->last;
    return token_s_of(candidate) + (last->step_tokens > 0 ? last->cost.base_s / (double)last->step_tokens : 0);
}

static double own_s(const struct route_candidate *candidate, const struct route_need *need)
{
    const uint64_t own = uncached(candidate, need);
    return prompt_token_s(candidate) * (double)own +
           candidate->last.cost.kv_token_s * (double)cost_kv_tokens(need->tokens - own, own);
}

/* What the stream takes from the fleet there. */
static double expense(const struct route_candidate *candidate, const struct route_need *need)
{
    const double price = candidate->price > 0 ? candidate->price : 1;
    return price * own_s(candidate, need);
}

void route_allow_for_others(struct route_candidate *candidates, size_t count)
{
    uint64_t all = 0, own = 0, least_cached = UINT64_MAX;
    for (size_t i = 0; i < count; i++) {
        all += MAX_OF(candidates[i].streams, candidates[i].own_streams);
        own += candidates[i].own_streams;
        least_cached = MIN_OF(least_cached, candidates[i].cached_tokens);
    }
    const double others = MIN_OF((double)(all - own) / (double)(own + 1), (double)ROUTE_OTHERS_MAX);
    for (struct route_candidate *it = candidates; it < candidates + count; it++) {
        const uint64_t since = it->queued_tokens - MIN_OF(it->last.queued_tokens, it->queued_tokens);
        it->presumed_tokens = it->cached_tokens == least_cached ? (uint64_t)(others * (double)since) : 0;
    }
}

static uint64_t queued_by_all(const struct route_candidate *candidate)
{
    return candidate->queued_tokens + candidate->presumed_tokens;
}

/* In a full batch, a stream waits for another one to end. The score only guesses how long that takes. */
static bool has_room(const struct route_candidate *candidate)
{
    return candidate->batch_streams == 0 || candidate->streams < candidate->batch_streams;
}

static double step_with_s(const struct route_candidate *candidate, const struct route_need *need)
{
    return route_step_s(&candidate->last) + cost_decode_s(&candidate->last.cost, 1, need->tokens);
}

static double prompt_s(const struct route_candidate *candidate, const struct route_need *need)
{
    return cost_prefill_s(&candidate->last.cost, 0, need->tokens);
}

/* Equal servers are rated a tenth apart from outside. The score triples that, which would send one of them long prompts in a row, and
 * stall its streams. A short prompt gains little from a right rating, and a wrong one would put most answers of a burst on one server. */
static void level_ratings(struct route_candidate *candidates, size_t count, const struct route_need *need)
{
    const struct route_candidate *quickest = NULL;
    for (const struct route_candidate *it = candidates; it < candidates + count; it++) {
        if (route_is_in_order(&it->last) && (quickest == NULL || prompt_s(it, need) < prompt_s(quickest, need))) {
            quickest = it;
        }
    }
    for (struct route_candidate *it = candidates; quickest != NULL && it < candidates + count; it++) {
        const bool is_short = prompt_s(quickest, need) <= SHORT_STEPS * quickest->last.cost.base_s;
        if (route_is_in_order(&it->last) &&
            prompt_s(it, need) <= (is_short ? TIED_TIMES : RATED_ALIKE) * prompt_s(quickest, need)) {
            it->last.cost.token_s = quickest->last.cost.token_s;
            it->last.cost.kv_token_s = quickest->last.cost.kv_token_s;
        }
    }
}

void route_weigh_answers(struct route_candidate *candidates, size_t count, const struct route_need *need)
{
    const uint64_t most = need->capacity_tokens - MIN_OF(need->tokens + 1, need->capacity_tokens);
    const double steps = fmin(need->answer_tokens, (double)most);
    double quickest_s = INFINITY, quickest_of_all_s = INFINITY;
    for (size_t i = 0; i < count; i++) {
        quickest_s = has_room(&candidates[i]) ? fmin(quickest_s, step_with_s(&candidates[i], need)) : quickest_s;
        quickest_of_all_s = fmin(quickest_of_all_s, step_with_s(&candidates[i], need));
    }
    for (size_t i = 0; i < count; i++) {
        const double other_s = candidates[i].lags ? quickest_of_all_s : quickest_s;
        candidates[i].answer_s = steps * fmax(step_with_s(&candidates[i], need) - NEARLY_AS_FAST * other_s, 0);
    }
    level_ratings(candidates, count, need);
}

double route_slot_wait_s(const struct route_candidate *candidate, const struct route_need *need)
{
    const uint64_t slots = MAX_OF(candidate->batch_streams, candidate->last.decode_streams);
    if (candidate->batch_streams == 0 || candidate->streams < slots) {
        return 0;
    }
    return (double)(candidate->streams + 1 - slots) * need->answer_tokens * route_step_s(&candidate->last) /
           (double)slots;
}

/* What goes before the stream counts in full. Attention grows with the square of a prompt, so most of it belongs to the longer ones. */
static double queue_score(const struct route_candidate *candidate)
{
    const double queued = (double)queued_by_all(candidate);
    const double before = 1 - (double)candidate->longer_tokens / fmax(queued, 1);
    const double tokens_s = prompt_token_s(candidate) * queued;
    const double attention_s = candidate->last.cost.kv_token_s * (double)candidate->last.queued_kv_tokens;
    const double before_s = tokens_s * before + attention_s * before * before;
    return before_s + WAITING_PASSED_SHARE * (tokens_s + attention_s - before_s);
}

double route_score(const struct route_candidate *candidate, const struct route_need *need)
{
    const double queued_s = queue_score(candidate);
    const double wait_s = queued_s + route_slot_wait_s(candidate, need) + candidate->overdue_s + candidate->load_s;
    const double dearer_s = 2 * (expense(candidate, need) - own_s(candidate, need));
    return wait_s + 3 * own_s(candidate, need) + candidate->answer_s +
           MIN_OF(MAX_OF(dearer_s, -ROUTE_PRICE_S), ROUTE_PRICE_S);
}

void route_look_ahead(struct route_candidate *candidate, const struct route_load *load, uint64_t tokens)
{
    const uint64_t lacking = tokens - MIN_OF(candidate->cached_tokens, tokens);
    candidate->last.queued_kv_tokens = route_load_queued_kv(load);
    candidate->longer_tokens = route_load_longer(load, lacking);
    candidate->overtaking = route_load_overtaking(load, lacking);
}

double route_predict(const struct route_candidate *candidate, const struct route_need *need)
{
    const struct route_report *last = &candidate->last;
    const uint64_t own = uncached(candidate, need), cached = need->tokens - own;
    const uint64_t step_tokens = MAX_OF(last->step_tokens, 1U);
    const uint64_t queued = candidate->queued_tokens;
    const uint64_t shorter = queued - MIN_OF(candidate->longer_tokens, queued);
    /* It passes the longer ones, but for the step under way. Shorter ones that come meanwhile pass it in turn. */
    const uint64_t under_way = MIN_OF(queued - shorter, step_tokens / 2);
    const uint64_t before =
        (uint64_t)((double)shorter * (1 + MIN_OF(candidate->overtaking, OVERTAKING_MAX))) + under_way;
    const uint64_t steps = last->step_tokens > 0 ? (before + own + step_tokens - 1) / step_tokens : 1;
    const double step_s = route_step_s(last);
    const double read = (double)cost_kv_tokens(cached, own) +
                        (double)last->queued_kv_tokens * (double)before / (double)MAX_OF(queued, 1U);
    return (double)steps * step_s + token_s_of(candidate) * (double)(before + own) + last->cost.kv_token_s * read;
}

size_t route_kind(const struct route_candidate *candidate, const struct route_need *need)
{
    if (candidate->capacity_tokens < need->capacity_tokens) {
        return ROUTE_NONE;
    }
    const bool same_class = need->class_id == 0 || candidate->class_id == need->class_id;
    return 4U * candidate->is_crowded + 2U * !same_class + candidate->stale;
}

/* What the lowest one of is looked for: two of it may be as good as each other. */
static double badness(const struct route_candidate *candidate, const struct route_need *need)
{
    if (candidate->stale) {
        return 0;
    }
    if (need->first_s <= 0) {
        return route_score(candidate, need);
    }
    /* Those who meet the time come before all others, by what they cost. */
    const double first_s = route_predict(candidate, need) + candidate->overdue_s;
    return first_s <= need->first_s ? expense(candidate, need) + candidate->load_s - 1e9 : first_s;
}

/* What decides between equals: all that there is to do; if nothing is known of it, own streams, then what is cached. */
static double work_of(const struct route_candidate *candidate, const struct route_need *need)
{
    const uint64_t own = uncached(candidate, need);
    return candidate->stale ? (double)candidate->own_streams + (double)own / (double)(need->tokens + 1)
                            : (double)(queued_by_all(candidate) + own + candidate->streams);
}

/* Ratings are noisy. If small differences counted where nothing is queued, the replica that is rated worst would lose every tie, and never be rated again. */
static bool has_less_to_do(const struct route_candidate *a, const struct route_candidate *b,
                           const struct route_need *need)
{
    const double times = token_s_of(a) / token_s_of(b);
    const bool are_alike =
        a->stale || (queued_by_all(a) + queued_by_all(b) == 0 && fmax(times, 1 / times) < TIED_TIMES);
    const double work_a = work_of(a, need) * (are_alike ? 1 : times), work_b = work_of(b, need);
    return work_a < work_b || (!(work_b < work_a) && need->seed == 0 && strcmp(a->name, b->name) < 0);
}

static bool is_tied(const struct route_candidate *candidate, const struct route_need *need, size_t kind, double lowest)
{
    return route_kind(candidate, need) == kind && badness(candidate, need) <= lowest + ROUTE_TIE_S;
}

static bool lacks_adapter(const struct route_candidate *candidate)
{
    return candidate->lacks_adapter;
}

static bool lacks_prefix(const struct route_candidate *candidate)
{
    return candidate->cached_tokens < candidate->others_tokens;
}

static bool holders_are_enough(const struct route_candidate *candidates, size_t count,
                               bool (*lacks)(const struct route_candidate *candidate))
{
    uint64_t fewest[2] = {UINT32_MAX, UINT32_MAX}; /* streams, of those with room that hold it, and that lack it */
    for (const struct route_candidate *it = candidates; it < candidates + count; it++) {
        fewest[lacks(it)] = has_room(it) ? MIN_OF(fewest[lacks(it)], it->streams) : fewest[lacks(it)];
    }
    return fewest[false] <= 2 * fewest[true] + AFFINITY_STREAMS;
}

void route_prefer_pins(struct route_candidate *candidates, size_t count)
{
    const bool are_enough = holders_are_enough(candidates, count, lacks_prefix);
    for (size_t i = 0; are_enough && i < count; i++) {
        candidates[i].others_tokens = 0;
    }
}

/* For the whole prefix, among those with room for which a pull pays. 0: there are none. */
static double quickest_pull_s(const struct route_candidate *candidates, size_t count)
{
    double quickest_s = 0;
    for (const struct route_candidate *it = candidates; it < candidates + count; it++) {
        if (has_room(it) && it->last.pull_token_s > 0 && it->last.pull_token_s < token_s_of(it)) {
            const struct route_candidate cold = {.last = it->last, .others_tokens = it->others_tokens};
            const double pull_s = own_s(&cold, &(struct route_need){.tokens = it->others_tokens});
            quickest_s = quickest_s > 0 ? MIN_OF(quickest_s, pull_s) : pull_s;
        }
    }
    return quickest_s;
}

void route_prefer_holders(struct route_candidate *candidates, size_t count, uint64_t adapter_bytes)
{
    const bool are_enough = holders_are_enough(candidates, count, lacks_adapter);
    const double pull_s = quickest_pull_s(candidates, count);
    for (struct route_candidate *it = candidates; it < candidates + count; it++) {
        it->load_s = it->lacks_adapter && are_enough ? 2 * ROUTE_TIE_S + (double)adapter_bytes / LOAD_BYTES_PER_S : 0;
        if (pull_s > 0 && !has_room(it)) { /* however fast it is, waiting costs no less than the pull */
            it->load_s += 3 * fmax(token_s_of(it) * (double)it->others_tokens, pull_s); /* see route_score */
        }
    }
}

/* Two of the equal ones by the hash; with seed 0 all of them take part. */
struct draw {
    size_t first, second;
    uint64_t first_hash, second_hash;
};

static void draw(struct draw *drawn, const struct route_candidate *candidates, size_t i, const struct route_need *need)
{
    if (need->seed == 0) {
        drawn->first = drawn->first == ROUTE_NONE || has_less_to_do(&candidates[i], &candidates[drawn->first], need)
                           ? i
                           : drawn->first;
        return;
    }
    const uint64_t hash = hash_xx64(candidates[i].name, strlen(candidates[i].name), need->seed);
    if (drawn->first == ROUTE_NONE || hash < drawn->first_hash) {
        drawn->second = drawn->first;
        drawn->second_hash = drawn->first_hash;
        drawn->first = i;
        drawn->first_hash = hash;
    } else if (drawn->second == ROUTE_NONE || hash < drawn->second_hash) {
        drawn->second = i;
        drawn->second_hash = hash;
    }
}

size_t route_pick(const struct route_candidate *candidates, size_t count, const struct route_need *need)
{
    size_t kind = ROUTE_NONE;
    double lowest = 0;
    for (size_t i = 0; i < count; i++) {
        const size_t its_kind = route_kind(&candidates[i], need);
        if (its_kind == ROUTE_NONE || its_kind > kind) {
            continue;
        }
        const double its = badness(&candidates[i], need);
        lowest = its_kind < kind ? its : MIN_OF(its, lowest);
        kind = its_kind;
    }
    if (kind == ROUTE_NONE) {
        return ROUTE_NONE;
    }
    struct draw drawn = {.first = ROUTE_NONE, .second = ROUTE_NONE};
    bool some_have_room = false;
    for (size_t i = 0; i < count; i++) {
        some_have_room |= is_tied(&candidates[i], need, kind, lowest) && has_room(&candidates[i]);
    }
    size_t holder = ROUTE_NONE; /* the only one of the equal ones that has most_cached */
    uint64_t most_cached = 0;
    for (size_t i = 0; i < count; i++) {
        if (!is_tied(&candidates[i], need, kind, lowest) || (some_have_room && !has_room(&candidates[i]))) {
            continue;
        }
        draw(&drawn, candidates, i, need);
        if (candidates[i].cached_tokens >= most_cached) {
            holder = candidates[i].cached_tokens > most_cached ? i : ROUTE_NONE;
            most_cached = candidates[i].cached_tokens;
        }
    }
    const bool takes_second =
        drawn.second != ROUTE_NONE && has_less_to_do(&candidates[drawn.second], &candidates[drawn.first], need);
    const size_t other = takes_second ? drawn.second : drawn.first;
    return holder != ROUTE_NONE && candidates[holder].streams <= 2 * candidates[other].streams + AFFINITY_STREAMS
               ? holder
               : other;
}
