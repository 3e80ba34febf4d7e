/* lab_leader: the leading coordinator's side of budgets, for a lab (lab.h). */
#ifndef SHOAL_TESTS_UNIT_ROUTER_LAB_LEADER_H
#define SHOAL_TESTS_UNIT_ROUTER_LAB_LEADER_H

#include "tests/unit/router/lab.h"

enum { WALL_S = 1700000000 /* of the lab's requests */, HOUR = WALL_S / 3600 };

/* A leader for a router that is alone: it has the whole limit, of any purse. */
struct leader {
    struct lab *lab;
    uint64_t limit, index;
    uint64_t ceiling, spent; /* of the last purse that was asked for */
    uint64_t unspent;        /* that others hold */
    bool is_released;        /* the router's ledger, until it asks with another one */
    uint8_t ledger[BOOK_ID_BYTES];
};

bool lab_leader_answer(struct leader *leader); /* false: the router has asked nothing */

#endif
