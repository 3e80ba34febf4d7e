/* A router may be killed between any two instructions: its page holds, what clients got is counted, and no ceiling is above
 * what the log has. A traced child does one instruction after the other, and each state of the page is opened as the next
 * process would. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "router/accounting/wallet.h"

enum { HOUR = 24 * 40, DAY = 40, SECOND_US = 1000000, SKIPPED = 77, STATES_MIN = 5 };

/* What outlives the child. */
struct shared {
    _Alignas(64) uint8_t page[BOOK_PURSES_BYTES];
    volatile uint64_t sent;        /* to clients: after it was counted */
    volatile uint64_t log_ceiling; /* raised before the router's, lowered after it */
};

static struct wallet wallet;
static struct wallet_hold hold;
static const uint8_t ledger[BOOK_ID_BYTES] = {1};
static struct shared *shared;
static uint64_t now_us = 5 * SECOND_US;

static void take(uint64_t index, uint64_t ceiling, bool is_short)
{
    struct proto_purse_state state = {.purse = {.owner = BYTES_LITERAL("tenant/t"),
                                                .kind = PURSE_DAY,
                                                .window = DAY,
                                                .incarnation = 1,
                                                .index = index,
                                                .spent = 0,
                                                .ceiling = ceiling},
                                      .is_short = is_short};
    const struct proto_purse_answer answer = {
        .incarnation = 1, .hour = HOUR, .purses = &state, .purses_count = 1, .sequence = now_us};
    wallet_take(&wallet, &answer);
}

static void ask(struct proto_purse_ask *out)
{
    now_us += SECOND_US / 2;
    CHECK(wallet_ask(&wallet, now_us, out));
}

static void spend(uint64_t amount)
{
    wallet_spend(&wallet, &hold, (struct wallet_sum){.money = amount});
    shared->sent += amount;
}

/* Each SIGSTOP begins a step that the parent looks at. */
static void live(void)
{
    struct proto_purse_ask asked;
    CHECK(wallet_reserve(&wallet, &hold, (struct wallet_sum){.money = 50}, now_us));
    (void)raise(SIGSTOP);
    spend(10);
    (void)raise(SIGSTOP);
    shared->log_ceiling = 150;
    take(2, 150, false);
    (void)raise(SIGSTOP);
    spend(20);
    take(2, 150, true);
    (void)raise(SIGSTOP);
    ask(&asked); /* gives back what is not reserved */
    shared->log_ceiling = asked.wishes[0].purse.ceiling;
    (void)raise(SIGSTOP);
    shared->log_ceiling = 90;
    take(3, 90, false);
    _exit(0);
}

/* What the next process finds. */
static void check_page(void)
{
    static _Alignas(64) uint8_t copy[BOOK_PURSES_BYTES];
    struct wallet next;
    struct proto_purse_ask asked;
    memcpy(copy, shared->page, sizeof(copy));
    assert_true(wallet_is_sound(copy));
    wallet_open(&next, copy, ledger);
    assert_true(wallet_ask(&next, 100 * SECOND_US, &asked));
    const struct proto_purse purse = asked.wishes[0].purse;
    assert_in_range(purse.spent, shared->sent, shared->sent + 20);
    assert_in_range(purse.ceiling, purse.spent, shared->log_ceiling);
    assert_true(purse.index != 1 || purse.ceiling == 100);
    wallet_close(&next);
}

/* One instruction at a time, until the child stops by itself or has made no difference for long; then up to its next stop.
 * How many states there were. */
static size_t follow_step(pid_t child, int *status)
{
    enum { HEAD = WALLET_HEAD_BYTES + WALLET_PURSE_BYTES, LONG = 20000 };
    uint8_t before[HEAD];
    size_t states = 0;
    memcpy(before, shared->page, HEAD);
    for (size_t idle = 0; idle < LONG; idle++) {
        assert_int_equal(ptrace(PTRACE_SINGLESTEP, child, NULL, NULL), 0);
        assert_int_equal(waitpid(child, status, 0), child);
        if (!WIFSTOPPED(*status) || WSTOPSIG(*status) != SIGTRAP)
            return states;
        if (memcmp(before, shared->page, HEAD) != 0) {
            memcpy(before, shared->page, HEAD);
            check_page();
            states++;
            idle = 0;
        }
    }
    assert_int_equal(ptrace(PTRACE_CONT, child, NULL, NULL), 0);
    assert_int_equal(waitpid(child, status, 0), child);
    return states;
}

static void test_killed_anywhere(void **state)
{
    (void)state;
    shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert_true(shared != MAP_FAILED);
    struct proto_purse_ask asked;
    wallet_open(&wallet, shared->page, ledger);
    hold = (struct wallet_hold){.owners = {"tenant/t"}, .budgets = {1 << PURSE_DAY}};
    assert_false(wallet_reserve(&wallet, &hold, (struct wallet_sum){.money = 50}, now_us));
    ask(&asked);
    take(0, 0, false); /* the hour */
    assert_false(wallet_reserve(&wallet, &hold, (struct wallet_sum){.money = 50}, now_us));
    ask(&asked);
    shared->log_ceiling = 100;
    take(1, 100, false);
    const pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        if (ptrace(PTRACE_TRACEME, 0, NULL, NULL) != 0)
            _exit(SKIPPED);
        live();
    }
    int status;
    size_t states = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    if (WIFEXITED(status) || ptrace(PTRACE_SETOPTIONS, child, NULL, PTRACE_O_EXITKILL) != 0) {
        print_message("this machine lets nobody trace\n");
        exit(SKIPPED);
    }
    while (WIFSTOPPED(status))
        states += follow_step(child, &status);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    check_page();
    assert_true(states >= STATES_MIN);
    wallet_leave(&wallet, &hold);
    wallet_close(&wallet);
    assert_int_equal(munmap(shared, sizeof(*shared)), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_killed_anywhere)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
