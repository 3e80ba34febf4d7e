/* router_suspects: see router_suspects.h. */
#include "router/streams/router_suspects.h"

#include "base/check.h"
#include "base/crypto.h"
#include "base/hash.h"
#include "base/log.h"
#include "router/streams/router_sources.h"

enum {
    DOUBTS_MAX = 3, /* its submit itself may be what kills */
    INQUIRY_US = 10000000,
    VERDICT_US = 10000000, /* the leader places a substitute after three crashes, well within this time */
};

void suspects_open(struct router *router)
{
    router->metrics.quarantined =
        metrics_counter(router->config.metrics, "shoal_requests_quarantined_total",
                        "requests that this router found to crash or hang engines", NULL, NULL);
    router->metrics.quarantine_refusals =
        metrics_counter(router->config.metrics, "shoal_quarantine_refusals_total",
                        "requests refused because they equal a quarantined one", NULL, NULL);
}

void suspects_hear(struct router *router, const struct proto_view_same *told)
{
    for (size_t i = 0; i < told->suspects_count; i++) {
        const uint64_t verdicts = router->quarantine.verdicts;
        quarantine_note(&router->quarantine, &told->suspects[i], false, router->now_us);
        const struct quarantine_entry *news =
            router->quarantine.verdicts != verdicts
                ? quarantine_find(&router->quarantine, told->suspects[i].fingerprint, router->now_us)
                : NULL;
        if (news != NULL) {
            LOG_I("router", "quarantine_learned", "tenant=%s model=%s req=%s", news->tenant, news->model,
                  log_quoted(news->request_id));
        }
    }
}

/* Of what engines are asked, without the seed and salt that a retry may draw again. A new version of the model may be the cure. */
static uint64_t fingerprint_of(struct request *request)
{
    if (request->failover.fingerprint != 0) {
        return request->failover.fingerprint;
    }
    struct proto_submit question = stream_question(request->streams[0]);
    uint8_t before[CRYPTO_HASH_BYTES], hash[CRYPTO_HASH_BYTES] = {0}, key[sizeof(request->keys.blocks)];
    request_block_key(request, request->keys.cache, 0, key);
    struct buf options;
    question.ids_count = 0;
    question.cache_key = bytes_of(request->keys.cache, sizeof(request->keys.cache));
    question.epoch = request->failover.next_version != 0 ? request->failover.next_version : request->version;
    question.max_tokens = request->asked.max_tokens;
    question.sampling.seed = request->asked.sampling.has_seed ? request->seed : 0;
    buf_init(&options, PROTO_FRAME_BYTES_MAX);
    if (proto_encode(&options, PROTO_SUBMIT, &question, &(struct error){0}) != STATUS_OK) {
        buf_clear(&options);
    }
    for (size_t i = 0; i < request->streams_count; i += request->asked.best_of) {
        const struct stream *stream = request->streams[i];
        const struct bytes parts[] = {BYTES_LITERAL("suspect"),
                                      i == 0 ? buf_bytes(&options) : bytes_of(before, sizeof(before)),
                                      bytes_of(stream->ids.data, stream->prompt_tokens * sizeof(uint32_t))};
        memcpy(before, hash, sizeof(before));
        crypto_blake2b(hash, bytes_of(key, sizeof(key)), parts, COUNT_OF(parts));
    }
    buf_free(&options);
    request->failover.fingerprint = load_u64le(hash) | 1;
    return request->failover.fingerprint;
}

/* The texts end with a zero. */
static void note(struct router *router, struct proto_suspect suspect)
{
    suspect.left_ms = QUARANTINE_MS;
    if (suspect.deaths == QUARANTINE_DEATHS) {
        metric_add(router->metrics.quarantined, 1);
        LOG_E("router", "request_quarantined", "deaths=%d tenant=%s model=%s req=%s", QUARANTINE_DEATHS,
              (const char *)suspect.tenant.data, (const char *)suspect.model.data,
              log_quoted((const char *)suspect.request_id.data));
    }
    if (suspect.tenant.length > 0) { /* the router does not repeat its own requests */
        quarantine_note(&router->quarantine, &suspect, true, router->now_us);
    }
}

