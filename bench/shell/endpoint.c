/* bench/shell/endpoint.c: see endpoint.h. */
#include "bench/shell/endpoint.h"

#include <ctype.h>
#include <math.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

#include "base/input/input.h"
#include "base/input/server_url.h"
#include "base/input/url.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "bench/prompt.h"
#include "bench/shell/client.h"

enum {
    TIMEOUT_S = 300,
    LIST_TIMEOUT_MS = 10000,
    LIST_BYTES_MAX = 8 << 20,
    NAMES_BYTES = 250,
    PATIENCE_MS = 3000,
    BODY_BYTES_MAX = 256 << 20,
    PATH_BYTES = SERVER_URL_BYTES_MAX + 32,
    SMALL_WORDS = 4,
    LARGE_WORDS = 24, /* fits any context */
    HTTP_OK = 200,
    HTTP_BAD_REQUEST = 400,
    HTTP_UNAUTHORIZED = 401,
    HTTP_FORBIDDEN = 403,
    HTTP_NOT_FOUND = 404,
    HTTP_UNPROCESSABLE = 422
};

/* How to ask for an answer of some length. The first that a server accepts is used. */
static const struct wording {
    const char *length;
    bool ignores_eos;
} wordings[] = {{"max_tokens", true}, {"max_tokens", false}, {"max_completion_tokens", false}};

struct endpoint {
    struct endpoint_config config;
    struct endpoint_facts facts;
    struct server_url url;
    char address[NI_MAXHOST], base[SERVER_URL_BYTES_MAX + 8], path[PATH_BYTES];
    struct tls_side *tls;
    char *model;
    struct json *extra;
    const struct wording *wording;
    struct prompt_scale scale;
    struct buf head; /* of every body, up to the prompt's text */
    struct buf body;
    size_t calls;
};

/* ---- requests */

static struct http1_call_config call_with(const struct endpoint *endpoint, size_t key)
{
    const struct endpoint_config *config = &endpoint->config;
    return (struct http1_call_config){.address = config->socket_path != NULL ? config->socket_path : endpoint->address,
                                      .port = config->socket_path != NULL ? 0 : endpoint->url.port,
                                      .host = endpoint->url.host,
                                      .tls = endpoint->tls,
                                      .bearer = config->keys_count > 0 ? config->keys[key % config->keys_count] : NULL,
                                      .path = endpoint->path};
}

static void set_wording(struct endpoint *endpoint, const struct wording *wording)
{
    const char *const members[][2] = {{"stream_options", "{\"include_usage\":true}"},
                                      {"ignore_eos", wording->ignores_eos ? "true" : NULL}};
    struct buf *out = &endpoint->head;
    endpoint->wording = wording;
    buf_clear(out);
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL); /* end_body closes it */
    json_add_bool(&json, "stream", true);
    json_add_text(&json, "model", endpoint->model);
    for (size_t i = 0; i < COUNT_OF(members); i++) {
        if (members[i][1] != NULL && json_get(endpoint->extra, members[i][0]) == NULL) {
            buf_append_text(json_add_raw(&json, members[i][0]), members[i][1]);
        }
    }
    struct bytes key;
    const struct json *value;
    for (void *at = NULL; endpoint->extra != NULL && json_next(endpoint->extra, &at, &key, &value);) {
        json_add_key(&json, key);
        json_write_value(json_add_raw(&json, NULL), value);
    }
    buf_append_text(out,
                    endpoint->config.completes ? ",\"prompt\":\"" : ",\"messages\":[{\"role\":\"user\",\"content\":\"");
}

static void begin_body(struct endpoint *endpoint)
{
    buf_clear(&endpoint->body);
    buf_append_bytes(&endpoint->body, buf_bytes(&endpoint->head));
}

static struct http1_call_config end_body(struct endpoint *endpoint, uint32_t answer_tokens, size_t key)
{
    buf_printf(&endpoint->body, "\"%s,\"%s\":%u}", endpoint->config.completes ? "" : "}]", endpoint->wording->length,
               MAX_OF(answer_tokens, 1U));
    struct http1_call_config call = call_with(endpoint, key);
    call.body = buf_bytes(&endpoint->body);
    return call;
}

struct http1_call_config endpoint_call(struct endpoint *endpoint, const struct workload_request *request, uint64_t salt)
{
    begin_body(endpoint);
    prompt_write(&endpoint->body, request, &endpoint->scale, salt);
    return end_body(endpoint, request->new_tokens, endpoint->calls++);
}

