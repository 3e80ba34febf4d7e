/* worker/runner/options: shoal-engine's options, which the shell and both runners read. worker/shell/main.c describes them. */
#ifndef SHOAL_WORKER_RUNNER_OPTIONS_H
#define SHOAL_WORKER_RUNNER_OPTIONS_H

#include "net/service.h"

enum { OPTIONS_DATA_RANKS_MAX = 64 };

struct shell_options {
    const char *identity, *members, *agent_endpoint, *listen, *job, *replica, *model, *draft, *model_name, *cpu,
        *device, *pool_file, *link_host, *link_devices, *fabric_devices, *siblings, *tier_file, *needs, *engine,
        *engine_program, *engine_version;
    int64_t epoch, link_port, ranks, stage, stages, threads, nice, pool_tokens, context, streams, step_tokens, step_ms,
        tier_mib, stall_s, start_limit_s;
    const char *adapters;
    int64_t adapter_mib;
    int64_t gpu_memory_mib, gpu_total_mib;
    struct opts_list engine_args, engine_env;
    int64_t data_ranks, tensor_ranks;
    int64_t keep_warm_s;
    int64_t kv_host_mib, kv_offload_mib;
    const char *kv_ports;
    const char *url, *served_name, *listed_name, *key_file; /* of a server that others run */
    bool shared_cache;
    const char *pass;
    int kv_type, attention, speculates, links, fabric, log_level; /* indices of their choices */
    struct opts_config config;
    struct service_origin origin;
};

#endif
