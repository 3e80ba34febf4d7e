/* bench_pipe: a pipeline of two stages, one thread each, on this machine, beside what the same two cores do without it.
 *
 * The floor of a pipeline is max(micro-batches × weight bytes ÷ bandwidth, work ÷ peak). It is measured, not computed:
 * two engines of one thread, side by side, with half of the streams each, read every weight as often and multiply as
 * much as two stages with two micro-batches do, with the same contention, and wait for nobody. So whatever a pipeline
 * loses is in the ratio: messages, uneven stages, and that a moment of one core holds up both.
 *
 * The two take turns in short slices, so that other guests of the machine hit both alike; a slice is timed while the
 * pipe is full, and begins with the same streams. Each process keeps to a core.
 *
 *   bench_pipe MODEL STREAMS STEPS PAIRS [PORT]        needs the demo model or another; STEPS: a slice's micro-batches
 *
 * One line per pair, with what a micro-batch took in the pipe, and how much of that each stage waited.
 *
 *   bench_pipe MODEL prompt TOKENS ROUNDS [PORT]       the share of a long prompt's time that the stages work, a line per round */
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "worker/engine/engine.h"
#include "worker/engine/links/pipe_link.h"
#include "worker/engine/ranks.h"

enum { PROMPT = 17 /* a KV block and the token behind it */, STREAMS_MAX = 64, CONTEXT = 256 };

/* What the processes share. */
struct board {
    _Atomic uint64_t begin_ns;     /* of the pipe's slice */
    _Atomic uint64_t waited_ns[2]; /* in it, by each stage, for plans, activations and results */
    sem_t turn[2], over;           /* of the engines side by side: one each per slice */
    double tokens_s[2];            /* of the last one */
};

/* Of one micro-batch in the pipe. */
struct pace {
    double step_us, waits_us[2];
};

struct bench {
    const char *model;
    unsigned streams, steps, prompt_tokens;
    uint16_t port;
    struct board *board;
};

static struct bench bench;

static void die(const struct error *error)
{
    fprintf(stderr, "bench_pipe: %s\n", error->text);
    exit(1);
}

static struct model_desc *open_model(void)
{
    struct error error = {0};
    const struct model_options options = {0};
    struct model_desc *desc;
    if (model_open(bench.model, &options, &desc, &error) != STATUS_OK)
        die(&error);
    return desc;
}

/* ── the pipe, and how long a stage waits in it ──────────────────────────────────────────────────────────────── */

static const struct pipe_ops *plain;

static void waited(const struct pipe *pipe, uint64_t since_ns)
{
    struct board *board = bench.board;
    atomic_fetch_add(&board->waited_ns[pipe->stage], clock_mono_ns() - MAX_OF(since_ns, atomic_load(&board->begin_ns)));
}

static enum status timed_take(struct pipe *pipe, const struct plan **plan, struct pipe_order *order,
                              struct error *error)
{
    const uint64_t begin_ns = clock_mono_ns();
    const enum status status = plain->take(pipe, plan, order, error);
    waited(pipe, begin_ns);
    return status;
}

static enum status timed_receive(struct pipe *pipe, float *x, size_t count)
{
    const uint64_t begin_ns = clock_mono_ns();
    const enum status status = plain->receive(pipe, x, count);
    waited(pipe, begin_ns);
    return status;
}

static enum status timed_result_take(struct pipe *pipe, uint64_t step, struct plan_result *result, size_t rows,
                                     struct error *error)
{
    const uint64_t begin_ns = clock_mono_ns();
    const enum status status = plain->result_take(pipe, step, result, rows, error);
    waited(pipe, begin_ns);
    return status;
}

static struct pipe_link *open_pipe(unsigned stage)
{
    static struct pipe_ops timed;
    const struct pipe_link_stage addresses[] = {{"127.0.0.1", bench.port}, {"127.0.0.1", (uint16_t)(bench.port + 2)}};
    const struct pipe_link_config config = {
        .stage = stage, .stages = 2, .addresses = addresses, .devices = "lo", .epoch = 1, .spin_us = 200};
    struct pipe_link *link;
    struct error error = {0};
    if (pipe_link_open(&config, &link, &error) != STATUS_OK)
        die(&error);
    struct pipe *pipe = pipe_link_pipe(link);
    plain = pipe->ops;
    timed = *plain;
    timed.take = timed_take;
    timed.receive = timed_receive;
    timed.result_take = timed_result_take;
    pipe->ops = &timed;
    return link;
}

/* ── decoding ────────────────────────────────────────────────────────────────────────────────────────────────── */

