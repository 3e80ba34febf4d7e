/* operate/manifest/manifest_compare.c: what differs between a file and a cluster. See manifest_changes.h. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/input/url.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/options/nearest.h"
#include "oidc/token.h"
#include "operate/manage_name.h"
#include "operate/manifest/manifest_absent.h"
#include "operate/manifest/manifest_changes.h"
#include "proto/allowance.h"
#include "proto/people.h"

static bool has_price(const struct manifest_record *record)
{
    return (record->model.price_input | record->model.price_cached | record->model.price_output) != 0;
}

static bool is_said(const struct manifest_item *wanted, const void *field)
{
    const struct manifest_fields *fields = manifest_fields(MANIFEST_MODEL);
    for (size_t i = 0; i < fields->count; i++) {
        if ((const char *)&wanted->record + fields->list[i].offset == (const char *)field) {
            return (wanted->said >> i & 1) != 0;
        }
    }
    return false;
}

/* Cached input is never free by an oversight: until it has a price, it costs what other input does. */
static void price_cached_input(const struct manifest_item *wanted, bool had_price, struct manifest_record *record)
{
    const struct proto_view_model *said = &wanted->record.model;
    if (is_said(wanted, &said->price_cached)) {
        record->model.cached_follows = said->cached_follows; /* only the past says both */
    } else if (!had_price || record->model.cached_follows) {
        record->model.price_cached = record->model.price_input;
        record->model.cached_follows = has_price(record);
    }
}

/* A number of replicas without a range is a fixed size. */
static void settle_replicas(const struct manifest_item *wanted, struct proto_view_model *model)
{
    const struct proto_view_model *said = &wanted->record.model;
    const bool says_replicas = is_said(wanted, &said->replicas);
    if ((says_replicas || is_said(wanted, &said->replicas_max)) && said->replicas_max == 0 && said->replicas_min == 0) {
        model->replicas_min = model->replicas_max = 0;
    }
    settings_imply(model, says_replicas);
}

/* What follows from the rest of the file is not news: one replica per URL, and the price of other input for cached input. */
static bool is_implied(const struct setting *field, const struct manifest_change *change)
{
    const struct proto_view_model *model = &change->record.model;
    if (field->offset == offsetof(struct manifest_record, model.replicas)) {
        return settings_are_attached(model) || settings_scale(model) || settings_are_of_adapter(model);
    }
    return field->type == SETTING_PRICE && field->offset == offsetof(struct manifest_record, model.price_cached) &&
           change->wanted != NULL && is_said(change->wanted, &change->wanted->record.model.price_input) &&
           model->price_cached == model->price_input;
}

/* An object changes hands only if a file says so. */
static bool is_owner(const struct setting *field)
{
    return field->offset == offsetof(struct manifest_record, is_apis);
}

/* An operator with `read` access gets webhooks with their paths hidden: it still compares files, and its export still applies. */
static bool is_same_value(const struct setting *field, const struct manifest_record *a, const struct manifest_record *b)
{
    if (field->offset == offsetof(struct manifest_record, alert_url)) {
        return url_is_same(a->alert_url, b->alert_url);
    }
    return setting_equal(field, a, b);
}

