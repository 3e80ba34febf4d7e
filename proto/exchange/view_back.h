/* proto/exchange/view_back: how a view that goes back to a restored cluster is divided into parts (coordinator/take_back.h). Pure. */
#ifndef SHOAL_PROTO_EXCHANGE_VIEW_BACK_H
#define SHOAL_PROTO_EXCHANGE_VIEW_BACK_H

#include "base/hash.h"
#include "proto/proto.h"

/* Whether the thing of that name, or the key of that id, belongs in this part. */
static inline bool view_back_has(const struct proto_view_back *back, struct bytes name)
{
    return hash_xx64(name.data, name.length, 0) % back->parts == back->part;
}

#endif
