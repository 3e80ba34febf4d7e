/* proto/exchange/quarantine.c: see quarantine.h. */
#include "proto/exchange/quarantine.h"

#include <string.h>

#include "base/check.h"

enum { LEASE_MS = 3000, CLEARED_US = 2 * LEASE_MS * 1000 };

struct quarantine_entry *quarantine_find(const struct quarantine *table, uint64_t fingerprint, uint64_t now_us)
{
    for (size_t i = 0; i < table->count; i++) {
        if (table->items[i].fingerprint == fingerprint && now_us < table->items[i].until_us) {
            return &table->items[i];
        }
    }
    return NULL;
}

bool quarantine_has_tenant(const struct quarantine *table, const char *tenant, uint64_t now_us)
{
    for (size_t i = 0; i < table->count; i++) {
        if (now_us < table->items[i].until_us && strcmp(table->items[i].tenant, tenant) == 0) {
            return true;
        }
    }
    return false;
}

/* NULL: all entries matter more. */
static struct quarantine_entry *make_room(struct quarantine *table, uint64_t deaths, uint64_t now_us)
{
    struct quarantine_entry *least = table->items;
    for (size_t i = 0; i < table->count; i++) {
        struct quarantine_entry *entry = &table->items[i];
        if (now_us >= entry->until_us) {
            return entry;
        }
        if (entry->deaths != least->deaths ? entry->deaths < least->deaths : entry->until_us < least->until_us) {
            least = entry;
        }
    }
    return table->count < QUARANTINE_MAX ? ARRAY_PUSH(table) : least->deaths <= deaths ? least : NULL;
}

static void raise_standing(struct quarantine *table, struct quarantine_entry *entry, uint64_t standing)
{
    if (standing > entry->key_standing) {
        entry->key_standing = (enum quarantine_standing)standing;
        table->raises++;
    }
}

void quarantine_note(struct quarantine *table, const struct proto_suspect *suspect, bool is_own, uint64_t now_us)
{
    struct quarantine_entry *entry = quarantine_find(table, suspect->fingerprint, now_us);
    const uint64_t until_us = now_us + 1000 * MIN_OF(suspect->left_ms, (uint64_t)QUARANTINE_MS);
    if (entry != NULL && suspect->deaths <= entry->deaths) {
        if (suspect->deaths == entry->deaths && (is_own || !entry->is_own)) { /* an echo would prolong it for ever */
            entry->until_us = MAX_OF(entry->until_us, until_us);
            entry->is_own = is_own;
        }
        if (suspect->deaths == entry->deaths && entry->place != 0 && entry->place != suspect->place) {
            entry->place = 0;
            table->raises++;
        }
        raise_standing(table, entry, suspect->key_standing);
        return;
    }
    if (entry != NULL && entry->deaths == 0 && !is_own && suspect->deaths < QUARANTINE_DEATHS) {
        return;
    }
    const uint64_t standing = entry != NULL && entry->deaths > 0 ? entry->key_standing : QUARANTINE_KEY_UNSERVED;
    entry = entry != NULL ? entry : make_room(table, suspect->deaths, now_us);
    if (entry != NULL) {
        *entry = (struct quarantine_entry){
            .fingerprint = suspect->fingerprint,
            .until_us = until_us,
            .deaths = (unsigned)suspect->deaths,
            .place = suspect->place,
            .is_own = is_own || (standing > suspect->key_standing && suspect->deaths == QUARANTINE_DEATHS)};
        raise_standing(table, entry, MAX_OF(standing, suspect->key_standing));
        table->verdicts += entry->deaths == QUARANTINE_DEATHS;
        (void)bytes_to_text(entry->key, sizeof(entry->key), suspect->key);
        (void)bytes_to_text(entry->tenant, sizeof(entry->tenant), suspect->tenant);
        (void)bytes_to_text(entry->model, sizeof(entry->model), suspect->model);
        (void)bytes_to_text(entry->request_id, sizeof(entry->request_id), suspect->request_id);
        table->raises++;
    }
}

void quarantine_clear(struct quarantine *table, uint64_t fingerprint, uint64_t now_us)
{
    struct quarantine_entry *entry = quarantine_find(table, fingerprint, now_us);
    if (entry != NULL && entry->deaths < QUARANTINE_DEATHS) {
        table->raises += entry->deaths > 0;
        entry->deaths = 0;
        entry->until_us = now_us + CLEARED_US;
    } else if (entry != NULL && entry->place != 0) { /* the host was at fault */
        raise_standing(table, entry, QUARANTINE_KEY_EXCUSED);
        entry->is_own = true;
    }
}

