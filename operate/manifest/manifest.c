/* operate/manifest/manifest.c: see manifest.h. */
#include "operate/manifest/manifest.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "base/options/nearest.h"
#include "operate/key_secret.h"
#include "operate/manifest/manifest_absent.h"
#include "proto/allowance.h"
#include "proto/people.h"

enum { ARENA_BYTES = 1 << 30, MODEL_NAME_MAX = 96, OTHER_NAME_MAX = 64 };

void manifest_init(struct manifest *manifest)
{
    *manifest = (struct manifest){0};
    arena_init(&manifest->arena, ARENA_BYTES);
    map_init(&manifest->revoked, SIZE_MAX);
}

void manifest_free(struct manifest *manifest)
{
    mem_free(manifest->items);
    map_free(&manifest->revoked);
    arena_free(&manifest->arena);
}

static struct manifest_item *add(struct manifest *manifest, enum manifest_kind kind, struct bytes name)
{
    struct manifest_item *item = ARRAY_PUSH(manifest);
    *item = (struct manifest_item){.kind = kind, .name = name};
    const struct manifest_fields *fields = manifest_fields(kind);
    for (size_t i = 0; i < fields->count; i++) {
        setting_reset(&fields->list[i], &item->record);
    }
    return item;
}

static int compare_items(const void *left, const void *right)
{
    const struct manifest_item *a = left, *b = right;
    return a->kind != b->kind ? (a->kind > b->kind) - (a->kind < b->kind) : bytes_compare(a->name, b->name);
}

void manifest_add(struct manifest *manifest, const struct manifest_item *item)
{
    *add(manifest, item->kind, item->name) = *item;
}

void manifest_sort(struct manifest *manifest)
{
    if (manifest->count > 0) {
        qsort(manifest->items, manifest->count, sizeof(*manifest->items), compare_items);
    }
}

static struct manifest_item *find(const struct manifest *manifest, enum manifest_kind kind, struct bytes name)
{
    const struct manifest_item sought = {.kind = kind, .name = name};
    return manifest->count > 0 ? bsearch(&sought, manifest->items, manifest->count, sizeof(sought), compare_items)
                               : NULL;
}

const struct manifest_item *manifest_find(const struct manifest *manifest, enum manifest_kind kind, struct bytes name)
{
    return find(manifest, kind, name);
}

bool manifest_is_revoked(const struct manifest *present, const struct manifest_item *item)
{
    return item->kind == MANIFEST_KEY && map_get(&present->revoked, item->record.key.hash) != NULL &&
           find(present, MANIFEST_KEY, item->name) == NULL;
}

bool manifest_is_unlisted_key(const struct manifest_item *item)
{
    const struct proto_view_key *key = &item->record.key;
    return key->origin >= PROTO_ORIGIN_PERSON ||
           (bytes_is(key->label, "shoal ui") && key->expires_s == key->created_s + API_ACCESS_KEY_LIFE_S);
}

bool manifest_has_alias(const struct manifest *manifest, struct bytes name)
{
    bool has = false;
    for (size_t i = 0; !has && i < manifest->count && manifest->items[i].kind == MANIFEST_MODEL; i++) {
        has = settings_names_have(manifest->items[i].record.model.aliases,
                                  manifest->items[i].record.model.aliases_count, name);
    }
    return has;
}

/* ---- from the coordinators --------------------------------------------------------------------------------------- */

static struct bytes copy(struct manifest *manifest, struct bytes text)
{
    const char *copied = arena_strndup(&manifest->arena, (const char *)text.data, text.length);
    CHECK(copied != NULL);
    return bytes_of(copied, text.length);
}

/* "tenant/NAME" or "key/ID"; nothing: the defaults. */
static struct manifest_item *find_owner(const struct manifest *manifest, struct bytes owner)
{
    const bool is_key = owner.length > 4 && memcmp(owner.data, "key/", 4) == 0;
    const size_t prefix = is_key ? 4 : 7;
    if (owner.length <= prefix) {
        return owner.length == 0 ? find(manifest, MANIFEST_DEFAULTS, BYTES_LITERAL(MANIFEST_DEFAULTS_NAME)) : NULL;
    }
    return find(manifest, is_key ? MANIFEST_KEY : MANIFEST_TENANT,
                bytes_of(owner.data + prefix, owner.length - prefix));
}

