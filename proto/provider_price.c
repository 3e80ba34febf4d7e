/* proto/provider_price.c: see provider_price.h. */
#include "proto/provider_price.h"

#include <math.h>

#include "base/check.h"

struct provider_price provider_price_of(const struct proto_view_model *model)
{
    const struct provider_rates usual = {.input = model->price_input,
                                         .cached = model->price_cached,
                                         .written = model->price_write > 0 ? model->price_write : model->price_input,
                                         .output = model->price_output};
    const uint64_t long_input = model->long_input > 0 ? model->long_input : usual.input;
    const double factor = usual.input > 0 ? (double)long_input / (double)usual.input : 1;
    const struct provider_rates high = {.input = long_input,
                                        .cached = (uint64_t)fmin(round(factor * (double)usual.cached), 0x1p63),
                                        .written = (uint64_t)fmin(round(factor * (double)usual.written), 0x1p63),
                                        .output = model->long_output > 0 ? model->long_output : usual.output};
    return (struct provider_price){usual, high, model->long_tokens > 0 ? model->long_tokens : UINT64_MAX};
}

uint64_t provider_cost(const struct provider_price *price, struct provider_count count)
{
    const struct provider_rates *rates = count.input > price->long_tokens ? &price->high : &price->usual;
    const uint64_t cached = MIN_OF(count.cached, count.input);
    const uint64_t written = MIN_OF(count.written, count.input - cached);
    uint64_t cost = saturating_multiply(count.input - cached - written, rates->input);
    cost = saturating_add(cost, saturating_multiply(cached, rates->cached));
    cost = saturating_add(cost, saturating_multiply(written, rates->written));
    return saturating_add(cost, saturating_multiply(count.output, rates->output));
}

/* The cost is linear in each kind of token, so the dearest call has only one kind of input. */
uint64_t provider_cost_max(const struct provider_price *price, uint64_t input, uint64_t output)
{
    const uint64_t lengths[] = {input, MIN_OF(input, price->long_tokens)};
    uint64_t most = 0;
    for (size_t i = 0; i < COUNT_OF(lengths); i++) {
        const uint64_t all = lengths[i];
        const struct provider_count calls[] = {{all, 0, 0, output}, {all, all, 0, output}, {all, 0, all, output}};
        for (size_t j = 0; j < COUNT_OF(calls); j++) {
            most = MAX_OF(most, provider_cost(price, calls[j]));
        }
    }
    return most;
}