static void remember(struct router *router, struct request *request, uint64_t place)
{
    note(router, (struct proto_suspect){.fingerprint = fingerprint_of(request),
                                        .deaths = request->failover.deaths,
                                        .place = place,
                                        .key = bytes_of_text(request->access.key),
                                        .tenant = bytes_of_text(request->access.tenant),
                                        .model = bytes_of_text(request->model),
                                        .request_id = bytes_of_text(request->access.id)});
}

static uint64_t engine_of(const struct replica *replica)
{
    return hash_xx64(replica->name, strlen(replica->name), 0) + replica->incarnation;
}

static void add_loss(struct request_failover *failover, uint64_t place, uint64_t engine)
{
    memmove(failover->losses + 1, failover->losses, sizeof(failover->losses) - sizeof(failover->losses[0]));
    failover->losses[0] = (struct failover_loss){place, engine};
    failover->losses_count += failover->losses_count < COUNT_OF(failover->losses);
}

/* Drops the losses that were only broken connections: their engine still serves, or is `dying` only now. */
static void drop_breaks(const struct router *router, struct request *request, const struct replica *dying)
{
    struct request_failover *failover = &request->failover;
    size_t kept = 0;
    for (size_t i = 0; i < failover->losses_count; i++) {
        bool was_break = false;
        FLEET_FOR_EACH (replica, &router->fleet, request->host) {
            was_break |=
                (replica == dying || replica_open(replica)) && engine_of(replica) == failover->losses[i].engine;
        }
        failover->losses[kept] = failover->losses[i];
        kept += !was_break;
    }
    failover->losses_count = kept;
}

/* The one place of all its losses; 0: there are several. */
static uint64_t place_of(const struct request_failover *failover)
{
    for (size_t i = 1; i < failover->losses_count; i++) {
        if (failover->losses[i].place != failover->losses[0].place) {
            return 0;
        }
    }
    return failover->losses[0].place;
}

static void convict(struct router *router, struct request *request, uint64_t place)
{
    const struct quarantine_entry *known =
        quarantine_find(&router->quarantine, fingerprint_of(request), router->now_us);
    request->failover.deaths = QUARANTINE_DEATHS;
    request->failover.barred_place = 0;
    if (known == NULL || known->deaths < QUARANTINE_DEATHS || known->place != place) {
        struct router_model *model = router_model(router, request->host);
        if (model != NULL) {
            model->batch_limit = (struct batch_limit){0}; /* the deaths are explained */
        }
        sources_count_quarantine(request);
        remember(router, request, place);
    }
}

/* An engine has died under it, and nothing else that ran there explains that. One such death alone may be chance. */
static void accuse(struct router *router, struct request *request)
{
    struct request_failover *failover = &request->failover;
    if (failover->losses_count > 1 && place_of(failover) == 0) {
        convict(router, request, 0);
    } else if (failover->losses_count > 1) {
        failover->barred_place = place_of(failover);
        failover->verdict_us = router->now_us + (router->view.now.nodes_count > 1 ? VERDICT_US : 0);
    }
}

static void doubt(const struct router *router, struct request_failover *failover)
{
    failover->doubts++;
    failover->verdict_us = router->now_us + VERDICT_US;
}

/* Another router's suspect may have had its turn first. */
static bool is_isolated(const struct stream *stream)
{
    return stream->failover.is_alone &&
           (stream->replica->isolated == 0 || stream->replica->isolated == 2 + stream->number);
}

/* A request may outlast its version, on a replica with the same weights. Its retries come for that replica's version. */
static void follow_version(const struct router *router, struct request *request, const struct replica *replica)
{
    const bool has_moved =
        replica->version > request->version && fleet_active(&router->fleet, request->host, request->version, "") == 0;
    const uint64_t next_version = has_moved ? replica->version : 0;
    if (next_version != request->failover.next_version) {
        request->failover.next_version = next_version;
        request->failover.fingerprint = 0;
    }
}

