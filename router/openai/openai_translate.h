/* router/openai/openai_translate: the body of an API that asks for a chat in other words, as that of a chat.
 *
 * Such an API is a table of its own fields, each with a function that writes what it means into the chat's body. What
 * has the same name for both goes on as it is, and so does what nobody knows: the chat's reader names it. Its errors and
 * ignored members are put back into the client's words. Values are shared with the client's body. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_TRANSLATE_H
#define SHOAL_ROUTER_OPENAI_OPENAI_TRANSLATE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/json/json.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"

/* Reads one field that is present and not null, and writes what it means into the chat's body. */
typedef bool openai_field_write(struct openai_request *request, const char *name, const struct json *value,
                                struct json *chat, struct openai_error *error);

struct openai_translation {
    const struct openai_translated {
        const char *name;
        openai_field_write *write;
    } * fields; /* [fields_count] */
    size_t fields_count;
    const char *const *chats_only; /* [chats_only_count]: a chat's names that this API doesn't have */
    size_t chats_only_count;
    const char *const (*names)[2]; /* [names_count]: what a chat calls a field, and this API; the longest first */
    size_t names_count;
};

/* Writes the members of request->original into `chat`. */
bool openai_translate(const struct openai_translation *translation, struct openai_request *request, struct json *chat,
                      struct openai_error *error);
/* Names of a chat's fields in a text for the client become those that it wrote. */
void openai_translate_back(const struct openai_translation *translation, char *text, size_t text_size);
void openai_translate_error(const struct openai_translation *translation, struct openai_error *error);

/* For fields that are read elsewhere, or change nothing. */
openai_field_write openai_pass_over;
void openai_put(struct json *object, const char *name, struct json *value);

/* For a part that no model here can read, such as a file in a tool's result: names it among the ignored, and returns
 * the note that stands in its place. */
struct json *openai_leave_out(struct openai_ignored *ignored, const char *at, const struct json *type);
struct json *openai_note(const struct json *type); /* the note alone */
/* For a tool that only its vendor runs: names it among the ignored, or refuses it if the answer would be wrong without it. */
bool openai_leave_out_tool(struct openai_ignored *ignored, const char *at, const struct json *type,
                           struct openai_error *error);

/* A sealed thought: its own text, in hex. It is no secret to its client, who has it beside in clear;
 * clients that keep nothing else bring it back. */
void openai_write_thought(struct buf *out, struct bytes text);
/* The text again; NULL: it is another vendor's. */
struct json *openai_read_thought(const struct json *secret);

#endif
