/* coordinator/state/fsm_access.c: the commands about tenants and their keys.
 *
 * People call a key by its id, the first digits of its first hash. A key that was rotated has several hashes for a
 * while, each an item of its own with the same id; all but the newest are `replaced` and have an end. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"

enum { HASH_BYTES = 32, SECRET_BYTES = 32, MODEL_NAME_MAX = sizeof(((struct fsm_key_model *)0)->name) - 1 };

static struct fsm_key *key_at(const struct fsm *fsm, size_t position)
{
    return FSM_AT(fsm->keys, fsm_key, position);
}

/* One hash; with a key's last one its budgets go. */
static void remove_key(struct fsm *fsm, struct fsm_key *key)
{
    char id[FSM_KEY_ID_MAX + 1];
    const bool has_budgets = key->budgets != 0;
    memcpy(id, key->id, sizeof(id));
    fsm_key_leave(fsm, key);
    if (has_budgets && fsm_key_at(fsm, id, 0) == NULL) {
        fsm_budgets_remove(fsm, fsm_owner_of_key(id));
    }
    fsm_touch(fsm);
}

/* ---- tenants ----------------------------------------------------------------------------------------------------- */

void fsm_apply_tenant_put(struct fsm *fsm, const struct proto_cmd_tenant_put *command, uint64_t wall_s,
                          struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    if (!fsm_name_of(command->tenant.name, name) || command->tenant.secret.length != SECRET_BYTES) {
        fsm_refuse(outcome, STATUS_INVALID, "a tenant needs a name and a secret of 32 bytes");
        return;
    }
    const bool is_there = fsm_tenant(fsm, name) != NULL;
    if (command->is_new && is_there) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a tenant %s already", name);
        return;
    }
    struct fsm_tenant *tenant = fsm_put(&fsm->tenants, name, sizeof(*tenant), FSM_TENANTS_MAX, outcome);
    if (tenant == NULL) {
        return;
    }
    if (!is_there) {
        tenant->created_s = command->tenant.created_s != 0 ? command->tenant.created_s : wall_s;
    }
    if (!is_there || memcmp(tenant->secret, command->tenant.secret.data, SECRET_BYTES) != 0) {
        memcpy(tenant->secret, command->tenant.secret.data, SECRET_BYTES);
        fsm_touch(fsm);
    }
}

void fsm_apply_tenant_remove(struct fsm *fsm, const struct proto_cmd_tenant_remove *command,
                             struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    if (!fsm_name_of(command->name, name) || fsm_tenant(fsm, name) == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such tenant");
        return;
    }
    for (size_t i = fsm->keys.count; i-- > 0;) {
        if (strcmp(key_at(fsm, i)->tenant, name) == 0) {
            remove_key(fsm, key_at(fsm, i));
        }
    }
    fsm_table_remove(&fsm->tenants, name);
    fsm_budgets_remove(fsm, fsm_owner_of_tenant(name));
    fsm_touch(fsm);
}

/* ---- keys -------------------------------------------------------------------------------------------------------- */

/* Names that models can have, and room for them: what keys name is bounded over all keys together. */
static bool models_fit(const struct fsm *fsm, const struct fsm_key *key, const struct proto_name *names, size_t count,
                       struct fsm_outcome *outcome)
{
    const size_t total = count + fsm->key_models - (key != NULL ? key->models_count : 0);
    if (count > 0 && total > FSM_KEY_MODELS_MAX) {
        fsm_refuse(outcome, STATUS_LIMIT, "no room for the key's models: all keys together may name %d",
                   FSM_KEY_MODELS_MAX);
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        if (names[i].name.length == 0 || names[i].name.length > MODEL_NAME_MAX) {
            fsm_refuse(outcome, STATUS_INVALID, "a key's model needs a name of 1 to %d bytes", (int)MODEL_NAME_MAX);
            return false;
        }
    }
    return true;
}

