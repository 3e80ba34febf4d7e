/* encoder_weights: see encoder_weights.h. One walk over the tensors serves twice: it adds up the slab, and lays it out with
 * the list of what is to be packed, which the pool's threads then take piece by piece. */
#include "worker/engine/compute/encoder/encoder_weights.h"

#include <errno.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/weights.h"

enum { SLAB_ALIGN = 64, PIECE_ROWS = 64 * BACKEND_PACK, HUGE_PAGE = 2 << 20 };

/* Some rows of a matrix, or a whole tensor that is kept as floats. */
struct piece {
    struct model_tensor tensor;
    uint8_t *matrix;
    float *vector; /* not NULL: becomes floats instead */
};

/* With `slab` NULL it only counts. */
struct builder {
    const struct model_desc *desc;
    uint8_t *slab;
    size_t used;
    struct piece *pieces;
    size_t pieces_count;
};

static uint8_t *take(struct builder *builder, size_t bytes)
{
    uint8_t *at = builder->slab == NULL ? NULL : builder->slab + builder->used;
    builder->used += (bytes + SLAB_ALIGN - 1) / SLAB_ALIGN * SLAB_ALIGN;
    return at;
}

static void add_piece(struct builder *builder, struct piece piece)
{
    if (builder->slab != NULL)
        builder->pieces[builder->pieces_count] = piece;
    builder->pieces_count++;
}

static size_t row_bytes(const struct model_tensor *tensor)
{
    return tensor->columns / model_type_block(tensor->type) * model_type_block_bytes(tensor->type);
}

static struct backend_matrix add_matrix(struct builder *builder, const struct model_tensor *tensor)
{
    if (tensor->data == NULL)
        return (struct backend_matrix){0};
    const size_t pack_bytes = weights_matrix_bytes(tensor->type, 1, tensor->columns);
    uint8_t *data = take(builder, backend_packs(tensor->rows) * pack_bytes);
    for (size_t row = 0; row < tensor->rows; row += PIECE_ROWS) {
        struct piece piece = {.tensor = *tensor};
        piece.tensor.data += row * row_bytes(tensor);
        piece.tensor.rows = MIN_OF(tensor->rows - row, (size_t)PIECE_ROWS);
        if (data != NULL)
            piece.matrix = data + row / BACKEND_PACK * pack_bytes;
        add_piece(builder, piece);
    }
    return (struct backend_matrix){.type = tensor->type,
                                   .rows = tensor->rows,
                                   .columns = tensor->columns,
                                   .packs = backend_packs(tensor->rows),
                                   .pack_bytes = pack_bytes,
                                   .data = data};
}

static const float *add_vector(struct builder *builder, const struct model_tensor *tensor)
{
    if (tensor->data == NULL)
        return NULL;
    float *data = (float *)(void *)take(builder, tensor->rows * tensor->columns * sizeof(float));
    add_piece(builder, (struct piece){.tensor = *tensor, .vector = data});
    return data;
}

static size_t positions_count(const struct model_desc *desc)
{
    return encoder_tensor(desc, 0, ENCODER_POSITIONS)->data != NULL ? desc->context_tokens : 1;
}

static void build_head(struct builder *builder, struct encoder_weights *weights)
{
    const struct model_desc *desc = builder->desc;
    for (enum encoder_head_role role = 0; role < ENCODER_HEAD_ROLES; role++)
        weights->head[role] = add_vector(builder, encoder_head_tensor(desc, role));
    if (desc->tokenizer.second_type == 1 && encoder_tensor(desc, 0, ENCODER_TYPES)->rows > 1)
        weights->second_type = (float *)(void *)take(builder, desc->hidden * sizeof(float));
}

static void build(struct builder *builder, struct encoder_weights *weights)
{
    const struct model_desc *desc = builder->desc;
    weights->embedding = add_matrix(builder, &desc->embedding);
    weights->norm = add_vector(builder, encoder_tensor(desc, 0, ENCODER_NORM));
    weights->norm_bias = add_vector(builder, encoder_tensor(desc, 0, ENCODER_NORM_BIAS));
    weights->positions_stride = encoder_tensor(desc, 0, ENCODER_POSITIONS)->data != NULL ? desc->hidden : 0;
    weights->positions = (float *)(void *)take(builder, positions_count(desc) * desc->hidden * sizeof(float));
    for (size_t l = 0; l < desc->layers; l++) {
        for (enum encoder_role role = ENCODER_LAYER; role < ENCODER_ROLES; role++) {
            const struct model_tensor *tensor = encoder_tensor(desc, l, role);
            if (role < ENCODER_Q_BIAS)
                weights->layer[l].matrix[role] = add_matrix(builder, tensor);
            else
                weights->layer[l].vector[role] = add_vector(builder, tensor);
        }
    }
    if (desc->pooling == MODEL_POOLING_SCORE)
        build_head(builder, weights);
}

