/* Promises of a fleet's file, over random states of the coordinators' own state machine: what was exported changes nothing
 * when it is read back, and applied to any other state it makes that state the same, by one command of the log. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/rng.h"
#include "operate/manifest/manifest_changes.h"
#include "proto/backup.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"

enum { STATES = 1000, PAIRS = 300, ARENA_BYTES = 64 << 20, NAMES = 10 };

/* Files are longer than what cmocka prints. */
#define FAIL_WITH(...)                                                                                                 \
    do {                                                                                                               \
        fprintf(stderr, __VA_ARGS__);                                                                                  \
        fail();                                                                                                        \
    } while (0)

static uint64_t below(struct rng *rng, uint64_t most)
{
    return rng_below(rng, most);
}

/* Names that mean something else to some reader of YAML. */
static struct bytes a_name(struct rng *rng)
{
    static const char *const names[NAMES] = {"no",       "1e3",    "null", "~",    "search",
                                             "a:b#c\"d", "Zürich", "-",    "0x10", "12:30:45"};
    return bytes_of_text(names[below(rng, NAMES)]);
}

static struct bytes a_text(struct rng *rng)
{
    static const char *const texts[] = {
        "",          "null",          "ci runner",        " x ",      "a\nb\t\\ \"", "# no", "yes",
        "{a: 1}",    "\xe2\x80\xa8z", "\xf0\x9f\x90\x9f", "\x7f\x01", "\xc2\x85 ",   "!tag", "*a",
        "2027-01-01"};
    return bytes_of_text(texts[below(rng, COUNT_OF(texts))]);
}

static uint64_t some(struct rng *rng, uint64_t most)
{
    return below(rng, 2) == 0 ? 0 : below(rng, most) + 1;
}

static struct proto_name some_labels[] = {{{(const uint8_t *)"gpu=h100", 8}}, {{(const uint8_t *)"no=1", 4}}};

static void random_model(struct fsm *fsm, struct rng *rng, unsigned number)
{
    static const char *const kv_types[] = {"", "f16", "f32", "int8"}, *const formats[] = {"", "none", "mistral"};
    char alias[2][32];
    struct proto_name aliases[2];
    struct proto_cmd_model_put put = {.model = {.name = a_name(rng),
                                                .path = BYTES_LITERAL("/srv/mo dels/x"),
                                                .replicas = 1 + below(rng, 4),
                                                .ranks = some(rng, 4),
                                                .stages = some(rng, 3),
                                                .pool_tokens = some(rng, 100000),
                                                .context_tokens = some(rng, 100000),
                                                .kv_type = bytes_of_text(kv_types[below(rng, 4)]),
                                                .client_specials = below(rng, 2) == 0,
                                                .tool_format = bytes_of_text(formats[below(rng, 3)]),
                                                .reasoning_format = bytes_of_text(formats[below(rng, 3)]),
                                                .price_input = some(rng, 1000000),
                                                .price_cached = some(rng, 1000000),
                                                .price_output = some(rng, 1000000),
                                                .keep_answers_s = some(rng, 86400),
                                                .weight = some(rng, 3),
                                                .hedges = below(rng, 2) == 0,
                                                .aliases = aliases}};
    put.model.prefill_replicas = below(rng, put.model.replicas + 1);
    put.model.decode_replicas = below(rng, put.model.replicas - put.model.prefill_replicas + 1);
    put.model.keeps_room = below(rng, 2) == 0;
    put.model.on = some_labels;
    put.model.on_count = below(rng, 3);
    put.model.spread = below(rng, 2) == 0 ? BYTES_LITERAL("rack") : (struct bytes){0};
    for (size_t i = below(rng, 3); i < 2; i++) { /* few, so that models want each other's */
        snprintf(alias[i], sizeof(alias[i]), "alias-%u", (number + (unsigned)i) % 5);
        aliases[put.model.aliases_count++].name = bytes_of_text(alias[i]);
    }
    (void)apply(fsm, PROTO_CMD_MODEL_PUT, &put); /* refused where an alias is taken */
}

/* owner: "" for all that have none of their own */
static void random_alert(struct fsm *fsm, struct rng *rng, const char *owner)
{
    static const char *const urls[] = {"", "http://alerts/?a=%7B#b", "https://[::1]:9/x,y:z"};
    const struct proto_cmd_alert_put alert = {
        .alert = {.owner = bytes_of_text(owner), .url = bytes_of_text(urls[below(rng, COUNT_OF(urls))])}};
    (void)apply(fsm, PROTO_CMD_ALERT_PUT, &alert);
}

