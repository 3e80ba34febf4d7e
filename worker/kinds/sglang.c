/* worker/kinds/sglang.c: SGLang, through /generate.
 *
 * It has no Unix socket, so it gets a port and a key. It refuses a request with status 200: in an error event, or in an
 * event that is aborted and has an id that means nothing.
 *
 * KV transfer goes through HiCache's host memory, with sglang_store.py as its storage back end. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "proto/settings.h"
#include "worker/kinds/flag_tables.h"
#include "worker/kinds/parts.h"

enum { HOST_POOLS_MAX = 1000 };
enum { PULL_PATIENCE_S = 8 }; /* and a quarter for each 1,024 tokens. The store gives up a silent sibling sooner */

/* Its usual page of one token is too small for the mirror. Most families that need another size override ours, but these
 * get theirs only if none is given. So do hybrid models, which fail with any other. */
static bool chooses_page_size(const char *model_class)
{
    static const char *const families[] = {
        "BailingMoeV3VL",  "GigaChat35",         "Inkling",   "InternS2Mobius", "JetNemotron", "JetVLM",
        "Lfm2ForCausalLM", "Lfm2MoeForCausalLM", "MiniMaxM3", "Step5",          "Zaya"};
    bool chooses = false;
    for (size_t i = 0; model_class != NULL && i < COUNT_OF(families) && !chooses; i++) {
        chooses = strncmp(model_class, families[i], strlen(families[i])) == 0;
    }
    return chooses;
}

static void add_host_tier(const struct kind_launch *launch, struct kind_words *arguments)
{
    const uint64_t ranks = (uint64_t)launch->ranks * MAX_OF(launch->data_ranks, 1U);
    kind_words_add(arguments, "--enable-hierarchical-cache");
    if (!parts_has_flag(launch, "--hicache-ratio")) { /* it takes whole gigabytes for each rank */
        kind_words_add(arguments, "--hicache-size=%" PRIu64,
                       MAX_OF(launch->host_bytes / ranks / 1000000000, (uint64_t)1));
    }
}

static void add_transfer(const struct kind_launch *launch, struct kind_words *arguments, struct kind_words *environment)
{
    const struct kind_transfer *transfer = &launch->transfer;
    parts_add_ucx(transfer, environment);
    kind_words_add(arguments, SETTING_STORE_ARGUMENT "=dynamic");
    struct buf config;
    buf_init(&config, JSON_LENGTH_MAX);
    struct json_writer json = parts_begin(&config);
    json_add_text(&json, "backend_name", "shoal");
    json_add_text(&json, "module_path", KIND_STORE_MODULE);
    json_add_text(&json, "class_name", "Store");
    json_add_count(&json, "interface_v1", 1);
    json_add_count(&json, "prefetch_threshold", KIND_PULL_TOKENS_MIN);
    json_add_count(&json, "prefetch_timeout_base", PULL_PATIENCE_S);
    json_add_text(&json, "model", launch->model_path);
    json_add_text(&json, "host", launch->own_host);
    json_add_count(&json, "port", transfer->port);
    json_add_count(&json, "ports", transfer->ports);
    json_end(&json);
    kind_words_add(arguments, SETTING_STORE_ARGUMENT "-extra-config=%s", buf_text(&config));
    buf_free(&config);
}

/* PyTorch's store for the ranks' rendezvous would listen on all interfaces, without a key. One file can't serve several
 * data-parallel groups that each have ranks to introduce. */
static void add_rendezvous(const struct kind_launch *launch, struct kind_words *environment)
{
    const bool has_groups = launch->data_ranks > 1 && (launch->ranks > 1 || launch->stages > 1);
    if (launch->rendezvous_path == NULL || launch->nodes > 1 || has_groups) {
        return;
    }
    kind_words_add(environment, "SGLANG_DISTRIBUTED_INIT_METHOD_OVERRIDE=file://%s", launch->rendezvous_path);
    kind_words_add(environment, "MASTER_ADDR=127.0.0.1");
    kind_words_add(environment, "MASTER_PORT=%u", launch->port); /* on CPUs, these two name its shared memory */
}

