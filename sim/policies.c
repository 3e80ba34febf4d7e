/* policies: see policies.h. */
#include "sim/policies.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

const uint8_t sim_no_key[32];

static const double SGLANG_MATCH = 0.3, SGLANG_MORE = 1.5;
static const uint64_t SGLANG_STREAMS = 64;

const char *policy_name(enum policy policy)
{
    static const char *const names[POLICY_COUNT] = {"round-robin", "fewest-streams", "sglang",
                                                    "dynamo",      "soonest",        "shoal"};
    return names[policy];
}

/* A choice: what the router knows, and what it found out for this prompt. */
struct choice {
    struct sim_router *router;
    const struct sim_question *question;
    uint64_t cached[SIM_REPLICAS_MAX];
};

static void match(struct choice *choice, bool by_what_was_sent, uint64_t *tokens)
{
    const struct route_prefix *held[SIM_REPLICAS_MAX];
    const struct sim_router *router = choice->router;
    for (size_t i = 0; i < router->replicas; i++)
        held[i] = by_what_was_sent ? &router->views[i].sent : router->views[i].held;
    route_prefix_match(held, router->replicas, choice->question->chain, choice->question->ids,
                       choice->question->ids_count, sim_no_key, sim_no_key, tokens);
}

static double token_s_of(const struct sim_view *view)
{
    return view->load.report.cost.token_s > 0 ? view->load.report.cost.token_s : ROUTE_TOKEN_S_UNKNOWN;
}

static size_t lowest(const struct choice *choice, double (*badness)(const struct choice *choice, size_t replica))
{
    size_t best = 0;
    double least = badness(choice, 0);
    for (size_t i = 1; i < choice->router->replicas; i++) {
        const double its = badness(choice, i);
        if (its < least) {
            least = its;
            best = i;
        }
    }
    return best;
}

static double all_streams(const struct choice *choice, size_t replica)
{
    return (double)route_load_streams(&choice->router->views[replica].load);
}

static double own_streams(const struct choice *choice, size_t replica)
{
    return (double)choice->router->views[replica].streams;
}

static double blocks_sent(const struct choice *choice, size_t replica)
{
    const struct route_prefix *sent = &choice->router->views[replica].sent;
    return (double)(sent->count << sent->shift);
}

/* A gateway that knows only what it sent itself. */
static size_t choose_sglang(struct choice *choice)
{
    struct sim_router *router = choice->router;
    uint64_t most = 0, least = UINT64_MAX, matched[SIM_REPLICAS_MAX];
    for (size_t i = 0; i < router->replicas; i++) {
        most = MAX_OF(most, router->views[i].streams);
        least = MIN_OF(least, router->views[i].streams);
    }
    match(choice, true, matched);
    size_t best = 0;
    for (size_t i = 1; i < router->replicas; i++)
        best = matched[i] > matched[best] ? i : best;
    if (most - least > SGLANG_STREAMS && (double)most > SGLANG_MORE * (double)least)
        best = lowest(choice, own_streams);
    else if ((double)matched[best] <= SGLANG_MATCH * (double)choice->question->ids_count)
        best = lowest(choice, blocks_sent);
    const size_t blocks = choice->question->ids_count / PREFIX_BLOCK_TOKENS;
    const uint8_t(*hashes)[PREFIX_HASH_BYTES] =
        route_chain_of(choice->question->chain, choice->question->ids, blocks, sim_no_key, sim_no_key);
    struct route_prefix *sent = &router->views[best].sent;
    (void)route_prefix_events(sent, 1, sent->sequence + 1, bytes_of(hashes, blocks * PREFIX_HASH_BYTES),
                              (struct bytes){0});
    return best;
}

static double dynamo_cost(const struct choice *choice, size_t replica)
{
    const struct sim_all *all = choice->router->views[replica].all;
    const uint64_t own = choice->question->ids_count, uncached = own - MIN_OF(choice->cached[replica], own);
    return (double)(all->prompt_tokens + uncached) / PREFIX_BLOCK_TOKENS +
           (double)(all->tokens + own) / PREFIX_BLOCK_TOKENS;
}

