/* worker/agent/shell/metrics.c: the page for --metrics: the node, what its preflight found, its clock, its engines. */
#include "base/check.h"
#include "base/mem.h"
#include "base/metrics/process_facts.h"
#include "worker/agent/agent_facts.h"
#include "worker/agent/shell/shell.h"

static void tell_preflight(const struct exam *exam, struct metrics *out)
{
    static const char *const levels[] = {"ok", "warn", "fail"};
    static const char help[] = "the node's preflight checks, by result; a node with a failed check gets no work";
    for (size_t i = 0; i < COUNT_OF(levels); i++) {
        (void)metrics_gauge(out, "shoal_node_checks", help, "level", levels[i]);
    }
    for (size_t i = 0; i < exam->checks_count; i++) {
        const char *level = levels[MIN_OF(exam->checks[i].level, (uint64_t)2)];
        metric_add(metrics_gauge(out, "shoal_node_checks", help, "level", level), 1);
    }
}

static void tell_node(struct shell *shell, struct metrics *out)
{
    const double silent_s = (double)(loop_now_us(&shell->loop) - shell->answered_us) / 1e6;
    const struct {
        const char *name, *help;
        double value;
        bool is_known;
    } facts[] = {
        {"shoal_node_cores", "CPU cores available to engines", (double)shell->agent.config.cores, true},
        {"shoal_node_memory_bytes", "memory of this node", (double)shell->agent.config.memory_bytes, true},
        {"shoal_node_machine_memory_bytes", "memory of the machine, which several nodes may share",
         (double)shell->inventory.memory_bytes, true},
        {"shoal_node_memory_free_bytes", "available memory on the machine", (double)shell->inventory.memory_free_bytes,
         true},
        {"shoal_node_contact_age_seconds", "time since the leader last responded", silent_s, shell->heard},
        {"shoal_node_clock_offset_seconds", "this node's clock offset from the leader", shell->clock.offset_s,
         shell->clock.known},
        {"shoal_gpu_driver_up", "1 if the driver works, on a node that computes on GPUs",
         shell->devices.fault[0] == '\0', shell->agent.config.on_devices},
    };
    for (size_t i = 0; i < COUNT_OF(facts); i++) {
        if (facts[i].is_known) {
            metric_set(metrics_gauge(out, facts[i].name, facts[i].help, NULL, NULL), facts[i].value);
        }
    }
}

struct job_usage {
    struct metric *memory, *cpu;
};

static void add_process(void *context, int pid)
{
    const struct job_usage *usage = context;
    metric_add(usage->memory, (double)proc_own_bytes(pid));
    metric_add(usage->cpu, (double)proc_cpu_us(pid) / 1e6);
}

static void tell_processes(const struct shell *shell, const struct agent_engine *engine, struct metrics *out)
{
    struct job_usage usage = {
        metrics_gauge(out, "shoal_engine_memory_bytes",
                      "host memory of a replica's processes here, with shoal's weights and reserved KV pool", "replica",
                      engine->running.replica),
        metrics_counter(out, "shoal_engine_cpu_seconds_total", "CPU time of a replica's processes here", "replica",
                        engine->running.replica)};
    char *job = shell_job_folder(shell, engine->running.name);
    metric_add(usage.memory, (double)(engine->needs.shared_bytes + engine->needs.pool_bytes));
    if (!scope_visit(job, add_process, &usage)) {
        add_process(&usage, engine->pid);
    }
    for (size_t i = 0; agent_job_has_launcher(&engine->running) && i < engine->ranks_count; i++) {
        add_process(&usage, engine->ranks[i].pid);
    }
    mem_free(job);
}

static void print(void *context, struct buf *out)
{
    struct shell *shell = context;
    struct metrics *now = metrics_new();
    process_facts(shell->metrics, SHOAL_VERSION, shell->options.state);
    metrics_print(shell->metrics, out);
    tell_node(shell, now);
    tell_preflight(&shell->examination.exam, now);
    agent_facts(&shell->agent, now);
    for (size_t i = 0; i < shell->agent.engines_count; i++) {
        if (shell->agent.engines[i]->pid != 0 && !shell->agent.engines[i]->warm.is_sleeper) {
            tell_processes(shell, shell->agent.engines[i], now);
        }
    }
    gpus_tell(shell->gpus, now);
    server_metrics_print(shell->server_metrics, now, out);
    metrics_print(now, out);
    metrics_free(now);
}

static bool gather(void *context)
{
    const struct shell *shell = context;
    return server_metrics_gather(shell->server_metrics);
}

static const char *lacks(void *context)
{
    const struct shell *shell = context;
    if (shell->stopping || shell->drain_end_us != 0) {
        return "stopping";
    }
    return !shell->heard || shell->refused   ? "not accepted by a leader"
           : agent_is_loading(&shell->agent) ? "loading a replica"
                                             : NULL;
}

void shell_open_metrics(struct shell *shell)
{
    shell->metrics = metrics_new();
    process_facts(shell->metrics, SHOAL_VERSION, shell->options.state);
    if (!shell->options.stop_engines) {
        const struct scrape_config config = {.address = shell->options.metrics,
                                             .state = shell->options.state,
                                             .context = shell,
                                             .print = print,
                                             .gather = gather,
                                             .lacks = lacks,
                                             .is_refused = &shell->refused};
        shell->scrape = scrape_open(&shell->loop, &config);
        shell->server_metrics = shell->scrape != NULL ? server_metrics_open(shell) : NULL;
        shell->gpus = shell->scrape != NULL || shell->agent.config.on_devices
                          ? gpus_watch(gpu_vendor_of(shell_device_name(shell)))
                          : NULL;
    }
}