static struct engine *open_engine(struct pipe *pipe)
{
    const struct engine_config config = {.desc = open_model(),
                                         .threads = 1,
                                         .pool_tokens = STREAMS_MAX * CONTEXT,
                                         .context_tokens = MAX_OF(bench.prompt_tokens + 1, (unsigned)CONTEXT),
                                         .streams_max = STREAMS_MAX,
                                         .pipe = pipe};
    struct engine *engine;
    struct error error = {0};
    if (engine_open(&config, &engine, &error) != STATUS_OK)
        die(&error);
    return engine;
}

static void submit(struct engine *engine, unsigned streams)
{
    struct error error = {0};
    for (unsigned i = 0; i < streams; i++) {
        uint32_t ids[PROMPT];
        for (unsigned at = 0; at < PROMPT; at++)
            ids[at] = 100 + 37 * i + at;
        struct engine_request request = {.stream = {.handle = i,
                                                    .ids = ids,
                                                    .ids_count = PROMPT,
                                                    .prompt_tokens = PROMPT,
                                                    .max_tokens = CONTEXT - PROMPT,
                                                    .ignore_eos = true},
                                         .sampling = {.top_p = 1}};
        if (engine_submit(engine, &request, &error) != STATUS_OK)
            die(&error);
    }
}

/* How many tokens came of so many steps. */
static size_t decode(struct engine *engine, unsigned steps)
{
    struct error error = {0};
    size_t tokens = 0;
    for (unsigned i = 0; i < steps; i++) {
        struct engine_step step;
        if (engine_step(engine, clock_mono_us, &step, &error) != STATUS_OK)
            die(&error);
        for (size_t e = 0; e < step.events_count; e++)
            tokens += step.events[e].kind == BATCH_TOKEN;
    }
    return tokens;
}

/* Decodes new streams, whose prompts are in the cache but for a token; the tokens per second of `steps` steps, with as
 * many before and behind them that only keep the cores busy: others may not be at work yet, or not any more. */
static double slice(struct engine *engine, unsigned streams, unsigned steps, struct pace *pace)
{
    struct board *board = bench.board;
    submit(engine, streams);
    (void)decode(engine, steps / 2);
    const uint64_t begin_ns = clock_mono_ns();
    if (pace != NULL) {
        atomic_store(&board->begin_ns, begin_ns);
        atomic_store(&board->waited_ns[0], 0);
        atomic_store(&board->waited_ns[1], 0);
    }
    const size_t tokens = decode(engine, steps);
    const double seconds = (double)(clock_mono_ns() - begin_ns) / 1e9;
    if (pace != NULL)
        *pace = (struct pace){.step_us = seconds * 1e6 / steps,
                              .waits_us = {(double)atomic_load(&board->waited_ns[0]) / 1e3 / steps,
                                           (double)atomic_load(&board->waited_ns[1]) / 1e3 / steps}};
    (void)decode(engine, steps / 2);
    for (unsigned i = 0; i < streams; i++)
        engine_cancel(engine, i);
    while (!engine_idle(engine))
        (void)decode(engine, 1);
    return (double)tokens / seconds;
}

/* ── the other processes ─────────────────────────────────────────────────────────────────────────────────────── */

static void run_side(unsigned index)
{
    struct engine *engine = open_engine(NULL);
    for (;;) {
        CHECK(sem_post(&bench.board->over) == 0 && sem_wait(&bench.board->turn[index]) == 0);
        bench.board->tokens_s[index] = slice(engine, bench.streams / 2, bench.steps / 2, NULL);
    }
}

static void run_stage(void)
{
    struct error error = {0};
    const struct decoder_config config = {.desc = open_model(), .threads = 1};
    struct pipe_link *link = open_pipe(1);
    const struct ranks_follower follower = {.rank_count = 1, .pipe = pipe_link_pipe(link)};
    if (ranks_follow(&config, &follower, &error) != STATUS_OK)
        die(&error);
    pipe_link_close(link);
}

static void keep_to_core(unsigned index)
{
    cpu_set_t all, own;
    CHECK(sched_getaffinity(0, sizeof(all), &all) == 0);
    CPU_ZERO(&own);
    for (int core = 0, nth = 0; core < CPU_SETSIZE; core++) {
        if (CPU_ISSET(core, &all) && nth++ == (int)index)
            CPU_SET(core, &own);
    }
    if (CPU_COUNT(&own) != 1 || sched_setaffinity(0, sizeof(own), &own) != 0) {
        fprintf(stderr, "bench_pipe: it needs two cores\n");
        exit(2);
    }
}

/* 0: in the new process. */
static pid_t start(unsigned core)
{
    const pid_t pid = fork();
    CHECK(pid >= 0);
    if (pid == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        keep_to_core(core);
    }
    return pid;
}

static void await_sides(void)
{
    for (int i = 0; i < 2; i++)
        CHECK(sem_wait(&bench.board->over) == 0);
}

