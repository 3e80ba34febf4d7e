/* A foreign server as an engine, with the test as that server: what vLLM, SGLang and llama-server really answered (exchanges/),
 * cut at every place; what is asked of them after a failover and under a grammar; and servers that misbehave. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/file.h"
#include "tests/unit/worker/proxy/proxy_checks.h"
#include "worker/proxy/answer.h"
#include "worker/proxy/last_line.h"

/* ---- recorded exchanges ---- */

static const struct {
    const char *file;
    uint32_t max_tokens, scores, stop_id;
    const char *results;
} exchanges[] = {
    {"vllm-stream", 4, 0, 0, "6403 1980 253 655 length/4"},
    {"vllm-stop-id", 6, 0, 1980, "6403 1980 stop/2"},
    {"vllm-eos", 6, 0, 0, "2 stop/1"},
    {"vllm-logprobs", 2, 3, 0,
     "6403[6403 -0.61][6403 -0.61][504 -2.52] 1980[1980 -0.00][1980 -0.00][28 -6.03] length/2"},
    {"vllm-bad-id", 1, 0, 0, "invalid: vllm: Token id 99999 is out of vocabulary"},
    {"vllm-too-long", 1, 0, 0, "invalid: vllm: The decoder prompt (length 2000) is longer"},
    {"vllm-seed-too-large", 1, 0, 0, "io: vllm: The server had an error while processing your request."},
    {"llama-stream", 8, 0, 0, "6403 1980 253 655 28 281 260 713 length/8"},
    {"llama-stream", 8, 0, 253, "6403 1980 253 stop/3"},
    {"llama-eos", 4, 0, 0, "2 stop/1"},
    {"llama-logprobs", 2, 2, 0, "6403[6403 -1.49][6403 -1.49] 1980[1980 -0.05][1980 -0.05] length/2 cached=3"},
    {"llama-split-utf8", 16, 0, 0, "15107 116 218 198 198 10813 116 218 10813 116 218 198 198 10813 116 218 length/16"},
    {"llama-ends-in-split-utf8", 2, 0, 0, "length/2"},
    {"llama-bad-id", 1, 0, 0, "invalid: llama.cpp: Prompt contains invalid tokens"},
    {"llama-too-long", 1, 0, 0, "invalid: llama.cpp: request (2000 tokens) exceeds"},
    {"sglang-stream", 4, 0, 0, "6403 1980 253 655 length/4"},
    {"sglang-stop-id", 6, 0, 1980, "6403 1980 stop/2"},
    {"sglang-logprobs", 2, 3, 0,
     "6403[6403 -0.61][6403 -0.61][504 -2.52] 1980[1980 -0.00][1980 -0.00][28 -6.03] length/2 cached=3"},
    {"sglang-too-long", 1, 0, 0, "invalid: sglang: Input length (300 tokens) exceeds"},
    {"sglang-bad-grammar", 3, 0, 0, "invalid: sglang: Failed to compile ebnf grammar"},
    {"completions-ids", 2, 0, 0, "6403 1980 length/2"}, /* SGLang's; the others are llama-server's */
    {"completions-text", 2, 0, 0, "6403 1980 length/2"},
    {"completions-eos", 2, 0, 0, "2 stop/1"},
    {"completions-half-character", 1, 0, 0, "length/0"},
};

/* Returns its status. */
static unsigned read_exchange(const char *name, struct buf *body)
{
    char path[128];
    struct buf raw;
    buf_init(&raw, TEXT_MAX);
    buf_init(body, TEXT_MAX);
    snprintf(path, sizeof(path), "tests/unit/worker/exchanges/%s.response", name);
    assert_int_equal(file_read(path, TEXT_MAX, &raw, NULL), STATUS_OK);
    const unsigned status = (unsigned)strtoul(buf_text(&raw) + strlen("HTTP/1.1 "), NULL, 10);
    char *at = (char *)strstr(buf_text(&raw), "\r\n\r\n") + 4;
    if (strstr(buf_text(&raw), "chunked") == NULL) {
        buf_append_text(body, at);
    } else {
        for (size_t length; (length = strtoul(at, &at, 16)) > 0; at += length + 4) {
            buf_append(body, at + 2, length);
        }
    }
    buf_free(&raw);
    return status;
}

