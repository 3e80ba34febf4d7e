/* cli/manifest/manifest_flags: translates the engine arguments of a file's models, as cli/models/server_flags does for commands.
 * A setting that comes of a flag then counts as one that the file names. */
#ifndef SHOAL_CLI_MANIFEST_MANIFEST_FLAGS_H
#define SHOAL_CLI_MANIFEST_MANIFEST_FLAGS_H

#include "operate/manifest/manifest_changes.h"

/* Prints what became of the flags. `prune`: what the file leaves out will go. */
MUST_CHECK enum status manifest_translate_flags(const struct manifest *present, struct manifest *wanted, bool prune,
                                                struct error *error);
/* A new model gets the advice of its files, as from `shoal model add`. `found`: as for server_flags_take_advice. */
MUST_CHECK enum status manifest_take_advice(struct manifest_change *change, const char *found, struct arena *arena,
                                            struct error *error);
/* So that the same file finds nothing to change afterwards. Only `request_defaults: null`, or other defaults, drop the advice. */
void manifest_keep_advice(const struct manifest *present, struct manifest *wanted);

#endif
