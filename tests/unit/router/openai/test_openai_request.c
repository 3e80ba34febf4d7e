/* What a request body means: every field's rule, and the answer to what breaks it. */
#include "router/openai/openai_request.h"
#include "tests/unit/router/support.h"
#include "text/chat/reasoning.h"
#include "text/chat/toolcall.h"

static struct openai_request request;
static struct openai_error error;

static bool read_body(enum openai_kind kind, const char *body)
{
    error = (struct openai_error){0};
    return openai_request_read(&request, kind, bytes_of_text(body), &error);
}

/* A chat with these further members, e.g. "\"n\":1". */
static bool chat_with(const char *members)
{
    char body[2048];
    (void)snprintf(body, sizeof(body), "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"hi\"}],%s}",
                   members);
    return read_body(OPENAI_CHAT, body);
}

static bool completion_with(const char *members)
{
    char body[2048];
    (void)snprintf(body, sizeof(body), "{\"model\":\"m\",\"prompt\":\"hi\",%s}", members);
    return read_body(OPENAI_COMPLETION, body);
}

static void assert_context(const char *expected)
{
    struct buf out;
    buf_init(&out, 1 << 20);
    json_write_value(&out, request.context);
    assert_string_equal(buf_text(&out), expected);
    buf_free(&out);
}

static void defaults_are_the_public_ones(void **state)
{
    (void)state;
    assert_true(read_body(OPENAI_CHAT, "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"hi\"}]}"));
    assert_true(bytes_equal(request.model, BYTES_LITERAL("m")));
    assert_true(request.sampling.temperature == 1 && request.sampling.top_p == 1 && request.sampling.min_p == 0);
    assert_int_equal(request.sampling.top_k, 0);
    assert_int_equal(request.max_tokens, 0);
    assert_false(request.stream || request.include_usage || request.sampling.has_seed || request.sampling.ignore_eos);
    assert_int_equal(request.stop_count, 0);
    assert_context("{\"messages\":[{\"role\":\"user\",\"content\":\"hi\"}]}");
    openai_request_free(&request);
    assert_true(read_body(OPENAI_COMPLETION, "{\"model\":\"m\",\"prompt\":\"hi\"}"));
    assert_int_equal(request.max_tokens, 16);
    assert_true(bytes_equal(request.prompts[0].text, BYTES_LITERAL("hi")));
    openai_request_free(&request);
}

static void every_field_is_read(void **state)
{
    (void)state;
    assert_true(chat_with("\"stream\":true,\"stream_options\":{\"include_usage\":true,\"include_obfuscation\":false},"
                          "\"max_completion_tokens\":7,\"max_tokens\":7,\"temperature\":0,\"top_p\":0.5,\"top_k\":40,"
                          "\"min_p\":0.1,\"seed\":-3,\"stop\":[\"a\",\"b\"],\"ignore_eos\":true,"
                          "\"chat_template_kwargs\":{\"enable_thinking\":false}"));
    assert_true(request.stream && request.include_usage && request.sampling.has_seed && request.sampling.ignore_eos);
    assert_int_equal(request.max_tokens, 7);
    assert_true(request.sampling.temperature == 0 && request.sampling.top_p == 0.5 && request.sampling.min_p == 0.1);
    assert_int_equal(request.sampling.top_k, 40);
    assert_true(request.sampling.seed == (uint64_t)-3);
    assert_int_equal(request.stop_count, 2);
    assert_true(bytes_equal(request.stop[1], BYTES_LITERAL("b")));
    assert_context("{\"messages\":[{\"role\":\"user\",\"content\":\"hi\"}],\"enable_thinking\":false}");
    openai_request_free(&request);
    assert_true(completion_with("\"stop\":\"x\",\"top_k\":-1,\"top_p\":0,\"seed\":null"));
    assert_int_equal(request.stop_count, 1);
    assert_int_equal(request.sampling.top_k, 0);
    assert_true(request.sampling.top_p > 0 && request.sampling.top_p < 1e-6);
    assert_false(request.sampling.has_seed);
    openai_request_free(&request);
}

