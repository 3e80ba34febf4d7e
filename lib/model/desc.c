/* desc: see desc.h and owner.h. Types, limits, the model's hash, and what a description owns. */
#include "model/desc.h"

#include <ctype.h>
#include <math.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "model/ends.h"
#include "model/features.h"
#include "model/folder.h"
#include "model/onnx.h"
#include "model/owner.h"
#include "model/scales.h"
#include "model/sentence.h"
#include "model/view.h"

enum { CONTEXT_MAX = 1 << 28 };

struct model_owner {
    struct arena arena;
    struct file_map *maps;
    size_t maps_count, maps_capacity;
};

struct type_row {
    const char *name;
    size_t block, block_bytes;
};

#define TYPE_ROW(name, number, block, block_bytes) {#name, block, block_bytes},
static const struct type_row type_rows[MODEL_TYPE_COUNT] = {MODEL_TYPES(TYPE_ROW)};

const char *model_type_name(enum model_type type)
{
    CHECK(type < MODEL_TYPE_COUNT);
    return type_rows[type].name;
}

size_t model_type_block(enum model_type type)
{
    CHECK(type < MODEL_TYPE_COUNT);
    return type_rows[type].block;
}

size_t model_type_block_bytes(enum model_type type)
{
    CHECK(type < MODEL_TYPE_COUNT);
    return type_rows[type].block_bytes;
}

uint32_t model_types(const struct model_desc *desc)
{
    uint32_t types = 1u << desc->embedding.type | 1u << desc->output.type;
    for (size_t l = 0; l < desc->layers; l++) {
        for (size_t role = 0; role < ROLE_COUNT; role++) {
            const struct model_tensor *tensor = &desc->layer[l].tensor[role];
            types |= tensor->data != NULL ? 1u << tensor->type : 0;
        }
    }
    for (size_t i = 0; i < desc->encoder_tensors_count; i++)
        types |= desc->encoder_tensors[i].data != NULL ? 1u << desc->encoder_tensors[i].type : 0;
    return types;
}

size_t model_vector_length(const struct model_desc *desc)
{
    const struct sentence *sentence = sentence_of(desc);
    if (sentence->steps_count > 0)
        return sentence->steps[sentence->steps_count - 1].outputs;
    return desc->pooling == MODEL_POOLING_NONE ? 0 : desc->pooling == MODEL_POOLING_SCORE ? 1 : desc->hidden;
}

struct model_desc *desc_new(void)
{
    struct model_desc *desc = &(mem_new(struct desc_draft))->desc;
    struct model_owner *owner = mem_new(struct model_owner);
    arena_init(&owner->arena, MODEL_ARENA_MAX);
    desc->owner = owner;
    desc->bos_id = -1;
    desc->sampling = (struct model_sampling){-1, -1, -1, -1, -1};
    desc->tokenizer.unk_id = -1;
    return desc;
}

void model_close(struct model_desc *desc)
{
    if (desc == NULL)
        return;
    struct model_owner *owner = desc->owner;
    for (size_t i = 0; i < owner->maps_count; i++)
        file_unmap(&owner->maps[i]);
    mem_free(owner->maps);
    arena_free(&owner->arena);
    mem_free(owner);
    mem_free(desc);
}

void model_release(const struct model_desc *desc, const uint8_t *data, size_t length)
{
    const struct model_owner *owner = desc->owner;
    for (size_t i = 0; owner != NULL && i < owner->maps_count; i++) {
        const struct file_map *map = &owner->maps[i];
        if (data == NULL)
            file_map_release(map, 0, map->length);
        else if (data >= map->data && data < map->data + map->length)
            file_map_release(map, (size_t)(data - map->data), length);
    }
}

struct arena *desc_arena(struct model_desc *desc)
{
    return &((struct model_owner *)desc->owner)->arena;
}

