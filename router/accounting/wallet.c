/* wallet: see wallet.h. What it asks and gives back is in wallet_ask.c. */
#include "router/accounting/wallet.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "proto/clocks.h"
#include "router/accounting/wallet_page.h"

enum { GRACE_AFTER_US = 1000000 }; /* without an answer: longer than an election takes */
enum { UNUSED_US = 60000000 };

/* ---- purses */

static struct purse_name name_of(const struct wallet *wallet, const char *owner, enum purse_kind kind)
{
    struct purse_name name = {.kind = kind, .window = wallet->windows[kind]};
    memcpy(name.owner, owner, strnlen(owner, sizeof(name.owner) - 1));
    return name;
}

static struct wallet_purse *find(const struct wallet *wallet, const char *owner, enum purse_kind kind)
{
    const struct purse_name name = name_of(wallet, owner, kind);
    return wallet->page->hour != 0 ? map_get(&wallet->purses, key_of(&name)) : NULL;
}

/* Grows the leases' volatile state (minds) to cover the first `end` leases. */
static void reach(struct wallet *wallet, size_t end)
{
    if (end > wallet->capacity) {
        size_t capacity = wallet->capacity;
        ARRAY_RESERVE(wallet->minds, capacity, end);
        memset(&wallet->minds[wallet->capacity], 0, (capacity - wallet->capacity) * sizeof(*wallet->minds));
        ARRAY_RESERVE(wallet->awake, wallet->capacity, capacity);
    }
    wallet->end = MAX_OF(wallet->end, end);
}

static void enter(struct wallet *wallet, struct wallet_purse *purse)
{
    reach(wallet, (size_t)(purse - wallet->page->purses) + 1);
    CHECK(map_put(&wallet->purses, key_of(&purse->name), purse) == STATUS_OK);
    wallet->page->count = wallet->purses.count;
}

struct wallet_purse *wallet_purse_of(struct wallet *wallet, const char *owner, enum purse_kind kind)
{
    struct wallet_purse *purse = find(wallet, owner, kind);
    if (purse != NULL || wallet->page->hour == 0 || wallet->purses.count >= room_of(wallet->page)) {
        return purse;
    }
    while (wallet->page->purses[wallet->free_from].top != 0) {
        wallet->free_from++;
    }
    purse = &wallet->page->purses[wallet->free_from];
    purse->name = name_of(wallet, owner, kind);
    purse->spent = purse->overdrawn = 0;
    set_top(purse, (struct purse_version){.incarnation = wallet->page->incarnation}, 0);
    enter(wallet, purse);
    struct wallet_mind *mind = mind_of(wallet, purse);
    *mind = (struct wallet_mind){.is_awake = mind->is_awake};
    wake(wallet, purse);
    return purse;
}

void wallet_drop(struct wallet *wallet, struct wallet_purse *purse)
{
    CHECK(!is_in_use(mind_of(wallet, purse)));
    (void)map_remove(&wallet->purses, key_of(&purse->name));
    purse->top = 0;
    wallet->page->count = wallet->purses.count;
    wallet->free_from = MIN_OF(wallet->free_from, (size_t)(purse - wallet->page->purses));
}

static void find_windows(struct wallet *wallet)
{
    for (enum purse_kind kind = 0; kind < PURSE_KINDS; kind++) {
        wallet->windows[kind] = (uint32_t)purse_window(kind, wallet->page->hour);
    }
}

void wallet_open(struct wallet *wallet, uint8_t page[BOOK_PURSES_BYTES], const uint8_t ledger[BOOK_ID_BYTES])
{
    *wallet = (struct wallet){.page = (void *)page, .ledger = ledger};
    wallet->is_unheard = wallet->page->incarnation != 0;
    map_init(&wallet->purses, WALLET_PURSES_MAX);
    list_init(&wallet->waiting);
    find_windows(wallet);
    for (size_t i = 0; i < room_of(wallet->page); i++) {
        if (wallet->page->purses[i].top != 0) {
            enter(wallet, &wallet->page->purses[i]);
        }
    }
    wake_all(wallet);
}

