/* router/request/failover.c: see failover.h. */
#include "router/request/failover.h"

static const struct rule {
    unsigned use;
    unsigned most;      /* that may be used after this retry */
    unsigned abilities; /* of which the stream needs one */
    enum failover_step otherwise;
} rules[] = {
    /* A restart would throw away the work of a healthy server. */
    [FAILOVER_VOLUNTARY] = {0, FAILOVER_BOUND, STREAM_PAUSE, FAILOVER_STAYS},
    /* The request itself may be what keeps a replica silent. The other half is for a real failure after that. */
    [FAILOVER_DOUBT] = {8, FAILOVER_BOUND / 2, STREAM_RESTART | STREAM_PAUSE, FAILOVER_STAYS},
    [FAILOVER_SENT_AWAY] = {0, FAILOVER_BOUND, STREAM_RESTART | STREAM_RESUME, FAILOVER_FAILS},
    /* A bad network breaks a link many times in a row. router_suspects stops a request that kills engines much sooner. */
    [FAILOVER_LOSS] = {1, FAILOVER_BOUND - 1, STREAM_RESTART | STREAM_RESUME, FAILOVER_FAILS},
    [FAILOVER_DROP] = {4, FAILOVER_BOUND - 1, STREAM_RESTART | STREAM_RESUME, FAILOVER_FAILS},
    [FAILOVER_FAULT] = {16, FAILOVER_BOUND - 1, STREAM_RESTART | STREAM_RESUME, FAILOVER_FAILS},
};

enum failover_step failover_decide(unsigned abilities, enum failover_cause cause, unsigned used)
{
    const struct rule *rule = &rules[cause];
    if ((abilities & rule->abilities) == 0 || used + rule->use > rule->most) {
        return rule->otherwise;
    }
    /* Beginning again gives the undisturbed answer in any case, so it comes first. */
    return (abilities & rule->abilities & STREAM_RESTART) != 0 ? FAILOVER_RESTARTS : FAILOVER_RESUMES;
}

unsigned failover_use(enum failover_cause cause)
{
    return rules[cause].use;
}
