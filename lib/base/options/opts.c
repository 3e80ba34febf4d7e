/* opts: see opts.h. The table is ours, so a broken default there is a bug (CHECK); argv is the user's, so everything
 * in it ends in a sentence. */
#include "base/options/opts.h"

#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "base/options/nearest.h"
#include "base/options/opts_file.h"
#include "base/os/terminal.h"

static void *field_of(void *into, const struct opts_entry *entry)
{
    return (char *)into + entry->offset % OPTS_SHARED;
}

static bool in_range(const struct opts_entry *entry, double value)
{
    return (entry->min == 0 && entry->max == 0) || (value >= entry->min && value <= entry->max);
}

static enum status out_of_range(const struct opts_entry *entry, const char *text, struct error *error)
{
    return error_set(error, STATUS_INVALID, "--%s must be between %.15g and %.15g, not %s", entry->name, entry->min,
                     entry->max, text);
}

static bool is_called(const struct opts_entry *entry, const char *value)
{
    return entry->value != NULL && strcmp(entry->value, value) == 0;
}

static uint64_t unit_us_of(const struct opts_entry *entry)
{
    return is_called(entry, "SECONDS") ? VALUE_SECOND_US : value_unit_us(entry->name);
}

static enum status not_a_number(const struct opts_entry *entry, const char *text, struct error *error)
{
    return error_set(error, STATUS_INVALID, "--%s needs a %snumber%s, not \"%s\"", entry->name,
                     entry->kind == OPTS_INT ? "whole " : "",
                     value_is_in_mib(entry->name) ? " or a size such as 2GiB"
                     : unit_us_of(entry) != 0     ? " or a time such as 30s"
                                                  : "",
                     text);
}

static enum status set_int(const struct opts_entry *entry, const char *text, int64_t *field, struct error *error)
{
    char *end;
    errno = 0;
    long long value = strtoll(text, &end, 10);
    uint64_t count;
    if (value_count_of(entry->name, text, &count) ||
        (unit_us_of(entry) != 0 && value_duration(text, unit_us_of(entry), &count)))
        value = (long long)count;
    else if (end == text || *end != '\0' || text[0] == ' ')
        return not_a_number(entry, text, error);
    if (errno == ERANGE)
        return error_set(error, STATUS_INVALID, "--%s: %s does not fit in 64 bits", entry->name, text);
    if (!in_range(entry, (double)value))
        return out_of_range(entry, text, error);
    *field = value;
    return STATUS_OK;
}

static enum status set_real(const struct opts_entry *entry, const char *text, double *field, struct error *error)
{
    char *end;
    double value = strtod(text, &end);
    uint64_t count;
    const bool is_share = is_called(entry, "SHARE");
    const uint64_t unit_us = unit_us_of(entry);
    if (unit_us != 0 && value_seconds(text, &value))
        value *= 1e6 / (double)unit_us;
    else if ((is_share || is_called(entry, "PERCENT")) && end != text && isfinite(value) &&
             strcmp(end + (*end == ' '), "%") == 0)
        value /= is_share ? 100 : 1;
    else if (value_count_of(entry->name, text, &count))
        value = (double)count;
    else if (end == text || *end != '\0' || text[0] == ' ' || !isfinite(value))
        return not_a_number(entry, text, error);
    if (!in_range(entry, value))
        return out_of_range(entry, text, error);
    *field = value;
    return STATUS_OK;
}

static enum status set_choice(const struct opts_entry *entry, const char *text, int *field, struct error *error)
{
    const int position = value_choice(entry->choices, text);
    if (position < 0)
        return error_set(error, STATUS_INVALID, "--%s must be one of %s, not \"%s\"", entry->name, entry->choices,
                         text);
    *field = position;
    return STATUS_OK;
}

static enum status add_item(const struct opts_entry *entry, const char *text, struct opts_list *list,
                            struct error *error)
{
    if (list->count == OPTS_LIST_MAX)
        return error_set(error, STATUS_INVALID, "--%s may be given at most %d times", entry->name, OPTS_LIST_MAX);
    list->items[list->count++] = text;
    return STATUS_OK;
}

static enum status set_flag(const struct opts_entry *entry, const char *text, bool *field, struct error *error)
{
    if (value_switch(text, field))
        return STATUS_OK;
    return error_set(error, STATUS_INVALID, "--%s must be true or false, not \"%s\"", entry->name, text);
}

