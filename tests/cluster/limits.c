/* limits: see oracles.h. The replicated state says which limits and budgets there are, and the tenants' receipts what was used. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum {
    MINUTE_US = 60000000,
    QUOTA_US = 70000000,     /* a used permit, or a lost router's, is free again by then */
    ELECTION_US = 13000000,  /* no permit moves for 5 s without a leader, and for 6.5 s under a new one */
    MIDNIGHT_US = 15000000,  /* so near it, a request may count in either period */
    STANDING_TOKENS = 16384, /* half of the smallest standing share */
    MARGIN_TOKENS = 1300,    /* that a call to a provider reserves beyond its client's body */
    AMPLE_TOKENS = 100000000
};

struct rule {
    struct tenant *tenant;
    const char *model; /* "": all */
    bool is_budget;
    unsigned kind; /* enum purse_kind or enum limit_kind */
    uint64_t amount;
    uint64_t from_us, seen_us;
};

static ARRAY(struct rule) rules;
static uint64_t looked_us;
static uint64_t reached_us[CLUSTER_ROUTERS]; /* when a leader was last within each router's reach */

#define EACH_RULE(rule) for (struct rule *rule = rules.items; rule != rules.items + rules.count; rule++)

static bool is_ample(const struct rule *rule)
{
    return rule->is_budget && purse_is_of_tokens(rule->kind) && rule->amount >= AMPLE_TOKENS;
}

static void see(struct rule now)
{
    if (now.amount == 0) {
        return;
    }
    EACH_RULE (rule) {
        if (rule->seen_us == looked_us && rule->tenant == now.tenant && rule->is_budget == now.is_budget &&
            rule->kind == now.kind && rule->amount == now.amount && strcmp(rule->model, now.model) == 0) {
            rule->seen_us = os.now_us;
            return;
        }
    }
    now.model = mem_strdup(now.model);
    now.from_us = now.seen_us = os.now_us;
    now.tenant->was_limited |= !is_ample(&now);
    *ARRAY_PUSH(&rules) = now;
}

static void see_owner(const char *owner, const char *tenant, const char *model)
{
    const struct fsm *state = cluster_state();
    for (unsigned kind = 0; kind < LIMIT_KINDS; kind++) {
        see((struct rule){clients_tenant(tenant), model, .kind = kind,
                          .amount = fsm_limit(state, bytes_of_text(owner), kind)});
    }
    CLUSTER_EACH (fsm_budget, budget, state->budgets) {
        if (strcmp(budget->owner, owner) == 0) {
            see((struct rule){clients_tenant(tenant), model, .is_budget = true, .kind = budget->kind,
                              .amount = budget->limit});
        }
    }
}

void limits_look(void)
{
    static const char prefix[] = "tenant/";
    CLUSTER_EACH (tenant, tenant, clients.tenants) {
        char owner[FSM_OWNER_MAX];
        snprintf(owner, sizeof(owner), "%s%s", prefix, tenant->name);
        see_owner(owner, tenant->name, "");
    }
    CLUSTER_EACH (fsm_allowance, allowance, cluster_state()->allowances) {
        if (strncmp(allowance->owner, prefix, strlen(prefix)) == 0 && strcmp(allowance->owner, "tenant/*") != 0) {
            see_owner(allowance->name, allowance->owner + strlen(prefix), allowance->model);
        }
    }
    for (size_t i = 0; i < CLUSTER_ROUTERS; i++) {
        reached_us[i] = CLUSTER_ROUTER(i)->isolated_us + OS_SECOND / 2 < os.now_us ? os.now_us : reached_us[i];
    }
    looked_us = os.now_us;
}

static bool renews(const struct rule *rule)
{
    return rule->is_budget && rule->kind != PURSE_TOTAL && rule->kind != PURSE_TOTAL_TOKENS;
}

static uint64_t use_of(const struct rule *rule, const uint64_t *measures)
{
    if (rule->is_budget ? purse_is_of_tokens(rule->kind) : rule->kind == LIMIT_TOKENS) {
        return measures[MEASURE_INPUT] + measures[MEASURE_OUTPUT];
    }
    return rule->is_budget ? measures[MEASURE_AMOUNT] : 1;
}

/* Both routers could share their quotas throughout the last minute. */
static bool have_shared(void)
{
    const uint64_t isolated_us = MAX_OF(CLUSTER_ROUTER(0)->isolated_us, CLUSTER_ROUTER(1)->isolated_us);
    return isolated_us == 0 || isolated_us + QUOTA_US < os.now_us;
}

