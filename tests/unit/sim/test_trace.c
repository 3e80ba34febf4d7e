/* Recorded requests, as services and spreadsheets write them down, and what is said of lines that are none. */
#include "sim/trace.h"
#include "tests/unit/sched/support.h"
#include "tests/unit/sim/traces.h"

static void read_all(struct trace *trace, const char *text)
{
    struct error error = {0};
    if (traces_read(trace, bytes_of_text(text), (struct trace_options){0}, &error) != STATUS_OK) {
        fail_msg("%s", error.text);
    }
}

static void assert_refused(const char *text, const char *why)
{
    struct trace trace;
    struct error error = {0};
    assert_int_equal(traces_read(&trace, bytes_of_text(text), (struct trace_options){0}, &error), STATUS_INVALID);
    if (strstr(error.text, why) == NULL) {
        fail_msg("\"%s\" does not say \"%s\"", error.text, why);
    }
    assert_null(trace.requests);
}

static void json_lines_share_what_their_hashes_say(void **state)
{
    (void)state;
    struct trace trace;
    read_all(&trace, "{\"timestamp\": 2500, \"input_length\": 600, \"output_length\": 0, \"hash_ids\": [7, 9]}\r\n"
                     "\n"
                     "{\"timestamp\": 1000, \"input_length\": 1100, \"output_length\": 5, \"hash_ids\": [7, 8]}");
    assert_int_equal(trace.count, 2);
    assert_true(trace.requests[0].at_s == 0 && trace.requests[1].at_s == 1.5); /* by time, since the first */
    assert_int_equal(trace.requests[0].prompt_tokens, 1100);
    assert_int_equal(trace.requests[1].new_tokens, 1);
    uint32_t early[1100], late[600];
    trace_ids(&trace, 0, early);
    trace_ids(&trace, 1, late);
    assert_int_equal(early[511], late[511]);
    assert_int_not_equal(early[512], late[512]);
    assert_int_not_equal(early[1024], early[1023]); /* behind the last hash it is like nothing else */
    trace_free(&trace);
}

static void csv_has_dates_or_seconds(void **state)
{
    (void)state;
    struct trace trace;
    read_all(&trace, "TIMESTAMP,ContextTokens,GeneratedTokens\n"
                     "2023-11-30 23:59:59.5000000,4808,10\n"
                     "2023-12-01 00:00:01,3180,8\n");
    assert_int_equal(trace.count, 2);
    assert_true(trace.requests[1].at_s > 1.499 && trace.requests[1].at_s < 1.501);
    uint32_t ids[4808], other[3180];
    trace_ids(&trace, 0, ids);
    trace_ids(&trace, 1, other);
    assert_int_not_equal(ids[0], other[0]);
    trace_free(&trace);
    read_all(&trace, "n;GeneratedTokens;\"ContextTokens\";timestamp\n1;5;\"700\";12.25\n2;6;800;13\n");
    assert_int_equal(trace.requests[0].prompt_tokens, 700);
    assert_int_equal(trace.requests[1].new_tokens, 6);
    assert_true(trace.requests[1].at_s == 0.75);
    trace_free(&trace);
}

static void a_gateways_log_keeps_its_cached_tokens_and_loses_its_failures(void **state)
{
    (void)state;
    static const char *const texts[] = {
        "{\"timestamp\":\"2026-05-11T08:00:00Z\",\"input_tokens\":null,\"output_tokens\":null}\n"
        "{\"timestamp\":\"2026-05-11T08:00:01Z\",\"input_tokens\":12,\"cache_read_input_tokens\":48000,"
        "\"cache_creation_input_tokens\":100,\"output_tokens\":20}",
        "timestamp,input_tokens,cache_read_input_tokens,cache_creation_input_tokens,output_tokens\n"
        "2026-05-11 08:00:01,112,48000,,20\n2026-05-11 08:00:05,0,0,0,0\n",
        "startTime,prompt_tokens,completion_tokens,cache_read_input_tokens\n"
        "2026-05-11 08:00:00,,,\n2026-05-11 08:00:01.5,48112,20,48000\n",
        "{\"startTime\":\"2026-05-11T08:00:01Z\",\"prompt_tokens\":48112,\"completion_tokens\":20,"
        "\"cache_read_input_tokens\":48000}"};
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct trace trace;
        read_all(&trace, texts[i]);
        assert_int_equal(trace.count, 1);
        assert_int_equal(trace.requests[0].prompt_tokens, 48112);
        assert_int_equal(trace.requests[0].new_tokens, 20);
        assert_int_equal(trace.parts_count, 1);
        assert_int_equal(trace.parts[0].tokens, 48000);
        trace_free(&trace);
    }
    assert_refused("began,prompt_tokens,completion_tokens\n1,2,3\n", "timestamp, prompt_tokens and completion_tokens");
}

