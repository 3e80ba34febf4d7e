/* cuda/nccl_load: NCCL's functions, found when the first one is called. A device that works alone needs no NCCL, so the
 * module opens without it; with several, a library that is missing is an error by name like any other of NCCL's. The
 * library stays open. Any thread. */
#include <dlfcn.h>
#include <nccl.h>
#include <pthread.h>
#include <stddef.h>

static const char library[] = "libnccl.so.2";
static void *opened;

static void open_library(void)
{
    opened = dlopen(library, RTLD_NOW | RTLD_LOCAL);
}

static void *find(const char *name)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, open_library);
    return opened != NULL ? dlsym(opened, name) : NULL;
}

/* clang-format off */
#define FORWARD(name, parameters, arguments)                       \
    ncclResult_t name parameters                                   \
    {                                                              \
        ncclResult_t (*call) parameters = find(#name);             \
        return call != NULL ? call arguments : ncclSystemError;    \
    }
/* clang-format on */

/* The header's own parameter names. */
FORWARD(ncclGetVersion, (int *version), (version))
FORWARD(ncclGetUniqueId, (ncclUniqueId * uniqueId), (uniqueId))
FORWARD(ncclCommInitRank, (ncclComm_t * comm, int nranks, ncclUniqueId commId, int rank), (comm, nranks, commId, rank))
FORWARD(ncclCommDestroy, (ncclComm_t comm), (comm))
FORWARD(ncclCommAbort, (ncclComm_t comm), (comm))
FORWARD(ncclCommGetAsyncError, (ncclComm_t comm, ncclResult_t *asyncError), (comm, asyncError))
FORWARD(ncclAllGather,
        (const void *sendbuff, void *recvbuff, size_t sendcount, ncclDataType_t datatype, ncclComm_t comm,
         cudaStream_t stream),
        (sendbuff, recvbuff, sendcount, datatype, comm, stream))
FORWARD(ncclBroadcast,
        (const void *sendbuff, void *recvbuff, size_t count, ncclDataType_t datatype, int root, ncclComm_t comm,
         cudaStream_t stream),
        (sendbuff, recvbuff, count, datatype, root, comm, stream))
FORWARD(ncclAllReduce,
        (const void *sendbuff, void *recvbuff, size_t count, ncclDataType_t datatype, ncclRedOp_t op, ncclComm_t comm,
         cudaStream_t stream),
        (sendbuff, recvbuff, count, datatype, op, comm, stream))

const char *ncclGetErrorString(ncclResult_t result)
{
    const char *(*call)(ncclResult_t) = find("ncclGetErrorString");
    return call != NULL ? call(result) : "can't open libnccl.so.2; multiple devices need NCCL";
}
