/* net/address: hosts and ports as people write them, and the numbers behind names.
 *
 * A program that listens on a name listens on the address that the name has on this host. Asking for it may block for as
 * long as a name server takes: at start only. */
#ifndef SHOAL_NET_ADDRESS_H
#define SHOAL_NET_ADDRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"

enum { ADDRESS_HOST_MAX = 255, ADDRESS_TEXT_MAX = ADDRESS_HOST_MAX + 16 };

struct address {
    char host[ADDRESS_HOST_MAX + 1]; /* an IPv6 address without its brackets */
    uint16_t port;
};

/* "HOST:PORT" or "[V6]:PORT". The error names the option. */
MUST_CHECK enum status address_read(const char *option, const char *text, struct address *out, struct error *error);
/* Writes such a text, and returns `out`. */
const char *address_write(const char *host, unsigned port, char out[ADDRESS_TEXT_MAX]);
/* The same for other machines to dial: with the name of this one where `host` stands for all of its addresses. */
const char *address_for_others(const char *host, unsigned port, char out[ADDRESS_TEXT_MAX]);
/* Of a numeric address. */
bool address_is_any(const char *number); /* it stands for all of a machine's */
bool address_is_loopback(const char *number);
/* Whether a name other than localhost has resolved to loopback. */
bool address_hides_loopback(const char *host, const char *number);
/* The same for the two addresses that installers give a machine's own name in /etc/hosts. Any other may be deliberate. */
bool address_is_local_alias(const char *host, const char *number);
/* Whether other machines can reach a listener on that host. A name that does not resolve yet counts as reachable. */
bool address_is_exposed(const char *host);
/* The rule for every API's listener: one that is exposed has a certificate, or else was asked for with --plain-http. */
MUST_CHECK enum status address_check_protected(const char *host, bool has_certificate, bool allows_plain,
                                               struct error *error);
#define ADDRESS_PLAIN_HELP                                                                                             \
    "Without a certificate, serve other machines anyway: keys and requests then travel unencrypted"
/* The numeric address of a name or an interface (eth0): IPv4 if it has one, otherwise IPv6. "*" is 0.0.0.0. */
MUST_CHECK enum status address_resolve(const char *host, char *out, size_t out_size, struct error *error);
/* The same of an endpoint, tcp://HOST:PORT, for a socket that listens there. */
MUST_CHECK enum status address_resolve_endpoint(const char *endpoint, char *out, size_t out_size, struct error *error);

#endif
