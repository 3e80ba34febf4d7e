/* cli/up/supervise: the restarting supervisor of `shoal up`: the laptop's stand-in for systemd.
 *
 * Starts the programs that <dir>/up.json asks for, one log each, and starts again what ends, with a back-off from 100
 * ms doubling to 1.6 s (coordinators and others exit on purpose when they can't trust themselves). What it started is
 * in <dir>/children.json, so that a new supervisor takes over living processes instead of starting them twice; one
 * supervisor per folder (<dir>/lock). SIGTERM ends all of it: routers and workers first, coordinators last, SIGKILL
 * after ten seconds; then whatever an agent that died has left. So does the loss of the folder: nobody could find the
 * cluster any more to stop it. */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/os/cgroup.h"
#include "base/os/host_memory.h"
#include "base/os/log_file.h"
#include "base/os/log_queue.h"
#include "base/os/module.h"
#include "cli/client/home.h"
#include "cli/common/command.h"
#include "cli/up/ending.h"
#include "cli/up/hosts.h"
#include "cli/up/ports.h"
#include "cli/up/replaced.h"
#include "cli/up/targets.h"
#include "net/loop.h"
#include "net/proc.h"
#include "net/service.h"
#include "sched/labels.h"

enum {
    CHILDREN_MAX = HOME_COORDINATORS_MAX + HOME_NODES_MAX + HOME_ROUTERS_MAX,
    CHILD_ARGS_MAX = 44 + 8 * HOME_LIST_MAX + HOSTS_WORDS_MAX,
    TICK_MS = 50,
    FILES_EVERY_US = 1000000,
    UP_LOG_BYTES_MAX = 32 << 20,
    BACKOFF_FIRST_US = 100000,
    BACKOFF_MAX_US = 800000, /* an agent that dies twice running is back before its node counts as down */
    LISTENS_US = 2000000,    /* who lives for so long got its port */
    SETTLED_US = 10000000,   /* a life of that length forgives earlier failures */
    STOP_MAX_US = 12000000,  /* more than a router's --drain-s */
    LEFTOVERS_MAX_US = 10000000,
    CHILDREN_FILE_MAX = 64 << 10
};

enum child_role { CHILD_COORDINATOR, CHILD_ROUTER, CHILD_WORKER };

struct supervisor;

struct child {
    struct supervisor *supervisor;
    enum child_role role;
    char name[32];
    struct proc proc;
    int pid; /* 0: not running */
    uint64_t start_ticks;
    bool adopted;
    uint64_t started_us, retry_us;
    unsigned failures;
    int64_t port;       /* of 127.0.0.1 that it listens on; 0: another one's */
    int64_t port_taken; /* it ended, and somebody else has its port; 0: not so */
    bool told;          /* SIGTERM was sent */
    bool marked;        /* coordinators: the bootstrap mark is there */
    bool is_replaced;   /* … it has lost its log, and others have taken its place */
};

struct supervisor {
    const char *dir;
    struct home_up up;
    struct hosts hosts;
    struct loop loop;
    struct loop_signals signals;
    struct loop_timer timer;
    struct child children[CHILDREN_MAX];
    size_t children_count;
    int lock;                   /* <dir>/lock, held to the end of the process */
    uint64_t folder_seen_ticks; /* when the folder was last there, as processes' start times count */
    bool stopping;
    uint64_t stopping_since_us;
    struct ending ending; /* of what the children have left */
    uint64_t leftovers_since_us;
    uint64_t files_us;
};

struct supervise_options {
    const char *dir;
};

/* The folder was removed, or another cluster has taken its place: the lock there isn't ours. A lock that somebody
 * cleared away by itself changes nothing. */
static bool folder_is_gone(const struct supervisor *supervisor)
{
    struct stat ours, there;
    char *lock = home_path(supervisor->dir, "lock", NULL), *up = home_path(supervisor->dir, "up.json", NULL);
    bool is_there = stat(lock, &there) == 0;
    bool is_gone =
        fstat(supervisor->lock, &ours) == 0 && (is_there ? ours.st_ino != there.st_ino || ours.st_dev != there.st_dev
                                                         : errno == ENOENT && stat(up, &there) != 0 && errno == ENOENT);
    mem_free(lock);
    mem_free(up);
    return is_gone;
}

