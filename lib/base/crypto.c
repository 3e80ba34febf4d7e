/* crypto: libsodium behind shoal's own names; no other file sees sodium.h. SHA-256 is OpenSSL's, which uses the instructions
 * that CPUs have for it: several times as fast, which counts where models of 100 GB are checked. Its plain functions are
 * taken, though they are deprecated: they allocate nothing, so that a digest can be given up at any time. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include "base/crypto.h"

#include <limits.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <sodium.h>
#include <string.h>
#include <sys/random.h>

#include "base/check.h"

_Static_assert(sizeof(SHA256_CTX) <= sizeof(struct crypto_sha256), "crypto_sha256 is too small");
_Static_assert(_Alignof(SHA256_CTX) <= _Alignof(struct crypto_sha256), "crypto_sha256 is misaligned");
_Static_assert(sizeof(crypto_secretstream_xchacha20poly1305_state) <= sizeof(struct crypto_seal),
               "crypto_seal is too small");
_Static_assert(crypto_box_SEALBYTES + crypto_secretstream_xchacha20poly1305_KEYBYTES +
                       crypto_secretstream_xchacha20poly1305_HEADERBYTES ==
                   CRYPTO_SEAL_HEAD_BYTES,
               "a seal's head has other parts");
_Static_assert(crypto_secretstream_xchacha20poly1305_ABYTES == CRYPTO_SEAL_MORE_BYTES, "a piece grows by more");

enum status crypto_init(void)
{
    return sodium_init() < 0 ? STATUS_IO : STATUS_OK;
}

void crypto_random(void *out, size_t length)
{
    randombytes_buf(out, length);
}

void crypto_entropy(void *out, size_t length)
{
    CHECK(length <= 256); /* up to here getrandom is never short */
    ssize_t got = getrandom(out, length, 0);
    CHECK(got == (ssize_t)length);
}

void crypto_blake2b(uint8_t out[CRYPTO_HASH_BYTES], struct bytes key, const struct bytes *parts, size_t parts_count)
{
    CHECK(key.length <= crypto_generichash_KEYBYTES_MAX);
    crypto_generichash_state state;
    int failed = crypto_generichash_init(&state, key.length == 0 ? NULL : key.data, key.length, CRYPTO_HASH_BYTES);
    CHECK(!failed);
    for (size_t i = 0; i < parts_count; i++) {
        if (parts[i].length > 0)
            crypto_generichash_update(&state, parts[i].data, parts[i].length);
    }
    crypto_generichash_final(&state, out, CRYPTO_HASH_BYTES);
    sodium_memzero(&state, sizeof state);
}

/* Poly1305's key may serve many texts here, because no tag is ever shown. */
void crypto_keyed_digest(uint8_t out[CRYPTO_HASH_BYTES], const uint8_t key[CRYPTO_KEY_BYTES], struct bytes text)
{
    uint8_t tag_key[crypto_onetimeauth_KEYBYTES];
    uint8_t tag[crypto_onetimeauth_BYTES];
    crypto_blake2b(tag_key, bytes_of(key, CRYPTO_KEY_BYTES), &BYTES_LITERAL("shoal keyed digest: key"), 1);
    crypto_onetimeauth(tag, text.data, text.length, tag_key);
    const struct bytes parts[] = {BYTES_LITERAL("shoal keyed digest: tag"), bytes_of(tag, sizeof(tag))};
    crypto_blake2b(out, bytes_of(key, CRYPTO_KEY_BYTES), parts, COUNT_OF(parts));
    sodium_memzero(tag_key, sizeof(tag_key));
}

uint64_t crypto_mark(const uint8_t key[CRYPTO_MARK_KEY_BYTES], struct bytes text)
{
    uint8_t out[crypto_shorthash_BYTES];
    crypto_shorthash(out, text.data, text.length, key);
    return load_u64le(out);
}

void crypto_sha256_init(struct crypto_sha256 *sha)
{
    CHECK(SHA256_Init((SHA256_CTX *)(void *)sha->opaque) == 1);
}

