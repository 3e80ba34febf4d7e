/* proto/json: records of messages.def as JSON objects, under their fields' names.
 *
 * Zero values are left out, as in frames. So is every blob: the secrets, hashes and tokens of the protocol are blobs. Pure. */
#ifndef SHOAL_PROTO_JSON_H
#define SHOAL_PROTO_JSON_H

#include "proto/proto.h"

/* `object` is a struct proto_RECORD. */
void proto_json(struct buf *out, const char *record, const void *object);
void proto_json_list(struct buf *out, const char *record, const void *objects, size_t count);

#endif
