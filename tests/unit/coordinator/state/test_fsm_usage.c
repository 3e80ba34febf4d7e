/* Promises of what tenants used: each batch counts once, whatever is repeated, lost or out of order; no sum is lost when
 * there is no room for a row; whoever pages sees each row once; prices travel with models and nodes. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "base/rng.h"
#include "coordinator/accounting/usage.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"

enum { HOUR = 490000, LEDGERS = 4, BATCHES = 40 };

static enum status tell_hour(struct fsm *fsm, uint64_t hour)
{
    const struct proto_cmd_hour command = {.hour = hour};
    return apply(fsm, PROTO_CMD_HOUR, &command);
}

static void start_with_hour(struct fsm *fsm)
{
    start(fsm);
    assert_int_equal(tell_hour(fsm, HOUR), STATUS_OK);
}

/* Its full table merges rows, as old logs must on a replay. */
static void start_at_level_7(struct fsm *fsm)
{
    fsm_init(fsm);
    assert_int_equal(
        apply(fsm, PROTO_CMD_LEVEL, &(struct proto_cmd_level){.level = 7, .version = BYTES_LITERAL("0.8.0")}),
        STATUS_OK);
    assert_int_equal(tell_hour(fsm, HOUR), STATUS_OK);
}

static struct proto_usage_row row(const char *tenant, const char *key, const char *model, uint64_t tokens)
{
    return (struct proto_usage_row){.hour = HOUR,
                                    .tenant = bytes_of_text(tenant),
                                    .key = bytes_of_text(key),
                                    .model = bytes_of_text(model),
                                    .requests = 1,
                                    .input_tokens = tokens,
                                    .output_tokens = 2 * tokens,
                                    .pinned_token_hours = 5 * tokens,
                                    .amount = 3 * tokens};
}

static enum status report(struct fsm *fsm, uint8_t ledger, uint64_t number, uint64_t oldest,
                          struct proto_usage_row *rows, size_t count)
{
    const uint8_t id[16] = {ledger};
    const struct proto_cmd_usage command = {.ledger = bytes_of(id, sizeof(id)),
                                            .router = BYTES_LITERAL("r1"),
                                            .number = number,
                                            .oldest = oldest,
                                            .rows = rows,
                                            .rows_count = count};
    return apply(fsm, PROTO_CMD_USAGE, &command);
}

static uint64_t sum_of(const struct fsm *fsm)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < fsm->usage_count; i++) {
        sum += fsm->usage[i]->input_tokens;
        assert_int_equal(fsm->usage[i]->amount, 3 * fsm->usage[i]->input_tokens);
        assert_int_equal(fsm->usage[i]->pinned_token_hours, 5 * fsm->usage[i]->input_tokens);
    }
    return sum;
}

static void test_a_batch_counts_once(void **state)
{
    (void)state;
    struct fsm fsm;
    struct proto_usage_row one = row("t", "k", "m", 5);
    const uint8_t id[16] = {1};
    start(&fsm);
    assert_int_equal(report(&fsm, 1, 1, 1, &one, 1), STATUS_BUSY); /* of which hour? */
    assert_int_equal(tell_hour(&fsm, HOUR), STATUS_OK);
    assert_int_equal(tell_hour(&fsm, HOUR), STATUS_CONFLICT);
    assert_int_equal(report(&fsm, 1, 0, 0, &one, 1), STATUS_INVALID);
    assert_int_equal(report(&fsm, 1, 1, 1, &one, 1), STATUS_OK);
    assert_int_equal(report(&fsm, 1, 1, 1, &one, 1), STATUS_EXISTS);
    assert_int_equal(report(&fsm, 1, 3, 2, &one, 1), STATUS_CONFLICT); /* it has batch 2 still */
    assert_int_equal(sum_of(&fsm), 5);
    assert_int_equal(report(&fsm, 1, 4, 4, &one, 1), STATUS_OK); /* what came before is gone for good */
    assert_int_equal(sum_of(&fsm), 10);
    assert_int_equal(fsm.usage_count, 1);
    assert_int_equal(fsm_usage_number(&fsm, bytes_of(id, 16)), 4);
    assert_int_equal(FSM_AT(fsm.ledgers, fsm_ledger, 0)->missed, 2);
    assert_true(fsm.view_index < fsm.index); /* no router fetches a view for this */
    fsm_free(&fsm);
}

