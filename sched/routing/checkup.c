/* checkup: see checkup.h. */
#include "sched/routing/checkup.h"

#include <math.h>
#include <string.h>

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
    DEVIATES_US = 10000000, /* for so long, before another server gets a finding without being visibly broken */
    LOOP_COPIES = 4
};

/* The replicas of one model, at one moment. */
struct replicas {
    struct checkup *const *all;
    size_t count;
    uint64_t now_us;
};

#define FIND(checkup, sickness, proven, ...)                                                                           \
    ((checkup)->finding = (struct checkup_finding){.cause = (sickness), .is_proven = (proven)},                        \
     (void)format_into((checkup)->finding.evidence, CHECKUP_EVIDENCE_BYTES, __VA_ARGS__))

static bool is_proven(const struct checkup *checkup, enum sickness cause)
{
    return checkup->finding.is_proven && checkup->finding.cause == cause;
}

bool checkup_is_sick(const struct checkup *checkup)
{
    return checkup->finding.is_proven && !checkup->is_pardoned;
}

/* Two answers that have ended early are alike in that only if they began alike. */
bool checkup_answers_agree(const struct checkup_answer *left, const struct checkup_answer *right)
{
    unsigned equal = 0;
    for (size_t i = 0; i < CHECKUP_TOKENS; i++) {
        equal += left->ids[i] == right->ids[i] && (left->ids[i] != 0 || left->ids[0] == right->ids[0]);
    }
    return equal > 1;
}

static bool agree(const struct checkup *one, const struct checkup_answer *left, const struct checkup_answer *right)
{
    return one->class_id != 0 ? left->bits == right->bits : checkup_answers_agree(left, right);
}

static bool is_steady(const struct checkup *one)
{
    return agree(one, &one->answer, &one->first);
}

/* What an answer to a probe looks like, from the best to the worst. */
enum shape { SHAPE_TEXT, SHAPE_LOOP, SHAPE_EMPTY };

static enum shape shape_of(const struct checkup_answer *answer)
{
    const uint32_t *ids = answer->ids; /* the first may be the end token, or the only sound one */
    if (ids[1] == 0) {
        return SHAPE_EMPTY;
    }
    return ids[1] == ids[3] && ids[2] == ids[4] ? SHAPE_LOOP : SHAPE_TEXT;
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
    if (cause == SICKNESS_LAGGING && checkup->finding.cause == SICKNESS_NONE) {
        checkup->finding = (struct checkup_finding){.cause = SICKNESS_SLOW, .lesser_cause = cause};
        checkup->lagged_us = now_us;
    }
    if (sickness_rules[cause].use == SICKNESS_USE_ALWAYS) {
        return;
    }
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
    if (symptom != SYMPTOM_NONE) {
        checkup->noted_us = now_us;
        checkup->loop_id = 0;
    }
    if (symptom == SYMPTOM_DROPPED) {
        checkup->dropped = now_us < checkup->dropped_us + DROPPED_US ? checkup->dropped + 1 : 1;
        checkup->dropped_us = now_us;
    }
}

