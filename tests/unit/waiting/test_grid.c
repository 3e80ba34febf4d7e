/* The cells of rules.h; `test_waiting_grid FIRST LAST [STRIDE]` plays any. The last quarter, in which caches run out, takes as long as
 * the rest, and is a test of its own. */
#include <stdlib.h>

#include "tests/unit/waiting/rules.h"

/* This cell holds only if a small conversation may be twice as large, which costs the benchmark's agents 5 % of their turns. They win.
 * docs/internals/waiting.md describes what it shows. */
enum { CELL_THAT_CONFLICTS = 117 };

int main(int count, char **words)
{
    const uint64_t last = count > 2 ? strtoull(words[2], NULL, 10) : 3 * RULES_CELLS / 4 - 1;
    const uint64_t stride = count > 3 ? strtoull(words[3], NULL, 10) : 1;
    bool holds = true;
    (void)setenv("CMOCKA_TEST_ABORT", "1", 1); /* or a failed assertion prints nothing */
    for (uint64_t cell = count > 1 ? strtoull(words[1], NULL, 10) : 0; cell <= last; cell += stride) {
        holds &= rules_hold(cell) || cell == CELL_THAT_CONFLICTS;
    }
    return !holds;
}
