/* sched/placement/place_nodes.c: which node the stages of a replica get: is_better() has what is
 * preferred. Room taken by the earlier stages of a chain counts. */
#include <stdio.h>
#include <string.h>

#include "sched/placement/place_run.h"

/* Why nodes were passed over. */
struct place_lacks {
    const struct place_node *refuser; /* the first that has the engine, but refuses the flags */
    const struct place_node *cramped; /* the first whose /dev/shm is too small */
    size_t usable, taken, full, unlabelled, unequipped, engaged, held;
    uint64_t largest_free;
    unsigned devices; /* the most that a node with enough memory has free */
    unsigned out;     /* devices of such nodes that are unavailable */
};

bool place_has_labels(const struct place_node *node, const struct place_model *model)
{
    static const struct labels none;
    return model->on == NULL || labels_have(node->labels != NULL ? node->labels : &none, model->on);
}

static const char *build_of(const struct place_model *model)
{
    return model->build != NULL ? model->build : "";
}

static bool has_program(const struct place_node *node, const struct place_model *model)
{
    if (model->kind == NULL || model->kind[0] == '\0') {
        return !node->marks.are_foreign;
    }
    bool has = node->is_unheard;
    for (size_t i = 0; !has && i < PLACE_KINDS_MAX && node->kinds[i] != NULL; i++) {
        const char *name = node->kinds[i], *end = name + strcspn(name, "@");
        has = bytes_is(bytes_of(name, (size_t)(end - name)), model->kind) &&
              strcmp(end + (*end == '@'), build_of(model)) == 0;
    }
    return has;
}

bool place_has_kind(const struct place_node *node, const struct place_model *model)
{
    return has_program(node, model) && (model->refusals == NULL || model->refusals[node->policy] == NULL);
}

/* Whether the node has the engine of the replica that is being placed, or may dial its server. */
static bool is_equipped(const struct place_run *run, const struct place_node *node, const struct place_model *model)
{
    return run->search.is_attached && !node->is_unheard
               ? node->dials != NULL && server_url_matches(&run->search.server, bytes_of_text(node->dials))
               : place_has_kind(node, model);
}

static bool is_spread(const struct place_model *model)
{
    return model->spread != NULL && model->spread[0] != '\0';
}

/* How many replicas of the model, of those that stay, run on nodes with the same value as each node. */
static void count_alike(struct place_run *run, const struct place_model *model)
{
    const struct place_input *input = run->input;
    for (size_t i = 0; is_spread(model) && i < input->nodes_count; i++) {
        const struct labels *labels = input->nodes[i].labels;
        run->uses[i].value = labels != NULL ? labels_value(labels, model->spread) : "";
        run->uses[i].alike = 0;
    }
    for (size_t i = 0; is_spread(model) && i < input->nodes_count; i++) {
        const uint32_t stay = run->uses[i].mark == run->mark ? run->uses[i].stay : 0;
        for (size_t j = 0; stay > 0 && j < input->nodes_count; j++) {
            run->uses[j].alike += strcmp(run->uses[i].value, run->uses[j].value) == 0 ? stay : 0;
        }
    }
}

uint64_t place_free_bytes(const struct place_run *run, size_t node)
{
    uint64_t total = run->input->nodes[node].memory_bytes, used = run->uses[node].bytes;
    return total > used ? total - used : 0;
}

uint32_t place_copies_max(const struct place_node *node)
{
    return node->copies > 0 ? node->copies : node->devices_count > 0 ? PLACE_NODE_REPLICAS_MAX : 1;
}

/* Replicas of the model that is being placed. */
static uint32_t copies_on(const struct place_run *run, size_t node)
{
    return run->uses[node].mark == run->mark ? run->uses[node].copies : 0;
}

static enum place_files files_on(const struct place_model *model, size_t node)
{
    return model->files != NULL ? (enum place_files)model->files[node] : PLACE_FILES_THERE;
}

static bool has_cores(const struct place_run *run, const struct place_model *model, size_t node)
{
    return run->input->nodes[node].cores >= run->uses[node].cores + place_ranks(model);
}

