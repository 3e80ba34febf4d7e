/* The meter and its book: sums survive a full book, a killed process, and coordinators that went back. */
#include "base/arena.h"
#include "base/mem.h"
#include "proto/proto.h"
#include "router/accounting/meter.h"
#include "tests/unit/router/support.h"

static const uint8_t id[BOOK_ID_BYTES] = {1, 2, 3};

static struct book *new_book(void)
{
    struct book *book = mem_new(struct book);
    book_begin(book, id);
    return book;
}

static struct meter_account admit(const char *tenant, uint64_t key, uint64_t price)
{
    char key_id[METER_KEY_ID_BYTES];
    (void)snprintf(key_id, sizeof(key_id), "%012llx", (unsigned long long)key);
    const struct proto_view_key view_key = {.id = bytes_of_text(key_id)};
    const struct proto_view_tenant view_tenant = {.name = bytes_of_text(tenant)};
    const struct view_caller caller = {.key = &view_key, .tenant = &view_tenant};
    const struct proto_view_model model = {.name = BYTES_LITERAL("m"), .price_input = price, .price_output = price};
    struct meter_account account;
    meter_admit(&account, &caller, &model);
    return account;
}

static uint64_t sum_output(const struct book *book)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < BOOK_BATCHES; i++) {
        for (size_t j = 0; j < book->batches[i].rows_count; j++) {
            sum += book->batches[i].rows[j].output_tokens;
        }
    }
    return sum;
}

static void a_full_book_loses_no_token(void **state)
{
    (void)state;
    enum { KEYS = BOOK_ROWS * BOOK_BATCHES + 1000 };
    struct book *book = new_book();
    struct meter meter;
    meter_open(&meter, book);
    for (uint64_t i = 0; i < KEYS; i++) {
        char tenant[24];
        (void)snprintf(tenant, sizeof(tenant), "t%llu", (unsigned long long)i);
        struct meter_account account = admit(tenant, i, 1);
        meter_output(&meter, &account, 5, 1);
        meter_output(&meter, &account, 6, 1); /* it stays in its hour */
        assert_int_equal(account.whose.hour, 5);
    }
    assert_int_equal(sum_output(book), 2 * KEYS);
    assert_int_equal(book->head.open, BOOK_BATCHES);
    assert_true(book_is_sound(book));
    assert_string_equal(book_open_batch(book)->rows[BOOK_ROWS - 1].whose.tenant, "");
    meter_close(&meter);
    mem_free(book);
}

static void a_killed_process_is_taken_up_where_it_was(void **state)
{
    (void)state;
    struct book *book = new_book();
    struct meter meter;
    meter_open(&meter, book);
    struct meter_account account = admit("t", 1, 1);
    meter_input(&meter, &account, 5, 7, 2);
    meter_close(&meter); /* nothing is written by that */
    assert_true(book_is_sound(book));
    meter_open(&meter, book);
    account = admit("t", 1, 1);
    meter_output(&meter, &account, 5, 3);
    const struct book_batch *batch = book_open_batch(book);
    assert_int_equal(batch->rows_count, 1); /* the same row */
    assert_int_equal(batch->rows[0].requests, 2);
    assert_int_equal(batch->rows[0].input_tokens, 7);
    assert_int_equal(batch->rows[0].output_tokens, 3);
    /* Killed in the middle of book_seal: the next batch is prepared, but not open. */
    book->batches[2].number = 2;
    assert_true(book_is_sound(book));
    assert_true(book_seal(book));
    assert_int_equal(book->head.open, 2);
    meter_close(&meter);
    mem_free(book);
}

static void count_batches(struct meter *meter, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        struct meter_account account = admit("t", meter->book->head.open, 1);
        meter_output(meter, &account, 5, 1);
        assert_true(book_seal(meter->book));
    }
}

