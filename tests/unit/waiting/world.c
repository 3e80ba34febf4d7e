/* world: its groups of clients; see world.h. */
#include "tests/unit/waiting/world.h"

#include <math.h>

#include "base/mem.h"
#include "base/rng.h"
#include "tests/unit/router/lab.h"
#include "tests/unit/waiting/routers.h"

enum { CLIENTS_MAX = 512, FIRST_ID = 'A' };

struct client {
    struct client_group *group;
    struct rng rng;
    unsigned router;
    uint64_t request; /* 0: it pauses */
    uint64_t asked_us, heard_us, due_us;
    uint64_t text; /* the seed of its prompt */
    uint32_t turn, prompt_tokens, answer_tokens, tokens;
};

static struct client clients[WORLD_GROUPS * CLIENTS_MAX];
static uint64_t requests;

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

static void hear(uint64_t request, struct bytes events)
{
    struct client *client = client_of(request);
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

static void end(uint64_t request)
{
    struct client *client = client_of(request);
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

/* ---- what clients do */

bool world_is_line(uint32_t first_id)
{
    return world.groups[first_id - FIRST_ID].is_batch;
}

static const uint32_t *prompt_of(const struct client *client)
{
    static uint32_t ids[WORLD_CONTEXT];
    struct rng rng;
    rng_init(&rng, client->text);
    ids[0] = FIRST_ID + (uint32_t)(client->group - world.groups);
    for (uint32_t i = 1; i < client->prompt_tokens; i++) {
        ids[i] = FIRST_ID + (uint32_t)rng_below(&rng, 26);
    }
    return ids;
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
    const unsigned spread = group->per_s > 0 ? client->turn++ + number : number;
    client->router = (group->first_router + spread % MAX_OF(group->routers, 1U)) % world.routers;
    if (group->awaits_idle && !routers_start_line(client->router)) {
        rest(client, 0);
        return;
    }
    client->request = ++requests * COUNT_OF(clients) + number;
    client->text = turn == 0 || client->text == 0 ? client->request : client->text;
    client->prompt_tokens = group->turns > 0 ? (turn + 1) * group->prompt_tokens : about(client, group->prompt_tokens);
    client->answer_tokens = about(client, group->answer_tokens);
    client->asked_us = world.now_us;
    client->tokens = 0;
    routers_ask(client->router, &(struct routers_request){.number = client->request,
                                                          .key = world.has_one_key ? 0 : number / CLIENTS_MAX,
                                                          .ids = prompt_of(client),
                                                          .prompt_tokens = client->prompt_tokens,
                                                          .answer_tokens = client->answer_tokens});
}

static void act(struct client *client)
{
    struct client_group *group = client->group;
    const double patience_s = group->patience_s;
    if (client->request == 0 && world.now_us >= (group->per_s > 0 ? group->due_us : client->due_us)) {
        group->due_us = group->per_s > 0 ? world.now_us + (uint64_t)(1e6 / group->per_s) - ROUTERS_PASS_US / 2 : 0;
        ask(client);
    } else if (client->request != 0 && client->tokens == 0 && patience_s > 0 &&
               since_s(client->asked_us) > patience_s) {
        routers_leave(client->router, client->request);
        client->group->got.gave_up++;
        rest(client, 0);
    }
}

static void act_all(void)
{
    for (size_t group = 0; group < WORLD_GROUPS; group++) {
        for (size_t i = 0; i < world.groups[group].clients; i++) {
            act(&clients[group * CLIENTS_MAX + i]);
        }
    }
}

/* ---- the test */

void world_open(void)
{
    /* The end of a hold would override every share. */
    struct routers_config config = {.keys_count = WORLD_GROUPS, .hold_us = UINT32_MAX, .hear = hear, .end = end};
    for (size_t i = 0; i < WORLD_GROUPS; i++) {
        config.keys[i] = (struct routers_key){world.groups[i].tenant, world.groups[i].tier};
    }
    world.replicas = 2;
    requests = 0;
    for (size_t i = 0; i < COUNT_OF(clients); i++) {
        clients[i] = (struct client){.group = &world.groups[i / CLIENTS_MAX], .due_us = UINT64_MAX};
        rng_init(&clients[i].rng, world.seed * COUNT_OF(clients) + i);
    }
    routers_open(&config);
    world_play(1);
    for (size_t i = 0; i < COUNT_OF(clients); i++) {
        rest(&clients[i], 0);
    }
}

void world_play(double seconds)
{
    for (const uint64_t end_us = world.now_us + (uint64_t)(1e6 * seconds); world.now_us < end_us;) {
        routers_pass(act_all);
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
            routers_leave(clients[i].router, clients[i].request);
        }
    }
    routers_close();
}