/* ---- the list of models */

struct listing {
    struct loop loop;
    struct loop_timer timer;
    unsigned status;
    struct buf body;
    struct error error;
};

static void on_list_received(void *context, unsigned status, struct bytes data)
{
    (void)status;
    buf_append_bytes(&((struct listing *)context)->body, data);
}

static void on_list_ended(void *context, unsigned status, const struct error *error)
{
    struct listing *listing = context;
    listing->status = status;
    listing->error = error != NULL ? *error : (struct error){0};
    loop_stop(&listing->loop);
}

static void on_list_timeout(struct loop_timer *timer)
{
    struct error error;
    (void)error_set(&error, STATUS_UNREACHABLE, "no response within %d s", LIST_TIMEOUT_MS / 1000);
    on_list_ended(timer->context, 0, &error);
}

static void list_models(const struct endpoint *endpoint, struct listing *listing)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof(path), "%s/models", endpoint->base);
    struct http1_call_config config = call_with(endpoint, 0);
    config.path = path;
    config.context = listing;
    config.received = on_list_received;
    config.ended = on_list_ended;
    buf_clear(&listing->body);
    if (loop_init(&listing->loop, &listing->error) != STATUS_OK) {
        return;
    }
    loop_timer_init(&listing->loop, &listing->timer, listing, on_list_timeout);
    loop_timer_start(&listing->timer, LIST_TIMEOUT_MS, 0);
    struct http1_call *call = http1_call_open(&listing->loop, &config);
    loop_run(&listing->loop);
    http1_call_close(call);
    loop_close(&listing->loop);
}

/* Takes the first address that responds: localhost has two, and most servers listen on one of them. */
static enum status reach(struct endpoint *endpoint, struct listing *listing, struct error *error)
{
    struct addrinfo *addresses;
    const int failure =
        getaddrinfo(endpoint->url.host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &addresses);
    if (failure != 0) {
        return error_set(error, STATUS_UNREACHABLE, "can't resolve %s: %s", endpoint->url.host, gai_strerror(failure));
    }
    (void)error_set(error, STATUS_UNREACHABLE, "%s has no usable address", endpoint->url.host);
    bool is_telling = false; /* somebody listens at that address */
    for (const struct addrinfo *at = addresses; at != NULL && !is_telling; at = at->ai_next) {
        if (getnameinfo(at->ai_addr, at->ai_addrlen, endpoint->address, NI_MAXHOST, NULL, 0, NI_NUMERICHOST) == 0) {
            list_models(endpoint, listing);
            *error = listing->error;
            is_telling = error->status != STATUS_UNREACHABLE || strstr(error->text, "TLS") != NULL;
        }
    }
    freeaddrinfo(addresses);
    return error->status;
}

static enum status refuse_key(const struct endpoint *endpoint, size_t key, unsigned status, struct error *error)
{
    if (endpoint->config.keys_count == 0) {
        return error_set(error, STATUS_DENIED, "it needs an API key (HTTP %u); give one with --key", status);
    }
    if (endpoint->config.keys_count == 1) {
        return error_set(error, STATUS_DENIED, "it refuses the API key (HTTP %u); check --key", status);
    }
    return error_set(error, STATUS_DENIED, "it refuses API key number %zu (HTTP %u); check --key", key + 1, status);
}

/* A model that was named need not be listed: the probe will tell. */
static enum status choose_model(struct endpoint *endpoint, const struct json *models, struct error *error)
{
    const char *name = endpoint->config.model;
    if (name == NULL && json_count(models) == 1) {
        name = json_text(json_get(json_at(models, 0), "id"));
    }
    struct buf names;
    buf_init(&names, NAMES_BYTES);
    for (size_t i = 0; i < json_count(models); i++) {
        const struct json *model = json_at(models, i);
        const char *id = json_text(json_get(model, "id"));
        buf_printf(&names, "%s%s", i > 0 ? ", " : ": ", id != NULL ? id : "?");
        if (name != NULL && id != NULL && strcmp(id, name) == 0) {
            endpoint->facts.context_tokens = (uint32_t)json_integer(json_get(model, "max_model_len"), 0);
        }
    }
    if (name != NULL) {
        endpoint->facts.model = endpoint->model = mem_strdup(name);
    } else {
        (void)error_set(error, STATUS_NOT_FOUND, "it lists %zu models; choose one with -m%s", json_count(models),
                        buf_text(&names));
    }
    buf_free(&names);
    return name != NULL ? STATUS_OK : STATUS_NOT_FOUND;
}

