/* Promises of golden sets: every form reads alike, a bad line is named with its cause, and each check judges rightly. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>

#include "base/check.h"
#include "eval/golden.h"

#define TOOLS "\"tools\":[{\"type\":\"function\",\"function\":{\"name\":\"f\"}}]"

static struct golden_set read_set(struct bytes text)
{
    struct golden_set set;
    struct error error = {0};
    if (golden_read(text, &set, &error) != STATUS_OK) {
        fail_msg("%s", error.text);
    }
    return set;
}

static void assert_request(const struct golden_case *item, bool has_template, const char *path, const char *body)
{
    struct buf out;
    buf_init(&out, 4096);
    assert_string_equal(golden_request(item, "m", has_template, &out), path);
    assert_string_equal(buf_text(&out), body);
    buf_free(&out);
}

static void every_form_gives_the_same_case(void **state)
{
    (void)state;
    static const char *const forms[] = {
        "\n{\"prompt\": \"a, b\", \"max_tokens\": 8, \"number\": 1.5, \"must\": true, \"id\": 7}\n",
        "\xef\xbb\xbf[\n{\"prompt\": \"a, b\",\n \"max_tokens\": 8, \"number\": 1.5, \"must\": true}\n]",
        "Prompt,Max Tokens,Number,Must,Owner\r\n\"a, b\",8,1.5,TRUE,me\r\n",
        "must;prompt;number;max_tokens;contains\nyes;a, b;1,5;8;\n",
        ("messages\tmax_tokens\tnumber\tmust\n\"[{\"\"role\"\":\"\"user\"\",\"\"content\"\":\"\"a, "
         "b\"\"}]\"\t8\t1.5\t1\n"),
    };
    for (size_t i = 0; i < COUNT_OF(forms); i++) {
        struct golden_set set = read_set(bytes_of_text(forms[i]));
        assert_int_equal(set.count, 1);
        assert_int_equal(set.cases[0].line, 2);
        assert_true(set.cases[0].must && json_number(json_get(set.cases[0].root, "number"), 0) == 1.5);
        assert_request(set.cases, true, "/v1/chat/completions",
                       "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"a, "
                       "b\"}],\"max_tokens\":8,\"temperature\":0}");
        golden_free(&set);
    }
}

static void a_table_has_every_field_of_a_request_and_columns_for_people(void **state)
{
    (void)state;
    struct golden_set set = read_set(BYTES_LITERAL("No,prompt,Top P,seed,stop,logit_bias,call,Cost,Notes\n"
                                                   "1,a,0.5,3,no,\"{\"\"7\"\":1}\",no,2,b\n"));
    assert_request(
        set.cases, false, "/v1/completions",
        "{\"model\":\"m\",\"prompt\":\"a\",\"top_p\":0.5,\"seed\":3,\"stop\":\"no\",\"logit_bias\":{\"7\":1},"
        "\"max_tokens\":256,\"temperature\":0}");
    golden_free(&set);
}

static void nothing_of_a_table_is_dropped_in_silence(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        {"prompt,contains,must\n### a,b\n", "{\"prompt\":\"### a\",\"contains\":\"b\"}", ""},
        {"prompt,contains\na,\" b \"\n", "{\"prompt\":\"a\",\"contains\":\" b \"}", ""},
        {",prompt,not_contains\n0,a,\"['b', 'c\\'\\x41']\"\n", "{\"prompt\":\"a\",\"not_contains\":[\"b\",\"c'A\"]}",
         ""},
        {"prompt,contains\na,['b' '\\U0001f41f']\n", "{\"prompt\":\"a\",\"contains\":[\"b\",\"\U0001f41f\"]}", ""},
        {"prompt,contains,Owner\na,[1],me\n", "{\"prompt\":\"a\",\"contains\":\"[1]\"}", "ignored columns: \"Owner\""},
        {"Prompt tests,\nprompt,contains\n# fish,\na,b\n", "{\"prompt\":\"a\",\"contains\":\"b\"}",
         "ignored 2 titles or comments (from line 1)"},
        {"prompt,contains\na,b \n", "{\"prompt\":\"a\",\"contains\":\"b\"}",
         "ignored blanks around a cell (line 2), which quotes would keep"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct golden_set set = read_set(bytes_of_text(cases[i][0]));
        struct buf line;
        buf_init(&line, 1024);
        json_write_value(&line, set.cases[0].root);
        assert_string_equal(buf_text(&line), cases[i][1]);
        assert_string_equal(buf_text(&set.note), cases[i][2]);
        buf_free(&line);
        golden_free(&set);
    }
}

static void a_request_is_bounded_repeatable_and_not_streamed(void **state)
{
    (void)state;
    struct golden_set set = read_set(
        BYTES_LITERAL("{\"prompt\":\"a\",\"temperature\":1,\"stream\":true,\"model\":\"x\",\"contains\":\"b\"}"));
    assert_request(set.cases, false, "/v1/completions",
                   "{\"model\":\"m\",\"prompt\":\"a\",\"temperature\":1,\"max_tokens\":256,\"seed\":1}");
    golden_free(&set);
}

static void a_bad_line_is_refused_with_its_place_and_cause(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"{\"prompt\":\"a\"}", "has no check"},
        {"{\"contains\":\"a\"}", "asks nothing"},
        {"{\"prompt\":\"a\",\"contains\":\"\"}", "contains: expected a text"},
        {"{\"prompt\":\"a\",\"contains\":[]}", "contains: expected a text"},
        {"{\"prompt\":\"a\",\"contains\":\"b\",\"mustt\":true}", "did you mean \"must\"?"},
        {"{\"prompt\":\"a\",\"contains\":\"b\",\"must\":\"yes\"}", "must: expected true or false"},
        {"{\"prompt\":\"a\",\"contains\":\"b\",\"max_tokens\":0}", "max_tokens: expected a whole number above 0"},
        {"{\"prompt\":\"a\",\"pattern\":\"(\"}", "pattern: the regex \"(\" does not compile"},
        {"{\"prompt\":\"a\",\"number\":\"4\"}", "number: expected a number"},
        {"{\"prompt\":\"a\",\"tolerance\":1}", "beside a \"number\""},
        {"{\"prompt\":\"a\",\"call\":\"g\"," TOOLS "}", "\"g\" is not among the case's \"tools\""},
        {"{\"prompt\":\"a\",\"call\":{\"name\":\"f\",\"args\":{}}," TOOLS "}", "call: expected"},
        {"{\"prompt\":\"a\",\"schema\":{\"properties\":{\"x\":{\"typ\":\"string\"}}}}",
         "schema: properties: x: unknown keyword \"typ\""},
        {"{\"prompt\":\"a\",\"schema\":{\"$ref\":\"#/$defs/x\"}}", "schema: $ref: expected"},
        {"{\"prompt\":\"a\",\"schema\":{\"patternProperties\":{}}}", "is not supported"},
        {"{\"messages\":[{\"role\":\"usr\",\"content\":\"a\"}],\"contains\":\"b\"}",
         "messages[0]: expected a \"role\""},
        {"{\"messages\":[{\"role\":\"user\"}],\"contains\":\"b\"}", "messages[0]: expected a text"},
        {"{\"prompt\":\"a\",\"contains\":\"b\",}", "column"},
        {"17", "expected an object"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char text[512];
        struct golden_set set;
        struct error error = {0};
        (void)snprintf(text, sizeof(text), "{\"prompt\":\"a\",\"contains\":\"b\"}\n\n%s\n", cases[i][0]);
        assert_int_not_equal(golden_read(bytes_of_text(text), &set, &error), STATUS_OK);
        if (strncmp(error.text, "line 3", 6) != 0 || strstr(error.text, cases[i][1]) == NULL) {
            fail_msg("%s: %s", cases[i][0], error.text);
        }
    }
}

static void a_bad_table_is_refused_likewise(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {" \n", "the set has no cases"},
        {"prompt,contains\n", "the set has no cases"},
        {"question,answer\na,b\n", "line 1: expected a JSON object, or the header"},
        {"prompt,contains\na,b\nc,\n", "line 3: the case has no check"},
        {"prompt,contains\na,b,c\n", "line 2: the row has 3 cells"},
        {"prompt,number\na,four\n", "line 2: number is not a number"},
        {"prompt,number,must\na,4,maybe\n", "line 2: must: expected true or false"},
        {"prompt,schema\na,{type}\n", "line 2: the cell under schema"},
        {"Title\nprompt,number,Musst\na,4,yes\nb,5,\n", "line 2: unknown column \"Musst\"; did you mean \"must\"?"},
        {"prompt,number,Must pass\n", "line 1: unknown column \"Must pass\"; did you mean \"must\""},
        {"prompt,Must not contain\n", "line 1: unknown column \"Must not contain\"; did you mean \"not_contains\""},
        {"prompt,System prompt\n", "line 1: unknown column \"System prompt\"; did you mean \"system\""},
        {"prompt,contains,must\na,b,no\nc,d", "line 3: the last row lacks cells"},
        {"\"prompt\",\"contains\"\n\"a\",\"b\",\"c\"\n", "line 2: the row has 3 cells"},
        {"[\n{\"prompt\":\"a\",\"contains\":\"b\"},", "line 2: the array has no closing ]"},
        {"prompt,number,contain\na,4,b\n", "line 1: unknown column \"contain\""},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct golden_set set;
        struct error error = {0};
        assert_int_not_equal(golden_read(bytes_of_text(cases[i][0]), &set, &error), STATUS_OK);
        if (strncmp(error.text, cases[i][1], strlen(cases[i][1])) != 0) {
            fail_msg("%s: %s", cases[i][0], error.text);
        }
    }
}

/* `expected` is why the message fails; "": it passes. */
static void assert_verdict(const char *check, const char *message, const char *expected)
{
    char text[1024], why[GOLDEN_WHY_BYTES];
    struct json *response = NULL;
    (void)snprintf(text, sizeof(text), "{\"prompt\":\"a\",%s}", check);
    struct golden_set set = read_set(bytes_of_text(text));
    (void)snprintf(text, sizeof(text), "{\"choices\":[{\"message\":%s}]}", message);
    assert_int_equal(json_parse(bytes_of_text(text), &response, NULL), STATUS_OK);
    const bool passes = golden_judge(set.cases, response, why);
    if (passes != (expected[0] == '\0') || strcmp(why, expected) != 0) {
        fail_msg("%s on %s: \"%s\"", check, message, why);
    }
    assert_false(golden_judge(set.cases, NULL, why));
    json_free(response);
    golden_free(&set);
}

