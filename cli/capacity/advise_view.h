/* cli/capacity/advise_view: sim/advice, traffic/gpu_time and sim/buying in words, with the commands that follow them. */
#ifndef SHOAL_CLI_CAPACITY_ADVISE_VIEW_H
#define SHOAL_CLI_CAPACITY_ADVISE_VIEW_H

#include "base/amounts.h"
#include "base/json/writer.h"
#include "sim/advice.h"
#include "sim/week.h"
#include "traffic/gpu_time.h"

enum { ADVISE_SIZES_MAX = 16, ADVISE_MONTH_HOURS = 730 };

#define ADVISE_COUNT(number)   amounts_count(number, (char[AMOUNTS_COUNT_BYTES]){0})
#define ADVISE_MONTH(per_hour) ADVISE_COUNT((uint64_t)((per_hour)*ADVISE_MONTH_HOURS + 0.5))

/* One model. */
struct advised {
    struct proto_view_model *model; /* from settings_clone */
    struct gpu_holder holder;
    struct replay_fleet fleet;
    bool is_changing;       /* to another version */
    bool takes_host_memory; /* for its prefix cache */
    uint64_t host_mib_most; /* that its nodes can give a replica; 0: not known, like the next two */
    double price_hour;      /* of a replica */
    double token_bytes;     /* in a replica's KV cache, at most */
    struct error obstacle;  /* why it has no advice; STATUS_OK: there is none */

    uint64_t since_s; /* the period that is judged */
    double period_s;
    size_t requests;     /* that its replicas had in it */
    const char *missing; /* as in traffic_routers */
    struct gpu_time time;
    struct week_plan week;
    enum gpu_part wastes[PARTS];
    size_t wastes_count;
    struct advice advice;
    struct advise_size {
        uint32_t replicas;
        double bought, bought_hour; /* the share of its requests that a provider would then answer, and their price */
    } sizes[ADVISE_SIZES_MAX];
    size_t sizes_count;
};

/* The server's flag for that lever; NULL: it has none. */
const char *advise_flag(const struct proto_view_model *model, enum advice_lever lever);
bool advise_has_argument(const struct proto_view_model *model, const char *argument);
void advise_begin_command(const struct advised *advised, const char *verb, struct buf *out);
/* The end of a command that takes one flag from the model's server. */
void advise_write_without(const struct advised *advised, const char *flag, struct buf *out);
double advise_saved_gpus(const struct advised *advised); /* by the best change; less than 0 if that needs more */
void advise_print(const struct advised *advised);
void advise_write(const struct advised *advised, struct json_writer *json);

#endif
