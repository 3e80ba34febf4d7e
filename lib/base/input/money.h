/* money: amounts as decimal texts. An amount is a whole number of 10⁻¹⁰ of the currency's unit, so nothing is rounded. */
#ifndef SHOAL_BASE_INPUT_MONEY_H
#define SHOAL_BASE_INPUT_MONEY_H

#include <stddef.h>
#include <stdint.h>

enum { MONEY_BYTES = 32, MONEY_DECIMALS = 10 };

#define MONEY_UNIT 1e10 /* the amount of one unit of the currency */

/* Decimals that an amount needs to be exact, at least two. */
size_t money_decimals(uint64_t amount);
/* With so many decimals, or more where the amount would not be exact; returns `out`. */
const char *money_write(uint64_t amount, size_t decimals, char out[MONEY_BYTES]);

#endif
