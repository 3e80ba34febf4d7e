/* router_prepare: see router_prepare.h. */
#include "router/admission/router_prepare.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "model/builtin_templates.h"
#include "proto/settings.h"
#include "router/admission/router_images.h"
#include "router/admission/router_limits.h"
#include "router/admission/router_money.h"
#include "router/admission/router_room.h"
#include "router/admission/router_usage.h"
#include "router/core/footprint.h"
#include "router/openai/openai_pipeline.h"
#include "router/openai/openai_rerank.h"
#include "router/openai/openai_tier.h"
#include "router/request/spans.h"
#include "router/selection/defaults.h"
#include "router/selection/router_aliases.h"
#include "router/selection/router_regions.h"
#include "router/selection/router_signals.h"
#include "router/selection/router_versions.h"

struct router_action *prepare_open_work(struct router *router, struct request *request, enum router_action_kind kind)
{
    struct router_action *action = actions_open(router->actions, kind, request->number);
    request->working = true;
    action->body_bytes = request->body_bytes;
    action->came_us = request->arrived_us;
    action->gone = &request->gone;
    memcpy(&action->tenant, request->keys.tenant_secret, sizeof(action->tenant));
    return action;
}

/* Whose request it is, as of now: the view may be another than the one it came under. False: its key was revoked. */
static bool find_caller(const struct router *router, const struct request *request, struct view_caller *caller)
{
    return view_caller_by_hash(&router->view, request->key_hash, (uint64_t)request->wall_s, caller);
}

void prepare_name_ignored(struct router *router, const struct request *request, const struct openai_ignored *ignored)
{
    struct buf *payload = &router->actions->payload;
    if (ignored->count == 0) {
        return;
    }
    metric_add(router->metrics.ignored, (double)ignored->count);
    actions_open(router->actions, ROUTER_ADD_HEADER, request->number);
    buf_append_text(payload, "x-shoal-ignored: ");
    const size_t begin = payload->length;
    openai_ignored_write(ignored, payload);
    if (request->answer.dialect->translation != NULL) {
        openai_translate_back(request->answer.dialect->translation, (char *)payload->data + begin,
                              payload->length - begin);
        payload->length = begin + strlen((const char *)payload->data + begin);
    }
    buf_append_text(payload, "\r\n");
    actions_close(router->actions);
}

static enum gate_verdict judge_ignored(struct router *router, const struct request *request,
                                       const struct openai_ignored *ignored, struct openai_error *error)
{
    if (ignored->count > ignored->tolerated && router->config.strict_fields) {
        metric_add(router->metrics.ignored, (double)ignored->count);
        openai_ignored_refuse(ignored, error);
        return GATE_REFUSE;
    }
    prepare_name_ignored(router, request, ignored);
    return GATE_PASS;
}

enum gate_verdict prepare_gate_fields(struct router *router, struct request *request, struct openai_error *error)
{
    return judge_ignored(router, request, &request->asked.ignored, error);
}

/* Of those that the request names: the first that has room, or else the first that is served at all, or the first there
 * is. *called: as the client has it. NULL: the key may use none of them. */
static const struct proto_view_model *choose_model(const struct router *router, const struct proto_view_key *key,
                                                   const struct request *request, struct bytes *called)
{
    const struct openai_request *asked = &request->asked;
    const struct proto_view_model *chosen = NULL;
    int best = -1;
    for (size_t i = 0; i <= json_count(asked->other_models); i++) {
        char name[97];
        const struct bytes text = i == 0 ? *called : json_string(json_at(asked->other_models, i - 1));
        const struct bytes known = view_name_for(&router->view, key, text);
        const struct proto_view_model *model = router->view.has_shared && view_model(&router->view, known) != NULL
                                                   ? aliases_draw(router, key, request, known)
                                                   : view_model_for(&router->view, key, known);
        const struct proto_view_model *host = view_host(&router->view, model);
        if (host == NULL || model->name.length >= sizeof(name)) {
            continue;
        }
        (void)format_into(name, sizeof(name), "%.*s", (int)host->name.length, (const char *)host->name.data);
        const char *within = request->residency.within;
        const bool would_refuse =
            !view_may_buy(&router->view, key, model) ||
            (asked->images.are_required && images_why_not(router, versions_serving(router, model)) != NULL);
        const int fitness = would_refuse ? 0
                                         : 1 + (int)regions_prospect(router, host, within) +
                                               (fleet_prospect_of(&router->fleet, name, within).when == PROSPECT_NOW);
        if (fitness > best) {
            chosen = model;
            best = fitness;
            *called = text;
        }
    }
    return chosen;
}