void wallet_close(struct wallet *wallet)
{
    wallet_standing_free(&wallet->standing);
    map_free(&wallet->purses);
    mem_free(wallet->minds);
    mem_free(wallet->awake);
    mem_free(wallet->wishes);
}

void wallet_forgo_grace(struct wallet *wallet)
{
    wallet->page->routers = 0;
}

uint64_t wallet_held(const struct wallet *wallet, const char *owner, enum purse_kind kind, uint64_t window)
{
    struct purse_name name = name_of(wallet, owner, kind);
    name.window = (uint32_t)window;
    const struct wallet_purse *purse = map_get(&wallet->purses, key_of(&name));
    return purse != NULL ? top_of(purse)->ceiling - purse->spent : 0;
}

/* ---- holds */

/* By how much the purse may still be overdrawn. */
static uint64_t grace_of(const struct wallet *wallet, const struct wallet_purse *purse, uint64_t grace, uint64_t now_us)
{
    if (wallet->unanswered == 0 || now_us - wallet->unanswered < GRACE_AFTER_US || wallet->page->routers == 0) {
        return 0;
    }
    return MIN_OF(less(grace / wallet->page->routers, purse->overdrawn), UINT64_MAX - top_of(purse)->ceiling);
}

static bool has_enough(struct wallet *wallet, struct wallet_hold *hold, struct wallet_sum sum, uint64_t now_us)
{
    bool enough = true;
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        const uint64_t more = amount_of(sum, kind), grace = amount_of(hold->grace[owner], kind);
        if (more > 0) {
            const struct wallet_purse *purse =
                !wallet->is_released ? wallet_purse_of(wallet, hold->owners[owner], kind) : NULL;
            const uint64_t need = need_of(&hold->parts[owner][kind], purse, more);
            enough = enough && purse != NULL && need != UINT64_MAX &&
                     need <= saturating_add(free_of(wallet, purse), grace_of(wallet, purse, grace, now_us));
        }
    }
    return enough;
}

static void overdraw(struct wallet *wallet, struct wallet_purse *purse, uint64_t amount)
{
    wallet->page->has_overdrawn = true;
    purse->overdrawn += amount;
    in_this_order();
    set_top(purse, top_of(purse)->version, top_of(purse)->ceiling + amount);
    wallet->is_stated = false;
}

static void stop_waiting(struct wallet_hold *hold)
{
    if (hold->waits) {
        list_remove(&hold->node);
        hold->waits = false;
    }
}

static void begin_to_wait(struct wallet *wallet, struct wallet_hold *hold, struct wallet_sum sum)
{
    hold->wants = sum;
    if (!hold->waits) {
        hold->waits = true;
        hold->asked = 0;
        list_push_back(&wallet->waiting, &hold->node);
        wallet->urgent = true;
    }
}

static void give_up(const struct wallet *wallet, struct wallet_part *part, uint64_t amount)
{
    const uint64_t paid = MIN_OF(amount, part->paid);
    part->paid -= paid;
    amount -= paid;
    CHECK(amount <= part->left);
    if (amount > 0) {
        mind_of(wallet, part->purse)->reserved -= amount;
        part->left -= amount;
    }
}

static void end_advance(const struct wallet *wallet, struct wallet_part *part, uint64_t refund)
{
    if (part->refundable > 0) {
        part->advancer->spent -= MIN_OF(refund, part->refundable);
        mind_of(wallet, part->advancer)->advanced -= part->refundable;
        part->refundable = 0;
    }
}

static void give_up_all(const struct wallet *wallet, struct wallet_part *part)
{
    end_advance(wallet, part, 0);
    part->paid = 0;
    give_up(wallet, part, part->left);
}

bool wallet_reserve(struct wallet *wallet, struct wallet_hold *hold, struct wallet_sum sum, uint64_t now_us)
{
    if (!has_enough(wallet, hold, sum, now_us)) {
        begin_to_wait(wallet, hold, sum);
        return false;
    }
    stop_waiting(hold);
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        const uint64_t more = amount_of(sum, kind);
        if (more > 0) {
            struct wallet_part *part = &hold->parts[owner][kind];
            struct wallet_purse *purse = find(wallet, hold->owners[owner], kind);
            struct wallet_mind *mind = mind_of(wallet, purse);
            const uint64_t need = need_of(part, purse, more);
            if (need > free_of(wallet, purse)) {
                overdraw(wallet, purse, need - free_of(wallet, purse));
            }
            wake(wallet, purse);
            if (need > more) {
                mind_of(wallet, part->purse)->reserved -= part->left;
                part->left = 0;
            }
            part->purse = purse;
            part->left += need;
            mind->reserved += need;
            mind->need = more;
            mind->used_us = now_us;
        }
    }
    return true;
}

