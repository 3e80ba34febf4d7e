/* relay: see relay.h. */
#include "hub/swarm/relay.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"

enum { SILENCE_US = 5000000, SILENCES_MAX = 3, QUICK_US = 250000, SLOW_US = 1000000, PARTS_FIRST = 2 };

void relay_init(struct relay *relay)
{
    *relay = (struct relay){.parts = PARTS_FIRST};
    buf_init(&relay->come, (size_t)(RELAY_PARTS_MAX + 1) * RELAY_PART_BYTES);
}

void relay_free(struct relay *relay)
{
    buf_free(&relay->come);
}

void relay_begin(struct relay *relay, const char *name, uint64_t at, uint64_t until, uint64_t now_us)
{
    snprintf(relay->name, sizeof relay->name, "%s", name);
    buf_clear(&relay->come);
    relay->at = relay->asked = at;
    relay->until = until;
    relay->heard_us = now_us;
    relay->probe_us = 0;
    relay->silences = 0;
    relay->is_over = relay->is_refused = false;
}

static uint64_t end_of(const struct relay *relay)
{
    return relay->at + relay->come.length;
}

bool relay_ask(struct relay *relay, uint64_t now_us, struct proto_file_ask *out)
{
    const uint64_t end = end_of(relay);
    if (relay->asked > end && now_us - MIN_OF(relay->heard_us, now_us) >= SILENCE_US) {
        relay->is_over = ++relay->silences >= SILENCES_MAX;
        relay->asked = end;
        relay->heard_us = now_us;
        relay->probe_us = 0;
        relay->parts = PARTS_FIRST;
    }
    if (relay->is_over || relay->asked >= relay->until ||
        relay->asked - relay->at >= (uint64_t)relay->parts * RELAY_PART_BYTES)
        return false;
    if (relay->asked == end) /* it begins to wait */
        relay->heard_us = now_us;
    if (relay->probe_us == 0) {
        relay->probe = relay->asked;
        relay->probe_us = now_us;
    }
    *out = (struct proto_file_ask){.name = bytes_of_text(relay->name),
                                   .at = relay->asked,
                                   .length = MIN_OF(relay->until - relay->asked, (uint64_t)RELAY_PART_BYTES)};
    relay->asked += out->length;
    return true;
}

static void reckon_parts(struct relay *relay, uint64_t now_us)
{
    const uint64_t took_us = now_us - MIN_OF(relay->probe_us, now_us);
    if (took_us < QUICK_US)
        relay->parts = MIN_OF(relay->parts * 2, (unsigned)RELAY_PARTS_MAX);
    else if (took_us > SLOW_US)
        relay->parts = MAX_OF(relay->parts / 2, 1U);
    relay->probe_us = 0;
}

bool relay_hear(struct relay *relay, const struct proto_file_part *part, uint64_t now_us)
{
    const uint64_t end = end_of(relay);
    if (relay->is_over || end >= relay->asked || part->at != end ||
        !bytes_equal(part->name, bytes_of_text(relay->name)))
        return false;
    relay->heard_us = now_us;
    relay->silences = 0;
    if (part->data.length != MIN_OF(relay->until - end, (uint64_t)RELAY_PART_BYTES)) {
        relay->is_over = relay->is_refused = true;
        return true;
    }
    if (relay->probe_us != 0 && part->at == relay->probe)
        reckon_parts(relay, now_us);
    buf_append_bytes(&relay->come, part->data);
    return true;
}
