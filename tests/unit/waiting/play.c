/* play: see play.h. */
#include "tests/unit/waiting/play.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/rng.h"
#include "sched/routing/hold.h"
#include "tests/unit/waiting/routers.h"

#define RETRY_S 2.0    /* after a refusal */
#define DRAIN_S 3600.0 /* by then every request must have ended */

struct client {
    struct rng rng;
    unsigned kind, key, adapter;
    unsigned place; /* the router or the server that has its request */
    uint64_t asked; /* how many requests it has made */
    uint64_t open;  /* the number of its request; 0: it pauses */
    uint32_t turns_left;
    double due_s; /* of its next request, or of giving up */
    ARRAY(uint32_t) text;
};

static struct {
    const struct load *load;
    struct play_run *run;
    bool is_direct;
    struct simserver *servers[WORLD_REPLICAS_MAX];
    ARRAY(struct client) clients;
    ARRAY(unsigned) present; /* the clients who have come, and are not done */
    struct rng arrivals[LOAD_KINDS_MAX];
    double arrival_s[LOAD_KINDS_MAX];
    uint64_t start_us, sent;
} play;

static struct map shed; /* the seconds that each refusal took, by name_of */

static double now_s(void)
{
    return (double)(world.now_us - play.start_us) / 1e6;
}

static uint64_t name_of(const struct client *client)
{
    return (uint64_t)(client - play.clients.items) << 32 | client->asked;
}

static double about(struct client *client, double mean)
{
    return mean * (0.5 + rng_unit(&client->rng));
}

/* ---- what clients get */

static struct play_request *request_of(uint64_t number)
{
    return &play.run->requests.items[number - 1];
}

static void take_token(struct play_request *request)
{
    if (request->tokens++ == 0) {
        request->first_s = request->last_s = now_s();
        play.clients.items[request->client].due_s = INFINITY;
    }
    request->gap_s = fmax(request->gap_s, now_s() - request->last_s);
    request->last_s = now_s();
    request->timely_tokens += now_s() < play.load->seconds;
}

static uint32_t count_after(struct bytes events, const char *name)
{
    const char *at = memmem(events.data, events.length, name, strlen(name));
    return at != NULL ? (uint32_t)strtoul(at + strlen(name), NULL, 10) : 0;
}

static void hear(uint64_t number, struct bytes events)
{
    struct play_request *request = request_of(number);
    const uint8_t *end = events.data + events.length;
    for (const uint8_t *at = events.data; (at = memchr(at, '~', (size_t)(end - at))) != NULL; at++) {
        take_token(request);
    }
    if (request->tokens == request->answer_tokens) {
        request->billed_tokens += count_after(events, "\"total_tokens\":") - count_after(events, "\"cached_tokens\":");
    }
}

static void note_call(uint64_t number, uint32_t cached_tokens)
{
    struct play_request *request = request_of(number);
    if (request->tokens == 0) {
        /* A prompt that was taken back may find what it has computed itself, which earns no discount. */
        const uint32_t known = MAX_OF(request->prompt_tokens - request->new_tokens, 1U) - 1;
        /* Without KV events, a closed call is billed by a guess. That may have forgotten a system prompt which few clients use. */
        const bool may_be_unknown = world.is_attached && known < play.load->kinds[request->kind].system_tokens;
        request->cached_tokens = may_be_unknown ? 0 : MIN_OF(cached_tokens, known - known % PREFIX_BLOCK_TOKENS);
        request->calls = 0;
    }
    request->calls++;
}

static void close_request(struct play_request *request, enum play_end how)
{
    struct client *client = &play.clients.items[request->client];
    request->end = how;
    if (request->tokens == 0) {
        request->first_s = request->last_s = now_s();
    }
    for (uint32_t i = 0; i < request->answer_tokens; i++) {
        *ARRAY_PUSH(&client->text) = '~';
    }
    client->open = 0;
    client->due_s = now_s() + about(client, play.load->kinds[client->kind].pause_s) + (how == PLAY_SHED ? RETRY_S : 0);
}

static void end(uint64_t number)
{
    struct play_request *request = request_of(number);
    if (request->tokens > 0) {
        CHECK(request->tokens == request->answer_tokens && (play.is_direct || request->billed_tokens > 0));
        close_request(request, PLAY_FINISHED);
        return;
    }
    const double took_s = now_s() - request->asked_s;
    CHECK(!play.is_direct);
    CHECK(map_put_u64(&shed, name_of(&play.clients.items[request->client]), mem_dup(&took_s, sizeof(took_s))) ==
          STATUS_OK);
    close_request(request, PLAY_SHED);
}

