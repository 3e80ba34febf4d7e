/* coordinator/control/control_rollouts.c: the leader's part in rollouts (sched/release/rollout.h): it judges the step in effect by what
 * routers count, proposes what follows, and tells placement how many replicas each version needs.
 *
 * Routers repeat their totals of golden runs and shadows with every report, so a new leader has them at once. It starts the test
 * of live traffic again (signals.h), on top of the finished steps that the log has. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"
#include "coordinator/control/control.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_speeds.h"
#include "coordinator/control/control_verdicts.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"
#include "sched/release/paired.h"

enum { RUNNER_GONE_US = 3000000, SAID_BYTES = 481 };

/* What the leader makes of a rollout at one moment. */
struct judge {
    const struct control *control;
    const struct fsm *fsm;
    const struct fsm_rollout *rollout;
    const struct proto_view_model *model;
    uint64_t now_us;

    struct rollout_look look;
    struct fsm_result result;
    const char *runner;
    char waits_for[SAID_BYTES];
    uint64_t missing;
    bool is_held, is_fetching;
};

#define SAY(text, ...) (void)format_into((text) + strlen(text), sizeof(text) - strlen(text), __VA_ARGS__)

void control_take_rollouts(struct control_router *router, const struct proto_router_report *report)
{
    mem_free(router->rollouts);
    router->rollouts_count = report->rollouts_count;
    router->rollouts =
        report->rollouts_count > 0 ? mem_new_array(struct control_rollout, report->rollouts_count) : NULL;
    for (size_t i = 0; i < report->rollouts_count; i++) {
        const struct proto_rollout_report *from = &report->rollouts[i];
        struct control_rollout *to = &router->rollouts[i];
        *to = (struct control_rollout){.trial = from->trial, .has_golden = from->has_golden, .counts = from->counts};
        FSM_SET(to->model, from->model);
        FSM_SET(to->reason, from->reason);
        for (; to->lines_count < MIN_OF(from->lines_count, COUNT_OF(to->lines)); to->lines_count++) {
            to->lines[to->lines_count] = from->lines[to->lines_count];
        }
    }
}

/* What the router says of the step in effect; NULL: nothing yet. */
static const struct control_rollout *report_of(const struct judge *judge, const struct control_router *router)
{
    for (size_t i = 0; i < router->rollouts_count; i++) {
        const struct control_rollout *said = &router->rollouts[i];
        if (said->trial == judge->rollout->trial && strcmp(said->model, judge->rollout->name) == 0) {
            return said;
        }
    }
    return NULL;
}

static void fail(struct judge *judge, const char *signal)
{
    judge->look.verdict = SEQUENTIAL_WORSE;
    SAY(judge->result.signal, "%s", signal);
}

/* For how long this leader has seen the step in effect. */
static uint64_t watched_s(const struct judge *judge)
{
    const struct control *control = judge->control;
    const uint64_t began_s = judge->rollout->began_s[judge->rollout->state.at];
    return MIN_OF(control->time_s - MIN_OF(began_s, control->time_s),
                  (judge->now_us - MIN_OF(control->leading_since_us, judge->now_us)) / 1000000);
}

/* `clean`: the requests that a step without bad events needs. `missing` grows as a version nears its failure, which is no reason to
 * hold it; so it counts only once the step has had its time. */
static void lack_requests(struct judge *judge, uint64_t seen, uint64_t missing, uint64_t clean)
{
    const uint64_t elapsed_s = watched_s(judge);
    judge->missing = missing;
    judge->is_held =
        rollout_is_starved(seen, elapsed_s < ROLLOUT_PATIENCE_S ? MIN_OF(missing, clean) : missing, elapsed_s);
    SAY(judge->waits_for, "%sa verdict needs %s %" PRIu64 " more requests",
        judge->is_held ? "too little traffic: " : "", missing > clean ? "up to" : "about", missing);
    if (judge->is_held) {
        SAY(judge->waits_for, ", and %" PRIu64 " came in %" PRIu64 " s", seen, elapsed_s);
    }
}

/* ---- replicas ---------------------------------------------------------------------------------------------------- */

/* A model that scales has one size for all its versions, which its current record has. */
static uint32_t old_replicas(const struct proto_view_model *current, const struct proto_view_model *old)
{
    return (uint32_t)(current->replicas_max > 0 ? current->replicas : old->replicas);
}