static double seconds_until_first(const struct choice *choice, size_t replica)
{
    const struct sim_view *view = &choice->router->views[replica];
    const uint64_t own = choice->question->ids_count, uncached = own - MIN_OF(choice->cached[replica], own);
    return token_s_of(view) * (double)(view->own_tokens + view->others_tokens + uncached);
}

static struct route_candidate candidate_of(const struct choice *choice, size_t replica)
{
    const struct sim_view *view = &choice->router->views[replica];
    struct route_candidate candidate = {
        .name = view->name,
        .capacity_tokens = choice->question->is_second && choice->question->first == replica ? 0 : UINT64_MAX,
        .cached_tokens = choice->cached[replica],
        .queued_tokens = route_load_queued(&view->load),
        .streams = route_load_streams(&view->load),
        .batch_streams = view->hold.batch_streams,
        .own_streams = view->streams,
        .last = view->load.report,
        .price = view->price};
    route_look_ahead(&candidate, &view->load, choice->question->ids_count);
    return candidate;
}

static struct route_need need_of(const struct choice *choice)
{
    const uint64_t router_and_stream[] = {choice->router->number, choice->question->stream};
    return (struct route_need){.tokens = choice->question->ids_count,
                               .capacity_tokens = choice->question->capacity_tokens,
                               .answer_tokens = choice->router->answer_tokens,
                               .seed = hash_xx64(router_and_stream, sizeof(router_and_stream), 1)};
}

/* *chosen gets what the choice added to its candidate. */
static size_t choose_shoal(const struct choice *choice, struct route_candidate *chosen)
{
    struct route_candidate candidates[SIM_REPLICAS_MAX];
    const struct hold_replica *replicas[SIM_REPLICAS_MAX];
    const struct route_need need = need_of(choice);
    const struct hold_question question = {.stream = choice->question->hold,
                                           .ids = choice->question->ids,
                                           .ids_count = choice->question->ids_count,
                                           .need = &need,
                                           .candidates = candidates,
                                           .replicas = replicas,
                                           .count = choice->router->replicas,
                                           .prefixes = &choice->router->prefixes,
                                           .now_us = choice->question->now_us};
    for (size_t i = 0; i < question.count; i++) {
        candidates[i] = candidate_of(choice, i);
        replicas[i] = &choice->router->views[i].hold;
    }
    route_allow_for_others(candidates, question.count);
    const size_t best = hold_pick(&question);
    *chosen = candidates[best];
    return best;
}

static size_t choose(enum policy policy, struct choice *choice)
{
    switch (policy) {
    case POLICY_ROUND_ROBIN:
        return choice->router->next++ % choice->router->replicas;
    case POLICY_FEWEST_STREAMS:
        return lowest(choice, all_streams);
    case POLICY_SGLANG:
        return choose_sglang(choice);
    case POLICY_DYNAMO:
        return lowest(choice, dynamo_cost);
    case POLICY_SOONEST:
    case POLICY_SHOAL:
    case POLICY_COUNT:
        break;
    }
    return lowest(choice, seconds_until_first);
}

void policy_choose(enum policy policy, struct sim_router *router, const struct sim_question *question,
                   struct sim_answer *answer)
{
    struct choice *choice = mem_new(struct choice);
    choice->router = router;
    choice->question = question;
    match(choice, false, choice->cached);
    struct route_candidate candidate;
    const size_t replica = policy == POLICY_SHOAL ? choose_shoal(choice, &candidate) : choose(policy, choice);
    if (policy != POLICY_SHOAL)
        candidate = candidate_of(choice, replica);
    const struct route_need need = need_of(choice);
    *answer = (struct sim_answer){
        .replica = replica, .cached_tokens = choice->cached[replica], .first_s = route_predict(&candidate, &need)};
    mem_free(choice);
}
