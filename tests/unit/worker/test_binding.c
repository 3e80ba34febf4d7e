/* Streams bound to a grammar: whatever the model would say, what ends is a whole document; a resumed stream goes on as
 * it would have; unbound neighbours do not notice; a trigger switches the grammar on; what can't be is refused. On a
 * tiny model of random weights, which has no idea of JSON. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "model/desc.h"
#include "tests/support/seeds.h"
#include "worker/engine/engine.h"

enum { IDS_MAX = 512, STREAMS_MAX = 32, PROMPT = 20 };

static const char *const schema =
    "{\"type\": \"object\", \"properties\": {\"count\": {\"type\": \"integer\", \"minimum\": 0, "
    "\"maximum\": 999}, \"unit\": {\"enum\": [\"mm\", \"metre\"]}, \"note\": {\"type\": "
    "\"string\", \"maxLength\": 8}}, \"required\": [\"count\", \"unit\", \"note\"], "
    "\"additionalProperties\": false}";

struct stream {
    uint32_t ids[IDS_MAX];
    uint32_t count, max_tokens;
    float temperature;
    uint64_t seed;
    bool finished;
    enum batch_finish finish;
};

static struct model_desc *desc;
static struct engine *engine;
static struct stream streams[STREAMS_MAX];

static enum status bind_source(const struct stream *stream, enum grammar_kind kind, const char *source,
                               const char *trigger, uint32_t from, struct binding **out, struct error *error)
{
    const struct binding_request request = {.kind = kind,
                                            .source = bytes_of_text(source),
                                            .trigger = bytes_of_text(trigger),
                                            .ids = stream->ids,
                                            .ids_count = stream->count,
                                            .from = from};
    return binding_new(engine_grammars(engine), desc, &request, out, error);
}

static struct binding *bound(const struct stream *stream, enum grammar_kind kind, const char *source,
                             const char *trigger)
{
    struct binding *binding = NULL;
    struct error error = {0};
    if (bind_source(stream, kind, source, trigger, PROMPT, &binding, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    return binding;
}

static void begin(struct stream *stream, uint64_t seed)
{
    *stream =
        (struct stream){.count = PROMPT, .max_tokens = 200, .temperature = seed % 3 == 0 ? 0 : 1.5f, .seed = seed};
    for (uint32_t i = 0; i < PROMPT; i++)
        stream->ids[i] = 3 + (uint32_t)(seed * 7 + i * 13) % 200;
}

static enum status try_submit(struct stream *stream, struct binding *binding, struct error *error)
{
    const struct engine_request request = {
        .stream = {.handle = (uint64_t)(stream - streams),
                   .ids = stream->ids,
                   .ids_count = stream->count,
                   .prompt_tokens = PROMPT,
                   .max_tokens = stream->max_tokens},
        .sampling = {.temperature = stream->temperature, .top_p = 1, .seed = stream->seed},
        .binding = binding};
    return engine_submit(engine, &request, error);
}

static void submit(struct stream *stream, struct binding *binding)
{
    struct error error = {0};
    if (try_submit(stream, binding, &error) != STATUS_OK)
        fail_msg("%s", error.text);
}

static void step(void)
{
    struct engine_step out;
    struct error error = {0};
    if (engine_step(engine, clock_mono_us, &out, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    for (size_t i = 0; i < out.events_count; i++) {
        struct stream *stream = &streams[out.events[i].handle];
        if (out.events[i].kind == BATCH_TOKEN) {
            assert_int_equal(out.events[i].position, stream->count);
            stream->ids[stream->count++] = out.events[i].id;
        } else {
            stream->finished = true;
            stream->finish = out.events[i].finish;
        }
    }
}

static void run_all(void)
{
    while (!engine_idle(engine))
        step();
}

static const char *text_of(const struct stream *stream, uint32_t from)
{
    static struct buf text;
    buf_free(&text);
    buf_init(&text, 1 << 16);
    for (uint32_t i = from; i < stream->count; i++)
        buf_append_bytes(&text, vocab_token(desc->vocab, stream->ids[i])->bytes);
    return buf_text(&text);
}

static void assert_document(const struct stream *stream)
{
    struct json *root = NULL;
    struct error error;
    const char *text = text_of(stream, PROMPT);
    assert_true(stream->finished);
    assert_int_equal(stream->finish, BATCH_FINISH_STOP);
    if (json_parse(bytes_of_text(text), &root, &error) != STATUS_OK)
        fail_msg("%s: %s", text, error.text);
    const int64_t count = json_integer(json_get(root, "count"), -1);
    assert_in_range(count, 0, 999);
    assert_true(json_is_string(json_get(root, "unit"), "mm") || json_is_string(json_get(root, "unit"), "metre"));
    assert_non_null(json_text(json_get(root, "note")));
    assert_int_equal(json_count(root), 3);
    json_free(root);
}

static void what_ends_is_a_document(void **state)
{
    (void)state;
    for (uint64_t i = 0; i < STREAMS_MAX; i++) {
        begin(&streams[i], i);
        submit(&streams[i], bound(&streams[i], GRAMMAR_JSON_SCHEMA, schema, ""));
    }
    run_all();
    for (size_t i = 0; i < STREAMS_MAX; i++)
        assert_document(&streams[i]);
}

/* Cut anywhere, also within a string, and begun again elsewhere. */
static void a_resumed_stream_goes_on_as_it_would_have(void **state)
{
    (void)state;
    static struct stream whole;
    begin(&streams[0], 5);
    submit(&streams[0], bound(&streams[0], GRAMMAR_JSON_SCHEMA, schema, ""));
    run_all();
    whole = streams[0];
    assert_true(whole.count > PROMPT + 8);
    for (uint32_t cut = PROMPT + 1; cut < whole.count; cut += 3) {
        begin(&streams[0], 5);
        memcpy(streams[0].ids, whole.ids, cut * sizeof(whole.ids[0]));
        streams[0].count = cut;
        submit(&streams[0], bound(&streams[0], GRAMMAR_JSON_SCHEMA, schema, ""));
        run_all();
        assert_int_equal(streams[0].count, whole.count);
        assert_memory_equal(streams[0].ids, whole.ids, whole.count * sizeof(whole.ids[0]));
    }
}