void control_size_rollouts(const struct fsm *fsm, struct place_model *models)
{
    for (size_t i = 0; fsm->formers.count > 0 && i < fsm->models.count; i++) {
        const struct proto_view_model *model = FSM_AT(fsm->models, fsm_model, i)->spec;
        const struct fsm_rollout *rollout = settings_are_of_adapter(model) ? NULL : fsm_rollout_of_trial(fsm, model);
        const bool is_waking = model->on_trial && model->rest == PROTO_REST_WAKING;
        models[i].is_waking = is_waking && rollout == NULL;
        for (size_t j = 0; rollout != NULL && j < fsm->formers.count; j++) {
            const struct proto_view_model *former = FSM_AT(fsm->formers, fsm_model, j)->spec;
            if (former->version == model->fallback && bytes_equal(former->name, model->name)) {
                struct place_model *old = &models[fsm->models.count + j];
                models[i].is_compared = old->is_compared = true;
                models[i].replicas = is_waking ? 0 : rollout_replicas(&rollout->state, (uint32_t)model->replicas);
                models[i].lacks_clients =
                    rollout_step(&rollout->state)->phase != ROLLOUT_CANARY || !rollout_is_judging(&rollout->state);
                old->replicas = old_replicas(model, former);
                old->is_waking = is_waking;
                old->standing = is_waking ? models[i].standing : old->standing;
            }
        }
    }
}

struct census {
    uint32_t ready;                    /* of the new version */
    const struct fsm_replica *unready; /* one of the others; NULL: none */
    uint32_t old_active, old_going;    /* not retired; the rest */
    bool fits;                         /* a ready one is known to serve the adapters */
};

static struct census count_replicas(const struct judge *judge)
{
    struct census census = {0};
    const struct fsm_table replicas = fsm_replicas_of(judge->fsm, judge->rollout->name);
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        if (replica->version != judge->rollout->version) {
            *(replica->retired_index == 0 && !replica->leaving ? &census.old_active : &census.old_going) += 1;
        } else if (control_is_ready(judge->control, replica) && !replica->leaving) {
            census.ready++;
            census.fits = census.fits || !control_adapters_fit(judge->control, judge->fsm, replica).is_open;
        } else if (census.unready == NULL || replica->state == PROTO_REPLICA_PENDING) {
            census.unready = replica;
        }
    }
    return census;
}

/* Placement has nothing left to try for it. */
static bool has_no_room(const struct judge *judge, const struct census *census)
{
    return census->unready != NULL && census->unready->state == PROTO_REPLICA_PENDING && census->old_going == 0 &&
           control_is_settled(judge->control, judge->fsm) &&
           control_wait_of(judge->control, census->unready->name) <= PLACE_WAITS_IN_VAIN;
}

/* Where replicas are missing, that is what the rollout waits for. */
static void judge_replicas(struct judge *judge, const struct census *census)
{
    const uint32_t needed = rollout_replicas(&judge->rollout->state, (uint32_t)judge->model->replicas);
    const bool is_known = control_routers_know(judge->control, judge->model, judge->now_us);
    judge->look.has_replicas = census->ready >= needed && is_known;
    if (census->ready < needed) {
        const struct fsm_replica *unready = census->unready;
        const char *reason = unready != NULL ? unready->reason : "";
        judge->waits_for[0] = '\0';
        judge->is_held =
            has_no_room(judge, census) || (unready != NULL && unready->state == PROTO_REPLICA_FAILED &&
                                           watched_s(judge) >= ROLLOUT_HOLD_AFTER_S && judge->rollout->state.at > 0);
        SAY(judge->waits_for, "%u of %u new replica%s ready%s%.400s", census->ready, needed, needed == 1 ? "" : "s",
            reason[0] != '\0' ? ": " : "", reason);
    } else if (!is_known && judge->waits_for[0] == '\0') {
        SAY(judge->waits_for, "routers are loading the new tokenizer");
    }
}

static void judge_loading(struct judge *judge, const struct census *census)
{
    if (has_no_room(judge, census)) {
        fail(judge, "loading");
        SAY(judge->result.detail, "no room beside the old version: %.360s", census->unready->reason);
    } else if (census->ready > 0 && !census->fits) {
        SAY(judge->waits_for, "the new replica's node is fetching and checking the adapters");
    } else if (census->ready > 0 && control_routers_know(judge->control, judge->model, judge->now_us)) {
        judge->look.verdict = SEQUENTIAL_GOOD;
        SAY(judge->result.detail, "the first new replica is ready");
    }
}

