/* A model's request defaults hold in every dialect, and give way to the client's own fields. */
#include "base/format.h"
#include "router/core/router_internal.h"
#include "router/selection/defaults.h"
#include "tests/unit/router/lab_pair.h"

#define CHAT(members) "{'model':'m','messages':[{'role':'user','content':'a'}]" members "}"
#define JSON(text)    json_of((char[256]){0}, text)

static const char *json_of(char out[256], const char *text)
{
    (void)format_into(out, 256, "%s", text);
    for (char *at = out; (at = strchr(at, '\'')) != NULL;) {
        *at = '"';
    }
    return out;
}

static const struct openai_request *ask(struct pair *pair, const char *path, const char *body)
{
    const uint64_t number = lab_request(pair->lab, "POST", path, "sk-1", JSON(body));
    const struct request *request = map_get_u64(&pair->lab->router->requests_by_number, number);
    assert_non_null(request);
    return &request->asked;
}

static void set_defaults(struct pair *pair, size_t model, const char *text)
{
    static char texts[2][256];
    pair->models[model].request_defaults = bytes_of_text(json_of(texts[model], text));
    pair_view(pair);
}

static void every_dialect_gets_them_and_its_own_fields_win(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        {"/v1/chat/completions", CHAT(",'temperature':null"),
         CHAT(",'temperature':1,'max_completion_tokens':5,'stop':[]")},
        {"/v1/completions", "{'model':'m','prompt':'a'}",
         "{'model':'m','prompt':'a','temperature':1,'max_tokens':5,'stop':[]}"},
        {"/v1/responses", "{'model':'m','input':'a'}",
         "{'model':'m','input':'a','temperature':1,'max_output_tokens':5,'stop':[]}"},
        {"/v1/messages", CHAT(""), CHAT(",'temperature':1,'max_tokens':5,'stop_sequences':[]")},
        {"/v2/models/m/generate", "{'text_input':'a'}",
         "{'text_input':'a','temperature':1,'max_new_tokens':5,'stop':[]}"}};
    struct pair pair;
    pair_open(&pair);
    set_defaults(&pair, 0, "{'temperature':0.5,'top_k':7,'max_tokens':9999,'stop':'x','of_a_later_release':1}");
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct openai_request *asked = ask(&pair, cases[i][0], cases[i][1]);
        assert_true(asked->sampling.temperature == 0.5 && asked->stop_count == 1 && bytes_is(asked->stop[0], "x"));
        assert_true(asked->sampling.given & 1U << OPENAI_TEMPERATURE); /* so the model's files don't overrule it */
        assert_int_equal(asked->max_tokens, 9999);
        assert_int_equal(lab_last(pair.lab, 0)->max_tokens, LAB_CONTEXT - 1);
        pair_answer(&pair, pair.lab->request_last, "b", PROTO_FINISH_STOP);
        asked = ask(&pair, cases[i][0], cases[i][2]);
        assert_true(asked->sampling.temperature == 1 && asked->max_tokens == 5 && asked->stop_count == 0 &&
                    asked->sampling.top_k == 7);
        pair_answer(&pair, pair.lab->request_last, "b", PROTO_FINISH_STOP);
    }
    lab_free(pair.lab);
}

static void the_client_decides_whether_the_model_thinks(void **state)
{
    (void)state;
    static const char *const cases[][4] = {
        {"{'reasoning_effort':'none'}", "/v1/chat/completions", CHAT(""),
         "],'reasoning_effort':'none','enable_thinking':false}"},
        {"{'reasoning_effort':'none'}", "/v1/messages", CHAT(",'thinking':{'type':'adaptive'}"),
         "],'enable_thinking':true}"},
        {"{'reasoning_effort':'low'}", "/v1/messages", CHAT(""), "],'enable_thinking':false,'reasoning_effort':'low'}"},
        {"{'chat_template_kwargs':{'thinking':false,'a':1,'b':1}}", "/v1/chat/completions",
         CHAT(",'reasoning_effort':'high','chat_template_kwargs':{'a':2}"),
         "'enable_thinking':true,'a':2,'thinking':true,'b':1}"}};
    struct pair pair;
    pair_open(&pair);
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf context;
        buf_init(&context, 1024);
        set_defaults(&pair, 0, cases[i][0]);
        json_write_value(&context, ask(&pair, cases[i][1], cases[i][2])->context);
        assert_string_equal(buf_text(&context) + context.length - strlen(cases[i][3]), JSON(cases[i][3]));
        buf_free(&context);
    }
    lab_free(pair.lab);
}

static void an_adapter_has_its_own_or_those_of_its_base(void **state)
{
    (void)state;
    struct pair pair;
    pair_open(&pair);
    pair.lab->hold_encode = true; /* the lab's engines would refuse an adapter */
    pair.models[1].base = BYTES_LITERAL("m");
    set_defaults(&pair, 0, "{'top_k':1}");
    assert_int_equal(ask(&pair, "/v1/completions", "{'model':'o','prompt':'a'}")->sampling.top_k, 1);
    set_defaults(&pair, 1, "{'top_k':2}");
    assert_int_equal(ask(&pair, "/v1/completions", "{'model':'o','prompt':'a'}")->sampling.top_k, 2);
    lab_free(pair.lab);
}

static void mistakes_are_found_when_they_are_set(void **state)
{
    (void)state;
    static const char *const cases[][2] = {{"none", "JSON object"},
                                           {"[]", "JSON object"},
                                           {"{'stream':true}", "These can: reasoning_effort, "},
                                           {"{'temperature':-1}", "temperature"},
                                           {"{'reasoning_effort':'off'}", "none, minimal"},
                                           {"{'chat_template_kwargs':{'tools':[]}}", "tools"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct openai_error error;
        assert_false(defaults_check(bytes_of_text(JSON(cases[i][0])), &error));
        assert_non_null(strstr(error.message, cases[i][1]));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_dialect_gets_them_and_its_own_fields_win),
        cmocka_unit_test(the_client_decides_whether_the_model_thinks),
        cmocka_unit_test(an_adapter_has_its_own_or_those_of_its_base),
        cmocka_unit_test(mistakes_are_found_when_they_are_set),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
