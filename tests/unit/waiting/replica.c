/* world: a replica; see world.h. This file stands in for the shell's sockets and clock, and for the model. */
#include "base/recall.h"
#include "sched/rating.h"
#include "tests/support/proxy_lab.h"
#include "tests/unit/waiting/world.h"
#include "worker/kinds/policy.h"
#include "worker/shell/shell.h"

enum { LOAD_US = 100000, PROXY_TICK_US = 50000 /* as in its shell */, ANSWER_ID = '~' };

struct world_replica {
    struct shell shell;
    struct batch *batch; /* our engine's; NULL: it has a proxy */
    struct cost cost;
    uint64_t steps, until_us; /* of the step under way; 0: there is none */
    uint64_t handle_last, begun_handle;
    ARRAY(uint64_t) snapshots; /* channels that want one */
    struct target target;
    struct proxy *proxy;
    struct simserver *server;
    ARRAY(uint32_t) first_found; /* by handle: what the server had cached when the stream was first sent */
};

static struct world_replica replicas[WORLD_REPLICAS_MAX];

/* NOLINTBEGIN: the linker chooses these names. */
uint64_t __wrap_loop_now_us(struct loop *loop);
uint64_t __wrap_clock_mono_us(void);
void __wrap_crypto_entropy(void *out, size_t size);
enum status __wrap_bus_server_send(struct world_replica *replica, uint64_t channel, struct bytes frame);

/* clang-format off */
uint64_t __wrap_loop_now_us(struct loop *loop) { (void)loop; return world.now_us; }
uint64_t __wrap_clock_mono_us(void) { return world.now_us; }
void __wrap_crypto_entropy(void *out, size_t size) { memset(out, 1, size); }
void shell_note_activity(struct shell *shell) { (void)shell; }
uint64_t shell_pulled_tokens(const struct shell *shell) { (void)shell; return 0; }
bool shell_hear_operator(struct shell *shell, const struct bus_peer *peer, struct bytes frame) { (void)shell; (void)peer; (void)frame; return false; }
void shell_bind(struct shell *shell, const struct proto_submit *submit, struct command *command) { (void)shell; (void)submit; (void)command; UNREACHABLE(); }
/* clang-format on */

enum status __wrap_bus_server_send(struct world_replica *replica, uint64_t channel, struct bytes frame)
{
    world_send_to_router((unsigned)channel - 1, (unsigned)(replica - replicas), frame);
    return STATUS_OK;
}
/* NOLINTEND */

/* ---- the other server */

static void note_sent(struct world_replica *replica, uint64_t call)
{
    const struct entry *entry = map_get_u64(&replica->proxy->by_call, call);
    if (entry == NULL || entry->intake.state != INTAKE_PROMPT || entry->stream.request.stream.handle == CANARY) {
        return;
    }
    const uint64_t handle = entry->stream.request.stream.handle;
    while (replica->first_found.count <= handle) {
        *ARRAY_PUSH(&replica->first_found) = UINT32_MAX;
    }
    if (replica->first_found.items[handle] == UINT32_MAX) {
        replica->first_found.items[handle] = simserver_would_find(replica->server, call);
    }
}

static void perform(struct world_replica *replica)
{
    for (struct proxy_action action; proxy_next_action(replica->proxy, &action); buf_free(&action.body)) {
        if (action.kind == PROXY_OPEN) {
            simserver_open(replica->server, action.call, action.path, buf_bytes(&action.body), action.data_rank,
                           world.now_us);
            note_sent(replica, action.call);
        } else {
            simserver_close(replica->server, action.call, world.now_us);
        }
    }
}

static void note_first_token(const struct world_replica *replica, const struct simserver_output *output)
{
    const struct entry *entry = map_get_u64(&replica->proxy->by_call, output->call);
    if (entry == NULL || output->tokens == 0 || entry->intake.state != INTAKE_PROMPT) {
        return;
    }
    const struct shell_stream *stream = map_get_u64(&replica->shell.streams, entry->stream.request.stream.handle);
    if (stream != NULL && stream->router != NULL) {
        /* A prompt that was taken back may find what it has computed itself, which it would not have found undisturbed. */
        const uint32_t found = entry->stream.was_taken_back
                                   ? replica->first_found.items[entry->stream.request.stream.handle]
                                   : output->cached_tokens;
        world_note_call((unsigned)stream->router->channel - 1, stream->stream, found);
    }
}

