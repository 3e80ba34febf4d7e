/* coordinator/dry_run/world_report.c: the forecast's tables. A replica of the next version has another name, but people think of it
 * as the old one, restarted or moved. So old replicas are first paired with their successors. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "coordinator/dry_run/world.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"

/* For each replica of the copy. */
struct heir {
    const char *name;              /* in the forecast */
    const struct fsm_replica *was; /* NULL: it is new */
};

enum likeness { SAME_REPLICA, SAME_PLACE, ANY_PLACE, LIKENESSES };

static bool has_same_nodes(const struct fsm_replica *a, const struct fsm_replica *b)
{
    size_t i = 0;
    while (i < a->stages_count && strcmp(a->stages[i].node, b->stages[i].node) == 0) {
        i++;
    }
    return i == a->stages_count && i == b->stages_count;
}

static bool succeeds(const struct world *world, const struct fsm_replica *now, const struct fsm_replica *was,
                     enum likeness likeness)
{
    const bool has_its_name = strcmp(now->name, was->name) == 0;
    if (likeness == SAME_REPLICA) {
        return has_its_name && now->version == was->version;
    }
    if (now->version == was->version || now->epoch <= world->before->index) {
        return false;
    }
    return likeness == SAME_PLACE ? has_same_nodes(now, was) : now->stages_count > 0 || has_its_name;
}

/* False: there is no such successor. */
static bool pair(const struct world *world, struct heir *heirs, const struct fsm_replica *was, enum likeness likeness)
{
    const struct fsm_table own = fsm_replicas_of(&world->fsm, was->model);
    for (size_t i = 0; i < own.count; i++) {
        const struct fsm_replica *now = FSM_AT(own, fsm_replica, i);
        struct heir *heir =
            succeeds(world, now, was, likeness) ? &heirs[fsm_table_bound(&world->fsm.replicas, now->name)] : NULL;
        if (heir == NULL || heir->was != NULL) {
            continue;
        }
        for (size_t j = 0; likeness != SAME_REPLICA && j < world->fsm.replicas.count; j++) {
            heirs[j].name = strcmp(heirs[j].name, was->name) == 0 ? heir->name : heirs[j].name; /* they swap names */
        }
        *heir = (struct heir){.name = was->name, .was = was};
        return true;
    }
    return false;
}

static struct bytes nodes_of(struct world *world, const struct fsm_replica *replica)
{
    struct buf text;
    buf_init(&text, FSM_REPLICA_STAGES_MAX * (sizeof(replica->stages[0].node) + 2));
    for (size_t i = 0; replica != NULL && i < replica->stages_count; i++) {
        buf_printf(&text, "%s%s", i > 0 ? ", " : "", replica->stages[i].node);
    }
    const struct bytes joined = world_text(world, buf_text(&text));
    buf_free(&text);
    return joined;
}

static enum proto_fate fate_of(const struct fsm_replica *was, const struct fsm_replica *now)
{
    if (now == NULL) {
        return PROTO_FATE_STOPS;
    }
    if (now->stages_count == 0) {
        return PROTO_FATE_WAITS;
    }
    if (was == NULL) {
        return PROTO_FATE_STARTS;
    }
    return has_same_nodes(was, now) ? PROTO_FATE_RESTARTS : PROTO_FATE_MOVES;
}

static void add_row(struct world *world, const char *name, const struct fsm_replica *was, const struct fsm_replica *now)
{
    struct proto_forecast_replica *row = &world->answer.replicas[world->answer.replicas_count++];
    *row = (struct proto_forecast_replica){.name = world_text(world, name),
                                           .fate = fate_of(was, now),
                                           .before = nodes_of(world, was),
                                           .after = nodes_of(world, now)};
    row->reason = world_text(world, row->fate == PROTO_FATE_WAITS && now != NULL ? now->reason : "");
    for (size_t i = 0; now != NULL && i < now->stages_count; i++) {
        const struct fsm_model *model = fsm_replica_model(&world->fsm, now);
        const struct control_node *node = control_node(&world->control, now->stages[i].node);
        row->fetch_bytes += control_node_has_files(node, model) ? 0 : model->files_bytes;
    }
}

