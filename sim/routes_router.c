/* sim/routes_router: a simulated router's requests until their first tokens: held, sent, hedged and taken back as router/streams does
 * it. Its queue is in the order of arrival, and nobody times out. */
#include <math.h>

#include "base/mem.h"
#include "sim/routes_state.h"

enum { HELD_MAX = 4096 /* beyond it the oldest are sent, so that a walk stays short */, ANSWERS_MEMORY = 32 };

#define PENDING_OF(at) LIST_ENTRY(at, struct pending, node)

static struct sim_router *router_of(const struct sim *sim, size_t index)
{
    return &sim->routers[index % sim->config->routers];
}

static struct sim_view *view_of(const struct sim *sim, const struct sending *sending)
{
    return &router_of(sim, sending->index)->views[sending->replica];
}

void routes_forget(struct sim *sim, struct pending *pending)
{
    sim->requests[pending->index].pending = NULL;
    sim->pendings--;
    list_remove(&pending->node);
    hold_left(&pending->hold);
    route_chain_free(&pending->chain);
    mem_free(pending->ids);
    mem_free(pending);
}

/* For a request that was sent, it looks for another replica. */
static struct sim_answer choose(struct sim *sim, struct pending *pending)
{
    const struct trace_request *asked = &sim->trace->requests[pending->index];
    const struct sim_question question = {.stream = pending->index,
                                          .ids = pending->ids,
                                          .ids_count = asked->prompt_tokens,
                                          .chain = &pending->chain,
                                          .capacity_tokens = sim->config->pool_tokens,
                                          .hold = &pending->hold,
                                          .now_us = sim_now_us(sim),
                                          .is_second = pending->sendings[0] != NULL,
                                          .first = pending->best};
    struct sim_answer answer;
    policy_choose(sim->policy, router_of(sim, pending->index), &question, &answer);
    return answer;
}

/* NULL: the replica can't take it. */
static struct sending *send_to(struct sim *sim, const struct pending *pending, const struct sim_answer *answer)
{
    const uint32_t prompt_tokens = sim->trace->requests[pending->index].prompt_tokens;
    struct replica *replica = &sim->replicas[answer->replica];
    struct sending *sending = mem_new(struct sending);
    *sending = (struct sending){
        .index = pending->index, .replica = answer->replica, .uncached_tokens = prompt_tokens - answer->cached_tokens};
    struct sim_view *view = view_of(sim, sending);
    sending->submit = ++view->submits;
    replica->streams++;
    if (sim->config->is_proxied) {
        routes_proxy_take(sim, sending);
    } else if (!routes_submit(sim, sending)) {
        replica->streams--;
        mem_free(sending);
        return NULL;
    }
    if (sim->config->hold_s > 0) {
        const struct working_turn turn = {.claim = pending->hold.seat.claim,
                                          .ids = pending->ids,
                                          .ids_count = prompt_tokens,
                                          .waited_us = sim_now_us(sim) - pending->hold.came_us};
        sending->conversation = working_set_begin(&replica->working_set, &turn, sim_now_us(sim));
    }
    list_push_back(&replica->sendings, &sending->node);
    replica->all.prompt_tokens += sending->uncached_tokens;
    replica->all.tokens += prompt_tokens;
    view->streams++;
    view->own_tokens += sending->uncached_tokens;
    route_load_sent(&view->load, sending->submit, sending->uncached_tokens);
    return sending;
}

static void note_sent(struct sim *sim, struct pending *pending, struct sending *sending, double predicted_s)
{
    pending->sendings[0] = sending;
    pending->best = sending->replica;
    pending->hold.cached_tokens = sim->trace->requests[pending->index].prompt_tokens - sending->uncached_tokens;
    pending->hold.tokens = sending->uncached_tokens;
    hold_sent(&view_of(sim, sending)->hold, &pending->hold, sending->submit, predicted_s, sim_now_us(sim));
}

/* False: it stays held. */
static bool place(struct sim *sim, struct pending *pending)
{
    const size_t index = pending->index;
    const bool is_new = pending->hold.reason == HOLD_NONE;
    const struct sim_answer answer = choose(sim, pending);
    sim->requests[index].expected_s = is_new ? answer.first_s : sim->requests[index].expected_s;
    pending->best = answer.replica;
    if (pending->hold.reason != HOLD_NONE && sim->held <= HELD_MAX) {
        return false;
    }
    sim->held--;
    struct sending *sending = send_to(sim, pending, &answer);
    if (sending == NULL) {
        routes_forget(sim, pending);
        routes_end(sim, index, INFINITY, INFINITY);
        return true;
    }
    note_sent(sim, pending, sending, answer.first_s);
    list_remove(&pending->node);
    list_push_back(&router_of(sim, index)->sent, &pending->node);
    sim->result->prompt_tokens += sim->trace->requests[index].prompt_tokens;
    hedge_count(&sim->hedges[router_of(sim, index)->number]);
    return true;
}

static void walk_queue(struct sim *sim, struct sim_router *router, struct hold_walk walk)
{
    walk.now_us = sim_now_us(sim);
    LIST_FOR_EACH (node, &router->held) {
        struct pending *pending = PENDING_OF(node);
        const bool is_due = pending->hold.reason == HOLD_NONE || sim->held > HELD_MAX ||
                            hold_is_due(&walk, &pending->hold, &router->views[pending->best].hold);
        if ((!is_due || !place(sim, pending)) &&
            !hold_plan(&walk, &router->views[pending->best].hold, &pending->hold, is_due)) {
            break;
        }
    }
    for (size_t i = 0; !list_empty(&router->held) && i < router->replicas; i++) {
        router->views[i].hold.planned = (struct hold_planned){0};
    }
}