enum status desc_map(struct model_desc *desc, const char *path, struct bytes *out, struct error *error)
{
    struct model_owner *owner = desc->owner;
    struct file_map map;
    enum status status = file_map(path, &map, error);
    if (status != STATUS_OK)
        return status;
    ARRAY_RESERVE(owner->maps, owner->maps_capacity, owner->maps_count + 1);
    owner->maps[owner->maps_count++] = map;
    *out = bytes_of(map.data, map.length);
    return model_folder_check_lfs(path, *out, error);
}

const char *desc_text(struct model_desc *desc, struct bytes text)
{
    char *copy = arena_alloc(desc_arena(desc), text.length + 1); /* zeroed */
    if (copy != NULL && text.length > 0)
        memcpy(copy, text.data, text.length);
    return copy;
}

enum status desc_no_memory(struct error *error)
{
    return error_set(error, STATUS_NO_MEMORY, "no memory for the model's description");
}

enum status desc_check_ranges(const struct desc_range *ranges, size_t count, struct error *error)
{
    for (const struct desc_range *range = ranges; range < ranges + count; range++) {
        if (range->value < range->min || range->value > range->max)
            return error_set(error, STATUS_LIMIT, "%s: %zu is outside the supported range (%zu to %zu)", range->name,
                             range->value, range->min, range->max);
    }
    return STATUS_OK;
}

/* The sizes that shoal runs. Bounds are generous against real models and keep every product of two of them, times a
 * type's size, far from overflow. */
static enum status check_ranges(const struct model_desc *desc, struct error *error)
{
    const struct desc_range ranges[] = {
        {"layers", desc->layers, 1, MODEL_LAYERS_MAX},
        {"hidden size", desc->hidden, 1, 65536},
        {"feed-forward size", desc->ffn, 1, MODEL_FFN_MAX},
        {"attention heads", desc->q_heads, 1, MODEL_HEADS_MAX},
        {"key-value heads", desc->kv_heads, 1, MODEL_HEADS_MAX},
        {"head size", desc->head_dim, 2, MODEL_HEAD_DIM_MAX},
        {"rotated part of the head", desc->rope_dim, 2, MODEL_HEAD_DIM_MAX},
        {"vocabulary", desc->vocab_size, 1, MODEL_VOCAB_MAX},
        {"context length", desc->context_tokens, 1, CONTEXT_MAX},
    };
    return desc_check_ranges(ranges, COUNT_OF(ranges), error);
}

static enum status check_yarn(const struct model_rope *rope, struct error *error)
{
    if (!(rope->beta_slow > 0 && rope->beta_fast >= rope->beta_slow && rope->beta_fast <= 1e6))
        return error_set(error, STATUS_INVALID, "yarn rope scaling: beta_fast %g and beta_slow %g", rope->beta_fast,
                         rope->beta_slow);
    const double factors[] = {rope->attention_factor, rope->magnitude_scale, rope->magnitude_scale_all};
    for (size_t i = 0; i < COUNT_OF(factors); i++) {
        if (!(factors[i] >= 0 && factors[i] <= 1e3))
            return error_set(error, STATUS_INVALID, "yarn rope scaling: an attention factor is %g", factors[i]);
    }
    return STATUS_OK;
}

static enum status check_rope(const struct model_rope *rope, struct error *error)
{
    if (!(rope->base >= 1 && rope->base <= 1e12))
        return error_set(error, STATUS_INVALID, "rope base %g is not between 1 and 1e12", rope->base);
    if (rope->scaling == MODEL_ROPE_NONE || rope->scaling == MODEL_ROPE_STILL)
        return STATUS_OK;
    if (rope->scaling == MODEL_ROPE_LONG) {
        if (!(rope->attention_factor > 0 && rope->attention_factor <= 1e3) || rope->original_context < 2)
            return error_set(error, STATUS_INVALID,
                             "longrope scaling: an attention factor of %g for an original context of %zu",
                             rope->attention_factor, rope->original_context);
        return STATUS_OK;
    }
    if (!(rope->factor >= 1 && rope->factor <= 1e6))
        return error_set(error, STATUS_INVALID, "rope scaling factor %g is not between 1 and 1e6", rope->factor);
    if (rope->scaling == MODEL_ROPE_LINEAR)
        return STATUS_OK;
    if (rope->scaling == MODEL_ROPE_LLAMA3 &&
        !(rope->low_freq_factor > 0 && rope->high_freq_factor > rope->low_freq_factor && rope->high_freq_factor <= 1e6))
        return error_set(error, STATUS_INVALID, "llama3 rope scaling: low_freq_factor %g and high_freq_factor %g",
                         rope->low_freq_factor, rope->high_freq_factor);
    if (rope->original_context < 1 || rope->original_context > CONTEXT_MAX)
        return error_set(error, STATUS_INVALID, "rope scaling: original_max_position_embeddings is %zu",
                         rope->original_context);
    return rope->scaling == MODEL_ROPE_YARN ? check_yarn(rope, error) : STATUS_OK;
}

