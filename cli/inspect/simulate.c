/* cli/inspect/simulate: `shoal simulate routes`: how long a recorded day's requests would wait in a fleet that one only thinks
 * of, and what another way to choose replicas would make of it. Needs no cluster and no model. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/os/terminal.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/common/workload_options.h"
#include "cli/inspect/simulate.h"
#include "sim/routes.h"

#define DEFAULT_S 600.0

struct simulate_options {
    struct workload_options workload;
    struct opts_list policies;
    int64_t replicas, routers, slow, dear, pausing, step_tokens, streams, pool_tokens;
    double step_ms, token_us, kv_token_ns, report_ms, misrated;
    bool hedges, hides_prices, is_quiet;
    int engine, output;
};

static const struct opts_entry entries[] = {
    WORKLOAD_ENTRIES(struct simulate_options, workload),
    {"replicas", 0, OPTS_INT, offsetof(struct simulate_options, replicas), "16", 1, SIM_REPLICAS_MAX, NULL, NULL,
     "Number of replicas"},
    {"routers", 0, OPTS_INT, offsetof(struct simulate_options, routers), "1", 1, SIM_ROUTERS_MAX, NULL, NULL,
     "Number of routers; requests are spread over them round-robin"},
    {"policy", 0, OPTS_LIST, offsetof(struct simulate_options, policies), NULL, 0, 0,
     "round-robin|fewest-streams|sglang|dynamo|soonest|shoal", "NAME",
     "Routing policy: round-robin, fewest-streams, sglang, dynamo, soonest or shoal (default: all)"},
    SIMULATE_ENGINE_ENTRIES(struct simulate_options),
    {"engine", 0, OPTS_CHOICE, offsetof(struct simulate_options, engine), "shoal", 0, 0, "shoal|vllm", "KIND",
     "With vllm, replicas take prompts in their order, and a proxy rates them from outside"},
    {"misrate", 0, OPTS_REAL, offsetof(struct simulate_options, misrated), "1", 0.001, 1000, NULL, "FACTOR",
     "One replica tells the routers that it needs this many times its measured time"},
    {"slow", 0, OPTS_INT, offsetof(struct simulate_options, slow), "0", 0, SIM_REPLICAS_MAX, NULL, NULL,
     "Number of replicas that run at half speed"},
    {"dear", 0, OPTS_INT, offsetof(struct simulate_options, dear), "0", 0, SIM_REPLICAS_MAX, NULL, NULL,
     "Number of other replicas that cost three times as much"},
    {"hide-prices", 0, OPTS_FLAG, offsetof(struct simulate_options, hides_prices), NULL, 0, 0, NULL, NULL,
     "Hide those costs from the routers, to see what cost-aware routing saves"},
    {"pausing", 0, OPTS_INT, offsetof(struct simulate_options, pausing), "0", 0, SIM_REPLICAS_MAX, NULL, NULL,
     "Number of replicas that stall for 2 s every minute, in turn"},
    {"hedge", 0, OPTS_FLAG, offsetof(struct simulate_options, hedges), NULL, 0, 0, NULL, NULL,
     "With policy shoal, hedge on a second replica when TTFT is three times the prediction"},
    {"report-ms", 0, OPTS_REAL, offsetof(struct simulate_options, report_ms), "100", 1, 60000, NULL, NULL,
     "Interval between a replica's load reports"},
    {"quiet-reports", 0, OPTS_FLAG, offsetof(struct simulate_options, is_quiet), NULL, 0, 0, NULL, NULL,
     "Report less to routers that don't use a replica, as in a fleet of more than 64"},
    {"output", 'o', OPTS_CHOICE, offsetof(struct simulate_options, output), "table", 0, 0, "table|json", "FORMAT",
     "Output format; json prints one line per policy"},
};

static const struct opts_section sections[] = {{"for", OPTS_OWN},          {"output", OPTS_OWN},    {"trace", "Traces"},
                                               {"rate", "Synthetic load"}, {"step-ms", "Replicas"}, {0}};

static const struct opts opts = {
    .usage = "shoal simulate routes (--trace FILE | --like FILE | --rate N) [options]",
    .summary = "Replays a request trace on a simulated fleet and reports the time to first token (TTFT).",
    .details =
        "Routing, rating and batching use shoal's own code on a virtual clock; engine times come from a cost model.\n"
        "For real engines, read its parameters from a router's /metrics: shoal_replica_step_seconds and the two "
        "after it.\n"
        "\n" WORKLOAD_DETAILS "\n"
        "\n"
        "COMPUTED is the share of prompt tokens that missed the prefix cache, BUSY the engines' utilisation,\n"
        "and ERROR the median error of the predicted TTFT.",
    .examples = "  shoal simulate routes --trace day.jsonl --replicas 12 --policy shoal\n"
                "  shoal simulate routes --trace day.jsonl --speed 3 --replicas 16 --routers 8\n"
                "  shoal simulate routes --rate 30 --prompt 4000 --prefix 3000 --replicas 8",
    .sections = sections,
    .entries = entries,
    .entries_count = COUNT_OF(entries),
};

/* ---- input */

