/* coordinator/answers.c: see answers.h. Rows come in the order coordinators, routers, nodes, replicas. */
#include "coordinator/answers.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "coordinator/accounting/purses.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/control/control_power.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_rest.h"
#include "coordinator/control/control_schedule.h"
#include "coordinator/control/control_verdicts.h"
#include "coordinator/control/members/cluster_time.h"
#include "proto/levels.h"
#include "proto/audit.h"
#include "proto/servers.h"
#include "proto/settings.h"
#include "worker/kinds/flags.h"
#include "worker/kinds/kind.h"

enum {
    ROUTER_SILENT_AFTER_US = 2000000,
    ANSWER_ARENA_BYTES = 64 << 20,
    TOKEN_NOTICE_S = 14 * 86400,
    DETAIL_BYTES = 64,
    REASONS_BYTES = 481,
    STAGE_NAME_BYTES = 128,
    STATE_BYTES = 32
};

enum { TWIN_TEXT_BYTES = 300, WHY_BYTES = 300, CHECK_FAILED = 2, LONG_LOADING_S = 10 };

/* Arrays of the answer; they live until it is encoded. NULL: it would be too long. */
static void *room_for(struct arena *arena, size_t count, size_t size)
{
    return arena_alloc(arena, MAX_OF(count, (size_t)1) * size);
}

static struct proto_status_row *add_row(struct proto_status *status, const char *role, const char *name,
                                        const char *address, const char *state)
{
    struct proto_status_row *row = &status->rows[status->rows_count++];
    *row = (struct proto_status_row){.role = bytes_of_text(role),
                                     .name = bytes_of_text(name),
                                     .address = bytes_of_text(address),
                                     .state = bytes_of_text(state)};
    return row;
}

static void add_coordinators(struct proto_status *status, const struct fsm *fsm, const struct answer_leader *leader,
                             uint64_t now_us)
{
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        const struct fsm_coordinator *coordinator = &fsm->coordinators[i];
        const char *state = strcmp(coordinator->name, leader->name) == 0 ? "leader"
                            : leader->coordinator_up[i]                  ? "follower"
                                                                         : "silent";
        struct proto_status_row *row = add_row(status, "coordinator", coordinator->name, coordinator->endpoint, state);
        for (size_t j = 0; leader->peers != NULL && j < leader->peers->count; j++) {
            const struct peers_one *peer = &leader->peers->list[j];
            if (strcmp(peer->name, coordinator->name) == 0) { /* a silent one's last word may say why */
                const bool is_one_way = bytes_is(row->state, "silent") && peer->warning[0] == '\0' &&
                                        peer->heard_us != 0 && now_us < peer->heard_us + PEERS_SILENT_AFTER_US / 2;
                row->disk = peer->disk;
                row->reason = bytes_of_text(
                    is_one_way ? "it reaches the leader, but doesn't answer it. Check its `listen` address and firewall"
                               : peer->warning);
            }
        }
    }
}

static struct proto_name *labels_told(const struct labels *labels, struct arena *arena, size_t *count)
{
    struct proto_name *names = labels->count > 0 ? room_for(arena, labels->count, sizeof(*names)) : NULL;
    for (*count = 0; names != NULL && *count < labels->count; ++*count) {
        names[*count].name = bytes_of_text(labels->list[*count]);
    }
    return names;
}

static void add_routers(struct proto_status *status, const struct control *control,
                        uint64_t now_us, struct arena *arena)
{
    for (size_t i = 0; i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        bool silent = now_us - router->heard_us > ROUTER_SILENT_AFTER_US;
        struct proto_status_row *row =
            add_row(status, "router", router->name, router->address, silent ? "silent" : "up");
        row->requests = router->requests;
        row->has_load = !silent;
        row->view_index = router->view_index;
        row->disk = router->disk;
        row->undelivered_s = silent ? 0 : router->undelivered_s;
        row->labels = labels_told(&router->labels, arena, &row->labels_count);
        row->reason = bytes_of_text(router->warning);
    }
}

void answer_routers(const struct control *control, uint64_t now_us, struct arena *arena, struct proto_view_same *same)
{
    same->tells_routers = true;
    same->routers = room_for(arena, control->routers.count, sizeof(*same->routers));
    for (size_t i = 0; same->routers != NULL && i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        if (router->labels.count > 0 && now_us - router->heard_us <= ROUTER_SILENT_AFTER_US) {
            struct proto_router_report *told = &same->routers[same->routers_count++];
            *told = (struct proto_router_report){.name = bytes_of_text(router->name),
                                                 .address = bytes_of_text(router->address)};
            told->labels = labels_told(&router->labels, arena, &told->labels_count);
        }
    }
}

/* What operators want of a node that is up. */
static const char *rest_of(const struct fsm *fsm, const struct fsm_node *node)
{
    if (node->wish == PROTO_WISH_DRAINING && !fsm_node_is_empty(fsm, node->name)) {
        return "draining";
    }
    return node->wish == PROTO_WISH_DRAINING ? "drained" : node->wish == PROTO_WISH_RESTING ? "resting" : "cordoned";
}

