/* net/port: whether a TCP port is free, and ranges of ports that a firewall lets through.
 *
 * Between the look at a port and its use somebody else may take it: whoever listens there then says so. Owns nothing. */
#ifndef SHOAL_NET_PORT_H
#define SHOAL_NET_PORT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/status.h"

enum port_state { PORT_FREE, PORT_TAKEN, PORT_DENIED /* a port below 1024 is root's */ };

/* At that numeric address; at all of this machine's where it is something else. */
enum port_state port_look_at(const char *address, int64_t port);

struct port_range {
    uint16_t first, last; /* both included; 0: there is no range */
};

/* "7500-7599", or one port. */
MUST_CHECK enum status port_range_read(const char *text, struct port_range *out, struct error *error);

#endif
