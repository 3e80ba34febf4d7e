/* coordinator/take_back: the commands that give a restored cluster the protections which came after its backup.
 *
 * A router serves on its former view until the leader has compared that view, part by part, with the backup and with the present
 * state. What the view has changed since the backup is taken back if the present state is looser: an ended or rotated key, a block,
 * a removed issuer, a lower rate limit, and any setting that would move in the direction of its `risk` (proto/settings.h). All else
 * that changed since the backup stays lost. The commands are ordinary ones, so the audit log has them.
 *
 * Only a view that descends from the backup shows by a key's absence that it was revoked. Of any other, such as another cluster's,
 * only the denials and blocks count. Pure. */
#ifndef SHOAL_COORDINATOR_TAKE_BACK_H
#define SHOAL_COORDINATOR_TAKE_BACK_H

#include "coordinator/state/fsm.h"

enum { TAKE_BACK_LOST_BYTES = 160 };

struct take_back {
    const struct fsm *backup, *fsm;
    const struct proto_view_back *back;
    /* Must not change `fsm`. The command need not outlive the call. */
    void (*propose)(void *context, enum proto_opcode opcode, const void *command);
    void *context;

    /* The results: */
    bool is_later;                   /* the view is of the backup's cluster, and not older */
    bool descends;                   /* and no restore lies between them */
    char lost[TAKE_BACK_LOST_BYTES]; /* a protection that no command can bring back; empty: none */
};

/* Proposes nothing once all that it proposed for this part has been applied. */
void take_back(struct take_back *taking);

#endif
