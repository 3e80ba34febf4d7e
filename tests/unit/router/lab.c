/* lab: see lab.h. */
#include "tests/unit/router/lab.h"

#include "base/crypto.h"
#include "base/log.h"
#include "base/mem.h"
#include "model/desc.h"
#include "proto/passed.h"
#include "router/core/footprint.h"
#include "router/core/whole.h"
#include "router/openai/openai_tokens.h"
#include "sched/prefix.h"
#include "text/chat/template.h"

static const uint8_t engine_salt[32] = {7}, other_salt[32] = {8};
static const uint8_t secrets[2][32] = {{1}, {2}};
static char node_key[CURVE_TEXT_BYTES];

static void encode(struct lab *lab, uint64_t number, const struct openai_request *request)
{
    struct router_encoded encoded = {.ok = true,
                                     .prompts_count = request != NULL ? openai_request_prompts(request) : 1};
    encoded.prompts = mem_new_array(struct ids, encoded.prompts_count);
    encoded.bodies = lab->pass != NULL ? mem_new_array(struct passed_body, encoded.prompts_count) : NULL;
    for (size_t i = 0; i < encoded.prompts_count; i++) {
        if (encoded.bodies != NULL) {
            assert_true(passed_body_write(request, i, &encoded.bodies[i], &encoded.prompts[i], &encoded.error));
            continue;
        }
        struct bytes text = request != NULL ? lab_prompt_text(request, i) : BYTES_LITERAL("held");
        ids_init(&encoded.prompts[i], TEXT_MODEL_IDS_MAX);
        if (request != NULL && request->images.count > 0) {
            encoded.ok = text_model_encode(lab->words, request, i, 0, &encoded.prompts[i], &encoded.error);
            continue;
        }
        for (size_t j = 0; j < text.length; j++) {
            assert_int_equal(ids_push(&encoded.prompts[i], text.data[j]), STATUS_OK);
        }
    }
    if (request != NULL && request->wish != OPENAI_WISH_ANSWER) {
        buf_init(&encoded.tokens, OPENAI_TOKENS_BYTES_MAX);
        assert_true(openai_tokens_write(request, lab->words, &encoded.prompts[0], &encoded.tokens, &encoded.error));
    }
    if (request != NULL && request->kind == OPENAI_COMPLETION) {
        encoded.echo_bytes = footprint_echo_bytes(lab->words, request, encoded.prompts);
        openai_pins_find(lab->words, request, 0, &encoded.prompts[0], (size_t[PINS_MARKS_MAX]){0}, &encoded.pins);
    }
    lab_step(lab, &(struct router_event){.kind = ROUTER_ENCODED, .target = number, .encoded = &encoded});
}

void lab_parse(struct lab *lab)
{
    struct router_parsed parsed = {0};
    const struct router_action *held = &lab->held_parse;
    lab->hold_parse = false;
    parsed.ok = dialect_read_call(held->endpoint, held->head, held->parsed, buf_bytes(&lab->body), &parsed.error);
    struct router_event event = {.kind = ROUTER_PARSED, .target = lab->held_parse.target, .parsed = &parsed};
    lab_step(lab, &event);
}

void lab_encode(struct lab *lab)
{
    lab->hold_encode = false;
    encode(lab, lab->held_encode, NULL);
}

/* ---- performing */

static struct lab_engine *engine_of_link(struct lab *lab, uint64_t link)
{
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        if (lab->engines[i].link == link) {
            return &lab->engines[i];
        }
    }
    fail_msg("no engine has link %llu", (unsigned long long)link);
    return NULL;
}

static void check_body(struct lab_engine *engine, const struct proto_submit *submit)
{
    if (submit->body_digest.length > 0) {
        assert_int_equal(submit->body_bytes, engine->body.length);
    }
    buf_clear(&engine->body);
}

