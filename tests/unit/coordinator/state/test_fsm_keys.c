/* Promises of many keys: a refused transaction leaves no trace, level 1 keeps its limit, a router that fetches pages ends up
 * with exactly the state's keys, and one changed key costs one page. */
#include <stdio.h>
#include <string.h>

#include "base/rng.h"
#include "router/fleet/view.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"

enum { MANY = KEY_PAGES_INLINE_MAX + 200, CHANGES_MAX = 40 };

static struct bytes hash_of(uint64_t number)
{
    static uint8_t hash[32];
    store_u64le(hash, number); /* far from random */
    return bytes_of(hash, sizeof(hash));
}

static void add_tenant(struct fsm *fsm, const char *name)
{
    static const uint8_t secret[32] = {7};
    const struct proto_cmd_tenant_put put = {.tenant = {.name = bytes_of_text(name), .secret = bytes_of(secret, 32)}};
    assert_int_equal(apply(fsm, PROTO_CMD_TENANT_PUT, &put), STATUS_OK);
}

static enum status add_key(struct fsm *fsm, uint64_t number, const char *tenant)
{
    const struct proto_cmd_key_put put = {.key = {.hash = hash_of(number), .tenant = bytes_of_text(tenant)}};
    return apply(fsm, PROTO_CMD_KEY_PUT, &put);
}

static void remove_key(struct fsm *fsm, uint64_t number)
{
    const struct proto_cmd_key_remove remove = {.hash = hash_of(number)};
    assert_int_equal(apply(fsm, PROTO_CMD_KEY_REMOVE, &remove), STATUS_OK);
}

static void start_with_keys(struct fsm *fsm, size_t count)
{
    start(fsm);
    add_tenant(fsm, "a");
    add_tenant(fsm, "b");
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(add_key(fsm, i, i % 2 == 0 ? "a" : "b"), STATUS_OK);
    }
}

/* A change to one of the first `keys` keys, or to a new one. */
static void draw_change(struct rng *rng, size_t keys, struct buf *frame)
{
    char id[FSM_KEY_ID_MAX + 1], owner[32];
    const uint64_t number = rng_below(rng, keys);
    crypto_hex(id, hash_of(number).data, FSM_KEY_ID_MAX / 2);
    snprintf(owner, sizeof(owner), "key/%s", id);
    struct proto_name model = {BYTES_LITERAL("m")};
    const struct bytes hash = hash_of(rng_below(rng, 2 * keys)), tenant = bytes_of_text(number % 3 == 0 ? "a" : "b");
    const struct proto_message changes[] = {
        {PROTO_CMD_KEY_PUT,
         .any.cmd_key_put.key = {.hash = hash, .tenant = tenant, .models = &model, .models_count = 1}},
        {PROTO_CMD_KEY_REVOKE, .any.cmd_key_revoke.id = bytes_of_text(id)},
        {PROTO_CMD_KEY_ROTATE,
         .any.cmd_key_rotate = {.id = bytes_of_text(id), .hash = hash, .overlap_end_s = number % 2}},
        {PROTO_CMD_KEY_TIER, .any.cmd_key_tier = {.id = bytes_of_text(id), .tier = PROTO_TIER_FLEX}},
        {PROTO_CMD_LIMIT_PUT, .any.cmd_limit_put = {.owner = bytes_of_text(owner), .kinds = 1, .requests = 5}},
        {PROTO_CMD_BUDGET_PUT, .any.cmd_budget_put = {.owner = bytes_of_text(owner), .kind = 1, .limit = 5}},
    };
    const struct proto_message *change = &changes[rng_below(rng, COUNT_OF(changes))];
    buf_init(frame, 4096);
    assert_int_equal(proto_encode(frame, change->opcode, &change->any, NULL), STATUS_OK);
}

