/* cli/client/http.c: see http.h. One connection per exchange (Connection: close), so the reader has no framing state left. */
#include "cli/client/http.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "cli/client/http_socket.h"

enum { HEAD_BYTES_MAX = 64 << 10, IDLE_MS = 120000, BODY_BYTES_MAX = 8 << 20, CHUNK_LINE_MAX = 32 };

struct url_parts {
    char host[256];
    char port[8];
    bool secure;
    const char *path;
};

/* No blanks and no control characters: what may stand in a request's head as it is. */
static bool is_one_word(const char *text)
{
    for (; *text != '\0'; text++) {
        if ((unsigned char)*text <= ' ' || *text == 0x7F) {
            return false;
        }
    }
    return true;
}

static bool split_url(const char *url, struct url_parts *out)
{
    out->secure = strncmp(url, "https://", 8) == 0;
    if ((!out->secure && strncmp(url, "http://", 7) != 0) || !is_one_word(url)) {
        return false;
    }
    const char *host = url + (out->secure ? 8 : 7);
    size_t authority = strcspn(host, "/");
    const char *colon = memchr(host, ':', authority);
    size_t host_length = colon != NULL ? (size_t)(colon - host) : authority;
    size_t port_length = colon != NULL ? authority - host_length - 1 : 0;
    if (host_length == 0 || host_length >= sizeof(out->host) || port_length >= sizeof(out->port)) {
        return false;
    }
    snprintf(out->host, sizeof(out->host), "%.*s", (int)host_length, host);
    snprintf(out->port, sizeof(out->port), "%.*s", (int)port_length, colon != NULL ? colon + 1 : "");
    if (port_length == 0) {
        snprintf(out->port, sizeof(out->port), out->secure ? "443" : "80");
    }
    out->path = host[authority] == '/' ? host + authority : "/";
    return true;
}

struct answer_head {
    unsigned code;
    bool chunked;
    bool has_length;
    size_t length;
};

static bool header_is(const char *line, size_t length, const char *name, const char **value)
{
    size_t name_length = strlen(name);
    if (length <= name_length || strncasecmp(line, name, name_length) != 0 || line[name_length] != ':') {
        return false;
    }
    *value = line + name_length + 1;
    while (**value == ' ' || **value == '\t') {
        (*value)++;
    }
    return true;
}

/* A number in digits of `base` (10 or 16), at most 15 of them; *end is what follows. False when there is none. */
static bool parse_size(const char *text, int base, size_t *out, const char **end)
{
    size_t value = 0;
    int digits = 0;
    for (; digits < 16; text++, digits++) {
        unsigned digit = (unsigned char)*text - '0';
        if (base == 16 && digit > 9) {
            digit = ((unsigned char)*text | 0x20u) - 'a' + 10;
            digit = digit < 10 ? 16 : digit;
        }
        if (digit >= (unsigned)base) {
            break;
        }
        value = value * (size_t)base + digit;
    }
    *out = value;
    *end = text;
    return digits > 0 && digits < 16;
}

static bool take_header(const char *line, size_t length, struct answer_head *head)
{
    const char *value, *end;
    if (header_is(line, length, "transfer-encoding", &value)) {
        head->chunked = true; /* the only encoding that we can read */
        return strncasecmp(value, "chunked", 7) == 0 && value + 7 == line + length;
    }
    if (header_is(line, length, "content-length", &value)) {
        size_t before = head->length;
        bool repeated = head->has_length;
        head->has_length = true;
        return parse_size(value, 10, &head->length, &end) && end == line + length &&
               (!repeated || before == head->length);
    }
    return true;
}

static bool parse_head(const char *text, size_t length, struct answer_head *head)
{
    *head = (struct answer_head){0};
    if (length < 12 || strncmp(text, "HTTP/1.", 7) != 0 || text[8] != ' ' ||
        (length > 12 && text[12] != ' ' && text[12] != '\r')) {
        return false;
    }
    for (int i = 9; i < 12; i++) {
        if (text[i] < '0' || text[i] > '9') {
            return false;
        }
        head->code = head->code * 10 + (unsigned)(text[i] - '0');
    }
    for (const char *line = text; line < text + length;) {
        const char *end = memchr(line, '\r', (size_t)(text + length - line));
        size_t line_length = end != NULL ? (size_t)(end - line) : (size_t)(text + length - line);
        if (!take_header(line, line_length, head)) {
            return false;
        }
        line += line_length + 2;
    }
    return head->code >= 200 && !(head->chunked && head->has_length);
}

