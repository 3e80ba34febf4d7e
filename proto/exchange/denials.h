/* proto/exchange/denials: the keys that ended last and the people who were blocked last, for routers that can't reach a coordinator.
 *
 * The state machine notes each with its command's index. Views carry the list to routers, and heartbeats' replies to agents; both
 * pass it to their engines, and an engine tells every router that is attached. A router obeys the entries that are newer than its view,
 * so none has to be withdrawn when a key returns or a block is lifted.
 *
 * An entry has only a mark, the first 8 bytes of a hash, so nodes learn no secret and no name. A full list forgets its oldest. All
 * zeros is an empty list. Pure. */
#ifndef SHOAL_PROTO_EXCHANGE_DENIALS_H
#define SHOAL_PROTO_EXCHANGE_DENIALS_H

#include "proto/proto.h"

enum { DENIALS_MAX = 1024, DENIAL_BYTES = 16 };

struct denials {
    uint64_t incarnation;
    size_t count;
    uint8_t entries[DENIALS_MAX][DENIAL_BYTES]; /* as in denial_list */
};

uint64_t denials_mark_key(struct bytes hash);
uint64_t denials_mark_person(struct bytes person);

void denials_add(struct denials *denials, uint64_t mark, uint64_t index);
/* Adds what is newer than all that it has; a later incarnation replaces it. False: there was nothing. */
bool denials_take(struct denials *denials, const struct proto_denial_list *list);

/* These two point into `denials`, or into `list`. */
struct proto_denial_list denials_list(const struct denials *denials);
/* Only the entries that are news to whoever is at the incarnation and index of `place`. */
struct proto_denial_list denials_after(struct proto_denial_list list, const struct proto_denial_list *place);
struct proto_denial_list denials_place(const struct denials *denials); /* without entries */
bool denials_have(const struct proto_denial_list *list, uint64_t mark);

#endif
