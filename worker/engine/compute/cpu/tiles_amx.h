/* tiles_amx: products of many tokens with quantised weights in the CPU's matrix unit. Part of path_amx.c, behind
 * kernels.h.
 *
 * Weights less their offset and activations are whole numbers of 8 bits, which bfloat16 has exactly, and a block's sum is
 * below 2^24: tdpbf16ps returns what the others get as integers, as a float, in any order. A dot is one such instruction:
 * 16 tokens × 16 outputs × a block of 32 inputs. Where each half of a block has a scale, it is two dots, whose weights
 * are zeros in the other half.
 *
 * The dots of a round (some blocks of two packs) are one endless stream: tiles are loaded four dots before their sums are
 * scaled, multiplied three and stored one, so that nobody waits for the other. The order of inputs in a tile is that of
 * amx_weights, and amx_quantize puts the activations into the same. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_TILES_AMX_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_TILES_AMX_H

enum {
    AMX_TOKENS = 16,
    AMX_TOKENS_MIN = 32,                                  /* fewer don't pay for what becomes of the weights */
    AMX_ROW = 64,                                         /* bytes of a tile's row */
    AMX_BLOCK_BYTES = AMX_TOKENS * AMX_ROW + 2 * AMX_ROW, /* backend_act.tiles: [16][32] bfloat16, d[16], dsum[16] */
    AMX_DOTS = 8,                                         /* of a pack in a round; a multiple of AMX_DEPTH */
    AMX_DEPTH = 4,                                        /* dots on their way */
    AMX_GROUPS = 32,                                      /* of tokens, whose sums are kept at a time */
    AMX_ACTIVATIONS_BYTES = 1 << 20                       /* that a core's cache keeps beside the weights */
};

#ifndef AMX_CONFIGURE /* a stand-in has its own */
#define AMX_CONFIGURE(config) __asm__ volatile("ldtilecfg %0" : : "m"(config))
#endif

/* What the compiler does not see: tiles are read from and written to memory. */
#define AMX_MEMORY() __asm__ volatile("" ::: "memory")

/* The weights of one pack in a round. */
struct amx_panel {
    _Alignas(64) uint16_t q[AMX_DOTS][16][32]; /* [two inputs][16 outputs][2] */
    struct wide scale[AMX_DOTS];
};

/* Every thread's tiles are its own; they are all alike: 16 rows of 64 bytes. */
static void amx_begin(void)
{
    static const struct {
        uint8_t palette, start, reserved[14];
        uint16_t row_bytes[16];
        uint8_t rows[16];
    } config = {.palette = 1, .row_bytes = {64, 64, 64, 64, 64, 64, 64, 64}, .rows = {16, 16, 16, 16, 16, 16, 16, 16}};
    AMX_CONFIGURE(config);
}

/* ── activations ─────────────────────────────────────────────────────────────────────────────────────────────── */

/* 32 numbers as bfloat16; of each four, the second and the third change places. */
KERNEL_INLINE void amx_row(const int8_t *q, uint8_t *row)
{
    const __m256i order = _mm256_set_epi32(0x0f0d0e0c, 0x0b090a08, 0x07050604, 0x03010200, 0x0f0d0e0c, 0x0b090a08,
                                           0x07050604, 0x03010200);
    const __m256i bytes = _mm256_shuffle_epi8(_mm256_loadu_si256((const __m256i *)(const void *)q), order);
    int8_t ordered[32];
    _mm256_storeu_si256((__m256i *)(void *)ordered, bytes);
    vf_store_bf16((uint16_t *)(void *)row, vf_load_i8(ordered));
    vf_store_bf16((uint16_t *)(void *)(row + 32), vf_load_i8(ordered + 16));
}

static void amx_quantize(const struct backend_act *act, size_t token, const float *x)
{
    kernel_quantize(act, token, x);
    if (act->tiles == NULL)
        return;
    const size_t blocks = act->columns / BACKEND_BLOCK, padded = backend_tiles_blocks(act->columns);
    uint8_t *tile = act->tiles + token / AMX_TOKENS * padded * AMX_BLOCK_BYTES;
    for (size_t b = 0; b < padded; b++, tile += AMX_BLOCK_BYTES) {
        const bool real = b < blocks; /* others add 0 · −0, which changes no sum, not even −0 */
        uint8_t *row = tile + token % AMX_TOKENS * AMX_ROW;
        float *scales = (float *)(void *)(tile + (size_t)AMX_TOKENS * AMX_ROW) + token % AMX_TOKENS;
        if (real)
            amx_row(act->q + (token * blocks + b) * BACKEND_BLOCK, row);
        else
            memset(row, 0, AMX_ROW);
        scales[0] = real ? act->d[token * blocks + b] : -0.0f;
        scales[AMX_TOKENS] = real ? act->dsum[token * blocks + b] : -0.0f;
    }
}

