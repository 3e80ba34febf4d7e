/* cli/up/up_ports: where the cluster's routers and coordinators listen. See up.h. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "cli/up/up.h"

enum { HTTP_PORT_FIRST = 8000, COORDINATOR_PORT_FIRST = 7401, CHILDREN_FILE_MAX = 64 << 10 };

/* Where the search for free ports begins; 0: at the usual ones. */
static enum status read_first_port(int64_t *out, struct error *error)
{
    const char *text = getenv("SHOAL_FIRST_PORT");
    char *end = NULL;
    *out = text != NULL && text[0] != '\0' ? strtoll(text, &end, 10) : 0;
    if (end != NULL && (*end != '\0' || *out < 1024 || *out > 65000)) {
        return error_set(error, STATUS_INVALID, "SHOAL_FIRST_PORT must be a port from 1024 to 65000");
    }
    return STATUS_OK;
}

/* A coordinator can't move, and a stopped cluster's ports look free. So ~/.cache/shoal/ports/PORT links to the folder that
 * has the port, and new clusters avoid it for as long as that folder's up.json names it. */
static char *reservation_path(int64_t port)
{
    char name[32];
    (void)snprintf(name, sizeof(name), "ports/%" PRId64, port);
    return home_cache(name);
}

static bool is_reserved(int64_t port)
{
    char *path = reservation_path(port);
    struct home_up *other = mem_new(struct home_up);
    struct error error;
    bool is_named = false;
    const int64_t count = home_up_read(path, other, &error) == STATUS_OK ? other->coordinators : 0;
    for (int64_t i = 0; i < count; i++) {
        is_named |= other->coordinator_ports[i] == port;
    }
    mem_free(other);
    mem_free(path);
    return is_named;
}

/* False if the cache can't be written, which is no reason not to start. */
static bool reserve(int64_t port, const char *dir)
{
    char *folder = home_cache("ports"), *path = reservation_path(port);
    struct error error;
    (void)unlink(path);
    const bool is_done = file_make_dirs(folder, 0755, &error) == STATUS_OK && symlink(dir, path) == 0;
    mem_free(folder);
    mem_free(path);
    return is_done;
}

/* A reserved one will do if no other is free before `end`. */
static int64_t find_unreserved(struct ports *ports, int64_t first, int64_t end)
{
    for (int64_t port = first; port < end; port++) {
        if (!is_reserved(port) && ports_take(ports, port) == PORT_FREE) {
            return port;
        }
    }
    return ports_find(ports, first, 1);
}

/* Whether the port is free, or in use by this cluster's own process of that name (whose supervisor may be gone). */
static bool is_ours(struct up *up, int64_t port, char letter, int64_t number)
{
    char name[32];
    snprintf(name, sizeof(name), "%c%" PRId64, letter, number);
    return port != 0 && (home_child(up->dir, name) != 0 || ports_take(&up->ports, port) == PORT_FREE);
}

/* Routers listen on ports one behind the other. */
static enum status take_http_ports(struct up *up, int64_t otherwise, struct error *error)
{
    struct home_up *asked = &up->asked;
    const int64_t first = up->options->port != 0  ? up->options->port
                          : asked->http_port != 0 ? asked->http_port
                                                  : otherwise;
    const int64_t last = first + asked->routers - 1;
    if (asked->listen[0] != '\0') {
        asked->http_port = first;
        return up_claim_ports(up, "--listen", asked->listen, first, asked->routers, error);
    }
    bool keep = first == asked->http_port;
    for (int64_t i = 0; keep && i < asked->routers; i++) {
        keep = is_ours(up, first + i, 'r', i + 1);
    }
    if (!keep && port_look(first) == PORT_DENIED) {
        return error_set(error, STATUS_DENIED,
                         "permission denied: only root may listen on port %" PRId64 "; use a --port above 1023", first);
    }
    asked->port_asked = up->options->port != 0 ? first : asked->port_asked;
    asked->http_port = keep ? first : ports_find(&up->ports, first, asked->routers);
    if (asked->http_port == 0) {
        return error_set(error, STATUS_UNREACHABLE,
                         "no %" PRId64 " consecutive free ports from %" PRId64 " up on 127.0.0.1", asked->routers,
                         first);
    }
    if (asked->http_port != first && last == first) {
        fprintf(stderr, "shoal up: port %" PRId64 " is taken, using %" PRId64 "\n", first, asked->http_port);
    } else if (asked->http_port != first) {
        fprintf(stderr, "shoal up: ports %" PRId64 " to %" PRId64 " are not all free, using ports from %" PRId64 "\n",
                first, last, asked->http_port);
    }
    return STATUS_OK;
}

