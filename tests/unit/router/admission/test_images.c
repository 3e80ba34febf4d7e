/* Images in the router's core: every attempt has them, usage has the server's count, and no cache confuses two. */
#include "tests/unit/router/lab_images.h"
#include "tests/unit/router/lab_pair.h"

#define ONE              LAB_SHOW(LAB_IMAGE(""))
#define RESULT(id, part) "{'role':'tool','tool_call_id':'" id "','content':[" part "]}"
#define LINK             "{'type':'image_url','image_url':{'url':'cat.png'}}"
#define WEBP             "{'type':'image_url','image_url':{'url':'data:image/webp;base64,UklGRgAAAABXRUJQVlA4TAAAAAAvAAAAAAAA'}}"

static struct lab *seeing_lab(size_t engines)
{
    struct lab *lab = lab_new(engines);
    lab_see(lab, engines);
    lab->image_tokens = 40;
    return lab;
}

static void answer(struct lab *lab, uint64_t request)
{
    lab_tokens(lab, lab_where(lab, request), request, 0, "x");
    lab_finished(lab, lab_where(lab, request), request, PROTO_FINISH_STOP, 0);
}

static void expect(struct lab *lab, uint64_t request, unsigned status, const char *part)
{
    if (lab_of(lab, request)->status != status || !said(lab, request, part)) {
        fail_msg("wanted %s, got %u %s", part, lab_of(lab, request)->status, buf_text(&lab_of(lab, request)->text));
    }
}

/* The lab checks that each submit's images have come before it, in the order of its ids. */
static void a_failover_sends_the_images_again_and_bills_them_once(void **state)
{
    (void)state;
    struct lab *lab = seeing_lab(2);
    const uint64_t request = lab_chat(lab, LAB_SHOW(LAB_IMAGE("AAAA") "," LAB_IMAGE("BBBB") "," LAB_IMAGE("AAAA")));
    const size_t first = lab_where(lab, request);
    lab->cached_told = 1 + 32;
    lab_tokens(lab, first, request, 0, "a");
    lab_down(lab, first);
    assert_int_equal(lab->engines[1 - first].images, 3);
    assert_int_equal(lab_last(lab, 1 - first)->max_tokens, LAB_CONTEXT - 44);
    answer(lab, request);
    expect(lab, request, 200, "\"prompt_tokens\":44,\"completion_tokens\":2");
    expect(lab, request, 200, "\"cached_tokens\":32");
    lab_free(lab);
}

static void the_decoder_gets_the_images_after_a_prefill(void **state)
{
    (void)state;
    struct lab *lab = seeing_lab(2);
    lab->engines[0].role = PROTO_ROLE_PREFILL;
    lab->engines[1].role = PROTO_ROLE_DECODE;
    lab->engines[1].running = 4;
    lab_view(lab, 2, PROTO_REPLICA_READY);
    lab_pass(lab, 100000);
    const uint64_t request = lab_chat(lab, ONE); /* two ids, but a long prompt */
    lab_tokens(lab, 0, request, 0, "a");
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_int_equal(lab->engines[1].images, 1);
    lab_free(lab);
}

static void a_replica_that_has_the_image_is_worth_a_wait(void **state)
{
    (void)state;
    static const char chat[] = LAB_SHOW(LAB_IMAGE("") ",{'type':'text','text':'0123456789abcdefgh'}");
    struct lab *lab = seeing_lab(2);
    const uint64_t first = lab_chat(lab, chat);
    const size_t holder = lab_where(lab, first);
    answer(lab, first);
    lab_stored(lab, holder, lab_last(lab, holder), 0, 1);
    lab_down(lab, 1 - holder);
    (void)lab_complete(lab, "many choices take longer than the chat's one cached block of text would", "\"n\":16");
    lab_up(lab, 1 - holder);
    assert_int_equal(lab_where(lab, lab_chat(lab, chat)), holder);
    lab_free(lab);
}

static void cached_responses_go_by_whole_digests(void **state)
{
    (void)state;
    static const char one[] = "'temperature':0," LAB_SHOW(LAB_IMAGE("AKyN")),
                      other[] = "'temperature':0," LAB_SHOW(LAB_IMAGE("AG+u"));
    struct lab *lab = seeing_lab(1);
    lab->keep_s = 60;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t leader = lab_chat(lab, one), follower = lab_chat(lab, one);
    answer(lab, leader);
    expect(lab, follower, 200, "\"prompt_tokens\":42");
    expect(lab, lab_chat(lab, one), 200, "\"cached_tokens\":42");
    assert_int_equal(lab->engines[0].submits_count, 1);
    assert_int_equal(lab_where(lab, lab_chat(lab, other)), 0);
    assert_int_equal(lab->engines[0].submits[0].ids[0],
                     lab->engines[0].submits[1].ids[0]); /* the two were chosen for that */
    lab_free(lab);
}

