/* cli/cluster/key_file.c: see key_file.h. */
#include "cli/cluster/key_file.h"

#include <string.h>

#include "base/file.h"
#include "base/mem.h"
#include "cli/client/manage.h"

enum status key_file_take(const char *path, const char *name, struct identity *out, bool *is_made, struct error *error)
{
    *is_made = !file_exists(path);
    if (*is_made && name == NULL) {
        return error_set(error, STATUS_INVALID, "%s does not exist yet: pass --name to create a key", path);
    }
    if (*is_made) {
        const char *slash = strrchr(path, '/');
        char *folder = slash != NULL && slash != path ? mem_strndup(path, (size_t)(slash - path)) : mem_strdup(".");
        enum status status = manage_check_name("program", name, MEMBER_NAME_MAX, error);
        if (status == STATUS_OK && (status = file_make_dirs(folder, 0700, error)) == STATUS_OK) {
            status = identity_create(path, name, out, error);
        }
        mem_free(folder);
        return status;
    }
    const enum status status = identity_read(path, out, error);
    if (status == STATUS_OK && name != NULL && strcmp(out->name, name) != 0) {
        return error_set(error, STATUS_EXISTS, "%s already exists, and is the key of %s, not %s", path, out->name,
                         name);
    }
    return status;
}
