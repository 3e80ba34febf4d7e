/* run_batch: see run_batch.h. */
#include "cli/run/run_batch.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "router/endpoints/api.h"
#include "router/request/request.h"
#include "router/request/stream.h"

enum { ID_BYTES_MAX = 1 << 20, BODY_BYTES_MAX = 512 << 20 };

void run_batch_free(struct run_batch *batch)
{
    text_model_drop(batch->words);
    *batch = (struct run_batch){0};
}

void run_batch_line_free(struct run_batch_line *line)
{
    if (line->request != NULL)
        request_free(line->request);
    buf_free(&line->custom_id);
    buf_free(&line->body);
    buf_free(&line->ignored);
    mem_free(line->error);
    mem_free(line);
}

bool run_batch_line_done(const struct run_batch_line *line)
{
    return line->http_status != 0 || line->error != NULL;
}

bool run_batch_line_failed(const struct run_batch_line *line)
{
    return line->http_status != 200;
}

void run_batch_line_fail(struct run_batch_line *line, const struct error *error)
{
    line->error = mem_strdup(error->text);
}

static void refuse(struct run_batch_line *line, const struct openai_error *error)
{
    line->http_status = error->http_status;
    buf_clear(&line->body);
    openai_write_error(&line->body, error);
}

/* ---- the line ----------------------------------------------------------------------------------------------- */

static const char *const members[] = {"custom_id", "method", "url", "body"};

static bool is_member(struct bytes key)
{
    for (size_t i = 0; i < COUNT_OF(members); i++)
        if (bytes_equal(key, bytes_of_text(members[i])))
            return true;
    return false;
}

/* None of the four is a field of shoal's own lines. */
bool run_batch_is_line(const struct json *root)
{
    for (size_t i = 0; i < COUNT_OF(members); i++)
        if (json_get(root, members[i]) != NULL)
            return true;
    return false;
}

static enum status check_members(const struct json *root, struct error *error)
{
    void *at = NULL;
    struct bytes key;
    while (json_next(root, &at, &key, NULL))
        if (!is_member(key))
            return error_set(error, STATUS_INVALID,
                             "unknown field \"%.*s\"; expected \"custom_id\", \"method\", \"url\" and \"body\"",
                             (int)MIN_OF(key.length, 100u), (const char *)key.data);
    if (json_kind(json_get(root, "custom_id")) != JSON_STRING)
        return error_set(error, STATUS_INVALID, "\"custom_id\" must be a string");
    if (json_kind(json_get(root, "url")) != JSON_STRING)
        return error_set(error, STATUS_INVALID, "\"url\" must be a string, like \"/v1/chat/completions\"");
    if (json_kind(json_get(root, "body")) != JSON_OBJECT)
        return error_set(error, STATUS_INVALID, "\"body\" must be an object");
    return STATUS_OK;
}

/* Which of the two endpoints that make texts is meant. */
static enum status find_endpoint(const struct json *root, struct run_batch_line *line, enum openai_kind *kind,
                                 struct error *error)
{
    const struct json *method = json_get(root, "method"), *url = json_get(root, "url");
    const char *name = json_text(method);
    bool is_post = json_kind(method) == JSON_NULL || (name != NULL && strcasecmp(name, "POST") == 0);
    const struct api_http http = {.method = is_post ? BYTES_LITERAL("POST") : json_string(method),
                                  .target = json_string(url)};
    struct api_call call;
    struct openai_error refused = {0};
    bool is_known = api_resolve(&http, &call, &refused);
    if (!is_known && call.allow != NULL) {
        line->error_code = refused.code;
        return error_set(error, STATUS_INVALID, "%.300s", refused.message);
    }
    if (!is_known || !call.makes_text) {
        line->error_code = "unknown_url";
        return error_set(error, STATUS_UNSUPPORTED,
                         "shoal run does not support \"%.200s\", only /v1/chat/completions and /v1/completions",
                         json_text(url));
    }
    *kind = call.endpoint->kind;
    return STATUS_OK;
}

/* ---- its request -------------------------------------------------------------------------------------------- */

/* By the name that `shoal up` would give it, or by its path as it was given. */
static bool check_model(const struct run_batch *batch, struct bytes name, struct openai_error *error)
{
    const char *own = batch->model->desc->id;
    if (bytes_equal(name, bytes_of_text(own)) || bytes_equal(name, bytes_of_text(batch->options->model_path)))
        return true;
    return openai_fail(error, 404, "model_not_found", "model", "The model '%.*s' is not loaded: 'model' must be '%s'.",
                       (int)MIN_OF(name.length, 96U), (const char *)name.data, own);
}

