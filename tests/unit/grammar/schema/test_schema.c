/* JSON schemas and forms of tool calls as automata: what is in the language, what isn't, and what a refusal names. The
 * wide tests against jsonschema are tests/e2e/test_schema.py. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/check.h"
#include "grammar/automaton/machine.h"
#include "grammar/automaton/program.h"
#include "grammar/schema/schema.h"
#include "grammar/schema_tools.h"

typedef uint32_t front_end(struct builder *builder, struct bytes source, const struct grammar_options *options);

/* Whether the text, with token ids written as bytes above 0xF7 (0xF8: id 7), is a whole document. */
static bool accepts(front_end *build, const char *source, enum grammar_space space, const char *text)
{
    struct builder *builder = builder_new();
    struct program *program = NULL;
    struct error error = {0};
    uint32_t root = build(builder, bytes_of_text(source), &(struct grammar_options){.space = space});
    const struct alphabet alphabet = {.bytes = {{~0ull, ~0ull, ~0ull, ~0ull}}, .ids = 100};
    if (builder_status(builder, &error) != STATUS_OK ||
        program_make(builder, root, &alphabet, false, &program, &error) != STATUS_OK)
        fail_msg("%s: %s", source, error.text);
    struct machine *machine = machine_new(program, 0, 16 << 20);
    uint32_t state = machine_start(machine);
    for (size_t i = 0; text[i] != 0 && state != MACHINE_DEAD; i++) {
        uint8_t byte = (uint8_t)text[i];
        state =
            byte >= 0xF8 ? machine_step_token(machine, state, byte - 0xF8u + 7) : machine_step(machine, state, byte);
    }
    bool accepted = state != MACHINE_DEAD && machine_at(machine, state)->accepts;
    machine_free(machine);
    program_free(program);
    builder_free(builder);
    return accepted;
}

static void check_refusal(const char *schema, const char *named)
{
    struct builder *builder = builder_new();
    struct error error = {0};
    (void)schema_build(builder, bytes_of_text(schema), &(struct grammar_options){.strict = true});
    assert_int_not_equal(builder_status(builder, &error), STATUS_OK);
    if (strstr(error.text, named) == NULL)
        fail_msg("%s: \"%s\" doesn't name %s", schema, error.text, named);
    builder_free(builder);
}

#define IS(schema, text)     assert_true(accepts(schema_build, schema, GRAMMAR_SPACE_OPTIONAL, text))
#define IS_NOT(schema, text) assert_false(accepts(schema_build, schema, GRAMMAR_SPACE_OPTIONAL, text))

static void test_spelling_is_canonical(void **state)
{
    (void)state;
    static const char *object = "{\"properties\": {\"b\": {}, \"a\": {}}, \"type\": \"object\"}";
    IS(object, "{}");
    IS(object, "{\"b\": 1, \"a\": 2, \"c\": 3}");
    IS(object, "{\"a\":2,\"c\":3}");
    IS_NOT(object, "{\"a\": 1, \"b\": 2}"); /* the schema's order */
    IS_NOT(object, "{\"c\": 1, \"a\": 2}"); /* additional keys come last */
    IS_NOT(object, "{\"a\":  1}");          /* one space */
    IS_NOT(object, "{ \"a\": 1}");          /* … and only there */
    IS_NOT(object, "{\"\\u0061\": 1}");     /* a declared key in disguise */
    IS("{\"type\": \"string\"}", "\"\\\"\\\\\\n\\u0001/\x7f\"");
    IS_NOT("{\"type\": \"string\"}", "\"\\/\"");
    IS_NOT("{\"type\": \"string\"}", "\"\\u000a\"");
    IS_NOT("{\"type\": \"string\"}", "\"\xc3\"");
    IS_NOT("{\"type\": \"integer\"}", "-0");
    IS_NOT("{\"type\": \"integer\"}", "01");
    IS_NOT("{\"type\": \"integer\"}", "1.0");
    IS("{\"type\": \"integer\"}", "999999999999999999");
    IS_NOT("{\"type\": \"integer\"}", "1000000000000000000");
    IS("{\"type\": \"number\"}", "-1.5e-300");
    IS_NOT("{\"type\": \"number\"}", "1e301");
    IS_NOT("{\"type\": \"number\", \"minimum\": 0}", "1e2");
}

