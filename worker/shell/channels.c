/* worker/shell/channels.c: what routers say becomes commands; what the engine's thread reports becomes messages.
 *
 * A stream is known by (channel, stream, attempt) outside and by a handle of our own inside, so that nothing a router
 * numbers can meet another router's. Whoever is too slow to take its tokens loses its streams: a gap would be worse. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "worker/engine/links/pull_wire.h"
#include "worker/shell/shell.h"

enum { ARENA_BYTES_MAX = 32 << 20, ROUTERS_MAX = 1024 };
enum { SHORT_PIECE_BYTES = 2048 }; /* a step's pieces fit one frame if none is longer */

static void drop_streams(struct shell *shell, struct shell_router *router);
static void share_places(struct shell *shell);

/* While a suspect runs alone nobody is promised anything. Where no other replica could take the streams, there is no
 * reason to open slowly. */
static void spread_places(struct shell *shell)
{
    credits_open(&shell->credits, shell->has_siblings ? loop_now_us(&shell->loop) - shell->ready_us : CREDITS_OPEN_US);
    if (shell->alone == 0)
        credits_spread(&shell->credits);
}

/* False: the router did not get it. */
bool shell_tell(struct shell *shell, struct shell_router *router, enum proto_opcode opcode, const void *message)
{
    struct error error = {0};
    buf_clear(&shell->frame);
    enum status status = proto_encode(&shell->frame, opcode, message, &error);
    if (status != STATUS_OK) {
        LOG_E("engine", "unencodable", "message=%s detail=%s", proto_opcode_name(opcode), log_quoted(error.text));
        return false;
    }
    status = bus_server_send(shell->server, router->channel, buf_bytes(&shell->frame));
    if (status == STATUS_FULL)
        LOG_W("engine", "router_slow", "router=%s message=%s", router->name, proto_opcode_name(opcode));
    return status == STATUS_OK;
}

/* Commands. A full ring means that the engine's thread is far behind. */

bool shell_order(struct shell *shell, enum command_kind kind, uint64_t handle)
{
    struct command *command = mem_new(struct command);
    command->kind = kind;
    command->handle = handle;
    if (runner_send(&shell->runner, command) == STATUS_OK)
        return true;
    mem_free(command);
    return false;
}

void shell_cancel(struct shell *shell, struct shell_stream *stream)
{
    stream->cancelled = true; /* for one that waits for its grammar, and that the engine does not know yet */
    if (!shell_order(shell, COMMAND_CANCEL, stream->handle)) /* it runs to its end, or its router cancels it again */
        LOG_W("engine", "cancel_lost", "handle=%" PRIu64, stream->handle);
}

static struct shell_stream *find_stream(const struct shell *shell, const struct shell_router *router, uint64_t number)
{
    SHELL_FOR_EACH (stream, shell) {
        if (stream->router == router && stream->stream == number)
            return stream;
    }
    return NULL;
}

static void forget_stream(struct shell *shell, struct shell_stream *stream)
{
    CHECK(map_remove_u64(&shell->streams, stream->handle) == stream);
    gate_note(shell, stream, true);
    shell->ended_us = loop_now_us(&shell->loop);
    working_set_end(&shell->working_set, stream->conversation, stream->made, shell->ended_us);
    keep_end(&shell->keep, stream->handle, loop_now_us(&shell->loop));
    credits_end(&shell->credits, stream->router != NULL ? &stream->router->credits : NULL);
    mem_free(stream);
}

/* Nobody hears of it any more. */
void shell_disown(struct shell *shell, struct shell_stream *stream)
{
    credits_disown(&stream->router->credits);
    stream->router = NULL;
    shell_cancel(shell, stream);
}

void shell_refuse(struct shell *shell, struct shell_router *router, uint64_t stream, uint64_t attempt,
                  enum status status, const char *detail)
{
    bool elsewhere = status == STATUS_FULL || status == STATUS_BUSY || status == STATUS_CONFLICT;
    const struct proto_refused refused = {.epoch = (uint64_t)shell->options.epoch,
                                          .stream = stream,
                                          .attempt = attempt,
                                          .elsewhere = elsewhere,
                                          .status = bytes_of_text(status_name(status)),
                                          .detail = bytes_of_text(detail)};
    LOG_D("engine", "refused", "router=%s status=%s detail=%s", router->name, status_name(status), log_quoted(detail));
    (void)shell_tell(shell, router, PROTO_REFUSED, &refused);
}

