/* coordinator/state/fsm_access.c: the commands about tenants and their keys.
 *
 * People call a key by its id, the first digits of its first hash. A key that was rotated has several hashes for a
 * while, each an item of its own with the same id; all but the newest are `replaced` and have an end. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "base/mem.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/levels.h"
#include "proto/people.h"
#include "proto/tenant_settings.h"

enum { HASH_BYTES = FSM_KEY_HASH_BYTES, SECRET_BYTES = 32, MODEL_NAME_MAX = 96 };

static void put_key(struct fsm *fsm, const struct fsm_key *key)
{
    if (fsm_keys_put(&fsm->keys, key, fsm->index)) {
        fsm_touch(fsm);
    }
}

/* Removes one hash. A key's budgets are removed with its last hash. */
void fsm_key_forget(struct fsm *fsm, const struct fsm_key *key)
{
    char id[FSM_KEY_ID_MAX + 1];
    const bool has_budgets = key->budgets != 0 || fsm->level >= FSM_TIDY_LEVEL; /* or only their alerts' address */
    memcpy(id, key->id, sizeof(id));
    fsm_label_keep(fsm, key);
    fsm_deny(fsm, denials_mark_key(bytes_of(key->hash, HASH_BYTES)));
    fsm_keys_remove(&fsm->keys, key, fsm->index);
    if (has_budgets && fsm_keys_of_id(&fsm->keys, id, 0) == NULL) {
        fsm_budgets_remove(fsm, fsm_owner_of_key(id));
    }
    if (fsm->allowances.count > 0 && fsm_keys_of_id(&fsm->keys, id, 0) == NULL) {
        fsm_allowances_remove(fsm, fsm_owner_of_key(id));
    }
    fsm_touch(fsm);
}

/* Ends one secret. A personal key stays behind without one, so that its owner's next secret has the same bounds. */
static void end_secret(struct fsm *fsm, const struct fsm_key *key)
{
    if (key->state == PROTO_KEY_ENDED) {
        return;
    }
    if (key->origin == PROTO_ORIGIN_PERSON && !key->replaced && fsm->level >= PEOPLE_RECORDS_LEVEL) {
        struct fsm_key ended = *key;
        ended.state = PROTO_KEY_ENDED;
        people_key_hash(PROTO_ORIGIN_PERSON, bytes_of_text(key->id), bytes_of(key->hash, HASH_BYTES), ended.hash);
        put_key(fsm, &ended);
    }
    fsm_key_forget(fsm, key);
}

/* One of the key's hashes that has a secret; NULL: there is none. */
static const struct fsm_key *any_secret(const struct fsm *fsm, const char *id)
{
    const struct fsm_key *key = fsm_keys_of_id(&fsm->keys, id, 0);
    for (size_t i = 1; key != NULL && key->state == PROTO_KEY_ENDED; i++) {
        key = fsm_keys_of_id(&fsm->keys, id, i);
    }
    return key;
}

struct fsm_revoked_room fsm_secrets_room(const struct fsm *fsm)
{
    return fsm_revoked_room(fsm->level, (size_t)CAPACITY_REVOKED >> fsm->scale_down,
                            (size_t)CAPACITY_ROTATED >> fsm->scale_down);
}

/* Remembers that this secret may never return. A part of a cmd_apply does not count: a key that `apply --prune` has removed
 * returns with its file, unless its tenant went too. The list therefore needs no rollback when a cmd_apply is refused. */
static void revoke_secret(struct fsm *fsm, const struct fsm_key *key, enum fsm_secret_end end,
                          const struct fsm_entry *entry)
{
    if (entry->who != NULL && fsm->level >= PROTO_FIELD_LEVEL(snapshot_part, revoked)) {
        fsm_revoked_add(&fsm->revoked, key->hash, end, fsm_secrets_room(fsm));
    }
}

/* ---- tenants ----------------------------------------------------------------------------------------------------- */

void fsm_tenants_free(struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->tenants.count; i++) {
        mem_free(FSM_AT(fsm->tenants, fsm_tenant, i)->spec);
    }
    fsm_table_free(&fsm->tenants);
}

/* The texts of `after` may be those of the record that it replaces. */
static void change_tenant(struct fsm *fsm, struct fsm_tenant *tenant, const struct proto_view_tenant *after)
{
    struct proto_view_tenant *before = tenant->spec;
    tenant->spec = settings_clone_tenant(after);
    mem_free(before);
    fsm_touch(fsm);
}

