/* coordinator/state/usage_block: rows of usage as they lie in segments: blocks of at most USAGE_BLOCK_ROWS_MAX rows, each with a
 * head that says how long it is, of which hours, and what it hashes to.
 *
 *   bytes  0..7   magic          8..11  frame's length     12..15 first hour     16..19 last hour     20..31 zero
 *         32..63  BLAKE2b-256 over bytes 0..31 and the frame
 *         64..    the frame, a USAGE_BLOCK message, and zeros up to a multiple of USAGE_BLOCK_ALIGN
 *
 * Numbers are little endian. Equal rows are equal bytes. A block that does not hash to what it says is damaged, whatever
 * is in it. Pure. */
#ifndef SHOAL_COORDINATOR_STATE_USAGE_BLOCK_H
#define SHOAL_COORDINATOR_STATE_USAGE_BLOCK_H

#include "base/buf.h"
#include "base/bytes.h"
#include "coordinator/state/fsm.h"

enum {
    USAGE_BLOCK_ALIGN = 64,
    USAGE_BLOCK_HEAD_BYTES = 64,
    USAGE_BLOCK_ROWS_MAX = 512,
    USAGE_BLOCK_BYTES_MAX = 256 << 10, /* head and all: what so many rows take at most */
    USAGE_SERIALS = 1 << 28            /* paging cursors keep row serials modulo this */
};

struct usage_block {
    size_t bytes; /* of the whole block */
    uint64_t first_hour, last_hour;
    uint8_t hash[32];
};

void usage_block_append(struct buf *out, const struct proto_kept_usage *rows, size_t count, struct usage_block *block);
/* Reads the header at the start of `data`. CORRUPT: there is none. Trust it only after usage_block_check. */
MUST_CHECK enum status usage_block_head(struct bytes data, struct usage_block *block);
/* Verifies the block at the start of `data`. CORRUPT: it is damaged, or cut short. */
MUST_CHECK enum status usage_block_check(struct bytes data, struct usage_block *block);
/* The frame of a block that was checked. */
struct bytes usage_block_frame(struct bytes data);

/* Extends a segment's hash by one block. */
void usage_block_chain(uint8_t hash[32], const struct usage_block *block);

#endif
