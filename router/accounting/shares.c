/* router/accounting/shares.c: see shares.h. */
#include "router/accounting/shares.h"

#include <stdio.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

enum { PASS_US_MAX = 100000 }; /* a process that stood still has not run meanwhile: the answer may be in its socket */

void shares_open(struct shares *shares)
{
    *shares = (struct shares){0};
    list_init(&shares->owners);
    list_init(&shares->waiting);
    map_init(&shares->owners_by_name, SIZE_MAX); /* bounded by the tenants and keys of the last minute */
}

static void forget(struct shares *shares, struct shares_owner *owner)
{
    (void)map_remove(&shares->owners_by_name, bytes_of_text(owner->name));
    list_remove(&owner->node);
    mem_free(owner);
}

void shares_close(struct shares *shares)
{
    LIST_FOR_EACH (node, &shares->owners) {
        forget(shares, LIST_ENTRY(node, struct shares_owner, node));
    }
    map_free(&shares->owners_by_name);
    mem_free(shares->said);
}

/* ---- owners */

struct shares_owner *shares_owner(const struct shares *shares, const char *name)
{
    return map_get(&shares->owners_by_name, bytes_of_text(name));
}

size_t shares_local_owners(const struct shares *shares)
{
    return MAX_OF(shares->owners_by_name.count, (size_t)SHARES_OWNERS_MAX) - SHARES_OWNERS_MAX;
}

void shares_enter(struct shares *shares, struct shares_hold *hold, const char *name, const uint64_t limits[LIMIT_KINDS])
{
    struct shares_owner *owner = shares_owner(shares, name);
    const bool is_new = owner == NULL;
    if (is_new) {
        owner = mem_new(struct shares_owner);
        (void)snprintf(owner->name, sizeof(owner->name), "%s", name);
        list_push_back(&shares->owners, &owner->node);
        CHECK(map_put(&shares->owners_by_name, bytes_of_text(owner->name), owner) == STATUS_OK);
    }
    for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
        owner->parts[kind].limit = limits[kind];
        owner->parts[kind].is_local |= is_new && shares_local_owners(shares) > 0;
    }
    size_t at = 0;
    while (hold->owners[at] != NULL) {
        at++;
        CHECK(at < REQUEST_OWNERS);
    }
    hold->owners[at] = owner;
    owner->users++;
}

/* ---- what fits */

static bool is_alone(const struct shares *shares, const struct shares_part *part)
{
    return part->is_local || shares->silent_us >= SHARE_HOLDS_US;
}

static uint64_t less(uint64_t from, uint64_t amount)
{
    return from > amount ? from - amount : 0;
}

/* Without the leader, each router has an equal part of the limit. One request always fits into a part that is unused. */
static uint64_t own_part(const struct shares *shares, const struct shares_part *part, uint64_t needs)
{
    const uint64_t equal = part->limit / MAX_OF(shares->routers, (uint64_t)1);
    return part->share.used == 0 ? MAX_OF(equal, MIN_OF(needs, part->limit)) : equal;
}

static bool fits(const struct shares *shares, const struct shares_part *part, uint64_t needs, uint64_t now_us)
{
    if (part->limit == 0 || needs == 0) {
        return true;
    }
    if (is_alone(shares, part)) {
        return needs <= less(own_part(shares, part, needs), part->share.used);
    }
    return now_us < shares->until_us && needs <= share_free(&part->share);
}

/* Judges by all routers' use. If only our quota is short, other routers can give up theirs. */
static bool is_reached(const struct shares *shares, const struct shares_part *part, uint64_t needs, uint64_t now_us)
{
    if (part->limit == 0 || needs == 0) {
        return false;
    }
    if (needs > part->limit) {
        return true;
    }
    if (is_alone(shares, part)) {
        return !fits(shares, part, needs, now_us);
    }
    const uint64_t used = saturating_add(part->share.used, part->elsewhere);
    return now_us < shares->until_us && saturating_add(used, needs) > part->limit;
}