static void take_submit(struct lab_engine *engine, const struct proto_submit *submit)
{
    assert_true(engine->submits_count < LAB_SUBMITS_MAX && submit->ids_count <= LAB_IDS_MAX);
    struct lab_submit *kept = &engine->submits[engine->submits_count++];
    *kept = (struct lab_submit){.stream = submit->stream,
                                .attempt = submit->attempt,
                                .ids_count = submit->ids_count,
                                .prompt_tokens = submit->prompt_tokens,
                                .answer_ids_count = submit->answer_ids_count,
                                .max_tokens = submit->max_tokens,
                                .priority = submit->priority,
                                .deadline_ms = submit->deadline_ms,
                                .seed = submit->sampling.seed,
                                .alone = submit->alone,
                                .is_probe = submit->is_probe,
                                .beside_tokens = submit->beside_tokens,
                                .takes_groups = submit->takes_groups,
                                .rules = submit->sampling.presence_penalty == 1 && submit->stop_ids_count == 1};
    if (submit->ids_count > 0) { /* encode() above gives none for a prompt of token IDs */
        memcpy(kept->ids, submit->ids, submit->ids_count * sizeof(uint32_t));
    }
    size_t images = 0;
    for (size_t i = 0; i < submit->ids_count; i++) {
        assert_true(!image_is_id(submit->ids[i]) ||
                    (submit->ids[i] == engine->image_ids[images++] && submit->attempt == engine->image_attempt));
    }
    assert_true((images == submit->images || submit->body_bytes > 0) && images == engine->images_pending);
    engine->images_pending = 0;
    assert_int_equal(submit->cache_key.length, 32);
    memcpy(kept->cache_key, submit->cache_key.data, 32);
    assert_int_equal(submit->epoch, engine->epoch);
    if (submit->holders_count > 0) {
        snprintf(kept->holder, sizeof(kept->holder), "%.*s", (int)submit->holders[0].replica.length,
                 (const char *)submit->holders[0].replica.data);
        kept->holder_blocks = submit->holders[0].blocks;
    }
    snprintf(kept->traceparent, sizeof(kept->traceparent), "%.*s", (int)submit->traceparent.length,
             (const char *)submit->traceparent.data);
}

static void take_frame(struct lab *lab, uint64_t link, struct bytes frame)
{
    struct lab_engine *engine = engine_of_link(lab, link);
    struct arena arena;
    arena_init(&arena, 1 << 20);
    struct proto_message message;
    struct error why = {0};
    assert_int_equal(proto_decode(frame, &arena, &message, &why), STATUS_OK);
    switch (message.opcode) {
    case PROTO_ATTACH:
        engine->attaches++;
        break;
    case PROTO_SUBMIT:
        check_body(engine, &message.any.submit);
        take_submit(engine, &message.any.submit);
        buf_clear(&engine->frames[engine->submits_count % 2]);
        buf_append_bytes(&engine->frames[engine->submits_count % 2], frame);
        break;
    case PROTO_IMAGE:
        if (lab->pass != NULL) { /* a piece of a body */
            buf_append_bytes(&engine->body, message.any.image.data);
            break;
        }
        engine->images++;
        engine->image_ids[engine->images_pending++] = image_id(message.any.image.digest.data);
        engine->image_attempt = message.any.image.attempt;
        break;
    case PROTO_STREAM_ASK:
        engine->asks++;
        buf_clear(&engine->ask);
        buf_append_bytes(&engine->ask, frame);
        break;
    case PROTO_CANCEL:
        engine->cancels++;
        engine->cancelled_stream = message.any.cancel.stream;
        engine->cancelled_attempt = message.any.cancel.attempt;
        break;
    case PROTO_KV_FETCH:
        assert_int_equal(message.any.kv_fetch.epoch, engine->epoch);
        engine->fetches++;
        engine->fetch_blocks = message.any.kv_fetch.hashes.length / PREFIX_HASH_BYTES;
        snprintf(engine->fetch_holder, sizeof(engine->fetch_holder), "%.*s", (int)message.any.kv_fetch.holder.length,
                 (const char *)message.any.kv_fetch.holder.data);
        break;
    case PROTO_RECEIPT:
        engine->receipt = message.any.receipt.number;
        break;
    case PROTO_KV_SNAPSHOT_ASK:
        engine->snapshot_asks++;
        break;
    default:
        fail_msg("unexpected %s", proto_opcode_name(message.opcode));
    }
    arena_free(&arena);
}

static void take_dial(struct lab *lab, const struct router_action *action, struct bytes payload)
{
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        if (strcmp(lab->engines[i].endpoint, (const char *)payload.data) == 0) {
            lab->engines[i].link = action->target;
            return;
        }
    }
    fail_msg("unknown endpoint %s", (const char *)payload.data);
}