static void hear_server(struct world_replica *replica)
{
    for (struct simserver_output output; simserver_next(replica->server, world.now_us, &output);) {
        if (output.kind == SIMSERVER_PART) {
            note_first_token(replica, &output);
            proxy_received(replica->proxy, output.call, output.status, output.data, world.now_us);
        } else if (output.kind == SIMSERVER_END) {
            proxy_ended(replica->proxy, output.call, output.status, NULL, world.now_us);
        } else {
            CHECK(mirror_apply(replica->proxy->mirror, output.data, NULL) == STATUS_OK);
        }
        perform(replica);
    }
}

/* ---- the runner */

static enum status take_command(void *state, struct command *command)
{
    struct world_replica *replica = state;
    if (command->kind == COMMAND_SUBMIT) {
        replica->handle_last = command->handle;
        if (world_is_line(command->ids[0])) {
            command->request.stream.claim.tier = FAIR_BATCH;
        }
        if (world.is_proxied) {
            proxy_submit(replica->proxy, &command->request, &command->extras, world.now_us);
            perform(replica);
        } else {
            CHECK(batch_submit(replica->batch, &command->request.stream, NULL, &(struct error){0}) == STATUS_OK);
        }
    } else if (command->kind == COMMAND_CANCEL && world.is_proxied) {
        proxy_cancel(replica->proxy, command->handle, world.now_us);
        perform(replica);
    } else if (command->kind == COMMAND_CANCEL) {
        (void)batch_cancel(replica->batch, command->handle);
    } else if (command->kind == COMMAND_SNAPSHOT) {
        *ARRAY_PUSH(&replica->snapshots) = command->handle;
    }
    command_free(command);
    return STATUS_OK;
}

static void hand_over(struct world_replica *replica, struct report *report)
{
    report->begun_us = mem_new_array(uint64_t, report->events_count);
    report->handle_last = replica->handle_last;
    shell_take_step(&replica->shell, report);
    report_free(report);
}

static void report_proxy(struct world_replica *replica)
{
    struct report *report = report_new(REPORT_STEP);
    report->events_count = proxy_results_before_error(replica->proxy, SIZE_MAX);
    report->events = mem_new_array(struct batch_event, report->events_count);
    for (size_t i = 0; i < report->events_count; i++) {
        report->events[i] = proxy_result(replica->proxy)->event;
        proxy_result_free(proxy_result(replica->proxy));
    }
    CHECK(proxy_result(replica->proxy) == NULL);
    report->kv_events = mirror_take_changes(replica->proxy->mirror, &report->kv_events_count);
    proxy_load(replica->proxy, &report->load);
    if (replica == replicas && world.misrated > 0) {
        report->load.cost.token_s *= world.misrated;
        report->load.rested.token_s *= world.misrated;
        report->load.intake_tokens = (uint64_t)ceil((double)report->load.intake_tokens / world.misrated);
    }
    hand_over(replica, report);
}

static struct report *take_events(struct world_replica *replica)
{
    struct report *report = report_new(REPORT_STEP);
    const struct batch_event *events = batch_events(replica->batch, &report->events_count);
    const struct kv_event *kv_events = batch_kv_events(replica->batch, &report->kv_events_count);
    report->events = mem_dup(events, report->events_count * sizeof(*events));
    report->kv_events = mem_dup(kv_events, report->kv_events_count * sizeof(*kv_events));
    batch_events_clear(replica->batch);
    report->load = (struct engine_load){.step = replica->steps,
                                        .cost = replica->cost.model,
                                        .rested = replica->cost.model,
                                        .begun_handle = replica->begun_handle,
                                        .prompt_room = WORLD_STEP_TOKENS,
                                        .intake_tokens = rating_intake(&replica->cost.model, WORLD_STEP_TOKENS)};
    batch_load(replica->batch, &report->load.batch);
    return report;
}

