/* Promises, for what agents send in the three APIs: every tool is offered to the model, what no model can read leaves a
 * note and is named, and marks in a raw prompt are tokens only where the model's entry says so. */
#include "router/dialects/dialects.h"
#include "router/openai/bound.h"
#include "tests/unit/router/lab.h"
#include "text/chat/message.h"

static struct openai_request request;
static struct openai_error error;

/* Single quotes stand for double ones. */
static bool try_read(const char *path, const char *members)
{
    struct buf body;
    buf_init(&body, 1 << 20);
    buf_printf(&body, "{'model':'m',%s}", members);
    for (size_t i = 0; i < body.length; i++)
        body.data[i] = body.data[i] == '\'' ? '"' : body.data[i];
    openai_request_free(&request);
    const bool ok = dialect_read(dialects_find_endpoint(bytes_of_text(path)), &request, buf_bytes(&body), &error);
    buf_free(&body);
    return ok;
}

static void must_read(const char *path, const char *members)
{
    if (!try_read(path, members))
        fail_msg("%.300s: %s", members, error.message);
}

/* The names of the offered tools; the messages as "role:text" with the names of their calls; what was ignored. */
static void expect(const char *path, const char *members, const char *tools, const char *messages, const char *ignored)
{
    must_read(path, members);
    openai_images_name_dropped(&request.images, &request.ignored);
    assert_true(openai_images_omit(&request.images, request.model, "", &request.ignored, &error));
    struct buf out;
    buf_init(&out, 1 << 16);
    const struct json *list = json_get(request.context, "tools");
    for (size_t i = 0; i < json_count(list); i++)
        buf_printf(&out, "%s%s", i > 0 ? " " : "", json_text(json_get(json_get(json_at(list, i), "function"), "name")));
    assert_string_equal(buf_text(&out), tools);
    assert_int_equal(request.tools.count, json_count(list));
    buf_clear(&out);
    list = json_get(request.context, "messages");
    for (size_t i = 0; i < json_count(list); i++) {
        const struct json *message = json_at(list, i), *calls = message_calls(message);
        buf_printf(&out, "%s%s:", i > 0 ? "|" : "", json_text(json_get(message, "role")));
        message_write_text(&out, message);
        for (size_t j = 0; j < json_count(calls); j++)
            buf_printf(&out, "%s()", json_text(json_get(json_get(json_at(calls, j), "function"), "name")));
    }
    assert_string_equal(buf_text(&out), messages);
    assert_string_equal(buf_text(&request.ignored.names), ignored);
    buf_free(&out);
}

#define RESPONSES   "/v1/responses"
#define MESSAGES    "/v1/messages"
#define CHAT        "/v1/chat/completions"
#define Q           "{'role':'user','content':'q'}"
#define FUNCTION(n) "{'type':'function','name':'" n "','parameters':{}}"
#define GROUP                                                                                                          \
    "{'type':'namespace','name':'crm','description':'All about it','tools':[" FUNCTION("f") "," FUNCTION("g") "]}"
#define TOOL(n)   "{'name':'" n "','input_schema':{}}"
#define USE       "{'role':'assistant','content':[{'type':'tool_use','id':'c','name':'f','input':{}}]}"
#define RESULT(b) "{'role':'user','content':[{'type':'tool_result','tool_use_id':'c','content':[" b "]}]}"

