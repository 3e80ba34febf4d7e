/* text/chat/toolcall: tool calls in a model's answer, in the forms that models were trained to write, as a stream.
 *
 *   OUTSIDE ──trigger──▶ HEAD ──name and the arguments' brace──▶ ARGUMENTS ──balanced──▶ REST ──object's end──▶ CLOSE
 *      ▲                  │ └──another order of members──▶ WHOLE ──balanced──────────────────────────────────▶ │
 *      └── no call: all of it is content ─────┴──────────────────┘                                              │
 *      └────────────────────────────────────────── the format's end, or the next call ◀─────────────────────────┘
 *
 * These are the states of formats whose calls are JSON objects; toolcall_named.c has those of the others, and
 * toolcall_format.h the table of all. Hermes: <tool_call>{"name", "arguments"}</tool_call>, any number, with text around.
 * Mistral and Granite: a trigger and an array of such objects, or name{…}, or name[ARGS]{…}. Llama 3: {"name",
 * "parameters"} as the answer's first byte or after <|python_tag|>, more after semicolons.
 *
 * In every format a call is reported once its name and the start of its arguments are there, and the arguments follow as
 * JSON while they are written. What only looked like a call is content, to the byte; blanks next to a call belong to it.
 * A trigger in a code block or at the start of inline code is a quotation, unless the block is never closed (FENCED).
 * The result depends on the bytes alone, not on how they are cut (one byte at a time inside). Pure; memory is bounded by
 * TOOLCALL_HELD_MAX, and time is linear. */
#ifndef SHOAL_TEXT_CHAT_TOOLCALL_H
#define SHOAL_TEXT_CHAT_TOOLCALL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "text/chat/markdown.h"
#include "text/chat/toolcall_format.h"
#include "text/chat/toolcall_value.h"

enum {
    TOOLCALL_HELD_MAX =
        1 << 20, /* a call whose members come in another order is held back whole, as is an array in tags */
    TOOLCALL_HEAD_MAX = 1024,  /* from the trigger to the arguments */
    TOOLCALL_BLANKS_MAX = 256, /* before a trigger */
    TOOLCALL_CALLS_MAX = 128   /* further ones are content */
};

/* Where the parts go, in their order. Views live during the call. */
struct toolcall_out {
    void *owner;
    void (*content)(void *owner, struct bytes text);
    void (*begin)(void *owner, size_t index, struct bytes name);
    void (*arguments)(void *owner, size_t index, struct bytes piece); /* joined: a JSON object */
};

struct toolcall_options {
    enum toolcall_format format;
    size_t calls_max; /* done behind so many; 0: no such end */
    /* Without a trigger (Llama's leading brace) only a known tool's call is one: an answer may be JSON for itself.
     * The names must outlive the parser. */
    const struct bytes *names;
    size_t names_count;
    const struct json *types; /* a tool's name → toolcall_types_new of its schema; may be NULL; outlives the parser */
    bool either;              /* the answer is calls or content as a whole: what stands inside of content is none */
    bool forced;              /* the answer can be nothing but calls */
};

enum toolcall_state {
    TOOLCALL_OUTSIDE,
    TOOLCALL_HEAD,
    TOOLCALL_WHOLE,
    TOOLCALL_ARGUMENTS,
    TOOLCALL_REST,
    TOOLCALL_CLOSE,
    TOOLCALL_FENCED,
    TOOLCALL_NAME, /* from here on: toolcall_named.c */
    TOOLCALL_UNOPENED,
    TOOLCALL_MEMBER,
    TOOLCALL_VALUE,
    TOOLCALL_LITERAL,
    TOOLCALL_END,
    TOOLCALL_AFTER
};

/* Where in a JSON text a byte stands. */
struct toolcall_depth {
    size_t depth;
    bool in_string, escaped;
};

struct toolcall {
    struct toolcall_options options;
    const struct toolcall_syntax *syntax;
    struct toolcall_out out;
    enum toolcall_state state;
    struct toolcall_depth at;
    struct buf held;    /* bytes whose meaning is open, in their order */
    struct buf content; /* bytes of the running push that are certain */
    struct buf args;    /* likewise */
    size_t trigger;     /* so many of the held bytes are blanks (OUTSIDE), or blanks and trigger (HEAD, WHOLE) */
    size_t object;      /* WHOLE: where in the held bytes the object begins */
    size_t calls;
    bool bare;                /* the trigger was a mere brace */
    bool in_list;             /* Mistral's array */
    bool by_name;             /* Mistral's name{…}: no object around it */
    bool started;             /* something but blanks came: a leading brace is none any more */
    bool behind_call;         /* nothing but blanks came since a call */
    bool done;                /* calls_max is reached: what comes is ignored */
    struct markdown markdown; /* after the content so far */
    struct markdown ahead;    /* FENCED: after the held bytes */
    bool ignores_code;        /* an unclosed block is being read again */

    /* Of a call that starts with its name. */
    struct buf word;          /* its name or a key, terminated for look-ups */
    const struct json *types; /* of its parameters */
    size_t members;           /* arguments so far */
    unsigned value_types;     /* VALUE: what it may still be; TOOLCALL_STRING alone once its opening quote is out */
    struct json *keys;        /* the declared ones among them; NULL: none */
    size_t judged;            /* VALUE, UNOPENED: so many held bytes are known not to begin the markup that ends it */
    size_t nested;            /* VALUE: keys that it quotes and has not closed */
    bool quotes_markup;       /* VALUE: it has some of the format's own tags */
    bool value_starts;        /* VALUE: none of it has come */
    struct toolcall_literal literal;
};

void toolcall_init(struct toolcall *toolcall, const struct toolcall_options *options, const struct toolcall_out *out);
void toolcall_free(struct toolcall *toolcall);
void toolcall_push(struct toolcall *toolcall, struct bytes text);
/* The text is over: what was held back comes out. is_cut: the model would have gone on; then the beginning of a call is
 * left out. It is one behind the whole trigger, or half of it; what an answer may have for itself, like '<' or '{', is
 * content. */
void toolcall_finish(struct toolcall *toolcall, bool is_cut);
/* Is it among the options' names? */
bool toolcall_is_known(const struct toolcall *toolcall, struct bytes name);

#endif
