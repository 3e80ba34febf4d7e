/* coordinator/control/control_adapters.c: the leader's part in LoRA adapters. An adapter has no replicas: the nodes that run its
 * base fetch its files, and list in their heartbeats which they have.
 *
 * A new version is on trial, and routers go on with the old one, until all those nodes have it and its rollout, if any, has
 * passed the gates. If a node fails to get it, or finds that it doesn't fit the base, it is withdrawn.
 *
 * Likewise, a new version of a base stays on trial until its node has compared it with every adapter, and is withdrawn if one
 * doesn't fit. Where both change at once, the base is judged first, against the adapter's new version. */
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/format.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "coordinator/control/control.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"

enum { FAULTS_TOLD_MAX = 16 /* heartbeat.adapter_faults */ };

static void take_fault(struct control_adapters *adapters, const struct proto_adapter_misfit *from)
{
    if (from->files.length == sizeof(adapters->faults->files)) {
        struct control_adapter_fault *to = &adapters->faults[adapters->faults_count++];
        memcpy(to->files, from->files.data, sizeof(to->files));
        FSM_SET(to->reason, from->reason);
        FSM_SET(to->replica, from->replica);
        to->epoch = from->epoch;
    }
}

void control_take_adapters(struct control_adapters *adapters, const struct proto_heartbeat *heartbeat)
{
    control_adapters_free(adapters);
    if (heartbeat->adapters.length > 0) {
        adapters->lists = mem_dup(heartbeat->adapters.data, heartbeat->adapters.length);
        adapters->lists_bytes = heartbeat->adapters.length;
    }
    if (heartbeat->adapters_unchecked.length > 0) {
        adapters->unchecked = mem_dup(heartbeat->adapters_unchecked.data, heartbeat->adapters_unchecked.length);
        adapters->unchecked_bytes = heartbeat->adapters_unchecked.length;
    }
    adapters->has_more_faults = heartbeat->adapter_faults_count == FAULTS_TOLD_MAX;
    adapters->faults =
        mem_new_array(struct control_adapter_fault, heartbeat->adapter_faults_count + heartbeat->adapter_misfits_count);
    for (size_t i = 0; i < heartbeat->adapter_faults_count; i++) {
        const struct proto_adapter_fault *from = &heartbeat->adapter_faults[i];
        take_fault(adapters, &(struct proto_adapter_misfit){.files = from->files, .reason = from->reason});
    }
    for (size_t i = 0; i < heartbeat->adapter_misfits_count; i++) {
        take_fault(adapters, &heartbeat->adapter_misfits[i]);
    }
}

void control_adapters_free(struct control_adapters *adapters)
{
    mem_free(adapters->lists);
    mem_free(adapters->unchecked);
    mem_free(adapters->faults);
    *adapters = (struct control_adapters){0};
}

static bool has_files(const struct control_node *heard, const struct fsm_model *adapter)
{
    return heard != NULL &&
           proto_files_listed(bytes_of(heard->adapters.lists, heard->adapters.lists_bytes), adapter->files_id);
}

static bool has_checked(const struct control_node *heard, const struct fsm_model *adapter)
{
    return has_files(heard, adapter) &&
           !proto_files_listed(bytes_of(heard->adapters.unchecked, heard->adapters.unchecked_bytes), adapter->files_id);
}

/* Why that replica can't apply the adapter or, without a replica, why the node lacks it; NULL: the node names no reason. */
static const char *find_fault(const struct control_node *heard, const struct fsm_model *adapter,
                              const struct fsm_replica *replica)
{
    for (size_t i = 0; heard != NULL && i < heard->adapters.faults_count; i++) {
        const struct control_adapter_fault *fault = &heard->adapters.faults[i];
        const bool is_meant = replica == NULL
                                  ? fault->replica[0] == '\0'
                                  : fault->epoch == replica->epoch && strcmp(fault->replica, replica->name) == 0;
        if (is_meant && proto_files_listed(bytes_of(fault->files, sizeof(fault->files)), adapter->files_id)) {
            return fault->reason;
        }
    }
    return NULL;
}

