/* format: see format.h. */
#include "base/format.h"

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

enum { DIGITS_MAX = 24 };

struct writer {
    char *out;
    size_t room;   /* for the text, without its zero */
    size_t length; /* of all of it, also of what had no room */
    const char *format;
    va_list args;
};

static inline void put(struct writer *writer, const char *text, size_t length)
{
    if (length > 0 && writer->length < writer->room)
        memcpy(writer->out + writer->length, text, MIN_OF(length, writer->room - writer->length));
    writer->length += length;
}

static bool take(struct writer *writer, char wanted)
{
    const bool is_there = *writer->format == wanted;
    writer->format += is_there;
    return is_there;
}

/* Four digits at most: a fifth is not a conversion that is known here. */
static size_t take_number(struct writer *writer)
{
    size_t number = 0;
    while (*writer->format >= '0' && *writer->format <= '9' && number < 1000)
        number = number * 10 + (size_t)(*writer->format++ - '0');
    return number;
}

static bool put_text(struct writer *writer)
{
    long most = -1;
    if (take(writer, '.'))
        most = take(writer, '*') ? va_arg(writer->args, int) : (long)take_number(writer);
    if (!take(writer, 's'))
        return false;
    const char *text = va_arg(writer->args, const char *);
    if (text != NULL)
        put(writer, text, most < 0 ? strlen(text) : strnlen(text, (size_t)most));
    return text != NULL;
}

static bool put_number(struct writer *writer)
{
    _Static_assert(sizeof(long) == sizeof(uint64_t) && sizeof(size_t) == sizeof(uint64_t), "l, ll and z are alike");
    char digits[DIGITS_MAX], *const end = digits + sizeof digits, *first = end;
    const size_t width = take(writer, '0') ? take_number(writer) : 0;
    const bool is_long = take(writer, 'z') || (take(writer, 'l') && (take(writer, 'l'), true));
    const char kind = *writer->format++;
    if ((kind != 'd' && kind != 'u' && kind != 'x') || width > sizeof digits)
        return false;
    uint64_t value = is_long ? va_arg(writer->args, uint64_t) : va_arg(writer->args, unsigned);
    if (kind == 'd' && value > (is_long ? (uint64_t)LONG_MAX : (uint64_t)INT_MAX))
        return false; /* negative */
    do {
        *--first = "0123456789abcdef"[kind == 'x' ? value % 16 : value % 10];
        value = kind == 'x' ? value / 16 : value / 10;
    } while (value > 0);
    while ((size_t)(end - first) < width)
        *--first = '0';
    put(writer, first, (size_t)(end - first));
    return true;
}

/* False: the format has something that is not done here. */
static bool put_all(struct writer *writer)
{
    for (;;) {
        const char *plain = writer->format;
        writer->format = strchrnul(plain, '%');
        put(writer, plain, (size_t)(writer->format - plain));
        if (!take(writer, '%'))
            return writer->length <= INT_MAX;
        if (!(*writer->format == 's' || *writer->format == '.' ? put_text(writer) : put_number(writer)))
            return false;
    }
}

int format_into_v(char *out, size_t size, const char *format, va_list args)
{
    struct writer writer = {.out = out, .room = size > 0 ? size - 1 : 0, .format = format};
    va_copy(writer.args, args);
    const bool is_done = put_all(&writer);
    va_end(writer.args);
    if (!is_done)
        return vsnprintf(out, size, format, args);
    if (size > 0)
        out[MIN_OF(writer.length, writer.room)] = '\0';
    return (int)writer.length;
}

int format_into(char *out, size_t size, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const int length = format_into_v(out, size, format, args);
    va_end(args);
    return length;
}
