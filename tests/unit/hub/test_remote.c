/* hub/remote: which names in a fleet file leave a model as it is, and what such a model is called. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "hub/remote.h"
#include "model/desc.h"

#define COMMIT "c0ffee0000000000000000000000000000000000"
#define PINNED "hf://a/b/resolve/" COMMIT
#define TAGGED "hf://a/b/resolve/refs%2Fv1=" COMMIT

static void test_a_name_matches_what_it_once_stood_for(void **state)
{
    (void)state;
    static const char *const rows[][3] = {
        /* the path, a name that matches, and one that doesn't */
        {PINNED, "a/b", "a/bc"},
        {PINNED, "a/b@" COMMIT, "a/b@v1"},
        {TAGGED, "a/b@refs/v1", "a/b"},
        {PINNED "/x-BF16.gguf", "a/b:bf16", "a/b:F16"},
        {PINNED "/sub", "hf.co/a/b/tree/main/sub", "a/b"},
        {"s3://b@0123456789ab/v10", "s3://b/v10/", "s3://b/v1"},
        {"s3://b@0123456789ab/v1/x.gguf", "s3://b/v1", "s3://b@ba9876543210/v1"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_true(hub_remote_matches(rows[i][0], rows[i][0]) && hub_remote_matches(rows[i][0], rows[i][1]));
        assert_false(hub_remote_matches(rows[i][0], rows[i][2]));
    }
}

static void test_each_host_uses_its_own_mirror(void **state)
{
    (void)state;
    char endpoint[] = "http://mirror";
    struct buf url;
    buf_init(&url, 200);
    assert_int_equal(hub_remote_url(&(struct hub_settings){.endpoint = endpoint}, TAGGED "/x%20y", &url, NULL),
                     STATUS_OK);
    assert_string_equal(buf_text(&url), "http://mirror/a/b/resolve/" COMMIT "/x%20y");
    buf_free(&url);
}

static void test_a_model_is_not_named_after_its_revision(void **state)
{
    (void)state;
    static const char *const paths[] = {PINNED, TAGGED "/onnx/model.onnx", "s3://b@0123456789ab", "s3://a/b-Q8_0.gguf"};
    for (size_t i = 0; i < COUNT_OF(paths); i++) {
        char name[97];
        model_id_of_path(paths[i], name, sizeof(name));
        assert_string_equal(name, "b");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_name_matches_what_it_once_stood_for),
        cmocka_unit_test(test_each_host_uses_its_own_mirror),
        cmocka_unit_test(test_a_model_is_not_named_after_its_revision),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
