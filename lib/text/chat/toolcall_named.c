/* text/chat/toolcall_named: calls that start with their name, read by the texts of their row (toolcall_format.h).
 *
 *                       ┌──▶ ARGUMENTS (JSON, toolcall.c) ──┐
 *   trigger ──▶ NAME ───┼──▶ LITERAL ───────────────────────┴──▶ END ──▶ AFTER ──close──▶ OUTSIDE
 *                ▲      └──▶ MEMBER ◀──▶ VALUE                            ▲ │
 *                │             └─────────────────end──────────────────────┘ │
 *                └───────────────────────────────next───────────────────────┘
 *
 * Markup is held until it is complete, at most TOOLCALL_HEAD_MAX bytes of it, and matched from its start with each
 * byte. Where it doesn't match, the call is over and the held bytes are read again as content.
 * Calls without their trigger are held whole in UNOPENED, and read from there once they prove to be calls. */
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

static struct scan scan_from(const struct toolcall *toolcall, size_t at)
{
    return (struct scan){buf_bytes(&toolcall->held), at,
                         toolcall->held.length - at < TOOLCALL_HEAD_MAX ? MATCH_YES : MATCH_NO};
}

static struct scan scan_held(const struct toolcall *toolcall)
{
    return scan_from(toolcall, toolcall->trigger);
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
        if (*text == '^' || *text == '~' || bytes_is_blank((uint8_t)*text)) {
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

/* NULL matches nothing. */
static struct scan after(struct scan scan, const char *text)
{
    if (text == NULL)
        scan.match = MATCH_NO;
    else
        take_text(&scan, text);
    return scan;
}

static enum match followed_by(struct scan scan, const char *text)
{
    return after(scan, text).match;
}

static enum match either(enum match one, enum match other)
{
    return one > other ? one : other;
}

static enum match provided(enum match match, bool condition)
{
    return match == MATCH_YES && !condition ? MATCH_NO : match;
}

/* `before`, and the name of an offered tool. */
static enum match known_call(const struct toolcall *toolcall, struct scan scan, const char *before)
{
    take_text(&scan, before);
    const struct bytes name = take_word(&scan, toolcall_is_name_byte);
    return provided(scan.match, scan.match == MATCH_YES && toolcall_is_known(toolcall, name));
}

/* Moves `judged` to the next tag. False: the held bytes have none. */
static bool find_tag(struct toolcall *toolcall)
{
    while (toolcall->judged < toolcall->held.length && toolcall->held.data[toolcall->judged] != '<')
        toolcall->judged++;
    return toolcall->judged < toolcall->held.length;
}

static const char *terminated(struct toolcall *toolcall, struct bytes word)
{
    buf_clear(&toolcall->word);
    buf_append_bytes(&toolcall->word, word);
    return buf_text(&toolcall->word);
}

/* ---- between calls */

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
    if (tags && syntax->first[0] != '\0' && scan.match == MATCH_YES) { /* the opening tag may come twice */
        const struct scan again = after(after(after(scan, syntax->first), terminated(toolcall, name)), syntax->named);
        scan = again.match != MATCH_NO ? again : scan;
    }
    const char *start = tags ? syntax->key : "{";
    enum match match = followed_by(scan, start);
    if (tags && followed_by(scan, syntax->end) > match) {
        start = syntax->end;
        match = followed_by(scan, start);
    }
    if (match != MATCH_YES)
        return match;
    toolcall_begin_call(toolcall, name);
    toolcall->types = json_get(toolcall->options.types, terminated(toolcall, name));
    json_free(toolcall->keys);
    toolcall->keys = json_new_object();
    toolcall_clear_held(toolcall);
    toolcall->members = 0;
    toolcall->at = (struct toolcall_depth){0};
    toolcall->literal = (struct toolcall_literal){0};
    toolcall->state = tags ? TOOLCALL_MEMBER : syntax->style == TOOLCALL_JSON ? TOOLCALL_ARGUMENTS : TOOLCALL_LITERAL;
    buf_append_text(&toolcall->args, tags ? "{" : "");
    toolcall_replay(toolcall, start, 0);
    return MATCH_YES;
}

static enum match read_either_name(struct toolcall *toolcall, const char *before, const char *other)
{
    const enum match match = read_name(toolcall, before);
    return match == MATCH_YES ? match : either(match, read_name(toolcall, other));
}

static void open_calls(struct toolcall *toolcall)
{
    toolcall->state = TOOLCALL_NAME;
    toolcall_replay(toolcall, "", toolcall->trigger);
}

/* The start of a call that read_name is certain to accept. */
static enum match unopened_call(const struct toolcall *toolcall, struct scan scan)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    const enum match known = known_call(toolcall, scan, syntax->first);
    if (known != MATCH_YES)
        return known;
    take_text(&scan, syntax->first);
    (void)take_word(&scan, toolcall_is_name_byte);
    take_text(&scan, syntax->named);
    return provided(either(followed_by(scan, syntax->key), followed_by(scan, syntax->end)),
                    toolcall->calls < TOOLCALL_CALLS_MAX);
}

