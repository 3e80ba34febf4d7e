/* Promises of mirror: a router that follows its changes finds a prompt's prefix exactly where the server has it, and
 * only under the key of the tenant that sent it. */
#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rng.h"
#include "sched/routing/route_prefix.h"
#include "tests/support/seeds.h"
#include "tests/unit/worker/proxy/mirror/kv_events.h"
#include "worker/proxy/mirror/kv_batch.h"
#include "worker/proxy/mirror/mirror.h"

enum { TENANTS = 3, DEPTH_MAX = 6, IDS_MAX = 16 * DEPTH_MAX + 1, MODEL_MAX = 1024 };

static const uint8_t cache_salt[32] = {9}, keys[TENANTS][32] = {{1}, {2}, {3}};

struct lab {
    struct mirror *mirror;
    struct route_prefix router;
    char salts[TENANTS][MIRROR_SALT_BYTES];
    struct buf batch;
    struct error error;
};

static void lab_open(struct lab *lab, size_t blocks_max)
{
    lab->mirror = mirror_new(cache_salt, blocks_max);
    for (size_t i = 0; i < TENANTS; i++)
        mirror_salt(lab->mirror, keys[i], lab->salts[i]);
    route_prefix_init(&lab->router, MODEL_MAX);
    assert_false(route_prefix_snapshot(&lab->router, 1, 0, 0, 1, BYTES_LITERAL("")));
    buf_init(&lab->batch, BATCH_BYTES_MAX);
}

static void lab_close(struct lab *lab)
{
    mirror_free(lab->mirror);
    route_prefix_free(&lab->router);
    buf_free(&lab->batch);
}

/* No change is told twice, and together they come to the snapshot. */
static void tell_router(struct lab *lab)
{
    size_t count;
    struct kv_event *changes = mirror_take_changes(lab->mirror, &count);
    for (size_t i = 0; i < count; i++) {
        const struct bytes hash = bytes_of(changes[i].hash, PREFIX_HASH_BYTES), none = BYTES_LITERAL("");
        assert_int_not_equal(route_prefix_holds(&lab->router, hash.data), changes[i].stored);
        assert_false(route_prefix_events(&lab->router, 1, lab->router.sequence + 1, changes[i].stored ? hash : none,
                                         changes[i].stored ? none : hash));
    }
    mem_free(changes);
    uint8_t(*hashes)[PREFIX_HASH_BYTES] = mirror_snapshot(lab->mirror, &count);
    assert_int_equal(count, lab->router.count);
    assert_int_equal(count, mirror_blocks(lab->mirror));
    for (size_t i = 0; i < count; i++)
        assert_true(route_prefix_holds(&lab->router, hashes[i]));
    mem_free(hashes);
}

static enum status apply(struct lab *lab)
{
    const enum status status = mirror_apply(lab->mirror, buf_bytes(&lab->batch), &lab->error);
    tell_router(lab);
    return status;
}

static uint64_t router_finds(const struct lab *lab, size_t tenant, const uint32_t *ids, size_t count)
{
    struct route_chain chain = {0};
    uint64_t tokens;
    route_prefix_match(&(const struct route_prefix *){&lab->router}, 1, &chain, ids, count, keys[tenant], cache_salt,
                       &tokens);
    route_chain_free(&chain);
    return tokens;
}

/* ---- recordings */

/* Applies a batch with the tenant's salt in place of the recorded one. Its first event's ids go to `ids`. */
static void apply_recorded(struct lab *lab, const char *server, size_t number, const char *salt, size_t tenant,
                           uint32_t *ids)
{
    struct recorded recorded;
    CHECK(recorded_read(server, number, &recorded));
    char packed[16];
    const size_t length = (size_t)snprintf(packed, sizeof(packed), "%c%s", (int)(0xa0 + strlen(salt)), salt);
    const uint8_t *at = recorded.payload.data, *end = at + recorded.payload.length, *found;
    buf_clear(&lab->batch);
    for (; (found = memmem(at, (size_t)(end - at), packed, length)) != NULL; at = found + length) {
        buf_append(&lab->batch, at, (size_t)(found - at));
        pack_text(&lab->batch, lab->salts[tenant]);
    }
    buf_append(&lab->batch, at, (size_t)(end - at));
    assert_int_equal(apply(lab), STATUS_OK);
    const struct json *list = json_get(json_at(recorded.events, 0), "token_ids");
    for (size_t i = 0; i < json_count(list); i++)
        ids[i] = (uint32_t)json_integer(json_at(list, i), 0);
    recorded_free(&recorded);
}