/* ── weights ─────────────────────────────────────────────────────────────────────────────────────────────────── */

/* bfloat16 of q less the offset, by what is stored. */
static void amx_table(const struct type_form form, uint16_t table[64])
{
    for (unsigned i = 0; i < 64; i++)
        table[i] = bf16_from_float((float)((int)type_look_up(form, i % (1u << form.bits)) - (int)form.offset));
}

/* Pairs of 32-bit integers as pairs of bfloat16. */
KERNEL_INLINE __m512i amx_integers(__m512i first, __m512i second)
{
    const __m512i low = _mm512_castps_si512(_mm512_cvtepi32_ps(first));
    const __m512i high = _mm512_castps_si512(_mm512_cvtepi32_ps(second));
    return _mm512_mask_blend_epi16(0xaaaaaaaa, _mm512_srli_epi32(low, 16), high);
}

/* Inputs 4 · i … 4 · i + 3 of 16 outputs: the first and the third are one row of a tile, the other two the next one. */
KERNEL_INLINE void amx_weights(const struct type_form form, const uint16_t table[64], const uint8_t *packed,
                               const int i, uint16_t (*rows)[32])
{
    __m512i even, odd;
    if (form.bits == 8) {
        const __m512i q = vi_load(packed + 64 * i);
        even = amx_integers(_mm512_srai_epi32(_mm512_slli_epi32(q, 24), 24),
                            _mm512_srai_epi32(_mm512_slli_epi32(q, 8), 24));
        odd = amx_integers(_mm512_srai_epi32(_mm512_slli_epi32(q, 16), 24), _mm512_srai_epi32(q, 24));
    } else { /* looks at the lower six bits of 16 */
        const __m512i q = wide_stored(form, packed, i), low = _mm512_loadu_si512(table);
        const __m512i high = _mm512_loadu_si512(table + 32);
        even = _mm512_permutex2var_epi16(low, q, high);
        odd = _mm512_permutex2var_epi16(low, _mm512_srli_epi16(q, 8), high);
    }
    _mm512_store_si512(rows[0], even);
    _mm512_store_si512(rows[1], odd);
}

/* Blocks [block, block + count) of a pack; those past the end are made so that they add nothing. */
KERNEL_INLINE void amx_widen(const struct type_form form, const uint16_t table[64], const uint8_t *pack, size_t blocks,
                             size_t block, size_t count, struct amx_panel *to)
{
    const int parts = type_parts(form);
    for (size_t b = 0; b < count; b++) {
        struct wide *scale = &to->scale[b];
        if (block + b >= blocks) {
            memset(to->q[b], 0, sizeof to->q[b]);
            vf_store(scale->d, vf_set1(1.0f));
            vf_store(scale->m, vf_set1(1.0f));
            continue;
        }
        widen(form, pack, block + b, scale);
        KERNEL_UNROLL
        for (int i = 0; i < 8; i++)
            amx_weights(form, table, scale->packed, i,
                        &to->q[b * (size_t)parts + (size_t)(i / 4 * (parts - 1))][2 * i]);
    }
}

/* ── products ────────────────────────────────────────────────────────────────────────────────────────────────── */

/* acc of 16 tokens: their sums of one block, [parts][16 tokens][16 outputs], scaled and added. */
KERNEL_INLINE void amx_scale(const struct type_form form, const struct wide *w, const uint8_t *tile, const float *sums,
                             vf16 acc[AMX_TOKENS])
{
    const float *d = (const float *)(const void *)(tile + (size_t)AMX_TOKENS * AMX_ROW), *dsum = d + AMX_TOKENS;
    const vf16 scale = vf_load(w->d);
    AMX_MEMORY();
    KERNEL_UNROLL
    for (int t = 0; t < AMX_TOKENS; t++) {
        const vf16 found[2] = {vf_load(sums + 16 * t), vf_load(sums + (type_parts(form) - 1) * 256 + 16 * t)};
        acc[t] = scaled_sums(acc[t], scale, d[t], wide_sum(form, w, found));
        if (form.minimum)
            acc[t] = vf_fma(vf_load(w->m), vf_set1(dsum[t]), acc[t]);
    }
    AMX_MEMORY();
}