static void the_models_entry_decides_where_the_request_says_nothing(void **state)
{
    (void)state;
    assert_true(chat_with("\"tool_call_format\":\"mistral\""));
    openai_request_settle(&request, true, BYTES_LITERAL("hermes"), BYTES_LITERAL("think"));
    assert_true(request.client_specials);
    assert_int_equal(request.tool_format, TOOLCALL_MISTRAL);
    assert_int_equal(request.reasoning_format, REASONING_THINK);
    openai_request_free(&request);
    assert_true(chat_with("\"reasoning_format\":\"none\""));
    openai_request_settle(&request, false, BYTES_LITERAL("hermes"), BYTES_LITERAL("think"));
    assert_false(request.client_specials);
    assert_int_equal(request.tool_format, TOOLCALL_HERMES);
    assert_int_equal(request.reasoning_format, REASONING_NONE);
    openai_request_free(&request);
    assert_true(chat_with("\"seed\":9223372036854775808"));
    assert_true(request.sampling.seed == 1ULL << 63);
    openai_request_free(&request);
    assert_true(chat_with("\"seed\":1"));
    openai_request_settle(&request, false, BYTES_LITERAL(""), BYTES_LITERAL("new"));
    assert_int_equal(request.tool_format, -1);
    assert_int_equal(request.reasoning_format, -1);
    openai_request_free(&request);
}

static void neutral_values_and_null_are_accepted(void **state)
{
    (void)state;
    static const char *const chats[] = {
        "\"n\":1",
        "\"n\":null",
        "\"logprobs\":false",
        "\"top_logprobs\":0",
        "\"frequency_penalty\":0.0",
        "\"presence_penalty\":0",
        "\"logit_bias\":{}",
        "\"tools\":[]",
        "\"tools\":null",
        "\"tool_choice\":\"none\"",
        "\"tool_choice\":\"auto\"",
        "\"response_format\":{\"type\":\"text\"}",
        "\"modalities\":[\"text\"]",
        "\"service_tier\":\"auto\"",
        "\"store\":false",
        "\"store\":true",
        "\"verbosity\":\"low\"",
        "\"prediction\":{\"type\":\"content\",\"content\":\"a\"}",
        "\"service_tier\":\"fast\"",
        "\"service_tier\":\"ultrafast\"",
        "\"service_tier\":\"scale\"",
        "\"user\":\"me\"",
        "\"metadata\":{\"a\":\"b\"}",
        "\"parallel_tool_calls\":true",
        "\"repetition_penalty\":1.0",
        "\"add_generation_prompt\":true",
        "\"stream\":null",
        "\"temperature\":null",
        "\"stop\":null",
        "\"stop\":[]",
        "\"max_tokens\":null",
        "\"stream_options\":null",
        "\"reasoning_effort\":null",
        "\"min_tokens\":0",
    };
    for (size_t i = 0; i < COUNT_OF(chats); i++) {
        if (!chat_with(chats[i])) {
            fail_msg("%s: %s", chats[i], error.message);
        }
        openai_request_free(&request);
    }
    static const char *const completions[] = {"\"best_of\":1",     "\"echo\":false",
                                              "\"suffix\":null",   "\"suffix\":\"\"",
                                              "\"logprobs\":null", "\"use_beam_search\":false,\"bad_words\":[]"};
    for (size_t i = 0; i < COUNT_OF(completions); i++) {
        if (!completion_with(completions[i])) {
            fail_msg("%s: %s", completions[i], error.message);
        }
        openai_request_free(&request);
    }
}

static void whole_numbers_may_have_a_point(void **state)
{
    (void)state;
    assert_true(chat_with("\"max_tokens\":16.0,\"top_k\":4e1,\"seed\":-3.0"));
    assert_int_equal(request.max_tokens, 16);
    assert_int_equal(request.sampling.top_k, 40);
    assert_true(request.sampling.seed == (uint64_t)-3);
    openai_request_free(&request);
    assert_true(read_body(OPENAI_COMPLETION, "{\"model\":\"m\",\"prompt\":[1.0,2]}"));
    assert_int_equal(json_count(request.prompts[0].ids), 2);
    openai_request_free(&request);
}