/* What a token causes comes too late for the next step. */
static void step(struct world_replica *replica)
{
    uint32_t ids[WORLD_STEP_TOKENS];
    struct batch_plan plan;
    for (size_t i = 0; i < COUNT_OF(ids); i++) {
        ids[i] = ANSWER_ID;
    }
    if (replica->until_us != 0) {
        batch_complete(replica->batch, ids);
        replica->steps++;
    }
    struct report *report = take_events(replica);
    batch_plan(replica->batch, &replica->cost, &plan);
    const uint64_t from_us = replica->until_us != 0 ? replica->until_us : world.now_us;
    replica->until_us =
        plan.rows_count > 0 ? from_us + (uint64_t)(1e6 * cost_predict(&replica->cost, plan.tokens, 0)) : 0;
    for (size_t i = 0; i < plan.rows_count; i++) {
        replica->begun_handle = MAX_OF(replica->begun_handle, plan.rows[i].handle);
    }
    hand_over(replica, report);
}

void world_replica_pass(unsigned number)
{
    struct world_replica *replica = &replicas[number];
    struct shell *shell = &replica->shell;
    const bool is_tick = world.now_us % LOAD_US == 0;
    for (; replica->snapshots.count > 0; replica->snapshots.count--) { /* routers ask before anything is cached */
        uint8_t none[1][PREFIX_HASH_BYTES];
        shell_take_snapshot(
            shell, &(struct report){.handle = replica->snapshots.items[replica->snapshots.count - 1], .hashes = none});
    }
    if (world.is_proxied) {
        hear_server(replica);
    } else if (world.now_us >= replica->until_us) {
        step(replica);
    }
    if (world.is_proxied && world.now_us % PROXY_TICK_US == 0) {
        proxy_tick(replica->proxy, world.now_us);
        perform(replica);
    }
    const bool has_news = is_tick || shell->load_handle != replica->handle_last;
    if (world.is_proxied && shell->phase == PROTO_ENGINE_READY && (has_news || proxy_result(replica->proxy) != NULL)) {
        report_proxy(replica);
    }
    if (is_tick) {
        shell_drop_late(shell);
        shell_weigh_conversations(shell, world.now_us);
        world.has_held |= shell->working.room_told > 0;
        shell_send_loads(shell);
    }
}

void world_replica_hear(unsigned number, unsigned router, struct bytes frame)
{
    shell_router_received(&replicas[number].shell, &(struct bus_peer){.channel = router + 1}, frame);
}

const char *world_replica_name(unsigned number)
{
    static const char *const names[WORLD_REPLICAS_MAX] = {"m/0", "m/1", "m/2", "m/3", "m/4", "m/5", "m/6", "m/7"};
    return names[number];
}

static void take_benchmark_pace(struct simserver_config *config)
{
    const double scale = WORLD_BENCHMARK_SCALE;
    config->prompt_scale = WORLD_BENCHMARK_SCALE;
    config->step_tokens = 2048 / WORLD_BENCHMARK_SCALE;
    config->context_tokens = 2 * WORLD_CONTEXT;
    config->pace = (struct simserver_pace){.step_s = 10e-3,
                                           .token_s = 60e-6 * scale,
                                           .prefill_kv_s = 4e-9 * scale * scale,
                                           .decode_kv_s = 4e-9 * scale * scale};
}

struct simserver *world_new_server(unsigned number)
{
    struct simserver_config config = {.kind = world.server_kind,
                                      .slots = world.slots,
                                      .step_tokens = WORLD_STEP_TOKENS,
                                      .pool_tokens = world.pool_tokens,
                                      .context_tokens = WORLD_CONTEXT,
                                      .host_tokens = world.host_tokens,
                                      .hides_host = world.is_attached && !world.tells_host,
                                      .step_adapters = world.step_adapters,
                                      .has_events = !world.is_attached,
                                      .pace = {.step_s = WORLD_STEP_S, .token_s = WORLD_TOKEN_S}};
    for (size_t i = 0; i < SIMSERVER_LETTERS; i++) {
        config.vocab.letters[i] = ANSWER_ID;
    }
    if (world.is_benchmark) {
        take_benchmark_pace(&config);
    }
    struct simserver *server = simserver_new(&config);
    if (number < world.slow_servers) {
        simserver_set_faults(server, (struct simserver_faults){.slowdown = 2}, world.now_us);
    }
    return server;
}

