/* text/chat/toolcall_format: the formats in which models write tool calls, as one table.
 *
 * The parser (toolcall.h), the grammar of forced calls (toolcall_grammar.h) and the choice of a model's format
 * (toolcall_detect.h) all read the same row. To add a format, append a constant and a row. The calls of an answer are
 *
 *   trigger first NAME named ARGUMENTS end   { next NAME named ARGUMENTS end }   close
 *
 * and arguments in tags are any number of
 *
 *   key KEY text_value VALUE value_end
 *
 * In a row's texts `~` is an optional space, `^` an optional line break and `#` a number. The parser accepts any white
 * space, or none, wherever a text has some and between two texts; the grammar allows only what is written. */
#ifndef SHOAL_TEXT_CHAT_TOOLCALL_FORMAT_H
#define SHOAL_TEXT_CHAT_TOOLCALL_FORMAT_H

#include <stdbool.h>

#include "base/bytes.h"

/* Routers exchange these numbers in stream records: append, never reorder. */
enum toolcall_format {
    TOOLCALL_NONE,
    TOOLCALL_HERMES,
    TOOLCALL_MISTRAL,
    TOOLCALL_LLAMA3,
    TOOLCALL_GRANITE,
    TOOLCALL_QWEN_XML,
    TOOLCALL_SEED,
    TOOLCALL_GLM,
    TOOLCALL_MINIMAX,
    TOOLCALL_DEEPSEEK_R1,
    TOOLCALL_DEEPSEEK_V31,
    TOOLCALL_DEEPSEEK_V32,
    TOOLCALL_DEEPSEEK_V4,
    TOOLCALL_KIMI,
    TOOLCALL_GEMMA4,
    TOOLCALL_HARMONY,
    TOOLCALL_DEEPSEEK_V41,
    TOOLCALL_MUSE,
    TOOLCALL_INKLING,
    TOOLCALL_FORMAT_COUNT
};

enum toolcall_style {
    TOOLCALL_OBJECT, /* a call is one JSON object that holds its name and its arguments, in any order */
    TOOLCALL_JSON,   /* the name, then the arguments as a JSON object */
    TOOLCALL_QUOTED, /* likewise, with bare keys and with strings unescaped between two `quote`s */
    TOOLCALL_TAGS    /* the name, then each argument in tags: strings unescaped, other values as JSON */
};

enum { TOOLCALL_MARKS_MAX = 7 };

struct toolcall_syntax {
    const char *name; /* as users give it; at most 16 bytes */
    enum toolcall_style style;
    const char *trigger; /* opens the calls; its first byte occurs nowhere else in it */
    /* `first` is NULL where engines know the format's grammar by its name, as those of every release do. `next` is NULL
     * where an answer has one call at most. */
    const char *first, *named, *end, *next, *close;
    const char *key, *text_value, *value_end; /* TAGS */
    const char *json_value; /* TAGS: replaces text_value before what is not a string. NULL: the tool's schema decides */
    const char *quote;      /* QUOTED */
    const char *marks[TOOLCALL_MARKS_MAX]; /* parts of these texts that a vocabulary may have as control tokens */
    const char *trigger_end; /* the end of the trigger, where models vary what precedes it; NULL: they don't */
    bool unlisted;           /* its templates write calls, but never list the tools (tools_text.h does) */
    bool lists;              /* OBJECT: the trigger may be followed by an array of calls, or by name{…} */
    bool bare;               /* OBJECT: calls need no trigger at the answer's start, and semicolons separate them */
    bool short_ids;          /* the template demands call ids of nine letters and digits */
    bool named_ids;          /* the template writes a call's id where the model expects "functions.NAME:NUMBER" */
    const char *thoughts;    /* the member of a message in which the template expects reasoning_content; NULL: that */
    const char *address, *addressed; /* around the tool's name in the header of a call's message; NULL: it has none */

    /* Slips that models make. The parser accepts them, and the grammar does not. */
    bool drops_trigger;      /* TAGS: calls may begin with `first`, which has the trigger's first byte */
    bool drops_value_end;    /* TAGS: a line that begins with the next key, or with `end`, may end a value */
    const char *loose_first; /* in place of `first` */
    const char *loose_value; /* in place of text_value; the tool's schema then decides the type */
};

const struct toolcall_syntax *toolcall_syntax(enum toolcall_format format);
const char *toolcall_format_name(enum toolcall_format format);
/* The text after which the model has certainly begun a call; empty for NONE. */
struct bytes toolcall_trigger(enum toolcall_format format);

#endif