static void random_bounds(struct fsm *fsm, struct rng *rng, const char *owner)
{
    const struct proto_cmd_limit_put limits = {.owner = bytes_of_text(owner),
                                               .kinds = 7,
                                               .requests = some(rng, 1000),
                                               .tokens = some(rng, 1000000),
                                               .streams = some(rng, 32)};
    (void)apply(fsm, PROTO_CMD_LIMIT_PUT, &limits);
    for (size_t i = below(rng, 3); i > 0; i--) {
        const struct proto_cmd_budget_put budget = {
            .owner = bytes_of_text(owner), .kind = below(rng, BUDGET_KINDS), .limit = some(rng, 1000000000000)};
        (void)apply(fsm, PROTO_CMD_BUDGET_PUT, &budget);
    }
    const struct proto_cmd_grace_put grace = {
        .owner = bytes_of_text(owner), .of_tokens = below(rng, 2) == 0, .amount = some(rng, 1000000000000)};
    assert_int_not_equal(apply(fsm, PROTO_CMD_GRACE_PUT, &grace), STATUS_UNSUPPORTED);
    random_alert(fsm, rng, owner);
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct bytes model = bytes_of_text(FSM_AT(fsm->models, fsm_model, i)->name);
        const struct proto_cmd_limit_put limit = {
            .owner = limits.owner, .model = model, .kinds = 1, .requests = some(rng, 9)};
        const struct proto_cmd_budget_put budget = {
            .owner = limits.owner, .model = model, .kind = below(rng, BUDGET_KINDS), .limit = some(rng, 1000)};
        (void)apply(fsm, PROTO_CMD_LIMIT_PUT, &limit);
        if (below(rng, 3) == 0) {
            (void)apply(fsm, PROTO_CMD_BUDGET_PUT, &budget);
        }
    }
}

static void random_tenant(struct fsm *fsm, struct rng *rng, bool rotates)
{
    static const uint8_t secret[32] = {1};
    const struct bytes name = a_name(rng);
    char owner[96];
    const struct proto_cmd_tenant_put put = {.tenant = {.name = name, .secret = bytes_of(secret, 32)}};
    assert_int_equal(apply(fsm, PROTO_CMD_TENANT_PUT, &put), STATUS_OK);
    snprintf(owner, sizeof(owner), "tenant/%.*s", (int)name.length, (const char *)name.data);
    random_bounds(fsm, rng, owner);
    const struct proto_cmd_tenant_target target = {
        .name = name,
        .sets_ttft = true,
        .ttft_ms = some(rng, 5000),
        .sets_fallback = true,
        .takes_fallback = below(rng, 2) == 0,
        .sets_record = true,
        .record_s = some(rng, 5000),
        .sets_within = true,
        .within = bytes_of_text((const char *[]){"", "region=eu", "site=a"}[below(rng, 3)])};
    assert_int_equal(apply(fsm, PROTO_CMD_TENANT_TARGET, &target), STATUS_OK);
    for (size_t i = below(rng, 4); i > 0; i--) {
        uint8_t hash[32];
        char id[13];
        struct proto_name models[2];
        memset(hash, (int)below(rng, 12), sizeof(hash)); /* few, so that tenants have each other's */
        struct proto_cmd_key_put key = {.key = {.hash = bytes_of(hash, 32),
                                                .tenant = name,
                                                .label = a_text(rng),
                                                .models = models,
                                                .expires_s = some(rng, 4000000000),
                                                .tier = below(rng, 3),
                                                .scope = below(rng, 2)}};
        for (size_t j = below(rng, 3); j > 0 && fsm->models.count > 0; j--) {
            models[key.key.models_count++].name =
                bytes_of_text(FSM_AT(fsm->models, fsm_model, below(rng, fsm->models.count))->name);
        }
        assert_int_equal(apply(fsm, PROTO_CMD_KEY_PUT, &key),
                         fsm_revoked_has(&fsm->revoked, key.key.hash) ? STATUS_INVALID : STATUS_OK);
        crypto_hex(id, hash, 6);
        snprintf(owner, sizeof(owner), "key/%s", id);
        random_bounds(fsm, rng, owner);
        if (rotates && below(rng, 4) == 0) {
            memset(hash + 1, (int)below(rng, 200) + 20, sizeof(hash) - 1);
            const struct proto_cmd_key_rotate rotate = {
                .id = bytes_of_text(id), .hash = bytes_of(hash, 32), .overlap_end_s = some(rng, 4000000000)};
            (void)apply(fsm, PROTO_CMD_KEY_ROTATE, &rotate);
        }
    }
}