void crypto_sha256_update(struct crypto_sha256 *sha, const void *data, size_t length)
{
    if (length > 0)
        CHECK(SHA256_Update((SHA256_CTX *)(void *)sha->opaque, data, length) == 1);
}

void crypto_sha256_final(struct crypto_sha256 *sha, uint8_t out[32])
{
    CHECK(SHA256_Final(out, (SHA256_CTX *)(void *)sha->opaque) == 1);
}

void crypto_sha256(uint8_t out[32], struct bytes text)
{
    struct crypto_sha256 sha;
    crypto_sha256_init(&sha);
    crypto_sha256_update(&sha, text.data, text.length);
    crypto_sha256_final(&sha, out);
}

void crypto_sha1_init(struct crypto_sha1 *sha)
{
    static_assert(sizeof(SHA_CTX) <= sizeof(*sha));
    CHECK(SHA1_Init((SHA_CTX *)(void *)sha->opaque) == 1);
}

void crypto_sha1_update(struct crypto_sha1 *sha, const void *data, size_t length)
{
    CHECK(SHA1_Update((SHA_CTX *)(void *)sha->opaque, data, length) == 1);
}

void crypto_sha1_final(struct crypto_sha1 *sha, uint8_t out[20])
{
    CHECK(SHA1_Final(out, (SHA_CTX *)(void *)sha->opaque) == 1);
}

bool crypto_equal(const void *a, const void *b, size_t length)
{
    return sodium_memcmp(a, b, length) == 0;
}

void crypto_wipe(void *data, size_t length)
{
    sodium_memzero(data, length);
}

void crypto_hex(char *out, const void *data, size_t length)
{
    sodium_bin2hex(out, length * 2 + 1, data, length);
}

enum status crypto_unhex(uint8_t *out, size_t out_length, const char *hex)
{
    size_t hex_length = strlen(hex), written = 0;
    const char *end = NULL;
    if (sodium_hex2bin(out, out_length, hex, hex_length, NULL, &written, &end) != 0 || written != out_length ||
        end != hex + hex_length)
        return STATUS_INVALID;
    return STATUS_OK;
}

size_t crypto_unbase64(void *out, size_t out_size, const char *text, size_t length)
{
    size_t made = 0;
    return sodium_base642bin(out, out_size, text, length, NULL, &made, NULL, sodium_base64_VARIANT_ORIGINAL) == 0 ? made
                                                                                                                  : 0;
}

void crypto_base64(struct buf *out, struct bytes data)
{
    CHECK(data.length <= INT_MAX / 2);
    uint8_t *to = buf_reserve(out, (data.length + 2) / 3 * 4);
    if (to != NULL)
        out->length += (size_t)EVP_EncodeBlock(to, data.data, (int)data.length);
}

void crypto_curve_keypair(uint8_t public_key[CURVE_KEY_BYTES], uint8_t secret_key[CURVE_KEY_BYTES])
{
    /* libzmq's own zmq_curve_keypair makes this call too. */
    int failed = crypto_box_keypair(public_key, secret_key);
    CHECK(!failed);
}

void crypto_curve_public(uint8_t public_key[CURVE_KEY_BYTES], const uint8_t secret_key[CURVE_KEY_BYTES])
{
    int made = crypto_scalarmult_base(public_key, secret_key);
    CHECK(made == 0); /* fails for no input */
}

/* Z85 (ZeroMQ RFC 32): four bytes, big-endian, are five digits in base 85. */
static const char z85_digits[86] =
    "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#";

void crypto_z85_encode(char out[CURVE_TEXT_BYTES], const uint8_t key[CURVE_KEY_BYTES])
{
    for (size_t group = 0; group < CURVE_KEY_BYTES / 4; group++) {
        const uint8_t *from = key + group * 4;
        uint32_t value = (uint32_t)from[0] << 24 | (uint32_t)from[1] << 16 | (uint32_t)from[2] << 8 | from[3];
        for (size_t digit = 5; digit-- > 0; value /= 85)
            out[group * 5 + digit] = z85_digits[value % 85];
    }
    out[CURVE_TEXT_BYTES - 1] = '\0';
}

