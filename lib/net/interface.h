/* net/interface: which network interface a numeric IPv4 or IPv6 address belongs to. */
#ifndef SHOAL_NET_INTERFACE_H
#define SHOAL_NET_INTERFACE_H

#include <stdbool.h>
#include <stddef.h>

enum { INTERFACE_NAME_MAX = 16 };

/* The interface that has the address. "", and false: none has it. */
bool interface_of(const char *address, char *out, size_t out_size);
/* The one that packets to the address leave by, as the kernel's routes say; nothing is sent. */
bool interface_towards(const char *address, char *out, size_t out_size);
/* The address that those packets come from. */
bool interface_source(const char *address, char *out, size_t out_size);
/* The first address of that family (AF_INET, AF_INET6) that is not link-local. `name` NULL: of any interface but loopback. */
bool interface_address(const char *name, int family, char *out, size_t out_size);

#endif
