/* decoder_latent: the mixer of layers with multi-head latent attention (DeepSeek-V2, 2024).
 *
 *   latent, rotated key, q's latent GATHER │ store; [norm] q GATHER │ fold │ attend │ unfold
 *
 * A token keeps one latent and one rotated key for all heads. A head's key and value are linear in the latent, so they are
 * never made: the key's matrix is folded into the query, all heads attend to the latents themselves, and the value's matrix
 * is applied to what they find. Expanding the latents would take fewer products in a long prompt, but would give other bits
 * than decode does.
 *
 * Heads are dealt to the ranks, each of which reads all latents. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <string.h>

enum { HEAD_TOKENS = 48 /* that pass a head's matrix at once */ };

/* A thread's. */
struct scratch {
    float row[2 * BACKEND_HEAD_DIM_MAX];
    int8_t q[HEAD_TOKENS * BACKEND_HEAD_DIM_MAX];
    float d[HEAD_TOKENS * BACKEND_HEAD_DIM_MAX / BACKEND_BLOCK],
        dsum[HEAD_TOKENS * BACKEND_HEAD_DIM_MAX / BACKEND_BLOCK];
    int32_t sum[HEAD_TOKENS * BACKEND_HEAD_DIM_MAX / BACKEND_BLOCK];
    int16_t pairs[HEAD_TOKENS * BACKEND_HEAD_DIM_MAX / BACKEND_BLOCK][4];
};

/* All have a row for each token; heads are the rank's. */
struct decoder_latent {
    float *entries;          /* shared [rope_dim + rank] */
    float *q_latents;        /* shared [q_rank] */
    float *still, *rotated;  /* [heads][key_dim] and [heads][rope_dim]: the two parts of the queries */
    float *queries;          /* [heads][rope_dim + rank] */
    float *found;            /* [heads][rank] */
    struct scratch *scratch; /* [threads] */
};

static struct product product_of(const struct weights_layer *weights, enum model_role role, float *y, size_t stride)
{
    return (struct product){.matrix = &weights->matrix[role], .y = y, .y_stride = stride, .role = role};
}

static void project_queries(struct walk *walk, const struct weights_layer *weights)
{
    const struct decoder_latent *own = walk->decoder->latent;
    const struct backend_matrix *still = &weights->matrix[ROLE_LATENT_Q],
                                *rotated = &weights->matrix[ROLE_LATENT_Q_ROT];
    const struct product products[] = {product_of(weights, ROLE_LATENT_Q, own->still, still->rows),
                                       product_of(weights, ROLE_LATENT_Q_ROT, own->rotated, rotated->rows)};
    if (weights_has(weights, ROLE_LATENT_Q_DOWN))
        walk->input = walk_prepare(walk, own->q_latents, still->columns, walk->tokens,
                                   weights->vector[ROLE_LATENT_Q_NORM], backend_type_is_integer(still->type));
    walk_multiply(walk, &walk->input, walk->tokens, products, COUNT_OF(products), false);
}

static void project_latents(struct walk *walk, const struct weights_layer *weights)
{
    const struct decoder_latent *own = walk->decoder->latent;
    const struct model_latent *shape = &walk->decoder->shape.latent;
    const size_t *first = weights->first_row, width = weights->rope_dim + shape->rank;
    const struct product products[] = {
        product_of(weights, ROLE_LATENT_K_ROT, own->entries + first[ROLE_LATENT_K_ROT], width),
        product_of(weights, ROLE_LATENT_KV, own->entries + weights->rope_dim + first[ROLE_LATENT_KV], width),
        product_of(weights, ROLE_LATENT_Q_DOWN, own->q_latents + first[ROLE_LATENT_Q_DOWN], shape->q_rank)};
    walk_multiply(walk, &walk->input, walk->tokens, products, COUNT_OF(products), false);
}

/* Rotates the first rope_dim of `n` numbers, and scales all. */
static void rotate(const struct decoder *decoder, size_t token, float *x, size_t n, float scale)
{
    const size_t half = decoder->shape.rope_dim / 2;
    decoder->backend->rope(x, decoder->cosines + token * half, decoder->sines + token * half, half, n, scale);
}

/* Ranks that share a pool store a part of the tokens each. */
static void store(const struct walk *walk, size_t layer)
{
    const struct decoder *decoder = walk->decoder;
    const struct backend_kv view = decoder_view(decoder, layer, 0);
    const size_t rope_dim = decoder->shape.rope_dim, rank = decoder->shape.latent.rank;
    const struct pool_range tokens = decoder->config.pool_shared
                                         ? walk_share_of_stage(walk, walk->tokens)
                                         : pool_share(walk->tokens, walk->thread, walk->threads);
    float *row = decoder->latent->scratch[walk->thread].row;
    for (size_t token = tokens.first; token < tokens.last; token++) {
        const float *entry = decoder->latent->entries + token * (rope_dim + rank);
        const uint32_t position = decoder->token_position[token];
        memcpy(row, entry, rope_dim * sizeof(float));
        rotate(decoder, token, row, rope_dim, 1.0f);
        decoder->backend->norm(entry + rope_dim, decoder->weights.layer[layer].vector[ROLE_LATENT_KV_NORM],
                               decoder->shape.rms_epsilon, rank, row + rope_dim);
        decoder->backend->kv_store(&view, decoder_table(decoder, layer, token, 0)[position / DECODER_BLOCK_TOKENS],
                                   position % DECODER_BLOCK_TOKENS, row, row + rope_dim);
    }
}

/* Some tokens of one of the rank's heads. */
struct piece {
    size_t head, token, tokens;
};

