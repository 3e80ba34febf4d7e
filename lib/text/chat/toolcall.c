/* toolcall: see toolcall.h. */
#include "text/chat/toolcall.h"

#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "text/chat/toolcall_head.h"
#include "text/chat/toolcall_parts.h"

enum { PUSH_BYTES_MAX = 64 << 20 };

void toolcall_init(struct toolcall *toolcall, const struct toolcall_options *options, const struct toolcall_out *out)
{
    *toolcall = (struct toolcall){.options = *options, .out = *out, .syntax = toolcall_syntax(options->format)};
    buf_init(&toolcall->word, TOOLCALL_HEAD_MAX);
    buf_init(&toolcall->held, TOOLCALL_HELD_MAX + TOOLCALL_HEAD_MAX);
    buf_init(&toolcall->content, PUSH_BYTES_MAX);
    buf_init(&toolcall->args, PUSH_BYTES_MAX);
}

void toolcall_free(struct toolcall *toolcall)
{
    buf_free(&toolcall->held);
    json_free(toolcall->keys);
    buf_free(&toolcall->word);
    buf_free(&toolcall->content);
    buf_free(&toolcall->args);
}

/* ---- what goes out */

static void flush(struct toolcall *toolcall)
{
    if (toolcall->args.length > 0)
        toolcall->out.arguments(toolcall->out.owner, toolcall->calls - 1, buf_bytes(&toolcall->args));
    if (toolcall->content.length > 0)
        toolcall->out.content(toolcall->out.owner, buf_bytes(&toolcall->content));
    buf_clear(&toolcall->args);
    buf_clear(&toolcall->content);
}

/* Content never stands in one push with arguments before it in the other order: what is older goes first. */
static void put_content(struct toolcall *toolcall, struct bytes bytes)
{
    if (bytes.length == 0)
        return;
    if (toolcall->args.length > 0)
        flush(toolcall);
    buf_append_bytes(&toolcall->content, bytes);
    if (toolcall->options.format != TOOLCALL_NONE)
        markdown_push(&toolcall->markdown, bytes);
    toolcall->started = true;
    toolcall->behind_call = false;
}

void toolcall_clear_held(struct toolcall *toolcall)
{
    buf_clear(&toolcall->held);
    toolcall->trigger = toolcall->judged = 0;
}

static void release_held(struct toolcall *toolcall)
{
    put_content(toolcall, buf_bytes(&toolcall->held));
    toolcall_clear_held(toolcall);
}

void toolcall_begin_call(struct toolcall *toolcall, struct bytes name)
{
    flush(toolcall);
    toolcall->started = true;
    toolcall->markdown = (struct markdown){0};
    toolcall->out.begin(toolcall->out.owner, toolcall->calls++, name);
}

void toolcall_replay(struct toolcall *toolcall, const char *before, size_t from)
{
    const size_t count = toolcall->held.length - from;
    uint8_t *rest = mem_dup(buf_text(&toolcall->held) + from, count);
    toolcall_clear_held(toolcall);
    for (; *before != '\0' && !toolcall->done; before++)
        toolcall_feed(toolcall, (uint8_t)*before);
    for (size_t i = 0; i < count && !toolcall->done; i++)
        toolcall_feed(toolcall, rest[i]);
    mem_free(rest);
}

/* The bytes are few: every state that comes here holds at most a head. */
void toolcall_read_again(struct toolcall *toolcall, size_t from)
{
    CHECK(toolcall->held.length - from <= TOOLCALL_HEAD_MAX + TOOLCALL_BLANKS_MAX);
    put_content(toolcall, bytes_of(toolcall->held.data, from));
    toolcall->state = TOOLCALL_OUTSIDE;
    toolcall->in_list = false;
    toolcall_replay(toolcall, "", from);
}

/* All that is held was no call. */
static void give_up(struct toolcall *toolcall)
{
    release_held(toolcall);
    toolcall->state = TOOLCALL_OUTSIDE;
    toolcall->in_list = false;
}