static void add_layout(const struct kind_launch *launch, struct kind_words *arguments)
{
    kind_words_add(arguments, "--tp-size=%u", launch->ranks);
    if (launch->data_ranks > 1) {
        kind_words_add(arguments, "--dp-size=%u", launch->data_ranks);
    }
    if (launch->stages > 1) {
        kind_words_add(arguments, "--pp-size=%u", launch->stages);
    }
    if (launch->nodes > 1) {
        kind_words_add(arguments, "--nnodes=%u", launch->nodes);
        kind_words_add(arguments, "--node-rank=%u", launch->node_rank);
        kind_words_add(arguments,
                       strchr(launch->leader_host, ':') ? "--dist-init-addr=[%s]:%u" : "--dist-init-addr=%s:%u",
                       launch->leader_host, launch->leader_port);
    }
}

static void command(const struct kind_launch *launch, struct kind_words *arguments, struct kind_words *environment)
{
    kind_words_split(environment, PARTS_NO_TELEMETRY);
    /* After a failed step it would hold its streams open for 5 to 65 s, to collect stack traces and core dumps. */
    kind_words_split(environment, "SGLANG_PYSPY_DUMP_BEFORE_CRASH=0 SGLANG_CUDA_COREDUMP_BEFORE_CRASH=0");
    kind_words_add(environment, "SGLANG_WARMUP_TIMEOUT=%d", KIND_START_S_MAX);
    parts_add_host(launch, "SGLANG_HOST_IP", environment);
    add_rendezvous(launch, environment);
    kind_words_add(arguments, "%s", launch->program);
    kind_words_split(arguments, "serve --model-type=llm");
    kind_words_add(arguments, "--model-path=%s", launch->model_path);
    kind_words_add(arguments, "--config"); /* it finds this flag only as a word of its own */
    kind_words_add(arguments, "%s", launch->settings_path);
    kind_words_split(arguments, "--log-level-http=warning --host=127.0.0.1");
    kind_words_add(arguments, "--port=%u", launch->port);
    add_layout(launch, arguments);
    if (launch->context_tokens > 0) {
        kind_words_add(arguments, "--context-length=%" PRIu32, launch->context_tokens);
    }
    if (launch->gpu_share_of_free > 0) { /* for weights and KV cache; activations and CUDA graphs come on top */
        kind_words_add(arguments, "--mem-fraction-static=%.4g", 0.8 * launch->gpu_share_of_free);
    } else if (launch->gpu_share > 0) { /* of a whole GPU, where they need no more than a tenth */
        kind_words_add(arguments, "--mem-fraction-static=%.4g", launch->gpu_share - 0.1);
    }
    if (launch->pool_tokens > 0) {
        kind_words_add(arguments, "--max-total-tokens=%" PRIu64, launch->pool_tokens);
    }
    if (launch->embeds) {
        kind_words_add(arguments, "--is-embedding");
    } else {
        kind_words_add(arguments, "--incremental-streaming-output");
        kind_words_split(arguments, launch->passes ? "--enable-cache-report" : "--sampling-defaults=openai");
        kind_words_split(arguments, "--enable-priority-scheduling --schedule-low-priority-values-first");
        kind_words_add(arguments, "--retraction-policy=priority"); /* or the shortest output makes room, of any tier */
        /* Beside that flag, a page size would cost it its fastest attention kernels. */
        if (!chooses_page_size(launch->model_class) && !parts_has_flag(launch, "--speculative-eagle-topk")) {
            kind_words_add(arguments, "--page-size=16");
        }
        if (!parts_has_flag(launch, "--attn-dp-size")) { /* which makes several caches, too */
            parts_add_kv_events(launch, "\"publisher\":\"zmq\"", arguments);
        }
    }
    if (launch->sleeps) { /* without the backup, it would wake with garbage for weights */
        kind_words_split(arguments, "--enable-memory-saver --enable-weights-cpu-backup");
    }
    if (launch->host_bytes > 0 && !launch->embeds) {
        add_host_tier(launch, arguments);
    }
    if (launch->transfer.ports > 0) {
        add_transfer(launch, arguments, environment);
    }
    if (parts_has_flag(
            launch, SETTING_STORE_ARGUMENT)) { /* its keys would have the model's path, which differs between nodes */
        kind_words_add(arguments, "--served-model-name=model");
    }
    if (launch->hides_images) { /* these caches know no salt; its prefix cache does, and covers images */
        kind_words_add(environment, "SGLANG_VLM_CACHE_SIZE_MB=0");
        kind_words_add(arguments, "--mm-preprocess-cache-size-mb=0");
    }
    parts_add_arguments(launch, arguments);
}

