/* KServe's V2 protocol and Triton's generate: paths, parameters, tensors, answers, and the gates of every dialect. */
#include "router/dialects/dialects.h"
#include "router/kserve/kserve_request.h"
#include "tests/unit/router/lab.h"

#define TEXT_TENSOR "{'name':'text_input','datatype':'BYTES','shape':[1],'data':['a']}"
#define BINARY(name, type, count, size)                                                                                \
    "{'name':'" name "','datatype':'" type "','shape':[" #count "],'parameters':{'binary_data_size':" #size "}}"

static struct openai_request request;
static struct openai_error error;

/* JSON with ' for ". */
static const char *quoted(const char *json)
{
    static char text[1024];
    (void)snprintf(text, sizeof(text), "%s", json);
    for (char *at = text; (at = strchr(at, '\'')) != NULL;) {
        *at = '"';
    }
    return text;
}

static bool read_body(dialect_reader *read, const char *json, struct bytes binary)
{
    const struct dialect_head head = {.model = "m", .json_bytes = binary.length > 0 ? strlen(json) : 0};
    struct buf body;
    buf_init(&body, 4096);
    buf_append_text(&body, quoted(json));
    buf_append_bytes(&body, binary);
    openai_request_free(&request);
    const bool ok = read(&request, &head, buf_bytes(&body), &error);
    buf_free(&body);
    return ok;
}

static void assert_refused(dialect_reader *read, const char *json, struct bytes binary, const char *why)
{
    assert_false(read_body(read, json, binary));
    if (error.http_status != 400 || strstr(error.message, why) == NULL) {
        fail_msg("%s: %s", json, error.message);
    }
}

static void paths_name_the_model(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        {"/v2/models/m/generate", "/v2/models/*/generate", "m"},
        {"/v2/models/org/m/versions/1/infer", "/v2/models/*/infer", "org/m"},
        {"/v2/models/m/versions/2/ready", "/v2/models/*/ready", "m/versions/2"},
        {"/v2/models/ready", "/v2/models/*", "ready"},
        {"/v2/rerank", "/v2/rerank", ""},
    };
    struct bytes model;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_string_equal(dialects_match(bytes_of_text(cases[i][0]), &model)->path, cases[i][1]);
        assert_true(bytes_equal(model, bytes_of_text(cases[i][2])));
    }
    assert_null(dialects_match(BYTES_LITERAL("/v2/models/"), &model));
}

static void parameters_are_taken_from_every_place(void **state)
{
    (void)state;
    assert_true(read_body(kserve_read_generate, "{'text_input':'a','stream':true}", (struct bytes){0}));
    assert_true(request.max_tokens == 20 && !request.stream && !request.echo && request.ignored.count == 0);
    assert_true(read_body(kserve_read_generate_stream,
                          "{'text_input':'a','pad_id':2,'random_seed':7,'sampling_parameters':{'top_k':3},'parameters':"
                          "{'max_completion_tokens':5,'max_tokens':2000,'bad_words':[''],'stop_words':['','x']}}",
                          (struct bytes){0}));
    assert_true(request.stream && request.max_tokens == 5 && request.stop_count == 1);
    assert_true(request.sampling.seed == 7 && request.sampling.top_k == 3);
    assert_string_equal(buf_text(&request.ignored.names), "pad_id");
}

static void binary_tensors_are_read_in_order(void **state)
{
    (void)state;
    assert_true(
        read_body(kserve_read_infer,
                  "{'inputs':[" BINARY("top_k", "INT16", 1, 2) "," BINARY("text_input", "BYTES", 2, 11) "," BINARY(
                      "repetition_penalty", "FP32", 1, 4) "," BINARY("sampling_parameters", "BYTES", 1, 14) "]}",
                  BYTES_LITERAL("\xff\xff\1\0\0\0x\2\0\0\0yz\x0a\xd7\x23\x3c\x0a\0\0\0{\"seed\":9}")));
    assert_true(request.prompts_count == 2 && bytes_equal(request.prompts[1].text, BYTES_LITERAL("yz")));
    assert_true(request.sampling.top_k == 0 && request.sampling.repetition_penalty < 0.011 &&
                request.sampling.seed == 9);
    assert_true(read_body(kserve_read_infer,
                          "{'inputs':[{'name':'input_text','datatype':'BYTES','shape':[2,1],'data':[['a'],['b']]}]}",
                          (struct bytes){0}));
    assert_true(request.kind == OPENAI_EMBEDDING && request.prompts_count == 2);
}

