/* Promises of the files of usage: equal bytes on every coordinator, whatever it restarts from; what is missing, torn or
 * damaged is found, named, never told as truth, and mended from another coordinator; whoever pages through years, while hours
 * end, sees each row once. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "coordinator/accounting/recount.h"
#include "coordinator/accounting/segments.h"
#include "coordinator/accounting/usage.h"
#include "proto/allowance.h"
#include "tests/unit/coordinator/commands.h"

enum { HOUR = 490000, KEYS = 700, ROOM = 64 << 20 };

/* A coordinator: its state and its files. */
struct keeper {
    struct fsm fsm;
    struct segments segments;
    char folder[64];
    uint64_t batches;
};

static void open_keeper(struct keeper *keeper, const char *folder)
{
    struct error error;
    snprintf(keeper->folder, sizeof(keeper->folder), "%s", folder);
    start(&keeper->fsm);
    keeper->batches = 0;
    assert_int_equal(segments_open(&keeper->segments, folder, &error), STATUS_OK);
}

static void make_keeper(struct keeper *keeper)
{
    char folder[] = "/tmp/shoal-segments-XXXXXX";
    assert_non_null(mkdtemp(folder));
    open_keeper(keeper, folder);
}

static void close_keeper(struct keeper *keeper)
{
    segments_close(&keeper->segments);
    fsm_free(&keeper->fsm);
}

static void remove_keeper(struct keeper *keeper)
{
    struct error error;
    close_keeper(keeper);
    assert_int_equal(file_remove_tree(keeper->folder, &error), STATUS_OK);
}

static void tell_hour(struct keeper *keeper, uint64_t hour)
{
    const struct proto_cmd_hour command = {.hour = hour};
    struct error error;
    assert_int_equal(apply(&keeper->fsm, PROTO_CMD_HOUR, &command), STATUS_OK);
    assert_int_equal(segments_take(&keeper->segments, &keeper->fsm, &error), STATUS_OK);
}

/* A batch of one request for each key from `first` on, in the cluster's present hour. */
static void use(struct keeper *keeper, size_t first, size_t count)
{
    static const uint8_t ledger[16] = {1};
    struct proto_usage_row rows[512];
    char names[512][13];
    assert_true(count <= COUNT_OF(rows));
    for (size_t i = 0; i < count; i++) {
        snprintf(names[i], sizeof(names[i]), "%zu", first + i);
        rows[i] = (struct proto_usage_row){.hour = keeper->fsm.hour,
                                           .tenant = BYTES_LITERAL("t"),
                                           .key = bytes_of_text(names[i]),
                                           .model = BYTES_LITERAL("m"),
                                           .requests = 1,
                                           .input_tokens = 2,
                                           .amount = 3};
    }
    keeper->batches++;
    const struct proto_cmd_usage command = {.ledger = bytes_of(ledger, 16),
                                            .number = keeper->batches,
                                            .oldest = keeper->batches,
                                            .rows = rows,
                                            .rows_count = count};
    assert_int_equal(apply(&keeper->fsm, PROTO_CMD_USAGE, &command), STATUS_OK);
    assert_int_equal(segments_take(&keeper->segments, &keeper->fsm, NULL), STATUS_OK);
}

static void live(struct keeper *keeper, uint64_t from_hour, uint64_t hours)
{
    for (uint64_t i = 0; i < hours; i++) {
        tell_hour(keeper, from_hour + i);
        use(keeper, 0, 400);
        use(keeper, 400, KEYS - 400);
    }
}

static void read_file(const struct keeper *keeper, struct buf *out)
{
    struct error error;
    char *path = file_join(keeper->folder, "usage-0001");
    buf_init(out, ROOM);
    assert_int_equal(file_read(path, ROOM, out, &error), STATUS_OK);
    mem_free(path);
}

static void assert_same_files(const struct keeper *a, const struct keeper *b)
{
    struct buf bytes[2];
    read_file(a, &bytes[0]);
    read_file(b, &bytes[1]);
    assert_int_equal(bytes[0].length, bytes[1].length);
    assert_memory_equal(bytes[0].data, bytes[1].data, bytes[0].length);
    buf_free(&bytes[0]);
    buf_free(&bytes[1]);
}

