/* decoder_recurrent: the mixer of recurrent layers (Qwen3.5).
 *
 *   q k v β α z GATHER │ for each stream and key head: convolution, gated delta rule, gated norm
 *
 * The products are dealt by rows like any other. Key heads are then dealt to the ranks, and a thread takes one with all of a
 * stream's tokens, so that its state stays in the core's cache.
 *
 * A state can't be taken back, so drafts run on a copy of it, and their products are kept in a journal. The position of the
 * stream's next row tells how many of them were accepted, and those then pass the live state, too. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <string.h>

/* The rows of one stream in a step. */
struct run {
    uint32_t row, rows, token;
    uint32_t journal, accepted; /* of its last step's drafts */
};

struct unsettled {
    uint32_t journal, position, count; /* of a slot's drafts */
};

struct decoder_recurrent {
    float *rows;                 /* shared [tokens_max][row_floats] */
    float *journals;             /* [journals][the stage's recurrent layers][PLAN_DRAFTS_MAX][entry_floats] */
    float *copies;               /* [threads][backend_state_floats] */
    struct unsettled *unsettled; /* [slots] */
    struct run *runs;            /* [slots] */
    size_t runs_count;
    bool has_drafts;
};

/* What a state needs of a token's row: all but z. */
static size_t entry_floats(const struct model_recurrent *shape)
{
    return 2 * shape->key_heads * shape->key_dim + shape->value_heads * (shape->value_dim + 2);
}

/* An odd number of lines, so that a head's part of many rows spreads over the cache's sets. */
static size_t row_floats(const struct model_recurrent *shape)
{
    return ((entry_floats(shape) + shape->value_heads * shape->value_dim + 15) / 16 | 1) * 16;
}

/* A draft follows its stream's row, so a plan of one row has none. */
static size_t count_journals(const struct decoder_config *config)
{
    return config->slots > 1 ? PLAN_JOURNALS_MAX : 0;
}

static size_t recurrent_before(const struct decoder *decoder, size_t layer)
{
    size_t count = 0;
    for (size_t i = 0; i < layer; i++)
        count += decoder->shape.layer[decoder->weights.slices.layers.first + i].mixer == MODEL_RECURRENT;
    return count;
}

static float *journal_of(const struct decoder *decoder, uint32_t number, size_t layer)
{
    const size_t layers = recurrent_before(decoder, decoder->weights.slices.layers.count);
    const size_t first = ((number - 1) * layers + recurrent_before(decoder, layer)) * PLAN_DRAFTS_MAX;
    return decoder->recurrent->journals + first * entry_floats(&decoder->shape.recurrent);
}

/* ── plans ───────────────────────────────────────────────────────────────────────────────────────────────────── */

static enum status check_drafts(const struct decoder *decoder, const struct plan *plan, struct error *error)
{
    size_t drafts = 0;
    for (const struct plan_row *row = plan->rows; row < plan->rows + plan->rows_count; row++) {
        const bool follows = row > plan->rows && row[-1].slot == row->slot;
        const uint32_t journal = follows ? row[-1].journal : 0;
        drafts = row->journal != 0 ? drafts + 1 : 0;
        if ((journal != 0 && row->journal != journal) ||
            (row->journal != 0 && (!follows || row->count != 1 || drafts > PLAN_DRAFTS_MAX ||
                                   row->journal > count_journals(&decoder->config))))
            return error_set(error, STATUS_INVALID, "A plan has invalid drafts for slot %u.", row->slot);
    }
    return STATUS_OK;
}

enum status decoder_recurrent_plan(struct decoder *decoder, const struct plan *plan, struct error *error)
{
    struct decoder_recurrent *own = decoder->recurrent;
    if (own == NULL)
        return STATUS_OK;
    if (check_drafts(decoder, plan, error) != STATUS_OK)
        return STATUS_INVALID;
    own->runs_count = 0;
    own->has_drafts = false;
    for (uint32_t r = 0, token = 0; r < plan->rows_count; token += plan->rows[r++].count) {
        const struct plan_row *row = &plan->rows[r];
        struct unsettled *drafts = &own->unsettled[row->slot];
        if (r == 0 || row[-1].slot != row->slot) {
            const bool goes_on = row->position > drafts->position && row->load.count == 0;
            const uint32_t accepted = goes_on ? MIN_OF(row->position - drafts->position, drafts->count) : 0;
            own->runs[own->runs_count++] =
                (struct run){.row = r, .token = token, .journal = drafts->journal, .accepted = accepted};
            *drafts = (struct unsettled){0};
        }
        own->runs[own->runs_count - 1].rows++;
        if (row->journal != 0) {
            *drafts = (struct unsettled){row->journal, row->position - drafts->count, drafts->count + 1};
            own->has_drafts = true;
        }
    }
    return STATUS_OK;
}

/* ── a step ──────────────────────────────────────────────────────────────────────────────────────────────────── */

static void project(struct walk *walk, const struct weights_layer *weights)
{
    static const enum model_role roles[] = {ROLE_DELTA_Q,    ROLE_DELTA_K,     ROLE_DELTA_V,
                                            ROLE_DELTA_BETA, ROLE_DELTA_ALPHA, ROLE_DELTA_Z};
    const struct model_recurrent *shape = &walk->decoder->shape.recurrent;
    const size_t keys = shape->key_heads * shape->key_dim, values = shape->value_heads * shape->value_dim;
    const size_t widths[] = {keys, keys, values, shape->value_heads, shape->value_heads, values};
    struct product products[COUNT_OF(roles)];
    float *to = walk->decoder->recurrent->rows;
    for (size_t i = 0; i < COUNT_OF(roles); to += widths[i++])
        products[i] = walk_product(walk, roles[i], ROLE_COUNT, to + weights->first_row[roles[i]], row_floats(shape));
    walk_multiply(walk, &walk->input, walk->tokens, products, COUNT_OF(products), false);
}