static const char *node_state(const struct fsm *fsm, const struct fsm_node *node, const struct control *control,
                              uint64_t now_us)
{
    static const char *const names[] = {"up", "suspect", "down", "draining"}; /* nothing sends 1 */
    if (node->sleep != PROTO_SLEEP_NONE) {
        return control_is_queued(control, node) ? "queued" : control_sleep_name(node);
    }
    if (node->stopping && node->state == PROTO_NODE_DOWN) {
        return "stopped";
    }
    bool new_leader = now_us - control->leading_since_us < control->health.suspect_after_us;
    const struct control_node *heard = control_node(control, node->name);
    bool silent = heard != NULL ? heard->health == HEALTH_SUSPECT : !new_leader;
    if (node->state != PROTO_NODE_DOWN && silent && node->wish != PROTO_WISH_RESTING) {
        return "suspect";
    }
    if (node->state == PROTO_NODE_UP && control_twin(control, node->name, now_us) != NULL) {
        return "twice";
    }
    if (node->state == PROTO_NODE_UP && node->wish != PROTO_WISH_OPEN) {
        return rest_of(fsm, node);
    }
    return node->state == PROTO_NODE_UP && node->unfit ? "unfit" : names[node->state];
}

/* The first check that failed, with what to do. */
static struct bytes why_unfit(const struct control_node *heard, struct arena *arena)
{
    if (heard != NULL && heard->driver_fault[0] != '\0') {
        return bytes_of_text(heard->driver_fault);
    }
    for (size_t i = 0; heard != NULL && i < heard->checks_count; i++) {
        const struct control_check *check = &heard->checks[i];
        char *text = check->level == CHECK_FAILED ? room_for(arena, 1, sizeof(*check)) : NULL;
        if (text != NULL) {
            snprintf(text, sizeof(*check), "%s: %s; %s", check->name, check->found, check->advice);
            return bytes_of_text(text);
        }
    }
    return bytes_of_text("failed its preflight: see shoal doctor");
}

static struct bytes why_twice(const char *host, struct arena *arena)
{
    char *text = room_for(arena, 1, TWIN_TEXT_BYTES);
    if (text != NULL) {
        snprintf(text, TWIN_TEXT_BYTES,
                 "a machine at %s reports with the same key: a clone? Remove its key file there, and join it again",
                 host);
    }
    return bytes_of_text(text != NULL ? text : "");
}

static struct bytes why_held(const struct control_node *heard, uint64_t held_us, struct arena *arena)
{
    char *text = room_for(arena, 1, WHY_BYTES);
    if (text != NULL) {
        snprintf(text, WHY_BYTES, "flapping, down %u times recently: held out of new placements for another %llu s",
                 heard->flaps.returns, (unsigned long long)((held_us + 999999) / 1000000));
    }
    return bytes_of_text(text != NULL ? text : "");
}

/* What a node's silence pauses, or the evidence against it. NULL: neither. */
static const char *why_distrusted(const struct control *control, const struct control_node *heard, struct bytes state)
{
    static const char *const pauses[] = {[PAUSE_STOPS] =
                                             "many nodes fell silent at once, so replicas start only in free room: "
                                             "preemption is paused, and so are changes that must stop a replica first",
                                         [PAUSE_ALL] = "many nodes are silent, so placement is paused until routers "
                                                       "confirm the loss, or `shoal node remove --dead` does"};
    static const char unreachable[] =
        "routers could not reach an engine here, so new replicas prefer other nodes; check its firewall and --host";
    static const char *const faults[] = {
        [PLACE_FAILS_STARTS] =
            "a replica failed to start here but started elsewhere, so new replicas prefer other nodes",
        [PLACE_SICK] = "a replica was sick here, so new replicas prefer other nodes",
        [PLACE_CRASHES] = "an engine kept crashing here, so new replicas prefer other nodes",
        [PLACE_WAS_UNREACHABLE] = unreachable,
        [PLACE_UNREACHABLE] = unreachable};
    return bytes_is(state, "suspect") || bytes_is(state, "down") ? pauses[control_pause(control)]
           : heard != NULL && control->nodes.count > 1           ? faults[heard->fault]
                                                                 : NULL;
}

/* Only of a server that some model needs. */
/* A node's reason lists its problems, the gravest first, as far as they fit. */
static void add_reason(struct proto_status_row *row, struct bytes reason, struct arena *arena)
{
    char *text = reason.length > 0 ? room_for(arena, 1, REASONS_BYTES) : NULL;
    if (text != NULL) {
        const size_t used = strlen(bytes_to_text(text, REASONS_BYTES, row->reason));
        snprintf(text + used, REASONS_BYTES - used, "%s%.*s", used > 0 ? "; also, " : "", (int)reason.length,
                 (const char *)reason.data);
        row->reason = bytes_of(text, utf8_valid_prefix(bytes_of_text(text)));
    }
}

static void add_old_server(struct proto_status_row *row, const struct fsm *fsm, const struct control_node *heard,
                           struct arena *arena)
{
    for (size_t i = 0; heard != NULL && i < heard->kinds_count; i++) {
        const struct control_kind *kind = &heard->kinds[i];
        for (size_t j = 0; kind->is_too_old && j < fsm->models.count; j++) {
            const struct proto_view_model *spec = FSM_AT(fsm->models, fsm_model, j)->spec;
            char server[SETTING_SERVER_BYTES];
            const struct bytes engine = bytes_of_text(settings_server(spec->engine, spec->engine_build, server));
            struct error *error = bytes_is(engine, kind->name) ? room_for(arena, 1, sizeof(*error)) : NULL;
            if (error != NULL && kind_is_too_old(engine, bytes_of_text(kind->version), error)) {
                add_reason(row, bytes_of_text(error->text), arena);
                return;
            }
        }
    }
}

