/* group_shm: see group_shm.h. The order of memory: a rank stores its slice, then its arrival; who has seen all arrivals
 * sees all slices. The ring's writer waits for the slowest reader's position before it writes over what that still
 * needs. */
#include "worker/engine/group/group_shm.h"

#include <stdatomic.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/group/group_event.h"
#include "worker/engine/threads/pool.h"

enum { RING_BYTES = 256 << 10, LINE = 64, FRAME_BYTES_MAX = 1 << 30 };
static const uint64_t MAGIC = 0x73686f616c677031; /* "shoalgp1" */

enum ending { RUNNING, ENDED, LOST };

struct shm_rank {
    _Alignas(LINE) _Atomic uint32_t arrived; /* meetings */
    _Alignas(LINE) _Atomic uint64_t read;    /* bytes of the ring */
    _Alignas(LINE) struct group_progress progress;
};

struct shm_header {
    uint64_t magic, shared_bytes;
    uint32_t ranks;
    _Atomic uint32_t ending;
    struct group_event met, wrote, read;
    _Alignas(LINE) _Atomic uint64_t written; /* bytes of the ring */
    struct shm_rank rank[GROUP_SHM_RANKS_MAX];
};

struct group_shm {
    struct group group;
    struct shm_header *header;
    uint8_t *ring, *memory;
    size_t memory_used;
    bool spin;
    uint32_t meetings;
    struct buf frame;
    struct pipe_plan plan;
    uint64_t epoch, step; /* of the last plan */
    bool started;
    struct plan_result result; /* what followers compute into: nothing */
    uint32_t *ids;
};

static struct group_shm *shm_of(struct group *group)
{
    return CONTAINER_OF(group, struct group_shm, group);
}

static size_t ring_offset(void)
{
    return (sizeof(struct shm_header) + 4095) / 4096 * 4096;
}

size_t group_shm_bytes(unsigned ranks, size_t shared_bytes)
{
    CHECK(ranks > 0 && ranks <= GROUP_SHM_RANKS_MAX);
    return ring_offset() + RING_BYTES + shared_bytes;
}

void group_shm_format(void *mapping, unsigned ranks, size_t shared_bytes)
{
    struct shm_header *header = mapping;
    CHECK(ranks > 0 && ranks <= GROUP_SHM_RANKS_MAX);
    header->shared_bytes = shared_bytes;
    header->ranks = ranks;
    header->magic = MAGIC;
}

void group_shm_abort(void *mapping, bool in_good_order)
{
    struct shm_header *header = mapping;
    uint32_t running = RUNNING;
    atomic_compare_exchange_strong(&header->ending, &running, in_good_order ? ENDED : LOST);
    group_event_notify(&header->met);
    group_event_notify(&header->wrote);
    group_event_notify(&header->read);
}

bool group_shm_lost(const void *mapping)
{
    return atomic_load(&((struct shm_header *)(uintptr_t)mapping)->ending) == LOST;
}

const struct group_progress *group_shm_progress(const void *mapping, unsigned rank)
{
    CHECK(rank < GROUP_SHM_RANKS_MAX);
    return &((const struct shm_header *)mapping)->rank[rank].progress;
}

/* ── waiting ─────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Its loads are sequentially consistent: an acquiring one could pass the count of sleepers, and miss a wake-up. */
typedef bool condition(struct group_shm *shm, uint64_t value);

/* Until condition(value) holds; CLOSED: the group was aborted. What was there before the abort is still taken. */
static enum status wait_for(struct group_shm *shm, struct group_event *event, condition *holds, uint64_t value)
{
    for (unsigned i = 0; i < (shm->spin ? GROUP_EVENT_SPINS : 1); i++) {
        if (holds(shm, value))
            return STATUS_OK;
        pool_pause();
    }
    for (;;) {
        const uint32_t sequence = group_event_prepare(event);
        const bool there = holds(shm, value), ended = atomic_load(&shm->header->ending) != RUNNING;
        if (!there && !ended)
            group_event_sleep(event, sequence);
        group_event_done(event);
        if (there)
            return STATUS_OK;
        if (ended)
            return STATUS_CLOSED;
    }
}

