/* sched/placement/place.c: see place.h. The observed replicas are walked first: whoever goes, leaves or is one too many is told
 * apart from those that stay. Then come the wanted ones, in the order of claims, models and numbers; before all others
 * those that lost their node and whose models ask for room. Room taken by an earlier action of the same call counts.
 *
 * Names are looked up once. A call then costs as much as there are nodes, models and replicas together, and a look at
 * all nodes for each stage that has none. */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "sched/placement/place_run.h"

enum { NUMBER_MAX = 1000000, MODEL_NAME_MAX = PLACE_NAME_MAX - 8 }; /* more than any state has */

/* Of model/1, model/2 …; 0: it has another name, which no wanted replica has. */
static uint32_t replica_number(const char *name, const char *model)
{
    const size_t length = strlen(model);
    uint32_t number = 0;
    if (strncmp(name, model, length) != 0 || name[length] != '/' || name[length + 1] < '1' || name[length + 1] > '9') {
        return 0;
    }
    for (const char *at = name + length + 1; *at != '\0'; at++) {
        if (*at < '0' || *at > '9' || number > NUMBER_MAX / 10) {
            return 0;
        }
        number = number * 10 + (uint32_t)(*at - '0');
    }
    return number;
}

/* Whether the node has all devices that the stage was given. One that tells of none may yet find them. */
static bool has_devices(const struct place_node *node, uint64_t devices)
{
    return node->devices_count == 0 || node->devices_count >= 64 || devices >> node->devices_count == 0;
}

/* A placement holds while all its nodes are known and not down. */
static bool replica_holds(const struct place_run *run, const struct place_seen *seen)
{
    const struct place_replica *replica = seen->replica;
    if (seen->model == NULL || replica->nodes_count != place_stages(seen->model) || replica->moves) {
        return false; /* pending, of another layout, or without room there */
    }
    for (uint32_t i = 0; i < replica->nodes_count; i++) {
        const struct place_node *node = place_find_node(run, replica->nodes[i]);
        if (node == NULL || node->down || !has_devices(node, replica->devices[i])) {
            return false;
        }
    }
    return true;
}

static void mark_replica(struct place_run *run, const char *const *nodes, uint32_t count, bool stays)
{
    for (uint32_t stage = 0; stage < count; stage++) {
        uint32_t first = 0;
        while (strcmp(nodes[first], nodes[stage]) != 0) {
            first++;
        }
        if (first == stage) {
            place_mark_node(run, place_position(run, place_find_node(run, nodes[stage])), stays);
        }
    }
}

static bool awaits_return(const struct place_seen *seen)
{
    return seen->fate <= FATE_GOES && !seen->holds && seen->replica->may_return;
}

/* Marks the nodes that run the model, or got it in this call, and no others. */
void place_mark_nodes(struct place_run *run, const struct place_model *model)
{
    run->mark++;
    for (uint32_t at = place_count_of(run, model)->held; at != 0; at = run->seen[at - 1].next) {
        const struct place_seen *seen = &run->seen[at - 1];
        mark_replica(run, seen->replica->nodes, seen->replica->nodes_count, seen->fate == FATE_STAYS);
    }
    for (size_t i = 0; place_count_of(run, model)->awaits_return && i < run->input->replicas_count; i++) {
        if (run->seen[i].model == model && awaits_return(&run->seen[i])) {
            mark_replica(run, run->seen[i].replica->nodes, run->seen[i].replica->nodes_count, false);
        }
    }
    for (const struct place_action *put = run->actions; put != NULL && put < run->actions + run->actions_count; put++) {
        if (put->kind == PLACE_PUT && put->version == model->version && strcmp(put->model, model->name) == 0) {
            const char *nodes[PLACE_STAGES_MAX];
            for (uint32_t stage = 0; stage < put->nodes_count; stage++) {
                nodes[stage] = put->nodes[stage];
            }
            mark_replica(run, nodes, put->nodes_count, true);
        }
    }
}

struct place_action *place_add_action(struct place_run *run, enum place_kind kind, const struct place_replica *replica)
{
    if (run->actions_count == run->actions_max) {
        return NULL;
    }
    struct place_action *action = &run->actions[run->actions_count++];
    memset(action, 0, sizeof(*action));
    action->kind = kind;
    action->expected_epoch = replica->epoch;
    action->version = replica->version;
    snprintf(action->replica, sizeof(action->replica), "%s", replica->name);
    snprintf(action->model, sizeof(action->model), "%s", replica->model);
    return action;
}