void toolcall_end_call(struct toolcall *toolcall)
{
    toolcall_clear_held(toolcall);
    toolcall->behind_call = true;
    toolcall->done = toolcall->options.calls_max > 0 && toolcall->calls >= toolcall->options.calls_max;
    const struct toolcall_syntax *syntax = toolcall->syntax;
    bool more = toolcall->in_list || (!syntax->lists && !toolcall->by_name);
    toolcall->state = syntax->style != TOOLCALL_OBJECT ? TOOLCALL_END : more ? TOOLCALL_CLOSE : TOOLCALL_OUTSIDE;
}

/* ---- the states */

/* One byte on. True: the value that began at depth 0 is complete. */
static bool deeper(struct toolcall_depth *at, uint8_t byte)
{
    if (at->in_string) {
        at->in_string = at->escaped || byte != '"';
        at->escaped = !at->escaped && byte == '\\';
        return false;
    }
    if (byte == '"')
        at->in_string = true;
    else if (byte == '{' || byte == '[')
        at->depth++;
    else if ((byte == '}' || byte == ']') && at->depth > 0)
        return --at->depth == 0;
    return false;
}

/* Then a `<` outside of strings ends the arguments. */
static bool ends_with_tag(const struct toolcall *toolcall)
{
    return !toolcall->syntax->lists && !toolcall->syntax->bare;
}

static void read_head(struct toolcall *toolcall, uint8_t byte);

static const struct markdown *look_ahead(struct toolcall *toolcall)
{
    toolcall->ahead = toolcall->markdown;
    markdown_push(&toolcall->ahead, buf_bytes(&toolcall->held));
    return &toolcall->ahead;
}

static void take_trigger(struct toolcall *toolcall)
{
    const struct markdown *at = look_ahead(toolcall);
    if (at->fence > 0 && !toolcall->ignores_code) {
        toolcall->state = TOOLCALL_FENCED;
    } else if (at->span > 0 && at->span_bytes == toolcall->held.length - toolcall->trigger) {
        release_held(toolcall);
    } else {
        toolcall->trigger = toolcall->held.length;
        toolcall->state = toolcall->syntax->style == TOOLCALL_OBJECT ? TOOLCALL_HEAD : TOOLCALL_NAME;
        toolcall->bare = toolcall->in_list = toolcall->by_name = false;
    }
}

/* The byte that shows the block to be closed is not a part of it. */
static void fenced(struct toolcall *toolcall, uint8_t byte)
{
    buf_append_u8(&toolcall->held, byte);
    markdown_push(&toolcall->ahead, bytes_of(&byte, 1));
    if (toolcall->ahead.fence == 0 || toolcall->held.length >= TOOLCALL_HELD_MAX)
        toolcall_read_again(toolcall, toolcall->held.length - 1);
}

/* A model that ends its answer inside a code block has forgotten to close it before the call. */
static void finish_fenced(struct toolcall *toolcall, bool is_cut)
{
    markdown_push(&toolcall->ahead, BYTES_LITERAL("\n"));
    toolcall->state = TOOLCALL_OUTSIDE;
    toolcall->ignores_code = true;
    if (is_cut || toolcall->ahead.fence == 0)
        release_held(toolcall);
    else
        toolcall_replay(toolcall, "", 0);
}