/* A round: `dots` of each pack for some groups of tokens. */
struct amx_round {
    const struct amx_panel *panel; /* [packs] */
    size_t packs, dots;
    const uint8_t *tiles; /* of the first group */
    size_t group_bytes, groups;
    bool begins;           /* with this round the sums do */
    float (*sums)[2][256]; /* [groups] */
    const uint8_t *next;   /* what the packs have for the next round */
    size_t next_bytes, pack_bytes;
};

/* Tiles 0 to 3 have sums, 4 and 5 activations, 6 and 7 weights. */
#define AMX_LOAD(activations, weights, is_last_of_block)                                                               \
    _tile_loadd(activations, a, AMX_ROW);                                                                              \
    _tile_loadd(weights, w, AMX_ROW);                                                                                  \
    a += (is_last_of_block) ? AMX_BLOCK_BYTES : 0;                                                                     \
    w += sizeof round->panel->q[0]

#define AMX_DOT(sums, activations, weights)                                                                            \
    _tile_zero(sums);                                                                                                  \
    _tile_dpbf16ps(sums, activations, weights)

/* Dot i of four: stores the next one's sums, loads the tiles of the fourth from here, multiplies the third's, and scales
 * its own. */
#define AMX_STEP(i, stored, loaded_a, loaded_w, dot, dot_a, dot_w)                                                     \
    _tile_stored(stored, ring[((i) + 1) % (2 * parts)], AMX_ROW);                                                      \
    AMX_LOAD(loaded_a, loaded_w, (i) % parts == parts - 1);                                                            \
    AMX_DOT(dot, dot_a, dot_w);                                                                                        \
    if ((i) % parts == parts - 1) {                                                                                    \
        amx_scale(form, scale++, scaled, ring[((i) + 1 - parts) % (2 * parts)], acc);                                  \
        scaled += AMX_BLOCK_BYTES;                                                                                     \
    }

KERNEL_INLINE void amx_multiply(const struct type_form form, const struct amx_round *round)
{
    const int parts = type_parts(form);
    const size_t lines = round->next_bytes / 64 / round->groups + 1;
    _Alignas(64) float ring[4][256];
    const uint8_t *a = round->tiles, *w = (const uint8_t *)round->panel[0].q;
    AMX_LOAD(4, 6, parts == 1);
    AMX_LOAD(5, 7, true);
    AMX_DOT(0, 4, 6);
    AMX_LOAD(4, 6, parts == 1);
    AMX_DOT(1, 5, 7);
    AMX_LOAD(5, 7, true);
    AMX_DOT(2, 4, 6);
    _tile_stored(0, ring[0], AMX_ROW);
    for (size_t i = 0; i < round->groups * round->packs; i++) {
        const size_t group = i / round->packs, pack = i % round->packs;
        const size_t then = i + 1 < round->groups * round->packs ? i + 1 : 0; /* where the stream goes on */
        const struct wide *scale = round->panel[pack].scale;
        const uint8_t *scaled = round->tiles + group * round->group_bytes;
        float *sums = round->sums[group][pack];
        vf16 acc[AMX_TOKENS];
        for (size_t line = 0; line < lines; line++)
            _mm_prefetch((const char *)round->next + pack * round->pack_bytes + (group * lines + line) * 64,
                         _MM_HINT_T1);
        KERNEL_UNROLL
        for (int t = 0; t < AMX_TOKENS; t++)
            acc[t] = round->begins ? vf_set1(0.0f) : vf_load(sums + 16 * t);
        for (size_t left = round->dots; left > 0; left -= AMX_DEPTH) {
            if (left == AMX_DEPTH) {
                a = round->tiles + then / round->packs * round->group_bytes;
                w = (const uint8_t *)round->panel[then % round->packs].q;
            }
            AMX_STEP(0, 1, 4, 6, 3, 5, 7)
            AMX_STEP(1, 2, 5, 7, 0, 4, 6)
            AMX_STEP(2, 3, 4, 6, 1, 5, 7)
            AMX_STEP(3, 0, 5, 7, 2, 4, 6)
        }
        KERNEL_UNROLL
        for (int t = 0; t < AMX_TOKENS; t++)
            vf_store(sums + 16 * t, acc[t]);
    }
}

