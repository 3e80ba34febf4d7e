/* replicas: real engines over real links in one program, cut into stages and ranks in any way. Each stage but the head
 * is a thread that follows it; who calls is the engine's thread of every head, turn by turn, and plays what
 * shoal-engine does between engine, pipe and link thread. */
#ifndef SHOAL_TESTS_UNIT_WORKER_REPLICAS_H
#define SHOAL_TESTS_UNIT_WORKER_REPLICAS_H

#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "worker/engine/compute/kvpool.h"
#include "worker/engine/engine.h"
#include "worker/engine/links/pipe_link.h"
#include "worker/engine/links/pulls.h"
#include "worker/engine/ranks.h"

enum { REPLICA_STAGES_MAX = 3 };

struct replica_stage {
    struct replica *replica;
    unsigned index;
    struct pipe_link *pipe; /* NULL: the only stage */
    struct pulls *pulls;
    const struct kvpool *pool;
    pthread_t thread;
};

struct replica {
    /* Before replica_open: */
    const char *name;
    uint8_t token;
    unsigned stages, ranks;
    struct engine_config config;   /* but for ranks, pipe and pool_file */
    int files[REPLICA_STAGES_MAX]; /* memory files that keep the stages' pools; 0: they end with it */
    bool deaf;                     /* its engine answers nobody */
    /* Behind it: */
    struct replica_stage stage[REPLICA_STAGES_MAX];
    struct pipe_link_stage addresses[REPLICA_STAGES_MAX];
    struct engine *engine;
    unsigned pulling;   /* pulls under way */
    uint32_t last_good; /* blocks of the one that ended last */
};

/* Without what it asks for there is nothing to be tried. */
static inline void replica_must(enum status status, const struct error *error)
{
    if (status == STATUS_OK)
        return;
    fprintf(stderr, "%s\n", error->text);
    abort();
}

/* Any replica has something to do. */
static sem_t replica_news;

static inline void replica_on_news(void *context)
{
    (void)context;
    sem_post(&replica_news);
}

static inline void replica_order(void *context, unsigned stage, struct bytes note)
{
    struct pipe *pipe = pipe_link_pipe(((struct replica_stage *)context)->pipe);
    const struct pipe_order order = {PIPE_ORDER_TRAVEL, note};
    pipe->ops->order_put(pipe, stage, &order);
}

static inline void replica_report(void *context, struct bytes note)
{
    pipe_link_report(((struct replica_stage *)context)->pipe, note);
}

static inline void replica_open_stage(struct replica *replica, unsigned index)
{
    struct replica_stage *stage = &replica->stage[index];
    struct error error = {0};
    *stage = (struct replica_stage){.replica = replica, .index = index};
    replica->addresses[index] = (struct pipe_link_stage){.host = "127.0.0.1"};
    const struct pipe_link_config pipe = {.stage = index,
                                          .stages = replica->stages,
                                          .addresses = replica->addresses,
                                          .devices = "lo",
                                          .token = {replica->token, 9},
                                          .epoch = 3,
                                          .incarnation = 100,
                                          .join_us = 20000000,
                                          .silence_us = 10000000,
                                          .reported = replica_on_news};
    const struct pulls_config pulls = {.host = "127.0.0.1",
                                       .token = {replica->token},
                                       .epoch = 3,
                                       .incarnation = 1,
                                       .replica = replica->name,
                                       .stage = index,
                                       .stages = replica->stages,
                                       .notify = replica_on_news,
                                       .order = replica_order,
                                       .report = replica_report,
                                       .context = stage};
    if (replica->stages > 1) {
        replica_must(pipe_link_listen(&pipe, &stage->pipe, &error), &error);
        replica->addresses[index].port = pipe_link_port(stage->pipe);
    }
    replica_must(pulls_open(&pulls, &stage->pulls, &error), &error);
}

static inline void replica_start_pulls(struct replica_stage *stage, const struct kvpool *pool, const uint8_t salt[32])
{
    struct error error;
    struct pulls_memory memory = {.pool = pool, .desc = stage->replica->config.desc};
    memcpy(memory.salt, salt, sizeof(memory.salt));
    CHECK(pulls_start(stage->pulls, &memory, &error) == STATUS_OK);
    stage->pool = pool;
}

static inline void replica_on_ready(void *context, const struct decoder_info *info, const struct kvpool *pool)
{
    uint8_t salt[32];
    engine_cache_salt(info, salt);
    replica_start_pulls(context, pool, salt);
}

static inline bool replica_on_travel(void *context, struct bytes note)
{
    return pulls_obey(((struct replica_stage *)context)->pulls, note);
}

static inline void replica_on_over(void *context)
{
    pulls_stop(((struct replica_stage *)context)->pulls);
}

static inline void *replica_follow(void *argument)
{
    struct replica_stage *stage = argument;
    const struct replica *replica = stage->replica;
    struct error error = {0};
    const struct decoder_config config = {
        .desc = replica->config.desc, .threads = 1, .pool_file = replica->files[stage->index]};
    const struct ranks_follower follower = {.rank_count = replica->ranks,
                                            .pipe = pipe_link_pipe(stage->pipe),
                                            .ready = replica_on_ready,
                                            .travel = replica_on_travel,
                                            .over = replica_on_over,
                                            .context = stage};
    enum status status = pipe_link_join(stage->pipe, replica->addresses, &error);
    if (status == STATUS_OK)
        status = ranks_follow(&config, &follower, &error);
    if (status != STATUS_OK)
        fprintf(stderr, "%s stage %u: %s\n", replica->name, stage->index, error.text);
    pipe_link_close(stage->pipe);
    return NULL;
}

