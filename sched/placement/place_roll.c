/* sched/placement/place_roll.c: the rolling change from former versions of a model to its current one.
 *
 *   trial    The new version gets one replica. If that serves, the version is promoted. If it fails, or would fit nowhere
 *            even without the old replicas, the version is withdrawn.
 *   surge    A promoted version wants all of its replicas, and gets those that fit beside the old ones.
 *   retire   For each new replica that serves, an old one gets no new requests. It leaves when no stream needs it.
 *   room     When a new replica is pending and nothing else is under way, one old replica is retired to make room. After
 *            the trial more follow, until the model's roll share is going or loading.
 *
 * A rollout (rollout.h) prolongs the trial. Meanwhile both versions have the replicas that it asks for, and no old one makes room.
 * A model that is scaled to zero wakes with the new version, or for a rollout with the old one.
 *
 * Until it is retired and leaves, an old replica is kept like any other: it is placed again if it is lost, and replaced if its
 * node drains. Each decision follows from the input alone, so a new leader goes on where the last one stopped. */
#include <stdio.h>
#include <string.h>

#include "sched/placement/place_run.h"
#include "sched/release/rollout.h"

enum { SHARE_PERMILLE = 100 };

/* The replicas of one model that are not told to end. */
struct roll {
    struct place_run *run;
    const struct place_model *model;  /* the current version */
    const struct place_seen *pending; /* one of the new version without a place; NULL: none */
    const struct place_seen *failed;
    uint32_t new_serving, new_loading, new_pending;
    uint32_t old_active, old_serving; /* not retired; of those */
    uint32_t old_going;               /* retired, or even told to end */
};

/* Whether the replica is the substitute of one that has not left yet. */
static bool is_substitute(const struct place_seen *seen)
{
    return seen->before != NULL && seen->before->fate <= FATE_GOES;
}

/* A substitute without a place does not count: it frees no room, and would be made again if it left. */
static bool is_old(const struct roll *roll, const struct place_seen *seen)
{
    return seen->model != NULL && seen->model->is_former && strcmp(seen->model->name, roll->model->name) == 0 &&
           (seen->holds || !is_substitute(seen));
}

static bool is_active(const struct roll *roll, const struct place_seen *seen)
{
    return is_old(roll, seen) && seen->fate <= FATE_GOES && !seen->replica->is_retired;
}

void place_roll_count(struct place_run *run)
{
    const struct place_input *input = run->input;
    for (size_t i = 0; i < input->models_count; i++) {
        const struct place_model *model = &input->models[i];
        const struct place_model *current = map_get(&run->models, bytes_of_text(model->name));
        run->counts[i].wanted = model->is_compared ? model->replicas
                                : model->is_former ? 0
                                : model->on_trial  ? MIN_OF(model->replicas, 1U)
                                                   : model->replicas;
        if (model->is_former && current != NULL) {
            place_count_of(run, current)->rolls = true;
        }
    }
    for (size_t i = 0; i < input->replicas_count; i++) {
        const struct place_seen *seen = &run->seen[i];
        if (seen->fate <= FATE_GOES && seen->model->is_former && !seen->model->is_compared && !is_substitute(seen)) {
            place_count_of(run, seen->model)->wanted++;
        }
    }
}

bool place_roll_is_blocked_by(const struct place_run *run, const struct place_seen *seen)
{
    if (seen->fate != FATE_GOES || !seen->model->is_former) {
        return false;
    }
    const struct place_model *current = map_get(&run->models, bytes_of_text(seen->model->name));
    return current != NULL && !current->on_trial && place_count_of(run, current)->serve >= current->replicas &&
           place_awaits_relief(run, seen);
}

static struct roll look_at(struct place_run *run, const struct place_model *model)
{
    struct roll roll = {.run = run, .model = model};
    for (size_t i = 0; i < run->input->replicas_count; i++) {
        const struct place_seen *seen = &run->seen[i];
        const struct place_replica *replica = seen->replica;
        if (seen->model == model && seen->fate <= FATE_GOES) {
            roll.pending = !seen->holds ? seen : roll.pending;
            roll.failed = replica->failure != NULL && !seen->may_retry ? seen : roll.failed;
            roll.new_pending += !seen->holds && !seen->is_coming;
            roll.new_serving += replica->serves;
            roll.new_loading += (seen->holds || seen->is_coming) && !replica->serves;
        } else if (is_active(&roll, seen)) {
            roll.old_active++;
            roll.old_serving += replica->serves;
        } else if (is_old(&roll, seen)) {
            roll.old_going++;
        }
    }
    return roll;
}

