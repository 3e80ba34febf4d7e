/* /v1/messages: its body as a chat's, its errors in their own shape, its events in order. */
#include "router/anthropic/anthropic_answer.h"
#include "router/anthropic/anthropic_dialect.h"
#include "router/anthropic/anthropic_models.h"
#include "router/anthropic/anthropic_request.h"
#include "tests/unit/router/lab.h"

static struct openai_request request;
static struct openai_error error;

static bool read(const char *body)
{
    error = (struct openai_error){0};
    return dialect_read(&anthropic_dialect.endpoints[0], &request, bytes_of_text(body), &error);
}

static void assert_json(const struct json *value, const char *expected)
{
    struct buf out;
    buf_init(&out, 1 << 16);
    json_write_value(&out, value);
    assert_string_equal(buf_text(&out), expected);
    buf_free(&out);
}

static void assert_messages(const char *members, const char *expected)
{
    char body[4096];
    (void)snprintf(body, sizeof(body), "{\"model\":\"m\",\"max_tokens\":9,%s}", members);
    if (!read(body)) {
        fail_msg("%s: %s", body, error.message);
    }
    assert_json(json_get(request.context, "messages"), expected);
}

static void leading_blanks_wait_for_a_calls_input(void **state)
{
    (void)state;
    const struct openai_answer answer = {.id = "msg_0123456789abcdef0123456789abcdef"};
    struct anthropic *anthropic = anthropic_new(&request, "req");
    struct buf events;
    buf_init(&events, 4096);
    anthropic_part(anthropic, &answer, PART_CALL, 0, BYTES_LITERAL("f"), &events);
    anthropic_part(anthropic, &answer, PART_ARGUMENTS, 0, BYTES_LITERAL(" "), &events);
    assert_null(strstr(buf_text(&events), "partial_json"));
    anthropic_part(anthropic, &answer, PART_ARGUMENTS, 0, BYTES_LITERAL("{"), &events);
    assert_non_null(strstr(buf_text(&events), "\"partial_json\":\" {\""));
    buf_free(&events);
    anthropic_free(anthropic);
}

static void blocks_become_messages(void **state)
{
    (void)state;
    assert_messages("\"system\":\"s\",\"messages\":[{\"role\":\"user\",\"content\":\"a\"}]",
                    "[{\"role\":\"system\",\"content\":\"s\"},{\"role\":\"user\",\"content\":\"a\"}]");
    assert_int_equal(request.ignored.count, 0);
    assert_false(request.continue_final_message);
    openai_request_free(&request);

    /* A call with its result, which comes before what the user says in the same turn. */
    assert_messages(
        "\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":\"text\",\"text\":\"a\",\"cache_control\":{\"type\":"
        "\"ephemeral\"}},{\"type\":\"text\",\"text\":\"b\"}]},"
        "{\"role\":\"assistant\",\"content\":[{\"type\":\"thinking\",\"thinking\":\"hm\",\"signature\":\"x\"},"
        "{\"type\":\"redacted_thinking\",\"data\":\"x\"},{\"type\":\"text\",\"text\":\"c\"},"
        "{\"type\":\"tool_use\",\"id\":\"t1\",\"name\":\"f\",\"input\":{\"x\":1}}]},"
        "{\"role\":\"user\",\"content\":[{\"type\":\"text\",\"text\":\"d\"},{\"type\":\"tool_result\",\"tool_use_id\":"
        "\"t1\",\"is_error\":true,\"content\":[{\"type\":\"text\",\"text\":\"r\"}]}]}]",
        "[{\"role\":\"user\",\"content\":[{\"type\":\"text\",\"text\":\"a\"},{\"type\":\"text\",\"text\":\"b\"}]},"
        "{\"role\":\"assistant\",\"content\":\"c\",\"tool_calls\":[{\"id\":\"t1\",\"type\":\"function\",\"function\":{"
        "\"name\":\"f\",\"arguments\":{\"x\":1}}}],\"reasoning_content\":\"hm\"},"
        "{\"role\":\"tool\",\"content\":\"r\",\"tool_call_id\":\"t1\"},{\"role\":\"user\",\"content\":\"d\"}]");
    assert_int_equal(request.ignored.count, 1); /* the thought that only its vendor can read */
    openai_request_free(&request);
}