/* `text` is NULL for flags only: they are given. */
static enum status set_field(const struct opts_entry *entry, const char *text, void *into, struct error *error)
{
    void *field = field_of(into, entry);
    switch (entry->kind) {
    case OPTS_FLAG:
        return set_flag(entry, text == NULL ? "true" : text, field, error);
    case OPTS_TEXT:
        *(const char **)field = text;
        return STATUS_OK;
    case OPTS_INT:
        return set_int(entry, text, field, error);
    case OPTS_REAL:
        return set_real(entry, text, field, error);
    case OPTS_CHOICE:
        return set_choice(entry, text, field, error);
    case OPTS_LIST:
        return add_item(entry, text, field, error);
    }
    UNREACHABLE();
}

enum status opts_set(const struct opts_entry *entry, const char *text, void *into, struct error *error)
{
    return set_field(entry, text, into, error);
}

static void set_defaults(const struct opts *opts, void *into)
{
    for (size_t i = 0; i < opts->entries_count; i++) {
        if (opts->entries[i].otherwise == NULL)
            continue;
        enum status status = set_field(&opts->entries[i], opts->entries[i].otherwise, into, NULL);
        CHECK(status == STATUS_OK);
    }
}

static enum status unknown_option(const struct opts *opts, const char *argument, const char *name, size_t length,
                                  struct error *error)
{
    struct nearest nearest = nearest_begin(name, length);
    for (size_t i = 0; i < opts->entries_count; i++)
        if (opts->entries[i].help != NULL)
            nearest_offer(&nearest, opts->entries[i].name);
    nearest_offer(&nearest, "help");
    for (const struct opts_hint *hint = opts->hints; hint != NULL && hint->meant != NULL; hint++) {
        if (hint->typed == NULL && nearest.word != NULL && strcmp(nearest.word, hint->meant) == 0)
            nearest.word = NULL;
        if (hint->typed != NULL && bytes_equal(bytes_of_text(hint->typed), bytes_of(name, length)) &&
            opts_find(opts, hint->meant) != NULL)
            nearest.word = hint->meant;
    }
    if (nearest.word == NULL)
        return error_set(error, STATUS_INVALID, "unknown option %s; see --help", argument);
    return error_set(error, STATUS_INVALID, "unknown option %s; did you mean --%s?", argument, nearest.word);
}

static const struct opts_entry *find_name(const struct opts *opts, const char *name, size_t length)
{
    for (size_t i = 0; i < opts->entries_count; i++)
        if (strlen(opts->entries[i].name) == length && memcmp(opts->entries[i].name, name, length) == 0)
            return &opts->entries[i];
    return NULL;
}

const struct opts_entry *opts_find(const struct opts *opts, const char *name)
{
    return find_name(opts, name, strcspn(name, "= "));
}

const struct opts_entry *opts_find_letter(const struct opts *opts, char letter)
{
    for (size_t i = 0; i < opts->entries_count; i++)
        if (opts->entries[i].letter == letter)
            return &opts->entries[i];
    return NULL;
}

/* Sets an option that takes a value: `value`, or the next argument. */
static enum status take_value(const struct opts_entry *entry, const char *value, int argc, char **argv, int *at,
                              void *into, struct error *error)
{
    if (value == NULL && *at + 1 >= argc)
        return error_set(error, STATUS_INVALID, "--%s needs a value (%s)", entry->name,
                         entry->value == NULL ? "see --help" : entry->value);
    return set_field(entry, value != NULL ? value : argv[++*at], into, error);
}

/* "--name", "--name=value". */
static enum status take_name(const struct opts *opts, int argc, char **argv, int *at, void *into, struct error *error)
{
    const char *argument = argv[*at], *name = argument + 2;
    const size_t length = (size_t)(strchrnul(name, '=') - name);
    const char *value = name[length] == '=' ? name + length + 1 : NULL;
    const struct opts_entry *entry = find_name(opts, name, length);
    if (entry == NULL && strcmp(name, "help") == 0)
        return error_set(error, STATUS_CANCELLED, "help");
    if (entry == NULL)
        return unknown_option(opts, argument, name, length, error);
    if (entry->kind == OPTS_FLAG && value != NULL && !opts->has_config) /* there, --flag=false undoes the file's */
        return error_set(error, STATUS_INVALID, "--%s takes no value", entry->name);
    into = entry->offset >= OPTS_SHARED ? opts->shared : into;
    return entry->kind == OPTS_FLAG ? set_field(entry, value, into, error)
                                    : take_value(entry, value, argc, argv, at, into, error);
}

