/* cli/inspect/simulate: what the commands of `shoal simulate` share. */
#ifndef SHOAL_CLI_INSPECT_SIMULATE_H
#define SHOAL_CLI_INSPECT_SIMULATE_H

/* The options that describe a replica's engine. */
/* clang-format off */
#define SIMULATE_ENGINE_ENTRIES(type) \
    {"step-ms", 0, OPTS_REAL, offsetof(type, step_ms), "10", 0, 100000, NULL, NULL, \
     "Fixed time per engine step"}, \
    {"token-us", 0, OPTS_REAL, offsetof(type, token_us), "60", 0.001, 10000000, NULL, NULL, \
     "Time per token computed"}, \
    {"kv-token-ns", 0, OPTS_REAL, offsetof(type, kv_token_ns), "4", 0, 1000000, NULL, NULL, \
     "Time per KV token read"}, \
    {"step-tokens", 0, OPTS_INT, offsetof(type, step_tokens), "2048", 16, 65536, NULL, NULL, \
     "Maximum tokens per step"}, \
    {"streams", 0, OPTS_INT, offsetof(type, streams), "256", 1, 4096, NULL, NULL, \
     "Maximum streams per step"}, \
    {"pool-tokens", 0, OPTS_INT, offsetof(type, pool_tokens), "1000000", 1024, 100000000, NULL, NULL, \
     "KV cache size per replica"}
/* clang-format on */

int simulate_scale(int argc, char **argv);

#endif
