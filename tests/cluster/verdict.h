/* verdict: what one history came to. It is in shared memory, where the process that started the history reads it. */
#ifndef SHOAL_TESTS_CLUSTER_VERDICT_H
#define SHOAL_TESTS_CLUSTER_VERDICT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/status.h"

enum { VERDICT_STATES_MAX = 32 };

/* Why a request was allowed to fail, whether it did or not. */
enum verdict_excuse {
    VERDICT_STRICT, /* it was not */
    VERDICT_ROUTER,
    VERDICT_CHANGE,
    VERDICT_NO_ENGINE,
    VERDICT_OVERLOAD,
    VERDICT_LEASE,
    VERDICT_EXCUSES
};

struct verdict {
    char promise[16], detail[4096]; /* the first that was broken; "": none */
    uint64_t end_us, answers;
    uint64_t requests[VERDICT_EXCUSES];
    uint64_t fingerprint; /* equal for equal histories */
    uint32_t
        pairs[VERDICT_STATES_MAX]; /* for each state of pairs.h, a bit for each that a model had at the same time */
};
extern struct verdict *verdict;

/* Ends the history unless the condition holds or the promise is ignored. docs/internals/simulator.md lists the promises by these names. */
#define PROMISE(name, condition, ...)                                                                                  \
    ((condition) || verdict_ignores(name) ? (void)0 : verdict_break(name, __VA_ARGS__))
bool verdict_ignores(const char *promise);
_Noreturn void verdict_break(const char *promise, const char *format, ...) PRINTF_LIKE(2, 3);

#endif
