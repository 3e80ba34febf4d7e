/* coordinator/control/members/cluster_time.c: see cluster_time.h. */
#include "coordinator/control/members/cluster_time.h"

#include "base/check.h"
#include "proto/clocks.h"

enum { HOUR_S = 3600 };

struct reading {
    const char *name;
    enum proto_member_role role;
    uint64_t wall_s; /* 0: the member has not reported its clock lately */
};

/* Positions count the coordinators, and then the roster. */
static struct reading read_clock(const struct peers *peers, const struct roster *roster, size_t position,
                                 uint64_t now_us)
{
    if (position < peers->count) {
        const struct peers_one *peer = &peers->list[position];
        return (struct reading){peer->name, PROTO_MEMBER_COORDINATOR,
                                now_us - peer->heard_us < CLOCKS_WAIT_US ? peer->wall_us / 1000000 : 0};
    }
    const struct roster_member *member = &roster->list[position - peers->count];
    return (struct reading){member->name, member->role,
                            now_us - member->clock_us < CLOCKS_WAIT_US ? member->clock_s : 0};
}

/* The latest of the clocks that are behind `time_s`, if a third of all are; otherwise 0. */
static uint64_t contradiction_s(const struct peers *peers, const struct roster *roster, uint64_t hour, uint64_t time_s,
                                uint64_t now_us)
{
    uint64_t earlier_s = 0;
    size_t heard = 0, earlier = 0;
    for (size_t i = 0; hour != 0 && i < peers->count + roster->count; i++) {
        const uint64_t wall_s = read_clock(peers, roster, i, now_us).wall_s;
        const bool counts = wall_s >= hour * HOUR_S - CLOCKS_TOLERANCE_S; /* the hour may have begun that early */
        heard += counts;
        if (counts && wall_s < time_s && time_s - wall_s > CLOCKS_TOLERANCE_S) {
            earlier++;
            earlier_s = MAX_OF(earlier_s, wall_s);
        }
    }
    return 3 * earlier >= heard ? earlier_s : 0;
}

/* The clock that contradicts the voters may be ahead of the others itself. */
uint64_t cluster_time_s(const struct peers *peers, const struct roster *roster, uint64_t hour, uint64_t now_us)
{
    uint64_t time_s = peers_time_s(peers);
    for (uint64_t earlier_s; (earlier_s = contradiction_s(peers, roster, hour, time_s, now_us)) != 0;) {
        time_s = earlier_s;
    }
    return time_s;
}

uint64_t cluster_time_confirmed_s(const struct peers *peers, const struct roster *roster, uint64_t hour,
                                  uint64_t leading_since_us, uint64_t now_us)
{
    const uint64_t time_s = cluster_time_s(peers, roster, hour, now_us);
    const bool is_leap = hour != 0 && time_s > (hour + 1) * HOUR_S + CLOCKS_TOLERANCE_S;
    for (size_t i = 0; is_leap && now_us - leading_since_us < CLOCKS_WAIT_US && i < roster->count; i++) {
        const struct roster_member *member = &roster->list[i];
        if (member->role != PROTO_MEMBER_OPERATOR && member->clock_us < leading_since_us) {
            return 0;
        }
    }
    return time_s;
}

void cluster_time_tell(const struct peers *peers, const struct roster *roster, uint64_t now_us,
                       struct proto_status *status)
{
    for (size_t i = 0; status->wall_s != 0 && i < peers->count + roster->count; i++) {
        const struct reading clock = read_clock(peers, roster, i, now_us);
        const uint64_t apart_s = MAX_OF(clock.wall_s, status->wall_s) - MIN_OF(clock.wall_s, status->wall_s);
        for (size_t row = 0; clock.wall_s != 0 && apart_s > CLOCKS_TOLERANCE_S && row < status->rows_count; row++) {
            if (bytes_is(status->rows[row].name, clock.name) &&
                bytes_is(status->rows[row].role, fsm_role_name(clock.role))) {
                status->rows[row].wrong_clock_s = clock.wall_s;
            }
        }
    }
}