struct body_reader {
    const struct http_request *request;
    struct http_socket *socket;
    int idle_ms;
    struct buf *buffered;
    bool ended;
};

static enum status need(struct body_reader *reader, struct error *error)
{
    if (reader->ended) {
        return error_set(error, STATUS_CLOSED, "the response ended early");
    }
    const struct http_request *request = reader->request;
    enum status status;
    do {
        status = http_socket_receive(reader->socket, reader->idle_ms, reader->buffered, &reader->ended, error);
    } while (status == STATUS_CANCELLED && request->goes_on != NULL && request->goes_on(request->context));
    return status;
}

/* Hands `length` body bytes to the callback as they come. CANCELLED when it has had enough. */
static enum status pass_on(struct body_reader *reader, size_t length, struct error *error)
{
    while (length > 0) {
        size_t part = MIN_OF(length, reader->buffered->length);
        if (part > 0) {
            if (!reader->request->received(reader->request->context, bytes_of(reader->buffered->data, part))) {
                return error_set(error, STATUS_CANCELLED, "cancelled");
            }
            buf_consume(reader->buffered, part);
            length -= part;
            continue;
        }
        enum status status = need(reader, error);
        if (status != STATUS_OK) {
            return status;
        }
    }
    return STATUS_OK;
}

static enum status chunk_length(struct body_reader *reader, size_t *out, struct error *error)
{
    const char *end;
    while ((end = reader->buffered->length > 0 ? memchr(reader->buffered->data, '\n', reader->buffered->length)
                                               : NULL) == NULL) {
        if (reader->buffered->length > CHUNK_LINE_MAX) {
            return error_set(error, STATUS_CORRUPT, "a chunk without a length");
        }
        enum status status = need(reader, error);
        if (status != STATUS_OK) {
            return status;
        }
    }
    size_t line = (size_t)(end - (const char *)reader->buffered->data) + 1;
    char text[CHUNK_LINE_MAX + 4] = "";
    memcpy(text, reader->buffered->data, MIN_OF(line, sizeof(text) - 1));
    const char *rest;
    if (!parse_size(text, 16, out, &rest) || (*rest != '\r' && *rest != '\n' && *rest != ';')) {
        return error_set(error, STATUS_CORRUPT, "a chunk without a length");
    }
    buf_consume(reader->buffered, line);
    return STATUS_OK;
}

/* The line's end behind a chunk. */
static enum status drop_line_end(struct body_reader *reader, struct error *error)
{
    while (reader->buffered->length < 2) {
        enum status status = need(reader, error);
        if (status != STATUS_OK) {
            return status;
        }
    }
    if (memcmp(reader->buffered->data, "\r\n", 2) != 0) {
        return error_set(error, STATUS_CORRUPT, "a chunk is longer than its declared size");
    }
    buf_consume(reader->buffered, 2);
    return STATUS_OK;
}

static enum status read_chunked(struct body_reader *reader, struct error *error)
{
    for (;;) {
        size_t length = 0;
        enum status status = chunk_length(reader, &length, error);
        if (status != STATUS_OK || length == 0) {
            return status;
        }
        if ((status = pass_on(reader, length, error)) != STATUS_OK ||
            (status = drop_line_end(reader, error)) != STATUS_OK) {
            return status;
        }
    }
}

static enum status read_to_end(struct body_reader *reader, struct error *error)
{
    for (;;) {
        enum status status = pass_on(reader, reader->buffered->length, error);
        if (status != STATUS_OK || reader->ended) {
            return status;
        }
        if ((status = need(reader, error)) != STATUS_OK) {
            return status;
        }
    }
}

