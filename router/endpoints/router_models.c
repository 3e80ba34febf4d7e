/* router_models: see router_models.h. */
#include "router/endpoints/router_models.h"

#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "proto/settings.h"
#include "router/admission/router_images.h"
#include "router/core/router_replies.h"
#include "router/openai/openai_pipeline.h"
#include "router/openai/openai_tokens.h"
#include "router/selection/router_aliases.h"
#include "router/selection/router_versions.h"

/* The longest prompt and answer together that a replica takes; 0: not known. */
static uint64_t context_of(const struct router *router, const struct proto_view_model *model)
{
    char name[97];
    const struct bytes host = model->base.length > 0 ? model->base : model->name;
    (void)snprintf(name, sizeof(name), "%.*s", (int)host.length, (const char *)host.data);
    const struct router_model *found = router_model(router, name);
    const uint64_t capacity = versions_capacity(router, name);
    return found != NULL && found->texts.state == WORDS_READY && !settings_are_legacy(model, model)
               ? openai_pipeline_context(found->texts.words, capacity)
               : capacity;
}

/* What a client may ask for: models by their names, and by their aliases. */
struct offers {
    struct dialect_model *list;
    size_t count;
};

static const struct text_model *loaded_words(const struct router *router, const struct proto_view_model *model)
{
    char name[97];
    const struct router_model *found =
        router_model(router, bytes_to_text(name, sizeof(name), model->base.length > 0 ? model->base : model->name));
    return found != NULL && found->texts.state == WORDS_READY ? found->texts.words : NULL;
}

const char *models_task(const struct router *router, const struct proto_view_model *model)
{
    const struct text_model *words = loaded_words(router, model);
    if (words == NULL) {
        return NULL;
    }
    if (words->task != PASSED_NONE) {
        return passed_rows[words->task].name;
    }
    const unsigned pooling = words->desc->pooling;
    return pooling == MODEL_POOLING_NONE ? "chat" : pooling == MODEL_POOLING_SCORE ? "rerank" : "embeddings";
}

/* A format's setting overrides what the chat template shows. */
static bool has_format(struct bytes setting, bool is_in_template)
{
    return setting.length > 0 && !bytes_is(setting, "auto") ? !bytes_is(setting, "none") : is_in_template;
}

static struct dialect_model describe(const struct router *router, struct bytes name,
                                     const struct proto_view_model *model)
{
    const struct proto_view_model *host = view_host(&router->view, model);
    const struct text_model *words = loaded_words(router, model);
    const bool chats = host != NULL && words != NULL && words->desc->pooling == MODEL_POOLING_NONE;
    return (struct dialect_model){
        .name = name,
        .task = models_task(router, model),
        .calls_tools = chats && has_format(host->tool_format, words->toolcall != TOOLCALL_NONE ||
                                                                  passed_has_parser(host, "--tool-call-parser")),
        .reasons = chats && has_format(host->reasoning_format, words->reasoning != REASONING_NONE ||
                                                                   passed_has_parser(host, "--reasoning-parser")),
        .priced = settings_have_price(model) || model->price_pinned != 0 ? model : NULL,
        .retires_s = aliases_retires_s(model),
        .root = model->name,
        .created_s = model->created_s,
        .context_tokens = context_of(router, model),
        .takes_images = images_why_not(router, versions_serving(router, model)) == NULL};
}

/* A request for an alias may go to any of its models, so the alias promises only what all of them can do. */
static struct dialect_model offer_of(const struct router *router, const struct proto_view_key *key, struct bytes name,
                                     const struct proto_view_model *model)
{
    struct dialect_model offer = describe(router, name, model);
    const struct bytes known = view_name_for(&router->view, key, name);
    for (const struct view_called *one = view_called(&router->view, known); one != NULL; one = one->next) {
        if (one->model == model || !view_answers_to(key, one->model, name)) {
            continue;
        }
        const struct dialect_model other = describe(router, name, one->model);
        if (offer.context_tokens == 0 || (other.context_tokens != 0 && other.context_tokens < offer.context_tokens)) {
            offer.context_tokens = other.context_tokens;
        }
        if (other.task != NULL) { /* the router has read its files */
            offer.calls_tools &= other.calls_tools;
            offer.takes_images &= other.takes_images;
        }
    }
    return offer;
}

static struct offers offers_for(const struct router *router, const struct proto_view_key *key)
{
    const struct proto_view *view = &router->view.now;
    size_t most = 1;
    for (size_t i = 0; i < view->models_count; i++) {
        most += 1 + view->models[i].aliases_count;
    }
    struct offers offers = {mem_new_array(struct dialect_model, most), 0};
    for (size_t i = 0; i < view->models_count; i++) {
        const struct proto_view_model *model = &view->models[i];
        for (size_t j = 0; j <= model->aliases_count; j++) {
            const struct bytes name = j == 0 ? model->name : model->aliases[j - 1].name;
            if (view_model_for(&router->view, key, name) == model) {
                offers.list[offers.count++] = offer_of(router, key, name, model);
            }
        }
    }
    return offers;
}

