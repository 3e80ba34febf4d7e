/* openai_golden: see openai_golden.h. */
#include "router/openai/openai_golden.h"

#include "router/openai/openai_request.h"

/* What the API would refuse whatever the model, such as a temperature out of range. */
static enum status check_request(const struct golden_case *item, struct error *error)
{
    struct buf body;
    struct openai_request request = {0};
    struct openai_error refusal = {0};
    buf_init(&body, JSON_LENGTH_MAX);
    (void)golden_request(item, "model", true, &body);
    const bool is_valid = openai_request_read(&request, OPENAI_CHAT, buf_bytes(&body), &refusal);
    if (is_valid) {
        openai_request_free(&request);
    }
    buf_free(&body);
    return is_valid ? STATUS_OK : error_set(error, STATUS_INVALID, "line %zu: %.400s", item->line, refusal.message);
}

enum status openai_golden_read(struct bytes file, struct golden_set *out, struct error *error)
{
    enum status status = golden_read(file, out, error);
    for (size_t i = 0; status == STATUS_OK && i < out->count; i++) {
        if ((status = check_request(&out->cases[i], error)) != STATUS_OK) {
            golden_free(out);
        }
    }
    return status;
}
