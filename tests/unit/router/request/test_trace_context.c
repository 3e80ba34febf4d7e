/* W3C's trace context: what callers send goes on, what is none begins a trace, and shares of traces are chosen alike. */
#include "router/request/trace_context.h"
#include "tests/unit/router/lab.h"

#define TRACE  "4bf92f3577b34da6a3ce929d0e0e4736"
#define CALLER "00f067aa0ba902b7"

static const uint8_t random_bytes[24] = {1,  2,  3,  4,  5,    6,    7,    8,    9,    10,   11,   12,
                                         13, 14, 15, 16, 0xa1, 0xa2, 0xa3, 0xa4, 0xa5, 0xa6, 0xa7, 0xa8};
#define NEW_TRACE "0102030405060708090a0b0c0d0e0f10"
#define OWN       "a1a2a3a4a5a6a7a8"

static struct trace_context take(const char *parent, const char *state)
{
    struct trace_context context;
    trace_context_begin(&context, bytes_of_text(parent), bytes_of_text(state), random_bytes, 0);
    return context;
}

static void the_callers_trace_goes_on(void **state)
{
    (void)state;
    const struct trace_context recorded = take("00-" TRACE "-" CALLER "-01", "congo=t61rcWkgMzE, rojo=1");
    assert_string_equal(recorded.own, "00-" TRACE "-" OWN "-01");
    assert_string_equal(recorded.caller, CALLER);
    assert_string_equal(recorded.state, "congo=t61rcWkgMzE, rojo=1");
    assert_true(recorded.recorded);
    assert_true(bytes_equal(trace_context_id(&recorded), BYTES_LITERAL(TRACE)));
    assert_true(bytes_equal(trace_context_span(&recorded), BYTES_LITERAL(OWN)));
    const struct trace_context other = take("00-" TRACE "-" CALLER "-02", "");
    assert_string_equal(other.own, "00-" TRACE "-" OWN "-00"); /* flags that nobody here knows do not go on */
    assert_false(other.recorded);
}

static void later_versions_may_say_more(void **state)
{
    (void)state;
    assert_string_equal(take("01-" TRACE "-" CALLER "-01", "").caller, CALLER);
    assert_string_equal(take("cc-" TRACE "-" CALLER "-01-what.the-future-brings", "").own, "00-" TRACE "-" OWN "-01");
}

static void what_is_no_context_begins_a_trace(void **state)
{
    (void)state;
    static const char *const wrong[] = {
        "",
        "00",
        "00-" TRACE "-" CALLER,
        "00-" TRACE "-" CALLER "-1",
        "00-" TRACE "-" CALLER "-01-",
        "00-" TRACE "-" CALLER "-01,00-" TRACE "-" CALLER "-01",
        "cc-" TRACE "-" CALLER "-01.x",
        "ff-" TRACE "-" CALLER "-01",
        "0g-" TRACE "-" CALLER "-01",
        "00-" TRACE "-" CALLER "-0x",
        "00_" TRACE "-" CALLER "-01",
        "00-" TRACE "_" CALLER "-01",
        "00-" TRACE "-" CALLER "_01",
        "00-4BF92F3577B34DA6A3CE929D0E0E4736-" CALLER "-01",
        "00-00000000000000000000000000000000-" CALLER "-01",
        "00-" TRACE "-0000000000000000-01",
        "00-" TRACE "-00f067aa0ba902b\xc3-01",
    };
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        const struct trace_context context = take(wrong[i], "congo=1");
        assert_string_equal(context.own, "00-" NEW_TRACE "-" OWN "-00");
        assert_string_equal(context.caller, "");
        assert_string_equal(context.state, ""); /* it was the other trace's */
    }
}

static void a_state_that_is_none_is_dropped_alone(void **state)
{
    (void)state;
    char long_one[TRACE_STATE_MAX + 2] = "a=", many[4 * 33] = "";
    memset(long_one + 2, 'x', TRACE_STATE_MAX - 1);
    for (int i = 0; i < 33; i++) {
        memcpy(many + 4 * i, "a=1,", 4);
    }
    many[4 * 33 - 1] = '\0';
    const char *const wrong[] = {"a", "=1", "a=1,b", "a=\x7f", "a=\n", "a=\xc3\xa4", long_one, many};
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        const struct trace_context context = take("00-" TRACE "-" CALLER "-01", wrong[i]);
        assert_string_equal(context.caller, CALLER);
        assert_string_equal(context.state, "");
    }
    long_one[TRACE_STATE_MAX] = '\0';
    many[4 * 32 - 1] = '\0';
    const char *const fine[] = {"a=1,,b=2", "a=1, \t,b=2", "a=", long_one, many};
    for (size_t i = 0; i < COUNT_OF(fine); i++) {
        assert_string_equal(take("00-" TRACE "-" CALLER "-01", fine[i]).state, fine[i]);
    }
}

static bool is_recorded(const char *parent, uint8_t high, double share)
{
    uint8_t random[24] = {0};
    struct trace_context context;
    random[9] = high; /* of the bytes that choose */
    trace_context_begin(&context, bytes_of_text(parent), (struct bytes){0}, random, share);
    assert_int_equal(context.own[TRACE_PARENT_LENGTH - 1], context.recorded ? '1' : '0');
    return context.recorded;
}

static void a_share_of_the_traces_is_recorded(void **state)
{
    (void)state;
    size_t count = 0;
    for (unsigned high = 0; high < 256; high++) {
        count += is_recorded("", (uint8_t)high, 0.25);
        assert_true(is_recorded("", (uint8_t)high, 1));
        assert_false(is_recorded("", (uint8_t)high, 0));
    }
    assert_int_equal(count, 64);
    assert_true(is_recorded("00-" TRACE "-" CALLER "-01", 0, 0)); /* the caller has said so */
    assert_false(is_recorded("00-" TRACE "-" CALLER "-00", 255, 1));
}

static void ids_are_never_zero(void **state)
{
    (void)state;
    static const uint8_t zeros[24] = {0};
    struct trace_context context;
    trace_context_begin(&context, (struct bytes){0}, (struct bytes){0}, zeros, 0);
    assert_string_equal(context.own, "00-00000000000000000000000000000001-0000000000000001-00");
}

static void engines_get_it_with_every_attempt(void **state)
{
    (void)state;
    const struct trace_context context = take("00-" TRACE "-" CALLER "-01", "");
    struct lab *lab = lab_new(2);
    lab->trace = &context;
    const uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    const size_t first = lab_where(lab, request);
    assert_string_equal(lab_last(lab, first)->traceparent, "00-" TRACE "-" OWN "-01");
    lab_down(lab, first);
    assert_string_equal(lab_last(lab, 1 - first)->traceparent, "00-" TRACE "-" OWN "-01");
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_callers_trace_goes_on),         cmocka_unit_test(later_versions_may_say_more),
        cmocka_unit_test(what_is_no_context_begins_a_trace), cmocka_unit_test(a_state_that_is_none_is_dropped_alone),
        cmocka_unit_test(a_share_of_the_traces_is_recorded), cmocka_unit_test(ids_are_never_zero),
        cmocka_unit_test(engines_get_it_with_every_attempt),
    };
    return cmocka_run_group_tests_name("router.trace_context", tests, NULL, NULL);
}
