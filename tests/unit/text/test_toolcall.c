/* Promises: calls of every format come out as they were meant, what only looks like one is content to the byte,
 * and the way a stream is cut changes nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/rng.h"
#include "text/chat/toolcall.h"
#include "text/chat/toolcall_detect.h"

/* All that came out, written as one text: content as it is, a call as «name:arguments». */
struct heard {
    struct buf text;
    bool in_call;
};

static void close_heard(struct heard *heard)
{
    if (heard->in_call)
        buf_append_text(&heard->text, "»");
    heard->in_call = false;
}

static void on_content(void *owner, struct bytes text)
{
    struct heard *heard = owner;
    close_heard(heard);
    assert_true(text.length > 0);
    buf_append_bytes(&heard->text, text);
}

static void on_begin(void *owner, size_t index, struct bytes name)
{
    struct heard *heard = owner;
    close_heard(heard);
    heard->in_call = true;
    buf_printf(&heard->text, "«%zu:%.*s:", index, (int)name.length, name.data);
}

static void on_arguments(void *owner, size_t index, struct bytes piece)
{
    struct heard *heard = owner;
    (void)index;
    assert_true(heard->in_call && piece.length > 0);
    buf_append_bytes(&heard->text, piece);
}

static const struct bytes names[] = {{(const uint8_t *)"f", 1}, {(const uint8_t *)"get_weather", 11}};

/* Those of f's parameters, for all tests. */
static struct json *types;

static struct json *parsed(const char *text)
{
    struct json *json = NULL;
    struct error error;
    if (json_parse(bytes_of_text(text), &json, &error) != STATUS_OK)
        fail_msg("%s: %s", text, error.text);
    return json;
}

static int make_types(void **state)
{
    (void)state;
    struct json *schema =
        parsed("{\"properties\": {\"s\": {\"type\": \"string\"}, \"n\": {\"type\": \"integer\"}, \"b\": {\"type\": "
               "\"boolean\"},"
               "\"l\": {\"type\": \"array\"}, \"e\": {\"enum\": [\"1\", \"2\"]}, \"r\": {\"$ref\": \"#/$defs/text\"},"
               "\"o\": {\"anyOf\": [{\"type\": \"string\"}, {\"type\": \"null\"}]}, \"loop\": {\"$ref\": "
               "\"#/properties/loop\"}},"
               "\"$defs\": {\"text\": {\"allOf\": [{\"type\": [\"string\"]}]}}}");
    types = json_new_object();
    json_put(types, BYTES_LITERAL("f"), toolcall_types_new(schema));
    json_free(schema);
    return 0;
}

static int free_types(void **state)
{
    (void)state;
    json_free(types);
    return 0;
}

/* Pushes the text cut at two places. */
static void hear(enum toolcall_format format, size_t calls_max, struct bytes text, size_t cut, size_t second,
                 struct heard *heard)
{
    const struct toolcall_options options = {
        .format = format, .calls_max = calls_max, .names = names, .names_count = COUNT_OF(names), .types = types};
    const struct toolcall_out out = {heard, on_content, on_begin, on_arguments};
    struct toolcall toolcall;
    buf_clear(&heard->text);
    heard->in_call = false;
    toolcall_init(&toolcall, &options, &out);
    toolcall_push(&toolcall, bytes_of(text.data, cut));
    toolcall_push(&toolcall, bytes_of(text.data + cut, second - cut));
    toolcall_push(&toolcall, bytes_of(text.data + second, text.length - second));
    toolcall_finish(&toolcall, false);
    toolcall_free(&toolcall);
    close_heard(heard);
}

static void hear_bytes(enum toolcall_format format, struct bytes text, struct heard *heard)
{
    const struct toolcall_options options = {
        .format = format, .names = names, .names_count = COUNT_OF(names), .types = types};
    const struct toolcall_out out = {heard, on_content, on_begin, on_arguments};
    struct toolcall toolcall;
    buf_clear(&heard->text);
    heard->in_call = false;
    toolcall_init(&toolcall, &options, &out);
    for (size_t i = 0; i < text.length; i++)
        toolcall_push(&toolcall, bytes_of(text.data + i, 1));
    toolcall_finish(&toolcall, false);
    toolcall_free(&toolcall);
    close_heard(heard);
}

struct example {
    const char *text, *wanted;
};

static void check(enum toolcall_format format, const struct example *examples, size_t count)
{
    struct heard heard = {0};
    buf_init(&heard.text, 1 << 20);
    for (size_t i = 0; i < count; i++) {
        struct bytes text = bytes_of_text(examples[i].text);
        for (size_t cut = 0; cut <= text.length; cut++) {
            hear(format, 0, text, cut, text.length, &heard);
            if (strcmp(buf_text(&heard.text), examples[i].wanted) != 0)
                fail_msg("%s\n cut at %zu gives\n%s\n but should\n%s", examples[i].text, cut, buf_text(&heard.text),
                         examples[i].wanted);
        }
        hear_bytes(format, text, &heard);
        assert_string_equal(buf_text(&heard.text), examples[i].wanted);
    }
    buf_free(&heard.text);
}

