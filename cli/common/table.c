/* cli/common/table.c: see table.h. Widths count UTF-8 characters; no line ends in spaces. */
#include "cli/common/table.h"

#include <stdarg.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/fill.h"
#include "base/mem.h"
#include "base/os/terminal.h"

enum { NOTE_INDENT = 4, FIRST_COLUMN_MIN = 12, ANY_WIDTH = 1 << 20, CELL_BYTES = 8192 };

struct table *table_new(size_t columns)
{
    CHECK(columns > 0 && columns <= TABLE_COLUMNS_MAX);
    struct table *table = mem_new(struct table);
    table->columns = columns;
    return table;
}

struct table *table_headed(const char *headings)
{
    struct table *table = table_new(1);
    const char *cells[TABLE_COLUMNS_MAX] = {0};
    char *rest = *ARRAY_PUSH(&table->texts) = mem_strdup(headings);
    size_t count = 0;
    for (; rest != NULL; count++) {
        CHECK(count < TABLE_COLUMNS_MAX);
        table->is_number[count] = rest[0] == '#';
        cells[count] = strsep(&rest, "|") + table->is_number[count];
    }
    table->columns = count;
    table_add(table, cells);
    return table;
}

const char *table_cell(struct table *table, const char *format, ...)
{
    char text[CELL_BYTES];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    return *ARRAY_PUSH(&table->texts) = mem_strdup(text);
}

const char *table_bytes(struct table *table, struct bytes text, const char *if_empty)
{
    return text.length > 0 ? table_cell(table, "%.*s", (int)text.length, (const char *)text.data) : if_empty;
}

void table_free(struct table *table)
{
    for (size_t row = 0; row < table->rows; row++) {
        for (size_t column = 0; column < table->columns; column++) {
            mem_free(table->cells[row][column]);
        }
        mem_free(table->notes[row]);
    }
    for (size_t i = 0; i < table->texts.count; i++) {
        mem_free(table->texts.items[i]);
    }
    ARRAY_FREE(&table->texts);
    mem_free(table->cells);
    mem_free(table->notes);
    mem_free(table);
}

static char *cleaned(const char *text)
{
    char *copy = mem_strdup(text);
    terminal_clean_line(copy);
    return copy;
}

void table_add(struct table *table, const char *const *cells)
{
    ARRAY_RESERVE(table->cells, table->capacity, table->rows + 1);
    ARRAY_RESERVE(table->notes, table->notes_capacity, table->rows + 1);
    table->notes[table->rows] = NULL;
    for (size_t column = 0; column < table->columns; column++) {
        table->cells[table->rows][column] = cleaned(cells[column]);
    }
    table->rows++;
}

void table_note(struct table *table, const char *text)
{
    CHECK(table->rows > 0);
    mem_free(table->notes[table->rows - 1]);
    table->notes[table->rows - 1] = cleaned(text);
}

static size_t width_of(const char *text)
{
    return fill_width_of(text, strlen(text));
}

/* Of each column; returns that of a row. */
static size_t measure(const struct table *table, size_t *widths)
{
    size_t whole = 0;
    for (size_t column = 0; column < table->columns; column++) {
        widths[column] = 0;
        for (size_t row = 0; row < table->rows; row++) {
            widths[column] = MAX_OF(widths[column], width_of(table->cells[row][column]));
        }
        whole += widths[column] + (column > 0 && widths[column] > 0 ? 2 : 0);
    }
    return whole;
}

/* The first column's width where all would take `whole`. */
static size_t narrowed(size_t first, size_t whole, size_t width_max)
{
    const size_t others = whole - first, room = width_max > others ? width_max - others : 0;
    return whole > width_max ? MIN_OF(first, MAX_OF(room, (size_t)FIRST_COLUMN_MIN)) : first;
}

/* Takes the widest columns of texts out of the rows, by a width of 0, until the others fit. Returns the new width of a row. */
static size_t move_below(const struct table *table, size_t *widths, size_t columns, size_t whole, size_t width_max)
{
    while (whole > width_max) {
        size_t widest = 0;
        for (size_t i = 1; i < columns; i++) {
            const bool gives = !table->is_number[i] && !table->is_whole[i] && widths[i] > 0;
            widest = gives && (widest == 0 || widths[i] >= widths[widest]) ? i : widest;
        }
        if (widest == 0) {
            break;
        }
        whole -= widths[widest] + 2;
        widths[widest] = 0;
    }
    return whole;
}

