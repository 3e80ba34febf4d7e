/* openai_images: see openai_images.h. */
#include "router/openai/openai_images.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/format.h"
#include "router/openai/image_file.h"
#include "router/openai/openai_translate.h"
#include "text/chat/message.h"

_Static_assert((int)IMAGES_MAX <= (int)CHAT_IMAGES_MAX, "each image has a marker");

static const char INLINE_URL[] = "\"data:image/png;base64,...\" as the URL in 'image_url'";
static const char INLINE_SOURCE[] = "a 'source' of type \"base64\"";

static const char SCHEME[] = "data:"; /* lint: allow own-events: the scheme of a URL */
static const char ENCODING[] = ";base64,";

/* Empty: it is not a data URL in base64. Parameters may have commas, as in a browser's "video/webm;codecs=vp8,opus". */
static struct bytes data_of(struct bytes url)
{
    const uint8_t *found =
        bytes_starts_with(url, BYTES_LITERAL(SCHEME)) ? memmem(url.data, url.length, ENCODING, strlen(ENCODING)) : NULL;
    if (found == NULL) {
        return (struct bytes){0};
    }
    const size_t head = (size_t)(found - url.data) + strlen(ENCODING);
    return bytes_of(url.data + head, url.length - head);
}

/* Empty: it is not inline. The declared media type is ignored, since clients often get it wrong. */
static struct bytes base64_of(const struct json *part)
{
    const struct json *source = json_get(part, "source"), *given = json_get(part, "image_url");
    if (json_is_string(json_get(source, "type"), "base64")) {
        return json_string(json_get(source, "data"));
    }
    given = given != NULL ? given : source;
    return data_of(json_string(json_kind(given) == JSON_OBJECT ? json_get(given, "url") : given));
}

static bool decode(struct openai_image *image, struct bytes text, struct openai_error *error)
{
    const char *at = image->at;
    struct image_file file;
    struct error why = {0};
    if (text.length == 0) {
        return openai_fail(error, 400, "invalid_image_url", at,
                           "'%s' is an image without inline data. URLs, paths and file IDs are not supported: send %s.",
                           at, json_is_string(json_get(image->part, "type"), "image") ? INLINE_SOURCE : INLINE_URL);
    }
    if (!image_file_unbase64(text, &image->file)) {
        return openai_fail(error, 400, "invalid_base64", at, "Invalid '%s': the image's data is not valid base64.", at);
    }
    const struct bytes bytes = buf_bytes(&image->file);
    const enum status status = image_file_read(bytes, &file, &why);
    if (status != STATUS_OK) {
        return openai_fail(error, 400, status == STATUS_LIMIT ? "image_too_large" : "invalid_image_format", at,
                           "Invalid '%s': %.300s.", at, why.text);
    }
    image->pixels = (uint64_t)file.width * file.height;
    image->type = file.type;
    crypto_blake2b(image->digest, (struct bytes){0}, &bytes, 1);
    return true;
}

static bool check_limits(const struct openai_images *images, const char *at, struct openai_error *error)
{
    if (images->count > IMAGES_MAX) {
        return openai_fail(error, 400, "too_many_images", at,
                           "Invalid '%s': a request may have at most %d images; leave out earlier ones.", at,
                           IMAGES_MAX);
    }
    if (images->file_bytes > IMAGES_BYTES_MAX) {
        return openai_fail(error, 400, "image_too_large", at,
                           "Invalid '%s': a request's images may have at most %d MiB together; leave out earlier ones.",
                           at, IMAGES_BYTES_MAX >> 20);
    }
    if (images->pixels > IMAGES_PIXELS_MAX) {
        return openai_fail(
            error, 400, "image_too_large", at,
            "Invalid '%s': a request's images may have at most %d megapixels together; send fewer or smaller ones.", at,
            IMAGES_PIXELS_MAX / 1000000);
    }
    return true;
}

