/* tabular: see tabular.h. Rows are read twice: first for what they tell of the whole file, then for the caller. */
#include "base/input/tabular.h"

#include <ctype.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/input/input.h"

enum { NUMBER_BYTES = 64, RANK_CERTAIN = 4 };

static const size_t ABSENT = SIZE_MAX;
static const char DIGITS[] = "0123456789";

/* ---- rows -------------------------------------------------------------------------------------------------------- */

static void advance(struct tabular *table, size_t length)
{
    table->rest = bytes_of(table->rest.data + length, table->rest.length - length);
}

/* Passes `text` if it comes next. */
static bool take(struct tabular *table, const char *text)
{
    const bool is_there = table->rest.length > 0 && table->rest.data[0] == (uint8_t)text[0] &&
                          bytes_starts_with(table->rest, bytes_of_text(text));
    if (is_there) {
        advance(table, strlen(text));
    }
    return is_there;
}

static bool take_line_end(struct tabular *table)
{
    const bool is_there = take(table, "\r\n") || take(table, "\n") || take(table, "\r");
    table->rest_line += is_there;
    return is_there;
}

static void take_blanks(struct tabular *table)
{
    while (take(table, " ") || take(table, "\u00a0") || (table->separator != '\t' && take(table, "\t"))) {
    }
}

static bool is_at_line_end(const struct tabular *table)
{
    return table->rest.length == 0 || table->rest.data[0] == '\n' || table->rest.data[0] == '\r';
}

static bool is_at_cell_end(const struct tabular *table)
{
    return is_at_line_end(table) || table->rest.data[0] == (uint8_t)table->separator;
}

static void skip_line(struct tabular *table)
{
    while (!is_at_line_end(table)) {
        advance(table, 1);
    }
    (void)take_line_end(table);
}

static enum status read_quoted(struct tabular *table, struct error *error)
{
    while (!take(table, "\"") || bytes_starts_with(table->rest, BYTES_LITERAL("\""))) {
        if (table->rest.length == 0) {
            return error_set(error, STATUS_INVALID, "a quote is never closed");
        }
        if (take_line_end(table)) {
            buf_append_u8(&table->row, '\n');
        } else {
            buf_append_u8(&table->row, table->rest.data[0]);
            advance(table, 1);
        }
    }
    if (table->separator != ' ') {
        take_blanks(table);
    }
    return is_at_cell_end(table)
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "a cell goes on after its closing quote; inside quotes, write \"\"");
}

static struct bytes without_blanks(struct bytes text)
{
    const struct bytes wide = BYTES_LITERAL("\u00a0");
    while (bytes_starts_with(text = bytes_trim_start(text, " \t"), wide)) {
        text = bytes_of(text.data + wide.length, text.length - wide.length);
    }
    while (bytes_ends_with(text = bytes_trim_end(text, " \t"), wide)) {
        text.length -= wide.length;
    }
    return text;
}

static enum status read_cell(struct tabular *table, struct error *error)
{
    struct bytes cell = table->rest;
    take_blanks(table);
    if (take(table, "\"")) {
        return read_quoted(table, error);
    }
    while (!is_at_cell_end(table)) {
        advance(table, 1);
    }
    cell.length -= table->rest.length;
    const struct bytes text = without_blanks(cell);
    table->is_padded |= text.length < cell.length;
    buf_append_bytes(&table->row, text);
    return STATUS_OK;
}

/* The cells of the next row; empty ones at its end don't count. */
static enum status read_row(struct tabular *table, struct error *error)
{
    const char separator[] = {table->separator, '\0'};
    table->is_padded = false;
    table->line = table->rest_line;
    table->cells_count = table->cells_written = 0;
    buf_clear(&table->row);
    do {
        const size_t begin = table->row.length;
        const enum status status = read_cell(table, error);
        if (status != STATUS_OK) {
            return status;
        }
        table->cells_written++;
        table->cells_count = table->row.length > begin ? table->cells_written : table->cells_count;
        buf_append_u8(&table->row, 0);
    } while (take(table, separator));
    table->is_cut = !take_line_end(table) && table->cells_written < table->width && table->short_rows == 0;
    return STATUS_OK;
}

static const char *next_cell(const char *cell)
{
    return cell + strlen(cell) + 1;
}

