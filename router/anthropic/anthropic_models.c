/* anthropic_models: see anthropic_models.h. */
#include "router/anthropic/anthropic_models.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "base/utc.h"

enum { LIMIT_MAX = 1000 };

void anthropic_write_model(struct buf *out, const struct dialect_model *model)
{
    buf_append_text(out, "{\"type\":\"model\",\"id\":");
    json_write_string(out, model->name);
    buf_append_text(out, ",\"display_name\":");
    json_write_string(out, model->name);
    buf_append_text(out, ",\"created_at\":\"");
    utc_write(out, model->created_s);
    buf_append_text(out, "\",\"lifecycle\":\"active\"");
    openai_write_offer(out, model);
    if (model->context_tokens > 0) {
        buf_printf(out, ",\"max_input_tokens\":%" PRIu64 ",\"max_tokens\":%" PRIu64, model->context_tokens,
                   model->context_tokens);
    }
    buf_append_u8(out, '}');
}

/* ---- pages: up to `limit`, after after_id or before before_id */

struct page {
    size_t begin, end;
    bool has_more; /* in the direction that was asked for */
};

/* 0: it is none. */
static size_t read_limit(const char *text)
{
    size_t limit = 0;
    for (; *text >= '0' && *text <= '9' && limit <= LIMIT_MAX; text++) {
        limit = 10 * limit + (size_t)(*text - '0');
    }
    return *text == 0 && limit <= LIMIT_MAX ? limit : 0;
}

static bool find(const struct dialect_model *models, size_t count, const char *name, size_t *out)
{
    for (*out = 0; *out < count; ++*out) {
        if (bytes_equal(models[*out].name, bytes_of_text(name))) {
            return true;
        }
    }
    return false;
}

static bool read_page(const struct dialect_model *models, size_t count, struct bytes query, struct page *page,
                      struct openai_error *error)
{
    char after[97], before[97], limit_text[8];
    if (!api_parameter(query, "after_id", after, sizeof(after)) ||
        !api_parameter(query, "before_id", before, sizeof(before)) ||
        !api_parameter(query, "limit", limit_text, sizeof(limit_text)) ||
        (limit_text[0] != 0 && read_limit(limit_text) == 0)) {
        return openai_fail(
            error, 400, "invalid_value", "limit",
            "Invalid query: 'limit' must be 1 to %d, and 'after_id' and 'before_id' must be model names.", LIMIT_MAX);
    }
    const size_t limit = limit_text[0] != 0 ? read_limit(limit_text) : LIMIT_MAX;
    size_t at = 0;
    if ((after[0] != 0 && !find(models, count, after, &at)) || (before[0] != 0 && !find(models, count, before, &at))) {
        return openai_fail(error, 400, "invalid_value", after[0] != 0 ? "after_id" : "before_id",
                           "Invalid query: there is no model '%s'.", after[0] != 0 ? after : before);
    }
    if (before[0] != 0) {
        *page = (struct page){at - MIN_OF(at, limit), at, at > limit};
        return true;
    }
    const size_t begin = after[0] != 0 ? at + 1 : 0, end = MIN_OF(begin + limit, count);
    *page = (struct page){begin, end, end < count};
    return true;
}

bool anthropic_write_models(struct buf *out, const struct dialect_model *models, size_t count, struct bytes query,
                            struct openai_error *error)
{
    struct page page = {0};
    if (!read_page(models, count, query, &page, error)) {
        return false;
    }
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_begin_array(&json, "data");
    for (size_t i = page.begin; i < page.end; i++) {
        anthropic_write_model(json_add_raw(&json, NULL), &models[i]);
    }
    json_end(&json);
    json_add_optional(&json, "first_id", page.begin < page.end ? models[page.begin].name : (struct bytes){0});
    json_add_optional(&json, "last_id", page.begin < page.end ? models[page.end - 1].name : (struct bytes){0});
    json_add_bool(&json, "has_more", page.has_more);
    json_end(&json);
    return true;
}
