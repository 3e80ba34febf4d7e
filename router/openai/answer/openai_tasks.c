/* openai_tasks: see openai_tasks.h. Scores and classes have vLLM's shapes, and transcriptions OpenAI's. */
#include "router/openai/answer/openai_tasks.h"

#include <float.h>
#include <math.h>

#include "base/json/writer.h"
#include "base/mem.h"

enum { FLOAT_DIGITS = 9 };

float *openai_tasks_read(enum passed_task task, const struct json *answer, size_t *length)
{
    static const char *const places[PASSED_TASKS][2] = {[PASSED_EMBEDDINGS] = {"data", "embedding"},
                                                        [PASSED_RERANK] = {"results", "relevance_score"},
                                                        [PASSED_SCORE] = {"data", "score"},
                                                        [PASSED_CLASSIFY] = {"data", "probs"}};
    *length = 1;
    if (task == PASSED_TRANSCRIPTION) {
        return json_text(json_get(answer, "text")) != NULL ? mem_new(float) : NULL;
    }
    const struct json *numbers = json_get(json_at(json_get(answer, places[task][0]), 0), places[task][1]);
    *length = MAX_OF(json_count(numbers), *length);
    float *vector = mem_new_array(float, *length);
    for (size_t i = 0; i < *length; i++) {
        const double number = json_number(json_is_number(numbers) ? numbers : json_at(numbers, i), DBL_MAX);
        if (fabs(number) > (double)FLT_MAX) {
            mem_free(vector);
            return NULL;
        }
        vector[i] = (float)number;
    }
    return vector;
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

static const char *write_transcription(struct buf *out, const struct json *format, const struct json *heard,
                                       uint64_t input_tokens)
{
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
    json_add_count(&json, "seconds", input_tokens * 60 / PASSED_MINUTE_TOKENS);
    json_end(&json);
    json_end(&json);
    return "application/json";
}

static void write_classes(struct json_writer *json, const struct openai_vector *vector, const struct json *answer)
{
    json_add_text(json, "label", json_text(json_get(json_at(json_get(answer, "data"), 0), "label")));
    json_add_count(json, "num_classes", vector->length);
    json_begin_array(json, "probs");
    for (size_t i = 0; i < vector->length; i++) {
        json_add_significant(json, NULL, (double)vector->values[i], FLOAT_DIGITS);
    }
    json_end(json);
}

const char *openai_tasks_write(struct buf *out, const struct openai_request *asked, const struct openai_answer *answer,
                               const struct openai_vector *vectors, const struct json *const *answers,
                               uint64_t input_tokens)
{
    if (asked->passed.only == PASSED_TRANSCRIPTION) {
        return write_transcription(out, json_get(asked->original, "response_format"), answers[0], input_tokens);
    }
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "id", answer->id);
    json_add_text(&json, "object", "list");
    json_add_count(&json, "created", answer->created_s);
    json_add_bytes(&json, "model", answer->model);
    json_begin_array(&json, "data");
    for (size_t i = 0; i < asked->prompts_count; i++) {
        json_begin_object(&json, NULL);
        json_add_count(&json, "index", i);
        if (asked->passed.only == PASSED_SCORE) {
            json_add_text(&json, "object", "score");
            json_add_significant(&json, "score", (double)vectors[i].values[0], FLOAT_DIGITS);
        } else {
            write_classes(&json, &vectors[i], answers[i]);
        }
        json_end(&json);
    }
    json_end(&json);
    json_begin_object(&json, "usage");
    json_add_count(&json, "prompt_tokens", input_tokens);
    json_add_count(&json, "total_tokens", input_tokens);
    json_end(&json);
    json_end(&json);
    return "application/json";
}
