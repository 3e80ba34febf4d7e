/* sched/placement/place_surplus.c: which replicas leave when a model has more than it wants; see place.h. */
#include "sched/placement/place_run.h"

/* Ranks a replica among its model's others: a substitute is higher if its predecessor must go, and lower if that
 * stays. */
static int weight_of(const struct place_seen *seen)
{
    return seen->before == NULL ? 1 : seen->before->fate == FATE_GOES ? 2 : 0;
}

/* Whether `a` matters less than `b`; see place.h. */
static bool matters_less(const struct place_run *run, const struct place_seen *a, const struct place_seen *b)
{
    if (a->holds != b->holds) {
        return b->holds;
    }
    const uint64_t for_a = place_needed_for(run, a), for_b = place_needed_for(run, b);
    if ((for_a != 0) != (for_b != 0)) {
        return for_b != 0;
    }
    const uint64_t active = for_a != 0 ? a->model->rules->active : 0;
    if (((for_a & active) != 0) != ((for_b & active) != 0)) {
        return (for_b & active) != 0;
    }
    const uint64_t recent = for_a != 0 ? a->model->rules->recent : 0;
    if (((for_a & recent) != 0) != ((for_b & recent) != 0)) {
        return (for_b & recent) != 0;
    }
    if (a->replica->is_out != b->replica->is_out) {
        return a->replica->is_out;
    }
    if (a->replica->serves != b->replica->serves) {
        return b->replica->serves;
    }
    const int rules_a = __builtin_popcountll(a->inside), rules_b = __builtin_popcountll(b->inside);
    if (rules_a != rules_b &&
        MAX_OF(rules_a, rules_b) > 1) { /* one inside several rules can stand for several others */
        return rules_a < rules_b;
    }
    if (for_a != 0) { /* the rule that was asked for last keeps its replica */
        return __builtin_ctzll(for_a) > __builtin_ctzll(for_b);
    }
    const int savings = a->holds ? place_compare_savings(run, a, b) : 0;
    return weight_of(a) != weight_of(b) ? weight_of(a) < weight_of(b)
           : savings != 0               ? savings > 0
                                        : a->number > b->number;
}

/* A server has two replicas when a drain is called off. */
static void dismiss_twins(struct place_run *run, const struct place_model *model, struct bytes url)
{
    struct place_seen *kept = NULL;
    for (size_t i = 0; i < run->input->replicas_count; i++) {
        struct place_seen *seen = &run->seen[i];
        if (seen->model != model || seen->fate != FATE_STAYS || !bytes_equal(place_url(seen->replica), url)) {
            continue;
        }
        struct place_seen *lesser = kept != NULL && matters_less(run, seen, kept) ? seen : kept;
        kept = lesser == seen ? kept : seen;
        if (lesser != NULL) {
            place_dismiss(run, lesser);
            place_count_of(run, model)->stay--;
        }
    }
}

/* Those that a rule needs, and that don't serve yet. */
static uint32_t count_arriving(const struct place_run *run, const struct place_model *model)
{
    uint32_t count = 0;
    for (size_t i = 0; model->rules != NULL && i < run->input->replicas_count; i++) {
        const struct place_seen *seen = &run->seen[i];
        count += seen->model == model && !seen->replica->serves && place_needed_for(run, seen) != 0;
    }
    return count;
}

void place_dismiss_surplus(struct place_run *run, const struct place_model *model)
{
    struct place_count *count = place_count_of(run, model);
    for (uint32_t i = 0; i < model->urls_count; i++) {
        dismiss_twins(run, model, model->urls[i]);
    }
    while (count->stay > count->wanted) {
        struct place_seen *least = NULL;
        for (size_t i = 0; i < run->input->replicas_count; i++) {
            struct place_seen *seen = &run->seen[i];
            if (seen->model == model && seen->fate == FATE_STAYS && (least == NULL || matters_less(run, seen, least))) {
                least = seen;
            }
        }
        CHECK(least != NULL);
        if (least->replica->serves &&
            count->stay <= count->wanted + MIN_OF(count_arriving(run, model), count->wanted)) {
            return; /* it is being moved */
        }
        place_dismiss(run, least);
        count->stay--;
    }
}
