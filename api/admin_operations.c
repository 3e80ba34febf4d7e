/* api/admin_operations.c: what the operations do, once admin_routes.c has admitted their caller. A PUT is a fleet file with one
 * item. See admin.h. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/admin.h"
#include "base/array.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "operate/cost/cost_view.h"
#include "operate/key_secret.h"
#include "operate/manifest/manifest_changes.h"
#include "router/openai/api_http.h"

enum { DAY_S = 86400, TAG_BYTES = 19, PAGE = 100, COMMIT_MS = 10000 };

/* ---- tenants and keys as they are -------------------------------------------------------------------------------- */

static enum manifest_kind kind_of(const struct admin_call *call)
{
    return strstr(call->route->operation.path, "key") != NULL ? MANIFEST_KEY : MANIFEST_TENANT;
}

bool admin_may_see(const struct proto_fleet *fleet, const struct proto_view_model *model, struct bytes tenant)
{
    if (model->tenant.length + model->tenants_count == 0 && model->base.length > 0) { /* it has its base's tenants */
        model = manage_find_model(&(struct proto_wanted){.models = fleet->models, .models_count = fleet->models_count},
                                  model->base);
    }
    if (model == NULL) {
        return false;
    }
    return model->tenant.length + model->tenants_count == 0 || bytes_equal(model->tenant, tenant) ||
           settings_names_have(model->tenants, model->tenants_count, tenant);
}

/* Tenants, issuers, the models that the path's tenant may see, and its keys: no operation can reach another tenant's. */
static void read_present(const struct admin_call *call, struct manifest *present)
{
    const struct proto_fleet *all = call->admin->fleet;
    struct proto_fleet part = *all;
    ARRAY(struct proto_view_key) keys = {0};
    ARRAY(struct proto_view_model) models = {0};
    for (size_t i = 0; i < all->keys_count; i++) {
        if (bytes_is(all->keys[i].tenant, call->tenant_name)) {
            *ARRAY_PUSH(&keys) = all->keys[i];
        }
    }
    for (const struct proto_view_model *model = all->models; model < all->models + all->models_count; model++) {
        if (admin_may_see(all, model, bytes_of_text(call->tenant_name))) {
            *ARRAY_PUSH(&models) = *model;
        }
    }
    part.keys = keys.items;
    part.keys_count = keys.count;
    part.models = models.items;
    part.models_count = models.count;
    part.nodes_count = part.revoked_count = part.more_revoked_count = 0;
    manifest_init(present);
    manifest_take(present, &part);
    ARRAY_FREE(&keys);
    ARRAY_FREE(&models);
}

static void write_item(const struct manifest_item *item, const char *secret, struct json_writer *json)
{
    const struct proto_view_key *key = &item->record.key;
    json_begin_object(json, NULL);
    json_add_bytes(json, item->kind == MANIFEST_KEY ? "id" : "name", item->name);
    if (secret != NULL) {
        json_add_text(json, "secret", secret);
    }
    if (item->kind == MANIFEST_KEY) {
        json_add_bytes(json, "origin", setting_word_at("operator|api|person|members", key->origin));
        json_add_optional(json, "person", key->person);
        json_add_text(json, "state", key->state == PROTO_KEY_SUSPENDED ? "suspended" : "active");
        json_add_optional(json, "made_by", key->maker);
    } else {
        json_add_text(json, "origin", item->record.is_apis != 0 ? "api" : "operator");
    }
    json_add_time(json, "created", item->kind == MANIFEST_KEY ? key->created_s : item->record.tenant.created_s);
    admin_fields_write(item->kind, &item->record, json);
    json_end(json);
}

static const char *tag_of(const struct manifest_item *item, char out[TAG_BYTES])
{
    struct buf text;
    buf_init(&text, ADMIN_ANSWER_BYTES_MAX);
    struct json_writer json = json_writer_of(&text, JSON_COMPACT);
    write_item(item, NULL, &json);
    buf_append_bytes(&text, item->record.key.hash);
    (void)snprintf(out, TAG_BYTES, "\"%016" PRIx64 "\"", hash_xx64(text.data, text.length, 0));
    buf_free(&text);
    return out;
}

/* The tenant or key that a path names. Its texts last until the fleet is read again. */
struct target {
    struct manifest present;
    const struct manifest_item *item; /* NULL: there is none */
    char name[65];                    /* of a key: its id */
    char secret[KEY_SECRET_BYTES];    /* "": none was drawn */
    uint8_t hash[CRYPTO_HASH_BYTES];
};

