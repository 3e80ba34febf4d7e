/* router_models: which models there are for a key, in the shape of either API. */
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "router/anthropic/anthropic_models.h"
#include "router/router_internal.h"

enum { LIMIT_MAX = 1000 };

/* The longest prompt and answer together that a replica takes; 0: none has said it yet. */
static uint64_t context_of(const struct router *router, const struct proto_view_model *model)
{
    char name[97];
    (void)snprintf(name, sizeof(name), "%.*s", (int)model->name.length, (const char *)model->name.data);
    return fleet_capacity(&router->fleet, name);
}

/* What a client may ask for: a model by its name, or by an alias. */
struct offer {
    struct bytes name;
    const struct proto_view_model *model;
};

struct offers {
    struct offer *list;
    size_t count;
};

static void write_offer(const struct router *router, const struct api_call *call, const struct offer *offer,
                        struct buf *out)
{
    const uint64_t context = context_of(router, offer->model);
    if (call->is_anthropic) {
        anthropic_write_model(out, offer->name, offer->model->created_s, context);
    } else {
        openai_write_model(out, true, offer->name, offer->model->name, offer->model->created_s, context);
    }
}

static struct offers offers_for(const struct router *router, const struct proto_view_key *key)
{
    const struct proto_view *view = &router->view.now;
    size_t most = 1;
    for (size_t i = 0; i < view->models_count; i++) {
        most += 1 + view->models[i].aliases_count;
    }
    struct offers offers = {mem_new_array(struct offer, most), 0};
    for (size_t i = 0; i < view->models_count; i++) {
        const struct proto_view_model *model = &view->models[i];
        for (size_t j = 0; j <= model->aliases_count; j++) {
            const struct bytes name = j == 0 ? model->name : model->aliases[j - 1].name;
            if (view_model_for(&router->view, key, name) == model) {
                offers.list[offers.count++] = (struct offer){name, model};
            }
        }
    }
    return offers;
}

/* ---- Anthropic's pages: up to `limit`, behind after_id or before before_id */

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

static bool find(const struct offers *offers, const char *name, size_t *out)
{
    for (*out = 0; *out < offers->count; ++*out) {
        if (bytes_equal(offers->list[*out].name, bytes_of_text(name))) {
            return true;
        }
    }
    return false;
}

static bool read_page(const struct offers *offers, struct bytes query, struct page *page, struct openai_error *error)
{
    char after[97], before[97], limit_text[8];
    if (!api_parameter(query, "after_id", after, sizeof(after)) ||
        !api_parameter(query, "before_id", before, sizeof(before)) ||
        !api_parameter(query, "limit", limit_text, sizeof(limit_text)) ||
        (limit_text[0] != 0 && read_limit(limit_text) == 0)) {
        return openai_fail(error, 400, "invalid_value", "limit",
                           "Invalid query: 'limit' is 1 to %d, 'after_id' and 'before_id' are names of models.",
                           LIMIT_MAX);
    }
    const size_t limit = limit_text[0] != 0 ? read_limit(limit_text) : LIMIT_MAX;
    size_t at = 0;
    if ((after[0] != 0 && !find(offers, after, &at)) || (before[0] != 0 && !find(offers, before, &at))) {
        return openai_fail(error, 400, "invalid_value", after[0] != 0 ? "after_id" : "before_id",
                           "Invalid query: there is no model '%s'.", after[0] != 0 ? after : before);
    }
    if (before[0] != 0) {
        *page = (struct page){at - MIN_OF(at, limit), at, at > limit};
        return true;
    }
    const size_t begin = after[0] != 0 ? at + 1 : 0, end = MIN_OF(begin + limit, offers->count);
    *page = (struct page){begin, end, end < offers->count};
    return true;
}

static void write_id(struct buf *out, const char *name, const struct offers *offers, const struct page *page, size_t at)
{
    buf_printf(out, ",\"%s\":", name);
    if (page->begin < page->end) {
        json_write_string(out, offers->list[at].name);
    } else {
        buf_append_text(out, "null");
    }
}

/* ---- the two questions */

void models_list(struct router *router, const struct router_event *event, const struct api_call *call)
{
    const struct offers offers = offers_for(router, call->caller.key);
    struct page page = {0, offers.count, false};
    struct openai_error error;
    if (call->is_anthropic && !read_page(&offers, call->query, &page, &error)) {
        mem_free(offers.list);
        router_answer_error(router, event->target, &error);
        return;
    }
    struct buf body;
    buf_init(&body, PROTO_FRAME_BYTES_MAX);
    if (call->is_anthropic) {
        buf_append_text(&body, "{\"data\":[");
    } else {
        openai_write_models_begin(&body);
    }
    for (size_t i = page.begin; i < page.end; i++) {
        buf_append_text(&body, i > page.begin ? "," : "");
        write_offer(router, call, &offers.list[i], &body);
    }
    if (call->is_anthropic) {
        buf_append_u8(&body, ']');
        write_id(&body, "first_id", &offers, &page, page.begin);
        write_id(&body, "last_id", &offers, &page, page.end - 1);
        buf_append_text(&body, page.has_more ? ",\"has_more\":true}" : ",\"has_more\":false}");
    } else {
        openai_write_models_end(&body);
    }
    mem_free(offers.list);
    facts_answer(router, event, "application/json", &body);
}

void models_tell(struct router *router, const struct router_event *event, const struct api_call *call)
{
    char name[97];
    const struct proto_view_model *model = NULL;
    if (api_unescape(call->rest, name, sizeof(name))) {
        model = view_model_for(&router->view, call->caller.key, bytes_of_text(name));
    }
    if (model == NULL) {
        struct openai_error error;
        openai_fail(&error, 404, "model_not_found", "model", "The model '%.*s' does not exist",
                    (int)MIN_OF(call->rest.length, 96U), call->rest.data);
        router_answer_error(router, event->target, &error);
        return;
    }
    struct buf body;
    buf_init(&body, PROTO_FRAME_BYTES_MAX);
    write_offer(router, call, &(struct offer){bytes_of_text(name), model}, &body);
    facts_answer(router, event, "application/json", &body);
}
