/* Fuzzes what an engine believes of another server's KV events. Whatever comes, nothing outside is read, the mirror
 * stays within its bound, and its changes add up to what it holds. The seeds have the salt of a key of zeros. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "worker/proxy/mirror/mirror.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    enum { BLOCKS_MAX = 6 };
    static const uint8_t zeros[32];
    char salt[MIRROR_SALT_BYTES];
    CHECK(crypto_init() == STATUS_OK);
    struct mirror *mirror = mirror_new(zeros, BLOCKS_MAX);
    mirror_salt(mirror, zeros, salt);
    size_t held = 0, count;
    for (int round = 0; round < 2; round++) { /* the second finds the blocks of the first */
        struct error error;
        const enum status status = mirror_apply(mirror, bytes_of(data, size), &error);
        struct kv_event *changes = mirror_take_changes(mirror, &count);
        for (size_t i = 0; i < count; i++) {
            held = changes[i].stored ? held + 1 : held - 1;
            CHECK(held <= BLOCKS_MAX);
        }
        mem_free(changes);
        CHECK(held == mirror_blocks(mirror));
        CHECK(status == STATUS_OK || (held == 0 && error.text[0] != '\0'));
    }
    mirror_free(mirror);
    return 0;
}