/* Why the adapter doesn't fit that version of its base; NULL: no node says so. */
static const char *find_misfit(const struct control *control, const struct fsm *fsm, const struct fsm_model *adapter,
                               uint64_t version)
{
    const char *why = NULL;
    const struct fsm_table replicas = fsm_replicas_of(fsm, (const char *)adapter->spec->base.data);
    for (size_t i = 0; i < replicas.count && why == NULL; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        if (replica->version == version && replica->stages_count > 0) {
            why = find_fault(control_node(control, replica->stages[0].node), adapter, replica);
        }
    }
    return why;
}

/* The same for the base's version on trial. An adapter that doesn't fit the old one either is not held against it. */
static const char *find_new_misfit(const struct control *control, const struct fsm *fsm,
                                   const struct fsm_model *adapter, const struct proto_view_model *base)
{
    const char *why = find_misfit(control, fsm, adapter, base->version);
    return why != NULL && (adapter->spec->on_trial || find_misfit(control, fsm, adapter, base->fallback) == NULL)
               ? why
               : NULL;
}

/* The nth of all models and former versions, if it is an adapter that must run on the base once that is promoted; else NULL.
 * A rollout needs both of its versions. */
static const struct fsm_model *dependent_at(const struct fsm *fsm, const struct proto_view_model *base, size_t n)
{
    const bool is_former = n >= fsm->models.count;
    const struct fsm_model *adapter =
        is_former ? FSM_AT(fsm->formers, fsm_model, n - fsm->models.count) : FSM_AT(fsm->models, fsm_model, n);
    if (!bytes_equal(adapter->spec->base, base->name)) {
        return NULL;
    }
    return !is_former || fsm_rollout_of_trial(fsm, fsm_model(fsm, (const char *)adapter->spec->name.data)->spec) != NULL
               ? adapter
               : NULL;
}

static bool is_on_a_node(const struct control *control, const struct fsm_model *adapter)
{
    bool is = false;
    for (size_t i = 0; i < control->nodes.count && !is; i++) {
        is = has_files(FSM_AT(control->nodes, control_node, i), adapter);
    }
    return is;
}

struct control_fit control_adapters_fit(const struct control *control, const struct fsm *fsm,
                                        const struct fsm_replica *replica)
{
    struct control_fit fit = {0};
    const struct proto_view_model *base = fsm_model(fsm, replica->model)->spec;
    if (!base->on_trial || replica->state != PROTO_REPLICA_READY) {
        return fit;
    }
    const struct control_node *heard = control_node(control, replica->stages[0].node);
    for (size_t n = 0; n < fsm->models.count + fsm->formers.count; n++) {
        const struct fsm_model *adapter = dependent_at(fsm, base, n);
        if (adapter == NULL) {
            continue;
        }
        const char *fault = find_fault(heard, adapter, NULL);
        if (heard == NULL || has_files(heard, adapter) || (fault == NULL && !heard->adapters.has_more_faults)) {
            fit.is_open |= !has_checked(heard, adapter) || find_new_misfit(control, fsm, adapter, base) != NULL;
        } else if (adapter->spec->on_trial || is_on_a_node(control, adapter)) {
            fit.is_open = true;
            (void)format_into(fit.lacks, sizeof(fit.lacks), "%.64s lacks the files of its adapter %s: %s", heard->name,
                              (const char *)adapter->spec->name.data, fault != NULL ? fault : "see its log");
            fit.lacks[utf8_valid_prefix(bytes_of_text(fit.lacks))] = '\0';
        }
    }
    return fit;
}

static void count_node(const struct control_node *heard, const struct fsm_model *adapter, struct control_reach *reach)
{
    const char *fault = find_fault(heard, adapter, NULL);
    reach->nodes++;
    reach->nodes_ready += has_checked(heard, adapter);
    if (fault != NULL) {
        (void)format_into(reach->reason, sizeof(reach->reason), "%.64s lacks its files: %s", heard->name, fault);
    }
}