/* What can be refused without asking the engine. */
static enum status check_submit(const struct shell *shell, struct submit_upload *upload,
                                const struct proto_submit *submit, struct error *error)
{
    if (submit->epoch != (uint64_t)shell->options.epoch)
        return error_set(error, STATUS_CONFLICT, "epoch %" PRIu64 " is not this engine's %" PRIu64, submit->epoch,
                         (uint64_t)shell->options.epoch);
    if (shell->phase != PROTO_ENGINE_READY)
        return error_set(error, STATUS_BUSY, "the engine is not accepting new streams");
    if (submit->class_id != 0 && submit->class_id != shell->info.class_id)
        return error_set(error, STATUS_CONFLICT, "the stream began in another numerics class");
    if (submit->cache_key.length != 32)
        return error_set(error, STATUS_INVALID, "a cache key has 32 bytes, not %zu", submit->cache_key.length);
    if (submit->known_ids > 0)
        return error_set(error, STATUS_NOT_FOUND, "the engine does not have the prompt's first ids");
    if (submit->grammar != PROTO_GRAMMAR_NONE &&
        (submit->grammar_from < submit->prompt_tokens || submit->grammar_from > submit->ids_count))
        return error_set(error, STATUS_INVALID, "a grammar from position %" PRIu64 " of %zu", submit->grammar_from,
                         submit->ids_count);
    if (submit->stop_ids_count > COMMAND_STOP_IDS_MAX)
        return error_set(error, STATUS_LIMIT, "%zu stop ids are too many", submit->stop_ids_count);
    const bool has_body = submit->body_digest.length > 0;
    if (has_body != ((shell->features & PROTO_FEATURE_PASSES) != 0) && (has_body || !submit->is_probe))
        return error_set(error, STATUS_UNSUPPORTED,
                         "the router and the engine disagree on --pass; upgrade the older one");
    if (submit->images > 0 && !has_body && !(shell->features & PROTO_FEATURE_IMAGES))
        return error_set(error, STATUS_UNSUPPORTED, "this engine takes no images");
    if (!submit_upload_claim(upload, submit))
        return error_set(error, STATUS_BUSY, "some of the stream's images have not reached the engine");
    return shell_check_adapter(shell, submit, error);
}

/* By its trace, whoever looks into a request finds it here. */
static void log_submit(const struct shell_router *router, const struct proto_submit *submit)
{
    LOG_D("engine", "submitted", "router=%s traceparent=%.*s position=%zu attempt=%" PRIu64 "%s", router->name,
          (int)submit->traceparent.length, (const char *)submit->traceparent.data, submit->ids_count, submit->attempt,
          submit->known_name.length > 0 ? " ids=named" : "");
}

uint64_t shell_host_tokens(const struct shell *shell)
{
    return shell->load.host_tokens + shell->tier.blocks * KV_BLOCK_TOKENS;
}

/* A weighing visits every conversation. So it waits for a time that grows with their number, and its cost in a second is bounded.
 * A tier holds copies of what the pool has, so the larger of the two counts. */
void shell_weigh_conversations(struct shell *shell, uint64_t now_us)
{
    enum { US_PER_CONVERSATION = 250 };
    if (now_us < shell->weigh_us) {
        return;
    }
    shell->weigh_us = now_us + (US_PER_CONVERSATION * shell->working_set.conversations.count);
    const uint64_t cache_tokens = MAX_OF(shell->info.pool_tokens, shell_host_tokens(shell));
    working_set_report(&shell->working_set, cache_tokens, &shell->load.cost, now_us, &shell->working);
}

/* Only where the size of the cache is known. */
static bool counts_conversations(const struct shell *shell)
{
    return shell->info.vector_length == 0 && !shell->info.has_unknown_cache;
}

/* The stream has its place; whoever can't go on takes it off again. */
static void begin_stream(struct shell *shell, struct shell_router *router, const struct proto_submit *submit,
                         struct bytes frame)
{
    struct command *command = shell_command(shell, submit, ++shell->handles);
    struct shell_stream *stream = mem_new(struct shell_stream);
    *stream = (struct shell_stream){.handle = shell->handles,
                                    .router = router,
                                    .stream = submit->stream,
                                    .attempt = submit->attempt,
                                    .submit = router->credits.taken,
                                    .came_us = loop_now_us(&shell->loop),
                                    .alone = submit->alone,
                                    .is_probe = submit->is_probe};
    stream->until_us = submit->deadline_ms > 0 ? clock_mono_us() + submit->deadline_ms * 1000 : 0;
    submit_upload_take(&router->upload, submit, &command->extras);
    const struct working_turn turn = {.claim = command->request.stream.claim,
                                      .ids = submit->ids,
                                      .ids_count = MIN_OF(submit->prompt_tokens, submit->ids_count),
                                      .waited_us = 1000 * submit->waited_ms};
    if (counts_conversations(shell) && !submit->is_probe && turn.claim.tier != FAIR_BATCH &&
        !(command->extras.body != NULL && submit->max_tokens == 1))
        stream->conversation = working_set_begin(&shell->working_set, &turn, stream->came_us);
    if (!submit->is_probe)
        log_submit(router, submit);
    keeps_begin(shell, submit, frame, stream->handle);
    CHECK(map_put_u64(&shell->streams, stream->handle, stream) == STATUS_OK); /* it holds more than there are places */
    if (submit->grammar != PROTO_GRAMMAR_NONE)
        shell_bind(shell, submit, command);
    else
        shell_take_bound(shell, command, STATUS_OK, &(struct error){0});
}

