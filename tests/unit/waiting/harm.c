/* harm: see harm.h. */
#include "tests/unit/waiting/harm.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "sched/routing/hold.h"
#include "tests/unit/waiting/play.h"

#define WORK_ALONE   0.97
#define WORK_SHARED  0.9
#define WORK_EXCUSES 1.2
#define SLOWER_TIMES 1.15
#define SLOWER_S     0.1
#define COUNTED_MAX  0.25 /* of waste or regret: even bare servers can tip into evicting everything */
#define OVERTAKEN_S  30.0 /* beyond that of the direct run */

enum { JUDGED_REQUESTS = 50 };

static const char *const time_names[HARM_TIMES] = {"TTFT", "gap", "finish"};

/* ---- what a kind got */

/* The least time that a full server needs for what the client got while the load lasted. */
static double work_s(const struct world *fleet, const struct play_request *request)
{
    const double prompt_s = request->new_tokens * (WORLD_TOKEN_S + WORLD_STEP_S / WORLD_STEP_TOKENS);
    const double share =
        fmax(1.0 / fleet->slots, (request->prompt_tokens + request->timely_tokens / 2.0) / fleet->pool_tokens);
    return request->timely_tokens > 0 ? prompt_s + request->timely_tokens * (WORLD_TOKEN_S + share * WORLD_STEP_S) : 0;
}

static void add_held(const struct world *fleet, const struct play_request *request, double held_s[HARM_RESOURCES])
{
    const double seconds = request->last_s - request->first_s + WORLD_STEP_S;
    if (request->tokens > 0) {
        held_s[HARM_COMPUTE] +=
            (request->new_tokens + request->tokens) * (WORLD_TOKEN_S + WORLD_STEP_S / WORLD_STEP_TOKENS);
        held_s[HARM_SLOTS] += seconds / fleet->slots;
        held_s[HARM_MEMORY] += seconds * (request->prompt_tokens + request->tokens / 2.0) / fleet->pool_tokens;
    }
}

/* A long queue that begins all at once, in any order, has overtaken nobody for long. */
static double overtaken_s(const struct play_run *run, const struct play_request *request)
{
    const struct play_request *end = run->requests.items + run->requests.count;
    double most_s = 0;
    double since_s = INFINITY;
    for (const struct play_request *later = request + 1; later < end && later->asked_s < request->first_s; later++) {
        if (later->key == request->key && later->tokens > 0 && later->first_s < request->first_s) {
            since_s = fmin(since_s, later->first_s);
            most_s = fmin(later->asked_s - request->asked_s, request->first_s - since_s);
        }
    }
    return most_s;
}

static double bill_factor(const struct play_request *request)
{
    const double due = request->prompt_tokens - request->cached_tokens + request->tokens;
    return request->calls > 1 ? request->billed_tokens / due : 0;
}

static struct harm_got sum_up(const struct load *load, const struct play_run *run, unsigned kind)
{
    const size_t count = run->requests.count;
    struct harm_got got = {0};
    double all_s = 0;
    double vain_s = 0;
    bool has_key[LOAD_KEYS_MAX] = {false};
    double *times_s = mem_new_array(double, (count * HARM_TIMES));
    for (const struct play_request *it = run->requests.items; it < run->requests.items + count; it++) {
        got.shed += it->kind == kind && it->end == PLAY_SHED;
        if (it->kind != kind || it->end == PLAY_SHED) {
            continue;
        }
        times_s[HARM_TTFT * count + got.requests] = it->first_s - it->asked_s;
        times_s[HARM_GAP * count + got.finished] = it->gap_s;
        times_s[HARM_FINISH * count + got.finished] = it->last_s - it->asked_s;
        got.requests++;
        all_s += it->last_s - it->asked_s;
        vain_s += it->end == PLAY_FINISHED ? 0 : it->last_s - it->asked_s;
        add_held(&load->fleet, it, got.held_s);
        got.finished += it->end == PLAY_FINISHED;
        got.interrupted += it->calls > 1;
        got.overbilled += bill_factor(it) > 1;
        got.underbilled += it->calls > 1 && it->end == PLAY_FINISHED && bill_factor(it) < 1;
        got.keys += !has_key[it->key % LOAD_KEYS_MAX];
        has_key[it->key % LOAD_KEYS_MAX] = true;
        got.work_s += work_s(&load->fleet, it);
        got.overtaken_s = fmax(got.overtaken_s, overtaken_s(run, it));
    }
    for (size_t i = 0; i < HARM_TIMES && got.requests > 0; i++) {
        const size_t timed = i != HARM_TTFT ? MAX_OF(got.finished, 1U) : got.requests;
        qsort(times_s + i * count, timed, sizeof(*times_s), array_compare_double);
        got.p90_s[i] = times_s[i * count + (9 * timed - 1) / 10];
        got.longest_s[i] = times_s[i * count + timed - 1];
    }
    /* A request that was given up has not finished early. Its time is a price of those that do finish. */
    got.mean_s = all_s / MAX_OF(got.finished, 1U);
    got.p90_s[HARM_FINISH] += vain_s / MAX_OF(got.finished, 1U);
    mem_free(times_s);
    return got;
}

