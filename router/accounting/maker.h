/* router/accounting/maker: which of its tenant's files, batches and stored responses a caller sees.
 *
 * Each of them names its maker: a person, whichever key or token they used, or else a key, across its rotations.
 *
 *   The caller                           sees
 *   a person                             their own
 *   a key that has a list of models      its own
 *   any other key                        those of all keys, as in a project of OpenAI's
 *
 * What names no maker, as 0.8.0 stored it, is seen by all of them. Pure. */
#ifndef SHOAL_ROUTER_ACCOUNTING_MAKER_H
#define SHOAL_ROUTER_ACCOUNTING_MAKER_H

#include "router/fleet/view.h"

enum { MAKER_ID_BYTES = 34 };

/* All zeros is the router itself, which sees everything. */
struct maker {
    char id[MAKER_ID_BYTES]; /* "k" and a key's id, or "p" and a hash of a person */
    bool sees_keys;
};

struct maker maker_of(const struct view_caller *caller);
bool maker_sees(const struct maker *caller, struct bytes maker_id);

#endif
