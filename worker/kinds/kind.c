/* worker/kinds/kind.c: the table, versions, and the messages that all kinds write alike. See kind.h. */
#include "worker/kinds/kind.h"

#include <ctype.h>
#include <math.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "proto/foreign/quotation.h"
#include "proto/settings.h"
#include "worker/kinds/parts.h"

enum { WORD_BYTES_MAX = 1 << 20 };

/* Those without a program come last. */
static const struct kind *const kinds[] = {&kind_vllm,        &kind_llama, &kind_sglang, &kind_tensorrt,
                                           &kind_completions, &kind_onnx,  &kind_openai, &kind_anthropic};

const struct kind *kind_at(size_t index)
{
    return index < COUNT_OF(kinds) ? kinds[index] : NULL;
}

const struct kind *kind_find(struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        if (bytes_equal(name, bytes_of_text(kinds[i]->name))) {
            return kinds[i];
        }
    }
    return NULL;
}

/* ---- versions ---- */

/* Since 1.0, llama.cpp prints "1.0.0 (build N, …)". Its server still reports N, so that is its version here. */
#define BUILD_MARK "-build-"

bool kind_find_version(const struct kind *kind, struct bytes output, char version[KIND_VERSION_MAX])
{
    const struct bytes prefix = bytes_of_text(kind->version_prefix);
    bool found = false;
    for (size_t at = 0; at + prefix.length < output.length; at++) { /* the last one: warnings come first */
        const struct bytes line = bytes_of(output.data + at, output.length - at);
        if ((at == 0 || output.data[at - 1] == '\n') && bytes_starts_with(line, prefix) &&
            isdigit(line.data[prefix.length])) {
            parts_read_version(bytes_of(line.data + prefix.length, line.length - prefix.length), version);
            found = true;
        }
    }
    const char *build = found ? strstr(version, BUILD_MARK) : NULL;
    if (build != NULL) {
        memmove(version, build + strlen(BUILD_MARK), strlen(build) - strlen(BUILD_MARK) + 1);
    }
    return found;
}

/* Takes a number and the dot after it from the front of a version; 0 when there are no more. */
static unsigned long long next_number(const char **version)
{
    if (!isdigit((unsigned char)**version)) {
        return 0;
    }
    char *end;
    const unsigned long long number = strtoull(*version, &end, 10);
    *version = end + (*end == '.');
    return number;
}

static int compare_versions(const char *one, const char *other)
{
    while (isdigit((unsigned char)*one) || isdigit((unsigned char)*other)) {
        const unsigned long long a = next_number(&one);
        const unsigned long long b = next_number(&other);
        if (a != b) {
            return a < b ? -1 : 1;
        }
    }
    return 0;
}

enum status kind_check_version(const struct kind *kind, const char *version, struct error *error)
{
    if (kind->version_min == NULL) {
        return STATUS_OK;
    }
    if (!isdigit((unsigned char)version[0])) {
        return error_set(error, STATUS_UNSUPPORTED, "%s reports an unknown version '%s'; install %s or later",
                         kind->name, version, kind->version_min);
    }
    if (compare_versions(version, kind->version_min) < 0 && compare_versions(version, kind->version_unnumbered) > 0) {
        return error_set(error, STATUS_UNSUPPORTED, "%s %s is too old; install %s or later", kind->name, version,
                         kind->version_min);
    }
    return STATUS_OK;
}

enum status kind_check_passing_version(const struct kind *kind, const char *version, struct error *error)
{
    struct kind lenient = *kind;
    lenient.version_min = kind->passing_version_min != NULL ? kind->passing_version_min : kind->version_min;
    return kind_check_version(&lenient, version, error);
}

bool kind_is_from(const struct kind_launch *launch, const char *version)
{
    return launch->version != NULL && compare_versions(launch->version, version) >= 0;
}

bool kind_is_too_old(struct bytes name, struct bytes version, struct error *error)
{
    char text[KIND_VERSION_MAX];
    (void)settings_cut_build(&name);
    const struct kind *kind = kind_find(name);
    bytes_to_text(text, sizeof(text), version);
    return kind != NULL && isdigit((unsigned char)text[0]) && kind_check_version(kind, text, error) != STATUS_OK;
}

/* ---- command lines ---- */

