/* text/chat/toolcall_named: calls that start with their name, read by the texts of their row (toolcall_format.h).
 *
 *                       ┌──▶ ARGUMENTS (JSON, toolcall.c) ──┐
 *   trigger ──▶ NAME ───┼──▶ LITERAL ───────────────────────┴──▶ END ──▶ AFTER ──close──▶ OUTSIDE
 *                ▲      └──▶ MEMBER ◀──▶ VALUE                            ▲ │
 *                │             └─────────────────end──────────────────────┘ │
 *                └───────────────────────────────next───────────────────────┘
 *
 * Markup is held until it is complete, at most TOOLCALL_HEAD_MAX bytes of it, and matched from its start with each
 * byte. Where it doesn't match, the call is over and the held bytes are read again as content. */
#include <string.h>

#include "base/check.h"
#include "text/chat/toolcall_head.h"
#include "text/chat/toolcall_parts.h"

/* ---- matching */

enum match { MATCH_NO, MATCH_OPEN /* more bytes are needed */, MATCH_YES };

/* Once a step has not matched, those after it do nothing. */
struct scan {
    struct bytes text;
    size_t at;
    enum match match;
};

static struct scan scan_held(const struct toolcall *toolcall)
{
    const struct buf *held = &toolcall->held;
    return (struct scan){buf_bytes(held), toolcall->trigger,
                         held->length - toolcall->trigger < TOOLCALL_HEAD_MAX ? MATCH_YES : MATCH_NO};
}

static struct bytes take_run(struct scan *scan, bool (*belongs)(int))
{
    const size_t begin = scan->at;
    while (scan->match == MATCH_YES && scan->at < scan->text.length && belongs(scan->text.data[scan->at]))
        scan->at++;
    return scan->at > begin ? bytes_of(scan->text.data + begin, scan->at - begin) : (struct bytes){0};
}

static bool is_digit(int byte)
{
    return byte >= '0' && byte <= '9';
}

static bool is_key_byte(int byte)
{
    return byte >= ' ' && byte != '<' && byte != '>' && byte != '"';
}

/* White space at the end of the text is left for what follows. */
static void take_text(struct scan *scan, const char *text)
{
    for (bool spaced = true; *text != '\0' && scan->match == MATCH_YES; text++) {
        if (*text == '^' || bytes_is_blank((uint8_t)*text)) {
            spaced = true;
            continue;
        }
        if (spaced)
            (void)take_run(scan, bytes_is_blank);
        spaced = *text == '#' || *text == '>';
        if (*text == '#')
            (void)take_run(scan, is_digit);
        else if (scan->at == scan->text.length)
            scan->match = MATCH_OPEN;
        else if (scan->text.data[scan->at++] != (uint8_t)*text)
            scan->match = MATCH_NO;
    }
}

static struct bytes take_word(struct scan *scan, bool (*belongs)(int))
{
    (void)take_run(scan, bytes_is_blank);
    const struct bytes word = take_run(scan, belongs);
    if (scan->match == MATCH_YES)
        scan->match = scan->at == scan->text.length ? MATCH_OPEN : word.length > 0 ? MATCH_YES : MATCH_NO;
    return word;
}

static enum match followed_by(struct scan scan, const char *text)
{
    if (text == NULL)
        return MATCH_NO;
    take_text(&scan, text);
    return scan.match;
}

/* ---- between calls */

static void feed_text(struct toolcall *toolcall, const char *text)
{
    for (; *text != '\0' && !toolcall->done; text++)
        toolcall_feed(toolcall, (uint8_t)*text);
}

/* `before`, a name, and the start of its arguments, without which a name may be any word. */
static enum match read_name(struct toolcall *toolcall, const char *before)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    const bool tags = syntax->style == TOOLCALL_TAGS;
    if (before == NULL || toolcall->calls >= TOOLCALL_CALLS_MAX)
        return MATCH_NO;
    struct scan scan = scan_held(toolcall);
    take_text(&scan, before);
    const struct bytes name = take_word(&scan, toolcall_is_name_byte);
    take_text(&scan, syntax->named);
    const char *start = tags ? syntax->key : "{";
    enum match match = followed_by(scan, start);
    if (tags && followed_by(scan, syntax->end) > match) {
        start = syntax->end;
        match = followed_by(scan, start);
    }
    if (match != MATCH_YES)
        return match;
    toolcall_begin_call(toolcall, name);
    buf_clear(&toolcall->word);
    buf_append_bytes(&toolcall->word, name);
    toolcall->types = json_get(toolcall->options.types, buf_text(&toolcall->word));
    toolcall_clear_held(toolcall);
    toolcall->members = 0;
    toolcall->at = (struct toolcall_depth){0};
    toolcall->literal = (struct toolcall_literal){0};
    toolcall->state = tags ? TOOLCALL_MEMBER : syntax->style == TOOLCALL_JSON ? TOOLCALL_ARGUMENTS : TOOLCALL_LITERAL;
    buf_append_text(&toolcall->args, tags ? "{" : "");
    feed_text(toolcall, start);
    return MATCH_YES;
}

