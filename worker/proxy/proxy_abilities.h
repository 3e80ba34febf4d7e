/* worker/proxy/proxy_abilities: the list of what a server was found to have or to lack (proto/foreign/abilities.h), with the reasons. Pure. */
#ifndef SHOAL_WORKER_PROXY_PROXY_ABILITIES_H
#define SHOAL_WORKER_PROXY_PROXY_ABILITIES_H

#include "worker/proxy/proxy_state.h"

struct proxy_abilities {
    uint64_t has, lacks;           /* enum proto_ability */
    struct device_warning warning; /* it begins with "note: " if the operator has nothing to mend */
};

struct proxy_abilities proxy_abilities(const struct proxy *proxy);

#endif