static void assert_whole(struct keeper *keeper)
{
    struct segments_gap gap;
    struct error error = {0};
    assert_int_equal(segments_check(&keeper->segments, &keeper->fsm, ROOM, &gap, &error), STATUS_OK);
    assert_true(segments_are_checked(&keeper->segments, &keeper->fsm));
}

/* Asks page by page; the sum of the requests that were told. `missing`: what the answers said of it. */
static uint64_t ask_all(struct keeper *keeper, struct proto_usage_ask ask, char *missing,
                        void (*between)(struct keeper *))
{
    uint64_t sum = 0;
    do {
        struct buf frame;
        struct arena arena;
        struct error error;
        struct proto_message message;
        buf_init(&frame, 4 << 20);
        arena_init(&arena, 4 << 20);
        assert_int_equal(usage_answer(&keeper->fsm, &keeper->segments, &ask, &frame, &error), STATUS_OK);
        assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
        const struct proto_usage *usage = &message.any.usage;
        for (size_t i = 0; i < usage->rows_count; i++) {
            assert_true(usage->rows[i].hour >= ask.from_hour);
            sum += usage->rows[i].requests;
        }
        if (usage->missing.length > 0) {
            snprintf(missing, ERROR_TEXT_MAX, "%.*s", (int)usage->missing.length, (const char *)usage->missing.data);
        }
        ask.after = usage->next;
        arena_free(&arena);
        buf_free(&frame);
        if (between != NULL && ask.after != 0) {
            between(keeper);
        }
    } while (ask.after != 0);
    return sum;
}

/* From `from` to `to`, as coordinators send it, until nothing is missing. */
static void mend(struct keeper *to, const struct keeper *from)
{
    struct segments_gap gap;
    struct error error = {0};
    for (unsigned i = 0; segments_check(&to->segments, &to->fsm, ROOM, &gap, &error) != STATUS_OK; i++) {
        struct buf part;
        buf_init(&part, SEGMENTS_PART_BYTES);
        assert_true(i < 1000);
        assert_int_equal(segments_part(&from->segments, gap.number, gap.offset, &part), STATUS_OK);
        assert_int_equal(segments_put(&to->segments, &to->fsm, gap.number, gap.offset, buf_bytes(&part), &error),
                         STATUS_OK);
        buf_free(&part);
    }
}

static void restore(struct keeper *keeper, const struct buf *snapshot)
{
    struct error error;
    assert_int_equal(fsm_restore(&keeper->fsm, buf_bytes(snapshot), &error), STATUS_OK);
    segments_follow(&keeper->segments, &keeper->fsm);
}

static void test_a_restart_goes_on_from_the_snapshot(void **state)
{
    (void)state;
    struct keeper one, other;
    struct buf snapshot, bytes;
    struct error error;
    make_keeper(&one);
    make_keeper(&other);
    live(&one, HOUR, 30);
    live(&other, HOUR, 10);
    buf_init(&snapshot, ROOM);
    assert_int_equal(segments_sync(&other.segments, &error), STATUS_OK);
    assert_int_equal(fsm_snapshot(&other.fsm, &snapshot, &error), STATUS_OK);
    live(&other, HOUR + 10, 5); /* and dies: the log has these, and more */
    close_keeper(&other);
    char folder[sizeof(other.folder)];
    memcpy(folder, other.folder, sizeof(folder));
    open_keeper(&other, folder);
    restore(&other, &snapshot);
    read_file(&other, &bytes);
    assert_int_equal(bytes.length, other.fsm.segments[0].bytes); /* what came later is cut off */
    buf_free(&bytes);
    other.batches = one.batches / 3;
    live(&other, HOUR + 10, 20);
    assert_whole(&one);
    assert_whole(&other);
    assert_same_files(&one, &other);
    uint8_t hashes[2][32];
    one.fsm.index = other.fsm.index;
    fsm_hash(&one.fsm, hashes[0]);
    fsm_hash(&other.fsm, hashes[1]);
    assert_memory_equal(hashes[0], hashes[1], 32);
    buf_free(&snapshot);
    remove_keeper(&one);
    remove_keeper(&other);
}

