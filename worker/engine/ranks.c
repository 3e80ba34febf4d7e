/* ranks: see ranks.h. Member 0 is the caller. The others open their decoders on their own threads' behalf before these
 * start, so that a failure to open is an ordinary error; a failure to run is the group's end (group.h).
 *
 * The ranks of one stage are a group_shm over anonymous memory, which is what ranks in processes do over a memfd;
 * several stages here are a group_local. */
#include "worker/engine/ranks.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/kvpool.h"
#include "worker/engine/compute/weights.h"
#include "worker/engine/crew.h"
#include "worker/engine/group/group.h"
#include "worker/engine/group/group_shm.h"
#include "worker/engine/group/pipe.h"
#include "worker/engine/group/pipe_codec.h"
#include "worker/engine/threads/pool.h"

enum { ORDER_BYTES_MAX = 32 << 20 }; /* a seal for each of a large pool's blocks */

struct ranks_member {
    struct decoder *decoder;
    struct group *group;
    struct pipe_group piped;    /* what the decoder gets as its group when there are other stages */
    struct pool_thread *thread; /* NULL: the caller's, or not started */
    void *mapping;              /* the group_shm's, not owned */
};

struct ranks {
    struct group_local *local; /* several stages in this process */
    void *mapping;             /* several ranks of one stage; both NULL: 1 × 1 */
    size_t mapping_bytes;
    int pool_file;     /* that the ranks share; 0: each member has a pool of its own */
    struct pipe *pipe; /* NULL: all stages are in this process */
    struct crew *crew; /* the stage's other ranks are processes; NULL: they are in this one */
    struct buf order;  /* the head's, for the other stages */
    uint8_t *holders;  /* [blocks], the head's: how many stages behind it had the block when it opened */
    unsigned size;     /* ranks × stages, the crew's included */
    unsigned count;    /* of them in this process */
    struct ranks_member *members;
};

/* The others wait for this member in vain: they must know. */
static void member_lost(struct ranks_member *member)
{
    CHECK(member->mapping != NULL);
    group_shm_abort(member->mapping, false);
}

static void follow(void *argument)
{
    struct ranks_member *member = argument;
    const struct plan *plan;
    struct plan_result *result;
    struct error error;
    if (decoder_meet(member->decoder, &error) != STATUS_OK) {
        member_lost(member);
        return;
    }
    while (member->group->ops->next(member->group, &plan, &result) == STATUS_OK) {
        if (decoder_run(member->decoder, plan, result, &error) != STATUS_OK) {
            member_lost(member);
            return;
        }
        CHECK(member->group->ops->complete(member->group) == STATUS_OK);
    }
}

/* The cores are dealt to the members, one thread each at least. */
static unsigned threads_of(const struct ranks *ranks, const struct decoder_config *config, unsigned index)
{
    const unsigned threads = config->threads != 0 ? config->threads : pool_cores();
    if (ranks->crew != NULL)
        return crew_threads(ranks->crew, config->threads);
    return (unsigned)MAX_OF(group_deal(threads, ranks->count, index).count, (size_t)1);
}

static enum status join_group(struct ranks *ranks, unsigned index, const struct decoder_config *config,
                              struct error *error)
{
    struct ranks_member *member = &ranks->members[index];
    if (ranks->local != NULL) {
        member->group = group_local_member(ranks->local, index);
        return STATUS_OK;
    }
    const struct pipe_limits limits = {config->slots, config->tokens_max, config->blocks_per_slot_max, 0};
    const unsigned threads = config->threads != 0 ? config->threads : pool_cores();
    const bool spin = ranks->crew != NULL ? crew_may_spin(ranks->crew, crew_threads(ranks->crew, config->threads))
                                          : MAX_OF(threads, ranks->count) <= pool_cores();
    member->mapping = ranks->mapping;
    return group_shm_open(ranks->mapping, ranks->mapping_bytes, index, ranks->size, &limits, spin, &member->group,
                          error);
}

