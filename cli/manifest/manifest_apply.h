/* cli/manifest/manifest_apply: makes changes as one command of the log, or as several if they are too many for one,
 * after whatever has to be asked first. */
#ifndef SHOAL_CLI_MANIFEST_MANIFEST_APPLY_H
#define SHOAL_CLI_MANIFEST_MANIFEST_APPLY_H

#include "cli/manifest/manifest_guard.h"
#include "cli/models/rolling.h"

enum { MANIFEST_LEADER_S = 10 }; /* how long to wait for a leader and the routers, without --timeout */

/* The leader's status, copied into the arena so that it outlives the next question. */
MUST_CHECK enum status manifest_ask_progress(struct manage *manage, struct arena *arena, struct proto_status *out,
                                             struct error *error);
/* Prints the warnings of manifest_warn_of_absent. */
void manifest_tell_absent(const struct manifest *present, const struct manifest *wanted, bool prune);
/* Adds the leader's forecast of the changes. Fails where the leader would refuse any of their transactions; CONFLICT as below. */
MUST_CHECK enum status manifest_foresee(struct manage *manage, const struct proto_fleet *state,
                                        const struct manifest_changes *changes, struct forecast *out,
                                        struct error *error);
/* Fails where manifest_apply would with --yes and that forecast, and changes nothing. */
MUST_CHECK enum status manifest_rehearse(const struct manage *manage, const struct manifest_guard *guard,
                                         const struct manifest_changes *changes, const struct forecast *forecast,
                                         struct error *error);
/* Says what changes, asks where something goes, and proposes it for the state as it was read. CONFLICT: somebody changed
 * what is wanted meanwhile, and the rest was not done. */
MUST_CHECK enum status manifest_apply(struct manage *manage, const struct manifest_guard *guard,
                                      const struct proto_fleet *state, const struct manifest_changes *changes,
                                      struct error *error);
void manifest_tell_spared(const struct manifest_changes *changes);

#endif
