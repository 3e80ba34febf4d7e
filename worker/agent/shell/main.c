/* shoal-worker: a node's agent: starts, stops and fences the engines that the coordinators assign to it. */
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "base/os/dumps.h"
#include "base/os/gpu_vendor.h"
#include "base/os/log_queue.h"
#include "base/os/module.h"
#include "base/os/terminal.h"
#include "net/service.h"
#include "worker/agent/shell/launch.h"
#include "worker/agent/shell/shell.h"
#include "worker/kinds/kind.h"

enum { CLOSE_PATIENCE_S = 3 };

static const struct opts_entry entries[] = {
    SERVICE_FIRST_ENTRIES(struct shell_options, "node"),
    {"state", 0, OPTS_TEXT, offsetof(struct shell_options, state), NULL, 0, 0, NULL, "FOLDER",
     "State folder for the agent and its engines' jobs"},
    {"host", 0, OPTS_TEXT, offsetof(struct shell_options, host), NULL, 0, 0, NULL, "ADDRESS",
     "Address, name or interface at which routers reach this node's engines (default: the address from which it "
     "reaches the coordinators)"},
    {"listen", 0, OPTS_TEXT, offsetof(struct shell_options, listen), "tcp://127.0.0.1:0", 0, 0, NULL, "ENDPOINT",
     "Address that engines report to; kept across restarts"},
    SERVICE_METRICS_ENTRY(struct shell_options, "use an address that only operators reach"),
    {"models", 0, OPTS_TEXT, offsetof(struct shell_options, models), NULL, 0, 0, NULL, "FOLDER",
     "Cache for the model files that this node fetches; must not be shared (default: models in the state folder)"},
    {"models-spare-mib", 0, OPTS_INT, offsetof(struct shell_options, models_spare_mib), "1024", 0, 1e9, NULL, "MIB",
     "Free space to keep on that disk"},
    {"models-keep-s", 0, OPTS_INT, offsetof(struct shell_options, models_keep_s), "3600", 0, 1e9, NULL, "SECONDS",
     "How long to keep fetched files that no engine here uses, space permitting"},
    {"models-rate-mib", 0, OPTS_INT, offsetof(struct shell_options, models_rate_mib), "1000", 0, 1e6, NULL, "MIB",
     "Bandwidth limit, per second, for seeding model files to other nodes and routers; 0: no seeding"},
    {"ports", 0, OPTS_TEXT, offsetof(struct shell_options, ports), NULL, 0, 0, NULL, "A-B",
     "Port range for engines (up to four each) and for seeding model files (one); default: any free ports"},
    {"kv-ports", 0, OPTS_TEXT, offsetof(struct shell_options, kv_ports), KIND_KV_PORTS, 0, 0, NULL, "A-B",
     "Port range for models with --kv-transfer (eight for each replica); only workers should reach it"},
    {"links", 0, OPTS_CHOICE, offsetof(struct shell_options, links), "encrypted", 0, 0, LINKS_CHOICES, NULL,
     "Whether activations, KV blocks and model files are encrypted; plain is for isolated networks, and applies only "
     "between nodes that both have it"},
    {"fabric", 0, OPTS_CHOICE, offsetof(struct shell_options, fabric), "tcp", 0, 0, FABRIC_CHOICES, NULL,
     "How activations and KV blocks travel; ucx uses RDMA, which is not encrypted and needs an isolated network"},
    {"fabric-devices", 0, OPTS_TEXT, offsetof(struct shell_options, fabric_devices), NULL, 0, 0, NULL, "NAMES",
     "Comma-separated RDMA ports for --fabric ucx, such as mlx5_0:1"},
    {"engine", 0, OPTS_TEXT, offsetof(struct shell_options, engine), NULL, 0, 0, NULL, "PATH",
     "Engine executable (default: shoal-engine next to this program)"},
    {"engine-path", 0, OPTS_LIST, offsetof(struct shell_options, engine_paths), NULL, 0, 0, NULL, "KIND=PROGRAM",
     POLICY_PATH_HELP},
    {"engine-allow", 0, OPTS_LIST, offsetof(struct shell_options, engine_allows), NULL, 0, 0, NULL, "KIND=FLAG",
     POLICY_ALLOW_HELP},
    {"engine-dial", 0, OPTS_LIST, offsetof(struct shell_options, engine_dials), NULL, 0, 0, NULL, "ADDRESS",
     POLICY_DIAL_HELP},
    {"engine-key-file", 0, OPTS_LIST, offsetof(struct shell_options, engine_keys), NULL, 0, 0, NULL, "ADDRESS=FILE",
     POLICY_KEY_HELP},
    {"mpirun", 0, OPTS_TEXT, offsetof(struct shell_options, mpirun), NULL, 0, 0, NULL, "PATH",
     "Start multi-rank engines with this Open MPI launcher, which listens on every interface (default: the agent "
     "starts the ranks)"},
    {"shoal", 0, OPTS_TEXT, offsetof(struct shell_options, shoal), NULL, 0, 0, NULL, "PATH",
     "Executable that runs this node's preflight checks (default: shoal next to this program)"},
    {"preflight-cache", 0, OPTS_TEXT, offsetof(struct shell_options, preflight_cache), NULL, 0, 0, NULL, "FILE",
     "Where to cache the preflight result, shared by all agents on a machine (default: in the state folder)"},
    {"no-preflight", 0, OPTS_FLAG, offsetof(struct shell_options, no_preflight), NULL, 0, 0, NULL, NULL,
     "Skip the preflight checks"},
    {"cores", 0, OPTS_INT, offsetof(struct shell_options, cores), "0", 0, 4096, NULL, "N",
     "CPU cores for engines; 0: all that this process may use"},
    {"memory-mib", 0, OPTS_INT, offsetof(struct shell_options, memory_mib), "0", 0, 1e9, NULL, "MIB",
     "Memory available to engines; 0: the machine's"},
    {"device", 0, OPTS_CHOICE, offsetof(struct shell_options, device), "cpu", 0, 0, GPU_DEVICE_WORDS, "WHAT",
     "Compute device; each rank gets its own GPU. cuda-fast uses tensor cores, cuda matches the CPU bit for bit, "
     "and rocm is for other servers on AMD's GPUs"},
    {"device-first", 0, OPTS_INT, offsetof(struct shell_options, device_first), "0", 0, 65535, NULL, "N",
     "First GPU that this node may use; it also uses the following ones"},
    {"devices", 0, OPTS_INT, offsetof(struct shell_options, devices), "0", 0, 16, NULL, "N",
     "Number of GPUs to use; 0: all"},
    {"engine-nice", 0, OPTS_INT, offsetof(struct shell_options, engine_nice), "0", 0, 19, NULL, "N",
     "Niceness of the engines' compute threads"},
    {"tier-mib", 0, OPTS_INT, offsetof(struct shell_options, tier_mib), "0", 0, 1e9, NULL, "MIB",
     "KV offload tier per engine, on the state folder's disk, for blocks evicted from the pool; 0: none"},
    {"on-term", 0, OPTS_CHOICE, offsetof(struct shell_options, on_term), "leave", 0, 0, "leave|stop|drain", "WHAT",
     "At SIGTERM, leave the engines running for the next agent, stop them too, or first move their replicas to other "
     "nodes; use drain in a container"},
    {"drain-s", 0, OPTS_INT, offsetof(struct shell_options, drain_s), "300", 1, 86400, NULL, "SECONDS",
     "With --on-term drain, stop whatever has not moved after this long"},
    {"forward-logs", 0, OPTS_FLAG, offsetof(struct shell_options, forward_logs), NULL, 0, 0, NULL, NULL,
     "Copy the engines' output to standard error, as is always done under systemd"},
    {"stop-engines", 0, OPTS_FLAG, offsetof(struct shell_options, stop_engines), NULL, 0, 0, NULL, NULL,
     "Stop the engines that the previous agent left running, and exit"},
    SERVICE_LAST_ENTRIES(struct shell_options),
};

