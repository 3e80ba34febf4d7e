/* Records as JSON: under their fields' names, without zeros, and never with a blob. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/json.h"

static void zeros_and_secrets_are_left_out(void **state)
{
    (void)state;
    const struct proto_view_tenant tenants[] = {
        {.name = BYTES_LITERAL("a\"b"), .secret = BYTES_LITERAL("secret"), .ttft_ms = 5, .takes_fallback = true},
        {.ttft_ms = 0}};
    struct buf out;
    buf_init(&out, 4096);
    proto_json_list(&out, "view_tenant", tenants, 2);
    assert_string_equal(buf_text(&out), "[{\"name\":\"a\\\"b\",\"ttft_ms\":5,\"takes_fallback\":true},{}]");
    buf_free(&out);
}

static void records_nest(void **state)
{
    (void)state;
    struct proto_rollout_step step = {
        .result = {.counts.gap = 0.5, .old_counts = (const uint32_t[]){3, 0}, .old_counts_count = 2}};
    struct buf out;
    buf_init(&out, 4096);
    proto_json(&out, "rollout", &(struct proto_rollout){.steps = &step, .steps_count = 1});
    assert_string_equal(buf_text(&out), "{\"steps\":[{\"result\":{\"counts\":{\"gap\":0.5},\"old_counts\":[3,0]}}]}");
    buf_free(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(zeros_and_secrets_are_left_out),
                                       cmocka_unit_test(records_nest)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
