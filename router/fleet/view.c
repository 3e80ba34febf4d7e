/* view: see view.h. */
#include "router/fleet/view.h"

#include <fnmatch.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/format.h"
#include "proto/allowance.h"
#include "proto/settings.h"

/* Half a hash tells keys apart, and fits into the map's own slots; the whole is compared when it is found. */
enum { VIEW_ARENA_BYTES_MAX = 256 << 20, VIEW_ENTRIES_MAX = 131072, HASH_PART_BYTES = 16 };
enum { MODEL_NAME_BYTES_MAX = 96, MARKS_MAX = 8 };

/* A saved view with pages: this line, then the pages and the VIEW, each after its length. Without pages: the VIEW alone. */
#define PAGES_MAGIC "shoal view with pages\n"

void view_init(struct view *view)
{
    *view = (struct view){0};
    buf_init(&view->frame, PROTO_STATE_BYTES_MAX);
    arena_init(&view->arena, VIEW_ARENA_BYTES_MAX);
    map_init(&view->keys, VIEW_ENTRIES_MAX);
    map_init(&view->tenants, VIEW_ENTRIES_MAX);
    map_init(&view->models, VIEW_ENTRIES_MAX);
    map_init(&view->repositories, VIEW_ENTRIES_MAX);
    map_init(&view->placed, VIEW_ENTRIES_MAX);
    map_init(&view->allowances, VIEW_ENTRIES_MAX);
}

void view_free(struct view *view)
{
    view_pages_free(&view->pages);
    former_keys_free(&view->former);
    map_free(&view->models);
    map_free(&view->repositories);
    map_free(&view->placed);
    map_free(&view->allowances);
    map_free(&view->tenants);
    map_free(&view->keys);
    arena_free(&view->arena);
    buf_free(&view->frame);
}

static bool newer(const struct proto_view *a, const struct proto_view *b)
{
    return a->incarnation != b->incarnation ? a->incarnation > b->incarnation : a->index > b->index;
}

static bool prepend(struct view *view, struct map *map, struct bytes name, const struct proto_view_model *model)
{
    const struct view_called called = {.model = model, .next = map_get(map, name)};
    void *copy = arena_dup(&view->arena, &called, sizeof(called));
    return copy != NULL && map_put(map, name, copy) == STATUS_OK;
}

/* What follows the last "/", or the "--" that stands for it in the hub's cache. */
static struct bytes last_part(struct bytes name)
{
    size_t at = name.length;
    while (at > 0 && name.data[at - 1] != '/' && !(at > 1 && memcmp(name.data + at - 2, "--", 2) == 0)) {
        at--;
    }
    return bytes_of(name.data + at, name.length - at);
}

/* `mark` follows a repository's name in `text`. */
static bool index_repository(struct view *view, const struct proto_view_model *model, struct bytes text,
                             struct bytes mark)
{
    bool fits = true;
    for (size_t at = 0, found = 0; at < text.length && found < MARKS_MAX && fits; at++) {
        if (text.data[at] == '/' && bytes_starts_with(bytes_of(text.data + at, text.length - at), mark)) {
            fits = prepend(view, &view->repositories, last_part(bytes_of(text.data, at)), model);
            found++;
        }
    }
    return fits;
}

static bool index_model(struct view *view, struct proto_view_model *model)
{
    model->base = model->private_base.length > 0 ? model->private_base : model->base;
    view->bases_count += model->base.length == 0;
    bool fits = prepend(view, &view->models, model->name, model) &&
                index_repository(view, model, model->path, BYTES_LITERAL("/snapshots/")) &&
                index_repository(view, model, model->source, BYTES_LITERAL("/resolve/"));
    for (size_t i = 0; i < model->aliases_count && fits; i++) {
        view->has_patterns |= bytes_contains(model->aliases[i].name, "*");
        view->has_shared |= view_called(view, model->aliases[i].name) != NULL;
        fits = prepend(view, &view->models, model->aliases[i].name, model);
    }
    return fits;
}