/* Fills what becomes of something that is there or in the file, or both. */
static void settle(const struct manifest_item *present, const struct manifest_item *wanted, bool prune,
                   struct manifest_change *change)
{
    CHECK(present != NULL || wanted != NULL);
    const enum manifest_kind kind = (present != NULL ? present : wanted)->kind;
    const struct manifest_fields *fields = manifest_fields(kind);
    const manifest_field_set said = wanted != NULL ? wanted->said : 0;
    *change = (struct manifest_change){.present = present, .wanted = wanted};
    change->record = (present != NULL ? present : wanted)->record;
    for (size_t i = 0; i < fields->count; i++) {
        const struct setting *field = &fields->list[i];
        if (field->type == SETTING_HASH) { /* it identifies the key, and may be derived instead of given */
            continue;
        }
        if ((said >> i & 1) != 0) {
            if (!is_same_value(field, &change->record, &wanted->record)) { /* or f16 would start f16 again */
                setting_copy(field, &change->record, &wanted->record);
            }
        } else if (prune && !is_owner(field)) {
            setting_reset(field, &change->record);
        }
    }
    if (kind == MANIFEST_MODEL && wanted != NULL) {
        price_cached_input(wanted, present != NULL && !prune && has_price(&present->record), &change->record);
        settle_replicas(wanted, &change->record.model);
        const struct proto_view_model *before = &(present != NULL ? present : wanted)->record.model,
                                      *after = &wanted->record.model;
        const bool is_moved = !bytes_equal(change->record.model.path, before->path) ||
                              !bytes_equal(change->record.model.base, before->base);
        change->has_other_files = !is_moved && before->files.length > 0 && after->files.length > 0 &&
                                  !bytes_equal(before->files, after->files);
        if (is_moved && settings_source(after).length > 0 && !is_said(wanted, &after->source)) {
            change->record.model.source = (struct bytes){0}; /* it had the old files; the new path is its own source */
        }
        if (is_moved || change->has_other_files) {
            change->record.model.files = after->files; /* none, unless it is as it was once */
        }
        if (present == NULL ||
            (settings_effects(&present->record.model, &change->record.model) & SETTING_RESTARTS_ENGINES) != 0) {
            change->record.model.memory_bytes = 0;
        }
    }
    for (size_t i = 0; i < fields->count; i++) {
        const struct setting *field = &fields->list[i];
        const manifest_field_set bit = (manifest_field_set)1 << i;
        const bool applies = kind != MANIFEST_MODEL || setting_applies(field, &change->record.model);
        const bool differs = present == NULL ? applies && !manifest_field_is_default(field, &change->record)
                                             : !setting_equal(field, &change->record, &present->record);
        const bool is_kept = present != NULL && (said & bit) == 0 && field->type != SETTING_HASH && !is_owner(field) &&
                             !manifest_field_is_default(field, &present->record) && !is_implied(field, change);
        const bool is_given_now = field->offset == offsetof(struct manifest_record, model.price_cached) &&
                                  present != NULL && present->record.model.cached_follows &&
                                  !change->record.model.cached_follows;
        change->fields |= differs || is_given_now ? bit : 0;
        change->kept |= !differs && is_kept ? bit : 0;
    }
    if (present != NULL && wanted != NULL && kind == MANIFEST_KEY) {
        change->is_moved = !bytes_equal(present->owner, wanted->owner);
        change->is_rotated = wanted->record.key.hash.length > 0 && /* the past has none */
                             !bytes_equal(present->record.key.hash, wanted->record.key.hash);
    }
}

/* An adapter for which the file has no price gets its base's, as they will be: when it is new, and in place of its own where
 * pruning would make it free. Returns `item`, or `priced`. */
static const struct manifest_item *inherit_prices(const struct manifest *present, const struct manifest *wanted,
                                                  bool prune, const struct manifest_item *item,
                                                  struct manifest_item *priced)
{
    const struct proto_view_model *model = &item->record.model;
    if (item->kind != MANIFEST_MODEL || !settings_are_of_adapter(model) || is_said(item, &model->price_input) ||
        is_said(item, &model->price_cached) || is_said(item, &model->price_output)) {
        return item;
    }
    const struct manifest_item *before = manifest_find(present, MANIFEST_MODEL, item->name),
                               *base_before = manifest_find(present, MANIFEST_MODEL, model->base),
                               *base_wanted = manifest_find(wanted, MANIFEST_MODEL, model->base);
    if ((before != NULL && !(prune && has_price(&before->record))) || (base_before == NULL && base_wanted == NULL)) {
        return item;
    }
    const struct manifest_fields *fields = manifest_fields(MANIFEST_MODEL);
    struct manifest_change base;
    settle(base_before, base_wanted, prune, &base);
    *priced = *item;
    priced->record.model.cached_follows = base.record.model.cached_follows;
    for (size_t i = 0; has_price(&base.record) && i < fields->count; i++) {
        const struct setting *field = &fields->list[i];
        if (field->group != NULL && strcmp(field->group, "price") == 0 && (item->said >> i & 1) == 0) {
            setting_copy(field, &priced->record, &base.record);
            priced->said |= (manifest_field_set)1 << i;
        }
    }
    return priced;
}