/* rotates: some keys have other hashes than their first. */
static void random_state(struct fsm *fsm, struct rng *rng, bool rotates)
{
    start(fsm);
    random_alert(fsm, rng, "");
    for (size_t i = 0; i < 3; i++) {
        const char *const nodes[] = {"n1", "n2", "null"};
        const struct proto_cmd_node_price price = {.name = bytes_of_text(nodes[i]),
                                                   .price_hour = some(rng, 100000) * 1000000};
        assert_int_equal(put_node(fsm, nodes[i], PROTO_NODE_UP), STATUS_OK);
        assert_int_equal(apply(fsm, PROTO_CMD_NODE_PRICE, &price), STATUS_OK);
        const struct proto_cmd_node_labels labels = {
            .name = bytes_of_text(nodes[i]), .labels = some_labels, .labels_count = below(rng, 3)};
        assert_int_equal(apply(fsm, PROTO_CMD_NODE_LABELS, &labels), STATUS_OK);
        const struct proto_cmd_node_copies copies = {.name = bytes_of_text(nodes[i]), .copies = below(rng, 3)};
        assert_int_equal(apply(fsm, PROTO_CMD_NODE_COPIES, &copies), STATUS_OK);
        const struct proto_cmd_node_power power = {.name = bytes_of_text(nodes[i]), .power = below(rng, 2)};
        assert_int_equal(apply(fsm, PROTO_CMD_NODE_POWER, &power), STATUS_OK);
    }
    for (unsigned i = (unsigned)below(rng, 6); i > 0; i--) {
        random_model(fsm, rng, i);
    }
    for (size_t i = below(rng, 6); i > 0; i--) {
        random_tenant(fsm, rng, rotates);
    }
}

/* A state as an operator gets it. */
struct seen {
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    struct manifest manifest;
    struct buf text;
};

static void see(const struct fsm *fsm, struct seen *seen)
{
    struct error error;
    buf_init(&seen->frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&seen->arena, ARENA_BYTES);
    assert_int_equal(fsm_fleet(fsm, &(struct proto_fleet_ask){.request = 1}, &seen->frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&seen->frame), &seen->arena, &seen->message, &error), STATUS_OK);
    manifest_init(&seen->manifest);
    manifest_take(&seen->manifest, &seen->message.any.fleet);
    buf_init(&seen->text, YAML_BYTES_MAX);
    manifest_write(&seen->manifest, &seen->text);
}

static void forget(struct seen *seen)
{
    buf_free(&seen->text);
    manifest_free(&seen->manifest);
    arena_free(&seen->arena);
    buf_free(&seen->frame);
}

static void read_back(const struct seen *seen, struct manifest *file)
{
    struct error error = {0};
    manifest_init(file);
    const enum status status = manifest_read(file, buf_bytes(&seen->text), &error);
    if (status != STATUS_OK) {
        FAIL_WITH("%s in\n%s", error.text, buf_text(&seen->text));
    }
}

static void test_an_export_changes_nothing(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, STATES) {
        struct rng rng;
        struct fsm fsm;
        struct seen seen;
        struct manifest file;
        rng_init(&rng, seed);
        random_state(&fsm, &rng, true);
        see(&fsm, &seen);
        read_back(&seen, &file);
        for (int prune = 0; prune < 2; prune++) {
            struct manifest_changes changes;
            struct error error = {0};
            const enum status status = manifest_compare(&seen.manifest, &file, prune != 0, &changes, &error);
            if (status != STATUS_OK || changes.count != 0) {
                FAIL_WITH("%s: %zu changes by\n%s", error.text, changes.count, buf_text(&seen.text));
            }
            manifest_changes_free(&changes);
        }
        manifest_free(&file);
        forget(&seen);
        fsm_free(&fsm);
    }
}

