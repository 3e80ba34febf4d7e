/* coordinator/state/fsm_people: issuers, personal keys, and the labels of keys that have just ended; in fsm_persons.c, people's
 * records and blocks.
 *
 * Invariants:
 *   - An active personal key has an issuer that exists, and a group that its tenant lists. Otherwise it is suspended, until that is
 *     mended or it expires. Up to format level 5 it is removed instead.
 *   - No key of a blocked person has a secret.
 *   - From level 6, a personal key's owner has a record. The key outlives its secrets, and leaves with that record or its tenant.
 *   - A key keeps its id when its owner gets another name, since budgets and bills go by the id.
 *
 * Private to fsm*.c. */
#ifndef SHOAL_COORDINATOR_STATE_FSM_PEOPLE_H
#define SHOAL_COORDINATOR_STATE_FSM_PEOPLE_H

#include "coordinator/state/fsm_rules.h"

#define FSM_NO_TENANT "some, not all" /* a name that none can have, since views up to 0.8.0 use it as a mark */

void fsm_people_free(struct fsm *fsm); /* all but records and blocks, which no cmd_apply changes */
void fsm_people_copy(struct fsm *copy, const struct fsm *fsm);
void fsm_people_tell(const struct fsm *fsm, struct arena *arena, struct proto_view *view);
void fsm_people_save(const struct fsm *fsm, const struct proto_view *view, struct arena *arena,
                     struct proto_snapshot_part *all);
bool fsm_people_take(struct fsm *fsm, const struct proto_snapshot_part *part); /* false: there are too many */

/* Usage may be reported after its key has ended, so the label stays for a day. */
void fsm_label_keep(struct fsm *fsm, const struct fsm_key *key);
const char *fsm_label_of(const struct fsm *fsm, const char *id); /* NULL: not known */
void fsm_labels_tidy(struct fsm *fsm);

/* After a change is committed: an issuer that has the url of a removed one gets its people. */
void fsm_issuers_settle(struct fsm *fsm);

/* In fsm_persons.c. */
/* False: there is no room for their record. */
bool fsm_person_seen(struct fsm *fsm, struct bytes person, struct bytes label, struct fsm_outcome *outcome);
void fsm_persons_adopt(
    struct fsm *fsm); /* makes the records and the blocks of addresses that earlier format levels lack */
void fsm_persons_rename(struct fsm *fsm, struct bytes issuer, struct bytes new_name);
void fsm_persons_end_keys(struct fsm *fsm, struct bytes who); /* of a person, or of all of an issuer */
void fsm_persons_tidy(struct fsm *fsm);
struct proto_person *fsm_persons_told(const struct fsm *fsm, struct arena *arena);
struct proto_blocked_person *fsm_blocks_told(const struct fsm *fsm, struct arena *arena);
void fsm_persons_take(struct fsm *fsm, const struct proto_snapshot_part *part, struct fsm_outcome *outcome);
void fsm_persons_free(struct fsm *fsm);

void fsm_key_end(struct fsm *fsm, const struct fsm_key *key); /* one secret of a person's key, or the key `members` */
/* In fsm_access.c: removing a hash with all that is kept for it, and a cmd_key_put for any origin. */
void fsm_key_forget(struct fsm *fsm, const struct fsm_key *key);
void fsm_key_store(struct fsm *fsm, const struct proto_cmd_key_put *command, const struct fsm_entry *entry,
                   struct fsm_outcome *outcome);
/* Appends the hashes that a file may have of a tenant's secrets; and, once the tenant is gone, revokes those that went with it. */
void fsm_tenant_secrets(const struct fsm *fsm, struct bytes tenant, struct buf *hashes);
void fsm_secrets_revoke(struct fsm *fsm, struct bytes hashes);

#endif
