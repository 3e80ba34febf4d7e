/* hash_short: see hash.h. xxHash is compiled in here, so that the length is a constant, and a hash takes a few instructions. */
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/hash.h"

void hash_each_four(const uint8_t *data, size_t count, uint32_t *out)
{
    for (size_t i = 0; i < count; i++) {
        out[i] = (uint32_t)(XXH3_64bits(data + 4 * i, 4) >> 33);
    }
}
