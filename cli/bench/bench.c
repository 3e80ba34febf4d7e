/* cli/bench/bench: `shoal bench`: puts a server under load, once, in a search for its highest rate, or in turns with another.
 *
 * Options and files are checked first, then the servers, so that nothing fails after minutes of measuring. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "bench/shell/runner.h"
#include "cli/bench/bench_compare.h"
#include "cli/bench/bench_view.h"
#include "cli/bench/command_line.h"
#include "cli/bench/endpoint_options.h"
#include "cli/common/command.h"
#include "cli/common/workload_options.h"

enum { DEFAULT_S = 60, USERS_MAX = 100000, EXIT_INTERRUPTED = 130, TEXT_BYTES = 320 };

struct bench_options {
    struct workload_options workload;
    struct endpoint_options server, against;
    const char *ttft, *tpot, *warmup, *timeout;
    double in_time, price_hour, tolerance;
    int64_t users;
    bool finds;
    int api, output;
};

#define AT(field) offsetof(struct bench_options, field)

static const struct opts_entry entries[] = {
    ENDPOINT_OPTIONS_ENTRIES(struct bench_options, server),
    {"model", 'm', OPTS_TEXT, AT(server.model), NULL, 0, 0, NULL, "NAME",
     "Model to test (default: the cluster's own, or the server's only one)"},
    {"api", 0, OPTS_CHOICE, AT(api), "chat", 0, 0, "chat|completions", NULL,
     "Endpoint to call; completions is for models without a chat template"},
    {"extra", 0, OPTS_TEXT, AT(server.extra), NULL, 0, 0, NULL, "JSON", "Add this object's fields to each request"},
    {"timeout", 0, OPTS_TEXT, AT(timeout), "5m", 0, 0, NULL, "TIME", "Fail a request after this much silence"},
    WORKLOAD_ENTRIES(struct bench_options, workload),
    {"users", 0, OPTS_INT, AT(users), NULL, 1, USERS_MAX, NULL, NULL,
     "Closed loop: this many users each send a request when their last has ended"},
    {"warmup", 0, OPTS_TEXT, AT(warmup), NULL, 0, 0, NULL, "TIME", "Leave the start of the run out of the statistics"},
    {"ttft", 0, OPTS_TEXT, AT(ttft), NULL, 0, 0, NULL, "TIME", "Target for the time to first token, such as 2s"},
    {"tpot", 0, OPTS_TEXT, AT(tpot), NULL, 0, 0, NULL, "TIME", "Target for the time per output token, such as 50ms"},
    {"in-time", 0, OPTS_REAL, AT(in_time), "99", 50, 99.999, NULL, "PERCENT",
     "Share of requests that must meet the targets"},
    {"find", 0, OPTS_FLAG, AT(finds), NULL, 0, 0, NULL, NULL,
     "Search for the highest rate within the targets; --rate is where to begin, and --for the length of a step"},
    {"against", 0, OPTS_TEXT, AT(against.url), NULL, 0, 0, NULL, "URL",
     "Alternate with this baseline server, and fail if the other is clearly worse"},
    {"against-key", 0, OPTS_LIST, AT(against.keys), NULL, 0, 0, NULL, "KEY", "API key for the baseline"},
    {"against-model", 0, OPTS_TEXT, AT(against.model), NULL, 0, 0, NULL, "NAME",
     "Model of the baseline (default: as -m); without --against, on the same server"},
    {"tolerance", 0, OPTS_REAL, AT(tolerance), BENCH_COMPARE_TOLERANCE, 0, 1000, NULL, "PERCENT",
     "How much worse than the baseline a measure may be"},
    {"price-hour", 0, OPTS_REAL, AT(price_hour), NULL, 0.0001, 1e9, NULL, "AMOUNT",
     "What the server costs an hour, for the cost per 1,000 tokens"},
    {"output", 'o', OPTS_CHOICE, AT(output), "table", 0, 0, BENCH_VIEW_FORMATS, "FORMAT", "Output format"},
};

static const struct opts_section sections[] = {
    {"for", OPTS_OWN},          {"price-hour", OPTS_OWN}, {"url", "Server"},        {"trace", "Traces"},
    {"rate", "Synthetic load"}, {"ttft", "Targets"},      {"against", "Comparing"}, {0}};

static const struct opts opts = {
    .usage = "shoal bench [options]",
    .summary = "Measures the latency and throughput of any OpenAI-compatible server under load.\n\n"
               "Commands:\n  compare  Compare two saved results",
    .details = "Requests are sent when they are due, whatever the server does, and times count from then. Prompts are\n"
               "new in every run. A failed or refused request misses the target and is not retried. Without options,\n"
               "one request a second is sent for a minute. Ctrl-C ends a run and prints what it has.\n"
               "\n" WORKLOAD_DETAILS "\n"
               "\n"
               "Exit codes: 0 measured; 1 no request succeeded, no rate meets the target, or a regression; 2 usage;\n"
               "4 the server does not respond; 130 interrupted.",
    .examples = "  shoal bench --rate 20 --prompt 1000 --answer 200 --for 2m\n"
                "  shoal bench --trace day.jsonl --speed 3 --url \"$OPENAI_BASE_URL\"\n"
                "  shoal bench --find --ttft 2s --tpot 50ms -o html > report.html\n"
                "  shoal bench --rate 5 --url http://new:8000/v1 --against http://old:8000/v1\n"
                "  shoal bench compare before.json after.json",
    .sections = sections,
    .entries = entries,
    .entries_count = COUNT_OF(entries),
};

struct bench {
    struct bench_options options;
    struct workload_loaded loaded;
    struct runner_config config;
    struct endpoint *endpoints[2]; /* like the report's runs: a baseline comes first */
    struct report report;
    struct search search;
    struct compare_side sides[2];
    struct comparison comparison;
    char workload[TEXT_BYTES], names[2][TEXT_BYTES];
};

