/* sched/quota/deal.c: see deal.h. */
#include "sched/quota/deal.h"

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

static uint64_t less(uint64_t from, uint64_t amount)
{
    return from > amount ? from - amount : 0;
}

static bool is_silent(const struct deal_part *part, uint64_t now_us)
{
    return part->is_over || now_us - part->heard_us >= DEAL_SILENT_US;
}

/* The most that the router can hold, or can have used within the last minute. */
static uint64_t taken_by(const struct deal_part *part)
{
    return MAX_OF(part->said.held, part->said.used);
}

static bool has_run_out(const struct deal *deal, const struct deal_part *part, uint64_t now_us)
{
    if (taken_by(part) == 0 && part->said.wants == 0) {
        return true;
    }
    return is_silent(part, now_us) &&
           (deal->kind == LIMIT_STREAMS || now_us - part->heard_us >= DEAL_SILENT_US + SHARE_MINUTE_US);
}

bool deal_pass(struct deal *deal, uint64_t now_us)
{
    size_t count = 0;
    for (size_t i = 0; i < deal->count; i++) {
        if (!has_run_out(deal, &deal->parts[i], now_us)) {
            deal->parts[count++] = deal->parts[i];
        }
    }
    deal->count = count;
    return count == 0;
}

void deal_free(struct deal *deal)
{
    mem_free(deal->parts);
    deal->parts = NULL;
    deal->count = deal->capacity = 0;
}

/* Finds or adds the process's quota. That of the router's earlier process is left to expire, unless it may still
 * report. */
static struct deal_part *part_of(struct deal *deal, struct deal_who who, uint64_t now_us)
{
    struct deal_part *found = NULL;
    for (size_t i = 0; i < deal->count; i++) {
        struct deal_part *part = &deal->parts[i];
        if (part->who.router == who.router && part->who.session == who.session) {
            found = part;
            part->is_over = false;
        }
    }
    if (found == NULL) {
        for (size_t i = 0; i < deal->count; i++) {
            deal->parts[i].is_over |= deal->parts[i].who.router == who.router && !who.is_successor;
        }
        ARRAY_RESERVE(deal->parts, deal->capacity, deal->count + 1);
        found = &deal->parts[deal->count++];
        *found = (struct deal_part){.who = who, .heard_us = now_us};
    }
    return found;
}

struct sums {
    uint64_t taken, used, elsewhere, wanted;
    uint64_t sharers;   /* routers that use the limit, or want to */
    bool another_waits; /* for longer than the one who asks */
};

static struct sums sum_up(const struct deal *deal, const struct deal_part *asker, uint64_t now_us)
{
    struct sums sums = {0};
    for (size_t i = 0; i < deal->count; i++) {
        const struct deal_part *part = &deal->parts[i];
        const bool silent = is_silent(part, now_us);
        const uint64_t used = silent ? taken_by(part) : part->said.used;
        sums.taken += taken_by(part);
        sums.used += used;
        sums.elsewhere += part != asker ? used : 0;
        sums.wanted += silent ? 0 : part->said.wants;
        sums.sharers += !silent && (part->said.used > 0 || part->said.wants > 0);
        sums.another_waits |= part != asker && !silent && part->since_us != 0 &&
                              (asker->since_us == 0 || part->since_us < asker->since_us);
    }
    return sums;
}

struct deal_given deal_ask(struct deal *deal, uint64_t limit, bool may_raise, struct deal_who who,
                           struct deal_said said, uint64_t now_us)
{
    (void)deal_pass(deal, now_us);
    struct deal_part *part = part_of(deal, who, now_us);
    part->said = said;
    part->heard_us = now_us;
    if (said.wants == 0) {
        part->since_us = 0;
    }
    const struct sums sums = sum_up(deal, part, now_us);
    if (!may_raise) {
        return (struct deal_given){.held = said.held, .keep = UINT64_MAX, .elsewhere = sums.elsewhere};
    }
    const uint64_t room = less(limit, sums.taken - taken_by(part)); /* what the others leave */
    const uint64_t growth = less(saturating_add(said.held, said.wants), taken_by(part));
    uint64_t free = less(limit, sums.taken), more = 0;
    const uint64_t spare = less(said.held, said.used), idle = less(limit, sums.used + sums.wanted);
    uint64_t keep = said.used > 0 || said.wants > 0 ? idle / (sums.sharers + 1) : 0;
    if (sums.another_waits) {
        keep = 0;
    } else if (growth > free) {
        part->since_us = part->since_us != 0 ? part->since_us : now_us;
        keep = UINT64_MAX; /* it needs that, and more */
    } else {
        more = said.wants;
        free -= growth;
        part->since_us = 0;
        part->said.wants = 0;
        more += MIN_OF(less(keep, spare), free);
    }
    part->said.held += more;
    /* The answer may be lost, so a lowered quota still counts in full until the router reports less. */
    return (struct deal_given){.held = MIN_OF(part->said.held, room), .keep = keep, .elsewhere = sums.elsewhere};
}
