/* router/otlp/otlp: OTLP's binary encoding, for collectors that take no JSON.
 *
 * Spans are written once, as JSON (router/request/spans), and converted by a table of the fields that we use. The numbers are those of
 * OpenTelemetry's protocol, version 1. Pure. */
#ifndef SHOAL_ROUTER_OTLP_OTLP_H
#define SHOAL_ROUTER_OTLP_OTLP_H

#include "base/buf.h"

/* Appends the protobuf form of an ExportTraceServiceRequest. False: it is not JSON, has an unknown field, or does not fit. */
bool otlp_encode(struct bytes json, struct buf *out);
/* How many spans an ExportTraceServiceResponse rejects, in either encoding; 0 if it is malformed. */
uint64_t otlp_rejected(struct bytes response);

#endif
