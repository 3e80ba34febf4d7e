/* Promises of the agent about memory: an engine is started only where there is room for it; whoever has none, or no files,
 * says so with numbers or names; what was ready before needs no second look. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/crypto.h"
#include "worker/agent/agent.h"

enum { SECOND = 1000000 };
static const uint64_t MIB = 1 << 20;

static struct agent agent;
static struct agent_actions actions;

/* A node that has 900 MiB for replicas. */
static void make(void)
{
    const struct agent_config config = {.node = "n1",
                                        .host = "127.0.0.1",
                                        .incarnation = 7,
                                        .cores = 4,
                                        .memory_bytes = 1000 * MIB,
                                        .silent_after_us = 5 * SECOND,
                                        .start_grace_us = 30 * SECOND,
                                        .stop_grace_us = 5 * SECOND,
                                        .settled_after_us = 3 * SECOND,
                                        .backoff_first_us = 250000,
                                        .backoff_max_us = 30 * SECOND};
    agent_init(&agent, &config);
}

static struct proto_assignment assignment(const char *replica, uint64_t epoch)
{
    return (struct proto_assignment){.replica = bytes_of_text(replica),
                                     .epoch = epoch,
                                     .model = BYTES_LITERAL("m"),
                                     .path = BYTES_LITERAL("/models/m.gguf"),
                                     .kv_type = BYTES_LITERAL("f16")};
}

static void assign(uint64_t index, struct proto_assignment *list, size_t count, uint64_t now_us)
{
    const struct proto_assign message = {
        .incarnation = 1, .index = index, .node = BYTES_LITERAL("n1"), .assignments = list, .assignments_count = count};
    actions.count = 0;
    assert_int_equal(agent_assign(&agent, &message, now_us, &actions), STATUS_OK);
}

static size_t count_of(enum agent_action_kind kind)
{
    size_t count = 0;
    for (size_t i = 0; i < actions.count; i++) {
        count += actions.list[i].kind == kind;
    }
    return count;
}

static void tick(uint64_t now_us)
{
    actions.count = 0;
    agent_tick(&agent, now_us, &actions);
}

static struct agent_engine *engine_of(const char *replica)
{
    for (size_t i = 0; i < agent.engines_count; i++) {
        if (strcmp(agent.engines[i]->job.replica, replica) == 0) {
            return agent.engines[i];
        }
    }
    fail_msg("no %s", replica);
    return NULL;
}

static void reckoned(const char *replica, uint64_t own, uint64_t shared, uint64_t now_us)
{
    const struct agent_needs needs = {.work_bytes = own * MIB, .shared_bytes = shared * MIB};
    actions.count = 0;
    agent_reckoned(&agent, engine_of(replica), &needs, NULL, now_us, &actions);
}

static void report(const char *replica, enum proto_engine_phase state, uint64_t now_us)
{
    const struct agent_engine *engine = engine_of(replica);
    const struct proto_engine_state message = {.report = {.replica = bytes_of_text(replica),
                                                          .epoch = engine->running.epoch,
                                                          .state = state,
                                                          .pid = (uint64_t)engine->pid},
                                               .session_token = bytes_of(engine->token, AGENT_TOKEN_BYTES)};
    assert_int_equal(agent_report(&agent, &message, now_us), STATUS_OK);
}

/* What the heartbeat says of it. */
static struct proto_engine_report said_of(const char *replica)
{
    static struct proto_engine_report reports[AGENT_ENGINES_MAX];
    struct proto_heartbeat heartbeat;
    agent_heartbeat(&agent, reports, &heartbeat);
    for (size_t i = 0; i < heartbeat.engines_count; i++) {
        if (bytes_equal(reports[i].replica, bytes_of_text(replica))) {
            return reports[i];
        }
    }
    fail_msg("nothing is said of %s", replica);
    return reports[0];
}

/* One engine of so many MiB, ready as pid 100. */
static void make_ready(uint64_t own)
{
    struct proto_assignment one = assignment("a/1", 10);
    make();
    assign(10, &one, 1, 0);
    assert_int_equal(count_of(AGENT_RECKON), 1);
    assert_int_equal(count_of(AGENT_START), 0);
    reckoned("a/1", own, 0, 0);
    assert_int_equal(count_of(AGENT_START), 1);
    agent_started(&agent, engine_of("a/1"), 100, 1000, 0, &actions);
    report("a/1", PROTO_ENGINE_READY, 1);
}

static void test_needs_are_told(void **state)
{
    (void)state;
    make_ready(100);
    assert_int_equal(said_of("a/1").needs_bytes, 100 * MIB);
    agent_measured(engine_of("a/1"), 120 * MIB);
    assert_int_equal(said_of("a/1").needs_bytes, 120 * MIB);
    assert_false(said_of("a/1").lacks_room);
    agent_free(&agent);
}

