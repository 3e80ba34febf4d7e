/* calibrate: takes the calibration text through the original, a layer at a time, and rounds each layer's matrices by the
 * inputs that they saw. After each layer the residual stream is stored, and a later run goes on from there. */
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "optimise/job.h"
#include "optimise/rounding.h"

/* In the order of the decoder's tap. */
enum { INPUT_ATTENTION, INPUT_HEADS, INPUT_FFN, INPUT_GATED, INPUTS };

static const unsigned INPUT_OF[ROLE_COUNT] = {
    [ROLE_Q] = INPUT_ATTENTION, [ROLE_K] = INPUT_ATTENTION, [ROLE_V] = INPUT_ATTENTION, [ROLE_O] = INPUT_HEADS,
    [ROLE_GATE] = INPUT_FFN,    [ROLE_UP] = INPUT_FFN,      [ROLE_DOWN] = INPUT_GATED};

static const float DAMPING = 0.1F;
/* A tied output is also the embedding, where errors that cancel in the logits do not. */
static const float DAMPING_TIED = 1;

static const char STREAM[] = "stream";

/* ---- rounded matrices in the store: the weights, then their loss ---- */

static size_t weights_bytes_of(const struct mix_matrix *matrix, size_t rung)
{
    return gguf_tensor_bytes(matrix->rungs[rung].type, mix_rows(matrix), matrix->source.columns);
}

static const char *entry_name(const struct mix_matrix *matrix, size_t rung, char out[64])
{
    (void)snprintf(out, 64, "%s.%s", matrix->name, model_type_name(matrix->rungs[rung].type));
    return out;
}

enum status calibrate_tensor(const struct job *job, const struct mix_matrix *matrix, size_t rung,
                             struct model_tensor *out, struct file_map *map, struct error *error)
{
    char name[64];
    *out = matrix->source;
    *map = (struct file_map){0};
    if (matrix->rungs[rung].type == out->type) {
        return STATUS_OK;
    }
    if (!store_map(&job->store, entry_name(matrix, rung, name), weights_bytes_of(matrix, rung) + sizeof(double), map)) {
        return error_set(error, STATUS_NOT_FOUND, "%s is missing from %s", name, job->store.folder);
    }
    *out = (struct model_tensor){.data = map->data,
                                 .type = matrix->rungs[rung].type,
                                 .rows = mix_rows(matrix),
                                 .columns = matrix->source.columns};
    return STATUS_OK;
}

/* Whether the store has all rungs of the layer's matrices. Takes their losses from there. */
static bool recall_layer(struct job *job, size_t layer)
{
    for (struct mix_matrix *matrix = job->mix.matrices; matrix < job->mix.matrices + job->mix.count; matrix++) {
        for (size_t rung = 0; matrix->layer == layer && rung < matrix->rungs_count; rung++) {
            struct model_tensor tensor;
            struct file_map map;
            if (calibrate_tensor(job, matrix, rung, &tensor, &map, NULL) != STATUS_OK) {
                return false;
            }
            if (map.data != NULL) {
                memcpy(&matrix->rungs[rung].loss, map.data + map.length - sizeof(double), sizeof(double));
            }
            file_unmap(&map);
        }
    }
    return true;
}

static enum status round_rung(const struct job *job, struct mix_matrix *matrix, size_t rung,
                              const struct hessian *hessian, struct error *error)
{
    const size_t bytes = weights_bytes_of(matrix, rung);
    struct mix_rung *own = &matrix->rungs[rung];
    uint8_t *entry = mem_try_alloc(bytes + sizeof(double));
    char name[64];
    if (entry == NULL) {
        return error_set(error, STATUS_NO_MEMORY, "%s: there is not enough memory for it", matrix->name);
    }
    enum status status = rounding_run(&job->cores, &matrix->source, own->type, hessian, entry, &own->loss, error);
    if (status == STATUS_OK) {
        memcpy(entry + bytes, &own->loss, sizeof(double));
        status = store_put(&job->store, entry_name(matrix, rung, name), bytes_of(entry, bytes + sizeof(double)), error);
    } else {
        error_prefix(error, "%s", matrix->name);
    }
    mem_free(entry);
    return status;
}

