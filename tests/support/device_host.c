/* device_host: see device_host.h. A launch runs when the host waits for its stream, and at once if it has none.
 *
 * A block's threads are fibres of the calling thread. They run until they meet: at the block's barrier, or at an
 * operation of their warp, which is carried out when all 32 have come. What is wrong on a device is made to show:
 *   - a thread that ends, or meets elsewhere, while others wait for it ends the program and says so
 *   - threads run in ascending order in one block and in descending order in the next, so a barrier that is missing
 *     gives wrong results in one of them
 *   - the block's memory begins as garbage, and has an allocation of its own, whose ends the address sanitizer guards
 *   - asynchronous copies take place when they are waited for, not earlier */
#include "tests/support/device_host.h"

#include <cuda_runtime_api.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "base/check.h"
#include "tests/support/fake_cuda.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/threads/float_mode.h"

#if defined(__has_feature)
#if __has_feature(address_sanitizer)
#include <sanitizer/common_interface_defs.h>
#define ENTER(save, bottom, bytes) __sanitizer_start_switch_fiber(save, bottom, bytes)
#define ENTERED(save)              __sanitizer_finish_switch_fiber(save, NULL, NULL)
#endif
#endif
#ifndef ENTER
#define ENTER(save, bottom, bytes) (void)(save)
#define ENTERED(save)              (void)(save)
#endif

enum { THREADS_MAX = 512, WARP = 32, STACK_BYTES = 1 << 16, COPIES_MAX = 256, SHARED_MAX = 96 * 1024, GARBAGE = 0xff };

enum fibre_state { READY, AT_BARRIER, AT_XOR, AT_MMA, ENDED };
static const char *const STATES[] = {"runs", "waits at a barrier", "waits for a shuffle", "waits for an mma", "ended"};

struct copy {
    void *to;
    const void *from;
    size_t bytes;
    unsigned group;
};

struct fibre {
    void *stack_pointer;
    void *sanitizer;
    uint8_t *stack;
    enum fibre_state state;
    uint32_t *value; /* of an operation of the warp: the results, too */
    unsigned distance;
    void (*instruction)(const struct tensor_lane *);
    const void *a, *b;
    struct copy copies[COPIES_MAX];
    unsigned copies_first, copies_end, group;
};

struct device {
    struct fibre fibre[THREADS_MAX];
    unsigned threads, running;
    void *stack_pointer; /* the host's own */
    void *sanitizer;
    const void *host_stack;
    size_t host_stack_bytes;
    void (*kernel)(const void *);
    const void *parameters;
    void *shared;
    size_t shared_bytes;
    unsigned blocks; /* run so far */
};

_Thread_local struct device_place device_place;
static _Thread_local struct device *device;
static pthread_key_t key;
static pthread_once_t key_once = PTHREAD_ONCE_INIT;
static _Thread_local cudaError_t last_error;

/* ── fibres ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Leaves a stack for another: what a call preserves lies on top of each. No system call, so a switch takes some
 * nanoseconds. */
void device_switch(void **from, void *to);
__asm__(".text\n"
        ".type device_switch, @function\n"
        "device_switch:\n"
        "push %rbp\n push %rbx\n push %r12\n push %r13\n push %r14\n push %r15\n"
        "mov %rsp, (%rdi)\n"
        "mov %rsi, %rsp\n"
        "pop %r15\n pop %r14\n pop %r13\n pop %r12\n pop %rbx\n pop %rbp\n"
        "ret\n"
        ".size device_switch, . - device_switch\n");

static void leave(enum fibre_state state)
{
    struct fibre *fibre = &device->fibre[device->running];
    fibre->state = state;
    ENTER(state == ENDED ? NULL : &fibre->sanitizer, device->host_stack, device->host_stack_bytes);
    device_switch(&fibre->stack_pointer, device->stack_pointer);
    ENTERED(fibre->sanitizer);
}

#ifdef __clang__ /* like a driver, it calls every kernel through one type of pointer */
[[clang::no_sanitize("function")]]
#endif
static void
begin(void)
{
#if defined(__has_feature)
#if __has_feature(address_sanitizer)
    __sanitizer_finish_switch_fiber(NULL, &device->host_stack, &device->host_stack_bytes);
#endif
#endif
    device->kernel(device->parameters);
    leave(ENDED);
    UNREACHABLE();
}

