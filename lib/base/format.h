/* format: snprintf, quicker for texts and whole numbers, which is all that answers, headers and lines of the log have.
 *
 * Result and return value are the C library's. These conversions are done here: %s with or without a precision, and %d,
 * %u and %x, plain or with l, ll or z, and with zeros up to a width. A format with any other goes to the C library.
 * Thread-safe. */
#ifndef SHOAL_BASE_FORMAT_H
#define SHOAL_BASE_FORMAT_H

#include <stdarg.h>
#include <stddef.h>

#include "base/status.h"

int format_into(char *out, size_t size, const char *format, ...) PRINTF_LIKE(3, 4);
int format_into_v(char *out, size_t size, const char *format, va_list args) PRINTF_LIKE(3, 0);

#endif