static void outside(struct toolcall *toolcall, uint8_t byte)
{
    if (toolcall->options.either && toolcall->started && toolcall->calls == 0) {
        put_content(toolcall, bytes_of(&byte, 1));
        return;
    }
    struct bytes trigger = bytes_of_text(toolcall->syntax->trigger);
    size_t matched = toolcall->held.length - toolcall->trigger;
    if (byte == trigger.data[matched]) {
        buf_append_u8(&toolcall->held, byte);
        if (matched + 1 == trigger.length)
            take_trigger(toolcall);
        return;
    }
    if (matched > 0 && toolcall->syntax->drops_trigger && look_ahead(toolcall)->column == matched &&
        toolcall->ahead.fence == 0) {
        toolcall->state = TOOLCALL_UNOPENED;
        toolcall->judged = toolcall->trigger;
        toolcall_feed(toolcall, byte);
        return;
    }
    if (matched > 0) { /* no trigger has its first byte anywhere else in it */
        release_held(toolcall);
        outside(toolcall, byte);
        return;
    }
    if (toolcall->syntax->bare && !toolcall->started && byte == '{') {
        toolcall->state = TOOLCALL_HEAD;
        toolcall->bare = true;
        toolcall->in_list = toolcall->by_name = false;
        read_head(toolcall, byte);
        return;
    }
    if (bytes_is_blank(byte) && toolcall->held.length < TOOLCALL_BLANKS_MAX) {
        buf_append_u8(&toolcall->held, byte);
        toolcall->trigger = toolcall->held.length;
        return;
    }
    release_held(toolcall);
    put_content(toolcall, bytes_of(&byte, 1));
}

bool toolcall_is_known(const struct toolcall *toolcall, struct bytes name)
{
    for (size_t i = 0; i < toolcall->options.names_count; i++)
        if (bytes_equal(toolcall->options.names[i], name))
            return true;
    return false;
}

/* The call's name is certain; its arguments begin with the byte that was read last. */
static void begin_arguments(struct toolcall *toolcall, const struct head *head)
{
    toolcall_begin_call(toolcall, head->name);
    toolcall_clear_held(toolcall);
    toolcall->in_list = head->in_list;
    toolcall->by_name = head->by_name;
    toolcall->state = TOOLCALL_ARGUMENTS;
    toolcall->at = (struct toolcall_depth){0};
    toolcall_feed(toolcall, '{');
}

static void read_whole(struct toolcall *toolcall, size_t from);

static void read_head(struct toolcall *toolcall, uint8_t byte)
{
    struct head head;
    buf_append_u8(&toolcall->held, byte);
    struct bytes text = bytes_of(toolcall->held.data + toolcall->trigger, toolcall->held.length - toolcall->trigger);
    enum head_is is = toolcall_head(text, toolcall->syntax->lists, toolcall->in_list, &head);
    if (is == HEAD_OPEN && text.length < TOOLCALL_HEAD_MAX)
        return;
    bool refused = is == HEAD_CALL && toolcall->bare && !toolcall_is_known(toolcall, head.name);
    if (is == HEAD_CALL && !refused && toolcall->calls < TOOLCALL_CALLS_MAX) {
        begin_arguments(toolcall, &head);
    } else if (is == HEAD_WHOLE) {
        toolcall->in_list = head.in_list;
        toolcall->state = TOOLCALL_WHOLE;
        toolcall->object = toolcall->trigger + head.object;
        toolcall->at = (struct toolcall_depth){0};
        read_whole(toolcall, toolcall->object);
    } else if (toolcall->bare || toolcall->in_list) {
        give_up(toolcall);
    } else {
        toolcall_read_again(toolcall, toolcall->trigger);
    }
}

/* Name and arguments of a whole object, whatever the order. */
static bool read_members(const struct toolcall *toolcall, const struct json *root, struct bytes *name, struct buf *args)
{
    const struct json *function =
        json_kind(json_get(root, "function")) == JSON_OBJECT ? json_get(root, "function") : root;
    const struct json *arguments = json_get(function, "arguments");
    if (arguments == NULL)
        arguments = json_get(function, "parameters");
    *name = json_string(json_get(function, "name"));
    if (name->length == 0 || toolcall->calls >= TOOLCALL_CALLS_MAX)
        return false;
    if (toolcall->bare && (!toolcall_is_known(toolcall, *name) || json_kind(arguments) != JSON_OBJECT))
        return false;
    struct json *inner = NULL;
    struct error ignored;
    switch (json_kind(arguments)) {
    case JSON_NULL:
        buf_append_text(args, "{}");
        return true;
    case JSON_OBJECT:
        json_write_value(args, arguments);
        return true;
    case JSON_STRING: { /* the object as a text, as the public API has it */
        bool ok = json_parse(json_string(arguments), &inner, &ignored) == STATUS_OK && json_kind(inner) == JSON_OBJECT;
        buf_append_bytes(args, json_string(arguments));
        json_free(inner);
        return ok;
    }
    default:
        return false;
    }
}

