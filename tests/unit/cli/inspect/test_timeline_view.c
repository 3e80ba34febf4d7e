/* The file for Perfetto: phases lie in layers, layers in plans, and each thread has a track without gaps or overlaps. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "cli/inspect/timeline_view.h"
#include "worker/engine/group/group.h"

static struct json *written(const struct timeline_track *tracks, size_t count, size_t plans)
{
    char *text = NULL;
    size_t length = 0;
    struct json *root = NULL;
    struct error error = {0};
    FILE *file = open_memstream(&text, &length);
    assert_non_null(file);
    assert_int_equal(timeline_view_write(file, "m/\"1\"", tracks, count), plans);
    assert_int_equal(fclose(file), 0);
    if (json_parse(bytes_of(text, length), &root, &error) != STATUS_OK) {
        fail_msg("%s in %s", error.text, text);
    }
    free(text);
    return root;
}

static void assert_slice(const struct json *event, size_t thread, const char *name, double from, double length)
{
    assert_string_equal(json_text(json_get(event, "ph")), "X");
    assert_string_equal(json_text(json_get(event, "name")), name);
    assert_int_equal(json_integer(json_get(event, "tid"), -1), thread + 1); /* Perfetto has no thread 0 */
    assert_true(json_number(json_get(event, "ts"), -1) == from);
    assert_true(json_number(json_get(event, "dur"), -1) == length);
}

static void phases_lie_in_layers_and_layers_in_plans(void **state)
{
    (void)state;
    struct timeline_mark first[] = {{1000, 0, 0, TIMELINE_SLEEP}, {2000, 7, 0, GROUP_ENTER},  {3000, 7, 0, GROUP_QKV},
                                    {4500, 7, 0, TIMELINE_WAIT},  {5000, 7, 0, GROUP_QKV},    {6000, 7, 1, GROUP_QKV},
                                    {7000, 7, 1, GROUP_DOWN},     {8000, 7, 2, GROUP_LOGITS}, {9000, 7, 2, GROUP_IDLE},
                                    {10000, 8, 0, GROUP_ENTER},   {11000, 8, 0, GROUP_QKV}};
    struct timeline_mark second[] = {{3000, 7, 0, GROUP_IDLE}, {3250, 7, 0, GROUP_QKV}, {3500, 7, 0, GROUP_QKV}};
    const struct timeline_track tracks[] = {{first, COUNT_OF(first)}, {second, COUNT_OF(second)}};
    struct json *root = written(tracks, COUNT_OF(tracks), 2);
    const struct json *const events = json_get(root, "traceEvents");
    const struct {
        const char *name;
        double from, length;
    } expected[] = {{"wait for work", 0, 1}, {"plan 7", 1, 7},  {"enter", 1, 1},
                    {"layer 0", 2, 3},       {"qkv", 2, 1.5},   {"wait for threads", 3.5, 0.5},
                    {"qkv", 4, 1},           {"layer 1", 5, 2}, {"qkv", 5, 1},
                    {"down", 6, 1},          {"logits", 7, 1},  {"schedule", 8, 1},
                    {"plan 8", 9, 1},        {"enter", 9, 1}};
    for (size_t i = 0; i < COUNT_OF(expected); i++) { /* behind the names of the process and the thread */
        assert_slice(json_at(events, 2 + i), 0, expected[i].name, expected[i].from, expected[i].length);
    }
    assert_int_equal(json_count(events), 2 + COUNT_OF(expected) + 3);
    assert_slice(json_at(events, 3 + COUNT_OF(expected)), 1, "wait for a plan", 2, 0.25);
    assert_slice(json_at(events, 4 + COUNT_OF(expected)), 1, "qkv", 2.25, 0.25);
    json_free(root);
}

static void nothing_is_a_file_too(void **state)
{
    (void)state;
    struct timeline_mark one = {1000, 7, 0, GROUP_QKV};
    const struct timeline_track tracks[] = {{NULL, 0}, {&one, 1}};
    json_free(written(tracks, 0, 0));
    json_free(written(tracks, 2, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(phases_lie_in_layers_and_layers_in_plans),
        cmocka_unit_test(nothing_is_a_file_too),
    };
    return cmocka_run_group_tests_name("cli.timeline_view", tests, NULL, NULL);
}