static enum place_sleep sleep_of(const struct place_run *run, size_t node)
{
    return run->uses[node].is_woken ? PLACE_WAKING : run->input->nodes[node].sleep;
}

static double free_share(const struct place_run *run, size_t node)
{
    const uint64_t total = run->input->nodes[node].memory_bytes;
    return total > 0 ? (double)place_free_bytes(run, node) / (double)total : 0;
}

/* Whether a stage on `a` keeps less powered on than one on `b`. */
static bool is_cheaper(const struct place_run *run, const struct place_model *model, size_t a, size_t b)
{
    const struct place_node *nodes = run->input->nodes;
    const enum place_files files_a = files_on(model, a), files_b = files_on(model, b);
    if (files_a != files_b && MAX_OF(files_a, files_b) >= PLACE_FILES_LACK_ROOM) {
        return files_a < files_b;
    }
    if (sleep_of(run, a) != sleep_of(run, b)) {
        return sleep_of(run, a) < sleep_of(run, b);
    }
    if (nodes[a].has_auto_power != nodes[b].has_auto_power) {
        return !nodes[a].has_auto_power;
    }
    if ((run->uses[a].slots > 0) != (run->uses[b].slots > 0)) {
        return run->uses[a].slots > 0;
    }
    if (nodes[a].price_hour != nodes[b].price_hour) {
        return nodes[a].price_hour < nodes[b].price_hour;
    }
    if (files_a != files_b) {
        return files_a < files_b;
    }
    const double share_a = free_share(run, a), share_b = free_share(run, b);
    return share_a < share_b || (share_a == share_b && strcmp(nodes[a].name, nodes[b].name) < 0);
}

static int count_preferred(const struct place_run *run, const struct place_model *model, size_t node)
{
    return __builtin_popcountll(place_node_rules(&run->input->nodes[node], model) & run->search.preferred);
}

static bool is_warm_on(const struct place_run *run, const struct place_model *model, size_t node)
{
    if (place_warm_devices(model, node) == 0) {
        return false;
    }
    return place_is_warm(model, (struct place_spot){(uint32_t)node, place_pick_devices(run, node, model)});
}

/* Whether `a` is the better node for a stage. Ties go by name, so that every coordinator decides alike. */
static bool is_better(const struct place_run *run, const struct place_model *model, size_t a, size_t b)
{
    const struct place_node *nodes = run->input->nodes;
    const struct place_use *use_a = &run->uses[a], *use_b = &run->uses[b];
    if (run->search.preferred != 0 && count_preferred(run, model, a) != count_preferred(run, model, b)) {
        return count_preferred(run, model, a) > count_preferred(run, model, b);
    }
    if ((use_a->failures > 1) != (use_b->failures > 1)) {
        return use_b->failures > 1;
    }
    if (nodes[a].fault != nodes[b].fault) {
        return nodes[a].fault < nodes[b].fault;
    }
    if (nodes[a].held != nodes[b].held) {
        return !nodes[a].held;
    }
    if (sleep_of(run, a) != sleep_of(run, b)) {
        return is_cheaper(run, model, a, b);
    }
    if (use_a->in_chain != use_b->in_chain) {
        return !use_a->in_chain;
    }
    if (is_spread(model) && use_a->alike != use_b->alike) {
        return use_a->alike < use_b->alike;
    }
    if (is_warm_on(run, model, a) != is_warm_on(run, model, b)) {
        return is_warm_on(run, model, a);
    }
    const bool cores_differ = place_ranks(model) > 1 && has_cores(run, model, a) != has_cores(run, model, b);
    if ((nodes[a].has_auto_power || nodes[b].has_auto_power) && !cores_differ) {
        return is_cheaper(run, model, a, b);
    }
    if (copies_on(run, a) != copies_on(run, b)) {
        return copies_on(run, a) < copies_on(run, b);
    }
    const int dearer = place_devices_cost(run, a, model) - place_devices_cost(run, b, model);
    if (dearer != 0) {
        return dearer < 0;
    }
    if (cores_differ) {
        return has_cores(run, model, a);
    }
    if (files_on(model, a) != files_on(model, b)) {
        return files_on(model, a) < files_on(model, b);
    }
    const double share_a = free_share(run, a), share_b = free_share(run, b);
    return share_a > share_b || (share_a == share_b && strcmp(nodes[a].name, nodes[b].name) < 0);
}

