/* What the stand-in for CUDA (fake_cuda.c) has, and what is taken of it. Set before ranks are prepared. */
#ifndef SHOAL_TESTS_SUPPORT_FAKE_CUDA_H
#define SHOAL_TESTS_SUPPORT_FAKE_CUDA_H

#include <stddef.h>

struct fake_cuda {
    int devices;
    int processors;      /* of each; 0: one */
    int wrong_device;    /* its copy of a model begins with 32 floats that are multiplied by */
    float wrong_factor;  /* this; 0: none is wrong */
    int allocations_max; /* that can be held at once */
    int allocated;       /* now */
    size_t memory_mib;   /* of each, also FAKE_CUDA_MIB; 0: 1024 */
    int copy_us;         /* that a KV block takes to or from the host, also FAKE_CUDA_COPY_US */
    int unpinning;       /* a bit for each device that can't pin memory, also FAKE_CUDA_UNPINNING */
    int streams_max;     /* that can exist at once; 0: any number */
    _Atomic int stalled; /* a bit for each device on which a stream stands still while it has KV blocks to save */
    _Atomic int saves_fail;
    _Atomic unsigned long blocks_loaded,
        blocks_unpinned; /* copies of KV blocks: to a device; to or from ordinary memory */
    int lost;            /* 1: a rank is gone; nothing that is queued ends, and NCCL knows it */
    int held_up;         /* copies into ordinary memory while a rank was lost: a thread would be in them for ever */
    int gathers_garble;  /* 1: the last byte of each gather is wrong */
    _Atomic unsigned long calls,
        gathered_bytes; /* of all devices: launches, copies, events and exchanges; their results */
    unsigned long to_pinned_bytes, to_pageable_bytes; /* that cudaMemcpyAsync has brought to the host */
};
extern struct fake_cuda fake_cuda;

/* What a cudaStream_t begins with, so that stand-ins in other libraries can queue work, too. */
struct fake_stream {
    void (*add)(void *stream, void (*run)(void *data), const void *data, size_t bytes);
    void (*finish)(void *stream);
};

/* Whatever takes a stream must do its work through this. `run` gets a copy of `data` when the host waits for the work, and no
 * earlier. Without a stream it runs at once. */
static inline void fake_stream_add(void *stream, void (*run)(void *data), void *data, size_t bytes)
{
    if (stream == NULL)
        run(data);
    else
        ((struct fake_stream *)stream)->add(stream, run, data, bytes);
}

static inline void fake_stream_finish(void *stream)
{
    if (stream != NULL)
        ((struct fake_stream *)stream)->finish(stream);
}

#endif