/* False: more entries than a map takes (the decoder's own limits are below it). */
static bool index_entries(struct view *view)
{
    struct proto_view *now = &view->now;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < now->keys_count && status == STATUS_OK; i++) {
        if (now->keys[i].hash.length == CRYPTO_HASH_BYTES) {
            status = map_put(&view->keys, bytes_of(now->keys[i].hash.data, HASH_PART_BYTES), &now->keys[i]);
        }
    }
    for (size_t i = 0; i < now->tenants_count && status == STATUS_OK; i++) {
        struct proto_view_tenant *tenant = &now->tenants[i];
        tenant->secret = tenant->confined_secret.length > 0 ? tenant->confined_secret : tenant->secret;
        status = map_put(&view->tenants, tenant->name, tenant);
    }
    for (size_t i = 0; i < now->allowances_count && status == STATUS_OK; i++) {
        char name[ALLOWANCE_NAME_BYTES];
        status = map_put(&view->allowances, allowance_name(now->allowances[i].owner, now->allowances[i].model, name),
                         &now->allowances[i]);
    }
    for (size_t i = 0; i < now->replicas_count && status == STATUS_OK; i++) {
        const struct proto_view_replica *replica = &now->replicas[i];
        const uintptr_t placed = (uintptr_t)map_get(&view->placed, replica->model) + 1;
        status = replica->node.length > 0 ? map_put(&view->placed, replica->model, (void *)placed) : STATUS_OK;
    }
    for (size_t i = now->models_count; i-- > 0 && status == STATUS_OK;) {
        status = index_model(view, &now->models[i]) ? STATUS_OK : STATUS_LIMIT;
    }
    return status == STATUS_OK;
}

/* Decodes `frame` into a view of its own. */
static enum status decode(struct view *fresh, struct bytes frame, struct error *error)
{
    buf_append_bytes(&fresh->frame, frame);
    if (fresh->frame.overflow) {
        return error_set(error, STATUS_LIMIT, "a view of %zu bytes is too large", frame.length);
    }
    struct proto_message message;
    enum status status = proto_decode(buf_bytes(&fresh->frame), &fresh->arena, &message, error);
    if (status != STATUS_OK) {
        return status;
    }
    if (message.opcode != PROTO_VIEW) {
        return error_set(error, STATUS_INVALID, "expected a view, got %s", proto_opcode_name(message.opcode));
    }
    fresh->now = message.any.view;
    return STATUS_OK;
}

/* Before the staged pages are committed. Pages that stay are not read. */
static void keep_former_keys(struct view *view, const struct view *fresh)
{
    const bool has_pages = fresh->now.page_indexes.length > 0;
    for (size_t array = 0; array <= KEY_PAGES; array++) {
        size_t count;
        const struct proto_view_key *keys = view_keys(view, array, &count);
        const bool stays = has_pages && array < KEY_PAGES && view->pages.staged[array] == NULL;
        for (size_t i = 0; i < count && !stays; i++) {
            const struct bytes hash = keys[i].hash;
            if (hash.length == CRYPTO_HASH_BYTES &&
                (has_pages ? view_page_find(view->pages.staged[key_pages_of(hash)], hash)
                           : map_get(&fresh->keys, bytes_of(hash.data, HASH_PART_BYTES))) == NULL) {
                former_keys_add(&view->former, &keys[i]);
            }
        }
    }
}

static enum status offer_frame(struct view *view, struct bytes frame, struct error *error)
{
    if (proto_peek_opcode(frame) == PROTO_KEYS) {
        const enum status status = view_pages_stage(&view->pages, frame, error);
        return status == STATUS_OK ? STATUS_AGAIN : status;
    }
    struct view fresh;
    view_init(&fresh);
    enum status status = decode(&fresh, frame, error);
    if (status == STATUS_OK && !newer(&fresh.now, &view->now)) {
        status = STATUS_AGAIN;
    }
    if (status == STATUS_OK && !index_entries(&fresh)) {
        status = error_set(error, STATUS_LIMIT, "a view with too many entries");
    }
    if (status == STATUS_OK) {
        keep_former_keys(view, &fresh);
    }
    if (status == STATUS_OK && !view_pages_commit(&view->pages, &fresh.now)) {
        view->is_behind = true;
        status = STATUS_AGAIN;
    }
    if (status != STATUS_OK) {
        view_free(&fresh);
        return status;
    }
    fresh.heard = view->heard;
    fresh.former = view->former;
    view->former = (struct former_keys){0};
    fresh.pages = view->pages;
    view->pages = (struct view_pages){0};
    view_free(view);
    *view = fresh;
    return STATUS_OK;
}

