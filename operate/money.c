/* operate/money.c: see money.h. */
#include "operate/money.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

enum { PRICE_DECIMALS = 4, PRICE_MAX = 1000000, AMOUNT_MAX = 1000000000 };

static const uint64_t UNIT = 10000000000; /* MONEY_DECIMALS zeros */

struct form {
    const char *name; /* with an example */
    uint64_t units_max;
    size_t decimals_max;
    const char *decimals_word;
};

static enum status read_as(const struct form *form, const char *what, const char *text, uint64_t *amount,
                           struct error *error)
{
    const size_t whole = strspn(text, "0123456789");
    const char *fraction = text + whole + (text[whole] == '.');
    const size_t decimals = strspn(fraction, "0123456789");
    uint64_t value = 0, unit = UNIT;
    if (text[0] == '-') {
        return error_set(error, STATUS_INVALID, "%s must be %s: 0 or more, not %s", what, form->name, text);
    }
    if (whole + decimals == 0 || fraction[decimals] != '\0' || (text[whole] == '.' && decimals == 0)) {
        return error_set(error, STATUS_INVALID, "%s must be %s: digits with a decimal point, not %s", what, form->name,
                         text);
    }
    if (decimals > form->decimals_max) {
        return error_set(error, STATUS_INVALID, "%s must be %s: at most %s decimals, not %s", what, form->name,
                         form->decimals_word, text);
    }
    for (size_t i = 0; i < whole && value <= form->units_max; i++) {
        value = value * 10 + (uint64_t)(text[i] - '0');
    }
    value = MIN_OF(value, form->units_max + 1) * UNIT;
    for (size_t i = 0; i < decimals; i++) {
        unit /= 10;
        value += (uint64_t)(fraction[i] - '0') * unit;
    }
    if (value > form->units_max * UNIT) {
        return error_set(error, STATUS_INVALID, "%s must be %s: at most %" PRIu64 ", not %s", what, form->name,
                         form->units_max, text);
    }
    *amount = value;
    return STATUS_OK;
}

enum status money_read(const char *what, const char *text, uint64_t *amount, struct error *error)
{
    static const struct form price = {"a price such as 0.15", PRICE_MAX, PRICE_DECIMALS, "four"};
    return read_as(&price, what, text, amount, error);
}

enum status money_read_amount(const char *what, const char *text, uint64_t *amount, struct error *error)
{
    static const struct form any = {"an amount such as 500", AMOUNT_MAX, MONEY_DECIMALS, "ten"};
    return read_as(&any, what, text, amount, error);
}
