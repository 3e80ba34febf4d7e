/* sched/placement/place_spare.c: N+1 capacity: room for the loss of any one node.
 *
 * For each stage of a model that keeps room, this checks whether it would find a place if its node were lost. That
 * node's other such stages would compete with it, and placement is greedy. So for each remaining node, we compute how
 * much the competitors must take to leave no room for this stage. If the sum exceeds all that they need, some node
 * stays open in any order. A stage without competitors needs one node with room.
 *
 * Room only shrinks within a call, so a stage that lacks a place is not checked again. */
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/mem.h"
#include "sched/placement/place_run.h"

static const double ALWAYS_OPEN = 1e9;

struct stage {
    const struct place_model *model;
    const char *replica; /* NULL: this call has placed it */
    uint32_t node;
    uint32_t next; /* of the model, as an index + 1 */
    uint32_t open; /* the node that was found last */
    bool is_copy;  /* an earlier stage of the replica is on the node */
    bool lacks;    /* it has no other place */
};

/* The resources of one node's stages that would need new places. */
struct load {
    uint64_t bytes, ranks;
};

struct place_spare {
    struct stage *stages;
    size_t count, capacity;
    uint32_t *first;    /* per model, as `next` */
    struct load *loads; /* per node */
    uint32_t *copies;   /* per node: replicas of the model that is looked at */
    bool has_devices;   /* some node has */
};

static void add(struct place_run *run, const struct place_model *model, const char *replica,
                const struct place_spot *spots, uint32_t count)
{
    struct place_spare *spare = run->spare;
    uint32_t *first = &spare->first[model - run->input->models];
    for (uint32_t i = 0; i < count; i++) {
        ARRAY_RESERVE(spare->stages, spare->capacity, spare->count + 1);
        bool is_copy = false;
        for (uint32_t j = 0; j < i; j++) {
            is_copy = is_copy || spots[j].node == spots[i].node;
        }
        spare->stages[spare->count++] = (struct stage){
            .model = model, .replica = replica, .node = spots[i].node, .next = *first, .is_copy = is_copy};
        *first = (uint32_t)spare->count;
        spare->loads[spots[i].node].bytes += place_stage_bytes(model);
        spare->loads[spots[i].node].ranks += place_ranks(model);
    }
}

static void take_back(struct place_run *run, const struct place_model *model, size_t count)
{
    struct place_spare *spare = run->spare;
    for (; count > 0; count--) {
        const struct stage *stage = &spare->stages[--spare->count];
        spare->loads[stage->node].bytes -= place_stage_bytes(model);
        spare->loads[stage->node].ranks -= place_ranks(model);
        spare->first[model - run->input->models] = stage->next;
    }
}

/* The share of the competitors' total demand that would leave less than `needed` of `free`. */
static double share_to_close(uint64_t free, uint64_t needed, uint64_t others)
{
    return others > 0 ? (double)(free - needed + 1) / (double)others : ALWAYS_OPEN;
}

/* The share of their total demand that the stage's competitors must place on the node to shut it out. 0: it has no room
 * already; above 1: they never can. */
static double openness(const struct place_run *run, const struct stage *stage, uint32_t to)
{
    const struct place_node *node = &run->input->nodes[to];
    const struct place_use *use = &run->uses[to];
    const struct place_model *model = stage->model;
    const uint64_t free_bytes = place_free_bytes(run, to), bytes = place_stage_bytes(model);
    const uint32_t copies = run->spare->copies[to], copies_max = place_copies_max(node), ranks = place_ranks(model);
    if (to == stage->node || !node->usable || node->down || free_bytes < bytes || copies >= copies_max ||
        use->slots >= PLACE_NODE_REPLICAS_MAX || !place_has_labels(node, model) || !place_has_kind(node, model)) {
        return 0;
    }
    const struct load *load = &run->spare->loads[stage->node];
    const uint32_t beside = run->spare->copies[stage->node]; /* replicas of the model, this one included */
    double share = share_to_close(free_bytes, bytes, load->bytes - bytes);
    if (beside > 1) {
        share = MIN_OF(share, share_to_close(copies_max, copies + 1, beside - 1));
    }
    if (node->devices_count > 0) {
        const uint32_t free = (uint32_t)__builtin_popcountll(place_free_devices(run, to, model));
        return free < ranks ? 0 : MIN_OF(share, share_to_close(free, ranks, load->ranks - ranks));
    }
    const bool has_cores = node->cores >= use->cores + load->ranks;
    return copies == 0 || has_cores ? share : 0;
}

