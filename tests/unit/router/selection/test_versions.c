/* While a change rolls: a stream ends on the weights that it began with, new requests go to replicas that stay, and the leader
 * hears what it must wait for. */
#include "tests/unit/router/lab.h"
#include "tests/unit/router/lab_pair.h"

enum { SECOND = 1000000, NEW = 9 };

/* Three replicas, of which the last runs a new version. */
static struct lab *lab_rolling(uint64_t weights)
{
    struct lab *lab = lab_new(3);
    lab->version = NEW;
    lab->weights = weights;
    lab->engines[2].is_new = true;
    return lab;
}

static void show(struct lab *lab)
{
    lab_view(lab, 3, PROTO_REPLICA_READY);
}

/* A stream with a token, on the first engine. */
static uint64_t begin(struct lab *lab, const char *members)
{
    const uint64_t request = lab_complete(lab, "ab", members);
    assert_int_equal(lab_where(lab, request), 0);
    lab_tokens(lab, 0, request, 0, "x");
    return request;
}

static size_t count_reports(const struct lab *lab, uint64_t version, enum proto_version_use use)
{
    struct proto_version_report reports[4];
    size_t count = 0;
    for (size_t i = router_report_versions(lab->router, reports, 4); i-- > 0;) {
        count += reports[i].version == version && reports[i].use == use;
    }
    return count;
}

static void a_stream_fails_over_only_to_its_own_weights(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(NEW);
    const uint64_t request = begin(lab, "");
    lab->engines[0].is_retired = lab->engines[1].is_retired = true;
    show(lab);
    lab_pass(lab, SECOND);
    assert_int_equal(lab_where(lab, request), 0);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(lab_where(lab, lab_complete(lab, "cd", "")), 2);
    }
    lab_down(lab, 0);
    assert_int_equal(lab_where(lab, request), 1);
    assert_int_equal(count_reports(lab, 0, PROTO_VERSION_IN_USE), 1);
    lab_finished(lab, 1, request, PROTO_FINISH_STOP, 0);
    assert_int_equal(lab_of(lab, request)->status, 200);
    assert_int_equal(count_reports(lab, 0, PROTO_VERSION_IN_USE), 0);
    lab_free(lab);
}

static void a_stream_moves_to_a_new_version_of_the_same_weights(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(0);
    const uint64_t request = begin(lab, "");
    lab->engines[0].is_retired = lab->engines[1].is_retired = true;
    show(lab);
    lab_pass(lab, SECOND);
    assert_int_equal(lab_where(lab, request), 2);
    assert_int_equal(count_reports(lab, 0, PROTO_VERSION_IN_USE), 0);
    assert_int_equal(lab->texts_loaded, 1);
    lab_free(lab);
}

static void requests_go_to_versions_by_their_replicas(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(NEW);
    show(lab);
    for (int i = 0; i < 90; i++) {
        char members[64];
        (void)snprintf(members, sizeof(members), "\"prompt_cache_key\":\"%d\"", i);
        (void)lab_complete(lab, "ab", members);
    }
    assert_in_range(lab->engines[2].submits_count, 18, 42);
    lab_free(lab);
}

static void show_rollout(struct lab *lab, uint64_t canary_permille, size_t engines)
{
    lab->rollout = (struct proto_view_rollout){
        .model = BYTES_LITERAL("m"), .trial = 10 + canary_permille, .canary_permille = canary_permille};
    lab_view(lab, engines, PROTO_REPLICA_READY);
}

static bool chat_goes_to_new(struct lab *lab, int chat)
{
    char members[64];
    (void)snprintf(members, sizeof(members), "\"prompt_cache_key\":\"%d\"", chat);
    const uint64_t request = lab_complete(lab, "ab", members);
    const size_t engine = lab_where(lab, request);
    assert_in_range(engine, 0, 2);
    lab_finished(lab, engine, request, PROTO_FINISH_STOP, 0);
    return engine == 2;
}

static void a_canary_gets_its_share_and_keeps_its_chats_as_that_rises(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(NEW);
    bool was_new[40];
    size_t first = 0, second = 0;
    show_rollout(lab, 100, 3);
    for (int chat = 0; chat < 40; chat++) {
        first += was_new[chat] = chat_goes_to_new(lab, chat);
    }
    show_rollout(lab, 800, 3);
    for (int chat = 0; chat < 40; chat++) {
        const bool is_new = chat_goes_to_new(lab, chat);
        assert_true(is_new || !was_new[chat]);
        second += is_new;
    }
    assert_in_range(first, 1, 8);
    assert_in_range(second, 26, 38);
    show_rollout(lab, 800, 2); /* its replica is gone */
    for (int chat = 0; chat < 10; chat++) {
        assert_false(chat_goes_to_new(lab, chat));
    }
    lab_free(lab);
}

static void before_its_canary_a_version_gets_nothing_even_if_no_other_serves(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(NEW);
    show_rollout(lab, 0, 3);
    lab_down(lab, 0);
    lab_down(lab, 1);
    const uint64_t request = lab_complete(lab, "ab", "");
    assert_int_equal(lab->engines[2].submits_count, 0);
    lab_up(lab, 0);
    assert_int_equal(lab_where(lab, request), 0);
    lab_free(lab);
}

