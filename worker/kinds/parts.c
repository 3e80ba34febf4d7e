/* worker/kinds/parts.c: see parts.h. */
#include "worker/kinds/parts.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "proto/settings.h"

enum { ID_BYTES_MAX = 12, NUMBER_BYTES_MAX = 40, LABEL_BYTES_MAX = 64, MESSAGE_BYTES_MAX = 300 };

void parts_add_host(const struct kind_launch *launch, const char *variable, struct kind_words *environment)
{
    kind_words_add(environment, "%s=%s", variable, launch->nodes > 1 ? launch->own_host : "127.0.0.1");
    if (launch->nodes <= 1) {
        kind_words_split(environment, "GLOO_SOCKET_IFNAME=lo NCCL_SOCKET_IFNAME==lo"); /* =: exactly */
    }
}

void parts_add_kv_events(const struct kind_launch *launch, const char *member, struct kind_words *arguments)
{
    if (launch->data_ranks > 1 || launch->passes) {
        return;
    }
    struct buf config;
    buf_init(&config, JSON_LENGTH_MAX);
    buf_printf(&config, "{%s,\"endpoint\":", member);
    json_write_text(&config, launch->events_endpoint);
    buf_append_text(&config, ",\"replay_endpoint\":");
    json_write_text(&config, launch->replay_endpoint);
    kind_words_add(arguments, KIND_EVENTS_FLAG);
    kind_words_add(arguments, "%s}", buf_text(&config));
    buf_free(&config);
}

void parts_add_ucx(const struct kind_transfer *transfer, struct kind_words *environment)
{
    kind_words_add(environment, "UCX_TCP_PORT_RANGE=%u-%u", transfer->data_port_first, transfer->data_port_last);
    kind_words_add(environment, "UCX_NET_DEVICES=%s", transfer->devices);
}

/* P2P 10.0.0.1:7600: peer 10.0.0.2:7600 down (handshake timeout) */
bool parts_read_lost_peer(struct bytes line, struct bytes *address, struct bytes *why)
{
    static const char before[] = ": peer ", between[] = " down (";
    const uint8_t *peer = memmem(line.data, line.length, before, strlen(before));
    const uint8_t *down = memmem(line.data, line.length, between, strlen(between));
    const uint8_t *end = memrchr(line.data, ')', line.length);
    if (peer == NULL || down == NULL || end == NULL || down < peer + strlen(before) || end < down) {
        return false;
    }
    *address = bytes_of(peer + strlen(before), (size_t)(down - peer) - strlen(before));
    *why = bytes_of(down + strlen(between), (size_t)(end - down) - strlen(between));
    return true;
}

bool parts_has_flag(const struct kind_launch *launch, const char *flag)
{
    bool has = false;
    for (size_t i = 0; i < launch->arguments_count && !has; i++) {
        has = bytes_is(bytes_of(launch->arguments[i], strcspn(launch->arguments[i], "=")), flag);
    }
    return has;
}

void parts_add_arguments(const struct kind_launch *launch, struct kind_words *arguments)
{
    for (size_t i = 0; i < launch->arguments_count; i++) {
        kind_words_add(arguments, "%s", launch->arguments[i]);
    }
}

struct json_writer parts_begin(struct buf *body)
{
    struct json_writer json = json_writer_of(body, JSON_COMPACT);
    json_begin_object(&json, NULL);
    return json;
}

void parts_write_text(struct json_writer *json, const char *key, struct bytes value)
{
    if (value.length > 0) {
        json_add_bytes(json, key, value);
    }
}

/* Base64 needs no escapes. */
void parts_write_image(struct json_writer *json, const char *key, const struct kind_image *image, bool as_url)
{
    struct buf *out = json_add_raw(json, key);
    buf_append_u8(out, '"');
    if (as_url) {
        buf_printf(out, "data:image/%s;base64,", image->type);
    }
    buf_append_bytes(out, image->base64);
    buf_append_u8(out, '"');
}

void parts_write_sampling(struct json_writer *json, const struct kind_request *request)
{
    json_add_number(json, "temperature", (double)request->temperature);
    json_add_number(json, "top_p", (double)request->top_p);
    json_add_number(json, "min_p", (double)request->min_p);
    json_add_number(json, "presence_penalty", (double)request->presence);
    json_add_number(json, "frequency_penalty", (double)request->frequency);
    json_add_number(json, "repetition_penalty", (double)request->repetition);
    json_add_bool(json, "ignore_eos", request->ignore_eos);
    parts_write_ids(json, "stop_token_ids", request->stop_ids, request->stop_ids_count);
    if (request->biases_count > 0) {
        json_begin_object(json, "logit_bias");
        for (uint32_t i = 0; i < request->biases_count; i++) {
            char id[NUMBER_BYTES_MAX];
            (void)snprintf(id, sizeof(id), "%" PRIu32, request->biases[i].id);
            json_add_number(json, id, (double)request->biases[i].bias);
        }
        json_end(json);
    }
}