static void hermes(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {"", ""},
        {"Hello <b>!", "Hello <b>!"},
        {"<tool_call>\n{\"name\": \"f\", \"arguments\": {\"a\": [1, {\"b\": \"}\\\"\"}]}}\n</tool_call>",
         "«0:f:{\"a\": [1, {\"b\": \"}\\\"\"}]}»"},
        {"I'll look.\n\n<tool_call>{\"name\":\"f\",\"arguments\":{}}</tool_call>\n<tool_call>{\"name\":\"g\","
         "\"arguments\":{\"x\":1}}</tool_call>\n",
         "I'll look.«0:f:{}»«1:g:{\"x\":1}»"},
        {"<tool_call>{\"name\":\"f\",\"arguments\":{}}</tool_call> Done.", "«0:f:{}» Done."},
        {"<tool_call>{\"name\":\"f\",\"arguments\":{\"a\":\n\"x\ny\"}}</tool_call>", "«0:f:{\"a\":\n\"x\\ny\"}»"},
        /* Other orders, other spellings. */
        {"<tool_call>{\"arguments\": {\"a\": 1}, \"name\": \"f\"}</tool_call>", "«0:f:{\"a\":1}»"},
        {"<tool_call>{\"name\": \"f\", \"parameters\": {\"a\": 1}}</tool_call>", "«0:f:{\"a\": 1}»"},
        {"<tool_call>{\"name\": \"f\"}</tool_call>", "«0:f:{}»"},
        {"<tool_call>{\"name\": \"f\", \"arguments\": null}</tool_call>", "«0:f:{}»"},
        {"<tool_call>{\"name\": \"f\", \"arguments\": \"{\\\"a\\\": 1}\"}</tool_call>", "«0:f:{\"a\": 1}»"},
        {"<tool_call>{\"name\": \"f\\u0031\", \"arguments\": {}}</tool_call>", "«0:f1:{}»"},
        {"<tool_call>{\"type\": \"function\", \"function\": {\"name\": \"f\", \"arguments\": {}}}</tool_call>",
         "«0:f:{}»"},
        {"<tool_call>{\"name\":\"f\",\"arguments\":{},\"id\":\"a}b\", \"x\":[1]}</tool_call>!", "«0:f:{}»!"},
        /* Cut short, or with a brace too few. */
        {"<tool_call>{\"name\": \"f\", \"arguments\": {\"a\": 1", "«0:f:{\"a\": 1»"},
        {"<tool_call>{\"name\": \"f\", \"arguments\": {\"a\": 1}}</tool_", "«0:f:{\"a\": 1}»"},
        {"<tool_call>{\"name\": \"f\", \"arguments\": {\"a\": 1}}", "«0:f:{\"a\": 1}»"},
        {"<tool_call>{\"name\": \"f\", \"arguments\": {\"a\": 1}\n</tool_call>", "«0:f:{\"a\": 1}»"},
        {
            "<tool_call>{\"name\": \"f\", \"arguments\": {\"a\": 1\n</tool_call>.",
            "«0:f:{\"a\": 1\n».",
        },
        {"<tool_call>{\"name\":\"f\",\"arguments\":{}}<tool_call>{\"name\":\"g\",\"arguments\":{}}</tool_call>",
         "«0:f:{}»«1:g:{}»"},
        {"<tool_call>{\"name\":\"f\",\"arguments\":{}} and so on", "«0:f:{}» and so on"},
        /* No calls. */
        {"<tool_call>", "<tool_call>"},
        {" \n<tool_ca", " \n<tool_ca"},
        {"a <tool_call> is <tool_call>{}</tool_call> nothing", "a <tool_call> is <tool_call>{}</tool_call> nothing"},
        {"<tool_call>{\"nome\": 1}</tool_call>", "<tool_call>{\"nome\": 1}</tool_call>"},
        {"<tool_call>{\"name\": \"\", \"arguments\": {}}</tool_call>",
         "<tool_call>{\"name\": \"\", \"arguments\": {}}</tool_call>"},
        {"<tool_call>{\"name\": \"f\", \"arguments\": [1]}</tool_call>",
         "<tool_call>{\"name\": \"f\", \"arguments\": [1]}</tool_call>"},
        {"<tool_call>{\"name\": 5, \"arguments\": {}}</tool_call>",
         "<tool_call>{\"name\": 5, \"arguments\": {}}</tool_call>"},
        {"<tool_call>{\"name\": \"f\" \"arguments\": {}}</tool_call>",
         "<tool_call>{\"name\": \"f\" \"arguments\": {}}</tool_call>"},
        {"<tool_call><tool_call>{\"name\":\"f\",\"arguments\":{}}</tool_call>", "<tool_call>«0:f:{}»"},
        {"<tool_call>{\"x\": <tool_call>{\"name\":\"f\",\"arguments\":{}}</tool_call>", "<tool_call>{\"x\": «0:f:{}»"},
        {"<<tool_call>{\"name\":\"f\",\"arguments\":{}}</tool_call>", "<«0:f:{}»"},
        {"{\"name\":\"f\",\"arguments\":{}}", "{\"name\":\"f\",\"arguments\":{}}"},
    };
    check(TOOLCALL_HERMES, examples, COUNT_OF(examples));
}

