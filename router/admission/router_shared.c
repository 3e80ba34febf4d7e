/* router_shared: see router_shared.h. */
#include "router/admission/router_shared.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/hash.h"
#include "base/mem.h"
#include "router/selection/router_signals.h"

enum { PASS_US = 1000000 };

static struct metric *count_of(const struct router *router, const char *from)
{
    return metrics_counter(router->config.metrics, "shoal_kept_answers_total",
                           "requests to models with a response cache, by cache result", "cache", from);
}

void shared_open(struct router *router)
{
    kept_init(&router->shared.kept, router->config.kept_bytes_max);
    map_init(&router->shared.flights, SIZE_MAX); /* at most one for each stream */
    list_init(&router->shared.flights_left);
    (void)count_of(router, "hit");
    (void)count_of(router, "shared");
    (void)count_of(router, "miss");
}

static void free_flight(struct router *router, struct flight *flight)
{
    (void)map_remove(&router->shared.flights, bytes_of(flight->key, sizeof(flight->key)));
    list_remove(&flight->node);
    mem_free(flight);
}

void shared_close(struct router *router)
{
    struct bytes key;
    void *flight;
    for (size_t at = 0; map_next(&router->shared.flights, &at, &key, &flight);) {
        mem_free(flight);
    }
    map_free(&router->shared.flights);
    kept_free(&router->shared.kept);
}

/* ---- what may be shared */

/* False: the question is too long to be one. */
static bool write_key(const struct stream *stream, uint8_t out[STREAM_SHARED_KEY_BYTES])
{
    const struct request *request = stream->request;
    struct proto_submit question = stream_question(stream);
    struct buf text;
    struct error error;
    uint8_t words[8];
    question.epoch = request->keys.generation;
    if (question.sampling.temperature == 0 || request->asked.kind == OPENAI_EMBEDDING) { /* nothing is drawn */
        question.sampling.seed = question.choice = 0;
        question.sampling.is_unseeded = false;
    }
    buf_init(&text, PROTO_FRAME_BYTES_MAX);
    bool fits = proto_encode(&text, PROTO_SUBMIT, &question, &error) == STATUS_OK;
    for (size_t i = 0; i < question.images; i++) { /* their ids are too short to tell all images apart */
        buf_append(&text, request->asked.images.items[i].digest, IMAGE_DIGEST_BYTES);
    }
    fits = fits && !text.overflow;
    store_u64le(words, request->shared.words_number);
    const struct bytes parts[] = {BYTES_LITERAL("kept answer"), bytes_of(words, sizeof(words)), buf_bytes(&text)};
    crypto_blake2b(out, bytes_of(request->keys.tenant_secret, sizeof(request->keys.tenant_secret)), parts,
                   COUNT_OF(parts));
    out[KEPT_KEY_BYTES] = (uint8_t)request->class; /* nobody waits behind a lower class */
    buf_free(&text);
    return fits;
}

/* Where other stop strings would have let the answer go on. */
static uint64_t mark_stops(const struct openai_request *asked)
{
    uint64_t mark = 1;
    for (size_t i = 0; i < asked->stop_count; i++) {
        mark = hash_xx64(asked->stop[i].data, asked->stop[i].length, mark);
    }
    return mark;
}

/* Some replica would still give that answer. */
static bool is_current(const struct router *router, const struct stream *stream, const struct kept_answer *answer)
{
    FLEET_FOR_EACH (replica, &router->fleet, stream_model(stream)) {
        if (replica->state >= REPLICA_SERVING && memcmp(replica->cache_salt, answer->salt, sizeof(answer->salt)) == 0) {
            return true;
        }
    }
    return false;
}

const struct kept_answer *shared_find_answer(const struct router *router, const struct stream *stream)
{
    const struct kept_answer *answer = kept_find(&router->shared.kept, stream->shared.key, router->now_us);
    const bool is_enough =
        answer != NULL && (answer->is_whole || answer->vector_length > 0 || answer->ids_count >= stream->max_tokens ||
                           answer->stops == mark_stops(&stream->request->asked));
    return is_enough && is_current(router, stream, answer) ? answer : NULL;
}

struct flight *shared_flight_of(const struct router *router, const struct stream *stream)
{
    return map_get(&router->shared.flights, bytes_of(stream->shared.key, sizeof(stream->shared.key)));
}

/* Only a stream of its own can be taken up again by its events' ids, and only that has a new answer. */
bool shared_takes_others(const struct request *request)
{
    return !request->shared.wants_new && !request->events.is_told;
}

void shared_begin(struct router *router, struct request *request)
{
    enum { KEYED_TOKENS_MAX = 2 << 20 }; /* all keys are hashed in one turn of the loop */
    size_t tokens = 0;
    bool computes = false, waits = false;
    if (request->shared.keep_s == 0 || router->shared.kept.bytes_max == 0) {
        return;
    }
    for (size_t i = 0; i < request->streams_count; i++) {
        struct stream *stream = request->streams[i];
        tokens += stream_weight(stream);
        stream->shared.is_on = request->path->is_cacheable && tokens <= KEYED_TOKENS_MAX &&
                               !request->shared.wants_no_copy && stream_has_one_answer(stream) &&
                               write_key(stream, stream->shared.key);
        const bool takes = stream->shared.is_on && shared_takes_others(request);
        const bool is_kept = takes && shared_find_answer(router, stream) != NULL;
        waits = waits || !is_kept;
        computes = computes || (!is_kept && (!takes || shared_flight_of(router, stream) == NULL));
    }
    if (!computes) {
        signals_exclude(request);
    }
    const char *from = computes ? "miss" : waits ? "shared" : "hit";
    metric_add(count_of(router, from), 1);
    actions_add_header(router->actions, request->number, "x-shoal-cache: %s", from);
}

