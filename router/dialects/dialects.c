/* dialects: see dialects.h. */
#include "router/dialects/dialects.h"

#include "router/anthropic/anthropic_dialect.h"
#include "router/kserve/kserve_dialect.h"
#include "router/openai/answer/openai_dialect.h"
#include "router/responses/decisions.h"
#include "router/responses/responses_dialect.h"

const struct dialect *const dialects[] = {
    &openai_dialect, &responses_dialect, &decisions_dialect, &anthropic_dialect, &kserve_dialect, NULL,
};

/* Drops `end` from the text, if it ends so and has more than that. */
static bool cut_end(struct bytes *text, const char *end)
{
    const size_t length = strlen(end);
    const bool ends_so = text->length > length && memcmp(text->data + text->length - length, end, length) == 0;
    text->length -= ends_so ? length : 0;
    return ends_so;
}

/* A model's name may contain slashes. */
static bool matches(const struct dialect_endpoint *endpoint, struct bytes path, struct bytes *model)
{
    const char *star = strchr(endpoint->path, '*');
    if (star == NULL) {
        return bytes_equal(path, bytes_of_text(endpoint->path));
    }
    const struct bytes start = bytes_of(endpoint->path, (size_t)(star - endpoint->path));
    if (!bytes_starts_with(path, start)) {
        return false;
    }
    struct bytes name = bytes_of(path.data + start.length, path.length - start.length);
    if (!cut_end(&name, star + 1)) {
        return false;
    }
    if (endpoint->dialect->after_model != NULL) {
        (void)cut_end(&name, endpoint->dialect->after_model);
    }
    *model = name;
    return true;
}

const struct dialect_endpoint *dialects_find_endpoint(struct bytes path)
{
    struct bytes model;
    return dialects_match(path, &model);
}

const struct dialect_endpoint *dialects_match(struct bytes path, struct bytes *model)
{
    *model = (struct bytes){0};
    for (size_t i = 0; dialects[i] != NULL; i++) {
        for (size_t j = 0; j < dialects[i]->endpoints_count; j++) {
            const struct dialect_endpoint *endpoint = &dialects[i]->endpoints[j];
            if (matches(endpoint, path, model)) {
                return endpoint;
            }
        }
    }
    return NULL;
}

const struct dialect_endpoint *dialects_find_record(uint64_t record_kind)
{
    for (size_t i = 0; dialects[i] != NULL; i++) {
        for (size_t j = 0; j < dialects[i]->endpoints_count; j++) {
            const struct dialect_endpoint *endpoint = &dialects[i]->endpoints[j];
            if (endpoint->is_resumable && endpoint->record_kind == record_kind) {
                return endpoint;
            }
        }
    }
    return NULL;
}

const struct dialect *dialects_guess(const struct api_http *http, struct bytes path)
{
    for (size_t i = 0; dialects[i] != NULL; i++) {
        if (dialects[i]->claims != NULL && dialects[i]->claims(http, path)) {
            return dialects[i];
        }
    }
    return &openai_dialect;
}
