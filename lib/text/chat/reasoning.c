/* reasoning: see reasoning.h. One byte at a time, so that cuts can't matter. */
#include "text/chat/reasoning.h"

#include <string.h>

#include "base/check.h"
#include "text/chat/reasoning_channels.h"

static const struct reasoning_syntax formats[REASONING_FORMAT_COUNT] = {
    [REASONING_NONE] = {"none", "", "", .marks = {NULL}},
    [REASONING_THINK] = {"think", "<think>", "</think>", .marks = {"<think>", "</think>"}},
    [REASONING_MISTRAL] = {"mistral", "[THINK]", "[/THINK]", .marks = {"[THINK]", "[/THINK]"}},
    [REASONING_SEED] = {"seed", "<seed:think>", "</seed:think>", .marks = {"<seed:think>", "</seed:think>"}},
    [REASONING_MINIMAX] = {"minimax", "<mm:think>", "</mm:think>", .marks = {"<mm:think>", "</mm:think>"}},
    [REASONING_GEMMA4] = {"gemma4", "<|channel>thought", "<channel|>", .marks = {"<|channel>", "<channel|>"},
                          .quote = "<|\"|>"},
    [REASONING_HARMONY] = {"harmony", "<|channel|>analysis<|message|>", "<|end|><|start|>assistant",
                           .marks = {"<|start|>", "<|channel|>", "<|constrain|>", "<|message|>", "<|end|>"},
                           .answer = "<|channel|>final<|message|>", .sign = "<|channel|>final<|message|>"},
    [REASONING_MUSE] = {"muse", " to=self<|message|>", "<|eom|><|start|>assistant",
                        .marks = {"<|start|>", "<|message|>", "<|eom|>"}, .answer = " to=user<|message|>",
                        .sign = "to=self<|message|>"},
    [REASONING_INKLING] = {"inkling", "<|content_thinking|>", "<|end_message|><|message_model|>",
                           .marks = {"<|message_model|>", "<|content_thinking|>", "<|content_text|>",
                                     "<|content_invoke_tool_json|>", "<|end_message|>"},
                           .answer = "<|content_text|>", .sign = "<|content_thinking|>"},
};

const struct reasoning_syntax *reasoning_syntax(enum reasoning_format format)
{
    CHECK(format < REASONING_FORMAT_COUNT);
    return &formats[format];
}

const char *reasoning_format_name(enum reasoning_format format)
{
    return reasoning_syntax(format)->name;
}

struct bytes reasoning_open_tag(enum reasoning_format format)
{
    return bytes_of_text(formats[format].open);
}

struct bytes reasoning_close_tag(enum reasoning_format format)
{
    return bytes_of_text(formats[format].close);
}

enum reasoning_format reasoning_format_of(struct bytes chat_template)
{
    /* Templates with tags of their own often mention </think> as well, to clean up a client's history. */
    static const enum reasoning_format order[] = {REASONING_HARMONY, REASONING_MUSE,    REASONING_INKLING,
                                                  REASONING_GEMMA4,  REASONING_MINIMAX, REASONING_SEED,
                                                  REASONING_THINK,   REASONING_MISTRAL};
    _Static_assert(COUNT_OF(order) == REASONING_FORMAT_COUNT - 1, "every format has its place");
    for (size_t i = 0; i < COUNT_OF(order) && chat_template.length > 0; i++) {
        const struct reasoning_syntax *syntax = &formats[order[i]];
        const char *sign = syntax->sign != NULL ? syntax->sign : syntax->close;
        if (memmem(chat_template.data, chat_template.length, sign, strlen(sign)) != NULL)
            return order[i];
    }
    return REASONING_NONE;
}

bool reasoning_is_open(enum reasoning_format format, struct bytes prompt)
{
    struct bytes open = reasoning_open_tag(format);
    prompt = bytes_trim_end(prompt, BYTES_BLANKS);
    return format != REASONING_NONE && prompt.length >= open.length &&
           memcmp(prompt.data + prompt.length - open.length, open.data, open.length) == 0;
}

void reasoning_init(struct reasoning *reasoning, enum reasoning_format format, bool open)
{
    *reasoning = (struct reasoning){.format = format};
    reasoning->state = format == REASONING_NONE ? REASONING_OUTSIDE : open ? REASONING_INSIDE : REASONING_START;
    buf_init(&reasoning->held, REASONING_BLANKS_MAX);
}

void reasoning_free(struct reasoning *reasoning)
{
    buf_free(&reasoning->held);
}

