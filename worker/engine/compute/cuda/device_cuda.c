/* cuda/device_cuda: the CUDA device's table (device.h): memory, and how the devices of a stage meet. Everything is
 * taken at open; a step allocates nothing. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/cuda/device_parts.h"

enum { ALIGN = 256, SCRATCH_BYTES = 64 << 20 };

enum status device_failed(struct device *device, struct error *error)
{
    return error_set(error, STATUS_IO, "CUDA: %s.", device->ranks.error);
}

/* Zeroed; NULL once anything has failed. */
static void *take(struct device *device, size_t count, size_t size)
{
    void *memory = NULL;
    CHECK(device->memory_count < COUNT_OF(device->memory));
    if (device->ranks.error[0] != '\0' ||
        !cuda_ranks_cuda(&device->ranks, cudaMalloc(&memory, MAX_OF(count * size, (size_t)ALIGN)), "allocating memory"))
        return NULL;
    device->memory[device->memory_count++] = memory;
    (void)cuda_ranks_cuda(&device->ranks, cudaMemset(memory, 0, count * size), "its memory can't be cleared");
    return memory;
}

/* Pinned host memory, which copies reach at full speed and without holding up a thread. */
static void *take_pinned(struct device *device, size_t count, size_t size)
{
    void *memory = NULL;
    if (device->ranks.error[0] == '\0')
        (void)cuda_ranks_cuda(&device->ranks, cudaMallocHost(&memory, count * size),
                              "can't allocate pinned host memory");
    return memory;
}

static size_t widest(const struct device_config *config)
{
    const size_t columns = MAX_OF(MAX_OF(config->hidden, config->ffn), config->q_heads * config->head_dim);
    return (columns + BACKEND_BLOCK - 1) / BACKEND_BLOCK * BACKEND_BLOCK;
}

/* Floats of the largest slice that a rank computes in a layer; rank 0 has the most columns of each kind. */
static size_t layer_floats(const struct device_config *config)
{
    const struct weights_slices *most = &config->slices[0];
    const size_t columns = MAX_OF(MAX_OF(most->hidden.count, most->ffn.count), most->q_heads.count * config->head_dim);
    return fast_padded(config->products, config->tokens_max) * (columns + BACKEND_PACK);
}

/* Likewise, with the logits. */
static size_t slice_floats(const struct device_config *config)
{
    return MAX_OF(layer_floats(config),
                  fast_padded(config->products, config->slots) * (config->slices[0].vocab.count + BACKEND_PACK));
}

static size_t gathered_bytes(const struct device_config *config)
{
    return config->ranks > 1 ? config->ranks * slice_floats(config) * sizeof(float) : 0;
}

static void take_activations(struct device *device)
{
    const struct device_config *config = &device->config;
    const struct weights_slices *own = &config->slices[config->rank];
    const size_t tokens = config->tokens_max, rows = MAX_OF(tokens, config->slots), columns = widest(config);
    const size_t blocks = columns / BACKEND_BLOCK;
    const size_t halves = config->products->rung != DEVICE_RUNG_EXACT ? fast_padded(config->products, rows) : 0;
    const size_t fused = MAX_OF((own->q_heads.count + 2 * own->kv_heads.count) * config->head_dim, 2 * own->ffn.count) +
                         (size_t)KERNELS_PRODUCTS_MAX * BACKEND_PACK;
    device->x = take(device, tokens * config->hidden, sizeof(float));
    device->normed = take(device, rows * config->hidden, sizeof(float));
    device->f16 = take(device, halves * config->hidden, sizeof(uint16_t));
    device->bf16 = take(device, halves * config->hidden, sizeof(uint16_t));
    device->y =
        take(device, MAX_OF(fast_padded(config->products, tokens) * fused, slice_floats(config)), sizeof(float));
    device->middle = take(device, layer_floats(config), sizeof(float));
    device->whole = take(device, gathered_bytes(config), 1);
    device->drawn = take(device, config->slots, sizeof(uint32_t));
    if (own->vocab.count > 0 && config->rank == 0) {
        device->host_logits = take_pinned(device, config->slots * config->vocab, sizeof(float));
        device->host_drawn = take_pinned(device, config->slots, sizeof(uint32_t));
    }
    device->act.q = take(device, rows * columns, sizeof(*device->act.q));
    device->act.d = take(device, rows * blocks, sizeof(*device->act.d));
    device->act.dsum = take(device, rows * blocks, sizeof(*device->act.dsum));
    device->act.sum = take(device, rows * blocks, sizeof(*device->act.sum));
    device->scratch = take(device, SCRATCH_BYTES, 1);
}

