/* coordinator/answers_assign.c: the ASSIGN of answers.h: what a node has to run, whom its engines hear, and which files it keeps. */
#include <string.h>

#include "base/arena.h"
#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "coordinator/answers.h"
#include "coordinator/control/control_warm.h"
#include "proto/passed.h"
#include "proto/settings.h"

enum { ASSIGN_ARENA_BYTES = 8 << 20, SIBLINGS_MAX = 64, LIST_ID_BYTES = PROTO_FILES_ID_BYTES / 2 };

/* Arrays of the answer; they live until it is encoded. NULL: it would be too long. */
static void *room_for(struct arena *arena, size_t count, size_t size)
{
    return arena_alloc(arena, MAX_OF(count, (size_t)1) * size);
}

static struct proto_view_stage *stages_of(const struct fsm_replica *replica, struct arena *arena)
{
    struct proto_view_stage *stages = room_for(arena, replica->stages_count, sizeof(*stages));
    for (size_t i = 0; stages != NULL && i < replica->stages_count; i++) {
        stages[i] = (struct proto_view_stage){.node = bytes_of_text(replica->stages[i].node),
                                              .link = bytes_of_text(replica->stages[i].link),
                                              .incarnation = replica->stages[i].incarnation};
    }
    return stages;
}

static struct bytes token_of(const struct fsm_replica *replica, struct arena *arena)
{
    uint8_t *token = room_for(arena, 1, 32);
    return token != NULL && fsm_session_token(replica, token) ? bytes_of(token, 32) : (struct bytes){0};
}

/* The other replicas with the same weights that have blocks and a link: those that end, too, which their successors copy from. */
static void add_siblings(const struct fsm *fsm, const struct fsm_replica *replica, struct arena *arena,
                         struct proto_assignment *assignment)
{
    const uint64_t weights = fsm_replica_model(fsm, replica)->spec->weights;
    assignment->siblings = room_for(arena, SIBLINGS_MAX, sizeof(*assignment->siblings));
    const struct fsm_table replicas = fsm_replicas_of(fsm, replica->model);
    for (size_t i = 0; assignment->siblings != NULL && i < replicas.count && assignment->siblings_count < SIBLINGS_MAX;
         i++) {
        const struct fsm_replica *other = FSM_AT(replicas, fsm_replica, i);
        if (other == replica || other->stages[0].link[0] == '\0' ||
            (other->state != PROTO_REPLICA_READY && other->state != PROTO_REPLICA_DRAINING)) {
            continue;
        }
        const struct fsm_model *model = fsm_replica_model(fsm, other);
        if (model == NULL || model->spec->weights != weights) {
            continue;
        }
        struct proto_sibling sibling = {.replica = bytes_of_text(other->name),
                                        .epoch = other->epoch,
                                        .class_id = other->class_id,
                                        .session_token = token_of(other, arena),
                                        .ranks = model->spec->ranks,
                                        .stages = stages_of(other, arena),
                                        .stages_count = other->stages_count};
        if (sibling.session_token.length > 0 && sibling.stages != NULL) {
            assignment->siblings[assignment->siblings_count++] = sibling;
        }
    }
}

static uint64_t start_limit_s(const struct fsm *fsm, const struct fsm_replica *replica)
{
    const uint64_t set_s = fsm_model(fsm, replica->model)->spec->start_limit_s;
    return set_s != 0 ? set_s : SETTING_START_LIMIT_S;
}

static bool may_be_warm(const struct fsm *fsm, const struct fsm_replica *replica, const char *node)
{
    return replica->verdict.sickness == SICKNESS_NONE &&
           control_warm_is_useful(fsm, node, replica->model, replica->version, replica->stages[0].devices);
}

/* The stages of one replica that the node shall run. */
static void add_assignments(const struct fsm *fsm, const struct fsm_replica *replica, const char *node,
                            struct arena *arena, struct proto_assign *assign)
{
    const struct fsm_model *model = fsm_replica_model(fsm, replica);
    for (size_t stage = 0; model != NULL && !replica->leaving && stage < replica->stages_count; stage++) {
        if (strcmp(replica->stages[stage].node, node) != 0 || fsm_replica_rests(fsm, replica)) {
            continue;
        }
        struct proto_assignment *assignment = &assign->assignments[assign->assignments_count++];
        *assignment = (struct proto_assignment){
            .replica = bytes_of_text(replica->name),
            .epoch = replica->epoch,
            .model = model->spec->name,
            .is_outgoing = fsm_replica_is_outdated(fsm, replica),
            .path = model->spec->path,
            .pool_tokens = model->spec->pool_tokens,
            .context_tokens = model->spec->context_tokens,
            .kv_type = model->spec->kv_type,
            .ranks = MIN_OF(settings_ranks(model->spec), (uint64_t)SETTING_RANKS_MAX),
            .data_ranks = model->spec->data_ranks,
            .stage = stage,
            .stages = settings_stages(model->spec),
            .tensor_ranks = model->spec->nodes > 0 ? model->spec->ranks : 0,
            .devices = replica->stages[stage].devices,
            .gpu_memory_mib = model->spec->gpu_memory_mib,
            .kv_host_mib = model->spec->transfers_kv ? settings_kv_host_mib(model->spec) : 0,
            .kv_offload_mib = model->spec->transfers_kv ? 0 : settings_kv_host_mib(model->spec),
            .session_token = token_of(replica, arena),
            .source = settings_source(model->spec),
            .files = model->spec->files,
            .engine = model->spec->engine,
            .engine_build = model->spec->engine_build,
            .engine_args = model->spec->engine_args,
            .engine_args_count = model->spec->engine_args_count,
            .engine_env = model->spec->engine_env,
            .engine_env_count = model->spec->engine_env_count,
            .shares_cache = model->spec->shares_cache,
            .pass = bytes_of_text(passed_rows[passed_task_named(passed_setting(model->spec))].name),
            .draft = model->spec->draft,
            .never_drafts = model->spec->never_drafts,
            .adapter_mib = model->spec->adapter_mib,
            .stall_s = model->spec->stall_s,
            .step_ms = model->spec->step_ms,
            .start_limit_s = start_limit_s(fsm, replica),
            .keep_warm_s = model->spec->keep_warm_s,
            .version = replica->version,
            .host_bytes = MAX_OF(settings_memory_bytes(model->spec), model->files_bytes) / replica->stages_count,
            .starts_cold = !may_be_warm(fsm, replica, node),
            .url = bytes_of_text(replica->url),
            .served_name = model->spec->served_name,
            .listed_name = bytes_of_text(fsm_listed_name(fsm, replica)),
            .peers = stages_of(replica, arena),
        };
        assignment->peers_count = assignment->peers != NULL ? replica->stages_count : 0;
        add_siblings(fsm, replica, arena, assignment);
        if (settings_attention(model->spec) > 0) {
            assignment->attention = model->spec->attention;
            assignment->sparse_kv_type = model->spec->kv_type; /* only for 0.8.0 */
        }
    }
}

