/* Promises of cli/models/served: only what is said changes, and what can't be is refused with the words that can. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/models/served.h"

static const struct proto_view_model model = {.replicas = 3,
                                              .ranks = 2,
                                              .stages = 1,
                                              .prefill_replicas = 1,
                                              .pool_tokens = 4096,
                                              .kv_type = BYTES_LITERAL("int8"),
                                              .tool_format = BYTES_LITERAL("hermes"),
                                              .client_specials = true};

static void test_only_what_is_said_changes(void **state)
{
    (void)state;
    struct proto_view_model record = model;
    struct error error = {0};
    assert_false(served_is_said(&(struct served_options){0}));
    assert_int_equal(served_apply(&(struct served_options){0}, &record, &error), STATUS_OK);
    assert_memory_equal(&record, &model, sizeof(model));
    const struct served_options said = {.replicas = 4, .layout = "pp=2", .tool_format = "auto", .roles = "decode=3"};
    assert_true(served_is_said(&said));
    assert_int_equal(served_apply(&said, &record, &error), STATUS_OK);
    assert_int_equal(record.replicas, 4);
    assert_int_equal(record.ranks, 1);
    assert_int_equal(record.stages, 2);
    assert_int_equal(record.prefill_replicas, 0);
    assert_int_equal(record.decode_replicas, 3);
    assert_int_equal(record.tool_format.length, 0);
    assert_int_equal(record.pool_tokens, 4096);
    assert_true(bytes_equal(record.kv_type, BYTES_LITERAL("int8")));
    assert_true(record.client_specials);
}

static void test_refusals_name_the_words(void **state)
{
    (void)state;
    static const struct {
        struct served_options options;
        const char *said;
    } bad[] = {{{.layout = "tp=0"}, "--layout is tp=N"},
               {{.layout = "pp=17"}, "pp up to 16"},
               {{.roles = "prefill=2,decode=2"}, "there are 3 replicas"},
               {{.roles = "both"}, "--roles is prefill=N,decode=N"},
               {{.kv_type = "int4"}, "--kv-type is f32, f16, bf16 or int8"},
               {{.client_specials = "yes"}, "--client-specials is text or tokens"},
               {{.reasoning_format = "aloud"}, "--reasoning auto, none"}};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        struct proto_view_model record = model;
        struct error error = {0};
        assert_int_equal(served_apply(&bad[i].options, &record, &error), STATUS_INVALID);
        if (strstr(error.text, bad[i].said) == NULL) {
            fail_msg("\"%s\" does not say \"%s\"", error.text, bad[i].said);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_only_what_is_said_changes),
                                       cmocka_unit_test(test_refusals_name_the_words)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