static void a_prompt_that_vllm_stored_is_found_by_its_tenant_only(void **state)
{
    (void)state;
    struct lab lab;
    uint32_t ids[76] = {0};
    lab_open(&lab, MIRROR_BLOCKS_MAX);
    apply_recorded(&lab, "vllm", 0, "tenant-a", 0, ids);
    assert_int_equal(router_finds(&lab, 0, ids, 76), 64);
    assert_int_equal(mirror_cached_tokens(lab.mirror, keys[0], ids, 76), 64); /* as vLLM said of this prompt */
    assert_int_equal(mirror_cached_tokens(lab.mirror, keys[0], ids, 64), 32); /* its blocks have 32 tokens */
    assert_int_equal(mirror_cached_tokens(lab.mirror, keys[1], ids, 76), 0);
    assert_int_equal(router_finds(&lab, 1, ids, 76), 0);
    apply_recorded(&lab, "vllm", 1, "other", 1, ids); /* a salt that is not ours */
    apply_recorded(&lab, "vllm", 2, "other", 1, ids); /* an unknown block goes, and one comes after an unknown parent */
    assert_int_equal(mirror_blocks(lab.mirror), 4);
    apply_recorded(&lab, "vllm", 1, "tenant-b", 1, ids);
    assert_int_equal(router_finds(&lab, 1, ids, 76), 64);
    lab_close(&lab);
}

static void chains_of_sglang_go_on_across_batches(void **state)
{
    (void)state;
    struct lab lab;
    uint32_t ids[49] = {0}, other[16];
    lab_open(&lab, MIRROR_BLOCKS_MAX);
    apply_recorded(&lab, "sglang", 1, "a", 2, ids);
    apply_recorded(&lab, "sglang", 2, "a", 2, other);
    apply_recorded(&lab, "sglang", 3, "a", 2, ids + 16);
    assert_int_equal(mirror_blocks(lab.mirror), 10);
    assert_int_equal(router_finds(&lab, 2, ids, 49), 48);
    assert_int_equal(mirror_cached_tokens(lab.mirror, keys[2], ids, 49), 48);
    lab_close(&lab);
}

/* ---- a model: a text is a tenant and a few digits, each of which stands for 16 ids */

struct text {
    uint32_t tenant, length;
    uint32_t digits[DEPTH_MAX];
};

static struct text start_of(struct text text, uint32_t length)
{
    for (; text.length > length; text.length--)
        text.digits[text.length - 1] = 0;
    return text;
}

static struct text random_text(struct rng *rng)
{
    struct text text = {.tenant = (uint32_t)rng_below(rng, TENANTS), .length = DEPTH_MAX};
    for (size_t i = 0; i < DEPTH_MAX; i++)
        text.digits[i] = rng_below(rng, 4) == 0;
    return text;
}

static size_t ids_of(struct text text, uint32_t ids[IDS_MAX])
{
    for (uint32_t i = 0; i < IDS_MAX; i++)
        ids[i] = i < 16 * text.length ? 100000 * text.digits[i / 16] + i % 16 : 0;
    return 16 * text.length + 1;
}

/* The server's name for the block that ends a text. */
static uint64_t name_of(struct text text, uint32_t length)
{
    text = start_of(text, length);
    return hash_xx64(&text, sizeof(text), 0);
}

/* The blocks of `size` digits between two lengths of a text. */
static void pack_stored(struct lab *lab, struct text text, uint32_t from, uint32_t to, uint32_t size, bool as_vllm)
{
    struct buf *out = &lab->batch;
    const uint8_t integer = as_vllm ? PACK_UINT : PACK_INT;
    uint32_t ids[IDS_MAX];
    ids_of(text, ids);
    pack_event(out, "BlockStored", 5);
    pack_pair(out, "block_size", PACK_UINT, 16 * size);
    pack_pair(out, "parent_block_hash", from == 0 ? PACK_NIL : integer, name_of(text, from));
    pack_pair(out, "block_hashes", PACK_ARRAY, (to - from) / size);
    for (uint32_t end = from + size; end <= to; end += size)
        pack(out, integer, name_of(text, end));
    pack_pair(out, "token_ids", PACK_ARRAY, 16 * (to - from));
    for (uint32_t i = 16 * from; i < 16 * to; i++)
        pack(out, PACK_UINT, ids[i]);
    if (as_vllm) {
        pack_pair(out, "extra_keys", PACK_ARRAY, 1);
        pack(out, from == 0 ? PACK_ARRAY : PACK_NIL, 1);
    } else {
        pack_text(out, "cache_salt");
    }
    if (!as_vllm || from == 0)
        pack_text(out, lab->salts[text.tenant]);
}

