/* Promises of kv_batch: it reads what vLLM and SGLang were recorded to send, passes over what is not plain ids on the
 * device, and says what is wrong with the rest. */
#include "base/check.h"
#include "base/mem.h"
#include "tests/unit/worker/proxy/mirror/kv_events.h"
#include "worker/proxy/mirror/kv_batch.h"

static const char *const servers[] = {"vllm", "sglang"};
static struct error error;

/* JSON holds a hash above 2^63 only as a real. */
static void assert_hash(uint64_t hash, const struct json *expected)
{
    if (json_kind(expected) == JSON_INTEGER)
        assert_int_equal(hash, json_integer(expected, 0));
    else
        assert_true((double)hash == json_number(expected, 0));
}

static void assert_list(struct kv_batch_list list, const struct json *expected)
{
    assert_int_equal(list.left, json_count(expected));
    for (size_t i = 0; list.left > 0; i++)
        assert_hash(kv_batch_number(&list), json_at(expected, i));
}

static void assert_event(const struct kv_batch_event *event, const struct json *expected)
{
    const struct json *parent = json_get(expected, "parent_block_hash"), *salt = json_get(expected, "cache_salt");
    if (salt == NULL)
        salt = json_at(json_at(json_get(expected, "extra_keys"), 0), 0);
    assert_int_equal(event->type,
                     json_is_string(json_get(expected, "type"), "BlockStored") ? KV_BATCH_STORED : KV_BATCH_REMOVED);
    assert_list(event->hashes, json_get(expected, "block_hashes"));
    assert_list(event->ids, json_get(expected, "token_ids"));
    assert_int_equal(event->block_tokens, json_integer(json_get(expected, "block_size"), 0));
    assert_true(bytes_equal(event->salt, json_string(salt)));
    assert_int_equal(event->has_parent, json_kind(parent) != JSON_NULL);
    if (event->has_parent)
        assert_hash(event->parent, parent);
}

static void recorded_batches_are_read_as_their_servers_meant_them(void **state)
{
    (void)state;
    size_t seen = 0;
    struct recorded recorded;
    for (size_t server = 0; server < COUNT_OF(servers); server++) {
        for (size_t number = 0; recorded_read(servers[server], number, &recorded); number++) {
            struct kv_batch_list events;
            assert_int_equal(kv_batch_open(buf_bytes(&recorded.payload), &events, &error), STATUS_OK);
            assert_int_equal(events.left, json_count(recorded.events));
            for (size_t i = 0; events.left > 0; i++, seen++) {
                struct kv_batch_event event;
                assert_int_equal(kv_batch_next(&events, &event, &error), STATUS_OK);
                assert_event(&event, json_at(recorded.events, i));
            }
            recorded_free(&recorded);
        }
    }
    assert_int_equal(seen, 11);
}

/* *last is the batch's last event. */
static enum status read_all(struct bytes payload, struct kv_batch_event *last)
{
    struct kv_batch_list events;
    enum status status = kv_batch_open(payload, &events, &error);
    while (status == STATUS_OK && events.left > 0)
        status = kv_batch_next(&events, last, &error);
    return status;
}

static void a_batch_that_is_cut_short_is_refused(void **state)
{
    (void)state;
    struct recorded recorded;
    CHECK(recorded_read("vllm", 2, &recorded));
    for (size_t length = 0; length + 1 < recorded.payload.length; length++) { /* the last byte is the rank */
        uint8_t *exact = mem_dup(recorded.payload.data, length);
        struct kv_batch_event event;
        assert_int_equal(read_all(bytes_of(exact, length), &event), STATUS_INVALID);
        mem_free(exact);
    }
    recorded_free(&recorded);
}