static enum gate_verdict refuse_model(struct bytes model, struct openai_error *error)
{
    openai_fail(error, 404, "model_not_found", NULL, "The model `%.*s` does not exist or you do not have access to it.",
                (int)MIN_OF(model.length, 96U), model.data);
    return GATE_REFUSE;
}

enum gate_verdict prepare_gate_model(struct router *router, struct request *request, struct openai_error *error)
{
    const struct openai_request *asked = &request->asked;
    struct view_caller caller;
    if (!find_caller(router, request, &caller)) {
        api_wrong_key(error);
        return GATE_REFUSE;
    }
    struct bytes model = asked->model.length > 0 ? asked->model : view_only_model(&router->view, caller.key);
    if (model.length == 0) {
        openai_missing(error, "model");
        return GATE_REFUSE;
    }
    signals_name_chat(router, request);
    const struct proto_view_model *entry = choose_model(router, caller.key, request, &model);
    if (entry == NULL) {
        return refuse_model(model, error);
    }
    const struct bytes alias = view_alias_of(caller.key, entry, model);
    for (size_t i = 0; router->view.has_shared && asked->other_models == NULL && i < entry->aliases_count; i++) {
        request->signals.alias = bytes_equal(entry->aliases[i].name, alias) ? (uint8_t)(i + 1) : request->signals.alias;
    }
    request_set_model(request, entry);
    request->answer.model = asked->model.length > 0 ? model : bytes_of_text(request->model);
    aliases_note_name(router, request, entry, model);
    return GATE_PASS;
}

void prepare_settle(const struct router *router, struct request *request, const struct proto_view_model *version)
{
    const struct proto_view_model *adapter =
        request->adapter.path != NULL ? view_model(&router->view, bytes_of_text(request->model)) : NULL;
    const bool has_own = adapter != NULL && adapter->request_defaults.length > 0;
    openai_request_settle(&request->asked, version->client_specials, version->tool_format, version->reasoning_format);
    request->asked.text_prompts = version->text_prompts;
    defaults_apply(&request->asked, (has_own ? adapter : version)->request_defaults);
}

enum gate_verdict prepare_gate_settings(struct router *router, struct request *request, struct openai_error *error)
{
    struct openai_request *asked = &request->asked;
    struct view_caller caller;
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(request->model));
    const struct proto_view_model *host = view_host(&router->view, entry);
    if (host == NULL || !find_caller(router, request, &caller)) { /* only after a gate before this one has waited */
        return refuse_model(request->answer.model, error);
    }
    const struct proto_view_model *version = versions_draw(router, request, entry);
    request->admission.sampling = asked->sampling;
    request->admission.tool_format = asked->tool_format;
    request->admission.reasoning_format = asked->reasoning_format;
    prepare_settle(router, request, version);
    asked->has_old_model = !host->is_strict;
    asked->pipeline = (struct openai_pipeline){.is_legacy = settings_are_legacy(entry, version),
                                               .is_foreign = settings_are_foreign(version)};
    signals_begin(router, request, caller.key);
    meter_admit(&request->account, &caller, entry);
    meter_name_alias(&request->account, request->access.alias);
    money_admit(router, request, &caller);
    if (request->batch_charge != NULL) {
        meter_defer(&request->account, entry, request->batch_charge);
        asked->tier = FAIR_FLEX;
    } else if (!request->admission.is_second) {
        limits_admit(router, request, &caller);
    }
    request->class = openai_class(asked, caller.key->tier);
    request->answer.tier = asked->tells_tier ? openai_tier_name(request->class) : NULL;
    request->answer.include_usage = asked->include_usage;
    request->answer.hides_thoughts = asked->thoughts == OPENAI_THOUGHTS_HIDDEN;
    request->shared.keep_s = entry->keep_answers_s;
    request->hedges = entry->hedges && request_has_client(request);
    request->target_us = 1000 * settings_ttft_ms(host);
    const uint64_t limit_us = request->arrived_us + 1000 * host->wait_limit_ms;
    if (host->wait_limit_ms > 0 && request_has_client(request) &&
        (request->until_us == 0 || limit_us < request->until_us)) {
        request->until_us = limit_us;
        request->has_wait_limit = true;
    }
    (void)pins_read_share(host->pin_share, &request->pins.permille); /* checked when it was set */
    request->seed = asked->sampling.has_seed ? asked->sampling.seed : request->seed;
    request->keys.salt = asked->cache_salt;
    request_set_keys(request, versions_find(router, bytes_of_text(request->host), request->version));
    return GATE_PASS;
}