static void pack_removed(struct lab *lab, struct text text, uint64_t group)
{
    pack_event(&lab->batch, "BlockRemoved", 2);
    pack_pair(&lab->batch, "group_idx", PACK_UINT, group);
    pack_pair(&lab->batch, "block_hashes", PACK_ARRAY, 1);
    pack(&lab->batch, PACK_UINT, name_of(text, text.length));
}

/* Each copy of a block, as the text that it ends; the oldest first. */
struct model {
    struct text blocks[MODEL_MAX];
    size_t count;
    uint32_t size;
};

/* The first block that covers the text's last digit (or, with `whole`, ends there); model->count: none. */
static size_t model_find(const struct model *model, struct text text, bool whole)
{
    for (size_t i = 0; i < model->count; i++) {
        const struct text start = start_of(model->blocks[i], text.length);
        if (model->blocks[i].length < text.length + (whole ? 1 : model->size) &&
            memcmp(&start, &text, sizeof(text)) == 0)
            return i;
    }
    return model->count;
}

static void model_remove(struct model *model, size_t at)
{
    if (at < model->count)
        memmove(&model->blocks[at], &model->blocks[at + 1], (--model->count - at) * sizeof(struct text));
}

static void assert_as_model(const struct lab *lab, const struct model *model, struct text text)
{
    uint32_t ids[IDS_MAX], held = 0;
    const size_t count = ids_of(text, ids);
    uint8_t hash[PREFIX_HASH_BYTES] = {0};
    for (uint32_t length = 1; length <= text.length; length++) {
        const bool is_held = model_find(model, start_of(text, length), false) < model->count;
        prefix_hash_next(hash, hash, keys[text.tenant], cache_salt, ids + 16 * (length - 1));
        assert_int_equal(route_prefix_holds(&lab->router, hash), is_held);
        held += is_held && held == length - 1;
    }
    assert_int_equal(mirror_cached_tokens(lab->mirror, keys[text.tenant], ids, count),
                     16 * (held - held % model->size));
}

static void play_event(struct lab *lab, struct model *model, struct rng *rng, bool as_vllm)
{
    const struct text text = random_text(rng);
    const uint32_t size = model->size, from = size * (uint32_t)rng_below(rng, DEPTH_MAX / size);
    const uint32_t to = from + size * (1 + (uint32_t)rng_below(rng, (DEPTH_MAX - from) / size));
    const uint64_t what = rng_below(rng, 100);
    if (what < 45) {
        pack_stored(lab, text, from, to, size, as_vllm);
        const bool is_named = from == 0 || model_find(model, start_of(text, from), true) < model->count;
        for (uint32_t end = from + size; is_named && end <= to; end += size)
            model->blocks[model->count++] = start_of(text, end);
    } else if (what < 99) {
        const struct text block =
            what < 90 && model->count > 0 ? model->blocks[rng_below(rng, model->count)] : start_of(text, to);
        const uint64_t group = what < 50; /* another group's block of the same name */
        pack_removed(lab, block, group);
        if (group == 0)
            model_remove(model, model_find(model, block, true));
    } else {
        pack_event(&lab->batch, "AllBlocksCleared", 0);
        model->count = 0;
    }
    assert_int_equal(apply(lab), STATUS_OK);
    assert_as_model(lab, model, text);
}