static void list_windows(struct device *device)
{
    const struct device_config *config = &device->config;
    const struct weights_slices *own = &config->slices[config->rank];
    const size_t row_bytes = own->q_heads.count * KERNELS_PARTIAL_FLOATS(config->head_dim) * sizeof(float);
    const size_t heads = MIN_OF(config->q_heads / config->kv_heads, own->q_heads.count);
    device->windows = mem_new_array(struct window_work, config->layers);
    for (size_t layer = 0; layer < config->layers; layer++) {
        const size_t window = config->weights->layer[layer].window;
        if (device_window(device, window) == NULL)
            device->windows[device->windows_count++].plan =
                (struct attention_plan){.window = (uint32_t)window,
                                        .tile_tokens = kernels_tile_tokens(config->products->tensor_attention, heads),
                                        .kv_heads = (uint32_t)own->kv_heads.count,
                                        .scratch_rows = (uint32_t)(SCRATCH_BYTES / row_bytes)};
    }
}

/* Of a token: id, position, slot, its angles; of a slot: its draw; of a window: its work. Each list begins at a line. */
static void take_inputs(struct device *device)
{
    const struct device_config *config = &device->config;
    const size_t per_token = 3 * sizeof(uint32_t) + config->ropes * config->rope_dim * sizeof(float);
    const size_t per_slot =
        sizeof(uint32_t) + sizeof(struct kernels_draw) + ADJUSTS_PER_SLOT * sizeof(struct kernels_adjust);
    const size_t per_window = (config->tokens_max + ATTENTION_PLAN_SPLITS_MAX) * sizeof(struct kernels_work) +
                              config->tokens_max * sizeof(struct kernels_merge) + (size_t)2 * ALIGN;
    struct inputs *inputs = &device->inputs;
    inputs->bytes = config->tokens_max * per_token + config->slots * per_slot + device->windows_count * per_window +
                    (size_t)13 * ALIGN;
    inputs->device = take(device, inputs->bytes, 1);
    inputs->host = take_pinned(device, inputs->bytes, 1);
}

static void set_columns(struct device *device)
{
    const struct device_config *config = &device->config;
    for (unsigned rank = 0; rank < config->ranks; rank++) {
        const struct weights_slices *its = &config->slices[rank];
        device->attended_first[rank] = its->q_heads.first * config->head_dim;
        device->hidden_first[rank] = its->hidden.first;
        device->ffn_first[rank] = its->ffn.first;
        device->vocab_first[rank] = its->vocab.first;
    }
    device->attended_first[config->ranks] = config->q_heads * config->head_dim;
    device->hidden_first[config->ranks] = config->hidden;
    device->ffn_first[config->ranks] = config->ffn;
    device->vocab_first[config->ranks] = config->vocab;
}

static void take_pool(struct device *device)
{
    const bool was_well = device->ranks.error[0] == '\0';
    const size_t blocks = device->config.pool->blocks;
    device->blocks = take(device, blocks, device->block_bytes);
    if (was_well && device->blocks == NULL)
        (void)format_into(
            device->ranks.error, sizeof(device->ranks.error),
            "device %d: out of memory for %zu tokens of KV cache (%zu MiB); lower --context or --pool-tokens",
            device->ranks.device, blocks * DECODER_BLOCK_TOKENS, blocks * device->block_bytes >> 20);
}

static void take_events(struct device *device)
{
    device->layer_done = mem_new_array(cudaEvent_t, device->config.layers);
    for (size_t layer = 0; layer < device->config.layers && device->ranks.error[0] == '\0'; layer++)
        (void)cuda_ranks_cuda(&device->ranks,
                              cudaEventCreateWithFlags(&device->layer_done[layer], cudaEventDisableTiming),
                              "can't create an event");
}