static void add_nodes(struct proto_status *status, const struct fsm *fsm, const struct control *control,
                      uint64_t now_us, struct arena *arena)
{
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        struct proto_status_row *row =
            add_row(status, "node", node->name, node->host, node_state(fsm, node, control, now_us));
        const struct control_node *heard = control_node(control, node->name);
        const char *twin = control_twin(control, node->name, now_us);
        if (twin != NULL) {
            add_reason(row, why_twice(twin, arena), arena);
        }
        if (node->unfit) {
            add_reason(row, why_unfit(heard, arena), arena);
        }
        const uint64_t held_us = node->state != PROTO_NODE_DOWN ? control_held_us(control, node->name, now_us) : 0;
        if (held_us > 0) {
            add_reason(row, why_held(heard, held_us, arena), arena);
        }
        char power[CONTROL_POWER_REASON_BYTES];
        const bool is_powered = node->power == PROTO_POWER_AUTO || node->sleep != PROTO_SLEEP_NONE;
        if (is_powered && control_power_warns(control, fsm, node, power)) {
            add_reason(row, bytes_of_text(power), arena);
        }
        add_reason(row, control_gpu_trouble(node, heard, arena), arena);
        add_old_server(row, fsm, heard, arena);
        const char *distrust = why_distrusted(control, heard, row->state);
        if (distrust != NULL && row->reason.length == 0) { /* any of the others explains it */
            row->reason = bytes_of_text(distrust);
        }
    }
}

static void add_load(struct proto_status_row *row, const struct control_engine *engine)
{
    if (engine != NULL && engine->state == PROTO_ENGINE_READY && engine->blocks_total > 0) {
        row->has_load = true;
        row->loaded_ms = engine->loaded_ms;
        row->kernels = bytes_of_text(engine->kernels);
        row->requests = engine->running + engine->waiting;
        row->waiting = engine->waiting;
        row->tokens_per_s = engine->tokens_per_s;
        row->kv_permille =
            engine->blocks_used < engine->blocks_total ? engine->blocks_used * 1000 / engine->blocks_total : 1000;
    }
}

/* "fetching 43 %" in place of "starting": what the node does to have the model's files. */
static void add_files(struct proto_status_row *row, const struct control_engine *engine, struct arena *arena)
{
    static const char *const steps[] = {"", "checking", "fetching"};
    char *text = NULL;
    if (engine != NULL && engine->files_step != PROTO_FILES_REST && engine->files_bytes > 0 &&
        (engine->files_step == PROTO_FILES_FETCH || bytes_equal(row->state, BYTES_LITERAL("starting")))) {
        text = room_for(arena, 1, STATE_BYTES);
    }
    if (text != NULL) {
        row->files_bytes = engine->files_bytes;
        row->files_done = MIN_OF(engine->files_done, engine->files_bytes);
        row->files_from = bytes_of_text(engine->files_from);
        snprintf(text, STATE_BYTES, "%s %u %%", steps[engine->files_step],
                 (unsigned)((double)row->files_done / (double)row->files_bytes * 100));
        row->state = bytes_of_text(text);
    }
}

/* A start that takes minutes must not look like one that hangs. */
static void add_loading(struct proto_status_row *row, const struct control_engine *engine, struct arena *arena)
{
    const bool is_long = engine != NULL && engine->loading_s >= LONG_LOADING_S && row->reason.length == 0;
    char *text = is_long ? room_for(arena, 1, WHY_BYTES) : NULL;
    if (text != NULL) {
        snprintf(text, WHY_BYTES, "loading for %u:%02u min; `shoal logs` has the engine's output",
                 (unsigned)(engine->loading_s / 60), (unsigned)(engine->loading_s % 60));
        row->reason = bytes_of_text(text);
    }
}

/* "tp 2, pp 2, prefill", or the URL of its server: what is not the plain case. */
static struct bytes describe(const struct fsm *fsm, const struct fsm_replica *replica, struct arena *arena)
{
    static const char *const roles[] = {"", "prefill", "decode"};
    const struct fsm_model *model = fsm_replica_model(fsm, replica);
    const char *role = roles[fsm_replica_role(fsm, replica)];
    char *text = room_for(arena, 1, DETAIL_BYTES);
    if (text == NULL || model == NULL) {
        return (struct bytes){0};
    }
    snprintf(text, DETAIL_BYTES, "%.*s", DETAIL_BYTES - 1, replica->url);
    if (model->spec->data_ranks > 1) {
        snprintf(text, DETAIL_BYTES, "tp %u, dp %u", (unsigned)model->spec->ranks, (unsigned)model->spec->data_ranks);
    } else if (model->spec->ranks > 1 || model->spec->stages > 1) {
        snprintf(text, DETAIL_BYTES, "tp %u, pp %u", (unsigned)model->spec->ranks, (unsigned)model->spec->stages);
    }
    size_t length = strlen(text);
    snprintf(text + length, DETAIL_BYTES - length, "%s%s", length > 0 && role[0] != '\0' ? ", " : "", role);
    const char *age = replica->retired_index != 0             ? "old version, retired"
                      : replica->restarts                     ? "being replaced"
                      : fsm_replica_is_outdated(fsm, replica) ? "old version"
                      : model->spec->on_trial                 ? "new version, on trial"
                                                              : "";
    length = strlen(text);
    snprintf(text + length, DETAIL_BYTES - length, "%s%s", length > 0 && age[0] != '\0' ? ", " : "", age);
    return bytes_of_text(text);
}

