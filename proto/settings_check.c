/* proto/settings_check.c: which of a model's settings go together, and with its base and tenant. See settings.h. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/input/server_url.h"
#include "proto/passed.h"
#include "proto/schedule.h"
#include "proto/settings.h"

/* The first setting that only other servers have; NULL: none is set. */
static const char *needs_foreign(const struct proto_view_model *model)
{
    return model->engine_args_count > 0     ? "engine arguments (--engine-arg)"
           : model->engine_env_count > 0    ? "environment variables (--engine-env)"
           : model->engine_build.length > 0 ? "a named build (KIND@BUILD)"
           : model->urls_count > 0          ? "a server's address (--url)"
           : model->memory_mib > 0          ? "declared memory (--memory-mib)"
           : model->shares_cache            ? "a shared cache (--shared-cache)"
                                            : NULL;
}

/* The first that only shoal's own engine has. */
static const char *needs_own(const struct proto_view_model *model)
{
    const bool has_kv_type =
        model->kv_type.length > 0 && !bytes_equal(model->kv_type, BYTES_LITERAL(SETTING_KV_TYPE_DEFAULT));
    const bool has_stages = setting_word_position(SETTING_PIPELINED_ENGINES, model->engine) >= 0;
    return model->stages > 1 && !has_stages ? "pipeline stages (--layout pp); use tp within one node"
           : model->prefill_replicas + model->decode_replicas > 0 && !model->transfers_kv
               ? "prefill and decode roles (--roles) without KV transfer; use --engine vllm --kv-transfer on"
           : model->draft.length > 0 || model->never_drafts
               ? "--draft or --speculation; pass the server's own flags with --engine-arg"
           : model->step_ms > 0            ? "--step-budget; pass the server's own flags with --engine-arg"
           : model->adapter_mib > 0        ? "--adapter-mib; pass the server's own flags with --engine-arg"
           : settings_attention(model) > 0 ? "sparse attention (--attention)"
           : has_kv_type                   ? "a KV type (--kv-type); pass the server's own flag with --engine-arg"
                                           : NULL;
}

/* The first that only concerns a server that shoal starts. */
static const char *needs_starting(const struct proto_view_model *model)
{
    const struct {
        bool is_set;
        const char *flag;
    } flags[] = {{model->engine_args_count > 0, "--engine-arg"},
                 {settings_scale(model), "a range of replicas"},
                 {settings_ranks(model) * settings_stages(model) > 1, "--layout"},
                 {model->memory_mib > 0, "--memory-mib"},
                 {model->pool_tokens > 0, "--pool-tokens"},
                 {model->keeps_room, "--keep-room"},
                 {model->transfers_kv, "--kv-transfer"},
                 {model->gpu_memory_mib > 0, "--gpu-memory"},
                 {model->engine_build.length > 0, "a named build"},
                 {model->engine_env_count > 0, "--engine-env"}};
    for (size_t i = 0; i < COUNT_OF(flags); i++) {
        if (flags[i].is_set) {
            return flags[i].flag;
        }
    }
    return NULL;
}

static enum status check_attached(const struct proto_view_model *model, struct error *error)
{
    for (size_t i = 0; i < model->urls_count; i++) {
        const struct bytes text = model->urls[i].name;
        struct server_url url, earlier;
        const char *fault = server_url_parse(text, &url);
        for (size_t j = 0; fault == NULL && j < i; j++) {
            (void)server_url_parse(model->urls[j].name, &earlier);
            fault = server_url_equal(&url, &earlier) ? "is given twice" : NULL;
        }
        if (fault != NULL && memchr(text.data, '@', text.length) != NULL) { /* it may have a password */
            return error_set(error, STATUS_INVALID, "a URL %s; an API key goes in the agent's --engine-key-file",
                             fault);
        }
        if (fault != NULL) {
            return error_set(error, STATUS_INVALID, "the URL '%.*s' %s", (int)text.length, (const char *)text.data,
                             fault);
        }
    }
    if (needs_starting(model) != NULL) {
        return error_set(error, STATUS_INVALID, "%s does not go with --url, since shoal does not start those servers",
                         needs_starting(model));
    }
    return model->replicas == model->urls_count ? STATUS_OK
                                                : error_set(error, STATUS_INVALID,
                                                            "a model has one replica per URL, here %zu and not %" PRIu64
                                                            "; leave out the replicas, or change the URLs",
                                                            model->urls_count, model->replicas);
}

