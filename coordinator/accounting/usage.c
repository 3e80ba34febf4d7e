/* coordinator/accounting/usage.c: see usage.h. */
#include "coordinator/accounting/usage.h"

#include <stdlib.h>
#include <string.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"

enum {
    PAGE_BYTES_MAX = 512 << 10, /* read from segments for one page, */
    PAGE_BLOCKS_MAX = 512,      /* in so many blocks */
    PAGE_VERIFIED_BYTES_MAX = 1 << 20,
    PAGE_ARENA_BYTES = 16 << 20
};

/* An answer that is being made. */
struct page {
    const struct fsm *fsm;
    const struct proto_usage_ask *ask;
    uint64_t position;        /* in all segments together */
    uint64_t serial;          /* from there on, and in the state, only rows behind this one are new; 0: all are */
    uint64_t verified_before; /* the segments' verified_bytes when the page began */
    struct proto_usage answer;
    struct buf bytes; /* what the rows of segments point into */
    struct arena arena;
    struct error missing;
};

static uint64_t until_hour(const struct page *page)
{
    return page->ask->until_hour != 0 ? page->ask->until_hour : UINT64_MAX;
}

/* Serials wrap around; those that one page can meet are never far apart. */
static uint64_t distance(const struct page *page, uint64_t serial)
{
    return (serial - page->serial) % USAGE_SERIALS;
}

static bool is_asked_for(const struct page *page, const struct proto_usage_row *row, uint64_t serial)
{
    const bool is_new =
        page->serial == 0 || (distance(page, serial) != 0 && distance(page, serial) < USAGE_SERIALS / 2);
    return is_new && (row->node.length > 0) == page->ask->nodes && (row->sized_s > 0) == page->ask->sizes &&
           row->hour >= page->ask->from_hour && row->hour < until_hour(page) &&
           (page->ask->key.length == 0 || bytes_equal(page->ask->key, row->key));
}

static uint64_t cursor(const struct page *page)
{
    return page->position / USAGE_BLOCK_ALIGN * USAGE_SERIALS + page->serial;
}

/* ---- segments ---------------------------------------------------------------------------------------------------- */

static void add_block(struct page *page, struct bytes block)
{
    struct proto_message message;
    struct error error;
    const struct bytes key = page->ask->key;
    if (key.length > 0 && memmem(block.data, block.length, key.data, key.length) == NULL) {
        return; /* searching is much cheaper than decoding */
    }
    const enum status status = proto_decode(usage_block_frame(block), &page->arena, &message, &error);
    CHECK(status == STATUS_OK && message.opcode == PROTO_USAGE_BLOCK); /* it hashes to what the state says */
    for (size_t i = 0; i < message.any.usage_block.rows_count; i++) {
        const struct proto_kept_usage *kept = &message.any.usage_block.rows[i];
        if (is_asked_for(page, &kept->row, kept->serial)) {
            page->answer.rows[page->answer.rows_count++] = kept->row;
        }
    }
}

static bool is_full(const struct page *page, const struct segments *segments, unsigned blocks)
{
    return page->answer.rows_count + USAGE_BLOCK_ROWS_MAX > USAGE_PAGE_ROWS_MAX || blocks >= PAGE_BLOCKS_MAX ||
           page->bytes.length + USAGE_BLOCK_BYTES_MAX > PAGE_BYTES_MAX ||
           segments->verified_bytes - page->verified_before >= PAGE_VERIFIED_BYTES_MAX;
}

