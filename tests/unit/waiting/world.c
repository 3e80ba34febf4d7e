/* world: its routers and clients; see world.h. */
#include "tests/unit/waiting/world.h"

#include <math.h>

#include "base/crypto.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/rng.h"
#include "router/endpoints/router_capacity.h"
#include "tests/unit/router/lab.h"

enum { CLIENTS_MAX = 512, PASS_US = 10000, TICK_US = 50000, FIRST_ID = 'A' };

struct client {
    struct client_group *group;
    struct rng rng;
    unsigned router;
    uint64_t request; /* 0: it pauses */
    uint64_t asked_us, heard_us, due_us;
    uint64_t text; /* the seed of its prompt */
    uint32_t turn, prompt_tokens, answer_tokens, tokens;
};

struct letter {
    unsigned router, replica;
    struct bytes frame;
};

struct world world;

static struct {
    struct router *core;
    struct metrics *metrics;
    uint64_t links[WORLD_REPLICAS];
} routers[WORLD_ROUTERS_MAX];
static struct client clients[WORLD_GROUPS * CLIENTS_MAX];
static uint64_t requests;
static ARRAY(struct letter) letters;
static struct router_actions actions;
static struct text_model *words;
static char body[256]; /* of the last request */

static double since_s(uint64_t then_us)
{
    return (double)(world.now_us - then_us) / 1e6;
}

/* ---- what clients get */

static struct client *client_of(uint64_t request)
{
    return &clients[request % COUNT_OF(clients)];
}

static void rest(struct client *client, double least_s)
{
    client->request = 0;
    client->due_us =
        world.now_us + (uint64_t)(1e6 * (least_s + client->group->pause_s * (0.5 + rng_unit(&client->rng))));
}

static void hear(struct client *client, struct bytes events)
{
    struct got *got = &client->group->got;
    for (size_t i = 0; i < events.length; i++) {
        if (events.data[i] != '~') {
            continue;
        }
        if (client->tokens++ == 0) {
            *ARRAY_PUSH(&got->ttfts_s) = since_s(client->asked_us);
            got->prompt_tokens += client->prompt_tokens;
        } else {
            got->longest_gap_s = fmax(got->longest_gap_s, since_s(client->heard_us));
            got->long_gaps += since_s(client->heard_us) > 5;
        }
        got->tokens++;
        got->kv_tokens += client->prompt_tokens + client->tokens;
        client->heard_us = world.now_us;
    }
}

static void end(struct client *client)
{
    struct got *got = &client->group->got;
    if (client->tokens == 0) {
        got->refused++;
        got->refused_late += since_s(client->asked_us) > 0.1;
    } else {
        assert_int_equal(client->tokens, client->answer_tokens);
        got->finished++;
    }
    rest(client, client->tokens == 0 ? 2 : 0);
}

/* ---- routers */

static void tell(unsigned router, struct router_event event)
{
    event.now_us = world.now_us;
    router_step(routers[router].core, &event, &actions);
}

bool world_is_line(uint32_t first_id)
{
    return world.groups[first_id - FIRST_ID].is_batch;
}

