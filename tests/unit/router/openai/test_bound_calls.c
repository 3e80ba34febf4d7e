/* The promise: whatever the grammar of tools lets through as calls, the parser of answers takes as calls, every one with
 * an object as its arguments, and nothing around them is content. For all formats and for parameters of any shape. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/rng.h"
#include "grammar/automaton/machine.h"
#include "grammar/automaton/program.h"
#include "grammar/schema_tools.h"
#include "tests/support/seeds.h"
#include "tests/unit/router/support.h"
#include "text/chat/toolcall.h"
#include "text/chat/toolcall_grammar.h"

enum { SCHEMAS = 150, WALKS = 4, WALK_MAX = 6000 };

/* ---- tools ---- */

static void write_schema(struct buf *out, struct rng *rng, int depth);

static void write_object(struct buf *out, struct rng *rng, int depth)
{
    buf_append_text(out, rng_below(rng, 2) == 0 ? "{\"type\": \"object\", " : "{");
    buf_append_text(out, rng_below(rng, 2) == 0 ? "\"additionalProperties\": false, " : "");
    buf_append_text(out, "\"properties\": {");
    const size_t count = rng_below(rng, 4);
    for (size_t i = 0; i < count; i++) {
        static const char *const keys[] = {"name", "parameters", "a\\\"b", "}", "<tool_call>"};
        buf_printf(out, "%s\"%s%zu\": ", i > 0 ? ", " : "", keys[rng_below(rng, COUNT_OF(keys))], i);
        write_schema(out, rng, depth + 1);
    }
    buf_append_text(out, "}}");
}

static void write_schema(struct buf *out, struct rng *rng, int depth)
{
    static const char *const plain[] = {"{\"type\": \"string\"}",  "{\"type\": \"number\"}",
                                        "{\"type\": \"boolean\"}", "{\"enum\": [\"]\", \"\\\\\", null]}",
                                        "{\"type\": \"array\"}",   "{}"};
    if (depth > 2 || rng_below(rng, 3) > 0) {
        buf_append_text(out, plain[rng_below(rng, COUNT_OF(plain))]);
    } else {
        write_object(out, rng, depth);
    }
}

/* As generators write parameters: with `type` and without, empty, with a reference, or as a choice. */
static void write_parameters(struct buf *out, struct rng *rng)
{
    static const char *const whole[] = {
        "{}",
        "{\"properties\": {}}",
        "{\"type\": null, \"required\": [\"a\"]}",
        "{\"type\": [\"object\", \"null\"], \"additionalProperties\": {\"type\": \"null\"}}",
        "{\"type\": \"object\", \"nullable\": true}",
        "{\"anyOf\": [{\"type\": \"string\"}, {\"properties\": {\"<\": {\"const\": \"</tool_call>\"}}}]}",
        "{\"$ref\": \"#/$defs/x\", \"$defs\": {\"x\": {\"enum\": [1, {\"name\": \"g\", \"arguments\": {\"}\": 0}}]}}}",
    };
    if (rng_below(rng, 3) == 0) {
        buf_append_text(out, whole[rng_below(rng, COUNT_OF(whole))]);
    } else {
        write_object(out, rng, 0);
    }
}

static enum reasoning_format thinking_of(enum toolcall_format format)
{
    return format == TOOLCALL_HARMONY ? REASONING_HARMONY : REASONING_NONE;
}

static void write_source(struct buf *out, struct rng *rng, enum toolcall_format format)
{
    buf_clear(out);
    buf_append_u8(out, '{');
    toolcall_grammar_write(out, format, thinking_of(format), &(struct marks){.count = 0});
    buf_printf(out, ", \"many\": %s, \"tools\": [{\"name\": \"any\"}, {\"name\": \"f-1_x\", \"schema\": ",
               rng_below(rng, 2) == 0 ? "true" : "false");
    write_parameters(out, rng);
    buf_append_text(out, "}]}");
}

/* ---- what a model might write ---- */