static void turns_of_one_role_are_one(void **state)
{
    (void)state;
    assert_messages("\"messages\":[{\"role\":\"user\",\"content\":\"a\"},{\"role\":\"user\",\"content\":\"b\"},"
                    "{\"role\":\"assistant\",\"content\":[{\"type\":\"thinking\",\"thinking\":\"\",\"signature\":"
                    "\"686d\"},{\"type\":\"text\",\"text\":\"So\"}]}]",
                    "[{\"role\":\"user\",\"content\":[{\"type\":\"text\",\"text\":\"a\"},{\"type\":\"text\",\"text\":"
                    "\"b\"}]},{\"role\":\"assistant\",\"content\":\"So\",\"reasoning_content\":\"hm\"}]");
    assert_true(request.continue_final_message); /* it was begun for the model */
    openai_request_free(&request);
}

/* Else no prompt would begin like the one before. */
static void the_line_for_the_vendors_accounts_is_left_out(void **state)
{
    (void)state;
    assert_messages("\"system\":[{\"type\":\"text\",\"text\":\"x-anthropic-billing-header: cch=1;\"},{\"type\":"
                    "\"text\",\"text\":\"s\"}],\"messages\":[{\"role\":\"user\",\"content\":\"a\"}]",
                    "[{\"role\":\"system\",\"content\":\"s\"},{\"role\":\"user\",\"content\":\"a\"}]");
    openai_request_free(&request);
    assert_messages("\"system\":\"x-anthropic-billing-header: cch=2;\\ns\",\"messages\":[{\"role\":\"user\","
                    "\"content\":\"a\"}]",
                    "[{\"role\":\"system\",\"content\":\"s\"},{\"role\":\"user\",\"content\":\"a\"}]");
    openai_request_free(&request);
}

static void fields_become_a_chats(void **state)
{
    (void)state;
    assert_true(read("{\"model\":\"m\",\"max_tokens\":7,\"temperature\":0.5,\"top_k\":3,\"stream\":true,"
                     "\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"stop_sequences\":[\"x\",\"yy\"],"
                     "\"thinking\":{\"type\":\"adaptive\"},\"cache_control\":{\"type\":\"ephemeral\"},"
                     "\"output_config\":{\"effort\":\"low\",\"format\":{\"type\":\"json_schema\",\"schema\":{\"type\":"
                     "\"object\"}}},\"metadata\":{\"user_id\":\"u\"},\"service_tier\":\"auto\",\"new\":1,"
                     "\"tools\":[{\"name\":\"f\",\"input_schema\":{\"type\":\"object\"},\"cache_control\":{\"type\":"
                     "\"ephemeral\"}},{\"type\":\"web_search_20260318\",\"name\":\"web_search\"},"
                     "{\"type\":\"bash_20250124\",\"name\":\"bash\"}],"
                     "\"tool_choice\":{\"type\":\"any\",\"disable_parallel_tool_use\":true}}"));
    assert_true(request.kind == OPENAI_CHAT && request.max_tokens == 7 && request.stream);
    assert_true(request.sampling.temperature == 0.5 && request.sampling.top_k == 3 && request.stop_count == 2);
    assert_true(request.format.kind == PROTO_GRAMMAR_JSON_SCHEMA && request.thoughts == OPENAI_THOUGHTS_SHOWN);
    assert_true(request.tools.count == 2 && request.tools.choice == OPENAI_CHOOSE_REQUIRED && !request.tools.parallel);
    assert_true(json_get(json_get(request.tools.tools[1].parameters, "properties"), "command") != NULL);
    assert_json(json_get(request.context, "enable_thinking"), "true");
    assert_json(json_get(request.context, "reasoning_effort"), "\"low\"");
    assert_int_equal(request.ignored.count, 2); /* "new", and the tool that only its vendor can run */
    openai_request_free(&request);

    assert_true(read("{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"a\"}]}"));
    assert_true(request.thoughts == OPENAI_THOUGHTS_HIDDEN);
    assert_json(json_get(request.context, "enable_thinking"), "false");
    openai_request_free(&request);
}

