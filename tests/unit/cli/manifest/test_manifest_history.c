/* Promises of the history: every change of what is wanted is in it, as what it changed, and `revert` makes things what they
 * were after any of them. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/rng.h"
#include "cli/manifest/manifest_history.h"
#include "cli/manifest/manifest_models.h"
#include "cli/manifest/manifest_trials.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"

enum { HISTORIES = 200, COMMANDS = 30, ARENA_BYTES = 64 << 20 };

static uint64_t some(struct rng *rng, uint64_t most)
{
    return rng_below(rng, 2) == 0 ? 0 : rng_below(rng, most) + 1;
}

static void change_key(struct fsm *fsm, struct rng *rng, const char *tenant)
{
    uint8_t hash[32];
    char owner[32] = "key/";
    memset(hash, (int)rng_below(rng, 5), sizeof(hash));
    crypto_hex(owner + 4, hash, 6);
    const struct proto_cmd_key_put put = {.key = {.hash = bytes_of(hash, 32),
                                                  .tenant = bytes_of_text(tenant),
                                                  .label = bytes_of_text(rng_below(rng, 2) == 0 ? "a" : "b"),
                                                  .expires_s = some(rng, 5000000000)}};
    const struct proto_cmd_budget_put budget = {.owner = bytes_of_text(owner),
                                                .model = bytes_of_text(rng_below(rng, 2) == 0 ? "m" : ""),
                                                .kind = rng_below(rng, 3),
                                                .limit = rng_below(rng, 5)};
    if (rng_below(rng, 2) == 0) {
        (void)apply(fsm, PROTO_CMD_KEY_PUT, &put);
    } else {
        (void)apply(fsm, PROTO_CMD_BUDGET_PUT, &budget);
    }
}

static void change_tenant(struct fsm *fsm, struct rng *rng, const char *tenant)
{
    static const uint8_t secret[32] = {1};
    char owner[32];
    snprintf(owner, sizeof(owner), "tenant/%s", tenant);
    const struct bytes model = bytes_of_text(rng_below(rng, 2) == 0 ? "m" : "");
    const struct proto_cmd_tenant_put put = {.tenant = {.name = bytes_of_text(tenant), .secret = bytes_of(secret, 32)}};
    const struct proto_cmd_limit_put limits = {
        .owner = bytes_of_text(owner), .model = model, .kinds = 7, .streams = some(rng, 9)};
    const struct proto_cmd_budget_remove budget = {
        .owner = bytes_of_text(owner), .model = model, .kind = rng_below(rng, 2)};
    const struct proto_cmd_budget_put more = {
        .owner = bytes_of_text(owner), .model = model, .kind = rng_below(rng, 2), .limit = 7};
    switch (rng_below(rng, 4)) {
    case 0:
        (void)apply(fsm, PROTO_CMD_TENANT_PUT, &put);
        break;
    case 1:
        (void)apply(fsm, PROTO_CMD_LIMIT_PUT, &limits);
        break;
    case 2:
        (void)apply(fsm, PROTO_CMD_BUDGET_PUT, &more);
        break;
    default:
        (void)apply(fsm, PROTO_CMD_BUDGET_REMOVE, &budget);
        break;
    }
}

/* Anything but what takes a key away: that can't be taken back. */
static void change_something(struct fsm *fsm, struct rng *rng)
{
    const char *const models[] = {"m", "n"}, *const tenants[] = {"t", "u"};
    const char *name = models[rng_below(rng, 2)], *tenant = tenants[rng_below(rng, 2)];
    struct proto_name alias = {BYTES_LITERAL("other")};
    const struct proto_cmd_model_put model = {.model = {.name = bytes_of_text(name),
                                                        .path = BYTES_LITERAL("/m"),
                                                        .replicas = 1 + rng_below(rng, 3),
                                                        .price_input = some(rng, 9),
                                                        .aliases = &alias,
                                                        .aliases_count = rng_below(rng, 2)}};
    const struct proto_cmd_model_remove gone = {.name = bytes_of_text(name)};
    const struct proto_cmd_node_price price = {.name = BYTES_LITERAL("n1"), .price_hour = some(rng, 5) * 1000000};
    const char *const owners[] = {"", "tenant/t", "tenant/u", "key/010101010101"}, *const urls[] = {"", "http://a",
                                                                                                    "http://b"};
    const struct proto_cmd_alert_put alert = {
        .alert = {.owner = bytes_of_text(owners[rng_below(rng, 4)]), .url = bytes_of_text(urls[rng_below(rng, 3)])}};
    struct proto_name label = {BYTES_LITERAL("gpu=h100")};
    const struct proto_cmd_node_labels labels = {
        .name = BYTES_LITERAL("n1"), .labels = &label, .labels_count = rng_below(rng, 2)};
    const struct proto_cmd_grace_put grace = {
        .owner = alert.alert.owner, .of_tokens = rng_below(rng, 2) == 0, .amount = some(rng, 5)};
    switch (rng_below(rng, 9)) {
    case 8:
        (void)apply(fsm, PROTO_CMD_GRACE_PUT, &grace);
        break;
    case 7:
        (void)apply(fsm, PROTO_CMD_NODE_LABELS, &labels);
        break;
    case 0:
        (void)apply(fsm, PROTO_CMD_MODEL_REMOVE, &gone);
        break;
    case 6:
        (void)apply(fsm, PROTO_CMD_ALERT_PUT, &alert);
        break;
    case 1:
        (void)apply(fsm, PROTO_CMD_NODE_PRICE, &price);
        break;
    case 2:
        change_key(fsm, rng, tenant);
        break;
    case 3:
        change_tenant(fsm, rng, tenant);
        break;
    default:
        (void)apply(fsm, PROTO_CMD_MODEL_PUT, &model);
        break;
    }
}

