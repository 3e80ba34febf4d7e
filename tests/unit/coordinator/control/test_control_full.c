/* Promise: the control loop asks for nothing that a full state refuses; it would ask again and again. */
#include <stdio.h>

#include "coordinator/control/control.h"
#include "tests/unit/coordinator/commands.h"

enum { SECOND = 1000000 };

/* How many commands a step makes when a node is heard that the state doesn't know. */
static size_t commands_for_another(const struct fsm *fsm)
{
    static struct control_commands commands;
    struct control control;
    const struct health_config health = {.suspect_after_us = 500000, .down_after_us = 3000000};
    const struct proto_heartbeat message = {.node = BYTES_LITERAL("another"),
                                            .incarnation = 1,
                                            .sequence = 1,
                                            .host = BYTES_LITERAL("127.0.0.1"),
                                            .inventory = {.cores = 2, .fitness = PROTO_FITNESS_FIT}};
    control_init(&control, &health);
    control_lead(&control, true, SECOND);
    control_heartbeat(&control, &message, "", SECOND);
    control_step(&control, fsm, SECOND, &commands);
    const size_t count = commands.count;
    control_commands_free(&commands);
    control_free(&control);
    return count;
}

static void test_a_full_fleet_takes_no_node_more(void **state)
{
    (void)state;
    struct fsm fsm;
    fsm_init(&fsm);
    for (unsigned i = 0; i < FSM_NODES_MAX; i++) {
        char name[16];
        snprintf(name, sizeof(name), "x%u", i);
        assert_int_equal(commands_for_another(&fsm), 1);
        assert_int_equal(put_node(&fsm, name, PROTO_NODE_UP), STATUS_OK);
    }
    assert_int_equal(commands_for_another(&fsm), 0);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_full_fleet_takes_no_node_more)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