static void end_trial(const struct roll *roll, enum place_kind verdict, const char *reason)
{
    const struct place_replica version = {.name = "", .model = roll->model->name, .version = roll->model->version};
    struct place_action *action = place_add_action(roll->run, verdict, &version);
    if (action != NULL) {
        snprintf(action->reason, sizeof(action->reason), "%s", reason);
    }
}

/* ---- which old replica goes -------------------------------------------------------------------------------------- */

static bool is_on(const struct place_replica *replica, const char *node)
{
    uint32_t stage = 0;
    while (stage < replica->nodes_count && strcmp(replica->nodes[stage], node) != 0) {
        stage++;
    }
    return stage < replica->nodes_count;
}

/* Whether a new replica serves on its node, or from its server. */
static bool has_successor(const struct roll *roll, const struct place_replica *old)
{
    bool has = false;
    for (size_t i = 0; i < roll->run->input->replicas_count && !has; i++) {
        const struct place_replica *other = roll->run->seen[i].replica;
        has = roll->run->seen[i].model == roll->model && other->serves && other->nodes_count > 0 &&
              (place_url(old).length > 0 ? bytes_equal(place_url(old), place_url(other)) : is_on(old, other->nodes[0]));
    }
    return has;
}

static bool is_in_the_way(const struct roll *roll, const struct place_replica *old, const struct place_spot *spots)
{
    bool is = false;
    for (uint32_t stage = 0; stage < place_stages(roll->model) && !is; stage++) {
        is = is_on(old, roll->run->input->nodes[spots[stage].node].name);
    }
    return is;
}

/* The active one that is missed least: one that doesn't serve, then one with a successor, then the first, and last the only
 * one inside a residency rule. With `spots`, only among those on these nodes. NULL: there is none. */
static struct place_seen *least_missed(const struct roll *roll, const struct place_spot *spots)
{
    struct place_seen *least = NULL;
    int least_rank = 4;
    for (size_t i = 0; i < roll->run->input->replicas_count; i++) {
        struct place_seen *seen = &roll->run->seen[i];
        if (!is_active(roll, seen) || (spots != NULL && !is_in_the_way(roll, seen->replica, spots))) {
            continue;
        }
        const int rank = !seen->replica->serves                     ? 0
                         : place_serves_alone(roll->run, seen) != 0 ? 3
                         : has_successor(roll, seen->replica)       ? 1
                                                                    : 2;
        if (rank < least_rank) {
            least = seen;
            least_rank = rank;
        }
    }
    return least;
}

/* False: confined tenants still need it. */
static bool retire(const struct roll *roll, const struct place_seen *seen)
{
    if (place_awaits_relief(roll->run, seen)) {
        return false;
    }
    /* A lost replica would get a new substitute in the same room, so it is given up first. */
    if (is_substitute(seen) && !seen->before->replica->serves) {
        place_dismiss(roll->run, &roll->run->seen[seen->before - roll->run->seen]);
    } else {
        (void)place_add_action(roll->run, PLACE_RETIRE, seen->replica);
    }
    return true;
}

/* ---- the steps --------------------------------------------------------------------------------------------------- */

/* Whether the streams of its version have another replica to go to. */
static bool has_peer(const struct roll *roll, const struct place_seen *retired)
{
    bool has = false;
    for (size_t i = 0; i < roll->run->input->replicas_count && !has; i++) {
        const struct place_seen *seen = &roll->run->seen[i];
        has = seen->model == retired->model && is_active(roll, seen) && seen->replica->serves;
    }
    return has;
}

/* Retired replicas stay for their version's failovers and resumptions, unless a new one needs the room, or the roll is
 * blocked, so that the version stays in use. */
static void dismiss_retired(const struct roll *roll, bool is_blocked)
{
    for (size_t i = 0; i < roll->run->input->replicas_count; i++) {
        struct place_seen *seen = &roll->run->seen[i];
        if (!is_old(roll, seen) || seen->fate > FATE_GOES || !seen->replica->is_retired || !seen->replica->is_idle) {
            continue;
        }
        const bool may_yield = is_blocked || (roll->pending != NULL && !is_substitute(seen));
        if (seen->model->is_unused || (may_yield && (!seen->replica->serves || has_peer(roll, seen)))) {
            place_dismiss(roll->run, seen);
        }
    }
}

