/* /v1/responses: its body as a chat's, its errors in its own words, its events in order. */
#include "router/openai/answer/openai_answer.h"
#include "router/responses/openai_responses.h"
#include "router/responses/openai_responses_answer.h"
#include "router/responses/responses_dialect.h"
#include "tests/unit/router/lab.h"

static struct openai_request request;
static struct openai_error error;

static bool read(const char *body)
{
    error = (struct openai_error){0};
    return dialect_read(&responses_dialect.endpoints[0], &request, bytes_of_text(body), &error);
}

static void assert_json(const struct json *value, const char *expected)
{
    struct buf out;
    buf_init(&out, 1 << 16);
    json_write_value(&out, value);
    assert_string_equal(buf_text(&out), expected);
    buf_free(&out);
}

static void items_become_messages(void **state)
{
    (void)state;
    assert_true(read("{\"model\":\"m\",\"instructions\":\"Be brief.\",\"input\":\"Hi\"}"));
    assert_json(json_get(request.context, "messages"),
                "[{\"role\":\"system\",\"content\":\"Be brief.\"},{\"role\":\"user\",\"content\":\"Hi\"}]");
    openai_request_free(&request);

    assert_true(read("{\"model\":\"m\",\"input\":["
                     "{\"role\":\"user\",\"content\":[{\"type\":\"input_text\",\"text\":\"a\"}]},"
                     "{\"type\":\"reasoning\",\"id\":\"rs_1\",\"summary\":[],\"encrypted_content\":\"686d\"},"
                     "{\"type\":\"message\",\"role\":\"assistant\",\"id\":\"msg_1\",\"status\":\"completed\","
                     "\"content\":[{\"type\":\"output_text\",\"text\":\"b\",\"annotations\":[]}]},"
                     "{\"type\":\"function_call\",\"call_id\":\"c1\",\"name\":\"f\",\"arguments\":\"{\\\"x\\\":1}\"},"
                     "{\"type\":\"function_call\",\"call_id\":\"c2\",\"name\":\"g\",\"arguments\":\"\"},"
                     "{\"type\":\"function_call_output\",\"call_id\":\"c1\",\"output\":\"r\"},"
                     "{\"role\":\"assistant\",\"content\":\"c\"},{\"role\":\"assistant\",\"content\":\"d\"}]}"));
    assert_json(json_get(request.context, "messages"),
                "[{\"role\":\"user\",\"content\":\"a\"},"
                "{\"role\":\"assistant\",\"content\":\"b\",\"reasoning_content\":\"hm\",\"tool_calls\":["
                "{\"id\":\"c1\",\"type\":\"function\",\"function\":{\"name\":\"f\",\"arguments\":{\"x\":1}}},"
                "{\"id\":\"c2\",\"type\":\"function\",\"function\":{\"name\":\"g\",\"arguments\":{}}}]},"
                "{\"role\":\"tool\",\"content\":\"r\",\"tool_call_id\":\"c1\"},"
                "{\"role\":\"assistant\",\"content\":\"c\"},{\"role\":\"assistant\",\"content\":\"d\"}]");
    assert_int_equal(request.ignored.count, 0);
    openai_request_free(&request);
}

static void fields_become_a_chats(void **state)
{
    (void)state;
    assert_true(
        read("{\"model\":\"m\",\"input\":\"a\",\"max_output_tokens\":7,\"temperature\":0.5,\"top_k\":3,"
             "\"reasoning\":{\"effort\":\"low\",\"summary\":\"auto\"},\"store\":true,\"stream\":true,"
             "\"include\":[\"reasoning.encrypted_content\"],\"truncation\":\"disabled\",\"new\":1,"
             "\"text\":{\"format\":{\"type\":\"json_schema\",\"name\":\"s\",\"strict\":true,\"schema\":{\"type\":"
             "\"object\"}},\"verbosity\":\"medium\"},"
             "\"tools\":[{\"type\":\"function\",\"name\":\"f\",\"parameters\":{},\"strict\":false},"
             "{\"type\":\"web_search\"}],\"tool_choice\":{\"type\":\"function\",\"name\":\"f\"}}"));
    assert_true(request.kind == OPENAI_CHAT && request.max_tokens == 7 && request.stream && request.wants_thoughts);
    assert_true(request.sampling.temperature == 0.5 && request.sampling.top_k == 3);
    assert_true(request.format.kind == PROTO_GRAMMAR_JSON_SCHEMA && request.format.strict);
    assert_true(request.tools.count == 1 && request.tools.choice == OPENAI_CHOOSE_NAMED);
    assert_json(json_get(request.context, "reasoning_effort"), "\"low\"");
    assert_int_equal(request.ignored.count, 2); /* "new", and the tool that only its vendor can run */
    openai_request_free(&request);
}