static void encode(const struct client *client)
{
    struct router_encoded encoded = {.ok = true, .prompts_count = 1, .prompts = mem_new(struct ids)};
    struct rng rng;
    rng_init(&rng, client->text);
    ids_init(encoded.prompts, TEXT_MODEL_IDS_MAX);
    for (uint32_t i = 0; i < client->prompt_tokens; i++) {
        const uint64_t id = FIRST_ID + (i == 0 ? (uint64_t)(client->group - world.groups) : rng_below(&rng, 26));
        assert_int_equal(ids_push(encoded.prompts, (uint32_t)id), STATUS_OK);
    }
    tell(client->router, (struct router_event){.kind = ROUTER_ENCODED, .target = client->request, .encoded = &encoded});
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
        world_replica_hear(action.target == routers[router].links[1], router, payload);
        break;
    case ROUTER_LOAD_TEXT:
        tell(router, (struct router_event){
                         .kind = ROUTER_TEXT_LOADED, .target = action.target, .words = text_model_hold(words)});
        break;
    case ROUTER_PARSE: {
        struct router_parsed parsed = {0};
        parsed.ok = dialect_read_call(action.endpoint, action.head, action.parsed, bytes_of_text(body), &parsed.error);
        tell(router, (struct router_event){.kind = ROUTER_PARSED, .target = action.target, .parsed = &parsed});
        break;
    }
    case ROUTER_ENCODE:
        encode(client_of(action.target));
        break;
    case ROUTER_STREAM_DATA:
        hear(client_of(action.target), payload);
        break;
    case ROUTER_ANSWER:
    case ROUTER_STREAM_END:
    case ROUTER_ABORT:
        end(client_of(action.target));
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
    static const char *const names[WORLD_GROUPS] = {"sk-0", "sk-1", "sk-2"}; /* of keys and of tenants */
    uint8_t hashes[WORLD_GROUPS][32];
    struct proto_view_key keys[WORLD_GROUPS];
    struct proto_view_tenant tenants[WORLD_GROUPS];
    struct proto_view_replica replicas[WORLD_REPLICAS];
    for (size_t i = 0; i < WORLD_GROUPS; i++) {
        tenants[i] = world.tenants[i];
        tenants[i].name = bytes_of_text(names[i]);
        tenants[i].secret = bytes_of(hashes[i], 32);
        crypto_blake2b(hashes[i], bytes_of(NULL, 0), &tenants[i].name, 1);
        keys[i] = (struct proto_view_key){.hash = bytes_of(hashes[i], 32),
                                          .tenant = bytes_of_text(names[world.groups[i].tenant]),
                                          .tier = world.groups[i].tier};
    }
    for (size_t i = 0; i < WORLD_REPLICAS; i++) {
        replicas[i] = (struct proto_view_replica){.name = bytes_of_text(i == 0 ? "m/0" : "m/1"),
                                                  .model = BYTES_LITERAL("m"),
                                                  .node = bytes_of_text(names[i]),
                                                  .epoch = 1,
                                                  .state = PROTO_REPLICA_READY,
                                                  .endpoint = bytes_of_text(i == 0 ? "tcp://e0:1" : "tcp://e1:1"),
                                                  .key = BYTES_LITERAL("1111111111111111111111111111111111111111")};
    }
    world.model.name = BYTES_LITERAL("m");
    world.model.path = BYTES_LITERAL("/m.gguf");
    world.model.never_probes = true;
    const struct proto_view view = {.incarnation = 1,
                                    .index = 1,
                                    .models = &world.model,
                                    .models_count = 1,
                                    .replicas = replicas,
                                    .replicas_count = WORLD_REPLICAS,
                                    .tenants = tenants,
                                    .tenants_count = WORLD_GROUPS,
                                    .keys = keys,
                                    .keys_count = WORLD_GROUPS};
    assert_int_equal(proto_encode(frame, PROTO_VIEW, &view, &(struct error){0}), STATUS_OK);
}

/* ---- what clients do */

static struct bytes no_header(const void *headers, const char *name)
{
    (void)headers;
    (void)name;
    return BYTES_LITERAL("");
}

static uint32_t about(struct client *client, uint32_t mean)
{
    return mean / 2 + (uint32_t)rng_below(&client->rng, mean + 1);
}

static void ask(struct client *client)
{
    const struct client_group *group = client->group;
    const unsigned number = (unsigned)(client - clients);
    const uint32_t turn = group->turns > 0 ? (number + client->turn++) % group->turns : 0;
    char authorization[32];
    const unsigned spread = group->per_s > 0 ? client->turn++ + number : number;
    client->router = (group->first_router + spread % MAX_OF(group->routers, 1U)) % world.routers;
    if (group->awaits_idle &&
        !capacity_is_idle(routers[client->router].core, &world.model, "", &(struct batch_failover){0})) {
        rest(client, 0);
        return;
    }
    client->request = ++requests * COUNT_OF(clients) + number;
    client->text = turn == 0 || client->text == 0 ? client->request : client->text;
    client->prompt_tokens = group->turns > 0 ? (turn + 1) * group->prompt_tokens : about(client, group->prompt_tokens);
    client->answer_tokens = about(client, group->answer_tokens);
    client->asked_us = world.now_us;
    client->tokens = 0;
    (void)format_into(authorization, sizeof(authorization), "Bearer sk-%u",
                      world.has_one_key ? 0 : number / CLIENTS_MAX);
    (void)format_into(body, sizeof(body), "{\"model\":\"m\",\"prompt\":\"a\",\"stream\":true,\"max_tokens\":%u}",
                      client->answer_tokens);
    const struct api_http http = {.method = BYTES_LITERAL("POST"),
                                  .target = BYTES_LITERAL("/v1/completions"),
                                  .content_type = BYTES_LITERAL("application/json"),
                                  .authorization = bytes_of_text(authorization),
                                  .find_header = no_header,
                                  .body = bytes_of_text(body),
                                  .request_id = BYTES_LITERAL("req_1"),
                                  .head_us = world.now_us};
    struct router_event event = {
        .kind = ROUTER_REQUEST, .target = client->request, .http = &http, .wall_s = 1700000000};
    event.random[0] = client->request;
    step(client->router, event);
}

