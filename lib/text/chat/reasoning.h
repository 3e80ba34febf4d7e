/* text/chat/reasoning: a thinking section at an answer's start, apart from what the answer says: a stream cut in two.
 *
 *   START ──blanks, then the opening tag──▶ INSIDE ──closing tag──▶ BEHIND ──anything but a newline──▶ OUTSIDE
 *     └─────────anything else──────────────────────────────────────────────────────────────────────▶ OUTSIDE
 *
 * A prompt that ends with the opening tag starts it INSIDE. The tags, and the newlines around the section (behind the
 * opening tag, on both sides of the closing one), are in neither part; every other byte is in exactly one. A tag counts
 * only at the answer's start: later ones are content, except in Gemma 4.
 * What comes out depends on the bytes alone, not on how they are
 * cut. Pure; holds a few bytes, and the newlines that may turn out to be the section's last. */
#ifndef SHOAL_TEXT_CHAT_REASONING_H
#define SHOAL_TEXT_CHAT_REASONING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"

/* Routers exchange these numbers in stream records: append, never reorder. */
enum reasoning_format {
    REASONING_NONE,
    REASONING_THINK,
    REASONING_MISTRAL,
    REASONING_SEED,
    REASONING_MINIMAX,
    REASONING_GEMMA4,
    REASONING_HARMONY,
    REASONING_MUSE,
    REASONING_INKLING,
    REASONING_FORMAT_COUNT
};

enum { REASONING_MARKS_MAX = 5 };

struct reasoning_syntax {
    const char *name; /* as users give it; at most 16 bytes */
    const char *open, *close;
    const char *marks[REASONING_MARKS_MAX]; /* parts of the markup that a vocabulary may have as control tokens */
    const char *answer; /* what opens the content, in a format of channels (reasoning_channels.h); else NULL */
    const char *sign;   /* by which its chat templates are recognised; NULL: `close` */
    const char *quote;  /* a section may open again, except between two of these; NULL: it may not */
};

const struct reasoning_syntax *reasoning_syntax(enum reasoning_format format);
const char *reasoning_format_name(enum reasoning_format format);
/* The format that a chat template's text speaks of. */
enum reasoning_format reasoning_format_of(struct bytes chat_template);
/* Does a rendered prompt end within a section that the answer goes on with? */
bool reasoning_is_open(enum reasoning_format format, struct bytes prompt);
/* The tags as texts, for who must show control tokens; empty for NONE. */
struct bytes reasoning_open_tag(enum reasoning_format format);
struct bytes reasoning_close_tag(enum reasoning_format format);

enum reasoning_state { REASONING_START, REASONING_INSIDE, REASONING_BEHIND, REASONING_OUTSIDE };

struct reasoning {
    enum reasoning_format format;
    enum reasoning_state state;
    bool begun;                       /* INSIDE: something but newlines came; channels: a header came */
    size_t matched;                   /* of the tag that is looked for */
    size_t matched_end;               /* channels: of the tag that ends one call */
    size_t newlines;                  /* INSIDE: held back, before what is matched */
    struct buf held;                  /* START: blanks; in a format of channels, markup */
    bool in_call, in_string, escaped; /* channels: the body is a call's arguments, and where in them the last byte is */
};

enum { REASONING_BLANKS_MAX = 1024 };

void reasoning_init(struct reasoning *reasoning, enum reasoning_format format, bool open);
void reasoning_free(struct reasoning *reasoning);
/* Appends what became certain to the two parts. */
void reasoning_push(struct reasoning *reasoning, struct bytes text, struct buf *thoughts, struct buf *content);
/* The text is over: what was held back comes out. */
void reasoning_finish(struct reasoning *reasoning, struct buf *thoughts, struct buf *content);

#endif
