/* targets: see targets.h. */
#include "cli/up/targets.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/file.h"
#include "base/json/writer.h"
#include "base/mem.h"

enum { ADDRESS_FILE_MAX = 512, TARGETS_FILE_MAX = 64 << 10 };

struct target {
    const char *role, *name, *address;
    bool is_tls;
};

static void add(struct json_writer *json, const struct target *target)
{
    json_break(json, json->needs_comma ? "\n " : "");
    json_begin_object(json, NULL);
    json_begin_array(json, "targets");
    json_add_text(json, NULL, target->address);
    json_end(json);
    json_begin_object(json, "labels");
    json_add_text(json, "role", target->role);
    json_add_text(json, "instance", target->name);
    if (target->is_tls) {
        json_add_text(json, "__scheme__", "https");
    }
    json_end(json);
    json_end(json);
}

static const char *to_dial(const char *told, char out[ADDRESS_TEXT_MAX])
{
    struct address address;
    const bool is_any = address_read("", told, &address, NULL) == STATUS_OK && address_is_any(address.host);
    return is_any ? address_for_others(address.host, address.port, out) : told;
}

static void add_told(const char *dir, const char *role, char letter, int64_t count, struct json_writer *json)
{
    for (int64_t i = 1; i <= count; i++) {
        char name[32], text[ADDRESS_TEXT_MAX];
        struct buf address;
        struct error error;
        (void)snprintf(name, sizeof(name), "%c%" PRId64, letter, i);
        char *path = home_path(dir, name, "metrics");
        buf_init(&address, ADDRESS_FILE_MAX);
        if (file_exists(path) && file_read(path, ADDRESS_FILE_MAX, &address, &error) == STATUS_OK) {
            add(json, &(struct target){.role = role, .name = name, .address = to_dial(buf_text(&address), text)});
        }
        buf_free(&address);
        mem_free(path);
    }
}

bool targets_are_apart(const struct home_up *up, const struct hosts *hosts)
{
    return up->listen[0] != '\0' || up->metrics_host[0] != '\0' || !address_is_loopback(hosts_address(hosts, "r1"));
}

void targets_write(const char *dir, const struct home_up *up, const struct hosts *hosts, struct buf *out)
{
    struct json_writer json = json_writer_of(out, JSON_SPACED);
    json_begin_array(&json, NULL);
    add_told(dir, "coordinator", 'c', up->coordinators, &json);
    add_told(dir, "router", 'r', targets_are_apart(up, hosts) ? up->routers : 0, &json);
    for (int64_t i = 1; i <= up->routers && !targets_are_apart(up, hosts); i++) {
        char name[32], address[ADDRESS_TEXT_MAX];
        (void)snprintf(name, sizeof(name), "r%" PRId64, i);
        (void)hosts_api(hosts, up, i, address);
        add(&json,
            &(struct target){.role = "router", .name = name, .address = address, .is_tls = up->tls_cert[0] != '\0'});
    }
    add_told(dir, "node", 'n', up->nodes, &json);
    json_end(&json);
    buf_append_u8(out, '\n');
}

enum status targets_save(const char *dir, const struct home_up *up, const struct hosts *hosts, struct error *error)
{
    struct buf text, saved;
    buf_init(&text, TARGETS_FILE_MAX);
    buf_init(&saved, TARGETS_FILE_MAX);
    targets_write(dir, up, hosts, &text);
    char *path = home_path(dir, "metrics.json", NULL);
    const bool is_saved = file_read(path, TARGETS_FILE_MAX, &saved, NULL) == STATUS_OK &&
                          bytes_equal(buf_bytes(&text), buf_bytes(&saved));
    const enum status status = is_saved ? STATUS_OK : file_write_atomic(path, buf_bytes(&text), 0644, error);
    mem_free(path);
    buf_free(&saved);
    buf_free(&text);
    return status;
}
