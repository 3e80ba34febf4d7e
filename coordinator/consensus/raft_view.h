/* raft_view: what libraft 0.15 keeps in `struct raft` and has no public function for. Only reads. */
#ifndef SHOAL_COORDINATOR_CONSENSUS_RAFT_VIEW_H
#define SHOAL_COORDINATOR_CONSENSUS_RAFT_VIEW_H

#include <raft.h>
#include <stdbool.h>

/* The term of an entry of the log, or of the snapshot's last one; 0 when it is neither. */
raft_term raft_view_term(const struct raft *raft, raft_index index);
/* Where accepting these entries would cut our log, 0: nowhere. */
raft_index raft_view_conflict(const struct raft *raft, const struct raft_append_entries *append);
/* In the log's last configuration, committed or not. */
unsigned raft_view_voters(const struct raft *raft);
/* What a leader knows of a follower; NULL: not a member. */
const struct raft_progress *raft_view_progress(const struct raft *raft, raft_id id);
/* Whether a follower gets its leader's entries as they come: nothing is known to be missing there. */
bool raft_view_keeps_up(const struct raft *raft, raft_id id);

#endif
