/* cluster: see cluster.h. */
#include "tests/cluster/cluster.h"

#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "net/bus/identity.h"
#include "proto/levels.h"
#include "tests/cluster/machine/programs.h"
#include "tests/cluster/machine/wrap.h"
#include "tests/cluster/verdict.h"

enum {
    COORDINATORS = 3,
    NODES = 4,
    PORT_FIRST = 7400,
    TEXT_BYTES_MAX = 1 << 20,
    START_S_MAX = 30,
    WATCH_S = 60,
    COMMAND_S_MAX = 3600
};

struct machine {
    struct os_host host;
    enum member_role role;
    const char *flags;
    struct os_process *process;
};

#define COORDINATOR MEMBER_COORDINATOR, "--first-start --snapshot-entries 128"
#define NODE(n)     MEMBER_NODE, "--no-preflight --models-spare-mib 0 --host 127.0.0." #n

static struct machine machines[] = {
    {{.name = "c1"}, COORDINATOR, NULL},
    {{.name = "c2"}, COORDINATOR, NULL},
    {{.name = "c3"}, COORDINATOR, NULL},
    {{.name = "r1"}, MEMBER_ROUTER, "--label region=eu", NULL},
    {{.name = "r2"}, MEMBER_ROUTER, "--label region=us --quiet-reports-from 1", NULL},
    {{.name = "n1"}, NODE(1), NULL},
    {{.name = "n2"}, NODE(2), NULL},
    {{.name = "n3"}, NODE(3), NULL},
    {{.name = "n4"}, NODE(4), NULL},
};
#define EACH_MACHINE(machine)                                                                                          \
    for (struct machine *machine = machines; machine < machines + COUNT_OF(machines); machine++)

static struct os_host operator_host = {.name = "op"};
static char *models_folder;
static uint64_t disturbed_us;
static bool lacks_adapters, has_gpus;

char *cluster_replace(const char *text, const char *old, const char *fresh)
{
    struct buf out;
    buf_init(&out, TEXT_BYTES_MAX);
    for (const char *found; (found = strstr(text, old)) != NULL; text = found + strlen(old)) {
        buf_printf(&out, "%.*s%s", (int)(found - text), text, fresh);
    }
    buf_append_text(&out, text);
    return (char *)buf_text(&out);
}

void cluster_write(const char *path, const char *text)
{
    CHECK(file_write_atomic(path, bytes_of_text(cluster_replace(text, "/models/", models_folder)), 0600, NULL) ==
          STATUS_OK);
}

static struct os_process *spawn(struct os_host *host, char *line)
{
    ARRAY(const char *) words = {0};
    for (char *rest, *word = strtok_r(line, " ", &rest); word != NULL; word = strtok_r(NULL, " ", &rest)) {
        *ARRAY_PUSH(&words) = cluster_replace(word, "/models/", models_folder);
    }
    *ARRAY_PUSH(&words) = NULL;
    return os_spawn(host, words.items);
}

/* ---- the start ---- */

static void start(struct machine *machine, const char *folder)
{
    char line[512];
    snprintf(
        line, sizeof(line), "shoal-%s --identity %s/keys/%s.key --members %s/keys/members.json --state %s/%s %s %s",
        machine->role == MEMBER_NODE ? "worker" : member_role_name(machine->role), folder, machine->host.name, folder,
        folder, machine->host.name, machine->flags, has_gpus && machine->role == MEMBER_NODE ? "--device cuda" : "");
    machine->process = spawn(&machine->host, line);
}

/* Laid out as `shoal up` does, so that all programs read models from the same disk. */
static void found(const char *folder, struct machine *list, size_t count)
{
    static unsigned port = PORT_FIRST;
    struct members members = {.list = mem_new_array(struct member, count + 1), .count = count + 1};
    crypto_random(members.cluster_id, sizeof(members.cluster_id));
    CHECK(file_make_dirs(file_join(folder, "keys"), 0700, NULL) == STATUS_OK);
    for (size_t i = 0; i <= count; i++) {
        struct member *member = &members.list[i];
        struct identity identity;
        char path[128];
        member->role = i < count ? list[i].role : MEMBER_OPERATOR;
        snprintf(member->name, sizeof(member->name), "%s", i < count ? list[i].host.name : "operator");
        snprintf(path, sizeof(path), "%s/keys/%s.key", folder, member->name);
        CHECK(identity_create(path, member->name, &identity, NULL) == STATUS_OK);
        memcpy(member->public_key, identity.keys.public_key, CURVE_KEY_BYTES);
        crypto_z85_encode(member->key_text, member->public_key);
        if (member->role == MEMBER_COORDINATOR) {
            member->raft_id = i + 1;
            snprintf(member->endpoint, sizeof(member->endpoint), "tcp://127.0.0.1:%u", port++);
        }
    }
    CHECK(members_write(file_join(folder, "keys/members.json"), &members, NULL) == STATUS_OK);
    cluster_write(file_join(folder, "up.json"), "{}");
    for (size_t i = 0; i < count; i++) {
        start(&list[i], folder);
    }
}

