/* cli/manifest/manifest_flags.c: see manifest_flags.h. A model's fields are the rows of proto/settings, in their order. */
#include "cli/manifest/manifest_flags.h"

#include <limits.h>

#include "base/check.h"
#include "base/file.h"
#include "cli/models/served.h"
#include "model/formats/advice.h"

static struct bytes keep(struct arena *arena, struct bytes text)
{
    const char *kept = arena_strndup(arena, (const char *)text.data, text.length);
    CHECK(kept != NULL);
    return bytes_of(kept, text.length);
}

static void keep_setting(struct arena *arena, const struct setting *setting, struct proto_view_model *model)
{
    if (setting_is_text(setting)) {
        struct bytes *text = setting_field(setting, model);
        *text = keep(arena, *text);
    } else if (setting->type == SETTING_LIST) {
        size_t count;
        const struct proto_name *items = setting_list(setting, model, &count);
        struct proto_name *kept = arena_alloc_array(arena, count + 1, sizeof(*kept));
        CHECK(kept != NULL);
        for (size_t i = 0; i < count; i++) {
            kept[i].name = keep(arena, items[i].name);
        }
        setting_set_list(setting, model, kept, count);
    }
}

/* Against the models of `all`, without those that `skipped` has, which may be NULL. */
static enum status settle_names(const struct server_flags *flags, struct proto_view_model *model,
                                const struct manifest *all, const struct manifest *skipped, struct error *error)
{
    enum status status = STATUS_OK;
    for (size_t i = 0; i < all->count && all->items[i].kind == MANIFEST_MODEL && status == STATUS_OK; i++) {
        const struct manifest_item *item = &all->items[i];
        if (skipped == NULL || manifest_find(skipped, MANIFEST_MODEL, item->name) == NULL) {
            struct proto_view_model other = item->record.model;
            other.name = item->name;
            status = server_flags_settle_names(flags, model, &other, 1, error);
        }
    }
    return status;
}

static enum status translate(const struct manifest *present, struct manifest *wanted, bool prune,
                             struct manifest_item *item, struct error *error)
{
    static const struct proto_view_model none;
    const struct manifest_item *stored = manifest_find(present, MANIFEST_MODEL, item->name);
    const struct proto_view_model *before = stored != NULL ? &stored->record.model : &none;
    struct proto_view_model model = item->record.model;
    struct server_flags flags = {0};
    model.name = item->name;
    for (size_t i = 0; i < settings_count; i++) {
        flags.is_explicit[i] = (item->said >> i & 1) != 0;
        if (!flags.is_explicit[i] && stored != NULL && !prune) {
            setting_copy(&settings[i], &model, before);
        }
    }
    enum status status = server_flags_translate(&flags, before, &model, error);
    server_flags_print(&flags, &model);
    item->is_plain = flags.is_plain;
    if (status == STATUS_OK && flags.is_set[served_row("alias")]) {
        status = settle_names(&flags, &model, wanted, NULL, error);
        status = status == STATUS_OK && !prune ? settle_names(&flags, &model, present, wanted, error) : status;
    }
    for (size_t i = 0; i < settings_count && status == STATUS_OK; i++) {
        if (flags.is_set[i]) {
            keep_setting(&wanted->arena, &settings[i], &model);
            setting_copy(&settings[i], &item->record.model, &model);
            item->said |= (manifest_field_set)1 << i;
        }
    }
    return status;
}

enum status manifest_translate_flags(const struct manifest *present, struct manifest *wanted, bool prune,
                                     struct error *error)
{
    for (size_t i = 0; i < wanted->count; i++) {
        struct manifest_item *item = &wanted->items[i];
        struct error why;
        if (item->kind == MANIFEST_MODEL && item->record.model.engine_args_count > 0 &&
            translate(present, wanted, prune, item, &why) != STATUS_OK) {
            return yaml_fault(&item->at, error, "model %s: %s", (const char *)item->name.data, why.text);
        }
    }
    return STATUS_OK;
}

/* ---- the advice of a model's files ------------------------------------------------------------------------------- */

enum status manifest_take_advice(struct manifest_change *change, const char *found, struct arena *arena,
                                 struct error *error)
{
    const struct manifest_item *item = change->wanted;
    const size_t row = served_row("request-defaults");
    struct server_flags flags = {.is_plain = item->is_plain};
    const enum status status = server_flags_take_advice(
        &flags, &change->record.model, item->advice.length > 0 ? (const char *)item->advice.data : found, error);
    if (flags.is_set[row]) {
        keep_setting(arena, &settings[row], &change->record.model);
        change->fields |= (manifest_field_set)1 << row;
    }
    return status;
}

static bool is_same(const struct json *a, const struct json *b)
{
    struct buf texts[2];
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        buf_init(&texts[i], SERVER_FLAGS_TEXTS_BYTES);
        json_write_value(&texts[i], i == 0 ? a : b);
    }
    const bool same = bytes_equal(buf_bytes(&texts[0]), buf_bytes(&texts[1]));
    buf_free(&texts[0]);
    buf_free(&texts[1]);
    return same;
}

static struct json *object_of(struct bytes text)
{
    struct json *object = NULL;
    return json_parse(text, &object, &(struct error){0}) == STATUS_OK ? object : NULL;
}

/* Whether the model's request defaults are those of the file, with its folder's advice. Of a folder that only nodes have, any field
 * that could be advice counts as such. */
static bool differs_by_advice(const struct proto_view_model *stored, struct bytes said)
{
    char path[PATH_MAX], own[ADVICE_DEFAULTS_BYTES];
    const bool is_here = file_exists(bytes_to_text(path, sizeof(path), stored->path));
    struct json *has = object_of(stored->request_defaults), *wants = object_of(said),
                *advice = object_of(bytes_of_text(advice_defaults(path, own)));
    struct bytes key;
    const struct json *value;
    size_t kept = 0, advised = 0;
    for (void *at = NULL; has != NULL && json_next(has, &at, &key, &value);) {
        const struct json *given = json_get(wants, (const char *)key.data),
                          *tip = json_get(advice, (const char *)key.data);
        if (given != NULL) {
            kept += is_same(given, value);
        } else if (is_here) {
            advised += tip != NULL && is_same(tip, value);
        } else {
            advised += setting_word_position(ADVICE_DEFAULTS_FIELDS, key) >= 0;
        }
    }
    const bool does =
        advised > 0 && kept + advised == json_count(has) && kept == (wants != NULL ? json_count(wants) : 0);
    json_free(has);
    json_free(wants);
    json_free(advice);
    return does;
}

void manifest_keep_advice(const struct manifest *present, struct manifest *wanted)
{
    const size_t row = served_row("request-defaults");
    for (struct manifest_item *item = wanted->items; item < wanted->items + wanted->count; item++) {
        const struct manifest_item *stored =
            item->kind == MANIFEST_MODEL ? manifest_find(present, item->kind, item->name) : NULL;
        const struct bytes said = item->record.model.request_defaults;
        const bool is_reset = (item->said >> row & 1) != 0 && said.length == 0;
        if (stored != NULL && bytes_is(stored->record.model.engine, "vllm") && !is_reset && !item->is_plain &&
            differs_by_advice(&stored->record.model, said)) {
            item->record.model.request_defaults = keep(&wanted->arena, stored->record.model.request_defaults);
            item->said |= (manifest_field_set)1 << row;
        }
    }
}
