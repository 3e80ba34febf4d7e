/* coordinator/events: what a command will do to models, replicas and nodes, and why, for `shoal events`.
 *
 * The leader describes a command before it proposes it, and the state machine keeps the events if it takes effect (fsm_events.c). So
 * they outlive the leader, and a release can word them differently without a new format level. They hold nothing that status does
 * not, and no value of a model's settings but its size, so the web console may show them. Pure. */
#ifndef SHOAL_COORDINATOR_EVENTS_H
#define SHOAL_COORDINATOR_EVENTS_H

#include "coordinator/control/control.h"

struct events {
    /* Set by the caller: */
    const struct fsm *fsm;
    const struct control *control;
    const char *who; /* the operator; NULL: the leader */
    const char *why; /* as in control_command */
    uint64_t wall_s;
    size_t room_bytes; /* in the log's entry; events beyond it are left out */
    /* The result, which is empty while the log has no events. It points into the state and the command. */
    struct proto_event *items;
    size_t count, capacity;
};

void events_open(struct events *events, struct bytes command);
void events_close(struct events *events);

#endif
