/* net/interface.c: see interface.h. getifaddrs(3); connect(2) on a datagram socket asks for a route. */
#include "net/interface.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* False: it is not an IP address, or it is link-local. */
static bool write_number(const struct sockaddr *address, char *out, size_t out_size)
{
    return address != NULL && (address->sa_family == AF_INET || address->sa_family == AF_INET6) &&
           getnameinfo(address,
                       address->sa_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6), out,
                       (socklen_t)out_size, NULL, 0, NI_NUMERICHOST) == 0 &&
           strchr(out, '%') == NULL;
}

bool interface_of(const char *address, char *out, size_t out_size)
{
    struct ifaddrs *all = NULL;
    char has[INET6_ADDRSTRLEN];
    out[0] = '\0';
    if (getifaddrs(&all) != 0)
        return false;
    for (const struct ifaddrs *one = all; one != NULL; one = one->ifa_next) {
        if (write_number(one->ifa_addr, has, sizeof(has)) && strcmp(has, address) == 0)
            snprintf(out, out_size, "%s", one->ifa_name);
    }
    freeifaddrs(all);
    return out[0] != '\0';
}

bool interface_address(const char *name, int family, char *out, size_t out_size)
{
    struct ifaddrs *all = NULL;
    bool found = false;
    if (getifaddrs(&all) != 0)
        return false;
    for (const struct ifaddrs *one = all; one != NULL && !found; one = one->ifa_next) {
        const bool is_meant = name != NULL ? strcmp(one->ifa_name, name) == 0 : !(one->ifa_flags & IFF_LOOPBACK);
        found = is_meant && write_number(one->ifa_addr, out, out_size) && one->ifa_addr->sa_family == family;
    }
    freeifaddrs(all);
    return found;
}

bool interface_source(const char *address, char *out, size_t out_size)
{
    struct addrinfo *to = NULL;
    struct sockaddr_storage own = {0};
    socklen_t own_size = sizeof(own);
    if (getaddrinfo(address, "9", &(struct addrinfo){.ai_flags = AI_NUMERICHOST}, &to) != 0)
        return false;
    const int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    const bool known = fd >= 0 && connect(fd, to->ai_addr, to->ai_addrlen) == 0 &&
                       getsockname(fd, (struct sockaddr *)&own, &own_size) == 0 &&
                       write_number((struct sockaddr *)&own, out, out_size);
    if (fd >= 0)
        close(fd);
    freeaddrinfo(to);
    return known;
}

bool interface_towards(const char *address, char *out, size_t out_size)
{
    char own[INET6_ADDRSTRLEN];
    out[0] = '\0';
    return interface_source(address, own, sizeof(own)) && interface_of(own, out, out_size);
}