/* A row for each stage of a chain: where it is, and what its agent says. */
static void add_stages(struct proto_status *status, const struct control *control, const struct fsm_replica *replica,
                       struct arena *arena)
{
    static const char *const names[] = {"starting", "loading", "ready", "draining", "stopped", "failed"};
    for (size_t i = 0; replica->stages_count > 1 && i < replica->stages_count; i++) {
        const struct control_engine *engine = control_engine(control, replica, i);
        char *name = room_for(arena, 1, STAGE_NAME_BYTES);
        if (name == NULL) {
            return;
        }
        snprintf(name, STAGE_NAME_BYTES, "%.100s stage %u", replica->name, (unsigned)i);
        struct proto_status_row *row =
            add_row(status, "stage", name, replica->stages[i].node, engine != NULL ? names[engine->state] : "unknown");
        row->model = bytes_of_text(replica->model);
        row->node = bytes_of_text(replica->stages[i].node);
        row->reason = bytes_of_text(engine != NULL ? engine->reason : "");
        row->detail = bytes_of(replica->stages[i].link, strnlen(replica->stages[i].link, DETAIL_BYTES));
        row->kernels = bytes_of_text(engine != NULL ? engine->kernels : "");
        row->fabric = bytes_of_text(engine != NULL ? engine->fabric : "");
        add_files(row, engine, arena);
    }
}

/* The log has how a lost replica was lost; only the leader knows what the later stages of a ready one warn of. */
static struct bytes reason_of(const struct control *control, const struct fsm_replica *replica)
{
    const enum place_wait wait = control_wait_of(control, replica->name);
    if (wait == PLACE_WAITS_FOR_REGION) {
        return BYTES_LITERAL("holds up the change, since no new replica serves its confined tenants: add a node in "
                             "their region, undrain its node, or drain it with --accept-loss");
    }
    for (size_t i = 1; replica->state == PROTO_REPLICA_READY && replica->reason[0] == '\0' && i < replica->stages_count;
         i++) {
        const struct control_engine *engine = control_engine(control, replica, i);
        if (engine != NULL && engine->state == PROTO_ENGINE_READY && engine->reason[0] != '\0') {
            return bytes_of_text(engine->reason);
        }
    }
    return bytes_of_text(replica->reason);
}

/* Why a lost, unreachable or sick replica has no substitute yet. */
static void add_wait(struct proto_status_row *row, const struct control *control, const struct fsm_replica *replica,
                     struct arena *arena)
{
    static const char *const waits[] = {
        [PLACE_WAITS_IN_VAIN] = "it has no other place: ",
        [PLACE_WAITS_FOR_NODE] = "waits for a node that keeps going down and is held out",
        [PLACE_WAITS_FOR_TURN] = "queued: other lost replicas are loading",
        [PLACE_WAITS_FOR_ROOM] = "waits for a node to power on, or a model to give way"};
    const char *wait = waits[control_wait_of(control, replica->name)];
    const bool is_casualty =
        replica->state == PROTO_REPLICA_LOST || bytes_is(row->state, "unreachable") || row->sickness.length > 0;
    char *text = is_casualty && wait != NULL ? room_for(arena, 2, PLACE_REASON_MAX) : NULL;
    if (text != NULL) {
        snprintf(text, 2 * PLACE_REASON_MAX, "%.*s; %s%s", (int)row->reason.length, (const char *)row->reason.data,
                 wait, control_lack_of(control, replica->name));
        row->reason = audit_cut(bytes_of_text(text), PLACE_REASON_MAX);
    }
}

static void add_sickness(struct proto_status_row *row, const struct control *control, const struct fsm_replica *replica,
                         struct arena *arena)
{
    const struct fsm_verdict found = control_suspicion_of(control, replica);
    const char *state = sickness_rules[replica->verdict.sickness].state;
    char *text = found.sickness != SICKNESS_NONE && replica->state == PROTO_REPLICA_READY
                     ? room_for(arena, 1, PLACE_REASON_MAX + 1)
                     : NULL;
    if (text != NULL) {
        control_describe_verdict(replica, &found, text);
        row->reason = bytes_of_text(text);
        row->sickness = bytes_of_text(sickness_rules[found.sickness].name);
        row->state = state != NULL ? bytes_of_text(state) : row->state;
    }
}

/* 0: not known, or the cluster's list of files vouches for them. */
static uint64_t weights_id_of(const struct fsm *fsm, const struct control *control, const struct fsm_replica *replica)
{
    const struct fsm_model *model = replica->state == PROTO_REPLICA_READY ? fsm_replica_model(fsm, replica) : NULL;
    const struct control_engine *head =
        model != NULL && model->spec->files.length == 0 ? control_engine(control, replica, 0) : NULL;
    return head != NULL ? head->weights_id : 0;
}

/* Files that nobody has listed may be replaced behind the cluster's back. `first` is the last replica that had none to be
 * compared with; replicas are sorted by name, so those of a model are neighbours. */
static void add_other_weights(struct proto_status_row *row, const struct fsm *fsm, const struct control *control,
                              const struct fsm_replica *replica, const struct fsm_replica **first, struct arena *arena)
{
    const uint64_t id = row->is_outdated ? 0 : weights_id_of(fsm, control, replica);
    if (id != 0 && (*first == NULL || strcmp((*first)->model, replica->model) != 0)) {
        *first = replica;
    }
    char *text = id != 0 && id != weights_id_of(fsm, control, *first) ? room_for(arena, 1, PLACE_REASON_MAX) : NULL;
    if (text != NULL) {
        snprintf(text, PLACE_REASON_MAX,
                 "its weights differ from those of %s; give all replicas the same: shoal model set %s --path PATH",
                 (*first)->name, replica->model);
        row->reason = bytes_of_text(text);
    }
}

static void add_withdrawals(struct proto_status *status, const struct fsm *fsm, struct arena *arena)
{
    status->withdrawals = room_for(arena, fsm->models.count, sizeof(*status->withdrawals));
    for (size_t i = 0; status->withdrawals != NULL && i < fsm->models.count; i++) {
        const struct proto_view_model *model = FSM_AT(fsm->models, fsm_model, i)->spec;
        if (model->withdrawn != 0) {
            status->withdrawals[status->withdrawals_count++] =
                (struct proto_withdrawal){.model = model->name,
                                          .version = model->withdrawn,
                                          .reason = model->withdrawn_reason,
                                          .is_latest = model->changed_index == model->withdrawn_index};
        }
    }
}

