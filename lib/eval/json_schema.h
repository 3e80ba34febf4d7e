/* eval/json_schema: validates a finished document against a JSON Schema (draft 2020-12).
 *
 * The grammar room cannot do this: it fixes the order of properties and the white space, which a free answer need not
 * keep. A keyword that would not be enforced is refused when the schema is checked, so no demand is passed over silently.
 * References stay inside the schema. The work for one document is bounded. Pure. */
#ifndef SHOAL_EVAL_JSON_SCHEMA_H
#define SHOAL_EVAL_JSON_SCHEMA_H

#include <stdbool.h>

#include "base/json/json.h"
#include "base/status.h"

/* INVALID: the schema is malformed, or has a keyword that is not supported. */
MUST_CHECK enum status json_schema_check(const struct json *schema, struct error *error);
/* Against a schema that was checked. INVALID: `why` says where the document breaks it. */
MUST_CHECK enum status json_schema_validate(const struct json *schema, const struct json *document, struct error *why);
/* Equality as the standard has it: 1 equals 1.0, and the order of members does not matter. */
bool json_schema_equal(const struct json *a, const struct json *b);

#endif