static void take_submit(struct shell *shell, struct shell_router *router, struct proto_submit *submit,
                        struct bytes frame)
{
    void *ids = shell_complete_ids(shell, submit);
    struct error error = {0};
    struct shell_stream *old = find_stream(shell, router, submit->stream);
    const bool has_place = credits_take(&shell->credits, &router->credits);
    enum status status = check_submit(shell, &router->upload, submit, &error);
    if (status == STATUS_OK && old != NULL && old->attempt >= submit->attempt)
        status = error_set(&error, STATUS_CONFLICT, "attempt %" PRIu64 " of the stream is running", old->attempt);
    if (status == STATUS_OK && old != NULL) /* the router gave up the earlier attempt */
        shell_disown(shell, old);
    if (status == STATUS_OK && !has_place)
        status = error_set(&error, STATUS_FULL, "all %u streams are in use", shell->credits.streams_max);
    if (status == STATUS_OK)
        begin_stream(shell, router, submit, frame);
    else if (has_place)
        credits_end(&shell->credits, &router->credits);
    if (status != STATUS_OK)
        shell_refuse(shell, router, submit->stream, submit->attempt, status, error.text);
    mem_free(ids);
    share_places(shell);
}

static void take_cancel(struct shell *shell, struct shell_router *router, const struct proto_cancel *cancel)
{
    struct shell_stream *stream = find_stream(shell, router, cancel->stream);
    if (stream != NULL && stream->attempt == cancel->attempt)
        shell_cancel(shell, stream);
}

static void take_fetch(struct shell *shell, const struct proto_kv_fetch *fetch)
{
    const size_t count = fetch->hashes.length / 16;
    if (fetch->epoch != (uint64_t)shell->options.epoch || shell->phase != PROTO_ENGINE_READY || count == 0)
        return; /* the router will see that nothing came */
    struct command *command = mem_new(struct command);
    command->kind = COMMAND_FETCH;
    command->hashes = mem_dup(fetch->hashes.data, 16 * count);
    command->holders_count = 1;
    command->holders[0].blocks = (uint32_t)MIN_OF(count, (size_t)PULL_BLOCKS_MAX);
    snprintf(command->holders[0].replica, sizeof(command->holders[0].replica), "%.*s", (int)fetch->holder.length,
             (const char *)fetch->holder.data);
    if (runner_send(&shell->runner, command) != STATUS_OK)
        command_free(command);
}

static void say_hello(struct shell *shell, struct shell_router *router, const struct proto_attach *attach)
{
    credits_attach(&shell->credits, &router->credits);
    spread_places(shell);
    const bool is_hosted = shell->kind != NULL && (shell->kind->features & KIND_HOSTED);
    const struct proto_hello hello = {
        .replica = bytes_of_text(shell->options.replica),
        .model = bytes_of_text(shell->model_name),
        .epoch = (uint64_t)shell->options.epoch,
        .incarnation = shell->incarnation,
        .class_id = shell->info.class_id,
        .weights_id = shell->weights_id,
        .batch_streams = shell->credits.streams_max / (1 + WAITING_SHARE),
        .context_tokens = shell->info.context_tokens,
        .pool_tokens = shell->info.pool_tokens,
        .block_tokens = shell->info.block_tokens,
        .window_tokens = shell->info.kinds.window_tokens,
        .window_blocks = shell->info.kinds.window_blocks,
        .state_blocks = shell->info.kinds.state_blocks,
        .cache_salt = bytes_of(shell->info.cache_salt, 32),
        .submits_end = credits_tell(&router->credits),
        .features = PROTO_FEATURE_RULES | PROTO_FEATURE_SCORES | PROTO_FEATURE_KEEPS |
                    (is_hosted ? 0 : PROTO_FEATURE_PROBES) | PROTO_FEATURE_KNOWN_IDS |
                    (shell->kind == NULL ? PROTO_FEATURE_POOLING : 0) |
                    (shell_adapts(shell) ? PROTO_FEATURE_ADAPTERS : 0) | shell->features,
        .lacks =
            (shell->kind != NULL && !(shell->kind->features & KIND_PROMPT_SCORES) ? PROTO_FEATURE_PROMPT_SCORES : 0) |
            (~shell->features & PROTO_FEATURE_IMAGES) | shell->lacks,
        .engine = bytes_of_text(strcmp(shell->options.engine, KIND_OWN) != 0 ? shell->options.engine : ""),
        .denials = denials_after(denials_list(&shell->denials), &attach->denials),
        .takes_denials = true,
        .stall_ms = (uint64_t)shell->options.stall_s * 1000};
    snprintf(router->name, sizeof(router->name), "%.*s", (int)attach->router.length, (const char *)attach->router.data);
    if (!router->attached)
        LOG_I("engine", "router_attached", "router=%s channel=%" PRIu64, router->name, router->channel);
    router->attached = true;
    router->takes_quiet = attach->takes_quiet;
    router->sends_receipts = attach->sends_receipts;
    router->takes_denials = attach->denials.incarnation != 0;
    quiet_note_use(&router->quiet, loop_now_us(&shell->loop));
    (void)shell_tell(shell, router, PROTO_HELLO, &hello);
    gate_take_attach(shell, router);
    shell_send_loads(shell);
}