/* ---- what clients do */

/* Returns how many tokens it adds. Those who are there from the start are in the middle of their first conversation. */
static uint32_t write_turn(struct client *client, const struct load_kind *kind)
{
    const bool begins = client->turns_left == 0;
    const uint32_t tokens = (uint32_t)about(client, begins ? kind->prompt_tokens : kind->turn_tokens);
    if (begins) {
        client->text.count = 0;
        client->turns_left = MAX_OF(kind->turns, 1U);
        for (uint32_t i = 0; i < kind->system_tokens; i++) {
            *ARRAY_PUSH(&client->text) = 'Q' + client->kind;
        }
    }
    if (client->asked == 0 && kind->clients > 0) {
        client->turns_left -= (uint32_t)rng_below(&client->rng, client->turns_left);
    }
    for (uint32_t i = 0; i < tokens; i++) {
        *ARRAY_PUSH(&client->text) = 'A' + (uint32_t)(rng_u64(&client->rng) % 16);
    }
    client->text.items[0] = 'A'; /* world_is_line reads it */
    client->turns_left--;
    return tokens;
}

static void ask_server(struct client *client, struct play_request *request)
{
    static const char *const adapters[1 + ROUTERS_ADAPTERS] = {NULL, "1", "2", "3"};
    const double *refusal_s = map_get_u64(&shed, name_of(client));
    if (refusal_s != NULL) {
        close_request(request, PLAY_SHED);
        client->due_s += *refusal_s;
        return;
    }
    const struct simserver_prompt prompt = {client->text.items, request->prompt_tokens, request->answer_tokens,
                                            .adapter = adapters[client->adapter]};
    client->place = (unsigned)(play.sent++ % world.replicas);
    simserver_submit(play.servers[client->place], client->open, &prompt, world.now_us);
}

static void ask(struct client *client, const struct load_kind *kind)
{
    struct play_request *request = ARRAY_PUSH(&play.run->requests);
    *request = (struct play_request){.client = (unsigned)(client - play.clients.items),
                                     .kind = client->kind,
                                     .key = client->key,
                                     .asked_s = now_s()};
    request->new_tokens = write_turn(client, kind);
    request->prompt_tokens = (uint32_t)client->text.count;
    request->answer_tokens = (uint32_t)lround(about(client, kind->answer_tokens));
    CHECK(request->prompt_tokens + request->answer_tokens < WORLD_CONTEXT);
    client->asked++;
    client->open = play.run->requests.count;
    client->due_s = kind->patience_s > 0 ? now_s() + kind->patience_s : INFINITY;
    if (play.is_direct) {
        ask_server(client, request);
        return;
    }
    client->place = kind->is_batch ? 0 : (unsigned)(play.sent++ % world.routers);
    routers_ask(client->place,
                &(struct routers_request){client->open, client->key, client->adapter, kind->is_batch,
                                          client->text.items, request->prompt_tokens, request->answer_tokens});
}

static void give_up(const struct client *client)
{
    if (play.is_direct) {
        simserver_close(play.servers[client->place], client->open, world.now_us);
    } else {
        routers_leave(client->place, client->open);
    }
    close_request(request_of(client->open), PLAY_GIVEN_UP);
}

static void add_client(unsigned number)
{
    const struct load_kind *kind = &play.load->kinds[number];
    *ARRAY_PUSH(&play.present) = (unsigned)play.clients.count;
    struct client *client = ARRAY_PUSH(&play.clients);
    *client = (struct client){.kind = number};
    rng_init(&client->rng, rng_u64(&play.arrivals[number]));
    client->key = kind->owner * LOAD_KEYS_MAX + (unsigned)rng_below(&client->rng, MAX_OF(kind->keys, 1U));
    client->adapter = kind->first_adapter + (unsigned)rng_below(&client->rng, MAX_OF(kind->adapters, 1U));
    client->due_s = kind->clients > 0 ? 4 * kind->pause_s * rng_unit(&client->rng) : 0;
}

