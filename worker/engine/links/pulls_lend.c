/* pulls_lend: blocks that siblings read here. See pulls.h. */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/engine/links/pulls_internal.h"

static const uint64_t LEND_LEAST_US = 2000000; /* for a puller to come and say that it is done */
static const double LEND_BYTES_PER_S = 20e6;   /* slower ones lose what they were getting */

/* At least a step: a puller waits that long for its blocks, and the engine takes pins back only between steps. */
static uint64_t least_deadline_us(const struct pulls *pulls)
{
    return clock_mono_us() + MAX_OF(LEND_LEAST_US, atomic_load(&pulls->step_us));
}

static void give_back(struct lend *lend)
{
    struct pulls *pulls = lend->pulls;
    if (lend->count > 0) {
        struct pulls_result *result = pulls_result_new(PULLS_UNPIN, lend->number);
        result->blocks = lend->blocks;
        result->count = lend->count;
        result->is_damaged = lend->is_damaged;
        lend->blocks = NULL;
        pulls_report(pulls, result);
    }
    list_remove(&lend->node);
    pulls->lends_count--;
    pulls->counters.lends--;
    mem_free(lend->blocks);
    mem_free(lend->keys);
    mem_free(lend);
}

static void on_released(void *context)
{
    struct lend *lend = context;
    CHECK(lend->state == LEND_RELEASING && lend->reading > 0);
    if (--lend->reading == 0)
        give_back(lend);
}

static void release(struct lend *lend)
{
    if (lend->state == LEND_PINNING) {
        lend->over = true; /* the engine has not answered yet */
        return;
    }
    if (lend->state == LEND_RELEASING)
        return;
    lend->state = LEND_RELEASING;
    lend->reading = lend->shared;
    if (lend->reading == 0) {
        give_back(lend);
        return;
    }
    for (uint32_t i = 0; i < lend->shared; i++)
        link_unshare(lend->pulls->link, lend->keys[i], on_released, lend);
}

static void offer(struct lend *lend)
{
    struct pulls *pulls = lend->pulls;
    const struct kvpool *pool = pulls->memory.pool;
    const uint32_t units = (uint32_t)(lend->layers.count * pool->kv_heads);
    const size_t first_unit = lend->layers.first * pool->kv_heads, bytes_each = units * pool->unit_bytes;
    const uint32_t count = lend->count > lend->first ? MIN_OF(lend->count - lend->first, pull_offer_most(units)) : 0;
    lend->keys = mem_new_array(uint64_t, count);
    for (; lend->shared < count; lend->shared++) {
        const struct bytes memory =
            bytes_of(kvpool_unit(pool, lend->blocks[lend->first + lend->shared], lend->layers.first, 0), bytes_each);
        if (link_share(lend->peer, memory, &lend->keys[lend->shared]) != STATUS_OK)
            break;
    }
    struct buf data;
    buf_init(&data, MESSAGE_MAX);
    pull_offer_begin(&data, lend->shared, units);
    for (uint32_t i = 0; i < lend->shared; i++) {
        const uint32_t block = lend->blocks[lend->first + i];
        const uint64_t place = (uint64_t)(kvpool_unit(pool, block, lend->layers.first, 0) - pool->memory);
        pull_offer_add(&data, lend->keys[i], place, kvpool_checksums(pool, block) + first_unit, units);
    }
    const struct link_send send = {.kind = PULL_OFFER, .tag = lend->tag, .data = buf_bytes(&data), .copy = true};
    const double bytes = (double)lend->shared * (double)bytes_each;
    lend->state = LEND_OFFERED;
    lend->deadline_us = least_deadline_us(pulls) + (uint64_t)(bytes / LEND_BYTES_PER_S * 1e6);
    pulls->counters.lent_blocks += lend->shared;
    if (link_send(lend->peer, &send) != STATUS_OK || lend->shared == 0)
        release(lend);
    buf_free(&data);
}

static void offer_nothing(struct pulls *pulls, struct link_peer *peer, uint64_t tag, uint32_t units)
{
    struct buf data;
    buf_init(&data, 64);
    pull_offer_begin(&data, 0, units);
    const struct link_send send = {.kind = PULL_OFFER, .tag = tag, .data = buf_bytes(&data), .copy = true};
    if (link_send(peer, &send) != STATUS_OK)
        pulls->counters.refused++; /* the peer is being lost */
    buf_free(&data);
}

void lend_visited(struct pulls *pulls, struct link_peer *peer)
{
    offer_nothing(pulls, peer, PULL_REACH_TAG, PULL_BLOCKS_MAX);
}

