/* coordinator/state/fsm_restore.c: loads the state from a snapshot: a SNAPSHOT with its parts, or the VIEW that served
 * as one before there were format levels. A snapshot that is damaged or needs a newer program leaves the state as it
 * was. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/usage_block.h"
#include "proto/levels.h"
#include "proto/settings.h"

enum { RESTORE_ARENA_BYTES = 64 << 20 };

/* Adds an item under a name from the snapshot. NULL if the name is empty or taken, which makes the snapshot invalid. */
static void *new_item(struct fsm_table *table, struct bytes text, size_t size)
{
    char name[FSM_NAME_MAX + 1];
    if (text.length == 0 || text.length > FSM_NAME_MAX) {
        return NULL;
    }
    fsm_text_set(name, sizeof(name), text);
    return fsm_table_find(table, name) == NULL ? fsm_table_put(table, name, size) : NULL;
}

static bool take_nodes(struct fsm *fsm, const struct proto_view_node *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct proto_view_node *from = &list[i];
        struct fsm_node *node = new_item(&fsm->nodes, from->name, sizeof(*node));
        if (node == NULL) {
            return false;
        }
        node->state = (enum proto_node_state)from->state;
        node->drained = from->drained || node->state == PROTO_NODE_DRAINING;
        FSM_SET(node->host, from->host);
        FSM_SET(node->key, from->key);
        node->cores = from->cores;
        node->memory_bytes = from->memory_bytes;
        node->incarnation = from->incarnation;
        node->unfit = from->unfit;
        node->price_hour = from->price_hour;
        node->wish = (enum proto_node_wish)from->wish;
        node->drain_end_s = from->drain_end_s;
        node->deadline_is_soft = from->deadline_is_soft;
        node->accepts_loss = from->accepts_loss;
        node->stopping = from->stopping;
        node->wish_after = (enum proto_node_wish)from->wish_after;
        node->copies = from->copies;
        node->power = (enum proto_power_mode)from->power;
        node->sleep = (enum proto_sleep_state)from->sleep;
        node->boot_ms = from->boot_ms;
        (void)fsm_take_devices(node, from->devices, from->devices_count);
        if (!fsm_labels_read(from->labels, from->labels_count, &node->labels, &(struct fsm_outcome){0})) {
            return false;
        }
    }
    return true;
}

static bool names_are_models(const struct proto_name *names, size_t count)
{
    size_t i = 0;
    while (i < count && names[i].name.length > 0 && names[i].name.length <= FSM_ALIAS_BYTES_MAX) {
        i++;
    }
    return i == count;
}

static bool take_models(struct fsm *fsm, const struct proto_view_model *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct proto_view_model *from = &list[i];
        struct labels on;
        const bool is_sound = names_are_models(from->aliases, from->aliases_count) &&
                              fsm_labels_read(from->on, from->on_count, &on, &(struct fsm_outcome){0});
        struct fsm_model *model = is_sound ? new_item(&fsm->models, from->name, sizeof(*model)) : NULL;
        if (model == NULL) {
            return false;
        }
        fsm_model_set(model, from, &on);
    }
    return true;
}

static bool take_rollouts(struct fsm *fsm, const struct proto_rollout *list, size_t count)
{
    size_t i = 0;
    while (i < count && fsm_rollout_take(fsm, &list[i])) {
        i++;
    }
    return i == count;
}

static bool take_formers(struct fsm *fsm, const struct proto_view_model *list, size_t count)
{
    size_t i = 0;
    while (i < count && fsm_former_take(fsm, &list[i])) {
        i++;
    }
    return i == count;
}

static void take_stages(struct fsm_replica *replica, const struct proto_view_replica *from)
{
    replica->stages_count = from->stages_count;
    for (size_t i = 0; i < from->stages_count; i++) {
        FSM_SET(replica->stages[i].node, from->stages[i].node);
        FSM_SET(replica->stages[i].link, from->stages[i].link);
        replica->stages[i].incarnation = from->stages[i].incarnation;
        replica->stages[i].devices = from->stages[i].devices;
    }
    if (from->node.length > 0) { /* before there were groups, this was all; else it is the head's, once more */
        replica->stages_count = MAX_OF(replica->stages_count, (size_t)1);
        FSM_SET(replica->stages[0].node, from->node);
    }
}

