/* cli/manifest/manifest_memory: what a replica of a model would take, reckoned as engines do, so that a plan is right about nodes
 * that have not seen the model yet. */
#ifndef SHOAL_CLI_MANIFEST_MANIFEST_MEMORY_H
#define SHOAL_CLI_MANIFEST_MANIFEST_MEMORY_H

#include "cli/manifest/manifest_changes.h"

/* Fills memory_bytes of the models that change, where it isn't known and their files are on this machine. */
void manifest_reckon(const struct proto_fleet *state, struct manifest_changes *changes);

#endif
