/* word_files: see word_files.h. */
#include "router/shell/word_files.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "hub/address.h"
#include "hub/supply.h"
#include "proto/files.h"

enum { UNUSED_S = 3600, PATIENCE_US = 60000000 /* a node may just be checking its own */ };

static const char *variable(const char *name)
{
    return getenv(name);
}

static void say(void *context, const char *text)
{
    (void)context;
    LOG_W("router", "model_files", "detail=%s", log_quoted(text));
}

/* By age, too: `used` may be older than what another thread is fetching. */
static void remove_unused(const struct word_files *wanted)
{
    struct file_names names = file_list(wanted->folder);
    for (size_t i = 0; i < names.count; i++) {
        struct stat info;
        char *path = file_join(wanted->folder, names.items[i]);
        const bool is_models = strspn(names.items[i], "0123456789abcdef") >= PROTO_FILES_ID_BYTES - 1;
        char id[PROTO_FILES_ID_BYTES];
        snprintf(id, sizeof(id), "%.32s", names.items[i]);
        if (is_models && strstr(wanted->used, id) == NULL && stat(path, &info) == 0 &&
            time(NULL) > info.st_mtime + UNUSED_S && file_remove_tree(path, NULL) == STATUS_OK) {
            LOG_I("router", "model_removed", "path=%s", log_quoted(path));
        }
        mem_free(path);
    }
    file_names_free(&names);
}

enum status word_files_find(const struct word_files *wanted, char **opens, struct error *error)
{
    const struct hub_watch watch = {.context = wanted->context, .cancelled = wanted->cancelled, .say = say};
    struct hub_settings settings = {0};
    struct hub_listing listing = {0};
    char id[PROTO_FILES_ID_BYTES];
    enum status status = hub_listing_read(wanted->files, true, &listing, error);
    if (status == STATUS_OK) {
        status = hub_settings_read(variable, &settings, error);
    }
    if (status == STATUS_OK) {
        proto_files_id(wanted->files, id);
        char *folder = file_join(wanted->folder, id), *sums = file_join(wanted->folder, "sums");
        const struct swarm_take_config taking = {.swarm = wanted->swarm,
                                                 .files = id,
                                                 .context = wanted->context,
                                                 .cancelled = wanted->cancelled,
                                                 .patience_us = wanted->source[0] == '\0' ? PATIENCE_US : 0};
        struct swarm_take *others = swarm_take_new(&taking);
        const struct hub_supply supply = {.path = wanted->path,
                                          .source = wanted->source,
                                          .others = swarm_take_stream(others),
                                          .listing = &listing,
                                          .folder = folder,
                                          .sums = sums,
                                          .spare_bytes = HUB_SPARE_BYTES,
                                          .settings = &settings};
        status = hub_supply(&supply, &watch, opens, error);
        swarm_take_free(others);
        remove_unused(wanted);
        mem_free(sums);
        mem_free(folder);
    }
    hub_settings_free(&settings);
    hub_listing_free(&listing);
    return status;
}
