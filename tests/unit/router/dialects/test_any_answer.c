/* The promise: whatever a model writes, in any format of calls and thoughts, every dialect turns it into well-formed JSON. The texts
 * are drawn from the formats' own markup: calls and thoughts with pieces left out, repeated, and put inside each other. */
#include "base/crypto.h"
#include "base/input/sse.h"
#include "base/rng.h"
#include "router/dialects/dialects.h"
#include "tests/support/seeds.h"
#include "tests/unit/router/support.h"

enum { BYTES_MAX = 16 << 20, DEPTH_MAX = 2 };

#define SCHEMA   "{\"type\":\"object\",\"properties\":{\"s\":{\"type\":\"string\"},\"l\":{\"type\":\"array\"}}}"
#define MESSAGES "\"messages\":[{\"role\":\"user\",\"content\":\"q\"}]"

static const struct {
    const char *path, *body;
} requests[] = {
    {"/v1/chat/completions", "{\"model\":\"m\"," MESSAGES "}"},
    {"/v1/messages", "{\"model\":\"m\",\"max_tokens\":9,\"thinking\":{\"type\":\"adaptive\"}," MESSAGES "}"},
    {"/v1/responses", "{\"model\":\"m\",\"input\":\"q\",\"tools\":[{\"type\":\"custom\",\"name\":\"g\"}]}"},
};

struct drawing {
    struct rng rng;
    struct parts_options options;
    struct buf text;
    unsigned depth;
};

static bool one_in(struct drawing *it, uint64_t count)
{
    return rng_below(&it->rng, count) == 0;
}

#define ONE_OF(it, list) ((list)[rng_below(&(it)->rng, COUNT_OF(list))])

/* A run may be longer than anything that the parsers hold back. */
static void draw_noise(struct drawing *it)
{
    static const char *const words[] = {" ", "\n", "a", "1", "é", "\"", "\\",     "{",
                                        "}", "[",  "]", "<", ",", "`",  "\n```\n"};
    const struct bytes word = one_in(it, 20) ? bytes_of("", 1) : bytes_of_text(ONE_OF(it, words));
    for (size_t count = one_in(it, 30) ? rng_below(&it->rng, 2 * (uint64_t)TOOLCALL_HEAD_MAX) : 1; count > 0; count--) {
        buf_append_bytes(&it->text, word);
    }
}

static void draw_section(struct drawing *it);

static void draw_markup(struct drawing *it, const char *const *pieces, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        for (const char *at = one_in(it, 25) ? NULL : pieces[i]; at != NULL && *at != '\0'; at++) {
            buf_append(&it->text, at, strchr("~^#", *at) == NULL); /* these stand for optional text */
        }
        if (it->depth < DEPTH_MAX && one_in(it, 10)) {
            it->depth++;
            draw_section(it);
            it->depth--;
        }
    }
}

static void draw_section(struct drawing *it)
{
    const struct toolcall_syntax *row = toolcall_syntax(it->options.toolcall.format);
    const struct reasoning_syntax *thinking = reasoning_syntax(it->options.reasoning);
    const char *name = one_in(it, 3) ? "g" : "f", *key = one_in(it, 2) ? "s" : "l";
    const char *const heads[][5] = {{row->trigger, row->first, name, row->named},
                                    {row->trigger, "{", "\"name\":\"", name, "\",\"arguments\":"}};
    const char *const arguments[][8] = {[TOOLCALL_OBJECT] = {"{", "\"s\":", "\"", "v", "\"", "}", "}"},
                                        [TOOLCALL_JSON] = {"{", "\"s\":", "\"", "v", "\"", "}"},
                                        [TOOLCALL_QUOTED] = {"{", key, ":", row->quote, "v", row->quote, "}"},
                                        [TOOLCALL_TAGS] = {row->key, key, row->text_value, "[1", "]", row->value_end}};
    const char *const tail[] = {row->end, row->close};
    const char *const thoughts[] = {one_in(it, 2) ? thinking->close : NULL, thinking->open, "hm", thinking->close,
                                    thinking->answer};
    if (one_in(it, 3)) {
        draw_noise(it);
    } else if (one_in(it, 3)) {
        draw_markup(it, thoughts, COUNT_OF(thoughts));
    } else {
        draw_markup(it, heads[row->style == TOOLCALL_OBJECT], COUNT_OF(heads[0]));
        draw_markup(it, arguments[row->style], COUNT_OF(arguments[0]));
        draw_markup(it, tail, COUNT_OF(tail));
    }
}

