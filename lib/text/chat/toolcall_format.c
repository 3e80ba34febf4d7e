/* toolcall_format: see toolcall_format.h. */
#include "text/chat/toolcall_format.h"

#include "base/check.h"

#define DEEPSEEK_MARKS                                                                                                 \
    {                                                                                                                  \
        "<｜tool▁calls▁begin｜>", "<｜tool▁call▁begin｜>", "<｜tool▁sep｜>", "<｜tool▁call▁end｜>",                    \
            "<｜tool▁calls▁end｜>"                                                                               \
    }

/* DeepSeek's markup language, whose versions differ in the name of the outermost element, and in a space. */
/* clang-format off */
#define DSML(space, element) \
    .style = TOOLCALL_TAGS, .trigger = "<｜DSML｜" space element ">", .close = "\n</｜DSML｜" space element ">", \
    .first = "\n<｜DSML｜" space "invoke name=\"", .next = "\n<｜DSML｜" space "invoke name=\"", .named = "\">\n", \
    .key = "<｜DSML｜" space "parameter name=\"", .value_end = "</｜DSML｜" space "parameter>\n", \
    .text_value = "\" string=\"true\">", .json_value = "\" string=\"false\">", .end = "</｜DSML｜" space "invoke>", \
    .drops_trigger = true, .loose_value = "\">", .marks = {"｜DSML｜"}