static void add_idle_flags(struct proto_status *status, const struct fsm *fsm, struct arena *arena)
{
    status->idle_flags = room_for(arena, fsm->models.count, sizeof(*status->idle_flags));
    for (size_t i = 0; status->idle_flags != NULL && i < fsm->models.count; i++) {
        const struct proto_view_model *model = FSM_AT(fsm->models, fsm_model, i)->spec;
        const char *unsettled = settings_unsettled(model, fsm->tenants.count > 1);
        char names[FLAGS_IDLE_BYTES];
        const char *kept = flags_name_idle(model, names) ? arena_strndup(arena, names, strlen(names)) : NULL;
        if (kept != NULL) {
            status->idle_flags[status->idle_flags_count++] =
                (struct proto_idle_flags){.model = model->name, .flags = bytes_of_text(kept)};
        } else if (unsettled != NULL) {
            status->idle_flags[status->idle_flags_count++] =
                (struct proto_idle_flags){.model = model->name, .unsettled = bytes_of_text(unsettled)};
        }
    }
}

static void add_scalings(struct proto_status *status, const struct fsm *fsm, const struct control *control,
                         struct arena *arena)
{
    status->scalings = room_for(arena, fsm->models.count, sizeof(*status->scalings));
    for (size_t i = 0; status->scalings != NULL && i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        const struct proto_view_model *spec = model->spec;
        const struct control_range range = control_range_of(control, spec);
        if (settings_scale(spec)) {
            struct schedule_range next;
            const uint64_t next_s = control_next_range(control, spec, &next);
            status->scalings[status->scalings_count++] = (struct proto_scaling){
                .model = spec->name,
                .replicas = settings_replicas_wanted(spec),
                .replicas_min = range.now.least,
                .replicas_max = range.now.most,
                .is_scheduled = range.is_scheduled,
                .lacks_zone = range.lacks_zone,
.next_s = next_s, .next_min = next.least, .next_max = next.most,
                .headroom_permille = scaling_headroom_permille(spec),
                .scaled_s = spec->scaled_s,
                .scaled_reason = spec->rest == PROTO_REST_RESTING ? (struct bytes){0} : spec->scaled_reason,
                .needed = scaling_needed(&control->scaling, model),
                .held = bytes_of_text(scaling_held(&control->scaling, model))};
        }
    }
}

/* A replica is shown as ready only if routers can use it. */
static void add_sight(struct proto_status_row *row, const struct control *control, const struct fsm_replica *replica,
                      struct arena *arena)
{
    const enum control_sight sight = control_sight_of(control, replica);
    char *text = sight == SIGHT_UNREACHABLE ? room_for(arena, 1, PLACE_REASON_MAX + 1) : NULL;
    if (text != NULL) {
        control_explain_unreachable(control, replica, text);
        row->reason = bytes_of_text(text);
        row->state = BYTES_LITERAL("unreachable");
    } else if (sight == SIGHT_AWAITED) {
        row->state = BYTES_LITERAL("starting");
    }
}

static void add_replicas(struct proto_status *status, const struct fsm *fsm, const struct control *control,
                         struct arena *arena)
{
    static const char *const names[] = {"pending", "starting", "ready", "draining", "failed", "lost"};
    const struct fsm_replica *first = NULL;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        struct proto_status_row *row = add_row(
            status, "replica", replica->name,
            replica->endpoint[0] != '\0' ? replica->endpoint : fsm_replica_node(replica), names[replica->state]);
        row->model = bytes_of_text(replica->model);
        row->node = bytes_of_text(fsm_replica_node(replica));
        row->reason = reason_of(control, replica);
        row->detail = describe(fsm, replica, arena);
        row->life = fsm_life_told(&replica->life);
        row->is_outdated = fsm_replica_is_outdated(fsm, replica) || replica->restarts;
        row->is_retired = replica->retired_index != 0 || (row->is_outdated && replica->leaving);
        const struct fsm_replica *before =
            replica->instead_of[0] != '\0' ? fsm_replica(fsm, replica->instead_of) : NULL;
        row->is_substitute = before != NULL && before->retired_index == 0 && !before->leaving;
        row->on_trial = fsm_replica_model(fsm, replica) != NULL && fsm_replica_model(fsm, replica)->spec->on_trial;
        row->start_limit_s =
            fsm_model(fsm, replica->model) != NULL ? fsm_model(fsm, replica->model)->spec->start_limit_s : 0;
        add_other_weights(row, fsm, control, replica, &first, arena);
        const struct control_engine *head = replica->stages_count > 0 ? control_engine(control, replica, 0) : NULL;
        add_load(row, head);
        if (head != NULL && row->has_load) {
            row->pulled_tokens = head->pulled_tokens;
            row->pool_tokens = head->pool_tokens;
            row->host_tokens = head->host_tokens;
            row->warm_tokens = head->warm_tokens;
            row->slots = head->slots;
            row->prices = head->prices;
            row->pull_trouble = bytes_of_text(head->pull_trouble);
        }
        if (head != NULL && row->has_load && replica->stages_count == 1) { /* otherwise its stages have rows */
            row->fabric = bytes_of_text(head->fabric);
        }
        add_files(row, head, arena);
        add_loading(row, head, arena);
        add_sickness(row, control, replica, arena);
        add_sight(row, control, replica, arena);
        add_wait(row, control, replica, arena);
        add_stages(status, control, replica, arena);
    }
}