static struct shell_router *router_of(struct shell *shell, uint64_t channel)
{
    struct shell_router *router = map_get_u64(&shell->routers, channel);
    if (router != NULL)
        return router;
    router = mem_new(struct shell_router);
    router->channel = channel;
    quiet_init(&router->quiet);
    if (map_put_u64(&shell->routers, channel, router) == STATUS_OK)
        return router;
    mem_free(router);
    return NULL;
}

void shell_router_received(void *context, const struct bus_peer *peer, struct bytes frame)
{
    struct shell *shell = context;
    shell_note_activity(shell);
    if (shell_hear_operator(shell, peer, frame))
        return;
    struct shell_router *router = router_of(shell, peer->channel);
    struct arena arena;
    struct proto_message message;
    struct error error = {0};
    arena_init(&arena, ARENA_BYTES_MAX);
    enum status status = router == NULL ? error_set(&error, STATUS_LIMIT, "too many routers")
                                        : proto_decode(frame, &arena, &message, &error);
    if (status == STATUS_OK) {
        switch ((int)message.opcode) {
        case PROTO_ATTACH:
            say_hello(shell, router, &message.any.attach);
            break;
        case PROTO_SUBMIT:
            quiet_note_use(&router->quiet, loop_now_us(&shell->loop));
            take_submit(shell, router, &message.any.submit, frame);
            break;
        case PROTO_IMAGE:
            submit_upload_add(&router->upload, &message.any.image);
            break;
        case PROTO_STREAM_ASK:
            keeps_answer(shell, router, &message.any.stream_ask);
            break;
        case PROTO_DENIALS:
            shell_take_denials(shell, &message.any.denials.list);
            break;
        case PROTO_CANCEL:
            take_cancel(shell, router, &message.any.cancel);
            break;
        case PROTO_RECEIPT:
            gate_take_receipt(shell, message.any.receipt.number);
            break;
        case PROTO_KV_FETCH:
            quiet_note_use(&router->quiet, loop_now_us(&shell->loop));
            take_fetch(shell, &message.any.kv_fetch);
            break;
        case PROTO_KV_SNAPSHOT_ASK:
            (void)shell_order(shell, COMMAND_SNAPSHOT, router->channel); /* if it is lost, the router asks again */
            break;
        default:
            status = error_set(&error, STATUS_INVALID, "unexpected message %s for an engine",
                               proto_opcode_name(message.opcode));
        }
    }
    if (status != STATUS_OK)
        GARBAGE_DROP(GARBAGE_FRAME, "engine", "frame_refused", "channel=%" PRIu64 " detail=%s", peer->channel,
                     log_quoted(error.text));
    arena_free(&arena);
}

/* Cancels what the router has. */
static void drop_streams(struct shell *shell, struct shell_router *router)
{
    SHELL_FOR_EACH (stream, shell) {
        if (stream->router == router)
            shell_disown(shell, stream);
    }
}

static void free_router(struct shell_router *router)
{
    quiet_free(&router->quiet);
    submit_upload_free(&router->upload);
    mem_free(router->tokens);
    mem_free(router);
}

void shell_router_closed(void *context, uint64_t channel)
{
    struct shell *shell = context;
    struct shell_router *router = map_remove_u64(&shell->routers, channel);
    if (router == NULL)
        return;
    LOG_I("engine", "router_gone", "router=%s channel=%" PRIu64, router->name, channel);
    keeps_orphan(shell, router);
    drop_streams(shell, router);
    credits_leave(&shell->credits, &router->credits);
    free_router(router);
    share_places(shell);
}

void shell_cancel_all(struct shell *shell)
{
    SHELL_FOR_EACH (stream, shell)
        shell_cancel(shell, stream);
}