/* Where the character with this index begins. */
static const char *character(const char *text, size_t index)
{
    for (; *text != '\0'; text++) {
        if (((unsigned char)*text & 0xC0) != 0x80 && index-- == 0) {
            break;
        }
    }
    return text;
}

/* Names differ at their ends: where one is too long, its middle goes. */
static void print_cell(const char *text, size_t width, FILE *to)
{
    const size_t length = width_of(text);
    if (length <= width) {
        fputs(text, to);
        return;
    }
    const size_t tail = width / 2, head = width - tail - 1;
    fprintf(to, "%.*s…%s", (int)(character(text, head) - text), text, character(text, length - tail));
}

static void print_row(const struct table *table, size_t row, size_t columns, const size_t *widths,
                      const struct table_look *look, FILE *to)
{
    size_t gap = 0; /* before the next text that is not empty */
    for (size_t column = 0; column < columns; column++) {
        const char *text = widths[column] > 0 ? table->cells[row][column] : "";
        const size_t width = MIN_OF(width_of(text), widths[column]), blanks = widths[column] - width;
        const char *colour = look->colour != NULL ? look->colour(row, column, text) : "";
        if (text[0] != '\0') {
            fprintf(to, "%*s%s", (int)(gap + (table->is_number[column] ? blanks : 0)), "", colour);
            print_cell(text, widths[column], to);
            fputs(colour[0] != '\0' ? "\033[0m" : "", to);
            gap = table->is_number[column] ? 0 : blanks;
        } else {
            gap += blanks;
        }
        gap += widths[column] > 0 ? 2 : 0;
    }
    fputc('\n', to);
}

static void print_note(const char *note, size_t width, FILE *to)
{
    struct fill fill = {.to = to, .indent = NOTE_INDENT, .width = width, .column = NOTE_INDENT};
    if (note != NULL && note[0] != '\0') {
        fprintf(to, "%*s", NOTE_INDENT, "");
        fill_words(&fill, note, strlen(note));
        fputc('\n', to);
    }
}

/* Each after its heading, on as few lines as hold them whole. */
static void print_moved(const struct table *table, size_t row, size_t columns, const size_t *widths, size_t width,
                        FILE *to)
{
    size_t used = 0;
    for (size_t column = 0; column < columns; column++) {
        const char *heading = table->cells[0][column], *text = table->cells[row][column];
        if (widths[column] > 0 || text[0] == '\0' || strcmp(text, "-") == 0) {
            continue;
        }
        const size_t length = width_of(heading) + 1 + width_of(text);
        const bool follows = used > 0 && used + 2 + length <= width;
        fprintf(to, "%s%*s%s%s%s", used > 0 && !follows ? "\n" : "", follows ? 2 : NOTE_INDENT, "", heading,
                heading[0] != '\0' ? " " : "", text);
        used = (follows ? used + 2 : NOTE_INDENT) + length;
    }
    fputs(used > 0 ? "\n" : "", to);
}

void table_print_as(const struct table *table, const struct table_look *look, FILE *to)
{
    const size_t width = look->width > 0 ? look->width : ANY_WIDTH;
    size_t widths[TABLE_COLUMNS_MAX] = {0}, columns = table->columns;
    size_t whole = measure(table, widths);
    const bool is_folded = look->folds && whole > width && widths[columns - 1] > 0;
    if (is_folded) {
        whole -= widths[--columns] + 2;
    }
    if (look->all_give_way) {
        whole = move_below(table, widths, columns, whole, width);
    }
    if (!table->is_whole[0]) {
        widths[0] = narrowed(widths[0], whole, width);
    }
    for (size_t row = 0; row < table->rows; row++) {
        print_row(table, row, columns, widths, look, to);
        if (row > 0) { /* the first is the heads' */
            print_moved(table, row, columns, widths, width, to);
        }
        if (is_folded && row > 0) {
            print_note(table->cells[row][columns], width, to);
        }
        print_note(table->notes[row], width, to);
    }
}

void table_print(const struct table *table, FILE *to)
{
    const struct table_look plain = {0};
    table_print_as(table, &plain, to);
}