static bool is_id(const char *text)
{
    return strlen(text) == KEY_ID_BYTES - 1 && strspn(text, "0123456789abcdef") == KEY_ID_BYTES - 1;
}

/* The id that the caller's key has, or would get. */
static void name_own_key(const struct admin_call *call, char id[PEOPLE_KEY_ID_BYTES])
{
    const struct bytes tenant = bytes_of_text(call->tenant_name);
    const struct proto_view_key *own = admin_own_key(call, tenant);
    if (own != NULL) {
        (void)bytes_to_text(id, PEOPLE_KEY_ID_BYTES, own->id);
    } else {
        (void)people_key_id(PROTO_ORIGIN_PERSON, tenant, bytes_of_text(call->token.person), id);
    }
}

static void find(const struct admin_call *call, struct target *target)
{
    const bool is_own = call->name[0] == '\0';
    if (kind_of(call) == MANIFEST_TENANT || is_id(call->name)) {
        (void)bytes_to_text(target->name, sizeof(target->name), bytes_of_text(is_own ? call->tenant_name : call->name));
    } else if (is_own) {
        name_own_key(call, target->name);
    } else {
        (void)people_key_id(PROTO_ORIGIN_API, bytes_of_text(call->tenant_name), bytes_of_text(call->name),
                            target->name);
    }
    read_present(call, &target->present);
    target->item = manifest_find(&target->present, kind_of(call), bytes_of_text(target->name));
}

static bool not_found(struct admin_call *call)
{
    (void)admin_fail(call, 404, "not_found", "There is no such %s.", call->tenant != NULL ? "key" : "tenant");
    return false;
}

static bool is_as_expected(struct admin_call *call, const struct manifest_item *item)
{
    char tag[TAG_BYTES];
    const struct bytes match = http_request_header(call->request, "if-match"),
                       other = http_request_header(call->request, "if-none-match");
    const bool matches = item != NULL && (bytes_is(match, "*") || bytes_contains(match, tag_of(item, tag)));
    const bool is_excluded = item != NULL && (bytes_is(other, "*") || bytes_contains(other, tag_of(item, tag)));
    return ((match.length == 0 || matches) && !is_excluded) ||
           admin_fail(call, 412, "precondition_failed",
                      "It is not as If-Match or If-None-Match expects: read it again.");
}

/* Finds the target, changes it if there is an `act`, and answers with what it is then. */
static bool with_target(struct admin_call *call, bool (*act)(struct admin_call *call, struct target *target))
{
    struct target target = {0};
    char tag[TAG_BYTES];
    find(call, &target);
    bool is_done = act == NULL || (is_as_expected(call, target.item) && act(call, &target));
    const bool answers = call->route->operation.gives != NULL;
    if (is_done && answers && act != NULL && (is_done = admin_read_fleet(call))) {
        manifest_free(&target.present);
        find(call, &target);
    }
    if (is_done && answers && (is_done = target.item != NULL || not_found(call))) {
        write_item(target.item, target.secret[0] != '\0' ? target.secret : NULL, &call->json);
        buf_printf(&call->headers, "ETag: %s\r\n", tag_of(target.item, tag));
    }
    manifest_free(&target.present);
    crypto_wipe(target.secret, sizeof(target.secret));
    return is_done;
}

bool admin_get(struct admin_call *call)
{
    return with_target(call, NULL);
}

bool admin_list(struct admin_call *call)
{
    char after[256];
    uint64_t left;
    struct manifest present;
    struct bytes last = {0}, next = {0};
    if (!api_parameter(call->query, "after", after, sizeof(after)) ||
        !api_number(call->query, "limit", PAGE, &left, &(struct openai_error){0}) || left == 0 ||
        left > ADMIN_PAGE_MAX) {
        return admin_fail(call, 400, "invalid", "limit must be from 1 to %d, and after the `next` of a page.",
                          ADMIN_PAGE_MAX);
    }
    if (kind_of(call) == MANIFEST_KEY && call->tenant == NULL) {
        return not_found(call);
    }
    read_present(call, &present);
    json_begin_object(&call->json, NULL);
    json_begin_array(&call->json, "data");
    for (size_t i = 0; i < present.count && next.length == 0; i++) {
        const struct manifest_item *item = &present.items[i];
        if (item->kind != kind_of(call) || bytes_compare(item->name, bytes_of_text(after)) <= 0) {
            continue;
        }
        if (left-- == 0) {
            next = last;
        } else {
            write_item(item, NULL, &call->json);
            last = item->name;
        }
    }
    json_end(&call->json);
    json_add_optional(&call->json, "next", next);
    json_end(&call->json);
    manifest_free(&present);
    return true;
}

