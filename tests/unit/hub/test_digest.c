/* Digests as the hub has them: known answers, and the same in whatever pieces the bytes come. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "hub/digest.h"

static void known_answers(void **state)
{
    (void)state;
    static const struct {
        const char *text, *wanted;
    } rows[] = {
        {"", "e69de29bb2d1d6434b8b29ae775ad8c2e48c5391"},        /* git hash-object /dev/null */
        {"hello\n", "ce013625030ba8dba906f756967f9e9ca394464a"}, /* echo hello | git hash-object --stdin */
        {"hello\n", "f572d396fae9206628714fb2ce00f72e94f2258f"}, /* echo hello | sha1sum */
        {"hello\n", "5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03"},
    };
    char found[HUB_DIGEST_TEXT_MAX];
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct hub_digest digest;
        hub_digest_init(&digest, hub_digest_kind_of(rows[i].wanted), strlen(rows[i].text));
        hub_digest_update(&digest, rows[i].text, strlen(rows[i].text));
        assert_true(hub_digest_final(&digest, rows[i].wanted, found));
        assert_string_equal(found, rows[i].wanted);
        hub_digest_init(&digest, hub_digest_kind_of(rows[i].wanted), strlen(rows[i].text));
        hub_digest_update(&digest, "x", 1);
        assert_false(hub_digest_final(&digest, rows[i].wanted, found));
    }
}

/* Every length around the borders of blocks, whole and byte by byte. */
static void pieces(void **state)
{
    (void)state;
    uint8_t data[200], whole[20], parts[20];
    memset(data, 'a', sizeof data);
    for (size_t length = 0; length <= sizeof data; length++) {
        struct crypto_sha1 sha;
        crypto_sha1_init(&sha);
        crypto_sha1_update(&sha, data, length);
        crypto_sha1_final(&sha, whole);
        crypto_sha1_init(&sha);
        for (size_t i = 0; i < length; i++)
            crypto_sha1_update(&sha, data + i, 1);
        crypto_sha1_final(&sha, parts);
        assert_memory_equal(whole, parts, 20);
    }
    static const uint8_t of_56[] = {0xc2, 0xdb, 0x33, 0x0f, 0x60, 0x83, 0x85, 0x4c, 0x99, 0xd4,
                                    0xb5, 0xbf, 0xb6, 0xe8, 0xf2, 0x9f, 0x20, 0x1b, 0xe6, 0x99};
    struct crypto_sha1 sha;
    crypto_sha1_init(&sha);
    crypto_sha1_update(&sha, data, 56);
    crypto_sha1_final(&sha, whole);
    assert_memory_equal(whole, of_56, 20);
}

static void kinds(void **state)
{
    (void)state;
    assert_int_equal(hub_digest_kind_of("d41d8cd98f00b204e9800998ecf8427e"), HUB_DIGEST_NONE); /* an MD5 */
    assert_int_equal(hub_digest_kind_of("E69DE29BB2D1D6434B8B29AE775AD8C2E48C5391"), HUB_DIGEST_NONE);
    assert_int_equal(hub_digest_kind_of(""), HUB_DIGEST_NONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(known_answers), cmocka_unit_test(pieces),
                                       cmocka_unit_test(kinds)};
    return crypto_init() != STATUS_OK || cmocka_run_group_tests(tests, NULL, NULL);
}
