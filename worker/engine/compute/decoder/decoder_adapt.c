/* decoder_adapt: LoRA adapters in a decoder: y += B·(scale · A·x), with each token's own adapter.
 *
 * Both products are the kernels' float products, of the input before it is quantised, and the result is added after the
 * base's product and its bias. So a token's bits don't depend on which other tokens or adapters are in the step. A is
 * whole on every rank, and B is dealt by rows like the base's matrix. Nothing is merged into the weights. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <string.h>

#include "base/mem.h"
#include "model/formats/adapter.h"

/* Where a token has its A·x for each product. Those that are computed without a meeting between them differ. */
enum { LOW_FLOATS = 6 * ADAPTER_RANK_MAX + BACKEND_PACK };
static const uint8_t low_places[ROLE_COUNT] = {
    [ROLE_K] = 1,           [ROLE_V] = 2,          [ROLE_ATTN_GATE] = 3, [ROLE_UP] = 1,
    [ROLE_ROUTER] = 2,      [ROLE_DELTA_K] = 1,    [ROLE_DELTA_V] = 2,   [ROLE_DELTA_Z] = 3,
    [ROLE_DELTA_ALPHA] = 4, [ROLE_DELTA_BETA] = 5, [ROLE_LATENT_KV] = 1, [ROLE_LATENT_K_ROT] = 2,
    [ROLE_LATENT_Q_ROT] = 1};

struct pair {
    struct backend_matrix a, b; /* no data: the adapter leaves this product alone */
    float scale;
};

struct held {
    uint8_t digest[ADAPTER_DIGEST_BYTES];
    struct pair *(*pairs)[ROLE_COUNT]; /* [the stage's layers], each a stack or NULL; NULL: the number is free */
    struct arena arena;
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
    arena_free(&held->arena);
    *held = (struct held){0};
}

static bool is_same(const struct model_tensor *a, const struct model_tensor *b)
{
    return a->data == b->data && a->type == b->type && a->rows == b->rows && a->columns == b->columns;
}

static uint8_t *take_matrix(struct held *held, const struct model_tensor *tensor, size_t rows)
{
    void *memory = arena_alloc(&held->arena, weights_matrix_bytes(tensor->type, rows, tensor->columns) + 64);
    return memory != NULL ? backend_line(memory) : NULL;
}

/* This member's part. Neighbours with the same A or B share it. False: there is no memory. */
static bool pack(const struct decoder *decoder, const struct adapter_fit *fit, struct held *to)
{
    const struct weights_slices *slices = &decoder->weights.slices;
    const struct adapter_product *last = NULL;
    struct pair pair = {0};
    for (size_t i = 0; i < fit->count; i++) {
        const struct adapter_product *from = &fit->products[i];
        if (from->layer < slices->layers.first || from->layer >= slices->layers.first + slices->layers.count)
            continue;
        const struct model_layer *layer = &decoder->shape.layer[from->layer];
        const struct weights_part part = weights_part(&decoder->shape, slices, layer, from->role);
        struct pair **stack = &to->pairs[from->layer - slices->layers.first][from->role];
        if (from->index < part.stack.first || from->index >= part.stack.first + part.stack.count)
            continue;
        if (*stack == NULL && (*stack = arena_alloc_array(&to->arena, part.stack.count, sizeof pair)) == NULL)
            return false;
        if (last == NULL || !is_same(&last->a, &from->a)) {
            if ((pair.a.data = take_matrix(to, &from->a, from->a.rows)) == NULL)
                return false;
            weights_pack(&from->a, pair.a.data, &pair.a);
        }
        if (last == NULL || !is_same(&last->b, &from->b) || last->role != from->role || last->layer != from->layer) {
            if ((pair.b.data = take_matrix(to, &from->b, part.rows.count)) == NULL)
                return false;
            weights_pack_slice(&decoder->shape, slices, layer, from->role, &from->b, fit->rope_layout, pair.b.data,
                               &pair.b);
        }
        pair.scale = from->scale;
        (*stack)[from->index - part.stack.first] = pair;
        last = from;
    }
    return true;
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
    struct held made = {.pairs = mem_alloc_array(decoder->weights.slices.layers.count, sizeof(*held->pairs))};
    struct adapter_fit fit;
    arena_init(&made.arena, SIZE_MAX);
    memcpy(made.digest, adapter->digest, sizeof(made.digest));
    enum status status = adapter_fit(adapter, &decoder->shape, &fit, error);
    if (status == STATUS_OK && !pack(decoder, &fit, &made))
        status = error_set(error, STATUS_NO_MEMORY, "not enough memory for the adapter");
    adapter_fit_free(&fit);
    drop(status == STATUS_OK ? held : &made);
    if (status == STATUS_OK)
        *held = made;
    return status;
}

