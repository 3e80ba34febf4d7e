/* cli/models/chat_template.c: see chat_template.h. */
#include "cli/models/chat_template.h"

#include <string.h>

#include "base/file.h"
#include "base/hash.h"
#include "base/input/input.h"
#include "base/os/terminal.h"
#include "model/builtin_templates.h"
#include "text/chat/template.h"
#include "text/chat/toolcall_detect.h"

enum { PATH_BYTES = 4097 };

static bool is_source(struct bytes text)
{
    return bytes_contains(text, "{{") || bytes_contains(text, "{%");
}

static enum status check_source(struct bytes source, struct error *error)
{
    struct template *template = NULL;
    if (bytes_starts_with(bytes_trim(source, BYTES_BLANKS), BYTES_LITERAL("{")) &&
        bytes_contains(source, "\"chat_template\":")) {
        return error_set(error, STATUS_INVALID, "it is JSON: save the text of its chat_template member as a file");
    }
    if (!is_source(source) || memchr(source.data, 0, source.length) != NULL) {
        return error_set(error, STATUS_INVALID, "it is not a Jinja template");
    }
    enum status status = template_parse(source, &template, error);
    if (status == STATUS_OK && !template_names(template, "messages")) {
        status = error_set(error, STATUS_INVALID, "it never reads `messages`");
    }
    template_free(template);
    return status;
}

enum status chat_template_resolve(struct bytes *value, char room[CHAT_TEMPLATE_BYTES_MAX + 1], struct error *error)
{
    char path[PATH_BYTES] = "";
    enum status status = STATUS_OK;
    if (value->length == 0 || builtin_templates_write(*value, NULL)) {
        return STATUS_OK;
    }
    if (!is_source(*value)) {
        if (!file_exists(bytes_to_text(path, sizeof(path), *value))) {
            return error_set(
                error, STATUS_INVALID,
                "the chat template %.200s is neither a file nor a built-in one (" BUILTIN_TEMPLATES_NAMES ")", path);
        }
        struct buf text;
        buf_init(&text, CHAT_TEMPLATE_BYTES_MAX);
        status = input_read(path, CHAT_TEMPLATE_BYTES_MAX, &text, error);
        *value = bytes_of(bytes_to_text(room, CHAT_TEMPLATE_BYTES_MAX + 1, buf_bytes(&text)), text.length);
        buf_free(&text);
    }
    status = status == STATUS_OK ? check_source(*value, error) : status;
    if (status != STATUS_OK) {
        error_prefix(error, "chat template%s%.200s", path[0] != '\0' ? " " : "", path);
    }
    return status;
}

bool chat_template_abridge(const struct setting *setting, const void *record, struct buf *out)
{
    if (strcmp(setting->name, "chat_template") != 0 || !is_source(setting_text(setting, record))) {
        return false;
    }
    const struct bytes source = setting_text(setting, record);
    buf_printf(out, "(%zu bytes, hash %08x)", source.length, (unsigned)hash_xx64(source.data, source.length, 0));
    return true;
}

bool chat_template_loses_calls(const struct model_desc *desc, const struct proto_view_model *model)
{
    const bool detects = model->tool_format.length == 0 || bytes_is(model->tool_format, "auto");
    return detects && desc->pooling == MODEL_POOLING_NONE &&
           toolcall_is_unreadable(desc->tool_template != NULL ? desc->tool_template : desc->chat_template);
}

/* NULL: nothing is wrong. */
static const char *warning_of(const struct model_desc *desc, const struct proto_view_model *model)
{
    if (desc->chat_template == NULL) {
        return " has no chat template, so it serves only /v1/completions. For chats, set --chat-template to a Jinja "
               "file or a built-in one (" BUILTIN_TEMPLATES_NAMES
               "), or let another engine render them with --pass chat";
    }
    if (model->chat_template.length == 0 && builtin_templates_is_used(desc)) {
        return " uses a built-in chat template, whose paragraph about tools differs from the publisher's. For the "
               "publisher's wording and levels of reasoning effort, set --chat-template to a Jinja file, or use --pass "
               "chat";
    }
    return chat_template_loses_calls(desc, model) ? " refuses requests with tools: " TOOLCALL_UNREADABLE : NULL;
}

void chat_template_warn(const struct proto_view_model *before, const struct proto_view_model *after)
{
    struct model_desc *desc = NULL;
    struct error warning = {0};
    char path[PATH_BYTES];
    if (settings_are_of_adapter(after) || (before != NULL && !settings_change_weights(before, after)) ||
        model_open(bytes_to_text(path, sizeof(path), after->path), &(struct model_options){.vocab_only = true}, &desc,
                   &warning) != STATUS_OK) {
        return;
    }
    const bool chats = desc->pooling == MODEL_POOLING_NONE &&
                       builtin_templates_apply(desc, after->chat_template, &warning) == STATUS_OK;
    const char *text = chats ? warning_of(desc, after) : NULL;
    if (text != NULL) {
        (void)error_set(&warning, STATUS_INVALID, "%.200s%s", path, text);
        terminal_clean_line(warning.text);
        terminal_say("Warning", warning.text);
    }
    model_close(desc);
}
