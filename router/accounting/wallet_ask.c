/* wallet_ask.c: what a wallet tells the leading coordinator of its purses: what it has spent, what goes back, and what it would
 * like to have. */
#include "base/mem.h"
#include "router/accounting/wallet_page.h"

enum {
    URGENT_US = 10000,        /* between two questions, however many begin to wait */
    AHEAD_S = 60,             /* what is held should last so long at the recent rate, */
    AHEAD_NEEDS = 4,          /* and for so many reservations like the last one */
    IDLE_US = 60000000,       /* nobody used the purse for so long: it goes back */
    CONTACT_US = 1000000,     /* what was heard so long ago is not known any more */
    WISH_ECHO_US = 5000000,   /* the log may grant a wish so long after it was told, */
    TELL_AGAIN_US = 10000000, /* or later still, one of a process that was killed: so each purse is told so often */
    RATE_US = 1000000,
    RATE_SHARE = 8 /* of a second's rate in the mean */
};

static uint64_t product_of(uint64_t a, uint64_t b)
{
    uint64_t product;
    return __builtin_mul_overflow(a, b, &product) ? UINT64_MAX : product;
}

/* Nothing is to be told of it, as far as is known here. */
static bool is_settled(const struct wallet *wallet, const struct wallet_purse *purse)
{
    const struct wallet_mind *mind = mind_of(wallet, purse);
    const struct purse_top *top = top_of(purse);
    return mind->is_unknown ||
           (mind->heard != 0 && mind->heard >= mind->wished && mind->log.spent >= purse->spent &&
            mind->log.ceiling == top->ceiling && !purse_version_is_newer(mind->log.version, top->version) &&
            !purse_version_is_newer(top->version, mind->log.version));
}

static void measure(struct wallet_mind *mind, uint64_t spent, uint64_t now_us)
{
    const uint64_t seconds = (now_us - mind->measured_us) / RATE_US;
    if (mind->measured_us == 0) {
        mind->measured_us = now_us;
        mind->measured = spent;
    } else if (seconds > 0) {
        mind->rate = mind->rate - mind->rate / RATE_SHARE + (spent - mind->measured) / seconds / RATE_SHARE;
        mind->measured_us = now_us;
        mind->measured = spent;
    }
}

/* While no coordinator answers, what is here must last. */
static bool is_to_go(const struct wallet *wallet, const struct wallet_purse *purse, bool is_idle, uint64_t now_us)
{
    const struct wallet_mind *mind = mind_of(wallet, purse);
    return wallet->ending || wallet->is_released || wallet->windows[purse->name.kind] != purse->name.window ||
           (mind->heard != 0 && now_us - mind->heard < CONTACT_US && (mind->is_short || is_idle));
}

/* Gives back what is to go, and says how much would be good to have. */
static void settle(struct wallet *wallet, struct wallet_purse *purse, uint64_t now_us)
{
    struct wallet_mind *mind = mind_of(wallet, purse);
    mind->used_us = mind->used_us != 0 ? mind->used_us : now_us;
    const bool is_idle = mind->reserved == 0 && now_us - mind->used_us >= IDLE_US;
    measure(mind, purse->spent, now_us);
    mind->wants = mind->ahead = mind->claimed = 0;
    if (is_to_go(wallet, purse, is_idle, now_us)) {
        if (free_of(wallet, purse) > 0) {
            set_top(purse, top_of(purse)->version, purse->spent + mind->reserved);
        }
        return;
    }
    const uint64_t target = is_idle ? 0 : MAX_OF(product_of(mind->rate, AHEAD_S), product_of(mind->need, AHEAD_NEEDS));
    const uint64_t has = free_of(wallet, purse);
    mind->ahead = has < target / 2 ? target - has : 0;
}

/* The first one that the purse has too little for wants it now; what follows it comes after. */
static void add_wants(struct wallet *wallet, const struct wallet_hold *hold)
{
    FOR_EACH_BUDGET(hold, owner, kind)
    {
        const uint64_t more = amount_of(hold->wants, kind);
        struct wallet_purse *purse = more > 0 ? wallet_purse_of(wallet, hold->owners[owner], kind) : NULL;
        if (purse == NULL) {
            continue;
        }
        struct wallet_mind *mind = mind_of(wallet, purse);
        const uint64_t need = need_of(&hold->parts[owner][kind], purse, more);
        mind->claimed = add(mind->claimed, need);
        if (mind->wants > 0) {
            mind->ahead = add(mind->ahead, need);
        } else if (mind->claimed > free_of(wallet, purse)) {
            mind->wants = mind->claimed - free_of(wallet, purse);
            mind->ahead = add(mind->ahead, product_of(more, AHEAD_NEEDS));
        }
    }
}

