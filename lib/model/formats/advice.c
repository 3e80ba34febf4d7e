/* advice: see advice.h. */
#include "model/formats/advice.h"

#include <math.h>
#include <stddef.h>

#include "base/check.h"
#include "base/json/writer.h"
#include "model/formats/config.h"

static const struct field {
    const char *of_folder, *of_gguf;
    size_t offset;
    double least, most; /* as the API takes them */
} fields[] = {
    {"temperature", "general.sampling.temp", offsetof(struct model_sampling, temperature), 0, 2},
    {"top_p", "general.sampling.top_p", offsetof(struct model_sampling, top_p), 1e-9, 1},
    {"min_p", "general.sampling.min_p", offsetof(struct model_sampling, min_p), 0, 0.999999},
    {"top_k", "general.sampling.top_k", offsetof(struct model_sampling, top_k), 0, 1 << 30},
    {"repetition_penalty", "general.sampling.penalty_repeat", offsetof(struct model_sampling, repetition_penalty), 0.01,
     100},
};

static void take(const struct field *field, double value, struct model_sampling *out)
{
    if (value >= field->least && value <= field->most)
        *(double *)(void *)((char *)out + field->offset) = value;
}

void advice_of_folder(const struct json *generation, struct model_sampling *out)
{
    for (size_t i = 0; i < COUNT_OF(fields); i++)
        take(&fields[i], json_number(json_get(generation, fields[i].of_folder), NAN), out);
}

void advice_of_gguf(const struct gguf *gguf, struct model_sampling *out)
{
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        const struct gguf_value *value = gguf_get(gguf, fields[i].of_gguf);
        uint64_t whole;
        double number;
        if (gguf_unsigned(value, &whole))
            take(&fields[i], (double)whole, out);
        else if (gguf_real(value, &number))
            take(&fields[i], number, out);
    }
}

static double value_of(const struct field *field, const struct model_sampling *sampling)
{
    return *(const double *)(const void *)((const char *)sampling + field->offset);
}

bool advice_is_same(const struct model_sampling *one, const struct model_sampling *other)
{
    bool is = true;
    for (size_t i = 0; i < COUNT_OF(fields); i++)
        is = is && (float)value_of(&fields[i], one) == (float)value_of(&fields[i], other);
    return is;
}

void advice_to_gguf(const struct model_sampling *sampling, struct gguf_list *values)
{
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        const double value = value_of(&fields[i], sampling);
        const char *key = fields[i].of_gguf + strlen("general.");
        if (value >= 0 && fields[i].offset == offsetof(struct model_sampling, top_k))
            gguf_put_i32(values, "general", key, (int32_t)value);
        else if (value >= 0)
            gguf_put_f32(values, "general", key, value);
    }
}

const char *advice_defaults(const char *folder, char out[ADVICE_DEFAULTS_BYTES])
{
    static const char *const penalties[] = {"presence_penalty", "frequency_penalty"};
    struct json *generation = hf_peek(folder, "generation_config.json");
    const int64_t tokens = json_integer(json_get(generation, "max_new_tokens"), 0);
    struct buf text;
    buf_init(&text, ADVICE_DEFAULTS_BYTES);
    struct json_writer json = json_writer_of(&text, JSON_COMPACT);
    json_begin_object(&json, NULL);
    if (tokens > 0 && tokens <= INT32_MAX)
        json_add_integer(&json, "max_tokens", tokens);
    for (size_t i = 0; i < COUNT_OF(penalties); i++) {
        const double penalty = json_number(json_get(generation, penalties[i]), 0);
        if (penalty != 0 && fabs(penalty) <= 2)
            json_add_number(&json, penalties[i], penalty);
    }
    json_end(&json);
    (void)bytes_to_text(out, ADVICE_DEFAULTS_BYTES,
                        bytes_is(buf_bytes(&text), "{}") ? BYTES_LITERAL("") : buf_bytes(&text));
    buf_free(&text);
    json_free(generation);
    return out;
}
