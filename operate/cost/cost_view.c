/* operate/cost/cost_view.c: see cost_view.h. */
#include "operate/cost/cost_view.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/utc.h"
#include "operate/cost/cost_focus.h"
#include "operate/key_secret.h"
#include "operate/money.h"
#include "proto/capacity.h"

enum {
    LABELS_MAX = 4 * CAPACITY_KEYS,
    LABELS_BYTES_MAX = 64 << 20,
    ROW_BYTES_MAX = 64 << 10,
    CELL_BYTES = 128,
    NUMBERS = 6,              /* at most */
    TABLE_SHOWN_MAX = 1 << 18 /* a table is held in memory */
};

static const char *const heads[COST_COLUMNS] = {"HOUR", "DAY", "MONTH", "TENANT", "KEY", "NODE", "MODEL", "ALIAS"};

enum number { REQUESTS, INPUT, CACHED, OUTPUT, PINNED, HOURS, PER_MILLION, IDLE, AMOUNT };

struct cost_number {
    enum number kind;
    const char *head, *name;
    bool is_text; /* of JSON: money */
};

static const struct cost_number of_keys[] = {{REQUESTS, "REQS", "requests", false},
                                             {INPUT, "INPUT", "input_tokens", false},
                                             {CACHED, "CACHED", "cached_tokens", false},
                                             {OUTPUT, "OUTPUT", "output_tokens", false},
                                             {AMOUNT, "AMOUNT", "amount", true}};
static const struct cost_number with_pins[] = {{REQUESTS, "REQS", "requests", false},
                                               {INPUT, "INPUT", "input_tokens", false},
                                               {CACHED, "CACHED", "cached_tokens", false},
                                               {OUTPUT, "OUTPUT", "output_tokens", false},
                                               {PINNED, "PINNED TOK-H", "pinned_token_hours", false},
                                               {AMOUNT, "AMOUNT", "amount", true}};
static const struct cost_number of_nodes[] = {
    {HOURS, "HOURS", "hours", false},           {INPUT, "INPUT", "input_tokens", false},
    {OUTPUT, "OUTPUT", "output_tokens", false}, {PER_MILLION, "PER MTOK", "amount_per_million_tokens", true},
    {AMOUNT, "AMOUNT", "amount", true},         {IDLE, "IDLE", "idle_amount", true}};

void cost_labels_read(const struct proto_wanted *wanted, struct cost_labels *out)
{
    map_init(&out->by_id, LABELS_MAX);
    arena_init(&out->arena, LABELS_BYTES_MAX);
    for (size_t i = 0; i < wanted->keys_count; i++) {
        const struct proto_view_key *key = &wanted->keys[i];
        char id[KEY_ID_BYTES];
        key_secret_id_of(key, id);
        cost_labels_add(out, bytes_of_text(id), key->label);
    }
}

void cost_labels_add(struct cost_labels *labels, struct bytes id, struct bytes label)
{
    const bool is_new = label.length > 0 && map_get(&labels->by_id, id) == NULL && labels->by_id.count < LABELS_MAX;
    char *copy = is_new ? arena_strndup(&labels->arena, (const char *)label.data, label.length) : NULL;
    CHECK(copy == NULL || map_put(&labels->by_id, id, copy) == STATUS_OK);
}

void cost_labels_free(struct cost_labels *labels)
{
    map_free(&labels->by_id);
    arena_free(&labels->arena);
}

struct bytes cost_labels_find(const struct cost_labels *labels, struct bytes id)
{
    const char *label = map_get(&labels->by_id, id);
    return label != NULL ? bytes_of_text(label) : (struct bytes){0};
}

/* "2026-12-23T21:00:00Z", and no more of it than the hour, day or month. */
static const char *write_time(enum cost_column column, uint64_t begin_s, char out[UTC_BYTES])
{
    (void)utc_text(begin_s, out);
    if (column != COST_HOUR) {
        out[column == COST_DAY ? strlen("2026-12-23") : strlen("2026-12")] = '\0';
    }
    return out;
}

/* A row's text in a column; times are written to `room`. */
static struct bytes text_of(const struct cost_row *row, enum cost_column column, char room[UTC_BYTES])
{
    return column < COST_TENANT ? bytes_of_text(write_time(column, row->begin_s, room)) : row->names[column];
}

/* "0.517": rounded, so that a whole hour of a clock that was corrected is one. */
static void write_hours(uint64_t us, char out[MONEY_BYTES])
{
    static const uint64_t thousandth_us = 3600000;
    const uint64_t thousandths = us / thousandth_us + (us % thousandth_us >= thousandth_us / 2);
    snprintf(out, MONEY_BYTES, "%" PRIu64 ".%03u", thousandths / 1000, (unsigned)(thousandths % 1000));
}