static void assert_texts(const char *const (*cases)[3], size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct buf message;
        buf_init(&message, 1024);
        buf_append_text(&message, "{\"content\":");
        json_write_text(&message, cases[i][1]);
        buf_append_u8(&message, '}');
        assert_verdict(cases[i][0], buf_text(&message), cases[i][2]);
        buf_free(&message);
    }
}

static void texts_patterns_and_numbers_are_judged(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        {"\"contains\":[\"Paris\",\"Seine\"]", "Paris is on the Seine.", ""},
        {"\"contains\":[\"Paris\",\"Seine\"]", "Paris", "does not contain \"Seine\""},
        {"\"contains\":\"Paris\"", "", "does not contain \"Paris\""},
        {"\"contains\":\"Paris\",\"not_contains\":\"Texas\"", "Paris, Texas", "contains \"Texas\""},
        {"\"pattern\":\"(?i)^yes\\\\b\"", "Yes, it is.", ""},
        {"\"pattern\":\"^yes\"", "no\nyes", "does not match ^yes"},
        {"\"pattern\":\"^(a+)+$\"", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaab", "is too hard for the pattern ^(a+)+$"},
        {"\"number\":4", "2 + 2 = **4**.", ""},
        {"\"number\":4", "4, or maybe 5", "says 5, not 4"},
        {"\"number\":1250.5", "It costs $1,250.50.", ""},
        {"\"number\":3", "1,2,3", ""},
        {"\"number\":-7", "x = -7", ""},
        {"\"number\":-7", "x = \u22127", ""},
        {"\"number\":7", "pages 3-7", ""},
        {"\"number\":0.5", "about .5", ""},
        {"\"number\":6.02e23", "6.02e23 atoms", ""},
        {"\"number\":3.14,\"tolerance\":0.01", "3.15", ""},
        {"\"number\":3.14,\"tolerance\":0.01", "3.16", "says 3.16, not 3.14"},
        {"\"number\":4", "four", "has no number; expected 4"},
    };
    assert_texts(cases, COUNT_OF(cases));
}

