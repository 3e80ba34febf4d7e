/* probe: the numerics class of a kernel table: a hash of what fixed inputs give.
 *
 * Every kernel that can change a model's tokens runs on pseudo-random inputs of fixed shapes; equal class means equal
 * tokens (docs/internals/numerics.md). Takes well below a millisecond on the vector paths. Pure. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_PROBE_H
#define SHOAL_WORKER_ENGINE_COMPUTE_PROBE_H

#include <stdint.h>

#include "worker/engine/compute/backend.h"

/* types: those of the model's weights (model_types). One that the model lacks doesn't count, so that a new type changes
 * no other model's class, and kept KV pools stay good. */
uint64_t probe_class(const struct backend *backend, uint32_t types);
/* The same for the kernels of sparse attention, which count only for engines that use them. */
uint64_t probe_choosing(const struct backend *backend);
/* And for those of gates.h, which count only for models with experts, gated attention or a clamped activation. */
uint64_t probe_gates(const struct backend *backend);
/* `class_id` with the kernels of those mixers that are among the model's features (model/features.h). */
uint64_t probe_mixers(const struct backend *backend, unsigned features, uint64_t class_id);
/* Where the other path's bits differ from the reference's, in words; NULL: nowhere. Compares the classes of all types,
 * and products of so many tokens that every kernel of a path has its turn. Some milliseconds, most of them plain C's. */
const char *probe_difference(const struct backend *other, const struct backend *reference);
/* Whether it computes a prompt's product at least a tenth faster. Takes a few milliseconds. */
bool probe_is_faster(const struct backend *other, const struct backend *reference);
/* Random weights in the type's file form; scales are small halves. */
struct rng;
void probe_weights(struct rng *rng, enum model_type type, uint8_t *data, size_t bytes);

#endif
