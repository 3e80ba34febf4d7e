/* net/link/link_header: every single changed bit of a header or its payload is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <string.h>

#include "base/crypto.h"
#include "base/hash.h"
#include "net/link/link_header.h"

static enum link_refusal read_both(struct bytes front, struct bytes back, const struct link_expect *expect,
                                   struct link_header *out)
{
    const enum link_refusal refusal = link_header_read(front, expect, out);
    return refusal != LINK_REFUSED_NOT ? refusal : link_header_check(out, back);
}

static void test_every_flipped_bit_is_refused(void **state)
{
    (void)state;
    uint8_t payload[24] = "activations, as it were";
    const struct link_expect expect = {.token = {1, 2}, .epoch = 3, .payload_max = 100};
    const struct link_header header = {.kind = LINK_KIND_USER,
                                       .token = {1, 2},
                                       .epoch = 3,
                                       .sequence = 9,
                                       .tag = 10,
                                       .at = 11,
                                       .length = sizeof(payload),
                                       .crc = hash_crc32c(0, payload, sizeof(payload)),
                                       .member = 4};
    uint8_t bytes[LINK_HEADER_BYTES + sizeof(payload)];
    struct link_header read;
    link_header_write(bytes, &header);
    memcpy(bytes + LINK_HEADER_BYTES, payload, sizeof(payload));
    const struct bytes front = bytes_of(bytes, LINK_HEADER_BYTES);
    const struct bytes back = bytes_of(bytes + LINK_HEADER_BYTES, sizeof(payload));
    assert_int_equal(read_both(front, back, &expect, &read), LINK_REFUSED_NOT);
    assert_int_equal(read.tag, 10);
    assert_int_equal(read.member, 4);
    for (size_t bit = 0; bit < 8 * sizeof(bytes); bit++) {
        bytes[bit / 8] ^= (uint8_t)(1 << bit % 8);
        assert_int_not_equal(read_both(front, back, &expect, &read), LINK_REFUSED_NOT);
        bytes[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
    for (size_t length = 0; length < LINK_HEADER_BYTES; length++)
        assert_int_equal(link_header_read(bytes_of(bytes, length), &expect, &read), LINK_REFUSED_SHORT);
    assert_int_equal(read_both(front, bytes_of(back.data, back.length - 1), &expect, &read), LINK_REFUSED_LENGTH);
}

int main(void)
{
    if (crypto_init() != STATUS_OK)
        return 1;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_flipped_bit_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
