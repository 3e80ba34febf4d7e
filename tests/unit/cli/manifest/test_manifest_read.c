/* Promises of a fleet's file: what is wrong is named with its line and column, and what may have been meant; a text stays
 * a text; and what the file does not say stays as it is. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/crypto.h"
#include "operate/manifest/manifest_changes.h"

#define HASH  "9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c"
#define OTHER "1a2b1a2b1a2b1a2b1a2b1a2b1a2b1a2b1a2b1a2b1a2b1a2b1a2b1a2b1a2b1a2b"

static enum status read_text(struct manifest *manifest, const char *text, struct error *error)
{
    manifest_init(manifest);
    return manifest_read(manifest, bytes_of_text(text), error);
}

static void test_what_is_wrong_is_named(void **state)
{
    (void)state;
    static const struct {
        const char *text, *error;
    } cases[] = {
        {"modles: {}", "line 1, column 1: unknown key modles; did you mean models?"},
        {"models:\n  a: {path: /a, replica: 2}",
         "line 2, column 17: unknown key replica in a model; did you mean replicas?"},
        {"models: {a: {layout: {tq: 2}}}", "line 1, column 23: unknown key tq in layout of a model; did you mean tp?"},
        {"models: {a: {layout: 2}}", "line 1, column 22: layout must be a map, such as {tp: …}"},
        {"models: {a: {replicas: two}}", "line 1, column 24: replicas must be a number from 1 to 4096, not two"},
        {"models: {a: {replicas: 0}}", "line 1, column 24: replicas must be a number from 1 to 4096, not 0"},
        {"models: {a: {replicas: [2]}}", "line 1, column 24: replicas must be a single value, not a list"},
        {"models: {a: {kv_type: f61}}", "line 1, column 23: kv_type must be one of f32|f16|bf16|int8, not f61"},
        {"models: {a: {price: {input: 0.12345}}}",
         "line 1, column 29: input must be a price such as 0.15: at most four decimals, not 0.12345"},
        {"models: {a: {}, a: {}}", "line 1, column 17: a already appears on line 1"},
        {"models: {a: &x {}, b: *x}",
         "line 1, column 13: anchors and aliases (& and *) are not supported: write the value out, or quote it"},
        {"models: {a: !!map {}}", "line 1, column 13: tags (!) are not supported: quote a string that begins with !"},
        {"models: {}\n---\nmodels: {}", "line 2, column 1: a second document begins here; only one is allowed"},
        {"models: {[a]: {}}", "line 1, column 10: a list is not allowed here"},
        {"models: {a: [[[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]]]]]}", "line 1, column 27: a list is not allowed here"},
        {"- a", "line 1, column 1: a fleet file must be a map with models, tenants and nodes"},
        {"tenants: {t: {keys: [{label: x}]}}", "line 1, column 22: a key needs its hash: `shoal key hash` computes it"},
        {"tenants: {t: {keys: [{hash: 12}]}}",
         "line 1, column 29: hash must have 64 hexadecimal digits; `shoal key hash` computes it"},
        {"tenants:\n t: {keys: [{hash: " HASH "}]}\n u: {keys: [{hash: " HASH "}]}",
         "line 3, column 13: key 9f2c9f2c9f2c also appears on line 2"},
        {"tenants:\n\tshop:\n", "line 2, column 1: the line is indented with a tab: YAML allows only spaces"},
        {"tenants:\r\n  a: {}\r\n  \tb: {}",
         "line 3, column 3: the line is indented with a tab: YAML allows only spaces"},
        {"models: {a: {path: \"C:\\models\"}}",
         "line 1, column 23: a backslash in double quotes starts an escape: use single quotes"},
        {"a:\n b:\u00a01\n c: 2",
         "line 3, column 3: the line before has a tab or a no-break space (U+00A0): replace it with a space"},
        {"models: {a: {memory_mib: 512M}}",
         "line 1, column 26: memory_mib must be a number from 0 to 1000000000, not 512M"},
        {"models: {a: {layout: tq=2}}", "line 1, column 22: unknown key tq in layout of a model; did you mean tp?"},
        {"tenants: {t: {limits: {streams: 6/min}}}",
         "line 1, column 33: streams must be a number from 0 to 1000000000000000, not 6/min"},
        {"tenants: {t: {keys: [{expires: 90d}]}}",
         "line 1, column 32: expires must be a time such as 2027-03-01 or 2027-03-01T09:30:00Z, not 90d: a duration "
         "would start again with each apply"},
        {"models: {a: {path: \"/a\\0b\"}}", "line 1, column 20: a string contains a NUL byte"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct manifest manifest;
        struct error error = {0};
        assert_int_not_equal(read_text(&manifest, cases[i].text, &error), STATUS_OK);
        assert_string_equal(error.text, cases[i].error);
        manifest_free(&manifest);
    }
}

/* Whatever stands there, a reader ends, and says something. */
static void test_broken_files_are_refused(void **state)
{
    (void)state;
    static const char *const texts[] = {"models: {",  "a: b: c", "\t- a",           "\xff\xfe",
                                        "models: \"", "{]",      "a: |\n b\n c: -", "?"};
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct manifest manifest;
        struct error error = {0};
        assert_int_not_equal(read_text(&manifest, texts[i], &error), STATUS_OK);
        assert_true(strncmp(error.text, "line ", 5) == 0 || strncmp(error.text, "byte ", 5) == 0);
        manifest_free(&manifest);
    }
    static const char *const empty[] = {"", "# nothing\n", "models:\n", "models: ~\ntenants: {}\n", "---\n...\n"};
    for (size_t i = 0; i < COUNT_OF(empty); i++) {
        struct manifest manifest;
        struct error error = {0};
        assert_int_equal(read_text(&manifest, empty[i], &error), STATUS_OK);
        assert_int_equal(manifest.count, 0);
        manifest_free(&manifest);
    }
}

