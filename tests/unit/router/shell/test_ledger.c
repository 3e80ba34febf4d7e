/* The ledger's file: a killed router's successor goes on with it exactly, and nobody else does. */
#include <signal.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/arena.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "router/accounting/wallet_page.h"
#include "router/shell/ledger.h"
#include "tests/unit/router/support.h"

struct place {
    char folder[40];
    char *path;
};

static int make_place(void **state)
{
    struct place *place = mem_new(struct place);
    (void)snprintf(place->folder, sizeof(place->folder), "/tmp/shoal-ledger-XXXXXX");
    assert_non_null(mkdtemp(place->folder));
    place->path = file_join(place->folder, "ledger");
    *state = place;
    return 0;
}

static int remove_place(void **state)
{
    struct place *place = *state;
    struct error error;
    assert_int_equal(file_remove_tree(place->folder, &error), STATUS_OK);
    mem_free(place->path);
    mem_free(place);
    return 0;
}

static void count(struct ledger *ledger, uint64_t requests)
{
    const struct book_whose whose = {.hour = 5, .tenant = "t", .key = "k", .model = "m"};
    struct book_batch *batch = book_open_batch(ledger_book(ledger));
    struct book_row *row = batch->rows_count > 0 ? &batch->rows[0] : book_add(ledger_book(ledger), &whose, 9);
    row->requests += requests;
}

/* It waits for count_and_die. Call this before opening a ledger: that has a thread, and then a child may not start one. */
static pid_t fork_router(const struct place *place)
{
    const pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        (void)raise(SIGSTOP);
        struct ledger *ledger = ledger_open(place->folder);
        count(ledger, 4);
        (void)book_seal(ledger_book(ledger));
        count(ledger, 3);
        while (!ledger_commit(ledger, false)) {
        }
        (void)raise(SIGKILL);
    }
    assert_int_equal(waitpid(child, NULL, WUNTRACED), child);
    return child;
}

/* What a router does that is killed with -9: one sealed batch of 4 requests, and 3 in the open one. */
static void count_and_die(pid_t child)
{
    int how;
    assert_int_equal(kill(child, SIGCONT), 0);
    assert_int_equal(waitpid(child, &how, 0), child);
    assert_true(WIFSIGNALED(how));
}

static void the_next_process_goes_on_exactly(void **state)
{
    const struct place *place = *state;
    struct stat info;
    count_and_die(fork_router(place));
    assert_int_equal(stat(place->path, &info), 0);
    assert_int_equal(info.st_mode & 0777, 0600);
    assert_true((size_t)info.st_blocks * 512 >= sizeof(struct book)); /* no hole that a full disk could not fill */
    struct ledger *ledger = ledger_open(place->folder);
    const struct book *book = ledger_book(ledger);
    assert_true(ledger_is_kept(ledger));
    assert_int_equal(book->head.open, 2);
    assert_int_equal(book->batches[1].rows[0].requests, 4);
    assert_int_equal(book->batches[2].rows[0].requests, 3);
    ledger_close(ledger);
}

/* Every commit adds one to each row, so rows that differ show half a commit. */
static void a_kill_leaves_whole_commits(void **state)
{
    const struct place *place = *state;
    for (unsigned round = 0; round < 60; round++) {
        const pid_t child = fork();
        struct ledger *ledger = child == 0 || waitpid(child, NULL, 0) == child ? ledger_open(place->folder) : NULL;
        struct book_batch *batch = book_open_batch(ledger_book(ledger));
        while (child == 0 && book_add(ledger_book(ledger), &(struct book_whose){.hour = 5}, BOOK_ROWS) != NULL) {
        }
        for (unsigned commits = 0; child == 0 && commits < UINT32_MAX; commits++) {
            for (size_t i = 0; i < BOOK_ROWS; i++) {
                book_row_add(&batch->rows[i], &(struct book_row){.requests = 1, .input_tokens = 1, .amount = 1});
            }
            while (!ledger_commit(ledger, false)) {
            }
            if (commits == 0) {
                (void)ualarm(500 + 7 * round, 0);
            }
        }
        assert_true(batch->rows[0].requests > 0);
        assert_int_equal(batch->rows[0].requests, batch->rows[BOOK_ROWS - 1].amount);
        ledger_close(ledger);
    }
}

static void each_process_has_its_own(void **state)
{
    const struct place *place = *state;
    struct ledger *ledger = ledger_open(place->folder), *second = ledger_open(place->folder);
    assert_true(ledger_is_kept(ledger) && ledger_is_kept(second));
    assert_memory_not_equal(ledger_book(ledger)->head.id, ledger_book(second)->head.id, BOOK_ID_BYTES);
    count(second, 1);
    assert_int_equal(book_open_batch(ledger_book(ledger))->rows_count, 0);
    ledger_close(second);
    ledger_close(ledger);
}