static enum status open_member(struct ranks *ranks, unsigned index, const struct decoder_config *config,
                               struct error *error)
{
    struct decoder_config own = *config;
    own.device_next = index;
    if (ranks->size > 1) {
        enum status status = join_group(ranks, index, config, error);
        if (status != STATUS_OK)
            return status;
        own.group = ranks->members[index].group;
        own.threads = threads_of(ranks, config, index);
        own.progress = NULL; /* the group's mapping has a place for each */
        own.pool_file = ranks->pool_file;
        own.pool_shared = own.pool_file > 0;
    }
    if (ranks->pipe != NULL) {
        pipe_group_init(&ranks->members[index].piped, ranks->pipe, ranks->members[index].group);
        own.group = &ranks->members[index].piped.group;
    }
    const enum status status = decoder_open(&own, &ranks->members[index].decoder, error);
    if (status != STATUS_OK)
        return status;
    struct decoder_info first, its;
    decoder_info(ranks->members[0].decoder, &first);
    decoder_info(ranks->members[index].decoder, &its);
    return its.class_id == first.class_id
               ? STATUS_OK
               : error_set(error, STATUS_CONFLICT, "rank %u has another numerics class than rank 0", index);
}

/* Threads that are started already wait in `next`, which only a meeting of all ends: so they are started last, and if
 * one can't be, the process has too little to go on with. */
static void start_members(struct ranks *ranks)
{
    for (unsigned i = 1; i < ranks->count; i++) {
        struct error error;
        CHECK(pool_thread_start(follow, &ranks->members[i], &ranks->members[i].thread, &error) == STATUS_OK);
    }
}

/* A layout that can't work is refused by name, before any memory is taken. */
static enum status check_layout(const struct decoder_config *config, unsigned ranks, unsigned stages,
                                const struct pipe *pipe, struct error *error)
{
    if (ranks == 0 || stages == 0 || ranks > GROUP_SHM_RANKS_MAX || stages > GROUP_SHM_RANKS_MAX)
        return error_set(error, STATUS_LIMIT, "a group of %u ranks and %u stages is not possible", ranks, stages);
    const struct group group = {
        .ranks = ranks, .stage = pipe != NULL ? pipe->stage : 0, .stages = pipe != NULL ? pipe->stages : stages};
    struct weights_slices slices;
    return config->desc == NULL ? STATUS_OK : weights_slices(config->desc, &group, &slices, error);
}

/* The others learn the sizes and get the mapping; they open their decoders while we open ours. */
static enum status offer_mapping(struct ranks *ranks, const struct decoder_config *config, size_t shared_bytes,
                                 size_t bytes, struct error *error)
{
    int file;
    enum status status = crew_make_mapping(bytes, &file, &ranks->mapping, error);
    if (status != STATUS_OK)
        return status;
    ranks->mapping_bytes = bytes;
    group_shm_format(ranks->mapping, ranks->size, shared_bytes);
    const struct crew_setup setup = {.blocks = config->blocks,
                                     .slots = config->slots,
                                     .tokens_max = config->tokens_max,
                                     .blocks_per_slot_max = config->blocks_per_slot_max,
                                     .kv_type = (uint32_t)config->kv_type,
                                     .windows_apart = config->windows_apart,
                                     .pool_shared = ranks->pool_file > 0,
                                     .mapping_bytes = bytes};
    status = ranks->crew->ops->offer(ranks->crew, config->desc->hash, &setup, file, ranks->pool_file, error);
    close(file);
    return status;
}

static enum status await_crew(struct ranks *ranks, struct error *error)
{
    struct decoder_info info;
    struct crew_answer own = {0};
    ranks_info(ranks, &info);
    own.class_id = info.class_id;
    memcpy(own.layout_hash, info.layout_hash, sizeof(own.layout_hash));
    memcpy(own.kernels, info.cpu_path, sizeof(own.kernels));
    return ranks->crew->ops->ready(ranks->crew, &own, ranks->mapping, error);
}

