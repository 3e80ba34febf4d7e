/* router/accounting/book: a router's usage journal: batches of usage rows, laid out so that they outlive the process.
 *
 * The caller provides the memory, usually a mapped file (router/shell/ledger.h). Rows go into the open batch; book_seal
 * closes it and opens the next. A sealed batch never changes, and is kept until the coordinators' log or the caller's
 * archive has it, and its slot is needed. The journal is consistent wherever the process is killed: a single word, written last, makes a row or
 * a batch valid.
 *
 * A batch has room for BOOK_ROWS different rows, and the book for BOOK_BATCHES batches. If neither the log nor the archive takes them,
 * rows join coarser ones: without the key, then without the model, in the end without the tenant. No sum is lost. Pure. */
#ifndef SHOAL_ROUTER_ACCOUNTING_BOOK_H
#define SHOAL_ROUTER_ACCOUNTING_BOOK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/status.h"
#include "proto/proto.h"

enum {
    BOOK_FORMAT = 1,
    BOOK_ID_BYTES = 16,
    BOOK_ROWS = 512, /* as many as a usage_report has */
    BOOK_BATCHES = 16,
    BOOK_HEAD_BYTES = 4096,
    BOOK_PURSES_BYTES = 256 << 10
};

/* Of which hour, tenant, key and model; the rest of each text is zero, so that equal ones are equal bytes. */
struct __attribute__((packed)) book_whose {
    uint64_t hour; /* since 1970 */
    char tenant[68];
    uint32_t alias_mark; /* as in usage_row; in what files of 0.5.0 have as zeros after the tenant */
    char key[16];
    char model[97];
};

#define BOOK_PINNED_MASK (UINT64_MAX >> 8)

struct book_row {
    struct book_whose whose;
    uint64_t pinned_token_hours : 56; /* in what files of 0.2.0 have as zeros after the model */
    uint64_t requests;
    uint64_t input_tokens;
    uint64_t cached_tokens; /* of the input */
    uint64_t output_tokens;
    uint64_t amount; /* in 10⁻¹⁰ of the currency's unit */
};

void book_row_add(struct book_row *to, const struct book_row *more); /* its numbers */
struct proto_usage_row book_row_message(const struct book_row *row); /* with views into it */

struct book_batch {
    uint64_t number;
    uint32_t rows_count;
    uint32_t checksum; /* of a sealed one's rows */
    struct book_row rows[BOOK_ROWS];
};

struct book_head {
    uint32_t format;
    uint32_t is_in_memory;     /* the shell has no file for it yet */
    uint8_t id[BOOK_ID_BYTES]; /* the ledger's */
    /* Where the file was made: for the shell, which goes on with it only there. */
    char machine[40], boot[40];
    uint64_t device, inode, born_ns;
    uint64_t open;    /* number of the open batch, from 1 */
    uint64_t taken;   /* the last one that the log has */
    uint64_t receipt; /* of charges that are being committed to a batch's record, and are not counted yet; 0: none */
    char receipt_tenant[40], receipt_batch[40]; /* where that record is; 0.3.0 leaves them empty */
    uint64_t written;  /* a batch that has been open for so long that no older rows of its slot are left on the disk */
    uint64_t archived; /* the last batch that the caller has copied to its archive; 0: none */
};

struct book {
    union {
        struct book_head head;
        uint8_t page[BOOK_HEAD_BYTES];
    };
    uint8_t former_purses[BOOK_PURSES_BYTES]; /* where 0.2.0 has them: wallet_adopt */
    struct book_batch batches[BOOK_BATCHES];
    uint8_t purses[BOOK_PURSES_BYTES]; /* router/accounting/wallet.h has them, and may grow beyond; zero: none */
};

/* Initialises an empty journal, in memory that is zero or held another journal. */
void book_begin(struct book *book, const uint8_t id[BOOK_ID_BYTES]);
/* Validates a journal: numbers are in range, and texts are terminated. */
bool book_is_sound(const struct book *book);

struct book_batch *book_open_batch(struct book *book);
/* A new row of the open batch, all zero but `whose`; NULL: there are `rows_max` already. */
struct book_row *book_add(struct book *book, const struct book_whose *whose, size_t rows_max);
/* Closes the open batch. False: there is no place for another one, or nothing in this one. */
bool book_seal(struct book *book);
bool book_may_seal(struct book *book); /* what that would return */
/* The same after a power failure, if the open batch is `written`. Its rows may then lack their last additions. */
void book_seal_written(struct book *book);

bool book_has(const struct book *book, uint64_t number); /* that batch, sealed and whole */
uint64_t book_oldest(const struct book *book);           /* from which on it has all sealed batches */
/* The first sealed batch that the log lacks; 0: it has them all. What a power failure left damaged is passed over. */
uint64_t book_next(struct book *book);
/* The log has all batches up to `number`. After the coordinators were restored it may have fewer than before. False: it
 * has some that were never sealed here, so this is an old copy of the book. */
bool book_taken(struct book *book, uint64_t number);
/* A usage_report of a batch that it has. Once there is an archive, that can fill any gap before it, so the log is told to accept none. */
MUST_CHECK enum status book_report(const struct book *book, uint64_t number, const char *router, struct buf *out,
                                   struct error *error);
/* Of its oldest batch, which the log is to take whatever it lacks before. */
MUST_CHECK enum status book_report_after_gap(const struct book *book, const char *router, struct buf *out,
                                             struct error *error);

#endif
