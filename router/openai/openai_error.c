/* openai_error: see openai_error.h. Types by status, as the public API has them. */
#include "router/openai/openai_error.h"

#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include "base/format.h"
#include "base/json/writer.h"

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
    error->format = format;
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

bool openai_not_stored(struct openai_error *error, const char *param, const char *what)
{
    return openai_fail(
        error, 400, "unsupported_parameter", param,
        "Can't use %s: responses are not stored for this tenant, nor for batches. Send the whole conversation in "
        "'input', or ask an operator to run: shoal tenant set NAME --store-responses 30d",
        what);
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

void openai_write_error(struct buf *out, const struct openai_error *error)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_begin_object(&json, "error");
    json_add_text(&json, "message", error->message);
    json_add_text(&json, "type", error->type);
    json_add_optional(&json, "param", bytes_of_text(error->param));
    json_add_optional(&json, "code", bytes_of_text(error->code != NULL ? error->code : ""));
    json_end(&json);
    json_end(&json);
}
