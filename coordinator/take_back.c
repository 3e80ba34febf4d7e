/* coordinator/take_back.c: see take_back.h. */
#include "coordinator/take_back.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "coordinator/state/fsm_view.h"
#include "proto/allowance.h"
#include "proto/exchange/view_back.h"
#include "proto/people.h"
#include "proto/tenant_settings.h"

#define NAME(text) bytes_to_text((char[FSM_NAME_MAX + 1]){0}, FSM_NAME_MAX + 1, text)

/* Gives `present` those of the view's values that are stricter and have come since the backup. False: there are none. */
static bool tighten(const struct setting *rows, size_t count, const void *backup, const void *view, void *present)
{
    bool changes = false;
    for (const struct setting *row = rows; row < rows + count; row++) {
        if (!setting_equal(row, view, backup) && setting_is_risked(row, view, present)) {
            setting_copy(row, present, view);
            changes = true;
        }
    }
    return changes;
}

/* Routers have the rate limits of a tenant, a key or an allowance. Of its budgets they know only which exist. */
static void take_bounds(struct take_back *taking, const struct proto_view_allowance *view, uint64_t present_budgets)
{
    const uint64_t limits[LIMIT_KINDS] = {view->limit_requests, view->limit_tokens, view->limit_streams};
    const struct bytes name = view->model.length > 0
                                  ? allowance_name(view->owner, view->model, (char[ALLOWANCE_NAME_BYTES]){0})
                                  : view->owner;
    struct proto_cmd_limit_put put = {.owner = view->owner,
                                      .model = view->model,
                                      .requests = view->limit_requests,
                                      .tokens = view->limit_tokens,
                                      .streams = view->limit_streams};
    for (enum limit_kind kind = 0; kind < LIMIT_KINDS; kind++) {
        const uint64_t present = fsm_limit(taking->fsm, name, kind);
        const bool is_stricter = limits[kind] != 0 && (present == 0 || limits[kind] < present);
        if (is_stricter && limits[kind] != fsm_limit(taking->backup, name, kind)) {
            put.kinds |= 1U << kind;
        }
    }
    if (put.kinds != 0) {
        taking->propose(taking->context, PROTO_CMD_LIMIT_PUT, &put);
    }
    if ((view->budgets & ~present_budgets) != 0) {
        (void)format_into(taking->lost, sizeof(taking->lost), "a budget of %s", NAME(name));
    }
}

#define BOUNDS(kind, name, view)                                                                                       \
    (&(struct proto_view_allowance){.owner = owner_name(kind, name, (char[FSM_OWNER_MAX + 1]){0}),                     \
                                    .budgets = (view)->budgets,                                                        \
                                    .limit_requests = (view)->limit_requests,                                          \
                                    .limit_tokens = (view)->limit_tokens,                                              \
                                    .limit_streams = (view)->limit_streams})

static struct bytes owner_name(const char *kind, struct bytes name, char out[FSM_OWNER_MAX + 1])
{
    (void)format_into(out, FSM_OWNER_MAX + 1, "%s/%s", kind, NAME(name));
    return bytes_of_text(out);
}

static void take_allowance(struct take_back *taking, const struct proto_view_allowance *view)
{
    const char *owner = NAME(view->owner), *name = owner + strcspn(owner, "/");
    name += *name == '/';
    const bool has_owner = bytes_starts_with(view->owner, BYTES_LITERAL("key/"))
                               ? fsm_keys_newest(&taking->fsm->keys, name) != NULL
                               : fsm_tenant(taking->fsm, name) != NULL;
    const struct fsm_allowance *present =
        fsm_allowance(taking->fsm, NAME(allowance_name(view->owner, view->model, (char[ALLOWANCE_NAME_BYTES]){0})));
    if (has_owner || bytes_is(view->owner, ALLOWANCE_OF_ALL)) {
        take_bounds(taking, view, present != NULL ? present->budgets : 0);
    }
}

static void take_issuer(struct take_back *taking, const struct proto_view_issuer *backup)
{
    const struct proto_view_issuer *view = NULL, *present = NULL;
    for (size_t i = 0; i < taking->back->issuers_count; i++) {
        view = bytes_equal(taking->back->issuers[i].name, backup->name) ? &taking->back->issuers[i] : view;
    }
    for (size_t i = 0; i < taking->fsm->issuers.count; i++) {
        const struct proto_view_issuer *one = FSM_AT(taking->fsm->issuers, fsm_issuer, i)->spec;
        present = bytes_equal(one->name, backup->name) ? one : present;
    }
    if (present == NULL) {
        return;
    }
    struct proto_cmd_issuer_put put = {.issuer = *present}, removal = {.issuer.name = present->name};
    put.issuer.keys = (struct bytes){0};
    if (view == NULL && taking->descends) {
        taking->propose(taking->context, PROTO_CMD_ISSUER_PUT, &removal);
    } else if (view != NULL && tighten(issuer_settings, issuer_settings_count, backup, view, &put.issuer)) {
        taking->propose(taking->context, PROTO_CMD_ISSUER_PUT, &put);
    }
}

