/* export: writes the model as a GGUF: vectors in F32, and each matrix on its chosen rung.
 *
 * A folder's norms may be stored less 1 and its heads in halves; the file gets them as its family's readers expect. */
#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "model/formats/gguf_describe.h"
#include "model/roles.h"
#include "model/vocabulary/pretokenizers.h"
#include "optimise/job.h"
#include "optimise/rounding.h"
#include "text/tokenizer/regex.h"
#include "worker/engine/compute/rope.h"

/* Text that all known pre-tokenizers cut differently. */
static const char SAMPLE[] =
    "It's 1234567 o'clock, WE'LL see camelCase and HTTPServer: a+b=c; x/y\n\n  indented\t\tTabs  \r\n"
    "price  42.50$ (ok)!!\n/path/to_file `code` naïve Ünï हिन्दी 你好，世界。 ひらがな 한국어 😀…   end";

/* ---- the file ---- */

/* A tensor of the file, in the file's order. */
struct item {
    char name[48];
    const struct mix_matrix *matrix; /* NULL: a vector */
    struct model_tensor vector;
    const struct model_role_row *role; /* NULL: it is stored as it is */
};

static struct item factors_item(const char *name, const float *factors, const struct model_desc *desc)
{
    struct item item = {
        .vector = {.data = (const uint8_t *)factors, .type = MODEL_F32, .rows = 1, .columns = desc->rope_dim / 2}};
    (void)snprintf(item.name, sizeof(item.name), "%s", name);
    return item;
}

/* The rotation's factors come first, so that a file which has only them can be opened. mem_free. */
static struct item *list_items(const struct job *job, size_t *count)
{
    const struct model_desc *desc = job->desc;
    struct item *items = mem_new_array(struct item, desc->layers * ROLE_COUNT + 5), *item = items;
    const struct mix_matrix *matrix = job->mix.matrices;
    if (desc->rope_long_factors != NULL) {
        *item++ = factors_item("rope_factors_long.weight", desc->rope_long_factors, desc);
        *item++ = factors_item("rope_factors_short.weight", job->rope_factors, desc);
    } else if (job->rope_factors != NULL) {
        *item++ = factors_item("rope_freqs.weight", job->rope_factors, desc);
    }
    if (!desc->tied) {
        (item++)->matrix = matrix++;
    }
    for (size_t layer = 0; layer < desc->layers; layer++) {
        for (enum model_role role = 0; role < ROLE_COUNT; role++) {
            if (desc->layer[layer].tensor[role].data != NULL && !(role == ROLE_GATE && matrix->has_gate)) {
                *item = (struct item){.vector = desc->layer[layer].tensor[role], .role = model_role(role)};
                item->matrix = item->role->rows != DIM_ONE ? matrix++ : NULL;
                (void)snprintf(item->name, sizeof(item->name), "blk.%zu.%s", layer, item->role->gguf);
                item++;
            }
        }
    }
    *item++ = (struct item){"output_norm.weight", .vector = desc->output_norm, .role = model_role(ROLE_ATTN_NORM)};
    (item++)->matrix = matrix;
    *count = (size_t)(item - items);
    return items;
}

/* Returns the size of the whole file. */
static uint64_t make_head(const struct job *job, const struct item *items, size_t count, struct buf *head)
{
    struct gguf_list values, tensors;
    gguf_list_init(&values);
    gguf_list_init(&tensors);
    buf_append_bytes(&values.bytes, buf_bytes(&job->values.bytes));
    values.count = job->values.count;
    gguf_put_u32(&values, "general", "quantization_version", 2);
    gguf_put_u32(&values, "general", "file_type", mix_file_type(&job->mix));
    for (const struct item *item = items; item < items + count; item++) {
        const struct mix_matrix *matrix = item->matrix;
        if (matrix != NULL) {
            gguf_put_tensor(&tensors, matrix->name, mix_type(matrix), matrix->source.count, matrix->source.rows,
                            matrix->source.columns);
        } else {
            gguf_put_tensor(&tensors, item->name, MODEL_F32, 0, 1, item->vector.columns);
        }
    }
    buf_init(head, GGUF_WRITE_HEAD_MAX);
    gguf_write_head(&values, &tensors, head);
    const uint64_t bytes = head->length + tensors.weights_bytes;
    gguf_list_free(&values);
    gguf_list_free(&tensors);
    return bytes;
}

