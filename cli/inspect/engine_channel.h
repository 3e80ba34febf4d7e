/* cli/inspect/engine_channel: an operator's questions to one engine, made synchronous. One thread; owns a loop of its own. */
#ifndef SHOAL_CLI_INSPECT_ENGINE_CHANNEL_H
#define SHOAL_CLI_INSPECT_ENGINE_CHANNEL_H

#include "base/status.h"
#include "proto/proto.h"

struct engine_channel;

/* Finds the replica through the coordinators. NOT_FOUND: there is none of that name. BUSY: no engine of it is ready. */
MUST_CHECK enum status engine_channel_open(const char *dir, const char *replica, uint64_t timeout_ms,
                                           struct engine_channel **out, struct error *error);
void engine_channel_close(struct engine_channel *channel); /* NULL is fine */
/* The answer lives until the next call. */
MUST_CHECK enum status engine_channel_ask(struct engine_channel *channel, const struct proto_timeline_ask *question,
                                          uint64_t timeout_ms, const struct proto_timeline **out, struct error *error);

#endif