/* Writes the id and a comma, and may touch ID_BYTES_MAX. Each id's text is made once, and kept in one word: its last byte is its length. */
static uint8_t *put_id(uint8_t *to, uint32_t id)
{
    static _Atomic uint64_t texts[1 << 19];
    uint64_t text = id < COUNT_OF(texts) ? atomic_load_explicit(&texts[id], memory_order_relaxed) : 0;
    if (text != 0) {
        store_u64le(to, text);
        return to + (text >> 56);
    }
    memset(to, 0, sizeof(text));
    const uint64_t length = (uint64_t)snprintf((char *)to, ID_BYTES_MAX, "%" PRIu32 ",", id);
    if (id < COUNT_OF(texts)) {
        atomic_store_explicit(&texts[id], load_u64le(to) | length << 56, memory_order_relaxed);
    }
    return to + length;
}

void parts_write_ids(struct json_writer *json, const char *key, const uint32_t *ids, size_t count)
{
    json_begin_array(json, key);
    uint8_t *to = count > 0 ? buf_reserve(json->out, count * ID_BYTES_MAX) : NULL;
    if (to != NULL) {
        for (size_t i = 0; i < count; i++) {
            to = put_id(to, ids[i]);
        }
        json->out->length = (size_t)(to - 1 - json->out->data);
    }
    json_end(json);
}

void parts_write_usage(struct json_writer *json, const struct kind_request *request)
{
    json_begin_object(json, "stream_options");
    json_add_bool(json, "include_usage", true);
    if (request->images_count > 0) {
        json_add_bool(json, "continuous_usage_stats", true);
    }
    json_end(json);
}

void parts_write_passed(const struct kind_request *request, struct json_writer *json)
{
    buf_append_text(json_add_raw(json, "stream_options"), "{\"include_usage\":true,\"continuous_usage_stats\":true}");
    json_add_count(json, "priority", request->priority);
    if (request->has_seed) {
        json_add_integer(json, "seed", (int64_t)request->seed);
    }
}

bool parts_write_option(struct json_writer *json, const char *name, const struct json *value, const char *lacking)
{
    if (value == NULL || setting_word_position(lacking, bytes_of_text(name)) >= 0) {
        return false;
    }
    json_write_value(json_add_raw(json, name), value);
    return true;
}

void parts_write_tokenize(struct bytes text, struct buf *body)
{
    struct json_writer json = parts_begin(body);
    json_add_bool(&json, "add_special_tokens", false);
    parts_write_text(&json, "prompt", text);
    json_end(&json);
}

void parts_write_seed(struct json_writer *json, const struct kind_request *request)
{
    if (request->has_seed) {
        json_add_count(json, "seed", hash_xx64(&request->ids_count, sizeof(request->ids_count), request->seed) >> 33);
    }
}

uint32_t parts_read_count(const struct json *value)
{
    const int64_t count = json_integer(value, 0);
    return count > 0 && count <= UINT32_MAX ? (uint32_t)count : 0;
}

void parts_read_version(struct bytes text, char version[KIND_VERSION_MAX])
{
    size_t length = 0;
    for (size_t i = 0; i < text.length && text.data[i] != '\n' && length + 1 < KIND_VERSION_MAX; i++) {
        const int byte = text.data[i] == ' ' ? '-' : text.data[i];
        if (isalnum(byte) || byte == '.' || byte == '+' || byte == '-') {
            version[length++] = (char)byte;
        }
    }
    version[length] = '\0';
}

enum status parts_read_about(const struct json *answer, struct kind_facts *facts, struct error *error)
{
    if (json_text(json_get(answer, "version")) == NULL) {
        return error_set(error, STATUS_CORRUPT, "it has no version");
    }
    parts_read_version(json_string(json_get(answer, "version")), facts->version);
    return STATUS_OK;
}

enum status parts_read_failure(const struct json *message, int64_t http_status, struct error *error)
{
    const struct bytes text = json_string(message);
    size_t length = MIN_OF(text.length, (size_t)MESSAGE_BYTES_MAX);
    while (length > 0 && length < text.length && (text.data[length] & 0xc0) == 0x80) {
        length--;
    }
    return error_set(error, kind_status_of(http_status), "%.*s", (int)length,
                     length > 0 ? (const char *)text.data : "");
}

