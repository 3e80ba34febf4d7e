/* allowance: see allowance.h. */
#include "proto/allowance.h"

#include "base/check.h"
#include "base/crypto.h"

enum { HASH_BYTES = 8, CUT_BYTES = ALLOWANCE_NAME_BYTES - 2 * HASH_BYTES - 2 };

struct bytes allowance_name(struct bytes owner, struct bytes model, char out[ALLOWANCE_NAME_BYTES])
{
    const struct bytes parts[] = {owner, BYTES_LITERAL(ALLOWANCE_ON), model};
    size_t length = 0;
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        for (size_t j = 0; j < parts[i].length && length < ALLOWANCE_NAME_BYTES; j++) {
            out[length++] = (char)parts[i].data[j];
        }
    }
    if (length < ALLOWANCE_NAME_BYTES) {
        out[length] = '\0';
        return bytes_of(out, length);
    }
    uint8_t hash[CRYPTO_HASH_BYTES];
    crypto_blake2b(hash, (struct bytes){0}, parts, COUNT_OF(parts));
    length = CUT_BYTES;
    while (length > ALLOWANCE_PREFIX_BYTES && ((unsigned char)out[length] & 0xc0) == 0x80) { /* within a character */
        length--;
    }
    out[length++] = '~';
    crypto_hex(out + length, hash, HASH_BYTES);
    return bytes_of_text(out);
}