static void errors_name_what_the_client_wrote(void **state)
{
    (void)state;
    static const struct {
        const char *members, *param, *said;
    } cases[] = {
        {"\"x\":1", "input", "Missing"},
        {"\"input\":3", "input", "a string or an array"},
        {"\"input\":[]", "input", "empty array"},
        {"\"input\":[3]", "input[0]", "an object"},
        {"\"input\":[{\"role\":\"king\",\"content\":\"a\"}]", "input[0].role", "king"},
        {"\"input\":[{\"role\":\"user\",\"content\":[{\"type\":\"input_file\"}]}]", "input[0].content[0].type",
         "input_file"},
        {"\"input\":[{\"role\":\"user\"}]", "input[0].content", "a string or an array"},
        {"\"input\":[{\"type\":\"item_reference\",\"id\":\"x\"}]", "input[0].type", "item_reference"},
        {"\"input\":[{\"type\":\"function_call\",\"name\":\"f\"}]", "input[0].call_id", "Missing"},
        {"\"input\":[{\"type\":\"function_call_output\",\"call_id\":\"f\"}]", "input[0].output",
         "a string or an array"},
        {"\"input\":\"a\",\"previous_response_id\":\"resp_1\"", "previous_response_id", "responses are not stored"},
        {"\"input\":\"a\",\"conversation\":\"conv_1\"", "conversation", "send the whole conversation"},
        {"\"input\":\"a\",\"background\":true", "background", "stream the response"},
        {"\"input\":\"a\",\"messages\":[]", "messages", "/v1/chat/completions"},
        {"\"input\":\"a\",\"max_output_tokens\":0", "max_output_tokens", "max_output_tokens"},
        {"\"input\":\"a\",\"text\":{\"format\":{\"type\":\"json_schema\"}}", "text.format.name", "'text.format.name'"},
        {"\"input\":\"a\",\"text\":{\"format\":{\"type\":\"yaml\"}}", "text.format.type", "yaml"},
        {"\"input\":\"a\",\"tools\":[{\"type\":\"function\"}]", "tools[0].name", "'tools[0].name'"},
        {"\"input\":\"a\",\"tools\":[{\"type\":\"what\",\"name\":\"f\"}]", "tools[0].type", "what"},
        {"\"input\":\"a\",\"tools\":[{\"type\":\"custom\"}]", "tools[0].name", "'tools[0].name'"},
        {"\"input\":[{\"type\":\"shell_call\",\"call_id\":\"c\"}]", "input[0].action", "an object"},
        {"\"input\":\"a\",\"temperature\":3", "temperature", "temperature"},
        {"\"input\":\"a\",\"top_logprobs\":21", "top_logprobs", "top_logprobs"},
        {"\"input\":\"a\",\"include\":[3]", "include", "array of strings"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char body[512];
        (void)snprintf(body, sizeof(body), "{\"model\":\"m\",%s}", cases[i].members);
        assert_false(read(body));
        openai_translate_error(&openai_responses, &error);
        assert_int_equal(error.http_status, 400);
        assert_string_equal(error.param, cases[i].param);
        if (strstr(error.message, cases[i].said) == NULL) {
            fail_msg("%s: %s", body, error.message);
        }
    }
}

/* The types of all events in order, with commas. */
static void event_types(const struct lab_client *client, char *out, size_t out_size)
{
    size_t length = 0, number = 0;
    for (const char *at = (const char *)client->text.data; (at = strstr(at, "event: response.")) != NULL;) {
        at += strlen("event: response.");
        const char *end = strchr(at, '\n');
        char sequence[32];
        (void)snprintf(sequence, sizeof(sequence), "\"sequence_number\":%zu", number++);
        assert_true(strstr(at, sequence) != NULL && strstr(at, sequence) < strstr(at, "\n\n"));
        length +=
            (size_t)snprintf(out + length, out_size - length, "%s%.*s", length > 0 ? "," : "", (int)(end - at), at);
    }
}

static uint64_t respond(struct lab *lab, const char *members)
{
    char body[512];
    (void)snprintf(body, sizeof(body), "{\"model\":\"m\",\"input\":\"ab\"%s}", members);
    return lab_request(lab, "POST", "/v1/responses", "sk-1", body);
}

static void events_come_in_order(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    char types[1024];
    const uint64_t stream = respond(lab, ",\"stream\":true");
    lab_tokens(lab, 0, stream, 0, "x");
    lab_tokens(lab, 0, stream, 1, "y");
    lab_finished(lab, 0, stream, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, stream, 200);
    event_types(lab_of(lab, stream), types, sizeof(types));
    assert_string_equal(types, "created,in_progress,output_item.added,content_part.added,output_text.delta,"
                               "output_text.delta,output_text.done,content_part.done,output_item.done,incomplete");
    assert_true(said(lab, stream, "\"text\":\"xy\"") && !said(lab, stream, "[DONE]"));
    assert_true(said(lab, stream, "\"incomplete_details\":{\"reason\":\"max_output_tokens\"}"));
    lab_free(lab);
}

static void a_whole_answer_has_the_same_items(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t whole = respond(lab, ",\"instructions\":\"c\",\"metadata\":{\"k\":\"v\"}");
    lab_tokens(lab, 0, whole, 0, "xy");
    lab_finished(lab, 0, whole, PROTO_FINISH_STOP, 0);
    assert_over(lab, whole, 200);
    assert_true(said(lab, whole, "{\"id\":\"resp_"));
    assert_true(said(lab, whole,
                     "\"status\":\"completed\",\"type\":\"message\",\"role\":\"assistant\",\"content\":["
                     "{\"type\":\"output_text\",\"annotations\":[],\"logprobs\":[],\"text\":\"xy\"}]"));
    assert_true(said(lab, whole, "\"input_tokens\":2,") && said(lab, whole, "\"output_tokens\":2,"));
    assert_true(said(lab, whole, "\"instructions\":\"c\"") && said(lab, whole, "\"metadata\":{\"k\":\"v\"}"));
    assert_true(said(lab, whole, "\"store\":false"));
    const uint64_t empty = respond(lab, "");
    lab_finished(lab, 0, empty, PROTO_FINISH_STOP, 0);
    assert_true(said(lab, empty, "\"text\":\"\""));
    lab_free(lab);
}

static void a_fault_is_the_last_event(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    char types[1024];
    const uint64_t stream = respond(lab, ",\"stream\":true");
    lab_tokens(lab, 0, stream, 0, "x");
    for (size_t i = 0; i < 3; i++) {
        lab_finished(lab, 0, stream, PROTO_FINISH_FAULT, 0);
        lab_pass(lab, 150000);
    }
    event_types(lab_of(lab, stream), types, sizeof(types));
    assert_string_equal(types, "created,in_progress,output_item.added,content_part.added,output_text.delta,failed");
    assert_true(said(lab, stream, "\"error\":{\"code\":\"server_error\",\"message\":"));
    lab_free(lab);
}

static void thoughts_and_calls_are_items(void **state)
{
    (void)state;
    struct openai_answer answer = {.id = "resp_0123456789abcdef0123456789abcdef", .model = BYTES_LITERAL("m")};
    assert_true(read("{\"model\":\"m\",\"input\":\"a\",\"include\":[\"reasoning.encrypted_content\"]}"));
    struct responses *it = responses_new(&request);
    struct buf events;
    buf_init(&events, 1 << 16);
    responses_part(it, &answer, PART_REASONING, 0, BYTES_LITERAL("hm"), NULL, &events);
    responses_part(it, &answer, PART_CALL, 0, BYTES_LITERAL("f"), NULL, &events);
    responses_part(it, &answer, PART_ARGUMENTS, 0, BYTES_LITERAL("{}"), NULL, &events);
    responses_part(it, &answer, PART_CALL, 1, BYTES_LITERAL("g"), NULL, &events);
    responses_finish(it, &answer, "tool_calls", &events);
    assert_string_equal(
        buf_text(&it->output),
        "{\"id\":\"rs_0123456789abcdef0123456789abcdef00\",\"status\":\"completed\",\"type\":\"reasoning\","
        "\"summary\":[],\"content\":[{\"type\":\"reasoning_text\",\"text\":\"hm\"}],\"encrypted_content\":"
        "\"686d\"},"
        "{\"id\":\"fc_0123456789abcdef0123456789abcdef01\",\"status\":\"completed\",\"type\":"
        "\"function_call\",\"call_id\":\"call_0123456789abcdef01234500\",\"name\":\"f\",\"arguments\":\"{}\"},"
        "{\"id\":\"fc_0123456789abcdef0123456789abcdef02\",\"status\":\"completed\",\"type\":"
        "\"function_call\",\"call_id\":\"call_0123456789abcdef01234501\",\"name\":\"g\",\"arguments\":\"\"}");
    buf_free(&events);
    responses_free(it);
    openai_request_free(&request);
}

/* What is not a function for its client is one for the model. */
static void other_tools_become_functions_and_back(void **state)
{
    (void)state;
    struct openai_answer answer = {.id = "resp_0123456789abcdef0123456789abcdef", .model = BYTES_LITERAL("m")};
    assert_true(
        read("{\"model\":\"m\",\"tools\":[{\"type\":\"custom\",\"name\":\"p\",\"description\":\"d\",\"format\":{"
             "\"type\":\"grammar\",\"syntax\":\"lark\",\"definition\":\"g\"}},{\"type\":\"local_shell\"}"
             "],\"input\":["
             "{\"type\":\"custom_tool_call\",\"call_id\":\"c1\",\"name\":\"p\",\"input\":\"x\"},"
             "{\"type\":\"local_shell_call\",\"id\":\"i\",\"call_id\":\"c2\",\"action\":{\"type\":\"exec\",\"env\":"
             "{},\"command\":[\"ls\"]}},"
             "{\"type\":\"custom_tool_call_output\",\"call_id\":\"c1\",\"output\":\"r\"},"
             "{\"type\":\"local_shell_call_output\",\"id\":\"c2\",\"output\":\"s\"}]}"));
    assert_json(
        json_get(request.context, "messages"),
        "[{\"role\":\"assistant\",\"content\":null,\"tool_calls\":["
        "{\"id\":\"c1\",\"type\":\"function\",\"function\":{\"name\":\"p\",\"arguments\":{\"input\":\"x\"}}},"
        "{\"id\":\"c2\",\"type\":\"function\",\"function\":{\"name\":\"local_shell\",\"arguments\":{\"command\":["
        "\"ls\"]}}}]},{\"role\":\"tool\",\"content\":\"r\",\"tool_call_id\":\"c1\"},"
        "{\"role\":\"tool\",\"content\":\"s\",\"tool_call_id\":\"c2\"}]");
    assert_int_equal(request.tools.count, 2);
    assert_string_equal(buf_text(&request.ignored.names), "tools[0].format");

    struct responses *it = responses_new(&request);
    responses_part(it, &answer, PART_CALL, 0, BYTES_LITERAL("p"), NULL, NULL);
    responses_part(it, &answer, PART_ARGUMENTS, 0, BYTES_LITERAL("{\"input\": \"x\\n\"}"), NULL, NULL);
    responses_part(it, &answer, PART_CALL, 1, BYTES_LITERAL("local_shell"), NULL, NULL);
    responses_part(it, &answer, PART_ARGUMENTS, 1, BYTES_LITERAL("{\"command\": [\"ls\"]}"), NULL, NULL);
    responses_finish(it, &answer, "tool_calls", NULL);
    assert_string_equal(
        buf_text(&it->output),
        "{\"id\":\"ctc_0123456789abcdef0123456789abcdef00\",\"status\":\"completed\",\"type\":\"custom_tool_call\","
        "\"call_id\":\"call_0123456789abcdef01234500\",\"name\":\"p\",\"input\":\"x\\n\"},"
        "{\"id\":\"lsh_0123456789abcdef0123456789abcdef01\",\"status\":\"completed\",\"type\":\"local_shell_call\","
        "\"call_id\":\"call_0123456789abcdef01234501\",\"action\":{\"type\":\"exec\",\"command\":[\"ls\"],\"env\":{}}"
        "}");
    responses_free(it);
    openai_request_free(&request);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(other_tools_become_functions_and_back),
        cmocka_unit_test(items_become_messages),
        cmocka_unit_test(fields_become_a_chats),
        cmocka_unit_test(errors_name_what_the_client_wrote),
        cmocka_unit_test(events_come_in_order),
        cmocka_unit_test(a_whole_answer_has_the_same_items),
        cmocka_unit_test(a_fault_is_the_last_event),
        cmocka_unit_test(thoughts_and_calls_are_items),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
