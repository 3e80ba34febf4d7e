/* coordinator/state/fsm_snapshot: how a snapshot begins. Messages follow, each prefixed by its length (u32le): one
 * SNAPSHOT and its SNAPSHOT_PARTs. Snapshots of level 0 are a VIEW without all this. Private to fsm*.c. */
#ifndef SHOAL_COORDINATOR_STATE_FSM_SNAPSHOT_H
#define SHOAL_COORDINATOR_STATE_FSM_SNAPSHOT_H

#define FSM_SNAPSHOT_MAGIC "shoal\nS\x01"

#endif