static uint64_t oldest_of(const struct book *book, uint64_t number)
{
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, 1 << 20);
    assert_int_equal(book_report(book, number, "r1", &frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    assert_int_equal(message.any.usage_report.number, number);
    const uint64_t oldest = message.any.usage_report.oldest;
    arena_free(&arena);
    buf_free(&frame);
    return oldest;
}

static void restored_coordinators_get_what_they_lack(void **state)
{
    (void)state;
    struct book *book = new_book();
    struct meter meter;
    meter_open(&meter, book);
    count_batches(&meter, 10);
    assert_int_equal(book_next(book), 1);
    assert_true(book_taken(book, 10));
    assert_int_equal(book_next(book), 0);
    count_batches(&meter, 10); /* the places of the first ones are taken */
    assert_true(book_taken(book, 2));
    const uint64_t next = book_next(book);
    assert_int_equal(next, 21 - BOOK_BATCHES + 1);
    assert_int_equal(oldest_of(book, next), next);
    assert_int_equal(oldest_of(book, next + 3), next);
    book->batches[(next + 1) % BOOK_BATCHES].rows[0].amount ^= 1; /* a power failure */
    assert_true(book_taken(book, next));
    assert_int_equal(book_next(book), next + 2);
    assert_int_equal(oldest_of(book, next + 2), next + 2);
    assert_false(book_taken(book, 30)); /* of an older copy of the book */
    meter_close(&meter);
    mem_free(book);
}

static void amounts_stop_at_their_maximum(void **state)
{
    (void)state;
    struct book *book = new_book();
    struct meter meter;
    meter_open(&meter, book);
    struct meter_account account = admit("t", 1, UINT64_MAX / 2);
    for (int i = 0; i < 3; i++) {
        meter_output(&meter, &account, 5, 1);
    }
    assert_true(book_open_batch(book)->rows[0].amount == UINT64_MAX);
    meter_output(&meter, &account, 5, 3);
    assert_true(book_open_batch(book)->rows[0].amount == UINT64_MAX);
    meter_close(&meter);
    mem_free(book);
}

static void a_damaged_book_is_none(void **state)
{
    (void)state;
    struct book *book = new_book();
    assert_true(book_is_sound(book));
    book->batches[1].rows_count = BOOK_ROWS + 1;
    assert_false(book_is_sound(book));
    book->batches[1].rows_count = 1;
    memset(book->batches[1].rows[0].whose.tenant, 'x', sizeof(book->batches[1].rows[0].whose.tenant));
    assert_false(book_is_sound(book));
    book_begin(book, id);
    book->head.taken = 1;
    assert_false(book_is_sound(book));
    memset(book, 0, sizeof(*book));
    assert_false(book_is_sound(book));
    mem_free(book);
}

static void many_tenants_share_a_series(void **state)
{
    (void)state;
    struct totals totals;
    totals_init(&totals);
    for (int i = 0; i < TOTALS_MAX + 5; i++) {
        char tenant[16];
        (void)snprintf(tenant, sizeof(tenant), "t%d", i);
        totals_of(&totals, tenant, "a\"b")->output++;
    }
    totals_of(&totals, "t0", "a\"b")->amount = 12500000000;
    struct buf page;
    buf_init(&page, 1 << 20);
    totals_print(&totals, &page);
    assert_non_null(strstr(buf_text(&page), "{tenant=\"other\",model=\"other\",type=\"output\"} 5\n"));
    assert_non_null(strstr(buf_text(&page), "{tenant=\"t0\",model=\"a\\\"b\",type=\"output\"} 1\n"));
    assert_non_null(strstr(buf_text(&page), "shoal_cost_total{tenant=\"t0\",model=\"a\\\"b\"} 1.25\n"));
    buf_free(&page);
    totals_free(&totals);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_full_book_loses_no_token),
        cmocka_unit_test(a_killed_process_is_taken_up_where_it_was),
        cmocka_unit_test(restored_coordinators_get_what_they_lack),
        cmocka_unit_test(amounts_stop_at_their_maximum),
        cmocka_unit_test(a_damaged_book_is_none),
        cmocka_unit_test(many_tenants_share_a_series),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