/* Its node is down, but may come back with the engine alive: then nothing has to start anew. */
static bool waits_for_node(const struct place_run *run, const struct place_replica *replica,
                           const struct place_model *model)
{
    return replica != NULL && !replica->moves &&
           (replica->may_return || (replica->nodes_count == 1 && place_stages(model) == 1)) &&
           place_find_node(run, replica->nodes[0]) != NULL;
}

static bool has_room(const struct place_run *run, const struct place_model *model, const struct place_replica *replica)
{
    const struct place_input *input = run->input;
    return (replica != NULL || input->replicas_max == 0 || run->records < input->replicas_max) &&
           (input->stages_max == 0 || run->stages + place_stages(model) <= input->stages_max);
}

/* The first by number that goes and has no substitute yet, which it now has: the new replica. NULL: there is none. */
static const char *take_place(struct place_run *run, const struct place_model *model)
{
    static const struct place_seen not_seen_yet;
    struct place_seen *first = NULL;
    if (place_count_of(run, model)->go == 0) {
        return NULL;
    }
    for (size_t i = 0; i < run->input->replicas_count; i++) {
        struct place_seen *seen = &run->seen[i];
        if (seen->model == model && seen->fate == FATE_GOES && !place_has_substitute(seen) &&
            (first == NULL || seen->number < first->number)) {
            first = seen;
        }
    }
    CHECK(first != NULL);
    first->substitute = &not_seen_yet;
    place_count_of(run, model)->go--;
    return first->replica->name;
}

/* Room that is kept for the loss of a node is there for what lost its place or replaces another, and for the first replica of a
 * model that asks for it: where there is one node, it runs. */
static bool may_take_spare(const struct place_run *run, const struct place_model *model,
                           const struct place_replica *replica)
{
    const struct place_count *count = place_count_of(run, model);
    const bool ran = replica != NULL && replica->nodes_count > 0;
    return ran || count->rolls || (replica == NULL && count->go > 0) || (model->keeps_room && count->run == 0);
}

/* Whether a replica that stays, or one that this call has made, is attached to that server. */
static bool is_attached_to(const struct place_run *run, const struct place_model *model, struct bytes url)
{
    bool is = false;
    for (size_t i = 0; i < run->input->replicas_count && !is; i++) {
        const struct place_seen *seen = &run->seen[i];
        is = seen->model == model && seen->fate == FATE_STAYS && bytes_equal(place_url(seen->replica), url);
    }
    for (size_t i = 0; i < run->actions_count && !is; i++) {
        is = bytes_equal(bytes_of_text(run->actions[i].url), url) && strcmp(run->actions[i].model, model->name) == 0 &&
             run->actions[i].version == model->version;
    }
    return is;
}

/* For a new replica; empty: the model has none left. */
static struct bytes free_url(const struct place_run *run, const struct place_model *model)
{
    for (uint32_t i = 0; i < model->urls_count; i++) {
        if (!is_attached_to(run, model, model->urls[i])) {
            return model->urls[i];
        }
    }
    return bytes_of_text("");
}

bool place_find_room(struct place_run *run, const struct place_model *model, const struct place_replica *replica,
                     struct bytes url, struct place_spot *spots, char *reason)
{
    struct server_url server = {0};
    (void)server_url_parse(url, &server); /* no node may dial what is not a URL */
    run->server = url.length > 0 ? &server : NULL;
    const bool fits = place_choose(run, model, spots, reason);
    run->server = NULL;
    if (!fits) {
        return false;
    }
    if (run->spare == NULL || place_spare_take(run, model, spots, may_take_spare(run, model, replica), reason)) {
        return true;
    }
    for (uint32_t i = 0; i < place_stages(model); i++) {
        place_give_room(run, &spots[i], model);
    }
    return false;
}

