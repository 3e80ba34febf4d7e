/* gpu_time: see oracles.h. */
#include <math.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/mem.h"
#include "proto/settings.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { ROUNDING_S = 3 /* of a period's ends */, NEWS_S = 5 /* until routers know of a placement */ };

/* From this time on, so many of the model's replicas had a node. */
struct holding {
    const char *model;
    time_t since_s;
    double replicas;
};

static ARRAY(struct holding) holdings;

static const struct holding *last_of(const char *model)
{
    for (size_t i = holdings.count; i-- > 0;) {
        if (strcmp(holdings.items[i].model, model) == 0) {
            return &holdings.items[i];
        }
    }
    return NULL;
}

void gpu_time_look(void)
{
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        const struct holding *last = last_of(model->name);
        double replicas = 0;
        CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
            replicas += strcmp(replica->model, model->name) == 0 && fsm_replica_node(replica)[0] != '\0';
        }
        if (last == NULL || islessgreater(last->replicas, replicas)) {
            *ARRAY_PUSH(&holdings) = (struct holding){mem_strdup(model->name), time(NULL), replicas};
        }
    }
}

static double most_replicas(const char *model, time_t since_s)
{
    double most = 0;
    for (const struct holding *at = holdings.items; at < holdings.items + holdings.count; at++) {
        if (strcmp(at->model, model) == 0) {
            most = at->since_s < since_s - NEWS_S ? at->replicas : fmax(most, at->replicas);
        }
    }
    return most;
}

static void check_model(const struct json *advised)
{
    const char *name = json_text(json_get(advised, "model")), *since = json_text(json_get(advised, "since"));
    const double held_s = json_number(json_get(advised, "held_gpu_s"), 0);
    const struct fsm_model *model = fsm_model(cluster_state(), name);
    const struct json *part;
    struct bytes key;
    struct tm date = {0};
    double sum_s = 0;
    for (void *at = NULL; json_next(json_get(advised, "parts"), &at, &key, &part);) {
        const double part_s = json_number(json_get(part, "gpu_s"), -1);
        PROMISE("accounted", part_s >= 0, "a part of %s's GPU time is %.1f s", name, part_s);
        sum_s += part_s;
    }
    PROMISE("accounted", fabs(sum_s - held_s) <= 0.5, "%s held %.1f s, and its parts have %.1f s", name, held_s, sum_s);
    if (since != NULL && model != NULL) {
        CHECK(strptime(since, "%Y-%m-%dT%H:%M:%SZ", &date) != NULL);
        const double gpus = (double)(settings_ranks(model->spec) * settings_stages(model->spec));
        const double most_s =
            gpus * most_replicas(name, timegm(&date)) * (double)(time(NULL) - timegm(&date) + ROUNDING_S);
        PROMISE("accounted", held_s <= most_s, "%s held %.0f s since %s, and can have had %.0f s", name, held_s, since,
                most_s);
    }
}

void gpu_time_check(void)
{
    struct json *report = NULL;
    EACH_MACHINE (machine) {
        if (machine->host.wall_ahead_us != 0) { /* the period goes by the routers' clocks */
            return;
        }
    }
    const struct outcome advice = cluster_shoal("advise -o json");
    PROMISE("accounted", json_parse(bytes_of_text(advice.out), &report, NULL) == STATUS_OK, "no advice: %s",
            advice.err);
    for (size_t i = 0; i < json_count(report); i++) {
        check_model(json_at(report, i));
    }
}
