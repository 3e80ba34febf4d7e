/* router/request/story: where a request waited for its first token, which replicas had it, and its longest gap, for `shoal requests`.
 *
 * Of several choices or inputs it follows the first, except for gaps and pauses. All names but the replicas' are constants. Pure. */
#ifndef SHOAL_ROUTER_REQUEST_STORY_H
#define SHOAL_ROUTER_REQUEST_STORY_H

#include "proto/proto.h"

struct fleet_choice;
struct request;
struct stream;

enum { STORY_WAITS_MAX = 14, STORY_ATTEMPTS_MAX = 4 /* the first three and the last */ };

/* A request's part of it; zeroed at first. */
struct story {
    const char *gate;    /* that refused it; NULL: none did */
    const char *at;      /* where it waits; NULL: it is parsed */
    uint64_t counted_us; /* the sum of `waits` */
    struct proto_request_wait waits[STORY_WAITS_MAX];
    struct story_attempt {
        char replica[129];
        const char *left; /* why; NULL: it did not */
        uint64_t at_us, candidates, cached_tokens, running, expected_ms;
    } attempts[STORY_ATTEMPTS_MAX];
    size_t waits_count, attempts_count, failovers;
    bool has_waited;  /* its wait for a slot is over (router_waits.h), */
    uint64_t wait_us; /* and took so long */
    uint64_t gap_us;
    const char *gap_cause;
    char left_fallback[97]; /* from which it returned to its own model; "": none */
};

/* What a record's lists point into. */
struct story_room {
    struct story story;
    struct proto_request_attempt attempts[STORY_ATTEMPTS_MAX];
    char chosen[STORY_ATTEMPTS_MAX][161];
};

void story_wait(struct request *request, const char *at, uint64_t now_us);
void story_moved(struct stream *stream, uint64_t now_us); /* to another state */
/* With the first token, its engine says how long it was queued there. */
void story_queued(const struct stream *stream, uint64_t queued_us, uint64_t now_us);
/* It is on a new replica. `choice` NULL: on that of its hedge. */
void story_placed(const struct stream *stream, const struct fleet_choice *choice, uint64_t now_us);
void story_left(const struct stream *stream, const char *why); /* its replica, without a failure */
void story_failed_over(struct stream *stream, const char *why);
/* A reason why its next id may be late. The first one of a gap counts: a stream that is paused and then moves was "paused". */
void story_explain_gap(struct stream *stream, const char *cause);
void story_end_gap(struct stream *stream, uint64_t now_us); /* ids have come, and last_id_us is still the old one */
/* Sets the record's waits, attempts, failovers, pauses and longest gap. */
void story_tell(const struct request *request, uint64_t now_us, struct story_room *room,
                struct proto_request_record *out);

#endif
