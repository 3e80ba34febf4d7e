/* story: see story.h. */
#include "router/request/story.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/format.h"
#include "router/request/stream.h"

/* The time until its first token that no wait has yet. */
static uint64_t uncounted_us(const struct request *request, uint64_t now_us)
{
    const uint64_t until_us = request->access.first_us != 0 ? request->access.first_us : now_us;
    return until_us - MIN_OF(until_us, request->arrived_us + request->story.counted_us);
}

static void count(struct story *story, const char *at, uint64_t took_us)
{
    const struct bytes name = bytes_of_text(at != NULL ? at : "parse");
    size_t i = 0;
    while (i < story->waits_count && !bytes_equal(story->waits[i].at, name)) {
        i++;
    }
    if (took_us > 0 && i < STORY_WAITS_MAX) {
        story->waits_count += i == story->waits_count;
        story->waits[i].at = name;
        story->waits[i].took_us += took_us;
    }
    story->counted_us += took_us;
}

void story_wait(struct request *request, const char *at, uint64_t now_us)
{
    count(&request->story, request->story.at, uncounted_us(request, now_us));
    request->story.at = at;
}

void story_explain_gap(struct stream *stream, const char *cause)
{
    if (stream->queue.gap_cause == NULL) {
        stream->queue.gap_cause = cause;
    }
}

static void count_gap(struct story *story, const struct stream *stream, uint64_t until_us)
{
    if (stream->last_id_us != 0 && until_us > stream->last_id_us + story->gap_us) {
        story->gap_us = until_us - stream->last_id_us;
        story->gap_cause = stream->queue.gap_cause != NULL ? stream->queue.gap_cause : "engine";
    }
}

void story_end_gap(struct stream *stream, uint64_t now_us)
{
    count_gap(&stream->request->story, stream, now_us);
    stream->queue.gap_cause = NULL;
}

void story_moved(struct stream *stream, uint64_t now_us)
{
    static const char *const places[] = {[STREAM_WAITING] = "router queue",
                                         [STREAM_FOLLOWING] = "equal request",
                                         [STREAM_SUBMITTED] = "engine",
                                         [STREAM_PARKED] = "paused",
                                         [STREAM_FINISHED] = "other inputs"};
    if (stream->choice == 0 && places[stream->state] != NULL) {
        story_wait(stream->request, places[stream->state], now_us);
    }
    if (stream->state == STREAM_PARKED) {
        story_explain_gap(stream, stream->request->is_full ? "client" : "budget");
    } else if (stream->state == STREAM_WAITING) {
        story_explain_gap(stream, "moved");
    }
}

void story_queued(const struct stream *stream, uint64_t queued_us, uint64_t now_us)
{
    struct request *request = stream->request;
    count(&request->story, "engine queue", MIN_OF(queued_us, uncounted_us(request, now_us)));
    request->story.at = "prefill";
}

void story_left(const struct stream *stream, const char *why)
{
    struct story *story = &stream->request->story;
    if (stream->choice == 0 && story->attempts_count > 0 && story->attempts[story->attempts_count - 1].left == NULL) {
        story->attempts[story->attempts_count - 1].left = why;
    }
}

void story_placed(const struct stream *stream, const struct fleet_choice *choice, uint64_t now_us)
{
    struct story *story = &stream->request->story;
    if (stream->choice != 0) {
        return;
    }
    story_left(stream, choice == NULL                                           ? "hedged"
                       : stream->copies.prefilled && story->attempts_count == 1 ? "prefilled"
                                                                                : "paused");
    story->attempts_count += story->attempts_count < STORY_ATTEMPTS_MAX;
    struct story_attempt *attempt = &story->attempts[story->attempts_count - 1];
    *attempt =
        (struct story_attempt){.at_us = now_us - stream->request->arrived_us, .running = stream->replica->running};
    (void)format_into(attempt->replica, sizeof(attempt->replica), "%s", stream->replica->name);
    if (choice != NULL) {
        attempt->candidates = choice->candidates;
        attempt->cached_tokens = stream->ids.count - MIN_OF(choice->uncached_tokens, stream->ids.count);
        attempt->expected_ms =
            stream->predicted_s > 0 && stream->predicted_s < 1e6 ? (uint64_t)(stream->predicted_s * 1000) + 1 : 0;
    }
}

void story_failed_over(struct stream *stream, const char *why)
{
    stream->request->story.failovers++;
    story_explain_gap(stream, "failover");
    story_left(stream, why);
}

static const char *why_chosen(const struct story_attempt *attempt, char *out, size_t size)
{
    char among[48] = "the only candidate", expected[48] = "";
    if (attempt->candidates > 1) {
        (void)format_into(among, sizeof(among), "best of %" PRIu64 " candidates", attempt->candidates);
    }
    if (attempt->expected_ms > 0) {
        (void)format_into(expected, sizeof(expected), ", expected TTFT %" PRIu64 " ms", attempt->expected_ms);
    }
    (void)format_into(out, size, "%s: %" PRIu64 " tokens cached, %" PRIu64 " running%s", among, attempt->cached_tokens,
                      attempt->running, expected);
    return attempt->candidates > 0 ? out : "it had the hedged copy";
}

void story_tell(const struct request *request, uint64_t now_us, struct story_room *room,
                struct proto_request_record *out)
{
    struct story *story = &room->story;
    *story = request->story;
    count(story, story->at, uncounted_us(request, now_us));
    for (size_t i = 0; i < story->attempts_count; i++) {
        const struct story_attempt *attempt = &story->attempts[i];
        room->attempts[i] = (struct proto_request_attempt){
            .replica = bytes_of_text(attempt->replica),
            .at_us = attempt->at_us,
            .chosen = bytes_of_text(why_chosen(attempt, room->chosen[i], sizeof(room->chosen[i]))),
            .left = bytes_of_text(attempt->left != NULL ? attempt->left : "")};
    }
    out->waits = story->waits;
    out->waits_count = story->waits_count;
    out->attempts = room->attempts;
    out->attempts_count = story->attempts_count;
    for (size_t i = 0; i < request->streams_count; i++) { /* a gap or a pause may last until its end, or until now */
        const struct stream *stream = request->streams[i];
        const uint64_t until_us = stream->state == STREAM_FINISHED ? stream->since_us : now_us;
        const bool is_paused = stream->queue.is_paused && stream->last_id_us != 0;
        count_gap(story, stream, until_us);
        out->paused_us =
            MAX_OF(out->paused_us, stream->queue.paused_us + (is_paused ? until_us - stream->last_id_us : 0));
    }
    out->gap_us = story->gap_us;
    out->gap_cause = bytes_of_text(story->gap_cause != NULL ? story->gap_cause : "");
    out->failovers = story->failovers;
}