enum status desc_check_ropes(const struct model_desc *desc, struct error *error)
{
    enum status status = check_rope(&desc->rope[MODEL_ROPE_GLOBAL], error);
    if (status == STATUS_OK && desc->rope[MODEL_ROPE_LOCAL].base != 0)
        status = check_rope(&desc->rope[MODEL_ROPE_LOCAL], error);
    return status;
}

enum status desc_check(struct model_desc *desc, struct error *error)
{
    enum status status = check_ranges(desc, error);
    if (status == STATUS_OK)
        status = desc_check_ropes(desc, error);
    if (status != STATUS_OK)
        return status;
    const struct model_rope *rope = &desc->rope[MODEL_ROPE_GLOBAL];
    if (rope->scaling == MODEL_ROPE_YARN) /* configurations often have the context from before */
        desc->context_tokens = MIN_OF(
            MAX_OF(desc->context_tokens, (size_t)(rope->factor * (double)rope->original_context)), (size_t)CONTEXT_MAX);
    if (desc->q_heads % desc->kv_heads != 0)
        return error_set(error, STATUS_INVALID, "%zu attention heads don't divide into %zu key-value heads",
                         desc->q_heads, desc->kv_heads);
    if (desc->head_dim % 2 != 0 || desc->rope_dim % 2 != 0 || desc->rope_dim > desc->head_dim)
        return error_set(error, STATUS_INVALID,
                         "head size %zu with %zu rotated: both must be even, and the second at most the first",
                         desc->head_dim, desc->rope_dim);
    if (!(desc->rms_epsilon > 0 && desc->rms_epsilon <= 0.1F))
        return error_set(error, STATUS_INVALID, "the norm's epsilon %g is not between 0 and 0.1",
                         (double)desc->rms_epsilon);
    if (!(desc->query_scale >= 0 && desc->query_scale <= 1e3F && desc->logit_cap >= 0 && desc->logit_cap <= 1e6F))
        return error_set(error, STATUS_INVALID, "queries scaled by %g and logits capped at %g",
                         (double)desc->query_scale, (double)desc->logit_cap);
    desc->layer = arena_alloc_array(desc_arena(desc), desc->layers + 1, sizeof *desc->layer);
    return desc->layer == NULL ? desc_no_memory(error) : STATUS_OK;
}

void desc_set_windows(struct model_desc *desc, size_t window, size_t first, size_t period)
{
    for (size_t l = first; l < desc->layers && window > 0; l++) {
        if (period == 0 || (l + 1) % period != 0)
            desc_set_window(desc, l, window);
    }
}

void desc_set_window(struct model_desc *desc, size_t layer, size_t window)
{
    const bool local = window > 0 && desc->rope[MODEL_ROPE_LOCAL].base != 0;
    desc->layer[layer].window = window;
    desc->layer[layer].rope = local ? MODEL_ROPE_LOCAL : MODEL_ROPE_GLOBAL;
}

void desc_set_recurrent(struct model_desc *desc, size_t period)
{
    for (size_t l = 0; l < desc->layers; l++)
        desc->layer[l].mixer = period == 0 || (l + 1) % period != 0 ? MODEL_RECURRENT : MODEL_ATTENTION;
}