static void exports_mean_the_same(void **state)
{
    (void)state;
#define AZURE "TIMESTAMP,ContextTokens,GeneratedTokens\n"
    static const char *const texts[] = {
        AZURE "1778486400000,900,20\n1778486402500,700,20\n",
        AZURE "1778486400000000000,900,20\n1778486402500000000,700,20\n",
        AZURE "2026-05-11T08:00:01Z,900,20\n2026-05-11 10:00:03.5+02:00,700,20\n",
        "TIMESTAMP;ContextTokens;GeneratedTokens\n11.05.2026 08:00:01;900;20\n11.05.2026 08:00:03,5;700;20\n",
        ",timestamp,input_length,output_length,hash_ids\n0,0,900,20,\"[1, 2]\"\n1,2500,700.0,20,[1]\n",
        "[{\"timestamp\": 0, \"input_length\": 900, \"output_length\": 20},\n"
        " {\"timestamp\": 2500, \"input_length\": 700, \"output_length\": 20}]",
        "[{\"TIMESTAMP\":\"2026-05-11T08:00:01.000\",\"ContextTokens\":900,\"GeneratedTokens\":20},"
        "{\"TIMESTAMP\":\"2026-05-11T08:00:03.500\",\"ContextTokens\":700,\"GeneratedTokens\":20}]",
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct trace trace;
        read_all(&trace, texts[i]);
        assert_int_equal(trace.count, 2);
        assert_float_equal(trace.requests[1].at_s, 2.5, 1e-6);
        assert_int_equal(trace.requests[0].prompt_tokens + trace.requests[1].prompt_tokens, 1600);
        trace_free(&trace);
    }
    assert_refused(AZURE "1,2,3\n2026-05-11 08:00:01,2,3\n", "day.jsonl:3: TIMESTAMP has both dates and numbers");
    assert_refused(AZURE "05/11/2026 08:00:01,2,3\n", "such as 2026-05-11 08:00:01");
    assert_refused(AZURE "1,NA,3\n", "ContextTokens is not a token count: \"NA\"");
}