static bool read_body(struct run_batch *batch, struct request *request, enum openai_kind kind, const struct json *body,
                      struct openai_error *error)
{
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    json_write_value(&text, body);
    bool ok = openai_request_read(&request->asked, kind, buf_bytes(&text), error);
    buf_free(&text);
    if (ok && request->asked.stream)
        return openai_unsupported(error, "stream", "can't be true: each request gets one line of output");
    if (ok && openai_request_prompts(&request->asked) * request->asked.best_of > 1)
        return openai_unsupported(error, openai_request_prompts(&request->asked) > 1 ? "prompt" : "n",
                                  "with more than one choice needs the API: write one line for each");
    return ok && check_model(batch, request->asked.model, error);
}

static bool open_words(struct run_batch *batch, struct openai_error *error)
{
    struct error why = {0};
    if (batch->words != NULL || text_model_open(batch->model->desc->path, &batch->words, &why) == STATUS_OK)
        return true;
    return openai_fail(error, 500, NULL, "model", "The 'model' has no tokenizer that shoal can read: %.300s", why.text);
}

/* Sets max_tokens where the line leaves it open. */
static bool fit_context(const struct run_batch *batch, struct stream *stream, struct openai_error *error)
{
    uint64_t context = engine_info(batch->model->engine)->context_tokens, prompt = stream->ids.count;
    uint64_t wanted = stream->request->asked.max_tokens;
    const char *param = stream->request->asked.kind == OPENAI_CHAT ? "messages" : "prompt";
    if (prompt + MAX_OF(wanted, 1U) > context)
        return openai_fail(error, 400, "context_length_exceeded", param,
                           "'%s' has %" PRIu64 " tokens and %" PRIu64
                           " more are requested, but the context has %" PRIu64 ": shorten one of them.",
                           param, prompt, MAX_OF(wanted, 1U), context);
    stream->prompt_tokens = (uint32_t)prompt;
    stream->max_tokens = (uint32_t)(wanted != 0 ? wanted : context - prompt);
    return true;
}

/* `biases` are to be freed when the engine has them. */
static struct adjust_rules rules_of(const struct openai_sampling *sampling, struct adjust_bias **biases)
{
    *biases = mem_new_array(struct adjust_bias, sampling->biases_count);
    for (size_t i = 0; i < sampling->biases_count; i++)
        (*biases)[i] =
            (struct adjust_bias){.id = (uint32_t)sampling->biases[i].id, .bias = (float)sampling->biases[i].bias};
    return (struct adjust_rules){.presence = (float)sampling->presence_penalty,
                                 .frequency = (float)sampling->frequency_penalty,
                                 .repetition = (float)sampling->repetition_penalty,
                                 .min_tokens = sampling->min_tokens,
                                 .biases = *biases,
                                 .biases_count = (uint32_t)sampling->biases_count};
}

static bool submit(const struct run_batch *batch, const struct run_batch_line *line, struct openai_error *error)
{
    const struct stream *stream = line->request->streams[0];
    const struct openai_request *asked = &line->request->asked;
    const struct bound *bound = &line->request->bound;
    struct error why = {0};
    struct adjust_bias *biases;
    struct engine_request request = {
        .stream = {.handle = line->handle,
                   .ids = stream->ids.data,
                   .ids_count = (uint32_t)stream->ids.count,
                   .prompt_tokens = stream->prompt_tokens,
                   .max_tokens = stream->max_tokens,
                   .stop_ids = asked->sampling.stop_ids,
                   .stop_ids_count = (uint32_t)asked->sampling.stop_ids_count,
                   .ignore_eos = asked->sampling.ignore_eos},
        .sampling = {.temperature = (float)asked->sampling.temperature,
                     .top_k = asked->sampling.top_k,
                     .top_p = (float)asked->sampling.top_p,
                     .min_p = (float)asked->sampling.min_p,
                     .seed = asked->sampling.has_seed ? asked->sampling.seed
                                                      : (uint64_t)batch->options->seed + line->request->number},
        .rules = rules_of(&asked->sampling, &biases),
        .scores = asked->scores,
        .scores_prompt = asked->echo && asked->scores > 0,
        .prediction = line->request->prediction.data,
        .prediction_count = (uint32_t)line->request->prediction.count,
    };
    enum status status = STATUS_OK;
    if (bound->kind != PROTO_GRAMMAR_NONE) {
        const struct binding_request binding = {.kind = (enum grammar_kind)(bound->kind - 1),
                                                .source = buf_bytes(&bound->source),
                                                .options = {.space = (enum grammar_space)bound->space},
                                                .trigger = bound->trigger,
                                                .leads = bound->leads,
                                                .ids = stream->ids.data,
                                                .ids_count = (uint32_t)stream->ids.count,
                                                .from = stream->prompt_tokens};
        status =
            binding_new(engine_grammars(batch->model->engine), batch->model->desc, &binding, &request.binding, &why);
    }
    if (status == STATUS_OK)
        status = run_model_submit(batch->model, request, &why);
    mem_free(biases);
    if (status == STATUS_OK)
        return true;
    binding_free(request.binding);
    return openai_fail(error, 400, "invalid_value", NULL, "The model can't run this request: %.300s", why.text);
}