/* As place_find_room, but others may give way, and nodes wake. Zero: the spots are free now. */
static struct place_outlook claim_room(struct place_run *run, const struct place_model *model, const char *name,
                                       const struct place_replica *replica, struct bytes url, struct place_spot *spots,
                                       char *reason)
{
    struct place_count *count = place_count_of(run, model);
    const bool rolls = (count->rolls || count->restarts || model->is_former) && !model->is_waking;
    const bool may_displace = !rolls && !count->lacks_room; /* a roll makes its own room */
    run->claim = may_displace ? place_claim_of(model, count->keep + count->unplaced) : CLAIM_NONE;
    const bool fits = place_find_inside(run, model, replica, UINT64_MAX, 0, spots, reason) ||
                      place_find_room(run, model, replica, url, spots, reason);
    const struct place_outlook outlook = {.wait_us = fits ? place_yield_commit(run, model, name, spots, reason) : 0,
                                          .lacks_room = !fits};
    place_yield_cancel(run);
    for (uint32_t i = 0; fits && i < place_stages(model); i++) {
        if (i == 0 || spots[i].node != spots[i - 1].node) {
            place_mark_node(run, spots[i].node, true);
        }
    }
    if (run->input->outlooks != NULL && count->keep + count->unplaced == 0) {
        run->input->outlooks[model - run->input->models] = outlook;
    }
    count->lacks_room = !fits;
    count->unplaced += !fits || outlook.wait_us > 0;
    return outlook;
}

static void fill_put(struct place_run *run, const struct place_model *model, const struct place_spot *spots,
                     struct place_action *action)
{
    action->nodes_count = place_stages(model);
    run->stages += action->nodes_count;
    place_count_of(run, model)->run++;
    place_count_of(run, model)->work++;
    place_count_of(run, model)->keep++;
    for (uint32_t i = 0; i < action->nodes_count; i++) {
        snprintf(action->nodes[i], sizeof(action->nodes[i]), "%s", run->input->nodes[spots[i].node].name);
        action->devices[i] = spots[i].devices;
    }
}

static bool waits_for_turn(const struct place_run *run, const struct place_model *model,
                           const struct place_replica *replica)
{
    const size_t most = run->input->recoveries_max;
    return replica != NULL && replica->is_lost && most > 0 && run->recoveries >= most && !model->keeps_room &&
           place_count_of(run, model)->work > 0 && place_unmet_rules(run, model) == 0;
}

void place_note_wait(const struct place_run *run, const struct place_replica *replica, enum place_wait wait)
{
    if (replica != NULL && run->input->waits != NULL) {
        run->input->waits[replica - run->input->replicas] = wait;
    }
}

/* Whether this call has given the name to a substitute, or to a replica of another version. */
static bool is_named(const struct place_run *run, const char *name)
{
    size_t i = 0;
    while (i < run->actions_count && strcmp(run->actions[i].replica, name) != 0) {
        i++;
    }
    return i < run->actions_count;
}

static void find_name(const struct place_run *run, const struct place_model *model, char name[PLACE_NAME_MAX + 1])
{
    uint32_t number = 0;
    do {
        snprintf(name, PLACE_NAME_MAX + 1, "%.*s/%u", MODEL_NAME_MAX, model->name, ++number);
    } while (map_get(&run->replicas, bytes_of_text(name)) != NULL || is_named(run, name));
}

/* The place that was found for a lost replica goes to a new one, so that its own engines are not told to end. */
static void make_substitute(struct place_run *run, const struct place_model *model, struct place_action *action)
{
    char name[PLACE_NAME_MAX + 1] = "";
    find_name(run, model, name);
    memcpy(action->instead_of, action->replica, sizeof(name));
    memcpy(action->replica, name, sizeof(name));
    action->expected_epoch = 0;
    run->records++;
}

/* One wanted replica that runs nowhere; `replica` is NULL for a new one. False when there is no room for further
 * actions. */