static void write_children(struct supervisor *supervisor)
{
    struct buf text;
    struct error error;
    if (folder_is_gone(supervisor)) {
        return; /* what is there now may be another cluster's */
    }
    buf_init(&text, CHILDREN_FILE_MAX);
    buf_append_u8(&text, '{');
    for (size_t i = 0; i < supervisor->children_count; i++) {
        const struct child *child = &supervisor->children[i];
        buf_printf(&text, "%s\"%s\": {\"pid\": %d, \"start_ticks\": %" PRIu64 ", \"port_taken\": %" PRId64 "}",
                   i > 0 ? ",\n " : "", child->name, child->pid, child->start_ticks, child->port_taken);
    }
    buf_append_text(&text, "}\n");
    char *path = home_path(supervisor->dir, "children.json", NULL);
    if (file_write_atomic(path, buf_bytes(&text), 0600, &error) != STATUS_OK) {
        LOG_E("supervisor", "state_unwritable", "detail=%s", log_quoted(error.text));
    }
    mem_free(path);
    buf_free(&text);
}

/* Where their metrics are is known when they listen, and changes with every start. */
static void write_targets(const struct supervisor *supervisor)
{
    struct error error;
    if (targets_save(supervisor->dir, &supervisor->up, &supervisor->hosts, &error) != STATUS_OK) {
        LOG_E("supervisor", "targets_unwritable", "detail=%s", log_quoted(error.text));
    }
}

static void cut_log(const struct supervisor *supervisor, const char *name)
{
    char log_name[48];
    snprintf(log_name, sizeof(log_name), "%s.log", name);
    char *path = home_path(supervisor->dir, "logs", log_name);
    if (!log_file_cut(path, UP_LOG_BYTES_MAX)) {
        LOG_W("supervisor", "output_not_kept", "name=%s errno=\"%m\"", name);
    }
    mem_free(path);
}

static void tick_files(struct supervisor *supervisor, uint64_t now_us)
{
    if (now_us - supervisor->files_us < FILES_EVERY_US || folder_is_gone(supervisor)) {
        return;
    }
    supervisor->files_us = now_us;
    write_targets(supervisor);
    cut_log(supervisor, "supervisor");
    for (size_t i = 0; i < supervisor->children_count; i++) {
        cut_log(supervisor, supervisor->children[i].name);
    }
}

static void adopt_children(struct supervisor *supervisor)
{
    for (size_t i = 0; i < supervisor->children_count; i++) {
        struct child *child = &supervisor->children[i];
        child->pid = home_child(supervisor->dir, child->name);
        child->start_ticks = child->pid != 0 ? proc_start_ticks(child->pid) : 0;
        if (child->pid != 0) {
            child->adopted = true;
            child->started_us = loop_now_us(&supervisor->loop);
            LOG_I("supervisor", "adopted", "name=%s pid=%d", child->name, child->pid);
        }
    }
}

/* A router that was reloaded ends when its last answer has; its successor, which left it, listens in its place. */
static bool adopt_successor(struct child *child)
{
    struct process *living = mem_new_array(struct process, PROCESSES_MAX);
    const size_t count = child->role == CHILD_ROUTER ? processes_find(child->supervisor->dir, living) : 0;
    child->start_ticks = 0;
    for (size_t i = 0; i < count; i++) { /* the youngest: the others are ending, too */
        if (living[i].kind == PROCESS_ROUTER && strcmp(living[i].name, child->name) == 0 &&
            living[i].start_ticks > child->start_ticks) {
            child->pid = living[i].pid;
            child->start_ticks = living[i].start_ticks;
        }
    }
    mem_free(living);
    child->adopted = child->start_ticks != 0;
    child->told = child->told && !child->adopted;
    if (child->adopted) {
        LOG_I("supervisor", "adopted", "name=%s pid=%d", child->name, child->pid);
        write_children(child->supervisor);
    }
    return child->adopted;
}