void prepare_rewind(struct router *router, struct request *request)
{
    if (request->watch.ended != NULL) {
        request->watch.ended(router, request, 503);
    }
    usage_settle(router, request);
    money_free(router, request);
    for (size_t i = 0; i < request->streams_count; i++) {
        (void)map_remove_u64(&router->streams_by_number, request->streams[i]->number);
    }
    defaults_remove(&request->asked);
    request_rewind(request);
}

/* Whether a model of that kind can answer the request. */
static bool can_answer(const struct model_desc *desc, const struct openai_request *asked)
{
    return desc->pooling == MODEL_POOLING_SCORE
               ? asked->rerank.is_asked
               : (desc->pooling != MODEL_POOLING_NONE) == (asked->kind == OPENAI_EMBEDDING);
}

/* The error says what the model is for, or names the models that can answer and that the key may use. */
static bool check_model(const struct router *router, const struct request *request, const struct text_model *words,
                        struct openai_error *error)
{
    const bool ranks = request->asked.rerank.is_asked;
    const size_t dimensions = model_vector_length(words->desc);
    if (words->task != PASSED_NONE || request->asked.passed.only != PASSED_NONE) {
        return passed_body_check(&request->asked, words->task, request->model, error);
    }
    if (can_answer(words->desc, &request->asked) || request->asked.wish != OPENAI_WISH_ANSWER) {
        return dimensions == 0 || request->asked.dimensions <= dimensions ||
               openai_fail(error, 400, "invalid_value", "dimensions",
                           "Invalid 'dimensions': the model `%s` has at most %zu.", request->model, dimensions);
    }
    if (words->desc->pooling == MODEL_POOLING_SCORE) {
        return openai_fail(error, 400, "invalid_value", "model",
                           "The model `%s` is a reranker, and produces neither text nor embeddings: use /v1/rerank.",
                           request->model);
    }
    if (words->desc->pooling != MODEL_POOLING_NONE) {
        return openai_fail(error, 400, "invalid_value", "model",
                           "The model `%s` is an embedding model and does not generate text: use /v1/embeddings.",
                           request->model);
    }
    struct view_caller caller;
    const bool is_known = find_caller(router, request, &caller);
    struct buf names;
    buf_init(&names, 256);
    LIST_FOR_EACH (node, &router->models) {
        const struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        if (model == router_model(router, model->name) && model->texts.state == WORDS_READY &&
            can_answer(model->texts.words->desc, &request->asked) && model->texts.words->task < PASSED_CLASSIFY &&
            is_known && view_key_may_use(caller.key, view_model(&router->view, bytes_of_text(model->name)))) {
            buf_printf(&names, "%s`%s`", names.length > 0 ? ", " : "", model->name);
        }
    }
    const char *some = ranks ? "Models that do: " : "Embedding models: ";
    const char *none = ranks ? "No reranker or embedding model is served" : "No embedding model is served";
    openai_fail(error, 400, "invalid_value", "model", "The model `%s` does not %s. %s%s.", request->model,
                ranks ? "rerank" : "produce embeddings", names.length > 0 ? some : none, buf_text(&names));
    buf_free(&names);
    return false;
}

