/* pulls_fetch: this stage's layers of blocks that a sibling has: one part from each of its stages that has some of
 * them. A block is good when it is in every part. See pulls.h. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/engine/links/pulls_internal.h"
#include "worker/engine/links/tier.h"

static const uint64_t ASK_US = 300000; /* at least, for the owner's answer: its engine may be in the middle of a step */
static const uint64_t BLOCK_US = 250;  /* more for each block, in both waits: a long prefix is worth a longer wait */
static const uint64_t FLOW_US = 300000; /* or a step, which computing would take; and pull_patience_s */

static uint32_t part_units(const struct part *part)
{
    return (uint32_t)(part->source->layers.count * part->fetch->pulls->memory.pool->kv_heads);
}

/* From the block's begin in our pool. */
static uint32_t first_unit(const struct part *part)
{
    const struct kvpool *pool = part->fetch->pulls->memory.pool;
    return (uint32_t)((part->source->layers.first - pool->first_layer) * pool->kv_heads);
}

/* Blocks that this part still gets: none behind one that another part lacks. */
static uint32_t limit_of(const struct part *part)
{
    return MIN_OF(part->limit, part->fetch->good);
}

static bool is_through(const struct part *part)
{
    return part->under_way == 0 && part->next >= limit_of(part);
}

static uint32_t good_blocks(const struct part *part)
{
    uint32_t good = 0;
    while (good < part->limit && part->good[good])
        good++;
    return good;
}

/* ── ends ────────────────────────────────────────────────────────────────────────────────────────────────────── */

static void free_fetch(struct fetch *fetch)
{
    list_remove(&fetch->node);
    fetch->sibling->fetches--;
    for (unsigned i = 0; i < fetch->parts_count; i++) {
        mem_free(fetch->parts[i].good);
        mem_free(fetch->parts[i].blocks);
    }
    mem_free(fetch->parts);
    mem_free(fetch->hashes);
    mem_free(fetch->blocks);
    mem_free(fetch);
}

/* With the last part nothing is under way any more. Who goes through the parts of a fetch holds one more. */
static void drop_part(struct fetch *fetch)
{
    if (--fetch->parts_left > 0)
        return;
    pulls_settle(fetch->pulls, fetch->handle, fetch->good, fetch->flow_us);
    free_fetch(fetch);
}

static void say_done(const struct part *part, uint64_t number)
{
    const struct link_send done = {
        .kind = PULL_DONE, .tag = number, .data = bytes_of("!", part->saw_damage), .copy = true};
    if (link_send(part->source->peer, &done) != STATUS_OK)
        LOG_D("pulls", "done_unsaid", "replica=%s", part->fetch->sibling->is.replica); /* its deadline will do */
}

static void end(struct part *part)
{
    struct fetch *fetch = part->fetch;
    CHECK(part->under_way == 0 && part->state != PART_OVER);
    const uint32_t good = good_blocks(part);
    if (part->asked && part->source->joined)
        say_done(part, part->number);
    if (good < fetch->count)
        LOG_D("pulls", "part_short", "from=%s layer=%zu blocks=%" PRIu32 " of=%" PRIu32 " why=%s",
              fetch->sibling->is.replica, part->source->layers.first, good, fetch->count,
              log_quoted(part->why != NULL            ? part->why
                         : fetch->good < fetch->count ? "another part has no more"
                                                      : "fewer were offered"));
    part->state = PART_OVER;
    fetch->good = MIN_OF(fetch->good, good);
    drop_part(fetch);
}

/* No more is wanted; what is under way is called back, and its end is waited for. */
static void give_up(struct part *part, const char *why)
{
    part->why = why;
    part->limit = MIN_OF(part->limit, part->next);
    part->limit = good_blocks(part);
    for (uint32_t i = 0; i < part->fetch->count; i++) {
        if (part->blocks[i].get != NULL)
            link_get_cancel(part->blocks[i].get);
        if (part->blocks[i].read != NULL)
            reader_cancel(part->blocks[i].read);
    }
    part->deadline_us = UINT64_MAX;
    if (is_through(part))
        end(part);
}