/* One that doesn't fit the base's proven version may be meant for the one on trial, and waits for that verdict. */
static void judge_fit(const struct control *control, const struct fsm *fsm, const struct fsm_model *adapter,
                      const struct proto_view_model *base, struct control_reach *reach)
{
    const char *why = find_misfit(control, fsm, adapter, base->on_trial ? base->fallback : base->version);
    reach->nodes_ready = why != NULL ? 0 : reach->nodes_ready;
    if (why != NULL && !(base->on_trial && adapter->spec->on_trial)) {
        (void)format_into(reach->reason, sizeof(reach->reason), "it does not fit its base: %s", why);
    }
}

/* The nodes that run a base and can apply adapters, found once for all of those. */
struct hosts {
    const struct control_node **nodes; /* NULL: not looked for yet */
    size_t count;
    bool any_on_devices, any_faults;
};

static void find_hosts(const struct control *control, const struct fsm *fsm, const struct fsm_model *base,
                       struct hosts *hosts)
{
    bool *is_counted = mem_new_array(bool, fsm->nodes.count + 1);
    const struct fsm_table replicas = fsm_replicas_of(fsm, base->name);
    hosts->nodes = mem_new_array(const struct control_node *,
                                 MIN_OF(fsm->nodes.count, replicas.count * FSM_REPLICA_STAGES_MAX) + 1);
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        const bool runs = !replica->leaving && replica->state != PROTO_REPLICA_LOST && !fsm_replica_rests(fsm, replica);
        const struct control_node *head = control_node(control, fsm_replica_node(replica));
        hosts->any_faults |= head != NULL && head->adapters.faults_count > 0;
        for (size_t stage = 0; runs && stage < replica->stages_count; stage++) {
            const struct fsm_node *node = fsm_node(fsm, replica->stages[stage].node);
            bool *counted = &is_counted[fsm_table_bound(&fsm->nodes, replica->stages[stage].node)];
            if (node != NULL && node->devices_count > 0 && !settings_are_foreign(base->spec)) {
                hosts->any_on_devices = true;
            } else if (node != NULL && !*counted) {
                *counted = true;
                hosts->nodes[hosts->count++] = control_node(control, node->name);
            }
        }
    }
    mem_free(is_counted);
}

static struct control_reach reach_on(const struct control *control, const struct fsm *fsm,
                                     const struct fsm_model *adapter, struct hosts *hosts)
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
    if (hosts->nodes == NULL) {
        find_hosts(control, fsm, base, hosts);
    }
    for (size_t i = 0; i < hosts->count; i++) {
        count_node(hosts->nodes[i], adapter, &reach);
    }
    if (hosts->any_faults) {
        judge_fit(control, fsm, adapter, base->spec, &reach);
    }
    if (hosts->any_on_devices && reach.nodes == 0) {
        (void)format_into(reach.reason, sizeof(reach.reason),
                          "its base %s runs on GPUs, where the engine shoal applies no LoRA adapters; vllm and sglang "
                          "do: `shoal model set %s --engine vllm --engine-arg=--enable-lora`",
                          host, host);
    }
    return reach;
}

struct control_reach control_adapter_reach(const struct control *control, const struct fsm *fsm,
                                           const struct fsm_model *adapter)
{
    struct hosts hosts = {0};
    const struct control_reach reach = reach_on(control, fsm, adapter, &hosts);
    mem_free((void *)hosts.nodes);
    return reach;
}

/* The change has woken the base, to be tried there. An operator who promotes a rollout does without that. */
static bool awaits_base(const struct fsm *fsm, const struct fsm_model *adapter)
{
    const struct fsm_model *base = fsm_model(fsm, fsm_host(fsm, adapter->name));
    return base != NULL && base->spec->rest == PROTO_REST_WAKING && fsm_rollout(fsm, adapter->name) == NULL;
}

