/* Promises of placement to confined tenants, on the little cluster. n1 and n2 are in the EU, n3 and n4 in the US, and each
 * tenant is named after its rule. */
#include "base/crypto.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/state/fsm_table.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/control/idle_cluster.h"

#define EU   "region=eu"
#define US   "region=us"
#define ZONE "zone=health"

#define APPLY(opcode, type, ...) assert_int_equal(apply(&cluster.fsm, opcode, &(struct type){__VA_ARGS__}), STATUS_OK)

static void label(const char *node, const char *region, bool is_in_zone)
{
    struct proto_name labels[] = {{bytes_of_text(region)}, {BYTES_LITERAL(ZONE)}};
    APPLY(PROTO_CMD_NODE_LABELS, proto_cmd_node_labels, .name = bytes_of_text(node), .labels = labels,
          .labels_count = 1U + is_in_zone);
}

static void wish(const char *node, enum proto_node_wish wish, bool accepts_loss)
{
    APPLY(PROTO_CMD_NODE_WISH, proto_cmd_node_wish, .name = bytes_of_text(node), .wish = wish,
          .accepts_loss = accepts_loss);
}

static int begin(void **state)
{
    static const uint8_t secret[32];
    static const char *const rules[] = {EU, US, ZONE};
    (void)state;
    open_cluster(4);
    for (size_t i = 0; i < 4; i++) {
        label(cluster.nodes[i].name, i < 2 ? EU : US, i == 1);
    }
    for (size_t i = 0; i < COUNT_OF(rules); i++) {
        const struct bytes name = bytes_of_text(rules[i]);
        APPLY(PROTO_CMD_TENANT_PUT, proto_cmd_tenant_put,
              .tenant = {.name = name, .secret = bytes_of(secret, sizeof(secret))});
        fsm_tenant(&cluster.fsm, rules[i])->spec->within = name;
    }
    return 0;
}

static int end(void **state)
{
    (void)state;
    little_cluster_close(&cluster);
    return 0;
}

static void ask_for(const char *tenant, uint64_t left_ms, uint64_t active_ms)
{
    struct proto_demand demand = {bytes_of_text(tenant), BYTES_LITERAL("a"), left_ms, active_ms};
    const struct proto_router_report report = {
        .name = BYTES_LITERAL("r1"), .level = PROTO_LEVEL, .demands = &demand, .demands_count = 1};
    assert_int_equal(control_router_report(&cluster.control, &report, idle.view_index, cluster.now_us), STATUS_OK);
}

static void ask(const char *tenant)
{
    ask_for(tenant, DEMAND_MS, DEMAND_ACTIVE_MS);
}

/* Replicas of "a" that take requests there; "": anywhere. */
static size_t inside(const char *rule)
{
    size_t count = 0;
    for (size_t i = 0; i < cluster.fsm.replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(cluster.fsm.replicas, fsm_replica, i);
        bool is = replica->model[0] == 'a' && replica->state == PROTO_REPLICA_READY && !replica->leaving &&
                  replica->retired_index == 0;
        for (size_t stage = 0; stage < replica->stages_count; stage++) {
            is = is && labels_allow(&fsm_node(&cluster.fsm, replica->stages[stage].node)->labels, rule);
        }
        count += is;
    }
    return count;
}

/* `served`: at every step; NULL: nothing has to be. */
static void run(uint64_t seconds, const char *served)
{
    for (uint64_t step = 0; step < seconds * SECOND / LITTLE_STEP_US; step++) {
        scaling_take(&cluster.control.scaling, &cluster.fsm, &(struct proto_router_report){.name = BYTES_LITERAL("r1")},
                     cluster.now_us);
        pass(LITTLE_STEP_US);
        assert_true(served == NULL || inside(served) > 0);
    }
}

static struct idle_model *add_for(struct proto_view_model spec, const char *tenant)
{
    struct idle_model *model = add_model(spec);
    ask(tenant);
    run(4, NULL);
    return model;
}

/* Why the tenant can't use "a"; "": it can. */
static const char *complaint(const char *tenant)
{
    const char *reason = "";
    struct proto_status status = {0};
    struct arena arena;
    arena_init(&arena, 1 << 20);
    control_tell_unserved(&cluster.control, &cluster.fsm, &arena, &status);
    for (size_t i = 0; i < status.unserved_count; i++) {
        const struct proto_unserved *one = &status.unserved[i];
        reason = bytes_is(one->tenant, tenant) && one->model.length > 0 ? (const char *)one->reason.data : reason;
    }
    arena_free(&arena);
    return reason;
}

