/* cli/tenants/tenant_within: tells an operator who confines a tenant what can still serve it. */
#ifndef SHOAL_CLI_TENANTS_TENANT_WITHIN_H
#define SHOAL_CLI_TENANTS_TENANT_WITHIN_H

#include "cli/client/manage.h"

/* Names the routers and nodes that have the label, or warns that none has. Says nothing if the leader does not answer. */
void tenant_within_show(struct manage *manage, const char *label);

#endif
