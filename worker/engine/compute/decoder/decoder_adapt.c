/* decoder_adapt: LoRA adapters in a decoder: y += B·(scale · A·x), with each token's own adapter.
 *
 * Both products are the kernels' float products, of the input before it is quantised, and the result is added after the
 * base's product and its bias. So a token's bits don't depend on which other tokens or adapters are in the step. A is
 * whole on every rank, and B is dealt by rows like the base's matrix. Nothing is merged into the weights. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <string.h>

#include "base/mem.h"
#include "model/family.h"
#include "model/formats/adapter.h"

/* A token's A·x for the products of one input: up to three, for q, k and v. */
enum { LOW_FLOATS = 3 * ADAPTER_RANK_MAX + BACKEND_PACK };

struct pair {
    struct backend_matrix a, b; /* no data: the adapter leaves this product alone */
    float scale;
};

struct held {
    uint8_t digest[ADAPTER_DIGEST_BYTES];
    struct pair (*pairs)[ROLE_COUNT]; /* [the stage's layers]; NULL: the number is free */
    void *slab;
};

/* Adjacent tokens with one adapter. */
struct run {
    const struct held *adapter;
    size_t first, last;
};

struct runs {
    struct run *list; /* [slots] */
    size_t count;
};

struct decoder_adapters {
    struct held held[PLAN_ADAPTERS_MAX];
    struct runs all, wanted; /* of the step's tokens, and of those whose logits are wanted */
    float *low;              /* [tokens_max][LOW_FLOATS], then [threads][DECODER_PRIVATE_TOKENS][LOW_FLOATS] */
};

/* ── holding ─────────────────────────────────────────────────────────────────────────────────────────────────── */

static void drop(struct held *held)
{
    mem_free(held->pairs);
    mem_free(held->slab);
    *held = (struct held){0};
}

/* Returns the bytes that this member's part takes; without `to` it only counts. */
static size_t pack(const struct decoder *decoder, const struct adapter *adapter, struct held *to)
{
    const struct weights_slices *slices = &decoder->weights.slices;
    const enum model_rope_layout layout = adapter->family != NULL ? adapter->family->gguf_rows : MODEL_ROPE_HALVES;
    size_t used = 0;
    for (const struct adapter_product *from = adapter->products; from < adapter->products + adapter->products_count;
         from++) {
        if (from->layer < slices->layers.first || from->layer >= slices->layers.first + slices->layers.count)
            continue;
        const struct model_layer *layer = &decoder->shape.layer[from->layer];
        const size_t rows = weights_part(&decoder->shape, slices, layer, from->role).rows.count;
        const size_t a_bytes = (weights_matrix_bytes(from->a.type, from->a.rows, from->a.columns) + 63) / 64 * 64;
        const size_t b_bytes = (weights_matrix_bytes(from->b.type, rows, from->b.columns) + 63) / 64 * 64;
        if (to != NULL) {
            struct pair *pair = &to->pairs[from->layer - slices->layers.first][from->role];
            uint8_t *data = backend_line(to->slab) + used;
            weights_pack(&from->a, data, &pair->a);
            weights_pack_slice(&decoder->shape, slices, layer, from->role, &from->b, layout, data + a_bytes, &pair->b);
            pair->scale = from->scale;
        }
        used += a_bytes + b_bytes;
    }
    return used;
}

static void open_adapters(struct decoder *decoder)
{
    const size_t tokens = decoder->config.tokens_max + (size_t)pool_threads(decoder->pool) * DECODER_PRIVATE_TOKENS;
    decoder->adapters = mem_new(struct decoder_adapters);
    decoder->adapters->all.list = mem_new_array(struct run, decoder->config.slots);
    decoder->adapters->wanted.list = mem_new_array(struct run, decoder->config.slots);
    decoder->adapters->low = mem_alloc_array(tokens * LOW_FLOATS, sizeof(float));
}