/* The one that took its place is killed: the next process goes on with its ledger, not with the old one's. */
static void a_successor_leaves_its_ledger_to_the_next_process(void **state)
{
    const struct place *place = *state;
    struct ledger *old = ledger_open(place->folder), *successor = ledger_open(place->folder);
    uint8_t id[BOOK_ID_BYTES];
    memcpy(id, ledger_book(successor)->head.id, sizeof(id));
    count(old, 1);
    ledger_take_place(successor);
    count(old, 1);
    count(successor, 5);
    ledger_close(old);
    ledger_close(successor);
    struct ledger *next = ledger_open(place->folder);
    assert_memory_equal(ledger_book(next)->head.id, id, sizeof(id));
    assert_int_equal(ledger_book(next)->batches[1].rows[0].requests, 5);
    ledger_close(next);
}

static uint64_t told_requests(struct ledger *ledger, uint64_t now_us, uint8_t id[BOOK_ID_BYTES], uint64_t *number)
{
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    struct error error;
    uint64_t requests = 0;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, 1 << 20);
    ledger_tell_older(ledger, "r1", now_us, &frame);
    if (frame.length > 0) {
        assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
        memcpy(id, message.any.usage_report.ledger.data, BOOK_ID_BYTES);
        *number = message.any.usage_report.number;
        requests = message.any.usage_report.rows[0].requests;
    }
    arena_free(&arena);
    buf_free(&frame);
    return requests;
}

/* It was killed while it ended its answers: 4 requests were sealed, and 3 were not. */
static void what_a_process_beside_this_one_left_is_told(void **state)
{
    const struct place *place = *state;
    uint8_t id[BOOK_ID_BYTES];
    uint64_t number = 0;
    const pid_t other = fork_router(place);
    struct ledger *ledger = ledger_open(place->folder);
    assert_int_equal(told_requests(ledger, 1000000, id, &number), 0);
    count_and_die(other);
    assert_int_equal(told_requests(ledger, 2000000, id, &number), 0); /* now and then is soon enough */
    assert_int_equal(told_requests(ledger, 40000000, id, &number), 4);
    struct proto_usage_taken taken = {.ledger = bytes_of(id, BOOK_ID_BYTES), .number = 1};
    ledger_older_taken(ledger, &taken);
    assert_int_equal(told_requests(ledger, 42000000, id, &number), 3);
    taken.number = 2;
    ledger_older_taken(ledger, &taken);
    assert_int_equal(told_requests(ledger, 80000000, id, &number), 0); /* once */
    ledger_close(ledger);
}

/* The requests that are told after a power failure, of 3 in a batch that was open for so long. */
static uint64_t told_after_power_failure(const struct place *place, uint64_t open_us)
{
    uint8_t id[BOOK_ID_BYTES];
    uint64_t number = 0;
    const pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        (void)setenv("SHOAL_BOOT_ID", "before", 1);
        struct ledger *ledger = ledger_open(place->folder);
        ledger_tick(ledger, 1);
        count(ledger, 3);
        ledger_tick(ledger, 1 + open_us);
        book_open_batch(ledger_book(ledger))->rows_count++; /* of a row that has not reached the disk */
        while (!ledger_commit(ledger, false)) {
        }
        (void)raise(SIGKILL);
    }
    assert_int_equal(waitpid(child, NULL, 0), child);
    struct ledger *ledger = ledger_open(place->folder);
    const uint64_t requests = told_requests(ledger, 1000000, id, &number);
    ledger_close(ledger);
    return requests;
}

static void usage_of_a_long_outage_survives_a_reboot(void **state)
{
    assert_int_equal(told_after_power_failure(*state, 30000000), 0); /* the disk may have rows that were billed */
    assert_int_equal(told_after_power_failure(*state, 60000000), 3);
}

/* As after a restart of the machine, or on another one: a copy is another file. */
static void a_copy_begins_anew_and_tells_what_was_sealed(void **state)
{
    const struct place *place = *state;
    count_and_die(fork_router(place));
    struct buf content;
    struct error error;
    buf_init(&content, sizeof(struct book) + 1);
    assert_int_equal(file_read(place->path, sizeof(struct book), &content, &error), STATUS_OK);
    assert_int_equal(file_write_atomic(place->path, buf_bytes(&content), 0600, &error), STATUS_OK);
    const struct book *old = (const struct book *)(const void *)content.data;
    uint8_t id[BOOK_ID_BYTES];
    uint64_t number = 0;
    struct ledger *ledger = ledger_open(place->folder);
    assert_true(ledger_is_kept(ledger));
    assert_memory_not_equal(ledger_book(ledger)->head.id, old->head.id, BOOK_ID_BYTES);
    assert_int_equal(book_open_batch(ledger_book(ledger))->rows_count, 0);
    assert_int_equal(told_requests(ledger, 1000000, id, &number), 4);
    assert_memory_equal(id, old->head.id, BOOK_ID_BYTES);
    assert_int_equal(number, 1);
    assert_int_equal(told_requests(ledger, 1500000, id, &number), 0); /* once a second */
    ledger_close(ledger);
    ledger = ledger_open(place->folder); /* nobody took it: the next process tells it, too */
    assert_int_equal(told_requests(ledger, 1000000, id, &number), 4);
    const struct proto_usage_taken taken = {.ledger = bytes_of(id, BOOK_ID_BYTES), .number = 1};
    ledger_older_taken(ledger, &taken);
    assert_int_equal(told_requests(ledger, 9000000, id, &number), 0);
    ledger_close(ledger);
    buf_free(&content);
}

