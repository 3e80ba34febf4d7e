/* cli/tenants/cost_print.c: see cost_print.h. */
#include "cli/tenants/cost_print.h"

#include <inttypes.h>

#include "base/mem.h"
#include "cli/common/table.h"

struct printer {
    FILE *to;
    size_t columns;
    struct table *table;
};

static void print_text(void *context, struct bytes text)
{
    (void)fwrite(text.data, 1, text.length, ((struct printer *)context)->to);
}

static void add_cells(const struct cost_view *view, const char *const *cells)
{
    struct printer *printer = view->sink.context;
    if (printer->table == NULL) {
        printer->table = table_new(view->by.count + view->numbers_count);
        for (size_t i = 0; i < printer->table->columns; i++) {
            printer->table->is_number[i] = i >= view->by.count;
            printer->table->is_whole[i] = i < view->by.count && view->by.columns[i] < COST_TENANT;
        }
    }
    table_add(printer->table, cells);
}

static void print_scaling(const struct cost_scaling *scaling, size_t columns, FILE *to)
{
    struct table *table = table_headed("MODEL|#PEAK|#MEAN|#REPLICA HOURS|#AT PEAK SIZE|#SAVED|#AMOUNT SAVED");
    for (size_t n = 0; n < scaling->count; n++) {
        const struct cost_size *size = &scaling->models[n];
        TABLE_ROW(table, size->model, table_cell(table, "%" PRIu64, size->peak),
                  table_cell(table, "%.1f", size->replica_s / size->seconds),
                  table_cell(table, "%.3f", size->replica_s / 3600),
                  table_cell(table, "%.3f", cost_size_at_peak_s(size) / 3600),
                  table_cell(table, "%.0f%%", 100 * cost_size_saved_share(size)),
                  size->amount > 0 ? cost_size_write_saved(size, (char[MONEY_BYTES]){0}) : "-");
    }
    (void)fputs("\nSaved by scaling, against each model's peak size:\n", to);
    table_print_as(table, &(struct table_look){.width = columns, .all_give_way = true}, to);
    table_free(table);
}

/* Amounts get equally many decimals, so that their points are below each other. */
static void print_table(const struct cost_view *view, const struct printer *printer)
{
    struct table *table = printer->table;
    const size_t amounts = cost_by_has(&view->by, COST_NODE) ? 2 : 1; /* the last columns */
    for (size_t i = amounts; i < amounts * table->rows; i++) {
        char **cell = &table->cells[i / amounts][table->columns - 1 - i % amounts], padded[MONEY_BYTES];
        const size_t length = strlen(*cell), whole = strcspn(*cell, ".") + 1 + view->decimals;
        (void)snprintf(padded, sizeof(padded), "%s%.*s", *cell, (int)(whole - length), "0000000000");
        mem_free(*cell);
        *cell = mem_strdup(padded);
    }
    table_print_as(table, &(struct table_look){.width = printer->columns, .all_give_way = true}, printer->to);
    if (view->scaling.count > 0) {
        print_scaling(&view->scaling, printer->columns, printer->to);
    }
}

static void end(const struct cost_view *view, bool is_whole)
{
    struct printer *printer = view->sink.context;
    if (printer->table != NULL) {
        if (is_whole) {
            print_table(view, printer);
        }
        table_free(printer->table);
    }
    mem_free(printer);
}

struct cost_sink cost_print_to(FILE *to, size_t columns)
{
    struct printer *printer = mem_new(struct printer);
    *printer = (struct printer){.to = to, .columns = columns};
    return (struct cost_sink){printer, print_text, add_cells, end};
}
