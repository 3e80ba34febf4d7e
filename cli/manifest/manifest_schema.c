/* cli/manifest/manifest_schema.c: see manifest_schema.h. */
#include "cli/manifest/manifest_schema.h"

#include <inttypes.h>
#include <string.h>

#include "base/input/value.h"
#include "base/json/json.h"
#include "operate/manifest/manifest_fields.h"

enum { SCHEMA_BYTES_MAX = 1 << 20 };

/* Continues the pattern of a number with the spellings that have a unit. */
static const char *unit_pattern(const struct setting *field)
{
    return manifest_field_is_per_minute(field) ? "(/min)?"
           : manifest_field_is_percent(field)  ? "( ?%)?"
           : value_unit_us(field->name) != 0   ? "$|^([0-9.]+([um]s|[smhd]))+"
           : value_is_in_mib(field->name)      ? "$|^[0-9.]+ ?[kKmMgGtT]([iI][bB]?|[bB])"
           : value_takes_binary_k(field->name) ? "$|^[0-9]+K"
                                               : "";
}

/* Of a setting that is stored as a text. */
static const char *other_types(const struct setting *field)
{
    const bool is_number =
        field->syntax == SETTING_SHARE || field->syntax == SETTING_SHARE_OR_NONE || field->syntax == SETTING_DECIMAL;
    if (field->syntax == SETTING_REQUEST_FIELDS || field->syntax == SETTING_CLAIMS) {
        return "\"object\", ";
    }
    if (manifest_field_takes_more(field)) {
        return "\"array\", ";
    }
    return field->syntax == SETTING_SHARES ? "\"array\", \"number\", " : is_number ? "\"number\", " : "";
}

/* What YAML readers make of a plain value: a number or a text. Nothing: the default. */
static void write_type(const struct setting *field, struct buf *out)
{
    switch (field->type) {
    case SETTING_WORD:
    case SETTING_SWITCH:
    case SETTING_CHOICE:
        if (strcmp(field->words, SETTING_ENGINES) == 0) {
            buf_append_text(out, "\"anyOf\": [{\"type\": \"string\", \"pattern\": \"^(" SETTING_ENGINES ")@.\"}, {");
        }
        buf_append_text(out, "\"enum\": [null");
        for (const char *at = field->words; *at != '\0'; at += strcspn(at, "|"), at += *at == '|') {
            buf_printf(out, ", \"%.*s\"", (int)strcspn(at, "|"), at);
        }
        buf_append_text(out, strcmp(field->words, SETTING_OFF_ON) == 0 ? ", false, true]" : "]");
        buf_append_text(out, strcmp(field->words, SETTING_ENGINES) == 0 ? "}]" : "");
        break;
    case SETTING_NUMBER:
        buf_printf(out,
                   "\"type\": [\"integer\", \"string\", \"null\"], \"minimum\": %" PRIu64 ", \"maximum\": %" PRIu64
                   ", \"pattern\": \"^[0-9][0-9_]*([.][0-9]+)?([kMB]|[eE][+]?[0-9]+)?%s$\"",
                   manifest_field_needs_null(field) ? 1 : field->least, field->most, unit_pattern(field));
        break;
    case SETTING_MONEY:
    case SETTING_PRICE:
    case SETTING_HOURLY:
        buf_append_text(out, "\"type\": [\"number\", \"string\", \"null\"], \"minimum\": 0, "
                             "\"pattern\": \"^[0-9]+([.][0-9]+)?$\"");
        break;
    case SETTING_LIST:
        buf_printf(
            out,
            "\"type\": [\"array\", \"string\", \"null\"], \"items\": {\"type\": \"string\"}, \"maxItems\": %" PRIu64,
            field->most);
        buf_append_text(out, manifest_field_needs_null(field) ? ", \"minItems\": 1" : "");
        break;
    case SETTING_HASH:
        buf_append_text(out, "\"type\": \"string\", \"pattern\": \"^[0-9a-fA-F]{64}$\"");
        break;
    default:
        buf_printf(out, "\"type\": [%s\"string\", \"null\"]", other_types(field));
        break;
    }
}