void kind_words_add(struct kind_words *words, const char *format, ...)
{
    struct buf word;
    va_list values;
    CHECK(words->count < KIND_WORDS_MAX);
    buf_init(&word, WORD_BYTES_MAX);
    va_start(values, format);
    buf_vprintf(&word, format, values);
    va_end(values);
    words->list[words->count++] = mem_strdup(buf_text(&word));
    buf_free(&word);
}

void kind_words_split(struct kind_words *words, const char *text)
{
    while (*text != '\0') {
        const size_t length = strcspn(text, " ");
        kind_words_add(words, "%.*s", (int)length, text);
        text += length + (text[length] == ' ');
    }
}

void kind_words_set(struct kind_words *environment, const char *variable)
{
    for (size_t i = 0; i < environment->count; i++) {
        if (strncmp(environment->list[i], variable, strcspn(variable, "=") + 1) == 0) {
            mem_free(environment->list[i]);
            environment->list[i] = mem_strdup(variable);
            return;
        }
    }
    kind_words_add(environment, "%s", variable);
}

bool kind_words_have(const struct kind_words *words, const char *word)
{
    size_t i = 0;
    while (i < words->count && strcmp(words->list[i], word) != 0) {
        i++;
    }
    return i < words->count;
}

void kind_words_free(struct kind_words *words)
{
    for (size_t i = 0; i < words->count; i++) {
        mem_free(words->list[i]);
    }
    *words = (struct kind_words){0};
}

/* ---- messages ---- */

void kind_write_embed(const struct kind_request *request, struct buf *body)
{
    struct json_writer json = parts_begin(body);
    parts_write_ids(&json, "input", request->ids, request->ids_count);
    parts_write_text(&json, "model", bytes_of_text(request->model));
    json_add_text(&json, "encoding_format", "float");
    json_add_text(&json, "cache_salt", request->cache_salt);
    json_end(&json);
}

const struct json *kind_read_embed(const struct json *answer)
{
    const struct json *vector = json_get(json_at(json_get(answer, "data"), 0), "embedding");
    return json_kind(vector) == JSON_ARRAY ? vector : NULL;
}

enum status kind_status_of(int64_t http_status)
{
    switch (http_status) {
    case 400:
    case 413:
    case 422:
        return STATUS_INVALID;
    case 403: /* vLLM without --enable-scale-out */
    case 404:
    case 405:
        return STATUS_NOT_FOUND;
    case 429:
    case 503:
        return STATUS_FULL;
    default:
        return STATUS_IO;
    }
}

/* {"error": {"code", "message"}}, {"error": message}, {"object": "error", "code", "message"}, or FastAPI's {"detail"}. */
enum status kind_read_error(const struct json *answer, unsigned http_status, struct error *error)
{
    const struct json *found = json_is_string(json_get(answer, "object"), "error") ? answer : json_get(answer, "error");
    if (json_kind(found) == JSON_NULL && kind_status_of(http_status) == STATUS_INVALID) {
        found = json_text(json_get(answer, "detail")) != NULL ? json_get(answer, "detail") : NULL;
    }
    if (json_kind(found) == JSON_NULL) {
        return STATUS_OK;
    }
    return parts_read_failure(json_kind(found) == JSON_STRING ? found : json_get(found, "message"),
                              json_integer(json_get(found, "code"), http_status), error);
}

static float logprob_of(double told)
{
    return told > -9999 ? (float)MIN_OF(told, 0.0) : -INFINITY;
}

/* Puts the entry at `at`. JSON has no −infinity, so servers write null or a very small number for it.
 * The token that was drawn, at 0, is not impossible: its null is a NaN. */
static bool read_score(const struct kind *kind, const struct json *entry, struct kind_scores *out, uint32_t at)
{
    const bool has_keys = kind->scores_id != NULL;
    const int64_t id = json_integer(has_keys ? json_get(entry, kind->scores_id) : json_at(entry, 1), -1);
    const double logprob = json_number(has_keys ? json_get(entry, "logprob") : json_at(entry, 0), -INFINITY);
    out->ids[at] = (uint32_t)id;
    out->logprobs[at] = logprob_of(logprob);
    return id >= 0 && id <= UINT32_MAX && (at > 0 || isfinite(logprob));
}