const struct manifest_item *manifest_find_owner(const struct manifest *manifest, struct bytes owner)
{
    return find_owner(manifest, owner);
}

/* Of a tenant or a key, as commands have it. */
static struct bytes name_owner(const struct manifest_item *item, char out[ALLOWANCE_NAME_BYTES])
{
    snprintf(out, ALLOWANCE_NAME_BYTES, "%s/%.64s", item->kind == MANIFEST_KEY ? "key" : "tenant",
             (const char *)item->name.data);
    return bytes_of_text(out);
}

static struct manifest_item *add_allowance(struct manifest *manifest, struct bytes owner, struct bytes model)
{
    char name[ALLOWANCE_NAME_BYTES];
    struct manifest_item *item = add(manifest, MANIFEST_ALLOWANCE, copy(manifest, allowance_name(owner, model, name)));
    item->owner = copy(manifest, owner);
    item->model = copy(manifest, model);
    return item;
}

static void take_budget(const struct manifest *manifest, const struct proto_kept_budget *budget)
{
    struct manifest_item *item = find(manifest, MANIFEST_ALLOWANCE, budget->owner);
    item = item != NULL ? item : find_owner(manifest, budget->owner);
    if (item != NULL && budget->kind < BUDGET_KINDS) {
        item->record.budgets[budget->kind] = budget->limit + 1;
    }
}

static void take_limits(struct manifest_record *record, uint64_t requests, uint64_t tokens, uint64_t streams)
{
    record->limits[LIMIT_REQUESTS] = requests;
    record->limits[LIMIT_TOKENS] = tokens;
    record->limits[LIMIT_STREAMS] = streams;
}

static void take_issuers_and_allowances(struct manifest *manifest, const struct proto_fleet *state)
{
    for (size_t i = 0; i < state->issuers_count; i++) {
        add(manifest, MANIFEST_ISSUER, copy(manifest, state->issuers[i].name))->record.issuer = state->issuers[i];
    }
    for (size_t i = 0; i < state->allowances_count; i++) {
        const struct proto_view_allowance *from = &state->allowances[i];
        struct manifest_record *record = &add_allowance(manifest, from->owner, from->model)->record;
        take_limits(record, from->limit_requests, from->limit_tokens, from->limit_streams);
        record->grace = (struct purse_grace){from->grace_money, from->grace_tokens};
    }
}

