/* audit: see audit.h. */
#include "proto/audit.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"

struct bytes audit_cut(struct bytes text, size_t length_max)
{
    const size_t end = MIN_OF(text.length, length_max);
    size_t last = end; /* where the last character begins */
    while (last > 0 && (text.data[--last] & 0xc0) == 0x80) {
    }
    const unsigned lead = end > 0 ? text.data[last] : 0;
    const size_t length = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : lead >= 0xc0 ? 2 : 1;
    return bytes_of(text.data, last + length <= end ? end : last);
}

void audit_hash(const struct proto_audit_entry *entry, uint8_t out[AUDIT_HASH_BYTES])
{
    char previous[2 * AUDIT_HASH_BYTES + 1] = "", sequence[24], index[24], time[24];
    crypto_hex(previous, entry->previous.data, MIN_OF(entry->previous.length, (size_t)AUDIT_HASH_BYTES));
    (void)snprintf(sequence, sizeof(sequence), "%" PRIu64, entry->sequence);
    (void)snprintf(index, sizeof(index), "%" PRIu64, entry->index);
    (void)snprintf(time, sizeof(time), "%" PRIu64, entry->wall_s);
    const struct proto_audit_note *note = &entry->note;
    const struct bytes texts[] = {bytes_of_text(previous),
                                  bytes_of_text(sequence),
                                  bytes_of_text(index),
                                  bytes_of_text(time),
                                  entry->who,
                                  note->action,
                                  note->target,
                                  note->detail,
                                  note->status,
                                  note->reason};
    struct crypto_sha256 sha;
    crypto_sha256_init(&sha);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        if (texts[i].length > 0) {
            crypto_sha256_update(&sha, texts[i].data, texts[i].length);
        }
        crypto_sha256_update(&sha, "", 1);
    }
    crypto_sha256_final(&sha, out);
}

enum status audit_follow(struct audit_chain *chain, const struct proto_audit_entry *entry, struct error *error)
{
    const uint64_t sequence = entry->sequence;
    uint8_t hash[AUDIT_HASH_BYTES];
    audit_hash(entry, hash);
    if (sequence == 0 || !bytes_equal(entry->hash, bytes_of(hash, sizeof(hash)))) {
        return error_set(error, STATUS_CORRUPT, "entry %" PRIu64 " was changed: it does not match its hash", sequence);
    }
    if (chain->last != 0 && sequence <= chain->last) {
        return error_set(error, STATUS_CORRUPT, "entry %" PRIu64 " is out of order: it follows entry %" PRIu64,
                         sequence, chain->last);
    }
    if (chain->last != 0 && sequence - 1 > chain->last) {
        return sequence - 2 == chain->last
                   ? error_set(error, STATUS_CORRUPT, "entry %" PRIu64 " is missing", sequence - 1)
                   : error_set(error, STATUS_CORRUPT, "entries %" PRIu64 " to %" PRIu64 " are missing", chain->last + 1,
                               sequence - 1);
    }
    if (chain->last != 0 && !bytes_equal(entry->previous, bytes_of(chain->hash, sizeof(chain->hash)))) {
        return error_set(error, STATUS_CORRUPT, "entry %" PRIu64 " was replaced: entry %" PRIu64 " follows another one",
                         chain->last, sequence);
    }
    chain->first = chain->first != 0 ? chain->first : sequence;
    chain->last = sequence;
    memcpy(chain->hash, hash, sizeof(hash));
    return STATUS_OK;
}