void fsm_apply_tenant_put(struct fsm *fsm, const struct proto_cmd_tenant_put *command, const struct fsm_entry *entry,
                          struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    if (!fsm_name_of(command->tenant.name, name) || strcmp(name, FSM_NO_TENANT) == 0 ||
        command->tenant.secret.length != SECRET_BYTES) {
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
    const uint64_t created_s = command->tenant.created_s != 0 ? command->tenant.created_s : entry->wall_s;
    struct proto_view_tenant after = is_there ? *tenant->spec
                                              : (struct proto_view_tenant){.name = command->tenant.name,
                                                                           .created_s = created_s,
                                                                           .from_api = command->tenant.from_api};
    if (!bytes_equal(after.secret, command->tenant.secret)) {
        after.secret = command->tenant.secret;
        change_tenant(fsm, tenant, &after);
    }
}

void fsm_apply_tenant_target(struct fsm *fsm, const struct proto_cmd_tenant_target *command,
                             struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_tenant *tenant = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->tenants, name) : NULL;
    if (tenant == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such tenant");
        return;
    }
    const char *fault = command->within.length > 0 ? labels_fault(command->within) : NULL;
    if (fault != NULL) {
        fsm_refuse(outcome, STATUS_INVALID, "%.*s %s", (int)command->within.length, (const char *)command->within.data,
                   fault);
        return;
    }
    for (const struct tenant_setting *row = tenant_settings; row < tenant_settings + tenant_settings_count; row++) {
        struct proto_view_tenant after = *tenant->spec;
        if (tenant_setting_take(row, command, &after) && !setting_equal(&row->field, &after, tenant->spec)) {
            change_tenant(fsm, tenant, &after);
        }
    }
}

void fsm_tenant_secrets(const struct fsm *fsm, struct bytes tenant, struct buf *hashes)
{
    size_t count;
    const struct fsm_key **keys = fsm_keys_of_tenant(&fsm->keys, tenant, &count);
    for (size_t i = 0; i < count; i++) {
        if (keys[i]->origin < PROTO_ORIGIN_PERSON && keys[i]->claims.length == 0) {
            buf_append(hashes, keys[i]->hash, HASH_BYTES);
        }
    }
    mem_free((void *)keys);
}

void fsm_secrets_revoke(struct fsm *fsm, struct bytes hashes)
{
    for (size_t at = 0; fsm->level >= PEOPLE_RECORDS_LEVEL && at < hashes.length; at += HASH_BYTES) {
        if (fsm_keys_find(&fsm->keys, bytes_of(hashes.data + at, HASH_BYTES)) == NULL) { /* else it has moved */
            fsm_revoked_add(&fsm->revoked, hashes.data + at, FSM_REVOKED, fsm_secrets_room(fsm));
        }
    }
}

void fsm_apply_tenant_remove(struct fsm *fsm, const struct proto_cmd_tenant_remove *command,
                             const struct fsm_entry *entry, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    if (!fsm_name_of(command->name, name) || fsm_tenant(fsm, name) == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such tenant");
        return;
    }
    size_t count;
    const struct fsm_key **keys = fsm_keys_of_tenant(&fsm->keys, command->name, &count);
    struct buf secrets;
    buf_init(&secrets, PROTO_STATE_BYTES_MAX);
    fsm_tenant_secrets(fsm, command->name, &secrets);
    if (fsm_tenant(fsm, name)->spec->from_api) {
        buf_append_bytes(&secrets, people_removal_mark(command->name, (uint8_t[HASH_BYTES]){0}));
    }
    while (count > 0) {
        fsm_key_forget(fsm, keys[--count]);
    }
    if (entry->who != NULL) { /* a cmd_apply does so itself, once none of its parts can be refused */
        fsm_secrets_revoke(fsm, buf_bytes(&secrets));
    }
    buf_free(&secrets);
    mem_free(keys);
    mem_free(fsm_tenant(fsm, name)->spec);
    fsm_table_remove(&fsm->tenants, name);
    fsm_budgets_remove(fsm, fsm_owner_of_tenant(name));
    fsm_allowances_remove(fsm, fsm_owner_of_tenant(name));
    fsm_touch(fsm);
}

/* ---- keys -------------------------------------------------------------------------------------------------------- */