static bool place_one(struct place_run *run, const struct place_model *model, const char *name,
                      const struct place_replica *replica)
{
    if (run->actions_count == run->actions_max) {
        return false;
    }
    const struct bytes url = replica != NULL ? place_url(replica) : free_url(run, model);
    if (!has_room(run, model, replica) || (model->urls_count > 0 && url.length == 0)) {
        return true;
    }
    if (waits_for_turn(run, model, replica)) {
        place_note_wait(run, replica, PLACE_WAITS_FOR_TURN);
        return true;
    }
    char reason[PLACE_REASON_MAX + 1] = "";
    struct place_spot spots[PLACE_STAGES_MAX] = {0};
    const struct place_outlook outlook = claim_room(run, model, name, replica, url, spots, reason);
    const bool fits = !outlook.lacks_room && outlook.wait_us == 0;
    if (replica != NULL) {
        run->seen[replica - run->input->replicas].is_coming = outlook.wait_us > 0;
    }
    place_note_wait(run, replica,
                    outlook.wait_us > 0 ? PLACE_WAITS_FOR_ROOM
                    : run->lacks_held   ? PLACE_WAITS_FOR_NODE
                                        : PLACE_WAITS_NOT);
    run->recoveries += fits && replica != NULL && replica->is_lost;
    if (!fits && waits_for_node(run, replica, model)) {
        if (outlook.wait_us == 0 && !run->lacks_held && run->input->waits != NULL) {
            place_note_wait(run, replica, PLACE_WAITS_IN_VAIN);
            memcpy(run->input->lacks[replica - run->input->replicas], reason, sizeof(reason));
        }
        return true;
    }
    if (!fits && replica != NULL && replica->nodes_count == 0 && strcmp(replica->reason, reason) == 0) {
        return true; /* pending for the same reason: no news */
    }
    const struct place_replica fresh = {.name = name, .model = model->name, .version = model->version};
    struct place_action *action =
        place_add_action(run, fits ? PLACE_PUT : PLACE_PEND, replica != NULL ? replica : &fresh);
    if (action == NULL) {
        return false; /* those that gave way have taken the last ones */
    }
    action->is_coming = outlook.wait_us > 0;
    if (replica == NULL) {
        const char *instead_of = take_place(run, model);
        snprintf(action->instead_of, sizeof(action->instead_of), "%s", instead_of != NULL ? instead_of : "");
        snprintf(action->url, sizeof(action->url), "%.*s", (int)url.length, (const char *)url.data);
        run->records++;
    } else if (fits && replica->may_return && has_room(run, model, NULL)) {
        make_substitute(run, model, action);
    }
    if (fits) {
        fill_put(run, model, spots, action);
    } else {
        memcpy(action->reason, reason, sizeof(reason));
    }
    return true;
}

static void put(struct map *map, const char *name, const void *value)
{
    CHECK(map_put(map, bytes_of_text(name), (void *)(uintptr_t)value) == STATUS_OK); /* only read */
}

static const struct place_model *version_of(const struct place_run *run, const struct place_replica *replica)
{
    const struct place_model *model = map_get(&run->models, bytes_of_text(replica->model));
    const struct place_model *end = run->input->models + run->input->models_count;
    while (model != NULL && (model->version != replica->version || strcmp(model->name, replica->model) != 0)) {
        model = model + 1 < end ? model + 1 : NULL;
    }
    return model;
}

static void look_up(struct place_run *run)
{
    const struct place_input *input = run->input;
    map_init(&run->nodes, MAX_OF(input->nodes_count, (size_t)1));
    map_init(&run->models, MAX_OF(input->models_count, (size_t)1));
    map_init(&run->replicas, MAX_OF(input->replicas_count, (size_t)1));
    run->uses = mem_new_array(struct place_use, input->nodes_count);
    run->seen = mem_new_array(struct place_seen, input->replicas_count);
    run->counts = mem_new_array(struct place_count, input->models_count);
    for (size_t i = 0; i < input->nodes_count; i++) {
        put(&run->nodes, input->nodes[i].name, &input->nodes[i]);
    }
    for (size_t i = 0; i < input->models_count; i++) {
        if (!input->models[i].is_former) {
            put(&run->models, input->models[i].name, &input->models[i]);
        }
    }
    for (size_t i = 0; i < input->replicas_count; i++) {
        struct place_seen *seen = &run->seen[i];
        seen->replica = &input->replicas[i];
        seen->model = version_of(run, seen->replica);
        seen->number = replica_number(seen->replica->name, seen->replica->model);
        seen->holds = replica_holds(run, seen);
        seen->inside = place_replica_rules(run, seen->replica, seen->model);
        for (uint32_t stage = 0; seen->holds && stage < seen->replica->nodes_count; stage++) {
            run->uses[place_position(run, place_find_node(run, seen->replica->nodes[stage]))].placed++;
        }
        put(&run->replicas, seen->replica->name, seen);
    }
    for (size_t i = 0; i < input->replicas_count; i++) {
        const char *instead_of = input->replicas[i].instead_of;
        struct place_seen *before =
            instead_of != NULL && instead_of[0] != '\0' ? map_get(&run->replicas, bytes_of_text(instead_of)) : NULL;
        if (before != NULL && !input->replicas[i].leaving) {
            before->substitute = &run->seen[i];
            run->seen[i].before = before;
        }
    }
}

