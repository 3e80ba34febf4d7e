/* router/shell/archive: the batches of usage that have left a router's journals (router/accounting/book.h), in the folder `usage`.
 *
 * A file has consecutive batches of one journal. Most were delivered, and are kept for a cluster that is restored from a backup; the
 * oldest go when the folder exceeds its size. A file that ends with `.owed` has batches that the log may never have had. It is synced,
 * and stays until the log has them.
 *
 * A pass goes through the files from the oldest on. It asks the leader for the last batch of each journal, and sends those after it, one
 * at a time. The log counts each number once, so a pass may be repeated, also by another process.
 *
 * Calls may block on the disk, except archive_encode. One caller at a time. */
#ifndef SHOAL_ROUTER_SHELL_ARCHIVE_H
#define SHOAL_ROUTER_SHELL_ARCHIVE_H

#include "base/file.h"
#include "router/accounting/book.h"

/* Batches on their way into a file. */
struct archive_part {
    uint8_t ledger[BOOK_ID_BYTES];
    uint64_t first, last;
    bool is_owed;
    struct buf records;
};

/* A usage_taken that outlives its frame. */
struct archive_answer {
    uint8_t ledger[BOOK_ID_BYTES];
    uint64_t number;
    bool is_exact;
};

struct archive {
    char *folder;
    uint64_t bytes_max;
    char *path; /* of the file that grows; NULL: the next part begins one */
    uint8_t ledger[BOOK_ID_BYTES];
    size_t path_bytes;
    bool is_failing;
    /* The pass: */
    bool is_due; /* it begins again at the next step */
    bool owes;   /* a file that it has not left yet is owed */
    struct file_names names;
    size_t at;
    struct buf content; /* of that file; empty: not read yet */
    size_t offset;      /* of its first batch that the log may lack */
};

void archive_open(struct archive *archive, const char *state_folder, uint64_t bytes_max);
void archive_close(struct archive *archive);

/* Replaces the part by the book's sealed batches up to `last` that are not archived yet. A part is zeroed at first. */
void archive_encode(struct archive_part *part, const struct book *book, uint64_t last);
MUST_CHECK bool archive_write(struct archive *archive, const struct archive_part *part); /* false: it has logged why */

bool archive_is_passing(const struct archive *archive);
/* Takes a step of the pass, by the leader's last answer. Appends the usage_report to send, if there is one. */
void archive_step(struct archive *archive, const struct archive_answer *answer, const char *router, struct buf *out);
/* The journal whose answer the pass waits for. False: there is none. */
bool archive_awaits(const struct archive *archive, uint8_t ledger[BOOK_ID_BYTES]);

#endif
