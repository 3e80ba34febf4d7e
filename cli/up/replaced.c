/* cli/up/replaced.c: see replaced.h. */
#include "cli/up/replaced.h"

#include <stdio.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "cli/client/home.h"
#include "net/bus/identity.h"
#include "proto/directory.h"

static void read_file(const char *dir, const char *part, const uint8_t cluster_id[16], struct directory *newest)
{
    struct error error;
    char *path = home_path(dir, part, "coordinators");
    if (directory_read(newest, path, cluster_id, &error) != STATUS_OK) {
        LOG_D("supervisor", "coordinators_unreadable", "detail=%s", log_quoted(error.text)); /* another one may do */
    }
    mem_free(path);
}

void replaced_read_known(const char *dir, const uint8_t cluster_id[16], struct directory *newest)
{
    static const struct {
        char letter;
        int count;
    } programs[] = {{'c', HOME_COORDINATORS_MAX}, {'n', HOME_NODES_MAX}};
    for (size_t i = 0; i < COUNT_OF(programs); i++) {
        for (int number = 1; number <= programs[i].count; number++) {
            char part[8];
            snprintf(part, sizeof(part), "%c%d", programs[i].letter, number % 100);
            read_file(dir, part, cluster_id, newest);
        }
    }
}

bool replaced_coordinator(const char *dir, const char *name)
{
    struct members members;
    struct error error;
    struct directory newest = {0};
    char *path = home_path(dir, "keys", "members.json");
    const enum status status = members_read(path, &members, &error);
    mem_free(path);
    if (status != STATUS_OK) {
        return false;
    }
    read_file(dir, "keys", members.cluster_id, &newest);
    replaced_read_known(dir, members.cluster_id, &newest);
    const struct member *own = members_by_name(&members, MEMBER_COORDINATOR, name);
    const bool is_replaced = own != NULL && newest.index > 0 && directory_find(&newest, own->public_key) == NULL;
    members_free(&members);
    return is_replaced;
}