static bool waits_for_fabric(const struct part *part)
{
    for (uint32_t i = 0; i < part->next && part->source->reader != NULL; i++) {
        if (part->blocks[i].read != NULL)
            return true;
    }
    return false;
}

/* Those of one source, or of all (NULL), that are due. */
static void give_up_parts(struct fetch *fetch, const struct source *source, uint64_t now_us, const char *why)
{
    fetch->parts_left++;
    for (unsigned i = 0; i < fetch->parts_count; i++) {
        struct part *part = &fetch->parts[i];
        if (part->state == PART_OVER || (source != NULL && part->source != source) || now_us < part->deadline_us)
            continue;
        if (why == NULL && waits_for_fabric(part)) {
            reader_peer_fail(part->source->reader, "a read was too slow"); /* the link gets its own chance */
            part->deadline_us = now_us + part->flow_us;
        } else {
            give_up(part, why != NULL ? why : part->state == PART_ASKING ? "timed out" : "too slow");
        }
    }
    drop_part(fetch);
}

/* ── the way through ─────────────────────────────────────────────────────────────────────────────────────────── */

static uint64_t patience_us(const struct fetch *fetch)
{
    return MAX_OF(ASK_US, 3 * atomic_load(&fetch->pulls->step_us)) + fetch->count * BLOCK_US;
}

static void ask(struct part *part)
{
    struct buf data;
    const struct fetch *fetch = part->fetch;
    const struct pull_ask question = {.salt = fetch->pulls->memory.salt,
                                      .first = fetch->first + part->next,
                                      .count = MIN_OF(fetch->first + fetch->count, fetch->sibling->seen.blocks_max),
                                      .first_layer = (uint32_t)part->source->layers.first,
                                      .layers = (uint32_t)part->source->layers.count,
                                      .hashes = (const uint8_t(*)[16])fetch->hashes};
    part->asked = false;
    if (question.first >= question.count) /* beyond the owner's reach, as far as it has told */
        return;
    buf_init(&data, MESSAGE_MAX);
    pull_ask_write(&data, &question);
    const struct link_send send = {.kind = PULL_ASK, .tag = part->number, .data = buf_bytes(&data), .copy = true};
    part->asked = link_send(part->source->peer, &send) == STATUS_OK;
    buf_free(&data);
}

/* After a round: the next one, or the end. The owner hears the new question first, so it holds the rest throughout. */
static void go_on(struct part *part)
{
    struct fetch *fetch = part->fetch;
    const uint64_t number = part->number;
    if (part->why != NULL || part->limit < part->round_end || part->limit >= fetch->good || !part->source->joined) {
        end(part);
        return;
    }
    part->state = PART_ASKING;
    part->number = ++fetch->pulls->numbers;
    part->deadline_us = clock_mono_us() + patience_us(fetch);
    ask(part);
    say_done(part, number);
    if (!part->asked)
        end(part);
}

static void open_parts(struct fetch *fetch)
{
    struct sibling *sibling = fetch->sibling;
    fetch->parts = mem_new_array(struct part, sibling->sources_count);
    for (unsigned i = 0; i < sibling->sources_count; i++) {
        struct part *part = &fetch->parts[fetch->parts_count++];
        *part = (struct part){.fetch = fetch,
                              .source = &sibling->sources[i],
                              .number = ++fetch->pulls->numbers,
                              .good = mem_new_array(bool, fetch->count),
                              .blocks = mem_new_array(struct part_block, fetch->count),
                              .deadline_us = fetch->begin_us + patience_us(fetch)};
        for (uint32_t block = 0; block < fetch->count; block++)
            part->blocks[block] = (struct part_block){.part = part, .at = block};
        if (part->source->joined)
            ask(part);
    }
    fetch->parts_left = fetch->parts_count;
}

