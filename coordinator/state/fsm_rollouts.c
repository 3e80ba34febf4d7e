/* coordinator/state/fsm_rollouts.c: rollouts (sched/release/rollout.h). A version that begins under a policy stays on trial
 * (fsm_versions.c) until its rollout reaches ALL, or is withdrawn. Each model keeps its last rollout, with what each verdict
 * rested on. The log has only verdicts and counts: the leader judges (control_rollouts.c). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_view.h"
#include "proto/policy.h"
#include "proto/trial.h"

const struct fsm_rollout *fsm_rollout(const struct fsm *fsm, const char *model)
{
    return fsm_table_find(&fsm->rollouts, model);
}

const struct fsm_rollout *fsm_rollout_of_trial(const struct fsm *fsm, const struct proto_view_model *model)
{
    const struct fsm_rollout *rollout = model->on_trial ? fsm_rollout(fsm, (const char *)model->name.data) : NULL;
    const bool holds = rollout != NULL && rollout->version == model->version &&
                       (rollout_is_judging(&rollout->state) || rollout_is_back(&rollout->state));
    return holds ? rollout : NULL;
}

/* ---- as messages have them --------------------------------------------------------------------------------------- */

static void take_result(struct fsm_result *to, const struct proto_rollout_result *from)
{
    FSM_SET(to->signal, from->signal);
    FSM_SET(to->detail, from->detail);
    to->counts = from->counts;
    for (size_t i = 0; i < FSM_RESULT_COUNTS; i++) {
        to->live[SIDE_OTHERS][i] = i < from->old_counts_count ? from->old_counts[i] : 0;
        to->live[SIDE_CANDIDATE][i] = i < from->new_counts_count ? from->new_counts[i] : 0;
    }
}

struct proto_rollout_result fsm_result_told(const struct fsm_result *result)
{
    const size_t count =
        result->live[SIDE_OTHERS][0] > 0 || result->live[SIDE_CANDIDATE][0] > 0 ? FSM_RESULT_COUNTS : 0;
    return (struct proto_rollout_result){.signal = bytes_of_text(result->signal),
                                         .detail = bytes_of_text(result->detail),
                                         .counts = result->counts,
                                         .old_counts = result->live[SIDE_OTHERS],
                                         .old_counts_count = count,
                                         .new_counts = result->live[SIDE_CANDIDATE],
                                         .new_counts_count = count};
}

static void take_policy(struct fsm_rollout *to, const struct proto_rollout_policy *from)
{
    FSM_SET(to->golden, from->golden);
    FSM_SET(to->golden_files, from->golden_files);
    FSM_SET(to->min_top1, from->min_top1);
    FSM_SET(to->max_gap, from->max_gap);
    FSM_SET(to->max_cost, from->max_cost);
    to->shadow_requests = from->shadow_requests;
    to->step_s = from->step_s;
}

static struct proto_rollout told(const struct fsm_rollout *rollout, struct arena *arena)
{
    struct proto_rollout_step *steps = fsm_view_room(arena, rollout->state.count, sizeof(*steps));
    for (size_t i = 0; i < rollout->state.count; i++) {
        const struct rollout_step *step = &rollout->state.steps[i];
        steps[i] = (struct proto_rollout_step){.phase = step->phase,
                                               .permille = step->share,
                                               .outcome = step->outcome,
                                               .began_s = rollout->began_s[i],
                                               .result = fsm_result_told(&rollout->results[i])};
    }
    return (struct proto_rollout){.model = bytes_of_text(rollout->name),
                                  .version = rollout->version,
                                  .policy = {.golden = bytes_of_text(rollout->golden),
                                             .golden_files = bytes_of_text(rollout->golden_files),
                                             .min_top1 = bytes_of_text(rollout->min_top1),
                                             .max_gap = bytes_of_text(rollout->max_gap),
                                             .max_cost = bytes_of_text(rollout->max_cost),
                                             .shadow_requests = rollout->shadow_requests,
                                             .step_s = rollout->step_s},
                                  .steps = steps,
                                  .steps_count = rollout->state.count,
                                  .at = rollout->state.at,
                                  .is_paused = rollout->state.is_paused,
                                  .trial = rollout->trial,
                                  .runner = bytes_of_text(rollout->runner)};
}

struct proto_rollout *fsm_rollouts_told(const struct fsm *fsm, struct arena *arena)
{
    struct proto_rollout *list = fsm_view_room(arena, fsm->rollouts.count, sizeof(*list));
    for (size_t i = 0; i < fsm->rollouts.count; i++) {
        list[i] = told(FSM_AT(fsm->rollouts, fsm_rollout, i), arena);
    }
    return list;
}

