/* digest: see digest.h. */
#include "hub/digest.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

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
    crypto_sha1_init(&digest->git);
    crypto_sha1_update(&digest->git, head, (size_t)length + 1);
    crypto_sha1_init(&digest->plain);
}

void hub_digest_update(struct hub_digest *digest, const void *data, size_t length)
{
    if (digest->kind == HUB_DIGEST_SHA256)
        crypto_sha256_update(&digest->sha256, data, length);
    if (digest->kind != HUB_DIGEST_SHA1)
        return;
    crypto_sha1_update(&digest->git, data, length);
    crypto_sha1_update(&digest->plain, data, length);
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
    crypto_sha1_final(&digest->plain, raw);
    crypto_hex(found, raw, 20);
    if (strcmp(found, wanted) == 0)
        return true;
    crypto_sha1_final(&digest->git, raw);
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
