/* world: its routers, and the clock that drives them and the replicas; see routers.h. */
#include "tests/unit/waiting/routers.h"

#include "base/crypto.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "router/endpoints/router_capacity.h"
#include "tests/unit/router/lab.h"

enum { TICK_US = 50000, NAME_BYTES = 16 };

struct letter {
    unsigned router, replica;
    struct bytes frame;
};

struct world world;

static struct {
    struct router *core;
    struct metrics *metrics;
    uint64_t links[WORLD_REPLICAS_MAX];
} routers[WORLD_ROUTERS_MAX];
static struct routers_config config;
static ARRAY(struct letter) letters;
static struct router_actions actions;
static struct text_model *words;
static struct routers_request asked; /* the last one, */
static char body[256];               /* and its body */
static const char *const model_names[1 + ROUTERS_ADAPTERS] = {"m", "a1", "a2", "a3"};

static void tell(unsigned router, struct router_event event)
{
    event.now_us = world.now_us;
    router_step(routers[router].core, &event, &actions);
}

static void parse(unsigned router, struct router_action action)
{
    static struct book_row charge;
    struct router_parsed parsed = {0};
    struct request *request = map_get_u64(&routers[router].core->requests_by_number, action.target);
    request->batch_charge = asked.is_line ? &charge : NULL;
    parsed.ok = dialect_read_call(action.endpoint, action.head, action.parsed, bytes_of_text(body), &parsed.error);
    tell(router, (struct router_event){.kind = ROUTER_PARSED, .target = action.target, .parsed = &parsed});
}

static void encode(unsigned router, uint64_t request)
{
    struct router_encoded encoded = {.ok = true, .prompts_count = 1, .prompts = mem_new(struct ids)};
    CHECK(request == asked.number);
    ids_init(encoded.prompts, TEXT_MODEL_IDS_MAX);
    for (uint32_t i = 0; i < asked.prompt_tokens; i++) {
        CHECK(ids_push(encoded.prompts, asked.ids[i]) == STATUS_OK);
    }
    tell(router, (struct router_event){.kind = ROUTER_ENCODED, .target = request, .encoded = &encoded});
}

static unsigned replica_of(unsigned router, uint64_t link)
{
    unsigned replica = 0;
    while (routers[router].links[replica] != link) {
        replica++;
    }
    return replica;
}

static void perform(unsigned router, struct router_action action)
{
    const struct bytes payload = router_action_payload(&actions, &action);
    switch (action.kind) {
    case ROUTER_DIAL:
        routers[router].links[payload.data[strlen("tcp://e")] - '0'] = action.target;
        tell(router, (struct router_event){.kind = ROUTER_LINK_UP, .target = action.target});
        break;
    case ROUTER_SEND:
        world_replica_hear(replica_of(router, action.target), router, payload);
        break;
    case ROUTER_LOAD_TEXT:
        tell(router, (struct router_event){
                         .kind = ROUTER_TEXT_LOADED, .target = action.target, .words = text_model_hold(words)});
        break;
    case ROUTER_PARSE:
        parse(router, action);
        break;
    case ROUTER_ENCODE:
        encode(router, action.target);
        break;
    case ROUTER_STREAM_DATA:
        config.hear(action.target, payload);
        break;
    case ROUTER_ANSWER:
    case ROUTER_STREAM_END:
    case ROUTER_ABORT:
        config.end(action.target);
        break;
    default:
        break;
    }
}

static void step(unsigned router, struct router_event event)
{
    do {
        tell(router, event);
        for (size_t i = 0; i < actions.count; i++) {
            perform(router, actions.items[i]);
        }
        router_actions_clear(&actions);
        event = (struct router_event){.kind = ROUTER_TURN};
    } while (router_wants_turn(routers[router].core));
}

void world_send_to_router(unsigned router, unsigned replica, struct bytes frame)
{
    *ARRAY_PUSH(&letters) = (struct letter){router, replica, bytes_of(mem_dup(frame.data, frame.length), frame.length)};
}