static void test_space_is_settable(void **state)
{
    (void)state;
    static const char *schema = "{\"properties\": {\"a\": {\"items\": {}, \"type\": \"array\"}}, \"type\": \"object\"}";
    assert_true(accepts(schema_build, schema, GRAMMAR_SPACE_COMPACT, "{\"a\":[1,2]}"));
    assert_false(accepts(schema_build, schema, GRAMMAR_SPACE_COMPACT, "{\"a\": [1,2]}"));
    assert_true(accepts(schema_build, schema, GRAMMAR_SPACE_LINES, "{\n  \"a\": [\n    1,\n    2\n  ]\n}"));
    assert_false(accepts(schema_build, schema, GRAMMAR_SPACE_LINES, "{\n\n  \"a\": [1, 2]}"));
}

static void test_bounds_are_exact(void **state)
{
    (void)state;
    IS("{\"type\": \"integer\", \"minimum\": -3, \"maximum\": 250}", "250");
    IS_NOT("{\"type\": \"integer\", \"minimum\": -3, \"maximum\": 250}", "251");
    IS_NOT("{\"type\": \"integer\", \"minimum\": -3, \"maximum\": 250}", "-4");
    IS("{\"type\": \"integer\", \"exclusiveMinimum\": 9223372036854775806}", "9223372036854775807");
    IS("{\"type\": \"integer\", \"multipleOf\": 7}", "-1004675");
    IS_NOT("{\"type\": \"integer\", \"multipleOf\": 7}", "1004674");
    /* 0.10000000000000001 reads as the double 0.1 */
    IS_NOT("{\"type\": \"number\", \"exclusiveMinimum\": 0.1}", "0.10000000000000001");
    IS("{\"type\": \"number\", \"exclusiveMinimum\": 0.1}", "0.10000000000000002");
    IS("{\"type\": \"number\", \"maximum\": 1.5}", "1.5000");
    IS("{\"const\": 1e22}", "1e+22");
    IS("{\"const\": 0.12345678901234567890123}", "0.12345678901234568");
    IS_NOT("{\"type\": \"number\", \"maximum\": 1.5}", "1.5001");
}

static void test_values_are_equal_as_json_is(void **state)
{
    (void)state;
    static const char *both =
        "{\"allOf\": [{\"enum\": [1, \"1\", {\"a\": 1, \"b\": [2, null]}, [1, 2], true, 9007199254740993, -0.0]},"
        " {\"enum\": [true, 1.0, {\"b\": [2.0, null], \"a\": 1}, [2, 1], 9007199254740992, 0]}]}";
    IS(both, "1");
    IS(both, "true");
    IS(both, "{\"a\": 1, \"b\": [2, null]}");
    IS_NOT(both, "\"1\"");
    IS_NOT(both, "[1, 2]");
    IS_NOT(both, "9007199254740993");
    IS("{\"allOf\": [{\"enum\": [0, 2]}, {\"enum\": [-0.0]}]}", "0");
    IS("{\"required\": [\"a\"], \"properties\": {\"a\": {}}, \"allOf\": [{\"required\": [\"b\"]}]}",
       "{\"a\": 1, \"b\": 2}");
    IS_NOT("{\"type\": \"object\", \"required\": [\"a\"], \"properties\": {\"a\": {}}, \"allOf\": [{\"required\": "
           "[\"b\"]}]}",
           "{\"a\": 1}");
    static const char *pattern = "{\"patternProperties\": {\"^x\": {\"type\": \"null\"}, \"y$\": {\"type\": "
                                 "\"boolean\"}}, \"properties\": {\"x1\": {}, \"ay\": {}}, \"type\": \"object\"}";
    IS(pattern, "{\"x1\": null, \"ay\": true}");
    IS_NOT(pattern, "{\"x1\": true}");
    IS_NOT(pattern, "{\"ay\": null}");
}