static void drop(struct openai_images *images, size_t index)
{
    struct openai_image *image = &images->items[index];
    images->file_bytes -= image->file.length;
    images->pixels -= image->pixels;
    buf_free(&image->file);
    *ARRAY_PUSH(&images->dropped) = *image;
    images->count--;
    memmove(image, image + 1, (images->count - index) * sizeof(*image));
}

/* Drops the oldest quarter of the results at a time, so that the next turns begin alike and find their prefix cached. */
static bool make_room(struct openai_images *images, const char *at, struct openai_error *error)
{
    while (!check_limits(images, at, error)) {
        const size_t had = images->count;
        for (size_t i = 0; i + 1 < images->count && images->count > had * 3 / 4;) {
            if (images->items[i].is_result) {
                drop(images, i);
            } else {
                i++;
            }
        }
        if (images->count == had) {
            return false;
        }
    }
    return true;
}

void openai_images_drop_results(struct openai_images *images, const char *type)
{
    for (size_t i = images->count; i-- > 0;) {
        if (images->items[i].is_result && strcmp(images->items[i].type, type) == 0) {
            drop(images, i);
        }
    }
}

void openai_images_name_dropped(const struct openai_images *images, struct openai_ignored *ignored)
{
    for (size_t i = 0; ignored != NULL && i < images->dropped.count; i++) {
        const struct openai_image *image = &images->dropped.items[i];
        openai_ignore(ignored, image->at, json_string(json_get(image->part, "type")));
    }
}

struct json *openai_images_add(struct openai_images *images, const struct json *part, const char *at, bool is_result,
                               struct openai_error *error)
{
    const struct bytes text = base64_of(part);
    struct openai_image *image = ARRAY_PUSH(images);
    struct openai_error fault;
    *image = (struct openai_image){.part = part, .is_result = is_result};
    (void)format_into(image->at, sizeof(image->at), "%s", at);
    images->text_bytes += text.length;
    images->are_required |= !is_result;
    const bool is_read = decode(image, text, &fault);
    images->file_bytes += image->file.length;
    images->pixels += image->pixels;
    const bool fits = is_read && make_room(images, at, &fault);
    if (!fits && !is_result) {
        *error = fault;
        return NULL;
    }
    struct json *note = openai_note(json_get(part, "type"));
    images->items[images->count - 1].note = note;
    if (!fits) {
        drop(images, images->count - 1);
    }
    return note;
}

#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

static bool is_made_of(const char *text, size_t length, const char *set)
{
    return length > 0 && strspn(text, set) == length;
}

/* The URL without its parameters, or NULL if it has no inline data. The check is strict, so that no server's parser can find a host
 * or a path in the result. vLLM takes a video's frames with commas between them. */
static struct json *inline_url(const struct json *url)
{
    const struct bytes data = data_of(json_string(url));
    if (!is_made_of((const char *)data.data, data.length, LETTERS "+/=,")) {
        return NULL;
    }
    const char *type = json_text(url) + strlen(SCHEME);
    const size_t type_length = strspn(type, LETTERS "/.+-");
    if (strspn(type, LETTERS) == 0 || type[type_length] != ';') {
        return NULL;
    }
    if (type + type_length + strlen(ENCODING) == (const char *)data.data) {
        return json_share(url);
    }
    struct buf text;
    buf_init(&text, json_string(url).length);
    buf_printf(&text, "%s%.*s%s", SCHEME, (int)type_length, type, ENCODING);
    buf_append_bytes(&text, data);
    struct json *made = json_new_text(buf_bytes(&text));
    buf_free(&text);
    return made;
}

