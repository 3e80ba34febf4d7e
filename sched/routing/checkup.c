/* checkup: see checkup.h. */
#include "sched/routing/checkup.h"

#include <math.h>

#include "base/check.h"
#include "base/format.h"

#define ODD_SHARE     0.3 /* three flawed answers in a row, or one failure */
#define ALL_ODD_SHARE 0.9
#define SLOW_TIMES    3.0
#define RECOVERED     2.0 /* a lower slowdown ends a finding */
#define SLOWER_TIMES  1.5 /* than a sibling, by their ratings */

enum {
    WITNESSES = 2,
    FAILURES = 2,
    PAUSE_US_MIN = 2000000,
    PAUSE_US_MAX = 32000000,
    STANDS_OUT_US = 15000000, /* between two probes for symptoms, */
    ALL_ODD_US = 120000000,   /* and if its siblings have them too */
    SPEED_PAUSE_US = 1500000,
    SLOW_US = 8000000,
    ALL_SLOW_US = 20000000,
    RECOVERED_US = 5000000,
    DROPPED = 3,
    DROPPED_US = 300000000,
    SLOW_ONE_IN = 3
};

/* The replicas of one model, at one moment. */
struct replicas {
    struct checkup *const *all;
    size_t count;
    uint64_t now_us;
};

#define FIND(checkup, sickness, proven, ...)                                                                           \
    ((checkup)->finding.cause = (sickness), (checkup)->finding.is_proven = (proven),                                   \
     (void)format_into((checkup)->finding.evidence, CHECKUP_EVIDENCE_BYTES, __VA_ARGS__))

static bool is_proven(const struct checkup *checkup, enum sickness cause)
{
    return checkup->finding.is_proven && checkup->finding.cause == cause;
}

bool checkup_is_sick(const struct checkup *checkup)
{
    return checkup->finding.is_proven && !checkup->is_pardoned;
}

/* ---- what happens to one replica */

void checkup_restart(struct checkup *checkup, uint64_t first_probe_us)
{
    const struct checkup before = *checkup;
    *checkup = (struct checkup){.due_us = first_probe_us, .is_pardoned = before.is_pardoned};
    if (before.finding.is_proven && before.doubt_us != 0) {
        checkup->finding = before.finding;
        checkup->convicted = before.convicted;
        checkup->doubt_us = checkup->due_us = before.doubt_us;
    }
}

void checkup_adopt(struct checkup *checkup, enum sickness cause, uint64_t now_us)
{
    if (checkup->finding.is_proven && checkup->finding.cause >= cause) {
        return;
    }
    checkup->finding = (struct checkup_finding){.cause = cause, .is_proven = true};
    if (cause == SICKNESS_SLOW) {
        checkup->lagged_us = now_us;
    } else {
        checkup->doubt_us = checkup->due_us = now_us;
        checkup->convicted = (struct checkup_answer){0};
    }
}

void checkup_note(struct checkup *checkup, enum checkup_symptom symptom, uint64_t now_us)
{
    const double weight = symptom >= SYMPTOM_FAILURE ? 0.5 : 0.125;
    checkup->oddness += weight * ((symptom != SYMPTOM_NONE) - checkup->oddness);
    checkup->noted_us = symptom != SYMPTOM_NONE ? now_us : checkup->noted_us;
    if (symptom == SYMPTOM_DROPPED) {
        checkup->dropped = now_us < checkup->dropped_us + DROPPED_US ? checkup->dropped + 1 : 1;
        checkup->dropped_us = now_us;
    }
}

void checkup_ask(struct checkup *checkup, uint64_t since_us)
{
    checkup->due_us = checkup->probed_us <= since_us ? 0 : checkup->due_us;
}