static enum status hold(struct decoder *decoder, const struct adapter *adapter, struct held *held, struct error *error)
{
    void *slab = mem_try_alloc_array(pack(decoder, adapter, NULL) + 64, 1);
    if (slab == NULL)
        return error_set(error, STATUS_NO_MEMORY, "not enough memory for the adapter");
    drop(held);
    held->slab = slab;
    held->pairs = mem_alloc_array(decoder->weights.slices.layers.count, sizeof(*held->pairs));
    memcpy(held->digest, adapter->digest, sizeof(held->digest));
    (void)pack(decoder, adapter, held);
    return STATUS_OK;
}

enum status decoder_adapt(struct decoder *decoder, uint32_t number, const struct adapter *adapter, struct error *error)
{
    CHECK(number >= 1 && number <= PLAN_ADAPTERS_MAX);
    if (decoder->device != NULL)
        return error_set(error, STATUS_UNSUPPORTED, "LoRA adapters run on the CPU, not on %s", decoder->info.cpu_path);
    const enum status status = adapter != NULL ? adapter_check(adapter, &decoder->shape, error) : STATUS_OK;
    if (status != STATUS_OK)
        return status;
    if (decoder->adapters == NULL)
        open_adapters(decoder);
    struct held *held = &decoder->adapters->held[number - 1];
    if (adapter != NULL)
        return hold(decoder, adapter, held, error);
    drop(held);
    return STATUS_OK;
}

void decoder_adapters_close(struct decoder_adapters *adapters)
{
    if (adapters == NULL)
        return;
    for (size_t i = 0; i < PLAN_ADAPTERS_MAX; i++)
        drop(&adapters->held[i]);
    mem_free(adapters->all.list);
    mem_free(adapters->wanted.list);
    mem_free(adapters->low);
    mem_free(adapters);
}

/* ── plans ───────────────────────────────────────────────────────────────────────────────────────────────────── */

static const struct held *find(const struct decoder *decoder, uint32_t number)
{
    if (decoder->adapters == NULL || number < 1 || number > PLAN_ADAPTERS_MAX)
        return NULL;
    const struct held *held = &decoder->adapters->held[number - 1];
    return held->pairs != NULL ? held : NULL;
}

static enum status take_change(struct decoder *decoder, const struct plan_adapter *change, struct error *error)
{
    const struct held *held = find(decoder, change->number);
    const bool is_wanted = change->path[0] != '\0';
    if (is_wanted && held != NULL && memcmp(held->digest, change->digest, sizeof(held->digest)) == 0)
        return STATUS_OK;
    struct adapter *adapter = NULL;
    enum status status = is_wanted ? adapter_open(change->path, change->digest, &adapter, error) : STATUS_OK;
    if (status == STATUS_OK)
        status = decoder_adapt(decoder, change->number, adapter, error);
    adapter_close(adapter);
    return status;
}

static void extend(struct runs *runs, const struct held *adapter, size_t first, size_t count)
{
    struct run *next = &runs->list[runs->count];
    if (runs->count > 0 && next[-1].adapter == adapter && next[-1].last == first)
        next[-1].last += count;
    else if (count > 0)
        runs->list[runs->count++] = (struct run){adapter, first, first + count};
}

enum status decoder_adapters_plan(struct decoder *decoder, const struct plan *plan, struct error *error)
{
    for (size_t i = 0; i < plan->adapters_count; i++) {
        const enum status status = take_change(decoder, &plan->adapters[i], error);
        if (status != STATUS_OK)
            return status;
    }
    if (decoder->adapters != NULL)
        decoder->adapters->all.count = decoder->adapters->wanted.count = 0;
    size_t token = 0, wanted = 0;
    for (const struct plan_row *row = plan->rows; row < plan->rows + plan->rows_count; row++) {
        const struct held *held = find(decoder, row->adapter);
        if (row->adapter != 0 && held == NULL)
            return error_set(error, STATUS_INVALID, "A plan names adapter %u, which is not loaded.", row->adapter);
        if (held != NULL) {
            extend(&decoder->adapters->all, held, token, row->count);
            extend(&decoder->adapters->wanted, held, wanted, row->want_token);
        }
        token += row->count;
        wanted += row->want_token;
    }
    return STATUS_OK;
}