static const struct toolcall_syntax formats[TOOLCALL_FORMAT_COUNT] = {
    [TOOLCALL_NONE] = {"none", TOOLCALL_OBJECT, .trigger = ""},
    [TOOLCALL_HERMES] = {"hermes", TOOLCALL_OBJECT,
        .trigger = "<tool_call>", .close = "</tool_call>",
        .marks = {"<tool_call>", "</tool_call>"}},
    [TOOLCALL_MISTRAL] = {"mistral", TOOLCALL_OBJECT,
        .trigger = "[TOOL_CALLS]", .lists = true, .short_ids = true,
        .marks = {"[TOOL_CALLS]", "[ARGS]", "[CALL_ID]"}},
    [TOOLCALL_LLAMA3] = {"llama3", TOOLCALL_OBJECT,
        .trigger = "<|python_tag|>", .bare = true,
        .marks = {"<|python_tag|>"}},
    [TOOLCALL_GRANITE] = {"granite", TOOLCALL_OBJECT,
        .trigger = "<|tool_call|>", .first = "[{\"name\": \"", .named = "\", \"arguments\": ", .end = "}",
        .next = ", {\"name\": \"", .close = "]", .lists = true,
        .marks = {"<|tool_call|>"}},
    [TOOLCALL_QWEN_XML] = {"qwen-xml", TOOLCALL_TAGS,
        .trigger = "<tool_call>", .first = "\n<function=", .named = ">\n", .end = "</function>",
        .key = "<parameter=", .text_value = ">\n", .value_end = "\n</parameter>\n",
        .next = "\n</tool_call>\n<tool_call>\n<function=", .close = "\n</tool_call>", .drops_trigger = true,
        .drops_value_end = true, .marks = {"<tool_call>", "</tool_call>"}},
    [TOOLCALL_SEED] = {"seed", TOOLCALL_TAGS,
        .trigger = "<seed:tool_call>", .first = "\n<function=", .named = ">\n", .end = "</function>",
        .key = "<parameter=", .text_value = ">", .value_end = "</parameter>\n",
        .next = "\n</seed:tool_call>\n<seed:tool_call>\n<function=", .close = "\n</seed:tool_call>", .drops_trigger = true,
        .drops_value_end = true, .marks = {"<seed:tool_call>", "</seed:tool_call>"}},
    [TOOLCALL_GLM] = {"glm", TOOLCALL_TAGS,
        .trigger = "<tool_call>", .first = "", .named = "^", .end = "</tool_call>",
        .key = "<arg_key>", .text_value = "</arg_key>^<arg_value>", .value_end = "</arg_value>^",
        .next = "^<tool_call>", .close = "", .loose_value = "</arg_key>",
        .marks = {"<tool_call>", "</tool_call>", "<arg_key>", "</arg_key>", "<arg_value>", "</arg_value>"}},
    [TOOLCALL_MINIMAX] = {"minimax", TOOLCALL_TAGS,
        .trigger = "<minimax:tool_call>", .first = "\n<invoke name=\"", .named = "\">\n", .end = "</invoke>",
        .key = "<parameter name=\"", .text_value = "\">", .value_end = "</parameter>\n",
        .next = "\n<invoke name=\"", .close = "\n</minimax:tool_call>", .drops_trigger = true,
        .marks = {"<minimax:tool_call>", "</minimax:tool_call>"}},
    [TOOLCALL_DEEPSEEK_R1] = {"deepseek-r1", TOOLCALL_JSON,
        .trigger = "<｜tool▁calls▁begin｜>", .first = "<｜tool▁call▁begin｜>function<｜tool▁sep｜>",
        .named = "\n```json\n", .end = "\n```<｜tool▁call▁end｜>",
        .next = "\n<｜tool▁call▁begin｜>function<｜tool▁sep｜>", .close = "<｜tool▁calls▁end｜>",
        .marks = DEEPSEEK_MARKS},
    [TOOLCALL_DEEPSEEK_V31] = {"deepseek-v3.1", TOOLCALL_JSON,
        .trigger = "<｜tool▁calls▁begin｜>", .first = "<｜tool▁call▁begin｜>",
        .named = "<｜tool▁sep｜>", .end = "<｜tool▁call▁end｜>",
        .next = "<｜tool▁call▁begin｜>", .close = "<｜tool▁calls▁end｜>",
        .unlisted = true,
        .marks = DEEPSEEK_MARKS},
    [TOOLCALL_DEEPSEEK_V32] = {"deepseek-v3.2", DSML("", "function_calls")},
    [TOOLCALL_DEEPSEEK_V4] = {"deepseek-v4", DSML("", "tool_calls")},
    [TOOLCALL_DEEPSEEK_V41] = {"deepseek-v4.1", DSML(" ", "calls")},
    [TOOLCALL_KIMI] = {"kimi", TOOLCALL_JSON,
        .trigger = "<|tool_calls_section_begin|>", .first = "<|tool_call_begin|>functions.",
        .named = ":#<|tool_call_argument_begin|>", .end = "<|tool_call_end|>",
        .next = "<|tool_call_begin|>functions.", .close = "<|tool_calls_section_end|>", .named_ids = true,
        .loose_first = "<|tool_call_begin|>",
        .marks = {"<|tool_calls_section_begin|>", "<|tool_call_begin|>", "<|tool_call_argument_begin|>",
                  "<|tool_call_end|>", "<|tool_calls_section_end|>"}},
    [TOOLCALL_GEMMA4] = {"gemma4", TOOLCALL_QUOTED,
        .trigger = "<|tool_call>", .first = "call:", .named = "", .quote = "<|\"|>", .end = "<tool_call|>",
        .next = "<|tool_call>call:", .close = "", .loose_first = ":",
        .marks = {"<|tool_call>", "<tool_call|>", "<|\"|>"}},
    /* reasoning_channels.c rewrites the header of every call to this one. The token that ends a call ends the answer. */
    [TOOLCALL_HARMONY] = {"harmony", TOOLCALL_JSON,
        .trigger = "<|channel|>commentary to=functions.", .trigger_end = "to=functions.", .first = "",
        .named = " <|constrain|>json<|message|>", .end = "", .close = "", .thoughts = "thinking",
        .marks = {"<|channel|>", "<|constrain|>", "<|message|>"}},
    /* In these two, reasoning_channels.c drops the header of each message. */
    [TOOLCALL_MUSE] = {"muse", TOOLCALL_TAGS,
        .trigger = "<atem:function_calls>", .first = "\n<atem:invoke name=\"", .named = "\">\n", .end = "</atem:invoke>",
        .key = "<atem:parameter name=\"", .text_value = "\">", .value_end = "</atem:parameter>\n",
        .next = "\n<atem:invoke name=\"", .close = "\n</atem:function_calls>", .address = " to=", .addressed = "<|message|>",
        .drops_trigger = true},
    [TOOLCALL_INKLING] = {"inkling", TOOLCALL_JSON,
        .trigger = "<|content_invoke_tool_json|>", .first = "{\"name\":~\"", .named = "\",~\"args\":~", .end = "}",
        .close = "", .address = "", .addressed = "",
        .marks = {"<|content_invoke_tool_json|>"}},
};
/* clang-format on */

const struct toolcall_syntax *toolcall_syntax(enum toolcall_format format)
{
    CHECK(format < TOOLCALL_FORMAT_COUNT);
    return &formats[format];
}

const char *toolcall_format_name(enum toolcall_format format)
{
    return toolcall_syntax(format)->name;
}

struct bytes toolcall_trigger(enum toolcall_format format)
{
    const struct toolcall_syntax *syntax = toolcall_syntax(format);
    return bytes_of_text(syntax->trigger_end != NULL ? syntax->trigger_end : syntax->trigger);
}
