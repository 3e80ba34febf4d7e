/* script: see script.h. Both properties in one walk over the two tables, which are small. */
#include "grammar/syntax/script.h"

#include <string.h>

#include "base/check.h"
#include "grammar/syntax/script_table.h"

enum { CODE_LAST = 0x10ffff, UNKNOWN = 0xff };
static const struct script_name unknown_name = {"Zzzz", "Unknown", NULL};

/* Ascending ranges, joined where they touch. */
struct collector {
    struct code_range *out;
    size_t count, max;
    uint32_t last; /* of the newest */
};

static void collect(struct collector *to, uint32_t first, uint32_t last)
{
    if (to->count > 0 && to->last + 1 == first) {
        if (to->count <= to->max)
            to->out[to->count - 1].last = last;
    } else {
        if (to->count < to->max)
            to->out[to->count] = (struct code_range){first, last};
        to->count++;
    }
    to->last = last;
}

static bool is_named(const struct script_name *script, struct bytes name)
{
    return bytes_equal(name, bytes_of_text(script->code)) || bytes_equal(name, bytes_of_text(script->name)) ||
           (script->other != NULL && bytes_equal(name, bytes_of_text(script->other)));
}

static const struct script_name *find(struct bytes name, uint8_t *number)
{
    for (size_t i = 0; i < script_names_count; i++) {
        if (is_named(&script_names[i], name)) {
            *number = (uint8_t)i;
            return &script_names[i];
        }
    }
    *number = UNKNOWN;
    return is_named(&unknown_name, name) ? &unknown_name : NULL;
}

/* Codes are four letters, and nothing else in the list looks like one: a match is at the front or behind a space. */
static bool has_code(const char *codes, const char *code)
{
    return strstr(codes, code) != NULL;
}

/* One run of one script, less (and plus) what has extensions of its own. *next: the first extension behind it. */
static void take_run(struct collector *to, const char *code, bool same, uint32_t first, uint32_t last, size_t *next)
{
    while (first <= last) {
        const struct script_extension *own = *next < script_extensions_count ? &script_extensions[*next] : NULL;
        uint32_t stop = own != NULL && own->first <= last ? own->first : last + 1;
        if (stop > first && same)
            collect(to, first, stop - 1);
        if (stop > last)
            return;
        uint32_t end = own->last < last ? own->last : last;
        if (has_code(own->codes, code))
            collect(to, MAX_OF(first, own->first), end);
        first = end + 1;
        *next += own->last <= last; /* otherwise it goes on in the next run */
    }
}

size_t script_code_ranges(struct bytes name, bool extensions, struct code_range *out, size_t max)
{
    uint8_t number;
    const struct script_name *script = find(name, &number);
    struct collector to = {.out = out, .max = max};
    size_t extension = extensions ? 0 : script_extensions_count;
    uint32_t next = 0; /* behind the last run */
    if (script == NULL)
        return 0;
    for (size_t i = 0; i < script_ranges_count; i++) {
        const struct script_range *range = &script_ranges[i];
        if (range->first > next)
            take_run(&to, script->code, number == UNKNOWN, next, range->first - 1, &extension);
        take_run(&to, script->code, number == range->script, range->first, range->last, &extension);
        next = range->last + 1;
    }
    take_run(&to, script->code, number == UNKNOWN, next, CODE_LAST, &extension);
    return to.count;
}
