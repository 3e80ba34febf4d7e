/* What a request says about its answer's form: every field that binds it, one at a time, and what is refused by name.
 */
#include <string.h>

#include "base/check.h"
#include "router/openai/openai_request.h"
#include "tests/unit/router/support.h"

static struct openai_request request;
static struct openai_error error;

static bool body_with(enum openai_kind kind, const char *members)
{
    struct buf body;
    buf_init(&body, 1 << 20);
    buf_printf(&body, "{\"model\":\"m\",%s,%s}",
               kind == OPENAI_CHAT ? "\"messages\":[{\"role\":\"user\",\"content\":\"hi\"}]" : "\"prompt\":\"hi\"",
               members);
    /* The request's views point into the body only until it is parsed: its tree has copies. */
    bool taken = openai_request_read(&request, kind, buf_bytes(&body), &error);
    buf_free(&body);
    return taken;
}

static void assert_bound(enum openai_kind kind, const char *members, enum proto_grammar grammar, const char *source,
                         const char *param)
{
    struct buf out;
    if (!body_with(kind, members)) {
        fail_msg("%s: %s", members, error.message);
    }
    buf_init(&out, 1 << 20);
    openai_format_write(&request.format, &out);
    assert_int_equal(request.format.kind, grammar);
    assert_string_equal(buf_text(&out), source);
    assert_string_equal(request.format.param, param);
    buf_free(&out);
    openai_request_free(&request);
}

static void each_field_binds_the_answer(void **state)
{
    (void)state;
    assert_bound(OPENAI_CHAT, "\"response_format\":{\"type\":\"text\"}", PROTO_GRAMMAR_NONE, "", "");
    assert_bound(OPENAI_CHAT, "\"response_format\":null", PROTO_GRAMMAR_NONE, "", "");
    assert_bound(OPENAI_CHAT, "\"response_format\":{\"type\":\"json_object\"}", PROTO_GRAMMAR_JSON_OBJECT, "",
                 "response_format");
    /* The schema's keys stay in their order: it is the documents' order. */
    assert_bound(OPENAI_CHAT,
                 "\"response_format\":{\"type\":\"json_schema\",\"json_schema\":{\"name\":\"x\",\"strict\":true,"
                 "\"description\":\"d\",\"schema\":{\"type\":\"object\",\"properties\":{\"z\":{},\"a\":{}}}}}",
                 PROTO_GRAMMAR_JSON_SCHEMA, "{\"type\":\"object\",\"properties\":{\"z\":{},\"a\":{}}}",
                 "response_format.json_schema.schema");
    /* … beside the type, as llama.cpp and older clients have it, or left out: any object */
    assert_bound(OPENAI_CHAT, "\"response_format\":{\"type\":\"json_object\",\"schema\":{\"minProperties\":1}}",
                 PROTO_GRAMMAR_JSON_SCHEMA, "{\"minProperties\":1}", "response_format.schema");
    assert_bound(OPENAI_CHAT, "\"response_format\":{\"type\":\"json_schema\",\"schema\":{\"minProperties\":1}}",
                 PROTO_GRAMMAR_JSON_SCHEMA, "{\"minProperties\":1}", "response_format.schema");
    assert_bound(OPENAI_CHAT,
                 "\"response_format\":{\"type\":\"json_schema\",\"json_schema\":{\"name\":\"x\",\"schema\":null}}",
                 PROTO_GRAMMAR_JSON_OBJECT, "", "response_format");
    for (int kind = OPENAI_CHAT; kind <= OPENAI_COMPLETION; kind++) {
        const enum openai_kind of = (enum openai_kind)kind;
        assert_bound(of, "\"guided_json\":{\"type\":\"null\"}", PROTO_GRAMMAR_JSON_SCHEMA, "{\"type\":\"null\"}",
                     "guided_json");
        assert_bound(of, "\"guided_json\":\"{\\\"type\\\": 3}\"", PROTO_GRAMMAR_JSON_SCHEMA, "{\"type\": 3}",
                     "guided_json");
        assert_bound(of, "\"guided_regex\":\"a\\\\d\"", PROTO_GRAMMAR_REGEX, "a\\d", "guided_regex");
        assert_bound(of, "\"guided_choice\":[\"a\",\"b\"]", PROTO_GRAMMAR_CHOICE, "[\"a\",\"b\"]", "guided_choice");
        assert_bound(of, "\"guided_grammar\":\"root ::= \\\"a\\\"\"", PROTO_GRAMMAR_EBNF, "root ::= \"a\"",
                     "guided_grammar");
        assert_bound(of, "\"guided_grammar\":\"\\ufeffroot ::= \\r\\n\"", PROTO_GRAMMAR_EBNF, "root ::= \r\n",
                     "guided_grammar");
        assert_bound(of, "\"guided_json\":\"\\ufeff{}\"", PROTO_GRAMMAR_JSON_SCHEMA, "{}", "guided_json");
        assert_bound(of, "\"structured_outputs\":{\"regex\":\"a\",\"json\":null}", PROTO_GRAMMAR_REGEX, "a",
                     "structured_outputs.regex");
        assert_bound(of, "\"structured_outputs\":{\"json_object\":true}", PROTO_GRAMMAR_JSON_OBJECT, "",
                     "structured_outputs.json_object");
        assert_bound(of, "\"structured_outputs\":{\"json_object\":false}", PROTO_GRAMMAR_NONE, "", "");
    }
    assert_true(body_with(OPENAI_CHAT, "\"json_whitespace\":\"lines\",\"guided_json\":{}"));
    assert_int_equal(request.format.space, 2);
    openai_request_free(&request);
}

