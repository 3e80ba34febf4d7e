/* hub/digest: the digests that hubs name files by: SHA-256 of large files, git's SHA-1 of small ones.
 *
 * Git's is the SHA-1 (FIPS 180-4) of "blob SIZE" and a zero, then the content, so the size must be known beforehand. Some
 * mirrors give the SHA-1 of the content alone, which is as long, so either will do. It tells damage, not forgery. Pure;
 * crypto_init must have succeeded. */
#ifndef SHOAL_HUB_DIGEST_H
#define SHOAL_HUB_DIGEST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/crypto.h"

enum hub_digest_kind { HUB_DIGEST_NONE, HUB_DIGEST_SHA256, HUB_DIGEST_SHA1 };
enum { HUB_DIGEST_TEXT_MAX = 65 };

struct hub_digest {
    enum hub_digest_kind kind;
    struct crypto_sha256 sha256;
    struct crypto_sha1 git, plain;
};

void hub_sha256_text(struct bytes data, char out[HUB_DIGEST_TEXT_MAX]);
/* HMAC-SHA-256 (RFC 2104). `out` may be the key. */
void hub_hmac(struct bytes key, struct bytes data, uint8_t out[CRYPTO_HASH_BYTES]);

/* By its length: 64 hexadecimal digits are a SHA-256, 40 a SHA-1. */
enum hub_digest_kind hub_digest_kind_of(const char *hex);
void hub_digest_init(struct hub_digest *digest, enum hub_digest_kind kind, uint64_t size);
void hub_digest_update(struct hub_digest *digest, const void *data, size_t length);
/* Whether it is the one that was wanted, always for NONE; *found has it as hexadecimal digits. */
bool hub_digest_final(struct hub_digest *digest, const char *wanted, char found[HUB_DIGEST_TEXT_MAX]);

#endif
