/* url: see url.h. */
#include "base/input/url.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/crypto.h"

size_t url_host_length(const char *url)
{
    const char *host = strstr(url, "://");
    return host == NULL ? 0 : (size_t)(host - url) + 3 + strcspn(host + 3, "/?#");
}

static size_t scheme_length(struct bytes text)
{
    static const char *const schemes[] = {"http://", "https://"};
    for (size_t i = 0; i < 2; i++) {
        const size_t length = strlen(schemes[i]);
        if (text.length >= length && strncasecmp((const char *)text.data, schemes[i], length) == 0) {
            return length;
        }
    }
    return 0;
}

const char *url_fault(struct bytes text)
{
    const size_t scheme = scheme_length(text);
    size_t end = scheme;
    if (scheme == 0) {
        return "does not begin with https:// or http://";
    }
    for (size_t i = scheme; i < text.length; i++) {
        if (text.data[i] <= ' ' || text.data[i] > '~' || strchr("\"<>\\^`{|}", text.data[i]) != NULL) {
            return "has a character that an address writes as %XX";
        }
    }
    while (end < text.length && strchr("/?#", text.data[end]) == NULL) {
        if (text.data[end++] == '@') {
            return "has a name or a password before its host";
        }
    }
    return end == scheme || text.data[scheme] == ':' ? "names no host" : NULL;
}

static const char hidden_path[] = "/hidden-by-shoal-";

struct bytes url_hide(struct bytes url, char out[URL_HIDDEN_BYTES])
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    char host[URL_HIDDEN_BYTES - 32], digits[9];
    crypto_blake2b(hash, (struct bytes){0}, &url, 1);
    crypto_hex(digits, hash, sizeof(digits) / 2);
    host[url_host_length(bytes_to_text(host, sizeof(host), url))] = '\0';
    (void)snprintf(out, URL_HIDDEN_BYTES, "%s%s%s", host, hidden_path, digits);
    return bytes_of_text(out);
}

bool url_is_hidden(struct bytes url)
{
    return bytes_contains(url, hidden_path);
}

bool url_is_same(struct bytes a, struct bytes b)
{
    char text[URL_HIDDEN_BYTES];
    if (url_is_hidden(a) == url_is_hidden(b)) {
        return bytes_equal(a, b);
    }
    return url_is_hidden(a) ? bytes_equal(a, url_hide(b, text)) : bytes_equal(url_hide(a, text), b);
}
