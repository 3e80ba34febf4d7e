/* tier.c: see tier.h. */
#include "worker/engine/links/tier.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/os/blocking.h"
#include "worker/engine/threads/pool.h"

/* Before the first get: a thread that wakes up, and copies. With the figures of a network's link, what computes within
 * its latency would never be tried, and the figures never corrected. */
static const struct pull_link FILE_GUESS = {.latency_s = 0.001, .bytes_per_s = 1e9};

/* A place in the file. */
struct slot {
    struct list node; /* in the list of use, the newest last; in none while it is held */
    uint8_t hash[KVPOOL_HASH_BYTES];
    bool taken;
    uint32_t holders;    /* gets that read it */
    uint64_t *checksums; /* [units]: of the seal */
};

/* One stream's blocks on their way back. */
struct job {
    struct list node;
    struct tier_result result;
    uint32_t count;
    uint32_t *slots, *blocks; /* [count] */
    double wait_s, flow_s;
    uint64_t asked_us;
};

/* What a get reads of a slot that it holds changes only when it has given it back; all else is under the mutex. */
struct tier {
    struct tier_config config;
    uint8_t *mapping;
    size_t units;
    struct slot *slots;
    uint32_t slots_count;
    struct pool_thread *thread;
    struct blocking *disk;        /* does a put's copy to a file, */
    uint32_t put_block, put_slot; /* from and to there */
    pthread_mutex_t mutex;
    pthread_cond_t changed;
    struct list used; /* the least recently used first; free ones before them */
    struct map by_hash;
    uint64_t bytes_left; /* to be put in this step */
    struct pull_link link;
    struct tier_counters counters;
    struct list jobs, done;
    bool stop;
};

static uint8_t *slot_bytes(const struct tier *tier, uint32_t slot)
{
    return tier->mapping + (size_t)slot * tier->config.pool->block_bytes;
}

static uint32_t slot_number(const struct tier *tier, const struct slot *slot)
{
    return (uint32_t)(slot - tier->slots);
}

/* ---- the thread ---- */

static bool is_whole(const struct tier *tier, uint32_t block, const uint64_t *checksums)
{
    for (size_t unit = 0; unit < tier->units; unit++)
        if (kvpool_checksum(tier->config.pool, block, unit) != checksums[unit])
            return false;
    return true;
}

static void get(const struct tier *tier, struct job *job)
{
    const struct kvpool *pool = tier->config.pool;
    const uint64_t begin_us = clock_mono_us();
    job->wait_s = (double)(begin_us - job->asked_us) / 1e6;
    for (uint32_t i = 0; i < job->count; i++) {
        memcpy(kvpool_unit(pool, job->blocks[i], 0, 0), slot_bytes(tier, job->slots[i]), pool->block_bytes);
        if (!is_whole(tier, job->blocks[i], tier->slots[job->slots[i]].checksums))
            break;
        memcpy(kvpool_checksums(pool, job->blocks[i]), tier->slots[job->slots[i]].checksums,
               tier->units * sizeof(uint64_t));
        kvpool_vouch(pool, job->blocks[i]);
        job->result.good++;
    }
    job->flow_s = (double)(clock_mono_us() - begin_us) / 1e6;
}

static void run(void *context)
{
    struct tier *tier = context;
    pthread_mutex_lock(&tier->mutex);
    while (!tier->stop) {
        struct list *node = list_first(&tier->jobs);
        if (node == NULL) {
            pthread_cond_wait(&tier->changed, &tier->mutex);
            continue;
        }
        list_remove(node);
        pthread_mutex_unlock(&tier->mutex);
        get(tier, LIST_ENTRY(node, struct job, node));
        pthread_mutex_lock(&tier->mutex);
        list_push_back(&tier->done, node);
        pthread_mutex_unlock(&tier->mutex);
        tier->config.notify(tier->config.context);
        pthread_mutex_lock(&tier->mutex);
    }
    pthread_mutex_unlock(&tier->mutex);
}

