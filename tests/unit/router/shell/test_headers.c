/* The lines above every answer, and what browsers ask first. */
#include "router/shell/headers.h"
#include "tests/unit/router/support.h"

static void every_answer_has_a_date_and_an_id(void **state)
{
    (void)state;
    struct buf out;
    buf_init(&out, 4096);
    headers_write(&out, 784111777, "req_00000000000000ab", NULL); /* RFC 9110's example */
    assert_string_equal(buf_text(&out),
                        "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\nx-request-id: req_00000000000000ab\r\n");
    buf_clear(&out);
    headers_write(&out, 0, "mine", "https://chat.example.com");
    assert_non_null(strstr(buf_text(&out), "\r\nAccess-Control-Allow-Origin: https://chat.example.com\r\n"));
    buf_free(&out);
}

static void a_clients_id_is_kept_if_it_is_one(void **state)
{
    (void)state;
    char id[ACCESS_ID_MAX + 1], long_one[ACCESS_ID_MAX + 2];
    memset(long_one, 'x', sizeof(long_one));
    headers_take_id(id, BYTES_LITERAL("order-4711/a=b"), 1);
    assert_string_equal(id, "order-4711/a=b");
    headers_take_id(id, bytes_of(long_one, ACCESS_ID_MAX), 1);
    assert_int_equal(strlen(id), ACCESS_ID_MAX);
    const struct bytes wrong[] = {bytes_of(long_one, ACCESS_ID_MAX + 1), BYTES_LITERAL(""), BYTES_LITERAL("a b"),
                                  BYTES_LITERAL("a\x7f"), BYTES_LITERAL("\xc3\xa4")};
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        headers_take_id(id, wrong[i], 0xab);
        assert_string_equal(id, "req_00000000000000ab");
    }
}

static void an_origin_is_checked(void **state)
{
    (void)state;
    static const char *const fine[] = {"*", "http://127.0.0.1:3000", "https://chat.example.com", "app://obsidian.md"};
    static const char *const wrong[] = {
        "", "chat.example.com", "https://", "https://a.example/", "https://a b", "https://a\r\nx: y"};
    struct error error;
    for (size_t i = 0; i < COUNT_OF(fine); i++) {
        assert_int_equal(headers_check_origin(fine[i], &error), STATUS_OK);
    }
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        assert_int_equal(headers_check_origin(wrong[i], &error), STATUS_INVALID);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_answer_has_a_date_and_an_id),
        cmocka_unit_test(a_clients_id_is_kept_if_it_is_one),
        cmocka_unit_test(an_origin_is_checked),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