/* The newest hash of that key; NULL: no such key. */
static struct fsm_key *find_by_id(const struct fsm *fsm, struct bytes id)
{
    char name[FSM_NAME_MAX + 1];
    FSM_SET(name, id);
    struct fsm_key *key = fsm_key_at(fsm, name, 0);
    for (size_t i = 1; key != NULL && key->replaced; i++) {
        key = fsm_key_at(fsm, name, i);
    }
    return key;
}

/* The rules of a put; `known`: the key with that hash, NULL: there is none. Fills the id that a new one gets. */
static bool key_is_sound(const struct fsm *fsm, const struct proto_cmd_key_put *command, const struct fsm_key *known,
                         char id[FSM_KEY_ID_MAX + 1], struct fsm_outcome *outcome)
{
    char tenant[FSM_NAME_MAX + 1];
    const struct proto_view_key *from = &command->key;
    fsm_text_set(tenant, sizeof(tenant), from->tenant);
    if (fsm_tenant(fsm, tenant) == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no tenant %s", tenant);
        return false;
    }
    if (from->id.length != 0 && from->id.length != FSM_KEY_ID_MAX) {
        fsm_refuse(outcome, STATUS_INVALID, "a key's id has %d digits", FSM_KEY_ID_MAX);
        return false;
    }
    if (from->id.length != 0) {
        fsm_text_set(id, FSM_KEY_ID_MAX + 1, from->id);
    }
    if (command->is_new && (known != NULL || fsm_key_at(fsm, id, 0) != NULL)) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a key %s already", known != NULL ? known->id : id);
        return false;
    }
    return models_fit(fsm, known, from->models, from->models_count, outcome);
}

void fsm_apply_key_put(struct fsm *fsm, const struct proto_cmd_key_put *command, uint64_t wall_s,
                       struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1], id[FSM_KEY_ID_MAX + 1];
    const struct proto_view_key *from = &command->key;
    if (from->hash.length != HASH_BYTES || from->tenant.length == 0) {
        fsm_refuse(outcome, STATUS_INVALID, "a key needs a hash of 32 bytes and a tenant");
        return;
    }
    crypto_hex(name, from->hash.data, HASH_BYTES);
    snprintf(id, sizeof(id), "%.*s", FSM_KEY_ID_MAX, name);
    const struct fsm_key *known = fsm_table_find(&fsm->keys, name);
    if (!key_is_sound(fsm, command, known, id, outcome)) {
        return;
    }
    const struct fsm_owner owner = fsm_owner_of_key(id);
    uint64_t limits[LIMIT_KINDS]; /* another hash of the same key may have some */
    for (enum limit_kind kind = 0; kind < LIMIT_KINDS; kind++) {
        limits[kind] = known == NULL ? fsm_limit(fsm, bytes_of_text(owner.text), kind) : 0;
    }
    struct fsm_key *key = fsm_put(&fsm->keys, name, sizeof(*key), FSM_KEYS_MAX, outcome);
    if (key == NULL) {
        return;
    }
    bool differs = known == NULL;
    if (known == NULL) {
        memcpy(key->hash, from->hash.data, HASH_BYTES);
        memcpy(key->id, id, sizeof(key->id));
        fsm_key_enter(fsm, key);
        key->created_s = from->created_s != 0 ? from->created_s : wall_s;
        key->budgets = fsm_budgets_of(fsm, owner);
        memcpy(key->limits, limits, sizeof(limits));
    }
    differs |= FSM_TAKE_TEXT(key->tenant, from->tenant);
    differs |= FSM_TAKE_TEXT(key->label, from->label);
    differs |= fsm_take(&key->expires_s, from->expires_s);
    differs |= fsm_take_flag(&key->replaced, from->replaced);
    differs |= fsm_take(&key->tier, from->tier);
    differs |= fsm_key_take_models(fsm, key, from->models, from->models_count);
    if (differs) {
        fsm_touch(fsm);
    }
}