/* "-x", "-xvalue", "-fx": flags, and then perhaps one that takes a value. "-name" is a slip, whatever its letters say. */
static enum status take_letters(const struct opts *opts, int argc, char **argv, int *at, void *into,
                                struct error *error)
{
    const char *argument = argv[*at], *name = argument + 1;
    enum status status = STATUS_OK;
    for (const char *letter = name; *letter != '\0' && status == STATUS_OK; letter++) {
        const struct opts_entry *entry = opts_find_letter(opts, *letter);
        if (entry == NULL && strcmp(letter, "h") == 0)
            return error_set(error, STATUS_CANCELLED, "help");
        if (entry == NULL || (name[1] != '\0' && find_name(opts, name, strlen(name)) != NULL))
            return unknown_option(opts, argument, name, strlen(name), error);
        if (entry->kind != OPTS_FLAG)
            return take_value(entry, letter[1] != '\0' ? letter + 1 : NULL, argc, argv, at, into, error);
        status = set_field(entry, NULL, into, error);
    }
    return status;
}

static enum status check_positionals(const struct opts *opts, size_t count, char **positional, struct error *error)
{
    if (count < opts->positional_min)
        return error_set(error, STATUS_INVALID, "an argument is missing; usage: %s", opts->usage);
    if (count > opts->positional_max)
        return error_set(error, STATUS_INVALID, "unexpected argument \"%s\"; usage: %s",
                         positional[opts->positional_max], opts->usage);
    return STATUS_OK;
}

static enum status check_needed(const struct opts *opts, const void *into, struct error *error)
{
    for (size_t i = 0; i < opts->needed; i++) {
        const struct opts_entry *entry = &opts->entries[i];
        const char *text;
        memcpy(&text, (const char *)into + entry->offset, sizeof(text));
        if (text == NULL)
            return error_set(error, STATUS_INVALID, "--%s %s is missing: %s", entry->name, entry->value, entry->help);
    }
    return STATUS_OK;
}

static enum status take_arguments(const struct opts *opts, int argc, char **argv, void *into, size_t *positional_count,
                                  struct error *error)
{
    size_t count = 0;
    bool options_ended = false;
    for (int at = 1; at < argc; at++) {
        char *argument = argv[at];
        if (!options_ended && strcmp(argument, "--") == 0) {
            options_ended = true;
        } else if (options_ended && opts->rest != NULL && count >= opts->positional_min) {
            *opts->rest = (struct opts_rest){argv + at, (size_t)(argc - at)};
            break;
        } else if (!options_ended && argument[0] == '-' && argument[1] != '\0') {
            const enum status status = argument[1] == '-' ? take_name(opts, argc, argv, &at, into, error)
                                                          : take_letters(opts, argc, argv, &at, into, error);
            if (status != STATUS_OK)
                return status;
        } else {
            /* Positionals gather at the front; fields keep pointing at the strings, whose places don't matter. */
            argv[at] = argv[1 + count];
            argv[1 + count++] = argument;
        }
    }
    *positional_count = count;
    return STATUS_OK;
}

static const struct opts_config *config_of(const struct opts *opts, void *into)
{
    const struct opts_entry *first = &opts->entries[opts->entries_count - 2];
    CHECK(strcmp(first->name, "config") == 0);
    return CONTAINER_OF(field_of(into, first), struct opts_config, path);
}

static bool is_given(int argc, char **argv, const char *name, size_t length)
{
    for (int at = 1; at < argc; at++)
        if (strncmp(argv[at], "--", 2) == 0 && strncmp(argv[at] + 2, name, length) == 0 &&
            (argv[at][2 + length] == '\0' || argv[at][2 + length] == '='))
            return true;
    return false;
}

