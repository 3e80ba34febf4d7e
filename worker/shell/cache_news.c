/* worker/shell/cache_news.c: what routers hear of the prefix cache: events, numbered for each router, and snapshots.
 * A message that is lost leaves a gap, and the router asks for a snapshot. */
#include "base/check.h"
#include "worker/shell/shell.h"

enum { SNAPSHOT_PART_HASHES = 32768, EVENT_HASHES_MAX = 32768 };

static void send_hashes(struct shell *shell, struct shell_router *router, struct bytes stored, struct bytes removed)
{
    const struct proto_kv_events message = {.epoch = (uint64_t)shell->options.epoch,
                                            .generation = shell->incarnation,
                                            .sequence = ++router->kv_sequence,
                                            .stored = stored,
                                            .removed = removed};
    (void)shell_tell(shell, router, PROTO_KV_EVENTS, &message);
}

void shell_send_held_events(struct shell *shell, struct shell_router *router)
{
    if (router->quiet.blocks.count == 0)
        return;
    struct buf stored, removed;
    buf_init(&stored, PROTO_FRAME_BYTES_MAX);
    buf_init(&removed, PROTO_FRAME_BYTES_MAX);
    quiet_release(&router->quiet, &stored, &removed);
    send_hashes(shell, router, buf_bytes(&stored), buf_bytes(&removed));
    buf_free(&stored);
    buf_free(&removed);
}

/* Runs of one kind: a router applies a message's two lists in no stated order, and a block may go and come back within
 * a step. */
static void send_kv_run(struct shell *shell, const struct kv_event *events, size_t count)
{
    struct buf hashes;
    buf_init(&hashes, PROTO_FRAME_BYTES_MAX);
    for (size_t i = 0; i < count; i++)
        buf_append(&hashes, events[i].hash, 16);
    const struct bytes run = buf_bytes(&hashes), none = {0};
    SHELL_FOR_EACH (router, shell) {
        if (router->attached && !quiet_hold(&router->quiet, events, count)) {
            shell_send_held_events(shell, router);
            send_hashes(shell, router, events[0].stored ? run : none, events[0].stored ? none : run);
        }
    }
    buf_free(&hashes);
}

void shell_send_kv_events(struct shell *shell, const struct report *report)
{
    for (size_t from = 0, to; from < report->kv_events_count; from = to) {
        for (to = from + 1; to < report->kv_events_count && to - from < EVENT_HASHES_MAX &&
                            report->kv_events[to].stored == report->kv_events[from].stored;)
            to++;
        send_kv_run(shell, report->kv_events + from, to - from);
    }
}

void shell_take_snapshot(struct shell *shell, const struct report *report)
{
    struct shell_router *router = map_get_u64(&shell->routers, report->handle);
    if (router == NULL)
        return;
    shell_send_held_events(shell, router);
    size_t parts = (report->hashes_count + SNAPSHOT_PART_HASHES - 1) / SNAPSHOT_PART_HASHES;
    parts = MAX_OF(parts, 1U);
    for (size_t part = 0; part < parts; part++) {
        size_t from = part * SNAPSHOT_PART_HASHES;
        size_t count = MIN_OF(report->hashes_count - from, (size_t)SNAPSHOT_PART_HASHES);
        const struct proto_kv_snapshot snapshot = {.epoch = (uint64_t)shell->options.epoch,
                                                   .generation = shell->incarnation,
                                                   .sequence = router->kv_sequence,
                                                   .part = part,
                                                   .parts = parts,
                                                   .hashes = bytes_of(report->hashes + from, 16 * count)};
        if (!shell_tell(shell, router, PROTO_KV_SNAPSHOT, &snapshot))
            return; /* the router asks again */
    }
}