/* `call` has the rows of all tokens and heads, in which each head's part follows the last one's. */
static void multiply_head(const struct walk *walk, enum model_role role, struct backend_matmul call, size_t y_head,
                          struct piece piece)
{
    const struct backend *backend = walk->decoder->backend;
    const struct backend_matrix matrix = weights_stacked(&walk_weights(walk)->matrix[role], piece.head);
    struct scratch *scratch = &walk->decoder->latent->scratch[walk->thread];
    const struct backend_act act = {.columns = matrix.columns,
                                    .q = scratch->q,
                                    .d = scratch->d,
                                    .dsum = scratch->dsum,
                                    .sum = scratch->sum,
                                    .pairs = scratch->pairs};
    call.matrix = &matrix;
    call.act = &act;
    call.x += piece.token * call.x_stride + piece.head * matrix.columns;
    call.y += piece.token * call.y_stride + piece.head * y_head;
    call.token_last = piece.tokens;
    for (size_t t = 0; t < piece.tokens && backend_type_is_integer(matrix.type); t++)
        backend->quantize(&act, t, call.x + t * call.x_stride);
    backend->matmul(&call, 0, matrix.packs);
    for (size_t t = 0; t < piece.tokens && walk->decoder->adapters != NULL; t++)
        decoder_adapters_add(walk, role, piece.head, piece.token + t, call.x + t * call.x_stride,
                             (struct pool_range){0, matrix.packs}, call.y + t * call.y_stride);
}

static void fold(const struct walk *walk, const struct weights_layer *weights, struct piece piece)
{
    const struct decoder *decoder = walk->decoder;
    const struct decoder_latent *own = decoder->latent;
    const size_t heads = decoder->weights.slices.q_heads.count, rope_dim = weights->rope_dim;
    const size_t width = rope_dim + decoder->shape.latent.rank;
    const struct backend_matmul call = {.x = own->still,
                                        .x_stride = heads * decoder->shape.latent.key_dim,
                                        .y = own->queries + rope_dim,
                                        .y_stride = heads * width};
    multiply_head(walk, ROLE_LATENT_K_UP, call, width, piece);
    for (size_t token = piece.token; token < piece.token + piece.tokens; token++) {
        const size_t at = token * heads + piece.head;
        memcpy(own->queries + at * width, own->rotated + at * rope_dim, rope_dim * sizeof(float));
        rotate(decoder, token, own->queries + at * width, width, decoder->query_scale);
    }
}

static void unfold(const struct walk *walk, const struct weights_layer *weights, struct piece piece)
{
    const struct decoder *decoder = walk->decoder;
    const struct model_latent *shape = &decoder->shape.latent;
    const struct group_slice heads = decoder->weights.slices.q_heads;
    const struct backend_matmul call = {.x = decoder->latent->found,
                                        .x_stride = heads.count * shape->rank,
                                        .y = decoder->attended + heads.first * shape->value_dim,
                                        .y_stride = weights->attended};
    multiply_head(walk, ROLE_LATENT_V_UP, call, shape->value_dim, piece);
}

static void each_piece(struct walk *walk, const struct weights_layer *weights,
                       void (*compute)(const struct walk *, const struct weights_layer *, struct piece))
{
    const size_t runs = (walk->tokens + HEAD_TOKENS - 1) / HEAD_TOKENS;
    const struct pool_range items =
        pool_share(walk->decoder->weights.slices.q_heads.count * runs, walk->thread, walk->threads);
    for (size_t item = items.first; item < items.last; item++) {
        const size_t token = item % runs * HEAD_TOKENS;
        compute(walk, weights, (struct piece){item / runs, token, MIN_OF(walk->tokens - token, (size_t)HEAD_TOKENS)});
        walk_beat(walk);
    }
}

void decoder_latent(struct walk *walk, size_t layer)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = &decoder->weights.layer[layer];
    const size_t rank = decoder->shape.latent.rank;
    const struct attending attending = {.q = decoder->latent->queries,
                                        .q_dim = weights->rope_dim + rank,
                                        .out = decoder->latent->found,
                                        .out_dim = rank,
                                        .out_stride = decoder->weights.slices.q_heads.count * rank};
    project_latents(walk, weights);
    walk_gather(walk);
    store(walk, layer);
    project_queries(walk, weights);
    walk_gather(walk);
    each_piece(walk, weights, fold);
    walk_meet(walk);
    walk_note(walk, layer, GROUP_ATTEND);
    decoder_attend(walk, &attending);
    walk_meet(walk);
    each_piece(walk, weights, unfold);
}

/* ── memory ──────────────────────────────────────────────────────────────────────────────────────────────────── */

void decoder_latent_take(struct decoder *decoder)
{
    const struct model_latent *shape = &decoder->shape.latent;
    const size_t tokens = decoder->config.tokens_max, heads = tokens * decoder->weights.slices.q_heads.count;
    const size_t rope_dim = decoder->shape.rope_dim;
    struct decoder_latent own;
    own.entries = decoder_take(decoder, tokens * (rope_dim + shape->rank), sizeof(float), true);
    own.q_latents = decoder_take(decoder, tokens * shape->q_rank, sizeof(float), true);
    own.still = decoder_take(decoder, heads * shape->key_dim, sizeof(float), false);
    own.rotated = decoder_take(decoder, heads * rope_dim, sizeof(float), false);
    own.queries = decoder_take(decoder, heads * (rope_dim + shape->rank), sizeof(float), false);
    own.found = decoder_take(decoder, heads * shape->rank, sizeof(float), false);
    own.scratch = decoder_take(decoder, decoder->threads, sizeof *own.scratch, false);
    decoder->latent = decoder_take(decoder, 1, sizeof own, false);
    if (decoder->latent != NULL)
        *decoder->latent = own;
    decoder_attend_take(decoder, shape->rank);
}