static enum manifest_action decide(const struct manifest_change *change, bool prune)
{
    if (change->present == NULL) {
        CHECK(change->wanted != NULL);
        const bool is_nothing =
            (change->wanted->kind == MANIFEST_DEFAULTS || change->wanted->kind == MANIFEST_ALLOWANCE) &&
            change->fields == 0;
        return is_nothing ? MANIFEST_STAY : MANIFEST_CREATE;
    }
    if (change->wanted == NULL && prune && change->present->kind != MANIFEST_NODE) {
        return MANIFEST_REMOVE;
    }
    return change->fields != 0 || change->is_moved || change->has_other_files ? MANIFEST_CHANGE : MANIFEST_STAY;
}

/* ---- rules ------------------------------------------------------------------------------------------------------- */

static bool may_name(const struct manifest *present, const struct manifest *wanted, struct bytes model)
{
    return manifest_find(present, MANIFEST_MODEL, model) != NULL ||
           manifest_find(wanted, MANIFEST_MODEL, model) != NULL || manifest_absent_has(wanted, model);
}

/* A model that a key names: there already, or in the file, or named by the key before. */
static enum status check_models(const struct manifest *present, const struct manifest *wanted,
                                const struct manifest_change *change, struct error *error)
{
    const struct proto_view_key *key = &change->record.key;
    for (size_t i = 0; i < key->models_count; i++) {
        const struct bytes name = key->models[i].name;
        bool is_known =
            may_name(present, wanted, name) || manifest_has_alias(present, name) || manifest_has_alias(wanted, name);
        for (size_t j = 0; change->present != NULL && j < change->present->record.key.models_count && !is_known; j++) {
            is_known = bytes_equal(change->present->record.key.models[j].name, name);
        }
        if (is_known) {
            continue;
        }
        struct nearest nearest = nearest_begin((const char *)name.data, name.length);
        for (size_t j = 0; j < present->count + wanted->count; j++) {
            const struct manifest_item *item =
                j < present->count ? &present->items[j] : &wanted->items[j - present->count];
            if (item->kind == MANIFEST_MODEL) {
                nearest_offer(&nearest, (const char *)item->name.data);
            }
        }
        return yaml_fault(&change->wanted->at, error, "there is no model %.*s%s%s%s", (int)name.length,
                          (const char *)name.data, nearest.word != NULL ? "; did you mean " : "",
                          nearest.word != NULL ? nearest.word : "", nearest.word != NULL ? "?" : "");
    }
    return STATUS_OK;
}

static enum status check_model(const struct manifest *present, const struct manifest *wanted,
                               const struct manifest_change *change, struct error *error)
{
    const struct proto_view_model *model = &change->record.model;
    const struct bytes fallback = model->fallback_model;
    const bool is_kept = change->present != NULL && bytes_equal(change->present->record.model.fallback_model, fallback);
    if (fallback.length > 0 && !is_kept &&
        (bytes_equal(fallback, change->wanted->name) || !may_name(present, wanted, fallback))) {
        return yaml_fault(&change->wanted->at, error, "the fallback of %s must be another model, not %.*s",
                          (const char *)change->wanted->name.data, (int)fallback.length, (const char *)fallback.data);
    }
    if (model->path.length == 0) {
        return yaml_fault(&change->wanted->at, error, "the model %s needs a path",
                          (const char *)change->wanted->name.data);
    }
    if (change->present != NULL && !bytes_equal(change->present->record.model.base, model->base)) {
        return yaml_fault(&change->wanted->at, error, "the base of %s can't be changed: remove it and add it again",
                          (const char *)change->wanted->name.data);
    }
    const uint64_t roles = model->prefill_replicas + model->decode_replicas;
    if (roles > settings_replicas_max(model)) {
        return yaml_fault(&change->wanted->at, error,
                          "the roles of the model %s need %" PRIu64 " replicas, but it has %" PRIu64,
                          (const char *)change->wanted->name.data, roles, settings_replicas_max(model));
    }
    struct error why;
    return settings_check_engine(model, &why) == STATUS_OK
               ? STATUS_OK
               : yaml_fault(&change->wanted->at, error, "model %s: %s", (const char *)change->wanted->name.data,
                            why.text);
}

