/* audit: the hash chain of the audit log, which the state machine extends and `shoal audit --verify` checks.
 *
 * An entry's hash is the SHA-256 of ten texts, each followed by a zero byte: the previous entry's hash in hex; its sequence, index
 * and time in decimal; then who, action, target, detail, status and reason. Texts have no zero bytes, so no two entries share
 * that form. Pure. */
#ifndef SHOAL_PROTO_AUDIT_H
#define SHOAL_PROTO_AUDIT_H

#include "proto/proto.h"

enum { AUDIT_HASH_BYTES = 32, AUDIT_TARGET_MAX = 192, AUDIT_DETAIL_MAX = 2048, AUDIT_REASON_MAX = 480 };

/* At most so many bytes of a text, without a part of a character at the end. */
struct bytes audit_cut(struct bytes text, size_t length_max);

void audit_hash(const struct proto_audit_entry *entry, uint8_t out[AUDIT_HASH_BYTES]);

/* The entries that have been checked. Zeroed at first: the chain may begin anywhere. */
struct audit_chain {
    uint64_t first, last; /* their sequences; 0: none yet */
    uint8_t hash[AUDIT_HASH_BYTES];
};

/* CORRUPT: the entry was changed, or does not follow the last one; the error says which entries are affected. */
MUST_CHECK enum status audit_follow(struct audit_chain *chain, const struct proto_audit_entry *entry,
                                    struct error *error);

#endif