static void fetch_from_tier(struct pulls *pulls, const struct task *task)
{
    if (pulls->memory.tier != NULL)
        tier_begin(pulls->memory.tier, task->id, (const uint8_t(*)[16])task->hashes + task->first, task->count,
                   task->blocks);
    else /* the head has one, and we don't */
        pulls_settle(pulls, task->id, 0, 0);
}

void fetch_begin(struct pulls *pulls, const struct task *task)
{
    if (strcmp(task->replica, PULLS_TIER) == 0) {
        fetch_from_tier(pulls, task);
        return;
    }
    struct sibling *sibling = pulls_find_sibling(pulls, task->replica);
    size_t layers = 0;
    for (unsigned i = 0; sibling != NULL && i < sibling->sources_count; i++)
        layers += sibling->sources[i].layers.count;
    if (layers != pulls->memory.pool->layers) { /* nobody is there, or nobody has all of it */
        pulls_settle(pulls, task->id, 0, 0);
        return;
    }
    struct fetch *fetch = mem_new(struct fetch);
    *fetch = (struct fetch){.pulls = pulls,
                            .sibling = sibling,
                            .handle = task->id,
                            .first = task->first,
                            .count = task->count,
                            .good = task->count,
                            .hashes = mem_dup(task->hashes, 16 * (size_t)(task->first + task->count)),
                            .blocks = mem_dup(task->blocks, sizeof(*task->blocks) * task->count),
                            .begin_us = clock_mono_us()};
    list_push_back(&pulls->fetches, &fetch->node);
    sibling->fetches++;
    open_parts(fetch);
}

static uint8_t *own_memory(const struct part_block *block)
{
    const struct part *part = block->part;
    const struct kvpool *pool = part->fetch->pulls->memory.pool;
    return kvpool_block(pool, part->fetch->blocks[block->at]) + (size_t)first_unit(part) * pool->unit_bytes;
}

/* The owner's are kept where the block's seal will need them. */
static uint64_t *checksums_of(const struct part_block *block)
{
    const struct fetch *fetch = block->part->fetch;
    return kvpool_checksums(fetch->pulls->memory.pool, fetch->blocks[block->at]) + first_unit(block->part);
}

static void compare_unit(struct part_block *block, uint64_t unit, const uint8_t *data)
{
    const struct part *part = block->part;
    if (kvpool_checksum_of(part->fetch->pulls->memory.pool, first_unit(part) + unit, data) != checksums_of(block)[unit])
        block->damaged = true;
}

/* Unit by unit. One that comes whole is compared where it is, in the nearest cache, and leaves that alone on its way to
 * the pool; another is compared there when it is complete. */
static void on_bytes(void *context, uint64_t at, struct bytes data)
{
    struct part_block *block = context;
    uint8_t *to = own_memory(block);
    if (at != block->came) { /* not in order: compared when all is there */
        memcpy(to + at, data.data, data.length);
        return;
    }
    const uint64_t unit_bytes = block->part->fetch->pulls->memory.pool->unit_bytes;
    for (struct cursor cursor = cursor_of(data); cursor_left(&cursor) > 0;) {
        const uint64_t unit = block->came / unit_bytes, missing = (unit + 1) * unit_bytes - block->came;
        const struct bytes piece = cursor_take(&cursor, MIN_OF(missing, (uint64_t)cursor_left(&cursor)));
        if (piece.length == unit_bytes) {
            compare_unit(block, unit, piece.data);
            bytes_copy_past_cache(to + block->came, piece.data, piece.length);
        } else {
            memcpy(to + block->came, piece.data, piece.length);
            if (piece.length == missing)
                compare_unit(block, unit, to + unit * unit_bytes);
        }
        block->came += piece.length;
    }
}