static void act(void)
{
    const double at_s = now_s();
    const bool is_over = at_s >= play.load->seconds;
    bool starts_lines = true;
    size_t kept = 0;
    for (unsigned i = 0; i < play.load->kinds_count && !is_over; i++) {
        while (play.load->kinds[i].per_s > 0 && play.arrival_s[i] <= at_s) {
            const unsigned burst = MAX_OF(play.load->kinds[i].burst, 1U);
            for (unsigned count = 0; count < burst; count++) {
                add_client(i);
            }
            play.arrival_s[i] -= burst * log1p(-rng_unit(&play.arrivals[i])) / play.load->kinds[i].per_s;
        }
    }
    for (size_t i = 0; i < play.present.count; i++) {
        struct client *client = &play.clients.items[play.present.items[i]];
        const struct load_kind *kind = &play.load->kinds[client->kind];
        const bool is_done = is_over || (kind->clients == 0 && client->asked > 0 && client->turns_left == 0);
        if (client->open == 0 && is_done) {
            ARRAY_FREE(&client->text);
            continue;
        }
        play.present.items[kept++] = play.present.items[i];
        if (at_s < client->due_s) {
            continue;
        }
        if (kind->is_batch && !play.is_direct) {
            starts_lines = starts_lines && routers_start_line(0);
        }
        if (client->open != 0) {
            give_up(client);
        } else if (starts_lines || !kind->is_batch) {
            ask(client, kind);
        }
    }
    play.present.count = kept;
}

/* ---- the runs */

static void pass_servers(void)
{
    world.now_us += ROUTERS_PASS_US;
    for (unsigned i = 0; i < world.replicas; i++) {
        for (struct simserver_output output; simserver_next(play.servers[i], world.now_us, &output);) {
            if (output.kind == SIMSERVER_END) {
                end(output.call);
            } else if (output.tokens > 0) {
                take_token(request_of(output.call));
            }
        }
    }
    act();
}

static void play_clients(struct play_run *run, bool is_direct, unsigned timing)
{
    *run = (struct play_run){0};
    play.run = run;
    play.is_direct = is_direct;
    play.start_us = world.now_us;
    play.sent = timing;
    for (unsigned i = 0; i < play.load->kinds_count; i++) {
        rng_init(&play.arrivals[i], ~(world.seed * LOAD_KINDS_MAX + i));
        play.arrival_s[i] = timing * (i + 1) * ROUTERS_PASS_US / 1e6;
        for (unsigned count = 0; count < play.load->kinds[i].clients; count++) {
            add_client(i);
        }
    }
    while (now_s() < play.load->seconds || play.present.count > 0) {
        CHECK(now_s() < DRAIN_S);
        if (is_direct) {
            pass_servers();
        } else {
            routers_pass(act);
        }
    }
    ARRAY_FREE(&play.clients);
    ARRAY_FREE(&play.present);
}

static void play_shoal(struct play_run *run, unsigned timing)
{
    const struct load *load = play.load;
    struct routers_config config = {.keys_count = ROUTERS_KEYS_MAX,
                                    .hold_us = HOLD_CACHES_S * 1000000ULL,
                                    .hear = hear,
                                    .end = end,
                                    .note_call = note_call};
    for (const struct load_kind *kind = load->kinds; kind < load->kinds + load->kinds_count; kind++) {
        for (unsigned i = 0; i < LOAD_KEYS_MAX; i++) {
            config.keys[kind->owner * LOAD_KEYS_MAX + i] = (struct routers_key){kind->tenant, kind->tier};
        }
    }
    routers_open(&config);
    routers_idle(1);
    play_clients(run, false, timing);
    routers_close();
    run->has_held = world.has_held;
}

static void play_direct(struct play_run *run, unsigned timing)
{
    world.is_attached = true; /* nobody reads their events */
    for (unsigned i = 0; i < world.replicas; i++) {
        play.servers[i] = world_new_server(i);
    }
    play_clients(run, true, timing);
    for (unsigned i = 0; i < world.replicas; i++) {
        simserver_free(play.servers[i]);
    }
}

void play_both(const struct load *load, struct play_run *shoal, struct play_run *direct)
{
    play.load = load;
    world = load->fleet;
    map_init(&shed, SIZE_MAX);
    if (load->is_floor) {
        play_direct(shoal, load->timing + 1);
    } else {
        play_shoal(shoal, load->timing);
    }
    play_direct(direct, load->timing);
    void *refusal_s;
    for (size_t at = 0; map_next(&shed, &at, NULL, &refusal_s);) {
        mem_free(refusal_s);
    }
    map_free(&shed);
}