/* From page->position to the end of that segment, which begins at `start`. False: the page is full before. */
static bool add_segment(struct page *page, struct segments *segments, size_t at, uint64_t start, unsigned *blocks)
{
    const struct fsm_segment *segment = &page->fsm->segments[at];
    const uint64_t end = start + segment->bytes;
    if (segment->last_hour < page->ask->from_hour || segment->first_hour >= until_hour(page)) {
        page->position = end;
    } else if (page->position > start && !segments_has_block(segments, at + 1, page->position - start)) {
        /* Any client can send any cursor, so this is not evidence against the file. */
        (void)error_set(&page->missing, STATUS_INVALID, "usage-%04zu: no rows begin at the query's cursor", at + 1);
        page->position = end;
    }
    while (page->position < end) {
        /* A page ends only before a header, so that a damaged one is never taken for a wrong cursor. */
        if (is_full(page, segments, (*blocks)++) && segments_has_block(segments, at + 1, page->position - start)) {
            return false;
        }
        struct usage_block block;
        const size_t before = page->bytes.length;
        const enum status status =
            segments_block(segments, page->fsm, at + 1, page->position - start, page->ask->from_hour, until_hour(page),
                           &page->bytes, &block, &page->missing);
        if (status != STATUS_OK) { /* the answer reports it; the rest of this file is unreadable */
            page->position = end;
            break;
        }
        if (page->bytes.length - before >= block.bytes) {
            add_block(page, bytes_of(page->bytes.data + before, block.bytes));
        }
        page->position += block.bytes;
    }
    return true;
}

static bool add_segments(struct page *page, struct segments *segments)
{
    uint64_t start = 0;
    unsigned blocks = 0;
    for (size_t i = 0; i < page->fsm->segments_count; i++) {
        const uint64_t end = start + page->fsm->segments[i].bytes;
        if (page->position < end && !add_segment(page, segments, i, start, &blocks)) {
            return false;
        }
        start = end;
    }
    page->position = start;
    return true;
}

/* ---- the state --------------------------------------------------------------------------------------------------- */

static int by_serial(const void *a, const void *b)
{
    const struct fsm_usage *left = *(struct fsm_usage *const *)a, *right = *(struct fsm_usage *const *)b;
    return left->serial < right->serial ? -1 : left->serial > right->serial;
}

/* False: there are more than the page takes. */
static bool add_open_rows(struct page *page)
{
    const struct fsm *fsm = page->fsm;
    const struct fsm_usage **open = mem_new_array(const struct fsm_usage *, MAX_OF(fsm->usage_count, (size_t)1));
    size_t count = 0, added = 0;
    for (size_t i = 0; i < fsm->usage_count; i++) {
        const struct proto_usage_row row = fsm_usage_row(fsm->usage[i]);
        if (is_asked_for(page, &row, fsm->usage[i]->serial)) {
            open[count++] = fsm->usage[i];
        }
    }
    qsort(open, count, sizeof(struct fsm_usage *), by_serial);
    for (; added < count && page->answer.rows_count < USAGE_PAGE_ROWS_MAX; added++) {
        page->answer.rows[page->answer.rows_count++] = fsm_usage_row(open[added]);
        page->serial = open[added]->serial % USAGE_SERIALS;
    }
    mem_free(open);
    return added == count;
}

enum status usage_answer(const struct fsm *fsm, struct segments *segments, const struct proto_usage_ask *ask,
                         struct buf *out, struct error *error)
{
    struct page page = {.fsm = fsm,
                        .ask = ask,
                        .verified_before = segments->verified_bytes,
                        .position = ask->after / USAGE_SERIALS * USAGE_BLOCK_ALIGN,
                        .serial = ask->after % USAGE_SERIALS,
                        .answer = {.request = ask->request, .index = fsm->index}};
    arena_init(&page.arena, PAGE_ARENA_BYTES);
    buf_init(&page.bytes, PAGE_BYTES_MAX);
    CHECK(buf_reserve(&page.bytes, PAGE_BYTES_MAX) != NULL); /* it must not move: rows point into it */
    page.answer.rows = mem_new_array(struct proto_usage_row, USAGE_PAGE_ROWS_MAX);
    if (!add_segments(&page, segments) || !add_open_rows(&page)) {
        page.answer.next = cursor(&page);
    }
    page.answer.missing = bytes_of_text(page.missing.text);
    const enum status status = proto_encode(out, PROTO_USAGE, &page.answer, error);
    mem_free(page.answer.rows);
    buf_free(&page.bytes);
    arena_free(&page.arena);
    return status;
}
