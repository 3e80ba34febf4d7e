/* cli/manifest/manifest_models.c: see manifest_models.h. */
#include "cli/manifest/manifest_models.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/local/pull.h"
#include "cli/manifest/manifest_trials.h"
#include "cli/models/chat_template.h"
#include "cli/models/golden_file.h"
#include "cli/models/model_adapters.h"
#include "cli/models/model_files.h"
#include "cli/models/model_memory.h"
#include "hub/listing.h"
#include "hub/remote.h"
#include "hub/s3.h"
#include "model/onnx.h"
#include "operate/manifest/manifest_absent.h"
#include "proto/files.h"
#include "proto/policy.h"

enum { PATH_BYTES = 4097, ARENA_BYTES = 64 << 20 };

static const struct manifest_item *item_of(const struct manifest_change *change)
{
    return change->wanted != NULL ? change->wanted : change->present;
}

/* It comes, or changes. */
static bool puts_model(const struct manifest_change *change)
{
    return item_of(change)->kind == MANIFEST_MODEL &&
           (change->action == MANIFEST_CREATE || change->action == MANIFEST_CHANGE);
}

/* ---- names ------------------------------------------------------------------------------------------------------- */

static bool is_name(const char *path, struct hub_name *name)
{
    return !file_exists(path) && (hub_name_parse(path, name, &(struct error){0}) == STATUS_OK || hub_is_s3(path));
}

/* Whether the path is where some machine's Hugging Face cache has what the name says. A pipeline that starts with an empty
 * cache then changes nothing, whatever the repository has by now. */
static bool is_copy_of(const char *path, const struct hub_name *name)
{
    char folder[HUB_REPO_MAX + HUB_REVISION_MAX + 32];
    const char *slash = strchr(name->repo, '/');
    const bool is_pinned = hub_is_commit(name->revision);
    if (slash == NULL || (!is_pinned && strcmp(name->revision, "main") != 0)) {
        return false;
    }
    snprintf(folder, sizeof(folder), "/models--%.*s--%s/snapshots/%s", (int)(slash - name->repo), name->repo, slash + 1,
             is_pinned ? name->revision : "");
    const char *rest = strstr(path, folder);
    rest = rest != NULL ? rest + strlen(folder) : NULL;
    return rest != NULL && strstr(rest, name->path) != NULL && strcasestr(rest, name->tag) != NULL;
}

static struct bytes keep(struct manifest *wanted, struct bytes text)
{
    const char *kept = arena_strndup(&wanted->arena, (const char *)text.data, text.length);
    CHECK(kept != NULL);
    return bytes_of(kept, text.length);
}

/* `like`: the record whose engine decides which files are needed. */
static enum status fetch_named(const struct manage *manage, const char *said, const struct proto_view_model *like,
                               struct manifest *wanted, struct manifest_item *item, struct error *error)
{
    struct proto_view_model *model = &item->record.model;
    char *path = NULL, advice[ADVICE_DEFAULTS_BYTES] = "";
    struct buf list;
    buf_init(&list, HUB_LISTING_BYTES_MAX);
    const enum status status = model_files_locate(manage, like, said, &path, &list, advice, error);
    if (status == STATUS_OK) {
        item->advice = keep(wanted, bytes_of_text(advice));
        model->path = keep(wanted, bytes_of_text(path));
        model->files = keep(wanted, bytes_of_text(buf_text(&list)));
    }
    buf_free(&list);
    mem_free(path);
    return status;
}

static enum status find_path(const struct manage *manage, const struct manifest_item *present, struct manifest *wanted,
                             struct manifest_item *item, bool fetches, struct error *error)
{
    struct proto_view_model *model = &item->record.model;
    char said[PATH_BYTES], had[PATH_BYTES], *found = NULL;
    struct hub_name name;
    const struct proto_view_model *before = present != NULL ? &present->record.model : model;
    const bool is_onnx = model_files_use(model) == HUB_FOR_ONNX,
               is_named = is_name(bytes_to_text(said, PATH_BYTES, model->path), &name);
    const bool has_graph = !is_named && is_onnx && file_is_dir(said); /* the folder stands for it */
    if ((!is_named && !has_graph) || model->files.length > 0 || settings_are_hosted(model) ||
        (present != NULL && bytes_equal(before->path, model->path))) {
        return STATUS_OK;
    }
    enum status status = STATUS_OK;
    const bool was_onnx = onnx_is_graph(bytes_to_text(had, PATH_BYTES, before->path));
    const bool may_stay = present != NULL && is_named && is_onnx == was_onnx,
               is_for_nodes = model_files_are_for_nodes(manage->dir, said);
    const bool is_here = is_named && pull_present_model(said, &found, &(struct error){0}) == STATUS_OK;
    if (may_stay && (hub_remote_matches(had, said) || is_copy_of(had, &name) || (is_here && strcmp(found, had) == 0))) {
        model->path = keep(wanted, before->path);
    } else if (fetches || has_graph) {
        status =
            fetch_named(manage, said, settings_are_foreign(model) || was_onnx ? model : before, wanted, item, error);
    } else if (is_here && !is_for_nodes) {
        model->path = keep(wanted, bytes_of_text(found));
    }
    mem_free(found);
    return status;
}

