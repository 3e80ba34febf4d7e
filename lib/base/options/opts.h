/* opts: one option table per program or subcommand; parsing, defaults, ranges and --help come from it.
 *
 * Takes --name value, --name=value, -x value, -xvalue, --flag, several flags as -fg, and `--` to end options; what remains
 * are the positional arguments, in order. Every table has --help and -h. Unknown options and values out of range are
 * usage errors, with a sentence that names the nearest option. Writes into the caller's struct through offsets; texts
 * point into argv, the table or the configuration file, which stays in memory.
 *
 * A table with OPTS_CONFIG_ENTRIES takes --config FILE, with the same names as keys (opts_file.h), and --check. The
 * command line wins over the file, the file over the defaults. The key of an OPTS_LIST may be repeated, and the command
 * line's items follow the file's. */
#ifndef SHOAL_BASE_OPTIONS_OPTS_H
#define SHOAL_BASE_OPTIONS_OPTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/status.h"

enum opts_kind {
    OPTS_FLAG,   /* bool */
    OPTS_TEXT,   /* const char * */
    OPTS_INT,    /* int64_t within [min, max] */
    OPTS_REAL,   /* double within [min, max] */
    OPTS_CHOICE, /* int: index into choices, "a|b|c" */
    OPTS_LIST    /* struct opts_list: may be given several times */
};

enum { OPTS_LIST_MAX = 64 };

struct opts_list {
    const char *items[OPTS_LIST_MAX];
    size_t count;
};

struct opts_entry {
    const char *name; /* without dashes */
    char letter;      /* 0: none */
    enum opts_kind kind;
    size_t offset;         /* offsetof(struct my_options, field) */
    const char *otherwise; /* default as text; NULL: leave the field as it is */
    double min, max;       /* OPTS_INT, OPTS_REAL; both 0: any */
    const char *choices;   /* OPTS_CHOICE; of a text or a list: what completion offers */
    const char *value;     /* what --help calls the value, e.g. "PATH" */
    const char *help;      /* NULL: accepted, but not listed, suggested or completed */
};

/* Added to the offset of an entry without a letter or a default, whose field is in `shared` of struct opts. */
#define OPTS_SHARED ((size_t)1 << 30)

/* A heading of --help. It covers the entries from `first` to the next one that begins a section. Entries before any
 * section are under OPTS_OWN, which comes first; the other headings follow in their order.
 * Rows with the same heading must be adjacent. */
struct opts_section {
    const char *first, *heading;
};
#define OPTS_OWN "Options"

/* For the unknown option `typed`, suggest `meant` ("layout tp=N") if the table has it. Without `typed`: never suggest it. */
struct opts_hint {
    const char *typed, *meant;
};

/* What a program with a configuration file has in its options, and the last entries of its table. */
struct opts_config {
    const char *path; /* NULL: none */
    bool check;       /* only look whether all is in order */
};
#define OPTS_CONFIG_ENTRIES(type, member)                                                                              \
    {"config",  0,                                                                                                     \
     OPTS_TEXT, offsetof(type, member.path),                                                                           \
     NULL,      0,                                                                                                     \
     0,         NULL,                                                                                                  \
     "FILE",    "Read options from KEY = VALUE lines in this file; the command line takes precedence"},                \
    {                                                                                                                  \
        "check", 0, OPTS_FLAG, offsetof(type, member.check), NULL, 0, 0, NULL, NULL,                                   \
            "Validate the options and the file, then exit: 0 if valid, otherwise 2"                                    \
    }

/* Words for another program. They point into argv. */
struct opts_rest {
    char *const *words;
    size_t count;
};

struct opts {
    const char *usage;    /* "shoal run [options] MODEL [PROMPT]" */
    const char *summary;  /* one line */
    const char *details;  /* shown after the options: explanations, exit codes; may be NULL */
    const char *examples; /* shown last: command lines, each indented by two spaces; may be NULL */
    const struct opts_entry *entries;
    size_t entries_count;
    const struct opts_section *sections; /* these two end with an empty row, or are NULL */
    const struct opts_hint *hints;
    void *shared;
    size_t needed; /* the first so many entries, all of them texts, must be given */
    size_t positional_min, positional_max;
    struct opts_rest
        *rest;       /* gets what follows `--` and the positionals that must be there; NULL: that is a usage error */
    bool has_config; /* its entries end with OPTS_CONFIG_ENTRIES, and there are no positionals */
    /* What the table can't say about the values. Its errors begin with the option at fault: "--listen …". */
    enum status (*check)(const void *options, struct error *error);
};

/* Parses argv[1..]. STATUS_CANCELLED: --help was asked for (print it and exit 0). STATUS_INVALID: usage error (exit 2).
 * On success *positional points into argv (which is permuted) and *positional_count says how many. */
MUST_CHECK enum status opts_parse(const struct opts *opts, int argc, char **argv, void *into, char ***positional,
                                  size_t *positional_count, struct error *error);
/* The value of the OPTS_CHOICE `name` if the program started now: the file may have changed since. The same argv again,
 * of a table with a configuration file. */
MUST_CHECK enum status opts_choice_again(const struct opts *opts, int argc, char **argv, const char *name, int *out,
                                         struct error *error);
/* NULL: the table has no such entry. The name ends at a '=' or a space. */
const struct opts_entry *opts_find(const struct opts *opts, const char *name);
const struct opts_entry *opts_find_letter(const struct opts *opts, char letter);
/* Reads a value as the command line's would be. */
MUST_CHECK enum status opts_set(const struct opts_entry *entry, const char *text, void *into, struct error *error);
/* As wide as the terminal, also where a pager stands between. */
void opts_help(const struct opts *opts, FILE *to);
/* The man page of `program`, "shoal-router" or "shoal status", for section 1. */
void opts_manual(const struct opts *opts, const char *program, FILE *to);
/* What --help and the manual call an entry's value: "fast|slow", "PATH"; NULL: it takes none. */
const char *opts_value_name(const struct opts_entry *entry);
/* For a main function: opts_parse, and says on the program's behalf what there is to say; with --help=man, its man
 * page. False: it ends with *exit_code. `positional` and its count may be NULL where there can't be any. */
MUST_CHECK bool opts_take(const struct opts *opts, const char *program, int argc, char **argv, void *into,
                          char ***positional, size_t *positional_count, int *exit_code);

#endif
