/* kserve_dialect: see kserve_dialect.h. */
#include "router/kserve/kserve_dialect.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/mem.h"
#include "router/kserve/kserve_request.h"
#include "router/openai/answer/openai_dialect.h"
#include "router/openai/answer/openai_embeddings.h"
#include "router/openai/answer/openai_ranking.h"

#define VERSION "1" /* of every model: clients can't choose among shoal's */

static dialect_writer write_tensors;

static const struct dialect_endpoint endpoints[] = {
    {.path = "/v2/models/*/generate",
     .dialect = &kserve_dialect,
     .kind = OPENAI_COMPLETION,
     .read = kserve_read_generate,
     .id_prefix = "cmpl-"},
    {.path = "/v2/models/*/generate_stream",
     .dialect = &kserve_dialect,
     .kind = OPENAI_COMPLETION,
     .read = kserve_read_generate_stream,
     .id_prefix = "cmpl-"},
    {.path = "/v2/models/*/infer",
     .dialect = &kserve_dialect,
     .kind = OPENAI_COMPLETION,
     .read = kserve_read_infer,
     .write = write_tensors,
     .id_prefix = "cmpl-"},
    {.path = "/v2/models/*/ready", .dialect = &kserve_dialect, .task = DIALECT_MODEL_READY},
    {.path = "/v2/models/*", .dialect = &kserve_dialect, .task = DIALECT_MODEL},
    {.path = "/v2/health/live", .dialect = &kserve_dialect, .task = DIALECT_LIVE},
    {.path = "/v2/health/ready", .dialect = &kserve_dialect, .task = DIALECT_READY},
    {.path = "/v2", .dialect = &kserve_dialect, .task = DIALECT_SERVER},
};

/* The router's advice for the wrong kind of model. */
static const char *const names[][2] = {{"/v1/embeddings", "'" KSERVE_TO_EMBED "'"}};
static const struct openai_translation translation = {.names = names, .names_count = COUNT_OF(names)};

static bool claims(const struct api_http *http, struct bytes path)
{
    (void)http;
    return bytes_starts_with(path, BYTES_LITERAL("/v2/")) && !bytes_starts_with(path, BYTES_LITERAL("/v2/rerank"));
}

struct state {
    const struct openai_request *asked;
};

static void *open_state(const struct openai_request *asked, const char *request_id)
{
    (void)request_id;
    return mem_dup(&(struct state){asked}, sizeof(struct state));
}

static void close_state(void *state)
{
    mem_free(state);
}

static const struct openai_request *asked_of(const struct openai_answer *answer)
{
    return ((const struct state *)answer->state)->asked;
}

/* Opens the object. */
static void write_head(struct buf *out, const struct openai_answer *answer)
{
    const struct bytes id = json_string(json_get(asked_of(answer)->original, "id"));
    buf_append_text(out, "{\"id\":");
    json_write_string(out, id.length > 0 ? id : bytes_of_text(answer->id));
    buf_append_text(out, ",\"model_name\":");
    json_write_string(out, answer->model);
    buf_append_text(out, ",\"model_version\":\"" VERSION "\"");
}

static void write_usage(struct buf *out, const char *name, const struct openai_usage *usage)
{
    buf_printf(out, ",\"%s\":{\"prompt_tokens\":%" PRIu64 ",\"completion_tokens\":%" PRIu64 "}", name,
               usage->prompt_tokens, usage->completion_tokens);
}

/* As a JSON string, or as a binary tensor's element. */
static void write_text(struct buf *out, const struct openai_choice *choice, bool is_binary)
{
    struct buf text;
    buf_init(&text, out->max);
    for (size_t i = 0; i < choice->parts->count; i++) {
        buf_append_bytes(&text, parts_bytes(choice->parts, &choice->parts->list[i]));
    }
    if (is_binary) {
        uint8_t length[4];
        store_u32le(length, (uint32_t)text.length);
        buf_append(out, length, sizeof(length));
        buf_append_bytes(out, buf_bytes(&text));
    } else {
        json_write_string(out, buf_bytes(&text));
    }
    buf_free(&text);
}

/* ---- generate */

static void write_part(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice,
                       const struct part *part)
{
    buf_append_text(events, "data: ");
    write_head(events, answer);
    buf_append_text(events, ",\"" KSERVE_COMPLETION "\":");
    json_write_string(events, parts_bytes(choice->parts, part));
    buf_append_text(events, "}\n\n");
}

/* LiteLLM reads the last two members. */
static void write_finish(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice)
{
    buf_append_text(events, "data: ");
    write_head(events, answer);
    buf_printf(events,
               ",\"" KSERVE_COMPLETION
               "\":\"\",\"finish_reason\":\"%s\",\"stop_reason\":\"%s\",\"is_finished\":true}\n\n",
               choice->finish, choice->finish);
}

/* The protocol has no closing event. */
static void write_end(struct buf *events, const struct openai_answer *answer, const struct openai_usage *usage)
{
    (void)events;
    (void)answer;
    (void)usage;
}

static void write_error(struct buf *out, const struct openai_error *error, const char *request_id)
{
    (void)request_id;
    buf_append_text(out, "{\"error\":");
    json_write_text(out, error->message);
    buf_append_u8(out, '}');
}

