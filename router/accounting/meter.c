/* meter: see meter.h. */
#include "router/accounting/meter.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/log.h"
#include "proto/people.h"
#include "proto/settings.h"

enum { SEAL_US = 1000000, HURRY_US = 200000 };

static struct bytes name_of(const struct book_whose *whose)
{
    return bytes_of(whose, sizeof(*whose));
}

static void index_rows(struct meter *meter)
{
    struct book_batch *batch = book_open_batch(meter->book);
    map_free(&meter->rows);
    map_init(&meter->rows, BOOK_ROWS);
    for (size_t i = 0; i < batch->rows_count; i++) {
        CHECK(map_put(&meter->rows, name_of(&batch->rows[i].whose), &batch->rows[i]) == STATUS_OK);
    }
}

void meter_open(struct meter *meter, struct book *book)
{
    *meter = (struct meter){.book = book};
    map_init(&meter->rows, BOOK_ROWS);
    list_init(&meter->guesses);
    totals_init(&meter->totals);
    index_rows(meter);
}

void meter_close(struct meter *meter)
{
    map_free(&meter->rows);
    totals_free(&meter->totals);
}

static void take_text(char *to, size_t to_size, struct bytes text)
{
    const size_t length = MIN_OF(text.length, to_size - 1);
    memset(to, 0, to_size);
    if (length > 0) {
        memcpy(to, text.data, length);
    }
}

void meter_key_id(const struct proto_view_key *key, char out[METER_KEY_ID_BYTES])
{
    if (key->id.length > 0) {
        take_text(out, METER_KEY_ID_BYTES, key->id);
    } else {
        crypto_hex(out, key->hash.data, (METER_KEY_ID_BYTES - 1) / 2);
    }
}

void meter_admit(struct meter_account *account, const struct view_caller *caller, const struct proto_view_model *model)
{
    *account = (struct meter_account){.price_input = model->price_input,
                                      .price_cached = model->price_cached,
                                      .price_output = model->price_output,
                                      .price_pinned = model->price_pinned};
    take_text(account->whose.tenant, sizeof(account->whose.tenant), caller->tenant->name);
    take_text(account->whose.model, sizeof(account->whose.model), model->name);
    meter_key_id(caller->key, account->whose.key);
}

void meter_name_alias(struct meter_account *account, const char *alias)
{
    account->whose.alias_mark = alias[0] != '\0' ? people_alias_mark(bytes_of_text(alias)) : 0;
}

void meter_defer(struct meter_account *account, const struct proto_view_model *model, struct book_row *aside)
{
    account->price_input = settings_batch_price(model, model->price_input);
    account->price_cached = settings_batch_price(model, model->price_cached);
    account->price_output = settings_batch_price(model, model->price_output);
    account->price_pinned = settings_batch_price(model, model->price_pinned);
    account->aside = aside;
}

/* ---- rows */

static struct book_row *find_or_add(struct meter *meter, const struct book_whose *whose, size_t rows_max)
{
    struct book_row *row = map_get(&meter->rows, name_of(whose));
    if (row == NULL && (row = book_add(meter->book, whose, rows_max)) != NULL) {
        CHECK(map_put(&meter->rows, name_of(&row->whose), row) == STATUS_OK);
    }
    return row;
}

static void enter_guess(struct meter *meter, struct meter_account *account, struct book_row *row)
{
    if (row != NULL) {
        row->cached_tokens += account->guess.tokens;
        row->amount = saturating_add(row->amount, account->guess.surcharge);
        account->guess_row = row;
        list_push_back(&meter->guesses, &account->node);
    }
}

static void withdraw_guess(struct meter_account *account)
{
    struct book_row *row = account->guess_row;
    if (row != NULL) {
        row->cached_tokens -= account->guess.tokens;
        row->amount -= row->amount < UINT64_MAX ? account->guess.surcharge : 0;
        account->guess_row = NULL;
        list_remove(&account->node);
    }
}

/* A kill in the middle of this loses the guesses; it never counts one twice. */
static void seal(struct meter *meter)
{
    struct list moving;
    if (!book_may_seal(meter->book)) {
        return;
    }
    list_init(&moving);
    LIST_FOR_EACH (node, &meter->guesses) {
        withdraw_guess(LIST_ENTRY(node, struct meter_account, node));
        list_push_back(&moving, node);
    }
    CHECK(book_seal(meter->book));
    index_rows(meter);
    LIST_FOR_EACH (node, &moving) {
        struct meter_account *account = LIST_ENTRY(node, struct meter_account, node);
        list_remove(node);
        enter_guess(meter, account, find_or_add(meter, &account->whose, METER_GUESS_ROWS));
    }
}

/* The book is full: the finest row that there is room for. The last one takes whatever comes. */
static struct book_row *coarse_row(struct meter *meter, struct book_whose whose)
{
    const struct book_batch *batch = book_open_batch(meter->book);
    if (meter->coarse != batch->number) {
        meter->coarse = batch->number;
        LOG_W("router", "usage_coarse", "batch=%" PRIu64 " taken=%" PRIu64, batch->number, meter->book->head.taken);
    }
    memset(whose.key, 0, sizeof(whose.key));
    whose.alias_mark = 0;
    struct book_row *row = find_or_add(meter, &whose, BOOK_ROWS / 8 * 7);
    if (row == NULL) {
        memset(whose.model, 0, sizeof(whose.model));
        row = find_or_add(meter, &whose, BOOK_ROWS - 1);
    }
    if (row == NULL) {
        memset(whose.tenant, 0, sizeof(whose.tenant));
        row = find_or_add(meter, &whose, BOOK_ROWS);
    }
    return row != NULL ? row : &book_open_batch(meter->book)->rows[BOOK_ROWS - 1];
}