static void a_range_has_a_replica_for_each_rule_until_its_demand_expires(void **state)
{
    (void)state;
    const struct idle_model *model =
        add_model((struct proto_view_model){.replicas_min = 1, .replicas_max = 4, .shrink_after_s = 3});
    ask_for(EU, 40000, 0);
    run(3, NULL);
    ask(US);
    run(30, EU);
    assert_int_equal(spec_of(model)->replicas, 2);
    run(30, US);
    assert_int_equal(inside(""), 1);
}

static void a_spare_replica_moves_without_a_pause_and_a_needed_one_stays(void **state)
{
    (void)state;
    (void)add_model((struct proto_view_model){.replicas = 1, .stages = 2});
    run(3, NULL);
    ask(US);
    run(5, "");
    ask(EU);
    run(5, US);
    assert_int_equal(cluster.fsm.replicas.count, 1);
    assert_string_equal(complaint(US), "");
    assert_non_null(strstr(complaint(EU), "--replicas"));
}

static void one_replica_serves_overlapping_rules(void **state)
{
    (void)state;
    (void)add_for((struct proto_view_model){.replicas = 1}, EU);
    assert_int_equal(inside(ZONE), 0);
    ask(ZONE);
    run(5, EU);
    assert_true(inside(ZONE) == 1 && inside("") == 1);
}

static void a_drain_stays_inside_or_names_the_tenant(void **state)
{
    (void)state;
    struct error error;
    (void)add_for((struct proto_view_model){.replicas = 2}, US);
    assert_int_equal(control_check_rest(&cluster.control, &cluster.fsm, "n3", &error), STATUS_LIMIT);
    assert_int_equal(control_check_drain(&cluster.control, &cluster.fsm, "n3", &error), STATUS_OK);
    wish("n3", PROTO_WISH_DRAINING, false);
    run(6, US);
    assert_true(fsm_node_is_empty(&cluster.fsm, "n3"));
    assert_int_equal(control_check_drain(&cluster.control, &cluster.fsm, "n4", &error), STATUS_LIMIT);
    assert_non_null(strstr(error.text, "would cut off tenant " US));
    wish("n4", PROTO_WISH_DRAINING, false);
    run(6, US);
    control_free(&cluster.control); /* a leader that has heard nothing as a follower */
    const struct health_config health = cluster.control.health;
    control_init(&cluster.control, &health);
    control_lead(&cluster.control, true, cluster.now_us);
    assert_int_equal(control_check_drain(&cluster.control, &cluster.fsm, "n1", &error), STATUS_UNREACHABLE);
    little_cluster_run(&cluster, SECOND);
    ask(US);
    run(6, US);
    wish("n4", PROTO_WISH_DRAINING, true);
    run(6, "");
    assert_non_null(strstr(complaint(US), "undrain"));
    wish("n3", PROTO_WISH_OPEN, false);
    run(6, "");
    assert_true(inside(US) == 1 && inside("") == 2);
}

static void an_exiting_agent_keeps_a_tenants_last_replica(void **state)
{
    (void)state;
    (void)add_for((struct proto_view_model){.replicas = 4}, ZONE);
    cluster.nodes[1].stops_in_s = 60;
    run(20, ZONE);
    assert_true(fsm_node(&cluster.fsm, "n2")->stopping);
}

static void a_model_and_a_node_wake_where_the_request_waits(void **state)
{
    (void)state;
    wish("n3", PROTO_WISH_CORDONED, false);
    APPLY(PROTO_CMD_NODE_POWER, proto_cmd_node_power, .name = BYTES_LITERAL("n4"), .power = PROTO_POWER_AUTO);
    const struct idle_model *model = add_for((struct proto_view_model){0}, EU);
    run(2 * IDLE_S, NULL);
    assert_true(spec_of(model)->rest == PROTO_REST_RESTING && !cluster.nodes[3].up);
    assert_string_equal(complaint(EU), "");
    struct proto_wake wake = {.model = BYTES_LITERAL("a"),
                              .demand = {BYTES_LITERAL(US), BYTES_LITERAL("a"), DEMAND_MS, DEMAND_ACTIVE_MS}};
    (void)control_wake(&cluster.control, &wake, 1, cluster.now_us);
    run(2 * BOOT_S, NULL);
    assert_true(inside(US) == 1 && inside("") == 1);
}

static void roll(const struct idle_model *model)
{
    struct proto_view_model next = *spec_of(model);
    next.path = bytes_of_text(bytes_is(next.path, "/y.gguf") ? "/z.gguf" : "/y.gguf");
    (void)apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &(struct proto_cmd_model_put){.model = next});
}