/* An adapter has the nodes of its base in place of replicas. Only its first step waits for all of them. */
static void judge_adapter(struct judge *judge, const struct rollout_step *step)
{
    const struct control_reach reach =
        control_adapter_reach(judge->control, judge->fsm, fsm_model(judge->fsm, judge->rollout->name));
    const bool is_first = step->phase == ROLLOUT_LOADING;
    const bool is_there = reach.nodes_ready >= MAX_OF(is_first ? reach.nodes : 0, 1U);
    judge->look.has_replicas = is_there && control_routers_know(judge->control, judge->model, judge->now_us);
    char base[FSM_NAME_MAX + 1];
    FSM_SET(base, judge->model->base);
    if (fsm_model(judge->fsm, base) != NULL && fsm_model(judge->fsm, base)->spec->rest != PROTO_REST_AWAKE) {
        judge->waits_for[0] = '\0';
        judge->is_held = reach.nodes == 0 && watched_s(judge) >= ROLLOUT_HOLD_AFTER_S;
        SAY(judge->waits_for, "its base is not awake: `shoal model wake %s` wakes it", base);
    } else if (!is_there) {
        judge->waits_for[0] = '\0';
        judge->is_held = reach.nodes == 0;
        SAY(judge->waits_for, "%u of the %u nodes that run its base have the new files", reach.nodes_ready,
            reach.nodes);
    } else if (is_first && step->outcome == ROLLOUT_RUNNING && judge->look.has_replicas) {
        judge->look.verdict = SEQUENTIAL_GOOD;
        SAY(judge->result.detail, "the nodes have the new files");
    }
}

/* The old version, or an adapter's base, must serve before anything is compared with it. */
static void judge_wake(struct judge *judge, const char *host)
{
    struct census census = {0};
    for (size_t i = 0; i < judge->fsm->replicas.count && census.unready == NULL; i++) {
        const struct fsm_replica *replica = FSM_AT(judge->fsm->replicas, fsm_replica, i);
        census.unready = strcmp(replica->model, host) == 0 && !replica->leaving ? replica : NULL;
    }
    const char *reason = census.unready != NULL ? census.unready->reason : "";
    judge->is_held =
        has_no_room(judge, &census) || (census.unready != NULL && census.unready->state == PROTO_REPLICA_FAILED);
    judge->waits_for[0] = '\0';
    SAY(judge->waits_for, "%s is waking%s%.300s%s",
        settings_are_of_adapter(judge->model) ? "its base" : "the old version", reason[0] != '\0' ? ": " : "", reason,
        judge->is_held ? "; `shoal deploy promote` goes on without it" : "");
}

static void judge_all(struct judge *judge, const struct census *census)
{
    const bool is_done = !judge->model->on_trial && census->old_active == 0;
    judge->look.verdict = is_done ? SEQUENTIAL_GOOD : SEQUENTIAL_UNDECIDED;
    if (is_done) {
        SAY(judge->result.detail, "the new version takes all requests");
    } else if (settings_are_of_adapter(judge->model)) {
        SAY(judge->waits_for, "not all nodes of its base have the new files");
    } else {
        SAY(judge->waits_for, "%u of %" PRIu64 " new replicas ready, %u old still serving", census->ready,
            judge->model->replicas, census->old_active);
        judge->is_held = has_no_room(judge, census);
    }
}

/* ---- the golden set ---------------------------------------------------------------------------------------------- */

/* Keeps the runner as long as it is there and has the set. Returns its report; NULL: there is none. */
static const struct control_rollout *find_runner(struct judge *judge)
{
    const struct control_rollout *running = NULL;
    const char *candidate = NULL;
    bool is_there = false;
    for (size_t i = 0; i < judge->control->routers.count; i++) {
        const struct control_router *router = FSM_AT(judge->control->routers, control_router, i);
        if (judge->now_us - MIN_OF(router->heard_us, judge->now_us) >= RUNNER_GONE_US) {
            continue;
        }
        const struct control_rollout *said = report_of(judge, router);
        const bool has_failed = said != NULL && said->reason[0] != '\0';
        judge->is_fetching = judge->is_fetching || said == NULL || (!said->has_golden && !has_failed);
        candidate = candidate == NULL && said != NULL && said->has_golden ? router->name : candidate;
        if (strcmp(router->name, judge->rollout->runner) == 0) {
            is_there = !has_failed;
            running = said;
        }
        if (has_failed && judge->waits_for[0] == '\0') {
            SAY(judge->waits_for, "router %s can't read the golden set: %s", router->name, said->reason);
        }
    }
    const bool could_be_heard =
        judge->now_us - MIN_OF(judge->control->leading_since_us, judge->now_us) >= RUNNER_GONE_US;
    judge->look.needs_runner = !is_there && candidate != NULL && (could_be_heard || judge->rollout->runner[0] == '\0');
    judge->runner = judge->look.needs_runner ? candidate : judge->rollout->runner;
    if (candidate != NULL || judge->is_fetching) {
        judge->waits_for[0] = '\0';
    }
    return is_there ? running : NULL;
}

