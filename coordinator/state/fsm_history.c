/* coordinator/state/fsm_history.c: the last changes of what operators want: who made them, and what the things that they touched
 * were before, so that a change can be shown and taken back.
 *
 * Hashes of keys and secrets of tenants are not kept: what was revoked stays so. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/map.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_view.h"

enum { THINGS_MAX = 32768, LOOK_ARENA_BYTES = 64 << 20, CHANGE_ARENA_BYTES = 1 << 20 };

/* What a command touches, each thing once. */
struct looking {
    const struct fsm *fsm;
    struct arena arena;
    struct map known; /* by kind and name */
    struct proto_past_thing *things;
    size_t count, capacity;
};

/* ---- things as they are ------------------------------------------------------------------------------------------ */

static void add_budgets(struct looking *looking, struct fsm_owner owner, struct proto_past_thing *thing)
{
    thing->budgets = fsm_view_room(&looking->arena, PURSE_KINDS, sizeof(*thing->budgets));
    for (enum purse_kind kind = PURSE_DAY; kind < PURSE_KINDS; kind++) {
        const struct fsm_budget *budget = fsm_budget(looking->fsm, bytes_of_text(owner.text), kind);
        if (budget != NULL) {
            thing->budgets[thing->budgets_count++] =
                (struct proto_kept_budget){.owner = bytes_of_text(budget->owner), .kind = kind, .limit = budget->limit};
        }
    }
}

static void add_alert(const struct looking *looking, const char *owner, struct proto_past_thing *thing)
{
    const struct fsm_alert *alert = fsm_table_find(&looking->fsm->alerts, owner);
    thing->alert_url = alert != NULL ? bytes_of_text(alert->url) : (struct bytes){0};
}

/* What it has of budgets. */
static void add_money(struct looking *looking, struct fsm_owner owner, struct proto_past_thing *thing)
{
    add_budgets(looking, owner, thing);
    add_alert(looking, owner.text, thing);
}

/* The newest hash of the key; NULL: it has none. */
static const struct fsm_key *find_key(const struct fsm *fsm, const char *id)
{
    const struct fsm_key *key = fsm_key_at(fsm, id, 0);
    for (size_t i = 1; key != NULL && key->replaced; i++) {
        key = fsm_key_at(fsm, id, i);
    }
    return key;
}

static void fill(struct looking *looking, const char *name, struct proto_past_thing *thing)
{
    const struct fsm_model *model = thing->thing == PROTO_THING_MODEL ? fsm_model(looking->fsm, name) : NULL;
    const struct fsm_tenant *tenant = thing->thing == PROTO_THING_TENANT ? fsm_tenant(looking->fsm, name) : NULL;
    const struct fsm_key *key = thing->thing == PROTO_THING_KEY ? find_key(looking->fsm, name) : NULL;
    const struct fsm_node *node = thing->thing == PROTO_THING_NODE ? fsm_node(looking->fsm, name) : NULL;
    thing->existed = model != NULL || tenant != NULL || key != NULL || node != NULL;
    if (model != NULL) {
        thing->model = *model->spec;
    } else if (tenant != NULL) {
        thing->tenant = fsm_view_tenant(tenant);
        thing->tenant.secret = (struct bytes){0};
        add_money(looking, fsm_owner_of_tenant(name), thing);
    } else if (key != NULL) {
        thing->key = fsm_view_key(key, &looking->arena);
        thing->key.hash = (struct bytes){0};
        add_money(looking, fsm_owner_of_key(name), thing);
    } else if (node != NULL) {
        thing->price_hour = node->price_hour;
        thing->labels = fsm_labels_told(&node->labels, &looking->arena);
        thing->labels_count = node->labels.count;
        thing->copies = node->copies;
    } else if (thing->thing == PROTO_THING_DEFAULTS) {
        add_alert(looking, FSM_EVERYBODY, thing);
        thing->existed = thing->alert_url.length > 0;
    }
}

static void touch(struct looking *looking, enum proto_thing kind, struct bytes name)
{
    char text[FSM_NAME_MAX + 2] = {(char)('0' + kind)};
    if (name.length == 0 || name.length > FSM_NAME_MAX || looking->count == THINGS_MAX) {
        return; /* no command with such a name is applied */
    }
    memcpy(text + 1, name.data, name.length);
    if (map_get(&looking->known, bytes_of_text(text)) != NULL) {
        return;
    }
    if (looking->count == looking->capacity) {
        looking->capacity = looking->capacity == 0 ? 4 : 2 * looking->capacity;
        looking->things = mem_realloc_array(looking->things, looking->capacity, sizeof(*looking->things));
    }
    struct proto_past_thing *thing = &looking->things[looking->count++];
    const char *kept = arena_strndup(&looking->arena, text + 1, name.length);
    CHECK(kept != NULL && map_put(&looking->known, bytes_of_text(text), looking) == STATUS_OK);
    *thing = (struct proto_past_thing){.thing = kind, .name = bytes_of_text(kept)};
    fill(looking, kept, thing);
}

