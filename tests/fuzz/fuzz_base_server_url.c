/* Fuzzes base/input/server_url with a URL, a newline and patterns: the pattern that a refusal advises must allow the URL. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "base/input/server_url.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *newline = size > 0 ? memchr(data, '\n', size) : NULL;
    const size_t length = newline != NULL ? (size_t)(newline - data) : size;
    struct server_url url;
    if (server_url_parse(bytes_of(data, length), &url) == NULL) {
        CHECK(server_url_matches(&url, bytes_of_text(url.authority)));
        if (newline != NULL) {
            (void)server_url_matches(&url, bytes_of(newline + 1, size - length - 1));
        }
    }
    return 0;
}
