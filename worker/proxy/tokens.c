/* worker/proxy/tokens.c: see tokens.h. */
#include "worker/proxy/tokens.h"

#include <math.h>

#include "base/mem.h"
#include "worker/proxy/proxy_request.h"

enum {
    MISFITS_MAX = 256,       /* each costs a call, and a prefill where nothing is cached */
    EMPTY_EVENTS_MAX = 1024, /* of one call, besides one for each token of its prompt */
    IMAGE_TOKENS_MAX = 1 << 24,
    VECTOR_LENGTH_MAX = 65536
};

static uint32_t made_by_call(const struct proxy_stream *stream)
{
    return stream->request.stream.ids_count - stream->call.from;
}

static bool awaits_cached(const struct proxy_stream *stream)
{
    const bool tells_last = (stream->target->kind->features & KIND_LAST_USAGE) && !stream->target->embeds;
    return tells_last && stream->calls == 1 && !stream->was_told_cached;
}

static struct proxy_result *add_token(struct proxy_stream *stream, uint32_t id)
{
    struct proxy_result *result = proxy_stream_add(stream, BATCH_TOKEN);
    const bool is_first = stream->calls == 1 && made_by_call(stream) == 0;
    result->computed_tokens = is_first ? proxy_stream_uncached(stream, stream->call.from) : 1;
    result->image_tokens = stream->image_tokens;
    result->event.position = stream->request.stream.ids_count;
    result->event.id = id;
    result->event.is_cached_guess = awaits_cached(stream);
    stream->ids[stream->request.stream.ids_count++] = id;
    return result;
}

static bool release_end(struct proxy_stream *stream)
{
    if (stream->held_end == NULL) {
        return false;
    }
    stream->held_end->event.cached_tokens = proxy_stream_billed_cached(stream);
    stream->held_end->event.is_cached_unseen &= !stream->was_told_cached;
    list_push_back(stream->results, &stream->held_end->node);
    stream->held_end = NULL;
    return true;
}

static bool contains(const uint32_t *ids, size_t count, uint32_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (ids[i] == id) {
            return true;
        }
    }
    return false;
}

/* Adds the FINISHED result if the stream's last id ends it. */
static bool finish_if_over(struct proxy_stream *stream)
{
    const struct batch_request *known = &stream->request.stream;
    const struct model_desc *desc = stream->target->desc;
    const uint32_t made = proxy_stream_made(stream);
    const uint32_t last = known->ids[known->ids_count - 1];
    const bool stops = made > 0 && (contains(known->stop_ids, known->stop_ids_count, last) ||
                                    (!known->ignore_eos && contains(desc->eos_ids, desc->eos_count, last)));
    if (stops || made == known->max_tokens) {
        (void)proxy_stream_finish(stream, stops ? BATCH_FINISH_STOP : BATCH_FINISH_LENGTH);
        return true;
    }
    return false;
}

static enum proxy_next call(struct proxy_stream *stream, const char *cache_salt, struct buf *body, struct error *error)
{
    struct grammar_state *state = stream->request.binding != NULL ? binding_state(stream->request.binding) : NULL;
    if (finish_if_over(stream)) {
        return PROXY_DONE;
    }
    if (state != NULL && grammar_finished(state)) { /* only an end id can follow, which isn't worth a prefill */
        (void)proxy_stream_finish(stream, BATCH_FINISH_STOP);
        return PROXY_DONE;
    }
    return proxy_request_write(stream, cache_salt, body, error);
}

/* ---- ids ---- */

/* Advances the binding, if it allows the id. */
static bool fits(struct binding *binding, uint32_t id)
{
    const uint32_t *mask = binding_state(binding) == NULL ? binding_mask(binding) : NULL; /* cheap until it is bound */
    return (mask == NULL || (mask[id / 32] >> id % 32 & 1) != 0) && binding_advance(binding, id) == STATUS_OK;
}

