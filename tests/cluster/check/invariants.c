/* invariants: what placement promises after any history. They judge by the true state of the nodes, and share no code with the
 * planner.
 *
 *   settles  Without further events the actions end. None is refused or overbooks a node.
 *   serves   No model, and no region that asks for it, lacks a working replica while a sound node has room for one.
 *   fills    Likewise up to the wanted number, not counting replicas that have to move. No more than that stay.
 *   keeps    The last working replica of a model or region stops only for a higher rank, or for a roll without room.
 *   ends     Every trial is promoted or withdrawn, and old replicas go wherever new ones can replace them.
 *
 * Room is free, or held by a lower rank. The manual's exceptions are in fits(), may_preempt() and is_owed_room(). */
#include "base/check.h"
#include "tests/cluster/check/world.h"

/* Each includes those before it. */
enum quality {
    SETTLED, /* it works, and may stay where it is */
    WORKING,
    TRUSTED /* it works, or the leader can't know yet that it doesn't */
};

static bool is_inside(const struct replica *r, enum region region)
{
    return region == ANYWHERE ||
           (r->stages > 0 && world_region(r->nodes[0]) == region && world_region(r->nodes[r->stages - 1]) == region);
}

static bool has_quality(const struct world *world, const struct replica *r, enum quality quality)
{
    if (r->state != READY || r->leaves || r->is_retired) {
        return false;
    }
    for (int i = 0; quality == SETTLED && i < r->stages; i++) {
        if (world->nodes[r->nodes[i]].drains || (world->nodes[r->nodes[i]].bad_gpus & r->gpus[i]) != 0) {
            return false;
        }
    }
    return world_is_sound(&world->nodes[r->nodes[0]]) ||
           (quality == TRUSTED && r->was_reached && !r->crashes && !world_is_unreachable(world, r));
}

static int proven_version(const struct model *model)
{
    return model->on_trial ? model->fallback : model->version;
}

/* A rollout's new version does not count: it serves only a share of the clients. */
static int count(const struct world *world, int model, enum region region, enum quality quality)
{
    const struct model *of = &world->models[model];
    int found = 0;
    EACH_REPLICA (r, world) {
        const bool is_canary = of->in_rollout && r->version == of->version;
        found += r->model == model && !is_canary && is_inside(r, region) && has_quality(world, r, quality);
    }
    return found;
}

static bool has_crashed(const struct world *world, int model)
{
    bool has = false;
    EACH_REPLICA (r, world) {
        has |= r->model == model && r->crashes;
    }
    return has;
}

static bool is_doubted(const struct world *world, int model)
{
    bool is = false;
    EACH_REPLICA (r, world) {
        is |= r->model == model && r->crashes && !r->is_broken;
    }
    return is;
}

/* A model with fewer replicas than regions promises none of them anything. */
static bool is_promised(const struct model *model, enum region region)
{
    const bool asks = model->regions_count == 2 || (model->regions_count == 1 && model->regions[0] == region);
    return region == ANYWHERE || (asks && model->regions_count <= model->wanted);
}

/* ---- room -------------------------------------------------------------------------------------------------------- */

/* What is left of a node. Below 0: it is overbooked. */
struct room {
    int gib, gpu_gib[2];
    int copies[MODELS][VERSIONS_MAX];
};

static struct room room_on(const struct world *world, int node, const struct replica *without)
{
    struct room room = {.gib = world->nodes[node].gib, .gpu_gib = {GPU_GIB, GPU_GIB}};
    EACH_REPLICA (r, world) {
        const struct model *model = &world->models[r->model];
        const int stages = r != without ? world_stages_on(r, node) : 0;
        room.copies[r->model][r->version] += stages > 0;
        if (stages > 0 && !r->leaves && r->state != LOST) {
            room.gib -= stages * model->gib[r->version];
            room.gpu_gib[r->gpus[0] == 2] -=
                (r->gpus[0] != 0) * (model->shares_gpus ? model->gib[r->version] : GPU_GIB);
        }
    }
    return room;
}

static bool fits(const struct world *world, int model, int version, enum region region, const struct replica *without)
{
    const struct model *of = &world->models[model];
    int stages = 0;
    for (int i = 0; i < NODES; i++) {
        const struct node *node = &world->nodes[i];
        const struct room room = room_on(world, i, without);
        bool has_place = node->gpus == 0 && room.copies[model][version] == 0;
        for (int gpu = 0; gpu < node->gpus; gpu++) {
            has_place |=
                (node->bad_gpus >> gpu & 1) == 0 && room.gpu_gib[gpu] >= (of->shares_gpus ? of->gib[version] : GPU_GIB);
        }
        EACH_REPLICA (r, world) { /* nothing shows the leader that such a node was repaired */
            has_place &= !(r->model == model && r->version == version && r->crashes && r->nodes[0] == i);
        }
        const bool is_open = world_is_sound(node) && !node->drains && node->sleep != PLACE_WAKING;
        if (has_place && is_open && (region == ANYWHERE || world_region(i) == region)) {
            stages += room.gib / of->gib[version];
        }
    }
    return stages >= of->stages;
}

static bool is_overbooked(const struct world *world)
{
    bool is = false;
    for (int i = 0; i < NODES; i++) {
        const struct room room = room_on(world, i, NULL);
        is |= room.gib < 0 || room.gpu_gib[0] < 0 || room.gpu_gib[1] < 0;
        EACH_REPLICA (r, world) {
            is |= world->nodes[i].gpus == 0 && room.copies[r->model][r->version] > 1;
        }
    }
    return is;
}