static void act(struct client *client)
{
    struct client_group *group = client->group;
    const double patience_s = group->patience_s;
    if (client->request == 0 && world.now_us >= (group->per_s > 0 ? group->due_us : client->due_us)) {
        group->due_us = group->per_s > 0 ? world.now_us + (uint64_t)(1e6 / group->per_s) - PASS_US / 2 : 0;
        ask(client);
    } else if (client->request != 0 && client->tokens == 0 && patience_s > 0 &&
               since_s(client->asked_us) > patience_s) {
        step(client->router, (struct router_event){.kind = ROUTER_CLIENT_GONE, .target = client->request});
        client->group->got.gave_up++;
        rest(client, 0);
    }
}

/* ---- the test */

void world_open(void)
{
    struct buf view;
    assert_int_equal(crypto_init(), STATUS_OK);
    log_set_level(getenv("LAB_LOG") != NULL ? LOG_INFO : LOG_ERROR);
    world.now_us = 1000000;
    requests = 0;
    words = lab_words_new();
    router_actions_init(&actions);
    for (size_t i = 0; i < COUNT_OF(clients); i++) {
        clients[i] = (struct client){.group = &world.groups[i / CLIENTS_MAX], .due_us = UINT64_MAX};
        rng_init(&clients[i].rng, world.seed * COUNT_OF(clients) + i);
    }
    for (unsigned i = 0; i < WORLD_REPLICAS; i++) {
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
                                                             .hold_us = UINT32_MAX, /* its end overrides every share */
                                                             .tie_seed = 1 + i});
        step(i, (struct router_event){.kind = ROUTER_VIEW, .frame = buf_bytes(&view)});
    }
    buf_free(&view);
    world_play(1);
    for (size_t i = 0; i < COUNT_OF(clients); i++) {
        rest(&clients[i], 0);
    }
}

void world_play(double seconds)
{
    for (const uint64_t end_us = world.now_us + (uint64_t)(1e6 * seconds); world.now_us < end_us;) {
        world.now_us += PASS_US;
        for (unsigned i = 0; i < WORLD_REPLICAS; i++) {
            world_replica_pass(i);
        }
        deliver();
        for (size_t group = 0; group < WORLD_GROUPS; group++) {
            for (size_t i = 0; i < world.groups[group].clients; i++) {
                act(&clients[group * CLIENTS_MAX + i]);
            }
        }
        for (unsigned i = 0; i < world.routers; i++) {
            if (world.now_us % TICK_US == (uint64_t)i * PASS_US) {
                step(i, (struct router_event){.kind = ROUTER_TICK, .wall_s = 1700000000});
            }
        }
    }
}

void world_forget(void)
{
    for (size_t i = 0; i < WORLD_GROUPS; i++) {
        ARRAY_FREE(&world.groups[i].got.ttfts_s);
        world.groups[i].got = (struct got){0};
    }
}

double world_ttft_s(unsigned group, double share)
{
    const struct got *got = &world.groups[group].got;
    double *all = mem_new_array(double, got->ttfts_s.count + CLIENTS_MAX);
    size_t count = 0;
    for (; count < got->ttfts_s.count; count++) {
        all[count] = got->ttfts_s.items[count];
    }
    for (size_t i = 0; i < CLIENTS_MAX; i++) {
        const struct client *client = &clients[(size_t)group * CLIENTS_MAX + i];
        if (client->request != 0 && client->tokens == 0) {
            all[count++] = since_s(client->asked_us);
        }
    }
    qsort(all, count, sizeof(*all), array_compare_double);
    const double ttft_s = count > 0 ? all[(size_t)ceil(share * (double)count) - 1] : INFINITY;
    mem_free(all);
    return ttft_s;
}

void world_close(void)
{
    for (size_t i = 0; i < WORLD_GROUPS; i++) {
        world.groups[i].clients = 0;
    }
    for (size_t i = 0; i < COUNT_OF(clients); i++) {
        if (clients[i].request != 0) {
            step(clients[i].router, (struct router_event){.kind = ROUTER_CLIENT_GONE, .target = clients[i].request});
        }
    }
    world_play(1);
    deliver();
    for (unsigned i = 0; i < world.routers; i++) {
        router_free(routers[i].core);
        metrics_free(routers[i].metrics);
    }
    for (unsigned i = 0; i < WORLD_REPLICAS; i++) {
        world_replica_close(i);
    }
    router_actions_free(&actions);
    lab_words_free(words);
}