void manifest_take(struct manifest *manifest, const struct proto_fleet *state)
{
    for (size_t i = 0; i < state->models_count; i++) {
        struct proto_view_model *model =
            &add(manifest, MANIFEST_MODEL, copy(manifest, state->models[i].name))->record.model;
        *model = state->models[i];
        model->ranks = MAX_OF(model->ranks, (uint64_t)1);
        model->stages = MAX_OF(model->stages, (uint64_t)1);
        settings_imply(model, true); /* scaling steps are not part of a file */
    }
    for (size_t i = 0; i < state->tenants_count; i++) {
        const struct proto_view_tenant *tenant = &state->tenants[i];
        struct manifest_record *record = &add(manifest, MANIFEST_TENANT, copy(manifest, tenant->name))->record;
        take_limits(record, tenant->limit_requests, tenant->limit_tokens, tenant->limit_streams);
        record->grace = (struct purse_grace){tenant->grace_money, tenant->grace_tokens};
        record->tenant = *tenant;
        record->is_apis = tenant->from_api;
    }
    for (size_t i = 0; i < state->keys_count; i++) {
        const struct proto_view_key *key = &state->keys[i];
        char id[KEY_ID_BYTES];
        if (!key->replaced) {
            key_secret_id_of(key, id);
            struct manifest_item *item = add(manifest, MANIFEST_KEY, copy(manifest, bytes_of_text(id)));
            item->owner = key->tenant;
            item->record.key = *key;
            item->record.is_apis = key->origin != PROTO_ORIGIN_OPERATOR;
            take_limits(&item->record, key->limit_requests, key->limit_tokens, key->limit_streams);
            item->record.grace = (struct purse_grace){key->grace_money, key->grace_tokens};
        }
    }
    for (size_t i = 0; i < state->nodes_count; i++) {
        struct manifest_record *record = &add(manifest, MANIFEST_NODE, copy(manifest, state->nodes[i].name))->record;
        record->price_hour = state->nodes[i].price_hour;
        record->labels = state->nodes[i].labels;
        record->labels_count = state->nodes[i].labels_count;
        record->copies = state->nodes[i].copies;
        record->power = state->nodes[i].power;
    }
    for (size_t i = 0; i < state->alerts_count; i++) {
        if (state->alerts[i].owner.length == 0) {
            add(manifest, MANIFEST_DEFAULTS, BYTES_LITERAL(MANIFEST_DEFAULTS_NAME));
        }
    }
    for (size_t i = 0; i < state->more_revoked_count; i++) {
        CHECK(map_put(&manifest->revoked, state->more_revoked[i].hash, &state->more_revoked[i]) == STATUS_OK);
    }
    for (size_t i = 0; i < state->revoked_count; i++) {
        CHECK(map_put(&manifest->revoked, state->revoked[i].hash, &state->revoked[i]) == STATUS_OK);
    }
    take_issuers_and_allowances(manifest, state);
    manifest_sort(manifest);
    size_t kept = 0; /* `shoal up` may have put a rotated key's first hash back beside its newest */
    for (size_t i = 0; i < manifest->count; i++) {
        if (kept == 0 || compare_items(&manifest->items[kept - 1], &manifest->items[i]) != 0) {
            manifest->items[kept++] = manifest->items[i];
        }
    }
    manifest->count = kept;
    for (size_t i = 0; i < state->budgets_count; i++) {
        take_budget(manifest, &state->budgets[i]);
    }
    for (size_t i = 0; i < state->alerts_count; i++) {
        struct manifest_item *item = find_owner(manifest, state->alerts[i].owner);
        if (item != NULL) {
            item->record.alert_url = state->alerts[i].url;
        }
    }
}

/* ---- from a file ------------------------------------------------------------------------------------------------- */

/* What a map of that kind takes besides its fields. */
static const char *const extra[MANIFEST_KINDS] = {[MANIFEST_TENANT] = "keys", [MANIFEST_KEY] = "id"};

/* And what tenants and keys take: a map of models. NULL: that kind does not. */
static const char *per_model(enum manifest_kind kind)
{
    return kind == MANIFEST_TENANT || kind == MANIFEST_KEY ? manifest_fields(MANIFEST_ALLOWANCE)->plural : NULL;
}

static bool is_called(const struct yaml *key, const char *name)
{
    /* Tools that follow YAML 1.1 write the key `on` back as `true`. */
    return name != NULL && value_choice(name, (const char *)key->text.data) == 0;
}

/* There is no such field, with the one that may have been meant. group: NULL or the map that it stands in. */
static enum status unknown_field(const struct yaml *key, enum manifest_kind kind, const char *group,
                                 struct error *error)
{
    const struct manifest_fields *fields = manifest_fields(kind);
    const char *typed = (const char *)key->text.data;
    struct nearest nearest = nearest_begin(typed, key->text.length);
    struct manifest_step steps[SETTINGS_MAX];
    for (size_t i = 0; i < fields->count; i++) {
        steps[i] = manifest_group_step(group, fields->list[i].group);
        if (steps[i].closes == 0) {
            nearest_offer(&nearest, steps[i].opens > 0 ? steps[i].names[0] : fields->list[i].name);
        }
    }
    if (group == NULL && extra[kind] != NULL) {
        nearest_offer(&nearest, extra[kind]);
        nearest_offer(&nearest, per_model(kind));
    }
    const char *a = kind == MANIFEST_DEFAULTS    ? ""
                    : kind == MANIFEST_ALLOWANCE ? "a model's "
                    : kind == MANIFEST_ISSUER    ? "an "
                                                 : "a ";
    return yaml_fault(key, error, "unknown key %.100s in %s%s%s%s%s%s%s", typed, group != NULL ? group : "",
                      group != NULL ? " of " : "", a, fields->name, nearest.word != NULL ? "; did you mean " : "",
                      nearest.word != NULL ? nearest.word : "", nearest.word != NULL ? "?" : "");
}

