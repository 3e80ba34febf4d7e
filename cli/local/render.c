/* cli/local/render: `shoal render`: a chat template over its variables, offline: one context, or JSON lines. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/input/input.h"
#include "base/mem.h"
#include "cli/common/command.h"
#include "cli/common/lines.h"
#include "cli/local/texts.h"
#include "model/builtin_templates.h"
#include "text/chat/template.h"

struct render_options {
    bool jsonl;
    const char *template_path, *now;
};

struct render_command {
    const struct render_options *options;
    struct texts texts;     /* with MODEL */
    char *bos, *eos;        /* the model's special texts; NULL: none */
    struct buf source;      /* the template of lines that bring none */
    struct buf tool_source; /* of those among them that bring tools; empty: the same */
    bool has_source;
    int64_t now_s;
    /* Lines in a row mostly bring the same template: the last one is kept, parsed. */
    struct template *parsed;
    struct buf parsed_source;
};

static const struct opts_entry entries[] = {
    {"jsonl", 0, OPTS_FLAG, offsetof(struct render_options, jsonl), NULL, 0, 0, NULL, NULL,
     "Read contexts as JSON lines from standard input; write texts as JSON lines in the same order"},
    {"template", 0, OPTS_TEXT, offsetof(struct render_options, template_path), NULL, 0, 0, NULL, "FILE",
     "Use this template instead of the model's: a file, or a built-in one (" BUILTIN_TEMPLATES_NAMES ")"},
    {"now", 0, OPTS_TEXT, offsetof(struct render_options, now), NULL, 0, 0, NULL, "TIME",
     "Time for strftime_now: seconds since 1970, or \"YYYY-MM-DD HH:MM:SS\" (default: now, in UTC)"},
};

static const struct opts opts = {
    .usage = "shoal render [options] [MODEL]",
    .summary = "Renders a chat template (Jinja, as used by Hugging Face) with the given variables.",
    .details =
        "Reads one context from standard input, a JSON object with messages, tools, add_generation_prompt and so on,\n"
        "and prints the text as is. The template comes from MODEL (a .gguf file or a folder) or --template;\n"
        "if there are tools and MODEL has a template named tool_use, that one is used.\n"
        "\n"
        "With --jsonl, each input line is {\"id\", \"context\"} and may have its own \"template\". Each output line "
        "is\n"
        "{\"id\", \"text\"} or {\"id\", \"error\", \"kind\"}; any error makes the exit code 1. Kinds are Jinja's\n"
        "exceptions: TemplateSyntaxError, TemplateError (raise_exception), UndefinedError, TypeError, …\n"
        "bos_token and eos_token default to MODEL's; tools and documents default to none.",
    .examples = "  echo '{\"messages\": [{\"role\": \"user\", \"content\": \"Hi\"}]}' | shoal render m.gguf",
    .entries = entries,
    .entries_count = COUNT_OF(entries),
    .positional_max = 1,
};

static enum status parse_now(const char *text, int64_t *out, struct error *error)
{
    if (text == NULL) {
        *out = (int64_t)(clock_wall_us() / 1000000);
        return STATUS_OK;
    }
    char *end;
    errno = 0;
    long long seconds = strtoll(text, &end, 10);
    if (errno == 0 && end != text && *end == '\0') {
        *out = seconds;
        return STATUS_OK;
    }
    static const char *const forms[] = {"%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M:%S", "%Y-%m-%d"};
    for (size_t i = 0; i < COUNT_OF(forms); i++) {
        struct tm tm = {0};
        const char *rest = strptime(text, forms[i], &tm);
        if (rest != NULL && *rest == '\0') {
            *out = (int64_t)timegm(&tm);
            return STATUS_OK;
        }
    }
    return error_set(error, STATUS_INVALID, "--now must be seconds since 1970 or YYYY-MM-DD HH:MM:SS, not '%.40s'",
                     text);
}

/* The template of the source, parsed now or before. */
static enum status parsed(struct render_command *command, struct bytes source, struct error *error)
{
    if (command->parsed != NULL && bytes_equal(buf_bytes(&command->parsed_source), source))
        return STATUS_OK;
    template_free(command->parsed);
    command->parsed = NULL;
    buf_clear(&command->parsed_source);
    buf_append_bytes(&command->parsed_source, source);
    return template_parse(source, &command->parsed, error);
}

static enum status render(struct render_command *command, struct bytes source, const struct json *root,
                          struct template_result *result, struct error *error)
{
    *result = (struct template_result){0};
    enum status status = parsed(command, source, error);
    if (status != STATUS_OK) {
        result->fault = template_parse_fault(status);
        return status;
    }
    const struct template_context context = {.root = root,
                                             .bos_token = json_get(root, "bos_token") == NULL ? command->bos : NULL,
                                             .eos_token = json_get(root, "eos_token") == NULL ? command->eos : NULL,
                                             .named_tokens =
                                                 command->texts.desc != NULL ? command->texts.desc->named_tokens : NULL,
                                             .now_s = command->now_s};
    return template_render(command->parsed, &context, result, error);
}