/* A Hessian that is zeroed stands for none. Those outside the layers have only the first. */
static enum status round_layer(struct job *job, size_t layer, const struct hessian hessians[INPUTS],
                               struct error *error)
{
    enum status status = STATUS_OK;
    for (struct mix_matrix *matrix = job->mix.matrices; matrix < job->mix.matrices + job->mix.count; matrix++) {
        const struct hessian *hessian = &hessians[matrix->role < ROLE_COUNT ? INPUT_OF[matrix->role] : 0];
        for (size_t rung = 0; status == STATUS_OK && matrix->layer == layer && rung < matrix->rungs_count; rung++) {
            if (matrix->rungs[rung].type != matrix->source.type) {
                status = round_rung(job, matrix, rung, hessian->matrix != NULL ? hessian : NULL, error);
            }
        }
    }
    model_release(job->desc, NULL, 0);
    return status;
}

/* ---- a layer's inputs ---- */

struct inputs {
    float *x[INPUTS]; /* [CORPUS_CONTEXT][its width], of the chunk that runs */
    size_t seen;
};

static void keep_input(void *context, const float *x, size_t tokens, size_t columns)
{
    struct inputs *inputs = context;
    CHECK(tokens <= CORPUS_CONTEXT);
    memcpy(inputs->x[inputs->seen++ % INPUTS], x, tokens * columns * sizeof(float));
}

/* What is added to the residual stream is normalised before anything reads it, so an error counts relative to the stream's
 * size. Without this, the few tokens with huge activations would decide everything. */
static void weigh_tokens(const float *stream, size_t tokens, size_t hidden, float *weights)
{
    for (size_t token = 0; token < tokens; token++) {
        float squares = 1e-6F;
        for (size_t i = 0; i < hidden; i++) {
            squares += stream[token * hidden + i] * stream[token * hidden + i];
        }
        weights[token] = 1 / squares;
    }
}

/* Runs the layer, and sums its inputs into the Hessians. */
static enum status observe_layer(const struct job *job, size_t layer, float *stream, struct hessian hessians[INPUTS],
                                 struct error *error)
{
    const struct model_desc *desc = job->desc;
    const struct corpus *corpus = job->config->calibration;
    const size_t widths[INPUTS] = {desc->hidden, desc->q_heads * desc->head_dim, desc->hidden, desc->ffn};
    struct inputs inputs = {0};
    const struct forward_config config = {.desc = desc,
                                          .corpus = corpus,
                                          .kv_type = DECODER_KV_F32,
                                          .threads = job->config->threads,
                                          .stream = stream,
                                          .layer = layer,
                                          .tap = {keep_input, &inputs}};
    struct forward *forward = NULL;
    enum status status = forward_open(&config, &forward, error);
    for (size_t i = 0; i < INPUTS; i++) {
        inputs.x[i] = mem_new_array(float, CORPUS_CONTEXT *widths[i]);
        if (status == STATUS_OK && widths[i] % BACKEND_BLOCK == 0) {
            status = hessian_init(&hessians[i], widths[i], error);
        }
    }
    for (const struct corpus_chunk *chunk = corpus->chunks;
         status == STATUS_OK && chunk < corpus->chunks + corpus->count; chunk++) {
        float weights[CORPUS_CONTEXT];
        status = forward_run(forward, chunk, 0, chunk->count, NULL, error);
        weigh_tokens(stream + chunk->at * desc->hidden, chunk->count, desc->hidden, weights);
        for (size_t i = 0; i < INPUTS; i++) {
            if (hessians[i].matrix != NULL) {
                hessian_add(&hessians[i], &job->cores, inputs.x[i], chunk->count,
                            i == INPUT_HEADS || i == INPUT_GATED ? weights : NULL);
            }
        }
    }
    for (size_t i = 0; i < INPUTS; i++) {
        mem_free(inputs.x[i]);
    }
    forward_close(forward);
    return status;
}

