/* sched/release/rollout.c: see rollout.h. */
#include "sched/release/rollout.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"

/* ---- policies ---------------------------------------------------------------------------------------------------- */

/* Digits with at most `decimals` after a point, times 10^decimals. */
static bool read_fixed(struct bytes text, unsigned decimals, uint32_t *out)
{
    uint32_t value = 0;
    size_t digits = 0;
    bool is_fraction = false;
    for (size_t i = 0; i < text.length; i++) {
        if (text.data[i] == '.' && !is_fraction) {
            is_fraction = true;
        } else if (text.data[i] < '0' || text.data[i] > '9' || ++digits > 6 || (is_fraction && decimals-- == 0)) {
            return false;
        } else {
            value = value * 10 + (uint32_t)(text.data[i] - '0');
        }
    }
    for (; decimals > 0; decimals--) {
        value *= 10;
    }
    *out = value;
    return digits > 0;
}

const char *rollout_read_decimal(struct bytes text, uint32_t *out)
{
    return read_fixed(bytes_trim(text, " "), 3, out) ? NULL
                                                     : "must be a number with at most three decimals, such as 0.25";
}

const char *rollout_read_share(struct bytes text, uint32_t *out)
{
    text = bytes_trim(text, " ");
    const bool is_percent = text.length > 0 && text.data[text.length - 1] == '%';
    const bool is_read = is_percent ? read_fixed(bytes_trim(bytes_of(text.data, text.length - 1), " "), 1, out)
                                    : read_fixed(text, 3, out) && memchr(text.data, '.', text.length) != NULL;
    return is_read && *out > 0 && *out <= ROLLOUT_SHARE_ALL ? NULL : "must be a share from 0.1% to 100%, such as 5%";
}

static void add_step(struct rollout *rollout, enum rollout_phase phase, uint32_t share)
{
    CHECK(rollout->count < ROLLOUT_STEPS_MAX);
    rollout->steps[rollout->count++] = (struct rollout_step){.phase = phase, .share = share};
}

static const char *add_canaries(struct rollout *rollout, struct bytes text)
{
    uint32_t last = 0, count = 0;
    for (size_t begin = 0, end = 0; begin <= text.length; begin = ++end) {
        while (end < text.length && text.data[end] != ',') {
            end++;
        }
        uint32_t share = 0;
        if (rollout_read_share(bytes_of(text.data + begin, end - begin), &share) != NULL || share <= last) {
            return "must be rising shares, such as 10%,50%";
        }
        if (share < ROLLOUT_SHARE_ALL && count++ == ROLLOUT_CANARIES_MAX) {
            return "has more than 8 steps";
        }
        if (share < ROLLOUT_SHARE_ALL) {
            add_step(rollout, ROLLOUT_CANARY, share);
        }
        last = share;
    }
    return count == 0 ? "needs a step below 100%, to compare the versions" : NULL;
}

const char *rollout_plan(struct rollout *out, bool has_golden, struct bytes shadow, struct bytes canary)
{
    uint32_t share = 0;
    const char *fault = shadow.length > 0 ? rollout_read_share(shadow, &share) : NULL;
    *out = (struct rollout){.steps[0].outcome = ROLLOUT_RUNNING, .count = 1};
    if (has_golden) {
        add_step(out, ROLLOUT_GOLDEN, 0);
    }
    if (share > 0) {
        add_step(out, ROLLOUT_SHADOW, share);
    }
    fault = fault == NULL && canary.length > 0 ? add_canaries(out, canary) : fault;
    add_step(out, ROLLOUT_ALL, ROLLOUT_SHARE_ALL);
    return fault;
}

/* ---- the state machine ------------------------------------------------------------------------------------------- */

static bool is_cleared(const struct rollout_step *step)
{
    return step->outcome == ROLLOUT_PASSED || step->outcome == ROLLOUT_SKIPPED;
}

bool rollout_is_back(const struct rollout *rollout)
{
    return rollout_step(rollout)->outcome >= ROLLOUT_FAILED;
}

bool rollout_is_done(const struct rollout *rollout)
{
    return rollout_step(rollout)->phase == ROLLOUT_ALL && is_cleared(rollout_step(rollout));
}

bool rollout_is_judging(const struct rollout *rollout)
{
    return rollout_step(rollout)->phase != ROLLOUT_ALL && !rollout_is_back(rollout);
}

static void skip(struct rollout_step *step)
{
    step->outcome = is_cleared(step) ? step->outcome : ROLLOUT_SKIPPED;
}

