/* problems/status_problems: what needs an operator's attention, each with the command to run next. `shoal status` and
 * the web console both show this list. Pure.
 *
 * Members or replicas with the same trouble are one problem. Members come before models and requests, and within a kind the largest
 * comes first. No command that is suggested changes anything. */
#ifndef SHOAL_PROBLEMS_STATUS_PROBLEMS_H
#define SHOAL_PROBLEMS_STATUS_PROBLEMS_H

#include "base/array.h"
#include "base/buf.h"
#include "proto/proto.h"

enum { STATUS_CRASH_S = 600 }; /* for so long a crash is a problem */

struct status_problem {
    const struct problem_kind {
        const char *name, *noun; /* "crash", and what its names are: "Replica" */
        bool has_logs;           /* under those names */
    } * kind;
    ARRAY(struct proto_name) names; /* at least one; they point into the status */
    struct buf text, next;          /* one line each, safe for a terminal */
    size_t subject_length;          /* of "Nodes n1, n2: " at the start of the text; 0: it has none */
    uint64_t weight;
    bool is_critical; /* otherwise a warning */
    bool differs;     /* not all have the first one's text */
};

struct status_problems {
    struct status_problem **items;
    size_t count, capacity;
    bool *is_row_named; /* for each row of the status, whether a problem names it */
};

struct problem_rules {
    const char *flags;          /* they end each command: " --cluster prod"; may be NULL */
    unsigned tolerated_percent; /* of a tenant's requests may fail, unless they went to a model that is failing */
    bool ignores_keyless;       /* refusals of requests without a known key, such as a port scanner's */
};

struct status_problems status_problems_of(const struct proto_status *status, struct problem_rules rules);
void status_problems_free(struct status_problems *problems);
/* Whether nobody asked for this state of a member or replica. */
bool status_problems_is_bad(struct bytes state);

#endif
