/* cli/tenants/key_list.c: see key_list.h. */
#include "cli/tenants/key_list.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "base/utc.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"

enum { TEXT_BYTES = 512, OUTPUT_MAX = 256 << 20, DATE_LENGTH = 10, MODELS_BYTES = 256 * 100 };

static struct key_item *item_of(struct key_list *list, struct map *by_id, const char *id)
{
    struct key_item *item = map_get(by_id, bytes_of_text(id));
    if (item == NULL) {
        item = &list->items[list->count++];
        memcpy(item->id, id, KEY_ID_BYTES);
        CHECK(map_put(by_id, bytes_of_text(id), item) == STATUS_OK);
    }
    return item;
}

void key_list_read(const struct proto_wanted *wanted, struct key_list *out)
{
    struct map by_id;
    map_init(&by_id, wanted->keys_count);
    *out = (struct key_list){.items = mem_new_array(struct key_item, MAX_OF(wanted->keys_count, (size_t)1))};
    for (size_t i = 0; i < wanted->keys_count; i++) {
        const struct proto_view_key *key = &wanted->keys[i];
        char id[KEY_ID_BYTES];
        key_secret_id_of(key, id);
        struct key_item *item = item_of(out, &by_id, id);
        *(key->replaced ? &item->former : &item->now) = key;
    }
    map_free(&by_id);
    for (size_t i = 0; i < out->count; i++) {
        struct key_item *item = &out->items[i];
        if (item->now == NULL) { /* the newest hash was taken away alone */
            item->now = item->former;
            item->former = NULL;
        }
    }
}

void key_list_keep_tenant(struct key_list *list, struct bytes tenant)
{
    size_t kept = 0;
    for (size_t i = 0; i < list->count; i++) {
        if (bytes_equal(list->items[i].now->tenant, tenant)) {
            list->items[kept++] = list->items[i];
        }
    }
    list->count = kept;
}

void key_list_free(struct key_list *list)
{
    mem_free(list->items);
}

const struct key_item *key_list_find(const struct key_list *list, const char *id_or_key)
{
    uint8_t hashes[2][CRYPTO_HASH_BYTES]; /* a key from another gateway is known by its SHA-256 */
    key_secret_hash(id_or_key, hashes[0]);
    crypto_sha256(hashes[1], bytes_of_text(id_or_key));
    for (size_t i = 0; i < list->count * COUNT_OF(hashes); i++) {
        const struct key_item *item = &list->items[i % list->count];
        const struct bytes wanted = bytes_of(hashes[i / list->count], CRYPTO_HASH_BYTES);
        if (strcmp(item->id, id_or_key) == 0 || bytes_equal(item->now->hash, wanted) ||
            (item->former != NULL && bytes_equal(item->former->hash, wanted))) {
            return item;
        }
    }
    return NULL;
}

enum status key_list_resolve(const struct key_list *list, const char *name, const struct key_item **out,
                             struct error *error)
{
    enum { NAMED_MAX = 4 };
    const struct key_item *found = key_list_find(list, name);
    const bool is_label = found == NULL && name[0] != '\0';
    char ids[TEXT_BYTES] = "";
    size_t count = 0;
    for (size_t i = 0; is_label && i < list->count; i++) {
        const struct key_item *item = &list->items[i];
        if (bytes_equal(item->now->label, bytes_of_text(name)) && count++ < NAMED_MAX) {
            const size_t used = strlen(ids);
            snprintf(ids + used, sizeof(ids) - used, "%s%s of tenant %.*s", used > 0 ? ", " : "", item->id,
                     (int)item->now->tenant.length, (const char *)item->now->tenant.data);
            found = item;
        }
    }
    if (found == NULL) { /* without the name, which may be a key */
        return error_set(error, STATUS_NOT_FOUND, "there is no such key; `shoal key ls` lists their ids and labels");
    }
    if (count > 1) {
        return error_set(error, STATUS_CONFLICT, "%zu keys have this label, so pass an id: %s%s", count, ids,
                         count > NAMED_MAX ? ", and others in `shoal key ls`" : "");
    }
    *out = found;
    return STATUS_OK;
}

static const char *tier_name(uint64_t tier)
{
    static const char *const names[] = {
        [PROTO_TIER_DEFAULT] = "default", [PROTO_TIER_FLEX] = "flex", [PROTO_TIER_PRIORITY] = "priority"};
    return names[MIN_OF(tier, (uint64_t)PROTO_TIER_PRIORITY)];
}