size_t encoder_weights_bytes(const struct model_desc *desc)
{
    struct encoder_weights scratch = {.layer = mem_new_array(struct encoder_layer, desc->layers)};
    struct builder builder = {.desc = desc};
    build(&builder, &scratch);
    mem_free(scratch.layer);
    return builder.used;
}

/* A few rows at a time, as floats. */
static void unpack(struct model_tensor tensor, size_t row, float *out)
{
    struct backend_matrix matrix;
    tensor.data += row * row_bytes(&tensor);
    tensor.rows = 1;
    void *memory = mem_alloc(weights_matrix_bytes(tensor.type, 1, tensor.columns) + SLAB_ALIGN);
    uint8_t *data = (uint8_t *)memory + (SLAB_ALIGN - (uintptr_t)memory % SLAB_ALIGN);
    weights_pack(&tensor, data, &matrix);
    types_unpack(matrix.type, matrix.data, 0, matrix.columns, out);
    mem_free(memory);
}

struct packing {
    const struct builder *builder;
    struct encoder_weights *weights;
    _Atomic size_t next, next_position;
};

/* All tokens but a reranked document's are of the first type, so it is added to the positions here. */
static void add_type(const struct model_desc *desc, const float *type, float *position)
{
    for (size_t i = 0; i < desc->hidden; i++)
        position[i] = type[i] + position[i];
}

static void pack(void *context, unsigned thread)
{
    struct packing *packing = context;
    const struct model_desc *desc = packing->builder->desc;
    struct pool_range range;
    while (range = pool_take(&packing->next, packing->builder->pieces_count, 1), range.first < range.last) {
        const struct piece *piece = &packing->builder->pieces[range.first];
        struct backend_matrix matrix;
        for (size_t row = 0; piece->vector != NULL && row < piece->tensor.rows; row++)
            unpack(piece->tensor, row, piece->vector + row * piece->tensor.columns);
        if (piece->vector == NULL)
            weights_pack(&piece->tensor, piece->matrix, &matrix);
        model_release(desc, piece->tensor.data, piece->tensor.rows * row_bytes(&piece->tensor));
    }
    const struct model_tensor *positions = encoder_tensor(desc, 0, ENCODER_POSITIONS);
    float *type = mem_new_array(float, desc->hidden);
    unpack(*encoder_tensor(desc, 0, ENCODER_TYPES), 0, type);
    float *second_type = packing->weights->second_type;
    if (thread == 0 && second_type != NULL) {
        unpack(*encoder_tensor(desc, 0, ENCODER_TYPES), 1, second_type);
        for (size_t i = 0; i < desc->hidden; i++)
            second_type[i] = second_type[i] - type[i];
    }
    while (range = pool_take(&packing->next_position, positions_count(desc), 16), range.first < range.last) {
        for (size_t i = range.first; i < range.last; i++) {
            float *position = packing->weights->positions + i * desc->hidden;
            if (positions->data != NULL)
                unpack(*positions, desc->first_position + i, position);
            add_type(desc, type, position);
        }
    }
    mem_free(type);
}

enum status encoder_weights_open(struct encoder_weights *weights, const struct model_desc *desc, struct pool *pool,
                                 struct error *error)
{
    *weights = (struct encoder_weights){.layer = mem_new_array(struct encoder_layer, desc->layers)};
    struct builder builder = {.desc = desc};
    build(&builder, weights);
    weights->slab_bytes = (builder.used + HUGE_PAGE - 1) / HUGE_PAGE * HUGE_PAGE;
    void *slab = mmap(NULL, weights->slab_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (slab == MAP_FAILED) {
        encoder_weights_close(weights);
        return error_set_errno(error, STATUS_NO_MEMORY, errno, "Not enough memory for the weights (%zu bytes)",
                               builder.used);
    }
    (void)madvise(slab, weights->slab_bytes, MADV_HUGEPAGE);
    weights->slab = slab;
    builder = (struct builder){.desc = desc, .slab = slab, .pieces = mem_new_array(struct piece, builder.pieces_count)};
    build(&builder, weights);
    struct packing packing = {.builder = &builder, .weights = weights};
    pool_run(pool, pack, &packing);
    model_release(desc, NULL, 0);
    mem_free(builder.pieces);
    return STATUS_OK;
}

void encoder_weights_close(struct encoder_weights *weights)
{
    if (weights->slab != NULL)
        munmap(weights->slab, weights->slab_bytes);
    mem_free(weights->layer);
    *weights = (struct encoder_weights){0};
}
