/* budget_world_left.c: what is left in a budget_world, for tests and for people. */
#include <string.h>

#include "tests/unit/coordinator/accounting/budget_world.h"
#include "tests/unit/coordinator/commands.h"

/* What the log has as spent, and as held by ledgers that no router has any more. */
static uint64_t gone_of(const struct world *world, size_t budget)
{
    const struct fsm_window *window =
        fsm_window(&world->truth, bytes_of_text(world_budgets[budget].owner), world_budgets[budget].kind,
                   purse_window(world_budgets[budget].kind, world->hour));
    uint64_t gone = 0;
    for (size_t i = 0; window != NULL && i < window->purses_count; i++) {
        bool is_lost = true;
        for (size_t j = 0; j < WORLD_ROUTERS; j++)
            is_lost = is_lost && memcmp(wallet_ledger(&world->routers[j].wallet).data, window->purses[i].ledger,
                                        BOOK_ID_BYTES) != 0;
        gone += is_lost ? window->purses[i].purse.ceiling : window->purses[i].purse.spent;
    }
    return gone;
}

uint64_t world_left(const struct world *world, size_t customer)
{
    uint64_t left = UINT64_MAX;
    for (size_t i = 0; i < WORLD_BUDGETS; i++) {
        const struct fsm_budget *budget =
            fsm_budget(&world->truth, bytes_of_text(world_budgets[i].owner), world_budgets[i].kind);
        const bool applies = strcmp(world_budgets[i].owner, world_customers[customer][0]) == 0 ||
                             strcmp(world_budgets[i].owner, world_customers[customer][1]) == 0;
        if (applies && budget != NULL)
            left = MIN_OF(left, budget->limit - MIN_OF(budget->limit, gone_of(world, i)));
    }
    return left;
}

static void print_purse(const struct world *world, size_t budget, const struct fsm_purse *purse)
{
    const struct bytes id = bytes_of(purse->ledger, BOOK_ID_BYTES);
    size_t router = 0;
    while (router < WORLD_ROUTERS && !bytes_equal(wallet_ledger(&world->routers[router].wallet), id))
        router++;
    print_error("    spent %llu, ceiling %llu, version %llu%s, ", (unsigned long long)purse->purse.spent,
                (unsigned long long)purse->purse.ceiling, (unsigned long long)purse->purse.version.index,
                fsm_ledger(&world->truth, id)->closed ? ", closed" : "");
    if (router < WORLD_ROUTERS)
        print_error("router %zu holds %llu\n", router,
                    (unsigned long long)wallet_held(&world->routers[router].wallet, world_budgets[budget].owner,
                                                    world_budgets[budget].kind,
                                                    purse_window(world_budgets[budget].kind, world->hour)));
    else
        print_error("lost\n");
}

void world_print(const struct world *world)
{
    for (size_t i = 0; i < world->truth.ledgers.count; i++) {
        const struct fsm_ledger *ledger = FSM_AT(world->truth.ledgers, fsm_ledger, i);
        if (ledger->awaited)
            print_error("ledger %s of %s has not said what it holds\n", ledger->name, ledger->router);
    }
    for (size_t i = 0; i < WORLD_BUDGETS; i++) {
        const struct bytes owner = bytes_of_text(world_budgets[i].owner);
        const struct fsm_budget *budget = fsm_budget(&world->truth, owner, world_budgets[i].kind);
        const struct fsm_window *window =
            fsm_window(&world->truth, owner, world_budgets[i].kind, purse_window(world_budgets[i].kind, world->hour));
        print_error("%s, kind %d: limit %lld\n", world_budgets[i].owner, (int)world_budgets[i].kind,
                    budget != NULL ? (long long)budget->limit : -1);
        for (size_t j = 0; window != NULL && j < window->purses_count; j++)
            print_purse(world, i, &window->purses[j]);
    }
}
