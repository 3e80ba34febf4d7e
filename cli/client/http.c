/* cli/client/http.c: see http.h. */
#include "cli/client/http.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/file.h"
#include "base/input/url.h"
#include "hub/http.h"

enum { CONNECT_S = 5, IDLE_MS = 120000, GET_IDLE_MS = 5000, BODY_BYTES_MAX = 8 << 20, LINE_BYTES_MAX = 1024 };

struct exchange {
    const struct http_request *request;
    int idle_ms;
    uint64_t heard_us; /* when something last came */
    bool timed_out;
};

static bool on_data(void *context, struct bytes data)
{
    struct exchange *exchange = context;
    const bool goes_on = exchange->request->received(exchange->request->context, data);
    exchange->heard_us = clock_mono_us(); /* afterwards: a reader of our output may have held us up */
    return goes_on;
}

static bool is_over(void *context)
{
    struct exchange *exchange = context;
    const struct http_request *request = exchange->request;
    exchange->timed_out = clock_mono_us() - exchange->heard_us >= (uint64_t)exchange->idle_ms * 1000;
    return exchange->timed_out || (request->goes_on != NULL && !request->goes_on(request->context));
}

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

static enum status add_authorities(const char *path, struct buf *pem, struct error *error)
{
    struct buf text;
    buf_init(&text, BODY_BYTES_MAX);
    enum status status = file_read(path, BODY_BYTES_MAX, &text, error);
    if (status == STATUS_OK && strstr(buf_text(&text), " CERTIFICATE-----") == NULL) {
        status = error_set(error, STATUS_INVALID, "%s contains no PEM certificate", path);
    } else if (status == STATUS_OK) {
        buf_printf(pem, "%s\n", buf_text(&text));
    }
    buf_free(&text);
    return status;
}

/* libcurl reads neither of OpenSSL's variables by itself. */
static enum status open_client(struct exchange *exchange, struct buf *pem, struct hub_http **out, struct error *error)
{
    const struct http_trust trust =
        exchange->request->trust != NULL ? *exchange->request->trust : (struct http_trust){0};
    const char *file = getenv("SSL_CERT_FILE");
    enum status status = STATUS_OK;
    if (strncmp(exchange->request->url, "https:", 6) == 0 && !trust.is_own) {
        if (file != NULL && add_authorities(file, pem, NULL) != STATUS_OK) {
            buf_clear(pem); /* as in OpenSSL, it need not be there */
        }
        status = trust.ca != NULL ? add_authorities(trust.ca, pem, error) : STATUS_OK;
    }
    const struct hub_http_config config = {.authorities = buf_bytes(pem),
                                           .authorities_folder = getenv("SSL_CERT_DIR"),
                                           .trusts_any = trust.is_own,
                                           .is_direct = true,
                                           .connect_s = CONNECT_S,
                                           .context = exchange,
                                           .cancelled = is_over};
    return status == STATUS_OK ? hub_http_new(&config, out, error) : status;
}

/* Adds what to do about it. */
static enum status explain(const struct exchange *exchange, enum status status, struct error *error)
{
    const struct error cause = *error;
    const char *url = exchange->request->url;
    const int host = (int)url_host_length(url);
    if (status == STATUS_CANCELLED && exchange->timed_out) {
        return error_set(error, STATUS_TIMEOUT, "no data received from %.*s for %d s", host, url,
                         exchange->idle_ms / 1000);
    }
    if (status == STATUS_DENIED) {
        return error_set(error, status,
                         "%.300s; for a private CA, pass its certificate (PEM) with --ca or $SSL_CERT_FILE",
                         cause.text);
    }
    if (status == STATUS_CORRUPT && strstr(cause.text, "wrong version number") != NULL) {
        return error_set(error, STATUS_INVALID, "%.*s uses plain HTTP: write http:// in the URL", host, url);
    }
    return status;
}

enum status http_exchange(const struct http_request *request, unsigned *code, struct error *error)
{
    *code = 0;
    if (url_fault(bytes_of_text(request->url)) != NULL) {
        return error_set(error, STATUS_INVALID, "%s is not an http:// or https:// URL", request->url);
    }
    const bool has_key = request->api_key != NULL && request->api_key[0] != '\0';
    if (has_key && !is_one_word(request->api_key)) {
        return error_set(error, STATUS_INVALID, "an API key can't contain spaces");
    }
    char resumption[LINE_BYTES_MAX];
    const char *headers[4] = {"Connection: close"};
    size_t count = 1;
    if (request->wants_event_ids) {
        headers[count++] = "x-shoal-event-ids: 1";
    }
    if (request->last_event_id != NULL) {
        snprintf(resumption, sizeof(resumption), "Last-Event-ID: %s", request->last_event_id);
        headers[count++] = resumption;
    }
    struct exchange exchange = {.request = request, .idle_ms = request->idle_ms > 0 ? request->idle_ms : IDLE_MS};
    const struct hub_ask ask = {.url = request->url,
                                .token = has_key ? request->api_key : NULL,
                                .headers = headers,
                                .is_plain = true,
                                .posted = request->body,
                                .context = &exchange,
                                .received = on_data};
    struct hub_http *http = NULL;
    struct hub_head head = {0};
    struct buf pem;
    buf_init(&pem, (size_t)2 * BODY_BYTES_MAX + 4);
    enum status status = open_client(&exchange, &pem, &http, error);
    if (status == STATUS_OK) {
        exchange.heard_us = clock_mono_us();
        status = hub_http_ask(http, &ask, &head, error);
        status = status != STATUS_OK ? explain(&exchange, status, error) : status;
    }
    *code = head.code;
    hub_http_free(http);
    buf_free(&pem);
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
    const struct http_request request = {
        .url = url, .api_key = api_key, .trust = trust, .idle_ms = GET_IDLE_MS, .context = body, .received = collect};
    buf_init(body, BODY_BYTES_MAX);
    const enum status status = http_exchange(&request, code, error);
    return body->overflow ? error_set(error, STATUS_LIMIT, "the response is too large") : status;
}
