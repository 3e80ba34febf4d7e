/* worker/runner/binding: a stream whose output is bound to a grammar.
 *
 *   WAITING ──the trigger appeared──▶ BOUND ──an end id──▶ ended        no trigger: BOUND at once
 *      └──it had to lead the output and did not──▶ FREE
 *
 * A binding is made off the computing thread, since compiling takes up to tens of milliseconds; it has gone over what
 * the stream produced before, so that a resumed stream is bound as it was. Then it belongs to one thread: a mask for
 * each token that is drawn, an advance for each that was. A token of a bound stream is always one that its mask had. */
#ifndef SHOAL_WORKER_RUNNER_BINDING_H
#define SHOAL_WORKER_RUNNER_BINDING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"
#include "grammar/maker.h"
#include "model/desc.h"

enum { BINDING_TRIGGER_MAX = 256, BINDING_AHEAD_MAX = 15 };

struct binding;

struct binding_request {
    enum grammar_kind kind;
    struct bytes source;
    struct grammar_options options;
    struct bytes trigger; /* at most BINDING_TRIGGER_MAX bytes; empty: none */
    bool leads;           /* only as the output's first bytes it is one */
    const uint32_t *ids;  /* of the stream: prompt, then what was already produced */
    uint32_t ids_count;
    uint32_t from; /* the first id that counts, at most ids_count */
};

/* Any thread, several at once. `desc` is the maker's model's; it must outlive the binding. INVALID, LIMIT, UNSUPPORTED:
 * the client's fault, with the reason; INVALID also when what was produced does not fit the grammar. */
MUST_CHECK enum status binding_new(struct grammar_maker *maker, const struct model_desc *desc,
                                   const struct binding_request *request, struct binding **out, struct error *error);
void binding_free(struct binding *binding); /* NULL is fine */
/* Ids that may come next, ⌈vocab_size / 32⌉ words, until the next call; NULL: any. */
const uint32_t *binding_mask(struct binding *binding);
/* How many of these ids, at most BINDING_AHEAD_MAX, could come next with another token after them. The binding stays where it
 * is. */
uint32_t binding_look_ahead(struct binding *binding, const uint32_t *ids, uint32_t count);
/* The mask after so many of them, from 1; valid until the next look ahead. */
const uint32_t *binding_mask_ahead(const struct binding *binding, uint32_t count);
/* INVALID: the mask did not have it. */
MUST_CHECK enum status binding_advance(struct binding *binding, uint32_t id);
/* Where it stands in its grammar; NULL: it isn't BOUND. */
struct grammar_state *binding_state(struct binding *binding);

#endif