/* Assumes that other routers' use expires at the same pace as ours. */
static uint64_t until_it_fits(const struct shares *shares, const struct shares_part *part, enum limit_kind kind,
                              uint64_t needs, uint64_t now_us)
{
    const bool is_divided = is_alone(shares, part);
    const uint64_t own = part->share.used, used = saturating_add(own, is_divided ? 0 : part->elsewhere);
    const uint64_t limit = is_divided ? own_part(shares, part, needs) : part->limit;
    if (needs > part->limit) {
        return UINT64_MAX;
    }
    if (kind == LIMIT_STREAMS || own == 0) {
        return 0;
    }
    const double excess = (double)saturating_add(used, needs) - (double)limit;
    const uint64_t own_excess = excess > 0 ? (uint64_t)(excess * ((double)own / (double)used)) : 0;
    return MIN_OF(share_until_us(&part->share, MIN_OF(MAX_OF(own_excess, (uint64_t)1), own), now_us),
                  (uint64_t)SHARE_MINUTE_US);
}

/* The first of the hold's limits for which that is so. */
typedef bool part_is(const struct shares *shares, const struct shares_part *part, uint64_t needs, uint64_t now_us);

static bool find(const struct shares *shares, struct shares_hold *hold, uint64_t now_us, part_is *is, bool wanted,
                 struct shares_fault *fault)
{
    for (size_t i = 0; i < REQUEST_OWNERS && hold->owners[i] != NULL; i++) {
        for (enum limit_kind kind = 0; kind < LIMIT_KINDS; kind++) {
            struct shares_part *part = &hold->owners[i]->parts[kind];
            const uint64_t needs = hold->needs[kind];
            share_pass(&part->share, now_us);
            if (is(shares, part, needs, now_us) == wanted) {
                *fault = (struct shares_fault){.owner = hold->owners[i],
                                               .kind = kind,
                                               .needs = needs,
                                               .divided_by = is_alone(shares, part) ? shares->routers : 0,
                                               .until_us = until_it_fits(shares, part, kind, needs, now_us)};
                return true;
            }
        }
    }
    return false;
}

bool shares_refuses(const struct shares *shares, struct shares_hold *hold, uint64_t now_us, struct shares_fault *fault)
{
    return find(shares, hold, now_us, is_reached, true, fault);
}

static void take(struct shares_hold *hold, uint64_t now_us)
{
    for (size_t i = 0; i < REQUEST_OWNERS && hold->owners[i] != NULL; i++) {
        struct shares_part *parts = hold->owners[i]->parts;
        share_use(&parts[LIMIT_REQUESTS].share, hold->needs[LIMIT_REQUESTS], now_us);
        share_use(&parts[LIMIT_TOKENS].share, hold->needs[LIMIT_TOKENS], now_us);
        share_take(&parts[LIMIT_STREAMS].share, hold->needs[LIMIT_STREAMS]);
    }
    hold->taken = true;
    hold->taken_us = now_us;
}

enum shares_verdict shares_take(struct shares *shares, struct shares_hold *hold, uint64_t now_us,
                                struct shares_fault *fault)
{
    CHECK(!hold->taken);
    enum shares_verdict verdict = SHARES_WAITS;
    if (!find(shares, hold, now_us, fits, false, fault)) {
        take(hold, now_us);
        verdict = SHARES_TAKEN;
    } else if (hold->waited_us >= SHARES_WAIT_US || shares_refuses(shares, hold, now_us, fault)) {
        verdict = SHARES_REFUSED;
    }
    if (verdict == SHARES_WAITS && !hold->waits) {
        list_push_back(&shares->waiting, &hold->node);
        hold->waits = true;
        shares->urgent = true;
    } else if (verdict != SHARES_WAITS && hold->waits) {
        list_remove(&hold->node);
        hold->waits = false;
        shares->urgent = true; /* for those behind it */
    }
    return verdict;
}

