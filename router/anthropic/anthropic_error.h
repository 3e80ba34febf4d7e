/* router/anthropic/anthropic_error: what goes wrong in a request of Anthropic's API, as its status and its error body.
 *
 * {"type": "error", "error": {"type", "message"}, "request_id"}: the errors are those of the other endpoints, in the types
 * that its clients have classes for. A cluster without room is 529 there, not 503. Pure. */
#ifndef SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_ERROR_H
#define SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_ERROR_H

#include "base/buf.h"
#include "router/openai/openai_error.h"

#define ANTHROPIC_NO_THREAD "thread_not_found" /* the only error code that clients are told */

unsigned anthropic_status(const struct openai_error *error);
void anthropic_write_error(struct buf *out, const struct openai_error *error, const char *request_id);

#endif
