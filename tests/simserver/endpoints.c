/* endpoints: what each path of the server reads and answers. It knows the fields that shoal sends, and no others. See state.h. */
#include <ctype.h>
#include <inttypes.h>

#include "base/hash.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "tests/simserver/state.h"

enum { WORD_BYTES = 3, WORDS = 30000, WAV_BYTES = 32000 /* in a second */ };

struct asked {
    struct simserver *server;
    struct request *request;
    struct bytes body;
    const struct json *json;
};

/* Each endpoint returns what endpoints_take does. */
static bool answer(const struct asked *asked)
{
    outputs_end(asked->server, asked->request->call, 200);
    return false;
}

static bool refuse(const struct asked *asked, unsigned status, const char *message)
{
    outputs_refuse(asked->server, asked->request, status, message);
    return false;
}

/* ---- about the server */

static bool tell_version(const struct asked *asked)
{
    buf_append_text(&asked->server->text, "{\"version\":\"0.35.0\"}");
    return answer(asked);
}

static bool tell_info(const struct asked *asked)
{
    const struct simserver_config *config = &asked->server->config;
    buf_printf(&asked->server->text,
               "{\"version\":\"1.0.1\",\"incremental_streaming_output\":true,\"max_req_input_len\":%u,"
               "\"chunked_prefill_size\":%u,"
               "\"max_total_num_tokens\":%u,\"page_size\":%d,\"enable_priority_scheduling\":true,"
               "\"default_priority_value\":%s,\"enable_hierarchical_cache\":%s,\"hicache_ratio\":%g}",
               config->context_tokens - 1, config->step_tokens, config->pool_tokens, BLOCK_TOKENS,
               config->lacks_flags ? "null" : "5", config->host_tokens > 0 ? "true" : "false",
               (double)config->host_tokens / config->pool_tokens);
    return answer(asked);
}