static void resume(unsigned thread)
{
    struct fibre *fibre = &device->fibre[thread];
    device->running = device_place.thread = thread;
    ENTER(&device->sanitizer, fibre->stack, STACK_BYTES);
    device_switch(&device->stack_pointer, fibre->stack_pointer);
    ENTERED(device->sanitizer);
}

static void prepare(struct fibre *fibre)
{
    void **top =
        (void **)(void *)(fibre->stack + STACK_BYTES) - 8; /* six registers, where to begin, nowhere to return */
    memset(top, 0, 8 * sizeof *top);
    top[6] = (void *)begin;
    fibre->stack_pointer = top;
    fibre->state = READY;
    fibre->copies_first = fibre->copies_end = fibre->group = 0;
}

/* ── meetings ────────────────────────────────────────────────────────────────────────────────────────────────── */

/* All threads [first, last) are at the same point, or the program ends. */
static enum fibre_state meeting(unsigned first, unsigned last)
{
    const enum fibre_state state = device->fibre[first].state;
    for (unsigned t = first; t < last; t++) {
        if (device->fibre[t].state != state) {
            (void)fprintf(stderr, "block %u %u %u: thread %u %s, thread %u %s\n", device_place.x, device_place.y,
                          device_place.z, first, STATES[state], t, STATES[device->fibre[t].state]);
            abort();
        }
    }
    return state;
}

static void shuffle(struct fibre *warp)
{
    uint32_t values[WARP];
    for (unsigned lane = 0; lane < WARP; lane++)
        values[lane] = *warp[lane].value;
    for (unsigned lane = 0; lane < WARP; lane++) {
        CHECK(warp[lane].distance == warp[0].distance && warp[0].distance < WARP);
        *warp[lane].value = values[lane ^ warp[lane].distance];
    }
}

static void use_tensor_cores(const struct fibre *warp)
{
    struct tensor_lane lanes[WARP];
    for (unsigned lane = 0; lane < WARP; lane++) {
        CHECK(warp[lane].instruction == warp[0].instruction);
        lanes[lane] = (struct tensor_lane){warp[lane].value, warp[lane].a, warp[lane].b};
    }
    warp[0].instruction(lanes);
}

/* Until all threads of the warp have ended or are at the block's barrier. */
static void run_warp(unsigned first)
{
    const bool ascending = device->blocks % 2 == 0;
    for (;;) {
        for (unsigned i = 0; i < WARP; i++)
            resume(first + (ascending ? i : WARP - 1 - i));
        const enum fibre_state state = meeting(first, first + WARP);
        if (state == AT_XOR)
            shuffle(&device->fibre[first]);
        else if (state == AT_MMA)
            use_tensor_cores(&device->fibre[first]);
        else
            return;
    }
}

static void run_block(void)
{
    for (unsigned t = 0; t < device->threads; t++)
        prepare(&device->fibre[t]);
    if (device->shared != NULL)
        memset(device->shared, GARBAGE, device->shared_bytes);
    const unsigned warps = device->threads / WARP;
    do {
        for (unsigned w = 0; w < warps; w++)
            run_warp(WARP * (device->blocks % 2 == 0 ? w : warps - 1 - w));
    } while (meeting(0, device->threads) != ENDED);
    device->blocks++;
}

/* ── what kernels call ───────────────────────────────────────────────────────────────────────────────────────── */

void *device_shared(size_t bytes)
{
    CHECK(bytes <= device->shared_bytes);
    if (device->shared == NULL) {
        device->shared = aligned_alloc(16, (device->shared_bytes + 15) / 16 * 16);
        CHECK(device->shared != NULL);
        memset(device->shared, GARBAGE, device->shared_bytes);
    }
    return device->shared;
}

void device_meet(void)
{
    leave(AT_BARRIER);
}

void device_warp_xor(uint32_t *value, unsigned distance)
{
    struct fibre *fibre = &device->fibre[device->running];
    fibre->value = value;
    fibre->distance = distance;
    leave(AT_XOR);
}

void device_tensor(void (*instruction)(const struct tensor_lane *), void *c, const void *a, const void *b)
{
    struct fibre *fibre = &device->fibre[device->running];
    fibre->instruction = instruction;
    fibre->value = c;
    fibre->a = a;
    fibre->b = b;
    leave(AT_MMA);
}

void device_copy_async(void *to, const void *from, size_t bytes)
{
    struct fibre *fibre = &device->fibre[device->running];
    CHECK((uintptr_t)to % bytes == 0 && (uintptr_t)from % bytes == 0);
    CHECK(fibre->copies_end - fibre->copies_first < COPIES_MAX);
    fibre->copies[fibre->copies_end++ % COPIES_MAX] = (struct copy){to, from, bytes, fibre->group};
}

