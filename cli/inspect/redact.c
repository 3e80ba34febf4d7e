/* cli/inspect/redact.c: see redact.h. */
#include "cli/inspect/redact.h"

#include <fnmatch.h>

#include "base/input/value.h"
#include "proto/foreign/quotation.h"

/* Whether a quote opens the value of a secret, as in a server's print of its settings: 's3_secret': ' or hf_token=". */
static bool opens_secret(struct bytes before)
{
    const struct bytes label = bytes_trim_end(bytes_of(before.data, before.length - 1), " [\\");
    return value_ends_with_any(label, ":|=") && secrets_is_name(bytes_trim_end(label, ":='\"\\"));
}

/* The bytes at which a secret ends that follows `before`; NULL: none follows. */
static const char *secret_ends(struct bytes before, enum redact_form form, bool keeps_output)
{
    const char *rest = form == REDACT_JSON ? "\"" : "";
    if ((!keeps_output && quotation_follows(before)) || bytes_ends_with(before, BYTES_LITERAL("\"user\": \""))) {
        return rest;
    }
    if (keeps_output && form != REDACT_JSON && strchr("'\"", before.data[before.length - 1]) != NULL &&
        opens_secret(before)) {
        return "'\"\\";
    }
    switch (before.data[before.length - 1]) {
    case '=': /* an end user; a server's command line; a webhook, and the error that names its host */
        return (value_ends_with_any(before, " user=") && bytes_contains(before, " event=request ")) ||
                       (!keeps_output && value_ends_with_any(before, " command=") &&
                        bytes_contains(before, " room=engine ")) ||
                       (value_ends_with_any(before, " to=") && bytes_contains(before, " room=budgets "))
                   ? rest
                   : NULL;
    case '\'': /* SGLang prints its settings */
        return value_ends_with_any(before, "api_key='|api_key': '") ? "'\"" : NULL;
    case '/':
    case '-':
        return value_ends_with_any(before, "://|sk-shoal-") && !value_ends_with_any(before, "tcp://|ipc://") ? " \""
                                                                                                             : NULL;
    default:
        return NULL;
    }
}

static void redact_line(struct bytes line, enum redact_form form, const struct redact_rules *rules, struct buf *out)
{
    for (size_t at = 0; at < line.length;) {
        buf_append_u8(out, line.data[at++]);
        const char *ends = secret_ends(bytes_of(line.data, at), form, rules->keeps_output);
        if (ends != NULL) {
            buf_append_text(out, REDACTED);
            while (at < line.length && memchr(ends, line.data[at], strlen(ends)) == NULL) {
                at += line.data[at] == '\\' ? 2 : 1;
            }
        }
    }
    buf_append_u8(out, '\n');
}

/* An event or a failed CHECK, perhaps after the name that `shoal logs` puts first. */
static bool is_own(struct bytes line)
{
    char head[512];
    const char *blank = strchr(bytes_to_text(head, sizeof(head), line), ' ');
    const char *text = blank != NULL && blank[1] == ' ' ? blank + strspn(blank, " ") : head;
    const char *colon = text + strcspn(text, ": ");
    return fnmatch("ts=*Z level=* room=* event=*", text, 0) == 0 || fnmatch(":[1-9]*: check failed: *", colon, 0) == 0;
}

void redact_text(struct bytes text, enum redact_form form, const struct redact_rules *rules, struct buf *out)
{
    bool was_kept = true;
    struct buf rest;
    buf_init(&rest, out->max);
    for (size_t at = 0; at < text.length;) {
        const uint8_t *end = memchr(text.data + at, '\n', text.length - at);
        const struct bytes line =
            bytes_of(text.data + at, (end != NULL ? (size_t)(end - text.data) : text.length) - at);
        const bool is_kept = form != REDACT_LOG || rules->keeps_output || is_own(line);
        if (is_kept) {
            redact_line(line, form, rules, &rest);
        } else if (was_kept) {
            buf_append_text(&rest, "(another program's output is left out)\n");
        }
        was_kept = is_kept;
        at += line.length + 1;
    }
    secrets_hide(&rules->secrets, buf_bytes(&rest), form == REDACT_JSON, out);
    buf_free(&rest);
}

void redact_model(struct proto_view_model *model)
{
    for (size_t i = 0; i < model->engine_env_count; i++) {
        model->engine_env[i].name = secrets_name_of(model->engine_env[i].name);
    }
    struct bytes flag = BYTES_LITERAL("");
    for (size_t i = 0; i < model->engine_args_count; i++) {
        struct bytes *word = &model->engine_args[i].name;
        const bool is_flag = bytes_starts_with(*word, BYTES_LITERAL("--"));
        flag = is_flag ? secrets_name_of(*word) : flag;
        const struct bytes value = is_flag ? bytes_of(word->data + flag.length, word->length - flag.length) : *word;
        if (!secrets_is_number(value) || secrets_is_name(flag)) {
            *word = is_flag ? flag : BYTES_LITERAL(REDACTED);
        }
    }
    if (bytes_contains(model->request_defaults, "chat_template_kwargs")) { /* which may be texts for the prompt */
        model->request_defaults = BYTES_LITERAL(REDACTED);
    }
    if (bytes_contains(model->chat_template, "{")) { /* not a built-in one's name: it may have a system prompt */
        model->chat_template = BYTES_LITERAL(REDACTED);
    }
}