static void child_ended(struct child *child, int exit_status, int signal_number)
{
    uint64_t now_us = loop_now_us(&child->supervisor->loop);
    if (adopt_successor(child)) {
        return;
    }
    uint64_t wait_us = BACKOFF_FIRST_US;
    child->failures = now_us - child->started_us >= SETTLED_US ? 1 : child->failures + 1;
    for (unsigned i = 1; i < child->failures && wait_us < BACKOFF_MAX_US; i++) {
        wait_us *= 2;
    }
    child->retry_us = now_us + MIN_OF(wait_us, (uint64_t)BACKOFF_MAX_US);
    child->port_taken = child->port != 0 && exit_status != 0 && port_look(child->port) == PORT_TAKEN ? child->port : 0;
    LOG_W("supervisor", "ended", "name=%s pid=%d status=%d signal=%d", child->name, child->pid, exit_status,
          signal_number);
    child->pid = 0;
    child->start_ticks = 0;
    child->adopted = false;
    write_children(child->supervisor);
}

static void child_exited(struct proc *proc, int exit_status, int signal_number)
{
    child_ended(proc->context, exit_status, signal_number);
}

/* Says that a coordinator's log was made once. It has such a mark of its own, beside the log; this one is in another
 * folder, and holds when somebody removes the coordinator's. */
static char *bootstrap_mark(const struct child *child)
{
    char name[48];
    snprintf(name, sizeof(name), "%s.bootstrapped", child->name);
    return home_path(child->supervisor->dir, "keys", name);
}

static bool has_started_once(const struct child *child)
{
    char *path = home_path(child->supervisor->dir, child->name, "first-start");
    const bool has = file_exists(path);
    mem_free(path);
    return has;
}

struct child_command {
    const char *argv[CHILD_ARGS_MAX];
    char *owned[16 + LABELS_MAX];
    size_t owned_count;
};

static char *own(struct child_command *command, char *text)
{
    CHECK(command->owned_count < COUNT_OF(command->owned));
    command->owned[command->owned_count++] = text;
    return text;
}

/* A node's share of the machine that all nodes are on. Returns where the next argument goes. */
static size_t add_shares(const struct child *child, const char *address, struct child_command *command, size_t at)
{
    const struct supervisor *supervisor = child->supervisor;
    char number[24];
    int64_t cores = (int64_t)cgroup_cores("", (uint64_t)sysconf(_SC_NPROCESSORS_ONLN)) / supervisor->up.nodes;
    snprintf(number, sizeof(number), "%" PRId64, MAX_OF(cores, (int64_t)1));
    command->argv[at++] = "--cores";
    command->argv[at++] = own(command, mem_strdup(number));
    struct host_memory memory;
    host_memory_read("", &memory);
    snprintf(number, sizeof(number), "%" PRIu64, memory.total / (uint64_t)supervisor->up.nodes >> 20);
    command->argv[at++] = "--memory-mib"; /* the nodes share one machine */
    command->argv[at++] = own(command, mem_strdup(number));
    command->argv[at++] = "--host";
    command->argv[at++] = address;
    command->argv[at++] = "--engine-nice";
    command->argv[at++] = "10";
    command->argv[at++] = "--preflight-cache"; /* they share it, too */
    command->argv[at++] = own(command, home_cache("preflight.json"));
    if (supervisor->up.fabric_devices[0] != '\0') {
        command->argv[at++] = "--fabric=ucx";
        command->argv[at++] = "--fabric-devices";
        command->argv[at++] = supervisor->up.fabric_devices;
    }
    if (supervisor->up.tier_mib > 0) {
        snprintf(number, sizeof(number), "%" PRId64, supervisor->up.tier_mib);
        command->argv[at++] = "--tier-mib";
        command->argv[at++] = own(command, mem_strdup(number));
    }
    if (supervisor->up.device[0] != '\0') { /* the machine's are dealt to the nodes, an engine's for each */
        const int64_t each = MAX_OF(supervisor->up.devices, supervisor->up.ranks);
        if (supervisor->up.devices > 0) {
            snprintf(number, sizeof(number), "%" PRId64, each);
            command->argv[at++] = "--devices";
            command->argv[at++] = own(command, mem_strdup(number));
        }
        snprintf(number, sizeof(number), "%" PRId64, (strtol(child->name + 1, NULL, 10) - 1) * each);
        command->argv[at++] = "--device";
        command->argv[at++] = supervisor->up.device;
        command->argv[at++] = "--device-first";
        command->argv[at++] = own(command, mem_strdup(number));
    }
    return at;
}

