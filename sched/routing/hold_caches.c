/* hold_caches: which replicas have no room in their caches for a conversation; see hold.h. */
#include "base/hash.h"
#include "sched/routing/hold_parts.h"

enum {
    UNREPORTED_SMALLS = 4, /* as which a stream counts that the replica's report lacks: it may be a new conversation */
    FORK_STREAMS = 3,      /* that have left the cache at one place, from which that is the end of a system prompt */
};

static bool has_conversations(const struct hold_replica *replica, const struct hold_stream *stream)
{
    bool has = false;
    for (size_t i = 0; i < replica->working_set.tenants_count; i++) {
        has |= replica->working_set.tenants[i] == stream->tenant;
    }
    return has;
}

/* While it waits in the replica's queue. It would then evict another. */
bool hold_would_be_evicted(const struct hold_replica *replica, const struct hold_stream *stream)
{
    const struct working_set_report *set = &replica->working_set;
    const bool overflows = set->turn_tokens > 0 && working_set_room(set, &stream->seat.claim) == 0;
    const bool is_small = stream->cached_tokens + stream->tokens <= set->small_tokens;
    return overflows && !is_small && stream->caches_until_us != 0 && has_conversations(replica, stream);
}

/* A conversation that was evicted begins again. A prompt that adds next to nothing to the cache begins none. */
static bool begins_conversation(const struct hold_question *question, uint64_t cached)
{
    if (cached + 2 * (uint64_t)PREFIX_BLOCK_TOKENS > question->ids_count) {
        return false;
    }
    const uint64_t hash = hash_xx64(question->ids, cached * sizeof(*question->ids), question->stream->tenant);
    struct hold_fork *fork = &question->prefixes->forks[hash % HOLD_FORKS];
    const uint32_t place = (uint32_t)(hash >> 32);
    if (!question->stream->has_forked) {
        question->stream->has_forked = true;
        if (fork->place == place) {
            fork->count = MIN_OF(fork->count + 1, 4U * FORK_STREAMS);
        } else if (fork->count > 1) {
            fork->count--;
        } else {
            *fork = (struct hold_fork){.place = place, .count = 1};
        }
    }
    return cached == 0 || (fork->place == place && fork->count >= FORK_STREAMS);
}

/* For a stream that adds so many tokens. Unless it is small, it needs more room than a small one, whatever its size. Otherwise new
 * conversations would always take the room before it suffices for an older and longer one. */
bool hold_is_crowded(const struct hold_replica *replica, const struct hold_stream *stream, uint64_t tokens)
{
    const struct working_set_report *set = &replica->working_set;
    if (set->room_told == 0 || tokens <= set->small_tokens) {
        return false;
    }
    uint64_t unreported = 0;
    for (size_t i = 0; i < replica->load->sent_count; i++) {
        unreported += MAX_OF(replica->load->sent[i].tokens, UNREPORTED_SMALLS * set->small_tokens);
    }
    return unreported + set->small_tokens >= working_set_room(set, &stream->seat.claim);
}

static bool find_surplus(const struct hold_question *question)
{
    struct hold_stream *stream = question->stream;
    const struct working_turn turn = {
        .claim = stream->seat.claim, .ids = question->ids, .ids_count = question->ids_count};
    for (size_t i = 0; i < question->count && !stream->is_surplus; i++) {
        stream->is_surplus = question->candidates[i].cached_tokens > 0 &&
                             working_set_is_surplus(&question->replicas[i]->working_set, &turn);
    }
    return stream->is_surplus;
}

/* A stream needs room wherever its conversation is not yet. Where conversations evict each other, it also does if it lacks much. */
void hold_find_crowded(const struct hold_question *question)
{
    uint64_t most = 0, anywhere = 0; /* cached tokens: at the candidates, and with replicas that are full */
    bool is_concerned = false;
    for (size_t i = 0; i < question->count; i++) {
        most = MAX_OF(most, question->candidates[i].cached_tokens);
        anywhere = MAX_OF(anywhere, MAX_OF(most, question->candidates[i].others_tokens));
        is_concerned |= has_conversations(question->replicas[i], question->stream);
    }
    if (!is_concerned) {
        return;
    }
    const bool is_surplus = find_surplus(question);
    const bool begins = is_surplus || begins_conversation(question, anywhere);
    for (size_t i = 0; i < question->count; i++) {
        const struct hold_replica *replica = question->replicas[i];
        const uint64_t turn_tokens = replica->working_set.turn_tokens;
        const bool lacks_much = turn_tokens > 0 && anywhere + 2 * turn_tokens < question->ids_count;
        /* A conversation that was let in because it was small needs room once it no longer is. */
        const bool had_room = !is_surplus && anywhere > replica->working_set.small_tokens;
        const uint64_t cached = had_room ? question->candidates[i].cached_tokens : 0;
        const bool is_there = !begins && cached == most;
        const uint64_t added = question->need->tokens - MIN_OF(cached, question->need->tokens);
        question->candidates[i].is_crowded =
            hold_is_crowded(replica, question->stream, added) && (!is_there || lacks_much);
    }
}