/* -1: nothing can follow. */
static int choose(struct machine *machine, uint32_t state, bool closes, struct rng *rng)
{
    uint8_t bytes[256];
    size_t count = 0;
    for (unsigned byte = 0; byte < 256; byte++) {
        if (machine_step(machine, state, (uint8_t)byte) != MACHINE_DEAD) {
            bytes[count++] = (uint8_t)byte;
        }
    }
    for (const char *wanted = "\"]}<"; closes && *wanted != 0; wanted++) {
        if (memchr(bytes, *wanted, count) != NULL) {
            return (uint8_t)*wanted;
        }
    }
    return count == 0 ? -1 : bytes[rng_below(rng, count)];
}

/* Text without escapes ends only at its closing markup, which chance would never spell. */
static int close_text(struct machine *machine, uint32_t state, const char *closing, const char **next)
{
    const bool in_text = machine_step(machine, state, 1) != MACHINE_DEAD;
    *next = **next == 0 && in_text ? closing : *next;
    const uint8_t byte = (uint8_t) * *next;
    const bool fits = byte != 0 && machine_step(machine, state, byte) != MACHINE_DEAD;
    *next = fits ? *next + 1 : "";
    return fits ? byte : -1;
}

/* False: it came to no end. */
static bool walk(struct machine *machine, const char *closing, struct rng *rng, struct buf *out)
{
    const char *next_closing = "";
    uint32_t state = machine_start(machine);
    const size_t calm = rng_below(rng, 400);
    buf_clear(out);
    while (out->length < WALK_MAX) {
        machine_pin(machine, state);
        const bool accepts = machine_at(machine, state)->accepts;
        const bool closes = out->length > calm;
        int byte = closes || *next_closing != 0 || (*closing != 0 && rng_below(rng, 30) == 0)
                       ? close_text(machine, state, closing, &next_closing)
                       : -1;
        byte = byte >= 0 ? byte : choose(machine, state, closes, rng);
        const uint32_t next = byte < 0 ? MACHINE_DEAD : machine_step(machine, state, (uint8_t)byte);
        machine_unpin(machine, state);
        if (accepts && (byte < 0 || out->length > calm || rng_below(rng, 3) == 0)) {
            return true;
        }
        assert_true(byte >= 0);
        buf_append_u8(out, (uint8_t)byte);
        state = next;
        if (machine_is_full(machine)) {
            machine_pin(machine, state);
            machine_collect(machine);
            machine_unpin(machine, state);
        }
    }
    return false;
}

/* ---- what is heard ---- */

struct heard {
    struct buf content, arguments;
    size_t calls;
    bool short_keys; /* undeclared keys are so short that chance repeats one */
};

static void check_arguments(struct heard *heard)
{
    struct json *arguments = NULL;
    struct error error;
    if (heard->calls > 0) {
        const bool parsed = json_parse(buf_bytes(&heard->arguments), &arguments, &error) == STATUS_OK;
        /* base/json has no keys with NUL; others do */
        const char *excuse = heard->short_keys ? "duplicate object key" : "NUL byte in object key";
        if (parsed ? json_kind(arguments) != JSON_OBJECT : strstr(error.text, excuse) == NULL) {
            fail_msg("arguments %s: %s", buf_text(&heard->arguments), error.text);
        }
        json_free(arguments);
    }
    buf_clear(&heard->arguments);
}

static void on_content(void *owner, struct bytes text)
{
    buf_append_bytes(&((struct heard *)owner)->content, text);
}

static void on_begin(void *owner, size_t index, struct bytes name)
{
    struct heard *heard = owner;
    check_arguments(heard);
    assert_int_equal(index, heard->calls++);
    assert_true(bytes_equal(name, BYTES_LITERAL("any")) || bytes_equal(name, BYTES_LITERAL("f-1_x")));
}

static void on_arguments(void *owner, size_t index, struct bytes piece)
{
    (void)index;
    buf_append_bytes(&((struct heard *)owner)->arguments, piece);
}