/* ---- options */

static bool has_baseline(const struct bench_options *options)
{
    return options->against.url != NULL || options->against.model != NULL;
}

static enum status check_options(const struct bench_options *options, struct error *error)
{
    const struct workload_options *workload = &options->workload;
    const bool has_arrivals = workload->rate > 0 || workload->speed > 0 || workload->growth > 0 ||
                              workload->arrivals != NULL || workload->cv > 0;
    const struct {
        bool is_wrong;
        const char *why;
    } rules[] = {
        {options->finds && options->ttft == NULL && options->tpot == NULL,
         "--find needs a target, such as --ttft 2s or --tpot 50ms"},
        {options->finds && (options->users > 0 || has_baseline(options)), "--find excludes --users and --against"},
        {options->finds && (workload->requests > 0 || options->warmup != NULL || workload->speed > 0),
         "--find plans its own steps: leave out --requests, --warmup and --speed"},
        {options->users > 0 && has_arrivals,
         "with --users the server sets the pace: leave out --rate, --speed, --growth, --arrivals and --cv"},
        {has_baseline(options) && (workload->requests > 0 || options->warmup != NULL),
         "--against divides a length of time into rounds: leave out --requests and --warmup"},
        {has_baseline(options) && options->users > 0 && workload->trace != NULL && workload->duration == NULL,
         "--against with --users and --trace needs --for"},
        {options->against.keys.count > 0 && !has_baseline(options), "--against-key needs --against"},
    };
    for (size_t i = 0; i < COUNT_OF(rules); i++) {
        if (rules[i].is_wrong) {
            return error_set(error, STATUS_INVALID, "%s", rules[i].why);
        }
    }
    return STATUS_OK;
}

static enum status take_times(struct bench *bench, struct error *error)
{
    struct bench_options *options = &bench->options;
    const struct {
        const char *name, *text;
        double scale, *out;
    } times[] = {{"ttft", options->ttft, 1000, &bench->report.target.ttft_ms},
                 {"tpot", options->tpot, 1000, &bench->report.target.tpot_ms},
                 {"timeout", options->timeout, 1, &options->server.timeout_s},
                 {"warmup", options->warmup, 1, &bench->report.warmup_s}};
    for (size_t i = 0; i < COUNT_OF(times); i++) {
        double seconds = 0;
        const bool may_be_zero = times[i].out == &bench->report.warmup_s;
        if (times[i].text != NULL && (!value_seconds(times[i].text, &seconds) || (seconds == 0 && !may_be_zero))) {
            return error_set(error, STATUS_INVALID, "--%s needs a time such as 50ms, 2s or 5m, not \"%.40s\"",
                             times[i].name, times[i].text);
        }
        *times[i].out = seconds * times[i].scale;
    }
    return STATUS_OK;
}