/* ---- nobody gets more ---- */

static bool surely_counts(const struct rule *rule, const struct receipt *receipt)
{
    return receipt->has_usage && receipt->informed_us > rule->from_us &&
           (rule->model[0] == '\0' || (receipt->model != NULL && strcmp(rule->model, receipt->model) == 0));
}

static void check_budget(const struct rule *rule)
{
    uint64_t all = 0, before = 0, after = 0;
    for (size_t i = 0; i < rule->tenant->receipts.count; i++) {
        const struct receipt *receipt = &rule->tenant->receipts.items[i];
        const uint64_t use = surely_counts(rule, receipt) ? use_of(rule, receipt->least) : 0;
        all += use;
        before += receipt->end_us < OS_MIDNIGHT_US - MIDNIGHT_US ? use : 0;
        after += receipt->informed_us > OS_MIDNIGHT_US + MIDNIGHT_US ? use : 0;
    }
    const uint64_t used = !renews(rule) ? all : MAX_OF(all / 2, faults.skewed_us == 0 ? MAX_OF(before, after) : 0);
    PROMISE("limited", used <= rule->amount, "%s received %" PRIu64 " under a budget of %" PRIu64 " (%s)",
            rule->tenant->name, used, rule->amount, purse_kind_name(rule->kind));
}

/* A router's part of the rule without a leader. */
static struct rule part_of(const struct rule *rule)
{
    struct rule part = *rule;
    part.amount = MAX_OF(rule->amount / CLUSTER_ROUTERS, (uint64_t)1);
    return part;
}

/* Its router had long been without a leader when it came, and has been ever since. */
static bool was_alone(const struct receipt *receipt)
{
    const size_t at = receipt->router->host == &CLUSTER_ROUTER(0)->host ? 0 : 1;
    return reached_us[at] + ELECTION_US < receipt->begin_us && receipt->end_us < CLUSTER_ROUTER(at)->isolated_us;
}

/* Checked with each later answer, since only then is it known that no leader came back meanwhile. */
static void check_part(const struct rule *rule, const struct receipt *last)
{
    uint64_t used = 0;
    for (size_t i = rule->tenant->receipts.count;
         i-- > 0 && rule->tenant->receipts.items[i].end_us + MINUTE_US > os.now_us;) {
        const struct receipt *receipt = &rule->tenant->receipts.items[i];
        used += receipt->router == last->router && receipt->begin_us + MINUTE_US > os.now_us && !receipt->is_line &&
                surely_counts(rule, receipt) && was_alone(receipt);
    }
    PROMISE("limited", used <= part_of(rule).amount,
            "%s received %" PRIu64 " from one router without a leader, under a rate limit of %" PRIu64,
            rule->tenant->name, used, rule->amount);
}

/* Output is counted when it is made, and so may exceed a limit. */
static void check_rate(const struct rule *rule, const struct receipt *last)
{
    const bool is_shared = have_shared();
    uint64_t used = 0;
    for (size_t i = rule->tenant->receipts.count;
         i-- > 0 && rule->tenant->receipts.items[i].end_us + MINUTE_US > os.now_us;) {
        const struct receipt *receipt = &rule->tenant->receipts.items[i];
        const bool is_together =
            rule->kind != LIMIT_STREAMS
                ? receipt->begin_us + MINUTE_US > os.now_us
                : receipt->first_us != 0 && receipt->first_us <= last->first_us && receipt->end_us > last->first_us;
        if (is_together && !receipt->is_line && surely_counts(rule, receipt) &&
            (is_shared || receipt->router == last->router)) {
            used += rule->kind == LIMIT_TOKENS ? receipt->least[MEASURE_INPUT] : 1;
        }
    }
    PROMISE("limited", used <= rule->amount, "%s received %" PRIu64 " under a rate limit of %" PRIu64,
            rule->tenant->name, used, rule->amount);
    if (rule->kind == LIMIT_REQUESTS) {
        check_part(rule, last);
    }
}

void limits_check(const struct tenant *tenant)
{
    const struct receipt *last = &tenant->receipts.items[tenant->receipts.count - 1];
    EACH_RULE (rule) {
        if (rule->tenant != tenant || rule->seen_us != looked_us || is_ample(rule) || !surely_counts(rule, last)) {
            continue;
        }
        if (rule->is_budget) {
            check_budget(rule);
        } else if (!last->is_line) {
            check_rate(rule, last);
        }
    }
}

/* ---- nobody gets much less ---- */

