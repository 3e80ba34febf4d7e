/* cli/capacity/deployed.c: see deployed.h. */
#include "cli/capacity/deployed.h"

#include "base/input/money.h"
#include "base/mem.h"
#include "cli/client/home.h"
#include "cli/client/operator_dir.h"
#include "proto/stage_price.h"

enum { TIMEOUT_MS = 10000 };

static double gpus_of(const struct proto_fleet *fleet, const struct proto_view_stage *stage, bool may_share)
{
    struct stage_holders holders = {{0}};
    for (size_t n = 0; may_share && n < fleet->replicas_count; n++)
        for (size_t i = 0; i < fleet->replicas[n].stages_count; i++)
            if (bytes_equal(fleet->replicas[n].stages[i].node, stage->node))
                stage_holders_add(&holders, fleet->replicas[n].stages[i].devices);
    return stage_gpus(&holders, stage->devices);
}

static double price_of(const struct proto_fleet *fleet, const struct proto_view_replica *replica, bool may_share)
{
    double price = 0;
    for (const struct proto_view_node *node = fleet->nodes; node < fleet->nodes + fleet->nodes_count; node++)
        for (size_t i = 0; i < replica->stages_count; i++)
            if (bytes_equal(replica->stages[i].node, node->name))
                price += stage_price(node->price_hour, node->devices_count, node->copies,
                                     gpus_of(fleet, &replica->stages[i], may_share));
    return price / MONEY_UNIT;
}

enum status deployed_of(const struct proto_fleet *fleet, const char *name, struct deployed *out, struct error *error)
{
    const struct proto_view_model *model = NULL;
    for (size_t i = 0; i < fleet->models_count; i++)
        model = bytes_equal(fleet->models[i].name, bytes_of_text(name)) ? &fleet->models[i] : model;
    if (model == NULL)
        return error_set(error, STATUS_NOT_FOUND, "%s is an alias; name one of its models", name);
    if (model->prefill_replicas > 0 || model->decode_replicas > 0)
        return error_set(
            error, STATUS_UNSUPPORTED,
            "%s has prefill or decode replicas, which are not simulated; measure it with `shoal bench --find`", name);
    *out = (struct deployed){.start_s = (double)model->start_ms / 1e3};
    uint32_t priced = 0;
    for (size_t n = 0; n < fleet->replicas_count; n++) {
        const struct proto_view_replica *at = &fleet->replicas[n];
        if (!bytes_equal(at->model, model->name) || at->state != PROTO_REPLICA_READY || at->leaving ||
            at->retired_index != 0)
            continue;
        const double price = price_of(fleet, at, model->gpu_memory_mib > 0);
        out->replicas++;
        out->pool_tokens = at->pool_tokens;
        out->context_tokens = at->context_tokens;
        out->price_hour += price;
        priced += price > 0;
    }
    out->price_hour /= priced > 0 ? priced : 1;
    return out->replicas > 0 ? STATUS_OK
                             : error_set(error, STATUS_NOT_FOUND, "%s has no ready replica; see `shoal status`", name);
}

enum status deployed_read(const char *dir, const char *model, struct deployed *out, struct error *error)
{
    char *folder = home_folder(dir);
    struct operator_channel *channel = NULL;
    const struct proto_fleet *fleet;
    enum status status = operator_open_dir(folder, &channel, error);
    if (status == STATUS_OK) {
        status = operator_fleet(channel, false, TIMEOUT_MS, &fleet, error);
        if (status == STATUS_OK)
            status = deployed_of(fleet, model, out, error);
        operator_close(channel);
    }
    mem_free(folder);
    return status;
}
