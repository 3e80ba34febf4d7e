/* TTFT targets: who goes to a model's fallback, who is shed, and what is counted of both. */
#include <string.h>

#include "proto/capacity.h"
#include "tests/unit/router/lab_images.h"
#include "tests/unit/router/lab_pair.h"

static struct proto_name best = {.name = {(const uint8_t *)"best", 4}};

static uint64_t ask(struct pair *pair, const char *key, const char *members)
{
    char body[512];
    (void)snprintf(body, sizeof(body), "{\"model\":\"m\",\"prompt\":\"ab\"%s}", members);
    return lab_request(pair->lab, "POST", "/v1/completions", key, body);
}

/* "m" has the fallback "o" and a target of 1 s; "t1" accepts fallbacks. */
static void open_with_fallback(struct pair *pair)
{
    pair_open(pair);
    pair->models[0].fallback_model = BYTES_LITERAL("o");
    pair->models[0].ttft_ms = 1000;
    pair->models[0].price_output = 900000000;
    pair->models[1].price_output = 100000000;
    pair->tenants[0].takes_fallback = true;
    pair->lab->engines[0].running = 1;
    pair_view(pair);
}

/* A request of "t1" has waited at "m" for so long, and still does. */
static uint64_t keep_waiting(struct pair *pair, uint64_t for_us)
{
    const uint64_t request = ask(pair, "sk-1", "");
    assert_int_equal(lab_where(pair->lab, request), 0);
    lab_pass(pair->lab, for_us);
    return request;
}

/* What the leader scales by. */
static const struct proto_model_traffic *traffic_of(const struct pair *pair)
{
    static struct proto_model_traffic room[CAPACITY_MODELS];
    struct proto_router_report report = {0};
    router_report_traffic(pair->lab->router, room, &report);
    return room;
}

static size_t engine_for(struct pair *pair, const char *key, const char *members)
{
    return pair_answer(pair, ask(pair, key, members), "x", PROTO_FINISH_STOP);
}

static void a_late_request_goes_to_the_fallback_at_its_price(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    keep_waiting(&pair, 900000);
    const uint64_t request = ask(&pair, "sk-1", "");
    assert_int_equal(pair_answer(&pair, request, "x", PROTO_FINISH_STOP), 1);
    assert_true(said(pair.lab, request, "\"model\":\"o\""));
    assert_non_null(strstr(lab_of(pair.lab, request)->header, "x-shoal-fallback-from: m"));
    assert_true(pair_metric(&pair, "shoal_cost_total{tenant=\"t1\",model=\"o\"}") == 0.01);
    assert_true(pair_metric(&pair, "shoal_fallbacks_total{model=\"m\",fallback=\"o\"}") == 1);

    const struct proto_model_traffic *traffic = traffic_of(&pair);
    assert_true(traffic[0].came == 2 && traffic[0].refused == 1 && traffic[1].came == 1);
    lab_free(pair.lab);
}

static void the_lowest_tier_falls_back_first(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    assert_int_equal(engine_for(&pair, "sk-1", ",\"service_tier\":\"flex\""), 0);
    keep_waiting(&pair, 600000);
    assert_int_equal(engine_for(&pair, "sk-1", ",\"service_tier\":\"flex\""), 1);
    assert_int_equal(engine_for(&pair, "sk-1", ""), 0);
    lab_free(pair.lab);
}

static void some_requests_never_fall_back(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    keep_waiting(&pair, 5000000);
    assert_int_equal(engine_for(&pair, "sk-1", ""), 1);
    assert_int_equal(engine_for(&pair, "sk-2", ""), 0); /* its tenant has not opted in */
    assert_int_equal(engine_for(&pair, "sk-1", ",\"logit_bias\":{\"7\":1}"), 0);

    pair.models[1].demoted = &best;
    pair.models[1].demoted_count = 1;
    pair_view(&pair);
    assert_int_equal(engine_for(&pair, "sk-1", ""), 0);
    pair.models[1].demoted_count = 0;
    pair.models[0].fallback_model = BYTES_LITERAL("gone");
    pair_view(&pair);
    assert_int_equal(engine_for(&pair, "sk-1", ""), 0);

    pair.models[0].fallback_model = BYTES_LITERAL("o");
    pair_view(&pair);
    lab_down(pair.lab, 1);
    assert_int_equal(engine_for(&pair, "sk-1", ""), 0);
    lab_free(pair.lab);
}

