/* cuda/kernels_rows: what is done to whole rows of activations: embedding, norm and quantisation, SwiGLU, joining the
 * ranks' slices, and the way of keys and values into the pool.
 *
 * The norm's sum of squares is 16 chains, whatever the machine; a row therefore goes through shared memory, where 16
 * threads find it quickly, while everything around that sum is done by all. */
#include "worker/engine/compute/cuda/kernels.h"
#include "worker/engine/compute/cuda/numbers.h"

enum { THREADS = 256, CHUNK = 4096, LANES = 16 };

/* ── embedding ───────────────────────────────────────────────────────────────────────────────────────────────── */

struct embed {
    const uint8_t *data;
    size_t pack_bytes;
    unsigned columns;
    enum model_type type;
    const uint32_t *ids;
    float scale;
    float *x;
};

/* Weight k of row o of a pack. */
DEVICE float weight_of(const enum model_type type, const uint8_t *pack, unsigned k, unsigned o)
{
    if (type == MODEL_F32)
        return element(ELEMENT_F32, pack, (size_t)k * BACKEND_PACK + o);
    if (type == MODEL_F16 || type == MODEL_BF16)
        return element(type == MODEL_F16 ? ELEMENT_F16 : ELEMENT_BF16, pack, (size_t)k * BACKEND_PACK + o);
    const struct type_form form = types_form(type);
    const uint8_t *head = pack + type_head_at(form, k / BACKEND_BLOCK);
    const float m = form.minimum ? element(ELEMENT_F16, head, BACKEND_PACK + o) : 0.0f;
    return type_weight(form, element(ELEMENT_F16, head, o), m, pack + type_block_at(form, k / BACKEND_BLOCK), o,
                       k % BACKEND_BLOCK);
}

KERNEL(embed_kernel, embed, THREADS, 4)
{
    const uint32_t row = p->ids[block_x()];
    const uint8_t *pack = p->data + row / BACKEND_PACK * p->pack_bytes;
    float *x = p->x + (size_t)block_x() * p->columns;
    for (unsigned k = thread_index(); k < p->columns; k += THREADS) {
        const float value = weight_of(p->type, pack, k, row % BACKEND_PACK);
        x[k] = p->scale != 0.0f ? value * p->scale : value;
    }
}

void kernels_embed(cudaStream_t stream, const struct backend_matrix *matrix, const uint32_t *ids, size_t tokens,
                   float scale, float *x)
{
    struct embed p;
    p.data = matrix->data;
    p.pack_bytes = matrix->pack_bytes;
    p.columns = (unsigned)matrix->columns;
    p.type = matrix->type;
    p.ids = ids;
    p.scale = scale;
    p.x = x;
    LAUNCH(embed_kernel, tokens, 1, 1, THREADS, 0, &p, stream);
}

/* ── norm and quantisation ───────────────────────────────────────────────────────────────────────────────────── */

struct prepare {
    float *x;
    struct kernels_floats block;
    const float *block_norm, *bias;
    const uint32_t *rows;
    unsigned columns;
    const float *norm;
    float epsilon;
    float *out;
    uint16_t *f16, *bf16;
    int8_t *q; /* NULL: no quantisation */
    float *d, *dsum;
    int32_t *sum;
};

struct prepare_shared {
    float x[CHUNK];
    float lanes[LANES];
};

/* Every 16th of `count` values. What the chain needs is read ahead of it, 16 links at a time. */
DEVICE float add_squares(const float *x, unsigned count, float squares)
{
    unsigned i = 0;
    for (; i + 15 * LANES < count; i += 16 * LANES) {
        float value[16];
        UNROLL
        for (unsigned j = 0; j < 16; j++)
            value[j] = x[i + j * LANES];
        UNROLL
        for (unsigned j = 0; j < 16; j++)
            squares = fmaf(value[j], value[j], squares);
    }
    for (; i < count; i += LANES)
        squares = fmaf(x[i], x[i], squares);
    return squares;
}