/* Nobody will ask for it again: its window is over, and the log has all of it, or has forgotten it. */
static bool drop_if_over(struct wallet *wallet, struct wallet_purse *purse)
{
    const uint32_t window = wallet->windows[purse->name.kind];
    const bool is_over = mind_of(wallet, purse)->reserved == 0 && purse->name.window < window &&
                         (is_settled(wallet, purse) || purse->name.window + 1 < window);
    if (is_over) {
        (void)map_remove(&wallet->purses, key_of(&purse->name));
        purse->top = 0;
    }
    return is_over;
}

static bool is_worth_telling(const struct wallet *wallet, const struct wallet_purse *purse, uint64_t now_us)
{
    const struct wallet_mind *mind = mind_of(wallet, purse);
    return mind->wants > 0 || mind->ahead > 0 || top_of(purse)->ceiling > purse->spent || !is_settled(wallet, purse) ||
           (mind->wished != 0 && now_us - mind->wished < WISH_ECHO_US) || now_us - mind->told >= TELL_AGAIN_US;
}

static void tell(struct wallet *wallet, const struct wallet_purse *purse, uint64_t sequence,
                 struct proto_purse_wish *out)
{
    const struct purse_top *top = top_of(purse);
    struct wallet_mind *mind = mind_of(wallet, purse);
    mind->told = sequence;
    mind->wished = mind->wants > 0 || mind->ahead > 0 ? sequence : mind->wished;
    *out = (struct proto_purse_wish){.purse = {.owner = bytes_of_text(purse->name.owner),
                                               .kind = purse->name.kind,
                                               .window = purse->name.window,
                                               .incarnation = top->version.incarnation,
                                               .index = top->version.index,
                                               .spent = purse->spent,
                                               .ceiling = top->ceiling},
                                     .wants = mind->wants,
                                     .ahead = mind->ahead};
}

static void begin_question(struct wallet *wallet, uint64_t now_us)
{
    for (size_t i = 0; i < WALLET_PURSES_MAX; i++) {
        struct wallet_purse *purse = &wallet->page->purses[i];
        if (purse->top != 0 && !drop_if_over(wallet, purse)) {
            settle(wallet, purse, now_us);
        }
    }
    LIST_FOR_EACH (node, &wallet->waiting) {
        struct wallet_hold *hold = LIST_ENTRY(node, struct wallet_hold, node);
        if (wallet->is_released) {
            continue; /* it can't be had from this ledger */
        }
        add_wants(wallet, hold);
        if (hold->asked == 0 && wallet->page->hour != 0) {
            hold->asked = now_us;
        }
    }
}

/* The log of this incarnation has given these no version yet, or the router has not heard of it. */
static size_t count_unstated(const struct wallet *wallet)
{
    size_t count = 0;
    for (size_t i = 0; i < WALLET_PURSES_MAX; i++) {
        const struct wallet_purse *purse = &wallet->page->purses[i];
        count += purse->top != 0 && top_of(purse)->version.index == 0 && top_of(purse)->ceiling > 0 &&
                 !mind_of(wallet, purse)->is_unknown;
    }
    return count;
}

bool wallet_ask(struct wallet *wallet, uint64_t now_us, struct proto_purse_ask *out)
{
    const uint64_t since_us = now_us - wallet->asked;
    if ((wallet->purses.count == 0 && list_empty(&wallet->waiting) && !wallet->is_unheard) ||
        since_us < (wallet->urgent ? URGENT_US : WALLET_ASK_US)) {
        return false;
    }
    begin_question(wallet, now_us);
    wallet->asked = now_us;
    wallet->urgent = false;
    if (wallet->wishes == NULL) {
        wallet->wishes = mem_new_array(struct proto_purse_wish, WALLET_PURSES_MAX);
    }
    size_t count = 0;
    for (size_t i = 0; i < WALLET_PURSES_MAX; i++) {
        const struct wallet_purse *purse = &wallet->page->purses[i];
        if (purse->top != 0 && is_worth_telling(wallet, purse, now_us)) {
            tell(wallet, purse, now_us, &wallet->wishes[count++]);
        }
    }
    *out = (struct proto_purse_ask){.ledger = wallet_ledger(wallet),
                                    .incarnation = wallet->page->incarnation,
                                    .wishes = wallet->wishes,
                                    .wishes_count = count,
                                    .purses = wallet->purses.count,
                                    .sequence = now_us,
                                    .unstated = count_unstated(wallet)};
    return count > 0 || !list_empty(&wallet->waiting) || wallet->is_unheard;
}

bool wallet_is_settled(const struct wallet *wallet)
{
    bool settled = true;
    for (size_t i = 0; settled && i < WALLET_PURSES_MAX; i++) {
        const struct wallet_purse *purse = &wallet->page->purses[i];
        settled = purse->top == 0 || (top_of(purse)->ceiling == purse->spent && is_settled(wallet, purse));
    }
    return settled;
}
