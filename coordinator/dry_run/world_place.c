/* coordinator/dry_run/world_place.c: runs placement on a clock that counts its rounds, and plays the nodes. Rolls compete for room,
 * so the order of events matters: an engine takes a few rounds to end, and far longer to load. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/dry_run/world.h"
#include "coordinator/state/fsm_table.h"

enum { END_ROUNDS = 4, LOAD_ROUNDS = 1000, STEPS_MAX = 65536 };
/* The control loop takes few actions at a time, to keep the log short. Here that would only multiply the rounds of a large fleet. */
enum { ACTIONS_MAX = CAPACITY_REPLICAS };

/* A replica whose engines load, or end. */
struct due {
    char name[FSM_NAME_MAX + 1];
    uint64_t epoch, round;
    bool leaving;
};

/* The round in which the replica has loaded or ended; 0: it does neither. What did so before the change is about done. */
static uint64_t due_of(struct world *world, const struct fsm_replica *replica)
{
    if (!replica->leaving && replica->state != PROTO_REPLICA_PLACED) {
        return 0;
    }
    struct due *due = fsm_table_put(&world->dues, replica->name, sizeof(*due));
    if (due->epoch != replica->epoch || due->leaving != replica->leaving) {
        const struct fsm_replica *before = fsm_replica(world->before, replica->name);
        const bool was_leaving = before != NULL && before->epoch == replica->epoch && before->leaving;
        due->epoch = replica->epoch;
        due->leaving = replica->leaving;
        due->round = world->round + (!replica->leaving ? LOAD_ROUNDS : was_leaving ? 0 : END_ROUNDS);
    }
    return due->round;
}

/* Whether a replica of the model takes requests. `version`: NULL for any. */
static bool is_served(const struct fsm *fsm, const char *model, const uint64_t *version)
{
    const struct fsm_table replicas = fsm_replicas_of(fsm, model);
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        const bool serves = replica->state == PROTO_REPLICA_READY && replica->retired_index == 0 && !replica->leaving;
        if (serves && (version == NULL || replica->version == *version)) {
            return true;
        }
    }
    return false;
}

/* Adds what the control loop would hear from agents and routers. */
static void ask(struct world *world, struct control_question *question)
{
    const struct fsm *fsm = &world->fsm;
    control_question_make(question, &world->control, fsm);
    question->input.knows_nodes = true;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        question->replicas[i].is_idle = true;
        question->replicas[i].ended = replica->leaving && due_of(world, replica) <= world->round;
    }
    for (size_t i = fsm->models.count; i < question->input.models_count; i++) {
        struct place_model *former = &question->models[i];
        former->is_unused = !is_served(fsm, former->name, &former->version);
    }
}

static void warn_of_action(struct world *world, const struct place_action *action)
{
    if (action->kind == PLACE_WITHDRAW) {
        world_warn(world, "the change of %s would be withdrawn: %s", action->model, action->reason);
    } else if (action->kind == PLACE_YIELD || action->kind == PLACE_REST) {
        world_warn(world, "%s would %s preempted by %s", action->model,
                   action->kind == PLACE_REST ? "be" : "have a replica", action->reason);
    }
}

/* False: the state machine has refused it. */
static bool act(struct world *world, const struct place_action *action, struct control_commands *commands)
{
    struct fsm *fsm = &world->fsm;
    if (action->kind == PLACE_WAKE) {
        struct fsm_node *node = fsm_table_find(&fsm->nodes, action->nodes[0]);
        node->state = PROTO_NODE_UP;
        node->sleep = PROTO_SLEEP_NONE;
        return true;
    }
    const struct fsm_replica *replica = fsm_replica(fsm, action->replica);
    const bool replaces = replica != NULL && fsm_replica_is_outdated(fsm, replica) &&
                          fsm_model(fsm, replica->model)->spec->replicas > 0 && is_served(fsm, replica->model, NULL);
    commands->count = 0;
    control_add_placement(fsm, action, commands);
    if (world_apply(world, commands->list[0].opcode, &commands->list[0].any).status != STATUS_OK) {
        return false;
    }
    if (action->kind == PLACE_REST) {
        fsm_model(fsm, action->model)->spec->replicas = 0;
    }
    if (world->is_quiet) {
        return true;
    }
    warn_of_action(world, action);
    if (replaces && !is_served(fsm, action->model, NULL)) {
        world_warn(
            world,
            "%s will not serve until its new replica has loaded: no node has room for that beside the last old one",
            action->model);
        world->answer.interrupts = true;
    }
    return true;
}

/* Goes to the next round in which something can happen. False: there is none. */
static bool pass_time(struct world *world, bool has_acted)
{
    const struct fsm_table replicas = world->fsm.replicas;
    uint64_t next = has_acted ? world->round + 1 : UINT64_MAX;
    for (size_t i = 0; i < replicas.count; i++) {
        const uint64_t due = due_of(world, replicas.items[i]);
        next = due > world->round ? MIN_OF(next, due) : next;
    }
    if (next == UINT64_MAX) {
        return false;
    }
    world->round = next;
    for (size_t i = 0; i < replicas.count; i++) {
        struct fsm_replica *replica = replicas.items[i];
        if (!replica->leaving && due_of(world, replica) == next) {
            replica->state = PROTO_REPLICA_READY;
        }
    }
    return true;
}

void world_settle(struct world *world)
{
    struct place_action *actions = mem_alloc_array(ACTIONS_MAX, sizeof(*actions));
    struct control_commands *commands = mem_new(struct control_commands);
    bool goes_on = true;
    for (size_t step = 0; step < STEPS_MAX && goes_on && !world->is_late; step++) {
        struct control_question question;
        bool has_acted = false;
        ask(world, &question);
        world_tenants_look(world, &question);
        const size_t count = place_step(&question.input, actions, ACTIONS_MAX);
        control_question_free(&question);
        for (size_t i = 0; i < count; i++) {
            has_acted |= act(world, &actions[i], commands);
        }
        goes_on = pass_time(world, has_acted);
        world->is_late =
            goes_on && world->question->is_late != NULL && world->question->is_late(world->question->context);
    }
    mem_free(commands);
    mem_free(actions);
}

size_t world_pending(const struct world *world, const struct fsm_model *model, const char **reason)
{
    const struct fsm_table replicas = fsm_replicas_of(&world->fsm, model->name);
    size_t count = 0;
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        if (replica->stages_count == 0 && replica->version == model->spec->version) {
            *reason = replica->reason;
            count++;
        }
    }
    return count;
}
