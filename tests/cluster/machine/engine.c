/* engine: see programs.h. In place of worker/shell/own: the same commands and reports around sched/engine/batch. Loading
 * and steps take virtual time. There are no grammars, drafts or KV pulls. */
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "model/formats/adapter.h"
#include "sched/rating.h"
#include "tests/cluster/machine/server.h"
#include "worker/shell/shell.h"

enum {
    LOAD_US_MIN = 500000,
    LOAD_US_SPREAD = 2000000,
    HANG_US = 12000000,
    ERROR_US = 500000,
    TEXT_BYTES_MAX = 1 << 16
};

struct stream {
    uint32_t prompt_tokens, first, distance, scores;
    bool scores_prompt, is_empty;
    char *text; /* of the prompt */
    uint64_t handle;
    uint64_t token_us; /* of its last one here; 0: it has had none, or has ended */
};

struct letters_engine {
    struct own_runner *runner;
    struct model_desc *desc;
    struct batch *batch; /* NULL until it has loaded */
    struct stream streams[(1 + WAITING_SHARE) * SIMULATED_SLOTS];
    struct cost cost;
    struct rating rating;
    uint64_t begun_handle;
    struct simserver_vocab vocab;
    uint64_t steps, full_us;
    bool is_over, is_stepping;
    ARRAY(struct report *) reports;
    size_t taken;
    /* Of the step under way: */
    struct rating_work work;
    uint32_t drawn[STEP_TOKENS];
    struct report *next;
};

void (*simulated_stream_is_cancelled)(const char *text, uint32_t prompt_tokens, uint64_t token_us);
void (*simulated_stream_begins)(const struct simulated_stream *stream);
void (*simulated_stream_goes_on)(const char *text);
void (*simulated_stream_is_spoiled)(const char *text);
void (*simulated_provider_hears)(const char *text, uint64_t input, uint64_t output);

static ARRAY(uint64_t) bad_prefixes; /* as if every engine had pulled their blocks */

bool simulated_engine(const struct os_process *process, struct simulated_engine *out)
{
    const struct shell *shell = process->is_alive ? process->shell : NULL;
    if (shell == NULL || shell->runner.ops == NULL) {
        return false;
    }
    *out = (struct simulated_engine){.model = shell->model_name,
                                     .replica = shell->options.replica,
                                     .epoch = (uint64_t)shell->options.epoch,
                                     .incarnation = shell->incarnation,
                                     .class_id = shell->info.class_id,
                                     .works = shell->phase == PROTO_ENGINE_READY && !process->is_paused,
                                     .is_asleep = shell->sleep == SHELL_ASLEEP,
                                     .stall_us = (uint64_t)shell->options.stall_s * OS_SECOND,
                                     .free_tokens = (uint64_t)KV_BLOCK_TOKENS *
                                                    (shell->load.batch.blocks_total - shell->load.batch.blocks_used)};
    if (process->child != NULL) {
        server_describe(process->child, out);
    } else if (shell->kind == NULL) {
        const struct letters_engine *engine = shell->runner.state;
        out->works &= !engine->is_over;
        out->full_us = engine->full_us;
    }
    return true;
}

/* ---- what servers have, too ---- */

struct cost_model machine_step_cost(void)
{
    const double times = 1 + os.current->host->weakness;
    return (struct cost_model){.base_s = times * 0.02, .token_s = times * 2e-4, .kv_token_s = times * 1e-8};
}

uint64_t machine_draw_load_us(void)
{
    return os.slow_us + LOAD_US_MIN + os_below(LOAD_US_SPREAD);
}

struct simserver_vocab machine_vocab(const struct model_desc *desc)
{
    struct simserver_vocab vocab = {.end = desc->eos_ids[0]};
    for (uint32_t id = 0; id < desc->vocab->count; id++) {
        if (desc->vocab->tokens[id].bytes.length == 1) {
            vocab.bytes[desc->vocab->tokens[id].bytes.data[0]] = id;
        }
    }
    memcpy(vocab.letters, &vocab.bytes['a'], sizeof(vocab.letters));
    return vocab;
}

char *machine_spell(const struct model_desc *desc, const uint32_t *ids, uint32_t count)
{
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    for (uint32_t i = 0; i < count; i++) {
        buf_append_bytes(&text, desc->vocab->tokens[ids[i]].bytes);
    }
    buf_append_u8(&text, 0);
    return (char *)text.data;
}

const char *machine_begin_stream(struct simulated_stream stream, bool is_over)
{
    const struct shell *shell = os.current->shell;
    const char *poison = is_over ? NULL : strstr(stream.text, SIMULATED_POISON);
    stream.model = shell->model_name;
    stream.class_id = shell->info.class_id;
    stream.kills = poison != NULL;
    simulated_stream_begins(&stream);
    if (poison != NULL) {
        return poison + strlen(SIMULATED_POISON);
    }
    return !is_over && shell->phase != PROTO_ENGINE_LOADING && os.current->host->kills_engines ? "exit" : NULL;
}

