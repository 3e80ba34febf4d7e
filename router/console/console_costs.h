/* router/console/console_costs: adds up pages of the leader's usage rows for the console, by time, tenant and model. Pure. */
#ifndef SHOAL_ROUTER_CONSOLE_CONSOLE_COSTS_H
#define SHOAL_ROUTER_CONSOLE_CONSOLE_COSTS_H

#include "base/array.h"
#include "base/buf.h"
#include "base/map.h"
#include "proto/proto.h"

/* Zeroed, it is empty. */
struct console_costs {
    uint64_t daily_until_s; /* earlier rows count for the first hour of their day */
    ARRAY(struct console_cost *) sums;
    struct map by_name;
    char missing[ERROR_TEXT_MAX + 1]; /* the first complaint of the leader */
};

/* With a `tenant`, only its rows count, and by key too. The caller bounds the number of sums. */
void console_costs_add(struct console_costs *costs, const struct proto_usage *usage, const char *tenant);
/* The members "rows", "next" and "missing". */
void console_costs_write(const struct console_costs *costs, uint64_t next, struct buf *out);
void console_costs_free(struct console_costs *costs);

#endif