static void a_fallback_that_is_late_itself_gets_no_more(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    pair.lab->engines[1].running = 1;
    keep_waiting(&pair, 5000000);
    assert_int_equal(lab_where(pair.lab, ask(&pair, "sk-1", "")), 1);
    lab_pass(pair.lab, 1000000);
    assert_int_equal(engine_for(&pair, "sk-1", ""), 0);
    lab_free(pair.lab);
}

static void a_model_without_a_replica_falls_back(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    lab_down(pair.lab, 0);
    assert_int_equal(engine_for(&pair, "sk-1", ""), 1);
    lab_free(pair.lab);
}

static void a_tenants_target_sheds_and_is_counted(void **state)
{
    (void)state;
    struct pair pair;
    pair_open(&pair);
    pair.tenants[0].ttft_ms = pair.tenants[1].ttft_ms = 500;
    pair.lab->engines[0].running = 1;
    pair_view(&pair);
    const uint64_t slow = keep_waiting(&pair, 400000);
    assert_int_equal(engine_for(&pair, "sk-1", ""), 0);
    lab_pass(pair.lab, 1000000);
    const uint64_t shed = ask(&pair, "sk-1", "");
    assert_int_equal(lab_of(pair.lab, shed)->status, 503);
    assert_true(said(pair.lab, shed, "the tenant's target is 0.5 s"));
    assert_int_equal(engine_for(&pair, "sk-2", ""), 0); /* nothing of its own waits */
    assert_int_equal(lab_of(pair.lab, ask(&pair, "sk-2", ",\"max_tokens\":100000"))->status, 400);
    pair_answer(&pair, slow, "x", PROTO_FINISH_STOP);
    assert_true(pair_metric(&pair, "shoal_tenant_requests_total{tenant=\"t1\"}") == 3);
    assert_true(pair_metric(&pair, "shoal_tenant_requests_in_time_total{tenant=\"t1\"}") == 1);
    assert_true(pair_metric(&pair, "shoal_tenant_requests_total{tenant=\"t2\"}") == 1);

    const struct proto_model_traffic *traffic = traffic_of(&pair); /* by the model's own 2 s nothing was late */
    assert_true(traffic->late == 1 && traffic->refused == 1);
    lab_free(pair.lab);
}

/* The replica that has the prompt cached has 10 s of work queued. */
static void a_tenants_target_steers_the_choice_of_a_replica(void **state)
{
    (void)state;
    const char *prompt = "a prompt of more than two blocks, which one of the engines has computed";
    for (size_t is_strict = 0; is_strict < 2; is_strict++) {
        struct lab *lab = lab_new(2);
        struct proto_view view = *router_view(lab->router);
        struct proto_view_tenant tenants[2] = {view.tenants[0], view.tenants[1]};
        const uint64_t first = lab_complete(lab, prompt, "");
        lab_stored(lab, 0, lab_last(lab, 0), 0, 4);
        lab_client(lab, first, ROUTER_CLIENT_GONE);
        tenants[0].ttft_ms = is_strict ? 5000 : 120000;
        view.tenants = tenants;
        lab_offer_view(lab, view);
        const struct proto_load load = {.epoch = lab->engines[0].epoch,
                                        .incarnation = lab->engines[0].incarnation,
                                        .step = 5000,
                                        .queued_tokens = 1000,
                                        .step_token_s = 1e-2,
                                        .blocks_total = lab->engines[0].blocks,
                                        .kv_sequence = lab->engines[0].kv_sequence};
        lab_frame(lab, 0, PROTO_LOAD, &load);
        assert_int_equal(lab_where(lab, lab_complete(lab, prompt, "")), is_strict);
        lab_free(lab);
    }
}

static uint64_t ask_resting(struct pair *pair, const char *key, struct proto_wake wake)
{
    const uint64_t request = ask(pair, key, "");
    wake.model = BYTES_LITERAL("m");
    lab_leader_says(pair->lab, &(struct proto_message){.opcode = PROTO_WAKE_ANSWER, .any.wake_answer = {&wake, 1}});
    lab_pass(pair->lab, 50000);
    return request;
}

