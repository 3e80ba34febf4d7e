/* toolcall_grammar: see toolcall_grammar.h. */
#include "text/chat/toolcall_grammar.h"

#include <string.h>

#include "base/json/writer.h"

static void write_text(struct json_writer *json, const char *name, const char *text)
{
    if (text != NULL)
        json_add_text(json, name, text);
}

static void write_syntax(struct json_writer *json, const struct toolcall_syntax *syntax)
{
    json_begin_object(json, "form");
    json_add_text(json, "trigger", syntax->trigger);
    write_text(json, "first", syntax->first);
    write_text(json, "named", syntax->named);
    write_text(json, "end", syntax->end);
    write_text(json, "next", syntax->next);
    write_text(json, "close", syntax->close);
    write_text(json, "key", syntax->key);
    write_text(json, "text_value", syntax->text_value);
    write_text(json, "json_value", syntax->json_value);
    write_text(json, "value_end", syntax->value_end);
    write_text(json, "quote", syntax->quote);
    json_end(json);
}

/* A format that engines know: its name, and the ids of its two tags. */
static void write_name(struct json_writer *json, enum toolcall_format calls, const struct marks *marks)
{
    const struct toolcall_syntax *syntax = toolcall_syntax(calls);
    json_add_text(json, "form", syntax->name);
    for (const struct mark *mark = marks->list; mark < marks->list + marks->count; mark++) {
        const bool opens = strcmp(mark->text, syntax->trigger) == 0;
        const bool closes = syntax->close != NULL && strcmp(mark->text, syntax->close) == 0;
        if (mark->calls == calls && !syntax->bare && (opens || closes))
            json_add_count(json, opens ? "open" : "close", mark->id);
    }
}

void toolcall_grammar_write(struct buf *out, enum toolcall_format calls, enum reasoning_format thinking,
                            const struct marks *marks)
{
    struct json_writer members = json_writer_of(out, JSON_SPACED), *json = &members;
    const struct reasoning_syntax *reasoning = reasoning_syntax(thinking);
    const bool spelled = toolcall_syntax(calls)->first != NULL;
    if (spelled)
        write_syntax(json, toolcall_syntax(calls));
    else
        write_name(json, calls, marks);
    if (reasoning->answer != NULL) {
        write_text(json, "think", reasoning->open);
        write_text(json, "think_end", reasoning->close);
        write_text(json, "answer", reasoning->answer);
        write_text(json, "address", toolcall_syntax(calls)->address);
        write_text(json, "addressed", toolcall_syntax(calls)->addressed);
    } else if (!spelled && thinking == REASONING_NONE) {
        return;
    }
    json_begin_array(json, "marks");
    for (const struct mark *mark = marks->list; mark < marks->list + marks->count; mark++) {
        if (mark_is_of(mark, spelled ? calls : TOOLCALL_NONE, thinking)) {
            json_begin_object(json, NULL);
            json_add_count(json, "id", mark->id);
            write_text(json, "text", mark->text);
            json_end(json);
        }
    }
    json_end(json);
}

void toolcall_grammar_write_section(struct buf *out, enum reasoning_format thinking, bool is_open)
{
    buf_append_text(out, ", ");
    struct json_writer members = json_writer_of(out, JSON_SPACED);
    write_text(&members, "gap", "^^");
    write_text(&members, "think", is_open ? NULL : reasoning_syntax(thinking)->open);
    write_text(&members, "think_end", is_open ? NULL : reasoning_syntax(thinking)->close);
}