static void end_whole(struct toolcall *toolcall)
{
    struct json *root = NULL;
    struct error ignored;
    struct bytes name;
    struct buf args;
    buf_init(&args, PUSH_BYTES_MAX);
    struct bytes text = bytes_of(toolcall->held.data + toolcall->object, toolcall->held.length - toolcall->object);
    if (json_parse(text, &root, &ignored) == STATUS_OK && read_members(toolcall, root, &name, &args)) {
        toolcall_begin_call(toolcall, name);
        buf_append_bytes(&toolcall->args, buf_bytes(&args));
        toolcall_end_call(toolcall);
    } else {
        give_up(toolcall);
    }
    json_free(root);
    buf_free(&args);
}

/* The held bytes from `from` on are new. */
static void read_whole(struct toolcall *toolcall, size_t from)
{
    for (size_t i = from; i < toolcall->held.length; i++) {
        uint8_t byte = toolcall->held.data[i];
        if (byte == '<' && !toolcall->at.in_string && ends_with_tag(toolcall)) {
            CHECK(i + 1 == toolcall->held.length); /* the head would have ended here */
            toolcall->held.length--;
            give_up(toolcall);
            toolcall_feed(toolcall, byte);
            return;
        }
        if (deeper(&toolcall->at, byte)) {
            CHECK(i + 1 == toolcall->held.length);
            end_whole(toolcall);
            return;
        }
    }
    if (toolcall->held.length >= TOOLCALL_HELD_MAX)
        give_up(toolcall);
}

static void arguments(struct toolcall *toolcall, uint8_t byte)
{
    if (byte == '<' && !toolcall->at.in_string && ends_with_tag(toolcall)) {
        toolcall_end_call(toolcall); /* a brace is missing, but the call is over */
        if (!toolcall->done)
            toolcall_feed(toolcall, byte);
        return;
    }
    if (byte < 0x20 && toolcall->at.in_string && !toolcall->at.escaped) /* a raw line break would spoil the JSON */
        toolcall_escape(&toolcall->args, byte);
    else
        buf_append_u8(&toolcall->args, byte);
    if (!deeper(&toolcall->at, byte))
        return;
    toolcall->at = (struct toolcall_depth){0};
    toolcall->state = TOOLCALL_REST;
    if (toolcall->by_name || toolcall->syntax->style != TOOLCALL_OBJECT)
        toolcall_end_call(toolcall);
}

/* Members behind the arguments (an id), up to the object's brace. */
static void rest(struct toolcall *toolcall, uint8_t byte)
{
    bool first = toolcall->trigger == 0; /* nothing but blanks so far */
    bool ends = byte == '}' && !toolcall->at.in_string && toolcall->at.depth == 0;
    if (ends || (first && byte == '<' && ends_with_tag(toolcall))) { /* or only the outer brace is missing */
        toolcall_end_call(toolcall);
        toolcall_replay(toolcall, ends ? "" : "<", 0);
        return;
    }
    buf_append_u8(&toolcall->held, byte);
    bool wrong = first ? !bytes_is_blank(byte) && byte != ','
                       : byte == ']' && !toolcall->at.in_string && toolcall->at.depth == 0;
    if (wrong || toolcall->held.length >= TOOLCALL_HELD_MAX) {
        give_up(toolcall);
        return;
    }
    if (byte == ',')
        toolcall->trigger = toolcall->held.length;
    (void)deeper(&toolcall->at, byte);
}