static void a_request_falls_back_whenever_its_wake_is_refused(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    pair.models[0].rest = PROTO_REST_RESTING;
    pair_view(&pair);
    const struct proto_wake refusals[] = {{.lacks_room = true}, {.left_ms = 120000}};
    for (size_t i = 0; i < COUNT_OF(refusals); i++) {
        assert_int_equal(pair_answer(&pair, ask_resting(&pair, "sk-1", refusals[i]), "x", PROTO_FINISH_STOP), 1);
        assert_over(pair.lab, ask_resting(&pair, "sk-2", refusals[i]), 503);
    }
    assert_true(pair_metric(&pair, "shoal_cost_total{tenant=\"t1\",model=\"o\"}") == 0.02);

    pair.models[1].rest = PROTO_REST_RESTING;
    pair_view(&pair);
    assert_over(pair.lab, ask_resting(&pair, "sk-1", refusals[1]), 503);
    const uint64_t moved = ask_resting(&pair, "sk-1", refusals[0]);
    /* What the leader says of a batch's wake does not hold for a client. */
    const uint64_t stayed = ask_resting(&pair, "sk-1", (struct proto_wake){.lacks_room = true, .is_background = true});
    pair.models[0].rest = pair.models[1].rest = PROTO_REST_AWAKE;
    pair_view(&pair);
    assert_true(lab_where(pair.lab, moved) == 1 && lab_where(pair.lab, stayed) == 0);
    lab_free(pair.lab);
}

/* Its own model has got the room that the fallback was waiting for. */
static void a_request_returns_from_a_fallback_that_cannot_wake(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    pair.models[0].rest = pair.models[1].rest = PROTO_REST_RESTING;
    pair_view(&pair);
    const uint64_t request = ask_resting(&pair, "sk-1", (struct proto_wake){.lacks_room = true});
    pair.models[0].rest = PROTO_REST_AWAKE;
    pair_view(&pair);
    lab_pass(pair.lab, 50000);
    assert_int_equal(lab_where(pair.lab, request), 0);
    pair_answer(&pair, request, "x", PROTO_FINISH_STOP);
    assert_true(said(pair.lab, request, "\"model\":\"m\""));
    assert_null(strstr(lab_of(pair.lab, request)->header, "fallback"));
    assert_true(pair_metric(&pair, "shoal_cost_total{tenant=\"t1\",model=\"m\"}") == 0.09);
    lab_free(pair.lab);
}

/* The fallback had accepted both. The one that has a token can't change its model. */
static void a_request_returns_from_a_fallback_that_has_died(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    lab_down(pair.lab, 0);
    const uint64_t request = ask(&pair, "sk-1", ""), begun = ask(&pair, "sk-1", "");
    assert_true(lab_where(pair.lab, request) == 1 && lab_where(pair.lab, begun) == 1);
    lab_tokens(pair.lab, 1, begun, 0, "x");
    lab_down(pair.lab, 1);
    lab_pass(pair.lab, 1000000);
    lab_up(pair.lab, 0);
    lab_pass(pair.lab, 200000);
    assert_int_equal(pair_answer(&pair, request, "x", PROTO_FINISH_STOP), 0);
    assert_true(said(pair.lab, request, "\"model\":\"m\""));
    assert_null(strstr(lab_of(pair.lab, request)->header, "fallback"));
    assert_true(pair_metric(&pair, "shoal_cost_total{tenant=\"t1\",model=\"m\"}") == 0.09);
    lab_pass(pair.lab, 70000000);
    assert_over(pair.lab, begun, 503);
    lab_free(pair.lab);
}

static void a_keep_alive_binds_no_stream_to_its_fallback(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    lab_down(pair.lab, 0);
    const uint64_t request = ask(&pair, "sk-1", ",\"stream\":true");
    pair.lab->engines[1].running = 1;
    lab_pass(pair.lab, 31000000);
    assert_true(said(pair.lab, request, ": keep-alive"));
    lab_up(pair.lab, 0);
    lab_down(pair.lab, 1);
    lab_pass(pair.lab, 200000);
    assert_int_equal(pair_answer(&pair, request, "x", PROTO_FINISH_STOP), 0);
    assert_true(said(pair.lab, request, "\"model\":\"m\"") && !said(pair.lab, request, "\"model\":\"o\""));
    lab_free(pair.lab);
}

