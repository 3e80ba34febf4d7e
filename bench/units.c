/* bench/units.c: see units.h. */
#include "bench/units.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

enum { DECIMALS_MAX = 9 };

static void drop_zeros(char *digits)
{
    size_t length = strlen(digits);
    while (strchr(digits, '.') != NULL && (digits[length - 1] == '0' || digits[length - 1] == '.')) {
        digits[--length] = '\0';
    }
}

static struct units_text number(double value, int decimals_min, const char *suffix)
{
    struct units_text out = {0};
    char digits[20];
    if (fabs(value) >= 1e15) {
        (void)snprintf(out.text, sizeof(out.text), "%.3g%s", value, suffix);
        return out;
    }
    const int decimals = value != 0 ? 2 - (int)floor(log10(fabs(value))) : 0;
    (void)snprintf(digits, sizeof(digits), "%.*f", MIN_OF(MAX_OF(decimals, decimals_min), DECIMALS_MAX), fabs(value));
    drop_zeros(digits);
    const size_t whole = strcspn(digits, ".");
    size_t length = 0;
    if (value < 0) {
        out.text[length++] = '-';
    }
    for (size_t i = 0; digits[i] != '\0'; i++) {
        if (i > 0 && i < whole && (whole - i) % 3 == 0) {
            out.text[length++] = ',';
        }
        out.text[length++] = digits[i];
    }
    (void)snprintf(out.text + length, sizeof(out.text) - length, "%s", suffix);
    return out;
}

static struct units_text clock_text(double seconds)
{
    static const struct {
        double seconds;
        const char *name;
    } units[] = {{86400, "d"}, {3600, "h"}, {60, "min"}, {1, "s"}};
    for (size_t i = 0; i + 1 < COUNT_OF(units); i++) {
        const double small = round(seconds / units[i + 1].seconds);
        const double per = units[i].seconds / units[i + 1].seconds;
        if (small >= per) {
            struct units_text out;
            const int length = snprintf(out.text, sizeof(out.text), "%.10g %s", floor(small / per), units[i].name);
            if (fmod(small, per) > 0) {
                (void)snprintf(out.text + length, sizeof(out.text) - (size_t)length, " %.0f %s", fmod(small, per),
                               units[i + 1].name);
            }
            return out;
        }
    }
    return number(seconds, 0, " s");
}

struct units_text units_write(double value, enum unit unit)
{
    if (!isfinite(value)) {
        return (struct units_text){"-"};
    }
    switch (unit) {
    case UNIT_MS:
        return value >= 999.5 ? number(value / 1e3, 0, " s") : number(round(value * 1e3) / 1e3, 0, " ms");
    case UNIT_CLOCK:
        return clock_text(value);
    case UNIT_PERCENT: /* with decimals enough to show what is missing */
        return number(100 * value, value > 0.999 && value < 1 ? (int)ceil(-log10(100 - 100 * value) - 1e-9) : 0, "%");
    default:
        return number(value, 0, "");
    }
}
