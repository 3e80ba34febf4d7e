/* worker/proxy/shell/foreign_config: what the program lends to a foreign runner (foreign.h). All of it must outlive runner_join. */
#ifndef SHOAL_WORKER_PROXY_SHELL_FOREIGN_CONFIG_H
#define SHOAL_WORKER_PROXY_SHELL_FOREIGN_CONFIG_H

#include "net/bus/bus.h"
#include "worker/proxy/peers.h"
#include "worker/runner/options.h"
#include "worker/runner/runner.h"

struct foreign_config {
    const struct shell_options *options;
    const enum proto_engine_phase *phase; /* the replica's */
    const struct kind *kind;
    struct loop *loop;
    struct bus *bus;
    struct loop_wake *wake; /* its callback runs when there are reports */
    struct peers *peers;    /* NULL: no KV transfer */
};

#endif
