/* keeper: see keeper.h. */
#include "router/shell/keeper.h"

#include <stdatomic.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/background.h"

enum { RETRY_US = 1000000 };

struct kept_view {
    size_t length;
    uint8_t data[];
};

struct keeper {
    char *path;
    struct background *thread;
    _Atomic(struct kept_view *) waiting; /* NULL: nothing */
    atomic_bool is_failing;
};

static uint64_t write_view(void *context)
{
    struct keeper *keeper = context;
    struct kept_view *view = atomic_exchange(&keeper->waiting, NULL);
    struct error error;
    const bool failed =
        view != NULL && file_write_atomic(keeper->path, bytes_of(view->data, view->length), 0600, &error) != STATUS_OK;
    if (!atomic_exchange(&keeper->is_failing, failed) && failed) {
        LOG_E("router", "view_not_kept", "error=%s", log_quoted(error.text));
    }
    struct kept_view *none = NULL; /* the view waits for another try, unless a newer one has come */
    if (!failed || !atomic_compare_exchange_strong(&keeper->waiting, &none, view)) {
        mem_free(view);
    }
    return failed ? RETRY_US : BACKGROUND_NEVER;
}

bool keeper_is_failing(const struct keeper *keeper)
{
    return keeper != NULL && atomic_load(&keeper->is_failing);
}

struct keeper *keeper_open(const char *path)
{
    struct keeper *keeper = mem_new(struct keeper);
    keeper->path = mem_strdup(path);
    keeper->thread = background_open(&(struct background_config){.context = keeper, .tick = write_view});
    return keeper;
}

void keeper_keep(struct keeper *keeper, struct bytes view)
{
    struct kept_view *copy = mem_alloc(sizeof(*copy) + view.length);
    copy->length = view.length;
    memcpy(copy->data, view.data, view.length);
    mem_free(atomic_exchange(&keeper->waiting, copy));
    background_wake(keeper->thread);
}

void keeper_close(struct keeper *keeper)
{
    if (keeper == NULL) {
        return;
    }
    background_close(keeper->thread);
    mem_free(atomic_load(&keeper->waiting));
    mem_free(keeper->path);
    mem_free(keeper);
}