/* The threshold is far below that of text/chat/repetition, since a symptom costs only a probe. */
bool checkup_note_loop(struct checkup *checkup, const uint32_t *ids, size_t count, uint64_t now_us)
{
    const size_t seen = MIN_OF(count, (size_t)CHECKUP_LOOP_TOKENS);
    for (size_t period = 1; LOOP_COPIES * period <= seen; period++) {
        const size_t length = MAX_OF(LOOP_COPIES * period, seen / 2);
        const uint32_t *loop = ids + count - length;
        if (memcmp(loop, loop + period, (length - period) * sizeof(*ids)) == 0) {
            checkup_note(checkup, SYMPTOM_FLAW, now_us);
            for (size_t i = 0; i < period; i++) {
                checkup->loop_id = MAX_OF(checkup->loop_id, loop[i] + 1);
            }
            return true;
        }
    }
    return false;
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

static void take_answer(struct checkup *checkup, const struct checkup_trial *trial)
{
    const struct checkup_answer last = checkup->answer;
    checkup->answer = trial->answer;
    checkup->answer.bits |= 1;
    if (checkup->first.bits == 0) {
        checkup->first = checkup->answer;
    } else if (!agree(checkup, &last, &checkup->answer)) {
        const bool is_back = is_steady(checkup) && shape_of(&last) == SHAPE_TEXT;
        checkup->varies |= is_back && checkup->class_id == 0 && !is_proven(checkup, SICKNESS_WRONG);
        checkup->changed_us = trial->sent_us;
    }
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
        take_answer(checkup, trial);
    }
    if (checkup->doubt_us != 0 && checkup->finding.cause == SICKNESS_NONE && now_us < checkup->doubt_us + DEVIATES_US) {
        checkup->due_us = now_us + PAUSE_US_MIN;
        return;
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

/* The witnesses that last gave one answer. Old answers alone convict nobody, since all may have changed alike. */
struct votes {
    const struct checkup_answer *answer;
    uint64_t changed_us; /* when the last of them changed to it */
    unsigned all, fresh;
    unsigned steady; /* it is the one of their start */
    uint64_t place;  /* the one host of them all; 0: several */
};

/* NULL counts any answer. */
static struct votes votes_for(const struct replicas *model, const struct checkup *one,
                              const struct checkup_answer *answer)
{
    struct votes votes = {.answer = answer};
    for (size_t i = 0; i < model->count; i++) {
        const struct checkup *other = model->all[i];
        if (is_witness(one, other) && other->answer.bits != 0 &&
            (answer == NULL || agree(one, answer, &other->answer))) {
            votes.place = votes.all == 0 || votes.place == other->place ? other->place : 0;
            votes.all++;
            votes.fresh += other->probed_us >= one->doubt_us;
            votes.steady += is_steady(other);
            votes.changed_us = MAX_OF(votes.changed_us, other->changed_us);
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

static bool is_visibly_broken(const struct checkup *one)
{
    return shape_of(&one->answer) != SHAPE_TEXT && one->oddness >= ODD_SHARE;
}

/* Whether its answer is text, and servers of its version are known to give several. */
static bool may_be_variant(const struct replicas *model, const struct checkup *one)
{
    bool varies = one->varies;
    for (size_t i = 0; i < model->count; i++) {
        varies |= is_sibling(one, model->all[i]) && model->all[i]->varies;
    }
    return varies && shape_of(&one->answer) == SHAPE_TEXT;
}

/* Whether its own answer takes the place of a second witness. */
static bool speaks_against_itself(const struct checkup *one, const struct votes *against)
{
    const enum shape own = shape_of(&one->answer), theirs = shape_of(against->answer);
    if (own < theirs) { /* all may have been broken at their start */
        return false;
    }
    if (against->steady > 0 && agree(one, &one->first, against->answer)) {
        return one->class_id != 0 || is_visibly_broken(one);
    }
    return is_visibly_broken(one) && own > theirs && (against->steady > 0 || !is_steady(one));
}

/* What the probes show of a replica that deviates. */
enum proof { PROOF_NONE, PROOF_CHANGED, PROOF_DISPUTED, PROOF_BY_ITSELF, PROOF_BY_MAJORITY };

static enum proof proof_of(const struct checkup *one, const struct votes *with, const struct votes *against)
{
    if (one->class_id == 0 && !is_visibly_broken(one) && one->probed_us < one->doubt_us + DEVIATES_US) {
        return PROOF_NONE;
    }
    if (against->all <= with->all || against->fresh == 0) {
        return is_steady(one) ? PROOF_NONE : PROOF_CHANGED;
    }
    if (is_steady(one) && against->steady == 0 && shape_of(&one->answer) <= shape_of(against->answer)) {
        return PROOF_NONE; /* only the others have changed, and not for the better */
    }
    const bool is_one_other_host = against->place != 0 && against->place != one->place;
    if (against->all > with->all + 1 && !is_one_other_host) {
        return against->fresh >= WITNESSES ? PROOF_BY_MAJORITY : PROOF_NONE;
    }
    return speaks_against_itself(one, against) ? PROOF_BY_ITSELF : PROOF_DISPUTED;
}

static void find_wrong(struct checkup *one, enum proof proof, unsigned witnesses)
{
    static const char *const ways[] = {
        [SHAPE_TEXT] = "has changed since its start", [SHAPE_LOOP] = "is a loop", [SHAPE_EMPTY] = "is empty"};
    switch (proof) {
    case PROOF_NONE:
        one->finding = (struct checkup_finding){0};
        break;
    case PROOF_CHANGED:
        FIND(one, SICKNESS_WRONG, false, "its answer to a test prompt has changed since its start");
        break;
    case PROOF_DISPUTED:
        FIND(one, SICKNESS_WRONG, false,
             "its answer to a test prompt differs from another replica's; a replica on another node would decide");
        one->finding.lesser_cause = SICKNESS_DISPUTED;
        break;
    case PROOF_BY_ITSELF:
        FIND(one, SICKNESS_WRONG, true, "its answer to a test prompt %s, unlike another replica's",
             ways[shape_of(&one->answer)]);
        one->convicted = one->answer;
        break;
    case PROOF_BY_MAJORITY:
        FIND(one, SICKNESS_WRONG, true,
             "its answer to a test prompt differs from that of %u other replicas, which agree", witnesses);
        one->convicted = one->answer;
        break;
    }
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
    const bool deviates = (is_disputed || !is_steady(one)) && !may_be_variant(model, one);
    if (!deviates && !is_uncured) {
        one->doubt_us = 0;
        return;
    }
    if (!doubt(model, one, WITNESSES - MIN_OF(against.fresh, (unsigned)WITNESSES))) {
        return;
    }
    const enum proof proof = proof_of(one, &with, &against);
    const bool convicts = proof >= PROOF_BY_ITSELF;
    if (convicts && one->probed_us < against.changed_us) { /* it may have recovered together with them */
        checkup_ask(one, against.changed_us);
    } else if (convicts || !is_uncured) {
        find_wrong(one, proof, against.all);
    }
}

/* Siblings that loop on other tokens don't have the same symptom. */
static void judge_symptoms(const struct replicas *model, struct checkup *one)
{
    if (one->oddness < ODD_SHARE) {
        return;
    }
    double sum = 0, count = 0;
    for (size_t i = 0; i < model->count; i++) {
        if (is_sibling(one, model->all[i]) && !model->all[i]->finding.is_proven) {
            sum += model->all[i]->loop_id == one->loop_id ? model->all[i]->oddness : 0;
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
    return SICKNESS_SLOW_ONE_IN * out <= up;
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
    const bool was_found = is_proven(one, SICKNESS_SLOW) || one->finding.lesser_cause == SICKNESS_LAGGING;
    const double times = was_found || one->lags ? RECOVERED : SLOW_TIMES;
    const uint64_t slowed_us = lasted_us(&one->slowed_us, one->slowdown >= times, model->now_us);
    one->lags = one->slowdown >= times && stands_out_by(model, one, times);
    one->lagged_us = one->lags ? model->now_us : one->lagged_us;
    const bool stands_out = lasted_us(&one->lagging_us, one->lags, model->now_us) >= SLOW_US;
    if (was_found && !stands_out && model->now_us < one->lagged_us + RECOVERED_US) {
        return true;
    }
    if (!stands_out && slowed_us < ALL_SLOW_US) {
        return false;
    }
    FIND(one, SICKNESS_SLOW, stands_out && may_be_out_for_speed(model, one),
         "it takes %.0f times as long as it used to", one->slowdown);
    one->finding.lesser_cause = stands_out && !one->finding.is_proven ? SICKNESS_LAGGING : SICKNESS_NONE;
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
