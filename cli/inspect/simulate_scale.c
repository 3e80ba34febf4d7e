/* cli/inspect/simulate_scale: `shoal simulate scale`: how many replicas a load takes under shoal's scaling policy, under those
 * of Kubernetes and Knative, and at the best fixed size. Needs no cluster and no model. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/input/value.h"
#include "base/json/writer.h"
#include "base/os/progress.h"
#include "base/os/terminal.h"
#include "cli/common/command.h"
#include "cli/common/workload_options.h"
#include "cli/inspect/simulate.h"
#include "sim/fluid.h"

#define DEFAULT_S 3600.0
#define POLICIES  "fixed|shoal|hpa|knative|knative-rate" /* in the order of enum fluid_policy */

enum { POLICY_COUNT = FLUID_KNATIVE_RATE + 1, PROGRESS_REQUESTS = 1 << 20 };

static const char *const names[POLICY_COUNT] = {"fixed", "shoal", "hpa", "knative", "knative-rate"};

struct scale_options {
    struct workload_options workload;
    struct opts_list policies;
    const char *replicas, *ttft, *start, *shrink_after, *schedule, *begins;
    int64_t step_tokens, streams, pool_tokens;
    double in_time, step_ms, token_us, kv_token_ns;
    int output;
};

static const struct opts_entry entries[] = {
    WORKLOAD_ENTRIES(struct scale_options, workload),
    {"replicas", 0, OPTS_TEXT, offsetof(struct scale_options, replicas), "1..4096", 0, 0, NULL, "MIN..MAX",
     "Range of replicas; scale to zero is not simulated, so there is always one"},
    {"ttft", 0, OPTS_TEXT, offsetof(struct scale_options, ttft), "2s", 0, 0, NULL, "TIME",
     "A request is late if it waits longer than this for a replica"},
    {"in-time", 0, OPTS_REAL, offsetof(struct scale_options, in_time), "99", 1, 100, NULL, "PERCENT",
     "SLO attainment that the fixed size and the other autoscalers are tuned for"},
    {"start", 0, OPTS_TEXT, offsetof(struct scale_options, start), "10s", 0, 0, NULL, "TIME",
     "Start-up time of a replica"},
    {"shrink-after", 0, OPTS_TEXT, offsetof(struct scale_options, shrink_after), "5m", 0, 0, NULL, "TIME",
     "The model setting of that name, for policy shoal"},
    {"schedule", 0, OPTS_TEXT, offsetof(struct scale_options, schedule), NULL, 0, 0, NULL, "WEEK",
     "The model setting of that name, for policy shoal"},
    {"begins", 0, OPTS_TEXT, offsetof(struct scale_options, begins), "mon 00:00", 0, 0, NULL, "TIME",
     "Day and time at which the load begins, by the clocks of that schedule"},
    {"policy", 0, OPTS_LIST, offsetof(struct scale_options, policies), NULL, 0, 0, "shoal|hpa|knative|knative-rate",
     "NAME", "Policy to show beside the fixed size: shoal, hpa, knative or knative-rate (default: all)"},
    SIMULATE_ENGINE_ENTRIES(struct scale_options),
    {"output", 'o', OPTS_CHOICE, offsetof(struct scale_options, output), "table", 0, 0, "table|json", "FORMAT",
     "Output format; json prints one line per policy"},
};

static const struct opts_section sections[] = {{"for", OPTS_OWN},          {"output", OPTS_OWN},    {"trace", "Traces"},
                                               {"rate", "Synthetic load"}, {"step-ms", "Replicas"}, {0}};

static const struct opts opts = {
    .usage = "shoal simulate scale (--trace FILE | --like FILE | --rate N) [options]",
    .summary = "Compares scaling policies on a simulated fleet, by the replicas that they pay for.",
    .details =
        "Policy shoal is the leader's own code, untuned. hpa is Kubernetes' autoscaler and knative is Knative's,\n"
        "both by open requests; knative-rate goes by requests per second. Their target and window are tuned\n"
        "in hindsight for this load, like the fixed size. The fleet is modelled as a fluid, without routing,\n"
        "and every prefix that was seen before is cached.\n"
        "\n" WORKLOAD_DETAILS "\n"
        "\n"
        "MEAN includes replicas that are starting or draining. TURNS/H counts changes between growing and\n"
        "shrinking.",
    .examples = "  shoal simulate scale --trace day.jsonl\n"
                "  shoal simulate scale --trace day.jsonl --growth 4 --start 2m --policy shoal",
    .sections = sections,
    .entries = entries,
    .entries_count = COUNT_OF(entries),
};

