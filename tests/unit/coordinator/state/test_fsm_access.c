/* Promises of the state machine about what operators change while it runs: a command that makes something new refuses
 * what is there, one that changes something refuses what has moved since, a tenant takes its keys along, and a key that
 * is rotated keeps its id. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "tests/unit/coordinator/commands.h"

static const uint8_t secret[32] = {7};

static enum status put_tenant(struct fsm *fsm, const char *name, bool is_new)
{
    const struct proto_cmd_tenant_put command = {
        .tenant = {.name = bytes_of_text(name), .secret = bytes_of(secret, 32)}, .is_new = is_new};
    return apply(fsm, PROTO_CMD_TENANT_PUT, &command);
}

/* A hash whose first digits are `first` twice. */
static struct bytes hash_of(uint8_t first)
{
    static uint8_t hashes[256][32];
    memset(hashes[first], first, 32);
    return bytes_of(hashes[first], 32);
}

static enum status put_key(struct fsm *fsm, uint8_t first, const char *tenant, bool is_new)
{
    struct proto_name models[] = {{BYTES_LITERAL("a")}, {BYTES_LITERAL("b")}};
    const struct proto_cmd_key_put command = {.key = {.hash = hash_of(first),
                                                      .tenant = bytes_of_text(tenant),
                                                      .models = models,
                                                      .models_count = 2,
                                                      .expires_s = 500},
                                              .is_new = is_new};
    return apply(fsm, PROTO_CMD_KEY_PUT, &command);
}

static enum status rotate(struct fsm *fsm, const char *id, uint8_t first, uint64_t end_s)
{
    const struct proto_cmd_key_rotate command = {
        .id = bytes_of_text(id), .hash = hash_of(first), .overlap_end_s = end_s};
    return apply(fsm, PROTO_CMD_KEY_ROTATE, &command);
}

static enum status revoke(struct fsm *fsm, const char *id)
{
    const struct proto_cmd_key_revoke command = {.id = bytes_of_text(id)};
    return apply(fsm, PROTO_CMD_KEY_REVOKE, &command);
}

static const struct fsm_key *key_of(const struct fsm *fsm, uint8_t first)
{
    for (size_t i = 0; i < fsm->keys.count; i++) {
        if (key_at(fsm, i)->hash[0] == first) {
            return key_at(fsm, i);
        }
    }
    return NULL;
}

static void test_new_means_new(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_OK);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_EXISTS);
    assert_int_equal(put_tenant(&fsm, "t", false), STATUS_OK);
    assert_int_equal(put_key(&fsm, 0x11, "t", true), STATUS_OK);
    assert_int_equal(put_key(&fsm, 0x11, "t", true), STATUS_EXISTS);
    assert_int_equal(put_key(&fsm, 0x11, "t", false), STATUS_OK);
    struct proto_cmd_model_put put = {.model = {.name = BYTES_LITERAL("m"), .path = BYTES_LITERAL("/m")},
                                      .is_new = true};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_EXISTS);
    fsm_free(&fsm);
}

static void test_a_change_knows_what_it_changes(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    struct proto_cmd_model_put put = {.model = {.name = BYTES_LITERAL("m"), .path = BYTES_LITERAL("/m"), .replicas = 1},
                                      .expected_index = 1};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_CONFLICT); /* it is not there */
    put.expected_index = 0;
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    const uint64_t seen = fsm_model(&fsm, "m")->spec->changed_index;
    assert_int_equal(seen, fsm.index);
    const struct proto_cmd_model_memory memory = {.name = BYTES_LITERAL("m"), .memory_bytes = 5};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_MEMORY, &memory), STATUS_OK);
    assert_int_equal(fsm_model(&fsm, "m")->spec->memory_bytes, 5);
    put.model.memory_bytes = 5;
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK); /* the same once more */
    assert_int_equal(fsm_model(&fsm, "m")->spec->changed_index, seen);   /* neither changed what is wanted */
    put.expected_index = seen;
    put.model.replicas = 2;
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    put.model.replicas = 3;
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_CONFLICT);
    assert_int_equal(fsm_model(&fsm, "m")->spec->replicas, 2);
    const struct proto_cmd_model_memory unknown = {.name = BYTES_LITERAL("x"), .memory_bytes = 5};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_MEMORY, &unknown), STATUS_NOT_FOUND);
    fsm_free(&fsm);
}

static enum status put_weight(struct fsm *fsm, const char *name, const char *first, const char *second, uint64_t weight)
{
    const struct proto_name aliases[] = {{bytes_of_text(first)}, {bytes_of_text(second)}};
    const struct proto_cmd_model_put put = {
        .model = {.name = bytes_of_text(name),
                  .path = BYTES_LITERAL("/m"),
                  .replicas = 1,
                  .weight = weight,
                  .aliases = (struct proto_name *)(uintptr_t)aliases,
                  .aliases_count = (size_t)(first[0] != '\0') + (size_t)(second[0] != '\0')}};
    return apply(fsm, PROTO_CMD_MODEL_PUT, &put);
}

