/* worker/kinds/flag_tables: the tables of flags and variables that the rows of vLLM and SGLang point to. For this room only.
 *
 * A name is allowed if it runs no code, opens no path or port, logs no prompt, weakens no separation of tenants, and changes nothing
 * that shoal sets or reads. Rules are only ever added. tests/engines/flags lists the servers' other names, each with its reason. */
#ifndef SHOAL_WORKER_KINDS_FLAG_TABLES_H
#define SHOAL_WORKER_KINDS_FLAG_TABLES_H

#include "worker/kinds/flags.h"

extern const char *const vllm_allowed_arguments[], *const sglang_allowed_arguments[];
extern const char *const vllm_spellings[], *const sglang_spellings[];
extern const struct flags_row vllm_flags[], sglang_flags[];

/* Rules of allowed.h for any server on PyTorch. Not all of NCCL_*: some load plugins, write files or choose a network. */
#define TORCH_TUNING_VARIABLES                                                                                         \
    "GPU_MAX_HW_QUEUES", "HIP_FORCE_DEV_KERNARG", "HSA_NO_SCRATCH_RECLAIM", "NCCL_CUMEM_ENABLE", "NCCL_DEBUG",         \
        "NCCL_IGNORE_CPU_AFFINITY", "NCCL_MIN_NCHANNELS", "NCCL_MNNVL_ENABLE", "NCCL_NVLS_ENABLE", "NCCL_P2P_DISABLE", \
        "OMP_NUM_THREADS", "PYTORCH_ALLOC_CONF", "PYTORCH_CUDA_ALLOC_CONF", "SAFETENSORS_FAST_GPU",                    \
        "TORCH_BLAS_PREFER_HIPBLASLT"

#endif
