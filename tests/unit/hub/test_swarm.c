/* Promises of files between nodes, with real connections on loopback and the coordinators' own choice of who gives: all bytes
 * come, in order; a giver that stops is replaced and costs only the rest; one that gives other bytes is not asked again; few
 * take at a time, and all get there; without givers it is said at once. */
#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "coordinator/givers.h"
#include "hub/supply.h"
#include "hub/swarm/give.h"
#include "hub/swarm/take.h"
#include "hub/swarm/wire.h"
#include "net/loop.h"

/* More than a taker asks for at once: a giver that stops at its first part has not given it all. */
enum { BYTES = SWARM_ASKS_MAX * SWARM_PART_BYTES + 700001 };
enum { GIVERS = 2, TAKERS = 5, TICK_MS = 5, SHARDS = 2, SHARD_BYTES = 40 << 20 };

#define LIST "00112233445566778899aabbccddeeff"

static uint8_t data[BYTES], list[SWARM_ID_BYTES];
static char good[64], bad[64], shard[64], taken_shards[64];

/* ---- the cluster: a leader on a loop of its own, and nodes that give ---------------------------------------------- */

struct node {
    struct swarm_giver *giver; /* NULL: it is gone */
    const char *path;
    char name[8], link[64];
    struct swarm_giver_told told;
};

static struct {
    struct loop loop;
    struct loop_timer timer;
    struct loop_wake end;
    pthread_t thread;
    pthread_mutex_t lock; /* of the nodes */
    struct node nodes[GIVERS];
    struct givers givers;
    struct swarm *swarm;
    atomic_bool is_router; /* whoever asks */
    unsigned most;         /* takers at one node */
    atomic_uint opens;     /* of shards */
    atomic_uint fails_at;  /* that one fails */
    atomic_int nice;       /* of the last thread that opened one */
} cluster;

static int open_file(void *context, const uint8_t id[SWARM_ID_BYTES], const char *name, uint64_t *bytes)
{
    const struct node *node = context;
    if (strncmp(name, "shard", 5) == 0) {
        *bytes = SHARD_BYTES;
        cluster.nice = getpriority(PRIO_PROCESS, 0);
        return ++cluster.opens == cluster.fails_at ? -1 : open(shard, O_RDONLY | O_CLOEXEC);
    }
    *bytes = BYTES;
    return memcmp(id, list, sizeof(list)) == 0 && strcmp(name, "model.gguf") == 0
               ? open(node->path, O_RDONLY | O_CLOEXEC)
               : -1;
}

static void report(struct node *node, uint64_t now_us)
{
    swarm_giver_tell(node->giver, &node->told);
    snprintf(node->link, sizeof(node->link), "127.0.0.1:%u", node->told.port);
    cluster.most = MAX_OF(cluster.most, SWARM_TAKERS_MAX - node->told.places);
    const struct proto_heartbeat heartbeat = {
        .node = bytes_of_text(node->name),
        .inventory = {.models = bytes_of(list, sizeof(list))},
        .giver = {.link = bytes_of_text(node->link),
                  .token = bytes_of(node->told.token, sizeof(node->told.token)),
                  .places = node->told.places,
                  .handshakes = true},
    };
    givers_heard(&cluster.givers, &heartbeat, now_us);
}

static void tick(struct loop_timer *timer)
{
    const uint64_t now_us = loop_now_us(&cluster.loop);
    struct buf frame;
    (void)timer;
    pthread_mutex_lock(&cluster.lock);
    for (size_t i = 0; i < GIVERS; i++) {
        if (cluster.nodes[i].giver != NULL) {
            report(&cluster.nodes[i], now_us);
        }
    }
    pthread_mutex_unlock(&cluster.lock);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    while (swarm_ask(cluster.swarm, now_us, &frame)) {
        struct arena arena;
        struct proto_message message;
        arena_init(&arena, 1 << 20);
        CHECK(proto_decode(buf_bytes(&frame), &arena, &message, NULL) == STATUS_OK);
        const struct proto_giver giver = givers_answer(&cluster.givers, atomic_load(&cluster.is_router) ? NULL : "n9",
                                                       &message.any.giver_ask, now_us);
        swarm_told(cluster.swarm, &giver);
        arena_free(&arena);
    }
    buf_free(&frame);
}

static void on_end(struct loop_wake *wake)
{
    (void)wake;
    loop_stop(&cluster.loop);
}

static void *lead(void *context)
{
    (void)context;
    loop_run(&cluster.loop);
    return NULL;
}