/* As `curl --data-binary @file` sends a file of a Windows tool. */
static void bodies_may_have_been_saved_on_windows(void **state)
{
    (void)state;
    static const struct bytes bodies[] = {
        BYTES_LITERAL("\xef\xbb\xbf{\"model\":\"m\",\"prompt\":\"a\\r\\nb\"}\r\n"),
        BYTES_LITERAL("\xff\xfe{\0\"\0m\0o\0d\0e\0l\0\"\0:\0\"\0m\0\"\0,\0\"\0p\0r\0o\0m\0p\0t\0\"\0:\0\"\0"
                      "a\0\\\0r\0\\\0n\0b\0\"\0}\0"),
    };
    for (size_t i = 0; i < COUNT_OF(bodies); i++) {
        assert_true(openai_request_read(&request, OPENAI_COMPLETION, bodies[i], &error));
        assert_true(bytes_equal(request.prompts[0].text, BYTES_LITERAL("a\r\nb")));
        openai_request_free(&request);
    }
}

struct refusal {
    const char *members;
    const char *param;
    const char *code;
};

static void assert_refused(bool taken, const struct refusal *refusal)
{
    if (taken) {
        fail_msg("taken: %s", refusal->members);
    }
    assert_int_equal(error.http_status, 400);
    assert_string_equal(error.type, "invalid_request_error");
    assert_string_equal(error.param, refusal->param);
    assert_string_equal(error.code != NULL ? error.code : "", refusal->code);
    assert_true(refusal->param[0] == 0 || strstr(error.message, refusal->param) != NULL);
}

static void what_would_change_the_result_is_refused_by_name(void **state)
{
    (void)state;
    static const struct refusal chats[] = {
        {"\"n\":129", "n", "integer_above_max_value"},
        {"\"logprobs\":3", "logprobs", "invalid_type"},
        {"\"top_logprobs\":3", "top_logprobs", "invalid_value"},
        {"\"logprobs\":true,\"top_logprobs\":21", "top_logprobs", "integer_above_max_value"},
        {"\"frequency_penalty\":2.5", "frequency_penalty", "decimal_above_max_value"},
        {"\"presence_penalty\":-3", "presence_penalty", "decimal_below_min_value"},
        {"\"repetition_penalty\":0", "repetition_penalty", "decimal_below_min_value"},
        {"\"logit_bias\":{\"5\":101}", "logit_bias.5", "decimal_above_max_value"},
        {"\"logit_bias\":{\"-5\":1}", "logit_bias.-5", "invalid_value"},
        {"\"logit_bias\":{\"4294967296\":1}", "logit_bias.4294967296", "invalid_value"},
        {"\"logit_bias\":[5]", "logit_bias", "invalid_type"},
        {"\"stop_token_ids\":5", "stop_token_ids", "invalid_type"},
        {"\"min_tokens\":6,\"max_tokens\":5", "min_tokens", "invalid_value"},
        {"\"functions\":[{}]", "functions", "unsupported_parameter"},
        {"\"function_call\":{\"name\":\"f\"}", "function_call", "unsupported_parameter"},
        {"\"continue_final_message\":true", "continue_final_message", "invalid_value"},
        {"\"documents\":[1]", "documents[0]", "invalid_type"},
        {"\"modalities\":[\"text\",\"audio\"]", "modalities", "unsupported_parameter"},
        {"\"reasoning_effort\":3", "reasoning_effort", "invalid_type"},
        {"\"prompt\":\"x\"", "prompt", "unknown_parameter"},
        {"\"stream_options\":{\"include_usage\":true}", "stream_options", ""},
        {"\"temperature\":2.5", "temperature", "decimal_above_max_value"},
        {"\"temperature\":-0.1", "temperature", "decimal_below_min_value"},
        {"\"temperature\":\"hot\"", "temperature", "invalid_type"},
        {"\"top_p\":1.5", "top_p", "decimal_above_max_value"},
        {"\"max_tokens\":0", "max_tokens", "integer_below_min_value"},
        {"\"max_tokens\":5000000000", "max_tokens", "integer_above_max_value"},
        {"\"max_tokens\":1.5", "max_tokens", "invalid_type"},
        {"\"max_tokens\":5,\"max_completion_tokens\":6", "max_completion_tokens", "invalid_value"},
        {"\"seed\":1e30", "seed", "invalid_type"},
        {"\"stream\":1", "stream", "invalid_type"},
        {"\"stop\":[\"\"]", "stop[0]", "invalid_value"},
        {"\"stop\":7", "stop", "invalid_type"},
        {"\"stop\":[\"a\",1]", "stop[1]", "invalid_type"},
        {"\"chat_template_kwargs\":{\"messages\":[]}", "chat_template_kwargs", "invalid_value"},
        {"\"chat_template_kwargs\":{\"tools\":[]}", "chat_template_kwargs", "invalid_value"},
        {"\"chat_template_kwargs\":3", "chat_template_kwargs", "invalid_type"},
    };
    for (size_t i = 0; i < COUNT_OF(chats); i++) {
        assert_refused(chat_with(chats[i].members), &chats[i]);
    }
    static const struct refusal completions[] = {
        {"\"best_of\":2,\"n\":3", "best_of", "invalid_value"},
        {"\"best_of\":2,\"stream\":true", "best_of", "invalid_value"},
        {"\"max_tokens\":0", "max_tokens", "integer_below_min_value"},
        {"\"suffix\":3", "suffix", "invalid_type"},
        {"\"suffix\":\"x\",\"echo\":true", "suffix", "invalid_value"},
        {"\"use_beam_search\":true", "use_beam_search", "unsupported_parameter"},
        {"\"allowed_token_ids\":[5]", "allowed_token_ids", "unsupported_parameter"},
        {"\"bad_words\":[\"no\"]", "bad_words", "unsupported_parameter"},
        {"\"grammar\":\"root ::= \\\"a\\\"\"", "grammar", "unsupported_parameter"},
        {"\"json_schema\":{\"type\":\"object\"}", "json_schema", "unsupported_parameter"},
        {"\"logprobs\":21", "logprobs", "integer_above_max_value"},
        {"\"messages\":[]", "messages", "unknown_parameter"},
    };
    for (size_t i = 0; i < COUNT_OF(completions); i++) {
        assert_refused(completion_with(completions[i].members), &completions[i]);
    }
}