/* Empty, or a line of dashes as under a header. */
static bool is_filler(const struct tabular *table)
{
    const char *cell = buf_text(&table->row);
    for (size_t i = 0; i < table->cells_count; i++, cell = next_cell(cell)) {
        if (cell[strspn(cell, "-+=: ")] != '\0') {
            return false;
        }
    }
    return true;
}

static void note_passed(struct tabular_passed *passed, size_t line)
{
    passed->first_line = passed->count++ == 0 ? line : passed->first_line;
}

/* Passes a comment if one comes next. A prompt may begin with # too: "### Instruction". */
static bool take_comment(struct tabular *table)
{
    const struct bytes begin = table->rest;
    const size_t line = table->rest_line;
    if (begin.data[0] != '#' || table->header.data[0] == '#' || (begin.length > 1 && isalnum(begin.data[1]))) {
        return false;
    }
    bool is_data = false;
    if (!table->begins_with_number && table->separator != ' ') {
        const bool is_row = read_row(table, NULL) == STATUS_OK;
        const bool has_cells = table->cells_written >= table->width || !table->is_padded; /* prose has ", " */
        is_data =
            table->rest_line > line + is_row || (is_row && has_cells && (table->cells_count > 1 || table->width == 1));
        table->rest = begin;
        table->rest_line = line;
    }
    if (!is_data) {
        note_passed(&table->passed, line);
        skip_line(table);
    }
    return !is_data;
}

/* The next row that holds data. */
static enum status find_row(struct tabular *table, struct error *error)
{
    while (table->rest.length > 0) {
        const struct bytes begin = table->rest;
        if (take_line_end(table) || take_comment(table)) {
            continue;
        }
        const enum status status = read_row(table, error);
        if (status != STATUS_OK || !(is_filler(table) || bytes_starts_with(begin, buf_bytes(&table->header)))) {
            return status;
        }
    }
    return STATUS_CLOSED;
}

enum status tabular_next(struct tabular *table, struct error *error)
{
    const enum status status = find_row(table, error);
    if (status != STATUS_OK) {
        return status;
    }
    if (table->cells_count > table->width + table->has_row_names) {
        return error_set(error, STATUS_INVALID,
                         "the row has %zu cells, but the header has %zu; put a value that contains '%c' in quotes",
                         table->cells_count - table->has_row_names, table->width, table->separator);
    }
    for (size_t column = 0; column < table->columns_count; column++) {
        table->cells[column] = "";
    }
    table->short_rows += table->cells_written < table->width;
    const char *cell = buf_text(&table->row), *next = NULL;
    for (size_t i = 0; i < table->cells_count; i++, cell = next) {
        next = next_cell(cell);
        for (size_t column = 0; column < table->columns_count; column++) {
            if (table->places[column] == ABSENT || table->places[column] + table->has_row_names != i) {
                continue;
            }
            if (table->columns[column].kind != TABULAR_TEXT) {
                const struct bytes word = without_blanks(bytes_of_text(cell));
                table->row.data[word.data + word.length - table->row.data] = 0;
                cell = (const char *)word.data;
            }
            table->cells[column] = cell;
            if (input_check_utf8(bytes_of_text(cell), NULL) != STATUS_OK) {
                return error_set(error, STATUS_INVALID, "%s is not UTF-8; save the file as UTF-8, not in a code page",
                                 table->columns[column].name);
            }
        }
    }
    return STATUS_OK;
}

const char *tabular_text(const struct tabular *table, size_t column)
{
    CHECK(column < table->columns_count);
    return table->cells[column];
}

bool tabular_has(const struct tabular *table, size_t column)
{
    return table->places[column] != ABSENT;
}

/* ---- lists and objects ------------------------------------------------------------------------------------------- */

/* Writes the Python string that begins at `at` as JSON, and returns what follows it. */
static const char *convert_string(const char *at, struct buf *out)
{
    const char quote = *at++;
    buf_append_u8(out, '"');
    for (; *at != '\0' && *at != quote; at++) {
        const bool is_escaped = *at == '\\' && at[1] != '\0';
        at += is_escaped;
        if (is_escaped && *at == 'x') {
            buf_append_text(out, "\\u00");
        } else if (is_escaped && *at == 'U' && strncmp(at, "U00", 3) == 0 && strnlen(at, 9) == 9) {
            char digits[7];
            const unsigned long point =
                strtoul(bytes_to_text(digits, sizeof(digits), bytes_of(at + 3, 6)), NULL, 16) - 0x10000;
            buf_printf(out, "\\u%04lx\\u%04lx", 0xd800 + (point >> 10 & 0x3ff), 0xdc00 + (point & 0x3ff));
            at += 8;
        } else {
            buf_append_text(out, *at == '"' || (is_escaped && *at != '\'') ? "\\" : "");
            buf_append_u8(out, (uint8_t)*at);
        }
    }
    buf_append_text(out, *at == quote ? "\"" : "");
    return at + (*at == quote);
}