static void a_fallback_has_only_its_own_defaults(void **state)
{
    (void)state;
    struct pair pair;
    open_with_fallback(&pair);
    pair.models[0].rest = PROTO_REST_RESTING;
    pair.models[0].request_defaults = BYTES_LITERAL("{\"stop\": \"y\"}");
    pair.models[1].request_defaults = BYTES_LITERAL("{\"max_tokens\": 3}");
    pair_view(&pair);
    const uint64_t request = ask_resting(&pair, "sk-1", (struct proto_wake){.lacks_room = true});
    pair_answer(&pair, request, "xyzz", PROTO_FINISH_LENGTH);
    assert_true(said(pair.lab, request, "\"text\":\"xyz\""));
    lab_free(pair.lab);
}

/* Nobody can predict the work on a medium or a grammar, so its duration says nothing about the next request. */
static void slow_unrated_work_sheds_nobody_unless_it_may_be_waiting(void **state)
{
    (void)state;
    static const char *const slow[] = {
        LAB_SHOW(LAB_IMAGE("")), "'response_format':{'type':'json_object'}," LAB_SHOW("{'type':'text','text':'json'}")};
    static const struct {
        uint64_t waiting, submits_unbegun;
        unsigned status;
    } cases[] = {{0, 2, 0}, {0, 1, 503}, {1, 2, 503}};
    for (size_t i = 0; i < COUNT_OF(cases) * COUNT_OF(slow); i++) {
        struct pair pair;
        pair_open(&pair);
        struct lab_engine *engine = &pair.lab->engines[0];
        pair.tenants[0].ttft_ms = 2000;
        pair.lab->context = 2000;
        pair_view(&pair);
        lab_see(pair.lab, 1);
        engine->running = 1;
        assert_int_equal(lab_where(pair.lab, lab_chat(pair.lab, slow[i / COUNT_OF(cases)])), 0);
        lab_pass(pair.lab, 6000000);
        const struct proto_load load = {.epoch = engine->epoch,
                                        .incarnation = engine->incarnation,
                                        .running = 1,
                                        .waiting = cases[i % COUNT_OF(cases)].waiting,
                                        .submits_unbegun = cases[i % COUNT_OF(cases)].submits_unbegun};
        lab_frame(pair.lab, 0, PROTO_LOAD, &load);
        assert_int_equal(lab_of(pair.lab, ask(&pair, "sk-1", ""))->status, cases[i % COUNT_OF(cases)].status);
        lab_free(pair.lab);
    }
}

/* As text, its bytes would take 7.5 s, after a wait of 4 s. */
static void a_recording_is_not_taken_for_text(void **state)
{
    (void)state;
    static char members[40000];
    struct pair pair;
    pair_open(&pair);
    pair.tenants[0].ttft_ms = 10000;
    pair.lab->engines[0].running = 1;
    pair_view(&pair);
    pair.lab->engines[0].step = 1000; /* routers believe the speed only of an engine that has worked */
    lab_pass(pair.lab, 100000);
    keep_waiting(&pair, 4000000);
    (void)snprintf(members, sizeof(members),
                   LAB_SHOW("{'type':'text','text':'a'},"
                            "{'type':'input_audio','input_audio':{'format':'wav','data':'%030000d'}}"),
                   0);
    assert_string_equal(buf_text(&lab_of(pair.lab, lab_chat(pair.lab, members))->text), ""); /* it has no refusal */
    lab_free(pair.lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_falls_back_whenever_its_wake_is_refused),
        cmocka_unit_test(a_late_request_goes_to_the_fallback_at_its_price),
        cmocka_unit_test(a_keep_alive_binds_no_stream_to_its_fallback),
        cmocka_unit_test(a_fallback_has_only_its_own_defaults),
        cmocka_unit_test(a_request_returns_from_a_fallback_that_cannot_wake),
        cmocka_unit_test(a_request_returns_from_a_fallback_that_has_died),
        cmocka_unit_test(the_lowest_tier_falls_back_first),
        cmocka_unit_test(some_requests_never_fall_back),
        cmocka_unit_test(a_fallback_that_is_late_itself_gets_no_more),
        cmocka_unit_test(a_model_without_a_replica_falls_back),
        cmocka_unit_test(a_tenants_target_sheds_and_is_counted),
        cmocka_unit_test(a_tenants_target_steers_the_choice_of_a_replica),
        cmocka_unit_test(slow_unrated_work_sheds_nobody_unless_it_may_be_waiting),
        cmocka_unit_test(a_recording_is_not_taken_for_text),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