/* The output matrix reads the last layer's stream, normalised. */
static enum status observe_output(const struct job *job, float *stream, struct hessian *hessian, struct error *error)
{
    const struct model_desc *desc = job->desc;
    const struct corpus *corpus = job->config->calibration;
    const enum status status = hessian_init(hessian, desc->hidden, error);
    float *norm = mem_new_array(float, desc->hidden);
    rounding_read_row(&desc->output_norm, 0, norm);
    for (size_t i = 0; i < desc->hidden; i++) {
        norm[i] += (float)desc->norms_less_one;
    }
    for (float *row = stream; row < stream + corpus->ids.count * desc->hidden; row += desc->hidden) {
        job->cores.backend->norm(row, norm, desc->rms_epsilon, desc->hidden, row);
    }
    for (size_t i = 0; status == STATUS_OK && i < corpus->count; i++) {
        hessian_add(hessian, &job->cores, stream + corpus->chunks[i].at * desc->hidden, corpus->chunks[i].count, NULL);
    }
    mem_free(norm);
    return status;
}

/* `layer` counts as in struct mix_matrix. Without a stream, nothing is observed. */
static enum status do_layer(struct job *job, size_t layer, float *stream, struct error *error)
{
    const struct model_desc *desc = job->desc;
    const bool is_output = layer == desc->layers + 1;
    struct hessian hessians[INPUTS] = {0};
    enum status status = STATUS_OK;
    if (stream != NULL && layer < desc->layers) {
        status = observe_layer(job, layer, stream, hessians, error);
    } else if (stream != NULL && is_output && desc->hidden % BACKEND_BLOCK == 0) {
        status = observe_output(job, stream, hessians, error);
    }
    for (size_t i = 0; status == STATUS_OK && i < INPUTS; i++) {
        if (hessians[i].matrix != NULL &&
            (status = hessian_factor(&hessians[i], &job->cores, is_output && desc->tied ? DAMPING_TIED : DAMPING,
                                     error)) != STATUS_OK) {
            error_prefix(error, "%s is damaged at layer %zu", desc->path, MIN_OF(layer, desc->layers - 1));
        }
    }
    if (status == STATUS_OK) {
        status = round_layer(job, layer, hessians, error);
    }
    for (size_t i = 0; i < INPUTS; i++) {
        hessian_free(&hessians[i]);
    }
    return status;
}

/* ---- all layers ---- */

/* Q8_0 and floats are rounded to the nearest value, so they need no text. The decoder doesn't show
 * experts' inputs. */
static bool needs_text(const struct job *job)
{
    bool needs = false;
    for (size_t i = 0; i < job->mix.count; i++) {
        const enum model_type lowest = job->mix.matrices[i].rungs[0].type;
        needs |= backend_type_is_integer(lowest) && lowest != MODEL_Q8_0;
    }
    return needs && !job->config->is_quick && job->desc->experts.count == 0;
}

/* The entry is the stream, then the number of the layer whose input it is. Returns that layer; 0: there is none to use. */
static size_t recall_stream(const struct job *job, size_t finished, float *stream, size_t bytes)
{
    struct file_map map;
    uint64_t layer = 0;
    if (store_map(&job->store, STREAM, bytes + sizeof(layer), &map)) {
        layer = load_u64le(map.data + bytes);
        memcpy(stream, map.data, bytes);
        file_unmap(&map);
    }
    return layer <= finished ? layer : 0;
}

enum status calibrate_run(struct job *job, struct error *error)
{
    const size_t layers = job->desc->layers, end = layers + 2;
    const size_t bytes = job->config->calibration->ids.count * job->desc->hidden * sizeof(float);
    size_t layer = 0;
    while (layer < end && recall_layer(job, layer)) {
        layer++;
    }
    float *stream = NULL;
    if (layer < end && needs_text(job)) {
        if ((stream = mem_try_alloc(bytes + sizeof(uint64_t))) == NULL) {
            return error_set(error, STATUS_NO_MEMORY, "not enough memory for the calibration text's activations");
        }
        layer = recall_stream(job, layer, stream, bytes);
    }
    enum status status = STATUS_OK;
    for (; status == STATUS_OK && layer < end; layer++) {
        progress_tell(job->config->progress, "quantizing layer", MIN_OF(layer, layers - 1), layers);
        status = do_layer(job, layer, stream, error);
        if (status == STATUS_OK && stream != NULL && layer < layers) {
            store_u64le((uint8_t *)stream + bytes, layer + 1);
            status = store_put(&job->store, STREAM, bytes_of(stream, bytes + sizeof(uint64_t)), error);
        }
    }
    mem_free(stream);
    return status;
}