/* Four ledgers whose reports are repeated, lost and late, some of whose batches are gone before they were taken. */
static void test_the_state_is_the_sum_of_the_batches(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 50) {
        struct rng rng;
        struct fsm fsm;
        uint64_t oldest[LEDGERS], expected = 0, counted[LEDGERS] = {0};
        rng_init(&rng, seed);
        start_with_hour(&fsm);
        for (size_t i = 0; i < LEDGERS; i++) {
            oldest[i] = 1;
        }
        for (unsigned step = 0; step < LEDGERS * BATCHES * 4; step++) {
            const uint8_t ledger = (uint8_t)rng_below(&rng, LEDGERS);
            if (rng_below(&rng, 20) == 0) {
                oldest[ledger]++; /* lost, or dropped because the log has it */
            }
            const uint64_t number = oldest[ledger] + rng_below(&rng, 4);
            struct proto_usage_row rows[2] = {row("t", "a", "m", number), row("t", "b", "m", 100 * ledger)};
            const bool counts = number == counted[ledger] + 1 || (number > counted[ledger] && number == oldest[ledger]);
            assert_int_equal(report(&fsm, ledger, number, oldest[ledger], rows, 2) == STATUS_OK, counts);
            if (counts) {
                counted[ledger] = number;
                expected += number + 100 * ledger;
            }
            assert_int_equal(sum_of(&fsm), expected);
        }
        fsm_free(&fsm);
    }
}

static void test_clocks_ahead_count_now(void **state)
{
    (void)state;
    struct fsm fsm;
    struct proto_usage_row rows[3] = {row("t", "k", "m", 1), row("t", "k", "m", 2), row("t", "k", "m", 4)};
    rows[0].hour = HOUR + 8760;
    rows[1].hour = HOUR + 1; /* the cluster hears of a new hour a little late */
    rows[2].hour = HOUR - 50;
    start_with_hour(&fsm);
    assert_int_equal(report(&fsm, 1, 1, 1, rows, 3), STATUS_OK);
    assert_int_equal(fsm.usage_count, 3);
    assert_int_equal(fsm.usage[0]->hour, HOUR - 50);
    assert_int_equal(fsm.usage[1]->hour, HOUR);
    assert_int_equal(fsm.usage[1]->input_tokens, 1);
    assert_int_equal(fsm.usage[2]->hour, HOUR + 1);
    fsm_free(&fsm);
}

/* More keys, then more tenants, than there are rows. */
static void test_no_sum_is_lost_where_rows_are(void **state)
{
    (void)state;
    struct fsm fsm;
    struct proto_usage_row rows[512];
    char names[512][24];
    uint64_t number = 0;
    start_at_level_7(&fsm);
    for (size_t made = 0; made < 2 * FSM_USAGE_MAX; made += COUNT_OF(rows)) {
        const bool many_tenants = made >= FSM_USAGE_MAX + COUNT_OF(rows);
        for (size_t i = 0; i < COUNT_OF(rows); i++) {
            snprintf(names[i], sizeof(names[i]), "%zu", made + i);
            rows[i] = row(many_tenants ? names[i] : "t", names[i], "m", 1);
        }
        number++;
        assert_int_equal(report(&fsm, 1, number, number, rows, COUNT_OF(rows)), STATUS_OK);
        assert_int_equal(sum_of(&fsm), made + COUNT_OF(rows));
    }
    assert_true(fsm.usage_count <= FSM_USAGE_MAX / 2 * 3 + 1);
    struct buf snapshot;
    struct error error;
    struct fsm same;
    uint8_t hashes[2][32];
    buf_init(&snapshot, 64 << 20);
    fsm_init(&same);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&same, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(&fsm, hashes[0]);
    fsm_hash(&same, hashes[1]);
    assert_memory_equal(hashes[0], hashes[1], 32);
    assert_int_equal(sum_of(&same), sum_of(&fsm));
    buf_free(&snapshot);
    fsm_free(&same);
    fsm_free(&fsm);
}

