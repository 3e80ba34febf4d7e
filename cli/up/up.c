/* cli/up/up: `shoal up`: a whole cluster on this machine: keys, supervisor, model, API key, and the wait until it serves.
 *
 * Idempotent: what exists is kept, what is missing is made or started, and the key is shown again. One function per
 * step of the main line in `start`; each says what it waits for, and ends as soon as it is known that it won't come, with
 * the reason. A port that somebody takes in between costs another try with other ports. */
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/os/gpu_vendor.h"
#include "base/os/module.h"
#include "cli/common/command.h"
#include "cli/inspect/show.h"
#include "cli/up/ending.h"
#include "cli/up/targets.h"
#include "cli/up/up.h"
#include "cli/up/up_keys.h"
#include "net/loop.h"
#include "net/proc.h"
#include "worker/kinds/policy.h"

enum { POLL_MS = 50, ANSWER_MIN_MS = 5000, TRIES = 4 };

static const double END_TIMEOUT_S = 20;

#define UNENCRYPTED "keys and prompts travel unencrypted; see --tls-cert"

void up_say(const struct up *up, const char *text)
{
    if (!up->options->quiet) {
        fprintf(stderr, "shoal up: %s\n", text);
    }
}

void up_pause(void)
{
    const struct timespec pause = {.tv_nsec = POLL_MS * 1000000};
    (void)nanosleep(&pause, NULL); /* other processes' progress can only be looked for; every loop has a deadline */
}

bool up_is_late(const struct up *up)
{
    return clock_mono_us() >= up->deadline_us;
}

uint64_t up_ms_left(const struct up *up)
{
    uint64_t now_us = clock_mono_us(), left_ms = now_us < up->deadline_us ? (up->deadline_us - now_us) / 1000 : 0;
    return MAX_OF(left_ms, (uint64_t)ANSWER_MIN_MS);
}

static void supervisor_exited(struct proc *proc, int exit_status, int signal_number)
{
    (void)proc;
    (void)exit_status;
    (void)signal_number;
}

static enum status start_supervisor(struct up *up, struct error *error)
{
    if (up->runs) {
        return STATUS_OK;
    }
    struct loop loop;
    enum status status = loop_init(&loop, error);
    if (status != STATUS_OK) {
        return status;
    }
    char *program = module_program("shoal");
    char *log_path = home_path(up->dir, "logs", "supervisor.log");
    const char *const argv[] = {program, "supervise", "--dir", up->dir, NULL};
    const struct proc_config config = {.argv = argv, .log_path = log_path, .new_session = true};
    struct proc proc = {.exited = supervisor_exited};
    up_say(up, "starting the supervisor");
    status = proc_start(&loop, &config, &proc, error);
    const int pid = proc.pid;
    if (status == STATUS_OK) {
        proc_detach(&proc);
    }
    loop_close(&loop);
    while (status == STATUS_OK && home_supervisor(up->dir) == 0) {
        if (proc_start_ticks(pid) == 0 || up_is_late(up)) {
            status = error_set(error, STATUS_TIMEOUT, "the supervisor failed to start; see %s", log_path);
        }
        up_pause();
    }
    mem_free(program);
    mem_free(log_path);
    return status;
}

/* The one to hand to clients, without /v1. */
static void write_url(const struct up *up, char *out, size_t out_size)
{
    char address[ADDRESS_TEXT_MAX];
    if (up->asked.listen[0] == '\0') {
        snprintf(out, out_size, "%.*s", (int)(strlen(up->client.url) - strlen("/v1")), up->client.url);
    } else {
        snprintf(out, out_size, "%s://%s", up_scheme(up),
                 address_for_others(up->asked.listen, (unsigned)up->asked.http_port, address));
    }
}

static enum status show_result(struct up *up, struct error *error)
{
    const struct proto_status *answer;
    enum status status = operator_status(up->channel, up_ms_left(up), &answer, error);
    if (status == STATUS_OK) {
        char *down = home_command(up->dir, "down"), *chat = home_command(up->dir, "chat");
        char *ui = home_command(up->dir, "ui");
        char url[ADDRESS_TEXT_MAX + 16];
        write_url(up, url, sizeof(url));
        if (up->asked.listen[0] != '\0' && up->asked.tls_cert[0] == '\0') {
            up_say(up, up->asked.plain_http ? "serving with --plain-http: " UNENCRYPTED : UNENCRYPTED);
        }
        show_status_table(answer, up->dir, stdout);
        /* A line each: the key fits 80 columns so, and can be copied whole. */
        printf("\nAPI   %s/v1\nkey   %s\nweb   %s/ui, or: %s\n%s %s\nstop  %s\n", url, up->client.api_key, url, ui,
               up->ask != NULL ? "ask   POST" : "chat ", up->ask != NULL ? up->ask : chat, down);
        fflush(stdout);
        mem_free(down);
        mem_free(chat);
        mem_free(ui);
    }
    return status;
}

