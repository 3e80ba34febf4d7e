/* probe_device: whether a device may serve a model, how it multiplies, and its numerics class.
 *
 * A few of the model's own layers run on the CPU and on the device: several streams, as prompts, in chunks and token by
 * token. With the exact kernels, equal bits put the device in the CPU's class, and nearly equal logits in a class of its own.
 * "cuda-fast" then chooses algorithms for tensor cores, runs the same again, and has a class that only like devices share. If
 * that run fails with attention on tensor cores, it is repeated with the exact attention.
 *
 * CONFLICT: the device's logits are not finite, are far from the CPU's or depend on the batch, or it draws other tokens than
 * the host. All members of a group probe the same, whatever their slices, so like devices agree on the class. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_DECODER_PROBE_DEVICE_H
#define SHOAL_WORKER_ENGINE_COMPUTE_DECODER_PROBE_DEVICE_H

#include <stdint.h>

#include "base/status.h"
#include "worker/engine/compute/decoder/decoder.h"
#include "worker/engine/compute/device_products.h"

/* Of the device that `config` names. *class_id: the CPU's; becomes the device's. */
MUST_CHECK enum status probe_device(const struct decoder_config *config, struct device_products *products,
                                    uint64_t *class_id, struct error *error);

#endif