static bool all_arrived(struct group_shm *shm, uint64_t meeting)
{
    for (unsigned i = 0; i < shm->group.ranks; i++) {
        const uint32_t arrived = atomic_load(&shm->header->rank[i].arrived);
        if ((int32_t)(arrived - (uint32_t)meeting) < 0)
            return false;
    }
    return true;
}

static bool has_bytes(struct group_shm *shm, uint64_t position)
{
    return atomic_load(&shm->header->written) > position;
}

/* Every reader has what lies a ring's length before `position`. */
static bool has_room(struct group_shm *shm, uint64_t position)
{
    for (unsigned i = 1; i < shm->group.ranks; i++) {
        if (position - atomic_load(&shm->header->rank[i].read) >= RING_BYTES)
            return false;
    }
    return true;
}

/* ── the table ───────────────────────────────────────────────────────────────────────────────────────────────── */

static void *shm_shared(struct group *group, size_t bytes)
{
    struct group_shm *shm = shm_of(group);
    CHECK(bytes <= shm->header->shared_bytes - shm->memory_used);
    void *memory = shm->memory + shm->memory_used;
    shm->memory_used += MIN_OF((bytes + LINE - 1) / LINE * LINE, shm->header->shared_bytes - shm->memory_used);
    return memory;
}

static enum status shm_gather(struct group *group)
{
    struct group_shm *shm = shm_of(group);
    const uint32_t meeting = ++shm->meetings;
    atomic_store(&shm->header->rank[group->rank].arrived, meeting);
    group_event_notify(&shm->header->met);
    return wait_for(shm, &shm->header->met, all_arrived, meeting);
}

static enum status ring_put(struct group_shm *shm, struct bytes bytes)
{
    struct shm_header *header = shm->header;
    uint64_t position = atomic_load_explicit(&header->written, memory_order_relaxed);
    while (bytes.length > 0) {
        enum status status = wait_for(shm, &header->read, has_room, position);
        if (status != STATUS_OK)
            return status;
        size_t room = RING_BYTES - position % RING_BYTES;
        for (unsigned i = 1; i < shm->group.ranks; i++)
            room = MIN_OF(room, (size_t)(atomic_load(&header->rank[i].read) + RING_BYTES - position));
        room = MIN_OF(room, bytes.length);
        memcpy(shm->ring + position % RING_BYTES, bytes.data, room);
        bytes = bytes_of(bytes.data + room, bytes.length - room);
        position += room;
        atomic_store(&header->written, position);
        group_event_notify(&header->wrote);
    }
    return STATUS_OK;
}

static enum status ring_take(struct group_shm *shm, uint8_t *to, size_t length)
{
    struct shm_header *header = shm->header;
    _Atomic uint64_t *own = &header->rank[shm->group.rank].read;
    uint64_t position = atomic_load_explicit(own, memory_order_relaxed);
    while (length > 0) {
        enum status status = wait_for(shm, &header->wrote, has_bytes, position);
        if (status != STATUS_OK)
            return status;
        const size_t there = (size_t)(atomic_load(&header->written) - position);
        const size_t part = MIN_OF(MIN_OF(there, (size_t)(RING_BYTES - position % RING_BYTES)), length);
        memcpy(to, shm->ring + position % RING_BYTES, part);
        to += part;
        length -= part;
        position += part;
        atomic_store(own, position);
        group_event_notify(&header->read);
    }
    return STATUS_OK;
}

static enum status shm_publish(struct group *group, const struct plan *plan, struct plan_result *result)
{
    struct group_shm *shm = shm_of(group);
    (void)result; /* rank 0 samples: it is here already */
    buf_clear(&shm->frame);
    uint8_t length[4] = {0};
    buf_append(&shm->frame, length, sizeof(length));
    pipe_plan_write(&shm->frame, plan, 0);
    CHECK(!shm->frame.overflow);
    store_u32le(shm->frame.data, (uint32_t)(shm->frame.length - sizeof(length)));
    return ring_put(shm, buf_bytes(&shm->frame));
}

