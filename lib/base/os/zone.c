/* zone: see zone.h. */
#include "base/os/zone.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/format.h"

#define ZONES_FOLDER "/usr/share/zoneinfo/"

/* The C library would take anything else for UTC. */
static bool is_zone(const char *path)
{
    char magic[4] = "";
    FILE *file = fopen(path, "re");
    const bool is = file != NULL && fread(magic, sizeof(magic), 1, file) == 1 && memcmp(magic, "TZif", 4) == 0;
    if (file != NULL) {
        (void)fclose(file);
    }
    return is;
}

/* The variable keeps its place in the environment, which other threads may be reading. */
static bool use_zone(const char *prefix, const char *value)
{
    static char variable[PATH_MAX];
    (void)format_into(variable, sizeof(variable), "TZ=%s%s", prefix, value);
    const bool is_set = putenv(variable) == 0;
    tzset();
    return is_set;
}

bool zone_offset(const char *name, uint64_t time_s, int32_t *out)
{
    char path[sizeof(ZONES_FOLDER) + ZONE_NAME_BYTES];
    char before[PATH_MAX];
    struct tm local;
    if (strcmp(name, "UTC") == 0) {
        *out = 0;
        return true;
    }
    (void)format_into(path, sizeof(path), ZONES_FOLDER "%s", name);
    if (strchr(name, '.') != NULL || !is_zone(path)) {
        return false;
    }
    const char *usual = getenv("TZ");
    (void)format_into(before, sizeof(before), "%s", usual != NULL ? usual : ":/etc/localtime");
    const bool is_known = use_zone(":", path) && localtime_r(&(time_t){(time_t)time_s}, &local) != NULL;
    (void)use_zone("", before);
    *out = is_known ? (int32_t)local.tm_gmtoff : 0;
    return is_known;
}
