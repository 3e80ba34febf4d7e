/* quantize: see quantize.h. The steps are in calibrate.c, search.c and export.c. */
#include "optimise/quantize.h"

#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "model/features.h"
#include "optimise/job.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/compute/weights.h"

/* Changes whenever the same input would be rounded otherwise, so that no run resumes from another version's work. */
static const char METHOD[] = "shoal quantize 1";

static bool is_same_file(const char *a, const char *b)
{
    struct stat first, second;
    return stat(a, &first) == 0 && stat(b, &second) == 0 && first.st_dev == second.st_dev &&
           first.st_ino == second.st_ino;
}

enum status quantize_check(const struct quantize_config *config, struct error *error)
{
    const struct model_desc *desc = config->desc;
    struct stat facts;
    if (desc->pooling != MODEL_POOLING_NONE) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "%s is an embedding model or a reranker; only models that generate text can be quantized",
                         desc->path);
    }
    for (enum model_type type = 0; type < MODEL_TYPE_COUNT; type++) {
        if ((model_types(desc) >> type & 1) != 0 && model_type_block(type) > 1) {
            return error_set(error, STATUS_UNSUPPORTED,
                             "%s is already quantized (%s), and rounding again would add to its errors: start from "
                             "the publisher's folder, or a GGUF in F16, BF16 or F32",
                             desc->path, model_type_name(type));
        }
    }
    const char *feature =
        model_feature_beyond(desc, MODEL_HAS_EXPERTS | MODEL_HAS_SCALES | MODEL_HAS_QUERY_GROWTH | MODEL_HAS_LONG_ROPE);
    if (feature != NULL) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "%s has %s, which shoal can't quantize: use a published GGUF, or make one with llama.cpp's "
                         "convert_hf_to_gguf.py and llama-quantize",
                         desc->path, feature);
    }
    if (is_same_file(desc->path, config->output)) {
        return error_set(error, STATUS_INVALID, "%s is the model itself: choose another name for the output",
                         config->output);
    }
    if (stat(config->output, &facts) == 0 && !S_ISREG(facts.st_mode)) {
        return error_set(error, STATUS_INVALID, "%s is not a regular file: name the output file, such as small.gguf",
                         config->output);
    }
    const struct group self = group_self();
    struct weights_slices slices;
    return weights_slices(desc, &self, &slices, error); /* whether the kernels can run it */
}

static enum status open_store(struct job *job, struct error *error)
{
    const struct corpus *corpus = job->config->calibration;
    uint8_t files[32] = {0}, key[CRYPTO_HASH_BYTES], mode[5] = {job->config->is_quick};
    (void)model_files_id(job->desc, files);
    store_u32le(mode + 1, job->mix.file_type);
    const struct bytes parts[] = {BYTES_LITERAL(METHOD),
                                  bytes_of(job->desc->hash, sizeof(job->desc->hash)),
                                  bytes_of(files, sizeof(files)),
                                  bytes_of(mode, sizeof(mode)),
                                  bytes_of(corpus->ids.data, corpus->ids.count * sizeof(uint32_t)),
                                  bytes_of(corpus->chunks, corpus->count * sizeof(struct corpus_chunk))};
    crypto_blake2b(key, (struct bytes){0}, parts, COUNT_OF(parts));
    return store_open(&job->store, job->config->output, bytes_of(key, sizeof(key)), error);
}

/* The store holds every rung and two streams. A mix's own size is known only later; it is the smallest for now. */
static enum status check_room(const struct job *job, uint64_t file_bytes, struct error *error)
{
    const struct quantize_config *config = job->config;
    uint64_t needed = file_bytes + 2 * config->calibration->ids.count * job->desc->hidden * sizeof(float);
    for (const struct mix_matrix *matrix = job->mix.matrices; matrix < job->mix.matrices + job->mix.count; matrix++) {
        for (size_t rung = 0; rung < matrix->rungs_count; rung++) {
            needed += matrix->rungs[rung].type != matrix->source.type ? matrix->rungs[rung].bytes : 0;
        }
    }
    const uint64_t room = store_room(&job->store);
    if (config->max_bytes != 0 && config->max_bytes < file_bytes) {
        return error_set(error, STATUS_LIMIT,
                         "--max-size is too small: with 4-bit weights the file has %llu bytes (%.1f MB)",
                         (unsigned long long)file_bytes, (double)file_bytes / 1e6);
    }
    if (room < needed) {
        return error_set(error, STATUS_IO,
                         "not enough disk space for %s: it needs %.1f MB while it is made, and %.1f MB are free",
                         config->output, (double)needed / 1e6, (double)room / 1e6);
    }
    return STATUS_OK;
}

/* The figures are those of the file itself, read as any user of it would. */
static enum status finish(struct job *job, const char *path, struct quantize_result *out, struct error *error)
{
    struct model_desc *written = NULL;
    enum status status = export_write(job, path, error);
    if (status == STATUS_OK && (status = model_open(path, NULL, &written, error)) == STATUS_OK) {
        status = search_measure(job, written, job->config->progress, out, error);
        model_close(written);
    }
    out->bytes = export_bytes(job);
    for (const struct mix_matrix *matrix = job->mix.matrices; matrix < job->mix.matrices + job->mix.count; matrix++) {
        out->matrices[mix_type(matrix)]++;
        out->weights += mix_rows(matrix) * matrix->source.columns;
    }
    return status == STATUS_OK ? file_rename(path, job->config->output, error) : status;
}

static enum status run_steps(struct job *job, struct quantize_result *out, struct error *error)
{
    const struct quantize_config *config = job->config;
    char *path = file_join(job->store.folder, "model.gguf");
    enum status status = export_prepare(job, path, error);
    const uint64_t file_bytes = export_bytes(job), other_bytes = file_bytes - mix_bytes(&job->mix);
    if (status == STATUS_OK) {
        status = check_room(job, file_bytes, error);
    }
    const bool has_begun = status == STATUS_OK;
    if (status == STATUS_OK) {
        status = calibrate_run(job, error);
    }
    if (status == STATUS_OK && config->preset == NULL) {
        status = search_run(job, config->max_bytes != 0 ? config->max_bytes - other_bytes : UINT64_MAX, error);
    }
    if (status == STATUS_OK) {
        status = finish(job, path, out, error);
    }
    (void)unlink(path);
    mem_free(path);
    /* Work is worth keeping unless the model itself is at fault. */
    const bool is_kept = status != STATUS_OK && status != STATUS_CORRUPT && (has_begun || job->store.is_resumed);
    if (is_kept) {
        const struct error cause = *error;
        error_set(error, status, "%s; finished work is kept in %s for the next run", cause.text, job->store.folder);
    }
    store_close(&job->store, is_kept);
    return status;
}

enum status quantize_run(const struct quantize_config *config, struct quantize_result *out, struct error *error)
{
    enum status status = quantize_check(config, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct job job = {.config = config, .desc = config->desc};
    mix_init(&job.mix, config->desc, config->preset);
    gguf_list_init(&job.values);
    if ((status = cpu_backend(NULL, &job.cores.backend, error)) == STATUS_OK &&
        (status = pool_open(config->threads, 0, &job.cores.pool, error)) == STATUS_OK &&
        (status = open_store(&job, error)) == STATUS_OK) {
        *out = (struct quantize_result){.is_resumed = job.store.is_resumed};
        status = run_steps(&job, out, error);
    }
    store_close(&job.store, false);
    pool_close(job.cores.pool);
    gguf_list_free(&job.values);
    mix_free(&job.mix);
    mem_free(job.rope_factors);
    mem_free(job.held_out_stream);
    return status;
}
