/* coordinator/control/control_memory.c: estimates the memory of each model's replicas from the agents' reports.
 *
 * The estimate assumes that every stage needs as much as the largest, since placement splits it evenly. Weights that a
 * machine's engines share count once, divided among the replicas that its nodes may run. That follows from the desired
 * state, so the estimate stays when an engine restarts.
 *
 * It grows at once if it is more than 5 % too small, or too small at all when an agent found no room: agents and
 * placement must agree on what fits, or a replica would move back and forth. It shrinks only while all replicas are
 * ready, so that no pending replica is placed by an estimate that then grows again. */
#include <string.h>

#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"
#include "coordinator/control/control.h"
#include "proto/settings.h"

enum { TOLERANCE = 20 }; /* 1 / 20 of the number */

/* What is known of a model's replicas. */
struct finding {
    const struct fsm_model *model;
    uint64_t bytes; /* of the largest stage */
    uint64_t ready;
    bool lacks_room;
};

/* How many nodes each address has; the values are the numbers. */
static void count_nodes(const struct fsm *fsm, struct map *hosts)
{
    map_init(hosts, MAX_OF(fsm->nodes.count, (size_t)1));
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct bytes host = bytes_of_text(FSM_AT(fsm->nodes, fsm_node, i)->host);
        const uintptr_t known = (uintptr_t)map_get(hosts, host);
        CHECK(map_put(hosts, host, (void *)(known + 1)) == STATUS_OK);
    }
}

static uint64_t counted_bytes(const struct control *control, const struct map *hosts, const struct fsm_model *model,
                              const struct fsm_replica *replica, size_t stage, const struct control_engine *engine)
{
    const struct control_node *node = control_node(control, replica->stages[stage].node);
    const struct bytes host = bytes_of_text(node->host);
    const uint64_t beside = host.length > 0 ? (uintptr_t)map_get(hosts, host) : 1;
    const uint64_t sharers = MAX_OF(MIN_OF(model->spec->replicas, beside), (uint64_t)1);
    const uint64_t shared = MIN_OF(engine->shared_bytes, engine->needs_bytes);
    return engine->needs_bytes - shared + shared / sharers + (shared % sharers != 0);
}

static void take_replica(const struct control *control, const struct map *hosts, const struct fsm_replica *replica,
                         struct finding *finding)
{
    finding->ready += replica->state == PROTO_REPLICA_READY;
    for (size_t stage = 0; stage < replica->stages_count; stage++) {
        const struct control_engine *engine = control_engine(control, replica, stage);
        if (engine != NULL && engine->needs_bytes > 0) {
            const uint64_t bytes = counted_bytes(control, hosts, finding->model, replica, stage, engine);
            finding->bytes = MAX_OF(finding->bytes, bytes);
            finding->lacks_room |= engine->lacks_room;
        }
    }
}

/* One for each model, in the state's order, and then for each former version: its replicas take room, too. */
static struct finding *find_needs(const struct control *control, const struct fsm *fsm)
{
    struct finding *findings = mem_new_array(struct finding, fsm->models.count + fsm->formers.count);
    struct map hosts, models;
    count_nodes(fsm, &hosts);
    map_init(&models, MAX_OF(fsm->models.count, (size_t)1));
    for (size_t i = 0; i < fsm->models.count; i++) {
        findings[i].model = FSM_AT(fsm->models, fsm_model, i);
        CHECK(map_put(&models, bytes_of_text(findings[i].model->name), &findings[i]) == STATUS_OK);
    }
    struct finding *formers = findings + fsm->models.count;
    for (size_t i = 0; i < fsm->formers.count; i++) {
        formers[i].model = FSM_AT(fsm->formers, fsm_model, i);
    }
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        struct finding *finding = map_get(&models, bytes_of_text(replica->model));
        for (size_t j = 0; j < fsm->formers.count && fsm_replica_is_outdated(fsm, replica); j++) {
            finding = formers[j].model == fsm_replica_model(fsm, replica) ? &formers[j] : finding;
        }
        if (finding != NULL && replica->version == finding->model->spec->version) {
            take_replica(control, &hosts, replica, finding);
        }
    }
    map_free(&models);
    map_free(&hosts);
    return findings;
}

/* The model's new memory estimate, or the current one if that is close enough. */
static uint64_t better_number(const struct finding *finding, bool any_lacks_room)
{
    const uint64_t known = finding->model->spec->memory_bytes,
                   bytes = finding->bytes * settings_stages(finding->model->spec);
    const uint64_t tolerated = any_lacks_room ? 0 : known / TOLERANCE;
    const bool too_small = bytes > known + tolerated;
    const bool too_large = bytes + known / TOLERANCE < known && finding->ready == finding->model->spec->replicas;
    return bytes > 0 && (too_small || too_large) ? bytes : known;
}

bool control_step_memory(struct control *control, const struct fsm *fsm, struct control_commands *commands)
{
    if (control_has_seen(control, fsm, control->needs_index)) {
        return false;
    }
    struct finding *findings = find_needs(control, fsm);
    const size_t count = fsm->models.count + fsm->formers.count;
    bool any_lacks_room = false, proposed = false, all_told = true;
    for (size_t i = 0; i < count; i++) {
        any_lacks_room = any_lacks_room || findings[i].lacks_room;
    }
    for (size_t i = 0; i < count; i++) {
        const uint64_t number = better_number(&findings[i], any_lacks_room);
        if (number == findings[i].model->spec->memory_bytes) {
            continue;
        }
        struct control_command *command = control_add_command(commands, PROTO_CMD_MODEL_MEMORY);
        all_told = all_told && command != NULL;
        if (command != NULL) {
            command->any.cmd_model_memory =
                (struct proto_cmd_model_memory){.name = findings[i].model->spec->name,
                                                .memory_bytes = number,
                                                .version = findings[i].model->spec->version};
            proposed = true;
        }
    }
    control->needs_index = all_told ? fsm->index : 0;
    mem_free(findings);
    return proposed;
}
