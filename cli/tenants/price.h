/* cli/tenants/price: whether there are prices, for commands that count money. */
#ifndef SHOAL_CLI_TENANTS_PRICE_H
#define SHOAL_CLI_TENANTS_PRICE_H

#include <stdbool.h>

#include "proto/proto.h"

bool price_is_any(const struct proto_wanted *wanted);

#endif
