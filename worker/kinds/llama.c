/* worker/kinds/llama.c: llama.cpp's llama-server, through /completion.
 *
 * Its memory is divided into slots of one context each, so that no request can run out of it. It has no stop ids, no
 * min_tokens, no priorities and no cache salt. It sends no event for an id that ends inside a UTF-8 character; the count
 * and the text of the next event show what is missing. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "worker/kinds/flags.h"
#include "worker/kinds/parts.h"

enum {
    SLOTS_DEFAULT = 4,
    SLOTS_MAX = 256,
    CONTEXT_DEFAULT_TOKENS = 16384, /* every slot has the memory for a whole context from the start */
    PENALTY_WINDOW_TOKENS = 64
};

static const struct flags_row flags[] = {
    {"--chat-template-file", FLAGS_OF_CHATS, FLAGS_TEMPLATE, NULL},
    {"--chat-template-kwargs", FLAGS_OF_CHATS, FLAGS_DEFAULT, "chat_template_kwargs"},
    {"--jinja", FLAGS_OF_CHATS, FLAGS_DROPPED, FLAGS_NOTE_ALWAYS},
    {"--chat-template --reasoning*", FLAGS_OF_CHATS, FLAGS_DROPPED, FLAGS_NOTE_TEXT},
    {"-a --alias", FLAGS_OF_API, FLAGS_ALIASES, NULL},
    {"--temp", FLAGS_OF_API, FLAGS_DEFAULT, "temperature"},
    {"--top-k", FLAGS_OF_API, FLAGS_DEFAULT, "top_k"},
    {"--top-p", FLAGS_OF_API, FLAGS_DEFAULT, "top_p"},
    {"--min-p", FLAGS_OF_API, FLAGS_DEFAULT, "min_p"},
    {"--repeat-penalty", FLAGS_OF_API, FLAGS_DEFAULT, "repetition_penalty"},
    {"--presence-penalty", FLAGS_OF_API, FLAGS_DEFAULT, "presence_penalty"},
    {"--frequency-penalty", FLAGS_OF_API, FLAGS_DEFAULT, "frequency_penalty"},
    {"--api-key*", FLAGS_OF_API, FLAGS_DROPPED, FLAGS_NOTE_KEYS},
    {"--host --port --ssl-*", FLAGS_OF_API, FLAGS_DROPPED, FLAGS_NOTE_HTTP},
    {0},
};

static const char *const allowed_arguments[] = {
    "-b",
    "--batch-size",
    "-c",
    "--ctx-size",
    "-cram",
    "--cache-ram",
    "-ctk",
    "--cache-type-k",
    "-ctv",
    "--cache-type-v",
    "-cmoe",
    "--cpu-moe",
    "-fa",
    "--flash-attn",
    "-ncmoe",
    "--n-cpu-moe",
    "-ngl",
    "--gpu-layers",
    "-np",
    "--parallel",
    "-sm",
    "--split-mode",
    "-t",
    "--threads",
    "-tb",
    "--threads-batch",
    "-ts",
    "--tensor-split",
    "-ub",
    "--ubatch-size",
    "--fit",
    "--mlock",
    "--no-mmap",
    "--n-gpu-layers",
    "--no-warmup",
    "--numa",
    "--poll",
    "--swa-full",
    "--load-mode",
    "--jinja",
    "--reasoning",
    "--reasoning-format",
    "--reasoning-budget",
    NULL,
};

/* The value that the operator gave a flag, by either of its names; NULL: none. */
static const char *given(const struct kind_launch *launch, const char *flag, const char *short_flag)
{
    for (size_t i = 0; i < launch->arguments_count; i++) {
        const char *argument = launch->arguments[i];
        const struct bytes name = bytes_of(argument, strcspn(argument, "="));
        if (bytes_equal(name, bytes_of_text(flag)) || bytes_equal(name, bytes_of_text(short_flag))) {
            const char *next = i + 1 < launch->arguments_count ? launch->arguments[i + 1] : "";
            return argument[name.length] == '=' ? argument + name.length + 1 : next;
        }
    }
    return NULL;
}

