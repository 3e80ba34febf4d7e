/* Streams as servers send them, whole and broken, and divided at every byte. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "bench/response.h"

#define DELTA(members) "data: {\"choices\":[{\"delta\":{" members "},\"finish_reason\":null}],\"usage\":null}\n\n"
#define TEXT           DELTA("\"content\":\"a\"")
#define FINISH         "data: {\"choices\":[{\"delta\":{},\"finish_reason\":\"length\"}]}\n\n"
#define USAGE          "data: {\"choices\":[],\"usage\":{\"prompt_tokens\":9,\"completion_tokens\":5}}\n\n"
#define DONE           "data: [DONE]\n\n"

static void times_are_those_of_the_events_with_output(void **state)
{
    static const struct {
        uint64_t at_us;
        const char *text;
    } events[] = {
        {10, ": ping\n\n" DELTA("\"role\":\"assistant\",\"content\":\"\"")},
        {100, DELTA("\"reasoning_content\":\"hm\"")},
        {170, TEXT},
        {200, DELTA("\"tool_calls\":[{\"index\":0}]")},
        {250, DELTA("\"content\":\"\"")},
        {300, FINISH "data: "
                     "{\"usage\":{\"prompt_tokens\":9,\"completion_tokens\":5,\"prompt_tokens_details\":{\"cached_"
                     "tokens\":4}}}\n\n"},
        {310, DONE},
    };
    struct response response;
    (void)state;
    response_init(&response, &(struct sample){0});
    for (size_t i = 0; i < COUNT_OF(events); i++) {
        response_feed(&response, 200, bytes_of_text(events[i].text), events[i].at_us);
    }
    response_end(&response, 200, NULL, 400);
    const struct sample *sample = &response.sample;
    assert_int_equal(sample->end, SAMPLE_OK);
    assert_true(sample->first_us == 100 && sample->last_us == 200 && sample->pause_us == 70 && sample->end_us == 310);
    assert_true(sample->prompt_tokens == 9 && sample->answer_tokens == 5 && sample->cached_tokens == 4 &&
                response.tells_cached);
}

static void every_ending_has_its_kind_however_the_bytes_are_divided(void **state)
{
    static const struct {
        unsigned status;
        const char *body;
        enum status ending;
        enum sample_end end;
        const char *message;
    } cases[] = {
        {200, TEXT FINISH USAGE DONE, STATUS_OK, SAMPLE_OK, ""},
        {200, TEXT FINISH USAGE, STATUS_OK, SAMPLE_OK, ""},
        {200, FINISH USAGE DONE, STATUS_CLOSED, SAMPLE_OK, ""},
        {200, "data:{\"choices\":[{\"text\":\"a\"}]}\r\n\r\n" USAGE "data:[DONE]", STATUS_OK, SAMPLE_OK, ""},
        {200, "data: {\"choices\":[{\"delta\":{\"content\":\"a\"},\"finish_reason\":\"stop\"}]}\n" USAGE, STATUS_OK,
         SAMPLE_OK, ""},
        {200,
         "data: "
         "{\"choices\":[{\"delta\":{\"content\":\"a\"}}],\"usage\":{\"prompt_tokens\":1,\"completion_tokens\":1}}"
         "\n" DONE,
         STATUS_OK, SAMPLE_OK, ""},
        {200, TEXT FINISH DONE, STATUS_OK, SAMPLE_ERROR, "no `usage`"},
        {200, TEXT USAGE, STATUS_OK, SAMPLE_BROKEN, "without a finish_reason"},
        {200, TEXT, STATUS_CLOSED, SAMPLE_BROKEN, "cause"},
        {200, TEXT, STATUS_TIMEOUT, SAMPLE_TIMEOUT, "cause"},
        {200, TEXT, STATUS_CANCELLED, SAMPLE_CANCELLED, ""},
        {200, TEXT "data: {\"error\":{\"message\":\"lost\"}}\n\n" USAGE DONE, STATUS_OK, SAMPLE_ERROR, "stream: lost"},
        {200, TEXT "data: {oops\n\n" USAGE DONE, STATUS_OK, SAMPLE_ERROR, "not JSON"},
        {200, "{\"choices\":[]}", STATUS_OK, SAMPLE_ERROR, "not a stream"},
        {429, "{\"error\":\n{\"message\":\"slow\\u001b down\"}}", STATUS_OK, SAMPLE_REFUSED, "HTTP 429: slow? down"},
        {503, "<html>", STATUS_OK, SAMPLE_REFUSED, "HTTP 503"},
        {400, "{\"detail\":\"too long\"}", STATUS_OK, SAMPLE_ERROR, "HTTP 400: too long"},
        {0, "", STATUS_UNREACHABLE, SAMPLE_UNREACHABLE, "cause"},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct bytes body = bytes_of_text(cases[i].body);
        const struct error error = {cases[i].ending, "cause"};
        for (size_t cut = 0; cut <= body.length; cut++) {
            struct response response;
            response_init(&response, &(struct sample){0});
            response_feed(&response, cases[i].status, bytes_of(body.data, cut), 1);
            response_feed(&response, cases[i].status, bytes_of(body.data + cut, body.length - cut), 2);
            response_end(&response, cases[i].status, error.status != STATUS_OK ? &error : NULL, 3);
            assert_int_equal(response.sample.end, cases[i].end);
            assert_non_null(strstr(response.message, cases[i].message));
            assert_true(cases[i].end != SAMPLE_OK || response.sample.first_us > 0);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(times_are_those_of_the_events_with_output),
        cmocka_unit_test(every_ending_has_its_kind_however_the_bytes_are_divided),
    };
    return cmocka_run_group_tests_name("bench.response", tests, NULL, NULL);
}
