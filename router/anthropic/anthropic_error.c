/* anthropic_error: see anthropic_error.h. */
#include "router/anthropic/anthropic_error.h"

#include "base/check.h"
#include "base/json/json.h"

static const char *type_of(unsigned status)
{
    static const struct {
        unsigned status;
        const char *type;
    } types[] = {{401, "authentication_error"}, {402, "billing_error"},    {403, "permission_error"},
                 {404, "not_found_error"},      {408, "timeout_error"},    {413, "request_too_large"},
                 {429, "rate_limit_error"},     {529, "overloaded_error"}, {504, "timeout_error"}};
    for (size_t i = 0; i < COUNT_OF(types); i++) {
        if (types[i].status == status) {
            return types[i].type;
        }
    }
    return status >= 500 ? "api_error" : "invalid_request_error";
}

unsigned anthropic_status(const struct openai_error *error)
{
    return error->http_status == 503 ? 529 : error->http_status;
}

void anthropic_write_error(struct buf *out, const struct openai_error *error, const char *request_id)
{
    buf_append_text(out, "{\"type\":\"error\",\"error\":{\"type\":");
    json_write_text(out, type_of(anthropic_status(error)));
    buf_append_text(out, ",\"message\":");
    json_write_text(out, error->message);
    if (error->code != NULL && strcmp(error->code, ANTHROPIC_NO_THREAD) == 0) {
        buf_append_text(out, ",\"details\":{\"error_code\":\"" ANTHROPIC_NO_THREAD "\"}");
    }
    buf_append_text(out, "},\"request_id\":");
    json_write_text(out, request_id);
    buf_append_u8(out, '}');
}