void shares_count(struct shares_hold *hold, uint64_t tokens, uint64_t now_us)
{
    for (size_t i = 0; i < REQUEST_OWNERS && hold->owners[i] != NULL; i++) {
        struct share *share = &hold->owners[i]->parts[LIMIT_TOKENS].share;
        share_pass(share, now_us);
        share_use(share, tokens, now_us);
    }
}

void shares_correct(struct shares_hold *hold, uint64_t tokens, uint64_t now_us)
{
    const uint64_t taken = hold->needs[LIMIT_TOKENS];
    shares_count(hold, tokens - MIN_OF(taken, tokens), now_us);
    for (size_t i = 0; taken > tokens && i < REQUEST_OWNERS && hold->owners[i] != NULL; i++) {
        share_refund(&hold->owners[i]->parts[LIMIT_TOKENS].share, taken - tokens, hold->taken_us);
    }
}

void shares_refund(struct shares_hold *hold)
{
    for (size_t i = 0; hold->taken && i < REQUEST_OWNERS && hold->owners[i] != NULL; i++) {
        for (enum limit_kind kind = LIMIT_REQUESTS; kind <= LIMIT_TOKENS; kind++) {
            share_refund(&hold->owners[i]->parts[kind].share, hold->needs[kind], hold->taken_us);
        }
    }
}

void shares_leave(struct shares_hold *hold)
{
    for (size_t i = 0; i < REQUEST_OWNERS && hold->owners[i] != NULL; i++) {
        if (hold->taken) {
            share_return(&hold->owners[i]->parts[LIMIT_STREAMS].share, hold->needs[LIMIT_STREAMS]);
        }
        hold->owners[i]->users--;
        hold->owners[i] = NULL;
    }
    if (hold->waits) {
        list_remove(&hold->node);
    }
    hold->taken = hold->waits = false;
}

void shares_pass(struct shares *shares, uint64_t now_us)
{
    const uint64_t passed_us = MIN_OF(now_us - shares->passed_us, (uint64_t)PASS_US_MAX);
    const bool asks = shares->has_limits || !list_empty(&shares->owners);
    const bool is_served = shares->silent_us < (uint64_t)2 * SHARES_ASK_US && !shares->leader_is_new;
    shares->passed_us = now_us;
    shares->silent_us = asks ? shares->silent_us + passed_us : 0;
    /* A restore from a backup begins the terms again. Once our quotas have lapsed, any leader is better than none. */
    shares->term = shares->silent_us < SHARE_HOLDS_US ? shares->term : 0;
    LIST_FOR_EACH (node, &shares->waiting) {
        LIST_ENTRY(node, struct shares_hold, node)->waited_us += is_served ? passed_us : 0;
    }
}

/* ---- the leader */

/* Records what waiting requests lack. Only each quota's first one counts, so that it doesn't wait for the others'
 * needs. */
static void want(struct shares *shares)
{
    LIST_FOR_EACH (node, &shares->waiting) {
        const struct shares_hold *hold = LIST_ENTRY(node, struct shares_hold, node);
        for (size_t i = 0; i < REQUEST_OWNERS && hold->owners[i] != NULL; i++) {
            for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
                struct shares_part *part = &hold->owners[i]->parts[kind];
                if (part->wants == 0 && part->limit != 0) {
                    part->wants = less(saturating_add(part->share.used, hold->needs[kind]), part->share.held);
                }
            }
        }
    }
}

/* Gives back what is not needed, or all that is free where the shares have run out. */
static void give_back(struct shares *shares, uint64_t now_us)
{
    const bool holds = now_us < shares->until_us;
    LIST_FOR_EACH (node, &shares->owners) {
        struct shares_owner *owner = LIST_ENTRY(node, struct shares_owner, node);
        for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
            struct shares_part *part = &owner->parts[kind];
            share_pass(&part->share, now_us);
            part->share.held = MIN_OF(part->share.held, saturating_add(part->share.used, holds ? part->keep : 0));
            part->wants = 0;
        }
    }
}

