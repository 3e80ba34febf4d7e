/* cli/manifest/manifest_models: what a file's changes mean for its models: which files their names stand for, and what
 * their replicas take. */
#ifndef SHOAL_CLI_MANIFEST_MANIFEST_MODELS_H
#define SHOAL_CLI_MANIFEST_MANIFEST_MODELS_H

#include "cli/models/forecast.h"
#include "cli/models/rolling.h"
#include "operate/manifest/manifest_changes.h"

/* Replaces paths that are names, as `shoal pull` takes them, by the path that the model has from that repository already, or
 * by the one on this machine. A name that is neither is fetched, by a node if possible, or without `fetches` stays as it is. */
MUST_CHECK enum status manifest_find_paths(const struct manage *manage, const struct manifest *present,
                                           struct manifest *wanted, bool fetches, struct error *error);
/* Checks the golden sets of the rollouts that the changes would begin, and gives those changes their policies, whose texts are in
 * the arena. `checks_new`: also the sets that they name for later rollouts. */
MUST_CHECK enum status manifest_check_goldens(const char *dir, struct manifest_changes *changes, bool checks_new,
                                              struct arena *arena, struct error *error);
/* giving_open for these models, and for the changes' golden sets. */
struct giving *manifest_give(struct manage *manage, const struct manifest_changes *changes,
                             const struct proto_view_model *models, size_t count);
/* Fills memory_bytes of the models that change, where it isn't known and their files are on this machine. */
void manifest_reckon(const struct proto_fleet *state, struct manifest_changes *changes);
/* Adds a warning for each new path that is not on this machine, has no source, and no node is known to have. */
void manifest_warn_of_paths(const struct manifest_changes *changes, struct forecast *forecast);
/* Adds a warning for each node that is skipped, and for whatever names a model that is removed. */
void manifest_warn_of_absent(const struct manifest *present, const struct manifest *wanted, bool prune,
                             struct forecast *forecast);
/* Whether adapters and their bases still go together after the changes. */
MUST_CHECK enum status manifest_check_adapters(const struct proto_fleet *state, const struct manifest_changes *changes,
                                               struct error *error);

#endif
