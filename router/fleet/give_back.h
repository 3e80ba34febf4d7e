/* router/fleet/give_back: the router's side of a restore. Its view is newer than the backup, so it serves on that view, and sends it
 * to the leader part by part, until the restored cluster has all of its protections (coordinator/take_back.h). Only then does it
 * get the new view. Until that, its saved view stays too, so a restart begins again. All zeros: nothing was asked. Pure. */
#ifndef SHOAL_ROUTER_FLEET_GIVE_BACK_H
#define SHOAL_ROUTER_FLEET_GIVE_BACK_H

#include "router/fleet/actions.h"
#include "router/fleet/view.h"

struct give_back {
    uint64_t incarnation; /* that asks */
    uint64_t view_index;  /* of the view that is being given */
    uint64_t part, parts;
    uint64_t left, stalls; /* the commands that this part still needs, and the answers since that number last changed */
    uint64_t index;        /* by which the parts before it were taken */
    char lost[161];        /* the last thing that the cluster did not take back; empty: none */
    uint64_t lost_us;
};

/* The leader of that incarnation wants the view: sends the part that is due. */
void give_back_send(struct give_back *giving, const struct view *view, uint64_t incarnation,
                    struct router_actions *actions);
void give_back_taken(struct give_back *giving, const struct proto_view_back_taken *taken, uint64_t now_us);
/* For status, during an hour after something was lost. Otherwise it leaves `out` alone. */
void give_back_warn(const struct give_back *giving, uint64_t now_us, char *out, size_t out_size);
void give_back_tell(const struct give_back *giving, struct proto_view_ask *ask);

#endif