/* The file that the caller keeps, or one that ends with us: the ranks of a stage share their pool. */
static enum status share_pool(struct ranks *ranks, int kept_file, struct error *error)
{
    ranks->pool_file =
        kept_file > 0 ? fcntl(kept_file, F_DUPFD_CLOEXEC, 3) : memfd_create("shoal-ranks-kv", MFD_CLOEXEC);
    if (ranks->pool_file > 0)
        return STATUS_OK;
    ranks->pool_file = 0;
    return error_set_errno(error, STATUS_IO, errno, "The ranks' pool has no memory file");
}

static enum status map_group(struct ranks *ranks, const struct decoder_config *config, struct error *error)
{
    const size_t shared_bytes = decoder_shared_bytes(config), bytes = group_shm_bytes(ranks->size, shared_bytes);
    if (ranks->crew != NULL)
        return offer_mapping(ranks, config, shared_bytes, bytes, error);
    void *mapping = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (mapping == MAP_FAILED)
        return error_set_errno(error, STATUS_NO_MEMORY, errno, "Not enough memory for the group (%zu bytes)", bytes);
    group_shm_format(mapping, ranks->size, shared_bytes);
    ranks->mapping = mapping;
    ranks->mapping_bytes = bytes;
    return STATUS_OK;
}

/* A lost pipe or crew says why better than whoever ran into it. */
static enum status blame(const struct ranks *ranks, enum status status, struct error *error)
{
    struct error reason;
    if (status == STATUS_OK)
        return status;
    if ((ranks->pipe == NULL || ranks->pipe->ops->failure(ranks->pipe, &reason) == STATUS_OK) &&
        (ranks->crew == NULL || ranks->crew->ops->failure(ranks->crew, &reason) == STATUS_OK))
        return status;
    return error_set(error, reason.status, "%s", reason.text);
}

static enum status open_all(const struct decoder_config *config, unsigned rank_count, unsigned stages,
                            struct pipe *pipe, struct crew *crew, struct ranks **out, struct error *error)
{
    enum status status = check_layout(config, rank_count, stages, pipe, error);
    if (status != STATUS_OK)
        return status;
    struct ranks *ranks = mem_new(struct ranks);
    ranks->pipe = pipe;
    ranks->crew = crew;
    buf_init(&ranks->order, ORDER_BYTES_MAX);
    ranks->size = rank_count * stages;
    ranks->count = crew != NULL ? 1 : ranks->size;
    ranks->members = mem_new_array(struct ranks_member, ranks->count);
    if (stages > 1)
        ranks->local = group_local_open(rank_count, stages);
    else if (ranks->size > 1) {
        status = share_pool(ranks, config->pool_file, error);
        if (status == STATUS_OK)
            status = map_group(ranks, config, error);
    }
    for (unsigned i = 0; i < ranks->count && status == STATUS_OK; i++)
        status = open_member(ranks, i, config, error);
    if (status == STATUS_OK && crew != NULL)
        status = await_crew(ranks, error);
    if (status == STATUS_OK) {
        start_members(ranks);
        status = blame(ranks, decoder_meet(ranks->members[0].decoder, error), error);
    }
    if (status != STATUS_OK) {
        if (ranks->mapping != NULL)
            group_shm_abort(ranks->mapping, false);
        ranks_close(ranks);
        return status;
    }
    *out = ranks;
    return STATUS_OK;
}

enum status ranks_open(const struct decoder_config *config, unsigned rank_count, unsigned stages, struct ranks **out,
                       struct error *error)
{
    return open_all(config, rank_count, stages, NULL, NULL, out, error);
}

enum status ranks_open_crew(const struct decoder_config *config, struct crew *crew, struct ranks **out,
                            struct error *error)
{
    CHECK(crew->rank == 0 && crew->ranks > 1);
    return open_all(config, crew->ranks, 1, NULL, crew, out, error);
}