/* ---- open and close ---- */

static enum status make_file(struct tier *tier, size_t bytes, struct error *error)
{
    const bool in_memory = tier->config.path == NULL;
    const char *path = in_memory ? "the tier" : tier->config.path;
    int file =
        in_memory ? memfd_create("shoal-tier", MFD_CLOEXEC) : open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (file < 0)
        return error_set(error, STATUS_IO, "%s: %s", path, strerror(errno));
    if (!in_memory)
        (void)unlink(path);
    /* Taken now, since a write to a mapped hole of a full disk ends the process. */
    const int failed = posix_fallocate(file, 0, (off_t)bytes);
    enum status status = STATUS_OK;
    if (failed != 0)
        status = error_set(error, STATUS_NO_MEMORY, "%s: no room for %zu MiB: %s", path, bytes >> 20, strerror(failed));
    else if ((tier->mapping = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)) == MAP_FAILED)
        status = error_set(error, STATUS_NO_MEMORY, "%s: %s", path, strerror(errno));
    close(file);
    return status;
}

static void make_slots(struct tier *tier)
{
    tier->slots = mem_new_array(struct slot, tier->slots_count);
    uint64_t *checksums = mem_new_array(uint64_t, tier->slots_count * tier->units);
    for (uint32_t i = 0; i < tier->slots_count; i++) {
        tier->slots[i].checksums = checksums + i * tier->units;
        list_push_back(&tier->used, &tier->slots[i].node);
    }
}

static void free_tier(struct tier *tier)
{
    if (tier->slots != NULL)
        mem_free(tier->slots[0].checksums);
    mem_free(tier->slots);
    blocking_close(tier->disk);
    map_free(&tier->by_hash);
    pthread_mutex_destroy(&tier->mutex);
    pthread_cond_destroy(&tier->changed);
    mem_free(tier);
}

enum status tier_open(const struct tier_config *config, struct tier **out, struct error *error)
{
    const uint64_t slots = config->bytes / config->pool->block_bytes;
    if (slots == 0 || slots > UINT32_MAX / 2)
        return error_set(error, STATUS_INVALID, "a tier of %llu MiB would hold no blocks, or too many",
                         (unsigned long long)(config->bytes >> 20));
    struct tier *tier = mem_new(struct tier);
    tier->config = *config;
    tier->disk = blocking_open();
    tier->units = config->pool->layers * config->pool->kv_heads;
    tier->slots_count = (uint32_t)slots;
    tier->link = FILE_GUESS;
    tier->bytes_left = UINT64_MAX;
    list_init(&tier->used);
    list_init(&tier->jobs);
    list_init(&tier->done);
    map_init(&tier->by_hash, tier->slots_count);
    CHECK(pthread_mutex_init(&tier->mutex, NULL) == 0 && pthread_cond_init(&tier->changed, NULL) == 0);
    enum status status = make_file(tier, slots * config->pool->block_bytes, error);
    if (status == STATUS_OK) {
        make_slots(tier);
        status = pool_thread_start(run, tier, &tier->thread, error);
        if (status != STATUS_OK)
            munmap(tier->mapping, slots * config->pool->block_bytes);
    }
    if (status == STATUS_OK)
        *out = tier;
    else
        free_tier(tier);
    return status;
}

static void free_job(struct job *job)
{
    mem_free(job->slots);
    mem_free(job->blocks);
    mem_free(job);
}

void tier_close(struct tier *tier)
{
    if (tier == NULL)
        return;
    pthread_mutex_lock(&tier->mutex);
    tier->stop = true;
    pthread_cond_signal(&tier->changed);
    pthread_mutex_unlock(&tier->mutex);
    pool_thread_join(tier->thread);
    blocking_finish(tier->disk);
    LIST_FOR_EACH (node, &tier->jobs)
        free_job(LIST_ENTRY(node, struct job, node));
    LIST_FOR_EACH (node, &tier->done)
        free_job(LIST_ENTRY(node, struct job, node));
    munmap(tier->mapping, tier->slots_count * tier->config.pool->block_bytes);
    free_tier(tier);
}