/* Where a section may open again, holds the start of its tag or of a quote. */
static void outside(struct reasoning *reasoning, struct bytes text, struct buf *content)
{
    const char *quote = formats[reasoning->format].quote;
    buf_append_bytes(quote != NULL ? &reasoning->held : content, text);
    while (quote != NULL && reasoning->held.length > 0) {
        const struct bytes held = buf_bytes(&reasoning->held),
                           open = reasoning->in_string ? (struct bytes){0} : reasoning_open_tag(reasoning->format);
        if (bytes_equal(held, open)) {
            buf_clear(&reasoning->held);
            *reasoning = (struct reasoning){reasoning->format, REASONING_INSIDE, .held = reasoning->held};
            return;
        }
        if (bytes_is(held, quote))
            reasoning->in_string = !reasoning->in_string;
        else if (bytes_starts_with(open, held) || bytes_starts_with(bytes_of_text(quote), held))
            return;
        buf_append_u8(content, held.data[0]);
        buf_consume(&reasoning->held, 1);
    }
}

/* No tag has a proper prefix that is also its suffix's start beyond its first byte, so a mismatch restarts at the byte
 * that broke the match. */
static void start(struct reasoning *reasoning, uint8_t byte, struct buf *content)
{
    struct bytes open = reasoning_open_tag(reasoning->format);
    if (byte == open.data[reasoning->matched]) {
        if (++reasoning->matched == open.length) {
            buf_clear(&reasoning->held);
            reasoning->matched = 0;
            reasoning->state = REASONING_INSIDE;
        }
        return;
    }
    if (reasoning->matched == 0 && bytes_is_blank(byte) && reasoning->held.length < REASONING_BLANKS_MAX) {
        buf_append_u8(&reasoning->held, byte);
        return;
    }
    buf_append_bytes(content, buf_bytes(&reasoning->held));
    buf_append(content, open.data, reasoning->matched);
    buf_clear(&reasoning->held);
    reasoning->state = REASONING_OUTSIDE;
    outside(reasoning, bytes_of(&byte, 1), content);
}

static void release_newlines(struct reasoning *reasoning, struct buf *thoughts)
{
    for (; reasoning->newlines > 0; reasoning->newlines--)
        buf_append_u8(thoughts, '\n');
    reasoning->begun = true;
}

static void inside(struct reasoning *reasoning, uint8_t byte, struct buf *thoughts)
{
    struct bytes close = reasoning_close_tag(reasoning->format);
    if (byte == close.data[reasoning->matched]) {
        if (++reasoning->matched == close.length)
            reasoning->state = REASONING_BEHIND;
        return;
    }
    if (reasoning->matched > 0) {
        release_newlines(reasoning, thoughts);
        buf_append(thoughts, close.data, reasoning->matched);
        reasoning->matched = 0;
        inside(reasoning, byte, thoughts); /* once: nothing is matched now */
        return;
    }
    if (byte == '\n') {
        reasoning->newlines += reasoning->begun; /* the first ones are the tag's */
        return;
    }
    release_newlines(reasoning, thoughts);
    buf_append_u8(thoughts, byte);
}

void reasoning_push(struct reasoning *reasoning, struct bytes text, struct buf *thoughts, struct buf *content)
{
    for (size_t i = 0; i < text.length; i++) {
        if (formats[reasoning->format].answer != NULL) {
            reasoning_channels_push(reasoning, text.data[i], thoughts, content);
            continue;
        }
        switch (reasoning->state) {
        case REASONING_START:
            start(reasoning, text.data[i], content);
            break;
        case REASONING_INSIDE:
            inside(reasoning, text.data[i], thoughts);
            break;
        case REASONING_BEHIND:
            if (text.data[i] == '\n')
                break;
            reasoning->state = REASONING_OUTSIDE;
            /* fall through */
        case REASONING_OUTSIDE:
            if (formats[reasoning->format].quote != NULL) {
                outside(reasoning, bytes_of(text.data + i, 1), content);
                break;
            }
            buf_append(content, text.data + i, text.length - i);
            return;
        }
    }
}

void reasoning_finish(struct reasoning *reasoning, struct buf *thoughts, struct buf *content)
{
    if (formats[reasoning->format].answer != NULL) {
        reasoning_channels_finish(reasoning, thoughts, content);
    } else if (reasoning->state == REASONING_START) {
        buf_append_bytes(content, buf_bytes(&reasoning->held));
        buf_append(content, reasoning_open_tag(reasoning->format).data, reasoning->matched);
    } else if (reasoning->state == REASONING_INSIDE) {
        release_newlines(reasoning, thoughts);
        buf_append(thoughts, reasoning_close_tag(reasoning->format).data, reasoning->matched);
    } else {
        buf_append_bytes(content, buf_bytes(&reasoning->held));
    }
    buf_clear(&reasoning->held);
    reasoning->state = REASONING_OUTSIDE;
}
