/* coordinator/state/fsm_place.c: the commands that record nodes, place replicas on them, and record replicas'
 * states. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/levels.h"
#include "proto/settings.h"

bool fsm_replica_is_on(const struct fsm_replica *replica, const char *node)
{
    for (size_t i = 0; i < replica->stages_count; i++) {
        if (strcmp(replica->stages[i].node, node) == 0) {
            return true;
        }
    }
    return false;
}

bool fsm_assign_is_current(const struct fsm *fsm, const char *name, uint64_t incarnation, uint64_t index)
{
    const struct fsm_node *node = fsm_node(fsm, name);
    if (incarnation != fsm->incarnation) {
        return incarnation == 0 && index == fsm->placement_index; /* the first release's agents tell none */
    }
    return index == fsm->placement_index ||
           (node != NULL && index != 0 && index >= node->assign_index && index < fsm->placement_index);
}

const char *fsm_host(const struct fsm *fsm, const char *name)
{
    const struct fsm_model *model = fsm_model(fsm, name);
    return model != NULL && model->spec != NULL && settings_are_of_adapter(model->spec)
               ? (const char *)model->spec->base.data
               : name;
}

void fsm_reassign(struct fsm *fsm, uint64_t index, const char *model)
{
    fsm->placement_index = index;
    const struct fsm_table replicas = fsm_replicas_of(fsm, fsm_host(fsm, model));
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        for (size_t stage = 0; stage < replica->stages_count; stage++) {
            struct fsm_node *node = fsm_table_find(&fsm->nodes, replica->stages[stage].node);
            if (node != NULL) {
                node->assign_index = index;
            }
        }
    }
}

void fsm_reassign_all(struct fsm *fsm)
{
    fsm->placement_index = fsm->index;
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        FSM_AT(fsm->nodes, fsm_node, i)->assign_index = fsm->index;
    }
}

/* At format level 0, a replica's role follows from the number in its name. */
static enum proto_replica_role role_by_number(const struct fsm_model *model, const char *replica)
{
    const char *slash = strrchr(replica, '/');
    uint64_t number = 0;
    for (const char *at = slash != NULL ? slash + 1 : ""; *at >= '0' && *at <= '9' && number < 1000000; at++) {
        number = number * 10 + (uint64_t)(*at - '0');
    }
    if (model == NULL || number == 0 || number > model->spec->prefill_replicas + model->spec->decode_replicas) {
        return PROTO_ROLE_BOTH;
    }
    return number <= model->spec->prefill_replicas ? PROTO_ROLE_PREFILL : PROTO_ROLE_DECODE;
}

enum proto_replica_role fsm_replica_role(const struct fsm *fsm, const struct fsm_replica *replica)
{
    return fsm->level > 0 ? replica->role : role_by_number(fsm_model(fsm, replica->model), replica->name);
}

static bool runs_version(const struct fsm_replica *replica, const struct fsm_model *model)
{
    return replica->version == model->spec->version && strcmp(replica->model, model->name) == 0;
}

/* Counts the version's replicas that have the role and are not leaving. *first: the one with the lowest number. */
static uint64_t count_role(const struct fsm *fsm, const struct fsm_model *model, enum proto_replica_role role,
                           struct fsm_replica **first)
{
    uint64_t count = 0;
    *first = NULL;
    const struct fsm_table replicas = fsm_replicas_of(fsm, model->name);
    for (size_t i = 0; i < replicas.count; i++) {
        struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        if (!runs_version(replica, model) || replica->leaving || replica->role != role) {
            continue;
        }
        const size_t length = strlen(replica->name), shortest = *first != NULL ? strlen((*first)->name) : SIZE_MAX;
        count++;
        if (length < shortest || (length == shortest && strcmp(replica->name, (*first)->name) < 0)) {
            *first = replica; /* m/2 comes before m/10 */
        }
    }
    return count;
}

