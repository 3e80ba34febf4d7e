/* coordinator/state/fsm_audit.c: the audit log: who gave which command, and what came of it.
 *
 * It is part of the state, so snapshots, backups and new coordinators have it, and coordinators compare it. The leader puts each
 * command into words (coordinator/notes.h); the state machine adds the outcome and the hash (proto/audit.h). So a release can
 * describe commands better without a new format level. The oldest entries go when there are too many, or too many bytes.
 *
 * Every operator can cause refusals, so they must not push out what was done. Only the oldest entry can leave a chain, so those
 * that exceed their room in the log go to a second chain, the overflow. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_view.h"
#include "proto/audit.h"
#include "proto/levels.h"

enum { PAGE_ENTRIES = 1024, FIELDS = 8 };

/* ---- entries ----------------------------------------------------------------------------------------------------- */

/* Lists the fields that point elsewhere, and returns their length together. */
static size_t list_fields(struct proto_audit_entry *entry, struct bytes *out[FIELDS])
{
    struct proto_audit_note *note = &entry->note;
    struct bytes *const fields[FIELDS] = {&entry->who,   &note->action, &note->target,    &note->detail,
                                          &note->status, &note->reason, &entry->previous, &entry->hash};
    size_t length = 0;
    for (size_t i = 0; i < FIELDS; i++) {
        out[i] = fields[i];
        length += fields[i]->length;
    }
    return length;
}

static struct proto_audit_entry *entry_at(const struct fsm_audit *audit, size_t position)
{
    return audit->entries[(audit->first + position) % FSM_AUDIT_SLOTS];
}

static bool is_refusal(const struct proto_audit_entry *entry)
{
    return !bytes_is(entry->note.status, status_name(STATUS_OK));
}

static void drop_oldest(struct fsm_audit *audit)
{
    struct bytes *fields[FIELDS];
    const size_t length = list_fields(entry_at(audit, 0), fields);
    if (is_refusal(entry_at(audit, 0))) {
        audit->refusals--;
        audit->refusals_bytes -= length;
    }
    audit->bytes -= length;
    mem_free(entry_at(audit, 0));
    audit->first = (audit->first + 1) % FSM_AUDIT_SLOTS;
    audit->count--;
}

void fsm_audit_take(struct fsm_audit *audit, const struct proto_audit_entry *from)
{
    struct proto_audit_entry entry = *from;
    struct bytes *fields[FIELDS];
    const size_t length = list_fields(&entry, fields);
    if (audit->entries == NULL) {
        audit->entries = mem_new_array(struct proto_audit_entry *, FSM_AUDIT_SLOTS);
    }
    while (audit->count == FSM_AUDIT_SLOTS || audit->bytes + length > FSM_AUDIT_BYTES_MAX + FSM_REFUSALS_BYTES_MAX) {
        drop_oldest(audit);
    }
    struct proto_audit_entry *kept = mem_alloc(sizeof(*kept) + length);
    uint8_t *at = (uint8_t *)(kept + 1);
    for (size_t i = 0; i < FIELDS; at += fields[i++]->length) {
        if (fields[i]->length > 0) {
            memcpy(at, fields[i]->data, fields[i]->length);
        }
        fields[i]->data = at;
    }
    *kept = entry;
    audit->entries[(audit->first + audit->count++) % FSM_AUDIT_SLOTS] = kept;
    audit->bytes += length;
    if (is_refusal(kept)) {
        audit->refusals++;
        audit->refusals_bytes += length;
    }
}

static bool has_overflow(const struct fsm *fsm)
{
    return fsm->level >= PROTO_FIELD_LEVEL(snapshot_part, audit_overflow);
}

/* For one more of any length. */
static bool has_room_for_refusal(const struct fsm_audit *audit)
{
    return audit->refusals < FSM_REFUSALS_MAX &&
           audit->refusals_bytes + (size_t)2 * AUDIT_DETAIL_MAX <= FSM_REFUSALS_BYTES_MAX;
}

static bool is_too_long(const struct fsm *fsm)
{
    const struct fsm_audit *audit = &fsm->audit;
    const bool is_apart = has_overflow(fsm);
    return audit->count - (is_apart ? audit->refusals : 0) > FSM_AUDIT_MAX ||
           audit->bytes - (is_apart ? audit->refusals_bytes : 0) > FSM_AUDIT_BYTES_MAX;
}