static enum status check_adapter(const struct proto_view_model *model, struct error *error)
{
    struct proto_view_model usual = {0};
    for (const struct setting *setting = settings; setting < settings + settings_count; setting++) {
        setting_reset(setting, &usual);
        usual.replicas = 0;
        if (!setting_applies(setting, model) && !setting_equal(setting, model, &usual)) {
            return error_set(error, STATUS_INVALID,
                             "an adapter has no setting '%s' of its own: it has that of its base, %.*s",
                             setting->group != NULL ? setting->group : setting->name, (int)model->base.length,
                             (const char *)model->base.data);
        }
    }
    return STATUS_OK;
}

static bool enables_adapters(const struct proto_view_model *model)
{
    return settings_names_have((const struct proto_name *)model->engine_args, model->engine_args_count,
                               BYTES_LITERAL(SETTING_ADAPTING_ARGUMENT));
}

enum status settings_check_base(const struct proto_view_model *adapter, const struct proto_view_model *base,
                                struct error *error)
{
    const int length = (int)adapter->base.length;
    const char *name = (const char *)adapter->base.data;
    if (base == NULL || settings_are_of_adapter(base)) {
        return error_set(error, STATUS_INVALID,
                         base == NULL ? "its base %.*s is not a model of the cluster"
                                      : "its base %.*s is an adapter itself",
                         length, name);
    }
    if (!settings_are_foreign(base)) {
        return STATUS_OK;
    }
    if (setting_word_position(SETTING_ADAPTING_ENGINES, base->engine) < 0) {
        return error_set(error, STATUS_INVALID,
                         "its base %.*s runs on the engine %.*s; adapters need shoal, vllm or sglang", length, name,
                         (int)base->engine.length, (const char *)base->engine.data);
    }
    return settings_are_attached(base) || enables_adapters(base)
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "its base %.*s needs --engine-arg=" SETTING_ADAPTING_ARGUMENT, length,
                           name);
}

enum status settings_check_owner(const struct proto_view_model *models, size_t count, struct bytes tenant,
                                 struct error *error)
{
    for (size_t i = 0; i < count; i++) {
        if (settings_names_have(models[i].tenants, models[i].tenants_count, tenant)) {
            return error_set(error, STATUS_INVALID,
                             "the model %.*s lists tenant %.*s: take it out of the model's tenants first",
                             (int)models[i].name.length, (const char *)models[i].name.data, (int)tenant.length,
                             (const char *)tenant.data);
        }
        if (bytes_equal(models[i].tenant, tenant)) {
            return error_set(error, STATUS_INVALID,
                             "tenant %.*s owns the adapter %.*s: remove that first, or give it another tenant",
                             (int)tenant.length, (const char *)tenant.data, (int)models[i].name.length,
                             (const char *)models[i].name.data);
        }
    }
    return STATUS_OK;
}

/* Why the model can't have data-parallel ranks; NULL: it can. */
static const char *data_parallel_fault(const struct proto_view_model *model)
{
    return setting_word_position(SETTING_DATA_PARALLEL_ENGINES, model->engine) < 0 ? "at all (vllm and sglang do)"
           : model->stages > 1                                                     ? "together with pp"
           : settings_ranks(model) > SETTING_RANKS_MAX                             ? "on more than 64 GPUs"
           : bytes_is(model->engine, "sglang") && enables_adapters(model) ? "together with " SETTING_ADAPTING_ARGUMENT
                                                                          : NULL;
}

/* Why the model's ranks can't be divided over its `nodes`; NULL: they can. */
static const char *nodes_fault(const struct proto_view_model *model)
{
    const uint64_t tp = MAX_OF(model->ranks, (uint64_t)1), group = tp * MAX_OF(model->stages, (uint64_t)1);
    const uint64_t of_node = settings_ranks(model);
    if (setting_word_position(SETTING_DATA_PARALLEL_ENGINES, model->engine) < 0) {
        return "needs --engine vllm or sglang; use pp";
    }
    if (of_node * model->nodes != group * MAX_OF(model->data_ranks, (uint64_t)1) || of_node > SETTING_RANKS_MAX) {
        return "must divide the GPUs (tp * pp * dp) evenly, with at most 64 for each node";
    }
    if (tp % of_node != 0 && of_node % tp != 0) {
        return "must give each node whole groups of tp GPUs, or an equal part of one";
    }
    if (model->data_ranks > 1 && bytes_is(model->engine, "sglang")) {
        return "does not go with dp in SGLang; use tp with --engine-arg=--attn-dp-size=N";
    }
    return model->gpu_memory_mib > 0 ? "needs whole GPUs; leave out --gpu-memory" : NULL;
}