static void start_proxy(struct world_replica *replica, uint32_t slots)
{
    static uint32_t probe[] = {0}; /* it has no text, like all that the server tokenizes */
    const char *kind = world.server_kind == SIMSERVER_SGLANG ? "sglang" : "vllm";
    replica->server = world_new_server((unsigned)(replica - replicas));
    replica->target = (struct target){.kind = kind_find(bytes_of_text(kind)),
                                      .desc = lab_desc(),
                                      .caches = true,
                                      .ids_end = LAB_IDS,
                                      .probe = {.data = probe, .count = 1}};
    replica->proxy = proxy_new(&(struct proxy_config){
        .target = &replica->target, .stall_us = 60000000, .streams = slots, .is_attached = world.is_attached});
    while (replica->proxy->phase != PROXY_SERVING) {
        CHECK(replica->proxy->phase != PROXY_BROKEN);
        world.now_us += LOAD_US;
        world_replica_pass((unsigned)(replica - replicas));
    }
    replica->shell.info = replica->proxy->info;
    replica->shell.options.engine = kind;
    if (world.step_adapters > 0) { /* with a URL, the shell looks for no files */
        replica->shell.options.url = "http://server";
        replica->shell.options.adapters = "/adapters";
    }
}

static void start_engine(struct world_replica *replica, uint32_t slots)
{
    replica->batch = batch_new(&(struct batch_config){.blocks = world.pool_tokens / KV_BLOCK_TOKENS,
                                                      .slots = world.slots,
                                                      .streams_max = (1 + WAITING_SHARE) * slots,
                                                      .step_tokens_max = WORLD_STEP_TOKENS,
                                                      .context_tokens = WORLD_CONTEXT});
    cost_init(&replica->cost, (struct cost_model){.base_s = WORLD_STEP_S, .token_s = WORLD_TOKEN_S});
}

void world_replica_open(unsigned number)
{
    static const struct runner_ops ops = {.send = take_command};
    const uint32_t told_slots = world.hides_slots ? POLICY_STREAMS_DEFAULT : world.slots;
    struct world_replica *replica = &replicas[number];
    struct shell *shell = &replica->shell;
    memset(replica, 0, sizeof(*replica));
    shell->options = (struct shell_options){.replica = world_replica_name(number), .epoch = 1, .engine = KIND_OWN};
    shell->info = (struct engine_info){.class_id = 1,
                                       .context_tokens = WORLD_CONTEXT,
                                       .pool_tokens = world.pool_tokens,
                                       .block_tokens = KV_BLOCK_TOKENS};
    shell->server = (struct bus_server *)replica;
    shell->runner = (struct runner){&ops, replica};
    shell->incarnation = 1;
    shell->prompts = recall_new(1 << 20);
    buf_init(&shell->frame, PROTO_FRAME_BYTES_MAX);
    map_init(&shell->routers, SIZE_MAX);
    map_init(&shell->streams, SIZE_MAX);
    list_init(&shell->held);
    working_set_init(&shell->working_set);
    keep_init(&shell->keep, KEEP_BYTES_MAX);
    credits_init(&shell->credits, (1 + WAITING_SHARE) * told_slots);
    if (world.is_proxied) {
        start_proxy(replica, told_slots);
    } else {
        start_engine(replica, told_slots);
    }
    shell->phase = PROTO_ENGINE_READY;
}

void world_replica_close(unsigned number)
{
    struct world_replica *replica = &replicas[number];
    CHECK(replica->shell.streams.count == 0);
    if (world.is_proxied) {
        const struct simserver_totals left = simserver_totals(replica->server);
        CHECK(left.running + left.waiting == 0);
        proxy_stop(replica->proxy);
        perform(replica);
        proxy_free(replica->proxy);
        simserver_free(replica->server);
    } else {
        batch_check(replica->batch);
        batch_free(replica->batch);
    }
    ARRAY_FREE(&replica->snapshots);
    ARRAY_FREE(&replica->first_found);
    shell_forget_routers(&replica->shell);
    working_set_free(&replica->shell.working_set);
    keep_free(&replica->shell.keep);
    recall_free(replica->shell.prompts);
    buf_free(&replica->shell.frame);
}
