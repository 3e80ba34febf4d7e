/* batch_draft: drafts join the rows of the plan that was just made. They lie in the stream's ids beyond the known ones, and
 * count as planned only once they are accepted (batch.c). */
#include <string.h>

#include "base/check.h"
#include "sched/engine/batch.h"
#include "sched/engine/batch_state.h"

uint32_t batch_draft_room(const struct batch *batch)
{
    const struct batch_plan *plan = &batch->plan;
    for (size_t i = 0; i < plan->rows_count; i++) {
        if (plan->rows[i].count > 1 || !plan->rows[i].want_token)
            return 0;
    }
    return plan->rows_count > 0 ? batch->config.rows_max - plan->tokens - plan->drafts : 0;
}

/* How many of the drafts have a place in the stream's blocks. It takes another block only if every running stream could
 * still take one, so that a draft causes no preemption. */
static uint32_t make_room(struct batch *batch, struct batch_stream *stream, uint32_t count)
{
    if (stream->known + count > stream->table_count * KV_BLOCK_TOKENS && kv_spare(&batch->kv) > batch->running_count)
        stream->table[stream->table_count++] = kv_take(&batch->kv);
    count = MIN_OF(count, stream->table_count * KV_BLOCK_TOKENS - stream->known);
    const uint32_t entry = batch->config.kinds.window_blocks;
    if (!batch_window_covers(batch, stream, stream->known + count) &&
        kv_spare(&batch->kv) < entry + batch->running_count * (1 + entry))
        return stream->window_end * KV_BLOCK_TOKENS - stream->known;
    return count;
}

void batch_draft(struct batch *batch, size_t index, const struct batch_drafts *drafts, struct batch_plan *plan)
{
    CHECK(index < batch->plan.rows_count &&
          drafts->count <= MIN_OF(batch_draft_room(batch), (uint32_t)BATCH_DRAFTS_MAX));
    struct batch_row *row = &batch_last_flight(batch)->rows[index];
    struct batch_stream *stream = &batch->streams[row->stream];
    CHECK(row->drafts == 0 && stream->planned == stream->known);
    const uint32_t most = MIN_OF(drafts->count, stream->prompt_tokens + stream->max_tokens - stream->known - 1);
    uint32_t count = 0;
    while (count < most && !batch_is_end(batch, stream, drafts->ids[count]) &&
           (batch->config.vocab_size == 0 || drafts->ids[count] < batch->config.vocab_size))
        count++;
    row->drafts = make_room(batch, stream, count);
    batch_kinds_plan(batch, stream, stream->known, stream->known + row->drafts, row);
    row->predicted = drafts->predicted;
    row->new_blocks_count += stream->table_count - stream->table_sent;
    stream->table_sent = stream->table_count;
    memcpy(stream->ids + stream->known, drafts->ids, row->drafts * sizeof(*drafts->ids));
    batch->plan.drafts += row->drafts;
    *plan = batch->plan;
}