/* What a client gets to see. */
static void perform_for_client(struct lab_client *client, const struct router_action *action, struct bytes payload)
{
    switch (action->kind) {
    case ROUTER_TAKE_BODY:
        client->wanted = true;
        break;
    case ROUTER_KEEP_HEADERS:
        break;
    case ROUTER_DROP_HEADERS:
        client->header[0] = '\0';
        break;
    case ROUTER_ADD_HEADER:
        assert_false(client->begun || client->over);
        (void)snprintf(client->header, sizeof(client->header), "%.*s", (int)payload.length, payload.data);
        break;
    case ROUTER_ANSWER:
        assert_false(client->begun || client->over);
        client->status = action->http_status;
        client->retry_after_s = action->retry_after_s;
        client->over = true;
        buf_append_bytes(&client->text, payload);
        break;
    case ROUTER_STREAM_BEGIN:
        assert_false(client->begun || client->over);
        client->begun = true;
        client->status = 200;
        break;
    case ROUTER_STREAM_DATA:
        assert_true(client->begun && !client->over && payload.length > 0);
        buf_append_bytes(&client->text, payload);
        break;
    case ROUTER_STREAM_END:
        assert_true(client->begun && !client->over);
        client->over = true;
        break;
    case ROUTER_ABORT:
        client->aborted = true;
        client->over = true;
        break;
    default:
        fail_msg("action %d", (int)action->kind);
    }
}

static void perform(struct lab *lab, const struct router_action *action)
{
    struct bytes payload = router_action_payload(&lab->actions, action);
    switch (action->kind) {
    case ROUTER_DIAL:
        take_dial(lab, action, payload);
        break;
    case ROUTER_HANG_UP:
        engine_of_link(lab, action->target)->link = 0;
        break;
    case ROUTER_SEND:
        take_frame(lab, action->target, payload);
        break;
    case ROUTER_LOAD_TEXT: {
        if (lab->hold_text) {
            lab->held_text = action->target;
            break;
        }
        struct router_event event = {
            .kind = ROUTER_TEXT_LOADED, .target = action->target, .words = text_model_hold(lab->words)};
        lab->texts_loaded++;
        lab_step(lab, &event);
        break;
    }
    case ROUTER_PARSE:
        lab_keep(lab, action, payload);
        if (!lab->hold_parse) {
            lab_parse(lab);
        }
        break;
    case ROUTER_ENCODE:
        lab->held_encode = action->target;
        if (!lab->hold_encode) {
            encode(lab, action->target, action->request);
        }
        break;
    case ROUTER_NEXT_TURN:
        lab->next_turn = action->next_turn;
        break;
    case ROUTER_ASK_LEADER: {
        const unsigned kind = proto_peek_opcode(payload);
        struct buf *other = kind == PROTO_LIMIT_ASK ? &lab->limit_ask : &lab->question;
        struct buf *ask = kind == PROTO_PURSE_ASK ? &lab->purse_ask : kind == PROTO_PINS_ASK ? &lab->pins_ask : other;
        buf_clear(ask);
        buf_append_bytes(ask, payload);
        lab->questions += ask == &lab->question;
        lab->wake_asks += kind == PROTO_WAKE_ASK;
        break;
    }
    case ROUTER_SPANS:
    case ROUTER_DROP:
    case ROUTER_STORE:
    case ROUTER_RECORD:
    case ROUTER_SAVE_VIEW:
        lab_keep(lab, action, payload);
        break;
    default:
        perform_for_client(&lab->clients[action->target % LAB_REQUESTS], action, payload);
    }
}

void lab_step(struct lab *lab, struct router_event *event)
{
    static bool performing; /* as in the shell: whoever performs comes to what nested steps append */
    event->now_us = lab->now_us;
    router_step(lab->router, event, &lab->actions);
    if (performing) {
        return;
    }
    performing = true;
    for (size_t i = 0; i < lab->actions.count; i++) {
        const struct router_action action = lab->actions.items[i];
        if (action.kind == ROUTER_FORMAT) {
            whole_write(action.finished);
            lab->formatted++;
            lab_step(lab, &(struct router_event){.kind = ROUTER_FORMATTED, .target = action.target});
        } else {
            perform(lab, &action);
        }
    }
    router_actions_clear(&lab->actions);
    performing = false;
    if (router_wants_turn(lab->router) && !lab->hold_turns) {
        lab_step(lab, &(struct router_event){.kind = ROUTER_TURN});
    }
}

/* ---- the cluster */

