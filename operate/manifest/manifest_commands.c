/* operate/manifest/manifest_commands.c: changes as the commands that operators give one by one, in an order in which each can be done:
 * first goes what goes, models give names up before others take them, tenants are there before their keys. See
 * manifest_changes.h. */
#include <stdio.h>
#include <stdlib.h>

#include "base/arena.h"
#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "operate/key_secret.h"
#include "operate/manifest/manifest_changes.h"
#include "proto/people.h"
#include "proto/tenant_settings.h"

/* An operator's command has 1,044,480 bytes at most, and each that stands in a cmd_apply takes a few besides its own. */
enum { FRAMES_BYTES_MAX = 1 << 30 }; /* more than it takes to replace all that a cluster can hold */
enum { COMMANDS_MAX = 32768, COMMAND_BYTES_MAX = 65536, APPLY_BYTES_MAX = 1044480 - 64, BESIDES_BYTES = 8 };

struct writing {
    const struct proto_view_key **former; /* the state's replaced hashes, by id */
    size_t former_count, former_next;
    bool begins_item; /* the next command does */
    uint64_t now_s, level;
    struct manifest_command *out;
    enum status status;
    struct error *error;
};

static void put(struct writing *writing, enum proto_opcode opcode, const void *command)
{
    struct buf frame;
    if (writing->status != STATUS_OK) {
        return;
    }
    struct proto_cmd_apply *apply = &writing->out->apply;
    buf_init(&frame, COMMAND_BYTES_MAX);
    writing->status = proto_encode(&frame, opcode, command, writing->error);
    buf_append_bytes(&writing->out->frames, buf_bytes(&frame));
    CHECK(!writing->out->frames.overflow);
    ARRAY_RESERVE(apply->changes, writing->out->capacity, apply->changes_count + 1);
    ARRAY_RESERVE(writing->out->begins_item, writing->out->begins_capacity, apply->changes_count + 1);
    if (writing->status == STATUS_OK) { /* where it is, is known when the buffer grows no more */
        writing->out->begins_item[apply->changes_count] = writing->begins_item;
        apply->changes[apply->changes_count++].command.length = frame.length;
    }
    writing->begins_item = false;
    buf_free(&frame);
}

static struct bytes name_of(const struct manifest_change *change)
{
    return (change->present != NULL ? change->present : change->wanted)->name;
}

static enum manifest_kind kind_of(const struct manifest_change *change)
{
    return (change->present != NULL ? change->present : change->wanted)->kind;
}

/* ---- one change -------------------------------------------------------------------------------------------------- */

static void remove_item(struct writing *writing, const struct manifest_change *change)
{
    const struct proto_cmd_model_remove model = {.name = name_of(change)};
    const struct proto_cmd_key_revoke key = {.id = name_of(change)};
    const struct proto_cmd_tenant_remove tenant = {.name = name_of(change)};
    const struct proto_cmd_alert_put defaults = {0};
    switch (kind_of(change)) {
    case MANIFEST_MODEL:
        put(writing, PROTO_CMD_MODEL_REMOVE, &model);
        break;
    case MANIFEST_KEY:
        put(writing, PROTO_CMD_KEY_REVOKE, &key);
        break;
    case MANIFEST_TENANT:
        put(writing, PROTO_CMD_TENANT_REMOVE, &tenant);
        break;
    case MANIFEST_ISSUER:
        put(writing, PROTO_CMD_ISSUER_PUT, &(struct proto_cmd_issuer_put){.issuer.name = name_of(change)});
        break;
    case MANIFEST_DEFAULTS:
        put(writing, PROTO_CMD_ALERT_PUT, &defaults);
        break;
    default:
        break;
    }
}

/* The model as it is, without the aliases that it won't have, or will share otherwise. */
static void give_aliases_up(struct writing *writing, const struct manifest_change *change)
{
    const struct proto_view_model *before = &change->present->record.model, *after = &change->record.model;
    struct proto_name kept[SETTING_ALIASES_MAX];
    struct proto_cmd_model_put command = {.model = *before};
    command.model.aliases = kept;
    command.model.aliases_count = command.model.changed_index = 0;
    for (size_t i = 0; i < before->aliases_count && i < COUNT_OF(kept); i++) {
        bool stays = false;
        for (size_t j = 0; j < after->aliases_count; j++) {
            stays = stays ||
                    (bytes_equal(after->aliases[j].name, before->aliases[i].name) && after->weight == before->weight);
        }
        if (stays) {
            kept[command.model.aliases_count++] = before->aliases[i];
        }
    }
    if (command.model.aliases_count < before->aliases_count) {
        put(writing, PROTO_CMD_MODEL_PUT, &command);
    }
}