void shell_forget_routers(struct shell *shell)
{
    gate_forget(shell);
    SHELL_FOR_EACH (stream, shell)
        mem_free(stream);
    SHELL_FOR_EACH (router, shell)
        free_router(router);
    map_free(&shell->streams);
    map_free(&shell->routers);
}

/* Reports. */

/* The first of the router's submits that came after the stream with this handle. */
static uint64_t first_after(const struct shell *shell, const struct shell_router *router, uint64_t handle)
{
    uint64_t uncounted = 0;
    SHELL_FOR_EACH (stream, shell) {
        uncounted += stream->router == router && stream->handle > handle;
    }
    return router->credits.taken + 1 - MIN_OF(uncounted, router->credits.taken);
}

/* Returns how many of the router's submits wait although later ones have begun. */
static size_t find_passed(const struct shell *shell, const struct shell_router *router,
                          uint32_t submits[BATCH_UNBEGUN_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < shell->load.batch.unbegun_count; i++) {
        const struct shell_stream *stream = map_get_u64(&shell->streams, shell->load.batch.unbegun[i]);
        if (stream != NULL && stream->router == router && stream->handle <= shell->load.begun_handle)
            submits[count++] = (uint32_t)stream->submit;
    }
    return count;
}

static void send_load(struct shell *shell, struct shell_router *router)
{
    const struct quiet_load brief = {.step = shell->load.step,
                                     .streams = shell->load.batch.running + shell->load.batch.waiting,
                                     .queued_s = (double)shell->load.batch.queued_tokens * shell->load.cost.token_s,
                                     .is_needed = !router->takes_quiet || router->credits.streams > 0 ||
                                                  shell->working.room_told > 0 || gate_asked(shell, router) != 0 ||
                                                  shell->phase != PROTO_ENGINE_READY};
    if (!quiet_report(&router->quiet, &brief, shell->idle_ms != 0 || credits_due(&router->credits),
                      loop_now_us(&shell->loop)))
        return;
    shell_send_held_events(shell, router);
    const bool has_rested = shell->streams.count == 0 && loop_now_us(&shell->loop) >= shell->ended_us + RATING_REST_US;
    const struct cost_model *cost = has_rested ? &shell->load.rested : &shell->load.cost;
    uint32_t passed[BATCH_UNBEGUN_MAX];
    struct working_set_report working = shell->working;
    working_set_leave_room(&working, router->room_turn);
    const struct proto_load load = {
        .epoch = (uint64_t)shell->options.epoch,
        .incarnation = shell->incarnation,
        .step = shell->load.step,
        .running = shell->load.batch.running,
        .waiting = shell->load.batch.waiting,
        .queued_tokens = shell->load.batch.queued_tokens,
        .blocks_total = shell->load.batch.blocks_total,
        .blocks_used = shell->load.batch.blocks_used,
        .blocks_cached = shell->load.batch.blocks_cached,
        .step_base_s = cost->base_s,
        .step_token_s = cost->token_s,
        .step_kv_token_s = cost->kv_token_s,
        .decode_token_s = cost->decode_token_s,
        .decode_kv_token_s = cost->decode_kv_token_s,
        .kv_sequence = router->kv_sequence,
        .draining = shell->phase != PROTO_ENGINE_READY,
        .failed = shell->phase == PROTO_ENGINE_FAILED,
        .isolated = gate_isolated(shell, router),
        .asks_receipt = gate_asked(shell, router),
        .pulled_blocks = shell_pulled_tokens(shell) / KV_BLOCK_TOKENS,
        .lent_blocks = shell_pulls(shell) != NULL ? pulls_counters(shell_pulls(shell))->lent_blocks : 0,
        .submits_end = credits_tell(&router->credits),
        .queued_kv_tokens = shell->load.batch.queued_kv_tokens,
        .decode_kv_tokens = shell->load.batch.decode_kv_tokens,
        .step_tokens = shell->load.prompt_room,
        .submits_uncounted = first_after(shell, router, shell->load_handle),
        .submits_unbegun = first_after(shell, router, shell->load.begun_handle),
        .submits_waiting = passed,
        .submits_waiting_count = find_passed(shell, router, passed),
        .intake_tokens = shell->load.intake_tokens,
        .batch_streams = shell->load.batch.is_full ? shell->load.batch.running : shell->load.batch_streams,
        .has_all_streams = shell->load.has_all_streams,
        .is_closed = shell->load.is_closed,
        .has_few_samples = shell->load.has_few_samples,
        .conversations_room = working.room_told,
        .conversations_tenants = working.tenants,
        .conversations_tenants_count = working.tenants_count,
        .room_tokens = working.room_tokens,
        .room_tokens_count = working.room_told > 0 ? FAIR_CLASSES : 0,
        .holders_room = working.holders,
        .holders_room_count = working.holders_count,
        .surplus = working.surplus,
        .surplus_count = working.surplus_count,
        .small_tokens = working.small_tokens,
        .turn_tokens = working.turn_tokens,
        .slowdown_percent = has_rested ? 0 : (uint64_t)MIN_OF(100 * shell->load.slowdown, 1e6),
        .fatal_tokens = shell->phase == PROTO_ENGINE_FAILED ? shell->load.fatal_tokens : 0,
        .pull_token_s = shell->pull_token_s,
        .idle_ms = router->quiet.is_on ? QUIET_REPORT_MS : shell->idle_ms,
        .adapters = shell->load.adapters,
        .adapters_count = shell->load.adapters_count,
        .queued_by_size = shell->load.batch.queued_by_size,
        .queued_by_size_count = BATCH_SIZES};
    (void)shell_tell(shell, router, PROTO_LOAD, &load);
}