static void take_model(struct take_back *taking, const struct proto_view_model *view)
{
    const struct fsm_model *backup = fsm_model(taking->backup, NAME(view->name)),
                           *present = fsm_model(taking->fsm, NAME(view->name));
    if (backup == NULL || present == NULL) {
        return;
    }
    struct proto_view_model unhidden = *view;
    if (view->tenants_count > 0) { /* a view has a stand-in there */
        unhidden.tenant = backup->spec->tenant;
    }
    struct proto_cmd_model_put put = {.model = *present->spec, .expected_index = present->spec->changed_index};
    if (tighten(settings, settings_count, backup->spec, &unhidden, &put.model)) {
        if (put.model.price_cached != present->spec->price_cached) {
            put.model.cached_follows = view->cached_follows;
        }
        settings_copy_state(&put.model, NULL);
        taking->propose(taking->context, PROTO_CMD_MODEL_PUT, &put);
    }
}

static void take_tenant(struct take_back *taking, const struct proto_view_tenant *view)
{
    const struct fsm_tenant *backup = fsm_tenant(taking->backup, NAME(view->name)),
                            *present = fsm_tenant(taking->fsm, NAME(view->name));
    if (backup == NULL || present == NULL) {
        return;
    }
    struct proto_view_tenant tenant = *present->spec;
    for (const struct tenant_setting *row = tenant_settings; row < tenant_settings + tenant_settings_count; row++) {
        if (tighten(&row->field, 1, backup->spec, view, &tenant)) {
            struct proto_cmd_tenant_target target = {.name = tenant.name};
            tenant_setting_put(row, &tenant, &target);
            taking->propose(taking->context, PROTO_CMD_TENANT_TARGET, &target);
        }
    }
    if (tighten(tenant_people_settings, tenant_people_settings_count, backup->spec, view, &tenant)) {
        struct proto_cmd_tenant_people people = {.tenant = {.name = tenant.name}};
        people_copy(&people.tenant, &tenant);
        taking->propose(taking->context, PROTO_CMD_TENANT_PEOPLE, &people);
    }
    take_bounds(taking, BOUNDS("tenant", view->name, view), tenant.budgets);
}

/* A tenant that was removed stays, for its usage. Its keys are revoked like any, and its people are shut out. */
static void take_tenants(struct take_back *taking)
{
    const struct proto_view_back *back = taking->back;
    struct map by_name;
    map_init(&by_name, SIZE_MAX);
    for (size_t i = 0; i < back->tenants_count; i++) {
        CHECK(map_put(&by_name, back->tenants[i].name, &back->tenants[i]) == STATUS_OK);
    }
    for (size_t i = 0; i < taking->backup->tenants.count; i++) {
        struct proto_view_tenant closed = *FSM_AT(taking->backup->tenants, fsm_tenant, i)->spec;
        const struct proto_view_tenant *view = map_get(&by_name, closed.name);
        closed.members_count = closed.leads_count = 0;
        if (view != NULL || (taking->descends && view_back_has(back, closed.name))) {
            take_tenant(taking, view != NULL ? view : &closed);
        }
    }
    map_free(&by_name);
}

static void take_block(struct take_back *taking, const struct proto_blocked_person *view)
{
    if (fsm_is_blocked(taking->backup, view->person) || fsm_is_blocked(taking->fsm, view->person)) {
        return;
    }
    const struct proto_cmd_person_block alone = {.person = view->person},
                                        other_name = {.person = view->of, .others = people_subject_of(view->person)};
    taking->propose(taking->context, PROTO_CMD_PERSON_BLOCK, view->of.length > 0 ? &other_name : &alone);
}

/* Whether the key's secret was withdrawn, given that the view has it no more. Another view may never have had it. */
static bool has_ended(const struct take_back *taking, const struct proto_view_key *key)
{
    return taking->descends || denials_have(&taking->back->denials, denials_mark_key(key->hash));
}

/* The view is of the backup's cluster, whose tenants have secrets that no other has, and it has missed no earlier restore. */
static bool is_later(const struct take_back *taking)
{
    const struct proto_view_back *back = taking->back;
    for (size_t i = 0; back->incarnation >= taking->backup->incarnation && i < back->tenants_count; i++) {
        const struct fsm_tenant *tenant = fsm_tenant(taking->backup, NAME(back->tenants[i].name));
        if (tenant != NULL && bytes_equal(tenant->spec->secret, back->tenants[i].secret)) {
            return true;
        }
    }
    return false;
}

