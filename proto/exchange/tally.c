/* tally: see tally.h. */
#include "proto/exchange/tally.h"

#include "base/check.h"
#include "base/mem.h"

enum { SLOTS = 30, SLOT_US = 10000000, NAME_BYTES_MAX = 256 };

struct tally_row {
    uint64_t newest; /* slot, counted from the clock's start */
    uint32_t counts[SLOTS];
    size_t name_bytes;
    uint8_t name[]; /* the status in two bytes, then model, tenant and code, each after its length */
};

void tally_free(struct tally *tally)
{
    for (size_t i = 0; i < tally->rows.count; i++) {
        mem_free(tally->rows.items[i]);
    }
    ARRAY_FREE(&tally->rows);
    map_free(&tally->by_name);
    *tally = (struct tally){0};
}

static struct tally_row *find_or_add(struct tally *tally, const struct proto_request_count *ended, size_t rows_max)
{
    const struct bytes texts[] = {ended->model, ended->tenant, ended->code};
    uint8_t name[NAME_BYTES_MAX];
    size_t length = 2;
    store_u16le(name, (uint16_t)ended->status);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        CHECK(length + texts[i].length + 2 <= sizeof(name));
        name[length++] = (uint8_t)texts[i].length;
        if (texts[i].length > 0) {
            memcpy(name + length, texts[i].data, texts[i].length);
        }
        length += texts[i].length;
    }
    struct tally_row *row = map_get(&tally->by_name, bytes_of(name, length));
    if (row == NULL && tally->rows.count < rows_max) {
        row = mem_alloc(sizeof(*row) + length);
        *row = (struct tally_row){.name_bytes = length};
        memcpy(row->name, name, length);
        *ARRAY_PUSH(&tally->rows) = row;
        CHECK(map_put(&tally->by_name, bytes_of(name, length), row) == STATUS_OK);
    }
    return row;
}

void tally_add(struct tally *tally, struct proto_request_count ended, size_t rows_max, uint64_t now_us)
{
    if (tally->by_name.count_max == 0) {
        map_init(&tally->by_name, SIZE_MAX);
    }
    const bool has_failed = ended.status >= 400;
    struct tally_row *row = find_or_add(tally, &ended, rows_max / 8 * (has_failed ? 5 : 2));
    ended.tenant.length = 0;
    row = row != NULL ? row : find_or_add(tally, &ended, rows_max / 8 * (has_failed ? 7 : 6));
    ended.model.length = 0;
    row = row != NULL ? row : find_or_add(tally, &ended, rows_max);
    if (row == NULL) {
        return; /* there are not that many error codes */
    }
    const uint64_t slot = now_us / SLOT_US;
    for (uint64_t i = 1; i <= SLOTS && row->newest + i <= slot; i++) {
        row->counts[(row->newest + i) % SLOTS] = 0;
    }
    row->newest = slot;
    row->counts[slot % SLOTS] += (uint32_t)MIN_OF(ended.count, (uint64_t)(UINT32_MAX - row->counts[slot % SLOTS]));
}

void tally_prune(struct tally *tally, uint64_t now_us)
{
    for (size_t i = tally->rows.count; i-- > 0;) {
        struct tally_row *row = tally->rows.items[i];
        if (row->newest + SLOTS <= now_us / SLOT_US) {
            mem_free(map_remove(&tally->by_name, bytes_of(row->name, row->name_bytes)));
            tally->rows.items[i] = tally->rows.items[--tally->rows.count];
        }
    }
}

struct proto_request_count *tally_tell(const struct tally *tally, uint64_t now_us, size_t *count)
{
    struct proto_request_count *all = mem_new_array(struct proto_request_count, tally->rows.count);
    *count = 0;
    for (size_t i = 0; i < tally->rows.count; i++) {
        const struct tally_row *row = tally->rows.items[i];
        struct cursor name = cursor_of(bytes_of(row->name, row->name_bytes));
        struct proto_request_count *one = &all[*count];
        one->status = cursor_u16le(&name);
        one->model = cursor_take(&name, cursor_u8(&name));
        one->tenant = cursor_take(&name, cursor_u8(&name));
        one->code = cursor_take(&name, cursor_u8(&name));
        for (uint64_t slot = MAX_OF(now_us / SLOT_US, row->newest) + 1; slot <= row->newest + SLOTS; slot++) {
            one->count += row->counts[slot % SLOTS];
        }
        *count += one->count > 0;
    }
    return all;
}