/* Moves the last of `count` scores forward among the likeliest, which a server may list in any order. */
static void sort_in(struct kind_scores *scores, uint32_t count)
{
    for (uint32_t at = count - 1; at > 1 && scores->logprobs[at] > scores->logprobs[at - 1]; at--) {
        const uint32_t id = scores->ids[at];
        const float logprob = scores->logprobs[at];
        scores->ids[at] = scores->ids[at - 1];
        scores->logprobs[at] = scores->logprobs[at - 1];
        scores->ids[at - 1] = id;
        scores->logprobs[at - 1] = logprob;
    }
}

enum status kind_read_scores(const struct kind *kind, const struct kind_event *event, size_t index, uint32_t count,
                             struct kind_scores *out, struct error *error)
{
    const struct json *entry = json_at(event->scores, index);
    const struct json *top =
        event->top_scores != NULL ? json_at(event->top_scores, index) : json_get(entry, "top_logprobs");
    const uint32_t given = (uint32_t)MIN_OF(json_count(top) + 1, COUNT_OF(out->ids));
    bool is_sound = read_score(kind, entry, out, 0);
    for (uint32_t at = 1; at < given && is_sound; at++) {
        is_sound = read_score(kind, json_at(top, at - 1), out, at);
        sort_in(out, at + 1);
    }
    out->count = MIN_OF(given, MIN_OF(count, (uint32_t)KIND_SCORES_MAX));
    return is_sound ? STATUS_OK : error_set(error, STATUS_CORRUPT, "a log-probability has no token id, or is NaN");
}

/* An entry is {"ID": {"logprob": -0.5}, …}, with the prompt's own id and the likeliest ones. */
enum status kind_read_prompt_scores(const struct kind_event *event, size_t position, uint32_t id, uint32_t count,
                                    struct kind_scores *out, struct error *error)
{
    const struct json *entry = json_at(event->prompt_scores, position), *value;
    struct bytes key;
    uint32_t given = 1;
    bool has_own = false;
    for (void *at = NULL; given < COUNT_OF(out->ids) && json_next(entry, &at, &key, &value); given++) {
        const double logprob = json_number(json_get(value, "logprob"), (double)NAN);
        uint64_t its = 0;
        if (isnan(logprob) || !value_count((const char *)key.data, &its) || its > UINT32_MAX) {
            return error_set(error, STATUS_CORRUPT, "a log-probability has no token id, or is NaN");
        }
        out->ids[given] = (uint32_t)its;
        out->logprobs[given] = logprob_of(logprob);
        if (its == id) {
            out->ids[0] = id;
            out->logprobs[0] = out->logprobs[given];
            has_own = true;
        }
        sort_in(out, given + 1);
    }
    out->count = MIN_OF(given, MIN_OF(count, (uint32_t)KIND_SCORES_MAX));
    return has_own ? STATUS_OK : error_set(error, STATUS_CORRUPT, "a token of the prompt has no log-probability");
}

void kind_write_adapter(const char *name, const char *path, struct buf *body)
{
    struct json_writer json = parts_begin(body);
    json_add_text(&json, "lora_name", name);
    parts_write_text(&json, "lora_path", bytes_of_text(path != NULL ? path : ""));
    json_end(&json);
}

enum status kind_read_adapter(unsigned http_status, struct bytes answer, struct error *error)
{
    if (http_status == 200 || bytes_contains(answer, "has already been loaded") ||
        bytes_contains(answer, "it is already loaded")) {
        return STATUS_OK;
    }
    struct json *json = NULL;
    const bool is_json = json_parse(answer, &json, &(struct error){0}) == STATUS_OK;
    const char *message = is_json ? json_text(json_get(json, "error_message")) : NULL;
    message = message == NULL && is_json ? json_text(json_get(json_get(json, "error"), "message")) : message;
    if (message != NULL) {
        (void)error_set(error, STATUS_UNSUPPORTED, QUOTATION_OF_ADAPTER "%.300s", message);
    } else {
        (void)error_set(error, STATUS_UNSUPPORTED,
                        "it answers the load of a LoRA adapter with status %u; it needs --enable-lora, and vLLM also "
                        "VLLM_ALLOW_RUNTIME_LORA_UPDATING=1, and SGLang the node's key as --admin-api-key",
                        http_status);
    }
    json_free(json);
    return STATUS_UNSUPPORTED;
}