/* Once a coordinator has stored who the coordinators are, their addresses are part of the cluster's state. */
static bool are_ports_fixed(const struct up *up)
{
    bool are_fixed = false;
    for (int64_t i = 1; i <= up->asked.coordinators && !are_fixed; i++) {
        char name[32];
        snprintf(name, sizeof(name), "c%" PRId64, i);
        char *path = home_path(up->dir, name, "coordinators");
        are_fixed = file_exists(path);
        mem_free(path);
    }
    return are_fixed;
}

static enum status port_is_taken(int64_t port, int64_t number, struct error *error)
{
    return error_set(error, STATUS_EXISTS,
                     "another program is using port %" PRId64 " of coordinator c%" PRId64 ", which can't move: its "
                     "address is part of the cluster's state. Stop that program (`ss -ltnp sport = :%" PRId64
                     "` names it; for another shoal cluster, `shoal down --dir FOLDER`), then run this command again",
                     port, number, port);
}

enum status up_take_ports(struct up *up, struct error *error)
{
    struct home_up *asked = &up->asked;
    if (up->runs) {
        return STATUS_OK; /* they are ours, in use */
    }
    ports_release(&up->ports);
    int64_t first;
    enum status status = read_first_port(&first, error);
    if (status == STATUS_OK) {
        status = take_http_ports(up, first != 0 ? first : HTTP_PORT_FIRST, error);
    }
    if (status == STATUS_OK && asked->metrics_host[0] != '\0') {
        status = up_claim_ports(up, "--metrics", asked->metrics_host, asked->metrics_port,
                                asked->nodes + asked->routers + asked->coordinators, error);
    }
    int64_t next = first != 0 ? first + PORTS_TRIED : COORDINATOR_PORT_FIRST;
    const int64_t end = next + PORTS_TRIED;
    for (int64_t i = 0; status == STATUS_OK && i < asked->coordinators; i++) {
        int64_t *port = &asked->coordinator_ports[i];
        if (!is_ours(up, *port, 'c', i + 1)) {
            if (*port != 0 && are_ports_fixed(up)) {
                return port_is_taken(*port, i + 1, error);
            }
            *port = find_unreserved(&up->ports, next, end);
        }
        if (*port == 0) {
            status = error_set(error, STATUS_UNREACHABLE, "no free port from %" PRId64 " up on 127.0.0.1", next);
        } else {
            (void)reserve(*port, up->dir);
        }
        next = *port + 1;
    }
    return status;
}

/* The supervisor notes in children.json whose port somebody else has. */
enum status up_check_ports(const struct up *up, bool coordinators, struct error *error)
{
    char *path = home_path(up->dir, "children.json", NULL);
    struct buf text;
    struct error unread;
    struct json *root = NULL;
    enum status status = STATUS_OK;
    buf_init(&text, CHILDREN_FILE_MAX);
    if (file_exists(path) && file_read(path, CHILDREN_FILE_MAX, &text, &unread) == STATUS_OK &&
        json_parse(buf_bytes(&text), &root, &unread) == STATUS_OK) {
        for (int64_t i = coordinators ? 0 : HOME_COORDINATORS_MAX;
             status == STATUS_OK && i < HOME_COORDINATORS_MAX + HOME_ROUTERS_MAX; i++) {
            const bool is_router = i >= HOME_COORDINATORS_MAX;
            char name[32];
            snprintf(name, sizeof(name), "%c%" PRId64, is_router ? 'r' : 'c',
                     is_router ? i - HOME_COORDINATORS_MAX + 1 : i + 1);
            const int64_t port = json_integer(json_get(json_get(root, name), "port_taken"), 0);
            if (port != 0) {
                status = error_set(error, STATUS_BUSY, "another program is using port %" PRId64 " of %s %s", port,
                                   is_router ? "router" : "coordinator", name);
            }
        }
    }
    json_free(root);
    buf_free(&text);
    mem_free(path);
    return status;
}
