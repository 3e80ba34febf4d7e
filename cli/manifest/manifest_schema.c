/* cli/manifest/manifest_schema.c: see manifest_schema.h. */
#include "cli/manifest/manifest_schema.h"

#include <inttypes.h>
#include <string.h>

#include "base/input/value.h"
#include "cli/common/json_output.h"
#include "cli/manifest/manifest_fields.h"

/* `words` is "a|b|c". */
static void add_words(struct json_writer *json, const char *words)
{
    for (const char *at = words; *at != '\0'; at += strcspn(at, "|"), at += *at == '|') {
        json_add_bytes(json, NULL, bytes_of(at, strcspn(at, "|")));
    }
}

static void add_list(struct json_writer *json, const char *key, const char *words)
{
    json_begin_array(json, key);
    add_words(json, words);
    json_end(json);
}

/* Opens two objects: the schema and its properties. */
static void begin_properties(struct json_writer *json, const char *key, const char *types)
{
    json_begin_object(json, key);
    add_list(json, "type", types);
    json_add_bool(json, "additionalProperties", false);
    json_begin_object(json, "properties");
}

static bool share_group(const struct setting *left, const struct setting *right)
{
    return left->group != NULL && right->group != NULL && strcmp(left->group, right->group) == 0;
}

/* What YAML readers make of a plain value: a number or a text. Nothing: the default. */
static void write_type(const struct setting *field, struct json_writer *json)
{
    switch (field->type) {
    case SETTING_WORD:
    case SETTING_SWITCH:
    case SETTING_CHOICE:
        json_begin_array(json, "enum");
        json_add_null(json, NULL);
        add_words(json, field->words);
        if (strcmp(field->words, SETTING_OFF_ON) == 0) {
            json_add_bool(json, NULL, false);
            json_add_bool(json, NULL, true);
        }
        json_end(json);
        break;
    case SETTING_NUMBER:
        add_list(json, "type", "integer|string|null");
        json_add_count(json, "minimum", field->least);
        json_add_count(json, "maximum", field->most);
        json_add_printf(json, "pattern", "^[0-9][0-9_]*([.][0-9]+)?([kMB]|[eE][+]?[0-9]+)?%s$",
                        manifest_field_is_per_minute(field) ? "(/min)?"
                        : value_unit_us(field->name) != 0   ? "$|^([0-9.]+(ms|[smhd]))+"
                        : value_is_in_mib(field->name)      ? "$|^[0-9.]+ ?[kKmMgGtT][iI][bB]?"
                                                            : "");
        break;
    case SETTING_MONEY:
    case SETTING_PRICE:
    case SETTING_HOURLY:
        add_list(json, "type", "number|string|null");
        json_add_count(json, "minimum", 0);
        json_add_text(json, "pattern", "^[0-9]+([.][0-9]+)?$");
        break;
    case SETTING_LIST:
        add_list(json, "type", "array|string|null");
        json_begin_object(json, "items");
        json_add_text(json, "type", "string");
        json_end(json);
        json_add_count(json, "maxItems", field->most);
        break;
    case SETTING_HASH:
        json_add_text(json, "type", "string");
        json_add_text(json, "pattern", "^[0-9a-fA-F]{64}$");
        break;
    default:
        add_list(json, "type", "string|null");
        break;
    }
}

static void write_kind(enum manifest_kind kind, const char *key, struct json_writer *json)
{
    const struct manifest_fields *fields = manifest_fields(kind);
    begin_properties(json, key, "object|null");
    for (size_t i = 0; i < fields->count; i++) {
        const struct setting *field = &fields->list[i];
        if (field->group != NULL && (i == 0 || !share_group(field - 1, field))) {
            json_break(json, "\n  ");
            begin_properties(json, field->group, field->flag != NULL ? "object|string|null" : "object|null");
        }
        json_break(json, "\n  ");
        json_begin_object(json, field->name);
        json_add_text(json, "description", field->help);
        write_type(field, json);
        json_end(json);
        if (field->group != NULL && (i + 1 == fields->count || !share_group(field, field + 1))) {
            json_end(json);
            json_end(json);
        }
    }
    if (kind == MANIFEST_TENANT || kind == MANIFEST_KEY) {
        json_break(json, "\n  ");
        json_begin_object(json, "per_model");
        add_list(json, "type", "object|null");
        write_kind(MANIFEST_ALLOWANCE, "additionalProperties", json);
        json_end(json);
    }
    if (kind == MANIFEST_TENANT) {
        json_break(json, "\n  ");
        json_begin_object(json, "keys");
        add_list(json, "type", "array|null");
        write_kind(MANIFEST_KEY, "items", json);
        json_end(json);
    } else if (kind == MANIFEST_KEY) {
        json_break(json, "\n  ");
        json_begin_object(json, "id");
        json_add_text(json, "description", "id of a rotated key");
        json_add_text(json, "type", "string");
        json_end(json);
    }
    json_end(json);
    if (kind == MANIFEST_KEY) {
        add_list(json, "required", "hash");
    }
    json_end(json);
}

void manifest_schema_print(FILE *to)
{
    static const enum manifest_kind kinds[] = {MANIFEST_MODEL, MANIFEST_TENANT, MANIFEST_NODE};
    struct json_writer *json = json_output_object();
    json_add_text(json, "$schema", "https://json-schema.org/draft/2020-12/schema");
    json_break(json, "\n ");
    json_add_text(json, "title", "shoal fleet file: models, tenants, keys and prices");
    json_break(json, "\n ");
    json_add_text(json, "type", "object");
    json_add_bool(json, "additionalProperties", false);
    json_begin_object(json, "properties");
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        json_break(json, "\n ");
        json_begin_object(json, manifest_fields(kinds[i])->plural);
        add_list(json, "type", "object|null");
        write_kind(kinds[i], "additionalProperties", json);
        json_end(json);
    }
    json_break(json, "\n ");
    write_kind(MANIFEST_DEFAULTS, manifest_fields(MANIFEST_DEFAULTS)->plural, json);
    json_output_print(json, to);
}
