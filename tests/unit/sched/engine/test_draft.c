/* Drafting on virtual time, with a pretended engine whose answers and step times are given: it gains where text repeats, loses
 * next to nothing where drafts are wrong or dear, and never drafts from another tenant's answers. */
#include "tests/unit/sched/support.h"

#include "sched/engine/draft.h"

enum { PROMPT = 400, ANSWER = 400, VOCAB = 50000 };

struct world {
    struct draft *draft;
    struct rng rng;
    uint32_t ids[PROMPT + ANSWER];
    double first_s, further_s; /* that each of the first three drafts adds to a step of 1 s, and each further one */
    double model_s, model_right;
    double now_s;
    uint32_t drafted, predicted, proposed;
};

static double model_seconds(void *context, uint32_t stream, const uint32_t *ids, uint32_t count, double *token_s)
{
    (void)stream, (void)ids, (void)count;
    return *token_s = ((struct world *)context)->model_s;
}

static bool model_propose(void *context, uint32_t stream, const uint32_t *ids, uint32_t count, uint32_t *id,
                          float *probability)
{
    struct world *world = context;
    (void)stream, (void)ids;
    world->now_s += world->model_s;
    world->proposed++;
    *id = world->ids[count] + (rng_unit(&world->rng) >= world->model_right);
    *probability = 0.8F;
    return true;
}

static void open_world(struct world *world)
{
    const struct draft_model model = {.seconds = model_seconds, .propose = model_propose, .context = world};
    world->draft = draft_new(1, world->model_s > 0 ? &model : NULL);
    rng_init(&world->rng, 1);
}

/* A prompt and an answer over so many ids; every `run` + 1st token of the answer is new, the others copy the prompt. */
static void make_text(struct world *world, uint32_t vocab, uint32_t run)
{
    for (uint32_t i = 0; i < PROMPT + ANSWER; i++)
        world->ids[i] =
            i >= PROMPT && i % (run + 1) != 0 ? world->ids[i - PROMPT] : (uint32_t)rng_below(&world->rng, vocab);
}

/* Tokens a second; without drafts that is 1. */
static double answer(struct world *world, uint8_t tenant, const uint32_t *prediction)
{
    const struct batch_request request = {.ids = world->ids,
                                          .ids_count = PROMPT,
                                          .prompt_tokens = PROMPT,
                                          .max_tokens = ANSWER,
                                          .cache_key = {[31] = tenant}};
    world->now_s = 0;
    world->drafted = world->predicted = world->proposed = 0;
    draft_begin(world->draft, 0, &request, true, prediction, prediction != NULL ? ANSWER : 0);
    for (uint32_t at = PROMPT; at < PROMPT + ANSWER;) {
        struct batch_drafts chain;
        draft_choose(world->draft, &(uint32_t){0}, 1, 63, &chain);
        assert_true(at + chain.count < PROMPT + ANSWER);
        const uint32_t first = MIN_OF(chain.count, 3U);
        const double seconds = 1 + world->first_s * first + world->further_s * (chain.count - first);
        const double noise = rng_below(&world->rng, 50) == 0 ? 5 : 0.9 + 0.2 * rng_unit(&world->rng);
        draft_observe(world->draft, 1, chain.count, seconds * noise);
        world->now_s += seconds;
        world->drafted += chain.count;
        world->predicted += (uint32_t)__builtin_popcount(chain.predicted);
        for (uint32_t i = 0; i < chain.count && chain.ids[i] == world->ids[at]; i++)
            draft_token(world->draft, 0, world->ids[at++]);
        draft_token(world->draft, 0, world->ids[at++]);
    }
    draft_end(world->draft, 0);
    return ANSWER / world->now_s;
}

/* The mean over some new texts, after one that it learns from. */
static double speed(struct world *world, uint32_t vocab, uint32_t run)
{
    enum { TEXTS = 5 };
    double sum = 0;
    for (int i = 0; i <= TEXTS; i++) {
        make_text(world, vocab, run);
        const double its = answer(world, 1, NULL);
        sum += i > 0 ? its : 0;
    }
    return sum / TEXTS;
}

