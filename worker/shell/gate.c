/* worker/shell/gate.c: submits on their way to the engine's thread: in order, and aside while a suspect runs
 * alone.
 *
 * A suspect was present when engines died. Until it has made ALONE_TOKENS here, or is over, nothing else begins,
 * whichever router sent it: an engine that dies in that time takes nobody new with it. What was promised a place before
 * waits here.
 *
 * A death under a suspect quarantines it, so its router must blame it only while it is the one possible cause.
 *
 *   - It starts when every stream before it has made a token, and a moment after its router was told so. If a crash loses that
 *     message, the router only tries it again. So it does if a cancelled stream may have hung the engine, since it is not told then.
 *   - The others start when its router has confirmed that it has the tokens that clear it, or has connected again.
 *     Without that receipt, they start when the router must have heard nothing for so long that it blames the node. */
#include <string.h>

#include "base/mem.h"
#include "worker/shell/shell.h"

enum {
    ALONE_TOKENS = 16,
    ANNOUNCE_MS = 20,
    ASK_MS = 100,
    RECEIPT_MS = 3500 /* beyond NODE_LOST_US of router_moves.c */
};

enum status gate_pass(struct shell *shell, struct shell_stream *stream, struct command *command)
{
    if (shell->alone != 0) {
        list_push_back(&shell->held, &command->node);
        return STATUS_OK;
    }
    if (stream->alone && !stream->is_announced) {
        shell->alone = stream->handle;
        list_push_front(&shell->held, &command->node);
        loop_timer_start(&shell->gate_timer, 1, ANNOUNCE_MS);
        return STATUS_OK;
    }
    const enum status status = runner_send(&shell->runner, command);
    stream->has_passed = status == STATUS_OK;
    if (status == STATUS_OK && stream->alone)
        shell->alone = stream->handle;
    return status;
}

static bool awaits_receipt(const struct shell *shell)
{
    return shell->asked_router[0] != '\0';
}

static void release(struct shell *shell)
{
    loop_timer_stop(&shell->gate_timer);
    shell->alone = 0;
    shell->asked_router[0] = '\0';
    for (struct list *node; shell->alone == 0 && (node = list_first(&shell->held)) != NULL;) {
        struct error error = {0};
        list_remove(node);
        shell_take_bound(shell, LIST_ENTRY(node, struct command, node), STATUS_OK, &error); /* it may be the next one */
    }
}

static bool all_have_begun(const struct shell *shell)
{
    SHELL_FOR_EACH (stream, shell) {
        if (stream->has_passed && stream->made == 0)
            return false;
    }
    return true;
}

void gate_on_timer(struct loop_timer *timer)
{
    struct shell *shell = timer->context;
    struct shell_stream *stream = map_get_u64(&shell->streams, shell->alone);
    if (awaits_receipt(shell) && ++shell->asks <= RECEIPT_MS / ASK_MS && shell->phase == PROTO_ENGINE_READY) {
        shell_send_loads(shell);
    } else if (stream == NULL || stream->is_announced || stream->cancelled || shell->phase != PROTO_ENGINE_READY) {
        release(shell);
    } else if (all_have_begun(shell)) {
        stream->is_announced = true;
        shell_send_loads(shell);
    }
}

void gate_take_receipt(struct shell *shell, uint64_t number)
{
    if (awaits_receipt(shell) && number == shell->alone)
        release(shell);
}

uint64_t gate_asked(const struct shell *shell, const struct shell_router *router)
{
    return awaits_receipt(shell) && strcmp(router->name, shell->asked_router) == 0 ? shell->alone : 0;
}

/* A router does not blame a request for a death that breaks a later connection. */
void gate_take_attach(struct shell *shell, const struct shell_router *router)
{
    if (gate_asked(shell, router) != 0)
        release(shell);
}

uint64_t gate_isolated(const struct shell *shell, const struct shell_router *router)
{
    const struct shell_stream *stream = shell->alone != 0 ? map_get_u64(&shell->streams, shell->alone) : NULL;
    const bool is_on_trial = stream != NULL && stream->is_announced && !awaits_receipt(shell) && !shell->may_hang;
    return is_on_trial && stream->router == router ? 2 + stream->stream : 1;
}

void gate_note(struct shell *shell, const struct shell_stream *stream, bool is_over)
{
    shell->may_hang = is_over && (shell->may_hang || (stream->cancelled && stream->has_passed));
    if (shell->alone != stream->handle || awaits_receipt(shell) || !(is_over || stream->made == ALONE_TOKENS))
        return;
    if (stream->has_passed && stream->router != NULL && stream->router->sends_receipts) {
        memcpy(shell->asked_router, stream->router->name, sizeof(shell->asked_router));
        shell->asks = 0;
        loop_timer_start(&shell->gate_timer, 1, ASK_MS);
    } else {
        loop_timer_start(&shell->gate_timer, ANNOUNCE_MS, 0);
    }
}

void gate_forget(struct shell *shell)
{
    LIST_FOR_EACH (node, &shell->held) {
        list_remove(node);
        command_free(LIST_ENTRY(node, struct command, node));
    }
}