static bool has_issuer(const struct manifest *present, const struct manifest *wanted, struct bytes name,
                       bool with_groups)
{
    const struct manifest_item *now = manifest_find(present, MANIFEST_ISSUER, name),
                               *then = manifest_find(wanted, MANIFEST_ISSUER, name);
    return (now != NULL && (!with_groups || now->record.issuer.groups.length > 0)) ||
           (then != NULL && (!with_groups || then->record.issuer.groups.length > 0));
}

static enum status check_people(const struct manifest *present, const struct manifest *wanted,
                                const struct manifest_change *change, struct error *error)
{
    const struct manifest_item *item = change->wanted;
    const struct proto_view_tenant *tenant = &item->record.tenant;
    const struct proto_view_key *key = &change->record.key;
    struct proto_view_issuer issuer = change->record.issuer;
    issuer.name = item->name;
    const char *fault = item->kind == MANIFEST_ISSUER ? people_issuer_fault(&issuer) : NULL;
    if (fault == NULL && issuer.given_keys.length > 0) {
        fault = token_keys_fault(issuer.given_keys);
    }
    if (fault != NULL) {
        return yaml_fault(&item->at, error, "issuer %s %s", (const char *)item->name.data, fault);
    }
    if (key->issuer.length + key->claims.length > 0 &&
        (key->claims.length == 0 || !has_issuer(present, wanted, key->issuer, false))) {
        return yaml_fault(&item->at, error, "a key for tokens needs both claims and an issuer from `issuers`");
    }
    for (size_t i = 0; i < tenant->members_count + tenant->leads_count; i++) {
        const struct bytes group =
            i < tenant->members_count ? tenant->members[i].name : tenant->leads[i - tenant->members_count].name;
        if (!has_issuer(present, wanted, people_issuer_of(group), !bytes_contains(group, "@"))) {
            return yaml_fault(&item->at, error,
                              "%.*s must be ISSUER/GROUP, with an issuer that has `groups`, or ISSUER/ADDRESS",
                              (int)group.length, (const char *)group.data);
        }
    }
    return STATUS_OK;
}

static enum status check(const struct manifest *present, const struct manifest *wanted,
                         const struct manifest_change *change, struct error *error)
{
    const struct manifest_item *item = change->wanted;
    if (item == NULL || change->action == MANIFEST_STAY) {
        return STATUS_OK;
    }
    if (item->kind == MANIFEST_ALLOWANCE) {
        const bool is_known = change->present != NULL || may_name(present, wanted, item->model);
        return is_known ? STATUS_OK
                        : yaml_fault(&item->at, error, "there is no model %s; per_model takes names, not aliases",
                                     (const char *)item->model.data);
    }
    struct error why;
    if (change->action == MANIFEST_CREATE && item->kind != MANIFEST_KEY && item->kind != MANIFEST_DEFAULTS &&
        manage_check_name(manifest_fields(item->kind)->name, (const char *)item->name.data, item->name.length, &why) !=
            STATUS_OK) {
        return yaml_fault(&item->at, error, "%s", why.text);
    }
    const struct bytes webhook = change->record.alert_url;
    if (url_is_hidden(webhook) &&
        (change->present == NULL || !bytes_equal(webhook, change->present->record.alert_url))) {
        return yaml_fault(&item->at, error,
                          "alert_url comes from an export with read access, which hides its path: write the whole URL");
    }
    if (check_people(present, wanted, change, error) != STATUS_OK) {
        return STATUS_INVALID;
    }
    return item->kind == MANIFEST_MODEL ? check_model(present, wanted, change, error)
           : item->kind == MANIFEST_KEY ? check_models(present, wanted, change, error)
                                        : STATUS_OK;
}

