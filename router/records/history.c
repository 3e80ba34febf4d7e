/* history: see history.h. */
#include "router/records/history.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

enum {
    RECORD_BYTES_MAX = 8192,
    ANSWER_RECORDS_MAX = 1000,
    ANSWER_HEAD_BYTES = 64,
    ARENA_BYTES = 8 << 20,
    OLD_S = 3600
};
enum { LANE_UNTROUBLED, LANE_NO_TENANT, LANE_FIRST_HASHED };

struct entry {
    struct list in_ring, in_lane;
    uint64_t came_us, ended_us;
    uint64_t id, tenant, key, model; /* hashes, so that a search decodes only what it finds */
    uint16_t ring, lane, frame_bytes;
    bool has_failed, is_slow;
    uint8_t frame[]; /* REQUESTS, with one record */
};

void history_init(struct history *history, uint64_t wall_us)
{
    *history = (struct history){.complete_since_us = {wall_us, wall_us}};
    for (size_t i = 0; i < HISTORY_RINGS; i++) {
        list_init(&history->rings[i]);
    }
    for (size_t i = 0; i < HISTORY_LANES; i++) {
        list_init(&history->lanes[i]);
    }
    buf_init(&history->scratch, RECORD_BYTES_MAX);
}

static void drop(struct history *history, struct entry *entry)
{
    history->complete_since_us[entry->ring] = MAX_OF(history->complete_since_us[entry->ring], entry->ended_us);
    history->ring_counts[entry->ring]--;
    history->lane_counts[entry->lane]--;
    list_remove(&entry->in_ring);
    list_remove(&entry->in_lane);
    mem_free(entry);
}

static void clear(struct history *history, size_t ring)
{
    LIST_FOR_EACH (node, &history->rings[ring]) {
        drop(history, LIST_ENTRY(node, struct entry, in_ring));
    }
}

void history_free(struct history *history)
{
    for (size_t i = 0; i < HISTORY_RINGS; i++) {
        clear(history, i);
    }
    buf_free(&history->scratch);
}

static struct entry *victim_of(const struct history *history, const struct entry *added)
{
    struct entry *oldest = LIST_ENTRY(list_first(&history->rings[added->ring]), struct entry, in_ring);
    if (added->ring != HISTORY_TROUBLE || oldest->ended_us + OLD_S * 1000000ULL < added->ended_us) {
        return oldest;
    }
    size_t longest = added->lane;
    for (size_t i = LANE_NO_TENANT; i < HISTORY_LANES; i++) {
        longest = history->lane_counts[i] > history->lane_counts[longest] ? i : longest;
    }
    return LIST_ENTRY(list_first(&history->lanes[longest]), struct entry, in_lane);
}

static uint64_t hash_of(struct bytes text)
{
    return text.length > 0 ? hash_xx64(text.data, text.length, 0) : 0;
}

void history_add(struct history *history, struct proto_request_record *record)
{
    struct buf *frame = &history->scratch;
    buf_clear(frame);
    if (proto_encode(frame, PROTO_REQUESTS, &(struct proto_requests){.requests = record, .requests_count = 1}, NULL) !=
        STATUS_OK) {
        return;
    }
    struct entry *entry = mem_alloc(sizeof(*entry) + frame->length);
    *entry = (struct entry){.came_us = record->came_us,
                            .ended_us = record->came_us + record->total_us,
                            .id = hash_of(record->id),
                            .tenant = hash_of(record->tenant),
                            .key = hash_of(record->key),
                            .model = hash_of(record->model),
                            .frame_bytes = (uint16_t)frame->length,
                            .has_failed = record->status >= 400,
                            .is_slow = record->is_slow};
    memcpy(entry->frame, frame->data, frame->length);
    if (record->status == 0) {
        entry->ring = HISTORY_OPEN;
    } else if (entry->has_failed || entry->is_slow || record->failovers > 0) {
        const uint64_t hashed = (entry->tenant + record->status) % (HISTORY_LANES - LANE_FIRST_HASHED);
        entry->ring = HISTORY_TROUBLE;
        entry->lane = (uint16_t)(record->tenant.length == 0 ? LANE_NO_TENANT : LANE_FIRST_HASHED + hashed);
    }
    list_init(&entry->in_ring);
    list_init(&entry->in_lane);
    list_push_back(&history->rings[entry->ring], &entry->in_ring);
    list_push_back(&history->lanes[entry->lane], &entry->in_lane);
    history->lane_counts[entry->lane]++;
    if (++history->ring_counts[entry->ring] > HISTORY_RING_RECORDS) {
        drop(history, victim_of(history, entry));
    }
}

static int newest_first(const void *left, const void *right)
{
    return array_compare_u64(&(*(struct entry *const *)right)->came_us, &(*(struct entry *const *)left)->came_us);
}

enum status history_answer(struct history *history, const struct proto_requests_ask *ask, struct buf *out,
                           struct error *error)
{
    const uint64_t id = hash_of(ask->id), tenant = hash_of(ask->tenant), model = hash_of(ask->model),
                   key = hash_of(ask->key);
    const struct entry **found = mem_alloc_array((size_t)HISTORY_RINGS * HISTORY_RING_RECORDS, sizeof(void *));
    size_t count = 0, bytes = out->length + ANSWER_HEAD_BYTES;
    for (size_t i = 0; i < HISTORY_RINGS; i++) {
        LIST_FOR_EACH (node, &history->rings[i]) {
            const struct entry *one = LIST_ENTRY(node, struct entry, in_ring);
            if ((id == 0 || id == one->id) && (tenant == 0 || tenant == one->tenant) && (key == 0 || key == one->key) &&
                (model == 0 || model == one->model) && (!ask->only_failed || one->has_failed) &&
                (!ask->only_slow || one->is_slow) && one->ended_us >= ask->since_us) {
                found[count++] = one;
            }
        }
    }
    qsort(found, count, sizeof(void *), newest_first);
    const size_t most =
        MIN_OF(count, ask->count > 0 && ask->count < ANSWER_RECORDS_MAX ? ask->count : ANSWER_RECORDS_MAX);
    const uint64_t fine_us = ask->only_failed || ask->only_slow ? 0 : history->complete_since_us[HISTORY_FINE];
    struct proto_requests answer = {.requests = mem_new_array(struct proto_request_record, most),
                                    .complete_since_us = MAX_OF(fine_us, history->complete_since_us[HISTORY_TROUBLE])};
    struct proto_message one;
    struct arena arena;
    arena_init(&arena, ARENA_BYTES);
    for (size_t i = 0; i < most && (bytes += found[i]->frame_bytes) <= out->max; i++) {
        if (proto_decode(bytes_of(found[i]->frame, found[i]->frame_bytes), &arena, &one, NULL) == STATUS_OK) {
            answer.requests[answer.requests_count++] = one.any.requests.requests[0];
        }
    }
    answer.has_more = answer.requests_count < count;
    const enum status status = proto_encode(out, PROTO_REQUESTS, &answer, error);
    arena_free(&arena);
    mem_free(answer.requests);
    mem_free(found);
    clear(history, HISTORY_OPEN);
    return status;
}
