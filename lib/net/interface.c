/* net/interface.c: see interface.h. getifaddrs(3); connect(2) on a datagram socket asks for a route. */
#include "net/interface.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

bool interface_of(const char *address, char *out, size_t out_size)
{
    struct ifaddrs *all = NULL;
    struct in_addr wanted;
    out[0] = '\0';
    if (inet_pton(AF_INET, address, &wanted) != 1 || getifaddrs(&all) != 0)
        return false;
    for (const struct ifaddrs *one = all; one != NULL; one = one->ifa_next) {
        struct sockaddr_in has;
        if (one->ifa_addr == NULL || one->ifa_addr->sa_family != AF_INET)
            continue;
        memcpy(&has, one->ifa_addr, sizeof(has));
        if (has.sin_addr.s_addr == wanted.s_addr)
            snprintf(out, out_size, "%s", one->ifa_name);
    }
    freeifaddrs(all);
    return out[0] != '\0';
}

bool interface_towards(const char *address, char *out, size_t out_size)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(9)}, own;
    socklen_t own_size = sizeof(own);
    char text[INET_ADDRSTRLEN];
    out[0] = '\0';
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool known = fd >= 0 && inet_pton(AF_INET, address, &to.sin_addr) == 1 &&
                 connect(fd, (const struct sockaddr *)&to, sizeof(to)) == 0 &&
                 getsockname(fd, (struct sockaddr *)&own, &own_size) == 0 &&
                 inet_ntop(AF_INET, &own.sin_addr, text, sizeof(text)) != NULL && interface_of(text, out, out_size);
    if (fd >= 0)
        close(fd);
    return known;
}