static void bad_bodies_are_refused_by_name(void **state)
{
    (void)state;
    static const char *const generate[][2] = {
        {"{}", "'text_input'"},
        {"{'text_input':['a']}", "'text_input'"},
        {"{'text_input':'a','id':1}", "'id'"},
        {"{'text_input':'a','model':'o'}", "the path names"},
        {"{'text_input':'a','n':2}", "'n'"},
        {"{'text_input':'a','logprobs':0}", "'logprobs'"},
        {"{'text_input':'a','bad_words':'x'}", "'bad_words'"},
        {"{'text_input':'a','seed':1,'parameters':{'seed':2}}", "twice"},
        {"{'text_input':'a','sampling_parameters':'{'}", "'sampling_parameters'"},
    };
    static const char *const infer[][2] = {
        {"{'inputs':[]}", "'text_input'"},
        {"{'inputs':[1]}", "inputs[0]"},
        {"{'inputs':[" TEXT_TENSOR "," TEXT_TENSOR "]}", "only one"},
        {"{'inputs':[" TEXT_TENSOR "],'outputs':[{'name':'logits'}]}", "'text_output'"},
        {"{'inputs':[{'name':'text_input','datatype':'BYTES','shape':[2],'data':['a']}]}", "fewer"},
        {"{'inputs':[{'name':'text_input','datatype':'INT8','shape':[1],'data':[1]}]}", "strings"},
        {"{'inputs':[{'name':'x','datatype':'FP16','shape':[1],'data':[1]}]}", "'datatype'"},
        {"{'inputs':[{'name':'x','datatype':'INT8','shape':[4294967296,4294967296],'data':[1]}]}", "'shape'"},
        {"{'inputs':[" BINARY("text_input", "BYTES", 1, 5) "]}", "exceeds"},
    };
    for (size_t i = 0; i < COUNT_OF(generate); i++) {
        assert_refused(kserve_read_generate, generate[i][0], (struct bytes){0}, generate[i][1]);
    }
    for (size_t i = 0; i < COUNT_OF(infer); i++) {
        assert_refused(kserve_read_infer, infer[i][0], (struct bytes){0}, infer[i][1]);
    }
    const char *text = "{'inputs':[" BINARY("text_input", "BYTES", 1, 5) "]}";
    assert_refused(kserve_read_infer, text, BYTES_LITERAL("\xff\xff\xff\xffx"), "within an element");
    assert_refused(kserve_read_infer, text, BYTES_LITERAL("\1\0\0\0\xff"), "UTF-8");
    assert_refused(kserve_read_infer, text, BYTES_LITERAL("\1\0\0\0xy"), "no input");
    assert_refused(kserve_read_infer, "{'inputs':[" BINARY("x", "FP32", 1, 4) "]}", BYTES_LITERAL("\0\0\xc0\x7f"),
                   "finite");
}

static uint64_t post(struct lab *lab, const char *path, const char *key, const char *json)
{
    return lab_request(lab, "POST", path, key, quoted(json));
}

static void binary_output_follows_its_json(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t number = post(lab, "/v2/models/m/infer", "sk-1",
                                 "{'id':'i','inputs':[" TEXT_TENSOR "],'parameters':{'binary_data_output':true}}");
    lab_tokens(lab, 0, number, 0, "xy");
    lab_finished(lab, 0, number, PROTO_FINISH_STOP, 0);
    assert_over(lab, number, 200);
    const struct lab_client *client = lab_of(lab, number);
    const size_t length = strtoul(client->header + strlen(KSERVE_JSON_LENGTH_HEADER ": "), NULL, 10);
    assert_int_equal(client->text.length, length + 6);
    assert_memory_equal(client->text.data + length - 1, "}\2\0\0\0xy", 7);
    assert_true(said(lab, number, quoted("{'id':'i','model_name':'m','model_version':'1'")));
    lab_free(lab);
}