/* The one that begins as the file's name does. */
static const char *kind_of_exchange(size_t index)
{
    size_t row = 0;
    while (strncmp(kind_at(row)->name, exchanges[index].file, strcspn(exchanges[index].file, "-")) != 0) {
        row++;
    }
    return kind_at(row)->name;
}

/* With `breaks`, the connection breaks at the cut. */
static const char *replay(size_t index, unsigned status, struct bytes body, size_t cut, bool breaks)
{
    struct engine_request request = lab_request(1, exchanges[index].max_tokens);
    request.scores = exchanges[index].scores;
    request.stream.stop_ids = &exchanges[index].stop_id;
    request.stream.stop_ids_count = exchanges[index].stop_id != 0;
    serve(kind_of_exchange(index));
    submit(request);
    const uint64_t call = lab.call;
    lab_send(&lab, call, status, bytes_of(body.data, cut));
    if (!breaks) {
        lab_end(&lab, call, status, bytes_of(body.data + cut, body.length - cut));
    } else if (lab.is_open[call]) {
        proxy_ended(lab.proxy, call, status, &(struct error){STATUS_CLOSED, "broken"}, lab.now_us);
        lab_perform(&lab);
    }
    lab_survive(&lab);
    const char *got = results();
    lab_close(&lab);
    return got;
}

static void recorded_answers_read_alike_wherever_they_are_cut(void **state)
{
    (void)state;
    for (size_t i = 0; i < COUNT_OF(exchanges); i++) {
        struct buf body;
        const unsigned status = read_exchange(exchanges[i].file, &body);
        const char *expected = exchanges[i].results;
        for (size_t cut = 0; cut <= body.length; cut++) {
            const char *got = replay(i, status, buf_bytes(&body), cut, false);
            if (strncmp(got, expected, strlen(expected)) != 0) {
                fail_msg("%s, in two at %zu: %s", exchanges[i].file, cut, got);
            }
            /* Cut short, it has the first ids and a fault, unless all that matters had come. */
            got = replay(i, status, buf_bytes(&body), cut, true);
            const char *fault = strstr(got, "closed: ");
            if (strncmp(got, expected, fault != NULL ? (size_t)(fault - got) : strlen(expected)) != 0) {
                fail_msg("%s, broken at %zu: %s", exchanges[i].file, cut, got);
            }
        }
        buf_free(&body);
    }
}

/* ---- what is asked ---- */

static void seeds_fit_each_kind(void **state)
{
    static const struct {
        const char *name, *field;
        double end;
    } kinds[] = {{"vllm", "seed", 0x1p63},
                 {"llama.cpp", "seed", 0x1p31},
                 {"sglang", "sampling_seed", 0x1p63},
                 {"tensorrt-llm", "seed", 0x1p31},
                 {"completions", "seed", 0x1p31}};
    (void)state;
    for (uint64_t i = 0; i < 32 * COUNT_OF(kinds); i++) {
        struct engine_request request = lab_request(1, 4);
        request.sampling.seed = UINT64_MAX - i;
        serve(kinds[i % COUNT_OF(kinds)].name);
        submit(request);
        const double seed = strtod(asked(kinds[i % COUNT_OF(kinds)].field), NULL);
        assert_true(seed > 0 && seed < kinds[i % COUNT_OF(kinds)].end);
        lab_close(&lab);
    }
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        struct engine_request request = lab_request(1, 4);
        request.is_unseeded = true;
        serve(kinds[i].name);
        submit(request);
        assert_string_equal(asked(kinds[i].field), "");
        lab_close(&lab);
    }
}