static enum status find_template(struct manifest *wanted, struct bytes *template, struct error *error)
{
    char room[CHAT_TEMPLATE_BYTES_MAX + 1];
    struct bytes found = *template;
    const enum status status = chat_template_resolve(&found, room, error);
    if (status == STATUS_OK && found.data != template->data) {
        *template = bytes_of(arena_strndup(&wanted->arena, room, found.length), found.length);
        CHECK(template->data != NULL);
    }
    return status;
}

enum status manifest_find_paths(const struct manage *manage, const struct manifest *present, struct manifest *wanted,
                                bool fetches, struct error *error)
{
    for (struct manifest_item *item = wanted->items; item < wanted->items + wanted->count; item++) {
        struct error why;
        if (item->kind == MANIFEST_MODEL &&
            (find_template(wanted, &item->record.model.chat_template, &why) != STATUS_OK ||
             find_path(manage, manifest_find(present, MANIFEST_MODEL, item->name), wanted, item, fetches, &why) !=
                 STATUS_OK)) {
            return yaml_fault(&item->at, error, "model %s: %s", (const char *)item->name.data, why.text);
        }
    }
    return STATUS_OK;
}

/* ---- rollouts ---------------------------------------------------------------------------------------------------- */

enum status manifest_check_goldens(const char *dir, struct manifest_changes *changes, bool checks_new,
                                   struct arena *arena, struct error *error)
{
    for (size_t n = 0; n < changes->count; n++) {
        struct manifest_change *change = &changes->list[n];
        const struct proto_view_model *model = &change->record.model;
        if (!puts_model(change) || model->golden.length == 0 || change->goes_back) {
            continue;
        }
        const struct proto_view_model *before = change->present != NULL ? &change->present->record.model : NULL;
        const bool rolls = before != NULL && (settings_effects(before, model) & SETTING_RESTARTS_ENGINES) != 0;
        if (!rolls && (!checks_new || (before != NULL && bytes_equal(before->golden, model->golden)))) {
            continue;
        }
        struct proto_rollout_policy unused;
        struct golden_file checked, *file = rolls ? arena_alloc(arena, sizeof(*file)) : &checked;
        CHECK(file != NULL);
        const enum status status = golden_file_policy(dir, model, file, rolls ? &change->policy : &unused, error);
        if (status != STATUS_OK) {
            error_prefix(error, "model %s", (const char *)item_of(change)->name.data);
            return status;
        }
    }
    return STATUS_OK;
}

struct giving *manifest_give(struct manage *manage, const struct manifest_changes *changes,
                             const struct proto_view_model *models, size_t count)
{
    struct proto_view_model *sets = mem_new_array(struct proto_view_model, changes->count);
    const struct proto_view_model **given = mem_new_array(const struct proto_view_model *, count + changes->count);
    for (size_t i = 0; i < count; i++) {
        given[i] = &models[i];
    }
    for (size_t i = 0, used = 0; i < changes->count; i++) {
        if (changes->list[i].policy.golden_files.length > 0) {
            sets[used] = golden_file_as_model(&changes->list[i].policy);
            given[count++] = &sets[used++];
        }
    }
    struct giving *giving = giving_open(manage, given, count);
    mem_free(given);
    mem_free(sets);
    return giving;
}

/* ---- checks and warnings ----------------------------------------------------------------------------------------- */

void manifest_reckon(const struct proto_fleet *state, struct manifest_changes *changes)
{
    for (size_t at = 0; at < changes->count; at++) {
        struct manifest_change *change = &changes->list[at];
        if (puts_model(change) && change->record.model.memory_bytes == 0) {
            change->record.model.memory_bytes = model_memory_bytes(state, &change->record.model);
        }
    }
}

static void change_model(const struct manifest_change *change, struct proto_view_model *models, size_t *count)
{
    size_t at = 0;
    while (at < *count && !bytes_equal(models[at].name, item_of(change)->name)) {
        at++;
    }
    if (change->action == MANIFEST_REMOVE) {
        models[at] = models[--*count];
        return;
    }
    *count += at == *count;
    models[at] = change->record.model;
    models[at].name = item_of(change)->name;
}

/* The cluster's models after the changes; mem_free. */
static struct proto_view_model *models_after(const struct proto_fleet *state, const struct manifest_changes *changes,
                                             size_t *count)
{
    struct proto_view_model *models = mem_new_array(struct proto_view_model, state->models_count + changes->count + 1);
    for (*count = 0; *count < state->models_count; ++*count) {
        models[*count] = state->models[*count];
    }
    for (size_t i = 0; i < changes->count; i++) {
        const struct manifest_change *change = &changes->list[i];
        if (item_of(change)->kind == MANIFEST_MODEL && change->action != MANIFEST_STAY) {
            change_model(change, models, count);
        }
    }
    return models;
}