/* So many images of a little less than so many MiB. */
static uint64_t show_many(struct lab *lab, size_t images, size_t mib, unsigned n)
{
    struct buf body;
    buf_init(&body, JSON_LENGTH_MAX);
    buf_printf(&body, "'n':%u,'messages':[{'role':'user','content':[", n);
    for (size_t i = 0; i < images; i++) {
        buf_printf(&body, "%s{'type':'image_url','image_url':'data:;base64," LAB_GIF("%0*d") "'}", i > 0 ? "," : "",
                   (int)(4 + mib * 1398000), 0);
    }
    buf_append_text(&body, "]}]");
    const uint64_t request = lab_chat(lab, buf_text(&body));
    buf_free(&body);
    return request;
}

static void many_choices_send_their_images_little_by_little(void **state)
{
    (void)state;
    struct lab *lab = seeing_lab(1);
    (void)show_many(lab, 1, 5, 9);
    assert_true(lab->engines[0].submits_count <= 2);
    lab->engines[0].submits_uncounted = 1;
    lab_pass(lab, 15000000); /* a slow link */
    assert_int_equal(lab->engines[0].submits_count, 7);
    lab->engines[0].running = 7;
    lab->engines[0].submits_uncounted = 8;
    lab_pass(lab, 100000);
    assert_int_equal(lab->engines[0].images, 9);
    assert_int_equal(lab_last(lab, 0)->attempt, 1);
    lab_free(lab);
}

static void what_is_refused_is_named(void **state)
{
    (void)state;
    struct lab *lab = seeing_lab(1);
    expect(lab, show_many(lab, 101, 0, 1), 400, "content[100]': a request may have at most 100 images");
    expect(lab, show_many(lab, 1, 21, 1), 400, "the maximum is 20 MiB");
    expect(lab, show_many(lab, 9, 5, 1), 400, "40 MiB together");
    expect(lab, show_many(lab, 1, 2, 81), 400, "Invalid 'n'");
    expect(lab, lab_chat(lab, LAB_SHOW(LAB_IMAGE("!"))), 400, "invalid_base64");
    expect(lab, lab_chat(lab, LAB_SHOW(LINK)), 400, "invalid_image_url");
    expect(lab, lab_chat(lab, "'truncate_prompt_tokens':1," ONE), 400, "not supported with images");
    expect(lab, lab_chat(lab, LAB_SHOW(LAB_IMAGE("") ",{'type':'text','text':'@'}")), 400, "spells @");
    assert_int_equal(lab->engines[0].submits_count, 0);
    assert_int_equal(lab_where(lab, show_many(lab, 100, 0, 1)), 0);
    lab_free(lab);
}

static void bad_and_surplus_results_become_notes(void **state)
{
    (void)state;
    struct lab *lab = seeing_lab(1);
    const uint64_t request = lab_chat(lab, "'messages':[" RESULT("c", LINK "," LAB_IMAGE("")) "]");
    assert_string_equal(lab_of(lab, request)->header, "x-shoal-ignored: messages[0].content[0].image_url\r\n");
    assert_int_equal(lab->engines[0].images, 1);
    lab_free(lab);
    struct openai_images images = {0};
    struct openai_error error;
    struct json *part = NULL;
    assert_int_equal(
        json_parse(BYTES_LITERAL("{\"type\":\"image_url\",\"image_url\":\"data:;base64," LAB_GIF("") "\"}"), &part,
                   &(struct error){0}),
        STATUS_OK);
    for (size_t i = 0; i < 110; i++) {
        struct json *note = openai_images_add(&images, part, i < 27 ? "old" : "new", i > 0, &error);
        assert_non_null(note);
        json_free(note);
    }
    assert_true(images.count == 84 && !images.items[0].is_result);
    assert_string_equal(images.items[1].at, "new");
    openai_images_free(&images);
    json_free(part);
}

static void webp_in_a_result_becomes_a_note_only_for_llama_server(void **state)
{
    (void)state;
    for (size_t is_llama = 0; is_llama < 2; is_llama++) {
        struct lab *lab = seeing_lab(1);
        struct proto_view view = *router_view(lab->router);
        struct proto_view_model model = view.models[0];
        model.engine = bytes_of_text(is_llama ? "llama.cpp" : "vllm");
        view.models = &model;
        lab_offer_view(lab, view);
        const uint64_t request = lab_chat(lab, "'messages':[" RESULT("c", WEBP "," LAB_IMAGE("")) "]");
        assert_int_equal(lab->engines[0].images, 2 - is_llama);
        assert_int_equal(strstr(lab_of(lab, request)->header, "content[0]") != NULL, is_llama);
        lab_free(lab);
    }
}