static void test_a_refused_transaction_leaves_the_keys_as_they_were(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 50) {
        static struct fsm fsm;
        struct rng rng;
        struct buf frames[CHANGES_MAX + 2];
        struct proto_change changes[CHANGES_MAX + 2];
        uint8_t before[32], after[32];
        rng_init(&rng, seed);
        start_with_keys(&fsm, 60);
        for (size_t i = 0; i < COUNT_OF(frames); i++) {
            if (i < CHANGES_MAX) {
                draw_change(&rng, 60, &frames[i]);
            } else { /* the second time it is refused, if nothing was before */
                const struct proto_cmd_tenant_remove remove = {.name = BYTES_LITERAL("a")};
                buf_init(&frames[i], 4096);
                assert_int_equal(proto_encode(&frames[i], PROTO_CMD_TENANT_REMOVE, &remove, NULL), STATUS_OK);
            }
            changes[i].command = buf_bytes(&frames[i]);
        }
        fsm.index++;
        fsm_hash(&fsm, before);
        fsm.index--;
        const size_t first = rng_below(&rng, CHANGES_MAX);
        const struct proto_cmd_apply command = {.changes = changes + first, .changes_count = COUNT_OF(changes) - first};
        assert_int_not_equal(apply(&fsm, PROTO_CMD_APPLY, &command), STATUS_OK);
        fsm_hash(&fsm, after);
        assert_memory_equal(before, after, sizeof(before));
        assert_int_equal(fsm_keys_count_of_tenant(&fsm.keys, BYTES_LITERAL("a")), 30);
        for (size_t i = 0; i < 60; i++) {
            assert_ptr_equal(fsm_keys_newest(&fsm.keys, key_at(&fsm, i)->id), key_at(&fsm, i));
        }
        for (size_t i = 0; i < COUNT_OF(frames); i++) {
            buf_free(&frames[i]);
        }
        fsm_free(&fsm);
    }
}

/* A stored log must have the same outcomes when it is replayed. */
static void test_level_1_keeps_its_limit(void **state)
{
    (void)state;
    static struct fsm fsm;
    fsm_init(&fsm);
    assert_int_equal(apply(&fsm, PROTO_CMD_LEVEL, &(struct proto_cmd_level){.level = 1}), STATUS_OK);
    add_tenant(&fsm, "a");
    for (size_t i = 0; i <= CAPACITY_KEYS_LEVEL_1; i++) {
        assert_int_equal(add_key(&fsm, i, "a"), i < CAPACITY_KEYS_LEVEL_1 ? STATUS_OK : STATUS_LIMIT);
    }
    assert_int_equal(apply(&fsm, PROTO_CMD_LEVEL, &(struct proto_cmd_level){.level = 2}), STATUS_OK);
    assert_int_equal(add_key(&fsm, CAPACITY_KEYS_LEVEL_1, "a"), STATUS_OK);
    fsm_free(&fsm);
}

/* One view_ask and its answer, of which a page is lost if `loses`. Returns how many pages were sent. */
static size_t fetch(const struct fsm *fsm, struct view *view, bool loses, enum status *status)
{
    uint8_t indexes[KEY_PAGES_INDEXES_BYTES];
    struct proto_view_ask ask = {0};
    struct buf frame;
    size_t sent = 0;
    view_pages_tell(&view->pages, indexes, &ask);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    for (size_t page = 0; page < KEY_PAGES && fsm_has_pages(fsm); page++) {
        if (fsm_page_is_newer(fsm, page, &ask) && !(sent++ == 0 && loses)) {
            assert_int_equal(fsm_key_pages(fsm, 0, page, page + 1, &frame, NULL), STATUS_OK);
            assert_int_equal(view_offer(view, buf_bytes(&frame), NULL), STATUS_AGAIN);
            buf_clear(&frame);
        }
    }
    assert_int_equal(fsm_view(fsm, &frame, NULL), STATUS_OK);
    *status = view_offer(view, buf_bytes(&frame), NULL);
    buf_free(&frame);
    return sent;
}

static void assert_same_keys(const struct fsm *fsm, const struct view *view)
{
    size_t total = 0;
    for (size_t array = 0, count; array <= KEY_PAGES; array++, total += count) {
        const struct proto_view_key *keys = view_keys(view, array, &count);
        for (size_t i = 0; i < count; i++) {
            struct view_caller caller;
            const struct fsm_key *key = fsm_keys_find(&fsm->keys, keys[i].hash);
            assert_non_null(key);
            assert_true(view_caller_by_hash(view, key->hash, 0, &caller));
            assert_true(bytes_equal(caller.tenant->name, bytes_of_text(key->tenant)));
            assert_true(caller.key->tier == key->tier && caller.key->budgets == key->budgets &&
                        caller.key->limit_requests == key->limits[LIMIT_REQUESTS]);
        }
    }
    assert_int_equal(total, fsm->keys.count);
}

