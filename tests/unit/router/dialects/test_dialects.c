/* The table of dialects: its rows are complete, and the numbers that other routers read stay as they were released. */
#include "router/dialects/dialects.h"
#include "tests/unit/router/support.h"

static void released_record_kinds_keep_their_endpoints(void **state)
{
    (void)state;
    static const char *const paths[] = {
        [0] = "/v1/chat/completions", [1] = "/v1/completions", [5] = "/v1/responses", [6] = "/v1/messages"};
    for (size_t kind = 0; kind < COUNT_OF(paths); kind++) {
        const struct dialect_endpoint *endpoint = dialects_find_record(kind);
        assert_string_equal(endpoint != NULL ? endpoint->path : "", paths[kind] != NULL ? paths[kind] : "");
    }
}

static void check_dialect(const struct dialect *it)
{
    assert_true(it->begin && it->part && it->finish && it->end && it->failed && it->whole);
    assert_true(it->status && it->error && it->too_long && it->rate_limit && it->models && it->model);
    assert_true((it->open == NULL) == (it->close == NULL));
    assert_true(it->endpoints[0].task == DIALECT_CALL && it->endpoints[0].kind <= OPENAI_COMPLETION);
    for (size_t i = 0; i < it->endpoints_count; i++) {
        const struct dialect_endpoint *endpoint = &it->endpoints[i];
        assert_ptr_equal(endpoint->dialect, it);
        assert_ptr_equal(dialects_find_endpoint(bytes_of_text(endpoint->path)), endpoint);
        assert_true(!endpoint->is_resumable || dialects_find_record(endpoint->record_kind) == endpoint);
        if (endpoint->task != DIALECT_CALL) {
            assert_non_null(it->fact);
            continue;
        }
        assert_true((endpoint->read != NULL && endpoint->translate == NULL) ==
                    (it->read_head != NULL || endpoint->takes_form));
        assert_in_range(strlen(endpoint->id_prefix), 1, 15); /* 32 digits follow, and an id has at most 47 bytes */
    }
}

static void rows_are_complete_and_share_no_path_or_number(void **state)
{
    (void)state;
    size_t count = 0;
    for (const struct dialect *const *row = dialects; *row != NULL; row++, count++) {
        check_dialect(*row);
    }
    assert_true(count >= 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(released_record_kinds_keep_their_endpoints),
        cmocka_unit_test(rows_are_complete_and_share_no_path_or_number),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
