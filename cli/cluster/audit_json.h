/* cli/cluster/audit_json: entries of the audit log as `shoal audit -o json` prints them, and back, so that a copy can be verified.
 * Pure. */
#ifndef SHOAL_CLI_CLUSTER_AUDIT_JSON_H
#define SHOAL_CLI_CLUSTER_AUDIT_JSON_H

#include "base/json/json.h"
#include "base/json/writer.h"
#include "proto/audit.h"

void audit_json_write(const struct proto_audit_entry *entry, struct json_writer *json);

struct audit_parsed {
    struct proto_audit_entry entry; /* points to the hashes below, and into the JSON */
    uint8_t previous[AUDIT_HASH_BYTES], hash[AUDIT_HASH_BYTES];
};
/* False: it is not an entry. */
MUST_CHECK bool audit_json_read(const struct json *object, struct audit_parsed *out);

#endif
