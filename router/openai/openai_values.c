/* openai_values: see openai_values.h. */
#include "router/openai/openai_values.h"

#include "base/check.h"

const char *openai_kind_name(const struct json *value)
{
    switch (json_kind(value)) {
    case JSON_NULL:
        return "null";
    case JSON_FALSE:
    case JSON_TRUE:
        return "a boolean";
    case JSON_INTEGER:
        return "an integer";
    case JSON_REAL:
        return "a decimal";
    case JSON_STRING:
        return "a string";
    case JSON_ARRAY:
        return "an array";
    case JSON_OBJECT:
        return "an object";
    }
    UNREACHABLE();
}

bool openai_read_bool(bool *out, const char *name, const struct json *value, struct openai_error *error)
{
    if (json_kind(value) != JSON_TRUE && json_kind(value) != JSON_FALSE) {
        return openai_wrong_type(error, name, "a boolean", openai_kind_name(value));
    }
    *out = json_bool(value, false);
    return true;
}

bool openai_read_string(struct bytes *out, const char *name, const struct json *value, struct openai_error *error)
{
    if (json_kind(value) == JSON_NULL) {
        return openai_missing(error, name);
    }
    *out = json_string(value);
    return json_kind(value) == JSON_STRING || openai_wrong_type(error, name, "a string", openai_kind_name(value));
}

bool openai_read_integer(int64_t *out, int64_t min, int64_t max, const char *name, const struct json *value,
                         struct openai_error *error)
{
    if (!json_is_integer(value)) {
        return openai_wrong_type(error, name, "an integer", openai_kind_name(value));
    }
    int64_t number = json_integer(value, 0);
    if (number < min) {
        return openai_fail(error, 400, "integer_below_min_value", name,
                           "Invalid '%s': integer below minimum value. Expected a value >= %lld, but got %lld instead.",
                           name, (long long)min, (long long)number);
    }
    if (number > max) {
        return openai_fail(error, 400, "integer_above_max_value", name,
                           "Invalid '%s': integer above maximum value. Expected a value <= %lld, but got %lld instead.",
                           name, (long long)max, (long long)number);
    }
    *out = number;
    return true;
}

bool openai_read_decimal(double *out, double min, double max, const char *name, const struct json *value,
                         struct openai_error *error)
{
    if (!json_is_number(value)) {
        return openai_wrong_type(error, name, "a decimal", openai_kind_name(value));
    }
    double number = json_number(value, 0);
    if (!(number >= min)) {
        return openai_fail(error, 400, "decimal_below_min_value", name,
                           "Invalid '%s': decimal below minimum value. Expected a value >= %g, but got %g instead.",
                           name, min, number);
    }
    if (!(number <= max)) {
        return openai_fail(error, 400, "decimal_above_max_value", name,
                           "Invalid '%s': decimal above maximum value. Expected a value <= %g, but got %g instead.",
                           name, max, number);
    }
    *out = number;
    return true;
}
