/* hub/swarm/relay: a file's bytes that come from an operator's machine by way of the leader, which is all that the two can
 * reach for certain. Pure; the taker's two threads use it under one lock.
 *
 * The leader's other messages share that way, so no more is asked for ahead than comes within a quarter of a second. Messages may
 * get lost: what does not come is asked for again. */
#ifndef SHOAL_HUB_SWARM_RELAY_H
#define SHOAL_HUB_SWARM_RELAY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "hub/name.h"
#include "proto/proto.h"

enum { RELAY_PART_BYTES = 128 << 10, RELAY_PARTS_MAX = 32 /* asked for ahead */ };

struct relay {
    char name[HUB_PATH_MAX];
    uint64_t at, until; /* of the file: what `come` begins with; how much is wanted */
    struct buf come;    /* in order, and not taken out yet */
    uint64_t asked;     /* up to there */
    uint64_t heard_us;
    uint64_t probe, probe_us; /* a part whose way is timed, and when it was asked for; 0: none is */
    unsigned parts;           /* that are asked for ahead */
    unsigned silences;        /* in a row */
    bool is_over;             /* nothing comes any more */
    bool is_refused;          /* since the file is not there, or is another */
};

void relay_init(struct relay *relay);
void relay_free(struct relay *relay);
/* The bytes [at, until) of a file are wanted now, and nothing else. */
void relay_begin(struct relay *relay, const char *name, uint64_t at, uint64_t until, uint64_t now_us);
/* Until it says false: what to ask for; its texts are the relay's. */
bool relay_ask(struct relay *relay, uint64_t now_us, struct proto_file_ask *out);
/* False: it is nothing that was waited for. */
bool relay_hear(struct relay *relay, const struct proto_file_part *part, uint64_t now_us);

#endif
