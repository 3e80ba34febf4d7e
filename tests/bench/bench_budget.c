/* bench_budget: what a budget costs a request at a router that has money at hand.
 *
 * Usage: bench_budget [--tenants N] [--requests N]  Each request has two budgets of its tenant and one of its key: it reserves
 * its input and the first 256 tokens, spends 100 tokens one by one, and gives back what is left. Printed: the CPU time of all
 * that, and of the part before the request leaves for an engine, in µs.
 */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "router/accounting/wallet.h"

enum { INPUT = 1000, AHEAD = 256, OUTPUT = 100, PRICE = 15000, HOUR = 24 * 40, TENANTS_MAX = WALLET_PURSES_FIRST / 3 };

struct bench_options {
    int64_t tenants, requests;
};

static const struct opts_entry ENTRIES[] = {
    {"tenants", 't', OPTS_INT, offsetof(struct bench_options, tenants), "300", 1, TENANTS_MAX, NULL, "N",
     "who have budgets"},
    {"requests", 'r', OPTS_INT, offsetof(struct bench_options, requests), "200000", 1, 100000000, NULL, "N",
     "of them all"},
};
static const struct opts OPTS = {.usage = "bench_budget [options]",
                                 .summary = "Measures what budgets cost a router.",
                                 .entries = ENTRIES,
                                 .entries_count = COUNT_OF(ENTRIES)};

static double thread_us(void)
{
    struct timespec now;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now) == 0);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec * 1e-3;
}

static void name_owners(struct wallet_hold *hold, int64_t tenant)
{
    *hold = (struct wallet_hold){.budgets = {1 << PURSE_DAY | 1 << PURSE_MONTH, 1 << PURSE_TOTAL_TOKENS}};
    (void)snprintf(hold->owners[0], OWNER_NAME_BYTES, "tenant/team-%" PRId64, tenant);
    (void)snprintf(hold->owners[1], OWNER_NAME_BYTES, "key/%012" PRIx64, tenant);
}

static struct wallet_sum cost_of(uint64_t tokens)
{
    return (struct wallet_sum){.money = tokens * PRICE, .tokens = tokens};
}

/* Every purse that is asked for gets more than will be spent. */
static void answer(struct wallet *wallet, uint64_t now_us, uint64_t *index)
{
    struct proto_purse_ask asked;
    if (!wallet_ask(wallet, now_us, &asked)) {
        return;
    }
    struct proto_purse_state *states = mem_new_array(struct proto_purse_state, asked.wishes_count + 1);
    for (size_t i = 0; i < asked.wishes_count; i++) {
        states[i].purse = asked.wishes[i].purse;
        states[i].purse.incarnation = 1;
        states[i].purse.index = ++*index;
        states[i].purse.ceiling = UINT64_MAX / 8;
    }
    const struct proto_purse_answer message = {.incarnation = 1,
                                               .hour = HOUR,
                                               .purses = states,
                                               .purses_count = asked.wishes_count,
                                               .sequence = asked.sequence};
    wallet_take(wallet, &message);
    mem_free(states);
}

/* Until every tenant has its purses. */
static void fill(struct wallet *wallet, int64_t tenants)
{
    uint64_t now_us = WALLET_ASK_US, index = 0;
    for (int64_t tenant = 0; tenant < tenants; tenant++) {
        struct wallet_hold hold;
        name_owners(&hold, tenant);
        while (!wallet_reserve(wallet, &hold, cost_of(INPUT + AHEAD), now_us)) {
            answer(wallet, now_us, &index);
            now_us += WALLET_ASK_US;
        }
        wallet_leave(wallet, &hold);
    }
}

int main(int argc, char **argv)
{
    struct bench_options options = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!opts_take(&OPTS, "bench_budget", argc, argv, &options, &positional, &positional_count, &exit_code)) {
        return exit_code;
    }
    struct book *book = mem_new(struct book);
    struct wallet wallet;
    double begin_us = 0, all_us = 0;
    wallet_open(&wallet, book->purses, book->head.id);
    fill(&wallet, options.tenants);
    for (int64_t i = 0; i < options.requests; i++) {
        struct wallet_hold hold;
        name_owners(&hold, i * 7919 % options.tenants);
        const double before_us = thread_us();
        CHECK(wallet_reserve(&wallet, &hold, cost_of(INPUT + AHEAD), WALLET_ASK_US));
        begin_us += thread_us() - before_us;
        wallet_spend(&wallet, &hold, cost_of(INPUT));
        for (int token = 0; token < OUTPUT; token++) {
            wallet_spend(&wallet, &hold, cost_of(1));
        }
        wallet_leave(&wallet, &hold);
        all_us += thread_us() - before_us;
    }
    printf("{\"tenants\": %" PRId64 ", \"begin_us\": %.3f, \"request_us\": %.3f, \"token_us\": %.4f}\n",
           options.tenants, begin_us / (double)options.requests, all_us / (double)options.requests,
           (all_us - begin_us) / (double)options.requests / OUTPUT);
    wallet_close(&wallet);
    mem_free(book);
    return 0;
}
