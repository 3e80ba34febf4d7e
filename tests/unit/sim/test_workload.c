/* Workloads have the arrivals, lengths and sharing that were asked for, and traces keep theirs when they are repeated,
 * grown or resampled. */
#include <math.h>

#include "base/buf.h"
#include "base/mem.h"
#include "sim/profile.h"
#include "sim/servegen.h"
#include "sim/workload.h"
#include "tests/unit/sched/support.h"

#define assert_near(value, wanted, share) assert_float_equal(value, wanted, (float)((double)(wanted) * (share) + 1e-6))

static struct profile profile;

static struct draw_length length_of(const char *text)
{
    struct draw_length length;
    assert_int_equal(draw_length_parse(text, &length, NULL), STATUS_OK);
    return length;
}

static struct workload_config plain(void)
{
    return (struct workload_config){.rate = 20, .prompt = length_of("1000"), .answer = length_of("200")};
}

/* Fills `profile`, and checks what holds for every request. */
static void play(struct workload_config config, struct workload_play how)
{
    struct workload *workload = workload_new(&config);
    struct workload_request request;
    memset(&profile, 0, sizeof(profile));
    workload_start(workload, &how);
    for (double before_s = 0; workload_next(workload, &request); before_s = request.at_s) {
        uint32_t tokens = 0;
        for (size_t i = 0; i < request.parts_count; i++)
            tokens += request.parts[i].tokens;
        assert_true(tokens == request.prompt_tokens && request.shared_tokens <= tokens && request.new_tokens > 0);
        assert_true(request.at_s >= before_s && (how.for_s <= 0 || request.at_s < how.for_s));
        profile_add(&profile, &request);
    }
    workload_free(workload);
}

static void arrivals_have_their_rate_and_burstiness(void **state)
{
    (void)state;
    struct workload_config config = plain();
    config.arrivals = WORKLOAD_EVEN;
    play(config, (struct workload_play){.for_s = 120});
    assert_int_equal(profile.requests, 2400);
    assert_true(profile_cv(&profile) < 1e-3 && profile.shared_tokens == 0);
    play(config, (struct workload_play){.for_s = 10, .rate = 7});
    assert_int_equal(profile.requests, 70);
    play(plain(), (struct workload_play){.requests = 20000, .growth = 2});
    assert_near(profile_rate(&profile), 40, 0.03);
    assert_near(profile_cv(&profile), 1, 0.03);
    config.arrivals = WORKLOAD_GAMMA;
    for (int i = 0; i < 2; i++) {
        config.cv = i == 0 ? 0.5 : 3;
        play(config, (struct workload_play){.requests = 50000});
        assert_near(profile_rate(&profile), 20, 0.04);
        assert_near(profile_cv(&profile), config.cv, 0.05);
    }
}

static void lengths_have_their_distribution(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        double median, p90;
    } cases[] = {{"1k", 1000, 1000},
                 {"500..1500", 1000, 1400},
                 {"normal:1000,200", 1000, 1256},
                 {"lognormal:1000,800", 781, 1923},
                 {"exponential:1000", 693, 2303}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct workload_config config = plain();
        config.prompt = length_of(cases[i].text);
        play(config, (struct workload_play){.requests = 20000});
        assert_near(profile_mean(&profile.prompts), 1000, 0.03);
        assert_near(profile_quantile(&profile.prompts, 0.5), cases[i].median, 0.03);
        assert_near(profile_quantile(&profile.prompts, 0.9), cases[i].p90, 0.03);
    }
    static const char *const bad[] = {"", "0", "-5", "9..3", "1..", "1.5", "normal:5", "99999999", "5 ", "zipf:3"};
    for (size_t i = 0; i < COUNT_OF(bad); i++)
        assert_int_equal(draw_length_parse(bad[i], &(struct draw_length){0}, NULL), STATUS_INVALID);
}

static void only_the_sharing_that_was_asked_for_remains(void **state)
{
    (void)state;
    struct workload_config config = plain();
    config.prefix_tokens = 600;
    config.prefixes = 3;
    play(config, (struct workload_play){.requests = 100});
    assert_int_equal(profile.shared_tokens, 97 * 600);
    assert_int_equal(profile.prompts.most, 1000);
    play(config, (struct workload_play){.requests = 100, .shares_nothing = true});
    assert_int_equal(profile.shared_tokens, 0);
    config.prefixes = 1;
    struct workload *workload = workload_new(&config);
    uint64_t contents[3];
    for (size_t i = 0; i < COUNT_OF(contents); i++) {
        struct workload_request request;
        workload_start(workload, &(struct workload_play){.seed = i / 2});
        assert_true(workload_next(workload, &request) && request.shared_tokens == 0);
        contents[i] = request.parts[0].content;
    }
    assert_true(contents[0] == contents[1] && contents[1] != contents[2]);
    workload_free(workload);
}

static void chats_grow_and_have_their_rate_from_the_start(void **state)
{
    (void)state;
    struct workload_config config = plain();
    config.turns = 3;
    config.pause_s = 10;
    play(config, (struct workload_play){.for_s = 1000});
    assert_near(profile_rate(&profile), 20, 0.04);
    assert_int_equal(profile.prompts.most, 3400);
    assert_near(profile_shared(&profile), (1000.0 + 2200) / (1000 + 2200 + 3400), 0.03);
    play(config, (struct workload_play){.for_s = 10, .rate = 200});
    assert_near((double)profile.requests, 2000, 0.1);
}