static void deliver(void)
{
    for (size_t i = 0; i < letters.count; i++) {
        const struct letter letter = letters.items[i];
        step(letter.router, (struct router_event){.kind = ROUTER_FRAME,
                                                  .target = routers[letter.router].links[letter.replica],
                                                  .frame = letter.frame});
        mem_free((void *)letter.frame.data);
    }
    letters.count = 0;
}

static void write_view(struct buf *frame)
{
    static char names[ROUTERS_KEYS_MAX][NAME_BYTES]; /* of keys, tenants and nodes */
    static uint8_t hashes[ROUTERS_KEYS_MAX][32];
    static struct proto_view_key keys[ROUTERS_KEYS_MAX];
    char endpoints[WORLD_REPLICAS_MAX][NAME_BYTES];
    char files[COUNT_OF(model_names)][96];
    struct proto_view_tenant tenants[WORLD_GROUPS];
    struct proto_view_replica replicas[WORLD_REPLICAS_MAX];
    struct proto_view_model models[COUNT_OF(model_names)];
    for (size_t i = 0; i < ROUTERS_KEYS_MAX; i++) {
        (void)format_into(names[i], NAME_BYTES, "sk-%zu", i);
        const struct bytes name = bytes_of_text(names[i]);
        crypto_blake2b(hashes[i], bytes_of(NULL, 0), &name, 1);
    }
    for (size_t i = 0; i < WORLD_GROUPS; i++) {
        tenants[i] = world.tenants[i];
        tenants[i].name = bytes_of_text(names[i]);
        tenants[i].secret = bytes_of(hashes[i], 32);
    }
    for (size_t i = 0; i < config.keys_count; i++) {
        keys[i] = (struct proto_view_key){.hash = bytes_of(hashes[i], 32),
                                          .tenant = tenants[config.keys[i].tenant].name,
                                          .tier = config.keys[i].tier};
    }
    for (unsigned i = 0; i < world.replicas; i++) {
        (void)format_into(endpoints[i], NAME_BYTES, "tcp://e%u:1", i);
        replicas[i] = (struct proto_view_replica){.name = bytes_of_text(world_replica_name(i)),
                                                  .model = BYTES_LITERAL("m"),
                                                  .node = bytes_of_text(names[i]),
                                                  .epoch = 1,
                                                  .state = PROTO_REPLICA_READY,
                                                  .endpoint = bytes_of_text(endpoints[i]),
                                                  .key = BYTES_LITERAL("1111111111111111111111111111111111111111")};
    }
    world.model.name = BYTES_LITERAL("m");
    world.model.path = BYTES_LITERAL("/m.gguf");
    world.model.never_probes = true;
    models[0] = world.model;
    for (size_t i = 1; i < COUNT_OF(models); i++) {
        const struct bytes name = bytes_of_text(model_names[i]);
        (void)format_into(files[i], sizeof(files[i]), "file %zu%063d 1 a\n", i, 0);
        models[i] = (struct proto_view_model){
            .name = name, .path = name, .files = bytes_of_text(files[i]), .base = world.model.name};
    }
    const struct proto_view view = {.incarnation = 1,
                                    .index = 1,
                                    .models = models,
                                    .models_count = world.step_adapters > 0 ? COUNT_OF(models) : 1,
                                    .replicas = replicas,
                                    .replicas_count = world.replicas,
                                    .tenants = tenants,
                                    .tenants_count = WORLD_GROUPS,
                                    .keys = keys,
                                    .keys_count = config.keys_count};
    assert_int_equal(proto_encode(frame, PROTO_VIEW, &view, &(struct error){0}), STATUS_OK);
}

static struct bytes no_header(const void *headers, const char *name)
{
    (void)headers;
    (void)name;
    return BYTES_LITERAL("");
}

