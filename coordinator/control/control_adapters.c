/* coordinator/control/control_adapters.c: the leader's part in LoRA adapters. An adapter has no replicas: the nodes that run its
 * base fetch its files, and list in their heartbeats which they have.
 *
 * A new version is on trial, and routers go on with the old one, until all those nodes have it and its rollout, if any, has
 * passed the gates. If a node fails to get it, it is withdrawn. */
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/format.h"
#include "base/mem.h"
#include "coordinator/control/control.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"

void control_take_adapters(struct control_adapters *adapters, const struct proto_heartbeat *heartbeat)
{
    control_adapters_free(adapters);
    if (heartbeat->adapters.length > 0) {
        adapters->lists = mem_dup(heartbeat->adapters.data, heartbeat->adapters.length);
        adapters->lists_bytes = heartbeat->adapters.length;
    }
    adapters->faults = mem_new_array(struct control_adapter_fault, heartbeat->adapter_faults_count);
    for (size_t i = 0; i < heartbeat->adapter_faults_count; i++) {
        const struct proto_adapter_fault *from = &heartbeat->adapter_faults[i];
        if (from->files.length == sizeof(adapters->faults->files)) {
            struct control_adapter_fault *to = &adapters->faults[adapters->faults_count++];
            memcpy(to->files, from->files.data, sizeof(to->files));
            FSM_SET(to->reason, from->reason);
        }
    }
}

void control_adapters_free(struct control_adapters *adapters)
{
    mem_free(adapters->lists);
    mem_free(adapters->faults);
    *adapters = (struct control_adapters){0};
}

static void count_node(const struct control_node *heard, const struct fsm_model *adapter, struct control_reach *reach)
{
    reach->nodes++;
    if (heard == NULL) {
        return;
    }
    reach->nodes_ready +=
        proto_files_listed(bytes_of(heard->adapters.lists, heard->adapters.lists_bytes), adapter->files_id);
    for (size_t i = 0; i < heard->adapters.faults_count; i++) {
        const struct control_adapter_fault *fault = &heard->adapters.faults[i];
        if (proto_files_listed(bytes_of(fault->files, sizeof(fault->files)), adapter->files_id)) {
            (void)format_into(reach->reason, sizeof(reach->reason), "%.64s lacks its files: %s", heard->name,
                              fault->reason);
        }
    }
}

struct control_reach control_adapter_reach(const struct control *control, const struct fsm *fsm,
                                           const struct fsm_model *adapter)
{
    struct control_reach reach = {0};
    struct error error = {0};
    const char *host = (const char *)adapter->spec->base.data;
    const struct fsm_model *base = fsm_model(fsm, host);
    if (settings_check_base(adapter->spec, base != NULL ? base->spec : NULL, &error) != STATUS_OK) {
        (void)format_into(reach.reason, sizeof(reach.reason), "%s", error.text);
        return reach;
    }
    CHECK(base != NULL);
    bool *is_counted = mem_new_array(bool, fsm->nodes.count + 1), any_on_devices = false;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        const bool runs = strcmp(replica->model, host) == 0 && !replica->leaving &&
                          replica->state != PROTO_REPLICA_LOST && !fsm_replica_rests(fsm, replica);
        for (size_t stage = 0; runs && stage < replica->stages_count; stage++) {
            const struct fsm_node *node = fsm_node(fsm, replica->stages[stage].node);
            bool *counted = &is_counted[fsm_table_bound(&fsm->nodes, replica->stages[stage].node)];
            if (node != NULL && node->devices_count > 0 && !settings_are_foreign(base->spec)) {
                any_on_devices = true;
            } else if (node != NULL && !*counted) {
                *counted = true;
                count_node(control_node(control, node->name), adapter, &reach);
            }
        }
    }
    mem_free(is_counted);
    if (any_on_devices && reach.nodes == 0) {
        (void)format_into(
            reach.reason, sizeof(reach.reason),
            "its base %s runs on GPUs, where the engine shoal applies no LoRA adapters; vllm and sglang do", host);
    }
    return reach;
}

/* The change has woken the base, to be tried there. An operator who promotes a rollout does without that. */
static bool awaits_base(const struct fsm *fsm, const struct fsm_model *adapter)
{
    const struct fsm_model *base = fsm_model(fsm, fsm_host(fsm, adapter->name));
    return base != NULL && base->spec->rest == PROTO_REST_WAKING && fsm_rollout(fsm, adapter->name) == NULL;
}

void control_step_adapters(const struct control *control, const struct fsm *fsm, struct control_commands *commands)
{
    for (size_t i = 0; fsm->formers.count > 0 && i < fsm->models.count && commands->count < CONTROL_COMMANDS_MAX; i++) {
        const struct fsm_model *adapter = FSM_AT(fsm->models, fsm_model, i);
        const struct proto_view_model *spec = adapter->spec;
        const struct fsm_rollout *rollout = fsm_rollout_of_trial(fsm, spec);
        if (!settings_are_of_adapter(spec) || !spec->on_trial || (rollout != NULL && rollout->state.at > 0)) {
            continue;
        }
        const struct control_reach reach = control_adapter_reach(control, fsm, adapter);
        if (reach.reason[0] != '\0') {
            struct control_command *command = control_add_command(commands, PROTO_CMD_MODEL_WITHDRAW);
            memcpy(command->reason, reach.reason, sizeof(command->reason));
            command->any.cmd_model_withdraw = (struct proto_cmd_model_withdraw){
                .name = spec->name, .version = spec->version, .reason = bytes_of_text(command->reason)};
        } else if (rollout == NULL && reach.nodes_ready == reach.nodes && !awaits_base(fsm, adapter)) {
            control_add_command(commands, PROTO_CMD_MODEL_PROMOTE)->any.cmd_model_promote =
                (struct proto_cmd_model_promote){.name = spec->name, .version = spec->version};
        }
    }
}

void control_tell_adapters(const struct control *control, const struct fsm *fsm, uint64_t now_us, struct arena *arena,
                           struct proto_status *status)
{
    const bool is_routed = !control_is_news_to_a_router(control, fsm->view_index, now_us);
    status->adapters = arena_alloc_array(arena, fsm->models.count + 1, sizeof(*status->adapters));
    for (size_t i = 0; status->adapters != NULL && i < fsm->models.count; i++) {
        const struct fsm_model *adapter = FSM_AT(fsm->models, fsm_model, i);
        struct control_reach *reach =
            settings_are_of_adapter(adapter->spec) ? arena_alloc(arena, sizeof(*reach)) : NULL;
        if (reach != NULL) {
            *reach = control_adapter_reach(control, fsm, adapter);
            status->adapters[status->adapters_count++] =
                (struct proto_adapter_status){.model = adapter->spec->name,
                                              .base = adapter->spec->base,
                                              .nodes = reach->nodes,
                                              .nodes_ready = reach->nodes_ready,
                                              .reason = bytes_of_text(reach->reason),
                                              .on_trial = adapter->spec->on_trial,
                                              .is_routed = is_routed};
        }
    }
}
