/* pooling: see pooling.h. */
#include "model/formats/pooling.h"

#include <string.h>

#include "base/check.h"

/* "sentence_transformers.models.Pooling", or a longer path to the same class. */
static bool is_class(struct bytes type, const char *name)
{
    const size_t length = strlen(name);
    return type.length > length && type.data[type.length - length - 1] == '.' &&
           memcmp(type.data + type.length - length, name, length) == 0;
}

/* Joined to the model's folder, so nothing but plain names. */
static bool is_plain(struct bytes path)
{
    for (size_t i = 0; i < path.length; i++) {
        const uint8_t c = path.data[i];
        if (!(c >= 'a' && c <= 'z') && !(c >= 'A' && c <= 'Z') && !(c >= '0' && c <= '9') && c != '_' && c != '-')
            return false;
    }
    return path.length > 0 && path.length < POOLING_PATH_MAX;
}

enum status pooling_find(const struct json *modules, char path[POOLING_PATH_MAX], struct error *error)
{
    path[0] = '\0';
    for (size_t i = 0; json_kind(modules) == JSON_ARRAY && i < json_count(modules); i++) {
        const struct json *module = json_at(modules, i);
        const struct bytes type = json_string(json_get(module, "type")), folder = json_string(json_get(module, "path"));
        if (is_class(type, "Transformer") || is_class(type, "Normalize"))
            continue;
        if (!is_class(type, "Pooling"))
            return error_set(error, STATUS_UNSUPPORTED, "modules.json has a step that isn't supported: %.*s",
                             (int)MIN_OF(type.length, 96ul), type.length > 0 ? (const char *)type.data : "");
        if (!is_plain(folder))
            return error_set(error, STATUS_INVALID, "modules.json names no folder for the pooling step");
        memcpy(path, folder.data, folder.length);
        path[folder.length] = '\0';
    }
    return STATUS_OK;
}

enum status pooling_read(const struct json *config, enum model_pooling *out, struct error *error)
{
    static const struct {
        const char *flag, *name;
        enum model_pooling pooling;
    } ways[] = {
        {"pooling_mode_lasttoken", "lasttoken", MODEL_POOLING_LAST},
        {"pooling_mode_mean_tokens", "mean", MODEL_POOLING_MEAN},
        {"pooling_mode_cls_token", "cls", MODEL_POOLING_FIRST},
        {"pooling_mode_max_tokens", "max", MODEL_POOLING_NONE},
        {"pooling_mode_mean_sqrt_len_tokens", "mean_sqrt_len_tokens", MODEL_POOLING_NONE},
        {"pooling_mode_weightedmean_tokens", "weightedmean", MODEL_POOLING_NONE},
    };
    const struct json *mode = json_get(config, "pooling_mode");
    unsigned found = 0;
    *out = json_kind(mode) == JSON_NULL ? MODEL_POOLING_MEAN : MODEL_POOLING_NONE;
    for (size_t i = 0; i < COUNT_OF(ways); i++) {
        if (json_kind(json_get(config, ways[i].flag)) != JSON_TRUE && !json_is_string(mode, ways[i].name))
            continue;
        *out = ways[i].pooling;
        found++;
    }
    if (found > 1 || *out == MODEL_POOLING_NONE)
        return error_set(error, STATUS_UNSUPPORTED,
                         "its pooling mode isn't supported; last token, first token and mean are");
    return STATUS_OK;
}
