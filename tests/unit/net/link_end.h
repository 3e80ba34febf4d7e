/* link_end: one end of a connection for the tests of net/link/link: a link and what its callbacks saw. Both ends live in the
 * test's process, which turns their wheels in UNTIL. What fails, fails the test. */
#ifndef SHOAL_TESTS_UNIT_NET_LINK_END_H
#define SHOAL_TESTS_UNIT_NET_LINK_END_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/clock.h"
#include "net/link/link_internal.h"

enum { DEADLINE_US = 20000000, KIND = LINK_KIND_USER + 1 };

/* One end, and what its callbacks saw. */
struct end {
    struct link *link;
    struct link_peer *peer; /* the last that joined */
    unsigned joined, messages, lost, closed, beats;
    enum status why;
    char reason[120];
    uint64_t tag, at, tags_sum;
    uint8_t *data;
    size_t length;
};

#define UNTIL(a, b, condition)                                                                                         \
    do {                                                                                                               \
        const uint64_t until_end_us = clock_mono_us() + DEADLINE_US;                                                   \
        while (!(condition) && clock_mono_us() < until_end_us) {                                                       \
            (void)link_wait((a)->link, 1000, 0);                                                                       \
            if ((b) != NULL)                                                                                           \
                (void)link_wait((b)->link, 1000, 0);                                                                   \
        }                                                                                                              \
        if (!(condition))                                                                                              \
            fail_msg("line %d: still not: %s", __LINE__, #condition);                                                  \
    } while (0)

struct link_config config_of(struct end *end, uint32_t member);
void open_end(struct end *end, const struct link_config *config);
void close_end(struct end *end);
struct link_peer *dial(struct end *from, const struct end *to);
/* Two that have joined: `a` dialled. */
void open_pair(struct end *a, struct end *b);

uint8_t *random_bytes(size_t length, uint64_t seed);

#endif
