/* budget_world.c: see budget_world.h. */
#include "tests/unit/coordinator/accounting/budget_world.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "proto/levels.h"
#include "tests/unit/coordinator/accounting/budget_sums.h"
#include "tests/unit/coordinator/commands.h"

enum {
    FRAME_BYTES = 1 << 20,
    ARENA_BYTES = 1 << 20,
    CHUNK = 16, /* tokens that a request reserves at a time */
    PATIENCE_US = 2000000,
    FIRST_HOUR = 497000 / 24 * 24,
    NOBODY = WORLD_COORDINATORS
};

const struct world_budget world_budgets[WORLD_BUDGETS] = {
    {"tenant/a", PURSE_DAY},           {"tenant/a", PURSE_TOTAL_TOKENS}, {"key/111111111111", PURSE_DAY_TOKENS},
    {"key/222222222222", PURSE_TOTAL}, {"tenant/b", PURSE_MONTH},        {"tenant/b", PURSE_DAY}};

const char *const world_customers[WORLD_CUSTOMERS][WORLD_OWNERS] = {
    {"tenant/a", "key/111111111111"}, {"tenant/a", "key/222222222222"}, {"tenant/b", ""}};

/* ---- the log ----------------------------------------------------------------------------------------------------- */

static void propose_frame(struct world *world, struct bytes frame, size_t proposer)
{
    world->proposed = mem_realloc_array(world->proposed, world->proposed_count + 1, sizeof(*world->proposed));
    struct world_entry *entry = &world->proposed[world->proposed_count++];
    *entry = (struct world_entry){.proposer = proposer};
    buf_init(&entry->frame, FRAME_BYTES);
    buf_append_bytes(&entry->frame, frame);
}

static void propose(struct world *world, enum proto_opcode opcode, const void *command)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, FRAME_BYTES);
    assert_int_equal(proto_encode(&frame, opcode, command, &error), STATUS_OK);
    propose_frame(world, buf_bytes(&frame), NOBODY);
    buf_free(&frame);
}

void world_commit(struct world *world)
{
    struct fsm_outcome outcome;
    if (world->proposed_count == 0)
        return;
    if (world->log_count == world->log_capacity) {
        world->log_capacity = MAX_OF(2 * world->log_capacity, (size_t)64);
        world->log = mem_realloc_array(world->log, world->log_capacity, sizeof(*world->log));
    }
    struct world_entry *entry = &world->log[world->log_count++];
    *entry = world->proposed[0];
    memmove(world->proposed, world->proposed + 1, --world->proposed_count * sizeof(*world->proposed));
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, ARENA_BYTES);
    assert_int_equal(proto_decode(buf_bytes(&entry->frame), &arena, &message, NULL), STATUS_OK);
    struct world_sum before[WORLD_BUDGETS][WORLD_WINDOWS];
    memcpy(before, world->sums, sizeof(before));
    if (message.opcode == PROTO_CMD_LEDGER_RELEASE)
        sums_count_released(world, message.any.cmd_ledger_release.ledger);
    fsm_apply(&world->truth, world->log_count, buf_bytes(&entry->frame), &outcome);
    if (outcome.status != STATUS_OK)
        memcpy(world->sums, before, sizeof(before));
    arena_free(&arena);
    sums_set_hour(world, world->truth.hour);
    sums_follow_log(world);
    sums_check(world, "a command");
}

static void apply_next(struct world *world, size_t number)
{
    struct world_coordinator *coordinator = &world->coordinators[number];
    struct fsm_outcome outcome;
    struct world_entry *entry = &world->log[coordinator->applied++];
    fsm_apply(&coordinator->fsm, coordinator->applied, buf_bytes(&entry->frame), &outcome);
    if (entry->proposer == number) {
        entry->proposer = NOBODY;
        purses_done(&coordinator->purses);
    }
}

void world_elect(struct world *world, size_t leader, size_t kept)
{
    for (; kept > 0 && world->proposed_count > 0; kept--)
        world_commit(world);
    for (size_t i = 0; i < world->proposed_count; i++) {
        if (world->proposed[i].proposer != NOBODY)
            world->coordinators[world->proposed[i].proposer].has_lost = true;
        buf_free(&world->proposed[i].frame);
    }
    world->proposed_count = 0;
    world->leader = leader;
    purses_lead(&world->coordinators[leader].purses, true, world->now_us);
}

