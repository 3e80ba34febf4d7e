/* targets: see targets.h. */
#include "cli/up/targets.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/file.h"
#include "base/json/json.h"
#include "base/mem.h"

enum { ADDRESS_FILE_MAX = 512 };

struct target {
    const char *role, *name, *address;
    bool is_tls;
};

static void add(struct buf *out, const struct target *target)
{
    buf_append_text(out, out->length > 1 ? ",\n {\"targets\": [" : "{\"targets\": [");
    json_write_text(out, target->address);
    buf_printf(out, "], \"labels\": {\"role\": \"%s\", \"instance\": \"%s\"%s}}", target->role, target->name,
               target->is_tls ? ", \"__scheme__\": \"https\"" : "");
}

static void add_told(const char *dir, const char *role, char letter, int64_t count, struct buf *out)
{
    for (int64_t i = 1; i <= count; i++) {
        char name[32];
        struct buf address;
        struct error error;
        (void)snprintf(name, sizeof(name), "%c%" PRId64, letter, i);
        char *path = home_path(dir, name, "metrics");
        buf_init(&address, ADDRESS_FILE_MAX);
        if (file_exists(path) && file_read(path, ADDRESS_FILE_MAX, &address, &error) == STATUS_OK) {
            add(out, &(struct target){.role = role, .name = name, .address = buf_text(&address)});
        }
        buf_free(&address);
        mem_free(path);
    }
}

void targets_write(const char *dir, const struct home_up *up, const struct hosts *hosts, struct buf *out)
{
    buf_append_u8(out, '[');
    add_told(dir, "coordinator", 'c', up->coordinators, out);
    for (int64_t i = 1; i <= up->routers; i++) {
        char name[32], address[HOSTS_ADDRESS_MAX + 32];
        (void)snprintf(name, sizeof(name), "r%" PRId64, i);
        (void)snprintf(address, sizeof(address), "%s:%" PRId64, hosts_address(hosts, name), up->http_port + i - 1);
        add(out,
            &(struct target){.role = "router", .name = name, .address = address, .is_tls = up->tls_cert[0] != '\0'});
    }
    add_told(dir, "node", 'n', up->nodes, out);
    buf_append_text(out, "]\n");
}
