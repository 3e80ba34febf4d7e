/* http: see http.h. */
#include "hub/http.h"

#define CURL_DISABLE_DEPRECATION
#define CURL_DISABLE_TYPECHECK /* its macros know no other names for the calls */
#include <ctype.h>
#include <curl/curl.h>
#include <dlfcn.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/input/url.h"
#include "base/mem.h"
#include "base/os/authorities.h"
#include "hub/s3.h"

enum { REDIRECTS_MAX = 10, CONNECT_S = 20, REFUSAL_BYTES = 1024, S3_DETOURS_MAX = 2 };

/* libcurl brings forty libraries, and is loaded when it is needed first: other commands start without it. */
#define CALLS(X)                                                                                                       \
    X(curl_global_init)                                                                                                \
    X(curl_global_cleanup)                                                                                             \
    X(curl_easy_init)                                                                                                  \
    X(curl_easy_reset)                                                                                                 \
    X(curl_easy_setopt)                                                                                                \
    X(curl_easy_perform)                                                                                               \
    X(curl_easy_getinfo)                                                                                               \
    X(curl_easy_strerror)                                                                                              \
    X(curl_easy_cleanup)                                                                                               \
    X(curl_slist_append)                                                                                               \
    X(curl_slist_free_all)

#define POINTER(name) __typeof__(name) *name;
static struct {
    CALLS(POINTER)
} lib;

struct hub_http {
    CURL *curl;
    struct hub_http_config config;
    char *elsewhere;
    char said[CURL_ERROR_SIZE];
    struct buf refusal;        /* the start of the last body that was not wanted */
    struct hub_s3_route route; /* a handle reads one model, and so one bucket */
};

/* One request on its way. */
struct exchange {
    struct hub_http *http;
    const struct hub_ask *ask;
    struct hub_head *head;
    bool begun, refused;
};

static size_t without_usual_port(const char *url, size_t length)
{
    const char *const port = strncasecmp(url, "https:", 6) == 0 ? ":443" : ":80";
    const size_t port_length = strlen(port);
    return length > port_length && memcmp(url + length - port_length, port, port_length) == 0 ? length - port_length
                                                                                              : length;
}

bool hub_http_same_host(const char *a, const char *b)
{
    const size_t a_length = without_usual_port(a, url_host_length(a)),
                 b_length = without_usual_port(b, url_host_length(b));
    return a_length > 0 && a_length == b_length && strncasecmp(a, b, a_length) == 0;
}

void hub_http_append_path(struct buf *out, const char *path, bool with_slashes)
{
    for (const unsigned char *at = (const unsigned char *)path; *at != '\0'; at++) {
        if ((*at < 0x80 && isalnum(*at)) || strchr("-._~", *at) != NULL || (*at == '/' && !with_slashes))
            buf_append_u8(out, *at);
        else
            buf_printf(out, "%%%02X", *at);
    }
}

/* ── libcurl's callbacks ─────────────────────────────────────────────────────────────────────────────────────── */

static size_t take_line(char *data, size_t size, size_t count, void *context)
{
    struct exchange *exchange = context;
    hub_head_line(exchange->head, bytes_of(data, size * count));
    return size * count;
}

static bool is_wanted(const struct exchange *exchange)
{
    return (exchange->head->code / 100 == 2 || exchange->ask->is_plain) && !exchange->ask->head;
}

/* Tells the asker once that a body comes. */
static bool begin(struct exchange *exchange)
{
    if (!exchange->begun && exchange->ask->begun != NULL)
        exchange->refused = !exchange->ask->begun(exchange->ask->context, exchange->head);
    exchange->begun = true;
    return !exchange->refused;
}

static size_t take_data(char *data, size_t size, size_t count, void *context)
{
    struct exchange *exchange = context;
    if (!is_wanted(exchange)) {
        struct buf *refusal = &exchange->http->refusal;
        buf_append(refusal, data, MIN_OF(size * count, refusal->max - refusal->length));
        return size * count;
    }
    if (!begin(exchange) || !exchange->ask->received(exchange->ask->context, bytes_of(data, size * count))) {
        exchange->refused = true;
        return 0;
    }
    return size * count;
}