static void unbound_neighbours_do_not_notice(void **state)
{
    (void)state;
    static struct stream alone[8];
    for (size_t i = 0; i < 8; i++) {
        begin(&streams[i], 40 + i);
        streams[i].max_tokens = 30;
        submit(&streams[i], NULL);
        run_all();
        alone[i] = streams[i];
    }
    for (size_t i = 0; i < 16; i++) {
        begin(&streams[i], i < 8 ? 40 + i : i);
        streams[i].max_tokens = i < 8 ? 30 : 200;
        submit(&streams[i], i < 8 ? NULL : bound(&streams[i], GRAMMAR_JSON_SCHEMA, schema, ""));
    }
    run_all();
    for (size_t i = 0; i < 8; i++) {
        assert_int_equal(streams[i].count, alone[i].count);
        assert_memory_equal(streams[i].ids, alone[i].ids, alone[i].count * sizeof(alone[i].ids[0]));
    }
    for (size_t i = 8; i < 16; i++)
        assert_document(&streams[i]);
}

static void cancelled_and_cut_streams_leave_nothing(void **state)
{
    (void)state;
    for (size_t i = 0; i < 4; i++) {
        begin(&streams[i], i);
        streams[i].max_tokens = i == 3 ? 4 : 200;
        submit(&streams[i], bound(&streams[i], GRAMMAR_JSON_OBJECT, "", ""));
    }
    engine_cancel(engine, 0); /* before its first step */
    step();
    step();
    engine_cancel(engine, 1);
    for (int i = 0; i < 3; i++)
        step();
    engine_cancel(engine, 2);
    run_all();
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(streams[i].finish, BATCH_FINISH_CANCELLED);
    assert_int_equal(streams[3].finish, BATCH_FINISH_LENGTH);
    assert_int_equal(streams[3].count, PROMPT + 4);
    assert_int_equal(text_of(&streams[3], PROMPT)[0], '{');
}

