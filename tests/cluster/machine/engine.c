/* engine: see programs.h. In place of worker/shell/own: the same commands and reports around sched/engine/batch. Loading
 * and steps take virtual time. There are no grammars, drafts or KV pulls.
 *
 * Each data-parallel rank has its own batch, KV memory and steps. When that memory is full, the batch preempts the youngest stream of
 * the lowest tier. An engine that poses as another server reports no more of this than a proxy would see. */
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "model/formats/adapter.h"
#include "proto/image.h"
#include "sched/rating.h"
#include "tests/cluster/machine/programs.h"
#include "worker/proxy/shell/foreign.h"
#include "worker/shell/shell.h"

enum { SLOTS = 4, STEP_TOKENS = 256, LOAD_US_MIN = 500000, LOAD_US_SPREAD = 2000000, TEXT_BYTES_MAX = 1 << 16 };

enum { RANKS_MAX = 4 };

enum { HANDLES_KEPT = 256, HANG_US = 12000000, ERROR_US = 500000, SHOWN_TOKENS = 32, SLOW_TIMES = 20 };

static const struct cost_model STEP_COST = {.base_s = 0.02, .token_s = 2e-4, .kv_token_s = 1e-8};

struct stream {
    uint32_t prompt_tokens, first, distance, scores;
    bool scores_prompt, is_empty;
    char *text; /* of the prompt */
    uint64_t handle;
    bool awaits_token; /* its first one here */
    uint64_t token_us; /* of its last one here; 0: it has had none, or has ended */
};

struct rank {
    struct foreign *engine;
    struct batch *batch;
    struct stream streams[(1 + WAITING_SHARE) * SLOTS];
    bool is_stepping;
    /* Of the step under way: */
    struct rating_work work;
    uint32_t drawn[STEP_TOKENS];
    struct report *next;
};

struct foreign {
    struct own_runner *runner;
    struct model_desc *desc;
    struct rank ranks[RANKS_MAX];
    unsigned ranks_count; /* 0 until it has loaded */
    struct cost cost;
    struct rating rating;
    uint64_t begun_handle;
    uint32_t letters[SIMULATED_LETTERS]; /* their ids */
    uint64_t steps, full_us;
    uint64_t with_images[HANDLES_KEPT]; /* by handle */
    ARRAY(uint64_t) forgotten;          /* handles, until they are cancelled */
    bool is_foreign, is_over;
    ARRAY(struct report *) reports;
    size_t taken;
};

void (*simulated_stream_is_cancelled)(const char *text, uint32_t prompt_tokens, uint64_t token_us);
void (*simulated_stream_begins)(const struct simulated_stream *stream);
void (*simulated_stream_goes_on)(const char *text);
void (*simulated_stream_is_spoiled)(const char *text);

static ARRAY(uint64_t) bad_prefixes; /* as if every engine had pulled their blocks */

bool simulated_engine(const struct os_process *process, struct simulated_engine *out)
{
    const struct shell *shell = process->is_alive ? process->shell : NULL;
    const struct foreign *engine = shell != NULL ? shell->runner.state : NULL;
    if (engine != NULL) {
        *out = (struct simulated_engine){
            .model = shell->model_name,
            .replica = shell->options.replica,
            .epoch = (uint64_t)shell->options.epoch,
            .incarnation = shell->incarnation,
            .class_id = shell->info.class_id,
            .works = shell->phase == PROTO_ENGINE_READY && !engine->is_over && !process->is_paused,
            .is_asleep = shell->sleep == SHELL_ASLEEP,
            .full_us = engine->full_us,
            .free_tokens =
                (uint64_t)KV_BLOCK_TOKENS * (shell->load.batch.blocks_total - shell->load.batch.blocks_used)};
    }
    return engine != NULL;
}

static void push(struct foreign *engine, struct report *report)
{
    *ARRAY_PUSH(&engine->reports) = report;
    loop_wake_send(engine->runner->wake);
}

/* A proxy does not know that a preempted stream must be computed again, so only new prompts are queued work. */
static struct batch_load load_of(const struct rank *rank)
{
    struct batch_load load;
    uint64_t new_tokens = 0;
    batch_load(rank->batch, &load);
    for (size_t i = 0; i < COUNT_OF(rank->streams); i++) {
        new_tokens += rank->streams[i].awaits_token ? rank->streams[i].prompt_tokens : 0;
    }
    load.queued_tokens = rank->engine->is_foreign ? MIN_OF(load.queued_tokens, new_tokens) : load.queued_tokens;
    return load;
}