/* Schemas as generators write them. */
static void test_null_is_absent_and_wholes_are_whole(void **state)
{
    (void)state;
    static const char *object =
        "{\"type\": \"object\", \"required\": null, \"properties\": {\"a\": {\"enum\": null, \"type\": "
        "null, \"x\": null}}, \"additionalProperties\": null, \"description\": null, \"$ref\": null}";
    IS(object, "{}");
    IS(object, "{\"a\": 1, \"b\": 2}");
    IS("{\"const\": null}", "null");
    IS_NOT("{\"const\": null}", "1");
    static const char *string = "{\"type\": \"string\", \"minLength\": 1e0, \"maxLength\": 2.0}";
    IS(string, "\"ab\"");
    IS_NOT(string, "\"abc\"");
    IS_NOT(string, "\"\"");
    IS_NOT("{\"type\": \"array\", \"maxItems\": 1.0}", "[1, 2]");
    check_refusal("{\"maxLength\": 2.5}", "\"maxLength\" must be a whole number");
}

static void test_refusals_name_keyword_and_place(void **state)
{
    (void)state;
    check_refusal("{\"properties\": {\"a/b\": {\"uniqueItems\": true}}}", "#/properties/a~1b: \"uniqueItems\"");
    check_refusal("{\"items\": {\"format\": \"iri\"}}", "#/items: \"format\"");
    check_refusal("{\"oneOf\": [{\"type\": \"number\"}, {\"type\": \"integer\"}]}", "branches 0 and 1");
    check_refusal("{\"type\": \"number\", \"multipleOf\": 0.5}", "\"multipleOf\"");
    check_refusal("{\"$ref\": \"#/$defs/x\"}", "does not point to a schema");
    check_refusal("[1", "not valid JSON");
    check_refusal("{\"const\": 12345678901234567890}", "beyond 64 bits");
}

/* What can't be enforced says nothing; the rest of the schema still binds. */
static void test_annotations_do_not_bind(void **state)
{
    (void)state;
    IS("{\"type\": \"string\", \"format\": \"uri\", \"x-order\": 3, \"maxLength\": 1}", "\"a\"");
    IS_NOT("{\"type\": \"string\", \"format\": \"uri\", \"x-order\": 3, \"maxLength\": 1}", "\"ab\"");
    IS("{\"type\": \"array\", \"uniqueItems\": true, \"contains\": {}, \"items\": {\"const\": 1}}", "[1, 1]");
    IS_NOT("{\"type\": \"array\", \"uniqueItems\": true, \"items\": {\"const\": 1}}", "[2]");
    IS("{\"type\": \"number\", \"multipleOf\": 0.01, \"maximum\": 1}", "0.125");
    IS("{\"type\": \"integer\", \"multipleOf\": 4001}", "4002");
    IS("{\"type\": \"string\", \"pattern\": \"\\\\bx\", \"maxLength\": 1}", "\"a\"");
    IS("{\"enum\": [\"a\", 1], \"pattern\": \"(.)\\\\1\", \"type\": \"string\"}", "\"a\"");
    IS("{\"oneOf\": [{\"type\": \"number\"}, {\"type\": \"integer\"}]}", "1");
    IS("{\"type\": \"object\", \"minProperties\": 3, \"additionalProperties\": {}}", "{\"a\": 1}");
    IS_NOT("{\"type\": \"object\", \"minProperties\": 300000, \"additionalProperties\": {}}", "{}");
    check_refusal("{\"type\": \"integer\", \"multipleOf\": 4001}", "\"multipleOf\"");
    check_refusal("{\"pattern\": \"\\\\bx\"}", "word boundary");
}

static uint32_t build_strictly(struct builder *builder, struct bytes source, const struct grammar_options *options)
{
    return schema_build(builder, source, &(struct grammar_options){options->space, true});
}