/* A new key with the hash of another, such as a rotated one that the file has without its id. */
static enum status check_hashes(const struct manifest_changes *changes, const struct manifest *present,
                                const struct manifest *wanted, bool prune, struct error *error)
{
    struct map keys;
    enum status status = STATUS_OK;
    map_init(&keys, SIZE_MAX);
    for (size_t i = 0; i < present->count; i++) {
        struct manifest_item *key = &present->items[i];
        if (key->kind == MANIFEST_KEY && (!prune || manifest_find(wanted, MANIFEST_KEY, key->name) != NULL)) {
            CHECK(map_put(&keys, key->record.key.hash, key) == STATUS_OK);
        }
    }
    for (size_t i = 0; i < changes->count && status == STATUS_OK; i++) {
        const struct manifest_item *key = changes->list[i].wanted;
        if (changes->list[i].action == MANIFEST_CREATE && key->kind == MANIFEST_KEY) {
            const struct manifest_item *other = map_get(&keys, key->record.key.hash);
            status = other == NULL ? map_put(&keys, key->record.key.hash, (void *)(uintptr_t)key) /* only read */
                                   : yaml_fault(&key->at, error, "key %s has this hash already: give that as the id",
                                                (const char *)other->name.data);
        }
    }
    map_free(&keys);
    return status;
}

/* ---- all of it --------------------------------------------------------------------------------------------------- */

static int order(const struct manifest_item *a, const struct manifest_item *b)
{
    return a->kind != b->kind ? (a->kind > b->kind) - (a->kind < b->kind) : bytes_compare(a->name, b->name);
}

void manifest_differ(const struct manifest *present, const struct manifest *wanted, bool prune,
                     struct manifest_changes *out)
{
    *out = (struct manifest_changes){.list = mem_new_array(struct manifest_change, present->count + wanted->count + 1)};
    for (size_t i = 0, j = 0; i < present->count || j < wanted->count;) {
        const int which = i == present->count  ? 1
                          : j == wanted->count ? -1
                                               : order(&present->items[i], &wanted->items[j]);
        struct manifest_change *change = &out->list[out->count];
        struct manifest_item priced;
        settle(which <= 0 ? &present->items[i] : NULL,
               which >= 0 ? inherit_prices(present, wanted, prune, &wanted->items[j], &priced) : NULL, prune, change);
        change->wanted = which >= 0 ? &wanted->items[j] : NULL;
        i += which <= 0;
        j += which >= 0;
        change->action = decide(change, prune);
        const bool is_silent_node = change->wanted == NULL && change->present->kind == MANIFEST_NODE &&
                                    change->kept == 0 && change->fields == 0;
        const bool is_news = change->action != MANIFEST_STAY || change->kept != 0 || change->is_rotated ||
                             (change->wanted == NULL && !is_silent_node);
        out->count += is_news;
        out->changing += change->action != MANIFEST_STAY;
        out->removing += change->action == MANIFEST_REMOVE;
    }
}

void manifest_skip_nodes(struct manifest_changes *changes)
{
    size_t kept = 0;
    for (size_t i = 0; i < changes->count; i++) {
        if (changes->list[i].action == MANIFEST_CREATE && changes->list[i].wanted->kind == MANIFEST_NODE) {
            changes->changing--;
        } else {
            changes->list[kept++] = changes->list[i];
        }
    }
    changes->count = kept;
}