/* ---- changes ----------------------------------------------------------------------------------------------------- */

static bool is_admin(const struct admin_call *call)
{
    return (call->roles & ADMIN_ADMIN) != 0;
}

/* Each change takes the place of an older entry of the audit log. */
static bool count_change(struct admin_call *call)
{
    static char counts[ADMIN_CHANGES_MAX]; /* a count is a pointer into this */
    struct admin *admin = call->admin;
    const struct bytes person = bytes_of_text(call->token.person);
    const uint64_t minute = 1 + clock_mono_us() / 60000000;
    if (minute != admin->minute) {
        admin->minute = minute;
        map_free(&admin->changes);
        map_init(&admin->changes, SIZE_MAX);
    }
    char *count = map_get(&admin->changes, person);
    return (count != &counts[ADMIN_CHANGES_MAX - 1] &&
            map_put(&admin->changes, person, count != NULL ? count + 1 : counts) == STATUS_OK) ||
           admin_fail(call, 429, "rate_limit_exceeded", "One person may make %d changes a minute.", ADMIN_CHANGES_MAX);
}

bool admin_propose(struct admin_call *call, enum proto_opcode opcode, const void *command)
{
    struct operator_channel *channel = call->admin->channel;
    struct error error;
    if (!is_admin(call) && !count_change(call)) {
        return false;
    }
    operator_act_for(channel, call->token.person, call->token.name);
    const enum status status = operator_propose(channel, opcode, command, COMMIT_MS, &error);
    if (status == STATUS_OK) {
        call->index = operator_index(channel);
        call->changed_us = clock_mono_us();
    } else if (status == STATUS_UNREACHABLE) {
        error_prefix(&error, "it is not known whether the change was applied");
    }
    return admin_fail_with(call, status, &error);
}

static struct bytes draw_secret(struct target *target)
{
    key_secret_draw(target->secret);
    key_secret_hash(target->secret, target->hash);
    return bytes_of(target->hash, sizeof(target->hash));
}

/* A lead has no say over a key that can do more than one which they could make. Nobody gets at a person's secret. */
static bool may_manage(struct admin_call *call, const struct proto_view_key *key)
{
    const bool is_plain = key->tier == PROTO_TIER_DEFAULT && key->scope == PROTO_SCOPE_MODELS &&
                          key->issuer.length + key->claims.length == 0;
    if (key->origin >= PROTO_ORIGIN_PERSON) {
        return admin_fail(call, 403, "denied",
                          "Only its owner rotates a personal key, and only admins change its budgets and limits.");
    }
    return is_plain || is_admin(call) ||
           admin_fail(call, 403, "denied", "A key with a tier, a scope or claims is for admins.");
}

/* An admin may override a file, as an operator's command does. */
static bool may_change(struct admin_call *call, const struct manifest_item *item)
{
    if (item == NULL || item->record.is_apis != 0) {
        return true;
    }
    if (!is_admin(call)) {
        return admin_fail(call, 403, "denied", "Operators own this key: a lead can only read and revoke it.");
    }
    admin_warn(call, "operators own this, so their fleet file can undo the change; `owner: api` there hands it over");
    return true;
}

static bool has_room(struct admin_call *call)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    size_t count = 0;
    for (size_t i = 0; i < fleet->keys_count; i++) {
        count += fleet->keys[i].origin < PROTO_ORIGIN_PERSON && bytes_is(fleet->keys[i].tenant, call->tenant_name);
    }
    return count < ADMIN_TENANT_KEYS_MAX || is_admin(call) ||
           admin_fail(call, 409, "limit", "The tenant has %zu service keys and rotated secrets: revoke some.", count);
}

static bool apply(struct admin_call *call, const struct manifest *present, struct manifest_item *item)
{
    const struct manifest wanted = {.items = item, .count = 1, .is_apis = true};
    struct manifest_changes changes;
    struct manifest_command command;
    struct error error;
    if (!admin_fail_with(call, manifest_compare(present, &wanted, false, &changes, &error), &error)) {
        return false;
    }
    const enum status status =
        manifest_changes_command(&changes, call->admin->fleet, clock_wall_us() / 1000000, &command, &error);
    command.apply.check_index = call->admin->fleet->wanted_index;
    const bool is_done = admin_fail_with(call, status, &error) &&
                         (changes.changing == 0 || admin_propose(call, PROTO_CMD_APPLY, &command.apply));
    manifest_command_free(&command);
    manifest_changes_free(&changes);
    return is_done;
}

