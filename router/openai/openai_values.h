/* router/openai/openai_values: single values of a request's JSON, checked; what doesn't fit is said in the public API's words.
 * Each returns false with *error filled. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_VALUES_H
#define SHOAL_ROUTER_OPENAI_OPENAI_VALUES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/json/json.h"
#include "router/openai/openai_error.h"

/* "an array", "a string", ... for sentences about types. */
const char *openai_kind_name(const struct json *value);
bool openai_read_bool(bool *out, const char *name, const struct json *value, struct openai_error *error);
bool openai_read_string(struct bytes *out, const char *name, const struct json *value, struct openai_error *error);
/* 16.0 is an integer, too. */
bool openai_read_integer(int64_t *out, int64_t min, int64_t max, const char *name, const struct json *value,
                         struct openai_error *error);
bool openai_read_decimal(double *out, double min, double max, const char *name, const struct json *value,
                         struct openai_error *error);

#endif
