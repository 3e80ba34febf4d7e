/* proto/provider_price: what a hosted provider charges for one call. Amounts are in 10⁻¹⁰ of the currency's unit, and saturate. Pure. */
#ifndef SHOAL_PROTO_PROVIDER_PRICE_H
#define SHOAL_PROTO_PROVIDER_PRICE_H

#include "proto/proto.h"

struct provider_rates {
    uint64_t input, cached, written, output; /* of a token */
};

struct provider_price {
    struct provider_rates usual, high;
    uint64_t long_tokens; /* a call with more input pays the high rates for all of its tokens */
};

struct provider_count {
    uint64_t input;
    uint64_t cached, written; /* of the input: read from the provider's cache, and written to it */
    uint64_t output;
};

struct provider_price provider_price_of(const struct proto_view_model *model);
uint64_t provider_cost(const struct provider_price *price, struct provider_count count);
/* The most that a call with at most so many tokens can cost. */
uint64_t provider_cost_max(const struct provider_price *price, uint64_t input, uint64_t output);

#endif