static void describe_golden(struct fsm_result *result, const struct control_rollout *said)
{
    const struct proto_rollout_counts *counts = &said->counts;
    const uint64_t done = counts->both + counts->neither + counts->lost + counts->gained;
    if (counts->musts_failed > 0) {
        SAY(result->detail, "%" PRIu64 " must case%s failed", counts->musts_failed,
            counts->musts_failed == 1 ? "" : "s");
    } else {
        SAY(result->detail, "%" PRIu64 " gained, %" PRIu64 " lost", counts->gained, counts->lost);
    }
    for (size_t i = 0; i < said->lines_count; i++) {
        SAY(result->detail, "%s%u", i > 0 ? ", " : said->lines_count > 1 ? " (lines " : " (line ", said->lines[i]);
    }
    const bool has_more = (counts->musts_failed > 0 ? counts->musts_failed : counts->lost) > said->lines_count;
    SAY(result->detail, "%s; of %" PRIu64 " cases the new version passed %" PRIu64 ", the old one %" PRIu64,
        said->lines_count == 0 ? ""
        : has_more             ? ", ...)"
                               : ")",
        done, counts->both + counts->gained, counts->both + counts->lost);
}

static void judge_golden(struct judge *judge)
{
    const struct control_rollout *said = find_runner(judge);
    if (said == NULL || !said->has_golden) {
        judge->is_held = judge->waits_for[0] != '\0';
        SAY(judge->waits_for, "%s", judge->is_held ? "" : "no router runs the golden set yet");
        return;
    }
    const struct proto_rollout_counts *counts = &said->counts;
    const struct paired paired = {.both = (uint32_t)counts->both,
                                  .neither = (uint32_t)counts->neither,
                                  .lost = (uint32_t)counts->lost,
                                  .gained = (uint32_t)counts->gained,
                                  .musts_failed = (uint32_t)counts->musts_failed};
    judge->result.counts = *counts;
    describe_golden(&judge->result, said);
    if (paired.musts_failed > 0) {
        fail(judge, "must");
    } else if (paired_cases(&paired) < counts->cases) {
        SAY(judge->waits_for, "%" PRIu64 " more cases on router %s", counts->cases - paired_cases(&paired),
            judge->runner);
    } else if (paired_verdict(&paired) != PAIRED_PASS || paired.neither == counts->cases) { /* or it shows nothing */
        fail(judge, "golden");
    } else {
        const double detectable = paired_detectable(paired_cases(&paired));
        judge->look.verdict = SEQUENTIAL_GOOD;
        if (detectable > 0) {
            SAY(judge->result.detail, "; the set detects a loss of %.0f points", 100 * detectable);
        } else {
            SAY(judge->result.detail, "; the set is too small to detect a loss");
        }
    }
}

/* ---- live traffic ------------------------------------------------------------------------------------------------ */

static uint32_t clamped(uint64_t count)
{
    return (uint32_t)MIN_OF(count, (uint64_t)UINT32_MAX);
}

static const struct sequential_test *take_live(struct judge *judge)
{
    const struct sequential_test *test =
        signals_test(&judge->control->signals, judge->model->name, (struct bytes){0}, judge->rollout->trial);
    for (enum sequential_side side = 0; side < SIDE_COUNT; side++) {
        judge->result.live[side][0] = clamped(test->requests[side]);
        for (size_t signal = 0; signal < SIGNAL_COUNT; signal++) {
            judge->result.live[side][1 + signal] = clamped(test->events[signal][side]);
        }
    }
    return test;
}

static bool fails_on(struct judge *judge, const struct sequential_test *test)
{
    const struct sequential_finding finding = sequential_judge(test);
    if (finding.result == SEQUENTIAL_WORSE) {
        fail(judge, quality_signal_name(finding.signal));
        sequential_describe(&finding, judge->result.detail, sizeof(judge->result.detail));
    }
    return finding.result == SEQUENTIAL_WORSE;
}