static void test_drafts_are_made_only_while_they_pay(void **state)
{
    (void)state;
    static const struct {
        double first_s, further_s;
        uint32_t vocab, run;
        double least;
    } cases[] = {
        {0.1, 0.25, VOCAB, 40, 2.7},  /* a copy with changes */
        {0.02, 0.02, VOCAB, 40, 5.5}, /* on a GPU */
        {0.05, 0.9, VOCAB, 40, 2.6},  /* only a few drafts are cheap */
        {1, 1, VOCAB, 40, 0.97},      /* none is */
        {0.4, 0.4, VOCAB, 2, 0.99},   /* matches soon end */
        {0.3, 0.3, 6, 0, 0.99},       /* matches abound, and mean nothing */
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct world world = {.first_s = cases[i].first_s, .further_s = cases[i].further_s};
        open_world(&world);
        const double got = speed(&world, cases[i].vocab, cases[i].run);
        if (got < cases[i].least)
            fail_msg("case %zu: %.3f times the speed without drafts", i, got);
        draft_free(world.draft);
    }
}

static void test_drafting_resumes_when_it_has_become_cheap(void **state)
{
    (void)state;
    struct world world = {.first_s = 1, .further_s = 1};
    open_world(&world);
    (void)speed(&world, VOCAB, 40);
    world.first_s = world.further_s = 0.1;
    (void)speed(&world, VOCAB, 40);
    assert_true(speed(&world, VOCAB, 40) > 3.5);
    draft_free(world.draft);
}

static void test_earlier_answers_serve_their_own_tenant_alone(void **state)
{
    (void)state;
    struct world world = {.first_s = 0.1, .further_s = 0.1};
    open_world(&world);
    for (uint32_t i = 0; i < PROMPT + ANSWER; i++)
        world.ids[i] = i;
    for (int tenant = 0; tenant <= DRAFT_TENANTS_MAX; tenant++) {
        (void)answer(&world, (uint8_t)tenant, NULL);
        assert_int_equal(world.drafted, 0);
    }
    assert_true(answer(&world, 1, NULL) > 4);
    (void)answer(&world, 0, NULL); /* the last one took its place */
    assert_int_equal(world.drafted, 0);
    draft_free(world.draft);
}

static void test_a_prediction_is_followed_across_changes(void **state)
{
    (void)state;
    struct world world = {.first_s = 0.1, .further_s = 0.1};
    uint32_t prediction[ANSWER];
    open_world(&world);
    for (uint32_t i = 0; i < PROMPT + ANSWER; i++)
        world.ids[i] = i;
    for (uint32_t i = 0; i < ANSWER; i++) /* it lacks three tokens of every hundred */
        prediction[i] = PROMPT + i + i / 97 * 3;
    assert_true(answer(&world, 1, prediction) > 3.5);
    assert_int_equal(world.predicted, world.drafted);
    draft_free(world.draft);
}

static void test_a_model_is_asked_only_while_it_pays(void **state)
{
    (void)state;
    static const struct {
        double seconds, right, least;
    } cases[] = {{0.05, 0.8, 2}, {0.05, 0.05, 0.975}, {0.9, 0.8, 0.975}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct world world = {
            .first_s = 0.1, .further_s = 0.1, .model_s = cases[i].seconds, .model_right = cases[i].right};
        open_world(&world);
        const double got = speed(&world, VOCAB, 0);
        if (got < cases[i].least)
            fail_msg("case %zu: %.3f times the speed without drafts", i, got);
        assert_true(world.proposed > 0); /* it is still tried */
        draft_free(world.draft);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_drafts_are_made_only_while_they_pay),
        cmocka_unit_test(test_drafting_resumes_when_it_has_become_cheap),
        cmocka_unit_test(test_earlier_answers_serve_their_own_tenant_alone),
        cmocka_unit_test(test_a_prediction_is_followed_across_changes),
        cmocka_unit_test(test_a_model_is_asked_only_while_it_pays),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
