/* worker/shell/own.c: the engine's thread: open, warm up, then commands and steps until it is told to stop.
 */
#include "worker/shell/own.h"

#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/array.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/engine/compute/weights.h"
#include "worker/engine/ranks.h"
#include "worker/engine/threads/pool.h"
#include "worker/engine/threads/timeline.h"
#include "worker/shell/own_adapters.h"

enum { COMMANDS_MAX = 4096, REPORTS_MAX = 64, AHEAD_MAX = 8 };

static const uint64_t AHEAD = 1ull << 63; /* in the handle of a pull that no stream waits for */

static void push(struct own_runner *runner, struct report *report)
{
    pthread_mutex_lock(&runner->mutex);
    while (ring_push(&runner->reports, report) != STATUS_OK)
        pthread_cond_wait(&runner->changed, &runner->mutex);
    pthread_mutex_unlock(&runner->mutex);
    loop_wake_send(runner->wake);
}

static void push_failure(struct own_runner *runner, const struct error *error)
{
    struct report *report = report_new(REPORT_FAILED);
    report->error = *error;
    push(runner, report);
}

/* ── blocks that travel ──────────────────────────────────────────────────────────────────────────────────────── */

static bool on_evicted(void *context, const uint8_t hash[16], uint32_t block)
{
    struct own_runner *runner = context;
    return runner->tier != NULL && tier_put(runner->tier, hash, block);
}

/* False: nothing of the stream's first `there` blocks is missing, or computing it is faster. */
static bool fetch_from(struct own_runner *runner, uint64_t handle, const char *source, const struct pull_link *link,
                       uint32_t there)
{
    struct engine *engine = runner->replica.engine;
    struct batch_pull pull;
    there = batch_pull_reach(&engine_info(engine)->kinds, there, link->blocks_max);
    const uint32_t missing = engine_pull_missing(engine, handle, there);
    const bool is_worth = missing > 0 && engine_pull_is_worth(engine, handle, link, there, missing);
    LOG_D("engine", "holder", "replica=%s blocks=%u missing=%u latency_ms=%.1f mb_per_s=%.0f fetched=%s", source, there,
          missing, link->latency_s * 1e3, link->bytes_per_s / 1e6,
          is_worth       ? "yes"
          : missing == 0 ? "nothing_missing"
                         : "slower_than_computing");
    if (!is_worth)
        return false;
    engine_pull_begin(engine, handle, missing, &pull);
    pulls_begin(runner->pulls, handle, source, pull.hashes, pull.first, pull.count, pull.blocks);
    runner->fetching++;
    return true;
}

static double pulled_token_s(const struct kvpool *pool, const struct pull_link *link)
{
    return (double)pool->block_bytes / KV_BLOCK_TOKENS / link->bytes_per_s;
}

/* The stream's prefix comes from the tier below when that has more of it than any sibling, else from the first holder
 * that has more than we do; if that is the faster way. */
static void fetch_prefix(struct own_runner *runner, const struct command *command)
{
    struct pulls *pulls = runner->pulls;
    struct pull_link link;
    uint32_t elsewhere = 0;
    if (pulls == NULL)
        return;
    for (uint32_t i = 0; i < command->holders_count; i++)
        elsewhere = MAX_OF(elsewhere, command->holders[i].blocks);
    const uint32_t here = tier_reach(runner->tier, runner->replica.engine, command->handle);
    if (here > elsewhere) {
        link = tier_link(runner->tier);
        if (fetch_from(runner, command->handle, PULLS_TIER, &link, here))
            return;
    }
    for (uint32_t i = 0; i < command->holders_count; i++) {
        const struct command_holder *holder = &command->holders[i];
        if (!pulls_knows(pulls, holder->replica, &link))
            continue;
        runner->pull_token_s = pulled_token_s(engine_pool(runner->replica.engine), &link);
        if (fetch_from(runner, command->handle, holder->replica, &link, holder->blocks))
            return;
    }
}

/* Another pull brings a part of the stream's prefix: the rest is looked for when that is here. */
static bool is_early(const struct own_runner *runner, const struct command *command)
{
    return command->holders_count > 0 && runner->fetching > 0 &&
           engine_awaits_another(runner->replica.engine, command->handle);
}

static void take_up(struct own_runner *runner)
{
    LIST_FOR_EACH (node, &runner->put_aside) {
        struct command *command = LIST_ENTRY(node, struct command, node);
        if (is_early(runner, command))
            continue;
        list_remove(node);
        fetch_prefix(runner, command);
        command_free(command);
    }
}

