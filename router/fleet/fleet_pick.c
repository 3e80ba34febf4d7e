/* fleet_pick: which replica a stream goes to; see fleet.h. Whoever was present when engines died has its turn alone. */
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rng.h"
#include "proto/image.h"
#include "router/fleet/fleet_prospect.h"

enum {
    STEPS_FITTED = 50,   /* an engine that has taken so many knows how long they take */
    SETTLE_US = 1000000, /* how long a suspect waits for others there to show that they are harmless */
    OTHERS_BETWEEN = 16, /* streams that may begin between two suspects: soon they have shown it */
    TURN_US = 5000000,   /* fewer may, in proportion, after a suspect's turn has taken longer */
    SCORED_MAX = 64,
    SAMPLED = 16,
};

static bool excluded(const struct fleet_need *need, const struct replica *replica)
{
    for (size_t i = 0; i < need->not_links_count; i++) {
        if (need->not_links[i] == replica->link) {
            return true;
        }
    }
    return false;
}

bool fleet_fence_allows(const struct fleet_fence *fence, const struct replica *replica)
{
    bool allows = fence->count == 0;
    for (size_t i = 0; i < fence->count; i++) {
        allows |= fence->replicas[i] == replica;
    }
    return allows;
}

/* Whatever its load. */
static bool suits(const struct fleet_need *need, const struct replica *replica)
{
    return replica_open(replica) && replica_fits(replica, need);
}

static bool eligible(const struct fleet_need *need, const struct replica *replica)
{
    return replica_has_place(replica, need->leaves) && (replica->alone == NULL || replica->alone == need->alone) &&
           !excluded(need, replica) && (need->link == 0 || need->link == replica->link) &&
           (need->roles == 0 || (need->roles >> replica->role & 1) != 0) && suits(need, replica);
}

/* Every stream there has shown that it does no harm, or had time to. */
static bool is_settled(const struct fleet *fleet, const struct replica *replica)
{
    return replica->streams_unproven == 0 || fleet->tick_us - MIN_OF(replica->alone_us, fleet->tick_us) >= SETTLE_US;
}

/* The model has only one replica that serves, and will have more. */
static bool spares_last(const struct fleet *fleet, const struct fleet_need *need)
{
    size_t open = 0;
    bool awaits = false;
    FLEET_FOR_EACH (replica, fleet, need->model) {
        if (replica_is_within(replica, need->within)) {
            open += replica_open(replica);
            awaits |= !replica_open(replica) && replica_may_return(replica);
        }
    }
    return open < 2 && awaits;
}

/* Where a death would say the most about a suspect, and then where it would hit the fewest streams. */
static bool is_better_alone(const struct fleet_need *need, const struct replica *one, const struct replica *other)
{
    if ((one->place == need->last_place) != (other->place == need->last_place)) {
        return one->place != need->last_place;
    }
    return one->deaths != other->deaths ? one->deaths < other->deaths : one->streams_count < other->streams_count;
}

/* A suspect's turn: its reserved replica, once nobody else there may be harmful. One suspect per model at a time.
 * NULL while it must wait. */
static struct replica *find_alone(struct fleet *fleet, const struct fleet_need *need)
{
    struct replica *best = NULL;
    if (spares_last(fleet, need)) {
        fleet_release(fleet, need->model, need->alone);
        return NULL;
    }
    FLEET_FOR_EACH (replica, fleet, need->model) {
        if (replica->alone == need->alone && !suits(need, replica)) {
            replica->alone = NULL;
        }
        if (replica->alone != NULL) {
            return replica->alone == need->alone && eligible(need, replica) && is_settled(fleet, replica) ? replica
                                                                                                          : NULL;
        }
        if (eligible(need, replica) && (replica->others_first == 0 || !need->others_wait) &&
            (best == NULL || is_better_alone(need, replica, best))) {
            best = replica;
        }
    }
    if (best == NULL) {
        return NULL;
    }
    best->alone = need->alone;
    best->alone_us = fleet->tick_us;
    return is_settled(fleet, best) ? best : NULL;
}