static bool has_argument(const struct proto_view_model *model, const char *start)
{
    for (size_t i = 0; i < model->engine_args_count; i++) {
        if (bytes_starts_with(model->engine_args[i].name, bytes_of_text(start))) {
            return true;
        }
    }
    return false;
}

bool settings_name_pooling(const struct proto_view_model *model)
{
    return has_argument(model, "--pooling") || has_argument(model, "--output=sentence_embedding");
}

/* Why the model can't have KV transfer; NULL: it can. */
static const char *transfer_fault(const struct proto_view_model *model)
{
    return !settings_are_foreign(model)
               ? "is for other servers: engine shoal always shares prefixes between its replicas"
           : setting_word_position(SETTING_TRANSFERRING_ENGINES, model->engine) < 0 ? "needs --engine vllm or sglang"
           : model->nodes > 0 ? "does not go with --layout nodes: a server lends only blocks that are on one node"
           : model->stages > 1
               ? "does not go with --layout pp: a server lends only blocks that are on one node; use tp or dp"
           : has_argument(model, SETTING_STORE_ARGUMENT)
               ? "does not go with a store of your own (" SETTING_STORE_ARGUMENT ")"
           : model->data_ranks > 1 && model->prefill_replicas + model->decode_replicas > 0
               ? "with --layout dp does not go with --roles: a decode replica can't learn which rank computed a "
                 "prompt; use tp"
               : NULL;
}

const char *settings_offload_fault(const struct proto_view_model *model)
{
    if (setting_word_position(SETTING_TRANSFERRING_ENGINES, model->engine) < 0) {
        return "needs --engine vllm or sglang";
    }
    if (settings_are_attached(model)) {
        return "does not go with --url: start those servers with their own flag for it";
    }
    if (settings_stages(model) > 1) {
        return "needs a replica on one node: use --layout tp or dp";
    }
    return model->keep_warm_s != 0 ? "does not go with --keep-warm" : NULL;
}

static enum status check_schedule(const struct proto_view_model *model, struct error *error)
{
    struct schedule schedule;
    const char *fault = schedule_read(model->schedule, &schedule);
    if (fault != NULL) {
        return error_set(error, STATUS_INVALID, "--schedule %s", fault);
    }
    const struct schedule_range all = schedule_hull(&schedule);
    if (!settings_scale(model) || all.least < model->replicas_min || all.most > model->replicas_max) {
        return error_set(
            error, STATUS_INVALID,
            "--schedule narrows the model's range of replicas, so that must be at least --replicas %u..%u; "
            "for a fixed size, remove the schedule with --schedule ''",
            MIN_OF(all.least, (uint32_t)settings_replicas_min(model)),
            MAX_OF(all.most, (uint32_t)settings_replicas_max(model)));
    }
    return STATUS_OK;
}

/* Why the model can't be kept warm; NULL: it can. */
static const char *warm_fault(const struct proto_view_model *model)
{
    if (has_argument(model, "--gpu-memory-utilization") || has_argument(model, "--kv-cache-memory") ||
        has_argument(model, "--mem-fraction-static")) {
        return "must know what the server takes of its GPUs: use --gpu-memory instead of the server's own flag";
    }
    return setting_word_position(SETTING_SLEEPING_ENGINES, model->engine) < 0 ? "needs --engine vllm or sglang"
           : settings_are_attached(model) ? "does not go with --url, since shoal does not start those servers"
           : settings_stages(model) > 1   ? "needs a replica on one node: use --layout tp"
           : model->data_ranks > 1        ? "does not go with --layout dp: use tp, or more --replicas"
           : model->transfers_kv          ? "does not go with --kv-transfer"
                                          : NULL;
}

static enum status check_pass(const struct proto_view_model *model, struct error *error)
{
    const enum passed_task task = passed_task_named(passed_setting(model));
    const struct passed_row *row = &passed_rows[task];
    const struct {
        bool is_set;
        const char *what;
    } conflicts[] = {
        {model->chat_template.length > 0,
         "shoal's --chat-template: set it to '', and give the server's own flag after --"},
        {model->tool_format.length > 0 && !bytes_is(model->tool_format, "auto"),
         "--tool-calls: set it to auto, and name the server's parser after --"},
        {model->reasoning_format.length > 0 && !bytes_is(model->reasoning_format, "auto"),
         "--reasoning: set it to auto, and name the server's parser after --"},
        {model->transfers_kv, "--kv-transfer, which needs token IDs"},
        {task == PASSED_TRANSCRIPTION && model->shadow.length > 0,
         "--shadow, since uploads are not copied: use --canary"},
    };
    if (task == PASSED_NONE) {
        return STATUS_OK;
    }
    if (setting_word_position(row->engines, model->engine) < 0) {
        return error_set(error, STATUS_INVALID, "--pass %s needs --engine %s", row->name, row->engines);
    }
    for (size_t i = 0; i < COUNT_OF(conflicts); i++) {
        if (conflicts[i].is_set) {
            return error_set(error, STATUS_INVALID, "--pass %s does not go with %s", row->name, conflicts[i].what);
        }
    }
    return STATUS_OK;
}