static void assert_json(struct bytes text)
{
    struct json *json = NULL;
    if (json_parse(text, &json, &(struct error){0}) != STATUS_OK) {
        fail_msg("this is not JSON: %.*s", (int)text.length, (const char *)text.data);
    }
    json_free(json);
}

static void assert_events(struct bytes rest)
{
    struct sse events;
    sse_init(&events, BYTES_MAX);
    for (struct bytes data; rest.length > 0;) {
        if (sse_next(&events, &rest, &data) == SSE_DATA && !bytes_is(data, "[DONE]")) {
            assert_json(data);
        }
    }
    sse_free(&events);
}

static void write_answer(size_t index, const struct openai_choice *choice, bool streams)
{
    const struct dialect_endpoint *endpoint = dialects_find_endpoint(bytes_of_text(requests[index].path));
    const struct dialect *dialect = endpoint->dialect;
    struct openai_answer answer = {.dialect = dialect, .kind = OPENAI_CHAT, .id = "id", .may_call = true};
    const struct openai_usage usage = {0};
    struct openai_request asked;
    struct openai_error error;
    struct buf out;
    assert_true(dialect_read(endpoint, &asked, bytes_of_text(requests[index].body), &error));
    answer.state = dialect->open != NULL ? dialect->open(&asked, "id") : NULL;
    buf_init(&out, BYTES_MAX);
    if (streams) {
        dialect->begin(&out, &answer, 0);
        for (size_t i = 0; i < choice->parts->count; i++) {
            dialect->part(&out, &answer, choice, &choice->parts->list[i]);
        }
        dialect->finish(&out, &answer, choice);
        dialect->end(&out, &answer, &usage);
        assert_events(buf_bytes(&out));
    } else {
        dialect->whole(&out, &answer, choice, 1, &usage);
        assert_json(buf_bytes(&out));
    }
    if (dialect->close != NULL) {
        dialect->close(answer.state);
    }
    buf_free(&out);
    openai_request_free(&asked);
}

static void check_text(struct drawing *it)
{
    const bool is_cut = one_in(it, 3);
    const size_t length = is_cut ? rng_below(&it->rng, it->text.length + 1) : it->text.length;
    const size_t piece_max = one_in(it, 4) ? 200 : 8;
    struct parts parts;
    parts_init(&parts, &it->options);
    for (size_t at = 0, size; at < length && !parts_done(&parts); at += size) {
        size = 1 + rng_below(&it->rng, MIN_OF(length - at, piece_max));
        parts_push(&parts, bytes_of(it->text.data + at, size));
    }
    parts_finish(&parts, is_cut);
    const struct openai_choice choice = {.parts = &parts, .finish = is_cut ? "length" : "stop"};
    for (size_t i = 0; i < COUNT_OF(requests); i++) {
        write_answer(i, &choice, one_in(it, 2));
    }
    parts_free(&parts);
}

static void every_dialect_writes_whatever_a_model_says(void **state)
{
    (void)state;
    enum { PAIRS = (int)TOOLCALL_FORMAT_COUNT * (int)REASONING_FORMAT_COUNT };
    const struct bytes names[] = {BYTES_LITERAL("f"), BYTES_LITERAL("g")};
    struct json *schema = NULL, *types = json_new_object();
    assert_int_equal(json_parse(BYTES_LITERAL(SCHEMA), &schema, &(struct error){0}), STATUS_OK);
    json_put(types, names[0], toolcall_types_new(schema));
    FOR_EACH_SEED (seed, 1, 20 * (uint64_t)PAIRS) {
        struct drawing it = {.options = {.reasoning = seed % PAIRS / TOOLCALL_FORMAT_COUNT,
                                         .toolcall = {.format = seed % TOOLCALL_FORMAT_COUNT,
                                                      .names = names,
                                                      .names_count = COUNT_OF(names),
                                                      .types = types}}};
        rng_init(&it.rng, seed);
        it.options.reasoning_open = one_in(&it, 4);
        it.options.toolcall.forced = one_in(&it, 4);
        it.options.toolcall.either = one_in(&it, 8);
        it.options.toolcall.calls_max = one_in(&it, 8);
        buf_init(&it.text, BYTES_MAX);
        for (size_t count = 1 + rng_below(&it.rng, 5); count > 0; count--) {
            draw_section(&it);
        }
        check_text(&it);
        buf_free(&it.text);
    }
    json_free(schema);
    json_free(types);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_dialect_writes_whatever_a_model_says)};
    CHECK(crypto_init() == STATUS_OK);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