static enum status check(const void *taken, struct error *error)
{
    const struct shell_options *options = taken;
    enum status status = policy_check_options(&options->engine_paths, &options->engine_allows, error);
    if (status == STATUS_OK)
        status = policy_check_dials(&options->engine_dials, &options->engine_keys, error);
    if (status == STATUS_OK)
        status = fabric_check_options(options->fabric, options->fabric_devices, error);
    return status == STATUS_OK && options->metrics != NULL ? scrape_check(options->metrics, error) : status;
}

static const struct opts options_table = {
    .usage = "shoal-worker --identity FILE --members FILE --state FOLDER [options]",
    .summary = "The node agent: runs the engines that the coordinators assign to this node.",
    .examples = "  shoal-worker --config /etc/shoal/worker.conf --check\n"
                "  shoal-worker --identity n1.key --members members.json --state n1",
    .entries = entries,
    .entries_count = sizeof(entries) / sizeof(entries[0]),
    .needed = 3,
    .has_config = true,
    .check = check,
};

static void *exit_when_late(void *closed)
{
    struct timespec deadline;
    (void)clock_gettime(CLOCK_REALTIME, &deadline);
    deadline.tv_sec += CLOSE_PATIENCE_S;
    while (sem_timedwait(closed, &deadline) != 0) {
        if (errno == ETIMEDOUT) {
            LOG_W("agent", "threads_abandoned", "detail=\"one is blocked, perhaps on a dead mount\"");
            _exit(0);
        }
    }
    return NULL;
}

/* Any thread that reads a model may block for good. What must last has been written by now. */
static void close_in_time(struct shell *shell)
{
    sem_t closed;
    pthread_t thread;
    CHECK(sem_init(&closed, 0, 0) == 0 && pthread_create(&thread, NULL, exit_when_late, &closed) == 0);
    shell_close(shell);
    CHECK(sem_post(&closed) == 0 && pthread_join(thread, NULL) == 0 && sem_destroy(&closed) == 0);
}

int main(int argc, char **argv)
{
    struct shell_options options = {0};
    struct error error = {0};
    int exit_code;
    terminal_fill_standard();
    dumps_forbid();
    service_ignore_hangup();
    service_heed_term();
    if (argc > 1 && strcmp(argv[1], "launch") == 0)
        return launch(argc, argv);
    if (!opts_take(&options_table, "shoal-worker", argc, argv, &options, NULL, NULL, &exit_code))
        return exit_code;
    options.origin = (struct service_origin){&options_table, argc, argv};
    log_init((enum log_level)options.log_level, "worker");
    log_queue_start();
    (void)file_raise_open_max();
    char *engine = module_program("shoal-engine"), *shoal = module_program("shoal"),
         *self = module_program("shoal-worker");
    options.self = self;
    options.no_preflight = options.no_preflight || options.stop_engines;
    options.engine = options.engine != NULL ? options.engine : engine;
    options.shoal = options.shoal != NULL ? options.shoal : shoal;
    static struct shell *shell; /* static: what a failed start leaves is the process's end to clear, and no leak */
    shell = mem_new(struct shell);
    const enum status status = shell_open(shell, &options, &error);
    if (status != STATUS_OK) {
        LOG_E("agent", "start_failed", "status=%s detail=%s", status_name(status), log_quoted(error.text));
        return 1;
    }
    shell_run(shell);
    close_in_time(shell);
    mem_free(shell);
    mem_free(engine);
    mem_free(shoal);
    mem_free(self);
    return 0;
}
