/* openai_models: see openai_models.h. */
#include "router/openai/openai_models.h"

#include <stdio.h>

#include "router/openai/openai_values.h"

bool openai_read_model(struct openai_request *request, const char *name, const struct json *value,
                       struct openai_error *error)
{
    return openai_read_string(&request->model, name, value, error);
}

bool openai_read_models(struct openai_request *request, const char *name, const struct json *value,
                        struct openai_error *error)
{
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "an array of strings", openai_kind_name(value));
    }
    if (json_count(value) > OPENAI_OTHER_MODELS_MAX) {
        return openai_fail(error, 400, "array_above_max_length", name,
                           "Invalid '%s': got %zu names, but the maximum is %d.", name, json_count(value),
                           OPENAI_OTHER_MODELS_MAX);
    }
    for (size_t i = 0; i < json_count(value); i++) {
        if (json_kind(json_at(value, i)) != JSON_STRING) {
            char param[OPENAI_PARAM_MAX];
            (void)snprintf(param, sizeof(param), "%s[%zu]", name, i);
            return openai_wrong_type(error, param, "a string", openai_kind_name(json_at(value, i)));
        }
    }
    request->other_models = value;
    if (json_kind(json_get(request->root, "model")) == JSON_NULL) {
        request->model = json_string(json_at(value, 0));
    }
    return true;
}
