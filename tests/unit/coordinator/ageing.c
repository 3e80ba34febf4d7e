/* ageing: see ageing.h. */
#include "tests/unit/coordinator/ageing.h"

#include "base/crypto.h"
#include "base/format.h"
#include "base/mem.h"
#include "coordinator/notes.h"
#include "coordinator/state/usage_block.h"

enum { FRAME_BYTES = 4 << 20, TEXTS = 8, ASKS_MAX = 20, FIRST_TOKENS = 100 };

#define TENANT BYTES_LITERAL("aged")

struct bytes ageing_secret(uint64_t number)
{
    static uint8_t secrets[TEXTS][32];
    static size_t next;
    uint8_t *secret = secrets[next++ % TEXTS];
    store_u64le(secret, (number + 1) * UINT64_C(0x9e3779b97f4a7c15));
    return bytes_of(secret, 32);
}

const char *ageing_owner(size_t key)
{
    static char owners[TEXTS][OWNER_NAME_BYTES];
    static size_t next;
    char *owner = owners[next++ % TEXTS];
    (void)format_into(owner, OWNER_NAME_BYTES, "key/");
    crypto_hex(owner + 4, ageing_secret(key).data, FSM_KEY_ID_MAX / 2);
    return owner;
}

static enum status commit(struct ageing *site, struct bytes frame)
{
    struct fsm_outcome outcome;
    fsm_apply(&site->fsm, site->fsm.index + 1, frame, &outcome);
    return outcome.status;
}

enum status ageing_apply(struct ageing *site, enum proto_opcode opcode, const void *command)
{
    struct buf inner;
    struct buf outer;
    struct arena arena;
    struct note note;
    struct proto_message message = {.opcode = PROTO_PROPOSE};
    buf_init(&inner, FRAME_BYTES);
    buf_init(&outer, FRAME_BYTES);
    arena_init(&arena, FRAME_BYTES);
    CHECK(proto_encode(&inner, opcode, command, NULL) == STATUS_OK);
    CHECK(!site->audits || proto_decode(buf_bytes(&inner), &arena, &message, NULL) == STATUS_OK);
    note_open(&note, &site->fsm, &message);
    const struct proto_cmd_once once = {.client = site->fsm.index,
                                        .sequence = 1,
                                        .seen_index = site->fsm.index,
                                        .who = BYTES_LITERAL("anna"),
                                        .wall_s = site->fsm.hour * 3600,
                                        .command = buf_bytes(&inner),
                                        .note = note_told(&note)};
    CHECK(proto_encode(&outer, PROTO_CMD_ONCE, &once, NULL) == STATUS_OK);
    const enum status status = commit(site, buf_bytes(fsm_is_operators_command(opcode) ? &outer : &inner));
    note_close(&note);
    arena_free(&arena);
    buf_free(&outer);
    buf_free(&inner);
    return status;
}

void ageing_open(struct ageing *site)
{
    site->now_us = 100000000;
    site->serial = site->keys;
    purses_lead(&site->purses, true, site->now_us);
    AGEING_DO(site, TENANT_PUT, tenant_put, .tenant = {.name = TENANT, .secret = ageing_secret(0)});
    for (size_t key = 0; key < site->keys; key++) {
        AGEING_DO(site, KEY_PUT, key_put, .key = {.hash = ageing_secret(key), .tenant = TENANT});
        AGEING_DO(site, BUDGET_PUT, budget_put, .owner = bytes_of_text(ageing_owner(key)), .kind = PURSE_TOTAL_TOKENS,
                  .limit = AGEING_LIMIT);
    }
    ageing_new_tokens(site);
}

void ageing_close(struct ageing *site)
{
    purses_free(&site->purses);
    fsm_free(&site->fsm);
}

