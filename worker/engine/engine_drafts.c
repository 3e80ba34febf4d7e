/* engine_drafts: speculative decoding in the engine. sched/draft chooses a plan's drafts, and sched/batch judges them.
 *
 * Each draft becomes a row of one token that follows its stream's row, so ranks, stages and devices need to know nothing of
 * drafts. Such a row has the mask and the adjustments that the stream would have after that draft. */
#include "worker/engine/engine_state.h"

void engine_drafts_open(struct engine *engine, const struct engine_config *config, const struct engine_sizes *sizes)
{
    if (!engine_speculates(config))
        return;
    const struct draft_model model =
        engine->drafter != NULL ? drafter_start(engine->drafter, sizes->streams) : (struct draft_model){0};
    engine->draft = draft_new(sizes->streams, &model);
}

void engine_drafts_begin(struct engine *engine, uint32_t stream, const struct engine_request *request)
{
    if (engine->draft != NULL)
        draft_begin(engine->draft, stream, &request->stream, request->sampling.temperature == 0, request->prediction,
                    request->prediction_count);
    if (engine->drafter != NULL)
        drafter_begin(engine->drafter, stream, request);
}

void engine_drafts_note(struct engine *engine, const struct batch_event *event)
{
    if (engine->draft != NULL && event->kind == BATCH_TOKEN)
        draft_token(engine->draft, event->stream, event->id);
    else if (engine->draft != NULL)
        draft_end(engine->draft, event->stream);
    if (engine->drafter != NULL && event->kind == BATCH_FINISHED)
        drafter_end(engine->drafter, event->stream);
}

bool engine_drafts_add(struct engine *engine, struct batch_plan *plan, uint64_t (*clock_us)(void))
{
    const uint32_t room = engine->draft != NULL ? batch_draft_room(engine->batch) : 0;
    uint32_t streams[DRAFT_STREAMS_MAX];
    struct batch_drafts chains[DRAFT_STREAMS_MAX];
    if (room == 0 || plan->rows_count > DRAFT_STREAMS_MAX)
        return false;
    for (size_t i = 0; i < plan->rows_count; i++)
        streams[i] = plan->rows[i].stream;
    if (engine->drafter != NULL)
        drafter_set_clock(engine->drafter, clock_us);
    draft_choose(engine->draft, streams, (uint32_t)plan->rows_count, room, chains);
    for (size_t i = 0; i < plan->rows_count; i++) {
        const struct engine_shaped *shaped = engine_shaped_of(engine, plan->rows[i].handle);
        if (chains[i].count > 0 && shaped != NULL && shaped->binding != NULL)
            chains[i].count = binding_look_ahead(shaped->binding, chains[i].ids, chains[i].count);
        if (chains[i].count > 0)
            batch_draft(engine->batch, i, &chains[i], plan);
    }
    return true;
}

void engine_drafts_fill(const struct engine *engine, const struct batch_row *from, struct plan_row *rows)
{
    const struct engine_shaped *shaped = from->drafts > 0 ? engine_shaped_of(engine, from->handle) : NULL;
    for (uint32_t i = 1; i <= from->drafts; i++) {
        rows[i] = (struct plan_row){.slot = from->slot,
                                    .position = from->position + i,
                                    .count = 1,
                                    .ids = from->ids + i,
                                    .want_token = true,
                                    .sampling = rows[0].sampling,
                                    .scores = rows[0].scores,
                                    .scored = UINT32_MAX,
                                    .adapter = rows[0].adapter};
        if (shaped != NULL && shaped->binding != NULL)
            rows[i].mask = binding_mask_ahead(shaped->binding, i);
        if (shaped != NULL && shaped->adjust != NULL)
            rows[i].adjusts = adjust_entries_ahead(shaped->adjust, from->ids + 1, i, &rows[i].adjusts_count);
    }
}