static void what_nobody_knows_is_named(void **state)
{
    (void)state;
    static const struct {
        const char *members, *ignored;
    } cases[] = {
        {"\"response_format\":{\"type\":\"text\",\"schema\":{}}", "response_format.schema"},
        {"\"response_format\":{\"type\":\"json_object\",\"x\":1,\"y\":null}", "response_format.x"},
        {"\"response_format\":{\"type\":\"json_schema\",\"json_schema\":{\"name\":\"a\",\"$defs\":{}}}",
         "response_format.json_schema.$defs"},
        {"\"structured_outputs\":{\"regex\":\"a\",\"backend\":\"x\",\"structural_tag\":false}",
         "structured_outputs.backend"},
        {"\"tools\":[{\"type\":\"function\",\"function\":{\"name\":\"f\"}}],\"tool_choice\":{\"type\":\"function\","
         "\"function\":{\"name\":\"f\",\"x\":1},\"y\":2},\"parallel_tool_calls\":false",
         "tool_choice.y, tool_choice.function.x"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf names;
        buf_init(&names, 1000);
        if (!body_with(OPENAI_CHAT, cases[i].members)) {
            fail_msg("%s: %s", cases[i].members, error.message);
        }
        openai_ignored_write(&request.ignored, &names);
        assert_string_equal(buf_text(&names), cases[i].ignored);
        buf_free(&names);
        openai_request_free(&request);
    }
}

static void what_is_wrong_is_refused_by_name(void **state)
{
    (void)state;
#define SCHEMA(members) "\"response_format\":{\"type\":\"json_schema\",\"json_schema\":" members "}"
#define TOOLS           "\"tools\":[{\"type\":\"function\",\"function\":{\"name\":\"f\"}}]"
    static const struct {
        const char *members, *param;
    } refusals[] = {
        {"\"response_format\":3", "response_format"},
        {"\"response_format\":{}", "response_format.type"},
        {"\"response_format\":{\"type\":\"xml\"}", "response_format.type"},
        {"\"response_format\":{\"type\":\"json_schema\"}", "response_format.json_schema"},
        {SCHEMA("3"), "response_format.json_schema"},
        {SCHEMA("{\"schema\":{}}"), "response_format.json_schema.name"},
        {SCHEMA("{\"name\":\"a b\",\"schema\":{}}"), "response_format.json_schema.name"},
        {SCHEMA("{\"name\":\"a\",\"schema\":[]}"), "response_format.json_schema.schema"},
        {SCHEMA("{\"name\":\"a\",\"schema\":{},\"strict\":1}"), "response_format.json_schema.strict"},
        {"\"response_format\":{\"type\":\"json_object\",\"schema\":[]}", "response_format.schema"},
        {"\"guided_json\":3", "guided_json"},
        {"\"guided_regex\":[]", "guided_regex"},
        {"\"guided_choice\":\"a\"", "guided_choice"},
        {"\"guided_choice\":[]", "guided_choice"},
        {"\"guided_choice\":[\"a\",3]", "guided_choice[1]"},
        {"\"guided_grammar\":3", "guided_grammar"},
        {"\"structured_outputs\":3", "structured_outputs"},
        {"\"structured_outputs\":{\"structural_tag\":{}}", "structured_outputs.structural_tag"},
        {"\"structured_outputs\":{\"json_object\":1}", "structured_outputs.json_object"},
        {"\"json_whitespace\":\"tabs\"", "json_whitespace"},
        {"\"guided_regex\":\"a\",\"guided_json\":{}", "guided_json"},
        {"\"response_format\":{\"type\":\"json_object\"},\"guided_regex\":\"a\"", "guided_regex"},
        {"\"guided_regex\":\"a\",\"ignore_eos\":true", "ignore_eos"},
        {"\"tool_choice\":\"required\",\"ignore_eos\":true," TOOLS, "ignore_eos"},
    };
    for (size_t i = 0; i < COUNT_OF(refusals); i++) {
        if (body_with(OPENAI_CHAT, refusals[i].members)) {
            fail_msg("taken: %s", refusals[i].members);
        }
        assert_int_equal(error.http_status, 400);
        assert_string_equal(error.param, refusals[i].param);
    }
    /* calls, or the format */
    assert_true(body_with(OPENAI_CHAT, "\"guided_regex\":\"\\ufeffa\"," TOOLS));
    struct buf out;
    buf_init(&out, 100);
    openai_format_write_value(&request.format, &out);
    assert_string_equal(buf_text(&out), "\"a\"");
    buf_free(&out);
    openai_request_free(&request);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_field_binds_the_answer),
        cmocka_unit_test(what_nobody_knows_is_named),
        cmocka_unit_test(what_is_wrong_is_refused_by_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