/* Between what a first file says and a second one. */
static size_t compare(const char *before, const char *after, bool prune, struct manifest_change *out)
{
    struct manifest present, wanted;
    struct manifest_changes changes;
    struct error error = {0};
    assert_int_equal(read_text(&present, before, &error), STATUS_OK);
    assert_int_equal(read_text(&wanted, after, &error), STATUS_OK);
    assert_int_equal(manifest_compare(&present, &wanted, prune, &changes, &error), STATUS_OK);
    const size_t changing = changes.changing;
    *out = changes.count > 0 ? changes.list[0] : (struct manifest_change){0};
    manifest_changes_free(&changes);
    manifest_free(&wanted);
    manifest_free(&present);
    return changing;
}

static void test_what_is_not_said_stays(void **state)
{
    (void)state;
    struct manifest_change change;
    const char *const all = "models: {a: {path: /a, replicas: 3, kv_type: int8}}";
    assert_int_equal(compare(all, "models: {a: {replicas: 4}}", false, &change), 1);
    assert_int_equal(change.action, MANIFEST_CHANGE);
    assert_int_equal(change.record.model.replicas, 4);
    assert_int_equal(change.record.model.kv_type.length, 4);
    assert_int_equal(compare(all, "models: {a: {path: /a, replicas: 3}}", false, &change), 0);
    assert_int_equal(compare(all, "models: {a: {path: /a, replicas: 3}}", true, &change), 1);
    assert_int_equal(change.record.model.kv_type.length, 0);
    assert_int_equal(compare(all, "models: {a: {kv_type: null}}", false, &change), 1); /* said to be the default */
    assert_int_equal(change.record.model.kv_type.length, 0);
    assert_int_equal(compare(all, "models: {}", false, &change), 0);
    assert_int_equal(compare(all, "models: {}", true, &change), 1);
    assert_int_equal(change.action, MANIFEST_REMOVE);
    const char *const tenant = "tenants: {t: {budget: {month: 5, day: 1}}}";
    assert_int_equal(compare(tenant, "tenants: {t: {budget: {month: 5}}}", false, &change), 0);
    assert_int_equal(compare(tenant, "tenants: {t: {budget: null}}", false, &change), 1);
    assert_int_equal(change.record.budgets[PROTO_BUDGET_MONTH] + change.record.budgets[PROTO_BUDGET_DAY], 0);
}

