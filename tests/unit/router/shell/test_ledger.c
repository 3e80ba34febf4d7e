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

enum { ARCHIVE_BYTES = 2 << 20, SECOND_US = 1000000, JOURNALS = 4 };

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
        struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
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
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    const struct book *book = ledger_book(ledger);
    assert_null(ledger_fault(ledger));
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
        struct ledger *ledger =
            child == 0 || waitpid(child, NULL, 0) == child ? ledger_open(place->folder, ARCHIVE_BYTES) : NULL;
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
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES),
                  *second = ledger_open(place->folder, ARCHIVE_BYTES);
    assert_true(ledger_fault(ledger) == NULL && ledger_fault(second) == NULL);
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
    struct ledger *old = ledger_open(place->folder, ARCHIVE_BYTES),
                  *successor = ledger_open(place->folder, ARCHIVE_BYTES);
    uint8_t id[BOOK_ID_BYTES];
    memcpy(id, ledger_book(successor)->head.id, sizeof(id));
    count(old, 1);
    ledger_take_place(successor);
    count(old, 1);
    count(successor, 5);
    ledger_close(old);
    ledger_close(successor);
    struct ledger *next = ledger_open(place->folder, ARCHIVE_BYTES);
    assert_memory_equal(ledger_book(next)->head.id, id, sizeof(id));
    assert_int_equal(ledger_book(next)->batches[1].rows[0].requests, 5);
    ledger_close(next);
}

/* The coordinators' side, by the rules of fsm_apply_usage. A copy of it is a backup. */
struct log {
    uint8_t ids[JOURNALS][BOOK_ID_BYTES];
    uint64_t numbers[JOURNALS];
    uint64_t requests, missed, incarnation;
    bool may_have_forgotten;
};

static uint64_t now_us;

static void answer(struct log *log, struct ledger *ledger, const struct buf *frame)
{
    struct arena arena;
    struct proto_message message;
    const struct proto_usage_report *report = &message.any.usage_report;
    size_t at = 0;
    arena_init(&arena, 1 << 20);
    assert_int_equal(proto_decode(buf_bytes(frame), &arena, &message, NULL), STATUS_OK);
    assert_true(bytes_is(report->router, "r1"));
    while (log->numbers[at] != 0 && !bytes_equal(report->ledger, bytes_of(log->ids[at], BOOK_ID_BYTES))) {
        assert_true(++at < JOURNALS);
    }
    const uint64_t last = log->numbers[at];
    if (report->number == last + 1 || (report->number > last && report->oldest == report->number)) {
        memcpy(log->ids[at], report->ledger.data, BOOK_ID_BYTES);
        log->numbers[at] = report->number;
        log->missed += report->number - last - 1;
        for (size_t i = 0; i < report->rows_count; i++) {
            assert_true(report->rows[i].tenant.length > 0 && report->rows[i].key.length > 0);
            log->requests += report->rows[i].requests;
        }
    }
    const struct proto_usage_taken taken = {report->ledger, log->numbers[at], log->incarnation,
                                            !log->may_have_forgotten};
    if (ledger_taken(ledger, &taken)) {
        assert_true(book_taken(ledger_book(ledger), taken.number));
    }
    arena_free(&arena);
}

/* What the shell and the core do in so many seconds. NULL: there is no leader. */
static void run(struct ledger *ledger, struct log *log, unsigned seconds)
{
    struct book *book = ledger_book(ledger);
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    for (unsigned i = 0; i < seconds; i++) {
        now_us += SECOND_US;
        buf_clear(&frame);
        if (book_next(book) != 0 && log != NULL) {
            assert_int_equal(book_report(book, book_next(book), "r1", &frame, NULL), STATUS_OK);
            answer(log, ledger, &frame);
        }
        ledger_tick(ledger, now_us);
        do {
            buf_clear(&frame);
            ledger_tell(ledger, "r1", log != NULL ? log->incarnation : 0, now_us, &frame);
            if (frame.length > 0 && log != NULL) {
                answer(log, ledger, &frame);
            }
        } while (frame.length > 0);
    }
    buf_free(&frame);
}

static void use(struct ledger *ledger, struct log *log, unsigned batches)
{
    for (unsigned i = 0; i < batches; i++) {
        count(ledger, 1);
        assert_true(book_seal(ledger_book(ledger)));
        run(ledger, log, 1);
    }
}

static void restore(struct log *log, const struct log *backup)
{
    const uint64_t incarnation = log->incarnation + 1;
    *log = *backup;
    log->incarnation = incarnation;
}

