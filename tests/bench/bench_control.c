/* bench_control [NODES [MODELS [REPLICAS]]]: how long the leader's control loop holds its thread, which also sends raft's
 * heartbeats: while a whole fleet is placed, a tenth of whose models fit nowhere; while the agents say that all engines are
 * ready, and what they take; and when nothing is left to do. One line each, in processor time: others may be busy here. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/control/control.h"
#include "proto/levels.h"

static uint64_t cpu_us(void)
{
    struct timespec used;
    CHECK(clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used) == 0);
    return (uint64_t)used.tv_sec * 1000000 + (uint64_t)used.tv_nsec / 1000;
}

static void apply(struct fsm *fsm, enum proto_opcode opcode, const void *message)
{
    struct buf frame;
    struct error error;
    struct fsm_outcome outcome = {0};
    buf_init(&frame, 1 << 20);
    CHECK(proto_encode(&frame, opcode, message, &error) == STATUS_OK);
    fsm_apply(fsm, fsm->index + 1, buf_bytes(&frame), &outcome);
    if (outcome.status != STATUS_OK) {
        printf("refused: %s\n", outcome.detail);
        exit(1);
    }
    buf_free(&frame);
}

static void add_nodes(struct fsm *fsm, struct control *control, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        char name[32];
        snprintf(name, sizeof(name), "node-%04u", i);
        const struct proto_heartbeat heartbeat = {
            .node = bytes_of_text(name),
            .incarnation = 1,
            .sequence = 1,
            .host = bytes_of_text(name),
            .inventory = {.cores = 64, .memory_bytes = 512ull << 30, .models_free_bytes = 1ull << 40}};
        control_heartbeat(control, &heartbeat, "key", 1);
        const struct proto_cmd_node node = {.node = {.name = bytes_of_text(name),
                                                     .state = PROTO_NODE_UP,
                                                     .host = bytes_of_text(name),
                                                     .key = BYTES_LITERAL("key"),
                                                     .cores = 64,
                                                     .memory_bytes = 512ull << 30,
                                                     .incarnation = 1}};
        apply(fsm, PROTO_CMD_NODE, &node);
    }
}

static void add_models(struct fsm *fsm, unsigned count, unsigned replicas)
{
    for (unsigned i = 0; i < count; i++) {
        char name[32], files[128];
        snprintf(name, sizeof(name), "model-%03u", i);
        snprintf(files, sizeof(files), "file %064x 1000 model.gguf\n", i);
        const struct proto_cmd_model_put model = {.model = {.name = bytes_of_text(name),
                                                            .path = BYTES_LITERAL("/srv/model"),
                                                            .replicas = replicas,
                                                            .files = bytes_of_text(files),
                                                            .memory_bytes = (i % 10 == 9 ? 1000ull : 40ull) << 30}};
        apply(fsm, PROTO_CMD_MODEL_PUT, &model);
    }
}

/* The node runs what it was assigned, and its engines took a little more than was thought. */
static void report(struct control *control, const struct fsm *fsm, const struct fsm_node *node, uint64_t sequence)
{
    struct proto_engine_report engines[64];
    struct proto_heartbeat heartbeat = {.node = bytes_of_text(node->name),
                                        .incarnation = 1,
                                        .sequence = sequence,
                                        .host = bytes_of_text(node->host),
                                        .inventory = {.cores = node->cores, .memory_bytes = node->memory_bytes},
                                        .assign_index = fsm->placement_index,
                                        .engines = engines};
    for (size_t i = 0; i < fsm->replicas.count && heartbeat.engines_count < COUNT_OF(engines); i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (fsm_replica_is_on(replica, node->name)) {
            engines[heartbeat.engines_count++] = (struct proto_engine_report){.replica = bytes_of_text(replica->name),
                                                                              .epoch = replica->epoch,
                                                                              .incarnation = 7,
                                                                              .state = PROTO_ENGINE_READY,
                                                                              .endpoint = BYTES_LITERAL("tcp://h:1"),
                                                                              .needs_bytes = 44ull << 30,
                                                                              .shared_bytes = 30ull << 30};
        }
    }
    control_heartbeat(control, &heartbeat, node->key, 2);
}

/* Steps until there is nothing to do. */
static void settle(struct control *control, struct fsm *fsm, const char *what)
{
    static struct control_commands commands;
    uint64_t longest_us = 0, steps = 0;
    do {
        const uint64_t begin_us = cpu_us();
        control_step(control, fsm, 2, &commands);
        longest_us = MAX_OF(longest_us, cpu_us() - begin_us);
        for (size_t i = 0; i < commands.count; i++) {
            apply(fsm, commands.list[i].opcode, &commands.list[i].any);
        }
        control_commands_free(&commands);
        steps++;
    } while (commands.count > 0 || !control_is_settled(control, fsm));
    printf("%s: %llu steps, the longest %.2f ms\n", what, (unsigned long long)steps, (double)longest_us / 1e3);
}

int main(int argc, char **argv)
{
    static struct control_commands commands;
    const unsigned nodes = argc > 1 ? (unsigned)strtoul(argv[1], NULL, 10) : 1000,
                   models = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : 200,
                   replicas = argc > 3 ? (unsigned)strtoul(argv[3], NULL, 10) : 5;
    const struct health_config health = {.suspect_after_us = 1000000, .down_after_us = 3000000};
    struct fsm fsm;
    struct control control;
    fsm_init(&fsm);
    fsm.level = PROTO_LEVEL;
    control_init(&control, &health);
    control_lead(&control, true, 1);
    add_nodes(&fsm, &control, nodes);
    add_models(&fsm, models, replicas);
    settle(&control, &fsm, "placing");
    for (size_t i = 0; i < fsm.nodes.count; i++) {
        report(&control, &fsm, FSM_AT(fsm.nodes, fsm_node, i), 2);
    }
    settle(&control, &fsm, "getting ready");
    const uint64_t begin_us = cpu_us();
    for (unsigned i = 0; i < 20; i++) {
        control_step(&control, &fsm, 3, &commands);
        CHECK(commands.count == 0);
        control_commands_free(&commands);
    }
    printf("steady: %.2f ms\n", (double)(cpu_us() - begin_us) / 20e3);
    control_free(&control);
    fsm_free(&fsm);
    return 0;
}
