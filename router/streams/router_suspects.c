/* router_suspects: see router_suspects.h. */
#include "router/streams/router_suspects.h"

#include "base/check.h"
#include "base/crypto.h"
#include "base/log.h"

enum {
    DOUBTS_MAX = 3, /* its submit itself may be what kills */
    INQUIRY_US = 10000000,
    STUCK_US = 2000000 /* without a step: a client that leaves now may leave a hang behind */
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
        const uint64_t raises = router->quarantine.raises;
        quarantine_note(&router->quarantine, &told->suspects[i], false, router->now_us);
        const struct quarantine_entry *news =
            router->quarantine.raises != raises
                ? quarantine_find(&router->quarantine, told->suspects[i].fingerprint, router->now_us)
                : NULL;
        if (news != NULL && news->deaths == QUARANTINE_DEATHS) {
            LOG_I("router", "quarantine_learned", "tenant=%s model=%s req=%s", news->tenant, news->model,
                  log_quoted(news->request_id));
        }
    }
}

/* Of what engines are asked, without the seed that a retry would draw again. A new version of the model may be the cure. */
static uint64_t fingerprint_of(struct request *request)
{
    if (request->failover.fingerprint != 0) {
        return request->failover.fingerprint;
    }
    struct proto_submit question = stream_question(request->streams[0]);
    uint8_t before[CRYPTO_HASH_BYTES], hash[CRYPTO_HASH_BYTES] = {0};
    struct buf options;
    question.ids_count = 0;
    question.epoch = request->version;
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
        crypto_blake2b(hash, bytes_of(request->keys.blocks, sizeof(request->keys.blocks)), parts, COUNT_OF(parts));
    }
    buf_free(&options);
    request->failover.fingerprint = load_u64le(hash) | 1;
    return request->failover.fingerprint;
}

static void note(struct router *router, uint64_t fingerprint, unsigned deaths, const char *tenant, const char *model,
                 const char *id)
{
    const struct proto_suspect suspect = {.fingerprint = fingerprint,
                                          .deaths = deaths,
                                          .left_ms = QUARANTINE_MS,
                                          .tenant = bytes_of_text(tenant),
                                          .model = bytes_of_text(model),
                                          .request_id = bytes_of_text(id)};
    if (deaths == QUARANTINE_DEATHS) {
        metric_add(router->metrics.quarantined, 1);
        LOG_E("router", "request_quarantined", "deaths=%u tenant=%s model=%s req=%s", deaths, tenant, model,
              log_quoted(id));
    }
    if (tenant[0] != '\0') { /* the router does not repeat its own requests */
        quarantine_note(&router->quarantine, &suspect, true, router->now_us);
    }
}

static void remember(struct router *router, struct request *request)
{
    note(router, fingerprint_of(request), request->failover.deaths, request->access.tenant, request->model,
         request->access.id);
}

/* Another router's suspect may have had its turn first. Engines before 0.4.0 don't say. */
static bool is_isolated(const struct stream *stream)
{
    return stream->failover.is_alone &&
           (stream->replica->isolated == 0 || stream->replica->isolated == 2 + stream->number);
}

