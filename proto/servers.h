/* proto/servers: a node's inference servers as one list. An inventory keeps the named builds apart. */
#ifndef SHOAL_PROTO_SERVERS_H
#define SHOAL_PROTO_SERVERS_H

#include "proto/proto.h"

static inline size_t servers_count(const struct proto_inventory *inventory)
{
    return inventory->kinds_count + inventory->builds_count;
}

static inline const struct proto_engine_kind *servers_at(const struct proto_inventory *inventory, size_t i)
{
    return i < inventory->kinds_count ? &inventory->kinds[i] : &inventory->builds[i - inventory->kinds_count];
}

/* inventory->kinds has room for all of them. Named builds are added last. */
static inline void servers_add(struct proto_inventory *inventory, const char *name, const char *version)
{
    inventory->kinds[servers_count(inventory)] =
        (struct proto_engine_kind){.name = bytes_of_text(name), .version = bytes_of_text(version)};
    ++*(strchr(name, '@') != NULL ? &inventory->builds_count : &inventory->kinds_count);
    inventory->builds = inventory->kinds + inventory->kinds_count;
}

#endif
