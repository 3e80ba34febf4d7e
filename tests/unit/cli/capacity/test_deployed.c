/* Promises of cli/capacity/deployed: a replica costs its own GPUs, whatever else runs on its nodes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/capacity/deployed.h"

static void a_replica_does_not_pay_for_free_gpus(void **state)
{
    (void)state;
    struct proto_device devices[8] = {0};
    struct proto_view_node node = {
        .name = BYTES_LITERAL("n1"), .price_hour = 400000000000, .devices = devices, .devices_count = 8};
    struct proto_view_model model = {.name = BYTES_LITERAL("m")};
    struct proto_view_stage stage = {.node = node.name, .devices = 0x6};
    struct proto_view_replica replica = {
        .model = model.name, .node = node.name, .state = PROTO_REPLICA_READY, .stages = &stage, .stages_count = 1};
    struct proto_fleet fleet = {.nodes = &node,
                                .nodes_count = 1,
                                .models = &model,
                                .models_count = 1,
                                .replicas = &replica,
                                .replicas_count = 1};
    struct deployed deployed;
    assert_int_equal(deployed_of(&fleet, "m", &deployed, &(struct error){0}), STATUS_OK);
    assert_float_equal(deployed.price_hour, 10, 1e-6);
    struct proto_view_stage beside = {.node = node.name, .devices = 0x4};
    struct proto_view_replica both[] = {replica,
                                        {.model = BYTES_LITERAL("other"), .stages = &beside, .stages_count = 1}};
    model.gpu_memory_mib = 1024;
    fleet.replicas = both;
    fleet.replicas_count = 2;
    assert_int_equal(deployed_of(&fleet, "m", &deployed, &(struct error){0}), STATUS_OK);
    assert_float_equal(deployed.price_hour, 7.5, 1e-6); /* half of a GPU that it shares */
    node.devices_count = stage.devices = 0;
    assert_int_equal(deployed_of(&fleet, "m", &deployed, &(struct error){0}), STATUS_OK);
    assert_float_equal(deployed.price_hour, 40, 1e-6);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_replica_does_not_pay_for_free_gpus)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