/* A chain for streams that are to come. What can't be done now is asked for again. */
static void fetch_ahead(struct own_runner *runner, const struct command *command)
{
    const struct command_holder *holder = &command->holders[0];
    const uint64_t handle = AHEAD | (runner->ahead_last + 1);
    struct pull_link link;
    struct batch_pull pull;
    if (runner->pulls == NULL || runner->ahead == AHEAD_MAX || !pulls_knows(runner->pulls, holder->replica, &link))
        return;
    const uint32_t there =
        batch_pull_reach(&engine_info(runner->replica.engine)->kinds, holder->blocks, link.blocks_max);
    if (!engine_pull_ahead(runner->replica.engine, handle, (const uint8_t(*)[16])command->hashes, there, &pull))
        return;
    pulls_begin(runner->pulls, handle, holder->replica, pull.hashes, pull.first, pull.count, pull.blocks);
    runner->ahead_last++;
    runner->ahead++;
    runner->fetching++;
}

static void pin(struct own_runner *runner, const struct pulls_result *asked)
{
    uint32_t *blocks = mem_new_array(uint32_t, asked->count);
    uint32_t count = engine_lend(runner->replica.engine, (const uint8_t(*)[16])asked->hashes, asked->count, blocks);
    pulls_pinned(runner->pulls, asked->id, blocks, count);
    mem_free(blocks);
}

static void push_leaving(struct own_runner *runner, unsigned stage)
{
    struct report *report = report_new(REPORT_LEAVING);
    report->stage = stage;
    push(runner, report);
}

/* What the other stages say to us: mostly their link threads to ours. */
static void hear_stages(struct own_runner *runner)
{
    unsigned stage;
    uint8_t *data;
    size_t length;
    while (chain_hear(&runner->chain, &stage, &data, &length)) {
        if (length == 0)
            push_leaving(runner, stage);
        else if (!own_adapters_hear(runner, bytes_of(data, length)) &&
                 !pulls_hear(runner->pulls, stage, bytes_of(data, length)))
            chain_give_up(&runner->chain, "a stage sent an invalid report");
        mem_free(data);
    }
}

/* False: nothing has changed. */
static bool take_pulls(struct own_runner *runner)
{
    struct engine *engine = runner->replica.engine;
    bool changed = false;
    pthread_mutex_lock(&runner->mutex);
    runner->pulls_ready = false;
    pthread_mutex_unlock(&runner->mutex);
    hear_stages(runner);
    for (struct pulls_result *result; runner->pulls != NULL && (result = pulls_receive(runner->pulls)) != NULL;) {
        switch (result->kind) {
        case PULLS_PULLED:
            engine_pull_end(engine, result->id, result->good);
            runner->fetching--;
            runner->ahead -= (result->id & AHEAD) != 0;
            break;
        case PULLS_PIN:
            pin(runner, result);
            break;
        case PULLS_UNPIN:
            engine_unlend(engine, result->blocks, result->count);
            if (result->is_damaged)
                engine_revoke_blocks(engine);
            break;
        }
        pulls_result_free(result);
        changed = true;
    }
    if (changed)
        take_up(runner);
    return changed;
}

static void on_pulls(void *context)
{
    struct own_runner *runner = context;
    pthread_mutex_lock(&runner->mutex);
    runner->pulls_ready = true;
    pthread_cond_signal(&runner->changed);
    pthread_mutex_unlock(&runner->mutex);
}

static void on_tier(void *context)
{
    pulls_hear_tier(((struct own_runner *)context)->pulls);
}

/* Without a file, the tier is the host's memory, which is of use only below a device's pool. */
static bool wants_tier(const struct shell_options *options)
{
    return options->tier_mib > 0 && (options->tier_file != NULL || options->job != NULL || options->device != NULL);
}

/* All stages' tiers have room for as many blocks: what one lacks is of no use to the others. */
static uint64_t tier_bytes(const struct own_runner *runner, const struct kvpool *pool, const struct model_desc *desc)
{
    const unsigned stages = MAX_OF(runner->chain.config.stages, 1u);
    size_t layers = 0;
    for (unsigned stage = 0; stage < stages; stage++)
        layers = MAX_OF(layers, weights_layers(desc, stages, stage).count);
    return ((uint64_t)runner->options->tier_mib << 20) / (pool->block_bytes / pool->layers * layers) *
           pool->block_bytes;
}

