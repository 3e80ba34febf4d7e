/* worker/proxy/shell/foreign_transfer: what a foreign server needs of its node for KV transfer.
 *
 * It listens for its siblings in the first quarter of --kv-ports, its data-parallel ranks (in SGLang, all ranks) at consecutive ports. UCX takes
 * any free ports of the rest.
 *
 * Servers share blocks only if they spell the model's path alike, and an adapter's. So the server runs in the job's folder,
 * where links stand for both. The model's is named after its files and settings: servers that differ in those refuse each
 * other, whatever address they were given. */
#ifndef SHOAL_WORKER_PROXY_SHELL_FOREIGN_TRANSFER_H
#define SHOAL_WORKER_PROXY_SHELL_FOREIGN_TRANSFER_H

#include "worker/kinds/kind.h"
#include "worker/runner/options.h"

#define FOREIGN_ADAPTERS_LINK "lora-adapters"

struct foreign_transfer {
    struct kind_transfer wanted;
    int claims[OPTIONS_DATA_RANKS_MAX]; /* keep other engines off the ports while the server loads */
    unsigned claims_count;
    char model_link[32];
    char devices[512];
};

/* `model_id` is equal where blocks are. Close it after a failure, too. */
MUST_CHECK enum status foreign_transfer_open(struct foreign_transfer *transfer, const struct shell_options *options,
                                             const struct kind *kind, uint64_t model_id, struct error *error);
void foreign_transfer_close(struct foreign_transfer *transfer);

#endif