static void test_a_router_follows_every_change(void **state)
{
    (void)state;
    static struct fsm fsm;
    static struct view view;
    struct rng rng;
    enum status status;
    rng_init(&rng, 1);
    start_with_keys(&fsm, MANY);
    view_init(&view);
    for (unsigned round = 0; round < 60; round++) {
        struct buf frame;
        draw_change(&rng, MANY, &frame);
        (void)apply_frame(&fsm, buf_bytes(&frame));
        buf_free(&frame);
        const size_t sent = fetch(&fsm, &view, false, &status);
        assert_true(round == 0 ? sent > KEY_PAGES * 9 / 10 : sent <= 3);
        assert_same_keys(&fsm, &view);
    }
    const struct proto_cmd_tenant_remove remove = {.name = BYTES_LITERAL("a")};
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_REMOVE, &remove), STATUS_OK);
    assert_int_equal(fetch(&fsm, &view, false, &status), 0); /* so few are in the view again */
    assert_same_keys(&fsm, &view);
    view_free(&view);
    fsm_free(&fsm);
}

static void test_a_view_waits_for_a_lost_page(void **state)
{
    (void)state;
    static struct fsm fsm;
    static struct view view;
    struct view_caller caller;
    enum status status;
    start_with_keys(&fsm, MANY);
    view_init(&view);
    (void)fetch(&fsm, &view, false, &status);
    remove_key(&fsm, 1);
    remove_key(&fsm, 2);
    assert_int_equal(fetch(&fsm, &view, true, &status), 2);
    assert_true(status == STATUS_AGAIN && view.is_behind);
    assert_true(view_caller_by_hash(&view, hash_of(1).data, 0, &caller));
    assert_true(view_caller_by_hash(&view, hash_of(2).data, 0, &caller));
    assert_int_equal(fetch(&fsm, &view, false, &status), 1);
    assert_true(status == STATUS_OK && !view.is_behind);
    assert_true(view.former.by_hash.count == 2 && map_get(&view.former.by_hash, hash_of(1)) != NULL);
    assert_same_keys(&fsm, &view);
    view_free(&view);
    fsm_free(&fsm);
}

static void restore_into(const struct fsm *from, struct fsm *to)
{
    struct buf snapshot;
    buf_init(&snapshot, FSM_SNAPSHOT_BYTES_MAX);
    fsm_init(to);
    assert_int_equal(fsm_snapshot(from, &snapshot, NULL), STATUS_OK);
    assert_int_equal(fsm_restore(to, buf_bytes(&snapshot), NULL), STATUS_OK);
    buf_free(&snapshot);
}

/* A snapshot does not say which pages changed when, and an older backup's indexes say nothing about the router's. */
static void test_a_router_follows_restored_coordinators_and_its_own_file(void **state)
{
    (void)state;
    static struct fsm fsm, backup, restarted;
    static struct view view, saved;
    struct buf file;
    enum status status;
    start_with_keys(&fsm, MANY);
    restore_into(&fsm, &backup);
    view_init(&view);
    (void)fetch(&fsm, &view, false, &status);
    while (fsm.keys.pages[7].count > 0) {
        remove_key(&fsm, load_u64le(fsm.keys.pages[7].keys[0]->hash));
    }
    restore_into(&fsm, &restarted);
    (void)fetch(&restarted, &view, false, &status);
    assert_same_keys(&restarted, &view);

    buf_init(&file, VIEW_FILE_BYTES_MAX);
    view_save(&view, &file);
    view_init(&saved);
    assert_int_equal(view_offer(&saved, bytes_of(file.data, file.length - 1), NULL), STATUS_INVALID);
    assert_int_equal(view_offer(&saved, buf_bytes(&file), NULL), STATUS_OK);
    assert_same_keys(&restarted, &saved);
    assert_int_equal(fetch(&restarted, &saved, false, &status), 0);

    backup.incarnation++;
    (void)fetch(&backup, &view, false, &status);
    assert_same_keys(&backup, &view);
    buf_free(&file);
    view_free(&view);
    view_free(&saved);
    fsm_free(&fsm);
    fsm_free(&backup);
    fsm_free(&restarted);
}