static struct book_row *row_of(struct meter *meter, struct meter_account *account, uint64_t hour)
{
    enum { FINE_ROWS_MAX = BOOK_ROWS / 4 * 3 };
    if (account->aside != NULL) {
        if (account->total == NULL) {
            account->whose.hour = hour;
            account->total = &meter->unseen;
            *account->aside = (struct book_row){.whose = account->whose, .requests = 1};
        }
        return account->aside;
    }
    if (account->total != NULL && account->batch == meter->book->head.open) {
        return account->row;
    }
    const bool is_new = account->total == NULL;
    if (is_new) {
        account->whose.hour = hour;
        account->total = totals_of(&meter->totals, account->whose.tenant, account->whose.model);
    }
    struct book_row *row = find_or_add(meter, &account->whose, FINE_ROWS_MAX);
    if (row == NULL) {
        seal(meter);
        row = find_or_add(meter, &account->whose, FINE_ROWS_MAX);
    }
    account->row = row != NULL ? row : coarse_row(meter, account->whose);
    account->batch = meter->book->head.open;
    account->row->requests += is_new && !account->is_known;
    return account->row;
}

/* ---- what is counted */

static void add_amount(uint64_t *sum, uint64_t amount)
{
    *sum = __builtin_add_overflow(*sum, amount, sum) ? UINT64_MAX : *sum;
}

static void charge(struct book_row *row, struct meter_account *account, uint64_t tokens, uint64_t price)
{
    uint64_t amount;
    if (__builtin_mul_overflow(tokens, price, &amount)) {
        amount = UINT64_MAX;
    }
    add_amount(&row->amount, amount);
    add_amount(&account->total->amount, amount);
    add_amount(&account->amount, amount);
}

uint64_t meter_surcharge(const struct meter_account *account, uint64_t tokens, uint64_t cached)
{
    CHECK(cached <= tokens);
    return account->price_input >= account->price_cached
               ? saturating_multiply(tokens - cached, account->price_input - account->price_cached)
               : saturating_multiply(cached, account->price_cached - account->price_input);
}

static struct book_row *add_input(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t tokens)
{
    struct book_row *row = row_of(meter, account, hour);
    row->input_tokens += tokens;
    charge(row, account, tokens, MIN_OF(account->price_input, account->price_cached));
    account->total->input += tokens;
    return row;
}

static void add_cached(struct book_row *row, struct meter_account *account, struct meter_cached cached)
{
    row->cached_tokens += cached.tokens;
    charge(row, account, 1, cached.surcharge);
    account->total->cached += cached.tokens;
}

void meter_input(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t tokens, uint64_t cached)
{
    add_cached(add_input(meter, account, hour, tokens), account,
               (struct meter_cached){cached, meter_surcharge(account, tokens, cached)});
}

void meter_guess_input(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t tokens,
                       uint64_t cached)
{
    struct book_row *row = add_input(meter, account, hour, tokens);
    withdraw_guess(account);
    account->guess.tokens += cached;
    add_amount(&account->guess.surcharge, meter_surcharge(account, tokens, cached));
    enter_guess(meter, account, account->aside == NULL ? row : NULL);
}

void meter_advance(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t amount)
{
    struct book_row *row = row_of(meter, account, hour);
    withdraw_guess(account);
    add_amount(&account->guess.surcharge, amount);
    enter_guess(meter, account, row);
}

void meter_settle(struct meter *meter, struct meter_account *account, struct meter_cached cached)
{
    struct book_row *row = row_of(meter, account, account->whose.hour);
    withdraw_guess(account);
    account->guess = (struct meter_cached){0};
    add_cached(row, account, cached);
}

void meter_output(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t tokens)
{
    struct book_row *row = row_of(meter, account, hour);
    row->output_tokens += tokens;
    charge(row, account, tokens, account->price_output);
    account->total->output += tokens;
}

void meter_pins(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t token_hours)
{
    struct book_row *row = row_of(meter, account, hour);
    book_row_add(row, &(struct book_row){.pinned_token_hours = token_hours & BOOK_PINNED_MASK});
    charge(row, account, token_hours, account->price_pinned);
    account->total->pinned_hours += token_hours;
}

void meter_add(struct meter *meter, const struct proto_usage_row *row)
{
    struct meter_account account = {.is_known = true, .whose.alias_mark = (uint32_t)row->alias_mark};
    const struct book_row more = {.requests = row->requests,
                                  .input_tokens = row->input_tokens,
                                  .cached_tokens = row->cached_tokens,
                                  .output_tokens = row->output_tokens,
                                  .pinned_token_hours = row->pinned_token_hours & BOOK_PINNED_MASK,
                                  .amount = row->amount};
    take_text(account.whose.tenant, sizeof(account.whose.tenant), row->tenant);
    take_text(account.whose.key, sizeof(account.whose.key), row->key);
    take_text(account.whose.model, sizeof(account.whose.model), row->model);
    book_row_add(row_of(meter, &account, row->hour), &more);
    account.total->input += row->input_tokens;
    account.total->cached += row->cached_tokens;
    account.total->output += row->output_tokens;
    account.total->pinned_hours += row->pinned_token_hours;
    add_amount(&account.total->amount, row->amount);
}

/* ---- batches */

uint64_t meter_tick(struct meter *meter, uint64_t now_us, bool hurry)
{
    if (now_us - meter->looked_us < (hurry ? HURRY_US : SEAL_US)) {
        return 0;
    }
    meter->looked_us = now_us;
    if (book_next(meter->book) == 0) {
        seal(meter);
    }
    return book_next(meter->book);
}

bool meter_is_settled(const struct meter *meter)
{
    const struct book_head *head = &meter->book->head;
    return head->taken + 1 == head->open && meter->book->batches[head->open % BOOK_BATCHES].rows_count == 0;
}