/* ---- input */

static enum status read_time(const char *option, const char *text, double least_s, double most_s, double *out,
                             struct error *error)
{
    return value_seconds(text, out) && *out >= least_s && *out <= most_s
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "--%s must be a time from %gs to %gs, not '%s'", option, least_s,
                           most_s, text);
}

static enum status read_config(const struct scale_options *options, struct fluid_config *out, struct error *error)
{
    uint64_t least, most;
    if (!value_range(options->replicas, &least, &most) || most == 0 || most > FLUID_REPLICAS_MAX) {
        return error_set(error, STATUS_INVALID, "--replicas must be a range up to %d, such as 1..32, not '%s'",
                         FLUID_REPLICAS_MAX, options->replicas);
    }
    *out = (struct fluid_config){.replica = {.cost = {.base_s = options->step_ms / 1e3,
                                                      .token_s = options->token_us / 1e6,
                                                      .kv_token_s = options->kv_token_ns / 1e9},
                                             .step_tokens = (uint32_t)options->step_tokens,
                                             .slots = (uint32_t)options->streams,
                                             .pool_tokens = (uint64_t)options->pool_tokens},
                                 .replicas_min = (uint32_t)least,
                                 .replicas_max = (uint32_t)most};
    enum status status = read_time("ttft", options->ttft, 0, FLUID_WAIT_MAX_S, &out->wait_s, error);
    status = status == STATUS_OK ? read_time("start", options->start, 0, 86400, &out->replica.start_s, error) : status;
    return status == STATUS_OK ? read_time("shrink-after", options->shrink_after, 1, 86400, &out->window_s, error)
                               : status;
}

static enum status read_schedule(const struct scale_options *options, struct schedule *schedule,
                                 struct fluid_config *config, struct error *error)
{
    const char *fault = options->schedule != NULL ? schedule_read(bytes_of_text(options->schedule), schedule) : NULL;
    if (fault != NULL) {
        return error_set(error, STATUS_INVALID, "--schedule %s", fault);
    }
    config->schedule = options->schedule != NULL ? schedule : NULL;
    return schedule_read_time(bytes_of_text(options->begins), &config->week_s)
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "--begins must be a day and a time, such as 'mon 06:00', not '%s'",
                           options->begins);
}

static enum status read_policies(const struct opts_list *given, bool wanted[POLICY_COUNT], struct error *error)
{
    for (int policy = 0; policy < POLICY_COUNT; policy++) {
        wanted[policy] = given->count == 0;
    }
    for (size_t i = 0; i < given->count; i++) {
        const int policy = value_choice(POLICIES, given->items[i]);
        if (policy < 0) {
            return error_set(error, STATUS_INVALID, "--policy %s: use shoal, hpa, knative or knative-rate",
                             given->items[i]);
        }
        wanted[policy] = true;
    }
    return STATUS_OK;
}

static enum status play(const struct workload_loaded *loaded, struct fluid_load *load, uint64_t *requests,
                        struct error *error)
{
    const double span_s = workload_span_s(loaded->workload, &loaded->play);
    struct progress_line line = {0};
    progress_line_begin(&line, PROGRESS_NEVER);
    bool fits = span_s <= FLUID_TICKS_MAX * FLUID_TICK_S;
    workload_start(loaded->workload, &loaded->play);
    for (struct workload_request request; fits && workload_next(loaded->workload, &request);) {
        fits = fluid_load_add(load, request.at_s, request.prompt_tokens, request.shared_tokens, request.new_tokens,
                              request.warm_token_s);
        if (++*requests % PROGRESS_REQUESTS == 0 && line.is_live) {
            progress_line_show(&line, "playing the load: %.0f%%", 100 * request.at_s / span_s);
        }
    }
    progress_line_erase(&line);
    return !fits            ? error_set(error, STATUS_LIMIT,
                                        "the load lasts more than %.0f days: choose a part with --from and --for",
                                        FLUID_TICKS_MAX * FLUID_TICK_S / 86400)
           : *requests == 0 ? error_set(error, STATUS_INVALID, "no request comes within --for")
                            : STATUS_OK;
}

/* ---- output */

