/* proxy_habits: see proxy_habits.h. */
#include "worker/proxy/proxy_habits.h"

#include <string.h>

#include "base/check.h"
#include "worker/proxy/proxy_costs.h"

#define STALLED_STEPS_LEAST 3.0
#define STALLED_STEPS_MOST  30.0 /* a step that is all waste then costs 3 % of the server's time */
#define STEP_WAIT_S         1.0
#define LATELY_FULL_S       30.0
#define ADAPTER_WAIT_S      30.0

/* vLLM defers an adapter's prompts for as long as streams of the running adapters keep coming. A change of
 * adapters leaves slots empty while their streams end, so it is put off for longer than other turns. */
bool proxy_would_starve_adapter(const struct proxy *proxy, const struct entry *entry)
{
    const struct engine_request *own = &entry->stream.request;
    if (proxy->intake.deferred_streams == 0 || own->adapter_path == NULL) {
        return false;
    }
    LIST_FOR_EACH (node, &proxy->sent) {
        const struct entry *other = entry_of(node);
        if (other->intake.is_deferred && other->seat.claim.tier <= entry->seat.claim.tier &&
            other->seat.served_s + ADAPTER_WAIT_S < entry->seat.served_s) {
            return memcmp(other->stream.request.adapter, own->adapter, sizeof(own->adapter)) != 0;
        }
    }
    return false;
}

/* For how long prompts may keep the answers waiting. A step for the answers wastes the part of the batch that is empty. */
static double stall_limit_s(const struct proxy *proxy, const struct cost_model *cost)
{
    const double slots = (double)proxy->intake.decoding_streams / MAX_OF(proxy_known_slots(proxy), 1U);
    const double wasted = 1 - fmax(slots, proxy->intake.speed.last.of[SERVER_KV_USAGE]);
    return cost->base_s * fmax(wasted * STALLED_STEPS_MOST, STALLED_STEPS_LEAST);
}

/* SGLang decodes only while it can compute no prompt. On its own, it does so once it is full, and between long prompts. shoal
 * would take those steps from the answers: the account lets prompts pass the one that finds no room, and routers fill every pause.
 * A prompt that is sent after all open prompts have ended arrives during a step for the answers. */
bool proxy_would_stall_answers(const struct proxy *proxy, const struct entry *entry)
{
    const struct intake *intake = &proxy->intake;
    const struct speed *speed = &intake->speed;
    if (!speed->prefills_first || speed->uses_counters || intake->decoding_streams == 0 || speed->last.ranks > 1) {
        return false;
    }
    const struct cost_model cost = intake_cost(intake);
    const bool was_full = proxy->full_until_s > 0 && proxy->account.now_s <= proxy->full_until_s + LATELY_FULL_S;
    if (!was_full && cost.token_s * entry->intake.tokens < STALLED_STEPS_MOST * cost.base_s) {
        return false;
    }
    struct batch_load ahead = {0};
    LIST_FOR_EACH (node, &intake->prompts) {
        const struct intake_stream *prompt = LIST_ENTRY(node, struct intake_stream, node);
        if (prompt->priority <= entry->stream.request.stream.priority) {
            intake_count(intake, prompt, 0, &ahead);
        }
    }
    const double stalled_s = (double)(proxy->now_us - MAX_OF(speed->stepped_us, intake->emptied_us)) / 1e6;
    const double left_s = stall_limit_s(proxy, &cost) - stalled_s;
    if (ahead.queued_tokens == 0) { /* a prompt that was cancelled is still computed to the end of its step */
        return left_s < 0 && left_s > -STEP_WAIT_S;
    }
    return cost.token_s * (double)(ahead.queued_tokens + entry->intake.tokens) > left_s;
}
