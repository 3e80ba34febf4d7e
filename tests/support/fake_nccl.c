/* Stands in for NCCL, as far as the CUDA module calls it, where devices' memory is the host's (fake_cuda.c). Ranks are
 * threads or processes: a group is a file in /dev/shm that its name leads to, with a box for each pair of ranks,
 * through which data goes piece by piece. The ranks of a collective wait for each other, as NCCL's do; whose peer
 * is gone waits for ever. */
#include <fcntl.h>
#include <nccl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "tests/support/fake_cuda.h"

enum { RANKS_MAX = 16, CALLS_MAX = 2 * RANKS_MAX, BOX_BYTES = 64 << 10 };

struct box {
    bool is_full;
    size_t total_bytes; /* of the call, on which both ranks must agree */
    char data[BOX_BYTES];
};

struct room {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    int joined;
    struct box box[RANKS_MAX][RANKS_MAX]; /* from, to */
};

struct ncclComm {
    int rank, count;
    struct room *room;
};

struct call {
    bool send;
    char *data;
    size_t bytes, done;
    int peer;
    ncclComm_t comm;
};

/* NULL: nobody has made it yet. */
static struct room *open_room(const char *path, int flags)
{
    const int file = open(path, O_RDWR | O_CLOEXEC | flags, 0600);
    if (file < 0)
        return NULL;
    CHECK(ftruncate(file, sizeof(struct room)) == 0);
    struct room *room = mmap(NULL, sizeof(struct room), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    CHECK(room != MAP_FAILED && close(file) == 0);
    return room;
}

/* Gets its name when it is ready. */
static void make_room(const char *path)
{
    char unfinished[160];
    pthread_mutexattr_t lock;
    pthread_condattr_t changed;
    (void)snprintf(unfinished, sizeof(unfinished), "%s.new", path);
    struct room *room = open_room(unfinished, O_CREAT | O_EXCL);
    CHECK(room != NULL);
    CHECK(pthread_mutexattr_init(&lock) == 0 && pthread_mutexattr_setpshared(&lock, PTHREAD_PROCESS_SHARED) == 0);
    CHECK(pthread_condattr_init(&changed) == 0 && pthread_condattr_setpshared(&changed, PTHREAD_PROCESS_SHARED) == 0);
    CHECK(pthread_mutex_init(&room->lock, &lock) == 0 && pthread_cond_init(&room->changed, &changed) == 0);
    CHECK(munmap(room, sizeof(*room)) == 0 && rename(unfinished, path) == 0);
}

ncclResult_t ncclGetVersion(int *version)
{
    *version = 1;
    return ncclSuccess;
}

ncclResult_t ncclGetUniqueId(ncclUniqueId *id)
{
    static atomic_int groups;
    memset(id, 0, sizeof(*id));
    (void)snprintf(id->internal, sizeof(id->internal), "/dev/shm/fake-nccl-%d-%d", (int)getpid(),
                   atomic_fetch_add(&groups, 1));
    return ncclSuccess;
}

/* The last to come takes the name away. */
ncclResult_t ncclCommInitRank(ncclComm_t *comm, int count, ncclUniqueId id, int rank)
{
    const struct timespec moment = {.tv_nsec = 1000000};
    struct room *room;
    CHECK(rank < count && count <= RANKS_MAX);
    if (rank == 0)
        make_room(id.internal);
    while ((room = open_room(id.internal, 0)) == NULL)
        (void)nanosleep(&moment, NULL);
    *comm = malloc(sizeof(**comm));
    **comm = (struct ncclComm){rank, count, room};
    CHECK(pthread_mutex_lock(&room->lock) == 0);
    if (++room->joined == count)
        CHECK(unlink(id.internal) == 0);
    (void)pthread_cond_broadcast(&room->changed);
    while (room->joined < count)
        (void)pthread_cond_wait(&room->changed, &room->lock);
    CHECK(pthread_mutex_unlock(&room->lock) == 0);
    return ncclSuccess;
}

ncclResult_t ncclCommDestroy(ncclComm_t comm)
{
    CHECK(munmap(comm->room, sizeof(*comm->room)) == 0);
    free(comm);
    return ncclSuccess;
}

ncclResult_t ncclCommAbort(ncclComm_t comm)
{
    return ncclCommDestroy(comm);
}

ncclResult_t ncclCommGetAsyncError(ncclComm_t comm, ncclResult_t *status)
{
    (void)comm;
    *status = fake_cuda.lost ? ncclRemoteError : ncclSuccess;
    return ncclSuccess;
}

const char *ncclGetErrorString(ncclResult_t status)
{
    (void)status;
    return "an error of the stand-in";
}

/* The next piece of a call, if its box allows it. */
static bool move(struct call *call)
{
    const struct ncclComm *comm = call->comm;
    struct box *box = call->send ? &comm->room->box[comm->rank][call->peer] : &comm->room->box[call->peer][comm->rank];
    const size_t left = call->bytes - call->done, bytes = left < BOX_BYTES ? left : BOX_BYTES;
    if (left == 0 || box->is_full == call->send)
        return false;
    if (call->send)
        memcpy(box->data, call->data + call->done, bytes);
    else
        memcpy(call->data + call->done, box->data, bytes);
    CHECK(call->send || box->total_bytes == call->bytes);
    box->total_bytes = call->bytes;
    box->is_full = call->send;
    call->done += bytes;
    return true;
}

struct group {
    struct call calls[CALLS_MAX];
    size_t count;
    char *garbled;
};

static void run_group(void *data)
{
    struct group *group = data;
    struct room *room = group->count > 0 ? group->calls[0].comm->room : NULL;
    size_t left = group->count;
    if (room == NULL)
        return;
    CHECK(pthread_mutex_lock(&room->lock) == 0);
    while (left > 0) {
        bool moved = false;
        left = 0;
        for (size_t i = 0; i < group->count; i++) {
            moved |= move(&group->calls[i]);
            left += group->calls[i].done < group->calls[i].bytes;
        }
        if (moved)
            (void)pthread_cond_broadcast(&room->changed);
        else if (left > 0)
            (void)pthread_cond_wait(&room->changed, &room->lock);
    }
    CHECK(pthread_mutex_unlock(&room->lock) == 0);
    if (group->garbled != NULL)
        *group->garbled ^= 1;
}

static void add(struct group *group, bool send, const void *data, size_t bytes, int peer, ncclComm_t comm)
{
    group->calls[group->count++] =
        (struct call){.send = send, .data = (char *)data, .bytes = bytes, .peer = peer, .comm = comm};
}

ncclResult_t ncclAllGather(const void *from, void *to, size_t count, ncclDataType_t type, ncclComm_t comm,
                           cudaStream_t stream)
{
    const size_t bytes = (size_t)comm->count * count;
    struct group group = {.garbled = fake_cuda.gathers_garble ? (char *)to + bytes - 1 : NULL};
    CHECK(type == ncclUint8);
    for (int peer = 0; peer < comm->count; peer++) {
        add(&group, true, from, count, peer, comm);
        add(&group, false, (char *)to + (size_t)peer * count, count, peer, comm);
    }
    fake_cuda.gathered_bytes += bytes;
    fake_stream_add(stream, run_group, &group, sizeof(group));
    return ncclSuccess;
}

ncclResult_t ncclBroadcast(const void *from, void *to, size_t count, ncclDataType_t type, int root, ncclComm_t comm,
                           cudaStream_t stream)
{
    struct group group = {0};
    CHECK(type == ncclUint8);
    for (int peer = 0; peer < comm->count && comm->rank == root; peer++)
        add(&group, true, from, count, peer, comm);
    add(&group, false, to, count, root, comm);
    fake_stream_add(stream, run_group, &group, sizeof(group));
    return ncclSuccess;
}

static ncclResult_t exchange(bool send, void *data, size_t floats, int peer, ncclComm_t comm)
{
    struct group group = {0};
    add(&group, send, data, floats * sizeof(float), peer, comm);
    run_group(&group);
    return ncclSuccess;
}

/* Rank 0 adds up what the others send, in their order, and sends them the sum. */
ncclResult_t ncclAllReduce(const void *from, void *to, size_t count, ncclDataType_t type, ncclRedOp_t operation,
                           ncclComm_t comm, cudaStream_t stream)
{
    fake_stream_finish(stream); /* only the exam sums */
    CHECK(type == ncclFloat && operation == ncclSum);
    if (comm->rank > 0) {
        (void)exchange(true, (void *)from, count, 0, comm);
        return exchange(false, to, count, 0, comm);
    }
    float *its = malloc(count * sizeof(float)), *sum = to;
    memmove(sum, from, count * sizeof(float));
    for (int peer = 1; peer < comm->count; peer++) {
        (void)exchange(false, its, count, peer, comm);
        for (size_t i = 0; i < count; i++)
            sum[i] += its[i];
    }
    free(its);
    for (int peer = 1; peer < comm->count; peer++)
        (void)exchange(true, sum, count, peer, comm);
    return ncclSuccess;
}
