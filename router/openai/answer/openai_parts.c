/* openai_parts: see openai_parts.h. */
#include "router/openai/answer/openai_parts.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

enum { TEXT_BYTES_MAX = 64 << 20 };

static void add(struct parts *parts, enum part_kind kind, size_t call, struct bytes bytes)
{
    struct part *last = parts->count > 0 ? &parts->list[parts->count - 1] : NULL;
    bool joins = last != NULL && kind != PART_CALL && last->kind == kind && last->call == call;
    if (!joins) {
        ARRAY_RESERVE(parts->list, parts->capacity, parts->count + 1);
        last = &parts->list[parts->count++];
        *last = (struct part){.kind = kind, .call = call, .begin = parts->data.length};
    }
    size_t before = parts->data.length;
    buf_append_bytes(&parts->data, bytes);
    last->length += parts->data.length - before;
}

static void on_content(void *owner, struct bytes text)
{
    add(owner, PART_CONTENT, 0, text);
}

/* More of the newest call, which was not told yet. No arguments begin as others end, so an equal text is a whole call. */
static void compare(struct parts *parts, size_t index, struct bytes piece)
{
    struct parts_calls *calls = &parts->calls;
    buf_append_bytes(&calls->text, piece);
    const char *all = buf_text(&calls->text), *newest = all + calls->last;
    const size_t length = calls->text.length - calls->last;
    while (calls->like < calls->last && strncmp(all + calls->like, newest, length) != 0)
        calls->like += strlen(all + calls->like) + 1;
    calls->is_told = calls->like == calls->last;
    calls->repeats = !calls->is_told && strlen(all + calls->like) == length;
    if (calls->is_told)
        add(parts, PART_CALL, index, bytes_of(newest, calls->name_length));
    if (calls->is_told && length > calls->name_length)
        add(parts, PART_ARGUMENTS, index, bytes_of(newest + calls->name_length, length - calls->name_length));
}

static void on_begin(void *owner, size_t index, struct bytes name)
{
    struct parts *parts = owner;
    struct parts_calls *calls = &parts->calls;
    if (!parts->toolcall.options.forced) {
        add(parts, PART_CALL, index, name);
    } else if (!calls->repeats) {
        if (index > 0)
            buf_append_u8(&calls->text, 0);
        calls->last = calls->text.length;
        calls->like = 0;
        calls->name_length = name.length;
        compare(parts, index, name);
    }
}

static void on_arguments(void *owner, size_t index, struct bytes piece)
{
    struct parts *parts = owner;
    struct parts_calls *calls = &parts->calls;
    if (!parts->toolcall.options.forced) {
        add(parts, PART_ARGUMENTS, index, piece);
    } else if (calls->is_told) {
        buf_append_bytes(&calls->text, piece);
        add(parts, PART_ARGUMENTS, index, piece);
    } else if (!calls->repeats) {
        compare(parts, index, piece);
    }
}

/* ---- calls in thoughts that are never closed */

static void on_thought(void *owner, struct bytes text)
{
    (void)text;
    ((struct parts_unclosed *)owner)->has_content = true;
}

static void on_thought_call(void *owner, size_t index, struct bytes name)
{
    (void)index;
    struct parts_unclosed *unclosed = owner;
    unclosed->has_unknown = unclosed->has_unknown || !toolcall_is_known(&unclosed->parser, name);
}

static void on_thought_arguments(void *owner, size_t index, struct bytes piece)
{
    (void)owner;
    (void)index;
    (void)piece;
}

/* All that is held, but for its last `kept` bytes, was thoughts. */
static void release_thoughts(struct parts *parts, size_t kept)
{
    struct buf *text = &parts->unclosed.text;
    const size_t count = text->length - MIN_OF(kept, text->length);
    if (count > 0)
        add(parts, PART_REASONING, 0, bytes_of(text->data, count));
    buf_consume(text, count);
    parts->unclosed.has_content = parts->unclosed.has_unknown = false;
}

static void take_thoughts(struct parts *parts)
{
    struct parts_unclosed *unclosed = &parts->unclosed;
    for (size_t i = 0; i < parts->thoughts.length; i++) {
        buf_append_u8(&unclosed->text, parts->thoughts.data[i]);
        toolcall_push(&unclosed->parser, bytes_of(parts->thoughts.data + i, 1));
        if (unclosed->has_content)
            release_thoughts(parts, unclosed->parser.held.length);
    }
    buf_clear(&parts->thoughts);
}

/* ---- the way through an answer */

