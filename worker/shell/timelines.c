/* worker/shell/timelines.c: operators' questions about what the engine's threads do. Whoever asked for a recording comes
 * again until it is over, and then fetches it, thread by thread and part by part. */
#include <inttypes.h>

#include "base/check.h"
#include "base/log.h"
#include "base/metrics/garbage.h"
#include "worker/engine/threads/pool.h"
#include "worker/engine/threads/timeline.h"
#include "worker/shell/shell.h"

enum { PART_MARKS = 16384, MARK_BYTES = 16, ARENA_BYTES_MAX = 1 << 20 };

static unsigned threads_of(const struct shell *shell)
{
    return shell->options.threads > 0 ? (unsigned)shell->options.threads : pool_cores();
}

void shell_end_timeline(struct shell *shell)
{
    if (timeline_is_on() && loop_now_us(&shell->loop) >= shell->timeline_until_us) {
        timeline_end();
        LOG_I("engine", "timeline_recorded", "replica=%s", shell->options.replica);
    }
}

static bool begin(struct shell *shell, uint64_t record_ms)
{
    if (record_ms == 0 || timeline_is_on())
        return false;
    shell->timeline_until_us = loop_now_us(&shell->loop) + record_ms * 1000;
    timeline_begin(threads_of(shell));
    return true;
}

static struct bytes write_marks(struct buf *out, const struct timeline_mark *marks, size_t count)
{
    uint8_t *to = buf_reserve(out, count * MARK_BYTES);
    CHECK(to != NULL);
    for (size_t i = 0; i < count; i++, to += MARK_BYTES) {
        store_u64le(to, marks[i].at_ns);
        store_u32le(to + 8, marks[i].step);
        store_u16le(to + 12, marks[i].layer);
        store_u16le(to + 14, marks[i].what);
    }
    out->length += count * MARK_BYTES;
    return buf_bytes(out);
}

static void take_ask(struct shell *shell, uint64_t channel, const struct proto_timeline_ask *ask)
{
    struct buf marks;
    struct error error = {0};
    struct proto_timeline answer = {.thread = ask->thread, .from = ask->from, .threads = threads_of(shell)};
    buf_init(&marks, PART_MARKS * MARK_BYTES);
    shell_end_timeline(shell);
    answer.began = begin(shell, ask->record_ms);
    answer.recording = timeline_is_on();
    if (!answer.recording) {
        size_t count;
        const struct timeline_mark *all = timeline_marks((unsigned)ask->thread, &count);
        const size_t from = MIN_OF(ask->from, (uint64_t)count);
        answer.count = count;
        if (from < count)
            answer.marks = write_marks(&marks, all + from, MIN_OF(count - from, (size_t)PART_MARKS));
    }
    buf_clear(&shell->frame);
    if (proto_encode(&shell->frame, PROTO_TIMELINE, &answer, &error) != STATUS_OK ||
        bus_server_send(shell->server, channel, buf_bytes(&shell->frame)) != STATUS_OK)
        LOG_W("engine", "timeline_unsent", "detail=%s", log_quoted(error.text)); /* it is asked for again */
    buf_free(&marks);
}

/* Operators look; only routers have streams. */
bool shell_hear_operator(struct shell *shell, const struct bus_peer *peer, struct bytes frame)
{
    const struct member *member = members_by_key(&shell->members, peer->public_key);
    if (member == NULL || member->role != MEMBER_OPERATOR)
        return false;
    struct arena arena;
    struct proto_message message;
    struct error error = {0};
    arena_init(&arena, ARENA_BYTES_MAX);
    enum status status = proto_decode(frame, &arena, &message, &error);
    if (status == STATUS_OK && message.opcode == PROTO_TIMELINE_ASK)
        take_ask(shell, peer->channel, &message.any.timeline_ask);
    else if (status == STATUS_OK)
        status = error_set(&error, STATUS_DENIED, "%s is not for operators", proto_opcode_name(message.opcode));
    if (status != STATUS_OK)
        GARBAGE_DROP(GARBAGE_FRAME, "engine", "frame_refused", "channel=%" PRIu64 " detail=%s", peer->channel,
                     log_quoted(error.text));
    arena_free(&arena);
    return true;
}