static void take_key_settings(struct take_back *taking, const struct proto_view_key *backup,
                              const struct proto_view_key *view, struct proto_view_key present)
{
    take_bounds(taking, BOUNDS("key", view->id, view), present.budgets);
    if (view->state == PROTO_KEY_SUSPENDED) { /* its expiry is a stand-in; a dropped group goes by its tenant */
        const struct proto_cmd_person_key leave = {.key = {.tenant = view->tenant, .person = view->person},
                                                   .issued_s = view->left_s};
        if (view->group.length == 0 && view->left_s > present.left_s) {
            taking->propose(taking->context, PROTO_CMD_PERSON_KEY, &leave);
        }
    } else if (tighten(key_settings, key_settings_count, backup, view, &present)) {
        present.origin = PROTO_ORIGIN_OPERATOR; /* a known key keeps these three, and no put may name a person */
        present.person = present.group = (struct bytes){0};
        taking->propose(taking->context, PROTO_CMD_KEY_PUT, &(struct proto_cmd_key_put){.key = present});
    }
}

/* `view` is the newest secret of that key, and `same` the one with the backup's hash. NULL: the view has none. */
static void take_key(struct take_back *taking, const struct proto_view_key *backup, const struct proto_view_key *view,
                     const struct proto_view_key *same)
{
    const struct fsm_key *stored = fsm_keys_newest(&taking->fsm->keys, NAME(backup->id));
    if (stored == NULL || stored->state == PROTO_KEY_ENDED) {
        return;
    }
    const struct proto_view_key present = fsm_view_key(stored);
    const bool is_withdrawn = same != NULL ? same->replaced : has_ended(taking, backup);
    const bool is_revived = is_withdrawn && bytes_equal(present.hash, backup->hash);
    if (view == NULL || view->state == PROTO_KEY_ENDED) {
        if (is_revived) {
            taking->propose(taking->context, PROTO_CMD_KEY_REVOKE, &(struct proto_cmd_key_revoke){.id = backup->id});
        }
    } else if (is_revived) {
        const struct proto_cmd_key_rotate rotate = {backup->id, view->hash, same != NULL ? same->expires_s : 0};
        taking->propose(taking->context, PROTO_CMD_KEY_ROTATE, &rotate);
    } else if (taking->is_later) {
        take_key_settings(taking, backup, view, present);
    }
}

static void take_keys(struct take_back *taking)
{
    const struct proto_view_back *back = taking->back;
    struct map newest, by_hash;
    map_init(&newest, SIZE_MAX);
    map_init(&by_hash, SIZE_MAX);
    for (size_t i = 0; i < back->keys_count; i++) {
        struct proto_view_key *key = &back->keys[i];
        CHECK(map_put(&by_hash, key->hash, key) == STATUS_OK);
        CHECK(key->replaced || map_put(&newest, key->id, key) == STATUS_OK);
    }
    for (size_t page = 0; page < KEY_PAGES; page++) {
        for (size_t i = 0; i < taking->backup->keys.pages[page].count; i++) {
            const struct proto_view_key key = fsm_view_key(taking->backup->keys.pages[page].keys[i]);
            if (!key.replaced && view_back_has(back, key.id)) {
                take_key(taking, &key, map_get(&newest, key.id), map_get(&by_hash, key.hash));
            }
        }
    }
    map_free(&newest);
    map_free(&by_hash);
}

void take_back(struct take_back *taking)
{
    const struct fsm *backup = taking->backup;
    const struct proto_view_back *back = taking->back;
    const bool is_outdated = back->incarnation == backup->incarnation && back->index <= backup->view_index;
    if (is_outdated || back->part >= back->parts) {
        return;
    }
    taking->is_later = is_later(taking);
    taking->descends = taking->is_later && back->incarnation == backup->incarnation;
    take_keys(taking);
    for (size_t i = 0; i < back->blocked_count; i++) {
        take_block(taking, &back->blocked[i]);
    }
    if (!taking->is_later) {
        return;
    }
    take_tenants(taking);
    for (size_t i = 0; i < back->allowances_count; i++) {
        take_allowance(taking, &back->allowances[i]);
    }
    for (size_t i = 0; i < back->models_count; i++) {
        take_model(taking, &back->models[i]);
    }
    for (size_t i = 0; i < backup->issuers.count; i++) {
        take_issuer(taking, FSM_AT(backup->issuers, fsm_issuer, i)->spec);
    }
}
