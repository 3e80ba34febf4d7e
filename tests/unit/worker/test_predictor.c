/* Drafts for a model with recurrent layers and a prediction head, on the tiny Qwen3.5: the head gives the logits of
 * tests/support/prediction_head.py, its drafts are accepted where it agrees with the model, and no draft changes an answer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/worker/golden.h"
#include "tests/unit/worker/runner.h"
#include "worker/engine/compute/types/half.h"
#include "worker/engine/predictor.h"

enum { HIDDEN = 24, VOCAB = 47, LENGTH = 200, PROMPT = 150, ANSWER = 70, STREAMS = PLAN_JOURNALS_MAX + 3 };

static const char FOLDER[] = "tests/unit/worker/families/qwen35";

static const char *tiny_path(const char *name)
{
    static char path[512];
    (void)snprintf(path, sizeof path, "%s/%s", getenv("SHOAL_TINY_MODELS"), name); /* NOLINT(concurrency-mt-unsafe) */
    return path;
}

/* ── the head alone ──────────────────────────────────────────────────────────────────────────────────────────── */

static struct {
    float hidden[LENGTH][HIDDEN], ids[LENGTH + 2], logits[LENGTH][2][VOCAB];
} reference;

static void check_proposal(const struct draft_model *model, const uint32_t *ids, uint32_t count, const float *got,
                           const float *want)
{
    uint32_t id;
    float probability;
    assert_true(model->propose(model->context, 0, ids, count, &id, &probability));
    for (size_t v = 0; v < VOCAB; v++)
        assert_true(fabsf(got[v] - want[v]) < 1e-3F && got[v] <= got[id]);
}

/* A prompt of more tokens than wait in a slot, then steps of which two in three are asked for proposals. */
static void check_head(const char *path)
{
    struct model_desc *desc = golden_model(path);
    const struct engine_config config = {.desc = desc, .threads = 2, .ranks = 2, .kv_type = DECODER_KV_F32};
    struct predictor *predictor;
    uint32_t ids[LENGTH + 2];
    float logits[VOCAB];
    for (size_t i = 0; i < COUNT_OF(ids); i++)
        ids[i] = (uint32_t)reference.ids[i];
    assert_int_equal(predictor_open(&config, NULL, 1, &predictor, NULL), STATUS_OK);
    const struct draft_model model = predictor_model(predictor);
    predictor_set_logits(predictor, logits);
    predictor_begin(predictor, 0, &(struct engine_request){.stream.ids_count = PROMPT, .sampling.top_p = 1});
    for (uint32_t at = 0, count = PROMPT; at < LENGTH; at += count, count = 1) {
        const uint32_t last = at + count - 1;
        predictor_show(predictor, 0, &(struct plan_row){.position = at, .count = count, .ids = ids + at},
                       reference.hidden[at]);
        predictor_show(predictor, 0, &(struct plan_row){.position = last + 1, .count = 1, .ids = ids},
                       reference.hidden[0]); /* a draft that is rejected */
        predictor_token(predictor, 0);
        for (uint32_t depth = 0; depth < last % 3; depth++)
            check_proposal(&model, ids, last + 2 + depth, logits, reference.logits[last][depth]);
    }
    predictor_close(predictor);
    model_close(desc);
}

static void test_the_heads_logits_are_the_references(void **state)
{
    (void)state;
    struct buf file;
    buf_init(&file, 1 << 20);
    assert_int_equal(file_read(tiny_path("qwen35-head.bin"), 1 << 20, &file, NULL), STATUS_OK);
    assert_int_equal(file.length, sizeof reference);
    memcpy(&reference, file.data, sizeof reference);
    buf_free(&file);
    check_head(FOLDER);
    check_head(tiny_path("qwen35.gguf"));
}

/* ── in an engine ────────────────────────────────────────────────────────────────────────────────────────────── */

struct answers {
    uint32_t ids[STREAMS][ANSWER], accepted, rejected;
    float logprobs[STREAMS][ANSWER];
};

/* A step that is timed by it is far slower than the head's are expected to be. */
static uint64_t ticks_us(void)
{
    static uint64_t now_us;
    return now_us += 100000;
}

