/* openai_sampling: see openai_sampling.h. */
#include "router/openai/openai_sampling.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "router/openai/openai_values.h"

void openai_sampling_init(struct openai_sampling *sampling)
{
    *sampling = (struct openai_sampling){.temperature = 1, .top_p = 1, .repetition_penalty = 1};
}

void openai_sampling_settle(struct openai_sampling *sampling, const struct model_sampling *advice)
{
    const struct {
        double advised, *into;
    } fields[] = {
        [OPENAI_TEMPERATURE] = {advice->temperature, &sampling->temperature},
        [OPENAI_TOP_P] = {advice->top_p, &sampling->top_p},
        [OPENAI_MIN_P] = {advice->min_p, &sampling->min_p},
        [OPENAI_REPETITION] = {advice->repetition_penalty, &sampling->repetition_penalty},
    };
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        if (fields[i].into != NULL && fields[i].advised >= 0 && (sampling->given & 1U << i) == 0) {
            *fields[i].into = fields[i].advised;
        }
    }
    if (advice->top_k >= 0 && (sampling->given & 1U << OPENAI_TOP_K) == 0) {
        sampling->top_k = (uint32_t)advice->top_k;
    }
}

void openai_sampling_free(struct openai_sampling *sampling)
{
    mem_free(sampling->stop_ids);
    mem_free(sampling->biases);
    *sampling = (struct openai_sampling){0};
}

typedef bool field_read(struct openai_sampling *sampling, const char *name, const struct json *value,
                        struct openai_error *error);

static bool read_temperature(struct openai_sampling *sampling, const char *name, const struct json *value,
                             struct openai_error *error)
{
    sampling->given |= 1U << OPENAI_TEMPERATURE;
    return openai_read_decimal(&sampling->temperature, 0, 2, name, value, error);
}

static bool read_top_p(struct openai_sampling *sampling, const char *name, const struct json *value,
                       struct openai_error *error)
{
    sampling->given |= 1U << OPENAI_TOP_P;
    if (!openai_read_decimal(&sampling->top_p, 0, 1, name, value, error)) {
        return false;
    }
    /* On the wire 0 means absent; the smallest nucleus is the first token alone, and so is any tiny one. */
    sampling->top_p = MAX_OF(sampling->top_p, 1e-9);
    return true;
}

static bool read_min_p(struct openai_sampling *sampling, const char *name, const struct json *value,
                       struct openai_error *error)
{
    sampling->given |= 1U << OPENAI_MIN_P;
    return openai_read_decimal(&sampling->min_p, 0, 0.999999, name, value, error);
}

/* -1 is "off" for some clients, 0 for others. */
static bool read_top_k(struct openai_sampling *sampling, const char *name, const struct json *value,
                       struct openai_error *error)
{
    sampling->given |= 1U << OPENAI_TOP_K;
    int64_t number = 0;
    if (!openai_read_integer(&number, -1, UINT32_MAX, name, value, error)) {
        return false;
    }
    sampling->top_k = (uint32_t)MAX_OF(number, 0);
    return true;
}

/* Any 64 bits. Beyond int64_t the number was read as a decimal, whose last bits are gone. */
static bool read_seed(struct openai_sampling *sampling, const char *name, const struct json *value,
                      struct openai_error *error)
{
    const double beyond = json_kind(value) == JSON_REAL ? json_number(value, 0) : 0;
    int64_t number = 0;
    if (beyond >= 0x1p63 && beyond < 0x1p64) {
        sampling->seed = (uint64_t)beyond;
    } else if (openai_read_integer(&number, INT64_MIN, INT64_MAX, name, value, error)) {
        sampling->seed = (uint64_t)number;
    } else {
        return false;
    }
    sampling->has_seed = true;
    return true;
}

static bool read_presence(struct openai_sampling *sampling, const char *name, const struct json *value,
                          struct openai_error *error)
{
    return openai_read_decimal(&sampling->presence_penalty, -2, 2, name, value, error);
}

static bool read_frequency(struct openai_sampling *sampling, const char *name, const struct json *value,
                           struct openai_error *error)
{
    return openai_read_decimal(&sampling->frequency_penalty, -2, 2, name, value, error);
}