static void test_too_many_ledgers_forget_an_idle_one_at_level_4(void **state)
{
    (void)state;
    struct fsm fsm;
    struct proto_usage_row one = row("t", "k", "m", 1);
    fsm_init(&fsm);
    assert_int_equal(apply(&fsm, PROTO_CMD_LEVEL, &(struct proto_cmd_level){.level = 4}), STATUS_OK);
    assert_int_equal(tell_hour(&fsm, HOUR), STATUS_OK);
    for (unsigned i = 0; i <= FSM_LEDGERS_MAX; i++) {
        const uint8_t id[16] = {(uint8_t)i, (uint8_t)(i >> 8)};
        const struct proto_cmd_usage command = {
            .ledger = bytes_of(id, 16), .number = 1, .oldest = 1, .rows = &one, .rows_count = 1};
        assert_int_equal(apply(&fsm, PROTO_CMD_USAGE, &command), i < FSM_LEDGERS_MAX ? STATUS_OK : STATUS_LIMIT);
    }
    assert_int_equal(sum_of(&fsm), FSM_LEDGERS_MAX); /* the last one's router keeps what it has */
    assert_int_equal(tell_hour(&fsm, HOUR + 31 * 24), STATUS_OK);
    const uint8_t id[16] = {0, FSM_LEDGERS_MAX >> 8};
    const struct proto_cmd_usage command = {.ledger = bytes_of(id, 16), .number = 1, .oldest = 1};
    assert_int_equal(apply(&fsm, PROTO_CMD_USAGE, &command), STATUS_OK);
    assert_int_equal(fsm.ledgers.count, FSM_LEDGERS_MAX);
    fsm_free(&fsm);
}

static void test_pages_have_each_row_once(void **state)
{
    (void)state;
    struct fsm fsm;
    struct proto_usage_row rows[512];
    char names[512][12];
    uint64_t number = 0, sum = 0, pages = 0;
    start_with_hour(&fsm);
    for (size_t made = 0; made < 5120; made += 512) {
        for (size_t i = 0; i < 512; i++) {
            snprintf(names[i], sizeof(names[i]), "%zu", made + i);
            rows[i] = row("t", names[i], "m", 1);
        }
        number++;
        assert_int_equal(report(&fsm, 1, number, number, rows, 512), STATUS_OK);
    }
    struct segments none = {0};
    struct proto_usage_ask ask = {.request = 7};
    do {
        struct buf frame;
        struct arena arena;
        struct error error;
        struct proto_message message;
        buf_init(&frame, 4 << 20);
        arena_init(&arena, 4 << 20);
        assert_int_equal(usage_answer(&fsm, &none, &ask, &frame, &error), STATUS_OK);
        assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
        assert_int_equal(message.any.usage.request, 7);
        for (size_t i = 0; i < message.any.usage.rows_count; i++) {
            sum += message.any.usage.rows[i].input_tokens;
        }
        ask.after = message.any.usage.next;
        pages++;
        arena_free(&arena);
        buf_free(&frame);
    } while (ask.after != 0);
    assert_int_equal(sum, 5120);
    assert_int_equal(pages, 3);
    fsm_free(&fsm);
}

static struct proto_usage_row time_of(const char *node, const char *model, uint64_t from_s, uint64_t until_s)
{
    return (struct proto_usage_row){.hour = HOUR,
                                    .node = bytes_of_text(node),
                                    .model = bytes_of_text(model),
                                    .node_from_us = from_s * 1000000,
                                    .node_us = (until_s - from_s) * 1000000};
}

static uint64_t told_rows(const struct fsm *fsm, bool nodes)
{
    struct segments none = {0};
    const struct proto_usage_ask ask = {.nodes = nodes};
    struct buf frame;
    struct arena arena;
    struct error error;
    struct proto_message message;
    buf_init(&frame, 4 << 20);
    arena_init(&arena, 4 << 20);
    assert_int_equal(usage_answer(fsm, &none, &ask, &frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    for (size_t i = 0; i < message.any.usage.rows_count; i++) {
        assert_int_equal(message.any.usage.rows[i].node.length > 0, nodes);
    }
    const uint64_t count = message.any.usage.rows_count;
    arena_free(&arena);
    buf_free(&frame);
    return count;
}

/* Whatever it is cut into, an hour costs its price; and nobody's tokens are in it. */
static void test_a_nodes_hour_costs_its_price(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_hour(&fsm);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    const struct proto_cmd_node_price price = {.name = BYTES_LITERAL("n1"), .price_hour = 21000000001};
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE_PRICE, &price), STATUS_OK);
    uint64_t sum = 0, number = 0;
    for (uint64_t second = 0; second < 3600; second += 9) {
        struct proto_usage_row rows[3] = {time_of("n1", "", second, second + 7),
                                          time_of("n1", "m", second + 7, second + 9), row("t", "k", "m", 1)};
        number++;
        assert_int_equal(report(&fsm, 1, number, number, rows, 3), STATUS_OK);
    }
    struct proto_usage_row unknown = time_of("n2", "m", 0, 3600);
    assert_int_equal(report(&fsm, 2, 1, 1, &unknown, 1), STATUS_OK);
    assert_int_equal(fsm.usage_count, 4);
    for (size_t i = 0; i < fsm.usage_count; i++) {
        const struct fsm_usage *usage = fsm.usage[i];
        sum += strcmp(usage->node, "n1") == 0 ? usage->amount : 0;
        assert_int_equal(usage->node_us, usage->node[0] == '\0'           ? 0
                                         : strcmp(usage->node, "n2") == 0 ? 3600000000
                                         : usage->model[0] == '\0'        ? 2800000000
                                                                          : 800000000);
    }
    assert_int_equal(sum, price.price_hour);
    assert_int_equal(told_rows(&fsm, false), 1);
    assert_int_equal(told_rows(&fsm, true), 3);
    fsm_free(&fsm);
}

