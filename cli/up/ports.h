/* cli/up/ports: free TCP ports of 127.0.0.1, for programs that will listen on them in a moment.
 *
 * Between the look at a port and its use, somebody else may take it. Among `shoal up`s that can't happen: whoever chose a
 * port holds an abstract socket of its name until ports_release or its end. */
#ifndef SHOAL_CLI_UP_PORTS_H
#define SHOAL_CLI_UP_PORTS_H

#include <stddef.h>
#include <stdint.h>

#include "net/port.h"

enum { PORTS_HELD_MAX = 48, PORTS_TRIED = 200 };

struct ports {
    int64_t list[PORTS_HELD_MAX];
    int fds[PORTS_HELD_MAX];
    size_t count;
};

enum port_state port_look(int64_t port);
/* Like port_look; the port is held where it is free. Again for one that is held: free. */
enum port_state ports_take(struct ports *ports, int64_t port);
/* The same at another numeric address, and one that is held is taken. */
enum port_state ports_claim(struct ports *ports, const char *address, int64_t port);
/* The first port from `first` on that begins `count` free ones in a row, which are held; 0: none in PORTS_TRIED. */
int64_t ports_find(struct ports *ports, int64_t first, int64_t count);
void ports_release(struct ports *ports);

#endif