void world_depose(struct world *world, size_t coordinator)
{
    world->coordinators[coordinator].has_lost = false;
    purses_lead(&world->coordinators[coordinator].purses, false, world->now_us);
}

/* What it proposed may still come to be applied; nobody waits for that any more. */
static void forget_proposer(struct world *world, size_t coordinator)
{
    for (size_t i = 0; i < world->log_count; i++)
        world->log[i].proposer = world->log[i].proposer == coordinator ? NOBODY : world->log[i].proposer;
    for (size_t i = 0; i < world->proposed_count; i++)
        world->proposed[i].proposer = world->proposed[i].proposer == coordinator ? NOBODY : world->proposed[i].proposer;
}

/* Its state comes from a snapshot of its own. */
void world_restart_coordinator(struct world *world, size_t coordinator)
{
    struct world_coordinator *one = &world->coordinators[coordinator];
    struct buf snapshot;
    struct error error;
    uint8_t before[32], after[32];
    buf_init(&snapshot, 64 << 20);
    fsm_hash(&one->fsm, before);
    assert_int_equal(fsm_snapshot(&one->fsm, &snapshot, &error), STATUS_OK);
    fsm_free(&one->fsm);
    fsm_init(&one->fsm);
    assert_int_equal(fsm_restore(&one->fsm, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(&one->fsm, after);
    assert_memory_equal(before, after, sizeof(before));
    buf_free(&snapshot);
    forget_proposer(world, coordinator);
    world_depose(world, coordinator);
}

/* ---- backups ----------------------------------------------------------------------------------------------------- */

void world_back_up(struct world *world)
{
    struct error error;
    buf_clear(&world->backup);
    assert_int_equal(fsm_snapshot(&world->truth, &world->backup, &error), STATUS_OK);
}

static void begin_with_backup(const struct world *world, struct fsm *fsm)
{
    struct error error;
    assert_int_equal(fsm_restore(fsm, buf_bytes(&world->backup), &error), STATUS_OK);
    fsm_revive(fsm, world->log_count);
}

void world_restore(struct world *world)
{
    const uint64_t hour = world->truth.hour, incarnation = world->truth.incarnation;
    if (world->backup.length == 0)
        return;
    for (size_t i = 0; i < WORLD_BUDGETS; i++) {
        for (size_t j = 0; j <= world->windows[i] - world->first_windows[i]; j++) {
            struct world_sum *sum = &world->sums[i][j];
            sum->kept = MAX_OF(sum->kept, sum->allowed + sum->released);
        }
    }
    world_elect(world, 0, 0); /* what was proposed is lost */
    begin_with_backup(world, &world->truth);
    for (size_t i = 0; i < WORLD_COORDINATORS; i++) {
        forget_proposer(world, i);
        world_depose(world, i);
        begin_with_backup(world, &world->coordinators[i].fsm);
        world->coordinators[i].applied = world->log_count;
    }
    world_elect(world, 0, 0);
    struct proto_view_coordinator coordinator = {.name = BYTES_LITERAL("c9"), .raft_id = 1};
    const struct proto_cmd_cluster cluster = {
        .incarnation = incarnation + 1, .hour = hour, .coordinators = &coordinator, .coordinators_count = 1};
    propose(world, PROTO_CMD_CLUSTER, &cluster);
    world_turn(world, hour);
    while (world->proposed_count > 0)
        world_commit(world);
    while (world->coordinators[0].applied < world->log_count)
        apply_next(world, 0);
}

void world_release_awaited(struct world *world)
{
    for (size_t i = 0; i < world->truth.ledgers.count; i++) {
        const struct fsm_ledger *ledger = FSM_AT(world->truth.ledgers, fsm_ledger, i);
        const struct proto_cmd_ledger_release command = {.ledger = bytes_of(ledger->id, sizeof(ledger->id)),
                                                         .accepted = UINT64_MAX};
        size_t router = 0;
        while (router < WORLD_ROUTERS && !bytes_equal(wallet_ledger(&world->routers[router].wallet), command.ledger))
            router++;
        if (ledger->awaited && router == WORLD_ROUTERS)
            propose(world, PROTO_CMD_LEDGER_RELEASE, &command);
    }
}

/* ---- operators and clocks ---------------------------------------------------------------------------------------- */

void world_set_limit(struct world *world, size_t budget, uint64_t limit)
{
    const struct proto_cmd_budget_put command = {
        .owner = bytes_of_text(world_budgets[budget].owner), .kind = world_budgets[budget].kind, .limit = limit};
    propose(world, PROTO_CMD_BUDGET_PUT, &command);
}

void world_remove_budget(struct world *world, size_t budget)
{
    const struct proto_cmd_budget_remove command = {.owner = bytes_of_text(world_budgets[budget].owner),
                                                    .kind = world_budgets[budget].kind};
    propose(world, PROTO_CMD_BUDGET_REMOVE, &command);
}

void world_turn(struct world *world, uint64_t hour)
{
    assert_true(hour < world->first_hour + 24 * WORLD_WINDOWS);
    const struct proto_cmd_hour command = {.hour = hour};
    propose(world, PROTO_CMD_HOUR, &command);
}

void world_release(struct world *world, size_t router)
{
    const struct proto_cmd_ledger_release command = {.ledger = wallet_ledger(&world->routers[router].wallet),
                                                     .accepted = UINT64_MAX};
    propose(world, PROTO_CMD_LEDGER_RELEASE, &command);
}

/* ---- messages ---------------------------------------------------------------------------------------------------- */

void world_drop(struct world *world, size_t message)
{
    buf_free(&world->messages[message].frame);
    world->messages[message] = world->messages[--world->messages_count];
}

static void send_message(struct world *world, size_t router, size_t coordinator, bool is_answer, struct bytes frame)
{
    if (world->messages_count == WORLD_MESSAGES)
        world_drop(world, rng_below(&world->rng, WORLD_MESSAGES));
    struct world_message *message = &world->messages[world->messages_count++];
    *message = (struct world_message){.router = router, .coordinator = coordinator, .is_answer = is_answer};
    buf_init(&message->frame, FRAME_BYTES);
    buf_append_bytes(&message->frame, frame);
}

void world_step_coordinator(struct world *world, size_t number)
{
    struct world_coordinator *coordinator = &world->coordinators[number];
    struct buf frame;
    uint64_t router;
    if (coordinator->applied < world->log_count)
        apply_next(world, number);
    if (coordinator->has_lost) {
        coordinator->has_lost = false;
        purses_done(&coordinator->purses);
    }
    buf_init(&frame, FRAME_BYTES);
    if (purses_step(&coordinator->purses, &coordinator->fsm, world->now_us, &frame)) {
        if (number == world->leader)
            propose_frame(world, buf_bytes(&frame), number);
        else
            coordinator->has_lost = true; /* its majority has gone */
    }
    buf_clear(&frame);
    while (purses_answer(&coordinator->purses, &coordinator->fsm, &router, &frame)) {
        send_message(world, router, number, true, buf_bytes(&frame));
        buf_clear(&frame);
    }
    buf_free(&frame);
}

static void pay_ahead(struct world *world, struct world_router *router);

void world_deliver(struct world *world, size_t number, bool stays)
{
    const struct world_message *message = &world->messages[number];
    struct world_router *router = &world->routers[message->router];
    struct arena arena;
    struct proto_message decoded;
    arena_init(&arena, ARENA_BYTES);
    assert_int_equal(proto_decode(buf_bytes(&message->frame), &arena, &decoded, NULL), STATUS_OK);
    if (!message->is_answer) {
        purses_take(&world->coordinators[message->coordinator].purses, &decoded.any.purse_ask, message->router,
                    world->now_us);
    } else if (!router->down && !router->paused &&
               bytes_equal(decoded.any.purse_answer.ledger, wallet_ledger(&router->wallet))) {
        wallet_take(&router->wallet, &decoded.any.purse_answer);
        if (decoded.any.purse_answer.is_closed)
            pay_ahead(world, router);
        sums_check(world, "an answer");
    }
    arena_free(&arena);
    if (!stays)
        world_drop(world, number);
}

/* ---- routers ----------------------------------------------------------------------------------------------------- */

void world_show(struct world *world, size_t number)
{
    struct world_router *router = &world->routers[number];
    wallet_hear(&router->wallet, world->truth.incarnation);
    for (size_t i = 0; i < WORLD_BUDGETS; i++) {
        router->budgets[i] = 0;
        for (enum purse_kind kind = PURSE_DAY; kind < PURSE_KINDS; kind++)
            router->budgets[i] |=
                (uint32_t)(fsm_budget(&world->truth, bytes_of_text(world_budgets[i].owner), kind) != NULL) << kind;
    }
    wallet_stand_begin(&router->wallet, (struct wallet_sum){.money = 3 * world->first, .tokens = world->first});
    for (size_t i = 0; world->first > 0 && i < WORLD_BUDGETS; i++)
        (void)wallet_stand(&router->wallet, world_budgets[i].owner, router->budgets[i] & 1U << world_budgets[i].kind);
    for (size_t i = 0; i < WORLD_REQUESTS; i++) {
        struct world_request *request = &router->requests[i];
        uint32_t masks[REQUEST_OWNERS] = {0};
        for (size_t j = 0; j < WORLD_OWNERS * WORLD_BUDGETS; j++) {
            if (strcmp(world_budgets[j / 2].owner, request->hold.owners[j % 2]) == 0)
                masks[j % 2] = router->budgets[j / 2];
        }
        if (request->is_open) {
            const struct wallet_sum under_way = {.money = request->reserved * request->price,
                                                 .tokens = request->reserved};
            wallet_limit(&router->wallet, &request->hold, masks);
            wallet_widen(&router->wallet, &request->hold, masks, under_way);
        }
    }
}

/* What the budget has to pay for so much. */
static uint64_t due_of(const struct world_request *request, size_t budget, struct wallet_sum sum)
{
    const uint64_t amount = purse_is_of_tokens(world_budgets[budget].kind) ? sum.tokens : sum.money;
    uint64_t due = 0;
    for (size_t i = 0; i < WORLD_OWNERS; i++) {
        if (strcmp(request->hold.owners[i], world_budgets[budget].owner) == 0 &&
            (request->hold.budgets[i] >> world_budgets[budget].kind & 1) != 0)
            due = amount - MIN_OF(amount, request->hold.parts[i][world_budgets[budget].kind].paid);
    }
    return due;
}

/* Spends and counts it by itself. */
static void spend(struct world *world, struct world_router *router, struct world_request *request, uint64_t tokens)
{
    struct held before;
    uint64_t due[WORLD_BUDGETS], sent[WORLD_BUDGETS];
    const struct wallet_sum sum = {.money = tokens * request->price, .tokens = tokens};
    sums_look_at_held(world, router, 1, &before);
    for (size_t i = 0; i < WORLD_BUDGETS; i++)
        due[i] = due_of(request, i, sum);
    wallet_spend(&router->wallet, &request->hold, sum);
    sums_count_sent(world, router, &before, sent);
    assert_memory_equal(sent, due, sizeof(due));
    world->served += tokens;
    sums_check(world, "an answer to a client");
}

/* Its ledger was released: what is reserved counts as sent. */
static void pay_ahead(struct world *world, struct world_router *router)
{
    struct held before;
    uint64_t sent[WORLD_BUDGETS];
    sums_look_at_held(world, router, 1, &before);
    for (size_t i = 0; i < WORLD_REQUESTS; i++) {
        if (router->requests[i].is_open)
            wallet_pay_ahead(&router->wallet, &router->requests[i].hold);
    }
    sums_count_sent(world, router, &before, sent);
}

static void end_request(struct world_router *router, struct world_request *request)
{
    wallet_leave(&router->wallet, &request->hold);
    request->is_open = false;
}

static void reserve(struct world *world, struct world_router *router, struct world_request *request)
{
    const uint64_t tokens = request->asked_for.tokens;
    if (wallet_reserve(&router->wallet, &request->hold, request->asked_for, world->now_us)) {
        request->reserved += tokens;
        request->asked_for = (struct wallet_sum){0};
        request->waits_since_us = 0;
    } else if (request->waits_since_us == 0) {
        request->waits_since_us = world->now_us;
    } else if (world->now_us - request->waits_since_us > PATIENCE_US) {
        world->refused += request->reserved == 0;
        end_request(router, request);
    }
    sums_check(world, "a reservation");
}

static void ask_for(struct world_request *request, uint64_t tokens)
{
    request->asked_for = (struct wallet_sum){.money = tokens * request->price, .tokens = tokens};
}

static void step_request(struct world *world, struct world_router *router, struct world_request *request)
{
    if (request->reserved > 0) {
        const uint64_t tokens = 1 + rng_below(&world->rng, MIN_OF(request->reserved, request->left));
        spend(world, router, request, tokens);
        request->reserved -= tokens;
        request->left -= tokens;
    }
    if (request->left == 0) {
        end_request(router, request);
        return;
    }
    if (request->asked_for.tokens == 0 && request->reserved <= CHUNK / 2 && request->left > request->reserved)
        ask_for(request, MIN_OF((uint64_t)CHUNK, request->left - request->reserved));
    if (request->asked_for.tokens > 0)
        reserve(world, router, request);
}

bool world_begin(struct world *world, size_t number, size_t customer, uint64_t tokens, uint64_t price)
{
    struct world_router *router = &world->routers[number];
    size_t at = 0;
    while (at < WORLD_REQUESTS && router->requests[at].is_open)
        at++;
    if (at == WORLD_REQUESTS || router->down || router->paused || tokens == 0)
        return false;
    struct world_request *request = &router->requests[at];
    *request = (struct world_request){.is_open = true, .customer = customer, .price = price, .left = tokens};
    for (size_t i = 0; i < WORLD_OWNERS; i++) {
        snprintf(request->hold.owners[i], sizeof(request->hold.owners[i]), "%s", world_customers[customer][i]);
        request->hold.grace[i] = (struct wallet_sum){world->grace, world->grace};
        for (size_t j = 0; j < WORLD_BUDGETS; j++) {
            if (strcmp(world_budgets[j].owner, world_customers[customer][i]) == 0)
                request->hold.budgets[i] = router->budgets[j];
        }
    }
    ask_for(request, tokens); /* as a long prompt */
    reserve(world, router, request);
    return true;
}

void world_step_router(struct world *world, size_t number)
{
    struct world_router *router = &world->routers[number];
    struct proto_purse_ask ask;
    if (router->down || router->paused)
        return;
    if (router->wallet.is_released && wallet_is_settled(&router->wallet))
        sums_count_overdrawn(world, router);
    (void)wallet_renew(&router->wallet);
    for (size_t i = 0; i < WORLD_REQUESTS; i++) {
        if (router->requests[i].is_open)
            step_request(world, router, &router->requests[i]);
    }
    if (wallet_ask(&router->wallet, world->now_us, &ask)) {
        char name[8];
        struct buf frame;
        struct error error;
        snprintf(name, sizeof(name), "r%zu", number + 1);
        ask.router = bytes_of_text(name);
        buf_init(&frame, FRAME_BYTES);
        assert_int_equal(proto_encode(&frame, PROTO_PURSE_ASK, &ask, &error), STATUS_OK);
        for (size_t i = 0; i < WORLD_COORDINATORS; i++) { /* whoever believes to lead answers */
            if (world->coordinators[i].purses.leading)
                send_message(world, number, i, false, buf_bytes(&frame));
        }
        buf_free(&frame);
        sums_check(world, "a question");
    }
}

static void open_wallet(struct world_router *router)
{
    memset(router->requests, 0, sizeof(router->requests));
    assert_true(wallet_is_sound((const uint8_t *)router->page));
    wallet_open(&router->wallet, (uint8_t *)router->page, router->ledger);
}

void world_kill(struct world *world, size_t number)
{
    struct world_router *router = &world->routers[number];
    wallet_close(&router->wallet);
    open_wallet(router);
    sums_check(world, "a router's death");
}

void world_lose_ledger(struct world *world, size_t number)
{
    struct world_router *router = &world->routers[number];
    sums_count_overdrawn(world, router);
    wallet_close(&router->wallet);
    memset(router->page, 0, BOOK_PURSES_BYTES);
    for (size_t i = 0; i < sizeof(router->ledger); i++)
        router->ledger[i] = (uint8_t)rng_u64(&world->rng);
    open_wallet(router);
}

/* ---- the whole --------------------------------------------------------------------------------------------------- */

static void put_owners(struct world *world)
{
    static const char *const tenants[] = {"a", "b"}, *const keys[] = {"111111111111", "222222222222"};
    const struct proto_cmd_level level = {.level = PROTO_LEVEL, .version = BYTES_LITERAL(PROTO_LEVEL_VERSION)};
    propose(world, PROTO_CMD_LEVEL, &level);
    struct proto_view_coordinator coordinator = {.name = BYTES_LITERAL("c1"), .raft_id = 1};
    const struct proto_cmd_cluster cluster = {.incarnation = 7, .coordinators = &coordinator, .coordinators_count = 1};
    propose(world, PROTO_CMD_CLUSTER, &cluster);
    for (unsigned i = 1; i <= WORLD_ROUTERS; i++) {
        const char name[] = {'r', (char)('0' + i), '\0'};
        const uint8_t key[32] = {(uint8_t)i};
        const struct proto_cmd_member_put command = {
            .member = {.role = PROTO_MEMBER_ROUTER, .name = bytes_of_text(name), .key = bytes_of(key, sizeof(key))}};
        propose(world, PROTO_CMD_MEMBER_PUT, &command);
    }
    for (size_t i = 0; i < COUNT_OF(tenants); i++) {
        const uint8_t secret[32] = {0};
        const struct proto_cmd_tenant_put command = {
            .tenant = {.name = bytes_of_text(tenants[i]), .secret = bytes_of(secret, sizeof(secret))}};
        propose(world, PROTO_CMD_TENANT_PUT, &command);
    }
    for (size_t i = 0; i < COUNT_OF(keys); i++) {
        uint8_t hash[32] = {0};
        hash[0] = (uint8_t)i;
        const struct proto_cmd_key_put command = {
            .key = {.hash = bytes_of(hash, sizeof(hash)), .id = bytes_of_text(keys[i]), .tenant = BYTES_LITERAL("a")}};
        propose(world, PROTO_CMD_KEY_PUT, &command);
    }
}

struct world *world_new(uint64_t seed, const uint64_t limits[WORLD_BUDGETS])
{
    struct world *world = mem_new(struct world);
    rng_init(&world->rng, seed);
    world->now_us = 100000000;
    world->first_hour = FIRST_HOUR;
    sums_set_hour(world, FIRST_HOUR);
    fsm_init(&world->truth);
    buf_init(&world->backup, 64 << 20);
    for (size_t i = 0; i < WORLD_COORDINATORS; i++)
        fsm_init(&world->coordinators[i].fsm);
    put_owners(world);
    world_turn(world, FIRST_HOUR);
    for (size_t i = 0; i < WORLD_BUDGETS; i++) {
        if (limits[i] > 0)
            world_set_limit(world, i, limits[i]);
    }
    while (world->proposed_count > 0) {
        world->truth.hour = MAX_OF(world->truth.hour, world->first_hour);
        world_commit(world);
    }
    for (size_t i = 0; i < WORLD_ROUTERS; i++) {
        world->routers[i].page = mem_alloc(BOOK_PURSES_BYTES);
        wallet_open(&world->routers[i].wallet, (uint8_t *)world->routers[i].page, world->routers[i].ledger);
        world_lose_ledger(world, i);
        world_show(world, i);
    }
    purses_lead(&world->coordinators[0].purses, true, world->now_us);
    return world;
}

void world_free(struct world *world)
{
    for (size_t i = 0; i < WORLD_ROUTERS; i++) {
        wallet_close(&world->routers[i].wallet);
        mem_free(world->routers[i].page);
    }
    for (size_t i = 0; i < WORLD_COORDINATORS; i++) {
        purses_free(&world->coordinators[i].purses);
        fsm_free(&world->coordinators[i].fsm);
    }
    while (world->messages_count > 0)
        world_drop(world, 0);
    for (size_t i = 0; i < world->log_count; i++)
        buf_free(&world->log[i].frame);
    for (size_t i = 0; i < world->proposed_count; i++)
        buf_free(&world->proposed[i].frame);
    fsm_free(&world->truth);
    buf_free(&world->backup);
    mem_free(world->log);
    mem_free(world->proposed);
    mem_free(world);
}

void world_rest(struct world *world, uint64_t length_us)
{
    for (const uint64_t end_us = world->now_us + length_us; world->now_us < end_us;) {
        for (size_t i = 0; i < WORLD_ROUTERS; i++)
            world_step_router(world, i);
        while (world->messages_count > 0)
            world_deliver(world, 0, false);
        for (size_t i = 0; i < WORLD_COORDINATORS; i++)
            world_step_coordinator(world, i);
        while (world->proposed_count > 0)
            world_commit(world);
        for (size_t i = 0; i < WORLD_COORDINATORS; i++) {
            while (world->coordinators[i].applied < world->log_count)
                apply_next(world, i);
        }
        world->now_us += 3 * WORLD_TICK_US;
    }
    while (world->messages_count > 0)
        world_deliver(world, 0, false);
}