static struct pipe_setup setup_of(const struct ranks *ranks, const struct decoder_config *config, unsigned rank_count)
{
    struct decoder_info info;
    ranks_info(ranks, &info);
    struct pipe_setup setup = {.blocks = config->blocks,
                               .slots = config->slots,
                               .tokens_max = config->tokens_max,
                               .blocks_per_slot_max = config->blocks_per_slot_max,
                               .kv_type = config->kv_type | (config->windows_apart ? PIPE_WINDOWS_APART : 0),
                               .ranks = rank_count,
                               .class_id = info.class_id,
                               .mask_words = (uint32_t)((config->desc->vocab_size + 31) / 32)};
    memcpy(setup.model_hash, info.layout_hash, sizeof(setup.model_hash));
    return setup;
}

/* ── what earlier engines left ───────────────────────────────────────────────────────────────────────────────── */

/* Another stage than the head looks at the bytes now: when the head finds a block, a plan is on its way already. */
static void list_kept(struct ranks *ranks)
{
    struct decoder *decoder = ranks->members[0].decoder;
    const struct kvpool *pool = decoder_pool(decoder);
    buf_clear(&ranks->order);
    if (!pool->kept)
        return;
    decoder_sift(decoder);
    for (uint32_t block = 0; block < pool->blocks && ranks->order.length < ORDER_BYTES_MAX / 2; block++) {
        struct pipe_seal seal = {.block = block};
        if (kvpool_sealed(pool, block, seal.hash, seal.parent))
            pipe_seal_write(&ranks->order, &seal);
    }
}

/* Only what all stages have, by the name that it has here, is there. */
static void compare_kept(struct ranks *ranks)
{
    const struct kvpool *pool = decoder_pool(ranks->members[0].decoder);
    uint8_t hash[KVPOOL_HASH_BYTES], parent[KVPOOL_HASH_BYTES];
    ranks->holders = mem_new_array(uint8_t, pool->blocks);
    for (unsigned stage = 1; stage < ranks->pipe->stages; stage++) {
        struct cursor cursor = cursor_of(ranks->pipe->ops->kept(ranks->pipe, stage));
        struct pipe_seal seal;
        while (cursor_left(&cursor) > 0 && pipe_seal_read(&cursor, pool->blocks, &seal)) {
            if (ranks->holders[seal.block] + 1u == stage && kvpool_sealed(pool, seal.block, hash, parent) &&
                memcmp(hash, seal.hash, sizeof(hash)) == 0 && memcmp(parent, seal.parent, sizeof(parent)) == 0)
                ranks->holders[seal.block]++;
        }
    }
}

enum status ranks_open_stage(const struct decoder_config *config, unsigned rank_count, struct crew *crew,
                             struct pipe *pipe, struct ranks **out, struct error *error)
{
    enum status status = open_all(config, rank_count, 1, pipe, crew, out, error);
    if (status != STATUS_OK)
        return status;
    const struct pipe_setup setup = setup_of(*out, config, rank_count);
    status = pipe->ops->setup(pipe, &setup, error);
    if (status != STATUS_OK) {
        ranks_close(*out);
        *out = NULL;
    } else if (decoder_pool((*out)->members[0].decoder)->kept) {
        compare_kept(*out);
    }
    return status;
}

void ranks_close(struct ranks *ranks)
{
    if (ranks == NULL)
        return;
    if (ranks->mapping != NULL)
        group_shm_abort(ranks->mapping, true);
    else if (ranks->count > 1 && ranks->members[ranks->count - 1].thread != NULL)
        group_local_stop(ranks->local);
    for (unsigned i = 0; i < ranks->count; i++) {
        if (ranks->members[i].thread != NULL)
            pool_thread_join(ranks->members[i].thread);
        if (ranks->members[i].decoder != NULL)
            decoder_close(ranks->members[i].decoder);
        if (ranks->members[i].mapping != NULL)
            group_shm_close(ranks->members[i].group);
    }
    group_local_close(ranks->local);
    if (ranks->crew != NULL)
        ranks->crew->ops->leave(ranks->crew);
    if (ranks->mapping != NULL)
        munmap(ranks->mapping, ranks->mapping_bytes);
    if (ranks->pool_file > 0)
        close(ranks->pool_file);
    buf_free(&ranks->order);
    mem_free(ranks->holders);
    mem_free(ranks->members);
    mem_free(ranks);
}

