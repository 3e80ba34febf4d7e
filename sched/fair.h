/* sched/fair: the account of who holds what, and so of who goes next.
 *
 * Each stream has a *seat* in it. The *holders* of seats form a tree, in which siblings share by their weights:
 *
 *   all ─┬─ clients ─┬─ priority (8) ── tenants (their weights) ── keys (1)
 *        │           └─ lower (1) ─┬─ default (8 to 1) ── …
 *        │                         └─ flex (1) ── …
 *        └─ batches (0) ── …
 *
 * A holder's *usage* is the time for which it has had what was short, over its weight. While the account is full, that is the larger of its
 * shares of slots and of KV memory. Otherwise it is the computation of prompts. Of those who wait, the sibling with the least usage goes
 * next. In a full account, what its seats hold or will grow to counts too, for as long as seats usually last. A lower tier also counts the seat that it asks
 * for, so it never delays a higher one that uses little.
 *
 * Among keys that want about the same, that order would only lengthen the longest waits. So a tenant's *light* keys go in order of arrival, and
 * the first of them competes with the *heavy* ones. A key is heavy if it has lately used more than all the others together, or if it has
 * four times as many streams as a key that waits, and such keys have half of the tenant's streams. Tenants and tiers always count as heavy.
 *
 * Whoever begins to wait starts where the sibling that waits already was before its last prompt, so nothing is saved up (Sheng et al., VTC, OSDI 2024). A holder
 * without seats is forgotten once its siblings have caught up with it, so memory follows the open streams and not the number of keys.
 *
 * A replica's account decides the shares, since the streams of all routers meet there. A router's only orders its queue. Pure; seats are
 * embedded in their owners. */
#ifndef SHOAL_SCHED_FAIR_H
#define SHOAL_SCHED_FAIR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"

enum { FAIR_HIGHER = 8 };

/* The tiers that a client can have; the lower the sooner. */
enum fair_class { FAIR_PRIORITY, FAIR_DEFAULT, FAIR_FLEX, FAIR_CLASSES };
#define FAIR_BATCH FAIR_CLASSES

/* Whose a stream is. */
struct fair_claim {
    enum fair_class tier; /* or FAIR_BATCH */
    uint32_t weight;      /* of its tenant; 0 means 1 */
    uint64_t tenant, key;
    bool pauses;               /* it may be paused, and others may be for it: sched/engine/pause */
    double waited_s, paused_s; /* so far */
    uint32_t key_streams;      /* that its key has open in its router */
};

/* A seat that STARTS holds its room, and still waits for its prompt to be computed. */
enum fair_state { FAIR_RESTS = 0, FAIR_WAITS = 1, FAIR_HOLDS = 2, FAIR_STARTS = FAIR_WAITS | FAIR_HOLDS };

struct fair_holder {
    struct fair_holder *parent;
    struct list sibling, children;
    struct list queue; /* a key's seats that wait, by rank */
    uint64_t name;
    double weight;
    bool is_lower;                    /* than its sibling's tier */
    uint32_t seats, waiting, streams; /* the last are those that hold, */
    uint64_t tokens;                  /* with so many tokens */
    double end_tokens;                /* with which its streams usually end */
    uint32_t active;                  /* children that have seats */
    uint32_t key_streams;             /* as its last claim has told; 0: it is not a key */
    uint32_t lightest;                /* the fewest streams of any of its keys that waits */
    bool is_even;                     /* the keys that have far more streams than that have less than half of all */
    double usage_s;
    double recent_s; /* what it has used in the last seconds, whatever its weight */
    double last_s;   /* that its last prompt added */
    double level_s;  /* the usage with which a child begins to wait, at least */
};

struct fair_seat {
    /* The owner sets these. */
    struct fair_claim claim;
    int64_t rank;  /* among the seats of its key, and of light keys; the lowest goes first */
    double cost_s; /* of its prompt */

    int64_t came_rank; /* sched/waiting: its rank without its prefill, */
    double left_s;     /* and what is left of that */

    struct fair *account; /* NULL: it is in none */
    struct fair_holder *key;
    struct list node, in_queue;
    enum fair_state state;
    uint32_t tokens;
    double held_s;   /* since when it holds */
    double served_s; /* when it came, or last got a token */
    bool has_begun, is_paused;
};

struct fair {
    /* The owner keeps these up to date. */
    bool is_full;                   /* streams wait for a slot or for KV memory */
    double slot_share, token_share; /* of the whole, that a stream and a token take */

    struct fair_holder all;
    struct map holders;
    struct list seats; /* the oldest first */
    uint32_t keys;     /* that have seats; a key counts once for each tier */
    double now_s;
    double freed_s;           /* when a stream that held a seat last ended */
    double held_s, lasts_s;   /* the sum of the seats' held_s, and how long seats usually last */
    double default_weight;    /* beside flex */
    struct fair_seat *urgent; /* it goes next whatever its holder has; NULL: none does */
};

void fair_init(struct fair *account);
void fair_free(struct fair *account); /* seats that are left are in no account afterwards */
void fair_pass(struct fair *account, double seconds);

void fair_enter(struct fair *account, struct fair_seat *seat); /* it RESTS */
void fair_set(struct fair_seat *seat, enum fair_state state, uint32_t tokens);
void fair_set_rank(struct fair_seat *seat, int64_t rank);
void fair_note_token(struct fair_seat *seat, uint32_t tokens);  /* it HOLDS, and has so many now */
void fair_charge(const struct fair_seat *seat, double seconds); /* of computing its prompt */
void fair_leave(struct fair_seat *seat); /* this and fair_set ignore a seat that is in no account */

/* Of the waiting seats that the filter takes; NULL: there is none. */
typedef bool fair_filter(const struct fair_seat *seat, const void *context);
struct fair_seat *fair_next(const struct fair *account, fair_filter *filter, const void *context);
/* Whether the account decides its turns. The light keys of a tenant go by rank among themselves. */
bool fair_is_heavy(const struct fair_holder *holder);
bool fair_compete(const struct fair_seat *one, const struct fair_seat *another); /* their sides are not both light */
bool fair_ranks_before(const struct fair_seat *first,
                       const struct fair_seat *second); /* of one key, or of light ones */
/* By their holders' turns, if that of `second` had been charged prepaid_s less. False for two seats of one key. */
bool fair_goes_before(const struct fair_seat *first, const struct fair_seat *second, double prepaid_s);

/* All waiting seats, in the order in which they would be served if no others came; the caller frees them. */
struct fair_turn {
    struct fair_seat *seat;
    double at_s;
};
struct fair_turn *fair_order(const struct fair *account);
/* How many of them would go before a new one. */
double fair_ahead(const struct fair *account, const struct fair_claim *claim);

/* Of so many tokens for all, how many more the claim's key may hold; less than 0 if it holds too many. Each sibling of its holders keeps
 * what it has up to its share, and unless it is a lower tier, one of its seats in any case. */
double fair_room(const struct fair *account, const struct fair_claim *claim, double tokens);

/* The holder of `seat` that is a sibling of a holder of `other`, or the key that both have. */
const struct fair_holder *fair_side(const struct fair_seat *seat, const struct fair_seat *other);
/* What that side holds, over its weight, if the seat holds its room or if it does not. */
double fair_share(const struct fair_seat *seat, const struct fair_seat *other, bool holds);

#endif
