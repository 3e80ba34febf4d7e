/* coordinator/state/fsm_hours.c: when an hour ends, its usage rows move from the state to the newest segment file.
 *
 * The state keeps each segment's length and hash, so that every coordinator can verify its copy. The bytes to append
 * stay in fsm->closed until the next command, for segments.c. Late rows for a closed hour move when the next hour
 * ends. A full table moves at once. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_table.h"
#include "coordinator/state/usage_block.h"

enum { CLOSED_BYTES_MAX = 64 << 20 }; /* more than all rows of the state take */

struct fsm_segment *fsm_segment_add(struct fsm *fsm)
{
    CHECK(fsm->segments_count < FSM_SEGMENTS_MAX);
    if (fsm->segments == NULL) {
        fsm->segments = mem_new_array(struct fsm_segment, FSM_SEGMENTS_MAX);
    }
    return &fsm->segments[fsm->segments_count++];
}

void fsm_hours_free(struct fsm *fsm)
{
    mem_free(fsm->segments);
    fsm->segments = NULL;
    fsm->segments_count = 0;
    buf_free(&fsm->closed.bytes);
}

static struct fsm_segment *open_segment(struct fsm *fsm)
{
    struct fsm_segment *last = fsm->segments_count > 0 ? &fsm->segments[fsm->segments_count - 1] : NULL;
    const bool is_full = last == NULL || last->bytes >= FSM_SEGMENT_BYTES;
    return is_full && fsm->segments_count < FSM_SEGMENTS_MAX ? fsm_segment_add(fsm) : last;
}

/* The first `count` rows: they are sorted by hour. */
static void close_rows(struct fsm *fsm, size_t count)
{
    struct fsm_segment *segment = open_segment(fsm);
    struct proto_kept_usage *rows = mem_new_array(struct proto_kept_usage, USAGE_BLOCK_ROWS_MAX);
    buf_init(&fsm->closed.bytes, CLOSED_BYTES_MAX);
    fsm->closed.number = fsm->segments_count;
    fsm->closed.offset = segment->bytes;
    for (size_t at = 0; at < count; at += USAGE_BLOCK_ROWS_MAX) {
        const size_t now = MIN_OF(count - at, (size_t)USAGE_BLOCK_ROWS_MAX);
        struct usage_block block;
        for (size_t i = 0; i < now; i++) {
            const struct fsm_usage *usage = fsm->usage[at + i];
            rows[i] = (struct proto_kept_usage){.row = fsm_usage_row(usage), .serial = usage->serial};
        }
        usage_block_append(&fsm->closed.bytes, rows, now, &block);
        const bool is_first = segment->bytes == 0;
        segment->first_hour = is_first ? block.first_hour : MIN_OF(segment->first_hour, block.first_hour);
        segment->last_hour = MAX_OF(segment->last_hour, block.last_hour);
        segment->bytes += block.bytes;
        usage_block_chain(segment->hash, &block);
    }
    mem_free(rows);
    for (size_t i = 0; i < count; i++) {
        mem_free(fsm->usage[i]);
    }
    fsm->usage_count -= count;
    memmove(fsm->usage, fsm->usage + count, fsm->usage_count * sizeof(struct fsm_usage *));
}

void fsm_hours_spill(struct fsm *fsm)
{
    close_rows(fsm, fsm->usage_count);
}

void fsm_apply_hour(struct fsm *fsm, const struct proto_cmd_hour *command, struct fsm_outcome *outcome)
{
    if (command->hour <= fsm->hour) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the cluster has hour %llu already", (unsigned long long)fsm->hour);
        return;
    }
    fsm->hour = command->hour;
    size_t over = 0;
    while (over < fsm->usage_count && fsm->usage[over]->hour < command->hour) {
        over++;
    }
    if (over > 0) {
        close_rows(fsm, over);
    }
    fsm_budgets_turn(fsm);
    fsm_ledgers_tidy(fsm);
    fsm_labels_tidy(fsm);
    fsm_persons_tidy(fsm);
}

void fsm_apply_hour_reset(struct fsm *fsm, const struct proto_cmd_hour_reset *command, struct fsm_outcome *outcome)
{
    if (command->hour == 0 || command->hour >= fsm->hour) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the cluster's time is not ahead of its clocks");
        return;
    }
    fsm->hour = command->hour;
    fsm->restored_hour = MIN_OF(fsm->restored_hour, fsm->hour);
    for (size_t i = 0; i < fsm->ledgers.count; i++) {
        struct fsm_ledger *ledger = FSM_AT(fsm->ledgers, fsm_ledger, i);
        ledger->hour = MIN_OF(ledger->hour, fsm->hour);
    }
    fsm_budgets_turn(fsm);
}