/* ---- the rules */

static enum fair_class class_of(const struct load_kind *kind)
{
    static const enum fair_class classes[] = {
        [PROTO_TIER_PRIORITY] = FAIR_PRIORITY, [PROTO_TIER_DEFAULT] = FAIR_DEFAULT, [PROTO_TIER_FLEX] = FAIR_FLEX};
    return kind->is_batch ? FAIR_BATCH : classes[kind->tier];
}

/* The one that the bare servers had least of to spare. */
static size_t short_resource(const struct harm *harm)
{
    double all_s[HARM_RESOURCES] = {0};
    size_t most = 0;
    for (size_t i = 0; i < HARM_RESOURCES; i++) {
        for (size_t kind = 0; kind < LOAD_KINDS_MAX; kind++) {
            all_s[i] += harm->direct[kind].held_s[i];
        }
        most = all_s[i] > all_s[most] ? i : most;
    }
    return most;
}

/* What the kind's holder had of that, where it meets the rival's: its tenant, or within one tenant, each of its keys. */
static double holder_size(const struct load *load, const struct harm *harm, unsigned kind, unsigned rival)
{
    const struct load_kind *own = &load->kinds[kind];
    const bool is_key = own->tenant == load->kinds[rival].tenant;
    double sum_s = 0;
    unsigned keys = 1;
    for (unsigned i = 0; i < load->kinds_count; i++) {
        const struct load_kind *it = &load->kinds[i];
        if (class_of(it) == class_of(own) && (is_key ? it->owner == own->owner : it->tenant == own->tenant)) {
            sum_s += harm->direct[i].held_s[short_resource(harm)];
            keys = MAX_OF(keys, harm->direct[i].keys);
        }
    }
    return is_key ? sum_s / keys : sum_s;
}

static double gain_s(const struct harm *harm, unsigned kind)
{
    return (harm->direct[kind].mean_s - harm->shoal[kind].mean_s) * harm->shoal[kind].finished;
}

static double gain_of_smaller_s(const struct load *load, const struct harm *harm, unsigned loser)
{
    double smaller_s = 0;
    for (unsigned i = 0; i < load->kinds_count; i++) {
        if (class_of(&load->kinds[i]) == class_of(&load->kinds[loser]) &&
            holder_size(load, harm, i, loser) < holder_size(load, harm, loser, i)) {
            smaller_s += fmax(gain_s(harm, i), 0);
        }
    }
    return smaller_s;
}

static bool is_for_a_gain(const struct load *load, const struct harm *harm, unsigned loser)
{
    for (unsigned i = 0; i < load->kinds_count; i++) {
        const bool gives_up_less = load->kinds[i].patience_s > 0 && harm->shoal[i].finished > harm->direct[i].finished;
        if (class_of(&load->kinds[i]) < class_of(&load->kinds[loser]) && (gain_s(harm, i) > 0 || gives_up_less)) {
            return true;
        }
    }
    return harm->work >= WORK_EXCUSES || gain_of_smaller_s(load, harm, loser) > fmax(-gain_s(harm, loser), 0);
}

static void note_worse(struct harm *harm, double factor, const char *who, const char *what)
{
    if (factor > harm->factors[HARM_WORSE]) {
        harm->factors[HARM_WORSE] = factor;
        harm->who = who;
        harm->what = what;
    }
}

static void judge_kind(const struct load *load, struct harm *harm, unsigned kind)
{
    const struct harm_got *shoal = &harm->shoal[kind];
    const struct harm_got *direct = &harm->direct[kind];
    const char *name = load->kinds[kind].name;
    if (MAX_OF(shoal->requests, direct->requests) < JUDGED_REQUESTS) {
        return;
    }
    const double bound_s = direct->overtaken_s + OVERTAKEN_S + (harm->has_held ? HOLD_CACHES_S : 0);
    note_worse(harm, shoal->overtaken_s / bound_s, name, "overtaken");
    for (size_t i = 0; i < HARM_TIMES && !is_for_a_gain(load, harm, kind); i++) {
        if (i == HARM_GAP && direct->finished < MIN_OF(direct->requests, (unsigned)JUDGED_REQUESTS)) {
            continue; /* most were given up, and too few answers are left to compare with */
        }
        note_worse(harm, shoal->p90_s[i] / (SLOWER_TIMES * direct->p90_s[i] + SLOWER_S), name, time_names[i]);
    }
}

/* ---- the three means */

/* The kinds that share their keys. */
struct owner {
    const struct load_kind *kind; /* any of them; NULL: there is no such owner */
    unsigned requests, keys;
    double held_s;                /* of what was short, in the direct run */
    double finished[2], all_s[2]; /* through shoal, and directly */
};