/* Returns how much of it the purse has paid. */
static uint64_t spend_part(const struct wallet *wallet, struct wallet_part *part, uint64_t amount)
{
    const uint64_t due = less(amount, part->paid);
    CHECK(due <= part->left);
    if (due > 0) {
        part->purse->spent += due;
    }
    give_up(wallet, part, amount);
    in_this_order();
    return due;
}

void wallet_spend(struct wallet *wallet, struct wallet_hold *hold, struct wallet_sum sum)
{
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        (void)spend_part(wallet, &hold->parts[owner][kind], amount_of(sum, kind));
    }
}

void wallet_advance(struct wallet *wallet, struct wallet_hold *hold, uint64_t money)
{
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        struct wallet_part *part = &hold->parts[owner][kind];
        const uint64_t amount = amount_of((struct wallet_sum){.money = money}, kind);
        const uint64_t due = spend_part(wallet, part, amount);
        if (part->advancer != part->purse) { /* the window has turned */
            end_advance(wallet, part, 0);
        }
        part->advanced += amount;
        if (due > 0) {
            part->advancer = part->purse;
            part->refundable += due;
            mind_of(wallet, part->purse)->advanced += due;
        }
    }
}

void wallet_settle(struct wallet *wallet, struct wallet_hold *hold, uint64_t money)
{
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        struct wallet_part *part = &hold->parts[owner][kind];
        const uint64_t amount = amount_of((struct wallet_sum){.money = money}, kind);
        end_advance(wallet, part, less(part->advanced, amount));
        (void)spend_part(wallet, part, less(amount, part->advanced));
        part->advanced = 0;
    }
}

void wallet_spend_unreserved(struct wallet *wallet, const struct wallet_hold *hold, struct wallet_sum sum)
{
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        const uint64_t amount = amount_of(sum, kind);
        struct wallet_purse *purse = wallet_purse_of(wallet, hold->owners[owner], kind);
        if (purse == NULL) {
            continue;
        }
        if (amount > free_of(wallet, purse)) {
            overdraw(wallet, purse, amount - free_of(wallet, purse));
        }
        in_this_order();
        purse->spent += amount;
        wake(wallet, purse);
    }
}

void wallet_return(struct wallet *wallet, struct wallet_hold *hold, struct wallet_sum sum)
{
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        give_up(wallet, &hold->parts[owner][kind], amount_of(sum, kind));
    }
}

void wallet_leave(struct wallet *wallet, struct wallet_hold *hold)
{
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        give_up_all(wallet, &hold->parts[owner][kind]);
    }
    stop_waiting(hold);
}

void wallet_limit(struct wallet *wallet, struct wallet_hold *hold, const uint32_t budgets[REQUEST_OWNERS])
{
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        if ((budgets[owner] >> kind & 1) == 0) {
            give_up_all(wallet, &hold->parts[owner][kind]);
        }
    }
    for (size_t i = 0; i < REQUEST_OWNERS; i++) {
        hold->budgets[i] &= budgets[i];
    }
}

/* The hold's need has changed, so earlier answers don't apply to it. */
static void ask_again(struct wallet *wallet, struct wallet_hold *hold)
{
    hold->asked = 0;
    wallet->urgent = true;
}

void wallet_widen(struct wallet *wallet, struct wallet_hold *hold, const uint32_t budgets[REQUEST_OWNERS],
                  struct wallet_sum under_way)
{
    for (size_t i = 0; i < REQUEST_OWNERS; i++) {
        const uint32_t before = hold->budgets[i];
        hold->budgets[i] |= budgets[i];
        for (enum purse_kind kind = 0; kind < PURSE_KINDS; kind++) {
            if ((hold->budgets[i] & ~before) >> kind & 1) {
                hold->parts[i][kind] = (struct wallet_part){.paid = amount_of(under_way, kind)};
            }
        }
    }
    if (hold->waits) {
        ask_again(wallet, hold);
    }
}

