/* routing: see routing.h. */
#include "worker/engine/compute/routing.h"

#include <string.h>

#include "base/check.h"

/* The best so far, by descending weight. Ids are offered in ascending order. */
struct ranking {
    struct routing_choice *best;
    size_t count, wanted;
};

static void offer(struct ranking *ranking, size_t id, float key)
{
    size_t at = ranking->count;
    if (at < ranking->wanted)
        ranking->count++;
    else if (key > ranking->best[at - 1].weight)
        at--;
    else
        return;
    for (; at > 0 && key > ranking->best[at - 1].weight; at--)
        ranking->best[at] = ranking->best[at - 1];
    ranking->best[at] = (struct routing_choice){(uint32_t)id, key};
}

static void choose_groups(const struct routing *routing, const float *keys, size_t size)
{
    struct ranking groups = {routing->groups, 0, routing->experts->groups_used};
    for (size_t group = 0; group < routing->experts->groups; group++) {
        struct routing_choice two[2] = {0};
        struct ranking members = {two, 0, 2};
        for (size_t id = group * size; id < (group + 1) * size; id++)
            offer(&members, id, keys[id]);
        offer(&groups, group, two[0].weight + two[1].weight);
    }
}

static bool is_chosen(const struct routing *routing, size_t group)
{
    for (size_t i = 0; i < routing->experts->groups_used; i++) {
        if (routing->groups[i].id == group)
            return true;
    }
    return false;
}

static void choose(const struct routing *routing, const float *keys, struct routing_choice *out)
{
    const struct model_experts *experts = routing->experts;
    const bool is_grouped = experts->groups > 1;
    const size_t size = is_grouped ? experts->count / experts->groups : experts->count;
    struct ranking ranking = {out, 0, experts->used};
    if (is_grouped)
        choose_groups(routing, keys, size);
    for (size_t group = 0; group < (is_grouped ? experts->groups : 1); group++) {
        if (is_grouped && !is_chosen(routing, group))
            continue;
        for (size_t id = group * size; id < (group + 1) * size; id++)
            offer(&ranking, id, keys[id]);
    }
    CHECK(ranking.count == experts->used);
}

static void score(const struct routing *routing, const float *logits, float *scores)
{
    const struct backend *backend = routing->backend;
    const size_t count = routing->experts->count;
    if (routing->experts->sigmoid) {
        for (size_t id = 0; id < count; id++)
            scores[id] = 1.0F;
        backend->sigmoid_gate(scores, logits, count);
        return;
    }
    const float sum = (float)backend->softmax_weights(logits, count, logits[backend->argmax(logits, count)], 1, scores);
    for (size_t id = 0; id < count; id++)
        scores[id] = scores[id] / sum;
}

void routing_choose(const struct routing *routing, const float *logits, struct routing_choice *out)
{
    const struct model_experts *experts = routing->experts;
    float *scores = routing->scores, *keys = scores + experts->count;
    score(routing, logits, scores);
    /* Logits order the experts as scores do, and also those whose scores round to the same number. */
    memcpy(keys, routing->choice_bias != NULL || experts->groups > 1 ? scores : logits, experts->count * sizeof *keys);
    if (routing->choice_bias != NULL)
        routing->backend->add_scaled(keys, routing->choice_bias, 1, experts->count);
    choose(routing, keys, out);
    float sum = 0;
    for (size_t i = 0; i < experts->used; i++)
        sum += scores[out[i].id];
    for (size_t i = 0; i < experts->used; i++) {
        float weight = experts->normalised ? scores[out[i].id] / (sum + 1e-20F) : scores[out[i].id];
        if (experts->scale != 0)
            weight *= experts->scale;
        out[i].weight = routing->expert_scale != NULL ? weight * routing->expert_scale[out[i].id] : weight;
    }
}