static enum status lock_file(const struct up *up, const char *name, const char *waiting, int *lock, struct error *error)
{
    char *path = home_path(up->dir, name, NULL);
    enum status status = file_lock(path, lock, error);
    if (status == STATUS_BUSY) {
        up_say(up, waiting);
    }
    while (status == STATUS_BUSY && !up_is_late(up)) {
        up_pause();
        status = file_lock(path, lock, error);
    }
    mem_free(path);
    return status;
}

/* One `up` at a time works on a folder; the lock ends with us. A `down` that is at work would end what we start. */
static enum status lock_folder(const struct up *up, struct error *error)
{
    int up_lock, down_lock;
    enum status status = lock_file(up, "up.lock", "waiting for another shoal up in this folder", &up_lock, error);
    if (status == STATUS_OK) {
        status = lock_file(up, "down.lock", "waiting for shoal down to finish", &down_lock, error);
    }
    if (status == STATUS_OK) {
        close(down_lock);
    }
    return status;
}

static bool has_processes(const char *dir)
{
    struct process *living = mem_new_array(struct process, PROCESSES_MAX);
    const bool has = processes_find(dir, living) > 0;
    mem_free(living);
    return has;
}

/* What a cluster has left that was here before the folder was removed. */
static enum status end_former(struct up *up, struct error *error)
{
    struct ending_found found;
    if (!up->is_new || !up->lives) {
        return STATUS_OK;
    }
    up_say(up, "stopping a cluster whose folder was removed");
    up->lives = false;
    enum status status = ending_run(up->dir, END_TIMEOUT_S, &found, error);
    return status == STATUS_DENIED ? STATUS_OK : status; /* another user's, with ports of its own */
}

static enum status prepare(struct up *up, struct error *error)
{
    char *logs = home_path(up->dir, "logs", NULL);
    enum status status = file_make_dirs(logs, 0700, error);
    mem_free(logs);
    if (status != STATUS_OK || (status = lock_folder(up, error)) != STATUS_OK) {
        return status;
    }
    up->runs = home_supervisor(up->dir) != 0;
    up->lives = up->runs || has_processes(up->dir);
    if ((status = up_take_shape(up, error)) != STATUS_OK || (status = end_former(up, error)) != STATUS_OK ||
        (status = up_take_model(up, error)) != STATUS_OK) {
        return status;
    }
    return up_check_fit(up, error);
}

static enum status start(struct up *up, struct error *error)
{
    enum status status = up_take_ports(up, error);
    if (status != STATUS_OK || (status = home_up_write(up->dir, &up->asked, error)) != STATUS_OK ||
        (status = up_keys(up->dir, &up->asked, error)) != STATUS_OK ||
        (status = start_supervisor(up, error)) != STATUS_OK || (status = up_wait_for_leader(up, error)) != STATUS_OK ||
        (status = up_put_addresses(up, error)) != STATUS_OK || (status = up_put_access(up, error)) != STATUS_OK ||
        (status = up_wait_for_nodes(up, error)) != STATUS_OK || (status = up_put_model(up, error)) != STATUS_OK ||
        (status = up_wait_for_replicas(up, error)) != STATUS_OK ||
        (status = up_put_listed_name(up, error)) != STATUS_OK) {
        return status;
    }
    struct hosts hosts;
    if ((status = up_wait_for_routers(up, error)) == STATUS_OK &&
        (status = hosts_read(up->dir, &hosts, error)) == STATUS_OK) {
        status = targets_save(up->dir, &up->asked, &hosts, error); /* the supervisor may be a second late with it */
    }
    return status == STATUS_OK ? up_put_chat(up, error) : status;
}

/* Another program took a port between our look at it and its use: all ends, and begins again with other ports. */
static enum status start_again(struct up *up, struct error *error)
{
    struct ending_found found;
    up_say(up, error->text);
    up_say(up, "choosing other ports");
    if (up->channel != NULL) {
        operator_close(up->channel);
        up->channel = NULL;
    }
    enum status status = ending_run(up->dir, END_TIMEOUT_S, &found, error);
    return status == STATUS_OK ? start(up, error) : status;
}

