/* worker/kinds/vllm.c: vLLM, through its endpoint that takes and returns token ids.
 *
 * It answers a bad request with status 200 and an error event. It tells the cached tokens only after the last id, and
 * only with --enable-prompt-tokens-details.
 *
 * KV transfer uses its peer tier, which asks for blocks by content and salt, so a wrong source costs a recomputation. Its
 * NixlConnector would take any blocks that a ticket names, also another tenant's. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "proto/image.h"
#include "worker/kinds/flag_tables.h"
#include "worker/kinds/parts.h"

static void write_peer_tier(const struct kind_launch *launch, struct json_writer *json)
{
    json_add_text(json, "spec_name", "TieringOffloadingSpec");
    json_begin_array(json, "secondary_tiers");
    json_begin_object(json, NULL);
    json_add_text(json, "type", "p2p");
    json_add_text(json, "host", launch->own_host); /* as variables, these two would be in its compile cache's key */
    json_add_count(json, "port", launch->transfer.port);
    json_end(json);
    json_end(json);
}

static void add_host_tier(const struct kind_launch *launch, struct kind_words *arguments,
                          struct kind_words *environment)
{
    struct buf config;
    buf_init(&config, JSON_LENGTH_MAX);
    struct json_writer json = parts_begin(&config);
    json_add_text(&json, "kv_connector", "OffloadingConnector");
    json_add_text(&json, "kv_role", "kv_both");
    json_add_text(&json, "kv_load_failure_policy", "recompute");
    json_begin_object(&json, "kv_connector_extra_config");
    json_add_count(&json, "cpu_bytes_to_use", launch->host_bytes / MAX_OF(launch->data_ranks, 1U));
    json_add_bool(&json, "offload_prompt_only", false);
    json_add_bool(&json, "self_describing_kv_events", true);
    if (launch->transfer.ports > 0) {
        parts_add_ucx(&launch->transfer, environment);
        write_peer_tier(launch, &json);
    }
    json_end(&json);
    json_end(&json);
    kind_words_add(arguments, "--kv-transfer-config=%s", buf_text(&config));
    buf_free(&config);
}

/* It works out each node's ranks from their total and the node's number. */
static void add_nodes(const struct kind_launch *launch, struct kind_words *arguments)
{
    if (launch->stages > 1) {
        kind_words_add(arguments, "--pipeline-parallel-size=%u", launch->stages);
    }
    if (launch->nodes <= 1) {
        return;
    }
    kind_words_add(arguments, "--nnodes=%u", launch->nodes);
    kind_words_add(arguments, "--node-rank=%u", launch->node_rank);
    kind_words_add(arguments, "--master-addr=%s", launch->leader_host);
    kind_words_add(arguments, "--master-port=%u", launch->leader_port);
    if (launch->data_ranks > 1) {
        kind_words_add(arguments, "--data-parallel-address=%s", launch->leader_host);
        kind_words_add(arguments, "--data-parallel-rpc-port=%u", launch->leader_port + 1U);
    }
}

static void add_generation(const struct kind_launch *launch, struct kind_words *arguments)
{
    if (!launch->passes) {
        kind_words_split(arguments, "--enable-scale-out --generation-config=vllm");
    } else if (parts_has_flag(launch, "--tool-call-parser") && !parts_has_flag(launch, "--enable-auto-tool-choice")) {
        kind_words_add(arguments, "--enable-auto-tool-choice");
    }
    if (launch->passes && kind_is_from(launch, "0.36")) { /* or it ignores the IDs with which a chat is resumed */
        kind_words_add(arguments, "--enable-prompt-token-ids");
    }
    kind_words_split(arguments, "--scheduling-policy=priority --enable-prompt-tokens-details");
    parts_add_kv_events(launch, "\"enable_kv_cache_events\":true", arguments);
}