static void forget(struct place_run *run)
{
    map_free(&run->nodes);
    map_free(&run->models);
    map_free(&run->replicas);
    mem_free(run->uses);
    mem_free(run->seen);
    mem_free(run->counts);
}

/* What leaves makes room already: an agent starts nothing before it has gone. But as a replica of its model on that node it
 * counts until then. */
static void hold_room(struct place_run *run, uint32_t position)
{
    struct place_seen *seen = &run->seen[position];
    for (uint32_t stage = 0; seen->fate != FATE_LEAVES && stage < seen->replica->nodes_count; stage++) {
        const struct place_spot spot = {.node = place_position(run, place_find_node(run, seen->replica->nodes[stage])),
                                        .devices = seen->replica->devices[stage]};
        place_take_room(run, &spot, seen->model);
    }
    if (seen->holds) {
        seen->next = place_count_of(run, seen->model)->held;
        place_count_of(run, seen->model)->held = position + 1;
    }
}

/* Which devices a stage has that was given none, the agent knows. Those that it deals first, for all that is known here. */
static void guess_devices(struct place_run *run, const struct place_seen *seen)
{
    const bool computes = seen->fate != FATE_LEAVES && place_url(seen->replica).length == 0;
    for (uint32_t stage = 0; computes && stage < seen->replica->nodes_count; stage++) {
        const uint32_t node = place_position(run, place_find_node(run, seen->replica->nodes[stage]));
        if (seen->replica->devices[stage] == 0 && run->input->nodes[node].devices_count > 0) {
            run->uses[node].devices |= place_pick_devices(run, node, seen->model);
        }
    }
}

static void walk_observed(struct place_run *run)
{
    const struct place_input *input = run->input;
    for (size_t i = 0; i < input->replicas_count; i++) {
        struct place_seen *seen = &run->seen[i];
        seen->fate = place_fate_of(run, seen);
        run->stages += seen->replica->nodes_count;
        if (seen->fate == FATE_REMOVED) {
            (void)place_add_action(run, PLACE_REMOVE, seen->replica);
        } else {
            place_count_of(run, seen->model)->stay += seen->fate == FATE_STAYS;
            place_count_of(run, seen->model)->serve += seen->fate <= FATE_GOES && seen->replica->serves;
        }
    }
    place_roll_count(run);
    for (size_t i = 0; i < input->models_count; i++) {
        place_dismiss_surplus(run, &input->models[i]);
    }
    place_dismiss_replaced(run);
    for (uint32_t i = 0; i < input->replicas_count; i++) {
        const struct place_seen *seen = &run->seen[i];
        if (seen->fate == FATE_REMOVED) {
            continue;
        }
        struct place_count *count = place_count_of(run, seen->model);
        if (seen->holds || awaits_return(seen)) {
            hold_room(run, i);
        }
        count->restarts |= seen->replica->restarts;
        count->awaits_return |= awaits_return(seen);
        count->run += seen->holds;
        count->keep += seen->holds && seen->fate == FATE_STAYS;
        count->work += seen->holds && seen->fate == FATE_STAYS && !seen->replica->is_out;
        count->go += seen->fate == FATE_GOES && !place_has_substitute(seen);
        count->blocking += !place_has_substitute(seen) && place_roll_is_blocked_by(run, seen);
    }
    for (uint32_t i = 0; i < input->replicas_count; i++) {
        if (run->seen[i].fate != FATE_REMOVED && run->seen[i].holds) {
            guess_devices(run, &run->seen[i]);
        }
    }
}

/* The wanted replicas of a model that run nowhere, as far as they have at least this claim: those that have a name, and as many
 * new ones as are missing. False when there is no room for further actions. */