/* The next call has the grammar as of this position. If this one began here, it had that already, so the id is banned. */
static enum proxy_next reject(struct proxy_stream *stream, uint32_t id, struct error *error)
{
    if (made_by_call(stream) > 0) {
        stream->bans_count = 0;
    } else if (stream->bans_count < PROXY_BANS_MAX && !contains(stream->bans, stream->bans_count, id)) {
        stream->bans[stream->bans_count++] = id;
    } else {
        stream->misfits = MISFITS_MAX;
    }
    return ++stream->misfits <= MISFITS_MAX ? PROXY_CALL
                                            : proxy_corrupt(error, "its output doesn't follow the grammar");
}

static void put_scores(const struct proxy_stream *stream, const struct kind_scores *scores, struct proxy_result *result)
{
    for (uint32_t i = 0; scores != NULL && i < scores->count; i++) {
        result->scores.ids[result->scores.count] = scores->ids[i];
        result->scores.logprobs[result->scores.count] = scores->logprobs[i];
        result->scores.count += scores->ids[i] < stream->target->ids_end;
    }
}

static enum proxy_next take_prompt_scores(struct proxy_stream *stream, const struct kind_event *event,
                                          struct error *error)
{
    for (uint32_t at = 1; at < stream->request.stream.prompt_tokens; at++) {
        struct kind_scores scores;
        if (kind_read_prompt_scores(event, at, stream->ids[at], stream->request.scores, &scores, error) != STATUS_OK) {
            return PROXY_FAILED;
        }
        struct proxy_result *result = proxy_stream_add(stream, BATCH_TOKEN);
        result->event.position = at;
        result->is_of_prompt = true;
        put_scores(stream, &scores, result);
    }
    stream->call.scores_prompt = false;
    return PROXY_READ;
}

/* `scores` is NULL where the server told none. */
static enum proxy_next take_id(struct proxy_stream *stream, int64_t id, const struct kind_scores *scores,
                               struct error *error)
{
    if (id < 0 || id >= stream->target->ids_end) {
        return proxy_corrupt(error, "it sent an id outside the vocabulary");
    }
    if (stream->request.binding != NULL && !fits(stream->request.binding, (uint32_t)id)) {
        return reject(stream, (uint32_t)id, error);
    }
    put_scores(stream, scores, add_token(stream, (uint32_t)id));
    if (finish_if_over(stream)) {
        return PROXY_DONE;
    }
    const bool may_end = stream->call.suppresses_ends && proxy_stream_made(stream) >= stream->request.rules.min_tokens;
    return may_end ? PROXY_CALL : PROXY_READ;
}

/* An id that ends inside a character may have no scores, so they are matched by id. */
static enum proxy_next take_ids(struct proxy_stream *stream, const struct kind_event *event, struct error *error)
{
    enum proxy_next next = PROXY_READ;
    size_t scored = 0;
    for (size_t i = 0; i < json_count(event->ids) && next == PROXY_READ; i++) {
        const int64_t id = json_integer(json_at(event->ids, i), -1);
        const bool has_entry = stream->request.scores > 0 && json_at(event->scores, scored) != NULL;
        struct kind_scores scores;
        if (has_entry && kind_read_scores(stream->target->kind, event, scored, stream->request.scores, &scores,
                                          error) != STATUS_OK) {
            return PROXY_FAILED;
        }
        const bool has_scores = has_entry && scores.ids[0] == id;
        scored += has_scores;
        next = take_id(stream, id, has_scores ? &scores : NULL, error);
    }
    return next;
}

static enum proxy_next take_text(struct proxy_stream *stream, struct bytes text, struct error *error)
{
    enum proxy_next next = PROXY_READ;
    for (uint32_t id; text.length > 0 && next == PROXY_READ;) {
        next = pieces_take(&stream->target->pieces, &text, &id)
                   ? take_id(stream, id, NULL, error)
                   : proxy_corrupt(error, "it sent text that the model's vocabulary can't spell");
    }
    return next;
}

