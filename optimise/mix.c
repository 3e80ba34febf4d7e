/* mix: see mix.h. */
#include "optimise/mix.h"

#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "base/mem.h"
#include "model/family.h"
#include "model/gguf_write.h"
#include "model/roles.h"

enum { FIT_ROUNDS = 20 };

/* Which of the value and down projections get a finer type. */
enum boost { BOOST_NONE, BOOST_FIRST /* those of the first layers: Q5_K */, BOOST_HALF /* about half: Q6_K */ };

static const struct mix_preset {
    const char *name;
    enum model_type type;
    enum boost boost;
    uint32_t file_type;
} PRESETS[] = {
    {"F32", MODEL_F32, BOOST_NONE, 0},      {"F16", MODEL_F16, BOOST_NONE, 1},
    {"BF16", MODEL_BF16, BOOST_NONE, 32},   {"Q8_0", MODEL_Q8_0, BOOST_NONE, 7},
    {"Q4_0", MODEL_Q4_0, BOOST_NONE, 2},    {"Q4_1", MODEL_Q4_1, BOOST_NONE, 3},
    {"Q5_0", MODEL_Q5_0, BOOST_NONE, 8},    {"Q5_1", MODEL_Q5_1, BOOST_NONE, 9},
    {"Q4_K_M", MODEL_Q4_K, BOOST_HALF, 15}, {"Q4_K_S", MODEL_Q4_K, BOOST_FIRST, 14},
    {"Q5_K_M", MODEL_Q5_K, BOOST_HALF, 17}, {"Q5_K_S", MODEL_Q5_K, BOOST_NONE, 16},
    {"Q4_K", MODEL_Q4_K, BOOST_HALF, 15},   {"Q5_K", MODEL_Q5_K, BOOST_HALF, 17},
    {"Q6_K", MODEL_Q6_K, BOOST_NONE, 18},
};

const struct mix_preset *mix_preset_named(const char *name)
{
    for (size_t i = 0; i < COUNT_OF(PRESETS); i++) {
        if (strcasecmp(name, PRESETS[i].name) == 0) {
            return &PRESETS[i];
        }
    }
    return NULL;
}

static enum model_type preferred_type(const struct mix_preset *preset, const struct mix_matrix *matrix, size_t layers)
{
    const size_t layer = matrix->layer, eighth = layers / 8;
    if (matrix->role == MIX_OUTPUT && model_type_block(preset->type) > 1 && preset->type != MODEL_Q8_0) {
        return MODEL_Q6_K;
    }
    if (matrix->role != ROLE_V && matrix->role != ROLE_DOWN && matrix->role != ROLE_EXPERT_DOWN) {
        return preset->type;
    }
    if (preset->boost == BOOST_FIRST && layer < (matrix->role == ROLE_V ? 4 : eighth)) {
        return MODEL_Q5_K;
    }
    const bool is_in_half = layer < eighth || layer >= 7 * layers / 8 || (layer - eighth) % 3 == 2;
    return preset->boost == BOOST_HALF && is_in_half ? MODEL_Q6_K : preset->type;
}

/* Where rows are not whole blocks of a type, a finer one with shorter blocks stands in. */
static enum model_type fitting_type(enum model_type type, size_t columns)
{
    if (columns % model_type_block(type) == 0) {
        return type;
    }
    if (columns % model_type_block(MODEL_Q8_0) != 0) {
        return MODEL_F16;
    }
    if (type == MODEL_Q6_K) {
        return MODEL_Q8_0;
    }
    return type == MODEL_Q4_K ? MODEL_Q5_0 : MODEL_Q5_1;
}

/* Only if rows are whole blocks of the type, and it is larger than the rung before. */
static void add_rung(struct mix_matrix *matrix, enum model_type type)
{
    const uint64_t bytes = gguf_padded(gguf_tensor_bytes(type, mix_rows(matrix), matrix->source.columns));
    const bool is_larger = matrix->rungs_count == 0 || bytes > matrix->rungs[matrix->rungs_count - 1].bytes;
    if (matrix->source.columns % model_type_block(type) == 0 && is_larger) {
        matrix->rungs[matrix->rungs_count++] = (struct mix_rung){.type = type, .bytes = bytes};
    }
}

static void add_matrix(struct mix *mix, const struct mix_preset *preset, const char *name, size_t layer, unsigned role,
                       const struct model_tensor *source)
{
    /* A K type beats the plain one of its size and the next, so those come after it and are left out where it fits. */
    static const enum model_type ladder[] = {MODEL_Q4_K, MODEL_Q4_0, MODEL_Q5_K, MODEL_Q4_1,
                                             MODEL_Q5_0, MODEL_Q6_K, MODEL_Q5_1, MODEL_Q8_0};
    struct mix_matrix *matrix = &mix->matrices[mix->count++];
    *matrix = (struct mix_matrix){.layer = layer, .role = role, .source = *source};
    (void)snprintf(matrix->name, sizeof(matrix->name), "%s", name);
    if (role == ROLE_ROUTER) { /* it is small, and an error in it changes the choice of experts */
        add_rung(matrix, MODEL_F32);
        return;
    }
    if (preset != NULL) {
        add_rung(matrix, fitting_type(preferred_type(preset, matrix, mix->layers), source->columns));
        return;
    }
    for (size_t i = 0; i < COUNT_OF(ladder); i++) {
        add_rung(matrix, ladder[i]);
    }
    add_rung(matrix, source->type == MODEL_F32 ? MODEL_F16 : source->type);
    add_rung(matrix, source->type);
}

