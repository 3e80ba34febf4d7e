/* /tokenize and /detokenize: which bodies they take, and what comes of them without any engine; /ready and /version. */
#include "router/openai/openai_tokens.h"
#include "tests/unit/router/lab.h"

static uint64_t post(struct lab *lab, const char *target, const char *key, const char *body)
{
    return lab_request(lab, "POST", target, key, body);
}

static void assert_answer(struct lab *lab, uint64_t request, const char *expected)
{
    const struct lab_client *client = lab_of(lab, request);
    assert_int_equal(client->status, 200);
    assert_true(client->over);
    assert_string_equal((const char *)client->text.data, expected);
}

static void a_prompt_has_its_ids(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    assert_answer(lab, post(lab, "/tokenize", "sk-1", "{\"model\":\"m\",\"prompt\":\"ab\"}"),
                  "{\"count\":2,\"tokens\":[97,98],\"token_strs\":null,\"max_model_len\":200}");
    assert_answer(lab, post(lab, "/tokenize", "sk-1", "{\"prompt\":\"a\",\"return_token_strs\":true}"),
                  "{\"count\":1,\"tokens\":[97],\"token_strs\":[\"a\"],\"max_model_len\":200}");
    assert_answer(lab, post(lab, "/tokenize", "sk-1", "{\"prompt\":\"\"}"),
                  "{\"count\":0,\"tokens\":[],\"token_strs\":null,\"max_model_len\":200}");
    const char *chat = "{\"model\":\"m\",\"temperature\":0,\"messages\":[{\"role\":\"user\",\"content\":\"b\"}]}";
    assert_answer(lab, post(lab, "/tokenize", "sk-1", chat),
                  "{\"count\":1,\"tokens\":[98],\"token_strs\":null,\"max_model_len\":200}");
    assert_int_equal(lab->engines[0].submits_count, 0);
    lab_free(lab);
}

static void ids_have_their_text(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->hold_encode = false;
    struct openai_request request;
    struct openai_error error;
    const struct bytes body = BYTES_LITERAL("{\"tokens\":[104,105,256]}");
    assert_true(openai_request_read(&request, OPENAI_DETOKENIZE, body, &error));
    struct ids ids;
    struct buf out;
    ids_init(&ids, 8);
    buf_init(&out, 1024);
    assert_true(text_model_encode(lab->words, &request, 0, 0, &ids, &error));
    assert_true(openai_tokens_write(&request, lab->words, &ids, &out, &error));
    openai_tokens_end(&request, 9, &out);
    assert_string_equal(buf_text(&out), "{\"prompt\":\"hi<|end|>\"}");
    openai_request_free(&request);

    assert_true(openai_request_read(&request, OPENAI_DETOKENIZE, BYTES_LITERAL("{\"tokens\":[257]}"), &error));
    assert_false(text_model_encode(lab->words, &request, 0, 0, &ids, &error)); /* the vocabulary ends before */
    assert_string_equal(error.param, "tokens");
    openai_request_free(&request);
    ids_free(&ids);
    buf_free(&out);
    lab_free(lab);
}

static void other_bodies_are_refused(void **state)
{
    (void)state;
    static const struct {
        enum openai_kind kind;
        const char *body, *param;
    } cases[] = {
        {OPENAI_TOKENIZE, "{}", "prompt"},
        {OPENAI_TOKENIZE, "{\"prompt\":[\"a\",\"b\"]}", "prompt"},
        {OPENAI_TOKENIZE, "{\"prompt\":3}", "prompt"},
        {OPENAI_TOKENIZE, "{\"prompt\":\"a\",\"add_special_tokens\":1}", "add_special_tokens"},
        {OPENAI_TOKENIZE, "{\"messages\":[]}", "messages"},
        {OPENAI_TOKENIZE, "{\"messages\":[{\"role\":\"user\",\"content\":\"a\"}],\"add_special_tokens\":true}",
         "add_special_tokens"},
        {OPENAI_DETOKENIZE, "{}", "tokens"},
        {OPENAI_DETOKENIZE, "{\"tokens\":\"a\"}", "tokens"},
        {OPENAI_DETOKENIZE, "{\"tokens\":[\"a\"]}", "tokens"},
        {OPENAI_DETOKENIZE, "{\"tokens\":[1,-1]}", "tokens[1]"},
        {OPENAI_DETOKENIZE, "{\"tokens\":[1],\"prompt\":\"a\"}", "prompt"},
        {OPENAI_COMPLETION, "{\"model\":\"m\",\"prompt\":\"a\",\"tokens\":[1]}", NULL}, /* passed over */
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct openai_request request;
        struct openai_error error = {0};
        const bool read = openai_request_read(&request, cases[i].kind, bytes_of_text(cases[i].body), &error);
        assert_int_equal(read, cases[i].param == NULL);
        if (read) {
            openai_request_free(&request);
        } else {
            assert_int_equal(error.http_status, 400);
            assert_string_equal(error.param, cases[i].param);
        }
    }
}