struct seen {
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    struct manifest_history history;
    struct buf text;
};

static void see(const struct fsm *fsm, struct seen *seen)
{
    struct error error = {0};
    buf_init(&seen->frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&seen->arena, ARENA_BYTES);
    assert_int_equal(fsm_fleet(fsm, &(struct proto_fleet_ask){.history = true}, &seen->frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&seen->frame), &seen->arena, &seen->message, &error), STATUS_OK);
    assert_int_equal(manifest_history_read(&seen->message.any.fleet, &seen->history, &error), STATUS_OK);
    buf_init(&seen->text, YAML_BYTES_MAX);
    manifest_write(&seen->history.present, &seen->text);
}

static void forget(struct seen *seen)
{
    buf_free(&seen->text);
    manifest_history_free(&seen->history);
    arena_free(&seen->arena);
    buf_free(&seen->frame);
}

static enum status revert(struct fsm *fsm, uint64_t index, size_t *lost)
{
    struct seen seen;
    struct manifest_revert back;
    struct manifest_command command;
    struct error error = {0};
    see(fsm, &seen);
    enum status status = manifest_history_revert(&seen.history, &seen.message.any.fleet, index, &back, &error);
    *lost = back.lost;
    if (status == STATUS_OK && back.changes.changing > 0) {
        status = manifest_changes_command(&back.changes, &seen.message.any.fleet, 7, &command, &error);
        assert_int_equal(status, STATUS_OK);
        status = apply(fsm, PROTO_CMD_APPLY, &command.apply);
        manifest_command_free(&command);
    }
    manifest_revert_free(&back);
    forget(&seen);
    return status;
}

static void test_any_change_can_be_taken_back(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, HISTORIES) {
        struct rng rng;
        struct fsm fsm;
        struct seen then, now;
        size_t lost;
        rng_init(&rng, seed);
        start(&fsm);
        assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
        for (size_t i = rng_below(&rng, COMMANDS); i > 0; i--) {
            change_something(&fsm, &rng);
        }
        const uint64_t index = fsm.index;
        see(&fsm, &then);
        for (size_t i = rng_below(&rng, COMMANDS); i > 0; i--) {
            change_something(&fsm, &rng);
        }
        assert_int_equal(revert(&fsm, index, &lost), STATUS_OK);
        see(&fsm, &now);
        if (!bytes_equal(buf_bytes(&then.text), buf_bytes(&now.text))) {
            fprintf(stderr, "then\n%s\nnow\n%s\n", buf_text(&then.text), buf_text(&now.text));
            fail();
        }
        forget(&then);
        forget(&now);
        fsm_free(&fsm);
    }
}