static void an_engine_that_cannot_see_gets_notes_or_nothing(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab_see(lab, 0);
    expect(lab, lab_chat(lab, ONE), 400, "the model `m` takes only text");
    expect(lab, lab_request(lab, "GET", "/v1/models", "sk-1", ""), 200, "\"input_modalities\":[\"text\"]");
    const uint64_t request = lab_chat(lab, "'messages':[" RESULT("c", LINK) "]");
    assert_string_equal(lab_of(lab, request)->header, "x-shoal-ignored: messages[0].content[0].image_url\r\n");
    assert_true(lab_where(lab, request) == 0 && lab->engines[0].images == 0);
    lab_free(lab);
}

static void images_are_not_recorded_kept_or_given_to_a_fallback_that_cannot_see(void **state)
{
    (void)state;
    struct pair pair;
    pair_open(&pair);
    struct lab *lab = pair.lab;
    lab->keeps = lab->wants_event_ids = true;
    lab_see(lab, 1);
    pair.models[0].fallback_model = BYTES_LITERAL("o");
    pair.models[0].ttft_ms = 1000;
    pair.tenants[0] = (struct proto_view_tenant){.takes_fallback = true, .record_s = 60};
    lab->engines[0].running = 1;
    pair_view(&pair);
    (void)lab_chat(lab, ONE);
    lab_pass(lab, 900000);
    const uint64_t request = lab_chat(lab, "'stream':true," ONE);
    assert_int_equal(pair_answer(&pair, request, "x", PROTO_FINISH_STOP), 0);
    assert_false(said(lab, request, "id: "));
    assert_int_equal(lab->records, 0);
    assert_int_equal(lab_where(lab, lab_complete(lab, "ab", "\"n\":1")), 1);
    lab_free(lab);
}

static void a_model_without_replicas_is_judged_by_its_files_until_one_is_up(void **state)
{
    (void)state;
    struct pair pair;
    pair_open(&pair);
    struct lab *lab = pair.lab;
    lab_see(lab, 0);
    pair.models[0].engine = BYTES_LITERAL("vllm");
    pair_view(&pair);
    lab_down(lab, 0);
    expect(lab, lab_chat(lab, ONE), 400, "no vision encoder");
    lab->words->has_vision = true;
    const uint64_t request = lab_chat(lab, ONE);
    lab_pass(lab, 100000);
    assert_false(lab_of(lab, request)->over);
    lab->sees = false;
    lab_up(lab, 0);
    lab_pass(lab, 100000);
    expect(lab, request, 400, "no vision encoder");
    lab_free(lab);
}

static void a_shadow_of_any_dialect_has_the_images(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->version = lab->weights = 1;
    lab->keeps = lab->on_trial = lab->engines[1].is_new = true;
    lab->rollout = (struct proto_view_rollout){.model = BYTES_LITERAL("m"), .trial = 1, .shadow_permille = 1000};
    lab_view(lab, 2, PROTO_REPLICA_READY);
    lab_see(lab, 2);
    answer(lab, lab_post(lab, "/v1/messages",
                         "'max_tokens':9," LAB_SHOW(
                             "{'type':'image','source':{'type':'base64','data':'" LAB_GIF("") "'}}")));
    lab_pass(lab, 100000);
    assert_true(lab->engines[0].images == 1 && lab->engines[1].images == 1);
    answer(lab, lab_last(lab, 1)->stream);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bad_and_surplus_results_become_notes),
        cmocka_unit_test(webp_in_a_result_becomes_a_note_only_for_llama_server),
        cmocka_unit_test(a_failover_sends_the_images_again_and_bills_them_once),
        cmocka_unit_test(the_decoder_gets_the_images_after_a_prefill),
        cmocka_unit_test(a_replica_that_has_the_image_is_worth_a_wait),
        cmocka_unit_test(cached_responses_go_by_whole_digests),
        cmocka_unit_test(many_choices_send_their_images_little_by_little),
        cmocka_unit_test(what_is_refused_is_named),
        cmocka_unit_test(an_engine_that_cannot_see_gets_notes_or_nothing),
        cmocka_unit_test(images_are_not_recorded_kept_or_given_to_a_fallback_that_cannot_see),
        cmocka_unit_test(a_model_without_replicas_is_judged_by_its_files_until_one_is_up),
        cmocka_unit_test(a_shadow_of_any_dialect_has_the_images),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
