/* router/request/event_ids: the `id:` lines of an answer's events, by which a client says how far it has come:
 *
 *   id: chatcmpl-6b0f…/17.2/9f3a2b1c     the answer's id / so many tokens . and events since the last of them / mark
 *
 * Only clients that say that they know them get these lines: many a hand-written one takes every line for an event's data.
 *
 * With several answers in one stream each has its own place, with commas between them. Events are a function of the ids
 * that were made, taken one by one; so any router that takes the same ids writes the same events, and leaves out those that
 * the client has. The mark is the tenant's: an id that no router has written is known at once. Pure. */
#ifndef SHOAL_ROUTER_REQUEST_EVENT_IDS_H
#define SHOAL_ROUTER_REQUEST_EVENT_IDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/crypto.h"

enum { EVENT_IDS_CHOICES_MAX = 16 };

struct event_place {
    uint32_t tokens, events;
};

/* An answer's; zeroed: its events have none. */
struct event_ids {
    bool is_on;
    bool is_told; /* the caller's: the client gets the lines */
    char answer[48];
    uint8_t key[CRYPTO_MARK_KEY_BYTES];
    size_t choices;
    struct event_place last[EVENT_IDS_CHOICES_MAX]; /* of each choice: its newest event's, */
    struct event_place had[EVENT_IDS_CHOICES_MAX];  /* and that of the last one that the client has */
};

void event_ids_begin(struct event_ids *ids, const char *answer, const uint8_t tenant_secret[32], size_t choices);
/* What a client sends as Last-Event-ID. False: no event of this answer has it. */
bool event_ids_read(struct event_ids *ids, struct bytes text);
/* Numbers the events from `begin` on, which were written when the choice had so many new tokens, and drops those that the
 * client has. */
void event_ids_write(struct event_ids *ids, size_t choice, uint64_t tokens, struct buf *events, size_t begin);

#endif
