/* router_images: see router_images.h. */
#include "router/admission/router_images.h"

#include "base/check.h"
#include "proto/settings.h"
#include "router/selection/router_versions.h"

enum { STEP_BYTES = 8 << 20, UNCONFIRMED_BYTES = 32 << 20 };

static const char NO_ENCODER[] = "its server has no vision encoder for it";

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
        return could_see ? NO_ENCODER : "images need a vision model on the engine vllm, sglang or llama.cpp";
    }
    return model->texts.words->task == PASSED_NONE && model->texts.words->image.text[0] == '\0'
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

static uint64_t tokens_of_each(const struct proto_view_model *host)
{
    return host != NULL && host->image_tokens > 0 ? host->image_tokens : SETTING_IMAGE_TOKENS;
}

/* The server judges a user's media. A tool's images stay notes if it is known not to see. */
static bool settle_passed(struct router *router, struct request *request, struct openai_ignored *ignored,
                          struct openai_error *error)
{
    struct openai_request *asked = &request->asked;
    const char *engine;
    const bool may_see =
        (fleet_lacks(&router->fleet, request->host, request->version, &engine) & PROTO_FEATURE_IMAGES) == 0;
    asked->images.are_shown = false;
    asked->passed.shows_images = asked->images.count > 0 && (may_see || asked->images.are_required);
    const size_t count = asked->passed.media_count + (asked->passed.shows_images ? asked->images.count : 0);
    request->image_tokens = asked->images.guessed_tokens =
        count * tokens_of_each(view_model(&router->view, bytes_of_text(request->host)));
    if (asked->only_count) {
        actions_open(router->actions, ROUTER_ADD_HEADER, request->number);
        buf_append_text(&router->actions->payload,
                        "x-shoal-warning: the count is an estimate; see the model's pass setting\r\n");
        actions_close(router->actions);
    }
    if (count > IMAGES_MAX || (asked->best_of > 1 && request->body_bytes * asked->best_of > IMAGES_CHOICES_BYTES_MAX)) {
        return openai_fail(error, 400, "request_too_large", NULL,
                           "A request may have %d media, and its size times 'n' may be at most %d MiB.", IMAGES_MAX,
                           IMAGES_CHOICES_BYTES_MAX >> 20);
    }
    return asked->passed.shows_images || openai_images_omit(&asked->images, asked->model, NO_ENCODER, ignored, error);
}

bool images_settle(struct router *router, struct request *request, struct openai_ignored *ignored,
                   struct openai_error *error)
{
    struct openai_images *images = &request->asked.images;
    const struct proto_view_model *host =
        images->count > 0 ? view_model(&router->view, bytes_of_text(request->host)) : NULL;
    if (host != NULL && bytes_is(host->engine, "llama.cpp")) { /* it would refuse the whole request */
        openai_images_drop_results(images, "webp");
    }
    openai_images_name_dropped(images, ignored);
    if (request_is_passed(request)) {
        return settle_passed(router, request, ignored, error);
    }
    if (images->count == 0) {
        images->are_shown = false;
        request->image_tokens = 0;
        return true;
    }
    const struct proto_view_model *version = versions_find(router, bytes_of_text(request->host), request->version);
    const char *why = images_why_not(router, version != NULL ? version : host);
    images->are_shown = why == NULL;
    if (why != NULL) {
        request->image_tokens = 0;
        return openai_images_omit(images, bytes_of_text(request->model), why, ignored, error);
    }
    request->image_tokens = images->guessed_tokens = images->count * (tokens_of_each(host) - 1);
    request->asked.marks.count = 0; /* only our own engine pins */
    if (request->asked.only_count) {
        actions_open(router->actions, ROUTER_ADD_HEADER, request->number);
        buf_append_text(&router->actions->payload,
                        "x-shoal-warning: images were estimated by the model's image_tokens setting\r\n");
        actions_close(router->actions);
    }
    return can_show(&request->asked, error);
}

