/* model/protobuf: reads the fields of a protocol buffer one after the other, without a schema. Pure. */
#ifndef SHOAL_MODEL_PROTOBUF_H
#define SHOAL_MODEL_PROTOBUF_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

struct protobuf_field {
    uint32_t number;
    uint64_t value;     /* of a varint, or four or eight bytes */
    struct bytes bytes; /* of a length-delimited one */
};

/* False at the end, or when the bytes are damaged (cursor->bad). */
bool protobuf_next(struct cursor *cursor, struct protobuf_field *field);

#endif
