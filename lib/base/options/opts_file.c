/* opts_file: see opts_file.h. Cuts the text into keys and values in place. */
#include "base/options/opts_file.h"

#include <string.h>

#include "base/check.h"
#include "base/input/input.h"
#include "base/options/nearest.h"

#define NO_BREAK "\u00a0"

static const char blanks[] = " \t";

void opts_file_blame(const char *path, unsigned line, struct error *error)
{
    if (strncmp(error->text, "--", 2) == 0)
        memmove(error->text, error->text + 2, strlen(error->text + 2) + 1);
    error_prefix(error, "%s:%u", path, line);
}

static char *trim(char *text)
{
    text[bytes_trim_end(bytes_of_text(text), blanks).length] = '\0';
    return text + strspn(text, blanks);
}

/* One inside a value, a comment or quotes may be meant. */
static bool has_false_space(const char *text)
{
    const size_t length = strlen(text);
    return strncmp(text, NO_BREAK, 2) == 0 || (length >= 2 && strcmp(text + length - 2, NO_BREAK) == 0) ||
           strstr(text, NO_BREAK "#") != NULL;
}

static enum status refuse_false_space(struct error *error)
{
    return error_set(error, STATUS_INVALID,
                     "the line has a no-break space (U+00A0), as copied from a web page: replace it with a space");
}

/* Without the quotes around it and the comment behind it. */
static enum status take_value(const char *key, char **value, struct error *error)
{
    char *text = *value;
    if (*text == '"' || *text == '\'') {
        char *end = strchr(text + 1, *text);
        if (end == NULL)
            return error_set(error, STATUS_INVALID, "the value of %s has no closing %c", key, *text);
        const char *rest = end + 1 + strspn(end + 1, blanks);
        if (*rest != '#' && has_false_space(rest))
            return refuse_false_space(error);
        if (*rest != '\0' && *rest != '#')
            return error_set(error, STATUS_INVALID, "the value of %s continues after its closing %c", key, *text);
        *end = '\0';
        *value = text + 1;
        return STATUS_OK;
    }
    for (char *at = text; (at = strchr(at, '#')) != NULL; at++) {
        if (at == text || strchr(blanks, at[-1]) != NULL) {
            *at = '\0';
            break;
        }
    }
    *value = trim(text);
    if (has_false_space(*value))
        return refuse_false_space(error);
    return **value != '\0' ? STATUS_OK
                           : error_set(error, STATUS_INVALID,
                                       "%s has no value: remove the line to use the default, or write \"\"", key);
}

static size_t keys_count(const struct opts *opts)
{
    return opts->entries_count - 2; /* a file names no other file */
}

static enum status unknown_key(const struct opts *opts, const char *key, struct error *error)
{
    struct nearest nearest = nearest_begin(key, strlen(key));
    for (size_t i = 0; i < keys_count(opts); i++)
        nearest_offer(&nearest, opts->entries[i].name);
    if (nearest.word == NULL)
        return error_set(error, STATUS_INVALID, "unknown key \"%s\"; the keys are the options that --help lists", key);
    return error_set(error, STATUS_INVALID, "unknown key \"%s\"; did you mean %s?", key, nearest.word);
}

static enum status take_line(const struct opts *opts, char *line, unsigned number, void *into, unsigned *lines,
                             struct error *error)
{
    line = trim(line);
    if (*line == '\0' || *line == '#')
        return STATUS_OK;
    char *equals = strchr(line, '=');
    if (equals == NULL && has_false_space(line))
        return refuse_false_space(error);
    if (equals == NULL || equals == line)
        return error_set(error, STATUS_INVALID, "\"%.80s\" is not KEY = VALUE", line);
    *equals = '\0';
    char *value = equals + 1 + strspn(equals + 1, blanks);
    const char *key = trim(line);
    if (has_false_space(key))
        return refuse_false_space(error);
    size_t at = 0;
    while (at < keys_count(opts) && strcmp(opts->entries[at].name, key) != 0)
        at++;
    if (at == keys_count(opts))
        return unknown_key(opts, key, error);
    if (lines[at] != 0 && opts->entries[at].kind != OPTS_LIST)
        return error_set(error, STATUS_INVALID, "%s is already set on line %u", key, lines[at]);
    lines[at] = number;
    const enum status status = take_value(key, &value, error);
    return status == STATUS_OK ? opts_set(&opts->entries[at], value, into, error) : status;
}

enum status opts_file_read(const struct opts *opts, const char *path, void *into, struct buf *text,
                           unsigned lines[OPTS_FILE_KEYS_MAX], struct error *error)
{
    struct error found = {0};
    CHECK(opts->entries_count >= 2 && keys_count(opts) <= OPTS_FILE_KEYS_MAX);
    enum status status = input_read(path, OPTS_FILE_BYTES_MAX, text, error);
    if (status != STATUS_OK || text->length == 0)
        return status;
    if (memchr(text->data, 0, text->length) != NULL)
        return error_set(error, STATUS_INVALID, "%s is not a text file: it contains NUL bytes", path);
    unsigned number = 1;
    for (char *at = (char *)text->data; *at != '\0' && status == STATUS_OK; number++) {
        char *end = at + strcspn(at, "\r\n");
        char *next = end + (end[0] == '\r' && end[1] == '\n' ? 2 : end[0] != '\0');
        *end = '\0';
        status = take_line(opts, at, number, into, lines, &found);
        if (status != STATUS_OK)
            opts_file_blame(path, number, &found);
        at = next;
    }
    return status == STATUS_OK ? STATUS_OK : error_set(error, status, "%s", found.text);
}