static void read_end(struct toolcall *toolcall)
{
    const enum match match = followed_by(scan_held(toolcall), toolcall->syntax->end);
    if (match == MATCH_NO || toolcall->syntax->end[0] == '\0') {
        toolcall_read_again(toolcall, 0);
    } else if (match == MATCH_YES) {
        toolcall_clear_held(toolcall);
        toolcall->state = TOOLCALL_AFTER;
    }
}

static void read_after(struct toolcall *toolcall)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    const bool encloses = syntax->close[0] != '\0'; /* else another call has a trigger of its own */
    const enum match close = encloses ? followed_by(scan_held(toolcall), syntax->close) : MATCH_NO;
    if (close == MATCH_YES) {
        toolcall_clear_held(toolcall);
        toolcall->state = TOOLCALL_OUTSIDE;
    } else if (read_name(toolcall, encloses ? syntax->next : NULL) == MATCH_NO && close == MATCH_NO) {
        toolcall_read_again(toolcall, 0);
    }
}

/* The arguments are over though their markup doesn't say so. The held bytes belong to what follows. */
static void break_off(struct toolcall *toolcall)
{
    uint8_t rest[TOOLCALL_HEAD_MAX];
    const size_t count = toolcall->held.length;
    CHECK(count > 0 && count <= sizeof rest);
    memcpy(rest, toolcall->held.data, count);
    toolcall_end_call(toolcall);
    toolcall->state = toolcall->syntax->style == TOOLCALL_TAGS ? TOOLCALL_AFTER : TOOLCALL_END;
    for (size_t i = 0; i < count && !toolcall->done; i++)
        toolcall_feed(toolcall, rest[i]);
}

/* ---- arguments in tags */

static void append_escaped(struct buf *out, struct bytes text)
{
    for (size_t i = 0; i < text.length; i++)
        toolcall_escape(out, text.data[i]);
}

static void begin_value(struct toolcall *toolcall, struct bytes key, bool is_json)
{
    buf_clear(&toolcall->word);
    buf_append_bytes(&toolcall->word, key);
    toolcall->value_types = toolcall->syntax->json_value == NULL
                                ? toolcall_types_get(toolcall->types, buf_text(&toolcall->word))
                            : is_json ? TOOLCALL_ANY & ~TOOLCALL_STRING
                                      : TOOLCALL_STRING;
    buf_append_text(&toolcall->args, toolcall->members++ > 0 ? ",\"" : "\"");
    append_escaped(&toolcall->args, key);
    buf_append_text(&toolcall->args, toolcall->value_types == TOOLCALL_STRING ? "\":\"" : "\":");
    toolcall_clear_held(toolcall);
    toolcall->matched = 0;
    toolcall->value_starts = true;
    toolcall->state = TOOLCALL_VALUE;
}

static void read_member(struct toolcall *toolcall)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    struct scan scan = scan_held(toolcall);
    const enum match end = followed_by(scan, syntax->end);
    take_text(&scan, syntax->key);
    const struct bytes key = take_word(&scan, is_key_byte);
    const enum match text = followed_by(scan, syntax->text_value), json = followed_by(scan, syntax->json_value);
    if (text == MATCH_YES || json == MATCH_YES) {
        begin_value(toolcall, key, json == MATCH_YES);
    } else if (end == MATCH_YES) {
        buf_append_u8(&toolcall->args, '}');
        toolcall_end_call(toolcall);
        toolcall->state = TOOLCALL_AFTER;
    } else if (end == MATCH_NO && text == MATCH_NO && json == MATCH_NO) {
        buf_append_u8(&toolcall->args, '}');
        break_off(toolcall);
    }
}

/* The value is a string, whatever its types were. Passes on all that is held but the last `keep` bytes. */
static void pass_string(struct toolcall *toolcall, size_t keep)
{
    const size_t count = toolcall->held.length - keep;
    if (toolcall->value_types != TOOLCALL_STRING)
        buf_append_u8(&toolcall->args, '"');
    toolcall->value_types = TOOLCALL_STRING;
    append_escaped(&toolcall->args, bytes_of(toolcall->held.data, count));
    if (count > 0)
        buf_consume(&toolcall->held, count);
}

