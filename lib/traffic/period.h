/* traffic/period: one model's requests in a period that every router has whole, gathered from the pages of their records
 * (router/records/shapes.h). Each router sends its newest page first.
 *
 * The period ends now, by the routers' clocks. It begins at the latest of these: the model's last change, the oldest request that each
 * router has sent, and the caller's limit. Pure. */
#ifndef SHOAL_TRAFFIC_PERIOD_H
#define SHOAL_TRAFFIC_PERIOD_H

#include "base/arena.h"
#include "base/array.h"
#include "proto/proto.h"

struct period {
    uint64_t setup;     /* settings_setup; the period begins after the last request that had another. 0: any will do */
    uint64_t length_us; /* at most; 0: any */
    uint64_t since_us, until_us;
    ARRAY(struct proto_shape) shapes; /* after period_end, by arrival */
    ARRAY(struct proto_shape) served; /* then, those of them that no provider has answered */
    struct arena arena;
};

/* One router's progress. */
struct period_source {
    size_t room_bytes; /* the caller's, for all its pages */
    uint64_t before;   /* for its next question */
    bool is_done;
};

/* `model` NULL: its changes don't matter. */
void period_begin(struct period *period, const struct proto_view_model *model, const struct proto_status *status);
/* Takes a SHAPES frame. A page that comes twice counts once. */
MUST_CHECK enum status period_take(struct period *period, struct period_source *source, struct bytes frame,
                                   struct error *error);
/* `wall_us` is only for 0.8.0, whose routers don't send their time. */
void period_end(struct period *period, uint64_t wall_us);
double period_seconds(const struct period *period);
void period_free(struct period *period); /* zeros are fine */

#endif