void routes_offer(struct sim *sim, struct sim_router *router, size_t replica)
{
    walk_queue(sim, router, (struct hold_walk){.offered = &router->views[replica].hold});
}

void routes_arrive(struct sim *sim, size_t index)
{
    const struct trace_request *asked = &sim->trace->requests[index];
    if ((uint64_t)asked->prompt_tokens + asked->new_tokens >
        sim->config->pool_tokens / KV_BLOCK_TOKENS * (uint64_t)KV_BLOCK_TOKENS) {
        routes_end(sim, index, INFINITY, INFINITY);
        return;
    }
    struct pending *pending = sim->requests[index].pending = mem_new(struct pending);
    *pending = (struct pending){.index = index,
                                .ids = mem_new_array(uint32_t, asked->prompt_tokens),
                                .hold = {.tenant = asked->prompt_tokens <= sim->config->short_tokens,
                                         .came_us = sim_now_us(sim),
                                         .caches_until_us = sim_now_us(sim) + (uint64_t)(1e6 * sim->config->hold_s)}};
    pending->hold.seat.claim.tenant = pending->hold.tenant;
    trace_ids(sim->trace, index, pending->ids);
    list_init(&pending->hold.node);
    list_push_back(&router_of(sim, index)->held, &pending->node);
    sim->pendings++;
    sim->held++;
    if (sim->policy == POLICY_SHOAL && isinf(sim->tick_s)) {
        sim->tick_s = sim->now_s + TICK_S;
    }
    walk_queue(sim, router_of(sim, index), (struct hold_walk){0});
}

/* Nothing of the prompt is left to compute there, or nobody needs it. */
static void end_prompt(struct sim *sim, struct sending *sending)
{
    sending->is_computed = true;
    view_of(sim, sending)->own_tokens -= sending->uncached_tokens - 1;
    sim->replicas[sending->replica].all.prompt_tokens -= sending->uncached_tokens;
    route_load_done(&view_of(sim, sending)->load, sending->submit, sending->uncached_tokens);
}

void routes_begun(struct sim *sim, struct sending *sending)
{
    sending->is_begun = true;
    view_of(sim, sending)->begun = MAX_OF(view_of(sim, sending)->begun, sending->submit);
}

void routes_first_token(struct sim *sim, struct sending *sending)
{
    struct pending *pending = sim->requests[sending->index].pending;
    struct sending *other = pending->sendings[sending == pending->sendings[0]];
    sim->requests[sending->index].first_s = sim->now_s;
    fair_set(&sending->seat, FAIR_HOLDS, 0);
    if (sending == pending->sendings[0]) {
        hold_served(&view_of(sim, sending)->hold, &pending->hold, sim_now_us(sim));
    }
    end_prompt(sim, sending);
    if (other != NULL) {
        end_prompt(sim, other);
        routes_cancel(sim, other);
    }
    routes_forget(sim, pending);
}

void routes_finished(struct sim *sim, struct sending *sending)
{
    view_of(sim, sending)->streams--;
    view_of(sim, sending)->own_tokens--;
    if (!sending->is_cancelled) {
        double *mean = &router_of(sim, sending->index)->answer_tokens;
        *mean += (sim->trace->requests[sending->index].new_tokens - *mean) / (*mean > 0 ? ANSWERS_MEMORY : 1);
        routes_end(sim, sending->index, sim->requests[sending->index].first_s, sim->now_s);
    }
}

static double busy_share(const struct sim *sim, const struct sim_router *router)
{
    double busy = 0;
    for (size_t i = 0; i < router->replicas; i++) {
        const struct route_load *load = &router->views[i].load;
        busy += hedge_busy(route_load_queued(load), load->report.decode_kv_tokens, sim->config->pool_tokens);
    }
    return busy / (double)router->replicas;
}

static void look_elsewhere(struct sim *sim, struct sim_router *router, struct pending *pending)
{
    struct hold_stream *hold = &pending->hold;
    struct hedge *hedge = &sim->hedges[router->number];
    struct sending *first = pending->sendings[0];
    const bool hedges = sim->config->hedges &&
                        hedge_is_due((double)(sim_now_us(sim) - hold->sent_us) / 1e6, hold->predicted_s) &&
                        hedge_may(hedge, busy_share(sim, router));
    if (pending->sendings[1] != NULL || !(hedges || hold_looks_elsewhere(hold, sim_now_us(sim)))) {
        return;
    }
    const struct sim_answer answer = choose(sim, pending);
    const bool goes = hedges || hold_takes_back(hold, &view_of(sim, first)->hold, &router->views[answer.replica].hold,
                                                answer.first_s, sim_now_us(sim));
    struct sending *second = goes ? send_to(sim, pending, &answer) : NULL;
    if (second != NULL && hedges) {
        pending->sendings[1] = second;
        hedge_spend(hedge);
        sim->result->hedged++;
    } else if (second != NULL) {
        hold_left(hold);
        end_prompt(sim, first);
        routes_cancel(sim, first);
        note_sent(sim, pending, second, answer.first_s);
        hold->taken_back++;
        sim->result->taken_back++;
    }
}

void routes_tick(struct sim *sim)
{
    for (struct sim_router *router = sim->routers; router < sim->routers + sim->config->routers; router++) {
        for (struct list *node = router->sent.next; router->replicas > 1 && node != &router->sent; node = node->next) {
            look_elsewhere(sim, router, PENDING_OF(node));
        }
        walk_queue(sim, router, (struct hold_walk){.is_tick = true});
    }
    sim->tick_s = sim->pendings > 0 ? sim->now_s + TICK_S : INFINITY;
}
