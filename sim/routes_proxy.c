/* sim/routes_proxy: a simulated replica as another project's server behind worker/proxy. Its sched/engine/intake gets only what
 * a proxy sees: the prompts that it sends, the ids that come back, and the published length of the server's queue. */
#include <string.h>

#include "sched/waiting.h"
#include "sim/routes_state.h"

#define ASK_EVERY_S 0.25

/* By the server's KV events. */
static void find_prefix(const struct sim *sim, struct sending *sending)
{
    const struct route_prefix *held = &sim->replicas[sending->replica].held;
    struct pending *pending = sim->requests[sending->index].pending;
    const uint32_t tokens = sim->trace->requests[sending->index].prompt_tokens;
    uint64_t cached = 0;
    route_prefix_match(&held, 1, &pending->chain, pending->ids, tokens, sim_no_key, sim_no_key, &cached);
    intake_find(&sending->intake, tokens, (uint32_t)cached);
}

void routes_proxy_take(struct sim *sim, struct sending *sending)
{
    struct replica *replica = &sim->replicas[sending->replica];
    find_prefix(sim, sending);
    sending->seat.claim.tenant = sim->requests[sending->index].pending->hold.tenant;
    sending->seat.claim.waited_s = sim->now_s - sim->requests[sending->index].at_s;
    fair_pass(&replica->account, sim->now_s - replica->account.now_s);
    waiting_enter(&replica->account, &sending->seat, 0, sending->index);
    waiting_set_prefill(&sending->seat,
                        cost_prefill_s(&replica->cost.model, sending->intake.cached_tokens, sending->intake.tokens));
    fair_set(&sending->seat, FAIR_WAITS, 0);
    routes_proxy_send(sim, replica);
}

static bool waits(const struct fair_seat *seat, const void *context)
{
    (void)context;
    return seat->state == FAIR_WAITS;
}

/* The other policies have no proxy that would keep a prompt back. */
void routes_proxy_send(struct sim *sim, struct replica *replica)
{
    intake_tick(&replica->intake, sim_now_us(sim));
    fair_pass(&replica->account, sim->now_s - replica->account.now_s);
    for (struct fair_seat *seat; (seat = fair_next(&replica->account, waits, NULL)) != NULL;) {
        struct sending *sending = CONTAINER_OF(seat, struct sending, seat);
        if ((sim->policy == POLICY_SHOAL && !intake_wants(&replica->intake, 0)) || !routes_submit(sim, sending)) {
            return;
        }
        fair_set(seat, FAIR_STARTS, 0);
        find_prefix(sim, sending);
        routes_begun(sim, sending);
        seat->cost_s = cost_prefill_s(&replica->cost.model, sending->intake.cached_tokens, sending->intake.tokens);
        fair_charge(seat, seat->cost_s);
        intake_sent(&replica->intake, &sending->intake, sim_now_us(sim));
    }
}

/* `report` comes with the server's own numbers. */
void routes_proxy_report(struct sim *sim, struct replica *replica, struct route_report *report)
{
    struct batch_load load = {0};
    if (sim->now_s >= replica->asked_s + ASK_EVERY_S) {
        replica->asked_s = sim->now_s;
        struct server_load published = server_load_unknown();
        published.of[SERVER_RUNNING] = (double)report->decode_streams;
        published.of[SERVER_WAITING] = (double)(report->streams - report->decode_streams);
        intake_tick(&replica->intake, sim_now_us(sim));
        intake_published(&replica->intake, &published, true, sim_now_us(sim));
        LIST_FOR_EACH (node, &replica->intake.prompts) {
            find_prefix(sim, LIST_ENTRY(node, struct sending, intake.node));
        }
    }
    routes_proxy_send(sim, replica);
    LIST_FOR_EACH (node, &replica->sendings) {
        struct sending *sending = LIST_ENTRY(node, struct sending, node);
        if (sending->intake.state == INTAKE_DECODING) {
            load.running++;
        } else if (!sending->is_cancelled) {
            intake_count(&replica->intake, &sending->intake, waiting_passable_share(&sending->seat), &load);
        }
    }
    *report = (struct route_report){.queued_tokens = load.queued_tokens,
                                    .queued_kv_tokens = load.queued_kv_tokens,
                                    .streams = replica->streams,
                                    .decode_streams = load.running + !list_empty(&replica->intake.prompts),
                                    .decode_kv_tokens = report->decode_kv_tokens,
                                    .intake_tokens = intake_tokens(&replica->intake),
                                    .cost = intake_cost(&replica->intake)};
    memcpy(report->queued_by_size, load.queued_by_size, sizeof(report->queued_by_size));
}
