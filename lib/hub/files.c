/* files: see files.h. */
#include "hub/files.h"

#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/mem.h"

void hub_files_free(struct hub_files *files)
{
    for (size_t i = 0; i < files->count; i++) {
        mem_free(files->list[i].path);
        mem_free(files->list[i].etag);
    }
    mem_free(files->list);
    *files = (struct hub_files){0};
}

const struct hub_file *hub_files_find(const struct hub_files *files, const char *path)
{
    for (size_t i = 0; i < files->count; i++) {
        if (strcmp(files->list[i].path, path) == 0)
            return &files->list[i];
    }
    return NULL;
}

bool hub_files_add(struct hub_files *files, const char *path, uint64_t size, const char *digest)
{
    if (files->count == HUB_FILES_MAX)
        return false;
    ARRAY_RESERVE(files->list, files->room, files->count + 1);
    struct hub_file *file = &files->list[files->count++];
    *file = (struct hub_file){.path = mem_strdup(path), .size = size};
    snprintf(file->digest, sizeof file->digest, "%s", digest);
    return true;
}

/* {"type": "file", "path", "size", "oid", "lfs": {"oid"}}, or a sibling's {"rfilename"}. */
static bool read_entry(const struct json *entry, struct hub_files *into)
{
    const struct json *lfs = json_get(entry, "lfs"), *digest = json_get(lfs != NULL ? lfs : entry, "oid");
    const struct json *name = json_get(entry, "path");
    const struct bytes path = json_string(name != NULL ? name : json_get(entry, "rfilename"));
    const char *hex = json_text(digest) != NULL ? json_text(digest) : "";
    const int64_t size = json_integer(json_get(entry, "size"), -1);
    if (json_is_string(json_get(entry, "type"), "directory") || path.length == 0 ||
        memchr(path.data, 0, path.length) != NULL || !hub_path_is_safe((const char *)path.data))
        return true;
    return hub_files_add(into, (const char *)path.data, size >= 0 ? (uint64_t)size : HUB_SIZE_UNKNOWN,
                         hub_digest_kind_of(hex) != HUB_DIGEST_NONE ? hex : "");
}

enum status hub_files_read(const struct json *answer, struct hub_files *into, struct error *error)
{
    const struct json *list = json_kind(answer) == JSON_ARRAY ? answer : json_get(answer, "siblings");
    if (json_kind(list) != JSON_ARRAY)
        return error_set(error, STATUS_UNSUPPORTED, "the server's file list is malformed");
    for (size_t i = 0; i < json_count(list); i++) {
        if (!read_entry(json_at(list, i), into))
            return error_set(error, STATUS_LIMIT, "the repository has more than %d files", HUB_FILES_MAX);
    }
    return STATUS_OK;
}
