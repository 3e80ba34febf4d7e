/* net/interface: which network interface an IPv4 address belongs to. */
#ifndef SHOAL_NET_INTERFACE_H
#define SHOAL_NET_INTERFACE_H

#include <stdbool.h>
#include <stddef.h>

enum { INTERFACE_NAME_MAX = 16 };

/* The interface that has the address. "", and false: none has it. */
bool interface_of(const char *address, char *out, size_t out_size);
/* The one that packets to the address leave by, as the kernel's routes say; nothing is sent. */
bool interface_towards(const char *address, char *out, size_t out_size);

#endif