void desc_set_still(struct model_desc *desc, size_t layer)
{
    desc->rope[MODEL_ROPE_LOCAL] = (struct model_rope){.base = 1, .scaling = MODEL_ROPE_STILL};
    desc->layer[layer].rope = MODEL_ROPE_LOCAL;
}

enum status desc_add_eos(struct model_desc *desc, uint64_t id, struct error *error)
{
    if (id >= MODEL_VOCAB_MAX)
        return error_set(error, STATUS_INVALID, "end-of-sequence id %llu is not a token", (unsigned long long)id);
    for (size_t i = 0; i < desc->eos_count; i++) {
        if (desc->eos_ids[i] == id)
            return STATUS_OK;
    }
    if (desc->eos_count == COUNT_OF(desc->eos_ids))
        return error_set(error, STATUS_LIMIT, "more than %zu end-of-sequence ids", COUNT_OF(desc->eos_ids));
    desc->eos_ids[desc->eos_count++] = (uint32_t)id;
    return STATUS_OK;
}

/* Ids between the tokenizer's and the configuration's vocabulary get a token each, of kind UNUSED. */
static enum status fill_vocab(struct model_desc *desc, struct error *error)
{
    struct vocab *vocab = desc->vocab;
    if (vocab->count >= desc->vocab_size)
        return STATUS_OK;
    struct vocab_token *tokens = arena_alloc_array(desc_arena(desc), desc->vocab_size, sizeof *tokens);
    if (tokens == NULL)
        return desc_no_memory(error);
    memcpy(tokens, vocab->tokens, vocab->count * sizeof *tokens);
    for (size_t i = vocab->count; i < desc->vocab_size; i++)
        tokens[i].kind = VOCAB_UNUSED;
    vocab->tokens = tokens;
    vocab->count = desc->vocab_size;
    return STATUS_OK;
}

/* A tokenizer may have tokens more than the embedding, added for pictures, say. The model has never seen them, and text
 * that spells one stays text. */
static void drop_unknown(struct vocab *vocab, size_t rows)
{
    size_t count = vocab->count;
    while (count > rows &&
           (vocab->tokens[count - 1].kind == VOCAB_CONTROL || vocab->tokens[count - 1].kind == VOCAB_USER_DEFINED ||
            vocab->tokens[count - 1].kind == VOCAB_UNUSED))
        count--;
    if (count == rows)
        vocab->count = count;
}

enum status desc_check_vocab(struct model_desc *desc, struct error *error)
{
    if (desc->vocab != NULL && desc->vocab_size == 0)
        desc->vocab_size = desc->vocab->count;
    if (desc->vocab_size > MODEL_VOCAB_MAX)
        return error_set(error, STATUS_LIMIT, "a vocabulary of %zu; %d is the limit", desc->vocab_size,
                         MODEL_VOCAB_MAX);
    if (desc->vocab != NULL && desc->vocab->count > desc->vocab_size)
        drop_unknown(desc->vocab, desc->vocab_size);
    if (desc->vocab != NULL && desc->vocab->count > desc->vocab_size)
        return error_set(error, STATUS_INVALID,
                         "the tokenizer has %zu ids, the embedding only %zu rows: tokenizer and weights don't match",
                         desc->vocab->count, desc->vocab_size);
    if (desc->bos_id >= 0 && (size_t)desc->bos_id >= desc->vocab_size)
        return error_set(error, STATUS_INVALID, "begin-of-sequence id %d is outside the vocabulary of %zu",
                         desc->bos_id, desc->vocab_size);
    for (size_t i = 0; i < desc->eos_count; i++) {
        if (desc->eos_ids[i] >= desc->vocab_size)
            return error_set(error, STATUS_INVALID, "end-of-sequence id %u is outside the vocabulary of %zu",
                             desc->eos_ids[i], desc->vocab_size);
    }
    enum status status = ends_add_named(desc, error);
    return desc->vocab == NULL || status != STATUS_OK ? status : fill_vocab(desc, error);
}