void fsm_deal_roles(struct fsm *fsm, const char *name, bool anew)
{
    const struct fsm_model *model = fsm_model(fsm, name);
    const struct fsm_table replicas = fsm_replicas_of(fsm, name);
    for (size_t i = 0; anew && model != NULL && i < replicas.count; i++) {
        struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        replica->role = runs_version(replica, model) ? PROTO_ROLE_BOTH : replica->role;
    }
    if (model == NULL || model->spec->prefill_replicas + model->spec->decode_replicas == 0) {
        return;
    }
    const uint64_t wanted[] = {0, MAX_OF(model->spec->prefill_replicas, model->spec->scaled_prefill),
                               MAX_OF(model->spec->decode_replicas, model->spec->scaled_decode)};
    for (enum proto_replica_role role = PROTO_ROLE_PREFILL; settings_scale(model->spec) && role <= PROTO_ROLE_DECODE;
         role++) {
        struct fsm_replica *first;
        while (count_role(fsm, model, role, &first) > wanted[role]) { /* a scaling step wants fewer */
            first->role = PROTO_ROLE_BOTH;
        }
    }
    for (enum proto_replica_role role = PROTO_ROLE_PREFILL; role <= PROTO_ROLE_DECODE; role++) {
        struct fsm_replica *first, *free_one;
        for (uint64_t count = count_role(fsm, model, role, &first); count < wanted[role]; count++) {
            if (count_role(fsm, model, PROTO_ROLE_BOTH, &free_one) == 0) {
                return;
            }
            free_one->role = role;
        }
    }
}

void fsm_forget_replica(struct fsm *fsm, const char *name)
{
    struct fsm_replica *gone = fsm_table_find(&fsm->replicas, name);
    char model[sizeof(gone->model)], instead_of[sizeof(gone->instead_of)];
    memcpy(model, gone->model, sizeof(model));
    memcpy(instead_of, gone->instead_of, sizeof(instead_of));
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (strcmp(replica->instead_of, name) == 0) {
            memcpy(replica->instead_of, instead_of, sizeof(instead_of));
        }
    }
    fsm_group_replica(fsm, gone, false);
    fsm_table_remove(&fsm->replicas, name);
    fsm_deal_roles(fsm, model, false);
    fsm_formers_sweep(fsm);
}

/* What ran on a node that went down is lost until the control loop places it again or the node reports it again. */
void fsm_lose_replicas(struct fsm *fsm, const char *node, const char *why)
{
    const struct fsm_table replicas = fsm_replicas_on(fsm, node);
    for (size_t i = 0; i < replicas.count; i++) { /* one stage lost is the replica lost */
        struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        char reason[sizeof(replica->reason)];
        snprintf(reason, sizeof(reason), "node %s %s", node, why);
        const bool was_lost = replica->state == PROTO_REPLICA_LOST;
        replica->state = PROTO_REPLICA_LOST;
        if (FSM_TAKE_TEXT(replica->reason, bytes_of_text(reason)) || !was_lost) {
            fsm_touch(fsm);
        }
    }
}

/* Whether the command was proposed before the node's membership was removed. A current member's engines may still use a
 * former key. */
static bool is_of_removed(const struct fsm *fsm, const struct proto_view_node *node)
{
    char text[CURVE_TEXT_BYTES], member[FSM_NAME_MAX + 1];
    uint8_t key[FSM_CURVE_KEY_BYTES];
    FSM_SET(text, node->key);
    snprintf(member, sizeof(member), "node/%.*s", (int)node->name.length, (const char *)node->name.data);
    return fsm_table_find(&fsm->members, member) == NULL && crypto_z85_decode(key, text) == STATUS_OK &&
           fsm_key_was_removed(fsm, key);
}

void fsm_apply_node(struct fsm *fsm, const struct proto_cmd_node *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    const struct proto_view_node *from = &command->node;
    if (!fsm_name_of(from->name, name)) {
        fsm_refuse(outcome, STATUS_INVALID, "a node needs a name");
        return;
    }
    const bool was_there = fsm_node(fsm, name) != NULL;
    if (!was_there && is_of_removed(fsm, from)) {
        fsm_refuse(outcome, STATUS_DENIED, "%s is no member any more", name);
        return;
    }
    struct fsm_node *node = fsm_put(&fsm->nodes, name, sizeof(*node), FSM_NODES_MAX, outcome);
    if (node == NULL) {
        return;
    }
    const enum proto_node_state state = (enum proto_node_state)from->state;
    if (node->wish == PROTO_WISH_RESTING && state != PROTO_NODE_DOWN && from->incarnation != node->incarnation) {
        fsm_end_rest(fsm, node);
    }
    if (node->stopping && from->incarnation != node->incarnation) {
        fsm_end_stop(fsm, node);
    }
    bool differs = !was_there || node->state != state;
    node->state = state;
    node->sleep = state == PROTO_NODE_DOWN ? node->sleep : PROTO_SLEEP_NONE;
    differs |= fsm_take_flag(&node->drained, state == PROTO_NODE_DOWN ? node->drained : state == PROTO_NODE_DRAINING);
    differs |= FSM_TAKE_TEXT(node->host, from->host);
    differs |= FSM_TAKE_TEXT(node->key, from->key);
    differs |= fsm_take(&node->cores, from->cores);
    differs |= fsm_take(&node->memory_bytes, from->memory_bytes);
    differs |= fsm_take(&node->incarnation, from->incarnation);
    differs |= fsm_take_flag(&node->unfit, from->unfit);
    differs |= fsm_take_devices(node, from->devices, from->devices_count);
    if (differs) {
        fsm_touch(fsm);
    }
    if (node->state == PROTO_NODE_DOWN) {
        fsm_lose_replicas(fsm, name, "is down");
    }
}