/* On the command line every user of the machine could read the key. Only the admin key may load adapters. */
static void write_settings(const struct kind_launch *launch, struct buf *file)
{
    buf_printf(file, "api-key: \"%s\"\n", launch->key);       /* lint: allow own-json: YAML, with a key that we drew */
    buf_printf(file, "admin-api-key: \"%s\"\n", launch->key); /* lint: allow own-json: likewise */
}

static bool is_text_only(const char *argument)
{
    return strcmp(argument, "--language-model-only") == 0 || strcmp(argument, "--disable-multimodal") == 0;
}

static bool is_on(const struct json *about, const char *flag)
{
    return json_bool(json_get(about, flag), false);
}

/* A size in gigabytes overrules the ratio. Its pool's size is in GiB, and both are those of one rank. */
static double host_pools_of(const struct json *about)
{
    const struct json *memory = json_get(json_at(json_get(about, "internal_states"), 0), "memory_usage");
    const double pool_bytes = json_number(json_get(memory, "kvcache"), 0) * (1 << 30);
    const double host_bytes = json_number(json_get(about, "hicache_size"), 0) * 1e9;
    return host_bytes > 0 && pool_bytes > 0 ? host_bytes / pool_bytes
                                            : fmax(json_number(json_get(about, "hicache_ratio"), 0), 1);
}

/* It keeps a few tokens of the context back. After a failover all but the last token of a stream may be prompt. */
static enum status read_about(const struct json *answer, struct kind_facts *facts, struct error *error)
{
    const uint32_t prompt_tokens = parts_read_count(json_get(answer, "max_req_input_len"));
    if (prompt_tokens == 0 || prompt_tokens == UINT32_MAX) {
        return error_set(error, STATUS_CORRUPT, "it has no max_req_input_len");
    }
    facts->context_tokens = prompt_tokens + 1;
    facts->pool_tokens = parts_read_count(json_get(answer, "max_total_num_tokens"));
    facts->block_tokens = parts_read_count(json_get(answer, "page_size"));
    facts->prefill_step_tokens = parts_read_count(json_get(answer, "chunked_prefill_size"));
    facts->has_no_chunks = json_integer(json_get(answer, "chunked_prefill_size"), 0) < 0;
    facts->lockstep_ranks = parts_read_count(json_get(answer, "attn_dp_size"));
    if (is_on(answer, "enable_hierarchical_cache")) {
        facts->host_pools = fmin(host_pools_of(answer), HOST_POOLS_MAX);
    }
    if (is_on(answer, "enable_priority_scheduling") &&
        json_kind(json_get(answer, "default_priority_value")) == JSON_NULL) {
        facts->harm_to_others = "its other clients wait for all of shoal's requests, even flex; start it with "
                                "--default-priority-value=5";
    }
    const enum status status = parts_read_about(answer, facts, error);
    if (!is_on(answer, "incremental_streaming_output") &&
        !is_on(answer, "is_embedding")) { /* each event would repeat all ids */
        return error_set(error, STATUS_UNSUPPORTED, "sglang was started without --incremental-streaming-output");
    }
    return status;
}

static double figure_of(const struct json *value)
{
    return parts_figure(json_number(value, -1));
}

/* decode_moments has sums over the decoding steps, and is null before the first one. */
enum moment { MOMENT_STEPS, MOMENT_STREAMS, MOMENT_US, MOMENT_TOKENS = 5 };

static double moment_of(const struct json *rank, enum moment moment)
{
    return parts_figure(json_number(json_at(json_get(rank, "decode_moments"), moment), 0));
}

/* Its scheduler's figures are up to 15 steps old. The front end adds the requests that came since. */
static void add_rank(const struct json *rank, size_t index, struct server_load *load)
{
    const double figures[SERVER_FIGURES] = {
        [SERVER_RUNNING] = figure_of(json_get(rank, "num_running_reqs")),
        [SERVER_WAITING] =
            figure_of(json_get(rank, "num_waiting_reqs")) + parts_read_count(json_get(rank, "num_unreceived_reqs")),
        [SERVER_KV_USAGE] = figure_of(json_get(rank, "token_usage")) / load->ranks,
        [SERVER_PROMPT_TOKENS] = (double)NAN,
        [SERVER_COMPUTED_TOKENS] = figure_of(json_get(rank, "total_prefill_uncached_tokens")),
        [SERVER_OUTPUT_TOKENS] = moment_of(rank, MOMENT_TOKENS),
        [SERVER_DRAFT_TOKENS] = moment_of(rank, MOMENT_TOKENS) - moment_of(rank, MOMENT_STREAMS),
        [SERVER_PREEMPTIONS] = (double)NAN};
    for (size_t i = 0; i < SERVER_FIGURES; i++) {
        load->of[i] = figures[i] + (index > 0 ? load->of[i] : 0);
    }
    load->steps[index % SERVER_RANKS_MAX] =
        figure_of(json_get(rank, "total_prefill_steps")) + moment_of(rank, MOMENT_STEPS);
    load->busy_s[index % SERVER_RANKS_MAX] =
        (figure_of(json_get(rank, "total_prefill_busy_us")) + moment_of(rank, MOMENT_US)) / 1e6;
}