/* Memory, devices and the number of replicas are taken at once: each may close its part of the nodes. */
static bool has_place(const struct place_run *run, struct stage *stage)
{
    const uint32_t nodes = (uint32_t)run->input->nodes_count;
    const double all = 1 + (run->spare->copies[stage->node] > 1) + run->spare->has_devices;
    double sum = 0;
    for (uint32_t i = 0, to = stage->open; i < nodes; i++, to = to + 1 < nodes ? to + 1 : 0) {
        const double share = openness(run, stage, to);
        sum += share;
        if (share > 1 || sum > all) {
            stage->open = to;
            return true;
        }
    }
    return false;
}

/* Checks all stages that had a fallback place so far. False: one has lost it, which is recorded if `note`. */
static bool look(struct place_run *run, bool note)
{
    struct place_spare *spare = run->spare;
    bool all_have = true;
    for (size_t i = 0; i < run->input->models_count; i++) {
        for (uint32_t at = spare->first[i]; at != 0; at = spare->stages[at - 1].next) {
            spare->copies[spare->stages[at - 1].node] += !spare->stages[at - 1].is_copy;
        }
        for (uint32_t at = spare->first[i]; at != 0 && (all_have || note); at = spare->stages[at - 1].next) {
            struct stage *stage = &spare->stages[at - 1];
            const bool lacks = !stage->lacks && !has_place(run, stage);
            all_have = all_have && !lacks;
            stage->lacks = stage->lacks || (lacks && note);
        }
        for (uint32_t at = spare->first[i]; at != 0; at = spare->stages[at - 1].next) {
            spare->copies[spare->stages[at - 1].node] = 0;
        }
    }
    return all_have;
}

void place_spare_open(struct place_run *run)
{
    const struct place_input *input = run->input;
    size_t i = 0;
    while (i < input->models_count && !input->models[i].keeps_room) {
        i++;
    }
    if (i == input->models_count) {
        return;
    }
    run->spare = mem_new(struct place_spare);
    run->spare->first = mem_new_array(uint32_t, input->models_count);
    run->spare->loads = mem_new_array(struct load, input->nodes_count);
    run->spare->copies = mem_new_array(uint32_t, input->nodes_count);
    for (i = 0; i < input->nodes_count; i++) {
        run->spare->has_devices = run->spare->has_devices || input->nodes[i].devices_count > 0;
    }
    for (i = 0; i < input->replicas_count; i++) {
        const struct place_seen *seen = &run->seen[i];
        if (place_is_kept(seen) && seen->model->keeps_room) {
            add(run, seen->model, seen->replica->name, seen->spots, seen->replica->nodes_count);
        }
    }
    (void)look(run, true);
}

void place_spare_close(struct place_run *run)
{
    if (run->spare != NULL) {
        mem_free(run->spare->stages);
        mem_free(run->spare->first);
        mem_free(run->spare->loads);
        mem_free(run->spare->copies);
        mem_free(run->spare);
    }
}

bool place_spare_take(struct place_run *run, const struct place_model *model, const struct place_spot *spots,
                      bool may_take, char *reason)
{
    const uint32_t count = model->keeps_room ? place_stages(model) : 0;
    add(run, model, NULL, spots, count);
    if (look(run, may_take)) {
        return true;
    }
    if (!may_take) {
        take_back(run, model, count);
        snprintf(reason, PLACE_REASON_MAX + 1, "the room that is left is kept for the loss of a node; add a node");
    }
    return may_take;
}

void place_spare_tell(const struct place_run *run, char why[PLACE_REASON_MAX + 1])
{
    size_t used = 0;
    why[0] = '\0';
    for (size_t node = 0; run->spare != NULL && node < run->input->nodes_count; node++) {
        bool is_first = true;
        for (size_t i = 0; i < run->spare->count && used < PLACE_REASON_MAX; i++) {
            const struct stage *stage = &run->spare->stages[i];
            if (stage->node == node && stage->lacks && !stage->is_copy) {
                used +=
                    (size_t)snprintf(why + used, PLACE_REASON_MAX + 1 - used, "%s%s%s",
                                     !is_first  ? ", "
                                     : used > 0 ? "; "
                                                : "",
                                     is_first ? run->input->nodes[node].name : stage->replica, is_first ? ": " : "");
                if (is_first && used < PLACE_REASON_MAX) {
                    used += (size_t)snprintf(why + used, PLACE_REASON_MAX + 1 - used, "%s", stage->replica);
                }
                is_first = false;
            }
        }
    }
}
