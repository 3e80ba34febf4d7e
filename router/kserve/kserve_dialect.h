/* router/kserve/kserve_dialect: KServe's V2 protocol (the Open Inference Protocol) over REST, with Triton's `generate` and
 * binary tensor extensions, as a dialect: its paths and its answers. Pure. */
#ifndef SHOAL_ROUTER_KSERVE_KSERVE_DIALECT_H
#define SHOAL_ROUTER_KSERVE_KSERVE_DIALECT_H

#include "router/openai/answer/dialect.h"

extern const struct dialect kserve_dialect;

#endif