static bool begin(struct run_batch *batch, struct run_batch_line *line, enum openai_kind kind, const struct json *body,
                  struct openai_error *error)
{
    struct request *request = line->request;
    struct ids prompt;
    request->wall_s = (int64_t)(clock_wall_us() / 1000000);
    if (!read_body(batch, request, kind, body, error) || !open_words(batch, error))
        return false;
    request->words = text_model_hold(batch->words);
    (void)snprintf(request->answer_id, sizeof(request->answer_id), "%s-%s", kind == OPENAI_CHAT ? "chatcmpl" : "cmpl",
                   line->number);
    request->answer =
        (struct openai_answer){.kind = kind,
                               .id = request->answer_id,
                               .model = request->asked.model,
                               .created_s = (uint64_t)request->wall_s,
                               .fingerprint = openai_fingerprint(engine_info(batch->model->engine)->cache_salt, 0)};
    request_settle_answer(request);
    openai_sampling_settle(&request->asked.sampling, &request->words->desc->sampling);
    text_model_predict(request->words, &request->asked, &request->prediction);
    ids_init(&prompt, TEXT_MODEL_IDS_MAX);
    bool ok = openai_images_omit(&request->asked.images, request->asked.model, "`shoal run` has no vision encoder",
                                 &request->asked.ignored, error) &&
              text_model_encode(request->words, &request->asked, 0, request->wall_s, &prompt, error) &&
              bound_make(request->words, &request->asked, &prompt, &request->bound, error);
    if (ok)
        request_open(request, &prompt);
    ids_free(&prompt);
    if (!ok || !fit_context(batch, request->streams[0], error) || !stream_begin_text(request->streams[0], error))
        return false;
    stream_take_prompt(request->streams[0]);
    return submit(batch, line, error);
}

/* Members that nobody knows are passed over, as the API does. A file tends to have them on every line, so people are told once. */
static void note_ignored(struct run_batch *batch, struct run_batch_line *line)
{
    const struct openai_ignored *ignored = &line->request->asked.ignored;
    if (ignored->count == 0)
        return;
    openai_ignored_write(ignored, &line->ignored);
    if (!batch->has_noted_ignored)
        fprintf(stderr,
                "shoal run: request %" PRIu64
                ": unknown fields are ignored: %s; each response lists its own in \"headers\"\n",
                line->handle, buf_text(&line->ignored));
    batch->has_noted_ignored = true;
}

enum status run_batch_take(struct run_batch *batch, const struct json *root, uint64_t handle,
                           struct run_batch_line **out, struct error *error)
{
    struct run_batch_line *line = mem_new(struct run_batch_line);
    *out = line;
    line->handle = handle;
    line->error_code = "invalid_request";
    uint64_t number;
    crypto_random(&number, sizeof(number));
    (void)snprintf(line->number, sizeof(line->number), "%016" PRIx64, number);
    buf_init(&line->custom_id, ID_BYTES_MAX);
    buf_init(&line->body, BODY_BYTES_MAX);
    buf_init(&line->ignored, ID_BYTES_MAX);
    json_write_value(&line->custom_id, json_get(root, "custom_id"));
    enum openai_kind kind = OPENAI_CHAT;
    enum status status = check_members(root, error);
    if (status == STATUS_OK)
        status = find_endpoint(root, line, &kind, error);
    if (status != STATUS_OK)
        return status;
    struct openai_error refused = {0};
    line->request = request_new(handle, clock_mono_us());
    if (!begin(batch, line, kind, json_get(root, "body"), &refused))
        refuse(line, &refused);
    note_ignored(batch, line);
    return STATUS_OK;
}