const char *rollout_apply(struct rollout *rollout, enum rollout_event event)
{
    struct rollout_step *step = &rollout->steps[rollout->at];
    if (rollout_is_back(rollout) || rollout_is_done(rollout)) {
        return rollout_is_back(rollout) ? "was rolled back" : "is done";
    }
    if (step->phase == ROLLOUT_ALL && event != ROLLOUT_PASS && event != ROLLOUT_FAIL) {
        return "is past its gates, and the old replicas are leaving";
    }
    if ((event == ROLLOUT_PASS && is_cleared(step)) || (event == ROLLOUT_ASSIGN && step->phase != ROLLOUT_GOLDEN) ||
        (event == ROLLOUT_ADVANCE && (!is_cleared(step) || rollout->is_paused))) {
        return "is at another point";
    }
    switch (event) {
    case ROLLOUT_STAY:
    case ROLLOUT_ASSIGN:
        break;
    case ROLLOUT_PASS:
        step->outcome = ROLLOUT_PASSED;
        break;
    case ROLLOUT_FAIL:
    case ROLLOUT_ABORT:
        step->outcome = event == ROLLOUT_FAIL ? ROLLOUT_FAILED : ROLLOUT_ABORTED;
        rollout->is_paused = false;
        break;
    case ROLLOUT_ADVANCE:
        rollout->steps[++rollout->at].outcome = ROLLOUT_RUNNING;
        break;
    case ROLLOUT_PAUSE:
    case ROLLOUT_RESUME:
        rollout->is_paused = event == ROLLOUT_PAUSE;
        break;
    case ROLLOUT_SKIP:
        skip(step);
        rollout->is_paused = false;
        break;
    case ROLLOUT_PROMOTE:
        while (rollout->at + 1 < rollout->count) {
            skip(&rollout->steps[rollout->at++]);
        }
        rollout->steps[rollout->at].outcome = ROLLOUT_RUNNING;
        rollout->is_paused = false;
        break;
    }
    return NULL;
}

static uint32_t replicas_for(const struct rollout_step *step, uint32_t replicas)
{
    const uint64_t share = step->phase == ROLLOUT_CANARY ? step->share : 0;
    return (uint32_t)MAX_OF((share * replicas + ROLLOUT_SHARE_ALL - 1) / ROLLOUT_SHARE_ALL, (uint64_t)1);
}

uint32_t rollout_replicas(const struct rollout *rollout, uint32_t replicas)
{
    const struct rollout_step *step = rollout_step(rollout);
    const bool looks_ahead = rollout_is_judging(rollout) && is_cleared(step);
    return MAX_OF(replicas_for(step, replicas), looks_ahead ? replicas_for(step + 1, replicas) : 0);
}

uint32_t rollout_replicas_max(const struct rollout *rollout, uint32_t replicas)
{
    return replicas_for(&rollout->steps[rollout->count - 2], replicas);
}

const char *rollout_phase_name(enum rollout_phase phase)
{
    static const char *const names[] = {"loading", "golden", "shadow", "canary", "all"};
    return names[phase];
}

void rollout_label(const struct rollout_step *step, char out[ROLLOUT_LABEL_BYTES])
{
    const bool has_share = step->phase == ROLLOUT_SHADOW || step->phase == ROLLOUT_CANARY;
    (void)format_into(out, ROLLOUT_LABEL_BYTES, has_share ? "%s %g%%" : "%s", rollout_phase_name(step->phase),
                      step->share / 10.0);
}

const char *rollout_outcome_name(enum rollout_outcome outcome)
{
    static const char *const names[] = {"pending", "running", "passed", "skipped", "failed", "aborted"};
    return names[outcome];
}

/* ---- the leader -------------------------------------------------------------------------------------------------- */

enum rollout_event rollout_decide(const struct rollout *rollout, const struct rollout_look *look)
{
    const struct rollout_step *step = rollout_step(rollout);
    if (rollout_is_back(rollout) || rollout_is_done(rollout)) {
        return ROLLOUT_STAY;
    }
    if (look->verdict == SEQUENTIAL_WORSE) {
        return ROLLOUT_FAIL;
    }
    if (is_cleared(step)) {
        return look->has_replicas && !rollout->is_paused ? ROLLOUT_ADVANCE : ROLLOUT_STAY;
    }
    if (look->verdict == SEQUENTIAL_GOOD) {
        return ROLLOUT_PASS;
    }
    return step->phase == ROLLOUT_GOLDEN && look->needs_runner ? ROLLOUT_ASSIGN : ROLLOUT_STAY;
}

bool rollout_is_starved(uint64_t seen, uint64_t missing, uint64_t elapsed_s)
{
    return elapsed_s >= ROLLOUT_HOLD_AFTER_S && (double)missing * (double)elapsed_s > (double)seen * ROLLOUT_PATIENCE_S;
}
