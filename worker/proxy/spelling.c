/* worker/proxy/spelling.c: see spelling.h. */
#include "worker/proxy/spelling.h"

#include <string.h>

#include "base/json/span.h"
#include "proto/passed.h"
#include "proto/settings.h"
#include "worker/kinds/parts.h"
#include "worker/proxy/chat_probes.h"

#define VARIABLES "chat_template_kwargs"
#define EFFORT    "reasoning_effort"
#define THINKS    "enable_thinking"

/* ---- options */

struct json *spelling_options(struct bytes body, struct bytes *rest)
{
    const uint8_t *end = memchr(body.data, '\n', body.length);
    const size_t length = end != NULL ? (size_t)(end - body.data) : 0;
    struct json *options = NULL;
    struct buf text;
    *rest = bytes_of(body.data + length, body.length - length);
    buf_init(&text, PASSED_BODY_BYTES_MAX);
    buf_append_bytes(&text, bytes_trim_end(bytes_of(body.data, length), ","));
    buf_append_u8(&text, '}');
    const enum status status = json_parse(buf_bytes(&text), &options, NULL);
    buf_free(&text);
    return status == STATUS_OK ? options : NULL;
}

static enum status write_options(const struct kind *kind, const struct json *options, struct json_writer *json,
                                 struct error *error)
{
    struct bytes name;
    const struct json *value;
    for (void *at = NULL; json_next(options, &at, &name, &value);) {
        const bool is_ours =
            setting_word_position(PASSED_DEVELOPERS "|" PASSED_RELAYED "|" PASSED_CACHE_KEY, name) >= 0;
        if (!is_ours && !kind->write_option(options, (const char *)name.data, json)) {
            return error_set(error, STATUS_UNSUPPORTED, "this use of '%s' can't be passed to the engine %s",
                             (const char *)name.data, kind->name);
        }
    }
    return STATUS_OK;
}

enum status spelling_check(const struct kind *kind, struct bytes body, struct error *error)
{
    struct json *options = spelling_options(body, &(struct bytes){0});
    if (options == NULL) {
        return error_set(error, STATUS_INVALID, "a passed body needs its options in its first line");
    }
    struct buf unused;
    buf_init(&unused, PASSED_BODY_BYTES_MAX);
    struct json_writer json = parts_begin(&unused);
    const enum status status = write_options(kind, options, &json, error);
    buf_free(&unused);
    json_free(options);
    return status;
}

/* ---- messages */

/* Before each item or member but its container's first. A string ends with a quote, so a bracket is always the container's. */
static struct buf *separate(struct buf *out)
{
    const struct bytes text = buf_bytes(out);
    const bool is_first = bytes_ends_with(text, BYTES_LITERAL("[")) || bytes_ends_with(text, BYTES_LITERAL("{"));
    buf_append_text(out, is_first ? "" : ",");
    return out;
}

static bool is_system(struct bytes message)
{
    return bytes_is(json_span_get(message, "role"), "\"system\"");
}

static void write_with_role(struct buf *out, struct bytes message, const char *role)
{
    buf_append_text(separate(out), "{\"role\":");
    json_write_text(out, role);
    for (struct json_span member; json_span_next(&message, &member);) {
        if (!bytes_is(member.key, "role")) {
            buf_append_bytes(separate(out), member.whole);
        }
    }
    buf_append_u8(out, '}');
}

static void write_developers(struct buf *out, struct bytes messages, const struct json *positions)
{
    size_t next = 0;
    struct json_span message;
    for (int64_t at = 0; json_span_next(&messages, &message); at++) {
        if (json_integer(json_at(positions, next), -1) == at) {
            write_with_role(out, message.whole, "developer");
            next++;
        } else {
            buf_append_bytes(separate(out), message.whole);
        }
    }
}

/* It stays escaped. */
static void add_string(struct buf *text, struct bytes string)
{
    if (string.length > 2 && string.data[0] == '"') {
        buf_append(text, string.data + 1, string.length - 2);
    }
}

static void add_content(struct buf *text, struct bytes content)
{
    add_string(text, content);
    struct bytes parts = bytes_starts_with(content, BYTES_LITERAL("[")) ? content : (struct bytes){0};
    const char *separator = "";
    for (struct json_span part; json_span_next(&parts, &part); separator = "\\n") {
        buf_append_text(text, separator);
        add_string(text, json_span_get(part.whole, "text"));
    }
}

/* Joins the system messages at the start, or all of them. Returns how many messages it has looked at. */
static size_t write_first_system(struct buf *out, struct bytes messages, bool joins_all)
{
    struct buf text;
    size_t count = 0;
    buf_init(&text, PASSED_BODY_BYTES_MAX);
    for (struct json_span message; json_span_next(&messages, &message); count++) {
        if (is_system(message.whole)) {
            buf_append_text(&text, text.length > 0 ? "\\n\\n" : "");
            add_content(&text, json_span_get(message.whole, "content"));
        } else if (!joins_all) {
            break;
        }
    }
    if (text.length > 0) {
        buf_append_text(out, "{\"role\":\"system\",\"content\":\"");
        buf_append_bytes(out, buf_bytes(&text));
        buf_append_text(out, "\"}");
    }
    buf_free(&text);
    return count;
}

