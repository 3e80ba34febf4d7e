/* The promise: however a server mixes its deltas, every text and call arrives whole, and arguments directly follow their call. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/json/writer.h"
#include "base/rng.h"
#include "router/openai/answer/deltas.h"
#include "tests/support/seeds.h"

enum { TEXT_MAX = 1 << 20, CALLS = 3 };

/* Deltas have ' for ". */
#define TEXT(text)                     "{'content':'" text "'}"
#define CALL(index, members, function) "{'tool_calls':[{'index':" #index "," members "'function':{" function "}}]}"
#define NAME(index, name)              CALL(index, "", "'name':'" name "'")
#define MORE(index, arguments)         CALL(index, "", "'arguments':'" arguments "'")

static void write_part(void *owner, enum part_kind kind, size_t call, struct bytes text, const struct json *id)
{
    if (kind == PART_CALL) {
        buf_printf(owner, "%zu%s:", call, id != NULL ? json_text(id) : "");
    }
    buf_append_bytes(owner, text);
}

static const char *add(struct deltas *deltas, const char *text, const struct deltas_sink *sink)
{
    struct json *delta;
    char *copy = mem_strdup(text);
    for (char *at = copy; (at = strchr(at, '\'')) != NULL;) {
        *at = '"';
    }
    assert_int_equal(json_parse(bytes_of_text(copy), &delta, NULL), STATUS_OK);
    const char *why = deltas_add(deltas, delta, sink);
    json_free(delta);
    mem_free(copy);
    return why;
}

/* A bar ends what each delta has put out. */
static void only_what_must_wait_is_delayed(void **state)
{
    static const struct {
        const char *deltas[7], *parts;
        bool is_cut;
    } cases[] = {
        {{TEXT("a"), NAME(0, "f"), MORE(0, "{"), TEXT("b"), MORE(0, "}"), NAME(1, "g")}, "a|0:f|{||}|b1:g|{}", false},
        {{NAME(0, "f"), NAME(1, "g"), MORE(1, "["), MORE(0, "{}"), MORE(1, "]")}, "0:f|||{}1:g[|]|", false},
        {{NAME(0, "f"), MORE(0, "{\\'}\\\\\\'}"), NAME(1, "g")}, "0:f|{\"}\\\"}||1:g", true},
        {{CALL(7, "'id':'x',", ""), MORE(7, "{"), NAME(7, "f"), NAME(7, "f"), TEXT("a")}, "||0x:f{|||a", false},
        {{CALL(0, "'id':'x',", "'name':'f','arguments':'{}'"), CALL(0, "'id':'y',", "'name':'g'")},
         "0x:f{}|1y:g|{}",
         false},
        {{MORE(0, "[1]"), NAME(1, "g")}, "||0:g{}", false},
        {{MORE(0, "{}")}, "|", false},
        {{NAME(0, "f"), MORE(0, " "), MORE(0, " {"), MORE(0, " }")}, "0:f| | {| }|", false},
        {{MORE(0, "[1]")}, "|a tool call has no name", false},
        {{NAME(0, "f"), MORE(0, "{}"), NAME(1, "g"), MORE(0, " "), MORE(0, "}")},
         "0:f|{}|1:g|||it adds arguments to a tool call that was complete",
         false},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct deltas deltas = {0};
        struct buf out;
        const struct deltas_sink sink = {&out, write_part};
        const char *why = NULL;
        buf_init(&out, TEXT_MAX);
        for (const char *const *delta = cases[i].deltas; *delta != NULL; delta++) {
            why = add(&deltas, *delta, &sink);
            buf_append_u8(&out, '|');
        }
        why = why != NULL ? why : deltas_end(&deltas, cases[i].is_cut, &sink);
        buf_append_text(&out, why != NULL ? why : "");
        assert_string_equal(buf_text(&out), cases[i].parts);
        buf_free(&out);
        deltas_free(&deltas);
    }
}

/* The calls' arguments, the text and the thoughts. */
static const char *const sources[] = {"{\"a\": \"}\\\"]\", \"b\": [{}]}", "{}", "{\"c\": \"\\\\\"}", "some {text}",
                                      "a thought"};

struct client {
    size_t got[COUNT_OF(sources)];
    size_t source, calls;
};

static void check_part(void *owner, enum part_kind kind, size_t call, struct bytes text, const struct json *id)
{
    struct client *client = owner;
    (void)id;
    if (kind == PART_CALL) {
        assert_int_equal(call, client->calls++);
        client->source = (size_t)(text.data[0] - '0');
        return;
    }
    if (kind == PART_ARGUMENTS) {
        assert_true(client->source < CALLS && call + 1 == client->calls);
    } else {
        client->source = CALLS + (kind == PART_REASONING);
    }
    assert_true(bytes_starts_with(bytes_of_text(sources[client->source] + client->got[client->source]), text));
    client->got[client->source] += text.length;
}

static void write_delta(struct buf *out, size_t source, struct bytes piece, bool has_name)
{
    buf_clear(out);
    if (source < CALLS) {
        buf_printf(out, "{'tool_calls':[{'index':%zu,'function':{'%s':'%zu','arguments':", source,
                   has_name ? "name" : "other", source);
    } else {
        buf_printf(out, "{'%s':", source == CALLS ? "content" : "reasoning_content");
    }
    json_write_string(out, piece);
    buf_append_text(out, source < CALLS ? "}}]}" : "}");
}

static void any_order_of_deltas_gives_the_whole_answer(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 2000) {
        struct rng rng;
        struct deltas deltas = {0};
        struct client client = {0};
        const struct deltas_sink sink = {&client, check_part};
        struct buf delta;
        size_t sent[COUNT_OF(sources)] = {0};
        rng_init(&rng, seed);
        buf_init(&delta, TEXT_MAX);
        for (size_t open = COUNT_OF(sources); open > 0;) {
            const size_t source = rng_below(&rng, COUNT_OF(sources));
            const size_t left = strlen(sources[source]) - sent[source];
            const size_t length = rng_below(&rng, MIN_OF(left, 6U) + 1);
            write_delta(&delta, source, bytes_of(sources[source] + sent[source], length),
                        length == left || rng_below(&rng, 2) == 0);
            assert_null(add(&deltas, buf_text(&delta), &sink));
            sent[source] += length;
            open -= left > 0 && length == left;
        }
        assert_null(deltas_end(&deltas, false, &sink));
        assert_memory_equal(client.got, sent, sizeof(sent));
        assert_int_equal(client.calls, CALLS);
        buf_free(&delta);
        deltas_free(&deltas);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_what_must_wait_is_delayed),
        cmocka_unit_test(any_order_of_deltas_gives_the_whole_answer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
