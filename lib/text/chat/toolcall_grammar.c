/* toolcall_grammar: see toolcall_grammar.h. */
#include "text/chat/toolcall_grammar.h"

#include <string.h>

#include "base/check.h"
#include "base/json/json.h"

static void write_text(struct buf *out, const char *name, const char *text)
{
    if (text != NULL) {
        buf_printf(out, ", \"%s\": ", name);
        json_write_text(out, text);
    }
}

static void write_syntax(struct buf *out, const struct toolcall_syntax *syntax)
{
    buf_append_text(out, "\"form\": {\"trigger\": ");
    json_write_text(out, syntax->trigger);
    write_text(out, "first", syntax->first);
    write_text(out, "named", syntax->named);
    write_text(out, "end", syntax->end);
    write_text(out, "next", syntax->next);
    write_text(out, "close", syntax->close);
    write_text(out, "key", syntax->key);
    write_text(out, "text_value", syntax->text_value);
    write_text(out, "json_value", syntax->json_value);
    write_text(out, "value_end", syntax->value_end);
    write_text(out, "quote", syntax->quote);
    buf_append_u8(out, '}');
}

/* A format that engines know: its name, and the ids of its two tags. */
static void write_name(struct buf *out, enum toolcall_format calls, const struct marks *marks)
{
    const struct toolcall_syntax *syntax = toolcall_syntax(calls);
    buf_printf(out, "\"form\": \"%s\"", syntax->name);
    for (const struct mark *mark = marks->list; mark < marks->list + marks->count; mark++) {
        const bool opens = strcmp(mark->text, syntax->trigger) == 0;
        const bool closes = syntax->close != NULL && strcmp(mark->text, syntax->close) == 0;
        if (mark->calls == calls && !syntax->bare && (opens || closes))
            buf_printf(out, ", \"%s\": %u", opens ? "open" : "close", mark->id);
    }
}

void toolcall_grammar_write(struct buf *out, enum toolcall_format calls, enum reasoning_format thinking,
                            const struct marks *marks)
{
    const struct reasoning_syntax *reasoning = reasoning_syntax(thinking);
    const bool spelled = toolcall_syntax(calls)->first != NULL;
    if (spelled)
        write_syntax(out, toolcall_syntax(calls));
    else
        write_name(out, calls, marks);
    if (reasoning->answer != NULL) {
        write_text(out, "think", reasoning->open);
        write_text(out, "think_end", reasoning->close);
        write_text(out, "answer", reasoning->answer);
    } else if (!spelled) {
        return;
    }
    const char *comma = "";
    buf_append_text(out, ", \"marks\": [");
    for (const struct mark *mark = marks->list; mark < marks->list + marks->count; mark++) {
        if (mark_is_of(mark, calls, thinking)) {
            buf_printf(out, "%s{\"id\": %u", comma, mark->id);
            write_text(out, "text", mark->text);
            buf_append_u8(out, '}');
            comma = ", ";
        }
    }
    buf_append_u8(out, ']');
}