static void mistral(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {"[TOOL_CALLS][{\"name\": \"f\", \"arguments\": {\"a\": \"]\"}}]", "«0:f:{\"a\": \"]\"}»"},
        {"[TOOL_CALLS] [{\"name\": \"f\", \"arguments\": {}, \"id\": \"abcdefghi\"}, {\"name\": \"g\", \"arguments\": "
         "{}}]",
         "«0:f:{}»«1:g:{}»"},
        {"[TOOL_CALLS] {\"name\": \"f\", \"arguments\": {}}", "«0:f:{}»"},
        {"Sure. [TOOL_CALLS][{\"arguments\": {}, \"name\": \"f\"},{\"name\": \"g\"}] ok", "Sure.«0:f:{}»«1:g:{}» ok"},
        {"[TOOL_CALLS]get_weather{\"city\": \"Bern\"}[TOOL_CALLS]f{}", "«0:get_weather:{\"city\": \"Bern\"}»«1:f:{}»"},
        {"[TOOL_CALLS]f[ARGS]{\"x\": 1}", "«0:f:{\"x\": 1}»"},
        {"[TOOL_CALLS]f[CALL_ID]123456789[ARGS]{\"x\": 1}", "«0:f:{\"x\": 1}»"},
        {"[TOOL_CALLS][{\"name\": \"f\", \"arguments\": {}}, 7]", "«0:f:{}», 7]"},
        {"[TOOL_CALLS]", "[TOOL_CALLS]"},
        {"[TOOL_CALLS] no", "[TOOL_CALLS] no"},
        {"[TOOL_CALLS][1]", "[TOOL_CALLS][1]"},
        {"[TOOL_CALLS][]", "[TOOL_CALLS][]"},
        {"[TOOL_CALLSS]", "[TOOL_CALLSS]"},
    };
    check(TOOLCALL_MISTRAL, examples, COUNT_OF(examples));
}

static void llama3(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {"{\"name\": \"f\", \"parameters\": {\"a\": 1}}", "«0:f:{\"a\": 1}»"},
        {" \n{\"type\": \"function\", \"name\": \"f\", \"parameters\": {\"a\": 1}}", "«0:f:{\"a\":1}»"},
        {"{\"name\": \"f\", \"parameters\": {}}; {\"name\": \"get_weather\", \"parameters\": {\"city\": \"Rom\"}}",
         "«0:f:{}»«1:get_weather:{\"city\": \"Rom\"}»"},
        {"<|python_tag|>{\"name\": \"unknown\", \"parameters\": {}}", "«0:unknown:{}»"},
        {"{\"name\": \"f\", \"parameters\": {}}; that was it", "«0:f:{}»; that was it"},
        /* Answers that are JSON for themselves. */
        {"{\"name\": \"Bob\", \"parameters\": {}}", "{\"name\": \"Bob\", \"parameters\": {}}"},
        {"{\"name\": \"f\"}", "{\"name\": \"f\"}"},
        {"{\"a\": 1}", "{\"a\": 1}"},
        {"{", "{"},
        {"So: {\"name\": \"f\", \"parameters\": {}}", "So: {\"name\": \"f\", \"parameters\": {}}"},
        {"<|python_tag|>print(1)", "<|python_tag|>print(1)"},
    };
    check(TOOLCALL_LLAMA3, examples, COUNT_OF(examples));
}

#define QWEN(members)      "<tool_call>\n<function=f>\n" members "</function>\n</tool_call>"
#define MEMBER(key, value) "<parameter=" key ">\n" value "\n</parameter>\n"

static void arguments_in_tags_get_their_types_from_the_schema(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {QWEN(""), "«0:f:{}»"},
        {QWEN(MEMBER("s", "12") MEMBER("n", "12")), "«0:f:{\"s\":\"12\",\"n\":12}»"},
        {QWEN(MEMBER("e", "1") MEMBER("r", "true") MEMBER("b", "True")),
         "«0:f:{\"e\":\"1\",\"r\":\"true\",\"b\":true}»"},
        {QWEN(MEMBER("o", "null")) QWEN(MEMBER("o", "12")), "«0:f:{\"o\":null}»«1:f:{\"o\":\"12\"}»"},
        {QWEN(MEMBER("l", "[1, 'it\\'s \"x\"', None, {'k': False}]")),
         "«0:f:{\"l\":[1,\"it's \\\"x\\\"\",null,{\"k\":false}]}»"},
        {QWEN(MEMBER("n", "12345678901234567890123")), "«0:f:{\"n\":12345678901234567890123}»"},
        /* Where the schema says nothing, what reads as JSON is JSON. */
        {QWEN(MEMBER("x", "[1]") MEMBER("y", "[a]") MEMBER("loop", "1")), "«0:f:{\"x\":[1],\"y\":\"[a]\",\"loop\":1}»"},
        /* What doesn't fit is passed on for the client to refuse. */
        {QWEN(MEMBER("n", "twelve") MEMBER("l", "[1,")), "«0:f:{\"n\":\"twelve\",\"l\":\"[1,\"}»"},
        /* One line break on each side is markup. */
        {QWEN(MEMBER("s", "\n  a\\\"</p></function>\n\n")), "«0:f:{\"s\":\"\\n  a\\\\\\\"</p></function>\\n\\n\"}»"},
        {QWEN(MEMBER("s", "") "<parameter=r>x</parameter>"), "«0:f:{\"s\":\"\",\"r\":\"x\"}»"},
    };
    check(TOOLCALL_QWEN_XML, examples, COUNT_OF(examples));
}