static enum status read_load(struct bytes text, struct kind_facts *facts, struct error *error)
{
    struct json *answer = NULL;
    double steps = 0;
    const bool is_json = json_parse(text, &answer, &(struct error){0}) == STATUS_OK;
    const struct json *loads = is_json ? json_get(answer, "loads") : NULL;
    if (json_get(json_at(loads, 0), "total_prefill_steps") == NULL) {
        json_free(answer);
        return error_set(error, STATUS_CORRUPT, "it has no count of steps");
    }
    facts->load.ranks = (uint32_t)json_count(loads);
    facts->load.lacks_open_prompts = true;
    facts->batch_streams = 0;
    for (size_t i = 0; i < json_count(loads); i++) {
        add_rank(json_at(loads, i), i, &facts->load);
        facts->rank_progress[i % SERVER_RANKS_MAX] = facts->load.steps[i % SERVER_RANKS_MAX];
        steps += facts->load.steps[i % SERVER_RANKS_MAX];
        facts->batch_streams += parts_read_count(json_get(json_at(loads, i), "max_running_requests"));
    }
    json_free(answer);
    facts->progress = hash_xx64(&steps, sizeof(steps), 0);
    return STATUS_OK;
}

static void write_source(const struct kind_request *request, struct json_writer *json)
{
    const struct kind_source *source = &request->source;
    json_begin_object(json, "kv_hints");
    json_add_text(json, "protocol_version", "0.1");
    json_add_printf(json, "message_id", "%016" PRIx64, source->pull);
    json_begin_array(json, "actions");
    json_begin_object(json, NULL);
    json_add_text(json, "action_id", "pull");
    json_add_text(json, "action_type", "shoal.pull");
    json_add_text(json, "action_version", "1");
    json_begin_object(json, "payload");
    json_add_text(json, "host", source->host);
    json_add_count(json, "port", source->port);
    json_add_count(json, "lacks", request->ids_count - MIN_OF(source->tokens + 1, request->ids_count));
    json_end(json);
    json_end(json);
    json_end(json);
    json_end(json);
}

static void write_request(const struct kind_request *request, struct buf *body)
{
    struct json_writer json = parts_begin(body);
    json_add_bool(&json, "stream", true);
    parts_write_ids(&json, "input_ids", request->ids, request->ids_count);
    json_add_number(&json, "priority", request->priority);
    parts_write_text(&json, "cache_salt", bytes_of_text(request->cache_salt));
    parts_write_text(&json, "lora_path", bytes_of_text(request->adapter != NULL ? request->adapter : ""));
    if (request->source.port != 0) {
        write_source(request, &json);
    }
    if (request->has_rank) {
        json_add_count(&json, "routed_dp_rank", request->data_rank);
    }
    if (request->scores > 0) {
        json_add_bool(&json, "return_logprob", true);
        json_add_number(&json, "top_logprobs_num", request->scores - 1);
    }
    if (request->images_count > 0) {
        json_begin_array(&json, "image_data");
        for (uint32_t i = 0; i < request->images_count; i++) {
            parts_write_image(&json, NULL, &request->images[i], true);
        }
        json_end(&json);
    }
    json_begin_object(&json, "sampling_params");
    if (request->group_tokens > 1) {
        json_add_count(&json, "stream_interval", request->group_tokens);
    }
    if (request->has_seed) {
        json_add_count(&json, "sampling_seed", request->seed >> 1);
    }
    if (request->images_count > 0) { /* it refuses a limit beyond what they leave of the context, which only it knows */
        json_add_null(&json, "max_new_tokens");
    } else {
        json_add_number(&json, "max_new_tokens", request->max_tokens);
    }
    json_add_number(&json, "min_new_tokens", request->min_tokens);
    json_add_number(&json, "top_k", request->top_k > 0 ? (double)request->top_k : -1);
    parts_write_sampling(&json, request);
    parts_write_text(&json, "ebnf", request->grammar);
    json_end(&json);
    json_end(&json);
}