void device_copy_commit(void)
{
    device->fibre[device->running].group++;
}

void device_copy_wait(unsigned groups)
{
    struct fibre *fibre = &device->fibre[device->running];
    while (fibre->copies_first != fibre->copies_end) {
        const struct copy *copy = &fibre->copies[fibre->copies_first % COPIES_MAX];
        if (copy->group + groups >= fibre->group)
            return;
        memcpy(copy->to, copy->from, copy->bytes);
        fibre->copies_first++;
    }
}

/* ── launches ────────────────────────────────────────────────────────────────────────────────────────────────── */

static void device_free(void *memory)
{
    struct device *old = memory;
    (void)munmap(old->fibre[0].stack, (size_t)THREADS_MAX * STACK_BYTES);
    free(old);
}

static void make_key(void)
{
    CHECK(pthread_key_create(&key, device_free) == 0);
}

static struct device *device_new(void)
{
    struct device *new = calloc(1, sizeof *new);
    uint8_t *stacks = mmap(NULL, (size_t)THREADS_MAX * STACK_BYTES, PROT_READ | PROT_WRITE,
                           MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    CHECK(new != NULL &&stacks != MAP_FAILED);
    for (size_t i = 0; i < THREADS_MAX; i++)
        new->fibre[i].stack = stacks + i *STACK_BYTES;
    (void)pthread_once(&key_once, make_key);
    (void)pthread_setspecific(key, new);
    return new;
}

enum { KERNELS_MAX = 256, PARAMETERS_MAX = 4096 };

static struct {
    void (*kernel)(void);
    size_t parameters_bytes;
} registered[KERNELS_MAX];
static size_t registered_count;

void device_register(void (*kernel)(void), size_t parameters_bytes)
{
    CHECK(registered_count < KERNELS_MAX && parameters_bytes <= PARAMETERS_MAX);
    registered[registered_count].kernel = kernel;
    registered[registered_count++].parameters_bytes = parameters_bytes;
}

struct launched {
    const void *kernel;
    struct dim3 grid;
    unsigned threads;
    size_t shared;
    _Alignas(16) uint8_t parameters[PARAMETERS_MAX];
};

static void run_grid(void *data)
{
    struct launched *launched = data;
    const struct dim3 grid = launched->grid;
    if (device == NULL)
        device = device_new();
    device->threads = launched->threads;
    device->shared_bytes = launched->shared;
    memcpy(&device->kernel, &launched->kernel, sizeof launched->kernel);
    device->parameters = launched->parameters;
    const unsigned mode = float_mode_enter();
    for (device_place.z = 0; device_place.z < grid.z; device_place.z++) {
        for (device_place.y = 0; device_place.y < grid.y; device_place.y++) {
            for (device_place.x = 0; device_place.x < grid.x; device_place.x++)
                run_block();
        }
    }
    float_mode_leave(mode);
    free(device->shared);
    device->shared = NULL;
}

cudaError_t cudaLaunchKernel(const void *kernel, struct dim3 grid, struct dim3 block, void **arguments, size_t shared,
                             cudaStream_t stream)
{
    if (grid.x == 0 || grid.y == 0 || grid.z == 0 || grid.y > 65535 || grid.z > 65535)
        return last_error = cudaErrorInvalidConfiguration;
    CHECK(block.x % WARP == 0 && block.x > 0 && block.x <= THREADS_MAX && block.y == 1 && block.z == 1);
    CHECK(shared <= SHARED_MAX);
    struct launched launched = {.kernel = kernel, .grid = grid, .threads = block.x, .shared = shared};
    size_t at = 0;
    while (memcmp(&registered[at].kernel, &kernel, sizeof kernel) != 0)
        CHECK(++at < registered_count);
    memcpy(launched.parameters, arguments[0], registered[at].parameters_bytes);
    fake_stream_add(stream, run_grid, &launched, sizeof launched);
    return cudaSuccess;
}

cudaError_t cudaFuncSetAttribute(const void *kernel, enum cudaFuncAttribute attribute, int value)
{
    CHECK(kernel != NULL && attribute == cudaFuncAttributeMaxDynamicSharedMemorySize && value <= SHARED_MAX);
    return cudaSuccess;
}

cudaError_t cudaGetLastError(void)
{
    const cudaError_t error = last_error;
    last_error = cudaSuccess;
    return error;
}
