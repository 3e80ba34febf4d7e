/* text_part: see text_part.h. */
#include "model/text_part.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"

/* With or without `model.` in front. */
static const char *const others[] = {"vision_tower.", "multi_modal_projector.", "audio_tower.",     "visual.",
                                     "embed_vision.", "embed_audio.",           "vision_embedder.", "mm_projector."};

/* Takes `prefix` off; false: it isn't there. */
static bool strip(struct bytes *name, const char *prefix)
{
    const size_t length = strlen(prefix);
    if (name->length < length || memcmp(name->data, prefix, length) != 0)
        return false;
    *name = bytes_of(name->data + length, name->length - length);
    return true;
}

const struct json *text_part_config(const struct json *config)
{
    const struct json *text = json_get(config, "text_config");
    return json_kind(text) == JSON_OBJECT ? text : config;
}

static bool begins(struct bytes name, const char *prefix)
{
    return strip(&name, prefix);
}

struct bytes text_part_name(struct bytes name, char buffer[TEXT_PART_NAME_MAX])
{
    struct bytes inner = name;
    (void)strip(&inner, "model.");
    for (size_t i = 0; i < COUNT_OF(others); i++) {
        if (begins(inner, others[i]))
            return (struct bytes){0};
    }
    if (begins(inner, "mtp."))
        return inner;
    const bool bare = strip(&name, "model.language_model.") ||
                      (!strip(&name, "language_model.") &&
                       (begins(name, "layers.") || begins(name, "embed_tokens.") || begins(name, "norm.")));
    if (!bare)
        return name;
    const int length = snprintf(buffer, TEXT_PART_NAME_MAX, "model.%.*s",
                                (int)MIN_OF(name.length, (size_t)TEXT_PART_NAME_MAX - 8), (const char *)name.data);
    return bytes_of(buffer, (size_t)length);
}

bool text_part_is_tower(struct bytes gguf_name)
{
    return begins(gguf_name, "v.") || begins(gguf_name, "a.") || begins(gguf_name, "mm.");
}