/* A personal key takes only budgets and limits, whose defaults are the tenant's `each_person`. */
static bool put_exceptions(struct admin_call *call, const struct target *target, struct manifest_item *item)
{
    const struct proto_view_tenant *tenant = call->tenant;
    const struct manifest_fields *fields = manifest_fields(MANIFEST_KEY);
    const struct manifest_record defaults = {.budgets = {[PROTO_BUDGET_DAY] = tenant->person_day,
                                                         [PROTO_BUDGET_MONTH] = tenant->person_month,
                                                         [PROTO_BUDGET_DAY_TOKENS] = tenant->person_day_tokens,
                                                         [PROTO_BUDGET_MONTH_TOKENS] = tenant->person_month_tokens},
                                             .limits = {[LIMIT_REQUESTS] = tenant->person_requests,
                                                        [LIMIT_TOKENS] = tenant->person_tokens,
                                                        [LIMIT_STREAMS] = tenant->person_streams}};
    for (size_t i = 0; i < fields->count; i++) {
        const struct setting *field = &fields->list[i];
        const bool is_omitted = manifest_field_is_default(field, &item->record);
        if (field->group == NULL && !is_omitted && !setting_equal(field, &item->record, &target->item->record)) {
            return admin_fail(call, 403, "denied", "A personal key takes only a budget and limits, not %s.",
                              field->name);
        }
        if (is_omitted) {
            setting_copy(field, &item->record, field->group != NULL ? &defaults : &target->item->record);
        }
    }
    item->owner = tenant->name;
    return apply(call, &target->present, item);
}

static bool put(struct admin_call *call, struct target *target)
{
    struct manifest_item item = {
        .kind = kind_of(call), .name = bytes_of_text(target->name), .said = manifest_api_fields(kind_of(call))};
    struct proto_view_key *key = &item.record.key;
    struct error error;
    const struct manifest_record *present = target->item != NULL ? &target->item->record : NULL;
    if (!admin_fail_with(
            call, admin_fields_read(item.kind, call->body, present, &target->present.arena, &item.record, &error),
            &error)) {
        return false;
    }
    call->status = target->item == NULL ? 201 : 200;
    item.record.is_apis = 1; /* if it is new */
    if (item.kind == MANIFEST_TENANT) {
        return may_change(call, target->item) && apply(call, &target->present, &item);
    }
    if (call->tenant == NULL || (target->item == NULL && is_id(call->name))) {
        return not_found(call);
    }
    if (target->item != NULL && target->item->record.key.origin == PROTO_ORIGIN_PERSON && is_admin(call)) {
        return put_exceptions(call, target, &item);
    }
    if (strlen(call->name) >= sizeof(target->name) ||
        (key->expires_s != 0 && key->expires_s <= clock_wall_us() / 1000000)) {
        return admin_fail(call, 400, "invalid",
                          "A key's name may have 64 bytes, and its expiry must be in the future.");
    }
    item.owner = call->tenant->name;
    key->label = key->label.length > 0 || is_id(call->name) ? key->label : bytes_of_text(call->name);
    for (size_t i = 0; i < key->label.length; i++) { /* operators' terminals show it */
        if (key->label.data[i] < ' ' || key->label.data[i] == 0x7f) {
            return admin_fail(call, 400, "invalid", "A key's label can't have control characters.");
        }
    }
    if (target->item == NULL) {
        key->hash = draw_secret(target);
    }
    if (key->claims.length > 0) {
        target->secret[0] = '\0'; /* nobody learns it */
    }
    return may_manage(call, key) && may_change(call, target->item) &&
           (target->item != NULL ? may_manage(call, &target->item->record.key) : has_room(call)) &&
           apply(call, &target->present, &item);
}

bool admin_put(struct admin_call *call)
{
    return with_target(call, put);
}

static bool remove_target(struct admin_call *call, struct target *target)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    const struct manifest_item *item = target->item;
    struct error error;
    if (item == NULL) {
        return not_found(call);
    }
    if (item->kind == MANIFEST_KEY) {
        return (item->record.key.origin == PROTO_ORIGIN_PERSON || may_manage(call, &item->record.key)) &&
               admin_propose(call, PROTO_CMD_KEY_REVOKE, &(struct proto_cmd_key_revoke){item->name});
    }
    (void)may_change(call, item);
    return settings_check_owner(fleet->models, fleet->models_count, item->name, &error) == STATUS_OK
               ? admin_propose(call, PROTO_CMD_TENANT_REMOVE, &(struct proto_cmd_tenant_remove){item->name})
               : admin_fail(call, 409, "in_use", "%s", error.text);
}

