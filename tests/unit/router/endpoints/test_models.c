/* Which model a name means: its own, an alias, or another one that may answer instead. */
#include "tests/unit/router/lab.h"

static uint64_t complete(struct lab *lab, const char *key, const char *models)
{
    char body[128];
    (void)snprintf(body, sizeof(body), "{%s,\"prompt\":\"ab\"}", models);
    return lab_request(lab, "POST", "/v1/completions", key, body);
}

static void assert_answered_by(struct lab *lab, uint64_t request, const char *name)
{
    char expected[64];
    (void)snprintf(expected, sizeof(expected), "\"model\":\"%s\"", name);
    lab_tokens(lab, 0, request, 0, "yes");
    lab_finished(lab, 0, request, PROTO_FINISH_STOP, 0);
    assert_over(lab, request, 200);
    assert_true(said(lab, request, expected));
}

static void a_model_answers_to_its_aliases(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->alias = "best";
    lab->only_model = "m";
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t list = lab_request(lab, "GET", "/v1/models", "sk-2", "");
    assert_true(said(lab, list, "\"id\":\"m\"") && said(lab, list, "\"id\":\"best\""));
    assert_true(said(lab, lab_request(lab, "GET", "/v1/models/best", "sk-1", ""), "\"root\":\"m\""));
    assert_answered_by(lab, complete(lab, "sk-2", "\"model\":\"best\""), "best");

    lab->only_model = "best"; /* of whatever model that is */
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t few = lab_request(lab, "GET", "/v1/models", "sk-2", "");
    assert_true(!said(lab, few, "\"id\":\"m\"") && said(lab, few, "\"id\":\"best\""));
    assert_over(lab, complete(lab, "sk-2", "\"model\":\"m\""), 404);
    lab_free(lab);
}

static void another_model_may_answer_instead(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->has_other = true; /* without replicas */
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_answered_by(lab, complete(lab, "sk-1", "\"model\":\"o\",\"models\":[\"x\",\"m\"]"), "m");
    assert_answered_by(lab, complete(lab, "sk-1", "\"models\":[\"o\",\"m\"]"), "m");
    assert_answered_by(lab, complete(lab, "sk-1", "\"model\":\"m\",\"models\":[\"o\"]"), "m");
    assert_over(lab, complete(lab, "sk-1", "\"model\":\"x\",\"models\":[\"y\"]"), 404);
    assert_over(lab, complete(lab, "sk-1", "\"model\":\"m\",\"models\":\"o\""), 400);
    assert_over(lab, complete(lab, "sk-1", "\"model\":\"m\",\"models\":[3]"), 400);
    lab_free(lab);
}

/* "o" has no replica: its part goes to "m", too. */
static void what_is_not_served_gets_no_part(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->alias = "best";
    lab->has_other = true;
    lab->other_weight = 1000000;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    for (size_t i = 0; i < 5; i++) {
        char names[64];
        (void)snprintf(names, sizeof(names), "\"model\":\"best\",\"prompt_cache_key\":\"%zu\"", i);
        assert_answered_by(lab, complete(lab, "sk-1", names), "best");
    }
    lab->only_model = "o"; /* which is called so, too, and not the first */
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_true(said(lab, lab_request(lab, "GET", "/v1/models/best", "sk-2", ""), "\"root\":\"o\""));
    lab_free(lab);
}

static void nobody_waits_for_a_model_that_was_removed(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->has_other = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t request = complete(lab, "sk-1", "\"model\":\"o\"");
    lab_pass(lab, 100000);
    assert_false(lab_of(lab, request)->over);
    lab->has_other = false;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_pass(lab, 50000);
    assert_over(lab, request, 404);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nobody_waits_for_a_model_that_was_removed),
        cmocka_unit_test(a_model_answers_to_its_aliases),
        cmocka_unit_test(another_model_may_answer_instead),
        cmocka_unit_test(what_is_not_served_gets_no_part),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