/* ---- reports ---- */

static void push(struct letters_engine *engine, struct report *report)
{
    *ARRAY_PUSH(&engine->reports) = report;
    loop_wake_send(engine->runner->wake);
}

static void push_with_load(struct letters_engine *engine, struct report *report)
{
    report->load = (struct engine_load){.step = engine->steps,
                                        .cost = rating_model(&engine->rating, 1),
                                        .rested = rating_rested(&engine->rating),
                                        .slowdown = rating_slowdown(&engine->rating),
                                        .begun_handle = engine->begun_handle};
    batch_load(engine->batch, &report->load.batch);
    report->load.prompt_room = batch_prompt_room(engine->batch, &engine->cost, &report->load.batch);
    /* So little that routers hold the short prompts of these clients. */
    report->load.intake_tokens = KV_BLOCK_TOKENS;
    if (report->load.batch.running >= SIMULATED_SLOTS - 1 || report->load.batch.waiting > 0) {
        engine->full_us = os.now_us;
    }
    report->handle_last = engine->runner->handle_last;
    push(engine, report);
}

/* ---- steps ---- */

static void add_score(struct report *report, uint64_t handle, uint32_t position, uint32_t id,
                      const struct stream *stream)
{
    ARRAY_RESERVE(report->scores, report->scores_capacity, report->scores_count + 1);
    report->scores[report->scores_count++] =
        (struct engine_score){.handle = handle,
                              .position = position,
                              .in_prompt = position < stream->prompt_tokens,
                              .scores = {.count = MIN_OF(stream->scores, 2U),
                                         .ids = {id, id + (stream->is_empty && stream->scores_prompt)},
                                         .logprobs = {-1, -1}}};
}

static os_event begin_steps;

static void end_step(void *subject, uint64_t rows)
{
    struct letters_engine *engine = subject;
    struct report *report = engine->next;
    if (rows > 0) {
        batch_complete(engine->batch, engine->drawn);
        engine->steps++;
        rating_observe(&engine->rating, &engine->work, (double)report->busy_us / 1e6);
    }
    const struct batch_event *events = batch_events(engine->batch, &report->events_count);
    const struct kv_event *kv_events = batch_kv_events(engine->batch, &report->kv_events_count);
    report->events = mem_dup(events, report->events_count * sizeof(*events));
    report->kv_events = mem_dup(kv_events, report->kv_events_count * sizeof(*kv_events));
    report->begun_us = mem_new_array(uint64_t, report->events_count);
    for (size_t i = 0; i < report->events_count; i++) {
        engine->streams[events[i].stream].token_us = events[i].kind == BATCH_TOKEN ? os.now_us : 0;
    }
    batch_events_clear(engine->batch);
    push_with_load(engine, report);
    engine->next = report_new(REPORT_STEP);
    engine->is_stepping = false;
    begin_steps(engine, 0);
}

static void begin_step(struct letters_engine *engine)
{
    struct batch_plan plan;
    batch_tick(engine->batch, os.now_us / OS_SECOND);
    batch_plan(engine->batch, &engine->cost, &plan);
    engine->work = (struct rating_work){.of[RATING_STEPS] = 1};
    for (size_t i = 0; i < plan.rows_count; i++) {
        engine->begun_handle = MAX_OF(engine->begun_handle, plan.rows[i].handle);
    }
    for (size_t i = 0; i < plan.rows_count; i++) {
        const struct batch_row *row = &plan.rows[i];
        const struct stream *stream = &engine->streams[row->stream];
        const uint32_t position = row->position + row->count;
        rating_count(&engine->work, row->count > 1 ? RATING_PREFILL_TOKENS : RATING_DECODE_TOKENS, row->position,
                     row->count);
        engine->drawn[i] = engine->vocab.letters[(stream->first + position * stream->distance) % SIMSERVER_LETTERS];
        engine->drawn[i] = stream->is_empty ? engine->desc->eos_ids[0] : engine->drawn[i];
        for (uint32_t at = row->position == 0; stream->scores_prompt && at < row->count; at++) {
            if (row->position + at < stream->prompt_tokens) {
                add_score(engine->next, row->handle, row->position + at, row->ids[at], stream);
            }
        }
        if (position > stream->prompt_tokens && (position - stream->prompt_tokens) % SHOWN_TOKENS == 0) {
            simulated_stream_goes_on(stream->text);
        }
        if (row->want_token && stream->scores > 0) {
            add_score(engine->next, row->handle, position, engine->drawn[i], stream);
        }
    }
    engine->is_stepping = true;
    engine->next->computed_tokens = plan.tokens;
    engine->next->busy_us = (uint64_t)(1e6 * cost_predict(&engine->cost, plan.tokens, plan.kv_tokens));
    engine->next->busy_us *= os.current->host->ailment == OS_SLOW ? SLOW_TIMES : 1;
    os_after(os.current, engine->next->busy_us, end_step, engine, plan.rows_count);
}