enum status view_offer(struct view *view, struct bytes frame, struct error *error)
{
    const struct bytes magic = BYTES_LITERAL(PAGES_MAGIC);
    if (frame.length < magic.length || memcmp(frame.data, magic.data, magic.length) != 0) {
        return offer_frame(view, frame, error);
    }
    enum status status = STATUS_AGAIN;
    for (size_t at = magic.length; at < frame.length && status == STATUS_AGAIN;) {
        if (frame.length - at < 4 || load_u32le(frame.data + at) > frame.length - at - 4) {
            return error_set(error, STATUS_INVALID, "the saved view is truncated");
        }
        const struct bytes part = bytes_of(frame.data + at + 4, load_u32le(frame.data + at));
        status = offer_frame(view, part, error);
        at += 4 + part.length;
    }
    return status;
}

static void append_with_length(struct buf *out, const struct buf *frame)
{
    buf_append_u32le(out, (uint32_t)frame->length);
    buf_append_bytes(out, buf_bytes(frame));
}

void view_save(const struct view *view, struct buf *out)
{
    if (view->now.page_indexes.length == 0) {
        buf_append_bytes(out, buf_bytes(&view->frame));
        return;
    }
    buf_append_text(out, PAGES_MAGIC);
    for (size_t i = 0; i < KEY_PAGES; i++) {
        if (view->pages.current[i] != NULL) {
            append_with_length(out, &view->pages.current[i]->frame);
        }
    }
    append_with_length(out, &view->frame);
}

const struct proto_view_key *view_keys(const struct view *view, size_t array, size_t *count)
{
    if (array == KEY_PAGES) {
        *count = view->now.keys_count;
        return view->now.keys;
    }
    const struct view_page *page = view->pages.current[array];
    *count = page != NULL ? page->keys.keys_count : 0;
    return page != NULL ? page->keys.keys : NULL;
}

static const struct proto_view_key *find_key(const struct view *view, const uint8_t hash[CRYPTO_HASH_BYTES])
{
    return view->now.page_indexes.length > 0 ? view_pages_find(&view->pages, bytes_of(hash, CRYPTO_HASH_BYTES))
                                             : map_get(&view->keys, bytes_of(hash, HASH_PART_BYTES));
}

static const struct proto_view_key *find_any_key(const struct view *view, const uint8_t hash[CRYPTO_HASH_BYTES])
{
    const struct proto_view_key *key = find_key(view, hash);
    return key != NULL ? key : map_get(&view->former.by_hash, bytes_of(hash, CRYPTO_HASH_BYTES));
}

const struct proto_view_key *view_any_key(const struct view *view, struct bytes api_key)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    crypto_blake2b(hash, bytes_of(NULL, 0), &api_key, 1);
    const struct proto_view_key *key = find_any_key(view, hash);
    crypto_sha256(hash, api_key);
    return key != NULL ? key : find_any_key(view, hash);
}

/* A restored log goes on from its backup, so its indexes can be compared with those of an earlier incarnation. */
struct proto_denial_list view_denials(const struct view *view)
{
    const struct proto_denial_list place = {.incarnation = MAX_OF(view->now.incarnation, view->heard.incarnation),
                                            .index = view->now.index};
    return denials_after(denials_list(&view->heard), &place);
}

bool view_caller_by_hash(const struct view *view, const uint8_t hash[CRYPTO_HASH_BYTES], uint64_t wall_s,
                         struct view_caller *out)
{
    const struct proto_view_key *key = find_key(view, hash);
    if (key == NULL || !crypto_equal(key->hash.data, hash, CRYPTO_HASH_BYTES) ||
        (key->expires_s != 0 && wall_s >= key->expires_s)) {
        return false;
    }
    const struct proto_denial_list denials = view_denials(view);
    if (denials_have(&denials, denials_mark_key(key->hash))) {
        return false;
    }
    const struct proto_view_tenant *tenant = map_get(&view->tenants, key->tenant);
    if (tenant == NULL || tenant->secret.length != CRYPTO_KEY_BYTES) {
        return false;
    }
    *out = (struct view_caller){.key = key, .tenant = tenant};
    return true;
}