/* It warns of a flag that is there twice. */
static void add_default(const struct kind_launch *launch, struct kind_words *arguments, const char *flag,
                        const char *short_flag, uint64_t value)
{
    if (given(launch, flag, short_flag) == NULL) {
        kind_words_add(arguments, "%s", flag);
        kind_words_add(arguments, "%" PRIu64, value);
    }
}

/* It doesn't take --flag=value. */
static void add_argument(struct kind_words *arguments, const char *argument)
{
    const char *equals = argument[0] == '-' ? strchr(argument, '=') : NULL;
    if (equals != NULL) {
        kind_words_add(arguments, "%.*s", (int)(equals - argument), argument);
    }
    kind_words_add(arguments, "%s", equals != NULL ? equals + 1 : argument);
}

static uint64_t slot_tokens(const struct kind_launch *launch)
{
    uint64_t tokens = launch->context_tokens;
    if (tokens == 0) {
        const uint64_t own = launch->model_context_tokens > 0 ? launch->model_context_tokens : UINT32_MAX;
        tokens = MIN_OF(own, (uint64_t)CONTEXT_DEFAULT_TOKENS);
    }
    return launch->pool_tokens > 0 ? MIN_OF(tokens, launch->pool_tokens) : tokens;
}

static uint64_t slots_of(const struct kind_launch *launch, uint64_t tokens)
{
    const char *parallel = given(launch, "--parallel", "-np");
    const long wanted = parallel != NULL ? strtol(parallel, NULL, 10) : 0;
    const uint64_t fitting = launch->pool_tokens > 0 ? launch->pool_tokens / tokens : SLOTS_DEFAULT;
    return MIN_OF(wanted > 0 ? (uint64_t)wanted : fitting, (uint64_t)SLOTS_MAX);
}

static void command(const struct kind_launch *launch, struct kind_words *arguments, struct kind_words *environment)
{
    const uint64_t tokens = slot_tokens(launch);
    const uint64_t slots = slots_of(launch, tokens);
    (void)environment;
    kind_words_add(arguments, "%s", launch->program);
    kind_words_add(arguments, "--model");
    kind_words_add(arguments, "%s", launch->model_path);
    kind_words_add(arguments, "--host"); /* a name that ends with .sock is a Unix socket */
    kind_words_add(arguments, "%s", launch->socket_path);
    kind_words_split(arguments, "--offline --no-ui --no-slots --metrics");
    add_default(launch, arguments, "--parallel", "-np", slots);
    add_default(launch, arguments, "--ctx-size", "-c", slots * tokens);
    if (launch->threads > 0) {
        add_default(launch, arguments, "--threads", "-t", launch->threads);
    }
    if (!launch->caches) {
        kind_words_add(arguments, "--no-cache-prompt");
        add_default(launch, arguments, "--cache-ram", "-cram", 0);
    }
    if (launch->embeds) { /* a text must fit one step */
        kind_words_add(arguments, "--embeddings");
        add_default(launch, arguments, "--batch-size", "-b", tokens);
        add_default(launch, arguments, "--ubatch-size", "-ub", tokens);
    }
    for (size_t i = 0; i < launch->arguments_count; i++) {
        add_argument(arguments, launch->arguments[i]);
    }
}

static enum status read_about(const struct json *answer, struct kind_facts *facts, struct error *error)
{
    const struct bytes build = json_string(json_get(answer, "build_info")); /* b9222-3c585b3 */
    facts->context_tokens = parts_read_count(json_get(json_get(answer, "default_generation_settings"), "n_ctx"));
    facts->slots = parts_read_count(json_get(answer, "total_slots"));
    facts->pool_tokens = (uint64_t)facts->slots * facts->context_tokens;
    if (build.length == 0 || facts->pool_tokens == 0) {
        return error_set(error, STATUS_CORRUPT, "it has no build_info, n_ctx or total_slots");
    }
    if (json_kind(json_get(json_get(answer, "modalities"), "vision")) == JSON_TRUE) {
        bytes_to_text(facts->image_marker, sizeof(facts->image_marker), json_string(json_get(answer, "media_marker")));
    }
    const size_t skipped = build.data[0] == 'b';
    parts_read_version(bytes_of(build.data + skipped, build.length - skipped), facts->version);
    return STATUS_OK;
}