void fsm_apply_node_price(struct fsm *fsm, const struct proto_cmd_node_price *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_node *node = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->nodes, name) : NULL;
    if (node == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such node");
    } else if (fsm_take(&node->price_hour, command->price_hour)) {
        fsm_touch(fsm);
    }
}

bool fsm_epoch_holds(const struct fsm *fsm, const char *name, uint64_t expected, struct fsm_outcome *outcome)
{
    const struct fsm_replica *replica = fsm_replica(fsm, name);
    uint64_t epoch = replica != NULL ? replica->epoch : 0;
    if (epoch != expected) {
        fsm_refuse(outcome, STATUS_CONFLICT, "%s has epoch %llu, not %llu", name, (unsigned long long)epoch,
                   (unsigned long long)expected);
        return false;
    }
    return true;
}

/* A replica may go to a node that is there, not down, and has a place for another one of the model. */
static bool node_may_run(const struct fsm *fsm, const char *node, const char *name, const struct fsm_model *model,
                         uint64_t devices, struct fsm_outcome *outcome)
{
    const struct fsm_node *known = fsm_node(fsm, node);
    if (known == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no node %s", node);
        return false;
    }
    if (known->state == PROTO_NODE_DOWN) {
        fsm_refuse(outcome, STATUS_CONFLICT, "node %s is down", node);
        return false;
    }
    return fsm_node_has_place(fsm, known, name, model, devices, outcome);
}

/* How many stages the command places; commands from before there were groups name the only one's node. */
static size_t placed_stages(const struct proto_cmd_place *command)
{
    return command->stages_count > 0 ? command->stages_count : command->node.length > 0;
}

static struct bytes placed_node(const struct proto_cmd_place *command, size_t stage)
{
    return command->stages_count > 0 ? command->stages[stage].node : command->node;
}

static uint64_t placed_devices(const struct proto_cmd_place *command, size_t stage)
{
    return command->stages_count > 0 ? command->stages[stage].devices : 0;
}

static size_t count_stages(const struct fsm *fsm, const char *except)
{
    const struct fsm_replica *replica = fsm_replica(fsm, except);
    return fsm->groups.stages - (replica != NULL ? replica->stages_count : 0);
}

/* All stages have nodes that may run them, and are as many as the model's. */
static bool stages_may_run(const struct fsm *fsm, const struct proto_cmd_place *command, const char *name,
                           const struct fsm_model *model, struct fsm_outcome *outcome)
{
    size_t count = placed_stages(command);
    if (count > 0 && (count != settings_stages(model->spec) || !bytes_equal(placed_node(command, 0), command->node))) {
        fsm_refuse(outcome, STATUS_CONFLICT, "%s needs %llu stages, the head's on its node; %zu are named", name,
                   (unsigned long long)settings_stages(model->spec), count);
        return false;
    }
    if (count_stages(fsm, name) + count > capacity_fleet(fsm->level).stages) {
        fsm_refuse(outcome, STATUS_LIMIT, "no room for %s: %zu stages are the most", name,
                   capacity_fleet(fsm->level).stages);
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        char node[FSM_NAME_MAX + 1];
        if (!fsm_name_of(placed_node(command, i), node)) {
            fsm_refuse(outcome, STATUS_INVALID, "a stage needs a node");
            return false;
        }
        if (!node_may_run(fsm, node, name, model, placed_devices(command, i), outcome)) {
            return false;
        }
    }
    return true;
}

