/* amounts: see amounts.h. */
#include "base/amounts.h"

#include <stdio.h>

#include "base/check.h"

const char *amounts_bytes(uint64_t bytes, char out[32])
{
    static const char *const units[] = {"bytes", "kB", "MB", "GB", "TB"};
    double value = (double)bytes;
    size_t unit = 0;
    for (; value >= 999.5 && unit + 1 < COUNT_OF(units); unit++)
        value /= 1000;
    snprintf(out, 32, value < 9.95 && unit > 0 ? "%.1f %s" : "%.0f %s", value, units[unit]);
    return out;
}

const char *amounts_memory(uint64_t bytes, char out[32])
{
    static const char *const units[] = {"bytes", "KiB", "MiB", "GiB"};
    double value = (double)bytes;
    size_t unit = 0;
    for (; value >= 1023.5 && unit + 1 < COUNT_OF(units); unit++)
        value /= 1024;
    snprintf(out, 32, unit == 3 || (value < 9.95 && unit > 0) ? "%.1f %s" : "%.0f %s", value, units[unit]);
    return out;
}

const char *amounts_duration(uint64_t ms, char out[32])
{
    static const uint64_t lengths[] = {86400000, 3600000, 60000, 1000, 1};
    static const char *const units[] = {"d", "h", "m", "s", "ms"};
    size_t unit = 0;
    while (unit + 1 < COUNT_OF(units) && ms % lengths[unit] != 0)
        unit++;
    snprintf(out, 32, "%llu%s", (unsigned long long)(ms / lengths[unit]), units[unit]);
    return out;
}

const char *amounts_age(uint64_t then_s, uint64_t now_s, char out[32])
{
    static const uint64_t next[] = {60, 60, 24};
    uint64_t age = now_s - MIN_OF(then_s, now_s);
    size_t unit = 0;
    while (unit < COUNT_OF(next) && age >= 2 * next[unit]) {
        age /= next[unit++];
    }
    snprintf(out, 32, "%llu%c", (unsigned long long)age, "smhd"[unit]);
    return then_s != 0 && now_s != 0 ? out : "-";
}

const char *amounts_count(uint64_t count, char out[AMOUNTS_COUNT_BYTES])
{
    char digits[24], *to = out;
    const int length = snprintf(digits, sizeof(digits), "%llu", (unsigned long long)count);
    for (int i = 0; i < length; i++) {
        if (i > 0 && (length - i) % 3 == 0) {
            *to++ = ',';
        }
        *to++ = digits[i];
    }
    *to = '\0';
    return out;
}