/* The table's own check. Where the value at fault is the file's, the error names its line. */
static enum status check_values(const struct opts *opts, int argc, char **argv, void *into, const unsigned *lines,
                                struct error *error)
{
    struct error found = {0};
    const enum status status = opts->check != NULL ? opts->check(into, &found) : STATUS_OK;
    if (status == STATUS_OK)
        return STATUS_OK;
    const size_t length = strncmp(found.text, "--", 2) == 0 ? strcspn(found.text + 2, " :=") : 0;
    const struct opts_entry *entry = find_name(opts, found.text + 2, length);
    if (entry != NULL && lines[entry - opts->entries] != 0 && !is_given(argc, argv, found.text + 2, length))
        opts_file_blame(config_of(opts, into)->path, lines[entry - opts->entries], &found);
    return error_set(error, status, "%s", found.text);
}

static void empty_lists(const struct opts *opts, void *into)
{
    for (size_t i = 0; i < opts->entries_count; i++)
        if (opts->entries[i].kind == OPTS_LIST)
            ((struct opts_list *)field_of(into, &opts->entries[i]))->count = 0;
}

/* `text` gets what is read of the configuration file; values point into it. */
static enum status parse(const struct opts *opts, int argc, char **argv, void *into, size_t *positional_count,
                         struct buf *text, struct error *error)
{
    unsigned lines[OPTS_FILE_KEYS_MAX] = {0};
    set_defaults(opts, into);
    enum status status = take_arguments(opts, argc, argv, into, positional_count, error);
    if (status == STATUS_OK && opts->has_config && config_of(opts, into)->path != NULL) {
        const char *path = config_of(opts, into)->path;
        empty_lists(opts, into);
        status = opts_file_read(opts, path, into, text, lines, error);
        if (status == STATUS_OK) /* again, over what the file says */
            status = take_arguments(opts, argc, argv, into, positional_count, error);
    }
    if (status == STATUS_OK)
        status = check_positionals(opts, *positional_count, argv + 1, error);
    if (status == STATUS_OK)
        status = check_needed(opts, into, error);
    return status == STATUS_OK ? check_values(opts, argc, argv, into, lines, error) : status;
}

/* A file's values are needed for as long as the process lives. */
struct kept {
    struct kept *next;
    struct buf text;
};
static struct kept *kept_all;

enum status opts_parse(const struct opts *opts, int argc, char **argv, void *into, char ***positional,
                       size_t *positional_count, struct error *error)
{
    struct buf text;
    size_t count = 0;
    buf_init(&text, OPTS_FILE_BYTES_MAX);
    const enum status status = parse(opts, argc, argv, into, &count, &text, error);
    if (text.data != NULL) {
        struct kept *kept = mem_new(struct kept);
        *kept = (struct kept){.next = kept_all, .text = text};
        kept_all = kept;
    }
    if (status == STATUS_OK) {
        *positional = argv + 1;
        *positional_count = count;
    }
    return status;
}

enum status opts_choice_again(const struct opts *opts, int argc, char **argv, const char *name, int *out,
                              struct error *error)
{
    size_t size = 0, count;
    for (size_t i = 0; i < opts->entries_count; i++)
        size = MAX_OF(size, opts->entries[i].offset + sizeof(struct opts_config));
    const struct opts_entry *entry = find_name(opts, name, strlen(name));
    CHECK(opts->has_config && entry != NULL && entry->kind == OPTS_CHOICE);
    void *into = mem_alloc(size);
    struct buf text;
    buf_init(&text, OPTS_FILE_BYTES_MAX);
    const enum status status = parse(opts, argc, argv, into, &count, &text, error);
    if (status == STATUS_OK)
        *out = *(const int *)field_of(into, entry);
    buf_free(&text);
    mem_free(into);
    return status;
}

bool opts_take(const struct opts *opts, const char *program, int argc, char **argv, void *into, char ***positional,
               size_t *positional_count, int *exit_code)
{
    struct error error = {0};
    char **none;
    size_t none_count;
    *exit_code = 0;
    if (argc == 2 && strcmp(argv[1], "--help=man") == 0) {
        opts_manual(opts, program, stdout);
        return false;
    }
    const enum status status = opts_parse(opts, argc, argv, into, positional != NULL ? positional : &none,
                                          positional_count != NULL ? positional_count : &none_count, &error);
    if (status == STATUS_OK && (!opts->has_config || !config_of(opts, into)->check))
        return true;
    if (status == STATUS_OK) {
        printf("%s: the options are valid\n", program);
        return false;
    }
    if (status == STATUS_CANCELLED) {
        opts_help(opts, stdout);
        return false;
    }
    terminal_clean(error.text);
    terminal_say(program, error.text);
    *exit_code = 2;
    return false;
}
