/* worker/proxy/proxy_state.c: see proxy_state.h. */
#include "worker/proxy/proxy_state.h"

#include "base/mem.h"
#include "proto/foreign/quotation.h"
#include "sched/waiting.h"

void proxy_guess_prefix(struct proxy *proxy, struct entry *entry)
{
    const struct batch_request *known = &entry->stream.request.stream;
    const size_t cached = mirror_cached_tokens(proxy->mirror, known->cache_key, known->ids, known->ids_count);
    entry->found_tokens = (uint32_t)cached;
    entry->found_us = proxy->now_us;
    intake_find(&entry->intake, known->ids_count,
                MAX_OF(entry->found_tokens + entry->pulled_tokens, entry->kept_tokens));
}

bool proxy_has_kv_events(const struct proxy *proxy)
{
    return (proxy->target->kind->features & KIND_KV_EVENTS) && !proxy->config.is_attached &&
           !proxy->config.lacks_events && proxy->target->facts.block_tokens % KV_BLOCK_TOKENS == 0 &&
           proxy->events_fault.status == STATUS_OK;
}

uint64_t proxy_open_call(struct proxy *proxy, enum proxy_purpose purpose, const char *path, int data_rank)
{
    CHECK(!proxy->body.overflow); /* a context's ids, its images and a grammar are less */
    *ARRAY_PUSH(&proxy->actions) = (struct proxy_action){.kind = PROXY_OPEN,
                                                         .call = ++proxy->calls,
                                                         .path = path,
                                                         .body = proxy->body,
                                                         .data_rank = data_rank,
                                                         .purpose = purpose};
    buf_init(&proxy->body, proxy->body.max);
    return proxy->calls;
}

void proxy_close_call(struct proxy *proxy, uint64_t *call, bool is_finished)
{
    if (*call != 0) {
        *ARRAY_PUSH(&proxy->actions) =
            (struct proxy_action){.kind = PROXY_CLOSE, .call = *call, .is_finished = is_finished};
    }
    *call = 0;
}

void proxy_close_entry_call(struct proxy *proxy, struct entry *entry)
{
    if (entry->call != 0) {
        CHECK(map_remove_u64(&proxy->by_call, entry->call) == entry);
    }
    proxy_close_call(proxy, &entry->call, entry->stream.call.is_finished);
    answer_free(&entry->answer);
}

void proxy_withdraw(struct proxy *proxy, struct entry *entry)
{
    proxy_close_entry_call(proxy, entry);
    intake_left(&proxy->intake, &entry->intake, proxy->now_us);
    list_remove(&entry->node);
}

void proxy_forget(struct proxy *proxy, struct entry *entry)
{
    proxy_withdraw(proxy, entry);
    fair_leave(&entry->seat);
    CHECK(map_remove_u64(&proxy->by_handle, entry->stream.request.stream.handle) == entry);
    proxy->uploads_bytes -= entry->stream.extras.bytes;
    proxy_stream_free(&entry->stream);
    mem_free(entry);
}

void proxy_wait(struct proxy *proxy, struct entry *entry)
{
    const struct cost_model cost = rating_model(&proxy->intake.speed.rating, 1);
    proxy_guess_prefix(proxy, entry);
    entry->seat.cost_s = cost_prefill_s(&cost, entry->intake.cached_tokens, entry->intake.tokens);
    waiting_set_prefill(&entry->seat, entry->seat.cost_s);
    fair_set(&entry->seat, FAIR_WAITS, entry->stream.request.stream.ids_count + entry->stream.image_tokens);
    list_push_back(&proxy->waiting, &entry->node);
}

void proxy_enqueue(struct proxy *proxy, const struct engine_request *request, const struct request_extras *extras)
{
    struct list *results = request->stream.handle == CANARY ? &proxy->canary_results : &proxy->results;
    struct entry *entry = mem_new(struct entry);
    proxy_stream_init(&entry->stream, proxy->target, request, extras, results);
    entry->stream.abilities =
        proxy->path->abilities(&entry->stream) | (request->stream.claim.pauses ? PROXY_CAN_PAUSE : 0);
    proxy->may_hold_flex |= !proxy->target->embeds && !(entry->stream.abilities & PROXY_CAN_RESUME);
    proxy->uploads_bytes += extras->bytes;
    entry->stream.data_rank = PROXY_ANY_RANK;
    entry->priority = request->stream.priority;
    entry->seat = (struct fair_seat){.claim = request->stream.claim};
    waiting_enter(&proxy->account, &entry->seat, entry->priority, request->stream.handle);
    proxy_wait(proxy, entry);
    CHECK(map_put_u64(&proxy->by_handle, request->stream.handle, entry) == STATUS_OK);
}

/* A canary for several tokens has half of the sentence, since a whole one may be answered by the end token alone.
 *
 * On a GPU, SGLang compiles its sampler for minutes when the first unseeded request has top_p or top_k. So the canary before `ready` has them, where
 * only the start limit applies. Its values leave only the likeliest token. It has no min_p, which vLLM refuses beside speculation. */
void proxy_send_canary(struct proxy *proxy, uint32_t tokens)
{
    const bool warms_sampler = proxy->phase == PROXY_WARMING;
    const struct plan_sampling greedy = {.top_p = 1};
    const struct plan_sampling drawn = {.temperature = 1, .top_p = 0.01F, .top_k = 2};
    const struct ids *probe = &proxy->target->probe;
    const uint32_t whole = (uint32_t)MIN_OF(probe->count, (size_t)proxy->info.context_tokens - 1);
    const uint32_t count = tokens > 1 ? (whole + 1) / 2 : whole;
    const struct engine_request request = {.stream = {.handle = CANARY,
                                                      .ids = probe->data,
                                                      .ids_count = count,
                                                      .prompt_tokens = count,
                                                      .max_tokens = tokens},
                                           .sampling = warms_sampler ? drawn : greedy,
                                           .is_unseeded = warms_sampler};
    if (map_get_u64(&proxy->by_handle, CANARY) == NULL) {
        proxy->canary_us = proxy->now_us;
        proxy_enqueue(proxy, &request, &(struct request_extras){0});
    }
}

void proxy_report_fault(struct proxy *proxy, struct entry *entry)
{
    proxy_stream_finish(&entry->stream, BATCH_FINISH_CANCELLED)->error = mem_dup(&entry->fault, sizeof(entry->fault));
    proxy_forget(proxy, entry);
}

void proxy_fail_stream(struct proxy *proxy, struct entry *entry, const struct error *error)
{
    (void)error_set(&entry->fault, error->status, QUOTATION_OF_ENGINE "%.400s", proxy->target->kind->name, error->text);
    if (proxy_is_refusal(error)) {
        proxy_report_fault(proxy, entry);
        return;
    }
    proxy_withdraw(proxy, entry);
    fair_leave(&entry->seat);
    list_push_back(&proxy->faulted, &entry->node);
    entry->since_us = proxy->now_us;
}
