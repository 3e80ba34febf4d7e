/* ledger_writer: see ledger_writer.h. The redo log lies in `former_purses`, which is unused after its head, and its length in the
 * last word of the book's first page. */
#include "router/shell/ledger_writer.h"

#include <stdatomic.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/os/blocking.h"
#include "router/accounting/wallet.h"

struct change {
    uint64_t offset, word;
};

enum { WORD = sizeof(uint64_t), RUN_BYTES = 256, NOTED_MAX = 1024 };
enum { REDO_MAX = (BOOK_PURSES_BYTES - WALLET_HEAD_BYTES) / sizeof(struct change) };

_Static_assert(sizeof(struct book_head) <= BOOK_HEAD_BYTES - WORD, "the redo log's length needs the last word");

struct ledger_writer {
    struct blocking *disk;
    struct book *mapped;
    const struct book *book;
    struct book *committed; /* what the file has once `changes` are stored */
    ARRAY(struct change) changes;
    const void *noted[NOTED_MAX];
    size_t noted_count; /* NOTED_MAX: perhaps more */
};

static struct change *redo_log(struct book *mapped)
{
    return (void *)(mapped->former_purses + WALLET_HEAD_BYTES);
}

static _Atomic uint64_t *redo_count(struct book *mapped)
{
    return (void *)(mapped->page + BOOK_HEAD_BYTES - WORD);
}

static size_t bytes_used(const struct book *book)
{
    return offsetof(struct book, purses) + wallet_page_bytes(book->purses);
}

static void apply(struct book *mapped, const struct change *changes, size_t count)
{
    atomic_signal_fence(memory_order_seq_cst);
    for (size_t i = 0; i < count && changes[i].offset <= bytes_used(mapped) - WORD; i++) {
        memcpy((uint8_t *)mapped + changes[i].offset, &changes[i].word, WORD);
    }
    atomic_signal_fence(memory_order_seq_cst);
}

void ledger_writer_recover(struct book *mapped, bool is_trusted)
{
    const uint64_t count = *redo_count(mapped);
    if (count != 0) {
        apply(mapped, redo_log(mapped), is_trusted && count <= REDO_MAX ? count : 0);
        *redo_count(mapped) = 0;
    }
}

static void store_changes(void *context)
{
    const struct ledger_writer *writer = context;
    struct book *mapped = writer->mapped;
    if (writer->changes.count <= REDO_MAX) {
        memcpy(redo_log(mapped), writer->changes.items, writer->changes.count * sizeof(struct change));
        *redo_count(mapped) = writer->changes.count;
        ledger_writer_recover(mapped, true);
        return;
    }
    mapped->head.boot[0] ^= 1; /* a kill in the middle counts as a reboot */
    apply(mapped, writer->changes.items, writer->changes.count);
    mapped->head.boot[0] ^= 1;
}

/* Of a part of the book. Returns how many words have changed. */
static size_t find_changes(struct ledger_writer *writer, const void *part, size_t length)
{
    const uint8_t *now = (const uint8_t *)writer->book;
    uint8_t *before = (uint8_t *)writer->committed;
    const size_t begin = (size_t)((const uint8_t *)part - now), had = writer->changes.count;
    for (size_t run = begin; run < begin + length; run += RUN_BYTES) {
        const size_t end = MIN_OF(run + RUN_BYTES, begin + length);
        for (size_t at = memcmp(now + run, before + run, end - run) != 0 ? run : end; at < end; at += WORD) {
            if (memcmp(now + at, before + at, WORD) != 0) {
                struct change *change = ARRAY_PUSH(&writer->changes);
                change->offset = at;
                memcpy(&change->word, now + at, WORD);
                memcpy(before + at, now + at, WORD);
            }
        }
    }
    return writer->changes.count - had;
}

bool ledger_writer_commit(struct ledger_writer *writer, bool all_purses)
{
    if (blocking_is_busy(writer->disk)) {
        return false;
    }
    const struct book *book = writer->book;
    writer->changes.count = 0;
    const uint64_t first = writer->committed->head.open;
    for (uint64_t number = first; number <= book->head.open && number - first < BOOK_BATCHES; number++) {
        const size_t at = number % BOOK_BATCHES;
        const size_t rows = MAX_OF(book->batches[at].rows_count, writer->committed->batches[at].rows_count);
        (void)find_changes(writer, &book->batches[at],
                           offsetof(struct book_batch, rows) + rows * sizeof(struct book_row));
    }
    /* Spending changes one word of a purse. Anything else may depend on other purses. */
    all_purses |= find_changes(writer, &book->head, sizeof(book->head)) > 0 || writer->noted_count == NOTED_MAX;
    all_purses |= find_changes(writer, book->purses, WALLET_HEAD_BYTES) > 0;
    for (size_t i = 0; i < writer->noted_count; i++) {
        all_purses |= find_changes(writer, writer->noted[i], WALLET_PURSE_BYTES) > 1;
    }
    writer->noted_count = 0;
    (void)find_changes(writer, book->purses, all_purses ? wallet_page_bytes(book->purses) : 0);
    return writer->changes.count == 0 || blocking_call(writer->disk, store_changes, writer);
}

void ledger_writer_note(struct ledger_writer *writer, const void *purse)
{
    if (writer->noted_count < NOTED_MAX) {
        writer->noted[writer->noted_count++] = purse;
    }
}

struct ledger_writer *ledger_writer_open(struct book *mapped, struct book *book, size_t bytes_max)
{
    struct ledger_writer *writer = mem_new(struct ledger_writer);
    *writer = (struct ledger_writer){.disk = blocking_open(),
                                     .mapped = mapped,
                                     .book = mapped,
                                     .committed = (void *)mem_new_array(uint8_t, bytes_max)};
    (void)find_changes(writer, mapped, bytes_used(mapped)); /* a copy that leaves pages of zeros untouched */
    apply(book, writer->changes.items, book->head.format == 0 ? writer->changes.count : 0);
    ARRAY_FREE(&writer->changes);
    writer->book = book;
    return writer;
}

void ledger_writer_close(struct ledger_writer *writer)
{
    blocking_finish(writer->disk);
    (void)ledger_writer_commit(writer, true);
    blocking_close(writer->disk);
    ARRAY_FREE(&writer->changes);
    mem_free(writer->committed);
    mem_free(writer);
}