static int look_up(void *context, curl_off_t total, curl_off_t now, curl_off_t up_total, curl_off_t up)
{
    const struct exchange *exchange = context;
    (void)total;
    (void)now;
    (void)up_total;
    (void)up;
    return exchange->http->config.cancelled != NULL && exchange->http->config.cancelled(exchange->http->config.context);
}

/* ── requests ────────────────────────────────────────────────────────────────────────────────────────────────── */

#define LOOK_UP(name)                                                                                                  \
    if ((*(void **)(void *)&lib.name = dlsym(library, #name)) == NULL)                                                 \
        return false;

static bool load(void)
{
    void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL); /* stays: it can't be unloaded safely */
    if (library == NULL)
        return false;
    CALLS(LOOK_UP)
    return true;
}

/* Threads may have a handle each. */
static pthread_mutex_t library_lock = PTHREAD_MUTEX_INITIALIZER;

enum status hub_http_new(const struct hub_http_config *config, struct hub_http **out, struct error *error)
{
    pthread_mutex_lock(&library_lock);
    static bool is_loaded; /* once, since other threads call through `lib` */
    const bool is_there = is_loaded = is_loaded || load();
    CURL *curl = is_there && lib.curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK ? lib.curl_easy_init() : NULL;
    pthread_mutex_unlock(&library_lock);
    if (!is_there)
        return error_set(error, STATUS_UNSUPPORTED, "libcurl is not installed (Debian: libcurl4): %s", dlerror());
    if (curl == NULL)
        return error_set(error, STATUS_IO, "libcurl failed to initialise");
    struct hub_http *http = mem_new(struct hub_http);
    http->curl = curl;
    http->config = *config;
    buf_init(&http->refusal, REFUSAL_BYTES);
    *out = http;
    return STATUS_OK;
}

void hub_http_free(struct hub_http *http)
{
    if (http == NULL)
        return;
    pthread_mutex_lock(&library_lock);
    lib.curl_easy_cleanup(http->curl);
    lib.curl_global_cleanup();
    pthread_mutex_unlock(&library_lock);
    buf_free(&http->refusal);
    mem_free(http->elsewhere);
    mem_free(http);
}

struct hub_http_config hub_http_config_of(const struct hub_http *http)
{
    return http->config;
}

const char *hub_http_elsewhere(const struct hub_http *http)
{
    return http->elsewhere;
}

static void set_trust(CURL *curl, const struct hub_http_config *config)
{
    struct curl_blob authorities = {.data = (void *)(uintptr_t)config->authorities.data, /* it only reads them */
                                    .len = config->authorities.length,
                                    .flags = CURL_BLOB_NOCOPY};
    const char *certificates = config->certificates != NULL ? config->certificates : authorities_file();
    if (certificates != NULL)
        lib.curl_easy_setopt(curl, CURLOPT_CAINFO, certificates);
    if (authorities.len > 0)
        lib.curl_easy_setopt(curl, CURLOPT_CAINFO_BLOB, &authorities);
    if (config->authorities_folder != NULL)
        lib.curl_easy_setopt(curl, CURLOPT_CAPATH, config->authorities_folder);
    lib.curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, config->trusts_any ? 0L : 1L);
    lib.curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, config->trusts_any ? 0L : 2L);
}