static void what_a_server_might_not_survive_is_fitted_or_refused(void **state)
{
    static const uint32_t outside[] = {LAB_IDS};
    static const struct adjust_bias biases[] = {{5, 80}, {LAB_IDS, 1}, {5, 80}};
    (void)state;
    serve("vllm");
    struct engine_request request = lab_request(1, 4);
    request.sampling = (struct plan_sampling){.temperature = 1e-30F, .top_k = UINT32_MAX, .top_p = 1};
    request.rules = (struct adjust_rules){.biases = biases, .biases_count = 3, .min_tokens = 9};
    request.stream.stop_ids = outside;
    request.stream.stop_ids_count = 1;
    submit(request);
    assert_string_equal(asked("temperature"), "0");
    assert_string_equal(asked("top_k"), "0");
    assert_string_equal(asked("min_tokens"), "4");
    assert_string_equal(asked("logit_bias"), "{\"5\":100}");
    assert_string_equal(asked("stop_token_ids"), "[2]");
    const uint64_t calls = lab.call;
    request = lab_request(2, 4);
    request.sampling.temperature = 2.5F;
    submit(request);
    assert_string_equal(results(), "invalid: 'temperature' must be between 0 and 2 with the engine vllm");
    submit(lab_request(4, LAB_CONTEXT));
    assert_has(results(), "exceed the context of 4096 tokens");
    request = lab_request(5, 4);
    request.stream = (struct batch_request){5, outside, 1, 1, .max_tokens = 1};
    submit(request);
    assert_has(results(), "outside the vocabulary");
    request.stream = (struct batch_request){6, (const uint32_t[200]){[127] = outside[0]}, 200, 200, .max_tokens = 1};
    submit(request);
    assert_has(results(), "at position 127 is outside");
    assert_int_equal(lab.call, calls);
    lab_close(&lab);
}

static void a_resumed_stream_carries_its_limits_and_penalties(void **state)
{
    static const uint32_t ids[] = {7, 8, 9, 20, 21, 20};
    (void)state;
    struct engine_request request = lab_request(1, 10);
    request.stream.ids = ids;
    request.stream.ids_count = 6;
    request.rules = (struct adjust_rules){.presence = 0.25F, .frequency = 1, .min_tokens = 5};
    serve("vllm");
    submit(request);
    assert_string_equal(asked("token_ids"), "[7,8,9,20,21,20]");
    assert_string_equal(asked("max_tokens"), "7");
    assert_string_equal(asked("min_tokens"), "2");
    assert_string_equal(asked("logit_bias"), "{\"20\":-2.25,\"21\":-1.25}");
    say("ab$");
    assert_int_equal(proxy_result(lab.proxy)->event.position, 6);
    assert_string_equal(results(), "1097 1098 2 stop/6");
    request.stream.max_tokens = 3; /* its last id was sent before the other engine died */
    submit(request);
    assert_string_equal(results(), "length/3");
    lab_close(&lab);
}

static void min_tokens_take_two_calls_where_the_server_has_none(void **state)
{
    (void)state;
    struct engine_request request = lab_request(1, 10);
    request.rules.min_tokens = 2;
    serve("llama.cpp");
    submit(request);
    assert_string_equal(asked("logit_bias"), "[[2,-100]]");
    const uint64_t seed = strtoull(asked("seed"), NULL, 10);
    say("abc");
    assert_string_equal(asked("prompt"), "[7,8,9,1097,1098]");
    assert_string_equal(asked("logit_bias"), "[]");
    assert_int_not_equal(strtoull(asked("seed"), NULL, 10), seed);
    say("$");
    assert_string_equal(results(), "1097 1098 2 stop/3");
    lab_close(&lab);
}

static void dropped_ids_of_invalid_text_are_fetched_unstreamed(void **state)
{
    (void)state;
    serve("llama.cpp");
    submit(lab_request(1, 10));
    lab_answer(&lab, "data: {\"content\":\"\\ufffdx\",\"tokens\":[1120],\"stop\":false,\"tokens_predicted\":2}\n\n");
    assert_string_equal(asked("stream"), "false");
    assert_string_equal(asked("n_predict"), "2");
    lab_answer(&lab, "{\"tokens\":[10813,1120],\"stop\":true,\"tokens_predicted\":2,\"stop_type\":\"limit\"}");
    assert_string_equal(asked("stream"), "true");
    assert_string_equal(asked("n_predict"), "8");
    assert_string_equal(results(), "10813 1120");
    lab_close(&lab);
}

