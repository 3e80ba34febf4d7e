/* passed_results: see passed_results.h. Scores and classes have vLLM's shapes, and transcriptions OpenAI's. */
#include "router/openai/answer/passed_results.h"

#include <float.h>
#include <math.h>

#include "base/json/writer.h"
#include "base/mem.h"

enum { FLOAT_DIGITS = 9 };

static void write_score(struct json_writer *json, const struct dialect_result *result, size_t input)
{
    json_add_text(json, "object", "score");
    json_add_significant(json, "score", (double)result->vectors[input].values[0], FLOAT_DIGITS);
}

static void write_classes(struct json_writer *json, const struct dialect_result *result, size_t input)
{
    const struct openai_vector *vector = &result->vectors[input];
    json_add_text(json, "label", json_text(result->details[input]));
    json_add_count(json, "num_classes", vector->length);
    json_begin_array(json, "probs");
    for (size_t i = 0; i < vector->length; i++) {
        json_add_significant(json, NULL, (double)vector->values[i], FLOAT_DIGITS);
    }
    json_end(json);
}

/* The tasks whose answer is a list with an item for each input. A transcription is one object instead, and has no numbers. */
static const struct row {
    const char *list, *numbers, *details; /* the members' names; the last is optional */
    void (*write_item)(struct json_writer *json, const struct dialect_result *result, size_t input);
} rows[PASSED_TASKS] = {
    [PASSED_EMBEDDINGS] = {"data", "embedding", NULL, NULL},
    [PASSED_RERANK] = {"results", "relevance_score", NULL, NULL},
    [PASSED_SCORE] = {"data", "score", NULL, write_score},
    [PASSED_CLASSIFY] = {"data", "probs", "label", write_classes},
};

bool passed_results_read(enum passed_task task, const struct json *answer, float **vector, size_t *length,
                         struct json **details)
{
    if (task == PASSED_TRANSCRIPTION) {
        *details = json_share(answer);
        return json_text(json_get(answer, "text")) != NULL;
    }
    const struct json *item = json_at(json_get(answer, rows[task].list), 0);
    const struct json *numbers = json_get(item, rows[task].numbers);
    *details = rows[task].details != NULL ? json_share(json_get(item, rows[task].details)) : NULL;
    *length = MAX_OF(json_count(numbers), (size_t)1);
    *vector = mem_new_array(float, *length);
    for (size_t i = 0; i < *length; i++) {
        const double number = json_number(json_is_number(numbers) ? numbers : json_at(numbers, i), DBL_MAX);
        if (fabs(number) > (double)FLT_MAX) {
            return false;
        }
        (*vector)[i] = (float)number;
    }
    return true;
}

static void write_time(struct buf *out, const struct json *seconds, char point, const char *after)
{
    const unsigned ms = (unsigned)lround(fmin(fmax(json_number(seconds, 0), 0), 1e6) * 1000);
    buf_printf(out, "%02u:%02u:%02u%c%03u%s", ms / 3600000, ms / 60000 % 60, ms / 1000 % 60, point, ms % 1000, after);
}

static void write_subtitles(struct buf *out, const struct json *segments, bool is_srt)
{
    buf_append_text(out, is_srt ? "" : "WEBVTT\n\n");
    for (size_t i = 0; i < json_count(segments); i++) {
        const struct json *segment = json_at(segments, i);
        if (is_srt) {
            buf_printf(out, "%zu\n", i + 1);
        }
        write_time(out, json_get(segment, "start"), is_srt ? ',' : '.', " --> ");
        write_time(out, json_get(segment, "end"), is_srt ? ',' : '.', "\n");
        buf_append_bytes(out, bytes_trim(json_string(json_get(segment, "text")), BYTES_BLANKS));
        buf_append_text(out, "\n\n");
    }
}

const char *passed_results_write_transcription(struct buf *out, struct buf *headers, const struct openai_answer *answer,
                                               const struct dialect_result *result)
{
    (void)headers, (void)answer;
    const struct json *format = json_get(result->asked->root, "response_format");
    const struct json *heard = result->details[0];
    static const char *const members[] = {"text", "language", "duration", "segments", "words"};
    if (json_is_string(format, "srt") || json_is_string(format, "vtt")) {
        write_subtitles(out, json_get(heard, "segments"), json_is_string(format, "srt"));
        return "text/plain; charset=utf-8";
    }
    if (json_is_string(format, "text")) {
        buf_append_bytes(out, json_string(json_get(heard, "text")));
        buf_append_u8(out, '\n');
        return "text/plain; charset=utf-8";
    }
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    for (size_t i = 0; i < COUNT_OF(members); i++) {
        if (json_kind(json_get(heard, members[i])) != JSON_NULL) {
            json_write_value(json_add_raw(&json, members[i]), json_get(heard, members[i]));
        }
    }
    json_begin_object(&json, "usage");
    json_add_text(&json, "type", "duration");
    json_add_count(&json, "seconds", result->usage->prompt_tokens * 60 / PASSED_MINUTE_TOKENS);
    json_end(&json);
    json_end(&json);
    return "application/json";
}

const char *passed_results_write_list(struct buf *out, struct buf *headers, const struct openai_answer *answer,
                                      const struct dialect_result *result)
{
    (void)headers;
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "id", answer->id);
    json_add_text(&json, "object", "list");
    json_add_count(&json, "created", answer->created_s);
    json_add_bytes(&json, "model", answer->model);
    json_begin_array(&json, "data");
    for (size_t i = 0; i < result->count; i++) {
        json_begin_object(&json, NULL);
        json_add_count(&json, "index", i);
        rows[result->asked->passed.only].write_item(&json, result, i);
        json_end(&json);
    }
    json_end(&json);
    json_begin_object(&json, "usage");
    json_add_count(&json, "prompt_tokens", result->usage->prompt_tokens);
    json_add_count(&json, "total_tokens", result->usage->prompt_tokens);
    json_end(&json);
    json_end(&json);
    return "application/json";
}
