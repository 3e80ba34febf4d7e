/* operate/untold.c: see untold.h. */
#include "operate/untold.h"

#include "base/check.h"

enum { NAME_BYTES = 129 };

static const struct proto_status_row *router_row(const struct proto_status *status, const char *name)
{
    for (size_t i = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        if (bytes_equal(row->role, BYTES_LITERAL("router")) && bytes_equal(row->name, bytes_of_text(name))) {
            return row;
        }
    }
    return NULL;
}

static void add_untold(struct untold *untold, const char *name, bool is_absent)
{
    buf_printf(&untold->names, "%s%s%s", untold->names.length > 0 ? ", " : "", name,
               is_absent ? " (out of contact)" : "");
    *(is_absent ? &untold->absent : &untold->late) += 1;
}

static void look_at_router(struct untold *untold, const struct proto_status *status, const char *name, uint64_t index)
{
    const struct proto_status_row *row = router_row(status, name);
    const bool is_absent = row == NULL || !bytes_equal(row->state, BYTES_LITERAL("up"));
    if (is_absent || row->view_index < index) {
        add_untold(untold, name, is_absent);
        untold->told_index = is_absent ? 0 : MIN_OF(untold->told_index, row->view_index);
    }
}

struct untold untold_find(const struct proto_status *status, uint64_t index)
{
    struct untold untold = {.told_index = index};
    if (status->view_index != 0) { /* a command that changed nothing makes no new view */
        index = MIN_OF(index, status->view_index);
    }
    buf_init(&untold.names, PROTO_STATE_BYTES_MAX);
    for (size_t i = 0; i < status->routers_count; i++) {
        char name[NAME_BYTES];
        (void)bytes_to_text(name, sizeof(name), status->routers[i].name);
        look_at_router(&untold, status, name, index);
    }
    return untold;
}
