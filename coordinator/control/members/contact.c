/* coordinator/control/members/contact.c: see contact.h. */
#include "coordinator/control/members/contact.h"

#include "base/check.h"

/* A leader checks once per election timeout whether a quorum has answered (Ongaro 2014, 6.2). If it loses the quorum
 * just after a check, it passes the next one and steps down at the one after. */
enum { LEADS_ON_TIMEOUTS = 2 };

/* The latest time since which a quorum, this coordinator included, has answered. */
static uint64_t majority_us(const struct contact *contact, uint64_t now_us)
{
    const size_t needed = contact->members / 2; /* others */
    if (needed == 0) {
        return now_us;
    }
    uint64_t best_us = 0;
    for (size_t i = 0; i + 1 < contact->members; i++) {
        size_t as_new = 0;
        for (size_t j = 0; j + 1 < contact->members; j++) {
            as_new += contact->answered_us[j] >= contact->answered_us[i];
        }
        if (as_new >= needed) {
            best_us = MAX_OF(best_us, contact->answered_us[i]);
        }
    }
    return best_us;
}

uint64_t contact_age_us(const struct contact *contact, uint64_t now_us)
{
    CHECK(contact->members > 0 && contact->members <= CONTACT_MEMBERS_MAX);
    const uint64_t since_us = contact->leading ? majority_us(contact, now_us) : contact->led_us;
    if (since_us == 0) {
        return UINT64_MAX;
    }
    return now_us - since_us + (contact->leading ? 0 : LEADS_ON_TIMEOUTS * contact->election_us);
}