/* Of what we have those that are asked for; none: they are not all here. */
static struct group_slice own_layers(const struct pulls *pulls, const struct pull_ask *ask)
{
    const struct kvpool *pool = pulls->memory.pool;
    if (ask->first_layer < pool->first_layer || ask->layers > pool->layers ||
        ask->first_layer - pool->first_layer > pool->layers - ask->layers)
        return (struct group_slice){0};
    return (struct group_slice){ask->first_layer - pool->first_layer, ask->layers};
}

bool lend_asked(struct pulls *pulls, struct link_peer *peer, const struct link_message *message)
{
    struct pull_ask ask;
    if (!pull_ask_read(message->data, &ask))
        return false;
    const struct group_slice layers = own_layers(pulls, &ask);
    if (memcmp(ask.salt, pulls->memory.salt, sizeof(pulls->memory.salt)) != 0 || layers.count == 0 ||
        pulls->lends_count == LENDS_MAX) {
        pulls->counters.refused++;
        offer_nothing(pulls, peer, message->tag, 0);
        return true;
    }
    struct lend *lend = mem_new(struct lend);
    *lend = (struct lend){.pulls = pulls,
                          .number = ++pulls->numbers,
                          .tag = message->tag,
                          .peer = peer,
                          .first = ask.first,
                          .layers = layers,
                          .deadline_us = UINT64_MAX}; /* until the step ends, or the puller says that it is done */
    list_push_back(&pulls->lends, &lend->node);
    pulls->lends_count++;
    pulls->counters.lends++;
    struct pulls_result *result = pulls_result_new(PULLS_PIN, lend->number);
    result->count = ask.count;
    result->hashes = mem_dup(ask.hashes, (size_t)ask.count * 16);
    pulls_report(pulls, result);
    return true;
}

void lend_pinned(struct pulls *pulls, const struct task *task)
{
    LIST_FOR_EACH (node, &pulls->lends) {
        struct lend *lend = LIST_ENTRY(node, struct lend, node);
        if (lend->number != task->id)
            continue;
        CHECK(lend->state == LEND_PINNING);
        lend->count = task->count;
        lend->blocks = mem_dup(task->blocks, sizeof(*task->blocks) * task->count);
        lend->state = LEND_SAVING;
        lend->deadline_us = least_deadline_us(pulls);
        if (lend->peer == NULL || lend->over)
            release(lend);
        return;
    }
    UNREACHABLE(); /* a lend waits for its pins, whatever happens */
}

/* The puller's word is not enough: the fault may be its own, or the network's. */
static bool find_damage(const struct lend *lend)
{
    const struct kvpool *pool = lend->pulls->memory.pool;
    for (uint32_t i = lend->first; i < lend->first + lend->shared; i++) {
        if (!kvpool_verify(pool, lend->blocks[i]) && kvpool_sealed(pool, lend->blocks[i], NULL, NULL)) {
            LOG_E("pulls", "own_block_damaged", "detail=\"the prefix cache is dropped; check this host's memory\"");
            return true;
        }
    }
    return false;
}

void lend_done(struct pulls *pulls, struct link_peer *peer, const struct link_message *done)
{
    LIST_FOR_EACH (node, &pulls->lends) {
        struct lend *lend = LIST_ENTRY(node, struct lend, node);
        if (lend->peer == peer && lend->tag == done->tag && lend->state != LEND_RELEASING) {
            lend->is_damaged = done->data.length > 0 && find_damage(lend);
            release(lend);
            return;
        }
    }
}

void lend_lost(struct pulls *pulls, struct link_peer *peer)
{
    for (struct list *node = pulls->lends.next, *next; node != &pulls->lends; node = next) {
        struct lend *lend = LIST_ENTRY(node, struct lend, node);
        next = node->next;
        if (lend->peer == peer) {
            lend->peer = NULL;
            release(lend);
        }
    }
}

static bool is_on_host(const struct lend *lend)
{
    for (uint32_t i = lend->count; i > lend->first; i--) {
        if (kvpool_is_expected(lend->pulls->memory.pool, lend->blocks[i - 1]))
            return false;
    }
    return true;
}

bool lend_tick(struct pulls *pulls, uint64_t now_us)
{
    bool waits = false;
    for (struct list *node = pulls->lends.next, *next; node != &pulls->lends; node = next) {
        struct lend *lend = LIST_ENTRY(node, struct lend, node);
        next = node->next;
        if (now_us >= lend->deadline_us)
            release(lend);
        else if (lend->state == LEND_SAVING && is_on_host(lend))
            offer(lend);
        else
            waits = waits || lend->state == LEND_SAVING;
    }
    return waits;
}
