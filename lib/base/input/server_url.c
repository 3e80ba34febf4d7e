/* base/input/server_url.c: see server_url.h. */
#include "base/input/server_url.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/input/url.h"

enum { PORT_MAX = 65535, HTTP_PORT = 80, HTTPS_PORT = 443, ADDRESS_BYTES_MAX = 16 };

struct pattern {
    char host[SERVER_URL_BYTES_MAX];
    uint16_t port; /* 0: any */
    int family;    /* of a numeric host; 0: it is a name */
    uint8_t address[ADDRESS_BYTES_MAX];
    unsigned bits;
};

static bool read_number(struct bytes text, unsigned most, unsigned *out)
{
    *out = 0;
    for (size_t i = 0; i < text.length; i++) {
        if (!isdigit(text.data[i]) || (*out = *out * 10 + (unsigned)(text.data[i] - '0')) > most) {
            return false;
        }
    }
    return text.length > 0;
}

/* HOST, HOST:PORT, [HOST] or [HOST]:PORT. The port is 0 if there is none. */
static bool split(struct bytes text, char host[SERVER_URL_BYTES_MAX], uint16_t *port)
{
    const size_t bracket = text.length > 0 && text.data[0] == '[';
    size_t at = bracket;
    unsigned number = 0;
    if (text.length >= SERVER_URL_BYTES_MAX) {
        return false;
    }
    for (; at < text.length && text.data[at] != (bracket ? ']' : ':') && text.data[at] != '\0'; at++) {
        host[at - bracket] = (char)tolower(text.data[at]);
    }
    host[at - bracket] = '\0';
    at += bracket;
    const bool has_port = at < text.length && text.data[at] == ':' &&
                          read_number(bytes_of(text.data + at + 1, text.length - at - 1), PORT_MAX, &number);
    *port = (uint16_t)number;
    return at == text.length || (has_port && number > 0);
}

/* Returns the family; 0: the host is not numeric. */
static int read_address(const char *host, uint8_t address[ADDRESS_BYTES_MAX])
{
    const int family = strchr(host, ':') != NULL ? AF_INET6 : AF_INET;
    return inet_pton(family, host, address) == 1 ? family : 0;
}

static bool is_name(const char *host)
{
    return host[0] != '\0' && host[strspn(host, "abcdefghijklmnopqrstuvwxyz0123456789.-_")] == '\0';
}

static void drop_ending(char *path, const char *ending)
{
    const size_t length = strlen(path);
    if (length >= strlen(ending) && strcmp(path + length - strlen(ending), ending) == 0) {
        path[length - strlen(ending)] = '\0';
    }
}

const char *server_url_parse(struct bytes text, struct server_url *out)
{
    char url[SERVER_URL_BYTES_MAX + 1];
    uint8_t address[ADDRESS_BYTES_MAX];
    const char *fault = text.length > SERVER_URL_BYTES_MAX ? "is longer than 128 bytes" : url_fault(text);
    if (fault != NULL) {
        return fault;
    }
    snprintf(url, sizeof(url), "%.*s", (int)text.length, (const char *)text.data);
    const char *host = strstr(url, "://") + strlen("://");
    const char *path = url + url_host_length(url);
    *out = (struct server_url){.is_tls = host == url + strlen("https://")};
    if (strpbrk(path, "?#") != NULL) {
        return "has a query or a fragment";
    }
    if (!split(bytes_of(host, (size_t)(path - host)), out->host, &out->port)) {
        return "has an invalid port";
    }
    const bool is_v6 = read_address(out->host, address) == AF_INET6;
    if (!is_v6 && !is_name(out->host)) {
        return "has an invalid host";
    }
    if (out->port == 0) {
        out->port = out->is_tls ? HTTPS_PORT : HTTP_PORT;
    }
    snprintf(out->authority, sizeof(out->authority), "%s%s%s:%u", is_v6 ? "[" : "", out->host, is_v6 ? "]" : "",
             out->port);
    snprintf(out->prefix, sizeof(out->prefix), "%s", path);
    drop_ending(out->prefix, "/");
    drop_ending(out->prefix, "/v1");
    return NULL;
}

bool server_url_equal(const struct server_url *a, const struct server_url *b)
{
    return strcmp(a->authority, b->authority) == 0 && strcmp(a->prefix, b->prefix) == 0;
}

static bool read_pattern(struct bytes text, struct pattern *out)
{
    if (!split(text, out->host, &out->port)) {
        return false;
    }
    char *slash = strchr(out->host, '/');
    if (slash != NULL) {
        *slash = '\0';
    }
    out->family = read_address(out->host, out->address);
    out->bits = out->family == AF_INET6 ? 128 : 32;
    if (slash != NULL) {
        return out->family != 0 && read_number(bytes_of_text(slash + 1), out->bits, &out->bits);
    }
    return out->family != 0 || is_name(out->host + (strncmp(out->host, "*.", 2) == 0 ? 2 : 0));
}

bool server_pattern_is_valid(struct bytes pattern)
{
    return read_pattern(pattern, &(struct pattern){0});
}

static bool matches_host(const struct pattern *pattern, const char *host)
{
    uint8_t address[ADDRESS_BYTES_MAX];
    const int family = read_address(host, address);
    if (family != pattern->family) {
        return false;
    }
    if (family != 0) {
        unsigned bit = 0;
        while (bit < pattern->bits && ((address[bit / 8] ^ pattern->address[bit / 8]) & 0x80 >> bit % 8) == 0) {
            bit++;
        }
        return bit == pattern->bits;
    }
    const size_t length = strlen(host);
    const size_t ending = strlen(pattern->host + 1);
    return pattern->host[0] == '*' ? length > ending && strcmp(host + length - ending, pattern->host + 1) == 0
                                   : strcmp(host, pattern->host) == 0;
}

bool server_url_matches(const struct server_url *url, struct bytes patterns)
{
    for (size_t at = 0, end = 0; at < patterns.length; at = ++end) {
        struct pattern pattern = {0};
        while (end < patterns.length && patterns.data[end] != ' ') {
            end++;
        }
        if (read_pattern(bytes_of(patterns.data + at, end - at), &pattern) &&
            (pattern.port == 0 || pattern.port == url->port) && matches_host(&pattern, url->host)) {
            return true;
        }
    }
    return false;
}