static void test_any_state_becomes_as_the_file_says(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, PAIRS) {
        struct rng rng;
        struct fsm from, to;
        struct seen before, wanted, after;
        struct manifest file;
        struct manifest_changes changes;
        struct manifest_command command;
        struct fsm_outcome outcome;
        struct buf frame;
        struct error error = {0};
        rng_init(&rng, seed);
        random_state(&from, &rng, false);
        random_state(&to, &rng, false);
        see(&from, &before);
        see(&to, &wanted);
        read_back(&wanted, &file);
        enum status status = manifest_compare(&before.manifest, &file, true, &changes, &error);
        if (status == STATUS_OK) {
            status = manifest_changes_command(&changes, &before.message.any.fleet, 7, &command, &error);
        }
        assert_int_equal(status, STATUS_OK);
        buf_init(&frame, PROTO_FRAME_BYTES_MAX);
        assert_int_equal(proto_encode(&frame, PROTO_CMD_APPLY, &command.apply, &error), STATUS_OK);
        fsm_apply(&from, from.index + 1, buf_bytes(&frame), &outcome);
        see(&from, &after);
        if (outcome.status != STATUS_OK || !bytes_equal(buf_bytes(&after.text), buf_bytes(&wanted.text))) {
            FAIL_WITH("%s\nfrom\n%s\nto\n%s\ncame\n%s", outcome.detail, buf_text(&before.text), buf_text(&wanted.text),
                      buf_text(&after.text));
        }
        buf_free(&frame);
        manifest_command_free(&command);
        manifest_changes_free(&changes);
        manifest_free(&file);
        forget(&before);
        forget(&wanted);
        forget(&after);
        fsm_free(&from);
        fsm_free(&to);
    }
}

/* The output price that the adapter of a priced base has after the file; `had` NULL: it is new. */
static uint64_t adapter_price(const char *had, const char *said, bool prune)
{
    char texts[2][256];
    struct manifest sides[2];
    struct manifest_changes changes;
    struct error error = {0};
    for (size_t i = 0; i < 2; i++) {
        const char *price = i == 0 ? had : said;
        snprintf(texts[i], sizeof(texts[i]),
                 "models:\n  m: {path: /m, price: {output: 0.000%zu}}\n%s a: {path: /a%zu, base: m%s}\n", i + 1,
                 price != NULL ? " " : "#", i, price != NULL ? price : "");
        manifest_init(&sides[i]);
        assert_int_equal(manifest_read(&sides[i], bytes_of_text(texts[i]), &error), STATUS_OK);
    }
    manifest_differ(&sides[0], &sides[1], prune, &changes);
    const uint64_t price = changes.list[0].record.model.price_output;
    manifest_changes_free(&changes);
    manifest_free(&sides[0]);
    manifest_free(&sides[1]);
    return price;
}

static void test_an_adapter_is_never_free_by_an_oversight(void **state)
{
    (void)state;
    for (int prune = 0; prune < 2; prune++) {
        assert_int_equal(adapter_price(NULL, "", prune), 2);
        assert_int_equal(adapter_price(NULL, ", price: {input: 0}", prune), 0);
        assert_int_equal(adapter_price("", "", prune), 0);
        assert_int_equal(adapter_price(", price: {output: 0.0007}", "", prune), prune ? 2 : 7);
    }
}

/* ---- every setting ---- */

/* Gives the row a value that is not its default, and no other row's. */
static void change_setting(size_t row, struct proto_view_model *model)
{
    static char texts[SETTINGS_MAX][32];
    static struct proto_name items[SETTINGS_MAX];
    const struct setting *setting = &settings[row];
    void *field = setting_field(setting, model);
    const bool is_fraction = setting->syntax == SETTING_SHARE || setting->syntax == SETTING_SHARE_OR_NONE ||
                             setting->syntax == SETTING_SHARES || setting->syntax == SETTING_DECIMAL;
    snprintf(texts[row], sizeof(texts[row]),
             is_fraction                                 ? "0.%zu"
             : setting->syntax == SETTING_REQUEST_FIELDS ? "{\"top_k\": %zu}"
             : setting->syntax == SETTING_LABEL          ? "key=%zu"
             : setting->syntax == SETTING_SCHEDULE       ? "UTC mon 00:00-01:%02zu 1000"
             : setting->syntax == SETTING_ABILITY        ? "load"
             : setting->syntax == SETTING_DATE           ? "2%03zu-01-01"
                                                         : "/text%zu",
             row);
    items[row].name = bytes_of_text(texts[row]);
    if (setting->type == SETTING_LIST) {
        setting_set_list(setting, model, &items[row], 1);
    } else if (setting->type == SETTING_TEXT) {
        *(struct bytes *)field = items[row].name;
    } else if (setting->type == SETTING_WORD) {
        *(struct bytes *)field = setting_word_at(setting->words, setting->otherwise == 0);
    } else if (setting->type == SETTING_SWITCH) {
        *(bool *)field = true;
    } else if (field == &model->nodes) { /* as many as pp would be the default */
        model->nodes = 2;
    } else { /* enough replicas for the roles; a model with a range begins at its minimum */
        const uint64_t replicas = field == &model->replicas_max ? 2000 : 1000;
        const uint64_t number = setting->effect == SETTING_SCALE ? replicas : setting->otherwise + 1 + row;
        *(uint64_t *)field = setting->most != 0 ? MIN_OF(number, setting->most) : number;
    }
}