static void withdraw(const struct proto_view_model *spec, const char *reason, struct control_commands *commands)
{
    struct control_command *command = control_add_command(commands, PROTO_CMD_MODEL_WITHDRAW);
    (void)format_into(command->reason, sizeof(command->reason), "%s", reason);
    command->reason[utf8_valid_prefix(bytes_of_text(command->reason))] = '\0';
    command->any.cmd_model_withdraw = (struct proto_cmd_model_withdraw){
        .name = spec->name, .version = spec->version, .reason = bytes_of_text(command->reason)};
}

/* At every step of a rollout, since an adapter may be added during one. */
static void judge_base(const struct control *control, const struct fsm *fsm, const struct proto_view_model *base,
                       struct control_commands *commands)
{
    for (size_t n = 0; n < fsm->models.count + fsm->formers.count; n++) {
        const struct fsm_model *adapter = dependent_at(fsm, base, n);
        const char *why = adapter != NULL ? find_new_misfit(control, fsm, adapter, base) : NULL;
        if (why != NULL) {
            char reason[PLACE_REASON_MAX + 1];
            (void)format_into(reason, sizeof(reason),
                              "its adapter %s does not fit it (remove that, or replace both in one `shoal apply`): %s",
                              (const char *)adapter->spec->name.data, why);
            withdraw(base, reason, commands);
            return;
        }
    }
}

void control_step_adapters(const struct control *control, const struct fsm *fsm, struct control_commands *commands)
{
    for (size_t i = 0; fsm->formers.count > 0 && i < fsm->models.count && commands->count < CONTROL_COMMANDS_MAX; i++) {
        const struct fsm_model *adapter = FSM_AT(fsm->models, fsm_model, i);
        const struct proto_view_model *spec = adapter->spec;
        const struct fsm_rollout *rollout = fsm_rollout_of_trial(fsm, spec);
        if (!settings_are_of_adapter(spec) && spec->on_trial) {
            judge_base(control, fsm, spec, commands);
        }
        if (!settings_are_of_adapter(spec) || !spec->on_trial || (rollout != NULL && rollout->state.at > 0)) {
            continue;
        }
        const struct control_reach reach = control_adapter_reach(control, fsm, adapter);
        if (reach.reason[0] != '\0') {
            withdraw(spec, reach.reason, commands);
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
    struct hosts *hosts = mem_new_array(struct hosts, fsm->models.count + 1);
    status->adapters = arena_alloc_array(arena, fsm->models.count + 1, sizeof(*status->adapters));
    for (size_t i = 0; status->adapters != NULL && i < fsm->models.count; i++) {
        const struct fsm_model *adapter = FSM_AT(fsm->models, fsm_model, i);
        struct control_reach *reach =
            settings_are_of_adapter(adapter->spec) ? arena_alloc(arena, sizeof(*reach)) : NULL;
        if (reach != NULL) {
            const struct proto_view_model *spec = adapter->spec;
            const struct fsm_model *base = fsm_model(fsm, (const char *)spec->base.data);
            const bool lacks_price = base != NULL && settings_have_price(base->spec) && !settings_have_price(spec);
            *reach =
                reach_on(control, fsm, adapter, &hosts[fsm_table_bound(&fsm->models, (const char *)spec->base.data)]);
            if (spec->tenant.length > 0 && fsm_tenant(fsm, (const char *)spec->tenant.data) == NULL) {
                (void)format_into(reach->reason, sizeof(reach->reason),
                                  "its tenant %s is gone; remove it, or set another --tenant",
                                  (const char *)spec->tenant.data);
            }
            status->adapters[status->adapters_count++] =
                (struct proto_adapter_status){.model = adapter->spec->name,
                                              .base = adapter->spec->base,
                                              .nodes = reach->nodes,
                                              .nodes_ready = reach->nodes_ready,
                                              .reason = bytes_of_text(reach->reason),
                                              .on_trial = adapter->spec->on_trial,
                                              .is_routed = is_routed,
                                              .tenant = spec->tenant,
                                              .lacks_price = lacks_price};
        }
    }
    for (size_t i = 0; i < fsm->models.count; i++) {
        mem_free((void *)hosts[i].nodes);
    }
    mem_free(hosts);
}
