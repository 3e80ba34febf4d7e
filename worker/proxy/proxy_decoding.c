/* None: see proxy_decoding.h. */
#include "worker/proxy/proxy_decoding.h"

#include "worker/proxy/proxy_costs.h"

enum {
    FIRST_TOKENS_MIN = 2, /* that start the clock */
    CANARY_TOKENS = 2,
    BUSY_TIMES = 2 /* the published time of the steps leaves out the work between them */
};

static bool is_our_canary(const struct entry *entry)
{
    const struct batch_request *request = &entry->stream.request.stream;
    return request->handle == CANARY && request->max_tokens == CANARY_TOKENS;
}

static bool answers_whole(const struct proxy *proxy)
{
    return proxy->target->task == PASSED_TRANSCRIPTION;
}

void proxy_decoding_note_ids(struct proxy *proxy, const struct entry *entry)
{
    struct proxy_decoding *decoding = &proxy->decoding;
    const bool has_decoded =
        answers_whole(proxy) || entry->stream.request.stream.ids_count > entry->stream.call.from + 1;
    const bool is_request = entry->stream.request.stream.handle != CANARY;
    decoding->first_tokens = has_decoded ? 0 : decoding->first_tokens + is_request;
    if (has_decoded || is_our_canary(entry)) {
        decoding->stalled_us = 0;
    }
}

static bool times_its_steps(const struct proxy *proxy)
{
    return proxy->decoding.busy_s > 0;
}

static void count_prompts(struct proxy_decoding *decoding, const struct server_load *load)
{
    decoding->first_tokens += load->of[SERVER_COMPUTED_TOKENS] > decoding->computed_tokens;
    decoding->computed_tokens = load->of[SERVER_COMPUTED_TOKENS];
}

/* A counter that the server does not publish is NAN, which differs at each look, so such a server never seems to hang. */
static void follow_counters(struct proxy_decoding *decoding, const struct server_load *load)
{
    const double decoded_tokens = load->of[SERVER_OUTPUT_TOKENS] - load->first_tokens;
    count_prompts(decoding, load);
    if (decoded_tokens != decoding->decoded_tokens) {
        decoding->first_tokens = decoding->stalled_us = 0;
    }
    decoding->decoded_tokens = decoded_tokens;
}

/* The time that the server says it has spent in steps is taken off the clock. That also covers other clients' prompts. */
void proxy_decoding_note_load(struct proxy *proxy)
{
    struct proxy_decoding *decoding = &proxy->decoding;
    double busy_s = 0;
    for (size_t rank = 0; rank < SERVER_RANKS_MAX; rank++) {
        busy_s += fmax(proxy->target->facts.load.busy_s[rank], 0);
    }
    const double excused_us = fmax(BUSY_TIMES * (busy_s - decoding->busy_s) * 1e6, 0);
    decoding->stalled_us -= (uint64_t)fmin(excused_us, (double)decoding->stalled_us);
    decoding->busy_s = busy_s;
    if (answers_whole(proxy)) {
        follow_counters(decoding, &proxy->target->facts.load);
    } else if (times_its_steps(proxy)) {
        count_prompts(decoding, &proxy->target->facts.load);
    }
}

static uint32_t count_begun_streams(const struct proxy *proxy)
{
    uint32_t count = 0;
    LIST_FOR_EACH (node, &proxy->sent) {
        count += entry_of(node)->intake.state == INTAKE_DECODING && entry_of(node)->stream.held_end == NULL;
    }
    return count;
}

/* An open prompt only waits if the server says so, or if the streams that have begun hold all of its slots. */
static bool computes_prompt(const struct proxy *proxy, uint32_t begun)
{
    if (list_empty(&proxy->intake.prompts) || proxy->intake.is_full) {
        return false;
    }
    return !proxy_knows_intake(proxy) || begun < proxy_known_slots(proxy);
}

static bool should_decode(const struct proxy *proxy)
{
    const struct intake *intake = &proxy->intake;
    const bool runs_streams = !list_empty(&proxy->sent) && proxy->target->facts.load.of[SERVER_RUNNING] > 0;
    if (answers_whole(proxy)) {
        return runs_streams;
    }
    const uint32_t begun = count_begun_streams(proxy);
    const bool has_only_answers = begun > 0 && !computes_prompt(proxy, begun);
    if (!has_only_answers && !(times_its_steps(proxy) && runs_streams)) {
        return false;
    }
    if (intake->paused > 0 || (intake->others > 0 && intake->speed.last.of[SERVER_WAITING] > 0)) {
        return false; /* it has preempted our streams, or may have */
    }
    return !proxy->config.is_attached || proxy_knows_intake(proxy); /* other clients' work would be invisible */
}

/* Its first token may be held back like any other. It has begun all the same if the server has had it for long, and nothing waits. */
static bool has_canary_begun(const struct proxy *proxy)
{
    const struct entry *canary = map_get_u64(&proxy->by_handle, CANARY);
    if (canary == NULL || !is_our_canary(canary) || canary->intake.state == INTAKE_OUTSIDE) {
        return false;
    }
    const bool is_overdue = proxy->now_us >= canary->intake.sent_us + proxy->config.stall_us / 2;
    return canary->intake.state == INTAKE_DECODING ||
           (times_its_steps(proxy) && is_overdue && proxy->target->facts.load.of[SERVER_WAITING] == 0);
}

bool proxy_decoding_watch(struct proxy *proxy, uint64_t passed_us)
{
    struct proxy_decoding *decoding = &proxy->decoding;
    if (decoding->first_tokens < FIRST_TOKENS_MIN || !should_decode(proxy)) {
        return true;
    }
    decoding->stalled_us += passed_us;
    if (has_canary_begun(proxy) || answers_whole(proxy)) {
        return decoding->stalled_us < proxy->config.stall_us;
    }
    if (decoding->stalled_us >= proxy->config.stall_us / 4) {
        proxy_send_canary(proxy, CANARY_TOKENS);
    }
    return true;
}