static void hash_real(struct buf *out, double value)
{
    uint64_t bits;
    memcpy(&bits, &value, sizeof bits);
    buf_append_u64le(out, bits);
}

static void hash_rope(struct buf *out, const struct model_rope *rope)
{
    buf_append_u64le(out, rope->scaling);
    buf_append_u64le(out, rope->original_context);
    hash_real(out, rope->base);
    hash_real(out, rope->factor);
    hash_real(out, rope->low_freq_factor);
    hash_real(out, rope->high_freq_factor);
    hash_real(out, rope->beta_fast);
    hash_real(out, rope->beta_slow);
    hash_real(out, rope->attention_factor);
    hash_real(out, rope->magnitude_scale);
    hash_real(out, rope->magnitude_scale_all);
    buf_append_u64le(out, rope->unrounded);
}

/* Four slices of up to 256 bytes: enough to tell two trainings apart, few enough pages to touch at start. */
static void hash_tensor(struct buf *out, const struct model_tensor *tensor)
{
    enum { SLICES = 4, SLICE_BYTES = 256 };
    buf_append_u64le(out, tensor->data != NULL);
    if (tensor->data == NULL)
        return;
    buf_append_u64le(out, tensor->type);
    buf_append_u64le(out, tensor->rows);
    buf_append_u64le(out, tensor->columns);
    if (!model_tensor_is_contiguous(tensor) || tensor->scales != NULL) {
        uint8_t *scratch = mem_alloc(model_row_bytes(tensor));
        for (size_t i = 0; i < SLICES; i++) {
            const struct model_tensor *part = model_stack_at(tensor, model_stack_count(tensor) * i / SLICES);
            buf_append(out, model_tensor_row(part, part->rows * i / SLICES, scratch),
                       MIN_OF(model_row_bytes(part), (size_t)SLICE_BYTES));
        }
        mem_free(scratch);
        if (tensor->scales != NULL)
            buf_append(out, tensor->scales->data, MIN_OF(tensor->scales->bytes, (size_t)SLICE_BYTES));
        return;
    }
    const size_t bytes = model_tensor_bytes(tensor);
    for (size_t i = 0; i < SLICES; i++) {
        size_t at = bytes / SLICES * i;
        buf_append(out, tensor->data + at, MIN_OF(bytes - at, (size_t)SLICE_BYTES));
    }
}

static void hash_features(struct buf *out, const struct model_desc *desc)
{
    const struct model_experts *experts = &desc->experts;
    const struct model_recurrent *recurrent = &desc->recurrent;
    const size_t sizes[] = {desc->predictors,
                            desc->values_normed,
                            desc->query_growth_tokens,
                            experts->count,
                            experts->used,
                            experts->sigmoid,
                            experts->normalised,
                            experts->groups,
                            experts->groups_used,
                            recurrent->key_heads,
                            recurrent->tiled,
                            desc->rope[MODEL_ROPE_GLOBAL].dim,
                            desc->rope[MODEL_ROPE_LOCAL].dim};
    const float reals[] = {desc->act_limit,      desc->act_alpha,   desc->query_growth,
                           desc->residual_scale, desc->logit_scale, experts->scale};
    for (size_t i = 0; i < COUNT_OF(sizes); i++)
        buf_append_u64le(out, sizes[i]);
    for (size_t i = 0; i < COUNT_OF(reals); i++)
        hash_real(out, (double)reals[i]);
    if (desc->rope_long_factors != NULL)
        buf_append(out, desc->rope_long_factors, model_rope_dim(desc, MODEL_ROPE_GLOBAL) / 2 * sizeof(float));
    for (size_t l = 0; l < desc->layers + desc->predictors; l++) { /* the other sizes are the tensors' shapes */
        buf_append_u64le(out, desc->layer[l].kv_back);
        hash_real(out, (double)desc->layer[l].output_scale);
        for (size_t role = l < desc->layers ? ROLE_PLAIN_COUNT : 0; role < ROLE_COUNT; role++) {
            if (desc->layer[l].tensor[role].data != NULL) {
                buf_append_u64le(out, role);
                hash_tensor(out, &desc->layer[l].tensor[role]);
            }
        }
    }
}