enum checkup_probe checkup_wants(const struct checkup *checkup, uint64_t now_us)
{
    if (!checkup->takes_probes || (checkup->void_us != 0 && now_us < checkup->void_us + PAUSE_US_MIN)) {
        return PROBE_NONE;
    }
    if (now_us >= checkup->due_us) {
        return PROBE_ANSWER;
    }
    const bool is_timed = checkup->lags || is_proven(checkup, SICKNESS_SLOW);
    return is_timed && now_us >= checkup->timed_us + SPEED_PAUSE_US ? PROBE_SPEED : PROBE_NONE;
}

void checkup_probed(struct checkup *checkup, const struct checkup_trial *trial, enum checkup_outcome outcome,
                    uint64_t routers, uint64_t now_us)
{
    if (trial->kind == PROBE_SPEED) {
        checkup->timed_us = now_us;
        return;
    }
    if (outcome == CHECKUP_VOID) {
        checkup->void_us = now_us;
        return;
    }
    checkup->outcome = outcome;
    checkup->probed_us = trial->sent_us;
    checkup->has_news = true;
    checkup->failures = outcome == CHECKUP_ANSWERED ? 0 : checkup->failures + 1;
    if (outcome == CHECKUP_ANSWERED) {
        const uint64_t took_us = now_us - MIN_OF(trial->sent_us + trial->waited_us, now_us);
        checkup->quickest_us = checkup->first.bits != 0 ? MIN_OF(checkup->quickest_us, took_us) : took_us;
        checkup->answer = trial->answer;
        checkup->answer.bits |= 1;
        checkup->first = checkup->first.bits != 0 ? checkup->first : checkup->answer;
    }
    if (checkup->doubt_us != 0) {
        checkup->pause_us = MIN_OF(MAX_OF(2 * checkup->pause_us, (uint64_t)PAUSE_US_MIN), (uint64_t)PAUSE_US_MAX);
        checkup->due_us = now_us + checkup->pause_us;
        return;
    }
    checkup->pause_us /= 2;
    checkup->due_us = now_us + MAX_OF(CHECKUP_EVERY_S * UINT64_C(1000000),
                                      CHECKUP_ONE_IN * MAX_OF(routers, UINT64_C(1)) * checkup->quickest_us);
}

/* ---- answers */

static bool is_sibling(const struct checkup *one, const struct checkup *other)
{
    return other != one && other->is_up && other->version == one->version;
}

/* Any sibling can show that a probe need not fail, but only one of its class what the answer is. */
static bool is_witness(const struct checkup *one, const struct checkup *other)
{
    if (!is_sibling(one, other) || !other->takes_probes || is_proven(other, SICKNESS_WRONG)) {
        return false;
    }
    return other->failures == 0 && (one->failures > 0 || other->class_id == one->class_id);
}

static bool agree(const struct checkup *one, const struct checkup_answer *left, const struct checkup_answer *right)
{
    unsigned equal = 0;
    for (size_t i = 0; i < CHECKUP_TOKENS; i++) {
        equal += left->ids[i] == right->ids[i];
    }
    return one->class_id != 0 ? left->bits == right->bits : equal > 1;
}

/* The witnesses that last gave one answer. Old answers alone convict nobody, since all may have changed alike. */
struct votes {
    unsigned all, fresh;
    unsigned steady; /* it is the one of their start */
    uint64_t place;  /* the one host of them all; 0: several */
};

/* NULL counts any answer. */
static struct votes votes_for(const struct replicas *model, const struct checkup *one,
                              const struct checkup_answer *answer)
{
    struct votes votes = {0};
    for (size_t i = 0; i < model->count; i++) {
        const struct checkup *other = model->all[i];
        if (is_witness(one, other) && other->answer.bits != 0 &&
            (answer == NULL || agree(one, answer, &other->answer))) {
            votes.place = votes.all == 0 || votes.place == other->place ? other->place : 0;
            votes.all++;
            votes.fresh += other->probed_us >= one->doubt_us;
            votes.steady += agree(one, &other->answer, &other->first);
        }
    }
    return votes;
}