static enum status bring_up(struct up *up, struct error *error)
{
    enum status status = up_check_folder(up->dir, error);
    if (status == STATUS_OK && (status = prepare(up, error)) == STATUS_OK) {
        status = start(up, error);
    }
    for (unsigned i = 1; status == STATUS_BUSY && !up->runs && i < TRIES; i++) {
        status = start_again(up, error);
    }
    if (status == STATUS_BUSY && up->runs) {
        struct error cause = *error;
        char *down = home_command(up->dir, "down"), *again = home_command(up->dir, "up");
        (void)error_set(error, status, "%.200s; `%s`, then `%s`, chooses another", cause.text, down, again);
        mem_free(down);
        mem_free(again);
    }
    return status == STATUS_OK ? show_result(up, error) : status;
}

enum { LEADING_ENTRIES = 4 }; /* the model's settings follow --replicas */

static const struct opts_entry entries[] = {
    {"dir", 0, OPTS_TEXT, offsetof(struct up_options, dir), NULL, 0, 0, NULL, "FOLDER", HOME_DIR_HELP},
    {"model", 'm', OPTS_TEXT, offsetof(struct up_options, model), NULL, 0, 0, NULL, "MODEL",
     "A .gguf file, a Hugging Face folder or a name, see shoal pull (default: the demo model)"},
    {"nodes", 0, OPTS_INT, offsetof(struct up_options, nodes), NULL, 1, HOME_NODES_MAX, NULL, "N",
     "Worker nodes (default 2)"},
    {"replicas", 0, OPTS_INT, offsetof(struct up_options, replicas), NULL, 1, HOME_NODES_MAX, NULL, "N",
     "Number of replicas (default: one per node, or one per group of nodes with pipeline stages)"},
    {"coordinators", 0, OPTS_INT, offsetof(struct up_options, coordinators), NULL, 1, HOME_COORDINATORS_MAX, NULL, "N",
     "Coordinators (default 3); fixed once the cluster exists"},
    {"routers", 0, OPTS_INT, offsetof(struct up_options, routers), NULL, 1, HOME_ROUTERS_MAX, NULL, "N",
     "Routers, on consecutive ports (default 1)"},
    {"router-label", 0, OPTS_LIST, offsetof(struct up_options, router_labels), NULL, 0, 0, NULL, "KEY=VALUE",
     "Label for the routers, such as region=eu, or r2:region=us for one of them; '' removes all"},
    {"listen", 0, OPTS_TEXT, offsetof(struct up_options, listen), NULL, 0, 0, NULL, "HOST[:PORT]",
     "Serve other machines at this address, such as 0.0.0.0, with --tls-cert or --plain-http; the API's port then has "
     "no /metrics (default 127.0.0.1)"},
    {"metrics", 0, OPTS_TEXT, offsetof(struct up_options, metrics), NULL, 0, 0, NULL, "HOST:PORT",
     "Serve metrics without a key on consecutive ports: nodes, routers, then coordinators (default '': free ports of "
     "127.0.0.1)"},
    {"advertise", 0, OPTS_TEXT, offsetof(struct up_options, advertise), NULL, 0, 0, NULL, "HOST",
     "Let other machines join the cluster, at this permanent name or address of this one"},
    {"port", 'p', OPTS_INT, offsetof(struct up_options, port), NULL, 1, 65535, NULL, "PORT",
     "The first router's port (default 8000, or the next free one)"},
    {"tls-cert", 0, OPTS_TEXT, offsetof(struct up_options, tls_cert), NULL, 0, 0, NULL, "FILE",
     "Serve HTTPS with this certificate (PEM); '' switches back to plain HTTP"},
    {"tls-key", 0, OPTS_TEXT, offsetof(struct up_options, tls_key), NULL, 0, 0, NULL, "FILE",
     "The certificate's private key (PEM, not readable by others)"},
    {"plain-http", 0, OPTS_FLAG, offsetof(struct up_options, plain_http), NULL, 0, 0, NULL, NULL, ADDRESS_PLAIN_HELP},
    {"tier-mib", 0, OPTS_INT, offsetof(struct up_options, tier_mib), NULL, 0, 1e9, NULL, "MIB",
     "KV offload tier on disk per engine, for blocks evicted from the pool (default 0: none)"},
    {"device", 0, OPTS_TEXT, offsetof(struct up_options, device), NULL, 0, 0, GPU_DEVICE_WORDS, "WHAT",
     "Compute device, cpu, cuda, cuda-fast or rocm; each rank gets its own GPU (default cpu)"},
    {"fabric", 0, OPTS_TEXT, offsetof(struct up_options, fabric), NULL, 0, 0, "tcp|ucx", "WHAT",
     "How activations and KV blocks travel between nodes: tcp, or ucx for RDMA (default tcp)"},
    {"fabric-devices", 0, OPTS_TEXT, offsetof(struct up_options, fabric_devices), NULL, 0, 0, NULL, "NAMES",
     "Comma-separated RDMA ports for --fabric ucx, such as mlx5_0:1"},
    {"engine-path", 0, OPTS_LIST, offsetof(struct up_options, engine_paths), NULL, 0, 0, NULL, "KIND=PROGRAM",
     POLICY_PATH_HELP},
    {"engine-allow", 0, OPTS_LIST, offsetof(struct up_options, engine_allows), NULL, 0, 0, NULL, "KIND=FLAG",
     POLICY_ALLOW_HELP},
    {"engine-dial", 0, OPTS_LIST, offsetof(struct up_options, engine_dials), NULL, 0, 0, NULL, "ADDRESS",
     POLICY_DIAL_HELP "; those of --url are added"},
    {"engine-key-file", 0, OPTS_LIST, offsetof(struct up_options, engine_keys), NULL, 0, 0, NULL, "ADDRESS=FILE",
     POLICY_KEY_HELP},
    {"timeout", 0, OPTS_REAL, offsetof(struct up_options, timeout_s), NULL, 1, 3600, NULL, "SECONDS",
     "How long to wait until the model is serving" SERVED_TIMEOUT_DEFAULTS},
    {"quiet", 'q', OPTS_FLAG, offsetof(struct up_options, quiet), NULL, 0, 0, NULL, NULL, "Don't show progress"},
};

