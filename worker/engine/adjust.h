/* worker/engine/adjust: what a stream's sampling does to single ids: biases, penalties for what it has said already, ends
 * that must not come yet.
 *
 * All of it is a function of the rules and the stream's ids, so a resumed stream goes on as it was. The head keeps the
 * entries, one for each id concerned, and a plan carries them to whoever samples, like a grammar's mask. A new token changes
 * one entry. In the sampler's order: bias; repetition, frequency, presence; then temperature and the rest. */
#ifndef SHOAL_WORKER_ENGINE_ADJUST_H
#define SHOAL_WORKER_ENGINE_ADJUST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "worker/engine/group/plan.h"
#include "worker/runner/request.h"

enum { ADJUST_AHEAD_MAX = 15 };

struct adjust_stream {
    const uint32_t *ids; /* the prompt's, then what is known of the output */
    uint32_t ids_count, prompt_tokens;
    const uint32_t *end_ids[2]; /* the model's, and the stream's own */
    size_t end_ids_count[2];
    size_t vocab;
};

struct adjust;

bool adjust_is_wanted(const struct adjust_rules *rules);
/* Copies what it needs. Ids outside the vocabulary are left out. */
struct adjust *adjust_new(const struct adjust_rules *rules, const struct adjust_stream *stream);
void adjust_free(struct adjust *adjust); /* NULL is fine */
/* For the next token; valid until adjust_advance. */
const struct plan_adjust *adjust_entries(const struct adjust *adjust, uint32_t *count);
/* The entries as they would be after 1 to ADJUST_AHEAD_MAX more ids; valid until the next call with as many. */
const struct plan_adjust *adjust_entries_ahead(struct adjust *adjust, const uint32_t *ids, uint32_t ids_count,
                                               uint32_t *count);
void adjust_advance(struct adjust *adjust, uint32_t id);

#endif
