/* book: see book.h. */
#include "router/accounting/book.h"

#include <stdatomic.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "proto/proto.h"

_Static_assert(sizeof(struct book_head) <= BOOK_HEAD_BYTES, "the head has grown out of its page");
_Static_assert(offsetof(struct book, batches) == BOOK_HEAD_BYTES + BOOK_PURSES_BYTES, "the batches have moved");
_Static_assert(sizeof(struct book_row) == 240, "rows of older files could not be read");
_Static_assert(offsetof(struct book_row, requests) == 200, "the token-hours must fit into the padding");

/* Keeps earlier stores before later ones, since the mapped memory survives a kill between them. No other thread reads
 * it, so a compiler barrier is enough. */
static void in_this_order(void)
{
    atomic_signal_fence(memory_order_seq_cst);
}

static struct book_batch *batch_at(struct book *book, uint64_t number)
{
    return &book->batches[number % BOOK_BATCHES];
}

static uint32_t checksum_of(const struct book_batch *batch)
{
    return hash_crc32c((uint32_t)batch->number, batch->rows, batch->rows_count * sizeof(batch->rows[0]));
}

void book_row_add(struct book_row *to, const struct book_row *more)
{
    to->requests += more->requests;
    to->input_tokens += more->input_tokens;
    to->cached_tokens += more->cached_tokens;
    to->output_tokens += more->output_tokens;
    to->pinned_token_hours = ((uint64_t)to->pinned_token_hours + more->pinned_token_hours) & BOOK_PINNED_MASK;
    to->amount += MIN_OF(more->amount, UINT64_MAX - to->amount);
}

struct proto_usage_row book_row_message(const struct book_row *row)
{
    return (struct proto_usage_row){.hour = row->whose.hour,
                                    .tenant = bytes_of_text(row->whose.tenant),
                                    .key = bytes_of_text(row->whose.key),
                                    .model = bytes_of_text(row->whose.model),
                                    .alias_mark = row->whose.alias_mark,
                                    .requests = row->requests,
                                    .input_tokens = row->input_tokens,
                                    .cached_tokens = row->cached_tokens,
                                    .output_tokens = row->output_tokens,
                                    .pinned_token_hours = row->pinned_token_hours,
                                    .amount = row->amount};
}

void book_begin(struct book *book, const uint8_t id[BOOK_ID_BYTES])
{
    book->head.format = 0; /* invalid until it is complete */
    in_this_order();
    memset(book->batches, 0, sizeof(book->batches));
    memcpy(book->head.id, id, BOOK_ID_BYTES);
    memset(book->former_purses, 0, sizeof(book->former_purses));
    memset(book->purses, 0, sizeof(book->purses));
    book->head.taken = 0;
    book->head.receipt = 0;
    book->head.written = 0;
    book->head.archived = 0;
    book->head.open = 1;
    batch_at(book, 1)->number = 1;
    in_this_order();
    book->head.format = BOOK_FORMAT;
}

#define HAS_END(text) (memchr((text), 0, sizeof(text)) != NULL)

static bool is_batch_sound(const struct book_batch *batch)
{
    bool sound = batch->rows_count <= BOOK_ROWS;
    for (size_t i = 0; sound && i < batch->rows_count; i++) {
        const struct book_whose *whose = &batch->rows[i].whose;
        sound = whose->hour <= UINT32_MAX && HAS_END(whose->tenant) && HAS_END(whose->key) && HAS_END(whose->model);
    }
    return sound;
}

bool book_is_sound(const struct book *book)
{
    const struct book_head *head = &book->head;
    if (head->format != BOOK_FORMAT || head->open == 0 || head->taken >= head->open ||
        book->batches[head->open % BOOK_BATCHES].number != head->open) {
        return false;
    }
    bool sound = true;
    for (size_t i = 0; sound && i < BOOK_BATCHES; i++) {
        sound = book->batches[i].number <= head->open + 1 && is_batch_sound(&book->batches[i]);
    }
    return sound;
}