static void write_kind(enum manifest_kind kind, struct buf *out)
{
    const struct manifest_fields *fields = manifest_fields(kind);
    const char *open = NULL;
    buf_append_text(out, "{\"type\": [\"object\", \"null\"], \"additionalProperties\": false, \"properties\": {");
    for (size_t i = 0; i < fields->count; i++) {
        const struct setting *field = &fields->list[i];
        const struct manifest_step step = manifest_group_step(open, field->group);
        buf_append(out, "}}}}", 2 * step.closes);
        buf_append_text(out, i > 0 ? ",\n  " : "\n  ");
        for (size_t j = 0; j < step.opens; j++) {
            buf_printf(
                out,
                "\"%s\": {\"type\": [\"object\", %s\"null\"], \"additionalProperties\": false, \"properties\": {\n  ",
                step.names[j], field->flag != NULL ? "\"string\", " : "");
        }
        open = field->group;
        buf_printf(out, "\"%s\": {\"description\": ", field->name);
        json_write_text(out, field->help);
        buf_append_text(out, ", ");
        write_type(field, out);
        buf_append_u8(out, '}');
    }
    buf_append(out, "}}}}", 2 * manifest_group_step(open, NULL).closes);
    if (kind == MANIFEST_TENANT || kind == MANIFEST_KEY) {
        buf_append_text(out, ",\n  \"per_model\": {"
                             "\"type\": [\"object\", \"null\"], \"additionalProperties\": ");
        write_kind(MANIFEST_ALLOWANCE, out);
        buf_append_u8(out, '}');
    }
    if (kind == MANIFEST_TENANT) {
        buf_append_text(out, ",\n  \"keys\": {\"type\": [\"array\", \"null\"], \"items\": ");
        write_kind(MANIFEST_KEY, out);
        buf_append_u8(out, '}');
    } else if (kind == MANIFEST_KEY) {
        buf_append_text(out, ",\n"
                             "  \"id\": {\"description\": \"id of a rotated key\", \"type\": \"string\"}");
    }
    buf_append_text(out, kind == MANIFEST_KEY
                             ? "}, \"if\": {\"required\": [\"claims\"]}, \"else\": {\"required\": [\"hash\"]}}"
                             : "}}");
}

void manifest_schema_print(FILE *to)
{
    static const enum manifest_kind kinds[] = {MANIFEST_MODEL,    MANIFEST_TENANT, MANIFEST_NODE,
                                               MANIFEST_DEFAULTS, MANIFEST_ISSUER, MANIFEST_ALLOWANCE};
    struct buf out;
    buf_init(&out, SCHEMA_BYTES_MAX);
    buf_append_text(&out, "{\"$schema\": \"https://json-schema.org/draft/2020-12/schema\",\n"
                          " \"title\": \"shoal fleet file: models, tenants, keys and prices\",\n"
                          " \"type\": \"object\", \"additionalProperties\": false, \"properties\": {");
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        buf_printf(&out, "%s\n \"%s\": ", i > 0 ? "," : "", manifest_fields(kinds[i])->plural);
        if (kinds[i] == MANIFEST_DEFAULTS) {
            write_kind(kinds[i], &out);
            continue;
        }
        buf_append_text(&out, "{\"type\": [\"object\", \"null\"], \"additionalProperties\": ");
        write_kind(kinds[i], &out);
        buf_append_u8(&out, '}');
    }
    buf_append_text(
        &out, ",\n \"absent_models\": {\"description\": \"models that fallbacks, keys and per_model may name "
              "although they do not exist\", \"type\": [\"array\", \"null\"], \"items\": {\"type\": \"string\"}}}}\n");
    fwrite(out.data, 1, out.length, to);
    buf_free(&out);
}