enum status tabular_json(const struct tabular *table, size_t column, struct json **out, struct error *error)
{
    struct buf json;
    buf_init(&json, SIZE_MAX / 4);
    for (const char *at = tabular_text(table, column); *at != '\0';) {
        if (*at == '\'' || *at == '"') {
            at = convert_string(at, &json);
        } else if (strncmp(at, "None", 4) == 0) {
            buf_append_text(&json, "null");
            at += 4;
        } else {
            buf_append_u8(&json, (uint8_t)tolower((unsigned char)*at++)); /* True, False */
        }
        /* NumPy's arrays have no commas between their items. */
        const bool has_ended = strchr("}'\"", at[-1]) != NULL && bytes_is_blank(*at);
        const char *next = has_ended ? at + strspn(at, BYTES_BLANKS) : "";
        buf_append_text(&json, *next == '{' || *next == '\'' || *next == '"' ? "," : "");
    }
    const enum status status = input_json(buf_bytes(&json), out, error);
    if (status != STATUS_OK) {
        error_prefix(error, "the cell under %s", table->columns[column].name);
    }
    buf_free(&json);
    return status;
}

/* ---- numbers ----------------------------------------------------------------------------------------------------- */

/* The length of the separator of thousands at `at`, where `decimal_mark` is not one; 0: there is none. */
static size_t group_mark_length(const char *at, char decimal_mark)
{
    static const char *const marks[] = {".", ",", " ", "'", "_", "\u00a0", "\u202f", "\u2019"};
    for (size_t i = 0; i < COUNT_OF(marks); i++) {
        if (*at != decimal_mark && strncmp(at, marks[i], strlen(marks[i])) == 0) {
            return strlen(marks[i]);
        }
    }
    return 0;
}

/* As a file with that decimal mark would mean it. Groups of thousands have exactly three digits. */
static bool read_number(const char *text, char decimal_mark, double *out)
{
    char plain[NUMBER_BYTES], *end;
    const size_t sign = text[0] == '-' || text[0] == '+', first = strspn(text + sign, DIGITS);
    if (strlen(text) >= sizeof(plain)) {
        return false;
    }
    size_t length = sign + first;
    memcpy(plain, text, length);
    const char *at = text + length;
    const bool may_group = first >= 1 && first <= 3 && text[sign] != '0';
    for (size_t mark;
         may_group && (mark = group_mark_length(at, decimal_mark)) > 0 && strspn(at + mark, DIGITS) == 3;) {
        memcpy(plain + length, at + mark, 3);
        length += 3;
        at += mark + 3;
    }
    if (*at == decimal_mark) {
        plain[length++] = '.';
        at++;
    }
    memcpy(plain + length, at, strlen(at) + 1);
    *out = strtod(plain, &end);
    return at[strspn(at, "0123456789eE+-")] == '\0' && end != plain && *end == '\0' && isfinite(*out);
}

struct readings {
    bool has_point, has_comma; /* it is a number with that decimal mark, */
    double point, comma;       /* and then this one */
};

static struct readings readings_of(const char *text)
{
    struct readings readings = {0};
    readings.has_point = read_number(text, '.', &readings.point);
    readings.has_comma = read_number(text, ',', &readings.comma);
    return readings;
}

static bool is_whole(double number)
{
    return floor(number) == number;
}

