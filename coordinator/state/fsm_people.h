/* coordinator/state/fsm_people: issuers, blocked people, personal keys, and the labels of keys that have just ended.
 *
 * Invariant: a personal key has an issuer that exists, an owner who is not blocked, and a group that its tenant lists. A command
 * that would break this ends the key. Private to fsm*.c. */
#ifndef SHOAL_COORDINATOR_STATE_FSM_PEOPLE_H
#define SHOAL_COORDINATOR_STATE_FSM_PEOPLE_H

#include "coordinator/state/fsm_rules.h"

#define FSM_NO_TENANT "some, not all" /* a name that none can have: see hide_private in fsm_view.c */

void fsm_people_free(struct fsm *fsm); /* all but `blocked`, which no cmd_apply changes */
void fsm_people_copy(struct fsm *copy, const struct fsm *fsm);
void fsm_people_tell(const struct fsm *fsm, struct arena *arena, struct proto_view *view);
void fsm_people_save(const struct fsm *fsm, const struct proto_view *view, struct arena *arena,
                     struct proto_snapshot_part *all);
bool fsm_people_take(struct fsm *fsm, const struct proto_snapshot_part *part); /* false: there are too many */

/* Usage may be reported after its key has ended, so the label stays for a day. */
void fsm_label_keep(struct fsm *fsm, const struct fsm_key *key);
const char *fsm_label_of(const struct fsm *fsm, const char *id); /* NULL: not known */
void fsm_labels_tidy(struct fsm *fsm);

/* In fsm_access.c: a cmd_key_put for any origin. */
void fsm_key_store(struct fsm *fsm, const struct proto_cmd_key_put *command, uint64_t wall_s,
                   struct fsm_outcome *outcome);

#endif
