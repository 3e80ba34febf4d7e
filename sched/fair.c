/* fair: see fair.h. */
#include "sched/fair.h"

#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"

#define BATCH_WEIGHT 1e-12 /* nothing, but one can divide by it */
#define RECENT_S     5.0   /* over which a holder's recent_s fades */
#define OWED_S       1.0   /* of prompts that a lower tier has had beyond its last one, which it repays */

enum { HEAVY_TIMES = 4 };

#define CHILD_OF(at)  LIST_ENTRY(at, struct fair_holder, sibling)
#define QUEUED_OF(at) LIST_ENTRY(at, struct fair_seat, in_queue)

/* ---- the tree */

/* The holders of a claim, from the top. */
struct path {
    struct branch {
        uint64_t name;
        double weight;
        bool is_lower;
    } branches[FAIR_CLASSES + 2];
    size_t count;
};

static struct path path_of(const struct fair *account, const struct fair_claim *claim)
{
    const struct branch clients = {0, 1, false};
    const struct branch higher = {0, FAIR_HIGHER, false};
    const struct branch lower = {1, 1, true};
    const struct path tiers[] = {
        [FAIR_PRIORITY] = {{clients, higher}, 2},
        [FAIR_DEFAULT] = {{clients, lower, {0, account->default_weight, false}}, 3},
        [FAIR_FLEX] = {{clients, lower, lower}, 3},
        [FAIR_BATCH] = {{{1, BATCH_WEIGHT, true}}, 1},
    };
    struct path path = tiers[claim->tier];
    path.branches[path.count++] = (struct branch){claim->tenant, MAX_OF(claim->weight, 1U), false};
    path.branches[path.count++] = (struct branch){claim->key, 1, false};
    return path;
}

#define ADDRESS(parent, name) bytes_of((const uint64_t[]){(uintptr_t)(parent), (name)}, 2 * sizeof(uint64_t))

static struct fair_holder *child_of(struct fair *account, struct fair_holder *parent, struct branch branch)
{
    struct fair_holder *child = map_get(&account->holders, ADDRESS(parent, branch.name));
    if (child == NULL) {
        child = mem_new(struct fair_holder);
        *child = (struct fair_holder){
            .parent = parent, .name = branch.name, .is_lower = branch.is_lower, .usage_s = parent->level_s};
        list_init(&child->children);
        list_init(&child->queue);
        list_push_back(&parent->children, &child->sibling);
        CHECK(map_put(&account->holders, ADDRESS(parent, branch.name), child) == STATUS_OK);
    }
    child->weight = branch.weight;
    return child;
}

static void forget(struct fair *account, struct fair_holder *holder)
{
    CHECK(holder->seats == 0 && list_empty(&holder->children));
    list_remove(&holder->sibling);
    mem_free(map_remove(&account->holders, ADDRESS(holder->parent, holder->name)));
}

void fair_init(struct fair *account)
{
    *account = (struct fair){.default_weight = FAIR_HIGHER};
    list_init(&account->all.children);
    list_init(&account->all.queue);
    list_init(&account->seats);
    map_init(&account->holders, SIZE_MAX);
}

void fair_free(struct fair *account)
{
    LIST_FOR_EACH (node, &account->seats) {
        fair_leave(LIST_ENTRY(node, struct fair_seat, node));
    }
    CHECK(account->holders.count == 0);
    map_free(&account->holders);
}

/* ---- light and heavy keys */

static uint32_t demand_of(const struct fair_holder *key)
{
    return MAX_OF(key->seats, key->key_streams);
}

static bool wants_far_more(const struct fair_holder *key)
{
    return demand_of(key) / HEAVY_TIMES >= key->parent->lightest;
}

bool fair_is_heavy(const struct fair_holder *holder)
{
    const struct fair_holder *parent = holder->parent;
    if (holder->key_streams == 0 || 2 * holder->recent_s > parent->recent_s) {
        return true;
    }
    return !parent->is_even && wants_far_more(holder);
}

bool fair_compete(const struct fair_seat *one, const struct fair_seat *another)
{
    return fair_is_heavy(fair_side(one, another)) || fair_is_heavy(fair_side(another, one));
}

bool fair_ranks_before(const struct fair_seat *first, const struct fair_seat *second)
{
    return first->is_paused != second->is_paused ? first->is_paused : first->rank < second->rank;
}