static void write_failed(struct buf *events, const struct openai_answer *answer, const struct openai_error *error)
{
    (void)answer;
    buf_append_text(events, "data: ");
    write_error(events, error, NULL);
    buf_append_text(events, "\n\n");
}

static void write_whole(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choices,
                        size_t count, const struct openai_usage *usage)
{
    CHECK(count == 1);
    write_head(out, answer);
    buf_append_text(out, ",\"" KSERVE_COMPLETION "\":");
    write_text(out, choices, false);
    buf_printf(out, ",\"finish_reason\":\"%s\"", choices->finish);
    write_usage(out, "usage", usage);
    buf_append_u8(out, '}');
}

/* ---- infer */

static const char *write_tensors(struct buf *out, struct buf *headers, const struct openai_answer *answer,
                                 const struct dialect_result *result)
{
    const struct openai_request *asked = asked_of(answer);
    const bool is_binary = json_bool(json_get(asked->original, "binary"), false);
    size_t width = 0;
    struct buf data;
    buf_init(&data, out->max);
    for (size_t i = 0; i < result->count; i++) {
        buf_append_text(&data, i > 0 && !is_binary ? "," : "");
        if (result->vectors != NULL) {
            width = openai_write_vector(&data, result->vectors[i].values, result->vectors[i].length, asked->dimensions,
                                        is_binary);
        } else {
            write_text(&data, &result->choices[i], is_binary);
        }
    }
    write_head(out, answer);
    write_usage(out, "parameters", result->usage);
    if (result->vectors != NULL) {
        buf_printf(out, ",\"outputs\":[{\"name\":\"" KSERVE_EMBEDDING "\",\"datatype\":\"FP32\",\"shape\":[%zu,%zu]",
                   result->count, width);
    } else {
        buf_append_text(out, ",\"outputs\":[{\"name\":\"" KSERVE_COMPLETION "\",\"datatype\":\"BYTES\",\"shape\":");
        json_write_value(out, json_get(asked->original, "shape"));
    }
    if (is_binary) {
        buf_printf(out, ",\"parameters\":{\"binary_data_size\":%zu}}]}", data.length);
        buf_printf(headers, KSERVE_JSON_LENGTH_HEADER ": %zu\r\n", out->length);
    } else {
        buf_append_text(out, ",\"data\":[");
    }
    buf_append_bytes(out, buf_bytes(&data));
    buf_append_text(out, is_binary ? "" : "]}]}");
    buf_free(&data);
    return is_binary ? "application/octet-stream" : "application/json";
}

/* ---- metadata and health */

static void write_model(struct buf *out, const struct dialect_model *model)
{
    buf_append_text(out, "{\"name\":");
    json_write_string(out, model->name);
    buf_append_text(out, ",\"versions\":[\"" VERSION "\"],\"platform\":\"shoal\",\"inputs\":[");
    if (!model->only_ranks) {
        buf_printf(out, "{\"name\":\"%s\",\"datatype\":\"BYTES\",\"shape\":[-1]}",
                   model->vector_length > 0 ? KSERVE_TO_EMBED : KSERVE_PROMPT);
    }
    buf_append_text(out, "],\"outputs\":[");
    if (!model->only_ranks && model->vector_length > 0) {
        buf_printf(out, "{\"name\":\"" KSERVE_EMBEDDING "\",\"datatype\":\"FP32\",\"shape\":[-1,%zu]}",
                   model->vector_length);
    } else if (!model->only_ranks) {
        buf_append_text(out, "{\"name\":\"" KSERVE_COMPLETION "\",\"datatype\":\"BYTES\",\"shape\":[-1]}");
    }
    buf_append_text(out, "]}");
}

static void write_fact(struct buf *out, enum dialect_task task, const char *about)
{
    if (task == DIALECT_SERVER) {
        buf_append_text(out, "{\"name\":\"shoal\",\"version\":");
        json_write_text(out, about);
        buf_append_text(out, ",\"extensions\":[\"binary_tensor_data\",\"generate\"]}");
    } else if (task == DIALECT_MODEL_READY) {
        buf_append_text(out, "{\"name\":");
        json_write_text(out, about);
        buf_append_text(out, ",\"ready\":true}");
    } else {
        buf_append_text(out, task == DIALECT_LIVE ? "{\"live\":true}" : "{\"ready\":true}");
    }
}

const struct dialect kserve_dialect = {
    .endpoints = endpoints,
    .endpoints_count = COUNT_OF(endpoints),
    .claims = claims,
    .after_model = "/versions/" VERSION,
    .read_head = kserve_read_head,
    .translation = &translation,
    .clamps_max_tokens = true, /* LiteLLM asks for 2,000 unless told */
    .open = open_state,
    .close = close_state,
    .begin = openai_write_begin, /* never called: it has no chats */
    .part = write_part,
    .finish = write_finish,
    .end = write_end,
    .failed = write_failed,
    .whole = write_whole,
    .status = openai_dialect_status,
    .error = write_error,
    .too_long = openai_dialect_too_long,
    .rate_limit = openai_dialect_rate_limit,
    .models = openai_dialect_models,
    .model = write_model,
    .fact = write_fact,
};