/* Those that should be there, for whoever waits until all of them have heard of something. */
static void add_names_of_routers(const struct roster *roster, struct arena *arena, struct proto_status *status)
{
    if (roster == NULL || (status->routers = room_for(arena, roster->count, sizeof(*status->routers))) == NULL) {
        return;
    }
    status->tells_routers = true;
    for (size_t i = 0; i < roster->count; i++) {
        if (roster->list[i].role == PROTO_MEMBER_ROUTER) {
            status->routers[status->routers_count++].name = bytes_of_text(roster->list[i].name);
        }
    }
}

static void add_outdated(const struct roster *roster, struct arena *arena, struct proto_status *status)
{
    enum { OUTDATED_MAX = 64 };
    if (roster == NULL || (status->outdated = room_for(arena, OUTDATED_MAX, sizeof(*status->outdated))) == NULL) {
        return;
    }
    for (size_t i = 0; i < roster->count && status->outdated_count < OUTDATED_MAX; i++) {
        const struct roster_member *member = &roster->list[i];
        if (member->level_told > 0 && member->level_told - 1 < PROTO_LEVEL_FLOOR) {
            status->outdated[status->outdated_count++] =
                (struct proto_outdated_member){.name = bytes_of_text(member->name),
                                               .is_router = member->role == PROTO_MEMBER_ROUTER,
                                               .level = member->level_told - 1};
        }
    }
}

static void add_awaited(const struct fsm *fsm, struct arena *arena, struct proto_status *status)
{
    if (!purses_are_awaited(fsm) ||
        (status->awaited = room_for(arena, FSM_ROUTERS_MAX, sizeof(*status->awaited))) == NULL) {
        return;
    }
    for (size_t i = 0; i < fsm->ledgers.count && status->awaited_count < FSM_ROUTERS_MAX; i++) {
        const struct fsm_ledger *ledger = FSM_AT(fsm->ledgers, fsm_ledger, i);
        size_t at = 0;
        while (at < status->awaited_count && !bytes_equal(status->awaited[at].name, bytes_of_text(ledger->router))) {
            at++;
        }
        if (ledger->awaited && at == status->awaited_count) {
            status->awaited[status->awaited_count++].name = bytes_of_text(ledger->router);
        }
    }
}

static void add_full_tables(const struct fsm *fsm, struct arena *arena, struct proto_status *status)
{
    status->tables = room_for(arena, FSM_FILLS_MAX, sizeof(*status->tables));
    const size_t count = status->tables != NULL ? fsm_fills(fsm, status->tables) : 0;
    for (size_t i = 0; i < count; i++) {
        if (status->tables[i].used * 100 >= status->tables[i].capacity * FSM_FILL_WARNS_PERCENT) {
            status->tables[status->tables_count++] = status->tables[i];
        }
    }
}

static void add_people(const struct fsm *fsm, const struct answer_leader *leader, struct arena *arena,
                       struct proto_status *status)
{
    status->issuer_faults = leader->issuer_faults;
    status->issuer_faults_count = leader->issuer_faults_count;
    status->suspensions = room_for(arena, FSM_PEOPLE_FAULTS_MAX, sizeof(*status->suspensions));
    status->partial_blocks = room_for(arena, FSM_PEOPLE_FAULTS_MAX, sizeof(*status->partial_blocks));
    if (status->suspensions != NULL && status->partial_blocks != NULL) {
        status->suspensions_count = fsm_suspensions(fsm, status->suspensions);
        status->partial_blocks_count = fsm_partial_blocks(fsm, status->partial_blocks);
    }
}

static void add_ending_tokens(const struct fsm *fsm, struct arena *arena, struct proto_status *status)
{
    if ((status->ending_tokens = room_for(arena, fsm->tokens.count, sizeof(*status->ending_tokens))) == NULL) {
        return;
    }
    fsm_tokens_told(fsm, status->ending_tokens);
    for (size_t i = 0; i < fsm->tokens.count; i++) {
        const struct fsm_token *token = FSM_AT(fsm->tokens, fsm_token, i);
        if (fsm_token_is_in_use(token) && token->expires_s <= status->wall_s + TOKEN_NOTICE_S &&
            status->wall_s <= token->expires_s + TOKEN_NOTICE_S) {
            status->ending_tokens[status->ending_tokens_count++] = status->ending_tokens[i];
        }
    }
}

static struct tally sum_requests(const struct control *control, uint64_t now_us)
{
    struct tally sum = {0};
    for (size_t i = 0, count; i < control->routers.count; i++) {
        struct proto_request_count *rows =
            tally_tell(&FSM_AT(control->routers, control_router, i)->tally, now_us, &count);
        for (size_t j = 0; j < count; j++) {
            tally_add(&sum, rows[j], TALLY_CLUSTER_ROWS, now_us);
        }
        mem_free(rows);
    }
    return sum;
}