static bool read_repetition(struct openai_sampling *sampling, const char *name, const struct json *value,
                            struct openai_error *error)
{
    sampling->given |= 1U << OPENAI_REPETITION;
    return openai_read_decimal(&sampling->repetition_penalty, 0.01, 100, name, value, error);
}

static bool read_min_tokens(struct openai_sampling *sampling, const char *name, const struct json *value,
                            struct openai_error *error)
{
    int64_t number = 0;
    if (!openai_read_integer(&number, 0, UINT32_MAX, name, value, error)) {
        return false;
    }
    sampling->min_tokens = (uint32_t)number;
    return true;
}

static bool read_stop_ids(struct openai_sampling *sampling, const char *name, const struct json *value,
                          struct openai_error *error)
{
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "an array of token ids", openai_kind_name(value));
    }
    if (json_count(value) > OPENAI_STOP_IDS_MAX) {
        return openai_fail(error, 400, "array_above_max_length", name,
                           "Invalid '%s': array too long. Expected an array with maximum length %d, but got one with "
                           "length %zu instead.",
                           name, OPENAI_STOP_IDS_MAX, json_count(value));
    }
    sampling->stop_ids = mem_new_array(uint32_t, json_count(value));
    for (size_t i = 0; i < json_count(value); i++) {
        char param[OPENAI_PARAM_MAX];
        int64_t id = 0;
        (void)snprintf(param, sizeof(param), "%s[%zu]", name, i);
        if (!openai_read_integer(&id, 0, UINT32_MAX, param, json_at(value, i), error)) {
            return false;
        }
        sampling->stop_ids[sampling->stop_ids_count++] = (uint32_t)id;
    }
    return true;
}

/* An id as JSON writes a member's name: digits. */
static bool read_id(struct bytes name, uint64_t *id)
{
    *id = 0;
    for (size_t i = 0; i < name.length; i++) {
        if (name.data[i] < '0' || name.data[i] > '9' || i == 10) {
            return false;
        }
        *id = *id * 10 + (uint64_t)(name.data[i] - '0');
    }
    return name.length > 0 && *id <= UINT32_MAX;
}

static bool read_biases(struct openai_sampling *sampling, const char *name, const struct json *value,
                        struct openai_error *error)
{
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    if (json_count(value) > OPENAI_BIASES_MAX) {
        return openai_fail(error, 400, "invalid_value", name, "Invalid '%s': got %zu tokens, but the maximum is %d.",
                           name, json_count(value), OPENAI_BIASES_MAX);
    }
    sampling->biases = mem_new_array(struct proto_bias, json_count(value));
    void *at = NULL;
    struct bytes key;
    const struct json *bias;
    while (json_next(value, &at, &key, &bias)) {
        char param[OPENAI_PARAM_MAX];
        struct proto_bias *into = &sampling->biases[sampling->biases_count++];
        (void)snprintf(param, sizeof(param), "%s.%.*s", name, (int)MIN_OF(key.length, 64U), key.data);
        if (!read_id(key, &into->id)) {
            return openai_fail(error, 400, "invalid_value", param, "Invalid '%s': the key is not a token id.", param);
        }
        if (!openai_read_decimal(&into->bias, -100, 100, param, bias, error)) {
            return false;
        }
    }
    return true;
}

static bool read_ignore_eos(struct openai_sampling *sampling, const char *name, const struct json *value,
                            struct openai_error *error)
{
    return openai_read_bool(&sampling->ignore_eos, name, value, error);
}

bool openai_sampling_read(struct openai_sampling *sampling, const char *name, const struct json *value,
                          struct openai_error *error)
{
    static const struct {
        const char *name;
        field_read *read;
    } fields[] = {
        {"temperature", read_temperature},
        {"top_p", read_top_p},
        {"min_p", read_min_p},
        {"top_k", read_top_k},
        {"seed", read_seed},
        {"ignore_eos", read_ignore_eos},
        {"presence_penalty", read_presence},
        {"frequency_penalty", read_frequency},
        {"repetition_penalty", read_repetition},
        {"min_tokens", read_min_tokens},
        {"stop_token_ids", read_stop_ids},
        {"logit_bias", read_biases},
    };
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        if (strcmp(fields[i].name, name) == 0) {
            return fields[i].read(sampling, name, value, error);
        }
    }
    UNREACHABLE();
}
