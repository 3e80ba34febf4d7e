/* hub/s3 without a network. Servers check its signatures in tests/e2e/test_storage.py and test_storage_servers.py. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "hub/s3.h"

static void test_bad_urls_are_refused_without_being_quoted(void **state)
{
    (void)state;
    static const char *const bad[] = {
        "s3://", "s3:///x", "s3://../x", "s3://b/../x", "s3://b@12/x", "s3://id:hidden@b/x", "s3://b?x", "s3://b/x\ny"};
    struct hub_s3_place place;
    struct error error;
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        assert_int_equal(hub_s3_parse(bad[i], &place, &error), STATUS_INVALID);
        assert_null(strstr(error.text, "hidden"));
    }
    assert_int_equal(hub_s3_parse("s3://b@0123456789ab/x y/", &place, NULL), STATUS_OK);
    assert_string_equal(place.revision, "0123456789ab");
    assert_string_equal(place.key, "x y");
}

static void test_the_host_follows_from_the_endpoint_or_the_region(void **state)
{
    (void)state;
    static const char *const rows[][4] = {{"http://store:9000/", "s3://b/k", "http://b.store:9000/k", "virtual"},
                                          {"http://10.0.0.1:9000", "s3://b/k", "http://10.0.0.1:9000/b/k", "virtual"},
                                          {NULL, "s3://b/k", "https://s3.eu-west-1.amazonaws.com/b/k", "path"},
                                          {NULL, "s3://b/k", "https://b.s3.eu-west-1.amazonaws.com/k"},
                                          {NULL, "s3://a.b/k", "https://s3.eu-west-1.amazonaws.com/a.b/k"},
                                          {"http://store:9000/", "s3://b/k", "http://store:9000/b/k"}};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        const struct hub_s3_settings settings = {.endpoint = rows[i][0], .style = rows[i][3], .region = "eu-west-1"};
        struct hub_s3_request request;
        assert_int_equal(hub_s3_sign(&settings, rows[i][1], 0, &request, NULL), STATUS_OK);
        assert_string_equal(buf_text(&request.url), rows[i][2]);
        assert_null(request.headers[0]);
        hub_s3_request_free(&request);
    }
}

static void test_bad_settings_are_refused_without_being_quoted(void **state)
{
    (void)state;
    static const struct hub_s3_settings bad[] = {{.region = "r", .endpoint = "http://a:hidden@store"},
                                                 {.region = "hidden/"},
                                                 {.region = "r", .style = "hidden"},
                                                 {.region = "r", .secret = "hidden"},
                                                 {.region = "r", .key_id = "hidden\r\n", .secret = "s"}};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        struct hub_s3_request request;
        struct error error;
        assert_int_equal(hub_s3_sign(&bad[i], "s3://b/k", 0, &request, &error), STATUS_DENIED);
        assert_null(strstr(error.text, "hidden"));
        hub_s3_request_free(&request);
    }
}

static void test_a_page_gives_only_safe_paths_and_must_be_whole(void **state)
{
    (void)state;
    struct bytes page = BYTES_LITERAL(
        "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>t&amp;</NextContinuationToken>"
        "<Contents><Key>m/</Key><Size>0</Size></Contents>"
        "<Contents><Key>m/../../x</Key><Size>1</Size></Contents>"
        "<Contents><Size>7</Size><Key>m/a&amp;b</Key></Contents></ListBucketResult>");
    struct hub_files files = {0};
    struct buf next;
    buf_init(&next, 100);
    assert_int_equal(hub_s3_read_page(page, &files, &next, NULL), STATUS_OK);
    assert_string_equal(buf_text(&next), "t&");
    assert_true(files.count == 1 && hub_files_find(&files, "m/a&b")->size == 7);
    while (page.length-- > 0) {
        assert_int_equal(hub_s3_read_page(page, &files, &next, NULL), STATUS_IO);
    }
    buf_free(&next);
    hub_files_free(&files);
}

static void test_refusals_get_their_own_remedy_and_lead_to_no_other_host(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"<Code>SecondLevelDomainForbidden</Code>", "AWS_S3_ADDRESSING_STYLE=virtual"},
        {"<Code>InvalidObjectState</Code><Region>hidden.example</Region>", "restore it"},
        {"<Message>hidden is not authorized to perform: kms:Decrypt on hidden", "the key needs kms:Decrypt"},
        {"<Message>to perform: hidden</Message><Region>r</Region>", "s3:ListBucket"}};
    const struct hub_s3_settings settings = {.region = "r", .key_id = "k", .style = "path"};
    struct hub_s3_route route = {0};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct error error;
        assert_false(hub_s3_learn(&route, &settings, &(struct hub_head){0}, bytes_of_text(rows[i][0])));
        assert_int_equal(hub_s3_refusal(&settings, "u", 403, bytes_of_text(rows[i][0]), &error), STATUS_DENIED);
        assert_non_null(strstr(error.text, rows[i][1]));
        assert_null(strstr(error.text, "hidden"));
    }
    struct hub_head head = {0};
    hub_head_line(&head, BYTES_LITERAL("x-amz-bucket-region: eu-north-1"));
    assert_true(hub_s3_learn(&route, &settings, &head, (struct bytes){0}));
    assert_string_equal(hub_s3_follow(&settings, &route).region, "eu-north-1");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_bad_urls_are_refused_without_being_quoted),
        cmocka_unit_test(test_the_host_follows_from_the_endpoint_or_the_region),
        cmocka_unit_test(test_bad_settings_are_refused_without_being_quoted),
        cmocka_unit_test(test_a_page_gives_only_safe_paths_and_must_be_whole),
        cmocka_unit_test(test_refusals_get_their_own_remedy_and_lead_to_no_other_host),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
