/* hub/swarm/take: gets a model's files from other nodes that have them, or from an operator's machine, for hub/supply.
 *
 *   thread:  WANTS ──told of a giver──▶ CONNECTS ──joined──▶ TAKES ──all bytes──▶ the next file
 *              ▲  ▲ all are busy: again     │ refused           │ lost, absent, damaged: goes on from another giver
 *              └──┴─────────────────────────┴───────────────────┘
 *
 * A file that comes fast moves to a further connection to the same seeder (a lane), and the next file begins beside it. If it comes
 * slowly, the network or the seeder's limit sets the pace, and a second file would only delay the seeding of the first.
 *
 * From an operator's machine they come by way of the leader (hub/swarm/relay), and the loop's thread takes them.
 *
 * The leader chooses the seeder (giver), and only the loop's thread talks to the leader. So a process has one struct
 * swarm, through which the loop passes requests and answers, and a swarm_take for each thread that lacks files. */
#ifndef SHOAL_HUB_SWARM_TAKE_H
#define SHOAL_HUB_SWARM_TAKE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "hub/fetch.h"
#include "proto/proto.h"

struct swarm;

struct swarm *swarm_new(bool plain);  /* plain: as in struct link_config */
void swarm_free(struct swarm *swarm); /* no thread takes any more */
/* The loop's thread, every tick and after each swarm_part, until it says false: `frame` is for the leader. */
bool swarm_ask(struct swarm *swarm, uint64_t now_us, struct buf *frame);
void swarm_told(struct swarm *swarm, const struct proto_giver *giver);
void swarm_part(struct swarm *swarm, const struct proto_file_part *part, uint64_t now_us);

struct swarm_take;

struct swarm_take_config {
    struct swarm *swarm;
    const char *files; /* the list's id: proto/files */
    void *context;
    bool (*cancelled)(void *context);
    void (*from)(void *context, const char *node); /* called with each new seeder; may be NULL */
    bool takes_turns;                              /* at the source, since this node seeds what it has fetched */
    uint64_t patience_us;                          /* how long to wait for some node to have the files */
    uint64_t lane_bytes_per_s; /* the rate that counts as fast; 0: 256 MiB/s, a third of what a thread can carry */
};

/* NULL: there are no descriptors for it; then there is no stream, either. */
struct swarm_take *swarm_take_new(const struct swarm_take_config *config);
/* Reads of it end with NOT_FOUND when no other node has the files, for as long as patience_us, and UNREACHABLE when no coordinator answers. */
const struct hub_stream *swarm_take_stream(const struct swarm_take *take);
void swarm_take_free(struct swarm_take *take); /* NULL is fine */

#endif