static enum status read_answer(struct http_socket *socket, const struct http_request *request, unsigned *code,
                               struct error *error)
{
    struct buf buffered;
    buf_init(&buffered, HEAD_BYTES_MAX + (1 << 20));
    struct body_reader reader = {.request = request,
                                 .socket = socket,
                                 .idle_ms = request->idle_ms > 0 ? request->idle_ms : IDLE_MS,
                                 .buffered = &buffered};
    const char *end = NULL;
    enum status status = STATUS_OK;
    while (status == STATUS_OK && end == NULL) {
        status = buffered.length > HEAD_BYTES_MAX ? error_set(error, STATUS_CORRUPT, "unterminated response headers")
                                                  : need(&reader, error);
        end = strstr(buf_text(&buffered), "\r\n\r\n");
    }
    struct answer_head head = {0};
    if (status == STATUS_OK) {
        size_t head_length = (size_t)(end - buf_text(&buffered));
        if (!parse_head(buf_text(&buffered), head_length, &head)) {
            status = error_set(error, STATUS_CORRUPT, "the response is not HTTP");
        } else {
            *code = head.code;
            buf_consume(&buffered, head_length + 4);
            status = head.chunked      ? read_chunked(&reader, error)
                     : head.has_length ? pass_on(&reader, head.length, error)
                                       : read_to_end(&reader, error);
        }
    }
    buf_free(&buffered);
    return status;
}

enum status http_exchange(const struct http_request *request, unsigned *code, struct error *error)
{
    struct url_parts url;
    struct http_socket socket;
    *code = 0;
    if (!split_url(request->url, &url)) {
        return error_set(error, STATUS_INVALID, "%s is not an http:// or https:// URL", request->url);
    }
    const bool has_key = request->api_key != NULL && request->api_key[0] != '\0';
    if (has_key && !is_one_word(request->api_key)) {
        return error_set(error, STATUS_INVALID, "an API key can't contain spaces");
    }
    enum status status = http_socket_open(url.host, url.port, url.secure, request->trust, &socket, error);
    if (status != STATUS_OK) {
        http_socket_close(&socket);
        return status;
    }
    struct buf out;
    buf_init(&out, BODY_BYTES_MAX + HEAD_BYTES_MAX);
    buf_printf(&out, "%s %s HTTP/1.1\r\nHost: %s:%s\r\nConnection: close\r\n", request->method, url.path, url.host,
               url.port);
    if (has_key) {
        buf_printf(&out, "Authorization: Bearer %s\r\n", request->api_key);
    }
    buf_append_text(&out, request->wants_event_ids ? "x-shoal-event-ids: 1\r\n" : "");
    if (request->last_event_id != NULL) {
        buf_printf(&out, "Last-Event-ID: %s\r\n", request->last_event_id);
    }
    if (request->body.length > 0) {
        buf_printf(&out, "Content-Type: application/json\r\nContent-Length: %zu\r\n", request->body.length);
    }
    buf_append_text(&out, "\r\n");
    buf_append_bytes(&out, request->body);
    status = out.overflow ? error_set(error, STATUS_LIMIT, "the request is too large")
                          : http_socket_send(&socket, buf_bytes(&out), error);
    if (status == STATUS_OK) {
        status = read_answer(&socket, request, code, error);
    }
    buf_free(&out);
    http_socket_close(&socket);
    return status;
}

static bool collect(void *context, struct bytes data)
{
    struct buf *body = context;
    buf_append_bytes(body, data);
    return !body->overflow;
}

enum status http_get(const char *url, const char *api_key, const struct http_trust *trust, unsigned *code,
                     struct buf *body, struct error *error)
{
    struct http_request request = {.method = "GET",
                                   .url = url,
                                   .api_key = api_key,
                                   .trust = trust,
                                   .idle_ms = 5000,
                                   .context = body,
                                   .received = collect};
    buf_init(body, BODY_BYTES_MAX);
    enum status status = http_exchange(&request, code, error);
    return body->overflow ? error_set(error, STATUS_LIMIT, "the response is too large") : status;
}