static void set_options(struct hub_http *http, const char *url, struct exchange *exchange, struct curl_slist *lines)
{
    CURL *curl = http->curl;
    lib.curl_easy_reset(curl);
    lib.curl_easy_setopt(curl, CURLOPT_URL, url);
    /* Its successor, CURLOPT_PROTOCOLS_STR, needs libcurl 7.85. */
    lib.curl_easy_setopt(curl, CURLOPT_PROTOCOLS, (long)(CURLPROTO_HTTP | CURLPROTO_HTTPS));
    lib.curl_easy_setopt(curl, CURLOPT_USERAGENT, "shoal");
    lib.curl_easy_setopt(curl, CURLOPT_HTTPHEADER, lines);
    lib.curl_easy_setopt(curl, CURLOPT_NOBODY, exchange->ask->head ? 1L : 0L);
    lib.curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    lib.curl_easy_setopt(curl, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L); /* a proxy's own head is none of the answer */
    lib.curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT,
                         (long)(http->config.connect_s > 0 ? http->config.connect_s : CONNECT_S));
    lib.curl_easy_setopt(curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
    lib.curl_easy_setopt(curl, CURLOPT_LOW_SPEED_TIME,
                         (long)(exchange->ask->head ? http->config.head_silence_s : http->config.silence_s));
    lib.curl_easy_setopt(curl, CURLOPT_BUFFERSIZE, 256L << 10);
    lib.curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, http->said);
    lib.curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, take_line);
    lib.curl_easy_setopt(curl, CURLOPT_HEADERDATA, exchange);
    lib.curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, take_data);
    lib.curl_easy_setopt(curl, CURLOPT_WRITEDATA, exchange);
    lib.curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
    lib.curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, look_up);
    lib.curl_easy_setopt(curl, CURLOPT_XFERINFODATA, exchange);
    lib.curl_easy_setopt(curl, CURLOPT_TIMEOUT, (long)exchange->ask->whole_s);
    if (exchange->ask->posted.length > 0) {
        lib.curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)exchange->ask->posted.length);
        lib.curl_easy_setopt(curl, CURLOPT_POSTFIELDS, exchange->ask->posted.data); /* not copied */
    }
    if (exchange->ask->is_plain)
        lib.curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    if (http->config.is_direct)
        lib.curl_easy_setopt(curl, CURLOPT_PROXY, "");
    set_trust(curl, &http->config);
}

static struct curl_slist *head_lines(const struct hub_ask *ask, bool with_token)
{
    struct buf line;
    struct curl_slist *lines = lib.curl_slist_append(NULL, "Accept-Encoding: identity"); /* sizes are the files' own */
    buf_init(&line, 16 << 10);
    if (ask->posted.length > 0) {
        buf_printf(&line, "Content-Type: %s", ask->posted_type != NULL ? ask->posted_type : "application/json");
        lines = lib.curl_slist_append(lines, buf_text(&line));
        buf_clear(&line);
        lines = lib.curl_slist_append(lines, "Expect:"); /* else a server that knows no 100 costs a second */
    }
    for (size_t i = 0; with_token && ask->headers != NULL && ask->headers[i] != NULL; i++)
        lines = lib.curl_slist_append(lines, ask->headers[i]);
    if (with_token && ask->token != NULL) {
        buf_printf(&line, "Authorization: Bearer %s", ask->token);
        lines = lib.curl_slist_append(lines, buf_text(&line));
        buf_clear(&line);
    }
    if (ask->from > 0 || ask->until > 0) {
        buf_printf(&line, "Range: bytes=%" PRIu64 "-", ask->from);
        if (ask->until > 0)
            buf_printf(&line, "%" PRIu64, ask->until - 1);
        lines = lib.curl_slist_append(lines, buf_text(&line));
        buf_clear(&line);
    }
    if (ask->if_match != NULL) {
        buf_printf(&line, "If-Match: \"%s\"", ask->if_match);
        lines = lib.curl_slist_append(lines, buf_text(&line));
        buf_clear(&line);
    }
    if (ask->from > 0 && ask->only_if != NULL) {
        buf_printf(&line, "If-Range: \"%s\"", ask->only_if);
        lines = lib.curl_slist_append(lines, buf_text(&line));
    }
    buf_free(&line);
    return lines;
}