static void test_who_joins_late_gets_the_files(void **state)
{
    (void)state;
    struct keeper one, late;
    struct buf snapshot;
    struct error error;
    char missing[ERROR_TEXT_MAX] = "";
    make_keeper(&one);
    make_keeper(&late);
    live(&one, HOUR, 60);
    assert_whole(&one);
    buf_init(&snapshot, ROOM);
    assert_int_equal(fsm_snapshot(&one.fsm, &snapshot, &error), STATUS_OK);
    restore(&late, &snapshot);
    assert_int_equal(ask_all(&late, (struct proto_usage_ask){0}, missing, NULL), KEYS); /* of the open hour */
    assert_non_null(strstr(missing, "usage-0001"));
    tell_hour(&late, HOUR + 60); /* before the older part is there */
    tell_hour(&one, HOUR + 60);
    assert_whole(&one);
    mend(&late, &one);
    assert_same_files(&one, &late);
    missing[0] = '\0';
    assert_int_equal(ask_all(&late, (struct proto_usage_ask){0}, missing, NULL), 60 * KEYS);
    assert_string_equal(missing, "");
    buf_free(&snapshot);
    remove_keeper(&one);
    remove_keeper(&late);
}

static void damage(const struct keeper *keeper, off_t at, bool cut)
{
    char *path = file_join(keeper->folder, "usage-0001");
    const int fd = open(path, O_RDWR | O_CLOEXEC);
    uint8_t byte;
    assert_true(fd >= 0);
    if (cut) {
        assert_int_equal(ftruncate(fd, at), 0);
    } else {
        assert_int_equal(pread(fd, &byte, 1, at), 1);
        byte ^= 4;
        assert_int_equal(pwrite(fd, &byte, 1, at), 1);
    }
    close(fd);
    mem_free(path);
}

static void test_damage_is_found_named_and_mended(void **state)
{
    (void)state;
    struct keeper one, other;
    make_keeper(&one);
    make_keeper(&other);
    live(&one, HOUR, 40);
    live(&other, HOUR, 40);
    assert_whole(&one);
    assert_whole(&other);
    const off_t length = (off_t)one.fsm.segments[0].bytes;
    for (int i = 0; i < 12; i++) {
        struct segments_gap gap;
        struct error error = {0};
        char missing[ERROR_TEXT_MAX] = "";
        damage(&other, length * i / 12 + i, i % 4 == 3);
        /* Found by whoever reads it, even though the file was checked before: */
        assert_true(ask_all(&other, (struct proto_usage_ask){0}, missing, NULL) < 40 * KEYS);
        assert_non_null(strstr(missing, "usage-0001"));
        if (i % 2 == 0) {
            segments_follow(&other.segments, &other.fsm); /* and at the next start */
        }
        assert_int_equal(segments_check(&other.segments, &other.fsm, ROOM, &gap, &error), STATUS_NOT_FOUND);
        assert_non_null(strstr(error.text, "usage-0001"));
        mend(&other, &one);
        assert_same_files(&one, &other);
    }
    remove_keeper(&one);
    remove_keeper(&other);
}

/* Every block of the file is right, but it is another cluster's. */
static void test_another_history_is_replaced(void **state)
{
    (void)state;
    struct keeper one, other;
    struct buf snapshot;
    struct error error;
    make_keeper(&one);
    make_keeper(&other);
    live(&one, HOUR, 20);
    live(&other, HOUR + 100, 20);
    assert_whole(&one);
    buf_init(&snapshot, ROOM);
    assert_int_equal(fsm_snapshot(&one.fsm, &snapshot, &error), STATUS_OK);
    restore(&other, &snapshot);
    char missing[ERROR_TEXT_MAX] = "";
    (void)ask_all(&other, (struct proto_usage_ask){0}, missing, NULL);
    assert_non_null(strstr(missing, "usage-0001"));
    mend(&other, &one);
    assert_same_files(&one, &other);
    buf_free(&snapshot);
    remove_keeper(&one);
    remove_keeper(&other);
}

static void end_an_hour(struct keeper *keeper)
{
    tell_hour(keeper, keeper->fsm.hour + 1);
    assert_whole(keeper);
}