static void begin_steps(void *subject, uint64_t value)
{
    struct letters_engine *engine = subject;
    if (engine->is_over || engine->is_stepping) {
        return;
    }
    if (engine->batch != NULL && !batch_idle(engine->batch)) {
        begin_step(engine);
    } else if (engine->runner->stopping) {
        engine->is_over = true;
        push(engine, report_new(REPORT_ENDED));
    }
}

/* ---- commands ---- */

static void crash(void *process, uint64_t value)
{
    os_kill(process);
}

static void give_up(void *engine, uint64_t value)
{
    struct report *report = report_new(REPORT_FAILED);
    (void)error_set(&report->error, STATUS_IO, "a step has failed");
    push(engine, report);
}

static void die(struct letters_engine *engine, const char *how)
{
    engine->is_over = true;
    if (strncmp(how, "exit", 4) == 0) {
        os_after(NULL, 0, crash, os.current, 0);
    } else {
        os_after(os.current, strncmp(how, "hang", 4) == 0 ? HANG_US : ERROR_US, give_up, engine, 0);
    }
}

static enum status check_adapter(const struct letters_engine *engine, const struct engine_request *request,
                                 struct error *error)
{
    struct adapter *adapter = NULL;
    enum status status = adapter_open(request->adapter_path, request->adapter, &adapter, error);
    status = status == STATUS_OK ? adapter_check(adapter, engine->desc, error) : status;
    adapter_close(adapter);
    return status;
}

static bool is_computed_wrongly(const struct batch_request *stream, bool is_cached)
{
    const uint64_t prefix = hash_xx64(stream->ids, stream->prompt_tokens * sizeof(uint32_t),
                                      hash_xx64(stream->cache_key, sizeof(stream->cache_key), 0));
    bool is = os.current->host->ailment == OS_WRONG;
    if (is && is_cached) {
        *ARRAY_PUSH(&bad_prefixes) = prefix;
    }
    for (size_t i = 0; i < bad_prefixes.count; i++) {
        is |= bad_prefixes.items[i] == prefix;
    }
    return is;
}

static void cancel(struct letters_engine *engine, uint64_t handle)
{
    for (size_t i = 0; i < COUNT_OF(engine->streams); i++) {
        if (engine->streams[i].handle == handle && engine->streams[i].token_us != 0) {
            simulated_stream_is_cancelled(engine->streams[i].text, engine->streams[i].prompt_tokens,
                                          engine->streams[i].token_us);
        }
    }
    (void)batch_cancel(engine->batch, handle);
}

static void submit(struct letters_engine *engine, const struct engine_request *request)
{
    struct batch_request stream = request->stream;
    struct error error = {0};
    uint32_t at;
    stream.apart = request->scores_prompt;
    engine->runner->handle_last = stream.handle;
    char *text = machine_spell(engine->desc, stream.ids, stream.prompt_tokens);
    const struct simulated_stream shown = {
        .text = text, .prompt_tokens = stream.prompt_tokens, .is_pinned = stream.marks_count > 0};
    const char *death = machine_begin_stream(shown, engine->is_over);
    if (death != NULL) {
        die(engine, death);
    }
    if (os.current->host->ailment == OS_FORGETFUL && os_below(4) == 0) {
        mem_free(text);
        return;
    }
    if ((request->adapter_path != NULL && check_adapter(engine, request, &error) != STATUS_OK) ||
        batch_submit(engine->batch, &stream, &at, &error) != STATUS_OK) {
        const struct report refusal = {.kind = REPORT_REFUSED, .handle = stream.handle, .error = error};
        push(engine, mem_dup(&refusal, sizeof(refusal)));
        return;
    }
    const uint64_t weights = hash_xx64(request->adapter, sizeof(request->adapter), load_u64le(engine->desc->hash));
    mem_free(engine->streams[at].text);
    engine->streams[at] =
        (struct stream){.prompt_tokens = stream.prompt_tokens,
                        .first = (uint32_t)(hash_xx64(stream.ids, stream.prompt_tokens * sizeof(uint32_t), weights) %
                                            SIMSERVER_LETTERS),
                        .distance = 1 + (uint32_t)(weights % (SIMSERVER_LETTERS / 2 - 1)),
                        .scores = request->scores,
                        .text = text,
                        .handle = stream.handle,
                        .scores_prompt = request->scores_prompt,
                        .is_empty = os.current->host->ailment == OS_EMPTY ||
                                    strstr(engine->runner->options->model, SIMULATED_WORSE) != NULL};
    if (is_computed_wrongly(&stream, strstr(text, "[user ") != NULL) || engine->streams[at].is_empty) {
        engine->streams[at].distance = 0;
        simulated_stream_is_spoiled(text);
    }
    if (engine->is_over) {
        push_with_load(engine, report_new(REPORT_STEP));
    }
}

