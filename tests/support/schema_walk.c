/* schema_walk: documents out of a schema, and documents into it, for tests/e2e/test_schema.py.
 *
 * Reads lines {"schema": …, "seed": n, "walks": n, "space": 0..2, "strict": bool, "documents": ["…", …]} and answers each with one
 * line:
 * {"error": "…"}, or {"walks": ["…", …], "unfinished": n, "rejected": [index, …]}. A walk takes random bytes that the
 * automaton allows, byte by byte, as a model with arbitrary logits over single-byte tokens would; past a length of its
 * own it turns to bytes that close things. Uses the automaton below the masks, without a vocabulary. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "base/rng.h"
#include "grammar/automaton/machine.h"
#include "grammar/automaton/program.h"
#include "grammar/schema/schema.h"

enum { LINE_MAX = 1 << 20, WALK_MAX = 4000, MACHINE_BYTES_MAX = 64 << 20 };

static bool accepts_document(struct machine *machine, struct bytes text)
{
    uint32_t state = machine_start(machine);
    for (size_t i = 0; i < text.length && state != MACHINE_DEAD; i++) {
        machine_pin(machine, state);
        uint32_t next = machine_step(machine, state, text.data[i]);
        machine_unpin(machine, state);
        state = next;
    }
    return state != MACHINE_DEAD && machine_at(machine, state)->accepts;
}

/* Bytes that lead on, and the states behind them. */
static size_t ways_on(struct machine *machine, uint32_t state, uint8_t *bytes)
{
    size_t count = 0;
    for (unsigned byte = 0; byte < 256; byte++)
        if (machine_step(machine, state, (uint8_t)byte) != MACHINE_DEAD)
            bytes[count++] = (uint8_t)byte;
    return count;
}

/* Prefers what closes; in a long string only its end does. */
static uint8_t closing(const uint8_t *bytes, size_t count, struct rng *rng)
{
    static const char order[] = "\"]}";
    for (const char *wanted = order; *wanted != 0; wanted++)
        if (memchr(bytes, *wanted, count) != NULL)
            return (uint8_t)*wanted;
    return bytes[rng_below(rng, count)];
}

/* Plain letters and digits more often than a uniform choice of bytes would. */
static uint8_t opening(const uint8_t *bytes, size_t count, struct rng *rng)
{
    uint8_t byte = bytes[rng_below(rng, count)];
    for (int tries = 0; tries < 3 && byte >= 0x80 && rng_below(rng, 4) != 0; tries++)
        byte = bytes[rng_below(rng, count)];
    return byte;
}

static bool walk(struct machine *machine, struct rng *rng, struct buf *out)
{
    uint32_t state = machine_start(machine);
    size_t calm = rng_below(rng, 120);
    buf_clear(out);
    for (size_t length = 0; length < WALK_MAX; length++) {
        uint8_t bytes[256];
        machine_pin(machine, state);
        size_t count = ways_on(machine, state, bytes);
        bool accepts = machine_at(machine, state)->accepts;
        if (accepts && (count == 0 || length > calm || rng_below(rng, 3) == 0)) {
            machine_unpin(machine, state);
            return true;
        }
        CHECK(count > 0); /* a dead end */
        uint8_t byte = length > calm ? closing(bytes, count, rng) : opening(bytes, count, rng);
        uint32_t next = machine_step(machine, state, byte);
        machine_unpin(machine, state);
        buf_append_u8(out, byte);
        state = next;
        if (machine_is_full(machine)) {
            machine_pin(machine, state);
            machine_collect(machine);
            machine_unpin(machine, state);
        }
    }
    return false;
}

static void answer(struct machine *machine, const struct json *line, struct buf *out)
{
    struct rng rng;
    rng_init(&rng, (uint64_t)json_integer(json_get(line, "seed"), 1));
    struct buf text;
    buf_init(&text, WALK_MAX);
    int64_t walks = json_integer(json_get(line, "walks"), 0), unfinished = 0;
    buf_append_text(out, "{\"walks\": [");
    for (int64_t i = 0, done = 0; i < walks; i++) {
        if (!walk(machine, &rng, &text)) {
            unfinished++;
            continue;
        }
        buf_append_text(out, done++ > 0 ? ", " : "");
        json_write_string(out, buf_bytes(&text));
    }
    buf_printf(out, "], \"unfinished\": %lld, \"rejected\": [", (long long)unfinished);
    const struct json *documents = json_get(line, "documents");
    for (size_t i = 0, rejected = 0; i < json_count(documents); i++)
        if (!accepts_document(machine, json_string(json_at(documents, i))))
            buf_printf(out, "%s%zu", rejected++ > 0 ? ", " : "", i);
    buf_append_text(out, "]}");
    buf_free(&text);
}

static void take_line(struct bytes text, struct buf *out)
{
    struct json *line = NULL;
    struct error error = {0};
    CHECK(json_parse(text, &line, &error) == STATUS_OK);
    struct buf source;
    buf_init(&source, LINE_MAX);
    json_write_value(&source, json_get(line, "schema"));
    struct builder *builder = builder_new();
    const struct grammar_options options = {
        .space = (enum grammar_space)json_integer(json_get(line, "space"), GRAMMAR_SPACE_OPTIONAL),
        .strict = json_bool(json_get(line, "strict"), false)};
    uint32_t root = schema_build(builder, buf_bytes(&source), &options);
    struct alphabet alphabet = {.bytes = {{~0ull, ~0ull, ~0ull, ~0ull}}};
    struct program *program = NULL;
    enum status status = builder_status(builder, &error);
    if (status == STATUS_OK)
        status = program_make(builder, root, &alphabet, false, &program, &error);
    if (status != STATUS_OK) {
        buf_append_text(out, "{\"error\": ");
        json_write_text(out, error.text);
        buf_append_text(out, "}");
    } else {
        struct machine *machine = machine_new(program, 0, MACHINE_BYTES_MAX);
        answer(machine, line, out);
        machine_free(machine);
        program_free(program);
    }
    builder_free(builder);
    buf_free(&source);
    json_free(line);
}

int main(void)
{
    char *line = mem_alloc(LINE_MAX);
    struct buf out;
    buf_init(&out, 64 << 20);
    while (fgets(line, LINE_MAX, stdin) != NULL) {
        buf_clear(&out);
        take_line(bytes_of_text(line), &out);
        puts(buf_text(&out));
        fflush(stdout);
    }
    buf_free(&out);
    mem_free(line);
    return 0;
}