void ranks_info(const struct ranks *ranks, struct decoder_info *out)
{
    decoder_info(ranks->members[0].decoder, out);
}

const struct decoder *ranks_first(const struct ranks *ranks)
{
    return ranks->members[0].decoder;
}

enum status ranks_adapt(struct ranks *ranks, uint32_t number, const struct adapter *adapter, struct error *error)
{
    return decoder_adapt(ranks->members[0].decoder, number, adapter, error);
}

/* This process's part. */
static enum status run_own(struct ranks *ranks, const struct plan *plan, struct plan_result *result,
                           struct error *error)
{
    struct ranks_member *first = &ranks->members[0];
    if (first->group == NULL)
        return decoder_run(first->decoder, plan, result, error);
    enum status status = first->group->ops->publish(first->group, plan, result);
    if (status == STATUS_OK)
        status = decoder_run(first->decoder, plan, result, error);
    if (status == STATUS_OK)
        status = first->group->ops->complete(first->group);
    return status;
}

enum status ranks_launch(struct ranks *ranks, const struct plan *plan, struct plan_result *result, struct error *error)
{
    enum status status = STATUS_OK;
    if (ranks->pipe != NULL)
        status = ranks->pipe->ops->plan_put(ranks->pipe, plan, error);
    if (status == STATUS_OK)
        status = run_own(ranks, plan, result, error);
    return blame(ranks, status, error);
}

enum status ranks_result(struct ranks *ranks, uint64_t step, struct plan_result *result, size_t rows_count,
                         struct error *error)
{
    if (ranks->pipe == NULL) /* ranks_launch had it already */
        return STATUS_OK;
    return ranks->pipe->ops->result_take(ranks->pipe, step, result, rows_count, error);
}

enum status ranks_run(struct ranks *ranks, const struct plan *plan, struct plan_result *result, struct error *error)
{
    enum status status = ranks_launch(ranks, plan, result, error);
    return status == STATUS_OK ? ranks_result(ranks, plan->step, result, plan->rows_count, error) : status;
}

/* Members with a pool of their own: a shared one is spoken for by rank 0. */
static unsigned pools_of(const struct ranks *ranks)
{
    return ranks->pool_file > 0 ? 1 : ranks->count;
}

static void seal_own(struct ranks *ranks, const struct pipe_seal *seal, bool fetched)
{
    for (unsigned i = 0; i < pools_of(ranks); i++) {
        if (fetched) /* it came once, and ranks that share a kv head have it each */
            decoder_spread(ranks->members[i].decoder, seal->block);
        decoder_seal(ranks->members[i].decoder, seal->block, seal->hash, seal->parent);
    }
}

static void unseal_own(struct ranks *ranks, uint32_t block)
{
    for (unsigned i = 0; i < pools_of(ranks); i++)
        decoder_unseal(ranks->members[i].decoder, block);
}

static void tell_stages(struct ranks *ranks, enum pipe_order_kind kind)
{
    const struct pipe_order order = {kind, buf_bytes(&ranks->order)};
    CHECK(!ranks->order.overflow);
    for (unsigned i = 1; ranks->pipe != NULL && order.data.length > 0 && i < ranks->pipe->stages; i++)
        ranks->pipe->ops->order_put(ranks->pipe, i, &order);
}