static void set_replica(struct proto_view_replica *replica, struct lab *lab, size_t index, uint64_t state)
{
    static const char *const names[LAB_ENGINES] = {"m/0", "m/1", "m/2"};
    *replica = (struct proto_view_replica){
        .name = bytes_of_text(names[index]),
        .model = BYTES_LITERAL("m"),
        .node = bytes_of_text(lab->has_nodes ? names[index] : "n"),
        .epoch = lab->engines[index].epoch,
        .state = state,
        .endpoint = bytes_of_text(lab->engines[index].endpoint),
        .key = bytes_of_text(node_key),
        .class_id = 5,
        .context_tokens = lab->context > 0 ? 0 : LAB_CONTEXT,
        .pool_tokens = LAB_CONTEXT * 10,
        .role = lab->engines[index].role,
        .version = lab->engines[index].is_new ? lab->version : 0,
        .weights = lab->engines[index].is_new ? lab->weights : 0,
        .retired_index = lab->engines[index].is_retired,
    };
}

void lab_view(struct lab *lab, size_t engines, uint64_t state)
{
    uint8_t hashes[2][32];
    const struct bytes keys_text[] = {BYTES_LITERAL("sk-1"), BYTES_LITERAL("sk-2")};
    struct proto_view_key keys[2] = {{.tenant = BYTES_LITERAL("t1")}, {.tenant = BYTES_LITERAL("t2")}};
    struct proto_view_tenant tenants[2] = {{.name = BYTES_LITERAL("t1")}, {.name = BYTES_LITERAL("t2")}};
    for (size_t i = 0; i < 2; i++) {
        crypto_blake2b(hashes[i], bytes_of(NULL, 0), &keys_text[i], 1);
        keys[i].hash = bytes_of(hashes[i], 32);
        tenants[i].secret = bytes_of(secrets[i], 32);
        keys[i].tier = lab->tiers[i];
    }
    struct proto_name only = {.name = bytes_of_text(lab->only_model != NULL ? lab->only_model : "")};
    tenants[0].budgets = lab->budgets[0];
    tenants[0].limit_requests = lab->limits[0];
    tenants[0].limit_tokens = lab->limits[1];
    tenants[0].limit_streams = lab->limits[2];
    keys[0].budgets = lab->budgets[1];
    keys[1].models = &only;
    keys[1].models_count = lab->only_model != NULL;
    keys[1].expires_s = lab->expires_s;
    struct proto_view_model models[] = {{.name = BYTES_LITERAL("m"),
                                         .path = BYTES_LITERAL("/m.gguf"),
                                         .created_s = 3,
                                         .price_input = LAB_PRICE_INPUT,
                                         .price_cached = LAB_PRICE_CACHED,
                                         .price_output = LAB_PRICE_OUTPUT,
                                         .price_pinned = LAB_PRICE_PINNED,
                                         .keep_answers_s = lab->keep_s,
                                         .rest = lab->rest,
                                         .never_probes = lab->never_probes,
                                         .ignores_flex = lab->ignores_flex,
                                         .cache_generation = lab->cache_generation,
                                         .hedges = lab->hedges},
                                        {.name = BYTES_LITERAL("o"), .path = BYTES_LITERAL("/o.gguf"), .created_s = 4}};
    struct proto_name alias = {.name = bytes_of_text(lab->alias != NULL ? lab->alias : "")};
    models[0].aliases = models[1].aliases = &alias;
    models[0].aliases_count = lab->alias != NULL;
    models[1].aliases_count = lab->other_weight > 0;
    models[1].weight = lab->other_weight;
    models[0].pass = bytes_of_text(lab->pass != NULL ? lab->pass : "");
    struct proto_view_model former = models[0];
    former.cache_generation = 0;
    models[0].version = lab->version;
    models[0].on_trial = lab->on_trial;
    models[0].weights = lab->weights;
    struct proto_view_replica replicas[LAB_ENGINES];
    for (size_t i = 0; i < engines; i++) {
        set_replica(&replicas[i], lab, i, i == 0 ? state : PROTO_REPLICA_READY);
        replicas[i].sickness = lab->engines[i].sickness;
        replicas[i].is_pardoned = lab->engines[i].is_pardoned;
    }
    const struct proto_view view = {.incarnation = 1,
                                    .index = ++lab->view_index,
                                    .models = models,
                                    .models_count = lab->has_other ? 2 : 1,
                                    .rollouts = &lab->rollout,
                                    .rollouts_count = lab->rollout.trial != 0,
                                    .formers = &former,
                                    .formers_count = lab->version != 0 && !lab->has_no_former,
                                    .replicas = replicas,
                                    .replicas_count = engines,
                                    .tenants = tenants,
                                    .tenants_count = 2,
                                    .keys = keys,
                                    .keys_count = lab->revoked ? 1 : 2};
    struct buf frame;
    struct error why = {0};
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, PROTO_VIEW, &view, &why), STATUS_OK);
    lab_step(lab, &(struct router_event){.kind = ROUTER_VIEW, .frame = buf_bytes(&frame)});
    buf_free(&frame);
}