/* What was started goes on trying, and may be looked at. */
static void say_what_stays(const struct up *up)
{
    char *logs = home_command(up->dir, "logs"), *down = home_command(up->dir, "down");
    fprintf(stderr, "The cluster keeps trying. More: %s   stop: %s\n", logs, down);
    mem_free(logs);
    mem_free(down);
}

int command_up(int argc, char **argv)
{
    static const struct opts_section sections[] = {{"timeout", OPTS_OWN},
                                                   {"coordinators", "Cluster"},
                                                   {"layout", "Engine"},
                                                   {"start-limit", "Engine"},
                                                   {"chat-template", "Text formats"},
                                                   {"engine", "Other inference servers"},
                                                   {"engine-path", "Other inference servers"},
                                                   {0}};

    static const struct opts opts = {
        .usage = "shoal up [options]",
        .summary = "Starts a complete cluster on this machine and waits until it is serving.",
        .details = "If run again, it starts whatever is missing and shows the key again.\n" SERVED_FLAGS_HELP
                   "Exit codes: 0 ok, 1 failed, 2 usage, 4 no coordinator responded.",
        .examples = "  shoal up\n"
                    "  shoal up --model qwen3-0.6b --nodes 3\n"
                    "  shoal up --listen 0.0.0.0:8000 --tls-cert cert.pem --tls-key key.pem\n"
                    "  shoal up --model Qwen/Qwen3-32B --engine vllm -- -tp 2 --max-model-len 32768\n"
                    "  shoal up --model Qwen/Qwen3-8B --engine vllm --url http://gpu1:8000",
        .sections = sections,
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct up_options options = {.replicas = -1, .tier_mib = -1}; /* not said: as the last time */
    int exit_code;
    const struct opts *all = served_opts(&opts, LEADING_ENTRIES, true, &options, &options.served);
    if (!command_parse(all, argc, argv, &options, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    options.served.values[served_row("replicas")].number = options.replicas;
    options.has_timeout = options.timeout_s > 0;
    options.timeout_s = options.has_timeout ? options.timeout_s : SERVED_TIMEOUT_S;
    struct up up = {.options = &options, .dir = home_folder(options.dir)};
    struct error error = {0};
    up.deadline_us = clock_mono_us() + (uint64_t)(options.timeout_s * 1e6);
    enum status status = crypto_init();
    if (status == STATUS_OK && (status = up_read_addresses(&options, &error)) == STATUS_OK) {
        status = bring_up(&up, &error);
    }
    exit_code = status == STATUS_OK ? EXIT_OK : command_fail("up", status, &error);
    if (status != STATUS_OK && up.asked.coordinators > 0 && !up.runs && home_supervisor(up.dir) != 0) {
        say_what_stays(&up);
    }
    if (up.channel != NULL) {
        operator_close(up.channel);
    }
    ports_release(&up.ports);
    mem_free(up.dir);
    return exit_code;
}