bool admin_delete(struct admin_call *call)
{
    return with_target(call, remove_target);
}

static bool rotate(struct admin_call *call, struct target *target)
{
    uint64_t overlap_s;
    if (!api_number(call->query, "overlap_s", DAY_S, &overlap_s, &(struct openai_error){0}) ||
        overlap_s > PEOPLE_KEY_LIFE_S) {
        return admin_fail(call, 400, "invalid", "overlap_s must be from 0 to %d.", PEOPLE_KEY_LIFE_S);
    }
    const struct proto_cmd_key_rotate command = {.id = bytes_of_text(target->name),
                                                 .hash = draw_secret(target),
                                                 .overlap_end_s =
                                                     overlap_s > 0 ? clock_wall_us() / 1000000 + overlap_s : 0};
    return (target->item != NULL || not_found(call)) && may_manage(call, &target->item->record.key) &&
           (is_admin(call) || may_change(call, target->item)) && (overlap_s == 0 || has_room(call)) &&
           admin_propose(call, PROTO_CMD_KEY_ROTATE, &command);
}

bool admin_rotate(struct admin_call *call)
{
    return with_target(call, rotate);
}

/* ---- people ------------------------------------------------------------------------------------------------------ */

static bool make_own(struct admin_call *call, struct target *target)
{
    struct proto_cmd_person_key command = admin_personal(call, call->tenant);
    command.key.hash = draw_secret(target);
    if (!admin_propose(call, PROTO_CMD_PERSON_KEY, &command) || !admin_read_fleet(call)) {
        return false;
    }
    const struct proto_view_key *own = admin_own_key(call, bytes_of_text(call->tenant_name));
    if (own != NULL && own->has_fixed_expiry && own->expires_s <= clock_wall_us() / 1000000) {
        return admin_fail(call, 403, "denied", "Your key has reached the expiry that an operator gave it.");
    }
    return true;
}

bool admin_my_key(struct admin_call *call)
{
    return with_target(call, make_own);
}

/* ---- costs ------------------------------------------------------------------------------------------------------- */

static void append(void *out, struct bytes text)
{
    buf_append_bytes(out, text);
}

static bool report(struct admin_call *call, const char *key)
{
    const bool is_csv = strcmp(call->route->operation.gives, "text/csv") == 0;
    struct cost_view view = {.format = is_csv ? COST_CSV : COST_JSON,
                             .key = key,
                             .since_s = cost_begin(COST_MONTH, clock_wall_us() / 1000000),
                             .tenant = call->tenant_name[0] != '\0' ? call->tenant_name : NULL};
    char month[8], day[16], by[64];
    struct error error;
    if (!api_parameter(call->query, "month", month, sizeof(month)) ||
        (month[0] != '\0' && (snprintf(day, sizeof(day), "%s-01", month) != 10 || !value_instant(day, &view.since_s) ||
                              view.since_s == 0))) {
        return admin_fail(call, 400, "invalid", "month must be a month such as 2027-03.");
    }
    if (!api_parameter(call->query, "by", by, sizeof(by)) ||
        cost_by_read(by[0] != '\0' ? by : "tenant,key", &view.by, &error) != STATUS_OK ||
        cost_by_has(&view.by, COST_NODE) || cost_by_has(&view.by, COST_HOUR)) {
        return admin_fail(call, 400, "invalid",
                          "by must be a list of day, month, tenant, key, model and alias, with commas.");
    }
    view.until_s = cost_next(COST_MONTH, view.since_s);
    const struct proto_fleet *fleet = call->admin->fleet;
    const struct proto_wanted wanted = {.models = fleet->models,
                                        .models_count = fleet->models_count,
                                        .keys = fleet->keys,
                                        .keys_count = fleet->keys_count};
    view.sink = (struct cost_sink){.context = &call->out, .text = append};
    view.timeout_ms = ADMIN_ASK_MS;
    const enum status status = cost_report(call->admin->channel, &wanted, &view, &error);
    if (status == STATUS_OK && view.tenant != NULL && call->tenant == NULL && view.rows == 0) {
        return not_found(call);
    }
    call->type = is_csv ? "text/csv" : call->type;
    return admin_fail_with(call, status, &error);
}

bool admin_costs(struct admin_call *call)
{
    return report(call, NULL);
}

bool admin_my_costs(struct admin_call *call)
{
    char id[PEOPLE_KEY_ID_BYTES];
    name_own_key(call, id);
    return report(call, id);
}