static enum status record(const struct workload_options *options, struct trace *trace, struct error *error)
{
    if (options->trace == NULL && options->like == NULL && options->rate <= 0)
        return error_set(error, STATUS_INVALID, "there are no requests: give --trace FILE, --like FILE or --rate N");
    struct workload_loaded loaded;
    enum status status = workload_load(options, DEFAULT_S, &loaded, error);
    if (status == STATUS_OK &&
        workload_rate(loaded.workload, &loaded.play) * workload_span_s(loaded.workload, &loaded.play) >
            TRACE_REQUESTS_MAX)
        status = error_set(error, STATUS_LIMIT, "more than %d requests: choose a part with --from and --for",
                           TRACE_REQUESTS_MAX);
    if (status == STATUS_OK)
        status = workload_record(loaded.workload, &loaded.play, trace, error);
    if (status == STATUS_OK && trace->count == 0)
        status = error_set(error, STATUS_INVALID, "no request comes within --for");
    workload_unload(&loaded);
    return status;
}

/* False: there is no such policy. */
static bool take_policies(const struct opts_list *names, bool wanted[POLICY_COUNT], struct error *error)
{
    for (int policy = 0; policy < POLICY_COUNT; policy++)
        wanted[policy] = names->count == 0;
    for (size_t i = 0; i < names->count; i++) {
        int policy = 0;
        while (policy < POLICY_COUNT && strcmp(policy_name((enum policy)policy), names->items[i]) != 0)
            policy++;
        if (policy == POLICY_COUNT) {
            (void)error_set(error, STATUS_INVALID,
                            "--policy %s: use round-robin, fewest-streams, sglang, dynamo, soonest or shoal",
                            names->items[i]);
            return false;
        }
        wanted[policy] = true;
    }
    return true;
}

/* ---- output */

static void print_row(const struct simulate_options *options, const char *name, const struct sim_result *result)
{
    char price[32] = "";
    if (options->dear > 0)
        snprintf(price, sizeof(price), "  %7.0f", result->price);
    printf("%-14s  %7.2f  %7.2f  %7.2f  %7.1f%%  %4.0f%%%s  %4.0f%%\n", name, result->first_p50_s, result->first_p90_s,
           result->first_p99_s, 100 * (double)result->computed_tokens / (double)MAX_OF(result->prompt_tokens, 1U),
           100 * result->busy, price, 100 * result->prediction_error);
    (void)fflush(stdout);
}

static void print_json(const char *name, const struct sim_result *result)
{
    struct json_writer *json = json_output_new(JSON_COMPACT);
    json_begin_object(json, NULL);
    json_add_text(json, "policy", name);
    json_add_count(json, "requests", result->requests);
    json_add_count(json, "left_out", result->left_out);
    json_add_fixed(json, "first_p50_s", result->first_p50_s, 4);
    json_add_fixed(json, "first_p90_s", result->first_p90_s, 4);
    json_add_fixed(json, "first_p99_s", result->first_p99_s, 4);
    json_add_fixed(json, "span_s", result->span_s, 1);
    json_add_count(json, "prompt_tokens", result->prompt_tokens);
    json_add_count(json, "computed_tokens", result->computed_tokens);
    json_add_fixed(json, "busy", result->busy, 4);
    json_add_fixed(json, "price", result->price, 1);
    json_add_fixed(json, "prediction_error", result->prediction_error, 4);
    json_add_count(json, "hedged", result->hedged);
    json_add_count(json, "taken_back", result->taken_back);
    json_add_fixed(json, "rating_spread", result->rating_spread, 2);
    json_output_print(json, stdout);
    (void)fflush(stdout);
}