enum status settings_check_hosted(const struct proto_view_model *model, struct error *error)
{
    const bool is_hosted = settings_are_hosted(model);
    const bool is_provider = settings_are_of_provider(model);
    const bool has_long_prices = (model->long_input | model->long_output) != 0;
    const struct {
        bool applies;
        const char *fault;
    } rules[] = {
        {is_hosted && !settings_are_attached(model), "this engine needs --url, such as https://api.example.com/v1"},
        {is_hosted && model->context_tokens == 0,
         "this engine needs --context, since its API does not tell the model's context length"},
        {!is_hosted && model->is_own, "--own needs --engine openai or anthropic"},
        {!is_provider && model->max_output > 0, "--max-output is for providers; use --request-defaults"},
        {!is_provider && (model->price_write | model->long_tokens) != 0,
         "only a provider has prices for cache writes and long prompts"},
        {has_long_prices != (model->long_tokens > 0), "--long-after goes together with --long-input or --long-output"},
        {is_provider && model->golden.length + model->shadow.length > 0,
         "a provider gets no requests for --golden or --shadow, since no tenant would pay for them: use --canary"},
    };
    for (size_t i = 0; i < COUNT_OF(rules); i++) {
        if (rules[i].applies) {
            return error_set(error, STATUS_INVALID, "%s", rules[i].fault);
        }
    }
    return STATUS_OK;
}

/* Options that only some engines and layouts have. */
static enum status check_options(const struct proto_view_model *model, struct error *error)
{
    if (model->transfers_kv && transfer_fault(model) != NULL) {
        return error_set(error, STATUS_INVALID, "--kv-transfer %s", transfer_fault(model));
    }
    if (model->offloads_kv && settings_offload_fault(model) != NULL) {
        return error_set(error, STATUS_INVALID, "--kv-offload %s", settings_offload_fault(model));
    }
    if (model->schedule.length > 0 && check_schedule(model, error) != STATUS_OK) {
        return STATUS_INVALID;
    }
    if (model->keep_warm_s != 0 && warm_fault(model) != NULL) {
        return error_set(error, STATUS_INVALID, "--keep-warm %s", warm_fault(model));
    }
    return settings_check_hosted(model, error) == STATUS_OK ? check_pass(model, error) : STATUS_INVALID;
}

/* A `completions` server may ignore the salt and report no cached tokens, so no test can clear it. shoal turns off the other
 * caches in the servers that it starts. A tenant's consent to providers covers their caches. */
enum settings_sharing settings_sharing(const struct proto_view_model *model)
{
    if (model->shares_cache || !settings_are_foreign(model)) {
        return SETTINGS_SHARES_NOTHING;
    }
    const bool is_attached = settings_are_attached(model);
    if (bytes_is(model->engine, "completions") || model->is_own ||
        (is_attached && bytes_is(model->engine, "tensorrt-llm"))) {
        return SETTINGS_SHARES_PROMPTS;
    }
    return is_attached && bytes_is(model->engine, "sglang") ? SETTINGS_SHARES_IMAGES : SETTINGS_SHARES_NOTHING;
}

struct bytes settings_sole_tenant(const struct proto_view_model *model)
{
    return model->tenants_count > 0 ? model->tenants[0].name : BYTES_LITERAL("default");
}

const char *settings_unsettled(const struct proto_view_model *model, bool has_others)
{
    if (model->max_cost.length > 0 && model->canary.length == 0) {
        return "--max-cost judges a canary: also give --canary, such as 10%,50%, or set --max-cost ''";
    }
    if (model->kv_host_mib > 0 && settings_kv_host_mib(model) == 0) {
        return "--kv-host-memory needs --kv-offload on (`kv_offload: on` in a file): give that, too, or set it to 0";
    }
    const bool is_open = model->tenants_count > 1 || (model->tenants_count == 0 && has_others);
    return is_open && settings_sharing(model) == SETTINGS_SHARES_PROMPTS ? SETTING_SHARING_CURE : NULL;
}