/* For the commonest answer besides its own, of so many dissenters. */
static struct votes votes_against(const struct replicas *model, const struct checkup *one, unsigned dissenters)
{
    struct votes most = {0};
    for (size_t i = 0; i < model->count && 2 * most.all < dissenters; i++) {
        const struct checkup *other = model->all[i];
        if (is_witness(one, other) && other->answer.bits != 0 && !agree(one, &one->answer, &other->answer)) {
            const struct votes its = votes_for(model, one, &other->answer);
            most = its.all > most.all ? its : most;
        }
    }
    return most;
}

/* Has it probed again, and so many siblings that have not been since. False: its own probe is still to come. */
static bool doubt(const struct replicas *model, struct checkup *one, unsigned witnesses)
{
    if (one->doubt_us == 0) {
        one->doubt_us = one->due_us = model->now_us;
        witnesses = WITNESSES;
    }
    for (size_t i = 0; i < model->count && witnesses > 0; i++) {
        struct checkup *other = model->all[i];
        if (is_witness(one, other) && other->probed_us < one->doubt_us) {
            checkup_ask(other, one->doubt_us);
            witnesses--;
        }
    }
    return one->probed_us >= one->doubt_us;
}

static void judge_failure(const struct replicas *model, struct checkup *one)
{
    static const char *const verbs[] = {
        [CHECKUP_FAULT] = "failed", [CHECKUP_REFUSED] = "refused", [CHECKUP_LOST] = "did not receive"};
    const bool has_witness = votes_for(model, one, NULL).fresh > 0;
    if (!doubt(model, one, has_witness ? 0 : WITNESSES) || one->failures < FAILURES) {
        return;
    }
    const bool is_wrong = one->outcome == CHECKUP_FAULT && one->class_id != 0;
    if (is_proven(one, SICKNESS_WRONG) && !is_wrong) {
        return;
    }
    FIND(one, is_wrong ? SICKNESS_WRONG : SICKNESS_FAILING, has_witness, "it %s its last probes%s%s",
         verbs[one->outcome], has_witness ? ", which a sibling answered" : "",
         one->outcome == CHECKUP_LOST ? "; check the network's MTU" : "");
    one->convicted = (struct checkup_answer){.bits = 2}; /* unlike any answer */
}

static void judge_answer(const struct replicas *model, struct checkup *one)
{
    const struct votes with = votes_for(model, one, &one->answer);
    const struct votes against = votes_against(model, one, votes_for(model, one, NULL).all - with.all);
    const bool is_disputed = against.all > with.all;
    one->convicted = one->convicted.bits != 0 ? one->convicted : one->answer;
    one->first = with.steady > 0 && !is_disputed ? one->answer : one->first;
    const bool is_uncured =
        is_proven(one, SICKNESS_WRONG) && (is_disputed || (with.all == 0 && agree(one, &one->answer, &one->convicted)));
    if (!is_disputed && !is_uncured && agree(one, &one->answer, &one->first)) {
        one->doubt_us = 0;
        return;
    }
    if (!doubt(model, one, WITNESSES - MIN_OF(against.fresh, (unsigned)WITNESSES))) {
        return;
    }
    const bool is_one_other_host = against.place != 0 && against.place != one->place;
    if (against.all > with.all + 1 && against.fresh >= WITNESSES && !is_one_other_host) {
        FIND(one, SICKNESS_WRONG, true, "it answers a probe %s than %u siblings, which agree",
             one->class_id != 0 ? "with other bits" : "quite otherwise", against.all);
        one->convicted = one->answer;
    } else if (!is_uncured) {
        FIND(one, SICKNESS_WRONG, false, "it answers a probe otherwise than %s",
             is_disputed ? "a sibling; a replica on another node would decide" : "at its start");
    }
}