static void hear(enum toolcall_format format, struct bytes text, const char *source)
{
    static const struct bytes names[] = {{(const uint8_t *)"any", 3}, {(const uint8_t *)"f-1_x", 5}};
    const struct toolcall_options options = {.format = format, .names = names, .names_count = COUNT_OF(names)};
    struct heard heard = {.short_keys = toolcall_syntax(format)->style >= TOOLCALL_QUOTED};
    const struct toolcall_out out = {&heard, on_content, on_begin, on_arguments};
    struct toolcall toolcall;
    buf_init(&heard.content, WALK_MAX);
    buf_init(&heard.arguments, WALK_MAX);
    toolcall_init(&toolcall, &options, &out);
    struct reasoning reasoning;
    struct buf thoughts, said;
    buf_init(&thoughts, WALK_MAX);
    buf_init(&said, WALK_MAX);
    reasoning_init(&reasoning, thinking_of(format), false);
    reasoning_push(&reasoning, text, &thoughts, &said);
    reasoning_finish(&reasoning, &thoughts, &said);
    toolcall_push(&toolcall, buf_bytes(&said));
    reasoning_free(&reasoning);
    buf_free(&thoughts);
    buf_free(&said);
    toolcall_finish(&toolcall, false);
    if (heard.calls == 0 || heard.content.length > 0) {
        fail_msg("%s: %.*s: %zu calls and \"%s\"", source, (int)text.length, text.data, heard.calls,
                 buf_text(&heard.content));
    }
    check_arguments(&heard);
    toolcall_free(&toolcall);
    buf_free(&heard.content);
    buf_free(&heard.arguments);
}

static size_t check_format(enum toolcall_format format, uint64_t seed, enum grammar_space space)
{
    struct rng rng;
    struct buf source, text;
    struct error error;
    struct program *program = NULL;
    size_t walks = 0;
    rng_init(&rng, seed);
    buf_init(&source, 1 << 16);
    buf_init(&text, WALK_MAX);
    write_source(&source, &rng, format);
    struct builder *builder = builder_new();
    const struct alphabet alphabet = {.bytes = {{~0ULL, ~0ULL, ~0ULL, ~0ULL}}};
    const uint32_t root = schema_tools_build(builder, buf_bytes(&source), &(struct grammar_options){.space = space});
    if (builder_status(builder, &error) != STATUS_OK ||
        program_make(builder, root, &alphabet, false, &program, &error) != STATUS_OK) {
        fail_msg("%s: %s", buf_text(&source), error.text);
    }
    struct machine *machine = machine_new(program, 0, 16 << 20);
    const struct toolcall_syntax *syntax = toolcall_syntax(format);
    const char *closing = syntax->quote != NULL       ? syntax->quote
                          : syntax->value_end != NULL ? syntax->value_end
                                                      : reasoning_syntax(thinking_of(format))->close;
    for (int i = 0; i < WALKS; i++) {
        if (walk(machine, closing, &rng, &text)) {
            hear(format, buf_bytes(&text), buf_text(&source));
            walks++;
        }
    }
    machine_free(machine);
    program_free(program);
    builder_free(builder);
    buf_free(&source);
    buf_free(&text);
    return walks;
}

static void what_the_grammar_allows_is_read_as_calls(void **state)
{
    (void)state;
    for (enum toolcall_format format = TOOLCALL_HERMES; format < TOOLCALL_FORMAT_COUNT; format++) {
        const uint64_t schemas = format <= TOOLCALL_LLAMA3 ? SCHEMAS : SCHEMAS / 5;
        size_t walks = 0;
        FOR_EACH_SEED (seed, 0, schemas) {
            walks += check_format(format, seed + (format <= TOOLCALL_LLAMA3 ? 0 : format * schemas),
                                  (enum grammar_space)(seed % 3));
        }
        if (seeds_all() && 3 * walks <= 2 * schemas * WALKS) {
            fail_msg("%s: only %zu walks came to an end", toolcall_format_name(format), walks);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_the_grammar_allows_is_read_as_calls),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
