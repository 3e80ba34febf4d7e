/* api/admin_fields.c: see admin.h. What is written can be read back, and reading takes only what the schema allows. */
#include <stdio.h>

#include "api/admin.h"
#include "base/check.h"

static const char *read_only(enum manifest_kind kind)
{
    return kind == MANIFEST_KEY ? "id|origin|person|state|made_by|created|secret" : "name|origin|created";
}

static const char *type_of(const struct setting *field)
{
    static const char *const types[SETTING_TIME + 1] = {
        [SETTING_NUMBER] = "integer", [SETTING_SWITCH] = "boolean", [SETTING_LIST] = "array"};
    const char *type = field->syntax == SETTING_CLAIMS ? "object" : types[field->type];
    return type != NULL ? type : "string";
}

static bool has_type(const struct setting *field, const struct json *value)
{
    static const char *const types[] = {"", "boolean", "boolean", "integer", "", "string", "array", "object"};
    if (json_is_number(value)) {
        return field->type == SETTING_MONEY || (field->type == SETTING_NUMBER && json_is_integer(value));
    }
    return json_kind(value) == JSON_NULL || strcmp(types[json_kind(value)], type_of(field)) == 0;
}

/* As a fleet file would have it. NULL: a list or a map has other things than texts, or a text has a NUL. */
static struct yaml *yaml_of(const struct json *value, struct arena *arena)
{
    const enum json_kind kind = json_kind(value);
    struct yaml *node = arena_alloc_array(arena, 2, sizeof(*node)); /* and its key */
    void *at = NULL;
    CHECK(node != NULL); /* the body's size bounds it */
    node->kind = kind == JSON_NULL     ? YAML_NULL
                 : kind == JSON_ARRAY  ? YAML_LIST
                 : kind == JSON_OBJECT ? YAML_MAP
                                       : YAML_TEXT;
    node->key = node + 1;
    node->text = kind == JSON_STRING ? json_string(value) : bytes_of_text(kind == JSON_TRUE ? "on" : "off");
    if (json_is_number(value)) {
        char *digits = arena_alloc(arena, 32);
        CHECK(digits != NULL);
        (void)snprintf(digits, 32, json_is_integer(value) ? "%.0f" : "%.15g", json_number(value, 0));
        node->text = bytes_of_text(digits);
    }
    for (struct yaml **next = &node->children; node->count < json_count(value); node->count++, next = &(*next)->next) {
        struct bytes key = {0};
        const struct json *item = kind == JSON_ARRAY ? json_at(value, node->count) : NULL;
        if ((kind == JSON_OBJECT && !json_next(value, &at, &key, &item)) || json_kind(item) != JSON_STRING ||
            (*next = yaml_of(item, arena)) == NULL) {
            return NULL;
        }
        (*next)->key->text = key;
    }
    return strlen((const char *)node->text.data) == node->text.length ? node : NULL;
}

/* A GET has [] for "all". It may come back, but it opens nothing: only null does. */
static bool is_echo(const struct setting *field, const struct json *value, const struct manifest_record *present)
{
    const bool is_empty_list = field->type == SETTING_LIST && json_kind(value) == JSON_ARRAY && json_count(value) == 0;
    return is_empty_list && present != NULL && setting_is_clear(field, present);
}

static enum status read_group(enum manifest_kind kind, const char *group, const struct json *object,
                              const struct manifest_record *present, struct arena *arena,
                              struct manifest_record *record, struct error *error)
{
    const struct manifest_fields *fields = manifest_fields(kind);
    const manifest_field_set known = manifest_api_fields(kind);
    struct bytes key;
    const struct json *value;
    enum status status = json_kind(object) == JSON_OBJECT ? STATUS_OK
                                                          : error_set(error, STATUS_INVALID, "%s must be an object",
                                                                      group[0] != '\0' ? group : "the body");
    for (void *at = NULL; status == STATUS_OK && json_next(object, &at, &key, &value);) {
        char path[128];
        const struct setting *field = NULL;
        struct manifest_step step = {0};
        (void)snprintf(path, sizeof(path), "%.32s%s%.64s", group, group[0] != '\0' ? "." : "", (const char *)key.data);
        for (size_t i = 0; i < fields->count && field == NULL; i++) {
            step = manifest_group_step(group, fields->list[i].group);
            const bool is_it = (known >> i & 1) != 0 && step.closes == 0 &&
                               bytes_is(key, step.opens > 0 ? step.names[0] : fields->list[i].name);
            field = is_it ? &fields->list[i] : NULL;
        }
        if (field == NULL) {
            const bool is_ignored = setting_word_position(read_only(kind), bytes_of_text(path)) >= 0;
            status = is_ignored ? STATUS_OK : error_set(error, STATUS_INVALID, "%s is not a field of this API", path);
        } else if (step.opens > 0) {
            status = read_group(kind, path, value, present, arena, record, error);
        } else if (is_echo(field, value, present)) {
            setting_reset(field, record);
        } else {
            const struct yaml *node = has_type(field, value) ? yaml_of(value, arena) : NULL;
            status = node != NULL
                         ? manifest_field_read(field, node, arena, record, error)
                         : error_set(error, STATUS_INVALID, "%s must be a valid %s, or null", path, type_of(field));
        }
    }
    return status;
}

