/* signals: see signals.h. */
#include "coordinator/control/signals.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/mem.h"
#include "coordinator/state/fsm_table.h"

enum { WAYS = 4 /* of `seen`, a set-associative cache */ };

/* How the items of both tables begin. */
struct heard {
    char name[FSM_NAME_MAX + 1];
    uint64_t heard_us;
};

struct sender {
    struct heard head;
    uint64_t number; /* of its last report */
};

struct comparison {
    struct heard head;
    uint64_t serial, begun_us;
    struct sequential_test test;
    struct speed_tokens tokens[SIDE_COUNT];
};

void signals_free(struct signals *signals)
{
    fsm_table_free(&signals->comparisons);
    fsm_table_free(&signals->senders);
    mem_free(signals->seen);
    *signals = (struct signals){0};
}

static void *hear(struct fsm_table *table, size_t count_max, const char *name, size_t size, uint64_t now_us)
{
    if (table->count >= count_max && fsm_table_find(table, name) == NULL) {
        struct heard oldest = {.heard_us = UINT64_MAX};
        for (size_t i = 0; i < table->count; i++) {
            oldest = FSM_AT(*table, heard, i)->heard_us < oldest.heard_us ? *FSM_AT(*table, heard, i) : oldest;
        }
        fsm_table_remove(table, oldest.name);
    }
    struct heard *item = fsm_table_put(table, name, size);
    item->heard_us = now_us;
    return item;
}

static void name_comparison(struct bytes model, struct bytes alias, uint64_t trial, char out[FSM_NAME_MAX + 1])
{
    (void)format_into(out, FSM_NAME_MAX + 1, "%.*s %" PRIx64, (int)model.length, (const char *)model.data,
                      hash_xx64(alias.data, alias.length, trial));
}

/* How much of the row counts towards `what`: a signal, or SIGNAL_COUNT for the requests. */
static uint64_t count_once(struct signals *signals, const struct comparison *comparison,
                           const struct proto_signals_row *row, uint64_t what)
{
    if (row->chat == 0) {
        return row->count;
    }
    if (signals->seen == NULL) {
        signals->seen = mem_new_array(uint64_t, SIGNALS_SEEN);
    }
    const uint64_t parts[] = {comparison->serial, row->chat, row->is_candidate, what};
    const uint64_t key = hash_xx64(parts, sizeof(parts), 0);
    uint64_t *set = &signals->seen[key % (SIGNALS_SEEN / WAYS) * WAYS], moved = key;
    for (size_t way = 0; way < WAYS; way++) { /* the most recent first */
        const uint64_t there = set[way];
        set[way] = moved;
        if (there == key) {
            return 0;
        }
        moved = there;
    }
    return 1;
}

/* A chat that has just changed sides computes its whole prompt once, which says nothing about the version. So on both sides, the tokens
 * of a chat that began earlier count only from its second report on. */
static void count_requests(struct signals *signals, struct comparison *comparison, const struct proto_signals_row *row,
                           enum sequential_side side)
{
    const uint64_t once = count_once(signals, comparison, row, SIGNAL_COUNT);
    const bool has_moved = row->is_continued && once > 0;
    sequential_count_requests(&comparison->test, side, once);
    comparison->test.more_requests[side] += row->count - MIN_OF(once, row->count);
    if (!has_moved && row->computed_tokens + row->written_tokens > 0) {
        speed_tokens_add(&comparison->tokens[side], row->chat != 0 ? row->chat >> 1 : signals->rows++, row->count,
                         row->computed_tokens, row->written_tokens);
    }
}

static void take_row(struct signals *signals, const struct proto_signals_row *row, uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    name_comparison(row->model, row->alias, row->trial, name);
    struct comparison *comparison =
        hear(&signals->comparisons, SIGNALS_COMPARISONS_MAX, name, sizeof(*comparison), now_us);
    if (comparison->serial == 0) {
        comparison->serial = ++signals->begun;
        comparison->begun_us = now_us;
    }
    const enum sequential_side side = row->is_candidate ? SIDE_CANDIDATE : SIDE_OTHERS;
    const bool is_request = row->signals != 1U << SIGNAL_FEEDBACK; /* that comes after its request was counted */
    if (is_request) {
        count_requests(signals, comparison, row, side);
    }
    for (enum quality_signal signal = 0; signal < SIGNAL_COUNT; signal++) {
        if ((row->signals >> signal & 1) != 0) {
            const uint64_t once = count_once(signals, comparison, row, signal);
            sequential_count_events(&comparison->test, side, (uint32_t)row->share_ppm, signal, once);
            comparison->test.more_events[signal][side] += is_request ? row->count - MIN_OF(once, row->count) : 0;
        }
    }
}

void signals_take(struct signals *signals, const struct proto_signals_report *report, uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    (void)format_into(name, sizeof(name), "%.*s %" PRIx64, (int)report->router.length,
                      (const char *)report->router.data, report->incarnation);
    struct sender *sender = hear(&signals->senders, SIGNALS_SENDERS_MAX, name, sizeof(*sender), now_us);
    for (size_t i = 0; report->number > sender->number && i < report->rows_count; i++) {
        take_row(signals, &report->rows[i], now_us);
    }
    sender->number = MAX_OF(sender->number, report->number);
}

static const struct comparison *find(const struct signals *signals, struct bytes model, struct bytes alias,
                                     uint64_t trial)
{
    static const struct comparison empty;
    char name[FSM_NAME_MAX + 1];
    name_comparison(model, alias, trial, name);
    const struct comparison *comparison = fsm_table_find(&signals->comparisons, name);
    return comparison != NULL ? comparison : &empty;
}

const struct sequential_test *signals_test(const struct signals *signals, struct bytes model, struct bytes alias,
                                           uint64_t trial)
{
    return &find(signals, model, alias, trial)->test;
}

const struct speed_tokens *signals_tokens(const struct signals *signals, struct bytes model, uint64_t trial)
{
    return find(signals, model, (struct bytes){0}, trial)->tokens;
}

void signals_restart(struct signals *signals, struct bytes model, struct bytes alias, uint64_t trial,
                     uint64_t before_us)
{
    char name[FSM_NAME_MAX + 1];
    name_comparison(model, alias, trial, name);
    const struct comparison *comparison = fsm_table_find(&signals->comparisons, name);
    if (comparison != NULL && comparison->begun_us < before_us) {
        fsm_table_remove(&signals->comparisons, name);
    }
}
