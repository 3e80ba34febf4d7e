/* passed_tasks: see passed_tasks.h. */
#include "router/openai/passed/passed_tasks.h"

#include <string.h>

#include "base/crypto.h"
#include "base/input/multipart.h"
#include "base/utf8.h"
#include "proto/settings.h"
#include "router/openai/passed/audio_file.h"
#include "text/chat/message.h"

enum { FIELDS_MAX = 64, FIELD_BYTES_MAX = 16384, FEED_BYTES = 1 << 16 };

enum { GUESSED_SECOND_BYTES = 32000 }; /* as in a WAV file with 16,000 samples of 16 bits */

#define FORM_PASSED                                                                                                    \
    "language|to_language|prompt|hotwords|temperature|top_p|top_k|min_p|seed|frequency_penalty|presence_penalty|"      \
    "repetition_penalty|max_completion_tokens|timestamp_granularities[]"
#define FORM_OWN           "model|response_format|stream"
#define FORM_PLAIN_FORMATS "json|text"
#define FORM_TIMED_FORMATS "verbose_json|srt|vtt"

static bool is_among(const char *words, struct bytes word)
{
    return setting_word_position(words, word) >= 0;
}

/* As a rerank. vLLM has had several names for its two sides. */
bool passed_tasks_begin_score(struct openai_request *request, struct openai_error *error)
{
    const struct json *queries = NULL;
    const struct json *value;
    struct bytes key;
    request->passed.only = PASSED_SCORE;
    request->rerank.is_asked = true;
    request->original = request->root;
    request->root = json_new_object();
    for (void *at = NULL; json_next(request->original, &at, &key, &value);) {
        if (is_among("queries|text_1|data_1", key)) {
            queries = value;
        } else {
            json_put(request->root, is_among("items|text_2|data_2", key) ? BYTES_LITERAL("documents") : key,
                     json_share(value));
        }
    }
    const bool is_list = json_kind(queries) == JSON_ARRAY;
    bool are_texts = json_string(is_list ? json_at(queries, 0) : queries).length > 0;
    for (size_t i = 1; is_list && i < json_count(queries); i++) {
        are_texts &= json_string(json_at(queries, i)).length > 0;
    }
    if (!are_texts ||
        (json_count(queries) > 1 && json_count(queries) != json_count(json_get(request->root, "documents")))) {
        return openai_fail(error, 400, "invalid_value", "queries",
                           "Invalid 'queries': expected one text, or one for each of the 'documents'.");
    }
    request->passed.queries = json_count(queries) > 1 ? queries : NULL;
    message_put(request->root, "query", json_share(is_list ? json_at(queries, 0) : queries));
    return true;
}

bool passed_tasks_begin_classify(struct openai_request *request, struct openai_error *error)
{
    (void)error;
    request->passed.only = PASSED_CLASSIFY;
    return true;
}

/* ---- forms */

struct reading {
    struct openai_request *request;
    struct multipart form;
    char name[MULTIPART_NAME_BYTES]; /* of the part that is being read; "": none */
    struct buf value;
    size_t parts;
};

/* A field whose name ends with "[]" is a list, with a part for each item. Of any other field, the last part counts. */
static void keep_field(struct json *fields, const char *name, struct bytes value)
{
    if (!bytes_ends_with(bytes_of_text(name), BYTES_LITERAL("[]"))) {
        message_put_text(fields, name, value);
        return;
    }
    struct json *list = json_get(fields, name) != NULL ? json_share(json_get(fields, name)) : json_new_array();
    json_push(list, json_new_text(value));
    message_put(fields, name, list);
}

static bool end_part(struct reading *it, struct openai_error *error)
{
    const struct bytes name = bytes_of_text(it->name);
    if (++it->parts > FIELDS_MAX || it->value.overflow || !utf8_valid(buf_bytes(&it->value)) || !utf8_valid(name)) {
        return openai_fail(error, 400, "invalid_value", NULL,
                           "Beside its 'file', the form may have %d fields of up to %d KiB of UTF-8.", FIELDS_MAX - 2,
                           FIELD_BYTES_MAX >> 10);
    }
    if (is_among(FORM_PASSED "|" FORM_OWN, name)) {
        keep_field(it->request->root, it->name, bytes_of_text(buf_text(&it->value)));
    } else if (name.length > 0 && !bytes_is(name, "file")) {
        openai_ignore(&it->request->ignored, "", name);
    }
    memcpy(it->name, it->form.name, sizeof(it->name));
    buf_clear(&it->value);
    return true;
}