static enum status put_aliases(struct fsm *fsm, const char *name, const char *first, const char *second)
{
    return put_weight(fsm, name, first, second, 0);
}

static void test_models_share_an_alias_by_weight(void **state)
{
    (void)state;
    struct fsm fsm, copy;
    struct buf snapshot;
    struct error error;
    start(&fsm);
    assert_int_equal(put_aliases(&fsm, "m", "a", ""), STATUS_OK);
    assert_int_equal(put_weight(&fsm, "n", "a", "", 2), STATUS_OK);
    assert_int_equal(put_aliases(&fsm, "m", "a", "b"), STATUS_OK);     /* the others may have a weight */
    assert_int_equal(put_aliases(&fsm, "o", "a", ""), STATUS_INVALID); /* but for one */
    assert_int_equal(put_weight(&fsm, "n", "a", "", 0), STATUS_INVALID);
    assert_int_equal(put_weight(&fsm, "o", "m", "", 3), STATUS_INVALID); /* a model's own name is its own */
    assert_int_equal(put_weight(&fsm, "a", "", "", 3), STATUS_INVALID);
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    fsm_init(&copy);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    assert_int_equal(fsm_model(&copy, "n")->spec->weight, 2);
    buf_free(&snapshot);
    fsm_free(&copy);
    fsm_free(&fsm);
}

static void test_whoever_asks_for_a_name_gets_one_model(void **state)
{
    (void)state;
    struct fsm fsm, copy;
    struct buf snapshot;
    struct error error;
    start(&fsm);
    assert_int_equal(put_aliases(&fsm, "m", "a", "b"), STATUS_OK);
    const uint64_t seen = fsm.view_index;
    assert_int_equal(put_aliases(&fsm, "m", "a", "b"), STATUS_OK); /* the same once more */
    assert_int_equal(fsm.view_index, seen);
    static const char *const taken[][3] = {{"o", "b", ""}, {"o", "m", ""},  {"a", "", ""},
                                           {"o", "o", ""}, {"o", "x", "x"}, {"m", "m", ""}};
    for (size_t i = 0; i < COUNT_OF(taken); i++) {
        assert_int_equal(put_aliases(&fsm, taken[i][0], taken[i][1], taken[i][2]), STATUS_INVALID);
    }
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    fsm_init(&copy);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    assert_int_equal(fsm_model(&copy, "m")->spec->aliases_count, 2);
    assert_string_equal((const char *)fsm_model(&copy, "m")->spec->aliases[1].name.data, "b");
    assert_int_equal(put_aliases(&fsm, "m", "", ""), STATUS_OK);
    assert_int_equal(put_aliases(&fsm, "o", "b", ""), STATUS_OK); /* it is free again */
    buf_free(&snapshot);
    fsm_free(&copy);
    fsm_free(&fsm);
}

static void test_a_tenant_takes_its_keys_along(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_OK);
    assert_int_equal(put_tenant(&fsm, "u", true), STATUS_OK);
    assert_int_equal(put_key(&fsm, 1, "t", true), STATUS_OK);
    assert_int_equal(put_key(&fsm, 2, "u", true), STATUS_OK);
    assert_int_equal(put_key(&fsm, 3, "t", true), STATUS_OK);
    const struct proto_cmd_tenant_remove removal = {.name = BYTES_LITERAL("t")};
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_REMOVE, &removal), STATUS_OK);
    assert_null(fsm_tenant(&fsm, "t"));
    assert_int_equal(fsm.keys.count, 1);
    assert_non_null(key_of(&fsm, 2));
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_REMOVE, &removal), STATUS_NOT_FOUND);
    fsm_free(&fsm);
}