static void a_damaged_file_is_no_obstacle(void **state)
{
    const struct place *place = *state;
    struct error error;
    assert_int_equal(file_write_atomic(place->path, BYTES_LITERAL("not a ledger"), 0600, &error), STATUS_OK);
    struct ledger *ledger = ledger_open(place->folder);
    assert_true(ledger_is_kept(ledger));
    assert_true(book_is_sound(ledger_book(ledger)));
    ledger_close(ledger);
}

/* The file is as 0.2.0 leaves it: shorter, with a purse of 100 of which 30 are spent. */
static void the_purses_of_an_older_release_go_on(void **state)
{
    const struct place *place = *state;
    const struct {
        uint64_t head[8];
        char owner[88];
        uint32_t kind, window;
        uint64_t spent, tops[2][3], top;
    } former = {{7, 24 * 40}, "tenant/t", PURSE_DAY, 40, 30, {{7, 1, 60}, {7, 2, 100}}, 2};
    struct ledger *ledger = ledger_open(place->folder);
    ledger_close(ledger);
    FILE *file = fopen(place->path, "r+");
    assert_true(file != NULL && fseek(file, offsetof(struct book, former_purses), SEEK_SET) == 0);
    assert_true(fwrite(&former, sizeof(former), 1, file) == 1 && fclose(file) == 0);
    assert_int_equal(truncate(place->path, offsetof(struct book, purses)), 0);
    for (uint64_t held = 70; held >= 60; held -= 10) { /* they are moved once */
        struct wallet wallet;
        struct wallet_hold hold = {.owners = {"tenant/t"}, .budgets = {1 << PURSE_DAY}};
        ledger = ledger_open(place->folder);
        wallet_open(&wallet, ledger_book(ledger)->purses, ledger_book(ledger)->head.id);
        assert_int_equal(wallet_held(&wallet, "tenant/t", PURSE_DAY, 40), held);
        assert_true(wallet_reserve(&wallet, &hold, (struct wallet_sum){.money = 10}, 1));
        wallet_spend(&wallet, &hold, (struct wallet_sum){.money = 10});
        assert_false(wallet_is_sound(ledger_book(ledger)->former_purses)); /* so 0.2.0 would not spend them again */
        wallet_close(&wallet);
        ledger_close(ledger);
    }
}

static void the_file_grows_with_its_purses(void **state)
{
    const struct place *place = *state;
    struct ledger *ledger = ledger_open(place->folder);
    struct wallet wallet;
    wallet_open(&wallet, ledger_book(ledger)->purses, ledger_book(ledger)->head.id);
    wallet_take(&wallet, &(struct proto_purse_answer){.incarnation = 1, .hour = 5});
    for (size_t i = 0; i < 3 * WALLET_PURSES_FIRST; i++) {
        char owner[OWNER_NAME_BYTES];
        (void)snprintf(owner, sizeof(owner), "key/%zu", i);
        assert_non_null(wallet_purse_of(&wallet, owner, PURSE_DAY));
        ledger_tick(ledger, 1);
    }
    for (size_t purses = 3 * WALLET_PURSES_FIRST, life = 0; life < 2; life++, purses = 0) {
        wallet_close(&wallet);
        ledger_close(ledger);
        assert_true(life == 0 || truncate(place->path, sizeof(struct book)) == 0); /* cut short, it begins again */
        ledger = ledger_open(place->folder);
        wallet_open(&wallet, ledger_book(ledger)->purses, ledger_book(ledger)->head.id);
        assert_int_equal(wallet.purses.count, purses);
    }
    wallet_close(&wallet);
    ledger_close(ledger);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_next_process_goes_on_exactly, make_place, remove_place),
        cmocka_unit_test_setup_teardown(each_process_has_its_own, make_place, remove_place),
        cmocka_unit_test_setup_teardown(a_kill_leaves_whole_commits, make_place, remove_place),
        cmocka_unit_test_setup_teardown(a_successor_leaves_its_ledger_to_the_next_process, make_place, remove_place),
        cmocka_unit_test_setup_teardown(what_a_process_beside_this_one_left_is_told, make_place, remove_place),
        cmocka_unit_test_setup_teardown(usage_of_a_long_outage_survives_a_reboot, make_place, remove_place),
        cmocka_unit_test_setup_teardown(a_copy_begins_anew_and_tells_what_was_sealed, make_place, remove_place),
        cmocka_unit_test_setup_teardown(a_damaged_file_is_no_obstacle, make_place, remove_place),
        cmocka_unit_test_setup_teardown(the_purses_of_an_older_release_go_on, make_place, remove_place),
        cmocka_unit_test_setup_teardown(the_file_grows_with_its_purses, make_place, remove_place),
    };
    if (crypto_init() != STATUS_OK) {
        return 1;
    }
    log_set_level(LOG_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