static void tools_of_namespaces_and_items_are_offered(void **state)
{
    (void)state;
    expect(RESPONSES,
           "'tools':[" GROUP
           "," FUNCTION("f") "],'input':[{'type':'function_call','call_id':'c','namespace':'crm',"
                             "'name':'f','arguments':'{}'},{'type':'function_call_output','call_id':'c','output':'r'}]",
           "crm__f crm__g f", "assistant:crm__f()|tool:r", "");
    const struct json *first = json_get(json_at(request.tools.list, 0), "function");
    assert_string_equal(json_text(json_get(first, "description")), "About all tools of crm: All about it");
    expect(RESPONSES, "'input':[{'type':'additional_tools','role':'developer','tools':[" FUNCTION("f") "]}," Q "]", "f",
           "user:q", "");
    expect(RESPONSES,
           "'tools':[{'type':'tool_search','execution':'client'}," GROUP "],'input':[" Q ",{'type':'tool_search_call',"
           "'call_id':'c','execution':'client','arguments':{}},{'type':'tool_search_output','call_id':'c','execution':"
           "'client','tools':[" GROUP "," FUNCTION("h") "]}]",
           "tool_search crm__f crm__g h", "user:q|assistant:tool_search()|tool:crm__f, crm__g, h can be called now.",
           "");
    must_read(RESPONSES, "'input':'q','tools':[{'type':'namespace','name':'a.b','tools':[" FUNCTION(
                             "f") "]},"
                                  "{'type':'namespace','name':'a b','tools':[" FUNCTION("f") "]}]");
    assert_int_equal(request.tools.count, 2);
    assert_false(
        try_read(RESPONSES, "'input':'q','tools':[" GROUP "," FUNCTION("crm__f") "]")); /* neither is dropped */
}

static void a_choice_finds_its_tools(void **state)
{
    (void)state;
#define OFFER "'input':'q','tools':[" GROUP "," FUNCTION("h") "],'tool_choice':"
    expect(RESPONSES, OFFER "{'type':'allowed_tools','mode':'auto','tools':[{'type':'function','name':'h'}]}", "h",
           "user:q", "");
    expect(RESPONSES, OFFER "{'type':'allowed_tools','mode':'required','tools':[{'type':'namespace','name':'crm'}]}",
           "crm__f crm__g", "user:q", "");
    assert_int_equal(request.tools.choice, OPENAI_CHOOSE_REQUIRED);
    expect(RESPONSES, OFFER "{'type':'allowed_tools','mode':'auto','tools':[{'type':'web_search'}]}", "", "user:q", "");
    assert_false(try_read(RESPONSES, OFFER "{'type':'allowed_tools','mode':'required','tools':[]}"));
    must_read(RESPONSES, OFFER "{'type':'function','name':'g','namespace':'crm'}");
    assert_true(request.tools.choice == OPENAI_CHOOSE_NAMED && request.tools.named == 1);
    expect(CHAT,
           "'messages':[" Q "],'tools':[{'type':'function','function':{'name':'f'}},{'type':'function','function':{"
           "'name':'g'}}],'tool_choice':{'type':'allowed_tools','allowed_tools':{'mode':'auto','tools':[{'type':"
           "'function','function':{'name':'g'}}]}}",
           "g", "user:q", "");
}

static void what_only_the_vendor_reads_leaves_a_note(void **state)
{
    (void)state;
    expect(RESPONSES,
           "'tools':[{'type':'clock'},{'type':'tool_search'}],'input':[" Q ",{'type':'web_search_call','id':'w'},"
           "{'role':'assistant','content':'a'},{'type':'mcp_call','output':'7'}," Q "]",
           "",
           "user:q|system:[web_search_call omitted: that tool is not available here]|system:[mcp_call omitted: that "
           "tool is not available here. Its output was:]\n7|assistant:a|user:q",
           "tools[0].clock, tools[1].tool_search, input[1].web_search_call, input[3].mcp_call");
    assert_false(try_read(RESPONSES, "'input':'q','tools':[{'type':'shell','environment':{'type':'container_auto'}}]"));
    expect(RESPONSES, "'input':[{'type':'function_call_output','call_id':'c','output':[{'type':'input_image'}]}]", "",
           "tool:[input_image omitted: you can only read text]", "input[0].output[0].input_image");
    expect(MESSAGES, "'messages':[" USE "," RESULT("{'type':'text','text':'t'},{'type':'image'}") "]", "",
           "assistant:f()|tool:t\n[image omitted: you can only read text]", "messages[1].content[0].content[1].image");
    expect(CHAT, "'messages':[{'role':'tool','tool_call_id':'c','content':[{'type':'image_url'}]}]", "",
           "tool:[image_url omitted: you can only read text]", "messages[0].content[0].image_url");
    expect(MESSAGES,
           "'messages':[{'role':'assistant','content':[{'type':'compaction','content':'So far.'},"
           "{'type':'mcp_tool_listing'},{'type':'fallback'}]}," Q "]",
           "", "assistant:So far.|user:q", "messages[0].content[1].mcp_tool_listing, messages[0].content[2].fallback");
}