static bool read_parts(struct reading *it, struct bytes rest, struct openai_error *error)
{
    struct buf *audio = &it->request->passed.audio;
    for (;;) {
        struct bytes data = bytes_of(rest.data, MIN_OF(rest.length, (size_t)FEED_BYTES));
        struct bytes content;
        const enum multipart_news news = multipart_next(&it->form, &content);
        const bool is_file = strcmp(it->form.name, "file") == 0;
        if (news == MULTIPART_BAD || (news == MULTIPART_MORE && rest.length == 0)) {
            return openai_fail(error, 400, "invalid_value", NULL,
                               "The form is malformed, or ends before its last boundary.");
        }
        if (news == MULTIPART_PART && is_file && audio->length > 0) {
            return openai_fail(error, 400, "invalid_value", "file", "Invalid 'file': send one at a time.");
        }
        if (news == MULTIPART_MORE) {
            multipart_feed(&it->form, data);
            rest = bytes_of(rest.data + data.length, rest.length - data.length);
        } else if (news == MULTIPART_DATA) {
            buf_append_bytes(is_file ? audio : &it->value, content);
        } else if (!end_part(it, error)) {
            return false;
        } else if (news == MULTIPART_DONE) {
            return true;
        }
    }
}

static bool check_form(struct openai_request *request, struct openai_error *error)
{
    const struct json *format = json_get(request->root, "response_format");
    const struct json *stream = json_get(request->root, "stream");
    if (request->passed.audio.overflow) {
        return openai_fail(error, 413, "request_too_large", "file",
                           "Invalid 'file': it may have at most %d MiB; compress or split it.",
                           PASSED_AUDIO_BYTES_MAX >> 20);
    }
    if (request->passed.audio.length == 0) {
        return openai_missing(error, "file");
    }
    if (format != NULL && !is_among(FORM_PLAIN_FORMATS "|" FORM_TIMED_FORMATS, json_string(format))) {
        return openai_unsupported(error, "response_format",
                                  "is only supported with json, text, verbose_json, srt or vtt");
    }
    if (stream != NULL && !is_among("false|False|0", json_string(stream))) {
        return openai_unsupported(error, "stream", "is not supported for transcriptions");
    }
    request->model = json_string(json_get(request->root, "model"));
    request->images.text_bytes = request->passed.audio.length;
    return request->model.length > 0 || openai_missing(error, "model");
}

bool passed_tasks_read_form(struct openai_request *request, const char *content_type, struct bytes body,
                            struct openai_error *error)
{
    struct reading it = {.request = request};
    openai_request_init(request, OPENAI_EMBEDDING);
    request->passed.only = PASSED_TRANSCRIPTION;
    request->only_scores = true;
    request->best_of = request->max_tokens = 1;
    request->root = json_new_object();
    buf_init(&request->passed.audio, PASSED_AUDIO_BYTES_MAX);
    buf_init(&it.value, FIELD_BYTES_MAX);
    const bool is_read = multipart_init(&it.form, bytes_of_text(content_type))
                             ? read_parts(&it, body, error) && check_form(request, error)
                             : openai_fail(error, 415, "unsupported_content_type", NULL,
                                           "Unsupported Content-Type: the body must be multipart/form-data.");
    multipart_free(&it.form);
    buf_free(&it.value);
    if (!is_read) {
        openai_request_free(request);
    }
    return is_read;
}

static void write_field(struct buf *out, const char *boundary, const char *name, struct bytes value)
{
    buf_printf(out, "--%s\r\nContent-Disposition: form-data; name=\"%s\"%s\r\n\r\n", boundary, name,
               strcmp(name, "file") == 0 ? "; filename=\"audio\"" : "");
    buf_append_bytes(out, value);
    buf_append_text(out, "\r\n");
}

/* The boundary is a hash of all that the client has sent, so none of that can contain it. */
void passed_tasks_write_form(const struct openai_request *request, struct buf *out)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    char boundary[2 * sizeof(hash) + 1];
    struct bytes key;
    const struct json *value;
    json_write_value(out, request->root);
    const struct bytes parts[] = {buf_bytes(out), buf_bytes(&request->passed.audio)};
    crypto_blake2b(hash, (struct bytes){0}, parts, COUNT_OF(parts));
    crypto_hex(boundary, hash, sizeof(hash));
    buf_clear(out);
    for (void *at = NULL; json_next(request->root, &at, &key, &value);) {
        for (size_t i = 0; i < json_count(value); i++) {
            write_field(out, boundary, (const char *)key.data, json_string(json_at(value, i)));
        }
        if (is_among(FORM_PASSED, key) && json_kind(value) == JSON_STRING) {
            write_field(out, boundary, (const char *)key.data, json_string(value));
        }
    }
    const bool is_timed = is_among(FORM_TIMED_FORMATS, json_string(json_get(request->root, "response_format")));
    write_field(out, boundary, "response_format", bytes_of_text(is_timed ? "verbose_json" : "json"));
    write_field(out, boundary, "file", buf_bytes(&request->passed.audio));
    buf_printf(out, "--%s--\r\n", boundary);
}

uint64_t passed_tasks_audio_tokens(const struct openai_request *request)
{
    const struct bytes file = buf_bytes(&request->passed.audio);
    const double told_s = audio_file_seconds(file);
    const double seconds = told_s > 0 ? told_s : (double)file.length / GUESSED_SECOND_BYTES;
    return (uint64_t)(seconds * PASSED_MINUTE_TOKENS / 60);
}
