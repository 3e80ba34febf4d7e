/* proto/json.c: see json.h. */
#include "proto/json.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "proto/table.h"

static void write_record(struct buf *out, const struct proto_table *table, const void *object);

static void write_list(struct buf *out, const struct proto_table *table, const void *objects, size_t count)
{
    buf_append_u8(out, '[');
    for (size_t i = 0; i < count; i++) {
        buf_append_text(out, i > 0 ? "," : "");
        write_record(out, table, (const char *)objects + i * table->bytes);
    }
    buf_append_u8(out, ']');
}

static void write_array(struct buf *out, const struct proto_field *field, const char *object)
{
    const void *items;
    size_t count;
    memcpy((void *)&items, object + field->offset, sizeof(items));
    memcpy(&count, object + field->count_offset, sizeof(count));
    if (field->kind == PROTO_KIND_LIST) {
        write_list(out, field->record(), items, count);
        return;
    }
    buf_append_u8(out, '[');
    for (size_t i = 0; i < count; i++) {
        buf_printf(out, "%s%" PRIu32, i > 0 ? "," : "", ((const uint32_t *)items)[i]);
    }
    buf_append_u8(out, ']');
}

static void write_value(struct buf *out, const struct proto_field *field, const char *object)
{
    const void *value = object + field->offset;
    switch (field->kind) {
    case PROTO_KIND_U64:
        buf_printf(out, "%" PRIu64, *(const uint64_t *)value);
        break;
    case PROTO_KIND_F64:
        json_write_number(out, *(const double *)value);
        break;
    case PROTO_KIND_BOOL:
        buf_append_text(out, "true");
        break;
    case PROTO_KIND_TEXT:
        json_write_string(out, *(const struct bytes *)value);
        break;
    case PROTO_KIND_ONE:
        write_record(out, field->record(), value);
        break;
    default:
        write_array(out, field, object);
    }
}

static void write_record(struct buf *out, const struct proto_table *table, const void *object)
{
    const char *before = "\"";
    buf_append_u8(out, '{');
    for (size_t i = 0; i < table->fields_count; i++) {
        const struct proto_field *field = &table->fields[i];
        if (field->kind != PROTO_KIND_BLOB && !proto_field_is_zero(field, object)) {
            buf_append_text(out, before);
            buf_append_text(out, field->name);
            buf_append_text(out, "\":");
            write_value(out, field, object);
            before = ",\"";
        }
    }
    buf_append_u8(out, '}');
}

static const struct proto_table *table_of(const char *record)
{
    size_t i = 0;
    while (proto_declarations[i].table == NULL || strcmp(proto_declarations[i].table()->name, record) != 0) {
        i++;
        CHECK(i < proto_declarations_count);
    }
    return proto_declarations[i].table();
}

void proto_json(struct buf *out, const char *record, const void *object)
{
    write_record(out, table_of(record), object);
}

void proto_json_list(struct buf *out, const char *record, const void *objects, size_t count)
{
    write_list(out, table_of(record), objects, count);
}