/* Whether the key's model names are valid and fit. Their number is limited across all keys. */
static bool models_fit(const struct fsm *fsm, const struct fsm_key *key, const struct proto_name *names, size_t count,
                       struct fsm_outcome *outcome)
{
    const size_t total = count + fsm->keys.models - (key != NULL ? key->models_count : 0);
    if (count > 0 && total > capacity_key_models(fsm->level)) {
        fsm_refuse(outcome, STATUS_LIMIT, "no room for the key's models: all keys together may name %zu",
                   capacity_key_models(fsm->level));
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

/* Whether there is room for another hash. */
static bool key_fits(const struct fsm *fsm, struct bytes hash, struct fsm_outcome *outcome)
{
    char name[2 * HASH_BYTES + 1];
    if (fsm->keys.count < capacity_keys(fsm->level)) {
        return true;
    }
    if (fsm->level >= 2) {
        fsm_refuse(outcome, STATUS_LIMIT, "a cluster can have at most %d API keys: revoke some first", CAPACITY_KEYS);
    } else {
        crypto_hex(name, hash.data, hash.length);
        fsm_refuse(outcome, STATUS_LIMIT, "no room for %s: there are %zu already", name, fsm->keys.count);
    }
    return false;
}

/* Validates a put and fills in the id for a new key. `known`: the stored key with that hash, or NULL. */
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
    if (command->is_new && (known != NULL || fsm_keys_of_id(&fsm->keys, id, 0) != NULL)) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a key %s already", known != NULL ? known->id : id);
        return false;
    }
    const bool is_in_overlap = known != NULL && from->replaced && from->expires_s == known->expires_s;
    if (fsm_revoked_has(&fsm->revoked, from->hash) && !is_in_overlap) {
        fsm_refuse(outcome, STATUS_INVALID, "the secret of key %s was revoked or rotated: remove it from the file", id);
        return false;
    }
    return models_fit(fsm, known, from->models, from->models_count, outcome) &&
           (known != NULL || key_fits(fsm, from->hash, outcome));
}

/* Only fsm_people.c makes people's keys, and they stay in their tenant. */
void fsm_apply_key_put(struct fsm *fsm, const struct proto_cmd_key_put *command, const struct fsm_entry *entry,
                       struct fsm_outcome *outcome)
{
    char id[FSM_KEY_ID_MAX + 1];
    const struct proto_view_key *from = &command->key;
    const struct fsm_key *known = fsm_keys_find(&fsm->keys, from->hash);
    const struct fsm_key *same =
        known != NULL ? known : fsm_keys_of_id(&fsm->keys, bytes_to_text(id, sizeof(id), from->id), 0);
    const bool is_peoples = same != NULL && same->origin >= PROTO_ORIGIN_PERSON;
    if (from->origin >= PROTO_ORIGIN_PERSON || from->person.length + from->group.length > 0 ||
        (is_peoples && (known == NULL || !bytes_is(from->tenant, known->tenant)))) {
        fsm_refuse(outcome, STATUS_INVALID, "people get their keys by signing in");
    } else if ((from->issuer.length > 0) != (from->claims.length > 0)) {
        fsm_refuse(outcome, STATUS_INVALID, "a key needs both an issuer and claims, or neither");
    } else {
        fsm_key_store(fsm, command, entry, outcome);
    }
}

void fsm_key_store(struct fsm *fsm, const struct proto_cmd_key_put *command, const struct fsm_entry *entry,
                   struct fsm_outcome *outcome)
{
    const struct proto_view_key *from = &command->key;
    if (from->hash.length != HASH_BYTES || from->tenant.length == 0) {
        fsm_refuse(outcome, STATUS_INVALID, "a key needs a hash of 32 bytes and a tenant");
        return;
    }
    struct fsm_key key = {.created_s = from->created_s != 0 ? from->created_s : entry->wall_s,
                          .maker = from->origin == PROTO_ORIGIN_API ? entry->person : (struct bytes){0},
                          .origin = from->origin,
                          .person = from->person,
                          .group = from->group};
    memcpy(key.hash, from->hash.data, HASH_BYTES);
    crypto_hex(key.id, key.hash, FSM_KEY_ID_MAX / 2);
    const struct fsm_key *known = fsm_keys_find(&fsm->keys, from->hash);
    if (!key_is_sound(fsm, command, known, key.id, outcome)) {
        return;
    }
    const struct fsm_key *sibling = fsm_keys_of_id(&fsm->keys, key.id, 0);
    if (known != NULL) {
        key = *known;
    } else if (sibling != NULL) { /* another hash of the same key */
        key.budgets = fsm_budgets_of(fsm, fsm_owner_of_key(key.id));
        memcpy(key.limits, sibling->limits, sizeof(key.limits));
        key.grace = sibling->grace;
    }
    FSM_SET(key.tenant, from->tenant);
    FSM_SET(key.label, from->label);
    key.expires_s = from->expires_s;
    key.replaced = from->replaced;
    key.tier = from->tier;
    key.scope = from->scope;
    key.issuer = from->issuer;
    key.claims = from->claims;
    key.models = from->models;
    key.models_count = from->models_count;
    put_key(fsm, &key);
}