static bool is_whole(struct part_block *block)
{
    const uint64_t unit_bytes = block->part->fetch->pulls->memory.pool->unit_bytes;
    for (uint64_t unit = block->came / unit_bytes; unit < part_units(block->part); unit++)
        compare_unit(block, unit, own_memory(block) + unit * unit_bytes);
    return !block->damaged;
}

static uint64_t block_bytes(const struct part *part)
{
    return (uint64_t)part_units(part) * part->fetch->pulls->memory.pool->unit_bytes;
}

static void get_more(struct part *part);
static bool get_by_link(struct part_block *block);

static void on_got(void *context, enum status status)
{
    struct part_block *block = context;
    struct part *part = block->part;
    const bool was_read = block->read != NULL;
    block->get = NULL;
    block->read = NULL;
    bytes_copies_end();
    if (was_read && status == STATUS_CLOSED && block->at < limit_of(part) && get_by_link(block))
        return;
    part->under_way--;
    part->good[block->at] = status == STATUS_OK && is_whole(block);
    if (was_read && part->good[block->at])
        part->fetch->pulls->counters.fabric_bytes += block_bytes(part);
    if (!part->good[block->at]) {
        part->limit = MIN_OF(part->limit, block->at); /* what follows it is of no use */
        if (part->why == NULL)
            part->why = status == STATUS_OK ? "a block was damaged" : status_name(status);
        if (status == STATUS_OK) {
            part->saw_damage = true;
            part->fetch->pulls->counters.damaged_blocks++;
            LOG_W("pulls", "damaged_block", "from=%s", part->fetch->sibling->is.replica);
        }
    }
    get_more(part);
    if (is_through(part))
        go_on(part);
}

static bool get_by_link(struct part_block *block)
{
    const struct part *part = block->part;
    block->came = 0;
    block->damaged = false;
    if (!part->source->joined || link_get(part->source->peer, block->key, 0, own_memory(block), block_bytes(part),
                                          part->deadline_us, on_got, block, &block->get) != STATUS_OK)
        return false;
    link_get_take(block->get, on_bytes);
    return true;
}

static bool get_by_fabric(struct part_block *block)
{
    struct reader_peer *peer = block->part->source->reader;
    const struct reader_request request = {
        .at = block->place, .length = block_bytes(block->part), .context = block, .take = on_bytes, .done = on_got};
    block->read = peer != NULL ? reader_read(peer, &request) : NULL;
    return block->read != NULL;
}

static void get_more(struct part *part)
{
    const uint64_t window = MAX_OF(FETCH_WINDOW_BYTES / block_bytes(part), UINT64_C(2));
    while (part->next < limit_of(part) && part->under_way < window && part->source->joined) {
        struct part_block *block = &part->blocks[part->next];
        if (!get_by_fabric(block) && !get_by_link(block)) {
            part->limit = part->next;
            return;
        }
        part->next++;
        part->under_way++;
    }
    if (!part->source->joined)
        part->limit = MIN_OF(part->limit, part->next);
}

static void take_offer(struct part *part, const struct pull_offer *offer)
{
    struct fetch *fetch = part->fetch;
    const struct kvpool *pool = fetch->pulls->memory.pool;
    const uint64_t now_us = clock_mono_us();
    struct pull_link seen;
    pthread_mutex_lock(&fetch->pulls->mutex);
    seen = fetch->sibling->seen;
    pthread_mutex_unlock(&fetch->pulls->mutex);
    part->state = PART_FETCHING;
    part->limit = part->next + offer->count;
    part->round_end = part->next + pull_offer_most(part_units(part));
    fetch->flow_us = part->next == 0 ? now_us : fetch->flow_us;
    part->flow_us = MAX_OF(FLOW_US, atomic_load(&fetch->pulls->step_us)) + offer->count * BLOCK_US +
                    (uint64_t)(1e6 * pull_patience_s(&seen, (uint64_t)offer->count * pool->block_bytes));
    part->deadline_us = now_us + part->flow_us;
    for (uint32_t i = 0; i < offer->count; i++) {
        struct part_block *block = &part->blocks[part->next + i];
        uint64_t *checksums = checksums_of(block);
        block->key = pull_offer_key(offer, i);
        block->place = pull_offer_place(offer, i);
        for (uint32_t unit = 0; unit < offer->units; unit++)
            checksums[unit] = pull_offer_checksum(offer, i, unit);
        kvpool_vouch(pool, fetch->blocks[block->at]);
    }
    get_more(part);
    if (is_through(part))
        go_on(part);
}

