/* proxy_costs: see proxy_costs.h. */
#include "worker/proxy/proxy_costs.h"

#include <string.h>

#include "base/check.h"
#include "sched/waiting.h"
#include "worker/kinds/policy.h"
#include "worker/proxy/proxy_ranks.h"

enum { ALIKE_TOKENS = 256, EVICTION_LOOKS_MAX = 8, GROUP_TOKENS = 16, UNTOLD_SLOTS_TIMES = 4 };

/* Without events, only the server knows which of the holder's blocks it lacks. Each rank of the holder lends at a port of its own. */
static void pull_unseen(struct proxy *proxy, struct entry *entry)
{
    struct proxy_stream *stream = &entry->stream;
    if (proxy->config.peers != NULL && stream->extras.holder != NULL &&
        stream->extras.held_tokens >= PROXY_HOME_TOKENS) {
        stream->source = peers_choose(proxy->config.peers, stream->extras.holder, stream->extras.held_tokens, false);
        stream->source.port =
            (uint16_t)(stream->source.port != 0 ? stream->source.port + proxy_ranks_home(proxy, entry) : 0);
    }
}

/* The server tells only how many requests wait. Those are taken to be the deferred prompts, and the newest of the others. */
static void note_queued(struct proxy *proxy)
{
    const struct intake *intake = &proxy->intake;
    double left = proxy->target->facts.load.of[SERVER_WAITING] - intake->paused - intake->deferred_streams;
    for (struct list *node = proxy->sent.prev; node != &proxy->sent; node = node->prev) {
        struct entry *entry = entry_of(node);
        const bool was_open = entry->intake.state == INTAKE_PROMPT && entry->intake.sent_us < proxy->asked_us;
        if (was_open && (entry->intake.is_deferred || left >= 1)) {
            entry->stream.begun_us = proxy->asked_us;
            left -= !entry->intake.is_deferred;
        }
    }
}

void proxy_note_load(struct proxy *proxy, bool has_stepped)
{
    proxy->intake.prefill_step_tokens = proxy->target->facts.prefill_step_tokens;
    intake_tick(&proxy->intake, proxy->now_us);
    intake_published(&proxy->intake, &proxy->target->facts.load, has_stepped, proxy->asked_us);
    note_queued(proxy);
    unsigned looks = 0;
    LIST_FOR_EACH (node, &proxy->intake.prompts) {
        if (looks++ < EVICTION_LOOKS_MAX) {
            proxy_guess_prefix(proxy, LIST_ENTRY(node, struct entry, intake.node));
        }
    }
}

/* Makes the guess that stands unless the server tells its count for the first call: what the mirror has, and what a holder lends. */
void proxy_find_prefix(struct proxy *proxy, struct entry *entry)
{
    struct proxy_stream *stream = &entry->stream;
    const struct batch_request *known = &stream->request.stream;
    if (entry->found_us != proxy->now_us) {
        proxy_guess_prefix(proxy, entry);
    }
    if (entry->first_end > 0) { /* it goes on after a pause, and finds what it has computed itself */
        entry->intake.is_untimed = true;
        return;
    }
    if (proxy->ranks_count > 0 && (known->handle != CANARY || stream->data_rank == PROXY_ANY_RANK)) {
        proxy_ranks_choose(proxy, entry, proxy_known_slots(proxy));
    }
    stream->cached_tokens = entry->intake.cached_tokens;
    stream->is_guess_from_events = proxy_has_kv_events(proxy);
    if (!stream->is_guess_from_events) {
        pull_unseen(proxy, entry);
        return;
    }
    stream->cached_tokens = entry->found_tokens;
    const uint32_t held =
        (uint32_t)mirror_whole_blocks(proxy->mirror, MIN_OF(stream->extras.held_tokens, known->ids_count - 1));
    const uint32_t more = held - MIN_OF(stream->cached_tokens, held);
    const bool has_images = stream->extras.bytes > 0; /* which the holder's count leaves out */
    if (proxy->config.peers != NULL && stream->extras.holder != NULL && (more > 0 || has_images)) {
        stream->source = peers_choose(proxy->config.peers, stream->extras.holder, has_images ? UINT32_MAX : more,
                                      proxy_stream_made(stream) > 0);
        stream->source.tokens = has_images ? 0 : held;
        entry->pulled_tokens = stream->source.port != 0 ? more : 0;
        stream->cached_tokens += entry->pulled_tokens;
        intake_find(&entry->intake, known->ids_count, stream->cached_tokens);
    }
}

