/* router/shell/ledger: the file in which a router counts what is used, mapped into its memory: what was committed is there
 * when the process is killed a moment later. Between opening and closing, no call waits long for a disk (base/os/blocking).
 *
 * `ledger` in the state folder is a book (router/accounting/book.h), of this process alone while it lives. A process that starts
 * beside it has `ledger.2` and so on, until ledger_take_place: then the two files change names. The next process goes on
 * with it exactly, if it is the same file on a machine that has run on since. After anything else (a machine that
 * restarted, a copied or damaged file) the ledger begins again under another id: its memory may have got lost in part, and
 * two may have the same one. Batches that were sealed in the old one, and arrived whole, move to the archive
 * (router/shell/archive.h). Without a leader a batch stays open for long; after a minute it survives a reboot, too.
 *
 * The archive also gets every batch that was delivered, and the undelivered ones before they fill the book. Whenever the log may lack
 * some of them, a pass through the archive sends them.
 *
 * While no file can be made, the book is only in memory, and says so. That is tried again every second. */
#ifndef SHOAL_ROUTER_SHELL_LEDGER_H
#define SHOAL_ROUTER_SHELL_LEDGER_H

#include "proto/proto.h"
#include "router/accounting/book.h"

struct ledger;

struct ledger *ledger_open(const char *folder, uint64_t archive_bytes_max); /* the folder exists */
void ledger_close(struct ledger *ledger); /* nobody counts in it any more; NULL: nothing */
/* This process is the router from here on, and whoever had `ledger` only ends what it has begun. */
void ledger_take_place(struct ledger *ledger);
/* Archives batches, makes room for more purses before it is needed, and notes how long the batch has been open. */
void ledger_tick(struct ledger *ledger, uint64_t now_us);
/* For how long the next batch, of this ledger or an older one, has waited for the log; 0: none does. */
uint64_t ledger_undelivered_s(const struct ledger *ledger, uint64_t now_us);
struct book *ledger_book(struct ledger *ledger);
/* As ledger_writer_note and ledger_writer_commit. */
void ledger_note(struct ledger *ledger, const void *purse);
bool ledger_commit(struct ledger *ledger, bool all_purses);
const char *ledger_fault(const struct ledger *ledger); /* why the book is only in memory; NULL: it has a file */
bool ledger_is_delivered(const struct ledger *ledger); /* the log has had all usage of the book and the archive */

/* Appends the archive's next usage_report, if one is due. `incarnation` is the view's: a new one may lack what was delivered. */
void ledger_tell(struct ledger *ledger, const char *router, uint64_t incarnation, uint64_t now_us, struct buf *out);
/* Takes the answer to any report. False: the core need not hear it, since the next batch is not in the book. */
bool ledger_taken(struct ledger *ledger, const struct proto_usage_taken *taken);

#endif
