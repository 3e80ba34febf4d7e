/* grammar/syntax/script_table: the scripts of Unicode, as data (script_table.c is generated). Private to grammar/syntax/script.c. */
#ifndef SHOAL_GRAMMAR_SYNTAX_SCRIPT_TABLE_H
#define SHOAL_GRAMMAR_SYNTAX_SCRIPT_TABLE_H

#include <stddef.h>
#include <stdint.h>

#include "base/check.h"

struct script_name {
    const char *code, *name, *other; /* "Copt", "Coptic", "Qaac" or NULL */
};

/* Code points whose Script is script_names[script]; ascending, apart. What is in none is Unknown. */
struct script_range {
    uint32_t first, last;
    uint8_t script;
};

/* Code points with Script_Extensions of their own: codes, each behind a space but the first. Ascending, apart. */
struct script_extension {
    uint32_t first, last;
    const char *codes;
};

extern const struct script_name script_names[];
extern const size_t script_names_count;
extern const struct script_range script_ranges[];
extern const size_t script_ranges_count;
extern const struct script_extension script_extensions[];
extern const size_t script_extensions_count;

#endif