static void put_model(struct writing *writing, const struct manifest_change *change)
{
    struct proto_cmd_model_put command = {.model = change->record.model,
                                          .is_new = change->present == NULL,
                                          .policy = change->policy,
                                          .skips_gates = change->skips_gates};
    command.model.name = name_of(change);
    command.model.changed_index = 0; /* the coordinators' to say */
    command.model.created_s = change->present == NULL ? writing->now_s : command.model.created_s;
    if (change->present != NULL && !bytes_equal(change->present->record.model.base, command.model.base)) {
        remove_item(writing, change); /* the name was another model's at the revision to go back to */
    } else if (change->fallback != NULL && !change->goes_back) {
        put(writing, PROTO_CMD_MODEL_WITHDRAW,
            &(struct proto_cmd_model_withdraw){.name = command.model.name,
                                               .version = command.model.version,
                                               .reason = BYTES_LITERAL("an operator asked for an earlier version")});
    }
    put(writing, PROTO_CMD_MODEL_PUT, &command);
}

static void put_tenant(struct writing *writing, const struct manifest_change *change)
{
    uint8_t secret[32];
    crypto_random(secret, sizeof(secret));
    const struct proto_cmd_tenant_put command = {.tenant = {.name = name_of(change),
                                                            .secret = bytes_of(secret, sizeof(secret)),
                                                            .created_s = writing->now_s,
                                                            .from_api = change->record.is_apis != 0},
                                                 .is_new = true};
    put(writing, PROTO_CMD_TENANT_PUT, &command);
    crypto_wipe(secret, sizeof(secret));
}

static int compare_id(const struct proto_view_key *key, struct bytes other)
{
    char id[KEY_ID_BYTES];
    key_secret_id_of(key, id);
    return bytes_compare(bytes_of_text(id), other);
}

static int compare_ids(const void *left, const void *right)
{
    char id[KEY_ID_BYTES];
    key_secret_id_of(*(const struct proto_view_key *const *)right, id);
    return compare_id(*(const struct proto_view_key *const *)left, bytes_of_text(id));
}

static void find_former(struct writing *writing, const struct proto_fleet *state)
{
    writing->former = mem_new_array(const struct proto_view_key *, state->keys_count + 1);
    for (size_t i = 0; i < state->keys_count; i++) {
        if (state->keys[i].replaced) {
            writing->former[writing->former_count++] = &state->keys[i];
        }
    }
    qsort(writing->former, writing->former_count, sizeof(const struct proto_view_key *), compare_ids);
}

/* Keys must come in the order of their ids. */
static void put_key(struct writing *writing, const struct manifest_change *change)
{
    const struct proto_view_key *key = &change->record.key;
    struct proto_cmd_key_put command = {.key = {.hash = key->hash,
                                                .id = name_of(change),
                                                .tenant = change->wanted->owner,
                                                .label = key->label,
                                                .models = key->models,
                                                .models_count = key->models_count,
                                                .expires_s = key->expires_s,
                                                .tier = key->tier,
                                                .scope = key->scope,
                                                .origin = change->present == NULL && change->record.is_apis != 0
                                                              ? PROTO_ORIGIN_API
                                                              : PROTO_ORIGIN_OPERATOR,
                                                .issuer = key->issuer,
                                                .claims = key->claims},
                                        .is_new = change->present == NULL};
    command.key.created_s = change->present == NULL ? writing->now_s : 0;
    put(writing, PROTO_CMD_KEY_PUT, &command);
    command.key.replaced = true;
    for (; writing->former_next < writing->former_count; writing->former_next++) {
        const struct proto_view_key *former = writing->former[writing->former_next];
        const int order = compare_id(former, name_of(change));
        if (order > 0) {
            break;
        }
        if (order == 0 && change->present != NULL) { /* which holds for a while */
            command.key.hash = former->hash;
            command.key.expires_s = former->expires_s;
            put(writing, PROTO_CMD_KEY_PUT, &command);
        }
    }
}

/* owner: as in the log; "": the defaults'. */
static void put_alert(struct writing *writing, const char *owner, struct bytes before, struct bytes after)
{
    const struct proto_cmd_alert_put alert = {.alert = {.owner = bytes_of_text(owner), .url = after}};
    if (!bytes_equal(before, after)) {
        put(writing, PROTO_CMD_ALERT_PUT, &alert);
    }
}

