/* router/openai/answer/openai_parts: an answer's text as the parts that clients get: reasoning, content, tool calls, in their order.
 *
 * text → text/chat/reasoning → text/chat/toolcall → parts. A streamed answer takes the parts out as they come; a whole
 * one keeps them to its end, so equal kinds in a row are one part. Pure; bounded by the text that goes in.
 *
 * A model that must call tools may not find an end, and say the same again and again. So such an answer is done with the
 * first call that repeats an earlier one, and that one isn't told: a call is held back until it differs from all before.
 *
 * Models sometimes call a tool without closing their thinking first. So thoughts that read as calls are held back: they
 * are calls if the answer ends with them, and thoughts as soon as anything else follows. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_PARTS_H
#define SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_PARTS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "text/chat/reasoning.h"
#include "text/chat/toolcall.h"

enum part_kind {
    PART_CONTENT,
    PART_REASONING,
    PART_CALL,     /* a call begins; its bytes are the function's name */
    PART_ARGUMENTS /* more of the call's arguments */
};

struct part {
    enum part_kind kind;
    size_t call; /* index, of CALL and ARGUMENTS */
    size_t begin, length;
};

/* Of an answer that must have some: what they say. */
struct parts_calls {
    struct buf text; /* each one's name and arguments, with a zero byte behind them */
    size_t last;     /* where the newest begins, and */
    size_t like;     /* an earlier one that begins as it does; `last`: there is none */
    size_t name_length;
    bool is_told; /* the newest */
    bool repeats; /* it says what an earlier one said */
};

/* Thoughts that may be the answer's calls. */
struct parts_unclosed {
    struct toolcall parser; /* reads all thoughts, only to tell */
    struct buf text;
    bool has_content; /* the parser found some in the last byte */
    bool has_unknown; /* a call in `text` is of no tool of the request */
};

struct parts {
    struct reasoning reasoning;
    struct toolcall toolcall;
    struct buf data;              /* what the parts point into */
    struct buf thoughts, content; /* of one push, between the machines */
    struct parts_calls calls;
    struct parts_unclosed unclosed;
    struct part *list;
    size_t count, capacity;
};

struct parts_options {
    enum reasoning_format reasoning;
    bool reasoning_open; /* the prompt opened the section */
    struct toolcall_options toolcall;
};

void parts_init(struct parts *parts, const struct parts_options *options);
void parts_free(struct parts *parts); /* of zeroed memory, too */
void parts_push(struct parts *parts, struct bytes text);
void parts_put(struct parts *parts, enum part_kind kind, size_t call, struct bytes bytes); /* a server has parsed it */
/* The text is over: what was held back comes out, but where it is_cut no call that has only begun. */
void parts_finish(struct parts *parts, bool is_cut);
void parts_clear(struct parts *parts); /* the parts so far were taken */
/* The parts so far join a whole that is kept besides; parts_init makes one of no format. */
void parts_add_to(const struct parts *parts, struct parts *whole);
struct bytes parts_bytes(const struct parts *parts, const struct part *part);
/* Nothing more counts: one call was wanted and is complete, or calls repeat themselves. */
bool parts_done(const struct parts *parts);
size_t parts_calls(const struct parts *parts);
bool parts_reasoning(const struct parts *parts); /* what comes next is, as far as known, reasoning */
bool parts_awaits_text(
    const struct parts *parts); /* likewise, or what closes the section: no word behind it has come */

#endif