/* The server has made `missing` ids before those of the event, and not sent them. */
static enum proxy_next take_dropped(struct proxy_stream *stream, const struct kind_event *event, uint32_t missing,
                                    struct error *error)
{
    const size_t count = json_count(event->ids);
    const uint32_t max_tokens = stream->request.stream.max_tokens;
    uint32_t ids[PIECES_MAX];
    if (stream->call.unstreamed) {
        return proxy_corrupt(error, "it left ids out of a whole answer");
    }
    if (count == 0 && proxy_stream_made(stream) + missing == max_tokens) { /* half a character is only counted */
        proxy_stream_finish(stream, BATCH_FINISH_LENGTH)->event.completion_tokens = max_tokens;
        return PROXY_DONE;
    }
    const uint32_t last = (uint32_t)json_integer(json_at(event->ids, 0), -1);
    if (count != 1 || !pieces_find(&stream->target->pieces, event->text, last, missing, ids)) {
        stream->dropped = missing + (uint32_t)count;
        return PROXY_CALL;
    }
    enum proxy_next next = PROXY_READ;
    for (uint32_t i = 0; i < missing && next == PROXY_READ; i++) {
        next = take_id(stream, ids[i], NULL, error);
    }
    return next;
}

/* The call is over, but by our rules the stream isn't. */
static enum proxy_next take_end(struct proxy_stream *stream, enum kind_end end, struct error *error)
{
    const bool is_bound = stream->request.binding != NULL && binding_state(stream->request.binding) != NULL;
    const struct model_desc *desc = stream->target->desc;
    const bool may_omit = stream->target->kind->features & KIND_TEXT_EVENTS;
    if (may_omit && end == KIND_STOPPED && desc->eos_count > 0) { /* it drew an end id, which has no text */
        const enum proxy_next next = take_id(stream, desc->eos_ids[0], NULL, error);
        return next == PROXY_READ ? PROXY_CALL : next;
    }
    if (made_by_call(stream) == 0 && !may_omit) {
        return proxy_corrupt(error, "it ended its answer without an id");
    }
    if (end == KIND_LENGTH ? made_by_call(stream) >= stream->call.max_tokens : is_bound) {
        return PROXY_CALL;
    }
    /* Its context is full, or it knows an end id that the model's files don't name. */
    (void)proxy_stream_finish(stream, end == KIND_LENGTH ? BATCH_FINISH_LENGTH : BATCH_FINISH_STOP);
    return PROXY_DONE;
}

static void take_counts(struct proxy_stream *stream, const struct kind_event *event)
{
    if (stream->extras.images != NULL && event->prompt_tokens > stream->call.from) {
        stream->image_tokens = MIN_OF(event->prompt_tokens - stream->call.from, (uint32_t)IMAGE_TOKENS_MAX);
    }
    stream->told_pulled_tokens = MIN_OF(event->pulled_tokens, stream->call.from + stream->image_tokens);
    stream->was_told_cached |= event->tells_cached;
    stream->cached_tokens = MIN_OF(event->tells_cached ? event->cached_tokens : stream->cached_tokens,
                                   stream->call.from + stream->image_tokens);
}