enum status crypto_z85_decode(uint8_t key[CURVE_KEY_BYTES], const char *text)
{
    if (strlen(text) != CURVE_TEXT_BYTES - 1)
        return STATUS_INVALID;
    uint8_t decoded[CURVE_KEY_BYTES];
    for (size_t group = 0; group < CURVE_KEY_BYTES / 4; group++) {
        uint64_t value = 0;
        for (size_t digit = 0; digit < 5; digit++) {
            const char *found = memchr(z85_digits, text[group * 5 + digit], 85);
            if (found == NULL)
                return STATUS_INVALID;
            value = value * 85 + (uint64_t)(found - z85_digits);
        }
        if (value > UINT32_MAX)
            return STATUS_INVALID;
        for (size_t byte = 0; byte < 4; byte++)
            decoded[group * 4 + byte] = (uint8_t)(value >> (24 - 8 * byte));
    }
    memcpy(key, decoded, sizeof decoded);
    sodium_memzero(decoded, sizeof decoded);
    return STATUS_OK;
}

/* ---- seals ------------------------------------------------------------------------------------------------------- */

enum {
    SEAL_KEY_BYTES = crypto_secretstream_xchacha20poly1305_KEYBYTES,
    SEALED_KEY_BYTES = crypto_box_SEALBYTES + SEAL_KEY_BYTES
};

static crypto_secretstream_xchacha20poly1305_state *stream_of(struct crypto_seal *seal)
{
    return (void *)seal->opaque;
}

void crypto_seal_begin(struct crypto_seal *seal, const uint8_t public_key[CURVE_KEY_BYTES],
                       uint8_t head[CRYPTO_SEAL_HEAD_BYTES])
{
    uint8_t key[SEAL_KEY_BYTES];
    crypto_secretstream_xchacha20poly1305_keygen(key);
    CHECK(crypto_box_seal(head, key, sizeof(key), public_key) == 0);
    CHECK(crypto_secretstream_xchacha20poly1305_init_push(stream_of(seal), head + SEALED_KEY_BYTES, key) == 0);
    sodium_memzero(key, sizeof(key));
}

void crypto_seal_piece(struct crypto_seal *seal, struct bytes piece, bool is_last, uint8_t *out)
{
    const uint8_t tag = is_last ? crypto_secretstream_xchacha20poly1305_TAG_FINAL : 0;
    CHECK(crypto_secretstream_xchacha20poly1305_push(stream_of(seal), out, NULL, piece.data, piece.length, NULL, 0,
                                                     tag) == 0);
}

enum status crypto_unseal_begin(struct crypto_seal *seal, const uint8_t public_key[CURVE_KEY_BYTES],
                                const uint8_t secret_key[CURVE_KEY_BYTES], const uint8_t head[CRYPTO_SEAL_HEAD_BYTES])
{
    uint8_t key[SEAL_KEY_BYTES];
    const bool opened =
        crypto_box_seal_open(key, head, SEALED_KEY_BYTES, public_key, secret_key) == 0 &&
        crypto_secretstream_xchacha20poly1305_init_pull(stream_of(seal), head + SEALED_KEY_BYTES, key) == 0;
    sodium_memzero(key, sizeof(key));
    return opened ? STATUS_OK : STATUS_DENIED;
}

enum status crypto_unseal_piece(struct crypto_seal *seal, struct bytes sealed, uint8_t *out, bool *is_last)
{
    uint8_t tag = 0;
    if (sealed.length < CRYPTO_SEAL_MORE_BYTES ||
        crypto_secretstream_xchacha20poly1305_pull(stream_of(seal), out, NULL, &tag, sealed.data, sealed.length, NULL,
                                                   0) != 0) {
        return STATUS_DENIED;
    }
    *is_last = tag == crypto_secretstream_xchacha20poly1305_TAG_FINAL;
    return STATUS_OK;
}