static void write_tokenize(struct bytes text, struct buf *body)
{
    struct json_writer json = parts_begin(body);
    json_add_bool(&json, "add_special", false);
    json_add_bytes(&json, "content", text);
    json_end(&json);
}

static enum status read_load(struct bytes metrics, struct kind_facts *facts, struct error *error)
{
    double steps;
    if (!parts_read_metric(metrics, "llamacpp:n_decode_total", &steps)) {
        return error_set(error, STATUS_CORRUPT, "it has no count of steps");
    }
    facts->progress = hash_xx64(&steps, sizeof(steps), 0);
    return STATUS_OK;
}

/* Its defaults aren't neutral, and it applies the temperature last, so everything is said. All three penalties look at one
 * window of prompt and output: the whole text is right for repetition, but would let a long prompt dominate the others. */
static void write_sampling(const struct kind_request *request, struct json_writer *json)
{
    const bool counts_output = request->presence != 0 || request->frequency != 0;
    const uint32_t whole_text = request->repetition != 1 ? request->ids_count + request->max_tokens : 0;
    buf_append_text(json_add_raw(json, "samplers"), "[\"penalties\",\"temperature\",\"top_k\",\"top_p\",\"min_p\"]");
    parts_write_seed(json, request);
    json_add_number(json, "temperature", (double)request->temperature);
    json_add_number(json, "top_k", request->top_k);
    json_add_number(json, "top_p", (double)request->top_p);
    json_add_number(json, "min_p", (double)request->min_p);
    json_add_number(json, "presence_penalty", (double)request->presence);
    json_add_number(json, "frequency_penalty", (double)request->frequency);
    json_add_number(json, "repeat_penalty", (double)request->repetition);
    json_add_number(json, "repeat_last_n", counts_output ? PENALTY_WINDOW_TOKENS : whole_text);
    json_begin_array(json, "logit_bias");
    for (uint32_t i = 0; i < request->biases_count; i++) {
        json_begin_array(json, NULL);
        json_add_count(json, NULL, request->biases[i].id);
        json_add_number(json, NULL, (double)request->biases[i].bias);
        json_end(json);
    }
    json_end(json);
}

static void write_prompt(const struct kind_request *request, struct json_writer *json)
{
    if (request->images_count == 0) {
        parts_write_ids(json, "prompt", request->ids, request->ids_count);
        return;
    }
    json_begin_object(json, "prompt");
    json_add_bytes(json, "prompt_string", request->text);
    json_begin_array(json, "multimodal_data");
    for (uint32_t i = 0; i < request->images_count; i++) {
        parts_write_image(json, NULL, &request->images[i], false);
    }
    json_end(json);
    json_end(json);
}

static void write_request(const struct kind_request *request, struct buf *body)
{
    struct json_writer json = parts_begin(body);
    json_add_bool(&json, "return_tokens", true);
    write_prompt(request, &json);
    json_add_bool(&json, "stream", !request->unstreamed);
    json_add_bool(&json, "return_progress", !request->unstreamed);
    json_add_bool(&json, "cache_prompt", request->shares_cache);
    json_add_bool(&json, "ignore_eos", request->ignore_eos);
    json_add_number(&json, "n_predict", request->max_tokens);
    json_add_number(&json, "n_probs", request->scores > 0 ? MAX_OF(request->scores - 1, 1U) : 0);
    write_sampling(request, &json);
    parts_write_text(&json, "grammar", request->grammar);
    /* It parses all output as a chat message, and fails the request if that isn't valid UTF-8. This parser reads nothing. */
    json_add_text(&json, "chat_parser", "{\"parsers\":[{\"type\":\"epsilon\"}],\"rules\":{},\"root\":0}");
    /* Else the last event repeats the prompt as text. */
    buf_append_text(json_add_raw(&json, "response_fields"),
                    "[\"tokens\",\"tokens_predicted\",\"stop\",\"stop_type\",\"completion_probabilities\"]");
    json_end(&json);
}