void suspects_count_death(struct router *router, struct stream *stream, bool hedge_died_too)
{
    struct request_failover *failover = &stream->request->failover;
    const unsigned before = failover->deaths, deaths = before + (failover->loss != router->losses) + hedge_died_too;
    const struct replica *replica = stream->replica;
    const bool is_certain = replica->failed || replica->stalled || replica->isolated == 0;
    const bool is_on_trial = stream->failover.is_alone && before >= STREAM_SUSPECT_DEATHS;
    if (failover->loss != router->losses) {
        drop_breaks(router, stream->request, replica);
        add_loss(failover, replica->place, replica->failed || replica->stalled ? 0 : engine_of(replica));
    }
    failover->loss = router->losses;
    follow_version(router, stream->request, replica);
    stream_expose(stream, MIN_OF(deaths, (unsigned)STREAM_SUSPECT_DEATHS));
    if (!stream->failover.harmless) {
        sources_count_death(router, stream->request);
    }
    if (failover->deaths > before && !stream->failover.harmless) {
        remember(router, stream->request, place_of(failover));
    }
    if (is_on_trial && !is_certain) {
        failover->inquiry = (struct failover_inquiry){.until_us = router->now_us + INQUIRY_US,
                                                      .epoch = replica->epoch,
                                                      .incarnation = replica->incarnation,
                                                      .breaks = replica->breaks,
                                                      .was_isolated = is_isolated(stream)};
        memcpy(failover->inquiry.replica, replica->name, sizeof(replica->name));
    } else if (is_on_trial && is_isolated(stream)) {
        accuse(router, stream->request);
    } else if (is_on_trial) {
        doubt(router, failover);
    }
}

/* An engine that is restarted in its place has died. If the same one answers again, or its node is lost, the request did nothing. */
static void inquire(struct router *router, struct request *request)
{
    struct failover_inquiry *inquiry = &request->failover.inquiry;
    const struct replica *replica = map_get(&router->fleet.by_name, bytes_of_text(inquiry->replica));
    const bool is_there = replica != NULL && replica->epoch == inquiry->epoch;
    const bool has_died =
        is_there && (replica->incarnation != inquiry->incarnation || replica->view_state == PROTO_REPLICA_PLACED ||
                     replica->view_state == PROTO_REPLICA_FAILED);
    const bool is_excused =
        is_there && !has_died && (replica->state >= REPLICA_SERVING || replica->view_state == PROTO_REPLICA_LOST);
    if (is_there && !has_died && !is_excused && router->now_us < inquiry->until_us) {
        return;
    }
    inquiry->until_us = 0;
    /* After a second break, the engine may have died of another request. */
    const bool is_guilty = has_died && inquiry->was_isolated && replica->breaks == inquiry->breaks;
    if (is_guilty) {
        accuse(router, request);
    } else if (!is_excused) {
        doubt(router, &request->failover);
    }
}

/* The leader blames the host, and no stream has advanced there for longer than one request explains. */
static bool is_framed(const struct router *router, const struct request *request)
{
    bool is = false;
    FLEET_FOR_EACH (replica, &router->fleet, request->host) {
        is |= replica->place == request->failover.barred_place && replica->verdict == SICKNESS_BAD_HOST &&
              replica->deaths > 2 * QUARANTINE_DEATHS;
    }
    return is;
}

/* Gives the verdicts that had to wait. */
static void review(struct router *router, struct request *request)
{
    struct request_failover *failover = &request->failover;
    if (failover->verdicts != router->quarantine.verdicts) { /* another request explains those deaths */
        failover->verdicts = router->quarantine.verdicts;
        failover->doubts = 0;
    }
    if (failover->doubts >= DOUBTS_MAX && router->now_us >= failover->verdict_us) {
        failover->doubts = 0;
        accuse(router, request);
    }
    if (failover->barred_place != 0 && failover->inquiry.until_us == 0 && router->now_us >= failover->verdict_us) {
        const struct fleet_need need = stream_need(request->streams[0]);
        if (fleet_prospect(&router->fleet, &need).reason < PHASE_LOST && !is_framed(router, request)) {
            convict(router, request, failover->barred_place);
        }
    }
}

