/* Fuzzes the reader of tables, with the unpacking and decoding before it and the values of its cells. Every row begins on a
 * later line than the one before, and a number that is taken is finite, and whole where it must be. */
#include <math.h>
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/input/source.h"
#include "base/input/tabular.h"
#include "base/input/value.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_rows(struct bytes text)
{
    static const struct tabular_column columns[] = {{"t", TABULAR_NUMBER, TABULAR_REQUIRED},
                                                    {"n", TABULAR_COUNT, TABULAR_REQUIRED},
                                                    {"x", TABULAR_TEXT, TABULAR_OPTIONAL}};
    struct tabular table;
    struct error error = {0};
    enum status status = tabular_open(&table, text, columns, COUNT_OF(columns), &error);
    for (size_t line = 1; status == STATUS_OK && (status = tabular_next(&table, &error)) == STATUS_OK;
         line = table.line) {
        double number;
        uint64_t count;
        struct value_time time;
        CHECK(table.line > line);
        CHECK(tabular_number(&table, 0, &number, &error) != STATUS_OK || isfinite(number));
        CHECK(tabular_number(&table, 1, &number, &error) != STATUS_OK || number == floor(number));
        CHECK(!value_per_minute(tabular_text(&table, 2), &count) || count <= VALUE_COUNT_MAX);
        CHECK(!value_time(tabular_text(&table, 2), &time) || (time.fraction >= 0 && time.fraction < 1.001));
    }
    CHECK(status == STATUS_CLOSED || error.text[0] != '\0');
    tabular_close(&table);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct source source;
    struct error error;
    if (source_open(&source, (struct source_config){.bytes = {data, size}, .bytes_max = 1 << 20}, &error) ==
        STATUS_OK) {
        check_rows(source.text);
    }
    source_close(&source);
    return 0;
}
