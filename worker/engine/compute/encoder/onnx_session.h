/* onnx_session: one graph in ONNX Runtime, whose library is opened at run time.
 *
 * shoal is built without the library and its header. The C API is a table of functions that only ever grows, so this
 * module knows the positions of the few that it calls, and nobody else knows any. Errors quote the library. One call at a
 * time. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ONNX_SESSION_H
#define SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ONNX_SESSION_H

#include <stddef.h>
#include <stdint.h>

#include "base/status.h"

struct onnx_session;

enum onnx_provider { ONNX_CPU, ONNX_CUDA, ONNX_TENSORRT };
/* As onnx.proto numbers them. 0: not a tensor. */
enum onnx_type { ONNX_F32 = 1, ONNX_I32 = 6, ONNX_I64 = 7, ONNX_F16 = 10 };
enum { ONNX_RANK_MAX = 4, ONNX_INPUTS_MAX = 4, ONNX_NAME_BYTES = 96 };

/* An input or an output, as the graph declares it or with its numbers. */
struct onnx_tensor {
    char name[ONNX_NAME_BYTES];
    int type;
    size_t rank;
    int64_t sizes[ONNX_RANK_MAX]; /* of the first axes; below 0: any */
    void *data;
};

struct onnx_session_config {
    const char *library, *graph; /* paths */
    enum onnx_provider provider;
    unsigned gpu;
    unsigned threads;
};

/* Turns the library's telemetry off. It changes the environment, so call it before there are threads. */
void onnx_session_prepare(void);
MUST_CHECK enum status onnx_session_open(const struct onnx_session_config *config, struct onnx_session **out,
                                         struct error *error);
void onnx_session_close(struct onnx_session *session); /* NULL is fine */
const char *onnx_session_version(const struct onnx_session *session);
/* What the graph declares. Both live as long as the session. */
const struct onnx_tensor *onnx_session_inputs(const struct onnx_session *session, size_t *count);
const struct onnx_tensor *onnx_session_outputs(const struct onnx_session *session, size_t *count);
/* Computes the output that has output->name from integer inputs, and fills in the rest. Its data lives until the next run. */
MUST_CHECK enum status onnx_session_run(struct onnx_session *session, const struct onnx_tensor *inputs, size_t count,
                                        struct onnx_tensor *output, struct error *error);

#endif