static enum status find_model(struct endpoint *endpoint, struct error *error)
{
    struct listing listing = {0};
    struct json *root = NULL;
    struct error ignored;
    buf_init(&listing.body, LIST_BYTES_MAX);
    enum status status = reach(endpoint, &listing, error);
    const bool is_listed =
        listing.status == HTTP_OK && json_parse(buf_bytes(&listing.body), &root, &ignored) == STATUS_OK;
    if (status == STATUS_OK && listing.status == HTTP_UNAUTHORIZED) {
        status = refuse_key(endpoint, 0, listing.status, error);
    } else if (status == STATUS_OK && !is_listed && endpoint->config.model == NULL) {
        status = error_set(error, STATUS_NOT_FOUND,
                           "%s/models returned HTTP %u and no list of models; check the URL, or name a model with -m",
                           endpoint->base, listing.status);
    } else if (status == STATUS_OK) {
        status = choose_model(endpoint, json_get(root, "data"), error);
    }
    json_free(root);
    buf_free(&listing.body);
    return status;
}

/* ---- probes */

struct probe {
    struct loop loop;
    struct response response;
};

static void on_probe_ended(void *context, size_t number, const struct response *response)
{
    struct probe *probe = context;
    (void)number;
    probe->response = *response;
    loop_stop(&probe->loop);
}

static void on_probe_slow(struct loop_timer *timer)
{
    const struct endpoint *endpoint = timer->context;
    (void)fprintf(stderr, "Waiting for a first response from %s ...\n", endpoint->config.url);
}

static enum status explain(const struct endpoint *endpoint, size_t key, const struct response *response,
                           struct error *error)
{
    if (response->status == HTTP_UNAUTHORIZED || response->status == HTTP_FORBIDDEN) {
        return refuse_key(endpoint, key, response->status, error);
    }
    const enum status status = response->sample.end == SAMPLE_UNREACHABLE ? STATUS_UNREACHABLE
                               : response->status == HTTP_NOT_FOUND       ? STATUS_NOT_FOUND
                               : response->status == HTTP_BAD_REQUEST || response->status == HTTP_UNPROCESSABLE
                                   ? STATUS_INVALID
                                   : STATUS_UNSUPPORTED;
    return error_set(error, status, "a first request for %s failed: %s", endpoint->model, response->message);
}

