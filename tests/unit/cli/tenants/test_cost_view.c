/* Promises of operate/cost/cost_view: a table of 80 columns whose amounts stand below each other, JSON and CSV with the same
 * numbers, labels for keys, and a total that is the sum of the rows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/json/json.h"
#include "cli/tenants/cost_print.h"

enum { DAY = 1796083200 }; /* 2026-12-01 */

static struct cost_row rows[] = {
    {.begin_s = DAY, .sum = {.requests = 1, .input_tokens = 20, .cached_tokens = 4, .output_tokens = 8, .amount = 1}},
    {.begin_s = DAY + 86400,
     .sum = {.requests = 1000000, .input_tokens = 2000000000, .output_tokens = 800000000, .amount = 123400000000000}},
};

static const char *missing = ""; /* that the coordinators could not read */

/* What comes of both rows: to be freed. */
static char *shown(enum cost_format format, const char *by, size_t columns)
{
    static const struct proto_view_key keys[] = {
        {.id = {(const uint8_t *)"0123456789ab", 12}, .label = {(const uint8_t *)"=web, \"site\"", 12}},
        {.id = {(const uint8_t *)"cccccccccccc", 12}}};
    const struct proto_wanted wanted = {.keys = (struct proto_view_key *)keys, .keys_count = COUNT_OF(keys)};
    struct cost_labels labels;
    char *text = NULL;
    size_t length;
    FILE *to = open_memstream(&text, &length);
    struct cost_view view = {.format = format,
                             .labels = &labels,
                             .currency = "EUR",
                             .since_s = DAY,
                             .until_s = DAY + 2 * 86400,
                             .sink = cost_print_to(to, columns)};
    snprintf(view.missing, sizeof(view.missing), "%s", missing);
    assert_int_equal(cost_by_read(by, &view.by, NULL), STATUS_OK);
    cost_labels_read(&wanted, &labels);
    cost_view_begin(&view);
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        rows[i].names[COST_TENANT] = BYTES_LITERAL("a-tenant-with-a-rather-long-name");
        rows[i].names[COST_KEY] = keys[i].id;
        rows[i].names[COST_MODEL] = BYTES_LITERAL("smollm2-135m-instruct");
        assert_int_equal(cost_view_add(&view, &rows[i], NULL), STATUS_OK);
    }
    cost_view_end(&view, true);
    cost_labels_free(&labels);
    (void)fclose(to);
    return text;
}

static void test_table(void **state)
{
    (void)state;
    char *text = shown(COST_TABLE, "tenant,model", 80);
    assert_string_equal(text, "TENANT                     REQS       INPUT  CACHED     OUTPUT            AMOUNT\n"
                              "a-tenant-w…r-long-name        1          20       4          8      0.0000000001\n"
                              "    MODEL smollm2-135m-instruct\n"
                              "a-tenant-w…r-long-name  1000000  2000000000       0  800000000  12340.0000000000\n"
                              "    MODEL smollm2-135m-instruct\n"
                              "total                   1000001  2000000020       4  800000008  12340.0000000001\n");
    free(text);
    text = shown(COST_TABLE, "key,hour", 0);
    assert_string_equal(text,
                        "KEY           HOUR                 REQS       INPUT  CACHED     OUTPUT            AMOUNT\n"
                        "=web, \"site\"  2026-12-01 00:00        1          20       4          8      0.0000000001\n"
                        "cccccccccccc  2026-12-02 00:00  1000000  2000000000       0  800000000  12340.0000000000\n"
                        "total                           1000001  2000000020       4  800000008  12340.0000000001\n");
    free(text);
    text = shown(COST_TABLE, "hour,key,model", 80); /* no room for all: names go below, times stay */
    assert_non_null(strstr(text, "\n2026-12-02 00:00  1000000  2000000000       0  800000000  12340.0000000000\n"
                                 "    KEY cccccccccccc  MODEL smollm2-135m-instruct\n"));
    free(text);
}

static void test_csv(void **state)
{
    (void)state;
    char *text = shown(COST_CSV, "month,key", 0);
    assert_string_equal(text, "month,key,label,requests,input_tokens,cached_tokens,output_tokens,amount\r\n"
                              "2026-12,0123456789ab,\"'=web, \"\"site\"\"\",1,20,4,8,0.0000000001\r\n"
                              "2026-12,cccccccccccc,,1000000,2000000000,0,800000000,12340.00\r\n");
    free(text);
}

static void test_json(void **state)
{
    (void)state;
    char *text = shown(COST_JSON, "day,key,model", 0);
    struct json *json;
    assert_int_equal(json_parse(bytes_of_text(text), &json, NULL), STATUS_OK);
    assert_string_equal(json_text(json_get(json, "since")), "2026-12-01T00:00:00Z");
    assert_string_equal(json_text(json_get(json, "until")), "2026-12-03T00:00:00Z");
    const struct json *list = json_get(json, "rows");
    assert_int_equal(json_count(list), 2);
    assert_string_equal(json_text(json_get(json_at(list, 0), "label")), "=web, \"site\"");
    assert_int_equal(json_kind(json_get(json_at(list, 1), "label")), JSON_NULL);
    assert_string_equal(json_text(json_get(json_at(list, 1), "day")), "2026-12-02");
    assert_string_equal(json_text(json_get(json_at(list, 1), "amount")), "12340.00");
    const struct json *total = json_get(json, "total");
    assert_int_equal(json_integer(json_get(total, "requests"), 0), 1000001);
    assert_int_equal(json_integer(json_get(total, "output_tokens"), 0), 800000008);
    assert_string_equal(json_text(json_get(total, "amount")), "12340.0000000001");
    assert_int_equal(json_kind(json_get(json, "missing")), JSON_NULL);
    json_free(json);
    free(text);
    missing = "usage-00000003 is damaged";
    text = shown(COST_JSON, "day,key,model", 0);
    missing = "";
    assert_int_equal(json_parse(bytes_of_text(text), &json, NULL), STATUS_OK);
    assert_string_equal(json_text(json_get(json, "missing")), "usage-00000003 is damaged");
    json_free(json);
    free(text);
}