/* Whether this item of a file is a tenant of the admin API that was removed, or a key of one. */
static bool is_removed(const struct manifest *present, const struct manifest *wanted, const struct manifest_item *item)
{
    uint8_t mark[CRYPTO_HASH_BYTES];
    const struct manifest_item *tenant =
        item->kind == MANIFEST_KEY ? manifest_find(wanted, MANIFEST_TENANT, item->owner) : item;
    if (wanted->is_apis || tenant == NULL || tenant->record.is_apis == 0) {
        return false;
    }
    return manifest_find(present, MANIFEST_TENANT, tenant->name) == NULL &&
           map_get(&present->revoked, people_removal_mark(tenant->name, mark)) != NULL;
}

/* Gives the fields that the admin API owns their present values. Returns whether any differed. */
static bool keep_api_fields(struct manifest_change *change)
{
    if (change->action != MANIFEST_CHANGE || change->present->record.is_apis == 0 || change->record.is_apis == 0) {
        return false;
    }
    const struct manifest_fields *fields = manifest_fields(change->present->kind);
    const manifest_field_set kept = change->fields & manifest_api_fields(change->present->kind);
    for (size_t i = 0; i < fields->count; i++) {
        if ((kept >> i & 1) != 0) {
            setting_copy(&fields->list[i], &change->record, &change->present->record);
        }
    }
    change->fields &= ~kept;
    change->action = decide(change, false);
    return kept != 0;
}

/* The file's revoked keys and removed tenants, what it does not list and does not own, and the allowances of all these. */
static bool is_left_out(const struct manifest *present, const struct manifest *wanted,
                        const struct manifest_change *change)
{
    const bool is_listed = change->wanted != NULL;
    const struct manifest_item *item = is_listed ? change->wanted : change->present;
    if (item->kind == MANIFEST_ALLOWANCE && !bytes_is(item->owner, ALLOWANCE_OF_ALL)) {
        item = manifest_find_owner(is_listed ? wanted : present, item->owner);
    }
    if (item == NULL) {
        return !is_listed; /* it is kept for a person's next key */
    }
    if (is_listed) {
        return manifest_is_revoked(present, item) || is_removed(present, wanted, item);
    }
    return (manifest_is_unlisted_key(item) || item->record.is_apis != 0) &&
           manifest_find(wanted, item->kind, item->name) == NULL;
}

void manifest_spare(const struct manifest *present, const struct manifest *wanted, struct manifest_changes *changes)
{
    const size_t count = changes->count;
    changes->count = changes->changing = changes->removing = 0;
    for (size_t i = 0; i < count; i++) {
        struct manifest_change *change = &changes->list[i];
        const bool may_undo = change->wanted != NULL && !wanted->is_apis;
        if (may_undo && (keep_api_fields(change) || is_removed(present, wanted, change->wanted))) {
            changes->first_spared = changes->spared == 0 ? change->wanted : changes->first_spared;
            changes->spared++;
        }
        if (!is_left_out(present, wanted, change)) {
            changes->changing += change->action != MANIFEST_STAY;
            changes->removing += change->action == MANIFEST_REMOVE;
            changes->list[changes->count++] = *change;
        }
    }
}

enum status manifest_compare(const struct manifest *present, const struct manifest *wanted, bool prune,
                             struct manifest_changes *out, struct error *error)
{
    manifest_differ(present, wanted, prune, out);
    manifest_skip_nodes(out);
    manifest_spare(present, wanted, out);
    enum status status = check_hashes(out, present, wanted, prune, error);
    for (size_t i = 0; i < out->count && status == STATUS_OK; i++) {
        status = check(present, wanted, &out->list[i], error);
    }
    if (status != STATUS_OK) {
        manifest_changes_free(out);
    }
    return status;
}

void manifest_changes_free(struct manifest_changes *changes)
{
    mem_free(changes->list);
    *changes = (struct manifest_changes){0};
}
