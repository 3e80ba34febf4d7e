/* engine_drafts: speculative decoding in the engine. sched/engine/draft chooses a plan's drafts, and sched/engine/batch judges them.
 *
 * Each draft becomes a row of one token that follows its stream's row, so ranks, stages and devices need to know nothing of
 * drafts. Such a row has the mask and the adjustments that the stream would have after that draft.
 *
 * Only recurrent layers do: they keep a stream's drafts in a journal until its next row (compute/decoder_recurrent.c). There are
 * few journals, and a stream that finds none free gets no drafts in that step. */
#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/engine_state.h"

_Static_assert((int)BATCH_DRAFTS_MAX <= (int)PLAN_DRAFTS_MAX, "a journal holds a whole chain");

/* The number of the journal that has this entry in engine->journals; 0: none has. */
static uint32_t find_journal(const struct engine *engine, uint32_t entry)
{
    for (uint32_t i = 0; i < PLAN_JOURNALS_MAX; i++) {
        if (engine->journals[i] == entry)
            return i + 1;
    }
    return 0;
}

static bool take_journal(struct engine *engine, uint32_t stream)
{
    const uint32_t number = find_journal(engine, 0);
    if (number > 0)
        engine->journals[number - 1] = stream + 1;
    return number > 0;
}

static void release_journal(struct engine *engine, uint32_t stream)
{
    const uint32_t number = find_journal(engine, stream + 1);
    if (number > 0)
        engine->journals[number - 1] = 0;
}

void engine_drafts_open(struct engine *engine, const struct engine_config *config, const struct engine_sizes *sizes)
{
    if (!engine_speculates(config))
        return;
    struct draft_model model = {0};
    if (engine->drafter != NULL)
        model = drafter_start(engine->drafter, sizes->streams);
    if (engine->predictor != NULL) {
        model = predictor_model(engine->predictor);
        engine->hidden = mem_alloc_array(sizes->step_tokens, config->desc->hidden * sizeof(float));
    }
    engine->draft = draft_new(sizes->streams, &model);
}

void engine_drafts_begin(struct engine *engine, uint32_t stream, const struct engine_request *request)
{
    if (engine->draft != NULL)
        draft_begin(engine->draft, stream, &request->stream, request->sampling.temperature == 0, request->prediction,
                    request->prediction_count);
    if (engine->drafter != NULL)
        drafter_begin(engine->drafter, stream, request);
    if (engine->predictor != NULL)
        predictor_begin(engine->predictor, stream, request);
}

void engine_drafts_note(struct engine *engine, const struct batch_event *event)
{
    if (engine->draft != NULL && event->kind == BATCH_TOKEN)
        draft_token(engine->draft, event->stream, event->id);
    else if (engine->draft != NULL)
        draft_end(engine->draft, event->stream);
    if (engine->drafter != NULL && event->kind == BATCH_FINISHED)
        drafter_end(engine->drafter, event->stream);
    if (engine->predictor != NULL)
        (event->kind == BATCH_TOKEN ? predictor_token : predictor_end)(engine->predictor, event->stream);
    if (event->kind == BATCH_FINISHED)
        release_journal(engine, event->stream);
}

bool engine_drafts_add(struct engine *engine, struct batch_plan *plan, uint64_t (*clock_us)(void))
{
    const uint32_t room = engine->draft != NULL ? batch_draft_room(engine->batch) : 0;
    uint32_t streams[DRAFT_STREAMS_MAX];
    struct batch_drafts chains[DRAFT_STREAMS_MAX];
    for (size_t i = 0; i < plan->rows_count; i++) /* a step reads its journals before it writes any */
        release_journal(engine, plan->rows[i].stream);
    if (room == 0 || plan->rows_count > DRAFT_STREAMS_MAX)
        return false;
    for (size_t i = 0; i < plan->rows_count; i++)
        streams[i] = plan->rows[i].stream;
    if (engine->drafter != NULL)
        drafter_set_clock(engine->drafter, clock_us);
    if (engine->predictor != NULL)
        predictor_set_clock(engine->predictor, clock_us);
    draft_choose(engine->draft, streams, (uint32_t)plan->rows_count, room, chains);
    for (size_t i = 0; i < plan->rows_count; i++) {
        const struct engine_shaped *shaped = engine_shaped_of(engine, plan->rows[i].handle);
        if (chains[i].count > 0 && shaped != NULL && shaped->binding != NULL)
            chains[i].count = binding_look_ahead(shaped->binding, chains[i].ids, chains[i].count);
        if (chains[i].count > 0 &&
            (engine->desc->recurrent.key_heads == 0 || take_journal(engine, plan->rows[i].stream)))
            batch_draft(engine->batch, i, &chains[i], plan);
    }
    return true;
}

void engine_drafts_show(struct engine *engine, const struct batch_plan *plan)
{
    const struct plan_row *row = engine->rows;
    size_t token = 0;
    for (size_t i = 0; i < plan->rows_count && engine->predictor != NULL; i++) {
        const bool is_wanted = row->want_hidden;
        for (const struct plan_row *end = row + 1 + plan->rows[i].drafts; row < end; token += row++->count) {
            if (is_wanted)
                predictor_show(engine->predictor, plan->rows[i].stream, row,
                               engine->hidden + token * engine->desc->hidden);
        }
    }
}

void engine_drafts_fill(const struct engine *engine, const struct batch_row *from, struct plan_row *rows)
{
    const struct engine_shaped *shaped = from->drafts > 0 ? engine_shaped_of(engine, from->handle) : NULL;
    rows[0].want_hidden = engine->predictor != NULL && predictor_wants(engine->predictor, from->stream, rows);
    for (uint32_t i = 1; i <= from->drafts; i++) {
        rows[i] = (struct plan_row){.slot = from->slot,
                                    .position = from->position + i,
                                    .count = 1,
                                    .ids = from->ids + i,
                                    .journal = find_journal(engine, from->stream + 1),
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