static struct fair_seat *first_of_key(const struct fair_holder *key, fair_filter *filter, const void *context)
{
    LIST_FOR_EACH (node, &key->queue) {
        if (filter == NULL || filter(QUEUED_OF(node), context)) {
            return QUEUED_OF(node);
        }
    }
    return NULL;
}

/* The only one of a tenant's light keys that competes with the heavy ones; NULL: none waits. */
static const struct fair_holder *first_light(const struct fair_holder *tenant, fair_filter *filter, const void *context)
{
    const struct fair_seat *first = NULL;
    LIST_FOR_EACH (node, &tenant->children) {
        const struct fair_seat *seat = first_of_key(CHILD_OF(node), filter, context);
        if (seat != NULL && !fair_is_heavy(seat->key) && (first == NULL || fair_ranks_before(seat, first))) {
            first = seat;
        }
    }
    return first != NULL ? first->key : NULL;
}

/* ---- usage */

static double share_of(const struct fair *account, double streams, double tokens)
{
    return fmax(streams * account->slot_share, tokens * account->token_share);
}

/* The level rises more slowly than any holder that is served all the time. Otherwise ever new keys could keep an old one waiting. */
static void use(struct fair_holder *holder, double seconds)
{
    const double usage_s = holder->weight >= 1 ? seconds / holder->weight : 0;
    holder->usage_s += usage_s;
    holder->parent->level_s += holder->is_lower ? 0 : fmax(usage_s, 0) / (FAIR_HIGHER * holder->parent->active);
}

/* Debts fade while nobody waits, and seats cause none beyond two of their lifetimes. A lower tier owes only for the seats that it still
 * holds, or for its last prompts. It would otherwise repay at a ninth of the pace what it had borrowed while nobody else wanted it. */
static void pass_children(struct fair *account, struct fair_holder *parent, double seconds)
{
    double least_s = parent->waiting > 0 ? INFINITY : parent->level_s + seconds;
    const struct fair_holder *light = first_light(parent, NULL, NULL);
    uint32_t lightest = UINT32_MAX;
    uint64_t demands[2] = {0}; /* of the other keys, and of those that want far more */
    LIST_FOR_EACH (node, &parent->children) {
        struct fair_holder *child = CHILD_OF(node);
        const double held_s = account->is_full ? seconds * share_of(account, child->streams, (double)child->tokens) : 0;
        if (child->usage_s < parent->level_s + 2 * account->lasts_s) {
            use(child, held_s);
        }
        if (child->is_lower) {
            const double share = share_of(account, MAX_OF(child->streams, 1U), (double)child->tokens);
            const double owed_s = account->is_full ? 2 * account->lasts_s * share : child->last_s + OWED_S;
            child->usage_s = fmin(child->usage_s, parent->level_s + owed_s);
        }
        child->recent_s = child->recent_s * fmax(1 - seconds / RECENT_S, 0) + held_s;
        demands[wants_far_more(child)] += child->seats > 0 ? demand_of(child) : 0;
        lightest = child->waiting > 0 ? MIN_OF(lightest, demand_of(child)) : lightest;
        if (child->waiting > 0 && child != light && !fair_is_heavy(child)) {
            child->usage_s = fmax(child->usage_s, parent->level_s); /* it saves nothing up behind the first */
        } else if (child->waiting > 0 && child->weight >= 1) {
            least_s = fmin(least_s, child->usage_s - child->last_s);
        }
        if (child->seats > 0) {
            pass_children(account, child, seconds);
        } else if (child->usage_s <= parent->level_s) {
            forget(account, child);
        }
    }
    parent->is_even = demands[true] > 0 && demands[true] < demands[false];
    parent->lightest = lightest;
    parent->level_s = isinf(least_s) ? parent->level_s : fmax(parent->level_s, least_s);
}

/* Flex's ninth is one of the whole. So the less priority leaves, the less the default tier weighs beside flex, until they are equal. */
static void weigh_default(struct fair *account)
{
    const struct path path = path_of(account, &(struct fair_claim){.tier = FAIR_DEFAULT});
    const struct fair_holder *clients = map_get(&account->holders, ADDRESS(&account->all, path.branches[0].name));
    const struct fair_holder *lower = map_get(&account->holders, ADDRESS(clients, path.branches[1].name));
    struct fair_holder *tier = map_get(&account->holders, ADDRESS(lower, path.branches[2].name));
    if (tier != NULL && clients->recent_s > 0) {
        const double ninths = (FAIR_HIGHER + 1) * fmin(lower->recent_s / clients->recent_s, 1);
        tier->weight = account->default_weight = fmax(ninths - 1, 1);
    }
}