static void a_version_gets_nothing_until_its_tokenizer_is_loaded(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(NEW);
    lab->hold_text = true;
    show(lab);
    assert_int_equal(count_reports(lab, NEW, PROTO_VERSION_LOADING), 1);
    lab_step(lab, &(struct router_event){.kind = ROUTER_TEXT_LOADED, .target = lab->held_text, .why = "no such file"});
    assert_int_equal(count_reports(lab, NEW, PROTO_VERSION_UNREADABLE), 1);
    for (int i = 0; i < 20; i++) {
        char members[64];
        (void)snprintf(members, sizeof(members), "\"prompt_cache_key\":\"%d\"", i);
        assert_in_range(lab_where(lab, lab_complete(lab, "ab", members)), 0, 1);
    }
    const uint64_t info = lab_request(lab, "GET", "/tokenizer_info?model=m", "sk-1", "");
    assert_int_equal(lab_of(lab, info)->status, 200);
    lab_free(lab);
}

static void a_stream_whose_weights_are_gone_fails_as_the_server_s_fault(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(NEW);
    const uint64_t request = begin(lab, "");
    lab->engines[0].is_new = lab->engines[1].is_new = lab->has_no_former = true;
    lab->engines[0].epoch++;
    show(lab);
    lab_pass(lab, SECOND);
    assert_over(lab, request, 503);
    assert_true(said(lab, request, "weights of `m` have changed"));
    lab_free(lab);
}

/* The leader keeps a former version for as long as a router says that it is in use. */
static void a_stream_does_not_wait_for_weights_that_nobody_will_load_again(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(NEW);
    const uint64_t request = begin(lab, "");
    lab->engines[0].is_new = lab->engines[1].is_new = true;
    lab->engines[0].epoch++;
    show(lab);
    lab_pass(lab, SECOND);
    assert_over(lab, request, 503);
    assert_true(said(lab, request, "weights of `m` have changed"));
    lab_free(lab);
}

static void a_request_without_a_token_moves_to_the_weights_that_are_left(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(NEW);
    const uint64_t request = lab_complete(lab, "ab", "");
    assert_int_equal(lab_where(lab, request), 0);
    lab->engines[0].is_retired = lab->engines[1].is_retired = true;
    show(lab);
    lab_down(lab, 1);
    lab_down(lab, 0);
    lab_pass(lab, SECOND);
    assert_int_equal(lab->engines[2].submits_count, 1);
    assert_int_equal(count_reports(lab, 0, PROTO_VERSION_IN_USE), 0);
    const char *errors = "shoal_version_signals_total{model=\"m\",version=\"0\",signal=\"error\"}";
    assert_true(pair_metric(&(struct pair){.lab = lab}, errors) == 1); /* a gate must hear of the death */
    lab_tokens(lab, 2, request, 0, "x");
    lab_finished(lab, 2, request, PROTO_FINISH_STOP, 0);
    assert_over(lab, request, 200);
    lab_free(lab);
}

static void a_stream_ends_where_a_shorter_context_does(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = begin(lab, "\"max_tokens\":150");
    lab->version = NEW;
    lab->context = 50;
    lab->engines[0].is_new = lab->has_no_former = true;
    lab->engines[0].epoch++;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_up(lab, 0);
    lab_pass(lab, SECOND);
    assert_int_equal(lab_last(lab, 0)->max_tokens, 48);
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, request, 200);
    lab_free(lab);
}

/* Somebody has replaced the file, and one engine has started since. */
static void a_stream_avoids_an_engine_that_loaded_other_weights(void **state)
{
    (void)state;
    struct lab *lab = lab_new(3);
    for (size_t i = 0; i < 3; i++) {
        lab_down(lab, i);
        lab->engines[i].weights_id = i == 1 ? 2 : 1;
        lab_up(lab, i);
    }
    const uint64_t request = begin(lab, "");
    lab_down(lab, 0);
    assert_int_equal(lab_where(lab, request), 2);
    lab_free(lab);
}

static void streams_that_wait_for_their_weights_are_not_an_overload(void **state)
{
    (void)state;
    struct lab *lab = lab_rolling(NEW);
    lab_down(lab, 1);
    lab_down(lab, 2);
    for (int i = 0; i < 24; i++) {
        (void)begin(lab, "");
    }
    lab_up(lab, 2);
    show(lab);
    lab_down(lab, 0);
    lab_pass(lab, 25 * SECOND);
    assert_int_equal(lab_where(lab, lab_complete(lab, "cd", "")), 2);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stream_fails_over_only_to_its_own_weights),
        cmocka_unit_test(a_stream_moves_to_a_new_version_of_the_same_weights),
        cmocka_unit_test(requests_go_to_versions_by_their_replicas),
        cmocka_unit_test(a_canary_gets_its_share_and_keeps_its_chats_as_that_rises),
        cmocka_unit_test(before_its_canary_a_version_gets_nothing_even_if_no_other_serves),
        cmocka_unit_test(a_version_gets_nothing_until_its_tokenizer_is_loaded),
        cmocka_unit_test(a_stream_whose_weights_are_gone_fails_as_the_server_s_fault),
        cmocka_unit_test(a_stream_does_not_wait_for_weights_that_nobody_will_load_again),
        cmocka_unit_test(a_request_without_a_token_moves_to_the_weights_that_are_left),
        cmocka_unit_test(a_stream_ends_where_a_shorter_context_does),
        cmocka_unit_test(a_stream_avoids_an_engine_that_loaded_other_weights),
        cmocka_unit_test(streams_that_wait_for_their_weights_are_not_an_overload),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
