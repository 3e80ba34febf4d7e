/* cli/inspect/workload: `shoal workload`: writes a workload as a trace, or prints its statistics. Only --from-cluster needs one. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/capacity/traffic.h"
#include "cli/common/command.h"
#include "cli/common/workload_options.h"
#include "sim/profile.h"
#include "sim/recorded.h"

#define DEFAULT_S 60.0

enum output { OUTPUT_TRACE, OUTPUT_TABLE, OUTPUT_JSON };

struct workload_command_options {
    struct manage_options manage;
    struct workload_options workload;
    const char *model;
    int output;
};

static const struct opts_entry entries[] = {
    WORKLOAD_ENTRIES(struct workload_command_options, workload),
    {"from-cluster", 0, OPTS_TEXT, offsetof(struct workload_command_options, model), NULL, 0, 0, NULL, "MODEL",
     "Write the recent requests of this model, as the routers have recorded them"},
    MANAGE_DIR,
    {"output", 'o', OPTS_CHOICE, offsetof(struct workload_command_options, output), "trace", 0, 0, "trace|table|json",
     "FORMAT", "Write the requests as JSON lines, or only their statistics"},
};

static const struct opts_section sections[] = {
    {"for", OPTS_OWN}, {"from-cluster", OPTS_OWN}, {"trace", "Traces"}, {"rate", "Synthetic load"}, {0}};

static const struct opts opts = {
    .usage = "shoal workload [options]",
    .summary = "Writes a request trace for shoal bench, capacity and simulate.",
    .details = "With --like, it resamples a real trace to any length. The result has that trace's rate, bursts,\n"
               "lengths and shared prefixes, and none of its text, names, dates or hashes.\n"
               "Without a trace, --for or --requests, the workload lasts one minute.\n"
               "With --from-cluster, it has the times, lengths and shared prefixes of real requests, and no text.\n"
               "\n" WORKLOAD_DETAILS,
    .examples = "  shoal workload --from-cluster coder > hour.jsonl\n"
                "  shoal workload --like hour.jsonl --for 24h > day.jsonl\n"
                "  shoal workload --rate 5 --prompt 600..2000 --turns 4 --for 1h > chats.jsonl\n"
                "  shoal logs r1 | shoal workload --trace - -o table",
    .sections = sections,
    .entries = entries,
    .entries_count = COUNT_OF(entries),
};

/* In Mooncake's format. hash_lengths is written only where that format's blocks of 512 tokens would be wrong. */
static void write_request(const struct workload_request *request)
{
    const size_t count = request->parts_count - request->ends_alone;
    bool has_lengths = false;
    printf("{\"timestamp\":%.3f,\"input_length\":%" PRIu32 ",\"output_length\":%" PRIu32, request->at_s * 1e3,
           request->prompt_tokens, request->new_tokens);
    for (size_t i = 0; i < count; i++) {
        const uint32_t tokens = request->parts[i].tokens;
        has_lengths |= tokens > TRACE_CONTENT_TOKENS || (tokens < TRACE_CONTENT_TOKENS && i + 1 < request->parts_count);
        printf("%s%" PRIu32, i == 0 ? ",\"hash_ids\":[" : ",", workload_hash_id(&request->parts[i]));
    }
    for (size_t i = 0; i < count && has_lengths; i++)
        printf("%s%" PRIu32, i == 0 ? "],\"hash_lengths\":[" : ",", request->parts[i].tokens);
    fputs(count > 0 ? "]}\n" : "}\n", stdout);
}

static void print_lengths(const char *name, const struct profile_lengths *lengths)
{
    printf("%-15s mean %.0f, p50 %.0f, p90 %.0f, p99 %.0f, most %" PRIu32 "\n", name, profile_mean(lengths),
           profile_quantile(lengths, 0.5), profile_quantile(lengths, 0.9), profile_quantile(lengths, 0.99),
           lengths->most);
}

static void print_table(const struct profile *profile)
{
    printf("%-15s %" PRIu64 " in %.0f s\n", "Requests", profile->requests, profile->span_s);
    printf("%-15s mean %.2f, busiest minute %.2f\n", "Requests/s", profile_rate(profile), profile_peak_rate(profile));
    printf("%-15s %.2f (the gaps' coefficient of variation; Poisson has 1)\n", "Burstiness", profile_cv(profile));
    print_lengths("Prompt tokens", &profile->prompts);
    print_lengths("Answer tokens", &profile->answers);
    printf("%-15s %.1f %% of prompt tokens repeat an earlier prefix\n", "Shared", 100 * profile_shared(profile));
}

