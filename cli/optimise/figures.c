/* figures: see figures.h. */
#include "cli/optimise/figures.h"

#include <stdio.h>

#include "base/json/json.h"
#include "base/os/terminal.h"
#include "cli/common/amounts.h"
#include "cli/common/table.h"

enum { COLUMNS = 7, CELL_BYTES = 64 };

static void print_perplexity(char out[CELL_BYTES], struct compare_mean mean)
{
    (void)snprintf(out, CELL_BYTES, mean.value < 1e4 ? "%.3f ± %.3f" : "%.3g ± %.2g", mean.value, mean.error);
}

void figures_print(const struct figures_row *rows, size_t count, bool has_reference)
{
    struct table *table = table_new(has_reference ? COLUMNS : 3);
    table_add(table, (const char *[]){"TEXT", "TOKENS", "PERPLEXITY", "REFERENCE", "KL", "KL P99", "TOP-1"});
    for (size_t i = 0; i < count; i++) {
        const struct compare_figures *figures = &rows[i].figures;
        char cells[COLUMNS][CELL_BYTES];
        amounts_count(figures->tokens, cells[1]);
        print_perplexity(cells[2], figures->perplexity);
        print_perplexity(cells[3], figures->reference_perplexity);
        const int digits = figures->kl.value < 0.001 ? 6 : 4;
        (void)snprintf(cells[4], CELL_BYTES, "%.*f ± %.*f", digits, figures->kl.value, digits, figures->kl.error);
        (void)snprintf(cells[5], CELL_BYTES, "%.*f", digits - 1, figures->kl_p99);
        (void)snprintf(cells[6], CELL_BYTES, "%.1f ± %.1f %%", 100 * figures->top1.value, 100 * figures->top1.error);
        table_add(table, (const char *[]){rows[i].name, cells[1], cells[2], cells[3], cells[4], cells[5], cells[6]});
    }
    for (size_t column = 1; column < COLUMNS; column++) {
        table->is_number[column] = true;
    }
    table_print_as(table, &(struct table_look){.width = terminal_columns(stdout, 0)}, stdout);
    table_free(table);
}

static void write_mean(const char *name, struct compare_mean mean, struct buf *out)
{
    buf_printf(out, "\"%s\": %.8g, \"%s_error\": %.4g, ", name, mean.value, name, mean.error);
}

static void write_members(const struct compare_figures *figures, bool has_reference, struct buf *out)
{
    buf_printf(out, "\"tokens\": %zu, ", figures->tokens);
    write_mean("perplexity", figures->perplexity, out);
    if (has_reference) {
        write_mean("reference_perplexity", figures->reference_perplexity, out);
        write_mean("kl", figures->kl, out);
        buf_printf(out, "\"kl_p99\": %.6g, ", figures->kl_p99);
        write_mean("top1", figures->top1, out);
    }
}

void figures_write(const struct compare_figures *all, const struct figures_row *rows, size_t count, bool has_reference,
                   struct buf *out)
{
    write_members(all, has_reference, out);
    buf_append_text(out, "\"texts\": [");
    for (size_t i = 0; i < count; i++) {
        buf_append_text(out, i > 0 ? ", {" : "{");
        write_members(&rows[i].figures, has_reference, out);
        buf_append_text(out, "\"name\": ");
        json_write_text(out, rows[i].name);
        buf_append_u8(out, '}');
    }
    buf_append_text(out, "], ");
}
