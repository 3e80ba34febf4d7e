/* cli/capacity/check.c: see check.h. */
#include "cli/capacity/check.h"

#include <math.h>

#include "base/check.h"
#include "bench/shell/runner.h"

static void take_measured(const struct samples *samples, const struct summary_target *target,
                          struct findings_check *check)
{
    struct summary summary;
    summary_compute(samples, target, 0, &summary);
    check->failed = summary.failed;
    check->measured = (struct capacity_run){.replicas = check->replicas, .in_time = summary.in_time};
    for (size_t i = 0; i < CAPACITY_PERCENTILES; i++) {
        check->measured.ttft_s[i] = summary.all.times[SUMMARY_TTFT].at[i] / 1e3;
        check->measured.tpot_s[i] = summary.all.times[SUMMARY_TPOT].at[i] / 1e3;
    }
}

enum status check_run(struct endpoint *endpoint, uint32_t replicas, double seconds, struct findings *findings,
                      struct error *error)
{
    const struct capacity_question *question = &findings->question;
    struct findings_check *check = &findings->check;
    struct trace requests;
    *check =
        (struct findings_check){.replicas = replicas, .part = fmin((double)replicas / findings->capacity.replicas, 1)};
    enum status status =
        capacity_record(question->load, capacity_busiest_s(question, seconds), seconds, check->part, &requests, error);
    if (status != STATUS_OK) {
        error_prefix(error, "--check");
        return status;
    }
    const struct runner_config config = {.workload = workload_new(&(struct workload_config){.trace = &requests}),
                                         .play = {.requests = requests.count},
                                         .label = "check",
                                         .target = {1e3 * question->target.ttft_s, 1e3 * question->target.tpot_s}};
    struct samples samples = {0};
    status = runner_run(endpoint, &config, &samples, error);
    findings->is_interrupted = samples.is_interrupted;
    if (status == STATUS_OK && samples.count > 0) {
        check->requests = requests.count = MIN_OF(samples.count, requests.count);
        check->seconds = round(fmin((double)samples.span_us / 1e6, seconds));
        take_measured(&samples, &config.target, check);
        capacity_play(question, &requests, replicas, &check->predicted);
    }
    samples_free(&samples);
    workload_free(config.workload);
    trace_free(&requests);
    return status;
}