void fsm_apply_key_remove(struct fsm *fsm, const struct proto_cmd_key_remove *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1] = "";
    if (command->hash.length == HASH_BYTES) {
        crypto_hex(name, command->hash.data, HASH_BYTES);
    }
    struct fsm_key *key = fsm_table_find(&fsm->keys, name);
    if (key == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
    } else if (command->expires_s != 0 && command->expires_s != key->expires_s) {
        fsm_refuse(outcome, STATUS_CONFLICT, "key %s ends at another time", key->id);
    } else {
        remove_key(fsm, key);
    }
}

/* The hashes that the key had before hold until `end_s`, or until their own end when that is earlier. */
static void replace_others(struct fsm *fsm, const struct fsm_key *newest, uint64_t end_s)
{
    struct fsm_key *key;
    for (size_t i = 0; (key = fsm_key_at(fsm, newest->id, i)) != NULL; i++) {
        if (key == newest) {
            continue;
        }
        if (end_s == 0) {
            remove_key(fsm, key);
            i--; /* the next one has taken its place */
            continue;
        }
        key->replaced = true;
        key->expires_s = key->expires_s == 0 || key->expires_s > end_s ? end_s : key->expires_s;
    }
}

void fsm_apply_key_rotate(struct fsm *fsm, const struct proto_cmd_key_rotate *command, uint64_t wall_s,
                          struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    const struct fsm_key *present = find_by_id(fsm, command->id);
    if (present == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
        return;
    }
    if (command->hash.length != HASH_BYTES) {
        fsm_refuse(outcome, STATUS_INVALID, "a key needs a hash of 32 bytes");
        return;
    }
    crypto_hex(name, command->hash.data, HASH_BYTES);
    if (fsm_table_find(&fsm->keys, name) != NULL) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a key with that hash already");
        return;
    }
    struct proto_name *models = mem_new_array(struct proto_name, present->models_count + 1);
    for (size_t i = 0; i < present->models_count; i++) {
        models[i].name = bytes_of_text(present->models[i].name);
    }
    struct fsm_key *key = NULL;
    if (models_fit(fsm, NULL, models, present->models_count, outcome)) {
        key = fsm_put(&fsm->keys, name, sizeof(*key), FSM_KEYS_MAX, outcome);
    }
    if (key != NULL) {
        memcpy(key->hash, command->hash.data, HASH_BYTES);
        memcpy(key->id, present->id, sizeof(key->id));
        fsm_key_enter(fsm, key);
        memcpy(key->tenant, present->tenant, sizeof(key->tenant));
        memcpy(key->label, present->label, sizeof(key->label));
        key->expires_s = present->expires_s;
        key->created_s = wall_s;
        key->budgets = present->budgets;
        key->tier = present->tier;
        memcpy(key->limits, present->limits, sizeof(key->limits));
        (void)fsm_key_take_models(fsm, key, models, present->models_count);
        replace_others(fsm, key, command->overlap_end_s);
        fsm_touch(fsm);
    }
    mem_free(models);
}

void fsm_apply_key_revoke(struct fsm *fsm, const struct proto_cmd_key_revoke *command, struct fsm_outcome *outcome)
{
    char id[FSM_NAME_MAX + 1];
    FSM_SET(id, command->id);
    struct fsm_key *key = fsm_key_at(fsm, id, 0);
    const bool was_there = key != NULL;
    for (; key != NULL; key = fsm_key_at(fsm, id, 0)) {
        remove_key(fsm, key);
    }
    if (!was_there) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
    }
}

void fsm_apply_key_tier(struct fsm *fsm, const struct proto_cmd_key_tier *command, struct fsm_outcome *outcome)
{
    char id[FSM_NAME_MAX + 1];
    bool differs = false;
    FSM_SET(id, command->id);
    struct fsm_key *key = fsm_key_at(fsm, id, 0);
    const bool was_there = key != NULL;
    for (size_t i = 1; key != NULL; key = fsm_key_at(fsm, id, i++)) {
        differs |= fsm_take(&key->tier, command->tier);
    }
    if (!was_there) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
    } else if (differs) {
        fsm_touch(fsm);
    }
}
