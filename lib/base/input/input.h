/* input: text and JSON as people's programs save them, decoded in one place.
 *
 * A text's first bytes may mark its encoding: Windows tools put a byte-order mark before UTF-8 and write UTF-16 as
 * "Unicode". What is marked becomes plain UTF-8; JSON needs no mark, since its first characters tell. All else stays as
 * it is, byte for byte: line ends are the text's own. What can't be read for certain is refused with its cause, its
 * line and what to do. Pure but for input_read. */
#ifndef SHOAL_BASE_INPUT_INPUT_H
#define SHOAL_BASE_INPUT_INPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/json/json.h"
#include "base/status.h"

enum input_encoding { INPUT_UTF8, INPUT_UTF16LE, INPUT_UTF16BE, INPUT_UTF32 };

/* Of a text that begins with `head`, of which four bytes are looked at; *mark: the length of its byte-order mark. */
enum input_encoding input_encoding(struct bytes head, bool is_json, size_t *mark);
/* Appends UTF-16 without a mark as UTF-8, up to a character that is cut off; *taken: the bytes before that. INVALID for
 * halves of characters, UNSUPPORTED for UTF-32. */
MUST_CHECK enum status input_append(struct bytes text, enum input_encoding encoding, struct buf *out, size_t *taken,
                                    struct error *error);

/* A whole text, in place. */
MUST_CHECK enum status input_decode(struct buf *text, struct error *error);
/* The text of a file, decoded; *out is empty before. What is not UTF-8 then is refused. */
MUST_CHECK enum status input_read(const char *path, size_t length_max, struct buf *out, struct error *error);
/* json_parse of what a person or a client wrote, decoded or not. */
MUST_CHECK enum status input_json(struct bytes text, struct json **out, struct error *error);
/* INVALID with "line N, column N: …" for the first byte that is not UTF-8. */
MUST_CHECK enum status input_check_utf8(struct bytes text, struct error *error);

#endif