/* The call's tokens of some groups. */
static void amx_store(const struct type_form form, const struct backend_matmul *call, size_t pack, size_t packs,
                      size_t group, size_t groups, float (*sums)[2][256])
{
    for (size_t g = 0; g < groups; g++) {
        const size_t begin = (group + g) * AMX_TOKENS;
        const size_t first = MAX_OF(begin, call->token_first), last = MIN_OF(begin + AMX_TOKENS, call->token_last);
        for (size_t p = 0; p < packs; p++)
            tile_finish(form, call, pack + p, first, last - first, (vf16 *)(void *)sums[g][p] + (first - begin));
    }
}

KERNEL_INLINE void amx_product(const struct type_form form, const struct backend_matmul *call, size_t first,
                               size_t last)
{
    const struct backend_matrix *matrix = call->matrix;
    const size_t blocks = matrix->columns / BACKEND_BLOCK, padded = backend_tiles_blocks(matrix->columns);
    const size_t parts = (size_t)type_parts(form), step = AMX_DOTS / parts, group_bytes = padded * AMX_BLOCK_BYTES;
    const size_t most = MIN_OF(MAX_OF(AMX_ACTIVATIONS_BYTES / group_bytes, (size_t)1), (size_t)AMX_GROUPS);
    const size_t end = (call->token_last + AMX_TOKENS - 1) / AMX_TOKENS;
    _Alignas(64) uint16_t table[64];
    _Alignas(64) float sums[AMX_GROUPS][2][256];
    struct amx_panel panel[2];
    amx_table(form, table);
    if (parts == 2)
        memset(panel, 0, sizeof panel);
    for (size_t group = call->token_first / AMX_TOKENS; group < end; group += most) {
        const uint8_t *tiles = call->act->tiles + group * group_bytes;
        for (size_t pack = first; pack < last; pack += 2) {
            const uint8_t *data = matrix->data + pack * matrix->pack_bytes;
            struct amx_round round = {.panel = panel,
                                      .packs = MIN_OF(last - pack, (size_t)2),
                                      .group_bytes = group_bytes,
                                      .groups = MIN_OF(end - group, most),
                                      .sums = sums,
                                      .next_bytes = type_head_at(form, 8) * step / 8,
                                      .pack_bytes = matrix->pack_bytes};
            for (size_t block = 0; block < padded; block += step) {
                const size_t count = MIN_OF(padded - block, step);
                for (size_t p = 0; p < round.packs; p++)
                    amx_widen(form, table, data + p * matrix->pack_bytes, blocks, block, count, &panel[p]);
                AMX_MEMORY();
                round.dots = count * parts;
                round.tiles = tiles + block * AMX_BLOCK_BYTES;
                round.begins = block == 0;
                round.next =
                    block + step < blocks ? data + type_head_at(form, block + step) : data + 2 * matrix->pack_bytes;
                amx_multiply(form, &round);
            }
            amx_store(form, call, pack, round.packs, group, round.groups, sums);
        }
    }
}

#define AMX_FUNCTION(type, name)                                                                                       \
    static void amx_##name(const struct backend_matmul *call, size_t first, size_t last)                               \
    {                                                                                                                  \
        amx_product(name##_form(), call, first, last);                                                                 \
    }
TYPES_QUANTISED(AMX_FUNCTION)

#define AMX_CASE(type, name)                                                                                           \
    case MODEL_##type:                                                                                                 \
        amx_##name(call, first, last);                                                                                 \
        break;

static void amx_matmul(const struct backend_matmul *call, size_t first, size_t last)
{
    const bool pays = backend_type_is_integer(call->matrix->type) && call->act->tiles != NULL && first < last &&
                      call->token_last - call->token_first >= (size_t)AMX_TOKENS_MIN;
    if (!pays) {
        pairs_matmul(call, first, last);
        return;
    }
    amx_begin();
    switch (types_packed_as(call->matrix->type)) {
        TYPES_QUANTISED(AMX_CASE)
    default:
        UNREACHABLE();
    }
    _tile_release();
}

#endif