#define PERSON                                                                                                         \
    "\"schema\":{\"type\":\"object\",\"required\":[\"name\"],\"additionalProperties\":false,\"properties\":{\"name\":" \
    "{\"type\":\"string\",\"maxLength\":2},\"age\":{\"type\":[\"integer\",\"null\"],\"minimum\":0},\"kids\":{"         \
    "\"items\":{\"$ref\":\"#\"}}}}"

static void schemas_are_judged_whatever_the_order_and_spacing(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        {PERSON, "\n{ \"age\": 3.0,\n \"name\": \"Zö\", \"kids\": [] }\n", ""},
        {PERSON, "Sure! {\"name\": \"Al\"}", "is not JSON"},
        {PERSON, "{}", "lacks \"name\""},
        {PERSON, "{\"name\": \"Al\", \"pet\": 1}", "pet: is not allowed"},
        {PERSON, "{\"name\": \"Al\", \"kids\": [{\"name\": \"B\", \"age\": -1}]}",
         "kids: item 0: age: breaks \"minimum\": 0"},
        {"\"schema\":{\"oneOf\":[{\"multipleOf\":2},{\"multipleOf\":3}]}", "9", ""},
        {"\"schema\":{\"oneOf\":[{\"multipleOf\":2},{\"multipleOf\":3}]}", "6",
         "breaks \"oneOf\": [{\"multipleOf\":2},{\"multipleOf\":3}]"},
        {"\"schema\":{\"enum\":[{\"a\":1,\"b\":[2]}]}", "{\"b\": [2.0], \"a\": 1}", ""},
        {"\"schema\":{\"uniqueItems\":true}", "[1, 2, 1.0]", "breaks \"uniqueItems\": true"},
        {"\"schema\":{\"prefixItems\":[{\"pattern\":\"^a\"}],\"items\":false}", "[\"ab\", 1]",
         "item 1: is not allowed"},
        {"\"schema\":{\"not\":{\"$ref\":\"#\"}}", "1", "takes too many steps to validate"},
    };
    assert_texts(cases, COUNT_OF(cases));
}

