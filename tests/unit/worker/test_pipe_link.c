/* A replica whose stages are processes, over net/link on loopback: every stream's tokens are those of one rank alone,
 * whatever runs beside it and however many plans are under way; and a stage that is killed or stands still is named
 * within a second. The program runs itself again as each of the other stages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "base/rng.h"
#include "tests/support/seeds.h"
#include "tests/unit/worker/random_model.h"
#include "worker/engine/engine.h"
#include "worker/engine/links/pipe_link.h"
#include "worker/engine/ranks.h"

extern char **environ;

enum { STAGES_MAX = 3, STREAMS = 40, IDS_MAX = 200, SLOTS = 8, POOL_TOKENS = 1024, SEED = 9, PATIENCE_US = 20000000 };

static const char *program;

static struct random_model *make_model(void)
{
    static const enum model_type types[8] = {MODEL_Q8_0, MODEL_Q4_1, MODEL_Q8_0, MODEL_Q4_0,
                                             MODEL_F32,  MODEL_Q8_0, MODEL_Q4_1, MODEL_F32};
    return random_model_new(SEED, types, false, true);
}

/* Stages dial the earlier ones, so each is started when those have their ports. */
static struct pipe_link_stage addresses[STAGES_MAX] = {{"127.0.0.1", 0}, {"127.0.0.1", 0}, {"127.0.0.1", 0}};

static struct pipe_link *listen_pipe(unsigned stage, unsigned stages, uint32_t silence_us)
{
    addresses[stage].port = 0;
    const struct pipe_link_config config = {.stage = stage,
                                            .stages = stages,
                                            .addresses = addresses,
                                            .devices = "lo",
                                            .token = {4, 7, 1, 1},
                                            .epoch = 3,
                                            .incarnation = 100,
                                            .join_us = PATIENCE_US,
                                            .bulk_bytes =
                                                3 * sizeof(float) * RANDOM_HIDDEN, /* so that the pump comes and goes */
                                            .silence_us = silence_us};
    struct pipe_link *pipe;
    struct error error;
    CHECK(pipe_link_listen(&config, &pipe, &error) == STATUS_OK);
    addresses[stage].port = pipe_link_port(pipe);
    return pipe;
}

/* ── the other stages ────────────────────────────────────────────────────────────────────────────────────────── */

static int run_stage(char **argv)
{
    const unsigned stage = (unsigned)strtoul(argv[2], NULL, 10), stages = (unsigned)strtoul(argv[3], NULL, 10);
    const unsigned ranks = (unsigned)strtoul(argv[4], NULL, 10);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    struct error error = {0};
    struct random_model *model = make_model();
    for (unsigned i = 0; i < stage; i++)
        addresses[i].port = (uint16_t)strtoul(argv[7 + i], NULL, 10);
    struct pipe_link *pipe = listen_pipe(stage, stages, (uint32_t)strtoul(argv[5], NULL, 10));
    CHECK(write((int)strtol(argv[6], NULL, 10), &addresses[stage].port, sizeof(uint16_t)) == sizeof(uint16_t));
    enum status status = pipe_link_join(pipe, addresses, &error);
    if (status == STATUS_OK) {
        struct group_progress progress = {0};
        const struct decoder_config config = {.desc = &model->desc, .threads = 1, .progress = &progress};
        const struct ranks_follower follower = {.rank_count = ranks, .pipe = pipe_link_pipe(pipe)};
        status = ranks_follow(&config, &follower, &error);
        /* Layers are counted in the model, and the head's prediction has come with the plan. */
        const bool told = progress.expected_us > 0 && (stage + 1 < stages || progress.layer == model->desc.layers);
        if (status == STATUS_OK && ranks == 1 && progress.beats > 0 && !told)
            status = error_set(&error, STATUS_INVALID, "layer %u, expected in %llu us", progress.layer,
                               (unsigned long long)progress.expected_us);
    }
    if (status != STATUS_OK)
        fprintf(stderr, "stage %u: %s\n", stage, error.text);
    pipe_link_close(pipe);
    random_model_free(model);
    return status == STATUS_OK ? 0 : 1;
}

struct group_of_stages {
    unsigned stages;
    pid_t pids[STAGES_MAX];
    struct pipe_link *pipe;
    struct engine *engine;
    struct random_model *model;
};

static struct engine_config config_of(struct random_model *model)
{
    return (struct engine_config){.desc = &model->desc,
                                  .threads = 1,
                                  .pool_tokens = POOL_TOKENS,
                                  .context_tokens = 256,
                                  .streams_max = SLOTS,
                                  .waiting_max = STREAMS,
                                  .step_tokens_max = 96};
}

