/* sched/placement/place.c: see place.h. The steps of one call, and the actions.
 *
 * Names are looked up once. A call then costs as much as there are nodes, models and replicas together, and a look at
 * all nodes for each stage that has none. */
#include <string.h>

#include "base/mem.h"
#include "sched/placement/place_run.h"

enum { NUMBER_MAX = 1000000 }; /* more than any state has */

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

struct place_action *place_act(struct place_run *run, enum place_kind kind, const struct place_model *model,
                               const struct place_replica *replica)
{
    struct place_action *action =
        run->actions_count < run->actions_max ? &run->actions[run->actions_count++] : &run->overflow;
    *action = (struct place_action){.kind = kind, .version = replica != NULL ? replica->version : model->version};
    bytes_to_text(action->model, sizeof(action->model), bytes_of_text(replica != NULL ? replica->model : model->name));
    if (replica != NULL) {
        action->expected_epoch = replica->epoch;
        bytes_to_text(action->replica, sizeof(action->replica), bytes_of_text(replica->name));
    }
    return action;
}

void place_fill_put(struct place_run *run, struct place_action *put, const struct place_model *model,
                    const struct place_spot *spots)
{
    put->nodes_count = place_stages(model);
    run->stages += put->nodes_count;
    for (uint32_t i = 0; i < put->nodes_count; i++) {
        bytes_to_text(put->nodes[i], sizeof(put->nodes[i]), bytes_of_text(run->input->nodes[spots[i].node].name));
        put->devices[i] = spots[i].devices;
    }
}

void place_stop(struct place_run *run, struct place_seen *seen, bool retires, const char *why)
{
    static const enum place_kind kinds[] = {
        [GRADE_RETIRED] = PLACE_RETIRE, [GRADE_LEAVING] = PLACE_LEAVE, [GRADE_GONE] = PLACE_REMOVE};
    CHECK(seen->grade < GRADE_LEAVING);
    if (retires && seen->is_placed && !seen->replica->is_starting) {
        seen->grade = GRADE_RETIRED;
    } else {
        const bool is_in_use = seen->replica->serves || seen->replica->may_have_streams;
        seen->grade = seen->is_placed && is_in_use ? GRADE_LEAVING : GRADE_GONE;
    }
    struct place_action *action = place_act(run, kinds[seen->grade], seen->model, seen->replica);
    bytes_to_text(action->reason, sizeof(action->reason), bytes_of_text(why));
}

static bool occupies(const struct place_seen *seen)
{
    return seen->grade != GRADE_GONE &&
           (seen->is_placed || (seen->replica->may_return && seen->replica->nodes_count == place_stages(seen->model)));
}

void place_mark_spots(struct place_run *run, const struct place_spot *spots, const struct place_model *model,
                      bool stays)
{
    for (uint32_t i = 0; i < place_stages(model); i++) {
        struct place_use *use = &run->uses[spots[i].node];
        const bool is_first = i == 0 || spots[i].node != spots[i - 1].node; /* a node's stages are neighbours */
        if (use->mark != run->mark) {
            use->mark = run->mark;
            use->siblings = use->copies = use->stay = 0;
        }
        use->siblings |= spots[i].devices;
        use->copies += is_first;
        use->stay += is_first && stays;
    }
}

