/* coordinator/accounting/segments: the files with the usage rows of closed hours: usage-0001 and so on, in the
 * coordinator's folder.
 *
 * The state machine has each file's length and hash (fsm_hours.c). So the files are identical on all coordinators, and
 * can be rewritten from the log or fetched from a peer at any time. Only verified bytes are read: segments_check
 * verifies a little at a time, and stops at missing or damaged bytes until segments_put has supplied them. A query
 * does not wait for that: segments_block verifies its file as far as the query has come.
 *
 * Bytes that can't be written wait in memory. No snapshot may be taken meanwhile, so the log keeps them. Runs on the
 * loop's thread: each call reads or writes a few hundred KiB at most, or one file if a query began at another leader. */
#ifndef SHOAL_COORDINATOR_ACCOUNTING_SEGMENTS_H
#define SHOAL_COORDINATOR_ACCOUNTING_SEGMENTS_H

#include "base/buf.h"
#include "base/status.h"
#include "coordinator/state/fsm.h"
#include "coordinator/state/usage_block.h"

enum { SEGMENTS_PART_BYTES = 256 << 10, SEGMENTS_WAITING_MAX = 64 << 20 };

/* How far a file is known to be right. */
struct segments_one {
    uint64_t checked;   /* verified bytes from the start */
    uint64_t fetched;   /* end of what was fetched to mend what follows; at least `checked` */
    uint8_t hash[32];   /* over the checked blocks */
    bool is_foreign;    /* whole, but not what the state says: only what is fetched counts */
    bool is_complained; /* the damage has been logged */
    bool is_unsynced;
};

/* What the disk has not taken yet, oldest first. */
struct segments_piece {
    uint64_t number, offset;
    struct buf bytes;
    struct segments_piece *next;
};

struct segments {
    char *folder;
    struct segments_one *list; /* FSM_SEGMENTS_MAX, by number - 1 */
    size_t first_unchecked;    /* all before it are right */
    uint64_t verified_bytes;   /* read for verification so far; callers bound their work by it */
    struct segments_piece *waiting;
    size_t waiting_bytes;
};

/* Where the next missing byte is. */
struct segments_gap {
    uint64_t number, offset;
};

MUST_CHECK enum status segments_open(struct segments *segments, const char *folder, struct error *error);
void segments_close(struct segments *segments);

/* The state was replaced by another: files that are longer than it says are cut, and all are checked again. */
void segments_follow(struct segments *segments, const struct fsm *fsm);
/* Takes over what the last command closed, and writes it. LIMIT: too much waits for the disk. Otherwise as
 * segments_flush. */
MUST_CHECK enum status segments_take(struct segments *segments, struct fsm *fsm, struct error *error);
/* Writes what waits; an error says which file and why, and it goes on waiting. */
MUST_CHECK enum status segments_flush(struct segments *segments, struct error *error);
/* Call before a snapshot: waits until the rows that the log is about to drop are on disk. That is quick if they were
 * written some seconds ago. */
MUST_CHECK enum status segments_sync(struct segments *segments, struct error *error);

/* Goes on checking, `bytes_max` or a little more. NOT_FOUND: the bytes at `gap` are missing or damaged; the error says it
 * the first time, and is empty later. */
MUST_CHECK enum status segments_check(struct segments *segments, const struct fsm *fsm, size_t bytes_max,
                                      struct segments_gap *gap, struct error *error);
bool segments_are_checked(const struct segments *segments, const struct fsm *fsm);
/* Bytes for another coordinator, at most SEGMENTS_PART_BYTES. NOT_FOUND: they are not here, or not checked. */
MUST_CHECK enum status segments_part(const struct segments *segments, uint64_t number, uint64_t offset,
                                     struct buf *out);
/* Stores bytes fetched from another coordinator. */
MUST_CHECK enum status segments_put(struct segments *segments, const struct fsm *fsm, uint64_t number, uint64_t offset,
                                    struct bytes data, struct error *error);

/* When no peer can supply the missing bytes: shortens the state's record of the file to its verified part, and returns
 * the bytes lost. Only for a state that no log continues. */
uint64_t segments_give_up(const struct segments *segments, struct fsm *fsm, uint64_t number);

/* Whether a block's header is at that place. It verifies nothing. */
bool segments_has_block(const struct segments *segments, uint64_t number, uint64_t offset);
/* The block at that place, whole and checked; only its head where none of its hours is from `from_hour` to before
 * `until_hour`. CORRUPT: it is damaged, and segments_check will find what the file lacks; NOT_FOUND: the file can't be
 * verified that far. The error names the file. */
MUST_CHECK enum status segments_block(struct segments *segments, const struct fsm *fsm, uint64_t number,
                                      uint64_t offset, uint64_t from_hour, uint64_t until_hour, struct buf *out,
                                      struct usage_block *block, struct error *error);

#endif