static void open_cluster(const char *first, const char *second, uint64_t bytes_per_s)
{
    const char *const paths[GIVERS] = {first, second};
    memset(&cluster, 0, sizeof(cluster));
    cluster.swarm = swarm_new(false);
    assert_int_equal(pthread_mutex_init(&cluster.lock, NULL), 0);
    for (size_t i = 0; i < GIVERS; i++) {
        struct node *node = &cluster.nodes[i];
        const struct swarm_giver_config config = {
            .host = "127.0.0.1", .bytes_per_s = bytes_per_s, .context = node, .open = open_file};
        snprintf(node->name, sizeof(node->name), "n%zu", i + 1);
        node->path = paths[i];
        if (paths[i] != NULL) {
            assert_int_equal(swarm_giver_open(&config, &node->giver, NULL), STATUS_OK);
        }
    }
    assert_int_equal(loop_init(&cluster.loop, NULL), STATUS_OK);
    loop_timer_init(&cluster.loop, &cluster.timer, NULL, tick);
    loop_timer_start(&cluster.timer, 0, TICK_MS);
    loop_wake_init(&cluster.loop, &cluster.end, NULL, on_end);
    assert_int_equal(pthread_create(&cluster.thread, NULL, lead, NULL), 0);
}

static void close_node(struct node *node)
{
    pthread_mutex_lock(&cluster.lock);
    struct swarm_giver *giver = node->giver;
    node->giver = NULL;
    pthread_mutex_unlock(&cluster.lock);
    swarm_giver_close(giver);
}

static void close_cluster(void)
{
    loop_wake_send(&cluster.end);
    assert_int_equal(pthread_join(cluster.thread, NULL), 0);
    loop_timer_close(&cluster.timer);
    loop_wake_close(&cluster.end);
    loop_close(&cluster.loop);
    for (size_t i = 0; i < GIVERS; i++) {
        close_node(&cluster.nodes[i]);
    }
    givers_free(&cluster.givers);
    swarm_free(cluster.swarm);
    pthread_mutex_destroy(&cluster.lock);
}

/* ---- who takes ---------------------------------------------------------------------------------------------------- */

struct taken {
    uint8_t *bytes;
    uint64_t at;
    uint64_t stop_at; /* the node that gives ends when so much is there; 0: it lives */
    char from[8];     /* who gives */
    unsigned givers;
    atomic_bool cancelled;
};

static bool is_cancelled(void *context)
{
    return atomic_load(&((struct taken *)context)->cancelled);
}

static void from(void *context, const char *node)
{
    struct taken *taken = context;
    snprintf(taken->from, sizeof(taken->from), "%s", node);
    taken->givers++;
}

static bool take(void *context, struct bytes part)
{
    struct taken *taken = context;
    CHECK(taken->at + part.length <= BYTES);
    memcpy(taken->bytes + taken->at, part.data, part.length);
    taken->at += part.length;
    if (taken->stop_at != 0 && taken->at >= taken->stop_at) {
        taken->stop_at = 0;
        close_node(&cluster.nodes[taken->from[1] - '1']);
    }
    return true;
}

static struct swarm_take *new_take(struct taken *taken)
{
    const struct swarm_take_config config = {
        .swarm = cluster.swarm, .files = LIST, .context = taken, .cancelled = is_cancelled, .from = from};
    taken->bytes = taken->bytes != NULL ? taken->bytes : mem_alloc(BYTES);
    return swarm_take_new(&config);
}

static enum status read_all(const struct swarm_take *from_them, struct taken *taken, const char *name)
{
    const struct hub_stream *stream = swarm_take_stream(from_them);
    struct error error;
    return stream->read(stream->context, name, taken->at, BYTES, (struct hub_taker){.context = taken, .take = take},
                        &error);
}

static void test_a_file_comes_whole_and_goes_on_where_it_was(void **state)
{
    (void)state;
    open_cluster(good, NULL, UINT64_C(1) << 30);
    struct taken taken = {0};
    struct swarm_take *them = new_take(&taken);
    assert_int_equal(read_all(them, &taken, "model.gguf"), STATUS_OK);
    assert_true(taken.at == BYTES && memcmp(taken.bytes, data, BYTES) == 0);
    memset(taken.bytes + 1234567, 0, BYTES - 1234567);
    taken.at = 1234567;
    assert_int_equal(read_all(them, &taken, "model.gguf"), STATUS_OK);
    assert_true(taken.at == BYTES && memcmp(taken.bytes, data, BYTES) == 0);
    assert_int_equal(taken.givers, 1);
    swarm_take_free(them);
    mem_free(taken.bytes);
    close_cluster();
}

static void test_a_giver_that_stops_is_replaced(void **state)
{
    (void)state;
    open_cluster(good, good, UINT64_C(1) << 30);
    struct taken taken = {.stop_at = 1};
    struct swarm_take *them = new_take(&taken);
    assert_int_equal(read_all(them, &taken, "model.gguf"), STATUS_OK);
    assert_true(taken.at == BYTES && memcmp(taken.bytes, data, BYTES) == 0);
    assert_int_equal(taken.givers, 2);
    swarm_take_free(them);
    mem_free(taken.bytes);
    close_cluster();
}