static enum status read_value(struct manifest *manifest, struct manifest_item *item, const struct setting *field,
                              const struct yaml *value, struct error *error)
{
    const enum status status = manifest_field_read(field, value, &manifest->arena, &item->record, error);
    const char *warning =
        status == STATUS_OK && value->kind != YAML_NULL ? manifest_field_warning(field, &item->record) : NULL;
    if (warning != NULL && manifest->warnings_count++ < MANIFEST_WARNINGS_MAX) {
        (void)yaml_fault(value, &manifest->warnings[manifest->warnings_count - 1], "%s: %s", field->name, warning);
    }
    return status;
}

/* The map that a group's flag stands for, "tp=2,pp=2"; NULL: the text is something else. */
static const struct yaml *map_of_flag(const struct yaml *text, struct arena *arena)
{
    struct yaml *map = yaml_split(text, ",", arena);
    for (struct yaml *member = map != NULL ? map->children : NULL; member != NULL; member = member->next) {
        const struct yaml *pair = yaml_split(member, "=", arena);
        if (pair == NULL || pair->count != 2) {
            return NULL;
        }
        member->key = pair->children;
        member->text = pair->children->next->text;
    }
    return map;
}

/* `engine` also says the build, whose row is the next: the one after an @, the one in engine_build, or else none. */
static enum status read_engine(struct manifest *manifest, struct manifest_item *item, size_t row,
                               const struct yaml *value, struct error *error)
{
    struct yaml kind = *value;
    const struct bytes build = settings_cut_build(&kind.text);
    item->said |= (manifest_field_set)1 << (row + 1);
    if (build.length > 0) {
        item->record.model.engine_build = build;
        kind.text.data =
            (const uint8_t *)arena_strndup(&manifest->arena, (const char *)kind.text.data, kind.text.length);
        if (kind.text.data == NULL) {
            return error_set(error, STATUS_LIMIT, "the file is too large");
        }
    }
    return read_value(manifest, item, &manifest_fields(MANIFEST_MODEL)->list[row], &kind, error);
}

/* One value or a list. Either way it says the next row, too, so that a shorter list leaves nothing behind. */
static enum status read_with_more(struct manifest *manifest, struct manifest_item *item, size_t row,
                                  const struct yaml *value, struct error *error)
{
    const struct setting *field = &manifest_fields(item->kind)->list[row];
    item->said |= (manifest_field_set)1 << (row + 1);
    if (value->kind != YAML_LIST || value->children == NULL) {
        return read_value(manifest, item, field, value, error);
    }
    struct yaml rest = *value;
    rest.children = value->children->next;
    rest.count--;
    const enum status status = read_value(manifest, item, field, value->children, error);
    return status == STATUS_OK ? read_value(manifest, item, field + 1, &rest, error) : status;
}

