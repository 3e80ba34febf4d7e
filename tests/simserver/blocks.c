/* blocks: a rank's KV memory, its prefix cache and the tier in host memory, and their events. See state.h.
 *
 * A block is empty, private to a request, or shared under the hash of all IDs up to its end. A shared block that nobody holds is idle,
 * and stays until its room is needed. Each shared block is also copied to host memory. */
#include <msgpack.h>

#include "base/hash.h"
#include "tests/simserver/state.h"

/* ---- events */

static int append(void *out, const char *data, size_t length)
{
    buf_append(out, data, length);
    return 0;
}

static void pack_text(msgpack_packer *packer, const char *text)
{
    if (text[0] == '\0') {
        msgpack_pack_nil(packer);
        return;
    }
    msgpack_pack_str(packer, strlen(text));
    msgpack_pack_str_body(packer, text, strlen(text));
}

static void pack_member(msgpack_packer *packer, const char *key, const char *text)
{
    pack_text(packer, key);
    pack_text(packer, text);
}

static void pack_hash(const struct rank *rank, msgpack_packer *packer, uint64_t hash)
{
    if (is_sglang(rank->server)) {
        msgpack_pack_int64(packer, (int64_t)hash);
    } else {
        msgpack_pack_uint64(packer, hash);
    }
}

static msgpack_packer begin_event(struct rank *rank, const char *type, size_t members)
{
    msgpack_packer packer = {&rank->events, append};
    rank->events_count++;
    msgpack_pack_map(&packer, 1 + members);
    pack_member(&packer, "type", type);
    return packer;
}

static msgpack_packer begin_block_event(struct rank *rank, const char *type, const struct tier *tier, uint64_t hash,
                                        size_t members)
{
    msgpack_packer packer = begin_event(rank, type, 2 + members);
    pack_member(&packer, "medium", tier->medium);
    pack_text(&packer, "block_hashes");
    msgpack_pack_array(&packer, 1);
    pack_hash(rank, &packer, hash);
    return packer;
}

/* vLLM names the adapter with every block, and the salt with a prompt's first one. */
static void pack_extra_keys(msgpack_packer *packer, const char *adapter, const char *salt)
{
    const size_t count = (size_t)(adapter[0] != '\0') + (size_t)(salt[0] != '\0');
    pack_member(packer, "lora_name", adapter);
    pack_text(packer, "extra_keys");
    msgpack_pack_array(packer, 1);
    if (count == 0) {
        msgpack_pack_nil(packer);
        return;
    }
    msgpack_pack_array(packer, count);
    if (adapter[0] != '\0') {
        pack_text(packer, adapter);
    }
    if (salt[0] != '\0') {
        pack_text(packer, salt);
    }
}

static void tell_stored(const struct request *request, const struct tier *tier, size_t index)
{
    struct rank *rank = request->rank;
    msgpack_packer packer = begin_block_event(rank, "BlockStored", tier, request->hashes.items[index], 5);
    pack_text(&packer, "parent_block_hash");
    if (index > 0) {
        pack_hash(rank, &packer, request->hashes.items[index - 1]);
    } else {
        msgpack_pack_nil(&packer);
    }
    pack_text(&packer, "block_size");
    msgpack_pack_uint32(&packer, BLOCK_TOKENS);
    pack_text(&packer, "token_ids");
    msgpack_pack_array(&packer, BLOCK_TOKENS);
    for (size_t i = 0; i < BLOCK_TOKENS; i++) {
        const size_t at = index * BLOCK_TOKENS + i;
        if (rank->server->config.lists_pairs) {
            msgpack_pack_array(&packer, 2);
            msgpack_pack_uint32(&packer, request->ids.items[at]);
            msgpack_pack_uint32(&packer, request->ids.items[MIN_OF(at + 1, request->ids.count - 1)]);
        } else {
            msgpack_pack_uint32(&packer, request->ids.items[at]);
        }
    }
    if (is_sglang(rank->server)) {
        pack_member(&packer, "lora_id", "");
        pack_member(&packer, "cache_salt", request->salt);
    } else {
        pack_extra_keys(&packer, request->adapter, index == 0 ? request->salt : "");
    }
}

void blocks_publish(struct rank *rank)
{
    struct simserver *server = rank->server;
    msgpack_packer packer = {&server->text, append};
    if (rank->events_count == 0) {
        return;
    }
    msgpack_pack_array(&packer, 3);
    msgpack_pack_double(&packer, (double)server->now_us / 1e6);
    msgpack_pack_array(&packer, rank->events_count);
    buf_append_bytes(&server->text, buf_bytes(&rank->events));
    msgpack_pack_int64(&packer, rank - server->ranks);
    outputs_send(server, (struct simserver_output){.kind = SIMSERVER_KV_EVENTS});
    buf_clear(&rank->events);
    rank->events_count = 0;
}

/* ---- tiers */

static void init_tier(struct tier *tier, const char *medium, uint32_t tokens)
{
    *tier = (struct tier){.medium = medium, .size = tokens / BLOCK_TOKENS, .empty_count = tokens / BLOCK_TOKENS};
    map_init(&tier->blocks, SIZE_MAX);
    list_init(&tier->idle);
}

static uint64_t evict(struct tier *tier)
{
    struct block *block = LIST_ENTRY(tier->idle.next, struct block, node);
    const uint64_t hash = block->hash;
    list_remove(&block->node);
    mem_free(map_remove_u64(&tier->blocks, hash));
    tier->idle_count--;
    tier->empty_count++;
    return hash;
}