/* 3,000 open rows take two pages of the state; the hour ends between them. */
static void test_pages_hold_while_hours_end(void **state)
{
    (void)state;
    struct keeper keeper;
    char missing[ERROR_TEXT_MAX] = "";
    make_keeper(&keeper);
    live(&keeper, HOUR, 30);
    tell_hour(&keeper, HOUR + 30);
    for (size_t i = 0; i < 3000; i += 500) {
        use(&keeper, i, 500);
    }
    assert_whole(&keeper);
    assert_int_equal(ask_all(&keeper, (struct proto_usage_ask){0}, missing, end_an_hour), 30 * KEYS + 3000);
    const struct proto_usage_ask late = {.from_hour = HOUR + 28, .until_hour = HOUR + 30};
    assert_int_equal(ask_all(&keeper, late, missing, NULL), 2 * KEYS);
    const struct proto_usage_ask one = {.key = BYTES_LITERAL("7")};
    assert_int_equal(ask_all(&keeper, one, missing, NULL), 31);
    assert_string_equal(missing, "");
    remove_keeper(&keeper);
}

static void test_what_the_disk_refuses_waits(void **state)
{
    (void)state;
    struct keeper keeper;
    struct error error = {0};
    char missing[ERROR_TEXT_MAX] = "";
    make_keeper(&keeper);
    live(&keeper, HOUR, 1);
    char *path = file_join(keeper.folder, "usage-0001");
    assert_int_equal(mkdir(path, 0700), 0); /* where the file shall be */
    const struct proto_cmd_hour command = {.hour = HOUR + 1};
    assert_int_equal(apply(&keeper.fsm, PROTO_CMD_HOUR, &command), STATUS_OK);
    assert_int_equal(segments_take(&keeper.segments, &keeper.fsm, &error), STATUS_IO);
    assert_non_null(strstr(error.text, path));
    assert_int_equal(segments_sync(&keeper.segments, &error), STATUS_IO); /* so the log keeps it */
    assert_int_equal(rmdir(path), 0);
    assert_int_equal(segments_sync(&keeper.segments, &error), STATUS_OK);
    assert_whole(&keeper);
    assert_int_equal(ask_all(&keeper, (struct proto_usage_ask){0}, missing, NULL), KEYS);
    mem_free(path);
    remove_keeper(&keeper);
}

static void test_a_query_verifies_only_its_own_files(void **state)
{
    (void)state;
    struct keeper keeper;
    char missing[ERROR_TEXT_MAX] = "";
    uint64_t hour = HOUR;
    make_keeper(&keeper);
    while (keeper.fsm.segments_count < 2) {
        live(&keeper, hour++, 1);
    }
    live(&keeper, hour, 10);
    damage(&keeper, 100, true); /* nobody can mend the older file */
    segments_follow(&keeper.segments, &keeper.fsm);
    assert_int_equal(ask_all(&keeper, (struct proto_usage_ask){.from_hour = hour}, missing, NULL), 10 * KEYS);
    assert_string_equal(missing, "");
    assert_in_range(keeper.segments.verified_bytes, 1, 1 << 20);
    remove_keeper(&keeper);
}

static void test_a_wrong_cursor_is_no_damage(void **state)
{
    (void)state;
    struct keeper keeper;
    char missing[ERROR_TEXT_MAX] = "";
    make_keeper(&keeper);
    live(&keeper, HOUR, 3);
    assert_whole(&keeper);
    (void)ask_all(&keeper, (struct proto_usage_ask){.after = USAGE_SERIALS}, missing, NULL);
    assert_non_null(strstr(missing, "cursor"));
    assert_true(segments_are_checked(&keeper.segments, &keeper.fsm));
    remove_keeper(&keeper);
}

static void test_more_keys_than_the_state_has_rows_keep_their_names(void **state)
{
    (void)state;
    enum { MANY = 3 * FSM_USAGE_MAX };
    struct keeper keeper;
    char missing[ERROR_TEXT_MAX] = "";
    make_keeper(&keeper);
    tell_hour(&keeper, HOUR);
    for (size_t used = 0; used < 2 * MANY; used += 512) {
        use(&keeper, used % MANY, 512);
        assert_true(keeper.fsm.usage_count <= FSM_USAGE_MAX);
    }
    assert_int_equal(ask_all(&keeper, (struct proto_usage_ask){0}, missing, NULL), 2 * MANY);
    assert_int_equal(ask_all(&keeper, (struct proto_usage_ask){.key = BYTES_LITERAL("49151")}, missing, NULL), 2);
    assert_string_equal(missing, "");
    remove_keeper(&keeper);
}

