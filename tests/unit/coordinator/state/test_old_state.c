/* The log and the snapshot of every release open: tests/releases/README.md says what is in them and how they were made. */
#include <setjmp.h>
#include <spawn.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/consensus/replog.h"
#include "coordinator/control/members/roster.h"
#include "coordinator/state/fsm.h"
#include "net/bus/identity.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/temp_folder.h"

struct voter {
    struct fsm fsm;
    bool was_restored;
};

static void on_apply(void *context, uint64_t index, struct bytes command)
{
    struct voter *voter = context;
    struct fsm_outcome outcome;
    fsm_apply(&voter->fsm, index, command, &outcome);
    assert_int_equal(outcome.status, STATUS_OK);
}

static enum status on_snapshot(void *context, struct buf *out)
{
    struct error error;
    return fsm_snapshot(&((struct voter *)context)->fsm, out, &error);
}

static enum status on_restore(void *context, uint64_t index, struct bytes snapshot)
{
    struct voter *voter = context;
    struct error error;
    voter->was_restored = true;
    (void)index;
    return fsm_restore(&voter->fsm, snapshot, &error);
}

static enum status on_send(void *context, uint64_t to, enum replog_channel channel, struct bytes frame)
{
    (void)context;
    (void)to;
    (void)channel;
    (void)frame;
    return STATUS_OK;
}

static void on_role(void *context, bool leading, uint64_t leader, uint64_t term)
{
    (void)context;
    (void)leading;
    (void)leader;
    (void)term;
}

static __attribute__((noreturn)) void on_fatal(void *context, enum status status, const char *why)
{
    (void)context;
    fprintf(stderr, "%s: %s\n", status_name(status), why);
    check_failed("no fatal", __FILE__, __LINE__, __func__);
}

static void unpack(char *archive, char *folder)
{
    char *const words[] = {"tar", "-C", folder, "--strip-components=1", "-xJf", archive, NULL};
    pid_t pid = 0;
    int status = 0;
    assert_int_equal(posix_spawnp(&pid, words[0], NULL, NULL, words, environ), 0);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
}

static struct replog *open_log(struct voter *voter, const char *release, const char *folder)
{
    struct error error = {0};
    struct members members;
    struct replog *replog = NULL;
    char *path = file_join(release, "keys/members.json");
    assert_int_equal(members_read(path, &members, &error), STATUS_OK);
    struct replog_config config = {
        .folder = folder,
        .raft_id = members_by_name(&members, MEMBER_COORDINATOR, "c1")->raft_id,
        .members = {{members_by_name(&members, MEMBER_COORDINATOR, "c1")->raft_id, "c1"}},
        .members_count = 1,
        .election_timeout_ms = 300,
        .heartbeat_ms = 50,
        .snapshot_threshold = 4096,
        .peers = {.send = on_send},
        .fsm = {.context = voter, .apply = on_apply, .snapshot = on_snapshot, .restore = on_restore},
        .seed = 1,
        .disk_inline = true,
        .on_role = on_role,
        .fatal = on_fatal,
    };
    memcpy(config.cluster_id, members.cluster_id, sizeof(config.cluster_id));
    if (replog_open(&config, &replog, &error) != STATUS_OK) {
        fail_msg("%s: %s", release, error.text);
    }
    members_free(&members);
    mem_free(path);
    return replog;
}

static void check_state_of_0_1_0(const struct fsm *fsm)
{
    assert_int_equal(fsm->level, 0);
    assert_int_equal(fsm->coordinators_count, 1);
    assert_string_equal(fsm->coordinators[0].name, "c1");
    assert_int_equal(fsm->nodes.count, 1);
    assert_non_null(fsm_node(fsm, "n1"));
    assert_int_equal(fsm->models.count, 2);
    assert_non_null(fsm_model(fsm, "second"));
    assert_string_equal((const char *)fsm_model(fsm, "second")->spec->path.data, "/models/second.gguf");
    assert_non_null(fsm_tenant(fsm, "second-team"));
    assert_int_equal(fsm->keys.count, 2);
    size_t found = 0;
    const struct fsm_key **keys = fsm_keys_sorted(&fsm->keys);
    for (size_t i = 0; i < fsm->keys.count; i++) {
        const struct fsm_key *key = keys[i];
        char hash[2 * FSM_KEY_HASH_BYTES + 1];
        crypto_hex(hash, key->hash, sizeof(key->hash));
        assert_int_equal(strlen(key->id), FSM_KEY_ID_MAX);
        assert_memory_equal(key->id, hash, FSM_KEY_ID_MAX);
        found += strcmp(key->tenant, "second-team") == 0 && strcmp(key->label, "ci") == 0;
    }
    mem_free(keys);
    assert_int_equal(found, 1);
}

