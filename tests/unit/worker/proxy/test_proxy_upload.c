/* Promise: a passed body that lacks a piece, or that came for another attempt, never reaches a server. That holds for routers that tell
 * its length, and for older ones that tell its digest. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/crypto.h"
#include "worker/runner/upload.h"

static bool is_claimed(uint64_t attempt, const char *first, const char *second)
{
    const struct bytes body = BYTES_LITERAL("one two");
    uint8_t digest[IMAGE_DIGEST_BYTES];
    crypto_blake2b(digest, (struct bytes){0}, &body, 1);
    struct submit_upload upload = {0};
    submit_upload_add(&upload, &(struct proto_image){.stream = 1, .attempt = attempt, .data = bytes_of_text(first)});
    submit_upload_add(&upload, &(struct proto_image){.stream = 1, .attempt = attempt, .data = bytes_of_text(second)});
    const struct proto_submit submit = {
        .stream = 1, .attempt = 2, .body_digest = bytes_of(digest, sizeof(digest)), .body_bytes = body.length};
    const bool is_whole = submit_upload_claim(&upload, &submit);
    submit_upload_free(&upload);
    return is_whole;
}

static void only_a_whole_body_is_claimed(void **state)
{
    (void)state;
    assert_true(is_claimed(2, "one ", "two"));
    assert_false(is_claimed(2, "", "two"));
    assert_false(is_claimed(1, "six ", "two"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_a_whole_body_is_claimed)};
    return crypto_init() != STATUS_OK || cmocka_run_group_tests(tests, NULL, NULL) != 0;
}
