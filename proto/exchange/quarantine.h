/* proto/exchange/quarantine: requests that were running when engines failed, by fingerprint.
 *
 * Soft state in every router and coordinator. A router reports its own entries with each view_ask, and gets everybody's with the
 * answer. Nothing is ever retracted: a mere suspicion is reported as a short lease, which ends once its router has cleared the
 * request. A full table drops the entry with the fewest deaths, and of those the oldest.
 *
 * The block of a key follows from its quarantined requests, so every router comes to the same one. Pure. */
#ifndef SHOAL_PROTO_EXCHANGE_QUARANTINE_H
#define SHOAL_PROTO_EXCHANGE_QUARANTINE_H

#include "base/array.h"
#include "proto/proto.h"

enum { QUARANTINE_MAX = 256, QUARANTINE_DEATHS = 3, QUARANTINE_MS = 30 * 60 * 1000 };

/* What an entry means for its key. It only rises. */
enum quarantine_standing { QUARANTINE_KEY_UNSERVED, QUARANTINE_KEY_SERVED, QUARANTINE_KEY_EXCUSED };

struct quarantine_entry {
    uint64_t fingerprint, until_us;
    unsigned deaths; /* 0: it was cleared here, and leases that are still around don't count */
    uint64_t place;  /* of all its deaths, as in proto_suspect */
    enum quarantine_standing key_standing;
    bool is_own;
    char key[13], tenant[65], model[97], request_id[129];
};

/* Zeroed, it is empty; ARRAY_FREE. */
struct quarantine {
    struct quarantine_entry *items;
    size_t count, capacity;
    uint64_t raises;   /* how often an entry has changed */
    uint64_t verdicts; /* how often a request was quarantined */
};

enum quarantine_part { QUARANTINE_OWN, QUARANTINE_ALL, QUARANTINE_REFUSED };

void quarantine_note(struct quarantine *table, const struct proto_suspect *suspect, bool is_own, uint64_t now_us);
/* Lifts a suspicion, but not a quarantine. */
void quarantine_clear(struct quarantine *table, uint64_t fingerprint, uint64_t now_us);
/* NULL: there is none, or it has expired. */
struct quarantine_entry *quarantine_find(const struct quarantine *table, uint64_t fingerprint, uint64_t now_us);
bool quarantine_has_tenant(const struct quarantine *table, const char *tenant, uint64_t now_us);
/* `out` has room for QUARANTINE_MAX, and points into the table. Returns how many. */
size_t quarantine_tell(const struct quarantine *table, enum quarantine_part part, uint64_t now_us,
                       struct proto_suspect *out);

/* A request of the key has succeeded on the model. */
void quarantine_note_success(struct quarantine *table, const char *key, const char *model);
void quarantine_unblock(struct quarantine *table, const char *key);
/* A key is blocked while two of its requests are quarantined, for deaths in more than one place. Otherwise left_ms is 0. */
struct proto_key_block quarantine_block(const struct quarantine *table, const char *key, const char *model,
                                        uint64_t now_us);
/* `out` has room for QUARANTINE_MAX / 2, and points into the table. Returns how many. */
size_t quarantine_tell_blocks(const struct quarantine *table, uint64_t now_us, struct proto_key_block *out);

#endif
