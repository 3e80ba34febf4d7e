/* rules: the rules of waiting as oracles, which judge a cell of the grid by what its clients get.
 *
 * In each cell a *rival* fills the fleet. Then a *claimant* sends a request now and then, and at last floods the fleet too. With four
 * routers, the rival uses three of them and the claimant the fourth.
 *
 *   1. Whoever holds least goes next. A holder that wants more gets at least three quarters of its share of what is short. The share is a half
 *      for two tenants or keys, a ninth for flex, and nothing for a batch.
 *   2. What is lent comes back. The claimant begins within about a second beside flex or a batch, and 2 s later beside an equal. An equal's
 *      stream stands still for 15 s at most, flex goes on finishing answers, and every answer is whole.
 *   3. Nobody waits beside capacity. Clients get at least 95 % of the work that they get if all of them have one key; where caches run out, on the mean.
 *
 * test_rules.c has rule 4, on the wait's limit. Rule 5, on scaling, is in the tests of sched/placement/scale. */
#ifndef SHOAL_TESTS_UNIT_WAITING_RULES_H
#define SHOAL_TESTS_UNIT_WAITING_RULES_H

#include <stdbool.h>
#include <stdint.h>

/* What runs out, who competes, the rival's answers, the routers and the engine. */
enum { RULES_CELLS = 4 * 4 * 2 * 2 * 2 };

/* Prints a line with the cell's figures, and the rules that it breaks. Higher numbers play the same cells with other seeds. */
bool rules_hold(uint64_t number);

#endif