/* Its members.json is all that says who belongs to it, and becomes a part of the log with the first format level. */
static void check_members(struct fsm *fsm, const char *release)
{
    const struct proto_cmd_level level = {.level = PROTO_LEVEL, .version = BYTES_LITERAL(PROTO_LEVEL_VERSION)};
    struct roster roster = {0};
    struct members members;
    struct error error;
    char *path = file_join(release, "keys/members.json");
    assert_int_equal(members_read(path, &members, &error), STATUS_OK);
    for (size_t i = 0; i < members.count; i++) {
        if (members.list[i].role != MEMBER_COORDINATOR) {
            roster_add_seed(&roster, (enum proto_member_role)members.list[i].role, members.list[i].name,
                            members.list[i].public_key);
        }
    }
    roster_follow(&roster, fsm);
    const size_t count = roster.count;
    assert_true(count == roster.seeds_count && count >= 3);
    assert_int_equal(apply(fsm, PROTO_CMD_LEVEL, &level), STATUS_OK);
    for (size_t i = 0; i < count; i++) {
        struct proto_cmd_member_put put = {.member = roster_told(&roster.list[i])};
        put.member.from_file = true;
        assert_int_equal(apply(fsm, PROTO_CMD_MEMBER_PUT, &put), STATUS_OK);
    }
    roster_follow(&roster, fsm);
    assert_int_equal(roster.count, count);
    for (size_t i = 0; i < count; i++) {
        assert_true(roster.list[i].is_logged);
    }
    roster_free(&roster);
    members_free(&members);
    mem_free(path);
}

static void check_0_1_0(struct fsm *fsm, const char *folder)
{
    check_state_of_0_1_0(fsm);
    check_members(fsm, folder);
}

/* What is called early is in the snapshot, and what is called late in the commands after it. Each setting is
 * compared by tests/e2e/test_old_state.py. */
static void check_0_2_0(struct fsm *fsm, const char *folder)
{
    (void)folder;
    assert_int_equal(fsm->level, 1);
    assert_int_equal(fsm->models.count, 3);
    assert_non_null(fsm_model(fsm, "early-model"));
    assert_non_null(fsm_model(fsm, "late-model"));
    assert_int_equal(fsm_node(fsm, "n1")->copies, 2);
    assert_int_equal(fsm->tenants.count, 4);
    assert_int_equal(fsm->keys.count, 10);    /* two were rotated, and have both hashes */
    assert_int_equal(fsm->budgets.count, 24); /* six kinds, of two tenants and two keys */
    assert_int_equal(fsm->alerts.count, 5);
    assert_int_equal(fsm->members.count, 5);
    assert_int_equal(fsm->tokens.count, 2);
    assert_int_equal(fsm->segments_count, 1);
    assert_int_equal(fsm->history_count, 61);
    assert_true(fsm->ledgers.count > 0 && fsm->purses_count > 0 && fsm->usage_count > 0);
}

static void check_0_3_0(struct fsm *fsm, const char *folder)
{
    (void)folder;
    assert_int_equal(fsm->level, 2);
    assert_int_equal(fsm->models.count, 9);
    assert_non_null(fsm_model(fsm, "early-adapter"));
    assert_non_null(fsm_model(fsm, "late-adapter"));
    assert_int_equal(fsm->formers.count, 2);
    assert_int_equal(fsm->rollouts.count, 2);
    assert_int_equal(fsm->tenants.count, 7);
    assert_int_equal(fsm->budgets.count, 26);
    assert_int_equal(fsm->tokens.count, 4);
    assert_true(fsm->audit.count >= fsm->history_count && fsm->history_count > 61);
}