/* One block of one token, and then `key` with the msgpack `value`. */
static enum status read_with(const char *type, const char *key, const char *value, enum kv_batch_type *out)
{
    struct buf batch;
    buf_init(&batch, BATCH_BYTES_MAX);
    pack_event(&batch, type, 4);
    pack_pair(&batch, "block_size", PACK_UINT, 1);
    pack_pair(&batch, "block_hashes", PACK_ARRAY, 1);
    pack(&batch, PACK_INT, (uint64_t)-5);
    pack_pair(&batch, "token_ids", PACK_ARRAY, 1);
    pack(&batch, PACK_UINT, 7);
    pack_text(&batch, key);
    buf_append_text(&batch, value);
    struct kv_batch_event event = {0};
    const enum status status = read_all(buf_bytes(&batch), &event);
    *out = event.type;
    buf_free(&batch);
    return status;
}

static void only_plain_ids_on_the_device_are_taken(void **state)
{
    (void)state;
    static const struct {
        const char *type, *key, *value;
        enum kv_batch_type expected;
    } cases[] = {
        {"BlockStored", "new_key", "\x81\xa1k\x92\xc3\xa1v", KV_BATCH_STORED},
        {"BlockStored", "kv_cache_spec_kind", "\xadmla_attention", KV_BATCH_STORED},
        {"BlockStored", "kv_cache_spec_kind", "\xaesliding_window", KV_BATCH_CHECKPOINTS},
        {"BlockStored", "kv_cache_spec_kind", "\xa7unknown", KV_BATCH_OTHER},
        {"BlockStored", "medium", "\xa3SSD", KV_BATCH_OTHER},
        {"BlockRemoved", "medium", "\xa3SSD", KV_BATCH_OTHER},
        {"BlockStored", "lora_id", "\x01", KV_BATCH_OTHER},
        {"BlockStored", "extra_keys", "\x91\x92\xa5image\xa4salt", KV_BATCH_OTHER},
        {"BlockStored", "extra_keys", "\x92\xc0\x91\xa5image", KV_BATCH_STORED}, /* up to the image */
        {"BlockStored", "token_ids", "\x92\x01\x02", KV_BATCH_OTHER},
        {"BlockStored", "token_ids", "\x91\xcf\x21\x01\x01\x01\x01\x01\x01\x01", KV_BATCH_STORED}, /* of an image */
        {"BlockMoved", "block_hashes", "\xa1?", KV_BATCH_OTHER},
        {"AllBlocksCleared", "new_key", "\xc0", KV_BATCH_CLEARED},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        enum kv_batch_type type;
        assert_int_equal(read_with(cases[i].type, cases[i].key, cases[i].value, &type), STATUS_OK);
        if (type != cases[i].expected)
            fail_msg("case %zu (%s) is of type %d", i, cases[i].key, type);
    }
}

static void a_value_that_does_not_fit_is_named(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"token_ids", "\x91\xff"},     {"token_ids", "\x91\xcf\x81\x01\x01\x01\x01\x01\x01\x01"},
        {"block_hashes", "\x91\xa1h"}, {"block_hashes", "\x01"},
        {"block_size", "\xff"},        {"parent_block_hash", "\xa1h"},
        {"cache_salt", "\x01"},        {"extra_keys", "\x01"},
        {"group_idx", "\xc3"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        enum kv_batch_type type;
        assert_int_equal(read_with("BlockStored", cases[i][0], cases[i][1], &type), STATUS_INVALID);
        assert_non_null(strstr(error.text, cases[i][0]));
    }
}

static void the_form_of_older_servers_is_unsupported(void **state)
{
    (void)state;
    struct kv_batch_event event;
    assert_int_equal(read_all(BYTES_LITERAL("\x92\x01\x91\x91\xb0"
                                            "AllBlocksCleared"),
                              &event),
                     STATUS_UNSUPPORTED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(recorded_batches_are_read_as_their_servers_meant_them),
        cmocka_unit_test(a_batch_that_is_cut_short_is_refused),
        cmocka_unit_test(only_plain_ids_on_the_device_are_taken),
        cmocka_unit_test(a_value_that_does_not_fit_is_named),
        cmocka_unit_test(the_form_of_older_servers_is_unsupported),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
