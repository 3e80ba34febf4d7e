/* trio: see trio.h. */
#include "tests/bench/trio.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "net/port.h"

const char *const trio_names[TRIO] = {"c1", "c2", "c3"};

static void find_program(char out[TRIO_PATH_BYTES])
{
    static const char name[] = "shoal-coordinator";
    const ssize_t length = readlink("/proc/self/exe", out, TRIO_PATH_BYTES - sizeof(name));
    CHECK(length > 0);
    out[length] = '\0';
    memcpy(strrchr(out, '/') + 1, name, sizeof(name));
}

void trio_make(struct trio *trio, struct loop *loop, void *context, void (*exited)(struct proc *, int, int))
{
    struct error error;
    int64_t port = 20000 + getpid() % 1000 * 10; /* below those that the kernel deals out while one of them is down */
    *trio =
        (struct trio){.loop = loop, .election_ms = "300", .heartbeat_ms = "50", .folder = "/tmp/shoal-bench.XXXXXX"};
    CHECK(mkdtemp(trio->folder) != NULL);
    find_program(trio->program);
    trio->members.list = mem_new_array(struct member, TRIO);
    trio->members.count = TRIO;
    crypto_random(trio->members.cluster_id, sizeof(trio->members.cluster_id));
    for (size_t i = 0; i < TRIO; i++) {
        struct member *member = &trio->members.list[i];
        struct identity identity;
        char *path = file_join(trio->folder, trio_names[i]);
        CHECK(identity_create(path, trio_names[i], &identity, &error) == STATUS_OK);
        while (port_look_at("127.0.0.1", ++port) != PORT_FREE) {
        }
        *member = (struct member){.role = MEMBER_COORDINATOR, .raft_id = i + 1};
        snprintf(member->name, sizeof(member->name), "%s", trio_names[i]);
        snprintf(member->endpoint, sizeof(member->endpoint), "tcp://127.0.0.1:%lld", (long long)port);
        memcpy(member->public_key, identity.keys.public_key, CURVE_KEY_BYTES);
        crypto_z85_encode(member->key_text, member->public_key);
        trio->procs[i] = (struct proc){.context = context, .exited = exited};
        mem_free(path);
    }
}

const struct member *trio_member(const struct trio *trio, size_t number)
{
    return members_by_name(&trio->members, MEMBER_COORDINATOR, trio_names[number]);
}

void trio_start(struct trio *trio, size_t number)
{
    struct error error;
    char key[64], state[64], log[64], members[64];
    snprintf(key, sizeof(key), "%s/%.8s", trio->folder, trio_names[number]);
    snprintf(state, sizeof(state), "%s/%.8s.state", trio->folder, trio_names[number]);
    snprintf(log, sizeof(log), "%s/%.8s.log", trio->folder, trio_names[number]);
    snprintf(members, sizeof(members), "%s/members.json", trio->folder);
    const char *const argv[] = {trio->program,
                                "--identity",
                                key,
                                "--members",
                                members,
                                "--state",
                                state,
                                "--election-ms",
                                trio->election_ms,
                                "--heartbeat-ms",
                                trio->heartbeat_ms,
                                "--first-start",
                                NULL};
    const struct proc_config config = {.argv = argv, .log_path = log};
    CHECK(proc_start(trio->loop, &config, &trio->procs[number], &error) == STATUS_OK);
}

void trio_start_all(struct trio *trio)
{
    struct error error;
    char *members = file_join(trio->folder, "members.json");
    CHECK(members_write(members, &trio->members, &error) == STATUS_OK);
    mem_free(members);
    for (size_t i = 0; i < TRIO; i++) {
        trio_start(trio, i);
    }
}

void trio_kill(const struct trio *trio, size_t number)
{
    CHECK(trio->procs[number].pid > 0 && kill(trio->procs[number].pid, SIGKILL) == 0);
}

void trio_end(struct trio *trio)
{
    struct error error;
    for (size_t i = 0; i < TRIO; i++) {
        if (trio->procs[i].pid != 0) {
            trio_kill(trio, i);
            (void)waitpid(trio->procs[i].pid, NULL, 0);
        }
    }
    (void)(file_remove_tree(trio->folder, &error) == STATUS_OK);
}