/* Sends out->words words, and sets out->tokens. INVALID: the server doesn't accept the request. */
static enum status count_tokens(struct endpoint *endpoint, size_t key, struct prompt_probe *out, struct error *error)
{
    struct probe probe;
    const enum status status = loop_init(&probe.loop, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct client client = {
        .loop = &probe.loop, .timeout_s = endpoint->facts.timeout_s, .context = &probe, .ended = on_probe_ended};
    struct loop_timer slow;
    begin_body(endpoint);
    prompt_write_probe(&endpoint->body, out->words);
    const struct http1_call_config call = end_body(endpoint, 1, key);
    client_init(&client);
    loop_timer_init(&probe.loop, &slow, endpoint, on_probe_slow);
    loop_timer_start(&slow, PATIENCE_MS, 0);
    client_send(&client, &call, 0, &(struct sample){0});
    loop_run(&probe.loop);
    client_close(&client);
    loop_close(&probe.loop);
    out->tokens = probe.response.sample.prompt_tokens;
    return probe.response.sample.end == SAMPLE_OK ? STATUS_OK : explain(endpoint, key, &probe.response, error);
}

static enum status calibrate(struct endpoint *endpoint, struct error *error)
{
    struct prompt_probe small = {.words = SMALL_WORDS};
    struct prompt_probe large = {.words = LARGE_WORDS};
    struct prompt_probe all = {.words = PROMPT_WORDS};
    struct prompt_probe both = {.words = PROMPT_WORDS + SMALL_WORDS};
    struct error later; /* if no wording is accepted, the first refusal says best why */
    enum status status = STATUS_INVALID;
    for (size_t i = 0; i < COUNT_OF(wordings) && status == STATUS_INVALID; i++) {
        set_wording(endpoint, &wordings[i]);
        status = count_tokens(endpoint, 0, &small, i == 0 ? error : &later);
        if (i > 0 && status != STATUS_OK && status != STATUS_INVALID) {
            *error = later;
        }
    }
    for (size_t key = 0; key < MAX_OF(endpoint->config.keys_count, 1U) && status == STATUS_OK; key++) {
        status = count_tokens(endpoint, key, &large, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    endpoint->scale = prompt_scale_fit(&small, &large);
    /* Where words differ in their tokens, a few don't give the mean. The context may be too small for more. */
    if (endpoint->scale.tokens_per_word != 1 && count_tokens(endpoint, 0, &all, &later) == STATUS_OK &&
        count_tokens(endpoint, 0, &both, &later) == STATUS_OK) {
        endpoint->scale = prompt_scale_fit_all(&small, &all, &both);
    }
    endpoint->facts.template_tokens = (uint32_t)lround(endpoint->scale.template_tokens);
    return STATUS_OK;
}

/* ---- opening */

static enum status read_extra(struct endpoint *endpoint, struct error *error)
{
    static const char *const ours[] = {"model", "stream", "messages", "prompt", "max_tokens", "max_completion_tokens"};
    enum status status = input_json(bytes_of_text(endpoint->config.extra), &endpoint->extra, error);
    if (status == STATUS_OK && json_kind(endpoint->extra) != JSON_OBJECT) {
        status = error_set(error, STATUS_INVALID, "it must be a JSON object, such as {\"temperature\": 0}");
    }
    for (size_t i = 0; i < COUNT_OF(ours) && status == STATUS_OK; i++) {
        if (json_get(endpoint->extra, ours[i]) != NULL) {
            status = error_set(error, STATUS_INVALID, "\"%s\" can't be replaced", ours[i]);
        }
    }
    if (status != STATUS_OK) {
        error_prefix(error, "--extra");
    }
    return status;
}

static enum status read_config(struct endpoint *endpoint, struct error *error)
{
    const struct endpoint_config *config = &endpoint->config;
    const char *fault = server_url_parse(bytes_of_text(config->url), &endpoint->url);
    if (fault != NULL) {
        return error_set(error, STATUS_INVALID, "the URL %s", fault);
    }
    for (size_t i = 0; i < config->keys_count; i++) {
        for (const char *at = config->keys[i]; *at != '\0'; at++) {
            if (!isgraph((unsigned char)*at)) {
                return error_set(error, STATUS_INVALID, "--key must be printable ASCII without spaces");
            }
        }
    }
    /* As in OpenAI's clients the path is taken as it is, since not every API is under /v1; but it may be left out. */
    const char *prefix = endpoint->url.prefix;
    const bool is_v1 = prefix[0] == '\0' || strlen(config->url) > url_host_length(config->url) + strlen(prefix) + 1;
    (void)snprintf(endpoint->base, sizeof(endpoint->base), "%s%s", prefix, is_v1 ? "/v1" : "");
    (void)snprintf(endpoint->path, sizeof(endpoint->path), "%s/%scompletions", endpoint->base,
                   config->completes ? "" : "chat/");
    const enum status status = config->extra != NULL ? read_extra(endpoint, error) : STATUS_OK;
    return status == STATUS_OK && endpoint->url.is_tls
               ? tls_client_open(TLS_TRUST_KNOWN, config->ca, &endpoint->tls, error)
               : status;
}

enum status endpoint_open(const struct endpoint_config *config, struct endpoint **out, struct error *error)
{
    struct endpoint *endpoint = mem_new(struct endpoint);
    endpoint->config = *config;
    endpoint->facts =
        (struct endpoint_facts){.url = config->url, .timeout_s = config->timeout_s > 0 ? config->timeout_s : TIMEOUT_S};
    buf_init(&endpoint->head, BODY_BYTES_MAX);
    buf_init(&endpoint->body, BODY_BYTES_MAX);
    enum status status = read_config(endpoint, error);
    if (status == STATUS_OK) {
        status = find_model(endpoint, error);
        if (status == STATUS_OK) {
            status = calibrate(endpoint, error);
        }
        if (status != STATUS_OK) {
            error_prefix(error, "%s", config->url);
        }
    }
    if (status != STATUS_OK) {
        endpoint_close(endpoint);
        return status;
    }
    terminal_clean_line(endpoint->model); /* the requests have it already, and reports show it */
    *out = endpoint;
    return STATUS_OK;
}

void endpoint_close(struct endpoint *endpoint)
{
    if (endpoint == NULL) {
        return;
    }
    tls_side_free(endpoint->tls);
    json_free(endpoint->extra);
    buf_free(&endpoint->head);
    buf_free(&endpoint->body);
    mem_free(endpoint->model);
    mem_free(endpoint);
}

const struct endpoint_facts *endpoint_facts(const struct endpoint *endpoint)
{
    return &endpoint->facts;
}