static void judge_scores(struct judge *judge)
{
    const struct proto_rollout_counts *counts = &judge->result.counts;
    const double top1 = (double)counts->agreed / (double)counts->tokens, gap = counts->gap / (double)counts->tokens;
    uint32_t limit = 0;
    SAY(judge->result.detail, "; equal first choice at %" PRIu64 " of %" PRIu64 " tokens (%.1f %%), gap %.3f",
        counts->agreed, counts->tokens, 100 * top1, gap);
    if (judge->look.verdict != SEQUENTIAL_GOOD) {
        return;
    }
    if (rollout_read_share(bytes_of_text(judge->rollout->min_top1), &limit) == NULL && top1 * 1000 < limit) {
        fail(judge, "top1");
        SAY(judge->result.detail, "; min_top1 is %s", judge->rollout->min_top1);
    } else if (rollout_read_decimal(bytes_of_text(judge->rollout->max_gap), &limit) == NULL && gap * 1000 > limit) {
        fail(judge, "gap");
        SAY(judge->result.detail, "; max_gap is %s", judge->rollout->max_gap);
    }
}

static void judge_shadow(struct judge *judge, uint32_t share)
{
    const struct fsm_rollout *rollout = judge->rollout;
    const uint64_t wanted = rollout->shadow_requests > 0 ? rollout->shadow_requests : ROLLOUT_SHADOWS_DEFAULT;
    struct proto_rollout_counts *sum = &judge->result.counts;
    for (size_t i = 0; i < judge->control->routers.count; i++) {
        const struct control_rollout *said = report_of(judge, FSM_AT(judge->control->routers, control_router, i));
        if (said != NULL) {
            sum->shadows += said->counts.shadows;
            sum->shed += said->counts.shed;
            sum->tokens += said->counts.tokens;
            sum->agreed += said->counts.agreed;
            sum->gap += said->counts.gap;
        }
    }
    const struct sequential_test *test = take_live(judge);
    sum->shadows = MIN_OF(sum->shadows, test->requests[SIDE_CANDIDATE]); /* scores and signals arrive apart */
    if (fails_on(judge, test)) {
        return;
    }
    SAY(judge->result.detail, "%" PRIu64 " copied, %" PRIu64 " shed", sum->shadows, sum->shed);
    if (test->events[SIGNAL_ERROR][SIDE_CANDIDATE] > 0) {
        SAY(judge->result.detail, ", %" PRIu64 " failed", test->events[SIGNAL_ERROR][SIDE_CANDIDATE]);
    }
    if (sum->shadows >= wanted) {
        judge->look.verdict = SEQUENTIAL_GOOD;
    } else {
        lack_requests(judge, sum->shadows * ROLLOUT_SHARE_ALL / share,
                      (wanted - sum->shadows) * ROLLOUT_SHARE_ALL / share, UINT64_MAX);
    }
    if (sum->tokens > 0) {
        judge_scores(judge);
    } else if (sum->shadows > 0) {
        SAY(judge->result.detail, "; answered unseen, since tokens could not be compared");
    }
    if (judge->look.verdict == SEQUENTIAL_GOOD && sum->tokens == 0 &&
        (rollout->min_top1[0] != '\0' || rollout->max_gap[0] != '\0')) {
        judge->look.verdict = SEQUENTIAL_UNDECIDED;
        judge->is_held = true;
        SAY(judge->waits_for, "min_top1 and max_gap need equal vocabularies and engines that score prompts: "
                              "`shoal deploy promote --step` goes on without them");
    }
}

static uint32_t ppm_of(uint32_t share)
{
    return share * (SEQUENTIAL_SHARE_ALL / ROLLOUT_SHARE_ALL);
}