bool fsm_rollout_take(struct fsm *fsm, const struct proto_rollout *from)
{
    char name[FSM_NAME_MAX + 1];
    if (!fsm_name_of(from->model, name) || fsm_model(fsm, name) == NULL || from->at >= from->steps_count ||
        from->steps[from->steps_count - 1].phase != ROLLOUT_ALL) {
        return false;
    }
    struct fsm_rollout *rollout = fsm_table_put(&fsm->rollouts, name, sizeof(*rollout));
    rollout->version = from->version;
    rollout->trial = from->trial;
    rollout->state =
        (struct rollout){.count = (uint32_t)from->steps_count, .at = (uint32_t)from->at, .is_paused = from->is_paused};
    FSM_SET(rollout->runner, from->runner);
    take_policy(rollout, &from->policy);
    for (size_t i = 0; i < from->steps_count; i++) {
        const struct proto_rollout_step *step = &from->steps[i];
        rollout->state.steps[i] = (struct rollout_step){.phase = (enum rollout_phase)step->phase,
                                                        .share = (uint32_t)step->permille,
                                                        .outcome = (enum rollout_outcome)step->outcome};
        rollout->began_s[i] = step->began_s;
        take_result(&rollout->results[i], &step->result);
    }
    return true;
}

/* One that was rolled back stays in the view until its version is withdrawn, with no traffic. */
void fsm_fill_rollouts(const struct fsm *fsm, struct arena *arena, struct proto_view *view)
{
    view->rollouts = fsm_view_room(arena, fsm->rollouts.count, sizeof(*view->rollouts));
    for (size_t i = 0; i < fsm->rollouts.count; i++) {
        const struct fsm_rollout *rollout = FSM_AT(fsm->rollouts, fsm_rollout, i);
        if (fsm_rollout_of_trial(fsm, fsm_model(fsm, rollout->name)->spec) == NULL) {
            continue;
        }
        const struct rollout_step *step = rollout_step(&rollout->state);
        const bool judges = rollout_is_judging(&rollout->state);
        const bool runs_golden = step->phase == ROLLOUT_GOLDEN && step->outcome == ROLLOUT_RUNNING;
        const bool needs_golden = runs_golden || (judges && step->phase == ROLLOUT_LOADING);
        view->rollouts[view->rollouts_count++] =
            (struct proto_view_rollout){.model = bytes_of_text(rollout->name),
                                        .trial = rollout->trial,
                                        .shadow_permille = judges && step->phase == ROLLOUT_SHADOW ? step->share : 0,
                                        .canary_permille = judges && step->phase == ROLLOUT_CANARY ? step->share : 0,
                                        .golden = bytes_of_text(needs_golden ? rollout->golden : ""),
                                        .golden_files = bytes_of_text(needs_golden ? rollout->golden_files : ""),
                                        .runner = bytes_of_text(runs_golden ? rollout->runner : "")};
    }
}

/* ---- begin and end ----------------------------------------------------------------------------------------------- */

static struct proto_rollout_policy policy_for(const struct proto_cmd_model_put *command)
{
    if (command->skips_gates) {
        return (struct proto_rollout_policy){0};
    }
    return policy_has_gates(&command->policy) ? command->policy : policy_of(&command->model);
}

static const char *plan(const struct proto_rollout_policy *policy, struct rollout *out)
{
    return rollout_plan(out, policy->golden.length > 0, policy->shadow, policy->canary);
}

bool fsm_rollout_allows(const struct fsm *fsm, const struct fsm_model *model, const struct proto_cmd_model_put *command,
                        struct fsm_outcome *outcome)
{
    const struct fsm_rollout *running = fsm_rollout_of_trial(fsm, model->spec);
    const struct proto_rollout_policy policy = policy_for(command);
    const char *fault = plan(&policy, &(struct rollout){0});
    const struct fsm_model *host = fsm_model(fsm, fsm_host(fsm, model->name));
    if (running != NULL) {
        fsm_refuse(outcome, STATUS_BUSY,
                   "%s is being rolled out already (change %" PRIu64
                   ", phase %s): wait for that, or end it with `shoal deploy abort %s`",
                   model->name, running->version, rollout_phase_name(rollout_step(&running->state)->phase),
                   model->name);
    } else if (fault != NULL) {
        fsm_refuse(outcome, STATUS_INVALID, "the rollout policy of %s has a value that %s", model->name, fault);
    } else if (fsm->level < TRIAL_LEVEL && policy_has_gates(&policy) && host != NULL &&
               host->spec->rest == PROTO_REST_RESTING) { /* the gates would be skipped */
        fsm_refuse(outcome, STATUS_BUSY,
                   "%s rests, and its rollout needs the old version: run `shoal model wake %s` first", host->name,
                   host->name);
    }
    return outcome->status == STATUS_OK;
}

bool fsm_rollout_is_asked(const struct proto_cmd_model_put *command)
{
    const struct proto_rollout_policy policy = policy_for(command);
    return policy_has_gates(&policy);
}

