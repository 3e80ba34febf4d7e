/* large_cluster: see large_cluster.h. */
#include "tests/unit/coordinator/large_cluster.h"

#include "base/check.h"
#include "base/crypto.h"
#include "base/format.h"
#include "base/mem.h"
#include "coordinator/state/fsm_table.h"

enum { ID_BYTES = PROTO_FILES_ID_BYTES / 2, ARENA_BYTES = 64 << 20 };

static const uint8_t secret[32] = {1};

static void note(const struct large_cluster *cluster, uint64_t *largest)
{
    const uint64_t spent = cluster->meter();
    *largest = MAX_OF(*largest, spent);
}

static struct buf *fresh_frame(struct large_cluster *cluster)
{
    buf_clear(&cluster->frame);
    return &cluster->frame;
}

enum status large_cluster_apply(struct large_cluster *cluster, enum proto_opcode opcode, const void *command)
{
    CHECK(proto_encode(fresh_frame(cluster), opcode, command, NULL) == STATUS_OK);
    fsm_apply(&cluster->fsm, cluster->fsm.index + 1, buf_bytes(&cluster->frame), &cluster->outcome);
    return cluster->outcome.status;
}

static void send_heartbeat(struct large_cluster *cluster, const struct proto_assign *assign)
{
    struct proto_engine_report engines[LARGE_GPUS];
    struct proto_device devices[LARGE_GPUS];
    struct proto_engine_kind kind = {.name = BYTES_LITERAL("vllm")};
    char endpoints[LARGE_GPUS][16], text[FSM_NAME_MAX + 1];
    uint8_t ids[LARGE_GPUS * LARGE_ADAPTERS][ID_BYTES];
    CHECK(assign->assignments_count <= LARGE_GPUS && assign->adapters_count <= COUNT_OF(ids));
    for (size_t i = 0; i < LARGE_GPUS; i++) {
        devices[i] = (struct proto_device){.kind = BYTES_LITERAL("H100"), .memory_bytes = 80ULL << 30};
    }
    for (size_t i = 0; i < assign->assignments_count; i++) {
        const struct proto_assignment *one = &assign->assignments[i];
        (void)format_into(endpoints[i], sizeof(endpoints[i]), "e%zu",
                          fsm_table_bound(&cluster->fsm.replicas, bytes_to_text(text, sizeof(text), one->replica)));
        engines[i] = (struct proto_engine_report){.replica = one->replica,
                                                  .epoch = one->epoch,
                                                  .incarnation = 1,
                                                  .state = PROTO_ENGINE_READY,
                                                  .endpoint = bytes_of_text(endpoints[i]),
                                                  .link = BYTES_LITERAL("node:7000"),
                                                  .devices = one->devices};
    }
    for (size_t i = 0; i < assign->adapters_count; i++) {
        proto_files_id(assign->adapters[i].files, text);
        CHECK(crypto_unhex(ids[i], ID_BYTES, text) == STATUS_OK);
    }
    const struct proto_heartbeat heartbeat = {.node = assign->node,
                                              .incarnation = 1,
                                              .sequence = cluster->now_us,
                                              .host = assign->node,
                                              .inventory = {.cores = 64,
                                                            .memory_bytes = 1ULL << 40,
                                                            .models_free_bytes = 1ULL << 40,
                                                            .devices = devices,
                                                            .devices_count = LARGE_GPUS,
                                                            .kinds = &kind,
                                                            .kinds_count = 1},
                                              .assign_index = assign->index,
                                              .level = cluster->fsm.level,
                                              .engines_key = bytes_of(secret, sizeof(secret)),
                                              .engines = engines,
                                              .engines_count = assign->assignments_count,
                                              .adapters = bytes_of(ids, assign->adapters_count * ID_BYTES)};
    control_heartbeat(&cluster->control, &heartbeat, "", cluster->now_us);
}

void large_cluster_hear_agents(struct large_cluster *cluster)
{
    uint64_t spent = 0;
    cluster->now_us += 100000;
    for (size_t i = 0; i < cluster->nodes; i++) {
        char name[32];
        struct arena arena;
        struct proto_message message;
        (void)format_into(name, sizeof(name), "node-%zu", i);
        arena_init(&arena, ARENA_BYTES);
        (void)cluster->meter();
        CHECK(answer_assign(&cluster->fsm, NULL, name, fresh_frame(cluster), NULL) == STATUS_OK);
        spent += cluster->meter();
        CHECK(proto_decode(buf_bytes(&cluster->frame), &arena, &message, NULL) == STATUS_OK);
        send_heartbeat(cluster, &message.any.assign);
        arena_free(&arena);
    }
    cluster->costs.assignments = MAX_OF(cluster->costs.assignments, spent);
}

void large_cluster_settle(struct large_cluster *cluster)
{
    for (size_t count = 1; count > 0;) {
        (void)cluster->meter();
        control_step(&cluster->control, &cluster->fsm, cluster->now_us, &cluster->commands);
        note(cluster, &cluster->costs.step);
        for (count = 0; count < cluster->commands.count; count++) {
            struct control_command *command = &cluster->commands.list[count];
            if (command->opcode == PROTO_CMD_PLACE) {
                command->any.cmd_place.secret = bytes_of(secret, sizeof(secret));
            }
            CHECK(large_cluster_apply(cluster, command->opcode, &command->any) == STATUS_OK);
        }
        note(cluster, &cluster->costs.apply);
        control_commands_free(&cluster->commands);
    }
}