static bool place_model(struct place_run *run, const struct place_model *model, enum place_claim claim)
{
    char name[PLACE_NAME_MAX + 1];
    struct place_count *count = place_count_of(run, model);
    if (count->number == 0) {
        count->missing = count->wanted - MIN_OF(count->stay + count->blocking, count->wanted);
        count->left = count->stay + count->missing;
    }
    bool goes_on = true, is_marked = false;
    while (goes_on && count->left > 0 && !count->has_yielded && !model->standing.rests &&
           place_claim_of(model, count->keep + count->unplaced) >= claim) {
        snprintf(name, sizeof(name), "%.*s/%u", MODEL_NAME_MAX, model->name, ++count->number);
        const struct place_seen *seen = map_get(&run->replicas, bytes_of_text(name));
        if (seen != NULL ? seen->fate != FATE_STAYS || seen->model != model
                         : count->missing == 0 ||
                               ((model->is_former || count->rolls || count->awaits_return) && is_named(run, name))) {
            continue; /* the name is taken, or not needed */
        }
        count->missing -= seen == NULL;
        count->left--;
        if (seen == NULL || (!seen->holds && !seen->was_tried)) {
            if (!is_marked) {
                place_mark_nodes(run, model);
            }
            is_marked = true;
            goes_on = place_one(run, model, name, seen != NULL ? seen->replica : NULL);
        }
    }
    return goes_on;
}

/* Replicas that lost their place, and whose models keep room, come before all others: that is what it was kept for. */
static bool place_lost(struct place_run *run)
{
    bool goes_on = true;
    for (uint32_t i = 0; run->spare != NULL && i < run->input->replicas_count && goes_on; i++) {
        struct place_seen *seen = &run->seen[i];
        if (seen->fate != FATE_STAYS || seen->holds || seen->replica->nodes_count == 0 || !seen->model->keeps_room) {
            continue;
        }
        place_mark_nodes(run, seen->model);
        goes_on = place_one(run, seen->model, seen->replica->name, seen->replica);
        seen->was_tried = goes_on;
    }
    return goes_on;
}

/* Begins a move into a rule that has no replica. Nothing is pending for it: without room, all stays as it is. */
static void place_move(struct place_run *run, const struct place_model *model)
{
    char name[PLACE_NAME_MAX + 1], reason[PLACE_REASON_MAX + 1];
    struct place_spot spots[PLACE_STAGES_MAX] = {0};
    if (!place_may_move(run, model) || !has_room(run, model, NULL)) {
        return;
    }
    find_name(run, model, name);
    place_mark_nodes(run, model);
    const bool is_free =
        place_find_move(run, model, spots, reason) && place_yield_commit(run, model, name, spots, reason) == 0;
    const struct place_replica fresh = {.name = name, .model = model->name, .version = model->version};
    struct place_action *action = is_free ? place_add_action(run, PLACE_PUT, &fresh) : NULL;
    if (action != NULL) {
        fill_put(run, model, spots, action);
        run->records++;
    }
}

/* Others give way only if clients are left without a replica, and never for crashes, which one request may have caused. */
static enum place_claim rescue_claim(const struct place_run *run, const struct place_seen *seen)
{
    const struct place_model *model = seen->model;
    const struct place_count *count = place_count_of(run, model);
    const bool is_last = count->work == 0 || (run->within != 0 && (run->within & model->rules->active) != 0);
    const bool may_displace =
        seen->replica->fault == PLACE_UNREACHABLE && is_last && !count->rolls && !model->is_former;
    return may_displace ? place_claim_of(model, 0) : CLAIM_NONE;
}