/* An hour whose second half is three times as busy, with longer prompts: chats of four turns after one system prompt. */
static void make_hour(struct trace *trace)
{
    *trace = (struct trace){0};
    for (uint32_t i = 0; i < 8000; i++) {
        const double at_s = i < 2000 ? 0.9 * i : 1800 + 0.3 * (i - 2000);
        const uint32_t own = (i < 2000 ? 100 : 400) * (1 + i % 4);
        assert_int_equal(trace_add(trace, at_s, 500 + own, 10 + i % 7, NULL), STATUS_OK);
        assert_int_equal(trace_add_part(trace, (struct trace_part){0, 500}, NULL), STATUS_OK);
        assert_int_equal(trace_add_part(trace, (struct trace_part){1 + i / 4, own}, NULL), STATUS_OK);
    }
}

static void a_trace_keeps_its_statistics(void **state)
{
    (void)state;
    struct trace trace;
    make_hour(&trace);
    play((struct workload_config){.trace = &trace}, (struct workload_play){0});
    assert_int_equal(profile.requests, 8000);
    const double shared = profile_shared(&profile), mean = profile_mean(&profile.prompts);
    static const struct {
        bool resamples;
        struct workload_play how;
        double requests;
    } cases[] = {{false, {.speed = 3}, 8000},
                 {false, {.growth = 2.5}, 20000},
                 {false, {.growth = 0.5}, 4000},
                 {false, {.growth = 8, .part = 0.25}, 16000},
                 {false, {.repeats = true, .for_s = 7200}, 16000},
                 {true, {0}, 8000},
                 {true, {.for_s = 10800}, 24000},
                 {true, {.for_s = 1200}, 2667},
                 {true, {.for_s = 600, .speed = 2, .growth = 2}, 5333}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        play((struct workload_config){.trace = &trace, .resamples = cases[i].resamples}, cases[i].how);
        assert_near((double)profile.requests, cases[i].requests, 0.04);
        assert_near(profile_mean(&profile.prompts), mean, 0.03);
        assert_near(profile_shared(&profile), shared, 0.04);
    }
    play((struct workload_config){.trace = &trace}, (struct workload_play){.from_s = 1800, .for_s = 29.9});
    assert_int_equal(profile.requests, 100);
    trace_free(&trace);
}

static void servegen_clients_follow_their_periods(void **state)
{
    (void)state;
    struct servegen all = {0};
    struct error error = {0};
    const char *rates = "0,10,1,Gamma,1,0.1\n600,0,0,,0,0\n1200,30,2,Weibull,0.5,0.02\n";
    const char *lengths = "{\"0\": {\"input_tokens\": \"{100: 0.75, 500: 0.25}\", \"output_tokens\": \"{7: 1.0}\"},"
                          " \"600\": {\"input_tokens\": \"{}\", \"output_tokens\": \"{}\"},"
                          " \"1200\": {\"input_tokens\": \"{900: 1.0}\", \"output_tokens\": \"{9: 1.0}\"}}";
    assert_int_equal(servegen_add(&all, bytes_of_text(rates), "a.csv", &error), STATUS_OK);
    assert_int_equal(servegen_add_lengths(&all, bytes_of_text(lengths), "a.json", &error), STATUS_OK);
    const struct workload_config config = {.clients = &all};
    play(config, (struct workload_play){.for_s = 1200});
    assert_true(profile.span_s < 600);
    assert_near((double)profile.requests, 6000, 0.04);
    assert_near(profile_mean(&profile.prompts), 200, 0.04);
    play(config, (struct workload_play){.from_s = 1200, .growth = 2, .speed = 2});
    assert_near(profile_rate(&profile), 120, 0.04);
    assert_near(profile_cv(&profile), 2, 0.05);
    assert_near(profile_mean(&profile.prompts), 900, 0);
    play(config, (struct workload_play){.from_s = 1200, .growth = 0.5});
    assert_near(profile_cv(&profile), sqrt(2.5), 0.05); /* half of each burst */
    play(config, (struct workload_play){.for_s = 3600, .repeats = true});
    assert_near((double)profile.requests, 48000, 0.04);
    assert_int_equal(servegen_add(&all, bytes_of_text("0,1,1\n600,x,1\n"), "b.csv", &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, "b.csv:2: "));
    assert_int_equal(servegen_add_lengths(&all, bytes_of_text("{\"0\": {}}"), "b.json", &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, "b.json: \"0\""));
    servegen_free(&all);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(arrivals_have_their_rate_and_burstiness),
        cmocka_unit_test(lengths_have_their_distribution),
        cmocka_unit_test(only_the_sharing_that_was_asked_for_remains),
        cmocka_unit_test(chats_grow_and_have_their_rate_from_the_start),
        cmocka_unit_test(a_trace_keeps_its_statistics),
        cmocka_unit_test(servegen_clients_follow_their_periods),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