static bool take_replicas(struct fsm *fsm, const struct proto_view_replica *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct proto_view_replica *from = &list[i];
        struct fsm_replica *replica = new_item(&fsm->replicas, from->name, sizeof(*replica));
        if (replica == NULL || from->sickness >= SICKNESS_COUNT) {
            return false;
        }
        replica->verdict =
            (struct fsm_verdict){(enum sickness)from->sickness, from->is_pardoned, from->verdict_until_s, ""};
        FSM_SET(replica->verdict.evidence, from->evidence);
        FSM_SET(replica->model, from->model);
        FSM_SET(replica->endpoint, from->endpoint);
        FSM_SET(replica->reason, from->reason);
        replica->epoch = from->epoch;
        replica->state = (enum proto_replica_state)from->state;
        replica->role = (enum proto_replica_role)from->role;
        FSM_SET(replica->instead_of, from->instead_of);
        FSM_SET(replica->url, from->url);
        replica->restarts = from->restarts;
        replica->leaving = from->leaving;
        replica->version = from->version;
        replica->retired_index = from->retired_index;
        replica->class_id = from->class_id;
        replica->context_tokens = from->context_tokens;
        replica->pool_tokens = from->pool_tokens;
        replica->incarnation = from->incarnation;
        if (from->secret.length == sizeof(replica->secret)) {
            memcpy(replica->secret, from->secret.data, sizeof(replica->secret));
        }
        take_stages(replica, from);
        fsm_life_take(&replica->life, &from->life);
    }
    return true;
}

static bool take_tenants(struct fsm *fsm, const struct proto_view_tenant *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct proto_view_tenant *from = &list[i];
        struct fsm_tenant *tenant = new_item(&fsm->tenants, from->name, sizeof(*tenant));
        if (tenant == NULL || from->secret.length != 32) {
            return false;
        }
        tenant->spec = settings_clone_tenant(from);
        tenant->spec->budgets = 0; /* set again as its budgets are restored */
    }
    return true;
}

static bool take_keys(struct fsm *fsm, const struct proto_view_key *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct proto_view_key *from = &list[i];
        if (from->hash.length != FSM_KEY_HASH_BYTES || !names_are_models(from->models, from->models_count) ||
            fsm_keys_find(&fsm->keys, from->hash) != NULL) {
            return false;
        }
        struct fsm_key key = {.replaced = from->replaced,
                              .models = from->models,
                              .models_count = from->models_count,
                              .expires_s = from->expires_s,
                              .created_s = from->created_s,
                              .limits = {[LIMIT_REQUESTS] = from->limit_requests,
                                         [LIMIT_TOKENS] = from->limit_tokens,
                                         [LIMIT_STREAMS] = from->limit_streams},
                              .grace = {from->grace_money, from->grace_tokens},
                              .tier = from->tier,
                              .scope = from->scope,
                              .origin = from->origin,
                              .issuer = from->issuer,
                              .claims = from->claims,
                              .person = from->person,
                              .maker = from->maker,
                              .state = from->state,
                              .left_s = from->left_s,
                              .has_fixed_expiry = from->has_fixed_expiry,
                              .group = from->group};
        memcpy(key.hash, from->hash.data, sizeof(key.hash));
        FSM_SET(key.tenant, from->tenant);
        FSM_SET(key.label, from->label);
        crypto_hex(key.id, key.hash, FSM_KEY_ID_MAX / 2); /* older snapshots say nothing of ids */
        if (from->id.length > 0) {
            FSM_SET(key.id, from->id);
        }
        (void)fsm_keys_put(&fsm->keys, &key, fsm->index);
    }
    return true;
}

static bool take_outcomes(struct fsm *fsm, const struct proto_recorded_outcome *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct proto_recorded_outcome *from = &list[i];
        const struct fsm_recorded recorded = {.client = from->client,
                                              .sequence = from->sequence,
                                              .index = from->index,
                                              .status = fsm_status_of_name(from->status)};
        char detail[sizeof(((struct fsm_outcome *)0)->detail) + 1];
        if (recorded.status == STATUS_COUNT || fsm->outcomes_count == FSM_OUTCOMES_MAX) {
            return false;
        }
        FSM_SET(detail, from->detail);
        fsm_record(fsm, &recorded, detail);
    }
    return true;
}