static void broken_tags_lose_no_text(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {"So:\n" QWEN("") "\n" QWEN("") " Done.", "So:«0:f:{}»«1:f:{}» Done."},
        {"<tool_call><function=f></function>", "«0:f:{}»"},
        {"<tool_call><function=f></function> and so", "«0:f:{}» and so"},
        {"<tool_call><function=f>" MEMBER("n", "1") "</tool_call>", "«0:f:{\"n\":1}»"},
        {"<tool_call><function=f>" MEMBER("n", "1"), "«0:f:{\"n\":1}»"},
        {"<tool_call><function=f>" MEMBER("n", "1") "Oh.", "«0:f:{\"n\":\"1\\n</parameter>\\nOh.»"},
        {"<tool_call><function=f><parameter=s>\nhalf\n</para", "«0:f:{\"s\":\"half\\n</para»"},
        {"<tool_call><function=f><parameter=l>\n[1", "«0:f:{\"l\":\"[1»"},
        {"<tool_call><function=f> is how", "<tool_call><function=f> is how"},
        {"<tool_call><function=>", "<tool_call><function=>"},
        {"<tool_call>" QWEN(""), "<tool_call>«0:f:{}»"},
    };
    check(TOOLCALL_QWEN_XML, examples, COUNT_OF(examples));
}

#define UNOPENED(name) "<function=" name ">\n" MEMBER("n", "1") "</function>"
#define ONE(index)     "«" #index ":f:{\"n\":1}»"

static void slips_are_recovered(void **state)
{
    (void)state;
    static const struct example qwen[] = {
        {QWEN(MEMBER("s", "<a><parameter>1</parameter></a>")), "«0:f:{\"s\":\"<a><parameter>1</parameter></a>\"}»"},
        {QWEN(MEMBER("s", "<parameter=") MEMBER("r", "<parameter=x>")),
         "«0:f:{\"s\":\"<parameter=\",\"r\":\"<parameter=x>\"}»"},
        {"So:\n" UNOPENED("f") "\n</tool_call>", "So:" ONE(0)},
        {UNOPENED("f") "\n" UNOPENED("f") "\n", ONE(0) ONE(1)},
        {UNOPENED("f") "\n" QWEN(MEMBER("n", "1")), ONE(0) ONE(1)},
        {QWEN("<parameter=s>\nsrc\n" MEMBER("n", "2")), "«0:f:{\"s\":\"src\",\"n\":2}»"},
        {QWEN("<parameter=n>\n1\n"), ONE(0)},
        {QWEN("<function=f><parameter=n>" MEMBER("n", "1")), ONE(0)},
        {QWEN(MEMBER("n", "1") "</parameter>"), ONE(0)},
        {"<tool_call>" UNOPENED("f") UNOPENED("f") "</tool_call>", ONE(0) ONE(1)},
        {QWEN(MEMBER("n", "1") "</function>\n"), ONE(0)},
        {"```\nopen\n" QWEN(MEMBER("n", "1")), "```\nopen" ONE(0)},
        {"```\nx\n```" QWEN(MEMBER("n", "1")) "`a`" QWEN(MEMBER("n", "1")), "```\nx\n```" ONE(0) "`a`" ONE(1)},
        {"<tool_call><function=f><parameter=<", "«0:f:{»<parameter=<"},
    };
    check(TOOLCALL_QWEN_XML, qwen, COUNT_OF(qwen));
    check(
        TOOLCALL_DEEPSEEK_V4,
        &(struct example){
            "<｜DSML｜invoke name=\"f\"><｜DSML｜parameter name=\"n\">1</｜DSML｜parameter></｜DSML｜invoke>", ONE(0)},
        1);
    check(TOOLCALL_SEED,
          &(struct example){"<seed:tool_call><function=f><parameter=s>a\n<parameter=n>1</parameter></function>",
                            "«0:f:{\"s\":\"a\",\"n\":1}»"},
          1);
    check(TOOLCALL_KIMI,
          &(struct example){"<|tool_calls_section_begin|><|tool_call_begin|>f:0<|tool_call_argument_begin|>{\"n\":1}<|"
                            "tool_call_end|><|tool_call_end|>",
                            ONE(0)},
          1);
    check(TOOLCALL_MUSE,
          &(struct example){"<atem:invoke name=\"f\"><atem:parameter name=\"n\">1</atem:parameter></atem:invoke>",
                            ONE(0)},
          1);
    check(TOOLCALL_GEMMA4, &(struct example){"<|tool_call>:f{n:1}<tool_call|>", ONE(0)}, 1);
    check(TOOLCALL_GLM, &(struct example){"<tool_call>f<arg_key>n</arg_key>1</arg_value></tool_call>", ONE(0)}, 1);
}