static void tenants_have_their_own_salt_or_no_cache(void **state)
{
    (void)state;
    struct engine_request other = lab_request(2, 4);
    other.stream.cache_key[0] = 1;
    serve("vllm");
    submit(lab_request(1, 4));
    char *salt = mem_strdup(asked("cache_salt"));
    submit(other);
    assert_string_not_equal(asked("cache_salt"), salt);
    submit(lab_request(3, 4));
    assert_string_equal(asked("cache_salt"), salt);
    mem_free(salt);
    lab_close(&lab);
    serve("llama.cpp");
    submit(other);
    assert_string_equal(asked("cache_prompt"), "false");
    lab_close(&lab);
}

static void streams_wait_for_a_slot_by_priority_and_tenant(void **state)
{
    static const uint8_t priorities[] = {5, 5, 5, 5, 1};
    struct engine_load load;
    (void)state;
    serve("llama.cpp");
    for (uint32_t handle = 1; handle <= 5; handle++) {
        struct engine_request request = lab_request(handle, handle);
        request.stream.priority = priorities[handle - 1];
        request.stream.claim =
            (struct fair_claim){.tier = handle == 5 ? FAIR_PRIORITY : FAIR_DEFAULT, .tenant = handle == 4};
        submit(request);
    }
    proxy_load(lab.proxy, &load);
    assert_true(load.batch.running == 2 && load.batch.waiting == 3 && load.batch.queued_tokens == 15);
    lab_cancel(&lab, 1);
    assert_string_equal(asked("n_predict"), "5");
    lab_cancel(&lab, 2);
    assert_string_equal(asked("n_predict"), "4");
    assert_string_equal(results(), "cancelled/0 cancelled/0");
    lab_close(&lab);
}

static void embeddings_get_length_one(void **state)
{
    (void)state;
    lab_desc()->pooling = MODEL_POOLING_MEAN;
    serve("vllm");
    assert_int_equal(lab.proxy->info.vector_length, 2);
    submit(lab_request(1, 1));
    assert_string_equal(asked("input"), "[7,8,9]");
    lab_answer(&lab, "{\"data\":[{\"embedding\":[3,4]}]}");
    assert_string_equal(results(), "0 length/1 0.6 0.8");
    submit(lab_request(2, 1));
    lab_answer(&lab, "{\"data\":[{\"embedding\":[3,4,5]}]}");
    lab_survive(&lab);
    assert_has(results(), "no valid embedding");
    lab_close(&lab);
    lab_desc()->pooling = MODEL_POOLING_NONE;
}

static void a_reranker_is_refused_at_the_start(void **state)
{
    (void)state;
    struct target target;
    struct error error = {0};
    lab_desc()->pooling = MODEL_POOLING_SCORE;
    assert_int_equal(target_open(&target, kind_find(BYTES_LITERAL("vllm")), lab_desc(), false, &error),
                     STATUS_UNSUPPORTED);
    assert_has(error.text, "can't run on vllm: serve it with --engine shoal");
    target_close(&target);
    lab_desc()->pooling = MODEL_POOLING_NONE;
}

static void what_a_kind_lacks_is_refused_by_name(void **state)
{
    (void)state;
    struct engine_request request = lab_request(1, 4);
    request.rules.repetition = 3;
    serve("sglang");
    submit(request);
    assert_string_equal(results(), "invalid: 'repetition_penalty' must be between 0.01 and 2 with the engine sglang");
    lab_close(&lab);
    request = lab_request(1, 4);
    request.scores = 1;
    serve("tensorrt-llm");
    submit(request);
    assert_string_equal(results(), "unsupported: 'logprobs' is not supported by the engine tensorrt-llm");
    lab_close(&lab);
    request = lab_request(1, 4);
    lab_bind(&request, "abc", "");
    serve("completions");
    submit(request);
    assert_has(
        results(),
        "'response_format', a grammar, a forced or strict tool call) is not supported by the engine completions");
    lab_close(&lab);
}

/* ---- grammars ---- */

