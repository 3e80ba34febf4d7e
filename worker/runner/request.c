/* worker/runner/request.c: see request.h. */
#include "worker/runner/request.h"

#include <math.h>

static enum status check_sampling(const struct plan_sampling *sampling, struct error *error)
{
    if (!(sampling->temperature >= 0 && sampling->temperature <= 100))
        return error_set(error, STATUS_INVALID, "temperature must be between 0 and 100");
    if (!(sampling->top_p > 0 && sampling->top_p <= 1))
        return error_set(error, STATUS_INVALID, "top_p must be above 0 and at most 1");
    if (!(sampling->min_p >= 0 && sampling->min_p < 1))
        return error_set(error, STATUS_INVALID, "min_p must be at least 0 and below 1");
    return STATUS_OK;
}

static enum status check_rules(const struct adjust_rules *rules, struct error *error)
{
    if (!isfinite(rules->presence) || !isfinite(rules->frequency))
        return error_set(error, STATUS_INVALID, "presence and frequency penalties must be numbers");
    if (rules->repetition != 0 && !(isnormal(rules->repetition) && rules->repetition > 0))
        return error_set(error, STATUS_INVALID, "the repetition penalty must be above 0");
    if (rules->biases_count > ADJUST_BIASES_MAX)
        return error_set(error, STATUS_LIMIT, "too many biases: %u, the maximum is %d", rules->biases_count,
                         ADJUST_BIASES_MAX);
    for (uint32_t i = 0; i < rules->biases_count; i++) {
        if (!isfinite(rules->biases[i].bias))
            return error_set(error, STATUS_INVALID, "the bias of id %u is not a number", rules->biases[i].id);
    }
    return STATUS_OK;
}

enum status engine_check_request(const struct engine_request *request, struct error *error)
{
    enum status status = check_sampling(&request->sampling, error);
    if (status == STATUS_OK && request->scores > 1 + PLAN_TOP_MAX)
        status = error_set(error, STATUS_LIMIT, "at most %d top log-probabilities can be returned", PLAN_TOP_MAX);
    if (status == STATUS_OK)
        status = check_rules(&request->rules, error);
    if (status == STATUS_OK && request->binding != NULL && request->stream.ignore_eos)
        status = error_set(error, STATUS_INVALID, "ignore_eos can't be combined with a grammar");
    return status;
}