/* Strings are passed on as they come. A value that may be something else is held until it ends or is too long for that. */
static void read_value(struct toolcall *toolcall, uint8_t byte)
{
    struct buf *held = &toolcall->held;
    const bool own_lines = toolcall->syntax->value_end[0] == '\n'; /* those two line breaks are markup */
    const char *tag = toolcall->syntax->value_end + own_lines;
    if (toolcall->value_starts && own_lines && byte == '\n')
        buf_clear(held);
    toolcall->value_starts = false;
    toolcall->matched = byte == (uint8_t)tag[toolcall->matched] ? toolcall->matched + 1 : byte == (uint8_t)tag[0];
    size_t markup = toolcall->matched;
    markup += own_lines && held->length > markup && held->data[held->length - markup - 1] == '\n';
    if (toolcall->matched > 0 && byte == '>') {
        held->length -= markup;
        if (toolcall->value_types == TOOLCALL_STRING ||
            !toolcall_convert(buf_bytes(held), toolcall->value_types, &toolcall->args)) {
            pass_string(toolcall, 0);
            buf_append_u8(&toolcall->args, '"');
        }
        toolcall_clear_held(toolcall);
        toolcall->state = TOOLCALL_MEMBER;
        return;
    }
    const bool nests = (toolcall->value_types & (TOOLCALL_ARRAY | TOOLCALL_MAPPING)) != 0;
    if (toolcall->value_types == TOOLCALL_STRING || held->length >= (nests ? TOOLCALL_HELD_MAX : TOOLCALL_WORD_MAX))
        pass_string(toolcall, markup);
}

/* ---- arguments as a literal */

/* Passes on the held bytes but the last `keep`. True: the arguments are complete. */
static bool pass_literal(struct toolcall *toolcall, size_t keep)
{
    const size_t count = toolcall->held.length - keep;
    bool complete = false;
    for (size_t i = 0; i < count; i++)
        complete = toolcall_literal_push(&toolcall->literal, toolcall->held.data[i], &toolcall->args);
    if (count > 0)
        buf_consume(&toolcall->held, count);
    return complete;
}

/* Only the start of a quote is held. */
static void read_literal(struct toolcall *toolcall, uint8_t byte)
{
    const struct bytes quote = bytes_of_text(toolcall->syntax->quote), held = buf_bytes(&toolcall->held);
    if (bytes_equal(quote, held)) {
        toolcall_literal_quote(&toolcall->literal, &toolcall->args);
        toolcall_clear_held(toolcall);
    } else if (bytes_starts_with(quote, held)) {
        return;
    } else if (held.length > 1 && toolcall->literal.string == LITERAL_OUTSIDE) { /* a tag where a brace should be */
        toolcall_literal_flush(&toolcall->literal, &toolcall->args);
        break_off(toolcall);
    } else if (pass_literal(toolcall, byte == quote.data[0])) {
        toolcall_end_call(toolcall);
    }
}

void toolcall_named_feed(struct toolcall *toolcall, uint8_t byte)
{
    buf_append_u8(&toolcall->held, byte);
    switch (toolcall->state) {
    case TOOLCALL_NAME:
        if (read_name(toolcall, toolcall->syntax->first) == MATCH_NO)
            toolcall_read_again(toolcall, toolcall->trigger);
        break;
    case TOOLCALL_MEMBER:
        read_member(toolcall);
        break;
    case TOOLCALL_VALUE:
        read_value(toolcall, byte);
        break;
    case TOOLCALL_LITERAL:
        read_literal(toolcall, byte);
        break;
    case TOOLCALL_END:
        read_end(toolcall);
        break;
    case TOOLCALL_AFTER:
        read_after(toolcall);
        break;
    default:
        UNREACHABLE();
    }
}

/* Arguments that stop in the middle stay unfinished JSON, so that no client takes half a value for the whole. */
void toolcall_named_finish(struct toolcall *toolcall, bool is_cut)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    const char *awaited = toolcall->state == TOOLCALL_AFTER ? syntax->close : syntax->end;
    if (toolcall->state == TOOLCALL_VALUE) {
        pass_string(toolcall, 0);
    } else if (toolcall->state == TOOLCALL_LITERAL) {
        (void)pass_literal(toolcall, 0);
        toolcall_literal_flush(&toolcall->literal, &toolcall->args);
    } else if (toolcall->state != TOOLCALL_NAME && followed_by(scan_held(toolcall), awaited) != MATCH_NO) {
        buf_append_text(&toolcall->args, toolcall->state == TOOLCALL_MEMBER && !is_cut ? "}" : "");
        toolcall_clear_held(toolcall);
    }
}
