/* hub/swarm/relay: receives a file from an operator's machine through the leader, the only host that both sides are
 * sure to reach. Pure; the downloader's two threads use it under one lock.
 *
 * The leader's other messages share the connection, so the read-ahead is limited to what arrives in a quarter of a
 * second. Parts that don't arrive are requested again. */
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
    uint64_t at, until; /* file offsets: the start of `come`, and the end of the wanted range */
    struct buf come;    /* in order, and not taken out yet */
    uint64_t asked;     /* end of the requested range */
    uint64_t heard_us;
    uint64_t probe, probe_us; /* a part whose way is timed, and when it was asked for; 0: none is */
    unsigned parts;           /* size of the read-ahead */
    unsigned silences;        /* in a row */
    bool is_over;             /* nothing comes any more */
    bool is_refused;          /* since the file is not there, or is another */
};

void relay_init(struct relay *relay);
void relay_free(struct relay *relay);
/* The bytes [at, until) of a file are wanted now, and nothing else. */
void relay_begin(struct relay *relay, const char *name, uint64_t at, uint64_t until, uint64_t now_us);
/* Yields the next request; call it until it returns false. The texts are borrowed from the relay. */
bool relay_ask(struct relay *relay, uint64_t now_us, struct proto_file_ask *out);
/* Takes a received part. False: it was not expected. */
bool relay_hear(struct relay *relay, const struct proto_file_part *part, uint64_t now_us);

#endif
