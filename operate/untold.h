/* operate/untold: which routers still lack a change. The caller decides how to wait for them. Pure. */
#ifndef SHOAL_OPERATE_UNTOLD_H
#define SHOAL_OPERATE_UNTOLD_H

#include "base/buf.h"
#include "proto/proto.h"

/* Routers without the view of `index`, by whether they are in contact with the leader. */
struct untold {
    size_t late, absent;
    uint64_t told_index; /* all routers have the changes up to this one; at most `index` */
    struct buf names;    /* "r2, r3 (out of contact)" */
};

/* The caller frees the names. */
struct untold untold_find(const struct proto_status *status, uint64_t index);

#endif