enum status tabular_number(const struct tabular *table, size_t column, double *out, struct error *error)
{
    const char *text = tabular_text(table, column), *name = table->columns[column].name;
    const bool is_count = table->columns[column].kind == TABULAR_COUNT;
    const struct readings readings = readings_of(text);
    if (!readings.has_point && !readings.has_comma) {
        return error_set(error, STATUS_NOT_FOUND, "%s is not a number: \"%.40s\"", name, text);
    }
    bool is_point = readings.has_point;
    if (readings.has_point && readings.has_comma && readings.point != readings.comma) {
        /* Programs write a decimal point and no groups. Spreadsheets that write semicolons have a decimal comma. */
        const bool has_point = strchr(text, '.') != NULL, has_semicolons = table->separator == ';';
        const bool is_usual = has_point ? !is_count || !has_semicolons : !is_count && has_semicolons;
        if (table->decimal_mark == 0 && !is_usual) {
            return error_set(error, STATUS_INVALID,
                             "%s: %s may be %.15g or %.15g; write it without a separator of thousands", name, text,
                             readings.point, readings.comma);
        }
        is_point = table->decimal_mark != 0 ? table->decimal_mark == '.' : has_point;
    }
    const double number = is_point ? readings.point : readings.comma;
    if (is_count && !is_whole(number)) {
        return error_set(error, STATUS_INVALID, "%s must be a whole number, not %s", name, text);
    }
    *out = number;
    return STATUS_OK;
}

/* ---- the whole file ---------------------------------------------------------------------------------------------- */

static bool is_called(const char *cell, const char *name)
{
    static const char ignored[] = " \t\n_-.#\u00a0";
    for (;; cell++, name++) {
        cell += strspn(cell, ignored);
        name += strspn(name, ignored);
        if (*name == '\0' || tolower((unsigned char)*cell) != tolower((unsigned char)*name)) {
            return *cell == *name;
        }
    }
}

/* Whether the row that was read is the header. NOT_FOUND: no; *found says how many of the columns it has. */
static enum status match_header(struct tabular *table, size_t *found, const char **missing, struct error *error)
{
    const char *twice = NULL, *choice = NULL;
    bool has_choice = false;
    *found = 0;
    *missing = NULL;
    for (size_t column = 0; column < table->columns_count; column++) {
        const struct tabular_column *wanted = &table->columns[column];
        const char *cell = buf_text(&table->row);
        table->places[column] = ABSENT;
        for (size_t i = 0; i < table->cells_count; i++, cell = next_cell(cell)) {
            if (is_called(cell, wanted->name) && table->places[column] != ABSENT) {
                twice = wanted->name;
            }
            table->places[column] = is_called(cell, wanted->name) ? i : table->places[column];
        }
        *found += table->places[column] != ABSENT;
        *missing = *missing == NULL && table->places[column] == ABSENT && wanted->need == TABULAR_REQUIRED
                       ? wanted->name
                       : *missing;
        choice = choice == NULL && wanted->need == TABULAR_ONE_OF ? wanted->name : choice;
        has_choice |= wanted->need == TABULAR_ONE_OF && table->places[column] != ABSENT;
    }
    *missing = *missing == NULL && !has_choice ? choice : *missing;
    if (*missing == NULL && twice != NULL) {
        return error_set(error, STATUS_INVALID, "two columns are called %s", twice);
    }
    return *missing == NULL ? STATUS_OK : STATUS_NOT_FOUND;
}

/* The row that was read is the header. */
static void note_others(struct tabular *table)
{
    const char *cell = buf_text(&table->row);
    for (size_t i = 0; i < table->cells_count; i++, cell = next_cell(cell)) {
        bool is_wanted = false;
        for (size_t column = 0; column < table->columns_count; column++) {
            is_wanted |= table->places[column] == i;
            table->begins_with_number |= table->places[column] == 0 && table->columns[column].kind >= TABULAR_NUMBER;
        }
        if (!is_wanted && (i > 0 || cell[0] != '\0')) { /* but for pandas' index */
            buf_append(&table->others, cell, strlen(cell) + 1);
        }
    }
}

/* How surely a row that has the needed columns is the header, and not a title or a prompt with such a word in it. */
static int rank_header(const struct tabular *table, size_t found)
{
    if (table->separator == ' ') {
        return found > 1 && found == table->cells_count ? 3 : 1;
    }
    return found > 1 ? RANK_CERTAIN : 2;
}

