/* sim/servegen: the clients of a service as ServeGen describes them (Xiang et al., "ServeGen", 2025): not requests, but
 * rates and distributions of lengths that change over the days. sim/workload draws requests from them.
 *
 * A client is two files. chunk-N-trace.csv has no header, and a row for each period: its start in seconds, its rate,
 * and its gaps' coefficient of variation. chunk-N-dataset.json has, by the second from which they apply, the
 * probabilities of input_tokens and output_tokens. Errors are INVALID, and name the file and the place. Pure. */
#ifndef SHOAL_SIM_SERVEGEN_H
#define SHOAL_SIM_SERVEGEN_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"

enum { SERVEGEN_CLIENTS_MAX = 1 << 16 };

struct servegen_period {
    double from_s, until_s, rate, cv;
};

struct servegen_lengths {
    struct servegen_length {
        uint32_t tokens;
        double weight_sum; /* of this one and those before */
    } * items;
    size_t count;
};

struct servegen_window {
    double from_s;
    struct servegen_lengths prompts, answers; /* neither is empty */
};

struct servegen_client {
    struct servegen_period *periods; /* by time */
    size_t periods_count;
    struct servegen_window *windows; /* by time; there may be none */
    size_t windows_count;
};

struct servegen {
    struct servegen_client *clients;
    size_t count, capacity;
};

/* Adds a client, from its chunk-N-trace.csv. */
MUST_CHECK enum status servegen_add(struct servegen *all, struct bytes text, const char *name, struct error *error);
/* Gives the last client its lengths, from its chunk-N-dataset.json. */
MUST_CHECK enum status servegen_add_lengths(struct servegen *all, struct bytes text, const char *name,
                                            struct error *error);
void servegen_free(struct servegen *all);

/* The length at a quantile in [0, 1). */
uint32_t servegen_length_at(const struct servegen_lengths *lengths, double quantile);

#endif