/* A new replica takes the place, and the role, of one that is to leave. */
static void take_place(const struct fsm *fsm, struct fsm_replica *replica, struct bytes instead_of)
{
    char name[FSM_NAME_MAX + 1];
    const struct fsm_replica *before = fsm_name_of(instead_of, name) ? fsm_replica(fsm, name) : NULL;
    if (before != NULL && before != replica) {
        replica->role = before->role;
        memcpy(replica->instead_of, before->name, sizeof(replica->instead_of));
    }
}

/* The version to place. NULL: the command is refused, since it was proposed on an outdated state. */
static const struct fsm_model *find_version(const struct fsm *fsm, const char *name, const char *model,
                                            uint64_t version, struct fsm_outcome *outcome)
{
    const struct fsm_replica *replica = fsm_replica(fsm, name);
    const struct fsm_model *found = fsm_version(fsm, model, version);
    if (fsm_model(fsm, model) == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no model %s", model);
    } else if (found == NULL || (replica != NULL && replica->version != version)) {
        fsm_refuse(outcome, STATUS_CONFLICT, "%s can't run version %llu", name, (unsigned long long)version);
        found = NULL;
    }
    return found;
}

void fsm_apply_place(struct fsm *fsm, const struct proto_cmd_place *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1], model[FSM_NAME_MAX + 1];
    if (!fsm_name_of(command->replica, name) || !fsm_name_of(command->model, model)) {
        fsm_refuse(outcome, STATUS_INVALID, "a placement needs replica and model");
        return;
    }
    const struct fsm_model *version = find_version(fsm, name, model, command->version, outcome);
    if (version == NULL || !fsm_epoch_holds(fsm, name, command->expected_epoch, outcome) ||
        !stages_may_run(fsm, command, name, version, outcome)) {
        return;
    }
    struct fsm_replica *replica =
        fsm_put(&fsm->replicas, name, sizeof(*replica), capacity_fleet(fsm->level).replicas, outcome);
    if (replica == NULL) {
        return;
    }
    fsm_touch(fsm);
    const bool ran = replica->stages_count > 0, runs = placed_stages(command) > 0;
    fsm->placement_index = fsm->index;
    if (ran) {
        fsm_reassign(fsm, fsm->index, model);
    }
    const bool is_new = replica->epoch == 0;
    const struct fsm_replica was = *replica;
    fsm_group_replica(fsm, replica, false);
    memset(replica, 0, sizeof(*replica));
    snprintf(replica->name, sizeof(replica->name), "%s", name);
    replica->role = was.role;
    replica->life = was.life;
    replica->life.exits = 0;
    replica->version = command->version;
    replica->retired_index = was.retired_index;
    memcpy(replica->instead_of, was.instead_of, sizeof(was.instead_of));
    memcpy(replica->url, was.url, sizeof(was.url));
    if (is_new) {
        FSM_SET(replica->url, command->url);
        take_place(fsm, replica, command->instead_of);
    }
    FSM_SET(replica->model, command->model);
    FSM_SET(replica->reason, command->reason);
    replica->stages_count = placed_stages(command);
    for (size_t i = 0; i < replica->stages_count; i++) {
        FSM_SET(replica->stages[i].node, placed_node(command, i));
        replica->stages[i].devices = placed_devices(command, i);
    }
    fsm_group_replica(fsm, replica, true);
    if (command->secret.length == sizeof(replica->secret)) {
        memcpy(replica->secret, command->secret.data, sizeof(replica->secret));
    }
    replica->epoch = fsm->index;
    replica->state = replica->stages_count > 0 ? PROTO_REPLICA_PLACED : PROTO_REPLICA_PENDING;
    if (is_new) {
        fsm_deal_roles(fsm, model, false);
    }
    if (runs) {
        fsm_reassign(fsm, fsm->index, model);
    }
}

void fsm_apply_unplace(struct fsm *fsm, const struct proto_cmd_unplace *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    if (!fsm_name_of(command->replica, name) || fsm_replica(fsm, name) == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such replica");
        return;
    }
    if (fsm_epoch_holds(fsm, name, command->expected_epoch, outcome)) {
        fsm_reassign(fsm, fsm->index, fsm_replica(fsm, name)->model);
        fsm_forget_replica(fsm, name);
        fsm_touch(fsm);
    }
}