static void take_room(struct rank *rank, struct tier *tier)
{
    if (tier->empty_count == 0) {
        const uint64_t hash = evict(tier);
        if (rank->server->config.has_events) {
            (void)begin_block_event(rank, "BlockRemoved", tier, hash, 0);
        }
    }
    tier->empty_count--;
}

static struct block *hold(struct tier *tier, struct block *block)
{
    tier->idle_count -= block->holders++ == 0;
    list_remove(&block->node);
    return block;
}

static void let_go(struct tier *tier, struct block *block)
{
    if (--block->holders == 0) {
        list_push_back(&tier->idle, &block->node);
        tier->idle_count++;
    }
}

/* The caller has taken its room, and holds it. */
static struct block *store(const struct request *request, struct tier *tier, size_t index)
{
    struct block *block = mem_new(struct block);
    *block = (struct block){.hash = request->hashes.items[index], .holders = 1};
    list_init(&block->node);
    CHECK(map_put_u64(&tier->blocks, block->hash, block) == STATUS_OK);
    if (request->rank->server->config.has_events) {
        tell_stored(request, tier, index);
    }
    return block;
}

static void keep_in_host(const struct request *request, size_t index)
{
    struct tier *host = &request->rank->host;
    if (host->size == 0) {
        return;
    }
    struct block *known = map_get_u64(&host->blocks, request->hashes.items[index]);
    if (known == NULL) {
        take_room(request->rank, host);
    }
    let_go(host, known != NULL ? hold(host, known) : store(request, host, index));
}

void blocks_init(struct rank *rank)
{
    init_tier(&rank->device, "GPU", rank->server->config.pool_tokens);
    init_tier(&rank->host, is_sglang(rank->server) ? "CPU_PINNED" : "CPU", rank->server->config.host_tokens);
    buf_init(&rank->events, TEXT_BYTES_MAX);
}

void blocks_clear(struct rank *rank)
{
    while (rank->device.idle_count + rank->host.idle_count > 0) {
        (void)evict(rank->device.idle_count > 0 ? &rank->device : &rank->host);
    }
    if (rank->server->config.has_events) {
        (void)begin_event(rank, "AllBlocksCleared", 0);
    }
}

void blocks_free(struct rank *rank)
{
    blocks_clear(rank);
    CHECK(rank->device.empty_count == rank->device.size);
    map_free(&rank->device.blocks);
    map_free(&rank->host.blocks);
    buf_free(&rank->events);
}

uint32_t blocks_available(const struct rank *rank)
{
    return rank->device.empty_count + rank->device.idle_count;
}

/* ---- a request's blocks */

static uint32_t blocks_for(uint32_t tokens)
{
    return (tokens + BLOCK_TOKENS - 1) / BLOCK_TOKENS;
}

static uint64_t hash_at(struct request *request, size_t index)
{
    for (size_t at = request->hashes.count; at <= index; at++) {
        const uint64_t parent = at > 0
                                    ? request->hashes.items[at - 1]
                                    : hash_xx64(request->salt, NAME_BYTES, hash_xx64(request->adapter, NAME_BYTES, 0));
        *ARRAY_PUSH(&request->hashes) =
            hash_xx64(request->ids.items + at * BLOCK_TOKENS, BLOCK_TOKENS * sizeof(uint32_t), parent);
    }
    return request->hashes.items[index];
}

/* The last ID is always computed, and a cache has no scores. */
struct found blocks_find(struct request *request)
{
    const struct rank *rank = request->rank;
    const uint32_t most = request->scores_prompt ? 0 : (request_length(request) - 1) / BLOCK_TOKENS;
    struct found found = {.needed_blocks = blocks_for(request_length(request))};
    uint32_t count = 0;
    for (const struct block *block;
         count < most && (block = map_get_u64(&rank->device.blocks, hash_at(request, count))) != NULL; count++) {
        found.needed_blocks -= block->holders > 0;
    }
    found.device_blocks = count;
    while (count < most && map_get_u64(&rank->host.blocks, hash_at(request, count)) != NULL) {
        count++;
    }
    found.tokens = count * BLOCK_TOKENS;
    return found;
}

void blocks_attach(struct request *request, struct found found)
{
    struct tier *device = &request->rank->device;
    for (; request->held < found.device_blocks; request->held++) {
        *ARRAY_PUSH(&request->shared) = hold(device, map_get_u64(&device->blocks, hash_at(request, request->held)));
    }
    request->rank->restored_tokens += found.tokens - found.device_blocks * BLOCK_TOKENS;
    request->computed = found.tokens;
}

bool blocks_grow(struct request *request, uint32_t tokens)
{
    if (blocks_for(tokens) > request->held + blocks_available(request->rank)) {
        return false;
    }
    for (; request->held < blocks_for(tokens); request->held++) {
        take_room(request->rank, &request->rank->device);
    }
    return true;
}

void blocks_share(struct request *request, uint32_t tokens)
{
    struct tier *device = &request->rank->device;
    for (size_t index = request->shared.count; index < tokens / BLOCK_TOKENS; index++) {
        struct block *known = map_get_u64(&device->blocks, hash_at(request, index));
        device->empty_count += known != NULL; /* the request gives up its own copy */
        *ARRAY_PUSH(&request->shared) = known != NULL ? hold(device, known) : store(request, device, index);
        keep_in_host(request, index);
    }
}

/* From the end, so that the beginning of a text is evicted last. */
void blocks_release(struct request *request)
{
    struct tier *device = &request->rank->device;
    device->empty_count += request->held - (uint32_t)request->shared.count;
    while (request->shared.count > 0) {
        let_go(device, request->shared.items[--request->shared.count]);
        keep_in_host(request, request->shared.count);
    }
    request->held = request->computed = request->planned = 0;
}
