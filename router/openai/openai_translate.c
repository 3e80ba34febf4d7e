/* openai_translate: see openai_translate.h. */
#include "router/openai/openai_translate.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"

void openai_put(struct json *object, const char *name, struct json *value)
{
    json_put(object, bytes_of_text(name), value);
}

bool openai_pass_over(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                      struct openai_error *error)
{
    (void)request;
    (void)name;
    (void)value;
    (void)chat;
    (void)error;
    return true;
}

static const struct openai_translated *find_field(const struct openai_translation *translation, struct bytes name)
{
    for (size_t i = 0; i < translation->fields_count; i++) {
        if (bytes_equal(name, bytes_of_text(translation->fields[i].name))) {
            return &translation->fields[i];
        }
    }
    return NULL;
}

static bool is_chats_only(const struct openai_translation *translation, struct bytes name)
{
    for (size_t i = 0; i < translation->chats_only_count; i++) {
        if (bytes_equal(name, bytes_of_text(translation->chats_only[i]))) {
            return true;
        }
    }
    return false;
}

bool openai_translate(const struct openai_translation *translation, struct openai_request *request, struct json *chat,
                      struct openai_error *error)
{
    void *at = NULL;
    struct bytes name;
    const struct json *value;
    while (json_next(request->original, &at, &name, &value)) {
        if (json_kind(value) == JSON_NULL) {
            continue;
        }
        const struct openai_translated *field = find_field(translation, name);
        if (field != NULL && !field->write(request, field->name, value, chat, error)) {
            return false;
        }
        if (field == NULL && is_chats_only(translation, name)) {
            char param[OPENAI_PARAM_MAX];
            (void)snprintf(param, sizeof(param), "%.*s", (int)name.length, name.data);
            return openai_fail(error, 400, "unknown_parameter", param,
                               "Unknown parameter: '%s'. It belongs to /v1/chat/completions.", param);
        }
        if (field == NULL) {
            json_put(chat, name, json_share(value));
        }
    }
    return true;
}

void openai_translate_back(const struct openai_translation *translation, char *text, size_t text_size)
{
    for (size_t i = 0; i < translation->names_count; i++) {
        const char *const *pair = translation->names[i];
        const size_t old = strlen(pair[0]), new = strlen(pair[1]);
        CHECK(new <= old); /* it can only get shorter */
        for (char *at = text; (at = strstr(at, pair[0])) != NULL; at += new) {
            memcpy(at, pair[1], new);
            memmove(at + new, at + old, strnlen(at + old, text_size) + 1);
        }
    }
}

void openai_translate_error(const struct openai_translation *translation, struct openai_error *error)
{
    if (error->code != NULL && strcmp(error->code, "unknown_parameter") == 0) {
        return; /* it names what the client wrote */
    }
    openai_translate_back(translation, error->param, sizeof(error->param));
    openai_translate_back(translation, error->message, sizeof(error->message));
}

struct json *openai_leave_out(struct openai_ignored *ignored, const char *at, const struct json *type)
{
    openai_ignore(ignored, at, json_string(type));
    return openai_note(type);
}

/* Whoever offers one of these wants an answer from its files, pages or programs. Coding agents offer others unasked, such as
 * web_search and image_generation, and work without them. */
bool openai_leave_out_tool(struct openai_ignored *ignored, const char *at, const struct json *type,
                           struct openai_error *error)
{
    static const char *const needed[] = {"file_search",      "web_fetch",      "mcp",
                                         "code_interpreter", "code_execution", "shell",
                                         "computer",         "browser",        "video_"};
    for (size_t i = 0; i < COUNT_OF(needed); i++) {
        if (bytes_starts_with(json_string(type), bytes_of_text(needed[i]))) {
            return openai_fail(error, 400, "unsupported_parameter", at,
                               "Unsupported parameter: '%s' is of the type '%.64s', which only its vendor can serve. "
                               "Remove it, or offer a "
                               "function that you run yourself.",
                               at, json_text(type));
        }
    }
    openai_ignore(ignored, at, json_string(type));
    return true;
}

struct json *openai_note(const struct json *type)
{
    struct buf note;
    buf_init(&note, JSON_LENGTH_MAX);
    buf_printf(&note, "[%s omitted: you can only read text]", json_text(type));
    struct json *made = json_new_text(buf_bytes(&note));
    buf_free(&note);
    return made;
}

void openai_write_thought(struct buf *out, struct bytes text)
{
    char *hex = mem_new_array(char, 2 * text.length + 1);
    crypto_hex(hex, text.data, text.length);
    json_write_text(out, hex);
    mem_free(hex);
}

struct json *openai_read_thought(const struct json *secret)
{
    const struct bytes hex = json_string(secret);
    if (hex.length == 0 || hex.length % 2 != 0) {
        return NULL;
    }
    const size_t length = hex.length / 2;
    uint8_t *text = mem_new_array(uint8_t, length);
    struct json *made = NULL, *checked = NULL;
    struct buf quoted;
    struct error why;
    buf_init(&quoted, JSON_LENGTH_MAX);
    if (crypto_unhex(text, length, json_text(secret)) == STATUS_OK) {
        json_write_string(&quoted, bytes_of(text, length)); /* whatever was sent is valid UTF-8 from here on */
        made = json_parse(buf_bytes(&quoted), &checked, &why) == STATUS_OK ? checked : NULL;
    }
    buf_free(&quoted);
    mem_free(text);
    return made;
}