static void regexes_choices_and_rules_bind_too(void **state)
{
    (void)state;
    static const struct {
        enum grammar_kind kind;
        const char *source, *outputs[3];
    } cases[] = {{GRAMMAR_REGEX, "(?:ab|cde){2}", {"abab", "abcde", "cdeab"}},
                 {GRAMMAR_CHOICE, "[\"yes\", \"no\", \"perhaps\"]", {"yes", "no", "perhaps"}},
                 {GRAMMAR_EBNF, "root ::= \"x\" (\"y\" | \"z\") \"!\"", {"xy!", "xz!", "xz!"}}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        FOR_EACH_SEED (seed, 0, 6) {
            begin(&streams[0], seed);
            submit(&streams[0], bound(&streams[0], cases[i].kind, cases[i].source, ""));
            run_all();
            const char *text = text_of(&streams[0], PROMPT);
            bool one_of = strcmp(text, "cdecde") == 0 && i == 0;
            for (size_t j = 0; j < 3; j++)
                one_of |= strcmp(text, cases[i].outputs[j]) == 0;
            assert_true(one_of);
            assert_int_equal(streams[0].finish, BATCH_FINISH_STOP);
        }
    }
}

/* Free until the trigger, also one whose last bytes lie in a token with more behind it; then bound. */
static void a_trigger_switches_the_grammar_on(void **state)
{
    (void)state;
    static const char *const triggers[] = {"e", "th", "{"};
    unsigned met = 0;
    for (size_t t = 0; t < COUNT_OF(triggers); t++) {
        FOR_EACH_SEED (seed, 0, 24) {
            begin(&streams[0], 3 * seed + 1);
            submit(&streams[0], bound(&streams[0], GRAMMAR_REGEX, "[0-9]{3}", triggers[t]));
            run_all();
            const char *text = text_of(&streams[0], PROMPT), *found = strstr(text, triggers[t]);
            if (found == NULL)
                continue; /* the model never wrote it */
            const char *behind = found + strlen(triggers[t]);
            if (strlen(behind) != 3 || strspn(behind, "0123456789") != 3)
                fail_msg("trigger %s in \"%s\"", triggers[t], text);
            met++;
        }
    }
    assert_true(!seeds_all() || met > 10);
}

static void what_cannot_be_is_refused(void **state)
{
    (void)state;
    struct binding *binding = NULL;
    struct error error = {0};
    begin(&streams[0], 1);
    assert_int_equal(bind_source(&streams[0], GRAMMAR_JSON_SCHEMA, "{\"type\": 3}", "", PROMPT, &binding, &error),
                     STATUS_INVALID);
    assert_int_equal(bind_source(&streams[0], GRAMMAR_REGEX, "(", "", PROMPT, &binding, &error), STATUS_INVALID);
    assert_int_equal(bind_source(&streams[0], GRAMMAR_JSON_OBJECT, "", "", PROMPT + 1, &binding, &error),
                     STATUS_INVALID);
    streams[0].count = PROMPT + 1; /* "produced" what no object begins with */
    streams[0].ids[PROMPT] = 70;
    assert_int_equal(bind_source(&streams[0], GRAMMAR_JSON_OBJECT, "", "", PROMPT, &binding, &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, "does not match its grammar"));
    begin(&streams[0], 1);
    binding = bound(&streams[0], GRAMMAR_JSON_OBJECT, "", "");
    streams[0].max_tokens = 1u << 30;
    assert_int_not_equal(try_submit(&streams[0], binding, &error), STATUS_OK);
    binding_free(binding); /* still ours */
    assert_true(engine_idle(engine));
}

static int setup(void **state)
{
    (void)state;
    const char *folder = getenv("SHOAL_TINY_MODELS");
    char path[512];
    const struct model_options options = {0};
    struct error error = {0};
    snprintf(path, sizeof(path), "%s/tiny-Q8_0.gguf", folder != NULL ? folder : "build/tiny");
    if (model_open(path, &options, &desc, &error) != STATUS_OK) {
        print_error("%s\n", error.text);
        return 1;
    }
    const struct engine_config config = {.desc = desc, .threads = 1, .pool_tokens = 16384, .streams_max = 16};
    return engine_open(&config, &engine, &error) == STATUS_OK ? 0 : 1;
}

static int teardown(void **state)
{
    (void)state;
    (void)text_of(&streams[0], IDS_MAX); /* frees */
    engine_close(engine);
    model_close(desc);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_ends_is_a_document),
        cmocka_unit_test(a_resumed_stream_goes_on_as_it_would_have),
        cmocka_unit_test(unbound_neighbours_do_not_notice),
        cmocka_unit_test(cancelled_and_cut_streams_leave_nothing),
        cmocka_unit_test(regexes_choices_and_rules_bind_too),
        cmocka_unit_test(a_trigger_switches_the_grammar_on),
        cmocka_unit_test(what_cannot_be_is_refused),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