/* Evidence against the version adds up over the steps. Each step must show by itself that the version is good at its load. */
static void judge_canary(struct judge *judge, uint32_t share)
{
    const struct fsm_rollout *rollout = judge->rollout;
    const struct sequential_test *test = take_live(judge);
    struct sequential_test all = *test;
    for (size_t i = 0; i < rollout->state.at; i++) {
        for (enum sequential_side side = 0; rollout->state.steps[i].phase == ROLLOUT_CANARY && side < SIDE_COUNT;
             side++) {
            const uint32_t *counts = rollout->results[i].live[side];
            sequential_count_requests(&all, side, counts[0]);
            for (enum quality_signal signal = 0; signal < SIGNAL_COUNT; signal++) {
                sequential_count_events(&all, side, ppm_of(rollout->state.steps[i].share), signal, counts[1 + signal]);
            }
        }
    }
    if (fails_on(judge, &all)) {
        return;
    }
    const uint64_t ends_s = rollout->began_s[rollout->state.at] + rollout->step_s;
    const struct sequential_finding finding = sequential_judge(test);
    if (finding.result != SEQUENTIAL_GOOD && finding.events[SIDE_CANDIDATE] > 0) {
        sequential_describe(&finding, judge->result.detail, sizeof(judge->result.detail));
    } else {
        SAY(judge->result.detail,
            "%" PRIu64 " requests on the new version, %" PRIu64 " on the old one; no signal is worse",
            sequential_requests(test, SIDE_CANDIDATE), sequential_requests(test, SIDE_OTHERS));
    }
    if (finding.result != SEQUENTIAL_GOOD) {
        lack_requests(judge, sequential_requests(test, SIDE_CANDIDATE) + sequential_requests(test, SIDE_OTHERS),
                      MAX_OF(sequential_missing(test, ppm_of(share)), (uint64_t)1),
                      sequential_missing(&(struct sequential_test){0}, ppm_of(share)));
    } else if (judge->control->time_s < ends_s) {
        SAY(judge->waits_for, "%" PRIu64 " s of the step's time are left", ends_s - judge->control->time_s);
    } else {
        judge->look.verdict = SEQUENTIAL_GOOD;
    }
}

/* ---- cost -------------------------------------------------------------------------------------------------------- */

static uint64_t permille_of(double ratio)
{
    return (uint64_t)MIN_OF(1000 * ratio + 0.5, (double)UINT32_MAX);
}

static void describe_cost(struct fsm_result *result, const struct control_speed *speed)
{
    const struct speed_finding *finding = &speed->finding;
    const uint64_t *tokens = speed->cache_tokens;
    SAY(result->detail, "%s", result->detail[0] != '\0' ? "; " : "");
    if (finding->cost > 0) {
        SAY(result->detail, "%s takes %.2f times the old version's %s time (%.2f to %.2f)",
            speed->has_requests ? "a request" : "a token", finding->cost, speed->has_gpus ? "GPU" : "compute",
            finding->low, finding->high);
    } else {
        SAY(result->detail, "its cost is not known: %s",
            speed->obstacle != NULL ? speed->obstacle : "too little work so far");
    }
    if (finding->cost > 0 && speed->has_requests) {
        SAY(result->detail, ": it computes %.2f times the prompt tokens, and writes %.2f times the output, ",
            finding->computed, finding->written);
        SAY(result->detail, finding->token > 0 ? "at %.2f times the cost of a token" : "at an unknown cost of a token",
            finding->token);
    }
    const double caches = tokens[SIDE_OTHERS] > 0 ? (double)tokens[SIDE_CANDIDATE] / (double)tokens[SIDE_OTHERS] : 0;
    if (caches > 0 && (caches < 0.9 || caches > 1.1)) {
        SAY(result->detail, "; its cache holds %.2f times the tokens%s", caches,
            speed->has_gpus ? " for each GPU" : "");
    }
    result->counts.cost_permille = permille_of(finding->cost);
    result->counts.cost_low_permille = permille_of(finding->low);
    result->counts.cost_high_permille = permille_of(finding->high);
}

/* After the step's other gates. Without max_cost, it only reports. */
static void judge_cost(struct judge *judge, bool is_gate)
{
    const struct control_speed speed = control_speeds_compare(judge->control, judge->fsm, judge->rollout);
    uint32_t limit = 0;
    if (judge->look.verdict == SEQUENTIAL_WORSE) {
        return;
    }
    describe_cost(&judge->result, &speed);
    if (!is_gate || rollout_read_decimal(bytes_of_text(judge->rollout->max_cost), &limit) != NULL) {
        return;
    }
    const enum sequential_result verdict = speed_test_judge(&speed.finding, limit / 1000.0);
    if (verdict == SEQUENTIAL_WORSE) {
        fail(judge, "cost");
        SAY(judge->result.detail, "; max_cost is %s", judge->rollout->max_cost);
    } else if (verdict == SEQUENTIAL_UNDECIDED && judge->look.verdict == SEQUENTIAL_GOOD) {
        judge->look.verdict = SEQUENTIAL_UNDECIDED;
        judge->is_held = watched_s(judge) >= (speed.obstacle != NULL ? ROLLOUT_HOLD_AFTER_S : ROLLOUT_PATIENCE_S);
        const char *work = speed.finding.is_settled ? "a narrower interval" : "more work by both versions";
        SAY(judge->waits_for, "max_cost needs %s%s", speed.obstacle != NULL ? "that figure" : work,
            judge->is_held ? ": `shoal deploy promote --step` goes on without it" : "");
    }
}