static void test_who_gave_other_bytes_is_not_asked_again(void **state)
{
    (void)state;
    open_cluster(bad, good, UINT64_C(1) << 30);
    struct taken taken = {0};
    struct swarm_take *them = new_take(&taken);
    const struct hub_stream *stream = swarm_take_stream(them);
    unsigned reads = 0;
    do { /* either may come first */
        taken.at = 0;
        assert_int_equal(read_all(them, &taken, "model.gguf"), STATUS_OK);
        reads++;
        if (strcmp(taken.from, "n1") == 0) {
            assert_memory_not_equal(taken.bytes, data, BYTES);
        }
        stream->spoilt(stream->context, "model.gguf");
    } while (reads < GIVERS);
    assert_int_equal(taken.givers, GIVERS);
    taken.at = 0;
    assert_int_equal(read_all(them, &taken, "model.gguf"), STATUS_NOT_FOUND);
    swarm_take_free(them);
    mem_free(taken.bytes);
    close_cluster();
}

static void test_what_nobody_has_is_said_and_waiting_ends(void **state)
{
    (void)state;
    open_cluster(good, NULL, 1);
    struct taken taken = {0};
    struct swarm_take *them = new_take(&taken);
    assert_int_equal(read_all(them, &taken, "other.gguf"), STATUS_NOT_FOUND);
    swarm_take_free(them);
    them = new_take(&taken);
    atomic_store(&taken.cancelled, true);
    assert_int_equal(read_all(them, &taken, "model.gguf"), STATUS_CANCELLED);
    swarm_take_free(them);
    mem_free(taken.bytes);
    close_cluster();
}

static void test_a_router_is_served_while_nodes_have_all_slots(void **state)
{
    (void)state;
    struct taken taken[SWARM_TAKERS_MAX + 1] = {0};
    struct swarm_take *takes[COUNT_OF(taken)];
    open_cluster(good, NULL, UINT64_C(1) << 30);
    for (size_t i = 0; i < COUNT_OF(taken); i++) { /* each stays connected */
        atomic_store(&cluster.is_router, i == SWARM_TAKERS_MAX);
        takes[i] = new_take(&taken[i]);
        assert_int_equal(read_all(takes[i], &taken[i], "model.gguf"), STATUS_OK);
        assert_int_equal(taken[i].givers, 1); /* it was never turned away */
    }
    for (size_t i = 0; i < COUNT_OF(taken); i++) {
        swarm_take_free(takes[i]);
        mem_free(taken[i].bytes);
    }
    close_cluster();
}

static void *take_one(void *context)
{
    struct taken *taken = context;
    struct swarm_take *them = new_take(taken);
    CHECK(read_all(them, taken, "model.gguf") == STATUS_OK);
    swarm_take_free(them);
    return NULL;
}

static void test_few_take_at_a_time_and_all_get_there(void **state)
{
    (void)state;
    pthread_t threads[TAKERS];
    struct taken taken[TAKERS] = {{0}};
    open_cluster(good, NULL, 64 << 20);
    for (size_t i = 0; i < TAKERS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, take_one, &taken[i]), 0);
    }
    for (size_t i = 0; i < TAKERS; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
        assert_true(taken[i].at == BYTES && memcmp(taken[i].bytes, data, BYTES) == 0);
        mem_free(taken[i].bytes);
    }
    close_cluster();
    assert_in_range(cluster.most, 1, SWARM_TAKERS_MAX);
}

static unsigned free_slots(void)
{
    struct swarm_giver_told told;
    swarm_giver_tell(cluster.nodes[0].giver, &told);
    return told.places;
}

/* As while all of its lanes check large files. */
static void test_a_taker_returns_to_the_giver_that_hung_up_on_its_silence(void **state)
{
    (void)state;
    open_cluster(good, NULL, UINT64_C(1) << 30);
    struct taken taken = {0};
    struct swarm_take *them = new_take(&taken);
    assert_int_equal(read_all(them, &taken, "model.gguf"), STATUS_OK);
    for (const uint64_t end_us = clock_mono_us() + UINT64_C(6) * SWARM_SILENCE_US; free_slots() < SWARM_TAKERS_MAX;) {
        assert_true(hub_watch_wait(&(struct hub_watch){0}, TICK_MS) && clock_mono_us() < end_us);
    }
    taken.at = 0;
    assert_int_equal(read_all(them, &taken, "model.gguf"), STATUS_OK);
    swarm_take_free(them);
    mem_free(taken.bytes);
    close_cluster();
}

/* ---- lanes -------------------------------------------------------------------------------------------------------- */