/* Other servers' options, and what clients keep in their messages: nothing is lost without them. */
static void what_nobody_knows_is_passed_over_by_name(void **state)
{
    (void)state;
    struct buf names;
    buf_init(&names, 4096);
    assert_true(read_body(
        OPENAI_CHAT, "{\"model\":\"m\",\"num_ctx\":4096,\"keep_alive\":null,\"a\\r\\nb: c\":1,\"stream\":true,"
                     "\"stream_options\":{\"include_usage\":true,\"continuous_usage_stats\":true},"
                     "\"messages\":[{\"role\":\"user\",\"id\":\"u1\",\"content\":[{\"type\":\"text\",\"text\":\"hi\","
                     "\"cache_control\":{}}],\"annotations\":[]}]}"));
    openai_ignored_write(&request.ignored, &names);
    assert_string_equal(buf_text(&names), "num_ctx, a%0D%0Ab%3A%20c, stream_options.continuous_usage_stats, "
                                          "messages[0].id, messages[0].content[0].cache_control");
    assert_true(request.include_usage);
    assert_context("{\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":\"text\",\"text\":\"hi\"}]}]}");
    openai_request_free(&request);
    buf_free(&names);
}

/* However many there are, they fit into a header. */
static void many_unknown_names_are_counted(void **state)
{
    (void)state;
    struct buf body, names;
    buf_init(&body, 1 << 20);
    buf_init(&names, 4096);
    buf_append_text(&body, "{\"model\":\"m\",\"prompt\":\"x\"");
    for (int i = 0; i < 1000; i++) {
        buf_printf(&body, ",\"field%03d\":1", i);
    }
    buf_append_u8(&body, '}');
    assert_true(read_body(OPENAI_COMPLETION, buf_text(&body)));
    openai_ignored_write(&request.ignored, &names);
    assert_true(names.length < 1200);
    assert_non_null(strstr(buf_text(&names), "field099, field100"));
    assert_non_null(strstr(buf_text(&names), ", and 8"));
    openai_request_free(&request);
    buf_free(&body);
    buf_free(&names);
}