static bool take_ledgers(struct fsm *fsm, const struct proto_usage_ledger *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct proto_usage_ledger *from = &list[i];
        char name[FSM_NAME_MAX + 1];
        if (from->ledger.length != sizeof(((struct fsm_ledger *)0)->id)) {
            return false;
        }
        crypto_hex(name, from->ledger.data, from->ledger.length);
        struct fsm_ledger *ledger = new_item(&fsm->ledgers, bytes_of_text(name), sizeof(*ledger));
        if (ledger == NULL) {
            return false;
        }
        memcpy(ledger->id, from->ledger.data, sizeof(ledger->id));
        FSM_SET(ledger->router, from->router);
        ledger->number = from->number;
        ledger->missed = from->missed;
        ledger->hour = from->hour;
        ledger->index = from->index;
        ledger->folded = from->folded;
        ledger->closed = from->closed;
        ledger->awaited = from->awaited;
        fsm->awaited_count += from->awaited;
    }
    return true;
}

static bool take_usage(struct fsm *fsm, const struct proto_kept_usage *list, size_t count)
{
    size_t i = 0;
    while (i < count && fsm_usage_take(fsm, &list[i])) {
        i++;
    }
    return i == count;
}

static bool take_segments(struct fsm *fsm, const struct proto_usage_segment *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct proto_usage_segment *from = &list[i];
        if (from->number != fsm->segments_count + 1 || from->number > FSM_SEGMENTS_MAX || from->hash.length != 32 ||
            from->bytes % USAGE_BLOCK_ALIGN != 0) {
            return false;
        }
        struct fsm_segment *segment = fsm_segment_add(fsm);
        segment->bytes = from->bytes;
        segment->first_hour = from->first_hour;
        segment->last_hour = from->last_hour;
        memcpy(segment->hash, from->hash.data, sizeof(segment->hash));
    }
    return true;
}

static bool take_budgets(struct fsm *fsm, const struct proto_snapshot_part *part)
{
    size_t allowances = 0, budgets = 0, purses = 0, alerts = 0;
    while (allowances < part->allowances_count && fsm_allowance_take(fsm, &part->allowances[allowances])) {
        allowances++;
    }
    while (budgets < part->budgets_count && fsm_budget_take(fsm, &part->budgets[budgets])) {
        budgets++;
    }
    while (purses < part->purses_count && fsm_purse_take(fsm, &part->purses[purses])) {
        purses++;
    }
    while (alerts < part->alerts_count && fsm_alert_take(fsm, &part->alerts[alerts])) {
        alerts++;
    }
    return allowances == part->allowances_count && budgets == part->budgets_count && purses == part->purses_count &&
           alerts == part->alerts_count;
}

static bool is_within_limits(const struct fsm *fsm)
{
    size_t stages = 0;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        stages += FSM_AT(fsm->replicas, fsm_replica, i)->stages_count;
    }
    return fsm->nodes.count <= FSM_NODES_MAX && fsm->models.count <= capacity_fleet(fsm->level).models &&
           fsm->replicas.count <= capacity_fleet(fsm->level).replicas && stages <= capacity_fleet(fsm->level).stages &&
           fsm->tenants.count <= FSM_TENANTS_MAX && fsm->keys.count <= capacity_keys(fsm->level) &&
           fsm->keys.models <= capacity_key_models(fsm->level) &&
           fsm->ledgers.count <= FSM_LEDGERS_MAX + 1; /* with that of the sums */
}

static bool take_history(struct fsm *fsm, const struct proto_kept_change *list, size_t count)
{
    bool is_sound = true;
    for (size_t i = 0; i < count && is_sound; i++) {
        is_sound = fsm_history_take(fsm, &list[i]);
    }
    return is_sound;
}