uint64_t export_bytes(const struct job *job)
{
    size_t count = 0;
    struct item *items = list_items(job, &count);
    struct buf head;
    const uint64_t bytes = make_head(job, items, count, &head);
    buf_free(&head);
    mem_free(items);
    return bytes;
}

/* Writes the rows and the padding. Errors stay in the stream. */
static void write_rows(const struct job *job, const struct item *item, const struct model_tensor *tensor, FILE *file)
{
    const size_t count = model_stack_count(tensor) * tensor->rows, row_bytes = model_row_bytes(tensor);
    uint8_t *scratch = mem_alloc(row_bytes);
    static const uint8_t zeros[GGUF_WRITE_ALIGNMENT];
    const struct model_desc *desc = job->desc;
    const bool to_pairs =
        item->role != NULL && item->role->rotated && desc->rope_layout != gguf_family(desc)->gguf_rows;
    for (size_t row = 0; row < count; row++) {
        const size_t in_head = row % desc->head_dim;
        const size_t source = to_pairs && in_head < desc->rope_dim
                                  ? row - in_head + in_head / 2 + in_head % 2 * (desc->rope_dim / 2)
                                  : row;
        (void)fwrite(model_tensor_row(model_stack_at(tensor, source / tensor->rows), source % tensor->rows, scratch), 1,
                     row_bytes, file);
    }
    mem_free(scratch);
    (void)fwrite(zeros, 1, gguf_padded(count * row_bytes) - count * row_bytes, file);
}

static enum status write_item(const struct job *job, const struct item *item, FILE *file, struct error *error)
{
    if (item->matrix == NULL) {
        float *values = mem_new_array(float, item->vector.columns);
        rounding_read_row(&item->vector, 0, values);
        for (size_t i = 0;
             item->role != NULL && item->role->norm && job->desc->norms_less_one && i < item->vector.columns; i++) {
            values[i] += 1;
        }
        const struct model_tensor column = {
            .data = (const uint8_t *)values, .type = MODEL_F32, .rows = item->vector.columns, .columns = 1};
        write_rows(job, item, &column, file);
        mem_free(values);
        return STATUS_OK;
    }
    struct model_tensor tensor;
    struct file_map map;
    const enum status status = calibrate_tensor(job, item->matrix, item->matrix->chosen, &tensor, &map, error);
    if (status == STATUS_OK) {
        write_rows(job, item, &tensor, file);
        file_unmap(&map);
        model_release(job->desc, NULL, 0);
    }
    return status;
}

/* Without weights, the file has holes in their place. */
static enum status write_file(const struct job *job, const char *path, bool has_weights, struct error *error)
{
    FILE *file = fopen(path, "wbe");
    if (file == NULL) {
        return error_set_errno(error, STATUS_IO, errno, "cannot create %s", path);
    }
    size_t count = 0;
    struct item *items = list_items(job, &count);
    struct buf head;
    const uint64_t bytes = make_head(job, items, count, &head);
    (void)fwrite(head.data, 1, head.length, file);
    buf_free(&head);
    const size_t written =
        has_weights ? count : (size_t)(job->rope_factors != NULL) + (job->desc->rope_long_factors != NULL);
    enum status status = STATUS_OK;
    for (size_t i = 0; status == STATUS_OK && !ferror(file) && i < written; i++) {
        progress_tell(has_weights ? job->config->progress : NULL, "writing tensor", i, count);
        status = write_item(job, &items[i], file, error);
    }
    if (status == STATUS_OK &&
        (ferror(file) || fflush(file) != 0 || ftruncate(fileno(file), (off_t)bytes) != 0 || fsync(fileno(file)) != 0)) {
        status = error_set_errno(error, STATUS_IO, errno, "cannot write %s", job->config->output);
    }
    (void)fclose(file);
    mem_free(items);
    return status;
}