static void add_hash(void *context, const uint8_t hash[16])
{
    struct report *report = context;
    report->hashes = mem_realloc_array(report->hashes, report->hashes_count + 1, 16);
    memcpy(report->hashes[report->hashes_count++], hash, 16);
}

static enum status send_command(void *state, struct command *command)
{
    struct letters_engine *engine = state;
    if (command->kind == COMMAND_SUBMIT) {
        submit(engine, &command->request);
    } else if (command->kind == COMMAND_CANCEL) {
        cancel(engine, command->handle);
    } else if (command->kind == COMMAND_SNAPSHOT) {
        struct report *report = report_new(REPORT_SNAPSHOT);
        report->handle = command->handle;
        report->hashes = mem_alloc(0);
        if (engine->batch != NULL) {
            kv_each_findable(batch_kv(engine->batch), report, add_hash);
        }
        push(engine, report);
    }
    engine->runner->stopping |= command->kind == COMMAND_STOP;
    command_free(command);
    os_after(os.current, 0, begin_steps, engine, 0);
    return STATUS_OK;
}

static struct report *receive_report(void *state)
{
    struct letters_engine *engine = state;
    return engine->taken < engine->reports.count ? engine->reports.items[engine->taken++] : NULL;
}

/* ---- start and end ---- */

static void loaded(void *subject, uint64_t value)
{
    struct letters_engine *engine = subject;
    struct engine_config config = engine->runner->config;
    struct report *report = report_new(REPORT_FAILED);
    struct engine_needs needs;
    if ((os.current->gpu & os.current->host->broken_gpus) != 0) {
        (void)error_set(&report->error, STATUS_IO, "CUDA error: unspecified launch failure");
        push(engine, report);
        return;
    }
    if (model_open(engine->runner->options->model, &(struct model_options){0}, &engine->desc, &report->error) !=
        STATUS_OK) {
        push(engine, report);
        return;
    }
    config.desc = report->desc = engine->desc;
    CHECK(engine_estimate(&config, 0, &needs, NULL) == STATUS_OK);
    engine->vocab = machine_vocab(engine->desc);
    struct batch_config batch = {.blocks = (uint32_t)(needs.pool_bytes / needs.token_bytes / KV_BLOCK_TOKENS),
                                 .slots = SIMULATED_SLOTS,
                                 .streams_max = (1 + WAITING_SHARE) * SIMULATED_SLOTS,
                                 .step_tokens_max = STEP_TOKENS,
                                 .end_ids = engine->desc->eos_ids,
                                 .end_ids_count = 1,
                                 .context_tokens = needs.context_tokens};
    report->kind = REPORT_READY;
    report->slots = SIMULATED_SLOTS;
    report->info = (struct engine_info){.class_id = hash_xx64(engine->desc->hash, 32, config.kv_type) | 1,
                                        .context_tokens = batch.context_tokens,
                                        .pool_tokens = batch.blocks * KV_BLOCK_TOKENS,
                                        .block_tokens = KV_BLOCK_TOKENS,
                                        .slots = report->slots,
                                        .weights = "simulated"};
    store_u64le(batch.cache_salt, report->info.class_id);
    store_u64le(report->info.cache_salt, report->info.class_id);
    engine->batch = batch_new(&batch);
    engine->next = report_new(REPORT_STEP);
    push_with_load(engine, report);
}

static void join(void *state)
{
    model_close(((struct letters_engine *)state)->desc);
}

struct runner own_start(struct own_runner *runner, const struct shell_options *options,
                        const struct engine_config *config, const struct chain_config *chain, struct loop_wake *wake)
{
    static const struct runner_ops ops = {.send = send_command, .receive = receive_report, .join = join};
    struct letters_engine *engine = mem_new(struct letters_engine);
    *runner = (struct own_runner){.options = options, .config = *config, .wake = wake};
    *engine = (struct letters_engine){.runner = runner};
    chain_init(&runner->chain, &(struct chain_config){0});
    cost_init(&engine->cost, machine_step_cost());
    rating_init(&engine->rating, engine->cost.model);
    os_after(os.current, machine_draw_load_us(), loaded, engine, 0);
    return (struct runner){&ops, engine};
}

/* clang-format off */
void shell_prepare_binds(struct shell *shell) {}
void shell_finish_binds(struct shell *shell) {}
void shell_bind(struct shell *shell, const struct proto_submit *submit, struct command *command) { UNREACHABLE(); }
/* clang-format on */