void parts_init(struct parts *parts, const struct parts_options *options)
{
    *parts = (struct parts){0};
    const struct toolcall_out out = {parts, on_content, on_begin, on_arguments};
    buf_init(&parts->data, TEXT_BYTES_MAX);
    buf_init(&parts->thoughts, TEXT_BYTES_MAX);
    buf_init(&parts->content, TEXT_BYTES_MAX);
    buf_init(&parts->calls.text, TEXT_BYTES_MAX);
    reasoning_init(&parts->reasoning, options->reasoning, options->reasoning_open);
    toolcall_init(&parts->toolcall, &options->toolcall, &out);
    struct toolcall_options in_thoughts = options->toolcall;
    in_thoughts.calls_max = 0;
    in_thoughts.either = false;
    buf_init(&parts->unclosed.text, TEXT_BYTES_MAX);
    toolcall_init(&parts->unclosed.parser, &in_thoughts,
                  &(struct toolcall_out){&parts->unclosed, on_thought, on_thought_call, on_thought_arguments});
}

void parts_free(struct parts *parts)
{
    reasoning_free(&parts->reasoning);
    toolcall_free(&parts->toolcall);
    toolcall_free(&parts->unclosed.parser);
    buf_free(&parts->unclosed.text);
    buf_free(&parts->data);
    buf_free(&parts->thoughts);
    buf_free(&parts->content);
    buf_free(&parts->calls.text);
    mem_free(parts->list);
    *parts = (struct parts){0};
}

/* The newest call may get more arguments. */
static bool is_in_call(const struct parts *parts)
{
    const enum toolcall_state state = parts->toolcall.state;
    return state == TOOLCALL_ARGUMENTS || state == TOOLCALL_MEMBER || state == TOOLCALL_VALUE ||
           state == TOOLCALL_LITERAL;
}

static void pass_thoughts(struct parts *parts)
{
    take_thoughts(parts);
    if (!parts_reasoning(parts))
        release_thoughts(parts, 0);
}

/* Within one token, reasoning does not follow content, so this order is theirs. Some formats let a model think in the middle of a
 * call. Those thoughts wait for the call's end, since dialects can't write anything between a call's name and its arguments. */
static void pass_on(struct parts *parts)
{
    if (!is_in_call(parts))
        pass_thoughts(parts);
    if (parts->content.length > 0)
        toolcall_push(&parts->toolcall, buf_bytes(&parts->content));
    buf_clear(&parts->content);
}

void parts_push(struct parts *parts, struct bytes text)
{
    reasoning_push(&parts->reasoning, text, &parts->thoughts, &parts->content);
    pass_on(parts);
}

void parts_put(struct parts *parts, enum part_kind kind, size_t call, struct bytes bytes)
{
    parts->toolcall.calls += kind == PART_CALL;
    add(parts, kind, call, bytes);
}

void parts_finish(struct parts *parts, bool is_cut)
{
    struct parts_unclosed *unclosed = &parts->unclosed;
    const bool is_unclosed = parts_reasoning(parts) && !is_cut && !is_in_call(parts);
    reasoning_finish(&parts->reasoning, &parts->thoughts, &parts->content);
    if (is_unclosed)
        take_thoughts(parts);
    if (is_unclosed && unclosed->parser.behind_call && !unclosed->has_unknown) {
        toolcall_push(&parts->toolcall, buf_bytes(&unclosed->text));
        buf_clear(&unclosed->text);
    }
    pass_on(parts);
    toolcall_finish(&parts->toolcall, is_cut);
    pass_thoughts(parts);
}

void parts_clear(struct parts *parts)
{
    buf_clear(&parts->data);
    parts->count = 0;
}

void parts_add_to(const struct parts *parts, struct parts *whole)
{
    for (size_t i = 0; i < parts->count; i++)
        add(whole, parts->list[i].kind, parts->list[i].call, parts_bytes(parts, &parts->list[i]));
}

struct bytes parts_bytes(const struct parts *parts, const struct part *part)
{
    return bytes_of(parts->data.data + part->begin, part->length);
}

bool parts_done(const struct parts *parts)
{
    return parts->toolcall.done || parts->calls.repeats;
}

size_t parts_calls(const struct parts *parts)
{
    return parts->toolcall.calls;
}

bool parts_reasoning(const struct parts *parts)
{
    return parts->reasoning.state == REASONING_INSIDE;
}

bool parts_awaits_text(const struct parts *parts)
{
    return parts->reasoning.state == REASONING_INSIDE || parts->reasoning.state == REASONING_BEHIND;
}