static inline void replica_open(struct replica *replica)
{
    struct error error = {0};
    struct engine_config config = replica->config;
    config.ranks = replica->ranks;
    config.pool_file = replica->files[0];
    static bool is_ready;
    if (!is_ready)
        CHECK(sem_init(&replica_news, 0, 0) == 0);
    is_ready = true;
    replica->pulling = 0;
    for (unsigned i = 0; i < replica->stages; i++)
        replica_open_stage(replica, i);
    for (unsigned i = 1; i < replica->stages; i++)
        CHECK(pthread_create(&replica->stage[i].thread, NULL, replica_follow, &replica->stage[i]) == 0);
    if (replica->stages > 1) {
        replica_must(pipe_link_join(replica->stage[0].pipe, replica->addresses, &error), &error);
        config.pipe = pipe_link_pipe(replica->stage[0].pipe);
    }
    replica_must(engine_open(&config, &replica->engine, &error), &error);
    replica_start_pulls(&replica->stage[0], engine_pool(replica->engine), engine_info(replica->engine)->cache_salt);
}

static inline void replica_close(struct replica *replica)
{
    pulls_close(replica->stage[0].pulls);
    engine_close(replica->engine);
    pipe_link_close(replica->stage[0].pipe);
    for (unsigned i = 1; i < replica->stages; i++) {
        CHECK(pthread_join(replica->stage[i].thread, NULL) == 0);
        pulls_close(replica->stage[i].pulls);
    }
}

/* The first learns who the others are. */
static inline void replica_introduce(struct replica *to, const struct replica *const *others, size_t count)
{
    struct pulls_sibling *siblings = mem_new_array(struct pulls_sibling, count);
    for (size_t s = 0; s < count; s++) {
        siblings[s] =
            (struct pulls_sibling){.epoch = 3, .token = {others[s]->token}, .stages_count = others[s]->stages};
        snprintf(siblings[s].replica, sizeof(siblings[s].replica), "%s", others[s]->name);
        for (unsigned i = 0; i < others[s]->stages; i++) {
            snprintf(siblings[s].stages[i].host, sizeof(siblings[s].stages[i].host), "127.0.0.1");
            siblings[s].stages[i].port = pulls_port(others[s]->stage[i].pulls);
        }
    }
    for (unsigned i = 0; i < to->stages; i++)
        pulls_set_siblings(to->stage[i].pulls, siblings, count);
    mem_free(siblings);
}

static inline void replica_take_result(struct replica *replica, const struct pulls_result *result)
{
    struct pulls *pulls = replica->stage[0].pulls;
    if (result->kind == PULLS_PULLED) {
        engine_pull_end(replica->engine, result->id, result->good);
        replica->last_good = result->good;
        replica->pulling--;
    } else if (result->kind == PULLS_UNPIN) {
        engine_unlend(replica->engine, result->blocks, result->count);
    } else {
        uint32_t *blocks = mem_new_array(uint32_t, result->count);
        const uint32_t count =
            engine_lend(replica->engine, (const uint8_t(*)[16])result->hashes, result->count, blocks);
        pulls_pinned(pulls, result->id, blocks, count);
        mem_free(blocks);
    }
}

static inline void replica_take_pulls(struct replica *replica)
{
    unsigned stage;
    uint8_t *data;
    size_t length;
    struct pulls *pulls = replica->stage[0].pulls;
    while (replica->stages > 1 && pipe_link_take_report(replica->stage[0].pipe, &stage, &data, &length)) {
        CHECK(pulls_hear(pulls, stage, bytes_of(data, length)));
        mem_free(data);
    }
    for (struct pulls_result *result; (result = pulls_receive(pulls)) != NULL;) {
        replica_take_result(replica, result);
        pulls_result_free(result);
    }
}

/* What came from the links, and a step where there is something to compute; its events live until the next turn. */
static inline struct engine_step replica_turn(struct replica *replica)
{
    struct engine_step step = {0};
    struct error error = {0};
    if (!replica->deaf)
        replica_take_pulls(replica);
    if (!engine_idle(replica->engine))
        replica_must(engine_step(replica->engine, clock_mono_us, &step, &error), &error);
    return step;
}

/* Fetches the blocks of a pull that the engine has begun. */
static inline void replica_fetch(struct replica *replica, uint64_t handle, const char *from,
                                 const struct batch_pull *pull)
{
    pulls_begin(replica->stage[0].pulls, handle, from, pull->hashes, pull->first, pull->count, pull->blocks);
    replica->pulling++;
}

/* Until something came, for a millisecond at most. */
static inline void replica_wait(void)
{
    struct timespec until;
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_nsec += 1000000;
    until.tv_sec += until.tv_nsec / 1000000000;
    until.tv_nsec %= 1000000000;
    (void)sem_timedwait(&replica_news, &until);
}

static inline bool replica_holds_nothing(const struct replica *replica)
{
    struct engine_load load;
    engine_load(replica->engine, &load);
    return load.batch.blocks_used == 0 && engine_idle(replica->engine);
}

#endif
