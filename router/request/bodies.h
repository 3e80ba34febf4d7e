/* router/request/bodies: request bodies on their way in: what they may take together, and how steadily they must come.
 *
 * Each body that is read has room reserved for its next piece. Where there is none left, a body is held: its connection
 * is not read, and the client's kernel waits. The oldest one is never held, so there is always one that gets whole and
 * makes room; nor are those of a tenant that holds less than a sixteenth. Together they take at most 1.25 times bytes_max, and one
 * body. Pure; the shell owns the bodies and the clock. */
#ifndef SHOAL_ROUTER_REQUEST_BODIES_H
#define SHOAL_ROUTER_REQUEST_BODIES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

enum {
    BODY_PIECE_BYTES = 64 << 10,    /* what one read may bring */
    BODY_PROGRESS_BYTES = 10 << 10, /* so much, or the rest, must come */
    BODY_PROGRESS_US = 20000000,    /* in this time */
    BODY_HELD_US = 30000000         /* nobody waits longer for room */
};

struct body {
    struct list node; /* of all that come, by arrival */
    struct list held; /* in the queue for room */
    bool is_held;
    uint64_t tenant;
    uint64_t received;
    uint64_t length;   /* as the head says; 0: it does not */
    uint64_t reserved; /* for the next piece */
    uint64_t mark_us;  /* when it last had made progress, or was held */
    uint64_t mark;     /* received then */
};

struct bodies {
    uint64_t bytes_max;
    uint64_t bytes; /* received and reserved, of all */
    struct list coming, held;
};

enum body_pace { BODY_STEADY, BODY_SLOW /* the client's fault */, BODY_STARVED /* held for too long */ };

void bodies_init(struct bodies *bodies, uint64_t bytes_max);
/* False, here and below: it is held, so don't read on. */
bool bodies_enter(struct bodies *bodies, struct body *body, uint64_t tenant, uint64_t length, uint64_t now_us);
bool bodies_grow(struct bodies *bodies, struct body *body, uint64_t received, uint64_t now_us);
void bodies_leave(struct bodies *bodies, struct body *body); /* whole or given up; does nothing the second time */
/* One that was held and shall be read again; NULL: none. Call it until then whenever some may have left. */
struct body *bodies_resume(struct bodies *bodies, uint64_t now_us);

/* For a body that takes no room, since it is dropped as it comes: only its pace counts. */
void body_begin(struct body *body, uint64_t now_us);
void body_progress(struct body *body, uint64_t received, uint64_t now_us);
enum body_pace body_pace(const struct body *body, uint64_t now_us);

#endif