/* The model's tenant, if it has one, is there or comes with the changes. */
static enum status check_tenant(const struct proto_fleet *state, const struct manifest_changes *changes,
                                const struct proto_view_model *model, struct bytes tenant, struct error *error)
{
    bool is_known = tenant.length == 0;
    for (size_t i = 0; i < state->tenants_count && !is_known; i++) {
        is_known = bytes_equal(state->tenants[i].name, tenant);
    }
    for (size_t i = 0; i < changes->count && !is_known; i++) {
        const struct manifest_item *item = item_of(&changes->list[i]);
        is_known = item->kind == MANIFEST_TENANT && bytes_equal(item->name, tenant);
    }
    return is_known ? STATUS_OK
                    : error_set(error, STATUS_INVALID, "%s %s: there is no tenant %.*s; add it under `tenants`",
                                settings_are_of_adapter(model) ? "adapter" : "model", (const char *)model->name.data,
                                (int)tenant.length, (const char *)tenant.data);
}

enum status manifest_check_adapters(const struct proto_fleet *state, const struct manifest_changes *changes,
                                    struct error *error)
{
    size_t count;
    struct proto_view_model *models = models_after(state, changes, &count);
    enum status status = STATUS_OK;
    for (size_t i = 0; i < changes->count && status == STATUS_OK; i++) {
        const struct manifest_change *change = &changes->list[i];
        struct proto_view_model model = change->record.model;
        model.name = item_of(change)->name;
        if (puts_model(change)) {
            status = model_adapters_check(
                models, count, change->present != NULL ? &change->present->record.model : NULL, &model, error);
            for (size_t j = 0; j <= model.tenants_count && status == STATUS_OK; j++) {
                status = check_tenant(state, changes, &model,
                                      j < model.tenants_count ? model.tenants[j].name : model.tenant, error);
            }
        } else if (item_of(change)->kind == MANIFEST_TENANT && change->action == MANIFEST_REMOVE) {
            status = settings_check_owner(models, count, item_of(change)->name, error);
        } else if (item_of(change)->kind == MANIFEST_MODEL && change->action == MANIFEST_REMOVE) {
            status = model_adapters_check_removal(models, count, model.name, error);
        }
    }
    mem_free(models);
    return status;
}

void manifest_warn_of_paths(const struct manifest_changes *changes, struct forecast *forecast)
{
    for (size_t at = 0; at < changes->count; at++) {
        const struct manifest_change *change = &changes->list[at];
        const struct proto_view_model *model = &change->record.model;
        char path[PATH_BYTES];
        struct hub_name name;
        if (!puts_model(change) || change->goes_back ||
            (change->present != NULL && bytes_equal(change->present->record.model.path, model->path))) {
            continue;
        }
        const char *its = (const char *)item_of(change)->name.data;
        const bool is_on_a_node =
            settings_names_have(forecast->told.held, forecast->told.held_count, bytes_of_text(its));
        if (is_name(bytes_to_text(path, PATH_BYTES, model->path), &name) && model->files.length == 0) {
            forecast_warn(forecast, "model %s: %s has not been looked up; `shoal apply` will download it", its, path);
        } else if (!file_exists(path) && settings_source(model).length == 0 && !is_on_a_node) {
            forecast_warn(forecast, "model %s: %s does not exist on this machine, and no node is known to have it", its,
                          path);
        }
    }
}

void manifest_warn_of_absent(const struct manifest *present, const struct manifest *wanted, bool prune,
                             struct forecast *forecast)
{
    for (size_t i = 0; i < wanted->count; i++) {
        const struct manifest_item *item = &wanted->items[i];
        const char *its = (const char *)item->name.data;
        struct bytes name;
        if (item->kind == MANIFEST_NODE && manifest_find(present, MANIFEST_NODE, item->name) == NULL) {
            forecast_warn(forecast, "there is no node %s, so its settings are skipped; `shoal node ls` lists the nodes",
                          its);
        }
        const struct manifest_item *key =
            item->kind == MANIFEST_KEY ? manifest_find(present, MANIFEST_KEY, item->name) : NULL;
        if (manifest_is_revoked(present, item)) {
            forecast_warn(forecast,
                          "key %s on line %u is skipped: its secret was revoked or rotated; remove it from the file",
                          its, item->at.line);
        } else if (key != NULL && map_get(&present->revoked, item->record.key.hash) != NULL) {
            forecast_warn(
                forecast,
                "the hash of key %s on line %u is skipped: the key was rotated; `shoal export` has its new hash", its,
                item->at.line);
        }
        for (size_t at = 0; prune && (name = manifest_model_named(item, at)).length > 0; at++) {
            if (manifest_find(present, MANIFEST_MODEL, name) != NULL &&
                manifest_find(wanted, MANIFEST_MODEL, name) == NULL) {
                forecast_warn(forecast, "model %.*s will be removed, but %s %s still names it", (int)name.length,
                              (const char *)name.data, manifest_fields(item->kind)->name, its);
            }
        }
    }
}
