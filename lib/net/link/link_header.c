/* link_header: see link_header.h. The order of the checks is from cheap to dear, and the token comes before anything
 * that only members should learn (epoch, lengths). */
#include "net/link/link_header.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/hash.h"

enum { AT_CRC = LINK_HEADER_BYTES - 4 };

const char *link_refusal_name(enum link_refusal refusal)
{
    static const char *const names[LINK_REFUSED_COUNT] = {
        [LINK_REFUSED_NOT] = "none",        [LINK_REFUSED_SHORT] = "short",      [LINK_REFUSED_MAGIC] = "magic",
        [LINK_REFUSED_VERSION] = "version", [LINK_REFUSED_DAMAGED] = "damaged",  [LINK_REFUSED_KIND] = "kind",
        [LINK_REFUSED_TOKEN] = "token",     [LINK_REFUSED_EPOCH] = "epoch",      [LINK_REFUSED_MEMBER] = "member",
        [LINK_REFUSED_REPLAY] = "replay",   [LINK_REFUSED_LENGTH] = "length",    [LINK_REFUSED_STATE] = "state",
        [LINK_REFUSED_RANGE] = "range",     [LINK_REFUSED_STRANGER] = "stranger"};
    return refusal < LINK_REFUSED_COUNT ? names[refusal] : "unknown";
}

void link_header_write(uint8_t out[LINK_HEADER_BYTES], const struct link_header *header)
{
    store_u32le(out, LINK_MAGIC);
    store_u16le(out + 4, LINK_VERSION);
    store_u16le(out + 6, header->kind);
    memcpy(out + 8, header->token, LINK_TOKEN_BYTES);
    store_u64le(out + 24, header->epoch);
    store_u64le(out + 32, header->incarnation);
    store_u64le(out + 40, header->sequence);
    store_u64le(out + 48, header->tag);
    store_u64le(out + 56, header->at);
    store_u32le(out + 64, header->length);
    store_u32le(out + 68, header->crc);
    store_u32le(out + 72, header->member);
    store_u32le(out + AT_CRC, hash_crc32c(0, out, AT_CRC));
}

static bool kind_is_known(uint16_t kind)
{
    return (kind >= LINK_HELLO && kind < LINK_KIND_OWN_END) || (kind >= LINK_KIND_USER && kind <= LINK_KIND_MAX);
}

static void read_fields(const uint8_t *data, struct link_header *out)
{
    out->kind = load_u16le(data + 6);
    memcpy(out->token, data + 8, LINK_TOKEN_BYTES);
    out->epoch = load_u64le(data + 24);
    out->incarnation = load_u64le(data + 32);
    out->sequence = load_u64le(data + 40);
    out->tag = load_u64le(data + 48);
    out->at = load_u64le(data + 56);
    out->length = load_u32le(data + 64);
    out->crc = load_u32le(data + 68);
    out->member = load_u32le(data + 72);
}

enum link_refusal link_header_read(struct bytes header, const struct link_expect *expect, struct link_header *out)
{
    if (header.length != LINK_HEADER_BYTES)
        return LINK_REFUSED_SHORT;
    if (load_u32le(header.data) != LINK_MAGIC)
        return LINK_REFUSED_MAGIC;
    if (load_u16le(header.data + 4) != LINK_VERSION)
        return LINK_REFUSED_VERSION;
    if (load_u32le(header.data + AT_CRC) != hash_crc32c(0, header.data, AT_CRC))
        return LINK_REFUSED_DAMAGED;
    struct link_header read;
    read_fields(header.data, &read);
    if (!crypto_equal(read.token, expect->token, LINK_TOKEN_BYTES))
        return LINK_REFUSED_TOKEN;
    if (read.epoch != expect->epoch)
        return LINK_REFUSED_EPOCH;
    if (!kind_is_known(read.kind))
        return LINK_REFUSED_KIND;
    if (read.length > expect->payload_max)
        return LINK_REFUSED_LENGTH;
    *out = read;
    return LINK_REFUSED_NOT;
}

enum link_refusal link_header_check(const struct link_header *header, struct bytes payload)
{
    if (payload.length != header->length)
        return LINK_REFUSED_LENGTH;
    if (header->kind != LINK_DATA && header->crc != hash_crc32c(0, payload.data, payload.length))
        return LINK_REFUSED_DAMAGED;
    return LINK_REFUSED_NOT;
}
