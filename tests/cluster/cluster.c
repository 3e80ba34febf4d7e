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

#define COORDINATOR .role = MEMBER_COORDINATOR, .flags = "--first-start --snapshot-entries 128"
#define NODE(n)                                                                                                        \
    .role = MEMBER_NODE, .flags = "--no-preflight --models-spare-mib 0 --engine-dial provider.test --host 127.0.0." #n

struct machine cluster_machines[CLUSTER_MACHINES] = {
    {{.name = "c1"}, COORDINATOR},
    {{.name = "c2"}, COORDINATOR},
    {{.name = "c3"}, COORDINATOR},
    {{.name = "r1"}, .role = MEMBER_ROUTER, .flags = "--label region=eu --hold-s 10"},
    {{.name = "r2"}, .role = MEMBER_ROUTER, .flags = "--label region=us --hold-s 10 --quiet-reports-from 1"},
    {{.name = "n1"}, NODE(1)},
    {{.name = "n2"}, NODE(2)},
    {{.name = "n3"}, NODE(3)},
    {{.name = "n4"}, NODE(4)},
};

static struct os_host operator_host = {.name = "op"};
static char *models_folder;
static bool lacks_adapters, has_gpus;
static bool is_restoring; /* the next state replaces the newest, whatever its index */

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
        for (char *space = word; (space = strchr(space, '~')) != NULL;) { /* scripts have no quotes */
            *space = ' ';
        }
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

void cluster_start_program(struct machine *machine)
{
    start(machine, "cluster");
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
    found("cluster", cluster_machines, COUNT_OF(cluster_machines));
    do {
        os_run(OS_SECOND);
        cluster_check();
        PROMISE("alive", os.now_us < START_S_MAX * OS_SECOND, "the cluster does not start");
    } while (cluster_state()->level < PROTO_LEVEL || cluster_state()->nodes.count < NODES);
}

void cluster_start_empty(void)
{
    static struct machine only = {{.name = "e1"}, COORDINATOR};
    found("empty", &only, 1);
    os_run(5 * OS_SECOND);
}

/* ---- the operator ---- */

/* Whoever changes a model need not have its adapters' files. No script seeds a node, for which agents look at every tick. */
WRAP(bool, file_exists, const char *path)
{
    if (strcmp(basename(path), "seeded") == 0) {
        return false;
    }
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
    os_log("exit %d\n%s%s", outcome.status,
           strcmp(format, "export") != 0 && strcmp(format, "status -o json") != 0 ? outcome.out : "", outcome.err);
    return outcome;
}

/* ---- looks ---- */

struct machine *cluster_machine(const char *name)
{
    struct machine *leader = cluster_machines;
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
    return cluster_machine(host)->process;
}

const struct fsm *cluster_state(void)
{
    static const struct fsm *newest;
    uint64_t term;
    for (size_t i = 0; i < COORDINATORS; i++) {
        const struct fsm *state = simulated_state(cluster_machines[i].process, &term);
        if (state != NULL && (newest == NULL || is_restoring || state->index > newest->index)) {
            newest = state;
            is_restoring = false;
        }
    }
    CHECK(newest != NULL);
    return newest;
}

/* Of the state that a coordinator would have after a restart. */
static void hash_restored(const struct fsm *state, uint8_t out[32])
{
    struct fsm copy;
    struct buf snapshot;
    struct error error;
    fsm_init(&copy);
    buf_init(&snapshot, PROTO_STATE_BYTES_MAX);
    PROMISE("agreed",
            fsm_snapshot(state, &snapshot, &error) == STATUS_OK &&
                fsm_restore(&copy, buf_bytes(&snapshot), &error) == STATUS_OK,
            "the state has no valid snapshot: %s", error.text);
    fsm_hash(&copy, out);
    fsm_free(&copy);
    buf_free(&snapshot);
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
    hash_restored(cluster_state(), other);
    PROMISE("agreed", memcmp(newest, other, sizeof(other)) == 0, "a snapshot changes the state");
    for (size_t i = 0; i < COORDINATORS; i++) {
        const struct fsm *state = simulated_state(cluster_machines[i].process, &term);
        if (state != NULL && state->index == cluster_state()->index) {
            fsm_hash(state, other);
            PROMISE("agreed", memcmp(newest, other, sizeof(other)) == 0,
                    "coordinators have different states at one index");
        }
    }
}

/* ---- backups ---- */

bool cluster_back_up(void)
{
    static char key[CURVE_KEY_BYTES * 2];
    if (key[0] == '\0') {
        struct identity identity;
        CHECK(identity_create("backup.key", "backup", &identity, NULL) == STATUS_OK);
        crypto_z85_encode(key, identity.keys.public_key);
    }
    return cluster_shoal("backup new.backup --for=%s", key).status == 0 && rename("new.backup", "state.backup") == 0;
}

void cluster_restore(void)
{
    for (size_t i = 0; i < COORDINATORS; i++) {
        os_kill(cluster_machines[i].process);
    }
    for (size_t i = 0; i < COORDINATORS; i++) {
        struct machine *restorer = mem_dup(&cluster_machines[i], sizeof(*restorer));
        restorer->flags = "--restore state.backup --restore-key backup.key";
        CHECK(file_remove_tree(file_join("cluster", restorer->host.name), NULL) == STATUS_OK);
        for (cluster_start_program(restorer); restorer->process->is_alive;) {
            os_run(1000);
        }
        PROMISE("alive", restorer->process->exit_status == 0, "%s can't restore the backup", restorer->host.name);
    }
    for (size_t i = 0; i < COORDINATORS; i++) {
        cluster_start_program(&cluster_machines[i]);
    }
    is_restoring = true;
}