/* ---- what commands touch ----------------------------------------------------------------------------------------- */

/* "tenant/NAME" or "key/ID". */
static void touch_owner(struct looking *looking, struct bytes owner)
{
    const bool is_key = owner.length > 4 && memcmp(owner.data, "key/", 4) == 0;
    const size_t prefix = is_key ? 4 : 7;
    if (owner.length > prefix) {
        touch(looking, is_key ? PROTO_THING_KEY : PROTO_THING_TENANT,
              bytes_of(owner.data + prefix, owner.length - prefix));
    }
}

/* By a hash, which may be one of a key that has another id. */
static void touch_hash(struct looking *looking, struct bytes hash, struct bytes id)
{
    char name[FSM_NAME_MAX + 1];
    if (hash.length != CRYPTO_HASH_BYTES) {
        return;
    }
    crypto_hex(name, hash.data, hash.length);
    const struct fsm_key *key = fsm_table_find(&looking->fsm->keys, name);
    touch(looking, PROTO_THING_KEY,
          key != NULL      ? bytes_of_text(key->id)
          : id.length != 0 ? id
                           : bytes_of(name, FSM_KEY_ID_MAX));
}

static void touch_tenant_with_keys(struct looking *looking, struct bytes name)
{
    touch(looking, PROTO_THING_TENANT, name);
    for (size_t i = 0; i < looking->fsm->keys.count; i++) {
        const struct fsm_key *key = FSM_AT(looking->fsm->keys, fsm_key, i);
        if (bytes_equal(bytes_of_text(key->tenant), name)) {
            touch(looking, PROTO_THING_KEY, bytes_of_text(key->id));
        }
    }
}

static void look_at(struct looking *looking, const struct proto_message *command)
{
    const union proto_any *any = &command->any;
    switch ((int)command->opcode) {
    case PROTO_CMD_MODEL_PUT:
        touch(looking, PROTO_THING_MODEL, any->cmd_model_put.model.name);
        break;
    case PROTO_CMD_MODEL_REMOVE:
        touch(looking, PROTO_THING_MODEL, any->cmd_model_remove.name);
        break;
    case PROTO_CMD_TENANT_PUT:
        touch(looking, PROTO_THING_TENANT, any->cmd_tenant_put.tenant.name);
        break;
    case PROTO_CMD_TENANT_REMOVE:
        touch_tenant_with_keys(looking, any->cmd_tenant_remove.name);
        break;
    case PROTO_CMD_KEY_PUT:
        touch_hash(looking, any->cmd_key_put.key.hash, any->cmd_key_put.key.id);
        break;
    case PROTO_CMD_KEY_REMOVE:
        touch_hash(looking, any->cmd_key_remove.hash, (struct bytes){0});
        break;
    case PROTO_CMD_KEY_ROTATE:
        touch(looking, PROTO_THING_KEY, any->cmd_key_rotate.id);
        break;
    case PROTO_CMD_KEY_REVOKE:
        touch(looking, PROTO_THING_KEY, any->cmd_key_revoke.id);
        break;
    case PROTO_CMD_KEY_TIER:
        touch(looking, PROTO_THING_KEY, any->cmd_key_tier.id);
        break;
    case PROTO_CMD_NODE_PRICE:
        touch(looking, PROTO_THING_NODE, any->cmd_node_price.name);
        break;
    case PROTO_CMD_NODE_LABELS:
        touch(looking, PROTO_THING_NODE, any->cmd_node_labels.name);
        break;
    case PROTO_CMD_NODE_COPIES:
        touch(looking, PROTO_THING_NODE, any->cmd_node_copies.name);
        break;
    case PROTO_CMD_BUDGET_PUT:
        touch_owner(looking, any->cmd_budget_put.owner);
        break;
    case PROTO_CMD_BUDGET_REMOVE:
        touch_owner(looking, any->cmd_budget_remove.owner);
        break;
    case PROTO_CMD_LIMIT_PUT:
        touch_owner(looking, any->cmd_limit_put.owner);
        break;
    case PROTO_CMD_ALERT_PUT:
        if (any->cmd_alert_put.alert.owner.length > 0) {
            touch_owner(looking, any->cmd_alert_put.alert.owner);
        } else {
            touch(looking, PROTO_THING_DEFAULTS, bytes_of_text(FSM_EVERYBODY));
        }
        break;
    default:
        break;
    }
}