static void show_json(const struct key_list *list)
{
    struct json_writer *json = json_output_list();
    for (size_t i = 0; i < list->count; i++) {
        const struct key_item *item = &list->items[i];
        const struct proto_view_key *key = item->now;
        json_output_line(json);
        json_begin_object(json, NULL);
        json_add_text(json, "id", item->id);
        json_add_optional(json, "tenant", key->tenant);
        json_add_optional(json, "label", key->label);
        if (key->models_count > 0) {
            json_output_names(json, "models", key->models, key->models_count);
        } else {
            json_add_null(json, "models");
        }
        json_add_time(json, "created", key->created_s);
        json_add_time(json, "expires", key->expires_s);
        json_add_time(json, "former_expires", item->former != NULL ? item->former->expires_s : 0);
        json_add_optional(json, "tier", bytes_of_text(tier_name(key->tier)));
        json_add_text(json, "scope", key->scope == PROTO_SCOPE_VIEW ? "view" : "models");
        json_output_if_any(json, "person", key->person);
        json_output_if_any(json, "made_by", key->maker);
        if (key->person.length > 0) {
            json_add_bool(json, "suspended", key->state == PROTO_KEY_SUSPENDED);
        }
        json_output_if_any(json, "issuer", key->issuer);
        json_end(json);
    }
    json_output_print(json, stdout);
}

static const char *date(uint64_t seconds, char out[UTC_BYTES])
{
    if (seconds == 0) {
        return "-";
    }
    (void)utc_text(seconds, out);
    out[DATE_LENGTH] = '\0';
    return out;
}

static void add_row(struct table *table, const struct key_item *item)
{
    const struct proto_view_key *key = item->now;
    char tenant[TEXT_BYTES], label[TEXT_BYTES], models[MODELS_BYTES], created[UTC_BYTES], expires[UTC_BYTES];
    snprintf(tenant, sizeof(tenant), "%.*s", (int)key->tenant.length, (const char *)key->tenant.data);
    snprintf(label, sizeof(label), "%.*s", (int)key->label.length, (const char *)key->label.data);
    for (size_t i = 0, used = 0; i < key->models_count && used < sizeof(models); i++) {
        used += (size_t)snprintf(models + used, sizeof(models) - used, "%s%.*s", i > 0 ? ", " : "",
                                 (int)key->models[i].name.length, (const char *)key->models[i].name.data);
    }
    const char *shown = label[0] != '\0' ? label : "-"; /* first, where a table is shortened */
    const char *const cells[] = {shown,
                                 item->id,
                                 tenant,
                                 date(key->created_s, created),
                                 date(key->expires_s, expires),
                                 key->models_count > 0 ? models : "all"};
    table_add(table, cells);
    char until[UTC_BYTES];
    struct buf note; /* each part begins with "; " */
    buf_init(&note, OUTPUT_MAX);
    if (key->person.length + key->issuer.length > 0) {
        buf_append_text(&note, key->person.length > 0 ? "; personal key of " : "; for tokens of ");
        buf_append_bytes(&note, key->person.length > 0 ? key->person : key->issuer);
    }
    buf_append_text(&note, key->state == PROTO_KEY_SUSPENDED ? "; suspended" : "");
    if (key->maker.length > 0) {
        buf_printf(&note, "; made by %.*s", (int)key->maker.length, (const char *)key->maker.data);
    }
    if (key->scope == PROTO_SCOPE_VIEW) {
        buf_append_text(&note, "; scope view");
    }
    if (key->tier != PROTO_TIER_DEFAULT) {
        buf_printf(&note, "; tier %s", tier_name(key->tier));
    }
    if (item->former != NULL) {
        buf_printf(&note, "; rotated; the previous key is valid until %s", utc_text(item->former->expires_s, until));
    }
    if (note.length > 0) {
        table_note(table, buf_text(&note) + strlen("; "));
    }
    buf_free(&note);
}

void key_list_show(const struct key_list *list, bool as_json)
{
    if (as_json) {
        show_json(list);
        return;
    }
    const char *const head[] = {"LABEL", "ID", "TENANT", "CREATED", "EXPIRES", "MODELS"};
    struct table *table = table_new(COUNT_OF(head));
    table_add(table, head);
    for (size_t i = 0; i < list->count; i++) {
        add_row(table, &list->items[i]);
    }
    const struct table_look look = {.width = terminal_columns(stdout, 0), .folds = true};
    table_print_as(table, &look, stdout);
    table_free(table);
}
