/* coordinator/shell/limits.c: what routers ask for their shares of limits, on its way to the core and back. */
#include "coordinator/accounting/limits.h"

#include "base/log.h"
#include "base/metrics/garbage.h"
#include "coordinator/shell/shell.h"

void shell_lead_limits(struct shell *shell, uint64_t term)
{
    size_t routers = 0;
    for (size_t i = 0; i < shell->members.count; i++) {
        routers += shell->members.list[i].role == MEMBER_ROUTER;
    }
    limits_lead(&shell->limits, shell->leading, term, routers, loop_now_us(&shell->loop));
}

void shell_take_limits(struct shell *shell, const struct member *from, uint64_t channel,
                       const struct proto_limit_ask *ask)
{
    struct buf frame;
    if (!bytes_equal(ask->router, bytes_of_text(from->name))) {
        GARBAGE_DROP(GARBAGE_MESSAGE, "shell", "limits_refused", "from=%s reason=name", from->name);
        return;
    }
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (limits_answer(&shell->limits, &shell->fsm, ask, loop_now_us(&shell->loop), &frame) &&
        bus_server_send(shell->server, channel, buf_bytes(&frame)) != STATUS_OK) {
        LOG_D("shell", "answer_unsent", "channel=%llu", (unsigned long long)channel); /* it asks again */
    }
    buf_free(&frame);
}
