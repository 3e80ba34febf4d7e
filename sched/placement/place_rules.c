/* sched/placement/place_rules.c: which residency rules the nodes and replicas are inside. */
#include <string.h>

#include "base/mem.h"
#include "sched/placement/place_run.h"

uint64_t place_rules_add(struct place_rules *rules, const char *label, bool is_active)
{
    uint32_t at = 0;
    while (at < rules->count && strcmp(rules->labels[at], label) != 0) {
        at++;
    }
    if (at == PLACE_RULES_MAX) {
        return 0;
    }
    rules->labels[at] = label;
    rules->count += at == rules->count;
    rules->active |= (uint64_t)is_active << at;
    return (uint64_t)1 << at;
}

/* ---- what is inside ---------------------------------------------------------------------------------------------- */

uint64_t place_node_rules(const struct place_node *node, const struct place_model *model)
{
    uint64_t inside = 0;
    for (uint32_t i = 0; model->rules != NULL && node != NULL && node->labels != NULL && i < model->rules->count; i++) {
        inside |= (uint64_t)labels_allow(node->labels, model->rules->labels[i]) << i;
    }
    return inside;
}

/* The rules that a new replica on the node would satisfy. An attached server satisfies none: it may be anywhere. */
static uint64_t offered_by(const struct place_node *node, const struct place_model *model)
{
    const bool may_run = node->usable && !node->down && model->urls_count == 0 && place_has_labels(node, model) &&
                         place_has_kind(node, model) && node->memory_bytes >= place_stage_bytes(model);
    return may_run ? place_node_rules(node, model) : 0;
}

uint64_t place_alone_in(const struct place_seen *seen, bool (*counts)(const struct place_seen *))
{
    uint64_t alone = seen->inside;
    for (const struct place_seen *other = seen->pool->current->first; other != NULL && alone != 0;
         other = other->sibling) {
        if (other != seen && other->pool == seen->pool && !other->is_released && counts(other)) {
            alone &= ~other->inside;
        }
    }
    return alone;
}

/* ---- for others -------------------------------------------------------------------------------------------------- */

static bool stays(const struct place_seen *seen)
{
    return place_is_live(seen) && seen->is_placed && !seen->must_go;
}

void place_tell_covered(const struct place_run *run)
{
    for (size_t i = 0; run->input->covered != NULL && i < run->input->models_count; i++) {
        const struct place_pool *pool = &run->pools[i];
        uint64_t covered = pool->granted;
        EACH_SEEN (seen, pool) {
            covered |= seen->pool == pool && stays(seen) ? seen->inside : 0;
        }
        run->input->covered[pool->current - run->pools] |= pool->model->lacks_clients ? 0 : covered;
    }
}

/* Greedy set cover: adds the sets to *covered, and returns how many of them that took. */
static uint32_t cover_with(const uint64_t *sets, size_t count, uint64_t *covered)
{
    for (uint32_t taken = 0;; taken++) {
        uint64_t best = 0;
        for (size_t i = 0; i < count; i++) {
            const uint64_t adds = sets[i] & ~*covered;
            best = __builtin_popcountll(adds) > __builtin_popcountll(best) ? adds : best;
        }
        if (best == 0) {
            return taken;
        }
        *covered |= best;
    }
}

struct place_reach place_reach_of(const struct place_run *run, const struct place_pool *pool)
{
    const struct place_input *input = run->input;
    struct place_reach reach = {0};
    uint64_t *sets = mem_new_array(uint64_t, MAX_OF(input->replicas_count, input->nodes_count));
    size_t count = 0;
    EACH_SEEN (seen, pool) {
        const bool serves = seen->grade <= GRADE_DOUBTED && seen->replica->serves && !seen->replica->is_out;
        reach.served |= serves && !seen->model->lacks_clients ? seen->inside : 0;
        sets[count++] = stays(seen) ? seen->inside : 0;
    }
    reach.replicas = cover_with(sets, count, &reach.placed);
    for (size_t i = 0; i < input->nodes_count; i++) {
        sets[i] = offered_by(&input->nodes[i], pool->model);
        reach.possible |= sets[i];
    }
    reach.replicas += cover_with(sets, input->nodes_count, &(uint64_t){reach.placed});
    mem_free(sets);
    return reach;
}

void place_grow(struct place_model *model, const struct place_reach *reach, uint64_t replicas_max)
{
    if (model->replicas > 0 && !model->is_compared) {
        model->replicas = MAX_OF(model->replicas, MIN_OF(reach->replicas, (uint32_t)replicas_max));
    }
}