static void a_bound_stream_resumes_with_the_grammar_of_what_is_left(void **state)
{
    static const uint32_t ids[] = {7, 8, 9, LAB_ASCII + 'o', LAB_ASCII + 'n'};
    (void)state;
    struct engine_request request = lab_request(1, 20);
    request.stream.ids = ids;
    request.stream.ids_count = 5;
    lab_bind(&request, "one two", "");
    serve("llama.cpp");
    submit(request);
    assert_has(asked("grammar"), "::= \\\"e two\\\"");
    say("e two$");
    assert_has(results(), "2 stop/8");
    lab_close(&lab);
}

static void after_a_trigger_the_first_misfit_brings_the_grammar(void **state)
{
    (void)state;
    struct engine_request request = lab_request(1, 20);
    lab_bind(&request, "abc", "!");
    serve("llama.cpp");
    submit(request);
    assert_string_equal(asked("grammar"), "");
    say("x!a$");
    assert_has(asked("grammar"), "\\\"bc\\\"");
    say("bcx"); /* where only the end may follow, the server isn't asked again */
    assert_string_equal(results(), "1120 1033 1097 1098 1099 stop/5");
    lab_close(&lab);
}

static void a_server_that_ignores_the_grammar_ends_the_stream_with_a_fault(void **state)
{
    (void)state;
    struct engine_request request = lab_request(1, 20);
    lab_bind(&request, "abc", "");
    serve("vllm");
    submit(request);
    say("ax");
    say("x");
    assert_string_equal(asked("logit_bias"), "{\"1120\":-100}");
    say("x");
    lab_survive(&lab);
    assert_string_equal(results(), "1097 corrupt: vllm: its output doesn't follow the grammar");
    lab_close(&lab);
}

/* ---- servers that misbehave ---- */

static void bad_answers_end_the_attempt_with_a_reason(void **state)
{
    static const struct {
        const char *kind, *part;
        unsigned status, times;
        const char *reason;
    } cases[] = {
        {"vllm", "data: {nonsense}\n\n", 200, 1, "malformed JSON"},
        {"vllm", "data: {}\n\n", 200, 1, "an event has no choices"},
        {"vllm", "data: [DONE]\n\n", 200, 1, "its answer ended before the stream did"},
        {"vllm", "{\"detail\":\"Not Found\"}", 404, 1, "it answered with status 404"},
        {"vllm", "<html>\n", 502, 1, "it answered with status 502"},
        {"vllm", "data: {\"choices\":[{\"token_ids\":[49152]}]}\n\n", 200, 1, "outside the vocabulary"},
        {"vllm", "data: {\"choices\":[{\"token_ids\":\"5\"}]}\n\n", 200, 1, "not an array"},
        {"vllm", "data: {\"choices\":[{\"finish_reason\":\"abort\"}]}\n\n", 200, 1, "with the reason 'abort'"},
        {"vllm", "data: {\"choices\":[{\"finish_reason\":\"stop\"}]}\n\n", 200, 1, "without an id"},
        {"vllm", "data: {\"choices\":[]}\n\n", 200, 2000, "keeps sending events without ids"},
        {"vllm", "data: data: data: ", 200, ANSWER_BYTES_MAX, "more than 1024 KiB without an event"},
        {"vllm", ": keep this alive\n", 200, ANSWER_BYTES_MAX, "more than 1024 KiB without an event"},
        {"vllm", "data: {\"choices\":[{\"token_ids\":[5]}]}\n\n", 200, 2000, "5 5 5 5 length/4"},
        {"sglang", "data: {}\n\n", 200, 1, "an event has no meta_info"},
        {"sglang",
         "data: {\"output_ids\":[5],\"meta_info\":{\"finish_reason\":{\"type\":\"abort\",\"message\":\"ends\"}}}\n\n",
         200, 1, "io: sglang: ends"},
        {"completions", "data: {\"choices\":[{\"text\":\"\"}]}\n\n", 200, 2000, "keeps sending events without ids"},
        {"llama.cpp", "{\"error\":{\"code\":503,\"message\":\"busy\"}}", 503, 1, "full: llama.cpp: busy"},
        {"llama.cpp", "data: {\"tokens\":[5],\"stop\":false,\"tokens_predicted\":1}\n", 200, 2, "count of ids"},
        {"llama.cpp", "data: {\"tokens\":[5],\"stop\":false,\"tokens_predicted\":5}\n", 200, 1, "count of ids"},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        serve(cases[i].kind);
        submit(lab_request(1, 4));
        const uint64_t call = lab.call;
        for (unsigned k = 0; k < cases[i].times && lab.is_open[call]; k++) {
            lab_send(&lab, call, cases[i].status, bytes_of_text(cases[i].part));
        }
        assert_true(cases[i].times == 1 || !lab.is_open[call]);
        lab_end(&lab, call, cases[i].status, (struct bytes){0});
        lab_survive(&lab);
        assert_has(results(), cases[i].reason);
        assert_int_equal(lab.proxy->phase, PROXY_SERVING);
        lab_close(&lab);
    }
}