static void find_owners(const struct load *load, const struct harm *harm, struct owner owners[LOAD_KINDS_MAX])
{
    for (unsigned i = 0; i < load->kinds_count; i++) {
        const struct harm_got *runs[] = {&harm->shoal[i], &harm->direct[i]};
        struct owner *owner = &owners[load->kinds[i].owner];
        owner->kind = &load->kinds[i];
        owner->requests += harm->direct[i].requests;
        owner->keys = MAX_OF(MAX_OF(owner->keys, harm->direct[i].keys), 1U);
        owner->held_s += harm->direct[i].held_s[short_resource(harm)];
        for (size_t run = 0; run < COUNT_OF(runs); run++) {
            owner->finished[run] += runs[run]->finished;
            owner->all_s[run] += runs[run]->mean_s * MAX_OF(runs[run]->finished, 1U);
        }
    }
}

/* It is in the load's highest tier, and neither its tenant nor its keys had more than an equal share of what was short. */
static bool is_protected(const struct owner owners[LOAD_KINDS_MAX], const struct owner *own)
{
    double tier_s = 0;
    double tenant_s = 0;
    unsigned tenants = 0; /* a bit for each */
    unsigned tenant_keys = 0;
    for (const struct owner *it = owners; it < owners + LOAD_KINDS_MAX; it++) {
        if (it->kind == NULL || class_of(it->kind) > class_of(own->kind)) {
            continue;
        }
        if (class_of(it->kind) < class_of(own->kind)) {
            return false;
        }
        tier_s += it->held_s;
        tenants |= 1U << it->kind->tenant;
        if (it->kind->tenant == own->kind->tenant) {
            tenant_s += it->held_s;
            tenant_keys += it->keys;
        }
    }
    const double rounding = 1.001;
    return tenant_s <= rounding * tier_s / __builtin_popcount(tenants) &&
           own->held_s / own->keys <= rounding * tenant_s / tenant_keys;
}

static void score(const struct load *load, struct harm *harm)
{
    struct owner owners[LOAD_KINDS_MAX] = {0};
    double worst = 1;
    double log_sum = 0;
    unsigned count = 0;
    find_owners(load, harm, owners);
    for (const struct owner *it = owners; it < owners + LOAD_KINDS_MAX; it++) {
        if (it->requests < JUDGED_REQUESTS || !is_protected(owners, it)) {
            continue;
        }
        const double shoal_s = it->all_s[0] / fmax(it->finished[0], 1) + SLOWER_S;
        const double direct_s = it->all_s[1] / fmax(it->finished[1], 1) + SLOWER_S;
        worst = fmax(worst, shoal_s / direct_s);
        log_sum += log(fmin(fmax(shoal_s / direct_s, 0.5), 2));
        count++;
    }
    harm->waste = fmin(fmax(1 - harm->work, 0), COUNTED_MAX);
    harm->regret = fmin(worst - 1, COUNTED_MAX);
    harm->log_time = count > 0 ? log_sum / count : (double)NAN;
}

struct harm harm_judge(const struct load *load)
{
    struct harm harm = {.who = "nobody", .what = "judged"};
    struct play_run shoal;
    struct play_run direct;
    double shoal_s = 0;
    double direct_s = 0;
    bool has_rivals = false;
    play_both(load, &shoal, &direct);
    for (unsigned i = 0; i < load->kinds_count; i++) {
        harm.shoal[i] = sum_up(load, &shoal, i);
        harm.direct[i] = sum_up(load, &direct, i);
        shoal_s += harm.shoal[i].work_s;
        direct_s += harm.direct[i].work_s;
        has_rivals |= harm.direct[i].keys > 1 || load->kinds[i].owner != load->kinds[0].owner;
    }
    harm.has_held = shoal.has_held;
    harm.work = shoal_s / direct_s;
    harm.factors[HARM_WASTE] = (has_rivals ? WORK_SHARED : WORK_ALONE) / harm.work;
    for (unsigned i = 0; i < load->kinds_count; i++) {
        judge_kind(load, &harm, i);
    }
    for (size_t i = 0; i < shoal.requests.count; i++) {
        harm.factors[HARM_BILL] = fmax(harm.factors[HARM_BILL], bill_factor(&shoal.requests.items[i]));
    }
    score(load, &harm);
    ARRAY_FREE(&shoal.requests);
    ARRAY_FREE(&direct.requests);
    return harm;
}

void harm_print(const struct load *load, const struct harm *harm)
{
    load_print(load);
    printf("  shoal/direct, with the longest after the p90; work %.2f%s\n", harm->work,
           harm->has_held ? " with conversations held" : "");
    for (unsigned kind = 0; kind < load->kinds_count; kind++) {
        const struct harm_got *shoal = &harm->shoal[kind];
        const struct harm_got *direct = &harm->direct[kind];
        printf("  %-11s done %u/%u", load->kinds[kind].name, shoal->finished, direct->finished);
        for (size_t i = 0; i < HARM_TIMES; i++) {
            printf(", %s %.1f/%.1f (%.0f/%.0f)", time_names[i], shoal->p90_s[i], direct->p90_s[i], shoal->longest_s[i],
                   direct->longest_s[i]);
        }
        printf(", mean %.1f/%.1f; %u shed, %u paused, %u overbilled\n", shoal->mean_s, direct->mean_s, shoal->shed,
               shoal->interrupted, shoal->overbilled);
    }
}
