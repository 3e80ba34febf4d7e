/* load: a fleet and its clients, which a seed draws or a test writes.
 *
 * To be cheap, a load has a fifth of the tokens of a real one, and each of them takes five times as long (world.h). */
#ifndef SHOAL_TESTS_UNIT_WAITING_LOAD_H
#define SHOAL_TESTS_UNIT_WAITING_LOAD_H

#include "tests/unit/waiting/world.h"

enum { LOAD_KINDS_MAX = 5, LOAD_KEYS_MAX = 200 };

/* One kind of client. Lengths and pauses vary by half of their mean. */
struct load_kind {
    const char *name;
    uint32_t prompt_tokens, answer_tokens;
    uint32_t turns, turn_tokens; /* of a conversation, and what each later turn adds to the last answer; 0: one turn */
    double pause_s;
    double patience_s;      /* for a first token; 0: no limit */
    unsigned clients;       /* who begin one conversation after another, */
    double per_s;           /* or else the rate at which clients come for one */
    bool is_batch;          /* its clients are the lines that may be open; directly, a script sends them */
    unsigned burst;         /* so many clients come at once, at that rate in all; 0 means 1 */
    uint32_t system_tokens; /* with which all of its conversations begin, before their prompt_tokens */
    unsigned first_adapter, adapters;
    unsigned owner; /* below LOAD_KINDS_MAX; kinds with the same owner share their keys, tenant and tier */
    unsigned keys;  /* 0 means 1 */
    unsigned tenant;
    uint64_t tier; /* enum proto_tier */
};

struct load {
    struct world fleet;
    double seconds; /* for which clients ask; open requests are then played to their ends */
    struct load_kind kinds[LOAD_KINDS_MAX];
    unsigned kinds_count;
    unsigned timing; /* each has the same requests, but they come a few passes later, and the turn begins elsewhere */
    bool is_floor;   /* the bare servers, at the next timing, take the place of shoal */
};

struct load load_draw_steady(uint64_t seed); /* equal servers, no bursts, and no system prompts */
struct load load_draw(uint64_t seed);        /* the same load, to which the seed may add those */
void load_print(const struct load *load);

#endif