void fsm_audit_add(struct fsm *fsm, enum proto_member_role role, struct bytes name, uint64_t wall_s,
                   const struct proto_audit_note *note, const struct fsm_outcome *outcome)
{
    static const uint8_t none[AUDIT_HASH_BYTES];
    char own[FSM_NAME_MAX + 1], who[2 * FSM_NAME_MAX];
    uint8_t hash[AUDIT_HASH_BYTES];
    if (note->action.length == 0) {
        return;
    }
    FSM_SET(own, name);
    (void)snprintf(who, sizeof(who), "%s/%s", fsm_role_name(role), own);
    const bool overflows = outcome->status != STATUS_OK && has_overflow(fsm) && !has_room_for_refusal(&fsm->audit);
    struct fsm_audit *audit = overflows ? &fsm->audit_overflow : &fsm->audit;
    const struct proto_audit_entry *last = audit->count > 0 ? entry_at(audit, audit->count - 1) : NULL;
    struct proto_audit_entry entry = {.sequence = last != NULL ? last->sequence + 1 : 1,
                                      .index = fsm->index,
                                      .wall_s = wall_s,
                                      .who = bytes_of_text(who),
                                      .note = *note,
                                      .previous = last != NULL ? last->hash : bytes_of(none, sizeof(none)),
                                      .hash = bytes_of(hash, sizeof(hash))};
    entry.note.status = bytes_of_text(status_name(outcome->status));
    entry.note.reason = audit_cut(bytes_of_text(outcome->detail), AUDIT_REASON_MAX);
    audit_hash(&entry, hash);
    while (overflows && !has_room_for_refusal(audit)) {
        drop_oldest(audit);
    }
    fsm_audit_take(audit, &entry);
    while (is_too_long(fsm)) {
        drop_oldest(&fsm->audit);
    }
}

static void free_ring(struct fsm_audit *audit)
{
    while (audit->count > 0) {
        drop_oldest(audit);
    }
    mem_free((void *)audit->entries);
    *audit = (struct fsm_audit){0};
}

void fsm_audit_free(struct fsm *fsm)
{
    free_ring(&fsm->audit);
    free_ring(&fsm->audit_overflow);
}

/* ---- commands ---------------------------------------------------------------------------------------------------- */

/* A leader's command that has no effect is merely an outdated decision. */
void fsm_apply_leader(struct fsm *fsm, const struct proto_cmd_leader *command, const struct fsm_entry *entry,
                      struct fsm_outcome *outcome)
{
    fsm_apply_frame(fsm, command->command, &(struct fsm_entry){.arena = entry->arena, .is_inner = true, .who = ""},
                    outcome);
    if (outcome->status == STATUS_OK) {
        fsm_audit_add(fsm, PROTO_MEMBER_COORDINATOR, command->who, command->wall_s, &command->note, outcome);
        fsm_events_add(fsm, command->events, command->events_count);
    }
}

/* ---- messages ---------------------------------------------------------------------------------------------------- */

struct proto_audit_entry *fsm_audit_told(const struct fsm_audit *audit, struct arena *arena)
{
    struct proto_audit_entry *list = fsm_view_room(arena, audit->count, sizeof(*list));
    for (size_t i = 0; i < audit->count; i++) {
        list[i] = *entry_at(audit, i);
    }
    return list;
}

static bool is_by(struct bytes who, struct bytes sought)
{
    size_t slash = 0;
    while (slash + 1 < who.length && who.data[slash] != '/') {
        slash++;
    }
    return sought.length == 0 || bytes_equal(who, sought) || bytes_equal(bytes_of(who.data, slash), sought) ||
           (who.length > 0 && bytes_equal(bytes_of(who.data + slash + 1, who.length - slash - 1), sought));
}

enum status fsm_audit_page(const struct fsm *fsm, const struct proto_audit_ask *ask, struct buf *out,
                           struct error *error)
{
    const struct fsm_audit *audit = ask->of_overflow ? &fsm->audit_overflow : &fsm->audit;
    struct proto_audit page = {.request = ask->request,
                               .entries = mem_new_array(struct proto_audit_entry, PAGE_ENTRIES),
                               .dropped = audit->count > 0 ? entry_at(audit, 0)->sequence - 1 : 0,
                               .last = audit->count > 0 ? entry_at(audit, audit->count - 1)->sequence : 0,
                               .overflow = fsm->audit_overflow.count,
                               .level = fsm->level};
    for (size_t i = 0; i < audit->count && page.next == 0; i++) {
        const struct proto_audit_entry *entry = entry_at(audit, i);
        if (entry->sequence > ask->after && entry->wall_s >= ask->since_s && is_by(entry->who, ask->who)) {
            page.entries[page.entries_count++] = *entry;
            page.next = page.entries_count == PAGE_ENTRIES ? entry->sequence : 0;
        }
    }
    const enum status status = proto_encode(out, PROTO_AUDIT, &page, error);
    mem_free(page.entries);
    return status;
}
