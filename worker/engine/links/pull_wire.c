/* pull_wire: see pull_wire.h. */
#include "worker/engine/links/pull_wire.h"

#include "base/check.h"

enum { SALT_BYTES = 32, HASH_BYTES = 16, ASK_BYTES = SALT_BYTES + 16, NOTE_BYTES = 24, NAME_MAX = 255 };

void pull_ask_write(struct buf *out, const struct pull_ask *ask)
{
    CHECK(ask->first < ask->count && ask->count <= PULL_BLOCKS_MAX);
    const uint32_t run[] = {ask->first, ask->count, ask->first_layer, ask->layers};
    uint8_t words[sizeof(run)];
    for (size_t i = 0; i < 4; i++)
        store_u32le(words + 4 * i, run[i]);
    buf_append(out, ask->salt, SALT_BYTES);
    buf_append(out, words, sizeof(words));
    buf_append(out, ask->hashes, (size_t)ask->count * HASH_BYTES);
}

bool pull_ask_read(struct bytes data, struct pull_ask *out)
{
    if (data.length < ASK_BYTES)
        return false;
    const uint8_t *run = data.data + SALT_BYTES;
    *out = (struct pull_ask){.salt = data.data,
                             .first = load_u32le(run),
                             .count = load_u32le(run + 4),
                             .first_layer = load_u32le(run + 8),
                             .layers = load_u32le(run + 12),
                             .hashes = (const uint8_t(*)[16])(data.data + ASK_BYTES)};
    return out->first < out->count && out->count <= PULL_BLOCKS_MAX &&
           data.length == ASK_BYTES + (size_t)out->count * HASH_BYTES;
}

static size_t entry_bytes(uint32_t units)
{
    return 16 + 8 * (size_t)units;
}

size_t pull_offer_bytes(uint32_t count, uint32_t units)
{
    return 8 + count * entry_bytes(units);
}

uint32_t pull_offer_most(uint32_t units)
{
    return (uint32_t)MIN_OF((PULL_MESSAGE_MAX - 8) / entry_bytes(units), (size_t)PULL_ROUND_BLOCKS);
}

void pull_offer_begin(struct buf *out, uint32_t count, uint32_t units)
{
    uint8_t head[8];
    CHECK(count <= PULL_BLOCKS_MAX && units <= PULL_UNITS_MAX);
    store_u32le(head, count);
    store_u32le(head + 4, units);
    buf_append(out, head, sizeof(head));
}

void pull_offer_add(struct buf *out, uint64_t key, uint64_t place, const uint64_t *checksums, uint32_t units)
{
    uint8_t *entry = buf_reserve(out, entry_bytes(units));
    if (entry == NULL)
        return;
    store_u64le(entry, key);
    store_u64le(entry + 8, place);
    for (uint32_t i = 0; i < units; i++)
        store_u64le(entry + 16 + 8 * (size_t)i, checksums[i]);
    out->length += entry_bytes(units);
}

bool pull_offer_read(struct bytes data, struct pull_offer *out)
{
    if (data.length < 8)
        return false;
    *out = (struct pull_offer){
        .count = load_u32le(data.data), .units = load_u32le(data.data + 4), .entries = data.data + 8};
    return out->count <= PULL_BLOCKS_MAX && out->units <= PULL_UNITS_MAX &&
           data.length == pull_offer_bytes(out->count, out->units);
}

uint64_t pull_offer_key(const struct pull_offer *offer, uint32_t block)
{
    CHECK(block < offer->count);
    return load_u64le(offer->entries + block * entry_bytes(offer->units));
}

uint64_t pull_offer_place(const struct pull_offer *offer, uint32_t block)
{
    CHECK(block < offer->count);
    return load_u64le(offer->entries + block * entry_bytes(offer->units) + 8);
}

uint64_t pull_offer_checksum(const struct pull_offer *offer, uint32_t block, uint32_t unit)
{
    CHECK(block < offer->count && unit < offer->units);
    return load_u64le(offer->entries + block * entry_bytes(offer->units) + 16 + 8 * (size_t)unit);
}

void pull_note_write(struct buf *out, const struct pull_note *note, const uint32_t *blocks)
{
    uint8_t head[NOTE_BYTES], word[4];
    CHECK(note->hashes_count <= PULL_BLOCKS_MAX && note->blocks_count <= PULL_BLOCKS_MAX &&
          note->name.length <= NAME_MAX);
    store_u32le(head, (uint32_t)note->kind);
    store_u32le(head + 4, note->value);
    store_u64le(head + 8, note->id);
    store_u32le(head + 16, note->hashes_count);
    store_u32le(head + 20, note->blocks_count);
    buf_append(out, head, sizeof(head));
    buf_append(out, note->hashes, (size_t)note->hashes_count * HASH_BYTES);
    for (uint32_t i = 0; i < note->blocks_count; i++) {
        store_u32le(word, blocks[i]);
        buf_append(out, word, sizeof(word));
    }
    buf_append(out, note->name.data, note->name.length);
}

bool pull_note_read(struct bytes data, struct pull_note *out)
{
    if (data.length < NOTE_BYTES)
        return false;
    const uint32_t kind = load_u32le(data.data), hashes = load_u32le(data.data + 16),
                   blocks = load_u32le(data.data + 20);
    if (kind > PULL_NOTE_UNPIN || hashes > PULL_BLOCKS_MAX || blocks > PULL_BLOCKS_MAX)
        return false;
    const size_t blocks_at = NOTE_BYTES + (size_t)hashes * HASH_BYTES, name_at = blocks_at + 4 * (size_t)blocks;
    if (data.length < name_at || data.length - name_at > NAME_MAX)
        return false;
    *out = (struct pull_note){.kind = (enum pull_note_kind)kind,
                              .value = load_u32le(data.data + 4),
                              .id = load_u64le(data.data + 8),
                              .hashes = (const uint8_t(*)[16])(data.data + NOTE_BYTES),
                              .hashes_count = hashes,
                              .blocks = data.data + blocks_at,
                              .blocks_count = blocks,
                              .name = bytes_of(data.data + name_at, data.length - name_at)};
    return true;
}

bool pull_note_blocks(const struct pull_note *note, uint32_t most, uint32_t *out)
{
    for (uint32_t i = 0; i < note->blocks_count; i++) {
        out[i] = load_u32le(note->blocks + 4 * (size_t)i);
        if (out[i] >= most)
            return false;
    }
    return true;
}