void ageing_hours(struct ageing *site, uint64_t hours)
{
    AGEING_DO(site, HOUR, hour, .hour = site->fsm.hour + hours);
    site->now_us += hours * 3600000000;
    for (struct bytes rest = buf_bytes(&site->fsm.closed.bytes); rest.length > 0;) {
        struct usage_block block;
        struct arena arena;
        struct proto_message message;
        arena_init(&arena, FRAME_BYTES);
        CHECK(usage_block_check(rest, &block) == STATUS_OK);
        CHECK(proto_decode(usage_block_frame(rest), &arena, &message, NULL) == STATUS_OK);
        for (size_t i = 0; i < message.any.usage_block.rows_count; i++) {
            site->billed_tokens += message.any.usage_block.rows[i].row.output_tokens;
            site->billed_node_us += message.any.usage_block.rows[i].row.node_us;
        }
        arena_free(&arena);
        rest = bytes_of(rest.data + block.bytes, rest.length - block.bytes);
    }
}

void ageing_new_tokens(struct ageing *site)
{
    site->token = site->serial + 1;
    for (uint64_t role = PROTO_MEMBER_ROUTER; role <= PROTO_MEMBER_NODE; role++) {
        AGEING_DO(site, TOKEN_PUT, token_put, .key = ageing_secret(++site->serial), .role = role,
                  .length_s = UINT64_C(90) * 86400, .uses_max = FSM_USES_UNLIMITED, .ephemeral_s = 900);
    }
}

void ageing_rotate(struct ageing *site, size_t key)
{
    AGEING_DO(site, KEY_ROTATE, key_rotate, .id = bytes_of_text(ageing_owner(key) + 4),
              .hash = ageing_secret(++site->serial));
}

/* Twice, as when the acknowledgement is lost. */
static bool report(struct ageing *site, const uint8_t *id, const char *name, uint64_t number,
                   struct proto_usage_row row)
{
    const struct proto_cmd_usage usage = {.ledger = bytes_of(id, BOOK_ID_BYTES),
                                          .router = bytes_of_text(name),
                                          .number = number,
                                          .oldest = 1,
                                          .rows = &row,
                                          .rows_count = 1};
    (void)ageing_apply(site, PROTO_CMD_USAGE, &usage);
    return ageing_apply(site, PROTO_CMD_USAGE, &usage) == STATUS_EXISTS;
}

bool ageing_node(struct ageing *site)
{
    char text[32];
    uint8_t id[CRYPTO_HASH_BYTES];
    const uint64_t number = ++site->serial;
    (void)format_into(text, sizeof(text), "spot-%llu", (unsigned long long)number);
    const struct bytes name = bytes_of_text(text);
    crypto_blake2b(id, (struct bytes){0}, (struct bytes[]){BYTES_LITERAL("hours of node "), name}, 2);
    AGEING_DO(site, JOIN, join, .token = ageing_secret(site->token + 1), .name = name, .key = ageing_secret(number),
              .wall_s = site->fsm.hour * 3600);
    AGEING_DO(site, NODE, node, .node = {.name = name, .cores = 2, .incarnation = 1});
    const bool counts = report(site, id, text, 1, (struct proto_usage_row){.node = name, .node_us = AGEING_NODE_US});
    site->node_us += counts ? AGEING_NODE_US : 0;
    AGEING_DO(site, MEMBER_EXPIRE, member_expire, .key = ageing_secret(number));
    return counts;
}

static void open_wallet(const struct ageing *site, struct ageing_router *router)
{
    wallet_open(&router->wallet, router->page, router->id);
    wallet_stand_begin(&router->wallet, (struct wallet_sum){.tokens = FIRST_TOKENS});
    for (size_t key = 0; key < site->standing; key++) {
        (void)wallet_stand(&router->wallet, ageing_owner(key), 1 << PURSE_TOTAL_TOKENS);
    }
}

