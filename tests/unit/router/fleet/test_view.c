/* The newest view wins, and only a view is one; keys belong to tenants. */
#include "base/crypto.h"
#include "router/fleet/view.h"
#include "tests/unit/router/support.h"

static const uint8_t secret[32] = {9};

static void encode_view(struct buf *out, uint64_t incarnation, uint64_t index)
{
    uint8_t hash[32], orphan[32], limited[32];
    struct bytes key = BYTES_LITERAL("sk-good"), other = BYTES_LITERAL("sk-orphan"), few = BYTES_LITERAL("sk-few");
    crypto_blake2b(hash, bytes_of(NULL, 0), &key, 1);
    crypto_blake2b(orphan, bytes_of(NULL, 0), &other, 1);
    crypto_blake2b(limited, bytes_of(NULL, 0), &few, 1);
    struct proto_name its_models[] = {{.name = BYTES_LITERAL("gone")}, {.name = BYTES_LITERAL("m")}};
    struct proto_view_key keys[] = {
        {.hash = bytes_of(hash, 32), .tenant = BYTES_LITERAL("default")},
        {.hash = bytes_of(limited, 32),
         .tenant = BYTES_LITERAL("default"),
         .models = its_models,
         .models_count = 2,
         .expires_s = 100},
        {.hash = bytes_of(orphan, 32), .tenant = BYTES_LITERAL("gone")},
    };
    struct proto_view_tenant tenants[] = {{.name = BYTES_LITERAL("default"), .secret = bytes_of(secret, 32)}};
    struct proto_view_model models[] = {{.name = BYTES_LITERAL("m"), .path = BYTES_LITERAL("/m.gguf")},
                                        {.name = BYTES_LITERAL("o"), .path = BYTES_LITERAL("/o.gguf")}};
    const struct proto_view view = {.incarnation = incarnation,
                                    .index = index,
                                    .keys = keys,
                                    .keys_count = 3,
                                    .tenants = tenants,
                                    .tenants_count = 1,
                                    .models = models,
                                    .models_count = 2};
    struct error why;
    buf_clear(out);
    assert_int_equal(proto_encode(out, PROTO_VIEW, &view, &why), STATUS_OK);
}

static void the_highest_wins(void **state)
{
    (void)state;
    struct view view;
    struct buf frame;
    struct error why;
    view_init(&view);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    encode_view(&frame, 1, 5);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_OK);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_AGAIN);
    encode_view(&frame, 1, 4);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_AGAIN);
    encode_view(&frame, 2, 1);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_OK);
    assert_int_equal(view.now.index, 1);
    assert_true(bytes_equal(buf_bytes(&view.frame), buf_bytes(&frame)));
    encode_view(&frame, 1, 9);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_AGAIN);
    buf_free(&frame);
    view_free(&view);
}

static const char *called(const struct view *view, const struct proto_view_key *key, const char *name)
{
    static char text[16];
    const struct proto_view_model *model = view_model_for(view, key, bytes_of_text(name));
    const struct bytes own = model != NULL ? model->name : BYTES_LITERAL("-");
    snprintf(text, sizeof(text), "%.*s", (int)own.length, (const char *)own.data);
    return text;
}

static void a_repository_names_its_model_unless_the_name_is_taken(void **state)
{
    (void)state;
    struct proto_name alias = {BYTES_LITERAL("org/Taken")}, only = {BYTES_LITERAL("new")};
    struct proto_view_model models[] = {
        {.name = BYTES_LITERAL("new"), .path = BYTES_LITERAL("/hub/models--org--Big-1B/snapshots/b2"), .created_s = 2},
        {.name = BYTES_LITERAL("old"), .path = BYTES_LITERAL("/hub/models--org--Big-1B/snapshots/a1"), .created_s = 1},
        {.name = BYTES_LITERAL("far"),
         .path = BYTES_LITERAL("/srv/far"),
         .source = BYTES_LITERAL("https://hub.example/org/Far/resolve/main"),
         .aliases = &alias,
         .aliases_count = 1},
        {.name = BYTES_LITERAL("late"), .path = BYTES_LITERAL("/hub/models--org--Taken/snapshots/c3")}};
    const struct proto_view wanted = {.index = 1, .models = models, .models_count = COUNT_OF(models)};
    const struct proto_view_key any = {0}, limited = {.models = &only, .models_count = 1};
    struct view view;
    struct buf frame;
    struct error why;
    view_init(&view);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, PROTO_VIEW, &wanted, &why), STATUS_OK);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_OK);
    assert_string_equal(called(&view, &any, "org/Big-1B"), "old");
    assert_string_equal(called(&view, &any, "org/Far"), "far");
    assert_string_equal(called(&view, &any, "org/Taken"), "far");
    assert_string_equal(called(&view, &any, "org/Big"), "-");
    assert_string_equal(called(&view, &any, "/Far"), "-");
    assert_string_equal(called(&view, &limited, "org/Big-1B"), "new");
    assert_string_equal(called(&view, &limited, "org/Far"), "-");
    buf_free(&frame);
    view_free(&view);
}