static void put_first_key(struct fsm *fsm)
{
    static const uint8_t secret[32] = {1}, hash[32] = {9};
    const struct proto_cmd_tenant_put tenant = {.tenant = {.name = BYTES_LITERAL("t"), .secret = bytes_of(secret, 32)}};
    const struct proto_cmd_key_put key = {.key = {.hash = bytes_of(hash, 32), .tenant = BYTES_LITERAL("t")}};
    assert_int_equal(apply(fsm, PROTO_CMD_TENANT_PUT, &tenant), STATUS_OK);
    assert_int_equal(apply(fsm, PROTO_CMD_KEY_PUT, &key), STATUS_OK);
}

static void test_a_revoked_key_stays_so(void **state)
{
    (void)state;
    struct fsm fsm;
    size_t lost;
    start(&fsm);
    put_first_key(&fsm);
    const uint64_t index = fsm.index;
    const struct proto_cmd_tenant_remove removed = {.name = BYTES_LITERAL("t")};
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_REMOVE, &removed), STATUS_OK);
    assert_int_equal(revert(&fsm, index, &lost), STATUS_OK);
    assert_int_equal(lost, 1);
    assert_non_null(fsm_tenant(&fsm, "t"));
    assert_int_equal(fsm.keys.count, 0);
    assert_int_equal(revert(&fsm, 0, &lost), STATUS_NOT_FOUND);          /* before there was a history */
    assert_int_equal(revert(&fsm, UINT64_MAX, &lost), STATUS_NOT_FOUND); /* not yet */
    fsm_free(&fsm);
}

static void test_events_are_what_they_changed(void **state)
{
    (void)state;
    struct fsm fsm;
    struct seen seen;
    start(&fsm);
    put_first_key(&fsm);
    assert_int_equal(put_model(&fsm, "a", "/a", 1), STATUS_OK);
    assert_int_equal(put_model(&fsm, "a", "/a", 1), STATUS_OK); /* as it is */
    assert_int_equal(put_model(&fsm, "a", "/a", 3), STATUS_OK);
    const struct proto_cmd_model_remove removed = {.name = BYTES_LITERAL("a")};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_REMOVE, &removed), STATUS_OK);
    see(&fsm, &seen);
    static const enum manifest_action actions[] = {MANIFEST_REMOVE, MANIFEST_CHANGE, MANIFEST_CREATE, MANIFEST_CREATE,
                                                   MANIFEST_CREATE}; /* the newest first */
    assert_int_equal(seen.history.count, COUNT_OF(actions));
    for (size_t i = 0; i < COUNT_OF(actions); i++) {
        assert_int_equal(seen.history.events[i].changes.changing, 1);
        assert_int_equal(seen.history.events[i].changes.list[0].action, actions[i]);
    }
    assert_int_equal(seen.history.events[1].changes.list[0].record.model.replicas, 3);
    assert_int_equal(seen.history.events[1].changes.list[0].present->record.model.replicas, 1);
    forget(&seen);
    fsm_free(&fsm);
}

/* The oldest go, and nobody gets back to before them; a copy of the state knows as much. */
static void test_it_is_bounded(void **state)
{
    (void)state;
    struct fsm fsm, other;
    struct buf snapshot;
    struct error error = {0};
    uint8_t one[32], two[32];
    size_t lost;
    start(&fsm);
    const uint64_t begin = fsm.index;
    for (uint64_t i = 0; i < FSM_HISTORY_MAX + 5; i++) {
        assert_int_equal(put_model(&fsm, "a", "/a", 1 + i % 2), STATUS_OK);
    }
    assert_int_equal(fsm.history_count, FSM_HISTORY_MAX);
    assert_int_equal(fsm.history_from, begin + 5);
    assert_int_equal(revert(&fsm, begin + 4, &lost), STATUS_NOT_FOUND);
    fsm_init(&other);
    buf_init(&snapshot, 64 << 20);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&other, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(&fsm, one);
    fsm_hash(&other, two);
    assert_memory_equal(one, two, sizeof(one));
    assert_int_equal(revert(&other, begin + 5, &lost), STATUS_OK);
    assert_int_equal(fsm_model(&other, "a")->spec->replicas, 1);
    buf_free(&snapshot);
    fsm_free(&other);
    fsm_free(&fsm);
}