/* A search and a closed loop have no rate of their own. */
static void describe_workload(struct bench *bench)
{
    const struct bench_options *options = &bench->options;
    const char *text = bench->loaded.summary;
    const char *after_rate = strstr(text, "/s") != NULL ? strstr(text, "/s") + 2 : "";
    if (options->users > 0) {
        const char *lengths = bench->loaded.is_recorded ? NULL : strchr(after_rate, ',');
        (void)snprintf(bench->workload, TEXT_BYTES, "closed loop of %d user%s%s%s", (int)options->users,
                       options->users > 1 ? "s" : "", lengths != NULL ? "" : ", requests",
                       lengths != NULL ? lengths : after_rate);
    } else {
        (void)snprintf(bench->workload, TEXT_BYTES, "%s%s", options->finds ? "requests at each step's rate" : "",
                       options->finds ? after_rate : text);
    }
    terminal_clean_line(bench->workload);
}

static enum status prepare(struct bench *bench, struct error *error)
{
    struct bench_options *options = &bench->options;
    enum status status = check_options(options, error);
    if (status == STATUS_OK) {
        status = take_times(bench, error);
    }
    if (status == STATUS_OK) {
        options->workload.model = options->server.model;
        status = workload_load(&options->workload, DEFAULT_S, &bench->loaded, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    struct workload_play play = bench->loaded.play;
    if (!options->finds && !isfinite(workload_span_s(bench->loaded.workload, &play))) {
        play.for_s = DEFAULT_S;
    }
    const double span_s = options->users > 0 ? play.for_s : workload_span_s(bench->loaded.workload, &play);
    if (span_s > 0 && bench->report.warmup_s >= span_s) {
        return error_set(error, STATUS_INVALID, "--warmup %s is part of the run, which lasts only %s", options->warmup,
                         UNITS(span_s, UNIT_CLOCK));
    }
    if (!options->finds && options->users == 0 && workload_rate(bench->loaded.workload, &play) * span_s > SAMPLES_MAX) {
        return error_set(error, STATUS_INVALID, "a run has at most %s requests; shorten it with --for",
                         UNITS(SAMPLES_MAX, UNIT_NUMBER));
    }
    describe_workload(bench);
    bench->config = (struct runner_config){.workload = bench->loaded.workload,
                                           .play = play,
                                           .users = (uint32_t)options->users,
                                           .label = "",
                                           .target = bench->report.target};
    bench->report.workload = bench->workload;
    bench->report.share = options->in_time / 100;
    bench->report.price_hour = options->price_hour;
    return STATUS_OK;
}

/* ---- servers */

static void inherit(struct endpoint_options *baseline, const struct endpoint_options *server)
{
    const struct endpoint_options own = *baseline;
    *baseline = *server;
    baseline->url = own.url != NULL ? own.url : server->url;
    baseline->model = own.model != NULL ? own.model : server->model;
    if (own.url != NULL || own.keys.count > 0) {
        baseline->keys = own.keys;
    }
}

/* A workload that is made up must fit. Of a trace, the requests that don't are failures, as they were in real life. */
static enum status check_context(const struct bench *bench, const struct endpoint_facts *facts, struct error *error)
{
    struct workload_request first;
    workload_start(bench->loaded.workload, &(struct workload_play){.seed = bench->config.play.seed, .requests = 16});
    uint64_t shortest = UINT64_MAX;
    while (workload_next(bench->loaded.workload, &first)) {
        shortest = MIN_OF(shortest, (uint64_t)first.prompt_tokens + first.new_tokens);
    }
    if (bench->loaded.is_recorded || facts->context_tokens == 0 || shortest <= facts->context_tokens) {
        return STATUS_OK;
    }
    return error_set(error, STATUS_LIMIT,
                     "%s has a context of %u tokens, and a request needs %s; lower --prompt or --answer", facts->model,
                     facts->context_tokens, UNITS(shortest, UNIT_NUMBER));
}

static enum status open_endpoints(struct bench *bench, struct error *error)
{
    struct bench_options *options = &bench->options;
    struct report *report = &bench->report;
    options->server.completes = options->api == 1;
    report->runs_count = has_baseline(options) ? 2 : 1;
    inherit(&options->against, &options->server);
    enum status status = STATUS_OK;
    for (size_t i = 0; i < report->runs_count && status == STATUS_OK; i++) {
        const bool is_baseline = i + 1 < report->runs_count;
        status = endpoint_options_open(is_baseline ? &options->against : &options->server, &bench->endpoints[i], error);
        if (status != STATUS_OK && is_baseline) {
            error_prefix(error, status == STATUS_DENIED ? "the baseline, whose key is --against-key" : "the baseline");
        } else if (status == STATUS_OK) {
            const struct endpoint_facts *facts = endpoint_facts(bench->endpoints[i]);
            report->runs[i] = (struct report_run){
                .url = facts->url, .model = facts->model, .template_tokens = facts->template_tokens};
            (void)snprintf(bench->names[i], TEXT_BYTES, "%s at %s", facts->model, facts->url);
            report->names[i] = bench->names[i];
            status = check_context(bench, facts, error);
        }
    }
    return status;
}

/* ---- measuring */

static enum status find_rate(struct bench *bench, struct error *error)
{
    const struct workload_options *workload = &bench->options.workload;
    bench->search.share = bench->report.share;
    bench->search.rate_first = workload->rate;
    bench->search.step_s = workload->duration != NULL ? bench->config.play.for_s : 0;
    bench->report.search = &bench->search;
    return runner_find(bench->endpoints[0], &bench->config, &bench->search, &bench->report.runs[0].samples, error);
}

static enum status alternate(struct bench *bench, struct error *error)
{
    struct samples samples[2] = {0};
    const enum status status = runner_alternate(bench->endpoints, &bench->config, samples, error);
    bench->report.runs[0].samples = samples[0];
    bench->report.runs[1].samples = samples[1];
    return status;
}

static void evaluate(struct bench *bench)
{
    struct report *report = &bench->report;
    for (size_t i = 0; i < report->runs_count; i++) {
        struct report_run *run = &report->runs[i];
        summary_compute(&run->samples, &report->target, report->warmup_s, &run->summary);
        bench->sides[i].all = run->summary.all;
        memcpy(bench->sides[i].blocks, run->summary.blocks, sizeof(run->summary.blocks));
    }
    if (report->runs_count == 2) { /* after an interruption the blocks are not the rounds */
        compare_sides(&bench->sides[0], &bench->sides[1], !report->runs[0].samples.is_interrupted,
                      bench->options.tolerance / 100, &bench->comparison);
        report->comparison = &bench->comparison;
        report->sides = bench->sides;
    }
}

static int exit_code_of(const struct report *report)
{
    if (report->runs[0].samples.is_interrupted) {
        return EXIT_INTERRUPTED;
    }
    const bool has_failed = report->runs[0].summary.ok == 0 || report->runs[report->runs_count - 1].summary.ok == 0 ||
                            (report->search != NULL && search_range(report->search).passed == NULL) ||
                            (report->comparison != NULL && report->comparison->verdicts[COMPARE_WORSE] > 0);
    return has_failed ? EXIT_FAILED : EXIT_OK;
}

static int run(struct bench *bench)
{
    struct report *report = &bench->report;
    struct error error = {0};
    enum status status = prepare(bench, &error);
    if (status != STATUS_OK) {
        return command_fail_usage("bench", &error);
    }
    status = open_endpoints(bench, &error);
    if (status == STATUS_INVALID) {
        return command_fail_usage("bench", &error);
    }
    if (status == STATUS_OK) {
        report->started_s = clock_wall_us() / 1000000;
        status = bench->options.finds ? find_rate(bench, &error)
                 : report->runs_count == 2
                     ? alternate(bench, &error)
                     : runner_run(bench->endpoints[0], &bench->config, &report->runs[0].samples, &error);
    }
    if (status == STATUS_OK) {
        evaluate(bench);
        status = bench_view_print(report, (enum bench_view_format)bench->options.output, &error);
    }
    return status == STATUS_OK ? exit_code_of(report) : command_fail("bench", status, &error);
}

const struct command bench_commands[] = {{"compare", "Compare two saved results", bench_compare}, {NULL, NULL, NULL}};

int command_bench(int argc, char **argv)
{
    if (argc > 1 && strcmp(argv[1], "compare") == 0) {
        static char both[] = "bench compare";
        argv[1] = both;
        return bench_compare(argc - 1, argv + 1);
    }
    struct bench *bench = mem_new(struct bench);
    struct buf command;
    int exit_code;
    command_line_write(&command, argc, argv);
    bench->report.command = buf_text(&command);
    if (command_parse(&opts, argc, argv, &bench->options, NULL, NULL, &exit_code)) {
        exit_code = run(bench);
    }
    for (size_t i = 0; i < COUNT_OF(bench->endpoints); i++) {
        endpoint_close(bench->endpoints[i]);
        samples_free(&bench->report.runs[i].samples);
    }
    workload_unload(&bench->loaded);
    buf_free(&command);
    mem_free(bench);
    return exit_code;
}