/* ---- leaders */

void shared_lead(struct router *router, struct stream *stream, struct flight *flight)
{
    if (flight == NULL) {
        flight = mem_new(struct flight);
        list_init(&flight->node);
        list_init(&flight->followers);
        memcpy(flight->key, stream->shared.key, sizeof(flight->key));
        CHECK(map_put(&router->shared.flights, bytes_of(flight->key, sizeof(flight->key)), flight) == STATUS_OK);
    }
    flight->leader = stream;
    stream->shared.flight = flight;
}

const struct stream *shared_source(const struct stream *stream)
{
    const struct flight *flight = stream->shared.flight;
    return flight != NULL && flight->leader != NULL ? flight->leader : stream;
}

void shared_placed(struct stream *stream)
{
    struct stream_shared *shared = &stream->shared;
    const uint8_t *salt = stream->replica->cache_salt;
    if (stream_new_tokens(stream) == 0) {
        memcpy(shared->salt, salt, sizeof(shared->salt));
    } else if (memcmp(shared->salt, salt, sizeof(shared->salt)) != 0) {
        shared->is_mixed = true;
    }
    shared->is_mixed |= stream->replica->cache_generation != stream->request->keys.generation;
}

void shared_keep(struct router *router, const struct stream *stream, const char *reason, uint64_t completion_tokens)
{
    const struct request *request = stream->request;
    const bool has_call = parts_done(&stream->parts); /* the one that was wanted; more may have followed */
    if (!stream->shared.is_on || stream->replica == NULL || stream->shared.is_mixed || has_call) {
        return;
    }
    const bool is_cut = stream->state == STREAM_ENDING;
    struct kept_answer answer = {.ids = stream->ids.data + stream->prompt_tokens,
                                 .ids_count = stream_new_tokens(stream),
                                 .vector = stream->vector,
                                 .vector_length = stream->vector_length,
                                 .completion_tokens = completion_tokens,
                                 .image_tokens = request->image_tokens,
                                 .is_whole = !is_cut && strcmp(reason, "stop") == 0,
                                 .stops = is_cut ? mark_stops(&request->asked) : 0,
                                 .class_id = stream->replica->class_id,
                                 .fingerprint = stream_fingerprint(stream)};
    if (request->asked.kind == OPENAI_EMBEDDING) {
        answer.ids_count = 0;
    }
    memcpy(answer.salt, stream->shared.salt, sizeof(answer.salt));
    kept_put(&router->shared.kept, stream->shared.key, request->keys.cache, &answer,
             router->now_us + request->shared.keep_s * 1000000);
}

void shared_leave(struct router *router, struct stream *stream)
{
    struct flight *flight = stream->shared.flight;
    if (flight == NULL) {
        return;
    }
    stream->shared.flight = NULL;
    if (flight->leader != stream) {
        list_remove(&stream->shared.in_flight);
        return;
    }
    if (list_empty(&flight->followers)) {
        free_flight(router, flight);
        return;
    }
    flight->leader = NULL;
    flight->deaths =
        stream->failover.is_exposed && stream->request->streams_count == 1 ? stream->request->failover.deaths : 0;
    flight->retries_used = stream->failover.used;
    flight->waited_us = stream->queue.waited_us;
    list_remove(&flight->node);
    list_push_back(&router->shared.flights_left, &flight->node);
}

/* What would have happened to it, had it not followed. */
static void inherit(const struct router *router, struct stream *stream, const struct flight *flight)
{
    if (flight->deaths > 0) {
        stream_expose(stream, flight->deaths);
    }
    stream->failover.used = MAX_OF(stream->failover.used, flight->retries_used);
    stream->queue.waited_us =
        MAX_OF(stream->queue.waited_us, MIN_OF(flight->waited_us, router->now_us - stream->since_us));
}

struct stream *shared_next_leader(struct router *router)
{
    while (!list_empty(&router->shared.flights_left)) {
        struct flight *flight = LIST_ENTRY(list_first(&router->shared.flights_left), struct flight, node);
        if (flight->leader != NULL) {
            list_remove(&flight->node);
        } else if (list_empty(&flight->followers)) {
            free_flight(router, flight);
        } else {
            struct stream *next = LIST_ENTRY(list_first(&flight->followers), struct stream, shared.in_flight);
            list_remove(&next->shared.in_flight);
            next->shared.flight = NULL;
            if (!stream_is_over(next)) {
                inherit(router, next, flight);
                return next;
            }
        }
    }
    return NULL;
}

void shared_tick(struct router *router)
{
    if (router->now_us - router->shared.kept_us >= PASS_US) {
        router->shared.kept_us = router->now_us;
        kept_pass(&router->shared.kept, router->now_us);
        metric_set(router->metrics.kept_bytes, (double)router->shared.kept.bytes);
    }
}
