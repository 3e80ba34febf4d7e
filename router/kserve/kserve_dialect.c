/* kserve_dialect: see kserve_dialect.h. */
#include "router/kserve/kserve_dialect.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/json/writer.h"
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
static struct json_writer write_head(struct buf *out, const struct openai_answer *answer)
{
    const struct bytes id = json_string(json_get(asked_of(answer)->original, "id"));
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_bytes(&json, "id", id.length > 0 ? id : bytes_of_text(answer->id));
    json_add_bytes(&json, "model_name", answer->model);
    json_add_text(&json, "model_version", VERSION);
    return json;
}

static void write_usage(struct buf *out, const struct openai_usage *usage)
{
    buf_printf(out, "{\"prompt_tokens\":%" PRIu64 ",\"completion_tokens\":%" PRIu64 "}", usage->prompt_tokens,
               usage->completion_tokens);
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

static void begin_details(struct json_writer *json, const struct openai_choice *ended)
{
    json_begin_object(json, "details");
    if (ended == NULL) {
        json_add_null(json, "finish_reason");
    } else if (strcmp(ended->finish, "length") == 0) {
        json_add_text(json, "finish_reason", "length");
    } else {
        json_add_text(json, "finish_reason", ended->stop.length > 0 ? "stop_sequence" : "eos_token");
    }
}

static void end_event(struct json_writer *json)
{
    json_end(json);
    buf_append_text(json->out, "\n\n");
}

/* An event's details have one token. So if several have come, all but the last get events without text first. */
static struct json_writer begin_event(struct buf *events, const struct openai_answer *answer,
                                      const struct openai_choice *choice, bool is_last)
{
    for (size_t at = 0;;) {
        buf_append_text(events, "data: ");
        struct json_writer json = write_head(events, answer);
        if (choice->logprobs == NULL) {
            return json;
        }
        const bool has_more = choice->logprobs->count > 1;
        begin_details(&json, is_last && !has_more ? choice : NULL);
        logprobs_write_next(choice->logprobs, &at, json_add_raw(&json, "token"));
        json_end(&json);
        if (!has_more) {
            return json;
        }
        json_add_text(&json, KSERVE_COMPLETION, "");
        end_event(&json);
    }
}

static void write_part(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice,
                       const struct part *part)
{
    struct json_writer json = begin_event(events, answer, choice, false);
    json_add_bytes(&json, KSERVE_COMPLETION, parts_bytes(choice->parts, part));
    end_event(&json);
}

/* LiteLLM reads the last two members. */
static void write_finish(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice)
{
    struct json_writer json = begin_event(events, answer, choice, true);
    json_add_text(&json, KSERVE_COMPLETION, "");
    json_add_text(&json, "finish_reason", choice->finish);
    json_add_text(&json, "stop_reason", choice->finish);
    json_add_bool(&json, "is_finished", true);
    end_event(&json);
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
    struct json_writer json = write_head(out, answer);
    write_text(json_add_raw(&json, KSERVE_COMPLETION), choices, false);
    json_add_text(&json, "finish_reason", choices->finish);
    write_usage(json_add_raw(&json, "usage"), usage);
    if (choices->logprobs != NULL) {
        begin_details(&json, choices);
        json_begin_array(&json, "logprobs");
        for (size_t at = 0; choices->logprobs->count > 0;) {
            logprobs_write_next(choices->logprobs, &at, json_add_raw(&json, NULL));
        }
        json_end(&json);
        json_end(&json);
    }
    json_end(&json);
}

/* ---- infer */

/* Opens a tensor's object. The caller appends its shape. */
static struct buf *begin_tensor(struct json_writer *json, const char *name, const char *datatype)
{
    json_begin_object(json, NULL);
    json_add_text(json, "name", name);
    json_add_text(json, "datatype", datatype);
    return json_add_raw(json, "shape");
}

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
            width = openai_write_vector(&data, result->vectors[i].values, result->vectors[i].length, asked, is_binary);
        } else {
            write_text(&data, &result->choices[i], is_binary);
        }
    }
    struct json_writer json = write_head(out, answer);
    write_usage(json_add_raw(&json, "parameters"), result->usage);
    json_begin_array(&json, "outputs");
    if (result->vectors != NULL) {
        buf_printf(begin_tensor(&json, KSERVE_EMBEDDING, "FP32"), "[%zu,%zu]", result->count, width);
    } else {
        json_write_value(begin_tensor(&json, KSERVE_COMPLETION, "BYTES"), json_get(asked->original, "shape"));
    }
    if (is_binary) {
        json_begin_object(&json, "parameters");
        json_add_count(&json, "binary_data_size", data.length);
    } else {
        json_begin_array(&json, "data");
        buf_append_bytes(out, buf_bytes(&data));
    }
    while (json.depth > 0) {
        json_end(&json);
    }
    if (is_binary) {
        buf_printf(headers, KSERVE_JSON_LENGTH_HEADER ": %zu\r\n", out->length);
        buf_append_bytes(out, buf_bytes(&data));
    }
    buf_free(&data);
    return is_binary ? "application/octet-stream" : "application/json";
}

/* ---- metadata and health */

static void write_model(struct buf *out, const struct dialect_model *model)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_bytes(&json, "name", model->name);
    buf_append_text(json_add_raw(&json, "versions"), "[\"" VERSION "\"]");
    json_add_text(&json, "platform", "shoal");
    json_begin_array(&json, "inputs");
    if (!model->only_ranks) {
        buf_append_text(begin_tensor(&json, model->vector_length > 0 ? KSERVE_TO_EMBED : KSERVE_PROMPT, "BYTES"),
                        "[-1]");
        json_end(&json);
    }
    json_end(&json);
    json_begin_array(&json, "outputs");
    if (!model->only_ranks && model->vector_length > 0) {
        buf_printf(begin_tensor(&json, KSERVE_EMBEDDING, "FP32"), "[-1,%zu]", model->vector_length);
        json_end(&json);
    } else if (!model->only_ranks) {
        buf_append_text(begin_tensor(&json, KSERVE_COMPLETION, "BYTES"), "[-1]");
        json_end(&json);
    }
    json_end(&json);
    json_end(&json);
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
    .scores_have_ids = true,
    .status = openai_dialect_status,
    .error = write_error,
    .too_long = openai_dialect_too_long,
    .rate_limit = openai_dialect_rate_limit,
    .models = openai_dialect_models,
    .model = write_model,
    .fact = write_fact,
};