/* A plan that can't be trusted is the group's end: nothing after it could be right. */
static enum status refuse(struct group_shm *shm, enum status status)
{
    group_shm_abort(shm->header, false);
    return status;
}

static enum status shm_next(struct group *group, const struct plan **plan, struct plan_result **result)
{
    struct group_shm *shm = shm_of(group);
    uint8_t length[4];
    enum status status = ring_take(shm, length, sizeof(length));
    if (status != STATUS_OK)
        return status;
    buf_clear(&shm->frame);
    const uint32_t bytes = load_u32le(length);
    uint8_t *to = bytes <= FRAME_BYTES_MAX ? buf_reserve(&shm->frame, bytes) : NULL;
    if (to == NULL)
        return refuse(shm, STATUS_LIMIT);
    status = ring_take(shm, to, bytes);
    if (status != STATUS_OK)
        return status;
    struct error error;
    status = pipe_plan_read(bytes_of(to, bytes), &shm->plan, &error);
    if (status != STATUS_OK)
        return refuse(shm, status);
    const struct plan *taken = &shm->plan.plan;
    if (shm->started && taken->epoch == shm->epoch && taken->step != shm->step + 1)
        return refuse(shm, STATUS_CONFLICT);
    shm->started = true;
    shm->epoch = taken->epoch;
    shm->step = taken->step;
    *plan = taken;
    *result = &shm->result;
    return STATUS_OK;
}

/* Followers have copies of the plan, and gathers keep all in one step. */
static enum status shm_complete(struct group *group)
{
    (void)group;
    return STATUS_OK;
}

/* ── opening ─────────────────────────────────────────────────────────────────────────────────────────────────── */

/* The largest frame that the limits allow, by pipe_codec.h's layout. */
static size_t frame_bytes_max(const struct pipe_limits *limits)
{
    return 64 + (size_t)limits->rows * (64 + 4 * (size_t)limits->blocks_per_row) + 4 * (size_t)limits->tokens +
           (size_t)PLAN_ADAPTERS_MAX * (64 + PLAN_ADAPTER_PATH_MAX);
}

enum status group_shm_open(void *mapping, size_t bytes, unsigned rank, unsigned ranks, const struct pipe_limits *limits,
                           bool spin, struct group **out, struct error *error)
{
    static const struct group_ops ops = {.shared = shm_shared,
                                         .gather = shm_gather,
                                         .send = group_never_send,
                                         .receive = group_never_receive,
                                         .publish = shm_publish,
                                         .next = shm_next,
                                         .complete = shm_complete};
    struct shm_header *header = mapping;
    if (bytes < ring_offset() + RING_BYTES || header->magic != MAGIC || header->ranks != ranks || rank >= ranks ||
        header->shared_bytes > bytes - ring_offset() - RING_BYTES)
        return error_set(error, STATUS_CONFLICT, "the group's mapping is not one of %u ranks", ranks);
    if (frame_bytes_max(limits) > FRAME_BYTES_MAX)
        return error_set(error, STATUS_LIMIT, "plans of %u rows with %u blocks each are too large", limits->rows,
                         limits->blocks_per_row);
    struct group_shm *shm = mem_new(struct group_shm);
    shm->group = (struct group){
        .ops = &ops, .rank = rank, .ranks = ranks, .stages = 1, .progress = &header->rank[rank].progress};
    shm->header = header;
    shm->ring = (uint8_t *)mapping + ring_offset();
    shm->memory = shm->ring + RING_BYTES;
    shm->spin = spin;
    buf_init(&shm->frame, FRAME_BYTES_MAX); /* windows and states come on top of the limits */
    pipe_plan_open(&shm->plan, limits);
    shm->ids = mem_new_array(uint32_t, limits->rows);
    shm->result.ids = shm->ids;
    *out = &shm->group;
    return STATUS_OK;
}

void group_shm_close(struct group *group)
{
    if (group == NULL)
        return;
    struct group_shm *shm = shm_of(group);
    buf_free(&shm->frame);
    pipe_plan_close(&shm->plan);
    mem_free(shm->ids);
    mem_free(shm);
}