/* The value of a field, or of a whole group: `group` is NULL at first. */
static enum status read_field(struct manifest *manifest, struct manifest_item *item, const struct yaml *value,
                              const char *group, struct error *error)
{
    const struct manifest_fields *fields = manifest_fields(item->kind);
    const struct setting *opens = NULL;
    char inner[32];
    for (size_t i = 0; i < fields->count; i++) {
        const struct setting *field = &fields->list[i];
        const bool is_in =
            group == NULL ? field->group == NULL : field->group != NULL && strcmp(field->group, group) == 0;
        if (is_in && is_called(value->key, field->name)) {
            item->said |= (manifest_field_set)1 << i;
            if (manifest_field_takes_more(field)) {
                return read_with_more(manifest, item, i, value, error);
            }
            return is_called(value->key, "engine") ? read_engine(manifest, item, i, value, error)
                                                   : read_value(manifest, item, field, value, error);
        }
        const struct manifest_step step = manifest_group_step(group, field->group);
        if (field->group != NULL && step.closes == 0 && step.opens > 0 && is_called(value->key, step.names[0])) {
            snprintf(inner, sizeof(inner), "%.15s%s%s", group != NULL ? group : "", group != NULL ? "." : "",
                     step.names[0]);
            opens = opens != NULL ? opens : field;
            item->said |=
                value->kind != YAML_MAP ? (manifest_field_set)1 << i : 0; /* null and a flag's text say all of it */
        }
    }
    if (opens == NULL) {
        return unknown_field(value->key, item->kind, group, error);
    }
    const struct yaml *map = value->kind == YAML_MAP || value->kind == YAML_NULL ? value
                             : value->kind == YAML_TEXT && opens->flag != NULL   ? map_of_flag(value, &manifest->arena)
                                                                                 : NULL;
    if (map == NULL) {
        return yaml_fault(value, error, "%s must be a map, such as {%s: …}", inner,
                          strcmp(inner, opens->group) == 0 ? opens->name : opens->group + strlen(inner) + 1);
    }
    enum status status = STATUS_OK;
    for (const struct yaml *member = map->children; member != NULL && status == STATUS_OK; member = member->next) {
        status = read_field(manifest, item, member, inner, error);
    }
    return status;
}

static enum status read_keys(struct manifest *manifest, struct bytes tenant, const struct yaml *list,
                             struct error *error);

static bool is_id(struct bytes text)
{
    return text.length == KEY_ID_BYTES - 1 && strspn((const char *)text.data, "0123456789abcdef") == text.length;
}

/* All that a map says of the item, which may move when others are added: hence its position. */
static enum status read_item(struct manifest *manifest, size_t position, const struct yaml *map, struct error *error)
{
    enum status status = STATUS_OK;
    const enum manifest_kind kind = manifest->items[position].kind;
    if (map->kind != YAML_MAP && map->kind != YAML_NULL) {
        return kind == MANIFEST_DEFAULTS ? yaml_fault(map, error, "defaults must be a map, such as {budget: …}")
               : kind == MANIFEST_ALLOWANCE
                   ? yaml_fault(map, error, "a model in per_model must have a map, such as {limits: …}")
                   : yaml_fault(map, error, "a %s must be a map of its settings", manifest_fields(kind)->name);
    }
    for (const struct yaml *value = map->children; value != NULL && status == STATUS_OK; value = value->next) {
        if (is_called(value->key, per_model(kind))) {
            continue; /* read_allowances, once a key's id is known */
        }
        if (!is_called(value->key, extra[kind])) {
            status = read_field(manifest, &manifest->items[position], value, NULL, error);
        } else if (kind == MANIFEST_TENANT) {
            status = read_keys(manifest, manifest->items[position].name, value, error);
        } else if (value->kind != YAML_TEXT || !is_id(value->text)) {
            status =
                yaml_fault(value, error, "an id must have %d digits, as shown by `shoal key ls`", KEY_ID_BYTES - 1);
        } else {
            manifest->items[position].name = value->text;
        }
    }
    return status;
}

static enum status read_per_model(struct manifest *manifest, struct bytes owner, const struct yaml *models,
                                  struct error *error)
{
    if (models == NULL || models->kind == YAML_NULL) {
        return STATUS_OK;
    }
    enum status status =
        models->kind == YAML_MAP ? STATUS_OK : yaml_fault(models, error, "per_model must be a map of model names");
    for (const struct yaml *model = models->children; model != NULL && status == STATUS_OK; model = model->next) {
        if (model->key->text.length == 0 || model->key->text.length > MODEL_NAME_MAX) {
            return yaml_fault(model->key, error, "a model name must have 1 to %d bytes", MODEL_NAME_MAX);
        }
        add_allowance(manifest, owner, model->key->text)->at = *model->key;
        status = read_item(manifest, manifest->count - 1, model, error);
    }
    return status;
}

/* map: of the item at that position, which has been read. */
static enum status read_allowances(struct manifest *manifest, size_t position, const struct yaml *map,
                                   struct error *error)
{
    char owner[ALLOWANCE_NAME_BYTES];
    const struct yaml *models = map->children;
    while (models != NULL && !is_called(models->key, per_model(manifest->items[position].kind))) {
        models = models->next;
    }
    return models != NULL ? read_per_model(manifest, name_owner(&manifest->items[position], owner), models, error)
                          : STATUS_OK;
}