struct pull_link tier_link(struct tier *tier)
{
    pthread_mutex_lock(&tier->mutex);
    const struct pull_link link = tier->link;
    pthread_mutex_unlock(&tier->mutex);
    return link;
}

const struct tier_counters *tier_counters(const struct tier *tier)
{
    return &tier->counters;
}

struct tier_use tier_use(struct tier *tier)
{
    struct tier_use use = {0};
    if (tier == NULL)
        return use;
    pthread_mutex_lock(&tier->mutex);
    use = (struct tier_use){.blocks = tier->slots_count, .taken = tier->by_hash.count, .got = tier->counters.got};
    pthread_mutex_unlock(&tier->mutex);
    return use;
}

/* ---- the others' side ---- */

static struct slot *find(const struct tier *tier, const uint8_t hash[KVPOOL_HASH_BYTES])
{
    return map_get(&tier->by_hash, bytes_of(hash, KVPOOL_HASH_BYTES));
}

static void forget(struct tier *tier, struct slot *slot)
{
    (void)map_remove(&tier->by_hash, bytes_of(slot->hash, KVPOOL_HASH_BYTES));
    slot->taken = false;
}

/* The last place in the order of use. */
static void touch(struct tier *tier, struct slot *slot)
{
    if (slot->holders > 0)
        return;
    list_remove(&slot->node);
    list_push_back(&tier->used, &slot->node);
}

void tier_step(struct tier *tier)
{
    pthread_mutex_lock(&tier->mutex);
    tier->bytes_left = MAX_OF((uint64_t)TIER_BYTES_PER_STEP,
                              (1 + 2 * (uint64_t)tier->config.entry_blocks) * tier->config.pool->block_bytes);
    pthread_mutex_unlock(&tier->mutex);
}

static void copy_block(void *context)
{
    const struct tier *tier = context;
    memcpy(slot_bytes(tier, tier->put_slot), kvpool_block(tier->config.pool, tier->put_block),
           tier->config.pool->block_bytes);
}

static bool put(struct tier *tier, const uint8_t hash[KVPOOL_HASH_BYTES], uint32_t block)
{
    const struct kvpool *pool = tier->config.pool;
    uint8_t sealed[KVPOOL_HASH_BYTES];
    struct slot *known = find(tier, hash);
    if (known != NULL) {
        touch(tier, known);
        return true;
    }
    struct list *node = list_first(&tier->used);
    if (node == NULL || blocking_is_busy(tier->disk) || tier->bytes_left < pool->block_bytes ||
        !kvpool_sealed(pool, block, sealed, NULL) || memcmp(sealed, hash, sizeof(sealed)) != 0) {
        tier->counters.passed_over++;
        return false;
    }
    struct slot *slot = LIST_ENTRY(node, struct slot, node);
    if (slot->taken)
        forget(tier, slot);
    tier->put_block = block;
    tier->put_slot = slot_number(tier, slot);
    if (tier->config.path == NULL)
        copy_block(tier);
    else if (!blocking_call(tier->disk, copy_block, tier)) /* the slot stays free, whatever arrives in it */
        return false;
    memcpy(slot->hash, hash, sizeof(slot->hash));
    if (map_put(&tier->by_hash, bytes_of(slot->hash, sizeof(slot->hash)), slot) != STATUS_OK)
        return false;
    slot->taken = true;
    memcpy(slot->checksums, kvpool_checksums(pool, block), tier->units * sizeof(*slot->checksums));
    touch(tier, slot);
    tier->bytes_left -= pool->block_bytes;
    tier->counters.put++;
    return true;
}

