/* sizes: what a tiny model takes of a node's 4 GiB, as if it were a large one: half a GiB with a pool of 2,048 tokens, and 3 GiB
 * with 12,288. It is the same on every machine. */
#include "tests/cluster/machine/programs.h"
#include "tests/cluster/machine/wrap.h"
#include "worker/engine/engine.h"

enum { TOKEN_BYTES = 256 << 10 };

WRAP(enum status, engine_estimate, const struct engine_config *config, unsigned stage, struct engine_needs *out,
     struct error *error)
{
    *out = (struct engine_needs){
        .fixed_bytes = config->desc->hidden << 20,
        .token_bytes = TOKEN_BYTES,
        .pool_bytes = (config->pool_tokens != 0 ? config->pool_tokens : SIMULATED_POOL_TOKENS) * TOKEN_BYTES,
        .context_tokens =
            config->context_tokens != 0 ? config->context_tokens : (uint32_t)config->desc->context_tokens};
    return STATUS_OK;
}