static void a_quoted_call_is_content(void **state)
{
    (void)state;
    static const char *const texts[] = {("Write " UNOPENED("f")),
                                        (UNOPENED("f") "\nis how."),
                                        (UNOPENED("g")),
                                        (UNOPENED("f") UNOPENED("g")),
                                        ("    " UNOPENED("f")),
                                        ("<function=f>\n" MEMBER("n", "1")),
                                        ("```\n" UNOPENED("f") "</tool_call>\n```"),
                                        ("```xml\n" QWEN("") "\n```"),
                                        ("````\n```\n" QWEN("") "\n```\n````\n"),
                                        ("~~~\n" QWEN("") "\n~~~\nSo."),
                                        "Use `<tool_call><function=f></function></tool_call>`."};
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        check(TOOLCALL_QWEN_XML, &(struct example){texts[i], texts[i]}, 1);
}

static void variants_of_other_formats(void **state)
{
    (void)state;
    static const struct example glm[] = {
        {"<tool_call>f\n<arg_key>s</arg_key>\n<arg_value>\n1</arg_value>\n</tool_call>\n", "«0:f:{\"s\":\"\\n1\"}»"},
        {"<tool_call>is a tag", "<tool_call>is a tag"},
    };
    static const struct example dsml[] = {
        {"<｜DSML｜tool_calls><｜DSML｜invoke name=\"f\"><｜DSML｜parameter name=\"n\" "
         "string=\"true\">1</｜DSML｜parameter>"
         "<｜DSML｜parameter name=\"s\" string=\"false\">1</｜DSML｜parameter></｜DSML｜invoke></｜DSML｜tool_calls>",
         "«0:f:{\"n\":\"1\",\"s\":1}»"},
    };
    static const struct example gemma[] = {
        {"<|tool_call>call:f{ a : <|\"|><|\"<<|\"|>, <|\"|>b c<|\"|>:[None,\"x\",word]}<tool_call|>",
         "«0:f:{\"a\":\"<|\\\"<\",\"b c\":[null,\"x\",\"word\"]}»"},
        {"<|tool_call>call:f{a:1<tool_call|>So", "«0:f:{\"a\":1}»So"},
        {"<|tool_call>call:f{a:[1<tool_call|>So", "«0:f:{\"a\":[1»So"},
        {"<|tool_call>call:f{a:<|\"|>half<|", "«0:f:{\"a\":\"half<|»"},
    };
    static const struct example kimi[] = {
        {"<|tool_calls_section_begin|> <|tool_call_begin|> functions.f:12 <|tool_call_argument_begin|> {} "
         "<|tool_call_end|>"
         "<|tool_call_begin|>no<|tool_call_end|>",
         "«0:f:{}»<|tool_call_begin|>no<|tool_call_end|>"},
    };
    check(TOOLCALL_GLM, glm, COUNT_OF(glm));
    check(TOOLCALL_DEEPSEEK_V4, dsml, COUNT_OF(dsml));
    check(TOOLCALL_GEMMA4, gemma, COUNT_OF(gemma));
    check(TOOLCALL_KIMI, kimi, COUNT_OF(kimi));
}

/* The texts of the format's own row, in any order. */
static void build_from_row(struct rng *rng, const struct toolcall_syntax *row, struct buf *out)
{
    const char *const pieces[] = {row->trigger,
                                  row->first,
                                  row->named,
                                  row->end,
                                  row->next,
                                  row->close,
                                  row->key,
                                  row->text_value,
                                  row->json_value,
                                  row->value_end,
                                  row->quote,
                                  "f",
                                  "s",
                                  "{",
                                  "}",
                                  "<",
                                  "\n",
                                  "\"",
                                  "1"};
    const char *const head[] = {row->trigger, row->first, "f", row->named, row->key != NULL ? row->key : "{"};
    const size_t ordered = rng_below(rng, COUNT_OF(head) + 3), count = ordered + rng_below(rng, 12);
    for (size_t i = 0; i < count; i++) {
        const char *piece = i < MIN_OF(ordered, COUNT_OF(head)) ? head[i] : pieces[rng_below(rng, COUNT_OF(pieces))];
        for (; piece != NULL && *piece != '\0'; piece++)
            buf_append_u8(out, *piece == '^' || *piece == '~' ? '\n' : *piece == '#' ? '0' : (uint8_t)*piece);
    }
    buf_append_text(out, "FIN");
}

