/* responses_stored: see responses_stored.h. */
#include "router/responses/responses_stored.h"

#include "base/check.h"
#include "base/map.h"
#include "router/openai/openai_values.h"
#include "router/responses/openai_responses.h"
#include "router/responses/openai_responses_input.h"
#include "text/chat/message.h"

#define PREVIOUS "previous_response_id"

enum { RANDOM_DIGITS = 32 };

/* The part of an item's ID that it shares with its response; empty: it is not one of ours. */
static struct bytes random_part(const struct json *id)
{
    const char *mark = json_text(id) != NULL ? strrchr(json_text(id), '_') : NULL;
    return mark != NULL && strspn(mark + 1, "0123456789abcdef") >= RANDOM_DIGITS ? bytes_of(mark + 1, RANDOM_DIGITS)
                                                                                 : (struct bytes){0};
}

static bool list_wanted(struct openai_request *request, struct openai_error *error)
{
    const struct json *previous = json_get(request->root, PREVIOUS), *input = json_get(request->root, "input");
    const struct json *store = json_get(request->root, "store");
    struct buf *wanted = &request->stored.wanted;
    bool refers = json_kind(previous) != JSON_NULL;
    if (refers && (json_string(previous).length == 0 || bytes_contains(json_string(previous), "\n"))) {
        return openai_fail(error, 400, "invalid_value", PREVIOUS, "Invalid '" PREVIOUS "': expected a response's ID.");
    }
    struct map seen;
    map_init(&seen, SIZE_MAX);
    buf_init(wanted, JSON_LENGTH_MAX);
    buf_printf(wanted, "%.64s\n", refers ? json_text(previous) : "");
    for (size_t i = 0; i < json_count(input); i++) {
        if (!responses_is_reference(json_at(input, i))) {
            continue;
        }
        const struct bytes part = random_part(json_get(json_at(input, i), "id"));
        refers = true;
        if (part.length > 0 && map_get(&seen, part) == NULL && map_put(&seen, part, wanted) == STATUS_OK) {
            buf_printf(wanted, "resp_%.*s\n", (int)part.length, (const char *)part.data);
        }
    }
    map_free(&seen);
    if (!refers) {
        buf_clear(wanted);
    }
    return json_kind(store) == JSON_NULL || openai_read_bool(&(bool){false}, "store", store, error);
}

/* Each stored item is given out once, so that a short body can't grow into a huge prompt. */
static bool add_own_items(const struct json *input, const struct json *outputs, struct json *own,
                          struct openai_error *error)
{
    struct map items;
    bool is_fine = true;
    map_init(&items, SIZE_MAX);
    for (size_t i = 0; i < json_count(outputs); i++) {
        for (size_t j = 0; j < json_count(json_at(outputs, i)); j++) {
            const struct json *item = json_at(json_at(outputs, i), j);
            CHECK(map_put(&items, json_string(json_get(item, "id")), (void *)item) == STATUS_OK);
        }
    }
    if (json_kind(input) == JSON_STRING) {
        json_push(own, message_new("user", json_string(input)));
    } else if (json_kind(input) != JSON_ARRAY && json_kind(input) != JSON_NULL) {
        is_fine = openai_wrong_type(error, "input", "a string or an array of items", openai_kind_name(input));
    }
    for (size_t i = 0; is_fine && i < json_count(input); i++) {
        const struct json *item = json_at(input, i);
        item = responses_is_reference(item) ? map_remove(&items, json_string(json_get(item, "id"))) : item;
        json_push(own, json_share(item));
        is_fine = item != NULL ||
                  openai_fail(
                      error, 404, "response_not_found", "input",
                      "No stored response has the item that input[%zu] refers to, or the input refers to it twice.", i);
    }
    map_free(&items);
    return is_fine;
}

/* Replaces the body by one that has the whole conversation in its input. */
static void join(struct openai_request *request, const struct json *chain, const struct json *own)
{
    struct openai_stored *stored = &request->stored;
    stored->body = request->root;
    stored->previous = json_string(json_get(stored->body, PREVIOUS));
    request->root = message_copy(stored->body, PREVIOUS);
    openai_put(request->root, "input", json_new_array());
    for (size_t i = json_count(chain); i-- > 0;) {
        (void)json_extend(request->root, "input", json_at(chain, i));
    }
    stored->earlier_items = json_count(json_get(request->root, "input"));
    (void)json_extend(request->root, "input", own);
}

/* `loaded` is NULL if the body refers to nothing. */
static bool resolve(struct openai_request *request, const struct json *loaded, bool may_store,
                    struct openai_error *error)
{
    struct json *own = json_new_array();
    const bool is_fine = add_own_items(json_get(request->root, "input"), json_get(loaded, "outputs"), own, error);
    if (is_fine && may_store && json_bool(json_get(request->root, "store"), true)) {
        buf_init(&request->stored.input, SIZE_MAX / 4); /* the body and what was loaded bound it */
        json_write_value(&request->stored.input, own);
    }
    if (is_fine && loaded != NULL) {
        join(request, json_get(loaded, "chain"), own);
    }
    json_free(own);
    return is_fine;
}

static bool read_with(openai_translator *translate, struct openai_request *request, const struct dialect_head *head,
                      struct bytes body, struct openai_error *error)
{
    struct json *loaded = NULL;
    bool is_fine;
    if (!head->reads_stored) {
        return openai_request_translate(request, OPENAI_CHAT, translate, body, error);
    }
    if (head->has_stored) {
        buf_clear(&request->stored.wanted);
        is_fine = json_parse(body, &loaded, &(struct error){0}) == STATUS_OK ||
                  openai_fail(error, 500, NULL, NULL,
                              "A stored response is damaged. Send the whole conversation in 'input'.");
    } else {
        openai_request_init(request, OPENAI_CHAT);
        is_fine = openai_request_parse(request, body, error) && list_wanted(request, error);
    }
    if (is_fine && request->stored.wanted.length == 0) {
        is_fine = resolve(request, loaded, head->may_store && translate == openai_responses_begin, error) &&
                  openai_request_finish(request, translate, error);
    }
    if (!is_fine) {
        openai_request_free(request);
    }
    json_free(loaded);
    return is_fine;
}

bool responses_stored_read(struct openai_request *request, const struct dialect_head *head, struct bytes body,
                           struct openai_error *error)
{
    return read_with(openai_responses_begin, request, head, body, error);
}

bool responses_stored_read_count(struct openai_request *request, const struct dialect_head *head, struct bytes body,
                                 struct openai_error *error)
{
    return read_with(openai_responses_begin_count, request, head, body, error);
}

bool responses_stored_read_compact(struct openai_request *request, const struct dialect_head *head, struct bytes body,
                                   struct openai_error *error)
{
    return read_with(openai_responses_begin_compact, request, head, body, error);
}
