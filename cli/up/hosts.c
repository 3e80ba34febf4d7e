/* cli/up/hosts.c: see hosts.h. */
#include "cli/up/hosts.h"

#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/file.h"
#include "base/input/input.h"
#include "base/json/json.h"
#include "base/mem.h"

enum { HOSTS_FILE_MAX = 64 << 10 };

static bool copy_text(char *to, size_t to_size, const struct json *value)
{
    const char *text = json_text(value);
    if (text == NULL || text[0] == '\0' || strlen(text) >= to_size) {
        return false;
    }
    memcpy(to, text, strlen(text) + 1);
    return true;
}

static bool take_host(struct bytes name, const struct json *value, struct host *out)
{
    const struct json *enter = json_get(value, "enter");
    if (name.length >= sizeof(out->name) || json_count(enter) > HOSTS_WORDS_MAX ||
        !copy_text(out->address, sizeof(out->address), json_get(value, "address"))) {
        return false;
    }
    snprintf(out->name, sizeof(out->name), "%.*s", (int)name.length, (const char *)name.data);
    out->enter_count = json_count(enter);
    for (size_t i = 0; i < out->enter_count; i++) {
        if (!copy_text(out->enter[i], sizeof(out->enter[i]), json_at(enter, i))) {
            return false;
        }
    }
    return true;
}

enum status hosts_read(const char *dir, struct hosts *out, struct error *error)
{
    *out = (struct hosts){0};
    char *path = home_path(dir, "hosts.json", NULL);
    struct buf text;
    struct json *root = NULL;
    enum status status = STATUS_OK;
    buf_init(&text, HOSTS_FILE_MAX);
    if (file_exists(path)) {
        status = file_read(path, HOSTS_FILE_MAX, &text, error);
        if (status == STATUS_OK) {
            status = input_json(buf_bytes(&text), &root, error);
        }
        if (status != STATUS_OK) {
            error_prefix(error, "%s", path);
        }
    }
    void *iterator = NULL;
    struct bytes name;
    const struct json *value;
    while (status == STATUS_OK && json_next(root, &iterator, &name, &value)) {
        if (out->count == HOSTS_MAX || !take_host(name, value, &out->list[out->count++])) {
            status = error_set(error, STATUS_INVALID,
                               "%s: \"%.*s\" needs an address and at most %d words of enter; at most %d hosts", path,
                               (int)name.length, (const char *)name.data, HOSTS_WORDS_MAX, HOSTS_MAX);
        }
    }
    json_free(root);
    buf_free(&text);
    mem_free(path);
    return status;
}

const struct host *hosts_find(const struct hosts *hosts, const char *name)
{
    for (size_t i = 0; i < hosts->count; i++) {
        if (strcmp(hosts->list[i].name, name) == 0) {
            return &hosts->list[i];
        }
    }
    return NULL;
}

const char *hosts_address(const struct hosts *hosts, const char *name)
{
    const struct host *host = hosts_find(hosts, name);
    return host != NULL ? host->address : "127.0.0.1";
}

const char *hosts_advertised(const struct hosts *hosts, const struct home_up *up, const char *name)
{
    return up->advertise[0] != '\0' ? up->advertise : hosts_address(hosts, name);
}

const char *hosts_api(const struct hosts *hosts, const struct home_up *up, int64_t number, char out[ADDRESS_TEXT_MAX])
{
    const char name[] = {'r', (char)('0' + number), '\0'};
    const bool is_one = up->listen[0] != '\0' && !address_is_any(up->listen);
    return address_write(is_one ? up->listen : hosts_address(hosts, name), (unsigned)(up->http_port + number - 1), out);
}