void lab_frame(struct lab *lab, size_t engine, enum proto_opcode opcode, const void *message)
{
    struct buf frame;
    struct error why = {0};
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, opcode, message, &why), STATUS_OK);
    struct router_event event = {.kind = ROUTER_FRAME, .target = lab->engines[engine].link, .frame = buf_bytes(&frame)};
    lab_step(lab, &event);
    buf_free(&frame);
}

void lab_load(struct lab *lab, size_t engine, bool draining)
{
    struct lab_engine *it = &lab->engines[engine];
    const struct proto_load load = {.epoch = it->epoch,
                                    .incarnation = it->incarnation,
                                    .step = it->stands_still ? it->step : ++it->step,
                                    .running = it->running,
                                    .waiting = it->waiting,
                                    .batch_streams = it->slots_now,
                                    .step_base_s = it->step_base_s,
                                    .step_token_s = 1e-3,
                                    .blocks_total = it->blocks,
                                    .kv_sequence = it->kv_sequence,
                                    .draining = draining || it->failed,
                                    .failed = it->failed,
                                    .isolated = it->isolated,
                                    .asks_receipt = it->asks_receipt,
                                    .submits_end = it->submits_end,
                                    .submits_uncounted = it->submits_uncounted,
                                    .intake_tokens = it->intake_tokens,
                                    .queued_tokens = it->queued_tokens,
                                    .submits_unbegun = it->submits_unbegun,
                                    .fatal_tokens = it->fatal_tokens,
                                    .conversations_room = it->conversations_room,
                                    .room_tokens = it->room_tokens,
                                    .room_tokens_count = it->small_tokens > 0 ? COUNT_OF(it->room_tokens) : 0,
                                    .small_tokens = it->small_tokens,
                                    .conversations_tenants = &it->conversations_tenant,
                                    .conversations_tenants_count = it->conversations_room > 0,
                                    .idle_ms = it->idle_ms};
    lab_frame(lab, engine, PROTO_LOAD, &load);
}

void lab_stored(struct lab *lab, size_t engine, const struct lab_submit *submit, size_t from, size_t to)
{
    struct lab_engine *it = &lab->engines[engine];
    uint8_t hashes[LAB_IDS_MAX / PREFIX_BLOCK_TOKENS + 1][PREFIX_HASH_BYTES] = {0};
    CHECK(to * PREFIX_BLOCK_TOKENS <= submit->ids_count);
    for (size_t i = 0; i < to; i++)
        prefix_hash_next(hashes[i + 1], hashes[i], submit->cache_key, engine_salt,
                         submit->ids + i * PREFIX_BLOCK_TOKENS);
    const struct proto_kv_events events = {.epoch = it->epoch,
                                           .generation = it->incarnation,
                                           .sequence = ++it->kv_sequence,
                                           .stored = bytes_of(hashes + 1 + from, (to - from) * PREFIX_HASH_BYTES)};
    lab_frame(lab, engine, PROTO_KV_EVENTS, &events);
}