static void command(const struct kind_launch *launch, struct kind_words *arguments, struct kind_words *environment)
{
    kind_words_split(environment, "VLLM_NO_USAGE_STATS=1 " PARTS_NO_TELEMETRY);
    kind_words_add(environment, "VLLM_USE_RUST_FRONTEND=0"); /* that front end lacks routes that we use */
    kind_words_add(environment, "VLLM_ENGINE_READY_TIMEOUT_S=%d", KIND_START_S_MAX);
    parts_add_host(launch, "VLLM_HOST_IP", environment);
    kind_words_add(arguments, "%s", launch->program);
    kind_words_add(arguments, "serve");
    kind_words_add(arguments, "%s", launch->model_path);
    add_nodes(launch, arguments);
    if (launch->node_rank > 0) {
        kind_words_add(arguments, "--headless");
    } else {
        kind_words_add(arguments, "--uds=%s", launch->socket_path);
    }
    kind_words_add(arguments, "--tensor-parallel-size=%u", launch->ranks);
    kind_words_add(arguments, "--disable-uvicorn-access-log");
    if (launch->gpu_share > 0) {
        kind_words_add(arguments, "--gpu-memory-utilization=%.4g", launch->gpu_share);
    }
    kind_words_add(arguments, "--seed=%" PRIu32, launch->seed); /* by default all replicas draw the same numbers */
    if (launch->context_tokens > 0) {
        kind_words_add(arguments, "--max-model-len=%" PRIu32, launch->context_tokens);
    }
    if (!launch->embeds) {
        add_generation(launch, arguments);
    }
    if (launch->data_ranks > 1) {
        kind_words_add(arguments, "--data-parallel-size=%u", launch->data_ranks);
    }
    if (parts_has_flag(launch, "--enable-lora")) { /* only we can reach its socket */
        kind_words_add(environment, "VLLM_ALLOW_RUNTIME_LORA_UPDATING=1");
        if (launch->data_ranks > 1) { /* it refuses that variable with its default of one API server for each rank */
            kind_words_add(arguments, "--api-server-count=1");
        }
    }
    if (launch
            ->sleeps) { /* that mode also runs any method for whoever reaches the socket, in the job's private folder */
        kind_words_add(environment, "VLLM_SERVER_DEV_MODE=1");
        kind_words_add(arguments, "--enable-sleep-mode");
    }
    if (launch->host_bytes > 0 && !launch->embeds) {
        add_host_tier(launch, arguments, environment);
    }
    kind_words_add(environment, "VLLM_MAX_IMAGE_PIXELS=%d", IMAGE_PIXELS_MAX);
    parts_add_arguments(launch, arguments);
    if (launch->node_rank > 0 && (launch->data_ranks > 1 || parts_has_flag(launch, "--api-server-count"))) {
        kind_words_add(arguments, "--api-server-count=0"); /* --headless refuses any other */
    }
}

static bool is_text_only(const char *argument)
{
    const char *limit = strstr(argument, "\"image\"");
    return strcmp(argument, "--language-model-only") == 0 || strcmp(argument, "--limit-mm-per-prompt.image=0") == 0 ||
           (limit != NULL && limit[strspn(limit, "\"image: ")] == '0');
}

static void read_tokenize(const struct json *answer, struct kind_facts *facts)
{
    facts->context_tokens = parts_read_count(json_get(answer, "max_model_len"));
}

static const char *const figures[SERVER_FIGURES] = {
    [SERVER_RUNNING] = "vllm:num_requests_running",
    [SERVER_WAITING] = "vllm:num_requests_waiting",
    [SERVER_KV_USAGE] = "vllm:kv_cache_usage_perc",
    [SERVER_PROMPT_TOKENS] = "vllm:prompt_tokens_total",
    [SERVER_COMPUTED_TOKENS] = "vllm:prompt_tokens_cached_total", /* the rest of them */
    [SERVER_OUTPUT_TOKENS] = "vllm:generation_tokens_total",
    [SERVER_DRAFT_TOKENS] = "vllm:spec_decode_num_accepted_tokens_total",
    [SERVER_PREEMPTIONS] = "vllm:num_preemptions_total",
};