enum status answer_status(const struct fsm *fsm, const struct control *control, const struct answer_leader *leader,
                          uint64_t request, uint64_t now_us, struct buf *out, struct error *error)
{
    struct proto_status answer = {.request = request,
                                  .leader = bytes_of_text(leader->name),
                                  .term = leader->term,
                                  .incarnation = fsm->incarnation,
                                  .index = fsm->index,
                                  .view_index = fsm->view_index,
                                  .tells_level = true,
                                  .wall_s = control->time_s,
                                  .hour = fsm->hour,
                                  .refused_keys = leader->refused_keys,
                                  .refused_keys_count = leader->refused_keys_count,
                                  .relays = true, .dry_runs = true,
                                  .level = fsm->level,
                                  .is_settled = control_is_settled(control, fsm)};
    if (leader->level_held_by != NULL) {
        answer.level_held_by = bytes_of_text(leader->level_held_by);
    }
    size_t rows_max = fsm->coordinators_count + control->routers.count + fsm->nodes.count + fsm->replicas.count;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        rows_max += FSM_AT(fsm->replicas, fsm_replica, i)->stages_count;
    }
    char lacks_spare[PLACE_REASON_MAX + 1];
    if (!control_bears_loss(control, fsm, lacks_spare)) {
        answer.lacks_spare = bytes_of_text(lacks_spare);
    }
    struct arena arena;
    arena_init(&arena, ANSWER_ARENA_BYTES);
    answer.rows = mem_new_array(struct proto_status_row, rows_max);
    add_coordinators(&answer, fsm, leader, now_us);
    add_routers(&answer, control, now_us, &arena);
    add_nodes(&answer, fsm, control, now_us, &arena);
    if (leader->peers != NULL && leader->roster != NULL) {
        cluster_time_tell(leader->peers, leader->roster, now_us, &answer);
    }
    add_replicas(&answer, fsm, control, &arena);
    add_withdrawals(&answer, fsm, &arena);
    add_idle_flags(&answer, fsm, &arena);
    control_tell_restings(control, fsm, now_us, &arena, &answer);
    add_scalings(&answer, fsm, control, &arena);
    scaling_tell_stalls(&control->scaling, &answer, &arena);
    scaling_tell_holdings(&control->scaling, &answer, &arena);
    control_tell_demotions(fsm, &arena, &answer);
    control_tell_rollouts(control, fsm, now_us, &arena, &answer);
    control_tell_adapters(control, fsm, now_us, &arena, &answer);
    add_names_of_routers(leader->roster, &arena, &answer);
    add_outdated(leader->roster, &arena, &answer);
    add_awaited(fsm, &arena, &answer);
    add_full_tables(fsm, &arena, &answer);
    add_ending_tokens(fsm, &arena, &answer);
    add_people(fsm, leader, &arena, &answer);
    struct proto_awaited_ledger holders[PURSES_HOLDERS_MAX];
    answer.silent_holders = holders;
    answer.silent_holders_count =
        leader->purses != NULL ? purses_silent_holders(leader->purses, fsm, now_us, holders) : 0;
    control_tell_unserved(control, fsm, &arena, &answer);
    struct proto_suspect quarantined[QUARANTINE_MAX];
    answer.quarantined = quarantined;
    answer.quarantined_count = quarantine_tell(&control->quarantine, QUARANTINE_REFUSED, now_us, quarantined);
    struct proto_key_block blocks[QUARANTINE_MAX / 2];
    answer.blocked_keys = blocks;
    answer.blocked_keys_count = quarantine_tell_blocks(&control->quarantine, now_us, blocks);
    struct tally requests = sum_requests(control, now_us);
    answer.request_counts = tally_tell(&requests, now_us, &answer.request_counts_count);
    enum status status = proto_encode(out, PROTO_STATUS, &answer, error);
    mem_free(answer.request_counts);
    tally_free(&requests);
    arena_free(&arena);
    mem_free(answer.rows);
    return status;
}

static struct proto_inventory inventory_of(const struct fsm_node *node, const struct control_node *heard,
                                           bool has_checks, struct arena *arena)
{
    struct proto_inventory inventory = {.cores = heard->cores,
                                        .memory_bytes = heard->memory_bytes,
                                        .memory_free_bytes = heard->memory_free_bytes,
                                        .cpu = bytes_of_text(heard->cpu),
                                        .cpu_path = bytes_of_text(heard->cpu_path),
                                        .version = bytes_of_text(heard->version),
                                        .fitness = heard->fitness,
                                        .driver_fault = bytes_of_text(heard->driver_fault),
                                        .clock_known = heard->clock_known,
                                        .clock_offset_s = heard->clock_offset_s,
                                        .models_free_bytes = heard->models_free_bytes,
                                        .dials = bytes_of_text(heard->dials),
                                        .policy = bytes_of_text(heard->policy),
                                        .models = bytes_of(heard->models.ids, heard->models.bytes),
                                        .models_missing =
                                            bytes_of(heard->models_missing.ids, heard->models_missing.bytes)};
    inventory.devices = room_for(arena, heard->devices_count, sizeof(*inventory.devices));
    for (size_t i = 0; inventory.devices != NULL && i < heard->devices_count; i++) {
        inventory.devices[inventory.devices_count++] = fsm_device_told(&heard->devices[i]);
        inventory.devices[i].cordon = node->devices[i].cordon;
    }
    inventory.device_loads = room_for(arena, heard->loads_count, sizeof(*inventory.device_loads));
    for (size_t i = 0; inventory.device_loads != NULL && heard->health == HEALTH_UP && i < heard->loads_count; i++) {
        inventory.device_loads[inventory.device_loads_count++] = heard->loads[i];
    }
    inventory.kinds = room_for(arena, heard->kinds_count, sizeof(*inventory.kinds));
    for (size_t i = 0; inventory.kinds != NULL && i < heard->kinds_count; i++) {
        servers_add(&inventory, heard->kinds[i].name, heard->kinds[i].version);
    }
    inventory.checks = has_checks ? room_for(arena, heard->checks_count, sizeof(*inventory.checks)) : NULL;
    for (size_t i = 0; inventory.checks != NULL && i < heard->checks_count; i++) {
        const struct control_check *check = &heard->checks[i];
        if (check->level != 0 && strcmp(check->name, "gpu") == 0 && heard->devices[0].uuid[0] != '\0') {
            continue; /* as of the agent's start; gpu_trouble is up to date */
        }
        inventory.checks[inventory.checks_count++] = (struct proto_check){.level = check->level,
                                                                          .name = bytes_of_text(check->name),
                                                                          .found = bytes_of_text(check->found),
                                                                          .advice = bytes_of_text(check->advice)};
    }
    return inventory;
}