void fair_pass(struct fair *account, double seconds)
{
    account->now_s += seconds;
    if (account->all.streams > 0 && seconds > 0) { /* on the mean, seats have had half of their time */
        const double lasts_s = 2 * fmax(account->now_s - account->held_s / account->all.streams, 0);
        account->lasts_s += (lasts_s - account->lasts_s) * seconds / (account->lasts_s / 2 + seconds);
    }
    pass_children(account, &account->all, seconds);
    weigh_default(account);
}

void fair_charge(const struct fair_seat *seat, double seconds)
{
    for (struct fair_holder *holder = seat->key; !seat->account->is_full && holder->parent != NULL;
         holder = holder->parent) {
        use(holder, seconds);
        holder->recent_s += fmax(seconds, 0);
        holder->last_s = seat->cost_s / holder->weight;
    }
}

/* ---- seats */

void fair_enter(struct fair *account, struct fair_seat *seat)
{
    const struct path path = path_of(account, &seat->claim);
    CHECK(seat->account == NULL && seat->state == FAIR_RESTS);
    seat->account = account;
    seat->served_s = account->now_s - seat->claim.waited_s;
    seat->key = &account->all;
    seat->key->seats++;
    for (size_t i = 0; i < path.count; i++) {
        seat->key = child_of(account, seat->key, path.branches[i]);
        seat->key->parent->active += seat->key->seats++ == 0;
    }
    seat->key->key_streams = MAX_OF(seat->claim.key_streams, 1U);
    seat->key->parent->lightest = MIN_OF(seat->key->parent->lightest, demand_of(seat->key));
    account->keys += seat->key->seats == 1;
    list_push_back(&account->seats, &seat->node);
}

static void enqueue(struct fair_seat *seat)
{
    struct list *at = &seat->key->queue;
    while (at->prev != &seat->key->queue && fair_ranks_before(seat, QUEUED_OF(at->prev))) {
        at = at->prev;
    }
    list_insert_before(at, &seat->in_queue);
}

void fair_set(struct fair_seat *seat, enum fair_state state, uint32_t tokens)
{
    struct fair *account = seat->account;
    if (account == NULL) {
        return;
    }
    CHECK(seat->key != NULL);
    const bool held = (seat->state & FAIR_HOLDS) != 0;
    const bool holds = (state & FAIR_HOLDS) != 0;
    const int more_waiting = (int)(state & FAIR_WAITS) - (int)(seat->state & FAIR_WAITS);
    for (struct fair_holder *holder = seat->key; holder != NULL; holder = holder->parent) {
        if (more_waiting > 0 && holder->waiting == 0 && holder->parent != NULL) {
            holder->usage_s = fmax(holder->usage_s, holder->parent->level_s);
        }
        holder->waiting += more_waiting;
        holder->streams += holds - held;
        holder->tokens += (uint64_t)holds * tokens - (uint64_t)held * seat->tokens;
    }
    if (more_waiting > 0) {
        enqueue(seat);
    } else if (more_waiting < 0) {
        list_remove(&seat->in_queue);
    }
    seat->held_s = held ? seat->held_s : account->now_s;
    account->held_s += (holds - held) * seat->held_s;
    account->urgent = account->urgent == seat && state != FAIR_WAITS ? NULL : account->urgent;
    seat->state = state;
    seat->tokens = tokens;
}

void fair_set_rank(struct fair_seat *seat, int64_t rank)
{
    const bool moves = (seat->state & FAIR_WAITS) != 0 && rank != seat->rank;
    seat->rank = rank;
    if (moves) {
        list_remove(&seat->in_queue);
        enqueue(seat);
    }
}

void fair_note_token(struct fair_seat *seat, uint32_t tokens)
{
    fair_set(seat, FAIR_HOLDS, tokens);
    seat->claim.paused_s += seat->is_paused ? seat->account->now_s - seat->served_s : 0;
    seat->served_s = seat->account->now_s;
    seat->has_begun = true;
    seat->is_paused = false;
}