static void test_a_rotated_key_keeps_its_id(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_OK);
    assert_int_equal(put_key(&fsm, 0x11, "t", true), STATUS_OK);
    assert_string_equal(key_of(&fsm, 0x11)->id, "111111111111");
    assert_int_equal(rotate(&fsm, "222222222222", 0x22, 100), STATUS_NOT_FOUND);
    assert_int_equal(rotate(&fsm, "111111111111", 0x11, 100), STATUS_EXISTS);
    assert_int_equal(rotate(&fsm, "111111111111", 0x22, 100), STATUS_OK);
    const struct fsm_key *first = key_of(&fsm, 0x11), *second = key_of(&fsm, 0x22);
    assert_true(first->replaced && !second->replaced);
    assert_int_equal(first->expires_s, 100);
    assert_int_equal(second->expires_s, 500);
    assert_string_equal(second->id, first->id);
    assert_string_equal(second->tenant, "t");
    assert_int_equal(second->models_count, 2);
    assert_true(bytes_equal(second->models[1].name, BYTES_LITERAL("b")));

    assert_int_equal(rotate(&fsm, "111111111111", 0x33, 300), STATUS_OK);
    assert_int_equal(key_of(&fsm, 0x11)->expires_s, 100); /* its own end is earlier */
    assert_int_equal(key_of(&fsm, 0x22)->expires_s, 300);
    assert_int_equal(rotate(&fsm, "111111111111", 0x44, 0), STATUS_OK); /* at once */
    assert_int_equal(fsm.keys.count, 1);
    assert_int_equal(rotate(&fsm, "111111111111", 0x55, 600), STATUS_OK);
    assert_int_equal(key_of(&fsm, 0x44)->expires_s, 500);
    assert_int_equal(put_key(&fsm, 0x66, "t", true), STATUS_OK);
    assert_int_equal(revoke(&fsm, "111111111111"), STATUS_OK); /* with all that opened the same door */
    assert_int_equal(fsm.keys.count, 1);
    assert_int_equal(revoke(&fsm, "111111111111"), STATUS_NOT_FOUND);
    assert_int_equal(revoke(&fsm, ""), STATUS_NOT_FOUND);
    fsm_free(&fsm);
}

/* Whoever removes a key because it has expired must have seen the end that it has. */
static void test_a_prolonged_key_does_not_expire(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_OK);
    assert_int_equal(put_key(&fsm, 1, "t", true), STATUS_OK);
    struct proto_cmd_key_remove removal = {.hash = hash_of(1), .expires_s = 499};
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_REMOVE, &removal), STATUS_CONFLICT);
    removal.expires_s = 500;
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_REMOVE, &removal), STATUS_OK);
    assert_int_equal(fsm.keys.count, 0);
    fsm_free(&fsm);
}

static void test_what_keys_may_name_is_bounded(void **state)
{
    (void)state;
    static struct proto_name models[256];
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(models); i++) {
        models[i].name = BYTES_LITERAL("m");
    }
    struct proto_cmd_key_put put = {.key = {.tenant = BYTES_LITERAL("t"), .models = models, .models_count = 256}};
    for (size_t i = 0; i < CAPACITY_KEY_MODELS / COUNT_OF(models); i++) {
        static uint8_t hash[32];
        store_u32le(hash, (uint32_t)i);
        put.key.hash = i == 0 ? hash_of(0) : bytes_of(hash, sizeof(hash));
        assert_int_equal(apply(&fsm, PROTO_CMD_KEY_PUT, &put), STATUS_OK);
    }
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_PUT, &put), STATUS_OK); /* the last one again: no more than before */
    put.key.hash = hash_of(200);
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_PUT, &put), STATUS_LIMIT);
    put.key.models_count = 0;
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_PUT, &put), STATUS_OK);
    models[0].name = BYTES_LITERAL("");
    put.key.hash = hash_of(0);
    put.key.models_count = 1;
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_PUT, &put), STATUS_INVALID);
    fsm_free(&fsm);
}

static void test_a_tier_is_the_keys_own(void **state)
{
    (void)state;
    struct fsm fsm, copy;
    struct buf snapshot;
    struct error error;
    start(&fsm);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_OK);
    assert_int_equal(put_key(&fsm, 0x11, "t", true), STATUS_OK);
    assert_int_equal(put_key(&fsm, 0x22, "t", true), STATUS_OK);
    assert_int_equal(rotate(&fsm, "111111111111", 0x33, 300), STATUS_OK);
    struct proto_cmd_key_tier command = {.id = BYTES_LITERAL("111111111111"), .tier = PROTO_TIER_FLEX};
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_TIER, &command), STATUS_OK);
    const uint64_t seen = fsm.view_index;
    assert_int_equal(seen, fsm.index); /* routers hear of it */
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_TIER, &command), STATUS_OK);
    assert_int_equal(fsm.view_index, seen);
    assert_int_equal(rotate(&fsm, "111111111111", 0x44, 300), STATUS_OK);
    assert_int_equal(key_of(&fsm, 0x11)->tier, PROTO_TIER_FLEX);
    assert_int_equal(key_of(&fsm, 0x22)->tier, PROTO_TIER_DEFAULT);
    assert_int_equal(key_of(&fsm, 0x44)->tier, PROTO_TIER_FLEX);
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    fsm_init(&copy);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    assert_int_equal(key_of(&copy, 0x44)->tier, PROTO_TIER_FLEX);
    command.id = BYTES_LITERAL("555555555555");
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_TIER, &command), STATUS_NOT_FOUND);
    buf_free(&snapshot);
    fsm_free(&copy);
    fsm_free(&fsm);
}