enum status export_write(const struct job *job, const char *path, struct error *error)
{
    return write_file(job, path, true, error);
}

/* ---- what a folder has and a GGUF only names ---- */

/* Marks where the rules cut the sample, each of them within the pieces that those before it left. */
static bool cut_sample(const struct bytes *rules, size_t count, bool cuts[sizeof(SAMPLE)])
{
    struct regex_scratch *scratch = regex_scratch_new();
    bool is_valid = true;
    memset(cuts, 0, sizeof(SAMPLE));
    cuts[0] = cuts[sizeof(SAMPLE) - 1] = true;
    for (size_t i = 0; is_valid && i < count; i++) {
        struct regex *regex = NULL;
        is_valid = regex_compile_plain(rules[i], &regex, NULL) == STATUS_OK;
        for (size_t first = 0, last = 1; is_valid && last < sizeof(SAMPLE); last++) {
            const struct bytes piece = bytes_of(SAMPLE + first, last - first);
            for (size_t at = 0, begin = 0, end = 0;
                 cuts[last] && at < piece.length &&
                 regex_find(regex, scratch, piece, at, &begin, &end, NULL) == STATUS_OK && end > at;
                 at = end) {
                cuts[first + begin] = cuts[first + end] = true;
            }
            first = cuts[last] ? last : first;
        }
        regex_free(regex);
    }
    regex_scratch_free(scratch);
    return is_valid;
}

/* Folders spell the same rules in many ways, so they are told by what they do. NULL: none of the known ones does the same. */
static const char *name_pretokenizer(const struct vocab_tokenizer *tokenizer)
{
    bool own[sizeof(SAMPLE)], other[sizeof(SAMPLE)];
    const struct pretokenizer *known = NULL;
    const bool is_valid = cut_sample(tokenizer->regexes, tokenizer->regexes_count, own);
    for (size_t i = 0; is_valid && (known = pretokenizer_at(i)) != NULL; i++) {
        struct bytes rules[COUNT_OF(known->regexes)];
        size_t count = 0;
        for (; count < COUNT_OF(rules) && known->regexes[count] != NULL; count++) {
            rules[count] = bytes_of_text(known->regexes[count]);
        }
        if (known->ignore_merges == tokenizer->ignore_merges && cut_sample(rules, count, other) &&
            memcmp(own, other, sizeof(own)) == 0) {
            return known->name;
        }
    }
    return NULL;
}

/* Llama 3's scaling, as divisors of the plain frequencies. NULL: the model has none. */
static float *make_rope_factors(const struct model_desc *desc)
{
    const size_t count = desc->rope_dim / 2;
    if (desc->rope[MODEL_ROPE_GLOBAL].scaling != MODEL_ROPE_LLAMA3) {
        return desc->rope_freq_factors != NULL ? mem_dup(desc->rope_freq_factors, count * sizeof(float)) : NULL;
    }
    struct model_desc plain = *desc;
    double scaled[BACKEND_HEAD_DIM_MAX], unscaled[BACKEND_HEAD_DIM_MAX];
    float *factors = mem_new_array(float, count);
    plain.rope[MODEL_ROPE_GLOBAL].scaling = MODEL_ROPE_NONE;
    rope_frequencies(desc, MODEL_ROPE_GLOBAL, scaled);
    rope_frequencies(&plain, MODEL_ROPE_GLOBAL, unscaled);
    for (size_t i = 0; i < count; i++) {
        factors[i] = (float)(unscaled[i] / scaled[i]);
    }
    return factors;
}

/* ---- reading it back ---- */

static bool is_close(double a, double b)
{
    return fabs(a - b) <= 1e-6 * fabs(a);
}

