/* working_set_room: shares a full cache out among the holders of its conversations, and reads that report; see working_set.h. */
#include <math.h>

#include "base/check.h"
#include "base/hash.h"
#include "sched/engine/working_set_parts.h"

enum { MARK_TOKENS = 256 };

uint32_t working_set_mark(const struct fair_claim *claim, const uint32_t *ids, size_t end)
{
    const size_t count = MIN_OF(end, (size_t)MARK_TOKENS);
    return (uint32_t)hash_xx64(ids + end - count, count * sizeof(*ids), claim->key);
}

/* Key 0 stands for those of the tenant that hold nothing. */
static uint32_t name_of(const struct fair_claim *claim, uint64_t key)
{
    return (uint32_t)hash_xx64((const uint64_t[]){claim->tenant, key}, 2 * sizeof(uint64_t), claim->tier);
}

static const uint32_t *find_room(const struct working_set_report *report, uint32_t name)
{
    for (size_t i = 0; i + 1 < report->holders_count; i += 2) {
        if (report->holders[i] == name) {
            return &report->holders[i + 1];
        }
    }
    return NULL;
}

uint32_t working_set_room(const struct working_set_report *report, const struct fair_claim *claim)
{
    const uint32_t *room = find_room(report, name_of(claim, claim->key));
    room = room != NULL ? room : find_room(report, name_of(claim, 0));
    return room != NULL ? *room : report->room_tokens[MIN_OF(claim->tier, (enum fair_class)FAIR_FLEX)];
}

void working_set_leave_room(struct working_set_report *report, size_t routers)
{
    const uint64_t tokens = routers * (uint64_t)SMALL_TIMES * report->small_tokens;
    for (size_t i = 0; i < FAIR_CLASSES + report->holders_count / 2; i++) {
        uint32_t *room = i < FAIR_CLASSES ? &report->room_tokens[i] : &report->holders[2 * (i - FAIR_CLASSES) + 1];
        *room -= (uint32_t)MIN_OF(tokens, (uint64_t)*room);
    }
}

static uint32_t room_of(const struct working_set *set, const struct fair_claim *claim, double usable_tokens)
{
    return (uint32_t)fmax(fair_room(&set->account, claim, usable_tokens), 0);
}

/* False: the report is full. */
static bool add_room(const struct working_set *set, struct fair_claim claim, uint64_t key, double usable_tokens,
                     struct working_set_report *out)
{
    if (find_room(out, name_of(&claim, key)) != NULL) {
        return true;
    }
    if (out->holders_count == COUNT_OF(out->holders)) {
        return false;
    }
    claim.key = key;
    out->holders[out->holders_count++] = name_of(&claim, key);
    out->holders[out->holders_count++] = room_of(set, &claim, usable_tokens);
    return true;
}

/* By its part of all that is held. If everybody has grown alike, they keep their conversations until the cache evicts them. */
static bool holds_too_much(const struct fair_seat *seat, double usable_tokens)
{
    if (seat->state != FAIR_HOLDS || seat->key->streams < 2) {
        return false;
    }
    const double held = (double)seat->key->tokens;
    const double room = fair_room(seat->account, &seat->claim, usable_tokens);
    return 2 * room + seat->tokens < 0 &&
           (held + room) / usable_tokens < USABLE_SHARE * held / (double)seat->account->all.tokens;
}

static void report_surplus(struct working_set *set, double usable_tokens, struct working_set_report *out)
{
    const struct list *seats = &set->account.seats;
    LIST_FOR_EACH (node, seats) {
        struct conversation *conversation = LIST_ENTRY(node, struct conversation, seat.node);
        if (conversation->needs_room && conversation->seat.state == FAIR_HOLDS) {
            conversation->is_surplus =
                2 * fair_room(&set->account, &conversation->seat.claim, usable_tokens) + conversation->seat.tokens < 0;
            conversation->needs_room = false;
        }
        if (conversation->is_surplus) {
            fair_set(&conversation->seat, FAIR_RESTS, 0);
        }
    }
    for (struct list *node = seats->prev; node != seats && out->surplus_count < COUNT_OF(out->surplus);
         node = node->prev) {
        struct conversation *conversation = LIST_ENTRY(node, struct conversation, seat.node);
        conversation->is_surplus |= !is_small(set, conversation) && holds_too_much(&conversation->seat, usable_tokens);
        if (conversation->is_surplus) {
            fair_set(&conversation->seat, FAIR_RESTS, 0);
            out->surplus[out->surplus_count++] = conversation->mark[0];
            out->surplus[out->surplus_count++] = conversation->mark[1];
        }
    }
}

bool working_set_is_surplus(const struct working_set_report *report, const struct working_turn *turn)
{
    for (size_t i = 0; i + 1 < report->surplus_count; i += 2) {
        const uint32_t end = report->surplus[i];
        if (end < turn->ids_count && working_set_mark(&turn->claim, turn->ids, end) == report->surplus[i + 1]) {
            return true;
        }
    }
    return false;
}

static void report_rooms(const struct working_set *set, double usable_tokens, struct working_set_report *out)
{
    double left_tokens = usable_tokens;
    double held[FAIR_CLASSES + 1] = {0};
    bool has_all = true;
    LIST_FOR_EACH (node, &set->account.seats) {
        const struct fair_seat *seat = LIST_ENTRY(node, struct fair_seat, node);
        held[seat->claim.tier] += seat->tokens;
        if (seat->key->parent->streams > 1) {
            has_all &= add_room(set, seat->claim, 0, usable_tokens, out);
            has_all &= seat->key->streams <= 1 || add_room(set, seat->claim, seat->claim.key, usable_tokens, out);
        }
    }
    out->holders_count = has_all ? out->holders_count : 0;
    for (enum fair_class tier = 0; tier < FAIR_CLASSES; tier++) {
        left_tokens = fmax(left_tokens - held[tier], 0);
        out->room_tokens[tier] =
            has_all ? room_of(set, &(struct fair_claim){.tier = tier}, usable_tokens) : (uint32_t)left_tokens;
    }
    out->small_tokens = set->small_tokens;
    out->room_told = 1 + (uint64_t)ceil(left_tokens / fmax(set->tokens.value, 1));
}

void working_set_share(struct working_set *set, double usable_tokens, struct working_set_report *out)
{
    report_rooms(set, fmin(usable_tokens, UINT32_MAX), out);
    report_surplus(set, usable_tokens, out); /* afterwards, since their room is not free yet */
}