static void a_roll_serves_every_rule_throughout(void **state)
{
    (void)state;
    const struct idle_model *model = add_for((struct proto_view_model){.replicas = 2, .memory_bytes = 6000}, EU);
    ask(US);
    run(5, EU);
    roll(model);
    for (int step = 0; step < 600; step++) {
        pass(LITTLE_STEP_US);
        assert_true(inside(EU) > 0 && inside(US) > 0);
    }
    assert_true(spec_of(model)->version != 0 && cluster.fsm.formers.count == 0);
}

static void a_rules_replica_ranks_like_the_first_but_not_for_a_batch(void **state)
{
    (void)state;
    static struct proto_name on = {{(const uint8_t *)ZONE, sizeof(ZONE) - 1}};
    (void)add_for((struct proto_view_model){.replicas_min = 1, .replicas_max = 2, .memory_bytes = 6000}, US);
    struct idle_model *other =
        add_model((struct proto_view_model){.memory_bytes = 6000, .on = &on, .on_count = 1, .idle_s = 600});
    serve(other, 5 * SECOND);
    ask_for(ZONE, DEMAND_MS, 0);
    run(20, US);
    assert_int_equal(ready(other), 1);
    assert_non_null(strstr(complaint(ZONE), "room"));
    ask(ZONE);
    run(10, US);
    request(other);
    run(20, ZONE);
}

static void the_history_has_a_labelled_nodes_removal_and_return(void **state)
{
    (void)state;
    const size_t before = cluster.fsm.history_count;
    APPLY(PROTO_CMD_NODE_REMOVE, proto_cmd_node_remove, .name = bytes_of_text(cluster.nodes[3].name));
    run(2, NULL);
    assert_int_equal(cluster.fsm.nodes.count, 4);
    assert_int_equal(cluster.fsm.history_count - before, 2);
}

static void disturb(struct rng *rng, const struct idle_model *model)
{
    const char *node = cluster.nodes[rng_below(rng, 4)].name;
    const uint64_t what = rng_below(rng, 6), which = rng_below(rng, 3);
    if (what < 2) {
        wish(node, what == 0 ? PROTO_WISH_OPEN : PROTO_WISH_DRAINING, which == 0);
    } else if (what == 2) {
        label(node, rng_below(rng, 2) == 0 ? EU : US, which == 0);
    } else if (what == 3) {
        ask(which == 0 ? EU : which == 1 ? US : ZONE);
    } else if (what == 4) {
        roll(model);
    } else {
        elect();
    }
    run(rng_below(rng, 4), NULL);
}

static void after_any_changes_placement_settles_with_all_rules_met(void **state)
{
    FOR_EACH_SEED (seed, 1, 60) {
        struct rng rng;
        rng_init(&rng, seed);
        (void)begin(state);
        struct proto_view_model spec = {.replicas = 2 + rng_below(&rng, 2), .shrink_after_s = 3};
        spec.memory_bytes = 3000 << rng_below(&rng, 2);
        spec.replicas_min = rng_below(&rng, 2);
        spec.replicas_max = spec.replicas_min * spec.replicas;
        const struct idle_model *model = add_for(spec, US);
        for (int i = 0; i < 15; i++) {
            disturb(&rng, model);
        }
        for (size_t i = 0; i < 4; i++) {
            label(cluster.nodes[i].name, i < 2 ? EU : US, i == 1);
            wish(cluster.nodes[i].name, PROTO_WISH_OPEN, false);
        }
        ask(EU), ask(US), ask(ZONE);
        run(60, NULL);
        const uint64_t starts = cluster.starts;
        run(5, ZONE);
        run(5, US);
        assert_int_equal(cluster.starts, starts);
        assert_int_equal(cluster.fsm.replicas.count, spec.replicas_max > 0 ? 2 : spec.replicas);
        (void)end(state);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_range_has_a_replica_for_each_rule_until_its_demand_expires),
        TEST(a_spare_replica_moves_without_a_pause_and_a_needed_one_stays),
        TEST(one_replica_serves_overlapping_rules),
        TEST(a_drain_stays_inside_or_names_the_tenant),
        TEST(an_exiting_agent_keeps_a_tenants_last_replica),
        TEST(a_model_and_a_node_wake_where_the_request_waits),
        TEST(a_roll_serves_every_rule_throughout),
        TEST(a_rules_replica_ranks_like_the_first_but_not_for_a_batch),
        TEST(the_history_has_a_labelled_nodes_removal_and_return),
        cmocka_unit_test(after_any_changes_placement_settles_with_all_rules_met),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
