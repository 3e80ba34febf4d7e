/* coordinator/state/fsm_view: the state as the structs of a VIEW, whose texts point into the state. Private to fsm*.c. */
#ifndef SHOAL_COORDINATOR_STATE_FSM_VIEW_H
#define SHOAL_COORDINATOR_STATE_FSM_VIEW_H

#include "base/arena.h"
#include "coordinator/state/fsm.h"

/* Opens the arena for the view's arrays; free it when the view has been used. */
void fsm_fill_view(const struct fsm *fsm, bool with_keys, struct arena *arena, struct proto_view *view);
struct proto_view_key fsm_view_key(const struct fsm_key *from);
void fsm_fill_budgets(const struct fsm *fsm, struct proto_kept_budget *budgets); /* room for all */
/* Room for that many items, never NULL: the tables' maxima are far below the arena's. */
void *fsm_view_room(struct arena *arena, size_t count, size_t size);

#endif