void fsm_rollout_begin(struct fsm *fsm, const struct fsm_model *model, const struct proto_cmd_model_put *command)
{
    fsm_table_remove(&fsm->rollouts, model->name);
    if (!model->spec->on_trial || !fsm_rollout_is_asked(command)) {
        return;
    }
    const struct proto_rollout_policy policy = policy_for(command);
    struct fsm_rollout *rollout = fsm_table_put(&fsm->rollouts, model->name, sizeof(*rollout));
    CHECK(plan(&policy, &rollout->state) == NULL);
    take_policy(rollout, &policy);
    rollout->version = rollout->trial = fsm->index;
}

void fsm_rollout_withdrawn(struct fsm *fsm, const char *model, uint64_t version, struct bytes reason)
{
    struct fsm_rollout *rollout = fsm_table_find(&fsm->rollouts, model);
    if (rollout != NULL && rollout->version == version && rollout_apply(&rollout->state, ROLLOUT_FAIL) == NULL) {
        while (reason.length >= sizeof(rollout->results[0].detail) ||
               (reason.length > 0 && reason.data[reason.length - 1] >= 0x80)) {
            reason.length--;
        }
        take_result(&rollout->results[rollout->state.at],
                    &(struct proto_rollout_result){.signal = BYTES_LITERAL("loading"), .detail = reason});
    }
}

/* Unlike an operator's abort, also in the moment between the last gate and the promotion. */
void fsm_rollout_abort(struct fsm *fsm, const struct fsm_model *model, const char *detail)
{
    struct fsm_rollout *rollout = model->spec->on_trial ? fsm_table_find(&fsm->rollouts, model->name) : NULL;
    if (rollout != NULL && rollout_apply(&rollout->state, ROLLOUT_FAIL) == NULL) {
        rollout->state.steps[rollout->state.at].outcome = ROLLOUT_ABORTED;
        FSM_SET(rollout->results[rollout->state.at].detail, bytes_of_text(detail));
    }
}

/* ---- commands ---------------------------------------------------------------------------------------------------- */

static struct fsm_rollout *find(struct fsm *fsm, struct bytes model, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1] = "";
    struct fsm_rollout *rollout = fsm_name_of(model, name) ? fsm_table_find(&fsm->rollouts, name) : NULL;
    if (rollout == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "%s has no rollout", name);
    }
    return rollout;
}

static bool apply(struct fsm *fsm, struct fsm_rollout *rollout, enum rollout_event event, uint64_t wall_s,
                  struct fsm_outcome *outcome)
{
    const uint32_t before = rollout->state.at;
    const char *refusal = rollout_apply(&rollout->state, event);
    if (refusal != NULL) {
        fsm_refuse(outcome, STATUS_INVALID, "the rollout of %s %s", rollout->name, refusal);
        return false;
    }
    if (rollout->state.at != before || event == ROLLOUT_ASSIGN) {
        rollout->trial = fsm->index;
        rollout->began_s[rollout->state.at] = wall_s;
    }
    fsm_touch(fsm);
    return true;
}

void fsm_apply_rollout_step(struct fsm *fsm, const struct proto_cmd_rollout_step *command, struct fsm_outcome *outcome)
{
    const enum rollout_event event = (enum rollout_event)command->event;
    struct fsm_rollout *rollout = find(fsm, command->model, outcome);
    if (rollout == NULL) {
        return;
    }
    struct fsm_result *result = &rollout->results[rollout->state.at];
    if (rollout->trial != command->trial) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the rollout of %s is at another step by now", rollout->name);
    } else if (apply(fsm, rollout, event, command->wall_s, outcome)) {
        FSM_SET(rollout->runner, command->runner);
        if (command->result.detail.length > 0) {
            take_result(result, &command->result);
        }
    }
}

void fsm_apply_rollout_steer(struct fsm *fsm, const struct proto_cmd_rollout_steer *command,
                             const struct fsm_entry *entry, struct fsm_outcome *outcome)
{
    struct fsm_rollout *rollout = find(fsm, command->model, outcome);
    if (rollout == NULL) {
        return;
    }
    if (command->event < ROLLOUT_PAUSE) {
        fsm_refuse(outcome, STATUS_INVALID, "only the leader decides that");
    } else if (apply(fsm, rollout, (enum rollout_event)command->event, entry->wall_s, outcome) &&
               command->event == ROLLOUT_ABORT) {
        char detail[sizeof(rollout->results[0].detail)];
        snprintf(detail, sizeof(detail), "by %s",
                 entry->who != NULL && entry->who[0] != '\0' ? entry->who : "an operator");
        FSM_SET(rollout->results[rollout->state.at].detail, bytes_of_text(detail));
    }
}