/* Where events don't tell, the server is thought to keep what it has computed. */
static void guess_cached(struct proxy *proxy, const struct proxy_stream *stream, uint32_t new_tokens)
{
    const struct batch_request *known = &stream->request.stream;
    if (proxy_has_kv_events(proxy) ||
        proxy->events_fault.status != STATUS_OK) { /* its mirror is larger than its cache */
        mirror_age_guesses(proxy->mirror, new_tokens, proxy_cache_tokens(proxy));
    } else { /* vLLM tells the size of its host tier only after its first step */
        mirror_limit_guesses(proxy->mirror, proxy_cache_tokens(proxy) / KV_BLOCK_TOKENS);
    }
    if (proxy->target->caches && (!proxy_has_kv_events(proxy) || stream->extras.bytes > 0) && !proxy->target->embeds &&
        known->handle != CANARY) {
        mirror_guess(proxy->mirror, known->cache_key, known->ids, known->ids_count - 1, stream->image_tokens,
                     stream->data_rank != PROXY_ANY_RANK ? 1ULL << stream->data_rank : 0);
    }
}

static void add_to_batch(struct proxy_batch *batch, const struct entry *entry)
{
    const uint64_t tokens = entry->stream.request.stream.ids_count + entry->stream.image_tokens;
    batch->beside += MIN_OF(tokens, batch->all - batch->beside);
    batch->all += tokens;
}

struct proxy_batch proxy_batch(const struct proxy *proxy, const struct entry *more)
{
    struct proxy_batch batch = {0};
    LIST_FOR_EACH (node, &proxy->sent) {
        add_to_batch(&batch, entry_of(node));
    }
    if (more != NULL) {
        add_to_batch(&batch, more);
    }
    return batch;
}

/* Only a server with counters can be rated without single ids. A grammar that begins later must replace the call at once. */
static uint32_t group_tokens(const struct proxy *proxy, const struct proxy_stream *stream)
{
    const struct engine_request *request = &stream->request;
    const bool awaits_trigger = request->binding != NULL && binding_state(request->binding) == NULL;
    const bool is_offered = (proxy->target->kind->features & KIND_GROUPS) && speed_has_counters(&proxy->intake.speed);
    if (!stream->extras.takes_groups || !is_offered || awaits_trigger || request->stream.max_tokens == 1) {
        return 1;
    }
    return (uint32_t)fmin(PROXY_GROUP_S / proxy->intake.speed.rating.prices_s[RATING_STEPS], GROUP_TOKENS);
}

/* Up to where the other prompt goes on alike from `from`, in whole blocks and without the last id. */
static uint32_t alike_until(const struct batch_request *own, const struct batch_request *other, uint32_t from)
{
    const uint32_t end = MIN_OF(own->ids_count - 1, other->ids_count);
    uint32_t at = from;
    if (memcmp(own->cache_key, other->cache_key, sizeof(own->cache_key)) != 0) {
        return from;
    }
    while (at + KV_BLOCK_TOKENS <= end &&
           memcmp(own->ids + at, other->ids + at, KV_BLOCK_TOKENS * sizeof(*own->ids)) == 0) {
        at += KV_BLOCK_TOKENS;
    }
    return at == from || memcmp(own->ids, other->ids, from * sizeof(*own->ids)) == 0 ? at : from;
}

/* The longest prefix that it has in the cache or in one of the last open prompts, whose blocks the mirror does not have yet. */
static uint32_t shared_tokens(const struct proxy *proxy, const struct entry *entry)
{
    uint32_t shared = entry->intake.cached_tokens;
    struct list *node = proxy->intake.prompts.prev;
    for (unsigned looks = 0; looks < EVICTION_LOOKS_MAX && node != &proxy->intake.prompts; looks++, node = node->prev) {
        const struct proxy_stream *other = &LIST_ENTRY(node, struct entry, intake.node)->stream;
        if (other->data_rank == entry->stream.data_rank) {
            shared = alike_until(&entry->stream.request.stream, &other->request.stream, shared);
        }
    }
    return shared;
}

void proxy_note_sent(struct proxy *proxy, struct entry *entry)
{
    const uint32_t shared = proxy->target->caches ? shared_tokens(proxy, entry) : 0;
    entry->shares_prompt = shared >= entry->intake.cached_tokens + ALIKE_TOKENS;
    if (entry->first_end == 0) {
        const uint32_t whole = proxy->target->embeds ? 0 : (uint32_t)mirror_whole_blocks(proxy->mirror, shared);
        entry->stream.cached_tokens = MAX_OF(entry->stream.cached_tokens, whole);
    }
    if (entry->first_end == 0 && !entry->stream.was_taken_back) {
        entry->stream.first_guess = entry->stream.guessed_tokens = entry->stream.cached_tokens;
    }
    entry->intake.has_adapter = entry->stream.request.adapter_path != NULL;
    intake_sent(&proxy->intake, &entry->intake, proxy->now_us);
    entry->stream.group_tokens = group_tokens(proxy, &entry->stream);
    if (entry->stream.group_tokens > 1) {
        intake_groups(&proxy->intake, &entry->intake);
    }
    const struct proxy_batch batch = proxy_batch(proxy, NULL);
    entry->batch_tokens = batch.all;
    if (batch.all > proxy->survived_tokens && batch.beside > 0) {
        proxy->fatal_tokens = batch.beside;
        proxy->fatal_handle = entry->stream.request.stream.handle;
    }
}

