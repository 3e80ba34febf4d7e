/* model/formats/module_pattern: the regular expressions by which PEFT's settings name modules. Pure.
 *
 * It knows Python's groups, alternatives, classes, anchors and repetitions, but no flags, lookaround or backreferences. */
#ifndef SHOAL_MODEL_FORMATS_MODULE_PATTERN_H
#define SHOAL_MODEL_FORMATS_MODULE_PATTERN_H

#include "base/bytes.h"
#include "base/status.h"

/* Whether it matches the whole name, or all that follows one of its dots: OK or NOT_FOUND. The work is subtracted from
 * *steps. UNSUPPORTED: they ran out, the name has over 127 bytes, or the syntax is unknown. */
MUST_CHECK enum status module_pattern_match(const char *pattern, struct bytes name, int64_t *steps);

#endif
