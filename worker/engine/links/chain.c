/* worker/engine/links/chain.c: see chain.h. */
#include "worker/engine/links/chain.h"

#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"

enum { LISTEN_TRIES = 50 };

void chain_init(struct chain *chain, const struct chain_config *config)
{
    *chain = (struct chain){.config = *config};
    CHECK(pthread_mutex_init(&chain->mutex, NULL) == 0 && pthread_cond_init(&chain->changed, NULL) == 0);
}

static void on_pipe_lost(void *context)
{
    struct chain *chain = context;
    chain->config.lost(chain->config.context);
}

/* The other stages learn which rank it was; and the pipe's failure wakes who waits there. */
static void on_crew_lost(void *context)
{
    struct chain *chain = context;
    struct error why;
    if (chain->pipe != NULL) {
        struct crew *crew = crew_link_crew(chain->crew);
        if (crew->ops->failure(crew, &why) != STATUS_OK)
            chain_give_up(chain, why.text);
    }
    chain->config.lost(chain->config.context);
}

static enum status open_crew(struct chain *chain, struct error *error)
{
    struct crew_link *crew;
    struct crew_link_config config = chain->config.crew;
    if (config.ranks <= 1)
        return STATUS_OK;
    config.lost = on_crew_lost;
    config.context = chain;
    enum status status = crew_link_open(&config, &crew, error);
    if (status == STATUS_OK)
        chain->crew = crew;
    return status;
}

static void on_reported(void *context)
{
    struct chain *chain = context;
    chain->config.reported(chain->config.context);
}

/* Until the agent has told where all stages are. */
static enum status await_stages(struct chain *chain, struct error *error)
{
    pthread_mutex_lock(&chain->mutex);
    while (chain->stages_count == 0 && !chain->stopped)
        pthread_cond_wait(&chain->changed, &chain->mutex);
    const bool stopped = chain->stopped;
    const size_t count = chain->stages_count;
    pthread_mutex_unlock(&chain->mutex);
    if (stopped)
        return error_set(error, STATUS_CANCELLED, "stopped before all stages had joined");
    if (count != chain->config.stages)
        return error_set(error, STATUS_CONFLICT, "stage %u has another topology: it is one of %u, but there are %zu",
                         chain->config.stage, chain->config.stages, count);
    return STATUS_OK;
}

/* Where the kernel gives the port, its neighbours may be somebody's: then anew. */
static enum status listen_somewhere(struct chain *chain, const struct pipe_link_config *link, struct pipe_link **pipe,
                                    struct error *error)
{
    enum status status = STATUS_BUSY;
    for (unsigned i = 0; i < LISTEN_TRIES && status == STATUS_BUSY; i++) {
        status = pipe_link_listen(link, pipe, error);
        if (status != STATUS_OK)
            return status;
        status = chain->config.listening(chain->config.context, pipe_link_port(*pipe), error);
        if (status != STATUS_OK)
            pipe_link_close(*pipe);
    }
    return status;
}

static enum status open_pipe(struct chain *chain, struct error *error)
{
    const struct chain_config *config = &chain->config;
    struct pipe_link_stage addresses[PIPE_LINK_STAGES_MAX] = {0};
    struct pipe_link *pipe;
    if (config->stages <= 1)
        return STATUS_OK;
    if (config->host == NULL || !config->has_token)
        return error_set(error, STATUS_INVALID, "a pipeline stage needs --link-host and a session token in its job");
    addresses[config->stage] = (struct pipe_link_stage){config->host, config->port};
    struct pipe_link_config link = {.stage = config->stage,
                                    .stages = config->stages,
                                    .addresses = addresses,
                                    .devices = config->devices,
                                    .plain = config->plain,
                                    .fabric_devices = config->fabric_devices,
                                    .epoch = config->crew.epoch,
                                    .incarnation = config->incarnation,
                                    .lost = on_pipe_lost,
                                    .reported = on_reported,
                                    .context = chain};
    memcpy(link.token, config->token, sizeof(link.token));
    enum status status = crew_hash_build(link.build, error);
    if (status == STATUS_OK)
        status = listen_somewhere(chain, &link, &pipe, error);
    if (status != STATUS_OK)
        return status;
    chain->pipe = pipe;
    status = await_stages(chain, error);
    if (status != STATUS_OK)
        return status;
    for (unsigned i = 0; i < config->stages; i++)
        addresses[i] = (struct pipe_link_stage){chain->stages[i].host, chain->stages[i].port};
    return pipe_link_join(pipe, addresses, error);
}