static bool take_members(struct fsm *fsm, const struct proto_snapshot_part *part)
{
    size_t members = 0, keys = 0, tokens = 0;
    while (members < part->members_count && fsm_member_take(fsm, &part->members[members])) {
        members++;
    }
    while (keys < part->removed_keys_count && fsm_removed_key_take(fsm, &part->removed_keys[keys])) {
        keys++;
    }
    while (tokens < part->tokens_count && fsm_token_take(fsm, &part->tokens[tokens])) {
        tokens++;
    }
    return members == part->members_count && keys == part->removed_keys_count && tokens == part->tokens_count;
}

/* A part of the state, or all of it where `fsm` is empty. False: it names something twice or not at all, or holds more
 * than any state can. */
static bool take_part(struct fsm *fsm, const struct proto_snapshot_part *part)
{
    for (size_t i = 0; i < part->audit_count; i++) {
        fsm_audit_take(&fsm->audit, &part->audit[i]);
    }
    for (size_t i = 0; i < part->audit_overflow_count; i++) {
        fsm_audit_take(&fsm->audit_overflow, &part->audit_overflow[i]);
    }
    for (size_t i = 0; i < part->events_count; i++) {
        fsm_event_take(fsm, &part->events[i]);
    }
    for (size_t i = 0; i < part->revoked_count; i++) {
        if (part->revoked[i].hash.length != FSM_KEY_HASH_BYTES) {
            return false;
        }
        fsm_revoked_add(&fsm->revoked, part->revoked[i].hash.data,
                        part->revoked[i].was_rotated ? FSM_ROTATED : FSM_REVOKED, fsm_secrets_room(fsm));
    }
    for (size_t i = 0; i < part->servers_count; i++) {
        fsm_server_put(fsm, &part->servers[i]);
    }
    return take_nodes(fsm, part->nodes, part->nodes_count) && take_models(fsm, part->models, part->models_count) &&
           take_formers(fsm, part->formers, part->formers_count) &&
           take_rollouts(fsm, part->rollouts, part->rollouts_count) &&
           take_replicas(fsm, part->replicas, part->replicas_count) &&
           take_tenants(fsm, part->tenants, part->tenants_count) && take_keys(fsm, part->keys, part->keys_count) &&
           take_outcomes(fsm, part->outcomes, part->outcomes_count) &&
           take_ledgers(fsm, part->ledgers, part->ledgers_count) && take_usage(fsm, part->usage, part->usage_count) &&
           take_segments(fsm, part->segments, part->segments_count) && take_budgets(fsm, part) &&
           take_history(fsm, part->history, part->history_count) && take_members(fsm, part) &&
           fsm_people_take(fsm, part) && is_within_limits(fsm);
}

static enum status damaged(struct error *error, const char *what)
{
    (void)error_set(error, STATUS_CORRUPT, "the snapshot %s", what);
    return STATUS_CORRUPT;
}

/* The next message, which must be of that opcode. */
static enum status next_frame(struct bytes *rest, enum proto_opcode opcode, struct arena *arena,
                              struct proto_message *message, struct error *error)
{
    if (rest->length < 4 || load_u32le(rest->data) > rest->length - 4) {
        return damaged(error, "is cut short");
    }
    const struct bytes frame = bytes_of(rest->data + 4, load_u32le(rest->data));
    *rest = bytes_of(frame.data + frame.length, rest->length - 4 - frame.length);
    const enum status status = proto_decode(frame, arena, message, error);
    return status != STATUS_OK || message->opcode == opcode ? status : damaged(error, "holds another message");
}

static enum status take_head(struct fsm *fsm, const struct proto_snapshot *head, struct error *error)
{
    if (head->level > PROTO_LEVEL) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "the state has format level %llu, and this program knows %d: it needs shoal %.*s or newer",
                         (unsigned long long)head->level, PROTO_LEVEL, (int)head->version.length,
                         head->version.length > 0 ? (const char *)head->version.data : "");
    }
    fsm->level = (unsigned)head->level;
    FSM_SET(fsm->level_version, head->version);
    fsm->incarnation = head->incarnation;
    fsm->index = head->index;
    fsm->view_index = head->view_index;
    fsm->placement_index = head->placement_index;
    fsm->wanted_index = head->wanted_index;
    fsm->file_index = head->file_index != 0 ? head->file_index : head->wanted_index;
    fsm->history_from = head->history_from;
    fsm->forgotten_index = head->forgotten_index;
    fsm->hour = head->hour;
    fsm->usage_serial = head->usage_serial;
    fsm->restored_hour = head->restored_hour;
    fsm->directory_index = head->directory_index;
    fsm->raft_ids = head->raft_ids;
    (void)denials_take(&fsm->denials, &(struct proto_denial_list){.entries = head->denials});
    return fsm_take_coordinators(fsm, head->coordinators, head->coordinators_count)
               ? STATUS_OK
               : damaged(error, "has too many coordinators");
}

