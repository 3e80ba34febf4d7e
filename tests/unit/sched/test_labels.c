/* Promises of sched/labels: a key once, its value replaced or taken away; what is not a label is told why. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "sched/labels.h"

static bool set(struct labels *labels, const char *label)
{
    return labels_set(labels, bytes_of_text(label));
}

static void test_a_node_has_each_key_once(void **state)
{
    (void)state;
    struct labels labels = {0}, asked = {0};
    assert_true(set(&labels, "gpu=h100") && set(&labels, "rack=r1") && set(&labels, "gpu=h200"));
    assert_int_equal(labels.count, 2);
    assert_string_equal(labels_value(&labels, "gpu"), "h200");
    assert_string_equal(labels_value(&labels, "gp"), "");
    assert_true(labels_have(&labels, &asked));
    assert_true(set(&asked, "rack=r1") && labels_have(&labels, &asked));
    assert_true(set(&asked, "gpu=h100") && !labels_have(&labels, &asked));
    assert_true(set(&labels, "gpu=") && set(&labels, "gpu="));
    assert_int_equal(labels.count, 1);
    assert_string_equal(labels_value(&labels, "rack"), "r1");
    const struct labels rest = {.list = {"rack=r1"}, .count = 1};
    assert_memory_equal(&labels, &rest, sizeof(rest)); /* states are compared by their bytes */
}

static void test_there_is_room_for_so_many(void **state)
{
    (void)state;
    struct labels labels = {0};
    char label[16];
    for (int i = 0; i <= LABELS_MAX; i++) {
        snprintf(label, sizeof(label), "k%d=v", i);
        assert_int_equal(set(&labels, label), i < LABELS_MAX);
    }
    assert_true(set(&labels, "k7=w") && set(&labels, "k7="));
    assert_int_equal(labels.count, LABELS_MAX - 1);
}

static void test_what_is_no_label(void **state)
{
    (void)state;
    static const char *const wrong[] = {"", "gpu", "gpu=", "=h100", "gpu=h 100", "gpu=a=b", "gpu=\xc3\xa4", "a,b=c"};
    char text[200];
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_non_null(labels_fault(bytes_of_text(wrong[i])));
    }
    assert_null(labels_fault(bytes_of_text("topology.kubernetes.io/zone=eu-1_a")));
    memset(text, 'a', sizeof(text));
    memcpy(text + 10, "=", 1);
    assert_null(labels_fault(bytes_of(text, LABEL_BYTES - 1)));
    assert_non_null(labels_fault(bytes_of(text, LABEL_BYTES)));
    assert_non_null(labels_key_fault(bytes_of(text + 11, LABEL_KEY_BYTES)));
    assert_null(labels_key_fault(bytes_of(text + 11, LABEL_KEY_BYTES - 1)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_node_has_each_key_once),
        cmocka_unit_test(test_there_is_room_for_so_many),
        cmocka_unit_test(test_what_is_no_label),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
