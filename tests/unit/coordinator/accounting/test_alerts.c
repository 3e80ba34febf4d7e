/* Whoever should hear that half, four fifths or all of a budget is used up hears it once, whoever leads; whoever can't be reached
 * is tried again, less and less often, and not for ever. */
#include <string.h>

#include "base/crypto.h"
#include "base/json/json.h"
#include "coordinator/accounting/alerts.h"
#include "tests/unit/coordinator/commands.h"

enum { HOUR = 490008, DAY_H = 24, LIMIT = 1000, SECOND_US = 1000000 }; /* the first hour of a day: 2025-11-25 */

static const struct bytes TEAM = BYTES_LITERAL("tenant/team");

static void set_hour(struct fsm *fsm, uint64_t hour)
{
    assert_int_equal(apply(fsm, PROTO_CMD_HOUR, &(struct proto_cmd_hour){.hour = hour}), STATUS_OK);
}

static enum status set_limit(struct fsm *fsm, enum purse_kind kind, uint64_t limit)
{
    const struct proto_cmd_budget_put command = {.owner = TEAM, .kind = kind, .limit = limit};
    return apply(fsm, PROTO_CMD_BUDGET_PUT, &command);
}

static enum status set_url(struct fsm *fsm, const char *owner, const char *url)
{
    const struct proto_cmd_alert_put command = {.alert = {.owner = bytes_of_text(owner), .url = bytes_of_text(url)}};
    return apply(fsm, PROTO_CMD_ALERT_PUT, &command);
}

static void start_with_budget(struct fsm *fsm)
{
    const uint8_t secret[32] = {1};
    const struct proto_cmd_tenant_put tenant = {
        .tenant = {.name = BYTES_LITERAL("team"), .secret = bytes_of(secret, 32)}};
    const struct proto_cmd_member_put router = {
        .member = {.role = PROTO_MEMBER_ROUTER, .name = BYTES_LITERAL("r1"), .key = bytes_of(secret, 32)}};
    start(fsm);
    assert_int_equal(apply(fsm, PROTO_CMD_MEMBER_PUT, &router), STATUS_OK);
    set_hour(fsm, HOUR);
    assert_int_equal(apply(fsm, PROTO_CMD_TENANT_PUT, &tenant), STATUS_OK);
    assert_int_equal(set_limit(fsm, PURSE_DAY_TOKENS, LIMIT), STATUS_OK);
}

/* A router has spent so much today. */
static void spend(struct fsm *fsm, uint8_t ledger, uint64_t spent, bool is_used_up)
{
    const uint8_t id[16] = {ledger};
    struct proto_purse_row row = {.ledger = bytes_of(id, 16),
                                  .router = BYTES_LITERAL("r1"),
                                  .purse = {.owner = TEAM,
                                            .kind = PURSE_DAY_TOKENS,
                                            .window = purse_window(PURSE_DAY, fsm->hour),
                                            .spent = spent},
                                  .is_used_up = is_used_up};
    const struct proto_cmd_purses command = {.rows = &row, .rows_count = 1};
    assert_int_equal(apply(fsm, PROTO_CMD_PURSES, &command), STATUS_OK);
}

/* What the leader tells now, as bits of marks, when everything goes well. */
static unsigned tell_all(struct fsm *fsm, struct alerts *alerts, uint64_t now_us)
{
    struct alerts_event event;
    unsigned marks = 0;
    while (alerts_next(alerts, fsm, now_us, &event)) {
        struct buf frame;
        assert_true(event.is_first);
        assert_int_equal(marks >> event.mark & 1, 0);
        marks |= 1U << event.mark;
        assert_true(event.url[0] == '\0' || alerts_posted(alerts, &event, true, now_us));
        buf_init(&frame, 1 << 10);
        alerts_told(&event, &frame);
        assert_int_equal(apply_frame(fsm, buf_bytes(&frame)), STATUS_OK);
        assert_int_equal(apply_frame(fsm, buf_bytes(&frame)), STATUS_NOT_FOUND);
        buf_free(&frame);
    }
    return marks;
}

