/* kv_format: the element types of the KV cache and the size of its blocks. They stand apart from decoder.h so that the kernels,
 * which take minutes to compile, do not depend on it. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_KV_FORMAT_H
#define SHOAL_WORKER_ENGINE_COMPUTE_KV_FORMAT_H

enum decoder_kv_type { DECODER_KV_F32, DECODER_KV_F16, DECODER_KV_BF16, DECODER_KV_INT8 };

enum { DECODER_BLOCK_TOKENS = 16 };

#endif