/* The model's template for this context: the one named tool_use where there are tools and it has one. */
static struct bytes source_for(const struct render_command *command, const struct json *root)
{
    bool tools = json_kind(json_get(root, "tools")) != JSON_NULL && command->tool_source.length > 0;
    return buf_bytes(tools ? &command->tool_source : &command->source);
}

static enum status answer(void *owner, const struct json *line, struct buf *out, const char **kind, struct error *error)
{
    struct render_command *command = owner;
    const struct json *template = json_get(line, "template"), *root = json_get(line, "context");
    if (template != NULL ? json_kind(template) != JSON_STRING : !command->has_source)
        return error_set(error, STATUS_INVALID, "\"template\" must be a string%s",
                         template == NULL ? ": there is no MODEL" : "");
    if (root != NULL && json_kind(root) != JSON_OBJECT)
        return error_set(error, STATUS_INVALID, "\"context\" must be an object");
    struct template_result result;
    struct bytes source = template != NULL ? json_string(template) : source_for(command, root);
    enum status status = render(command, source, root, &result, error);
    if (status == STATUS_OK) {
        buf_append_text(out, ",\"text\":");
        json_write_string(out, buf_bytes(&result.text));
    } else {
        *kind = template_fault_name(result.fault);
    }
    template_result_free(&result);
    return status;
}

static enum status print_text(struct render_command *command, struct error *error)
{
    struct buf source;
    struct json *root = NULL;
    struct template_result result = {0};
    enum status status = lines_read_text(NULL, &source, error);
    if (status == STATUS_OK && !command->has_source)
        status = error_set(error, STATUS_INVALID, "give a MODEL with a chat template, or --template");
    if (status == STATUS_OK)
        status = input_json(buf_bytes(&source), &root, error);
    if (status == STATUS_OK && json_kind(root) != JSON_OBJECT)
        status = error_set(error, STATUS_INVALID, "the context must be a JSON object");
    if (status == STATUS_OK) {
        status = render(command, source_for(command, root), root, &result, error);
        if (status != STATUS_OK)
            error_prefix(error, "%s", template_fault_name(result.fault));
    }
    if (status == STATUS_OK && fwrite(result.text.data, 1, result.text.length, stdout) != result.text.length)
        status = error_set(error, STATUS_IO, "the output cannot be written");
    template_result_free(&result);
    json_free(root);
    buf_free(&source);
    return status;
}

static enum status open_command(struct render_command *command, const char *model, struct error *error)
{
    const struct render_options *options = command->options;
    enum status status = parse_now(options->now, &command->now_s, error);
    if (status == STATUS_OK && model != NULL)
        status = texts_open(model, false, &command->texts, error);
    if (status != STATUS_OK)
        return status;
    const struct model_desc *desc = command->texts.desc;
    if (desc != NULL) {
        command->bos = texts_piece(&command->texts, desc->bos_id);
        command->eos = desc->eos_count > 0 ? texts_piece(&command->texts, desc->eos_ids[0]) : NULL;
    }
    if (options->template_path != NULL) {
        command->has_source = true;
        if (!file_exists(options->template_path) &&
            builtin_templates_write(bytes_of_text(options->template_path), &command->source))
            return STATUS_OK;
        return input_read(options->template_path, LINES_LINE_BYTES_MAX, &command->source, error);
    }
    if (desc != NULL && desc->chat_template != NULL) {
        command->has_source = true;
        buf_append(&command->source, desc->chat_template, desc->chat_template_length);
    }
    if (desc != NULL && desc->tool_template != NULL) {
        command->has_source = true;
        buf_append(&command->tool_source, desc->tool_template, desc->tool_template_length);
    }
    return STATUS_OK;
}

int command_render(int argc, char **argv)
{
    struct render_options options = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    struct render_command command = {.options = &options};
    struct error error = {0};
    buf_init(&command.source, LINES_LINE_BYTES_MAX);
    buf_init(&command.tool_source, LINES_LINE_BYTES_MAX);
    buf_init(&command.parsed_source, LINES_LINE_BYTES_MAX);
    enum status status = open_command(&command, positional_count > 0 ? positional[0] : NULL, &error);
    if (status == STATUS_OK && options.jsonl) {
        exit_code = lines_run("render", answer, &command);
    } else {
        if (status == STATUS_OK)
            status = print_text(&command, &error);
        exit_code = status == STATUS_OK ? EXIT_OK : command_fail("render", status, &error);
    }
    template_free(command.parsed);
    texts_close(&command.texts);
    mem_free(command.bos);
    mem_free(command.eos);
    buf_free(&command.source);
    buf_free(&command.tool_source);
    buf_free(&command.parsed_source);
    return exit_code;
}