static void restart(struct fsm *fsm)
{
    struct buf snapshot;
    struct error error;
    uint8_t hashes[2][32];
    buf_init(&snapshot, 1 << 20);
    fsm_hash(fsm, hashes[0]);
    assert_int_equal(fsm_snapshot(fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(fsm, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(fsm, hashes[1]);
    assert_memory_equal(hashes[0], hashes[1], 32);
    buf_free(&snapshot);
}

static void test_each_mark_is_told_once(void **state)
{
    (void)state;
    struct fsm fsm;
    struct alerts alerts = {0};
    start_with_budget(&fsm);
    spend(&fsm, 1, 499, false);
    assert_int_equal(tell_all(&fsm, &alerts, 1), 0);
    spend(&fsm, 2, 1, false); /* all routers together */
    assert_int_equal(tell_all(&fsm, &alerts, 2), 1);
    spend(&fsm, 1, 700, false);
    restart(&fsm);
    alerts_free(&alerts); /* another leader, with another's state */
    assert_int_equal(tell_all(&fsm, &alerts, 3), 0);
    spend(&fsm, 1, 999, false);
    restart(&fsm);
    assert_int_equal(tell_all(&fsm, &alerts, 4), 6);
    restart(&fsm);
    alerts_free(&alerts);
    assert_int_equal(tell_all(&fsm, &alerts, 5), 0);
    set_hour(&fsm, HOUR + DAY_H);
    spend(&fsm, 1, 800, false);
    assert_int_equal(tell_all(&fsm, &alerts, 6), 3);
    alerts_free(&alerts);
    fsm_free(&fsm);
}

static void test_a_rest_that_pays_for_nothing_counts_as_used(void **state)
{
    (void)state;
    struct fsm fsm;
    struct alerts alerts = {0};
    start_with_budget(&fsm);
    spend(&fsm, 1, 940, true); /* somebody with a long prompt was refused */
    assert_int_equal(tell_all(&fsm, &alerts, 1), 3);
    spend(&fsm, 1, 960, false);
    assert_int_equal(tell_all(&fsm, &alerts, 2), 0);
    spend(&fsm, 1, 960, true);
    assert_int_equal(tell_all(&fsm, &alerts, 3), 4);
    spend(&fsm, 1, 1000, true);
    assert_int_equal(tell_all(&fsm, &alerts, 4), 0);
    alerts_free(&alerts);
    fsm_free(&fsm);
}

static void test_another_limit_has_marks_of_its_own(void **state)
{
    (void)state;
    struct fsm fsm;
    struct alerts alerts = {0};
    start_with_budget(&fsm);
    spend(&fsm, 1, 800, false);
    assert_int_equal(tell_all(&fsm, &alerts, 1), 3);
    assert_int_equal(set_limit(&fsm, PURSE_DAY_TOKENS, 1100), STATUS_OK); /* 72 %: half of it was told */
    assert_int_equal(tell_all(&fsm, &alerts, 2), 0);
    spend(&fsm, 1, 880, false);
    assert_int_equal(tell_all(&fsm, &alerts, 3), 2);
    assert_int_equal(set_limit(&fsm, PURSE_DAY_TOKENS, 880), STATUS_OK);
    assert_int_equal(tell_all(&fsm, &alerts, 4), 4);
    alerts_free(&alerts);
    fsm_free(&fsm);
}

/* The budget has gone before anybody could be told: the log forgets it without a word to anybody. */
static void test_a_removed_budget_is_not_told(void **state)
{
    (void)state;
    struct fsm fsm;
    struct alerts alerts = {0};
    struct alerts_event event;
    start_with_budget(&fsm);
    assert_int_equal(set_url(&fsm, "", "https://alerts.example/"), STATUS_OK);
    spend(&fsm, 1, 500, false);
    const struct proto_cmd_budget_remove command = {.owner = TEAM, .kind = PURSE_DAY_TOKENS};
    assert_int_equal(apply(&fsm, PROTO_CMD_BUDGET_REMOVE, &command), STATUS_OK);
    assert_true(alerts_next(&alerts, &fsm, 1, &event));
    assert_string_equal(event.url, "");
    alerts_free(&alerts);
    assert_int_equal(tell_all(&fsm, &alerts, 2), 1);
    fsm_free(&fsm);
}

static void test_pauses_grow_and_end(void **state)
{
    (void)state;
    struct fsm fsm;
    struct alerts alerts = {0};
    struct alerts_event event = {0};
    uint64_t now_us = 1, last_us = 0, pause_us = 0;
    unsigned tries = 0;
    start_with_budget(&fsm);
    assert_int_equal(set_url(&fsm, "tenant/team", "https://alerts.example/x?secret"), STATUS_OK);
    spend(&fsm, 1, 500, false);
    for (bool settled = false; !settled; now_us += SECOND_US / 2) {
        if (!alerts_next(&alerts, &fsm, now_us, &event)) {
            continue;
        }
        assert_int_equal(event.is_first, tries == 0);
        assert_string_equal(event.url, "https://alerts.example/x?secret");
        assert_true(tries < 2 || now_us - last_us >= pause_us);
        pause_us = now_us - last_us;
        last_us = now_us;
        tries++;
        settled = alerts_posted(&alerts, &event, false, now_us);
    }
    assert_int_equal(tries, ALERTS_TRIES);
    assert_in_range(now_us / SECOND_US, 3000, 7200);
    /* The log does not have it yet: it comes again, but goes to nobody. */
    while (!alerts_next(&alerts, &fsm, now_us, &event)) {
        now_us += SECOND_US;
    }
    assert_string_equal(event.url, "");
    assert_false(event.is_first);
    alerts_free(&alerts);
    fsm_free(&fsm);
}

/* Whoever answers nobody stands in nobody's way. */
static void test_the_least_tried_goes_first(void **state)
{
    (void)state;
    struct fsm fsm;
    struct alerts alerts = {0};
    struct alerts_event event;
    start_with_budget(&fsm);
    assert_int_equal(set_url(&fsm, "", "http://alerts.example"), STATUS_OK);
    spend(&fsm, 1, 500, false);
    assert_true(alerts_next(&alerts, &fsm, 1, &event));
    assert_false(alerts_posted(&alerts, &event, false, 1));
    spend(&fsm, 1, 800, false);
    assert_true(alerts_next(&alerts, &fsm, 100 * SECOND_US, &event));
    assert_int_equal(event.mark, 1);
    alerts_free(&alerts);
    fsm_free(&fsm);
}

static void test_addresses(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_budget(&fsm);
    assert_null(fsm_alert_url(&fsm, TEAM));
    assert_int_equal(set_url(&fsm, "tenant/other", "https://a.example"), STATUS_NOT_FOUND);
    assert_int_equal(set_url(&fsm, "*", "https://a.example"), STATUS_NOT_FOUND);
    assert_int_equal(set_url(&fsm, "", "ftp://a.example"), STATUS_INVALID);
    assert_int_equal(set_url(&fsm, "", "https://all.example"), STATUS_OK);
    assert_string_equal(fsm_alert_url(&fsm, TEAM), "https://all.example");
    assert_int_equal(set_url(&fsm, "tenant/team", "https://own.example"), STATUS_OK);
    restart(&fsm);
    assert_string_equal(fsm_alert_url(&fsm, TEAM), "https://own.example");
    assert_string_equal(fsm_alert_url(&fsm, BYTES_LITERAL("key/1")), "https://all.example");
    assert_int_equal(set_url(&fsm, "tenant/team", ""), STATUS_OK);
    assert_string_equal(fsm_alert_url(&fsm, TEAM), "https://all.example");
    assert_int_equal(set_url(&fsm, "tenant/team", "https://own.example"), STATUS_OK);
    const struct proto_cmd_tenant_remove command = {.name = BYTES_LITERAL("team")};
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_REMOVE, &command), STATUS_OK);
    assert_int_equal(fsm.alerts.count, 1);
    fsm_free(&fsm);
}

/* As one change of several, which are all forgotten when one is refused. */
static void test_addresses_in_many_changes(void **state)
{
    (void)state;
    struct fsm fsm;
    struct buf frames[2];
    struct error error;
    const struct proto_cmd_tenant_remove remove = {.name = BYTES_LITERAL("team")};
    const struct proto_cmd_alert_put put = {.alert = {.url = BYTES_LITERAL("https://a.example")}};
    start_with_budget(&fsm);
    assert_int_equal(set_url(&fsm, "tenant/team", "https://own.example"), STATUS_OK);
    for (size_t i = 0; i < 2; i++) {
        buf_init(&frames[i], 1 << 12);
    }
    assert_int_equal(proto_encode(&frames[0], PROTO_CMD_TENANT_REMOVE, &remove, &error), STATUS_OK);
    assert_int_equal(proto_encode(&frames[1], PROTO_CMD_ALERT_PUT, &put, &error), STATUS_OK);
    struct proto_change changes[] = {{buf_bytes(&frames[1])}, {buf_bytes(&frames[0])}, {buf_bytes(&frames[0])}};
    struct proto_cmd_apply many = {.changes = changes, .changes_count = 3};
    assert_int_equal(apply(&fsm, PROTO_CMD_APPLY, &many), STATUS_NOT_FOUND); /* it can't be removed twice */
    assert_string_equal(fsm_alert_url(&fsm, TEAM), "https://own.example");
    many.changes_count = 2;
    assert_int_equal(apply(&fsm, PROTO_CMD_APPLY, &many), STATUS_OK);
    assert_string_equal(fsm_alert_url(&fsm, TEAM), "https://a.example");
    for (size_t i = 0; i < 2; i++) {
        buf_free(&frames[i]);
    }
    fsm_free(&fsm);
}

static void assert_body(const struct alerts_event *event, const char *expected)
{
    struct buf body;
    struct json *json;
    struct error error;
    buf_init(&body, 1 << 12);
    alerts_write(event, &body);
    assert_string_equal(buf_text(&body), expected);
    assert_int_equal(json_parse(buf_bytes(&body), &json, &error), STATUS_OK);
    json_free(json);
    buf_free(&body);
}

static void test_bodies(void **state)
{
    (void)state;
    assert_body(&(struct alerts_event){.owner = "tenant/a\"b",
                                       .kind = PURSE_MONTH,
                                       .window = purse_window(PURSE_MONTH, HOUR),
                                       .spent = 4000000000001,
                                       .limit = 5000000000000,
                                       .mark = 1},
                "{\"event\":\"budget\",\"tenant\":\"a\\\"b\",\"budget\":\"month\",\"mark\":80,"
                "\"spent\":\"400.0000000001\",\"limit\":\"500.00\",\"renews\":\"2025-12-01T00:00:00Z\","
                "\"text\":\"Tenant a\\\"b has used 80 % of its budget \\\"month\\\": 400.0000000001 of 500.00\"}");
    assert_body(&(struct alerts_event){.owner = "tenant/t",
                                       .kind = PURSE_DAY_TOKENS,
                                       .window = purse_window(PURSE_DAY, HOUR),
                                       .spent = 5,
                                       .limit = 10},
                "{\"event\":\"budget\",\"tenant\":\"t\",\"budget\":\"tokens-day\",\"mark\":50,\"spent\":5,\"limit\":10,"
                "\"renews\":\"2025-11-26T00:00:00Z\","
                "\"text\":\"Tenant t has used 50 % of its budget \\\"tokens-day\\\": 5 of 10 tokens\"}");
    assert_body(
        &(struct alerts_event){.owner = "key/9f2c", .kind = PURSE_TOTAL_TOKENS, .spent = 100, .limit = 100, .mark = 2},
        "{\"event\":\"budget\",\"key\":\"9f2c\",\"budget\":\"tokens-total\",\"mark\":100,"
        "\"spent\":100,\"limit\":100,\"renews\":null,"
        "\"text\":\"Key 9f2c has used 100 % of its budget \\\"tokens-total\\\": 100 of 100 tokens\"}");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_mark_is_told_once),
        cmocka_unit_test(test_a_rest_that_pays_for_nothing_counts_as_used),
        cmocka_unit_test(test_another_limit_has_marks_of_its_own),
        cmocka_unit_test(test_a_removed_budget_is_not_told),
        cmocka_unit_test(test_pauses_grow_and_end),
        cmocka_unit_test(test_the_least_tried_goes_first),
        cmocka_unit_test(test_addresses),
        cmocka_unit_test(test_addresses_in_many_changes),
        cmocka_unit_test(test_bodies),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests_name("coordinator.alerts", tests, NULL, NULL) : 1;
}