/* A suspect waits until those before it have begun. On a replica with little room, a full number would take minutes each time. */
void fleet_release(struct fleet *fleet, const char *model, const void *alone)
{
    FLEET_FOR_EACH (replica, fleet, model) {
        if (replica->alone == alone) {
            replica->alone = NULL;
            const uint64_t turn_us =
                MAX_OF(fleet->tick_us - MIN_OF(replica->alone_us, fleet->tick_us), (uint64_t)TURN_US);
            replica->others_first = MAX_OF((uint32_t)((uint64_t)OTHERS_BETWEEN * TURN_US / turn_us), 1U);
        }
    }
}

const void *fleet_suspect(const struct fleet *fleet, const char *model)
{
    FLEET_FOR_EACH (replica, fleet, model) {
        if (replica->alone != NULL) {
            return replica->alone;
        }
    }
    return NULL;
}

/* One replica that a choice looks at. */
struct option {
    struct replica *replica;
    uint64_t blocks; /* of the ids, that it holds */
    bool matched;
};

/* Cached tokens of each, for groups of equal salt. */
static void match_prefixes(const struct fleet_need *need, struct option *options, size_t count,
                           struct route_candidate *candidates)
{
    struct route_chain own = {0}, *chain = need->chain != NULL ? need->chain : &own;
    const struct route_prefix **held = mem_new_array(const struct route_prefix *, count);
    size_t *which = mem_alloc_array(count, sizeof(*which));
    uint64_t *cached = mem_alloc_array(count, sizeof(*cached));
    for (size_t i = 0; i < count; i++) {
        const uint8_t *salt = options[i].replica->cache_salt;
        size_t group = 0;
        for (size_t j = i; j < count && !options[i].matched; j++) {
            if (memcmp(salt, options[j].replica->cache_salt, sizeof(options[j].replica->cache_salt)) == 0) {
                held[group] = &options[j].replica->held;
                which[group++] = j;
            }
        }
        if (group > 0) {
            route_prefix_match(held, group, chain, need->ids, need->ids_count, need->cache_key, salt, cached);
        }
        uint64_t most = 0;
        for (size_t j = 0; j < group; j++) {
            most = MAX_OF(most, cached[j]);
        }
        for (size_t j = 0; j < group; j++) {
            candidates[which[j]].cached_tokens = cached[j];
            candidates[which[j]].others_tokens = most;
            options[which[j]].matched = true;
            options[which[j]].blocks = cached[j] / PREFIX_BLOCK_TOKENS;
        }
    }
    route_chain_free(&own);
    mem_free(cached);
    mem_free(which);
    mem_free(held);
}

/* An image is one id, but a replica that has it saves all of its tokens. */
static void weigh_images(const struct fleet_need *need, struct route_candidate *candidates, size_t count)
{
    size_t positions[IMAGES_MAX], images = 0;
    for (size_t at = 0; need->image_tokens > 0 && at < need->ids_count && images < IMAGES_MAX; at++) {
        positions[images] = at;
        images += image_is_id(need->ids[at]);
    }
    for (size_t image = images; image-- > 0;) { /* backwards, so that what is added changes no later comparison */
        for (struct route_candidate *one = candidates; one < candidates + count; one++) {
            one->cached_tokens += one->cached_tokens > positions[image] ? need->image_tokens / images : 0;
            one->others_tokens += one->others_tokens > positions[image] ? need->image_tokens / images : 0;
        }
    }
}

/* It has computed enough to know how long its steps take, and what it says of them can be. */
static bool knows_cost(const struct replica *replica)
{
    return replica->step >= STEPS_FITTED && !replica->is_doubtful;
}

/* What a step costs on the mean of the model's replicas that know it. Others count as these do: a new engine has only a
 * guess of its own, and would draw everything, or nothing. False: none knows. */
static bool usual_cost(const struct fleet *fleet, const char *model, struct cost_model *out)
{
    struct cost_model sum = {0};
    double count = 0;
    FLEET_FOR_EACH (replica, fleet, model) {
        if (replica_open(replica) && knows_cost(replica) && !replica->checkup.lags) {
            cost_model_add(&sum, &replica->load.report.cost, 1);
            count++;
        }
        if (count >= SCORED_MAX) {
            break;
        }
    }
    if (count > 0) {
        *out = (struct cost_model){0};
        cost_model_add(out, &sum, 1 / count);
    }
    return count > 0;
}

