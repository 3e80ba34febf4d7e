/* figures: see figures.h. */
#include "cli/optimise/figures.h"

#include <stdio.h>

#include "base/amounts.h"
#include "base/os/terminal.h"
#include "cli/common/table.h"

enum { COLUMNS = 7, CELL_BYTES = 64 };

static void print_perplexity(char out[CELL_BYTES], struct compare_mean mean)
{
    (void)snprintf(out, CELL_BYTES, mean.value < 1e4 ? "%.3f ± %.3f" : "%.3g ± %.2g", mean.value, mean.error);
}

void figures_print(const struct figures_row *rows, size_t count, bool has_reference)
{
    struct table *table = table_headed(has_reference ? "TEXT|#TOKENS|#PERPLEXITY|#REFERENCE|#KL|#KL P99|#TOP-1"
                                                     : "TEXT|#TOKENS|#PERPLEXITY");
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
        TABLE_ROW(table, rows[i].name, cells[1], cells[2], cells[3], cells[4], cells[5], cells[6]);
    }
    table_print_as(table, &(struct table_look){.width = terminal_columns(stdout, 0)}, stdout);
    table_free(table);
}

static void write_mean(const char *key, const char *error_key, struct compare_mean mean, struct json_writer *json)
{
    json_add_significant(json, key, mean.value, 8);
    json_add_significant(json, error_key, mean.error, 4);
}

static void write_members(const struct compare_figures *figures, bool has_reference, struct json_writer *json)
{
    json_add_count(json, "tokens", figures->tokens);
    write_mean("perplexity", "perplexity_error", figures->perplexity, json);
    if (has_reference) {
        write_mean("reference_perplexity", "reference_perplexity_error", figures->reference_perplexity, json);
        write_mean("kl", "kl_error", figures->kl, json);
        json_add_significant(json, "kl_p99", figures->kl_p99, 6);
        write_mean("top1", "top1_error", figures->top1, json);
    }
}

void figures_write(const struct compare_figures *all, const struct figures_row *rows, size_t count, bool has_reference,
                   struct json_writer *json)
{
    write_members(all, has_reference, json);
    json_begin_array(json, "texts");
    for (size_t i = 0; i < count; i++) {
        json_begin_object(json, NULL);
        write_members(&rows[i].figures, has_reference, json);
        json_add_text(json, "name", rows[i].name);
        json_end(json);
    }
    json_end(json);
}