/* UNREACHABLE: as for any other request. */
static enum status plain_status(const struct hub_head *head, CURLcode code, const char *said)
{
    switch (head->is_unsound ? CURLE_WEIRD_SERVER_REPLY : code) {
    case CURLE_OK:
        return head->is_whole ? STATUS_OK : STATUS_CLOSED;
    case CURLE_PEER_FAILED_VERIFICATION:
        return STATUS_DENIED;
    case CURLE_URL_MALFORMAT:
    case CURLE_SSL_CACERT_BADFILE:
        return STATUS_INVALID;
    case CURLE_RECV_ERROR:
        return strstr(said, "chunk") != NULL ? STATUS_CORRUPT : STATUS_CLOSED;
    case CURLE_GOT_NOTHING:
    case CURLE_PARTIAL_FILE:
    case CURLE_SEND_ERROR:
        return STATUS_CLOSED;
    case CURLE_COULDNT_RESOLVE_HOST:
    case CURLE_COULDNT_CONNECT:
    case CURLE_OPERATION_TIMEDOUT:
        return STATUS_UNREACHABLE;
    default:
        return STATUS_CORRUPT;
    }
}

static enum status status_of(const struct hub_http *http, const char *url, const struct exchange *exchange,
                             CURLcode code, struct error *error)
{
    /* libcurl quotes a proxy's URL that it can't use, with its password. */
    const char *const said = http->said[0] == '\0'             ? lib.curl_easy_strerror(code)
                             : strchr(http->said, '@') != NULL ? "check the proxy's URL"
                                                               : http->said;
    const int host = (int)MIN_OF(url_host_length(url), (size_t)200);
    if (code != CURLE_OK && (exchange->refused || code == CURLE_ABORTED_BY_CALLBACK))
        return error_set(error, STATUS_CANCELLED, "interrupted");
    const enum status plain = exchange->ask->is_plain ? plain_status(exchange->head, code, said) : STATUS_OK;
    if (plain != STATUS_OK && plain != STATUS_UNREACHABLE)
        return error_set(error, plain, "%.*s: %s", host, url,
                         code != CURLE_OK         ? said
                         : plain == STATUS_CLOSED ? "the response ended early"
                                                  : "the response is not valid HTTP");
    if (code == CURLE_OK)
        return STATUS_OK;
    if (code == CURLE_URL_MALFORMAT || code == CURLE_UNSUPPORTED_PROTOCOL)
        return error_set(error, STATUS_INVALID, "%.200s is not a valid URL: %s", url, said);
    if (exchange->head->code == 0)
        return error_set(error, STATUS_UNREACHABLE, "%.*s does not respond: %s", host, url, said);
    return error_set(error, STATUS_CLOSED, "the connection to %.*s broke: %s", host, url, said);
}

/* One request without redirects; *next: where it is sent on to, as libcurl understands the answer, or NULL. */
static enum status ask_once(struct hub_http *http, const struct hub_ask *ask, const char *url, bool with_token,
                            struct hub_head *head, char **next, struct error *error)
{
    struct exchange exchange = {.http = http, .ask = ask, .head = head};
    struct curl_slist *lines = head_lines(ask, with_token);
    char *location = NULL;
    head->code = 0;
    http->said[0] = '\0';
    buf_clear(&http->refusal);
    set_options(http, url, &exchange, lines);
    const CURLcode code = lib.curl_easy_perform(http->curl);
    enum status status = status_of(http, url, &exchange, code, error);
    if (status == STATUS_OK && is_wanted(&exchange) && !begin(&exchange))
        status = error_set(error, STATUS_CANCELLED, "interrupted");
    if (status == STATUS_OK && head->code / 100 == 3 && !ask->is_plain)
        lib.curl_easy_getinfo(http->curl, CURLINFO_REDIRECT_URL, &location);
    curl_off_t wait_s = 0; /* Retry-After may be a date */
    if (head->wait_s == 0 && lib.curl_easy_getinfo(http->curl, CURLINFO_RETRY_AFTER, &wait_s) == CURLE_OK && wait_s > 0)
        head->wait_s = (uint64_t)wait_s;
    *next = location != NULL ? mem_strdup(location) : NULL;
    lib.curl_easy_setopt(http->curl, CURLOPT_HTTPHEADER, NULL);
    lib.curl_slist_free_all(lines);
    return status;
}