/* Of all the model's open replicas, whatever their roles. */
static const struct cost_model *quickest_cost(const struct fleet *fleet, const struct replica *one)
{
    const struct cost_model *quickest = &one->load.report.cost;
    FLEET_FOR_EACH (replica, fleet, one->model) {
        const struct cost_model *cost = &replica->load.report.cost;
        if (replica_open(replica) && cost->token_s > 0 && cost->token_s < quickest->token_s) {
            quickest = cost;
        }
    }
    return quickest;
}

/* Others of the same salt that hold more than the chosen one: it may fetch from them what it lacks. */
static void find_holders(const struct option *options, const struct route_candidate *candidates, size_t count,
                         size_t best, struct fleet_choice *choice)
{
    for (size_t i = 0; i < count; i++) {
        if (i == best || candidates[i].cached_tokens <= candidates[best].cached_tokens ||
            memcmp(options[i].replica->cache_salt, options[best].replica->cache_salt,
                   sizeof(options[i].replica->cache_salt)) != 0) {
            continue;
        }
        const uint64_t blocks = options[i].blocks;
        size_t at = choice->holders_count < FLEET_HOLDERS_MAX ? choice->holders_count++ : FLEET_HOLDERS_MAX - 1;
        if (at == FLEET_HOLDERS_MAX - 1 && choice->holders[at].replica.length > 0 &&
            choice->holders[at].blocks >= blocks) {
            continue;
        }
        for (; at > 0 && choice->holders[at - 1].blocks < blocks; at--) {
            choice->holders[at] = choice->holders[at - 1];
        }
        choice->holders[at] =
            (struct proto_holder){.replica = bytes_of_text(options[i].replica->name), .blocks = blocks};
    }
}

/* How sick a replica may be that gets the stream, by what the others can do for it. */
static enum sickness_use worst_use(const struct fleet *fleet, const struct fleet_need *need)
{
    enum sickness_use worst = SICKNESS_USE_IF_ALONE;
    FLEET_FOR_EACH (replica, fleet, need->model) {
        if (replica_use(replica) == SICKNESS_USE_ALWAYS && eligible(need, replica) && hold_is_idle(&replica->hold)) {
            return SICKNESS_USE_ALWAYS;
        }
        worst = replica_use(replica) < SICKNESS_USE_IF_ALONE && suits(need, replica) ? SICKNESS_USE_IF_BUSY : worst;
    }
    return worst;
}

/* All that will do, or for a suspect the one whose turn it is. */
static size_t find_options(struct fleet *fleet, const struct fleet_need *need, bool near_only, struct option *options)
{
    size_t count = 0;
    if (need->alone != NULL) {
        options[0].replica = find_alone(fleet, need);
        return options[0].replica != NULL ? 1 : 0;
    }
    const enum sickness_use worst = worst_use(fleet, need);
    FLEET_FOR_EACH (replica, fleet, need->model) {
        const bool is_too_far = near_only && !(replica->is_near && replica_starts_now(replica));
        if (!is_too_far && replica_use(replica) <= worst && eligible(need, replica)) {
            options[count++].replica = replica;
        }
    }
    return count;
}

/* Those that are full or have another role can't take the stream, but can lend it their blocks. */
static size_t find_lenders(struct fleet *fleet, const struct fleet_need *need, bool near_only, struct option *options)
{
    size_t count = 0;
    FLEET_FOR_EACH (replica, fleet, need->model) {
        if (replica->load.report.pull_token_s > 0 && (!near_only || replica->is_near) && !eligible(need, replica) &&
            !excluded(need, replica) && suits(need, replica)) {
            options[count++].replica = replica;
        }
    }
    return count;
}

bool replica_lacks_adapter(const struct replica *replica, const uint8_t *digest)
{
    bool lacks = digest != NULL;
    for (size_t i = 0; lacks && i < replica->adapters_count; i++) {
        lacks = replica->adapters[i] != load_u32le(digest);
    }
    return lacks;
}