/* Errors quote no value, which may be private. */
static enum status check_variables(const struct proto_view_model *model, struct error *error)
{
    for (size_t i = 0; i < model->engine_env_count; i++) {
        const struct bytes item = model->engine_env[i].name;
        const size_t length = settings_variable_length(item);
        if (length == 0 || length == item.length || item.data[length] != '=') {
            return error_set(error, STATUS_INVALID,
                             "--engine-env: item %zu must be NAME=VALUE, such as VLLM_USE_DEEP_GEMM=1", i + 1);
        }
        const char *fault =
            bytes_is(model->engine, SETTING_ENGINE_ONNX) ? "does not go with engine onnx; set it for the agent"
            : bytes_is(bytes_of(item.data, length), "CUDA_VISIBLE_DEVICES") ? "is set by placement; use --layout"
                                                                            : NULL;
        for (size_t j = 0; fault == NULL && j < i; j++) {
            fault =
                bytes_starts_with(model->engine_env[j].name, bytes_of(item.data, length + 1)) ? "is given twice" : NULL;
        }
        if (fault != NULL) {
            return error_set(error, STATUS_INVALID, "--engine-env: %.*s %s", (int)length, (const char *)item.data,
                             fault);
        }
    }
    return STATUS_OK;
}

enum status settings_check_engine(const struct proto_view_model *model, struct error *error)
{
    if (model->gpu_memory_mib > 0 && model->stages > 1) {
        return error_set(error, STATUS_INVALID,
                         "pipeline stages (--layout pp) need whole GPUs; leave out --gpu-memory, or set it to 0");
    }
    for (size_t i = 0; i < model->quality_aliases_count; i++) {
        const struct bytes alias = model->quality_aliases[i].name;
        if (!settings_names_have(model->aliases, model->aliases_count, alias)) {
            return error_set(error, STATUS_INVALID, "--route-by-quality names %.*s, which is not an alias of the model",
                             (int)alias.length, (const char *)alias.data);
        }
    }
    if (settings_are_of_adapter(model)) {
        return check_adapter(model, error);
    }
    if (model->engine_build.length > 0 && !settings_is_build(model->engine_build)) {
        return error_set(
            error, STATUS_INVALID,
            "a build's name has up to %d lowercase letters, digits, dots, hyphens and underscores, as in vllm@nightly",
            SETTING_BUILD_BYTES_MAX);
    }
    if (model->replicas_min > model->replicas_max) {
        return error_set(error, STATUS_INVALID, "replicas_min is %" PRIu64 ", so replicas_max must be at least that",
                         model->replicas_min);
    }
    if (model->served_name.length > 0 && !settings_are_attached(model)) {
        return error_set(error, STATUS_INVALID, "--served-name needs --url; for the name that clients use, see --name");
    }
    if (model->data_ranks > 1 && data_parallel_fault(model) != NULL) {
        const struct bytes engine = settings_are_foreign(model) ? model->engine : BYTES_LITERAL("shoal");
        return error_set(error, STATUS_INVALID,
                         "engine %.*s does not support --layout dp %s; use more --replicas instead", (int)engine.length,
                         (const char *)engine.data, data_parallel_fault(model));
    }
    if (model->nodes > 0 && nodes_fault(model) != NULL) {
        return error_set(error, STATUS_INVALID, "--layout nodes=%" PRIu64 " %s", model->nodes, nodes_fault(model));
    }
    if (check_options(model, error) != STATUS_OK) {
        return STATUS_INVALID;
    }
    if (!settings_are_foreign(model)) {
        return needs_foreign(model) == NULL
                   ? STATUS_OK
                   : error_set(error, STATUS_INVALID,
                               "engine shoal does not take %s; remove that, or choose another --engine",
                               needs_foreign(model));
    }
    if (bytes_equal(model->engine, BYTES_LITERAL(SETTING_ENGINE_ONNX)) &&
        (settings_are_attached(model) || model->ranks > 1 || model->stages > 1 || model->shares_cache)) {
        return error_set(
            error, STATUS_INVALID,
            "engine onnx runs in one process and has no cache, so it takes no --url, --layout or --shared-cache");
    }
    if (needs_own(model) != NULL) {
        return error_set(error, STATUS_INVALID, "engine %.*s does not support %s", (int)model->engine.length,
                         (const char *)model->engine.data, needs_own(model));
    }
    if (settings_are_attached(model)) {
        return check_attached(model, error);
    }
    const size_t bytes = settings_arguments_bytes(model->engine_args, model->engine_args_count);
    return bytes <= SETTING_ARGUMENTS_BYTES_MAX
               ? check_variables(model, error)
               : error_set(error, STATUS_INVALID, "the engine's arguments take %zu bytes together; the limit is %d",
                           bytes, SETTING_ARGUMENTS_BYTES_MAX);
}