static int compare(const void *a, const void *b)
{
    const double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

static double run_pair(struct engine *engine)
{
    struct board *board = bench.board;
    struct pace pace;
    const double piped = slice(engine, bench.streams, bench.steps, &pace);
    CHECK(sem_post(&board->turn[0]) == 0 && sem_post(&board->turn[1]) == 0);
    await_sides();
    const double sides = board->tokens_s[0] + board->tokens_s[1];
    printf("streams=%u pipe_tok_s=%.1f side_by_side_tok_s=%.1f ratio=%.3f step_us=%.0f head_waits_us=%.0f "
           "tail_waits_us=%.0f\n",
           bench.streams, piped, sides, piped / sides, pace.step_us, pace.waits_us[0], pace.waits_us[1]);
    return piped / sides;
}

static void run_prompt(struct engine *engine, unsigned round)
{
    struct board *board = bench.board;
    const uint32_t count = bench.prompt_tokens;
    uint32_t *ids = mem_new_array(uint32_t, count);
    struct error error = {0};
    for (uint32_t i = 0; i < count; i++)
        ids[i] = 10 + (round + i) % 200;
    const struct engine_request request = {
        .stream = {.ids = ids, .ids_count = count, .prompt_tokens = count, .max_tokens = 1}, .sampling = {.top_p = 1}};
    if (engine_submit(engine, &request, &error) != STATUS_OK)
        die(&error);
    board->begin_ns = clock_mono_ns();
    board->waited_ns[0] = board->waited_ns[1] = 0;
    while (!engine_idle(engine))
        (void)decode(engine, 1);
    const double took_ns = (double)(clock_mono_ns() - board->begin_ns);
    printf("prompt_tok_s=%.1f works=%.3f\n", count * 1e9 / took_ns,
           1 - (double)(board->waited_ns[0] + board->waited_ns[1]) / 2 / took_ns);
    mem_free(ids);
}

static void run_pairs(struct engine *engine, unsigned pairs)
{
    double *ratios = mem_new_array(double, pairs);
    for (unsigned pair = 0; pair < pairs; pair++)
        ratios[pair] = run_pair(engine);
    qsort(ratios, pairs, sizeof(*ratios), compare);
    printf("streams=%u median=%.3f quartiles=%.3f,%.3f pairs=%u\n", bench.streams, ratios[pairs / 2], ratios[pairs / 4],
           ratios[pairs - 1 - pairs / 4], pairs);
    mem_free(ratios);
}

int main(int argc, char **argv)
{
    if (argc < 5 || crypto_init() != STATUS_OK) {
        fprintf(stderr, "Usage: bench_pipe MODEL STREAMS STEPS PAIRS [PORT], or MODEL prompt TOKENS ROUNDS [PORT]\n");
        return 2;
    }
    const unsigned pairs = (unsigned)strtoul(argv[4], NULL, 10);
    bench = (struct bench){.model = argv[1],
                           .streams = (unsigned)strtoul(argv[2], NULL, 10),
                           .steps = (unsigned)strtoul(argv[3], NULL, 10),
                           .port = (uint16_t)strtoul(argc > 5 ? argv[5] : "17310", NULL, 10)};
    const bool is_prompt = strcmp(argv[2], "prompt") == 0;
    bench.prompt_tokens = is_prompt ? bench.steps : 0;
    CHECK(is_prompt || (bench.streams >= 2 && bench.streams <= STREAMS_MAX && pairs > 0));
    CHECK(is_prompt || (bench.steps >= 8 && bench.steps < CONTEXT - PROMPT));
    bench.board = mmap(NULL, sizeof(*bench.board), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(bench.board != MAP_FAILED && sem_init(&bench.board->turn[0], 1, 0) == 0 &&
          sem_init(&bench.board->turn[1], 1, 0) == 0 && sem_init(&bench.board->over, 1, 0) == 0);
    pid_t sides[2], stage;
    for (unsigned i = 0; i < 2; i++) {
        if ((sides[i] = start(i)) == 0)
            run_side(i);
    }
    if ((stage = start(1)) == 0) {
        run_stage();
        return 0;
    }
    keep_to_core(0);
    struct pipe_link *link = open_pipe(0);
    struct engine *engine = open_engine(pipe_link_pipe(link));
    await_sides();
    for (unsigned round = 0; is_prompt && round < pairs; round++)
        run_prompt(engine, round);
    if (!is_prompt)
        run_pairs(engine, pairs);
    engine_close(engine);
    pipe_link_close(link);
    for (int i = 0; i < 2; i++)
        CHECK(kill(sides[i], SIGKILL) == 0 && waitpid(sides[i], NULL, 0) == sides[i]);
    CHECK(waitpid(stage, NULL, 0) == stage);
    return 0;
}