#define MODEL(fields)  "models: {a: {path: /a, replicas: 4, " fields "}, b: {path: /b}}"
#define TENANT(fields) MODEL("") "\ntenants: {t: {" fields "}}"
#define KEY(fields)    TENANT("keys: [{hash: " HASH ", " fields "}]")

static void test_spellings_of_flags_and_of_other_tools_mean_the_same(void **state)
{
    (void)state;
    static const char *const pairs[][2] = {
        {MODEL("keep_room: on"), MODEL("keep_room: true")},
        {MODEL("hedge: off"), MODEL("hedge: False")},
        {MODEL("on: [gpu=h100]"), MODEL("true: [gpu=h100]")},
        {MODEL("on: [gpu=h100]"), MODEL("on: gpu=h100")},
        {MODEL("context: 8000"), MODEL("context: 8_000.0")},
        {MODEL("layout: {tp: 2, pp: 3}"), MODEL("layout: 'tp=2,pp=3'")},
        {MODEL("roles: {decode: 2}"), MODEL("roles: decode=2")},
        {MODEL("engine_args: ['--a=b,c']"), MODEL("engine_args: '--a=b,c'")},
        {TENANT("limits: {requests: 600, tokens: 200000}"), TENANT("limits: {requests: 600/min, tokens: 200k/min}")},
        {KEY("models: [a, b]"), KEY("models: 'a, b'")},
        {KEY("expires: 2027-06-30"), KEY("expires: '2027-06-30T00:00:00+00:00'")},
        {KEY("expires: 2027-06-30"), KEY("expires: '2027-06-30 02:00:00+02:00'")},
    };
    struct manifest_change change;
    for (size_t i = 0; i < COUNT_OF(pairs); i++) {
        assert_int_equal(compare(pairs[i][0], pairs[i][1], true, &change), 0);
    }
    /* Like --layout tp=2, it sets pp to 1. */
    assert_int_equal(compare(MODEL("layout: {tp: 2, pp: 3}"), MODEL("layout: tp=2"), false, &change), 1);
    assert_int_equal(change.record.model.stages, 1);
}

static void test_what_looks_like_a_ban_but_allows_everything_is_refused(void **state)
{
    (void)state;
    static const struct {
        const char *text, *error;
    } cases[] = {
        {"tenants: {t: {limits: {requests: 0}}}", "requests can't be 0: give at least 1, or write null for no limit"},
        {"tenants: {t: {each_person: {limits: {streams: 0}}}}", "streams can't be 0"},
        {"tenants: {t: {per_model: {m: {limits: {tokens: 0/min}}}}}", "tokens can't be 0"},
        {"tenants: {t: {keys: [{models: [], hash: " HASH "}]}}", "models can't be an empty list"},
        {"models: {m: {path: /m, tenants: []}}",
         "tenants can't be an empty list: name at least one, or write null for all"},
        {"tenants: {t: {limits: {requests: null}, budget: {day: 0, tokens_day: 0}, members: [], record_s: 0}}", NULL},
        {"models: {m: {path: /m, tenants: null, aliases: [], price: {input: 0}}}", NULL},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct manifest manifest;
        struct error error = {0};
        assert_int_equal(read_text(&manifest, cases[i].text, &error),
                         cases[i].error != NULL ? STATUS_INVALID : STATUS_OK);
        assert_true(cases[i].error == NULL || strstr(error.text, cases[i].error) != NULL);
        manifest_free(&manifest);
    }
}