/* Where the stages listen, and which processes do. True: something changed that their peers must be told. */
static bool take_stages(struct fsm *fsm, struct fsm_replica *replica, const struct proto_cmd_replica_state *command)
{
    bool must_tell = false;
    for (size_t i = 0; i < command->stages_count; i++) {
        const struct proto_view_stage *from = &command->stages[i];
        struct fsm_stage *to = &replica->stages[i];
        const bool moved = FSM_TAKE_TEXT(to->link, from->link);
        const bool anew = fsm_take(&to->incarnation, from->incarnation);
        must_tell = must_tell || moved || (from->link.length > 0 && anew);
        if (moved || anew) {
            fsm_touch(fsm);
        }
    }
    return must_tell;
}

/* A report must name the current epoch and a state that agents can observe, and none of its nodes may be down. */
static bool may_report(const struct fsm *fsm, const struct fsm_replica *replica,
                       const struct proto_cmd_replica_state *command, struct fsm_outcome *outcome)
{
    if (!fsm_epoch_holds(fsm, replica->name, command->epoch, outcome)) {
        return false;
    }
    if (command->state == PROTO_REPLICA_PENDING || command->state == PROTO_REPLICA_LOST) {
        fsm_refuse(outcome, STATUS_INVALID, "pending and lost follow from placement, no agent reports them");
        return false;
    }
    if (command->stages_count != 0 && command->stages_count != replica->stages_count) {
        fsm_refuse(outcome, STATUS_INVALID, "%s has %zu stages, not %zu", replica->name, replica->stages_count,
                   command->stages_count);
        return false;
    }
    bool lost = replica->stages_count == 0;
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct fsm_node *node = fsm_node(fsm, replica->stages[i].node);
        lost = lost || node == NULL || node->state == PROTO_NODE_DOWN;
    }
    if (lost) {
        fsm_refuse(outcome, STATUS_CONFLICT, "%s has no node that could say so", replica->name);
    }
    return !lost;
}

void fsm_apply_replica_state(struct fsm *fsm, const struct proto_cmd_replica_state *command,
                             struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_replica *replica = NULL;
    if (fsm_name_of(command->replica, name)) {
        replica = fsm_table_find(&fsm->replicas, name);
    }
    if (replica == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such replica");
        return;
    }
    if (!may_report(fsm, replica, command, outcome)) {
        return;
    }
    if (fsm_wants_listed_name(fsm, replica, command->listed_name)) {
        fsm_server_put(fsm, &(struct proto_attached_server){bytes_of_text(replica->model), bytes_of_text(replica->url),
                                                            command->listed_name});
        fsm_reassign(fsm, fsm->index, replica->model);
    }
    const enum proto_replica_state was = replica->state;
    replica->state = (enum proto_replica_state)command->state;
    replica->life.was_ready |= fsm->level >= PROTO_FIELD_LEVEL(view_replica, life) && was == PROTO_REPLICA_READY;
    bool differs = was != replica->state;
    differs |= FSM_TAKE_TEXT(replica->endpoint, command->endpoint);
    differs |= FSM_TAKE_TEXT(replica->reason, command->reason);
    differs |= fsm_take(&replica->class_id, command->class_id);
    differs |= fsm_take(&replica->context_tokens, command->context_tokens);
    differs |= fsm_take(&replica->pool_tokens, command->pool_tokens);
    differs |= fsm_take(&replica->incarnation, command->incarnation);
    if (differs) {
        fsm_touch(fsm);
    }
    fsm_version_note_capacity(fsm, replica);
    const bool turned = (was == PROTO_REPLICA_READY) != (replica->state == PROTO_REPLICA_READY);
    if (take_stages(fsm, replica, command) || (turned && replica->stages[0].link[0] != '\0')) {
        fsm_reassign(fsm, fsm->index, replica->model); /* peers and siblings are told by their assignments */
    }
}

bool fsm_session_token(const struct fsm_replica *replica, uint8_t out[32])
{
    static const uint8_t none[sizeof(replica->secret)];
    uint8_t epoch[8];
    if (memcmp(replica->secret, none, sizeof(none)) == 0) {
        return false;
    }
    store_u64le(epoch, replica->epoch);
    const struct bytes parts[] = {BYTES_LITERAL("shoal session 1"), bytes_of_text(replica->name),
                                  bytes_of(epoch, sizeof(epoch))};
    crypto_blake2b(out, bytes_of(replica->secret, sizeof(replica->secret)), parts, COUNT_OF(parts));
    return true;
}
