/* coordinator/accounting/limits.c: see limits.h. */
#include "coordinator/accounting/limits.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_table.h"
#include "sched/quota/deal.h"

enum { PASS_EVERY_US = 1000000, LIVES = 4, ROUTER_KEPT_S = 3600 };

struct limits_router {
    char name[FSM_NAME_MAX + 1];
    uint64_t number; /* for the deals */
    uint64_t heard_us;
    struct limits_life {
        uint64_t session, sequence, heard_us;
    } lives[LIVES]; /* its processes, heard last: one that was reloaded still ends its answers */
    bool is_heard;  /* its question named this leader: no older one can be on its way */
};

struct limits_deal {
    char name[FSM_NAME_MAX + 1]; /* its kind and owner */
    uint64_t limit, view_index;  /* as it was then */
    struct deal deal;
};

static struct limits_deal *deal_at(const struct limits *limits, size_t position)
{
    return FSM_AT(limits->deals, limits_deal, position);
}

void limits_free(struct limits *limits)
{
    for (size_t i = 0; i < limits->deals.count; i++) {
        deal_free(&deal_at(limits, i)->deal);
    }
    fsm_table_free(&limits->deals);
    fsm_table_free(&limits->routers);
}

void limits_lead(struct limits *limits, bool leading, uint64_t term, size_t routers, uint64_t now_us)
{
    limits_free(limits);
    *limits = (struct limits){.leading = leading,
                              .term = term,
                              .since_us = now_us,
                              .routers_expected = routers,
                              .pass_us = now_us + PASS_EVERY_US};
}

static struct limits_life *life_of(struct limits_router *router, uint64_t session)
{
    struct limits_life *oldest = &router->lives[0];
    for (size_t i = 0; i < LIVES; i++) {
        struct limits_life *life = &router->lives[i];
        if (life->session == session) {
            return life;
        }
        oldest = life->heard_us < oldest->heard_us ? life : oldest;
    }
    *oldest = (struct limits_life){.session = session};
    return oldest;
}

/* NULL: the router has asked again since. */
static struct limits_router *hear(struct limits *limits, const struct proto_limit_ask *ask, uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    FSM_SET(name, ask->router);
    struct limits_router *router = fsm_table_find(&limits->routers, name);
    if (router == NULL) {
        router = fsm_table_put(&limits->routers, name, sizeof(*router));
        router->number = ++limits->routers_numbered;
    }
    struct limits_life *life = life_of(router, ask->session);
    if (ask->sequence <= life->sequence) {
        return NULL;
    }
    life->sequence = ask->sequence;
    life->heard_us = router->heard_us = now_us;
    limits->routers_heard += !router->is_heard && ask->term == limits->term;
    router->is_heard |= ask->term == limits->term;
    return router;
}

static struct limits_deal *deal_of(struct limits *limits, const struct fsm *fsm, struct bytes owner,
                                   enum limit_kind kind)
{
    char name[FSM_NAME_MAX + 1] = {(char)('0' + kind), ' '};
    fsm_text_set(name + 2, sizeof(name) - 2, owner);
    struct limits_deal *deal = fsm_table_find(&limits->deals, name);
    if (deal == NULL) {
        deal = fsm_table_put(&limits->deals, name, sizeof(*deal));
        deal->deal.kind = kind;
        deal->limit = fsm_limit(fsm, owner, kind);
        deal->view_index = fsm->view_index;
    } else if (deal->view_index != fsm->view_index) {
        deal->limit = fsm_limit(fsm, owner, kind);
        deal->view_index = fsm->view_index;
    }
    return deal;
}

static void pass(struct limits *limits, uint64_t now_us)
{
    if (now_us < limits->pass_us) {
        return;
    }
    limits->pass_us = now_us + PASS_EVERY_US;
    for (size_t i = limits->routers.count; i-- > 0;) {
        const struct limits_router *router = FSM_AT(limits->routers, limits_router, i);
        if ((now_us - router->heard_us) / 1000000 > ROUTER_KEPT_S) {
            fsm_table_remove(&limits->routers, router->name);
        }
    }
    for (size_t i = limits->deals.count; i-- > 0;) {
        struct limits_deal *deal = deal_at(limits, i);
        if (deal_pass(&deal->deal, now_us)) {
            deal_free(&deal->deal);
            fsm_table_remove(&limits->deals, deal->name);
        }
    }
}

bool limits_answer(struct limits *limits, const struct fsm *fsm, const struct proto_limit_ask *ask, uint64_t now_us,
                   struct buf *out)
{
    const struct limits_router *router =
        limits->leading && ask->term <= limits->term && ask->router.length > 0 ? hear(limits, ask, now_us) : NULL;
    if (router == NULL) {
        return false;
    }
    pass(limits, now_us);
    const bool is_settled =
        limits->routers_heard >= limits->routers_expected || now_us - limits->since_us >= LIMITS_SETTLED_US;
    const bool may_raise = is_settled && ask->term == limits->term;
    const struct deal_who who = {.router = router->number, .session = ask->session, .is_successor = ask->is_successor};
    struct proto_limit_given *shares = mem_new_array(struct proto_limit_given, MAX_OF(ask->shares_count, (size_t)1));
    for (size_t i = 0; i < ask->shares_count; i++) {
        const struct proto_limit_share *from = &ask->shares[i];
        struct limits_deal *deal = deal_of(limits, fsm, from->owner, (enum limit_kind)from->kind);
        const struct deal_given given =
            deal_ask(&deal->deal, deal->limit, may_raise, who,
                     (struct deal_said){.held = from->held, .used = from->used, .wants = from->wants}, now_us);
        shares[i] = (struct proto_limit_given){.owner = from->owner,
                                               .kind = from->kind,
                                               .held = given.held,
                                               .keep = given.keep,
                                               .elsewhere = given.elsewhere};
    }
    const struct proto_limit_answer answer = {.session = ask->session,
                                              .sequence = ask->sequence,
                                              .term = limits->term,
                                              .is_new = !may_raise,
                                              .shares = shares,
                                              .shares_count = ask->shares_count};
    struct error error;
    CHECK(proto_encode(out, PROTO_LIMIT_ANSWER, &answer, &error) == STATUS_OK);
    mem_free(shares);
    return true;
}