void routers_ask(unsigned router, const struct routers_request *request)
{
    char authorization[32];
    asked = *request;
    (void)format_into(authorization, sizeof(authorization), "Bearer sk-%u", request->key);
    (void)format_into(body, sizeof(body),
                      "{\"model\":\"%s\",\"prompt\":\"a\",\"max_tokens\":%u,"
                      "\"stream\":true,\"stream_options\":{\"include_usage\":true}}",
                      model_names[request->adapter], request->answer_tokens);
    const struct api_http http = {.method = BYTES_LITERAL("POST"),
                                  .target = BYTES_LITERAL("/v1/completions"),
                                  .content_type = BYTES_LITERAL("application/json"),
                                  .authorization = bytes_of_text(authorization),
                                  .find_header = no_header,
                                  .body = bytes_of_text(body),
                                  .request_id = BYTES_LITERAL("req_1"),
                                  .head_us = world.now_us};
    struct router_event event = {
        .kind = ROUTER_REQUEST, .target = request->number, .http = &http, .wall_s = 1700000000};
    event.random[0] = request->number;
    step(router, event);
}

void routers_leave(unsigned router, uint64_t request)
{
    step(router, (struct router_event){.kind = ROUTER_CLIENT_GONE, .target = request});
}

bool routers_start_line(unsigned router)
{
    return capacity_is_idle(routers[router].core, &world.model, "", &(struct batch_failover){0});
}

void world_note_call(unsigned router, uint64_t stream_number, uint32_t cached_tokens)
{
    const struct stream *stream = router_stream(routers[router].core, stream_number);
    if (stream != NULL && config.note_call != NULL) {
        config.note_call(stream->request->number, cached_tokens);
    }
}

void routers_open(const struct routers_config *wanted)
{
    struct buf view;
    assert_int_equal(crypto_init(), STATUS_OK);
    log_set_level(getenv("LAB_LOG") != NULL ? LOG_INFO : LOG_ERROR);
    world.now_us = 1000000;
    config = *wanted;
    words = lab_words_new();
    router_actions_init(&actions);
    for (unsigned i = 0; i < world.replicas; i++) {
        world_replica_open(i);
    }
    buf_init(&view, PROTO_FRAME_BYTES_MAX);
    write_view(&view);
    for (unsigned i = 0; i < world.routers; i++) {
        routers[i].metrics = metrics_new();
        routers[i].core = router_new(&(struct router_config){.name = "r",
                                                             .version = "1",
                                                             .incarnation = 1 + i,
                                                             .metrics = routers[i].metrics,
                                                             .hold_us = config.hold_us,
                                                             .tie_seed = 1 + i});
        step(i, (struct router_event){.kind = ROUTER_VIEW, .frame = buf_bytes(&view)});
    }
    buf_free(&view);
}

void routers_pass(void (*act)(void))
{
    world.now_us += ROUTERS_PASS_US;
    for (unsigned i = 0; i < world.replicas; i++) {
        world_replica_pass(i);
    }
    deliver();
    if (act != NULL) {
        act();
    }
    for (unsigned i = 0; i < world.routers; i++) {
        if (world.now_us % TICK_US == (uint64_t)i * ROUTERS_PASS_US) {
            step(i, (struct router_event){.kind = ROUTER_TICK, .wall_s = 1700000000});
        }
    }
}

void routers_idle(unsigned seconds)
{
    for (unsigned i = 0; i < seconds * 1000000 / ROUTERS_PASS_US; i++) {
        routers_pass(NULL);
    }
}

void routers_close(void)
{
    routers_idle(1);
    deliver();
    for (unsigned i = 0; i < world.routers; i++) {
        router_free(routers[i].core);
        metrics_free(routers[i].metrics);
    }
    for (unsigned i = 0; i < world.replicas; i++) {
        world_replica_close(i);
    }
    router_actions_free(&actions);
    lab_words_free(words);
}