/* `predicted` gives the predictions: its answers, but for every 7th token. */
static void submit(struct engine *engine, uint32_t stream, const struct answers *predicted)
{
    uint32_t prompt[PROMPT], prediction[ANSWER];
    for (uint32_t i = 0; i < PROMPT; i++)
        prompt[i] = (i * i / 3 + (i < 40 ? 0 : stream)) % VOCAB;
    for (uint32_t i = 0; i < ANSWER && predicted != NULL; i++)
        prediction[i] = (predicted->ids[stream][i] + (i % 7 == 6)) % VOCAB;
    const struct engine_request request = {.stream = {.handle = stream,
                                                      .ids = prompt,
                                                      .ids_count = PROMPT,
                                                      .prompt_tokens = PROMPT,
                                                      .max_tokens = ANSWER,
                                                      .ignore_eos = true},
                                           .sampling = {.temperature = 10, .top_p = 1, .seed = stream},
                                           .scores = 1,
                                           .prediction = prediction,
                                           .prediction_count = predicted != NULL ? ANSWER : 0};
    assert_int_equal(engine_submit(engine, &request, NULL), STATUS_OK);
}

static void finish(struct engine *engine, struct answers *out)
{
    static const uint32_t TIMED = 3; /* steps */
    for (uint32_t steps = 0; !engine_idle(engine); steps++) {
        struct engine_step step;
        size_t next = 0;
        const bool is_timed = steps < TIMED && out->accepted + out->rejected == 0;
        assert_int_equal(engine_step(engine, is_timed ? ticks_us : NULL, &step, NULL), STATUS_OK);
        for (const struct batch_event *event = step.events; event < step.events + step.events_count; event++) {
            const struct plan_scores *scores = engine_scores_of(step.scores, step.scores_count, event, &next);
            if (event->kind != BATCH_TOKEN)
                continue;
            out->ids[event->handle][event->position - PROMPT] = event->id;
            out->logprobs[event->handle][event->position - PROMPT] = scores->logprobs[0];
            out->accepted += event->drafts.accepted;
            out->rejected += event->drafts.rejected;
        }
    }
}