static void acquit(struct router *router, struct request *request)
{
    request->failover.exposed = request->failover.deaths = request->failover.doubts = 0;
    request->failover.inquiry.until_us = request->failover.barred_place = request->failover.losses_count = 0;
    for (size_t i = 0; i < request->streams_count; i++) {
        request->streams[i]->failover.is_exposed = request->streams[i]->failover.is_alone = false;
        fleet_release(&router->fleet, request->host, request->streams[i]);
    }
}

/* An engine that answers again has not died. Otherwise a lossy network would make suspects, which have a replica to themselves. */
static void forgive_breaks(struct router *router, struct request *request)
{
    struct request_failover *failover = &request->failover;
    if (failover->losses_count == 0 || failover->deaths == QUARANTINE_DEATHS) {
        return;
    }
    drop_breaks(router, request, NULL);
    if (failover->losses_count == 0) {
        acquit(router, request);
        quarantine_clear(&router->quarantine, failover->fingerprint, router->now_us);
        sources_count_break(router, request);
    }
}

void suspects_clear(struct router *router, struct stream *stream)
{
    struct request_failover *failover = &stream->request->failover;
    failover->has_progress = stream->failover.is_cleared = true;
    if (stream->failover.is_exposed && --failover->exposed == 0) {
        acquit(router, stream->request);
        quarantine_clear(&router->quarantine, failover->fingerprint, router->now_us);
    }
    stream->failover.is_exposed = stream->failover.is_alone = false;
    if (stream->replica != NULL) {
        stream->replica->deaths = stream->replica->crashes = 0;
    }
    sources_count_progress(router, stream->request);
}

/* Clients often give up before a hang is detected, and try again. That is enough for suspicion; the verdict waits for the death. */
void suspects_abandon(struct router *router, struct stream *stream)
{
    struct request *request = stream->request;
    if (request->failover.barred_place != 0 &&
        stream->replica == NULL) { /* its retry must not kill that engine again */
        convict(router, request, request->failover.barred_place);
    }
    if (stream->replica == NULL || request->failover.deaths == QUARANTINE_DEATHS ||
        stream->replica->load_us < MAX_OF(stream->replica->step_us, stream->heard_us) + SUSPECTS_STUCK_US) {
        return;
    }
    if (is_isolated(stream)) {
        stream->replica->abandoned = fingerprint_of(request);
    }
    stream_expose(stream, MIN_OF(request->failover.deaths + 1, (unsigned)STREAM_SUSPECT_DEATHS));
    add_loss(&request->failover, stream->replica->place, 0);
    remember(router, request, place_of(&request->failover));
}

void suspects_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->fleet.replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        LIST_FOR_EACH (on, &replica->streams) { /* by the next death, the engine that answered again may be gone */
            forgive_breaks(router, LIST_ENTRY(on, struct stream, on_replica)->request);
        }
        if (replica->abandoned == 0 || !(replica->failed || replica->stalled)) {
            continue;
        }
        const struct quarantine_entry *found = quarantine_find(&router->quarantine, replica->abandoned, router->now_us);
        if (found != NULL &&
            (found->deaths == STREAM_SUSPECT_DEATHS || (found->deaths == QUARANTINE_DEATHS && found->place != 0))) {
            const struct quarantine_entry entry = *found;
            note(router, (struct proto_suspect){.fingerprint = entry.fingerprint,
                                                .deaths = QUARANTINE_DEATHS,
                                                .place = entry.place == replica->place ? entry.place : 0,
                                                .key = bytes_of_text(entry.key),
                                                .tenant = bytes_of_text(entry.tenant),
                                                .model = bytes_of_text(entry.model),
                                                .request_id = bytes_of_text(entry.request_id)});
        }
        replica->abandoned = 0;
    }
}