/* Sets a budget, lets a leader count it, and returns what it has spent then. A snapshot is restored on the way. */
static uint64_t spent_by_new_budget(struct keeper *keeper, enum purse_kind kind, const char *model)
{
    const struct proto_cmd_budget_put put = {
        .owner = BYTES_LITERAL("tenant/t"), .kind = kind, .limit = 1, .model = bytes_of_text(model)};
    struct recount recount = {0};
    struct buf frame;
    char name[ALLOWANCE_NAME_BYTES];
    assert_int_equal(apply(&keeper->fsm, PROTO_CMD_BUDGET_PUT, &put), STATUS_OK);
    for (int commands = 0; commands < 2; commands++) {
        buf_init(&frame, ROOM);
        assert_int_equal(fsm_snapshot(&keeper->fsm, &frame, NULL), STATUS_OK);
        restore(keeper, &frame);
        buf_clear(&frame);
        for (int steps = 0; steps < 1000 && !recount_step(&recount, &keeper->fsm, &keeper->segments, &frame); steps++) {
        }
        assert_int_equal(frame.length > 0, commands == 0);
        for (int repeats = 0; frame.length > 0 && repeats < 2; repeats++) {
            assert_int_equal(apply_frame(&keeper->fsm, buf_bytes(&frame)), STATUS_OK);
        }
        buf_free(&frame);
    }
    recount_free(&recount);
    const struct bytes owner = model[0] != '\0' ? allowance_name(put.owner, put.model, name) : put.owner;
    const struct fsm_window *window = fsm_window(&keeper->fsm, owner, kind, purse_window(kind, keeper->fsm.hour));
    return window != NULL ? window->spent : 0;
}

static void test_a_new_budget_begins_with_the_usage_of_its_period(void **state)
{
    (void)state;
    const uint64_t month = purse_window_end_s(PURSE_MONTH, purse_window(PURSE_MONTH, HOUR)) / 3600;
    const struct proto_cmd_tenant_put tenant = {
        .tenant = {.name = BYTES_LITERAL("t"), .secret = BYTES_LITERAL("0123456789abcdef0123456789abcdef")}};
    const struct proto_cmd_budget_remove removal = {.owner = BYTES_LITERAL("tenant/t"), .kind = PURSE_DAY};
    struct keeper keeper;
    make_keeper(&keeper);
    assert_int_equal(apply(&keeper.fsm, PROTO_CMD_TENANT_PUT, &tenant), STATUS_OK);
    live(&keeper, month - 2, 2 + 24 + 3);
    assert_int_equal(spent_by_new_budget(&keeper, PURSE_DAY, ""), 3 * KEYS * 3);
    assert_int_equal(spent_by_new_budget(&keeper, PURSE_MONTH, ""), 27 * KEYS * 3);
    assert_int_equal(spent_by_new_budget(&keeper, PURSE_TOTAL_TOKENS, ""), 29 * KEYS * 2);
    assert_int_equal(spent_by_new_budget(&keeper, PURSE_DAY_TOKENS, "m"), 3 * KEYS * 2);
    assert_int_equal(spent_by_new_budget(&keeper, PURSE_DAY_TOKENS, "other"), 0);
    assert_int_equal(apply(&keeper.fsm, PROTO_CMD_BUDGET_REMOVE, &removal), STATUS_OK);
    use(&keeper, 0, 10);
    assert_int_equal(spent_by_new_budget(&keeper, PURSE_DAY, ""), (3 * KEYS + 10) * 3);
    remove_keeper(&keeper);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_restart_goes_on_from_the_snapshot),
        cmocka_unit_test(test_who_joins_late_gets_the_files),
        cmocka_unit_test(test_damage_is_found_named_and_mended),
        cmocka_unit_test(test_another_history_is_replaced),
        cmocka_unit_test(test_pages_hold_while_hours_end),
        cmocka_unit_test(test_what_the_disk_refuses_waits),
        cmocka_unit_test(test_a_query_verifies_only_its_own_files),
        cmocka_unit_test(test_a_wrong_cursor_is_no_damage),
        cmocka_unit_test(test_more_keys_than_the_state_has_rows_keep_their_names),
        cmocka_unit_test(test_a_new_budget_begins_with_the_usage_of_its_period),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