static void print_row(const struct fluid_config *config, const struct fluid_result *result, double fixed,
                      bool is_missed)
{
    printf("%-12s  %6.1f  %8.2f  %5" PRIu32 "  %6.2f%%  %8.1f  %7.1f  ", names[config->policy], result->replicas_mean,
           result->replicas_mean / fixed, result->replicas_peak, floor(1e4 * result->in_time + 1e-6) / 100,
           result->starts_per_h, result->turns_per_h);
    if (config->policy == FLUID_FIXED) {
        fputs(is_missed ? "no size in the range is enough" : "the fewest that are enough", stdout);
    } else if (config->policy == FLUID_SHOAL) {
        fputs("untuned", stdout);
    } else {
        printf("target %.3g, window %.0fs%s", config->target, config->window_s,
               config->steps_down ? ", 5% down a minute" : "");
    }
    putchar('\n');
}

static void print_json(const struct fluid_config *config, const struct fluid_result *result, double fixed,
                       uint64_t requests)
{
    struct buf out;
    buf_init(&out, 1 << 16);
    struct json_writer json = json_writer_of(&out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "policy", names[config->policy]);
    json_add_count(&json, "requests", requests);
    json_add_fixed(&json, "replicas_mean", result->replicas_mean, 3);
    json_add_fixed(&json, "of_fixed", result->replicas_mean / fixed, 4);
    json_add_count(&json, "replicas_peak", result->replicas_peak);
    json_add_fixed(&json, "in_time", result->in_time, 6);
    json_add_fixed(&json, "starts_per_h", result->starts_per_h, 2);
    json_add_fixed(&json, "turns_per_h", result->turns_per_h, 2);
    json_add_significant(&json, "target", config->target, 4);
    json_add_fixed(&json, "window_s", config->window_s, 0);
    json_add_bool(&json, "steps_down", config->steps_down);
    json_end(&json);
    puts(buf_text(&out));
    buf_free(&out);
}

static void compare(const struct scale_options *options, const struct fluid_load *load, uint64_t requests,
                    const struct fluid_config *asked, const bool wanted[POLICY_COUNT])
{
    const double in_time = options->in_time / 100;
    double fixed = 0;
    if (options->output == 0) {
        printf("%" PRIu64 " requests in %.1f h; a replica starts in %s; the SLO is a wait of %s at most\n"
               "%-12s  %6s  %8s  %5s  %7s  %8s  %7s  %s\n",
               requests, (double)load->count * FLUID_TICK_S / 3600, options->start, options->ttft, "POLICY", "MEAN",
               "OF FIXED", "PEAK", "SLO MET", "STARTS/H", "TURNS/H", "SETTING");
    }
    for (enum fluid_policy policy = FLUID_FIXED; policy <= FLUID_KNATIVE_RATE; policy++) {
        struct fluid_config config = *asked;
        struct fluid_result result;
        config.policy = policy;
        if (policy == FLUID_FIXED) {
            (void)fluid_best_fixed(load, &config, in_time, &result);
            fixed = config.target = result.replicas_mean;
            config.window_s = 0;
        } else if (!wanted[policy]) {
            continue;
        } else if (policy == FLUID_SHOAL) {
            fluid_run(load, &config, &result);
        } else {
            fluid_tune(load, &config, in_time, &result);
        }
        if (options->output == 0) {
            print_row(&config, &result, fixed, result.in_time < in_time);
        } else {
            print_json(&config, &result, fixed, requests);
        }
        (void)fflush(stdout);
    }
}

static enum status simulate(const struct scale_options *options, struct error *error)
{
    struct fluid_config config;
    struct schedule schedule;
    bool wanted[POLICY_COUNT];
    if (options->workload.trace == NULL && options->workload.like == NULL && options->workload.rate <= 0) {
        return error_set(error, STATUS_INVALID, "there are no requests: give --trace FILE, --like FILE or --rate N");
    }
    if (read_config(options, &config, error) != STATUS_OK ||
        read_schedule(options, &schedule, &config, error) != STATUS_OK ||
        read_policies(&options->policies, wanted, error) != STATUS_OK) {
        return STATUS_INVALID;
    }
    struct workload_loaded loaded;
    struct fluid_load load = {0};
    uint64_t requests = 0;
    enum status status = workload_load(&options->workload, DEFAULT_S, &loaded, error);
    status = status == STATUS_OK ? play(&loaded, &load, &requests, error) : status;
    workload_unload(&loaded);
    if (status == STATUS_OK) {
        compare(options, &load, requests, &config, wanted);
    }
    fluid_load_free(&load);
    return status;
}

int simulate_scale(int argc, char **argv)
{
    struct scale_options options = {0};
    struct error error = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    if (simulate(&options, &error) == STATUS_OK) {
        return EXIT_OK;
    }
    return command_fail_usage("simulate scale", &error);
}