bool view_caller(const struct view *view, struct bytes api_key, uint64_t wall_s, struct view_caller *out)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    crypto_blake2b(hash, bytes_of(NULL, 0), &api_key, 1);
    if (find_key(view, hash) == NULL) { /* it may have come from another gateway */
        crypto_sha256(hash, api_key);
    }
    return view_caller_by_hash(view, hash, wall_s, out);
}

static bool key_allows(const struct proto_view_key *key, struct bytes model)
{
    bool may = key->models_count == 0;
    for (size_t i = 0; i < key->models_count && !may; i++) {
        may = bytes_equal(key->models[i].name, model);
    }
    return may;
}

static bool is_visible(const struct proto_view_key *key, const struct proto_view_model *model)
{
    if (model->is_strict && settings_sharing(model) == SETTINGS_SHARES_PROMPTS) {
        return bytes_equal(settings_sole_tenant(model), key->tenant);
    }
    if (model->tenants_count > 0) {
        return settings_names_have(model->tenants, model->tenants_count, key->tenant);
    }
    return model->tenant.length == 0 || bytes_equal(model->tenant, key->tenant);
}

bool view_key_may_use(const struct proto_view_key *key, const struct proto_view_model *model)
{
    return model != NULL && is_visible(key, model) && key_allows(key, model->name);
}

struct bytes view_only_model(const struct view *view, const struct proto_view_key *key)
{
    struct bytes only = {0};
    for (size_t i = 0; i < view->now.models_count; i++) {
        if (view_key_may_use(key, &view->now.models[i])) {
            if (only.length > 0) {
                return (struct bytes){0};
            }
            only = view->now.models[i].name;
        }
    }
    const bool has_one_alias =
        only.length == 0 && key->models_count == 1 && view_model_for(view, key, key->models[0].name) != NULL;
    return has_one_alias ? key->models[0].name : only;
}

/* OWNER/NAME is in the path of the hub's cache, and in the address that the hub has a model's files at. */
static const struct proto_view_model *find_repository(const struct view *view, const struct proto_view_key *key,
                                                      struct bytes name)
{
    const uint8_t *slash =
        name.length > 0 && name.length <= MODEL_NAME_BYTES_MAX ? memchr(name.data, '/', name.length) : NULL;
    if (slash == NULL) {
        return NULL;
    }
    const int length = (int)name.length, owner = (int)(slash - name.data);
    char in_path[MODEL_NAME_BYTES_MAX + 32], in_source[sizeof(in_path)];
    (void)format_into(in_path, sizeof(in_path), "/models--%.*s--%.*s/snapshots/", owner, (const char *)name.data,
                      length - owner - 1, (const char *)slash + 1);
    (void)format_into(in_source, sizeof(in_source), "/%.*s/resolve/", length, (const char *)name.data);
    const struct proto_view_model *oldest = NULL;
    for (const struct view_called *one = map_get(&view->repositories, last_part(name)); one != NULL; one = one->next) {
        const struct proto_view_model *model = one->model;
        if ((bytes_contains(model->path, in_path) || bytes_contains(model->source, in_source)) &&
            view_key_may_use(key, model) && (oldest == NULL || model->created_s < oldest->created_s)) {
            oldest = model;
        }
    }
    return oldest;
}

/* Answers and logs repeat the client's name, so a pattern stands only for such text as models' names have. */
static bool stands_for(struct bytes alias, struct bytes name)
{
    char pattern[MODEL_NAME_BYTES_MAX + 1], text[sizeof(pattern)];
    if (!bytes_contains(alias, "*") || name.length == 0 || name.length > MODEL_NAME_BYTES_MAX) {
        return false;
    }
    const size_t plain = strspn(bytes_to_text(text, sizeof(text), name),
                                "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:/@+[]");
    return plain == name.length && fnmatch(bytes_to_text(pattern, sizeof(pattern), alias), text, 0) == 0;
}