static enum status follow(struct hub_http *http, const struct hub_ask *ask, struct hub_head *head, struct error *error)
{
    char *url = mem_strdup(ask->url);
    enum status status = STATUS_OK;
    hub_head_init(head);
    for (unsigned i = 0; status == STATUS_OK; i++) {
        char *next = NULL;
        status = ask_once(http, ask, url, hub_http_same_host(url, ask->url), head, &next, error);
        if (next == NULL || (ask->stay && !hub_http_same_host(next, ask->url))) {
            mem_free(next);
            break;
        }
        if (strncasecmp(url, "https:", 6) == 0 && strncasecmp(next, "https:", 6) != 0)
            status = error_set(error, STATUS_DENIED, "%.*s redirects to a URL without TLS",
                               (int)MIN_OF(url_host_length(url), (size_t)200), url);
        else if (i == REDIRECTS_MAX)
            status = error_set(error, STATUS_IO, "%.200s: too many redirects", ask->url);
        mem_free(url);
        url = next;
    }
    if (!hub_http_same_host(url, ask->url)) {
        mem_free(http->elsewhere);
        http->elsewhere = mem_strdup(url);
    }
    mem_free(url);
    return status;
}

/* Codes after which another try may succeed are left to the caller. */
static enum status ask_s3_once(struct hub_http *http, const struct hub_s3_settings *settings, const struct hub_ask *ask,
                               struct hub_head *head, struct error *error)
{
    const char *const certificates = http->config.certificates;
    struct hub_s3_request request;
    struct hub_ask sent = *ask;
    hub_head_init(head);
    enum status status = hub_s3_sign(settings, ask->url, clock_wall_us() / 1000000, &request, error);
    sent.url = buf_text(&request.url);
    sent.headers = request.headers;
    sent.token = NULL;
    http->config.certificates = settings->certificates != NULL ? settings->certificates : certificates;
    if (status == STATUS_OK)
        status = follow(http, &sent, head, error);
    http->config.certificates = certificates;
    if (status == STATUS_OK && head->code >= 300 && head->code <= 404)
        status = hub_s3_refusal(settings, sent.url, head->code, buf_bytes(&http->refusal), error);
    hub_s3_request_free(&request);
    return status;
}

static enum status ask_s3(struct hub_http *http, const struct hub_ask *ask, struct hub_head *head, struct error *error)
{
    for (unsigned detours = 0;; detours++) {
        const struct hub_s3_settings settings = hub_s3_follow(http->config.s3, &http->route);
        const enum status status = ask_s3_once(http, &settings, ask, head, error);
        if (status != STATUS_DENIED || detours == S3_DETOURS_MAX ||
            !hub_s3_learn(&http->route, &settings, head, buf_bytes(&http->refusal)))
            return status;
    }
}

enum status hub_http_ask(struct hub_http *http, const struct hub_ask *ask, struct hub_head *head, struct error *error)
{
    if (http->config.s3 != NULL && hub_is_s3(ask->url))
        return ask_s3(http, ask, head, error);
    enum status status = follow(http, ask, head, error);
    if (status == STATUS_OK && head->code == 401 && ask->token != NULL && !ask->is_plain) {
        const struct hub_head refusal = *head;
        struct hub_ask anonymous = *ask;
        anonymous.token = NULL;
        status = follow(http, &anonymous, head, error);
        if (status == STATUS_OK && (head->code == 401 || head->code == 403))
            *head = refusal; /* it says what is wrong with the token */
    }
    return status;
}

static bool append(void *context, struct bytes data)
{
    struct buf *body = context;
    buf_append_bytes(body, data);
    return !body->overflow;
}

enum status hub_http_get(struct hub_http *http, const char *url, const char *token, struct buf *body,
                         struct hub_head *head, struct error *error)
{
    const struct hub_ask ask = {.url = url, .token = token, .context = body, .received = append};
    const enum status status = hub_http_ask(http, &ask, head, error);
    return body->overflow ? error_set(error, STATUS_LIMIT, "%.200s returned more than %zu bytes", url, body->max)
                          : status;
}