/* 1 / sqrt(mean of squares + epsilon). */
DEVICE float norm_scale(const struct prepare *p, const float *x)
{
    SHARED(prepare_shared, shared);
    const unsigned thread = thread_index();
    float squares = 0.0f;
    for (unsigned first = 0; first < p->columns; first += CHUNK) {
        const unsigned count = p->columns - first < CHUNK ? p->columns - first : CHUNK;
        meet();
        for (unsigned i = thread; i < count; i += THREADS)
            shared->x[i] = x[first + i];
        meet();
        if (thread < LANES)
            squares = add_squares(shared->x + thread, count > thread ? count - thread : 0, squares);
    }
    if (thread < LANES)
        shared->lanes[thread] = squares;
    meet();
    return 1.0f / sqrtf(sum_lanes(shared->lanes) / (float)p->columns + p->epsilon);
}

/* A NaN goes into its block's scale, since rounding would hide it. */
DEVICE float larger_or_nan(float a, float b)
{
    return a > b || a != a ? a : b;
}

/* Four values of one thread; eight threads have a block. */
DEVICE void quantise(const struct prepare *p, size_t block, unsigned part, const float value[4], bool inside)
{
    float largest =
        larger_or_nan(larger_or_nan(fabsf(value[0]), fabsf(value[1])), larger_or_nan(fabsf(value[2]), fabsf(value[3])));
    UNROLL
    for (unsigned distance = 1; distance < 8; distance *= 2)
        largest = larger_or_nan(largest, warp_xor_float(largest, distance));
    const float d = largest / 127.0f, inverse = inverse_of(d);
    uint32_t word = 0;
    int32_t sum = 0;
    UNROLL
    for (unsigned i = 0; i < 4; i++) {
        const uint32_t byte = rounded_bits(value[i], inverse) & 255;
        word |= byte << 8 * i;
        sum += (int8_t)byte;
    }
    UNROLL
    for (unsigned distance = 1; distance < 8; distance *= 2)
        sum += warp_xor_int(sum, distance);
    if (!inside)
        return;
    ((uint32_t *)(void *)p->q)[block * 8 + part] = word;
    if (part == 0) {
        p->d[block] = d;
        p->sum[block] = sum;
        p->dsum[block] = d * (float)sum;
    }
}

/* A thread reads several elements before it writes one, or each read would wait for the write before it. */
DEVICE void add_row(float *to, const float *from, unsigned columns)
{
    for (unsigned first = thread_index(); first < columns; first += 8 * THREADS) {
        float sum[8];
        UNROLL
        for (unsigned j = 0; j < 8; j++)
            sum[j] = first + j * THREADS < columns ? to[first + j * THREADS] + from[first + j * THREADS] : 0.0f;
        UNROLL
        for (unsigned j = 0; j < 8; j++) {
            if (first + j * THREADS < columns)
                to[first + j * THREADS] = sum[j];
        }
    }
}

/* What is still to be added to row `at` of x. Nobody else has this row, so the sum is made in place. */
DEVICE void add_rest(const struct prepare *p, size_t at, float *x)
{
    float *block = p->block.data + at * p->block.stride, *to = p->block_norm != NULL ? block : x;
    if (p->block_norm == NULL)
        add_row(x, block, p->columns);
    if (p->bias != NULL)
        add_row(to, p->bias, p->columns);
    meet();
    if (p->block_norm == NULL)
        return;
    const float scale = norm_scale(p, to);
    for (unsigned i = thread_index(); i < p->columns; i += THREADS)
        x[i] = x[i] + to[i] * scale * p->block_norm[i];
    meet();
}