static bool is_among(const struct proto_assignment *assignments, size_t count, struct bytes model)
{
    bool is = false;
    for (size_t i = 0; i < count && !is; i++) {
        is = bytes_equal(assignments[i].model, model);
    }
    return is;
}

static void add_adapters_among(struct fsm_table models, size_t *capacity, struct proto_assign *assign)
{
    for (size_t i = 0; i < models.count; i++) {
        const struct proto_view_model *model = FSM_AT(models, fsm_model, i)->spec;
        if (is_among(assign->assignments, assign->assignments_count, model->base)) {
            ARRAY_RESERVE(assign->adapters, *capacity, assign->adapters_count + 1);
            assign->adapters[assign->adapters_count++] =
                (struct proto_assigned_adapter){.name = model->name,
                                                .path = model->path,
                                                .source = settings_source(model),
                                                .files = model->files,
                                                .base = model->base};
        }
    }
}

/* All versions of the adapters of the models that it runs. */
static void add_adapters(const struct fsm *fsm, struct proto_assign *assign)
{
    size_t capacity = 0;
    for (size_t i = 0; i < assign->assignments_count; i++) {
        const struct bytes base = assign->assignments[i].model;
        if (!is_among(assign->assignments, i, base)) {
            add_adapters_among(fsm_adapters_of(fsm, (const char *)base.data), &capacity, assign);
        }
    }
    add_adapters_among(fsm->formers, &capacity, assign);
}

/* Engines hear routers and operators. */
static void add_guests(const struct roster *roster, struct arena *arena, struct proto_assign *assign)
{
    if (roster == NULL || (assign->guests = room_for(arena, roster->count, sizeof(*assign->guests))) == NULL) {
        return;
    }
    assign->tells_guests = true;
    for (size_t i = 0; i < roster->count; i++) {
        if (roster->list[i].role != PROTO_MEMBER_NODE) {
            assign->guests[assign->guests_count++] = roster_told(&roster->list[i]);
        }
    }
}

static size_t write_list_id(const struct fsm_model *model, uint8_t *out)
{
    return model->spec->files.length > 0 && crypto_unhex(out, LIST_ID_BYTES, model->files_id) == STATUS_OK
               ? LIST_ID_BYTES
               : 0;
}

static struct bytes archived_lists(const struct fsm *fsm, struct arena *arena)
{
    const struct fsm_table bases = fsm_adapters_of(fsm, "");
    uint8_t *ids = room_for(arena, fsm->models.count, LIST_ID_BYTES);
    size_t bytes = 0;
    for (size_t i = 0; ids != NULL && i < bases.count; i++) {
        const struct fsm_model *base = FSM_AT(bases, fsm_model, i);
        if (settings_may_rest(base->spec)) {
            const struct fsm_table adapters = fsm_adapters_of(fsm, base->name);
            bytes += write_list_id(base, ids + bytes);
            for (size_t j = 0; j < adapters.count; j++) {
                bytes += write_list_id(adapters.items[j], ids + bytes);
            }
        }
    }
    return bytes_of(ids, bytes);
}

enum status answer_assign(const struct fsm *fsm, const struct roster *roster, const char *node, struct buf *out,
                          struct error *error)
{
    struct proto_view_coordinator coordinators[FSM_COORDINATORS_MAX];
    struct proto_assign assign = {.incarnation = fsm->incarnation,
                                  .index = fsm->placement_index,
                                  .node = bytes_of_text(node),
                                  .directory = fsm_directory(fsm, coordinators)};
    const struct fsm_table replicas = fsm_replicas_on(fsm, node);
    assign.assignments = mem_new_array(struct proto_assignment, replicas.count * FSM_REPLICA_STAGES_MAX);
    struct arena arena;
    arena_init(&arena, ASSIGN_ARENA_BYTES);
    assign.stay_warm = room_for(&arena, replicas.count, sizeof(*assign.stay_warm));
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        add_assignments(fsm, replica, node, &arena, &assign);
        if (assign.stay_warm != NULL && replica->leaving && may_be_warm(fsm, replica, node)) {
            assign.stay_warm[assign.stay_warm_count++].name = bytes_of_text(replica->name);
        }
    }
    add_adapters(fsm, &assign);
    add_guests(roster, &arena, &assign);
    assign.archived = archived_lists(fsm, &arena);
    enum status status = proto_encode(out, PROTO_ASSIGN, &assign, error);
    arena_free(&arena);
    mem_free(assign.adapters);
    mem_free(assign.assignments);
    return status;
}