static void random_events_agree_with_a_list_of_texts(void **state)
{
    (void)state;
    static struct model model;
    FOR_EACH_SEED (seed, 1, 30) {
        struct lab lab;
        struct rng rng;
        lab_open(&lab, MIRROR_BLOCKS_MAX);
        rng_init(&rng, seed);
        model.count = 0;
        model.size = 1 + (uint32_t)(seed % 3);
        for (int step = 0; step < MODEL_MAX / DEPTH_MAX; step++) {
            play_event(&lab, &model, &rng, seed % 2 == 0);
            assert_as_model(&lab, &model, random_text(&rng));
        }
        for (; model.count > 0; model.count--) {
            pack_removed(&lab, model.blocks[model.count - 1], 0);
            assert_int_equal(apply(&lab), STATUS_OK);
        }
        assert_int_equal(mirror_blocks(lab.mirror), 0);
        lab_close(&lab);
    }
}

static void guesses_keep_the_most_recent_texts_and_lose_their_ends_first(void **state)
{
    (void)state;
    static struct model model = {.size = 1};
    FOR_EACH_SEED (seed, 1, 20) {
        struct lab lab;
        struct rng rng;
        lab_open(&lab, seed);
        rng_init(&rng, seed);
        model.count = 0;
        for (int step = 0; step < 100; step++) {
            const struct text text = start_of(random_text(&rng), (uint32_t)rng_below(&rng, DEPTH_MAX + 1));
            uint32_t ids[IDS_MAX];
            mirror_guess(lab.mirror, keys[text.tenant], ids, ids_of(text, ids), 0, 0);
            tell_router(&lab);
            for (uint32_t length = text.length; length > 0; length--) {
                model_remove(&model, model_find(&model, start_of(text, length), true));
                model.blocks[model.count++] = start_of(text, length);
            }
            while (model.count > seed)
                model_remove(&model, 0);
            assert_int_equal(mirror_blocks(lab.mirror), model.count);
            for (size_t i = 0; i < model.count; i++)
                assert_as_model(&lab, &model, model.blocks[i]);
        }
        lab_close(&lab);
    }
}

static void long_conversations_have_the_hashes_of_a_fresh_computation(void **state)
{
    (void)state;
    static uint32_t ids[20000];
    const uint8_t own_salt[32] = {9};
    struct mirror *mirror = mirror_new(own_salt, MIRROR_BLOCKS_MAX);
    for (size_t count = 2000; count < COUNT_OF(ids); count += 1600) {
        ids[count - 1700] = 1; /* the end of the last turn is rewritten */
        for (size_t tenant = 0; tenant < 2; tenant++) {
            const size_t cached = count > 2000 ? (count - 1700) / 16 * 16 : 0;
            uint8_t hash[PREFIX_HASH_BYTES] = {0};
            size_t stored;
            assert_int_equal(mirror_cached_tokens(mirror, keys[tenant], ids, count), cached);
            mirror_guess(mirror, keys[tenant], ids, count, 0, 0);
            struct kv_event *changes = mirror_take_changes(mirror, &stored);
            assert_int_equal(stored, (count - cached) / 16);
            for (size_t at = 0; at < count; at += 16)
                prefix_hash_next(hash, hash, keys[tenant], own_salt, ids + at);
            assert_memory_equal(changes[stored - 1].hash, hash, sizeof(hash));
            mem_free(changes);
        }
    }
    mirror_free(mirror);
}

/* ---- bounds and faults */

static const struct text long_text = {.length = DEPTH_MAX};

static void blocks_beyond_the_bound_are_left_out(void **state)
{
    (void)state;
    struct lab lab;
    lab_open(&lab, 5);
    pack_stored(&lab, long_text, 0, 6, 2, true);
    assert_int_equal(apply(&lab), STATUS_OK);
    assert_int_equal(mirror_blocks(lab.mirror), 4);
    lab_close(&lab);
}

static void the_salt_that_was_used_least_recently_is_forgotten(void **state)
{
    (void)state;
    struct lab lab;
    char salt[MIRROR_SALT_BYTES];
    lab_open(&lab, MIRROR_BLOCKS_MAX);
    mirror_salt(lab.mirror, keys[0], salt);
    assert_string_equal(salt, lab.salts[0]);
    for (uint32_t i = TENANTS; i <= MIRROR_TENANTS_MAX; i++) {
        uint8_t key[32] = {0};
        store_u32le(key + 1, i);
        mirror_salt(lab.mirror, key, salt);
    }
    for (uint32_t tenant = 0; tenant < TENANTS; tenant++) {
        const size_t before = mirror_blocks(lab.mirror);
        pack_stored(&lab, (struct text){.tenant = tenant, .length = 1}, 0, 1, 1, true);
        assert_int_equal(apply(&lab), STATUS_OK);
        assert_int_equal(mirror_blocks(lab.mirror) - before, tenant != 1);
    }
    lab_close(&lab);
}

