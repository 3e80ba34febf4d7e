/* sched/placement/place_together.c: keeps the nodes of a replica within one rack or NVLink domain.
 *
 * The nodes with one value of the label are a group. The whole replica is tried in each group, and the best one in which it fits takes it.
 * With --together it goes nowhere else. Without, the groups are the NVLink domains, which it only prefers. */
#include <stdio.h>
#include <string.h>

#include "sched/placement/place_run.h"

/* Lower is better, and the first member that differs decides. */
struct trial {
    uint32_t flaws; /* of its nodes */
    uint32_t alike; /* its model's replicas, where it is spread */
    bool is_apart;  /* it is in no group */
    uint32_t
        room; /* nodes that could take a stage. The fullest group is taken, so that others stay free for larger replicas */
    uint32_t group;
};

static bool is_bound(const struct place_model *model)
{
    return place_stages(model) > 1 && model->together != NULL && model->together[0] != '\0';
}

/* NULL: it is not known yet. */
static const char *value_on(const struct place_node *node, const struct place_model *model)
{
    const char *key = is_bound(model) ? model->together : PLACE_NVLINK;
    const char *value = node->labels != NULL ? labels_value(node->labels, key) : "";
    return value[0] == '\0' && strcmp(key, PLACE_NVLINK) == 0 ? node->nvlink : value;
}

bool place_are_together(const struct place_node *one, const struct place_node *other, const struct place_model *model)
{
    if (!is_bound(model) || one == NULL) {
        return true;
    }
    const char *values[] = {value_on(one, model), value_on(other, model)};
    return values[0] == NULL || values[1] == NULL || (values[0][0] != '\0' && strcmp(values[0], values[1]) == 0);
}

/* Returns how many there are. */
static size_t find_groups(struct place_run *run, const struct place_model *model)
{
    struct map firsts;
    map_init(&firsts, SIZE_MAX);
    for (uint32_t i = 0; i < run->input->nodes_count; i++) {
        const char *value = value_on(&run->input->nodes[i], model);
        const bool has_value = value != NULL && value[0] != '\0';
        const struct place_use *first = has_value ? map_get(&firsts, bytes_of_text(value)) : NULL;
        run->uses[i].group = first != NULL ? first->group : has_value * (i + 1);
        if (has_value && first == NULL) {
            CHECK(map_put(&firsts, bytes_of_text(value), &run->uses[i]) == STATUS_OK);
        }
    }
    const size_t count = firsts.count;
    map_free(&firsts);
    return count;
}

/* What place_choose_stages avoids before it thinks of speed or cost. */
static uint32_t flaws_of(const struct place_run *run, const struct place_model *model, uint32_t node)
{
    const struct place_node *of = &run->input->nodes[node];
    const uint64_t unmet = run->search.preferred & ~place_node_rules(of, model);
    return (uint32_t)__builtin_popcountll(unmet) + (run->uses[node].failures > 1) + of->fault + of->held + of->sleep;
}

/* In free room, of which it takes none. False: the replica does not fit. */
static bool try_group(struct place_run *run, const struct place_model *model, uint32_t group, struct trial *out)
{
    struct place_spot spots[PLACE_STAGES_MAX] = {0};
    char reason[PLACE_REASON_MAX + 1];
    run->search.group = group;
    if (!place_choose_stages(run, model, false, spots, reason)) {
        return false;
    }
    place_use_room(run, spots, model, false);
    *out = (struct trial){.is_apart = group == 0, .group = group};
    for (uint32_t i = 0; i < place_stages(model); i++) {
        out->flaws += flaws_of(run, model, spots[i].node) + (i > 0 && spots[i].node == spots[i - 1].node);
        out->alike += model->spread != NULL && model->spread[0] != '\0' ? run->uses[spots[i].node].alike : 0;
    }
    for (uint32_t i = 0; i < run->input->nodes_count; i++) {
        out->room += place_fits(run, model, i);
    }
    return true;
}

static bool is_better(const struct trial *a, const struct trial *b)
{
    if (a->flaws != b->flaws) {
        return a->flaws < b->flaws;
    }
    if (a->alike != b->alike) {
        return a->alike < b->alike;
    }
    return a->is_apart != b->is_apart ? b->is_apart : a->room < b->room;
}

static bool is_group(const struct place_run *run, uint32_t group)
{
    return run->uses[group - 1].group == group;
}

/* Returns 0 if none has free room, or if the replica is better off without one. */
static uint32_t choose_group(struct place_run *run, const struct place_model *model)
{
    struct trial best = {0};
    bool has_best = !is_bound(model) && try_group(run, model, 0, &best);
    for (uint32_t group = 1; group <= run->input->nodes_count; group++) {
        struct trial trial;
        if (is_group(run, group) && try_group(run, model, group, &trial) && (!has_best || is_better(&trial, &best))) {
            best = trial;
            has_best = true;
        }
    }
    return best.group;
}

/* Other replicas may have to give way. The group comes first in which they would do so for a replica without the rule. */
static bool make_room(struct place_run *run, const struct place_model *model, size_t groups,
                      struct place_spot spots[PLACE_STAGES_MAX], char *reason)
{
    run->search.group = 0;
    if (!place_choose_stages(run, model, true, spots, reason)) {
        return false;
    }
    place_use_room(run, spots, model, false);
    const uint32_t first = spots[0].node;
    for (uint32_t i = 0; i < run->input->nodes_count; i++) {
        const uint32_t node = (first + i) % (uint32_t)run->input->nodes_count;
        run->search.group = run->uses[node].group;
        if (run->search.group == 0 || (i > 0 && !is_group(run, node + 1))) {
            continue;
        }
        place_yield_cancel(run);
        if (place_choose_stages(run, model, true, spots, reason)) {
            return true;
        }
    }
    if (groups == 0) {
        snprintf(reason, PLACE_REASON_MAX + 1, "no node has the label %s; run `shoal node set NODE --label %s=VALUE`",
                 model->together, model->together);
    } else {
        snprintf(reason, PLACE_REASON_MAX + 1,
                 "none of the %zu values of the label %s has room for all its %u nodes; add nodes to one, or clear "
                 "--together",
                 groups, model->together, place_stages(model));
    }
    return false;
}

bool place_together(struct place_run *run, const struct place_model *model, struct place_spot spots[PLACE_STAGES_MAX],
                    char *reason)
{
    const size_t groups = find_groups(run, model);
    const uint32_t group = groups > 0 ? choose_group(run, model) : 0;
    run->search.group = group;
    const bool fits = group != 0 || !is_bound(model) ? place_choose_stages(run, model, true, spots, reason)
                                                     : make_room(run, model, groups, spots, reason);
    run->search.group = 0;
    return fits;
}
