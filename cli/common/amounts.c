/* amounts: see amounts.h. */
#include "cli/common/amounts.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"

static const uint64_t TOKENS_MAX = 1000000000000000;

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

bool amounts_read_tokens(const char *text, uint64_t *tokens)
{
    static const struct {
        const char *letter;
        uint64_t tokens;
    } units[] = {{"", 1}, {"k", 1000}, {"M", 1000000}, {"B", 1000000000}};
    const size_t whole = strspn(text, "0123456789");
    const char *fraction = text + whole + (text[whole] == '.');
    const size_t decimals = strspn(fraction, "0123456789");
    uint64_t unit = 0, value = 0;
    for (size_t i = 0; i < COUNT_OF(units); i++)
        unit = strcmp(fraction + decimals, units[i].letter) == 0 ? units[i].tokens : unit;
    if (whole == 0 || unit == 0 || (text[whole] == '.' && decimals == 0))
        return false;
    for (size_t i = 0; i < whole && value <= TOKENS_MAX; i++)
        value = value * 10 + (uint64_t)(text[i] - '0');
    if (value > TOKENS_MAX / unit)
        return false;
    value *= unit;
    for (size_t i = 0; i < decimals; i++) {
        if (unit % 10 != 0)
            return false;
        unit /= 10;
        value += (uint64_t)(fraction[i] - '0') * unit;
    }
    if (value > TOKENS_MAX)
        return false;
    *tokens = value;
    return true;
}