static void cuda_close(struct device *device)
{
    (void)cudaSetDevice(device->ranks.device);
    for (size_t layer = 0; device->layer_done != NULL && layer < device->config.layers; layer++) {
        if (device->layer_done[layer] != NULL)
            (void)cudaEventDestroy(device->layer_done[layer]);
    }
    blocks_close(device);
    void *const pinned[] = {device->inputs.host, device->host_logits, device->host_drawn};
    for (size_t i = 0; i < COUNT_OF(pinned); i++) {
        if (pinned[i] != NULL)
            (void)cudaFreeHost(pinned[i]);
    }
    for (size_t i = 0; i < device->memory_count; i++)
        (void)cudaFree(device->memory[i]);
    fast_close(&device->fast);
    cuda_ranks_close(&device->ranks);
    mem_free(device->layer_done);
    mem_free(device->windows);
    mem_free(device);
}

static enum status cuda_open(const struct device_config *config, struct device **out, uint8_t **weights,
                             struct error *error)
{
    struct device *device = mem_new(struct device);
    const struct kvpool *pool = config->pool;
    device->config = *config;
    device->block_bytes = pool->unit_bytes * config->places.count * config->layers;
    set_columns(device);
    list_windows(device);
    if (cuda_ranks_prepare(&device->ranks, (int)config->index, gathered_bytes(config))) {
        *weights = take(device, config->weights->slab_bytes, 1);
        device->tables = take(device, config->slots * config->blocks_per_slot_max, sizeof(uint32_t));
        take_activations(device);
        take_inputs(device);
        take_events(device);
        blocks_open(device);
        take_pool(device);
    }
    if (device->ranks.error[0] == '\0') {
        (void)cuda_ranks_cuda(
            &device->ranks,
            cudaMemcpy(*weights, config->weights->slab, config->weights->slab_bytes, cudaMemcpyHostToDevice),
            "can't copy the weights to it");
    }
    if (device->ranks.error[0] == '\0')
        fast_open(&device->fast, &device->ranks, config, *weights);
    if (device->ranks.error[0] != '\0') {
        const enum status status = device_failed(device, error);
        cuda_close(device);
        return status;
    }
    device->config.weights = NULL;
    *out = device;
    return STATUS_OK;
}

static enum status cuda_memory(unsigned index, uint64_t *free_bytes, uint64_t *total_bytes, struct error *error)
{
    size_t available = 0, total = 0;
    int count = 0;
    cudaError_t result = cudaGetDeviceCount(&count);
    if (result == cudaSuccess && index >= (unsigned)count)
        return error_set(error, STATUS_NOT_FOUND, "There is no CUDA device %u; this machine has %d.", index, count);
    if (result == cudaSuccess)
        result = cudaSetDevice((int)index);
    if (result == cudaSuccess)
        result = cudaMemGetInfo(&available, &total);
    if (result != cudaSuccess)
        return error_set(error, STATUS_UNSUPPORTED, "CUDA device %u can't be used: %s.", index,
                         cudaGetErrorString(result));
    *free_bytes = available;
    *total_bytes = total;
    return STATUS_OK;
}

/* Dense BF16 operations of a multiprocessor in a cycle, summed in F32. GeForce cards have half of their architecture's. */
static double half_ops_per_cycle(int architecture)
{
    return architecture == 80 ? 2048 : architecture / 10 == 9 ? 4096 : architecture / 10 == 10 ? 8192 : 1024;
}

static enum status cuda_facts(unsigned index, struct device_facts *out, struct error *error)
{
    enum { MAJOR, MINOR, PROCESSORS, CLOCK_KHZ, MEMORY_KHZ, BUS_BITS, ASKED };
    static const enum cudaDeviceAttr attributes[ASKED] = {
        cudaDevAttrComputeCapabilityMajor, cudaDevAttrComputeCapabilityMinor,
        cudaDevAttrMultiProcessorCount,    cudaDevAttrClockRate,
        cudaDevAttrMemoryClockRate,        cudaDevAttrGlobalMemoryBusWidth};
    int value[ASKED], devices = 0;
    cudaError_t result = cudaGetDeviceCount(&devices);
    for (size_t i = 0; i < ASKED && result == cudaSuccess; i++)
        result = cudaDeviceGetAttribute(&value[i], attributes[i], (int)index);
    if (result != cudaSuccess)
        return error_set(error, STATUS_UNSUPPORTED, "CUDA device %u can't be used: %s.", index,
                         cudaGetErrorString(result));
    const int architecture = 10 * value[MAJOR] + value[MINOR];
    /* Some devices that share the host's memory report no clock or bus. */
    const double cycles_per_s = 1e3 * (value[CLOCK_KHZ] > 0 ? value[CLOCK_KHZ] : 1e6) * value[PROCESSORS];
    const double bytes_per_s = 2e3 * value[MEMORY_KHZ] * value[BUS_BITS] / 8; /* two transfers in a cycle */
    *out = (struct device_facts){.devices = (unsigned)devices,
                                 .architecture = (unsigned)architecture,
                                 .processors = (unsigned)value[PROCESSORS],
                                 .bytes_per_s = bytes_per_s > 0 ? bytes_per_s : 100e9,
                                 .float_ops_per_s = cycles_per_s * (architecture == 80 ? 128 : 256),
                                 .half_ops_per_s = cycles_per_s * half_ops_per_cycle(architecture)};
    return STATUS_OK;
}