/* Starts a substitute for a replica on a faulty node. Nothing is pending for it. */
static void place_rescue(struct place_run *run, struct place_seen *seen)
{
    const struct place_replica *replica = seen->replica;
    const struct place_model *model = seen->model;
    if (replica->fault == PLACE_SOUND || !seen->holds || seen->fate > FATE_GOES || replica->is_retired ||
        model->standing.rests || place_count_of(run, model)->has_yielded || seen->heir != NULL ||
        !has_room(run, model, NULL)) {
        return;
    }
    if (seen->fate == FATE_GOES || (run->input->recoveries_max > 0 && run->recoveries >= run->input->recoveries_max)) {
        seen->may_retry = true;
        return;
    }
    char reason[PLACE_REASON_MAX + 1];
    struct place_spot spots[PLACE_STAGES_MAX] = {0};
    place_mark_nodes(run, model);
    run->flees = replica->fault;
    run->within = place_needed_for(run, seen);
    run->claim = rescue_claim(run, seen);
    seen->may_retry = place_find_room(run, model, replica, place_url(replica), spots, reason);
    if (!seen->may_retry && run->within != 0 && place_count_of(run, model)->serve <= replica->serves) {
        run->within = 0; /* outside of its region, it serves the other tenants at least */
        run->claim = rescue_claim(run, seen);
        place_yield_cancel(run);
        seen->may_retry = place_find_room(run, model, replica, place_url(replica), spots, reason);
    }
    run->flees = PLACE_SOUND;
    run->within = 0;
    const bool is_free = seen->may_retry && place_yield_commit(run, model, replica->name, spots, reason) == 0;
    place_yield_cancel(run);
    if (seen->may_retry && !is_free) {
        place_note_wait(run, replica, PLACE_WAITS_FOR_ROOM);
        place_count_of(run, model)->work++; /* so that its other replicas displace nothing more */
    }
    struct place_action *action = is_free ? place_add_action(run, PLACE_PUT, replica) : NULL;
    if (action != NULL) {
        bytes_to_text(action->url, sizeof(action->url), place_url(replica));
        make_substitute(run, model, action);
        fill_put(run, model, spots, action);
        run->recoveries++;
    }
}

size_t place_step(const struct place_input *input, struct place_action *actions, size_t actions_max)
{
    struct place_run run = {.input = input, .actions = actions, .actions_max = actions_max};
    look_up(&run);
    run.records = input->replicas_count;
    run.recoveries = input->recoveries;
    walk_observed(&run);
    place_spare_open(&run);
    place_yield_open(&run);
    bool goes_on = !place_retry_one(&run) && place_lost(&run);
    for (enum place_claim claim = CLAIM_MINIMUM; claim > CLAIM_NONE; claim--) {
        for (size_t i = 0; i < input->models_count && goes_on; i++) {
            goes_on = place_model(&run, place_model_at(&run, i), claim);
        }
    }
    for (size_t i = 0; i < input->models_count && goes_on; i++) {
        place_move(&run, place_model_at(&run, i));
    }
    for (size_t i = 0; i < input->replicas_count && goes_on; i++) {
        place_rescue(&run, &run.seen[i]);
    }
    place_tell_covered(&run);
    place_roll_step(&run);
    place_yield_close(&run);
    place_spare_close(&run);
    forget(&run);
    return run.actions_count;
}

bool place_would_fit(const struct place_input *input, const struct place_replica *replica, enum place_gone gone,
                     struct place_spot spots[PLACE_STAGES_MAX], char *reason)
{
    struct place_replica *others = mem_new_array(struct place_replica, input->replicas_count);
    struct place_input fewer = *input;
    fewer.replicas = others;
    fewer.replicas_count = 0;
    for (size_t i = 0; i < input->replicas_count; i++) {
        const struct place_replica *other = &input->replicas[i];
        if (other->version == replica->version || strcmp(other->model, replica->model) != 0 ||
            (gone == GONE_IDLE && other->serves) || (gone == GONE_ACTIVE && other->is_retired)) {
            others[fewer.replicas_count++] = *other;
        }
    }
    struct place_run run = {.input = &fewer};
    look_up(&run);
    walk_observed(&run);
    const struct place_model *model = version_of(&run, replica);
    place_mark_nodes(&run, model);
    const bool fits = place_find_room(&run, model, replica, place_url(replica), spots, reason);
    forget(&run);
    mem_free(others);
    return fits;
}

bool place_bears_loss(const struct place_input *input, char why[PLACE_REASON_MAX + 1])
{
    struct place_run run = {.input = input};
    look_up(&run);
    walk_observed(&run);
    place_spare_open(&run);
    place_spare_tell(&run, why);
    place_spare_close(&run);
    forget(&run);
    return why[0] == '\0';
}

void place_survey(const struct place_input *input, struct place_reach *reaches)
{
    struct place_run run = {.input = input};
    look_up(&run);
    for (size_t i = 0; i < input->replicas_count; i++) {
        run.seen[i].fate = place_fate_of(&run, &run.seen[i]);
    }
    for (size_t i = 0; i < input->models_count; i++) {
        if (input->models[i].rules != NULL && !input->models[i].is_former) {
            reaches[i] = place_reach_of(&run, &input->models[i]);
        }
    }
    forget(&run);
}