void fair_leave(struct fair_seat *seat)
{
    struct fair *account = seat->account;
    if (account == NULL) {
        return;
    }
    account->freed_s = (seat->state & FAIR_HOLDS) != 0 ? account->now_s : account->freed_s;
    account->keys -= seat->key->seats == 1;
    const double end_tokens = seat->tokens;
    fair_set(seat, FAIR_RESTS, 0);
    for (struct fair_holder *holder = seat->key; holder != NULL; holder = holder->parent) {
        holder->end_tokens += seat->has_begun ? (end_tokens - holder->end_tokens) / (holder->streams + 1) : 0;
        if (--holder->seats > 0) {
            continue;
        }
        LIST_FOR_EACH (node, &holder->children) {
            forget(account, CHILD_OF(node));
        }
        if (holder->parent != NULL) {
            holder->parent->active--;
        }
    }
    list_remove(&seat->node);
    seat->account = NULL;
    seat->key = NULL;
}

/* ---- the order */

/* What serving the seat adds to its holder's turn. It is never 0, or equal turns would lose their order. */
static double price_s(const struct fair_holder *holder, const struct fair_seat *seat)
{
    const struct fair *account = seat->account;
    return fmax(account->is_full ? account->lasts_s * share_of(account, 1, seat->tokens) : seat->cost_s, 1e-6) /
           holder->weight;
}

static double turn_s(const struct fair_holder *holder, const struct fair_seat *seat)
{
    const struct fair *account = seat->account;
    const double growth = fmax(holder->streams * holder->end_tokens - (double)holder->tokens, 0);
    const double held_s =
        account->is_full ? account->lasts_s * share_of(account, holder->streams, (double)holder->tokens + growth) : 0;
    return holder->usage_s + held_s / holder->weight + (holder->is_lower ? price_s(holder, seat) : 0);
}

static struct fair_seat *next_of(const struct fair_holder *holder, fair_filter *filter, const void *context)
{
    const struct fair_holder *light = first_light(holder, filter, context);
    struct fair_turn best = {first_of_key(holder, filter, context), INFINITY};
    uint32_t streams = 0; /* of the best one's holder */
    LIST_FOR_EACH (node, &holder->children) {
        const struct fair_holder *child = CHILD_OF(node);
        const bool competes = child == light || (child->waiting > 0 && fair_is_heavy(child));
        struct fair_seat *seat = competes ? next_of(child, filter, context) : NULL;
        const double at_s = seat != NULL ? turn_s(child, seat) : INFINITY;
        if (seat == NULL) {
            continue;
        }
        if (best.seat == NULL || at_s < best.at_s || (at_s == best.at_s && child->streams < streams)) {
            best = (struct fair_turn){seat, at_s};
            streams = child->streams;
        }
    }
    return best.seat;
}

struct fair_seat *fair_next(const struct fair *account, fair_filter *filter, const void *context)
{
    return account->urgent != NULL && filter(account->urgent, context) ? account->urgent
                                                                       : next_of(&account->all, filter, context);
}

const struct fair_holder *fair_side(const struct fair_seat *seat, const struct fair_seat *other)
{
    for (const struct fair_holder *side = seat->key;; side = side->parent) {
        for (const struct fair_holder *theirs = other->key; theirs != NULL; theirs = theirs->parent) {
            if (theirs->parent == side->parent) {
                return side;
            }
        }
    }
}

bool fair_goes_before(const struct fair_seat *first, const struct fair_seat *second, double prepaid_s)
{
    if (first->key == second->key || second == second->account->urgent) {
        return false;
    }
    if (first == first->account->urgent) {
        return true;
    }
    const struct fair_holder *side = fair_side(second, first);
    const double prepaid_usage_s = side->weight >= 1 ? prepaid_s / side->weight : 0;
    return turn_s(fair_side(first, second), first) < turn_s(side, second) - prepaid_usage_s;
}

double fair_share(const struct fair_seat *seat, const struct fair_seat *other, bool holds)
{
    const struct fair_holder *side = fair_side(seat, other);
    const double more = holds - ((seat->state & FAIR_HOLDS) != 0);
    return share_of(seat->account, side->streams + more, (double)side->tokens + more * seat->tokens) / side->weight;
}

static int compare_ranks(const void *left, const void *right)
{
    const struct fair_turn *a = left;
    const struct fair_turn *b = right;
    if (a->seat->rank != b->seat->rank) {
        return a->seat->rank < b->seat->rank ? -1 : 1;
    }
    return (a->at_s > b->at_s) - (a->at_s < b->at_s);
}