/* ---- its answer --------------------------------------------------------------------------------------------- */

static void complete(struct run_batch_line *line, const char *reason, uint64_t completion_tokens)
{
    struct stream *stream = line->request->streams[0];
    stream_flush(stream, reason);
    stream->completion_tokens = line->request->asked.only_scores ? 0 : completion_tokens;
    const struct openai_usage usage = request_usage(line->request);
    stream->finish = stream_finish_reason(stream, reason);
    const struct openai_choice choice = stream_choice(stream, 0);
    openai_write_completion(&line->body, &line->request->answer, &choice, 1, &usage);
    line->http_status = 200;
}

void run_batch_line_scored(struct run_batch_line *line, const struct plan_scores *scores)
{
    const struct logprobs_token token = {.count = scores->count, .ids = scores->ids, .logprobs = scores->logprobs};
    logprobs_add(&line->request->streams[0]->logprobs, line->request->words->desc->vocab, &token);
}

bool run_batch_line_token(struct run_batch_line *line, const struct batch_event *event,
                          const struct plan_scores *scores)
{
    struct stream *stream = line->request->streams[0];
    const struct batch_verdicts *drafts = &event->drafts;
    openai_drafts_add(&stream->drafts,
                      &(struct proto_draft_verdicts){.accepted = drafts->accepted,
                                                     .rejected = drafts->rejected,
                                                     .predicted_accepted = drafts->predicted_accepted,
                                                     .predicted_rejected = drafts->predicted_rejected});
    if (scores != NULL && !line->request->asked.only_scores)
        run_batch_line_scored(line, scores);
    const enum stream_took took = stream_take(stream, stream->ids.count, &event->id, 1);
    const char *reason = took == STREAM_STOPPED ? "stop" : took == STREAM_STEERED ? stream_ended_by_ids(stream) : NULL;
    if (reason != NULL)
        complete(line, reason, stream_new_tokens(stream));
    return took != STREAM_TOOK;
}

bool run_batch_continue(const struct run_batch *batch, struct run_batch_line *line)
{
    struct openai_error error;
    line->handle += UINT64_C(1) << 40; /* the engine has yet to end the last one */
    if (!run_batch_line_done(line) && !submit(batch, line, &error))
        refuse(line, &error);
    return !run_batch_line_done(line);
}

void run_batch_line_finish(struct run_batch_line *line, const char *reason, uint32_t cached_tokens,
                           uint32_t completion_tokens)
{
    line->request->streams[0]->cached_tokens = line->handle == line->request->number ? cached_tokens : 0;
    if (reason != NULL) {
        complete(line, reason, MAX_OF(stream_new_tokens(line->request->streams[0]), completion_tokens));
        return;
    }
    struct openai_error error = {0};
    openai_fail(&error, 500, "engine_fault", NULL, "The model could not complete the request.");
    refuse(line, &error);
}

void run_batch_line_json(const struct run_batch_line *line, struct buf *out)
{
    struct json_writer json = json_writer_of(out, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_printf(&json, "id", "batch_req_%s", line->number);
    buf_append_bytes(json_add_raw(&json, "custom_id"), buf_bytes(&line->custom_id));
    if (line->error != NULL) {
        json_add_null(&json, "response");
        json_begin_object(&json, "error");
        json_add_text(&json, "code", line->error_code);
        json_add_text(&json, "message", line->error);
        json_end(&json);
    } else {
        json_begin_object(&json, "response");
        json_add_count(&json, "status_code", line->http_status);
        json_add_printf(&json, "request_id", "req_%s", line->number);
        buf_append_bytes(json_add_raw(&json, "body"), buf_bytes(&line->body));
        if (line->ignored.length > 0) {
            json_begin_object(&json, "headers");
            json_add_bytes(&json, "x-shoal-ignored", buf_bytes(&line->ignored));
            json_end(&json);
        }
        json_end(&json);
        json_add_null(&json, "error");
    }
    json_end(&json);
    buf_append_u8(out, '\n');
}