static void judge_symptoms(const struct replicas *model, struct checkup *one)
{
    if (one->oddness < ODD_SHARE) {
        return;
    }
    double sum = 0, count = 0;
    for (size_t i = 0; i < model->count; i++) {
        if (is_sibling(one, model->all[i]) && !model->all[i]->finding.is_proven) {
            sum += model->all[i]->oddness;
            count++;
        }
    }
    const bool stands_out = count > 0 && one->oddness >= 2 * sum / count;
    const bool is_due =
        one->examined_us == 0 || model->now_us >= one->examined_us + (stands_out ? STANDS_OUT_US : ALL_ODD_US);
    if (is_due && (stands_out || one->oddness >= ALL_ODD_SHARE) && one->noted_us >= one->examined_us) {
        one->examined_us = one->due_us = model->now_us;
    }
}

/* ---- speed */

static bool stands_out_by(const struct replicas *model, const struct checkup *one, double times)
{
    size_t siblings = 0, faster = 0;
    for (size_t i = 0; i < model->count; i++) {
        const struct checkup *other = model->all[i];
        if (other != one && other->is_up) {
            siblings++;
            faster += times * other->slowdown <= one->slowdown && SLOWER_TIMES * other->request_s <= one->request_s;
        }
    }
    return faster > 0 && 2 * faster >= siblings;
}

static bool may_be_out_for_speed(const struct replicas *model, const struct checkup *one)
{
    size_t up = 0, out = 1;
    for (size_t i = 0; i < model->count; i++) {
        up += model->all[i]->is_up;
        out += model->all[i] != one && model->all[i]->is_up && is_proven(model->all[i], SICKNESS_SLOW);
    }
    return SLOW_ONE_IN * out <= up;
}

/* For how long `holds` has. */
static uint64_t lasted_us(uint64_t *since_us, bool holds, uint64_t now_us)
{
    if (!holds || *since_us == 0) {
        *since_us = holds ? now_us : 0;
    }
    return holds ? now_us - *since_us : 0;
}

/* False: it has no finding for its speed. */
static bool judge_speed(const struct replicas *model, struct checkup *one)
{
    const bool was_out = is_proven(one, SICKNESS_SLOW);
    const double times = was_out || one->lags ? RECOVERED : SLOW_TIMES;
    const uint64_t slowed_us = lasted_us(&one->slowed_us, one->slowdown >= times, model->now_us);
    one->lags = one->slowdown >= times && stands_out_by(model, one, times);
    one->lagged_us = one->lags ? model->now_us : one->lagged_us;
    const bool stands_out = lasted_us(&one->lagging_us, one->lags, model->now_us) >= SLOW_US;
    if (was_out && !stands_out && model->now_us < one->lagged_us + RECOVERED_US) {
        return true;
    }
    if (!stands_out && slowed_us < ALL_SLOW_US) {
        return false;
    }
    FIND(one, SICKNESS_SLOW, stands_out && may_be_out_for_speed(model, one),
         "it takes %.0f times as long as it used to", one->slowdown);
    return true;
}

/* ---- all together */

static void judge(const struct replicas *model, struct checkup *one)
{
    if (!one->takes_probes) {
        one->doubt_us = 0;
    } else if (one->probed_us >= one->doubt_us && (one->has_news || one->doubt_us != 0)) {
        (one->failures > 0 ? judge_failure : judge_answer)(model, one);
    }
    one->has_news = false;
    if (one->doubt_us != 0) {
        one->lags = false;
        return;
    }
    judge_symptoms(model, one);
    if (judge_speed(model, one)) {
        return;
    }
    one->finding = (struct checkup_finding){0};
    if (one->dropped >= DROPPED && model->now_us < one->dropped_us + DROPPED_US) {
        FIND(one, SICKNESS_FAILING, false, "it has dropped %u streams while it served others", one->dropped);
    }
}

void checkup_judge(struct checkup *const *all, size_t count, uint64_t now_us)
{
    const struct replicas model = {all, count, now_us};
    for (size_t i = 0; i < count; i++) {
        if (all[i]->is_up || all[i]->has_news) {
            judge(&model, all[i]);
        }
    }
}