static enum status end_key(struct fsm *fsm, uint64_t number, uint64_t successor)
{
    char id[FSM_KEY_ID_MAX + 1];
    crypto_hex(id, hash_of(number).data, FSM_KEY_ID_MAX / 2);
    const struct proto_cmd_key_rotate rotate = {
        .id = bytes_of_text(id), .hash = hash_of(successor), .overlap_end_s = 9};
    return successor != 0 ? apply(fsm, PROTO_CMD_KEY_ROTATE, &rotate)
                          : apply(fsm, PROTO_CMD_KEY_REVOKE, &(struct proto_cmd_key_revoke){rotate.id});
}

static void test_ended_secrets_stay_dead_from_level_4_on(void **state)
{
    (void)state;
    static struct fsm fsm;
    assert_int_equal(apply(&fsm, PROTO_CMD_LEVEL, &(struct proto_cmd_level){.level = 3}), STATUS_OK);
    add_tenant(&fsm, "a");
    for (uint64_t number = 1; number <= 4; number++) {
        assert_int_equal(add_key(&fsm, number, "a"), STATUS_OK);
    }
    assert_int_equal(end_key(&fsm, 1, 0), STATUS_OK);
    assert_int_equal(add_key(&fsm, 1, "a"), STATUS_OK); /* as 0.4.0 applied these entries */
    assert_int_equal(end_key(&fsm, 2, 20), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_LEVEL, &(struct proto_cmd_level){.level = 4}), STATUS_OK);
    assert_int_equal(end_key(&fsm, 1, 0), STATUS_OK);
    remove_key(&fsm, 2); /* its overlap ends */
    assert_int_equal(end_key(&fsm, 3, 30), STATUS_OK);
    remove_key(&fsm, 4); /* it expires */
    for (uint64_t number = 1; number <= 4; number++) {
        assert_int_equal(add_key(&fsm, number, "a"), number < 4 ? STATUS_INVALID : STATUS_OK);
    }
    assert_int_equal(end_key(&fsm, 4, 1), STATUS_EXISTS);
    fsm_free(&fsm);
}

static void test_a_full_list_forgets_the_oldest_secret_also_after_a_snapshot(void **state)
{
    (void)state;
    static struct fsm fsm, restored;
    struct buf frame;
    start_with_keys(&fsm, 1);
    for (uint64_t number = 1; number <= CAPACITY_REVOKED + 1; number++) {
        fsm_revoked_add(&fsm.revoked, hash_of(number).data, FSM_REVOKED, fsm_secrets_room(&fsm));
    }
    buf_init(&frame, FSM_SNAPSHOT_BYTES_MAX);
    assert_int_equal(fsm_snapshot(&fsm, &frame, NULL), STATUS_OK);
    assert_int_equal(fsm_restore(&restored, buf_bytes(&frame), NULL), STATUS_OK);
    assert_int_equal(fsm_fleet(&restored, &(struct proto_fleet_ask){0}, &frame, NULL), STATUS_OK);
    assert_int_equal(end_key(&restored, 0, 0), STATUS_OK);
    for (uint64_t number = 0; number <= 3; number++) {
        assert_int_equal(add_key(&restored, number, "a"), number == 1 || number == 2 ? STATUS_OK : STATUS_INVALID);
    }
    buf_free(&frame);
    fsm_free(&fsm);
    fsm_free(&restored);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_refused_transaction_leaves_the_keys_as_they_were),
        cmocka_unit_test(test_level_1_keeps_its_limit),
        cmocka_unit_test(test_a_router_follows_every_change),
        cmocka_unit_test(test_a_view_waits_for_a_lost_page),
        cmocka_unit_test(test_a_router_follows_restored_coordinators_and_its_own_file),
        cmocka_unit_test(test_ended_secrets_stay_dead_from_level_4_on),
        cmocka_unit_test(test_a_full_list_forgets_the_oldest_secret_also_after_a_snapshot),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