static void broken_output_of_any_format_loses_no_text(void **state)
{
    (void)state;
    struct heard whole = {0}, cut = {0};
    struct buf text;
    struct rng rng;
    rng_init(&rng, 3);
    buf_init(&text, 1 << 20);
    buf_init(&whole.text, 1 << 20);
    buf_init(&cut.text, 1 << 20);
    for (enum toolcall_format format = TOOLCALL_QWEN_XML; format < TOOLCALL_FORMAT_COUNT; format++) {
        size_t with_calls = 0;
        for (size_t round = 0; round < 1000; round++) {
            buf_clear(&text);
            build_from_row(&rng, toolcall_syntax(format), &text);
            hear(format, 0, buf_bytes(&text), text.length, text.length, &whole);
            hear_bytes(format, buf_bytes(&text), &cut);
            assert_string_equal(buf_text(&whole.text), buf_text(&cut.text));
            const bool calls = strstr(buf_text(&whole.text), "«") != NULL;
            if (calls ? strstr(buf_text(&whole.text), "FIN") == NULL
                      : !bytes_equal(buf_bytes(&whole.text), buf_bytes(&text)))
                fail_msg("lost: %s\n became %s", buf_text(&text), buf_text(&whole.text));
            with_calls += calls;
        }
        assert_in_range(with_calls, 10, 900);
    }
    buf_free(&text);
    buf_free(&whole.text);
    buf_free(&cut.text);
}

static void endless_arguments_take_bounded_memory(void **state)
{
    (void)state;
    static const struct {
        enum toolcall_format format;
        const char *start;
        size_t held_max;
    } examples[] = {
        {TOOLCALL_QWEN_XML, "<tool_call><function=f><parameter=s>", 0},
        {TOOLCALL_QWEN_XML, "<tool_call><function=f><parameter=o>", TOOLCALL_WORD_MAX},
        {TOOLCALL_QWEN_XML, "<tool_call><function=f><parameter=l>", TOOLCALL_HELD_MAX},
        {TOOLCALL_QWEN_XML, "<tool_call><function=f><parameter=", TOOLCALL_HEAD_MAX},
        {TOOLCALL_GEMMA4, "<|tool_call>call:f{", 0},
    };
    uint8_t piece[4096];
    memset(piece, 'x', sizeof piece);
    for (size_t i = 0; i < COUNT_OF(examples); i++) {
        const struct toolcall_options options = {.format = examples[i].format, .types = types};
        struct heard heard = {0};
        struct toolcall toolcall;
        buf_init(&heard.text, 4 << 20);
        toolcall_init(&toolcall, &options, &(struct toolcall_out){&heard, on_content, on_begin, on_arguments});
        toolcall_push(&toolcall, bytes_of_text(examples[i].start));
        for (size_t k = 0; k < 300; k++) {
            toolcall_push(&toolcall, bytes_of(piece, sizeof piece));
            assert_true(toolcall.held.length <= examples[i].held_max);
        }
        toolcall_finish(&toolcall, true);
        assert_true(heard.text.length > 300 * sizeof piece);
        toolcall_free(&toolcall);
        buf_free(&heard.text);
    }
}

/* Where an answer is cut, the beginning of a call is no text; what any answer may have is. */
static void the_beginning_of_a_call_is_left_out_of_a_cut_answer(void **state)
{
    (void)state;
    static const struct {
        enum toolcall_format format;
        bool forced;
        const char *text, *wanted;
    } examples[] = {
        {TOOLCALL_HERMES, false, "Sure.\n\n<tool_", "Sure."},
        {TOOLCALL_HERMES, false, "<tool_call>\n{\"name\": \"get_w", ""},
        {TOOLCALL_HERMES, false, "<tool_call>{\"arguments\": {\"a\": 1}, \"na", ""},
        {TOOLCALL_HERMES, false, "<tool_call>{\"name\": \"f\", \"arguments\": {}}</tool_call>\n<", "«0:f:{}»"},
        {TOOLCALL_HERMES, false, "<tool_call>{\"name\": \"f\", \"arguments\": {\"a\"", "«0:f:{\"a\"»"},
        {TOOLCALL_HERMES, false, "a <t", "a <t"},
        {TOOLCALL_HERMES, false, "a ", "a "},
        {TOOLCALL_HERMES, false, "<tool_call> is", "<tool_call> is"},
        {TOOLCALL_HERMES, true, "<t", ""},
        {TOOLCALL_MISTRAL, false, "see [TOOL", "see [TOOL"},
        {TOOLCALL_MISTRAL, false, "[TOOL_CALLS][{\"name\": \"f\", \"arguments\": {}}, {\"na", "«0:f:{}»"},
        {TOOLCALL_LLAMA3, false, "{\"name\": \"Bob\", \"", "{\"name\": \"Bob\", \""},
        {TOOLCALL_LLAMA3, false, "{\"name\": \"f\", \"", ""},
        {TOOLCALL_LLAMA3, false, "{\"name\": \"f\", \"parameters\": {}}; {\"na", "«0:f:{}»"},
        {TOOLCALL_LLAMA3, true, "{\"na", ""},
        {TOOLCALL_QWEN_XML, false, "Sure.\n<tool_call>\n<function=f", "Sure."},
        {TOOLCALL_QWEN_XML, false, "<tool_call><function=f>" MEMBER("n", "1"), "«0:f:{\"n\":1»"},
        {TOOLCALL_QWEN_XML, false, "<tool_call><function=f><parameter=s>half", "«0:f:{\"s\":\"half»"},
        {TOOLCALL_MINIMAX, false, "<minimax:tool_call><invoke name=\"f\"></invoke><invoke na", "«0:f:{}»"},
        {TOOLCALL_NONE, false, "<tool_call>", "<tool_call>"},
    };
    struct heard heard = {0};
    buf_init(&heard.text, 1 << 10);
    for (size_t i = 0; i < COUNT_OF(examples); i++) {
        const struct toolcall_options options = {
            .format = examples[i].format, .names = names, .names_count = COUNT_OF(names), .forced = examples[i].forced};
        const struct toolcall_out out = {&heard, on_content, on_begin, on_arguments};
        struct toolcall toolcall;
        buf_clear(&heard.text);
        toolcall_init(&toolcall, &options, &out);
        toolcall_push(&toolcall, bytes_of_text(examples[i].text));
        toolcall_finish(&toolcall, true);
        toolcall_free(&toolcall);
        close_heard(&heard);
        assert_string_equal(buf_text(&heard.text), examples[i].wanted);
    }
    buf_free(&heard.text);
}

