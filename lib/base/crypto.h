/* crypto: the few primitives that shoal needs, over libsodium.
 *
 * crypto_init must have succeeded once before anything else (it is idempotent and thread-safe). Secrets are wiped by
 * the caller with crypto_wipe. Key texts are Z85 for CURVE (as libzmq writes them) and hex elsewhere. */
#ifndef SHOAL_BASE_CRYPTO_H
#define SHOAL_BASE_CRYPTO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"

enum {
    CRYPTO_HASH_BYTES = 32,
    CRYPTO_KEY_BYTES = 32,
    CRYPTO_MARK_KEY_BYTES = 16,
    CURVE_KEY_BYTES = 32,
    CURVE_TEXT_BYTES = 41
};

MUST_CHECK enum status crypto_init(void);
void crypto_random(void *out, size_t length);
/* The kernel's random bytes, straight from getrandom(2): the one call that works before crypto_init. */
void crypto_entropy(void *out, size_t length);
/* Keyed BLAKE2b-256 (RFC 7693) over the parts in order; key may be empty (unkeyed) or up to 64 bytes. */
void crypto_blake2b(uint8_t out[CRYPTO_HASH_BYTES], struct bytes key, const struct bytes *parts, size_t parts_count);
/* A keyed digest that is several times faster for long texts: BLAKE2b of their Poly1305 tag. Whoever knows the key can find collisions. */
void crypto_keyed_digest(uint8_t out[CRYPTO_HASH_BYTES], const uint8_t key[CRYPTO_KEY_BYTES], struct bytes text);
/* SipHash-2-4 (Aumasson and Bernstein): a quick mark by which the key's owner knows what it wrote itself. */
uint64_t crypto_mark(const uint8_t key[CRYPTO_MARK_KEY_BYTES], struct bytes text);
/* SHA-256, for file digests and the API keys of other gateways. */
struct crypto_sha256 {
    _Alignas(16) uint8_t opaque[128];
};
void crypto_sha256_init(struct crypto_sha256 *sha);
void crypto_sha256_update(struct crypto_sha256 *sha, const void *data, size_t length);
void crypto_sha256_final(struct crypto_sha256 *sha, uint8_t out[32]);
void crypto_sha256(uint8_t out[32], struct bytes text);
/* SHA-1, only where others' formats have it: git's objects, and the WebSocket handshake. */
struct crypto_sha1 {
    _Alignas(16) uint8_t opaque[96];
};
void crypto_sha1_init(struct crypto_sha1 *sha);
void crypto_sha1_update(struct crypto_sha1 *sha, const void *data, size_t length);
void crypto_sha1_final(struct crypto_sha1 *sha, uint8_t out[20]);
bool crypto_equal(const void *a, const void *b, size_t length); /* constant time */
void crypto_wipe(void *data, size_t length);
void crypto_hex(char *out, const void *data, size_t length); /* out: 2 * length + 1 bytes */
MUST_CHECK enum status crypto_unhex(uint8_t *out, size_t out_length,
                                    const char *hex);   /* exactly 2 * out_length digits */
void crypto_base64(struct buf *out, struct bytes data); /* appends */
/* Returns the length; 0: the text is not base64, or too long for `out`. */
size_t crypto_unbase64(void *out, size_t out_size, const char *text, size_t length);
/* A CURVE25519 key pair as libzmq's CURVE takes it, raw and as Z85 text (40 characters and a zero). */
void crypto_curve_keypair(uint8_t public_key[CURVE_KEY_BYTES], uint8_t secret_key[CURVE_KEY_BYTES]);
/* The public key that belongs to a secret one. */
void crypto_curve_public(uint8_t public_key[CURVE_KEY_BYTES], const uint8_t secret_key[CURVE_KEY_BYTES]);
void crypto_z85_encode(char out[CURVE_TEXT_BYTES], const uint8_t key[CURVE_KEY_BYTES]);
MUST_CHECK enum status crypto_z85_decode(uint8_t key[CURVE_KEY_BYTES], const char *text);
/* A sequence of pieces that only the holder of a CURVE key's secret half can read, whole and in order: a key of its own is
 * sealed for that one, and encrypts the pieces. */
enum { CRYPTO_SEAL_HEAD_BYTES = 104, CRYPTO_SEAL_MORE_BYTES = 17 /* than each piece has */ };
struct crypto_seal {
    _Alignas(16) uint8_t opaque[64];
};
void crypto_seal_begin(struct crypto_seal *seal, const uint8_t public_key[CURVE_KEY_BYTES],
                       uint8_t head[CRYPTO_SEAL_HEAD_BYTES]);
void crypto_seal_piece(struct crypto_seal *seal, struct bytes piece, bool is_last, uint8_t *out);
/* DENIED: it is sealed for another key, or damaged. */
MUST_CHECK enum status crypto_unseal_begin(struct crypto_seal *seal, const uint8_t public_key[CURVE_KEY_BYTES],
                                           const uint8_t secret_key[CURVE_KEY_BYTES],
                                           const uint8_t head[CRYPTO_SEAL_HEAD_BYTES]);
MUST_CHECK enum status crypto_unseal_piece(struct crypto_seal *seal, struct bytes sealed, uint8_t *out, bool *is_last);

#endif
