/* The log and the snapshot of every release open: tests/releases/README.md says what is in them and how they were made. */
#include <dirent.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/consensus/replog.h"
#include "coordinator/control/roster.h"
#include "coordinator/state/fsm.h"
#include "net/identity.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/temp_folder.h"

static const char *const releases[] = {"44adf0e"};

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

/* The log writes where it reads. */
static void copy_log(const char *from, const char *to)
{
    struct buf bytes;
    DIR *dir = opendir(from);
    assert_non_null(dir);
    buf_init(&bytes, 64 << 20);
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        if (entry->d_name[0] != '.') {
            temp_folder_read(from, entry->d_name, &bytes);
            temp_folder_write(to, entry->d_name, bytes.data, bytes.length);
        }
    }
    closedir(dir);
    buf_free(&bytes);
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

static void check_state(const struct fsm *fsm)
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
    for (size_t i = 0; i < fsm->keys.count; i++) {
        const struct fsm_key *key = FSM_AT(fsm->keys, fsm_key, i);
        assert_int_equal(strlen(key->id), FSM_KEY_ID_MAX);
        assert_memory_equal(key->id, key->name, FSM_KEY_ID_MAX);
        found += strcmp(key->tenant, "second-team") == 0 && strcmp(key->label, "ci") == 0;
    }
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

static void test_the_log_of_each_release_opens(void **state)
{
    (void)state;
    for (size_t i = 0; i < COUNT_OF(releases); i++) {
        struct temp_folder folder;
        struct voter voter = {0};
        char *release = file_join(RELEASES, releases[i]), *log = file_join(release, "c1");
        temp_folder_make(&folder);
        copy_log(log, folder.path);
        fsm_init(&voter.fsm);
        struct replog *replog = open_log(&voter, release, folder.path);
        uint64_t now_us = 1000000;
        for (; !replog_leading(replog) && now_us < 60000000; now_us += 10000) {
            replog_tick(replog, now_us);
            replog_disk_ready(replog, now_us);
        }
        assert_true(replog_leading(replog));
        assert_true(voter.was_restored); /* and more commands stood behind the snapshot */
        check_state(&voter.fsm);
        check_members(&voter.fsm, release);
        replog_close(replog);
        fsm_free(&voter.fsm);
        temp_folder_remove(&folder);
        mem_free(log);
        mem_free(release);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_log_of_each_release_opens),
    };
    log_init(LOG_ERROR, "test");
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
