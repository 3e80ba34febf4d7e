/* Fuzzes net/link's header parser: whatever comes, nothing outside is read, what is accepted keeps its promises and is
 * written back as the same bytes. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "net/link/link_header.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct link_expect expect = {
    .token = {'0', '1', '2', '3', '4', '5', '6', '7', '8', '9', 'a', 'b', 'c', 'd', 'e', 'f'},
    .epoch = 5,
    .payload_max = 100};

/* Checksums that are right let the fuzzer come past them. */
static void repair(uint8_t *header, struct bytes payload)
{
    store_u32le(header + 68, hash_crc32c(0, payload.data, payload.length));
    store_u32le(header + 76, hash_crc32c(0, header, 76));
}

static void parse(struct bytes header, struct bytes payload)
{
    struct link_header read;
    memset(&read, 0xab, sizeof(read));
    const struct link_header untouched = read;
    const enum link_refusal refusal = link_header_read(header, &expect, &read);
    CHECK(refusal < LINK_REFUSED_COUNT && link_refusal_name(refusal)[0] != '\0');
    if (refusal != LINK_REFUSED_NOT) {
        CHECK(memcmp(&read, &untouched, sizeof(read)) == 0);
        return;
    }
    CHECK(link_header_check(&read, payload) != LINK_REFUSED_NOT || read.length == payload.length);
    CHECK(read.length <= expect.payload_max && read.epoch == expect.epoch);
    CHECK(memcmp(read.token, expect.token, LINK_TOKEN_BYTES) == 0);
    uint8_t again[LINK_HEADER_BYTES];
    link_header_write(again, &read);
    CHECK(header.length == sizeof(again) && memcmp(again, header.data, sizeof(again)) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    for (size_t at = 0; at < size;) { /* messages one behind the other: payload length, repair or not, bytes */
        const size_t payload_length = data[at] % 128;
        const bool whole = (data[at] & 0x80) != 0;
        at++;
        const size_t header_length = MIN_OF(size - at, (size_t)LINK_HEADER_BYTES);
        uint8_t *header = mem_dup(data + at, header_length); /* of exactly this size: a read behind it is seen */
        at += header_length;
        const size_t length = MIN_OF(size - at, payload_length);
        uint8_t *payload = mem_dup(data + at, length);
        at += length;
        if (whole && header_length == LINK_HEADER_BYTES)
            repair(header, bytes_of(payload, length));
        parse(bytes_of(header, header_length), bytes_of(payload, length));
        mem_free(header);
        mem_free(payload);
    }
    return 0;
}