/* Whether an answer since `asked` shows that no router can return anything, and that less than `need` is left. */
static bool is_used_up(const struct wallet *wallet, const struct wallet_purse *purse, uint64_t need, uint64_t asked)
{
    const struct wallet_mind *mind = mind_of(wallet, purse);
    return mind->used_up >= asked && !is_in_use(mind) && need > saturating_add(free_of(wallet, purse), mind->unheld);
}

enum wallet_lack wallet_why(const struct wallet *wallet, const struct wallet_hold *hold, struct wallet_fault *out)
{
    *out = (struct wallet_fault){0};
    if (hold->asked == 0 || wallet->answered < hold->asked) {
        return WALLET_LACKS_ANSWER;
    }
    enum wallet_lack lack = WALLET_LACKS_SOME;
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        const uint64_t more = amount_of(hold->wants, kind);
        const struct wallet_purse *purse = find(wallet, hold->owners[owner], kind);
        const uint64_t need = purse != NULL ? need_of(&hold->parts[owner][kind], purse, more) : 0;
        if (more == 0 || lack == WALLET_LACKS_ALL || (purse != NULL && need <= free_of(wallet, purse))) {
            continue;
        }
        *out = (struct wallet_fault){.owner = hold->owners[owner], .kind = kind, .window = wallet->windows[kind]};
        lack = purse == NULL                                  ? WALLET_LACKS_ROOM
               : mind_of(wallet, purse)->awaits               ? WALLET_LACKS_REPORTS
               : is_used_up(wallet, purse, need, hold->asked) ? WALLET_LACKS_ALL
                                                              : WALLET_LACKS_SOME;
        out->left = lack == WALLET_LACKS_ALL ? free_of(wallet, purse) + mind_of(wallet, purse)->unheld : 0;
    }
    return lack;
}

/* ---- answers */

void wallet_hear(struct wallet *wallet, uint64_t incarnation)
{
    if (incarnation <= wallet->page->incarnation) {
        return;
    }
    wake_all(wallet);
    wallet->is_stated = false;
    for (size_t i = 0; i < wallet->end; i++) {
        struct wallet_purse *purse = &wallet->page->purses[i];
        if (purse->top != 0 && top_of(purse)->version.incarnation < incarnation) {
            set_top(purse, (struct purse_version){.incarnation = incarnation}, top_of(purse)->ceiling);
            mind_of(wallet, purse)->is_unknown = false;
        }
    }
    in_this_order();
    wallet->is_unheard = wallet->page->incarnation != 0; /* a new ledger is awaited by nobody */
    wallet->page->incarnation = incarnation;
}

/* Sets the hour. Waiting holds ask again, since the window may have changed. */
static void turn(struct wallet *wallet, uint64_t hour)
{
    if (purse_window(PURSE_DAY, hour) != wallet->windows[PURSE_DAY]) {
        wake_all(wallet);
    }
    wallet->page->hour = hour;
    find_windows(wallet);
    LIST_FOR_EACH (node, &wallet->waiting) {
        ask_again(wallet, LIST_ENTRY(node, struct wallet_hold, node));
    }
}

void wallet_turn_back(struct wallet *wallet, uint64_t hour, uint64_t time_s)
{
    if (clocks_is_hour_ahead(wallet->page->hour, time_s) && hour == time_s / 3600) {
        turn(wallet, hour);
    }
}

uint64_t wallet_billed_hour(const struct wallet *wallet, uint64_t hour)
{
    return hour % 24 == 0 && hour == wallet->page->hour + 1 ? hour - 1 : hour;
}

/* An overdraft ends with the first answer: of it, only what is spent or reserved stays. It counts against the grace amount
 * until the log has covered it, and from then on by how much the budget is exceeded. */