static int compare_names(const void *left, const void *right)
{
    const struct proto_node_report *a = left, *b = right;
    return bytes_compare(a->name, b->name);
}

/* Of each node; one that has several stages of a replica has it once. */
static void count_replicas(const struct fsm *fsm, struct proto_nodes *answer)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        for (size_t stage = 0; stage < replica->stages_count; stage++) {
            const struct proto_node_report sought = {.name = bytes_of_text(replica->stages[stage].node)};
            struct proto_node_report *node =
                bsearch(&sought, answer->nodes, answer->nodes_count, sizeof(*answer->nodes), compare_names);
            bool is_first = node != NULL;
            for (size_t other = 0; other < stage && is_first; other++) {
                is_first = strcmp(replica->stages[other].node, replica->stages[stage].node) != 0;
            }
            if (is_first) {
                node->replicas++;
            }
            if (node != NULL && !replica->leaving) {
                node->devices_used |= replica->stages[stage].devices;
            }
        }
    }
    for (size_t i = 0; i < answer->nodes_count; i++) { /* a shared one counts once */
        answer->nodes[i].devices_used = (uint64_t)__builtin_popcountll(answer->nodes[i].devices_used);
    }
}

static enum status tell_nodes(const struct fsm *fsm, const struct control *control, bool has_checks, uint64_t request,
                              uint64_t now_us, struct buf *out, struct error *error)
{
    struct proto_nodes answer = {.has_power_program = control->has_power_program, .request = request};
    struct arena arena;
    arena_init(&arena, ANSWER_ARENA_BYTES);
    answer.nodes = mem_new_array(struct proto_node_report, MAX_OF(fsm->nodes.count, (size_t)1));
    answer.nodes_count = fsm->nodes.count;
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        const struct control_node *heard = control_node(control, node->name);
        answer.nodes[i] = (struct proto_node_report){.name = bytes_of_text(node->name),
                                                     .host = bytes_of_text(node->host),
                                                     .state = bytes_of_text(node_state(fsm, node, control, now_us)),
                                                     .price_hour = node->price_hour,
                                                     .copies = node->copies,
                                                     .gpu_trouble = control_gpu_trouble(node, heard, &arena),
                                                     .power = node->power};
        answer.nodes[i].labels = labels_told(&node->labels, &arena, &answer.nodes[i].labels_count);
        if (heard != NULL) {
            answer.nodes[i].inventory = inventory_of(node, heard, has_checks, &arena);
            answer.nodes[i].engines = heard->engines_count;
        }
    }
    count_replicas(fsm, &answer);
    if (has_checks) {
        control_tell_demands(control, fsm, &arena, &answer);
    }
    enum status status = proto_encode(out, PROTO_NODES, &answer, error);
    arena_free(&arena);
    mem_free(answer.nodes);
    return status;
}

enum status answer_nodes(const struct fsm *fsm, const struct control *control, uint64_t request, uint64_t now_us,
                         struct buf *out, struct error *error)
{
    return tell_nodes(fsm, control, true, request, now_us, out, error);
}

enum status answer_nodes_briefly(const struct fsm *fsm, const struct control *control, uint64_t request,
                                 uint64_t now_us, struct buf *out, struct error *error)
{
    return tell_nodes(fsm, control, false, request, now_us, out, error);
}

/* As the log has them. */
static bool add_seats(const struct fsm *fsm, const struct voters *voters, struct proto_members *answer)
{
    bool has_leavers = false;
    for (size_t i = 0; i < voters->count; i++) {
        has_leavers |= !voters->list[i].is_wanted;
    }
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        answer->seats[i] = (struct proto_seat_report){0};
        for (size_t j = 0; j < voters->count; j++) {
            const struct voters_one *one = &voters->list[j];
            if (one->raft_id == fsm->coordinators[i].raft_id) {
                answer->seats[i] = (struct proto_seat_report){
                    .role = one->role, .is_up = one->is_up, .leads = one->raft_id == voters->self};
            }
        }
    }
    answer->seats_count = fsm->coordinators_count;
    return has_leavers;
}

enum status answer_members(const struct fsm *fsm, const struct roster *roster, const struct voters *voters,
                           uint64_t request, struct buf *out, struct error *error)
{
    struct proto_view_coordinator coordinators[FSM_COORDINATORS_MAX];
    struct proto_seat_report seats[FSM_COORDINATORS_MAX];
    struct proto_token tokens[FSM_TOKENS_MAX];
    struct proto_members answer = {.request = request,
                                   .coordinators = coordinators,
                                   .coordinators_count = fsm_directory(fsm, coordinators).coordinators_count,
                                   .tokens = tokens,
                                   .tokens_count = fsm->tokens.count,
                                   .seats = seats};
    fsm_tokens_told(fsm, tokens);
    answer.has_leavers = add_seats(fsm, voters, &answer);
    answer.members = mem_new_array(struct proto_member, roster->count + 1);
    for (size_t i = 0; i < roster->count; i++) {
        if (!roster->list[i].is_former) { /* its other row has it */
            answer.members[answer.members_count++] = roster_told(&roster->list[i]);
        }
    }
    enum status status = proto_encode(out, PROTO_MEMBERS, &answer, error);
    mem_free(answer.members);
    return status;
}