/* ── products ────────────────────────────────────────────────────────────────────────────────────────────────── */

static const struct runs *runs_of(const struct walk *walk)
{
    static const struct runs none;
    const struct decoder_adapters *adapters = walk->decoder->adapters;
    return adapters == NULL ? &none : walk->tokens == walk->decoder->tokens ? &adapters->all : &adapters->wanted;
}

/* Where token 0 has its A·x for that product. */
static float *low_of(const struct walk *walk, enum model_role role)
{
    const size_t own = walk->decoder->config.tokens_max + (size_t)walk->thread * DECODER_PRIVATE_TOKENS;
    const size_t place = role == ROLE_K || role == ROLE_UP ? 1 : role == ROLE_V ? 2 : 0;
    return walk->decoder->adapters->low + (walk->tokens <= DECODER_PRIVATE_TOKENS ? own : 0) * LOW_FLOATS +
           place * ADAPTER_RANK_MAX;
}

static void shrink(const struct walk *walk, const struct pair *pair, size_t first, size_t last, float *low)
{
    const struct backend_matmul call = {.matrix = &pair->a,
                                        .x = walk->input.x,
                                        .x_stride = walk->input.x_stride,
                                        .token_first = first,
                                        .token_last = last,
                                        .y = low,
                                        .y_stride = LOW_FLOATS};
    walk->decoder->backend->matmul(&call, 0, pair->a.packs);
    for (float *row = low + first * LOW_FLOATS; row < low + last * LOW_FLOATS; row += LOW_FLOATS) {
        for (size_t i = 0; i < pair->a.rows; i++)
            row[i] = row[i] * pair->scale;
    }
}

/* As with a product's input, every thread does all of a few tokens for itself, which is cheaper than a meeting. */
void decoder_adapters_shrink(struct walk *walk, enum model_role first_role, enum model_role last_role)
{
    const struct runs *runs = runs_of(walk);
    if (runs->count == 0)
        return;
    const bool private = walk->tokens <= DECODER_PRIVATE_TOKENS;
    const struct pool_range own = pool_share(walk->tokens, private ? 0 : walk->thread, private ? 1 : walk->threads);
    for (const struct run *run = runs->list; run < runs->list + runs->count; run++) {
        const size_t first = MAX_OF(run->first, own.first), last = MIN_OF(run->last, own.last);
        for (enum model_role role = first_role; role <= last_role && first < last; role++) {
            const struct pair *pair = &run->adapter->pairs[walk->layer][role];
            if (pair->a.data != NULL)
                shrink(walk, pair, first, last, low_of(walk, role));
        }
    }
    if (!private)
        walk_meet(walk);
}

void decoder_adapters_expand(const struct walk *walk, enum model_role role, size_t first, size_t last, float *y,
                             size_t y_stride)
{
    const struct runs *runs = runs_of(walk);
    for (const struct run *run = runs->list; runs->count > 0 && run < runs->list + runs->count; run++) {
        const struct pair *pair = &run->adapter->pairs[walk->layer][role];
        if (pair->a.data == NULL)
            continue;
        const struct backend_matrix rows = backend_part(&pair->b, first, last);
        const struct backend_matmul call = {.matrix = &rows,
                                            .x = low_of(walk, role),
                                            .x_stride = LOW_FLOATS,
                                            .token_first = run->first,
                                            .token_last = run->last,
                                            .y = y,
                                            .y_stride = y_stride,
                                            .add = true};
        walk->decoder->backend->matmul(&call, 0, rows.packs);
    }
}
