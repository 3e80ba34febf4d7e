/* money: see money.h. */
#include "base/input/money.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"

enum { DECIMALS_MIN = 2 };

static const uint64_t UNIT = 10000000000; /* MONEY_DECIMALS zeros */

size_t money_decimals(uint64_t amount)
{
    size_t decimals = MONEY_DECIMALS;
    for (uint64_t rest = amount % UNIT; decimals > DECIMALS_MIN && rest % 10 == 0; rest /= 10) {
        decimals--;
    }
    return decimals;
}

const char *money_write(uint64_t amount, size_t decimals, char out[MONEY_BYTES])
{
    const size_t shown = MIN_OF(MAX_OF(decimals, money_decimals(amount)), (size_t)MONEY_DECIMALS);
    const int length = snprintf(out, MONEY_BYTES, "%" PRIu64 ".%010" PRIu64, amount / UNIT, amount % UNIT);
    out[(size_t)length - (MONEY_DECIMALS - shown)] = '\0';
    return out;
}