/* There is no room for models any more; work and idleness stay apart, also in a snapshot. */
static void test_a_full_state_still_tells_work_from_idleness(void **state)
{
    (void)state;
    struct fsm fsm, same;
    struct proto_usage_row rows[512];
    char names[512][24];
    struct buf snapshot;
    struct error error;
    uint64_t number = 0;
    start_at_level_7(&fsm);
    for (size_t made = 0; made < 3 * FSM_USAGE_MAX; made += COUNT_OF(rows)) {
        for (size_t i = 0; i < COUNT_OF(rows); i++) {
            snprintf(names[i], sizeof(names[i]), "%zu", made + i);
            rows[i] = i % 2 == 0 ? time_of("n1", names[i], 0, 2) : time_of("n1", "", 0, 1);
        }
        number++;
        assert_int_equal(report(&fsm, 1, number, number, rows, COUNT_OF(rows)), STATUS_OK);
    }
    assert_int_equal(fsm.usage_count, FSM_USAGE_MAX / 4 * 5 + 1);
    buf_init(&snapshot, 64 << 20);
    fsm_init(&same);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&same, buf_bytes(&snapshot), &error), STATUS_OK);
    uint64_t idle_us = 0, busy_us = 0;
    for (size_t i = 0; i < same.usage_count; i++) {
        *(same.usage[i]->model[0] == '\0' ? &idle_us : &busy_us) += same.usage[i]->node_us;
    }
    assert_int_equal(idle_us, FSM_USAGE_MAX * 1500000ull);
    assert_int_equal(busy_us, FSM_USAGE_MAX * 3000000ull);
    buf_free(&snapshot);
    fsm_free(&same);
    fsm_free(&fsm);
}

static void test_prices_travel(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    const struct proto_cmd_model_put put = {.model = {.name = BYTES_LITERAL("m"),
                                                      .path = BYTES_LITERAL("/m"),
                                                      .price_input = 1500,
                                                      .price_cached = 150,
                                                      .price_output = 6000}};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    struct proto_cmd_node_price price = {.name = BYTES_LITERAL("n1"), .price_hour = 21000000000};
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE_PRICE, &price), STATUS_OK);
    assert_int_equal(fsm.view_index, fsm.index);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_DOWN), STATUS_OK); /* what its agent says has no price */
    price.name = BYTES_LITERAL("n2");
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE_PRICE, &price), STATUS_NOT_FOUND);
    for (int i = 0; i < 2; i++) { /* the state's own, and out of its snapshot */
        struct buf frame;
        struct arena arena;
        struct error error;
        struct proto_message message;
        buf_init(&frame, 4 << 20);
        arena_init(&arena, 4 << 20);
        assert_int_equal(fsm_view(&fsm, &frame, &error), STATUS_OK);
        assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
        assert_int_equal(message.any.view.models[0].price_input, 1500);
        assert_int_equal(message.any.view.models[0].price_cached, 150);
        assert_int_equal(message.any.view.models[0].price_output, 6000);
        assert_int_equal(message.any.view.nodes[0].price_hour, 21000000000);
        buf_clear(&frame);
        assert_int_equal(fsm_snapshot(&fsm, &frame, &error), STATUS_OK);
        assert_int_equal(fsm_restore(&fsm, buf_bytes(&frame), &error), STATUS_OK);
        arena_free(&arena);
        buf_free(&frame);
    }
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_batch_counts_once),
        cmocka_unit_test(test_the_state_is_the_sum_of_the_batches),
        cmocka_unit_test(test_clocks_ahead_count_now),
        cmocka_unit_test(test_no_sum_is_lost_where_rows_are),
        cmocka_unit_test(test_too_many_ledgers_forget_an_idle_one_at_level_4),
        cmocka_unit_test(test_pages_have_each_row_once),
        cmocka_unit_test(test_a_nodes_hour_costs_its_price),
        cmocka_unit_test(test_a_full_state_still_tells_work_from_idleness),
        cmocka_unit_test(test_prices_travel),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