static void check_0_4_0(struct fsm *fsm, const char *folder)
{
    (void)folder;
    assert_int_equal(fsm->level, 3);
    assert_int_equal(fsm->models.count, 11);
    assert_int_equal(fsm->rollouts.count, 2);
    assert_int_equal(fsm_model(fsm, "early-wide")->spec->data_ranks, 4);
    assert_int_equal(fsm_model(fsm, "late-foreign")->spec->gpu_memory_mib, 8192);
    assert_int_equal(fsm_replica(fsm, "early-rolling/1")->life.restarts, 1);
    assert_string_equal(fsm_replica(fsm, "late-rolling/1")->life.last_exit, "ended by signal 9");
    size_t crashes = 0;
    for (size_t i = 0; i < fsm->events_count; i++) {
        crashes += bytes_equal(fsm->events[i].kind, BYTES_LITERAL("crashed"));
    }
    assert_int_equal(crashes, 2);
}

static void check_0_5_0(struct fsm *fsm, const char *folder)
{
    (void)folder;
    assert_int_equal(fsm->level, 4);
    assert_int_equal(fsm->models.count, 12);
    assert_true(bytes_is(fsm_model(fsm, "early-wide")->spec->engine_build, "nightly"));
    assert_true(bytes_is(fsm_model(fsm, "late-model")->spec->request_defaults, "{\"temperature\":0.5}"));
    assert_true(fsm_tenant(fsm, "early")->spec->logs_users);
    assert_int_equal(fsm_tenant(fsm, "batches")->spec->store_responses_s, 10 * 365 * 86400);
    assert_int_equal(fsm->revoked.hashes.count, 4); /* two were revoked, and two rotated */
    const struct fsm_node *node = fsm_node(fsm, "gpu1");
    assert_int_equal(node->devices_count, 8);
    assert_int_equal(node->devices[6].cordon, PROTO_CORDON_OPERATOR);
    assert_string_equal(node->devices[7].fault, "Xid 48, double-bit ECC error");
    assert_int_equal(fsm_replica(fsm, "on-gpus/1")->stages[0].devices, 0x3);
}

static void check_0_6_0(struct fsm *fsm, const char *folder)
{
    (void)folder;
    assert_int_equal(fsm->level, 5);
    assert_int_equal(fsm->models.count, 13);
    assert_int_equal(fsm->issuers.count, 1);
    assert_int_equal(fsm->blocked.count, 2);
    assert_int_equal(fsm_replica(fsm, "sickly/1")->verdict.sickness, SICKNESS_CRASHES);
    assert_true(fsm_replica(fsm, "late-rolling/1")->verdict.is_pardoned);
    size_t of_people = 0, of_jobs = 0, folded = 0;
    const struct fsm_key **keys = fsm_keys_sorted(&fsm->keys);
    for (size_t i = 0; i < fsm->keys.count; i++) {
        of_people += keys[i]->origin == PROTO_ORIGIN_PERSON;
        of_jobs += keys[i]->claims.length > 0;
    }
    mem_free(keys);
    assert_int_equal(of_people, 2); /* those of the blocked people have ended */
    assert_int_equal(of_jobs, 2);
    for (size_t i = 0; i < fsm->ledgers.count; i++) {
        folded += FSM_AT(fsm->ledgers, fsm_ledger, i)->folded;
    }
    assert_true(folded > 0);
}

static void copy_by_snapshot(const struct fsm *fsm, struct fsm *out)
{
    struct buf snapshot;
    struct error error;
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(out, buf_bytes(&snapshot), &error), STATUS_OK);
    buf_free(&snapshot);
}

static void open_release(char *archive, void (*check)(struct fsm *fsm, const char *folder))
{
    struct temp_folder folder;
    struct voter voter = {0};
    struct fsm copy;
    temp_folder_make(&folder);
    unpack(archive, folder.path);
    char *log = file_join(folder.path, "c1");
    fsm_init(&voter.fsm);
    fsm_init(&copy);
    struct replog *replog = open_log(&voter, folder.path, log);
    for (uint64_t now_us = 1000000; !replog_leading(replog) && now_us < 60000000; now_us += 10000) {
        replog_tick(replog, now_us);
        replog_disk_ready(replog, now_us);
    }
    assert_true(replog_leading(replog));
    assert_true(voter.was_restored); /* and more commands stood behind the snapshot */
    copy_by_snapshot(&voter.fsm, &copy);
    check(&voter.fsm, folder.path);
    check(&copy, folder.path);
    replog_close(replog);
    fsm_free(&copy);
    fsm_free(&voter.fsm);
    temp_folder_remove(&folder);
    mem_free(log);
}