static void a_batch_that_cannot_be_read_clears_the_mirror(void **state)
{
    (void)state;
    struct lab lab;
    lab_open(&lab, MIRROR_BLOCKS_MAX);
    pack_stored(&lab, long_text, 0, 6, 1, true);
    assert_int_equal(apply(&lab), STATUS_OK);
    lab.batch.length--;
    assert_int_equal(apply(&lab), STATUS_INVALID);
    assert_int_equal(mirror_blocks(lab.mirror), 0);
    lab.batch.length++;
    assert_int_equal(apply(&lab), STATUS_OK);
    assert_int_equal(mirror_blocks(lab.mirror), 6);
    pack_event(&lab.batch, "BlockStored", 1);
    pack_pair(&lab.batch, "block_size", PACK_UINT, 1);
    assert_int_equal(apply(&lab), STATUS_UNSUPPORTED);
    assert_non_null(strstr(lab.error.text, "multiple of 16"));
    lab_close(&lab);
}

static void tell_checkpoint(struct lab *lab, const char *type, const char *kind, uint64_t window, uint64_t hash)
{
    pack_event(&lab->batch, type, 4);
    pack_pair(&lab->batch, "group_idx", PACK_UINT, 1);
    pack_pair(&lab->batch, "kv_cache_spec_sliding_window", window > 0 ? PACK_UINT : PACK_NIL, window);
    pack_text(&lab->batch, "kv_cache_spec_kind");
    pack_text(&lab->batch, kind);
    pack_pair(&lab->batch, "block_hashes", PACK_ARRAY, 1);
    pack(&lab->batch, PACK_UINT, hash);
    assert_int_equal(apply(lab), STATUS_OK);
}

static void a_hybrid_model_resumes_only_at_its_checkpoints(void **state)
{
    (void)state;
    for (uint64_t window = 0; window <= 64; window += 64) {
        const char *kind = window > 0 ? "sliding_window" : "mamba";
        struct lab lab;
        struct kv_batch_list events;
        struct kv_batch_event stored;
        uint32_t ids[76] = {0};
        uint64_t hashes[2]; /* of 32 tokens each */
        lab_open(&lab, MIRROR_BLOCKS_MAX);
        apply_recorded(&lab, "vllm", 0, "tenant-a", 0, ids);
        assert_int_equal(kv_batch_open(buf_bytes(&lab.batch), &events, &lab.error), STATUS_OK);
        assert_int_equal(kv_batch_next(&events, &stored, &lab.error), STATUS_OK);
        for (size_t i = 0; i < COUNT_OF(hashes); i++)
            hashes[i] = kv_batch_number(&stored.hashes);
        tell_checkpoint(&lab, "BlockStored", kind, window, hashes[1]);
        assert_int_equal(mirror_cached_tokens(lab.mirror, keys[0], ids, 76), window > 0 ? 0 : 64);
        assert_int_equal(mirror_cached_tokens(lab.mirror, keys[0], ids, 40), 0);
        tell_checkpoint(&lab, "BlockStored", kind, window, hashes[0]);
        assert_int_equal(mirror_cached_tokens(lab.mirror, keys[0], ids, 76), 64);
        tell_checkpoint(&lab, "BlockRemoved", kind, window, hashes[1]);
        assert_int_equal(mirror_cached_tokens(lab.mirror, keys[0], ids, 76), 32);
        lab_close(&lab);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_hybrid_model_resumes_only_at_its_checkpoints),
        cmocka_unit_test(a_prompt_that_vllm_stored_is_found_by_its_tenant_only),
        cmocka_unit_test(chains_of_sglang_go_on_across_batches),
        cmocka_unit_test(random_events_agree_with_a_list_of_texts),
        cmocka_unit_test(guesses_keep_the_most_recent_texts_and_lose_their_ends_first),
        cmocka_unit_test(long_conversations_have_the_hashes_of_a_fresh_computation),
        cmocka_unit_test(blocks_beyond_the_bound_are_left_out),
        cmocka_unit_test(the_salt_that_was_used_least_recently_is_forgotten),
        cmocka_unit_test(a_batch_that_cannot_be_read_clears_the_mirror),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