/* Another replica of the model beside those that the node has. On a CPU it needs cores of its own. */
static bool may_run_another(const struct place_run *run, const struct place_model *model, size_t node)
{
    const struct place_node *of = &run->input->nodes[node];
    const uint32_t copies = copies_on(run, node);
    return copies == 0 || run->search.is_attached ||
           (copies < place_copies_max(of) && (of->devices_count > 0 || has_cores(run, model, node)));
}

/* A node without devices is one place, so a replica tries it once. */
static bool is_worth_retry(const struct place_run *run, uint32_t i)
{
    const struct place_node *node = &run->input->nodes[i];
    const bool is_untried = run->uses[i].failures == 0 && strcmp(run->search.retried->nodes[0], node->name) != 0;
    return node->sleep == PLACE_AWAKE && (run->search.retried->devices[0] != 0 ? node->devices_count > 0 : is_untried);
}

/* A blamed node may have been repaired, or have good GPUs. The wanted version tries it, until it has more sick replicas than it wants. */
static bool is_refuge(const struct place_run *run, const struct place_model *model, uint32_t i)
{
    const struct place_pool *pool = run->search.pool;
    const enum place_fault fault = run->input->nodes[i].fault;
    if (fault != PLACE_SICK && fault != PLACE_CRASHES) {
        return fault < PLACE_SICK;
    }
    const bool has_crashing = fault == PLACE_CRASHES && copies_on(run, i) > run->uses[i].stay;
    return model == pool->model && !has_crashing && pool->sick <= pool->wanted;
}

/* Servers on different makers' GPUs can't form one replica. */
static bool may_join(const struct place_run *run, uint32_t node)
{
    const struct place_search *search = &run->search;
    if (search->first != NULL && search->first->marks.are_foreign != run->input->nodes[node].marks.are_foreign) {
        return false;
    }
    return search->group == 0 || search->group == run->uses[node].group;
}

/* Whether the node can take a stage, and with which devices; if not, `lacks` counts why. */
static bool judge_node(const struct place_run *run, const struct place_model *model, uint32_t i, uint64_t *devices,
                       struct place_lacks *lacks)
{
    const struct place_node *node = &run->input->nodes[i];
    if (!node->usable || node->down || (run->search.retried != NULL && !is_worth_retry(run, i))) {
        return false;
    }
    if (!may_join(run, i)) {
        return false;
    }
    if (run->search.flees && !is_refuge(run, model, i)) {
        return false;
    }
    if (run->search.within != 0 &&
        ((run->search.within & ~place_node_rules(node, model)) != 0 || files_on(model, i) == PLACE_FILES_MISSING)) {
        return false;
    }
    if (!place_has_labels(node, model)) {
        lacks->unlabelled++;
        return false;
    }
    if (!is_equipped(run, node, model)) {
        lacks->unequipped++;
        lacks->refuser =
            lacks->refuser == NULL && !run->search.is_attached && has_program(node, model) ? node : lacks->refuser;
        return false;
    }
    lacks->usable++;
    if (!may_run_another(run, model, i)) {
        lacks->taken++;
        return false;
    }
    if (run->uses[i].slots >= PLACE_NODE_REPLICAS_MAX) {
        lacks->full++;
        return false;
    }
    const uint64_t free_bytes = place_free_bytes(run, i);
    lacks->largest_free = MAX_OF(lacks->largest_free, free_bytes);
    if (free_bytes < place_stage_bytes(model)) {
        return false;
    }
    if (model->shm_bytes > 0 && node->shm_bytes > 0 && run->uses[i].shm_bytes + model->shm_bytes >= node->shm_bytes) {
        lacks->cramped = lacks->cramped != NULL ? lacks->cramped : node;
        return false;
    }
    const bool needs_devices = node->devices_count > 0 && !run->search.is_attached;
    *devices = needs_devices ? place_pick_devices(run, i, model) : 0;
    if (needs_devices && *devices == 0) {
        lacks->devices = MAX_OF(lacks->devices, (unsigned)__builtin_popcountll(place_free_devices(run, i, model)));
        lacks->out += (unsigned)__builtin_popcountll(node->marks.out | node->marks.held | node->marks.occupied);
        lacks->engaged++;
        return false;
    }
    if (node->held && run->search.pool->work > 0 && run->search.within == 0) {
        lacks->held++;
        return false;
    }
    return true;
}