/* The counters stand still while a long prompt is computed in chunks, but the cache fills. */
static enum status read_load(struct bytes metrics, struct kind_facts *facts, struct error *error)
{
    double signs[2];
    if (!parts_read_metric(metrics, "vllm:iteration_tokens_total_count", &signs[0]) ||
        !parts_read_metric(metrics, "vllm:kv_cache_usage_perc", &signs[1])) {
        return error_set(error, STATUS_CORRUPT, "it has no count of steps or no cache usage");
    }
    facts->progress = hash_xx64(signs, sizeof(signs), 0);
    struct server_load *load = &facts->load;
    for (size_t i = 0; i < SERVER_FIGURES; i++) {
        load->of[i] = parts_read_figure(metrics, figures[i]);
    }
    load->deferred = parts_read_labelled(metrics, "vllm:num_requests_waiting_by_reason", "reason=\"deferred\"");
    load->first_tokens = fmax(parts_read_figure(metrics, "vllm:time_to_first_token_seconds_count"), 0);
    load->ranks = parts_read_ranks(metrics, "vllm:iteration_tokens_total_count", load->steps);
    load->of[SERVER_KV_USAGE] /= load->ranks;
    double usages[SERVER_RANKS_MAX] = {0};
    (void)parts_read_ranks(metrics, "vllm:kv_cache_usage_perc", usages);
    for (size_t i = 0; i < SERVER_RANKS_MAX; i++) {
        facts->rank_progress[i] = load->steps[i] + usages[i];
    }
    load->of[SERVER_COMPUTED_TOKENS] = load->of[SERVER_PROMPT_TOKENS] - load->of[SERVER_COMPUTED_TOKENS];
    facts->pool_tokens = parts_read_label(metrics, "vllm:cache_config_info", "kv_cache_size_tokens");
    facts->lacks_prefix_cache = bytes_contains(metrics, "enable_prefix_caching=\"False\"");
    const uint64_t host_tokens = parts_read_label(metrics, "vllm:kv_offload_config_info", "cpu_kv_cache_size_tokens");
    facts->host_pools = facts->pool_tokens > 0 ? (double)host_tokens / (double)facts->pool_tokens : 0;
    const double pulled = parts_read_labelled(metrics, "vllm:prompt_tokens_cached_by_source_total", "source=\"p2p\"");
    facts->pulled_tokens = pulled > 0 && pulled < 1e18 ? (uint64_t)pulled : 0;
    return STATUS_OK;
}

static void write_sampling(const struct kind_request *request, struct json_writer *json)
{
    json_begin_object(json, "sampling_params");
    json_add_bool(json, "detokenize", false);
    if (request->has_seed) {
        json_add_count(json, "seed", request->seed >> 1); /* 2^63 or more ends the server */
    }
    json_add_number(json, "max_tokens", request->max_tokens);
    json_add_number(json, "min_tokens", request->min_tokens);
    json_add_number(json, "top_k", request->top_k);
    parts_write_sampling(json, request);
    if (request->group_tokens > 1) {
        json_add_count(json, "stream_interval", request->group_tokens);
    }
    if (request->scores > 0) {
        json_add_number(json, "logprobs", request->scores - 1);
    }
    if (request->scores_prompt) {
        json_add_number(json, "prompt_logprobs", request->scores - 1);
    }
    if (request->grammar.length > 0) {
        json_begin_object(json, "structured_outputs");
        json_add_bytes(json, "grammar", request->grammar);
        json_end(json);
    }
    json_end(json);
}