static struct ledger *reboot(struct ledger *ledger, const struct place *place)
{
    char boot[32];
    ledger_close(ledger);
    (void)snprintf(boot, sizeof(boot), "%llu", (unsigned long long)now_us);
    assert_int_equal(setenv("SHOAL_BOOT_ID", boot, 1), 0);
    return ledger_open(place->folder, ARCHIVE_BYTES);
}

static void usage_since_a_backup_counts_once_after_each_restore(void **state)
{
    const struct place *place = *state;
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    struct log log = {.incarnation = 1};
    use(ledger, &log, 30);
    const struct log backup = log;
    for (uint64_t round = 1; round <= 3; round++) {
        use(ledger, &log, 40);
        ledger = round == 2 ? reboot(ledger, place) : ledger;
        restore(&log, &backup);
        use(ledger, &log, 1); /* the newest batch must not get ahead of the others */
        run(ledger, &log, 20);
        assert_int_equal(log.requests, 30 + round * 41);
        assert_int_equal(log.missed, 0);
        assert_true(ledger_is_delivered(ledger));
    }
    ledger_close(ledger);
}

static void a_journal_that_the_log_may_have_forgotten_is_not_sent_again(void **state)
{
    const struct place *place = *state;
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    struct log log = {.incarnation = 1};
    use(ledger, &log, 30);
    ledger = reboot(ledger, place);
    use(ledger, NULL, 3);
    ledger = reboot(ledger, place);
    log = (struct log){.incarnation = 1, .may_have_forgotten = true};
    run(ledger, &log, 5);
    assert_int_equal(log.requests, 3); /* which it has never had */
    ledger_close(ledger);
}

/* It makes more files than the archive has room for. */
static void a_long_outage_never_fills_the_book(void **state)
{
    const struct place *place = *state;
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    struct log log = {0};
    use(ledger, NULL, 20 * BOOK_BATCHES);
    ledger = reboot(ledger, place);
    run(ledger, NULL, 3);
    assert_false(ledger_is_delivered(ledger));
    assert_true(ledger_undelivered_s(ledger, now_us) > 0);
    use(ledger, NULL, 2 * BOOK_BATCHES);
    run(ledger, &log, 20);
    assert_int_equal(log.requests, 22 * BOOK_BATCHES);
    assert_true(ledger_is_delivered(ledger));
    ledger_close(ledger);
}

static void the_oldest_delivered_usage_goes_and_the_rest_still_counts(void **state)
{
    const struct place *place = *state;
    struct log log = {.incarnation = 1};
    for (unsigned life = 0; life < 20; life++) { /* each begins a file, of which 17 fit */
        struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
        use(ledger, &log, 10);
        ledger_close(ledger);
    }
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    restore(&log, &(struct log){0});
    run(ledger, &log, 20);
    assert_true(log.missed == 30 && log.requests == 170);
    char *folder = file_join(place->folder, "usage");
    assert_int_equal(file_remove_tree(folder, NULL), STATUS_OK);
    mem_free(folder);
    restore(&log, &(struct log){0});
    use(ledger, &log, 1);
    run(ledger, &log, 20);
    assert_int_equal(log.requests, BOOK_BATCHES - 1);
    assert_true(ledger_is_delivered(ledger));
    ledger_close(ledger);
}

static void a_file_that_comes_late_gets_what_was_counted_meanwhile(void **state)
{
    const struct place *place = *state;
    struct log log = {0};
    assert_int_equal(mkdir(place->path, 0700), 0);
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    use(ledger, &log, 20);
    use(ledger, NULL, 3);
    count(ledger, 100);
    assert_true(ledger_fault(ledger) != NULL && ledger_book(ledger)->head.is_in_memory);
    assert_int_equal(rmdir(place->path), 0);
    run(ledger, NULL, 1);
    assert_true(ledger_fault(ledger) == NULL && !ledger_book(ledger)->head.is_in_memory);
    ledger_close(ledger);
    ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    run(ledger, &log, 5);
    assert_int_equal(log.requests, 123);
    ledger_close(ledger);
}

