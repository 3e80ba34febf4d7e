/* problems/disk_space.c: see disk_space.h. */
#include "problems/disk_space.h"

#include <stdio.h>

#include "base/amounts.h"

enum { FULL_BYTES = 64 << 20, LOW_SHARE = 20 };
static const uint64_t low_bytes = 5000000000;

struct disk_space disk_space_judge(const struct proto_status_row *row)
{
    static const char *const verdicts[] = {
        [DISK_SPACE_OK] = "", [DISK_SPACE_LOW] = "disk almost full: ", [DISK_SPACE_FULL] = "disk full: "};
    const struct proto_disk *disk = &row->disk;
    struct disk_space space = {.level = DISK_SPACE_OK, .advice = ""};
    char free_text[32], size_text[32];
    if (disk->size_bytes == 0) {
        return (struct disk_space){.found = "not reported", .advice = ""};
    }
    if (disk->free_bytes < FULL_BYTES) {
        space.level = DISK_SPACE_FULL;
    } else if (disk->free_bytes < low_bytes && disk->free_bytes < disk->size_bytes / LOW_SHARE) {
        space.level = DISK_SPACE_LOW;
    }
    (void)snprintf(space.found, sizeof(space.found), "%s%s of %s free", verdicts[space.level],
                   amounts_bytes(disk->free_bytes, free_text), amounts_bytes(disk->size_bytes, size_text));
    if (space.level != DISK_SPACE_OK) {
        space.advice = bytes_equal(row->role, BYTES_LITERAL("coordinator"))
                           ? "free some space: it exits when it can't write its log"
                           : "free some space: without it, it can't save its view, tokenizers or batches";
    }
    return space;
}
