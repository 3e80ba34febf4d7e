/* cli/cluster/access: operators' levels of access, as --access has them. */
#ifndef SHOAL_CLI_CLUSTER_ACCESS_H
#define SHOAL_CLI_CLUSTER_ACCESS_H

#include "proto/settings.h"

#define ACCESS_CHOICES "admin|operate|read|tenants" /* as enum proto_access */
#define ACCESS_HELP                                                                                                    \
    "With read, an operator sees everything and changes nothing. operate also changes models, nodes, tenants and "     \
    "keys. "                                                                                                           \
    "admin also manages members, join tokens and coordinators, and makes backups. tenants is for `shoal api`.\n"

/* Empty: that role has none. */
static inline struct bytes access_name(uint64_t role, uint64_t access)
{
    return role == PROTO_MEMBER_OPERATOR ? setting_word_at(ACCESS_CHOICES, access) : BYTES_LITERAL("");
}

#endif
