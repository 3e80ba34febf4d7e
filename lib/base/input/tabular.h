/* tabular: the reader of CSV and its relatives, as spreadsheets, pandas, R and databases save them.
 *
 * The caller names the columns that it wants. The header is the first row that has them all, in any order and case, and its
 * separator (a comma, semicolon, tab, bar or blanks) is the whole file's. Quotes are those of RFC 4180. Titles above the
 * header, empty rows, rules, # comments, repeated headers, other columns and R's row names are passed over. A row that
 * begins with # is data if it has further cells, unless the first column is one of numbers.
 *
 * Numbers may have a decimal comma and separators of thousands. Where one could be read in two ways ("3.000"), the
 * file's other numbers decide; if they don't, it is an error. So is a row with more cells than the header: nothing shifts
 * silently. Errors are about the row that begins on `line`. Pure; linear in the text, which has no byte-order mark. */
#ifndef SHOAL_BASE_INPUT_TABULAR_H
#define SHOAL_BASE_INPUT_TABULAR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/json/json.h"
#include "base/status.h"

enum { TABULAR_COLUMNS_MAX = 32 /* that a caller wants */, TABULAR_TITLE_ROWS_MAX = 32 };

/* Only a TEXT keeps the blanks at its ends, if it is quoted. */
enum tabular_kind { TABULAR_TEXT, TABULAR_WORD, TABULAR_NUMBER, TABULAR_COUNT /* a whole number */ };
enum tabular_need { TABULAR_REQUIRED, TABULAR_OPTIONAL, TABULAR_ONE_OF /* the columns that are marked so */ };

struct tabular_column {
    const char *name; /* "ContextTokens" is also "context_tokens" and "Context Tokens" */
    enum tabular_kind kind;
    enum tabular_need need;
};

struct tabular {
    size_t line;       /* from 1 */
    struct buf others; /* the names of the header's other columns, each with a zero after it */
    struct bytes rest; /* of the text; between rows, the caller may move and extend it */
    size_t width;      /* of the header */
    char separator;
    struct tabular_passed {
        size_t count, first_line;
    } passed;       /* titles and comments so far */
    bool is_padded; /* blanks were cut off a cell of this row, or of the header before the first */
    bool is_cut;    /* this row has no line end, and is the first with too few cells */
    /* Private: */
    const struct tabular_column *columns;
    size_t columns_count;
    struct buf header;
    size_t rest_line, short_rows;
    char decimal_mark; /* 0: the file does not tell */
    bool begins_with_number;
    size_t places[TABULAR_COLUMNS_MAX];
    bool has_row_names;                /* rows have a cell in front that the header lacks */
    struct buf row;                    /* its cells, each with a zero after it */
    size_t cells_count, cells_written; /* without and with the empty ones at its end */
    const char *cells[TABULAR_COLUMNS_MAX];
};

/* NOT_FOUND: there is no header with these columns. Text and columns outlive the table, which is to be closed in any case. */
MUST_CHECK enum status tabular_open(struct tabular *table, struct bytes text, const struct tabular_column *columns,
                                    size_t count, struct error *error);
void tabular_close(struct tabular *table);
/* Goes to the next row. CLOSED: there is none. */
MUST_CHECK enum status tabular_next(struct tabular *table, struct error *error);

bool tabular_has(const struct tabular *table, size_t column);
/* A cell of that row, by its position in `columns`: valid UTF-8, without its quotes. */
const char *tabular_text(const struct tabular *table, size_t column);
/* NOT_FOUND: it is not a number. INVALID: it is ambiguous, or a TABULAR_COUNT that is not whole. */
MUST_CHECK enum status tabular_number(const struct tabular *table, size_t column, double *out, struct error *error);
/* A list or an object, as JSON or as pandas writes one: ['a', None]. */
MUST_CHECK enum status tabular_json(const struct tabular *table, size_t column, struct json **out, struct error *error);

#endif