/* Without it evicted blocks are gone. */
static void open_tier(struct own_runner *runner, const struct kvpool *pool, const struct model_desc *desc)
{
    struct error error;
    const struct shell_options *options = runner->options;
    if (!wants_tier(options))
        return;
    runner->tier_path = options->tier_file == NULL && options->device == NULL ? file_join(options->job, "tier") : NULL;
    const struct tier_config config = {
        .path = runner->tier_path != NULL ? runner->tier_path : options->tier_file,
        .bytes = tier_bytes(runner, pool, desc),
        .pool = pool,
        .entry_blocks = runner->replica.engine != NULL ? engine_info(runner->replica.engine)->kinds.state_blocks : 0,
        .notify = on_tier,
        .context = runner};
    if (tier_open(&config, &runner->tier, &error) != STATUS_OK)
        LOG_W("engine", "no_tier", "detail=%s", log_quoted(error.text));
    else
        LOG_I("engine", "tier", "mib=%llu", (unsigned long long)options->tier_mib);
}

static void order_stage(void *context, unsigned stage, struct bytes note)
{
    chain_order(&((struct own_runner *)context)->chain, stage, note);
}

static void report_to_head(void *context, struct bytes note)
{
    chain_say(&((struct own_runner *)context)->chain, note);
}

static enum status open_pulls(struct own_runner *runner, uint16_t port, struct error *error)
{
    const struct chain_config *link = &runner->chain.config;
    struct pulls *pulls;
    struct pulls_config config = {.host = link->host,
                                  .port = port,
                                  .devices = link->devices,
                                  .plain = link->plain,
                                  .fabric_devices = link->fabric_devices,
                                  .epoch = link->crew.epoch,
                                  .incarnation = link->incarnation,
                                  .replica = link->crew.replica,
                                  .stage = runner->chain.config.stage,
                                  .stages = runner->chain.config.stages,
                                  .notify = on_pulls,
                                  .order = order_stage,
                                  .report = report_to_head,
                                  .context = runner};
    memcpy(config.token, link->token, sizeof(config.token));
    enum status status = pulls_open(&config, &pulls, error);
    if (status == STATUS_OK)
        runner->pulls = pulls;
    return status;
}

/* Without it the engine serves all the same: prefixes are computed. Of several stages each listens already. */
static uint16_t start_pulls(struct own_runner *runner, const struct kvpool *pool, const struct model_desc *desc,
                            const uint8_t salt[32])
{
    struct error error;
    struct pulls_memory memory = {.pool = pool, .desc = desc};
    enum status status = STATUS_OK;
    const bool has_link = runner->chain.config.host != NULL && runner->chain.config.has_token;
    if (!has_link && wants_tier(runner->options))
        LOG_W("engine", "no_tier", "detail=\"it needs --link-host, and a session token in the job's folder\"");
    if (!has_link || pool == NULL)
        return 0;
    if (runner->pulls == NULL)
        status = open_pulls(runner, runner->chain.config.port, &error);
    memcpy(memory.salt, salt, sizeof(memory.salt));
    if (status == STATUS_OK) {
        open_tier(runner, pool, desc);
        memory.tier = runner->tier;
        status = pulls_start(runner->pulls, &memory, &error);
    }
    if (status != STATUS_OK) {
        LOG_W("engine", "no_link", "detail=%s", log_quoted(error.text));
        runner->link_failure = error;
        return 0;
    }
    /* Routers must expect something of pulls, or never choose who would have to begin with one. */
    const struct pull_link unknown = pull_link_unknown();
    runner->pull_token_s = pulled_token_s(pool, &unknown);
    return pulls_port(runner->pulls);
}

/* Takes the command. */
static void submit(struct own_runner *runner, struct command *command)
{
    struct error error = {0};
    if (own_adapters_ask(runner, &command->request, &error) == STATUS_OK &&
        engine_submit(runner->replica.engine, &command->request, &error) == STATUS_OK) {
        command->request.binding = NULL; /* the engine's now */
        if (is_early(runner, command)) {
            list_push_back(&runner->put_aside, &command->node);
            return;
        }
        fetch_prefix(runner, command);
    } else {
        struct report *report = report_new(REPORT_REFUSED);
        report->handle = command->handle;
        report->error = error;
        push(runner, report);
    }
    command_free(command);
}

static void add_hash(void *context, const uint8_t hash[16])
{
    struct report *report = context;
    ARRAY_RESERVE(report->hashes, report->hashes_capacity, report->hashes_count + 1);
    memcpy(report->hashes[report->hashes_count++], hash, 16);
}

