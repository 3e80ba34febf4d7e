/* device_warning: how a device tells that it serves on a slower path than it should.
 *
 * Whatever falls back at start adds a clause to its rank's warning, which is `device_products.warning` in the probe and
 * `device_config.warning` in the module. The clauses of a stage's ranks are logged, and are a line of `shoal status` while the
 * replica is ready. A clause says what is slower and why. Without a device's number, it appears once for all ranks. */
#ifndef SHOAL_WORKER_RUNNER_DEVICE_WARNING_H
#define SHOAL_WORKER_RUNNER_DEVICE_WARNING_H

#include <string.h>

#include "base/format.h"

struct device_warning {
    char text[448]; /* "": none */
};

static inline PRINTF_LIKE(2, 3) void device_warn(struct device_warning *warning, const char *format, ...)
{
    char clause[sizeof(warning->text)];
    const size_t used = strlen(warning->text);
    va_list arguments;
    va_start(arguments, format);
    (void)format_into_v(clause, sizeof(clause), format, arguments);
    va_end(arguments);
    if (strstr(warning->text, clause) == NULL) {
        (void)format_into(warning->text + used, sizeof(warning->text) - used, "%s%s", used > 0 ? "; " : "", clause);
    }
}

#endif