void ageing_boot(struct ageing *site, struct ageing_router *router, const char *name)
{
    *router = (struct ageing_router){.number = ++site->serial, .page = mem_alloc(BOOK_PURSES_BYTES)};
    memcpy(router->id, ageing_secret(router->number).data, sizeof(router->id));
    if (name != NULL) {
        (void)format_into(router->name, sizeof(router->name), "%s", name);
    } else {
        (void)format_into(router->name, sizeof(router->name), "pod-%llu", (unsigned long long)router->number);
        AGEING_DO(site, JOIN, join, .token = ageing_secret(site->token), .name = bytes_of_text(router->name),
                  .key = ageing_secret(router->number), .wall_s = site->fsm.hour * 3600);
    }
    open_wallet(site, router);
}

void ageing_restart(struct ageing *site, struct ageing_router *router)
{
    wallet_close(&router->wallet);
    CHECK(wallet_is_sound(router->page));
    open_wallet(site, router);
}

void ageing_talk(struct ageing *site, struct ageing_router *router)
{
    struct proto_purse_ask ask;
    struct buf frame;
    uint64_t channel;
    buf_init(&frame, FRAME_BYTES);
    site->now_us += WALLET_ASK_US;
    (void)wallet_renew(&router->wallet);
    if (wallet_ask(&router->wallet, site->now_us, &ask)) {
        ask.router = bytes_of_text(router->name);
        purses_take(&site->purses, &ask, 0, site->now_us);
    }
    if (purses_step(&site->purses, &site->fsm, site->now_us, &frame)) {
        (void)commit(site, buf_bytes(&frame));
        purses_done(&site->purses);
    }
    for (buf_clear(&frame); purses_answer(&site->purses, &site->fsm, &channel, &frame); buf_clear(&frame)) {
        struct arena arena;
        struct proto_message message;
        arena_init(&arena, FRAME_BYTES);
        CHECK(proto_decode(buf_bytes(&frame), &arena, &message, NULL) == STATUS_OK);
        if (bytes_equal(message.any.purse_answer.ledger, wallet_ledger(&router->wallet))) {
            wallet_take(&router->wallet, &message.any.purse_answer);
        }
        arena_free(&arena);
    }
    buf_free(&frame);
}

bool ageing_serve(struct ageing *site, struct ageing_router *router, size_t key, uint64_t tokens, bool has_leader)
{
    struct wallet_hold hold = {.budgets[1] = 1 << PURSE_TOTAL_TOKENS, .grace[1].tokens = AGEING_GRACE};
    (void)format_into(hold.owners[1], OWNER_NAME_BYTES, "%s", ageing_owner(key));
    bool is_served = false;
    for (size_t asks = 0; asks < ASKS_MAX && !is_served; asks++) {
        is_served = wallet_reserve(&router->wallet, &hold, (struct wallet_sum){.tokens = tokens + 1},
                                   site->now_us); /* one more than it uses */
        if (!is_served && has_leader) {
            ageing_talk(site, router);
        } else if (!is_served) {
            site->now_us += WALLET_ASK_US;
            (void)wallet_ask(&router->wallet, site->now_us, &(struct proto_purse_ask){0});
        }
    }
    if (is_served) {
        wallet_spend(&router->wallet, &hold, (struct wallet_sum){.tokens = tokens});
        site->tokens += tokens;
        CHECK(report(
            site, router->id, router->name, ++router->batches,
            (struct proto_usage_row){
                .tenant = TENANT, .key = bytes_of_text(hold.owners[1] + 4), .requests = 1, .output_tokens = tokens}));
    }
    wallet_leave(&router->wallet, &hold);
    return is_served;
}

void ageing_stop(struct ageing *site, struct ageing_router *router)
{
    router->wallet.ending = true;
    for (size_t asks = 0; !wallet_is_settled(&router->wallet); asks++) {
        CHECK(asks < ASKS_MAX);
        ageing_talk(site, router);
    }
    (void)ageing_apply(site, PROTO_CMD_MEMBER_EXPIRE,
                       &(struct proto_cmd_member_expire){.key = ageing_secret(router->number)});
}

void ageing_discard(struct ageing_router *router)
{
    wallet_close(&router->wallet);
    mem_free(router->page);
}
