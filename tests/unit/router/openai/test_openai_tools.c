/* What a request says about tools: the list, the choice, and the answer to what breaks their rules. */
#include "router/openai/openai_request.h"
#include "tests/unit/router/support.h"

static struct openai_request request;
static struct openai_error error;

#define TOOL(name) "{\"type\":\"function\",\"function\":{\"name\":\"" name "\"}}"

static bool chat_with(const char *members)
{
    char body[1 << 14];
    int length = snprintf(body, sizeof(body),
                          "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"hi\"}],%s}", members);
    assert_in_range(length, 1, sizeof(body) - 1);
    error = (struct openai_error){0};
    return openai_request_read(&request, OPENAI_CHAT, bytes_of_text(body), &error);
}

static void tools_are_read_and_shown_to_the_template(void **state)
{
    (void)state;
    assert_true(
        chat_with("\"parallel_tool_calls\":false,\"tools\":[{\"type\":\"function\",\"function\":{\"name\":\"get_time\","
                  "\"description\":\"d\",\"strict\":true,\"parameters\":{\"type\":\"object\"}}}," TOOL("b-2") "]"));
    const struct openai_tools *tools = &request.tools;
    assert_int_equal(tools->count, 2);
    assert_int_equal(tools->choice, OPENAI_CHOOSE_AUTO);
    assert_false(tools->parallel);
    assert_true(bytes_equal(tools->tools[0].name, BYTES_LITERAL("get_time")) && tools->tools[0].strict);
    assert_true(json_is_string(json_get(tools->tools[0].parameters, "type"), "object"));
    assert_true(tools->tools[1].parameters == NULL && !tools->tools[1].strict);
    assert_int_equal(json_count(json_get(request.context, "tools")), 2);
    openai_request_free(&request);
}

static void none_hides_them(void **state)
{
    (void)state;
    assert_true(chat_with("\"tools\":[" TOOL("a") "],\"tool_choice\":\"none\""));
    assert_int_equal(request.tools.choice, OPENAI_CHOOSE_NONE);
    assert_true(json_get(request.context, "tools") == NULL);
    openai_request_free(&request);
    assert_true(chat_with("\"tools\":[]"));
    assert_int_equal(request.tools.choice, OPENAI_CHOOSE_NONE);
    assert_true(request.tools.parallel);
    openai_request_free(&request);
}

/* The struct alone: what is done with it is the request's. */
static bool read_tools(const char *body, struct openai_tools *out, struct json **root)
{
    struct error why;
    error = (struct openai_error){0};
    assert_int_equal(json_parse(bytes_of_text(body), root, &why), STATUS_OK);
    return openai_tools_read(out, *root, OPENAI_AGENT_TOOLS_MAX, &error);
}

static void a_choice_is_a_word_or_a_name(void **state)
{
    (void)state;
    struct openai_tools tools;
    struct json *root;
    assert_true(read_tools("{\"tools\":[" TOOL("a") "," TOOL("b") "],\"tool_choice\":\"required\"}", &tools, &root));
    assert_int_equal(tools.choice, OPENAI_CHOOSE_REQUIRED);
    openai_tools_free(&tools);
    json_free(root);
    assert_true(read_tools("{\"tools\":[" TOOL("a") "," TOOL("b") "],\"tool_choice\":{\"type\":\"function\","
                                                                  "\"function\":{\"name\":\"b\"}}}",
                           &tools, &root));
    assert_int_equal(tools.choice, OPENAI_CHOOSE_NAMED);
    assert_int_equal(tools.named, 1);
    openai_tools_free(&tools);
    json_free(root);
}

static void rules(void **state)
{
    (void)state;
    static const struct {
        const char *members, *param, *code;
    } refusals[] = {
        {"\"tools\":{}", "tools", "invalid_type"},
        {"\"tools\":[1]", "tools[0]", "invalid_type"},
        {"\"tools\":[{}]", "tools[0].type", "missing_required_parameter"},
        {"\"tools\":[{\"type\":\"web_search\"}]", "tools[0].type", "invalid_value"},
        {"\"tools\":[{\"type\":\"function\"}]", "tools[0].function", "missing_required_parameter"},
        {"\"tools\":[{\"type\":\"function\",\"function\":{}}]", "tools[0].function.name", "missing_required_parameter"},
        {"\"tools\":[" TOOL("a b") "]", "tools[0].function.name", "invalid_value"},
        {"\"tools\":[" TOOL("") "]", "tools[0].function.name", "invalid_value"},
        {"\"tools\":[" TOOL("a") "," TOOL("a") "]", "tools[1].function.name", "invalid_value"},
        {"\"tools\":[{\"type\":\"function\",\"function\":{\"name\":\"a\",\"parameters\":[]}}]",
         "tools[0].function.parameters", "invalid_type"},
        {"\"tools\":[{\"type\":\"function\",\"function\":{\"name\":\"a\",\"strict\":1}}]", "tools[0].function.strict",
         "invalid_type"},
        {"\"tools\":[{\"type\":\"function\",\"function\":{\"name\":\"a\",\"description\":1}}]",
         "tools[0].function.description", "invalid_type"},
        {"\"tool_choice\":\"required\"", "tool_choice", "invalid_value"},
        {"\"tool_choice\":\"maybe\"", "tool_choice", "invalid_value"},
        {"\"tool_choice\":3", "tool_choice", "invalid_type"},
        {"\"tools\":[" TOOL("a") "],\"tool_choice\":{\"type\":\"custom\"}", "tool_choice.type", "invalid_value"},
        {"\"tools\":[" TOOL("a") "],\"tool_choice\":{\"type\":\"function\"}", "tool_choice.function.name",
         "missing_required_parameter"},
        {"\"tools\":[" TOOL("a") "],\"tool_choice\":{\"type\":\"function\",\"function\":{\"name\":\"b\"}}",
         "tool_choice", "invalid_value"},
        {"\"parallel_tool_calls\":1", "parallel_tool_calls", "invalid_type"},
    };
    for (size_t i = 0; i < COUNT_OF(refusals); i++) {
        if (chat_with(refusals[i].members)) {
            fail_msg("taken: %s", refusals[i].members);
        }
        assert_string_equal(error.param, refusals[i].param);
        assert_string_equal(error.code, refusals[i].code);
        assert_int_equal(error.http_status, 400);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(tools_are_read_and_shown_to_the_template),
        cmocka_unit_test(none_hides_them),
        cmocka_unit_test(a_choice_is_a_word_or_a_name),
        cmocka_unit_test(rules),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