/* What the head says of the pool's blocks. */
static bool obey(struct ranks *ranks, const struct ranks_follower *follower, const struct pipe_order *order)
{
    const uint32_t blocks = decoder_pool(ranks->members[0].decoder)->blocks;
    struct cursor cursor = cursor_of(order->data);
    if (order->kind == PIPE_ORDER_TRAVEL)
        return follower->travel == NULL || follower->travel(follower->context, order->data);
    while (cursor_left(&cursor) > 0) {
        struct pipe_seal seal;
        if (order->kind == PIPE_ORDER_UNSEAL) {
            const uint32_t block = cursor_u32le(&cursor);
            if (cursor.bad || block >= blocks)
                return false;
            unseal_own(ranks, block);
        } else {
            if (!pipe_seal_read(&cursor, blocks, &seal))
                return false;
            if (order->kind == PIPE_ORDER_EVICTED && follower->evicted != NULL)
                (void)follower->evicted(follower->context, seal.hash, seal.block);
            else if (order->kind != PIPE_ORDER_EVICTED)
                seal_own(ranks, &seal, order->kind == PIPE_ORDER_FETCHED);
        }
    }
    return true;
}

/* The head's plan has the paths of its own node. */
static enum status run_here(struct ranks *ranks, const char *folder, const struct plan *plan,
                            struct plan_result *result, struct error *error)
{
    struct plan_adapter adapters[PLAN_ADAPTERS_MAX];
    char *paths[PLAN_ADAPTERS_MAX];
    struct plan own = *plan;
    for (size_t i = 0; i < plan->adapters_count; i++) {
        adapters[i] = plan->adapters[i];
        paths[i] = folder != NULL && adapters[i].path[0] != '\0' ? adapter_place(folder, adapters[i].digest) : NULL;
        adapters[i].path = paths[i] != NULL ? paths[i] : adapters[i].path;
    }
    own.adapters = adapters;
    const enum status status = run_own(ranks, &own, result, error);
    for (size_t i = 0; i < plan->adapters_count; i++)
        mem_free(paths[i]);
    return status;
}

static enum status follow_pipe(struct ranks *ranks, const struct ranks_follower *follower, struct plan_result *result,
                               struct error *error)
{
    struct pipe *pipe = ranks->pipe;
    for (;;) {
        const struct plan *plan;
        struct pipe_order order;
        enum status status = pipe->ops->take(pipe, &plan, &order, error);
        if (status == STATUS_CLOSED && pipe->ops->failure(pipe, NULL) == STATUS_OK)
            return STATUS_OK;
        if (status == STATUS_OK && plan == NULL) {
            if (!obey(ranks, follower, &order))
                return error_set(error, STATUS_INVALID, "invalid command from the head");
            continue;
        }
        for (size_t i = 0; status == STATUS_OK && i < plan->rows_count; i++)
            result->scores[i].count = 0;
        if (status == STATUS_OK)
            memset(result->ids, 0xff, plan->rows_count * sizeof(*result->ids));
        if (status == STATUS_OK)
            status = run_here(ranks, follower->adapters, plan, result, error);
        if (status == STATUS_OK && pipe->stage + 1 == pipe->stages)
            status = pipe->ops->result_put(pipe, plan->step, result, plan->rows_count, error);
        if (status != STATUS_OK)
            return blame(ranks, status, error);
    }
}

