/* router/accounting/owners: whose limits and budgets a request counts against: its tenant's and its key's, "tenant/NAME" and "key/ID". */
#ifndef SHOAL_ROUTER_ACCOUNTING_OWNERS_H
#define SHOAL_ROUTER_ACCOUNTING_OWNERS_H

enum { OWNER_NAME_BYTES = 88, REQUEST_OWNERS = 2 };

#endif