void shell_send_loads(struct shell *shell)
{
    spread_places(shell);
    size_t turn = shell->rounds++;
    SHELL_FOR_EACH (router, shell) {
        router->room_turn = turn++ % shell->routers.count;
        if (router->attached)
            send_load(shell, router);
    }
}

void shell_drop_late(struct shell *shell)
{
    SHELL_FOR_EACH (stream, shell) {
        if (stream->until_us == 0 || stream->made > 0 || stream->router == NULL || clock_mono_us() < stream->until_us)
            continue;
        shell_refuse(shell, stream->router, stream->stream, stream->attempt, STATUS_TIMEOUT, "its deadline passed");
        shell_disown(shell, stream);
    }
}

/* Places became free or were taken: routers that are about to run out hear of more at once. */
static void share_places(struct shell *shell)
{
    spread_places(shell);
    SHELL_FOR_EACH (router, shell) {
        if (router->attached && credits_due(&router->credits))
            send_load(shell, router);
    }
}

/* Scores as the wire has them. */
struct told_scores {
    struct proto_token_scores scores;
    uint8_t logprobs[4 * (1 + PLAN_TOP_MAX)];
};

static void tell_scores(const struct plan_scores *from, struct told_scores *to)
{
    for (uint32_t i = 0; i < from->count; i++) {
        uint32_t bits;
        memcpy(&bits, &from->logprobs[i], sizeof(bits));
        store_u32le(to->logprobs + 4 * i, bits);
    }
    to->scores = (struct proto_token_scores){.ids = (uint32_t *)from->ids, /* the encoder only reads */
                                             .ids_count = from->count,
                                             .logprobs = bytes_of(to->logprobs, 4 * from->count)};
}

static struct proto_stream_tokens *add_token(struct shell_router *router, const struct shell_stream *stream,
                                             uint32_t position, const uint32_t *id, struct told_scores *scores)
{
    ARRAY_RESERVE(router->tokens, router->tokens_capacity, router->tokens_count + 1);
    struct proto_stream_tokens *tokens = &router->tokens[router->tokens_count++];
    *tokens = (struct proto_stream_tokens){.stream = stream->stream,
                                           .attempt = stream->attempt,
                                           .position = position,
                                           .ids = (uint32_t *)id,
                                           .ids_count = 1,
                                           .scores = scores != NULL ? &scores->scores : NULL,
                                           .scores_count = scores != NULL};
    return tokens;
}

/* False: the router did not get them, and has lost its streams. */
static bool flush_tokens(struct shell *shell, struct shell_router *router)
{
    const struct proto_tokens tokens = {
        .epoch = (uint64_t)shell->options.epoch, .streams = router->tokens, .streams_count = router->tokens_count};
    const bool is_sent = router->tokens_count == 0 || shell_tell(shell, router, PROTO_TOKENS, &tokens);
    if (!is_sent) {
        keeps_orphan(shell, router); /* it may be gone, though its channel has not closed yet */
        drop_streams(shell, router);
    }
    router->tokens_count = 0;
    return is_sent;
}

/* What the report has for the stream; empty: the model writes text. */
static struct bytes vector_of(const struct shell *shell, const struct report *report, uint64_t handle)
{
    const size_t length = 4 * (size_t)shell->info.vector_length;
    for (size_t i = 0; report != NULL && i < report->embedded_count; i++) {
        if (report->embedded[i] == handle)
            return bytes_of(report->vectors + i * length, length);
    }
    return (struct bytes){0};
}

/* `event` is one of the report's. */
static uint64_t waited_told(const struct shell_stream *stream, const struct batch_event *event,
                            const struct report *report)
{
    const uint64_t begun_us = report->begun_us[event - report->events];
    return 1 + begun_us - MIN_OF(stream->came_us, begun_us);
}