/* Models that rest, roll out, turn into adapters, share aliases and name each other, and a node that goes. */
static void change_anything(struct fsm *fsm, struct rng *rng)
{
    static const char *const names[] = {"m", "n", "other"}, *const paths[] = {"/m", "/b", "/c"};
    const size_t which = rng_below(rng, 2);
    struct proto_name aliases[] = {{bytes_of_text(names[rng_below(rng, 3)])}, {BYTES_LITERAL("other")}};
    const bool is_adapter = rng_below(rng, 5) == 0;
    const struct proto_cmd_model_put put = {.model = {.name = bytes_of_text(names[which]),
                                                      .path = bytes_of_text(paths[rng_below(rng, 3)]),
                                                      .base = bytes_of_text(is_adapter ? "base" : ""),
                                                      .files = bytes_of_text(is_adapter ? "list" : ""),
                                                      .replicas_max = !is_adapter,
                                                      .canary = BYTES_LITERAL("50%"),
                                                      .fallback_model = bytes_of_text(names[1 - which]),
                                                      .weight = rng_below(rng, 2),
                                                      .aliases = aliases,
                                                      .aliases_count = some(rng, 2)}};
    const uint64_t draw = rng_below(rng, 20);
    if (draw == 0) {
        (void)apply(fsm, PROTO_CMD_NODE_REMOVE, &(struct proto_cmd_node_remove){.name = BYTES_LITERAL("n1")});
    } else if (draw < 4) {
        (void)apply(fsm, PROTO_CMD_MODEL_REST,
                    &(struct proto_cmd_model_rest){.name = put.model.name, .rest = PROTO_REST_RESTING});
    } else if (draw < 10) {
        (void)apply(fsm, PROTO_CMD_MODEL_PUT, &put);
    } else {
        change_something(fsm, rng);
    }
}

/* Applies the file. Returns how many things differed. */
static size_t converge(struct fsm *fsm, struct bytes text, enum status *verdict)
{
    struct seen seen;
    struct manifest wanted;
    struct manifest_changes changes;
    struct manifest_command command;
    struct error error = {0};
    see(fsm, &seen);
    const struct proto_fleet *fleet = &seen.message.any.fleet;
    manifest_init(&wanted);
    assert_int_equal(manifest_read(&wanted, text, &error), STATUS_OK);
    *verdict = manifest_compare(&seen.history.present, &wanted, false, &changes, &error);
    const size_t count = changes.changing;
    for (size_t i = 0; i < changes.count; i++) {
        struct proto_view_model *model = &changes.list[i].record.model;
        model->files = bytes_of_text(settings_are_of_adapter(model) ? "list" : "");
    }
    if (*verdict == STATUS_OK) {
        manifest_trials_end(fleet, false, &changes);
        assert_int_equal(manifest_changes_command(&changes, fleet, 7, &command, &error), STATUS_OK);
        *verdict = apply(fsm, PROTO_CMD_APPLY, &command.apply);
        manifest_command_free(&command);
    }
    manifest_changes_free(&changes);
    manifest_free(&wanted);
    forget(&seen);
    return count;
}

static void test_exports_apply_plans_hold_and_reverts_arrive_whatever_is_under_way(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, HISTORIES) {
        struct rng rng;
        struct fsm fsm, empty;
        struct seen then;
        enum status verdict;
        size_t lost;
        rng_init(&rng, seed);
        start(&fsm);
        start(&empty);
        assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
        for (uint64_t i = rng_below(&rng, COMMANDS); i > 0; i--) {
            change_anything(&fsm, &rng);
        }
        see(&fsm, &then);
        (void)converge(&empty, buf_bytes(&then.text), &verdict);
        assert_int_equal(verdict, STATUS_OK);
        assert_int_equal(converge(&empty, buf_bytes(&then.text), &verdict), 0);
        for (int i = 0; i < COMMANDS; i++) {
            change_anything(&fsm, &rng);
            if (i == COMMANDS / 2) {
                (void)converge(&fsm, buf_bytes(&then.text), &verdict);
            }
        }
        assert_int_equal(revert(&fsm, then.message.any.fleet.index, &lost), STATUS_OK);
        assert_int_equal(converge(&fsm, buf_bytes(&then.text), &verdict), 0);
        assert_int_equal(verdict, STATUS_OK);
        forget(&then);
        fsm_free(&empty);
        fsm_free(&fsm);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_exports_apply_plans_hold_and_reverts_arrive_whatever_is_under_way),
        cmocka_unit_test(test_any_change_can_be_taken_back), cmocka_unit_test(test_a_revoked_key_stays_so),
        cmocka_unit_test(test_events_are_what_they_changed), cmocka_unit_test(test_it_is_bounded)};
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