static void take_ceiling(struct wallet *wallet, struct wallet_purse *purse, const struct proto_purse_state *state)
{
    const struct purse_top top = *top_of(purse);
    const struct purse_version version = {.incarnation = state->purse.incarnation, .index = state->purse.index};
    const uint64_t in_use = purse->spent + (purse->overdrawn > 0 ? mind_of(wallet, purse)->reserved : 0);
    bool is_covered = false;
    if (purse_version_is_newer(version, top.version)) {
        set_top(purse, version, MAX_OF(state->purse.ceiling, in_use));
        is_covered = state->purse.ceiling >= in_use && !state->awaits;
    } else if (purse->overdrawn > 0 && !purse_version_is_newer(top.version, version)) {
        set_top(purse, version, MAX_OF(MIN_OF(state->purse.ceiling, top.ceiling), in_use));
    }
    in_this_order();
    purse->overdrawn = MAX_OF(is_covered ? 0 : purse->overdrawn, state->excess);
}

static void take_purse(struct wallet *wallet, const struct proto_purse_state *state, uint64_t sequence)
{
    const struct proto_purse *said = &state->purse;
    struct purse_name name = {.kind = (uint32_t)said->kind, .window = (uint32_t)said->window};
    if (said->owner.length >= sizeof(name.owner)) {
        return;
    }
    memcpy(name.owner, said->owner.data, said->owner.length);
    struct wallet_purse *purse = map_get(&wallet->purses, key_of(&name));
    if (purse == NULL) {
        return;
    }
    take_ceiling(wallet, purse, state);
    wake(wallet, purse);
    struct wallet_mind *mind = mind_of(wallet, purse);
    if (sequence >= mind->heard) {
        wallet->urgent =
            wallet->urgent || (state->is_short && free_of(wallet, purse) > 0) || (mind->heard == 0 && state->offer > 0);
        mind->heard = sequence;
        mind->log = (struct purse){.version = {.incarnation = said->incarnation, .index = said->index},
                                   .spent = said->spent,
                                   .ceiling = said->ceiling};
        mind->used_up = state->exhausted ? sequence : 0;
        mind->unheld = state->free;
        mind->offer = state->offer;
        mind->awaits = state->awaits;
        mind->is_short = state->is_short;
        mind->is_unknown = false;
    }
}

/* Whether the log has dropped the total budget of a lease that the answer omits. A deposed leader may not have seen the lease
 * yet, and a restored log may still be given its budget. */
static bool is_dropped(const struct wallet *wallet, const struct wallet_purse *purse,
                       const struct proto_purse_answer *answer)
{
    if (purse->top == 0 || purse->name.window != 0 || answer->is_closed || wallet_stands(wallet, purse)) {
        return false;
    }
    const struct wallet_mind *mind = mind_of(wallet, purse);
    const struct purse_top *top = top_of(purse);
    const bool is_unused = !is_in_use(mind) && MAX_OF(mind->used_us, mind->wished) + UNUSED_US <= answer->sequence;
    return is_unused && (top->version.index != 0 ? top->version.index <= answer->index : top->ceiling == 0);
}

/* Marks the leases that the ask named and the answer omits. */
static void mark_unknown(struct wallet *wallet, const struct proto_purse_answer *answer)
{
    const uint64_t listed = answer->listed != 0 ? answer->listed : answer->sequence;
    for (size_t i = 0; listed == answer->sequence && i < wallet->awake_count; i++) {
        struct wallet_mind *mind = &wallet->minds[wallet->awake[i]];
        struct wallet_purse *purse = &wallet->page->purses[wallet->awake[i]];
        const bool is_omitted = mind->told == listed && mind->heard < listed;
        mind->is_unknown = mind->is_unknown || is_omitted;
        if (is_omitted && is_dropped(wallet, purse, answer)) {
            wallet_drop(wallet, purse);
        }
    }
}

/* Drops the free part of every lease at once, also of sleeping ones: the next process would not know of the release. */
static void close_purses(struct wallet *wallet)
{
    for (size_t i = 0; i < wallet->end; i++) {
        struct wallet_purse *purse = &wallet->page->purses[i];
        if (purse->top != 0 && free_of(wallet, purse) > 0) {
            const uint64_t unused = wallet->is_folded ? free_of(wallet, purse) : 0;
            set_top(purse, top_of(purse)->version, purse->spent + wallet->minds[i].reserved);
            in_this_order();
            purse->overdrawn = less(purse->overdrawn, unused);
        }
    }
    wallet->is_released = wallet->urgent = true;
}