static enum status read_keys(struct manifest *manifest, struct bytes tenant, const struct yaml *list,
                             struct error *error)
{
    if (list->kind != YAML_LIST && list->kind != YAML_NULL) {
        return yaml_fault(list, error, "keys must be a list, with a - before each item");
    }
    for (const struct yaml *key = list->children; key != NULL; key = key->next) {
        const size_t position = manifest->count;
        struct manifest_item *item = add(manifest, MANIFEST_KEY, (struct bytes){0});
        item->at = *key;
        item->owner = tenant;
        enum status status = read_item(manifest, position, key, error);
        if (status != STATUS_OK) {
            return status;
        }
        item = &manifest->items[position];
        struct proto_view_key *record = &item->record.key;
        if (record->hash.length == 0 && record->issuer.length + record->claims.length > 0) {
            uint8_t *derived = arena_alloc(&manifest->arena, CRYPTO_HASH_BYTES);
            if (derived == NULL || record->label.length == 0) {
                return yaml_fault(key, error, "a key with claims needs a label, from which it gets its id");
            }
            people_key_hash(PROTO_ORIGIN_OPERATOR, tenant, record->label, derived);
            record->hash = bytes_of(derived, CRYPTO_HASH_BYTES);
        }
        const struct bytes hash = item->record.key.hash;
        if (hash.length == 0) {
            return yaml_fault(key, error, "a key needs its hash: `shoal key hash` computes it");
        }
        if (item->name.length == 0) {
            char id[KEY_ID_BYTES];
            key_secret_id(hash.data, id);
            item->name = copy(manifest, bytes_of_text(id));
        }
        if ((status = read_allowances(manifest, position, key, error)) != STATUS_OK) {
            return status;
        }
    }
    return STATUS_OK;
}

static enum status read_section(struct manifest *manifest, const struct yaml *section, struct error *error)
{
    struct nearest nearest = nearest_begin((const char *)section->key->text.data, section->key->text.length);
    enum manifest_kind kind = MANIFEST_KINDS;
    if (is_called(section->key, MANIFEST_ABSENT)) {
        return manifest_absent_read(manifest, section, error);
    }
    nearest_offer(&nearest, MANIFEST_ABSENT);
    for (enum manifest_kind i = 0; i < MANIFEST_KINDS; i++) {
        const char *name = manifest_fields(i)->plural;
        if (i != MANIFEST_KEY) { /* they stand with their tenants */
            nearest_offer(&nearest, name);
            kind = is_called(section->key, name) ? i : kind;
        }
    }
    if (kind == MANIFEST_KINDS) {
        return yaml_fault(section->key, error, "unknown key %.100s%s%s%s", (const char *)section->key->text.data,
                          nearest.word != NULL ? "; did you mean " : ": a file has models, tenants, nodes and defaults",
                          nearest.word != NULL ? nearest.word : "", nearest.word != NULL ? "?" : "");
    }
    if (kind == MANIFEST_ALLOWANCE) {
        return read_per_model(manifest, BYTES_LITERAL(ALLOWANCE_OF_ALL), section, error);
    }
    if (kind == MANIFEST_DEFAULTS) {
        const size_t position = manifest->count;
        add(manifest, kind, BYTES_LITERAL(MANIFEST_DEFAULTS_NAME))->at = *section->key;
        return read_item(manifest, position, section, error);
    }
    if (section->kind != YAML_MAP && section->kind != YAML_NULL) {
        return yaml_fault(section, error, "%s must be a map of names", manifest_fields(kind)->plural);
    }
    for (const struct yaml *value = section->children; value != NULL; value = value->next) {
        const size_t position = manifest->count, length_max = kind == MANIFEST_MODEL ? MODEL_NAME_MAX : OTHER_NAME_MAX;
        if (value->key->text.length > length_max) {
            return yaml_fault(value->key, error, "a %s name may have at most %zu bytes", manifest_fields(kind)->name,
                              length_max);
        }
        add(manifest, kind, value->key->text)->at = *value->key;
        enum status status = read_item(manifest, position, value, error);
        if (status != STATUS_OK || (status = read_allowances(manifest, position, value, error)) != STATUS_OK) {
            return status;
        }
    }
    return STATUS_OK;
}