void lab_up(struct lab *lab, size_t engine)
{
    static const char *const names[LAB_ENGINES] = {"m/0", "m/1", "m/2"};
    struct lab_engine *it = &lab->engines[engine];
    struct router_event event = {.kind = ROUTER_LINK_UP, .target = it->link};
    lab_step(lab, &event);
    const struct proto_hello hello = {
        .replica = bytes_of_text(names[engine]),
        .model = BYTES_LITERAL("m"),
        .epoch = it->epoch,
        .incarnation = ++it->incarnation,
        .class_id = 5,
        .context_tokens = lab->context > 0 ? lab->context : LAB_CONTEXT,
        .pool_tokens = LAB_CONTEXT * 10,
        .block_tokens = 16,
        .batch_streams = it->batch_streams,
        .cache_salt = bytes_of(lab->other_weights ? other_salt : engine_salt, 32),
        .submits_end = it->submits_end,
        .weights_id = it->weights_id,
        .lacks = lab->lacks,
        .engine = bytes_of_text(lab->lacks != 0 ? "other" : ""),
        .stall_ms = lab->stall_ms,
        .features = (lab->pass != NULL ? PROTO_FEATURE_PASSES | PROTO_FEATURE_RESUMES : 0U) |
                    (lab->sees ? PROTO_FEATURE_IMAGES : 0U) | (lab->takes_probes ? PROTO_FEATURE_PROBES : 0U) |
                    (lab->keeps ? PROTO_FEATURE_KEEPS | PROTO_FEATURE_SCORES : 0U)};
    lab_frame(lab, engine, PROTO_HELLO, &hello);
    if (it->only_greets) {
        return;
    }
    lab_load(lab, engine, false);
    it->kv_sequence = 0;
    const struct proto_kv_snapshot snapshot = {.epoch = it->epoch, .generation = it->incarnation, .parts = 1};
    lab_frame(lab, engine, PROTO_KV_SNAPSHOT, &snapshot);
}

void lab_down(struct lab *lab, size_t engine)
{
    struct router_event event = {.kind = ROUTER_LINK_DOWN, .target = lab->engines[engine].link};
    lab_step(lab, &event);
}

void lab_pass_silent(struct lab *lab, uint64_t us, size_t silent_engine)
{
    for (uint64_t end = lab->now_us + us; lab->now_us < end;) {
        lab->now_us += 50000;
        for (size_t i = 0; i < LAB_ENGINES; i++) {
            if (lab->engines[i].link != 0 && i != silent_engine) {
                lab_load(lab, i, false);
            }
        }
        lab_step(lab, &(struct router_event){.kind = ROUTER_TICK});
    }
}

void lab_pass(struct lab *lab, uint64_t us)
{
    lab_pass_silent(lab, us, LAB_ENGINES);
}

void lab_leader_says(struct lab *lab, const struct proto_message *message)
{
    struct router_event event = {.kind = ROUTER_SAID, .said = message};
    lab_step(lab, &event);
}

void lab_contact(struct lab *lab, uint64_t age_us)
{
    struct router_event event = {.kind = ROUTER_CONTACT, .fresh_us = lab->now_us - age_us};
    lab_step(lab, &event);
}

struct lab *lab_new(size_t engines)
{
    return lab_new_stale(engines, 0);
}

struct lab *lab_new_stale(size_t engines, uint64_t keys_stale_us)
{
    assert_int_equal(crypto_init(), STATUS_OK);
    log_set_level(getenv("LAB_LOG") != NULL ? LOG_INFO : LOG_ERROR);
    uint8_t public_key[32], secret_key[32];
    crypto_curve_keypair(public_key, secret_key);
    crypto_z85_encode(node_key, public_key);
    struct lab *lab = mem_new(struct lab);
    lab->metrics = metrics_new();
    lab->now_us = 1000000;
    buf_init(&lab->body, 1 << 24);
    lab->words = lab_words_new();
    buf_init(&lab->question, PROTO_FRAME_BYTES_MAX);
    buf_init(&lab->purse_ask, PROTO_FRAME_BYTES_MAX);
    buf_init(&lab->limit_ask, PROTO_FRAME_BYTES_MAX);
    buf_init(&lab->pins_ask, PROTO_FRAME_BYTES_MAX);
    buf_init(&lab->spans, 1 << 20);
    lab->book = mem_new(struct book);
    book_begin(lab->book, (const uint8_t[BOOK_ID_BYTES]){"a lab's ledger"});
    const struct router_config config = {.name = "r1",
                                         .traces = true,
                                         .book = lab->book,
                                         .version = "1.2.3",
                                         .incarnation = 1,
                                         .metrics = lab->metrics,
                                         .requests_max = LAB_OPEN_MAX,
                                         .kept_bytes_max = 1 << 20,
                                         .hold_us = 60000000,
                                         .keys_stale_us = keys_stale_us};
    lab->router = router_new(&config);
    router_actions_init(&lab->actions);
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        (void)snprintf(lab->engines[i].endpoint, sizeof(lab->engines[i].endpoint), "tcp://e%zu:1", i);
        lab->engines[i].epoch = 10 + i;
        buf_init(&lab->engines[i].frames[0], PROTO_FRAME_BYTES_MAX);
        buf_init(&lab->engines[i].frames[1], PROTO_FRAME_BYTES_MAX);
        buf_init(&lab->engines[i].body, PASSED_BODY_BYTES_MAX);
        buf_init(&lab->engines[i].ask, PROTO_FRAME_BYTES_MAX);
    }
    for (size_t i = 0; i < LAB_REQUESTS; i++) {
        buf_init(&lab->clients[i].text, 1 << 24);
    }
    lab_view(lab, engines, PROTO_REPLICA_READY);
    for (size_t i = 0; i < engines; i++) {
        lab_up(lab, i);
    }
    lab_pass(lab, 50000);
    return lab;
}