void place_mark_nodes(struct place_run *run, const struct place_model *model)
{
    if (run->marked == model) {
        return;
    }
    run->marked = model;
    run->mark++;
    EACH_SEEN (seen, &run->pools[model - run->input->models]) {
        if (seen->model == model && occupies(seen)) {
            place_mark_spots(run, seen->spots, model, seen->grade <= GRADE_OUTDATED);
        }
    }
    for (const struct place_action *put = run->actions; put < run->actions + run->actions_count; put++) {
        if (put->kind == PLACE_PUT && put->version == model->version && strcmp(put->model, model->name) == 0) {
            struct place_spot spots[PLACE_STAGES_MAX] = {0};
            for (uint32_t i = 0; i < put->nodes_count; i++) {
                spots[i] =
                    (struct place_spot){place_position(run, place_find_node(run, put->nodes[i])), put->devices[i]};
            }
            place_mark_spots(run, spots, model, true);
        }
    }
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
    run->list = mem_new_array(struct place_seen *, input->replicas_count);
    run->pools = mem_new_array(struct place_pool, input->models_count);
    for (size_t i = 0; i < input->nodes_count; i++) {
        put(&run->nodes, input->nodes[i].name, &input->nodes[i]);
        const uint64_t bytes = input->nodes[i].usable ? place_largest_device(&input->nodes[i]) : 0;
        run->largest_device_bytes = MAX_OF(run->largest_device_bytes, bytes);
    }
    for (size_t i = 0; i < input->models_count; i++) {
        if (!input->models[i].is_former) {
            put(&run->models, input->models[i].name, &input->models[i]);
        }
        const struct place_model *current = map_get(&run->models, bytes_of_text(input->models[i].name));
        run->pools[i].model = &input->models[i];
        run->pools[i].current = &run->pools[current != NULL ? (size_t)(current - input->models) : i];
        run->pools[i].current->has_formers |= input->models[i].is_former;
    }
    for (size_t i = 0; i < input->replicas_count; i++) {
        put(&run->replicas, input->replicas[i].name, &run->seen[i]);
        run->stages += input->replicas[i].nodes_count;
    }
    run->spots = mem_new_array(struct place_spot, run->stages + 1);
}

static void forget(struct place_run *run)
{
    place_yield_close(run);
    place_spare_close(run);
    map_free(&run->nodes);
    map_free(&run->models);
    map_free(&run->replicas);
    mem_free(run->uses);
    mem_free(run->seen);
    mem_free(run->spots);
    mem_free((void *)run->list);
    mem_free(run->pools);
    mem_free(run->needs);
}

static int promise_of(const struct place_seen *substitute)
{
    return substitute == NULL ? -1
                              : 4 * (substitute->replica->health == SICKNESS_SOUND) + 2 * substitute->replica->serves +
                                    substitute->is_placed;
}

static void join_model(struct place_run *run, struct place_seen *seen)
{
    const struct place_replica *replica = seen->replica;
    struct place_pool *own = &run->pools[seen->model - run->input->models];
    struct place_seen **link = &own->current->first;
    seen->pool = own->current->model->on_trial ? own : own->current;
    seen->number = replica_number(replica->name, replica->model);
    while (*link != NULL && (*link)->number < seen->number) {
        link = &(*link)->sibling;
    }
    seen->sibling = *link;
    *link = seen;
    if (replica->instead_of != NULL && replica->instead_of[0] != '\0' && !replica->leaving) {
        seen->before = map_get(&run->replicas, bytes_of_text(replica->instead_of));
    }
    if (seen->before != NULL && promise_of(seen) > promise_of(seen->before->substitute)) {
        seen->before->substitute = seen;
    }
}

static void grade(struct place_run *run)
{
    const struct place_input *input = run->input;
    look_up(run);
    for (size_t i = input->replicas_count, stages = 0; i-- > 0; stages += input->replicas[i].nodes_count) {
        struct place_seen *seen = &run->seen[i];
        seen->replica = &input->replicas[i];
        seen->spots = &run->spots[stages];
        seen->model = version_of(run, seen->replica);
        if (seen->model != NULL) {
            place_locate(run, seen);
            join_model(run, seen);
        }
    }
    for (struct place_seen *seen = run->seen; seen < run->seen + input->replicas_count; seen++) {
        seen->grade = seen->model != NULL ? place_grade_of(seen) : GRADE_GONE;
        seen->is_next = seen->grade == GRADE_SOUND || seen->grade == GRADE_UNPLACED;
        for (uint32_t i = 0; seen->is_placed && i < seen->replica->nodes_count; i++) {
            run->uses[seen->spots[i].node].placed++;
        }
        if (seen->grade == GRADE_GONE) {
            (void)place_act(run, PLACE_REMOVE, seen->model, seen->replica);
        }
    }
}