KERNEL(prepare_kernel, prepare, THREADS, 4)
{
    const size_t row = block_x(), at_x = p->rows != NULL ? p->rows[row] : row;
    float *x = p->x + at_x * p->columns;
    if (p->block.data != NULL)
        add_rest(p, at_x, x);
    const float scale = p->norm != NULL ? norm_scale(p, x) : 1.0f;
    for (unsigned first = 0; first < p->columns; first += 4 * THREADS) {
        const unsigned at = first + 4 * thread_index();
        float value[4];
        UNROLL
        for (unsigned i = 0; i < 4; i++) {
            value[i] = at + i < p->columns ? x[at + i] : 0.0f;
            if (p->norm != NULL && at + i < p->columns)
                value[i] = value[i] * scale * p->norm[at + i];
        }
        UNROLL
        for (unsigned i = 0; i < 4; i++) {
            if (p->out != NULL && at + i < p->columns)
                p->out[row * p->columns + at + i] = value[i];
            if (p->f16 != NULL && at + i < p->columns)
                p->f16[row * p->columns + at + i] = rounded(MODEL_F16, value[i]);
            if (p->bf16 != NULL && at + i < p->columns)
                p->bf16[row * p->columns + at + i] = rounded(MODEL_BF16, value[i]);
        }
        if (p->q != NULL)
            quantise(p, row * (p->columns / BACKEND_BLOCK) + at / BACKEND_BLOCK, at % BACKEND_BLOCK / 4, value,
                     at < p->columns);
    }
}

void kernels_prepare(cudaStream_t stream, const struct kernels_rows *rows)
{
    struct prepare p;
    memset(&p, 0, sizeof p);
    p.x = rows->x;
    p.block = rows->block;
    p.block_norm = rows->block_norm;
    p.bias = rows->bias;
    p.rows = rows->rows;
    p.columns = (unsigned)rows->columns;
    p.norm = rows->norm;
    p.epsilon = rows->epsilon;
    p.out = rows->out;
    p.f16 = rows->f16;
    p.bf16 = rows->bf16;
    if (rows->act != NULL) {
        p.q = rows->act->q;
        p.d = rows->act->d;
        p.dsum = rows->act->dsum;
        p.sum = rows->act->sum;
    }
    LAUNCH(prepare_kernel, rows->count, 1, 1, THREADS, sizeof(struct prepare_shared), &p, stream);
}

/* ── gates ───────────────────────────────────────────────────────────────────────────────────────────────────── */

struct activate {
    enum model_act act;
    struct kernels_floats gate, up;
    struct kernels_out out;
    unsigned columns;
};

KERNEL(activate_kernel, activate, THREADS, 4)
{
    const unsigned column = block_y() * THREADS + thread_index();
    if (column >= p->columns)
        return;
    const float g = p->gate.data[block_x() * p->gate.stride + column],
                up = p->up.data[block_x() * p->up.stride + column];
    const float z = p->act == MODEL_ACT_GELU ? fmaf(g * g * g, 0.044715f, g) * -1.5957691216f : 0.0f - g;
    put(&p->out, block_x(), column, g / (1.0f + exp_of(z < 88.0f ? z : 88.0f)) * up);
}

void kernels_activate(cudaStream_t stream, enum model_act act, struct kernels_floats gate, struct kernels_floats up,
                      struct kernels_out out, size_t columns, size_t tokens)
{
    struct activate p = {act, gate, up, out, (unsigned)columns};
    if (columns > 0)
        LAUNCH(activate_kernel, tokens, (columns + THREADS - 1) / THREADS, 1, THREADS, 0, &p, stream);
}

/* ── slices ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* A thread block copies up to JOIN_BYTES of one row of one slice. */
enum { JOIN_THREADS = 32, JOIN_READS = 8, JOIN_BYTES = 16 * JOIN_READS * JOIN_THREADS };

KERNEL(join_kernel, kernels_join, JOIN_THREADS, 16)
{
    const unsigned slice = block_z(), begin = block_y() * JOIN_BYTES;
    const unsigned end = least(begin + JOIN_BYTES, p->first[slice + 1] - p->first[slice]);
    const size_t from = slice * p->slice_bytes + (size_t)block_x() * p->stride[slice];
    const size_t to = (size_t)block_x() * p->first[p->count] + p->first[slice];
    if (begin < end && (from | to | end) % 16 == 0) {
        const unsigned at = begin + thread_index() * 16, step = JOIN_THREADS * 16;
        struct words4 read[JOIN_READS];
        UNROLL
        for (unsigned i = 0; i < JOIN_READS; i++)
            read[i] = read4(p->slices + from + least(at + i * step, end - 16));
        UNROLL
        for (unsigned i = 0; i < JOIN_READS; i++) {
            if (at + i * step < end)
                *(struct words4 *)(void *)(p->whole + to + at + i * step) = read[i];
        }
        return;
    }
    for (unsigned at = begin + thread_index() * 2; at < end; at += JOIN_THREADS * 2)
        *(uint16_t *)(void *)(p->whole + to + at) = *(const uint16_t *)(const void *)(p->slices + from + at);
}