/* ── what happens ────────────────────────────────────────────────────────────────────────────────────────────── */

void fetch_joined(struct pulls *pulls, struct source *source)
{
    LIST_FOR_EACH (node, &pulls->fetches) {
        struct fetch *fetch = LIST_ENTRY(node, struct fetch, node);
        for (unsigned i = 0; i < fetch->parts_count; i++) {
            struct part *part = &fetch->parts[i];
            if (part->source == source && part->state == PART_ASKING && !part->asked && part->deadline_us != UINT64_MAX)
                ask(part);
        }
    }
}

static struct part *find_part(const struct pulls *pulls, const struct source *source, uint64_t number)
{
    LIST_FOR_EACH (node, &pulls->fetches) {
        struct fetch *fetch = LIST_ENTRY(node, struct fetch, node);
        for (unsigned i = 0; i < fetch->parts_count; i++) {
            if (fetch->parts[i].source == source && fetch->parts[i].number == number)
                return &fetch->parts[i];
        }
    }
    return NULL;
}

bool fetch_offered(struct pulls *pulls, struct source *source, const struct link_message *message)
{
    struct pull_offer offer;
    if (!pull_offer_read(message->data, &offer))
        return false;
    if (message->tag == PULL_REACH_TAG) {
        pthread_mutex_lock(&pulls->mutex);
        source->sibling->seen.blocks_max =
            MIN_OF(MAX_OF(offer.units, (uint32_t)PULL_ROUND_BLOCKS), (uint32_t)PULL_BLOCKS_MAX);
        pthread_mutex_unlock(&pulls->mutex);
        fetch_joined(pulls, source);
        return true;
    }
    struct part *part = find_part(pulls, source, message->tag);
    if (part == NULL || part->state == PART_OVER)
        return true; /* of a fetch that has ended */
    if (part->state != PART_ASKING || !part->asked || offer.count > part->fetch->count - part->next ||
        (offer.count > 0 && offer.units != part_units(part)))
        return false;
    if (part->deadline_us != UINT64_MAX)
        take_offer(part, &offer);
    return true;
}

void fetch_cancel(struct pulls *pulls, uint64_t handle)
{
    LIST_FOR_EACH (node, &pulls->fetches) {
        struct fetch *fetch = LIST_ENTRY(node, struct fetch, node);
        if (fetch->handle == handle) {
            give_up_parts(fetch, NULL, UINT64_MAX, "cancelled");
            return;
        }
    }
}

/* Gets that are under way end by themselves, with CLOSED. */
void fetch_lost(struct pulls *pulls, struct source *source)
{
    for (struct list *node = pulls->fetches.next, *next; node != &pulls->fetches; node = next) {
        next = node->next;
        give_up_parts(LIST_ENTRY(node, struct fetch, node), source, UINT64_MAX, "the sibling is lost");
    }
}

void fetch_tick(struct pulls *pulls, uint64_t now_us)
{
    for (struct list *node = pulls->fetches.next, *next; node != &pulls->fetches; node = next) {
        next = node->next;
        give_up_parts(LIST_ENTRY(node, struct fetch, node), NULL, now_us, NULL);
    }
}

void fetch_forget(struct pulls *pulls)
{
    for (struct list *node; (node = list_first(&pulls->fetches)) != NULL;)
        free_fetch(LIST_ENTRY(node, struct fetch, node));
}