static int compare_turns(const void *left, const void *right)
{
    const struct fair_turn *a = left;
    const struct fair_turn *b = right;
    if (a->at_s != b->at_s) {
        return a->at_s < b->at_s ? -1 : 1;
    }
    return compare_ranks(a, b);
}

/* No seat of a light key has its turn before an earlier seat of another. */
static void line_up_light(struct fair_turn *turns, size_t count)
{
    double last_s = -INFINITY;
    qsort(turns, count, sizeof(*turns), compare_ranks);
    for (size_t i = 0; i < count; i++) {
        if (!fair_is_heavy(turns[i].seat->key)) {
            turns[i].at_s = last_s = fmax(turns[i].at_s, nextafter(last_s, INFINITY));
        }
    }
}

static void order_seats(const struct fair_holder *holder, struct fair_turn *turns)
{
    size_t count = 0;
    LIST_FOR_EACH (node, &holder->queue) {
        turns[count++].seat = QUEUED_OF(node);
    }
    LIST_FOR_EACH (node, &holder->children) {
        const struct fair_holder *child = CHILD_OF(node);
        double before_s = 0;
        double last_s = -INFINITY;
        order_seats(child, turns + count);
        for (const size_t end = count + child->waiting; count < end; count++) {
            turns[count].at_s = last_s = fmax(turn_s(child, turns[count].seat) + before_s, nextafter(last_s, INFINITY));
            before_s += price_s(child, turns[count].seat);
        }
    }
    if (holder->active > 1 && count > 1) {
        if (turns[0].seat->key->parent == holder) {
            line_up_light(turns, count);
        }
        qsort(turns, count, sizeof(*turns), compare_turns);
    }
}

struct fair_turn *fair_order(const struct fair *account)
{
    struct fair_turn *turns = mem_new_array(struct fair_turn, account->all.waiting + 1);
    order_seats(&account->all, turns);
    return turns;
}

/* Seats are taken to be alike. `holder` is NULL if it has none yet. */
static double ahead_within(const struct fair *account, const struct fair_holder *holder, const struct branch *branch,
                           size_t depth)
{
    if (holder == NULL || depth == 0) {
        return holder != NULL ? holder->waiting : 0;
    }
    const struct fair_holder *own = map_get(&account->holders, ADDRESS(holder, branch->name));
    const double before = ahead_within(account, own, branch + 1, depth - 1);
    double ahead = before;
    LIST_FOR_EACH (node, &holder->children) {
        const struct fair_holder *other = CHILD_OF(node);
        ahead += other != own ? fmin(other->waiting, floor((before + 1) * other->weight / branch->weight)) : 0;
    }
    return ahead;
}

double fair_ahead(const struct fair *account, const struct fair_claim *claim)
{
    const struct path path = path_of(account, claim);
    return ahead_within(account, &account->all, path.branches, path.count);
}

/* ---- room */

/* By the children other than `own`, if a weight of 1 has a share of so many tokens. */
static double kept_by_others(const struct fair_holder *parent, const struct fair_holder *own, double share)
{
    double kept = 0;
    LIST_FOR_EACH (node, &parent->children) {
        const struct fair_holder *other = CHILD_OF(node);
        const double held = other != own ? (double)other->tokens : 0;
        kept += fmin(held, fmax(share * other->weight, other->is_lower ? 0 : held / MAX_OF(other->streams, 1U)));
    }
    return kept;
}

double fair_room(const struct fair *account, const struct fair_claim *claim, double tokens)
{
    const struct path path = path_of(account, claim);
    const struct fair_holder *holder = &account->all;
    for (size_t i = 0; i < path.count && holder != NULL; i++) {
        const struct fair_holder *own = map_get(&account->holders, ADDRESS(holder, path.branches[i].name));
        uint64_t its = 0; /* the most that fits beside what the others then keep, found bit by bit */
        for (uint64_t bit = 1ULL << ilogb(tokens + 1); bit > 0; bit /= 2) {
            const double more = (double)(its + bit);
            its += more + kept_by_others(holder, own, more / path.branches[i].weight) < tokens + 1 ? bit : 0;
        }
        tokens = (double)its;
        holder = own;
    }
    return tokens - (holder != NULL ? (double)holder->tokens : 0);
}