enum status ranks_follow(const struct decoder_config *config, const struct ranks_follower *follower,
                         struct error *error)
{
    struct pipe *pipe = follower->pipe;
    struct pipe_setup setup;
    enum status status = pipe->ops->setup_take(pipe, &setup, error);
    if (status != STATUS_OK)
        return status;
    struct decoder_config own = *config;
    own.blocks = setup.blocks;
    own.slots = setup.slots;
    own.tokens_max = setup.tokens_max;
    own.blocks_per_slot_max = setup.blocks_per_slot_max;
    own.kv_type = (enum decoder_kv_type)(setup.kv_type & ~(uint32_t)PIPE_WINDOWS_APART);
    own.windows_apart = (setup.kv_type & PIPE_WINDOWS_APART) != 0 && config->device == NULL;
    struct ranks *ranks;
    status = open_all(&own, follower->rank_count, 1, pipe, follower->crew, &ranks, error);
    if (status != STATUS_OK)
        return status;
    const struct pipe_setup answer = setup_of(ranks, &own, follower->rank_count);
    list_kept(ranks);
    status = pipe->ops->setup_done(pipe, &answer, buf_bytes(&ranks->order), error);
    const bool is_ready = status == STATUS_OK;
    if (is_ready && follower->ready != NULL) {
        struct decoder_info info;
        ranks_info(ranks, &info);
        follower->ready(follower->context, &info, ranks_pool(ranks));
    }
    struct plan_result result = {.ids = mem_new_array(uint32_t, own.slots),
                                 .scores = mem_new_array(struct plan_scores, own.slots),
                                 .vector_length = config->desc->hidden};
    if (config->desc->pooling != MODEL_POOLING_NONE)
        result.vectors = mem_new_array(float, own.slots *result.vector_length);
    if (is_ready)
        status = follow_pipe(ranks, follower, &result, error);
    mem_free(result.ids);
    mem_free(result.scores);
    mem_free(result.vectors);
    if (is_ready && follower->over != NULL)
        follower->over(follower->context);
    ranks_close(ranks);
    return status;
}

void ranks_seal(struct ranks *ranks, const struct pipe_seal *seals, size_t count, bool fetched)
{
    buf_clear(&ranks->order);
    for (size_t i = 0; i < count; i++) {
        seal_own(ranks, &seals[i], fetched);
        if (ranks->pipe != NULL)
            pipe_seal_write(&ranks->order, &seals[i]);
    }
    tell_stages(ranks, fetched ? PIPE_ORDER_FETCHED : PIPE_ORDER_SEAL);
}

void ranks_evicted(struct ranks *ranks, const struct pipe_seal *seals, size_t count)
{
    buf_clear(&ranks->order);
    for (size_t i = 0; i < count && ranks->pipe != NULL; i++)
        pipe_seal_write(&ranks->order, &seals[i]);
    tell_stages(ranks, PIPE_ORDER_EVICTED);
}

void ranks_unseal(struct ranks *ranks, const uint32_t *blocks, size_t count)
{
    buf_clear(&ranks->order);
    for (size_t i = 0; i < count; i++) {
        uint8_t bytes[4];
        unseal_own(ranks, blocks[i]);
        store_u32le(bytes, blocks[i]);
        if (ranks->pipe != NULL)
            buf_append(&ranks->order, bytes, sizeof(bytes));
    }
    tell_stages(ranks, PIPE_ORDER_UNSEAL);
}

bool ranks_sealed(const struct ranks *ranks, uint32_t block, uint8_t hash[16], uint8_t parent[16])
{
    uint8_t own_hash[16], own_parent[16];
    if (!decoder_sealed(ranks->members[0].decoder, block, hash, parent) ||
        (ranks->pipe != NULL && (ranks->holders == NULL || ranks->holders[block] + 1u != ranks->pipe->stages)))
        return false;
    for (unsigned i = 1; i < pools_of(ranks); i++) {
        if (!decoder_sealed(ranks->members[i].decoder, block, own_hash, own_parent) ||
            memcmp(own_hash, hash, sizeof(own_hash)) != 0 || memcmp(own_parent, parent, sizeof(own_parent)) != 0)
            return false;
    }
    return true;
}

const struct kvpool *ranks_pool(const struct ranks *ranks)
{
    const bool whole = ranks->size == 1 || ranks->pool_file > 0;
    return whole ? decoder_pool(ranks->members[0].decoder) : NULL;
}

bool ranks_verify(const struct ranks *ranks, uint32_t block)
{
    for (unsigned i = 0; i < pools_of(ranks); i++) {
        if (!decoder_verify(ranks->members[i].decoder, block))
            return false;
    }
    return true;
}