void suspects_count_death(struct router *router, struct stream *stream, bool hedge_died_too)
{
    struct request_failover *failover = &stream->request->failover;
    const unsigned before = failover->deaths, deaths = before + (failover->loss != router->losses) + hedge_died_too;
    const struct replica *replica = stream->replica;
    const bool is_certain = replica->failed || replica->stalled || replica->isolated == 0;
    const bool is_guilty =
        stream->failover.is_alone && is_certain && (is_isolated(stream) || ++failover->doubts == DOUBTS_MAX);
    /* If this engine has outlived the request's last loss, that was only a broken connection. */
    const bool was_break = failover->loss != router->losses && failover->inquiry.incarnation == replica->incarnation &&
                           strcmp(failover->inquiry.replica, replica->name) == 0;
    if (!is_certain && (stream->failover.is_alone || failover->inquiry.until_us == 0)) {
        failover->inquiry =
            (struct failover_inquiry){.until_us = stream->failover.is_alone ? router->now_us + INQUIRY_US : 0,
                                      .epoch = replica->epoch,
                                      .incarnation = replica->incarnation,
                                      .breaks = replica->breaks,
                                      .was_isolated = is_isolated(stream) && !was_break};
        memcpy(failover->inquiry.replica, replica->name, sizeof(replica->name));
    }
    failover->loss = router->losses;
    stream_expose(stream, is_guilty ? QUARANTINE_DEATHS : MIN_OF(deaths, (unsigned)STREAM_SUSPECT_DEATHS));
    if (failover->deaths > before && !stream->failover.harmless) {
        remember(router, stream->request);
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
    if (!is_excused && (is_guilty || ++request->failover.doubts == DOUBTS_MAX)) {
        request->failover.deaths = QUARANTINE_DEATHS;
        remember(router, request);
    }
}

static void acquit(struct router *router, struct request *request)
{
    request->failover.exposed = request->failover.deaths = request->failover.doubts = 0;
    request->failover.inquiry.until_us = 0;
    for (size_t i = 0; i < request->streams_count; i++) {
        request->streams[i]->failover.is_exposed = request->streams[i]->failover.is_alone = false;
        fleet_release(&router->fleet, request->host, request->streams[i]);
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
}

/* Clients often give up before a hang is detected, and try again. That is enough for suspicion; the verdict waits for the death. */
void suspects_abandon(struct router *router, struct stream *stream)
{
    struct request *request = stream->request;
    if (stream->replica == NULL || request->failover.deaths == QUARANTINE_DEATHS ||
        stream->replica->load_us < MAX_OF(stream->replica->step_us, stream->heard_us) + STUCK_US) {
        return;
    }
    if (is_isolated(stream)) {
        stream->replica->abandoned = fingerprint_of(request);
    }
    stream_expose(stream, MIN_OF(request->failover.deaths + 1, (unsigned)STREAM_SUSPECT_DEATHS));
    remember(router, request);
}

void suspects_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->fleet.replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        if (replica->abandoned == 0 || !(replica->failed || replica->stalled)) {
            continue;
        }
        const struct quarantine_entry *found = quarantine_find(&router->quarantine, replica->abandoned, router->now_us);
        if (found != NULL && found->deaths == STREAM_SUSPECT_DEATHS) {
            const struct quarantine_entry entry = *found;
            note(router, entry.fingerprint, QUARANTINE_DEATHS, entry.tenant, entry.model, entry.request_id);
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
    for (size_t i = 0; i < request->streams_count; i++) {
        if (!stream_is_over(request->streams[i]) &&
            (!request->is_started || stream_new_tokens(request->streams[i]) == 0)) {
            stream_expose(request->streams[i], entry->deaths);
        }
    }
}

/* The failure itself is a 500 with x-should-retry: false. Clients that retry all the same get a 400, which ends that. */
bool suspects_is_quarantined(struct router *router, struct request *request, struct openai_error *error)
{
    if (request->failover.inquiry.until_us != 0) {
        inquire(router, request);
    }
    look_up(router, request);
    if (request->failover.deaths < QUARANTINE_DEATHS) {
        return false;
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

bool suspects_may_hedge(const struct request *request)
{
    return request->failover.deaths == 0 && (request->streams_count == 1 || request->failover.has_progress);
}

struct suspects_fence suspects_fence(const struct stream *stream)
{
    const struct request *request = stream->request;
    struct suspects_fence fence = {0};
    if (suspects_may_hedge(request) || stream->failover.is_cleared || stream_is_suspect(stream)) {
        return fence;
    }
    for (size_t i = 0; i < request->streams_count; i++) {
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
    return (struct suspects_fence){0};
}