static void tools_change_within_a_conversation(void **state)
{
    (void)state;
#define CHANGE(how, name) "{'type':'tool_" how "','tool':{'type':'tool_reference','name':'" name "'}}"
    expect(MESSAGES,
           "'tools':[" TOOL("f") "," TOOL(
               "g") "],'messages':[" Q
                    ",{'role':'system','content':[" CHANGE("removal", "f") "," CHANGE("removal", "g") "," CHANGE(
                        "addition", "g") ",{'type':'tool_addition','tool':{'type':'tool_definition',"
                                         "'definition':" TOOL("h") "}}]}]",
           "g h", "user:q", "");
    expect(MESSAGES, "'messages':[" USE "," RESULT("{'type':'tool_reference','tool_name':'g'}") "]", "",
           "assistant:f()|tool:You can call g.", "");
}

static void every_api_has_the_same_limit_of_tools(void **state)
{
    (void)state;
    static const struct {
        const char *path, *start, *before_name, *after_name;
        size_t count_max;
    } apis[] = {{CHAT, "'messages':[" Q "]", "'type':'function','function':{", "}", OPENAI_AGENT_TOOLS_MAX},
                {RESPONSES, "'input':'q'", "'type':'function',", "", OPENAI_AGENT_TOOLS_MAX},
                {MESSAGES, "'messages':[" Q "]", "'input_schema':{},", "", OPENAI_AGENT_TOOLS_MAX}};
    for (size_t i = 0; i < 2 * COUNT_OF(apis); i++) {
        struct buf members;
        buf_init(&members, 1 << 20);
        buf_printf(&members, "%s,'tools':[", apis[i / 2].start);
        for (size_t j = 0; j < apis[i / 2].count_max + i % 2; j++)
            buf_printf(&members, "%s{%s'name':'t%zu'%s}", j > 0 ? "," : "", apis[i / 2].before_name, j,
                       apis[i / 2].after_name);
        buf_append_u8(&members, ']');
        assert_int_equal(try_read(apis[i / 2].path, buf_text(&members)), i % 2 == 0);
        buf_free(&members);
    }
}

static void too_many_strict_schemas_are_refused(void **state)
{
    (void)state;
    struct text_model *words = lab_words_new();
    struct buf members;
    struct bound bound;
    words->toolcall = TOOLCALL_HERMES;
    words->grammars = grammar_maker_new(words->desc, 1);
    buf_init(&members, 1 << 20);
    buf_append_text(&members, "'input':'q','tools':[");
    for (size_t i = 0; i < 1000; i++)
        buf_printf(&members, "%s{'type':'function','name':'t%zu','strict':true}", i > 0 ? "," : "", i);
    buf_append_u8(&members, ']');
    must_read(RESPONSES, buf_text(&members));
    assert_false(bound_make(words, &request, &(struct ids){0}, &bound, &error));
    assert_string_equal(error.param, "tools");
    grammar_maker_free(words->grammars);
    words->grammars = NULL;
    buf_free(&members);
    lab_words_free(words);
}

enum specials { SPECIALS_TEXT, SPECIALS_AUTO, SPECIALS_TOKENS };

static void assert_prompt(const struct text_model *words, enum specials specials, const char *members, size_t count,
                          uint32_t first)
{
    struct ids ids;
    ids_init(&ids, 100);
    must_read("/v1/completions", members);
    openai_request_settle(&request, specials == SPECIALS_TOKENS, (struct bytes){0}, (struct bytes){0});
    request.text_prompts = specials == SPECIALS_TEXT;
    assert_true(text_model_encode(words, &request, 0, 0, &ids, &error));
    assert_int_equal(ids.count, count);
    assert_int_equal(ids.data[0], first);
    ids_free(&ids);
}

