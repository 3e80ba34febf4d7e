/* coordinator/answers_replicas.c: the replicas' rows of STATUS: what each does, and why it does not serve. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "coordinator/answers_rows.h"
#include "coordinator/control/control_power.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_verdicts.h"
#include "proto/audit.h"

enum { DETAIL_BYTES = 64, STAGE_NAME_BYTES = 128, STATE_BYTES = 32, WHY_BYTES = 300, LONG_LOADING_S = 10 };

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
        text = answers_room(arena, 1, STATE_BYTES);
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
    char *text = is_long ? answers_room(arena, 1, WHY_BYTES) : NULL;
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
    char *text = answers_room(arena, 1, DETAIL_BYTES);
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
        char *name = answers_room(arena, 1, STAGE_NAME_BYTES);
        if (name == NULL) {
            return;
        }
        snprintf(name, STAGE_NAME_BYTES, "%.100s stage %u", replica->name, (unsigned)i);
        struct proto_status_row *row = answers_add_row(status, "stage", name, replica->stages[i].node,
                                                       engine != NULL ? names[engine->state] : "unknown");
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
    char *text = is_casualty && wait != NULL ? answers_room(arena, 2, PLACE_REASON_MAX) : NULL;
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
                     ? answers_room(arena, 1, PLACE_REASON_MAX + 1)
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
    char *text = id != 0 && id != weights_id_of(fsm, control, *first) ? answers_room(arena, 1, PLACE_REASON_MAX) : NULL;
    if (text != NULL) {
        snprintf(text, PLACE_REASON_MAX,
                 "its weights differ from those of %s; give all replicas the same: shoal model set %s --path PATH",
                 (*first)->name, replica->model);
        row->reason = bytes_of_text(text);
    }
}

/* A replica is shown as ready only if routers can use it. */
static void add_sight(struct proto_status_row *row, const struct control *control, const struct fsm_replica *replica,
                      struct arena *arena)
{
    const enum control_sight sight = control_sight_of(control, replica);
    char *text = sight == SIGHT_UNREACHABLE ? answers_room(arena, 1, PLACE_REASON_MAX + 1) : NULL;
    if (text != NULL) {
        control_explain_unreachable(control, replica, text);
        row->reason = bytes_of_text(text);
        row->state = BYTES_LITERAL("unreachable");
    } else if (sight == SIGHT_AWAITED) {
        row->state = BYTES_LITERAL("starting");
    }
}

void answers_add_replicas(struct proto_status *status, const struct fsm *fsm, const struct control *control,
                          struct arena *arena)
{
    static const char *const names[] = {"pending", "starting", "ready", "draining", "failed", "lost"};
    const struct fsm_replica *first = NULL;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        struct proto_status_row *row = answers_add_row(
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
        row->listed_name = bytes_of_text(fsm_listed_name(fsm, replica));
        if (head != NULL && row->has_load) {
            row->pulled_tokens = head->pulled_tokens;
            row->pool_tokens = head->pool_tokens;
            row->host_tokens = head->host_tokens;
            row->warm_tokens = head->warm_tokens;
            row->slots = head->slots;
            row->prices = head->prices;
            row->pull_trouble = bytes_of_text(head->pull_trouble);
            row->abilities = head->abilities;
            row->lacks = head->lacks;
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
