/* router_hedges: see router_hedges.h. */
#include "router/streams/router_hedges.h"

#include <string.h>

#include "base/log.h"
#include "router/admission/router_shared.h"
#include "router/request/spans.h"
#include "router/streams/router_submits.h"
#include "router/streams/router_suspects.h"

static struct metric *count_of(const struct router *router, const char *won)
{
    return metrics_counter(router->config.metrics, "shoal_hedges_total",
                           "hedged streams, by whether the second replica responded first", "won", won);
}

void hedges_open(const struct router *router)
{
    (void)count_of(router, "yes");
    (void)count_of(router, "no");
}

/* Where the stream runs a second time; NULL: nowhere, or that replica has forgotten it. */
static struct replica *second_of(const struct router *router, const struct stream *stream)
{
    struct replica *replica = stream->hedge.link != 0 ? fleet_of_link(&router->fleet, stream->hedge.link) : NULL;
    return replica != NULL && replica->state >= REPLICA_SERVING && replica->epoch == stream->hedge.epoch &&
                   replica->incarnation == stream->hedge.incarnation
               ? replica
               : NULL;
}

/* ---- when */

static double busy_share(const struct router *router, const char *model)
{
    double busy = 0, count = 0;
    FLEET_FOR_EACH (replica, &router->fleet, model) {
        if (replica_open(replica)) {
            count++;
            busy += hedge_busy(route_load_queued(&replica->load), replica->blocks_used, replica->blocks_total);
        }
    }
    return count > 0 ? busy / count : 1;
}

static bool is_due(const struct router *router, const struct stream *stream)
{
    return stream_can(stream, STREAM_HEDGE) && stream->state == STREAM_SUBMITTED && !stream_is_over(stream) &&
           stream->predicted_s > 0 && stream->hedge.attempt == 0 && !stream->copies.prefills &&
           suspects_may_hedge(stream->request) && stream->request->failover.batch == NULL &&
           hedge_is_due((double)(router->now_us - stream->heard_us) / 1e6, stream->predicted_s);
}

struct replica *hedges_pick(struct router *router, struct stream *stream, struct fleet_choice *choice)
{
    uint64_t links[STREAM_REFUSED_MAX + 1];
    struct fleet_need need = stream_need(stream);
    memcpy(links, stream->failover.refused_links, stream->failover.refused_count * sizeof(*links));
    links[stream->failover.refused_count] = stream->replica->link;
    need.not_links = links;
    need.not_links_count = stream->failover.refused_count + 1;
    need.class_id =
        need.has_begun || stream->request->head_sent || stream->request->streams_count > 1 ? need.class_id : 0;
    need.hold = stream_new_tokens(stream) == 0 ? &stream->hold : NULL;
    need.is_sound = true;
    need.now_us = router->now_us;
    need.roles = 1U << PROTO_ROLE_BOTH | 1U << PROTO_ROLE_DECODE;
    return fleet_pick(&router->fleet, &need, choice);
}

static void submit(struct router *router, struct stream *stream, struct replica *replica,
                   const struct fleet_choice *choice)
{
    struct proto_submit message = stream_submission(stream, choice);
    stream->hedge = (struct stream_hedge){.link = replica->link,
                                          .epoch = replica->epoch,
                                          .incarnation = replica->incarnation,
                                          .attempt = stream->attempt + 1,
                                          .submit = replica->submits + 1,
                                          .load_tokens = choice->uncached_tokens};
    route_load_sent(&replica->load, stream->hedge.submit, stream->hedge.load_tokens);
    message.attempt = stream->hedge.attempt;
    message.epoch = replica->epoch;
    message.class_id = 0; /* nothing was said yet */
    submits_send(router, stream, replica, choice->uncached_tokens, &message);
    LOG_I("router", "hedge", "replica=%s second=%s waited_ms=%llu req=%s", stream->replica->name, replica->name,
          (unsigned long long)((router->now_us - stream->heard_us) / 1000), log_quoted(stream->request->access.id));
}