bool place_fits(const struct place_run *run, const struct place_model *model, uint32_t node)
{
    struct place_lacks lacks = {0};
    uint64_t devices;
    return judge_node(run, model, node, &devices, &lacks);
}

/* The best node for one stage. False: there is none. */
static bool choose_node(const struct place_run *run, const struct place_model *model, struct place_spot *out,
                        struct place_lacks *lacks)
{
    bool found = false;
    *lacks = (struct place_lacks){0};
    for (uint32_t i = 0; i < run->input->nodes_count; i++) {
        uint64_t devices;
        if (judge_node(run, model, i, &devices, lacks) && (!found || is_better(run, model, i, out->node))) {
            *out = (struct place_spot){.node = i, .devices = devices};
            found = true;
        }
    }
    return found;
}

/* Devices are held out on suspicion, which must not leave a model without a replica. */
static bool choose_held(struct place_run *run, const struct place_model *model, struct place_spot *out)
{
    struct place_lacks lacks;
    const struct place_pool *pool = run->search.pool;
    run->search.takes_held = pool->work == 0 && (!pool->has_formers || model->is_waking);
    const bool found = run->search.takes_held && choose_node(run, model, out, &lacks);
    run->search.takes_held = false;
    return found;
}

static void say_engine(const struct place_model *model, const char *which, char *reason)
{
    if (model->kind == NULL || model->kind[0] == '\0') {
        snprintf(reason, PLACE_REASON_MAX + 1, "shoal's own engine does not run on AMD's GPUs; use --engine vllm");
    } else if (build_of(model)[0] != '\0') {
        snprintf(reason, PLACE_REASON_MAX + 1,
                 "no %snode has the engine %s@%s; give the agent --engine-path %s@%s=PROGRAM", which, model->kind,
                 model->build, model->kind, model->build);
    } else {
        snprintf(reason, PLACE_REASON_MAX + 1,
                 "no %snode has the engine %s; install or upgrade it on a node's PATH, or give the agent --engine-path "
                 "%s=PROGRAM",
                 which, model->kind, model->kind);
    }
}

static void say_labels(const struct place_model *model, size_t nodes, char *reason)
{
    size_t used = (size_t)snprintf(reason, PLACE_REASON_MAX + 1, "none of the %zu usable nodes is labelled", nodes);
    for (size_t i = 0; i < model->on->count && used < PLACE_REASON_MAX; i++) {
        used +=
            (size_t)snprintf(reason + used, PLACE_REASON_MAX + 1 - used, "%s %s", i > 0 ? "," : "", model->on->list[i]);
    }
}

const char *place_memory_text(uint64_t bytes, bool rounds_up, char out[24])
{
    const unsigned long long mib = (bytes + (rounds_up ? (1 << 20) - 1 : 0)) >> 20;
    const unsigned long long tenths = (mib * 10 + (rounds_up ? 1023 : 0)) >> 10;
    if (mib <= 1024) {
        snprintf(out, 24, "%llu MiB", mib);
    } else {
        snprintf(out, 24, "%llu.%llu GiB", tenths / 10, tenths % 10);
    }
    return out;
}

static void say_shm(const struct place_run *run, const struct place_model *model, const struct place_node *node,
                    char *reason)
{
    const uint64_t needed = run->uses[place_position(run, node)].shm_bytes + model->shm_bytes;
    snprintf(reason, PLACE_REASON_MAX + 1,
             "its KV cache in host memory needs %s in /dev/shm, which has %s for all replicas on %s; lower "
             "--kv-host-memory, or run `mount -o remount,size=%lluG /dev/shm` there",
             place_memory_text(model->shm_bytes, true, (char[24]){0}),
             place_memory_text(node->shm_bytes, false, (char[24]){0}), node->name,
             (unsigned long long)(needed >> 30) + PLACE_SHM_SPARE_GIB + 1);
}

