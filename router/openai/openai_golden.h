/* router/openai/openai_golden: reads a golden set and checks its requests as the API would. `shoal eval`, `deploy`, `plan` and
 * the routers all read sets here: an invalid request fails on both versions alike, so its case would test nothing. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_GOLDEN_H
#define SHOAL_ROUTER_OPENAI_OPENAI_GOLDEN_H

#include "eval/golden.h"

/* Like golden_read. */
MUST_CHECK enum status openai_golden_read(struct bytes file, struct golden_set *out, struct error *error);

#endif