static enum status read_event(const struct json *event, struct kind_event *out, struct error *error)
{
    const struct json *stop = json_get(event, "stop");
    const struct json *progress = json_get(event, "prompt_progress");
    if (json_kind(stop) != JSON_TRUE && json_kind(stop) != JSON_FALSE) {
        return error_set(error, STATUS_CORRUPT, "an event doesn't say whether it is the last");
    }
    if (progress != NULL) { /* its tokens_predicted is left over from the slot's previous request */
        *out = (struct kind_event){.prompt_tokens = parts_read_count(json_get(progress, "total")),
                                   .tells_cached = true,
                                   .cached_tokens = parts_read_count(json_get(progress, "cache"))};
        return STATUS_OK;
    }
    *out = (struct kind_event){.ids = json_get(event, "tokens"),
                               .scores = json_get(event, "completion_probabilities"),
                               .made = parts_read_count(json_get(event, "tokens_predicted")),
                               .text = json_string(json_get(event, "content"))};
    if (json_kind(stop) == JSON_TRUE) {
        out->end = json_is_string(json_get(event, "stop_type"), "limit") ? KIND_LENGTH : KIND_STOPPED;
    }
    return STATUS_OK;
}

static void write_passed(const struct kind_request *request, struct json_writer *json)
{
    parts_write_usage(json, request);
    json_add_bool(json, "timings_per_token", true);
    json_add_bool(json, "cache_prompt", request->shares_cache);
    if (request->has_seed) {
        json_add_count(json, "seed", (uint32_t)request->seed);
    }
}

static bool write_option(const struct json *options, const char *name, struct json_writer *json)
{
    const struct json *value = json_get(options, name);
    if (strcmp(name, "structured_outputs") == 0) {
        return parts_write_option(json, "grammar", json_get(value, "grammar"), "");
    }
    if (strcmp(name, "tool_choice") == 0 && json_kind(value) == JSON_OBJECT) {
        return false;
    }
    return parts_write_option(json, strcmp(name, "repetition_penalty") == 0 ? "repeat_penalty" : name, value,
                              PARTS_ONLY_OF_VLLM "|min_tokens|stop_token_ids|skip_special_tokens|separate_reasoning");
}

const struct kind kind_llama = {
    .name = "llama.cpp",
    .program = "llama-server",
    .version_argument = "--version",
    .version_prefix = "version: ",
    .version_min = "9222",
    .version_unnumbered = "1",
    .allowed_arguments = allowed_arguments,
    .flags = flags,
    .features = KIND_PROMPT_PENALTIES | KIND_GRAMMARS | KIND_SCORES | KIND_EMBEDS | KIND_IMAGES | KIND_IMAGE_MARKERS,
    .temperature_max = 100,
    .penalty_max = 100,
    .repetition_max = 100,
    .token_open = "<[",
    .token_close = "]>",
    .scores_id = "id",
    .fallback = &kind_completions,
    .fallback_advice = "used as 'completions'; llama-server b9222 or later would add token ids, schemas, forced tool "
                       "calls and logprobs",
    .command = command,
    .about_path = "/props",
    .read_about = read_about,
    .tokenize_path = "/tokenize",
    .write_tokenize = write_tokenize,
    .load_path = "/metrics",
    .has_metrics = true,
    .read_load = read_load,
    .generate_path = "/completion",
    .write_request = write_request,
    .write_passed = write_passed,
    .write_option = write_option,
    .read_event = read_event,
};
