/* cli/inspect/status_adapters: LoRA adapters in `shoal status`. Pure. */
#ifndef SHOAL_CLI_INSPECT_STATUS_ADAPTERS_H
#define SHOAL_CLI_INSPECT_STATUS_ADAPTERS_H

#include "base/buf.h"
#include "base/json/writer.h"
#include "proto/proto.h"

/* A sentence for each base, and one for each adapter that has not reached all its nodes, with a line break after each. */
void status_adapters_describe(const struct proto_status *status, struct buf *out);
/* The member "adapters". */
void status_adapters_write_json(const struct proto_status *status, struct json_writer *json);

#endif