void hedges_count(const struct router *router, const struct stream *stream)
{
    struct router_model *model = stream->request->hedges ? router_model(router, stream_model(stream)) : NULL;
    if (model != NULL) {
        hedge_count(&model->hedge);
    }
}

/* Looking for a replica costs more than looking whether there may be one, and many may be due when all are slow. */
void hedges_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, node);
        struct router_model *model = is_due(router, stream) ? router_model(router, stream_model(stream)) : NULL;
        struct fleet_choice choice;
        if (model == NULL || !retry_may(&model->retry, router->now_us) ||
            !hedge_may(&model->hedge, busy_share(router, model->name))) {
            continue;
        }
        struct replica *second = hedges_pick(router, stream, &choice);
        if (second != NULL && submits_may_send(router, stream, second)) {
            hedge_spend(&model->hedge);
            retry_spend(&model->retry, router->now_us);
            submit(router, stream, second, &choice);
        }
    }
}

/* ---- who has it */

void hedges_drop(struct router *router, struct stream *stream)
{
    struct replica *second = second_of(router, stream);
    if (second != NULL) {
        const struct proto_cancel message = {.stream = stream->number, .attempt = stream->hedge.attempt};
        actions_send(router->actions, second->link, PROTO_CANCEL, &message);
        route_load_done(&second->load, stream->hedge.submit, stream->hedge.load_tokens);
    }
    if (stream->hedge.link != 0) {
        stream->hedge.link = 0;
        metric_add(count_of(router, "no"), 1);
    }
}

bool hedges_drop_dead(struct router *router, struct stream *stream)
{
    const struct replica *second = second_of(router, stream);
    const bool is_dead = stream->hedge.link != 0 && (second == NULL || second->failed || second->stalled);
    if (is_dead) {
        hedges_drop(router, stream);
    }
    return is_dead;
}

void hedges_confine(struct router *router, struct stream *stream)
{
    const struct replica *second = second_of(router, stream);
    if (second != NULL && !replica_is_within(second, stream_within(stream))) {
        hedges_drop(router, stream);
    }
}

static void change_over(struct router *router, struct stream *stream, struct replica *second)
{
    stream_cancel(stream, router->actions);
    spans_move(stream->request->spans, stream->choice, "hedged", stream->ids.count, router->now_us);
    stream_change_replica(stream, second);
    stream->heard_us = router->now_us;
    stream->class_id = second->class_id;
    if (!stream->request->head_sent) {
        stream->request->answer.fingerprint = stream_fingerprint(stream);
    }
    shared_placed(stream);
    story_placed(stream, NULL, router->now_us);
    access_placed(&stream->request->access, second->name, router->now_us);
    metric_add(count_of(router, "yes"), 1);
}

bool hedges_take_over(struct router *router, struct stream *stream)
{
    struct replica *second = stream->state == STREAM_SUBMITTED ? second_of(router, stream) : NULL;
    if (second == NULL || second->state != REPLICA_SERVING) {
        return false;
    }
    change_over(router, stream, second);
    stream->failover.resuming = stream->failover.is_retry = false;
    return true;
}

static bool is_second(const struct stream *stream, const struct replica *replica, uint64_t epoch, uint64_t attempt)
{
    return stream->hedge.link == replica->link && stream->hedge.epoch == epoch && stream->hedge.attempt == attempt;
}

void hedges_hear(struct router *router, struct stream *stream, struct replica *replica, uint64_t epoch,
                 uint64_t attempt)
{
    if (stream->state == STREAM_SUBMITTED && is_second(stream, replica, epoch, attempt)) {
        change_over(router, stream, replica);
    }
}

void hedges_refused(struct router *router, struct stream *stream, const struct replica *replica, uint64_t attempt)
{
    if (is_second(stream, replica, stream->hedge.epoch, attempt)) {
        hedges_drop(router, stream);
    }
}