enum status parts_read_end(const struct json *reason, enum kind_end *end, struct error *error)
{
    static const struct {
        const char *reason;
        enum kind_end end;
    } ends[] = {{"stop", KIND_STOPPED}, {"length", KIND_LENGTH}, {"eos_token", KIND_STOPPED}, {"", KIND_GOES_ON}};
    char word[KIND_VERSION_MAX];
    parts_read_version(json_string(reason), word);
    for (size_t i = 0; i < COUNT_OF(ends); i++) { /* the last two are TGI's */
        if (bytes_equal(json_string(reason), bytes_of_text(ends[i].reason))) {
            *end = ends[i].end;
            return STATUS_OK;
        }
    }
    return error_set(error, STATUS_IO, "it ended the request with the reason '%s'", word);
}

enum status parts_read_completion(const struct json *event, struct kind_event *out, struct error *error)
{
    const struct json *choices = json_get(event, "choices");
    const struct json *choice = json_at(choices, 0);
    const struct json *cached = json_get(json_get(json_get(event, "usage"), "prompt_tokens_details"), "cached_tokens");
    if (json_kind(choices) != JSON_ARRAY) {
        return error_set(error, STATUS_CORRUPT, "an event has no choices");
    }
    *out = (struct kind_event){.ids = json_get(choice, "token_ids"),
                               .scores = json_get(json_get(choice, "logprobs"), "content"),
                               .prompt_scores = json_get(event, "prompt_logprobs"),
                               .text = json_string(json_get(choice, "text")),
                               .prompt_tokens = parts_read_count(json_get(json_get(event, "usage"), "prompt_tokens")),
                               .tells_cached = json_integer(cached, -1) >= 0,
                               .cached_tokens = parts_read_count(cached)};
    return parts_read_end(json_get(choice, "finish_reason"), &out->end, error);
}

/* Takes lines from the front of *rest up to the next sample of that name, and returns it without the name. */
static bool next_sample(struct bytes *rest, const char *name, struct bytes *sample)
{
    const size_t name_length = strlen(name);
    while (rest->length > 0) {
        const uint8_t *end = memchr(rest->data, '\n', rest->length);
        const struct bytes line = bytes_of(rest->data, end != NULL ? (size_t)(end - rest->data) : rest->length);
        const size_t taken = MIN_OF(line.length + 1, rest->length);
        *rest = bytes_of(rest->data + taken, rest->length - taken);
        if (line.length > name_length && memcmp(line.data, name, name_length) == 0 &&
            (line.data[name_length] == '{' || line.data[name_length] == ' ')) {
            *sample = bytes_of(line.data + name_length, line.length - name_length);
            return true;
        }
    }
    return false;
}

/* The number at the start of the text; 0 if there is none. */
static double number_at(const uint8_t *from, const uint8_t *end)
{
    char text[NUMBER_BYTES_MAX] = {0};
    memcpy(text, from, MIN_OF((size_t)(end - from), sizeof(text) - 1));
    return strtod(text, NULL);
}

double parts_read_labelled(struct bytes metrics, const char *name, const char *label)
{
    double sum = 0;
    for (struct bytes sample; next_sample(&metrics, name, &sample);) {
        const uint8_t *labels_end = memrchr(sample.data, '}', sample.length);
        if (memmem(sample.data, sample.length, label, strlen(label)) != NULL) {
            sum += number_at(labels_end != NULL ? labels_end + 1 : sample.data, sample.data + sample.length);
        }
    }
    return sum;
}

bool parts_read_metric(struct bytes metrics, const char *name, double *sum)
{
    *sum = parts_read_labelled(metrics, name, "");
    return next_sample(&metrics, name, &(struct bytes){0});
}

double parts_figure(double value)
{
    return value >= 0 && value < 1e18 ? value : (double)NAN;
}

double parts_read_figure(struct bytes metrics, const char *name)
{
    double sum;
    return parts_read_metric(metrics, name, &sum) ? parts_figure(sum) : (double)NAN;
}

uint32_t parts_read_ranks(struct bytes metrics, const char *name, double values[SERVER_RANKS_MAX])
{
    uint32_t count = 0;
    for (struct bytes sample; next_sample(&metrics, name, &sample); count++) {
        values[parts_read_label(sample, "", "engine") % SERVER_RANKS_MAX] = parts_read_figure(sample, "");
    }
    return count;
}

uint64_t parts_read_label(struct bytes metrics, const char *name, const char *label)
{
    struct bytes sample;
    char pattern[LABEL_BYTES_MAX];
    if (!next_sample(&metrics, name, &sample)) {
        return 0;
    }
    for (const char *before = "{,"; *before != '\0'; before++) {
        const size_t length = (size_t)snprintf(pattern, sizeof(pattern), "%c%s=\"", *before, label);
        CHECK(length < sizeof(pattern));
        const uint8_t *at = memmem(sample.data, sample.length, pattern, length);
        const double value = at != NULL ? number_at(at + length, sample.data + sample.length) : 0;
        if (value >= 1 && value <= UINT32_MAX) {
            return (uint64_t)value;
        }
    }
    return 0;
}