static void snapshot(struct own_runner *runner, uint64_t channel)
{
    struct report *report = report_new(REPORT_SNAPSHOT);
    report->handle = channel;
    report->hashes = mem_alloc(0);
    engine_kv_snapshot(runner->replica.engine, report, add_hash);
    push(runner, report);
}

static void perform(struct own_runner *runner, struct command *command)
{
    switch (command->kind) {
    case COMMAND_SUBMIT:
        runner->handle_last = MAX_OF(runner->handle_last, command->handle);
        submit(runner, command);
        return;
    case COMMAND_CANCEL:
        engine_cancel(runner->replica.engine, command->handle);
        if (runner->fetching > 0)
            pulls_cancel(runner->pulls, command->handle);
        break;
    case COMMAND_FETCH:
        fetch_ahead(runner, command);
        break;
    case COMMAND_SNAPSHOT:
        snapshot(runner, command->handle);
        break;
    case COMMAND_SLEEP:
    case COMMAND_WAKE:
    case COMMAND_STOP: /* the loop has cancelled every stream before */
        runner->stopping = true;
        break;
    }
    command_free(command);
}

static void wait_for_work(struct own_runner *runner, bool takes_commands)
{
    timeline_mark(0, TIMELINE_SLEEP, 0, 0);
    pthread_mutex_lock(&runner->mutex);
    const struct timespec due = {.tv_sec =
                                     (time_t)MIN_OF(takes_commands ? runner->due_s : UINT64_MAX, (uint64_t)INT32_MAX)};
    bool is_due = false;
    while ((!takes_commands || ring_count(&runner->commands) == 0) && !runner->pulls_ready && !runner->chain_lost &&
           !is_due)
        is_due = pthread_cond_clockwait(&runner->changed, &runner->mutex, CLOCK_MONOTONIC, &due) != 0;
    runner->has_news |= is_due;
    pthread_mutex_unlock(&runner->mutex);
    timeline_mark(0, GROUP_IDLE, 0, 0);
}

void own_await_notes(struct own_runner *runner)
{
    wait_for_work(runner, false);
    runner->has_news |= take_pulls(runner);
}

static enum status step(struct own_runner *runner, struct error *error)
{
    struct engine_step out;
    if (runner->tier != NULL)
        tier_step(runner->tier);
    const uint64_t begin_us = clock_mono_us();
    enum status status = engine_step(runner->replica.engine, clock_mono_us, &out, error);
    if (status != STATUS_OK)
        return status;
    const uint64_t busy_us = out.tokens > 0 ? clock_mono_us() - begin_us : 0;
    if (runner->pulls != NULL && out.tokens > 0)
        pulls_note_step(runner->pulls, busy_us);
    struct report *report = report_new(REPORT_STEP);
    report->busy_us = busy_us;
    report->computed_tokens = out.tokens;
    engine_load(runner->replica.engine, &report->load);
    report->tier = tier_use(runner->tier);
    runner->due_s = report->load.batch.tick_due_s;
    report->handle_last = runner->handle_last;
    report->pull_token_s = runner->pull_token_s;
    report->events = mem_dup(out.events, out.events_count * sizeof(*out.events));
    report->events_count = out.events_count;
    report->begun_us = mem_new_array(uint64_t, out.events_count);
    for (size_t i = 0; i < out.events_count; i++)
        report->begun_us[i] = out.begun_us[out.events[i].stream];
    report->scores = mem_dup(out.scores, out.scores_count * sizeof(*out.scores));
    report->scores_count = out.scores_count;
    for (size_t i = 0; i < out.vectors_count; i++)
        report_add_vector(report, out.vectors[i].handle, out.vectors[i].values,
                          engine_info(runner->replica.engine)->vector_length);
    report->kv_events = mem_dup(out.kv_events, out.kv_events_count * sizeof(*out.kv_events));
    report->kv_events_count = out.kv_events_count;
    bool nothing = out.tokens == 0 && out.events_count == 0;
    push(runner, report);
    if (nothing && !engine_idle(runner->replica.engine)) /* all there is waits for blocks that travel */
        wait_for_work(runner, true);
    return STATUS_OK;
}

/* ── ranks and stages ────────────────────────────────────────────────────────────────────────────────────────── */

/* A rank or a stage that is lost while nothing is computed ends the replica, too. */
static bool lost(struct own_runner *runner)
{
    struct error error = {0};
    pthread_mutex_lock(&runner->mutex);
    const bool is_lost = runner->chain_lost;
    pthread_mutex_unlock(&runner->mutex);
    if (!is_lost || chain_failure(&runner->chain, &error) == STATUS_OK)
        return false;
    push_failure(runner, &error);
    return true;
}