void desc_hash(struct model_desc *desc)
{
    struct buf buf;
    buf_init(&buf, (size_t)64 << 20);
    buf_append(&buf, desc->architecture, sizeof desc->architecture);
    const size_t sizes[] = {desc->layers,   desc->hidden,      desc->ffn,        desc->q_heads,
                            desc->kv_heads, desc->head_dim,    desc->vocab_size, desc->context_tokens,
                            desc->rope_dim, desc->rope_layout, desc->tied,       desc->norms_less_one,
                            desc->act};
    for (size_t i = 0; i < COUNT_OF(sizes); i++)
        buf_append_u64le(&buf, sizes[i]);
    const float reals[] = {desc->rms_epsilon, desc->embedding_scale, desc->query_scale, desc->logit_cap};
    for (size_t i = 0; i < COUNT_OF(reals); i++)
        hash_real(&buf, (double)reals[i]);
    for (size_t i = 0; i < MODEL_ROPES; i++)
        hash_rope(&buf, &desc->rope[i]);
    if (desc->rope_freq_factors != NULL)
        buf_append(&buf, desc->rope_freq_factors, model_rope_dim(desc, MODEL_ROPE_GLOBAL) / 2 * sizeof(float));
    hash_tensor(&buf, &desc->embedding);
    hash_tensor(&buf, &desc->output_norm);
    hash_tensor(&buf, &desc->output);
    for (size_t l = 0; desc->layer != NULL && l < desc->layers; l++) {
        buf_append_u64le(&buf, desc->layer[l].window);
        buf_append_u64le(&buf, desc->layer[l].rope);
        for (size_t role = 0; role < ROLE_PLAIN_COUNT; role++)
            hash_tensor(&buf, &desc->layer[l].tensor[role]);
    }
    if (desc->encoder) {
        buf_append_u64le(&buf, desc->first_position);
        buf_append_u64le(&buf, desc->pooling);
    }
    for (size_t i = 0; i < desc->encoder_tensors_count; i++)
        hash_tensor(&buf, &desc->encoder_tensors[i]);
    for (size_t i = 0; i < sentence_of(desc)->steps_count && desc->embedding.data != NULL; i++)
        hash_tensor(&buf, &desc->sentence->steps[i].weight);
    if (desc->layer != NULL && model_features(desc) != 0) /* so that models without any keep the hashes they had */
        hash_features(&buf, desc);
    CHECK(!buf.overflow);
    struct bytes part = buf_bytes(&buf);
    crypto_blake2b(desc->hash, bytes_of(NULL, 0), &part, 1);
    buf_free(&buf);
}

bool model_files_id(const struct model_desc *desc, uint8_t out[32])
{
    const struct model_owner *owner = desc->owner;
    struct buf buf;
    if (owner == NULL || owner->maps_count == 0)
        return false;
    buf_init(&buf, (size_t)1 << 20);
    for (size_t i = 0; i < owner->maps_count; i++) {
        const struct file_map *map = &owner->maps[i];
        const uint64_t numbers[] = {map->device, map->inode, map->length, map->modified_ns, map->changed_ns};
        for (size_t j = 0; j < COUNT_OF(numbers); j++)
            buf_append_u64le(&buf, numbers[j]);
    }
    CHECK(!buf.overflow);
    const struct bytes part = buf_bytes(&buf);
    crypto_blake2b(out, bytes_of(NULL, 0), &part, 1);
    buf_free(&buf);
    return true;
}