static size_t add_list(const char *option, const struct home_list *list, struct child_command *command, size_t at)
{
    for (size_t i = 0; i < list->count; i++) {
        command->argv[at++] = option;
        command->argv[at++] = list->items[i];
    }
    return at;
}

/* Of two with one key, the later one counts. */
static size_t add_labels(const struct child *child, struct child_command *command, size_t at)
{
    const struct home_list *given = &child->supervisor->up.router_labels;
    struct labels labels = {0};
    for (size_t i = 0; i < given->count; i++) {
        const char *item = given->items[i], *colon = strchr(item, ':');
        if (colon == NULL || bytes_equal(bytes_of(item, (size_t)(colon - item)), bytes_of_text(child->name))) {
            (void)labels_set(&labels, bytes_of_text(colon != NULL ? colon + 1 : item));
        }
    }
    for (size_t i = 0; i < labels.count; i++) {
        command->argv[at++] = "--label";
        command->argv[at++] = own(command, mem_strdup(labels.list[i]));
    }
    return at;
}

/* The routers share one folder of files and batches, by links in their state folders. */
static void share_batches(const char *dir, const char *router)
{
    char *shared = file_join(dir, "batches"), *state = file_join(dir, router), *link_path = file_join(state, "batches");
    struct error error;
    if (file_make_dirs(shared, 0700, &error) != STATUS_OK || file_make_dirs(state, 0700, &error) != STATUS_OK ||
        (symlink("../batches", link_path) != 0 && errno != EEXIST)) {
        LOG_W("supervisor", "batches_not_shared", "router=%s", router);
    }
    mem_free(shared);
    mem_free(state);
    mem_free(link_path);
}

/* Nodes come first, so that the port that was given has the series of the first node's servers. */
static const char *metrics_address(const struct child *child, const char *host, char out[ADDRESS_TEXT_MAX])
{
    const struct home_up *up = &child->supervisor->up;
    const int64_t before[] = {
        [CHILD_WORKER] = 0, [CHILD_ROUTER] = up->nodes, [CHILD_COORDINATOR] = up->nodes + up->routers};
    const int64_t port = up->metrics_port + before[child->role] + strtol(child->name + 1, NULL, 10) - 1;
    return up->metrics_host[0] != '\0' ? address_write(up->metrics_host, (unsigned)port, out)
                                       : address_write(host, 0, out);
}

static void build_command(const struct child *child, struct child_command *command)
{
    static const char *const programs[] = {"shoal-coordinator", "shoal-router", "shoal-worker"};
    const struct supervisor *supervisor = child->supervisor;
    const struct home_up *up = &supervisor->up;
    const struct host *host = hosts_find(&supervisor->hosts, child->name);
    const char *address = hosts_address(&supervisor->hosts, child->name);
    size_t at = 0;
    char key_name[48], text[ADDRESS_TEXT_MAX];
    while (host != NULL && at < host->enter_count) {
        command->argv[at] = host->enter[at];
        at++;
    }
    snprintf(key_name, sizeof(key_name), "%s.key", child->name);
    command->argv[at++] = own(command, module_program(programs[child->role]));
    command->argv[at++] = "--identity";
    command->argv[at++] = own(command, home_path(supervisor->dir, "keys", key_name));
    command->argv[at++] = "--members";
    command->argv[at++] = own(command, home_path(supervisor->dir, "keys", "members.json"));
    command->argv[at++] = "--state";
    command->argv[at++] = own(command, home_path(supervisor->dir, child->name, NULL));
    if (child->role != CHILD_ROUTER || targets_are_apart(up, &supervisor->hosts)) {
        command->argv[at++] = "--metrics";
        command->argv[at++] = own(command, mem_strdup(metrics_address(child, address, text)));
    }
    if (child->role == CHILD_COORDINATOR) {
        char *mark = own(command, bootstrap_mark(child));
        if (!file_exists(mark)) {
            command->argv[at++] = "--first-start";
        }
        if (up->advertise[0] != '\0') { /* the cluster's state may still have its former address */
            command->argv[at++] = "--listen";
            (void)address_write("0.0.0.0", (unsigned)up->coordinator_ports[child->name[1] - '1'], text);
            command->argv[at++] = own(command, mem_strdup(text));
        }
    } else if (child->role == CHILD_ROUTER) {
        int64_t number_of_router = child->name[1] - '1';
        share_batches(supervisor->dir, child->name);
        (void)address_write(up->listen[0] != '\0' ? up->listen : address, (unsigned)(up->http_port + number_of_router),
                            text);
        command->argv[at++] = "--listen";
        command->argv[at++] = own(command, mem_strdup(text));
        at = add_labels(child, command, at);
        if (supervisor->up.tls_cert[0] != '\0') {
            command->argv[at++] = "--tls-cert";
            command->argv[at++] = supervisor->up.tls_cert;
            command->argv[at++] = "--tls-key";
            command->argv[at++] = supervisor->up.tls_key;
        } else if (up->plain_http || !address_is_loopback(address)) { /* a lab's hosts are all on this machine */
            command->argv[at++] = "--plain-http";
        }
    } else {
        at = add_shares(child, hosts_advertised(&supervisor->hosts, up, child->name), command, at);
        at = add_list("--engine-path", &supervisor->up.engine_paths, command, at);
        at = add_list("--engine-allow", &supervisor->up.engine_allows, command, at);
        at = add_list("--engine-dial", &supervisor->up.engine_dials, command, at);
        at = add_list("--engine-key-file", &supervisor->up.engine_keys, command, at);
        command->argv[at++] = "--on-term";
        command->argv[at++] = "stop";
    }
    CHECK(at < CHILD_ARGS_MAX);
}