static void a_fault_is_the_servers_if_one_token_fails_too(void **state)
{
    (void)state;
    serve("vllm");
    submit(lab_request(1, 4));
    lab_answer(&lab, "data: {nonsense}\n\n");
    assert_string_equal(results(), ""); /* the server may be dying */
    lab_pass(&lab, 300000);
    assert_string_equal(asked("max_tokens"), "1");
    lab_answer(&lab, "data: {nonsense}\n\n");
    lab_pass(&lab, 300000);
    assert_int_equal(lab.proxy->phase, PROXY_BROKEN);
    assert_string_equal(results(), ""); /* routers hear of a death, and not of a fault */
    assert_has(lab.proxy->failure.text, "a request for one token failed: vllm: it sent malformed JSON");
    lab_close(&lab);
}

static void an_unusable_server_is_refused_at_the_start(void **state)
{
    static const struct {
        unsigned good, status;
        const char *answer, *reason;
    } cases[] = {
        {0, 200, "{\"version\":\"0.9.2\"}", "vllm 0.9.2 is too old; install 0.34.0 or later"},
        {0, 200, "{\"version\":\"next\"}", "unknown version 'next'"},
        {0, 404, "", "may be of an unknown version; its answer to /version can't be used: it has status 404"},
        {1, 200, "{\"tokens\":[1098],\"max_model_len\":9}", "another vocabulary"},
        {1, 200, "[]", "it has no tokens"},
        {2, 200, "other_metric 1\n", "no count of steps"},
        {3, 403, "{\"error\":{\"code\":403,\"message\":\"disabled\"}}", "one token failed: vllm: disabled"},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        lab_open(&lab, "vllm");
        lab_start(&lab, cases[i].good);
        lab_end(&lab, lab.call, cases[i].status, bytes_of_text(cases[i].answer));
        lab_pass(&lab, 300000);
        assert_int_equal(lab.proxy->phase, PROXY_BROKEN);
        assert_has(lab.proxy->failure.text, cases[i].reason);
        lab_close(&lab);
    }
}

static void loading_takes_as_long_as_it_takes(void **state)
{
    (void)state;
    lab_open(&lab, "llama.cpp");
    proxy_ended(lab.proxy, lab.call, 0, &(struct error){STATUS_UNREACHABLE, "no socket"}, lab.now_us);
    lab_perform(&lab);
    lab_pass(&lab, 10 * LAB_STALL_US);
    lab_end(&lab, lab.call, 503, BYTES_LITERAL("loading"));
    lab_pass(&lab, 10 * LAB_STALL_US);
    lab_start(&lab, 3);
    lab_pass(&lab, 10 * LAB_STALL_US);
    say("a");
    assert_int_equal(lab.proxy->phase, PROXY_SERVING);
    lab_close(&lab);
}

/* Answers the question for /metrics, once it is asked. */
static void tell_steps(unsigned steps)
{
    char metrics[64];
    lab_pass(&lab, 1000000);
    snprintf(metrics, sizeof(metrics), "llamacpp:n_decode_total %u\n", steps);
    assert_string_equal(lab.path, "/metrics");
    lab_answer(&lab, metrics);
}