/* Of the replica that a model has beside `others`, by docs/guides/scale/scaling.md. */
static int rank_of(const struct model *model, int others)
{
    const int group = !model->has_range || others < model->minimum ? 2 : others == 0;
    return group << 8 | model->priority;
}

static bool outranks(const struct model *model, int others, const struct model *victim, int its_others)
{
    const int rank = rank_of(model, others), its_rank = rank_of(victim, its_others);
    return rank > its_rank || (rank == its_rank && rank >> 8 == 1 && !victim->has_turn);
}

/* A doubt preempts nothing. A changing model preempts only if it is down, and is preempted
 * only in a rollout, where it takes no turns. */
static bool may_preempt(const struct world *world, int model, enum region region, const struct replica *victim)
{
    const struct model *other = &world->models[victim->model];
    const bool is_compared =
        other->in_rollout && (victim->version == other->version || victim->version == other->fallback);
    if (victim->model == model || is_doubted(world, model) ||
        (world_is_changing(world, victim->model) && !is_compared) ||
        (world_is_changing(world, model) && count(world, model, region, WORKING) > 0)) {
        return false;
    }
    int its_others = 0, neighbours = 0;
    EACH_REPLICA (r, world) {
        const bool is_blamed = world->nodes[r->nodes[0]].fault + world->nodes[r->nodes[r->stages > 1]].fault > 0;
        if (r != victim && r->model == victim->model && r->version == victim->version && !is_blamed &&
            has_quality(world, r, SETTLED)) {
            its_others++;
            neighbours += is_inside(r, world_region(victim->nodes[0]));
        }
    }
    for (int i = 0; i < other->regions_count; i++) {
        its_others = is_inside(victim, other->regions[i]) && neighbours == 0 ? 0 : its_others;
    }
    struct model holder = *other;
    holder.has_turn |= victim->has_turn || is_compared;
    return outranks(&world->models[model], count(world, model, region, SETTLED), &holder, its_others);
}

/* Room that is kept for the loss of a node is owed only to its model's first replica. */
static bool is_owed_room(const struct world *world, int model, enum region region)
{
    const int version = proven_version(&world->models[model]);
    if (world->models[0].keeps_room && (model != 0 || count(world, 0, ANYWHERE, SETTLED) > 0)) {
        return false;
    }
    bool is = fits(world, model, version, region, NULL);
    EACH_REPLICA (r, world) {
        is = is || (may_preempt(world, model, region, r) && fits(world, model, version, region, r));
        if (region == ANYWHERE && r->model == model && r->version < version && !r->is_retired) {
            is = is || (count(world, model, region, WORKING) == 0 && fits(world, model, r->version, region, NULL));
        }
    }
    return is;
}

/* ---- the invariants ---------------------------------------------------------------------------------------------- */

static bool serves(const struct world *world, int model, enum region region)
{
    return count(world, model, region, WORKING) > 0 || !is_owed_room(world, model, region);
}

static bool fills(const struct world *world, int model)
{
    const int surplus = count(world, model, ANYWHERE, SETTLED) - world->models[model].wanted;
    if (surplus > 0) {
        return has_crashed(world, model) || world_is_changing(world, model);
    }
    return surplus == 0 || !is_owed_room(world, model, ANYWHERE);
}

static bool keeps(const struct world *before, const struct world *after, int model, enum region region, bool gave_way)
{
    const struct model *of = &before->models[model];
    const bool has_stopped = count(after, model, region, TRUSTED) == 0 || after->models[model].rest == FINISHING;
    if (!has_stopped || of->rest != AWAKE || count(before, model, region, WORKING) == 0) {
        return true;
    }
    if (gave_way) {
        return outranks(&before->models[!model], 0, of, 0);
    }
    /* The other model may have got the free room in this very step, or may wait there for its old replica to finish. */
    struct world left = *after;
    EACH_REPLICA (r, after) {
        left.nodes[r->nodes[0]].drains |= r->model != model && r->is_retired;
    }
    return world_is_changing(before, model) &&
           !(fits(before, model, of->version, region, NULL) && fits(&left, model, of->version, region, NULL));
}

static bool ends(const struct world *world, int model)
{
    const struct model *of = &world->models[model];
    if (of->on_trial) {
        return of->in_rollout; /* its gates decide, which are events here */
    }
    bool has_ended = !of->is_broken[of->version];
    EACH_REPLICA (r, world) {
        if (r->model == model && r->version != of->version) {
            has_ended &=
                !r->is_retired && !(has_quality(world, r, SETTLED) && fits(world, model, of->version, ANYWHERE, r));
        }
    }
    return has_ended;
}

unsigned invariants_of_step(const struct world *before, const struct world *after, const bool gave_way[MODELS])
{
    unsigned broken = (unsigned)is_overbooked(after) << SETTLES;
    for (int model = 0; model < MODELS; model++) {
        for (enum region region = EU; region <= ANYWHERE; region++) {
            if (is_promised(&before->models[model], region) && !keeps(before, after, model, region, gave_way[model])) {
                broken |= 1U << KEEPS;
            }
        }
    }
    return broken;
}

unsigned invariants_at_rest(const struct world *world)
{
    unsigned broken = 0;
    for (int model = 0; model < MODELS; model++) {
        for (enum region region = EU; region <= ANYWHERE; region++) {
            broken |= (unsigned)(is_promised(&world->models[model], region) && !serves(world, model, region)) << SERVES;
        }
        broken |= (unsigned)!fills(world, model) << FILLS | (unsigned)!ends(world, model) << ENDS;
    }
    return broken;
}