WRAP(enum status, home_check_runs, const char *dir, struct error *error)
{
    (void)dir, (void)error;
    return STATUS_OK; /* there is no supervisor */
}

void cluster_start(const char *models, bool with_gpus)
{
    has_gpus = with_gpus;
    models_folder = file_join(models, "");
    CHECK(crypto_init() == STATUS_OK);
    found("cluster", machines, COUNT_OF(machines));
    do {
        os_run(OS_SECOND);
        cluster_check();
        PROMISE("alive", os.now_us < START_S_MAX * OS_SECOND, "the cluster does not start");
    } while (cluster_state()->level < PROTO_LEVEL || cluster_state()->nodes.count < NODES);
}

void cluster_start_empty(void)
{
    static struct machine only = {{.name = "e1"}, COORDINATOR, NULL};
    found("empty", &only, 1);
    os_run(5 * OS_SECOND);
}

/* ---- the operator ---- */

/* Whoever changes a model need not have its adapters' files. */
WRAP(bool, file_exists, const char *path)
{
    const bool is_operator = os.current != NULL && os.current->host == &operator_host;
    return !(is_operator && lacks_adapters && strstr(path, "/lora") != NULL) && __real_file_exists(path);
}

static bool has_rollout(void)
{
    CLUSTER_EACH (fsm_rollout, rollout, cluster_state()->rollouts) {
        if (rollout_is_judging(&rollout->state)) {
            return true;
        }
    }
    return false;
}

struct outcome cluster_shoal(const char *format, ...)
{
    char line[1024] = "shoal ", *out, *err;
    size_t sizes[2];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line + strlen(line), sizeof(line) - strlen(line), format, args);
    va_end(args);
    os_log("$ %s", line);
    lacks_adapters = strstr(line, "--path") != NULL && strstr(line, "/lora") == NULL;
    stdout = open_memstream(&out, &sizes[0]);
    stderr = open_memstream(&err, &sizes[1]);
    struct os_process *process = spawn(&operator_host, mem_strdup(line));
    for (const uint64_t begin_us = os.now_us; process->is_alive; os_run(1000)) {
        PROMISE("ends", os.now_us - begin_us < COMMAND_S_MAX * OS_SECOND, "`%s` does not end", line);
        if (os.now_us - begin_us > WATCH_S * OS_SECOND && has_rollout()) { /* it may take hours: Ctrl-C */
            process->exit_status = 128 + SIGINT;
            os_kill(process);
        }
    }
    CHECK(fclose(stdout) == 0 && fclose(stderr) == 0);
    static FILE *own;
    stdout = stderr = own = own != NULL ? own : fdopen(2, "w");
    const struct outcome outcome = {process->exit_status, cluster_replace(out, models_folder, "/models/"),
                                    cluster_replace(err, models_folder, "/models/")};
    os_log("exit %d\n%s%s", outcome.status, strcmp(format, "export") != 0 ? outcome.out : "", outcome.err);
    return outcome;
}

/* ---- looks ---- */

static struct machine *machine_named(const char *name)
{
    struct machine *leader = machines;
    uint64_t highest = 0, term;
    EACH_MACHINE (machine) {
        if (strcmp(machine->host.name, name) == 0) {
            return machine;
        }
        if (machine->role == MEMBER_COORDINATOR && simulated_state(machine->process, &term) != NULL && term > highest) {
            highest = term;
            leader = machine;
        }
    }
    PROMISE("script", strcmp(name, "leader") == 0, "there is no host '%s'", name);
    return leader;
}

struct os_process *cluster_process(const char *host)
{
    return machine_named(host)->process;
}

const struct fsm *cluster_state(void)
{
    static const struct fsm *newest;
    uint64_t term;
    for (size_t i = 0; i < COORDINATORS; i++) {
        const struct fsm *state = simulated_state(machines[i].process, &term);
        newest = state != NULL && (newest == NULL || state->index > newest->index) ? state : newest;
    }
    CHECK(newest != NULL);
    return newest;
}

