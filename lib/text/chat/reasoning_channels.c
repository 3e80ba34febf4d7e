/* reasoning_channels: see reasoning_channels.h. */
#include "text/chat/reasoning_channels.h"

#include <string.h>

#include "base/check.h"
#include "text/chat/toolcall_format.h"
#include "text/chat/toolcall_head.h"

enum { HEADER_MAX = 320 };

#define RECIPIENT "to=functions."
#define BODY      "<|message|>"

/* What a header is made of. The first ones can start it, and of those all but the first end a body. */
static const char *const pieces[] = {RECIPIENT,    "<|start|>",     "<|channel|>", "<|end|>",   "<|call|>",
                                     "<|return|>", "<|constrain|>", BODY,          "assistant", "analysis",
                                     "commentary", "final",         "json",        " ",         "\n"};
enum { STARTS = 8, BODY_ENDS = 6, PIECE_NONE = -1, PIECE_OPEN = -2 };

/* The piece in [first, end) that the text starts with. PIECE_OPEN: the text is the start of one. */
static int piece_at(struct bytes text, int first, int end)
{
    for (int i = first; i < end; i++) {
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
    int piece = piece_at(after_blanks(rest), 0, STARTS);
    const bool is_header = piece >= 0 || (piece == PIECE_OPEN && reasoning->begun);
    while (is_header && (piece = piece_at(rest, 0, COUNT_OF(pieces))) >= 0) {
        rest = after(rest, strlen(pieces[piece]));
        rest = after(rest, piece == 0 ? name_at(rest).length : 0);
    }
    if (!is_header || piece == PIECE_NONE)
        buf_append_bytes(content, rest);
    begin_body(reasoning, REASONING_OUTSIDE);
}

static void end_header(struct reasoning *reasoning, struct buf *content)
{
    const struct bytes header = buf_bytes(&reasoning->held);
    const uint8_t *recipient = memmem(header.data, header.length, RECIPIENT, strlen(RECIPIENT));
    if (recipient != NULL) {
        const struct toolcall_syntax *call = toolcall_syntax(TOOLCALL_HARMONY);
        buf_append_text(content, call->trigger);
        buf_append_bytes(content, name_at(after(header, (size_t)(recipient - header.data) + strlen(RECIPIENT))));
        buf_append_text(content, call->named);
    }
    const bool thinks = recipient == NULL && memmem(header.data, header.length, "analysis", strlen("analysis")) != NULL;
    begin_body(reasoning, thinks ? REASONING_INSIDE : REASONING_OUTSIDE);
    reasoning->in_call = recipient != NULL;
    reasoning->begun = true;
}

static void read_header(struct reasoning *reasoning, struct buf *content)
{
    const struct bytes header = buf_bytes(&reasoning->held);
    if (header.length >= HEADER_MAX || piece_at(after_blanks(header), 0, STARTS) == PIECE_NONE)
        drop_header(reasoning, content);
    else if (header.length >= strlen(BODY) &&
             bytes_equal(after(header, header.length - strlen(BODY)), BYTES_LITERAL(BODY)))
        end_header(reasoning, content);
}

/* Holds the start of a piece that would end the body. In a string of a call's arguments none does. */
static void read_body(struct reasoning *reasoning, uint8_t byte, struct buf *out)
{
    struct buf *held = &reasoning->held;
    if (reasoning->in_call) {
        reasoning->in_string ^= byte == '"' && !reasoning->escaped;
        reasoning->escaped = reasoning->in_string && !reasoning->escaped && byte == '\\';
    }
    const bool may_end = held->data[0] == '<' && !reasoning->in_string;
    const int piece = may_end ? piece_at(buf_bytes(held), 1, BODY_ENDS) : PIECE_NONE;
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
