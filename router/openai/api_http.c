/* api_http: see api_http.h. */
#include "router/openai/api_http.h"

#include <string.h>
#include <strings.h>

#include "base/crypto.h"

#include "base/check.h"

struct bytes api_header(const struct api_http *http, const char *name)
{
    return http->find_header != NULL ? http->find_header(http->headers, name) : (struct bytes){0};
}

bool api_key(const struct api_http *http, struct bytes *key, struct openai_error *error)
{
    static const char scheme[] = "Bearer ";
    size_t length = sizeof(scheme) - 1;
    struct bytes value = http->authorization;
    if (value.length <= length || strncasecmp((const char *)value.data, scheme, length) != 0) {
        *key = http->api_key;
        return key->length > 0 || openai_fail(error, 401, NULL, NULL,
                                              "You didn't provide an API key. Pass it in an Authorization header: "
                                              "'Authorization: Bearer YOUR_KEY'.");
    }
    while (length < value.length && value.data[length] == ' ') {
        length++;
    }
    *key = bytes_of(value.data + length, value.length - length);
    return true;
}

bool api_basic_key(const struct api_http *http, uint8_t room[API_BASIC_BYTES_MAX], struct bytes *key)
{
    static const char scheme[] = "Basic ";
    const size_t start = sizeof(scheme) - 1;
    const char *value = (const char *)http->authorization.data;
    if (http->api_key.length > 0 || http->authorization.length <= start || strncasecmp(value, scheme, start) != 0) {
        return false;
    }
    const size_t length = crypto_unbase64(room, API_BASIC_BYTES_MAX, value + start, http->authorization.length - start);
    const uint8_t *colon = memchr(room, ':', length);
    *key = colon != NULL ? bytes_of(colon + 1, (size_t)(room + length - colon - 1)) : (struct bytes){0};
    return key->length > 0;
}

bool api_timeout(const struct api_http *http, uint64_t *ms, struct openai_error *error)
{
    uint64_t number = 0;
    size_t i = 0;
    while (i < http->timeout_ms.length && http->timeout_ms.data[i] >= '0' && http->timeout_ms.data[i] <= '9' &&
           number <= API_TIMEOUT_MS_MAX) {
        number = number * 10 + http->timeout_ms.data[i++] - '0';
    }
    *ms = number;
    return http->timeout_ms.length == 0 ||
           (i == http->timeout_ms.length && number >= 1 && number <= API_TIMEOUT_MS_MAX) ||
           openai_fail(error, 400, "invalid_value", "x-request-timeout-ms",
                       "Invalid header 'x-request-timeout-ms': expected an integer from 1 to %d.", API_TIMEOUT_MS_MAX);
}

void api_wrong_key(struct openai_error *error)
{
    openai_fail(error, 401, "invalid_api_key", NULL, "Incorrect API key provided.");
}

bool api_parameter(struct bytes query, const char *name, char *out, size_t out_size)
{
    const size_t length = strlen(name);
    out[0] = 0;
    while (query.length > 0) {
        const uint8_t *and = memchr(query.data, '&', query.length);
        const size_t end = and != NULL ? (size_t)(and-query.data) : query.length;
        if (end > length && memcmp(query.data, name, length) == 0 && query.data[length] == '=') {
            return api_unescape(bytes_of(query.data + length + 1, end - length - 1), out, out_size);
        }
        const size_t next = MIN_OF(end + 1, query.length);
        query = bytes_of(query.data + next, query.length - next);
    }
    return true;
}

bool api_has_directive(struct bytes cache_control, const char *directive)
{
    const char *text = (const char *)cache_control.data;
    for (size_t at = 0; at < cache_control.length;) {
        const char *comma = memchr(text + at, ',', cache_control.length - at);
        const size_t end = comma != NULL ? (size_t)(comma - text) : cache_control.length;
        const struct bytes word = bytes_trim(bytes_of(text + at, end - at), " \t");
        if (word.length == strlen(directive) && strncasecmp((const char *)word.data, directive, word.length) == 0) {
            return true;
        }
        at = end + 1;
    }
    return false;
}

bool api_unescape(struct bytes text, char *out, size_t out_size)
{
    size_t length = 0;
    for (size_t i = 0; i < text.length; i++) {
        int value = text.data[i];
        if (value == '%') {
            if (text.length - i < 3) {
                return false;
            }
            int high = bytes_hex_digit(text.data[i + 1]), low = bytes_hex_digit(text.data[i + 2]);
            value = high * 16 + low;
            if (high < 0 || low < 0 || value == 0) {
                return false;
            }
            i += 2;
        }
        if (length + 1 >= out_size) {
            return false;
        }
        out[length++] = (char)value;
    }
    out[length] = 0;
    return true;
}

bool api_number(struct bytes query, const char *name, uint64_t otherwise, uint64_t *out, struct openai_error *error)
{
    char text[24];
    bool is_number = api_parameter(query, name, text, sizeof(text));
    uint64_t number = 0;
    for (const char *at = text; is_number && *at != 0; at++) {
        is_number = *at >= '0' && *at <= '9' && !__builtin_mul_overflow(number, 10, &number) &&
                    !__builtin_add_overflow(number, (uint64_t)(*at - '0'), &number);
    }
    if (!is_number) {
        (void)openai_fail(error, 400, "invalid_value", name, "Invalid '%s': it must be an integer.", name);
        return false;
    }
    *out = text[0] != 0 ? number : otherwise;
    return true;
}
