/* fleet_prices: what each replica's time costs beside its siblings', by the prices of the view's nodes; see fleet.h. */
#include "base/check.h"
#include "base/mem.h"
#include "router/fleet/fleet.h"

struct sum {
    double prices, count;
};

/* Of a node's hour, the part of the devices that the stage has; all of it where it has none. 0: no price. */
static double stage_price(const struct map *nodes, struct bytes name, uint64_t devices)
{
    const struct proto_view_node *node = map_get(nodes, name);
    if (node == NULL) {
        return 0;
    }
    const bool has_part = devices != 0 && node->devices_count > 0;
    return (double)node->price_hour * (has_part ? __builtin_popcountll(devices) / (double)node->devices_count : 1);
}

/* 0: one of its nodes has no price. */
static double replica_price(const struct map *nodes, const struct proto_view_replica *seen)
{
    double price = seen->stages_count == 0 ? stage_price(nodes, seen->node, 0) : 0;
    for (size_t i = 0; i < seen->stages_count; i++) {
        const double its = stage_price(nodes, seen->stages[i].node, seen->stages[i].devices);
        if (its <= 0) {
            return 0;
        }
        price += its;
    }
    return price;
}

/* The sums of a model lie at the index of its first replica. */
static void add_up(struct fleet *fleet, const struct proto_view *view, const struct map *nodes, struct sum *sums,
                   struct map *models)
{
    for (size_t i = 0; i < view->replicas_count; i++) {
        const struct proto_view_replica *seen = &view->replicas[i];
        struct replica *replica = map_get(&fleet->by_name, seen->name);
        if (replica == NULL) {
            continue;
        }
        replica->price = replica_price(nodes, seen);
        if (replica->price > 0) {
            struct sum *sum = map_get(models, seen->model);
            sum = sum != NULL ? sum : &sums[i];
            CHECK(map_put(models, seen->model, sum) == STATUS_OK);
            sum->prices += replica->price;
            sum->count++;
        }
    }
}

void fleet_take_prices(struct fleet *fleet, const struct proto_view *view)
{
    struct map nodes, models;
    struct sum *sums = mem_new_array(struct sum, view->replicas_count + 1);
    map_init(&nodes, view->nodes_count + 1);
    map_init(&models, view->replicas_count + 1);
    for (size_t i = 0; i < view->nodes_count; i++) {
        if (view->nodes[i].price_hour != 0) {
            CHECK(map_put(&nodes, view->nodes[i].name, &view->nodes[i]) == STATUS_OK);
        }
    }
    add_up(fleet, view, &nodes, sums, &models);
    LIST_FOR_EACH (node, &fleet->replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        const struct sum *sum = map_get(&models, bytes_of_text(replica->model));
        replica->price = sum != NULL ? replica->price * sum->count / sum->prices : 0;
    }
    map_free(&models);
    map_free(&nodes);
    mem_free(sums);
}
