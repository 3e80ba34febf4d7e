/* digest: see digest.h. */
#include "hub/digest.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

static uint32_t rotate(uint32_t value, unsigned bits)
{
    return value << bits | value >> (32 - bits);
}

static void sha1_block(uint32_t state[5], const uint8_t block[64])
{
    uint32_t w[80];
    for (size_t i = 0; i < 16; i++)
        w[i] = (uint32_t)block[4 * i] << 24 | (uint32_t)block[4 * i + 1] << 16 | (uint32_t)block[4 * i + 2] << 8 |
               block[4 * i + 3];
    for (size_t i = 16; i < 80; i++)
        w[i] = rotate(w[i - 3] ^ w[i - 8] ^ w[i - 14] ^ w[i - 16], 1);
    uint32_t a = state[0], b = state[1], c = state[2], d = state[3], e = state[4];
    for (size_t i = 0; i < 80; i++) {
        const uint32_t f = i < 20 ? (b & c) | (~b & d) : i < 40 || i >= 60 ? b ^ c ^ d : (b & c) | (b & d) | (c & d);
        const uint32_t k = i < 20 ? 0x5A827999 : i < 40 ? 0x6ED9EBA1 : i < 60 ? 0x8F1BBCDC : 0xCA62C1D6;
        const uint32_t next = rotate(a, 5) + f + e + k + w[i];
        e = d;
        d = c;
        c = rotate(b, 30);
        b = a;
        a = next;
    }
    state[0] += a;
    state[1] += b;
    state[2] += c;
    state[3] += d;
    state[4] += e;
}

void hub_sha1_init(struct hub_sha1 *sha)
{
    *sha = (struct hub_sha1){.state = {0x67452301, 0xEFCDAB89, 0x98BADCFE, 0x10325476, 0xC3D2E1F0}};
}

void hub_sha1_update(struct hub_sha1 *sha, const void *data, size_t length)
{
    const uint8_t *from = data;
    while (length > 0) {
        const size_t at = sha->length % 64, taken = MIN_OF(length, 64 - at);
        memcpy(sha->block + at, from, taken);
        sha->length += taken;
        from += taken;
        length -= taken;
        if (at + taken == 64)
            sha1_block(sha->state, sha->block);
    }
}

void hub_sha1_final(struct hub_sha1 *sha, uint8_t out[20])
{
    const uint64_t bits = sha->length * 8;
    static const uint8_t padding[64] = {0x80};
    uint8_t end[8];
    hub_sha1_update(sha, padding, 1 + (119 - sha->length % 64) % 64);
    for (size_t i = 0; i < 8; i++)
        end[i] = (uint8_t)(bits >> (56 - 8 * i));
    hub_sha1_update(sha, end, sizeof end);
    for (size_t i = 0; i < 20; i++)
        out[i] = (uint8_t)(sha->state[i / 4] >> (24 - 8 * (i % 4)));
}

enum hub_digest_kind hub_digest_kind_of(const char *hex)
{
    const size_t length = strlen(hex);
    if (strspn(hex, "0123456789abcdef") != length)
        return HUB_DIGEST_NONE;
    return length == 64 ? HUB_DIGEST_SHA256 : length == 40 ? HUB_DIGEST_SHA1 : HUB_DIGEST_NONE;
}

void hub_digest_init(struct hub_digest *digest, enum hub_digest_kind kind, uint64_t size)
{
    digest->kind = kind;
    if (kind == HUB_DIGEST_SHA256)
        crypto_sha256_init(&digest->sha256);
    if (kind != HUB_DIGEST_SHA1)
        return;
    char head[32];
    const int length = snprintf(head, sizeof head, "blob %" PRIu64, size);
    hub_sha1_init(&digest->git);
    hub_sha1_update(&digest->git, head, (size_t)length + 1);
    hub_sha1_init(&digest->plain);
}

void hub_digest_update(struct hub_digest *digest, const void *data, size_t length)
{
    if (digest->kind == HUB_DIGEST_SHA256)
        crypto_sha256_update(&digest->sha256, data, length);
    if (digest->kind != HUB_DIGEST_SHA1)
        return;
    hub_sha1_update(&digest->git, data, length);
    hub_sha1_update(&digest->plain, data, length);
}

bool hub_digest_final(struct hub_digest *digest, const char *wanted, char found[HUB_DIGEST_TEXT_MAX])
{
    uint8_t raw[32];
    found[0] = '\0';
    if (digest->kind == HUB_DIGEST_NONE)
        return true;
    if (digest->kind == HUB_DIGEST_SHA256) {
        crypto_sha256_final(&digest->sha256, raw);
        crypto_hex(found, raw, 32);
        return strcmp(found, wanted) == 0;
    }
    hub_sha1_final(&digest->plain, raw);
    crypto_hex(found, raw, 20);
    if (strcmp(found, wanted) == 0)
        return true;
    hub_sha1_final(&digest->git, raw);
    crypto_hex(found, raw, 20);
    return strcmp(found, wanted) == 0;
}

static void sha256_of(struct bytes first, struct bytes second, uint8_t *out)
{
    struct crypto_sha256 sha;
    crypto_sha256_init(&sha);
    crypto_sha256_update(&sha, first.data, first.length);
    crypto_sha256_update(&sha, second.data, second.length);
    crypto_sha256_final(&sha, out);
}

void hub_sha256_text(struct bytes data, char out[HUB_DIGEST_TEXT_MAX])
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    sha256_of(data, BYTES_LITERAL(""), hash);
    crypto_hex(out, hash, sizeof hash);
}

void hub_hmac(struct bytes key, struct bytes data, uint8_t out[CRYPTO_HASH_BYTES])
{
    uint8_t pad[64] = {0};
    if (key.length > sizeof pad)
        sha256_of(key, BYTES_LITERAL(""), pad);
    else
        memcpy(pad, key.data, key.length);
    for (size_t i = 0; i < sizeof pad; i++)
        pad[i] ^= 0x36;
    sha256_of(bytes_of(pad, sizeof pad), data, out);
    for (size_t i = 0; i < sizeof pad; i++)
        pad[i] ^= 0x36 ^ 0x5c;
    sha256_of(bytes_of(pad, sizeof pad), bytes_of(out, CRYPTO_HASH_BYTES), out);
    crypto_wipe(pad, sizeof pad);
}