bool images_have_engine(const struct router *router, const struct stream *stream, struct openai_error *error)
{
    const struct request *request = stream->request;
    const char *engine;
    return !request->asked.images.are_shown || stream->attempt > 0 ||
           (fleet_lacks(&router->fleet, request->host, stream->version, &engine) & PROTO_FEATURE_IMAGES) == 0 ||
           openai_images_omit(&request->asked.images, bytes_of_text(request->model), NO_ENCODER, NULL, error);
}

/* Images, or a passed stream's body. */
static bool has_files(const struct stream *stream)
{
    return stream->request->asked.images.are_shown || request_is_passed(stream->request);
}

bool images_are_too_long(const struct stream *stream, struct bytes refusal, struct openai_error *error)
{
    static const char *const words[] = {"too long", "model length", "context length", "context size"};
    for (size_t i = 0; has_files(stream) && i < COUNT_OF(words); i++) {
        if (bytes_contains(refusal, words[i])) {
            const uint64_t capacity = stream->replica->capacity_tokens;
            struct openai_error usual; /* clients match the dialect's wording */
            stream->request->answer.dialect->too_long(&usual, "messages", MAX_OF(stream_input_tokens(stream), capacity),
                                                      0, capacity);
            const char *param = openai_request_param(&stream->request->asked);
            const int length = (int)MIN_OF(refusal.length, 200U);
            if (request_is_passed(stream->request)) {
                return !openai_fail(error, 400, usual.code, param, "The prompt is too long: %.*s. By estimate: %.200s",
                                    length, (const char *)refusal.data, usual.message);
            }
            return !openai_fail(
                error, 400, usual.code, param,
                "The prompt is too long with its images; send fewer or smaller ones: %.*s. By estimate: %.200s", length,
                (const char *)refusal.data, usual.message);
        }
    }
    return false;
}

bool images_may_send(const struct router *router, const struct stream *stream, const struct replica *replica)
{
    return !has_files(stream) ||
           (router->actions->payload.length < STEP_BYTES && replica->image_bytes < UNCONFIRMED_BYTES);
}

/* Without a type it is a body, which has only pieces. */
static void send_file(struct router *router, const struct stream *stream, struct replica *replica, uint64_t attempt,
                      const struct openai_image *image)
{
    const struct bytes file = buf_bytes(&image->file);
    const bool is_split = file.length > IMAGE_PIECE_BYTES || image->type == NULL;
    replica->image_bytes += file.length;
    replica->image_submit = replica->submits + 1;
    struct proto_image message = {
        .stream = stream->number, .attempt = attempt, .digest = bytes_of(image->digest, IMAGE_DIGEST_BYTES)};
    for (size_t at = 0; is_split && at < file.length; at += message.data.length) {
        message.data = bytes_of(file.data + at, MIN_OF(file.length - at, (size_t)IMAGE_PIECE_BYTES));
        replica_send(replica, &stream->request->residency, PROTO_IMAGE, &message, router->actions);
    }
    if (image->type == NULL) {
        return;
    }
    message.type = bytes_of_text(image->type);
    message.data = is_split ? (struct bytes){0} : file;
    replica_send(replica, &stream->request->residency, PROTO_IMAGE, &message, router->actions);
}

/* In the order of the prompt, which an adaptation to the template may have changed. */
void images_send(struct router *router, const struct stream *stream, struct replica *replica, uint64_t attempt)
{
    const struct openai_images *images = &stream->request->asked.images;
    bool is_sent[IMAGES_MAX] = {0};
    if (stream_body(stream) != NULL) {
        send_file(router, stream, replica, attempt, &(struct openai_image){.file = stream_body(stream)->bytes});
    }
    for (size_t at = 0; images->are_shown && at < stream->prompt_tokens; at++) {
        if (!image_is_id(stream->ids.data[at])) {
            continue;
        }
        size_t i = 0;
        while (is_sent[i] || image_id(images->items[i].digest) != stream->ids.data[at]) {
            i++;
            CHECK(i < images->count);
        }
        is_sent[i] = true;
        send_file(router, stream, replica, attempt, &images->items[i]);
    }
}
