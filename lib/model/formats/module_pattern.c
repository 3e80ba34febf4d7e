/* module_pattern: see module_pattern.h. Each part of a pattern maps the positions where it may begin to those where it
 * may end, so nothing is compiled and nothing backtracks. */
#include "model/formats/module_pattern.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum { POSITIONS = 128, DEPTH_MAX = 16 };

__extension__ typedef unsigned __int128 positions;

struct match {
    const char *at;
    struct bytes name;
    int64_t steps; /* below 0: failed */
};

static positions alternatives(struct match *match, positions from, int depth);

static bool take(struct match *match, char c)
{
    return *match->at == c && *match->at++ == c;
}

static positions fail(struct match *match)
{
    match->steps = -1;
    return 0;
}

/* A character, an escape or, in a class, a range. Returns those of `from` at which it stands. */
static positions characters(struct match *match, positions from, bool in_class)
{
    const bool is_escaped = take(match, '\\');
    const uint8_t low = (uint8_t)*match->at;
    if (low == '\0' || (is_escaped && isalnum(low) && low != 'd' && low != 'w'))
        return fail(match);
    match->at++;
    const bool is_range = in_class && match->at[0] == '-' && strchr("]\\", match->at[1]) == NULL;
    const uint8_t high = is_range ? (uint8_t)match->at[1] : low;
    match->at += is_range ? 2 : 0;
    match->steps--;
    positions found = 0;
    for (size_t i = 0; i < match->name.length && from >> i != 0; i++) {
        const uint8_t c = match->name.data[i];
        const bool fits = is_escaped && low == 'd'   ? isdigit(c)
                          : is_escaped && low == 'w' ? isalnum(c) || c == '_'
                                                     : c >= low && c <= high;
        found |= (positions)fits << i;
    }
    return found & from;
}

static positions atom(struct match *match, positions from, int depth)
{
    const positions end = (positions)1 << match->name.length;
    if (--match->steps < 0 || depth > DEPTH_MAX || strchr("*+?{", *match->at) != NULL)
        return fail(match);
    if (take(match, '(')) {
        match->at += strncmp(match->at, "?:", 2) == 0 ? 2 : 0;
        from = alternatives(match, from, depth + 1);
        return take(match, ')') ? from : fail(match);
    }
    if (take(match, '^') || take(match, '$'))
        return from & (match->at[-1] == '^' ? 1 : end);
    from &= ~end;
    if (!take(match, '['))
        return (take(match, '.') ? from : characters(match, from, false)) << 1;
    const bool is_negated = take(match, '^');
    positions found = characters(match, from, true);
    while (match->steps >= 0 && !take(match, ']'))
        found |= characters(match, from, true);
    return (is_negated ? from & ~found : found) << 1;
}

static size_t number(struct match *match, size_t otherwise)
{
    char *end = (char *)match->at;
    const size_t value = isdigit((uint8_t)*end) ? strtoul(match->at, &end, 10) : otherwise;
    match->at = end;
    return value < POSITIONS ? value : POSITIONS;
}

static positions repetition(struct match *match, positions from, int depth)
{
    const char *begin = match->at;
    positions next = atom(match, from, depth);
    size_t least = *match->at == '+', most = *match->at == '?' ? 1 : POSITIONS;
    if (take(match, '{')) {
        least = number(match, 0);
        most = take(match, ',') ? number(match, POSITIONS) : least;
        if (match->at[-1] == '{' || !take(match, '}'))
            return fail(match);
    } else if (!take(match, '*') && !take(match, '+') && !take(match, '?')) {
        return next;
    }
    const char *rest = match->at + (*match->at == '?'); /* a lazy one matches the same names */
    positions all = least == 0 ? from : 0;
    for (size_t count = 1; count <= most && (next & ~all) != 0; count++) {
        all |= count >= least ? next : 0;
        match->at = begin;
        next = atom(match, next, depth);
    }
    match->at = rest;
    return all;
}

static positions alternatives(struct match *match, positions from, int depth)
{
    positions all = 0;
    do {
        positions next = from;
        while (--match->steps >= 0 && strchr("|)", *match->at) == NULL)
            next = repetition(match, next, depth);
        all |= next;
    } while (take(match, '|'));
    return all;
}

enum status module_pattern_match(const char *pattern, struct bytes name, int64_t *steps)
{
    if (name.length >= POSITIONS)
        return STATUS_UNSUPPORTED;
    struct match match = {".", name, *steps};
    const positions from = characters(&match, ~(positions)0, false) << 1 | 1;
    match.at = pattern;
    const bool matches = alternatives(&match, from, 0) >> name.length != 0;
    *steps = match.steps;
    return match.steps < 0 || *match.at != '\0' ? STATUS_UNSUPPORTED : matches ? STATUS_OK : STATUS_NOT_FOUND;
}