void fsm_apply_key_remove(struct fsm *fsm, const struct proto_cmd_key_remove *command, const struct fsm_entry *entry,
                          struct fsm_outcome *outcome)
{
    const struct fsm_key *key = fsm_keys_find(&fsm->keys, command->hash);
    if (key == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
    } else if (command->expires_s != 0 && command->expires_s != key->expires_s) {
        fsm_refuse(outcome, STATUS_CONFLICT, "key %s ends at another time", key->id);
    } else {
        if (key->replaced) { /* it may have been rotated at an earlier format level */
            revoke_secret(fsm, key, FSM_ROTATED, entry);
        }
        end_secret(fsm, key);
    }
}

/* The hashes that the key had before hold until `end_s`, or until their own end when that is earlier. */
static void replace_others(struct fsm *fsm, const struct fsm_key *newest, uint64_t end_s)
{
    const struct fsm_key *key;
    for (size_t i = 0; (key = fsm_keys_of_id(&fsm->keys, newest->id, i)) != NULL; i++) {
        if (memcmp(key->hash, newest->hash, HASH_BYTES) == 0) {
            continue;
        }
        if (end_s == 0) {
            fsm_key_forget(fsm, key);
            i--; /* the next one has taken its place */
            continue;
        }
        struct fsm_key former = *key;
        former.replaced = true;
        former.expires_s = key->expires_s == 0 || key->expires_s > end_s ? end_s : key->expires_s;
        put_key(fsm, &former);
    }
}

void fsm_apply_key_rotate(struct fsm *fsm, const struct proto_cmd_key_rotate *command, const struct fsm_entry *entry,
                          struct fsm_outcome *outcome)
{
    char id[FSM_NAME_MAX + 1];
    FSM_SET(id, command->id);
    const struct fsm_key *present = fsm_keys_newest(&fsm->keys, id);
    if (present == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
        return;
    }
    if (present->claims.length > 0 || present->origin == PROTO_ORIGIN_MEMBERS) {
        fsm_refuse(outcome, STATUS_INVALID, "key %s stands for tokens, and has no secret to rotate", id);
        return;
    }
    if (command->hash.length != HASH_BYTES) {
        fsm_refuse(outcome, STATUS_INVALID, "a key needs a hash of 32 bytes");
        return;
    }
    if (fsm_keys_find(&fsm->keys, command->hash) != NULL || fsm_revoked_has(&fsm->revoked, command->hash)) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a key with that hash already");
        return;
    }
    if (models_fit(fsm, NULL, present->models, present->models_count, outcome) &&
        key_fits(fsm, command->hash, outcome)) {
        revoke_secret(fsm, present, FSM_ROTATED, entry);
        struct fsm_key key = *present;
        memcpy(key.hash, command->hash.data, HASH_BYTES);
        key.created_s = entry->wall_s;
        key.maker = key.origin < PROTO_ORIGIN_PERSON ? entry->person : key.maker;
        put_key(fsm, &key);
        replace_others(fsm, &key, command->overlap_end_s);
    }
}

void fsm_apply_key_revoke(struct fsm *fsm, const struct proto_cmd_key_revoke *command, const struct fsm_entry *entry,
                          struct fsm_outcome *outcome)
{
    char id[FSM_NAME_MAX + 1];
    FSM_SET(id, command->id);
    const struct fsm_key *key = any_secret(fsm, id);
    if (key == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
    }
    for (; key != NULL; key = any_secret(fsm, id)) {
        revoke_secret(fsm, key, FSM_REVOKED, entry);
        end_secret(fsm, key);
    }
}

