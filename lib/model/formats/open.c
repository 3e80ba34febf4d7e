/* open: the one door: a path to a description, whatever lies there. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "base/file.h"
#include "model/desc.h"
#include "model/formats/adapter.h"
#include "model/formats/config.h"
#include "model/gguf.h"
#include "model/onnx.h"
#include "model/owner.h"
#include "model/sample.h"

static enum status load(const char *path, const struct model_options *options, struct model_desc *desc,
                        struct error *error)
{
    const bool is_graph = onnx_is_graph(path) && !file_is_dir(path);
    if (is_graph && !options->takes_onnx && !options->vocab_only)
        return error_set(error, STATUS_UNSUPPORTED, "it is an ONNX graph: serve it with --engine onnx");
    if (is_graph)
        return hf_load_onnx(path, options->is_legacy, desc, error);
    if (options->takes_onnx)
        return error_set(error, STATUS_INVALID, "--engine onnx needs a .onnx file");
    if (file_is_dir(path))
        return hf_load(path, options, desc, error);
    struct bytes file;
    enum status status = desc_map(desc, path, &file, error);
    return status == STATUS_OK ? gguf_load(file, options, desc, error) : status;
}

/* Tokens that don't see what follows them have a vector of the whole text only at its end. */
static enum status check_pooling(const struct model_desc *desc, const struct model_options *options,
                                 struct error *error)
{
    if (options->vocab_only || desc->encoder || desc->pooling == MODEL_POOLING_NONE ||
        desc->pooling == MODEL_POOLING_LAST)
        return STATUS_OK;
    return error_set(error, STATUS_UNSUPPORTED,
                     "the embedding model pools all tokens of a decoder; shoal only supports last-token pooling there");
}

enum status model_head_bytes(struct bytes begin, uint64_t *bytes, struct error *error)
{
    struct arena arena;
    struct gguf gguf = {0};
    arena_init(&arena, MODEL_ARENA_MAX);
    const enum status status = gguf_read(begin, &arena, &gguf, error);
    *bytes = gguf.weights_at;
    gguf_free(&gguf);
    arena_free(&arena);
    return *bytes > 0 && *bytes <= begin.length ? STATUS_OK /* weights may be missing */
           : status != STATUS_OK                ? status
                                                : error_set(error, STATUS_INVALID, "the GGUF file has no weights");
}

enum status model_open(const char *path, const struct model_options *options, struct model_desc **out,
                       struct error *error)
{
    static const struct model_options defaults = {0};
    options = options == NULL ? &defaults : options;
    struct model_desc *desc = desc_new();
    enum status status = crypto_init();
    if (status != STATUS_OK)
        status = error_set(error, status, "the crypto library failed to initialise");
    else if (strlen(path) >= sizeof desc->path)
        status = error_set(error, STATUS_LIMIT, "the path is longer than %zu bytes", sizeof desc->path - 1);
    if (status == STATUS_OK) {
        snprintf(desc->path, sizeof desc->path, "%s", path);
        model_id_of_path(path, desc->id, sizeof desc->id);
        status = load(path, options, desc, error);
        if (status != STATUS_OK && adapter_is_at(path))
            status = error_set(error, STATUS_INVALID,
                               "it is a LoRA adapter, not a model: give `shoal run` its base and --adapter, or `shoal "
                               "model add` a --base");
        if (status == STATUS_OK)
            status = check_pooling(desc, options, error);
        if (status != STATUS_OK && (error == NULL || strstr(error->text, path) == NULL))
            error_prefix(error, "%s", path); /* base/file names it by itself */
    }
    if (status != STATUS_OK) {
        model_close(desc);
        return status;
    }
    desc_hash(desc);
    if (options->samples_files)
        model_sample_files(path, desc->hash);
    if (options->takes_onnx && (status = onnx_sample(desc, error)) != STATUS_OK) {
        model_close(desc);
        return status;
    }
    *out = desc;
    return STATUS_OK;
}