static void say_why(const struct place_run *run, const struct place_model *model, uint32_t stage,
                    const struct place_lacks *lacks, char *reason)
{
    char which[32] = "";
    if (place_stages(model) > 1) {
        snprintf(which, sizeof(which), "stage %u ", stage);
    }
    if (lacks->held > 0) {
        snprintf(reason, PLACE_REASON_MAX + 1, "%swaits for a node that keeps going down and is held out", which);
    } else if (lacks->usable == 0 && lacks->unequipped > 0 && run->search.is_attached) {
        snprintf(reason, PLACE_REASON_MAX + 1, "no %snode may dial %s; give an agent, or `shoal up`, --engine-dial %s",
                 lacks->unlabelled > 0 ? "matching " : "", run->search.server.authority, run->search.server.authority);
    } else if (lacks->refuser != NULL) {
        snprintf(reason, PLACE_REASON_MAX + 1, "%snode %s %s", lacks->usable > 0 ? "no other node has room, and " : "",
                 lacks->refuser->name, model->refusals[lacks->refuser->policy]);
    } else if (lacks->usable == lacks->taken && lacks->unequipped > 0) {
        say_engine(model, lacks->taken > 0 ? "further " : lacks->unlabelled > 0 ? "matching " : "", reason);
    } else if (lacks->usable == 0 && lacks->unlabelled > 0) {
        say_labels(model, lacks->unlabelled, reason);
    } else if (lacks->usable == 0) {
        snprintf(reason, PLACE_REASON_MAX + 1, "no node is up and fit for work");
    } else if (lacks->taken == lacks->usable) {
        snprintf(reason, PLACE_REASON_MAX + 1,
                 "each of the %zu usable nodes runs one replica of it, or as many as its --copies and cores allow; add "
                 "a node",
                 lacks->usable);
    } else if (lacks->taken + lacks->full == lacks->usable) {
        snprintf(reason, PLACE_REASON_MAX + 1, "every free node runs %d replicas already; add a node",
                 PLACE_NODE_REPLICAS_MAX);
    } else if (lacks->cramped != NULL) {
        say_shm(run, model, lacks->cramped, reason);
    } else if (lacks->engaged > 0) {
        const uint64_t bytes = place_least_bytes(run, NULL, model);
        snprintf(reason, PLACE_REASON_MAX + 1,
                 "%sneeds %u free device%s%s%s, but no node has more than %u; add a node%s", which, place_ranks(model),
                 place_ranks(model) > 1 ? "s" : "", bytes > 0 ? " of " : "",
                 bytes > 0 ? place_memory_text(bytes, true, (char[24]){0}) : "", lacks->devices,
                 lacks->out > 0 ? ", or see `shoal node ls` for GPUs that are unavailable" : "");
    } else {
        snprintf(reason, PLACE_REASON_MAX + 1,
                 "%sneeds %s, but no free node has more than %s left; a node with more memory, a smaller KV "
                 "pool or a shorter context would help",
                 which, place_memory_text(place_stage_bytes(model), true, (char[24]){0}),
                 place_memory_text(lacks->largest_free, false, (char[24]){0}));
    }
}

static void take_room(struct place_run *run, const struct place_spot *spot, const struct place_model *model)
{
    struct place_use *use = &run->uses[spot->node];
    use->bytes += place_stage_bytes(model);
    use->shm_bytes += model->shm_bytes;
    use->cores += place_ranks(model);
    place_use_devices(use, spot->devices, model, true);
    use->slots++;
}

static void give_room(struct place_run *run, const struct place_spot *spot, const struct place_model *model)
{
    struct place_use *use = &run->uses[spot->node];
    use->bytes -= place_stage_bytes(model);
    use->shm_bytes -= model->shm_bytes;
    use->cores -= place_ranks(model);
    place_use_devices(use, spot->devices, model, false);
    use->slots--;
}

void place_use_room(struct place_run *run, const struct place_spot *spots, const struct place_model *model, bool takes)
{
    for (uint32_t i = 0; i < place_stages(model); i++) {
        (takes ? take_room : give_room)(run, &spots[i], model);
    }
}