static void a_stream_that_fails_ends_with_an_error(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t number = post(lab, "/v2/models/m/generate_stream", "sk-1", "{'text_input':'a'}");
    lab_tokens(lab, 0, number, 0, "xy");
    lab_refused(lab, 0, number, false, "invalid");
    assert_true(said(lab, number, quoted("'text_output':'xy'}\n\ndata: {'error':'The engine rejected")));
    lab_free(lab);
}

static void assert_error(struct lab *lab, uint64_t number, unsigned status)
{
    assert_int_equal(lab_of(lab, number)->status, status);
    assert_true(bytes_starts_with(buf_bytes(&lab_of(lab, number)->text), BYTES_LITERAL("{\"error\":\"")));
}

static void keys_and_readiness_are_checked(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->has_other = true;
    lab->only_model = "o";
    lab->alias = "org/m";
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_error(lab, post(lab, "/v2/models/m/generate", NULL, "{'text_input':'a'}"), 401);
    assert_error(lab, post(lab, "/v2/models/m/generate", "sk-2", "{'text_input':'a'}"), 404);
    assert_error(lab, lab_request(lab, "GET", "/v2/models/m", "sk-2", ""), 404);
    assert_error(lab, lab_request(lab, "GET", "/v2/models/m/ready", "sk-2", ""), 404);
    assert_error(lab, lab_request(lab, "GET", "/v2/models/o/ready", "sk-2", ""), 503);
    assert_error(lab, lab_request(lab, "GET", "/v2/models/m/infer", "sk-1", ""), 405);
    assert_error(lab, lab_request(lab, "GET", "/v2/repository/index", "sk-1", ""), 404);
    assert_true(said(lab, lab_request(lab, "GET", "/v2/models/org%2Fm/ready", "sk-1", ""), "\"org/m\",\"ready\":true"));
    assert_true(said(lab, lab_request(lab, "GET", "/v2/health/live", NULL, ""), "{\"live\":true}"));
    assert_true(said(lab, post(lab, "/v2/rerank", NULL, "{}"), "{\"error\":{"));
    lab_free(lab);
}

static int free_request(void **state)
{
    (void)state;
    openai_request_free(&request);
    return 0;
}

static void tritons_spellings_are_followed_or_refused(void **state)
{
    (void)state;
    const struct bytes none = {0};
    assert_true(read_body(kserve_read_generate,
                          "{'text_input':'a','end_id':'7','stop_token_ids':[3],'min_length':2,'beam_width':1,"
                          "'sampling_parameters':{'temperature':'0.5','max_tokens':'6','echo':'True','stop':'12'}}",
                          none));
    assert_true(request.sampling.temperature == 0.5 && request.max_tokens == 6 && request.echo);
    assert_true(bytes_is(request.stop[0], "12") && request.sampling.min_tokens == 2 && request.ignored.count == 0);
    assert_true(request.sampling.stop_ids_count == 2 && request.sampling.stop_ids[1] == 7);
    assert_true(read_body(kserve_read_infer, "{'inputs':[" TEXT_TENSOR "],'end_id':-1,'details':true}", none));
    assert_true(request.sampling.stop_ids_count == 0 && request.scores == 0);
    assert_string_equal(buf_text(&request.ignored.names), "details");
    assert_refused(kserve_read_generate, "{'text_input':'a','temperature':'1 or so'}", none, "temperature");
    assert_refused(kserve_read_generate, "{'text_input':'a','beam_width':4}", none, "beam_width");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(tritons_spellings_are_followed_or_refused),
        cmocka_unit_test(paths_name_the_model),
        cmocka_unit_test(parameters_are_taken_from_every_place),
        cmocka_unit_test(binary_tensors_are_read_in_order),
        cmocka_unit_test(bad_bodies_are_refused_by_name),
        cmocka_unit_test(binary_output_follows_its_json),
        cmocka_unit_test(a_stream_that_fails_ends_with_an_error),
        cmocka_unit_test(keys_and_readiness_are_checked),
    };
    return cmocka_run_group_tests(tests, NULL, free_request);
}
