/* net/port.c: see port.h. */
#include "net/port.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

enum { PORT_LAST = 65535 };

enum port_state port_look_at(const char *address, int64_t port)
{
    if (port < 1 || port > PORT_LAST)
        return PORT_TAKEN;
    struct sockaddr_in6 name6 = {.sin6_family = AF_INET6, .sin6_port = htons((uint16_t)port)};
    const bool is_v6 = inet_pton(AF_INET6, address, &name6.sin6_addr) == 1;
    const int fd = socket(is_v6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), yes = 1;
    if (fd < 0)
        return PORT_TAKEN;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof(yes));
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    if (inet_pton(AF_INET, address, &name.sin_addr) != 1)
        name.sin_addr.s_addr = htonl(INADDR_ANY);
    enum port_state state = PORT_FREE;
    const int bound =
        is_v6 ? bind(fd, (struct sockaddr *)&name6, sizeof(name6)) : bind(fd, (struct sockaddr *)&name, sizeof(name));
    if (bound != 0 || listen(fd, 1) != 0)
        state = errno == EACCES ? PORT_DENIED : PORT_TAKEN;
    close(fd);
    return state;
}

/* A port at *text, which is then behind it; 0: there is none. */
static uint16_t read_port(const char **text)
{
    char *end;
    const long port = **text >= '0' && **text <= '9' ? strtol(*text, &end, 10) : 0;
    if (port < 1 || port > PORT_LAST)
        return 0;
    *text = end;
    return (uint16_t)port;
}

enum status port_range_read(const char *text, struct port_range *out, struct error *error)
{
    const char *at = text;
    struct port_range range = {.first = read_port(&at)};
    range.last = range.first;
    if (range.first != 0 && *at == '-') {
        at++;
        range.last = read_port(&at);
    }
    if (range.first == 0 || range.last < range.first || *at != '\0')
        return error_set(error, STATUS_INVALID, "'%.40s' is not a range of ports such as 7500-7599", text);
    *out = range;
    return STATUS_OK;
}
