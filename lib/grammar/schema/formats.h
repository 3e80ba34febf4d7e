/* grammar/schema/formats: JSON schema's `format` as regular expressions; docs/reference/api.md lists them. */
#ifndef SHOAL_GRAMMAR_SCHEMA_FORMATS_H
#define SHOAL_GRAMMAR_SCHEMA_FORMATS_H

#include "base/bytes.h"

/* The pattern that the whole string matches, or NULL: not a known format. */
const char *format_pattern(struct bytes name);

#endif