/* An attached server is inside no rule: it may be anywhere. */
static void match(struct place_run *run)
{
    for (struct place_pool *pool = run->pools; pool < run->pools + run->input->models_count; pool++) {
        const struct place_rules *rules = pool->model->urls_count == 0 ? pool->model->rules : NULL;
        pool->wanted = place_wanted(pool);
        pool->needs_count = pool->wanted + (pool->wanted > 0 && rules != NULL ? rules->count : 0);
        run->needs_count += pool->needs_count;
    }
    run->needs = mem_new_array(struct place_need, run->needs_count);
    for (size_t i = 0, at = 0; i < run->input->models_count; at += run->pools[i++].needs_count) {
        run->pools[i].needs = &run->needs[at];
        place_match(run, &run->pools[i]);
    }
}

static const char *why_unheld(const struct place_seen *seen)
{
    if (seen->model != seen->pool->model) {
        return "another version replaces it";
    }
    if (seen->substitute != NULL && seen->substitute->holders > 0) {
        return "its substitute has taken over";
    }
    if (seen->before != NULL && seen->before->holders > 0) {
        return "the replica that it was to replace stays";
    }
    return seen->pool->wanted == 0 ? "the model was scaled to zero" : "the model has enough other replicas";
}

/* Only this and preemption stop a replica. Streams may be unable to leave an old version, so its replicas retire. */
static void stop_unheld(struct place_run *run)
{
    for (struct place_seen *seen = run->seen; seen < run->seen + run->input->replicas_count; seen++) {
        if (place_is_live(seen) && seen->holders == 0) {
            place_stop(run, seen, seen->model != seen->pool->model, why_unheld(seen));
        } else if (seen->grade == GRADE_RETIRED && seen->replica->is_retired && place_roll_has_finished(seen)) {
            place_stop(run, seen, false, "it was retired");
        }
    }
}

/* What leaves makes room already: an agent starts nothing before it has gone. A stage that was given no devices is taken to
 * have those that its agent deals first. */
static void count_room(struct place_run *run)
{
    struct place_seen *const end = run->seen + run->input->replicas_count;
    for (const struct place_seen *seen = run->seen; seen < end; seen++) {
        if (occupies(seen) && seen->grade != GRADE_LEAVING) {
            place_count(run, seen, true);
        }
    }
    for (const struct place_seen *seen = run->seen; seen < end; seen++) {
        const bool computes = seen->is_placed && seen->grade < GRADE_LEAVING && place_url(seen->replica).length == 0;
        for (struct place_spot *spot = seen->spots; computes && spot < seen->spots + seen->replica->nodes_count;
             spot++) {
            if (spot->devices == 0 && run->input->nodes[spot->node].devices_count > 0) {
                spot->devices = place_pick_devices(run, spot->node, seen->model);
                place_use_devices(&run->uses[spot->node], spot->devices, seen->model, true);
            }
        }
    }
    place_spare_open(run);
}

size_t place_step(const struct place_input *input, struct place_action *actions, size_t actions_max)
{
    struct place_run run = {.input = input,
                            .actions = actions,
                            .actions_max = actions_max,
                            .records = input->replicas_count,
                            .recoveries = input->recoveries};
    grade(&run);
    match(&run);
    stop_unheld(&run);
    count_room(&run);
    if (!place_retry_one(&run)) {

        place_search_all(&run);
        stop_unheld(&run);
    }
    for (const struct place_pool *pool = run.pools; pool < run.pools + input->models_count; pool++) {
        if (pool->model->on_trial && pool->has_formers && !pool->is_withdrawn) {
            place_roll_judge(&run, pool);
        }
    }
    place_tell_covered(&run);
    forget(&run);
    return run.actions_count;
}

bool place_bears_loss(const struct place_input *input, char why[PLACE_REASON_MAX + 1])
{
    struct place_run run = {.input = input};
    grade(&run);
    match(&run);
    stop_unheld(&run);
    count_room(&run);
    place_spare_tell(&run, why);
    forget(&run);
    return why[0] == '\0';
}

void place_survey(const struct place_input *input, struct place_reach *reaches)
{
    struct place_run run = {.input = input};
    grade(&run);
    for (size_t i = 0; i < input->models_count; i++) {
        if (input->models[i].rules != NULL && !input->models[i].is_former) {
            reaches[i] = place_reach_of(&run, &run.pools[i]);
        }
    }
    forget(&run);
}