static void a_book_that_0_8_0_has_set_aside_is_told(void **state)
{
    const struct place *place = *state;
    struct book *book = mem_new(struct book);
    struct log log = {0};
    char *path = file_join(place->folder, "ledger-30313233343536373839616263646566");
    book_begin(book, (const uint8_t *)"0123456789abcdef");
    book_add(book, &(struct book_whose){.hour = 5, .tenant = "t", .key = "k"}, 1)->requests = 4;
    assert_true(book_seal(book));
    assert_int_equal(file_write_atomic(path, bytes_of(book, offsetof(struct book, purses)), 0600, NULL), STATUS_OK);
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    run(ledger, &log, 2);
    assert_true(log.requests == 4 && !file_exists(path));
    ledger_close(ledger);
    mem_free(path);
    mem_free(book);
}

/* It was killed while it ended its answers: 4 requests were sealed, and 3 were not. */
static void what_a_process_beside_this_one_left_is_told(void **state)
{
    const struct place *place = *state;
    struct log log = {0};
    const pid_t other = fork_router(place);
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    run(ledger, &log, 1);
    count_and_die(other);
    run(ledger, &log, 80);
    assert_int_equal(log.requests, 7);
    ledger_close(ledger);
}

/* The requests that are told after a power failure, of 3 in a batch that was open for so long. */
static uint64_t told_after_power_failure(const struct place *place, uint64_t open_us)
{
    struct log log = {0};
    const pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        (void)setenv("SHOAL_BOOT_ID", "before", 1);
        struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
        ledger_tick(ledger, 1);
        count(ledger, 3);
        ledger_tick(ledger, 1 + open_us);
        book_open_batch(ledger_book(ledger))->rows_count++; /* of a row that has not reached the disk */
        while (!ledger_commit(ledger, false)) {
        }
        (void)raise(SIGKILL);
    }
    assert_int_equal(waitpid(child, NULL, 0), child);
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    run(ledger, &log, 2);
    ledger_close(ledger);
    return log.requests;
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
    struct log log = {0};
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    assert_null(ledger_fault(ledger));
    assert_memory_not_equal(ledger_book(ledger)->head.id, old->head.id, BOOK_ID_BYTES);
    assert_int_equal(book_open_batch(ledger_book(ledger))->rows_count, 0);
    run(ledger, NULL, 2);
    ledger_close(ledger);
    ledger = ledger_open(place->folder, ARCHIVE_BYTES); /* nobody took it: the next process tells it, too */
    run(ledger, &log, 5);
    assert_true(log.requests == 4 && log.numbers[0] == 1);
    assert_memory_equal(log.ids[0], old->head.id, BOOK_ID_BYTES);
    ledger_close(ledger);
    buf_free(&content);
}

static void a_damaged_file_is_no_obstacle(void **state)
{
    const struct place *place = *state;
    struct error error;
    assert_int_equal(file_write_atomic(place->path, BYTES_LITERAL("not a ledger"), 0600, &error), STATUS_OK);
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    assert_null(ledger_fault(ledger));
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
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
    ledger_close(ledger);
    FILE *file = fopen(place->path, "r+");
    assert_true(file != NULL && fseek(file, offsetof(struct book, former_purses), SEEK_SET) == 0);
    assert_true(fwrite(&former, sizeof(former), 1, file) == 1 && fclose(file) == 0);
    assert_int_equal(truncate(place->path, offsetof(struct book, purses)), 0);
    for (uint64_t held = 70; held >= 60; held -= 10) { /* they are moved once */
        struct wallet wallet;
        struct wallet_hold hold = {.owners = {"tenant/t"}, .budgets = {1 << PURSE_DAY}};
        ledger = ledger_open(place->folder, ARCHIVE_BYTES);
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
    struct ledger *ledger = ledger_open(place->folder, ARCHIVE_BYTES);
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
        ledger = ledger_open(place->folder, ARCHIVE_BYTES);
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
        cmocka_unit_test_setup_teardown(usage_since_a_backup_counts_once_after_each_restore, make_place, remove_place),
        cmocka_unit_test_setup_teardown(a_journal_that_the_log_may_have_forgotten_is_not_sent_again, make_place,
                                        remove_place),
        cmocka_unit_test_setup_teardown(a_long_outage_never_fills_the_book, make_place, remove_place),
        cmocka_unit_test_setup_teardown(the_oldest_delivered_usage_goes_and_the_rest_still_counts, make_place,
                                        remove_place),
        cmocka_unit_test_setup_teardown(a_file_that_comes_late_gets_what_was_counted_meanwhile, make_place,
                                        remove_place),
        cmocka_unit_test_setup_teardown(a_book_that_0_8_0_has_set_aside_is_told, make_place, remove_place),
    };
    if (crypto_init() != STATUS_OK) {
        return 1;
    }
    log_set_level(LOG_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