static void errors_name_what_the_client_wrote(void **state)
{
    (void)state;
    static const struct {
        const char *members, *said;
    } cases[] = {
        {"\"x\":1", "'messages'"},
        {"\"messages\":[]", "'messages'"},
        {"\"messages\":[{\"role\":\"tool\",\"content\":\"a\"}]", "'messages[0].role': 'tool'"},
        {"\"messages\":[{\"role\":\"user\"}]", "'messages[0].content'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":\"image\"}]}]",
         "'messages[0].content[0]' is an image"},
        {"\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":\"what\"}]}]", "'messages[0].content[0].type'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":\"text\"}]}]", "'messages[0].content[0].text'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":\"tool_result\"}]}]",
         "'messages[0].content[0].tool_use_id'"},
        {"\"messages\":[{\"role\":\"assistant\",\"content\":[{\"type\":\"tool_use\",\"id\":\"a\",\"name\":\"f\","
         "\"input\":3}]}]",
         "'messages[0].content[0].input'"},
        {"\"system\":3", "'system'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"n\":2", "'n'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"max_tokens\":-1", "'max_tokens'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"stop_sequences\":[\"\"]", "'stop_sequences[0]'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"thinking\":{\"type\":\"on\"}", "'thinking.type'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"tools\":[{\"name\":\"f\"}]",
         "'tools[0].input_schema'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"tools\":[{\"name\":\"f\",\"input_schema\":3}]",
         "'tools[0].input_schema'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"tools\":[{\"input_schema\":{}}]", "'tools[0].name'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"tool_choice\":{\"type\":\"x\"}", "'tool_choice.type'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"output_config\":{\"effort\":3}", "'effort'"},
        {"\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"output_config\":{\"format\":{\"type\":\"x\"}}",
         "'output_config.format.type'"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char body[512];
        (void)snprintf(body, sizeof(body), "{\"model\":\"m\",%s}", cases[i].members);
        assert_false(read(body));
        openai_translate_error(&anthropic_translation, &error);
        assert_int_equal(error.http_status, 400);
        if (strstr(error.message, cases[i].said) == NULL) {
            fail_msg("%s: %s", body, error.message);
        }
    }
}

/* ---- answers */

/* The types of all events in order, with commas. */
static void assert_events(struct lab *lab, uint64_t number, const char *expected)
{
    char types[1024];
    size_t length = 0;
    types[0] = 0;
    for (const char *at = buf_text(&lab_of(lab, number)->text); (at = strstr(at, "event: ")) != NULL;) {
        at += strlen("event: ");
        length += (size_t)snprintf(types + length, sizeof(types) - length, "%s%.*s", length > 0 ? "," : "",
                                   (int)strcspn(at, "\n"), at);
    }
    assert_string_equal(types, expected);
}

static uint64_t ask(struct lab *lab, const char *members)
{
    char body[512];
    (void)snprintf(body, sizeof(body), "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"ab\"}]%s}",
                   members);
    return lab_request(lab, "POST", "/v1/messages?beta=true", "sk-1", body);
}

static void events_come_in_order(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t stream = ask(lab, ",\"max_tokens\":2,\"stream\":true");
    assert_string_equal(lab_of(lab, stream)->header, "request-id: req_1\r\n");
    lab_tokens(lab, 0, stream, 0, "x");
    lab_tokens(lab, 0, stream, 1, "y");
    lab_finished(lab, 0, stream, PROTO_FINISH_LENGTH, 1);
    assert_over(lab, stream, 200);
    assert_events(lab, stream,
                  "message_start,content_block_start,content_block_delta,content_block_delta,content_block_stop,"
                  "message_delta,message_stop");
    assert_true(said(lab, stream, "\"usage\":{\"input_tokens\":2,")); /* at the beginning */
    assert_true(said(lab, stream,
                     "\"delta\":{\"stop_reason\":\"max_tokens\",\"stop_sequence\":null},\"usage\":{\"input_tokens\":1,"
                     "\"cache_creation_input_tokens\":0,\"cache_read_input_tokens\":1,\"output_tokens\":2,"));
    assert_false(said(lab, stream, "[DONE]"));
    lab_free(lab);
}

static void a_whole_answer_has_the_same_blocks(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t whole = ask(lab, ",\"max_tokens\":9,\"stop_sequences\":[\"zz\",\"yy\"]");
    lab_tokens(lab, 0, whole, 0, "xyyz");
    lab_finished(lab, 0, whole, PROTO_FINISH_CANCELLED, 0);
    assert_over(lab, whole, 200);
    assert_true(said(lab, whole, "{\"id\":\"msg_"));
    assert_true(said(lab, whole,
                     "\"type\":\"message\",\"role\":\"assistant\",\"model\":\"m\",\"content\":[{\"type\":\"text\","
                     "\"text\":\"x\"}],\"stop_reason\":\"stop_sequence\",\"stop_sequence\":\"yy\",\"usage\":"));
    const uint64_t empty = ask(lab, "");
    lab_finished(lab, 0, empty, PROTO_FINISH_STOP, 0);
    assert_true(said(lab, empty, "[{\"type\":\"text\",\"text\":\"\"}],\"stop_reason\":\"end_turn\""));
    lab_free(lab);
}

/* Agents ask for as much as their vendor's models can, whatever model it is. */
static void the_context_may_end_an_answer(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t whole = ask(lab, ",\"max_tokens\":32000");
    assert_int_equal(lab_last(lab, 0)->max_tokens, LAB_CONTEXT - 2);
    lab_tokens(lab, 0, whole, 0, "x");
    lab_finished(lab, 0, whole, PROTO_FINISH_LENGTH, 0);
    assert_true(said(lab, whole, "\"stop_reason\":\"model_context_window_exceeded\""));

    char body[512];
    (void)snprintf(body, sizeof(body),
                   "{\"model\":\"m\",\"max_tokens\":9,\"messages\":[{\"role\":\"user\",\"content\":\"%0250d\"}]}", 0);
    const uint64_t longer = lab_request(lab, "POST", "/v1/messages", "sk-1", body);
    assert_over(lab, longer, 400);
    assert_true(said(lab, longer, "prompt is too long: 250 tokens > 199 maximum"));
    lab_free(lab);
}

static void pings_come_while_a_prompt_is_computed(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t stream = ask(lab, ",\"stream\":true"), whole = ask(lab, "");
    lab_pass(lab, 8000000);
    assert_false(lab_of(lab, stream)->begun);
    lab_pass(lab, 4000000);
    assert_events(lab, stream, "ping");
    lab_tokens(lab, 0, stream, 0, "x");
    lab_pass(lab, 5000000);
    assert_events(lab, stream, "ping,message_start,content_block_start,content_block_delta");
    assert_false(lab_of(lab, whole)->begun);
    lab_free(lab);
}

static void errors_have_their_own_shape(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    static const struct {
        const char *method, *target, *key, *body;
        unsigned status;
        const char *type;
    } cases[] = {
        {"POST", "/v1/messages", NULL, "{}", 401, "authentication_error"},
        {"POST", "/v1/messages", "sk-9", "{}", 401, "authentication_error"},
        {"POST", "/v1/messages", "sk-1", "{}", 400, "invalid_request_error"},
        {"POST", "/v1/messages/batches", "sk-1", "{}", 404, "not_found_error"},
        {"GET", "/v1/messages", "sk-1", "", 405, "invalid_request_error"},
        {"POST", "/v1/messages", "sk-1", "{\"model\":\"x\",\"messages\":[{\"role\":\"user\",\"content\":\"a\"}]}", 404,
         "not_found_error"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char expected[128];
        const uint64_t refused = lab_request(lab, cases[i].method, cases[i].target, cases[i].key, cases[i].body);
        assert_over(lab, refused, cases[i].status);
        (void)snprintf(expected, sizeof(expected), "{\"type\":\"error\",\"error\":{\"type\":\"%s\",\"message\":\"",
                       cases[i].type);
        assert_true(said(lab, refused, expected) && said(lab, refused, "},\"request_id\":\"req_1\"}"));
        assert_string_equal(lab_of(lab, refused)->header, "request-id: req_1\r\n");
    }
    const uint64_t late = ask(lab, ",\"stream\":true");
    lab_down(lab, 0);
    lab_pass(lab, 40000000);
    assert_over(lab, late, 529);
    assert_true(said(lab, late, "overloaded_error"));
    lab_free(lab);
}

static void a_fault_is_the_last_event(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t stream = ask(lab, ",\"stream\":true");
    lab_tokens(lab, 0, stream, 0, "x");
    for (size_t i = 0; i < 3; i++) {
        lab_finished(lab, 0, stream, PROTO_FINISH_FAULT, 0);
        lab_pass(lab, 150000);
    }
    assert_events(lab, stream, "message_start,content_block_start,content_block_delta,error");
    assert_true(said(lab, stream, "data: {\"type\":\"error\",\"error\":{\"type\":\"api_error\",\"message\":"));
    lab_free(lab);
}

static void assert_blocks(enum openai_thoughts thoughts, const char *expected)
{
    const struct openai_answer answer = {.id = "msg_0123456789abcdef0123456789abcdef", .model = BYTES_LITERAL("m")};
    const struct openai_request asked = {.thoughts = thoughts};
    struct anthropic *it = anthropic_new(&asked, "req_1");
    anthropic_part(it, &answer, PART_REASONING, 0, BYTES_LITERAL("hm"), NULL);
    anthropic_part(it, &answer, PART_CALL, 0, BYTES_LITERAL("f"), NULL);
    anthropic_part(it, &answer, PART_ARGUMENTS, 0, BYTES_LITERAL("{\"x\": 1}"), NULL);
    anthropic_part(it, &answer, PART_CALL, 1, BYTES_LITERAL("g"), NULL);
    anthropic_finish(it, &answer, &(struct openai_choice){.finish = "stop"}, NULL);
    assert_string_equal(it->reason, "max_tokens"); /* the arguments of g never came */
    assert_string_equal(buf_text(&it->content), expected);
    anthropic_free(it);
}

#define CALLS                                                                                                          \
    "{\"type\":\"tool_use\",\"id\":\"call_0123456789abcdef01234500\",\"name\":\"f\",\"input\":{\"x\": 1}},"            \
    "{\"type\":\"tool_use\",\"id\":\"call_0123456789abcdef01234501\",\"name\":\"g\",\"input\":{}}"

static void thoughts_come_as_they_are_asked_for(void **state)
{
    (void)state;
    assert_blocks(OPENAI_THOUGHTS_SHOWN, "{\"type\":\"thinking\",\"thinking\":\"hm\",\"signature\":\"shoal\"}," CALLS);
    assert_blocks(OPENAI_THOUGHTS_SEALED, "{\"type\":\"thinking\",\"thinking\":\"\",\"signature\":\"686d\"}," CALLS);
    assert_blocks(OPENAI_THOUGHTS_HIDDEN, CALLS);
}

static void a_prompt_can_be_counted(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t count = lab_request(lab, "POST", "/v1/messages/count_tokens", "sk-1",
                                       "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"abc\"}]}");
    assert_over(lab, count, 200);
    assert_string_equal(buf_text(&lab_of(lab, count)->text), "{\"input_tokens\":3}");
    lab_free(lab);
}

static void models_are_told_in_pages(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->has_other = lab->is_anthropic = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    static const struct {
        const char *query, *said;
    } cases[] = {
        {"", "\"first_id\":\"m\",\"last_id\":\"o\",\"has_more\":false}"},
        {"?limit=1", "\"first_id\":\"m\",\"last_id\":\"m\",\"has_more\":true}"},
        {"?limit=1&after_id=m", "\"first_id\":\"o\",\"last_id\":\"o\",\"has_more\":false}"},
        {"?limit=1&before_id=o", "\"first_id\":\"m\",\"last_id\":\"m\",\"has_more\":false}"},
        {"?after_id=o", "{\"data\":[],\"first_id\":null,\"last_id\":null,\"has_more\":false}"},
        {"?limit=0", "'limit' must be 1 to 1000"},
        {"?after_id=x", "there is no model 'x'"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char target[64];
        (void)snprintf(target, sizeof(target), "/v1/models%s", cases[i].query);
        const uint64_t list = lab_request(lab, "GET", target, "sk-1", "");
        if (!said(lab, list, cases[i].said)) {
            fail_msg("%s: %s", target, buf_text(&lab_of(lab, list)->text));
        }
    }
    static const struct {
        uint64_t time_s;
        const char *text;
    } times[] = {{0, "1970-01-01T00:00:00Z"},          {951782399, "2000-02-28T23:59:59Z"},
                 {951782400, "2000-02-29T00:00:00Z"},  {1798761599, "2026-12-31T23:59:59Z"},
                 {4107542400, "2100-03-01T00:00:00Z"}, {UINT64_MAX, "9999-12-31T23:59:59Z"}};
    for (size_t i = 0; i < COUNT_OF(times); i++) {
        struct buf out;
        buf_init(&out, 1024);
        anthropic_write_model(&out, &(struct dialect_model){.name = BYTES_LITERAL("m"), .created_s = times[i].time_s});
        assert_non_null(strstr(buf_text(&out), times[i].text));
        buf_free(&out);
    }
    const uint64_t one = lab_request(lab, "GET", "/v1/models/m", "sk-1", "");
    assert_true(said(lab, one, "{\"type\":\"model\",\"id\":\"m\",\"display_name\":\"m\",\"created_at\":\""));
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(leading_blanks_wait_for_a_calls_input),
        cmocka_unit_test(blocks_become_messages),
        cmocka_unit_test(turns_of_one_role_are_one),
        cmocka_unit_test(the_line_for_the_vendors_accounts_is_left_out),
        cmocka_unit_test(fields_become_a_chats),
        cmocka_unit_test(errors_name_what_the_client_wrote),
        cmocka_unit_test(events_come_in_order),
        cmocka_unit_test(a_whole_answer_has_the_same_blocks),
        cmocka_unit_test(the_context_may_end_an_answer),
        cmocka_unit_test(pings_come_while_a_prompt_is_computed),
        cmocka_unit_test(errors_have_their_own_shape),
        cmocka_unit_test(a_fault_is_the_last_event),
        cmocka_unit_test(thoughts_come_as_they_are_asked_for),
        cmocka_unit_test(a_prompt_can_be_counted),
        cmocka_unit_test(models_are_told_in_pages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