struct bytes view_alias_of(const struct proto_view_key *key, const struct proto_view_model *model, struct bytes name)
{
    struct bytes longest = {0};
    for (size_t i = 0; i < model->aliases_count && !bytes_equal(model->name, name); i++) {
        const struct bytes alias = model->aliases[i].name;
        if (key != NULL && !(is_visible(key, model) && (key_allows(key, alias) || key_allows(key, model->name)))) {
            continue;
        }
        if (bytes_equal(alias, name)) {
            return alias;
        }
        longest = alias.length > longest.length && stands_for(alias, name) ? alias : longest;
    }
    return longest;
}

static const struct proto_view_model *find_called(const struct view *view, const struct proto_view_key *key,
                                                  struct bytes name)
{
    const struct view_called *one = view_called(view, name);
    if (one == NULL) {
        return find_repository(view, key, name);
    }
    while (one != NULL && !view_answers_to(key, one->model, name)) {
        one = one->next;
    }
    return one != NULL ? one->model : NULL;
}

struct bytes view_name_for(const struct view *view, const struct proto_view_key *key, struct bytes name)
{
    if (!view->has_patterns || find_called(view, key, name) != NULL) {
        return name;
    }
    struct bytes longest = {0};
    for (size_t i = 0; i < view->now.models_count; i++) {
        const struct bytes alias = view_alias_of(key, &view->now.models[i], name);
        longest = alias.length > longest.length ? alias : longest;
    }
    return longest.length > 0 ? longest : name;
}

const struct proto_view_model *view_model_for(const struct view *view, const struct proto_view_key *key,
                                              struct bytes name)
{
    return find_called(view, key, view_name_for(view, key, name));
}

bool view_answers_to(const struct proto_view_key *key, const struct proto_view_model *model, struct bytes name)
{
    return bytes_equal(model->name, name) ? view_key_may_use(key, model) : view_alias_of(key, model, name).length > 0;
}

const struct proto_view_model *view_model(const struct view *view, struct bytes name)
{
    const struct view_called *first = view_called(view, name);
    return first != NULL ? first->model : NULL;
}

size_t view_placed(const struct view *view, const struct proto_view_model *model)
{
    return (uintptr_t)map_get(&view->placed, model->name);
}

const struct view_called *view_called(const struct view *view, struct bytes name)
{
    return map_get(&view->models, name);
}

const struct proto_view_model *view_host(const struct view *view, const struct proto_view_model *model)
{
    if (model == NULL || model->base.length == 0) {
        return model;
    }
    const struct proto_view_model *base = view_model(view, model->base);
    return base != NULL && base->base.length == 0 && bytes_equal(base->name, model->base) ? base : NULL;
}

bool view_key_may_reach(const struct view *view, const struct proto_view_key *key, struct bytes host)
{
    bool may = key_allows(key, host);
    for (size_t i = 0; i < key->models_count && !may; i++) {
        for (const struct view_called *one = view_called(view, key->models[i].name); one != NULL && !may;
             one = one->next) {
            may = is_visible(key, one->model) &&
                  (bytes_equal(one->model->base, host) || bytes_equal(one->model->name, host));
        }
    }
    return may;
}

const char *view_copy_label(struct bytes label, char out[LABEL_BYTES])
{
    CHECK(label.length < LABEL_BYTES); /* the decoder's bound */
    if (label.length > 0) {
        memcpy(out, label.data, label.length);
    }
    out[label.length] = '\0';
    return out;
}

bool view_consents(const struct view *view, struct bytes tenant)
{
    const struct proto_view_tenant *found = map_get(&view->tenants, tenant);
    return found != NULL && found->uses_providers;
}

bool view_may_buy(const struct view *view, const struct proto_view_key *key, const struct proto_view_model *model)
{
    return !settings_are_of_provider(model) || view_consents(view, key->tenant);
}

struct residency view_residency(const struct proto_view_tenant *tenant)
{
    struct residency residency = {0};
    memcpy(residency.tenant, tenant->name.data, MIN_OF(tenant->name.length, sizeof(residency.tenant) - 1));
    view_copy_label(tenant->within, residency.within);
    return residency;
}

void view_confine(const struct view *view, struct residency *residency)
{
    const struct proto_view_tenant *tenant = map_get(&view->tenants, bytes_of_text(residency->tenant));
    if (tenant != NULL && tenant->within.length > 0) {
        view_copy_label(tenant->within, residency->within);
    }
}
