/* On every state of three replicas: no request is refused or kept waiting beside a replica that could take it, and none waits for replicas
 * that won't come. */
#include "base/check.h"
#include "router/core/router_internal.h"
#include "tests/unit/router/lab.h"

enum { SECOND_US = 1000000 };

enum state { FREE, FULL, OTHER_WEIGHTS, FAILING, WRONG, LOADING, RESTARTING, LOST, BROKEN, UNPLACED, DRAINING, STATES };

/* What each state alone does for a request that may get either version. */
static const struct {
    enum proto_replica_state in_view;
    enum prospect_when when;
} states[STATES] = {
    [FREE] = {PROTO_REPLICA_READY, PROSPECT_NOW},          [FULL] = {PROTO_REPLICA_READY, PROSPECT_FULL},
    [OTHER_WEIGHTS] = {PROTO_REPLICA_READY, PROSPECT_NOW}, [FAILING] = {PROTO_REPLICA_READY, PROSPECT_NOW},
    [WRONG] = {PROTO_REPLICA_READY, PROSPECT_NEVER},       [LOADING] = {PROTO_REPLICA_PLACED, PROSPECT_SOON},
    [RESTARTING] = {PROTO_REPLICA_FAILED, PROSPECT_SOON},  [LOST] = {PROTO_REPLICA_LOST, PROSPECT_SOON},
    [BROKEN] = {PROTO_REPLICA_FAILED, PROSPECT_NEVER},     [UNPLACED] = {PROTO_REPLICA_PENDING, PROSPECT_NEVER},
    [DRAINING] = {PROTO_REPLICA_DRAINING, PROSPECT_NEVER},
};

static void put(const struct lab *lab, struct replica *replica, enum state state)
{
    const bool is_old = state == BROKEN || state == UNPLACED || state == LOST;
    replica->view_state = states[state].in_view;
    replica->state = states[state].in_view == PROTO_REPLICA_READY ? REPLICA_SERVING : REPLICA_DIALLING;
    replica->open_us = replica->view_state_us = is_old ? 1 : lab->now_us;
    replica->version = replica->weights = state == OTHER_WEIGHTS ? lab->version : 0;
    replica->submits_end = state == FULL;
    replica->sickness = state == WRONG ? SICKNESS_WRONG : SICKNESS_FAILING * (state == FAILING);
    replica->heard_us = replica->step_us = lab->now_us;
}

static struct lab *aged_lab(void)
{
    struct lab *lab = lab_new(LAB_ENGINES);
    lab->version = lab->weights = 9;
    lab_view(lab, LAB_ENGINES, PROTO_REPLICA_READY);
    lab->now_us += 100 * (uint64_t)SECOND_US;
    lab_pass(lab, 100000);
    lab->router->probes.due_us = UINT64_MAX; /* they would cure what the test has set */
    return lab;
}

/* A failing replica serves only where no other does. */
static enum prospect_when expect(const enum state three[LAB_ENGINES], unsigned fitting)
{
    enum prospect_when best = PROSPECT_NEVER;
    bool has_failing = false;
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        const bool fits = (fitting >> i & 1) != 0;
        has_failing |= fits && three[i] == FAILING;
        best = fits && three[i] != FAILING ? MAX_OF(best, states[three[i]].when) : best;
    }
    return has_failing && best < PROSPECT_FULL ? PROSPECT_NOW : best;
}

/* Each subset of the replicas fails each part of a need in turn. */
static void check_needs(struct fleet *fleet, const enum state three[LAB_ENGINES])
{
    static const uint8_t key[32];
    static const uint32_t ids[] = {1};
    for (unsigned part = 0; part < 4; part++) {
        for (unsigned fitting = 0; fitting < 1U << LAB_ENGINES; fitting++) {
            const struct fleet_need need = {.model = "m",
                                            .within = part == 0 ? "region=eu" : "",
                                            .not_place = part == 1,
                                            .is_near = part == 2,
                                            .takes_any_version = part != 3,
                                            .ids = ids,
                                            .ids_count = 1,
                                            .cache_key = key};
            size_t i = 0;
            FLEET_FOR_EACH (replica, fleet, "m") {
                replica->is_near = (fitting >> i++ & 1) != 0;
                (void)labels_set(&replica->labels, bytes_of_text(replica->is_near ? "region=eu" : "region=us"));
                replica->place = 1U + replica->is_near;
                replica->weights = !replica->is_near;
            }
            const struct prospect prospect = fleet_prospect(fleet, &need);
            assert_int_equal(prospect.when, expect(three, fitting));
            assert_true(prospect.when != PROSPECT_SOON || prospect.until_us > fleet->tick_us);
            const struct replica *picked = fleet_pick(fleet, &need, &(struct fleet_choice){0});
            assert_int_equal(picked != NULL && picked->is_near, prospect.when == PROSPECT_NOW);
        }
    }
}

static void check_client(struct lab *lab, const enum state three[LAB_ENGINES])
{
    router_model(lab->router, "m")->pace = (struct pace){0}; /* earlier states are not an overload */
    const uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    const size_t where = lab_where(lab, request);
    const enum prospect_when when = expect(three, 7);
    bool has_full = false; /* a request waits its turn at the version that it has drawn */
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        has_full |= three[i] == FULL;
    }
    assert_true(where < LAB_ENGINES ? states[three[where]].when == PROSPECT_NOW : when != PROSPECT_NOW || has_full);
    for (int second = 0; second < 4 && where == LAB_ENGINES; second++) {
        lab->now_us += SECOND_US;
        lab_step(lab, &(struct router_event){.kind = ROUTER_TICK});
    }
    if (lab_of(lab, request)->status != (when == PROSPECT_NEVER ? 503U : 0U)) {
        fail_msg("states %d, %d and %d: %s", three[0], three[1], three[2], buf_text(&lab_of(lab, request)->text));
    }
    assert_false(said(lab, request, "overloaded"));
    lab_client(lab, request, ROUTER_CLIENT_GONE);
}

static void every_state_of_three_replicas(void **state)
{
    (void)state;
    for (unsigned first = 0; first < STATES; first++) {
        struct lab *lab = aged_lab();
        for (unsigned others = 0; others < STATES * STATES; others++) {
            const enum state three[LAB_ENGINES] = {first, others / STATES, others % STATES};
            size_t i = 0;
            FLEET_FOR_EACH (replica, &lab->router->fleet, "m") {
                put(lab, replica, three[i++ % LAB_ENGINES]);
            }
            check_client(lab, three);
            check_needs(&lab->router->fleet, three);
        }
        lab_free(lab);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_state_of_three_replicas)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
