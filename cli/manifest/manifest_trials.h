/* cli/manifest/manifest_trials: what a file means for models that are in the middle of a change. Asking for the old version
 * ends a trial, and a model that matches the file is still awaited until it serves. Pure. */
#ifndef SHOAL_CLI_MANIFEST_MANIFEST_TRIALS_H
#define SHOAL_CLI_MANIFEST_MANIFEST_TRIALS_H

#include "cli/models/rolling.h"
#include "operate/manifest/manifest_changes.h"

/* Sets `fallback` of the changes that go back to it. `ends_any`: and of all that restart the engines of a model on trial. */
void manifest_trials_end(const struct proto_fleet *state, bool ends_any, struct manifest_changes *changes);
/* Adds the models of `wanted` whose replicas the changes concern, and those that don't serve with their settings yet. */
void manifest_trials_await(const struct proto_fleet *state, const struct proto_status *progress,
                           const struct manifest *wanted, const struct manifest_changes *changes,
                           struct rolling *rolling);

#endif