static void send_finished(struct shell *shell, const struct shell_stream *stream, const struct batch_event *event,
                          const struct report *report)
{
    static const enum proto_finish reasons[] = {[BATCH_FINISH_STOP] = PROTO_FINISH_STOP,
                                                [BATCH_FINISH_LENGTH] = PROTO_FINISH_LENGTH,
                                                [BATCH_FINISH_CANCELLED] = PROTO_FINISH_CANCELLED};
    const struct proto_finished finished = {
        .epoch = (uint64_t)shell->options.epoch,
        .stream = stream->stream,
        .attempt = stream->attempt,
        .reason = reasons[event->finish],
        .cached_tokens = event->cached_tokens,
        .completion_tokens = event->completion_tokens,
        .waited_told = report != NULL && shell->info.vector_length > 0 ? waited_told(stream, event, report) : 0,
        .embedding = vector_of(shell, report, stream->handle)};
    (void)shell_tell(shell, stream->router, PROTO_FINISHED, &finished);
}

static void tell_fault(struct shell *shell, const struct shell_stream *stream, const char *detail)
{
    const struct proto_finished finished = {.epoch = (uint64_t)shell->options.epoch,
                                            .stream = stream->stream,
                                            .attempt = stream->attempt,
                                            .reason = PROTO_FINISH_FAULT,
                                            .detail = bytes_of_text(detail)};
    LOG_W("engine", "stream_fault", "handle=%" PRIu64 " detail=%s", stream->handle, log_quoted(detail));
    if (stream->router != NULL)
        (void)shell_tell(shell, stream->router, PROTO_FINISHED, &finished);
}

/* The stream has its grammar or needs none, unless the status says what went wrong. */
void shell_take_bound(struct shell *shell, struct command *command, enum status status, struct error *error)
{
    struct shell_stream *stream = map_get_u64(&shell->streams, command->handle);
    CHECK(stream != NULL); /* the engine, who ends streams, does not know it yet */
    if (status == STATUS_OK && !stream->cancelled && shell->phase != PROTO_ENGINE_READY)
        status = error_set(error, STATUS_BUSY, "the engine is not accepting new streams");
    if (status == STATUS_OK && !stream->cancelled) {
        status = gate_pass(shell, stream, command);
        if (status == STATUS_OK)
            return;
        (void)error_set(error, STATUS_FULL, "the engine has no room for another stream");
    }
    const struct batch_event cancelled = {.finish = BATCH_FINISH_CANCELLED};
    if (stream->router != NULL && status == STATUS_OK)
        send_finished(shell, stream, &cancelled, NULL);
    else if (stream->router != NULL)
        shell_refuse(shell, stream->router, stream->stream, stream->attempt, status, error->text);
    command_free(command);
    forget_stream(shell, stream);
    share_places(shell);
}

/* All but a stream's first token took the computation of the one before, which is no input. */
static void note_made(struct shell *shell, struct shell_stream *stream, uint32_t tokens)
{
    for (; tokens > 0; tokens--) {
        stream->made++;
        shell->tokens.count += !stream->is_probe;
        if (shell->info.vector_length == 0) {
            shell->done.output_tokens += !stream->is_probe;
            shell->done.input_tokens -= stream->made > 1;
        }
        gate_note(shell, stream, false);
    }
}

static void add_piece(struct shell *shell, struct shell_router *router, const struct report_piece *piece)
{
    struct proto_stream_tokens *tokens = &router->tokens[router->tokens_count - 1];
    tokens->ids_count = 0;
    tokens->piece = buf_bytes(&piece->json);
    tokens->input_tokens = piece->input_tokens;
    tokens->reasoning_told = piece->reasoning_told;
    tokens->tokenized_input = piece->tokenized_input;
    if (piece->json.length <= SHORT_PIECE_BYTES)
        return;
    const struct proto_stream_tokens alone = router->tokens[--router->tokens_count]; /* it may need a whole frame */
    if (flush_tokens(shell, router)) {
        router->tokens[router->tokens_count++] = alone;
        flush_tokens(shell, router);
    }
}

static void end_stream(struct shell *shell, struct shell_stream *stream, const struct batch_event *event,
                       const struct report *report)
{
    if (stream->made > 0)
        working_set_found(&shell->working_set, stream->conversation,
                          event->is_cached_unseen ? 0 : event->cached_tokens);
    if (event->finish == BATCH_FINISH_FAULT)
        tell_fault(shell, stream, ENGINE_NOT_FINITE);
    else if (stream->router != NULL)
        send_finished(shell, stream, event, report);
    forget_stream(shell, stream);
}