/* Without a trigger, each call must name an offered tool and be complete, and no prose may follow before `close`. */
static void read_unopened(struct toolcall *toolcall)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    for (; find_tag(toolcall); toolcall->judged++) {
        const struct scan tag = scan_from(toolcall, toolcall->judged), ended = after(tag, syntax->end);
        const bool is_first = toolcall->judged == toolcall->trigger;
        const enum match last =
            is_first ? MATCH_NO : either(followed_by(ended, syntax->close), followed_by(ended, syntax->trigger));
        const enum match call = unopened_call(toolcall, is_first ? tag : ended),
                         trigger = followed_by(tag, syntax->trigger);
        if (last == MATCH_YES) {
            open_calls(toolcall);
            return;
        }
        if (either(either(last, call), trigger) == MATCH_OPEN && toolcall->held.length < TOOLCALL_HELD_MAX)
            return;
        if (trigger == MATCH_YES || (call == MATCH_NO && (is_first || ended.match == MATCH_YES))) {
            toolcall_read_again(toolcall, toolcall->judged + is_first);
            return;
        }
    }
    if (toolcall->held.length >= TOOLCALL_HELD_MAX)
        toolcall_read_again(toolcall, toolcall->held.length);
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
    const enum match surplus = followed_by(scan_held(toolcall), strrchr(syntax->end, '<'));
    const char *other = syntax->loose_first != NULL ? syntax->loose_first : syntax->first;
    if (either(close, surplus) == MATCH_YES) {
        toolcall_clear_held(toolcall);
        toolcall->state = close == MATCH_YES ? TOOLCALL_OUTSIDE : TOOLCALL_AFTER;
    } else if ((!encloses || read_either_name(toolcall, syntax->next, other) == MATCH_NO) &&
               either(close, surplus) == MATCH_NO) {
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

/* With `types` 0 the tool's schema decides. The held bytes from `from` on belong to the value. */
static void begin_value(struct toolcall *toolcall, struct bytes key, unsigned types, size_t from)
{
    const char *name = terminated(toolcall, key);
    toolcall->value_types = types != 0 ? types : toolcall_types_get(toolcall->types, name);
    if (json_get(toolcall->types, name) != NULL)
        json_put(toolcall->keys, key, json_new_bool(true));
    buf_append_text(&toolcall->args, toolcall->members++ > 0 ? ",\"" : "\"");
    append_escaped(&toolcall->args, key);
    buf_append_text(&toolcall->args, toolcall->value_types == TOOLCALL_STRING ? "\":\"" : "\":");
    toolcall->nested = 0;
    toolcall->quotes_markup = false;
    toolcall->value_starts = true;
    toolcall->state = TOOLCALL_VALUE;
    toolcall_replay(toolcall, "", from);
}

static void read_member(struct toolcall *toolcall)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    struct scan scan = scan_held(toolcall);
    const enum match end = followed_by(scan, syntax->end);
    take_text(&scan, syntax->key);
    const struct bytes key = take_word(&scan, is_key_byte);
    const enum match text = followed_by(scan, syntax->text_value), json = followed_by(scan, syntax->json_value);
    const struct scan loose = after(scan, syntax->loose_value);
    const enum match close = followed_by(scan_held(toolcall), syntax->close[0] != '\0' ? syntax->close : NULL);
    if (json == MATCH_YES) {
        begin_value(toolcall, key, TOOLCALL_ANY & ~TOOLCALL_STRING, toolcall->held.length);
    } else if (text == MATCH_YES) {
        begin_value(toolcall, key, syntax->json_value != NULL ? TOOLCALL_STRING : 0, toolcall->held.length);
    } else if (loose.match == MATCH_YES && text == MATCH_NO) {
        begin_value(toolcall, key, 0, loose.at);
    } else if (end == MATCH_YES) {
        buf_append_u8(&toolcall->args, '}');
        toolcall_end_call(toolcall);
        toolcall->state = TOOLCALL_AFTER;
    } else if (close == MATCH_YES || either(either(end, close), either(either(text, json), loose.match)) == MATCH_NO) {
        buf_append_text(&toolcall->args, close == MATCH_YES ? "}" : "");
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

/* A key and the markup after it. `must_be_new`: one that the tool declares and that the call has not had. */
static enum match next_key(struct toolcall *toolcall, struct scan scan, bool must_be_new)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    take_text(&scan, syntax->key);
    const char *key = terminated(toolcall, take_word(&scan, is_key_byte));
    const enum match value = either(followed_by(scan, syntax->text_value), followed_by(scan, syntax->json_value));
    return provided(either(value, followed_by(scan, syntax->loose_value)),
                    !must_be_new || (json_get(toolcall->types, key) != NULL && json_get(toolcall->keys, key) == NULL));
}

/* The call's end, and another call of an offered tool. Stays open if the answer ends instead. */
static enum match next_call(const struct toolcall *toolcall, struct scan scan)
{
    return known_call(toolcall, after(scan, toolcall->syntax->end), toolcall->syntax->next);
}

/* The call's end and `close`, and then only blanks. */
static enum match last_call(const struct toolcall *toolcall, struct scan scan)
{
    scan = after(after(scan, toolcall->syntax->end), toolcall->syntax->close);
    (void)take_run(&scan, bytes_is_blank);
    return provided(scan.match, scan.at == scan.text.length);
}

/* Whether a tag ends the value. These formats have no escapes, so only what follows can tell. More is demanded where the
 * closing tag may belong to a key that the value quotes, and where it is missing. */
static enum match ends_value(struct toolcall *toolcall, struct scan tag, bool has_own_line)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    const struct scan closed = after(tag, syntax->value_end), ended = after(closed, syntax->end);
    if (closed.match == MATCH_OPEN || toolcall->options.forced) /* the grammar allows the tag nowhere else */
        return closed.match;
    if (closed.match == MATCH_YES && toolcall->nested == 0) {
        const enum match more = either(followed_by(ended, syntax->first),
                                       either(followed_by(ended, syntax->end), followed_by(ended, syntax->trigger)));
        const enum match close = either(followed_by(ended, syntax->close),
                                        followed_by(closed, syntax->close[0] != '\0' ? syntax->close : NULL));
        return either(next_key(toolcall, closed, false), either(more, close));
    }
    if (closed.match == MATCH_NO && (!has_own_line || toolcall->quotes_markup))
        return MATCH_NO;
    const struct scan rest = closed.match == MATCH_YES ? closed : tag;
    return either(either(next_key(toolcall, rest, true), next_call(toolcall, rest)),
                  last_call(toolcall, rest) != MATCH_NO ? MATCH_OPEN : MATCH_NO);
}

