/* budget_without: takes one rule of budgets out of the state machine, the leader or the routers of a budget_world. The linker
 * gives us their calls (--wrap, CMakeLists.txt), so the product has no switch for it. */
#ifndef SHOAL_TESTS_UNIT_COORDINATOR_ACCOUNTING_BUDGET_WITHOUT_H
#define SHOAL_TESTS_UNIT_COORDINATOR_ACCOUNTING_BUDGET_WITHOUT_H

enum budget_flaw {
    FLAW_NONE,
    FLAW_LOG_TAKES_ANY_VERSION,
    FLAW_ROUTER_TAKES_ANY_ANSWER,
    FLAW_KILLED_ROUTER_FORGETS,
    FLAW_SILENCE_FREES_PURSES,
    /* After a restore. */
    FLAW_NO_RESTATING,
    FLAW_FORMER_LOG_STILL_COUNTS,
    FLAW_ANY_LEDGER_SPEAKS,
    FLAW_LARGER_CEILING_WINS,
};

extern enum budget_flaw budget_flaw;

#endif