/* Streams that have tokens go by their own record: with another seed, an equal request may be harmless. */
static void look_up(struct router *router, struct request *request)
{
    const struct quarantine *table = &router->quarantine;
    const bool has_news = request->failover.raises != table->raises && request->streams_count > 0 &&
                          quarantine_has_tenant(table, request->access.tenant, router->now_us);
    const struct quarantine_entry *entry =
        has_news ? quarantine_find(table, fingerprint_of(request), router->now_us) : NULL;
    request->failover.raises = table->raises;
    if (entry != NULL && entry->deaths == 0 && request->access.attempts == 0 && request->failover.deaths > 0) {
        acquit(router, request);
    }
    if (entry == NULL || entry->deaths <= request->failover.deaths) {
        return;
    }
    const uint64_t barred_place = entry->deaths == QUARANTINE_DEATHS ? entry->place : 0;
    bool applies = false;
    for (size_t i = 0; i < request->streams_count; i++) {
        if (!stream_is_over(request->streams[i]) &&
            (!request->is_started || stream_new_tokens(request->streams[i]) == 0)) {
            stream_expose(request->streams[i], barred_place != 0 ? STREAM_SUSPECT_DEATHS : entry->deaths);
            applies = true;
        }
    }
    if (applies) {
        request->failover.barred_place = barred_place;
        add_loss(&request->failover, entry->place, 0);
    }
}

/* The failure itself is a 500 with x-should-retry: false. Clients that retry all the same get a 400, which ends that. */
bool suspects_is_quarantined(struct router *router, struct request *request, struct openai_error *error)
{
    const struct request_failover *failover = &request->failover;
    const bool has_news = failover->raises != router->quarantine.raises;
    if (!has_news && failover->deaths == 0 && failover->block_us == 0 && !failover->is_watched &&
        router->exposed_keys.count == 0) {
        return false; /* each tick asks this of every stream that waits */
    }
    if (request->failover.inquiry.until_us != 0) {
        inquire(router, request);
    }
    forgive_breaks(router, request);
    const bool is_refused = sources_refuse_key(router, request, has_news, error);
    look_up(router, request);
    review(router, request);
    if (request->failover.deaths < QUARANTINE_DEATHS) {
        return is_refused;
    }
    openai_fail(
        error, request->is_started ? 500 : 400, "request_quarantined", NULL,
        "This request has crashed or hung the model's servers, and is refused for %d minutes. Do not retry it: change "
        "its prompt or parameters, or tell the operator.",
        QUARANTINE_MS / 60000);
    return true;
}

enum gate_verdict suspects_gate(struct router *router, struct request *request, struct openai_error *error)
{
    if (!suspects_is_quarantined(router, request, error)) {
        return GATE_PASS;
    }
    metric_add(router->metrics.quarantine_refusals, 1);
    return GATE_REFUSE;
}

static bool may_spread(const struct request *request)
{
    return request->failover.deaths == 0 && (request->streams_count == 1 || request->failover.has_progress);
}

bool suspects_may_hedge(const struct request *request)
{
    return may_spread(request) && !request->failover.is_watched;
}

bool suspects_hold(const struct stream *stream)
{
    const struct request_failover *failover = &stream->request->failover;
    return !stream->failover.is_cleared && (failover->inquiry.until_us != 0 || failover->doubts >= DOUBTS_MAX ||
                                            sources_hold_line(failover->batch, failover));
}

struct fleet_fence suspects_fence(const struct fleet *fleet, const struct stream *stream)
{
    const struct request *request = stream->request;
    struct fleet_fence fence = {0};
    if (stream->failover.is_cleared || stream_is_suspect(stream)) {
        return fence;
    }
    for (size_t i = 0; !may_spread(request) && i < request->streams_count; i++) {
        const struct replica *replica = request->streams[i]->replica;
        if (replica == NULL || replica == stream->replica || replica == fence.replicas[0] ||
            request->streams[i]->failover.harmless) {
            continue;
        }
        fence.replicas[fence.count++] = replica;
        if (fence.count + request->failover.deaths >= STREAM_SUSPECT_DEATHS) {
            return fence;
        }
    }
    const bool is_risky_line =
        request->failover.batch != NULL && (stream_new_tokens(stream) == 0 || stream->failover.is_exposed);
    return is_risky_line ? sources_fence(fleet, request->failover.batch, request->host) : (struct fleet_fence){0};
}