static void only_ids_and_counters_are_progress(void **state)
{
    struct engine_load before;
    struct engine_load after;
    (void)state;
    serve("llama.cpp");
    lab_pass(&lab, 10 * LAB_STALL_US); /* idle */
    submit(lab_request(1, 4));
    for (unsigned steps = 2; steps <= 20; steps++) { /* a long prompt */
        tell_steps(steps);
    }
    proxy_load(lab.proxy, &before);
    for (uint64_t handle = 2; handle <= 6; handle++) { /* clients that give up one after the other */
        assert_int_equal(lab.proxy->phase, PROXY_SERVING);
        lab_cancel(&lab, handle - 1);
        submit(lab_request(handle, 4));
        tell_steps(20);
    }
    proxy_load(lab.proxy, &after);
    assert_true(before.step >= 19 && after.step == before.step);
    assert_int_equal(lab.proxy->phase, PROXY_BROKEN);
    assert_has(lab.proxy->failure.text, "llama.cpp hangs: no progress for 5 s");
    lab_close(&lab);
}

/* Routers have the same limit. One that reaches it first takes its streams away, and sends no others. */
static void a_stall_is_decided_after_its_streams_have_left(void **state)
{
    (void)state;
    for (int hangs = 1; hangs >= 0; hangs--) {
        serve("llama.cpp");
        submit(lab_request(1, 4));
        lab_pass(&lab, LAB_STALL_US - 2000000);
        lab_cancel(&lab, 1);
        lab_pass(&lab, 1000000);
        if (!hangs) {
            say("a");
        }
        lab_pass(&lab, LAB_STALL_US);
        assert_int_equal(lab.proxy->phase, hangs ? PROXY_BROKEN : PROXY_SERVING);
        lab_close(&lab);
    }
}

static void the_cause_is_quoted_rather_than_the_last_line(void **state)
{
    static const char *const lines[] = {
        "WARNING an ImportError: of no importance", "\033[31mtorch.OutOfMemoryError: CUDA out of memory.\033[0m",
        "RuntimeError: Engine core initialization failed. See root cause above.", "cleaning up"};
    struct last_line last = {0};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        last_line_hear(&last, bytes_of_text(lines[i]), 1);
    }
    assert_string_equal(last_line_text(&last, 2), "torch.OutOfMemoryError: CUDA out of memory.");
    assert_string_equal(last_line_text(&last, 2 + LAST_LINE_AGE_US), "");
    last_line_hear(&last, BYTES_LITERAL("error: invalid argument: --\xff"), 2 + LAST_LINE_AGE_US);
    assert_string_equal(last_line_text(&last, 2 + LAST_LINE_AGE_US), "error: invalid argument: --?");
}

static void the_cause_that_nccl_announces_is_quoted(void **state)
{
    static const char *const causes[] = {"(Worker pid=7) No room for /dev/shm/nccl-a (size 9)", "", "(Worker pid=7) ",
                                         "ERROR [core.py:7] ", "[rank0]: "};
    static const char general[] = "ncclSystemError: a call failed";
    (void)state;
    for (size_t i = 0; i < COUNT_OF(causes); i++) {
        const char *const lines[] = {general, "(Worker pid=7) Last error:", causes[i], general, "cleaning up"};
        struct last_line last = {0};
        for (size_t j = 0; j < COUNT_OF(lines); j++) {
            last_line_hear(&last, bytes_of_text(lines[j]), 1);
        }
        assert_string_equal(last_line_text(&last, 2), i == 0 ? causes[0] : general);
    }
}

/* llama-server goes on after a stop id, until its connection is closed. */
static void only_a_finished_call_may_keep_its_connection(void **state)
{
    static const uint32_t stop_id = 5;
    (void)state;
    for (uint32_t max_tokens = 1; max_tokens <= 2; max_tokens++) {
        struct engine_request request = lab_request(1, max_tokens);
        request.stream.stop_ids = &stop_id;
        request.stream.stop_ids_count = 1;
        serve("llama.cpp");
        submit(request);
        lab_send(&lab, lab.call, 200,
                 BYTES_LITERAL("data: {\"tokens\":[5],\"stop\":false,\"tokens_predicted\":1}\n\n"));
        assert_false(lab.is_open[lab.call]);
        assert_int_equal(lab.was_finished, max_tokens == 1);
        lab_close(&lab);
    }
}

