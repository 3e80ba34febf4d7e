/* text/chat/message: reading and remaking the messages of a chat, in the form that templates see.
 *
 * A message is {"role", "content", …}; its content is a string, a list of text parts, or null. What is made here shares
 * the old values, and is the caller's to free. Pure. */
#ifndef SHOAL_TEXT_CHAT_MESSAGE_H
#define SHOAL_TEXT_CHAT_MESSAGE_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/json/json.h"

bool message_is(const struct json *message, const char *role);
const struct json *message_calls(const struct json *message); /* NULL: it has none */
bool message_has_text(const struct json *message);
/* Appends the content, with a newline between its parts. */
void message_write_text(struct buf *out, const struct json *message);

struct json *message_new(const char *role, struct bytes text);
/* A shallow copy of any object, without the member `except` (NULL: with all). */
struct json *message_copy(const struct json *object, const char *except);
/* Sets a member of any object, and takes the value. */
void message_put(struct json *object, const char *name, struct json *value);
void message_put_text(struct json *object, const char *name, struct bytes text);

#endif
