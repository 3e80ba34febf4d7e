/* prompts: see prompts.h. */
#include "cli/optimise/prompts.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/input/records.h"
#include "base/json/writer.h"
#include "base/mem.h"

/* What a chat's template reads besides the messages. */
static const char *const CHAT_MEMBERS[] = {"tools", "chat_template_kwargs", "reasoning_effort"};

static void write_message(const char *role, struct bytes content, struct json_writer *json)
{
    json_begin_object(json, NULL);
    json_add_text(json, "role", role);
    json_add_bytes(json, "content", content);
    json_end(json);
}

static enum status write_messages(const struct json *body, struct json_writer *json, struct error *error)
{
    const struct json *messages = json_get(body, "messages"), *system = json_get(body, "system");
    size_t count = json_kind(messages) == JSON_ARRAY ? json_count(messages) : 0;
    while (count > 0 && json_is_string(json_get(json_at(messages, count - 1), "role"), "assistant")) {
        count--;
    }
    if (messages != NULL && count == 0) {
        return error_set(error, STATUS_INVALID,
                         "\"messages\" must be a list with a message for the assistant to answer");
    }
    if (json_kind(system) != JSON_NULL && json_text(system) == NULL) {
        return error_set(error, STATUS_INVALID, "\"system\" must be a string");
    }
    if (json_text(system) != NULL) {
        write_message("system", json_string(system), json);
    }
    for (size_t i = 0; i < count; i++) {
        json_write_value(json_add_raw(json, NULL), json_at(messages, i));
    }
    if (messages == NULL) {
        write_message("user", json_string(json_get(body, "prompt")), json);
    }
    return STATUS_OK;
}

static enum status write_line(const struct prompts *prompts, const struct json *body, struct buf *out,
                              struct error *error)
{
    const struct bytes prompt = json_string(json_get(body, "prompt")), text = json_string(json_get(body, "text"));
    const bool has_messages = json_get(body, "messages") != NULL;
    if (!has_messages && prompt.length == 0 && text.length == 0) {
        return error_set(error, STATUS_INVALID, "expected an object with \"messages\", a \"prompt\" or a \"text\"");
    }
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    if (!has_messages && (prompt.length == 0 || (!prompts->has_template && json_get(body, "system") == NULL))) {
        json_add_bytes(&json, "text", prompt.length > 0 ? prompt : text);
        json_end(&json);
        return STATUS_OK;
    }
    json_begin_array(&json, "messages");
    const enum status status = write_messages(body, &json, error);
    json_end(&json);
    for (size_t i = 0; i < COUNT_OF(CHAT_MEMBERS); i++) {
        if (json_kind(json_get(body, CHAT_MEMBERS[i])) != JSON_NULL) {
            json_write_value(json_add_raw(&json, CHAT_MEMBERS[i]), json_get(body, CHAT_MEMBERS[i]));
        }
    }
    json_end(&json);
    return status;
}

static enum status take(struct prompts *prompts, const char *name, uint64_t number, const struct json *root,
                        struct error *error)
{
    const struct json *body = json_kind(json_get(root, "body")) == JSON_OBJECT ? json_get(root, "body") : root;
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
    buf_printf(&place, "%s: line %llu", name, (unsigned long long)number);
    enum status status = write_line(prompts, body, &line, error);
    if (status == STATUS_OK && prompts->count == PROMPTS_MAX) {
        status = error_set(error, STATUS_LIMIT, "there are more than %d prompts", PROMPTS_MAX);
    }
    if (status == STATUS_OK) {
        *ARRAY_PUSH(prompts) = (struct prompt){mem_strdup(buf_text(&line)), hash_xx64(line.data, line.length, 0),
                                               mem_strdup(buf_text(&place))};
    }
    buf_free(&line);
    buf_free(&place);
    return status;
}

static enum status read_json(struct prompts *prompts, const char *name, struct bytes file, struct error *error)
{
    struct records records;
    records_init(&records, PROMPTS_FILE_BYTES_MAX);
    uint8_t *room = records_room(&records, file.length);
    CHECK(room != NULL);
    memcpy(room, file.data, file.length);
    enum status status = records_took(&records, file.length, error);
    status = status == STATUS_OK ? records_took(&records, 0, error) : status;
    for (struct bytes record; status == STATUS_OK && records_next(&records, &record) == STATUS_OK;) {
        struct json *root = NULL;
        if ((status = records_json(&records, record, &root, error)) != STATUS_OK ||
            (status = take(prompts, name, records.line, root, error)) != STATUS_OK) {
            records_place(&records, error);
        }
        json_free(root);
    }
    records_free(&records);
    return status;
}

static enum status read_plain(struct prompts *prompts, const char *name, struct bytes file, struct error *error)
{
    struct buf text;
    buf_init(&text, 2 * (size_t)PROMPTS_FILE_BYTES_MAX);
    buf_append_bytes(&text, file);
    enum status status = input_decode(&text, error);
    status = status == STATUS_OK ? input_check_utf8(buf_bytes(&text), error) : status;
    for (size_t at = 0, end = 0, number = 1; status == STATUS_OK && at < text.length; at = end + 1, number++) {
        const uint8_t *newline = memchr(text.data + at, '\n', text.length - at);
        end = newline != NULL ? (size_t)(newline - text.data) : text.length;
        const struct bytes line = bytes_of(text.data + at, end - at - (end > at && text.data[end - 1] == '\r'));
        if (line.length > 0) {
            struct json *root = json_new_object();
            json_put(root, BYTES_LITERAL("prompt"), json_new_text(line));
            status = take(prompts, name, number, root, error);
            json_free(root);
        }
    }
    buf_free(&text);
    return status;
}

enum status prompts_read(struct prompts *prompts, const char *name, struct bytes file, struct error *error)
{
    static const char RECORDED[] = "{\"expires_at\":";
    const char *extension = strrchr(name, '.');
    CHECK(file.length <= PROMPTS_FILE_BYTES_MAX);
    if (file.length > 0 && memcmp(file.data, RECORDED, MIN_OF(file.length, strlen(RECORDED))) == 0) {
        while (file.length > 0 && file.data[file.length - 1] != '\n') {
            file.length--;
        }
    }
    const enum status status = file.length == 0 ? STATUS_OK
                               : extension != NULL && strcmp(extension, ".txt") == 0
                                   ? read_plain(prompts, name, file, error)
                                   : read_json(prompts, name, file, error);
    if (status != STATUS_OK) {
        error_prefix(error, "%s", name);
    }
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