enum status manifest_read(struct manifest *manifest, struct bytes text, struct error *error)
{
    const struct yaml *root;
    enum status status = yaml_read(text, &manifest->arena, &root, error);
    if (status == STATUS_OK && root->kind != YAML_MAP && root->kind != YAML_NULL) {
        status = yaml_fault(root, error, "a fleet file must be a map with models, tenants and nodes");
    }
    for (const struct yaml *section = status == STATUS_OK ? root->children : NULL;
         section != NULL && status == STATUS_OK; section = section->next) {
        status = read_section(manifest, section, error);
    }
    manifest_sort(manifest);
    for (size_t i = 1; i < manifest->count && status == STATUS_OK; i++) { /* only keys can come twice */
        const struct manifest_item *item = &manifest->items[i];
        if (compare_items(item - 1, item) == 0) {
            status = yaml_fault(&item->at, error, "key %s also appears on line %u", (const char *)item->name.data,
                                item[-1].at.line);
        }
    }
    return status;
}

/* ---- to a file --------------------------------------------------------------------------------------------------- */

/* Prices are written together, since what isn't said of one follows from the others; so are both ends of
 * a range. A free adapter says so, or it would get its base's prices. */
static bool is_written(const struct setting *field, const struct manifest_record *record)
{
    if (field->is_always && field->effect == SETTING_SCALE && settings_are_of_adapter(&record->model)) {
        return false; /* it has no replicas */
    }
    if (field->offset == offsetof(struct manifest_record, model.price_cached) && record->model.cached_follows) {
        return false;
    }
    return field->is_always || !manifest_field_is_default(field, record) ||
           (field->effect == SETTING_SCALE && field->type == SETTING_NUMBER && settings_scale(&record->model)) ||
           (field->type == SETTING_PRICE && field->offset <= offsetof(struct manifest_record, model.price_output) &&
            (settings_have_price(&record->model) || settings_are_of_adapter(&record->model)));
}

static void begin_line(struct buf *out, const char *indent, bool *is_first)
{
    /* The first line of a list's item stands behind its dash. */
    buf_append_text(out, *is_first ? "" : indent);
    *is_first = false;
}

static void write_fields(const struct manifest_item *item, const char *indent, bool is_first, struct buf *out)
{
    const struct manifest_fields *fields = manifest_fields(item->kind);
    const char *open = NULL; /* the group whose map is */
    for (size_t i = 0; i < fields->count; i++) {
        const struct setting *field = &fields->list[i];
        if (!is_written(field, &item->record)) {
            continue;
        }
        const struct manifest_step step = manifest_group_step(open, field->group);
        buf_append(out, "}}", step.closes);
        if (step.closes < manifest_group_step(open, NULL).closes) {
            buf_append_text(out, ", ");
        } else {
            buf_append_text(out, open != NULL ? "\n" : "");
            begin_line(out, indent, &is_first);
        }
        for (size_t j = 0; j < step.opens; j++) {
            buf_printf(out, "%s: {", step.names[j]);
        }
        open = field->group;
        buf_printf(out, "%s: ", field->name);
        manifest_field_write(field, &item->record, out);
        buf_append_text(out, open == NULL ? "\n" : "");
    }
    buf_append(out, "}}", manifest_group_step(open, NULL).closes);
    buf_append_text(out, open != NULL ? "\n" : "");
}

