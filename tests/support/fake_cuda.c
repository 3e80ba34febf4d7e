/* Stands in for CUDA's runtime, as far as the CUDA module calls it, on a machine without a device: devices are numbers,
 * and their memory is the host's. Kernels are device_host.c's business, NCCL fake_nccl.c's. It has a real device's habits:
 *   - a stream's work runs as late as CUDA allows: when the host asks for its end, or for an event after it
 *   - a device's memory ends
 *   - pinning needs the pages of a file, keeps them when the file is emptied, and fails from 512 GiB on
 *   - copies of KV blocks can take time */
#include "tests/support/fake_cuda.h"

#include <cuda_runtime_api.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/list.h"

enum { WEIGHTS_BYTES_MIN = 2 << 20 }; /* no other copy to a device is as large in tests */
enum { PAGE_BYTES = 4096, MAPPED_BYTES_MIN = 1 << 30 /* so much is only reserved */ };

struct fake_cuda fake_cuda = {.devices = 16, .allocations_max = 100000};

static int variable(const char *name, int otherwise)
{
    const char *text = getenv(name);
    return text != NULL ? (int)strtol(text, NULL, 10) : otherwise;
}

__attribute__((constructor)) static void take_variables(void)
{
    fake_cuda.devices = variable("FAKE_CUDA_DEVICES", fake_cuda.devices);
    fake_cuda.memory_mib = (size_t)variable("FAKE_CUDA_MIB", 0);
    fake_cuda.copy_us = variable("FAKE_CUDA_COPY_US", 0);
    fake_cuda.unpinning = variable("FAKE_CUDA_UNPINNING", 0);
}

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static _Thread_local int current;

cudaError_t cudaGetDeviceCount(int *count)
{
    *count = fake_cuda.devices;
    return fake_cuda.devices > 0 ? cudaSuccess : cudaErrorNoDevice;
}

cudaError_t cudaSetDevice(int device)
{
    if (device < 0 || device >= fake_cuda.devices)
        return cudaErrorInvalidDevice;
    current = device;
    return cudaSuccess;
}

cudaError_t cudaDeviceGetAttribute(int *value, enum cudaDeviceAttr attribute, int device)
{
    switch (attribute) {
    case cudaDevAttrMultiProcessorCount:
        *value = MAX_OF(fake_cuda.processors, 1);
        break;
    case cudaDevAttrComputeCapabilityMajor:
        *value = 9;
        break;
    case cudaDevAttrComputeCapabilityMinor:
        *value = 0;
        break;
    case cudaDevAttrClockRate:
    case cudaDevAttrMemoryClockRate:
        *value = 1000000;
        break;
    default:
        CHECK(attribute == cudaDevAttrGlobalMemoryBusWidth);
        *value = 64;
    }
    return device < fake_cuda.devices ? cudaSuccess : cudaErrorInvalidDevice;
}

/* ---- streams ---- */

struct work {
    struct list node;
    void (*run)(void *data);
    max_align_t data[];
};

struct CUstream_st {
    struct fake_stream base;
    struct list node;
    int device;
    pthread_mutex_t lock; /* for the queue, and held while work runs */
    struct list queue;
    _Atomic pthread_t thread;                 /* that has queued last */
    _Atomic uint64_t queued, done, last_save; /* counts of work */
};

struct CUevent_st {
    cudaStream_t stream;
    uint64_t after;
};

static struct list streams = {&streams, &streams};
static int streams_count;

static void add_work(void *to, void (*run)(void *data), const void *data, size_t bytes)
{
    cudaStream_t stream = to;
    struct work *work = calloc(1, sizeof(*work) + bytes);
    CHECK(work != NULL && pthread_mutex_lock(&stream->lock) == 0);
    work->run = run;
    memcpy(work->data, data, bytes);
    list_push_back(&stream->queue, &work->node);
    stream->thread = pthread_self();
    stream->queued++;
    fake_cuda.calls++;
    CHECK(pthread_mutex_unlock(&stream->lock) == 0);
}

/* With a lost rank the work is dropped, as when NCCL aborts. */
static void run_until(cudaStream_t stream, uint64_t count)
{
    CHECK(pthread_mutex_lock(&stream->lock) == 0);
    for (; stream->done < count; stream->done++) {
        struct work *work = LIST_ENTRY(list_first(&stream->queue), struct work, node);
        list_remove(&work->node);
        if (!fake_cuda.lost)
            work->run(work->data);
        free(work);
    }
    CHECK(pthread_mutex_unlock(&stream->lock) == 0);
}

