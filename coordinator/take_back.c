/* coordinator/take_back.c: see take_back.h. */
#include "coordinator/take_back.h"

#include "base/check.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_view.h"
#include "proto/people.h"
#include "proto/tenant_settings.h"
#include "proto/view_back.h"

#define NAME(text) bytes_to_text((char[FSM_NAME_MAX + 1]){0}, FSM_NAME_MAX + 1, text)

struct taking {
    const struct fsm *backup, *fsm;
    const struct proto_view_back *back;
    take_back_propose *propose;
    void *context;
};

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

static void take_model(const struct taking *taking, const struct proto_view_model *view)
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
        settings_copy_state(&put.model, NULL);
        taking->propose(taking->context, PROTO_CMD_MODEL_PUT, &put);
    }
}

static void take_tenant(const struct taking *taking, const struct proto_view_tenant *view)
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
}

static void take_block(const struct taking *taking, const struct proto_blocked_person *view)
{
    if (fsm_is_blocked(taking->backup, view->person) || fsm_is_blocked(taking->fsm, view->person)) {
        return;
    }
    const struct proto_cmd_person_block alone = {.person = view->person},
                                        other_name = {.person = view->of, .others = people_subject_of(view->person)};
    taking->propose(taking->context, PROTO_CMD_PERSON_BLOCK, view->of.length > 0 ? &other_name : &alone);
}

/* Whether the key's secret was withdrawn, given that the view has it no more. A view that has been through another restore may never
 * have had it, so there only a denial counts. */
static bool has_ended(const struct taking *taking, const struct proto_view_key *key)
{
    return taking->back->incarnation == taking->backup->incarnation ||
           denials_have(&taking->back->denials, denials_mark_key(key->hash));
}

/* `view` is the newest secret of that key, and `same` the one with the backup's hash. NULL: the view has none. */
static void take_key(const struct taking *taking, const struct proto_view_key *backup,
                     const struct proto_view_key *view, const struct proto_view_key *same)
{
    const struct fsm_key *stored = fsm_keys_newest(&taking->fsm->keys, NAME(backup->id));
    if (stored == NULL || stored->state == PROTO_KEY_ENDED) {
        return;
    }
    struct proto_cmd_key_put put = {.key = fsm_view_key(stored)};
    const bool is_withdrawn = same != NULL ? same->replaced : has_ended(taking, backup);
    const bool is_revived = is_withdrawn && bytes_equal(put.key.hash, backup->hash);
    if (view == NULL || view->state == PROTO_KEY_ENDED) {
        if (is_revived) {
            taking->propose(taking->context, PROTO_CMD_KEY_REVOKE, &(struct proto_cmd_key_revoke){.id = backup->id});
        }
    } else if (is_revived) {
        const struct proto_cmd_key_rotate rotate = {backup->id, view->hash, same != NULL ? same->expires_s : 0};
        taking->propose(taking->context, PROTO_CMD_KEY_ROTATE, &rotate);
    } else if (taking->back->incarnation < taking->backup->incarnation) {
        return;                                      /* as for other settings */
    } else if (view->state == PROTO_KEY_SUSPENDED) { /* its expiry is a stand-in; a dropped group goes by its tenant */
        if (view->group.length == 0 && view->left_s > put.key.left_s) {
            const struct proto_cmd_person_key leave = {.key = {.tenant = view->tenant, .person = view->person},
                                                       .issued_s = view->left_s};
            taking->propose(taking->context, PROTO_CMD_PERSON_KEY, &leave);
        }
    } else if (tighten(key_settings, key_settings_count, backup, view, &put.key)) {
        put.key.origin = PROTO_ORIGIN_OPERATOR; /* a known key keeps these three, and no put may name a person */
        put.key.person = put.key.group = (struct bytes){0};
        taking->propose(taking->context, PROTO_CMD_KEY_PUT, &put);
    }
}

static void take_keys(const struct taking *taking)
{
    const struct proto_view_back *back = taking->back;
    struct map newest, by_hash;
    map_init(&newest, SIZE_MAX);
    map_init(&by_hash, SIZE_MAX);
    for (struct proto_view_key *key = back->keys; key < back->keys + back->keys_count; key++) {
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

void take_back(const struct fsm *backup, const struct fsm *fsm, const struct proto_view_back *back,
               take_back_propose *propose, void *context)
{
    const struct taking taking = {backup, fsm, back, propose, context};
    const bool is_outdated = back->incarnation == backup->incarnation && back->index <= backup->view_index;
    if (is_outdated || back->part >= back->parts) {
        return;
    }
    take_keys(&taking);
    if (back->incarnation < backup->incarnation) {
        return; /* the router has missed an earlier restore, too: its settings may be older than the backup's */
    }
    for (size_t i = 0; i < back->blocked_count; i++) {
        take_block(&taking, &back->blocked[i]);
    }
    for (size_t i = 0; i < back->tenants_count; i++) {
        take_tenant(&taking, &back->tenants[i]);
    }
    for (size_t i = 0; i < back->models_count; i++) {
        take_model(&taking, &back->models[i]);
    }
}