/* It decides where the request says nothing, not even the neutral value. */
static void the_models_advice_is_the_default(void **state)
{
    (void)state;
    const struct model_sampling advice = {
        .temperature = 0.7, .top_p = 0.8, .min_p = -1, .top_k = 20, .repetition_penalty = 1.05};
    assert_true(chat_with("\"top_p\":1,\"user\":\"x\""));
    openai_sampling_settle(&request.sampling, &advice);
    assert_true(request.sampling.temperature == 0.7 && request.sampling.top_p == 1 && request.sampling.min_p == 0);
    assert_true(request.sampling.top_k == 20 && request.sampling.repetition_penalty == 1.05);
    openai_request_free(&request);
}

static void rules_for_tokens_are_read(void **state)
{
    (void)state;
    const struct openai_sampling *sampling = &request.sampling;
    assert_true(chat_with("\"presence_penalty\":0.5,\"frequency_penalty\":-2,\"repetition_penalty\":1.1,"
                          "\"min_tokens\":3,\"stop_token_ids\":[4,5.0],\"logit_bias\":{\"7\":-100,\"08\":1.5}"));
    assert_true(sampling->presence_penalty == 0.5 && sampling->frequency_penalty == -2);
    assert_true(sampling->repetition_penalty == 1.1 && sampling->min_tokens == 3);
    assert_true(sampling->stop_ids_count == 2 && sampling->stop_ids[1] == 5);
    assert_true(sampling->biases_count == 2 && sampling->biases[0].id == 7 && sampling->biases[0].bias == -100);
    assert_true(sampling->biases[1].id == 8);
    openai_request_free(&request);
    assert_true(chat_with("\"presence_penalty\":0,\"repetition_penalty\":1,\"min_tokens\":0,\"logit_bias\":{}"));
    assert_true(sampling->presence_penalty == 0 && sampling->repetition_penalty == 1);
    assert_true(sampling->min_tokens == 0 && sampling->biases_count == 0);
    openai_request_free(&request);
}

static void logprobs_are_asked_for_in_two_ways(void **state)
{
    (void)state;
    static const struct {
        enum openai_kind kind;
        const char *members;
        uint32_t scores;
    } cases[] = {
        {OPENAI_CHAT, "\"logprobs\":true", 1},        {OPENAI_CHAT, "\"top_logprobs\":5,\"logprobs\":true", 6},
        {OPENAI_CHAT, "\"logprobs\":false", 0},       {OPENAI_CHAT, "\"top_logprobs\":0", 0},
        {OPENAI_COMPLETION, "\"logprobs\":0", 1},     {OPENAI_COMPLETION, "\"logprobs\":5", 6},
        {OPENAI_COMPLETION, "\"logprobs\":false", 0}, {OPENAI_COMPLETION, "\"logprobs\":null", 0},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_true(cases[i].kind == OPENAI_CHAT ? chat_with(cases[i].members) : completion_with(cases[i].members));
        assert_int_equal(request.scores, cases[i].scores);
        openai_request_free(&request);
    }
}

static void too_many_stop_strings_are_refused(void **state)
{
    (void)state;
    const struct refusal refusal = {"129 stops", "stop", "array_above_max_length"};
    struct buf member;
    buf_init(&member, 1024);
    buf_append_text(&member, "\"stop\":[\"a\"");
    for (size_t i = 0; i < OPENAI_STOPS_MAX; i++) {
        buf_append_text(&member, ",\"a\"");
    }
    buf_append_u8(&member, ']');
    assert_refused(chat_with(buf_text(&member)), &refusal);
    buf_free(&member);
}

