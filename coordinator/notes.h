/* coordinator/notes: commands in words, for the audit log: "budget.set", "tenant/search", "month=500.00".
 *
 * Only what is named here gets into a note. No note has a key, a hash or a tenant's secret, nor the value of a text that may hold
 * credentials: URLs and engine arguments. Pure. */
#ifndef SHOAL_COORDINATOR_NOTES_H
#define SHOAL_COORDINATOR_NOTES_H

#include "coordinator/state/fsm.h"

struct note {
    const struct fsm *fsm;
    const char *action; /* "": the leader's routine, such as placements and usage, which is not audited */
    struct buf target, detail;
};

/* Of a command that is about to be proposed, a hand_on or a backup_ask. A model is compared with what the state has. */
void note_open(struct note *note, const struct fsm *fsm, const struct proto_message *message);
/* Begins the detail with the person for whom the operator acts, if there is one. */
void note_name_person(struct note *note, struct bytes person, struct bytes name);
void note_close(struct note *note);
struct proto_audit_note note_told(const struct note *note); /* its texts are the note's own */

#endif