struct book_batch *book_open_batch(struct book *book)
{
    return batch_at(book, book->head.open);
}

struct book_row *book_add(struct book *book, const struct book_whose *whose, size_t rows_max)
{
    struct book_batch *batch = book_open_batch(book);
    if (batch->rows_count >= MIN_OF(rows_max, (size_t)BOOK_ROWS)) {
        return NULL;
    }
    struct book_row *row = &batch->rows[batch->rows_count];
    *row = (struct book_row){.whose = *whose};
    in_this_order();
    batch->rows_count++;
    return row;
}

bool book_may_seal(struct book *book)
{
    const uint64_t next = batch_at(book, book->head.open + 1)->number;
    const bool is_free =
        next <= MAX_OF(book->head.taken, book->head.archived) || next > book->head.open; /* killed in book_seal */
    return book_open_batch(book)->rows_count > 0 && is_free;
}

bool book_seal(struct book *book)
{
    struct book_batch *batch = book_open_batch(book), *next = batch_at(book, book->head.open + 1);
    if (!book_may_seal(book)) {
        return false;
    }
    batch->checksum = checksum_of(batch);
    memset(next->rows, 0, next->rows_count * sizeof(next->rows[0]));
    next->rows_count = 0;
    next->number = book->head.open + 1;
    in_this_order();
    book->head.open++;
    return true;
}

void book_seal_written(struct book *book)
{
    struct book_batch *batch = book_open_batch(book);
    if (book->head.written != book->head.open) {
        return;
    }
    uint32_t count = 0;
    while (count < batch->rows_count && batch->rows[count].whose.hour != 0) { /* its page has reached the disk */
        count++;
    }
    batch->rows_count = count;
    (void)book_seal(book);
}

bool book_has(const struct book *book, uint64_t number)
{
    const struct book_batch *batch = &book->batches[number % BOOK_BATCHES];
    return number > 0 && number < book->head.open && batch->number == number && batch->checksum == checksum_of(batch);
}

uint64_t book_oldest(const struct book *book)
{
    uint64_t oldest = book->head.open;
    while (book_has(book, oldest - 1)) {
        oldest--;
    }
    return oldest;
}

uint64_t book_next(struct book *book)
{
    while (book->head.taken + 1 < book->head.open && !book_has(book, book->head.taken + 1)) {
        book->head.taken++;
    }
    return book->head.taken + 1 < book->head.open ? book->head.taken + 1 : 0;
}

bool book_taken(struct book *book, uint64_t number)
{
    const bool known = number < book->head.open;
    book->head.taken = known ? number : book->head.open - 1;
    return known;
}

static enum status encode(const struct book *book, uint64_t number, uint64_t oldest, const char *router,
                          struct buf *out, struct error *error)
{
    const struct book_batch *batch = &book->batches[number % BOOK_BATCHES];
    CHECK(book_has(book, number));
    struct proto_usage_row *rows = mem_new_array(struct proto_usage_row, batch->rows_count);
    for (size_t i = 0; i < batch->rows_count; i++) {
        rows[i] = book_row_message(&batch->rows[i]);
    }
    const struct proto_usage_report report = {.ledger = bytes_of(book->head.id, BOOK_ID_BYTES),
                                              .router = bytes_of_text(router),
                                              .number = number,
                                              .oldest = oldest,
                                              .rows = rows,
                                              .rows_count = batch->rows_count};
    const enum status status = proto_encode(out, PROTO_USAGE_REPORT, &report, error);
    mem_free(rows);
    return status;
}

enum status book_report(const struct book *book, uint64_t number, const char *router, struct buf *out,
                        struct error *error)
{
    uint64_t oldest = book->head.archived > 0 ? 1 : number;
    while (book_has(book, oldest - 1)) {
        oldest--;
    }
    return encode(book, number, oldest, router, out, error);
}

enum status book_report_after_gap(const struct book *book, const char *router, struct buf *out, struct error *error)
{
    const uint64_t oldest = book_oldest(book);
    return encode(book, oldest, oldest, router, out, error);
}
