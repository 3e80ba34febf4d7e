/* cli/up/up_folder: whether a folder is for `shoal up` to use.
 *
 * Operators keep their access to a real cluster in the same place, keys/. With those keys `up` would send its model and its
 * API key to that cluster, and overwrite members.json. This file only reads. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/up/replaced.h"
#include "cli/up/up.h"
#include "net/bus/identity.h"

static bool has(const char *dir, const char *part, const char *name)
{
    char *path = home_path(dir, part, name);
    const bool exists = file_exists(path);
    mem_free(path);
    return exists;
}

/* A key that can't be read counts: up_keys then says what is wrong with it, and leaves members.json alone. */
static bool has_key_of_a_coordinator(const char *dir, const struct members *members)
{
    bool found = false;
    for (int number = 1; number <= HOME_COORDINATORS_MAX && !found; number++) {
        char name[32];
        struct identity identity;
        struct error error;
        (void)snprintf(name, sizeof(name), "c%d.key", number);
        char *path = home_path(dir, "keys", name);
        found = file_exists(path) && (identity_read(path, &identity, &error) != STATUS_OK ||
                                      members_by_key(members, identity.keys.public_key) != NULL);
        crypto_wipe(&identity, sizeof(identity));
        mem_free(path);
    }
    return found;
}

/* Commands dial keys/coordinators rather than members.json. In a stored folder that `up` once took over from an
 * operator, that file still leads to the real cluster, whose coordinators no program in this folder knows. */
static bool dials_another_cluster(const char *dir, const struct members *members)
{
    struct directory dialled = {0}, known = {0};
    struct error error;
    char *path = home_path(dir, "keys", "coordinators");
    bool is_other = directory_read(&dialled, path, members->cluster_id, &error) == STATUS_OK && dialled.count > 0;
    mem_free(path);
    replaced_read_known(dir, members->cluster_id, &known);
    for (size_t i = 0; i < dialled.count && is_other; i++) {
        const uint8_t *key = dialled.list[i].public_key;
        is_other = members_by_key(members, key) == NULL && directory_find(&known, key) == NULL;
    }
    return is_other;
}

enum status up_check_folder(const char *dir, struct error *error)
{
    if (!has(dir, "keys", "members.json")) {
        return STATUS_OK;
    }
    struct members members;
    char *path = home_path(dir, "keys", "members.json");
    const enum status status = members_read(path, &members, error);
    mem_free(path);
    if (status != STATUS_OK) {
        return status;
    }
    const bool is_own = (has(dir, "up.json", NULL) || has(dir, "c1", NULL)) &&
                        has_key_of_a_coordinator(dir, &members) && !dials_another_cluster(dir, &members);
    members_free(&members);
    if (!is_own) {
        return error_set(error, STATUS_CONFLICT,
                         "%s holds the keys of another cluster, so nothing was changed. Start a local cluster with "
                         "`shoal up --cluster NAME`, or add a model to that one with `shoal model add`",
                         dir);
    }
    return STATUS_OK;
}