static void add_load(struct batch_load *sum, struct batch_load load)
{
    sum->running += load.running;
    sum->waiting += load.waiting;
    sum->queued_tokens += load.queued_tokens;
    sum->queued_kv_tokens += load.queued_kv_tokens;
    sum->decode_kv_tokens += load.decode_kv_tokens;
    sum->blocks_total += load.blocks_total;
    sum->blocks_used += load.blocks_used;
    sum->blocks_cached += load.blocks_cached;
}

static void push_with_load(struct foreign *engine, struct report *report)
{
    report->load = (struct engine_load){.step = engine->steps,
                                        .cost = rating_model(&engine->rating, 1),
                                        .rested = rating_rested(&engine->rating),
                                        .slowdown = rating_slowdown(&engine->rating),
                                        .has_all_streams = engine->is_foreign && engine->forgotten.count == 0,
                                        .begun_handle = engine->begun_handle};
    report->load.batch = load_of(engine->ranks);
    report->load.prompt_room = batch_prompt_room(engine->ranks->batch, &engine->cost, &report->load.batch);
    for (unsigned i = 1; i < engine->ranks_count; i++) {
        add_load(&report->load.batch, load_of(&engine->ranks[i]));
    }
    /* So little that routers hold the short prompts of these clients, once each rank has one. */
    report->load.intake_tokens = KV_BLOCK_TOKENS + (engine->ranks_count - 1) * STEP_TOKENS;
    if (report->load.batch.running >= engine->ranks_count * SLOTS - 1 || report->load.batch.waiting > 0) {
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

static bool is_idle(struct foreign *engine)
{
    bool is = true;
    for (struct rank *rank = engine->ranks; rank < engine->ranks + engine->ranks_count; rank++) {
        is &= !rank->is_stepping && batch_idle(rank->batch);
    }
    return is;
}

static bool passes(void)
{
    return ((struct shell *)os.current->shell)->options.pass != NULL;
}

/* As the proxy tells a passed chat's tokens. The router's guess of the input errs both ways. */
static void add_pieces(const struct rank *rank, struct report *report)
{
    report->pieces = mem_new_array(struct report_piece, report->events_count);
    for (size_t i = 0; i < report->events_count; i++) {
        struct batch_event *event = &report->events[i];
        const struct stream *stream = &rank->streams[event->stream];
        if (event->kind == BATCH_TOKEN) {
            struct report_piece *piece = &report->pieces[i];
            *piece = (struct report_piece){.tokens = 1,
                                           .input_tokens = stream->prompt_tokens + (stream->first % 2 ? 9 : 0) -
                                                           (stream->prompt_tokens > 1)};
            buf_init(&piece->json, TEXT_BYTES_MAX);
            buf_printf(&piece->json, "[{\"delta\":{\"content\":\"%.*s\"}}]", !stream->is_empty,
                       stream->is_empty ? "" : (const char *)rank->engine->desc->vocab->tokens[event->id].bytes.data);
            event->position++;
        }
    }
}

static os_event begin_steps;

static void end_step(void *subject, uint64_t rows)
{
    struct rank *rank = subject;
    struct foreign *engine = rank->engine;
    struct report *report = rank->next;
    if (rows > 0) {
        batch_complete(rank->batch, rank->drawn);
        engine->steps++;
        rating_observe(&engine->rating, &rank->work, (double)report->busy_us / 1e6);
    }
    const struct batch_event *events = batch_events(rank->batch, &report->events_count);
    const struct kv_event *kv_events = batch_kv_events(rank->batch, &report->kv_events_count);
    report->kv_events_count =
        engine->ranks_count > 1 ? 0 : report->kv_events_count; /* no router could choose the rank */
    report->events = mem_dup(events, report->events_count * sizeof(*events));
    report->kv_events = mem_dup(kv_events, report->kv_events_count * sizeof(*kv_events));
    report->begun_us = mem_new_array(uint64_t, report->events_count);
    report->image_tokens = mem_new_array(uint32_t, report->events_count);
    for (size_t i = 0; i < report->events_count; i++) {
        if (engine->is_foreign &&
            events[i].kind == BATCH_TOKEN) { /* the guess errs both ways, and the end corrects it */
            report->events[i].is_cached_guess = true;
            report->events[i].cached_tokens = events[i].cached_tokens / 2 + 1;
        }
        rank->streams[events[i].stream].awaits_token = false;
        rank->streams[events[i].stream].token_us = events[i].kind == BATCH_TOKEN ? os.now_us : 0;
        report->image_tokens[i] =
            engine->with_images[events[i].handle % HANDLES_KEPT] == events[i].handle ? SIMULATED_IMAGE_TOKENS : 0;
    }
    if (passes()) {
        add_pieces(rank, report);
    }
    batch_events_clear(rank->batch);
    push_with_load(engine, report);
    rank->next = report_new(REPORT_STEP);
    rank->is_stepping = false;
    begin_steps(engine, 0);
}

static void begin_step(struct rank *rank)
{
    struct foreign *engine = rank->engine;
    struct batch_plan plan;
    batch_tick(rank->batch, os.now_us / OS_SECOND);
    batch_plan(rank->batch, &engine->cost, &plan);
    rank->work = (struct rating_work){.of[RATING_STEPS] = 1};
    for (size_t i = 0; i < plan.rows_count; i++) {
        engine->begun_handle = MAX_OF(engine->begun_handle, plan.rows[i].handle);
    }
    for (size_t i = 0; i < plan.rows_count; i++) {
        const struct batch_row *row = &plan.rows[i];
        const struct stream *stream = &rank->streams[row->stream];
        const uint32_t position = row->position + row->count;
        rating_count(&rank->work, row->count > 1 ? RATING_PREFILL_TOKENS : RATING_DECODE_TOKENS, row->position,
                     row->count);
        rank->drawn[i] = engine->letters[(stream->first + position * stream->distance) % SIMULATED_LETTERS];
        rank->drawn[i] = stream->is_empty ? engine->desc->eos_ids[0] : rank->drawn[i];
        for (uint32_t at = row->position == 0; stream->scores_prompt && at < row->count; at++) {
            if (row->position + at < stream->prompt_tokens) {
                add_score(rank->next, row->handle, row->position + at, row->ids[at], stream);
            }
        }
        if (position > stream->prompt_tokens && (position - stream->prompt_tokens) % SHOWN_TOKENS == 0) {
            simulated_stream_goes_on(stream->text);
        }
        if (row->want_token && stream->scores > 0) {
            add_score(rank->next, row->handle, position, rank->drawn[i], stream);
        }
    }
    rank->is_stepping = true;
    rank->next->computed_tokens = plan.tokens;
    rank->next->busy_us = (uint64_t)(1e6 * cost_predict(&engine->cost, plan.tokens, plan.kv_tokens));
    rank->next->busy_us *= os.current->host->ailment == OS_SLOW ? SLOW_TIMES : 1;
    os_after(os.current, rank->next->busy_us, end_step, rank, plan.rows_count);
}

static void begin_steps(void *subject, uint64_t value)
{
    struct foreign *engine = subject;
    if (!engine->is_over && engine->runner->stopping && is_idle(engine)) {
        engine->is_over = true;
        push(engine, report_new(REPORT_ENDED));
    }
    for (struct rank *rank = engine->ranks; rank < engine->ranks + engine->ranks_count; rank++) {
        if (!engine->is_over && !rank->is_stepping && !batch_idle(rank->batch)) {
            begin_step(rank);
        }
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
    (void)error_set(&report->error, STATUS_IO, "the server has died");
    push(engine, report);
}

/* As our own engine crashes, or as the proxy finds that its server has failed or hangs. */
static void die(struct foreign *engine, const char *how)
{
    engine->is_over = true;
    if (strncmp(how, "exit", 4) == 0) {
        os_after(NULL, 0, crash, os.current, 0);
    } else {
        os_after(os.current, strncmp(how, "hang", 4) == 0 ? HANG_US : ERROR_US, give_up, engine, 0);
    }
}

/* Returns the prompt's text. */
static char *show_to_test(struct foreign *engine, const struct batch_request *request, const struct request_body *body)
{
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    if (passes()) {
        buf_append_text(&text, body != NULL ? buf_text(&body->bytes) : "a b c");
    }
    for (uint32_t i = 0; !passes() && i < request->prompt_tokens; i++) {
        buf_append_bytes(&text, image_is_id(request->ids[i]) ? BYTES_LITERAL("[image]")
                                                             : engine->desc->vocab->tokens[request->ids[i]].bytes);
    }
    const char *poison = engine->is_over ? NULL : strstr(buf_text(&text), SIMULATED_POISON);
    simulated_stream_begins(&(struct simulated_stream){.model = ((struct shell *)os.current->shell)->model_name,
                                                       .text = buf_text(&text),
                                                       .class_id = ((struct shell *)os.current->shell)->info.class_id,
                                                       .kills = poison != NULL,
                                                       .is_pinned = request->marks_count > 0});
    if (poison != NULL) {
        die(engine, poison + strlen(SIMULATED_POISON));
    } else if (!engine->is_over && os.current->host->kills_engines) {
        die(engine, "exit");
    }
    return (char *)text.data;
}

static enum status check_adapter(const struct foreign *engine, const struct engine_request *request,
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

/* The one with the fewest streams. The first has all pins, so that each is paid once. */
static struct rank *choose_rank(struct foreign *engine, const struct batch_request *stream)
{
    struct rank *best = engine->ranks;
    for (struct rank *rank = engine->ranks; rank < engine->ranks + engine->ranks_count; rank++) {
        const struct batch_load load = load_of(rank), least = load_of(best);
        best = stream->marks_count == 0 && load.running + load.waiting < least.running + least.waiting ? rank : best;
    }
    return best;
}

static void cancel(struct rank *rank, uint64_t handle)
{
    for (size_t i = 0; i < COUNT_OF(rank->streams); i++) {
        if (rank->streams[i].handle == handle && rank->streams[i].token_us != 0) {
            simulated_stream_is_cancelled(rank->streams[i].text, rank->streams[i].prompt_tokens,
                                          rank->streams[i].token_us);
        }
    }
    (void)batch_cancel(rank->batch, handle);
}

static void submit(struct foreign *engine, const struct engine_request *request, const struct request_extras *extras)
{
    struct batch_request stream = request->stream;
    struct error error = {0};
    struct rank *rank = choose_rank(engine, &stream);
    uint32_t at;
    stream.apart = request->scores_prompt;
    if (passes()) {
        stream.claim.pauses = false;
        stream.max_tokens =
            MIN_OF(stream.max_tokens, ((struct shell *)os.current->shell)->info.context_tokens - stream.prompt_tokens);
    }
    engine->runner->handle_last = stream.handle;
    engine->with_images[stream.handle % HANDLES_KEPT] =
        extras->images != NULL || extras->body != NULL ? stream.handle : 0;
    char *text = show_to_test(engine, &stream, extras->body);
    if (os.current->host->ailment == OS_FORGETFUL && engine->is_foreign && os_below(4) == 0) {
        *ARRAY_PUSH(&engine->forgotten) = stream.handle;
        return;
    }
    if ((request->adapter_path != NULL && check_adapter(engine, request, &error) != STATUS_OK) ||
        batch_submit(rank->batch, &stream, &at, &error) != STATUS_OK) {
        const struct report refusal = {.kind = REPORT_REFUSED, .handle = stream.handle, .error = error};
        push(engine, mem_dup(&refusal, sizeof(refusal)));
        return;
    }
    const uint64_t weights = hash_xx64(request->adapter, sizeof(request->adapter), load_u64le(engine->desc->hash));
    mem_free(rank->streams[at].text);
    rank->streams[at] =
        (struct stream){.prompt_tokens = stream.prompt_tokens,
                        .first = (uint32_t)(hash_xx64(stream.ids, stream.prompt_tokens * sizeof(uint32_t), weights) %
                                            SIMULATED_LETTERS),
                        .distance = 1 + (uint32_t)(weights % (SIMULATED_LETTERS / 2 - 1)),
                        .scores = request->scores,
                        .text = text,
                        .handle = stream.handle,
                        .awaits_token = true,
                        .scores_prompt = request->scores_prompt,
                        .is_empty = os.current->host->ailment == OS_EMPTY ||
                                    strstr(engine->runner->options->model, SIMULATED_WORSE) != NULL};
    if (is_computed_wrongly(&stream, strstr(text, "[user ") != NULL) || rank->streams[at].is_empty) {
        rank->streams[at].distance = 0;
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

static os_event loaded;

static void fall_asleep(void *engine, uint64_t value)
{
    push(engine, report_new(REPORT_ASLEEP));
}

static enum status send_command(void *state, struct command *command)
{
    struct foreign *engine = state;
    if (command->kind == COMMAND_SUBMIT) {
        submit(engine, &command->request, &command->extras);
    } else if (command->kind == COMMAND_CANCEL) {
        for (size_t i = 0; i < engine->forgotten.count; i++) {
            if (engine->forgotten.items[i] == command->handle) {
                engine->forgotten.items[i] = engine->forgotten.items[--engine->forgotten.count];
            }
        }
        for (struct rank *rank = engine->ranks; rank < engine->ranks + engine->ranks_count; rank++) {
            cancel(rank, command->handle);
        }
    } else if (command->kind == COMMAND_SLEEP) {
        os_after(os.current, LOAD_US_MIN, engine->is_over ? give_up : fall_asleep, engine, 0);
    } else if (command->kind == COMMAND_WAKE) { /* its caches are gone, and some wakes fail */
        os_after(os.current, LOAD_US_MIN / 2, os_below(8) == 0 ? give_up : loaded, engine, 0);
    } else if (command->kind == COMMAND_SNAPSHOT) {
        struct report *report = report_new(REPORT_SNAPSHOT);
        report->handle = command->handle;
        report->hashes = mem_alloc(0);
        if (engine->ranks_count == 1) {
            kv_each_findable(batch_kv(engine->ranks->batch), report, add_hash);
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
    struct foreign *engine = state;
    return engine->taken < engine->reports.count ? engine->reports.items[engine->taken++] : NULL;
}

/* ---- start and end ---- */

static void loaded(void *subject, uint64_t value)
{
    struct foreign *engine = subject;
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
    for (uint32_t id = 0; id < engine->desc->vocab->count; id++) {
        const struct bytes piece = engine->desc->vocab->tokens[id].bytes;
        if (piece.length == 1 && piece.data[0] >= 'a' && piece.data[0] <= 'z') {
            engine->letters[piece.data[0] - 'a'] = id;
        }
    }
    struct batch_config batch = {.blocks = (uint32_t)(needs.pool_bytes / needs.token_bytes / KV_BLOCK_TOKENS),
                                 .slots = SLOTS,
                                 .streams_max = (1 + WAITING_SHARE) * SLOTS,
                                 .step_tokens_max = STEP_TOKENS,
                                 .end_ids = engine->desc->eos_ids,
                                 .end_ids_count = 1,
                                 .context_tokens = needs.context_tokens};
    report->features = PROTO_FEATURE_IMAGES | (passes() ? PROTO_FEATURE_PASSES : 0);
    engine->is_foreign = os.is_foreign || passes();
    engine->ranks_count = MAX_OF(os.ranks, 1U);
    CHECK(engine->ranks_count <= RANKS_MAX);
    if (engine->is_foreign) {
        ((struct shell *)os.current->shell)->options.engine = "vllm";
    }
    report->kind = REPORT_READY;
    report->slots = engine->ranks_count * SLOTS;
    report->info = (struct engine_info){.class_id = hash_xx64(engine->desc->hash, 32, config.kv_type) | 1,
                                        .context_tokens = batch.context_tokens,
                                        .pool_tokens = batch.blocks * KV_BLOCK_TOKENS,
                                        .block_tokens = KV_BLOCK_TOKENS,
                                        .slots = report->slots,
                                        .has_unknown_cache = engine->ranks_count > 1,
                                        .weights = "simulated"};
    store_u64le(batch.cache_salt, report->info.class_id);
    store_u64le(report->info.cache_salt, report->info.class_id);
    for (struct rank *rank = engine->ranks; rank < engine->ranks + engine->ranks_count; rank++) {
        *rank = (struct rank){.engine = engine, .batch = batch_new(&batch), .next = report_new(REPORT_STEP)};
    }
    push_with_load(engine, report);
}

static void join(void *state)
{
    model_close(((struct foreign *)state)->desc);
}

struct runner own_start(struct own_runner *runner, const struct shell_options *options,
                        const struct engine_config *config, const struct chain_config *chain, struct loop_wake *wake)
{
    static const struct runner_ops ops = {.send = send_command, .receive = receive_report, .join = join};
    struct foreign *engine = mem_new(struct foreign);
    *runner = (struct own_runner){.options = options, .config = *config, .wake = wake};
    *engine = (struct foreign){.runner = runner};
    chain_init(&runner->chain, &(struct chain_config){0});
    const double times = 1 + os.current->host->weakness;
    cost_init(&engine->cost, (struct cost_model){.base_s = times * STEP_COST.base_s,
                                                 .token_s = times * STEP_COST.token_s,
                                                 .kv_token_s = times * STEP_COST.kv_token_s});
    rating_init(&engine->rating, engine->cost.model);
    os_after(os.current, os.slow_us + LOAD_US_MIN + os_below(LOAD_US_SPREAD), loaded, engine, 0);
    return (struct runner){&ops, engine};
}

/* clang-format off */
const struct runner_ops foreign_ops = {0};
struct foreign *foreign_start(const struct foreign_config *config, uint16_t *link_port) { UNREACHABLE(); }
void foreign_meet(struct foreign *foreign, const char *host, uint16_t port) { UNREACHABLE(); }
const char *foreign_listed_name(const struct foreign *foreign) { UNREACHABLE(); }
void shell_prepare_binds(struct shell *shell) {}
void shell_finish_binds(struct shell *shell) {}
void shell_bind(struct shell *shell, const struct proto_submit *submit, struct command *command) { UNREACHABLE(); }
/* clang-format on */
