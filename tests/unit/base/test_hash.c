/* Tests of base/hash: RFC 3720's CRC-32C vectors, the fast path against the plain one, and xxHash's empty input. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/hash.h"
#include "base/rng.h"

static void crc32c_vectors(void **state)
{
    (void)state;
    uint8_t data[32];
    assert_true(hash_crc32c(0, "123456789", 9) == 0xe3069283);
    assert_true(hash_crc32c(0, "", 0) == 0);
    memset(data, 0, sizeof data);
    assert_true(hash_crc32c(0, data, sizeof data) == 0x8a9136aa);
    memset(data, 0xff, sizeof data);
    assert_true(hash_crc32c(0, data, sizeof data) == 0x62a8ab43);
    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (uint8_t)i;
    assert_true(hash_crc32c(0, data, sizeof data) == 0x46dd794e);
    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (uint8_t)(31 - i);
    assert_true(hash_crc32c(0, data, sizeof data) == 0x113fdb5c);
    assert_true(hash_crc32c_plain(0, data, sizeof data) == 0x113fdb5c);
}

/* Every length, alignment and cut gives the same sum on both paths. */
static void crc32c_paths_agree(void **state)
{
    (void)state;
    uint8_t data[300];
    struct rng rng;
    rng_init(&rng, 3);
    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (uint8_t)rng_u64(&rng);
    for (size_t start = 0; start < 9; start++) {
        for (size_t length = 0; length <= sizeof data - start; length++) {
            uint32_t whole = hash_crc32c_plain(0, data + start, length);
            assert_true(hash_crc32c(0, data + start, length) == whole);
            size_t cut = (size_t)rng_below(&rng, length + 1);
            uint32_t head = hash_crc32c(0, data + start, cut);
            assert_true(hash_crc32c(head, data + start + cut, length - cut) == whole);
        }
    }
}

/* With every rest behind its words, and from any state. */
static void crc32c_of_long_data(void **state)
{
    (void)state;
    static uint8_t data[10000];
    struct rng rng;
    rng_init(&rng, 4);
    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (uint8_t)rng_u64(&rng);
    for (int i = 0; i < 2000; i++) {
        const size_t start = (size_t)rng_below(&rng, 9), length = (size_t)rng_below(&rng, sizeof data - 8);
        const uint32_t before = (uint32_t)rng_u64(&rng);
        assert_true(hash_crc32c(before, data + start, length) == hash_crc32c_plain(before, data + start, length));
    }
}

static void xx64(void **state)
{
    (void)state;
    assert_true(hash_xx64("", 0, 0) == 0x2d06800538d394c2u);
    assert_true(hash_xx64(NULL, 0, 0) == hash_xx64("", 0, 0));
    assert_true(hash_xx64("a", 1, 0) != hash_xx64("a", 1, 1));
    assert_true(hash_xx64("a", 1, 0) != hash_xx64("b", 1, 0));
    uint8_t data[5000]; /* so long that the widest vectors are used, which must not change it */
    for (size_t i = 0; i < sizeof(data); i++)
        data[i] = (uint8_t)(i * 7);
    assert_true(hash_xx64(data, sizeof(data), 3) == 0x434ff9c528fb6880u);
    uint32_t each[sizeof(data) / 4]; /* routers of all releases must give a passed prompt the same stand-ins */
    hash_each_four(data, sizeof(data) / 4, each);
    for (size_t i = 0; i < sizeof(data) / 4; i++) {
        assert_int_equal(each[i], hash_xx64(data + 4 * i, 4, 0) >> 33);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(crc32c_vectors),
        cmocka_unit_test(crc32c_paths_agree),
        cmocka_unit_test(crc32c_of_long_data),
        cmocka_unit_test(xx64),
    };
    return cmocka_run_group_tests_name("base.hash", tests, NULL, NULL);
}