/* 4,000 tokens are what keeps a server busy that has not been rated yet. */
static void submit_prompt(uint64_t handle, uint8_t tenant, uint32_t tokens)
{
    static const uint32_t ids[3000];
    struct engine_request request = lab_request(handle, (uint32_t)handle);
    request.stream.ids = ids;
    request.stream.ids_count = request.stream.prompt_tokens = tokens;
    request.stream.cache_key[0] = tenant;
    request.stream.claim.tenant = tenant;
    submit(request);
}

static void a_server_gets_enough_prompts_and_tenants_take_turns_for_the_rest(void **state)
{
    (void)state;
    serve_with("vllm",
               "vllm:iteration_tokens_total_count 1\nvllm:kv_cache_usage_perc 0\nvllm:num_requests_waiting 0\n");
    for (uint64_t handle = 1; handle <= 5; handle++) {
        submit_prompt(handle, 1, 3000);
    }
    submit_prompt(6, 2, 2000);
    assert_string_equal(asked("max_tokens"), "2");
    say("a");
    assert_string_equal(asked("max_tokens"), "6");
    lab_pass(&lab, 200000);
    assert_string_equal(asked("max_tokens"), "3"); /* by then the first is partly done */
    lab_pass(&lab, 100000);
    assert_string_equal(lab.path, "/metrics");
    lab_answer(&lab, "vllm:iteration_tokens_total_count 2\nvllm:kv_cache_usage_perc 0\nvllm:num_requests_waiting 0\n");
    assert_string_equal(asked("max_tokens"), "4");
    lab_pass(&lab, 200000);
    assert_string_equal(asked("max_tokens"), "5"); /* it works on all at once */
    lab_close(&lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_finished_call_may_keep_its_connection),
        cmocka_unit_test(recorded_answers_read_alike_wherever_they_are_cut),
        cmocka_unit_test(seeds_fit_each_kind),
        cmocka_unit_test(what_a_server_might_not_survive_is_fitted_or_refused),
        cmocka_unit_test(a_resumed_stream_carries_its_limits_and_penalties),
        cmocka_unit_test(min_tokens_take_two_calls_where_the_server_has_none),
        cmocka_unit_test(dropped_ids_of_invalid_text_are_fetched_unstreamed),
        cmocka_unit_test(tenants_have_their_own_salt_or_no_cache),
        cmocka_unit_test(streams_wait_for_a_slot_by_priority_and_tenant),
        cmocka_unit_test(a_server_gets_enough_prompts_and_tenants_take_turns_for_the_rest),
        cmocka_unit_test(embeddings_get_length_one),
        cmocka_unit_test(a_reranker_is_refused_at_the_start),
        cmocka_unit_test(what_a_kind_lacks_is_refused_by_name),
        cmocka_unit_test(a_bound_stream_resumes_with_the_grammar_of_what_is_left),
        cmocka_unit_test(after_a_trigger_the_first_misfit_brings_the_grammar),
        cmocka_unit_test(a_server_that_ignores_the_grammar_ends_the_stream_with_a_fault),
        cmocka_unit_test(bad_answers_end_the_attempt_with_a_reason),
        cmocka_unit_test(a_fault_is_the_servers_if_one_token_fails_too),
        cmocka_unit_test(an_unusable_server_is_refused_at_the_start),
        cmocka_unit_test(loading_takes_as_long_as_it_takes),
        cmocka_unit_test(only_ids_and_counters_are_progress),
        cmocka_unit_test(a_stall_is_decided_after_its_streams_have_left),
        cmocka_unit_test(the_cause_is_quoted_rather_than_the_last_line),
        cmocka_unit_test(the_cause_that_nccl_announces_is_quoted),
    };
    buf_init(&text, TEXT_MAX);
    const int failed = cmocka_run_group_tests_name("worker.proxy", tests, NULL, NULL);
    buf_free(&text);
    return failed;
}