/* Behind an object: the format's end, or what leads to the next call. */
static void close_call(struct toolcall *toolcall, uint8_t byte)
{
    const char *end = toolcall->syntax->close;
    struct buf *held = &toolcall->held;
    bool list = toolcall->in_list, llama = toolcall->syntax->bare;
    size_t matched = held->length - toolcall->trigger; /* trigger: the blanks */
    if (bytes_is_blank(byte) && (matched == 0 || llama) && held->length < TOOLCALL_BLANKS_MAX) {
        buf_append_u8(held, byte);
        toolcall->trigger += matched == 0;
    } else if (list && byte == ']') {
        toolcall->in_list = false;
        toolcall_clear_held(toolcall);
        toolcall->state = TOOLCALL_OUTSIDE;
    } else if (list ? byte == ',' : llama && (byte == ';' && matched == 0)) {
        buf_append_u8(held, byte);
        if (list) {
            toolcall->trigger = held->length;
            toolcall->state = TOOLCALL_HEAD;
        }
    } else if (llama && byte == '{') {
        toolcall->trigger = held->length;
        toolcall->state = TOOLCALL_HEAD;
        toolcall->bare = true; /* refused, all of it is content */
        read_head(toolcall, byte);
    } else if (!list && !llama && byte == (uint8_t)end[matched]) {
        buf_append_u8(held, byte);
        if (end[matched + 1] == '\0') {
            toolcall_clear_held(toolcall);
            toolcall->state = TOOLCALL_OUTSIDE;
        }
    } else {
        buf_append_u8(held, byte);
        toolcall_read_again(toolcall, 0);
    }
}

void toolcall_feed(struct toolcall *toolcall, uint8_t byte)
{
    switch (toolcall->state) {
    case TOOLCALL_OUTSIDE:
        outside(toolcall, byte);
        break;
    case TOOLCALL_HEAD:
        read_head(toolcall, byte);
        break;
    case TOOLCALL_WHOLE:
        buf_append_u8(&toolcall->held, byte);
        read_whole(toolcall, toolcall->held.length - 1);
        break;
    case TOOLCALL_ARGUMENTS:
        arguments(toolcall, byte);
        break;
    case TOOLCALL_REST:
        rest(toolcall, byte);
        break;
    case TOOLCALL_CLOSE:
        close_call(toolcall, byte);
        break;
    case TOOLCALL_FENCED:
        fenced(toolcall, byte);
        break;
    default:
        toolcall_named_feed(toolcall, byte);
    }
}

void toolcall_push(struct toolcall *toolcall, struct bytes text)
{
    if (toolcall->options.format == TOOLCALL_NONE) {
        put_content(toolcall, text);
    } else {
        for (size_t i = 0; i < text.length && !toolcall->done; i++)
            toolcall_feed(toolcall, text.data[i]);
    }
    flush(toolcall);
}

/* Would the held bytes have become a call? */
static bool begins_call(const struct toolcall *toolcall)
{
    const size_t length = toolcall->held.length - toolcall->trigger;
    if (toolcall->options.forced || toolcall->behind_call)
        return true;
    if (toolcall->state == TOOLCALL_OUTSIDE)
        return 2 * length >= strlen(toolcall->syntax->trigger);
    if (!toolcall->bare)
        return true;
    struct head head;
    (void)toolcall_head(bytes_of(toolcall->held.data + toolcall->trigger, length), toolcall->syntax->lists, false,
                        &head);
    return toolcall_is_known(toolcall, head.name);
}

void toolcall_finish(struct toolcall *toolcall, bool is_cut)
{
    if (toolcall->state == TOOLCALL_FENCED)
        finish_fenced(toolcall, is_cut);
    if (toolcall->state >= TOOLCALL_NAME)
        toolcall_named_finish(toolcall, is_cut);
    bool blanks = toolcall->state == TOOLCALL_OUTSIDE && toolcall->held.length == toolcall->trigger;
    bool syntax = toolcall->state == TOOLCALL_REST || toolcall->state == TOOLCALL_CLOSE;
    if (toolcall->done || syntax || (blanks && toolcall->behind_call) || (is_cut && begins_call(toolcall)))
        toolcall_clear_held(toolcall); /* the call's own, or blanks behind it */
    else
        give_up(toolcall);
    flush(toolcall);
}