enum status decoder_adapt(struct decoder *decoder, uint32_t number, const struct adapter *adapter, struct error *error)
{
    CHECK(number >= 1 && number <= PLAN_ADAPTERS_MAX);
    if (decoder->device != NULL)
        return error_set(error, STATUS_UNSUPPORTED, "LoRA adapters run on the CPU, not on %s", decoder->info.cpu_path);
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
    return walk->decoder->adapters->low + (walk->tokens <= DECODER_PRIVATE_TOKENS ? own : 0) * LOW_FLOATS +
           (size_t)low_places[role] * ADAPTER_RANK_MAX;
}

static void shrink(const struct walk *walk, const struct input *input, const struct pair *pair, size_t first,
                   size_t last, float *low)
{
    const struct backend_matmul call = {.matrix = &pair->a,
                                        .x = input->x,
                                        .x_stride = input->x_stride,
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

static void expand(const struct walk *walk, const struct pair *pair, struct pool_range packs,
                   struct backend_matmul call)
{
    const struct backend_matrix rows = backend_part(&pair->b, packs.first, packs.last);
    call.matrix = &rows;
    call.x_stride = LOW_FLOATS;
    call.add = true;
    walk->decoder->backend->matmul(&call, 0, rows.packs);
}

bool decoder_adapters_change(const struct walk *walk, enum model_role role)
{
    const struct runs *runs = runs_of(walk);
    for (size_t i = 0; i < runs->count && role != ROLE_COUNT; i++) {
        if (runs->list[i].adapter->pairs[walk->layer][role] != NULL)
            return true;
    }
    return false;
}

/* As with a product's input, every thread does all of a few tokens for itself, which is cheaper than a meeting. */
void decoder_adapters_shrink(struct walk *walk, const struct input *input, const struct product *products, size_t count)
{
    const struct runs *runs = runs_of(walk);
    if (runs->count == 0)
        return;
    const bool private = walk->tokens <= DECODER_PRIVATE_TOKENS;
    const struct pool_range own = pool_share(walk->tokens, private ? 0 : walk->thread, private ? 1 : walk->threads);
    bool is_changed = false;
    for (const struct run *run = runs->list; run < runs->list + runs->count; run++) {
        const size_t first = MAX_OF(run->first, own.first), last = MIN_OF(run->last, own.last);
        for (size_t i = 0; i < count && products[i].role != ROLE_COUNT; i++) {
            const struct pair *pair = run->adapter->pairs[walk->layer][products[i].role];
            is_changed |= pair != NULL;
            if (pair != NULL && first < last)
                shrink(walk, input, pair, first, last, low_of(walk, products[i].role));
        }
    }
    if (!private && is_changed)
        walk_meet(walk);
}

void decoder_adapters_expand(const struct walk *walk, enum model_role role, size_t first, size_t last, float *y,
                             size_t y_stride)
{
    const struct runs *runs = runs_of(walk);
    for (const struct run *run = runs->list; runs->count > 0 && run < runs->list + runs->count; run++) {
        const struct pair *pair = run->adapter->pairs[walk->layer][role];
        const struct backend_matmul call = {
            .x = low_of(walk, role), .token_first = run->first, .token_last = run->last, .y = y, .y_stride = y_stride};
        if (pair != NULL)
            expand(walk, pair, (struct pool_range){first, last}, call);
    }
}

void decoder_adapters_add(const struct walk *walk, enum model_role role, size_t index, size_t token, const float *x,
                          struct pool_range packs, float *y)
{
    const struct runs *runs = runs_of(walk);
    for (size_t i = 0; i < runs->count && runs->list[i].first <= token; i++) {
        const struct pair *stack = token < runs->list[i].last ? runs->list[i].adapter->pairs[walk->layer][role] : NULL;
        if (stack == NULL || stack[index].a.data == NULL)
            continue;
        float low[LOW_FLOATS];
        shrink(walk, &(struct input){.x = x}, &stack[index], 0, 1, low);
        expand(walk, &stack[index], packs, (struct backend_matmul){.x = low, .token_last = 1, .y = y});
    }
}