enum status admin_fields_read(enum manifest_kind kind, const struct json *body, const struct manifest_record *present,
                              struct arena *arena, struct manifest_record *record, struct error *error)
{
    return read_group(kind, "", body, present, arena, record, error);
}

static void write_value(const struct setting *field, const struct manifest_record *record, struct json_writer *json)
{
    if (field->type == SETTING_SWITCH) {
        json_add_bool(json, field->name, setting_number(field, record) != 0);
    } else if (field->type != SETTING_LIST && field->words == NULL && manifest_field_is_default(field, record)) {
        json_add_null(json, field->name);
    } else if (field->syntax == SETTING_CLAIMS) {
        buf_append_bytes(json_add_raw(json, field->name), record->key.claims);
    } else {
        manifest_field_write_json(field, record, field->name, json);
    }
}

static void write_schema(const struct setting *field, struct json_writer *json)
{
    json_begin_object(json, field->name);
    json_add_printf(json, "description", "%s%s%s", field->help, field->type == SETTING_CHOICE ? "; one of " : "",
                    field->type == SETTING_CHOICE ? field->words : "");
    buf_printf(json_add_raw(json, "type"), "[\"%s\",%s\"null\"]", type_of(field),
               field->type == SETTING_MONEY ? "\"number\"," : "");
    if (field->type == SETTING_LIST || field->syntax == SETTING_CLAIMS) {
        buf_append_text(json_add_raw(json, field->type == SETTING_LIST ? "items" : "additionalProperties"),
                        "{\"type\":\"string\",\"minLength\":1}");
    } else if (field->type == SETTING_NUMBER) {
        json_add_count(json, "minimum", manifest_field_needs_null(field) ? 1 : field->least);
        json_add_count(json, "maximum", field->most);
    } else if (field->type == SETTING_TEXT) {
        json_add_count(json, "maxLength", field->most);
    }
    json_end(json);
}

static void begin_group(struct json_writer *json, const char *name, bool is_schema)
{
    json_begin_object(json, name);
    if (is_schema) {
        json_add_text(json, "type", "object");
        json_add_bool(json, "additionalProperties", false);
        json_begin_object(json, "properties");
    }
}

/* Without a record, their schemas. */
void admin_fields_write(enum manifest_kind kind, const struct manifest_record *record, struct json_writer *json)
{
    const struct manifest_fields *fields = manifest_fields(kind);
    const manifest_field_set known = manifest_api_fields(kind);
    const unsigned depth = json->depth;
    const char *open = NULL;
    for (size_t i = 0; i < fields->count; i++) {
        const struct setting *field = &fields->list[i];
        const struct manifest_step step = manifest_group_step(open, field->group);
        if ((known >> i & 1) == 0) {
            continue;
        }
        for (size_t j = 0; j < step.closes * (record == NULL ? 2 : 1); j++) {
            json_end(json);
        }
        for (size_t j = 0; j < step.opens; j++) {
            begin_group(json, step.names[j], record == NULL);
        }
        open = field->group;
        if (record != NULL) {
            write_value(field, record, json);
        } else {
            write_schema(field, json);
        }
    }
    while (json->depth > depth) {
        json_end(json);
    }
}

void admin_fields_describe(struct json_writer *json)
{
    for (enum manifest_kind kind = MANIFEST_TENANT; kind <= MANIFEST_KEY; kind++) {
        begin_group(json, kind == MANIFEST_KEY ? "Key" : "Tenant", true);
        for (size_t i = 0; setting_word_at(read_only(kind), i).length > 0; i++) {
            json_add_key(json, setting_word_at(read_only(kind), i));
            buf_append_text(json_add_raw(json, NULL), "{\"type\":[\"string\",\"null\"],\"readOnly\":true}");
        }
        admin_fields_write(kind, NULL, json);
        json_end(json);
        json_end(json);
    }
}
