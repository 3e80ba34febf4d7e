/* amounts: see amounts.h. */
#include "cli/common/amounts.h"

#include <ctype.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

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

bool amounts_parse_bytes(const char *text, uint64_t *out)
{
    static const char prefixes[] = "kmgt";
    char *end;
    double value = strtod(text, &end);
    if (end != text + strspn(text, "0123456789.eE"))
        return false;
    end += *end == ' ';
    const char *prefix = *end != '\0' ? strchr(prefixes, tolower((unsigned char)*end)) : NULL;
    if (prefix != NULL) {
        const bool is_binary = *++end == 'i' || *end == 'I';
        value = round(value * pow(is_binary ? 1024 : 1000, (double)(prefix - prefixes + 1)));
        end += is_binary;
    }
    if ((*end != '\0' && strcasecmp(end, "b") != 0) || value < 1 || value > 1e18 || value != floor(value))
        return false;
    *out = (uint64_t)value;
    return true;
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
