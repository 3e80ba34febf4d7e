/* cli/up/ports: see ports.h. */
#include "cli/up/ports.h"

#include <stdbool.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum port_state port_look(int64_t port)
{
    return port_look_at("127.0.0.1", port);
}

/* Holds the port's name; −1: another process has it. */
static int hold(int64_t port)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX}; /* the path's first byte stays 0: abstract */
    const int length = snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "shoal-port-%d", (int)port);
    const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    const socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)length);
    if (fd >= 0 && bind(fd, (struct sockaddr *)&name, size) != 0) {
        close(fd);
        return -1;
    }
    return fd;
}

enum port_state ports_take(struct ports *ports, int64_t port)
{
    for (size_t i = 0; i < ports->count; i++) {
        if (ports->list[i] == port)
            return PORT_FREE;
    }
    return ports_claim(ports, "127.0.0.1", port);
}

enum port_state ports_claim(struct ports *ports, const char *address, int64_t port)
{
    const int fd = ports->count < PORTS_HELD_MAX ? hold(port) : -1;
    const enum port_state state = fd >= 0 ? port_look_at(address, port) : PORT_TAKEN;
    if (state == PORT_FREE) {
        ports->list[ports->count] = port;
        ports->fds[ports->count++] = fd;
    } else if (fd >= 0) {
        close(fd);
    }
    return state;
}

static void release_from(struct ports *ports, size_t first)
{
    while (ports->count > first)
        close(ports->fds[--ports->count]);
}

int64_t ports_find(struct ports *ports, int64_t first, int64_t count)
{
    for (int64_t port = first; port < first + PORTS_TRIED; port++) {
        const size_t held = ports->count;
        int64_t free_ones = 0;
        while (free_ones < count && ports_take(ports, port + free_ones) == PORT_FREE)
            free_ones++;
        if (free_ones == count)
            return port;
        release_from(ports, held);
    }
    return 0;
}

void ports_release(struct ports *ports)
{
    release_from(ports, 0);
}