/* Until the next report, other routers would queue their prompts behind it. But a report between two ticks offers a full cache's room again. */
static bool must_tell_prompt(const struct shell *shell)
{
    const bool is_in_order = shell->load.intake_tokens > 0 && shell->load.prompt_room == 0;
    if (!is_in_order || shell->routers.count < 2 || shell->working.room_told > 0)
        return false;
    return shell->load.batch.queued_tokens > 0;
}

void shell_take_step(struct shell *shell, const struct report *report)
{
    bool was_busy = shell->load.batch.running + shell->load.batch.waiting > 0;
    const bool had_prompts = shell->load.batch.queued_tokens > 0;
    const bool was_closed = shell->load.is_closed;
    struct told_scores *told = mem_new_array(struct told_scores, report->scores_count);
    size_t next_scores = 0, told_count = 0;
    shell->load = report->load;
    shell->tier = report->tier;
    shell->load_handle = report->handle_last;
    shell->pull_token_s = report->pull_token_s;
    shell->done.busy_us += report->busy_us;
    shell->done.input_tokens += report->computed_tokens;
    for (size_t i = 0; i < report->scores_count; i++) { /* a prompt's come before the token behind it */
        const struct engine_score *score = &report->scores[i];
        const struct shell_stream *stream = map_get_u64(&shell->streams, score->handle);
        if (!score->in_prompt || stream == NULL || stream->router == NULL)
            continue;
        tell_scores(&score->scores, &told[told_count]);
        (void)add_token(stream->router, stream, score->position, &score->scores.ids[0], &told[told_count++]);
    }
    for (size_t i = 0; i < report->events_count; i++) {
        const struct batch_event *event = &report->events[i];
        struct shell_stream *stream = map_get_u64(&shell->streams, event->handle);
        if (stream != NULL && stream->router != NULL && event->kind == BATCH_PAUSED)
            *add_token(stream->router, stream, 0, NULL, NULL) =
                (struct proto_stream_tokens){.stream = stream->stream, .attempt = stream->attempt, .is_paused = true};
        if (stream == NULL || event->kind != BATCH_TOKEN)
            continue;
        const bool has_piece = report->pieces != NULL && report->pieces[i].json.length > 0;
        const bool is_first = stream->made == 0;
        note_made(shell, stream, has_piece ? report->pieces[i].tokens : 1);
        keeps_token(shell, stream, event);
        const struct plan_scores *scores = engine_scores_of(report->scores, report->scores_count, event, &next_scores);
        if (scores != NULL)
            tell_scores(scores, &told[told_count]);
        if (stream->router == NULL || shell->info.vector_length > 0)
            continue;
        struct proto_stream_tokens *tokens =
            add_token(stream->router, stream, event->position, &event->id, scores != NULL ? &told[told_count++] : NULL);
        tokens->drafts = (struct proto_draft_verdicts){.accepted = event->drafts.accepted,
                                                       .rejected = event->drafts.rejected,
                                                       .predicted_accepted = event->drafts.predicted_accepted,
                                                       .predicted_rejected = event->drafts.predicted_rejected};
        if (is_first) { /* the router counts the input with it: a client that leaves waits for no end */
            tokens->cached_told = 1 + (uint64_t)event->cached_tokens;
            tokens->is_cached_guess = event->is_cached_guess;
            tokens->is_guess_from_events = event->is_cached_guess;
            tokens->image_tokens = report->image_tokens != NULL ? report->image_tokens[i] : 0;
            tokens->pinned_tokens = event->pinned_tokens;
            tokens->pinned_token_hours = event->pinned_token_hours;
            tokens->waited_told = waited_told(stream, event, report);
        }
        if (has_piece)
            add_piece(shell, stream->router, &report->pieces[i]);
    }
    SHELL_FOR_EACH (router, shell)
        flush_tokens(shell, router);
    mem_free(told);
    for (size_t i = 0; i < report->events_count; i++) {
        struct shell_stream *stream = map_get_u64(&shell->streams, report->events[i].handle);
        if (stream != NULL && report->events[i].kind == BATCH_FINISHED)
            end_stream(shell, stream, &report->events[i], report);
    }
    shell_send_kv_events(shell, report);
    if ((!had_prompts && must_tell_prompt(shell)) || was_closed != shell->load.is_closed ||
        was_busy != (shell->load.batch.running + shell->load.batch.waiting > 0))
        shell_send_loads(shell);
    else
        share_places(shell);
}

void shell_take_refusal(struct shell *shell, const struct report *report)
{
    struct shell_stream *stream = map_get_u64(&shell->streams, report->handle);
    if (stream == NULL)
        return;
    if (report->kind == REPORT_FAULT)
        tell_fault(shell, stream, report->error.text);
    else if (stream->router != NULL)
        shell_refuse(shell, stream->router, stream->stream, stream->attempt, report->error.status, report->error.text);
    forget_stream(shell, stream);
    share_places(shell);
}