static void on_chain_lost(void *context)
{
    struct own_runner *runner = context;
    pthread_mutex_lock(&runner->mutex);
    runner->chain_lost = true;
    pthread_cond_signal(&runner->changed);
    pthread_mutex_unlock(&runner->mutex);
}

static enum status on_listening(void *context, uint16_t port, struct error *error)
{
    struct own_runner *runner = context;
    enum status status = open_pulls(runner, (uint16_t)(port + CHAIN_BLOCKS_PORT), error);
    if (status != STATUS_OK)
        return status;
    struct report *report = report_new(REPORT_LISTENING);
    report->link_port = port;
    push(runner, report);
    return STATUS_OK;
}

static void on_stage_ready(void *context, const struct decoder_info *info, const struct kvpool *pool)
{
    struct own_runner *runner = context;
    uint8_t salt[32];
    engine_cache_salt(info, salt);
    if (start_pulls(runner, pool, runner->replica.desc, salt) == 0) /* the head would wait for what it is to fetch */
        chain_give_up(&runner->chain, "it has no link for blocks");
    struct report *report = report_new(REPORT_READY);
    report->info.class_id = info->class_id;
    report->info.weights = info->weights;
    report->info.warning = info->warning;
    snprintf(report->info.cpu_path, sizeof(report->info.cpu_path), "%s", info->cpu_path);
    push(runner, report);
}

static bool on_travel(void *context, struct bytes note)
{
    return own_adapters_answer(context, note) || pulls_obey(((struct own_runner *)context)->pulls, note);
}

/* Nobody may write to the pool any more. */
static void on_stage_over(void *context)
{
    struct own_runner *runner = context;
    pulls_stop(runner->pulls);
    tier_close(runner->tier);
    runner->tier = NULL;
}

/* Another stage than the head: no engine, only its decoder. Returns when the head has ended the chain. */
static enum status follow_head(struct own_runner *runner, struct error *error)
{
    const struct model_options how = {0};
    enum status status = model_open(runner->options->model, &how, &runner->replica.desc, error);
    if (status != STATUS_OK)
        return status;
    struct crew_link *crew = runner->chain.crew;
    const struct decoder_config config = {.desc = runner->replica.desc,
                                          .cpu_path = runner->config.cpu_path,
                                          .device = runner->config.device,
                                          .threads = runner->config.threads,
                                          .attention = runner->config.attention,
                                          .pool_file = runner->config.pool_file,
                                          .progress = &runner->chain.progress};
    const struct ranks_follower follower = {.rank_count = runner->chain.config.crew.ranks,
                                            .crew = crew != NULL ? crew_link_crew(crew) : NULL,
                                            .pipe = pipe_link_pipe(runner->chain.pipe),
                                            .ready = on_stage_ready,
                                            .travel = on_travel,
                                            .adapters = runner->options->adapters,
                                            .evicted = on_evicted,
                                            .over = on_stage_over,
                                            .context = runner};
    return ranks_follow(&config, &follower, error); /* compute_join closes the model */
}

static enum status open_replica(struct own_runner *runner, struct error *error)
{
    runner->config.crew = runner->chain.crew != NULL ? crew_link_crew(runner->chain.crew) : NULL;
    runner->config.pipe = runner->chain.pipe != NULL ? pipe_link_pipe(runner->chain.pipe) : NULL;
    enum status status =
        replica_load(runner->options->model, runner->options->draft, &runner->config, &runner->replica, error);
    return status == STATUS_OK ? replica_warm_up(&runner->replica, clock_mono_us, error) : status;
}

static void serve(struct own_runner *runner)
{
    struct error error = {0};
    for (;;) {
        for (struct command *command; (command = ring_pop(&runner->commands)) != NULL;)
            perform(runner, command);
        const bool changed = take_pulls(runner) || runner->has_news; /* which a step tells of, even an empty one */
        runner->has_news = false;
        if (lost(runner))
            return;
        if (changed || !engine_idle(runner->replica.engine)) {
            if (step(runner, &error) != STATUS_OK) {
                /* This thread may see a lost rank before its watcher does. The pipe's wording adds the stage. */
                chain_give_up(&runner->chain, error.text);
                (void)chain_failure(&runner->chain, &error);
                push_failure(runner, &error);
                return;
            }
        } else if (runner->stopping) {
            push(runner, report_new(REPORT_ENDED));
            return;
        } else {
            wait_for_work(runner, true);
        }
    }
}