/* OpenAPI's own keywords, also where nothing may be passed over. */
static void test_nullable_and_discriminator(void **state)
{
    (void)state;
#define STRICTLY(schema, text) accepts(build_strictly, schema, GRAMMAR_SPACE_OPTIONAL, text)
    static const char *text = "{\"type\": \"string\", \"enum\": [\"a\"], \"nullable\": true, \"x-a\": 1}";
    assert_true(STRICTLY(text, "null") && STRICTLY(text, "\"a\""));
    assert_false(STRICTLY(text, "\"b\""));
    assert_false(STRICTLY("{\"type\": \"string\", \"nullable\": false}", "null"));
    static const char *ref =
        "{\"type\": \"array\", \"items\": {\"allOf\": [{\"$ref\": \"#/$defs/a\"}], \"nullable\": true}, "
        "\"$defs\": {\"a\": {\"type\": \"integer\"}}}";
    assert_true(STRICTLY(ref, "[1, null]"));
    assert_false(STRICTLY(ref, "[\"\"]"));
    assert_true(
        STRICTLY("{\"enum\": [[1, null], [\"\"]], \"$ref\": \"#/$defs/l\", \"$defs\": {\"l\": {\"items\": {\"type\": "
                 "\"integer\", \"nullable\": true}}}}",
                 "[1, null]"));
    /* a tag with a default is not required, but whoever reads the document needs it */
    static const char *pets = "{\"discriminator\": {\"propertyName\": \"k\"}, \"oneOf\": ["
                              "{\"type\": \"object\", \"properties\": {\"k\": {\"const\": \"a\", \"default\": \"a\"}, "
                              "\"v\": {\"type\": \"integer\"}}},"
                              "{\"type\": \"object\", \"properties\": {\"k\": {\"const\": \"b\", \"default\": \"b\"}, "
                              "\"w\": {\"type\": \"null\"}}}]}";
    assert_true(STRICTLY(pets, "{\"k\": \"a\", \"v\": 1}") && STRICTLY(pets, "{\"k\": \"b\", \"w\": null}"));
    assert_false(STRICTLY(pets, "{\"v\": 1}"));
    assert_false(STRICTLY(pets, "{\"k\": \"b\", \"w\": 1}"));
}

static void test_a_thousand_optional_keys_stay_linear(void **state)
{
    (void)state;
    struct buf source;
    buf_init(&source, 1 << 20);
    buf_append_text(&source, "{\"type\": \"object\", \"additionalProperties\": false, \"properties\": {");
    for (int i = 0; i < 1000; i++)
        buf_printf(&source, "%s\"k%d\": {\"type\": \"boolean\"}", i > 0 ? ", " : "", i);
    buf_append_text(&source, "}}");
    IS(buf_text(&source), "{\"k0\": true, \"k500\": false, \"k999\": true}");
    IS_NOT(buf_text(&source), "{\"k500\": true, \"k0\": false}");
    buf_free(&source);
}

#define TOOLS                                                                                                          \
    "\"tools\": [{\"name\": \"f\", \"schema\": {\"type\": \"object\", \"properties\": {\"x\": {\"type\": "             \
    "\"integer\"}}, \"required\": [\"x\"], \"additionalProperties\": false}}, {\"name\": \"g\"}]}"
#define CALL(source, space, text) accepts(schema_tools_build, source TOOLS, space, text)

static void test_tool_calls_in_each_form(void **state)
{
    (void)state;
    enum grammar_space space = GRAMMAR_SPACE_OPTIONAL;
    static const char one[] = "<tool_call>\n{\"name\": \"f\", \"arguments\": {\"x\": 1}}\n</tool_call>";
    assert_true(CALL("{\"form\": \"hermes\", ", space, one));
    assert_false(
        CALL("{\"form\": \"hermes\", ", space, "<tool_call>\n{\"name\": \"f\", \"arguments\": {}}\n</tool_call>"));
    assert_true(CALL("{\"form\": \"hermes\", ", space,
                     "<tool_call>\n{\"name\": \"g\", \"arguments\": {\"any\": []}}\n</tool_call>"));
    char two[200];
    snprintf(two, sizeof two, "%s\n%s", one, one);
    assert_false(CALL("{\"form\": \"hermes\", ", space, two));
    assert_true(CALL("{\"form\": \"hermes\", \"many\": true, ", space, two));
    assert_true(CALL("{\"form\": \"hermes\", \"behind\": true, ", space, one + strlen("<tool_call>")));
    assert_true(CALL("{\"form\": \"hermes\", \"open\": 7, \"close\": 8, ", space,
                     "\xF8\n{\"name\": \"f\", \"arguments\": {\"x\": 1}}\n\xF9"));
    assert_false(CALL("{\"form\": \"hermes\", \"open\": 7, \"close\": 8, ", space, one));
    assert_true(CALL("{\"form\": \"mistral\", \"open\": 7, \"many\": true, ", space,
                     "\xF8[{\"name\": \"f\", \"arguments\": {\"x\": 1}}, {\"name\": \"g\", \"arguments\": {}}]"));
    assert_true(CALL("{\"form\": \"llama3\", ", space, "{\"name\": \"f\", \"parameters\": {\"x\": -1}}"));
}

