/* bench_view [NODES [MODELS [REPLICAS [KEYS]]]]: how long a new view holds the router's loop, which also carries its
 * streams: the first one, and one in which a single key is new; and what it takes to look a key up. One line each. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "router/fleet/view.h"
#include "router/router.h"

enum { ROUNDS = 20, LOOKUPS = 100000, TENANTS = 1000 };

struct sizes {
    unsigned nodes, models, replicas, keys;
};

static struct bytes name_of(struct arena *arena, const char *kind, unsigned number)
{
    char *text = arena_alloc(arena, 32);
    CHECK(text != NULL);
    snprintf(text, 32, "%s-%04u", kind, number);
    return bytes_of_text(text);
}

static struct bytes hash_of(struct arena *arena, unsigned number)
{
    uint8_t *hash = arena_alloc(arena, CRYPTO_HASH_BYTES);
    const struct bytes part = bytes_of(&number, sizeof(number));
    CHECK(hash != NULL);
    crypto_blake2b(hash, bytes_of(NULL, 0), &part, 1);
    return bytes_of(hash, CRYPTO_HASH_BYTES);
}

/* Keys are numbered from `first_key` on. */
static void write_view(const struct sizes *sizes, uint64_t index, unsigned first_key, struct buf *out)
{
    CHECK(sizes->models > 0);
    struct arena arena;
    struct error error;
    uint8_t public_key[CURVE_KEY_BYTES] = {1};
    char key[CURVE_TEXT_BYTES];
    crypto_z85_encode(key, public_key);
    arena_init(&arena, 64 << 20);
    struct proto_view view = {.incarnation = 1,
                              .index = index,
                              .nodes = mem_new_array(struct proto_view_node, sizes->nodes),
                              .nodes_count = sizes->nodes,
                              .models = mem_new_array(struct proto_view_model, sizes->models),
                              .models_count = sizes->models,
                              .replicas = mem_new_array(struct proto_view_replica, sizes->replicas),
                              .replicas_count = sizes->replicas,
                              .tenants = mem_new_array(struct proto_view_tenant, TENANTS),
                              .tenants_count = TENANTS,
                              .keys = mem_new_array(struct proto_view_key, sizes->keys),
                              .keys_count = sizes->keys};
    for (unsigned i = 0; i < sizes->nodes; i++)
        view.nodes[i] = (struct proto_view_node){.name = name_of(&arena, "node", i),
                                                 .host = BYTES_LITERAL("10.0.0.1"),
                                                 .key = bytes_of_text(key),
                                                 .cores = 64};
    for (unsigned i = 0; i < sizes->models; i++)
        view.models[i] = (struct proto_view_model){
            .name = name_of(&arena, "model", i), .path = BYTES_LITERAL("/srv/models/it"), .replicas = 5};
    struct proto_view_stage *stages = mem_new_array(struct proto_view_stage, sizes->replicas);
    for (unsigned i = 0; i < sizes->replicas; i++) {
        stages[i] = (struct proto_view_stage){.node = view.nodes[i % sizes->nodes].name,
                                              .link = BYTES_LITERAL("10.0.0.1:7000")};
        view.replicas[i] = (struct proto_view_replica){.name = name_of(&arena, "replica", i),
                                                       .model = view.models[i % sizes->models].name,
                                                       .node = stages[i].node,
                                                       .epoch = i + 1,
                                                       .state = PROTO_REPLICA_READY,
                                                       .endpoint = BYTES_LITERAL("tcp://10.0.0.1:7001"),
                                                       .key = bytes_of_text(key),
                                                       .secret = hash_of(&arena, i),
                                                       .stages = &stages[i],
                                                       .stages_count = 1};
    }
    for (unsigned i = 0; i < TENANTS; i++)
        view.tenants[i] =
            (struct proto_view_tenant){.name = name_of(&arena, "tenant", i), .secret = hash_of(&arena, i)};
    for (unsigned i = 0; i < sizes->keys; i++)
        view.keys[i] = (struct proto_view_key){.hash = hash_of(&arena, first_key + i),
                                               .tenant = view.tenants[i % TENANTS].name,
                                               .label = BYTES_LITERAL("somebody's"),
                                               .id = BYTES_LITERAL("0123456789ab")};
    buf_clear(out);
    CHECK(proto_encode(out, PROTO_VIEW, &view, &error) == STATUS_OK);
    mem_free(stages);
    mem_free(view.nodes);
    mem_free(view.models);
    mem_free(view.replicas);
    mem_free(view.tenants);
    mem_free(view.keys);
    arena_free(&arena);
}

/* Of this thread, so that a busy machine changes little. */
static double cpu_ms(void)
{
    struct timespec now;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now) == 0);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

static double take_view(struct router *router, const struct buf *frame, struct router_actions *actions)
{
    struct router_event event = {.kind = ROUTER_VIEW, .now_us = 1, .frame = buf_bytes(frame)};
    const double begin_ms = cpu_ms();
    router_step(router, &event, actions);
    const double ms = cpu_ms() - begin_ms;
    router_actions_clear(actions);
    return ms;
}

static void look_up(const struct buf *frame)
{
    struct view view;
    struct view_caller caller;
    struct error error;
    uint8_t hash[CRYPTO_HASH_BYTES];
    view_init(&view);
    CHECK(view_offer(&view, buf_bytes(frame), &error) == STATUS_OK);
    const double begin_ms = cpu_ms();
    for (unsigned i = 0; i < LOOKUPS; i++) {
        const unsigned number = 1 + i % (unsigned)view.now.keys_count; /* the last one is nobody's */
        const struct bytes part = bytes_of(&number, sizeof(number));
        crypto_blake2b(hash, bytes_of(NULL, 0), &part, 1);
        (void)view_caller_by_hash(&view, hash, 0, &caller);
    }
    printf("a key: %.2f us, its hash included\n", (cpu_ms() - begin_ms) * 1e3 / LOOKUPS);
    view_free(&view);
}

int main(int argc, char **argv)
{
    unsigned values[] = {1000, 200, 3000, 8000};
    for (int i = 1; i < argc && i <= (int)COUNT_OF(values); i++)
        values[i - 1] = (unsigned)MAX_OF(strtoul(argv[i], NULL, 10), 1UL);
    const struct sizes sizes = {.nodes = values[0], .models = values[1], .replicas = values[2], .keys = values[3]};
    CHECK(crypto_init() == STATUS_OK);
    log_set_level(LOG_ERROR);
    struct metrics *metrics = metrics_new();
    const struct router_config config = {.name = "r1", .version = "", .incarnation = 1, .metrics = metrics};
    struct router *router = router_new(&config);
    struct router_actions actions;
    struct buf frame;
    router_actions_init(&actions);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    write_view(&sizes, 1, 0, &frame);
    printf("%.0f KB: the first view: %.2f ms\n", (double)frame.length / 1e3, take_view(router, &frame, &actions));
    double sum_ms = 0, longest_ms = 0;
    for (unsigned i = 0; i < ROUNDS; i++) {
        write_view(&sizes, i + 2, i + 1, &frame);
        const double ms = take_view(router, &frame, &actions);
        sum_ms += ms;
        longest_ms = MAX_OF(longest_ms, ms);
    }
    printf("another: %.2f ms, the longest of %d %.2f ms\n", sum_ms / ROUNDS, ROUNDS, longest_ms);
    look_up(&frame);
    buf_free(&frame);
    router_actions_free(&actions);
    router_free(router);
    metrics_free(metrics);
    return 0;
}