void lab_free(struct lab *lab)
{
    router_free(lab->router);
    mem_free(lab->book);
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        buf_free(&lab->engines[i].frames[0]);
        buf_free(&lab->engines[i].frames[1]);
        buf_free(&lab->engines[i].body);
        buf_free(&lab->engines[i].ask);
    }
    buf_free(&lab->question);
    buf_free(&lab->purse_ask);
    buf_free(&lab->limit_ask);
    buf_free(&lab->pins_ask);
    buf_free(&lab->spans);
    lab_words_free(lab->words);
    router_actions_free(&lab->actions);
    metrics_free(lab->metrics);
    buf_free(&lab->body);
    for (size_t i = 0; i < LAB_REQUESTS; i++) {
        buf_free(&lab->clients[i].text);
    }
    mem_free(lab);
}

/* ---- clients */

static struct bytes find_header(const void *headers, const char *name)
{
    const struct lab *lab = headers;
    return bytes_of_text(lab->is_anthropic && strcmp(name, "anthropic-version") == 0 ? "2023-06-01" : "");
}

static uint64_t request(struct lab *lab, enum router_event_kind kind, const char *method, const char *target,
                        const char *key, const char *body)
{
    char authorization[128];
    (void)snprintf(authorization, sizeof(authorization), "Bearer %s", key != NULL ? key : "");
    const struct api_http http = {
        .method = bytes_of_text(method),
        .target = bytes_of_text(target),
        .content_type = BYTES_LITERAL("application/json"),
        .authorization = key != NULL ? bytes_of_text(authorization) : bytes_of(NULL, 0),
        .find_header = find_header,
        .headers = lab,
        .timeout_ms = bytes_of_text(lab->timeout_ms != NULL ? lab->timeout_ms : ""),
        .last_event_id = bytes_of_text(lab->last_event_id != NULL ? lab->last_event_id : ""),
        .wants_event_ids = lab->wants_event_ids,
        .cache_control = bytes_of_text(lab->cache_control != NULL ? lab->cache_control : ""),
        .body = bytes_of_text(body),
        .request_id = BYTES_LITERAL("req_1"),
        .trace = lab->trace,
        .head_us = lab->now_us,
        .head_wall_us = (1700000000 + lab->later_s) * 1000000,
    };
    struct router_event event = {.kind = kind,
                                 .target = ++lab->request_last,
                                 .http = &http,
                                 .wall_s = 1700000000 + lab->later_s,
                                 .random = {1, 2, 33}};
    assert_true(lab->request_last < LAB_REQUESTS);
    buf_clear(&lab->body);
    buf_append_text(&lab->body, body);
    lab_step(lab, &event);
    return lab->request_last;
}

uint64_t lab_request(struct lab *lab, const char *method, const char *target, const char *key, const char *body)
{
    return request(lab, ROUTER_REQUEST, method, target, key, body);
}

uint64_t lab_head(struct lab *lab, const char *method, const char *target, const char *key)
{
    return request(lab, ROUTER_HEAD, method, target, key, "");
}

uint64_t lab_complete(struct lab *lab, const char *prompt, const char *members)
{
    char body[2048];
    (void)snprintf(body, sizeof(body), "{\"model\":\"m\",\"prompt\":\"%s\"%s%s}", prompt, members[0] != 0 ? "," : "",
                   members);
    return lab_request(lab, "POST", "/v1/completions", "sk-1", body);
}

void lab_client(struct lab *lab, uint64_t request, enum router_event_kind kind)
{
    struct router_event event = {.kind = kind, .target = request};
    lab_step(lab, &event);
}

struct lab_client *lab_of(struct lab *lab, uint64_t request)
{
    return &lab->clients[request % LAB_REQUESTS];
}