/* Budgets and limits of a tenant, a key or an allowance. */
static void put_bounds(struct writing *writing, const struct manifest_change *change)
{
    static const struct manifest_record none;
    const struct manifest_record *before = change->present != NULL ? &change->present->record : &none;
    char owner[96];
    const struct manifest_item *item = change->present != NULL ? change->present : change->wanted;
    snprintf(owner, sizeof(owner), "%s/%.*s", manifest_fields(item->kind)->name, (int)item->name.length,
             (const char *)item->name.data);
    const struct bytes holder = item->kind == MANIFEST_ALLOWANCE ? item->owner : bytes_of_text(owner);
    struct proto_cmd_limit_put limits = {.owner = holder,
                                         .model = item->model,
                                         .requests = change->record.limits[LIMIT_REQUESTS],
                                         .tokens = change->record.limits[LIMIT_TOKENS],
                                         .streams = change->record.limits[LIMIT_STREAMS]};
    for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
        limits.kinds |= (uint64_t)(change->record.limits[kind] != before->limits[kind]) << kind;
    }
    if (limits.kinds != 0) {
        put(writing, PROTO_CMD_LIMIT_PUT, &limits);
    }
    for (size_t kind = 0; kind < BUDGET_KINDS; kind++) {
        const uint64_t budget = change->record.budgets[kind];
        const struct proto_cmd_budget_put set = {
            .owner = holder, .model = item->model, .kind = kind, .limit = budget - 1};
        const struct proto_cmd_budget_remove removed = {.owner = holder, .model = item->model, .kind = kind};
        if (budget != before->budgets[kind]) {
            put(writing, budget != 0 ? PROTO_CMD_BUDGET_PUT : PROTO_CMD_BUDGET_REMOVE,
                budget != 0 ? (const void *)&set : &removed);
        }
    }
    const struct purse_grace *grace = &change->record.grace;
    if (grace->money != before->grace.money) {
        put(writing, PROTO_CMD_GRACE_PUT,
            &(struct proto_cmd_grace_put){.owner = holder, .model = item->model, .amount = grace->money});
    }
    if (grace->tokens != before->grace.tokens) {
        put(writing, PROTO_CMD_GRACE_PUT,
            &(struct proto_cmd_grace_put){
                .owner = holder, .model = item->model, .of_tokens = true, .amount = grace->tokens});
    }
    put_alert(writing, owner, before->alert_url, change->record.alert_url);
}

static void put_owner(struct writing *writing, const struct manifest_change *change)
{
    if (change->present != NULL && change->present->record.is_apis != change->record.is_apis) {
        put(writing, PROTO_CMD_OWNER_SET,
            &(struct proto_cmd_owner_set){.name = name_of(change),
                                          .is_key = kind_of(change) == MANIFEST_KEY,
                                          .to_api = change->record.is_apis != 0});
    }
}

static void put_target(struct writing *writing, const struct manifest_change *change)
{
    static const struct manifest_record none;
    const struct manifest_record *before = change->present != NULL ? &change->present->record : &none;
    struct proto_cmd_tenant_target target = {0};
    for (size_t i = 0; i < tenant_settings_count; i++) {
        if (!setting_equal(&tenant_settings[i].field, &change->record.tenant, &before->tenant)) {
            tenant_setting_put(&tenant_settings[i], &change->record.tenant, &target);
            target.name = name_of(change);
        }
    }
    if (target.name.length > 0) {
        put(writing, PROTO_CMD_TENANT_TARGET, &target);
    }
    struct proto_cmd_tenant_people people = {.tenant.name = name_of(change)};
    people_copy(&people.tenant, &change->record.tenant);
    if (!people_equal(&people.tenant, &before->tenant)) {
        put(writing, PROTO_CMD_TENANT_PEOPLE, &people);
    }
}

/* Whether any of the key's own fields changes, and not its bounds alone. */
static bool key_differs(const struct manifest_change *change)
{
    const struct manifest_fields *fields = manifest_fields(MANIFEST_KEY);
    bool differs = change->present == NULL || change->is_moved;
    for (size_t i = 0; i < fields->count; i++) {
        differs = differs || ((change->fields >> i & 1) != 0 && fields->list[i].group == NULL);
    }
    return differs;
}

static bool labels_differ(const struct manifest_record *a, const struct manifest_record *b)
{
    size_t i = 0;
    while (i < a->labels_count && i < b->labels_count && bytes_equal(a->labels[i].name, b->labels[i].name)) {
        i++;
    }
    return i < a->labels_count || i < b->labels_count;
}

