/* url: see url.h. */
#include "base/input/url.h"

#include <string.h>
#include <strings.h>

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
