/* Promises of split: long prompts leave busy replicas alone, short ones and single tokens stay, nobody queues for long
 * to spare others. */
#include "sched/routing/split.h"
#include "tests/unit/sched/support.h"

static const struct split_question usual = {
    .uncached_tokens = 4000, .new_tokens_max = 100, .decode_streams = 8, .decode_s = 2, .prefill_s = 2};

static void long_prompts_leave_busy_replicas_alone(void **state)
{
    (void)state;
    struct split_question question = usual;
    assert_true(split_is_worth(&question));
    question.prefill_s = 8;
    assert_true(split_is_worth(&question));
    question.prefill_s = 8.1; /* behind too many others */
    assert_false(split_is_worth(&question));
}

static void what_disturbs_nobody_stays(void **state)
{
    (void)state;
    struct split_question question = usual;
    question.uncached_tokens = SPLIT_TOKENS_LEAST - 1;
    assert_false(split_is_worth(&question));
    question = usual;
    question.new_tokens_max = 1; /* there is nothing to go on with */
    assert_false(split_is_worth(&question));
    question = usual;
    question.decode_streams = 0;
    assert_true(split_is_worth(&question));
    question.prefill_s = 2.1; /* idle here: the earlier first token counts */
    assert_false(split_is_worth(&question));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(long_prompts_leave_busy_replicas_alone),
        cmocka_unit_test(what_disturbs_nobody_stays),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
