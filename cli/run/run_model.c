/* run_model: opens a model's files, tokenizer, chat template and engine, and turns prompts and chats into ids. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "cli/local/pull.h"
#include "cli/local/reviewing.h"
#include "cli/run/run.h"
#include "worker/engine/drafter.h"

static char *piece_of(const struct model_desc *desc, int64_t id)
{
    const struct vocab_token *token = id < 0 || desc->vocab == NULL ? NULL : vocab_token(desc->vocab, (uint32_t)id);
    return token == NULL ? NULL : mem_strndup((const char *)token->piece.data, token->piece.length);
}

static enum status open_text(struct run_model *model, struct error *error)
{
    const struct model_desc *desc = model->desc;
    if (desc->vocab == NULL || desc->tokenizer.model == VOCAB_MODEL_NONE)
        return STATUS_OK;
    enum status status = tokenizer_new(desc, &model->tokenizer, error);
    if (status != STATUS_OK || desc->chat_template == NULL)
        return status;
    model->bos_text = piece_of(desc, desc->bos_id);
    model->eos_text = desc->eos_count > 0 ? piece_of(desc, desc->eos_ids[0]) : NULL;
    return template_parse(bytes_of(desc->chat_template, desc->chat_template_length), &model->template, error);
}

static enum status open_engine(const struct run_options *options, struct run_model *model, struct error *error)
{
    struct engine_config config = {
        .desc = model->desc,
        .draft = model->draft,
        .adapter_bytes = UINT64_MAX,
        .never_drafts = !options->speculates,
        .cpu_path = options->cpu,
        .device = options->device,
        .threads = (unsigned)options->threads,
        .kv_type = (enum decoder_kv_type)options->kv_type,
        .attention = (enum decoder_attention)options->attention,
        .pool_tokens = (uint64_t)options->pool_tokens,
        .context_tokens = (uint32_t)options->context,
        .streams_max = options->jsonl ? 0 : 1,
        .ranks = options->ranks,
        .stages = options->stages,
    };
    enum status status = engine_open(&config, &model->engine, error);
    if (status == STATUS_OK && engine_info(model->engine)->context_cut)
        fprintf(stderr, "shoal run: memory limits the context to %u tokens; the model's own is %zu\n",
                engine_info(model->engine)->context_tokens, model->desc->context_tokens);
    return status;
}

static enum status open_draft(const char *name, struct run_model *model, struct error *error)
{
    char *path = NULL;
    enum status status = pull_model("run", name, &path, error);
    if (status == STATUS_OK)
        status = drafter_read(path, &model->draft, error);
    mem_free(path);
    return status;
}

static enum status open_adapter(const struct run_options *options, struct run_model *model, struct error *error)
{
    if (options->device != NULL)
        return error_set(error, STATUS_UNSUPPORTED,
                         "LoRA adapters run on the CPU, not on %s; on GPUs, serve their base with `shoal model add "
                         "BASE --engine vllm --engine-arg=--enable-lora`",
                         options->device);
    struct adapter *adapter = NULL;
    enum status status = adapter_open(options->adapter, NULL, &adapter, error);
    if (status == STATUS_OK)
        status = adapter_check(adapter, model->desc, error);
    if (status == STATUS_OK)
        status = reviewing_check(model->desc, options->adapter, false, error);
    if (status == STATUS_OK) {
        model->adapter_path = mem_strdup(options->adapter);
        memcpy(model->adapter, adapter->digest, sizeof(model->adapter));
    }
    adapter_close(adapter);
    return status;
}

enum status run_model_open(const struct run_options *options, struct run_model *out, struct error *error)
{
    *out = (struct run_model){0};
    if (crypto_init() != STATUS_OK)
        return error_set(error, STATUS_IO, "the cryptography library failed to initialise");
    const struct model_options model_options = {0};
    char *path = NULL;
    enum status status = pull_model("run", options->model_path, &path, error);
    uint64_t begin_us = clock_mono_us();
    if (status == STATUS_OK)
        status = model_open(path, &model_options, &out->desc, error);
    mem_free(path);
    if (status == STATUS_OK && out->desc->pooling != MODEL_POOLING_NONE) {
        const bool ranks = out->desc->pooling == MODEL_POOLING_SCORE;
        status = error_set(
            error, STATUS_UNSUPPORTED, "%s is %s and does not generate text: `shoal up --model` serves it at %s",
            options->model_path, ranks ? "a reranker" : "an embedding model", ranks ? "/v1/rerank" : "/v1/embeddings");
    }
    if (status == STATUS_OK)
        status = reviewing_check(out->desc, NULL, false, error);
    if (status == STATUS_OK)
        status = open_text(out, error);
    out->load_s = (double)(clock_mono_us() - begin_us) / 1e6;
    if (status == STATUS_OK && options->adapter != NULL)
        status = open_adapter(options, out, error);
    if (status == STATUS_OK && options->draft != NULL)
        status = open_draft(options->draft, out, error);
    if (status != STATUS_OK)
        run_model_close(out);
    return status;
}

enum status run_model_start(const struct run_options *options, struct run_model *model, struct error *error)
{
    const uint64_t begin_us = clock_mono_us();
    const enum status status = open_engine(options, model, error);
    model->load_s += (double)(clock_mono_us() - begin_us) / 1e6;
    return status;
}

enum status run_model_submit(const struct run_model *model, struct engine_request request, struct error *error)
{
    request.adapter_path = model->adapter_path;
    memcpy(request.adapter, model->adapter, sizeof(request.adapter));
    return engine_submit(model->engine, &request, error);
}

void run_model_close(struct run_model *model)
{
    if (model->engine != NULL)
        engine_close(model->engine);
    if (model->template != NULL)
        template_free(model->template);
    if (model->tokenizer != NULL)
        tokenizer_free(model->tokenizer);
    if (model->desc != NULL)
        model_close(model->desc);
    if (model->draft != NULL)
        model_close(model->draft);
    mem_free(model->adapter_path);
    mem_free(model->bos_text);
    mem_free(model->eos_text);
    *model = (struct run_model){0};
}

enum status run_model_encode_prompt(const struct run_model *model, struct bytes prompt, struct ids *out,
                                    struct error *error)
{
    if (model->tokenizer == NULL)
        return error_set(error, STATUS_UNSUPPORTED, "the model has no tokenizer: give \"ids\"");
    return tokenizer_encode_prompt(model->tokenizer, prompt, out, error);
}

enum status run_model_encode_chat(const struct run_model *model, const struct json *root, struct ids *out,
                                  struct error *error)
{
    if (model->template == NULL)
        return error_set(error, STATUS_UNSUPPORTED, "the model has no chat template: give a \"prompt\"");
    const struct template_context context = {.root = root,
                                             .bos_token = model->bos_text,
                                             .eos_token = model->eos_text,
                                             .named_tokens = model->desc->named_tokens,
                                             .add_generation_prompt = true,
                                             .fit_content = true,
                                             .now_s = (int64_t)(clock_wall_us() / 1000000)};
    struct template_result result;
    enum status status = template_render(model->template, &context, &result, error);
    if (status == STATUS_OK)
        status = tokenizer_encode(model->tokenizer, buf_bytes(&result.text), TOKENIZER_SPECIALS_SPANS, result.spans,
                                  result.spans_count, out, error);
    template_result_free(&result);
    return status;
}