static void simulate(const struct simulate_options *options, const struct trace *trace, const bool wanted[POLICY_COUNT])
{
    const struct sim_config config = {.replicas = (size_t)options->replicas,
                                      .routers = (size_t)options->routers,
                                      .slow = (size_t)options->slow,
                                      .dear = (size_t)options->dear,
                                      .pausing = (size_t)options->pausing,
                                      .hedges = options->hedges,
                                      .hides_prices = options->hides_prices,
                                      .is_quiet = options->is_quiet,
                                      .is_proxied = options->engine != 0,
                                      .learns_speed = true,
                                      .misrated = options->misrated,
                                      .hold_s = HOLD_CACHES_S,
                                      .speed = 1,
                                      .step = {.base_s = options->step_ms / 1e3,
                                               .token_s = options->token_us / 1e6,
                                               .kv_token_s = options->kv_token_ns / 1e9},
                                      .step_tokens = (uint32_t)options->step_tokens,
                                      .slots = (uint32_t)options->streams,
                                      .pool_tokens = (uint32_t)options->pool_tokens,
                                      .report_s = options->report_ms / 1e3};
    const bool as_table = options->output == 0;
    CHECK(trace->count > 0);
    if (as_table)
        printf("%zu requests in %.0f s; time to first token:\n"
               "%-14s  %7s  %7s  %7s  %8s  %5s%s  %5s\n",
               trace->count, trace->requests[trace->count - 1].at_s, "POLICY", "P50 s", "P90 s", "P99 s", "COMPUTED",
               "BUSY", options->dear > 0 ? "    PRICE" : "", "ERROR");
    size_t left_out = 0;
    for (int policy = 0; policy < POLICY_COUNT; policy++) {
        struct sim_result result;
        if (!wanted[policy])
            continue;
        sim_routes(&config, trace, (enum policy)policy, &result);
        left_out = MAX_OF(left_out, result.left_out);
        if (as_table)
            print_row(options, policy_name((enum policy)policy), &result);
        else
            print_json(policy_name((enum policy)policy), &result);
    }
    if (as_table && left_out > 0)
        printf("up to %zu requests were dropped: longer than --pool-tokens %" PRId64 ", or the queue was full\n",
               left_out, options->pool_tokens);
}

static int refuse(struct error *error)
{
    terminal_clean(error->text);
    fprintf(stderr, "shoal simulate: %s\n", error->text);
    return EXIT_USAGE;
}

static int simulate_routes(int argc, char **argv)
{
    struct simulate_options options = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, NULL, NULL, &exit_code))
        return exit_code;
    struct error error = {0};
    struct trace trace = {0};
    bool wanted[POLICY_COUNT];
    if (options.slow + options.dear > options.replicas) {
        (void)error_set(&error, STATUS_INVALID, "--slow and --dear together exceed the %" PRId64 " replicas",
                        options.replicas);
        return refuse(&error);
    }
    if (options.pausing > options.replicas) {
        (void)error_set(&error, STATUS_INVALID, "--pausing exceeds the %" PRId64 " replicas", options.replicas);
        return refuse(&error);
    }
    if (!take_policies(&options.policies, wanted, &error) || record(&options.workload, &trace, &error) != STATUS_OK)
        return refuse(&error);
    simulate(&options, &trace, wanted);
    trace_free(&trace);
    return EXIT_OK;
}

const struct command simulate_commands[] = {
    {"routes", "Compare routing policies on a request trace", simulate_routes},
    {"scale", "Compare scaling policies on a load", simulate_scale},
    {NULL, NULL, NULL},
};