/* The built-in templates can only switch thinking on or off. */
static void warn_of_effort(struct router *router, const struct request *request)
{
    const struct json *effort = json_get(request->asked.context, "reasoning_effort");
    if (effort != NULL && !json_is_string(effort, "none") && builtin_templates_is_used(request->words->desc)) {
        actions_add_header(router->actions, request->number,
                           "x-shoal-warning: the model's built-in chat template has one level "
                           "of reasoning effort; see its pass setting");
    }
}

static enum gate_verdict settle_pipeline(struct router *router, struct request *request, struct openai_error *error)
{
    const char *fault = sentence_fault(request->words->desc, request->asked.pipeline.is_foreign);
    struct openai_ignored ignored = {0};
    if (fault != NULL) {
        openai_fail(error, 400, "invalid_value", "model", "The model `%s` can't be served: %s.", request->model, fault);
        return GATE_REFUSE;
    }
    const bool is_settled = openai_pipeline_settle(request->words, &request->asked, &ignored, error) &&
                            request->path->settle(router, request, &ignored, error);
    const enum gate_verdict verdict = is_settled ? judge_ignored(router, request, &ignored, error) : GATE_REFUSE;
    openai_ignored_free(&ignored);
    warn_of_effort(router, request);
    return verdict;
}

enum gate_verdict prepare_gate_tokenizer(struct router *router, struct request *request, struct openai_error *error)
{
    const struct router_model *model = router_words(router, request->host, request->weights);
    if (!request->admission.waits) {
        request->state = REQUEST_ENCODING;
        spans_enter(request->spans, 0, SPAN_ENCODE, NULL, router->now_us);
    }
    if (model == NULL || model->texts.state == WORDS_FAILED) {
        openai_unavailable(error, ROUTER_RETRY_AFTER_S, "The router can't read the model's tokenizer: %.300s",
                           model != NULL ? model->texts.why : "the model is gone");
        return GATE_REFUSE;
    }
    if (model->texts.state == WORDS_LOADING) {
        return GATE_WAIT;
    }
    if (!check_model(router, request, model->texts.words, error)) {
        return GATE_REFUSE;
    }
    request->words = text_model_hold(text_model_as(model->texts.words, request->asked.pipeline.is_legacy));
    request->sizes.vector_length = model_vector_length(request->words->desc);
    request->path = model->texts.request_path;
    request->shared.words_number = model->texts.number;
    request->asked.context_tokens = versions_capacity(router, request->host);
    openai_rerank_settle(&request->asked, request->words->desc);
    request->files_mark =
        model->texts.files[0] != '\0' ? hash_xx64(model->texts.files, strlen(model->texts.files), 0) : 0;
    request->files_mark ^= load_u64le(request->adapter.digest);
    request_settle_answer(request);
    openai_sampling_settle(&request->asked.sampling, &request->words->desc->sampling);
    return settle_pipeline(router, request, error);
}

enum gate_verdict prepare_gate_encode(struct router *router, struct request *request, struct openai_error *error)
{
    if (!room_update(router, request, error)) {
        return GATE_REFUSE;
    }
    if (request->state == REQUEST_OPEN) { /* requests_encoded has made its streams */
        return GATE_PASS;
    }
    struct router_action *action = prepare_open_work(router, request, ROUTER_ENCODE);
    memcpy(request->asked.cache_key, request->keys.salted, sizeof(request->asked.cache_key));
    action->body_bytes = MAX_OF(action->body_bytes, footprint_text_bytes(&request->asked));
    action->text = request->words;
    action->request = &request->asked;
    action->wall_s = request->wall_s;
    return GATE_WAIT;
}