static void put_node(struct writing *writing, const struct manifest_change *change)
{
    const struct manifest_record *before = change->present != NULL ? &change->present->record : NULL;
    const struct proto_cmd_node_price price = {.name = name_of(change), .price_hour = change->record.price_hour};
    const struct proto_cmd_node_labels labels = {
        .name = name_of(change), .labels = change->record.labels, .labels_count = change->record.labels_count};
    if (before == NULL || before->price_hour != price.price_hour) {
        put(writing, PROTO_CMD_NODE_PRICE, &price);
    }
    if (before == NULL ? labels.labels_count > 0 : labels_differ(before, &change->record)) {
        put(writing, PROTO_CMD_NODE_LABELS, &labels);
    }
    const struct proto_cmd_node_copies copies = {.name = name_of(change), .copies = change->record.copies};
    if ((before != NULL ? before->copies : 0) != copies.copies) {
        put(writing, PROTO_CMD_NODE_COPIES, &copies);
    }
    const struct proto_cmd_node_power power = {.name = name_of(change), .power = change->record.power};
    if ((before != NULL ? before->power : PROTO_POWER_MANUAL) != power.power) {
        put(writing, PROTO_CMD_NODE_POWER, &power);
    }
}

/* ---- all of them ------------------------------------------------------------------------------------------------- */

enum step {
    REMOVE_ALLOWANCES,
    REMOVE,
    GIVE_UP,
    MODELS,
    TENANTS,
    KEYS,
    ALLOWANCES,
    DEFAULTS,
    NODES,
    REMOVE_TENANTS,
    STEPS
};

static void write_step(struct writing *writing, enum step step, const struct manifest_change *change)
{
    const enum manifest_kind kind = kind_of(change);
    if (kind == MANIFEST_ALLOWANCE) { /* one that is removed has nothing in its record */
        if (step == (change->action == MANIFEST_REMOVE ? REMOVE_ALLOWANCES : ALLOWANCES)) {
            put_bounds(writing, change);
        }
    } else if (change->action == MANIFEST_REMOVE) {
        if (step == (kind == MANIFEST_TENANT ? REMOVE_TENANTS : REMOVE)) {
            remove_item(writing, change);
        }
    } else if (step == GIVE_UP && kind == MANIFEST_MODEL && change->present != NULL) {
        give_aliases_up(writing, change);
    } else if (step == MODELS && kind == MANIFEST_MODEL) {
        put_model(writing, change);
    } else if (step == TENANTS && kind == MANIFEST_TENANT) {
        if (change->present == NULL) {
            put_tenant(writing, change);
        }
        put_owner(writing, change);
        put_target(writing, change);
        put_bounds(writing, change);
    } else if (step == KEYS && kind == MANIFEST_KEY) {
        put_owner(writing, change);
        if (key_differs(change)) {
            put_key(writing, change);
        }
        put_bounds(writing, change);
    } else if (step == MODELS && kind == MANIFEST_ISSUER) {
        struct proto_cmd_issuer_put command = {.issuer = change->record.issuer};
        command.issuer.name = name_of(change);
        command.issuer.keys = (struct bytes){0};
        put(writing, PROTO_CMD_ISSUER_PUT, &command);
    } else if (step == NODES && kind == MANIFEST_NODE) {
        put_node(writing, change);
    } else if (step == DEFAULTS && kind == MANIFEST_DEFAULTS) {
        put_alert(writing, "", change->present != NULL ? change->present->record.alert_url : (struct bytes){0},
                  change->record.alert_url);
    }
}

enum status manifest_changes_command(const struct manifest_changes *changes, const struct proto_fleet *state,
                                     uint64_t now_s, struct manifest_command *out, struct error *error)
{
    struct writing writing = {.now_s = now_s, .out = out, .error = error};
    *out = (struct manifest_command){0};
    buf_init(&out->frames, FRAMES_BYTES_MAX);
    find_former(&writing, state);
    for (enum step step = REMOVE_ALLOWANCES; step < STEPS; step++) {
        for (size_t i = 0; i < changes->count; i++) {
            if (changes->list[i].action != MANIFEST_STAY) {
                writing.begins_item = true;
                write_step(&writing, step, &changes->list[i]);
            }
        }
    }
    const uint8_t *at = out->frames.data;
    for (size_t i = 0; i < out->apply.changes_count; i++) {
        out->apply.changes[i].command.data = at;
        at += out->apply.changes[i].command.length;
    }
    mem_free(writing.former);
    return writing.status;
}

struct proto_cmd_apply manifest_command_part(const struct manifest_command *command, size_t first)
{
    const struct proto_cmd_apply *all = &command->apply;
    size_t end = first, bytes = 0;
    while (end < all->changes_count && end - first < COMMANDS_MAX &&
           (bytes += all->changes[end].command.length + BESIDES_BYTES) <= APPLY_BYTES_MAX) {
        end++;
    }
    size_t whole = end;
    while (whole < all->changes_count && whole > first && !command->begins_item[whole]) {
        whole--;
    }
    return (struct proto_cmd_apply){.changes = all->changes + first,
                                    .changes_count = (whole > first ? whole : end) - first};
}

void manifest_command_free(struct manifest_command *command)
{
    mem_free(command->apply.changes);
    mem_free(command->begins_item);
    buf_free(&command->frames);
}