/* What the first id took beyond one step that computed the prompt counts as its pull, once any prompt has been timed. */
void proxy_note_first_ids(struct proxy *proxy, struct entry *entry)
{
    const struct proxy_stream *stream = &entry->stream;
    const struct cost_model cost = intake_cost(&proxy->intake);
    const uint32_t tokens = proxy_stream_uncached(stream, stream->call.from);
    const double took_s = (double)(proxy->now_us - entry->intake.sent_us) / 1e6;
    const bool is_timed = entry->had_no_queue && proxy->phase == PROXY_SERVING && stream->extras.bytes == 0;
    entry->first_end = stream->request.stream.ids_count;
    proxy->survived_tokens = MAX_OF(proxy->survived_tokens, MIN_OF(entry->batch_tokens, proxy_batch(proxy, NULL).all));
    proxy->fatal_tokens = entry->stream.request.stream.handle == proxy->fatal_handle ? 0 : proxy->fatal_tokens;
    if (stream->was_told_cached || stream->extras.bytes > 0) {
        entry->intake.cached_tokens = stream->cached_tokens;
        entry->intake.tokens = tokens;
    }
    entry->intake.is_untimed = proxy->phase != PROXY_SERVING || stream->source.port != 0;
    if (entry->shares_prompt && !stream->was_told_cached) {
        intake_tick(&proxy->intake, proxy->now_us); /* which ends an earlier sample */
        speed_doubt_ids(&proxy->intake.speed);
    }
    entry->intake.has_unrated_work = stream->request.binding != NULL || stream->extras.has_media;
    if (is_timed && entry->pulled_tokens > 0 && proxy->intake.speed.prompt_samples > 0) {
        const uint32_t from = stream->cached_tokens - MIN_OF(entry->pulled_tokens, stream->cached_tokens);
        const double pull_s = took_s - cost.base_s - cost_prefill_s(&cost, stream->cached_tokens, tokens);
        peers_measure(proxy->config.peers, entry->pulled_tokens,
                      pull_s / cost_prefill_s(&cost, from, entry->pulled_tokens));
    }
    if (stream->source.port != 0 && stream->request.stream.handle != CANARY) {
        proxy->config.peers->pulls_uncounted++;
        proxy->target->facts.pulled_tokens += stream->told_pulled_tokens;
    }
    guess_cached(proxy, stream, tokens + entry->pulled_tokens);
}

void proxy_note_last_id(struct proxy *proxy, const struct entry *entry)
{
    const uint32_t steps = entry->first_end > 0 ? entry->stream.request.stream.ids_count - entry->first_end : 0;
    proxy->fatal_tokens = entry->stream.request.stream.handle == proxy->fatal_handle ? 0 : proxy->fatal_tokens;
    proxy->ends_per_s += entry->first_end > 0;
    if (steps > 0) {
        guess_cached(proxy, &entry->stream, steps);
    }
}

uint32_t proxy_slots(const struct proxy *proxy)
{
    const struct kind_facts *facts = &proxy->target->facts;
    const uint32_t told = MAX_OF(facts->slots, facts->batch_streams);
    const uint64_t ranks = proxy->config.is_attached ? proxy->intake.speed.last.ranks : 1;
    return (uint32_t)MIN_OF(told > 0 ? told : ranks * proxy->config.streams, (uint64_t)POLICY_STREAMS_MAX);
}

/* vLLM chooses its slots by its GPU, and does not tell them. So it has more than is assumed until its queue shows otherwise. */
static uint32_t most_slots(const struct proxy *proxy)
{
    const struct server_load *load = &proxy->intake.speed.last;
    const uint32_t slots = proxy_slots(proxy);
    const bool is_assumed = proxy->target->facts.batch_streams == 0 && slots == load->ranks * POLICY_STREAMS_DEFAULT;
    return is_assumed && load->of[SERVER_RUNNING] >= 0 ? UNTOLD_SLOTS_TIMES * slots : slots;
}

uint32_t proxy_known_slots(const struct proxy *proxy)
{
    const struct intake *intake = &proxy->intake;
    const bool is_inferred = intake->is_most_all && proxy->target->facts.batch_streams == 0;
    return is_inferred ? intake->most_running : MAX_OF(most_slots(proxy), intake->most_running);
}