static void write_one_system(struct buf *out, struct bytes messages, bool joins_all)
{
    const size_t joined = write_first_system(out, messages, joins_all);
    struct json_span message;
    for (size_t at = 0; json_span_next(&messages, &message); at++) {
        if (!is_system(message.whole)) {
            buf_append_bytes(separate(out), message.whole);
        } else if (at >= joined) {
            write_with_role(out, message.whole, "user");
        }
    }
}

/* ---- the rest */

/* The rows of spelling.h that apply to a body. */
struct edits {
    const struct json *developers; /* their positions; NULL: none */
    bool moves_system, joins_all, drops_switches, drops_effort, sets_thinking;
    bool changes_variables; /* by one of the last three */
};

static bool has_only_switches(struct bytes variables)
{
    for (struct json_span variable; json_span_next(&variables, &variable);) {
        if (setting_word_position(THINKS "|thinking|" EFFORT, variable.key) < 0) {
            return false;
        }
    }
    return true;
}

/* Quotes are escaped in a client's text, so that text can't look like the member that is searched for. */
static struct edits find_edits(const struct json *options, struct bytes rest, struct bytes variables, unsigned lacks)
{
    const bool may_have_conflict = (lacks & CHAT_UNUSED_EFFORT) && bytes_is(json_span_get(variables, THINKS), "false");
    return (struct edits){.developers = (lacks & CHAT_DEVELOPER) ? NULL : json_get(options, PASSED_DEVELOPERS),
                          .moves_system = (lacks & CHAT_LATE_SYSTEM) && bytes_contains(rest, "},{\"role\":\"system\""),
                          .joins_all = (lacks & CHAT_USER_ANYWHERE) != 0,
                          .drops_switches =
                              (lacks & CHAT_VARIABLES) && variables.length > 0 && has_only_switches(variables),
                          .drops_effort = may_have_conflict && !bytes_is(json_span_get(rest, EFFORT), "\"none\"")};
}

static void write_variables(struct buf *out, struct bytes variables, const struct edits *edits)
{
    if (edits->drops_switches) {
        return;
    }
    buf_append_text(out, ",\"" VARIABLES "\":{");
    for (struct json_span variable; json_span_next(&variables, &variable);) {
        const bool is_dropped = (edits->drops_effort && bytes_is(variable.key, EFFORT)) ||
                                (edits->sets_thinking && bytes_is(variable.key, THINKS));
        if (!is_dropped) {
            buf_append_bytes(separate(out), variable.whole);
        }
    }
    if (edits->sets_thinking) {
        buf_append_text(separate(out), "\"" THINKS "\":true");
    }
    buf_append_u8(out, '}');
}

static void write_member(struct buf *out, struct json_span member, const struct edits *edits)
{
    if ((edits->changes_variables && bytes_is(member.key, VARIABLES)) ||
        (edits->drops_effort && bytes_is(member.key, EFFORT))) {
        return;
    }
    if (!bytes_is(member.key, "messages") || (edits->developers == NULL && !edits->moves_system)) {
        buf_append_bytes(separate(out), member.whole);
        return;
    }
    buf_append_text(out, ",\"messages\":[");
    if (edits->developers != NULL) {
        write_developers(out, member.value, edits->developers);
    } else {
        write_one_system(out, member.value, edits->joins_all);
    }
    buf_append_u8(out, ']');
}

void spelling_write(const struct kind *kind, unsigned lacks, bool is_in_thoughts, struct bytes body,
                    struct json_writer *json)
{
    struct bytes rest;
    struct json *options = spelling_options(body, &rest);
    const bool sets_thinking = is_in_thoughts && !(lacks & CHAT_VARIABLES);
    const bool reads_variables = sets_thinking || (lacks & (CHAT_VARIABLES | CHAT_UNUSED_EFFORT)) != 0;
    const struct bytes variables = reads_variables ? json_span_get(rest, VARIABLES) : (struct bytes){0};
    struct edits edits = find_edits(options, rest, variables, lacks);
    edits.sets_thinking = sets_thinking;
    edits.changes_variables = edits.drops_switches || edits.drops_effort || sets_thinking;
    (void)write_options(kind, options, json, NULL);
    if (edits.changes_variables) {
        write_variables(json->out, variables, &edits);
    }
    if (edits.changes_variables || edits.developers != NULL || edits.moves_system) {
        for (struct json_span member; json_span_next(&rest, &member);) {
            write_member(json->out, member, &edits);
        }
    } else {
        buf_append_u8(json->out, ',');
    }
    buf_append_bytes(json->out, rest);
    json_free(options);
}