/* Stages of one node become neighbours: the residual stream then leaves a node as rarely as it can. */
static void group_spots(struct place_spot *spots, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        uint32_t to = i + 1;
        for (uint32_t j = i + 1; j < count; j++) {
            if (spots[j].node == spots[i].node) {
                const struct place_spot moved = spots[to];
                spots[to++] = spots[j];
                spots[j] = moved;
            }
        }
        i = to - 1;
    }
}

/* Whether all stages fit into what is free on devices of that kind. It takes no room. */
static bool fits_kind(struct place_run *run, const struct place_model *model, const uint32_t *kind, uint32_t stages)
{
    struct place_spot spots[PLACE_STAGES_MAX] = {0};
    struct place_lacks lacks;
    uint32_t placed = 0;
    run->search.kind = kind;
    while (placed < stages && choose_node(run, model, &spots[placed], &lacks) && spots[placed].devices != 0) {
        take_room(run, &spots[placed++], model);
    }
    for (uint32_t i = 0; i < placed; i++) {
        give_room(run, &spots[i], model);
    }
    run->search.kind = NULL;
    return placed == stages;
}

/* The best node's kind of devices if that has room for all stages, or else any kind that has. NULL: they may mix. */
static const uint32_t *choose_kind(struct place_run *run, const struct place_model *model, uint32_t stages)
{
    struct place_spot best = {0};
    struct place_lacks lacks;
    if (stages < 2 || !choose_node(run, model, &best, &lacks) || best.devices == 0) {
        return NULL;
    }
    const uint32_t *kinds[PLACE_DEVICES_MAX] = {
        &run->input->nodes[best.node].marks.kinds[__builtin_ctzll(best.devices)]};
    size_t count = 1;
    for (const struct place_node *node = run->input->nodes; node < run->input->nodes + run->input->nodes_count;
         node++) {
        for (uint32_t i = 0; i < node->devices_count && count < COUNT_OF(kinds); i++) {
            size_t at = 0;
            kinds[count] = &node->marks.kinds[i];
            while (*kinds[at] != *kinds[count]) {
                at++;
            }
            count += at == count;
        }
    }
    for (size_t i = 0; count > 1 && i < count; i++) {
        if (fits_kind(run, model, kinds[i], stages)) {
            return kinds[i];
        }
    }
    return NULL;
}

bool place_choose_stages(struct place_run *run, const struct place_model *model, bool may_clear,
                         struct place_spot spots[PLACE_STAGES_MAX], char *reason)
{
    const uint32_t stages = MIN_OF(place_stages(model), (uint32_t)PLACE_STAGES_MAX);
    uint32_t placed = 0;
    run->lacks_held = false;
    run->search.kind = choose_kind(run, model, stages);
    while (placed < stages) {
        struct place_lacks lacks;
        if (!choose_node(run, model, &spots[placed], &lacks) &&
            !(may_clear && place_yield_clear(run, model) && choose_node(run, model, &spots[placed], &lacks)) &&
            !(may_clear && lacks.out > 0 && choose_held(run, model, &spots[placed]))) {
            say_why(run, model, placed, &lacks, reason);
            place_yield_explain(run, model, reason);
            run->lacks_held = lacks.held > 0;
            break;
        }
        run->search.first = &run->input->nodes[spots[0].node];
        run->uses[spots[placed].node].in_chain = true;
        take_room(run, &spots[placed++], model);
    }
    for (uint32_t i = 0; i < placed; i++) {
        run->uses[spots[i].node].in_chain = false;
        if (placed < stages) {
            give_room(run, &spots[i], model);
        }
    }
    run->search.kind = NULL;
    run->search.first = NULL;
    group_spots(spots, placed);
    return placed == stages;
}

bool place_choose(struct place_run *run, const struct place_model *model, struct place_spot spots[PLACE_STAGES_MAX],
                  char *reason)
{
    place_mark_nodes(run, model);
    count_alike(run, model);
    return place_stages(model) > 1 ? place_together(run, model, spots, reason)
                                   : place_choose_stages(run, model, true, spots, reason);
}
