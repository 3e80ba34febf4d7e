/* dialects: see dialects.h. */
#include "router/dialects/dialects.h"

#include "router/anthropic/anthropic_dialect.h"
#include "router/openai/openai_dialect.h"
#include "router/responses/responses_dialect.h"

const struct dialect *const dialects[] = {
    &openai_dialect,
    &responses_dialect,
    &anthropic_dialect,
    NULL,
};

const struct dialect_endpoint *dialects_find_endpoint(struct bytes path)
{
    for (size_t i = 0; dialects[i] != NULL; i++) {
        for (size_t j = 0; j < dialects[i]->endpoints_count; j++) {
            const struct dialect_endpoint *endpoint = &dialects[i]->endpoints[j];
            if (bytes_equal(path, bytes_of_text(endpoint->path))) {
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