void wallet_take(struct wallet *wallet, const struct proto_purse_answer *answer)
{
    if (answer->incarnation < wallet->page->incarnation) {
        return;
    }
    wallet_hear(wallet, answer->incarnation);
    if (answer->hour > wallet->page->hour) {
        turn(wallet, answer->hour);
    }
    for (size_t i = 0; i < answer->purses_count; i++) {
        take_purse(wallet, &answer->purses[i], answer->sequence);
    }
    mark_unknown(wallet, answer);
    if (answer->standing_max != wallet->standing.allowed) {
        wallet->standing.allowed = answer->standing_max;
        wake_all(wallet);
    }
    wallet->page->routers = answer->routers;
    wallet->answered = MAX_OF(wallet->answered, answer->sequence);
    wallet->unanswered = 0;
    wallet->is_unheard = answer->is_awaited;
    wallet->is_folded = answer->is_folded;
    if (answer->is_closed && !wallet->is_released) {
        close_purses(wallet);
    }
    wallet->urgent = wallet->urgent || (wallet->ending && (!wallet->gives_all || wallet->next_told > 0));
}

/* ---- a released ledger */

struct bytes wallet_ledger(const struct wallet *wallet)
{
    static const uint8_t none[BOOK_ID_BYTES];
    const bool is_own = memcmp(wallet->page->ledger, none, sizeof(none)) == 0;
    return bytes_of(is_own ? wallet->ledger : wallet->page->ledger, BOOK_ID_BYTES);
}

void wallet_pay_ahead(struct wallet *wallet, struct wallet_hold *hold)
{
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        struct wallet_part *part = &hold->parts[owner][kind];
        const uint64_t left = part->left;
        if (left > 0) {
            const uint64_t spent = part->purse->spent + left;
            if (spent > top_of(part->purse)->ceiling) { /* which the log has lowered meanwhile */
                set_top(part->purse, top_of(part->purse)->version, spent);
                in_this_order();
            }
            part->purse->spent = spent;
            mind_of(wallet, part->purse)->reserved -= left;
        }
        end_advance(wallet, part, 0);
        *part = (struct wallet_part){.paid = part->paid + left, .advanced = part->advanced};
    }
}

/* A journal holds nothing when it is folded, so the log lacks only what was overdrawn. */
static void restart_purse(struct wallet *wallet, struct wallet_purse *purse)
{
    const uint64_t unreported =
        wallet->is_folded && wallet->page->has_overdrawn ? MIN_OF(purse->overdrawn, purse->spent) : 0;
    if (unreported == 0) {
        wallet_drop(wallet, purse);
        return;
    }
    purse->spent = unreported;
    in_this_order();
    set_top(purse, (struct purse_version){.incarnation = wallet->page->incarnation}, unreported);
    *mind_of(wallet, purse) = (struct wallet_mind){.is_awake = mind_of(wallet, purse)->is_awake};
    wallet->is_stated = false;
}

/* The new id is derived from the old one, so no randomness is needed. A kill halfway leaves a page that holds nothing,
 * under an id that no other router has. */
bool wallet_renew(struct wallet *wallet)
{
    uint8_t next[CRYPTO_HASH_BYTES];
    const struct bytes before = wallet_ledger(wallet);
    if (!wallet->is_released || !(wallet->is_folded || wallet_is_settled(wallet))) {
        return false;
    }
    crypto_blake2b(next, BYTES_LITERAL("purses"), &before, 1);
    for (size_t i = 0; i < wallet->end; i++) {
        if (wallet->page->purses[i].top != 0) {
            restart_purse(wallet, &wallet->page->purses[i]);
        }
    }
    wake_all(wallet);
    in_this_order();
    memcpy(wallet->page->ledger, next, sizeof(wallet->page->ledger));
    in_this_order();
    wallet->page->has_overdrawn = false;
    wallet->is_released = wallet->is_folded = false;
    LIST_FOR_EACH (node, &wallet->waiting) {
        ask_again(wallet, LIST_ENTRY(node, struct wallet_hold, node));
    }
    return true;
}
