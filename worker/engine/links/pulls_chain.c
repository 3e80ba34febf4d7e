/* pulls_chain: the stages of one replica among themselves: what the head's engine wants is told to all, what they say
 * becomes one answer. See pulls.h.
 *
 * A lend's number is the stage's own; for the head's engine the stage stands in the upper byte of its id. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/engine/links/pulls_internal.h"
#include "worker/engine/links/tier.h"

enum { STAGE_SHIFT = 56, NOTE_BYTES_MAX = 2 << 20 };

static unsigned stages_of(const struct pulls *pulls)
{
    return MAX_OF(pulls->config.stages, 1u);
}

/* ── the head ────────────────────────────────────────────────────────────────────────────────────────────────── */

static void order(struct pulls *pulls, unsigned stage, const struct pull_note *note, const uint32_t *blocks)
{
    struct buf data;
    buf_init(&data, NOTE_BYTES_MAX);
    pull_note_write(&data, note, blocks);
    CHECK(!data.overflow);
    pulls->config.order(pulls->config.context, stage, buf_bytes(&data));
    buf_free(&data);
}

static struct pulling *find_pulling(const struct pulls *pulls, uint64_t handle)
{
    LIST_FOR_EACH (node, &pulls->pullings) {
        struct pulling *pulling = LIST_ENTRY(node, struct pulling, node);
        if (pulling->handle == handle)
            return pulling;
    }
    return NULL;
}

void pulls_begin(struct pulls *pulls, uint64_t handle, const char *replica, const uint8_t (*hashes)[16], uint32_t first,
                 uint32_t count, const uint32_t *blocks)
{
    CHECK(count > 0 && first + count <= PULL_BLOCKS_MAX);
    struct pulling *pulling = mem_new(struct pulling);
    *pulling = (struct pulling){
        .handle = handle, .count = count, .good = count, .awaited = stages_of(pulls), .begin_us = clock_mono_us()};
    snprintf(pulling->replica, sizeof(pulling->replica), "%s", replica);
    pthread_mutex_lock(&pulls->mutex);
    list_push_back(&pulls->pullings, &pulling->node);
    pthread_mutex_unlock(&pulls->mutex);
    const struct pull_note note = {.kind = PULL_NOTE_FETCH,
                                   .id = handle,
                                   .value = first,
                                   .hashes = hashes,
                                   .hashes_count = first + count,
                                   .blocks_count = count,
                                   .name = bytes_of_text(replica)};
    for (unsigned stage = 1; stage < stages_of(pulls); stage++)
        order(pulls, stage, &note, blocks);
    struct task *task = mem_new(struct task);
    *task = (struct task){.kind = TASK_FETCH,
                          .id = handle,
                          .first = first,
                          .count = count,
                          .hashes = mem_dup(hashes, 16 * (size_t)(first + count)),
                          .blocks = mem_dup(blocks, sizeof(*blocks) * count)};
    snprintf(task->replica, sizeof(task->replica), "%s", replica);
    pulls_push_task(pulls, task);
}

void pulls_cancel(struct pulls *pulls, uint64_t handle)
{
    const struct pull_note note = {.kind = PULL_NOTE_CANCEL, .id = handle};
    pthread_mutex_lock(&pulls->mutex);
    const bool is_known = find_pulling(pulls, handle) != NULL;
    pthread_mutex_unlock(&pulls->mutex);
    if (!is_known)
        return;
    for (unsigned stage = 1; stage < stages_of(pulls); stage++)
        order(pulls, stage, &note, NULL);
    struct task *task = mem_new(struct task);
    *task = (struct task){.kind = TASK_CANCEL, .id = handle};
    pulls_push_task(pulls, task);
}

void pulls_pinned(struct pulls *pulls, uint64_t id, const uint32_t *blocks, uint32_t count)
{
    const unsigned stage = (unsigned)(id >> STAGE_SHIFT);
    const uint64_t number = id & ((UINT64_C(1) << STAGE_SHIFT) - 1);
    if (stage > 0) {
        const struct pull_note note = {.kind = PULL_NOTE_PINNED, .id = number, .blocks_count = count};
        pulls->counters.lends -= count == 0; /* there is nothing to unpin */
        order(pulls, stage, &note, blocks);
        return;
    }
    struct task *task = mem_new(struct task);
    *task = (struct task){
        .kind = TASK_PINNED, .id = number, .count = count, .blocks = mem_dup(blocks, sizeof(*blocks) * count)};
    pulls_push_task(pulls, task);
}

/* What the link showed: the wait for the first byte, and the flow behind it; of several stages, until the last had its
 * share, as a rate of the head's. Under the mutex. */
static void learn(struct pulls *pulls, const struct pulling *pulling, uint64_t now_us)
{
    struct sibling *sibling = pulls_find_sibling(pulls, pulling->replica);
    if (sibling != NULL && pulling->good > 0 && pulling->flow_us > 0)
        pull_link_observe(&sibling->seen, (uint64_t)pulling->good * pulls->memory.pool->block_bytes,
                          (double)(pulling->flow_us - pulling->begin_us) / 1e6,
                          (double)(now_us - pulling->flow_us) / 1e6);
}