static void bodies_that_are_no_requests(void **state)
{
    (void)state;
    static const struct refusal bodies[] = {
        {"", "", ""},
        {"{\"model\":", "", ""},
        {"[]", "", ""},
        {"{\"model\":\"m\",\"model\":\"n\"}", "", ""},
        {"{}", "model", "missing_required_parameter"},
        {"{\"model\":3}", "model", "invalid_type"},
        {"{\"model\":\"m\"}", "messages", "missing_required_parameter"},
        {"{\"model\":\"m\",\"messages\":null}", "messages", "missing_required_parameter"},
        {"{\"model\":\"m\",\"messages\":\"hi\"}", "messages", "invalid_type"},
        {"{\"model\":\"m\",\"messages\":[]}", "messages", "empty_array"},
        {"{\"model\":\"m\",\"messages\":[3]}", "messages[0]", "invalid_type"},
        {"{\"model\":\"m\",\"messages\":[{\"content\":\"x\"}]}", "messages[0].role", "missing_required_parameter"},
        {"{\"model\":\"m\",\"messages\":[{\"role\":\"judge\",\"content\":\"x\"}]}", "messages[0].role",
         "invalid_value"},
        {"{\"model\":\"m\",\"messages\":[{\"role\":\"tool\",\"content\":\"x\"}]}", "messages[0].tool_call_id",
         "missing_required_parameter"},
        {"{\"model\":\"m\",\"messages\":[{\"role\":\"user\"}]}", "messages[0].content", "invalid_type"},
        {"{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":\"input_audio\"}]}]}",
         "messages[0].content[0]", "invalid_value"},
        {"{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":\"image_embeds\"}]}]}",
         "messages[0].content[0].type", "invalid_value"},
        {"{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"x\",\"audio\":{}}]}", "messages[0].audio",
         "unsupported_parameter"},
        {"{\"model\":\"m\",\"messages\":[{\"role\":\"assistant\",\"content\":\"x\",\"tool_calls\":[{}]}]}",
         "messages[0].tool_calls[0].function", "missing_required_parameter"},
        {"{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"x\",\"tool_calls\":[{}]}]}",
         "messages[0].tool_calls", "unsupported_parameter"},
        {"{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"x\"}],\"continue_final_message\":true}",
         "continue_final_message", "invalid_value"},
    };
    for (size_t i = 0; i < COUNT_OF(bodies); i++) {
        bool taken = read_body(OPENAI_CHAT, bodies[i].members);
        if (taken) {
            fail_msg("taken: %s", bodies[i].members);
        }
        assert_int_equal(error.http_status, 400);
        assert_string_equal(error.param, bodies[i].param);
        assert_string_equal(error.code != NULL ? error.code : "", bodies[i].code);
    }
}

static void messages_are_made_uniform(void **state)
{
    (void)state;
    assert_true(read_body(
        OPENAI_CHAT,
        "{\"messages\":[{\"role\":\"developer\",\"content\":[{\"type\":\"text\",\"text\":\"a\"},{\"type\":\"text\","
        "\"text\":\"b\"}]},{\"role\":\"user\",\"content\":\"q\",\"name\":\"Bo\"},{\"role\":\"assistant\",\"content\":"
        "null,\"refusal\":null,\"tool_calls\":[]}],\"model\":\"m\"}"));
    assert_context("{\"messages\":[{\"role\":\"system\",\"content\":[{\"type\":\"text\",\"text\":\"a\"},"
                   "{\"type\":\"text\",\"text\":\"b\"}]},"
                   "{\"role\":\"user\",\"content\":\"q\",\"name\":\"Bo\"},"
                   "{\"role\":\"assistant\",\"content\":null}]}");
    openai_request_free(&request);
}

