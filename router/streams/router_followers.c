/* router_followers: see router_followers.h. */
#include "router/streams/router_followers.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "router/admission/router_money.h"
#include "router/admission/router_shared.h"
#include "router/admission/router_usage.h"
#include "router/core/router_counts.h"
#include "router/streams/router_ends.h"

/* ---- ids that were not computed for the stream */

static void write_parts(struct router *router, struct stream *stream)
{
    if (stream->request->asked.stream && (stream->parts.count > 0 || !stream->begun)) {
        ends_write(router, stream);
    }
}

static void note_class(struct stream *stream, uint64_t class_id, uint64_t fingerprint)
{
    struct openai_answer *answer = &stream->request->answer;
    stream->class_id = stream->class_id != 0 ? stream->class_id : class_id;
    answer->fingerprint = answer->fingerprint != 0 ? answer->fingerprint : fingerprint;
}

/* It costs what it would with its whole prompt in the prefix cache. */
static void note_cached(struct stream *stream)
{
    if (!stream->cached_known) {
        stream->cached_tokens = stream_input_tokens(stream);
        stream->cached_known = true;
    }
}

/* All new ids of the answer so far; the stream takes those that it lacks. False: it is over, or parked. */
static bool give(struct router *router, struct stream *stream, const uint32_t *ids, size_t count, uint64_t image_tokens)
{
    if (!usage_images(router, stream, image_tokens)) {
        money_park(router, stream);
        return false;
    }
    enum stream_took took = STREAM_TOOK;
    bool goes_on = true;
    while (goes_on && stream_new_tokens(stream) < count) {
        const size_t had = stream_new_tokens(stream);
        const size_t room = (size_t)MIN_OF(count - had, money_room(stream));
        note_cached(stream);
        took = stream_take(stream, stream->ids.count, ids + had, room);
        usage_output(router, stream, stream_new_tokens(stream));
        counts_ids(router, stream, stream_new_tokens(stream) - had);
        goes_on = took == STREAM_TOOK && stream_new_tokens(stream) > had && stream_ended_by_ids(stream) == NULL &&
                  money_goes_on(router, stream);
    }
    const char *ended = took == STREAM_STOPPED ? "stop" : stream_ended_by_ids(stream);
    if (ended != NULL) {
        ends_finish(router, stream, ended, stream_new_tokens(stream));
        return false;
    }
    write_parts(router, stream);
    if (!money_goes_on(router, stream)) {
        money_park(router, stream);
        return false;
    }
    return true;
}

/* False: it needs an engine all the same. */
static bool serve(struct router *router, struct stream *stream, const struct kept_answer *answer)
{
    note_class(stream, answer->class_id, answer->fingerprint);
    memcpy(stream->shared.salt, answer->salt, sizeof(answer->salt));
    if (answer->vector_length > 0) {
        note_cached(stream);
        stream->vector = mem_dup(answer->vector, answer->vector_length * sizeof(*answer->vector));
        stream->vector_length = answer->vector_length;
        ends_finish(router, stream, "stop", 0);
        return true;
    }
    const bool is_whole = answer->is_whole;
    const uint64_t completion_tokens = answer->completion_tokens;
    if (!give(router, stream, answer->ids, answer->ids_count, answer->image_tokens)) {
        return true;
    }
    if (is_whole) {
        ends_finish(router, stream, "stop", MAX_OF(stream_new_tokens(stream), completion_tokens));
    }
    return is_whole;
}

/* ---- streams that follow */

static void catch_up(struct router *router, struct stream *stream, const struct stream *leader)
{
    if (stream_is_over(stream) || stream_new_tokens(leader) == 0) {
        return;
    }
    note_class(stream, leader->class_id, leader->request->answer.fingerprint);
    stream->weights_id = leader->weights_id;
    memcpy(stream->shared.salt, leader->shared.salt, sizeof(leader->shared.salt));
    stream->shared.is_mixed = stream->shared.is_mixed || leader->shared.is_mixed;
    (void)give(router, stream, leader->ids.data + leader->prompt_tokens, stream_new_tokens(leader),
               leader->request->image_tokens);
}

static void follow(struct router *router, struct stream *stream, struct flight *flight)
{
    stream_move(stream, STREAM_FOLLOWING, router->now_us);
    stream->shared.flight = flight;
    list_push_back(&flight->followers, &stream->shared.in_flight);
    catch_up(router, stream, flight->leader);
}

bool followers_serve(struct router *router, struct stream *stream)
{
    if (!stream->shared.is_on || stream->shared.flight != NULL) { /* it leads, and has lost its engine */
        return false;
    }
    struct flight *flight = shared_flight_of(router, stream);
    if (shared_takes_others(stream->request)) {
        const struct kept_answer *answer = shared_find_answer(router, stream);
        if (answer != NULL && serve(router, stream, answer)) {
            return true;
        }
        if (flight != NULL && flight->leader != NULL) {
            follow(router, stream, flight);
            return true;
        }
    }
    if (flight == NULL || flight->leader == NULL) {
        shared_lead(router, stream, flight);
    }
    return false;
}

void followers_spread(struct router *router, const struct stream *leader)
{
    const struct flight *flight = leader->shared.flight;
    if (flight == NULL) {
        return;
    }
    LIST_FOR_EACH (node, &flight->followers) {
        catch_up(router, LIST_ENTRY(node, struct stream, shared.in_flight), leader);
    }
}
