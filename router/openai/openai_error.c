/* openai_error: see openai_error.h. Types by status, as the public API has them. */
#include "router/openai/openai_error.h"

#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include "base/format.h"
#include "base/json/json.h"

enum { RETRY_S_MAX = 60 /* the official clients sleep for no longer, and would come too early */ };

static const char *type_of_status(unsigned http_status)
{
    switch (http_status) {
    case 429:
        return "rate_limit_error";
    case 500:
    case 503:
    case 504:
        return "server_error";
    default:
        return "invalid_request_error";
    }
}

static void fill(struct openai_error *error, unsigned http_status, const char *code, const char *param,
                 const char *format, va_list args)
{
    error->http_status = http_status;
    error->type = type_of_status(http_status);
    error->code = code;
    error->retry_after_s = 0;
    (void)format_into(error->param, sizeof(error->param), "%s", param != NULL ? param : "");
    (void)vsnprintf(error->message, sizeof(error->message), format, args);
}

bool openai_fail(struct openai_error *error, unsigned http_status, const char *code, const char *param,
                 const char *format, ...)
{
    va_list args;
    va_start(args, format);
    fill(error, http_status, code, param, format, args);
    va_end(args);
    return false;
}

bool openai_missing(struct openai_error *error, const char *param)
{
    return openai_fail(error, 400, "missing_required_parameter", param, "Missing required parameter: '%s'.", param);
}

bool openai_wrong_type(struct openai_error *error, const char *param, const char *expected, const char *got)
{
    return openai_fail(error, 400, "invalid_type", param, "Invalid type for '%s': expected %s, but got %s instead.",
                       param, expected, got);
}

bool openai_unsupported(struct openai_error *error, const char *param, const char *why)
{
    return openai_fail(error, 400, "unsupported_parameter", param, "Unsupported parameter: '%s' %s.", param, why);
}

bool openai_unavailable(struct openai_error *error, unsigned retry_after_s, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    fill(error, 503, "service_unavailable", NULL, format, args);
    va_end(args);
    error->retry_after_s = retry_after_s;
    return false;
}

void openai_retry_headers(unsigned http_status, unsigned retry_after_s, char *out, size_t out_size)
{
    const bool is_vain =
        retry_after_s > RETRY_S_MAX || (retry_after_s == 0 && (http_status == 429 || http_status == 500));
    char after[32] = "";
    if (retry_after_s > 0) {
        (void)format_into(after, sizeof(after), "Retry-After: %u\r\n", retry_after_s);
    }
    (void)format_into(out, out_size, "%s%s", after, is_vain ? "x-should-retry: false\r\n" : "");
}

static void write_text_or_null(struct buf *out, const char *text)
{
    if (text == NULL || text[0] == 0) {
        buf_append_text(out, "null");
    } else {
        json_write_text(out, text);
    }
}

void openai_write_error(struct buf *out, const struct openai_error *error)
{
    buf_append_text(out, "{\"error\":{\"message\":");
    json_write_text(out, error->message);
    buf_append_text(out, ",\"type\":");
    json_write_text(out, error->type);
    buf_append_text(out, ",\"param\":");
    write_text_or_null(out, error->param);
    buf_append_text(out, ",\"code\":");
    write_text_or_null(out, error->code);
    buf_append_text(out, "}}");
}