static void one_call_is_the_end_where_only_one_is_wanted(void **state)
{
    (void)state;
    struct heard heard = {0};
    buf_init(&heard.text, 1 << 20);
    struct bytes text = BYTES_LITERAL("<tool_call>{\"name\":\"f\",\"arguments\":{}}</tool_call> "
                                      "<tool_call>{\"name\":\"g\",\"arguments\":{}}</tool_call>");
    for (size_t cut = 0; cut <= text.length; cut++) {
        hear(TOOLCALL_HERMES, 1, text, cut, text.length, &heard);
        assert_string_equal(buf_text(&heard.text), "«0:f:{}»");
    }
    buf_free(&heard.text);
}

/* Where the answer is bound to calls or a document, what a document's strings say is no call. */
static void a_document_has_no_calls_in_it(void **state)
{
    (void)state;
    static const struct example examples[] = {
        {"{\"a\": \"<tool_call>{\\\"name\\\"}\", \"b\": \"<tool_call>{\"name\": \"f\", \"arguments\": "
         "{}}</tool_call>\"}",
         "{\"a\": \"<tool_call>{\\\"name\\\"}\", \"b\": \"<tool_call>{\"name\": \"f\", \"arguments\": "
         "{}}</tool_call>\"}"},
        {"<tool_call>{\"name\": \"f\", \"arguments\": {}}</tool_call>\n<tool_call>{\"name\": \"f\", \"arguments\": "
         "{}}</tool_call>",
         "«0:f:{}»«1:f:{}»"},
    };
    struct heard heard = {0};
    const struct toolcall_options options = {.format = TOOLCALL_HERMES, .either = true};
    const struct toolcall_out out = {&heard, on_content, on_begin, on_arguments};
    buf_init(&heard.text, 1 << 10);
    for (size_t i = 0; i < COUNT_OF(examples); i++) {
        struct toolcall toolcall;
        buf_clear(&heard.text);
        toolcall_init(&toolcall, &options, &out);
        toolcall_push(&toolcall, bytes_of_text(examples[i].text));
        toolcall_finish(&toolcall, false);
        toolcall_free(&toolcall);
        close_heard(&heard);
        assert_string_equal(buf_text(&heard.text), examples[i].wanted);
    }
    buf_free(&heard.text);
}

static void without_a_format_all_is_content(void **state)
{
    (void)state;
    static const struct example examples[] = {{"<tool_call>{\"name\":\"f\",\"arguments\":{}}</tool_call>",
                                               "<tool_call>{\"name\":\"f\",\"arguments\":{}}</tool_call>"}};
    check(TOOLCALL_NONE, examples, COUNT_OF(examples));
}

/* Pieces that calls are made of, in any order: nearly calls of every kind. */
static void build(struct rng *rng, struct buf *out)
{
    static const char *const pieces[] = {"<tool_call>",
                                         "</tool_call>",
                                         "{",
                                         "}",
                                         "[",
                                         "]",
                                         "\"name\"",
                                         "\"arguments\"",
                                         "\"parameters\"",
                                         ":",
                                         ",",
                                         "\"f\"",
                                         "\"get_weather\"",
                                         "{}",
                                         "{\"a\": \"<\"}",
                                         " ",
                                         "\n",
                                         "[TOOL_CALLS]",
                                         "<|python_tag|>",
                                         ";",
                                         "f",
                                         "[ARGS]",
                                         "\"",
                                         "\\",
                                         "{\"name\": \"f\", \"arguments\": {\"x\": 1}}",
                                         "<tool",
                                         "word",
                                         "é",
                                         "\"id\": \"x\"",
                                         "{\"name\": \"f\", \"arguments\": ",
                                         "<tool_call>{\"name\": \"f\", \"arguments\": {",
                                         "[TOOL_CALLS][{\"name\": \"f\", \"arguments\": {}}"};
    size_t count = 1 + rng_u64(rng) % 14;
    for (size_t i = 0; i < count; i++)
        buf_append_text(out, pieces[rng_below(rng, COUNT_OF(pieces))]);
}

