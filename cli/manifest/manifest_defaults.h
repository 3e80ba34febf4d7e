/* cli/manifest/manifest_defaults: a fleet file's map of request defaults, as the JSON that a model stores.
 *
 * A field whose type is known takes every spelling of that type (base/input/value.h). Any other unquoted value, such as a
 * template's variable, is read as YAML 1.1 reads it. What JSON can read keeps its spelling, so that applying a file again changes
 * nothing. Whether a value suits its field is for router/selection/defaults.h to say. Pure. */
#ifndef SHOAL_CLI_MANIFEST_MANIFEST_DEFAULTS_H
#define SHOAL_CLI_MANIFEST_MANIFEST_DEFAULTS_H

#include "base/json/writer.h"
#include "cli/manifest/manifest_yaml.h"

/* INVALID: a slip of typing that a template would silently take for another name or value. */
MUST_CHECK enum status manifest_defaults_write(struct json_writer *json, const struct yaml *map, struct error *error);

#endif