void cluster_check(void)
{
    EACH_MACHINE (machine) {
        PROMISE("alive", machine->process->is_alive || machine->process->signal_number == SIGKILL,
                "%s exited with status %d", machine->host.name, machine->process->exit_status);
    }
    uint8_t newest[32], other[32];
    uint64_t term;
    fsm_hash(cluster_state(), newest);
    for (size_t i = 0; i < COORDINATORS; i++) {
        const struct fsm *state = simulated_state(machines[i].process, &term);
        if (state != NULL && state->index == cluster_state()->index) {
            fsm_hash(state, other);
            PROMISE("agreed", memcmp(newest, other, sizeof(other)) == 0,
                    "coordinators have different states at one index");
        }
    }
}

/* ---- faults ---- */

static void kill_engines(const struct machine *machine)
{
    for (size_t i = 0; i < os.processes.count; i++) {
        if (os.processes.items[i]->host == &machine->host && os_is(os.processes.items[i], "shoal-engine")) {
            os_kill(os.processes.items[i]);
        }
    }
}

static void break_gpu(struct os_host *host, uint64_t gpu)
{
    host->broken_gpus |= gpu;
    for (size_t i = 0; i < os.processes.count; i++) {
        if (os.processes.items[i]->host == host && os.processes.items[i]->gpu == gpu) {
            os_kill(os.processes.items[i]);
        }
    }
}

static bool heal(void)
{
    bool was_ill = os.lossy_percent != 0;
    os.lossy_percent = 0;
    EACH_MACHINE (machine) {
        was_ill |= machine->host.is_cut || machine->host.wall_ahead_us != 0 || !machine->process->is_alive;
        was_ill |= machine->host.broken_gpus != 0 || machine->host.walled_routers != 0 || machine->host.kills_engines;
        machine->host = (struct os_host){.name = machine->host.name};
        if (!machine->process->is_alive) {
            start(machine, "cluster");
        }
    }
    return was_ill;
}

bool cluster_fault(const char *verb, const char *subject, int64_t amount)
{
    if (strcmp(verb, "heal") == 0) {
        disturbed_us = heal() ? os.now_us : disturbed_us;
        return true;
    }
    if (strcmp(verb, "kill") == 0) {
        kill_engines(machine_named(subject));
        os_kill(cluster_process(subject));
    } else if (strcmp(verb, "mute") == 0) {
        os_kill(cluster_process(subject));
    } else if (strcmp(verb, "restart") == 0) {
        struct machine *machine = machine_named(subject);
        os_kill(machine->process);
        start(machine, "cluster");
    } else if (strcmp(verb, "crash") == 0) {
        kill_engines(machine_named(subject));
    } else if (strcmp(verb, "cut") == 0) {
        machine_named(subject)->host.is_cut = true;
    } else if (strcmp(verb, "wall") == 0) {
        machine_named(subject)->host.walled_routers |= amount != 0 ? 1U << amount : ~0U;
    } else if (strcmp(verb, "plague") == 0) {
        machine_named(subject)->host.kills_engines = true;
    } else if (strcmp(verb, "fill") == 0) {
        PROMISE("script", machine_named(subject)->role != MEMBER_COORDINATOR, "%s's disk can't fill", subject);
        machine_named(subject)->host.full_us = os.now_us;
        return true; /* it excuses no failure of other requests */
    } else if (strcmp(verb, "sick") == 0) {
        machine_named(subject)->host.sick_gpus |= UINT64_C(1) << amount % OS_GPUS;
        return true; /* what runs there goes on, so this and the next excuse no failure */
    } else if (strcmp(verb, "hang") == 0) {
        machine_named(subject)->host.driver_hangs = true;
        return true;
    } else if (strcmp(verb, "break") == 0) {
        break_gpu(&machine_named(subject)->host, UINT64_C(1) << amount % OS_GPUS);
    } else if (strcmp(verb, "skew") == 0) {
        machine_named(subject)->host.wall_ahead_us = amount * (int64_t)OS_SECOND;
    } else if (strcmp(verb, "lossy") == 0) {
        os.lossy_percent = (unsigned)amount;
    } else {
        return false;
    }
    disturbed_us = os.now_us;
    return true;
}

unsigned cluster_lost(enum member_role role)
{
    unsigned lost = 0;
    EACH_MACHINE (machine) {
        lost += machine->role == role && (machine->host.is_cut || !machine->process->is_alive);
    }
    return lost;
}

uint64_t cluster_calm_us(void)
{
    if (os.lossy_percent != 0 || cluster_lost(MEMBER_COORDINATOR) > 1 || cluster_lost(MEMBER_ROUTER) > 0) {
        return 0;
    }
    return disturbed_us == 0 ? OS_NEVER : os.now_us - disturbed_us;
}