void kernels_join(cudaStream_t stream, const struct kernels_join *join)
{
    struct kernels_join p = *join;
    LAUNCH(join_kernel, p.rows, (p.slice_bytes / p.rows + JOIN_BYTES - 1) / JOIN_BYTES, p.count, JOIN_THREADS, 0, &p,
           stream);
}

/* ── queries, keys, values ───────────────────────────────────────────────────────────────────────────────────── */

enum { WARP = 32, OWN = BACKEND_DEVICE_HEAD_DIM_MAX / WARP };

struct store {
    const uint32_t *positions, *slots, *tables;
    size_t table_stride;
    unsigned q_heads, kv_heads, head_dim, half;
    const float *cosines, *sines;
    float query_scale, epsilon;
    unsigned clamps; /* tensor cores multiply values that a query does not see by zero, so those must be finite */
    struct kernels_floats q, k, v;
    const float *q_bias, *k_bias, *v_bias, *q_norm, *k_norm;
    struct backend_kv kv;
    size_t unit_bytes;
};

DEVICE float biased(const float *x, const float *bias, unsigned i)
{
    return bias != NULL ? x[i] + bias[i] : x[i];
}

/* A head as it comes, and what is done to it before it is rotated. */
struct head {
    const float *x, *bias, *norm;
    float scale;
};

/* The norm's 16 chains; both halves of the warp have them all. */
DEVICE float head_scale(const struct store *p, const struct head *head)
{
    float squares = 0.0f;
    for (unsigned i = thread_index() % LANES; i < p->head_dim; i += LANES) {
        const float value = biased(head->x, head->bias, i);
        squares = fmaf(value, value, squares);
    }
    UNROLL
    for (unsigned distance = LANES / 2; distance > 0; distance /= 2)
        squares = squares + warp_xor_float(squares, distance);
    return 1.0f / sqrtf(squares / (float)p->head_dim + p->epsilon);
}

DEVICE float normed(const struct head *head, unsigned i)
{
    const float value = biased(head->x, head->bias, i);
    return head->norm != NULL ? value * head->scale * head->norm[i] : value;
}

/* Element i of a head after bias, norm and rotation. */
DEVICE float rotated(const struct store *p, const struct head *head, unsigned i)
{
    const unsigned half = p->half;
    const float own = normed(head, i);
    if (i >= 2 * half)
        return own;
    const size_t angle = (size_t)block_y() * half + i % half;
    const float c = p->cosines[angle], s = p->sines[angle];
    if (i < half)
        return fmaf(normed(head, i + half), 0.0f - s, own * c);
    return fmaf(own, c, normed(head, i - half) * s);
}

/* Rounds a head's values to the pool's type; element i goes to to[i · stride]. */
DEVICE void store_head(const struct store *p, const float value[OWN], uint8_t *to, size_t stride, float *scale_to)
{
    float largest = 0.0f, inverse = 0.0f;
    if (p->kv.type == DECODER_KV_INT8) {
        UNROLL
        for (unsigned j = 0; j < OWN; j++)
            largest = larger(largest, fabsf(value[j]));
        UNROLL
        for (unsigned distance = 1; distance < WARP; distance *= 2)
            largest = larger(largest, warp_xor_float(largest, distance));
        const float scale = largest / 127.0f;
        inverse = inverse_of(scale);
        if (thread_index() == 0)
            *scale_to = scale;
    }
    UNROLL
    for (unsigned j = 0; j < OWN; j++) {
        const unsigned i = thread_index() + j * WARP;
        if (i >= p->head_dim)
            break;
        const float kept = p->clamps ? clamped(p->kv.type == DECODER_KV_BF16, value[j]) : value[j];
        if (p->kv.type == DECODER_KV_F32)
            ((float *)(void *)to)[i * stride] = value[j];
        else if (p->kv.type == DECODER_KV_INT8)
            to[i * stride] = (uint8_t)rounded_bits(value[j], inverse);
        else
            ((uint16_t *)(void *)to)[i * stride] = p->kv.type == DECODER_KV_F16 ? half_of(kept) : bf16_of(kept);
    }
}