/* The first stream alone, then the others together. */
static struct answers answer(struct engine_config config, const struct answers *predicted)
{
    struct answers out = {0};
    struct engine *engine = NULL;
    struct error error = {0};
    config.threads = 1;
    if (engine_open(&config, &engine, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    for (uint32_t stream = 0; stream < STREAMS; stream++) {
        submit(engine, stream, predicted);
        if (stream == 0 || stream + 1 == STREAMS)
            finish(engine, &out);
    }
    engine_close(engine);
    return out;
}

static void assert_same(const struct answers *got, const struct answers *want)
{
    assert_memory_equal(got->ids, want->ids, sizeof want->ids);
    assert_memory_equal(got->logprobs, want->logprobs, sizeof want->logprobs);
}

static void test_rejected_drafts_leave_no_trace_in_a_state(void **state)
{
    (void)state;
    struct model_desc *desc = golden_model(FOLDER);
    const struct answers want = answer((struct engine_config){.desc = desc, .never_drafts = true}, NULL);
    const struct engine_config layouts[] = {
        {.desc = desc}, {.desc = desc, .ranks = 2}, {.desc = desc, .stages = 2}, {.desc = desc, .pool_tokens = 1024}};
    for (size_t i = 0; i < COUNT_OF(layouts); i++) {
        const struct answers got = answer(layouts[i], &want);
        assert_same(&got, &want);
        assert_true(got.accepted > ANSWER && got.rejected > STREAMS);
    }
    model_close(desc);
}

static void replace(struct model_tensor *tensor, const float *values)
{
    *tensor = (struct model_tensor){
        .data = (const uint8_t *)values, .type = MODEL_F32, .rows = tensor->rows, .columns = tensor->columns};
}

/* No layer adds anything, so the model's next token follows from its last one, which is all that the head looks at. */
static void make_agree(struct model_desc *desc)
{
    static float zeros[HIDDEN * 128], join[HIDDEN][2 * HIDDEN];
    struct model_tensor *head = desc->layer[desc->layers].tensor;
    for (size_t i = 0; i <= desc->layers; i++) {
        replace(&desc->layer[i].tensor[ROLE_O], zeros);
        replace(&desc->layer[i].tensor[ROLE_DOWN], zeros);
    }
    for (size_t i = 0; i < HIDDEN; i++)
        join[i][i] = 1;
    replace(&head[ROLE_PREDICT_JOIN], join[0]);
    replace(&head[ROLE_PREDICT_EMBEDDING_NORM], zeros); /* stored less 1 */
    head[ROLE_PREDICT_OUTPUT_NORM] = desc->output_norm;
    desc->hash[1] ^= 1;
}

static void test_a_head_that_agrees_with_the_model_has_its_drafts_accepted(void **state)
{
    (void)state;
    struct model_desc *desc = golden_model(FOLDER);
    make_agree(desc);
    const struct answers want = answer((struct engine_config){.desc = desc, .never_drafts = true}, NULL);
    for (unsigned ranks = 1; ranks <= 2; ranks++) {
        const struct answers got = answer((struct engine_config){.desc = desc, .ranks = ranks, .streams_max = 2}, NULL);
        print_message("%u drafts accepted, %u rejected\n", got.accepted, got.rejected);
        assert_same(&got, &want);
        assert_true(got.accepted > STREAMS * ANSWER / 2 && got.rejected < got.accepted / 4);
    }
    desc->predictors = 0;
    assert_true(answer((struct engine_config){.desc = desc, .streams_max = 2}, NULL).accepted < STREAMS * ANSWER / 8);
    model_close(desc);
}

/* What the head is shown is what the output matrix reads, for every token of a row. */
static void test_hidden_states_give_the_logits(void **state)
{
    (void)state;
    static const uint32_t ids[] = {5, 9, 30, 2, 41, 7}, block = 0;
    struct model_desc *desc = golden_model(FOLDER);
    const struct runner_options options = {
        .threads = 2, .ranks = 2, .stages = 1, .slots = 1, .context = 16, .tokens_max = 16};
    struct runner runner = runner_open(desc, &options);
    float hidden[COUNT_OF(ids)][HIDDEN], logits[VOCAB];
    const struct plan_row row = {
        .count = COUNT_OF(ids), .ids = ids, .new_blocks = &block, .new_blocks_count = 1, .want_hidden = true};
    struct plan_result result = {.ids = &(uint32_t){0}, .hidden = hidden[0]};
    const struct plan plan = {.rows = &row, .rows_count = 1, .tokens = row.count};
    assert_int_equal(ranks_run(runner.ranks, &plan, &result, NULL), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(ids); i++) {
        runner_step(&runner, &(struct runner_row){.ids = ids + i, .count = 1, .logits = logits}, 1);
        for (size_t v = 0; v < VOCAB; v++) {
            float sum = 0;
            for (size_t j = 0; j < HIDDEN; j++)
                sum += bf16_to_float(load_u16le(desc->output.data + 2 * (v * HIDDEN + j))) * hidden[i][j];
            assert_true(fabsf(sum - logits[v]) < 1e-4F);
        }
    }
    runner_close(&runner);
    model_close(desc);
}

static void test_a_recurrent_model_is_refused_as_a_draft_model(void **state)
{
    (void)state;
    struct model_desc *desc = golden_model(FOLDER);
    struct engine *engine = NULL;
    struct error error = {0};
    assert_int_equal(engine_open(&(struct engine_config){.desc = desc, .draft = desc}, &engine, &error),
                     STATUS_INVALID);
    assert_non_null(strstr(error.text, "recurrent layers"));
    model_close(desc);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_heads_logits_are_the_references),
        cmocka_unit_test(test_hidden_states_give_the_logits),
        cmocka_unit_test(test_rejected_drafts_leave_no_trace_in_a_state),
        cmocka_unit_test(test_a_head_that_agrees_with_the_model_has_its_drafts_accepted),
        cmocka_unit_test(test_a_recurrent_model_is_refused_as_a_draft_model),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