#define TYPED                                                                                                          \
    "\"tools\": [{\"name\": \"f\", \"schema\": {\"properties\": {\"s\": {\"type\": \"string\", \"minLength\": 1}, "    \
    "\"e\": {\"enum\": [\"a\\\"b\", 1]}, \"o\": {\"type\": \"object\"}, \"m\": {\"type\": \"string\", \"maxLength\": " \
    "3000}}, "                                                                                                         \
    "\"required\": [\"s\"], \"additionalProperties\": false}}]}"

static void test_forms_that_the_source_spells_out(void **state)
{
    (void)state;
#define TAGS(text)                                                                                                     \
    accepts(                                                                                                           \
        schema_tools_build,                                                                                            \
        "{\"form\": {\"trigger\": \"<c>\", \"named\": \":#^\", \"end\": \"</c>\", \"key\": \"<\", \"text_value\": "    \
        "\">\", "                                                                                                      \
        "\"json_value\": \" json>\", \"value_end\": \"</>\"}, \"marks\": [{\"text\": \"<c>\", \"id\": 7}], " TYPED,    \
        GRAMMAR_SPACE_OPTIONAL, "\xF8" text "</c>")
    assert_true(TAGS("f:12<s>a \"<b>\"\n</>") && TAGS("f:0\n<s>x</><e>a\"b</><m>abc</>"));
    assert_true(TAGS("f:0<s>x</><e json>1</><o json>{\"k\": \"\\n\"}</>"));
    assert_false(TAGS("f:0") || TAGS("f:0<s></>") || TAGS("f:0<s>a</>b</>") || TAGS("f:0<s>x</><e>1</>"));
#define QUOTED(text)                                                                                                   \
    accepts(schema_tools_build,                                                                                        \
            "{\"form\": {\"quote\": \"<q>\"}, \"think\": \"<|t>\", \"think_end\": \"<|e>\", " TYPED,                   \
            GRAMMAR_SPACE_OPTIONAL, text)
    assert_true(QUOTED("f{s:<q>\"\n<q>,e:<q>a\"b<q>,o:{k:[<q><q>,1]}}") && QUOTED("<|t>hm<|e>f{s:<q>x<q>}"));
    assert_false(QUOTED("f{s:\"x\"}") || QUOTED("f{s:<q>a<q>b<q>}") || QUOTED("<|t><|x<|e>f{s:<q>x<q>}"));
}

static void test_calls_or_another_output(void **state)
{
    (void)state;
    enum grammar_space space = GRAMMAR_SPACE_OPTIONAL;
    static const char call[] = "<tool_call>\n{\"name\": \"g\", \"arguments\": {}}\n</tool_call>";
#define EITHER(other) "{\"or\": " other ", \"calls\": {\"form\": \"hermes\", " TOOLS "}"
    static const char *schema = EITHER("{\"kind\": \"json_schema\", \"source\": {\"type\": \"integer\"}}");
    static const char *regex = EITHER("{\"kind\": \"regex\", \"source\": \"a+\"}");
    assert_true(accepts(schema_tools_build, schema, space, call) && accepts(schema_tools_build, schema, space, "12"));
    assert_false(accepts(schema_tools_build, schema, space, "\"\""));
    assert_true(accepts(schema_tools_build, regex, space, call) && accepts(schema_tools_build, regex, space, "aa"));
    assert_false(accepts(schema_tools_build, regex, space, "12"));
    assert_true(
        accepts(schema_tools_build, EITHER("{\"kind\": \"json_object\", \"source\": null}"), space, "{\"a\": 1}"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_spelling_is_canonical),
        cmocka_unit_test(test_space_is_settable),
        cmocka_unit_test(test_bounds_are_exact),
        cmocka_unit_test(test_values_are_equal_as_json_is),
        cmocka_unit_test(test_null_is_absent_and_wholes_are_whole),
        cmocka_unit_test(test_refusals_name_keyword_and_place),
        cmocka_unit_test(test_annotations_do_not_bind),
        cmocka_unit_test(test_nullable_and_discriminator),
        cmocka_unit_test(test_a_thousand_optional_keys_stay_linear),
        cmocka_unit_test(test_tool_calls_in_each_form),
        cmocka_unit_test(test_forms_that_the_source_spells_out),
        cmocka_unit_test(test_calls_or_another_output),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