static void a_bad_line_is_named(void **state)
{
    (void)state;
    const char *good = "{\"timestamp\":1,\"input_length\":1,\"output_length\":1}\n";
    char text[512];
    static const struct {
        const char *line, *why;
    } cases[] = {
        {"{\"timestamp\":1,", "day.jsonl:2: column "},
        {"[1]", "day.jsonl:2: not a JSON object"},
        {"{\"timestamp\":\"x\",\"input_length\":1,\"output_length\":1}", "timestamp must be a number"},
        {"{\"timestamp\":1,\"output_length\":1}", "input_length must be an integer"},
        {"{\"timestamp\":1,\"input_length\":0,\"output_length\":1}", "a prompt must have 1 to 16777216 tokens, not 0"},
        {"{\"timestamp\":1,\"input_length\":1,\"output_length\":-1}", "output_length must be from 0 to"},
        {"{\"timestamp\":1,\"input_length\":1,\"output_length\":1,\"hash_ids\":[1,-2]}", "hash_ids[1]"},
        {"{\"timestamp\":1,\"input_length\":1,\"output_length\":1,\"hash_ids\":3}", "hash_ids must be an array"},
        {"{\"timestamp\":1,\"input_length\":9,\"output_length\":1,\"hash_ids\":[1],\"hash_lengths\":[]}", "as long as"},
        {"{\"timestamp\":1,\"input_length\":9,\"output_length\":1,\"hash_ids\":[1,2],\"hash_lengths\":[5,5]}",
         "hash_lengths[1] must be from 1 to the prompt's remaining 4"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        (void)snprintf(text, sizeof(text), "%s%s\n", good, cases[i].line);
        assert_refused(text, cases[i].why);
    }
    assert_refused("TIMESTAMP,ContextTokens\n1,2\n",
                   "day.jsonl:1: a trace must be JSON lines, or CSV with the columns");
    assert_refused("TIMESTAMP,ContextTokens,GeneratedTokens\n1,2,3\nnoon,2,3\n", "day.jsonl:3: TIMESTAMP is neither");
    assert_refused("TIMESTAMP,ContextTokens,GeneratedTokens\n1,2\n", "GeneratedTokens is not a token count");
    assert_refused("TIMESTAMP,ContextTokens,GeneratedTokens\n2023-13-01 00:00:00,2,3\n", "TIMESTAMP is neither");
    assert_refused("", "it contains no requests");
    assert_refused("TIMESTAMP,ContextTokens,GeneratedTokens\n", "it contains no requests");
}

#define LOG_LINE(second, rest)                                                                                         \
    "ts=2026-05-11T08:00:" second "Z level=info proc=router room=router event=request " rest "\n"

static void a_routers_log_is_a_trace(void **state)
{
    (void)state;
    const struct bytes text = bytes_of_text(
        "ts=2026-05-11T08:00:00.000Z level=info proc=router room=router event=started\n" LOG_LINE(
            "05.000",
            "req=\"a prompt=1 \\\" status=503\" status=200 model=m prompt=90 cached=32 completion=7 "
            "total_ms=1000") "May 11 08:00:06 n1 shoal-router[7]: " LOG_LINE("06.500", "status=499 model=m prompt=50 "
                                                                                       "cached=0 completion=3 "
                                                                                       "total_ms=5000")
            LOG_LINE("07.000", "status=200 tenant=t path=/v1/models")
                LOG_LINE("07.000", "status=503 model=m prompt=0 cached=0 completion=0 total_ms=0")
                    LOG_LINE("08.000", "status=200 model=other prompt=5 cached=0 completion=1 total_ms=0"));
    struct trace trace;
    struct error error = {0};
    assert_int_equal(traces_read(&trace, text, (struct trace_options){.model = "m"}, &error), STATUS_OK);
    assert_true(trace.count == 2 && strstr(error.text, "left out 1 refused") != NULL &&
                !strstr(error.text, "all models"));
    assert_int_equal(trace.requests[0].prompt_tokens, 50); /* it ended later, but came first */
    assert_float_equal(trace.requests[1].at_s, 2.5, 1e-6);
    assert_true(trace.requests[1].prompt_tokens == 90 && trace.parts[trace.requests[1].parts_first].tokens == 32);
    trace_free(&trace);
    assert_int_equal(traces_read(&trace, text, (struct trace_options){.model = NULL}, &error), STATUS_OK);
    assert_true(trace.count == 3 && strstr(error.text, "all models"));
    trace_free(&trace);
    assert_int_equal(traces_read(&trace, text, (struct trace_options){.model = "x"}, &error), STATUS_INVALID);
    const struct bytes cut = bytes_of_text("\n" LOG_LINE("05.000", "status=200 model=m prompt=90 cach"));
    assert_int_equal(traces_read(&trace, cut, (struct trace_options){.model = NULL}, &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, "day.jsonl:2: a request's line needs"));
}

static void units_and_blocks_are_recognized_or_asked_for(void **state)
{
    (void)state;
#define NAMES  "timestamp,input_length,output_length"
#define BLOCKS "0,64,1,\"[1,2,3,4]\"\n300.5,60,1,\"[1,5,6,7]\"\n"
#define DONE   " status=200 model=m prompt=5 cached=0 completion=1 total_ms=0"
    static const struct {
        const char *text, *said;
        struct trace_options options;
    } cases[] = {
        {NAMES "\n1778486400,1,1\n1778487000,1,1\n", "2 requests in 600 s", {.model = NULL}},
        {NAMES "\n0,1,1\n600,1,1\n", "in 0.6 s, times read as milliseconds (if they are seconds, add", {.model = NULL}},
        {NAMES "\n0,1,1\n600,1,1\n", "in 600 s", {.per_second = 1}},
        {NAMES ",hash_ids,parent_chat_id\n" BLOCKS, "in 300 s, times read as seconds, blocks of 16", {.model = NULL}},
        {NAMES ",hash_ids\n" BLOCKS, "not known: add --trace-unit", {.model = NULL}},
        {NAMES ",hash_ids\n0,60,1,\"[1,2,3,4,5,6]\"\n", "not clear: add --trace-block", {.model = NULL}},
        {NAMES ",hash_ids\n0,60,1,\"[1,2,3,4,5,6]\"\n", "beyond a prompt's end (line 2)", {.block_tokens = 20}},
        {"timestamp,prompt_tokens,completion_tokens\n0,1,1\n", "not known: add --trace-unit", {.model = NULL}},
        {"Timestamp,Request tokens,Response tokens\n5,9,1\n6,0,0\n9,9,1\n",
         "2 requests in 4 s, times read as seconds; left out 1 failed",
         {.model = NULL}},
        {LOG_LINE("01.000", "req=a" DONE) LOG_LINE("02.000", "req=batch_req_1" DONE)
             LOG_LINE("03.000", "req=rollout-1" DONE),
         "1 request in 0 s; left out 2",
         {.model = NULL}},
        {"input_length,output_length\n100,20\n", "token counts, 1 request", {.is_lengths = true}},
        {"[{\"timestamp\":1,\"input_length\":1,\"output_length\":1},", "cut short", {.model = NULL}},
    };
    struct trace trace;
    struct error said = {0};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        (void)traces_read(&trace, bytes_of_text(cases[i].text), cases[i].options, &said);
        if (strstr(said.text, cases[i].said) == NULL) {
            fail_msg("%s: %s", cases[i].text, said.text);
        }
        trace_free(&trace);
    }
    read_all(&trace, NAMES ",hash_ids,parent_chat_id\n" BLOCKS);
    assert_true(trace.parts_count == 8 && trace.parts[4].tokens == 16 && trace.parts[7].tokens == 12);
    trace_free(&trace);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(json_lines_share_what_their_hashes_say),
        cmocka_unit_test(csv_has_dates_or_seconds),
        cmocka_unit_test(exports_mean_the_same),
        cmocka_unit_test(a_gateways_log_keeps_its_cached_tokens_and_loses_its_failures),
        cmocka_unit_test(units_and_blocks_are_recognized_or_asked_for),
        cmocka_unit_test(a_bad_line_is_named),
        cmocka_unit_test(a_routers_log_is_a_trace),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