static void a_history_of_tool_use_reaches_the_template(void **state)
{
    (void)state;
    assert_true(read_body(
        OPENAI_CHAT,
        "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"q\"},{\"role\":\"assistant\",\"reasoning_"
        "content\":"
        "\"hm\",\"tool_calls\":[{\"id\":\"a\",\"type\":\"function\",\"function\":{\"name\":\"f\",\"arguments\":"
        "\"{\\\"x\\\": 1.0, \\\"y\\\": null}\"}},{\"id\":\"b\",\"function\":{\"name\":\"g\",\"arguments\":\"\"}},"
        "{\"id\":\"c\",\"function\":{\"name\":\"h\",\"arguments\":\"{oops\"}}]},"
        "{\"role\":\"tool\",\"tool_call_id\":\"a\",\"content\":\"7\"},{\"role\":\"assistant\",\"content\":\"It\"}],"
        "\"add_generation_prompt\":false,\"continue_final_message\":true,\"documents\":[{\"title\":\"t\"}]}"));
    assert_context(
        "{\"messages\":[{\"role\":\"user\",\"content\":\"q\"},{\"role\":\"assistant\",\"content\":null,"
        "\"reasoning_content\":\"hm\",\"tool_calls\":[{\"id\":\"a\",\"type\":\"function\",\"function\":{\"name\":\"f\","
        "\"arguments\":{\"x\":1.0,\"y\":null}}},{\"id\":\"b\",\"type\":\"function\",\"function\":{\"name\":\"g\","
        "\"arguments\":{}}},{\"id\":\"c\",\"type\":\"function\",\"function\":{\"name\":\"h\",\"arguments\":\"{oops\"}}]"
        "},"
        "{\"role\":\"tool\",\"content\":\"7\",\"tool_call_id\":\"a\"},{\"role\":\"assistant\",\"content\":\"It\"}],"
        "\"documents\":[{\"title\":\"t\"}]}");
    assert_true(request.continue_final_message && !request.add_generation_prompt);
    openai_request_free(&request);
}

static void prompts_come_in_three_forms(void **state)
{
    (void)state;
    assert_true(read_body(OPENAI_COMPLETION, "{\"model\":\"m\",\"prompt\":[\"one\"]}"));
    assert_true(bytes_equal(request.prompts[0].text, BYTES_LITERAL("one")));
    openai_request_free(&request);
    assert_true(read_body(OPENAI_COMPLETION, "{\"model\":\"m\",\"prompt\":[1,2,3]}"));
    assert_int_equal(json_count(request.prompts[0].ids), 3);
    openai_request_free(&request);
    assert_true(read_body(OPENAI_COMPLETION, "{\"model\":\"m\",\"prompt\":[[4,5]]}"));
    assert_int_equal(json_count(request.prompts[0].ids), 2);
    openai_request_free(&request);
    assert_true(read_body(OPENAI_COMPLETION, "{\"model\":\"m\",\"prompt\":\"\"}"));
    openai_request_free(&request);
    static const struct refusal refusals[] = {
        {"{\"model\":\"m\",\"prompt\":[\"a\",2]}", "prompt[1]", "invalid_type"},
        {"{\"model\":\"m\",\"prompt\":[1,\"b\"]}", "prompt[1]", "invalid_type"},
        {"{\"model\":\"m\",\"prompt\":[-1]}", "prompt[0]", "integer_below_min_value"},
        {"{\"model\":\"m\",\"prompt\":7}", "prompt", "invalid_type"},
        {"{\"model\":\"m\",\"prompt\":[]}", "prompt", "invalid_type"},
        {"{\"model\":\"m\"}", "prompt", "missing_required_parameter"},
    };
    for (size_t i = 0; i < COUNT_OF(refusals); i++) {
        assert_refused(read_body(OPENAI_COMPLETION, refusals[i].members), &refusals[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(defaults_are_the_public_ones),
        cmocka_unit_test(every_field_is_read),
        cmocka_unit_test(the_models_entry_decides_where_the_request_says_nothing),
        cmocka_unit_test(neutral_values_and_null_are_accepted),
        cmocka_unit_test(whole_numbers_may_have_a_point),
        cmocka_unit_test(the_models_advice_is_the_default),
        cmocka_unit_test(rules_for_tokens_are_read),
        cmocka_unit_test(logprobs_are_asked_for_in_two_ways),
        cmocka_unit_test(what_nobody_knows_is_passed_over_by_name),
        cmocka_unit_test(many_unknown_names_are_counted),
        cmocka_unit_test(bodies_may_have_been_saved_on_windows),
        cmocka_unit_test(what_would_change_the_result_is_refused_by_name),
        cmocka_unit_test(too_many_stop_strings_are_refused),
        cmocka_unit_test(bodies_that_are_no_requests),
        cmocka_unit_test(messages_are_made_uniform),
        cmocka_unit_test(a_history_of_tool_use_reaches_the_template),
        cmocka_unit_test(prompts_come_in_three_forms),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