static void print_lengths_json(const char *name, const struct profile_lengths *lengths)
{
    printf(",\"%s\":{\"mean\":%.1f,\"p50\":%.0f,\"p90\":%.0f,\"p99\":%.0f,\"max\":%" PRIu32 "}", name,
           profile_mean(lengths), profile_quantile(lengths, 0.5), profile_quantile(lengths, 0.9),
           profile_quantile(lengths, 0.99), lengths->most);
}

static void print_json(const struct profile *profile)
{
    printf("{\"requests\":%" PRIu64 ",\"span_s\":%.3f,\"rate\":%.4f,\"peak_rate\":%.4f,\"cv\":%.3f,\"shared\":%.4f",
           profile->requests, profile->span_s, profile_rate(profile), profile_peak_rate(profile), profile_cv(profile),
           profile_shared(profile));
    print_lengths_json("prompt_tokens", &profile->prompts);
    print_lengths_json("answer_tokens", &profile->answers);
    puts("}");
}

static enum status write_workload(struct workload *workload, const struct workload_play *play, int output,
                                  struct error *error)
{
    struct profile *profile = mem_new(struct profile);
    struct workload_request request;
    workload_start(workload, play);
    while (!ferror(stdout) && workload_next(workload, &request)) {
        if (output == OUTPUT_TRACE)
            write_request(&request);
        else
            profile_add(profile, &request);
    }
    if (output != OUTPUT_TRACE)
        (output == OUTPUT_TABLE ? print_table : print_json)(profile);
    mem_free(profile);
    return fflush(stdout) == 0 && !ferror(stdout) ? STATUS_OK
                                                  : error_set(error, STATUS_IO, "could not write to standard output");
}

static enum status write_recorded(struct manage *manage, struct error *error)
{
    const struct workload_command_options *options = (const void *)manage->options;
    const struct proto_wanted *wanted;
    const struct proto_status *cluster;
    struct traffic_routers routers = {0};
    struct period period;
    struct recorded recorded = {.requests = NULL};
    enum status status = manage_wanted_without_keys(manage, &wanted, error);
    if (status == STATUS_OK && manage_find_model(wanted, bytes_of_text(options->model)) == NULL)
        return manage_unknown("model", options->model, wanted->models, sizeof(wanted->models[0]), wanted->models_count,
                              error);
    period_begin(&period, NULL, NULL);
    status = status == STATUS_OK ? manage_status(manage, &cluster, error) : status;
    status = status == STATUS_OK ? traffic_find_routers(cluster, &routers, error) : status;
    status = status == STATUS_OK ? traffic_fetch(manage, &routers, options->model, &period, error) : status;
    status = status == STATUS_OK ? recorded_make(period.served.items, period.served.count, &recorded, error) : status;
    if (status == STATUS_OK && routers.missing[0] != '\0')
        fprintf(stderr, "Warning: %s\n", routers.missing);
    if (status == STATUS_OK && recorded.trace.count == 0)
        status = error_set(error, STATUS_NOT_FOUND,
                           "the routers have recorded no request of %s; those of an adapter count for its base",
                           options->model);
    if (status == STATUS_OK) {
        struct workload *workload = workload_new(&(struct workload_config){.trace = &recorded.trace});
        status = write_workload(workload, &(struct workload_play){0}, options->output, error);
        workload_free(workload);
    }
    recorded_free(&recorded);
    period_free(&period);
    traffic_free_routers(&routers);
    return status;
}

int command_workload(int argc, char **argv)
{
    static const struct workload_options none;
    struct workload_command_options options = {.manage.timeout_s = TRAFFIC_ASK_S};
    struct manage manage;
    struct error error = {0};
    struct workload_loaded loaded;
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code))
        return exit_code;
    /* NOLINTNEXTLINE(bugprone-suspicious-memory-comparison): what was not given is zeros */
    if (options.model != NULL && memcmp(&options.workload, &none, sizeof(none)) != 0) {
        (void)error_set(
            &error, STATUS_INVALID,
            "--from-cluster writes the traffic as it was; give its output to --trace or --like to change it");
        return command_fail_usage("workload", &error);
    }
    if (options.model != NULL)
        return manage_perform(&manage, write_recorded);
    if (workload_load(&options.workload, DEFAULT_S, &loaded, &error) != STATUS_OK) {
        terminal_clean(error.text);
        fprintf(stderr, "shoal workload: %s\n", error.text);
        return EXIT_USAGE;
    }
    const enum status status = write_workload(loaded.workload, &loaded.play, options.output, &error);
    workload_unload(&loaded);
    return status == STATUS_OK ? EXIT_OK : command_fail("workload", status, &error);
}
