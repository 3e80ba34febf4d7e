/* toolcall_detect: see toolcall_detect.h. */
#include "text/chat/toolcall_detect.h"

#include <string.h>

#include "base/check.h"
#include "text/chat/reasoning.h"
#include "text/chat/toolcall.h"
#include "text/chat/toolcall_history.h"

#define QUESTION "When is high water?"
#define NAME     "tide_table"
#define SAMPLE_START                                                                                                   \
    "{\"tools\": [{\"type\": \"function\", \"function\": {\"name\": \"" NAME "\", \"description\": \"Tides\", "        \
    "\"parameters\": {\"type\": \"object\", \"required\": [\"harbour\"], \"properties\": {\"harbour\": "               \
    "{\"type\": \"string\", \"description\": \"Where\"}}}}}], "                                                        \
    "\"messages\": [{\"role\": \"user\", \"content\": \"" QUESTION "\"}"

static const char ASKED[] = SAMPLE_START "]}";
static const char CALLED[] =
    SAMPLE_START ", {\"role\": \"assistant\", \"content\": \"\", \"tool_calls\": [{\"id\": \"a1b2c3d4e\", \"type\": "
                 "\"function\", \"function\": {\"name\": \"" NAME "\", \"arguments\": {\"harbour\": \"Brest\"}}}]}]}";

enum toolcall_format toolcall_format_of(struct bytes source)
{
    if (bytes_contains(source, "[TOOL_CALLS]"))
        return TOOLCALL_MISTRAL;
    if (bytes_contains(source, "<tool_call>")) /* other formats write tags inside */
        return bytes_contains(source, "<function=") || bytes_contains(source, "<arg_key>") ? TOOLCALL_NONE
                                                                                           : TOOLCALL_HERMES;
    if (bytes_contains(source, "<|start_header_id|>") && bytes_contains(source, "\"parameters\""))
        return TOOLCALL_LLAMA3;
    for (enum toolcall_format format = TOOLCALL_LLAMA3; format < TOOLCALL_FORMAT_COUNT; format++)
        if (bytes_contains(source, toolcall_syntax(format)->trigger))
            return format;
    return TOOLCALL_NONE;
}

/* The text is empty where the template fails. */
static void render(const struct template *template, const char *chat, enum toolcall_format format,
                   struct template_result *result)
{
    struct json *root = NULL;
    struct error ignored = {0};
    CHECK(json_parse(bytes_of_text(chat), &root, &ignored) == STATUS_OK);
    struct json *fitted = toolcall_history(format, root);
    const struct template_context context = {.root = fitted != NULL ? fitted : root,
                                             .bos_token = "",
                                             .eos_token = "",
                                             .add_generation_prompt = chat == ASKED,
                                             .fit_content = true};
    if (template_render(template, &context, result, &ignored) != STATUS_OK)
        buf_clear(&result->text);
    json_free(fitted);
    json_free(root);
}

/* What the model would have written: all that follows the prompt, or the question if the prompt is written otherwise. */
static const char *answer_in(const struct buf *chat, const struct buf *prompt)
{
    const char *answer = "";
    if (prompt->length > 0 && bytes_starts_with(buf_bytes(chat), buf_bytes(prompt)))
        return buf_text(chat) + prompt->length;
    for (const char *at = buf_text(chat); (at = strstr(at, QUESTION)) != NULL;)
        answer = at += strlen(QUESTION);
    return answer;
}

static void on_content(void *owner, struct bytes text)
{
    (void)owner;
    (void)text;
}

static void on_call(void *owner, size_t index, struct bytes text)
{
    if (index == 0)
        buf_append_bytes(owner, text);
}

static bool reads_back(enum toolcall_format format, enum reasoning_format thinking, const char *answer)
{
    struct buf thoughts, content, call;
    buf_init(&thoughts, TOOLCALL_HELD_MAX);
    buf_init(&content, TOOLCALL_HELD_MAX);
    buf_init(&call, TOOLCALL_HELD_MAX);
    struct reasoning reasoning;
    reasoning_init(&reasoning, thinking, false);
    reasoning_push(&reasoning, bytes_of_text(answer), &thoughts, &content);
    reasoning_free(&reasoning);
    struct toolcall toolcall;
    const struct toolcall_options options = {.format = format, .names = &BYTES_LITERAL(NAME), .names_count = 1};
    toolcall_init(&toolcall, &options, &(struct toolcall_out){&call, on_content, on_call, on_call});
    toolcall_push(&toolcall, buf_bytes(&content));
    toolcall_free(&toolcall);
    const bool does = bytes_starts_with(buf_bytes(&call), BYTES_LITERAL(NAME "{")) &&
                      bytes_contains(buf_bytes(&call), "\"harbour\"") && bytes_contains(buf_bytes(&call), "\"Brest\"");
    buf_free(&thoughts);
    buf_free(&content);
    buf_free(&call);
    return does;
}

/* The answer has the format's trigger, and then markup that the format doesn't have. */
static bool only_resembles(enum toolcall_format format, const char *answer)
{
    const char *trigger = toolcall_syntax(format)->trigger, *after = strstr(answer, trigger);
    if (after == NULL)
        return false;
    after += strlen(trigger);
    after += strspn(after, " \n");
    return *after != '{' && !(toolcall_syntax(format)->lists && *after == '[');
}

enum toolcall_format toolcall_detect(const struct template *template, struct bytes source)
{
    enum toolcall_format mentioned = toolcall_format_of(source), found = TOOLCALL_NONE;
    if (template == NULL)
        return mentioned;
    struct template_result prompt, chat;
    render(template, ASKED, TOOLCALL_NONE, &prompt);
    for (enum toolcall_format format = TOOLCALL_HERMES; format < TOOLCALL_FORMAT_COUNT && found == TOOLCALL_NONE;
         format++) {
        render(template, CALLED, format, &chat);
        const char *answer = answer_in(&chat.text, &prompt.text);
        if (reads_back(format, reasoning_format_of(source), answer))
            found = format;
        else if (format == mentioned && only_resembles(format, answer))
            mentioned = TOOLCALL_NONE;
        template_result_free(&chat);
    }
    template_result_free(&prompt);
    return found != TOOLCALL_NONE ? found : mentioned;
}

bool toolcall_is_unreadable(const char *source)
{
    struct template *template = NULL;
    const bool is_unreadable =
        source != NULL && template_parse(bytes_of_text(source), &template, &(struct error){0}) == STATUS_OK &&
        template_names(template, "tools") && toolcall_detect(template, bytes_of_text(source)) == TOOLCALL_NONE;
    template_free(template);
    return is_unreadable;
}
