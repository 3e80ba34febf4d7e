/* coordinator/answers_rows.c: see answers_rows.h. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/utf8.h"
#include "coordinator/answers_rows.h"

enum { REASONS_BYTES = 481 };

/* Arrays of the answer; they live until it is encoded. NULL: it would be too long. */
void *answers_room(struct arena *arena, size_t count, size_t size)
{
    return arena_alloc(arena, MAX_OF(count, (size_t)1) * size);
}

struct proto_status_row *answers_add_row(struct proto_status *status, const char *role, const char *name,
                                         const char *address, const char *state)
{
    struct proto_status_row *row = &status->rows[status->rows_count++];
    *row = (struct proto_status_row){.role = bytes_of_text(role),
                                     .name = bytes_of_text(name),
                                     .address = bytes_of_text(address),
                                     .state = bytes_of_text(state)};
    return row;
}

struct proto_name *answers_labels(const struct labels *labels, struct arena *arena, size_t *count)
{
    struct proto_name *names = labels->count > 0 ? answers_room(arena, labels->count, sizeof(*names)) : NULL;
    for (*count = 0; names != NULL && *count < labels->count; ++*count) {
        names[*count].name = bytes_of_text(labels->list[*count]);
    }
    return names;
}

/* Only of a server that some model needs. */
/* A node's reason lists its problems, the gravest first, as far as they fit. */
void answers_add_reason(struct proto_status_row *row, struct bytes reason, struct arena *arena)
{
    char *text = reason.length > 0 ? answers_room(arena, 1, REASONS_BYTES) : NULL;
    if (text != NULL) {
        const size_t used = strlen(bytes_to_text(text, REASONS_BYTES, row->reason));
        snprintf(text + used, REASONS_BYTES - used, "%s%.*s", used > 0 ? "; also, " : "", (int)reason.length,
                 (const char *)reason.data);
        row->reason = bytes_of(text, utf8_valid_prefix(bytes_of_text(text)));
    }
}