static void test_what_does_not_fit_is_not_started(void **state)
{
    (void)state;
    make_ready(500);
    struct proto_assignment both[] = {assignment("a/1", 10), assignment("b/1", 20)};
    assign(20, both, 2, SECOND);
    reckoned("b/1", 401, 0, SECOND);
    assert_int_equal(count_of(AGENT_START), 0);
    struct proto_engine_report said = said_of("b/1");
    assert_int_equal(said.state, PROTO_ENGINE_FAILED);
    assert_true(said.lacks_room);
    assert_int_equal(said.needs_bytes, 401 * MIB);
    assert_string_equal((const char *)said.reason.data,
                        "needs 401 MiB, but n1 has 900 MiB for replicas, and others take 500 MiB");
    tick(SECOND + 249999);
    assert_int_equal(actions.count, 0);
    tick(SECOND + 250000); /* it looks again, and says the same meanwhile */
    assert_int_equal(count_of(AGENT_RECKON), 1);
    assert_int_equal(said_of("b/1").state, PROTO_ENGINE_FAILED);
    reckoned("b/1", 400, 0, 2 * SECOND);
    assert_int_equal(count_of(AGENT_START), 1);
    assert_false(said_of("b/1").lacks_room);
    agent_free(&agent);
}

static void test_it_waits_for_memory_that_others_give_back(void **state)
{
    (void)state;
    make_ready(500);
    struct proto_assignment other = assignment("b/1", 20);
    assign(20, &other, 1, SECOND);
    assert_int_equal(count_of(AGENT_STOP), 1);
    reckoned("b/1", 500, 0, SECOND);
    assert_int_equal(count_of(AGENT_START), 0);
    assert_int_not_equal(said_of("b/1").state, PROTO_ENGINE_FAILED);
    tick(SECOND + 100000);
    assert_int_equal(actions.count, 0); /* it is known what it takes */
    actions.count = 0;
    agent_exited(&agent, 100, 0, 0, 2 * SECOND, &actions);
    assert_int_equal(count_of(AGENT_START), 1);
    agent_free(&agent);
}

static void test_shared_weights_are_split(void **state)
{
    (void)state;
    make();
    struct proto_assignment one = assignment("a/1", 10);
    agent.config.machine_nodes = 2;
    assign(10, &one, 1, 0);
    reckoned("a/1", 400, 1000, 0);
    assert_int_equal(count_of(AGENT_START), 1);
    assert_int_equal(said_of("a/1").needs_bytes, 1400 * MIB);
    assert_int_equal(said_of("a/1").shared_bytes, 1000 * MIB);
    agent_free(&agent);
}

static void test_missing_files_are_named(void **state)
{
    (void)state;
    make();
    struct proto_assignment one = assignment("a/1", 10);
    assign(10, &one, 1, 0);
    actions.count = 0;
    agent_reckoned(&agent, engine_of("a/1"), NULL, "/models/m.gguf: no such file", 0, &actions);
    assert_int_equal(actions.count, 0);
    assert_int_equal(said_of("a/1").state, PROTO_ENGINE_FAILED);
    assert_string_equal((const char *)said_of("a/1").reason.data, "/models/m.gguf: no such file");
    one.epoch = 11; /* placed again: what was is not news of this life */
    assign(11, &one, 1, 100000);
    assert_int_equal(count_of(AGENT_RECKON), 1);
    assert_int_equal(said_of("a/1").state, PROTO_ENGINE_STARTING);
    assert_int_equal(said_of("a/1").reason.length, 0);
    agent_free(&agent);
}

static void test_what_was_ready_starts_again_at_once(void **state)
{
    (void)state;
    make_ready(100);
    actions.count = 0;
    agent_exited(&agent, 100, 1, 0, 4 * SECOND, &actions);
    tick(5 * SECOND);
    assert_int_equal(count_of(AGENT_START), 1);
    agent_started(&agent, engine_of("a/1"), 101, 1000, 5 * SECOND, &actions);
    agent_exited(&agent, 101, 1, 0, 5 * SECOND, &actions); /* not ready this time: its files may have changed */
    tick(10 * SECOND);
    assert_int_equal(count_of(AGENT_START), 0);
    assert_int_equal(count_of(AGENT_RECKON), 1);
    agent_free(&agent);
}

static void test_an_answer_about_other_settings_is_dropped(void **state)
{
    (void)state;
    make();
    struct proto_assignment one = assignment("a/1", 10);
    assign(10, &one, 1, 0);
    one.epoch = 11;
    one.pool_tokens = 1 << 20;
    assign(11, &one, 1, 1);
    assert_int_equal(count_of(AGENT_RECKON), 0); /* one at a time */
    reckoned("a/1", 100, 0, 2);
    assert_int_equal(count_of(AGENT_START), 0);
    tick(3);
    assert_int_equal(count_of(AGENT_RECKON), 1);
    reckoned("a/1", 901, 0, 4);
    assert_true(said_of("a/1").lacks_room);
    assign(12, NULL, 0, 5);
    assert_int_equal(agent.engines_count, 0);
    agent_free(&agent);
}