static void engine_thread(void *argument)
{
    struct own_runner *runner = argument;
    struct error error = {0};
    if (runner->options->nice > 0 && setpriority(PRIO_PROCESS, (id_t)gettid(), (int)runner->options->nice) != 0)
        LOG_W("engine", "nice_refused", "nice=%d", (int)runner->options->nice); /* the pool's threads inherit it */
    enum status status = chain_open(&runner->chain, &error);
    const bool follows = runner->chain.config.stage > 0;
    if (status == STATUS_OK)
        status = follows ? follow_head(runner, &error) : open_replica(runner, &error);
    if (status == STATUS_CANCELLED || (status == STATUS_OK && follows)) {
        push(runner, report_new(REPORT_ENDED));
        return;
    }
    if (status != STATUS_OK) {
        chain_give_up(&runner->chain, error.text);
        if (status == STATUS_CLOSED) /* a lost rank or stage, as in serve() */
            (void)chain_failure(&runner->chain, &error);
        push_failure(runner, &error);
        return;
    }
    struct report *report = report_new(REPORT_READY);
    report->info = *engine_info(runner->replica.engine);
    report->slots = report->info.slots;
    report->desc = runner->replica.desc;
    report->grammars = engine_grammars(runner->replica.engine);
    report->link_port =
        start_pulls(runner, engine_pool(runner->replica.engine), runner->replica.desc, report->info.cache_salt);
    report->pull_token_s = runner->pull_token_s;
    engine_load(runner->replica.engine, &report->load);
    report->tier = tier_use(runner->tier);
    push(runner, report);
    serve(runner);
}

static void signal_change(struct own_runner *runner)
{
    pthread_mutex_lock(&runner->mutex);
    pthread_cond_signal(&runner->changed);
    pthread_mutex_unlock(&runner->mutex);
}

static enum status send_command(void *state, struct command *command)
{
    struct own_runner *runner = state;
    enum status status = ring_push(&runner->commands, command);
    if (status == STATUS_OK)
        signal_change(runner);
    return status;
}

static struct report *receive_report(void *state)
{
    struct own_runner *runner = state;
    struct report *report = ring_pop(&runner->reports);
    if (report != NULL)
        signal_change(runner);
    return report;
}

static void join(void *state)
{
    struct own_runner *runner = state;
    pool_thread_join(runner->thread);
    pulls_stop(runner->pulls); /* writes to the pool until then */
    tier_close(runner->tier);  /* likewise, and says so to the other */
    pulls_close(runner->pulls);
    mem_free(runner->tier_path);
    for (struct command *command; (command = ring_pop(&runner->commands)) != NULL;)
        command_free(command);
    LIST_FOR_EACH (node, &runner->put_aside)
        command_free(LIST_ENTRY(node, struct command, node));
    for (struct report *report; (report = ring_pop(&runner->reports)) != NULL;)
        report_free(report);
    replica_close(&runner->replica);
    chain_close(&runner->chain);
    ring_free(&runner->commands);
    ring_free(&runner->reports);
    pthread_cond_destroy(&runner->changed);
    pthread_mutex_destroy(&runner->mutex);
}

struct runner own_start(struct own_runner *runner, const struct shell_options *options,
                        const struct engine_config *config, const struct chain_config *chain, struct loop_wake *wake)
{
    static const struct runner_ops ops = {.send = send_command, .receive = receive_report, .join = join};
    *runner = (struct own_runner){.options = options, .config = *config, .wake = wake, .due_s = UINT64_MAX};
    struct chain_config place = *chain;
    place.listening = on_listening;
    place.lost = on_chain_lost;
    place.reported = on_pulls;
    place.context = runner;
    chain_init(&runner->chain, &place);
    runner->config.progress = &runner->chain.progress;
    runner->config.fails_over = true;
    runner->config.evicted = on_evicted;
    runner->config.evicted_context = runner;
    list_init(&runner->put_aside);
    ring_init(&runner->commands, COMMANDS_MAX);
    ring_init(&runner->reports, REPORTS_MAX);
    CHECK(pthread_mutex_init(&runner->mutex, NULL) == 0 && pthread_cond_init(&runner->changed, NULL) == 0);
    CHECK(pool_thread_start(engine_thread, runner, &runner->thread, NULL) == STATUS_OK);
    return (struct runner){&ops, runner};
}