static bool tokenize(const struct asked *asked)
{
    const struct bytes text = json_string(json_get(asked->json, "prompt"));
    struct json_writer json = json_writer_of(&asked->server->text, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_count(&json, "max_model_len", asked->server->config.context_tokens);
    json_begin_array(&json, "tokens");
    for (size_t i = 0; i < text.length; i++) {
        json_add_count(&json, NULL, asked->server->config.vocab.bytes[text.data[i]]);
    }
    json_end(&json);
    json_end(&json);
    return answer(asked);
}

/* It takes the IDs of a chat's answer. */
static bool detokenize(const struct asked *asked)
{
    const struct json *ids = json_get(asked->json, "tokens");
    buf_append_text(&asked->server->text, "{\"prompt\":\"");
    for (size_t i = 0; i < json_count(ids); i++) {
        buf_append_text(&asked->server->text,
                        outputs_text_of((uint32_t)json_integer(json_at(ids, i), 0), (char[2]){0}));
    }
    buf_append_text(&asked->server->text, "\"}");
    return answer(asked);
}

static bool tell_metrics(const struct asked *asked)
{
    struct simserver *server = asked->server;
    EACH_RANK (rank, server) {
        const struct figures *figures = &rank->published;
        const struct {
            const char *name;
            uint64_t value;
        } rows[] = {
            {"num_requests_running", figures->running},
            {"num_requests_waiting", figures->waiting},
            {"iteration_tokens_total_count", figures->output_steps},
            {"prompt_tokens_total", figures->prompt_tokens},
            {"prompt_tokens_cached_total", figures->cached_tokens},
            {"generation_tokens_total", figures->output_tokens},
            {"time_to_first_token_seconds_count", figures->first_tokens},
            {"num_preemptions_total", figures->preemptions},
        };
        for (size_t i = 0; i < COUNT_OF(rows); i++) {
            buf_printf(&server->text, "vllm:%s{engine=\"%td\"} %" PRIu64 ".0\n", rows[i].name, rank - server->ranks,
                       rows[i].value);
        }
        buf_printf(&server->text, "vllm:num_requests_waiting_by_reason{engine=\"%td\",reason=\"deferred\"} %u.0\n",
                   rank - server->ranks, figures->deferred);
        buf_printf(&server->text, "vllm:kv_cache_usage_perc{engine=\"%td\"} %f\n", rank - server->ranks,
                   figures->usage);
    }
    buf_printf(&server->text, "vllm:cache_config_info{kv_cache_size_tokens=\"%u\"} 1.0\n", server->config.pool_tokens);
    if (server->config.host_tokens > 0 && !server->config.hides_host) {
        buf_printf(&server->text, "vllm:kv_offload_config_info{cpu_kv_cache_size_tokens=\"%u\"} 1.0\n",
                   server->config.host_tokens);
    }
    return answer(asked);
}

static bool tell_loads(const struct asked *asked)
{
    struct json_writer json = json_writer_of(&asked->server->text, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_begin_array(&json, "loads");
    EACH_RANK (rank, asked->server) {
        const struct figures *figures = &rank->published;
        json_begin_object(&json, NULL);
        json_add_count(&json, "max_running_requests", asked->server->config.slots);
        json_add_count(&json, "num_running_reqs", figures->running);
        json_add_count(&json, "num_waiting_reqs", figures->waiting);
        json_add_count(&json, "num_unreceived_reqs",
                       rank->waiting_count - MIN_OF(figures->waiting, rank->waiting_count));
        json_add_fixed(&json, "token_usage", figures->usage, 4);
        json_add_count(&json, "total_prefill_uncached_tokens", figures->computed_tokens);
        json_add_count(&json, "total_prefill_steps", figures->prefill_steps);
        json_add_count(&json, "total_prefill_busy_us", (uint64_t)(1e6 * figures->prefill_s));
        buf_printf(json_add_raw(&json, "decode_moments"), "[%" PRIu64 ",%" PRIu64 ",%.0f,0,0,%" PRIu64 "]",
                   figures->decode_steps, figures->decoded_tokens, 1e6 * figures->decode_s, figures->decoded_tokens);
        json_end(&json);
    }
    json_end(&json);
    json_end(&json);
    return answer(asked);
}

/* ---- adapters and sleep */

static struct adapter_state *find_adapter(const struct asked *asked, const char *key)
{
    for (size_t i = 0; i < asked->server->adapters.count; i++) {
        if (json_is_string(json_get(asked->json, key), asked->server->adapters.items[i].name)) {
            return &asked->server->adapters.items[i];
        }
    }
    return NULL;
}

static bool load_adapter(const struct asked *asked)
{
    const struct simserver_config *config = &asked->server->config;
    if (config->step_adapters == 0) {
        return refuse(asked, 404, "it was started without adapters");
    }
    if (find_adapter(asked, "lora_name") != NULL) {
        return refuse(asked, 400, "that adapter has already been loaded");
    }
    if (config->adapter_fits != NULL &&
        !config->adapter_fits(config->context, json_text(json_get(asked->json, "lora_path")))) {
        return refuse(asked, 400, "that adapter does not fit the model");
    }
    (void)bytes_to_text(ARRAY_PUSH(&asked->server->adapters)->name, NAME_BYTES,
                        json_string(json_get(asked->json, "lora_name")));
    return answer(asked);
}

static bool unload_adapter(const struct asked *asked)
{
    struct adapter_state *adapter = find_adapter(asked, "lora_name");
    if (adapter == NULL) {
        return refuse(asked, 404, "there is no such adapter");
    }
    *adapter = asked->server->adapters.items[--asked->server->adapters.count];
    return answer(asked);
}

static bool begin_sleep_call(const struct asked *asked, bool will_sleep)
{
    struct simserver *server = asked->server;
    CHECK(server->sleep_us == UINT64_MAX);
    server->will_sleep = will_sleep;
    server->sleep_call = asked->request->call;
    server->sleep_us = server->now_us + (uint64_t)(1e6 * server->config.pace.sleep_s);
    return false;
}

static bool fall_asleep(const struct asked *asked)
{
    return begin_sleep_call(asked, true);
}

static bool wake(const struct asked *asked)
{
    return begin_sleep_call(asked, false);
}

/* ---- prompts */

static uint32_t count_of(const struct json *object, const char *key, uint32_t otherwise)
{
    return (uint32_t)json_integer(json_get(object, key), otherwise);
}

static bool is_set(const struct json *object, const char *key)
{
    return json_bool(json_get(object, key), false);
}

static uint32_t word_of(const void *data, size_t length)
{
    return ID_WORDS + (uint32_t)(hash_xx64(data, length, 0) % WORDS);
}

static void add_words(struct request *request, struct bytes text)
{
    for (size_t at = 0; at < text.length; at += WORD_BYTES) {
        *ARRAY_PUSH(&request->ids) = word_of(text.data + at, MIN_OF(text.length - at, (size_t)WORD_BYTES));
    }
}

/* A chat's prompt has all texts of its messages, and the roles too. */
static void render(struct request *request, const struct json *value)
{
    struct bytes key;
    const struct json *member;
    add_words(request, json_string(value));
    for (size_t i = 0; json_at(value, i) != NULL; i++) {
        render(request, json_at(value, i));
    }
    for (void *at = NULL; json_next(value, &at, &key, &member);) {
        render(request, member);
    }
}

/* Their tokens come before the prompt's IDs. */
static void add_images(struct request *request, size_t images)
{
    const size_t tokens = images * SIMSERVER_IMAGE_TOKENS;
    if (tokens == 0) {
        return;
    }
    ARRAY_RESERVE(request->ids.items, request->ids.capacity, request->ids.count + tokens);
    memmove(request->ids.items + tokens, request->ids.items, request->ids.count * sizeof(uint32_t));
    memset(request->ids.items, 0, tokens * sizeof(uint32_t));
    request->ids.count += tokens;
}

/* The base model has no name here. */
static bool read_common(const struct asked *asked)
{
    struct request *request = asked->request;
    const char *adapter_key = is_sglang(asked->server) ? "lora_path" : "model";
    const struct adapter_state *adapter = find_adapter(asked, adapter_key);
    request->is_streamed = is_set(asked->json, "stream");
    request->counts_always =
        is_set(json_get(asked->json, "stream_options"), "continuous_usage_stats") && !asked->server->config.counts_late;
    const int64_t sglang_priority = asked->server->config.lacks_flags ? INT64_MAX : 5;
    request->priority = json_integer(json_get(asked->json, "priority"), is_sglang(asked->server) ? sglang_priority : 0);
    (void)bytes_to_text(request->salt, NAME_BYTES, json_string(json_get(asked->json, "cache_salt")));
    if (adapter == NULL) {
        return json_get(asked->json, adapter_key) == NULL || refuse(asked, 404, "there is no such model or adapter");
    }
    memcpy(request->adapter, adapter->name, NAME_BYTES);
    request->flaw = adapter->is_damaged ? SIMSERVER_LOOPS : SIMSERVER_SOUND;
    return true;
}

static bool generate(const struct asked *asked)
{
    struct request *request = asked->request;
    const struct json *sampling = json_get(asked->json, "sampling_params");
    request->form = FORM_IDS;
    request->max_tokens = count_of(sampling, is_sglang(asked->server) ? "max_new_tokens" : "max_tokens", 0);
    request->event_tokens = count_of(sampling, "stream_interval", request->event_tokens);
    request->has_scores = json_get(sampling, "logprobs") != NULL || is_set(asked->json, "return_logprob");
    request->scores_prompt = json_get(sampling, "prompt_logprobs") != NULL;
    add_images(request, json_count(json_get(asked->json, is_sglang(asked->server) ? "image_data" : "content_parts")));
    return read_common(asked);
}

/* Only vLLM tells a chat's IDs, and takes IDs in place of its messages. */
static bool chat(const struct asked *asked)
{
    struct request *request = asked->request;
    const struct json *given = json_get(json_get(asked->json, "kv_transfer_params"), "prompt_token_ids");
    request->form = FORM_CHAT;
    request->max_tokens = count_of(asked->json, "max_completion_tokens", count_of(asked->json, "max_tokens", 0));
    request->has_scores = is_set(asked->json, "logprobs");
    request->returns_ids = !is_sglang(asked->server) && is_set(asked->json, "return_token_ids");
    for (size_t i = 0; !is_sglang(asked->server) && i < json_count(given); i++) {
        *ARRAY_PUSH(&request->ids) = (uint32_t)json_integer(json_at(given, i), 0);
    }
    if (request->ids.count == 0) {
        const uint32_t plain =
            is_set(json_get(asked->json, "chat_template_kwargs"), "enable_thinking") ? ID_THINKS : ID_WORDS;
        *ARRAY_PUSH(&request->ids) = json_count(json_get(asked->json, "tools")) > 0 ? ID_TOOLS : plain;
        render(request, json_get(asked->json, "messages"));
        *ARRAY_PUSH(&request->ids) = ID_ASSISTANT;
    }
    return is_set(asked->json, "stream") ? read_common(asked) : refuse(asked, 400, "only streamed chats are simulated");
}

/* Only a sleeper's probe asks for this, and takes its answer in a chat's form, too. */
static bool complete(const struct asked *asked)
{
    asked->request->form = FORM_CHAT;
    asked->request->max_tokens = count_of(asked->json, "max_tokens", 0);
    *ARRAY_PUSH(&asked->request->ids) = ID_WORDS;
    render(asked->request, json_get(asked->json, "prompt"));
    *ARRAY_PUSH(&asked->request->ids) = ID_ASSISTANT;
    return read_common(asked);
}

static struct bytes after(struct bytes text, const char *mark)
{
    const uint8_t *found = memmem(text.data, text.length, mark, strlen(mark));
    const size_t skipped = found != NULL ? (size_t)(found - text.data) + strlen(mark) : text.length;
    return bytes_of(text.data + skipped, text.length - skipped);
}

static bool transcribe(const struct asked *asked)
{
    static const char boundary[] = "\r\n--";
    struct bytes file = after(after(asked->body, "filename="), "\r\n\r\n");
    if (!bytes_contains(file, boundary)) {
        return refuse(asked, 400, "the form has no file");
    }
    file.length -= after(file, boundary).length + strlen(boundary);
    const size_t second_bytes = bytes_starts_with(file, BYTES_LITERAL("RIFF")) ? WAV_BYTES : SIMSERVER_AUDIO_BYTES;
    asked->request->form = FORM_TRANSCRIPTION;
    asked->request->max_tokens = MAX_OF((uint32_t)(file.length / second_bytes), 1U) * SIMSERVER_AUDIO_TOKENS;
    *ARRAY_PUSH(&asked->request->ids) = word_of(file.data, file.length);
    return true;
}

/* ---- all paths */

static const struct endpoint {
    const char *paths[2]; /* by enum simserver_kind; "": that kind lacks it */
    bool (*take)(const struct asked *asked);
} endpoints[] = {
    {{"/inference/v1/generate", "/generate"}, generate},
    {{"/metrics", ""}, tell_metrics},
    {{"", "/v1/loads"}, tell_loads},
    {{"/v1/chat/completions", "/v1/chat/completions"}, chat},
    {{"/v1/completions", "/v1/completions"}, complete},
    {{"/v1/audio/transcriptions", "/v1/audio/transcriptions"}, transcribe},
    {{"/version", ""}, tell_version},
    {{"", "/server_info"}, tell_info},
    {{"/tokenize", "/tokenize"}, tokenize},
    {{"/detokenize", ""}, detokenize},
    {{"/v1/load_lora_adapter", "/load_lora_adapter"}, load_adapter},
    {{"/v1/unload_lora_adapter", "/unload_lora_adapter"}, unload_adapter},
    {{"/sleep", "/release_memory_occupation"}, fall_asleep},
    {{"/wake_up", "/resume_memory_occupation"}, wake},
};

/* The prompt's IDs go straight into the request, because a tree of them would cost more than all of its steps. */
static enum status parse(const struct asked *asked, struct json **out)
{
    const struct bytes ids = after(asked->body, is_sglang(asked->server) ? "\"input_ids\":[" : "\"token_ids\":[");
    size_t at = 0;
    struct buf rest;
    while (at < ids.length && isdigit(ids.data[at])) {
        uint32_t id = 0;
        for (; at < ids.length && isdigit(ids.data[at]); at++) {
            id = 10 * id + ids.data[at] - '0';
        }
        *ARRAY_PUSH(&asked->request->ids) = id;
        at += at < ids.length && ids.data[at] == ',';
    }
    buf_init(&rest, asked->body.length);
    buf_append(&rest, asked->body.data, asked->body.length - ids.length);
    buf_append(&rest, ids.data + at, ids.length - at);
    const enum status status = json_parse(buf_bytes(&rest), out, NULL);
    buf_free(&rest);
    return status;
}

bool endpoints_take(struct simserver *server, struct request *request, const char *path, struct bytes body, int *rank)
{
    struct asked asked = {server, request, body, NULL};
    const struct endpoint *endpoint = endpoints;
    struct json *json = NULL;
    while (!bytes_is(bytes_of(path, strcspn(path, "?")), endpoint->paths[server->config.kind])) {
        if (++endpoint == endpoints + COUNT_OF(endpoints)) {
            return refuse(&asked, 404, "there is no such path");
        }
    }
    if (body.length > 0 && endpoint->take != transcribe && parse(&asked, &json) != STATUS_OK) {
        return refuse(&asked, 400, "the body is not JSON");
    }
    asked.json = json;
    if (is_sglang(server) && endpoint->take == generate) { /* only its chats take the header */
        *rank = (int)json_integer(json_get(json, "routed_dp_rank"), SIMSERVER_ANY_RANK);
    }
    const bool has_prompt = endpoint->take(&asked);
    json_free(json);
    return has_prompt;
}