static void test_operators_see_no_secrets(void **state)
{
    (void)state;
    struct fsm fsm;
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    struct error error;
    start(&fsm);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, 1 << 20);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_OK);
    assert_int_equal(put_key(&fsm, 1, "t", true), STATUS_OK);
    assert_int_equal(fsm_wanted(&fsm, &(struct proto_wanted_ask){.request = 9}, &frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    const struct proto_wanted *wanted = &message.any.wanted;
    assert_int_equal(wanted->request, 9);
    assert_int_equal(wanted->index, fsm.index);
    assert_int_equal(wanted->tenants_count, 1);
    assert_int_equal(wanted->tenants[0].secret.length, 0);
    assert_int_equal(wanted->keys_count, 1);
    assert_int_equal(wanted->keys[0].models_count, 2);
    buf_free(&frame);
    arena_free(&arena);
    fsm_free(&fsm);
}

static void a_scope_needs_level_2_and_outlasts_rotation_and_snapshots(void **state)
{
    (void)state;
    struct fsm fsm, copy;
    struct buf snapshot;
    uint8_t hash[32];
    memset(hash, 0x11, sizeof(hash));
    const struct proto_message put = {.opcode = PROTO_CMD_KEY_PUT,
                                      .any.cmd_key_put.key = {.hash = bytes_of(hash, sizeof(hash)),
                                                              .tenant = BYTES_LITERAL("t"),
                                                              .scope = PROTO_SCOPE_VIEW}};
    assert_int_equal(proto_level_of(&put), 2);
    start(&fsm);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_OK);
    assert_int_equal(apply(&fsm, put.opcode, &put.any), STATUS_OK);
    assert_int_equal(rotate(&fsm, "111111111111", 0x33, 0), STATUS_OK);
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, NULL), STATUS_OK);
    fsm_init(&copy);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), NULL), STATUS_OK);
    assert_int_equal(key_of(&copy, 0x33)->scope, PROTO_SCOPE_VIEW);
    buf_free(&snapshot);
    fsm_free(&copy);
    fsm_free(&fsm);
}

static enum status confine(struct fsm *fsm, const char *within)
{
    const struct proto_cmd_tenant_target command = {
        .name = BYTES_LITERAL("t"), .sets_within = true, .within = bytes_of_text(within)};
    return apply(fsm, PROTO_CMD_TENANT_TARGET, &command);
}

static void assert_routers_see(const struct fsm *fsm, const char *within)
{
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, 1 << 20);
    assert_int_equal(fsm_view(fsm, &frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    const struct proto_view_tenant *tenant = &message.any.view.tenants[0];
    assert_true(bytes_equal(tenant->within, bytes_of_text(within)));
    assert_int_equal(tenant->secret.length, 32);
    arena_free(&arena);
    buf_free(&frame);
}

static void a_region_outlasts_snapshots(void **state)
{
    (void)state;
    static struct fsm fsm, copy;
    struct buf snapshot;
    struct error error;
    start(&fsm);
    fsm_init(&copy);
    assert_int_equal(put_tenant(&fsm, "t", true), STATUS_OK);
    assert_int_equal(confine(&fsm, "region=eu"), STATUS_OK);
    assert_int_equal(confine(&fsm, "eu"), STATUS_INVALID);
    assert_int_equal(put_tenant(&fsm, "t", false), STATUS_OK);
    buf_init(&snapshot, FSM_SNAPSHOT_BYTES_MAX);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    assert_routers_see(&copy, "region=eu");
    assert_int_equal(confine(&copy, ""), STATUS_OK);
    assert_routers_see(&copy, "");
    buf_free(&snapshot);
    fsm_free(&fsm);
    fsm_free(&copy);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_scope_needs_level_2_and_outlasts_rotation_and_snapshots),
        cmocka_unit_test(a_region_outlasts_snapshots),
        cmocka_unit_test(test_new_means_new),
        cmocka_unit_test(test_a_change_knows_what_it_changes),
        cmocka_unit_test(test_whoever_asks_for_a_name_gets_one_model),
        cmocka_unit_test(test_models_share_an_alias_by_weight),
        cmocka_unit_test(test_a_tenant_takes_its_keys_along),
        cmocka_unit_test(test_a_rotated_key_keeps_its_id),
        cmocka_unit_test(test_a_prolonged_key_does_not_expire),
        cmocka_unit_test(test_what_keys_may_name_is_bounded),
        cmocka_unit_test(test_a_tier_is_the_keys_own),
        cmocka_unit_test(test_operators_see_no_secrets),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