static void marks_in_a_raw_prompt_are_tokens_unless_the_model_says_text(void **state)
{
    (void)state;
    struct text_model *words = lab_words_new();
    assert_prompt(words, SPECIALS_TEXT, "'prompt':'<|end|>a'", 8, '<');
    assert_prompt(words, SPECIALS_AUTO, "'prompt':'<|end|>a'", 2, LAB_EOS);
    assert_prompt(words, SPECIALS_TOKENS, "'prompt':'<|end|>a'", 2, LAB_EOS);
    words->infill = (struct infill){.is_known = true, .suffix_first = true, .prefix = 'P', .suffix = 'S', .middle = -1};
    assert_prompt(words, SPECIALS_AUTO, "'prompt':[1,2],'suffix':'<|end|>'", 11, 'S');
    assert_prompt(words, SPECIALS_TOKENS, "'prompt':[1,2],'suffix':'<|end|>'", 5, 'S');
    lab_words_free(words);
}

static int free_request(void **state)
{
    (void)state;
    openai_request_free(&request);
    return 0;
}

static void messages_follow_or_refuse_what_changes_the_conversation(void **state)
{
    (void)state;
#define SUMMARY(text)                                                                                                  \
    "{'role':'assistant','content':[{'type':'text','text':'a'},{'type':'compaction','content':" text "}]}"
#define REMINDER(text) "{'role':'system','content':'" text "','clear_at':'next_user_message'}"
    expect(MESSAGES, "'system':'s','messages':[" SUMMARY("'x'") "," Q "," SUMMARY("'y'") "," Q "]", "",
           "system:s|assistant:y|user:q", "");
    expect(MESSAGES, "'messages':[" Q "," SUMMARY("'x'") "]", "", "user:x", "");
    expect(MESSAGES, "'messages':[" Q "," SUMMARY("null") "," Q "]", "", "user:q|assistant:a|user:q",
           "messages[1].content[1].compaction");
    expect(MESSAGES, "'messages':[" REMINDER("old") "," Q "," REMINDER("new") "]", "", "user:q|system:new", "");
    expect(MESSAGES,
           "'output_config':{'effort':'high'},'messages':[" Q ",{'role':'system','output_config':{'effort':'low'}}]",
           "", "user:q", "");
    assert_true(json_is_string(json_get(request.root, "reasoning_effort"), "low"));
    expect(MESSAGES, "'thread':{'type':'create'},'messages':[" Q "]", "", "user:q", "thread");
    must_read(MESSAGES "/count_tokens", "'compaction':{'type':'summarize'},'messages':[" Q "]");
    static const char *const refused[][2] = {
        {"'thread':{'type':'continue'},'messages':[" Q "]", "thread"},
        {"'compaction':{'type':'other'},'messages':[" Q "]", "compaction"},
        {"'resumption':{'type':'enabled','token':'t'},'messages':[" Q "]", "resumption.token"},
        {"'messages':[{'role':'system','content':'s','clear_at':'noon'}]", "messages[0].clear_at"},
        {"'messages':[{'role':'system','output_config':{}}]", "messages[0].content"},
    };
    for (size_t i = 0; i < COUNT_OF(refused); i++) {
        assert_false(try_read(MESSAGES, refused[i][0]));
        assert_string_equal(error.param, refused[i][1]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_follow_or_refuse_what_changes_the_conversation),
        cmocka_unit_test(tools_of_namespaces_and_items_are_offered),
        cmocka_unit_test(a_choice_finds_its_tools),
        cmocka_unit_test(what_only_the_vendor_reads_leaves_a_note),
        cmocka_unit_test(tools_change_within_a_conversation),
        cmocka_unit_test(every_api_has_the_same_limit_of_tools),
        cmocka_unit_test(too_many_strict_schemas_are_refused),
        cmocka_unit_test(marks_in_a_raw_prompt_are_tokens_unless_the_model_says_text),
    };
    return cmocka_run_group_tests(tests, NULL, free_request);
}