/* ── meeting ─────────────────────────────────────────────────────────────────────────────────────────────────── */

enum { CONNECT_S = 60 };

static enum status cuda_name(struct device *device, uint8_t id[DEVICE_ID_BYTES], struct error *error)
{
    ncclUniqueId made;
    _Static_assert(sizeof(made) == DEVICE_ID_BYTES, "what NCCL calls a name");
    if (!cuda_ranks_nccl(&device->ranks, ncclGetUniqueId(&made), "NCCL can't create an id for the group"))
        return device_failed(device, error);
    memcpy(id, &made, sizeof(made));
    return STATUS_OK;
}

/* Each rank fills its slice with its number, and looks for everyone's in the last of the gathered rows. */
static bool try_exchanges(struct device *device, size_t rows)
{
    struct cuda_ranks *ranks = &device->ranks;
    const size_t *first = device->hidden_first, row_bytes = device->config.hidden * sizeof(float);
    const struct cuda_area area = {device->y, device->whole, rows, sizeof(float), BACKEND_PACK, first};
    const char *what = "testing a gather";
    uint32_t *row = mem_alloc(row_bytes);
    bool good = cuda_ranks_cuda(ranks,
                                cudaMemsetAsync(device->y, (int)ranks->rank + 1,
                                                layer_floats(&device->config) * sizeof(float), ranks->stream),
                                what) &&
                cuda_ranks_broadcast(ranks, device->x, rows * row_bytes) && cuda_ranks_gather(ranks, &area) &&
                cuda_ranks_wait(ranks, CONNECT_S) &&
                cuda_ranks_cuda(ranks,
                                cudaMemcpy(row, (uint8_t *)device->whole + (rows - 1) * row_bytes, row_bytes,
                                           cudaMemcpyDeviceToHost),
                                what);
    for (unsigned rank = 0; rank < ranks->ranks && good; rank++) {
        for (size_t i = first[rank]; i < first[rank + 1]; i++)
            good = good && row[i] == 0x01010101u * (rank + 1);
        if (!good)
            (void)format_into(
                ranks->error, sizeof(ranks->error),
                "device %d: NCCL delivers wrong data from rank %u; check the links between the GPUs, or use tp=1",
                ranks->device, rank);
    }
    mem_free(row);
    return good;
}

/* NCCL connects ranks at their first exchange of a kind, which must not fall into a step that is watched for hangs. */
static enum status cuda_join(struct device *device, const uint8_t id[DEVICE_ID_BYTES], struct error *error)
{
    ncclUniqueId given;
    memcpy(&given, id, sizeof(given));
    bool good = cuda_ranks_join(&device->ranks, given, device->config.rank, device->config.ranks);
    const size_t rows[] = {1, device->config.tokens_max};
    for (size_t i = 0; i < COUNT_OF(rows) && good; i++)
        good = try_exchanges(device, rows[i]);
    return good ? STATUS_OK : device_failed(device, error);
}

extern const struct device_ops cuda_device;
__attribute__((visibility("default"))) const struct device_ops cuda_device = {.memory = cuda_memory,
                                                                              .facts = cuda_facts,
                                                                              .choose = fast_choose,
                                                                              .open = cuda_open,
                                                                              .close = cuda_close,
                                                                              .name = cuda_name,
                                                                              .join = cuda_join,
                                                                              .pin = blocks_pin,
                                                                              .load = blocks_load,
                                                                              .save = blocks_save,
                                                                              .run = device_run};