/* The next `tokens` of the step. */
static void advance(const struct decoder *decoder, struct backend_recurrence *call, size_t tokens)
{
    call->tokens = tokens;
    decoder->backend->recur(call);
    call->rows += tokens * call->rows_stride;
    call->out += tokens * call->shape.value_heads * call->shape.value_dim;
}

static void pass_run(const struct walk *walk, size_t layer, const struct run *run, struct backend_recurrence call)
{
    const struct decoder *decoder = walk->decoder;
    const struct plan_row *rows = decoder->plan->rows + run->row;
    const size_t floats = backend_state_floats(&call.shape);
    float *copy = decoder->recurrent->copies + walk->thread * floats;
    call.state = decoder_state_open(decoder, rows, layer, call.key_head);
    if (run->accepted > 0) {
        call.rows = journal_of(decoder, run->journal, layer);
        call.rows_stride = entry_floats(&call.shape);
        call.tokens = run->accepted;
        decoder->backend->recur(&call);
    }
    call.rows_stride = row_floats(&call.shape);
    call.rows = decoder->recurrent->rows + run->token * call.rows_stride;
    call.out = decoder->attended + run->token * call.shape.value_heads * call.shape.value_dim;
    for (const struct plan_row *row = rows; row < rows + run->rows; row++) {
        const bool saves = row->save_at > row->position && row->save_at - row->position <= row->count;
        const size_t before = saves ? row->save_at - row->position : 0;
        if (row->journal != 0 && call.state != copy)
            call.state = memcpy(copy, call.state, floats * sizeof(float));
        if (saves) {
            advance(decoder, &call, before);
            decoder_state_save(decoder, row, layer, call.key_head, call.state);
        }
        advance(decoder, &call, row->count - before);
    }
}

static void write_journals(const struct walk *walk, size_t layer)
{
    const struct decoder *decoder = walk->decoder;
    const struct decoder_recurrent *own = decoder->recurrent;
    const struct model_recurrent *shape = &decoder->shape.recurrent;
    const struct pool_range tokens = pool_share(walk->tokens, walk->thread, walk->threads);
    for (size_t token = tokens.first; token < tokens.last; token++) {
        const struct plan_row *row = &decoder->plan->rows[decoder->token_row[token]];
        if (row->journal == 0)
            continue;
        const size_t entry = row->position - own->unsettled[row->slot].position;
        CHECK(entry < PLAN_DRAFTS_MAX);
        memcpy(journal_of(decoder, row->journal, layer) + entry * entry_floats(shape),
               own->rows + token * row_floats(shape), entry_floats(shape) * sizeof(float));
    }
}

void decoder_recurrent(struct walk *walk, size_t layer)
{
    const struct decoder *decoder = walk->decoder;
    const struct decoder_recurrent *own = decoder->recurrent;
    const struct weights_layer *weights = &decoder->weights.layer[layer];
    const float *const *vector = weights->vector;
    struct backend_recurrence call = {
        .shape = decoder->shape.recurrent,
        .taps = {vector[ROLE_DELTA_Q_CONV], vector[ROLE_DELTA_K_CONV], vector[ROLE_DELTA_V_CONV]},
        .rates = vector[ROLE_DELTA_DECAY],
        .step_bias = vector[ROLE_DELTA_STEP_BIAS],
        .norm = vector[ROLE_DELTA_NORM],
        .epsilon = decoder->shape.rms_epsilon};
    const struct group_slice heads = group_deal(call.shape.key_heads, decoder->group->ranks, decoder->group->rank);
    project(walk, weights);
    walk_gather(walk);
    walk_note(walk, layer, GROUP_ATTEND);
    struct dealer dealer = walk_deal(walk, own->runs_count * heads.count, 1, walk->tokens > own->runs_count);
    struct pool_range range;
    while (walk_next(&dealer, &range)) {
        for (size_t item = range.first; item < range.last; item++) {
            call.key_head = heads.first + item % heads.count;
            pass_run(walk, layer, &own->runs[item / heads.count], call);
            walk_beat(walk);
        }
    }
    if (own->has_drafts) {
        walk_meet(walk); /* the last step's entries have been read */
        write_journals(walk, layer);
    }
}

/* ── memory ──────────────────────────────────────────────────────────────────────────────────────────────────── */

void decoder_recurrent_take(struct decoder *decoder)
{
    const struct decoder_config *config = &decoder->config;
    const struct model_recurrent *shape = &decoder->shape.recurrent;
    const size_t layers = recurrent_before(decoder, decoder->weights.slices.layers.count);
    const size_t entries = count_journals(config) * layers * PLAN_DRAFTS_MAX;
    struct decoder_recurrent own = {0};
    own.rows = decoder_take(decoder, config->tokens_max * row_floats(shape), sizeof(float), true);
    own.journals = decoder_take(decoder, entries * entry_floats(shape), sizeof(float), false);
    own.copies = decoder_take(decoder, decoder->threads * backend_state_floats(shape), sizeof(float), false);
    own.unsettled = decoder_take(decoder, config->slots, sizeof *own.unsettled, false);
    own.runs = decoder_take(decoder, config->slots, sizeof *own.runs, false);
    decoder->recurrent = decoder_take(decoder, 1, sizeof own, false);
    if (decoder->recurrent != NULL)
        *decoder->recurrent = own;
}