static enum status find_header(struct tabular *table, struct error *error)
{
    struct candidate {
        struct bytes begin;
        size_t line;
        struct tabular_passed above;
        char separator;
        int rank;
    } best = {0};
    struct tabular_passed above = {0};
    size_t most = 0, nearest_line = 1, found = 0;
    const char *lacking = table->columns[0].name, *missing = NULL;
    while (above.count < TABULAR_TITLE_ROWS_MAX && table->rest.length > 0 && best.rank < RANK_CERTAIN) {
        const struct bytes begin = table->rest;
        const size_t line = table->rest_line;
        if (take_line_end(table)) {
            continue;
        }
        for (const char *separator = ",;\t| "; *separator != '\0'; separator++) {
            found = 0;
            table->separator = *separator;
            const bool fits =
                read_row(table, NULL) == STATUS_OK && match_header(table, &found, &missing, NULL) != STATUS_NOT_FOUND;
            if (fits && rank_header(table, found) > best.rank) {
                best = (struct candidate){begin, line, above, *separator, rank_header(table, found)};
            } else if (!fits && found > most) {
                most = found;
                lacking = missing;
                nearest_line = line;
            }
            table->rest = begin;
            table->rest_line = line;
        }
        note_passed(&above, line);
        skip_line(table);
    }
    if (best.rank == 0) {
        table->line = nearest_line;
        return error_set(error, STATUS_NOT_FOUND, most > 0 ? "the column %s is missing" : "no row has a column %s",
                         lacking);
    }
    table->rest = best.begin;
    table->rest_line = best.line;
    table->passed = best.above;
    table->separator = best.separator;
    CHECK(read_row(table, NULL) == STATUS_OK);
    buf_append(&table->header, best.begin.data, best.begin.length - table->rest.length);
    table->width = table->cells_count;
    return match_header(table, &found, &missing, error);
}

/* R's write.table and pandas' to_string number the rows, and give that column no header. Between commas, a number and one
 * cell too many may as well be a decimal comma, so only R's quotes count there. A table of texts must have numbers for
 * names, since its cells would shift unnoticed. */
static bool finds_row_names(struct tabular *table)
{
    const bool is_quoted = bytes_starts_with(table->rest, BYTES_LITERAL("\"")) && table->header.data[0] == '"';
    if (find_row(table, NULL) != STATUS_OK || table->cells_count != table->width + 1) {
        return false;
    }
    const char *first = buf_text(&table->row);
    return (is_quoted && (table->columns[0].kind != TABULAR_TEXT || first[strspn(first, DIGITS)] == '\0')) ||
           (table->separator != ',' && (strcmp(first, "0") == 0 || strcmp(first, "1") == 0));
}

/* From the first number that only one mark explains; else from a count that is whole only as thousands, unless that makes a
 * decimal comma of a file with commas. */
static char find_decimal_mark(struct tabular *table)
{
    char likely = 0;
    while (tabular_next(table, NULL) == STATUS_OK) {
        for (size_t column = 0; column < table->columns_count; column++) {
            const enum tabular_kind kind = table->columns[column].kind;
            if (kind < TABULAR_NUMBER || strpbrk(table->cells[column], ".,") == NULL) {
                continue;
            }
            const struct readings readings = readings_of(table->cells[column]);
            if (readings.has_point != readings.has_comma) {
                return readings.has_point ? '.' : ',';
            }
            if (kind == TABULAR_COUNT && likely == 0 && readings.has_point) {
                likely = !is_whole(readings.comma)                              ? '.'
                         : !is_whole(readings.point) && table->separator != ',' ? ','
                                                                                : 0;
            }
        }
    }
    return likely;
}

enum status tabular_open(struct tabular *table, struct bytes text, const struct tabular_column *columns, size_t count,
                         struct error *error)
{
    CHECK(count > 0 && count <= TABULAR_COLUMNS_MAX);
    *table = (struct tabular){.line = 1, .columns = columns, .columns_count = count, .rest = text, .rest_line = 1};
    buf_init(&table->row, SIZE_MAX / 4); /* as long as the text, at most */
    buf_init(&table->header, text.length);
    buf_init(&table->others, text.length + 1);
    if (text.length > 0 && memchr(text.data, 0, text.length) != NULL) {
        return error_set(error, STATUS_INVALID,
                         "it is not text, or it is UTF-16 without a byte-order mark: save it as UTF-8");
    }
    const enum status status = find_header(table, error);
    if (status != STATUS_OK) {
        return status;
    }
    note_others(table);
    struct tabular ahead = *table;
    table->has_row_names = ahead.has_row_names = finds_row_names(&ahead);
    ahead.rest = table->rest;
    table->decimal_mark = find_decimal_mark(&ahead);
    table->row = ahead.row; /* it may have grown */
    return STATUS_OK;
}

void tabular_close(struct tabular *table)
{
    buf_free(&table->row);
    buf_free(&table->header);
    buf_free(&table->others);
}
