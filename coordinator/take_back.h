/* coordinator/take_back: the commands that give a restored cluster the protections which came after its backup.
 *
 * A router serves on its former view until the leader has compared that view, part by part, with the backup and with the present
 * state. What the view has changed since the backup is taken back if the present state is looser: an ended or rotated key, a
 * block, and any setting of a model, tenant or key that would move in the direction of its `risk` (proto/settings.h). All else
 * that changed since the backup stays lost. The commands are ordinary ones, so the history and the audit log have them. Pure. */
#ifndef SHOAL_COORDINATOR_TAKE_BACK_H
#define SHOAL_COORDINATOR_TAKE_BACK_H

#include "coordinator/state/fsm.h"

/* Must not change `fsm`. The command need not outlive the call. */
typedef void take_back_propose(void *context, enum proto_opcode opcode, const void *command);

/* Proposes nothing once all that it proposed for this part has been applied. */
void take_back(const struct fsm *backup, const struct fsm *fsm, const struct proto_view_back *back,
               take_back_propose *propose, void *context);

#endif