/* The oldest owners, so that none that the leader knows drops out. */
static size_t say(struct shares *shares)
{
    size_t count = 0, room = shares->owners_by_name.count - shares_local_owners(shares);
    ARRAY_RESERVE(shares->said, shares->said_capacity, room * LIMIT_KINDS);
    for (struct list *node = shares->owners.next; room > 0; node = node->next, room--) {
        struct shares_owner *owner = LIST_ENTRY(node, struct shares_owner, node);
        for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
            struct shares_part *part = &owner->parts[kind];
            part->is_local = false;
            if (part->limit != 0 || part->share.held != 0) {
                shares->said[count++] = (struct proto_limit_share){.owner = bytes_of_text(owner->name),
                                                                   .kind = kind,
                                                                   .held = part->share.held,
                                                                   .used = part->share.used,
                                                                   .wants = part->wants};
            }
        }
    }
    return count;
}

bool shares_ask(struct shares *shares, uint64_t now_us, struct proto_limit_ask *out)
{
    const uint64_t since_us = now_us - shares->asked_us;
    if ((!shares->has_limits && list_empty(&shares->owners)) || (shares->awaits && since_us < SHARES_AGAIN_US) ||
        (!shares->urgent && shares->sequence != 0 && since_us < SHARES_ASK_US)) {
        return false;
    }
    shares->session = shares->session != 0 ? shares->session : MAX_OF(now_us, (uint64_t)1);
    give_back(shares, now_us);
    want(shares);
    shares->asked_us = now_us;
    shares->awaits = true;
    shares->urgent = false;
    const size_t count = say(shares);
    *out = (struct proto_limit_ask){.session = shares->session,
                                    .sequence = ++shares->sequence,
                                    .term = shares->term,
                                    .shares = shares->said,
                                    .shares_count = count};
    return true;
}

static void forget_idle(struct shares *shares)
{
    LIST_FOR_EACH (node, &shares->owners) {
        struct shares_owner *owner = LIST_ENTRY(node, struct shares_owner, node);
        bool is_idle = owner->users == 0;
        for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
            is_idle = is_idle && owner->parts[kind].share.held == 0 && owner->parts[kind].share.used == 0;
        }
        if (is_idle) {
            forget(shares, owner);
        }
    }
}

bool shares_answered(struct shares *shares, const struct proto_limit_answer *answer, uint64_t now_us)
{
    if (!shares->awaits || answer->session != shares->session || answer->sequence != shares->sequence ||
        answer->term < shares->term) {
        return false;
    }
    shares->awaits = false;
    shares->urgent = shares->urgent || answer->term != shares->term; /* a new leader waits for a question to itself */
    shares->term = answer->term;
    shares->until_us = shares->asked_us + SHARE_HOLDS_US;
    shares->leader_is_new = answer->is_new;
    if (now_us < shares->until_us) {
        shares->silent_us = 0;
    }
    for (size_t i = 0; i < answer->shares_count; i++) {
        const struct proto_limit_given *given = &answer->shares[i];
        struct shares_owner *owner = map_get(&shares->owners_by_name, given->owner);
        if (owner != NULL) {
            struct shares_part *part = &owner->parts[given->kind];
            part->share.held = given->held;
            part->keep = given->keep;
            part->elsewhere = given->elsewhere;
        }
    }
    forget_idle(shares);
    return true;
}

/* ---- what clients are told */

uint64_t shares_left(const struct shares *shares, const struct shares_owner *owner, enum limit_kind kind)
{
    const struct shares_part *part = &owner->parts[kind];
    if (is_alone(shares, part)) {
        return less(own_part(shares, part, 1), part->share.used);
    }
    return less(part->limit, saturating_add(part->share.used, part->elsewhere));
}

uint64_t shares_reset_us(const struct shares_owner *owner, enum limit_kind kind, uint64_t now_us)
{
    const struct shares_part *part = &owner->parts[kind];
    if (part->share.used == 0) {
        return part->elsewhere > 0 ? SHARE_MINUTE_US : 0;
    }
    return share_until_us(&part->share, part->share.used, now_us);
}