static enum proxy_next take_event(struct proxy_stream *stream, const struct kind_event *event, struct error *error)
{
    const size_t count = json_count(event->ids);
    const bool is_text = (stream->target->kind->features & KIND_TEXT_EVENTS) && json_kind(event->ids) == JSON_NULL;
    const uint64_t seen = (uint64_t)made_by_call(stream) + count;
    if (json_kind(event->ids) != JSON_ARRAY && json_kind(event->ids) != JSON_NULL) {
        return proxy_corrupt(error, "its ids are not an array");
    }
    if (event->made > 0 && (event->made < seen || event->made > stream->call.max_tokens)) {
        return proxy_corrupt(error, "its count of ids doesn't match the ids that it sent");
    }
    if ((is_text ? event->text.length : count) == 0 &&
        ++stream->call.empty_events > stream->call.from + EMPTY_EVENTS_MAX) {
        return proxy_corrupt(error, "it keeps sending events without ids");
    }
    stream->has_groups |= count > 1;
    if ((stream->calls == 1 && made_by_call(stream) == 0) || awaits_cached(stream)) {
        take_counts(stream, event);
    }
    /* With images, the server may have been given no limit. */
    stream->call.is_finished =
        event->end != KIND_GOES_ON || (seen >= stream->call.max_tokens && stream->extras.images == NULL);
    enum proxy_next next = stream->call.scores_prompt ? take_prompt_scores(stream, event, error) : PROXY_READ;
    if (next == PROXY_READ && event->made > seen) {
        next = take_dropped(stream, event, event->made - (uint32_t)seen, error);
    }
    if (next == PROXY_READ) {
        next = is_text ? take_text(stream, event->text, error) : take_ids(stream, event, error);
    }
    if (next == PROXY_READ && stream->call.is_part && made_by_call(stream) > 0 &&
        (event->end == KIND_LENGTH || made_by_call(stream) + stream->call.empty_events >= PROXY_PART_TAKEN)) {
        return PROXY_CALL;
    }
    return next == PROXY_READ && event->end != KIND_GOES_ON ? take_end(stream, event->end, error) : next;
}

/* As in our own engine, one token stands for the vector. */
static enum proxy_next take_vector(struct proxy_stream *stream, const struct json *numbers, struct error *error)
{
    const size_t count = json_count(numbers);
    double squares = 0;
    for (size_t i = 0; i < count; i++) {
        const double number = json_number(json_at(numbers, i), (double)NAN);
        squares += number * number;
    }
    const uint32_t expected = stream->target->vector_length;
    if (!isnormal(squares) || count > VECTOR_LENGTH_MAX || (expected > 0 && count != expected)) {
        return proxy_corrupt(error, "its answer has no valid embedding");
    }
    (void)add_token(stream, 0);
    struct proxy_result *result = proxy_stream_finish(stream, BATCH_FINISH_LENGTH);
    result->vector = mem_new_array(float, count);
    result->vector_length = (uint32_t)count;
    for (size_t i = 0; i < count; i++) {
        result->vector[i] = (float)(json_number(json_at(numbers, i), 0) / sqrt(squares));
    }
    return PROXY_DONE;
}

static enum proxy_next hear(struct proxy_stream *stream, unsigned http_status, const struct json *value,
                            struct error *error)
{
    struct kind_event event;
    if (kind_read_error(value, http_status, error) != STATUS_OK) {
        return PROXY_FAILED;
    }
    if (stream->target->embeds) {
        stream->call.is_finished = true;
        return take_vector(stream, kind_read_embed(value), error);
    }
    if (stream->target->kind->read_event(value, &event, error) != STATUS_OK) {
        return PROXY_FAILED;
    }
    if (stream->held_end != NULL) {
        take_counts(stream, &event);
        return PROXY_DONE;
    }
    const enum proxy_next next = take_event(stream, &event, error);
    if (next != PROXY_DONE || event.end == KIND_GOES_ON || !awaits_cached(stream)) {
        return next;
    }
    stream->held_end = LIST_ENTRY(stream->results->prev, struct proxy_result, node);
    list_remove(&stream->held_end->node);
    return PROXY_READ;
}

/* Another call would carry a presence penalty as biases, and the server would add its own when such a token returns. */
static unsigned abilities(const struct proxy_stream *stream)
{
    const bool is_penalized_twice =
        stream->request.rules.presence != 0 && !(stream->target->kind->features & KIND_PROMPT_PENALTIES);
    return is_penalized_twice ? 0 : PROXY_CAN_RESUME;
}

const struct proxy_path tokens_path = {proxy_request_check, abilities, call, hear, release_end};
