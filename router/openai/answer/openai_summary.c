/* openai_summary: see openai_summary.h. */
#include "router/openai/answer/openai_summary.h"

#include <string.h>

#include "router/openai/openai_translate.h"
#include "text/chat/message.h"

static const char INSTRUCTIONS[] =
    "Stop working, and summarize this conversation. Your summary will replace it, so whoever goes on will know nothing "
    "else. "
    "State what the user wants and has ruled out, what has been done and found, and what remains to do. Keep the exact "
    "names, paths, commands and values that are still needed. Answer with the summary alone, and call no tool.";

void openai_summary_ask(struct openai_request *request, struct bytes instructions)
{
    struct json *chat = request->root, *added = json_new_array();
    const bool is_given = bytes_trim(instructions, BYTES_BLANKS).length > 0;
    request->summarizes = true;
    json_push(added, message_new("user", is_given ? instructions : BYTES_LITERAL(INSTRUCTIONS)));
    (void)json_extend(chat, "messages", added);
    json_free(added);
    /* These would bind the answer. The choices that stay decide which tools the prompt has. */
    const struct json *choice = json_get(chat, "tool_choice");
    if (!json_is_string(choice, "none") &&
        !json_is_string(json_get(json_get(choice, "allowed_tools"), "mode"), "auto")) {
        openai_put(chat, "tool_choice", json_share(NULL));
    }
    openai_put(chat, "response_format", json_share(NULL));
    openai_put(chat, "stop", json_share(NULL));
}

const char *openai_summary_fault(struct bytes text, const char *finish)
{
    if (strcmp(finish, "length") == 0) {
        return "The summary was cut off. Compact earlier, or allow more output tokens.";
    }
    return bytes_trim(text, BYTES_BLANKS).length == 0 ? "The model wrote no summary. Try again." : NULL;
}