static void finish(void *stream)
{
    run_until(stream, ((cudaStream_t)stream)->queued);
}

/* Calls without a stream wait for what their thread has queued. */
static void run_own(void)
{
    for (;;) {
        cudaStream_t busy = NULL;
        CHECK(pthread_mutex_lock(&lock) == 0);
        LIST_FOR_EACH (node, &streams) {
            cudaStream_t stream = LIST_ENTRY(node, struct CUstream_st, node);
            busy = stream->done < stream->queued && pthread_equal(stream->thread, pthread_self()) ? stream : busy;
        }
        CHECK(pthread_mutex_unlock(&lock) == 0);
        if (busy == NULL)
            return;
        run_until(busy, busy->queued);
    }
}

cudaError_t cudaStreamCreate(cudaStream_t *out)
{
    if (fake_cuda.streams_max > 0 && streams_count == fake_cuda.streams_max)
        return cudaErrorMemoryAllocation;
    cudaStream_t stream = *out = calloc(1, sizeof(*stream));
    CHECK(stream != NULL && pthread_mutex_init(&stream->lock, NULL) == 0 && pthread_mutex_lock(&lock) == 0);
    stream->base = (struct fake_stream){add_work, finish};
    stream->device = current;
    list_init(&stream->queue);
    list_push_back(&streams, &stream->node);
    streams_count++;
    CHECK(pthread_mutex_unlock(&lock) == 0);
    return cudaSuccess;
}

cudaError_t cudaStreamDestroy(cudaStream_t stream)
{
    run_until(stream, stream->queued);
    CHECK(pthread_mutex_lock(&lock) == 0);
    list_remove(&stream->node);
    streams_count--;
    CHECK(pthread_mutex_unlock(&lock) == 0);
    free(stream);
    return cudaSuccess;
}

/* Every other question comes too early, as on a device that is still at work. */
static cudaError_t ask(cudaStream_t stream, uint64_t count)
{
    static _Thread_local bool asked;
    asked = !asked;
    if (asked || fake_cuda.lost || (stream->done < stream->last_save && (fake_cuda.stalled >> stream->device & 1)))
        return cudaErrorNotReady;
    run_until(stream, count);
    return cudaSuccess;
}

cudaError_t cudaStreamQuery(cudaStream_t stream)
{
    return ask(stream, stream->queued);
}

cudaError_t cudaStreamSynchronize(cudaStream_t stream)
{
    fake_stream_finish(stream);
    return cudaSuccess;
}

cudaError_t cudaEventCreateWithFlags(cudaEvent_t *event, unsigned flags)
{
    (void)flags;
    *event = calloc(1, sizeof(**event));
    return cudaSuccess;
}

cudaError_t cudaEventRecord(cudaEvent_t event, cudaStream_t stream)
{
    if (event == NULL || stream == NULL)
        return cudaErrorInvalidValue;
    *event = (struct CUevent_st){stream, stream->queued};
    fake_cuda.calls++;
    return cudaSuccess;
}

cudaError_t cudaEventQuery(cudaEvent_t event)
{
    return event == NULL           ? cudaErrorInvalidValue
           : event->stream == NULL ? cudaSuccess
                                   : ask(event->stream, event->after);
}

cudaError_t cudaEventDestroy(cudaEvent_t event)
{
    free(event);
    return cudaSuccess;
}

/* ---- memory ---- */

enum { HOST = -1, REGISTERED = -2 };

static struct range {
    uintptr_t first, end;
    int owner; /* a device, HOST or REGISTERED */
    struct range *next;
} * ranges;

static void add_range(const void *memory, size_t bytes, int owner)
{
    struct range *range = malloc(sizeof *range);
    CHECK(range != NULL && pthread_mutex_lock(&lock) == 0);
    *range = (struct range){(uintptr_t)memory, (uintptr_t)memory + bytes, owner, ranges};
    ranges = range;
    fake_cuda.allocated += owner != REGISTERED;
    CHECK(pthread_mutex_unlock(&lock) == 0);
}

/* The range that has this byte; all zeros: there is none. */
static struct range find_range(const void *memory, bool removes)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    struct range **link = &ranges;
    while (*link != NULL && ((uintptr_t)memory < (*link)->first || (uintptr_t)memory >= (*link)->end))
        link = &(*link)->next;
    const struct range found = *link != NULL ? **link : (struct range){0};
    if (removes && *link != NULL) {
        fake_cuda.allocated -= found.owner != REGISTERED;
        free(*link);
        *link = found.next;
    }
    CHECK(pthread_mutex_unlock(&lock) == 0);
    return found;
}

