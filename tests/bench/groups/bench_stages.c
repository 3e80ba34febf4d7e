/* bench_stages: a wide model's long prompt in the real pipe, between stages that sleep instead of computing, as beside a GPU.
 *
 *   bench_stages STAGES MIB STEP_MS STEPS DELAY_MS [FABRIC_DEVICES]
 *
 * MIB is the size of a step's activations. They and the results count as arrived DELAY_MS after they were sent, at the earliest.
 * Prints the share of the time that a stage works, apart from the steps in which the pipeline fills. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "worker/engine/links/pipe_link.h"
#include "worker/engine/threads/pool.h"

#define MUST(call) CHECK((call) == STATUS_OK)

static struct pipe_link_stage addresses[PIPE_LINK_STAGES_MAX];
static uint32_t step_us, delay_us;
static size_t floats;

static void sleep_until(uint32_t due_us)
{
    const int32_t left_us = (int32_t)(due_us - (uint32_t)clock_mono_us());
    if (left_us > 0)
        usleep((useconds_t)left_us);
}

/* Returns when its output counts as arrived, and notes that in the activations. */
static uint32_t compute(float *x)
{
    usleep(step_us);
    const uint32_t due_us = (uint32_t)clock_mono_us() + delay_us;
    memcpy(x, &due_us, sizeof(due_us));
    return due_us;
}

static float *new_activations(void)
{
    return memset(mem_alloc_array(floats, sizeof(float)), 1, floats * sizeof(float));
}

static void follow(void *link)
{
    struct pipe *pipe = pipe_link_pipe(link);
    struct pipe_setup setup = {0};
    struct error error;
    const struct plan *plan;
    float *x = new_activations();
    MUST(pipe_link_join(link, addresses, &error));
    MUST(pipe->ops->setup_take(pipe, &setup, &error));
    MUST(pipe->ops->setup_done(pipe, &setup, (struct bytes){0}, &error));
    while (pipe->ops->take(pipe, &plan, &(struct pipe_order){0}, &error) == STATUS_OK) {
        uint32_t due_us;
        MUST(pipe->ops->receive(pipe, x, floats));
        memcpy(&due_us, x, sizeof(due_us));
        sleep_until(due_us);
        due_us = compute(x);
        if (pipe->stage + 1 < pipe->stages)
            MUST(pipe->ops->send(pipe, x, floats));
        else
            MUST(pipe->ops->result_put(pipe, plan->step, &(struct plan_result){.ids = &due_us}, 1, &error));
    }
    pipe_link_close(link);
    mem_free(x);
}

/* Launches plans as engine_step does. Returns the share. */
static double lead(struct pipe *pipe, unsigned steps)
{
    const struct pipe_setup setup = {.blocks = 8, .slots = 1, .tokens_max = 1, .blocks_per_slot_max = 8, .ranks = 1};
    const struct plan_row row = {.count = 1, .ids = &(uint32_t){0}, .sampling.top_p = 1};
    struct plan plan = {.rows = &row, .rows_count = 1, .tokens = 1};
    struct error error;
    float *x = new_activations();
    MUST(pipe->ops->setup(pipe, &setup, &error));
    const uint64_t begin_us = clock_mono_us();
    for (unsigned landed = 0; landed < steps; landed++) {
        uint32_t due_us = 0;
        while (plan.step < MIN_OF(steps, landed + pipe->stages + PIPE_PLANS_AHEAD)) {
            plan.step++;
            MUST(pipe->ops->plan_put(pipe, &plan, &error));
            (void)compute(x);
            MUST(pipe->ops->send(pipe, x, floats));
        }
        MUST(pipe->ops->result_take(pipe, landed + 1, &(struct plan_result){.ids = &due_us}, 1, &error));
        sleep_until(due_us);
    }
    mem_free(x);
    return (double)(steps + pipe->stages - 1) * step_us / (double)(clock_mono_us() - begin_us);
}

int main(int argc, char **argv)
{
    const unsigned stages = argc >= 6 ? (unsigned)strtoul(argv[1], NULL, 10) : 0;
    struct pipe_link *links[PIPE_LINK_STAGES_MAX];
    struct pool_thread *threads[PIPE_LINK_STAGES_MAX];
    struct fabric_path path;
    struct error error;
    if (stages < 2 || stages > PIPE_LINK_STAGES_MAX || crypto_init() != STATUS_OK) {
        fprintf(stderr, "Usage: bench_stages STAGES MIB STEP_MS STEPS DELAY_MS [FABRIC_DEVICES]\n");
        return 2;
    }
    floats = MAX_OF((strtoul(argv[2], NULL, 10) << 20) / sizeof(float), (size_t)1);
    step_us = 1000 * (uint32_t)strtoul(argv[3], NULL, 10);
    delay_us = 1000 * (uint32_t)strtoul(argv[5], NULL, 10);
    fabric_prepare();
    for (unsigned i = 0; i < stages; i++) {
        const struct pipe_link_config config = {.stage = i,
                                                .stages = stages,
                                                .addresses = addresses,
                                                .fabric_devices = argv[6],
                                                .epoch = 1,
                                                .silence_us = 20000000};
        addresses[i].host = "127.0.0.1";
        MUST(pipe_link_listen(&config, &links[i], &error));
        addresses[i].port = pipe_link_port(links[i]);
    }
    for (unsigned i = 1; i < stages; i++)
        MUST(pool_thread_start(follow, links[i], &threads[i], &error));
    MUST(pipe_link_join(links[0], addresses, &error));
    const double share = lead(pipe_link_pipe(links[0]), (unsigned)strtoul(argv[4], NULL, 10));
    (void)pipe_link_path(links[0], &path);
    printf("works=%.3f path=%s\n", share, path.transport[0] != '\0' ? path.transport : "tcp");
    pipe_link_close(links[0]);
    for (unsigned i = 1; i < stages; i++)
        pool_thread_join(threads[i]);
    return 0;
}
