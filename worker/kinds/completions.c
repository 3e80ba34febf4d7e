/* worker/kinds/completions.c: any server that has OpenAI's /v1/completions and /v1/models.
 *
 * Its program is the operator's own script, which learns from the environment what to serve and where. There are two rows
 * of this name. The first sends ids, and the extensions that vLLM, SGLang and llama-server know; each ignores those of the
 * others. A server that refuses that, as Triton's front end does, gets the second: text, and OpenAI's basic fields. */
#include <inttypes.h>
#include <string.h>

#include "base/format.h"
#include "base/utf8.h"
#include "worker/kinds/parts.h"

static const char *const allowed_arguments[] = {NULL};

static void command(const struct kind_launch *launch, struct kind_words *arguments, struct kind_words *environment)
{
    kind_words_split(environment, PARTS_NO_TELEMETRY);
    kind_words_add(environment, "SERVER_MODEL=%s", launch->model_path);
    kind_words_add(environment, "SERVER_PORT=%u", launch->port);
    kind_words_add(environment, "SERVER_KEY=%s", launch->key);
    kind_words_add(environment, "SERVER_RANKS=%u", launch->ranks);
    kind_words_add(environment, "SERVER_CONTEXT=%" PRIu32,
                   launch->context_tokens > 0 ? launch->context_tokens : launch->model_context_tokens);
    kind_words_add(arguments, "%s", launch->program);
    parts_add_arguments(launch, arguments);
}

/* The context isn't part of OpenAI's answer, but vLLM, SGLang and llama-server add it. */
static enum status read_about(const struct json *answer, struct kind_facts *facts, struct error *error)
{
    const struct json *models = json_get(answer, "data"), *model = json_at(models, 0);
    const struct json *context = json_get(model, "max_model_len");
    const struct bytes name = json_string(json_get(model, "id"));
    if (name.length == 0 || name.length >= sizeof(facts->model)) {
        return error_set(error, STATUS_CORRUPT, "it lists no model, or one with too long a name");
    }
    memcpy(facts->model, name.data, name.length);
    facts->model[name.length] = '\0';
    for (size_t i = 0, used = 0; json_count(models) > 1 && i < json_count(models); i++, used = strlen(facts->listed)) {
        const char *id = json_text(json_get(json_at(models, i), "id"));
        (void)format_into(facts->listed + used, sizeof(facts->listed) - used, "%s%s", i > 0 ? ", " : "",
                          id != NULL ? id : "");
    }
    facts->listed[utf8_valid_prefix(bytes_of_text(facts->listed))] = '\0';
    facts->context_tokens = parts_read_count(context != NULL ? context : json_get(json_get(model, "meta"), "n_ctx"));
    return STATUS_OK;
}

static void write_tokenize(struct bytes text, struct buf *body)
{
    struct json_writer json = parts_begin(body);
    json_add_bool(&json, "add_special_tokens", false);
    parts_write_text(&json, "prompt", text);
    parts_write_text(&json, "content", text);
    json_end(&json);
}

static struct json_writer begin_request(const struct kind_request *request, struct buf *body)
{
    struct json_writer json = parts_begin(body);
    json_add_bool(&json, "stream", true);
    parts_write_text(&json, "model", bytes_of_text(request->model));
    json_add_number(&json, "max_tokens", request->max_tokens);
    parts_write_seed(&json, request);
    return json;
}

static void write_request(const struct kind_request *request, struct buf *body)
{
    struct json_writer json = begin_request(request, body);
    parts_write_ids(&json, "prompt", request->ids, request->ids_count);
    json_add_bool(&json, "return_token_ids", true);
    json_add_bool(&json, "skip_special_tokens", false);
    parts_write_text(&json, "cache_salt", bytes_of_text(request->cache_salt));
    json_add_bool(&json, "cache_prompt", request->shares_cache);
    json_add_number(&json, "top_k", request->top_k > 0 ? (double)request->top_k : -1);
    json_add_number(&json, "repeat_penalty", (double)request->repetition);
    parts_write_sampling(&json, request);
    parts_write_usage(&json, request);
    json_end(&json);
}

/* Neutral values are left out: TGI refuses a top_p of 1. */
static void write_basic_request(const struct kind_request *request, struct buf *body)
{
    struct json_writer json = begin_request(request, body);
    json_add_bytes(&json, "prompt", request->text);
    json_add_number(&json, "temperature", (double)request->temperature);
    if (request->top_p < 1) {
        json_add_number(&json, "top_p", (double)request->top_p);
    }
    if (request->presence != 0) {
        json_add_number(&json, "presence_penalty", (double)request->presence);
    }
    if (request->frequency != 0) {
        json_add_number(&json, "frequency_penalty", (double)request->frequency);
    }
    json_end(&json);
}

static const struct kind basic = {
    .name = "completions",
    .features = KIND_LOOPBACK | KIND_TEXT_EVENTS | KIND_TEXT_PROMPTS,
    .temperature_max = 2,
    .penalty_max = 2,
    .repetition_max = 100,
    .about_path = "/v1/models",
    .read_about = read_about,
    .generate_path = "/v1/completions",
    .write_request = write_basic_request,
    .read_event = parts_read_completion,
};

const struct kind kind_completions = {
    .name = "completions",
    .program = "shoal-completions-server",
    .allowed_arguments = allowed_arguments,
    .features = KIND_CACHE_SALT | KIND_LOOPBACK | KIND_EMBEDS | KIND_TEXT_EVENTS | KIND_LAST_USAGE,
    .temperature_max = 2,
    .penalty_max = 2,
    .repetition_max = 100,
    .fallback = &basic,
    .fallback_advice = "note: the server takes only text and OpenAI's basic fields",
    .command = command,
    .about_path = "/v1/models",
    .read_about = read_about,
    .tokenize_path = "/tokenize",
    .may_not_tokenize = true,
    .write_tokenize = write_tokenize,
    .generate_path = "/v1/completions",
    .write_request = write_request,
    .read_event = parts_read_completion,
};
