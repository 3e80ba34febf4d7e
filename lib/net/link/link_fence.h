/* link_fence: keeps strangers away from a listening socket, before a connection of theirs exists.
 *
 * The kernel is asked to drop whatever does not come from a member's address: a classic socket filter, inherited by
 * what the socket accepts. Newer kernels allow that only with CAP_NET_ADMIN; without it, and for IPv6, a stranger's
 * connection is closed unread. Addresses can be forged on a network that lets them be: this is a fence for a fabric, no
 * authentication. */
#ifndef SHOAL_NET_LINK_LINK_FENCE_H
#define SHOAL_NET_LINK_LINK_FENCE_H

#include <netinet/in.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"

enum { LINK_FENCE_ADMIT_MAX = 100 };

/* All zero: it admits everybody. */
struct link_fence {
    bool is_ours; /* to enforce, not the kernel's */
    size_t count;
    struct in6_addr addresses[LINK_FENCE_ADMIT_MAX]; /* IPv4 ones are mapped */
};

/* Replaces what was admitted there before; connections that were accepted stay. INVALID: an address is not
 * numeric. LIMIT: too many. */
MUST_CHECK enum status link_fence(struct link_fence *fence, int fd, const char *const *admit, size_t count,
                                  struct error *error);
bool link_fence_admits(const struct link_fence *fence, int accepted_fd);
/* Packets that the kernel has dropped for this socket so far; the number goes round. */
uint32_t link_fence_dropped(int fd);

#endif