enum status chain_open(struct chain *chain, struct error *error)
{
    enum status status = open_crew(chain, error);
    return status == STATUS_OK ? open_pipe(chain, error) : status;
}

void chain_tell(struct chain *chain, const struct chain_stage *stages, size_t count)
{
    bool complete = count > 0 && count <= PIPE_LINK_STAGES_MAX;
    for (size_t i = 0; complete && i < count; i++)
        complete = stages[i].port != 0;
    pthread_mutex_lock(&chain->mutex);
    if (complete && chain->stages_count == 0) { /* a chain has one life: what is said later is of the next one */
        memcpy(chain->stages, stages, count * sizeof(*stages));
        chain->stages_count = count;
        pthread_cond_signal(&chain->changed);
    }
    pthread_mutex_unlock(&chain->mutex);
}

void chain_stop(struct chain *chain)
{
    pthread_mutex_lock(&chain->mutex);
    chain->stopped = true;
    pthread_cond_signal(&chain->changed);
    pthread_mutex_unlock(&chain->mutex);
}

void chain_give_up(struct chain *chain, const char *why)
{
    struct pipe_link *pipe = chain->pipe;
    if (pipe != NULL)
        pipe_link_give_up(pipe, why);
}

void chain_order(struct chain *chain, unsigned stage, struct bytes note)
{
    struct pipe *pipe = pipe_link_pipe(chain->pipe);
    const struct pipe_order order = {PIPE_ORDER_TRAVEL, note};
    pipe->ops->order_put(pipe, stage, &order);
}

void chain_say(struct chain *chain, struct bytes note)
{
    struct pipe_link *pipe = chain->pipe;
    if (pipe != NULL)
        pipe_link_report(pipe, note);
}

bool chain_hear(struct chain *chain, unsigned *stage, uint8_t **data, size_t *length)
{
    struct pipe_link *pipe = chain->pipe;
    return pipe != NULL && pipe_link_take_report(pipe, stage, data, length);
}

enum status chain_failure(struct chain *chain, struct error *error)
{
    struct pipe *pipe = chain->pipe != NULL ? pipe_link_pipe(chain->pipe) : NULL;
    struct crew *crew = chain->crew != NULL ? crew_link_crew(chain->crew) : NULL;
    enum status status = pipe != NULL ? pipe->ops->failure(pipe, error) : STATUS_OK;
    return status == STATUS_OK && crew != NULL ? crew->ops->failure(crew, error) : status;
}

bool chain_followed(const struct chain *chain)
{
    struct pipe_link *pipe = chain->pipe;
    return pipe != NULL && pipe_link_followed(pipe);
}

size_t chain_report(struct chain *chain, struct crew_report *out, size_t out_count)
{
    struct crew_link *crew = chain->crew;
    if (crew != NULL)
        return crew_link_report(crew, out, out_count);
    if (chain->config.crew.ranks > 1 || out_count == 0)
        return 0; /* they have not met */
    crew_date(&chain->dates, &chain->progress, clock_mono_us(), &out[0]);
    out[0].pid = getpid();
    return 1;
}

void chain_close(struct chain *chain)
{
    pipe_link_close(chain->pipe);
    crew_link_close(chain->crew);
    pthread_mutex_destroy(&chain->mutex);
    pthread_cond_destroy(&chain->changed);
}
