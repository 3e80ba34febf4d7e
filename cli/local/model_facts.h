/* cli/local/model_facts: what can be said of a model without running it: its sizes, its types of weights, and the memory that it
 * would take here. */
#ifndef SHOAL_CLI_LOCAL_MODEL_FACTS_H
#define SHOAL_CLI_LOCAL_MODEL_FACTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "model/desc.h"
#include "worker/engine/engine.h"

enum { MODEL_FACTS_KV_TYPES = 4 };

struct model_facts_type {
    uint64_t tensors, bytes;
};

struct model_facts_kv {
    char type[9]; /* as --kv-type has it */
    struct engine_needs needs;
    bool fits; /* with needs.context_tokens */
};

struct model_facts {
    uint64_t parameters;
    uint64_t active_parameters;                  /* without the experts that a token doesn't use */
    size_t windowed, recurrent, latent, sharing; /* layers; sharing ones read another's keys and values */
    struct model_facts_type types[MODEL_TYPE_COUNT];
    struct model_facts_kv kv[MODEL_FACTS_KV_TYPES];
    size_t kv_count;     /* an encoder keeps no keys and values: one row, of type none */
    struct error misfit; /* what the engine says about the first where that doesn't fit */
};

/* desc has its weights. */
void model_facts_read(const struct model_desc *desc, struct model_facts *out);
/* Memory for one conversation of so many tokens. */
uint64_t model_facts_bytes(const struct model_facts_kv *kv, uint64_t tokens);
/* By its name in a model's record; the default for any other text. */
enum decoder_kv_type model_facts_kv_type(struct bytes name);

#endif