static size_t total_bytes(void)
{
    return (fake_cuda.memory_mib > 0 ? fake_cuda.memory_mib : 1024) << 20;
}

static size_t free_bytes(void)
{
    size_t left = total_bytes();
    CHECK(pthread_mutex_lock(&lock) == 0);
    for (const struct range *range = ranges; range != NULL; range = range->next)
        left -= range->owner == current ? MIN_OF(left, range->end - range->first) : 0;
    CHECK(pthread_mutex_unlock(&lock) == 0);
    return left;
}

cudaError_t cudaMemGetInfo(size_t *available, size_t *total)
{
    *available = free_bytes();
    *total = total_bytes();
    return cudaSuccess;
}

static cudaError_t allocate(void **memory, size_t bytes, int owner)
{
    CHECK(bytes > 0); /* versions of CUDA differ about what that is */
    if (fake_cuda.allocated >= fake_cuda.allocations_max || (owner != HOST && bytes > free_bytes()))
        return cudaErrorMemoryAllocation;
    if (bytes >= MAPPED_BYTES_MIN)
        *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    else
        CHECK(posix_memalign(memory, 256, bytes) == 0);
    CHECK(*memory != MAP_FAILED);
    add_range(*memory, bytes, owner);
    return cudaSuccess;
}

static cudaError_t release(void *memory)
{
    run_own();
    const struct range range = find_range(memory, true);
    if (range.end - range.first >= MAPPED_BYTES_MIN)
        CHECK(munmap(memory, range.end - range.first) == 0);
    else
        free(memory);
    return cudaSuccess;
}

cudaError_t cudaMalloc(void **memory, size_t bytes)
{
    return allocate(memory, bytes, current);
}

cudaError_t cudaFree(void *memory)
{
    return release(memory);
}

cudaError_t cudaMallocHost(void **memory, size_t bytes)
{
    return allocate(memory, bytes, HOST);
}

cudaError_t cudaFreeHost(void *memory)
{
    CHECK(find_range(memory, false).owner == HOST);
    return release(memory);
}

static void *page_of(uintptr_t address)
{
    return (void *)(address / PAGE_BYTES * PAGE_BYTES);
}

/* The last page stands for all: it is locked, which fails beyond a file's end. Sanitizers make mlock() itself do nothing. */
cudaError_t cudaHostRegister(void *memory, size_t bytes, unsigned flags)
{
    (void)flags;
    if (find_range(page_of((uintptr_t)memory), false).owner == REGISTERED)
        return cudaErrorHostMemoryAlreadyRegistered;
    if ((fake_cuda.unpinning >> current & 1) || bytes >= (size_t)512 << 30)
        return cudaErrorMemoryAllocation;
    if (bytes == 0 || syscall(SYS_mlock, page_of((uintptr_t)memory + bytes - 1), (size_t)PAGE_BYTES) != 0)
        return cudaErrorInvalidValue;
    add_range(memory, bytes, REGISTERED);
    return cudaSuccess;
}

cudaError_t cudaHostUnregister(void *memory)
{
    return find_range(memory, true).owner == REGISTERED ? cudaSuccess : cudaErrorHostMemoryNotRegistered;
}

/* Whether the file was emptied after it was pinned, so that the device has other pages than the process. Emptying takes the locked
 * page out of the process's table, where nothing else could. */