/* usual: NULL, nobody knows. Of the lenders, which follow the options, it finds only the cached tokens. */
static void rate(const struct fleet *fleet, const struct fleet_need *need, const struct cost_model *usual,
                 struct option *options, size_t count, size_t lenders, struct route_candidate *candidates)
{
    const struct cost_model *quickest = NULL;
    for (size_t i = 0; i < count; i++) {
        const struct replica *replica = options[i].replica;
        candidates[i] = (struct route_candidate){
            .name = replica->name,
            .class_id = replica->class_id,
            .capacity_tokens = replica->capacity_tokens,
            .queued_tokens = route_load_queued(&replica->load),
            .streams = MAX_OF(route_load_streams(&replica->load), replica->streams_count) + replica->coming,
            .batch_streams = replica->hold.batch_streams,
            .own_streams = replica->streams_count,
            .last = replica->load.report,
            .price = replica->price,
            .lags = replica->checkup.lags,
            .lacks_adapter = replica_lacks_adapter(replica, need->adapter),
            .stale = fleet->tick_us >= replica->heard_us + ROUTE_STALE_US,
        };
        if (usual != NULL && !knows_cost(replica)) {
            candidates[i].last.cost = *usual;
        } else if (candidates[i].last.has_few_samples && candidates[i].streams == 0) {
            /* One pause may have spoiled its rating, and it would never get the streams that correct that. */
            quickest = quickest != NULL ? quickest : quickest_cost(fleet, replica);
            candidates[i].last.cost = *quickest;
        }
    }
    match_prefixes(need, options, count + lenders, candidates);
    weigh_images(need, candidates, count);
    if (need->pins) {
        route_prefer_pins(candidates, count);
    }
    for (size_t i = 0; i < count; i++) {
        route_look_ahead(&candidates[i], &options[i].replica->load, need->ids_count + need->image_tokens);
    }
    route_allow_for_others(candidates, count);
    route_prefer_holders(candidates, count, need->adapter_bytes);
}

static uint64_t seed_of(const struct fleet *fleet, const struct fleet_need *need)
{
    return fleet->config.tie_seed != 0 ? hash_xx64(&need->stream, sizeof(need->stream), fleet->config.tie_seed) : 0;
}

/* The caller may pick several times, so the stream keeps its reason until one choice is taken. */
static size_t pick_or_hold(const struct fleet_need *need, const struct option *options, struct hold_question question,
                           enum hold_reason *reason)
{
    if (need->hold == NULL) {
        route_weigh_answers(question.candidates, question.count, question.need);
        return route_pick(question.candidates, question.count, question.need);
    }
    const struct hold_replica **replicas = mem_new_array(const struct hold_replica *, question.count + 1);
    for (size_t i = 0; i < question.count; i++) {
        replicas[i] = &options[i].replica->hold;
    }
    question.replicas = replicas;
    const enum hold_reason before = need->hold->reason;
    const size_t best = hold_pick(&question);
    *reason = need->hold->reason;
    need->hold->reason = before;
    mem_free(replicas);
    return best;
}

static bool has_room_to_spare(const struct fleet_need *need, const struct replica *replica)
{
    return hold_is_idle(&replica->hold) && replica->hold.working_set.room_told == 0 &&
           (need->class_id == 0 || need->class_id == replica->class_id);
}

/* Among many replicas, it is enough to score a few idle ones, and those that hold more of the prompt than these or have its adapter.
 * Returns how many options that leaves; all, unless so many are idle. */
static size_t shortlist(const struct fleet *fleet, const struct fleet_need *need, struct option *options, size_t count)
{
    struct rng rng;
    size_t kept = 0;
    rng_init(&rng, seed_of(fleet, need));
    for (size_t at = 0; at < count && kept < SAMPLED; at++) {
        const size_t drawn = at + rng_below(&rng, count - at);
        const struct option option = options[drawn];
        options[drawn] = options[at];
        options[at] = options[kept];
        options[kept] = option;
        kept += has_room_to_spare(need, option.replica);
    }
    if (kept < SAMPLED) {
        return count;
    }
    const uint8_t *salt = options[0].replica->cache_salt;
    const size_t most = (need->ids_count - 1) / PREFIX_BLOCK_TOKENS;
    const size_t blocks = replica_blocks(options[0].replica, need->chain, need->ids, need->ids_count, need->cache_key);
    const uint8_t(*hashes)[PREFIX_HASH_BYTES] =
        blocks < most ? route_chain_of(need->chain, need->ids, blocks + 1, need->cache_key, salt) : NULL;
    for (size_t at = kept; at < count; at++) {
        const struct replica *replica = options[at].replica;
        const bool may_hold_more =
            hashes != NULL && (memcmp(replica->cache_salt, salt, sizeof(replica->cache_salt)) != 0 ||
                               route_prefix_may_hold(&replica->held, hashes, blocks + 1));
        if (may_hold_more || (need->adapter != NULL && !replica_lacks_adapter(replica, need->adapter))) {
            options[kept++] = options[at];
        }
    }
    return kept;
}