/* What a million tokens have cost, to four decimals. Empty: there were none. */
static void write_per_million(const struct cost_numbers *sum, char out[MONEY_BYTES])
{
    static const uint64_t unit = 1000000; /* 10⁻⁴ in 10⁻¹⁰ */
    const uint64_t tokens = sum->input_tokens + sum->output_tokens;
    const double each = tokens > 0 ? (double)sum->amount / (double)tokens : 0; /* in 10⁻¹⁰, so a million in 10⁻⁴ */
    out[0] = '\0';
    if (tokens > 0 && each < (double)(UINT64_MAX / unit)) {
        (void)money_write((uint64_t)(each + 0.5) * unit, 0, out);
    }
}

static void write_numbers(const struct cost_view *view, const struct cost_numbers *sum, char out[NUMBERS][MONEY_BYTES])
{
    const uint64_t counts[] = {sum->requests, sum->input_tokens, sum->cached_tokens, sum->output_tokens,
                               sum->pinned_token_hours};
    for (size_t i = 0; i < view->numbers_count; i++) {
        const enum number kind = view->numbers[i].kind;
        if (kind <= PINNED) {
            snprintf(out[i], MONEY_BYTES, "%" PRIu64, counts[kind]);
        } else if (kind == HOURS) {
            write_hours(sum->node_us, out[i]);
        } else if (kind == PER_MILLION) {
            write_per_million(sum, out[i]);
        } else {
            (void)money_write(kind == IDLE ? sum->idle_amount : sum->amount, 0, out[i]);
        }
    }
}

static void flush_text(struct cost_view *view)
{
    const struct buf *text = &view->text.text;
    if (text->length > 0) {
        view->sink.text(view->sink.context, buf_bytes(text));
    }
    buf_clear(&view->text.text);
}

/* Table. */

static void add_cells(struct cost_view *view, const char *const *names, const struct cost_numbers *sum)
{
    char numbers[NUMBERS][MONEY_BYTES];
    const char *cells[COST_COLUMNS + NUMBERS];
    write_numbers(view, sum, numbers);
    memcpy(cells, names, view->by.count * sizeof(cells[0]));
    for (size_t i = 0; i < view->numbers_count; i++) {
        cells[view->by.count + i] = numbers[i][0] != '\0' ? numbers[i] : "-";
    }
    view->decimals = MAX_OF(view->decimals, MAX_OF(money_decimals(sum->amount), money_decimals(sum->idle_amount)));
    view->sink.cells(view, cells);
}

static void begin_table(struct cost_view *view)
{
    const size_t count = view->by.count;
    const char *cells[COST_COLUMNS + NUMBERS] = {0};
    for (size_t i = 0; i < count; i++) {
        cells[i] = heads[view->by.columns[i]];
    }
    for (size_t i = 0; i < view->numbers_count; i++) {
        cells[count + i] = view->numbers[i].head;
    }
    view->sink.cells(view, cells);
}

/* A node did so much for more models than the coordinators could tell apart. */
static bool is_sum_of_many(struct bytes model)
{
    return bytes_equal(model, BYTES_LITERAL("*"));
}

/* Without a model a node stood idle; everything else was too much to be told apart. */
static const char *nameless(const struct cost_view *view, enum cost_column column, struct bytes text)
{
    return column == COST_MODEL && text.length == 0 && cost_by_has(&view->by, COST_NODE) ? "(idle)" : "-";
}

static void add_to_table(struct cost_view *view, const struct cost_row *row)
{
    char texts[COST_COLUMNS][CELL_BYTES], room[UTC_BYTES];
    const char *names[COST_COLUMNS];
    for (size_t i = 0; i < view->by.count; i++) {
        const enum cost_column column = view->by.columns[i];
        struct bytes text = text_of(row, column, room);
        const struct bytes label = column == COST_KEY ? cost_labels_find(view->labels, text) : (struct bytes){0};
        text = label.length > 0 ? label : text;
        text = text.length > 0 && !is_sum_of_many(text) ? text : bytes_of_text(nameless(view, column, text));
        snprintf(texts[i], CELL_BYTES, "%.*s", (int)text.length, (const char *)text.data);
        if (column == COST_HOUR) { /* "2026-12-23 21:00" */
            texts[i][strlen("2026-12-23")] = ' ';
            texts[i][strlen("2026-12-23 21:00")] = '\0';
        }
        names[i] = texts[i];
    }
    add_cells(view, names, &row->sum);
}

/* JSON. */

static void write_json_numbers(struct cost_view *view, const struct cost_numbers *sum)
{
    struct json_writer *json = &view->json;
    char numbers[NUMBERS][MONEY_BYTES];
    write_numbers(view, sum, numbers);
    for (size_t i = 0; i < view->numbers_count; i++) {
        const struct cost_number *number = &view->numbers[i];
        if (number->kind == PINNED && sum->pinned_token_hours == 0 && !view->prices_pins) {
            continue;
        }
        if (number->is_text) {
            json_add_optional(json, number->name, bytes_of_text(numbers[i]));
        } else {
            buf_append_text(json_add_raw(json, number->name), numbers[i]);
        }
    }
    json_end(json);
}

static void begin_json(struct cost_view *view)
{
    struct json_writer *json = &view->json;
    *json = json_writer_of(&view->text.text, JSON_SPACED);
    json_begin_object(json, NULL);
    json_add_time(json, "since", view->since_s);
    json_add_time(json, "until", view->until_s);
    json_begin_array(json, "rows");
}

