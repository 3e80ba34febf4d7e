/* coordinators: see coordinators.h. */
#include "router/fleet/coordinators.h"

#include "base/check.h"
#include "proto/clocks.h"

static bool is_led(const struct coordinators *coordinators, uint64_t now_us)
{
    return coordinators->led_us != 0 && now_us - coordinators->led_us < COORDINATORS_LED_US;
}

size_t coordinators_ask(struct coordinators *coordinators, uint64_t now_us)
{
    coordinators->first_us = coordinators->first_us != 0 ? coordinators->first_us : now_us;
    if (coordinators->count == 0 || now_us < coordinators->due_us) {
        return COORDINATORS_NONE;
    }
    /* In step with the clock, not with whoever calls: ticks that come a little late must not add up. */
    const bool in_step = now_us - coordinators->due_us < COORDINATORS_ASK_US;
    coordinators->due_us = (in_step ? coordinators->due_us : now_us) + COORDINATORS_ASK_US;
    const bool led = is_led(coordinators, now_us);
    coordinators->leader_asked = led && (!coordinators->leader_asked || coordinators->count == 1);
    if (coordinators->leader_asked) {
        return coordinators->leader;
    }
    size_t index = coordinators->turn;
    if (led && index == coordinators->leader) {
        index = (index + 1) % coordinators->count;
    }
    coordinators->turn = (index + 1) % coordinators->count;
    return index;
}

size_t coordinators_leader(const struct coordinators *coordinators, uint64_t now_us)
{
    return is_led(coordinators, now_us) ? coordinators->leader : COORDINATORS_NONE;
}

void coordinators_removed(struct coordinators *coordinators, size_t index)
{
    coordinators->count--;
    coordinators->turn -= coordinators->turn > index;
    if (coordinators->turn >= coordinators->count) {
        coordinators->turn = 0;
    }
    if (index == coordinators->leader) {
        coordinators->led_us = 0;
        coordinators->leader = 0;
    }
    coordinators->leader -= coordinators->leader > index;
}

void coordinators_unsent(struct coordinators *coordinators, size_t index)
{
    coordinators->due_us = 0;
    if (index == coordinators->leader) {
        coordinators->led_us = 0;
    }
}

void coordinators_answered(struct coordinators *coordinators, size_t index, const struct proto_view_same *same,
                           uint64_t now_us)
{
    if (same->leading) {
        coordinators->leader = index;
        coordinators->led_us = now_us;
    } else if (index == coordinators->leader) {
        coordinators->led_us = 0;
    }
    const uint64_t asked_us = MIN_OF(same->sequence, now_us);
    if (same->contact_ms < asked_us / 1000) { /* else it never was in contact, or before this machine started */
        coordinators->fresh_us = MAX_OF(coordinators->fresh_us, asked_us - same->contact_ms * 1000);
    }
    if (same->cluster_s != 0) {
        coordinators->cluster_s = same->cluster_s;
        coordinators->cluster_us = asked_us;
    }
}

uint64_t coordinators_time_s(const struct coordinators *coordinators, uint64_t own_s, uint64_t now_us)
{
    const uint64_t cluster_s = coordinators->cluster_s + (now_us - coordinators->cluster_us) / 1000000;
    const uint64_t apart_s = MAX_OF(own_s, cluster_s) - MIN_OF(own_s, cluster_s);
    return coordinators->cluster_s != 0 && apart_s > CLOCKS_TOLERANCE_S ? cluster_s : own_s;
}

bool coordinators_await_time(const struct coordinators *coordinators, uint64_t now_us)
{
    return coordinators->count > 0 && coordinators->cluster_s == 0 &&
           (coordinators->first_us == 0 || now_us - coordinators->first_us < CLOCKS_WAIT_US);
}