static void start_child(struct child *child)
{
    struct child_command command = {0};
    struct error error;
    char log_name[48];
    snprintf(log_name, sizeof(log_name), "%s.log", child->name);
    char *log_path = home_path(child->supervisor->dir, "logs", log_name);
    build_command(child, &command);
    struct proc_config config = {.argv = command.argv, .log_path = log_path, .new_session = true};
    child->proc = (struct proc){.context = child, .exited = child_exited};
    child->started_us = loop_now_us(&child->supervisor->loop);
    if (proc_start(&child->supervisor->loop, &config, &child->proc, &error) == STATUS_OK) {
        child->pid = child->proc.pid;
        child->start_ticks = proc_start_ticks(child->pid);
        LOG_I("supervisor", "started", "name=%s pid=%d", child->name, child->pid);
        write_children(child->supervisor);
    } else {
        LOG_E("supervisor", "not_started", "name=%s detail=%s", child->name, log_quoted(error.text));
        child_ended(child, -1, 0);
    }
    for (size_t i = 0; i < command.owned_count; i++) {
        mem_free(command.owned[i]);
    }
    mem_free(log_path);
}

static void mark_bootstrapped(struct child *child)
{
    struct error error;
    if (child->role != CHILD_COORDINATOR || child->marked || !has_started_once(child)) {
        return;
    }
    char *mark = bootstrap_mark(child);
    child->marked = true;
    if (!file_exists(mark) && file_write_atomic(mark, BYTES_LITERAL("once\n"), 0600, &error) != STATUS_OK) {
        LOG_E("supervisor", "mark_unwritable", "detail=%s", log_quoted(error.text));
        child->marked = false;
    }
    mem_free(mark);
}

/* Its log can't be made again, and nobody waits for it. */
static bool is_replaced(struct child *child)
{
    if (child->role == CHILD_COORDINATOR && !child->is_replaced && !has_started_once(child) &&
        replaced_coordinator(child->supervisor->dir, child->name)) {
        LOG_I("supervisor", "replaced", "name=%s", child->name);
        child->is_replaced = true;
    }
    return child->is_replaced;
}

static void tick_running(struct supervisor *supervisor, uint64_t now_us)
{
    for (size_t i = 0; i < supervisor->children_count; i++) {
        struct child *child = &supervisor->children[i];
        if (child->port_taken != 0 && child->pid != 0 && now_us - child->started_us >= LISTENS_US) {
            child->port_taken = 0;
            write_children(supervisor);
        }
        if (child->pid == 0 && now_us >= child->retry_us) {
            if (!is_replaced(child)) {
                start_child(child);
            }
        } else if (child->pid != 0) {
            mark_bootstrapped(child);
        }
    }
}