/* The length of `name` without a last part that names a number format: .Q4_1, -F16, _q4_k_m, .IQ2_XXS. */
static size_t without_format(const char *name, size_t length)
{
    static const char *const plain[] = {"f32", "f16", "bf16", "fp32", "fp16", "mxfp4"};
    for (size_t at = length; at-- > 1;) {
        if (strchr(".-_", name[at]) == NULL)
            continue;
        const char *part = name + at + 1;
        size_t part_length = length - at - 1;
        for (size_t i = 0; i < COUNT_OF(plain); i++) {
            if (part_length == strlen(plain[i]) && memcmp(part, plain[i], part_length) == 0)
                return at;
        }
        size_t q = part_length > 1 && part[0] == 'i' ? 1 : 0;
        if (part_length >= q + 4 && part[q] == 'q' && isdigit((unsigned char)part[q + 1]) && part[q + 2] == '_')
            return at;
        if (name[at] != '_') /* a format's own parts are joined by _ */
            break;
    }
    return length;
}

/* The length of `name` without the number of a part: -00001-of-00003. */
static size_t without_part(const char *name, size_t length)
{
    static const char form[] = "-00000-of-00000";
    const size_t at = length - MIN_OF(length, sizeof form - 1);
    for (size_t i = 0; i < sizeof form - 1; i++) {
        const char c = at + i < length ? name[at + i] : '\0';
        if (form[i] == '0' ? !isdigit((unsigned char)c) : c != form[i])
            return length;
    }
    return at;
}

/* Where the part of a path begins that ends at `end`. */
static size_t part_before(const char *path, size_t end)
{
    while (end > 0 && path[end - 1] != '/')
        end--;
    return end;
}

/* In the hub's cache a folder is called by its commit, and the model's name stands above it:
 * models--OWNER--NAME/snapshots/COMMIT. */
static void take_repo_name(const char *path, size_t *start, size_t *end)
{
    static const char above[] = "snapshots/", repo[] = "models--", pinned[] = "/resolve/";
    if (strncmp(path, "hf://", 5) == 0 && *start > sizeof pinned &&
        strncmp(path + *start - (sizeof pinned - 1), pinned, sizeof pinned - 1) == 0) {
        *end = *start - (sizeof pinned - 1);
        *start = part_before(path, *end);
        return;
    }
    if (*start == 5 && strncmp(path, "s3://", 5) == 0)
        *end = *start + strcspn(path + *start, "@/");
    if (*start < sizeof above || strncmp(path + *start - (sizeof above - 1), above, sizeof above - 1) != 0)
        return;
    const size_t repo_end = *start - sizeof above, repo_start = part_before(path, repo_end);
    if (strncmp(path + repo_start, repo, sizeof repo - 1) != 0)
        return;
    *end = *start = repo_end;
    while (path[*start - 1] != '-' || path[*start - 2] != '-')
        --*start;
}

/* A graph that is called model.onnx, or model_fp16.onnx, has the name of the model's folder. */
static void take_graph_name(const char *path, size_t *start, size_t *end)
{
    *end -= strlen(".onnx");
    while (*start > 1 && (strncmp(path + *start, "onnx/", 5) == 0 ||
                          (path[*end] == '.' && strncmp(path + *start, "model", 5) == 0))) {
        *end = *start - 1;
        *start = part_before(path, *end);
    }
}

void model_id_of_path(const char *path, char *out, size_t out_length)
{
    CHECK(out_length > 0);
    size_t end = strlen(path);
    while (end > 0 && path[end - 1] == '/')
        end--;
    size_t start = part_before(path, end);
    bool gguf = end - start > 5 && strncasecmp(path + end - 5, ".gguf", 5) == 0;
    if (onnx_is_graph(path))
        take_graph_name(path, &start, &end);
    if (!gguf)
        take_repo_name(path, &start, &end);
    size_t length = MIN_OF(end - start - (gguf ? 5 : 0), out_length - 1);
    for (size_t i = 0; i < length; i++) {
        unsigned char c = (unsigned char)path[start + i];
        bool plain = c < 0x80 && (isalnum(c) || strchr("._-", c) != NULL);
        out[i] = plain ? (char)tolower(c) : '-';
    }
    if (gguf)
        length = without_format(out, without_part(out, length));
    out[length] = '\0';
    if (length == 0 || strspn(out, ".-_") == length)
        snprintf(out, out_length, "model");
}