/* Every stage has what it has: the engine gets its blocks back. */
static void conclude(struct pulls *pulls, const struct pulling *pulling, uint64_t now_us)
{
    const uint64_t bytes = (uint64_t)pulling->good * pulls->memory.pool->block_bytes;
    LOG_D("pulls", "fetched",
          "from=%s blocks=%" PRIu32 " of=%" PRIu32 " bytes=%" PRIu64 " wait_us=%" PRIu64 " us=%" PRIu64
          " fabric_bytes_total=%" PRIu64,
          pulling->replica, pulling->good, pulling->count, bytes,
          pulling->flow_us > 0 ? pulling->flow_us - pulling->begin_us : 0, now_us - pulling->begin_us,
          (uint64_t)pulls->counters.fabric_bytes);
    if (strcmp(pulling->replica, PULLS_TIER) != 0) {
        pulls->counters.pulls++;
        pulls->counters.pulled_blocks += pulling->good;
    }
    struct pulls_result *result = pulls_result_new(PULLS_PULLED, pulling->handle);
    result->good = pulling->good;
    pulls_report(pulls, result);
}

void pulls_settle(struct pulls *pulls, uint64_t handle, uint32_t good, uint64_t flow_us)
{
    if (pulls->config.stage > 0) {
        struct pulls_result *result = pulls_result_new(PULLS_PULLED, handle);
        result->good = good;
        pulls_report(pulls, result);
        return;
    }
    const uint64_t now_us = clock_mono_us();
    pthread_mutex_lock(&pulls->mutex);
    struct pulling *pulling = find_pulling(pulls, handle);
    bool over = false;
    if (pulling != NULL) {
        pulling->good = MIN_OF(pulling->good, good);
        pulling->flow_us = MAX_OF(pulling->flow_us, flow_us);
        over = --pulling->awaited == 0;
    }
    if (over) {
        list_remove(&pulling->node);
        learn(pulls, pulling, now_us);
    }
    pthread_mutex_unlock(&pulls->mutex);
    if (!over)
        return;
    conclude(pulls, pulling, now_us);
    mem_free(pulling);
}

void pulls_hear_tier(struct pulls *pulls)
{
    struct tier_result result;
    while (tier_receive(pulls->memory.tier, &result))
        pulls_settle(pulls, result.handle, result.good, 0);
}

bool pulls_hear(struct pulls *pulls, unsigned stage, struct bytes data)
{
    struct pull_note note;
    if (!pull_note_read(data, &note))
        return false;
    if (note.kind == PULL_NOTE_PULLED) {
        pulls_settle(pulls, note.id, note.value, 0);
        return true;
    }
    if ((note.kind != PULL_NOTE_PIN && note.kind != PULL_NOTE_UNPIN) || note.id >> STAGE_SHIFT != 0)
        return false;
    struct pulls_result *result = pulls_result_new(note.kind == PULL_NOTE_PIN ? PULLS_PIN : PULLS_UNPIN,
                                                   note.id | (uint64_t)stage << STAGE_SHIFT);
    result->is_damaged = note.value != 0;
    result->count = note.kind == PULL_NOTE_PIN ? note.hashes_count : note.blocks_count;
    if (note.kind == PULL_NOTE_PIN)
        result->hashes = mem_dup(note.hashes, 16 * (size_t)note.hashes_count);
    else
        result->blocks = mem_new_array(uint32_t, note.blocks_count);
    if (!pull_note_blocks(&note, pulls->memory.pool->blocks, result->blocks)) {
        pulls_result_free(result);
        return false;
    }
    if (note.kind == PULL_NOTE_PIN)
        pulls->counters.lends++;
    else
        pulls->counters.lends--;
    pulls_report(pulls, result);
    return true;
}

/* ── the others ──────────────────────────────────────────────────────────────────────────────────────────────── */

void pulls_send_report(struct pulls *pulls, const struct pulls_result *result)
{
    static const enum pull_note_kind kinds[] = {
        [PULLS_PULLED] = PULL_NOTE_PULLED, [PULLS_PIN] = PULL_NOTE_PIN, [PULLS_UNPIN] = PULL_NOTE_UNPIN};
    const struct pull_note note = {.kind = kinds[result->kind],
                                   .id = result->id,
                                   .value = result->kind == PULLS_UNPIN ? result->is_damaged : result->good,
                                   .hashes = (const uint8_t(*)[16])result->hashes,
                                   .hashes_count = result->kind == PULLS_PIN ? result->count : 0,
                                   .blocks_count = result->kind == PULLS_UNPIN ? result->count : 0};
    struct buf data;
    buf_init(&data, NOTE_BYTES_MAX);
    pull_note_write(&data, &note, result->blocks);
    CHECK(!data.overflow);
    pulls->config.report(pulls->config.context, buf_bytes(&data));
    buf_free(&data);
}

bool pulls_obey(struct pulls *pulls, struct bytes data)
{
    static const enum task_kind kinds[] = {
        [PULL_NOTE_FETCH] = TASK_FETCH, [PULL_NOTE_CANCEL] = TASK_CANCEL, [PULL_NOTE_PINNED] = TASK_PINNED};
    struct pull_note note;
    if (!pull_note_read(data, &note) || note.kind > PULL_NOTE_PINNED || note.name.length > PULLS_NAME_MAX)
        return false;
    if (note.kind == PULL_NOTE_FETCH &&
        (note.blocks_count == 0 || (uint64_t)note.value + note.blocks_count != note.hashes_count))
        return false;
    struct task *task = mem_new(struct task);
    *task = (struct task){.kind = kinds[note.kind],
                          .id = note.id,
                          .first = note.value,
                          .count = note.blocks_count,
                          .hashes = mem_dup(note.hashes, 16 * (size_t)note.hashes_count),
                          .blocks = mem_new_array(uint32_t, note.blocks_count)};
    snprintf(task->replica, sizeof(task->replica), "%.*s", (int)note.name.length, (const char *)note.name.data);
    if (!pull_note_blocks(&note, pulls->memory.pool->blocks, task->blocks)) {
        pulls_free_task(task);
        return false;
    }
    pulls_push_task(pulls, task);
    return true;
}