static bool has_old_pages(const struct range *range)
{
    uint64_t entry = 0;
    const int file = range->owner == REGISTERED ? open("/proc/self/pagemap", O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return false;
    const ssize_t got = pread(file, &entry, sizeof(entry), (off_t)((range->end - 1) / PAGE_BYTES * sizeof(entry)));
    CHECK(close(file) == 0);
    return got > 0 && entry >> 62 == 0; /* neither present nor being moved */
}

/* ---- copies ---- */

struct copy {
    char *to;
    const char *from; /* NULL: all bytes are `value` */
    size_t to_pitch, from_pitch, width, height;
    int value, takes_us;
    char *staged; /* freed afterwards */
};

static void run_copy(void *data)
{
    const struct copy *copy = data;
    if (copy->takes_us > 0)
        (void)nanosleep(&(struct timespec){.tv_nsec = 1000L * copy->takes_us}, NULL);
    if (copy->from == NULL)
        memset(copy->to, copy->value, copy->width);
    for (size_t row = 0; row < copy->height; row++)
        memcpy(copy->to + row * copy->to_pitch, copy->from + row * copy->from_pitch, copy->width);
    free(copy->staged);
}

/* Ordinary host memory is read before the call returns, and a copy to it holds up the caller. */
static cudaError_t queue_copy(struct copy copy, enum cudaMemcpyKind kind, cudaStream_t stream)
{
    const bool to_host = kind == cudaMemcpyDeviceToHost;
    const char *host = to_host ? copy.to : copy.from;
    const struct range range = find_range(host, false);
    const size_t span = (copy.height - 1) * (to_host ? copy.to_pitch : copy.from_pitch) + copy.width;
    if (copy.width == 0 || copy.height == 0 || fake_cuda.lost || has_old_pages(&range))
        return cudaSuccess;
    if (range.end != 0 && (uintptr_t)host + span > range.end)
        return cudaErrorInvalidValue;
    if (kind == cudaMemcpyHostToDevice && range.end == 0) {
        CHECK((copy.staged = malloc(span)) != NULL);
        copy.from = memcpy(copy.staged, host, span);
    }
    fake_stream_add(stream, run_copy, &copy, sizeof(copy));
    if (to_host && range.end == 0)
        fake_stream_finish(stream);
    return cudaSuccess;
}

cudaError_t cudaMemset(void *memory, int value, size_t bytes)
{
    run_own();
    if (value != 0 || bytes < MAPPED_BYTES_MIN || madvise(memory, bytes, MADV_DONTNEED) != 0)
        memset(memory, value, bytes);
    return cudaSuccess;
}

cudaError_t cudaMemsetAsync(void *to, int value, size_t bytes, cudaStream_t stream)
{
    struct copy copy = {.to = to, .width = bytes, .value = value};
    fake_stream_add(stream, run_copy, &copy, sizeof(copy));
    return cudaSuccess;
}

cudaError_t cudaMemcpy(void *to, const void *from, size_t bytes, enum cudaMemcpyKind kind)
{
    run_own();
    memcpy(to, from, bytes);
    if (kind == cudaMemcpyHostToDevice && bytes >= WEIGHTS_BYTES_MIN && current == fake_cuda.wrong_device) {
        for (size_t i = 0; i < 32 && fake_cuda.wrong_factor != 0; i++)
            ((float *)to)[i] *= fake_cuda.wrong_factor;
    }
    return cudaSuccess;
}

cudaError_t cudaMemcpyAsync(void *to, const void *from, size_t bytes, enum cudaMemcpyKind kind, cudaStream_t stream)
{
    if (kind == cudaMemcpyDeviceToHost) {
        const bool is_pinned = find_range(to, false).end != 0;
        CHECK(pthread_mutex_lock(&lock) == 0);
        *(is_pinned ? &fake_cuda.to_pinned_bytes : &fake_cuda.to_pageable_bytes) += bytes;
        fake_cuda.held_up += fake_cuda.lost != 0 && !is_pinned;
        CHECK(pthread_mutex_unlock(&lock) == 0);
    }
    return queue_copy((struct copy){.to = to, .from = from, .width = bytes, .height = 1}, kind, stream);
}

/* Between a device and the host, only KV blocks are copied as rows. */
cudaError_t cudaMemcpy2DAsync(void *to, size_t to_pitch, const void *from, size_t from_pitch, size_t width,
                              size_t height, enum cudaMemcpyKind kind, cudaStream_t stream)
{
    const bool saves = kind == cudaMemcpyDeviceToHost, loads = kind == cudaMemcpyHostToDevice;
    const struct copy copy = {.to = to,
                              .from = from,
                              .to_pitch = to_pitch,
                              .from_pitch = from_pitch,
                              .width = width,
                              .height = height,
                              .takes_us = saves || loads ? fake_cuda.copy_us : 0};
    if (width > to_pitch || width > from_pitch)
        return cudaErrorInvalidPitchValue;
    if (saves && fake_cuda.saves_fail)
        return cudaErrorUnknown;
    if (saves)
        stream->last_save = stream->queued + 1;
    fake_cuda.blocks_loaded += loads;
    fake_cuda.blocks_unpinned += (saves || loads) && find_range(saves ? to : from, false).end == 0;
    return queue_copy(copy, kind, stream);
}

const char *cudaGetErrorString(cudaError_t status)
{
    return status == cudaErrorMemoryAllocation ? "out of memory" : "an error of the stand-in";
}