bool openai_images_read_medium(const struct json *part, const char *at, struct json **out, struct openai_error *error)
{
    const struct json *type = json_get(part, "type");
    const bool has_url = json_is_string(type, "audio_url") || json_is_string(type, "video_url");
    if (!has_url && !json_is_string(type, "input_audio")) {
        return true;
    }
    const struct json *given = json_get(part, json_text(type));
    const struct json *data = json_get(given, has_url ? "url" : "data");
    const struct json *format = json_get(given, "format");
    struct json *url = has_url ? inline_url(data) : NULL;
    if (has_url && url == NULL) {
        return openai_fail(
            error, 400, "invalid_value", at,
            "'%s' has no inline data. URLs and paths are not supported: send \"data:TYPE;base64,...\" as its 'url'.",
            at);
    }
    if (!has_url && !(is_made_of(json_text(data), json_string(data).length, LETTERS "+/=") &&
                      is_made_of(json_text(format), json_string(format).length, LETTERS))) {
        return openai_fail(error, 400, "invalid_value", at,
                           "Invalid '%s': 'input_audio' needs base64 as its 'data', and a 'format' such as \"wav\".",
                           at);
    }
    struct json *inner = json_new_object();
    message_put(inner, has_url ? "url" : "data", has_url ? url : json_share(data));
    if (!has_url) {
        message_put(inner, "format", json_share(format));
    }
    *out = json_new_object();
    message_put(*out, "type", json_share(type));
    message_put(*out, json_text(type), inner);
    return true;
}

void openai_images_free(struct openai_images *images)
{
    for (size_t i = 0; i < images->count; i++) {
        buf_free(&images->items[i].file);
    }
    mem_free(images->items);
    ARRAY_FREE(&images->dropped);
}

bool openai_images_omit(const struct openai_images *images, struct bytes model, const char *why,
                        struct openai_ignored *ignored, struct openai_error *error)
{
    for (size_t i = 0; i < images->count; i++) {
        const struct openai_image *image = &images->items[i];
        if (!image->is_result || images->are_shown) {
            return openai_fail(
                error, 400, "images_not_supported", image->at,
                "'%s' is an image, but the model `%.*s` takes only text: %s. /v1/models lists each model's "
                "input_modalities.",
                image->at, (int)MIN_OF(model.length, 96U), (const char *)model.data, why);
        }
        if (ignored != NULL) {
            openai_ignore(ignored, image->at, json_string(json_get(image->part, "type")));
        }
    }
    return true;
}

/* A copy of a message or a part, whose member may be the note of image number *next. */
static struct json *with_marker(const struct openai_images *images, const struct chat_images *marked,
                                const struct json *object, const char *member, size_t *next)
{
    struct json *copy = message_copy(object, NULL);
    if (*next < images->count && json_get(object, member) == images->items[*next].note) {
        message_put(copy, member, chat_images_marker(marked, (*next)++));
    }
    return copy;
}

struct json *openai_images_mark(const struct openai_images *images, const struct json *context,
                                struct chat_images *marked)
{
    const struct json *messages = json_get(context, "messages");
    struct json *made = message_copy(context, NULL), *list = json_new_array();
    size_t next = 0;
    *marked = (struct chat_images){.nonce = load_u64le(images->items[0].digest)};
    for (size_t i = 0; i < json_count(messages); i++) {
        const struct json *content = json_get(json_at(messages, i), "content");
        struct json *message = with_marker(images, marked, json_at(messages, i), "content", &next);
        if (json_kind(content) == JSON_ARRAY) {
            struct json *parts = json_new_array();
            for (size_t j = 0; j < json_count(content); j++) {
                json_push(parts, with_marker(images, marked, json_at(content, j), "text", &next));
            }
            message_put(message, "content", parts);
        }
        json_push(list, message);
    }
    message_put(made, "messages", list);
    return made;
}

bool openai_images_place(const struct openai_images *images, const struct chat_images *marked, uint32_t placeholder,
                         struct ids *prompt)
{
    bool is_placed[IMAGES_MAX] = {0};
    size_t count = 0;
    for (size_t i = 0; i < prompt->count && marked->count == images->count; i++) {
        if (prompt->data[i] != placeholder) {
            continue;
        }
        const size_t number = count < images->count ? marked->order[count++] : SIZE_MAX;
        if (number >= images->count || is_placed[number]) {
            return false;
        }
        is_placed[number] = true;
        prompt->data[i] = image_id(images->items[number].digest);
    }
    return count == images->count;
}
