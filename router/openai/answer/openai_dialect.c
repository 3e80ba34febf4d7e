/* openai_dialect: see openai_dialect.h. */
#include "router/openai/answer/openai_dialect.h"

#include <inttypes.h>

#include "base/check.h"
#include "router/openai/answer/codex_catalog.h"
#include "router/openai/answer/passed_results.h"
#include "router/openai/openai_rerank.h"
#include "router/openai/passed/passed_tasks.h"

static bool read_form(struct openai_request *request, const struct dialect_head *head, struct bytes body,
                      struct openai_error *error)
{
    return passed_tasks_read_form(request, head->form_type, body, error);
}

#define TASK(path_, ...)                                                                                               \
    {                                                                                                                  \
        .path = (path_), .dialect = &openai_dialect, .kind = OPENAI_EMBEDDING, __VA_ARGS__                             \
    }

static const struct dialect_endpoint endpoints[] = {
    {.path = "/v1/chat/completions",
     .dialect = &openai_dialect,
     .kind = OPENAI_CHAT,
     .id_prefix = "chatcmpl-",
     .is_batchable = true,
     .is_resumable = true,
     .record_kind = 0},
    {.path = "/v1/completions",
     .dialect = &openai_dialect,
     .kind = OPENAI_COMPLETION,
     .id_prefix = "cmpl-",
     .is_batchable = true,
     .is_resumable = true,
     .record_kind = 1},
    TASK("/v1/embeddings", .id_prefix = "embd-"),
    TASK("/v1/rerank", .translate = openai_rerank_begin, .id_prefix = "rerank-"),
    TASK("/rerank", .translate = openai_rerank_begin, .id_prefix = "rerank-"),
    TASK("/v2/rerank", .translate = openai_rerank_begin_v2, .id_prefix = "rerank-"),
    {.path = "/tokenize", .dialect = &openai_dialect, .kind = OPENAI_TOKENIZE, .id_prefix = "cmpl-"},
    {.path = "/detokenize", .dialect = &openai_dialect, .kind = OPENAI_DETOKENIZE, .id_prefix = "cmpl-"},
    TASK("/score", .translate = passed_tasks_begin_score, .write = passed_results_write_list, .id_prefix = "score-"),
    TASK("/v1/score", .translate = passed_tasks_begin_score, .write = passed_results_write_list, .id_prefix = "score-"),
    TASK("/classify", .translate = passed_tasks_begin_classify, .write = passed_results_write_list,
         .id_prefix = "classify-"),
    TASK("/v1/audio/transcriptions", .read = read_form, .write = passed_results_write_transcription, .takes_form = true,
         .id_prefix = "trsc-"),
};

void openai_dialect_end(struct buf *events, const struct openai_answer *answer, const struct openai_usage *usage)
{
    openai_write_usage(events, answer, usage);
    openai_write_done(events);
}

void openai_dialect_failed(struct buf *events, const struct openai_answer *answer, const struct openai_error *error)
{
    (void)answer;
    openai_write_failed(events, error);
    openai_write_done(events);
}

unsigned openai_dialect_status(const struct openai_error *error)
{
    return error->http_status;
}

void openai_dialect_error(struct buf *out, const struct openai_error *error, const char *request_id)
{
    (void)request_id;
    openai_write_error(out, error);
}

void openai_dialect_too_long(struct openai_error *error, const char *param, uint64_t prompt, uint64_t wanted,
                             uint64_t capacity)
{
    if (wanted == 0) {
        openai_fail(error, 400, "context_length_exceeded", param,
                    "This model's maximum context length is %" PRIu64 " tokens. However, your prompt has %" PRIu64
                    " tokens. Please reduce its length.",
                    capacity, prompt);
        return;
    }
    openai_fail(error, 400, "context_length_exceeded", param,
                "This model's maximum context length is %" PRIu64 " tokens. However, you requested %" PRIu64
                " tokens (%" PRIu64 " in the prompt, %" PRIu64
                " in the completion). Please reduce the length of the prompt or of the completion.",
                capacity, prompt + wanted, prompt, wanted);
}

/* "59s" or "1m1s", rounded up. */
static void write_duration(struct buf *out, uint64_t us)
{
    const uint64_t s = (us + 999999) / 1000000;
    if (s >= 60) {
        buf_printf(out, "%" PRIu64 "m", s / 60);
    }
    buf_printf(out, "%" PRIu64 "s", s % 60);
}

void openai_dialect_rate_limit(struct buf *headers, const struct dialect_rate_limit *limit)
{
    buf_printf(headers,
               "x-ratelimit-limit-%s: %" PRIu64 "\r\nx-ratelimit-remaining-%s: %" PRIu64 "\r\nx-ratelimit-reset-%s: ",
               limit->unit, limit->limit, limit->unit, limit->remaining, limit->unit);
    write_duration(headers, limit->reset_us);
    buf_append_text(headers, "\r\n");
}

bool openai_dialect_models(struct buf *out, const struct dialect_model *models, size_t count, struct bytes query,
                           struct openai_error *error)
{
    char version[64];
    (void)error;
    if (api_parameter(query, "client_version", version, sizeof(version)) && version[0] != '\0') {
        codex_catalog_write(out, models, count);
        return true;
    }
    openai_write_models_begin(out);
    for (size_t i = 0; i < count; i++) {
        openai_write_model(out, i == 0, &models[i]);
    }
    openai_write_models_end(out);
    return true;
}

void openai_dialect_model(struct buf *out, const struct dialect_model *model)
{
    openai_write_model(out, true, model);
}

const struct dialect openai_dialect = {
    .endpoints = endpoints,
    .endpoints_count = COUNT_OF(endpoints),
    .begin = openai_write_begin,
    .part = openai_write_part,
    .finish = openai_write_finish,
    .end = openai_dialect_end,
    .failed = openai_dialect_failed,
    .whole = openai_write_completion,
    .status = openai_dialect_status,
    .error = openai_dialect_error,
    .too_long = openai_dialect_too_long,
    .rate_limit = openai_dialect_rate_limit,
    .models = openai_dialect_models,
    .model = openai_dialect_model,
};