bool tier_put(struct tier *tier, const uint8_t hash[KVPOOL_HASH_BYTES], uint32_t block)
{
    kvpool_await(tier->config.pool, block);
    pthread_mutex_lock(&tier->mutex);
    const bool is_here = put(tier, hash, block);
    pthread_mutex_unlock(&tier->mutex);
    return is_here;
}

static uint32_t leading(const struct tier *tier, const uint8_t (*hashes)[KVPOOL_HASH_BYTES], uint32_t count)
{
    uint32_t there = 0;
    while (there < count && find(tier, hashes[there]) != NULL)
        there++;
    return there;
}

uint32_t tier_leading(struct tier *tier, const uint8_t (*hashes)[KVPOOL_HASH_BYTES], uint32_t count)
{
    pthread_mutex_lock(&tier->mutex);
    const uint32_t there = leading(tier, hashes, count);
    for (uint32_t i = there; i > 0; i--)
        touch(tier, find(tier, hashes[i - 1]));
    pthread_mutex_unlock(&tier->mutex);
    return there;
}

static bool has(void *tier, const uint8_t name[KVPOOL_HASH_BYTES])
{
    return tier_leading(tier, (const uint8_t(*)[KVPOOL_HASH_BYTES])name, 1) > 0;
}

uint32_t tier_reach(struct tier *tier, struct engine *engine, uint64_t handle)
{
    const uint8_t(*hashes)[KVPOOL_HASH_BYTES];
    uint32_t hits;
    const uint32_t count = tier != NULL ? engine_chain(engine, handle, &hashes, &hits) : 0;
    if (count == 0)
        return 0;
    hits += tier_leading(tier, hashes + hits, count - hits);
    return engine_resumable(engine, hashes, hits, &(struct batch_elsewhere){has, tier});
}

void tier_begin(struct tier *tier, uint64_t handle, const uint8_t (*hashes)[KVPOOL_HASH_BYTES], uint32_t count,
                const uint32_t *blocks)
{
    struct job *job = mem_new(struct job);
    *job = (struct job){.result = {.handle = handle}, .asked_us = clock_mono_us()};
    job->slots = mem_new_array(uint32_t, count);
    job->blocks = mem_dup(blocks, count * sizeof(*blocks));
    pthread_mutex_lock(&tier->mutex);
    job->count = leading(tier, hashes, count);
    for (uint32_t i = 0; i < job->count; i++) {
        struct slot *slot = find(tier, hashes[i]);
        if (slot->holders++ == 0)
            list_remove(&slot->node);
        job->slots[i] = slot_number(tier, slot);
    }
    list_push_back(&tier->jobs, &job->node);
    pthread_cond_signal(&tier->changed);
    pthread_mutex_unlock(&tier->mutex);
}

/* Under the mutex. Gives the slots back; the one whose bytes were not what was sealed is forgotten. */
static void take_back(struct tier *tier, const struct job *job)
{
    for (uint32_t i = 0; i < job->count; i++) {
        struct slot *slot = &tier->slots[job->slots[i]];
        const bool is_bad = i == job->result.good;
        if (is_bad) {
            tier->counters.bad++;
            if (slot->taken)
                forget(tier, slot);
        }
        if (--slot->holders == 0)
            list_push_back(&tier->used, &slot->node);
    }
    tier->counters.got += job->result.good;
}

bool tier_receive(struct tier *tier, struct tier_result *out)
{
    struct job *job = NULL;
    pthread_mutex_lock(&tier->mutex);
    struct list *node = list_first(&tier->done);
    if (node != NULL) {
        job = LIST_ENTRY(node, struct job, node);
        list_remove(node);
        take_back(tier, job);
        pull_link_observe(&tier->link, (uint64_t)job->result.good * tier->config.pool->block_bytes, job->wait_s,
                          job->flow_s);
        *out = job->result;
        free_job(job);
    }
    pthread_mutex_unlock(&tier->mutex);
    return job != NULL;
}