static enum status read_event(const struct json *event, struct kind_event *out, struct error *error)
{
    const struct json *about = json_get(event, "meta_info");
    const struct json *reason = json_get(about, "finish_reason");
    if (json_kind(about) != JSON_OBJECT) {
        return error_set(error, STATUS_CORRUPT, "an event has no meta_info");
    }
    if (json_is_string(json_get(reason, "type"), "abort")) {
        return parts_read_failure(json_get(reason, "message"), json_integer(json_get(reason, "status_code"), 0), error);
    }
    *out = (struct kind_event){.ids = json_get(event, "output_ids"),
                               .scores = json_get(about, "output_token_logprobs"),
                               .top_scores = json_get(about, "output_top_logprobs"),
                               .prompt_tokens = parts_read_count(json_get(about, "prompt_tokens")),
                               .tells_cached = true,
                               .cached_tokens = parts_read_count(json_get(about, "cached_tokens")),
                               .pulled_tokens =
                                   parts_read_count(json_get(json_get(about, "cached_tokens_details"), "storage"))};
    return parts_read_end(json_get(reason, "type"), &out->end, error);
}

static void write_passed(const struct kind_request *request, struct json_writer *json)
{
    parts_write_passed(request, json);
    parts_write_text(json, "lora_path", bytes_of_text(request->adapter != NULL ? request->adapter : ""));
}

static bool write_option(const struct json *options, const char *name, struct json_writer *json)
{
    const struct json *value = json_get(options, name);
    if (strcmp(name, "structured_outputs") == 0) {
        return parts_write_option(json, "regex", json_get(value, "regex"), "") ||
               parts_write_option(json, "ebnf", json_get(value, "grammar"), "");
    }
    if (strcmp(name, "add_generation_prompt") == 0) { /* it leaves that prompt out only where it continues a message */
        return json_get(options, "continue_final_message") != NULL;
    }
    return parts_write_option(json, strcmp(name, "include_stop_str_in_output") == 0 ? "no_stop_trim" : name, value,
                              PARTS_ONLY_OF_VLLM);
}

const struct kind kind_sglang = {
    .name = "sglang",
    .program = "sglang",
    .version_argument = "version",
    .version_prefix = "sglang version: ",
    .version_min = "1.0.1",
    .version_unnumbered = "0.0.0",
    .allowed_arguments = sglang_allowed_arguments,
    .spellings = sglang_spellings,
    .flags = sglang_flags,
    .batch_flag = "--max-running-requests",
    .features = KIND_CACHE_SALT | KIND_KV_EVENTS | KIND_MIN_TOKENS | KIND_SPANS_NODES | KIND_LOOPBACK | KIND_GRAMMARS |
                KIND_SCORES | KIND_EMBEDS | KIND_IMAGES | KIND_GROUPS | KIND_PULLS,
    .temperature_max = 100,
    .penalty_max = 2,
    .repetition_max = 2,
    .token_open = "Token(",
    .token_close = ")",
    .fallback = &kind_completions,
    .fallback_advice = "used as 'completions'; SGLang 1.0.1 or later with --incremental-streaming-output would add "
                       "schemas, forced tool calls and logprobs",
    .command = command,
    .is_text_only = is_text_only,
    .write_settings = write_settings,
    .read_lost_peer = parts_read_lost_peer,
    .store = sglang_store_file_py,
    .about_path = "/server_info",
    .read_about = read_about,
    .tokenize_path = "/tokenize",
    .write_tokenize = parts_write_tokenize,
    .load_path = "/v1/loads?include=core",
    .has_metrics = true,
    .read_load = read_load,
    .rank_header = "X-Data-Parallel-Rank",
    .generate_path = "/generate",
    .write_request = write_request,
    .write_passed = write_passed,
    .write_option = write_option,
    .read_event = read_event,
    .adapter_load_path = "/load_lora_adapter",
    .adapter_unload_path = "/unload_lora_adapter",
    .sleep_path = "/release_memory_occupation",
    .wake_path = "/resume_memory_occupation",
};
