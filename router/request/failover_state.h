/* router/request/failover_state: what a stream remembers of replicas that failed or refused it (router_moves.h). */
#ifndef SHOAL_ROUTER_REQUEST_FAILOVER_STATE_H
#define SHOAL_ROUTER_REQUEST_FAILOVER_STATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

enum {
    STREAM_REFUSED_MAX = 8,
    STREAM_SUSPECT_DEATHS = 2,   /* engine deaths with little in between: the next try is alone */
    STREAM_PROGRESS_TOKENS = 16, /* so many new ids on one engine clear a stream of the deaths before; and of the alone
                                    in the submit */
};

/* The connection broke under a suspect, which waits until it is known whether the engine died. */
struct failover_inquiry {
    uint64_t until_us; /* 0: there is none */
    char replica[129];
    uint64_t epoch, incarnation, breaks;
    bool was_isolated;
};

struct failover_loss {
    uint64_t place;  /* the replica's; 0: several, or not known */
    uint64_t engine; /* a hash of the process, if only its connection may have broken; else 0 */
};

/* What a batch has cost (router_sources.h). */
struct batch_failover {
    struct list lines;      /* request_failover.line of those that run */
    unsigned deaths;        /* under its lines, */
    unsigned proven_deaths; /* and as of its last quarantine: only later ones can be excused */
    unsigned quarantines;
    uint64_t loss;
    bool has_progress;
};

/* Deaths under a key's requests to a model, since the last of them made progress. */
struct key_failover {
    uint64_t name; /* a hash of both */
    uint64_t loss, until_us;
    unsigned deaths;
};

/* Deaths count for a whole request, however many streams it has (router_suspects.h). */
struct request_failover {
    unsigned deaths;       /* in a row without progress; QUARANTINE_DEATHS only if it is guilty */
    unsigned doubts;       /* deaths under it as a suspect that may have had another cause */
    size_t exposed;        /* streams */
    bool has_progress;     /* in any stream */
    uint64_t loss;         /* the router's number of the last death that was counted */
    uint64_t next_version; /* to which it has moved, after its own version has ended; 0: none */
    uint64_t fingerprint;  /* 0: it has not been needed */
    uint64_t raises;       /* of the quarantine table, when it was last looked up */
    uint64_t verdicts;     /* likewise */
    struct failover_inquiry inquiry;
    struct failover_loss losses[3]; /* the latest first */
    size_t losses_count;
    uint64_t barred_place; /* it would be guilty, but all its deaths were there; 0: none */
    uint64_t verdict_us;   /* until then it waits for another place, or for another explanation of its doubts */
    uint64_t block_us;     /* until then its key is confined, or else */
    bool is_key_refused;
    uint64_t refused_loss;        /* the number of the router's last loss before that */
    bool is_watched;              /* it runs alone because of its key */
    struct batch_failover *batch; /* NULL: it is not a line of one */
    struct list line;
};

struct stream_failover {
    bool resuming;        /* its next submission makes up for a lost or refusing replica */
    const char *left_why; /* resuming: why it left the last one */
    bool is_retry;        /* … which was full or failed before the first token: sched/routing/retry may hold it up */
    bool was_refused;     /* by the last replica */
    bool harmless;        /* it has made progress on its replica */
    bool is_exposed;      /* it was at a death of its request, and has made no progress since */
    bool is_cleared;      /* it has made progress, and has not been at a death since */
    bool is_alone;        /* its last submit said so */
    uint64_t apart_link;  /* where it should go next, away from those that were harmless; 0: anywhere */
    bool may_be_silent;   /* its server may work for long without a word, as within a tool call */
    size_t reached_ids;   /* the most that it had before it began again */
    unsigned used;        /* of its bound on retries (failover.h) */
    uint64_t timed_us;    /* its pace is measured from then, */
    size_t timed_ids;     /* when it had so many ids */
    uint64_t refused_links[STREAM_REFUSED_MAX]; /* since it last ran somewhere */
    size_t refused_count;
};

#endif