/* indent: of the owner's fields, and four blanks more. */
static void write_allowances(const struct manifest *manifest, struct bytes owner, const char *indent, struct buf *out)
{
    size_t first = manifest->count;
    bool is_any = false;
    while (first > 0 && manifest->items[first - 1].kind >= MANIFEST_ALLOWANCE) {
        first--;
    }
    for (size_t i = first; i < manifest->count; i++) {
        if (bytes_equal(manifest->items[i].owner, owner)) {
            if (!is_any) {
                buf_printf(out, "%s%s:\n", indent + 4, manifest_fields(MANIFEST_ALLOWANCE)->plural);
            }
            is_any = true;
            buf_append_text(out, indent + 2);
            yaml_write_text(out, manifest->items[i].model);
            buf_append_text(out, ":\n");
            write_fields(&manifest->items[i], indent, false, out);
        }
    }
}

static int compare_owners(const void *left, const void *right)
{
    const struct manifest_item *a = *(const struct manifest_item *const *)left,
                               *b = *(const struct manifest_item *const *)right;
    const int order = bytes_compare(a->owner, b->owner);
    return order != 0 ? order : bytes_compare(a->name, b->name);
}

/* By tenant and id, and NULL after the last; to be freed. */
static const struct manifest_item **sort_keys(const struct manifest *manifest)
{
    const struct manifest_item **keys = mem_new_array(const struct manifest_item *, manifest->count + 1);
    size_t count = 0;
    for (size_t i = 0; i < manifest->count; i++) {
        if (manifest->items[i].kind == MANIFEST_KEY && !manifest_is_unlisted_key(&manifest->items[i])) {
            keys[count++] = &manifest->items[i];
        }
    }
    qsort(keys, count, sizeof(const struct manifest_item *), compare_owners);
    return keys;
}

/* Returns the first of the sorted keys that belongs to a later tenant. */
static const struct manifest_item **write_keys(const struct manifest *manifest, const struct manifest_item **keys,
                                               struct bytes tenant, struct buf *out)
{
    bool is_any = false;
    for (; *keys != NULL && bytes_compare((*keys)->owner, tenant) <= 0; keys++) {
        const struct manifest_item *item = *keys;
        char id[KEY_ID_BYTES];
        if (!bytes_equal(item->owner, tenant)) {
            continue;
        }
        buf_append_text(out, is_any ? "      - " : "    keys:\n      - ");
        is_any = true;
        key_secret_id(item->record.key.hash.data, id);
        const bool has_other_id = !bytes_equal(bytes_of_text(id), item->name);
        if (has_other_id) { /* it was rotated */
                            /* lint: allow own-json: YAML, and an id has only hexadecimal digits */
            buf_printf(out, "id: \"%s\"\n", (const char *)item->name.data);
        }
        write_fields(item, "        ", !has_other_id, out);
        write_allowances(manifest, name_owner(item, (char[ALLOWANCE_NAME_BYTES]){0}), "            ", out);
    }
    return keys;
}

void manifest_write(const struct manifest *manifest, struct buf *out)
{
    const struct manifest_item **keys = sort_keys(manifest), **next_key = keys;
    enum manifest_kind section = MANIFEST_KINDS;
    for (size_t i = 0; i < manifest->count; i++) {
        const struct manifest_item *item = &manifest->items[i];
        if (item->kind == MANIFEST_KEY || item->kind == MANIFEST_ALLOWANCE ||
            (item->kind == MANIFEST_NODE && item->record.price_hour == 0 && item->record.labels_count == 0 &&
             item->record.copies == 0 && item->record.power == PROTO_POWER_MANUAL)) {
            continue;
        }
        if (item->kind != section) {
            section = item->kind;
            buf_printf(out, "%s:\n", manifest_fields(section)->plural);
        }
        if (section == MANIFEST_DEFAULTS) {
            write_fields(item, "  ", false, out);
            continue;
        }
        buf_append_text(out, "  ");
        yaml_write_text(out, item->name);
        buf_append_text(out, ":\n");
        write_fields(item, "    ", false, out);
        if (item->kind == MANIFEST_TENANT) {
            write_allowances(manifest, name_owner(item, (char[ALLOWANCE_NAME_BYTES]){0}), "        ", out);
            next_key = write_keys(manifest, next_key, item->name, out);
        }
    }
    write_allowances(manifest, BYTES_LITERAL(ALLOWANCE_OF_ALL), "    ", out);
    manifest_absent_write(manifest, out);
    mem_free(keys);
}