static bool lives(int pid, uint64_t start_ticks)
{
    return pid == 100 && start_ticks == 1000;
}

static void test_the_next_agent_knows_the_needs(void **state)
{
    (void)state;
    make_ready(500);
    struct buf text;
    struct error error;
    buf_init(&text, 1 << 20);
    agent_save(&agent, &text);
    agent_free(&agent);
    make();
    assert_int_equal(agent_load(&agent, buf_bytes(&text), 0, lives, &error), STATUS_OK);
    report("a/1", PROTO_ENGINE_READY, 0);
    assert_int_equal(said_of("a/1").needs_bytes, 500 * MIB);
    struct proto_assignment both[] = {assignment("a/1", 10), assignment("b/1", 20)};
    assign(20, both, 2, SECOND);
    reckoned("b/1", 500, 0, SECOND);
    assert_true(said_of("b/1").lacks_room);
    buf_free(&text);
    agent_free(&agent);
}

static struct proto_assignment foreign(const char *replica, uint64_t epoch)
{
    static struct proto_argument arguments[] = {{BYTES_LITERAL("--a")}, {BYTES_LITERAL("{\"b\": 1}")}};
    struct proto_assignment one = assignment(replica, epoch);
    one.engine = BYTES_LITERAL("vllm");
    one.engine_args = arguments;
    one.engine_args_count = 2;
    one.shares_cache = true;
    one.stall_s = 90;
    one.ranks = 2;
    return one;
}

static void test_another_server_starts_unreckoned_and_loads_as_long_as_it_takes(void **state)
{
    (void)state;
    struct proto_assignment one = foreign("m/1", 5);
    make();
    assign(5, &one, 1, SECOND);
    assert_int_equal(count_of(AGENT_RECKON), 0);
    assert_int_equal(count_of(AGENT_START), 1);
    assert_false(agent_job_has_launcher(&engine_of("m/1")->running));
    agent_started(&agent, engine_of("m/1"), 100, 1, SECOND, &actions);
    uint64_t now_us = SECOND;
    for (; now_us <= (uint64_t)1201 * SECOND; now_us += SECOND) {
        report("m/1", PROTO_ENGINE_LOADING, now_us);
        tick(now_us);
        assert_int_equal(actions.count, 0);
    }
    assert_int_equal(said_of("m/1").loading_s, 1200);
    report("m/1", PROTO_ENGINE_FAILED, now_us);
    agent_exited(&agent, 100, 1, 0, now_us, &actions);
    tick(now_us + 29 * SECOND); /* time for people to see why */
    assert_int_equal(said_of("m/1").state, PROTO_ENGINE_FAILED);
    assert_int_equal(said_of("m/1").loading_s, 0);
    tick(now_us + 30 * SECOND);
    assert_int_equal(count_of(AGENT_START), 1);
    agent_lacks_kind(&agent, engine_of("m/1"), "not installed", now_us + 30 * SECOND);
    assert_true(said_of("m/1").lacks_room); /* so it moves */
    agent_free(&agent);
}

static void test_the_next_agent_adopts_another_server_with_its_arguments(void **state)
{
    (void)state;
    struct proto_assignment one = foreign("m/1", 5);
    struct buf text;
    struct error error;
    make();
    assign(5, &one, 1, SECOND);
    agent_started(&agent, engine_of("m/1"), 100, 1000, SECOND, &actions);
    buf_init(&text, 1 << 16);
    agent_save(&agent, &text);
    agent_free(&agent);
    make();
    assert_int_equal(agent_load(&agent, buf_bytes(&text), SECOND, lives, &error), STATUS_OK);
    assign(5, &one, 1, SECOND);
    assert_int_equal(count_of(AGENT_STOP) + count_of(AGENT_KILL) + count_of(AGENT_START), 0);
    one.engine_args_count = 1;
    assign(6, &one, 1, SECOND);
    assert_int_equal(count_of(AGENT_STOP), 1);
    buf_free(&text);
    agent_free(&agent);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_needs_are_told),
        cmocka_unit_test(test_what_does_not_fit_is_not_started),
        cmocka_unit_test(test_it_waits_for_memory_that_others_give_back),
        cmocka_unit_test(test_shared_weights_are_split),
        cmocka_unit_test(test_missing_files_are_named),
        cmocka_unit_test(test_what_was_ready_starts_again_at_once),
        cmocka_unit_test(test_an_answer_about_other_settings_is_dropped),
        cmocka_unit_test(test_the_next_agent_knows_the_needs),
        cmocka_unit_test(test_another_server_starts_unreckoned_and_loads_as_long_as_it_takes),
        cmocka_unit_test(test_the_next_agent_adopts_another_server_with_its_arguments),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