/* ---- the step in effect ------------------------------------------------------------------------------------------ */

/* A text that was cut to fit may end in half a character, which no message can carry. */
static void end_whole(char *text)
{
    for (size_t length = strlen(text); length > 0 && (unsigned char)text[length - 1] >= 0x80; length--) {
        text[length - 1] = '\0';
    }
}

static struct judge judge_step(const struct control *control, const struct fsm *fsm, const struct fsm_rollout *rollout,
                               uint64_t now_us)
{
    struct judge judge = {.control = control,
                          .fsm = fsm,
                          .rollout = rollout,
                          .model = fsm_model(fsm, rollout->name)->spec,
                          .now_us = now_us,
                          .runner = ""};
    const struct rollout_step *step = rollout_step(&rollout->state);
    const struct census census = count_replicas(&judge);
    const bool runs = step->outcome == ROLLOUT_RUNNING;
    if (step->phase == ROLLOUT_LOADING && rollout->golden[0] != '\0') {
        (void)find_runner(&judge); /* for is_fetching */
    }
    if (step->phase == ROLLOUT_LOADING && runs) {
        judge_loading(&judge, &census);
    } else if (step->phase == ROLLOUT_GOLDEN && runs) {
        judge_golden(&judge);
    } else if (step->phase == ROLLOUT_SHADOW && runs) {
        judge_shadow(&judge, step->share);
        judge_cost(&judge, false);
    } else if (step->phase == ROLLOUT_CANARY) {
        judge_canary(&judge, step->share);
        judge_cost(&judge, true);
    } else if (step->phase == ROLLOUT_ALL) {
        judge_all(&judge, &census);
    }
    if (!runs) { /* it needs no more traffic */
        judge.waits_for[0] = '\0';
        judge.missing = 0;
        judge.is_held = false;
    }
    const struct fsm_model *host = fsm_model(fsm, fsm_host(fsm, rollout->name));
    if (step->phase != ROLLOUT_ALL && host != NULL && host->spec->rest == PROTO_REST_WAKING) {
        judge_wake(&judge, host->name);
    } else if (step->phase != ROLLOUT_ALL && settings_are_of_adapter(judge.model)) {
        judge_adapter(&judge, step);
    } else if (step->phase != ROLLOUT_ALL) {
        judge_replicas(&judge, &census);
    }
    end_whole(judge.result.detail);
    end_whole(judge.waits_for);
    return judge;
}

static bool is_over(const struct fsm_rollout *rollout)
{
    return rollout_is_back(&rollout->state) || rollout_is_done(&rollout->state);
}

static void withdraw(const struct fsm_rollout *rollout, struct control_command *command)
{
    char label[ROLLOUT_LABEL_BYTES];
    const struct rollout_step *step = rollout_step(&rollout->state);
    rollout_label(step, label);
    command->reason[0] = '\0';
    SAY(command->reason, step->outcome == ROLLOUT_ABORTED ? "%s was aborted %s" : "%s failed: %s", label,
        rollout->results[rollout->state.at].detail);
    command->any.cmd_model_withdraw = (struct proto_cmd_model_withdraw){
        .name = bytes_of_text(rollout->name), .version = rollout->version, .reason = bytes_of_text(command->reason)};
}

/* A broken host spoils nearly every answer, and a lone canary has no sibling to show that by probes. */
static bool is_all_nonsense(const struct fsm_result *result)
{
    const uint32_t *counts = result->live[SIDE_CANDIDATE];
    return counts[0] > 0 && counts[1 + SIGNAL_EMPTY] + counts[1 + SIGNAL_LOOP] >= counts[0] - counts[0] / 10;
}

