/* base/os/zone: time zones by their names in the system's database, such as Europe/Berlin.
 *
 * The C library knows only one zone at a time, by the variable TZ. So only one thread may call this, and no other may use local times. */
#ifndef SHOAL_BASE_OS_ZONE_H
#define SHOAL_BASE_OS_ZONE_H

#include <stdbool.h>
#include <stdint.h>

enum { ZONE_NAME_BYTES = 64 };

/* The seconds by which its clocks are ahead of UTC at that time since 1970. False: this machine has no such zone. */
bool zone_offset(const char *name, uint64_t time_s, int32_t *out);

#endif
