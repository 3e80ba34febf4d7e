/* net/link/link_header: the header that stands before every message of net/link.
 *
 *   0 magic u32 │ 4 version u16 │ 6 kind u16 │ 8 token [16] │ 24 epoch u64 │ 32 incarnation u64 │ 40 sequence u64
 *   48 tag u64  │ 56 at u64     │ 64 length u32 │ 68 crc u32 of the payload │ 72 member u32 │ 76 crc u32 of 0 … 75
 *
 * Little endian, 80 bytes. The token is a secret of the group's members, derived from what the coordinator gave them
 * for this epoch. What `tag` and `at` mean is the kind's business. Pure: takes bytes, says what is wrong with them, and
 * reads none outside; every field is compared before anything is believed, and `length` before its bytes are awaited.
 */
#ifndef SHOAL_NET_LINK_LINK_HEADER_H
#define SHOAL_NET_LINK_LINK_HEADER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum { LINK_HEADER_BYTES = 80, LINK_TOKEN_BYTES = 16, LINK_VERSION = 4 };
enum { LINK_MAGIC = 0x4b4c4853 }; /* "SHLK" */

/* The link's own kinds; the users' begin at LINK_KIND_USER. */
enum link_kind {
    LINK_HELLO = 1,
    LINK_WELCOME,
    LINK_BEAT,
    LINK_GET,
    LINK_DATA,
    LINK_REFUSED,
    LINK_KIND_OWN_END,
    LINK_KIND_USER = 64,
    LINK_KIND_MAX = 1023
};

struct link_header {
    uint16_t kind;
    uint8_t token[LINK_TOKEN_BYTES];
    uint64_t epoch, incarnation, sequence;
    uint64_t tag, at;
    uint32_t length; /* of the payload */
    uint32_t crc;    /* CRC-32C of the payload; 0 with LINK_DATA, whose content its user verifies */
    uint32_t member; /* who sends */
};

/* Why bytes from the wire were refused; each has a counter. */
enum link_refusal {
    LINK_REFUSED_NOT, /* nothing is wrong */
    LINK_REFUSED_SHORT,
    LINK_REFUSED_MAGIC,
    LINK_REFUSED_VERSION,
    LINK_REFUSED_DAMAGED, /* a checksum, of header or payload */
    LINK_REFUSED_KIND,
    LINK_REFUSED_TOKEN,
    LINK_REFUSED_EPOCH,
    LINK_REFUSED_MEMBER, /* another member or incarnation than said hello */
    LINK_REFUSED_REPLAY, /* not the next in sequence */
    LINK_REFUSED_LENGTH,
    LINK_REFUSED_STATE, /* well-formed, at a time or of a form that no member would send */
    LINK_REFUSED_RANGE, /* memory that was not shared */
    LINK_REFUSED_STRANGER,
    LINK_REFUSED_COUNT
};
const char *link_refusal_name(enum link_refusal refusal);

void link_header_write(uint8_t out[LINK_HEADER_BYTES], const struct link_header *header);

/* What the receiver expects. */
struct link_expect {
    uint8_t token[LINK_TOKEN_BYTES];
    uint64_t epoch;
    uint32_t payload_max;
};
/* Takes exactly LINK_HEADER_BYTES. *out is written only when nothing is wrong. */
enum link_refusal link_header_read(struct bytes header, const struct link_expect *expect, struct link_header *out);
/* Is this the payload that the header announced? */
enum link_refusal link_header_check(const struct link_header *header, struct bytes payload);

#endif