static void take_shards(uint64_t lane_bytes_per_s)
{
    static struct hub_piece pieces[SHARDS];
    static char names[SHARDS][8] = {"shard1", "shard2"}, digest[HUB_DIGEST_TEXT_MAX];
    if (digest[0] == '\0') {
        uint8_t *bytes = mem_alloc(SHARD_BYTES);
        crypto_random(bytes, SHARD_BYTES);
        hub_sha256_text(bytes_of(bytes, SHARD_BYTES), digest);
        assert_int_equal(file_write_atomic(shard, bytes_of(bytes, SHARD_BYTES), 0600, NULL), STATUS_OK);
        mem_free(bytes);
    }
    for (size_t i = 0; i < SHARDS; i++) {
        pieces[i] = (struct hub_piece){.name = names[i], .bytes = SHARD_BYTES, .whole = SHARD_BYTES};
        memcpy(pieces[i].digest, digest, sizeof(digest));
    }
    const struct hub_listing listing = {.list = pieces, .count = SHARDS, .bytes = (uint64_t)SHARDS * SHARD_BYTES};
    struct swarm_take *them = swarm_take_new(
        &(struct swarm_take_config){.swarm = cluster.swarm, .files = LIST, .lane_bytes_per_s = lane_bytes_per_s});
    const struct hub_supply wanted = {.path = "/nowhere",
                                      .source = "",
                                      .others = swarm_take_stream(them),
                                      .listing = &listing,
                                      .folder = taken_shards};
    char *opens;
    assert_int_equal(hub_supply(&wanted, &(struct hub_watch){0}, &opens, &(struct error){0}), STATUS_OK);
    assert_int_equal(file_remove_tree(opens, NULL), STATUS_OK);
    mem_free(opens);
    swarm_take_free(them);
}

static void test_fast_files_get_lanes_which_share_a_slot_and_the_limit(void **state)
{
    (void)state;
    open_cluster(good, NULL, SHARD_BYTES);
    const uint64_t begin_us = clock_mono_us();
    take_shards(1);
    assert_true(clock_mono_us() - begin_us > SHARDS * UINT64_C(950000));
    close_cluster();
    assert_int_equal(cluster.opens, 2 * SHARDS);
    assert_int_equal(cluster.most, 1);
    assert_int_equal(cluster.nice, MIN_OF(getpriority(PRIO_PROCESS, 0) + 10, 19));
}

static void test_slow_files_come_one_after_the_other(void **state)
{
    (void)state;
    open_cluster(good, NULL, 100 << 20);
    take_shards(0);
    close_cluster();
    assert_int_equal(cluster.opens, SHARDS);
}

static void test_the_files_come_although_a_lane_fails(void **state)
{
    (void)state;
    open_cluster(good, NULL, UINT64_C(1) << 30);
    cluster.fails_at = 2 * SHARDS; /* the last is always a lane's */
    take_shards(1);
    close_cluster();
    assert_true(cluster.opens >= cluster.fails_at);
}

static int set_up(void **state)
{
    char folder[] = "/tmp/shoal-swarm-XXXXXX";
    (void)state;
    crypto_random(data, sizeof(data));
    if (mkdtemp(folder) == NULL || crypto_unhex(list, sizeof(list), LIST) != STATUS_OK) {
        return -1;
    }
    snprintf(good, sizeof(good), "%s/good", folder);
    snprintf(bad, sizeof(bad), "%s/bad", folder);
    snprintf(shard, sizeof(shard), "%s/shard", folder);
    snprintf(taken_shards, sizeof(taken_shards), "%s/taken", folder);
    const bool is_written = file_write_atomic(good, bytes_of(data, BYTES), 0600, NULL) == STATUS_OK;
    data[BYTES - 1] ^= 1;
    const bool both = is_written && file_write_atomic(bad, bytes_of(data, BYTES), 0600, NULL) == STATUS_OK;
    data[BYTES - 1] ^= 1;
    return both ? 0 : -1;
}

static int tear_down(void **state)
{
    (void)state;
    *strrchr(good, '/') = '\0';
    return file_remove_tree(good, NULL) == STATUS_OK ? 0 : -1;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_file_comes_whole_and_goes_on_where_it_was),
        cmocka_unit_test(test_a_router_is_served_while_nodes_have_all_slots),
        cmocka_unit_test(test_a_giver_that_stops_is_replaced),
        cmocka_unit_test(test_who_gave_other_bytes_is_not_asked_again),
        cmocka_unit_test(test_what_nobody_has_is_said_and_waiting_ends),
        cmocka_unit_test(test_few_take_at_a_time_and_all_get_there),
        cmocka_unit_test(test_a_taker_returns_to_the_giver_that_hung_up_on_its_silence),
        cmocka_unit_test(test_fast_files_get_lanes_which_share_a_slot_and_the_limit),
        cmocka_unit_test(test_slow_files_come_one_after_the_other),
        cmocka_unit_test(test_the_files_come_although_a_lane_fails),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, set_up, tear_down) : 1;
}