static void assert_every_setting(const char *after, const struct proto_view_model *found,
                                 const struct proto_view_model *wanted)
{
    for (size_t i = 0; i < settings_count; i++) {
        if (!setting_equal(&settings[i], found, wanted)) {
            fail_msg("the setting %s is lost after %s", settings[i].name, after);
        }
    }
}

/* Writes the snapshot to a backup file and restores from that, as the coordinators' shell does. */
static void through_a_backup(struct bytes snapshot, struct fsm *out)
{
    uint8_t public_key[CURVE_KEY_BYTES], secret_key[CURVE_KEY_BYTES];
    char path[] = "/tmp/shoal-test-backup-XXXXXX";
    struct backup_file *file;
    struct buf frame;
    struct error error = {0};
    bool is_last;
    close(mkstemp(path));
    crypto_curve_keypair(public_key, secret_key);
    assert_int_equal(backup_create(path, public_key, &file, &error), STATUS_OK);
    assert_int_equal(backup_add(file, snapshot, true, &error), STATUS_OK);
    backup_close(file);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(backup_open(path, public_key, secret_key, &file, &error), STATUS_OK);
    assert_int_equal(backup_next(file, &frame, &is_last, &error), STATUS_OK);
    backup_close(file);
    unlink(path);
    assert_int_equal(fsm_restore(out, buf_bytes(&frame), &error), STATUS_OK);
    fsm_revive(out, out->index + 100);
    buf_free(&frame);
}

static void test_every_setting_survives_a_snapshot_a_backup_and_an_export(void **state)
{
    (void)state;
    struct proto_cmd_model_put put = {.model.name = BYTES_LITERAL("m")};
    struct fsm fsm, copy;
    struct buf snapshot;
    struct seen seen;
    struct manifest file;
    struct error error = {0};
    for (size_t i = 0; i < settings_count; i++) {
        setting_reset(&settings[i], &put.model);
        const struct proto_view_model before = put.model;
        change_setting(i, &put.model);
        assert_false(setting_equal(&settings[i], &before, &put.model));
        assert_int_equal(settings_effects(&before, &put.model), settings[i].effect);
    }
    put.model.base = (struct bytes){0}; /* an adapter has few of the others: test_adapters_served.py exports one */
    start(&fsm);
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    buf_init(&snapshot, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    fsm_free(&fsm);
    fsm_init(&copy);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    assert_every_setting("a snapshot", fsm_model(&copy, "m")->spec, &put.model);
    fsm_free(&copy);
    fsm_init(&copy);
    through_a_backup(buf_bytes(&snapshot), &copy);
    assert_every_setting("a backup", fsm_model(&copy, "m")->spec, &put.model);
    see(&copy, &seen);
    read_back(&seen, &file);
    assert_every_setting("an export", &manifest_find(&file, MANIFEST_MODEL, put.model.name)->record.model, &put.model);
    manifest_free(&file);
    forget(&seen);
    fsm_free(&copy);
    buf_free(&snapshot);
}

static void test_engines_restart_where_the_table_says_so(void **state)
{
    (void)state;
    for (size_t i = 0; i < settings_count; i++) {
        struct proto_cmd_model_put put = {
            .model = {.name = BYTES_LITERAL("m"), .path = BYTES_LITERAL("/m"), .replicas = 100}};
        struct fsm fsm;
        start(&fsm);
        assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
        assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
        assert_int_equal(place(&fsm, "m/1", "m", "n1", 0), STATUS_OK);
        change_setting(i, &put.model);
        put.model.replicas_max = MAX_OF(put.model.replicas_max, put.model.replicas_min);
        if (settings_are_of_adapter(&put.model)) {
            assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_INVALID); /* a model never becomes one */
            fsm_free(&fsm);
            continue;
        }
        assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
        assert_int_equal(fsm_model(&fsm, "m")->spec->changed_index, fsm.index);
        assert_int_equal(fsm_replica_is_outdated(&fsm, fsm_replica(&fsm, "m/1")),
                         (settings[i].effect & SETTING_RESTARTS_ENGINES) != 0);
        assert_true(fsm_replica(&fsm, "m/1")->epoch < fsm.index); /* it serves until it is replaced */
        fsm_free(&fsm);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_export_changes_nothing),
        cmocka_unit_test(test_an_adapter_is_never_free_by_an_oversight),
        cmocka_unit_test(test_any_state_becomes_as_the_file_says),
        cmocka_unit_test(test_every_setting_survives_a_snapshot_a_backup_and_an_export),
        cmocka_unit_test(test_engines_restart_where_the_table_says_so),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
