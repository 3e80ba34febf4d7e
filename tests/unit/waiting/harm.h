/* harm: judges whether any client of a load is worse off with shoal than with the bare servers.
 *
 * docs/internals/waiting.md states the three rules. */
#ifndef SHOAL_TESTS_UNIT_WAITING_HARM_H
#define SHOAL_TESTS_UNIT_WAITING_HARM_H

#include "tests/unit/waiting/load.h"

enum harm_time { HARM_TTFT, HARM_GAP, HARM_FINISH, HARM_TIMES };
enum harm_resource { HARM_COMPUTE, HARM_SLOTS, HARM_MEMORY, HARM_RESOURCES };
enum harm_rule { HARM_WASTE, HARM_WORSE, HARM_BILL, HARM_RULES };

/* What one kind of client got in one run. */
struct harm_got {
    unsigned requests; /* without the shed ones */
    unsigned finished, shed;
    unsigned interrupted, overbilled, underbilled; /* by a pause or a move */
    unsigned keys;
    double work_s;
    double held_s[HARM_RESOURCES]; /* for which it had a whole server's worth */
    double p90_s[HARM_TIMES], longest_s[HARM_TIMES];
    double mean_s;      /* to finish */
    double overtaken_s; /* the most by which a request of the same key came later, and still began earlier */
};

struct harm {
    struct harm_got shoal[LOAD_KINDS_MAX], direct[LOAD_KINDS_MAX];
    double work;                /* over that of the direct run */
    double factors[HARM_RULES]; /* by which each rule's limit is exceeded; up to 1, the rule holds */
    bool has_held;
    const char *who, *what; /* the kind and the figure that decide HARM_WORSE */
    /* What a load adds to the three means of docs/internals/waiting.md. */
    double waste;  /* the share of the direct run's work that is lacking */
    double regret; /* by which the worst protected holder takes longer to finish */
    double
        log_time; /* the mean logarithm of those holders' times to finish, over the direct ones; NAN: there are none */
};

struct harm harm_judge(const struct load *load);
void harm_print(const struct load *load, const struct harm *harm);

#endif