/* A version that fails a gate gets one more try if something speaks against a new replica's host. True: that begins now. */
static bool try_elsewhere(struct control *control, const struct judge *judge, struct control_commands *commands)
{
    const struct fsm_table replicas = fsm_replicas_of(judge->fsm, judge->rollout->name);
    struct control_trial *trial = fsm_table_put(&control->trials, judge->rollout->name, sizeof(*trial));
    if (trial->retried_version == judge->rollout->version) {
        return false;
    }
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = replicas.items[i];
        const struct control_node *node = control_node(control, fsm_replica_node(replica));
        const bool may_move = node != NULL && replica->url[0] == '\0' && !replica->verdict.is_pardoned;
        const bool is_suspect = replica->life.exits > 0 ||
                                control_suspicion_of(control, replica).sickness != SICKNESS_NONE ||
                                (is_all_nonsense(&judge->result) && count_replicas(judge).ready == 1);
        if (may_move && replica->version == judge->rollout->version && (is_suspect || node->fault != PLACE_SOUND)) {
            trial->retried_version = replica->version;
            memcpy(trial->signal, judge->result.signal, sizeof(trial->signal));
            memcpy(trial->node, node->name, sizeof(trial->node));
            control_blame_host(control, node->name, PLACE_SICK);
            control_propose_verdict(control, replica, SICKNESS_WORSE, judge->result.detail, commands);
            return true;
        }
    }
    return false;
}

/* Without room for the second try, the first one counts. */
static void judge_second_try(struct judge *judge, const struct control_trial *trial)
{
    const struct fsm_table replicas = fsm_replicas_of(judge->fsm, judge->rollout->name);
    for (size_t i = 0; i < replicas.count && judge->look.verdict != SEQUENTIAL_WORSE; i++) {
        const struct fsm_replica *replica = replicas.items[i];
        if (replica->verdict.sickness == SICKNESS_WORSE && replica->version == judge->rollout->version &&
            control_wait_of(judge->control, replica->name) == PLACE_WAITS_IN_VAIN) {
            fail(judge, trial != NULL ? trial->signal : "");
            FSM_SET(judge->result.detail, bytes_of_text(replica->verdict.evidence));
        }
    }
}

void control_step_rollouts(struct control *control, const struct fsm *fsm, uint64_t now_us,
                           struct control_commands *commands)
{
    for (size_t i = 0; i < fsm->rollouts.count && commands->count < CONTROL_COMMANDS_MAX; i++) {
        const struct fsm_rollout *rollout = FSM_AT(fsm->rollouts, fsm_rollout, i);
        if (is_over(rollout)) {
            if (fsm_rollout_of_trial(fsm, fsm_model(fsm, rollout->name)->spec) != NULL) {
                withdraw(rollout, control_add_command(commands, PROTO_CMD_MODEL_WITHDRAW));
            }
            continue;
        }
        struct judge judge = judge_step(control, fsm, rollout, now_us);
        if (judge.look.verdict == SEQUENTIAL_WORSE && try_elsewhere(control, &judge, commands)) {
            continue;
        }
        const struct control_trial *trial = fsm_table_find(&control->trials, rollout->name);
        if (rollout_is_judging(&rollout->state)) {
            judge_second_try(&judge, trial);
        }
        const enum rollout_event event = rollout_decide(&rollout->state, &judge.look);
        if (event == ROLLOUT_FAIL && trial != NULL && trial->retried_version == rollout->version) {
            control_clear_host(control, trial->node, PLACE_SICK);
        }
        if (event != ROLLOUT_STAY && control->time_s != 0) {
            struct control_command *command = control_add_command(commands, PROTO_CMD_ROLLOUT_STEP);
            command->result = judge.result;
            command->any.cmd_rollout_step =
                (struct proto_cmd_rollout_step){.model = bytes_of_text(rollout->name),
                                                .trial = rollout->trial,
                                                .event = event,
                                                .result = fsm_result_told(&command->result),
                                                .runner = bytes_of_text(event == ROLLOUT_ASSIGN ? judge.runner : ""),
                                                .wall_s = control->time_s};
        }
    }
}

void control_tell_rollouts(const struct control *control, const struct fsm *fsm, uint64_t now_us, struct arena *arena,
                           struct proto_status *status)
{
    status->rollouts = fsm_rollouts_told(fsm, arena);
    status->rollouts_count = fsm->rollouts.count;
    for (size_t i = 0; i < fsm->rollouts.count; i++) {
        const struct fsm_rollout *rollout = FSM_AT(fsm->rollouts, fsm_rollout, i);
        struct judge *judge = is_over(rollout) ? NULL : arena_alloc(arena, sizeof(*judge));
        if (judge == NULL) {
            continue;
        }
        *judge = judge_step(control, fsm, rollout, now_us);
        struct proto_rollout *told = &status->rollouts[i];
        told->waits_for = bytes_of_text(judge->waits_for);
        told->missing = judge->missing;
        told->is_held = judge->is_held;
        told->is_fetching = judge->is_fetching;
        if (judge->result.detail[0] != '\0') {
            told->steps[told->at].result = fsm_result_told(&judge->result);
        }
    }
}