static uint64_t counts_from_us(const struct rule *rule, const struct receipt *refused)
{
    if (rule->is_budget) {
        const bool is_renewed =
            renews(rule) && faults.skewed_us == 0 && refused->informed_us > OS_MIDNIGHT_US + MIDNIGHT_US;
        return is_renewed ? OS_MIDNIGHT_US - MIDNIGHT_US : 0;
    }
    return refused->begin_us - MIN_OF(refused->begin_us, rule->kind == LIMIT_STREAMS ? OS_SECOND : QUOTA_US);
}

/* Clients don't see what pins and the lines of batches use, or deadly requests. */
static bool is_near(const struct rule *rule, const struct client_request *request)
{
    const struct tenant *tenant = rule->tenant;
    const uint64_t from_us = counts_from_us(rule, &request->receipt), near = rule->amount - rule->amount / 10;
    if (tenant->unseen_us > from_us || (rule->is_budget && !purse_is_of_tokens(rule->kind) && tenant->has_pinned)) {
        return true;
    }
    const bool may_buy_tokens = rule->is_budget && purse_is_of_tokens(rule->kind) && tenant->consented_us != 0;
    uint64_t used = 0;
    CLUSTER_EACH (client_request, open, clients.open) {
        used += open->tenant == tenant && may_buy_tokens ? MARGIN_TOKENS : 0;
        used += open->tenant == tenant && used <= near ? use_of(rule, charges_priced(open->receipt).most) : 0;
    }
    for (size_t i = tenant->receipts.count; used <= near && i-- > 0 && tenant->receipts.items[i].end_us >= from_us;) {
        const struct receipt *receipt = &tenant->receipts.items[i];
        if (!(rule->is_budget && receipt->is_free) &&
            (rule->model[0] == '\0' || receipt->model == NULL || strcmp(rule->model, receipt->model) == 0)) {
            used += use_of(rule, receipt->most);
        }
    }
    return used > near;
}

/* A router's lease may be spent or lost, and the rest out of reach. An ample budget has a standing share for that. */
static bool is_withheld(const struct rule *rule, const struct client_request *request)
{
    const struct machine *router = cluster_machine(request->client->router);
    const bool has_rebooted = CLUSTER_ROUTER(0)->host.boots + CLUSTER_ROUTER(1)->host.boots > 0;
    const uint64_t informed_us = MIN_OF(CLUSTER_ROUTER(0)->informed_us, CLUSTER_ROUTER(1)->informed_us);
    if (!rule->is_budget) {
        const uint64_t struck_us = MAX_OF(CLUSTER_ROUTER(0)->struck_us, CLUSTER_ROUTER(1)->struck_us);
        const bool awaits_leader = !faults_is_in_contact(router) && os.now_us < router->informed_us + ELECTION_US;
        const struct rule part = part_of(rule);
        const bool has_used_part = router->isolated_us != 0 &&
                                   router->isolated_us + ELECTION_US > request->receipt.begin_us &&
                                   is_near(&part, request);
        return (struck_us != 0 && struck_us + QUOTA_US > request->receipt.begin_us) || os.lossy_percent != 0 ||
               awaits_leader || has_used_part;
    }
    if (faults.restored_us != 0 && (has_rebooted || informed_us < faults.restored_us)) {
        return true;
    }
    if (!is_ample(rule)) {
        return has_rebooted || !faults_is_in_contact(CLUSTER_ROUTER(0)) || !faults_is_in_contact(CLUSTER_ROUTER(1));
    }
    uint64_t used = 0;
    for (size_t i = rule->tenant->receipts.count;
         i-- > 0 && rule->tenant->receipts.items[i].end_us > router->informed_us;) {
        used += use_of(rule, rule->tenant->receipts.items[i].most);
    }
    return !faults_is_in_contact(router) &&
           (used + clients.open.count * CLIENTS_LINE_BYTES > STANDING_TOKENS || router->host.boots > 0 ||
            MAX_OF(rule->from_us, rule->tenant->unseen_us) > router->informed_us);
}

enum limits_room limits_room(const struct client_request *request)
{
    enum limits_room room = LIMITS_FAR;
    if (purchases_may_be_capped(request)) {
        return LIMITS_NEAR;
    }
    limits_look();
    EACH_RULE (rule) {
        if (rule->tenant == request->tenant && rule->seen_us + OS_SECOND > request->receipt.informed_us) {
            if (!is_ample(rule) && is_near(rule, request)) {
                return LIMITS_NEAR;
            }
            room = is_withheld(rule, request) ? LIMITS_WITHHELD : room;
        }
    }
    return room;
}