/* Its cache of images ignores the salt, and goes by `uuid`. */
static void write_images(const struct kind_request *request, struct json_writer *json)
{
    json_begin_array(json, "content_parts");
    for (uint32_t i = 0; i < request->images_count; i++) {
        json_begin_object(json, NULL);
        json_add_text(json, "type", "image_url");
        json_add_text(json, "uuid", request->images[i].name);
        parts_write_image(json, "url", &request->images[i], true);
        json_end(json);
    }
    json_end(json);
}

static void write_source(const struct kind_source *source, struct json_writer *json)
{
    json_begin_object(json, "kv_transfer_params");
    json_begin_object(json, "remote_kv_source");
    json_add_printf(json, "kv_request_id", "%016" PRIx64, source->pull);
    json_add_text(json, "remote_host", source->host);
    json_add_count(json, "remote_port", source->port);
    json_end(json);
    json_end(json);
}

static void write_request(const struct kind_request *request, struct buf *body)
{
    struct json_writer json = parts_begin(body);
    json_add_bool(&json, "stream", !request->scores_prompt);
    parts_write_ids(&json, "token_ids", request->ids, request->ids_count);
    parts_write_text(&json, "model", bytes_of_text(request->adapter != NULL ? request->adapter : request->model));
    json_add_number(&json, "priority", request->priority);
    json_add_text(&json, "cache_salt", request->cache_salt);
    write_sampling(request, &json);
    if (!request->scores_prompt) {
        parts_write_usage(&json, request);
    }
    if (request->images_count > 0) {
        write_images(request, &json);
    }
    if (request->source.port != 0) {
        write_source(&request->source, &json);
    }
    json_end(&json);
}

static bool write_option(const struct json *options, const char *name, struct json_writer *json)
{
    return parts_write_option(json, name, json_get(options, name), "separate_reasoning");
}

const struct kind kind_vllm = {
    .name = "vllm",
    .program = "vllm",
    .version_argument = "--version",
    .version_prefix = "",
    .version_min = "0.34.0",
    .passing_version_min = "0.25.0", /* no probe shows whether it heeds cache_salt, so its source was read */
    .version_unnumbered = "0.1",
    .allowed_arguments = vllm_allowed_arguments,
    .flags = vllm_flags,
    .spellings = vllm_spellings,
    .batch_flag = "--max-num-seqs",
    .features = KIND_CACHE_SALT | KIND_KV_EVENTS | KIND_MIN_TOKENS | KIND_SPANS_NODES | KIND_GRAMMARS | KIND_SCORES |
                KIND_EMBEDS | KIND_PULLS | KIND_IMAGES | KIND_LAST_USAGE | KIND_GROUPS | KIND_PROMPT_SCORES |
                KIND_RESUMES | KIND_DEVELOPERS,
    .temperature_max = 2,
    .penalty_max = 2,
    .repetition_max = 100,
    .token_open = "Token(",
    .token_close = ")",
    .scores_id = "token_id",
    .fallback = &kind_completions,
    .fallback_advice = "used as 'completions'; vLLM 0.34.0 or later with --enable-scale-out would add schemas, forced "
                       "tool calls, logprobs, tiers, images, adapters, and routing by its load and ranks",
    .command = command,
    .is_text_only = is_text_only,
    .read_lost_peer = parts_read_lost_peer,
    .about_path = "/version",
    .read_about = parts_read_about,
    .tokenize_path = "/tokenize",
    .write_tokenize = parts_write_tokenize,
    .read_tokenize = read_tokenize,
    .load_path = "/metrics",
    .has_metrics = true,
    .read_load = read_load,
    .rank_header = "X-data-parallel-rank",
    .generate_path = "/inference/v1/generate",
    .write_request = write_request,
    .write_passed = parts_write_passed,
    .write_option = write_option,
    .read_event = parts_read_completion,
    .adapter_load_path = "/v1/load_lora_adapter",
    .adapter_unload_path = "/v1/unload_lora_adapter",
    .sleep_path = "/sleep?level=1", /* level 2 drops the weights, and has brought back wrong ones */
    .wake_path = "/wake_up",
};