static void calls_are_judged_by_name_and_the_arguments_that_matter(void **state)
{
    (void)state;
    static const char called[] =
        "{\"content\":null,\"tool_calls\":[{\"function\":{\"name\":\"g\",\"arguments\":\"{}\"}},"
        "{\"function\":{\"name\":\"f\",\"arguments\":\"{\\\"a\\\":1,\\\"b\\\":2}\"}}]}";
    assert_verdict(TOOLS ",\"call\":\"f\"", called, "");
    assert_verdict(TOOLS ",\"call\":{\"name\":\"f\",\"arguments\":{\"b\":2}}", called, "");
    assert_verdict(TOOLS ",\"call\":{\"name\":\"f\",\"arguments\":{\"b\":3}}", called, "calls f with another \"b\"");
    assert_verdict(TOOLS ",\"call\":{\"name\":\"f\",\"arguments\":{\"c\":null}}", called, "calls f without \"c\"");
    assert_verdict(TOOLS ",\"call\":\"f\"", "{\"content\":\"f()\"}", "does not call f");
    assert_verdict(TOOLS ",\"call\":false", called, "calls a tool");
    assert_verdict(TOOLS ",\"call\":false", "{\"content\":\"no\"}", "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_form_gives_the_same_case),
        cmocka_unit_test(a_table_has_every_field_of_a_request_and_columns_for_people),
        cmocka_unit_test(nothing_of_a_table_is_dropped_in_silence),
        cmocka_unit_test(a_request_is_bounded_repeatable_and_not_streamed),
        cmocka_unit_test(a_bad_line_is_refused_with_its_place_and_cause),
        cmocka_unit_test(a_bad_table_is_refused_likewise),
        cmocka_unit_test(texts_patterns_and_numbers_are_judged),
        cmocka_unit_test(schemas_are_judged_whatever_the_order_and_spacing),
        cmocka_unit_test(calls_are_judged_by_name_and_the_arguments_that_matter),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