void mix_init(struct mix *mix, const struct model_desc *desc, const struct mix_preset *preset)
{
    *mix = (struct mix){.matrices = mem_new_array(struct mix_matrix, desc->layers * ROLE_COUNT + 2),
                        .layers = desc->layers,
                        .file_type = preset != NULL ? preset->file_type : UINT32_MAX};
    if (!desc->tied) {
        add_matrix(mix, preset, "token_embd.weight", desc->layers, MIX_EMBEDDING, &desc->embedding);
    }
    for (size_t layer = 0; layer < desc->layers; layer++) {
        for (enum model_role role = 0; role < ROLE_COUNT; role++) {
            char name[sizeof(mix->matrices->name)];
            const struct model_tensor *tensors = desc->layer[layer].tensor;
            const bool is_fused = (role == ROLE_GATE || role == ROLE_UP) && desc->family != NULL &&
                                  family_has(desc->family, FAMILY_FUSED_UP);
            struct model_tensor source = tensors[is_fused ? ROLE_GATE : role]; /* up follows it in the file */
            if (model_role(role)->rows == DIM_ONE || source.rows == 0 || (is_fused && role == ROLE_GATE)) {
                continue;
            }
            source.rows *= is_fused ? 2 : 1;
            (void)snprintf(name, sizeof(name), "blk.%zu.%s", layer, model_role(role)->gguf);
            add_matrix(mix, preset, name, layer, role, &source);
            mix->matrices[mix->count - 1].has_gate = is_fused;
        }
    }
    add_matrix(mix, preset, desc->tied ? "token_embd.weight" : "output.weight", desc->layers + 1, MIX_OUTPUT,
               &desc->output);
}

void mix_free(struct mix *mix)
{
    mem_free(mix->matrices);
}

uint64_t mix_bytes(const struct mix *mix)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < mix->count; i++) {
        bytes += mix->matrices[i].rungs[mix->matrices[i].chosen].bytes;
    }
    return bytes;
}

uint32_t mix_file_type(const struct mix *mix)
{
    uint64_t bytes[MODEL_TYPE_COUNT] = {0};
    for (const struct mix_matrix *matrix = mix->matrices; matrix < mix->matrices + mix->count; matrix++) {
        bytes[mix_type(matrix)] += matrix->rungs[matrix->chosen].bytes;
    }
    const struct mix_preset *most = PRESETS;
    for (size_t i = 0; i < COUNT_OF(PRESETS); i++) {
        most = bytes[PRESETS[i].type] > bytes[most->type] ? &PRESETS[i] : most;
    }
    return mix->file_type != UINT32_MAX ? mix->file_type : most->file_type;
}

/* ---- choosing ---- */

/* Scales the sensitivities of one layer, or of one role, so that their predicted harm adds up to what was measured. */
static void scale_to(struct mix *mix, bool is_role, size_t index, double measured)
{
    double predicted = 0;
    for (int pass = 0; pass < 2; pass++) {
        for (struct mix_matrix *matrix = mix->matrices; matrix < mix->matrices + mix->count; matrix++) {
            if ((is_role ? matrix->role : matrix->layer) != index) {
                continue;
            }
            if (pass == 0) {
                predicted += matrix->sensitivity * matrix->rungs[0].loss;
            } else if (predicted > 0) {
                matrix->sensitivity *= MAX_OF(measured, 1e-9) / predicted;
            }
        }
    }
}

/* A sensitivity is a layer's factor times a role's, found by iterative proportional fitting. That needs one measurement for
 * each layer and each role, instead of one for each matrix. */
void mix_fit(struct mix *mix, const double *by_layer, const double *by_role)
{
    for (size_t i = 0; i < mix->count; i++) {
        mix->matrices[i].sensitivity = 1;
    }
    for (int round = 0; round < FIT_ROUNDS; round++) {
        for (size_t role = 0; role < ROLE_COUNT; role++) {
            scale_to(mix, true, role, by_role[role]);
        }
        for (size_t layer = 0; layer < mix->layers + 2; layer++) {
            scale_to(mix, false, layer, by_layer[layer]);
        }
    }
}

/* Takes the step up that removes the most harm for each byte, of those that fit. False: there is none. */
static bool climb(struct mix *mix, uint64_t bytes_left)
{
    struct mix_matrix *best = NULL;
    size_t best_rung = 0;
    double best_rate = -1;
    for (struct mix_matrix *matrix = mix->matrices; matrix < mix->matrices + mix->count; matrix++) {
        const struct mix_rung *now = &matrix->rungs[matrix->chosen];
        for (size_t rung = matrix->chosen + 1; rung < matrix->rungs_count; rung++) {
            const uint64_t more = matrix->rungs[rung].bytes - now->bytes;
            const double rate = matrix->sensitivity * (now->loss - matrix->rungs[rung].loss) / (double)more;
            if (more <= bytes_left && rate >= 0 && rate > best_rate) {
                best = matrix;
                best_rung = rung;
                best_rate = rate;
            }
        }
    }
    if (best != NULL) {
        best->chosen = best_rung;
    }
    return best != NULL;
}

void mix_choose(struct mix *mix, uint64_t bytes_max)
{
    for (size_t i = 0; i < mix->count; i++) {
        mix->matrices[i].chosen = 0;
    }
    while (mix_bytes(mix) < bytes_max && climb(mix, bytes_max - mix_bytes(mix))) {
    }
}
