/* link_fence: keeps strangers away from a listening socket, before a connection of theirs exists.
 *
 * The kernel is asked to drop whatever does not come from a member's address: a classic socket filter, inherited by
 * what the socket accepts; it needs no privilege. Addresses can be forged on a network that lets them be: this is a
 * fence for a fabric, no authentication. */
#ifndef SHOAL_NET_LINK_LINK_FENCE_H
#define SHOAL_NET_LINK_LINK_FENCE_H

#include <stddef.h>
#include <stdint.h>

#include "base/status.h"

enum { LINK_FENCE_ADMIT_MAX = 100 };

/* Replaces what was admitted there before; connections that were accepted stay. INVALID: an address is no numeric IPv4
 * one. LIMIT: too many. */
MUST_CHECK enum status link_fence(int fd, const char *const *admit, size_t count, struct error *error);
/* Packets that the kernel has dropped for this socket so far; the number goes round. */
uint32_t link_fence_dropped(int fd);

#endif