static uint32_t slots_now(const struct proxy *proxy)
{
    const uint32_t shown = intake_slots(&proxy->intake);
    const uint32_t most = proxy->account.is_full || proxy->intake.speed.last.of[SERVER_WAITING] > 0
                              ? proxy_known_slots(proxy)
                              : most_slots(proxy);
    const uint32_t slots = shown > 0 ? MIN_OF(shown, most) : most;
    /* Routers count deferred prompts as streams, but those take no slot. */
    return slots > 0 ? slots + proxy->intake.deferred_streams : 0;
}

/* A prompt that has made way would lose its progress elsewhere. One that stands in the queue of a full server has none. */
static void count_prompt(const struct proxy *proxy, const struct entry *entry, struct batch_load *load)
{
    const bool waits = entry->seat.state == FAIR_WAITS || intake_stands(&proxy->intake, &entry->intake);
    intake_count(&proxy->intake, &entry->intake, waiting_passable_share(&entry->seat), load);
    if (waits && entry->first_end == 0 && !entry->has_progress) {
        batch_load_add_unbegun(load, entry->stream.request.stream.handle);
    }
}

/* Streams and prompts are counted by what was sent and what came back, which is newer than what the server has published. */
void proxy_load(const struct proxy *proxy, struct engine_load *out)
{
    struct batch_load *load = &out->batch;
    const struct speed *speed = &proxy->intake.speed;
    uint64_t blocks = 0;
    *out = (struct engine_load){
        .step = proxy->step,
        .cost = intake_cost(&proxy->intake),
        .rested = speed_for_streams(speed, rating_rested(&speed->rating)),
        .slowdown = speed_slowdown(speed),
        .batch_streams = slots_now(proxy),
        .slots = proxy_known_slots(proxy),
        .host_tokens = (uint64_t)((double)proxy->info.pool_tokens * proxy->target->facts.host_pools),
        .record = rating_record(&speed->rating),
        .has_all_streams = target_is_hosted(proxy->target) || intake_has_all_streams(&proxy->intake),
        .is_closed = proxy->now_us < proxy->hosted.closed_until_us,
        .has_few_samples = speed_has_few_samples(speed),
        .fatal_tokens = proxy->fatal_tokens,
        .intake_tokens = proxy_knows_intake(proxy) ? intake_tokens(&proxy->intake) : 0,
        .begun_handle = proxy->begun_handle};
    for (size_t i = 0; i < proxy->adapters.count; i++) {
        out->adapters[out->adapters_count++] = load_u32le(proxy->adapters.digests[i]);
    }
    /* A server with a queue of its own is taken to compute one prompt on each rank, and the other streams without ids to wait. */
    const bool has_queue = proxy->target->facts.slots == 0 && !proxy->target->embeds;
    const uint32_t at_once = proxy->intake.is_full ? 0 : speed->last.ranks;
    uint32_t prompts = 0;
    LIST_FOR_EACH (node, &proxy->sent) {
        const struct entry *entry = entry_of(node);
        const uint32_t tokens = entry->stream.request.stream.ids_count + entry->stream.image_tokens;
        const bool decodes = entry->intake.state == INTAKE_DECODING;
        prompts += !decodes;
        load->running += decodes || prompts <= at_once || !has_queue;
        blocks += tokens / KV_BLOCK_TOKENS + 1;
        if (decodes) {
            load->decode_kv_tokens += tokens;
        } else {
            count_prompt(proxy, entry, load);
        }
    }
    LIST_FOR_EACH (node, &proxy->waiting) {
        count_prompt(proxy, entry_of(node), load);
    }
    load->running -= MIN_OF(proxy->intake.paused, load->running);
    load->running = proxy->account.is_full && out->batch_streams > 0 ? MIN_OF(load->running, proxy_known_slots(proxy))
                                                                     : load->running;
    load->waiting = (uint32_t)proxy->by_handle.count - load->running;
    load->blocks_total = (uint32_t)MIN_OF(proxy->info.pool_tokens / KV_BLOCK_TOKENS + 1, (uint64_t)UINT32_MAX);
    if (speed->last.of[SERVER_KV_USAGE] >= 0 &&
        speed->last.of[SERVER_WAITING] >= 0) { /* which has a shared prefix once */
        blocks = (uint64_t)ceil(fmin(speed->last.of[SERVER_KV_USAGE], 1) * load->blocks_total);
    }
    load->blocks_used = (uint32_t)MIN_OF(blocks, (uint64_t)load->blocks_total);
    const size_t known = proxy->mirror != NULL ? MIN_OF(mirror_blocks(proxy->mirror), (size_t)load->blocks_total) : 0;
    load->blocks_cached = (uint32_t)(known - MIN_OF(known, (size_t)load->blocks_used));
}
