/* prompts: see prompts.h. */
#include "cli/optimise/prompts.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/input/dataset.h"
#include "base/json/writer.h"
#include "base/mem.h"

/* What a chat's template reads besides the messages and the tools. */
static const char *const CHAT_MEMBERS[] = {"chat_template_kwargs", "reasoning_effort"};

struct reading {
    struct prompts *prompts;
    const struct source *source;
    size_t kept_bytes;
};

static enum status write_line(const struct dataset_item *item, struct buf *out, struct error *error)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    if (item->messages == NULL) {
        json_add_bytes(&json, "text", item->text);
        json_end(&json);
        return STATUS_OK;
    }
    size_t count = json_count(item->messages);
    while (count > 0 && dataset_is_answer(json_at(item->messages, count - 1))) {
        count--;
    }
    json_begin_array(&json, "messages");
    for (size_t i = 0; i < count; i++) {
        json_write_value(json_add_raw(&json, NULL), json_at(item->messages, i));
    }
    json_end(&json);
    if (item->tools != NULL) {
        json_write_value(json_add_raw(&json, "tools"), item->tools);
    }
    for (size_t i = 0; i < COUNT_OF(CHAT_MEMBERS); i++) {
        if (json_kind(json_get(item->body, CHAT_MEMBERS[i])) != JSON_NULL) {
            json_write_value(json_add_raw(&json, CHAT_MEMBERS[i]), json_get(item->body, CHAT_MEMBERS[i]));
        }
    }
    json_end(&json);
    return count > 0 ? STATUS_OK
                     : error_set(error, STATUS_UNSUPPORTED, "the chat has no message for the assistant to answer");
}

static enum status take(void *owner, const struct dataset_item *item, struct error *error)
{
    struct reading *reading = owner;
    struct prompts *prompts = reading->prompts;
    const struct json *root = item->record, *body = item->body;
    if (json_integer(json_get(root, "expires_at"), INT64_MAX) <= prompts->now_s) {
        prompts->expired++;
        return STATUS_OK;
    }
    if (prompts->model != NULL && json_get(body, "model") != NULL &&
        !json_is_string(json_get(body, "model"), prompts->model)) {
        prompts->of_other_models++;
        return STATUS_OK;
    }
    struct buf line, place;
    buf_init(&line, JSON_LENGTH_MAX);
    buf_init(&place, JSON_LENGTH_MAX);
    buf_printf(&place, "%s: line %zu", reading->source->name, reading->source->line);
    enum status status = write_line(item, &line, error);
    if (status == STATUS_OK && (reading->kept_bytes += line.length) > PROMPTS_FILE_BYTES_MAX) {
        status = error_set(error, STATUS_LIMIT, "the prompts exceed 1 GiB: take a part of the file");
    }
    if (status == STATUS_OK && prompts->count == PROMPTS_MAX) {
        status = error_set(error, STATUS_LIMIT, "there are more than %d prompts", PROMPTS_MAX);
    }
    if (status == STATUS_OK) {
        *ARRAY_PUSH(prompts) = (struct prompt){mem_strdup(buf_text(&line)), hash_xx64(line.data, line.length, 0),
                                               mem_strdup(buf_text(&place)), item->is_rendered};
    }
    buf_free(&line);
    buf_free(&place);
    return status;
}

enum status prompts_read(struct prompts *prompts, struct source *source, struct buf *summary, struct error *error)
{
    const struct bytes recorded = BYTES_LITERAL("{\"expires_at\":");
    const bool is_recording = bytes_starts_with(source->text, recorded) || bytes_starts_with(recorded, source->text);
    const bool may_grow = is_recording && !source->records.in_array;
    struct reading reading = {prompts, source, 0};
    const struct dataset_config config = {DATASET_PROMPTS, prompts->has_template, take, &reading};
    const enum status status = dataset_read(source, &config, summary, error);
    if (status == STATUS_OK || (status == STATUS_INVALID && may_grow && source->records.at_end)) {
        return STATUS_OK;
    }
    error_prefix(error, "%s: line %zu", source->name, source->line);
    return status;
}

static int by_hash(const void *a, const void *b)
{
    const struct prompt *first = a, *second = b;
    return first->hash != second->hash ? (first->hash < second->hash ? -1 : 1) : strcmp(first->line, second->line);
}

void prompts_settle(struct prompts *prompts)
{
    size_t kept = 0;
    if (prompts->count > 0) {
        qsort(prompts->items, prompts->count, sizeof(struct prompt), by_hash);
    }
    for (size_t i = 0; i < prompts->count; i++) {
        if (kept > 0 && by_hash(&prompts->items[kept - 1], &prompts->items[i]) == 0) {
            prompts_drop(&prompts->items[i]);
            prompts->repeated++;
        } else {
            prompts->items[kept++] = prompts->items[i];
        }
    }
    prompts->count = kept;
}

void prompts_drop(struct prompt *prompt)
{
    mem_free(prompt->line);
    mem_free(prompt->place);
}

void prompts_free(struct prompts *prompts)
{
    for (size_t i = 0; i < prompts->count; i++) {
        prompts_drop(&prompts->items[i]);
    }
    ARRAY_FREE(prompts);
}