static struct replica *pick_among(struct fleet *fleet, const struct fleet_need *need, bool near_only,
                                  struct fleet_choice *choice)
{
    const size_t serving = fleet_serving(fleet, need->model);
    struct option *options = mem_new_array(struct option, serving + 1);
    const size_t all = find_options(fleet, need, near_only, options);
    const size_t count = all > SCORED_MAX && need->chain != NULL ? shortlist(fleet, need, options, all) : all;
    const size_t lenders = all > 0 && all < serving ? find_lenders(fleet, need, near_only, options + count) : 0;
    struct route_candidate *candidates = mem_alloc_array(count + lenders + 1, sizeof(*candidates));
    const struct route_need wanted = {.tokens = need->ids_count + need->image_tokens,
                                      .capacity_tokens = need->capacity_tokens,
                                      .class_id = need->class_id,
                                      .seed = seed_of(fleet, need),
                                      .first_s = need->first_s,
                                      .answer_tokens = need->answer_tokens};
    struct replica *picked = NULL;
    struct cost_model usual = {0};
    const bool has_usual = count > 0 && usual_cost(fleet, need->model, &usual);
    if (count > 0) {
        rate(fleet, need, has_usual ? &usual : NULL, options, count, lenders, candidates);
    }
    const struct hold_question question = {.stream = need->hold,
                                           .ids = need->ids,
                                           .ids_count = need->ids_count,
                                           .need = &wanted,
                                           .candidates = candidates,
                                           .count = count,
                                           .prefixes = need->prefixes,
                                           .now_us = need->now_us};
    enum hold_reason hold = HOLD_NONE;
    const size_t best = pick_or_hold(need, options, question, &hold);
    if (best != ROUTE_NONE) {
        picked = options[best].replica;
        *choice = (struct fleet_choice){.hold = hold,
                                        .uncached_tokens =
                                            wanted.tokens - MIN_OF(candidates[best].cached_tokens, wanted.tokens),
                                        .first_s = route_predict(&candidates[best], &wanted),
                                        .is_guess = !has_usual,
                                        .candidates = all,
                                        .usual = usual};
        find_holders(options, candidates, count + lenders, best, choice);
    }
    mem_free(candidates);
    mem_free(options);
    return picked;
}

/* It has replicas both in this router's region and elsewhere. */
static bool is_spread(const struct fleet *fleet, const struct fleet_need *need)
{
    bool near = false, far = false;
    FLEET_FOR_EACH (replica, fleet, need->model) {
        if (replica_is_within(replica, need->within)) {
            near |= replica->is_near;
            far |= !replica->is_near;
        }
    }
    return near && far;
}

struct replica *fleet_pick(struct fleet *fleet, const struct fleet_need *need, struct fleet_choice *choice)
{
    const struct fleet_need confined = fleet_confine(fleet, need);
    const bool has_choice = fleet->config.labels.count > 0 && need->alone == NULL && is_spread(fleet, need);
    struct replica *near = has_choice ? pick_among(fleet, &confined, true, choice) : NULL;
    if (near != NULL && choice->hold != HOLD_CACHES && (need->class_id == 0 || need->class_id == near->class_id) &&
        (need->late_s == 0 || choice->is_guess || choice->first_s <= need->late_s)) {
        return near;
    }
    return pick_among(fleet, &confined, false, choice);
}

void fleet_choice_add_holder(struct fleet_choice *choice, const char *replica, uint64_t blocks)
{
    const struct bytes name = bytes_of_text(replica);
    size_t at = 0; /* where it stands already, or the last place */
    while (at < choice->holders_count && !bytes_equal(choice->holders[at].replica, name)) {
        at++;
    }
    choice->holders_count = MIN_OF(MAX_OF(choice->holders_count, at + 1), (size_t)FLEET_HOLDERS_MAX);
    for (at = MIN_OF(at, choice->holders_count - 1); at > 0; at--) {
        choice->holders[at] = choice->holders[at - 1];
    }
    choice->holders[0] = (struct proto_holder){.replica = name, .blocks = blocks};
}
