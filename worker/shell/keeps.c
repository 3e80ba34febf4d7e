/* worker/shell/keeps.c: streams for routers that come when another one is gone: what sched/engine/keep has, joined to what
 * the engine runs.
 *
 * A stream whose router's channel has closed goes on for a while, told to nobody. Whoever asks for it by its name gets what
 * there is, and it stops here: the router submits it like any other that it goes on with. */
#include "worker/shell/shell.h"

void keeps_begin(struct shell *shell, const struct proto_submit *submit, struct bytes frame, uint64_t handle)
{
    if (submit->keep.length == KEEP_NAME_BYTES) {
        if (submit->known_name.length > 0) { /* the other router needs all ids */
            buf_clear(&shell->frame);
            if (proto_encode(&shell->frame, PROTO_SUBMIT, submit, &(struct error){0}) != STATUS_OK) {
                return;
            }
            frame = buf_bytes(&shell->frame);
        }
        /* An engine has one model, so the key of its prefix cache differs only by tenant. */
        const uint64_t tenant = submit->cache_key.length >= sizeof(tenant) ? load_u64le(submit->cache_key.data) : 0;
        keep_begin(&shell->keep, submit->keep.data, tenant, handle, frame,
                   (uint32_t)(submit->ids_count - MIN_OF(submit->ids_count, submit->prompt_tokens)));
    }
}

void keeps_token(struct shell *shell, struct shell_stream *stream, const struct batch_event *event)
{
    const bool goes_on = keep_token(&shell->keep, stream->handle, event->id, stream->router != NULL);
    if (stream->made == 1) {
        keep_cached(&shell->keep, stream->handle, event->cached_tokens);
    }
    if (!goes_on && !stream->cancelled) {
        shell_cancel(shell, stream);
    }
}

void keeps_orphan(struct shell *shell, const struct shell_router *router)
{
    SHELL_FOR_EACH (stream, shell) {
        if (stream->router == router && keep_leave(&shell->keep, stream->handle, loop_now_us(&shell->loop))) {
            credits_disown(&stream->router->credits);
            stream->router = NULL;
            shell->orphans_until_us = loop_now_us(&shell->loop) + KEEP_LEFT_US;
        }
    }
}

/* Whoever had it may still be there: then it was its client that went. */
static void take_away(struct shell *shell, uint64_t handle)
{
    struct shell_stream *stream = map_get_u64(&shell->streams, handle);
    if (stream != NULL && stream->router != NULL) {
        shell_refuse(shell, stream->router, stream->stream, stream->attempt, STATUS_CLOSED,
                     "the client resumed on another router");
        shell_disown(shell, stream);
    } else if (stream != NULL && !stream->cancelled) {
        shell_cancel(shell, stream);
    }
}

void keeps_answer(struct shell *shell, struct shell_router *router, const struct proto_stream_ask *ask)
{
    for (size_t at = 0; at + KEEP_NAME_BYTES <= ask->names.length; at += KEEP_NAME_BYTES) {
        const struct keep_stream *kept = keep_find(&shell->keep, bytes_of(ask->names.data + at, KEEP_NAME_BYTES));
        if (kept == NULL) {
            continue;
        }
        if (!ask->look) {
            take_away(shell, kept->handle);
        }
        const struct proto_stream_kept message = {.ask = ask->ask,
                                                  .name = bytes_of(kept->name, sizeof(kept->name)),
                                                  .submit = bytes_of(kept->submit, kept->submit_length),
                                                  .ids = kept->ids,
                                                  .ids_count = kept->count,
                                                  .told = kept->told,
                                                  .cached_told = kept->cached_told};
        (void)shell_tell(shell, router, PROTO_STREAM_KEPT, &message); /* one that is lost is not here */
    }
    const struct proto_stream_kept all = {.ask = ask->ask};
    (void)shell_tell(shell, router, PROTO_STREAM_KEPT, &all);
}
