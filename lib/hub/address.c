/* address: see address.h. */
#include "hub/address.h"

#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/amounts.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/hash.h"
#include "base/mem.h"
#include "hub/cache.h"
#include "hub/choose.h"
#include "hub/name.h"

/* The address without its query; of a split file, the first part's. */
struct place {
    char plain[HUB_ADDRESS_MAX];
    const char *query; /* in the address, with its '?' */
};

static void split(const char *address, struct place *out)
{
    char first[HUB_PATH_MAX];
    const size_t length = strcspn(address, "?#");
    snprintf(out->plain, sizeof out->plain, "%.*s", (int)length, address);
    out->query = address[length] == '?' ? address + length : "";
    char *base = strrchr(out->plain, '/') + 1;
    if (strlen(base) < sizeof first && hub_gguf_part(base, 1, first))
        memcpy(base, first, strlen(first)); /* as long as it was */
}

/* Below shoal's folder: mem_free. A password in the address is not part of it. */
static enum status file_of(const struct hub_settings *settings, const char *plain, char **out, struct error *error)
{
    const char *host = strstr(plain, "://") + 3, *slash = strchr(host, '/'), *at = strchr(host, '@');
    if (at != NULL && at < slash)
        host = at + 1;
    if (!hub_path_is_safe(host))
        return error_set(error, STATUS_INVALID, "the URL's path can't be used as a file name: %.200s", host);
    *out = file_join(settings->models, host);
    return STATUS_OK;
}

enum status hub_address_find(const struct hub_settings *settings, const char *address, char **path)
{
    struct place place;
    char part[HUB_PATH_MAX];
    split(address, &place);
    enum status status = file_of(settings, place.plain, path, NULL);
    if (status != STATUS_OK)
        return status;
    bool whole = file_exists(*path);
    for (unsigned i = 2; whole && strlen(*path) < HUB_PATH_MAX && hub_gguf_part(*path, i, part); i++)
        whole = file_exists(part);
    if (!whole)
        mem_free(*path);
    return whole ? STATUS_OK : STATUS_NOT_FOUND;
}

enum status hub_address_room(const char *folder, uint64_t bytes, uint64_t spare, struct error *error)
{
    struct statvfs info;
    char *path = mem_strdup(folder);
    while (path[0] != '\0' && statvfs(path, &info) != 0) { /* the nearest folder that is there */
        char *slash = strrchr(path, '/');
        *(slash != NULL ? slash : path) = '\0';
    }
    const bool known = path[0] != '\0' || statvfs("/", &info) == 0;
    mem_free(path);
    const uint64_t available = known ? (uint64_t)info.f_bavail * info.f_frsize : UINT64_MAX;
    if (bytes == 0 || (bytes < available && available - bytes > spare))
        return STATUS_OK;
    char texts[3][32];
    return error_set(error, STATUS_FULL, "%s to download, but the disk of %s has %s free, of which %s must stay free",
                     amounts_bytes(bytes, texts[0]), folder, amounts_bytes(available, texts[1]),
                     amounts_bytes(spare, texts[2]));
}

/* One part, or the file. */
static enum status pull_part(const struct hub_settings *settings, const char *url, const char *path,
                             const struct hub_watch *watch, struct hub_http *http, struct error *error)
{
    const struct hub_ask ask = {.url = url, .head = true};
    struct hub_head head;
    char ending[64] = HUB_PARTIAL;
    enum status status = hub_http_ask(http, &ask, &head, error);
    if (status != STATUS_OK)
        return status;
    if (head.code == 404 || head.code == 410 || head.code == 401)
        return hub_head_refusal(&head, url, false, error);
    const bool known = head.code / 100 == 2; /* others take no HEAD, and say it all with the file */
    const uint64_t size = known ? head.length : HUB_SIZE_UNKNOWN;
    const char *etag = known && head.etag[0] != '\0' ? head.etag : NULL;
    if (etag != NULL) /* another file under the same address begins again */
        snprintf(ending, sizeof ending, ".%016llx%s", (unsigned long long)hash_xx64(etag, strlen(etag), 0),
                 HUB_PARTIAL);
    struct buf partial;
    buf_init(&partial, strlen(path) + sizeof ending);
    buf_printf(&partial, "%s%s", path, ending);
    const struct hub_source source = {.name = strrchr(path, '/') + 1,
                                      .url = url,
                                      .etag = etag,
                                      .digest = "",
                                      .begin = "GGUF",
                                      .size = size,
                                      .total = size};
    if (etag == NULL)
        (void)unlink(buf_text(&partial));
    if (size != HUB_SIZE_UNKNOWN)
        status = hub_address_room(settings->models, size, HUB_SPARE_BYTES, error);
    if (status == STATUS_OK)
        status = hub_fetch(http, &source, buf_text(&partial), path, watch, error);
    buf_free(&partial);
    return status;
}

static enum status pull_locked(const struct hub_settings *settings, const struct place *place, const char *path,
                               const struct hub_watch *watch, struct hub_http *http, struct error *error)
{
    char name[HUB_PATH_MAX];
    const char *const base = strrchr(place->plain, '/') + 1;
    const bool split_up = strlen(base) < HUB_PATH_MAX && hub_gguf_part(base, 1, name);
    if (!split_up)
        snprintf(name, sizeof name, "%s", base);
    enum status status = STATUS_OK;
    for (unsigned part = 1; status == STATUS_OK; part++) {
        struct buf url, file;
        buf_init(&url, 2 * HUB_ADDRESS_MAX);
        buf_init(&file, 2 * HUB_ADDRESS_MAX);
        buf_printf(&url, "%.*s%s%s", (int)(base - place->plain), place->plain, name, place->query);
        buf_printf(&file, "%.*s%s", (int)(strrchr(path, '/') + 1 - path), path, name);
        if (!file_exists(buf_text(&file)))
            status = pull_part(settings, buf_text(&url), buf_text(&file), watch, http, error);
        buf_free(&url);
        buf_free(&file);
        if (!split_up || !hub_gguf_part(base, part + 1, name))
            break;
    }
    return status;
}

enum status hub_address_pull(const struct hub_settings *settings, const char *address, const struct hub_watch *watch,
                             struct hub_http *http, char **path, struct error *error)
{
    struct place place;
    char *file = NULL;
    int lock = -1;
    split(address, &place);
    enum status status = file_of(settings, place.plain, &file, error);
    if (file == NULL)
        return status;
    char *slash = strrchr(file, '/');
    *slash = '\0';
    char *lock_path = file_join(file, ".lock");
    *slash = '/';
    status = hub_cache_lock(lock_path, watch, &lock, error);
    if (status == STATUS_OK)
        status = pull_locked(settings, &place, file, watch, http, error);
    if (lock >= 0)
        close(lock);
    if (status == STATUS_OK)
        *path = file;
    else
        mem_free(file);
    mem_free(lock_path);
    return status;
}