static int compare_rows(const void *left, const void *right)
{
    const struct proto_forecast_replica *a = left;
    const struct proto_forecast_replica *b = right;
    const int order = strcmp((const char *)a->name.data, (const char *)b->name.data);
    return order != 0 ? order : (a->fate < b->fate) - (a->fate > b->fate); /* a name is free before it is taken */
}

static void report_replicas(struct world *world)
{
    const struct fsm_table before = world->before->replicas;
    const struct fsm_table after = world->fsm.replicas;
    struct heir *heirs = world_array(world, after.count, sizeof(*heirs));
    bool *is_paired = world_array(world, before.count, sizeof(*is_paired));
    world->answer.replicas = world_array(world, before.count + after.count, sizeof(*world->answer.replicas));
    for (size_t i = 0; i < after.count; i++) {
        heirs[i].name = FSM_AT(after, fsm_replica, i)->name;
    }
    for (enum likeness likeness = SAME_REPLICA; likeness < LIKENESSES; likeness++) {
        for (size_t i = 0; i < before.count; i++) {
            const struct fsm_replica *was = FSM_AT(before, fsm_replica, i);
            is_paired[i] = is_paired[i] || was->stages_count == 0 || pair(world, heirs, was, likeness);
        }
    }
    for (size_t i = 0; i < before.count; i++) {
        if (!is_paired[i]) {
            add_row(world, FSM_AT(before, fsm_replica, i)->name, before.items[i], NULL);
        }
    }
    for (size_t i = 0; i < after.count; i++) {
        const struct fsm_replica *now = FSM_AT(after, fsm_replica, i);
        if (heirs[i].was == NULL || heirs[i].was->epoch != now->epoch) {
            add_row(world, heirs[i].name, heirs[i].was, now);
        }
    }
    qsort(world->answer.replicas, world->answer.replicas_count, sizeof(*world->answer.replicas), compare_rows);
}

static uint64_t taken_bytes(const struct fsm *fsm, const char *node)
{
    const struct fsm_table replicas = fsm_replicas_on(fsm, node);
    uint64_t sum = 0;
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        const uint64_t bytes = settings_memory_bytes(fsm_replica_model(fsm, replica)->spec);
        for (size_t stage = 0; stage < replica->stages_count; stage++) {
            const bool is_here = strcmp(replica->stages[stage].node, node) == 0;
            sum += is_here ? (bytes + replica->stages_count - 1) / replica->stages_count : 0;
        }
    }
    return sum;
}

static bool is_held(const struct world *world, const struct fsm_model *model)
{
    for (size_t i = 0; i < world->control.nodes.count; i++) {
        if (control_node_has_files(world->control.nodes.items[i], model)) {
            return true;
        }
    }
    return false;
}

void world_report(struct world *world)
{
    const struct fsm *fsm = &world->fsm;
    struct proto_dry_run *answer = &world->answer;
    char lacks_spare[PLACE_REASON_MAX + 1];
    if (!world->is_late) { /* or the tables would show the middle of the change */
        report_replicas(world);
    }
    answer->nodes = world_array(world, fsm->nodes.count, sizeof(*answer->nodes));
    for (size_t i = 0; !world->is_late && i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        answer->nodes[answer->nodes_count++] =
            (struct proto_forecast_node){.name = bytes_of_text(node->name),
                                         .memory_bytes = place_share(node->memory_bytes),
                                         .before_bytes = taken_bytes(world->before, node->name),
                                         .after_bytes = taken_bytes(fsm, node->name)};
    }
    answer->held = world_array(world, fsm->models.count, sizeof(*answer->held));
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        answer->held[answer->held_count].name = bytes_of_text(model->name);
        answer->held_count += is_held(world, model);
    }
    (void)control_bears_loss(&world->control, fsm, lacks_spare);
    answer->lacks_spare = world_text(world, lacks_spare);
}