static bool layers_agree(const struct model_desc *a, const struct model_desc *b, size_t layer)
{
    const unsigned ropes[] = {a->layer[layer].rope, b->layer[layer].rope};
    double frequencies[2][BACKEND_HEAD_DIM_MAX];
    rope_frequencies(a, ropes[0], frequencies[0]);
    rope_frequencies(b, ropes[1], frequencies[1]);
    bool agree = a->layer[layer].window == b->layer[layer].window &&
                 is_close(rope_magnitude(&a->rope[ropes[0]]), rope_magnitude(&b->rope[ropes[1]]));
    for (size_t i = 0; i < a->rope_dim / 2; i++) {
        agree &= is_close(frequencies[0][i], frequencies[1][i]);
    }
    return agree;
}

static double query_scale_of(const struct model_desc *desc)
{
    return desc->query_scale != 0 ? desc->query_scale : 1 / sqrt((double)desc->head_dim);
}

static bool encode_samples(const struct model_desc *desc, struct ids *out)
{
    struct tokenizer *tokenizer = NULL;
    struct error ignored;
    ids_init(out, CORPUS_TOKENS_MAX);
    if (tokenizer_new(desc, &tokenizer, &ignored) != STATUS_OK) {
        return false;
    }
    const bool is_done = tokenizer_encode_prompt(tokenizer, BYTES_LITERAL(SAMPLE), out, &ignored) == STATUS_OK &&
                         tokenizer_encode_prompt(tokenizer, corpus_calibration(), out, &ignored) == STATUS_OK;
    tokenizer_free(tokenizer);
    return is_done;
}

/* What the written model does otherwise than the original; NULL: nothing. */
static const char *find_difference(const struct model_desc *original, const struct model_desc *written)
{
    for (size_t layer = 0; layer < original->layers; layer++) {
        if (!layers_agree(original, written, layer)) {
            return "rotary embedding or attention windows";
        }
    }
    if (original->act != written->act || !is_close(original->embedding_scale, written->embedding_scale) ||
        !is_close(query_scale_of(original), query_scale_of(written)) ||
        !is_close(original->residual_scale, written->residual_scale) ||
        !is_close(original->logit_scale, written->logit_scale) ||
        !is_close(original->query_growth, written->query_growth) ||
        original->query_growth_tokens != written->query_growth_tokens) {
        return "activation function or scales";
    }
    if (original->experts.used != written->experts.used ||
        original->experts.normalised != written->experts.normalised) {
        return "choice of experts";
    }
    struct ids ids[2];
    const bool has_first = encode_samples(original, &ids[0]), has_second = encode_samples(written, &ids[1]);
    const bool agree = has_first && has_second &&
                       bytes_equal(bytes_of(ids[0].data, ids[0].count * sizeof(uint32_t)),
                                   bytes_of(ids[1].data, ids[1].count * sizeof(uint32_t)));
    ids_free(&ids[0]);
    ids_free(&ids[1]);
    return agree ? NULL : "tokenizer";
}

enum status export_prepare(struct job *job, const char *path, struct error *error)
{
    const struct model_desc *desc = job->desc;
    const bool is_folder = file_is_dir(desc->path),
               needs_name = is_folder && desc->tokenizer.model == VOCAB_MODEL_BPE_BYTES;
    const char *pretokenizer = needs_name ? name_pretokenizer(&desc->tokenizer) : "";
    const char *difference = pretokenizer == NULL ? "pre-tokenizer" : NULL;
    struct model_desc *written = NULL;
    enum status status = STATUS_OK;
    CHECK(desc->rope_dim <= BACKEND_HEAD_DIM_MAX);
    job->rope_factors = make_rope_factors(desc);
    if (!is_folder) {
        status = gguf_copy_values(desc->path, &job->values, error);
    } else if (difference == NULL) {
        gguf_describe(desc, pretokenizer, &job->values);
    }
    if (status == STATUS_OK && difference == NULL && (status = write_file(job, path, false, error)) == STATUS_OK &&
        (status = model_open(path, NULL, &written, error)) == STATUS_OK) {
        difference = find_difference(desc, written);
        model_close(written);
    }
    if (difference != NULL) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "a GGUF file cannot describe the %s of %s, so it would compute something else", difference,
                         desc->path);
    }
    return status;
}
