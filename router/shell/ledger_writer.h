/* router/shell/ledger_writer: keeps a ledger's mapped file equal to the book that the core counts in.
 *
 * A store into a mapped file blocks while its disk is frozen, so the core has a copy in plain memory. A commit finds the words that
 * have changed, and a thread stores them in the file (base/os/blocking): first as a redo log, then in their places. Wherever the
 * process is killed, the next one therefore finds the book as of one commit. Memory: two copies of the book, however long the disk
 * hangs. */
#ifndef SHOAL_ROUTER_SHELL_LEDGER_WRITER_H
#define SHOAL_ROUTER_SHELL_LEDGER_WRITER_H

#include "router/accounting/book.h"

struct ledger_writer;

/* Completes the commit that a killed process has begun. After a reboot the redo log can't be trusted, and is only cleared. */
void ledger_writer_recover(struct book *mapped, bool is_trusted);
/* Fills `book` if it is all zero; otherwise `mapped` has just begun, and the next commit makes it a copy of `book`.
 * Both have room for `bytes_max`, and outlive the writer. */
struct ledger_writer *ledger_writer_open(struct book *mapped, struct book *book, size_t bytes_max);
void ledger_writer_close(struct ledger_writer *writer); /* commits everything, however long that takes */
/* Something was spent from this purse of the book. */
void ledger_writer_note(struct ledger_writer *writer, const void *purse);
/* Commits all usage and the purses that were noted, or all of them. False: the disk does not respond, and a later commit does it. */
bool ledger_writer_commit(struct ledger_writer *writer, bool all_purses);

#endif
