/* reasoning_channels: see reasoning_channels.h. */
#include "text/chat/reasoning_channels.h"

#include <string.h>

#include "base/check.h"
#include "text/chat/toolcall_format.h"
#include "text/chat/toolcall_head.h"

enum { HEADER_MAX = 320, PIECES_MAX = 15, PIECE_NONE = -1, PIECE_OPEN = -2 };

/* clang-format off */
static const struct channels {
    enum toolcall_format calls;
    const char *pieces[PIECES_MAX]; /* what a header is made of; the first one addresses a tool */
    int body_ends, starts;          /* pieces [1, body_ends) end a body, and [0, starts) can start a header */
    const char *header_ends[3];
    const char *thinks;             /* in a header of thoughts */
    const char *others[3];          /* recipients that are not tools */
    bool leads_with_name;           /* a call's header starts with the tool's name */
} formats[REASONING_FORMAT_COUNT] = {
    [REASONING_HARMONY] = {TOOLCALL_HARMONY,
        {"to=functions.", "<|start|>", "<|channel|>", "<|end|>", "<|call|>", "<|return|>", "<|constrain|>", "<|message|>",
         "assistant", "analysis", "commentary", "final", "json", " ", "\n"},
        .body_ends = 6, .starts = 8, .header_ends = {"<|message|>"}, .thinks = "analysis"},
    [REASONING_MUSE] = {TOOLCALL_MUSE,
        {"to=", "<|start|>", "<|eom|>", "<|eot|>", "<|message|>", "assistant", " ", "\n"},
        .body_ends = 4, .starts = 5, .header_ends = {"<|message|>"}, .thinks = "to=self",
        .others = {"self", "user", "commentary"}},
    [REASONING_INKLING] = {TOOLCALL_INKLING,
        {"<|content_invoke_tool_json|>", "<|message_model|>", "<|end_message|>", "<|content_model_end_sampling|>",
         "<|content_thinking|>", "<|content_text|>"},
        .body_ends = 4, .starts = 6, .thinks = "<|content_thinking|>", .leads_with_name = true,
        .header_ends = {"<|content_invoke_tool_json|>", "<|content_thinking|>", "<|content_text|>"}},
};
/* clang-format on */

/* The piece in [first, end) that the text starts with. PIECE_OPEN: the text is the start of one. */
static int piece_at(const struct reasoning *reasoning, struct bytes text, int first, int end)
{
    const char *const *pieces = formats[reasoning->format].pieces;
    for (int i = first; i < end && pieces[i] != NULL; i++) {
        if (bytes_starts_with(text, bytes_of_text(pieces[i])))
            return i;
        if (bytes_starts_with(bytes_of_text(pieces[i]), text))
            return PIECE_OPEN;
    }
    return PIECE_NONE;
}

static struct bytes after(struct bytes text, size_t count)
{
    return count > 0 ? bytes_of(text.data + count, text.length - count) : text;
}

static struct bytes after_blanks(struct bytes text)
{
    while (text.length > 0 && (text.data[0] == ' ' || text.data[0] == '\n'))
        text = after(text, 1);
    return text;
}

static struct bytes name_at(struct bytes text)
{
    size_t length = 0;
    while (length < text.length && toolcall_is_name_byte(text.data[length]))
        length++;
    return bytes_of(text.data, length);
}

static void begin_body(struct reasoning *reasoning, enum reasoning_state state)
{
    buf_clear(&reasoning->held);
    reasoning->state = state;
    reasoning->in_call = reasoning->in_string = reasoning->escaped = false;
}

/* The header came to no end. What is left of it after its known pieces is content. */
static void drop_header(struct reasoning *reasoning, struct buf *content)
{
    struct bytes rest = buf_bytes(&reasoning->held);
    int piece = piece_at(reasoning, after_blanks(rest), 0, formats[reasoning->format].starts);
    const bool is_header = piece >= 0 || (piece == PIECE_OPEN && reasoning->begun);
    while (is_header && (piece = piece_at(reasoning, rest, 0, PIECES_MAX)) >= 0) {
        rest = after(rest, strlen(formats[reasoning->format].pieces[piece]));
        rest = after(rest, piece == 0 ? name_at(rest).length : 0);
    }
    if (!is_header || piece == PIECE_NONE)
        buf_append_bytes(content, rest);
    begin_body(reasoning, REASONING_OUTSIDE);
}

