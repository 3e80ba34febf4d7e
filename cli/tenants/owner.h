/* cli/tenants/owner: whose budgets and limits a command is about: a tenant's, or a key's alone. */
#ifndef SHOAL_CLI_TENANTS_OWNER_H
#define SHOAL_CLI_TENANTS_OWNER_H

#include "cli/client/manage.h"

enum { OWNER_BYTES = 81 };

/* "tenant/search", as the coordinators know it; "" where neither was said. */
MUST_CHECK enum status owner_find(struct manage *manage, const char *tenant, const char *key, char owner[OWNER_BYTES],
                                  struct error *error);

#endif