static void test_nodes(void **state)
{
    (void)state;
    static const struct cost_row nodes[] = {
        {.names = {[COST_NODE] = {(const uint8_t *)"n1", 2}},
         .sum = {.node_us = 2700000000, .amount = 15750000000, .idle_amount = 15750000000}},
        {.names = {[COST_NODE] = {(const uint8_t *)"n1", 2}, [COST_MODEL] = {(const uint8_t *)"m", 1}},
         .sum = {.node_us = 900000000,
                 .input_tokens = 2000000,
                 .output_tokens = 500000,
                 .amount = 5250000000,
                 .idle_amount = 1000000000}},
    };
    static const char *const expected[] = {
        "NODE   MODEL   HOURS    INPUT  OUTPUT  PER MTOK  AMOUNT   IDLE\n"
        "n1     (idle)  0.750        0       0         -   1.575  1.575\n"
        "n1     m       0.250  2000000  500000      0.21   0.525  0.100\n"
        "total          1.000  2000000  500000      0.84   2.100  1.675\n",
        "{\"since\": null, \"until\": null, \"rows\": [\n"
        " {\"node\": \"n1\", \"model\": null, \"hours\": 0.750, \"input_tokens\": 0, \"output_tokens\": 0, "
        "\"amount_per_million_tokens\": null, \"amount\": \"1.575\", \"idle_amount\": \"1.575\"},\n"
        " {\"node\": \"n1\", \"model\": \"m\", \"hours\": 0.250, \"input_tokens\": 2000000, \"output_tokens\": 500000, "
        "\"amount_per_million_tokens\": \"0.21\", \"amount\": \"0.525\", \"idle_amount\": \"0.10\"}],\n"
        " \"total\": {\"hours\": 1.000, \"input_tokens\": 2000000, \"output_tokens\": 500000, "
        "\"amount_per_million_tokens\": \"0.84\", \"amount\": \"2.10\", \"idle_amount\": \"1.675\"},\n"
        " \"missing\": null}\n",
        "node,model,hours,input_tokens,output_tokens,amount_per_million_tokens,amount,idle_amount\r\n"
        "n1,,0.750,0,0,,1.575,1.575\r\n"
        "n1,m,0.250,2000000,500000,0.21,0.525,0.10\r\n",
    };
    for (enum cost_format format = COST_TABLE; format <= COST_CSV; format++) {
        char *text = NULL;
        size_t length;
        FILE *to = open_memstream(&text, &length);
        struct cost_view view = {.format = format, .sink = cost_print_to(to, 0)};
        assert_int_equal(cost_by_read("node", &view.by, NULL), STATUS_OK);
        cost_view_begin(&view);
        for (size_t i = 0; i < COUNT_OF(nodes); i++) {
            assert_int_equal(cost_view_add(&view, &nodes[i], NULL), STATUS_OK);
        }
        cost_view_end(&view, true);
        (void)fclose(to);
        assert_string_equal(text, expected[format]);
        free(text);
    }
}

static void test_focus(void **state)
{
    (void)state;
    char *text = shown(COST_FOCUS, "day,tenant,key,model", 0);
    static const char row[] =
        "\r\n0.0000000001,a-tenant-with-a-rather-long-name,a-tenant-with-a-rather-long-name,EUR,2027-01-01T00:00:00Z,"
        "2026-12-01T00:00:00Z,Usage,,Tokens of a language "
        "model,Usage-Based,2026-12-02T00:00:00Z,2026-12-01T00:00:00Z,28,"
        "Tokens,0.0000000001,0.0000000001,shoal,0.0000000001,0.000000000003571428,28,Tokens,shoal,shoal,"
        "smollm2-135m-instruct,,Model,AI and Machine Learning,shoal,Generative AI,smollm2-135m-instruct/mixed,Tokens,,"
        "smollm2-135m-instruct/mixed/0.000000000003571428,0123456789ab,\"'=web, \"\"site\"\"\",4,20,8,1\r\n";
    assert_non_null(strstr(text, row));
    assert_non_null(strstr(text, ",cccccccccccc,cccccccccccc,0,2000000000,")); /* no label: a name it must have */
    free(text);
}

static void test_focus_has_a_row_for_each_kind_of_token(void **state)
{
    (void)state;
    static const struct cost_price price = {.input = 1500, .cached = 150, .output = 6000};
    rows[0].price = &price;
    char *text = shown(COST_FOCUS, "day,tenant,key,model", 0);
    rows[0].price = NULL;
    static const char *const parts[] = {",0.0000024,0.00000015,16,Tokens,",
                                        "/input,Input Tokens,,smollm2-135m-instruct/input/0.00000015,",
                                        ",0,16,0,1\r\n",
                                        ",0.00000006,0.000000015,4,Tokens,",
                                        "/cached,",
                                        ",4,4,0,0\r\n",
                                        ",0.0000048,0.0000006,8,Tokens,",
                                        "/output,",
                                        ",0,0,8,0\r\n"};
    const char *at = text;
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        at = strstr(at, parts[i]);
        assert_non_null(at);
    }
    free(text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_table), cmocka_unit_test(test_csv),
        cmocka_unit_test(test_json),  cmocka_unit_test(test_nodes),
        cmocka_unit_test(test_focus), cmocka_unit_test(test_focus_has_a_row_for_each_kind_of_token)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