static void a_model_is_named_where_there_are_several(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->has_other = true;
    lab->only_model = "m";
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t open = post(lab, "/tokenize", "sk-1", "{\"prompt\":\"a\"}");
    assert_int_equal(lab_of(lab, open)->status, 400);
    assert_true(said(lab, open, "\"param\":\"model\""));
    assert_int_equal(lab_of(lab, post(lab, "/tokenize", "sk-2", "{\"prompt\":\"a\"}"))->status, 200);
    assert_int_equal(lab_of(lab, post(lab, "/tokenize", "sk-2", "{\"model\":\"o\",\"prompt\":\"a\"}"))->status, 404);
    assert_int_equal(lab_of(lab, post(lab, "/tokenize", NULL, "{\"prompt\":\"a\"}"))->status, 401);
    lab_free(lab);
}

static unsigned ready(struct lab *lab, const char *target)
{
    return lab_of(lab, lab_request(lab, "GET", target, NULL, ""))->status;
}

static void ready_is_who_can_serve(void **state)
{
    (void)state;
    struct lab *lab = lab_new_stale(1, 1000000);
    assert_int_equal(ready(lab, "/ready"), 503); /* no contact */
    lab_contact(lab, 0);
    lab->has_other = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_int_equal(ready(lab, "/ready"), 200);
    assert_int_equal(ready(lab, "/ready?model=m"), 200);
    assert_int_equal(ready(lab, "/ready?model=o"), 503);
    assert_int_equal(ready(lab, "/ready?model=x"), 503);
    assert_int_equal(ready(lab, "/ready?model=%zz"), 400);
    struct router_event ends = {.kind = ROUTER_ENDS};
    lab_step(lab, &ends);
    assert_int_equal(ready(lab, "/ready"), 503);
    assert_int_equal(ready(lab, "/health"), 200);
    assert_answer(lab, lab_request(lab, "GET", "/version", NULL, ""), "{\"version\":\"1.2.3\"}");
    lab_free(lab);
}

/* Its predecessor has the clients until then, and is no reason to send them elsewhere after that. */
static void a_successor_says_what_it_lacks(void **state)
{
    (void)state;
    struct lab *lab = lab_new_stale(1, 1000000);
    assert_non_null(strstr(router_lacks(lab->router), "no coordinator in contact with"));
    lab_contact(lab, 0);
    assert_null(router_lacks(lab->router));
    lab_down(lab, 0);
    assert_non_null(strstr(router_lacks(lab->router), "replicas don't respond"));
    lab_up(lab, 0);
    assert_null(router_lacks(lab->router));
    struct router_event succeeded = {.kind = ROUTER_SUCCEEDED};
    lab_step(lab, &succeeded);
    assert_int_equal(ready(lab, "/ready"), 200);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_prompt_has_its_ids),     cmocka_unit_test(ids_have_their_text),
        cmocka_unit_test(other_bodies_are_refused), cmocka_unit_test(a_model_is_named_where_there_are_several),
        cmocka_unit_test(ready_is_who_can_serve),   cmocka_unit_test(a_successor_says_what_it_lacks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