static void test_every_setting_says_which_of_its_changes_are_risky(void **state)
{
    (void)state;
    for (enum manifest_kind kind = 0; kind < MANIFEST_KINDS; kind++) {
        const struct manifest_fields *fields = manifest_fields(kind);
        for (const struct setting *field = fields->list; field < fields->list + fields->count; field++) {
            if (field->risk == SETTING_UNRATED || (field->risk == SETTING_SAFE) != (field->harm == NULL)) {
                fail_msg("%s of a %s needs a risk, and a harm unless it is safe", field->name, fields->name);
            }
            if (field->harm != NULL && bytes_ends_with(bytes_of_text(field->harm), BYTES_LITERAL(" "))) {
                assert_true(setting_is_text(field));
            }
        }
    }
}

static void test_cached_input_is_never_free_by_an_oversight(void **state)
{
    (void)state;
    struct manifest_change change;
    const char *const priced = "models: {a: {price: {input: 0.15, output: 0.60}}}";
    assert_int_equal(compare("models: {a: {path: /a}}", priced, false, &change), 1);
    assert_int_equal(change.record.model.price_cached, change.record.model.price_input);
    assert_int_equal(change.record.model.price_input, 1500);
    assert_int_equal(compare("models: {a: {path: /a, price: {cached: 0.01, output: 0.6}}}", priced, false, &change), 1);
    assert_int_equal(change.record.model.price_cached, 100);
}

/* A file in git may be older than the reason for which a key was replaced. */
static void test_no_file_brings_a_key_back(void **state)
{
    (void)state;
    struct manifest_change change;
    assert_int_equal(compare("tenants: {t: {keys: [{id: 9f2c9f2c9f2c, hash: " OTHER "}]}}",
                             "tenants: {t: {keys: [{hash: " HASH "}]}}", true, &change),
                     0);
    assert_true(change.is_rotated);
    assert_int_equal(change.action, MANIFEST_STAY);
}

static void test_what_cannot_be(void **state)
{
    (void)state;
    static const struct {
        const char *text, *error;
    } cases[] = {
        {"models: {a: {replicas: 2}}", "line 1, column 10: the model a needs a path"},
        {"models: {a b: {path: /a}}",
         "line 1, column 10: a model name can't contain spaces, commas or control characters: a b"},
        {"models: {a: {path: /a, roles: {decode: 2}}}",
         "line 1, column 10: the roles of the model a need 2 replicas, but it has 1"},
        {"tenants: {t: {keys: [{hash: " HASH "},\n {id: ffffffffffff, hash: " HASH "}]}}",
         "line 2, column 2: key 9f2c9f2c9f2c has this hash already: give that as the id"},
        {"models: {qwen: {path: /q}}\ntenants: {t: {keys: [{hash: " HASH ", models: [qwem]}]}}",
         "line 2, column 22: there is no model qwem; did you mean qwen?"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct manifest present, wanted;
        struct manifest_changes changes;
        struct error error = {0};
        manifest_init(&present);
        assert_int_equal(read_text(&wanted, cases[i].text, &error), STATUS_OK);
        assert_int_equal(manifest_compare(&present, &wanted, false, &changes, &error), STATUS_INVALID);
        assert_string_equal(error.text, cases[i].error);
        manifest_free(&wanted);
        manifest_free(&present);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_what_is_wrong_is_named),
        cmocka_unit_test(test_broken_files_are_refused),
        cmocka_unit_test(test_what_is_not_said_stays),
        cmocka_unit_test(test_spellings_of_flags_and_of_other_tools_mean_the_same),
        cmocka_unit_test(test_what_looks_like_a_ban_but_allows_everything_is_refused),
        cmocka_unit_test(test_every_setting_says_which_of_its_changes_are_risky),
        cmocka_unit_test(test_cached_input_is_never_free_by_an_oversight),
        cmocka_unit_test(test_no_file_brings_a_key_back),
        cmocka_unit_test(test_what_cannot_be),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