/* `silence_us`: 0 for the product's own limit. */
static void open_group(struct group_of_stages *group, unsigned stages, unsigned ranks, uint32_t silence_us)
{
    *group =
        (struct group_of_stages){.stages = stages, .model = make_model(), .pipe = listen_pipe(0, stages, silence_us)};
    for (unsigned stage = 1; stage < stages; stage++) {
        int ends[2];
        assert_int_equal(pipe(ends), 0);
        const unsigned values[] = {
            stage, stages, ranks, silence_us, (unsigned)ends[1], addresses[0].port, addresses[1].port};
        char texts[COUNT_OF(values)][16], *argv[COUNT_OF(values) + 3] = {(char *)program, "--stage"};
        for (size_t i = 0; i < COUNT_OF(values); i++) {
            (void)snprintf(texts[i], sizeof(texts[i]), "%u", values[i]);
            argv[2 + i] = texts[i];
        }
        assert_int_equal(posix_spawn(&group->pids[stage], program, NULL, NULL, argv, environ), 0);
        close(ends[1]);
        assert_int_equal(read(ends[0], &addresses[stage].port, sizeof(uint16_t)), sizeof(uint16_t));
        close(ends[0]);
    }
    struct error error = {0};
    if (pipe_link_join(group->pipe, addresses, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    struct engine_config config = config_of(group->model);
    config.ranks = ranks;
    config.pipe = pipe_link_pipe(group->pipe);
    if (engine_open(&config, &group->engine, &error) != STATUS_OK)
        fail_msg("%s", error.text);
}

/* Closes; the stages that are alive must end by themselves, in good order where `orderly`. No SIGCONT here: it takes
 * back the SIGSTOP by which a sanitizer's leak check attaches to its threads, and the check then waits for ever. */
static void close_group(struct group_of_stages *group, bool orderly)
{
    engine_close(group->engine);
    pipe_link_close(group->pipe);
    for (unsigned stage = 1; stage < group->stages; stage++) {
        int status = -1;
        assert_int_equal(waitpid(group->pids[stage], &status, 0), group->pids[stage]);
        if (orderly)
            assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    }
    random_model_free(group->model);
}

/* ── equality ────────────────────────────────────────────────────────────────────────────────────────────────── */

struct stream {
    uint32_t ids[IDS_MAX];
    uint32_t count, prompt_tokens, max_tokens;
    unsigned arrival; /* step */
    struct plan_sampling sampling;
    bool finished;
};

static void make_streams(struct stream *streams, uint64_t seed)
{
    struct rng rng;
    rng_init(&rng, seed);
    uint32_t common[IDS_MAX];
    for (int i = 0; i < IDS_MAX; i++)
        common[i] = (uint32_t)rng_below(&rng, RANDOM_VOCAB);
    for (unsigned i = 0; i < STREAMS; i++) {
        struct stream *stream = &streams[i];
        const uint32_t prompt = 1 + (uint32_t)rng_below(&rng, 150), shared = (uint32_t)rng_below(&rng, 150);
        *stream = (struct stream){.count = prompt,
                                  .prompt_tokens = prompt,
                                  .max_tokens = 1 + (uint32_t)rng_below(&rng, 40),
                                  .arrival = (unsigned)rng_below(&rng, 60),
                                  .sampling = {.temperature = i % 2 == 0 ? 0 : 0.9f, .top_p = 1, .seed = i}};
        for (uint32_t at = 0; at < prompt; at++)
            stream->ids[at] = at < shared ? common[at] : (uint32_t)rng_below(&rng, RANDOM_VOCAB);
    }
}

static void submit(struct engine *engine, const struct stream *stream, uint64_t handle)
{
    const struct engine_request request = {.stream = {.handle = handle,
                                                      .ids = stream->ids,
                                                      .ids_count = stream->count,
                                                      .prompt_tokens = stream->prompt_tokens,
                                                      .max_tokens = stream->max_tokens,
                                                      .ignore_eos = true},
                                           .sampling = stream->sampling};
    struct error error = {0};
    if (engine_submit(engine, &request, &error) != STATUS_OK)
        fail_msg("%s", error.text);
}

static void take(struct stream *streams, const struct engine_step *step)
{
    for (size_t i = 0; i < step->events_count; i++) {
        const struct batch_event *event = &step->events[i];
        struct stream *stream = &streams[event->handle];
        if (event->kind == BATCH_FINISHED) {
            stream->finished = true;
            continue;
        }
        assert_int_equal(event->position, stream->count);
        assert_true(stream->count < IDS_MAX);
        stream->ids[stream->count++] = event->id;
    }
}

/* Every stream at its step; one in eight is cancelled and comes again. */
static void run(struct engine *engine, struct stream *streams, bool with_cancels)
{
    unsigned left = STREAMS;
    for (unsigned step_index = 0; left > 0; step_index++) {
        struct engine_step step;
        struct error error = {0};
        for (unsigned i = 0; i < STREAMS; i++)
            if (streams[i].arrival == step_index)
                submit(engine, &streams[i], i);
        if (with_cancels && step_index % 8 == 7)
            engine_cancel(engine, step_index % STREAMS);
        if (engine_step(engine, clock_mono_us, &step, &error) != STATUS_OK)
            fail_msg("%s", error.text);
        take(streams, &step);
        left = 0;
        for (unsigned i = 0; i < STREAMS; i++) {
            struct stream *stream = &streams[i];
            if (stream->finished && stream->count < stream->prompt_tokens + stream->max_tokens) {
                stream->finished = false; /* cancelled: it goes on from where it is */
                stream->arrival = step_index + 1;
            }
            left += !stream->finished;
        }
        assert_true(step_index < 20000);
    }
}

static void expect_equal(unsigned stages, unsigned ranks)
{
    struct stream *alone = mem_new_array(struct stream, STREAMS), *piped = mem_new_array(struct stream, STREAMS);
    struct random_model *model = make_model();
    struct engine *engine;
    struct error error = {0};
    struct engine_config config = config_of(model);
    if (engine_open(&config, &engine, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    struct group_of_stages group;
    open_group(&group, stages, ranks, PATIENCE_US);
    FOR_EACH_SEED (seed, 1, 5) {
        make_streams(alone, seed);
        make_streams(piped, seed);
        run(engine, alone, false);
        run(group.engine, piped, true);
        for (unsigned i = 0; i < STREAMS; i++) {
            assert_int_equal(piped[i].count, alone[i].count);
            assert_memory_equal(piped[i].ids, alone[i].ids, alone[i].count * sizeof(uint32_t));
        }
    }
    assert_true(engine_idle(group.engine));
    struct engine_load load;
    engine_load(group.engine, &load);
    assert_int_equal(load.batch.blocks_used, 0);
    close_group(&group, true);
    engine_close(engine);
    random_model_free(model);
    mem_free(alone);
    mem_free(piped);
}

static void test_two_stages_equal_one(void **state)
{
    (void)state;
    expect_equal(2, 1);
}

static void test_three_stages_equal_one(void **state)
{
    (void)state;
    expect_equal(3, 1);
}

static void test_two_stages_of_two_ranks_equal_one(void **state)
{
    (void)state;
    expect_equal(2, 2);
}

static void test_a_long_prompt_has_one_more_plan_in_flight(void **state)
{
    (void)state;
    struct group_of_stages group;
    struct engine_step step;
    struct error error = {0};
    open_group(&group, 2, 1, PATIENCE_US);
    submit(group.engine,
           &(struct stream){.count = IDS_MAX, .prompt_tokens = IDS_MAX, .max_tokens = 1, .sampling.top_p = 1}, 0);
    assert_int_equal(engine_step(group.engine, NULL, &step, &error), STATUS_OK);
    assert_int_equal(pipe_link_pipe(group.pipe)->step, 3);
    while (!engine_idle(group.engine))
        assert_int_equal(engine_step(group.engine, NULL, &step, &error), STATUS_OK);
    close_group(&group, true);
}

/* ── faults ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Sends `signal` to a stage while streams run: the engine ends and says who it was. */
static void expect_named(unsigned stages, unsigned victim, int signal_number, const char *reason)
{
    struct group_of_stages group;
    struct stream *streams = mem_new_array(struct stream, STREAMS);
    open_group(&group, stages, 1, signal_number == SIGSTOP ? 0 : PATIENCE_US);
    make_streams(streams, 5);
    for (unsigned i = 0; i < SLOTS; i++) {
        streams[i].max_tokens = 200 - streams[i].prompt_tokens > 40 ? 40 : 200 - streams[i].prompt_tokens;
        submit(group.engine, &streams[i], i);
    }
    struct error error = {0};
    struct engine_step step;
    for (int i = 0; i < 10; i++)
        assert_int_equal(engine_step(group.engine, clock_mono_us, &step, &error), STATUS_OK);
    assert_int_equal(kill(group.pids[victim], signal_number), 0);
    const uint64_t begin_us = clock_mono_us();
    enum status status = STATUS_OK;
    while (status == STATUS_OK && clock_mono_us() - begin_us < 10000000) {
        status = engine_step(group.engine, clock_mono_us, &step, &error);
        assert_true(status != STATUS_OK || !engine_idle(group.engine));
    }
    const uint64_t took_us = clock_mono_us() - begin_us;
    assert_int_not_equal(status, STATUS_OK);
    char who[64];
    (void)snprintf(who, sizeof(who), "stage %u on 127.0.0.1: ", victim);
    if (strncmp(error.text, who, strlen(who)) != 0 || strstr(error.text, reason) == NULL ||
        strstr(error.text, ", last heard at step ") == NULL)
        fail_msg("the reason reads: %s", error.text);
    printf("signal %d to stage %u of %u: after %.3f s, \"%s\"\n", signal_number, victim, stages, (double)took_us / 1e6,
           error.text);
    assert_int_equal(kill(group.pids[victim], SIGKILL), 0); /* who is lost is fenced */
    close_group(&group, false);
    mem_free(streams);
}

static void test_a_killed_stage_is_named(void **state)
{
    (void)state;
    expect_named(2, 1, SIGKILL, "the connection broke");
    expect_named(3, 1, SIGKILL, "the connection broke");
    expect_named(3, 2, SIGKILL, "the connection broke");
}

static void be_late(int signal_number)
{
    (void)signal_number;
    (void)poll(NULL, 0, 400);
}

/* The head fills its send queue for a dead stage, while the thread that names lost stages waits for a core. */
static void test_a_killed_stage_is_named_by_a_late_beat_thread(void **state)
{
    (void)state;
    struct group_of_stages group;
    struct error error = {0};
    open_group(&group, 2, 1, PATIENCE_US);
    struct pipe *head = pipe_link_pipe(group.pipe);
    sigset_t late;
    sigemptyset(&late);
    sigaddset(&late, SIGUSR1);
    assert_true(signal(SIGUSR1, be_late) != SIG_ERR);
    assert_int_equal(pthread_sigmask(SIG_BLOCK, &late, NULL), 0); /* the next thread takes it: the beat thread */
    assert_int_equal(kill(getpid(), SIGUSR1), 0);
    assert_int_equal(kill(group.pids[1], SIGKILL), 0);
    assert_int_equal(waitid(P_PID, (id_t)group.pids[1], &(siginfo_t){0}, WEXITED | WNOWAIT), 0);
    while (head->ops->send(head, &(float){0}, 1) == STATUS_OK)
        continue;
    assert_int_equal(head->ops->failure(head, &error), STATUS_CLOSED);
    assert_non_null(strstr(error.text, "stage 1 on 127.0.0.1: the connection broke"));
    close_group(&group, false);
}

static void test_a_stopped_stage_is_named(void **state)
{
    (void)state;
    expect_named(2, 1, SIGSTOP, "silent for 0.");
    expect_named(3, 1, SIGSTOP, "silent for 0.");
    expect_named(3, 2, SIGSTOP, "silent for 0.");
}

static void test_a_stage_that_does_not_come_is_named(void **state)
{
    (void)state;
    addresses[0].port = 0;
    const struct pipe_link_config config = {
        .stages = 2, .addresses = addresses, .devices = "lo", .epoch = 1, .join_us = 200000};
    struct pipe_link *pipe;
    struct error error = {0};
    assert_int_equal(pipe_link_open(&config, &pipe, &error), STATUS_TIMEOUT);
    assert_non_null(strstr(error.text, "stage 1 on 127.0.0.1 port"));
}

int main(int argc, char **argv)
{
    if (crypto_init() != STATUS_OK)
        return 1;
    program = "/proc/self/exe";
    struct link *link;
    struct error error = {0};
    const struct link_config config = {.devices = "lo"};
    if (link_open(&config, &link, &error) != STATUS_OK) {
        printf("SKIP unit.worker.pipe_link: %s\n", error.text);
        return 77;
    }
    link_close(link);
    if (argc == 9 && strcmp(argv[1], "--stage") == 0)
        return run_stage(argv);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_two_stages_equal_one),
        cmocka_unit_test(test_three_stages_equal_one),
        cmocka_unit_test(test_two_stages_of_two_ranks_equal_one),
        cmocka_unit_test(test_a_long_prompt_has_one_more_plan_in_flight),
        cmocka_unit_test(test_a_killed_stage_is_named),
        cmocka_unit_test(test_a_killed_stage_is_named_by_a_late_beat_thread),
        cmocka_unit_test(test_a_stopped_stage_is_named),
        cmocka_unit_test(test_a_stage_that_does_not_come_is_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