void models_list(struct router *router, const struct router_event *event, const struct api_call *call)
{
    const struct offers offers = offers_for(router, call->caller.key);
    struct openai_error error;
    struct buf body;
    buf_init(&body, PROTO_STATE_BYTES_MAX);
    if (call->dialect->models(&body, offers.list, offers.count, call->query, &error)) {
        replies_ok(router, event, "application/json", &body);
    } else {
        buf_free(&body);
        replies_refuse(router, event, call, &error);
    }
    mem_free(offers.list);
}

const struct proto_view_model *models_named(const struct router *router, const struct api_call *call, char name[97],
                                            struct openai_error *error)
{
    const struct proto_view_model *model = NULL;
    if (api_unescape(call->rest, name, 97)) {
        model = view_model_for(&router->view, call->caller.key, bytes_of_text(name));
    }
    if (model == NULL) {
        openai_fail(error, 404, "model_not_found", "model", "The model '%.*s' does not exist",
                    (int)MIN_OF(call->rest.length, 96U), call->rest.data);
    }
    return model;
}

/* NULL: *error says why not. */
static const struct text_model *words_of(struct router *router, const struct proto_view_model *model,
                                         struct openai_error *error)
{
    const struct router_model *found = versions_words(router, versions_serving(router, model));
    if (found == NULL || found->texts.state != WORDS_READY) {
        openai_unavailable(error, ROUTER_RETRY_AFTER_S, "The router can't read the model's tokenizer: %.300s",
                           found != NULL && found->texts.state == WORDS_FAILED ? found->texts.why
                                                                               : "it is still loading");
        return NULL;
    }
    return text_model_as(found->texts.words, settings_are_legacy(model, model));
}

void models_tell(struct router *router, const struct router_event *event, const struct api_call *call)
{
    char name[97];
    struct openai_error error;
    const struct proto_view_model *model = models_named(router, call, name, &error);
    const bool tells_kind = model != NULL && call->endpoint != NULL; /* which only the model's files have */
    const struct text_model *words = tells_kind ? words_of(router, model, &error) : NULL;
    if (model == NULL || (tells_kind && words == NULL)) {
        replies_refuse(router, event, call, &error);
        return;
    }
    struct dialect_model offer = offer_of(router, call->caller.key, bytes_of_text(name), model);
    if (words != NULL && words->desc->pooling != MODEL_POOLING_NONE) {
        const size_t dimensions = sentence_of(words->desc)->dimensions;
        offer.vector_length = dimensions > 0 ? dimensions : model_vector_length(words->desc);
        offer.only_ranks = words->desc->pooling == MODEL_POOLING_SCORE;
    }
    struct buf body;
    buf_init(&body, PROTO_FRAME_BYTES_MAX);
    call->dialect->model(&body, &offer);
    replies_ok(router, event, "application/json", &body);
}

/* The model of ?model=, or the key's only one. NULL: *error says why not. */
static const struct text_model *find_words(struct router *router, const struct api_call *call,
                                           struct openai_error *error)
{
    char name[97];
    const bool is_name = api_parameter(call->query, "model", name, sizeof(name));
    const struct bytes called = !is_name          ? BYTES_LITERAL("?")
                                : name[0] != '\0' ? bytes_of_text(name)
                                                  : view_only_model(&router->view, call->caller.key);
    if (called.length == 0) {
        openai_fail(error, 400, "missing_required_parameter", "model",
                    "Name the model with ?model=NAME, or use a key for one model: shoal key create --models NAME.");
        return NULL;
    }
    const struct proto_view_model *model =
        is_name ? view_host(&router->view, view_model_for(&router->view, call->caller.key, called)) : NULL;
    if (model == NULL) {
        openai_fail(error, 404, "model_not_found", "model", "The model '%.*s' does not exist", (int)called.length,
                    called.data);
        return NULL;
    }
    const struct text_model *words = words_of(router, model, error);
    if (words != NULL && words->tokenizer == NULL) {
        openai_fail(error, 400, "invalid_value", "model",
                    "The model is served with --pass, so only its server has its tokenizer.");
        return NULL;
    }
    return words;
}

void models_tokenizer(struct router *router, const struct router_event *event, const struct api_call *call)
{
    struct openai_error error;
    const struct text_model *words = find_words(router, call, &error);
    if (words == NULL) {
        replies_refuse(router, event, call, &error);
        return;
    }
    struct buf body;
    buf_init(&body, PROTO_FRAME_BYTES_MAX);
    openai_tokens_write_info(words, &body);
    replies_ok(router, event, "application/json", &body);
}