/* Whether the byte before `judged` is a line break that the format may count as markup. */
static bool follows_own_break(const struct toolcall *toolcall)
{
    return toolcall->syntax->drops_value_end && toolcall->judged > 0 &&
           toolcall->held.data[toolcall->judged - 1] == '\n';
}

/* In a value that can't be a string, a doubled opening or closing tag is a slip. */
static struct bytes without_doubled_tags(struct toolcall *toolcall, struct bytes value)
{
    struct scan scan = {value, 0, (toolcall->value_types & TOOLCALL_STRING) == 0 ? MATCH_YES : MATCH_NO};
    if (next_key(toolcall, scan, false) == MATCH_YES)
        scan.at = (size_t)((const uint8_t *)memchr(value.data, '>', value.length) + 1 - value.data);
    const struct bytes closer = bytes_trim(bytes_of_text(toolcall->syntax->value_end), "\n^");
    value = bytes_trim(bytes_of(value.data + scan.at, value.length - scan.at), BYTES_BLANKS);
    value.length -= scan.match == MATCH_YES && bytes_ends_with(value, closer) ? closer.length : 0;
    return value;
}

/* At `judged`. */
static void end_value(struct toolcall *toolcall)
{
    const struct scan closed = after(scan_from(toolcall, toolcall->judged), toolcall->syntax->value_end);
    const size_t rest = toolcall->held.length - (closed.match == MATCH_YES ? closed.at : toolcall->judged);
    const bool has_break =
        follows_own_break(toolcall) && (closed.match != MATCH_YES || toolcall->syntax->value_end[0] == '\n');
    const struct bytes value = bytes_of(toolcall->held.data, toolcall->judged - has_break);
    if (toolcall->value_types == TOOLCALL_STRING ||
        !toolcall_convert(without_doubled_tags(toolcall, value), toolcall->value_types, &toolcall->args)) {
        pass_string(toolcall, toolcall->held.length - value.length);
        buf_append_u8(&toolcall->args, '"');
    }
    toolcall->state = TOOLCALL_MEMBER;
    toolcall_replay(toolcall, "", toolcall->held.length - rest);
}

