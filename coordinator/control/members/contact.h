/* coordinator/control/members/contact: how long ago this coordinator was in contact with a majority of them, itself included.
 *
 * Routers must know whether "nothing newer here" is worth anything: a coordinator that is cut off says so for ever. The
 * leader knows by its peers' answers. A follower knows only its leader, which may itself be cut off and lead on until its
 * election timeout notices; that time is added. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_MEMBERS_CONTACT_H
#define SHOAL_COORDINATOR_CONTROL_MEMBERS_CONTACT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { CONTACT_MEMBERS_MAX = 16 };

/* Times by now_us' clock; 0: never. */
struct contact {
    bool leading;
    size_t members;                            /* coordinators, this one included */
    uint64_t answered_us[CONTACT_MEMBERS_MAX]; /* [members - 1], the others: their last answer to this one as leader */
    uint64_t led_us;                           /* the last message of the leader that this one follows */
    uint64_t election_us;                      /* the cluster's election timeout */
};

/* UINT64_MAX: never. */
uint64_t contact_age_us(const struct contact *contact, uint64_t now_us);

#endif