/* A warp has one head of one token: the queries' heads first, then keys with their values. */
KERNEL(store_kernel, store, WARP, 16)
{
    const unsigned lane = thread_index(), token = block_y(), position = p->positions[token];
    const bool query = block_x() < p->q_heads;
    const unsigned head = query ? block_x() : block_x() - p->q_heads;
    const size_t at = (size_t)head * p->head_dim;
    float *x = (query ? p->q.data + token * p->q.stride : p->k.data + token * p->k.stride) + at;
    const float *x_bias = query ? p->q_bias : p->k_bias;
    struct head own;
    float value[OWN];
    own.x = x;
    own.bias = x_bias != NULL ? x_bias + at : NULL;
    own.norm = query ? p->q_norm : p->k_norm;
    own.scale = own.norm != NULL ? head_scale(p, &own) : 1.0f;
    UNROLL
    for (unsigned j = 0; j < OWN; j++)
        value[j] = lane + j * WARP < p->head_dim ? rotated(p, &own, lane + j * WARP) : 0.0f;
    if (query) {
        meet(); /* all have read before any writes */
        for (unsigned j = 0; j < OWN && lane + j * WARP < p->head_dim; j++)
            x[lane + j * WARP] = value[j] * p->query_scale;
        return;
    }
    const uint32_t block = p->tables[p->slots[token] * p->table_stride + position / DECODER_BLOCK_TOKENS];
    const unsigned offset = position % DECODER_BLOCK_TOKENS;
    const unsigned bytes = element_bytes((enum element_type)p->kv.type);
    uint8_t *base = p->kv.blocks + (size_t)block * p->kv.block_bytes + head * p->unit_bytes;
    store_head(p, value, base + p->kv.keys + offset * bytes, DECODER_BLOCK_TOKENS,
               (float *)(void *)(base + p->kv.key_scales) + offset);
    UNROLL
    for (unsigned j = 0; j < OWN; j++)
        value[j] = lane + j * WARP < p->head_dim ? biased(p->v.data + token * p->v.stride + at,
                                                          p->v_bias != NULL ? p->v_bias + at : NULL, lane + j * WARP)
                                                 : 0.0f;
    store_head(p, value, base + p->kv.values + offset * p->kv.head_dim_padded * bytes, 1,
               (float *)(void *)(base + p->kv.value_scales) + offset);
}

void kernels_store(cudaStream_t stream, const struct kernels_attention *attention)
{
    struct store p;
    p.positions = attention->positions;
    p.slots = attention->slots;
    p.tables = attention->tables;
    p.table_stride = attention->table_stride;
    p.q_heads = (unsigned)attention->q_heads;
    p.kv_heads = (unsigned)attention->kv_heads;
    p.head_dim = (unsigned)attention->head_dim;
    p.half = (unsigned)attention->half;
    p.cosines = attention->cosines;
    p.sines = attention->sines;
    p.query_scale = attention->query_scale;
    p.clamps = attention->on_tensor_cores;
    p.q = attention->q;
    p.k = attention->k;
    p.v = attention->v;
    p.q_bias = attention->q_bias;
    p.k_bias = attention->k_bias;
    p.v_bias = attention->v_bias;
    p.q_norm = attention->q_norm;
    p.k_norm = attention->k_norm;
    p.epsilon = attention->epsilon;
    p.kv = attention->kv;
    p.unit_bytes = attention->unit_bytes;
    LAUNCH(store_kernel, p.q_heads + p.kv_heads, attention->tokens, 1, WARP, 0, &p, stream);
}