static void test_the_log_of_0_1_0_opens(void **state)
{
    (void)state;
    open_release("tests/releases/0.1.0/state.tar.xz", check_0_1_0);
}

static void test_the_log_of_0_2_0_opens(void **state)
{
    (void)state;
    open_release("tests/releases/0.2.0/state.tar.xz", check_0_2_0);
}

static void test_the_log_of_0_3_0_opens(void **state)
{
    (void)state;
    open_release("tests/releases/0.3.0/state.tar.xz", check_0_3_0);
}

static void test_the_log_of_0_4_0_opens(void **state)
{
    (void)state;
    open_release("tests/releases/0.4.0/state.tar.xz", check_0_4_0);
}

static void test_the_log_of_0_5_0_opens(void **state)
{
    (void)state;
    open_release("tests/releases/0.5.0/state.tar.xz", check_0_5_0);
}

static void test_the_log_of_0_6_0_opens(void **state)
{
    (void)state;
    open_release("tests/releases/0.6.0/state.tar.xz", check_0_6_0);
}

static void check_0_7_0(struct fsm *fsm, const char *folder)
{
    (void)folder;
    assert_int_equal(fsm->level, 6);
    assert_int_equal(fsm->models.count, 17);
    assert_int_equal(fsm->issuers.count, 5);
    assert_int_equal(fsm_tenant(fsm, "early")->spec->weight, 3);
    assert_int_equal(fsm_model(fsm, "early-warm")->spec->keep_warm_s, 12 * 3600);
    assert_int_equal(fsm_model(fsm, "late-passed")->spec->nodes, 2);
    assert_true(bytes_is(fsm_model(fsm, "late-passed")->spec->pass, "chat"));
    size_t suspended = 0, with_maker = 0;
    const struct fsm_key **keys = fsm_keys_sorted(&fsm->keys);
    for (size_t i = 0; i < fsm->keys.count; i++) {
        suspended += keys[i]->state == PROTO_KEY_SUSPENDED;
        with_maker += keys[i]->maker.length > 0;
    }
    mem_free(keys);
    assert_int_equal(suspended, 2);
    assert_int_equal(with_maker, 2);
    assert_true(fsm->people.count > 0);
}

static void test_the_log_of_0_7_0_opens(void **state)
{
    (void)state;
    open_release("tests/releases/0.7.0/state.tar.xz", check_0_7_0);
}

static void check_0_8_0(struct fsm *fsm, const char *folder)
{
    (void)folder;
    assert_int_equal(fsm->level, 7);
    assert_int_equal(fsm->models.count, 23);
    assert_true(bytes_is(fsm_model(fsm, "early-model")->spec->max_cost, "1.2"));
    assert_true(fsm_model(fsm, "late-offloaded")->spec->offloads_kv);
    assert_true(bytes_is(fsm_model(fsm, "early-offloaded")->spec->schedule, "Europe/Berlin mon-fri 08:00-18:00 2..4"));
    assert_int_equal(fsm_model(fsm, "late-sleeping")->spec->keep_warm_s, 12 * 3600);
    assert_true(fsm_model(fsm, "tiny")->spec->capacity_tokens > 0);
}

static void test_the_log_of_0_8_0_opens(void **state)
{
    (void)state;
    open_release("tests/releases/0.8.0/state.tar.xz", check_0_8_0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_log_of_0_1_0_opens), cmocka_unit_test(test_the_log_of_0_2_0_opens),
        cmocka_unit_test(test_the_log_of_0_3_0_opens), cmocka_unit_test(test_the_log_of_0_4_0_opens),
        cmocka_unit_test(test_the_log_of_0_5_0_opens), cmocka_unit_test(test_the_log_of_0_6_0_opens),
        cmocka_unit_test(test_the_log_of_0_7_0_opens), cmocka_unit_test(test_the_log_of_0_8_0_opens),
    };
    log_init(LOG_ERROR, "test");
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