void fsm_apply_secrets_keep(struct fsm *fsm, const struct proto_cmd_secrets_keep *command, struct fsm_outcome *outcome)
{
    (void)outcome;
    for (size_t i = 0; i < command->secrets_count; i++) {
        fsm_revoked_make_newest(&fsm->revoked, command->secrets[i].hash);
    }
}

/* Applies the change to every hash of a key. A NULL `tier` or `scope` leaves that field unchanged. */
static void change_key(struct fsm *fsm, struct bytes named, const uint64_t *tier, const uint64_t *scope,
                       struct fsm_outcome *outcome)
{
    char id[FSM_NAME_MAX + 1];
    FSM_SET(id, named);
    const struct fsm_key *key = fsm_keys_of_id(&fsm->keys, id, 0);
    if (key == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
    }
    for (size_t i = 1; key != NULL; key = fsm_keys_of_id(&fsm->keys, id, i++)) {
        struct fsm_key changed = *key;
        changed.tier = tier != NULL ? *tier : key->tier;
        changed.scope = scope != NULL ? *scope : key->scope;
        put_key(fsm, &changed);
    }
}

/* A rotated secret never lives longer than it was going to, nor longer than its key. */
void fsm_apply_key_set(struct fsm *fsm, const struct proto_cmd_key_set *command, struct fsm_outcome *outcome)
{
    char id[FSM_KEY_ID_MAX + 1];
    const struct proto_view_key *from = &command->key;
    const struct fsm_key *key;
    size_t hashes = 0;
    FSM_SET(id, command->id);
    while (fsm_keys_of_id(&fsm->keys, id, hashes) != NULL) {
        hashes++;
    }
    if (hashes == 0) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
    } else if (models_fit(fsm, NULL, from->models, from->models_count, outcome) &&
               fsm->keys.models + hashes * from->models_count > capacity_key_models(fsm->level)) {
        fsm_refuse(outcome, STATUS_LIMIT, "no room for the models of the key's rotated secrets");
    }
    for (size_t i = 0; outcome->status == STATUS_OK && (key = fsm_keys_of_id(&fsm->keys, id, i)) != NULL; i++) {
        struct fsm_key changed = *key;
        if (command->sets_label) {
            FSM_SET(changed.label, from->label);
        }
        if (command->sets_models) {
            changed.models = from->models;
            changed.models_count = from->models_count;
        }
        if (command->sets_expiry && (!key->replaced || (from->expires_s != 0 && from->expires_s < key->expires_s))) {
            changed.expires_s = from->expires_s;
            changed.has_fixed_expiry =
                key->origin == PROTO_ORIGIN_PERSON && from->expires_s != 0 && fsm->level >= PEOPLE_RECORDS_LEVEL;
        }
        put_key(fsm, &changed);
    }
}

void fsm_apply_key_tier(struct fsm *fsm, const struct proto_cmd_key_tier *command, struct fsm_outcome *outcome)
{
    change_key(fsm, command->id, &command->tier, NULL, outcome);
}

void fsm_apply_key_scope(struct fsm *fsm, const struct proto_cmd_key_scope *command, struct fsm_outcome *outcome)
{
    change_key(fsm, command->id, NULL, &command->scope, outcome);
}

void fsm_apply_owner_set(struct fsm *fsm, const struct proto_cmd_owner_set *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    FSM_SET(name, command->name);
    const struct fsm_tenant *tenant = command->is_key ? NULL : fsm_tenant(fsm, name);
    const struct fsm_key *key = command->is_key ? fsm_keys_of_id(&fsm->keys, name, 0) : NULL;
    if (tenant != NULL) {
        tenant->spec->from_api = command->to_api;
        fsm_touch(fsm);
        return;
    }
    if (key == NULL || key->origin >= PROTO_ORIGIN_PERSON) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such tenant or service key");
        return;
    }
    for (size_t i = 1; key != NULL; key = fsm_keys_of_id(&fsm->keys, name, i++)) {
        struct fsm_key changed = *key;
        changed.origin = command->to_api ? PROTO_ORIGIN_API : PROTO_ORIGIN_OPERATOR;
        put_key(fsm, &changed);
    }
}

void fsm_apply_key_unblock(struct fsm *fsm, const struct proto_cmd_key_unblock *command, struct fsm_outcome *outcome)
{
    FSM_SET(outcome->unblocked, command->id);
    if (fsm_keys_of_id(&fsm->keys, outcome->unblocked, 0) == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such key");
    }
}
