/* router_images: see router_images.h. */
#include "router/admission/router_images.h"

#include "proto/settings.h"
#include "router/selection/router_versions.h"

/* While no replica is up. A GGUF's encoder is a file of its own, and only the server at a URL knows whether it has that. */
static bool expects_encoder(const struct proto_view_model *host, const struct text_model *words)
{
    bool has = words->has_vision || settings_are_attached(host);
    for (size_t i = 0; i < host->engine_args_count; i++) {
        has |= bytes_starts_with(host->engine_args[i].name, BYTES_LITERAL("--mmproj"));
    }
    return has;
}

const char *images_why_not(const struct router *router, const struct proto_view_model *version)
{
    const struct router_model *model = version != NULL ? versions_words(router, version) : NULL;
    if (model == NULL || model->texts.state != WORDS_READY) {
        return "its files are not loaded";
    }
    const struct proto_view_model *host = versions_host(router, version);
    const char *engine;
    const uint64_t lacks = fleet_lacks(&router->fleet, model->name, host->version, &engine);
    const bool could_see = setting_word_position(SETTING_SEEING_ENGINES, host->engine) >= 0;
    if (engine != NULL ? (lacks & PROTO_FEATURE_IMAGES) != 0
                       : !could_see || !expects_encoder(host, model->texts.words)) {
        return could_see ? IMAGES_NO_ENCODER : "images need a vision model on the engine vllm, sglang or llama.cpp";
    }
    return model->texts.words->tokenizer != NULL && model->texts.words->image.text[0] == '\0'
               ? "its chat template writes no placeholder for an image"
               : NULL;
}

static bool can_show(const struct openai_request *asked, struct openai_error *error)
{
    if (asked->images.file_bytes * asked->best_of > IMAGES_CHOICES_BYTES_MAX) {
        return openai_fail(error, 400, "invalid_value", "n",
                           "Invalid 'n': the images' size times 'n' may be at most %d MiB; ask for fewer choices.",
                           IMAGES_CHOICES_BYTES_MAX >> 20);
    }
    return asked->truncation.tokens == 0 ||
           openai_unsupported(error, "truncate_prompt_tokens", "is not supported with images");
}

uint64_t images_sift(const struct router *router, struct request *request, struct openai_ignored *ignored)
{
    const struct proto_view_model *host = view_model(&router->view, bytes_of_text(request->host));
    if (host != NULL && bytes_is(host->engine, "llama.cpp")) { /* it would refuse the whole request */
        openai_images_drop_results(&request->asked.images, "webp");
    }
    openai_images_name_dropped(&request->asked.images, ignored);
    request->asked.images.are_shown = request->has_files = request->has_media = false;
    request->image_tokens = 0;
    return host != NULL && host->image_tokens > 0 ? host->image_tokens : SETTING_IMAGE_TOKENS;
}

bool images_settle(struct router *router, struct request *request, struct openai_ignored *ignored,
                   struct openai_error *error)
{
    struct openai_images *images = &request->asked.images;
    const uint64_t tokens_each = images_sift(router, request, ignored);
    if (images->count == 0) {
        return true;
    }
    const struct proto_view_model *host = view_model(&router->view, bytes_of_text(request->host));
    const struct proto_view_model *version = versions_find(router, bytes_of_text(request->host), request->version);
    const char *why = images_why_not(router, version != NULL ? version : host);
    if (why == NULL && host->is_strict && settings_sharing(host) == SETTINGS_SHARES_IMAGES &&
        !bytes_is(settings_sole_tenant(host), request->access.tenant)) {
        why = "its server shares its cache of images, so a second tenant's images need --shared-cache on";
    }
    images->are_shown = request->has_files = request->has_media = why == NULL;
    if (why != NULL) {
        return openai_images_omit(images, bytes_of_text(request->model), why, ignored, error);
    }
    request->image_tokens = images->guessed_tokens = images->count * (tokens_each - 1);
    request->asked.marks.count = 0; /* only our own engine pins */
    if (request->asked.only_count) {
        actions_add_header(router->actions, request->number,
                           "x-shoal-warning: images were estimated by the model's image_tokens setting");
    }
    return can_show(&request->asked, error);
}

bool images_have_engine(const struct router *router, const struct stream *stream, struct openai_error *error)
{
    const struct request *request = stream->request;
    const char *engine;
    return !request->asked.images.are_shown || stream->attempt > 0 ||
           (fleet_lacks(&router->fleet, request->host, stream->version, &engine) & PROTO_FEATURE_IMAGES) == 0 ||
           openai_images_omit(&request->asked.images, bytes_of_text(request->model), IMAGES_NO_ENCODER, NULL, error);
}