static enum status restore_parts(struct fsm *fsm, struct bytes rest, struct error *error)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, RESTORE_ARENA_BYTES);
    enum status status = next_frame(&rest, PROTO_SNAPSHOT, &arena, &message, error);
    if (status == STATUS_OK) {
        status = take_head(fsm, &message.any.snapshot, error);
    }
    const uint64_t parts = status == STATUS_OK ? message.any.snapshot.parts : 0;
    for (uint64_t i = 0; i < parts && status == STATUS_OK; i++) {
        arena_free(&arena);
        arena_init(&arena, RESTORE_ARENA_BYTES);
        status = next_frame(&rest, PROTO_SNAPSHOT_PART, &arena, &message, error);
        if (status == STATUS_OK && !take_part(fsm, &message.any.snapshot_part)) {
            status = damaged(error, "names something twice or not at all, or holds more than any state can");
        }
    }
    if (status == STATUS_OK && rest.length != 0) {
        status = damaged(error, "goes on after its end");
    }
    arena_free(&arena);
    return status;
}

static enum status restore_view(struct fsm *fsm, struct bytes frame, struct error *error)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, RESTORE_ARENA_BYTES);
    enum status status = proto_decode(frame, &arena, &message, error);
    if (status == STATUS_OK && message.opcode != PROTO_VIEW) {
        status = damaged(error, "is a message of another kind");
    }
    if (status == STATUS_OK) {
        const struct proto_view *view = &message.any.view;
        const struct proto_snapshot_part all = {.nodes = view->nodes,
                                                .nodes_count = view->nodes_count,
                                                .models = view->models,
                                                .models_count = view->models_count,
                                                .replicas = view->replicas,
                                                .replicas_count = view->replicas_count,
                                                .tenants = view->tenants,
                                                .tenants_count = view->tenants_count,
                                                .keys = view->keys,
                                                .keys_count = view->keys_count};
        fsm->incarnation = view->incarnation;
        fsm->index = fsm->view_index = view->index;
        fsm->placement_index = view->placement_index;
        if (!fsm_take_coordinators(fsm, view->coordinators, view->coordinators_count) || !take_part(fsm, &all)) {
            status = damaged(error, "names something twice or not at all, or holds more than any state can");
        }
    }
    arena_free(&arena);
    return status;
}

enum status fsm_restore(struct fsm *fsm, struct bytes snapshot, struct error *error)
{
    struct fsm fresh;
    const struct bytes magic = BYTES_LITERAL(FSM_SNAPSHOT_MAGIC);
    fsm_init(&fresh);
    enum status status;
    if (snapshot.length >= magic.length && memcmp(snapshot.data, magic.data, magic.length) == 0) {
        status = restore_parts(&fresh, bytes_of(snapshot.data + magic.length, snapshot.length - magic.length), error);
    } else {
        status = restore_view(&fresh, snapshot, error);
    }
    if (status != STATUS_OK) {
        fsm_free(&fresh);
        return status;
    }
    for (size_t i = 0; i < fresh.nodes.count; i++) {
        FSM_AT(fresh.nodes, fsm_node, i)->assign_index = fresh.placement_index; /* an upper bound */
    }
    for (size_t page = 0; page < KEY_PAGES; page++) {
        fresh.keys.pages[page].index = fresh.view_index;
    }
    fresh.members_index = fresh.index; /* an upper bound */
    fsm_groups_build(&fresh);
    fsm_free(fsm);
    *fsm = fresh;
    return STATUS_OK;
}