/* Tells the children to end, in order; true when all are gone. */
static bool tick_stopping(struct supervisor *supervisor, uint64_t now_us)
{
    bool clients_left = false, any_left = false;
    bool late = now_us - supervisor->stopping_since_us >= STOP_MAX_US;
    for (size_t i = 0; i < supervisor->children_count; i++) {
        const struct child *child = &supervisor->children[i];
        any_left = any_left || child->pid != 0;
        clients_left = clients_left || (child->pid != 0 && child->role != CHILD_COORDINATOR);
    }
    for (size_t i = 0; i < supervisor->children_count; i++) {
        struct child *child = &supervisor->children[i];
        bool turn = child->role != CHILD_COORDINATOR || !clients_left;
        if (child->pid == 0 || (!late && (child->told || !turn))) {
            continue;
        }
        child->told = true;
        if (proc_kill(child->pid, child->start_ticks, late ? SIGKILL : SIGTERM) != STATUS_OK) {
            LOG_D("supervisor", "gone", "name=%s", child->name);
        }
    }
    return !any_left;
}

/* From now on nobody supervises here: a `shoal up` in the meantime starts another one, which waits for our end. */
static void stop(struct supervisor *supervisor)
{
    if (supervisor->stopping) {
        return;
    }
    supervisor->stopping = true;
    supervisor->stopping_since_us = loop_now_us(&supervisor->loop);
    if (!folder_is_gone(supervisor)) {
        char *path = home_path(supervisor->dir, "supervisor.json", NULL);
        (void)unlink(path);
        mem_free(path);
    }
}

static uint64_t ticks_since_boot(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return (uint64_t)now.tv_sec * (uint64_t)sysconf(_SC_CLK_TCK) +
           (uint64_t)now.tv_nsec * (uint64_t)sysconf(_SC_CLK_TCK) / 1000000000;
}

static void watch_folder(struct supervisor *supervisor)
{
    uint64_t now_ticks = ticks_since_boot();
    if (!folder_is_gone(supervisor)) {
        supervisor->folder_seen_ticks = now_ticks;
    } else if (!supervisor->stopping) {
        LOG_E("supervisor", "folder_gone", "dir=%s", log_quoted(supervisor->dir));
        stop(supervisor);
    }
}

/* Engines whose agent was killed, or could not write down what it did. Who began when the folder was gone belongs to a
 * new cluster at the same place. True: nothing is left, or it doesn't end. */
static bool end_leftovers(struct supervisor *supervisor, uint64_t now_us)
{
    struct process *living = mem_new_array(struct process, PROCESSES_MAX);
    int *signals = mem_new_array(int, PROCESSES_MAX);
    size_t found = processes_find(supervisor->dir, living), count = 0;
    for (size_t i = 0; i < found; i++) {
        if (living[i].kind != PROCESS_SUPERVISOR && living[i].start_ticks <= supervisor->folder_seen_ticks) {
            living[count++] = living[i];
        }
    }
    ending_step(&supervisor->ending, living, count, now_us, signals);
    for (size_t i = 0; i < count; i++) {
        if (signals[i] != 0) {
            enum status status = proc_kill(living[i].pid, living[i].start_ticks, signals[i]);
            LOG_W("supervisor", "leftover", "name=%s pid=%d signal=%d status=%s", living[i].name, living[i].pid,
                  signals[i], status_name(status));
        }
    }
    mem_free(signals);
    mem_free(living);
    supervisor->leftovers_since_us = supervisor->leftovers_since_us != 0 ? supervisor->leftovers_since_us : now_us;
    return count == 0 || now_us - supervisor->leftovers_since_us >= LEFTOVERS_MAX_US;
}

static void tick(struct loop_timer *timer)
{
    struct supervisor *supervisor = timer->context;
    uint64_t now_us = loop_now_us(&supervisor->loop);
    for (size_t i = 0; i < supervisor->children_count; i++) {
        struct child *child = &supervisor->children[i];
        if (child->adopted && child->pid != 0 && proc_start_ticks(child->pid) != child->start_ticks) {
            child_ended(child, 0, 0);
        }
    }
    watch_folder(supervisor);
    if (!supervisor->stopping) {
        tick_running(supervisor, now_us);
        tick_files(supervisor, now_us);
    } else if (tick_stopping(supervisor, now_us) && end_leftovers(supervisor, now_us)) {
        loop_stop(&supervisor->loop);
    }
}

