/* coordinator/state/usage_block.c: see usage_block.h. */
#include "coordinator/state/usage_block.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"

static const uint8_t magic[8] = {'s', 'h', 'o', 'a', 'l', '\n', 'U', 1};

enum { AT_LENGTH = 8, AT_FIRST_HOUR = 12, AT_LAST_HOUR = 16, AT_HASH = 32 };

static void hash_of(struct bytes data, size_t frame_length, uint8_t out[32])
{
    const struct bytes parts[2] = {bytes_of(data.data, AT_HASH),
                                   bytes_of(data.data + USAGE_BLOCK_HEAD_BYTES, frame_length)};
    crypto_blake2b(out, (struct bytes){0}, parts, 2);
}

static size_t aligned(size_t length)
{
    return (length + USAGE_BLOCK_ALIGN - 1) / USAGE_BLOCK_ALIGN * USAGE_BLOCK_ALIGN;
}

void usage_block_append(struct buf *out, const struct proto_kept_usage *rows, size_t count, struct usage_block *block)
{
    static const uint8_t zeros[USAGE_BLOCK_HEAD_BYTES];
    const struct proto_usage_block message = {.rows = (struct proto_kept_usage *)rows, .rows_count = count};
    const size_t start = out->length;
    struct error error;
    CHECK(count > 0 && count <= USAGE_BLOCK_ROWS_MAX);
    *block = (struct usage_block){.first_hour = rows[0].row.hour, .last_hour = rows[0].row.hour};
    for (size_t i = 1; i < count; i++) {
        block->first_hour = MIN_OF(block->first_hour, rows[i].row.hour);
        block->last_hour = MAX_OF(block->last_hour, rows[i].row.hour);
    }
    buf_append(out, zeros, sizeof(zeros));
    const enum status status = proto_encode(out, PROTO_USAGE_BLOCK, &message, &error);
    CHECK(status == STATUS_OK);
    const size_t frame_length = out->length - start - USAGE_BLOCK_HEAD_BYTES;
    block->bytes = aligned(out->length - start);
    buf_append(out, zeros, block->bytes - (out->length - start));
    CHECK(!out->overflow && block->bytes <= USAGE_BLOCK_BYTES_MAX);
    uint8_t *head = out->data + start;
    memcpy(head, magic, sizeof(magic));
    store_u32le(head + AT_LENGTH, (uint32_t)frame_length);
    store_u32le(head + AT_FIRST_HOUR, (uint32_t)block->first_hour);
    store_u32le(head + AT_LAST_HOUR, (uint32_t)block->last_hour);
    hash_of(bytes_of(head, block->bytes), frame_length, block->hash);
    memcpy(head + AT_HASH, block->hash, sizeof(block->hash));
}

enum status usage_block_head(struct bytes data, struct usage_block *block)
{
    if (data.length < USAGE_BLOCK_HEAD_BYTES || memcmp(data.data, magic, sizeof(magic)) != 0 ||
        load_u32le(data.data + AT_LENGTH) > USAGE_BLOCK_BYTES_MAX - USAGE_BLOCK_HEAD_BYTES) {
        return STATUS_CORRUPT;
    }
    *block = (struct usage_block){.bytes = aligned(USAGE_BLOCK_HEAD_BYTES + load_u32le(data.data + AT_LENGTH)),
                                  .first_hour = load_u32le(data.data + AT_FIRST_HOUR),
                                  .last_hour = load_u32le(data.data + AT_LAST_HOUR)};
    memcpy(block->hash, data.data + AT_HASH, sizeof(block->hash));
    return STATUS_OK;
}

enum status usage_block_check(struct bytes data, struct usage_block *block)
{
    uint8_t hash[32];
    if (usage_block_head(data, block) != STATUS_OK || block->bytes > data.length) {
        return STATUS_CORRUPT;
    }
    hash_of(data, load_u32le(data.data + AT_LENGTH), hash);
    return memcmp(hash, block->hash, sizeof(hash)) == 0 ? STATUS_OK : STATUS_CORRUPT;
}

struct bytes usage_block_frame(struct bytes data)
{
    return bytes_of(data.data + USAGE_BLOCK_HEAD_BYTES, load_u32le(data.data + AT_LENGTH));
}

void usage_block_chain(uint8_t hash[32], const struct usage_block *block)
{
    const struct bytes parts[2] = {bytes_of(hash, 32), bytes_of(block->hash, sizeof(block->hash))};
    uint8_t next[32];
    crypto_blake2b(next, (struct bytes){0}, parts, 2);
    memcpy(hash, next, sizeof(next));
}
