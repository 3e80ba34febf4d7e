/* cli/capacity/advise_view: sim/advice in words, with the commands that follow it. */
#ifndef SHOAL_CLI_CAPACITY_ADVISE_VIEW_H
#define SHOAL_CLI_CAPACITY_ADVISE_VIEW_H

#include "base/json/writer.h"
#include "sim/advice.h"

/* One model. */
struct advised {
    struct proto_view_model *model; /* from settings_clone */
    struct replay_fleet fleet;
    bool is_changing;      /* to another version */
    size_t requests;       /* that were recorded */
    double price_hour;     /* of a replica; 0: not known, like the next */
    double token_bytes;    /* in a replica's KV cache, at most */
    struct error obstacle; /* why it has no advice; STATUS_OK: there is none */
    struct advice advice;
};

/* The server's flag for that lever; NULL: it has none. */
const char *advise_flag(const struct proto_view_model *model, enum advice_lever lever);
double advise_saved_gpus(const struct advised *advised); /* by the best change; less than 0 if that needs more */
void advise_print(const struct advised *advised);
void advise_write(const struct advised *advised, struct json_writer *json);

#endif