/* The client's own choice, and not a default of the model's. */
static bool has_chosen(const struct openai_request *asked, const char *field, bool has_effect)
{
    return has_effect && json_kind(json_get(asked->root, field)) != JSON_NULL;
}

const char *prepare_field_that_needs(const struct request *request, uint64_t features)
{
    const struct openai_request *asked = &request->asked;
    const struct openai_sampling *sampling = &asked->sampling;
    const char *pooling = openai_pipeline_needs(request->words, asked);
    const struct {
        enum proto_feature feature;
        bool is_needed;
        const char *field;
    } needs[] = {
        {PROTO_FEATURE_SCORES, asked->scores > 0, "logprobs"},
        {PROTO_FEATURE_SCORES, asked->best_of > asked->n, "best_of"},
        {PROTO_FEATURE_PROMPT_SCORES, asked->echo && asked->scores > 0, "echo"},
        {PROTO_FEATURE_MIN_TOKENS, sampling->min_tokens > 0, "min_tokens"},
        {PROTO_FEATURE_BIASES, sampling->biases_count > 0, "logit_bias"},
        {PROTO_FEATURE_PENALTIES, sampling->presence_penalty != 0, "presence_penalty"},
        {PROTO_FEATURE_PENALTIES, sampling->frequency_penalty != 0, "frequency_penalty"},
        {PROTO_FEATURE_PENALTIES, sampling->repetition_penalty != 1, "repetition_penalty"},
        {PROTO_FEATURE_GRAMMARS, asked->format.kind != PROTO_GRAMMAR_NONE, asked->format.param},
        {PROTO_FEATURE_GRAMMARS, request->bound.kind != PROTO_GRAMMAR_NONE, "tools"},
        {PROTO_FEATURE_EMBEDDINGS, asked->kind == OPENAI_EMBEDDING, openai_request_param(asked)},
        {PROTO_FEATURE_POOLING, pooling != NULL, pooling},
        {PROTO_FEATURE_IGNORE_EOS, sampling->ignore_eos, "ignore_eos"},
        {PROTO_FEATURE_EXTENSIONS, has_chosen(asked, "top_k", sampling->top_k > 0), "top_k"},
        {PROTO_FEATURE_EXTENSIONS, has_chosen(asked, "min_p", sampling->min_p > 0), "min_p"},
        {PROTO_FEATURE_EXTENSIONS, has_chosen(asked, "repetition_penalty", sampling->repetition_penalty != 1),
         "repetition_penalty"},
        {PROTO_FEATURE_SALTS, has_chosen(asked, "cache_salt", true), "cache_salt"},
    };
    for (size_t i = 0; i < COUNT_OF(needs); i++) {
        if (needs[i].is_needed && (features & needs[i].feature) != 0) {
            return needs[i].field;
        }
    }
    return NULL;
}

/* A request that comes before any replica has said hello passes, and the engine refuses it. */
enum gate_verdict prepare_gate_features(struct router *router, struct request *request, struct openai_error *error)
{
    const char *engine;
    const uint64_t lacks = fleet_lacks(&router->fleet, request->host, request->version, &engine);
    if (request->adapter.path != NULL && (lacks & PROTO_FEATURE_ADAPTERS) != 0) {
        openai_fail(error, 400, "unsupported_parameter", "model",
                    "The model `%s` is a LoRA adapter, which no replica of its base can apply. That needs shoal's "
                    "engine on a CPU, or vLLM or SGLang with --enable-lora.",
                    request->model);
        return GATE_REFUSE;
    }
    const char *field = lacks != 0 ? prepare_field_that_needs(request, lacks) : NULL;
    if (field == NULL) {
        return GATE_PASS;
    }
    openai_fail(error, 400, "unsupported_parameter", field,
                "Unsupported parameter: the model `%s` runs on the engine %s, which does not support this use of '%s'.",
                request->model, engine, field);
    return GATE_REFUSE;
}