static void end_header(struct reasoning *reasoning, struct buf *content)
{
    const struct bytes header = buf_bytes(&reasoning->held);
    const struct channels *format = &formats[reasoning->format];
    const struct toolcall_syntax *call = toolcall_syntax(format->calls);
    const size_t length = strlen(format->pieces[0]);
    const uint8_t *recipient = memmem(header.data, header.length, format->pieces[0], length);
    bool is_call = recipient != NULL;
    const struct bytes name =
        name_at(after(header, is_call ? (size_t)(recipient - header.data) + length : header.length));
    for (size_t i = 0; i < COUNT_OF(format->others) && format->others[i] != NULL; i++)
        is_call = is_call && !bytes_is(name, format->others[i]);
    if (is_call && call->style == TOOLCALL_JSON) /* its trigger is a part of the header */
        buf_append_text(content, call->trigger);
    if (is_call && call->address == NULL) { /* and so is its only name */
        buf_append_bytes(content, name);
        buf_append_text(content, call->named);
    }
    begin_body(reasoning, !is_call && bytes_contains(header, format->thinks) ? REASONING_INSIDE : REASONING_OUTSIDE);
    reasoning->in_call = is_call;
    reasoning->matched = reasoning->matched_end = 0;
    reasoning->begun = true;
}

static void read_header(struct reasoning *reasoning, struct buf *content)
{
    const struct bytes header = buf_bytes(&reasoning->held);
    const struct channels *format = &formats[reasoning->format];
    const struct bytes start = after_blanks(after(header, format->leads_with_name ? name_at(header).length : 0));
    bool ends = false;
    for (size_t i = 0; i < COUNT_OF(format->header_ends) && format->header_ends[i] != NULL; i++)
        ends = ends || bytes_ends_with(header, bytes_of_text(format->header_ends[i]));
    if (header.length >= HEADER_MAX || piece_at(reasoning, start, 0, format->starts) == PIECE_NONE)
        drop_header(reasoning, content);
    else if (ends)
        end_header(reasoning, content);
}

/* Takes one more byte. True: only blanks and the held bytes have come since the tag. */
static bool follows_tag(const struct reasoning *reasoning, const char *tag, size_t *matched, uint8_t byte)
{
    if (tag[*matched] != '\0' || (reasoning->held.length == 1 && byte != '<' && !bytes_is_blank(byte)))
        *matched = byte != 0 && byte == (uint8_t)tag[*matched] ? *matched + 1 : byte == '<';
    return tag[*matched] == '\0';
}

/* Holds the start of a piece that would end the body. In a string of a call's arguments none does. */
static void read_body(struct reasoning *reasoning, uint8_t byte, struct buf *out)
{
    struct buf *held = &reasoning->held;
    const struct toolcall_syntax *call = toolcall_syntax(formats[reasoning->format].calls);
    if (reasoning->in_call && call->style == TOOLCALL_TAGS) { /* all but what follows these two counts as a string */
        const bool is_ended = follows_tag(reasoning, call->end, &reasoning->matched_end, byte);
        reasoning->in_string =
            !follows_tag(reasoning, call->close + strspn(call->close, "\n"), &reasoning->matched, byte) && !is_ended;
    } else if (reasoning->in_call) {
        reasoning->in_string ^= byte == '"' && !reasoning->escaped;
        reasoning->escaped = reasoning->in_string && !reasoning->escaped && byte == '\\';
    }
    const bool may_end = held->data[0] == '<' && !reasoning->in_string;
    const int piece =
        may_end ? piece_at(reasoning, buf_bytes(held), 1, formats[reasoning->format].body_ends) : PIECE_NONE;
    if (piece >= 0) {
        reasoning->state = reasoning->state == REASONING_INSIDE ? REASONING_BEHIND : REASONING_START;
        reasoning->begun = true;
    } else if (piece == PIECE_NONE) {
        const size_t count = held->length - (may_end && byte == '<');
        buf_append(out, held->data, count);
        buf_consume(held, count);
    }
}

static bool reads_header(const struct reasoning *reasoning)
{
    return reasoning->state == REASONING_START || reasoning->state == REASONING_BEHIND;
}

void reasoning_channels_push(struct reasoning *reasoning, uint8_t byte, struct buf *thoughts, struct buf *content)
{
    buf_append_u8(&reasoning->held, byte);
    if (reads_header(reasoning))
        read_header(reasoning, content);
    else
        read_body(reasoning, byte, reasoning->state == REASONING_INSIDE ? thoughts : content);
}

void reasoning_channels_finish(struct reasoning *reasoning, struct buf *thoughts, struct buf *content)
{
    if (reads_header(reasoning))
        drop_header(reasoning, content);
    buf_append_bytes(reasoning->state == REASONING_INSIDE ? thoughts : content, buf_bytes(&reasoning->held));
    buf_clear(&reasoning->held);
}