static void any_cutting_gives_the_same(void **state)
{
    (void)state;
    struct heard whole = {0}, cut = {0};
    struct buf text;
    struct rng rng;
    size_t with_calls = 0;
    rng_init(&rng, 7);
    buf_init(&text, 1 << 20);
    buf_init(&whole.text, 1 << 20);
    buf_init(&cut.text, 1 << 20);
    for (size_t round = 0; round < 20000; round++) {
        enum toolcall_format format = TOOLCALL_HERMES + round % 3;
        buf_clear(&text);
        build(&rng, &text);
        struct bytes bytes = buf_bytes(&text);
        hear(format, 0, bytes, bytes.length, bytes.length, &whole);
        size_t a = rng_u64(&rng) % (bytes.length + 1), b = a + rng_u64(&rng) % (bytes.length - a + 1);
        hear(format, 0, bytes, a, b, &cut);
        if (strcmp(buf_text(&whole.text), buf_text(&cut.text)) != 0)
            fail_msg("%s\n cut at %zu and %zu:\n%s\n whole:\n%s", buf_text(&text), a, b, buf_text(&cut.text),
                     buf_text(&whole.text));
        hear_bytes(format, bytes, &cut);
        assert_string_equal(buf_text(&whole.text), buf_text(&cut.text));
        if (strstr(buf_text(&whole.text), "«") != NULL)
            with_calls++;
        else if (!bytes_equal(buf_bytes(&whole.text), bytes))
            fail_msg("lost: %s\n became %s", buf_text(&text), buf_text(&whole.text));
    }
    assert_in_range(with_calls, 2000, 18000);
    buf_free(&text);
    buf_free(&whole.text);
    buf_free(&cut.text);
}

static void long_texts_take_linear_time(void **state)
{
    (void)state;
    static const char *const units[] = {"<tool_call>",
                                        "<tool_call>{",
                                        "<tool_call>{\"x\"",
                                        "\n",
                                        "<tool_call>{\"name\":\"",
                                        "[TOOL_CALLS]",
                                        "[TOOL_CALLS][",
                                        "{",
                                        "<|python_tag|>{\"a\""};
    struct heard heard = {0};
    struct buf text;
    buf_init(&text, 8 << 20);
    buf_init(&heard.text, 8 << 20);
    for (size_t i = 0; i < COUNT_OF(units); i++) {
        buf_clear(&text);
        while (text.length < 300000)
            buf_append_text(&text, units[i]);
        for (enum toolcall_format format = TOOLCALL_HERMES; format < TOOLCALL_FORMAT_COUNT; format++) {
            hear(format, 0, buf_bytes(&text), 1, text.length, &heard);
            assert_true(bytes_equal(buf_bytes(&heard.text), buf_bytes(&text)));
        }
    }
    buf_free(&text);
    buf_free(&heard.text);
}

static void templates_say_the_format(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        enum toolcall_format format;
    } templates[] = {
        {"{{ '<|im_start|>' }}", TOOLCALL_NONE},
        {"...<tool_call></tool_call> XML tags", TOOLCALL_HERMES},
        {"<tool_call>\n<function=example>", TOOLCALL_NONE},
        {"{{ '[TOOL_CALLS]' }}", TOOLCALL_MISTRAL},
        {"<|python_tag|>", TOOLCALL_LLAMA3},
        {"<|start_header_id|> '\"parameters\": '", TOOLCALL_LLAMA3},
        {"", TOOLCALL_NONE},
    };
    for (size_t i = 0; i < COUNT_OF(templates); i++)
        assert_int_equal(toolcall_format_of(bytes_of_text(templates[i].text)), templates[i].format);
    assert_string_equal(toolcall_format_name(TOOLCALL_LLAMA3), "llama3");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hermes),
        cmocka_unit_test(mistral),
        cmocka_unit_test(llama3),
        cmocka_unit_test(arguments_in_tags_get_their_types_from_the_schema),
        cmocka_unit_test(broken_tags_lose_no_text),
        cmocka_unit_test(slips_are_recovered),
        cmocka_unit_test(a_quoted_call_is_content),
        cmocka_unit_test(variants_of_other_formats),
        cmocka_unit_test(broken_output_of_any_format_loses_no_text),
        cmocka_unit_test(endless_arguments_take_bounded_memory),
        cmocka_unit_test(the_beginning_of_a_call_is_left_out_of_a_cut_answer),
        cmocka_unit_test(one_call_is_the_end_where_only_one_is_wanted),
        cmocka_unit_test(a_document_has_no_calls_in_it),
        cmocka_unit_test(without_a_format_all_is_content),
        cmocka_unit_test(any_cutting_gives_the_same),
        cmocka_unit_test(long_texts_take_linear_time),
        cmocka_unit_test(templates_say_the_format),
    };
    return cmocka_run_group_tests(tests, make_types, free_types);
}