static void on_stop(struct loop_signals *signals, int number)
{
    struct supervisor *supervisor = signals->context;
    LOG_I("supervisor", "stopping", "signal=%d", number);
    stop(supervisor);
}

static void add_children(struct supervisor *supervisor, enum child_role role, char letter, int64_t count)
{
    for (int64_t i = 1; i <= count; i++) {
        struct child *child = &supervisor->children[supervisor->children_count++];
        *child = (struct child){.supervisor = supervisor, .role = role};
        snprintf(child->name, sizeof(child->name), "%c%" PRId64, letter, i);
        if (role != CHILD_WORKER && strcmp(hosts_address(&supervisor->hosts, child->name), "127.0.0.1") == 0) {
            child->port =
                role == CHILD_COORDINATOR ? supervisor->up.coordinator_ports[i - 1] : supervisor->up.http_port + i - 1;
        }
    }
}

/* One that is stopping still has the folder: its end is waited for. */
static enum status lock_folder(struct supervisor *supervisor, struct error *error)
{
    const struct timespec pause = {.tv_nsec = TICK_MS * 1000000};
    const uint64_t begin_us = clock_mono_us();
    char *path = home_path(supervisor->dir, "lock", NULL);
    enum status status = file_lock(path, &supervisor->lock, error);
    while (status == STATUS_BUSY && home_supervisor(supervisor->dir) == 0 &&
           clock_mono_us() - begin_us < STOP_MAX_US + LEFTOVERS_MAX_US) {
        (void)nanosleep(&pause, NULL);
        status = file_lock(path, &supervisor->lock, error);
    }
    mem_free(path);
    return status;
}

static enum status supervise(struct supervisor *supervisor, struct error *error)
{
    enum status status = lock_folder(supervisor, error);
    if (status == STATUS_OK) {
        status = home_up_read(supervisor->dir, &supervisor->up, error);
    }
    if (status == STATUS_OK) {
        status = hosts_read(supervisor->dir, &supervisor->hosts, error);
    }
    if (status == STATUS_OK) {
        status = loop_init(&supervisor->loop, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    add_children(supervisor, CHILD_COORDINATOR, 'c', supervisor->up.coordinators);
    add_children(supervisor, CHILD_WORKER, 'n', supervisor->up.nodes);
    add_children(supervisor, CHILD_ROUTER, 'r', supervisor->up.routers);
    adopt_children(supervisor);
    write_children(supervisor); /* what an earlier one noted is over when we are known */
    status = home_supervisor_write(supervisor->dir, getpid(), error);
    if (status != STATUS_OK) {
        return status;
    }
    loop_signals_init(&supervisor->loop, &supervisor->signals, supervisor, on_stop);
    loop_timer_init(&supervisor->loop, &supervisor->timer, supervisor, tick);
    loop_timer_start(&supervisor->timer, 0, TICK_MS);
    loop_run(&supervisor->loop);
    loop_timer_close(&supervisor->timer);
    loop_signals_close(&supervisor->signals);
    loop_close(&supervisor->loop);
    return STATUS_OK;
}

int command_supervise(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"dir", 0, OPTS_TEXT, offsetof(struct supervise_options, dir), NULL, 0, 0, NULL, "FOLDER", "The state folder"},
    };
    static const struct opts opts = {.usage = "shoal supervise --dir FOLDER",
                                     .summary = "Runs and restarts the processes of a `shoal up` cluster.",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct supervise_options options = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    char *dir = home_folder(options.dir);
    struct supervisor *supervisor = mem_new(struct supervisor);
    struct error error = {0};
    supervisor->dir = dir;
    log_init(LOG_INFO, "supervisor");
    log_queue_start();
    service_ignore_hangup();
    enum status status = supervise(supervisor, &error);
    exit_code = status == STATUS_OK ? EXIT_OK : command_fail("supervise", status, &error);
    mem_free(supervisor);
    mem_free(dir);
    return exit_code;
}
