/* protobuf: see protobuf.h. */
#include "model/protobuf.h"

enum { WIRE_VARINT = 0, WIRE_EIGHT = 1, WIRE_BYTES = 2, WIRE_FOUR = 5 };

static uint64_t varint(struct cursor *cursor)
{
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 64; shift += 7) {
        uint8_t byte = cursor_u8(cursor);
        value |= (uint64_t)(byte & 0x7f) << shift;
        if ((byte & 0x80) == 0)
            return value;
    }
    cursor->bad = true;
    return 0;
}

bool protobuf_next(struct cursor *cursor, struct protobuf_field *field)
{
    if (cursor->bad || cursor_left(cursor) == 0)
        return false;
    uint64_t key = varint(cursor);
    *field = (struct protobuf_field){.number = (uint32_t)(key >> 3)};
    switch (key & 7) {
    case WIRE_VARINT:
        field->value = varint(cursor);
        break;
    case WIRE_EIGHT:
        field->value = cursor_u64le(cursor);
        break;
    case WIRE_BYTES:
        field->bytes = cursor_take(cursor, varint(cursor));
        break;
    case WIRE_FOUR:
        field->value = cursor_u32le(cursor);
        break;
    default:
        cursor->bad = true;
    }
    return !cursor->bad && key >> 3 <= UINT32_MAX;
}