static void look_at_all(struct looking *looking, const struct proto_cmd_apply *apply)
{
    for (size_t i = 0; i < apply->changes_count; i++) {
        struct arena arena;
        struct proto_message message;
        arena_init(&arena, CHANGE_ARENA_BYTES);
        if (proto_decode(apply->changes[i].command, &arena, &message, NULL) == STATUS_OK) {
            look_at(looking, &message);
        }
        arena_free(&arena);
    }
}

bool fsm_past_take(const struct fsm *fsm, const struct proto_message *command, struct buf *past)
{
    /* Snapshots of level 0 have no history, and states must not depend on who restored one. */
    if (fsm->level == 0 || (!fsm_is_wish(command->opcode) && command->opcode != PROTO_CMD_APPLY)) {
        return false;
    }
    struct looking looking = {.fsm = fsm};
    arena_init(&looking.arena, LOOK_ARENA_BYTES);
    map_init(&looking.known, THINGS_MAX);
    if (command->opcode == PROTO_CMD_APPLY) {
        look_at_all(&looking, &command->any.cmd_apply);
    } else {
        look_at(&looking, command);
    }
    const struct proto_past message = {.things = looking.things, .things_count = looking.count};
    buf_init(past, FSM_PAST_BYTES_MAX);
    if (proto_encode(past, PROTO_PAST, &message, NULL) != STATUS_OK) { /* too much: that it happened is kept */
        buf_free(past);
        buf_init(past, FSM_PAST_BYTES_MAX);
    }
    map_free(&looking.known);
    arena_free(&looking.arena);
    mem_free(looking.things);
    return true;
}

/* ---- the history ------------------------------------------------------------------------------------------------- */

static void drop_oldest(struct fsm *fsm)
{
    fsm->history_from = fsm->history[0].index;
    fsm->history_bytes -= fsm->history[0].past.length;
    buf_free(&fsm->history[0].past);
    memmove(&fsm->history[0], &fsm->history[1], --fsm->history_count * sizeof(*fsm->history));
}

static struct fsm_change *add_change(struct fsm *fsm, struct bytes past)
{
    if (fsm->history == NULL) {
        fsm->history = mem_new_array(struct fsm_change, FSM_HISTORY_MAX);
    }
    while (fsm->history_count == FSM_HISTORY_MAX || fsm->history_bytes + past.length > FSM_HISTORY_BYTES_MAX) {
        drop_oldest(fsm);
    }
    struct fsm_change *change = &fsm->history[fsm->history_count++];
    *change = (struct fsm_change){0};
    buf_init(&change->past, FSM_PAST_BYTES_MAX);
    buf_append_bytes(&change->past, past);
    fsm->history_bytes += past.length;
    return change;
}

void fsm_history_add(struct fsm *fsm, const struct fsm_entry *entry, const char *command, struct buf *past)
{
    if (fsm->wanted_index == fsm->index) {
        struct fsm_change *change = add_change(fsm, buf_bytes(past));
        change->index = fsm->index;
        change->wall_s = entry->wall_s;
        snprintf(change->who, sizeof(change->who), "%s", entry->who);
        snprintf(change->command, sizeof(change->command), "%s", command);
    }
    buf_free(past);
}

struct proto_kept_change *fsm_history_told(const struct fsm *fsm, struct arena *arena)
{
    struct proto_kept_change *list = fsm_view_room(arena, fsm->history_count, sizeof(*list));
    for (size_t i = 0; i < fsm->history_count; i++) {
        const struct fsm_change *from = &fsm->history[i];
        list[i] = (struct proto_kept_change){.index = from->index,
                                             .wall_s = from->wall_s,
                                             .who = bytes_of_text(from->who),
                                             .command = bytes_of_text(from->command),
                                             .past = buf_bytes(&from->past)};
    }
    return list;
}

bool fsm_history_take(struct fsm *fsm, const struct proto_kept_change *from)
{
    if (fsm->history_count == FSM_HISTORY_MAX || fsm->history_bytes + from->past.length > FSM_HISTORY_BYTES_MAX) {
        return false;
    }
    struct fsm_change *change = add_change(fsm, from->past);
    change->index = from->index;
    change->wall_s = from->wall_s;
    FSM_SET(change->who, from->who);
    FSM_SET(change->command, from->command);
    return true;
}

void fsm_history_free(struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->history_count; i++) {
        buf_free(&fsm->history[i].past);
    }
    mem_free(fsm->history);
    fsm->history = NULL;
    fsm->history_count = fsm->history_bytes = 0;
}