/* Strings are passed on as they come. A value that may be something else is held until it ends or is too long for that. */
static void read_value(struct toolcall *toolcall, uint8_t byte)
{
    const struct toolcall_syntax *syntax = toolcall->syntax;
    struct buf *held = &toolcall->held;
    if (toolcall->value_starts && syntax->value_end[0] == '\n' && byte == '\n')
        buf_clear(held);
    toolcall->value_starts = false;
    for (; find_tag(toolcall); toolcall->judged++) {
        const struct scan tag = scan_from(toolcall, toolcall->judged);
        const enum match ends = ends_value(toolcall, tag, follows_own_break(toolcall)),
                         opens = next_key(toolcall, tag, false);
        const enum match closes = followed_by(tag, syntax->value_end), calls = followed_by(tag, syntax->first);
        if (ends == MATCH_YES) {
            end_value(toolcall);
            return;
        }
        if (ends == MATCH_OPEN || opens == MATCH_OPEN || calls == MATCH_OPEN)
            break;
        toolcall->quotes_markup |= either(either(opens, closes), calls) == MATCH_YES;
        toolcall->nested += opens == MATCH_YES;
        toolcall->nested -= closes == MATCH_YES && toolcall->nested > 0;
    }
    const bool nests = (toolcall->value_types & (TOOLCALL_ARRAY | TOOLCALL_MAPPING)) != 0;
    if (toolcall->value_types == TOOLCALL_STRING ||
        (nests ? held->length >= TOOLCALL_HELD_MAX : toolcall->judged >= TOOLCALL_WORD_MAX)) {
        const size_t certain = toolcall->judged - follows_own_break(toolcall);
        pass_string(toolcall, held->length - certain);
        toolcall->judged -= certain;
    }
}

/* Whether the tag that is still undecided when the answer ends was the value's end. */
static bool has_ended_value(struct toolcall *toolcall, bool is_cut)
{
    const struct scan tag = scan_from(toolcall, toolcall->judged), closed = after(tag, toolcall->syntax->value_end);
    return (closed.match == MATCH_YES && toolcall->nested == 0) ||
           (!is_cut && last_call(toolcall, closed.match == MATCH_YES ? closed : tag) == MATCH_YES);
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

/* Only the start of a quote, or of the call's end, is held. */
static void read_literal(struct toolcall *toolcall, uint8_t byte)
{
    const struct bytes quote = bytes_of_text(toolcall->syntax->quote), held = buf_bytes(&toolcall->held);
    const struct bytes end = bytes_of_text(toolcall->syntax->end);
    const bool may_end =
        toolcall->literal.string == LITERAL_OUTSIDE && toolcall->literal.depth == 1 && bytes_starts_with(end, held);
    if (bytes_equal(quote, held)) {
        toolcall_literal_quote(&toolcall->literal, &toolcall->args);
        toolcall_clear_held(toolcall);
    } else if (bytes_starts_with(quote, held) || (may_end && held.length < end.length)) {
        return;
    } else if (held.length > 1 && toolcall->literal.string == LITERAL_OUTSIDE) { /* a tag where a brace should be */
        toolcall_literal_flush(&toolcall->literal, &toolcall->args);
        buf_append_text(&toolcall->args, may_end ? "}" : "");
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
        if (read_either_name(toolcall, toolcall->syntax->first, toolcall->syntax->loose_first) == MATCH_NO)
            toolcall_read_again(toolcall, toolcall->trigger);
        break;
    case TOOLCALL_UNOPENED:
        read_unopened(toolcall);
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
    if (toolcall->state == TOOLCALL_UNOPENED && !is_cut &&
        followed_by(scan_from(toolcall, toolcall->judged), syntax->end) == MATCH_YES) {
        open_calls(toolcall);
    }
    if (toolcall->state == TOOLCALL_VALUE && has_ended_value(toolcall, is_cut))
        end_value(toolcall);
    if (toolcall->state == TOOLCALL_UNOPENED)
        toolcall_read_again(toolcall, toolcall->held.length);
    const char *awaited = toolcall->state == TOOLCALL_AFTER ? syntax->close : syntax->end;
    if (toolcall->state == TOOLCALL_VALUE) {
        pass_string(toolcall, 0);
    } else if (toolcall->state == TOOLCALL_LITERAL) {
        if (toolcall->literal.string == LITERAL_OUTSIDE)
            toolcall_clear_held(toolcall); /* half a tag */
        (void)pass_literal(toolcall, 0);
        toolcall_literal_flush(&toolcall->literal, &toolcall->args);
    } else if (toolcall->state > TOOLCALL_NAME && followed_by(scan_held(toolcall), awaited) != MATCH_NO) {
        buf_append_text(&toolcall->args, toolcall->state == TOOLCALL_MEMBER && !is_cut ? "}" : "");
        toolcall_clear_held(toolcall);
    }
}
