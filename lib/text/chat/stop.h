/* text/chat/stop: stop strings over a text stream.
 *
 * stop_push takes new text and appends to `out` what can no longer be part of a stop string; text that may still grow
 * into one is held back (Aho-Corasick over the bytes; the earliest ending match wins, then the longest). Once a stop
 * string is complete, `hit` is set, the text up to it is out, and everything further is dropped. */
#ifndef SHOAL_TEXT_CHAT_STOP_H
#define SHOAL_TEXT_CHAT_STOP_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"
#include "text/chat/reasoning.h"

enum { STOP_STRINGS_MAX = 128, STOP_BYTES_MAX = 256 };

struct stop;

/* STATUS_INVALID: an empty string; STATUS_LIMIT: too many or too long. count 0 is fine: everything passes. */
MUST_CHECK enum status stop_new(const struct bytes *strings, size_t count, struct stop **out, struct error *error);
/* For another text with the same stop strings. It borrows the automaton, and can be used while `other` lives. */
struct stop *stop_share(const struct stop *other);
void stop_free(struct stop *stop);
void stop_push(struct stop *stop, struct bytes text, struct buf *out);
/* Before any text: in a thinking section, only strings that contain its closing tag count. */
void stop_skip_thoughts(struct stop *stop, enum reasoning_format format, bool is_open);
/* False: the text that is held back has closed the section. */
bool stop_is_in_thoughts(const struct stop *stop);
/* In place of stop_push, for the start of a text in which no stop string counts. */
void stop_pass(struct stop *stop, struct bytes text, struct buf *out);
void stop_finish(struct stop *stop, struct buf *out); /* the stream ended: what was held back comes out */
bool stop_hit(const struct stop *stop);
/* The stop string that did; empty: none. It lives as long as the stop. */
struct bytes stop_matched(const struct stop *stop);

#endif
