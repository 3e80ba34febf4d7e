/* text/chat/toolcall_value: arguments that a model did not write as JSON, turned into JSON.
 *
 * Formats with tags write strings unescaped and unquoted, so only the tool's schema says whether `42` is a number or a
 * string. Others write literals that are close to JSON: Python's, or Gemma's with bare keys. Pure; linear in the input. */
#ifndef SHOAL_TEXT_CHAT_TOOLCALL_VALUE_H
#define SHOAL_TEXT_CHAT_TOOLCALL_VALUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/json/json.h"

/* Bits of a set. Routers exchange them in stream records. */
enum toolcall_type {
    TOOLCALL_STRING = 1,
    TOOLCALL_NUMBER = 2,
    TOOLCALL_BOOLEAN = 4,
    TOOLCALL_NULL = 8,
    TOOLCALL_ARRAY = 16,
    TOOLCALL_MAPPING = 32,
    TOOLCALL_ANY = 63
};

enum { TOOLCALL_WORD_MAX = 512 }; /* bytes of a number, a constant or a bare key */

/* What the parser needs of a tool's schema: an object that maps each parameter to its types, and "" to those of
 * undeclared ones. Follows $ref, allOf, anyOf and oneOf, for a bounded number of steps. The caller frees it. */
struct json *toolcall_types_new(const struct json *schema);
/* The types of one parameter; all of them where `types` is NULL or doesn't say. */
unsigned toolcall_types_get(const struct json *types, const char *key);

/* Appends one byte of a string, escaped for JSON. */
void toolcall_escape(struct buf *out, uint8_t byte);
/* Appends a whole value as JSON of one of the types other than string. False, with nothing appended: it is a string. */
bool toolcall_convert(struct bytes text, unsigned types, struct buf *out);

/* Translates a literal to JSON as it arrives: strings in any quotes, bare words, True, False and None. */
struct toolcall_literal {
    uint8_t word[TOOLCALL_WORD_MAX];
    size_t word_length, depth;
    enum { LITERAL_OUTSIDE, LITERAL_RAW, LITERAL_SINGLE = '\'', LITERAL_DOUBLE = '"' } string;
    bool escaped;
};

/* True: the byte closed the outermost bracket. A literal starts zeroed. */
bool toolcall_literal_push(struct toolcall_literal *literal, uint8_t byte, struct buf *out);
/* The format's own quote came: a string without escapes begins or ends. */
void toolcall_literal_quote(struct toolcall_literal *literal, struct buf *out);
/* Writes the word that is held back. */
void toolcall_literal_flush(struct toolcall_literal *literal, struct buf *out);

#endif