static void add_to_json(struct cost_view *view, const struct cost_row *row)
{
    struct json_writer *json = &view->json;
    char room[UTC_BYTES];
    json_break(json, "\n ");
    json_begin_object(json, NULL);
    for (size_t i = 0; i < view->by.count; i++) {
        const enum cost_column column = view->by.columns[i];
        const struct bytes text = text_of(row, column, room);
        json_add_optional(json, cost_column_name(column), text);
        if (column == COST_KEY) {
            json_add_optional(json, "label", cost_labels_find(view->labels, text));
        }
    }
    write_json_numbers(view, &row->sum);
}

static void end_json(struct cost_view *view)
{
    struct json_writer *json = &view->json;
    json_end(json);
    json_break(json, "\n ");
    json_begin_object(json, "total");
    write_json_numbers(view, &view->total);
    if (view->scaling.count > 0) {
        json_break(json, "\n ");
        json_begin_array(json, "scaling");
        for (size_t i = 0; i < view->scaling.count; i++) {
            json_break(json, "\n ");
            cost_scaling_write_json(&view->scaling.models[i], json);
            flush_text(view);
        }
        json_end(json);
    }
    json_break(json, "\n ");
    json_add_optional(json, "missing", bytes_of_text(view->missing));
    json_end(json);
    buf_append_u8(json->out, '\n');
}

/* CSV. */

static void begin_csv(struct cost_view *view)
{
    for (size_t i = 0; i < view->by.count; i++) {
        csv_text(&view->text, bytes_of_text(cost_column_name(view->by.columns[i])));
        if (view->by.columns[i] == COST_KEY) {
            csv_text(&view->text, BYTES_LITERAL("label"));
        }
    }
    for (size_t i = 0; i < view->numbers_count; i++) {
        csv_text(&view->text, bytes_of_text(view->numbers[i].name));
    }
    csv_end_row(&view->text);
}

static void add_to_csv(struct cost_view *view, const struct cost_row *row)
{
    char numbers[NUMBERS][MONEY_BYTES], room[UTC_BYTES];
    for (size_t i = 0; i < view->by.count; i++) {
        const struct bytes text = text_of(row, view->by.columns[i], room);
        csv_text(&view->text, text);
        if (view->by.columns[i] == COST_KEY) {
            csv_text(&view->text, cost_labels_find(view->labels, text));
        }
    }
    write_numbers(view, &row->sum, numbers);
    for (size_t i = 0; i < view->numbers_count; i++) {
        csv_number(&view->text, numbers[i]);
    }
    csv_end_row(&view->text);
}

void cost_view_begin(struct cost_view *view)
{
    const bool is_by_node = cost_by_has(&view->by, COST_NODE);
    const bool has_pins = view->prices_pins || view->format == COST_JSON;
    view->numbers = is_by_node ? of_nodes : has_pins ? with_pins : of_keys;
    view->numbers_count = is_by_node ? COUNT_OF(of_nodes) : has_pins ? COUNT_OF(with_pins) : COUNT_OF(of_keys);
    buf_init(&view->text.text, ROW_BYTES_MAX);
    switch (view->format) {
    case COST_TABLE:
        begin_table(view);
        break;
    case COST_JSON:
        begin_json(view);
        break;
    case COST_CSV:
        begin_csv(view);
        break;
    case COST_FOCUS:
        cost_focus_head(&view->text);
        break;
    }
    flush_text(view);
}

enum status cost_view_add(struct cost_view *view, const struct cost_row *row, struct error *error)
{
    if (view->format == COST_TABLE && view->rows == TABLE_SHOWN_MAX) {
        return error_set(error, STATUS_LIMIT, "the table has more than %d rows: use -o csv, or group by less in --by",
                         TABLE_SHOWN_MAX);
    }
    const enum status status = cost_numbers_add(&view->total, &row->sum, error);
    if (status != STATUS_OK) {
        return status;
    }
    view->rows++;
    switch (view->format) {
    case COST_TABLE:
        add_to_table(view, row);
        break;
    case COST_JSON:
        add_to_json(view, row);
        break;
    case COST_CSV:
        add_to_csv(view, row);
        break;
    case COST_FOCUS:
        cost_focus_row(&view->text, row, cost_labels_find(view->labels, row->names[COST_KEY]), view->currency);
        break;
    }
    flush_text(view);
    return STATUS_OK;
}

void cost_view_end(struct cost_view *view, bool is_whole)
{
    if (is_whole && view->format == COST_TABLE) {
        add_cells(view, (const char *[COST_COLUMNS]){"total", "", "", "", "", "", "", ""}, &view->total);
    } else if (is_whole && view->format == COST_JSON) {
        end_json(view);
    }
    flush_text(view);
    if (view->sink.end != NULL) {
        view->sink.end(view, is_whole);
    }
    buf_free(&view->text.text);
    cost_scaling_free(&view->scaling);
}
