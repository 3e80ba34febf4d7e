/* coordinator/shell/metrics.c: the page for --metrics: this voter, its log's disk, and the cluster as it has applied it. */
#include "base/check.h"
#include "base/clock.h"
#include "base/metrics/process_facts.h"
#include "coordinator/facts.h"
#include "coordinator/shell/shell.h"

/* In the log's writer thread: what stands between an operator's word and its acknowledgement. */
static enum status timed_sync(void *context, int file, struct error *error)
{
    const struct shell *shell = context;
    const uint64_t begun_us = clock_mono_us();
    const enum status status = disk_posix()->sync(disk_posix()->context, file, error);
    metric_observe(shell->sync_seconds, (double)(clock_mono_us() - begun_us) / 1e6);
    return status;
}

static double voters_heard(const struct shell *shell, uint64_t now_us)
{
    double count = 0;
    for (size_t i = 0; i < shell->reports.count; i++) { /* which all send to all, unlike messages of the log */
        const uint64_t heard_us = shell->reports.list[i].heard_us;
        count += heard_us != 0 && now_us - heard_us < PEERS_SILENT_AFTER_US;
    }
    return count;
}

static void tell_voter(struct shell *shell)
{
    const uint64_t leader = replog_leader(shell->replog);
    const struct {
        const char *name, *help;
        double value;
    } facts[] = {
        {"shoal_raft_leading", "1 if this coordinator is the leader", shell->leading},
        {"shoal_raft_has_leader", "1 if this coordinator knows of a leader", leader != 0},
        {"shoal_raft_term", "current Raft term", (double)replog_term(shell->replog)},
        {"shoal_raft_commit_index", "Raft commit index, as known to this coordinator",
         (double)replog_committed(shell->replog)},
        {"shoal_raft_applied_index", "last log index applied to this coordinator's state",
         (double)replog_applied(shell->replog)},
        {"shoal_raft_voters", "coordinators in the cluster", (double)shell->peers_count},
        {"shoal_raft_voters_heard", "coordinators heard from in the last 3 s, including this one",
         voters_heard(shell, loop_now_us(&shell->loop))},
    };
    for (size_t i = 0; i < COUNT_OF(facts); i++) {
        metric_set(metrics_gauge(shell->metrics, facts[i].name, facts[i].help, NULL, NULL), facts[i].value);
    }
}

static void print(void *context, struct buf *out)
{
    struct shell *shell = context;
    struct metrics *cluster = metrics_new();
    process_facts(shell->metrics, SHOAL_VERSION, shell->options.state);
    tell_voter(shell);
    metrics_print(shell->metrics, out);
    facts_of_cluster(&shell->fsm, &shell->control, cluster);
    if (shell->leading) {
        facts_of_scaling(&shell->fsm, &shell->control.scaling, cluster);
        facts_of_tenants(&shell->fsm, &shell->control, cluster);
    }
    metrics_print(cluster, out);
    metrics_free(cluster);
}

static const char *lacks(void *context)
{
    struct shell *shell = context;
    const uint64_t recent_ms = 1000 + 3 * (uint64_t)shell->options.election_ms;
    return shell_contact_ms(shell, loop_now_us(&shell->loop)) < recent_ms ? NULL : "no contact with a quorum";
}

void shell_time_syncs(struct shell *shell, struct replog_config *config)
{
    shell->metrics = metrics_new();
    shell->sync_seconds =
        metrics_histogram(shell->metrics, "shoal_raft_sync_seconds",
                          "time to sync a batch of the log to disk; acknowledgements wait for it", NULL, NULL);
    shell->disk = *disk_posix();
    shell->disk.context = shell;
    shell->disk.sync = timed_sync;
    config->disk = &shell->disk;
}

void shell_open_metrics(struct shell *shell)
{
    const struct scrape_config config = {.address = shell->options.metrics,
                                         .state = shell->options.state,
                                         .context = shell,
                                         .print = print,
                                         .lacks = lacks};
    process_facts(shell->metrics, SHOAL_VERSION, shell->options.state);
    shell->scrape = scrape_open(&shell->loop, &config);
}