/* No old replica's room would help the pending one. */
static void give_up_room(const struct roll *roll, const char *why)
{
    const struct place_seen *least = least_missed(roll, NULL);
    if (roll->model->on_trial && (roll->old_serving > 0 || roll->model->is_waking) && roll->run->input->knows_nodes) {
        char reason[PLACE_REASON_MAX + 1];
        snprintf(reason, sizeof(reason), "its first replica fits nowhere: %.440s", why);
        end_trial(roll, PLACE_WITHDRAW, reason);
    } else if (!roll->model->on_trial && least != NULL && roll->new_serving > 0 &&
               (!least->replica->serves || has_successor(roll, least->replica))) {
        retire(roll, least); /* the model wants more replicas than there are nodes for */
    }
}

static void make_room(const struct roll *roll)
{
    struct place_spot spots[PLACE_STAGES_MAX] = {0};
    char why[PLACE_REASON_MAX + 1] = "";
    const struct place_input *input = roll->run->input;
    if (!place_would_fit(input, roll->pending->replica, GONE_IDLE, spots, why) &&
        !place_would_fit(input, roll->pending->replica, GONE_ALL, spots, why)) {
        give_up_room(roll, why);
        return;
    }
    struct place_seen *victim = input->knows_nodes ? least_missed(roll, spots) : NULL;
    if (victim == NULL) {
        return;
    }
    const bool is_last = victim->replica->serves && roll->new_serving + roll->old_serving == 1;
    if (is_last && victim->model->weights == roll->model->weights) {
        place_dismiss(roll->run, victim); /* requests wait from now on, and its streams can go on with the new one */
    } else {
        retire(roll, victim);
    }
}

/* The share is of the replicas that have room. A new one that fails counts as loading, so failures stop the roll. */
static void make_more_room(const struct roll *roll)
{
    struct place_spot spots[PLACE_STAGES_MAX] = {0};
    char why[PLACE_REASON_MAX + 1] = "";
    uint32_t share = SHARE_PERMILLE;
    if (roll->model->roll_share.length > 0 && rollout_read_share(roll->model->roll_share, &share) != NULL) {
        return;
    }
    const uint32_t under_way = roll->old_going + roll->new_loading;
    const uint32_t size = MIN_OF(roll->model->replicas, under_way + roll->old_active + roll->new_serving);
    if (under_way < size * share / 1000 && roll->new_pending > roll->old_going && roll->new_serving > 0 &&
        roll->run->input->knows_nodes &&
        place_would_fit(roll->run->input, roll->pending->replica, GONE_ACTIVE, spots, why)) {
        const struct place_seen *victim = least_missed(roll, spots);
        if (victim != NULL && place_serves_alone(roll->run, victim) == 0) {
            retire(roll, victim);
        }
    }
}

static void step(const struct roll *roll)
{
    const struct place_model *model = roll->model;
    if (model->on_trial && roll->failed != NULL) {
        end_trial(roll, PLACE_WITHDRAW, roll->failed->replica->failure);
        return;
    }
    if (model->is_compared) {
        dismiss_retired(roll, false);
        return;
    }
    if (model->on_trial && (roll->new_serving > 0 || model->replicas == 0)) {
        end_trial(roll, PLACE_PROMOTE, "");
    } else if (!model->on_trial && roll->old_active > 0 && roll->new_serving + roll->old_active > model->replicas) {
        const struct place_seen *least = least_missed(roll, NULL);
        if (!retire(roll, least) && place_roll_is_blocked_by(roll->run, least)) {
            place_note_wait(roll->run, least->replica, PLACE_WAITS_FOR_REGION);
            dismiss_retired(roll, true);
        }
    } else if (roll->old_going + roll->new_loading > 0) {
        dismiss_retired(roll, false);
        make_more_room(roll);
    } else if (roll->pending != NULL) {
        make_room(roll);
    }
}

static bool has_action(const struct place_run *run, const char *model)
{
    size_t i = 0;
    while (i < run->actions_count && strcmp(run->actions[i].model, model) != 0) {
        i++;
    }
    return i < run->actions_count;
}

/* One step for each model, and only once its replicas are where they can be. */
void place_roll_step(struct place_run *run)
{
    const struct place_input *input = run->input;
    for (size_t i = 0; input->outlooks != NULL && i < input->models_count; i++) {
        if (input->models[i].is_former && input->models[i].is_waking) { /* requests wait for this one */
            const struct place_model *current = map_get(&run->models, bytes_of_text(input->models[i].name));
            input->outlooks[current - input->models] = input->outlooks[i];
        }
    }
    for (size_t i = 0; i < run->input->models_count && run->actions_count < run->actions_max; i++) {
        if (run->counts[i].rolls && !has_action(run, run->input->models[i].name)) {
            const struct roll roll = look_at(run, &run->input->models[i]);
            step(&roll);
        }
    }
}