static void what_is_no_view_changes_nothing(void **state)
{
    (void)state;
    struct view view;
    struct buf frame;
    struct error why;
    view_init(&view);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    encode_view(&frame, 1, 5);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_OK);
    encode_view(&frame, 1, 6);
    struct bytes cut = buf_bytes(&frame);
    cut.length--;
    assert_int_equal(view_offer(&view, cut, &why), STATUS_INVALID);
    const struct proto_view_same same = {.index = 7};
    buf_clear(&frame);
    assert_int_equal(proto_encode(&frame, PROTO_VIEW_SAME, &same, &why), STATUS_OK);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_INVALID);
    assert_int_equal(view.now.index, 5);
    buf_free(&frame);
    view_free(&view);
}

static void keys_belong_to_tenants(void **state)
{
    (void)state;
    struct view view;
    struct buf frame;
    struct error why;
    view_init(&view);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    struct view_caller caller;
    assert_false(view_caller(&view, BYTES_LITERAL("sk-good"), 0, &caller));
    encode_view(&frame, 1, 5);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_OK);
    assert_true(view_caller(&view, BYTES_LITERAL("sk-good"), UINT64_MAX, &caller)); /* it never expires */
    assert_true(bytes_equal(caller.tenant->name, BYTES_LITERAL("default")));
    assert_false(view_caller(&view, BYTES_LITERAL("sk-goo"), 0, &caller));
    assert_false(view_caller(&view, BYTES_LITERAL(""), 0, &caller));
    assert_false(view_caller(&view, BYTES_LITERAL("sk-orphan"), 0, &caller));
    assert_non_null(view_model(&view, BYTES_LITERAL("m")));
    assert_null(view_model(&view, BYTES_LITERAL("n")));
    buf_free(&frame);
    view_free(&view);
}

static void a_key_has_its_models_and_its_time(void **state)
{
    (void)state;
    struct view view;
    struct buf frame;
    struct error why;
    struct view_caller all, few;
    view_init(&view);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    encode_view(&frame, 1, 5);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_OK);
    assert_true(view_caller(&view, BYTES_LITERAL("sk-good"), 99, &all));
    assert_true(view_caller(&view, BYTES_LITERAL("sk-few"), 99, &few));
    assert_false(view_caller(&view, BYTES_LITERAL("sk-few"), 100, &few));
    assert_non_null(view_model_for(&view, all.key, BYTES_LITERAL("o")));
    assert_non_null(view_model_for(&view, few.key, BYTES_LITERAL("m")));
    assert_null(view_model_for(&view, few.key, BYTES_LITERAL("o")));    /* another's */
    assert_null(view_model_for(&view, few.key, BYTES_LITERAL("gone"))); /* its own, but there is none */
    buf_free(&frame);
    view_free(&view);
}

static void a_tenants_adapter_has_no_name_for_others(void **state)
{
    (void)state;
    struct proto_name aliases[] = {{BYTES_LITERAL("shared")}, {BYTES_LITERAL("its")}}, only = {BYTES_LITERAL("own")};
    struct proto_view_model models[] = {{.name = only.name,
                                         .path = BYTES_LITERAL("/hub/models--org--Own/snapshots/a1"),
                                         .base = only.name,
                                         .private_base = BYTES_LITERAL("base"),
                                         .tenant = BYTES_LITERAL("bank"),
                                         .aliases = aliases,
                                         .aliases_count = 2},
                                        {.name = BYTES_LITERAL("base"), .aliases = aliases, .aliases_count = 1}};
    const struct proto_view wanted = {.index = 1, .models = models, .models_count = COUNT_OF(models)};
    const struct proto_view_key owner = {.tenant = BYTES_LITERAL("bank")}, other = {.tenant = BYTES_LITERAL("shop")},
                                limited = {.tenant = other.tenant, .models = &only, .models_count = 1};
    const char *const names[] = {"own", "its", "org/Own"};
    struct view view;
    struct buf frame;
    struct error why;
    view_init(&view);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, PROTO_VIEW, &wanted, &why), STATUS_OK);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &why), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        assert_string_equal(called(&view, &owner, names[i]), "own");
        assert_string_equal(called(&view, &other, names[i]), "-");
        assert_string_equal(called(&view, &limited, names[i]), "-");
    }
    assert_string_equal(called(&view, &other, "shared"), "base");
    assert_true(bytes_is(view_only_model(&view, &other), "base"));
    assert_false(view_key_may_reach(&view, &limited, models[1].name));
    assert_ptr_equal(view_host(&view, view_model(&view, only.name)), view_model(&view, models[1].name));
    buf_free(&frame);
    view_free(&view);
}

static int set_up(void **state)
{
    (void)state;
    return crypto_init() == STATUS_OK ? 0 : 1;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_highest_wins),
        cmocka_unit_test(a_repository_names_its_model_unless_the_name_is_taken),
        cmocka_unit_test(a_tenants_adapter_has_no_name_for_others),
        cmocka_unit_test(what_is_no_view_changes_nothing),
        cmocka_unit_test(keys_belong_to_tenants),
        cmocka_unit_test(a_key_has_its_models_and_its_time),
    };
    return cmocka_run_group_tests(tests, set_up, NULL);
}
