/* cli/common/table: rows of text in aligned columns (the last one ragged), as `shoal status` prints them. */
#ifndef SHOAL_CLI_COMMON_TABLE_H
#define SHOAL_CLI_COMMON_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>

#include "base/array.h"
#include "base/bytes.h"
#include "base/status.h"

enum { TABLE_COLUMNS_MAX = 12 };

struct table {
    size_t columns;
    size_t rows, capacity, notes_capacity;
    char *(*cells)[TABLE_COLUMNS_MAX]; /* by row; owned */
    char **notes;                      /* owned; NULL: none */
    ARRAY(char *) texts;               /* of table_cell; owned */
    /* To be set by the owner. */
    bool is_number[TABLE_COLUMNS_MAX]; /* this column is aligned at its right, and stays whole */
    bool is_whole[TABLE_COLUMNS_MAX];  /* it stays whole, and in its row, where columns of texts give way */
};

struct table_look {
    size_t width;      /* the first column gives way where a table would be wider, and notes are filled; 0: any */
    bool folds;        /* but before it does, the last column goes below the rows, like notes */
    bool all_give_way; /* and so do other columns of texts, the widest first, each with its heading */
    /* The escape sequence before a cell, "" for none; NULL: no colours. */
    const char *(*colour)(size_t row, size_t column, const char *cell);
};

struct table *table_new(size_t columns);
/* With a first row of headings, such as "MODEL|#READY|PATH"; # marks a column of numbers. */
struct table *table_headed(const char *headings);
void table_free(struct table *table);
/* Copies `columns` texts, with '?' for control characters (texts come from other machines, and go to a terminal). */
void table_add(struct table *table, const char *const *cells);
#define TABLE_ROW(table, ...) table_add(table, (const char *[]){__VA_ARGS__})
/* Each returns a text that lives as long as the table. */
const char *table_cell(struct table *table, const char *format, ...) PRINTF_LIKE(2, 3);
const char *table_bytes(struct table *table, struct bytes text, const char *if_empty);
/* A text below the last row, on lines of its own; likewise copied. */
void table_note(struct table *table, const char *text);
void table_print(const struct table *table, FILE *to);
void table_print_as(const struct table *table, const struct table_look *look, FILE *to);

#endif
