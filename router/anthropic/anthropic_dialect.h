/* router/anthropic/anthropic_dialect: Anthropic's Messages API as a dialect. Pure. */
#ifndef SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_DIALECT_H
#define SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_DIALECT_H

#include "router/openai/answer/dialect.h"

extern const struct dialect anthropic_dialect;

#endif
