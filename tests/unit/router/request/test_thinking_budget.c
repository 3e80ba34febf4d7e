/* A budget ends a stream's thoughts, also across a failover, and stop strings do not. */
#include "grammar/maker.h"
#include "router/core/router_internal.h"
#include "tests/unit/router/lab_images.h"

#define CHAT(members) members ",'reasoning_format':'think','messages':[{'role':'user','content':'q'}]"

/* An engine that would think forever sends two ids for each submit. */
static void keep_thinking(struct lab *lab, uint64_t request, size_t submits)
{
    for (size_t i = 0; i < submits; i++) {
        lab_tokens(lab, lab_where(lab, request), request, 0, "zz");
    }
}

static void finish(struct lab *lab, uint64_t request, const char *text, const char *wanted)
{
    lab_tokens(lab, lab_where(lab, request), request, 0, text);
    lab_finished(lab, lab_where(lab, request), request, PROTO_FINISH_STOP, 0);
    if (!said(lab, request, wanted)) {
        fail_msg("%s", buf_text(&lab_of(lab, request)->text));
    }
}

static void the_closing_tag_is_written_across_a_failover(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    const uint64_t request = lab_chat(lab, CHAT("'thinking_token_budget':4"));
    lab_tokens(lab, lab_where(lab, request), request, 0, "<think>abécd");
    keep_thinking(lab, request, 3);
    lab_down(lab, lab_where(lab, request));
    keep_thinking(lab, request, 4);
    finish(lab, request, "42", "\"content\":\"42\",\"reasoning_content\":\"abé\"");
    lab_free(lab);
}

static void a_large_budget_leaves_room_for_an_answer(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    char thoughts[100];
    (void)snprintf(thoughts, sizeof(thoughts), "<think>%090d", 0);
    const uint64_t request = lab_chat(lab, CHAT("'thinking_token_budget':99,'max_tokens':100"));
    lab_tokens(lab, 0, request, 0, thoughts);
    keep_thinking(lab, request, 7);
    finish(lab, request, "42", "\"content\":\"42\"");
    lab_free(lab);
}

static void stop_strings_skip_thoughts_unless_they_have_the_closing_tag(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {CHAT("'stop':['\\n\\n']"), "\"content\":\"42\",\"reasoning_content\":\"a\\n\\nb\""},
        {CHAT("'stop':['\\n\\n'],'min_tokens':8"), "\"content\":\"42\""},
        {CHAT("'stop':['\\n42','2']"), "\"content\":\"4\""},
        {CHAT("'stop':['a','</think>']"), "\"content\":\"\",\"reasoning_content\":\"a\\n\\nb\""}};
    struct lab *lab = lab_new(1);
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        finish(lab, lab_chat(lab, cases[i][0]), "<think>a\n\nb</think>\n\n42\n\nc", cases[i][1]);
    }
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_closing_tag_is_written_across_a_failover),
        cmocka_unit_test(a_large_budget_leaves_room_for_an_answer),
        cmocka_unit_test(stop_strings_skip_thoughts_unless_they_have_the_closing_tag),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