size_t quarantine_tell(const struct quarantine *table, enum quarantine_part part, uint64_t now_us,
                       struct proto_suspect *out)
{
    size_t count = 0;
    for (size_t i = 0; i < table->count; i++) {
        const struct quarantine_entry *entry = &table->items[i];
        const bool is_refused = entry->deaths == QUARANTINE_DEATHS;
        const bool is_wanted = part == QUARANTINE_OWN ? entry->is_own : part == QUARANTINE_ALL || is_refused;
        if (is_wanted && entry->deaths > 0 && now_us < entry->until_us) {
            const uint64_t left_ms = (entry->until_us - now_us) / 1000;
            out[count++] = (struct proto_suspect){.fingerprint = entry->fingerprint,
                                                  .deaths = entry->deaths,
                                                  .left_ms = is_refused ? left_ms : MIN_OF(left_ms, (uint64_t)LEASE_MS),
                                                  .place = entry->place,
                                                  .key = bytes_of_text(entry->key),
                                                  .key_standing = entry->key_standing,
                                                  .tenant = bytes_of_text(entry->tenant),
                                                  .model = bytes_of_text(entry->model),
                                                  .request_id = bytes_of_text(entry->request_id)};
        }
    }
    return count;
}

/* ---- keys */

static bool is_of(const struct quarantine_entry *entry, const char *key, const char *model)
{
    return entry->deaths > 0 && key[0] != '\0' && strcmp(entry->key, key) == 0 && strcmp(entry->model, model) == 0;
}

void quarantine_note_success(struct quarantine *table, const char *key, const char *model)
{
    for (size_t i = 0; i < table->count; i++) {
        struct quarantine_entry *entry = &table->items[i];
        if (entry->key_standing == QUARANTINE_KEY_UNSERVED && is_of(entry, key, model)) {
            raise_standing(table, entry, QUARANTINE_KEY_SERVED);
            entry->is_own |= entry->deaths == QUARANTINE_DEATHS; /* so that the other routers hear of it */
        }
    }
}

void quarantine_unblock(struct quarantine *table, const char *key)
{
    for (size_t i = 0; key[0] != '\0' && i < table->count; i++) {
        if (table->items[i].deaths == QUARANTINE_DEATHS && strcmp(table->items[i].key, key) == 0) {
            raise_standing(table, &table->items[i], QUARANTINE_KEY_EXCUSED);
        }
    }
}

struct proto_key_block quarantine_block(const struct quarantine *table, const char *key, const char *model,
                                        uint64_t now_us)
{
    const struct quarantine_entry *first = NULL;
    uint64_t last_us = now_us, second_last_us = now_us;
    bool is_spread = false, is_refused = true;
    for (size_t i = 0; i < table->count; i++) {
        const struct quarantine_entry *entry = &table->items[i];
        if (entry->deaths == QUARANTINE_DEATHS && now_us < entry->until_us &&
            entry->key_standing != QUARANTINE_KEY_EXCUSED && is_of(entry, key, model)) {
            first = first != NULL ? first : entry;
            is_spread |= entry->place == 0 || entry->place != first->place;
            is_refused &= entry->key_standing == QUARANTINE_KEY_UNSERVED;
            second_last_us = MAX_OF(second_last_us, MIN_OF(last_us, entry->until_us));
            last_us = MAX_OF(last_us, entry->until_us);
        }
    }
    if (!is_spread) {
        return (struct proto_key_block){0};
    }
    return (struct proto_key_block){.key = bytes_of_text(first->key),
                                    .tenant = bytes_of_text(first->tenant),
                                    .model = bytes_of_text(first->model),
                                    .left_ms = (second_last_us - now_us) / 1000,
                                    .is_refused = is_refused};
}

size_t quarantine_tell_blocks(const struct quarantine *table, uint64_t now_us, struct proto_key_block *out)
{
    size_t count = 0;
    for (size_t i = 0; i < table->count; i++) {
        const struct quarantine_entry *entry = &table->items[i];
        const struct proto_key_block block = quarantine_block(table, entry->key, entry->model, now_us);
        if (block.left_ms > 0 && block.key.data == (const uint8_t *)entry->key) { /* once, at its first entry */
            out[count++] = block;
        }
    }
    return count;
}