static void add_model(struct large_cluster *cluster, size_t number)
{
    char name[32], base[32], path[160], files[256];
    (void)format_into(name, sizeof(name), "m%zu", number);
    (void)format_into(base, sizeof(base), "m%zu", number % cluster->models);
    (void)format_into(path, sizeof(path), "/srv/hub/models--owner--%s/snapshots/%040zx", name, number);
    (void)format_into(files, sizeof(files),
                      "file %064zx 1000 adapter_config.json\nfile %064zx 1000 adapter_model.safetensors\n", number,
                      number);
    struct proto_cmd_model_put put = {
        .model = {.name = bytes_of_text(name), .path = bytes_of_text(path), .files = bytes_of_text(files)}};
    struct proto_argument lora = {BYTES_LITERAL("--enable-lora")};
    if (number < cluster->models) {
        put.model.replicas = LARGE_REPLICAS;
        put.model.engine = BYTES_LITERAL("vllm");
        put.model.engine_args = &lora;
        put.model.engine_args_count = 1;
    } else {
        put.model.base = bytes_of_text(base);
    }
    CHECK(large_cluster_apply(cluster, PROTO_CMD_MODEL_PUT, &put) == STATUS_OK);
}

struct large_cluster *large_cluster_new(size_t models, unsigned level, uint64_t (*meter)(void))
{
    struct large_cluster *cluster = mem_new(struct large_cluster);
    const struct bytes api_key = BYTES_LITERAL("sk-1");
    uint8_t hash[CRYPTO_HASH_BYTES];
    CHECK(crypto_init() == STATUS_OK);
    crypto_blake2b(hash, (struct bytes){0}, &api_key, 1);
    cluster->models = models;
    cluster->nodes = models * LARGE_REPLICAS / LARGE_GPUS;
    cluster->meter = meter;
    buf_init(&cluster->frame, FSM_SNAPSHOT_BYTES_MAX);
    fsm_init(&cluster->fsm);
    cluster->fsm.level = level;
    control_init(&cluster->control, &(struct health_config){.suspect_after_us = 1000000, .down_after_us = 3000000});
    control_lead(&cluster->control, true, 1);
    const struct proto_cmd_tenant_put tenant = {
        .tenant = {.name = BYTES_LITERAL("t"), .secret = bytes_of(secret, sizeof(secret))}};
    const struct proto_cmd_key_put key = {.key = {.tenant = tenant.tenant.name, .hash = bytes_of(hash, sizeof(hash))}};
    CHECK(large_cluster_apply(cluster, PROTO_CMD_TENANT_PUT, &tenant) == STATUS_OK);
    CHECK(large_cluster_apply(cluster, PROTO_CMD_KEY_PUT, &key) == STATUS_OK);
    large_cluster_hear_agents(cluster);
    large_cluster_settle(cluster);
    for (size_t i = 0; i < models * (1 + LARGE_ADAPTERS); i++) {
        add_model(cluster, i);
    }
    large_cluster_settle(cluster);
    large_cluster_hear_agents(cluster);
    large_cluster_settle(cluster);
    return cluster;
}

void large_cluster_free(struct large_cluster *cluster)
{
    control_free(&cluster->control);
    fsm_free(&cluster->fsm);
    buf_free(&cluster->frame);
    mem_free(cluster);
}

static void check_snapshot(struct large_cluster *cluster)
{
    struct fsm copy;
    uint8_t hashes[2][32];
    fsm_init(&copy);
    CHECK(fsm_snapshot(&cluster->fsm, fresh_frame(cluster), NULL) == STATUS_OK);
    CHECK(fsm_restore(&copy, buf_bytes(&cluster->frame), NULL) == STATUS_OK);
    fsm_hash(&cluster->fsm, hashes[0]);
    fsm_hash(&copy, hashes[1]);
    CHECK(crypto_equal(hashes[0], hashes[1], sizeof(hashes[0])));
    fsm_free(&copy);
}

void large_cluster_check(struct large_cluster *cluster)
{
    struct arena arena;
    struct proto_message message;
    const struct proto_status *status = &message.any.status;
    size_t ready = 0;
    check_snapshot(cluster);
    arena_init(&arena, ARENA_BYTES);
    (void)cluster->meter();
    CHECK(answer_status(&cluster->fsm, &cluster->control, &(struct answer_leader){.name = "c1"}, 1, cluster->now_us,
                        fresh_frame(cluster), NULL) == STATUS_OK);
    note(cluster, &cluster->costs.status);
    CHECK(proto_decode(buf_bytes(&cluster->frame), &arena, &message, NULL) == STATUS_OK);
    for (size_t i = 0; i < status->rows_count; i++) {
        ready += bytes_is(status->rows[i].state, "ready");
    }
    CHECK(status->is_settled && ready == cluster->models * LARGE_REPLICAS);
    CHECK(status->adapters_count == cluster->models * LARGE_ADAPTERS);
    for (size_t i = 0; i < status->adapters_count; i++) {
        CHECK(status->adapters[i].nodes > 0 && status->adapters[i].nodes_ready == status->adapters[i].nodes);
    }
    arena_free(&arena);
}

struct bytes large_cluster_view(struct large_cluster *cluster)
{
    CHECK(fsm_view(&cluster->fsm, fresh_frame(cluster), NULL) == STATUS_OK);
    return buf_bytes(&cluster->frame);
}
