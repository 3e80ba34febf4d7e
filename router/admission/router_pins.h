/* router/admission/router_pins: keeps a tenant from paying twice for the same time of a pinned prefix.
 *
 * An engine bills the time that a request adds to its own pins, and knows nothing of replicas that had the prefix before. So the
 * router remembers until when each prefix is paid for (proto/exchange/prepaid), and charges at most the time beyond that. It records each
 * mark, and checkpoints before it for prompts that share only their start: each of the first 64 blocks, then 32 for each
 * doubling of the length. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_PINS_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_PINS_H

#include "router/core/router_internal.h"

/* Records what the stream has pinned, and returns the token-hours to charge. */
uint64_t paid_pins_charge(struct router *router, const struct stream *stream, uint64_t wall_s);
void paid_pins_tick(struct router *router, uint64_t wall_s);
void paid_pins_answered(struct router *router, const struct proto_pins_answer *answer);
void paid_pins_close(struct router *router);

#endif
