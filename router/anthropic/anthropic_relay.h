/* router/anthropic/anthropic_relay: a client's request for a server that has /v1/messages itself.
 *
 * A translation into a chat would lose the signatures of thoughts and the marks for the cache. So the body is copied, but only by a
 * closed list, because all tenants share one account there. Nothing goes out that names a stored thing, runs a hosted tool, or
 * changes the price, such as a cache mark's `ttl`. The answer comes back as the server's own events (proto/passed.h). Pure. */
#ifndef SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_RELAY_H
#define SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_RELAY_H

#include "base/json/json.h"
#include "base/json/writer.h"

/* Adds the members of a body that anthropic_request has accepted, without its model and its limit. */
void anthropic_relay(const struct json *original, struct json_writer *json);

#endif
